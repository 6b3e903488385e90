//! The ranges of addresses that the rules of policies and Services distinguish, before or after the
//! previewed change. No rule treats two addresses of a range differently, so one address stands for
//! all.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Subnets, Ipv6Subnets};
use serde_json::Value;
use weft_northd::internal::{Resource, written_source_ranges};
use weft_schema::service::NODE_PORTS;

use crate::change::Edits;
use crate::cluster::Cluster;

/// Ranges that cover all addresses of both families, numbered in ascending order.
#[derive(Debug)]
pub(crate) struct Ranges {
    /// The first address of each range, IPv4 before IPv6. A range ends where the next one starts.
    firsts: Vec<IpAddr>,
    /// Networks with no machine outside the cluster.
    inside: Vec<IpNet>,
}

impl Ranges {
    /// The ranges also distinguish `networks`.
    pub(crate) fn new(cluster: &Cluster, edits: &Edits, mut networks: Vec<IpNet>) -> Ranges {
        for object in cluster
            .objects
            .values()
            .chain(edits.objects.values().flatten())
        {
            networks.extend(networks_of(object));
            if matches!(object, Resource::EndpointSlice(_))
                && edits.cilium.may_name(&object.reference())
            {
                networks.extend(listed_endpoints(object));
            }
        }
        let mut firsts =
            BTreeSet::from([Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]);
        for network in networks {
            firsts.insert(network.network());
            firsts.extend(after(&network));
        }
        let config = &cluster.config;
        let configured = [
            &config.cluster_cidrs,
            &config.namespace_cidrs,
            &config.service_cidrs,
            &config.load_balancer_pool,
        ];
        let join = config.hosts.iter().map(|it| &it.join_cidrs);
        let mut inside = Vec::from_iter(configured.into_iter().chain(join).flatten().copied());
        inside.extend(SPECIAL.iter().filter_map(|it| it.parse::<IpNet>().ok()));
        inside.extend(IpNet::new(NODE_PORTS.0.into(), 24).map(|it| it.trunc()));
        inside.extend(cluster.nodes().flat_map(|it| it.1).map(IpNet::from));
        Ranges {
            firsts: firsts.into_iter().collect(),
            inside: IpNet::aggregate(&inside),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.firsts.len()
    }

    /// Returns whether any rule names a network.
    pub(crate) fn are_divided(&self) -> bool {
        self.len() > 2
    }

    /// Returns whether a rule names only a part of a network.
    pub(crate) fn divide(&self, network: &IpNet) -> bool {
        self.of(network.network()) != self.of(network.broadcast())
    }

    /// Returns the number of an address's range.
    pub(crate) fn of(&self, address: IpAddr) -> usize {
        self.firsts.partition_point(|first| *first <= address) - 1
    }

    pub(crate) fn is_outside(&self, address: IpAddr) -> bool {
        !self.inside.iter().any(|it| it.contains(&address))
    }

    /// Returns an address of a range that is outside the cluster, if there is one.
    pub(crate) fn outside_in(&self, range: usize) -> Option<IpAddr> {
        let candidates = std::iter::once(self.firsts[range]);
        let mut candidates = candidates.chain(self.inside.iter().filter_map(after));
        candidates.find(|it| self.of(*it) == range && self.is_outside(*it))
    }

    /// Returns the fewest networks that cover these ranges.
    pub(crate) fn networks(&self, ranges: impl IntoIterator<Item = usize>) -> Vec<IpNet> {
        let mut networks = Vec::new();
        for range in ranges {
            match (self.firsts[range], self.firsts.get(range + 1)) {
                (IpAddr::V4(first), next) => {
                    let last = match next {
                        Some(IpAddr::V4(next)) => next.to_bits() - 1,
                        _ => u32::MAX,
                    };
                    networks.extend(Ipv4Subnets::new(first, last.into(), 0).map(IpNet::V4));
                }
                (IpAddr::V6(first), next) => {
                    let last = match next {
                        Some(IpAddr::V6(next)) => next.to_bits() - 1,
                        _ => u128::MAX,
                    };
                    networks.extend(Ipv6Subnets::new(first, last.into(), 0).map(IpNet::V6));
                }
            }
        }
        IpNet::aggregate(&networks)
    }
}

/// Returns the first address after a network. `None` at the end of its family.
fn after(network: &IpNet) -> Option<IpAddr> {
    Some(match network.broadcast() {
        IpAddr::V4(last) => Ipv4Addr::from_bits(last.to_bits().checked_add(1)?).into(),
        IpAddr::V6(last) => Ipv6Addr::from_bits(last.to_bits().checked_add(1)?).into(),
    })
}

/// Returns the networks that the rules of an object name.
pub(crate) fn networks_of(object: &Resource) -> BTreeSet<IpNet> {
    let mut networks = BTreeSet::new();
    let mut add = |text: &str| networks.extend(text.trim().parse::<IpNet>());
    match object {
        Resource::NetworkPolicy(policy) => {
            let Some(spec) = &policy.spec else {
                return networks;
            };
            let senders = spec.ingress.iter().flatten().map(|it| &it.from);
            let peers = senders.chain(spec.egress.iter().flatten().map(|it| &it.to));
            for block in peers.flatten().flatten().flat_map(|it| &it.ip_block) {
                add(&block.cidr);
                block.except.iter().flatten().for_each(|it| add(it));
            }
        }
        Resource::Service(service) => {
            for (_, range) in written_source_ranges(service) {
                add(range);
            }
        }
        Resource::ClusterPolicy(object) => {
            each_text(&object.spec, &mut add);
        }
        other => {
            networks.extend(other.grouped_networks());
            let body = other.cilium_policy().map_or(&Value::Null, |it| it.1);
            each_text(body, &mut |text| {
                let single = text.parse::<IpAddr>().map(IpNet::from);
                networks.extend(single.or_else(|_| text.parse()));
            });
        }
    }
    networks
}

/// Returns the addresses of an EndpointSlice that belong to no pod.
fn listed_endpoints(object: &Resource) -> impl Iterator<Item = IpNet> {
    let endpoints = match object {
        Resource::EndpointSlice(slice) => slice.endpoints.as_slice(),
        _ => &[],
    };
    let others = endpoints.iter().filter(|it| it.target_ref.is_none());
    let texts = others.flat_map(|it| &it.addresses);
    texts.filter_map(|it| it.parse::<IpAddr>().ok().map(IpNet::from))
}

fn each_text(value: &Value, visit: &mut impl FnMut(&str)) {
    match value {
        Value::String(text) => visit(text),
        Value::Array(items) => items.iter().for_each(|it| each_text(it, visit)),
        Value::Object(fields) => fields.values().for_each(|it| each_text(it, visit)),
        _ => {}
    }
}

/// Networks that routers do not forward to a single machine.
const SPECIAL: [&str; 6] = [
    "0.0.0.0/8",
    "127.0.0.0/8",
    "224.0.0.0/3",
    "::/8",
    "fe80::/10",
    "ff00::/8",
];
