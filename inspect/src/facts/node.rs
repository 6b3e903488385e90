//! The facts about a node. `answer/wording.rs` has the words for them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::shared::{Counters, DropReason};

/// A node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeFacts {
    /// True if these facts come from the replica that *keeps* the node, which means that it
    /// programs its switch. Other replicas only know its Open vSwitch database.
    pub is_kept: bool,
    /// True if its switch is connected.
    pub has_switch: bool,
    /// `None` if its daemons answer.
    pub trouble: Option<Trouble>,
    /// Milliseconds since it became reachable or unreachable.
    pub state_ms: u64,
    /// Why its host does not work.
    pub host_trouble: Option<String>,
    /// The first of its problems.
    pub faults: Vec<Fault>,
    /// Number of attached pods.
    pub pods: usize,
    /// Number of flows that it should have.
    pub flows_desired: usize,
    /// Number of flows that it had at the last contact.
    pub flows_installed: usize,
    /// Number of flows that it refuses.
    pub flows_refused: usize,
    /// Number of flows that were restored after another program had changed them.
    pub flows_repaired: usize,
    /// A line for each row with refused flows or groups.
    pub refused: Vec<String>,
    /// Age of the oldest change that it has not acknowledged, in milliseconds.
    pub behind_ms: Option<u64>,
    /// Its counters, as last read.
    pub counters: Option<Counters>,
    /// Dropped packets per minute between the last two reads.
    pub drops_per_minute: Option<u64>,
    /// The same by reason, without reasons that have none.
    pub drop_rates: BTreeMap<DropReason, u64>,
}

/// Why the controller does not reach a node's Open vSwitch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trouble {
    /// The node only waits for the controller.
    Pending,
    /// Its `ovsdb-server` does not answer, for this reason if one is known.
    DatabaseDown(Option<String>),
    /// Its `ovsdb-server` answers, but its switch does not connect.
    SwitchDown,
    /// Its switch is connected, but leaves requests unanswered.
    SwitchSilent,
    /// The sentence of a replica of another version.
    Other(String),
}

/// A problem of a node that answers. Each has a text with the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// In its Open vSwitch database.
    Database(String),
    /// On its host.
    Host(String),
    /// On its host, and encrypted tunnels may carry nothing because of it.
    Encryption(String),
}

impl Fault {
    /// Returns the fault with its text made printable, and cut after `length` characters.
    #[must_use]
    pub fn printable(mut self, length: usize) -> Fault {
        let (Fault::Database(text) | Fault::Host(text) | Fault::Encryption(text)) = &mut self;
        *text = weft_untrusted::printable(&text, length);
        self
    }
}

impl NodeFacts {
    /// Returns whether encrypted tunnels of the node may carry nothing.
    #[must_use]
    pub fn cannot_encrypt(&self) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|it| matches!(it, Fault::Encryption(_)))
    }
}
