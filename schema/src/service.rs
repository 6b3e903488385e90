//! Options of a Service's load balancer that OVN does not have, and fixed addresses that rows,
//! flows and the set-up of nodes use.
//!
//! The endpoints of a virtual address that each node uses are in `Load_Balancer.options`, in one
//! row for all nodes:
//!
//! ```text
//! weft-local         = true                      each node uses only the endpoints in its own list
//! weft-node:n1       = 10.128.1.9 fd00::a80:109  list of node n1
//! weft-zone:zone-a   = 10.128.1.9 10.128.2.9     list of the nodes in zone-a that have no list of their own
//! weft-insiders      = 100.64.0.0/16             clients in these networks use all endpoints, regardless of the lists,
//! weft-leaving       = 10.128.3.4                except these
//! ```
//!
//! Lists contain addresses of both families, without ports. If a node's list contains no endpoint
//! of a virtual address, the node uses the list of its zone. If that has none either, the node uses
//! all endpoints. With [`LOCAL`] a node uses only its own list; if that has no endpoint, the node
//! drops the packets. The option `reject` applies only to a virtual address without any endpoint in
//! the cluster.
//!
//! Invariant: [`Placement::of`] returns the placement that [`Placement::write`] has written.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

/// Option that is `true` if each node uses only the endpoints that run on it.
pub const LOCAL: &str = "weft-local";
/// Prefix of an option for the endpoints that one node uses. The name of the node follows.
pub const NODE_PREFIX: &str = "weft-node:";
/// Prefix of an option for the endpoints that the nodes of one zone use. The name of the zone
/// follows.
pub const ZONE_PREFIX: &str = "weft-zone:";
/// Option for the networks in which clients use all endpoints.
pub const INSIDERS: &str = "weft-insiders";
/// Option for the endpoints that are shutting down. A node uses them only if its list has no
/// others, and clients in [`INSIDERS`] only if the Service has no others.
pub const LEAVING: &str = "weft-leaving";

/// Virtual address of all node ports. The packet filter of a node sends packets for its node ports
/// there, and keeps the port.
pub const NODE_PORTS: (Ipv4Addr, Ipv6Addr) = fixed(2);
/// Port on which each node answers the health checks of external load balancers. kube-proxy uses
/// the same port.
pub const HEALTH_PORT: u16 = 10_256;
/// Source address of packets from a host to a Service, if the endpoint is outside the cluster
/// network or is the host itself.
pub const MASQUERADE: (Ipv4Addr, Ipv6Addr) = fixed(3);
/// First source port of packets that a host forwards for pods under its own address. Programs of
/// the host use lower ones (`ip_local_port_range`).
pub const FORWARDED: u16 = 0xf000;
/// Source port of the probes that test a host. IANA has assigned it to nothing, and clients have
/// higher ports. The host keeps it when it forwards one.
pub const PROBES: u16 = 285;
/// Next hop of a host's answers to clients of a Service that keeps source addresses. It returns
/// them through the load balancer.
pub const ANSWERS: (Ipv4Addr, Ipv6Addr) = fixed(5);
/// Ethernet address of [`ANSWERS`]. Flows recognize these answers by it.
pub const ANSWERS_MAC: [u8; 6] = [0x0a, 0x58, 169, 254, 77, 5];
/// Source address of packets that a pod sends to itself through a Service
/// (`options:hairpin_snat_ip`).
pub const HAIRPIN: (Ipv4Addr, Ipv6Addr) = fixed(4);

/// Name of the logical switch for hosts. Names of namespaces and pods cannot start with an
/// underscore.
pub const JOIN: &str = "_join";

/// Returns the name of the port for a node's host, which is its interface `weft0`.
#[must_use]
pub fn host_port(node: &str) -> String {
    format!("{JOIN}_{node}")
}

/// Returns a link-local IPv4 and a unique local IPv6 address. Nodes route them only to their own
/// `weft0`.
const fn fixed(last: u16) -> (Ipv4Addr, Ipv6Addr) {
    let [_, low] = last.to_be_bytes();
    (
        Ipv4Addr::new(169, 254, 77, low),
        Ipv6Addr::new(0xfd69, 0x77, 0, 0, 0, 0, 0, last),
    )
}

/// The endpoints of a load balancer that each node uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// If `true`, each node uses only the endpoints in its own list.
    pub is_local: bool,
    /// Endpoints by name of the node.
    pub nodes: BTreeMap<String, BTreeSet<IpAddr>>,
    /// Endpoints by name of the zone.
    pub zones: BTreeMap<String, BTreeSet<IpAddr>>,
    /// Networks in which clients use all endpoints except `leaving`.
    pub insiders: BTreeSet<IpNet>,
    /// Endpoints that are shutting down.
    pub leaving: BTreeSet<IpAddr>,
}

impl Placement {
    /// Reads the options of a load balancer. Also returns the keys of invalid options, which are
    /// ignored.
    #[must_use]
    pub fn of(options: &BTreeMap<String, String>) -> (Self, Vec<String>) {
        let mut placement = Self {
            is_local: crate::keys::is_true(options, LOCAL),
            ..Self::default()
        };
        let mut bad = Vec::new();
        for (key, value) in options {
            if key == INSIDERS {
                match value.split_whitespace().map(str::parse).collect() {
                    Ok(networks) => placement.insiders = networks,
                    Err(_) => bad.push(key.clone()),
                }
                continue;
            }
            if key == LEAVING {
                match value.split_whitespace().map(str::parse).collect() {
                    Ok(addresses) => placement.leaving = addresses,
                    Err(_) => bad.push(key.clone()),
                }
                continue;
            }
            let (lists, name) = if let Some(node) = key.strip_prefix(NODE_PREFIX) {
                (&mut placement.nodes, node)
            } else if let Some(zone) = key.strip_prefix(ZONE_PREFIX) {
                (&mut placement.zones, zone)
            } else {
                continue;
            };
            match value.split_whitespace().map(str::parse).collect() {
                Ok(addresses) => {
                    lists.insert(name.to_owned(), addresses);
                }
                Err(_) => bad.push(key.clone()),
            }
        }
        (placement, bad)
    }

    /// Writes the placement into the options of a load balancer.
    pub fn write(&self, options: &mut BTreeMap<String, String>) {
        if self.is_local {
            options.insert(LOCAL.to_owned(), "true".to_owned());
        }
        if !self.insiders.is_empty() {
            let networks: Vec<String> = self.insiders.iter().map(IpNet::to_string).collect();
            options.insert(INSIDERS.to_owned(), networks.join(" "));
        }
        let text = |addresses: &BTreeSet<IpAddr>| {
            let addresses: Vec<String> = addresses.iter().map(IpAddr::to_string).collect();
            addresses.join(" ")
        };
        if !self.leaving.is_empty() {
            options.insert(LEAVING.to_owned(), text(&self.leaving));
        }
        let lists = [(NODE_PREFIX, &self.nodes), (ZONE_PREFIX, &self.zones)];
        for (prefix, lists) in lists {
            for (name, addresses) in lists {
                options.insert(format!("{prefix}{name}"), text(addresses));
            }
        }
    }

    /// Returns whether every node uses all endpoints.
    #[must_use]
    pub fn is_everywhere(&self) -> bool {
        !self.is_local && self.nodes.is_empty() && self.zones.is_empty()
    }

    /// Returns the endpoints of a virtual address that a node uses, in their original order. `zone`
    /// is the zone of the node.
    pub fn choose<E: Clone>(
        &self,
        node: &str,
        zone: Option<&str>,
        endpoints: &[E],
        address: impl Fn(&E) -> IpAddr,
    ) -> Vec<E> {
        let named = |list: Option<&BTreeSet<IpAddr>>| -> Vec<E> {
            let Some(list) = list else {
                return Vec::new();
            };
            let uses = |endpoint: &&E| list.contains(&address(endpoint));
            endpoints.iter().filter(uses).cloned().collect()
        };
        let own = named(self.nodes.get(node));
        if self.is_local || !own.is_empty() {
            return own;
        }
        let near = named(zone.and_then(|zone| self.zones.get(zone)));
        if near.is_empty() {
            endpoints.to_vec()
        } else {
            near
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    }

    fn addresses(list: &[&str]) -> Vec<IpAddr> {
        list.iter()
            .map(|address| address.parse().unwrap())
            .collect()
    }

    fn check(placement: &Placement, node: &str, zone: Option<&str>, chosen: &[&str]) {
        let all = addresses(&["10.0.0.1", "10.0.0.2", "10.0.0.3"]);
        let found = placement.choose(node, zone, &all, |address| *address);
        assert_eq!(found, addresses(chosen), "{node} in {zone:?}");
    }

    #[test]
    fn a_node_uses_its_own_list_or_that_of_its_zone_or_all_endpoints() {
        let (placement, bad) = Placement::of(&options(&[
            ("reject", "true"),
            ("weft-node:n1", "10.0.0.1"),
            ("weft-node:n2", "fd00::1"),
            ("weft-zone:a", "10.0.0.2 fd00::1 10.0.0.3"),
            ("weft-zone:b", "10.0.0.x"),
        ]));
        assert_eq!(bad, ["weft-zone:b"]);
        assert!(!placement.is_everywhere());
        check(&placement, "n1", Some("a"), &["10.0.0.1"]);
        check(&placement, "n2", Some("a"), &["10.0.0.2", "10.0.0.3"]);
        let all = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
        check(&placement, "n2", None, &all);
        check(&placement, "n3", Some("b"), &all);
    }

    #[test]
    fn with_local_endpoints_only_a_node_ignores_the_list_of_its_zone() {
        let (placement, _) = Placement::of(&options(&[
            ("weft-local", "true"),
            ("weft-node:n1", "10.0.0.1"),
            ("weft-zone:a", "10.0.0.2"),
        ]));
        check(&placement, "n1", Some("a"), &["10.0.0.1"]);
        check(&placement, "n2", Some("a"), &[]);
        assert!(!placement.is_everywhere());
        assert!(Placement::of(&BTreeMap::new()).0.is_everywhere());
    }

    #[test]
    fn a_placement_is_written_and_read_back() {
        let placement = Placement {
            is_local: true,
            nodes: [(
                "n1".to_owned(),
                addresses(&["10.0.0.1"]).into_iter().collect(),
            )]
            .into(),
            zones: [(
                "a".to_owned(),
                addresses(&["fd00::1", "10.0.0.2"]).into_iter().collect(),
            )]
            .into(),
            insiders: ["100.64.0.0/16".parse().unwrap()].into(),
            leaving: ["10.128.3.4".parse().unwrap()].into(),
        };
        let mut written = options(&[("reject", "true")]);
        placement.write(&mut written);
        assert_eq!(
            written,
            options(&[
                ("reject", "true"),
                ("weft-insiders", "100.64.0.0/16"),
                ("weft-leaving", "10.128.3.4"),
                ("weft-local", "true"),
                ("weft-node:n1", "10.0.0.1"),
                ("weft-zone:a", "10.0.0.2 fd00::1"),
            ])
        );
        assert_eq!(Placement::of(&written), (placement, Vec::new()));
    }
}
