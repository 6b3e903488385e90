//! The flows that make up for Geneve's option, which carries a packet's logical ingress and egress
//! port, if tunnels use VXLAN.
//!
//! Senders keep their flows: a switch ignores Geneve's option on a VXLAN port. So a packet arrives
//! with only the *key* of its datapath, the number of its logical switch or router, and `tunnel_in`
//! finds the rest:
//!
//! | key | the receiver |
//! | --- | --- |
//! | of a router | continues in its egress pipeline, as with Geneve |
//! | of a switch | looks the destination MAC up again, which gives the egress port or group |
//! | 0 | reads the purpose and the ingress port from the source MAC, which such packets do not need |
//!
//! Packets with the key 0 belong to no datapath, such as the BFD packets between nodes. In place of
//! an egress port they have a *purpose* (`edge/holder/flow.rs`).
//!
//! Invariant: a node accepts VXLAN only from nodes that report that their host forwards none.
//! Otherwise a pod could send tunnel packets with the address of its node.

use openflow_rs::{Action, Field, Match, Subfield};
use uuid::Uuid;

use crate::cells::cell::{self, Reader};
use crate::compiler::Compiler;
use crate::diagnostic::Diagnostic;
use crate::edge::holder::model::Uplinks;
use crate::network::node::NodeName;
use crate::network::unit::draft::{Draft, datapath_key, physical_flow, tunnel};
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::pipeline::stage::Stage;
use crate::pipeline::{PortKey, TUNNEL_OFPORT, priority, register, table};

/// Returns whether tunnels use VXLAN.
pub(crate) fn is_used(reader: &mut Reader<'_>) -> bool {
    !reader.is_empty(cell::VxlanPorts)
}

/// Adds the flows that all nodes have for packets with the key of a switch, or with the key 0.
pub(crate) fn compile_common(reader: &mut Reader<'_>, draft: &mut Draft) {
    if !is_used(reader) {
        return;
    }
    let mut add = |priority, matches, mut actions: Vec<Action>| {
        actions.push(resubmit(table::TUNNEL_IN));
        let flow = physical_flow(table::TUNNEL_IN, priority, matches, actions);
        draft.physical(&Scope::Everywhere, flow);
    };
    let arrived = || Match::new().exact(OUTPORT, 0u8);
    let look_up = vec![Action::set(OUTPORT, PortKey::ELSEWHERE.get())];
    add(priority::VXLAN_SWITCHED, arrived(), look_up);
    let marked = arrived().exact(Field::Metadata, 0u8);
    let marked = marked.masked(Field::EthSrc, MARK, 0xffff_u64 << 32);
    let mut restore = Vec::from(places().map(|(register, mac)| Action::copy(mac, register)));
    // Without the mark, the packet cannot match this flow again.
    restore.push(Action::set(Field::EthSrc, LOCAL));
    add(priority::VXLAN_PURPOSE, marked, restore);
}

/// Adds the flow by which `node` recognizes the packets that other nodes have routed to it by a
/// prefix of its addresses. It still has to find their port (`network/topology/domain.rs`).
pub(crate) fn compile_location(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router: Uuid,
    node: &NodeName,
) {
    if is_used(reader)
        && reader.is(cell::Plain(router))
        && let Some(key) = datapath_key(reader, router)
    {
        let matches = Match::new().exact(Field::Metadata, key.get());
        let locate = vec![resubmit(Stage::LrOutLocate.table())];
        let flow = physical_flow(table::TUNNEL_IN, priority::VXLAN_ROUTED, matches, locate);
        draft.physical(&Scope::At(node.clone()), flow);
    }
}

/// Like [`tunnel`], for a packet with the key 0.
pub(crate) fn tunnel_with_purpose(reader: &mut Reader<'_>) -> Vec<Action> {
    let mut actions = Vec::new();
    if is_used(reader) {
        actions.push(Action::set(Field::EthSrc, MARK));
        actions.extend(places().map(|(register, mac)| Action::copy(register, mac)));
    }
    actions.extend(tunnel());
    actions
}

/// Returns whether a node is set up for the kind of tunnel that the rows name. If not, closes its
/// tunnel port and reports that. A node that has not reported yet counts as set up.
pub(crate) fn check_node(reader: &mut Reader<'_>, draft: &mut Draft, node: &NodeName) -> bool {
    let is_wanted = is_used(reader);
    let Some(fault) = fault(reader.read(cell::Uplinks(node.clone())), is_wanted) else {
        return true;
    };
    let all = Match::new().exact(Field::InPort, TUNNEL_OFPORT);
    let close = physical_flow(table::CLASSIFY, priority::WRONG_TUNNEL, all, Vec::new());
    draft.physical(&Scope::At(node.clone()), close);
    // A node without a host is still being set up.
    let host = reader.first(cell::HostsAt(node.clone()));
    if let Some(row) = host.and_then(|it| reader.read(cell::SwitchPortRow(it)).cloned()) {
        let message = format!("{node} {fault}");
        reader.diagnose(Diagnostic::of(&*row, &row.name, "options", message));
    }
    false
}

/// Returns a sentence if the compiler has closed the tunnel port of a node with a host.
#[must_use]
pub fn tunnel_fault(compiler: &Compiler, node: &NodeName) -> Option<String> {
    let engine = compiler.engine();
    engine.all(cell::HostsAt(node.clone())).next()?;
    let is_wanted = engine.all(cell::VxlanPorts).next().is_some();
    let fault = fault(engine.get(cell::Uplinks(node.clone())), is_wanted)?;
    Some(format!("it {fault}"))
}

fn fault(uplinks: Option<&Uplinks>, is_wanted: bool) -> Option<String> {
    let has_vxlan = uplinks.is_some_and(Uplinks::has_vxlan);
    let not = if is_wanted { "not " } else { "" };
    (uplinks != Some(&Uplinks::Unknown) && has_vxlan != is_wanted).then(|| {
        format!(
            "has no tunnels, because it is {not}set up for VXLAN; set it up again with the cluster's encapsulation"
        )
    })
}

/// Returns the bits of the ingress and the egress port, each with its place in the source MAC.
fn places() -> [(Subfield, Subfield); 2] {
    let place = |register, offset, bits| {
        let mac = Subfield::new(Field::EthSrc, offset, bits);
        (Subfield::new(register, 0, bits), mac)
    };
    [
        place(Field::Reg(register::INPORT), 16, 15),
        place(OUTPORT, 0, 16),
    ]
}

const OUTPORT: Field = Field::Reg(register::OUTPORT);
/// A locally administered unicast MAC.
const LOCAL: u64 = 0x02 << 40;
/// Start of a source MAC that holds the ports.
///
/// Must not: change, because nodes of two versions exchange it.
const MARK: u64 = 0x0277 << 32;
