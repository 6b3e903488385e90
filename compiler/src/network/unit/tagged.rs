//! The flows of a switch with `other_config:vlan-passthru`, which carries frames with a VLAN tag.
//!
//! Port security and ACLs see the packet behind the tag. The switch answers nothing in a VLAN,
//! because the rows describe only the untagged network.

use uuid::Uuid;
use weft_expr::{Action, Expr, Predicate, Symbol};

use super::draft::{Draft, datapath_name};
use super::port_security;
use crate::cells::cell::{self, Reader};
use crate::network::topology::derived_port;
use crate::network::topology::localport::places;
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::pipeline::stage::Stage;
use crate::pipeline::{FLOOD, priority};

/// Adds the flows for all nodes of the switch.
pub(super) fn compile_switch(reader: &mut Reader<'_>, draft: &mut Draft, switch: Uuid) {
    draft.own("Logical_Switch", switch, &datapath_name(reader, switch));
    let scope = Scope::domain(switch);
    let mut flows = draft.flows(Datapath::switch(switch), &scope);
    let mut add = |stage, priority, matches: Expr, actions| {
        flows(stage, priority, Predicate::VlanPresent & matches, actions);
    };
    // Open vSwitch reads one tag. ACLs would not see the packet behind a second one.
    let bad = Symbol::EthType.one_of([0x8100, 0x88a8]) | Symbol::EthSrc.bit(40).is(1);
    let (stage, drop) = (Stage::LsInCheckPortSec, vec![Action::Drop]);
    add(stage, priority::BAD_TAGGED, bad, drop);
    let (stage, past) = (Stage::LsInArpRsp, vec![Stage::LsInL2Lkup.enter()]);
    add(stage, priority::TAGGED_UNANSWERED, Expr::True, past);
    let (stage, to_all) = (Stage::LsInL2Lkup, Symbol::EthMcast.is(1));
    let flood = vec![Action::outport(FLOOD), Action::Output];
    add(stage, priority::TAGGED_MULTICAST, to_all, flood);
}

/// Adds the flows that accept the tagged frames of a port.
pub(super) fn compile_port(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let port = reader.read(cell::SwitchPort(uuid)).cloned();
    let Some(port) = port.filter(|port| reader.is(cell::PassesTags(port.switch))) else {
        return;
    };
    draft.own("Logical_Switch_Port", uuid, &port.name);
    let datapath = Datapath::switch(port.switch);
    if port.localnet.is_some() {
        let scope = Scope::on(NodeSet::Localnet(uuid));
        port_security::admit_tagged(draft, datapath, &port, &scope);
    }
    for place in places(reader, uuid) {
        let here = Scope::At(place.node);
        port_security::admit_tagged(draft, datapath, &port, &here);
        // Ports with a MAC that follows from their address share their checks (`derived.rs`).
        // Tagged frames miss those, so the port needs its own.
        if derived_port(reader, &port).is_some() && port.has_security() {
            port_security::compile(draft, datapath, &port, &here);
        }
    }
}
