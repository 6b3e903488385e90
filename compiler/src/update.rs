//! Inputs of the compiler: northbound rows, nodes, and the interfaces that logical ports are bound
//! to.
//!
//! Each input contains the complete current state of one object, and replaces the previous input
//! for that object. Inputs may arrive in any order.

use std::collections::BTreeSet;
use std::hash::BuildHasher as _;
use std::sync::Arc;

use rustc_hash::{FxBuildHasher, FxHashMap};
use weft_schema::internal::RowUpdate;
use weft_schema::internal::encryption::Step;
use weft_schema::keys;

use crate::edge::holder::model::Uplinks;
use crate::network::node::{Binding, Node, NodeName, Ofport};

/// A change to one object.
#[derive(Clone, Debug)]
pub enum Update {
    /// A northbound row was added, changed or removed.
    Nb(RowUpdate),
    /// A node was added or changed. `None`: it was removed.
    Node(NodeName, Option<Node>),
    /// Whether this controller owns the node (`true`, the default) or another one does. Flows are
    /// computed only for the nodes that it owns.
    Kept(NodeName, bool),
    /// The logical switch port with this name is bound to an interface on a node. `None`: it no
    /// longer is.
    Binding(Arc<str>, Option<Binding>),
    /// On this node, the localnet port with this name reaches its physical network through this
    /// OpenFlow port, or the port of type `localport` has this interface. `None`: it no longer
    /// does.
    Plug(NodeName, Arc<str>, Option<Ofport>),
    /// The node has this `system-id`, by which routers and gateway ports may name it. `None`: it
    /// has none.
    SystemId(NodeName, Option<Arc<str>>),
    /// The networks for which a node's host passes ARP and neighbour discovery to its switch, so
    /// that the switch can answer for addresses there (`edge/holder.rs`). `None`: there are none.
    Uplinks(NodeName, Option<Uplinks>),
    /// The physical networks that a node maps to a bridge without a link.
    DeadNetworks(NodeName, BTreeSet<String>),
    /// Length of the longest IP packet that fits through the tunnels, in bytes.
    TunnelMtu(Option<u16>),
    /// How far the tunnels of all nodes are encrypted.
    Encryption(Step),
    /// The interface of the switch port with this name on the node that it migrates to. `None`: it
    /// has none.
    Target(Arc<str>, Option<Binding>),
}

/// Returns the updates of each namespace together. Those of one object keep their order.
///
/// Rows arrive in the order of their UUIDs, and the engine computes in the order of its inputs. The
/// pods of a namespace read the same values, which then stay in the processor's cache.
pub(crate) fn by_namespace(mut updates: Vec<Update>) -> impl Iterator<Item = Update> {
    let mut places = FxHashMap::default();
    updates.sort_by_cached_key(|update| match update {
        // A row may be renamed or deleted, so its first update decides for all.
        Update::Nb(row) => *places
            .entry(row.uuid())
            .or_insert_with(|| namespace_of(row).map(place_of)),
        Update::Binding(port, _) => port.split('_').next().map(place_of),
        _ => None,
    });
    updates.into_iter()
}

/// Guesses the namespace from the names that northd gives. A wrong guess only costs time.
fn namespace_of(row: &RowUpdate) -> Option<&str> {
    match row {
        RowUpdate::LogicalSwitch(_, row) => Some(&row.as_ref()?.name),
        RowUpdate::LogicalSwitchPort(_, row) => row.as_ref()?.name.split('_').next(),
        RowUpdate::LoadBalancer(_, row) => row.as_ref()?.name.split('/').next(),
        RowUpdate::Acl(_, row) => row.as_ref()?.external_ids.get(keys::NAMESPACE),
        RowUpdate::PortGroup(_, row) => {
            let selector = row.as_ref()?.external_ids.get(keys::SELECTOR)?;
            selector.split(':').next()
        }
        _ => None,
    }
}

fn place_of(namespace: &str) -> u64 {
    FxBuildHasher.hash_one(namespace)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;
    use weft_schema::internal::PortRow;

    use super::*;

    #[test]
    fn namespaces_are_grouped_and_the_updates_of_a_row_keep_their_order() {
        let ports = [
            (1, Some("a_1")),
            (2, Some("b_2")),
            (1, Some("b_1")),
            (3, Some("a_3")),
            (4, Some("b_4")),
            (1, None),
        ];
        let updates = ports.map(|(uuid, name)| {
            let row = name.map(|name| PortRow {
                name: name.into(),
                ..PortRow::default()
            });
            let uuid = Uuid::from_u128(uuid);
            Update::Nb(RowUpdate::LogicalSwitchPort(uuid, row.map(Arc::new)))
        });
        let names = by_namespace(updates.into()).map(|update| match update {
            Update::Nb(row) => row.name().unwrap_or("gone").to_owned(),
            other => panic!("{other:?}"),
        });
        let names = Vec::from_iter(names).join(" ");
        let orders = ["a_1 b_1 a_3 gone b_2 b_4", "b_2 b_4 a_1 b_1 a_3 gone"];
        assert!(orders.contains(&&*names), "{names}");
    }
}
