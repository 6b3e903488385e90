//! Parses a row of `DHCP_Options`. The tables below have the options of ovn-nb(5).
//!
//! A malformed option is reported and left out. Only a row that lacks a mandatory one serves no
//! port. A row is parsed, and so reported, only while a port refers to it.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::{keys, nb};

use super::model::{FIRMWARE_BOOT_FILE, NEXT_SERVER, Options, Subnet};
use super::value::{
    self, Convert, address4, addresses4, addresses6, domains, host, number, routes, string,
};
use super::{v4, v6};
use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::address::{link_local, parse_mac, parse_prefix};

/// Name, code and kind of value of each option of DHCPv4 (RFC 2132).
const OPTIONS4: &[(&str, u16, Convert)] = &[
    // These come first, so that long options do not displace them.
    ("server_id", v4::SERVER_ID, address4),
    ("lease_time", v4::LEASE_TIME, SECONDS),
    ("netmask", v4::NETMASK, address4),
    ("router", 3, addresses4),
    ("mtu", v4::MTU, number::<68, 0xffff>),
    ("T1", v4::RENEWAL_TIME, SECONDS),
    ("T2", v4::REBINDING_TIME, SECONDS),
    ("dns_server", 6, addresses4),
    ("log_server", 7, addresses4),
    ("lpr_server", 9, addresses4),
    ("hostname", v4::HOSTNAME, string),
    ("domain_name", 15, string),
    ("swap_server", 16, address4),
    ("ip_forward_enable", 19, FLAG),
    ("policy_filter", 21, addresses4),
    ("default_ttl", 23, BYTE),
    ("broadcast_address", 28, address4),
    ("router_discovery", 31, FLAG),
    ("router_solicitation", 32, address4),
    ("arp_cache_timeout", 35, SECONDS),
    ("ethernet_encap", 36, FLAG),
    ("tcp_ttl", 37, BYTE),
    ("tcp_keepalive_interval", 38, SECONDS),
    ("nis_server", 41, addresses4),
    ("ntp_server", 42, addresses4),
    ("netbios_name_server", 44, addresses4),
    ("netbios_node_type", 46, BYTE),
    ("tftp_server", 66, host),
    ("bootfile_name", v4::BOOT_FILE, string),
    ("bootfile_name_alt", FIRMWARE_BOOT_FILE, string),
    ("next_server", NEXT_SERVER, address4),
    ("tftp_server_address", 150, addresses4),
    ("path_prefix", 210, string),
    ("wpad", 252, string),
    ("domain_search_list", 119, domains),
    ("classless_static_route", 121, routes),
    ("ms_classless_static_route", 249, routes),
];
/// The same for DHCPv6.
const OPTIONS6: &[(&str, u16, Convert)] = &[
    ("dns_server", 23, addresses6),
    // It has no bytes, so it needs no code.
    ("dhcpv6_stateless", 0, value::flag),
    ("domain_search", 24, domains),
    ("fqdn", v6::FQDN, domains),
    ("bootfile_name", v6::BOOT_FILE, string),
    ("bootfile_name_alt", FIRMWARE_BOOT_FILE, string),
];
const FLAG: Convert = number::<0, 1>;
const BYTE: Convert = number::<0, 0xff>;
const SECONDS: Convert = number::<0, { u32::MAX }>;

/// Parses a row. `None` if it does not exist, or cannot serve a port.
pub(crate) fn parse(reader: &mut Reader<'_>, uuid: Uuid) -> Option<Arc<Subnet>> {
    let row = reader.read(cell::DhcpOptionsRow(uuid)).cloned()?;
    let mut report = |column, message| {
        reader.diagnose(Diagnostic::of(&*row, "", column, message));
    };
    let Some(cidr) = parse_prefix(&row.cidr) else {
        let remedy = "write a network such as 10.0.0.0/24, or its ports get no reply";
        report("cidr", value::ignored("cidr", &row.cidr, remedy));
        return None;
    };
    let subnet = if cidr.addr().is_ipv4() {
        subnet4
    } else {
        subnet6
    };
    let subnet = subnet(&row, cidr, &mut |message| report("options", message));
    let lacks = |what| format!("the ports of {cidr} get no reply; set {what}");
    let subnet = subnet.map_err(|what| report("options", lacks(what)));
    subnet.ok().map(Arc::new)
}

/// Parses the options of DHCPv4. The error is the mandatory option that is missing.
fn subnet4(
    row: &nb::DhcpOptions,
    cidr: IpNet,
    report: &mut dyn FnMut(String),
) -> Result<Subnet, &'static str> {
    let mut options = Options::default();
    if let IpAddr::V4(netmask) = cidr.netmask() {
        let _fits = options.insert(v4::NETMASK, netmask.octets().to_vec());
    }
    convert(row, (OPTIONS4, &["server_mac"]), &mut options, report);
    let address = options.get(v4::SERVER_ID).and_then(v4::address);
    let address =
        address.filter(|it| !(it.is_unspecified() || it.is_multicast() || it.is_broadcast()));
    let address: Ipv4Addr =
        address.ok_or("server_id to the IPv4 address that replies come from")?;
    let mac = row.options.get("server_mac");
    let mac = mac.and_then(|text| parse_mac(text).ok());
    let mac = mac.ok_or("server_mac to the unicast MAC that replies come from")?;
    let lease_time = options.get(v4::LEASE_TIME);
    lease_time.ok_or("lease_time to a number of seconds")?;
    Ok(Subnet {
        cidr,
        server: (mac, address.into()),
        is_stateless: false,
        options,
    })
}

/// Like [`subnet4`], for DHCPv6.
fn subnet6(
    row: &nb::DhcpOptions,
    cidr: IpNet,
    report: &mut dyn FnMut(String),
) -> Result<Subnet, &'static str> {
    let mut options = Options::default();
    convert(row, (OPTIONS6, &["server_id"]), &mut options, report);
    let mac = row.options.get("server_id");
    let mac = mac.and_then(|text| parse_mac(text).ok());
    let mac = mac.ok_or("server_id to the unicast MAC that replies come from")?;
    Ok(Subnet {
        cidr,
        server: (mac, link_local(mac).into()),
        is_stateless: keys::is_true(&row.options, "dhcpv6_stateless"),
        options,
    })
}

/// Adds the options of a row that a table lists, and reports the malformed and unknown ones.
/// `others` has the keys that the caller reads.
fn convert(
    row: &nb::DhcpOptions,
    (table, others): (&[(&str, u16, Convert)], &[&str]),
    options: &mut Options,
    report: &mut dyn FnMut(String),
) {
    for (key, code, convert) in table {
        if let Some(text) = row.options.get(*key)
            && let Err(remedy) = add(options, *code, convert(text))
        {
            report(value::ignored(key, text, &remedy));
        }
    }
    let is_known = |key: &str| others.contains(&key) || table.iter().any(|it| it.0 == key);
    for (key, text) in row.options.iter().filter(|(key, _)| !is_known(key)) {
        let remedy = "use an option that ovn-nb(5) lists for the family of cidr";
        report(value::ignored(key, text, remedy));
    }
}

/// Adds a converted value, unless it is empty. The error is the remedy.
pub(super) fn add(
    options: &mut Options,
    code: u16,
    value: Result<Vec<u8>, String>,
) -> Result<(), String> {
    match value? {
        value if value.is_empty() => Ok(()),
        value => options.insert(code, value),
    }
}
