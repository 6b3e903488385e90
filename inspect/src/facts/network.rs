//! The facts about a network's features, which no single node or object has.
//!
//! Must not: change a field, because replicas send it as JSON.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::bgp::BgpSession;
use crate::connections::Connections;
use crate::encryption::EncryptionFacts;
use crate::gateways::{Floating, NextHop, Routers};
use crate::holders::Held;
use crate::live_migration::Migration;
use crate::policy::denial::Denial;

/// See the [module](self).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NetworkFacts {
    /// `None` if tunnels are plain, and should be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) encryption: Option<EncryptionFacts>,
    /// The connection of a trace that a NetworkPolicy denies.
    #[serde(skip)]
    pub(crate) denial: Option<Denial>,
    /// The policy that would allow it, as YAML.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) remedy: Option<String>,
    /// Where the port of a query is, if a port of its type has no single interface.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) whereabouts: Option<String>,
    /// True if packets between pods cross nodes without a tunnel.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_direct_paths: bool,
    /// The egress addresses of a trace whose replies need a route.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) routed_sources: BTreeSet<IpAddr>,
    /// The addresses that nodes announce by ARP or BGP, each with these nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) addresses: Vec<Held>,
    /// Those of them that another machine has too.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) duplicates: BTreeSet<IpAddr>,
    /// Outside addresses that a router translates to one inside address: all, or those of the port
    /// of a query.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) floating: Vec<Floating>,
    #[serde(skip_serializing_if = "Routers::is_empty")]
    pub(crate) routers: Routers,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) next_hops: Vec<NextHop>,
    /// The ports that exceed their limit of requests, each with its node.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) flooding: BTreeSet<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) sessions: Vec<BgpSession>,
    /// The ports of virtual machines that are moving to another node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) migrations: Vec<Migration>,
    /// The policies that weft does not enforce: `NetworkPolicy shop/db`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) staged: BTreeSet<String>,
    /// Beside another pod network: the pods that are not covered, if the query is about all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) uncovered: Option<BTreeSet<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) connections: Option<Connections>,
    /// The time from which all changes are known, in milliseconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) changes_since_ms: Option<u64>,
}

impl NetworkFacts {
    /// Returns whether another network carries the packets of pods.
    pub(crate) fn is_beside(&self) -> bool {
        self.uncovered.is_some()
    }
}
