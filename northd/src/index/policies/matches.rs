//! Builds the conditions of ACLs: those on the peer of a packet, and those on its port.
//!
//! On the cluster's router, switches know the [`Class`] of each peer. Other routers have no hosts,
//! and their addresses may equal those of nodes. There a condition lists the networks of pods.
//!
//! Must not: list addresses of pods. Each new pod would then change ACLs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ipnet::IpNet;
use weft_expr::{Constant, Expr, Operand, Predicate, Relation, Symbol};
use weft_schema::internal::cilium::Class;
use weft_schema::internal::http::Direction;

use super::Selectors;
use super::groups::{GroupKey, NamedPort, name_of};
use super::spec::{Classes, Peer, Port};
use crate::index::cluster::Cluster;
use crate::index::objects::protocol::Protocol;
use crate::index::workloads::labels::{PodSelector, SelectorId};

/// The place of some ACLs: a direction of one policy, on one router.
pub(super) struct Place<'a, 'c> {
    pub(super) selectors: &'a Selectors,
    pub(super) router: &'a Arc<str>,
    pub(super) direction: Direction,
    pub(super) cluster: &'a Cluster<'c>,
}

impl Place<'_, '_> {
    /// Returns the key of the group of a selector's pods on this router. With `port`, the group has
    /// only the pods that define this named port with the same numbers.
    pub(super) fn group(&self, selector: SelectorId, port: Option<NamedPort>) -> GroupKey {
        GroupKey {
            selector,
            router: Arc::clone(self.router),
            port: port.map(Arc::new),
            within: None,
            unisolated: None,
        }
    }

    /// Returns the match for any of these peers, except domain names. With `port`, selectors match
    /// only the pods that have this named port. Adds the groups that it names to `peer_groups`.
    pub(super) fn peers_match(
        &self,
        peers: &[Peer],
        port: Option<&NamedPort>,
        peer_groups: &mut Vec<GroupKey>,
    ) -> Expr {
        let classes = peers.iter().filter_map(|peer| match peer {
            Peer::Class(classes) => Some(self.class(*classes)),
            _ => None,
        });
        let peers = Vec::from_iter(peers);
        let addresses = FAMILIES.map(|it| self.in_family(&peers, it, port, peer_groups));
        Expr::any(addresses.into_iter().chain(classes))
    }

    /// Returns the match for the peers that have one of these classes.
    pub(super) fn class(&self, classes: Classes) -> Expr {
        let (settings, networks) = (self.cluster.settings, self.cluster.networks);
        let is_of_tenants = settings.is_of_tenants(self.router);
        if settings.knows_hosts() && !is_of_tenants {
            return match classes {
                Classes::Only(class) => Symbol::Reg0.bit(class.bit()).is(1),
                Classes::Cluster => Symbol::Reg0.bit(Class::World.bit()).is(0),
            };
        }
        let relation = match classes {
            Classes::Only(Class::Host | Class::Node) => return Expr::False,
            Classes::Only(Class::World) => Relation::NotEqual,
            Classes::Only(Class::Pod) | Classes::Cluster => Relation::Equal,
        };
        let specs = networks
            .on_router(self.router)
            .filter_map(|it| networks.spec(it));
        let mut pods = Vec::from_iter(specs.flat_map(|it| &it.subnets).copied());
        pods.extend(&settings.cluster_cidrs);
        let of_tenants = settings.addressing.networks(settings.tenants_space);
        pods.extend(of_tenants.into_iter().filter(|_| is_of_tenants));
        let pods = IpNet::aggregate(&pods);
        Expr::any(FAMILIES.map(|family| {
            let own = pods
                .iter()
                .filter(|it| it.addr().is_ipv4() == family.is_ipv4);
            let (address, own) = (self.address(family), Vec::from_iter(own.map(prefix)));
            match (&own[..], relation) {
                ([], Relation::NotEqual) => address.is(Constant::masked(0, 0)),
                _ => Expr::compare(
                    address,
                    relation,
                    own.into_iter().map(Operand::from).collect(),
                ),
            }
        }))
    }

    /// Returns the field with the peer's address.
    fn address(&self, family: Family) -> Symbol {
        match self.direction {
            Direction::Ingress => family.source,
            Direction::Egress => family.destination,
        }
    }

    /// Returns the match for the peers' addresses in one family, which is false if they have none.
    /// Adds each group that the match refers to as an address set to `peer_groups`.
    fn in_family(
        &self,
        peers: &[&Peer],
        family: Family,
        port: Option<&NamedPort>,
        peer_groups: &mut Vec<GroupKey>,
    ) -> Expr {
        let address = self.address(family);
        let settings = self.cluster.settings;
        let pods_have_family = match family.is_ipv4 {
            true => settings.addressing.ipv4,
            false => settings.addressing.ipv6.is_some(),
        };
        let is_of_family = |network: &IpNet| network.addr().is_ipv4() == family.is_ipv4;
        let (mut sets, mut networks, mut with_exceptions) = (Vec::new(), Vec::new(), Vec::new());
        let mut by_class: BTreeMap<Classes, Vec<&Peer>> = BTreeMap::new();
        for peer in peers {
            match peer {
                Peer::Domain(_) | Peer::Class(_) => {}
                Peer::Within(classes, inner) => by_class.entry(*classes).or_default().push(inner),
                Peer::Block(cidr, _) if !is_of_family(cidr) => {}
                Peer::Block(cidr, except) if except.is_empty() => networks.push(*cidr),
                Peer::Block(cidr, except) => {
                    let except = except.iter().map(|it| prefix(it).into()).collect();
                    let outside = Expr::compare(address, Relation::NotEqual, except);
                    with_exceptions.push(address.is(prefix(cidr)) & outside);
                }
                Peer::Nodes(selector) => {
                    let nodes = self.cluster.hosts.nodes().iter();
                    for (name, node) in nodes.filter(|(_, node)| selector.matches(&node.labels)) {
                        let own = self.cluster.hosts.addresses_of(name);
                        let addresses = node.listed.iter().chain(&own).copied();
                        networks.extend(addresses.map(IpNet::from).filter(is_of_family));
                    }
                }
                Peer::Pods(_) if !pods_have_family => {}
                // "All pods" is matched by the cluster's networks, because an address set would
                // need a flow for each pod.
                Peer::Pods(selector)
                    if port.is_none()
                        && *selector == PodSelector::all()
                        && settings.has_hosts()
                        && !self.cluster.migration.is_active()
                        && **self.router == *settings.router =>
                {
                    let all = settings.cluster_cidrs.iter();
                    let all = all.chain(&settings.namespace_cidrs).copied();
                    networks.extend(all.filter(is_of_family));
                }
                Peer::Pods(selector) => {
                    let Some(selector) = self.selectors.get(selector) else {
                        continue;
                    };
                    let group = self.group(*selector, port.cloned());
                    sets.push(self.address_set(&group, family));
                    peer_groups.push(group);
                }
            }
        }
        sets.sort_unstable();
        sets.dedup();
        // Stored rows list networks in the order of their text. Another order would rewrite them.
        networks.sort_by_cached_key(ToString::to_string);
        networks.dedup();
        let sets = sets.into_iter().map(Operand::AddressSet);
        let operands = sets.chain(networks.iter().map(|it| prefix(it).into()));
        let listed = Expr::compare(address, Relation::Equal, operands.collect());
        let limited = by_class.into_iter().map(|(classes, inner)| {
            self.in_family(&inner, family, port, peer_groups) & self.class(classes)
        });
        listed | Expr::any(with_exceptions) | Expr::any(limited)
    }

    /// Returns the name of the address set that has the addresses of a group's ports.
    pub(super) fn address_set(&self, group: &GroupKey, family: Family) -> Arc<str> {
        let group = name_of(group, self.cluster.labels);
        [&group, "_", family.name].concat().into()
    }
}

/// Returns the match for packets to any of these ports. Named ports are skipped.
pub(super) fn ports_match(ports: &[Port]) -> Expr {
    let symbols = |protocol| match protocol {
        Protocol::Tcp => (Predicate::Tcp, Symbol::TcpDst),
        Protocol::Udp => (Predicate::Udp, Symbol::UdpDst),
        Protocol::Sctp => (Predicate::Sctp, Symbol::SctpDst),
    };
    let mut numbers: BTreeMap<Protocol, BTreeSet<u16>> = BTreeMap::new();
    let mut alternatives = Vec::new();
    for port in ports {
        match *port {
            Port::All(protocol) => alternatives.push(symbols(protocol).0.into()),
            Port::Range(protocol, first, last) if first == last => {
                numbers.entry(protocol).or_default().insert(first);
            }
            Port::Range(protocol, first, last) => {
                let (_, field) = symbols(protocol);
                alternatives.push(field.at_least(first) & field.at_most(last));
            }
            Port::Icmp(true, None) => alternatives.push(Predicate::Icmp4.into()),
            Port::Icmp(false, None) => alternatives.push(Predicate::Icmp6.into()),
            Port::Icmp(true, Some(kind)) => alternatives.push(Symbol::Icmp4Type.is(kind)),
            Port::Icmp(false, Some(kind)) => alternatives.push(Symbol::Icmp6Type.is(kind)),
            Port::Named(..) => {}
        }
    }
    for (protocol, numbers) in numbers {
        alternatives.push(symbols(protocol).1.one_of(numbers));
    }
    Expr::any(alternatives)
}

fn prefix(network: &IpNet) -> Constant {
    Constant::prefix(network.addr(), network.prefix_len())
}

/// An address family, with its fields in matches.
#[derive(Clone, Copy)]
pub(super) struct Family {
    /// Suffix in the names of address sets and ACLs.
    pub(super) name: &'static str,
    pub(super) is_ipv4: bool,
    source: Symbol,
    pub(super) destination: Symbol,
}

pub(super) const FAMILIES: [Family; 2] = [
    Family {
        name: "ip4",
        is_ipv4: true,
        source: Symbol::Ip4Src,
        destination: Symbol::Ip4Dst,
    },
    Family {
        name: "ip6",
        is_ipv4: false,
        source: Symbol::Ip6Src,
        destination: Symbol::Ip6Dst,
    },
];
