//! Derives an interface's configuration from its port's `addresses` and the networks of the
//! switch's router ports.
//!
//! This is for ports that users write. northd writes the configuration to `external_ids`.
//!
//! Invariants: IPv4 comes before IPv6, otherwise the order is kept. An address in no router's
//! network has no gateway.
//!
//! Must not: fail. Invalid values are skipped, and the compiler reports them.

use std::net::IpAddr;

use weft_schema::nb::{LogicalSwitch, LogicalSwitchPort};

/// MAC, addresses and gateways of a port, as text for `external_ids`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addressing {
    /// MAC address, if the port has one.
    pub mac: Option<String>,
    /// `ADDRESS/LENGTH…`, separated by spaces, IPv4 first.
    pub addresses: String,
    /// Gateways, separated by spaces, IPv4 first.
    pub gateways: String,
    /// Secondary interfaces of the pod, in the format of [`weft_schema::keys::SECONDARY`].
    pub further: String,
    /// Networks that are routed through this interface, separated by spaces. Empty means all.
    pub peers: String,
}

/// Returns the addressing of `port`. `networks` returns the `ADDRESS/LENGTH` of the router ports on
/// its switch.
pub(super) fn derive(
    port: &LogicalSwitchPort,
    switch: Option<&LogicalSwitch>,
    networks: impl FnOnce() -> Vec<String>,
) -> Addressing {
    let entries = port
        .addresses
        .iter()
        .map(String::as_str)
        .filter(|entry| port.dynamic_addresses.is_none() || !entry.ends_with("dynamic"))
        .chain(port.dynamic_addresses.as_deref());
    let mut words = Vec::new();
    for entry in entries {
        let mut entry = entry.split_whitespace();
        // Skips "unknown", "router" and "dynamic".
        if let Some(mac) = entry.next().filter(|word| is_mac(word)) {
            words = std::iter::once(mac).chain(entry).collect();
            break;
        }
    }
    let Some((mac, addresses)) = words.split_first() else {
        return Addressing::default();
    };
    let networks: Vec<(IpAddr, u8)> = networks().iter().filter_map(|text| network(text)).collect();
    let parse = |word: &&str| match network(word) {
        Some((address, length)) => Some((address, Some(length))),
        None => Some((word.parse().ok()?, None)),
    };
    let mut parsed: Vec<(IpAddr, Option<u8>)> = addresses.iter().map_while(parse).collect();
    parsed.sort_by_key(|(address, _)| address.is_ipv6());
    let mut addressing = Addressing {
        mac: Some((*mac).to_owned()),
        ..Addressing::default()
    };
    let mut gateways: Vec<String> = Vec::new();
    let mut lines: Vec<String> = Vec::new();
    for (address, written) in parsed {
        let within = networks
            .iter()
            .filter(|(gateway, length)| in_network(address, *gateway, *length));
        match within.rev().max_by_key(|(_, length)| *length) {
            Some((gateway, length)) => {
                lines.push(format!("{address}/{length}"));
                let gateway = gateway.to_string();
                if !gateways.contains(&gateway) {
                    gateways.push(gateway);
                }
            }
            None => {
                let length = written.unwrap_or_else(|| unrouted_length(address, switch, &networks));
                lines.push(format!("{address}/{length}"));
            }
        }
    }
    addressing.addresses = lines.join(" ");
    addressing.gateways = gateways.join(" ");
    addressing
}

/// The prefix length of an address that is in none of the routers' networks. Without a router of
/// its family, the port needs a subnet to reach anything.
fn unrouted_length(
    address: IpAddr,
    switch: Option<&LogicalSwitch>,
    routers: &[(IpAddr, u8)],
) -> u8 {
    let subnet = switch.and_then(|switch| network(switch.other_config.get("subnet")?));
    let has_router = routers
        .iter()
        .any(|(router, _)| router.is_ipv4() == address.is_ipv4());
    match (subnet, address) {
        (Some((first, length)), _) if in_network(address, first, length) => length,
        (_, IpAddr::V4(_)) if has_router => 32,
        (_, IpAddr::V6(_)) if has_router => 128,
        (_, IpAddr::V4(_)) => 24,
        (_, IpAddr::V6(_)) => 64,
    }
}

fn is_mac(word: &str) -> bool {
    let mut octets = 0;
    let good = word.split(':').all(|octet| {
        octets += 1;
        octet.len() == 2 && octet.bytes().all(|digit| digit.is_ascii_hexdigit())
    });
    good && octets == 6
}

fn network(text: &str) -> Option<(IpAddr, u8)> {
    let (address, length) = text.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    let length: u8 = length.parse().ok()?;
    (length <= if address.is_ipv4() { 32 } else { 128 }).then_some((address, length))
}

fn in_network(address: IpAddr, gateway: IpAddr, length: u8) -> bool {
    let shift = |width: u32| width.saturating_sub(u32::from(length));
    match (address, gateway) {
        (IpAddr::V4(address), IpAddr::V4(gateway)) => {
            let different = u32::from(address) ^ u32::from(gateway);
            different.checked_shr(shift(32)).unwrap_or(0) == 0
        }
        (IpAddr::V6(address), IpAddr::V6(gateway)) => {
            let different = u128::from(address) ^ u128::from(gateway);
            different.checked_shr(shift(128)).unwrap_or(0) == 0
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_on_a_switch_without_a_router_gets_a_subnet() {
        let switch = LogicalSwitch {
            other_config: [("subnet".to_owned(), "10.1.0.0/16".to_owned())].into(),
            ..LogicalSwitch::default()
        };
        for (written, expected) in [
            ("10.1.0.5/20 fd00::5/80", "10.1.0.5/20 fd00::5/80"),
            ("10.1.0.5 bogus 10.1.0.6", "10.1.0.5/16"),
            ("10.2.0.5 fd00::5", "10.2.0.5/24 fd00::5/64"),
            ("dynamic", "10.1.0.9/16"),
        ] {
            let port = LogicalSwitchPort {
                addresses: [format!("0a:00:00:00:00:05 {written}")].into(),
                dynamic_addresses: Some("0a:00:00:00:00:05 10.1.0.9".to_owned()),
                ..LogicalSwitchPort::default()
            };
            assert_eq!(derive(&port, Some(&switch), Vec::new).addresses, expected);
        }
    }

    #[test]
    fn an_address_gets_the_prefix_and_the_gateway_of_the_longest_matching_network() {
        let networks = [
            "10.0.0.1/8",
            "10.1.0.1/16",
            "fd00::1/64",
            "bad",
            "10.0.0.1/99",
        ];
        for (addresses, expected) in [
            (
                vec!["0a:58:0a:01:00:05 fd00::5 10.1.0.5"],
                "0a:58:0a:01:00:05|10.1.0.5/16 fd00::5/64|10.1.0.1 fd00::1",
            ),
            (
                vec!["0a:58:0a:01:00:05 192.0.2.1 10.2.0.5"],
                "0a:58:0a:01:00:05|192.0.2.1/32 10.2.0.5/8|10.0.0.1",
            ),
            (vec!["unknown", "0a:58:0a:01:00:05"], "0a:58:0a:01:00:05||"),
            (vec!["unknown"], "none||"),
            (vec![], "none||"),
            (
                vec!["0a:58:0a:01:00:05 not-an-address"],
                "0a:58:0a:01:00:05||",
            ),
        ] {
            let port = LogicalSwitchPort {
                addresses: addresses.iter().map(|text| (*text).to_owned()).collect(),
                ..LogicalSwitchPort::default()
            };
            let Addressing {
                mac,
                addresses,
                gateways,
                ..
            } = derive(&port, None, || networks.map(str::to_owned).into());
            assert_eq!(
                format!(
                    "{}|{addresses}|{gateways}",
                    mac.as_deref().unwrap_or("none")
                ),
                expected
            );
        }
    }
}
