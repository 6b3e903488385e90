//! The flows by which senders reach a migrating port on both of its nodes: the *source* that its
//! virtual machine leaves, and the *target*.
//!
//! A packet is copied where its sender's node would choose the port's node: at the look-up of the
//! MAC, or at a *location prefix*, a route to the node that has an address
//! (`network/model/location.rs`). Floods reach both nodes anyway, and replies to the port itself
//! pass neither place. The copies always take tunnels, because a physical network or the path
//! without tunnels (`tunnel/direct.rs`) would deliver to one node.

use std::net::IpAddr;

use openflow_rs::{Action as OfAction, Field, Match};
use uuid::Uuid;
use weft_expr::{Action, Mac, Symbol};

use super::activation;
use crate::cells::cell::{self, Reader};
use crate::network::model::{Place, SwitchPort};
use crate::network::node::NodeName;
use crate::network::unit::draft::{
    Draft, continue_in_egress, datapath_key, keys_of, physical_flow, port_flow, tunnel_address,
};
use crate::output::expression::destined_to;
use crate::output::logical_flow::{Datapath, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::{set_tunnel, to_address};
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, register, table};
use crate::routing::host_route::row::{Reach, reach};
use crate::tunnel::direct;

/// Adds the flows that a port has only while it migrates from `source`.
pub(crate) fn compile(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (uuid, port): (Uuid, &SwitchPort),
    source: &Place,
) {
    let Some(target) = &source.target else {
        return;
    };
    if port.nest.is_none() {
        activation::compile(draft, uuid, target);
    }
    let nodes = [&source.node, &target.node];
    for (mac, _) in &port.addresses {
        switch(reader, draft, (uuid, port), *mac, nodes);
    }
    drop_own_frames(reader, draft, (uuid, port), nodes);
    let Some(router) = reader.read(cell::PlainRouter(port.switch)) else {
        return;
    };
    let router = router.router;
    let prefixes = reader.members(cell::LocationPrefixes(router, source.node.clone()));
    for (_, ip) in port.ips() {
        let is_routed = !matches!(reach(reader, port.switch, ip), Reach::None);
        if is_routed && prefixes.iter().any(|prefix| prefix.contains(&ip)) {
            route(reader, draft, router, ip, nodes);
        }
    }
}

/// Adds the flows that keep the floods of one interface of the port from the other one. VXLAN and
/// physical networks do not carry the ingress port, so the source MAC counts too.
fn drop_own_frames(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (uuid, port): (Uuid, &SwitchPort),
    nodes: [&NodeName; 2],
) {
    let Some((datapath, key)) = keys_of(reader, port.switch, uuid) else {
        return;
    };
    let macs = port
        .addresses
        .iter()
        .map(|it| (Field::EthSrc, it.0.to_bits()));
    for (field, own) in macs.chain([(Field::Reg(register::INPORT), key.get().into())]) {
        let (flags, outside) = (Field::Reg(register::FLAGS), register::FROM_OUTSIDE);
        let mut flow = port_flow(table::OUTPUT, datapath, key, Vec::new());
        flow.priority = priority::EGRESS_BY_SENDER;
        flow.matches = flow
            .matches
            .masked(flags, outside, outside)
            .exact(field, own);
        for node in nodes {
            draft.physical(&Scope::At(node.clone()), flow.clone());
        }
    }
}

/// Adds the flows for frames to a MAC of the port.
fn switch(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (uuid, port): (Uuid, &SwitchPort),
    mac: Mac,
    nodes: [&NodeName; 2],
) {
    let Some((datapath, key)) = keys_of(reader, port.switch, uuid) else {
        return;
    };
    let (stage, domain) = (Stage::LsInL2Lkup, Scope::domain(port.switch));
    let switch = Datapath::switch(port.switch);
    draft.stand_in(
        &domain,
        (switch, stage, priority::MIGRATING_MAC),
        Symbol::EthDst.is(mac),
        vec![Action::outport(port.name.clone()), Action::Output],
    );
    let to_port = OfAction::set(Field::Reg(register::OUTPORT), key.get());
    let mut copies = vec![to_port.clone()];
    // The table `copy` leaves out the sender's own node.
    for address in nodes.iter().filter_map(|it| tunnel_address(reader, it)) {
        let (sender, copy) = (resubmit(table::SENDER), resubmit(table::COPY));
        copies.push(OfAction::Clone(vec![sender, set_tunnel(address), copy]));
    }
    let frames = Match::new()
        .exact(Field::Metadata, datapath.get())
        .exact(Field::EthDst, mac.to_bits());
    let flags = Field::Reg(register::FLAGS);
    let sent_here = frames.clone().masked(flags, 0u8, register::FROM_OUTSIDE);
    let mut add = |scope: &Scope, priority, matches: &Match, actions| {
        let flow = physical_flow(stage.table(), priority, matches.clone(), actions);
        draft.physical(scope, flow);
    };
    // Other nodes only send the copies. The port's two nodes also deliver the frame, and do not
    // copy one that has come from outside.
    add(&domain, priority::MIGRATING_MAC, &sent_here, copies.clone());
    copies.push(resubmit(table::OUTPUT));
    for node in nodes {
        let here = Scope::At(node.clone());
        add(
            &here,
            priority::MIGRATING_BESIDE,
            &sent_here,
            copies.clone(),
        );
        let deliver = vec![to_port.clone(), resubmit(table::OUTPUT)];
        add(&here, priority::MIGRATING_ARRIVED, &frames, deliver);
    }
}

/// Adds the flows for routed packets to an address that a location prefix would send to the source.
fn route(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router: Uuid,
    ip: IpAddr,
    nodes: [&NodeName; 2],
) {
    let Some(key) = datapath_key(reader, router) else {
        return;
    };
    let (stage, domain) = (Stage::LrInIpRouting, Scope::domain(router));
    direct::flow::exclude(reader, draft, (router, &domain), ip);
    let forwards = nodes.map(|node| Action::forward(node.shared()));
    let datapath = Datapath::router(router);
    let place = (datapath, stage, priority::MIGRATING_IP);
    draft.stand_in(&domain, place, destined_to(ip), forwards.to_vec());
    let [to_source, to_target] = forwards.map(|it| draft.actions(reader, stage, &[it]));
    let matches = Match::new().exact(Field::Metadata, key.get());
    let matches = to_address(matches, ip);
    let mut add = |scope: &Scope, priority, actions| {
        let flow = physical_flow(stage.table(), priority, matches.clone(), actions);
        draft.physical(scope, flow);
    };
    let both = [&to_source[..], &to_target].concat();
    add(&domain, priority::MIGRATING_IP, both);
    for (node, to_other) in nodes.into_iter().zip([to_target, to_source]) {
        let actions = [vec![OfAction::Clone(continue_in_egress())], to_other].concat();
        let here = Scope::At(node.clone());
        add(&here, priority::MIGRATING_IP_HERE, actions);
    }
}
