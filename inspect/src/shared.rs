//! The parts of a replica's answer that have the same form in memory and in JSON.
//!
//! Ages are durations, so that the clocks of replicas and users may differ. Fields may be added,
//! and are never changed.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use weft_compiler::internal::Kind;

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

/// Number of pods, or of problems of one kind, that a snapshot lists.
pub const LISTED: usize = 100;
