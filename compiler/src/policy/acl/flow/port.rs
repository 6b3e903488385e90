//! The ACL flows of one switch port, which are only on the port's node.
//!
//! A port to which ACLs apply is *policed*, and has two kinds of flows:
//!
//! - Flows that send its packets into the stages with ACLs, which other packets skip ([`enter`]).
//! - A flow for each *term* of these ACLs. An ACL matches a packet if any of its terms does.
//!
//! A term that only compares fields with single values is one flow, with the whole match and the
//! verdict. A term with an address set or a list of values is a *conjunctive match*
//! (ovs-fields(7)), in which each condition (*clause*) has flows of its own. The port's flow is
//! then the first clause: "sent by this port" or "sent to this port". `rule.rs` and `set.rs` write
//! the others.
//!
//! Kubernetes exempts some packets from policies. A sender's ACLs before load balancing, which only
//! users write, are still evaluated.
//!
//! | packets | ACLs that are evaluated |
//! | --- | --- |
//! | from the host of the port's node, such as the kubelet's probes ([`mark_host`]) | none |
//! | to that host | those of administrators, and of Cilium's policies |
//! | from the port to itself, through a load balancer | see [`hairpin`] |
//!
//! Must not: add flows for a port that is not policed. Its packets would be tracked without need.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use openflow_rs::{Action as OfAction, Field, Match};
use uuid::Uuid;
use weft_expr::{Action, Expr, Pipeline, Predicate, Symbol, inport, outport};
use weft_schema::internal::MESH_PROBES;
use weft_schema::keys;
use weft_schema::service::{FORWARDED, PROBES};

use super::{AddFlow, add_parts, begin, domain, hairpin, neighbours, peer, query, sample, to};
use crate::cells::cell::{self, Reader};
use crate::guest::live_migration;
use crate::network::model::{Place, SwitchPort};
use crate::network::node::NodeName;
use crate::network::topology::localport::places;
use crate::network::topology::residence::node_of;
use crate::network::unit::covered;
use crate::network::unit::draft::{Draft, from_port, keys_of, physical_flow, port_key};
use crate::network::unit::fragments::Reassembly;
use crate::output::expression::{destined_to, sent_from};
use crate::output::logical_flow::{Datapath, Scope};
use crate::output::lowering::condition;
use crate::output::physical::from_address;
use crate::pipeline::register::access::{EARLY_LABEL, LABEL};
use crate::pipeline::register::mode;
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKind, priority, register};
use crate::policy::acl::model::{Acl, Conditions, PortSet, Term};
use crate::policy::acl::step::{Step, Tier};
use crate::policy::domain_name::rule::SendingPort;

/// Adds the flows of the port with this UUID, if it is policed and on a node.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let port = reader.read(cell::SwitchPort(uuid)).cloned();
    let Some(port) = port else { return };
    if port.is_host {
        peer::compile_host(reader, draft, (uuid, &port));
    }
    for place in places(reader, uuid) {
        compile_at(reader, draft, (uuid, &port), &place);
    }
}

/// Adds the flows for one *place* of a port: a node and its OpenFlow port there. A localport or a
/// migrating machine has several.
fn compile_at(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (uuid, port): (Uuid, &SwitchPort),
    place: &Place,
) {
    let terms = terms_of(reader, uuid, port, &place.node);
    // If unmatched packets are dropped, one ACL on the switch makes all its ports policed.
    let drops_by_default = |reader: &mut Reader<'_>| {
        reader.is(cell::DefaultDrop) && !reader.is_empty(cell::AclsOn(port.switch))
    };
    if terms.is_empty() && !drops_by_default(reader) {
        return;
    }
    draft.own("Logical_Switch_Port", uuid, &port.name);
    reader.put(cell::PolicedNodes, place.node.clone());
    reader.put(cell::PolicedAt(place.node.clone()), uuid);
    let here = Scope::At(place.node.clone());
    let hosts = match port.is_covered {
        true => hosts_of_covered(reader, uuid, &place.node),
        false => hosts(reader, port, &place.node),
    };
    if port.is_covered && terms.iter().any(|(acl, _)| acl.compares_class) {
        let add = &mut draft.flows(Datapath::Every(DatapathKind::Switch), &here);
        for address in &hosts {
            peer::classify_own_host(add, port, *address);
        }
    }
    let mut verdicts = terms.iter().flat_map(|(_, term)| term.verdict.iter());
    if port.is_covered && verdicts.any(|it| matches!(it, Action::Replace { .. })) {
        // The refusal of a received packet begins in this stage.
        covered::leave(draft, (port, &here), Stage::LsInL2Lkup);
    }
    // A covered port's packets to its host pass the tiers. Most ports have nothing there to skip.
    let is_limited = terms.iter().any(|it| it.1.stage == Stage::LsInAclAfterLb);
    let is_open = port.is_covered && !is_limited && !reader.is(cell::DefaultDrop);
    enter(draft, (port, &here), (&hosts, is_open), &terms);
    let switch = Datapath::switch(port.switch);
    let mut is_balanced = || reader.read(cell::BalancerSetOf(port.switch)).is_some();
    if terms.iter().any(|(_, term)| term.stage == Stage::LsInAcl) && is_balanced() {
        hairpin::commit_returned(&mut draft.flows(switch, &here), port);
    }
    if !terms.iter().any(|(acl, _)| acl.is_stateful) && !is_balanced() {
        evaluate_invalid(&mut draft.flows(switch, &here), port);
    }
    let Some((datapath, key)) = keys_of(reader, port.switch, uuid) else {
        return;
    };
    let sender = SendingPort::new(datapath, key);
    domain::compile(reader, draft, (sender, place), &terms);
    query::compile(draft, (sender, place), &terms);
    live_migration::tracking::compile(reader, draft, (datapath, key), place);
    let mut clauses: BTreeMap<(Stage, u16, Match), Vec<OfAction>> = BTreeMap::new();
    for (acl, term) in terms {
        let on_switch = Match::new().exact(Field::Metadata, datapath.get());
        let mut own = term.step.limit(on_switch);
        own = match term.stage.pipeline() {
            Pipeline::Ingress => own.exact(Field::Reg(register::INPORT), key.get()),
            Pipeline::Egress => own.exact(Field::Reg(register::OUTPORT), key.get()),
        };
        if let Some(sender) = &term.sender {
            let sender = reader.first(cell::SwitchPortsNamed(Arc::clone(sender)));
            let sender = sender.and_then(|sender| port_key(reader, port.switch, sender));
            let Some(sender) = sender else { continue };
            own = own.exact(Field::Reg(register::INPORT), sender.get());
        }
        match &term.conditions {
            Conditions::Plain(fields) => {
                let verdict = sample::verdict(reader, draft, &acl, &term);
                let matches = condition(fields)
                    .iter()
                    .chain(own.iter())
                    .copied()
                    .collect();
                let flow = physical_flow(term.stage.table(), acl.priority, matches, verdict);
                draft.physical(&here, flow);
            }
            Conditions::Clauses(others) => {
                let Some(id) = reader.read(cell::TermNumber(term.uuid)).copied() else {
                    continue;
                };
                let n = u8::try_from(others.len() + 1).unwrap_or(u8::MAX);
                let clause = OfAction::Conjunction { id, clause: 1, n };
                let at = (term.stage, acl.priority, own);
                clauses.entry(at).or_default().push(clause);
            }
        }
    }
    for ((stage, priority, matches), actions) in clauses {
        add_parts(draft, &here, (stage, priority), &matches, &actions);
    }
}

/// Adds the flows that send the packets of a port into the stages with ACLs, and those for the
/// exempt packets. `hosts` has the addresses of the host on the port's node. With `is_open`,
/// packets to them need no flows. `terms` is the result of [`terms_of`].
fn enter(
    draft: &mut Draft,
    (port, here): (&SwitchPort, &Scope),
    (hosts, is_open): (&BTreeSet<IpAddr>, bool),
    terms: &[(Arc<Acl>, Term)],
) {
    let from = || inport(Arc::clone(&port.name));
    let to_it = || outport(Arc::clone(&port.name));
    let datapath = Datapath::switch(port.switch);
    let mut add = draft.flows(datapath, here);
    let is_stateless = |stage| {
        let mut terms = terms.iter();
        terms.any(|(_, term)| term.stage == stage && term.step == Step::Stateless)
    };
    let has_early_acls = terms.iter().any(|(_, term)| term.stage == Stage::LsInAcl);
    // If all ACLs of the port come from policies, its connections store the generation of the ACLs,
    // so that replies are evaluated after a change (`reply.rs`).
    let stores = !terms.is_empty() && terms.iter().all(|(acl, _)| acl.is_of_policy);
    let modes = if stores { mode::STORES } else { 0 };
    hairpin::compile_port(&mut add, port, terms, modes);
    if stores && port.ips().any(|(_, ip)| ip.is_ipv6()) {
        // To evaluate a reply, `reply.rs` needs the address of the load balancer's endpoint. The
        // connection stores only its lower half, so the upper half is saved from the reply before
        // its source is translated.
        let keep = Action::Move {
            destination: Symbol::XReg2.whole(),
            source: Symbol::Ip6Src.bits(64, 127),
        };
        let actions = vec![keep, Action::next()];
        let matches = to_it() & Predicate::Ip6;
        add(Stage::LsOutUnsnat, priority::SAVE_NETWORK, matches, actions);
    }
    // Initializes the registers for the ACLs of `stage`. A label from an ACL before load balancing
    // is kept.
    let enter = |stage| {
        let mut actions = vec![match stage {
            Stage::LsInAclAfterLb if has_early_acls => Action::Move {
                destination: LABEL.whole(),
                source: EARLY_LABEL.whole(),
            },
            _ => LABEL.set(0),
        }];
        actions.push(mode::set(modes));
        // Only from here on. A denial before load balancing must not be evaluated again.
        if stage == Stage::LsInAclAfterLb && terms.iter().any(|(acl, _)| acl.domain.is_some()) {
            actions.push(mode::bit(mode::MAY_WAIT).set(1));
        }
        match is_stateless(stage) {
            true => actions.extend(Step::Stateless.enter(stage)),
            false => actions.extend([Step::Connection.set(), Action::next()]),
        }
        actions
    };
    let (sending, receiving) = (Stage::LsInPoliced, Stage::LsOutPoliced);
    let stage = Stage::LsInAclAfterLb;
    add(sending, priority::POLICED, from(), enter(stage));
    add(
        receiving,
        priority::POLICED,
        to_it(),
        enter(Stage::LsOutAcl),
    );
    let past = to(Stage::LsOutQos);
    add(receiving, priority::EXEMPT, to_it() & from(), past);
    let steps = || {
        terms
            .iter()
            .filter(|it| it.1.stage == stage)
            .map(|it| it.1.step)
    };
    if steps().any(|step| matches!(step, Step::SenderTier(_))) {
        let begun = Step::Connection.matches() & from();
        let first = Step::SenderTier(Tier::FIRST).enter(stage);
        add(stage, priority::SENDER_TIERS, begun, first);
    }
    let has_cilium = terms
        .iter()
        .any(|it| it.1.stage == stage && it.0.is_of_cilium);
    // A reply from the host of a covered port may be a packet that it only forwards, as for a node
    // port. So these connections are tracked, as if policies applied to them.
    let is_host_policed = has_cilium
        || port.is_covered
        || steps().any(|step| matches!(step, Step::Tier(it) if it.is_of_administrators()));
    let [admin, baseline] = [Tier::ADMIN, Tier::BASELINE].map(Step::Tier);
    let (skip_priority, skipped) = match has_cilium {
        true => (priority::HOST_NOT_ISOLATED, Step::Tier(Tier::NAMESPACED)),
        false => (priority::HOST_TIER_END, admin),
    };
    for host in hosts.iter().copied().filter(|_| !is_open) {
        let to_host = || from() & destined_to(host);
        if !is_host_policed {
            add(sending, priority::EXEMPT, to_host(), to(Stage::LsInQos));
            continue;
        }
        // No NetworkPolicy isolates the packet. If no other policy decides, it passes.
        for (priority, step, actions) in [
            (priority::HOST_TIERS, Step::Connection, admin.enter(stage)),
            (skip_priority, skipped, baseline.enter(stage)),
            (priority::HOST_TIER_END, baseline, vec![Action::next()]),
        ] {
            add(stage, priority, step.matches() & to_host(), actions);
        }
    }
    if !hosts.is_empty() {
        // Packets from the host are tracked if the port's replies would otherwise meet ACLs: always
        // if administrators' ACLs apply to packets to the host, and else for the probes of a
        // service mesh, whose addresses are not exempt as destinations.
        let has_family = |probe: &IpAddr| hosts.iter().any(|it| it.is_ipv4() == probe.is_ipv4());
        let tracked = match is_host_policed {
            true => Expr::True,
            false => Expr::any(MESH_PROBES.into_iter().filter(has_family).map(sent_from)),
        };
        let of_host = to_it() & Symbol::OriginHost.is(1) & tracked;
        let track = [begin(modes), vec![Action::next()]].concat();
        add(receiving, priority::HOST_TRACKED, of_host, track);
    }
    if has_early_acls {
        enter_early(&mut add, &from(), is_stateless(Stage::LsInAcl));
    }
    serve_further_steps(&mut add, port, terms);
}

/// Adds the flows of [`Step::Peer`] and [`Step::Passed`], if the port's terms need these steps.
fn serve_further_steps(add: &mut impl AddFlow, port: &SwitchPort, terms: &[(Arc<Acl>, Term)]) {
    for stage in [Stage::LsInAcl, Stage::LsInAclAfterLb, Stage::LsOutAcl] {
        let own = || match stage.pipeline() {
            Pipeline::Ingress => inport(Arc::clone(&port.name)),
            Pipeline::Egress => outport(Arc::clone(&port.name)),
        };
        let terms = || terms.iter().filter(|(_, term)| term.stage == stage);
        if terms().any(|(acl, _)| acl.compares_class) {
            peer::enter(add, stage, own());
        }
        if terms().any(|(_, term)| is_passing(term)) {
            let matches = Step::Passed.matches() & own();
            add(stage, priority::DEFAULT, matches, vec![Action::next()]);
        }
    }
}

fn is_passing(term: &Term) -> bool {
    term.step == Step::Tier(Tier::BASELINE) && term.verdict.contains(&Step::Passed.set())
}

/// Adds the flows that send the packets of a port (`from`) to its ACLs before load balancing. If
/// one of these is `allow-stateless`, IP packets are not tracked yet.
fn enter_early(add: &mut impl AddFlow, from: &Expr, is_stateless: bool) {
    let mut add = |priority, matches, actions| add(Stage::LsInPreAcl, priority, matches, actions);
    let begin = match is_stateless {
        true => vec![EARLY_LABEL.set(0), Step::Stateless.set(), Action::next()],
        false => vec![EARLY_LABEL.set(0), Step::Connection.set(), Action::CtNext],
    };
    add(priority::EARLY_IP, from.clone() & Predicate::Ip, begin);
    // Connection tracking considers these messages invalid.
    let untrackable = from.clone() & (Symbol::EthMcast.is(1) | neighbours());
    let untracked = || vec![Step::Connection.set(), Action::next()];
    add(priority::EARLY_UNTRACKABLE, untrackable, untracked());
    add(priority::EARLY_OTHER, from.clone(), untracked());
}

/// Adds the flows that evaluate the ACLs of a port for packets that connection tracking finds
/// invalid, as it does if only one direction passes the port. Invalid fragments are still dropped,
/// because they could hide their ports from a denial.
fn evaluate_invalid(add: &mut impl AddFlow, port: &SwitchPort) {
    for (stage, own) in [
        (Stage::LsInAcl, inport(Arc::clone(&port.name))),
        (Stage::LsInAclAfterLb, inport(Arc::clone(&port.name))),
        (Stage::LsOutAcl, outport(Arc::clone(&port.name))),
    ] {
        let is_invalid = Symbol::CtInv.is(1) & Symbol::IpFrag.bit(0).is(0);
        let matches = Step::Connection.matches() & own & is_invalid;
        add(
            stage,
            priority::ONE_WAY,
            matches,
            vec![Action::CtClear, stage.enter()],
        );
    }
}

/// Returns the terms that apply to this port on its node, each with its ACL.
pub(super) fn terms_of(
    reader: &mut Reader<'_>,
    uuid: Uuid,
    port: &SwitchPort,
    node: &NodeName,
) -> Vec<(Arc<Acl>, Term)> {
    let groups: BTreeSet<Uuid> = reader
        .members(cell::GroupsOfPort(uuid))
        .into_iter()
        .collect();
    let sets = groups.iter().copied().map(PortSet::Group);
    let sets = sets.chain([
        PortSet::Port(Arc::clone(&port.name)),
        PortSet::Switch(port.switch),
    ]);
    let mut acls = BTreeSet::new();
    for set in sets {
        acls.extend(reader.members(cell::AclsAbout(set)));
    }
    let mut terms = Vec::new();
    for acl in acls {
        let Some(acl) = reader.read(cell::Acl(acl)).cloned() else {
            continue;
        };
        let mut is_of_owner = |owner: &PortSet| match owner {
            PortSet::Switch(switch) => *switch == port.switch,
            PortSet::Group(group) => {
                groups.contains(group)
                    || reader.contains(cell::SwitchesOfGroup(*group), port.switch)
            }
            PortSet::Port(_) => false,
        };
        if !acl.owners.iter().any(&mut is_of_owner) {
            continue;
        }
        let is_in = |set: &PortSet| match set {
            PortSet::Port(name) => *name == port.name,
            PortSet::Group(group) => groups.contains(group),
            PortSet::Switch(switch) => *switch == port.switch,
        };
        let mut is_here = |term: &&Term| {
            let residence = term.residence.as_ref();
            residence.is_none_or(|(port, is_resident)| {
                (node_of(reader, port).as_ref() == Some(node)) == *is_resident
            })
        };
        let own = acl.terms.iter().filter(|term| term.ports.iter().all(is_in));
        let own = own.filter(&mut is_here);
        terms.extend(own.map(|term| (Arc::clone(&acl), term.clone())));
    }
    if !terms.iter().any(|(_, term)| is_passing(term)) {
        terms.retain(|(_, term)| term.step != Step::Passed);
    }
    terms
}

/// Returns the addresses of the host on a port's node. The result is empty unless switches and
/// routers connect the host's port to this port.
fn hosts(reader: &mut Reader<'_>, port: &SwitchPort, node: &NodeName) -> BTreeSet<IpAddr> {
    let mut hosts = BTreeSet::new();
    for host in reader.members(cell::HostsAt(node.clone())) {
        let Some(host) = reader.read(cell::SwitchPort(host)).cloned() else {
            continue;
        };
        let component =
            |reader: &mut Reader<'_>, switch| reader.read(cell::Component(switch)).copied();
        if component(reader, host.switch) == component(reader, port.switch) {
            hosts.extend(addresses(reader, &host, node));
        }
    }
    hosts
}

/// Like [`hosts`] for a covered port: its gateways, and the address of its node.
fn hosts_of_covered(reader: &mut Reader<'_>, port: Uuid, node: &NodeName) -> BTreeSet<IpAddr> {
    let row = reader.read(cell::SwitchPortRow(port));
    let gateways = row.and_then(|it| it.external_ids.get(keys::GATEWAYS));
    let gateways = gateways.unwrap_or_default().split_whitespace();
    let mut hosts = BTreeSet::from_iter(gateways.filter_map(|it| it.parse().ok()));
    hosts.extend(reader.read(cell::Node(node.clone())).map(|it| it.encap_ip));
    hosts
}

/// Returns the source addresses of a host's own packets: those of its switch port, and the node's
/// tunnel address.
fn addresses(reader: &mut Reader<'_>, host: &SwitchPort, node: &NodeName) -> Vec<IpAddr> {
    let own = host.ips().map(|(_, ip)| ip);
    let node = reader.read(cell::Node(node.clone()));
    own.chain(node.map(|node| node.encap_ip)).collect()
}

/// Adds the flows that set `origin.host` on packets that a host itself sends, which exempts them
/// from ACLs.
///
/// The host also forwards packets from elsewhere through its port, and gives some of them its own
/// source address. These must not be exempt. They differ only in the source port: it is at least
/// [`FORWARDED`], or it is that of the controller's [`PROBES`].
pub(crate) fn mark_host(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (uuid, host): (Uuid, &SwitchPort),
    node: &NodeName,
) {
    let here = Scope::At(node.clone());
    let datapath = Datapath::switch(host.switch);
    let addresses = addresses(reader, host, node);
    // Only the first fragment has the source port, so it has to decide for the whole datagram.
    if let Some(from_host) = from_port(reader, host.switch, uuid) {
        let whole = Reassembly::Host;
        whole.compile(draft, &here);
        for address in &addresses {
            let matches = whole.pending(from_address(from_host.clone(), *address));
            let table = whole.stage().table();
            let flow = physical_flow(table, priority::HOST_FRAGMENT, matches, whole.actions());
            draft.physical(&here, flow);
        }
    }
    let mut add = draft.flows(datapath, &here);
    let ports = [Symbol::TcpSrc, Symbol::UdpSrc, Symbol::SctpSrc];
    let forwarded = ports.map(|port| port.at_least(FORWARDED));
    for forwarded in forwarded.into_iter().chain([Symbol::UdpSrc.is(PROBES)]) {
        let forwarded = inport(Arc::clone(&host.name)) & forwarded;
        let past = to(Stage::LsInPreLb);
        add(Stage::LsInPreAcl, priority::HOST_FORWARDED, forwarded, past);
    }
    for address in addresses.into_iter().chain(MESH_PROBES) {
        let from = inport(Arc::clone(&host.name)) & sent_from(address);
        let mut actions = vec![Symbol::OriginHost.set(1)];
        actions.extend(to(Stage::LsInPreLb));
        add(Stage::LsInPreAcl, priority::HOST_OWN, from, actions);
    }
}
