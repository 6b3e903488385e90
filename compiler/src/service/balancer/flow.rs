//! Flows of the load balancers that switches list.
//!
//! A load balancer translates a *virtual address* to one of its *endpoints*. It acts on the
//! client's node, in the conntrack zone of the client's port. Switches that list the same load
//! balancers form a *set*, and share their flows: a packet carries the set's number in `reg3`.
//!
//! ```text
//!   stage               match                           actions
//!   ls_in_pre_lb        IP from a port of the switch    reg3 = number of the set
//!   ls_in_pre_stateful  to a virtual address            reg1 = hairpin address, ct(nat)
//!   ls_in_lb            new, to its address and port    group ─▶ ct(commit, nat(dst = endpoint))
//!   ls_in_hairpin       from a port to itself           source = reg1, back out of the port
//!   ls_out_pre_lb       IP to a port of the switch      ct(nat): source = virtual address
//! ```
//!
//! A [*hairpin*](mod@hairpin) is a packet whose sender is also the selected endpoint.
//!
//! This file has the flows of switches, sets and ports. [`address`] has those of a virtual address.
//!
//! Must not: give a node flows of a set that none of its ports has, unless it is one of
//! [`row::further_nodes`].

mod address;
mod affinity;
mod answer;
mod buckets;
mod direct;
mod hairpin;
mod router;
mod slots;
mod sources;

use std::net::IpAddr;

use uuid::Uuid;
use weft_expr::{Action, Expr, Predicate, Replacement, Symbol, inport};

pub(crate) use self::hairpin::of_port as hairpins;
pub(crate) use self::router::{compile_balancer as compile_of_router, compile_router};
use crate::cells::cell::{self, Reader};
use crate::network::model::Link;
use crate::network::unit::draft::{Draft, datapath_name, physical_flow};
use crate::network::unit::fragments::Reassembly;
use crate::network::unit::host::out_again;
use crate::output::expression::{destination_field, destined_to, source_field};
use crate::output::logical_flow::{ANY_SET, Datapath, NodeSet, Scope};
use crate::output::lowering::track;
use crate::output::physical::families;
use crate::pipeline::register::access;
use crate::pipeline::register::balancing::{HAIRPIN4, HAIRPIN6, SET};
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKind, priority, table};
use crate::service::balancer::model::{Protocol, Vip};
use crate::service::balancer::row;
use crate::service::health_check;

/// Adds the flows of a switch with load balancers. They give packets the number of the switch's
/// set, and send packets that may be replies of endpoints through connection tracking.
pub(crate) fn compile_switch(reader: &mut Reader<'_>, draft: &mut Draft, switch: Uuid) {
    let set = reader.read(cell::BalancerSetOf(switch)).copied();
    let Some(number) = set.and_then(|set| set_number(reader, set)) else {
        return;
    };
    let name = datapath_name(reader, switch);
    draft.own("Logical_Switch", switch, &name);
    let further = row::further_nodes(reader, switch).into_iter();
    let scopes = [Scope::on(NodeSet::Switch(switch))].into_iter();
    for scope in scopes.chain(further.map(Scope::At)) {
        mark_packets(reader, draft, (switch, number), &scope);
    }
}

/// Adds the flows of [`compile_switch`] for some nodes. `number` is that of the switch's set.
fn mark_packets(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (switch, number): (Uuid, u32),
    scope: &Scope,
) {
    let mut add = draft.flows(Datapath::switch(switch), scope);
    // Packets from a router are in transit. A router's port has no conntrack zone.
    for router_port in reader.members(cell::RouterPortsOn(switch)) {
        let router_port = reader.read(cell::ParsedRouterPort(router_port));
        if let Some(Link::Switch { name, .. }) = router_port.map(|router_port| &router_port.link) {
            let (from, next) = (inport(name.clone()), vec![Action::next()]);
            add(Stage::LsInPreLb, priority::UNBALANCED, from, next);
        }
    }
    let ip = || Expr::from(Predicate::Ip);
    let mark = vec![SET.set(number), Action::next()];
    add(Stage::LsInPreLb, priority::BALANCED, ip(), mark);
    let track = vec![access::is_tracked().set(1), Action::CtLb];
    add(Stage::LsOutPreLb, priority::BALANCED, ip(), track);
}

/// Adds the flows that all load balancers of a set need.
pub(crate) fn compile_set(reader: &mut Reader<'_>, draft: &mut Draft, set: Uuid) {
    let Some(number) = set_number(reader, set) else {
        return;
    };
    compile_common(draft);
    let scope = nodes_of(&[set]);
    let mut add = draft.flows(EVERY_SWITCH, &scope);
    // A packet to a hairpin address is an endpoint's reply to itself.
    for address in reader.members(cell::HairpinsOf(set)) {
        let stage = Stage::LsInPreStateful;
        let reply = SET.is(number) & destined_to(address);
        add(stage, priority::TO_HAIRPIN, reply, turn_back(address));
    }
}

/// Adds the flows that are the same for all sets. They share one layer: if each set's layer had
/// them, every node with two sets would store a copy.
fn compile_common(draft: &mut Draft) {
    let scope = nodes_of(&[ANY_SET]);
    track_requests(draft, &scope);
    answer::compile(draft, &scope);
    let mut add = draft.flows(EVERY_SWITCH, &scope);
    let mut pass = |stage, priority, matches| add(stage, priority, matches, vec![Action::next()]);
    for stage in [
        Stage::LsInPreStateful,
        Stage::LsInLb,
        Stage::LsInLbSnat,
        Stage::LsInHairpin,
    ] {
        pass(stage, priority::DEFAULT, Expr::True);
    }
    // Multicast and neighbour discovery belong to no connection.
    pass(
        Stage::LsOutPreLb,
        priority::UNBALANCED,
        Symbol::EthMcast.is(1),
    );
    let discovery = Expr::any([Predicate::Nd, Predicate::NdRs, Predicate::NdRa]);
    pass(Stage::LsOutPreLb, priority::UNBALANCED, discovery);
}

/// Fills table `request`, which does the connection tracking of `ls_in_pre_stateful`. Fragments are
/// reassembled first, because `ls_in_lb` needs their port.
fn track_requests(draft: &mut Draft, scope: &Scope) {
    let whole = Reassembly::SwitchBalancer;
    whole.compile(draft, scope);
    let mut add = |priority, matches, actions| {
        let flow = physical_flow(table::REQUEST, priority, matches, actions);
        draft.physical(scope, flow);
    };
    for ip in families() {
        add(priority::ENTRY, whole.pending(ip.clone()), whole.actions());
        add(priority::DEFAULT, ip, vec![track(Stage::LsInLb.table())]);
    }
}

/// Adds the flows and groups of a load balancer, for the sets that list it.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let Some(balancer) = reader.read(cell::Balancer(uuid)).cloned() else {
        return;
    };
    draft.own("Load_Balancer", uuid, &balancer.name);
    crate::network::unit::responder::virtual_addresses(reader, draft, uuid, &balancer);
    address::compile(reader, draft, uuid, &balancer);
    hairpin::compile(reader, draft, uuid, &balancer);
    for port in health_check::add_flows(reader, draft, &balancer.checked) {
        let message = format!(
            "there is no switch port {port:?}, so endpoints on it count as offline; correct the name"
        );
        report(reader, uuid, "ip_port_mappings", message);
    }
}

/// Returns whether a load balancer has a virtual address in a set or on a router. If another load
/// balancer has it there, reports the conflict.
fn owns(reader: &mut Reader<'_>, balancer: Uuid, vip: Vip, set_or_router: Uuid) -> bool {
    let owner = reader.first(cell::VipClaims(set_or_router, vip));
    let Some(owner) = owner.filter(|owner| *owner != balancer) else {
        return true;
    };
    let name = reader.read(cell::BalancerRow(owner));
    let name = name.map_or("", |row| &row.name);
    let message = format!(
        "{vip} already belongs to load balancer {name:?} ({owner}) where both are listed; change one of the two"
    );
    report(reader, balancer, "vips", message);
    false
}

/// Reports a problem in a column of a load balancer's row.
fn report(reader: &mut Reader<'_>, balancer: Uuid, column: &'static str, message: String) {
    if let Some(row) = reader.read(cell::BalancerRow(balancer)).cloned() {
        reader.diagnose(row::diagnostic(&row, column, message));
    }
}

/// Returns the action that refuses a packet with a TCP reset or an ICMP error. The refusal has the
/// virtual address as source.
fn reject() -> Action {
    Action::Replace {
        with: Replacement::Reject,
        actions: vec![
            Action::turn_back(),
            Symbol::FlagsLoopback.set(1),
            Action::Output,
        ],
    }
}

/// Returns the actions that send a packet for `address` to its own source instead.
fn turn_back(address: IpAddr) -> Vec<Action> {
    let mut actions = vec![destination_field(address).copy_from(source_field(address))];
    actions.extend(out_again());
    actions
}

/// Matches packets to a virtual address, and to its port if it has one.
fn to_vip(vip: Vip) -> Expr {
    let to_address = destined_to(vip.address);
    match vip.port {
        Some((Protocol::Tcp, port)) => to_address & Symbol::TcpDst.is(port),
        Some((Protocol::Udp, port)) => to_address & Symbol::UdpDst.is(port),
        Some((Protocol::Sctp, port)) => to_address & Symbol::SctpDst.is(port),
        None => to_address,
    }
}

/// Returns the priority of new connections to a virtual address.
const fn priority_of(vip: Vip) -> u16 {
    match vip.port {
        Some(_) => priority::VIP_PORT,
        None => priority::VIP_ADDRESS,
    }
}

/// Returns the register for a hairpin address of the same family as `address`.
const fn hairpin_register(address: IpAddr) -> Symbol {
    match address {
        IpAddr::V4(_) => HAIRPIN4,
        IpAddr::V6(_) => HAIRPIN6,
    }
}

fn set_number(reader: &mut Reader<'_>, set: Uuid) -> Option<u32> {
    reader.read(cell::SetNumber(set)).copied()
}

/// Returns the nodes that have a port in one of these sets.
fn nodes_of(sets: &[Uuid]) -> Scope {
    Scope::on(NodeSet::Balanced(sets.to_vec()))
}

const EVERY_SWITCH: Datapath = Datapath::Every(DatapathKind::Switch);
