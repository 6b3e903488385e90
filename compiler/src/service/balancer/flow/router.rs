//! Flows of the load balancers that a router lists. They serve all packets through the router,
//! on the node that tracks its connections: one of its
//! [homes](crate::network::topology::residence).
//!
//! ```text
//!   stage          match                        actions
//!   lr_in_defrag   to a virtual address         reg9[2] = 1; ct_dnat translates known connections
//!   lr_in_dnat     new, to address and port     group ─▶ ct(commit, nat(dst = endpoint))
//!   lr_out_snat    reg9[2]                      ct_snat(lb_force_snat_ip)
//!   lr_out_undnat  any IP packet                ct_dnat: a reply's source = virtual address
//! ```
//!
//! With the router's option `lb_force_snat_ip`, endpoints see that address instead of the client's,
//! so that their replies return through this router. A load balancer with `skip_snat` is exempt.
//!
//! Must not: prefer endpoints by node. Only rows of northd ask for that, and switches list those.

use std::net::IpAddr;

use ipnet::IpNet;
use openflow_rs::{Action as OfAction, Field};
use uuid::Uuid;
use weft_expr::{Action, Expr, NatSide, Predicate, Symbol, outport};
use weft_schema::nb;

use super::affinity::Affinity;
use super::{buckets, owns, priority_of, reject, report, set_number, sources, to_vip};
use crate::cells::cell::{self, ConnectedNetwork, Reader};
use crate::diagnostic::Diagnostic;
use crate::edge::gateway_port::flow::{Reason, redirect};
use crate::network::topology::disabled;
use crate::network::topology::residence::{homes, zone_of};
use crate::network::unit::announce::{self, Translated};
use crate::network::unit::draft::{Draft, NewFlow, Target, datapath_key, physical_flow};
use crate::network::unit::fragments::Reassembly;
use crate::output::expression::{ct_nat, destined_to, family_of, sent_from};
use crate::output::logical_flow::{Datapath, Scope};
use crate::output::physical::to_address;
use crate::pipeline::register::balancing::{SET, is_routed_balanced, keeps_source};
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, register};
use crate::routing::nat;
use crate::service::balancer::model::{
    Balancer, BalancerGroups, Responder, Variant, VirtualAddress,
};

/// Adds the flows that the load balancers of a router share.
pub(crate) fn compile_router(reader: &mut Reader<'_>, draft: &mut Draft, router: Uuid) {
    let row = reader.read(cell::RouterRow(router)).cloned();
    let row = row.filter(|row| row.enabled != Some(false));
    let Some(row) = row else { return };
    let homes = homes(reader, router);
    if homes.is_empty() {
        if disabled::has_gateway(reader, router) {
            return;
        }
        let message = nat::flow::EVERYWHERE.to_owned();
        reader.diagnose(Diagnostic::of(&*row, &row.name, "load_balancer", message));
        return;
    }
    draft.own("Logical_Router", router, &row.name);
    let forced = forced_sources(reader, &row);
    for node in homes {
        compile_home(draft, (router, &Scope::At(node)), forced.as_deref());
    }
    for (_, address) in forced.unwrap_or_default() {
        let requests = (Reason::ToTranslated, destined_to(address));
        redirect(reader, draft, router, requests);
    }
}

/// Adds the shared flows on one node. `forced` is the result of `forced_sources`.
fn compile_home(
    draft: &mut Draft,
    (router, scope): (Uuid, &Scope),
    forced: Option<&[(Expr, IpAddr)]>,
) {
    Reassembly::RouterBalancer.compile(draft, scope);
    let mut add = draft.flows(Datapath::router(router), scope);
    let translate = |side, address| vec![ct_nat(side, address, None)];
    nat::flow::answer_back(&mut add, priority::BALANCED_REPLY, &Predicate::Ip.into());
    let Some(forced) = forced else { return };
    let stays = vec![Action::next()];
    add(
        Stage::LrOutSnat,
        priority::KEPT_SOURCE,
        keeps_source().is(1),
        stays,
    );
    // `lr_in_defrag` sees no port in fragments, so it cannot mark them for `skip_snat`. The mark of
    // their connection serves instead.
    let unmarked = is_routed_balanced().is(1) & keeps_source().is(0) & Symbol::CtSkipSnat.is(1);
    let stage = Stage::LrOutUndnat;
    let again = stage.enter();
    add(
        stage,
        priority::KEPT_FRAGMENT,
        unmarked,
        vec![keeps_source().set(1u8), again],
    );
    for (through, address) in forced.iter().cloned() {
        let balanced = is_routed_balanced().is(1) & family_of(address);
        let matches = match through {
            Expr::True => balanced,
            through => through & balanced,
        };
        let new = translate(NatSide::Source, Some(address));
        add(Stage::LrOutSnat, priority::FORCED_SOURCE, matches, new);
        let (replies, restore) = (destined_to(address), translate(NatSide::Source, None));
        add(Stage::LrInUnsnat, priority::UNSNAT, replies, restore);
    }
}

/// Returns the sources of `lb_force_snat_ip`, each with the match for its packets. `None` without
/// the option.
fn forced_sources(reader: &mut Reader<'_>, row: &nb::LogicalRouter) -> Option<Vec<(Expr, IpAddr)>> {
    let (router, text) = (row.uuid, row.options.get(FORCE_SNAT)?);
    let mut forced: Vec<(Expr, IpAddr)> = Vec::new();
    if text == "router_ip" {
        for ConnectedNetwork { network, port } in reader.members(cell::ConnectedOf(router)) {
            let router_port = reader.read(cell::RouterPort(port));
            let through = router_port.map(|router_port| outport(router_port.name.clone()));
            // A port uses its first address of each family.
            let is_new = |through: &Expr| {
                let mut known = forced.iter();
                !known
                    .any(|(other, ip)| other == through && ip.is_ipv4() == network.addr().is_ipv4())
            };
            if let Some(through) = through.filter(is_new) {
                forced.push((through, network.addr()));
            }
        }
    } else {
        for word in text.split([' ', ',']).filter(|word| !word.is_empty()) {
            match word.parse() {
                Ok(address) => forced.push((Expr::True, address)),
                Err(_) => {
                    let message = format!(
                        "{FORCE_SNAT}: {word:?} is ignored; write addresses, or router_ip alone"
                    );
                    reader.diagnose(Diagnostic::of(row, &row.name, "options", message));
                }
            }
        }
    }
    Some(forced)
}

/// Adds the flows of a load balancer on a router that lists it.
pub(crate) fn compile_balancer(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router: Uuid,
    balancer: Uuid,
) {
    let read = reader.read(cell::Balancer(balancer)).cloned();
    let (Some(read), true) = (read, reader.is(cell::RouterIsOn(router))) else {
        return;
    };
    draft.own("Load_Balancer", balancer, &read.name);
    let homes = homes(reader, router);
    for address in &read.addresses {
        if !owns(reader, balancer, address.vip, router) {
            continue;
        }
        for node in &homes {
            let here = &(router, Scope::At(node.clone()));
            balance(reader, draft, here, (balancer, &read), address);
            reassemble(reader, draft, here, address.vip.address);
        }
        // With a gateway port, only one home is active. It announces the address, and other nodes
        // redirect requests and replies to it (`edge/gateway_port.rs`).
        if !homes.is_empty() {
            let vip = address.vip.address;
            announce::translated(reader, draft, (router, vip), Translated::Balancer);
            let requests = (Reason::ToTranslated, destined_to(vip));
            redirect(reader, draft, router, requests);
            for endpoint in address.endpoints.iter() {
                let replies = (Reason::FromEndpoint, sent_from(endpoint.address));
                redirect(reader, draft, router, replies);
            }
        }
        // A router on every node may answer for the address, while switches do the balancing.
        respond(
            reader,
            draft,
            router,
            (balancer, &read),
            address.vip.address,
        );
    }
}

/// Tracks fragments to a virtual address, so that `lr_in_dnat` sees their port.
fn reassemble(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (router, scope): &(Uuid, Scope),
    address: IpAddr,
) {
    let zone = zone_of(reader, *router, NatSide::Destination);
    let Some((zone, key)) = zone.zip(datapath_key(reader, *router)) else {
        return;
    };
    let (whole, stage) = (Reassembly::RouterBalancer, Stage::LrInDefrag);
    let in_router = openflow_rs::Match::new().exact(Field::Metadata, key.get());
    let matches = whole.pending(to_address(in_router, address));
    let mut actions = draft.actions(reader, stage, &[is_routed_balanced().set(1u8)]);
    actions.push(OfAction::set(Field::Reg(register::OFPORT), zone));
    actions.extend(whole.actions());
    draft.physical(
        scope,
        physical_flow(stage.table(), priority::VIP_FRAGMENT, matches, actions),
    );
}

/// Adds the flows and groups of one virtual address on one node.
fn balance(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (router, scope): &(Uuid, Scope),
    (balancer, read): (Uuid, &Balancer),
    address: &VirtualAddress,
) {
    let (vip, endpoints) = (address.vip, &address.endpoints);
    let datapath = Datapath::router(*router);
    let track = ct_nat(NatSide::Destination, None, None);
    // Higher than the priorities of `NAT` rows for the same address.
    let of_vip = priority_of(vip);
    // Later fragments have no port, so this matches the address alone.
    let (stage, mark) = (Stage::LrInDefrag, is_routed_balanced().set(1u8));
    let (matches, actions) = (destined_to(vip.address), vec![mark, track.clone()]);
    draft.flows(datapath, scope)(stage, priority::ROUTED_TO_VIP, matches, actions);
    if read.skips_snat {
        let actions = vec![keeps_source().set(1u8), track];
        draft.flows(datapath, scope)(stage, of_vip, to_vip(vip), actions);
    }
    let (stage, are_new) = (Stage::LrInDnat, Symbol::CtNew.is(1) & to_vip(vip));
    if let Some(priority) = sources::priority_of_others(read, vip) {
        draft.flows(datapath, scope)(stage, priority, are_new.clone(), vec![Action::Drop]);
    }
    let Some(matches) = sources::admitted(read, vip, are_new) else {
        return;
    };
    let mut flow = NewFlow {
        datapath,
        stage,
        priority: of_vip,
        matches,
        actions: Vec::new(),
        scope,
    };
    let groups = BalancerGroups::new(balancer, vip, Variant::Router(*router));
    let choice = buckets::Choice::new(vip, read);
    let Some(group) = buckets::add(reader, draft, groups, endpoints, &choice, scope) else {
        let refuses = endpoints.is_empty() && read.rejects;
        flow.actions = vec![if refuses { refuse() } else { Action::Drop }];
        return draft.add(flow);
    };
    if let Some(set) = set_number(reader, *router)
        && let Some(affinity) = Affinity::of(read, vip, set, stage)
    {
        affinity.learn(draft, scope);
        let look_up = affinity.select(draft, scope, false, (group, endpoints));
        flow.actions.extend([SET.set(set), look_up]);
    }
    flow.actions.push(buckets::action(read, endpoints));
    draft.add_to(flow, Target::Group(group));
}

/// Returns the action that refuses a packet. The refusal is not marked as balanced, so that
/// `lr_out_snat` leaves the virtual address as its source.
fn refuse() -> Action {
    match reject() {
        Action::Replace { with, mut actions } => {
            actions.insert(0, is_routed_balanced().set(0u8));
            Action::Replace { with, actions }
        }
        other => other,
    }
}

/// Answers ARP and ND for a virtual address.
fn respond(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router: Uuid,
    (balancer, read): (Uuid, &Balancer),
    address: IpAddr,
) {
    let report = |reader: &mut Reader<'_>, message| report(reader, balancer, "vips", message);
    match read.responder {
        Responder::None => {}
        Responder::Reachable => nat::flow::answer(reader, draft, (router, address), report),
        Responder::All => {
            let is_of_family = |network: &IpNet| network.addr().is_ipv4() == address.is_ipv4();
            for on in reader.members(cell::ConnectedOf(router)) {
                if is_of_family(&on.network) {
                    nat::flow::answer_on(reader, draft, address, on, report);
                }
            }
        }
    }
}

/// OVN's key for the new source of load-balanced packets.
const FORCE_SNAT: &str = "lb_force_snat_ip";
