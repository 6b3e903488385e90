//! Decides which nodes receive the *floods* of a switch: broadcast, multicast, and unicast frames
//! to a MAC that the sender's node does not know.
//!
//! A flood sends one copy through the tunnel to each node with a port of the switch. Floods stay on
//! the sender's node if the switch has multicast switched off, or spans too many nodes.
//!
//! Must not: put the list of nodes into the result. The groups of every node read it, and would all
//! be recompiled whenever a node joins the switch.

use uuid::Uuid;
use weft_schema::internal::MULTICAST;

use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::FloodReach;
use crate::output::compilation::unit::Unit;

/// Returns how far the floods of a switch reach. Nodes share one OpenFlow group with the list of
/// nodes if they can. With a physical network each needs its own, which leaves out the nodes that
/// it reaches through that network.
pub(crate) fn reach(reader: &mut Reader<'_>, switch: Uuid) -> Option<FloodReach> {
    let row = reader.read(cell::SwitchRow(switch)).cloned()?;
    if row
        .external_ids
        .get(MULTICAST)
        .is_some_and(|it| it == "false")
    {
        return Some(FloodReach::OwnNode);
    }
    let nodes = reader.count(cell::NodesOfSwitch(switch));
    if nodes > NODES_MAX {
        let message = format!(
            "the ports are on more than {NODES_MAX} nodes, so broadcast and multicast stay on the sender's node; to accept that, annotate the namespace with weft.dev/multicast=false, or set external_ids:{MULTICAST}=false"
        );
        reader.diagnose(Diagnostic::of(&*row, &row.name, "ports", message));
        return Some(FloodReach::OwnNode);
    }
    if nodes < 2 || !reader.is_empty(cell::LocalnetsOf(switch)) {
        return Some(FloodReach::ListOfEachNode);
    }
    reader.demand(cell::CompiledUnit(Unit::shared_groups(switch)));
    Some(FloodReach::SharedList)
}

/// Returns true if a node needs nothing for the floods of a switch but the list of its own ports.
pub(crate) fn is_local(reader: &mut Reader<'_>, switch: Uuid) -> bool {
    reader.read(cell::FloodReach(switch)) == Some(&FloodReach::OwnNode)
        && reader.is_empty(cell::LocalnetsOf(switch))
        && reader.is_empty(cell::NodesOfUnknown(switch))
        && reader.read(cell::AskingNodes(switch)).is_none()
}

/// Most nodes that a flood reaches. The actions for all copies have to fit into one flow of Open
/// vSwitch's datapath.
const NODES_MAX: usize = 800;
