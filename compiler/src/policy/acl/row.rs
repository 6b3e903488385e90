//! Parses a row of the table `ACL` into an [`Acl`], and registers it with its ports and sets.
//!
//! ```text
//!   match ─▶ branches, by the place that evaluates them ─▶ terms (terms.rs), each with the
//!                                                          actions of its step (verdict.rs)
//! ```
//!
//! A *branch* is the part of a match that is evaluated at one place, such as the receiving port. It
//! is split into *terms*: the ACL matches a packet if any term does. Each term has the ports that
//! it applies to, and further conditions.
//!
//! The flows of an ACL are written by several *units*, which are pieces of the network that are
//! compiled separately: the ACL itself, each of its ports, and each address set. So this file puts
//! the ACL into two indexes of the engine (*relations*). A port finds its ACLs in
//! `AclsAbout(ports)`, and a set finds them in `AclsNaming(set)`. `groups.rs` finds the members of
//! groups.
//!
//! The *owners* of an ACL are the switches and port groups that list it. As in OVN, the ACL of a
//! port group holds on every switch with a port of the group, unless its match names the group.
//!
//! An ACL with an invalid match fails closed. If it allows, it matches nothing. If it denies, it
//! matches all packets of its owners' ports.
//!
//! Must not: read the members of a set, unless the match needs them (`!=`, for example).

mod domain;
mod groups;
mod http;
mod peers;
mod query;
mod sample;
mod terms;
mod verdict;

use std::collections::BTreeSet;
use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Action, Expr, Operand, PortOperand, PortSymbol, Relation, Symbol, parse_match};
use weft_schema::internal::staged::is_staged;
use weft_schema::internal::{AclRow, cilium};
use weft_schema::keys;

use crate::cells::cell::{self, Contribution, Reader};
use crate::diagnostic::Diagnostic;
use crate::output::compilation::unit::Unit;
use crate::pipeline::stage::Stage;
use crate::policy::acl::model::{
    Acl, AddressSet, Conditions, LogicalForm, PortSet, Residence, Term,
};
use crate::policy::acl::step::{Step, Tier};
use crate::tunnel::vxlan;
use terms::{NewTerm, terms};
use verdict::{Side, priority};

pub(crate) use groups::{is_placed, join_groups, set_member};
pub(crate) use http::proxied_group;
pub(crate) use peers::{covered_networks, peer_networks};
pub(crate) use terms::{family, listed_sets};
pub(crate) use verdict::reject;

/// Requests the ACL flows of every port of a switch. This is needed if an ACL of the switch names
/// no port, or if unmatched packets are dropped by default.
pub(crate) fn policed_switch(reader: &mut Reader<'_>, switch: Uuid) {
    let ports = reader.read(cell::SwitchRow(switch));
    for port in ports.map_or_else(Vec::new, |row| row.ports.clone()) {
        reader.demand(cell::CompiledUnit(Unit::PolicedPort(port)));
    }
}

/// Parses an ACL. Returns `None` if it has no owner, is staged, or is [dormant](is_dormant).
pub(crate) fn read(reader: &mut Reader<'_>, acl: Uuid) -> Option<Arc<Acl>> {
    let has_logical_forms = reader.options().keeps_logical_flows;
    read_as(reader, acl, has_logical_forms)
}

/// Like [`read`], but always fills [`Acl::logical_forms`]. A trace calls this.
pub(crate) fn read_with_logical_forms(reader: &mut Reader<'_>, acl: Uuid) -> Option<Arc<Acl>> {
    read_as(reader, acl, true)
}

fn read_as(reader: &mut Reader<'_>, acl: Uuid, has_logical_forms: bool) -> Option<Arc<Acl>> {
    let row = reader.read(cell::AclRow(acl)).cloned()?;
    let owners = reader.members(cell::OwnersOfAcl(acl));
    if owners.is_empty() || is_staged(&row) || is_dormant(reader, &row, &owners) {
        return None;
    }
    reader.demand(cell::CompiledUnit(Unit::Acl(acl)));
    let is_after_lb = row.options.get("apply-after-lb");
    let side = match is_after_lb.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        _ if row.direction == "to-lport" => Side::Received,
        true => Side::AfterLb,
        false => Side::BeforeLb,
    };
    let ticket = side.ticket(&row);
    let denies = matches!(row.action.as_str(), "drop" | "reject") && ticket.is_none();
    let parsed = parse_match(&row.match_expression).map_err(|error| error.to_string());
    let named = parsed
        .as_ref()
        .ok()
        .and_then(|it| domain::split(&row, side, it));
    let filter = (parsed.as_ref().ok()).and_then(|it| query::split(&row, side, it));
    let branches = parsed.and_then(|matches| {
        if let Some((_, [traced, checked])) = &filter {
            let mut branches = branches(reader, &owners, side, checked)?;
            (branches.iter_mut()).for_each(|it| it.matches = traced.clone());
            return Ok(branches);
        }
        let Some((domain, rest)) = &named else {
            return branches(reader, &owners, side, &matches);
        };
        let mut branches = branches(reader, &owners, side, rest)?;
        for branch in &mut branches {
            domain::complete(domain, &mut branch.matches, &mut branch.terms);
        }
        Ok(branches)
    });
    let branches = branches.unwrap_or_else(|error| {
        let closed = match denies {
            true => "it denies everything until then",
            false => "it allows nothing until then",
        };
        reader.diagnose(diagnostic(&row, format!("{error}; {closed}")));
        match denies {
            true => vec![everything(reader, &owners, side)],
            false => Vec::new(),
        }
    });
    let tier = Tier::of_row(row.tier);
    let is_of_cilium = cilium::rule_of(&row).is_some();
    let compares_class = is_of_cilium && row.match_expression.contains("reg0[");
    if compares_class {
        reader.put(cell::ClassifyingAcls, acl);
        reader.demand(cell::PeerNetworks);
    }
    let mut read = Acl {
        name: row.name.as_deref().unwrap_or_default().to_owned(),
        owners,
        tier,
        is_of_policy: tier != Tier::FIRST && row.external_ids.contains_key(keys::POLICY),
        is_of_cilium,
        compares_class,
        is_stateful: row.action == "allow-related" || row.external_ids.contains_key(keys::POLICY),
        trusts_identities: false,
        priority: priority(row.priority, denies),
        sampling: sample::read(reader, &row),
        logical_forms: Vec::new(),
        terms: Vec::new(),
        domain: named.map(|(domain, _)| Box::new(domain)),
        queries: filter.map(|(queries, _)| Box::new(queries)),
        ticket,
        groups: Vec::new(),
        switches: Vec::new(),
    };
    // Numbers the terms, so that each gets a UUID of its own.
    let mut number = 0u32;
    for branch in branches {
        let stage = branch.side.stage();
        let drops_by_default = reader.is(cell::DefaultDrop) && stage != Stage::LsInAcl;
        let steps = branch.side.steps(&row, tier, drops_by_default);
        let described = steps.iter();
        let described = described.filter(|(step, _)| has_logical_forms && *step != Step::Stateless);
        read.logical_forms
            .extend(described.map(|(step, verdict)| LogicalForm {
                stage,
                step: *step,
                residence: branch.residence.clone(),
                matches: branch.matches.clone(),
                verdict: verdict.clone(),
            }));
        for term in branch.terms {
            let version = read.domain.as_deref().map(|it| domain::version(it, &term));
            let version = version.unwrap_or_default();
            let placed = |(step, verdict): &(Step, Vec<Action>)| Term {
                uuid: Uuid::new_v5(
                    &acl,
                    format!("{} {number}{version}", step.number()).as_bytes(),
                ),
                stage,
                step: *step,
                verdict: verdict.clone(),
                residence: branch.residence.clone(),
                ports: term.ports.clone(),
                sender: term.sender.clone(),
                conditions: term.conditions.in_step(*step),
            };
            read.terms.extend(steps.iter().map(placed));
            number = number.saturating_add(1);
        }
    }
    report_router_ports(reader, &row, &read.terms);
    (read.groups, read.switches) = register_with_ports(reader, acl, &read);
    // A packet can lose its identity on the way. If only ACLs that allow depend on it, such a
    // packet may be dropped, but it never gets past a denial. The receivers must have identities
    // too, because only packets to such ports are sure to carry one.
    read.trusts_identities = row.action.starts_with("allow")
        && read.switches.is_empty()
        && read
            .groups
            .iter()
            .all(|it| reader.is(cell::IsIdentified(*it)));
    register_with_sets(reader, acl, &read);
    http::register(reader, &read);
    read.owners.shrink_to_fit();
    read.logical_forms.shrink_to_fit();
    read.terms.shrink_to_fit();
    Some(Arc::new(read))
}

/// Reports an ACL that names the switch port of a router. Routed packets may bypass that port, so
/// the ACL would miss them.
fn report_router_ports(reader: &mut Reader<'_>, row: &AclRow, terms: &[Term]) {
    let own = terms
        .iter()
        .flat_map(|term| &term.ports)
        .filter_map(|ports| match ports {
            PortSet::Port(name) => Some(name),
            PortSet::Group(_) | PortSet::Switch(_) => None,
        });
    for name in own.chain(terms.iter().flat_map(|term| &term.sender)) {
        let port = reader.first(cell::SwitchPortsNamed(Arc::clone(name)));
        let port = port.and_then(|port| reader.read(cell::SwitchPortRow(port)));
        if port.is_some_and(|port| port.kind == "router") {
            let message = format!(
                "{name:?} is the port to a router, which ACLs do not match reliably; compare addresses instead"
            );
            return reader.diagnose(diagnostic(row, message));
        }
    }
}

/// Returns true for an ACL of a Kubernetes policy that selects no pod on any node. It needs no
/// flows, so it is not even parsed. ACLs that users wrote are always parsed, so that their errors
/// are reported.
fn is_dormant(reader: &mut Reader<'_>, row: &AclRow, owners: &[PortSet]) -> bool {
    let [PortSet::Group(group)] = owners else {
        return false;
    };
    row.external_ids.contains_key(keys::POLICY)
        && !reader.is(cell::DefaultDrop)
        && !reader.is(cell::IsPlaced(*group))
}

/// Registers an ACL with the address sets that it names, and requests an ID for each of its
/// conjunctive matches.
fn register_with_sets(reader: &mut Reader<'_>, acl: Uuid, read: &Acl) {
    for term in &read.terms {
        let Conditions::Clauses(clauses) = &term.conditions else {
            continue;
        };
        reader.contribute(Contribution::Term(term.uuid));
        for (symbol, set) in clauses.iter().flatten().filter_map(|it| it.set) {
            reader.put(cell::AclsNaming(set), acl);
            if let AddressSet::Group { group, .. } = set {
                reader.put(cell::UsesOf(group), read.recognition(term, symbol, set));
            }
        }
    }
}

/// Registers an ACL with the ports that it applies to. Each term is registered under one set of
/// ports: a group if it names one, else a single port, else the owners' switches. Returns the port
/// groups and the switches whose nodes need its flows.
fn register_with_ports(reader: &mut Reader<'_>, acl: Uuid, read: &Acl) -> (Vec<Uuid>, Vec<Uuid>) {
    let (mut groups, mut switches) = (BTreeSet::new(), BTreeSet::new());
    if reader.is(cell::DefaultDrop) {
        for switch in switches_of(reader, &read.owners) {
            reader.demand(cell::PolicedSwitch(switch));
            reader.put(cell::AclsOn(switch), acl);
        }
    }
    for term in &read.terms {
        let others = read.owners.iter().filter(|it| !term.ports.contains(it));
        let mut own_switches = switches_of(reader, others);
        let group = term.ports.iter().find_map(|ports| match ports {
            PortSet::Group(group) => Some(*group),
            _ => None,
        });
        match (group, term.ports.first()) {
            (Some(group), _) => {
                groups.insert(group);
                reader.put(cell::AclsAbout(PortSet::Group(group)), acl);
            }
            (None, Some(PortSet::Port(name))) => {
                if let Some(port) = reader.first(cell::SwitchPortsNamed(Arc::clone(name))) {
                    reader.demand(cell::CompiledUnit(Unit::PolicedPort(port)));
                }
                reader.put(cell::AclsAbout(PortSet::Port(Arc::clone(name))), acl);
                switches.append(&mut own_switches);
            }
            _ => {
                for switch in &own_switches {
                    reader.demand(cell::PolicedSwitch(*switch));
                    reader.put(cell::AclsAbout(PortSet::Switch(*switch)), acl);
                }
                switches.append(&mut own_switches);
            }
        }
    }
    (groups.into_iter().collect(), switches.into_iter().collect())
}

/// The share of an ACL's match that is evaluated on one side of the switch, and on one set of
/// nodes. Most ACLs have a single branch.
struct Branch {
    side: Side,
    residence: Residence,
    matches: Expr,
    terms: Vec<NewTerm>,
}

/// Splits a match into branches. Returns a message for the user if the match is not supported.
fn branches(
    reader: &mut Reader<'_>,
    owners: &[PortSet],
    side: Side,
    matches: &Expr,
) -> Result<Vec<Branch>, String> {
    let mut branches = Vec::new();
    for (residence, matches) in by_residence(matches)? {
        let by_side = match side {
            Side::Received => received_and_sent(reader, owners, &matches),
            _ => vec![(side, matches)],
        };
        for (side, matches) in by_side {
            let terms = terms(reader, &matches, side.own())?;
            if terms.iter().any(|it| it.sender.is_some()) && vxlan::is_used(reader) {
                return Err(
                    "VXLAN does not carry inport to the node of outport; compare the \
                    sender's addresses instead"
                        .to_owned(),
                );
            }
            branches.push(Branch {
                side,
                residence: residence.clone(),
                terms,
                matches,
            });
        }
    }
    Ok(branches)
}

/// Replaces `is_chassis_resident("PORT")` with a constant. Returns one match for the node of that
/// port and one for all other nodes, or the match itself if it has no such condition.
fn by_residence(matches: &Expr) -> Result<Vec<(Residence, Expr)>, String> {
    let mut ports = matches.residents().into_iter();
    let Some(port) = ports.next() else {
        return Ok(vec![(None, matches.clone())]);
    };
    if let Some(other) = ports.next() {
        return Err(format!(
            "is_chassis_resident names both {port:?} and {other:?}; use an ACL for each"
        ));
    }
    let case = |is_resident| {
        let residence = Some((Arc::clone(&port), is_resident));
        (residence, matches.with_residence(is_resident))
    };
    Ok(vec![case(true), case(false)])
}

/// Splits the match of a `to-lport` ACL between the receiver and the sender.
///
/// Such an ACL is normally evaluated at the port that receives the packet. If the packet leaves the
/// switch through a router, no such port exists, and the sender's node has to evaluate the ACL. So
/// each alternative of the match goes:
///
/// - to the receiver, if it compares `outport`;
/// - to the sender, if it compares only `inport`;
/// - to both, if it compares neither. At the sender it is limited to frames to a router.
fn received_and_sent(
    reader: &mut Reader<'_>,
    owners: &[PortSet],
    matches: &Expr,
) -> Vec<(Side, Expr)> {
    let (mut received, mut sent, mut any) = (Vec::new(), Vec::new(), Vec::new());
    for alternative in matches.alternatives().iter().cloned() {
        match (
            alternative.compares(PortSymbol::Inport),
            alternative.compares(PortSymbol::Outport),
        ) {
            (true, false) => sent.push(alternative),
            (_, true) => received.push(alternative),
            (false, false) => {
                received.push(alternative.clone());
                any.push(alternative);
            }
        }
    }
    let routers = match any.is_empty() {
        true => Vec::new(),
        false => routers(reader, owners),
    };
    if !routers.is_empty() {
        let leaves = Expr::compare(Symbol::EthDst, Relation::Equal, routers);
        sent.push(leaves & Expr::any(any));
    }
    let sides = [(Side::Received, received), (Side::Sent, sent)].into_iter();
    let sides = sides.map(|(side, alternatives)| (side, Expr::any(alternatives)));
    sides
        .filter(|(_, matches)| *matches != Expr::False)
        .collect()
}

/// Returns the switches on which the ACLs of these owners hold.
pub(crate) fn switches_of<'a>(
    reader: &mut Reader<'_>,
    owners: impl IntoIterator<Item = &'a PortSet>,
) -> BTreeSet<Uuid> {
    let mut switches = BTreeSet::new();
    for owner in owners {
        match owner {
            PortSet::Switch(switch) => switches.extend([*switch]),
            PortSet::Group(group) => {
                switches.extend(reader.members(cell::SwitchesOfGroup(*group)));
            }
            PortSet::Port(_) => {}
        }
    }
    switches
}

/// Returns the MACs of the routers on the owners' switches.
fn routers(reader: &mut Reader<'_>, owners: &[PortSet]) -> Vec<Operand> {
    let mut macs = BTreeSet::new();
    for switch in switches_of(reader, owners) {
        for port in reader.members(cell::RouterPortsOn(switch)) {
            macs.extend(reader.read(cell::RouterPort(port)).map(|port| port.mac));
        }
    }
    macs.into_iter().map(Operand::from).collect()
}

/// Returns a branch that matches all packets of the owners' ports. It replaces an invalid match in
/// an ACL that denies.
fn everything(reader: &mut Reader<'_>, owners: &[PortSet], side: Side) -> Branch {
    let term = |owner: &PortSet| NewTerm {
        ports: match owner {
            PortSet::Group(_) => vec![owner.clone()],
            _ => Vec::new(),
        },
        sender: None,
        conditions: Conditions::Plain(Vec::new()),
    };
    let matches = owners.iter().filter_map(|owner| {
        let PortSet::Group(group) = owner else {
            return Some(Expr::True);
        };
        let name = reader.read(cell::PortGroupRow(*group))?.name.as_str();
        Some(Expr::Port {
            symbol: side.own(),
            negated: false,
            operands: vec![PortOperand::Group(name.into())],
        })
    });
    Branch {
        side,
        residence: None,
        matches: Expr::any(matches),
        terms: owners.iter().map(term).collect(),
    }
}

fn diagnostic(row: &AclRow, message: String) -> Diagnostic {
    let name = row.name.as_deref().unwrap_or_default();
    Diagnostic::of(row, name, "match", message)
}
