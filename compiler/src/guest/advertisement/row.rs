//! Parses `Logical_Router_Port.ipv6_ra_configs`, and finds the advertisements of each switch.
//!
//! A malformed key is reported and left out. All lifetimes are as long as they can be, as in OVN,
//! so hosts keep their addresses and routes while no controller runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use etherparse::icmpv6::{PrefixInformation, RouterAdvertisementHeader};
use ipnet::{IpNet, Ipv6Net};
use uuid::Uuid;
use weft_schema::keys;

use super::model::Advertisement;
use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::guest::dhcp::value::{addresses6, domains, flag, ignored, number, words};
use crate::network::model::{Link, ParsedRouterPort};
use crate::network::topology::owns_mac;
use crate::output::compilation::unit::Unit;

/// Returns the advertisement of a router port, and adds the port to those of its switch.
pub(crate) fn parse(reader: &mut Reader<'_>, uuid: Uuid) -> Option<Arc<Advertisement>> {
    let row = reader.read(cell::RouterPortRow(uuid)).cloned()?;
    let port = reader.read(cell::ParsedRouterPort(uuid)).cloned()?;
    let advertisement = read(&row.ipv6_ra_configs, &port, &mut |message| {
        reader.diagnose(Diagnostic::of(&*row, &row.name, "ipv6_ra_configs", message));
    })?;
    if let Link::Switch { switch, .. } = port.link
        && owns_mac(reader, uuid, &port.link, port.mac)
    {
        reader.put(cell::AdvertisersOn(switch), uuid);
        reader.demand(cell::Advertisers(switch));
    }
    Some(Arc::new(advertisement))
}

/// Returns the router ports that advertise on a switch, and demands the flows of its ports.
pub(crate) fn of_switch(reader: &mut Reader<'_>, switch: Uuid) -> Option<Arc<[Uuid]>> {
    let mut ports = reader.by_precedence(cell::AdvertisersOn(switch));
    // The engine keeps a value while another one reads or demands it. The ports' flows read this
    // result, so if it still demanded them, neither would ever be dropped.
    if ports.is_empty() {
        return None;
    }
    let row = reader.read(cell::SwitchRow(switch)).cloned()?;
    for port in &row.ports {
        reader.demand(cell::CompiledUnit(Unit::Solicitations(*port)));
    }
    if ports.len() > ROUTERS_MAX {
        let message = format!(
            "only {ROUTERS_MAX} of its routers send advertisements; clear ipv6_ra_configs of the others"
        );
        reader.diagnose(Diagnostic::of(&*row, &row.name, "ports", message));
    }
    ports.truncate(ROUTERS_MAX);
    ports.sort_unstable();
    Some(ports.into())
}

fn read(
    configs: &BTreeMap<String, String>,
    port: &ParsedRouterPort,
    report: &mut dyn FnMut(String),
) -> Option<Advertisement> {
    let mode = configs.get("address_mode").map(String::as_str);
    let Some(mode @ ("slaac" | STATEFUL | STATELESS)) = mode else {
        report(format!(
            "the port sends no advertisements; set address_mode to slaac, {STATEFUL} or {STATELESS}"
        ));
        return None;
    };
    if !port.networks.iter().any(|it| it.addr().is_ipv6()) {
        report("the port sends no advertisements; add an IPv6 network to it".to_owned());
        return None;
    }
    let mut values = BTreeMap::new();
    for (key, text) in configs {
        match convert(key, text) {
            Ok(value) => drop(values.insert(key.as_str(), value)),
            Err(remedy) => report(ignored(key, text, &remedy)),
        }
    }
    let value = |key| values.get(key).map_or(&[][..], Vec::as_slice);
    let header = RouterAdvertisementHeader {
        cur_hop_limit: u8::MAX,
        managed_address_config: mode == STATEFUL,
        other_config: mode == STATELESS,
        router_lifetime: u16::MAX,
    };
    let [hops, flags, high, low] = header.to_bytes();
    let flags = flags | value("router_preference").first().unwrap_or(&0);
    let prefixes = port.networks.iter().filter_map(|it| prefix(*it, mode));
    let parts = [option(SOURCE_MAC, &[&port.mac.0]), value("mtu").to_vec()].into_iter();
    let more = ["rdnss", "dnssl", "route_info"].map(|key| value(key).to_vec());
    let mut options = Vec::new();
    for part in parts.chain(prefixes).chain(more) {
        match options.len().saturating_add(part.len()) <= Advertisement::OPTIONS_MAX {
            true => options.extend(part),
            false => {
                let remedy = "use fewer networks, routes or names";
                report(format!("some options do not fit into 1280 bytes; {remedy}"));
                break;
            }
        }
    }
    let seconds = |key| value(key).try_into().ok().map(u16::from_be_bytes);
    let interval = interval(seconds("min_interval"), seconds("max_interval"));
    Some(Advertisement {
        mac: port.mac,
        interval: keys::is_true(configs, "send_periodic").then_some(interval),
        header: [hops, flags, high, low],
        options,
    })
}

/// Converts the value of a key to its options, or else to its bytes. The error is the remedy.
fn convert(key: &str, text: &str) -> Result<Vec<u8>, String> {
    let of_dns = |kind, list: Vec<u8>| match list.is_empty() {
        true => Vec::new(),
        false => option(kind, &[&[0, 0], &FOR_EVER, &list]),
    };
    match key {
        "address_mode" => Ok(Vec::new()),
        "send_periodic" => flag(text),
        "min_interval" | "max_interval" => number::<0, 0xffff>(text),
        "router_preference" => Ok(vec![preference(text).ok_or("write HIGH, MEDIUM or LOW")?]),
        // ovn-nb(5): less than the smallest MTU of IPv6 means none.
        "mtu" if number::<0, 1279>(text).is_ok() => Ok(Vec::new()),
        "mtu" => Ok(option(MTU, &[&[0; 4], &number::<0, 0xffff>(text)?])),
        "rdnss" => Ok(of_dns(DNS_SERVERS, addresses6(text)?)),
        "dnssl" => Ok(of_dns(SEARCH_LIST, domains(text)?)),
        "route_info" => {
            let routes: Option<Vec<_>> = words(text).map(route).collect();
            let routes = routes.ok_or("write routes such as HIGH-fd01::/48,LOW-fd02::/64")?;
            Ok(routes.concat())
        }
        _ => Err("use a key that ovn-nb(5) lists".to_owned()),
    }
}

/// Returns the option for a network. `None` for IPv4 and link-local networks.
fn prefix(network: IpNet, mode: &str) -> Option<Vec<u8>> {
    let IpNet::V6(network) = network else {
        return None;
    };
    let information = PrefixInformation {
        prefix_length: network.prefix_len(),
        on_link: true,
        autonomous_address_configuration: mode != STATEFUL,
        valid_lifetime: u32::MAX,
        preferred_lifetime: u32::MAX,
        prefix: network.network().octets(),
    };
    (!network.addr().is_unicast_link_local()).then(|| information.to_bytes().to_vec())
}

/// Converts `HIGH-fd01::/48` to its option (RFC 4191 §2.3).
fn route(word: &str) -> Option<Vec<u8>> {
    let (level, network) = word.split_once('-')?;
    let network: Ipv6Net = network.parse().ok()?;
    let start = [network.prefix_len(), preference(level)?];
    let octets = network.network().octets();
    let significant = octets.get(..network.prefix_len().div_ceil(8).into())?;
    Some(option(ROUTE, &[&start, &FOR_EVER, significant]))
}

/// Returns the bits of a preference, in their place among the flags (RFC 4191 §2.1).
fn preference(word: &str) -> Option<u8> {
    match word {
        "HIGH" => Some(0x08),
        "MEDIUM" => Some(0),
        "LOW" => Some(0x18),
        _ => None,
    }
}

/// Returns an option, padded to a multiple of 8 bytes. One that is too long for its field of length
/// is also too long for an advertisement.
fn option(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let value = parts.concat();
    let units = value.len().saturating_add(2).div_ceil(8);
    let mut option = [&[kind, u8::try_from(units).unwrap_or(0)], &value[..]].concat();
    option.resize(units.saturating_mul(8), 0);
    option
}

/// Applies the defaults and bounds of RFC 4861 §6.2.1 to the intervals, in seconds.
fn interval(shortest: Option<u16>, longest: Option<u16>) -> (u16, u16) {
    let longest = longest.unwrap_or(600).clamp(4, 1800);
    let shortest = shortest.unwrap_or(longest / 3);
    (shortest.clamp(3, longest.saturating_mul(3) / 4), longest)
}

/// Most routers that advertise on one switch. Each costs a solicitation one packet of its meter.
const ROUTERS_MAX: usize = 8;
const STATEFUL: &str = "dhcpv6_stateful";
const STATELESS: &str = "dhcpv6_stateless";
const FOR_EVER: [u8; 4] = [0xff; 4];

// Types of options.
const SOURCE_MAC: u8 = 1;
const MTU: u8 = 5;
const ROUTE: u8 = 24;
const DNS_SERVERS: u8 = 25;
const SEARCH_LIST: u8 = 31;
