//! The flows of a localnet port, which joins a switch to a physical network on every node that is
//! connected to that network.
//!
//! Two such nodes exchange the switch's packets over the physical network, and not through the
//! tunnel. A multicast packet is sent there once for all of them. The switch's other nodes are
//! reached through the tunnel as usual.
//!
//! ```text
//!   port ─▶ ls_in ─▶ output ─▶ ls_out ─▶ deliver (tag) ─▶ network ─▶ (tag) classify ─▶ ls_in ─▶ output ─▶ ports of this node
//! ```
//!
//! Two rules prevent loops: packets from the network reach only ports of their node, and packets
//! from the tunnel do not enter the network.
//!
//! Only one node uses a router's port on such a switch, because its MAC must appear on the physical
//! network at one place.
//!
//! The switch does not reply to ARP and ND requests from the physical network for its ports,
//! because every connected node would reply. The request is flooded, and the port replies itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ipnet::IpNet;
use openflow_rs::{Action as OfAction, Field, Flow, Match, Subfield};
use uuid::Uuid;
use weft_expr::{Action, Expr, Pipeline, Symbol, inport};

use super::draft::{
    Draft, VLAN_MASK, VLAN_PRESENT, keys_of, physical_flow, port_flow, port_key, start,
    tunnel_address, tunnel_to,
};
use super::{full_frames, neighbour, port_security, tunnel_entry};
use crate::cells::cell::{self, Reader};
use crate::network::model::{Link, Localnet, RouterPort};
use crate::network::node::{NodeName, Ofport};
use crate::network::topology::residence::{homes_of_port, senders_of_port};
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::{from_inside, set_flag};
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKey, DatapathKind, PortKey, UNKNOWN, priority, register, table};

pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, port: Uuid) {
    let read = reader.read(cell::SwitchPort(port)).cloned();
    let plugs = reader.read(cell::Plugs(port)).cloned();
    let (Some(read), Some(plugs)) = (read, plugs) else {
        return;
    };
    let (Some(localnet), false) = (read.localnet, plugs.is_empty()) else {
        return;
    };
    let Some(keys) = keys_of(reader, read.switch, port) else {
        return;
    };
    let passes_tags = reader.is(cell::PassesTags(read.switch));
    draft.own("Logical_Switch_Port", port, &read.name);
    full_frames::compile(reader, draft, read.switch);
    let everywhere = Scope::on(NodeSet::Localnet(port));
    let (residents, others) = router_sides(reader, read.switch);
    let standbys = candidates(reader, read.switch);
    for (node, ofport) in plugs.iter() {
        let networks = residents.get(node);
        let encapsulation = (localnet, passes_tags);
        connect(
            draft,
            keys,
            encapsulation,
            (node, *ofport),
            networks.is_some(),
        );
        if let Some(networks) = networks {
            neighbour::learn_from_network(
                reader,
                draft,
                (read.switch, keys),
                (node, &standbys),
                networks,
            );
        }
    }
    tag(draft, keys, localnet, &everywhere);
    for side in others {
        let mut keep = from_port(port_flow(table::OUTPUT, keys.0, keys.1, Vec::new()), side);
        keep.priority = priority::EGRESS_BY_SENDER;
        draft.physical(&everywhere, keep);
    }
    let datapath = Datapath::switch(read.switch);
    port_security::compile(draft, datapath, &read, &everywhere);
    let mut flow = draft.flows(datapath, &everywhere);
    let from = inport(read.name.clone());
    let (lookup, next) = (Stage::LsInL2Lkup, vec![Action::next()]);
    flow(Stage::LsInArpRsp, priority::UNANSWERED, from, next);
    let to = |port: &str| vec![Action::outport(port.to_owned()), Action::Output];
    for (mac, _) in &read.addresses {
        let matches = Symbol::EthDst.is(*mac);
        flow(lookup, priority::KNOWN_MAC, matches, to(&read.name));
    }
    if read.takes_unknown {
        flow(lookup, priority::UNKNOWN_MAC, Expr::True, to(UNKNOWN));
    }
}

/// Adds the flows that receive packets from the physical network on `node`, and send packets to it.
/// `answers` is true if a router on the node replies to ARP and ND requests from the network. These
/// replies are the only packets from the network that may return to it.
fn connect(
    draft: &mut Draft,
    (datapath, port): (DatapathKey, PortKey),
    (localnet, passes_tags): (Localnet, bool),
    (node, ofport): (&NodeName, Ofport),
    answers: bool,
) {
    let here = Scope::At(node.clone());
    let set_ofport = OfAction::set(Field::Reg(register::OFPORT), ofport.get());
    let mut enter = vec![
        OfAction::set(Field::Metadata, datapath.get()),
        OfAction::set(Field::Reg(register::INPORT), port.get()),
        full_frames::mark(),
        set_ofport.clone(),
        set_flag(Field::Reg(register::FLAGS), register::FROM_OUTSIDE),
    ];
    enter.extend(start(DatapathKind::Switch, Pipeline::Ingress));
    let untag = [vec![OfAction::PopVlan], enter.clone()].concat();
    let from = || Match::new().exact(Field::InPort, ofport.get());
    let in_vlan = |vlan: u16| from().masked(Field::VlanTci, VLAN_PRESENT | vlan, VLAN_MASK);
    let mut classify = |matches, actions| {
        let flow = physical_flow(table::CLASSIFY, priority::INGRESS_PORT, matches, actions);
        draft.physical(&here, flow);
    };
    match localnet.vlan {
        Some(vlan) => classify(in_vlan(vlan), untag),
        None if passes_tags => classify(from(), enter),
        None => {
            let bare = from().masked(Field::VlanTci, 0u16, VLAN_PRESENT);
            classify(bare, enter);
            // A tag with VLAN ID 0 only carries a priority, so the frame counts as untagged.
            classify(in_vlan(0), untag);
        }
    }
    // Most frames of a physical network are for other hosts. A miss would count them as lost.
    let foreign = physical_flow(table::CLASSIFY, priority::FOREIGN_VLAN, from(), Vec::new());
    draft.physical(&here, foreign);
    let of_switch = Match::new().exact(Field::Metadata, datapath.get());
    let unwanted = physical_flow(
        table::OUTPUT,
        priority::FOREIGN_FRAME,
        of_switch,
        Vec::new(),
    );
    draft.physical(&here, from_port(unwanted, port));
    let mut actions = vec![set_ofport];
    actions.extend(start(DatapathKind::Switch, Pipeline::Egress));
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

/// Adds the flows by which other nodes reach a port on `node`, in a switch with physical networks.
/// A node uses the physical network if both are connected to it, and otherwise the tunnel. Routed
/// packets always use the tunnel. Packets from a physical network are not passed on to other nodes.
pub(super) fn reach(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    switch: Uuid,
    (datapath, port): (DatapathKey, PortKey),
    node: &NodeName,
) {
    let on = |nodes| Scope::all_but(nodes, node.clone());
    let Some(address) = tunnel_address(reader, node) else {
        return;
    };
    let tunnel = tunnel_entry::measured(reader, switch, tunnel_to(address));
    let through_tunnel = || from_inside(port_flow(table::OUTPUT, datapath, port, tunnel.clone()));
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
        resubmit(table::OUTPUT),
    ];
    let mut through_network = from_inside(port_flow(table::OUTPUT, datapath, port, actions));
    through_network.priority = priority::EGRESS_BY_NETWORK;
    draft.physical(&sharers, through_network);
    for (_, _, side) in all_router_sides(reader, switch) {
        let mut routed = from_port(through_tunnel(), side);
        routed.priority = priority::EGRESS_BY_SENDER;
        draft.physical(&sharers, routed);
    }
}

/// Splits the routers of a switch into two kinds. For ports that only some nodes use, returns their
/// networks on this switch by node. For all others, returns the keys of their switch ports.
fn router_sides(
    reader: &mut Reader<'_>,
    switch: Uuid,
) -> (BTreeMap<NodeName, BTreeSet<IpNet>>, Vec<PortKey>) {
    let (mut residents, mut sides) = (BTreeMap::new(), Vec::new());
    for (port, router_port, side) in all_router_sides(reader, switch) {
        let nodes = senders_of_port(reader, port, &router_port);
        sides.extend(nodes.is_empty().then_some(side));
        for node in nodes {
            let networks: &mut BTreeSet<IpNet> = residents.entry(node).or_default();
            networks.extend(neighbour::networks(reader, port, &router_port));
        }
    }
    (residents, sides)
}

/// Returns the nodes that may take over a router of the switch from each other.
fn candidates(reader: &mut Reader<'_>, switch: Uuid) -> BTreeSet<NodeName> {
    let ports = all_router_sides(reader, switch).into_iter();
    let homes = ports.map(|(_, port, _)| homes_of_port(reader, &port));
    homes.filter(|it| it.len() > 1).flatten().collect()
}

/// Returns the router ports on a switch, each with the key of the switch port that it is joined to.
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
