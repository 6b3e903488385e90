//! The changes that the main loop has left for the southbound view (`southbound.rs`).
//!
//! Invariant: a later change replaces an earlier one of the same key. `None` stands for a removal.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::NodeName;
use weft_compiler::internal::Assignments;
use weft_schema::internal::RowUpdate;

use crate::chassis::Offer;
use crate::cluster::Presence;
use crate::northbound::{ParentChanges, Stamp};

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct News {
    /// Rows of switches, routers and their ports.
    pub(super) rows: BTreeMap<Uuid, RowUpdate>,
    /// Nodes of switch ports, by the port's name.
    pub(super) bindings: BTreeMap<Arc<str>, Option<NodeName>>,
    /// The same for the targets of migrations.
    pub(super) targets: BTreeMap<Arc<str>, Option<NodeName>>,
    /// For each virtual port, the port that has its address now.
    pub(super) virtual_parents: ParentChanges,
    /// The compiler's numbers of switches, routers and ports, and the nodes of routers and external
    /// ports.
    pub(super) assignments: Assignments,
    /// For each router with a gateway port, the node that serves this port now.
    pub(super) holders: BTreeMap<Uuid, Option<NodeName>>,
    /// `up` of switch ports.
    pub(super) up: BTreeMap<Uuid, bool>,
    pub(super) nodes: BTreeMap<NodeName, Option<Node>>,
    /// `None` if it is unchanged.
    pub(super) global: Option<Global>,
}

/// A node that has a chassis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    /// Its `system-id`, its tunnel address, and whether it is connected.
    pub(super) presence: Presence,
    /// Its physical networks and options.
    pub(super) offer: Offer,
    /// The last `nb_cfg` that it has acknowledged.
    pub(super) progress: Option<Stamp>,
}

/// Values of the whole network. The controller sends the first ones once its start is over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Global {
    /// The last compiled `nb_cfg`.
    pub(super) nb_cfg: i64,
    pub(super) ipsec: bool,
}
