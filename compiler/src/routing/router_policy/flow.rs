//! The flows that send the packets of a port to the holder of its egress address. They are only on
//! the nodes of such ports.
//!
//! An *egress address* is the fixed source with which the packets of some ports leave the cluster.
//! A router policy *reroutes* these ports. The *candidates* are the nodes that may translate to the
//! address, and the *holder* is the first live one (`edge/holder.rs`). A node's *host* is its own
//! network stack, where its default route leads.
//!
//! ```text
//!   lr_in_policy: default route of this node, from the port, not through a load balancer
//!        │ ct, in the zone of this node's host
//!   reroute ─┬─ a reply ─▶ lr_in_ip_routing_ecmp: to this node's host, like any packet
//!            └─ others ──▶ the group that chooses the holder ─▶ `translation.rs`
//! ```
//!
//! A reply to a client outside has to return through the host that the request came from. The zone
//! of the host's port has the connections through load balancers anyway. A flow in `ls_in_pre_lb`
//! adds those that go straight to the port, such as through a `hostPort`.
//!
//! Logical flows cannot name a group of candidates or the zone of another port. So these flows are
//! physical, and have logical *stand-ins* for listings and traces. The stand-in of a port replaces
//! the source at once, and delivers the packet to the host of the first candidate.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use openflow_rs::{Action as OfAction, Ct, Field, Match, Zone};
use uuid::Uuid;
use weft_expr::{Action, Expr, Part, Symbol, inport};

use super::model::Reroute;
use super::row::TABLE;
use super::translation::{Host, is_reply, tag};
use crate::cells::cell::{self, Engine, Reader};
use crate::edge::holder::flow::{Purpose, group_id};
use crate::network::node::NodeName;
use crate::network::unit::draft::{Draft, datapath_key, datapath_name};
use crate::output::expression::{ct_commit, destined_to, sent_from, source_field};
use crate::output::logical_flow::{Datapath, LogicalFlow, NodeSet, Scope};
use crate::output::lowering::{resubmit, subfield};
use crate::output::physical::{from_address, set_flag};
use crate::pipeline::register::{self, balancing};
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, table};
use crate::routing::route::flow::own_default_route;
use crate::tunnel::vxlan::tunnel_with_purpose;

/// Writes the flows that the rerouted ports of a router share.
pub(crate) fn compile_router(reader: &mut Reader<'_>, draft: &mut Draft, router: Uuid) {
    let name = datapath_name(reader, router);
    draft.own("Logical_Router", router, &name);
    let (scope, tunnel) = (nodes_of(reader, router), tunnel_with_purpose(reader));
    let mut add = draft.physical_flows(&scope);
    // Marks load-balanced packets, which are not rerouted. The router cannot use `ct.dnat`, because
    // an ACL that commits a connection clears it.
    let is_balanced = with(Match::new(), balancing::is_balanced(), 1);
    let mark = vec![
        set_flag(ORIGIN, register::BALANCED),
        resubmit(Stage::LsInHairpin.table()),
    ];
    let table = Stage::LsInLbSnat.table();
    add(table, priority::MARK_BALANCED, is_balanced, mark);
    let decided = subfield(is_decided());
    let back = vec![
        set_flag(decided.field, decided.mask()),
        resubmit(Stage::LrInIpRoutingEcmp.table()),
    ];
    let replies = is_reply(Match::new());
    add(table::REROUTE, priority::INCOMING, replies, back);
    let leaving = Purpose::Egress.matches();
    add(table::HOLDER, priority::HELD_ELSEWHERE, leaving, tunnel);
}

/// Writes the flows of a rerouted port.
pub(crate) fn compile_port(reader: &mut Reader<'_>, draft: &mut Draft, port: Uuid) {
    let reroutes = reader.read(cell::Rerouted(port)).cloned();
    let node = reader.read(cell::Place(port)).map(|it| it.node.clone());
    let Some((reroutes, node)) = reroutes.zip(node) else {
        return;
    };
    // Without a host, the node's default route leads nowhere.
    let Some(host) = Host::of(reader, &node) else {
        return;
    };
    let here = Scope::At(node);
    for reroute in reroutes.iter() {
        draft.own(TABLE, reroute.policy, "");
        track_incoming(draft, &here, &host, reroute.source);
        send_to_holder(reader, draft, (&here, &host), reroute);
        let (is_reply, is_balanced) = (Symbol::CtState.bit(3), Symbol::CtState.bit(7));
        let sent = undecided() & sent_from(reroute.source) & is_balanced.is(0);
        let (replies, matches) = (sent.clone() & is_reply.is(1), sent & is_reply.is(0));
        let actions = through_first_candidate(reader, reroute);
        let place = (
            Datapath::router(reroute.router),
            Stage::LrInPolicy,
            rank(reroute.priority),
        );
        draft.stand_in(&here, place, replies, keep_route());
        draft.stand_in(&here, place, matches, actions.unwrap_or(vec![Action::Drop]));
    }
}

/// If `flow` is the stand-in of a port, makes it deliver to the node that holds its egress address.
pub(crate) fn follow_holder(
    engine: &Engine,
    flow: &mut LogicalFlow,
    holders: &BTreeMap<IpAddr, NodeName>,
) {
    if flow.owner.is_none_or(|owner| owner.table != TABLE) {
        return;
    }
    let [translate, Action::Deliver { port, .. }] = &mut flow.actions[..] else {
        return;
    };
    let holder = holders.iter().find(|it| set_source(*it.0) == *translate);
    let host = holder.and_then(|(_, node)| engine.all(cell::HostsAt(node.clone())).next());
    if let Some(host) = host.and_then(|host| engine.get(cell::SwitchPort(*host))) {
        *port = Arc::clone(&host.name);
    }
}

/// Commits the connections that the host forwards to an address of a port, so that their replies
/// are recognized. `origin.host` marks the host's own packets, which are left out.
fn track_incoming(draft: &mut Draft, here: &Scope, host: &Host, address: IpAddr) {
    let forwarded = inport(Arc::clone(&host.name)) & Symbol::OriginHost.is(0);
    // These packets skip the stages of load balancing.
    let past = Stage::LsInPoliced;
    draft.flows(host.datapath(), here)(
        Stage::LsInPreLb,
        priority::TO_REROUTED,
        forwarded & destined_to(address),
        vec![ct_commit(), past.enter()],
    );
}

/// Adds the physical flows for one address of a port. The first writes the *tag*, a hash of the
/// egress address, into the destination MAC, and looks the connection up. The second matches the
/// tag, and passes the packet to the OpenFlow group that chooses the holder.
fn send_to_holder(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (here, host): (&Scope, &Host),
    reroute: &Reroute,
) {
    let Some(router) = datapath_key(reader, reroute.router) else {
        return;
    };
    let mut add = draft.physical_flows(here);
    // The register `route` has the value `number` if the packet takes this node's default route.
    let (route, number) = own_default_route();
    let sent = from_address(Match::new(), reroute.source).exact(Field::Metadata, router.get());
    let sent = with(with(sent, route.whole(), number), is_decided(), 0);
    let sent = sent.masked(ORIGIN, 0u8, register::BALANCED);
    // Without an egress address, only replies match a flow of the next table.
    let tag = reroute.egress.map_or(0, |(address, _)| tag(address));
    let look_up = OfAction::Ct(Ct {
        zone: Zone::Number(host.ofport),
        table: Some(table::REROUTE.get()),
        ..Ct::default()
    });
    let actions = vec![OfAction::set(Field::EthDst, tag), look_up];
    add(
        Stage::LrInPolicy.table(),
        rank(reroute.priority),
        sent,
        actions,
    );
    if let Some(group) = reroute.egress.and_then(|it| group_id(reader, it.1)) {
        // The packet leaves the logical network. It travels with the datapath key 0, and with a
        // purpose in place of its egress port (`edge/holder/flow.rs`).
        let choose = vec![
            OfAction::set(Field::Metadata, 0u8),
            Purpose::Egress.set(),
            OfAction::Group(group.get()),
        ];
        let tagged = Match::new().exact(Field::EthDst, tag);
        add(table::REROUTE, priority::OUTGOING, tagged, choose);
    }
}

/// Returns the actions of a port's stand-in. `None` if its packets are dropped.
fn through_first_candidate(reader: &mut Reader<'_>, reroute: &Reroute) -> Option<Vec<Action>> {
    let (address, group) = reroute.egress?;
    let group = reader.read(cell::HolderGroup(group)).cloned()?;
    let mut candidates = group.candidates.iter();
    let host = candidates.find_map(|node| Host::of(reader, node))?;
    let deliver = Action::deliver(datapath_name(reader, host.switch), host.name);
    Some(vec![set_source(address), deliver])
}

fn set_source(address: IpAddr) -> Action {
    source_field(address).set(address)
}

/// Matches the packets that the policies of egress addresses apply to: those that take the default
/// route of their own node, and that no policy has decided yet.
pub(super) fn undecided() -> Expr {
    let (route, number) = own_default_route();
    route.is(number) & is_decided().is(0)
}

/// Returns the actions that let a packet continue with its route.
pub(super) fn keep_route() -> Vec<Action> {
    vec![is_decided().set(1), Action::next()]
}

/// Returns the bit that is set once the *main chain* has decided about a packet. That chain has the
/// policies with an empty column `chain`, which are evaluated first. Their flows match only packets
/// without the bit, so they do not apply twice.
pub(super) fn is_decided() -> Part {
    Symbol::Reg9.bit(7)
}

/// Returns the nodes with a port that a policy of this router reroutes.
pub(super) fn nodes_of(reader: &mut Reader<'_>, router: Uuid) -> Scope {
    let (groups, switches) = (reader.members(cell::ReroutedGroups(router)), Vec::new());
    Scope::on(NodeSet::Grouped { groups, switches })
}

/// Returns the priority of the flows for a policy with this priority.
pub(super) const fn rank(of_policy: u16) -> u16 {
    priority::POLICY.saturating_add(of_policy)
}

/// Narrows a physical match to packets with this value in a logical register.
fn with(matches: Match, part: Part, value: u32) -> Match {
    let bits = subfield(part);
    matches.masked(bits.field, u128::from(value) << bits.offset, bits.mask())
}

/// The register with the bit `BALANCED`: the packet went to a virtual address on this node.
const ORIGIN: Field = Field::Reg(register::ORIGIN);
