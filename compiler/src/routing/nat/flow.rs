//! The flows of one NAT rule, which maps *inside* addresses to an *outside* address. NAT needs
//! connection tracking, so only the [homes](crate::network::topology::residence) of a router
//! translate.
//!
//! ```text
//!   from outside   lr_in_unsnat   to the outside address     ct_snat            an answer: to the inside host
//!                  lr_in_dnat     to the outside address     ct_dnat(inside)    a request: to the inside host
//!                  lr_out_snat    to the inside prefix       ct_commit          its answers are not translated
//!   from inside    lr_out_undnat  from the inside address    ct_dnat            an answer: from the outside address
//!                  lr_out_snat    from the inside prefix     ct_snat(outside)
//! ```
//!
//! DNAT and SNAT use separate conntrack zones, because one packet can need both. That happens when
//! an inside host connects to the outside address of another inside host (hairpin).
//!
//! The SNAT rule must not apply to the replies of an incoming connection, because the client would
//! not recognize another source. A packet counts as a reply if either zone says so. The look-up in
//! the second zone overwrites the result of the first, so `reg9[5]` saves that result.
//!
//! On a router with a gateway port, SNAT applies in two cases: to packets that leave by that port,
//! and to hairpin packets (`reg9[4]`). In OVN, those leave by the port and come in again.
//!
//! Must not: answer ARP or ND for an outside address that is in no connected network. Other routers
//! reach such an address by a route.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::{Action, Constant, Expr, NatSide, Symbol, inport, outport};

use crate::cells::cell::{self, ConnectedNetwork, Reader};
use crate::edge::gateway_port::floating;
use crate::edge::gateway_port::flow::{Reason, redirect};
use crate::edge::gateway_port::model::Floating;
use crate::network::model::Link;
use crate::network::model::address::parse_prefix;
use crate::network::topology::disabled;
use crate::network::topology::residence::{homes, homes_of_port};
use crate::network::topology::{self, NamedSets};
use crate::network::unit::announce::{self, Translated};
use crate::network::unit::draft::Draft;
use crate::network::unit::{gateway, neighbour};
use crate::output::expression::{
    ct_commit, ct_nat, destination_field, destined_to, sent_from, source_field,
};
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::pipeline::ct_state::{DNAT, REPLY};
use crate::pipeline::priority;
use crate::pipeline::register::balancing::{is_answer, is_stateless};
use crate::pipeline::stage::Stage;
use crate::routing::nat::gateway::{Gateway, port_of};
use crate::routing::nat::model::{Nat, Others};
use crate::routing::nat::row::{self, remark};
use crate::routing::route::model::Side;
use crate::routing::router_policy::translation;

/// Writes the flows of a rule on each home of its router, or reports why it has no effect.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, nat: Uuid) {
    let row = reader.read(cell::NatRow(nat)).cloned();
    let read = reader.read(cell::Nat(nat)).cloned();
    let (Some(row), Some(mut read)) = (row, read) else {
        return;
    };
    draft.own("NAT", nat, &read.external.to_string());
    let mut nodes = homes(reader, read.router);
    if nodes.is_empty() {
        // A router without homes translates only to the egress addresses of its policies.
        let reroutes = cell::ReroutesVia(read.router, read.external);
        if read.is_plain_snat() && !reader.is_empty(reroutes) {
            return translation::compile(reader, draft, read.router, read.external);
        }
        if !disabled::has_gateway(reader, read.router) {
            reader.diagnose(row::diagnostic(&row, "external_ip", EVERYWHERE.to_owned()));
        }
        return;
    }
    let gateway = match row::gateway_port(reader, &row, &read) {
        Ok(gateway) => gateway,
        Err(_) if disabled::leads_to(reader, read.router, read.external) => return,
        Err((column, message)) => {
            reader.diagnose(row::diagnostic(&row, column, message));
            return;
        }
    };
    for (side, claimed) in read.claims() {
        if let Some(holder) = rival(reader, (nat, &read), gateway, (side, claimed)) {
            let column = match side {
                Side::Destination => "external_ip",
                Side::Source => "logical_ip",
            };
            let is_outward = side == Side::Source;
            if is_outward && read.of_destinations && !read.is_stateless {
                // A second outside address for the same inside host is valid for incoming
                // connections. Only its SNAT part conflicts, so drop that part and keep the row.
                let message = format!(
                    "connections from {claimed} already get their source from row {holder}; this row translates only connections to it"
                );
                reader.diagnose(remark(&row, &read, column, message));
                Arc::make_mut(&mut read).of_sources = false;
                continue;
            }
            let message = format!(
                "{claimed} is already translated by another row of the router ({holder}); remove one"
            );
            reader.diagnose(row::diagnostic(&row, column, message));
            return;
        }
    }
    let condition = match &read.condition {
        None => None,
        Some((matches, priority)) => match matches.with_members(&NamedSets::new(reader)) {
            Ok(matches) => Some((matches, *priority)),
            Err(error) => {
                reader.diagnose(row::diagnostic(&row, "match", error.to_string()));
                return;
            }
        },
    };
    let others = others(reader, &read);
    let gateway = gateway.and_then(|port| Gateway::of(reader, (nat, &read), port));
    // A *floating* address has `external_mac` and `logical_port`. The node of that port translates
    // it too (`edge/gateway_port/floating.rs`).
    let floating = read.floats.as_ref();
    let floating = floating.and_then(|_| reader.read(cell::Floating(nat)).cloned());
    if let Some(floating) = &floating {
        floating::compile(reader, draft, &read, floating);
        nodes.retain(|node| *node != floating.node);
        nodes.push(floating.node.clone());
    }
    for node in nodes {
        let here = Scope::At(node);
        let add = draft.flows(Datapath::router(read.router), &here);
        translate(add, &read, gateway.as_ref(), &others, condition.clone());
    }
    redirect_for(reader, draft, &read, floating.is_some());
    let report = |reader: &mut Reader<'_>, message| {
        reader.diagnose(row::diagnostic(&row, "external_ip", message));
    };
    if let Some(on) = topology::connected_to(reader, read.router, read.external) {
        answer_as(
            reader,
            draft,
            (read.external, floating.as_ref()),
            on,
            report,
        );
    }
    if floating.is_none() {
        announce::translated(reader, draft, (read.router, read.external), Translated::Nat);
    }
}

/// Returns the row that takes precedence for an address that `nat` claims. Rows for one inside
/// prefix do not compete if they have different gateway ports.
fn rival(
    reader: &mut Reader<'_>,
    (uuid, nat): (Uuid, &Nat),
    gateway: Option<Uuid>,
    (side, claimed): (Side, IpNet),
) -> Option<Uuid> {
    let all = reader.by_precedence(cell::NatClaims(nat.router, side, claimed));
    let mut earlier = all.into_iter().take_while(|other| *other != uuid);
    earlier.find(|other| side == Side::Destination || port_of(reader, *other) == Some(gateway))
}

/// On a router with a gateway port, sends the packets that the rule may translate to the *holder*:
/// the live node that runs that port (`edge/gateway_port.rs`). Packets that leave by the gateway
/// port go there anyway.
fn redirect_for(reader: &mut Reader<'_>, draft: &mut Draft, nat: &Nat, is_floating: bool) {
    let mut add = |reason, matches| redirect(reader, draft, nat.router, (reason, matches));
    add(Reason::ToTranslated, destined_to(nat.external));
    if nat.of_sources && nat.condition.is_none() && nat.others == Others::All {
        add(Reason::NoReply, destined_to(nat.logical));
    }
    if nat.needs_replies() && !is_floating {
        add(Reason::FromTranslated, sent_from(nat.logical));
    }
}

/// Returns the members of the rule's allowed or exempted address set that are of the rule's family.
fn others(reader: &mut Reader<'_>, nat: &Nat) -> Vec<IpNet> {
    let (Others::Only(set) | Others::AllBut(set)) = nat.others else {
        return Vec::new();
    };
    let row = reader.read(cell::AddressSetRow(set));
    let texts = row.into_iter().flat_map(|row| &row.addresses);
    let networks = texts.filter_map(|text| parse_prefix(text));
    networks
        .filter(|network| network.addr().is_ipv4() == nat.external.is_ipv4())
        .collect()
}

/// Adds the flows of the header's table for one node. `others` has the allowed or exempted remote
/// hosts, and `condition` the row's own match with its priority.
fn translate(
    mut add: impl FnMut(Stage, u16, Expr, Vec<Action>),
    nat: &Nat,
    gateway: Option<&Gateway>,
    others: &[IpNet],
    condition: Option<(Expr, u16)>,
) {
    let outside = || destined_to(nat.external);
    // Adds a flow for packets to the outside address. Those that do not come from the gateway port
    // are hairpin packets, and are marked for SNAT. Otherwise the reply would bypass the router.
    let mut inwards = |stage, priority: u16, matches: Expr, action: Vec<Action>| {
        let Some(gateway) = gateway else {
            add(stage, priority, matches, action);
            return;
        };
        let from_outside = inport(gateway.name.clone()) & matches.clone();
        add(
            stage,
            priority.saturating_add(1),
            from_outside,
            action.clone(),
        );
        let mut marked = gateway.mark_hairpin();
        marked.extend(action);
        add(stage, priority, matches, marked);
    };
    let limited = |matches: Expr, who: fn(IpNet) -> Expr| {
        let others = || Expr::any(others.iter().copied().map(who));
        match (&condition, nat.others) {
            (None, Others::Only(_)) => matches & others(),
            (None, Others::All | Others::AllBut(_)) => matches,
            (Some((condition, _)), Others::Only(_)) => matches & condition.clone() & others(),
            (Some((condition, _)), Others::All) => matches & condition.clone(),
            // Exclude the exempted hosts in the match, so that a rule with a lower priority can
            // still apply.
            (Some((condition, _)), Others::AllBut(_)) => matches & condition.clone() & !others(),
        }
    };
    let excepted = |matches: Expr, who: fn(IpNet) -> Expr| match (&condition, nat.others) {
        (None, Others::AllBut(_)) => matches & Expr::any(others.iter().copied().map(who)),
        (Some(_), _) | (None, Others::All | Others::Only(_)) => Expr::False,
    };
    let ranked = |without: u16| match condition {
        None => without,
        Some((_, priority)) => FIRST_CONDITIONAL
            .saturating_add(priority.saturating_mul(2))
            .min(LAST_CONDITIONAL),
    };
    if nat.of_sources && !nat.is_stateless {
        let back = vec![ct_nat(NatSide::Source, None, None)];
        inwards(Stage::LrInUnsnat, priority::UNSNAT, outside(), back);
    }
    if nat.of_destinations {
        let (inside, mark) = (nat.logical.addr(), is_stateless().set(1u8));
        let actions = match nat.is_stateless {
            false => vec![ct_nat(NatSide::Destination, Some(inside), nat.inside_ports)],
            true => vec![destination_field(inside).set(inside), mark, Action::next()],
        };
        let matches = limited(outside(), sent_from);
        inwards(Stage::LrInDnat, ranked(priority::DNAT), matches, actions);
        let stays = excepted(outside(), sent_from);
        let next = vec![Action::next()];
        add(Stage::LrInDnat, priority::DNAT_EXEMPT, stays, next);
        if !nat.is_stateless {
            answer_back(&mut add, priority::DNAT, &sent_from(nat.logical));
        }
    }
    if nat.of_sources && !nat.is_stateless {
        keep_incoming(&mut add, nat.logical, gateway.map(|it| &it.name));
    }
    if nat.of_sources {
        // The longest prefix wins.
        let priority = u16::from(nat.logical.prefix_len()).saturating_mul(2) + 2;
        let leaves = match gateway {
            None => sent_from(nat.logical),
            Some(it) => sent_from(nat.logical) & (outport(it.name.clone()) | it.hairpins.clone()),
        };
        let actions = match nat.is_stateless {
            false => vec![ct_nat(NatSide::Source, Some(nat.external), nat.ports)],
            true => vec![source_field(nat.external).set(nat.external), Action::next()],
        };
        let leaves = match nat.is_stateless {
            true => leaves,
            false => leaves & begins(),
        };
        let stays = excepted(leaves.clone(), destined_to);
        add(
            Stage::LrOutSnat,
            ranked(priority),
            limited(leaves, destined_to),
            actions,
        );
        add(Stage::LrOutSnat, priority + 1, stays, vec![Action::next()]);
    }
}

/// Commits incoming connections that go directly to an inside address. Their replies are then
/// recognized, and keep their source. The priority is below that of every translation.
fn keep_incoming(
    mut add: impl FnMut(Stage, u16, Expr, Vec<Action>),
    inside: IpNet,
    gateway: Option<&Arc<str>>,
) {
    let is_direct = Symbol::CtState.is(Constant::masked(0, DNAT)) & is_stateless().is(0);
    let mut matches = destined_to(inside) & begins() & is_direct;
    if let Some(gateway) = gateway {
        matches = inport(gateway.clone()) & matches;
    }
    let actions = vec![ct_commit(), Action::next()];
    add(Stage::LrOutSnat, priority::KEEP_INCOMING, matches, actions);
}

/// Adds the flows that revert DNAT for the packets in `matches`, so that replies get the outside
/// address as their source.
pub(crate) fn answer_back(
    mut add: impl FnMut(Stage, u16, Expr, Vec<Action>),
    priority: u16,
    matches: &Expr,
) {
    let back = ct_nat(NatSide::Destination, None, None);
    let stage = Stage::LrOutUndnat;
    add(stage, priority, matches.clone(), vec![back.clone()]);
    let answers = matches.clone() & Symbol::CtRpl.is(1);
    let marked = vec![is_answer().set(1u8), back];
    add(stage, priority.saturating_add(1), answers, marked);
}

/// Matches packets that neither conntrack zone has recognized as replies.
fn begins() -> Expr {
    Symbol::CtState.is(Constant::masked(0, REPLY)) & is_answer().is(0)
}

/// Answers ARP and ND for an outside address of a router, by the port that is connected to its
/// network.
pub(crate) fn answer(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (router, external): (Uuid, IpAddr),
    report: impl FnMut(&mut Reader<'_>, String),
) {
    if let Some(on) = topology::connected_to(reader, router, external) {
        answer_on(reader, draft, external, on, report);
    }
}

/// Answers ARP and ND for an outside address by one port of the router, for hosts in one of its
/// networks.
pub(crate) fn answer_on(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    external: IpAddr,
    on: ConnectedNetwork,
    report: impl FnMut(&mut Reader<'_>, String),
) {
    answer_as(reader, draft, (external, None), on, report);
}

/// Like [`answer_on`]. A floating address has its own MAC and node.
fn answer_as(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (external, floating): (IpAddr, Option<&Floating>),
    ConnectedNetwork { network, port }: ConnectedNetwork,
    mut report: impl FnMut(&mut Reader<'_>, String),
) {
    let router_port = reader.read(cell::RouterPort(port)).cloned();
    // The port answers for its own address anyway.
    let (Some(router_port), false) = (router_port, network.addr() == external) else {
        return;
    };
    let Link::Switch { switch, .. } = router_port.link else {
        return;
    };
    if let Some(claim) = reader.first(cell::AddressClaims(switch, external)) {
        if claim.port() == port {
            return;
        }
        let message = format!(
            "{external} belongs to a port on the switch of {:?}, which answers ARP and ND for it; change one of the two",
            router_port.name
        );
        report(reader, message);
        return;
    }
    let askers = NodeSet::Subnets(switch, vec![network.trunc()]);
    let (mac, homes) = match floating {
        Some(it) => (it.mac, vec![it.node.clone()]),
        None => (router_port.mac, homes_of_port(reader, &router_port)),
    };
    gateway::answer_as(reader, draft, switch, (askers, &homes), (mac, external));
    if !homes.is_empty() {
        neighbour::tell_routers(reader, draft, switch, (mac, external));
    }
}

/// Range of priorities for rules with a condition. It lies above the rules without one, and below
/// the router's load balancers. Each `priority` of a row takes two, so values from 32,370 up are
/// equal.
const FIRST_CONDITIONAL: u16 = 260;
const LAST_CONDITIONAL: u16 = 65_000;

/// Message about a router that needs connection tracking, but is on every node.
pub(crate) const EVERYWHERE: &str = "the router is on every node, but only a router on a single node can translate; name that node in its options:chassis, or in gateway_chassis of one of its ports";
