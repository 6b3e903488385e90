//! The *fabric*: a grid in which a row is a namespace, a column a node, and a cell the pods there.
//! Next to the grid are the addresses that nodes hold, and the connections between pods.
//!
//! Must not: change a field, because it is part of a [`Snapshot`](crate::Snapshot).

use std::collections::{BTreeMap, BTreeSet};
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
pub struct Fabric {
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
    pub(crate) columns: Vec<Column>,
    pub(crate) rows: Vec<Row>,
    /// Number of switches without a row.
    pub(crate) folded: usize,
    /// The pods of those switches.
    pub(crate) rest: Vec<Cell>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) addresses: Vec<Held>,
    /// All floating addresses, or those of the port of a query.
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
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) migrations: Vec<Migration>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) connections: Option<Connections>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Column {
    /// A node or a zone.
    pub(crate) name: String,
    /// Number of nodes, if it is a zone.
    pub(crate) folded: Option<usize>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Row {
    pub(crate) switch: String,
    pub(crate) routers: BTreeSet<String>,
    pub(crate) has_policies: bool,
    pub(crate) cells: Vec<Cell>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cell {
    pub(crate) pods: usize,
    pub(crate) unattached: usize,
    /// At most [`NAMED`] pods, and whether each is attached.
    pub(crate) names: BTreeMap<String, bool>,
}

impl Row {
    pub(crate) fn pods(&self) -> usize {
        self.cells.iter().map(|cell| cell.pods).sum()
    }
}

/// With more pods than this, a cell shows their number.
pub(crate) const NAMED: usize = 3;
