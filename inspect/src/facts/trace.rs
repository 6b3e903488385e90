//! The facts about a traced packet. `answer/wording.rs` has the words for its hops.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use weft_compiler::tap::SynProbe;
use weft_requests::internal::Rule;

/// The fate of a packet according to the logical flows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TraceFacts {
    /// The packet, as a microflow.
    pub packet: String,
    /// One path for each endpoint, next hop or copy.
    pub paths: Vec<PathFacts>,
    /// The requested forms of ovn-trace(8).
    pub listing: String,
    /// Sentences about how the request was understood.
    pub notes: Vec<String>,
    /// Whether a packet from outside reaches a node at all.
    pub(crate) entrance: Entrance,
}

/// The doubts about the way from an outside client to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Entrance {
    /// True if no node announces the destination.
    pub(crate) is_unannounced: bool,
    /// The destinations that ARP and neighbour discovery do not find.
    pub(crate) routed: BTreeSet<IpAddr>,
    /// The destinations that a node announces. Another machine may answer for them too.
    pub(crate) announced: BTreeSet<IpAddr>,
}

/// One way that a packet may take.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PathFacts {
    /// True if the packet reaches its receiver.
    pub is_delivered: bool,
    /// True if the rest of the way depends on what a switch learns by itself.
    pub is_open: bool,
    /// A sentence about its end.
    pub end: String,
    /// The part of that sentence which says why it is not delivered. Empty if there is none.
    pub(crate) cause: String,
    /// Sentences with the reason and the remedy.
    pub notes: Vec<String>,
    /// The nodes that it passes, in order.
    pub nodes: Vec<String>,
    /// The nodes with a host that sends or receives it.
    pub hosts: Vec<String>,
    /// The sender, then each Service, router and tunnel, then the receiver.
    pub(crate) hops: Vec<Hop>,
    /// The rules of policies and ACLs that decide about it.
    pub rules: Vec<String>,
    /// The Service without endpoints at which it ends.
    pub empty_service: Option<String>,
    /// The port of the sender or the receiver, if it is not attached.
    pub unattached_port: Option<String>,
    /// The end for scripts: `delivered to PORT on NODE with TTL 63`, or a line that starts with
    /// `dropped`.
    pub result: String,
    /// With `--send`: the receiver's address and port, a key of `Examined::listening`.
    pub socket: Option<String>,
    /// The probe for that socket.
    pub probe: Option<SynProbe>,
    /// The HTTP rules on its way.
    pub(crate) http: Filtered,
}

/// The HTTP rules of a path, and its end for a request that they allow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Filtered {
    /// Those of the sender come first. Empty if the path passes no proxy.
    pub(crate) filters: Vec<Filter>,
    pub(crate) end: String,
    pub(crate) notes: Vec<String>,
}

/// The rules that one proxy applies to a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Filter {
    pub(crate) is_egress: bool,
    pub(crate) rules: Vec<Rule>,
}

/// A step of a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Hop {
    /// The port by which the packet enters, and its node.
    Sender { name: String, node: String },
    /// A tunnel to this node.
    Tunnel(String),
    /// The direct path to this node.
    Direct(String),
    /// A client, a Service, a router, a new address, or the receiver, by its name for users.
    Named(String),
}

impl Hop {
    /// Returns whether it leads to another node.
    pub(crate) const fn crosses_nodes(&self) -> bool {
        matches!(self, Hop::Tunnel(_) | Hop::Direct(_))
    }
}

impl PathFacts {
    /// Ends the path with a verdict, such as `Dropped on n1`, and its cause.
    pub(crate) fn stop(&mut self, verdict: &str, cause: String) {
        (self.end, self.cause) = (format!("{verdict}: {cause}."), cause);
    }

    /// Adds a hop that has only a name.
    pub(crate) fn pass(&mut self, name: String) {
        self.hops.push(Hop::Named(name));
    }

    pub(crate) fn is_tunnelled(&self) -> bool {
        self.hops.iter().any(|it| matches!(it, Hop::Tunnel(_)))
    }
}
