//! Parses and validates `NAT` rows. Each rule *claims* the addresses that only one rule of a router
//! may translate. The first claim wins, and `flow.rs` reports the rules that lose.
//!
//! Must not: ignore a part of a row. If one part is not supported, the whole row has no effect.

use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Mac, parse_match};
use weft_schema::{keys, nb};

use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::address;
use crate::network::topology::is_on_gateway_port;
use crate::network::topology::listed::listed_twice;
use crate::routing::nat::model::{Nat, Others};

/// A diagnostic about a translation that is ignored.
pub(crate) fn diagnostic(row: &nb::Nat, column: &'static str, message: String) -> Diagnostic {
    let name = format!("{} {} {}", row.kind, row.external_ip, row.logical_ip);
    Diagnostic::of(row, &name, column, format!("the row is ignored: {message}"))
}

/// Returns a diagnostic for a row that is still partly in effect.
pub(crate) fn remark(
    row: &nb::Nat,
    nat: &Nat,
    column: &'static str,
    message: String,
) -> Diagnostic {
    Diagnostic::of(row, &nat.external.to_string(), column, message)
}

/// Returns the gateway port by which translated packets leave. `None` means any port,
/// for a router that `options:chassis` binds to its node.
pub(crate) fn gateway_port(
    reader: &mut Reader<'_>,
    row: &nb::Nat,
    nat: &Nat,
) -> Result<Option<Uuid>, (&'static str, String)> {
    if !is_on_gateway_port(reader, nat.router) {
        return Ok(None);
    }
    let ports = reader.members(cell::GatewaysOf(nat.router));
    let wanted = match (row.gateway_port, ports.as_slice()) {
        (Some(wanted), _) if !ports.contains(&wanted) => {
            let message = "it is not a gateway port of the router; name a port with gateway_chassis or ha_chassis_group";
            return Err(("gateway_port", message.to_owned()));
        }
        (Some(wanted), _) => Some(wanted),
        (None, [only]) => Some(*only),
        (None, _) => {
            let mut connected = reader.each(cell::ConnectedOf(nat.router));
            let found = connected.find(|connected| {
                connected.network.contains(&nat.external) && ports.contains(&connected.port)
            });
            found.map(|connected| connected.port)
        }
    };
    let wanted = wanted.filter(|port| reader.read(cell::RouterPort(*port)).is_some());
    wanted.map(Some).ok_or_else(|| {
        let message = format!(
            "{} is in no network of the router's gateway ports, and there are several; name the one to use",
            nat.external
        );
        ("gateway_port", message)
    })
}

/// Parses a row, and claims the addresses that it translates.
pub(crate) fn parse(reader: &mut Reader<'_>, nat: Uuid) -> Option<Arc<Nat>> {
    let row = reader.read(cell::NatRow(nat)).cloned()?;
    let router = reader.first(cell::RoutersOfNat(nat))?;
    let what = format!("the translation to {}", row.external_ip);
    listed_twice(reader, cell::RoutersOfNat(nat), "nat", &what);
    if !reader.is(cell::RouterIsOn(router)) {
        return None;
    }
    let read = read(&row, router);
    let read = match read {
        Ok(read) => read,
        Err((column, message)) => {
            reader.diagnose(diagnostic(&row, column, message));
            return None;
        }
    };
    for (side, claimed) in read.claims() {
        reader.put(cell::NatClaims(router, side, claimed), nat);
    }
    if read.needs_replies() && read.floats.is_none() {
        reader.put(cell::RepliesFrom(router, read.logical.addr()), nat);
    }
    if read.floats.is_some() {
        reader.demand(cell::Floating(nat));
    }
    if read.is_plain_snat() {
        reader.put(cell::SnatsTo(router, read.external), nat);
    }
    Some(Arc::new(read))
}

fn read(row: &nb::Nat, router: Uuid) -> Result<Nat, (&'static str, String)> {
    let (of_sources, of_destinations) = match row.kind.as_str() {
        "snat" => (true, false),
        "dnat" => (false, true),
        "dnat_and_snat" => (true, true),
        other => {
            let message = format!("{other:?} is unknown; write snat, dnat or dnat_and_snat");
            return Err(("type", message));
        }
    };
    let external: IpAddr = row.external_ip.parse().map_err(|_| {
        let message = format!(
            "{:?} is not an address; write one such as 192.0.2.1 or 2001:db8::1",
            row.external_ip
        );
        ("external_ip", message)
    })?;
    let Some(logical) = address::parse_prefix(&row.logical_ip) else {
        let message = format!(
            "{:?} is neither an address nor a prefix; write one such as 10.0.0.4 or 10.0.0.0/24",
            row.logical_ip
        );
        return Err(("logical_ip", message));
    };
    for (column, address) in [("external_ip", external), ("logical_ip", logical.addr())] {
        let is_impossible = address.is_multicast() || address.is_loopback();
        let is_unspecified = address.is_unspecified() && column == "external_ip";
        if is_impossible || is_unspecified {
            return Err((
                column,
                format!("{address} cannot be the address of a host; use another one"),
            ));
        }
    }
    if external.is_ipv4() != logical.addr().is_ipv4() {
        let message = format!(
            "{logical} and the external_ip {external} are of different families; use the same one"
        );
        return Err(("logical_ip", message));
    }
    if of_destinations && logical.prefix_len() != logical.max_prefix_len() {
        let message = format!(
            "{logical} is a prefix, but {} needs a single address; only snat takes a prefix",
            row.kind
        );
        return Err(("logical_ip", message));
    }
    let condition = match row.match_expression.trim() {
        "" => None,
        text => {
            let matches = parse_match(text).map_err(|error| ("match", error.to_string()))?;
            if !matches.residents().is_empty() {
                let message = "is_chassis_resident works only in ACLs; the router is on one node";
                return Err(("match", message.to_owned()));
            }
            Some((matches, u16::try_from(row.priority).unwrap_or(0)))
        }
    };
    // As in OVN, `stateless` has an effect only on the type `dnat_and_snat`.
    let is_stateless = of_sources && of_destinations && keys::is_true(&row.options, "stateless");
    let others = match (row.allowed_ext_ips, row.exempted_ext_ips) {
        (None, None) => Others::All,
        (Some(set), None) => Others::Only(set),
        (None, Some(set)) => Others::AllBut(set),
        (Some(_), Some(_)) => {
            let message = "it cannot be combined with allowed_ext_ips; remove one of them";
            return Err(("exempted_ext_ips", message.to_owned()));
        }
    };
    let ports = match row.external_port_range.as_str() {
        "" => None,
        text => Some(read_ports(text).map_err(|message| ("external_port_range", message))?),
    };
    let floats = match (&row.external_mac, &row.logical_port) {
        (Some(mac), Some(port)) if of_sources && of_destinations => {
            Some((read_mac(mac)?, Arc::from(port.as_str())))
        }
        _ => None,
    };
    Ok(Nat {
        router,
        external,
        logical,
        of_sources,
        of_destinations,
        ports: ports.filter(|_| of_sources),
        inside_ports: ports.filter(|_| !of_sources),
        is_stateless,
        others,
        condition,
        floats,
    })
}

fn read_mac(text: &str) -> Result<Mac, (&'static str, String)> {
    let is_unicast = |mac: &Mac| mac.0[0] & 1 == 0 && mac.to_bits() != 0;
    text.parse().ok().filter(is_unicast).ok_or_else(|| {
        let message = format!("{text:?} is not a host's MAC; write one such as 0a:00:00:00:00:01");
        ("external_mac", message)
    })
}

/// Parses a range such as `1-30000`, or a single port.
fn read_ports(text: &str) -> Result<(u16, u16), String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let number = |text: &str| text.trim().parse::<u16>().ok();
    let range = number(first).zip(number(last));
    range
        .filter(|(first, last)| (1..=*last).contains(first))
        .ok_or_else(|| format!("{text:?} is not a range of ports; write one such as 1-30000"))
}
