//! Flows: table, priority, cookie, match and actions.
//!
//! [`Flow::canonical`] returns a flow as it is in a dump of Open vSwitch, so that desired and
//! installed flows can be compared with `==`. A flow has no timeouts and flags, because weft uses
//! none. [`crate::FlowMod`] has them.

mod text;

use bytes::Bytes;

use crate::action::{Action, canonical_list};
use crate::error::EncodeError;
use crate::flow_mod::{FlowCommand, FlowMod};
use crate::matches::Match;

/// Priority of a flow without a priority in its text (`OFP_DEFAULT_PRIORITY`).
pub const DEFAULT_PRIORITY: u16 = 32768;

/// A flow. In text: `table=3, priority=100,reg14=0x1 actions=resubmit(,4)`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Flow {
    /// The table, 0 to 254.
    pub table: u8,
    /// The priority. Of all flows that match a packet, the switch applies the one with the highest
    /// priority.
    pub priority: u16,
    /// A number that the controller chooses. It does not identify the flow.
    pub cookie: u64,
    /// The match.
    pub matches: Match,
    /// The actions. An empty list drops the packet.
    pub actions: Vec<Action>,
}

/// Table, priority and match, which identify a flow within a switch.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FlowKey {
    /// The table.
    pub table: u8,
    /// The priority.
    pub priority: u16,
    /// The match.
    pub matches: Match,
}

impl Flow {
    /// Returns the flow's key.
    #[must_use]
    pub fn key(&self) -> FlowKey {
        FlowKey {
            table: self.table,
            priority: self.priority,
            matches: self.matches.clone(),
        }
    }

    /// Returns the flow as Open vSwitch returns it in a dump.
    #[must_use]
    pub fn canonical(self) -> Flow {
        Flow {
            actions: canonical_list(self.actions),
            ..self
        }
    }

    /// Encodes the message that adds the flow, or replaces the one with the same key. Its
    /// transaction ID is 0.
    ///
    /// # Errors
    /// If a value is wider than its field, or the message would be longer than 65,535 bytes.
    pub fn add(&self) -> Result<Bytes, EncodeError> {
        FlowMod {
            flow: self.clone(),
            ..FlowMod::new(FlowCommand::Add)
        }
        .message(0)
    }

    /// Encodes the message that deletes exactly this flow. Its transaction ID is 0.
    ///
    /// # Errors
    /// See [`Flow::add`].
    pub fn delete_strict(&self) -> Result<Bytes, EncodeError> {
        self.key().delete_strict()
    }
}

impl FlowKey {
    /// Encodes the message that deletes exactly this flow. Its transaction ID is 0.
    ///
    /// # Errors
    /// See [`Flow::add`].
    pub fn delete_strict(&self) -> Result<Bytes, EncodeError> {
        let FlowKey {
            table,
            priority,
            matches,
        } = self.clone();
        let flow = Flow {
            table,
            priority,
            cookie: 0,
            matches,
            actions: Vec::new(),
        };
        FlowMod {
            flow,
            ..FlowMod::new(FlowCommand::DeleteStrict)
        }
        .message(0)
    }
}

#[cfg(test)]
mod tests;
