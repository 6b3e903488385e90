//! The state of the encryption of tunnels, and the sentences about it.
//!
//! Encryption is switched on and off in *steps*, and each step waits for all nodes. *Plain* means
//! not encrypted.
//!
//! Must not: call tunnels encrypted before all nodes have recorded the last step.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::document::{Finding, Level};
use crate::words::list;

/// The state of a cluster in which encryption is wanted, or is being switched off.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EncryptionFacts {
    /// True if tunnels should be encrypted.
    pub is_wanted: bool,
    /// True while the flows send plain packets.
    pub is_plain: bool,
    /// The nodes that the next step waits for, or that lack the last one.
    pub waiting: Vec<String>,
    /// The nodes that this replica programs.
    #[serde(skip)]
    pub nodes: BTreeMap<String, NodeEncryption>,
}

/// The figures of one node.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeEncryption {
    /// True if it sends encrypted packets, and accepts no others.
    pub is_encrypted: bool,
    /// Number of nodes from which no encrypted packet arrives.
    pub silent_peers: usize,
    /// Plain tunnel packets that it has dropped.
    pub plain_packets: u64,
}

impl EncryptionFacts {
    pub(crate) fn finding(&self) -> Finding {
        let (level, summary) = match self {
            _ if !self.is_wanted => (Level::Warning, "being switched off."),
            _ if self.is_plain => (
                Level::Problem,
                "not on yet. Packets between nodes are plain.",
            ),
            _ if !self.waiting.is_empty() => (Level::Warning, "not confirmed on all nodes."),
            _ => (Level::Fine, "all tunnels are encrypted."),
        };
        let waiting =
            (!self.waiting.is_empty()).then(|| format!("It waits for {}.", list(&self.waiting)));
        Finding::new(level, format!("Encryption: {summary}")).with(waiting)
    }

    /// Returns the state of the tunnels between these nodes, in a few words.
    pub(crate) fn between(&self, nodes: &[String]) -> &'static str {
        match self {
            _ if self.is_plain => "plain",
            _ if !self.is_wanted || nodes.iter().any(|it| self.waiting.contains(it)) => {
                "may be plain"
            }
            _ => "encrypted",
        }
    }
}
