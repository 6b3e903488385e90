//! The flows of an egress address on its candidates. They replace the source of rerouted packets,
//! and restore the destination of replies.
//!
//! An *egress address* is the fixed source with which the packets of some ports leave the cluster.
//! Its *candidates* are the nodes that may translate to it, and the *holder* is the first live one
//! (`edge/holder.rs`). A router policy *reroutes* the packets to that node (`flow.rs`).
//!
//! An OpenFlow group sets the tunnel's destination to the first live candidate, and continues in
//! the table `holder`. `weft0` is the port of the node's *host*, its own network stack:
//!
//! ```text
//!   a port here, or tunnel_in ─▶ group ─▶ holder ─┬─ this node: ct(commit, nat) ─▶ translated ─▶ weft0
//!                                                 └─ a preferred candidate: tunnel
//!   weft0 ─▶ switch of the hosts ─▶ lr_in_unsnat: ct(nat) ─▶ translated ─▶ the router, to the port
//! ```
//!
//! A packet on its way to the holder names its egress address by a *tag* in its destination MAC. It
//! is in no logical switch or router, so it has the datapath key 0 (`metadata`), and
//! `Purpose::Egress` in place of an egress port.
//!
//! A new holder does not know the existing connections. It creates each one again from the port's
//! next packet, with the same source port if that is free. Until then it must stay silent, so the
//! table `translated` has no flow for invalid packets, and none for replies of unknown connections.

use std::net::IpAddr;
use std::sync::Arc;

use openflow_rs::{Action as OfAction, Field, Match, PortNo};
use uuid::Uuid;
use weft_expr::{Action, Mac, NatSide, outport};

use crate::cells::cell::{self, Reader};
use crate::edge::holder::flow::{Purpose, group_id};
use crate::network::node::NodeName;
use crate::network::unit::draft::{Draft, datapath_key, physical_flow, tunnel_address};
use crate::output::directive::Directive;
use crate::output::expression::sent_from;
use crate::output::logical_flow::{Datapath, Scope};
use crate::output::lowering::{self, resubmit};
use crate::output::physical::{
    ethernet_type, forget_ingress_port, from_address, to_address, to_tunnel_address,
};
use crate::pipeline::ct_state::{INVALID, REPLY, TRACKED};
use crate::pipeline::register::OFPORT;
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKey, GroupId, TUNNEL_OFPORT, TableId, priority, table, zone};
use crate::policy::record::flow::count_delivery;
use crate::tunnel::vxlan::tunnel_with_purpose;

/// The port of a node's host.
pub(super) struct Host {
    pub(super) name: Arc<str>,
    pub(super) switch: Uuid,
    pub(super) ofport: u16,
    mac: Mac,
}

impl Host {
    /// Returns the host of a node, if it is attached.
    pub(super) fn of(reader: &mut Reader<'_>, node: &NodeName) -> Option<Host> {
        let uuid = reader.first(cell::HostsAt(node.clone()))?;
        let ofport = reader.read(cell::Place(uuid))?.ofport.get();
        let port = reader.read(cell::SwitchPort(uuid))?;
        Some(Host {
            name: Arc::clone(&port.name),
            switch: port.switch,
            ofport,
            mac: port.ips().next()?.0,
        })
    }

    pub(super) const fn datapath(&self) -> Datapath {
        Datapath::switch(self.switch)
    }
}

/// Writes the flows of an egress address of a router.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, router: Uuid, address: IpAddr) {
    let Some(row) = reader.first(cell::HolderClaims(address)) else {
        return;
    };
    let resolved = reader.read(cell::HolderGroup(row)).cloned();
    let keys = datapath_key(reader, router).zip(group_id(reader, row));
    let Some((resolved, (router, group))) = resolved.zip(keys) else {
        return;
    };
    let (tunnel, count) = (tunnel_with_purpose(reader), count_delivery(reader));
    for node in &resolved.candidates {
        let Some((host, own)) = Host::of(reader, node).zip(tunnel_address(reader, node)) else {
            continue;
        };
        let here = Scope::At(node.clone());
        let mut add = |table: TableId, priority: u16, matches: Match, actions: Vec<OfAction>| {
            draft.physical(&here, physical_flow(table, priority, matches, actions));
        };
        send_out(&mut add, (address, group), (&host, &count), (own, &tunnel));
        restore_replies(&mut add, address, router);
        let zone = zone::of_egress(tag(address));
        draft.directive(&here, Directive::Translate(zone, address));
        // `send_out` bypasses the egress pipeline of the host's port. This *stand-in*, a logical
        // flow for listings and traces only, makes a trace bypass it too.
        let leaving = outport(Arc::clone(&host.name)) & sent_from(address);
        let place = (host.datapath(), Stage::LsOutUnsnat, priority::FROM_EGRESS);
        draft.stand_in(&here, place, leaving, vec![Action::Output]);
    }
}

/// Returns the tag of an egress address: a local unicast MAC with 40 bits of a hash.
///
/// Must not: change, because nodes of two versions exchange it.
pub(super) fn tag(address: IpAddr) -> u64 {
    let (_, hash) = Uuid::new_v5(&Uuid::nil(), address.to_string().as_bytes()).as_u64_pair();
    0x0200_0000_0000 | hash & 0xff_ffff_ffff
}

/// Narrows a match to tracked replies, and to errors that are sent in their direction.
pub(super) fn is_reply(matches: Match) -> Match {
    matches.masked(Field::CtState, TRACKED | REPLY, TRACKED | REPLY | INVALID)
}

/// Adds the flows for packets to the outside. `own` is the tunnel address of this node, and
/// `tunnel` sends a packet to another one. `count` counts it for the record of connections
/// (`policy/record.rs`).
fn send_out(
    add: &mut impl FnMut(TableId, u16, Match, Vec<OfAction>),
    (address, group): (IpAddr, GroupId),
    (host, count): (&Host, &[OfAction]),
    (own, tunnel): (IpAddr, &[OfAction]),
) {
    let family = ethernet_type(address);
    let rerouted = || Purpose::Egress.matches().exact(Field::EthType, family);
    let tagged = || rerouted().exact(Field::EthDst, tag(address));
    let choose = vec![OfAction::Group(group.get())];
    add(table::TUNNEL_IN, priority::NO_DATAPATH, tagged(), choose);

    // While a new order of candidates is installed, two of them may prefer each other. The TTL ends
    // that loop.
    let mut pass = vec![OfAction::DecTtl, forget_ingress_port()];
    pass.extend_from_slice(tunnel);
    let misdirected = rerouted().exact(Field::InPort, TUNNEL_OFPORT);
    add(table::HOLDER, priority::PASSED_ON, misdirected, pass);

    // If the group has chosen this node's own tunnel address, this node is the holder.
    let held = to_tunnel_address(tagged(), own);
    // The record needs the pod's address, so it counts the packet before the translation.
    let to_host = OfAction::set(Field::Reg(OFPORT), host.ofport);
    let mut commit = Vec::from_iter((!count.is_empty()).then_some(to_host));
    commit.extend_from_slice(count);
    commit.push(track(address, Some(address)));
    add(table::HOLDER, priority::TRANSLATED_HERE, held, commit);

    let translated = from_address(Match::new(), address)
        .exact(Field::Metadata, 0u8)
        .exact(Field::EthDst, tag(address))
        .masked(Field::CtState, TRACKED, TRACKED | INVALID);
    let to_host = vec![
        OfAction::set(Field::EthSrc, tag(address)),
        OfAction::set(Field::EthDst, host.mac.to_bits()),
        OfAction::Output(PortNo::from_u16(host.ofport)),
    ];
    add(table::TRANSLATED, priority::ENTRY, translated, to_host);
}

/// Adds the flows that change the destination of replies from the egress address back to the
/// port's.
fn restore_replies(
    add: &mut impl FnMut(TableId, u16, Match, Vec<OfAction>),
    address: IpAddr,
    router: DatapathKey,
) {
    let in_router = |matches: Match| matches.exact(Field::Metadata, router.get());
    let replies = to_address(in_router(Match::new()), address);
    let table = Stage::LrInUnsnat.table();
    let look_up = vec![track(address, None)];
    add(table, priority::TO_EGRESS, replies, look_up);
    // Later stages would take the state for that of a load balancer.
    let onwards = vec![OfAction::CtClear, resubmit(Stage::LrInDefrag.table())];
    let known = is_reply(in_router(Match::new()));
    add(table::TRANSLATED, priority::ENTRY, known, onwards);
}

/// Translates the known connections of an egress address. With `source`, also commits new ones.
/// Without a range of ports, both datapaths keep the source port if they can.
fn track(address: IpAddr, source: Option<IpAddr>) -> OfAction {
    let zone = zone::of_egress(tag(address));
    lowering::nat(NatSide::Source, (source, None), zone, table::TRANSLATED)
}
