//! Parses `Load_Balancer` rows, and finds the switches and routers that list them.
//!
//! ```text
//!   switch ─▶ set ─▶ groups ─▶ load balancers ─▶ virtual addresses
//! ```
//!
//! Switches that list the same load balancers and groups form one *set*. Flows exist once for each
//! set, not for each switch. A set is identified by the listed rows, not by their contents, so a
//! load balancer that joins a group changes no switch. A router counts as a set of its own.
//!
//! Each load balancer *claims* its virtual addresses in the sets that list it. If two claim the
//! same one, the first gets it there.
//!
//! Must not: ignore the valid parts of a row because another part is invalid.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::{Backend, HashField};
use weft_schema::internal::{SERVICE_NETWORKS, SOURCE_RANGES, Viewed, held};
use weft_schema::keys;
use weft_schema::service::Placement;

use crate::cells::cell::{self, Contribution, Holder, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::node::NodeName;
use crate::network::topology::residence;
use crate::output::compilation::unit::Unit;
use crate::service::balancer::model::{
    Balancer, BalancerGroups, Protocol, Responder, Variant, Vip, VirtualAddress, set_of_row,
};
use crate::service::health_check::CheckRows;

/// Requests a number for a set.
pub(crate) fn set(reader: &mut Reader<'_>, set: Uuid) {
    reader.contribute(Contribution::Set(set));
}

/// The set of a switch.
pub(crate) fn set_of(reader: &mut Reader<'_>, switch: Uuid) -> Option<Uuid> {
    set_of_row(reader.read(cell::SwitchRow(switch))?)
}

/// Adds the nodes and routers of a switch to those of its set.
pub(crate) fn nodes(reader: &mut Reader<'_>, switch: Uuid) {
    let Some(set) = reader.read(cell::BalancerSetOf(switch)).copied() else {
        return;
    };
    let mut nodes = reader.members(cell::NodesOfSwitch(switch));
    nodes.extend(further_nodes(reader, switch));
    for node in nodes {
        reader.put(cell::NodesOfSet(set), node);
    }
    reader.demand(cell::SetNodes(set));
    // A switch is *open* if its ports may use addresses that they do not list, or have several.
    // Endpoints with such addresses need hairpin flows of their own.
    if !reader.is_empty(cell::UnlistedHosts(switch))
        || !reader.is_empty(cell::NodesUnguarded(switch))
        || !reader.is_empty(cell::PortsWithAliases(switch))
    {
        reader.put(cell::OpenSwitchesOf(set), switch);
    }
    for port in reader.members(cell::RouterPortsOn(switch)) {
        if let Some(router) = reader.read(cell::RouterPort(port)).map(|port| port.router) {
            reader.put(cell::RoutersOfSet(set), router);
        }
    }
}

/// Returns the nodes that balance for a switch although they have no port of it: the candidates of
/// its routers without a gateway port. Machines on its physical network send their requests there,
/// and such a router cannot balance them itself.
pub(super) fn further_nodes(reader: &mut Reader<'_>, switch: Uuid) -> BTreeSet<NodeName> {
    let mut nodes = BTreeSet::new();
    if reader.is_empty(cell::LocalnetsOf(switch)) {
        return nodes;
    }
    for port in reader.members(cell::RouterPortsOn(switch)) {
        let router = reader.read(cell::RouterPort(port)).map(|port| port.router);
        let candidates = router.and_then(|router| residence::split(reader, router));
        if let Some(chosen) = candidates.filter(|it| !it.is_listed) {
            nodes.extend(chosen.nodes.iter().cloned());
        }
    }
    nodes.retain(|node| !reader.contains(cell::NodesOfSwitch(switch), node.clone()));
    nodes
}

/// Adds the nodes of a set to those of all sets.
pub(crate) fn set_nodes(reader: &mut Reader<'_>, set: Uuid) {
    for node in reader.members(cell::NodesOfSet(set)) {
        reader.put(cell::NodesOfAnySet, node);
    }
}

/// Parses a row, and claims its virtual addresses in the sets that list it.
pub(crate) fn parse(reader: &mut Reader<'_>, balancer: Uuid) -> Option<Arc<Balancer>> {
    let row = reader.read(cell::BalancerRow(balancer)).cloned()?;
    let mut holders = reader.members(cell::HoldersOf(balancer));
    for group in reader.members(cell::GroupsOf(balancer)) {
        holders.extend(reader.each(cell::HoldersOfGroup(group)));
    }
    holders.sort_unstable();
    holders.dedup();
    let (mut sets, mut routers) = (Vec::new(), Vec::new());
    for holder in holders {
        match holder {
            Holder::Set(set) => sets.push(set),
            Holder::Router(router) => routers.push(router),
        }
    }
    let (placement, bad) = Placement::of(&Viewed::view(&row.options));
    for key in bad {
        let value = row.options.get(&key).unwrap_or_default();
        let message = format!(
            "{key}={value:?} is ignored; write addresses (for weft-insiders, networks) separated by spaces"
        );
        reader.diagnose(diagnostic(&row, "options", message));
    }
    let mut checks = CheckRows::read(reader, &row);
    for problem in std::mem::take(&mut checks.problems) {
        reader.diagnose(diagnostic(&row, "health_check", problem));
    }
    let is_set = |option| row.options.is_true(option);
    let parsed = Balancer {
        name: row.name.shared(),
        sets,
        routers,
        addresses: addresses(reader, &row, &checks),
        hairpin: hairpin(reader, &row),
        networks: networks(reader, &row),
        sources: sources(reader, &row),
        fields: fields(&row),
        rejects: is_set("reject"),
        affinity: affinity(reader, &row),
        placement,
        checked: checks.endpoints,
        skips_snat: is_set("skip_snat"),
        responder: responder(reader, &row),
    };
    for router in &parsed.routers {
        let unit = Unit::RouterBalancer(*router, balancer);
        reader.demand(cell::CompiledUnit(unit));
    }
    for VirtualAddress { vip, endpoints } in &parsed.addresses {
        for set in parsed.sets.iter().chain(&parsed.routers) {
            reader.put(cell::VipClaims(*set, *vip), balancer);
        }
        for router in &parsed.routers {
            for endpoint in endpoints.iter() {
                reader.put(cell::RepliesFrom(*router, endpoint.address), balancer);
            }
        }
        let mut variants = vec![Variant::All];
        if !parsed.placement.is_everywhere() {
            variants.push(Variant::Near);
        }
        variants.extend(parsed.routers.iter().copied().map(Variant::Router));
        for variant in variants {
            let groups = BalancerGroups::new(balancer, *vip, variant);
            let identities = groups.identities(endpoints.len());
            identities.for_each(|identity| reader.contribute(Contribution::Group(identity)));
        }
    }
    for address in &parsed.hairpin {
        for set in &parsed.sets {
            reader.put(cell::HairpinsOf(*set), *address);
        }
    }
    if !row.external_ids.contains_key(keys::OWNER) {
        for (endpoint, hairpin) in parsed.hairpins() {
            for set in parsed.sets.iter().filter(|_| endpoint != hairpin) {
                reader.put(cell::HairpinsTo(*set, endpoint), hairpin);
            }
        }
    }
    Some(Arc::new(parsed))
}

/// A diagnostic about a load balancer.
pub(crate) fn diagnostic(
    row: &held::LoadBalancer,
    column: &'static str,
    message: String,
) -> Diagnostic {
    Diagnostic::of(row, &row.name, column, message)
}

fn addresses(
    reader: &mut Reader<'_>,
    row: &held::LoadBalancer,
    checks: &CheckRows,
) -> Vec<VirtualAddress> {
    let protocol = Protocol::of(row);
    let mut all: BTreeMap<Vip, Arc<[Backend]>> = BTreeMap::new();
    for (key, value) in row.vips.iter() {
        let vip = match read_vip(key, protocol) {
            Ok(vip) => vip,
            Err(problem) => {
                let message = format!("virtual address {key:?} is ignored: {problem}");
                reader.diagnose(diagnostic(row, "vips", message));
                continue;
            }
        };
        let mut problems = Vec::new();
        let endpoints = endpoints(value, vip, &mut problems);
        for problem in problems {
            let message = format!("virtual address {key:?}: {problem}");
            reader.diagnose(diagnostic(row, "vips", message));
        }
        if all.contains_key(&vip) {
            let message = format!(
                "virtual address {key:?} is ignored: another key of the row is the same address; remove one of them"
            );
            reader.diagnose(diagnostic(row, "vips", message));
            continue;
        }
        all.insert(vip, checks.online(key, endpoints));
    }
    let address = |(vip, endpoints)| VirtualAddress { vip, endpoints };
    all.into_iter().map(address).collect()
}

/// `10.0.0.1:80`, `[fd00::1]:80`, or an address alone.
fn read_vip(text: &str, protocol: Protocol) -> Result<Vip, String> {
    let Backend { address, port } = read(text)?;
    let is_possible = !address.is_unspecified() && !address.is_multicast();
    match port {
        _ if !is_possible => Err(not_unicast(address)),
        Some(0) => Err(PORT_0.to_owned()),
        port => Ok(Vip {
            address,
            port: port.map(|port| (protocol, port)),
        }),
    }
}

fn not_unicast(address: IpAddr) -> String {
    format!("{address} is not a unicast address; use one")
}

fn read(text: &str) -> Result<Backend, String> {
    let bare = text
        .strip_prefix('[')
        .and_then(|text| text.strip_suffix(']'));
    let backend = |address, port| Backend { address, port };
    text.parse()
        .map(|address: SocketAddr| backend(address.ip(), Some(address.port())))
        .or_else(|_| {
            let address: Result<IpAddr, _> = bare.unwrap_or(text).parse();
            address.map(|address| backend(address, None))
        })
        .map_err(|_| {
            "this is not an address; write it like 10.0.0.1, 10.0.0.1:80, fd00::1 or [fd00::1]:80"
                .to_owned()
        })
}

/// Parses a list of endpoints, separated by commas. Endpoints that do not fit the virtual address
/// are ignored.
fn endpoints(text: &str, vip: Vip, problems: &mut Vec<String>) -> Arc<[Backend]> {
    let mut all = Vec::new();
    let texts = text.split(',').map(str::trim);
    for text in texts.filter(|text| !text.is_empty()) {
        let endpoint = read(text).and_then(|endpoint| fitting(endpoint, vip));
        match endpoint {
            Ok(endpoint) => all.push(endpoint),
            Err(problem) => problems.push(format!("endpoint {text:?} is ignored: {problem}")),
        }
    }
    all.sort_unstable();
    let count = all.len();
    all.dedup();
    if all.len() < count {
        problems
            .push("an endpoint is listed twice and counts once; remove the duplicate".to_owned());
    }
    if all.len() > ENDPOINTS_MAX {
        problems.push(format!(
            "only {ENDPOINTS_MAX} of the {} endpoints are used; list fewer",
            all.len()
        ));
        all.truncate(ENDPOINTS_MAX);
    }
    all.into()
}

fn fitting(endpoint: Backend, vip: Vip) -> Result<Backend, String> {
    let families = [endpoint.address, vip.address].map(|address| address.is_ipv4());
    match (endpoint.port, vip.port) {
        _ if families[0] != families[1] => {
            Err("one of the two addresses is IPv4, the other IPv6; use the same family".to_owned())
        }
        _ if endpoint.address.is_unspecified() || endpoint.address.is_multicast() => {
            Err(not_unicast(endpoint.address))
        }
        (Some(0), _) => Err(PORT_0.to_owned()),
        (None, Some(_)) => {
            Err("it has no port, but the virtual address has one; add it".to_owned())
        }
        (Some(_), None) => {
            Err("it has a port, but the virtual address has none; remove it".to_owned())
        }
        _ => Ok(endpoint),
    }
}

fn hairpin(reader: &mut Reader<'_>, row: &held::LoadBalancer) -> Vec<IpAddr> {
    let Some(text) = row.options.get("hairpin_snat_ip") else {
        return Vec::new();
    };
    let mut all: Vec<IpAddr> = Vec::new();
    for word in text.split([' ', ',']).filter(|word| !word.is_empty()) {
        let is_known = |address: IpAddr| {
            let mut same = all
                .iter()
                .filter(|known| known.is_ipv4() == address.is_ipv4());
            same.next().is_some()
        };
        match word.parse() {
            Ok(address) if !is_known(address) => all.push(address),
            _ => {
                let message = format!(
                    "hairpin_snat_ip={text:?}: {word:?} is ignored; write at most one IPv4 and one IPv6 address"
                );
                reader.diagnose(diagnostic(row, "options", message));
            }
        }
    }
    all.sort_unstable();
    all
}

fn networks(reader: &mut Reader<'_>, row: &held::LoadBalancer) -> Vec<IpNet> {
    let text = row.options.get(SERVICE_NETWORKS).unwrap_or_default();
    let parse = |word: &str| word.parse().map(|network: IpNet| network.trunc());
    let networks: Result<_, _> = text.split_whitespace().map(parse).collect();
    networks.unwrap_or_else(|_| {
        let message =
            format!("{SERVICE_NETWORKS}={text:?} is ignored; write networks separated by spaces");
        reader.diagnose(diagnostic(row, "options", message));
        Vec::new()
    })
}

/// Parses the networks of admitted clients. An invalid one is left out, so it admits no client.
fn sources(reader: &mut Reader<'_>, row: &held::LoadBalancer) -> Option<Vec<IpNet>> {
    let mut networks = Vec::new();
    for word in row.options.get(SOURCE_RANGES)?.split_whitespace() {
        match word.parse() {
            Ok(network) => networks.push(network),
            Err(_) => {
                let message = format!(
                    "{SOURCE_RANGES}: {word:?} admits no client; write networks separated by spaces"
                );
                reader.diagnose(diagnostic(row, "options", message));
            }
        }
    }
    Some(IpNet::aggregate(&networks))
}

fn affinity(reader: &mut Reader<'_>, row: &held::LoadBalancer) -> Option<NonZeroU16> {
    let text = row.options.get("affinity_timeout")?;
    let seconds = text.parse::<u16>();
    if seconds.is_err() {
        let message = format!(
            "affinity_timeout={text:?} is ignored, so clients do not keep their endpoint; write seconds, up to 65535"
        );
        reader.diagnose(diagnostic(row, "options", message));
    }
    // 0 turns affinity off.
    seconds.ok().and_then(NonZeroU16::new)
}

fn responder(reader: &mut Reader<'_>, row: &held::LoadBalancer) -> Responder {
    match row.options.get("neighbor_responder") {
        None | Some("reachable") => Responder::Reachable,
        Some("all") => Responder::All,
        Some("none") => Responder::None,
        Some(other) => {
            let message = format!(
                "neighbor_responder={other:?} is unknown, so reachable applies; write reachable, all or none"
            );
            reader.diagnose(diagnostic(row, "options", message));
            Responder::Reachable
        }
    }
}

fn fields(row: &held::LoadBalancer) -> Vec<HashField> {
    let (source, destination) = match Protocol::of(row) {
        Protocol::Tcp => (HashField::TcpSrc, HashField::TcpDst),
        Protocol::Udp => (HashField::UdpSrc, HashField::UdpDst),
        Protocol::Sctp => (HashField::SctpSrc, HashField::SctpDst),
    };
    let field = |name| match name {
        "eth_src" => Some(HashField::EthSrc),
        "eth_dst" => Some(HashField::EthDst),
        "ip_src" | "ipv6_src" => Some(HashField::IpSrc),
        "ip_dst" | "ipv6_dst" => Some(HashField::IpDst),
        "tp_src" => Some(source),
        "tp_dst" => Some(destination),
        _ => None,
    };
    let mut fields: Vec<HashField> = row.selection_fields.iter().filter_map(field).collect();
    fields.sort();
    fields.dedup();
    fields
}

/// Problem of an address with port 0.
const PORT_0: &str = "port 0 is invalid; use one from 1 to 65535";
/// Two full levels of groups, half filled, because a hash distributes endpoints unevenly.
const ENDPOINTS_MAX: usize = BalancerGroups::BUCKETS * BalancerGroups::BUCKETS_MEAN;

#[cfg(test)]
mod tests;
