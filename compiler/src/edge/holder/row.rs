//! Reads the `HA_Chassis_Group` rows that have addresses, and finds which node watches which.
//!
//! A group's nodes are its *candidates*, and the first live one *holds* its addresses. A node that
//! needs to know the holder, a *user*, *watches* each candidate with BFD. A watched node is a
//! *gateway*.
//!
//! ```text
//!   row ─▶ ParsedHolderGroup ─▶ HolderGroup ─▶ HolderUse(group, user) ─▶ Watches(user), flows
//!          (claims addresses)   (candidates)   Watch(gateway): its number and interval
//! ```
//!
//! A group without `weft-addresses` and `weft-routed-addresses` in its `external_ids` is not read
//! here, and causes no watch.
//!
//! Must not: leave out a node because the controller cannot reach it. Switches decide who is alive.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;
use weft_schema::internal::holder::{EGRESS_IP, ROUTED_ADDRESSES, SPARES, WATCH_INTERVAL};
use weft_schema::{RowId, keys, nb};

use super::model::{Duty, HolderGroup, Outlet, ParsedGroup, Uplinks, Watch, Watches};
use crate::cells::cell::{self, Contribution, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::node::NodeName;
use crate::network::topology::residence::{known, split};
use crate::output::compilation::unit::Unit;

/// Parses the addresses and the interval of a group, and claims the addresses.
pub(crate) fn parse(reader: &mut Reader<'_>, group: Uuid) -> Option<Arc<ParsedGroup>> {
    let row = reader.read(cell::HaChassisGroupRow(group)).cloned()?;
    let ids = &row.external_ids;
    let (duty, words) = match ids.get(keys::ADDRESSES) {
        Some(words) if ids.contains_key(EGRESS_IP) => (Duty::Egress, words),
        Some(words) => (Duty::Answer, words),
        None => (Duty::Route, ids.get(ROUTED_ADDRESSES)?),
    };
    let words = words.split([' ', ',']);
    let mut words = words.filter(|word| !word.is_empty());
    let mut addresses = Vec::new();
    for word in words.by_ref().take(ADDRESSES_MAX) {
        match word.parse().ok().filter(|it| is_unicast(*it)) {
            Some(address) => addresses.push(address),
            None => report(
                reader,
                &row,
                format!("{word:?} is ignored; write the address of one host, such as 192.0.2.7"),
            ),
        }
    }
    if words.next().is_some() {
        let message = format!("only the first {ADDRESSES_MAX} addresses are held; add a group");
        report(reader, &row, message);
    }
    addresses.sort_unstable();
    addresses.dedup();
    for address in addresses.iter().filter(|_| duty != Duty::Route) {
        reader.put(cell::HolderClaims(*address), group);
    }
    let interval = interval(reader, ids, |reader, message| report(reader, &row, message));
    Some(Arc::new(ParsedGroup {
        addresses,
        duty,
        interval,
    }))
}

/// Returns the interval that these `external_ids` ask for, or the default.
pub(crate) fn interval(
    reader: &mut Reader<'_>,
    ids: &BTreeMap<String, String>,
    report: impl Fn(&mut Reader<'_>, String),
) -> Duration {
    let interval = ids.get(WATCH_INTERVAL).map(|text| {
        let valid = text.parse().ok().filter(|it| INTERVALS_MS.contains(it));
        valid.unwrap_or_else(|| {
            let (least, most) = INTERVALS_MS.into_inner();
            let message =
                format!("{WATCH_INTERVAL}={text:?} is ignored; write {least} to {most} (ms)");
            report(reader, message);
            INTERVAL_MS
        })
    });
    Duration::from_millis(interval.unwrap_or(INTERVAL_MS))
}

/// Finds the addresses that a group has won and the nodes that can hold them. Makes these nodes
/// gateways and users.
pub(crate) fn resolve(reader: &mut Reader<'_>, group: Uuid) -> Option<Arc<HolderGroup>> {
    let Some(parsed) = reader.read(cell::ParsedHolderGroup(group)).cloned() else {
        return of_router(reader, group).or_else(|| of_external_port(reader, group));
    };
    let row = reader.read(cell::HaChassisGroupRow(group)).cloned()?;
    let mut addresses = parsed.addresses.clone();
    let duty = parsed.duty;
    addresses.retain(|address| duty == Duty::Route || has_won(reader, &row, *address));
    if addresses.is_empty() {
        return None;
    }
    let members = members(reader, &row);
    // northd lists nodes that have not connected yet, so an unknown one is no error here.
    let (mut candidates, _) = rank(reader, members, |reader, it| report(reader, &row, it));
    let mut faults = Vec::new();
    for address in &addresses {
        faults.extend(keep_able(reader, &row, (*address, duty), &mut candidates));
    }
    let spares = spares(reader, &row, (&addresses, duty), faults.len());
    // Not every node is meant to have every subnet.
    faults.retain(|it| spares.is_empty() || !it.ends_with(NO_SUBNET));
    for fault in faults {
        report(reader, &row, fault);
    }
    for spare in spares {
        if !candidates.contains(&spare) {
            candidates.push(spare);
        }
    }
    if !candidates.is_empty() && duty != Duty::Route {
        reader.contribute(Contribution::HolderGroup(group));
    }
    for node in &candidates {
        reader.put(cell::WatchIntervals(node.clone()), parsed.interval);
        reader.demand(cell::Gateway(node.clone()));
        reader.demand(cell::HolderUse(group, node.clone()));
    }
    if let (Duty::Route, [only]) = (duty, &candidates[..])
        && let Some(witness) = reader.read(cell::Witness(only.clone())).cloned()
    {
        reader.demand(cell::HolderUse(group, witness));
    }
    Some(Arc::new(HolderGroup {
        owner: owner(&row),
        needs_route: duty == Duty::Route || !addresses.iter().all(|it| is_on_a_subnet(reader, *it)),
        duty,
        addresses,
        candidates,
    }))
}

/// Returns the node after a candidate, in the order of their names. Without its watch, nothing
/// would tell a dead candidate from one that only the controller cannot reach.
pub(crate) fn witness(reader: &mut Reader<'_>, candidate: NodeName) -> Option<NodeName> {
    let others = reader.each(cell::Nodes).filter(|it| **it != candidate);
    others.min_by_key(|it| **it < candidate).cloned()
}

/// Returns the group of a router that has candidates (`edge/gateway_port.rs`).
/// A single candidate needs no watch.
fn of_router(reader: &mut Reader<'_>, router: Uuid) -> Option<Arc<HolderGroup>> {
    let candidates = split(reader, router)?;
    if candidates.nodes.len() > 1 {
        reader.contribute(Contribution::HolderGroup(router));
        for node in &candidates.nodes {
            reader.put(cell::WatchIntervals(node.clone()), candidates.interval);
            reader.demand(cell::Gateway(node.clone()));
        }
    }
    let mut others = reader.members(cell::GatewaysOf(router));
    others.retain(|it| *it != candidates.port);
    let mut addresses = Vec::new();
    for port in [candidates.port].into_iter().chain(others) {
        let networks = reader.read(cell::Connected(port)).cloned();
        addresses.extend(networks.unwrap_or_default().iter().map(|it| it.addr()));
    }
    Some(Arc::new(HolderGroup {
        owner: HolderGroup::ROUTER.to_owned() + reader.read(cell::DatapathName(router))?,
        duty: Duty::Gateway,
        needs_route: false,
        addresses,
        candidates: candidates.nodes.clone(),
    }))
}

/// Returns the group of an external port, which has no addresses (`network/topology/external.rs`).
fn of_external_port(reader: &mut Reader<'_>, uuid: Uuid) -> Option<Arc<HolderGroup>> {
    let candidates = reader.read(cell::ExternalNodes(uuid))?.to_vec();
    let port = reader.read(cell::SwitchPort(uuid)).cloned()?;
    for localport in reader.members(cell::LocalportsOf(port.switch)) {
        let group = localport_group(uuid, localport);
        reader.contribute(Contribution::HolderGroup(group));
    }
    let group = reader.read(cell::SwitchPortRow(uuid))?.ha_chassis_group?;
    let row = reader.read(cell::HaChassisGroupRow(group)).cloned()?;
    let ids = &row.external_ids;
    let interval = interval(reader, ids, |reader, message| report(reader, &row, message));
    for node in &candidates {
        reader.put(cell::WatchIntervals(node.clone()), interval);
        reader.demand(cell::Gateway(node.clone()));
    }
    Some(Arc::new(HolderGroup {
        owner: format!("port {}", port.name),
        duty: Duty::Gateway,
        needs_route: false,
        addresses: Vec::new(),
        candidates,
    }))
}

/// Returns the UUID that numbers the OpenFlow group between an external port and a localport.
pub(crate) fn localport_group(external: Uuid, localport: Uuid) -> Uuid {
    Uuid::new_v5(&external, localport.as_bytes())
}

/// Requests the number of a gateway.
pub(crate) fn gateway(reader: &mut Reader<'_>, node: NodeName) {
    reader.contribute(Contribution::Gateway(id_of(&node)));
}

/// Returns how other nodes watch a gateway: at the shortest interval of its groups.
pub(crate) fn watch(reader: &mut Reader<'_>, gateway: NodeName) -> Option<Watch> {
    let number = *reader.read(cell::GatewayNumber(id_of(&gateway)))?;
    Some(Watch {
        number: number.try_into().ok()?,
        interval: reader.each(cell::WatchIntervals(gateway)).next().copied(),
    })
}

/// Gives a node the group that chooses the holder, and a watch for each candidate.
pub(crate) fn use_on(reader: &mut Reader<'_>, group: Uuid, user: NodeName) {
    let Some(resolved) = reader.read(cell::HolderGroup(group)).cloned() else {
        return;
    };
    watch_from(reader, &user, &resolved.candidates);
    if resolved.duty != Duty::Route {
        reader.demand(cell::CompiledUnit(Unit::Holder(group, user)));
    }
}

/// Makes all nodes of a domain watch these gateways. Other nodes then show which of two candidates
/// has lost its tunnel.
pub(crate) fn watch_in_domain(reader: &mut Reader<'_>, component: Uuid, gateways: &[NodeName]) {
    for node in gateways {
        reader.put(cell::GatewaysOfDomain(component), node.clone());
    }
    reader.demand(cell::DomainWatches(component));
}

/// Gives a node a watch for each of these gateways.
pub(crate) fn watch_from(reader: &mut Reader<'_>, user: &NodeName, gateways: &[NodeName]) {
    for gateway in gateways {
        reader.put(cell::WatchedBy(user.clone()), gateway.clone());
        reader.demand(cell::CompiledUnit(Unit::Watch(
            user.clone(),
            gateway.clone(),
        )));
    }
    reader.demand(cell::Watches(user.clone()));
}

/// Lists the watches of a node, for which the controller creates ports.
pub(crate) fn watches(reader: &mut Reader<'_>, user: NodeName) -> Arc<Watches> {
    let gateways = reader.members(cell::WatchedBy(user.clone())).into_iter();
    let watches = gateways.filter_map(|gateway| {
        let mut watch = *reader.read(cell::Watch(gateway.clone()))?;
        watch.interval = watch.interval.filter(|_| gateway != user);
        Some((gateway, watch))
    });
    Arc::new(watches.collect())
}

/// Returns where a node answers for an address. `None` if its host is not attached, or does not
/// pass requests for the address to the switch.
pub(crate) fn outlet(reader: &mut Reader<'_>, node: &NodeName, address: IpAddr) -> Option<Outlet> {
    let host = reader.first(cell::HostsAt(node.clone()))?;
    Some(Outlet {
        host: reader.read(cell::Place(host))?.ofport,
        uplink: reader.read(cell::Uplinks(node.clone()))?.of(address)?,
    })
}

/// Returns whether a group gets an address. If another group wins it, reports that.
fn has_won(reader: &mut Reader<'_>, row: &nb::HaChassisGroup, address: IpAddr) -> bool {
    let winner = reader.first(cell::HolderClaims(address));
    let Some(rival) = winner.filter(|winner| *winner != row.uuid) else {
        return true;
    };
    let rival = reader.read(cell::HaChassisGroupRow(rival));
    let rival = rival.map_or_else(String::new, |it| it.name.clone());
    let message = format!("the group {rival:?} has {address} too; remove it from one of them");
    report(reader, row, message);
    false
}

/// The priority and the name of a listed node.
pub(crate) type Member = (Reverse<i64>, String);

/// Returns the members of a group.
pub(crate) fn members(reader: &mut Reader<'_>, row: &nb::HaChassisGroup) -> Vec<Member> {
    let members = row.ha_chassis.iter().filter_map(|member| {
        let member = reader.read(cell::HaChassisRow(*member))?;
        Some((Reverse(member.priority), member.chassis_name.clone()))
    });
    members.collect()
}

/// Returns the known nodes among these members, the preferred one first, and the first name of an
/// unknown one.
fn rank(
    reader: &mut Reader<'_>,
    mut members: Vec<Member>,
    report: impl Fn(&mut Reader<'_>, String),
) -> (Vec<NodeName>, Option<String>) {
    members.sort();
    if members.len() > CANDIDATES_MAX {
        let message = format!("only the first {CANDIDATES_MAX} nodes are candidates; list fewer");
        report(reader, message);
    }
    let (mut nodes, mut unknown) = (Vec::new(), None);
    for (_, name) in members.into_iter().take(CANDIDATES_MAX) {
        match known(reader, &name).map(NodeName::from) {
            Some(node) if nodes.contains(&node) => {}
            Some(node) => nodes.push(node),
            None => unknown = unknown.or(Some(name)),
        }
    }
    (nodes, unknown)
}

/// Returns the known nodes among these members, the preferred one first. Reports an unknown member,
/// unless none is known.
pub(crate) fn ranked(
    reader: &mut Reader<'_>,
    members: Vec<Member>,
    report: impl Fn(&mut Reader<'_>, String),
) -> Vec<NodeName> {
    let (nodes, unknown) = rank(reader, members, &report);
    if let Some(name) = unknown.filter(|_| !nodes.is_empty()) {
        let message = format!("{name:?} is left out: no such node is known; correct the name");
        report(reader, message);
    }
    nodes
}

/// Returns up to `count` spares of a group that can hold its addresses. A *spare* is a node in
/// `weft-spares`, which may replace a member that lacks the network of an address.
fn spares(
    reader: &mut Reader<'_>,
    row: &nb::HaChassisGroup,
    (addresses, duty): (&[IpAddr], Duty),
    count: usize,
) -> Vec<NodeName> {
    let names = row.external_ids.get(SPARES).map_or("", String::as_str);
    let able = names.split(' ').take(CANDIDATES_MAX).flat_map(|name| {
        let mut node = Vec::from_iter(known(reader, name).map(NodeName::from));
        for address in addresses {
            keep_able(reader, row, (*address, duty), &mut node);
        }
        node
    });
    able.take(count).collect()
}

/// Removes the candidates that clients would not reach at an address. If any node has a subnet with
/// the address, the clients are there, and all candidates need that subnet too, unless routers
/// send them the packets. Returns a message for each node that lacks the network.
fn keep_able(
    reader: &mut Reader<'_>,
    row: &nb::HaChassisGroup,
    (address, duty): (IpAddr, Duty),
    candidates: &mut Vec<NodeName>,
) -> Vec<String> {
    let mut faults = Vec::new();
    let is_on_a_subnet = duty != Duty::Route && is_on_a_subnet(reader, address);
    candidates.retain(|node| {
        if reader.read(cell::Uplinks(node.clone())) == Some(&Uplinks::Unknown) {
            return true;
        }
        // The node's own status reports a missing host.
        if reader.is_empty(cell::HostsAt(node.clone())) {
            return false;
        }
        let reason = match outlet(reader, node, address) {
            Some(outlet) if !outlet.uplink.has_link => {
                "its interface in the subnet of that address has no link"
            }
            Some(outlet) if outlet.uplink.is_connected || !is_on_a_subnet => return true,
            Some(_) => NO_SUBNET,
            None => {
                "its set-up passes no packets for that address to the switch; \
                 wait for the next one, or read its log: --external-cidr must have the address"
            }
        };
        let owner = owner(row);
        faults.push(format!("{node} cannot hold {address} of {owner}: {reason}"));
        false
    });
    faults
}

fn is_on_a_subnet(reader: &mut Reader<'_>, address: IpAddr) -> bool {
    let mut networks = reader.each(cell::ConnectedUplinks);
    networks.any(|it| it.contains(&address))
}

fn owner(row: &nb::HaChassisGroup) -> String {
    let ids = &row.external_ids;
    if let Some(name) = ids.get(EGRESS_IP) {
        return format!("EgressIP {name}");
    }
    match (ids.get(keys::NAMESPACE), ids.get(keys::SERVICE)) {
        (Some(namespace), Some(service)) => format!("Service {namespace}/{service}"),
        _ => format!("HA_Chassis_Group {}", row.name),
    }
}

fn is_unicast(address: IpAddr) -> bool {
    let is_broadcast = matches!(address, IpAddr::V4(address) if address.is_broadcast());
    !(address.is_unspecified() || address.is_multicast() || address.is_loopback() || is_broadcast)
}

/// Returns the UUID under which a gateway requests its number.
fn id_of(gateway: &NodeName) -> Uuid {
    RowId::<nb::HaChassis>::derived(gateway.as_str()).uuid()
}

fn report(reader: &mut Reader<'_>, row: &nb::HaChassisGroup, message: String) {
    reader.diagnose(Diagnostic::of(row, &row.name, "external_ids", message));
}

/// The default. At 100 ms, a switch that takes 100,000 flows is mistaken for a dead one.
const INTERVAL_MS: u64 = 200;
const INTERVALS_MS: RangeInclusive<u64> = 50..=10_000;
const ADDRESSES_MAX: usize = 1_000;
const CANDIDATES_MAX: usize = 32;
const NO_SUBNET: &str = "it has no interface in the subnet of that address; select only nodes that have one, in the L2Advertisement or by their labels";
