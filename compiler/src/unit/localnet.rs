//! A localnet port: the connection of a switch to a physical network, on every node that has this network.
//!
//! These nodes reach each other by the physical network, not by the tunnel. A multicast packet is sent there once for all of them. Other nodes of the
//! switch are reached by the tunnel as usual.
//!
//! ```text
//!   port ─▶ ls_in ─▶ output ─▶ ls_out ─▶ deliver (tag) ─▶ network ─▶ (tag) classify ─▶ ls_in ─▶ output ─▶ ports of this node
//! ```
//!
//! Two rules prevent loops: packets from the network reach only ports of their node, and packets from the tunnel do not enter the network.
//!
//! A router on every node is not reachable from the network, because the network would see its MAC on every node. Its packets stay in the tunnel. A router
//! that is on one node alone is reachable there. No node answers requests from the network for the addresses of ports, because the ports do.
//!
//! Must not: know how the node is connected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ipnet::IpNet;
use openflow_rs::{Action as OfAction, Field, Flow, Match, Subfield};
use uuid::Uuid;
use weft_expr::{Action, Expr, Pipeline, Symbol, inport};

use super::draft::{
    Draft, datapath_key, physical_flow, port_flow, port_key, tunnel_address, tunnel_to,
};
use super::{neighbour, port_security};
use crate::cell::{self, Reader};
use crate::logical_flow::{Datapath, DatapathRef, NodeSet, Scope};
use crate::model::{Link, Localnet, RouterPort};
use crate::node::{NodeName, Ofport};
use crate::pipeline::{DatapathKey, DatapathKind, PortKey, Stage, UNKNOWN, register, table};
use crate::topology::residence;

pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, port: Uuid) {
    let read = reader.read(cell::SwitchPort(port)).cloned();
    let plugs = reader.read(cell::Plugs(port)).cloned();
    let (Some(read), Some(plugs)) = (read, plugs) else {
        return;
    };
    let (Some(localnet), false) = (read.localnet, plugs.is_empty()) else {
        return;
    };
    let keys = datapath_key(reader, read.switch).zip(port_key(reader, read.switch, port));
    let Some(keys) = keys else {
        return;
    };
    draft.own("Logical_Switch_Port", port, &read.name);
    let everywhere = Scope::On {
        nodes: NodeSet::Localnet(port),
        except: None,
    };
    let (residents, others) = router_sides(reader, read.switch);
    for (node, ofport) in plugs.iter() {
        let networks = residents.get(node);
        connect(draft, keys, localnet, (node, *ofport), networks.is_some());
        if let Some(networks) = networks {
            neighbour::learn_from_network(draft, keys, node, networks);
        }
    }
    tag(draft, keys, localnet, &everywhere);
    for side in others {
        let mut keep = from_port(port_flow(table::OUTPUT, keys.0, keys.1, Vec::new()), side);
        keep.priority = 110;
        draft.physical(&everywhere, keep);
    }
    let datapath = Datapath::One(DatapathRef::switch(read.switch));
    port_security::compile(draft, datapath, &read, &everywhere);
    let mut flow = draft.flows(datapath, &everywhere);
    let from = inport(read.name.clone());
    flow(Stage::LsInArpRsp, 100, from, vec![Action::next()]);
    let to = |port: &str| vec![Action::outport(port.to_owned()), Action::Output];
    for (mac, _) in &read.addresses {
        let matches = Symbol::EthDst.is(*mac);
        flow(Stage::LsInL2Lkup, 50, matches, to(&read.name));
    }
    if read.takes_unknown {
        flow(Stage::LsInL2Lkup, 10, Expr::True, to(UNKNOWN));
    }
}

/// Adds the flows from the network and to it. `answers`: true if a router on the node answers requests from the network. Only these answers may return
/// there.
fn connect(
    draft: &mut Draft,
    (datapath, port): (DatapathKey, PortKey),
    localnet: Localnet,
    (node, ofport): (&NodeName, Ofport),
    answers: bool,
) {
    let here = Scope::At(node.clone());
    let set_ofport = OfAction::set(Field::Reg(register::OFPORT), ofport.get());
    let start = |pipeline| {
        let stage = Stage::first(DatapathKind::Switch, pipeline);
        stage.map(|stage| OfAction::Resubmit {
            table: stage.table().get(),
        })
    };
    let mut enter = vec![
        OfAction::set(Field::Metadata, datapath.get()),
        OfAction::set(Field::Reg(register::INPORT), port.get()),
        set_ofport.clone(),
        OfAction::SetField {
            field: Field::Reg(register::FLAGS),
            value: register::FROM_OUTSIDE.into(),
            mask: register::FROM_OUTSIDE.into(),
        },
    ];
    enter.extend(start(Pipeline::Ingress));
    let untag = [vec![OfAction::PopVlan], enter.clone()].concat();
    let from = || Match::new().exact(Field::InPort, ofport.get());
    let in_vlan = |vlan: u16| from().masked(Field::VlanTci, VLAN_PRESENT | vlan, VLAN_MASK);
    let mut classify = |matches, actions| {
        let flow = physical_flow(table::CLASSIFY, 100, matches, actions);
        draft.physical(&here, flow);
    };
    match localnet.vlan {
        Some(vlan) => classify(in_vlan(vlan), untag),
        None => {
            let bare = from().masked(Field::VlanTci, 0u16, VLAN_PRESENT);
            classify(bare, enter);
            // A tag with VLAN 0 only sets a priority.
            classify(in_vlan(0), untag);
        }
    }
    let mut actions = vec![set_ofport];
    actions.extend(start(Pipeline::Egress));
    let leave = port_flow(table::OUTPUT, datapath, port, actions);
    if answers {
        let mut back = from_port(leave.clone(), port);
        let (flags, turned) = (
            Field::Reg(register::FLAGS),
            register::FROM_OUTSIDE | register::LOOPBACK,
        );
        back.matches = back.matches.masked(flags, turned, turned);
        draft.physical(&here, back);
    }
    draft.physical(&here, from_inside(leave));
}

/// Adds the flow that tags packets to the network, if it is a VLAN.
fn tag(
    draft: &mut Draft,
    (datapath, port): (DatapathKey, PortKey),
    localnet: Localnet,
    scope: &Scope,
) {
    if let Some(vlan) = localnet.vlan {
        let actions = vec![
            OfAction::PushVlan(localnet.ethertype),
            OfAction::set(Field::VlanVid, VLAN_PRESENT | vlan),
            OfAction::OutputField(Subfield::new(Field::Reg(register::OFPORT), 0, 16)),
        ];
        let deliver = port_flow(table::DELIVER, datapath, port, actions);
        draft.physical(scope, deliver);
    }
}

/// Adds the paths from other nodes to a port of a switch with physical networks: by the network that they share with its node, otherwise by the tunnel.
/// Packets from a physical network take neither.
pub(super) fn reach(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    switch: Uuid,
    (datapath, port): (DatapathKey, PortKey),
    node: &NodeName,
) {
    let on = |nodes| Scope::On {
        nodes,
        except: Some(node.clone()),
    };
    let Some(address) = tunnel_address(reader, node) else {
        return;
    };
    let through_tunnel =
        || from_inside(port_flow(table::OUTPUT, datapath, port, tunnel_to(address)));
    draft.physical(&on(NodeSet::Domain(switch)), through_tunnel());
    let Some(localnet) = reader.first(cell::Uplink(switch, node.clone())) else {
        return;
    };
    let Some(localnet_key) = port_key(reader, switch, localnet) else {
        return;
    };
    let sharers = on(NodeSet::Localnet(localnet));
    let actions = vec![
        OfAction::set(Field::Reg(register::OUTPORT), localnet_key.get()),
        OfAction::Resubmit {
            table: table::OUTPUT.get(),
        },
    ];
    let mut through_network = from_inside(port_flow(table::OUTPUT, datapath, port, actions));
    through_network.priority = 105;
    draft.physical(&sharers, through_network);
    for (_, _, side) in all_router_sides(reader, switch) {
        let mut routed = from_port(through_tunnel(), side);
        routed.priority = 110;
        draft.physical(&sharers, routed);
    }
}

/// Returns the nodes of routers that are on one node alone, each with the routers' networks on this switch, and the switch ports of all other routers.
fn router_sides(
    reader: &mut Reader<'_>,
    switch: Uuid,
) -> (BTreeMap<NodeName, BTreeSet<IpNet>>, Vec<PortKey>) {
    let (mut residents, mut sides) = (BTreeMap::new(), Vec::new());
    for (port, router_port, side) in all_router_sides(reader, switch) {
        let Some(node) = residence(reader, router_port.router) else {
            sides.push(side);
            continue;
        };
        let networks: &mut BTreeSet<IpNet> = residents.entry(node).or_default();
        networks.extend(neighbour::networks(reader, port, &router_port));
    }
    (residents, sides)
}

/// The router ports on the switch, each with the key of the switch port that it is joined to.
fn all_router_sides(
    reader: &mut Reader<'_>,
    switch: Uuid,
) -> Vec<(Uuid, Arc<RouterPort>, PortKey)> {
    let mut sides = Vec::new();
    for port in reader.members(cell::RouterPortsOn(switch)) {
        let router_port = reader.read(cell::RouterPort(port)).cloned();
        if let Some(router_port) = router_port
            && let Link::Switch { port: side, .. } = router_port.link
        {
            let key = port_key(reader, switch, side);
            sides.extend(key.map(|key| (port, router_port, key)));
        }
    }
    sides
}

fn from_port(mut flow: Flow, port: PortKey) -> Flow {
    flow.matches = flow.matches.exact(Field::Reg(register::INPORT), port.get());
    flow
}

/// Limits a flow to packets of this node's own ports and routers.
fn from_inside(mut flow: Flow) -> Flow {
    let (flags, outside) = (Field::Reg(register::FLAGS), register::FROM_OUTSIDE);
    flow.matches = flow.matches.masked(flags, 0u32, outside);
    flow
}

/// The bit of `vlan_tci` for the presence of a tag. It counts as part of `vlan_vid` when that is written.
const VLAN_PRESENT: u16 = 0x1000;
/// Mask of that bit and the VLAN number, without the priority.
const VLAN_MASK: u16 = 0x1fff;
