//! Load balancers of a router that is on one node alone. They serve all packets through the router.
//!
//! ```text
//!   to a virtual address   lr_in_defrag    reg9[2] = 1; ct_dnat             a known connection: to its endpoint
//!                          lr_in_dnat      ct.new, to address and port      group ─▶ ct(commit, nat(dst = endpoint)); with affinity as on switches
//!                          lr_out_snat     reg9[2], lb_force_snat_ip        ct_snat(address): the answer returns to this router
//!   from an endpoint       lr_out_undnat   ip                               ct_dnat: the source is the virtual address again
//! ```
//!
//! Must not: prefer endpoints by node. Only rows of northd ask for that, and these are listed by switches.

use std::net::IpAddr;

use ipnet::IpNet;
use openflow_rs::{Action as OfAction, Field};
use uuid::Uuid;
use weft_expr::{Action, Expr, NatSide, Predicate, Symbol, outport};

use super::affinity::Affinity;
use super::{buckets, complain, reject, set_number, to, to_vip};
use crate::balancer::model::{Balancer, BalancerGroups, Responder, Variant, VirtualAddress};
use crate::balancer::row;
use crate::cell::{self, ConnectedNetwork, Reader};
use crate::diagnostic::Diagnostic;
use crate::logical_flow::{Datapath, DatapathRef, Scope};
use crate::nat;
use crate::pipeline::register::balancing::{SET, is_routed_balanced, keeps_source};
use crate::pipeline::{Stage, register, zone};
use crate::topology::residence;
use crate::unit::announce::{self, Translated};
use crate::unit::draft::{Draft, NewFlow, Target, datapath_key, physical_flow};
use crate::unit::fragments::{self, Reassembly};

/// Adds the flows that the load balancers of a router share.
pub(crate) fn compile_router(reader: &mut Reader<'_>, draft: &mut Draft, router: Uuid) {
    let row = reader.read(cell::RouterRow(router)).cloned();
    let row = row.filter(|row| row.enabled != Some(false));
    let Some(row) = row else { return };
    let Some(node) = residence(reader, router) else {
        reader.diagnose(Diagnostic {
            table: "Logical_Router",
            uuid: router,
            name: row.name.clone(),
            column: "load_balancer",
            message: nat::flow::EVERYWHERE.to_owned(),
        });
        return;
    };
    draft.own("Logical_Router", router, &row.name);
    let (datapath, scope) = (Datapath::One(DatapathRef::router(router)), Scope::At(node));
    Reassembly::RouterBalancer.compile(draft, &scope);
    let mut add = draft.flows(datapath, &scope);
    let translate = |side, address| {
        let ports = None;
        vec![Action::CtNat {
            side,
            address,
            ports,
        }]
    };
    nat::flow::answer_back(&mut add, 50, &Predicate::Ip.into());
    let Some(text) = row.options.get(FORCE_SNAT) else {
        return;
    };
    let stays = vec![Action::next()];
    add(Stage::LrOutSnat, 65_110, keeps_source().is(1), stays);
    // Fragments show no port in `lr_in_defrag`, but their connection has the mark.
    let unmarked = is_routed_balanced().is(1) & keeps_source().is(0) & Symbol::CtSkipSnat.is(1);
    let stage = Stage::LrOutUndnat;
    let again = Action::next_stage(stage.pipeline(), stage.number());
    add(stage, 200, unmarked, vec![keeps_source().set(1u8), again]);
    let mut forced: Vec<(Expr, IpAddr)> = Vec::new();
    if text == "router_ip" {
        for ConnectedNetwork { network, port } in reader.members(cell::ConnectedOf(router)) {
            let router_port = reader.read(cell::RouterPort(port));
            let through = router_port.map(|router_port| outport(router_port.name.clone()));
            // The first address of each family counts.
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
                Err(_) => reader.diagnose(Diagnostic {
                    table: "Logical_Router",
                    uuid: router,
                    name: row.name.clone(),
                    column: "options",
                    message: format!(
                        "{FORCE_SNAT}: {word:?} is ignored; write addresses, or router_ip alone"
                    ),
                }),
            }
        }
    }
    for (through, address) in forced {
        let family = match address {
            IpAddr::V4(_) => Predicate::Ip4,
            IpAddr::V6(_) => Predicate::Ip6,
        };
        let balanced = is_routed_balanced().is(1) & family;
        let matches = match through {
            Expr::True => balanced,
            through => through & balanced,
        };
        let new = translate(NatSide::Source, Some(address));
        add(Stage::LrOutSnat, 65_100, matches, new);
        let answer = translate(NatSide::Source, None);
        add(Stage::LrInUnsnat, 90, to(address), answer);
    }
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
    let here = residence(reader, router).map(|node| (router, Scope::At(node)));
    for address in &read.addresses {
        let holder = reader.first(cell::VipClaims(router, address.vip));
        if let Some(holder) = holder.filter(|holder| *holder != balancer) {
            complain(reader, balancer, address.vip, holder);
            continue;
        }
        if let Some(here) = &here {
            balance(reader, draft, here, (balancer, &read), address);
            reassemble(reader, draft, here, address.vip.address);
            let vip = (router, address.vip.address);
            announce::translated(reader, draft, vip, Translated::Balancer);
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
    let number = reader.read(cell::ZoneNumber(*router));
    let zone = number.and_then(|number| zone::of_router(*number, NatSide::Destination));
    let Some((zone, key)) = zone.zip(datapath_key(reader, *router)) else {
        return;
    };
    let (whole, stage) = (Reassembly::RouterBalancer, Stage::LrInDefrag);
    let matches = whole.pending(fragments::to(address).exact(Field::Metadata, key.get()));
    let mut actions = draft.actions(reader, stage, &[is_routed_balanced().set(1u8)]);
    actions.push(OfAction::set(Field::Reg(register::OFPORT), zone));
    actions.extend(whole.actions());
    draft.physical(scope, physical_flow(stage.table(), 130, matches, actions));
}

fn balance(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (router, scope): &(Uuid, Scope),
    (balancer, read): (Uuid, &Balancer),
    address: &VirtualAddress,
) {
    let (vip, endpoints) = (address.vip, &address.endpoints);
    let datapath = || Datapath::One(DatapathRef::router(*router));
    let (side, known) = (NatSide::Destination, None);
    let track = Action::CtNat {
        side,
        address: known,
        ports: None,
    };
    // Later fragments have no port, so this matches the address alone.
    let stage = Stage::LrInDefrag;
    let mark = vec![is_routed_balanced().set(1u8), track.clone()];
    draft.add(NewFlow {
        datapath: datapath(),
        stage,
        priority: 100,
        matches: to(vip.address),
        actions: mark,
        scope,
    });
    if read.skips_snat {
        let priority = if vip.port.is_some() { 120 } else { 110 };
        let mark = vec![keeps_source().set(1u8), track];
        draft.add(NewFlow {
            datapath: datapath(),
            stage,
            priority,
            matches: to_vip(vip),
            actions: mark,
            scope,
        });
    }
    let stage = Stage::LrInDnat;
    let matches = Symbol::CtNew.is(1) & to_vip(vip);
    // Takes precedence over translations of the whole address.
    let priority = if vip.port.is_some() { 120 } else { 110 };
    let groups = BalancerGroups::new(balancer, vip, Variant::Router(*router));
    let how = buckets::Choice::new(vip, read);
    let group = match endpoints.is_empty() {
        true => None,
        false => buckets::add(reader, draft, groups, endpoints, &how, scope),
    };
    let Some(group) = group else {
        let actions = match endpoints.is_empty() && read.rejects {
            true => vec![refuse()],
            false => vec![Action::Drop],
        };
        draft.add(NewFlow {
            datapath: datapath(),
            stage,
            priority,
            matches,
            actions,
            scope,
        });
        return;
    };
    let mut actions = Vec::new();
    if let (Some(timeout), Some(set)) = (read.affinity, set_number(reader, *router)) {
        let affinity = Affinity {
            vip,
            set,
            stage,
            timeout,
            marks: buckets::marks(read),
        };
        affinity.learn(draft, scope);
        affinity.choose(draft, scope, 0, (group, endpoints));
        actions.extend([SET.set(set), Action::Affinity { timeout }]);
    }
    actions.push(Action::CtLbTo {
        backends: endpoints.clone(),
        fields: read.fields.clone(),
        skips_snat: read.skips_snat,
    });
    draft.add_to(
        NewFlow {
            datapath: datapath(),
            stage,
            priority,
            matches,
            actions,
            scope,
        },
        Target::Group(group),
    );
}

/// Refuses the packet, with the virtual address as source. The refusal is not marked as balanced, so it keeps this source.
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
    let complain = |reader: &mut Reader<'_>, message: String| {
        let row = reader.read(cell::BalancerRow(balancer));
        if let Some(row) = row.cloned() {
            reader.diagnose(row::diagnostic(&row, "vips", message));
        }
    };
    match read.responder {
        Responder::None => {}
        Responder::Reachable => nat::flow::answer(reader, draft, (router, address), complain),
        Responder::All => {
            let is_of_family = |network: &IpNet| network.addr().is_ipv4() == address.is_ipv4();
            for on in reader.members(cell::ConnectedOf(router)) {
                if is_of_family(&on.network) {
                    nat::flow::answer_on(reader, draft, address, on, complain);
                }
            }
        }
    }
}

/// OVN's key for the new source of load-balanced packets.
const FORCE_SNAT: &str = "lb_force_snat_ip";
