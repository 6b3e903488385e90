//! Queries that examine switches, and their facts: flows, dropped packets, captures and tunnels.
//!
//! Only the replica that programs a node's switch examines it. An examination that lasts is a
//! series of queries with one ID, and ends by itself if they stop.
//!
//! Must not: change a field, because a command may be older or newer than the replica.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::query::Name;
use crate::shared::DropReason;

/// A question to switches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Exam {
    /// Dropped packets.
    Drops {
        /// `None`: all nodes.
        node: Option<String>,
        /// Seconds for which packets are caught. `None`: counters only.
        sample: Option<u16>,
    },
    /// The flows and groups of a switch, compared with the compiled ones.
    Flows(Flows),
    /// A step of the capture with this ID.
    Capture(u64, Step, Capture),
    /// A step of the check with this ID. Nodes listen for probes once it is open, and send probes
    /// at each poll.
    Doctor(u64, Step),
    /// The pods behind the ports and addresses of these samples.
    Identify(Vec<Sample>),
    /// Tunnel traffic from these nodes, as they and a few others have counted it.
    Traffic(Vec<String>),
}

/// A step of an examination that lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Installs its flows.
    Open,
    /// Returns the packets since the last step.
    Poll,
    /// Returns the last packets, and removes its flows.
    Close,
}

/// A selection of flows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flows {
    /// `None`: the node of the pod.
    pub node: Option<String>,
    /// Only the flows of this pod.
    pub pod: Option<Name>,
    /// Only the flows of this Service.
    pub service: Option<Name>,
    /// Only flows that differ from the compiled ones.
    pub is_drift_only: bool,
}

/// The packets of a capture.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capture {
    /// Name of the logical switch port.
    pub port: String,
    /// Its node at the start.
    pub node: String,
    /// Its OpenFlow port at the start.
    pub ofport: u16,
    /// Only TCP, UDP and SCTP from or to this port.
    pub transport_port: Option<u16>,
    /// Duration of the capture.
    pub seconds: u16,
}

/// The results of an [`Exam`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Examined {
    /// The node that the query is about. `None`: all.
    pub node: Option<String>,
    /// The object that the query is about: `pod shop/web-0`.
    pub object: Option<String>,
    /// Nodes with a switch that has answered.
    pub answered: BTreeSet<String>,
    /// Nodes that could not be examined, each with the reason.
    pub failed: BTreeMap<String, String>,
    /// Flows in the order of the pipeline, then groups.
    pub entries: Vec<Entry>,
    /// Dropped packets.
    pub samples: Vec<Sample>,
    /// Captured packets.
    pub frames: Vec<Frame>,
    /// Number of packets that a capture has missed because of its limits.
    pub missed: u64,
    /// The MTU of pods, in bytes.
    pub mtu: u16,
    /// Senders and receivers of probes. On the direct path, a sender is `n1 directly over IPv4`.
    pub probed: BTreeSet<(String, String)>,
    /// Probes that have arrived: sender, receiver, and whether the probe had the full MTU.
    pub heard: BTreeSet<(String, String, bool)>,
    /// Versions of Open vSwitch, by node.
    pub switches: BTreeMap<String, String>,
    /// Expiry of the certificate that each node has shown, in seconds since the Unix epoch.
    pub expiries: BTreeMap<String, i64>,
    /// Sockets that have answered a probe, and whether a program listens there.
    pub listening: BTreeMap<String, bool>,
    /// Tunnels that have carried packets.
    pub traffic: Vec<TunnelTraffic>,
    /// The replicas that have answered.
    pub replicas: Vec<Replica>,
    /// Lower bound of the largest difference between a replica's clock and that of the command, in
    /// milliseconds.
    pub skew_ms: u64,
}

/// The packets from one node to another, since the receiver has had its flows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelTraffic {
    /// The sender.
    pub from: String,
    /// The receiver.
    pub to: String,
    /// Their total size.
    pub bytes: u64,
    /// Time since the last one, in milliseconds.
    pub idle_ms: u64,
}

/// A flow or a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Name of its table, or `group`.
    pub stage: String,
    /// The object that it was compiled for. `None` if it belongs to no single one.
    pub object: Option<String>,
    /// Packets that have matched. `None` for groups and missing flows.
    pub packets: Option<u64>,
    /// Its text, as in `ovs-ofctl`.
    pub text: String,
    /// `None` if it is as compiled, or the switch has learned it.
    pub drift: Option<Drift>,
}

/// How an entry differs from the compiled one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Drift {
    /// The switch lacks it.
    Missing,
    /// weft has not compiled it.
    Extra,
    /// The switch has another version of it.
    Changed,
}

/// Dropped packets with the same headers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// The node that has dropped them.
    pub node: String,
    /// The reason.
    pub reason: DropReason,
    /// Number of those that were caught.
    pub count: usize,
    /// Protocol, addresses and ports.
    pub packet: String,
    /// `tcp:PORT` or `udp:PORT`, for a trace of such a packet.
    pub probe: Option<String>,
    /// The sender.
    pub from: End,
    /// The receiver.
    pub to: End,
}

/// The sender or the receiver of a packet, as far as it is known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// Its OpenFlow port on the node.
    pub ofport: Option<u16>,
    /// Its address, unless that may be forged.
    pub address: Option<std::net::IpAddr>,
    /// The pod or port.
    pub name: Option<String>,
}

/// A captured packet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frame {
    /// Its arrival at the controller, in microseconds since the Unix epoch.
    pub at_us: u64,
    /// True if the pod has sent it.
    pub is_sent: bool,
    /// The Ethernet frame.
    pub bytes: Vec<u8>,
}

/// A replica's facts about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// Its version of weft, with the processor and a hash of its build: `0.1.0+x86-64.5f3a9c01`.
    pub version: String,
    /// Its clock, in milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// For each authority: the earliest expiry, in seconds since the Unix epoch. Empty without TLS.
    pub expiries: BTreeMap<String, i64>,
}

impl Examined {
    /// Adds the results of another node, replica or step.
    pub fn merge(&mut self, other: Examined) {
        // During a handover two replicas may list the same switch.
        if self.entries.is_empty() {
            self.entries = other.entries;
        }
        self.answered.extend(other.answered);
        for (node, reason) in other.failed {
            self.failed.entry(node).or_insert(reason);
        }
        self.samples.extend(other.samples);
        self.frames.extend(other.frames);
        self.missed = self.missed.saturating_add(other.missed);
        self.mtu = self.mtu.max(other.mtu);
        self.probed.extend(other.probed);
        self.heard.extend(other.heard);
        self.switches.extend(other.switches);
        self.expiries.extend(other.expiries);
        self.listening.extend(other.listening);
        self.traffic.extend(other.traffic);
        self.replicas.extend(other.replicas);
    }

    /// Returns whether a node has answered every step.
    #[must_use]
    pub fn covers(&self, node: &str) -> bool {
        self.answered.contains(node) && !self.failed.contains_key(node)
    }

    /// Returns the probed tunnels with a receiver that has listened.
    pub fn tunnels(&self) -> impl Iterator<Item = &(String, String)> {
        self.probed.iter().filter(|it| self.covers(&it.1))
    }

    /// Returns those of [`Examined::tunnels`] that have carried no probe of the full MTU.
    pub fn broken_tunnels(&self) -> impl Iterator<Item = &(String, String)> {
        self.tunnels()
            .filter(|(from, to)| !self.heard.contains(&(from.clone(), to.clone(), true)))
    }
}

/// Longest capture, in seconds.
pub const CAPTURE_SECONDS_MAX: u16 = 3_600;
/// Packets per second that a capture copies.
pub const CAPTURE_RATE: u32 = 500;
/// Longest time for which dropped packets are caught, in seconds.
pub const SAMPLE_SECONDS_MAX: u16 = 10;
