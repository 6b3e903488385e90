//! Compares weft's networks with the addresses and routes that the node has from other programs.
//!
//! | the node has | result |
//! | --- | --- |
//! | an additional address in a Service network, as from NodeLocal DNSCache or kube-vip | none |
//! | another address in a pod or Service network | error: weft's route would hide its neighbours |
//! | an address in a join network, with the same or a shorter prefix | the same error |
//! | another address in a join network | problem |
//! | a subnet that contains a pod or join network | problem: weft's route hides a part of it |
//! | a route to a part of any network | problem: it hides that part |
//!
//! An address is *additional* if the node does not need it to reach its neighbours.
//!
//! An error stops the set-up, and a problem is only reported. *Join* networks have the addresses of
//! the hosts' `weft0`. The file also finds the interfaces that reach the *pools*, which are the
//! networks of load balancer addresses.

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::IpNet;

use super::{HostSetup, INTERFACE, firewall::is_quotable};
use crate::{
    Error,
    link::{Detour, open_links},
};

/// Addresses and routes of the node without those of `weft0`, each with its interface.
#[derive(Debug, Default)]
pub(super) struct Underlay {
    addresses: Vec<(IpNet, String)>,
    routes: Vec<(IpNet, String)>,
    /// Names of the Ethernet interfaces.
    ethernet: BTreeSet<String>,
    /// The tunnel address, if it is known.
    tunnel: Option<IpAddr>,
}

/// A pool within a subnet of the node.
pub(super) struct ConnectedPool<'a> {
    pub(super) pool: IpNet,
    /// The node's address in that subnet.
    pub(super) own: IpAddr,
    /// The interface with that address.
    pub(super) interface: &'a str,
}

impl Underlay {
    /// Reads them in the network namespace of the node.
    pub(super) async fn read(tunnel: Option<IpAddr>) -> Result<Underlay, Error> {
        let links = open_links()?;
        let mut others = links.list().await?;
        // Routes of type `unreachable` have this interface in IPv6.
        let is_loopback = |name: &str| name == "lo";
        others.retain(|link| link.name != INTERFACE);
        let named = |(index, network): (u32, IpNet)| {
            let link = others.iter().find(|link| link.index == index)?;
            Some((network, link.name.clone()))
        };
        let addresses = links.addresses().await?.into_iter().filter_map(named);
        let routes = links.route_entries().await?.into_iter();
        let routes = routes.filter_map(|route| named((route.interface, route.to)));
        let ethernet = others
            .iter()
            .filter(|it| it.mac.is_some() && !is_loopback(&it.name));
        Ok(Underlay {
            ethernet: ethernet.map(|it| it.name.clone()).collect(),
            addresses: addresses.collect(),
            routes: routes.filter(|(_, name)| !is_loopback(name)).collect(),
            tunnel,
        })
    }

    /// Returns the first overlap, as a sentence with the remedy.
    ///
    /// # Errors
    /// A route to one of the networks would cut the node off from its neighbours, perhaps from
    /// the controller too.
    pub(super) fn check(&self, setup: &HostSetup) -> Result<Option<String>, Error> {
        let kinds = [
            (Kind::Pods, &setup.cluster_cidrs),
            (Kind::Hosts, &setup.join_cidrs),
            (Kind::Services, &setup.service_cidrs),
        ];
        let mut problem = None;
        for (kind, networks) in kinds {
            for network in networks.iter().map(IpNet::trunc) {
                let found = self.overlap(kind, network)?.map(|other| {
                    let key = kind.key();
                    format!("{network} overlaps {other}, so some addresses are not reached; choose another network for {key}")
                });
                problem = problem.or(found);
            }
        }
        Ok(problem)
    }

    /// Returns the interface with the narrowest subnet that contains a network and more.
    pub(super) fn interface_around(&self, network: IpNet) -> Option<&str> {
        Some(&self.around(network).max_by_key(|it| it.0.prefix_len())?.1)
    }

    /// Returns the packets for these pools that go to the switch first. `services` has all networks
    /// of Services: an address in them is not the node's own.
    pub(super) fn detour(&self, pools: &[IpNet], services: &[IpNet]) -> Detour {
        let is_own = |address: &IpAddr| {
            let is_link_local = matches!(address, IpAddr::V6(it) if it.is_unicast_link_local());
            !is_link_local
                && !address.is_loopback()
                && !services.iter().any(|it| it.contains(address))
        };
        let own = self.addresses.iter().map(|it| it.0.addr()).filter(is_own);
        let except = pools.iter().flat_map(|pool| self.routes_within(*pool));
        Detour {
            networks: pools.to_vec(),
            except: except.map(|it| it.0).collect(),
            own: BTreeSet::from_iter(own).into_iter().collect(),
        }
    }

    /// Returns the pools in the subnets of other interfaces than that of the tunnel.
    /// `host/carriers.rs` lets the controller see the links of these interfaces.
    pub(super) fn apart(&self, pools: &[IpNet]) -> Vec<ConnectedPool<'_>> {
        let of_pool = |pool: &IpNet| {
            let interface = self.interface_around(*pool)?;
            let all = self.around(*pool).filter(|it| it.1 == interface);
            let is_beside = |own: &IpAddr| !pools.iter().any(|it| it.contains(own));
            let own = all.map(|it| it.0.addr()).find(is_beside)?;
            (Some(interface) != self.interface_of_tunnel()).then_some(ConnectedPool {
                pool: *pool,
                own,
                interface,
            })
        };
        pools.iter().filter_map(of_pool).collect()
    }

    fn around(&self, network: IpNet) -> impl Iterator<Item = &(IpNet, String)> {
        let all = self.addresses.iter();
        all.filter(move |(own, _)| own.contains(&network) && own.trunc() != network)
    }

    /// Returns the subnets of an interface.
    pub(super) fn subnets_of(&self, interface: &str) -> Vec<IpNet> {
        let own = self.addresses.iter().filter(|it| it.1 == interface);
        own.map(|it| it.0.trunc()).collect()
    }

    /// Returns the interface with the tunnel address.
    pub(super) fn interface_of_tunnel(&self) -> Option<&str> {
        let mut all = self.addresses.iter();
        let (_, interface) = all.find(|(own, _)| Some(own.addr()) == self.tunnel)?;
        Some(interface)
    }

    /// Returns the interfaces at which packets of another load balancer may arrive: those with the
    /// tunnel address or a default route, and the other Ethernet interfaces with a subnet. The hub
    /// of a VPN has no load balancer as its neighbour.
    pub(super) fn uplinks(&self) -> Vec<&str> {
        let defaults = self.routes.iter().filter(|it| it.0.prefix_len() == 0);
        let mut all = Vec::from_iter(defaults.map(|it| &*it.1).chain(self.interface_of_tunnel()));
        let subnets = self.addresses.iter().filter(|(own, interface)| {
            let is_link_local = matches!(own, IpNet::V6(it) if it.addr().is_unicast_link_local());
            !is_link_local
                && own.prefix_len() < own.max_prefix_len()
                && self.ethernet.contains(interface)
        });
        all.extend(subnets.map(|it| &*it.1));
        all.retain(|name| is_quotable(name));
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Describes the first address or route that overlaps a network.
    fn overlap(&self, kind: Kind, network: IpNet) -> Result<Option<String>, Error> {
        let mut found = None;
        for (own, interface) in &self.addresses {
            let (is_inside, hides) = (network.contains(&own.addr()), own.contains(&network));
            let (is_fatal, is_problem) = match kind {
                Kind::Pods => (is_inside, hides),
                Kind::Hosts => (is_inside && hides, is_inside || hides),
                // Pools of load balancers are often a part of the nodes' subnet.
                Kind::Services => (is_inside && !self.is_additional(own, network), false),
            };
            if is_fatal {
                return Err(Error::OwnNetwork {
                    network,
                    address: own.addr(),
                    interface: interface.clone(),
                });
            }
            let address = || format!("{own} of interface {interface}");
            found = found.or(is_problem.then(address));
        }
        let route = self.routes_within(network).next();
        Ok(found.or(route.map(|(to, name)| format!("the route to {to} through {name}"))))
    }

    /// Returns the routes to a part of a network, except those to the node's subnets.
    fn routes_within(&self, network: IpNet) -> impl Iterator<Item = &(IpNet, String)> {
        let is_of_address = |to: &IpNet| self.addresses.iter().any(|it| it.0.trunc() == *to);
        let routes = self.routes.iter();
        routes.filter(move |(to, _)| *to != network && network.contains(to) && !is_of_address(to))
    }

    /// Returns whether an address in a network is alone in its subnet, or shares the subnet with
    /// an address outside the network.
    fn is_additional(&self, address: &IpNet, network: IpNet) -> bool {
        let is_primary = |(other, _): &(IpNet, String)| {
            other.trunc() == address.trunc() && !network.contains(&other.addr())
        };
        let is_alone = address.prefix_len() == address.max_prefix_len();
        self.tunnel != Some(address.addr()) && (is_alone || self.addresses.iter().any(is_primary))
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Pods,
    Hosts,
    Services,
}

impl Kind {
    /// Returns the setting that users have to change.
    fn key(self) -> &'static str {
        match self {
            Kind::Pods => "clusterCIDRs",
            Kind::Hosts => "joinCIDRs",
            Kind::Services => "Services",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_load_balancers_are_expected_on_ethernet_interfaces_with_a_subnet() {
        let addresses = [
            ("192.0.2.1/32", "tunnel"),
            ("198.51.100.1/24", "vlan"),
            ("203.0.113.1/24", "vpn"),
            ("169.254.20.10/32", "dummy"),
            ("fe80::1/64", "pod"),
        ];
        let addresses = addresses.map(|(own, name)| (own.parse().unwrap(), name.to_owned()));
        let underlay = Underlay {
            addresses: addresses.into(),
            ethernet: ["vlan", "dummy", "pod"].map(str::to_owned).into(),
            tunnel: Some([192, 0, 2, 1].into()),
            routes: Vec::new(),
        };
        assert_eq!(underlay.uplinks(), ["tunnel", "vlan"]);
    }

    /// The first address is the tunnel address.
    fn check(addresses: &str, routes: &str) -> String {
        let networks = |text: &str| -> Vec<IpNet> {
            let words = text.split_whitespace();
            words.map(|word| word.parse().unwrap()).collect()
        };
        let on_eth0 = |text| networks(text).into_iter().map(|it| (it, "eth0".to_owned()));
        let underlay = Underlay {
            addresses: on_eth0(addresses).collect(),
            routes: on_eth0(routes).collect(),
            tunnel: Some(networks(addresses)[0].addr()),
            ..Underlay::default()
        };
        let setup = HostSetup {
            ovsdb: "db.sock".into(),
            node: "n1".to_owned(),
            cluster_cidrs: networks("10.128.0.0/14"),
            join_cidrs: networks("100.64.0.0/16"),
            service_cidrs: networks("10.96.0.0/16 192.0.2.240/28 fd00:96::/112"),
            node_ports: 30_000..=32_767,
            record: "record".into(),
            patience: std::time::Duration::ZERO,
        };
        match underlay.check(&setup) {
            Ok(problem) => problem.unwrap_or_else(|| "none".to_owned()),
            Err(error) => format!("error: {error}"),
        }
    }

    #[test]
    fn additional_addresses_in_service_networks_are_accepted() {
        for (addresses, routes) in [
            ("192.0.2.1/24", "0.0.0.0/0 10.0.0.0/8 192.0.2.0/24"),
            ("192.0.2.1/24 10.96.0.10/32 169.254.20.10/32", ""),
            ("192.0.2.1/24 192.0.2.241/32", ""),
            ("192.0.2.1/24 192.0.2.241/24", ""),
            ("192.0.2.1/24 fd00:96::a/128", "fd00:96::a/128"),
        ] {
            assert_eq!(check(addresses, routes), "none", "{addresses}");
        }
    }

    #[test]
    fn a_network_that_would_hide_the_neighbours_is_refused() {
        for (addresses, network) in [
            ("192.0.2.241/24", "192.0.2.240/28"),
            ("10.96.0.5/32", "10.96.0.0/16"),
            ("192.0.2.1/24 10.96.3.1/24", "10.96.0.0/16"),
            ("192.0.2.1/24 10.128.0.0/32", "10.128.0.0/14"),
            ("100.64.3.5/16", "100.64.0.0/16"),
            ("100.64.3.5/10", "100.64.0.0/16"),
        ] {
            let result = check(addresses, "");
            assert!(result.starts_with(&format!("error: {network}")), "{result}");
        }
    }

    #[test]
    fn other_overlaps_are_reported() {
        for (addresses, routes, expected) in [
            ("100.64.3.5/24", "", "100.64.0.0/16 overlaps 100.64.3.5/24"),
            ("100.70.0.5/10", "", "100.64.0.0/16 overlaps 100.70.0.5/10"),
            ("10.0.0.5/8", "", "10.128.0.0/14 overlaps 10.0.0.5/8"),
            (
                "192.0.2.1/24",
                "10.129.0.0/24",
                "10.128.0.0/14 overlaps the route to 10.129.0.0/24 through eth0",
            ),
        ] {
            let result = check(addresses, routes);
            assert!(result.starts_with(expected), "{result}");
        }
    }
}
