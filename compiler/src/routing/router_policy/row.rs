//! Parses `Logical_Router_Policy` rows, and chooses the egress address of each rerouted port.
//!
//! ```text
//!   row ─▶ RouterPolicy ─▶ ReroutedGroup(port group) ─▶ Rerouted(port) ─▶ HolderUse(group, node), flows
//! ```
//!
//! An *egress address* is the fixed source with which the packets of some ports leave the cluster.
//! Its *candidates* are the nodes that may translate to it. A port's node *watches* them by BFD,
//! and uses the first live one (`edge/holder.rs`).
//!
//! A `reroute` is for egress addresses if it matches exactly the sources of a port group, and its
//! next hops are in no network of the router. So the compiler knows its ports, and only their nodes
//! get flows and watches. Such policies, and a bare `allow`, keep the domain on the plain path
//! (`network/topology/domain.rs`).
//!
//! Must not: let a port fall back to its node's address if no node can hold its egress address.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Expr, Operand, Predicate, Relation, Symbol};
use weft_schema::{keys, nb};

use super::model::{Effect, Policy, Reroute, Rule, Verdict};
use crate::cells::cell::{self, Contribution, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::topology::listed::listed_twice;
use crate::network::topology::neighbour;
use crate::output::compilation::unit::Unit;
use crate::policy::rule_match;
use crate::routing::next_hop::row::down_hops;
use crate::routing::route::model::NextHop;
use crate::routing::route::row::port_to;

/// The column with a fault, and the message.
type Fault = (&'static str, String);

/// Parses a row. Indexes a `reroute` by its router, its port group and its addresses.
pub(crate) fn parse(reader: &mut Reader<'_>, policy: Uuid) -> Option<Arc<Policy>> {
    let row = reader.read(cell::RouterPolicyRow(policy)).cloned()?;
    let router = reader.first(cell::RoutersOfPolicy(policy))?;
    let what = format!("the policy with priority {}", row.priority);
    listed_twice(reader, cell::RoutersOfPolicy(policy), "policies", &what);
    match effect(reader, &row, router) {
        Ok(effect) => Some(Arc::new(Policy {
            router,
            priority: u16::try_from(row.priority).ok()?.min(PRIORITY_MAX),
            effect,
        })),
        Err(fault) => {
            ignore(reader, policy, fault);
            None
        }
    }
}

/// Requests the number of a *chain*: a named list of policies that a `jump` leads to. Many policies
/// may name it, so none of them does that itself.
pub(crate) fn chain(reader: &mut Reader<'_>, chain: Uuid) {
    reader.contribute(Contribution::Rule(chain));
    if reader.is_empty(cell::PoliciesOfChain(chain)) {
        for policy in reader.members(cell::JumpsTo(chain)) {
            let message = "no policy of the router is in this chain; correct the name";
            report(reader, policy, "jump_chain", message.to_owned());
        }
    }
}

/// Returns true if a router has a policy other than a `reroute` for egress addresses or a bare
/// `allow`. Such an `allow` can only be an exception to a `reroute`.
pub(crate) fn has_own(reader: &mut Reader<'_>, router: Uuid) -> bool {
    !reader.is_empty(cell::OwnPolicies(router))
}

/// Demands the egress addresses of the ports of a group that a policy reroutes.
pub(crate) fn group(reader: &mut Reader<'_>, group: Uuid) {
    let row = reader.read(cell::PortGroupRow(group)).cloned();
    for port in row.iter().flat_map(|row| &row.ports) {
        reader.demand(cell::Rerouted(*port));
    }
}

/// Finds the policy and the egress address for each address of a port. Makes the port's node watch
/// the candidates.
pub(crate) fn port(reader: &mut Reader<'_>, port: Uuid) -> Option<Arc<[Reroute]>> {
    let node = reader.read(cell::Place(port))?.node.clone();
    let switch_port = reader.read(cell::SwitchPort(port)).cloned()?;
    let mut policies = Vec::new();
    for group in reader.members(cell::GroupsOfPort(port)) {
        for uuid in reader.members(cell::ReroutesOf(group)) {
            let policy = reader.read(cell::RouterPolicy(uuid));
            policies.extend(policy.map(|it| (uuid, Arc::clone(it))));
        }
    }
    policies.sort_by_key(|(uuid, policy)| (Reverse(policy.priority), *uuid));
    let mut all = Vec::new();
    for (_, source) in switch_port.ips() {
        let of_family = |hop: &IpAddr| hop.is_ipv4() == source.is_ipv4();
        let found = policies.iter().find_map(|(uuid, it)| match &it.effect {
            Effect::Reroute(hops) if hops.iter().all(of_family) => Some((*uuid, it, hops)),
            _ => None,
        });
        let Some((uuid, policy, hops)) = found else {
            continue;
        };
        // Rendezvous hashing: if an address comes or goes, ports with other addresses keep theirs.
        let usable = hops.iter();
        let usable = usable.filter_map(|hop| usable_for(reader, policy.router, source, *hop));
        let score = |hop: IpAddr| Uuid::new_v5(&Uuid::nil(), format!("{source} {hop}").as_bytes());
        let egress = usable.max_by_key(|(hop, _)| score(*hop));
        if let Some((_, group)) = egress {
            reader.demand(cell::HolderUse(group, node.clone()));
        }
        all.push(Reroute {
            policy: uuid,
            router: policy.router,
            priority: policy.priority,
            source,
            egress,
        });
    }
    reader.demand(cell::CompiledUnit(Unit::Rerouted(port)));
    Some(all.into())
}

/// Reports the addresses of a `reroute` that lack one of their other rows.
pub(super) fn check(reader: &mut Reader<'_>, (uuid, router): (Uuid, Uuid), hops: &[IpAddr]) {
    for hop in hops {
        let lack = if reader.is_empty(cell::HolderClaims(*hop)) {
            "no HA_Chassis_Group has it in external_ids:weft-addresses"
        } else if reader.is_empty(cell::SnatsTo(router, *hop)) {
            "the router has no plain snat with it as external_ip"
        } else {
            continue;
        };
        let message = format!("{hop} is not used as an egress address: {lack}");
        report(reader, uuid, "nexthops", message);
    }
}

/// Reports why a policy has no effect.
pub(super) fn ignore(reader: &mut Reader<'_>, uuid: Uuid, (column, message): Fault) {
    let message = format!("the policy is ignored: {message}");
    report(reader, uuid, column, message);
}

/// Reports a problem of a policy.
fn report(reader: &mut Reader<'_>, uuid: Uuid, column: &'static str, message: String) {
    reader.diagnose(Diagnostic {
        table: TABLE,
        uuid,
        name: String::new(),
        column,
        message,
    });
}

/// Returns an egress address with the row of its candidates, if it has any and if a `NAT` row
/// translates `source` to it.
fn usable_for(
    reader: &mut Reader<'_>,
    router: Uuid,
    source: IpAddr,
    address: IpAddr,
) -> Option<(IpAddr, Uuid)> {
    let group = reader.first(cell::HolderClaims(address))?;
    reader.read(cell::HolderGroup(group))?.candidates.first()?;
    let mut rows = reader.members(cell::SnatsTo(router, address)).into_iter();
    let is_translated = rows.any(|row| {
        let nat = reader.read(cell::Nat(row));
        nat.is_some_and(|nat| nat.logical.contains(&source))
    });
    is_translated.then_some((address, group))
}

fn effect(
    reader: &mut Reader<'_>,
    row: &nb::LogicalRouterPolicy,
    router: Uuid,
) -> Result<Effect, Fault> {
    let mut matches = rule_match::parse(&row.match_expression).map_err(|it| ("match", it))?;
    let chain = chain_named(reader, router, row.chain.as_deref());
    if let Some(chain) = chain {
        reader.put(cell::PoliciesOfChain(chain), row.uuid);
    }
    if let Some(message) = rule_match::unknown_port(reader, &matches) {
        report(reader, row.uuid, "match", message);
    }
    let verdict = match row.action.as_str() {
        "allow" => Verdict::Allow,
        "drop" => Verdict::Drop,
        "jump" => {
            let target = chain_named(reader, router, row.jump_chain.as_deref());
            let target = target.ok_or(("jump_chain", "it names no chain".to_owned()))?;
            reader.put(cell::JumpsTo(target), row.uuid);
            Verdict::Jump(target)
        }
        _ => {
            let hops = next_hops(row).map_err(|message| ("nexthops", message))?;
            let is_of_northd = row.external_ids.contains_key(keys::OWNER);
            if let Some(group) = sources(&matches)
                && (chain, row.output_port) == (None, None)
                && (is_of_northd || hops.iter().all(|it| port_to(reader, router, *it).is_err()))
            {
                return egress(reader, (row, router), group, hops);
            }
            matches = match hops.iter().all(IpAddr::is_ipv4) {
                true => matches & Predicate::Ip4,
                false => matches & Predicate::Ip6,
            };
            let mut hops = connected_hops(reader, (row, router), &hops)?;
            let down = down_hops(reader, &row.bfd_sessions);
            match hops.iter().all(|hop| down.contains(&hop.address)) {
                true => matches = Expr::False,
                false => hops.retain(|hop| !down.contains(&hop.address)),
            }
            Verdict::Reroute(hops)
        }
    };
    let mark = row.options.get(MARK).and_then(|text| {
        let mark = text.parse().ok();
        if mark.is_none() {
            let message = format!("{MARK}={text:?} is ignored: it is no number of 32 bits");
            report(reader, row.uuid, "options", message);
        }
        mark
    });
    if (chain, mark, &verdict) != (None, None, &Verdict::Allow) {
        reader.put(cell::OwnPolicies(router), row.uuid);
    }
    Ok(Effect::Rule(Rule {
        chain,
        matches,
        mark,
        verdict,
    }))
}

/// Returns the UUID of a router's chain, and demands its number. `None` for the main chain.
fn chain_named(reader: &mut Reader<'_>, router: Uuid, name: Option<&str>) -> Option<Uuid> {
    let name = name.filter(|name| !name.is_empty())?;
    let chain = Uuid::new_v5(&router, name.as_bytes());
    reader.demand(cell::PolicyChain(chain));
    Some(chain)
}

/// Finds the router port for each next hop, and indexes the policy like a static route.
fn connected_hops(
    reader: &mut Reader<'_>,
    (row, router): (&nb::LogicalRouterPolicy, Uuid),
    addresses: &[IpAddr],
) -> Result<Vec<NextHop>, Fault> {
    if let Some(port) = row.output_port
        && reader.first(cell::RoutersOf(port)) != Some(router)
    {
        let message = "the port does not belong to its router".to_owned();
        return Err(("output_port", message));
    }
    if addresses.len() > HOPS_MAX {
        let message = format!("it has more than {HOPS_MAX} next hops");
        return Err(("nexthops", message));
    }
    let mut hops = Vec::new();
    for address in addresses.iter().copied() {
        let port = row
            .output_port
            .map_or_else(|| port_to(reader, router, address), Ok);
        let port = port.map_err(|(_, message)| ("nexthops", message))?;
        hops.push(NextHop { address, port });
    }
    for hop in &hops {
        reader.put(cell::RoutesVia(router, hop.address), row.uuid);
        reader.put(cell::RoutesThrough(hop.port), row.uuid);
        neighbour::of_route(reader, row.uuid, hop);
    }
    if hops.len() > 1 {
        reader.contribute(Contribution::Rule(row.uuid));
    }
    Ok(hops)
}

/// Indexes a policy that gives the ports of a group egress addresses.
fn egress(
    reader: &mut Reader<'_>,
    (row, router): (&nb::LogicalRouterPolicy, Uuid),
    (name, is_ipv4): (&str, bool),
    hops: Vec<IpAddr>,
) -> Result<Effect, Fault> {
    let group = reader.first(cell::PortGroupsNamed(Arc::from(name)));
    let group = group.ok_or_else(|| ("match", format!("no port group is named {name:?}")))?;
    if let Some(hop) = hops.iter().find(|hop| hop.is_ipv4() != is_ipv4) {
        let message = format!("{hop} is no address of the family that the match has");
        return Err(("nexthops", message));
    }
    if row.options.contains_key(MARK) {
        let message = format!("{MARK} has no effect with an egress address");
        report(reader, row.uuid, "options", message);
    }
    reader.put(cell::ReroutesOf(group), row.uuid);
    reader.put(cell::ReroutedGroups(router), group);
    for hop in &hops {
        reader.put(cell::ReroutesVia(router, *hop), row.uuid);
    }
    reader.demand(cell::ReroutedGroup(group));
    reader.demand(cell::CompiledUnit(Unit::Rerouting(router)));
    Ok(Effect::Reroute(hops))
}

/// Reads `ip4.src == $GROUP_ip4`, or the same for IPv6. Returns the group, and true for IPv4.
fn sources(matches: &Expr) -> Option<(&str, bool)> {
    let Expr::Compare {
        part,
        relation: Relation::Equal,
        operands,
    } = matches
    else {
        return None;
    };
    let [Operand::AddressSet(set)] = &operands[..] else {
        return None;
    };
    if *part == Symbol::Ip4Src.whole() {
        return Some((set.strip_suffix("_ip4")?, true));
    }
    let is_ipv6 = *part == Symbol::Ip6Src.whole();
    is_ipv6.then_some((set.strip_suffix("_ip6")?, false))
}

/// Returns the next hops of a `reroute`: at least one, and all of one family.
fn next_hops(row: &nb::LogicalRouterPolicy) -> Result<Vec<IpAddr>, String> {
    let old = row.nexthop.iter().filter(|_| row.nexthops.is_empty());
    let parse = |text: &String| text.parse().map_err(|_| format!("{text:?} is no address"));
    let hops = row.nexthops.iter().chain(old).map(parse);
    let hops: Vec<IpAddr> = hops.collect::<Result<_, _>>()?;
    let first = hops.first().ok_or("it has no next hop")?;
    match hops.iter().all(|hop| hop.is_ipv4() == first.is_ipv4()) {
        true => Ok(hops),
        false => Err("it has next hops of both families; use a policy for each".to_owned()),
    }
}

/// Name of the table.
pub(super) const TABLE: &str = "Logical_Router_Policy";
const PRIORITY_MAX: u16 = 32_767;
/// Maximum number of next hops, as for a group of static routes.
const HOPS_MAX: usize = 256;
const MARK: &str = "pkt_mark";
