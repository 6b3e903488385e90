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

use ipnet::IpNet;

use weft_schema::internal::PortRow;
use weft_schema::nb::LogicalSwitch;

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
    port: &PortRow,
    switch: Option<&LogicalSwitch>,
    networks: impl FnOnce() -> Vec<String>,
) -> Addressing {
    let Some((mac, addresses)) = first_entry(port) else {
        return Addressing::default();
    };
    let networks: Vec<IpNet> = networks().iter().filter_map(|text| network(text)).collect();
    let parse = |word: &str| match network(word) {
        Some(network) => Some((network.addr(), Some(network.prefix_len()))),
        None => Some((word.parse().ok()?, None)),
    };
    let mut parsed: Vec<(IpAddr, Option<u8>)> = addresses.map_while(parse).collect();
    parsed.sort_by_key(|(address, _)| address.is_ipv6());
    let mut addressing = Addressing {
        mac: Some(mac.to_owned()),
        ..Addressing::default()
    };
    let mut gateways: Vec<String> = Vec::new();
    let mut lines: Vec<String> = Vec::new();
    for (address, written) in parsed {
        let within = networks.iter().filter(|it| it.contains(&address));
        match within.rev().max_by_key(|it| it.prefix_len()) {
            Some(network) => {
                lines.push(format!("{address}/{}", network.prefix_len()));
                let gateway = network.addr().to_string();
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

/// Returns the first MAC of a port, and the words that follow it.
pub(super) fn first_entry(port: &PortRow) -> Option<(&str, impl Iterator<Item = &str>)> {
    let entries = port.addresses.iter();
    let entries = entries.filter(|it| port.dynamic_addresses.is_none() || !it.ends_with("dynamic"));
    let mut entries = entries.chain(port.dynamic_addresses.as_deref());
    entries.find_map(|entry| {
        let mut words = entry.split_whitespace();
        // Skips "unknown", "router" and "dynamic".
        Some((words.next().filter(|word| is_mac(word))?, words))
    })
}

/// The prefix length of an address that is in none of the routers' networks. Without a router of
/// its family, the port needs a subnet to reach anything.
fn unrouted_length(address: IpAddr, switch: Option<&LogicalSwitch>, routers: &[IpNet]) -> u8 {
    let subnet = switch.and_then(|switch| network(switch.other_config.get("subnet")?));
    let has_router = routers
        .iter()
        .any(|it| it.addr().is_ipv4() == address.is_ipv4());
    match (subnet, address) {
        (Some(subnet), _) if subnet.contains(&address) => subnet.prefix_len(),
        (_, IpAddr::V4(_)) if has_router => 32,
        (_, IpAddr::V6(_)) if has_router => 128,
        (_, IpAddr::V4(_)) => 24,
        (_, IpAddr::V6(_)) => 64,
    }
}

fn is_mac(word: &str) -> bool {
    // `Mac` also accepts bytes with one digit, which the CNI plugin refuses.
    word.len() == "00:00:00:00:00:00".len() && word.parse::<weft_expr::Mac>().is_ok()
}

fn network(text: &str) -> Option<IpNet> {
    let (address, length) = text.split_once('/')?;
    IpNet::new(address.parse().ok()?, length.parse().ok()?).ok()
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
            let mut port = PortRow {
                addresses: [format!("0a:00:00:00:00:05 {written}")]
                    .into_iter()
                    .collect(),
                ..PortRow::default()
            };
            port.dynamic_addresses = Some("0a:00:00:00:00:05 10.1.0.9".into());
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
            let port = PortRow {
                addresses: addresses.iter().copied().collect(),
                ..PortRow::default()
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
