//! The facts with which a replica answers a query, and the union of those of several replicas.
//!
//! Ages are durations, so that the clocks of replicas and users may differ. Fields may be added,
//! and are never changed.
//!
//! Must not: hold a verdict that depends on the state of a node.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use weft_compiler::internal::Kind;
use weft_compiler::tap::SynProbe;

use crate::exam::Examined;
use crate::fabric::Fabric;
use crate::metrics::Totals;
use crate::query::Unresolved;

/// See the [module](self). Parts that the query does not need are empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    /// True once the network was compiled.
    pub is_ready: bool,
    /// True if the replica leads, or is the only one.
    pub is_leader: bool,
    /// True if the facts come from a database alone, so that nothing is known about nodes.
    pub is_offline: bool,
    /// Why the API server or the database cannot be read.
    pub source_trouble: Option<String>,
    /// A sentence for each replica or part that has not answered.
    pub gaps: Vec<String>,
    /// The compiled `nb_cfg`, and the one that all connected nodes have.
    pub revisions: [i64; 2],
    /// All nodes, by name.
    pub nodes: BTreeMap<String, Node>,
    /// Number of Services with a virtual address.
    pub services: usize,
    /// Services without endpoints (`shop/db`), each with the reason if that is known. At most
    /// [`LISTED`].
    pub empty_services: BTreeMap<String, Option<String>>,
    /// Problems of objects and rows. At most [`LISTED`] of each kind.
    pub problems: Vec<Problem>,
    /// Numbers of all problems.
    pub problem_counts: BTreeMap<ProblemKind, usize>,
    /// Changes, the latest first.
    pub changes: Vec<Change>,
    /// The pod of the query.
    pub pod: Option<Pod>,
    /// The first [`LISTED`] pods that the query selects.
    pub pods: Vec<Pod>,
    /// Pods by switch and node.
    pub fabric: Fabric,
    /// The result of a trace.
    pub trace: Option<Traced>,
    /// The results of an examination of switches.
    pub exam: Examined,
    /// Why the query has no result.
    pub failure: Option<Failure>,
    /// The objects that the query is about (`shop/web-0`). `None`: all.
    #[serde(skip)]
    pub subjects: Option<BTreeSet<String>>,
    /// The receiver of a trace that only objects can identify.
    #[serde(skip)]
    pub unresolved: Option<Unresolved>,
    /// Figures that only metrics need.
    #[serde(skip)]
    pub totals: Totals,
}

/// A node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// True if these facts come from the replica that keeps the node. Other replicas only know its
    /// database.
    pub is_kept: bool,
    /// True if its switch is connected.
    pub has_switch: bool,
    /// A sentence about the daemon that does not answer. `None` if all do.
    pub trouble: Option<String>,
    /// Milliseconds since it became reachable or unreachable.
    pub state_ms: u64,
    /// Why its host does not work.
    pub host_trouble: Option<String>,
    /// A line for each of the first problems in its Open vSwitch database.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<String>,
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

/// The counters of a switch since it started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Counters {
    /// Dropped packets.
    pub dropped: BTreeMap<DropReason, u64>,
    /// Traffic of the tunnel port.
    pub tunnel: Traffic,
    /// Packets for the controller: those that were sent, and those that a meter dropped.
    #[serde(skip)]
    pub metered: BTreeMap<PacketKind, [u64; 2]>,
}

/// Traffic of a port, from the side of the switch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// Packets into the switch.
    pub received_packets: u64,
    /// Packets out of the switch.
    pub sent_packets: u64,
    /// Bytes into the switch.
    pub received_bytes: u64,
    /// Bytes out of the switch.
    pub sent_bytes: u64,
}

/// Defines an enum with values that are the same words in JSON and in labels of metrics.
macro_rules! labels {
    ($(#[$doc:meta] $name:ident { $(#[$about:meta] $variant:ident $label:literal,)+ })+) => {$(
        #[$doc]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[non_exhaustive]
        pub enum $name {
            $(#[$about] #[serde(rename = $label)] $variant,)+
        }

        impl $name {
            /// All values, each with its word.
            pub const ALL: &[($name, &str)] = &[$(($name::$variant, $label)),+];
        }
    )+};
}

labels! {
    /// Why a switch drops packets.
    DropReason {
        /// They come from an interface or a tunnel peer that weft does not know.
        UnknownSender "unknown_sender",
        /// Their source address is not the sender's own.
        FalseSource "false_source",
        /// A policy or an ACL denies them.
        Policy "policy",
        /// No port has their next hop.
        UnknownDestination "unknown_destination",
        /// They exceed the rate of a QoS rule or of a port.
        RateLimit "rate_limit",
        /// They are DHCP or DNS requests, and exceed the limit of their port.
        RequestLimit "request_limit",
    }
    /// Why a switch sends packets to the controller.
    PacketKind {
        /// They cause an ICMP error.
        IcmpError "icmp_error",
        /// They are refused.
        Reject "reject",
        /// They answer a health check.
        HealthCheck "health_check",
        /// The MAC of their next hop is not known.
        Neighbour "neighbour",
        /// They are DHCP requests or router solicitations.
        Dhcp "dhcp",
        /// They are DNS queries on a switch with records.
        Dns "dns",
    }
    /// The kind of object that has a problem.
    ProblemKind {
        /// A pod.
        Pod "pod",
        /// A Service or an EndpointSlice.
        Service "service",
        /// A policy.
        Policy "policy",
        /// Another object, a file, or a northbound row.
        Other "other",
        /// A valid Service that has no endpoints.
        NoEndpoints "no_endpoints",
        /// A migration from another network that has not ended.
        Migration "migration",
    }
    /// The kind of object that has changed.
    ChangeKind {
        /// A pod or a logical switch port.
        Pod "pod",
        /// A Service or a load balancer.
        Service "service",
        /// A policy or an ACL.
        Policy "policy",
        /// A node.
        Node "node",
        /// Any other row.
        Network "network",
    }
}

/// A problem of an object or a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The object: `Pod shop/web-0`.
    pub object: String,
    /// The field, what was found, and the remedy.
    pub message: String,
}

/// A change of the network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Change {
    /// Its time, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// Its description.
    pub text: String,
    /// Milliseconds until the last acknowledgement so far. `None` without one.
    pub took_ms: Option<u64>,
    /// Number of connected nodes that have not acknowledged it yet.
    pub waiting: usize,
    /// Number of nodes that needed it and were unreachable.
    pub missed: usize,
}

/// A pod, or a logical switch port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pod {
    /// `shop/web-0`, or the name of the port.
    pub name: String,
    /// Name of its logical switch port.
    pub port: String,
    /// Its node.
    pub node: Option<String>,
    /// OpenFlow port of its interface. `None` if it is not attached.
    pub ofport: Option<u16>,
    /// A sentence for each interface that claims its port and was refused.
    pub refused_claims: Vec<String>,
    /// Its IP addresses.
    pub addresses: Vec<String>,
    /// Its MTU, in bytes.
    pub mtu: Option<u16>,
    /// The namespaces, or switches, that share a router with its own.
    pub routed_to: BTreeSet<String>,
    /// The policies that select it.
    pub policies: BTreeSet<String>,
    /// The ports of Services that it is an endpoint of, each with the number of all endpoints.
    pub serves: BTreeMap<String, usize>,
    /// The counters of its interface, if its node has reported them.
    pub traffic: Option<Traffic>,
}

/// The fate of a packet according to the logical flows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traced {
    /// The packet, as a microflow.
    pub packet: String,
    /// One path for each endpoint, next hop or copy.
    pub paths: Vec<Path>,
    /// The requested forms of ovn-trace(8).
    pub listing: String,
    /// Sentences about how the request was understood.
    pub notes: Vec<String>,
}

/// One way that a packet may take.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Path {
    /// True if the packet reaches its receiver.
    pub is_delivered: bool,
    /// True if the rest of the way depends on what a switch learns by itself.
    pub is_open: bool,
    /// A sentence about its end.
    pub end: String,
    /// Sentences with the reason and the remedy.
    pub notes: Vec<String>,
    /// The nodes that it passes, in order.
    pub nodes: Vec<String>,
    /// The nodes with a host that sends or receives it.
    pub hosts: Vec<String>,
    /// The sender, then each Service, router and tunnel, then the receiver.
    pub hops: Vec<String>,
    /// The rules of policies and ACLs that decide about it.
    pub rules: Vec<String>,
    /// The Service without endpoints at which it ends.
    pub empty_service: Option<String>,
    /// The port of the sender or the receiver, if it is not attached.
    pub unattached_port: Option<String>,
    /// The end for scripts: `delivered to PORT on NODE with TTL 63`, or a line that starts with
    /// `dropped`.
    pub result: String,
    /// With `--send`: the receiver's address and port, a key of [`Examined::listening`].
    pub socket: Option<String>,
    /// The probe for that socket.
    #[serde(skip)]
    pub probe: Option<SynProbe>,
}

/// Why a query has no result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failure {
    /// A sentence.
    pub message: String,
    /// The name that was not found, with its namespace.
    pub unknown: Option<String>,
    /// Similar names.
    pub nearest: Vec<String>,
}

impl Snapshot {
    /// Returns the snapshot of a replica that has not read its source yet.
    #[must_use]
    pub fn blind(reason: &str) -> Snapshot {
        Snapshot {
            source_trouble: Some(reason.to_owned()),
            ..Snapshot::default()
        }
    }

    /// Counts a problem, and lists it unless too many of its kind are listed.
    pub fn add_problem(&mut self, kind: ProblemKind, problem: impl FnOnce() -> Problem) {
        let count = self.problem_counts.entry(kind).or_default();
        *count += 1;
        if *count <= LISTED {
            self.problems.push(problem());
        } else if kind == ProblemKind::Other {
            // Failures have a limit of their own, so that warnings cannot hide them.
            let failure = Some(problem()).filter(Problem::is_failure);
            let failure = failure.filter(|_| self.failures() < LISTED);
            self.problems.extend(failure);
        }
    }

    /// Returns the number of listed problems that are [failures](Problem::is_failure).
    pub(crate) fn failures(&self) -> usize {
        self.problems.iter().filter(|it| it.is_failure()).count()
    }

    /// Takes the logical network from the leader, and each node from the replica that keeps it.
    /// `None` without snapshots.
    #[must_use]
    pub fn merge(mut snapshots: Vec<Snapshot>) -> Option<Snapshot> {
        snapshots.sort_by_key(|it| (it.is_ready, it.is_leader));
        let mut all = snapshots.pop()?;
        for other in snapshots {
            for (name, node) in other.nodes.into_iter().filter(|it| it.1.is_kept) {
                // During a handover two replicas claim the node, and only one has its switch.
                if all.nodes.get(&name).is_none_or(|known| !known.has_switch) {
                    all.nodes.insert(name, node);
                }
            }
            if let (Some(pod), Some(theirs)) = (&mut all.pod, other.pod) {
                pod.traffic = pod.traffic.or(theirs.traffic);
            }
            if other.is_ready {
                all.source_trouble = all.source_trouble.or(other.source_trouble);
            }
            // Only the replicas of an address's candidates see another machine announce it.
            for problem in other.problems {
                if problem.object.starts_with(crate::holders::CONTESTED)
                    && !all.problems.contains(&problem)
                {
                    all.add_problem(ProblemKind::Other, || problem);
                }
            }
            all.fabric.sessions.extend(other.fabric.sessions);
            all.fabric.flooding.extend(other.fabric.flooding);
            if let Some(theirs) = other.fabric.connections {
                // A workload that has ended is only known to the replicas that have its lines.
                all.failure = all.failure.filter(|_| theirs.connections.is_empty());
                all.fabric.connections.get_or_insert_default().merge(theirs);
            }
            all.exam.merge(other.exam);
            all.merge_changes(other.changes);
        }
        Some(all)
    }

    /// Each replica reports the same change, with the progress of its own nodes.
    fn merge_changes(&mut self, mut theirs: Vec<Change>) {
        for change in &mut self.changes {
            let is_same = |other: &Change| {
                other.at_ms.abs_diff(change.at_ms) <= SAME_CHANGE_MS && other.text == change.text
            };
            if let Some(index) = theirs.iter().position(is_same) {
                let other = theirs.remove(index);
                change.took_ms = change.took_ms.max(other.took_ms);
                change.waiting = change.waiting.saturating_add(other.waiting);
                change.missed = change.missed.saturating_add(other.missed);
            }
        }
        self.changes.append(&mut theirs);
        self.changes.sort_by_key(|it| std::cmp::Reverse(it.at_ms));
    }
}

impl Problem {
    /// Returns whether a node is left out or cut off. All other problems are warnings, including
    /// those in the `spec` of a Node, which only affect the addresses that its pods get.
    pub(crate) fn is_failure(&self) -> bool {
        self.object.starts_with("Node ") && !self.message.starts_with("spec.")
    }
}

impl DropReason {
    /// Returns whether a meter drops such packets. They cannot be sampled.
    pub(crate) fn is_limit(self) -> bool {
        matches!(self, DropReason::RateLimit | DropReason::RequestLimit)
    }
}

impl Counters {
    /// Adds dropped packets.
    pub fn add_dropped(&mut self, reason: DropReason, packets: u64) {
        let count = self.dropped.entry(reason).or_default();
        *count = count.saturating_add(packets);
    }
}

impl PacketKind {
    /// Returns the kind of packets that a meter limits, if the controller answers them.
    #[must_use]
    pub fn of_meter(id: u32) -> Option<PacketKind> {
        let kinds = [
            (Kind::Icmp4, PacketKind::IcmpError),
            (Kind::Reject, PacketKind::Reject),
            (Kind::HealthCheck, PacketKind::HealthCheck),
            (Kind::Arp, PacketKind::Neighbour),
            (Kind::Dhcp, PacketKind::Dhcp),
            (Kind::DnsQuery, PacketKind::Dns),
        ];
        let found = kinds.into_iter().find(|(kind, _)| kind.uses_meter(id));
        found.map(|(_, kind)| kind)
    }

    /// Returns whether each port has its own meter, which is removed with it.
    pub(crate) fn is_of_ports(self) -> bool {
        matches!(self, PacketKind::Dhcp | PacketKind::Dns)
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Failure {
        Failure {
            message,
            ..Failure::default()
        }
    }
}

/// Returns whether a hop of a [`Path`] leads to another node.
pub(crate) fn crosses_nodes(hop: &str) -> bool {
    hop.starts_with(TUNNEL_HOP) || hop.starts_with(DIRECT_HOP)
}

/// The [`Node::trouble`] of a switch that hangs.
pub const SILENT_SWITCH: &str = "Its ovs-vswitchd is connected, but does not answer.";
/// Start of a hop between two nodes, through a tunnel.
pub(crate) const TUNNEL_HOP: &str = "tunnel to ";
/// Start of a hop between two nodes, on the direct path.
pub(crate) const DIRECT_HOP: &str = "directly to ";
/// Start of the note of a trace to an address without a holder.
pub(crate) const UNANNOUNCED: &str = "No node announces ";
/// Start of the note of a trace to an address that ARP and neighbour discovery do not find.
pub(crate) const ROUTED: &str = "Clients need a route to ";
/// Number of pods, or of problems of one kind, that a snapshot lists.
pub const LISTED: usize = 100;
/// Longest time between two replicas' reports of one change.
const SAME_CHANGE_MS: u64 = 5_000;
