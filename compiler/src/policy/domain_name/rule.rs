//! The domain names of a port, for its node's session.
//!
//! The *session* in the controller allows the addresses that a port resolves these names to
//! (`policy/domain_name.rs`). A *rule* is a name, and the conjunctive match (ovs-fields(7)) of an
//! ACL that allows it.

use openflow_rs::{Field, Match};
use weft_schema::internal::domain_name::Pattern;

use crate::pipeline::{DatapathKey, PortKey, register};

/// A port with domain names, by the keys that flows match.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SendingPort {
    datapath: u32,
    port: u16,
}

impl SendingPort {
    /// Returns the port with this key on a switch.
    #[must_use]
    pub fn new(datapath: DatapathKey, port: PortKey) -> SendingPort {
        let (datapath, port) = (datapath.get(), port.get());
        SendingPort { datapath, port }
    }

    /// Returns the keys of the switch and of the port.
    #[must_use]
    pub fn numbers(self) -> (u32, u16) {
        (self.datapath, self.port)
    }

    /// Returns the port whose key is in a register of a match, or of a packet's metadata.
    pub(super) fn of(matches: &Match, register: u8) -> Option<SendingPort> {
        Some(SendingPort {
            datapath: matches.exact_value(Field::Metadata)?.try_into().ok()?,
            port: matches.exact_value(Field::Reg(register))?.try_into().ok()?,
        })
    }

    /// Matches the packets that the port sends.
    #[must_use]
    pub fn sent(self) -> Match {
        self.in_register(register::INPORT)
    }

    /// Matches the packets that the port receives.
    #[must_use]
    pub fn received(self) -> Match {
        self.in_register(register::OUTPORT)
    }

    fn in_register(self, register: u8) -> Match {
        let on_switch = Match::new().exact(Field::Metadata, self.datapath);
        on_switch.exact(Field::Reg(register), self.port)
    }
}

/// The last clause of a conjunctive match, which the addresses of a name meet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Clause {
    /// The priority of the match's flows.
    pub priority: u16,
    /// The ID of the match.
    pub id: u32,
    /// The number of its clauses.
    pub n: u8,
}

/// Domain names that the ACLs of a port allow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DomainRules {
    /// The port.
    pub port: SendingPort,
    /// Each name, once for each term of its ACLs.
    pub rules: Vec<(Pattern, Clause)>,
}
