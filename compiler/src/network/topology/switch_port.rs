//! Parses switch ports.
//!
//! A port *claims* its MACs, IP addresses and VLAN tag, and keeps those for which it has the first
//! claim (`claims.rs`). So if two ports list the same address, exactly one of them gets it.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::Mac;
use weft_schema::internal::{PortRow, cover};
use weft_schema::keys;

use super::listed::listed_twice;
use super::{claims, neighbour, router_port};
use crate::cells::cell::{self, Obstacle, Reader};
use crate::diagnostic::Diagnostic;
use crate::guest::live_migration;
use crate::network::model::address::{self, Address, Security};
use crate::network::model::{
    Derived, Localnet, Nest, PortKind, ProbeOptions, RareSettings, SwitchPort,
};

/// A diagnostic about a switch port.
pub(crate) fn diagnostic(row: &PortRow, column: &'static str, message: String) -> Diagnostic {
    Diagnostic::of(row, &row.name, column, message)
}

/// Parses a row, and claims its MACs and addresses. Returns `None` for a port that is ignored, for
/// one of type `router`, and for a nested port if another port has its tag.
pub(crate) fn parse(reader: &mut Reader<'_>, port: Uuid) -> Option<Arc<SwitchPort>> {
    let row = reader.read(cell::SwitchPortRow(port)).cloned()?;
    let switch = reader.first(cell::SwitchesOf(port))?;
    let name: Arc<str> = row.name.shared();
    if reader.first(cell::SwitchPortsNamed(Arc::clone(&name))) != Some(port) {
        let message =
            format!("the port is ignored: another one is also named {name:?}; rename one");
        reader.diagnose(diagnostic(&row, "name", message));
        return None;
    }
    listed_twice(
        reader,
        cell::SwitchesOf(port),
        "ports",
        &format_args!("port {name:?}"),
    );
    if row.enabled == Some(false) {
        return None;
    }
    let kind = kind(reader, &row)?;
    let localnet = match kind {
        PortKind::Localnet => localnet(reader, &row),
        _ => None,
    };
    if kind == PortKind::Localnet && localnet.is_none() {
        return None;
    }
    let nest = match nest(&row) {
        Ok(nest) => nest,
        Err(message) => {
            reader.diagnose(diagnostic(&row, "tag", message));
            return None;
        }
    };
    if let Some(nest) = &nest
        && reader.is_empty(cell::SwitchPortsNamed(Arc::clone(&nest.parent)))
    {
        let message = format!(
            "the parent port {:?} does not exist; create it, or correct the name",
            nest.parent
        );
        reader.diagnose(diagnostic(&row, "parent_name", message));
    }
    let rare = RareSettings {
        other_security: Vec::new(),
        nest,
        localnet,
        probes: probes(reader, &row),
        peers: networks(reader, &row, keys::PEERS),
        askers: networks(reader, &row, keys::ASKERS).unwrap_or_default(),
        activation: live_migration::row::activation(reader, &row),
    };
    if kind == PortKind::Router {
        reader.put(cell::SwitchOfPassive(port), switch);
        return None;
    }
    let mut parsed = SwitchPort {
        kind,
        name,
        switch,
        addresses: Box::default(),
        takes_unknown: false,
        is_held_to_own: false,
        is_host: row.options.is_true(keys::HOST),
        is_covered: kind == PortKind::Interface && rare.nest.is_none() && cover::is_beside(&row),
        rare: rare.boxed(),
    };
    let has_bare_mac = read_addresses(reader, &row, &mut parsed);
    parsed.set_security(read_security(reader, &row));
    note_aliases(reader, port, &parsed);
    let has_unlisted_hosts =
        kind == PortKind::Virtual || has_bare_mac || parsed.has_unlisted_addresses();
    // A parent may also list the address of a virtual port, which is no conflict.
    if kind != PortKind::Virtual {
        claims::claim(reader, port, &parsed);
    }
    let Some(owned) = claims::without_losses(reader, &row, parsed) else {
        reader.put(cell::SwitchOfPassive(port), switch);
        return None;
    };
    if owned.localnet.is_some() {
        reader.put(cell::Obstacles(switch), Obstacle::PhysicalNetwork);
        reader.put(cell::LocalnetsOf(switch), port);
    } else if has_unlisted_hosts && kind != PortKind::Localport {
        neighbour::of_port(reader, switch, port);
    }
    Some(Arc::new(owned))
}

fn kind(reader: &mut Reader<'_>, row: &PortRow) -> Option<PortKind> {
    match row.kind.as_str() {
        "" => Some(PortKind::Interface),
        "localport" => Some(PortKind::Localport),
        "external" => Some(PortKind::External),
        "virtual" => Some(PortKind::Virtual),
        "router" => {
            check_peer(reader, row);
            Some(PortKind::Router)
        }
        "localnet" => Some(PortKind::Localnet),
        // `unserved_type` reports this once for all ports of the type.
        _ => None,
    }
}

/// Returns true if ports of a type are not supported.
pub(super) fn is_unserved(kind: &str) -> bool {
    !["", "router", "localnet", "localport", "virtual", "external"].contains(&kind)
}

/// Adds one warning for all ports of an unsupported type. It names none of them, so it does not
/// change while such ports are added and removed.
pub(crate) fn unserved_type(reader: &mut Reader<'_>, kind: Arc<str>) {
    let why = match TYPES_TO_COME.contains(&&*kind) {
        true => "is not supported yet",
        false => "is unknown",
    };
    reader.diagnose(Diagnostic {
        table: "Logical_Switch_Port",
        uuid: Uuid::nil(),
        name: String::new(),
        column: "type",
        message: format!(
            "type {kind:?} {why}, so its ports are ignored; ovn-nbctl find Logical_Switch_Port type={kind} lists them"
        ),
    });
}

/// Parses `options` and `tag` of a localnet port. `tag_request` is used if `tag` is not set.
fn localnet(reader: &mut Reader<'_>, row: &PortRow) -> Option<Localnet> {
    if row
        .options
        .get(keys::NETWORK_NAME)
        .is_none_or(str::is_empty)
    {
        let message = format!(
            "the port is ignored: options:{} is missing; set it to the name of a physical network in the nodes' external_ids:{}",
            keys::NETWORK_NAME,
            keys::OVN_BRIDGE_MAPPINGS
        );
        reader.diagnose(diagnostic(row, "options", message));
        return None;
    }
    let tag = row.tag.or(row.tag_request).filter(|tag| *tag != 0);
    let vlan = tag.map(u16::try_from).transpose().ok();
    let Some(vlan) = vlan.filter(|vlan| vlan.is_none_or(|vlan| vlan <= 4095)) else {
        let message = format!(
            "the port is ignored: tag {} is out of range; use one from 1 to 4095",
            tag.unwrap_or_default()
        );
        reader.diagnose(diagnostic(row, "tag", message));
        return None;
    };
    let ethertype = match row.options.get(ETHERTYPE) {
        // Older versions of OVN misspell the names.
        None | Some("802.1q" | "802.11q") => 0x8100,
        Some("802.1ad" | "802.11ad") => 0x88a8,
        Some(other) => {
            let message = format!(
                "options:{ETHERTYPE}={other:?} is unknown, so 802.1q applies; write 802.1q or 802.1ad"
            );
            reader.diagnose(diagnostic(row, "options", message));
            0x8100
        }
    };
    Some(Localnet { vlan, ethertype })
}

/// Parses `parent_name` and `tag` of a port that is nested in another port's interface. If `tag` is
/// not set yet, a `tag_request` other than 0 is used, because allocation would assign exactly that.
fn nest(row: &PortRow) -> Result<Option<Nest>, String> {
    let parent = row.parent_name.as_deref().filter(|name| !name.is_empty());
    let Some(parent) = parent.filter(|_| row.kind.is_empty()) else {
        return Ok(None);
    };
    let tag = row.tag.or(row.tag_request.filter(|tag| *tag != 0));
    let tag = tag
        .and_then(|tag| u16::try_from(tag).ok())
        .filter(|tag| (1..=4095).contains(tag))
        .ok_or_else(|| {
            format!(
                "the port is ignored: it is nested in {parent:?} and needs a tag from 1 to 4095"
            )
        })?;
    let parent = Arc::from(parent);
    Ok(Some(Nest { parent, tag }))
}

/// Reports a port of type `router` that names no router port, or one that is already joined to
/// another port.
fn check_peer(reader: &mut Reader<'_>, row: &PortRow) {
    let peer = row.options.get(keys::ROUTER_PORT);
    let message = match peer {
        None => {
            "the port is joined to no router: options:router-port is missing; set it to the name of a router port".to_owned()
        }
        Some(peer) => {
            let peer: Arc<str> = Arc::from(peer);
            let first = router_port::switch_sides(reader, &peer).into_iter().next();
            match first {
                _ if reader.is_empty(cell::RouterPortsNamed(Arc::clone(&peer))) => format!(
                    "the port is joined to no router: options:router-port names {peer:?}, which does not exist; create it, or correct the name"
                ),
                Some((_, port, name)) if port != row.uuid => format!(
                    "the port is joined to no router: options:router-port names {peer:?}, which is already joined to port {name:?}; \
                     remove one of the two ports"
                ),
                _ => return,
            }
        }
    };
    reader.diagnose(diagnostic(row, "options", message));
}

/// Parses the column `addresses` into `parsed`. Returns true if a MAC has no IP addresses.
fn read_addresses(reader: &mut Reader<'_>, row: &PortRow, parsed: &mut SwitchPort) -> bool {
    let mut has_bare_mac = false;
    let mut addresses = Vec::with_capacity(row.addresses.len());
    for text in row.addresses.iter() {
        let mut report = |message| reader.diagnose(diagnostic(row, "addresses", message));
        match address::parse(text, &mut report) {
            Ok(Address::Known(mac, ips)) => {
                has_bare_mac |= text.split_whitespace().count() == 1;
                add(&mut addresses, mac, ips);
            }
            Ok(Address::Unknown) => parsed.takes_unknown = !parsed.kind.is_placeless(),
            Ok(Address::Dynamic) => {
                let handed_out = row.dynamic_addresses.as_deref();
                let handed_out = handed_out.map(|text| address::parse(text, &mut |_| {}));
                if let Some(Ok(Address::Known(mac, ips))) = handed_out {
                    has_bare_mac |= ips.is_empty();
                    add(&mut addresses, mac, ips);
                }
            }
            Ok(Address::Router) => {
                let message =
                    r#""router" is ignored; only a port of type "router" can have it"#.to_owned();
                reader.diagnose(diagnostic(row, "addresses", message));
            }
            Err(message) => reader.diagnose(diagnostic(row, "addresses", message)),
        }
    }
    for (_, ips) in &mut addresses {
        ips.sort();
        ips.dedup();
    }
    addresses.sort();
    parsed.addresses = addresses.into();
    has_bare_mac
}

fn add(addresses: &mut Vec<(Mac, Vec<IpAddr>)>, mac: Mac, ips: Vec<IpAddr>) {
    match addresses.iter_mut().find(|(known, _)| *known == mac) {
        Some((_, known)) => known.extend(ips),
        None => addresses.push((mac, ips)),
    }
}

/// Parses an option with a list of networks. Returns `None` if the row does not have the option.
/// Invalid entries are reported and left out.
fn networks(reader: &mut Reader<'_>, row: &PortRow, option: &str) -> Option<Vec<IpNet>> {
    let mut networks = Vec::new();
    for word in row.options.get(option)?.split_whitespace() {
        match word.parse() {
            Ok(network) => networks.push(network),
            Err(_) => {
                let message =
                    format!("{option}: {word:?} is ignored; write a network such as 10.0.0.0/24");
                reader.diagnose(diagnostic(row, "options", message));
            }
        }
    }
    Some(networks)
}

/// Parses the option for probes of a host.
fn probes(reader: &mut Reader<'_>, row: &PortRow) -> Option<Arc<ProbeOptions>> {
    let text = row.options.get(keys::HOST_PROBES)?;
    let parsed = ProbeOptions::parse(text);
    if parsed.is_none() {
        let message = format!(
            "{}: {text:?} is ignored; write a range of ports and source addresses, such as 30000-32767 10.131.255.255",
            keys::HOST_PROBES
        );
        reader.diagnose(diagnostic(row, "options", message));
    }
    parsed.map(Arc::new)
}

/// Records the addresses of a port that may use several, for hairpins of load balancers.
fn note_aliases(reader: &mut Reader<'_>, uuid: Uuid, port: &SwitchPort) {
    let secured = port.other_security.iter().flat_map(|it| &it.networks);
    let secured = secured.filter(|it| it.prefix_len() == it.max_prefix_len());
    let all = || {
        port.ips()
            .map(|it| it.1)
            .chain(secured.clone().map(ipnet::IpNet::addr))
    };
    for ip in all().filter(|_| port.kind == PortKind::Interface) {
        let has_several = all().any(|other| other != ip && other.is_ipv4() == ip.is_ipv4());
        if has_several || port.may_have_others() {
            reader.put(cell::PortsWithAlias(port.switch, ip), uuid);
            reader.put(cell::PortsWithAliases(port.switch), uuid);
        }
    }
}

fn read_security(reader: &mut Reader<'_>, row: &PortRow) -> Vec<Security> {
    let mut security = Vec::with_capacity(row.port_security.len());
    for text in row.port_security.iter() {
        match address::parse_security(text) {
            Ok(entries) => security.extend(entries),
            Err(message) => reader.diagnose(diagnostic(row, "port_security", message)),
        }
    }
    security.sort();
    if security.is_empty() && !row.port_security.is_empty() {
        // No entry could be parsed, and an empty list would switch port security off. Fail closed
        // by allowing only the zero MAC, which no port has.
        security.push(Security::default());
    }
    security
}

/// Returns a port's addresses if it can use the shared flows for derived ports, which have the same
/// number in their MAC and IP addresses. No port of a switch with a physical network can, because
/// the path to it differs from node to node.
pub(crate) fn derived_port(reader: &mut Reader<'_>, port: &SwitchPort) -> Option<Derived> {
    let is_shared = reader.options().derived_ports
        && !port.is_covered
        && reader.is_empty(cell::LocalnetsOf(port.switch));
    is_shared.then(|| port.derived()).flatten()
}

/// Types of ovn-nb(5) that are not supported yet.
const TYPES_TO_COME: &[&str] = &["l2gateway", "remote", "switch", "vtep", "l3gateway"];
/// OVN's option for the kind of VLAN tag on a localnet port.
const ETHERTYPE: &str = "ethtype";
