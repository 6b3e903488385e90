//! The questions that a replica answers. They travel as JSON.
//!
//! Must not: change a field, because a command may be older or newer than the replica.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::connections::{Detail, Selection};
use crate::exam::{Exam, Step};

/// A question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Query {
    /// All problems.
    Status,
    /// The state of every node.
    Nodes,
    /// This many of the latest changes, among those that contain a text.
    Changes(usize, String),
    /// A pod or logical switch port.
    Pod(Name),
    /// The path of a packet.
    Trace(Trace),
    /// The figures for [`metrics`](crate::metrics).
    Metrics,
    /// Pods by switch and node: the nodes that are not folded into their zones, and the switches
    /// that come first.
    Fabric(Vec<String>, Vec<String>),
    /// The pods of a switch on a node. An empty name selects all.
    Pods(String, String),
    /// A question to switches.
    Exam(Exam),
    /// Recorded connections.
    #[doc(hidden)]
    Connections(Selection),
    /// Like [`Exam::Doctor`], but only from the first node of each pair to the second.
    #[doc(hidden)]
    Crossings(u64, Step, BTreeSet<(String, String)>),
}

impl Query {
    /// Returns whether the answer must wait for the end of a compilation.
    #[must_use]
    pub fn needs_compiler(&self) -> bool {
        match self {
            Query::Trace(_) | Query::Exam(Exam::Flows(_) | Exam::Doctor(_, Step::Poll)) => true,
            Query::Exam(Exam::Drops { sample, .. }) => sample.is_some(),
            Query::Crossings(_, step, _) => *step == Step::Poll,
            Query::Connections(selection) => selection.detail != Detail::Namespaces,
            _ => false,
        }
    }
}

/// A name as a user has typed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Name {
    /// `web-0`, `shop/web-0`, `svc/db`, `node/n1`, the name of a row, or an address.
    pub text: String,
    /// The namespace, if `text` has none.
    pub namespace: String,
}

impl Name {
    /// Returns a name with the namespace that it is in by default.
    #[must_use]
    pub fn new(text: &str, namespace: &str) -> Name {
        Name {
            text: text.to_owned(),
            namespace: namespace.to_owned(),
        }
    }
}

/// A request for a trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {
    /// The packet.
    pub packet: Packet,
    /// Listings to add to the verdict.
    pub forms: Vec<Form>,
    /// States that connection tracking reports, as `ovn-trace --ct` takes them: at the sender, then
    /// at the receiver.
    #[serde(default)]
    pub states: Vec<String>,
    /// The node at which the packets of an outside sender arrive.
    #[serde(default)]
    pub via: Option<String>,
    /// True if each receiver is asked whether a program listens.
    #[serde(default)]
    pub sends: bool,
    /// The answer to an [`Unresolved`] receiver. An error is a sentence and its remedy.
    #[serde(skip)]
    pub resolved: Option<Result<Vec<Receiver>, (String, String)>>,
}

impl From<Packet> for Trace {
    fn from(packet: Packet) -> Trace {
        Trace {
            packet,
            forms: Vec::new(),
            states: Vec::new(),
            via: None,
            sends: false,
            resolved: None,
        }
    }
}

/// A receiver that only Kubernetes objects describe. The replica resolves it, and repeats the
/// query.
#[derive(Clone, Debug)]
pub struct Unresolved {
    /// `shop/db`, or an address that a Node may have.
    pub object: String,
    /// False if the user has written `pod/`.
    pub may_be_service: bool,
    /// A name or a number.
    pub port: Option<String>,
    /// True if the sender is outside the cluster.
    pub is_outside: bool,
}

/// A name or an address, with a protocol and a port.
pub type Receiver = (String, Option<(&'static str, u16)>);

/// The packet of a trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Packet {
    /// The first packet of a connection.
    Between {
        /// The sender.
        from: Name,
        /// The receiver, which may end in `:PORT`.
        to: Name,
        /// `icmp`, `tcp:PORT` or `udp:PORT`. `None`: it follows from the receiver.
        probe: Option<String>,
        /// The address family. `None`: IPv4 if both ends have it.
        is_ipv4: Option<bool>,
    },
    /// A packet as ovn-trace(8) takes it.
    Microflow {
        /// Name or UUID of the switch. `None`: that of `inport`.
        datapath: Option<String>,
        /// A match that describes one packet.
        text: String,
    },
}

/// A form of output of ovn-trace(8).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Form {
    /// Pipelines, stages, flows and actions.
    Detailed,
    /// Pipelines and actions.
    Summary,
    /// Changes to the packet, and the ports that it leaves by.
    Minimal,
}
