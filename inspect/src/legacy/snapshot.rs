//! [`Snapshot`], the view of `Facts` in which all facts are sentences.
//!
//! Programs of other versions parse these sentences, so their starts are constants here. They need
//! not equal the words that users see.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use weft_compiler::tap::SynProbe;

use crate::exam::Examined;
use crate::facts::{
    Entrance, Facts, Fault, Filtered, Hop, NetworkFacts, NodeFacts, PathFacts, ProblemFact,
    TraceFacts, Trouble,
};
use crate::grid::Grid;
use crate::query::Unresolved;
use crate::shared::{Change, Counters, DropReason, Failure, Pod, ProblemKind};
use crate::totals::Totals;

/// The facts with which a replica answers a query. Parts that the query does not need are empty.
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
    /// [`LISTED`](crate::snapshot::LISTED).
    pub empty_services: BTreeMap<String, Option<String>>,
    /// Problems of objects and rows. At most [`LISTED`](crate::snapshot::LISTED) of each kind.
    pub problems: Vec<Problem>,
    /// Numbers of all problems.
    pub problem_counts: BTreeMap<ProblemKind, usize>,
    /// Changes, the latest first.
    pub changes: Vec<Change>,
    /// The pod of the query.
    pub pod: Option<Pod>,
    /// The first [`LISTED`](crate::snapshot::LISTED) pods that the query selects.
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

/// Pods by switch and node, and the facts about the network's features.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Fabric {
    #[serde(flatten)]
    grid: Grid,
    #[serde(flatten)]
    network: NetworkFacts,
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

/// A problem of an object or a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The object: `Pod shop/web-0`.
    pub object: String,
    /// The field, what was found, and the remedy.
    pub message: String,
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

// Each macro builds a struct from another one: the fields that both have, and the given ones.

macro_rules! of_cluster {
    ($from:ident => $to:ident { $($own:tt)* }) => {
        $to {
            is_ready: $from.is_ready,
            is_leader: $from.is_leader,
            is_offline: $from.is_offline,
            source_trouble: $from.source_trouble,
            gaps: $from.gaps,
            revisions: $from.revisions,
            services: $from.services,
            empty_services: $from.empty_services,
            problem_counts: $from.problem_counts,
            changes: $from.changes,
            pod: $from.pod,
            pods: $from.pods,
            exam: $from.exam,
            failure: $from.failure,
            subjects: $from.subjects,
            unresolved: $from.unresolved,
            totals: $from.totals,
            $($own)*
        }
    };
}

macro_rules! of_node {
    ($from:ident => $to:ident { $($own:tt)* }) => {
        $to {
            is_kept: $from.is_kept,
            has_switch: $from.has_switch,
            state_ms: $from.state_ms,
            host_trouble: $from.host_trouble,
            pods: $from.pods,
            flows_desired: $from.flows_desired,
            flows_installed: $from.flows_installed,
            flows_refused: $from.flows_refused,
            flows_repaired: $from.flows_repaired,
            refused: $from.refused,
            behind_ms: $from.behind_ms,
            counters: $from.counters,
            drops_per_minute: $from.drops_per_minute,
            drop_rates: $from.drop_rates,
            $($own)*
        }
    };
}

macro_rules! of_path {
    ($from:ident => $to:ident { $($own:tt)* }) => {
        $to {
            is_delivered: $from.is_delivered,
            is_open: $from.is_open,
            end: $from.end,
            notes: $from.notes,
            nodes: $from.nodes,
            hosts: $from.hosts,
            rules: $from.rules,
            empty_service: $from.empty_service,
            unattached_port: $from.unattached_port,
            result: $from.result,
            socket: $from.socket,
            probe: $from.probe,
            $($own)*
        }
    };
}

impl Facts {
    /// Returns the view of the public API.
    #[must_use]
    pub fn into_snapshot(self) -> Snapshot {
        let nodes = self.nodes.into_iter();
        let problems = self.problems.into_iter();
        of_cluster!(self => Snapshot {
            nodes: nodes.map(|(name, it)| (name, Node::of(it))).collect(),
            problems: problems.map(Problem::of).collect(),
            fabric: Fabric { grid: self.grid, network: self.network },
            trace: self.trace.map(Traced::of),
        })
    }

    /// Parses the sentences of a snapshot.
    #[must_use]
    pub fn from_snapshot(it: Snapshot) -> Facts {
        let nodes = it.nodes.into_iter();
        of_cluster!(it => Facts {
            nodes: nodes.map(|(name, it)| (name, it.parse())).collect(),
            problems: it.problems.into_iter().map(Problem::parse).collect(),
            grid: it.fabric.grid,
            network: it.fabric.network,
            trace: it.trace.map(Traced::parse),
        })
    }
}

impl Node {
    pub(crate) fn of(it: NodeFacts) -> Node {
        let trouble = it.trouble.map(|trouble| match trouble {
            Trouble::Pending => PENDING.to_owned(),
            Trouble::SwitchSilent => SILENT_SWITCH.to_owned(),
            other => other.to_string(),
        });
        let faults = it.faults.into_iter().map(|fault| match fault {
            Fault::Database(text) => text,
            Fault::Host(text) => format!("{HOST_FAULT}{text}"),
            Fault::Encryption(text) => format!("{ENCRYPTION_FAULT}{text}"),
        });
        of_node!(it => Node { trouble, faults: faults.collect() })
    }

    fn parse(self) -> NodeFacts {
        let trouble = self.trouble.map(|text| match text.as_str() {
            PENDING => Trouble::Pending,
            _ => Trouble::Other(text),
        });
        let faults = self.faults.into_iter().map(parse_fault).collect();
        of_node!(self => NodeFacts { trouble, faults })
    }
}

pub(super) fn parse_fault(text: String) -> Fault {
    let after = |start| text.strip_prefix(start).map(str::to_owned);
    let of_host = after(ENCRYPTION_FAULT).map(Fault::Encryption);
    let of_host = of_host.or(after(HOST_FAULT).map(Fault::Host));
    of_host.unwrap_or(Fault::Database(text))
}

impl Problem {
    fn of(
        ProblemFact {
            object, message, ..
        }: ProblemFact,
    ) -> Problem {
        Problem { object, message }
    }

    pub(super) fn parse(self) -> ProblemFact {
        ProblemFact {
            is_failure: self.object.starts_with("Node ") && !self.message.starts_with("spec."),
            is_local: self.object.starts_with("Address "),
            ..ProblemFact::warning(self.object, self.message)
        }
    }
}

impl Traced {
    fn of(it: TraceFacts) -> Traced {
        Traced {
            packet: it.packet,
            paths: it.paths.into_iter().map(Path::of).collect(),
            listing: it.listing,
            notes: it.notes,
        }
    }

    fn parse(self) -> TraceFacts {
        let routed = self.notes.iter().filter_map(|note| {
            let address = note.strip_prefix(ROUTED)?.strip_suffix('.')?;
            address.parse().ok()
        });
        let entrance = Entrance {
            announced: BTreeSet::new(),
            is_unannounced: self.notes.iter().any(|it| it.starts_with(UNANNOUNCED)),
            routed: routed.collect(),
        };
        TraceFacts {
            packet: self.packet,
            paths: self.paths.into_iter().map(Path::parse).collect(),
            listing: self.listing,
            notes: self.notes,
            entrance,
        }
    }
}

impl Path {
    pub(crate) fn of(it: PathFacts) -> Path {
        let hops = it.hops.into_iter().map(|hop| match hop {
            Hop::Tunnel(node) => format!("{TUNNEL_HOP}{node}"),
            Hop::Direct(node) => format!("{DIRECT_HOP}{node}"),
            other => other.to_string(),
        });
        of_path!(it => Path { hops: hops.collect() })
    }

    fn parse(self) -> PathFacts {
        let first = self.nodes.first().cloned().unwrap_or_default();
        let hops = self.hops.into_iter().map(|text| {
            let after = |start| text.strip_prefix(start).map(str::to_owned);
            let sender = text.strip_suffix(&format!(" on {first}"));
            let sender = sender.map(|name| Hop::Sender {
                name: name.to_owned(),
                node: first.clone(),
            });
            let crossing = after(TUNNEL_HOP).map(Hop::Tunnel);
            let crossing = crossing.or(after(DIRECT_HOP).map(Hop::Direct));
            crossing.or(sender).unwrap_or(Hop::Named(text))
        });
        of_path!(self => PathFacts { hops: hops.collect(), cause: String::new(), http: Filtered::default() })
    }
}

/// The [`Node::trouble`] of a switch that hangs.
pub const SILENT_SWITCH: &str = "Its ovs-vswitchd is connected, but does not answer.";
/// The [`Node::trouble`] of a node that only waits for the controller.
pub const PENDING: &str = "The controller has not read its switch yet.";
const HOST_FAULT: &str = "host: ";
const ENCRYPTION_FAULT: &str = "host: encryption: ";
const TUNNEL_HOP: &str = "tunnel to ";
const DIRECT_HOP: &str = "directly to ";
const UNANNOUNCED: &str = "No node announces ";
const ROUTED: &str = "Clients need a route to ";
