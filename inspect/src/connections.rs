//! The record of connections as users get it: the lines of `weft connections --json`.
//!
//! ```text
//!  Selection ─▶ each replica's record ─▶ Connections ─merge─▶ text, JSON, the map, preview, suggest
//! ```
//!
//! A *line* counts the connections between two [ends](End), to one port, with one verdict. A switch
//! counts them in flows. To limit their number, it *folds* many into one, and the line then lacks
//! the port or an end.
//!
//! Must not: change a field, because users store this JSON. Fields may be added.

mod archive;
mod coverage;
mod follow;
mod requested;
mod selection;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

pub(crate) use coverage::ANY;
pub use coverage::Coverage;
pub use follow::{Follower, News};
pub use requested::{Requested, RequestedKey};
pub use selection::{Condition, Detail, Outcome, Selection};

/// Recorded connections. `serde_json` reads it from the output of `weft connections --json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connections {
    /// The lines, ordered by sender, receiver and port.
    pub connections: Vec<Connection>,
    /// The period that the lines cover, and what they may lack.
    pub coverage: Coverage,
    /// Lines with only ends, a port and Services. The client's node knows the Service, and the
    /// endpoint's node the verdict, so they are joined after all replicas have answered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub balanced: Vec<Connection>,
    /// The requests on connections with HTTP rules, if the selection asks for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requests: Vec<Requested>,
}

/// A line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Connection {
    /// The end that opens the connections.
    pub from: End,
    /// The other end. For a connection to a Service, it is the endpoint.
    pub to: End,
    /// `None` if the line is folded, and stands for any protocol.
    pub protocol: Option<Transport>,
    /// The port at `to`. `None` for ICMP, and if the line is folded and stands for any port.
    pub port: Option<u16>,
    /// The switch's decision at the time of the connections.
    pub verdict: Verdict,
    /// Number of first packets. A client that repeats a denied SYN counts each time.
    pub count: u64,
    /// The part of `count` that switches still hold. Only the records that replicas store have it.
    #[serde(skip_serializing_if = "is_zero")]
    pub on_switches: u64,
    /// True if the record has seen only later packets of these connections, and none begin. It
    /// then does not know their number or their Services.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_ongoing: bool,
    /// Time of the first report, in milliseconds since the Unix epoch.
    pub first_ms: u64,
    /// Time of the last connection, in milliseconds since the Unix epoch.
    pub last_ms: u64,
    /// The Services through which at least some of the connections went: `shop/db:5432`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub services: BTreeSet<String>,
    /// The rules that have given the verdict: the one that denies, or those that allow at the
    /// sender and at the receiver. Empty if no policy applies, or if no trace has found them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<Rule>,
    /// The verdict of the latest trace, under the policies of that time. `None` without a trace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verdict_now: Option<Verdict>,
    /// The rule of a staged policy that would deny these allowed connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub would_deny: Option<Rule>,
    /// One of these connections, between ends that still exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceArguments>,
}

/// The arguments of `weft trace` for a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TraceArguments {
    /// The sender.
    pub from: String,
    /// The receiver.
    pub to: String,
    /// The value of `--probe`.
    pub probe: String,
    /// The value of `--family`.
    pub family: String,
}

/// An end of a line.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct End {
    /// Its kind.
    pub kind: EndKind,
    /// The namespace of a workload. Otherwise empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// The name of a workload or a port. Empty if the line stands for several of the namespace.
    /// `own` for the host on the node of the other end.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The kind of a workload, such as `Deployment`. It is `Pod` for a pod without an owner.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub owner: String,
    /// With [`Detail::Pods`]: the name of the pod, or of the node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub member: String,
    /// The address of an outside receiver, unless the line is folded. With [`Detail::Pods`], also
    /// that of any other end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// The names that the sender has resolved to the address of an outside receiver.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub domains: BTreeSet<String>,
}

/// The kind of an end.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum EndKind {
    /// Pods with one owner.
    Workload,
    /// A logical switch port that belongs to no pod.
    Port,
    /// The hosts of nodes, with the pods on their network and the clients that they masquerade.
    Node,
    /// Addresses that no port has.
    Outside,
    /// Any end, in a folded line.
    #[default]
    Any,
}

/// The protocol of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Transport {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
    /// Echo requests of ICMP or ICMPv6.
    Icmp,
}

/// A switch's decision about a connection.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// It delivers the first packet. That does not show that a program listens.
    #[default]
    Allowed,
    /// A policy or an ACL drops or rejects the first packet.
    Denied,
}

/// A rule that decides about a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rule {
    /// `NetworkPolicy shop/db`, `ClusterNetworkPolicy office`, or `ACL NAME`.
    pub policy: String,
    /// `ingress` or `egress`.
    pub direction: String,
    /// Name of the ACL. For a policy, it ends in the direction and the number of the rule.
    pub acl: String,
}

impl Connections {
    /// Adds the lines of another replica.
    pub fn merge(&mut self, other: Connections) {
        self.connections.extend(other.connections);
        self.balanced.extend(other.balanced);
        self.requests.extend(other.requests);
        self.coverage.merge(other.coverage);
    }

    /// Adds up the lines of all replicas, and gives them their Services.
    pub fn finish(&mut self) {
        let by_workload = |line: &Connection| {
            let (from, to, protocol, port, _) = line.key();
            let to = match to.kind {
                EndKind::Outside => to,
                _ => to.without_member(),
            };
            (from.without_member(), to, protocol, port)
        };
        let mut services = BTreeMap::<_, BTreeSet<String>>::new();
        for line in std::mem::take(&mut self.balanced) {
            let known = services.entry(by_workload(&line)).or_default();
            known.extend(line.services);
        }
        self.connections = summed(std::mem::take(&mut self.connections));
        self.drop_replies();
        self.sum_requests();
        for line in &mut self.connections {
            let known = services.get(&by_workload(line));
            line.services.extend(known.into_iter().flatten().cloned());
            // A replica gives up the counts of a node that it hands over.
            line.count = line.count.max(1);
            line.on_switches = 0;
        }
    }

    /// Removes the lines that replies have caused. Without connection tracking, a server on a port
    /// from 32768 looks like a client if its own client has a lower port.
    fn drop_replies(&mut self) {
        let group = |end: &End| End {
            domains: BTreeSet::new(),
            ..end.clone().without_member()
        };
        let lines = self.connections.iter();
        let high = lines.filter(|it| !it.is_ongoing && it.port.is_some_and(|it| it >= 1 << 15));
        let high =
            BTreeSet::from_iter(high.map(|it| (group(&it.to), group(&it.from), it.protocol)));
        self.connections.retain(|it| {
            !it.is_ongoing || !high.contains(&(group(&it.from), group(&it.to), it.protocol))
        });
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The fields that distinguish a line from all others.
type LineKey = (End, End, Option<Transport>, Option<u16>, Verdict);

/// Sorts lines, and adds up those with the same key.
fn summed(lines: Vec<Connection>) -> Vec<Connection> {
    let mut sums = BTreeMap::<LineKey, Connection>::new();
    for line in lines {
        match sums.entry(line.key()) {
            Entry::Vacant(free) => drop(free.insert(line)),
            Entry::Occupied(sum) => sum.into_mut().add(line),
        }
    }
    sums.into_values().collect()
}

impl Connection {
    /// Returns whether it may count replies. Between two ports from 32768, a switch without
    /// connection tracking cannot tell which datagram came first.
    #[must_use]
    pub fn may_be_reply(&self) -> bool {
        let is_datagram = matches!(self.protocol, Some(Transport::Udp | Transport::Sctp));
        self.is_ongoing && is_datagram && self.port.is_none_or(|it| it >= 1 << 15)
    }

    /// Returns whether the line hides its port, or which workload or outside receiver an end is.
    /// Outside clients do not count: only [`Detail::Pods`] has their addresses.
    #[must_use]
    pub fn is_folded(&self) -> bool {
        let is_vague = |end: &End| {
            end.kind == EndKind::Any || end.kind == EndKind::Workload && end.name.is_empty()
        };
        (self.port.is_none() && self.protocol != Some(Transport::Icmp))
            || (self.to.kind == EndKind::Outside && self.to.address.is_none())
            || is_vague(&self.from)
            || is_vague(&self.to)
    }

    /// Returns `tcp:5432`, `icmp`, `tcp:*` or `*`.
    #[must_use]
    pub fn port_text(&self) -> String {
        match (self.protocol, self.port) {
            (None, _) => "*".to_owned(),
            (Some(Transport::Icmp), _) => "icmp".to_owned(),
            (Some(protocol), None) => format!("{}:*", protocol.name()),
            (Some(protocol), Some(port)) => format!("{}:{port}", protocol.name()),
        }
    }

    /// Returns the workload that is an end of the line, by preference the sender.
    fn owner(&self) -> Option<End> {
        let mut ends = [&self.from, &self.to].into_iter();
        let end = ends.find(|it| it.kind == EndKind::Workload)?;
        Some(end.clone().without_member())
    }

    fn key(&self) -> LineKey {
        let mut to = self.to.clone();
        to.domains.clear();
        (
            self.from.clone(),
            to,
            self.protocol,
            self.port,
            self.verdict,
        )
    }

    fn add(&mut self, mut other: Connection) {
        if other.last_ms > self.last_ms {
            std::mem::swap(self, &mut other);
        }
        self.count = self.count.saturating_add(other.count);
        self.first_ms = self.first_ms.min(other.first_ms);
        self.is_ongoing &= other.is_ongoing;
        self.would_deny = self.would_deny.take().or(other.would_deny);
        self.services.extend(other.services);
        self.to.domains.extend(other.to.domains);
        self.verdict_now = self.verdict_now.or(other.verdict_now);
        self.trace = self.trace.take().or(other.trace);
        if self.rules.is_empty() {
            self.rules = other.rules;
        }
    }
}

impl End {
    /// Returns the end that stands for all of a kind, or for all of it in a namespace.
    pub(crate) fn all(kind: EndKind, namespace: &str) -> End {
        End {
            kind,
            namespace: namespace.to_owned(),
            ..End::default()
        }
    }

    /// Returns the end for the host on the node of the other end, from which the kubelet probes.
    pub(crate) fn own_node() -> End {
        End {
            name: "own".to_owned(),
            ..End::all(EndKind::Node, "")
        }
    }

    /// Returns whether it is the host on the node of the other end.
    #[must_use]
    pub fn is_own_node(&self) -> bool {
        self.kind == EndKind::Node && self.name == End::own_node().name
    }

    /// Returns the end as the record stores it: without its pod, and with an address only if it is
    /// outside the cluster.
    fn lasting(self) -> End {
        End {
            address: self.address.filter(|_| self.kind == EndKind::Outside),
            ..self.without_member()
        }
    }

    pub(crate) fn without_member(self) -> End {
        End {
            member: String::new(),
            address: None,
            ..self
        }
    }
}

/// Writes `shop/web`, `shop/web-0`, `nodes`, `own node`, `node/n1`, `outside`, `192.0.2.7`,
/// `example.org (192.0.2.7)`, or `*`.
impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = [self.member.as_str(), &self.name, "*"];
        let name = names.iter().find(|it| !it.is_empty()).unwrap_or(&"");
        match (self.kind, self.address, self.domains.first()) {
            (EndKind::Workload, ..) => write!(f, "{}/{name}", self.namespace),
            (EndKind::Node, ..) if !self.member.is_empty() => write!(f, "node/{name}"),
            (EndKind::Node, ..) if self.name.is_empty() => f.write_str("nodes"),
            (EndKind::Node, ..) => f.write_str("own node"),
            (EndKind::Outside, None, _) => f.write_str("outside"),
            (EndKind::Outside, Some(address), None) => write!(f, "{address}"),
            (EndKind::Outside, Some(address), Some(domain)) => write!(f, "{domain} ({address})"),
            (EndKind::Port | EndKind::Any, ..) => f.write_str(name),
        }
    }
}

impl Transport {
    /// Returns its name in lower case.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Transport::Tcp => "tcp",
            Transport::Udp => "udp",
            Transport::Sctp => "sctp",
            Transport::Icmp => "icmp",
        }
    }
}
