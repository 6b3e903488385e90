//! The flows of a *localport*: a port with the same addresses on many nodes, such as that of a
//! metadata server. Each of its interfaces exchanges packets only with the ports of its own node.
//!
//! Its packets enter the switch as if they came from the tunnel. So they reach no other node and no
//! physical network, whichever flow or group they meet. Packets from these do not reach it either.
//! The exception is an *external* port, which stands for a machine on a physical network. The first
//! live node that serves that port and has an interface of the localport connects the two. The
//! other such nodes have the same flows, and a group drops their frames to the machine.
//!
//! Must not: let a router reach it. The reply to another node would be lost.

use openflow_rs::{Action as OfAction, Field, Match};
use uuid::Uuid;
use weft_expr::{Action, Symbol, inport};

use super::draft::{Draft, keys_of, physical_flow, port_flow, port_key};
use super::{announce, port_security, responder};
use crate::cells::cell::{self, Reader};
use crate::edge::holder::flow::choose_among;
use crate::edge::holder::row::localport_group;
use crate::network::model::{Link, PortKind, SwitchPort};
use crate::network::node::{NodeName, Ofport};
use crate::network::topology::external;
use crate::network::topology::localport::interface;
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::{MULTICAST, from_inside, set_flag};
use crate::pipeline::register::{FLAGS, FROM_OUTSIDE, INPORT, LOOPBACK, OFPORT};
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKey, PortKey, TUNNEL_OFPORT, priority, table};

/// Adds the flows for all nodes of the switch. A node without an interface also looks the port's
/// MAC up, so that it does not flood the frame as unknown.
pub(super) fn compile_shared(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    uuid: Uuid,
    port: &SwitchPort,
) {
    responder::unbound(reader, draft, uuid, port);
    draft.own("Logical_Switch_Port", uuid, &port.name);
    let scope = Scope::on(NodeSet::Switch(port.switch));
    let mut flows = draft.flows(Datapath::switch(port.switch), &scope);
    let mut add = |priority, matches, actions| flows(Stage::LsInL2Lkup, priority, matches, actions);
    let macs = || port.addresses.iter().map(|(mac, _)| *mac);
    for mac in macs() {
        let actions = vec![Action::outport(port.name.clone()), Action::Output];
        add(priority::KNOWN_MAC, Symbol::EthDst.is(mac), actions);
    }
    for router_port in reader.members(cell::RouterPortsOn(port.switch)) {
        if let Some(router_port) = reader.read(cell::RouterPort(router_port))
            && let Link::Switch { name: side, .. } = &router_port.link
        {
            let from_router = macs().map(|mac| (side, mac));
            for (from, to) in from_router.chain([(&port.name, router_port.mac)]) {
                let matches = inport(from.clone()) & Symbol::EthDst.is(to);
                add(priority::LOCALPORT_ROUTED, matches, vec![Action::Drop]);
            }
        }
    }
}

/// Adds the flows of the port's interface on one node.
pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid, node: &NodeName) {
    let port = reader.read(cell::SwitchPort(uuid)).cloned();
    let Some(port) = port.filter(|port| port.kind == PortKind::Localport) else {
        return;
    };
    let keys = keys_of(reader, port.switch, uuid);
    let (Some(keys), Some(place)) = (keys, interface(reader, &port.name, node)) else {
        return;
    };
    draft.own("Logical_Switch_Port", uuid, &port.name);
    let here = Scope::At(place.node);
    connect(draft, keys, place.ofport, &here);
    let mut is_announced = false;
    for machine in reader.members(cell::ExternalPortsOn(port.switch)) {
        let servers = serve(reader, draft, (&port, keys, place.ofport), node, machine);
        if let Some(servers) = servers.filter(|it| it.len() > 1) {
            let announces = !std::mem::replace(&mut is_announced, true);
            fail_over(reader, draft, (uuid, machine), (node, &servers), announces);
        }
    }
    let datapath = Datapath::switch(port.switch);
    port_security::compile(draft, datapath, &port, &here);
    for address in port.ips() {
        responder::answer(draft, &port, address, &here, Some(&here));
    }
}

/// Adds the flows between a localport and the machine of an external port, if `node` may serve it.
/// Returns all such nodes, the preferred one first.
fn serve(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (port, (datapath, key), ofport): (&SwitchPort, (DatapathKey, PortKey), Ofport),
    node: &NodeName,
    uuid: Uuid,
) -> Option<Vec<NodeName>> {
    let machine = reader.read(cell::SwitchPort(uuid)).cloned()?;
    let servers = external::servers(reader, uuid, &machine).into_iter();
    let mut servers = Vec::from_iter(servers.map(|(_, plug)| plug));
    servers.retain(|it| interface(reader, &port.name, &it.node).is_some());
    let plug = servers.iter().find(|it| it.node == *node)?;
    let localnet = reader.first(cell::Uplink(port.switch, node.clone()))?;
    let localnet = port_key(reader, port.switch, localnet)?;
    let here = Scope::At(node.clone());
    for (mac, _) in &machine.addresses {
        for (from, to, ofport, field) in [
            (localnet, key, ofport, Field::EthSrc),
            (key, localnet, plug.ofport, Field::EthDst),
        ] {
            let mut flow = port_flow(table::OUTPUT, datapath, to, leave_by(ofport));
            flow.priority = priority::EGRESS_BY_SENDER;
            flow.matches = flow.matches.exact(Field::Reg(INPORT), from.get());
            flow.matches = flow.matches.exact(field, mac.to_bits());
            draft.physical(&here, flow);
        }
    }
    let mut add = draft.flows(Datapath::switch(port.switch), &here);
    for address in machine.ips() {
        let (request, answer) = responder::exchange(address);
        add(
            Stage::LsInArpRsp,
            priority::ANSWER,
            inport(port.name.clone()) & request,
            answer,
        );
    }
    Some(servers.into_iter().map(|it| it.node).collect())
}

/// Lets only the first live one of the `servers` send the localport's frames to the machine of an
/// external port. If it `announces`, it also shows the physical network the MAC's new place.
fn fail_over(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (localport, external): (Uuid, Uuid),
    (node, servers): (&NodeName, &[NodeName]),
    announces: bool,
) -> Option<()> {
    let port = reader.read(cell::SwitchPort(localport)).cloned()?;
    if let Some(address) = port.ips().next().filter(|_| announces) {
        let own = (port.switch, localport);
        announce::of_candidate(reader, draft, own, (node, servers), address);
    }
    if servers.first() == Some(node) {
        return None;
    }
    let localnet = reader.first(cell::Uplink(port.switch, node.clone()))?;
    let (datapath, localnet) = keys_of(reader, port.switch, localnet)?;
    let (here, group) = (
        Scope::At(node.clone()),
        localport_group(external, localport),
    );
    let choose = OfAction::Group(choose_among(reader, draft, (group, servers), &here)?.get());
    let machine = &reader.read(cell::SwitchPort(external))?.addresses;
    let receivers = machine.iter().map(|(mac, _)| (mac.to_bits(), ALL_BITS));
    let receivers = receivers.chain(announces.then_some((MULTICAST, MULTICAST)));
    for (to, mask) in receivers {
        for (from, _) in &port.addresses {
            let table = Stage::LsOutCheckPortSec.table();
            let mut flow = port_flow(table, datapath, localnet, vec![choose.clone()]);
            flow.priority = priority::ONLY_FROM_HOLDER;
            flow.matches = flow.matches.exact(Field::EthSrc, from.to_bits());
            flow.matches = flow.matches.masked(Field::EthDst, to, mask);
            draft.physical(&here, flow);
        }
    }
    Some(())
}

fn leave_by(ofport: Ofport) -> Vec<OfAction> {
    let set_ofport = OfAction::set(Field::Reg(OFPORT), ofport.get());
    vec![set_ofport, resubmit(Stage::LsOutUnsnat.table())]
}

/// Adds the flows between an interface and its switch.
fn connect(
    draft: &mut Draft,
    (datapath, port): (DatapathKey, PortKey),
    ofport: Ofport,
    here: &Scope,
) {
    let set_ofport = OfAction::set(Field::Reg(OFPORT), ofport.get());
    let enter = vec![
        OfAction::set(Field::Metadata, datapath.get()),
        OfAction::set(Field::Reg(INPORT), port.get()),
        set_ofport,
        set_flag(Field::Reg(FLAGS), FROM_OUTSIDE),
        // Open vSwitch sends no packet out of its `in_port`.
        OfAction::set(Field::InPort, TUNNEL_OFPORT),
        resubmit(Stage::LsInCheckPortSec.table()),
    ];
    let from = Match::new().exact(Field::InPort, ofport.get());
    let classify = physical_flow(table::CLASSIFY, priority::INGRESS_PORT, from, enter);
    draft.physical(here, classify);

    let leave = port_flow(table::OUTPUT, datapath, port, leave_by(ofport));
    // The switch's own replies, such as those to ARP, keep the flags of the request.
    let (mut back, turned) = (leave.clone(), FROM_OUTSIDE | LOOPBACK);
    back.matches = back.matches.exact(Field::Reg(INPORT), port.get());
    back.matches = back.matches.masked(Field::Reg(FLAGS), turned, turned);
    draft.physical(here, back);
    draft.physical(here, from_inside(leave));
}

/// The mask for a whole MAC.
const ALL_BITS: u64 = (1 << 48) - 1;
