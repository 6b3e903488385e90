//! A checked configuration, with what follows from it: the address spaces of pods.
//!
//! An *index* is a 32-bit number from which a pod's addresses follow, and a *span* is a prefix of
//! indices. Hosts *take part* if they are connected to the pod network. A *tenant* is then a
//! namespace with its own router.

use std::fmt::{Display, Write as _};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Net};
use weft_schema::internal::settings::Features;

use super::config::{Config, ConfigError, HostConfig, Records};
use super::ipam::addressing::{Addressing, ipv4_span};
use super::ipam::span::Span;

/// A checked configuration.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// Name of the cluster's router.
    pub(crate) router: Arc<str>,
    pub(crate) cluster_cidrs: Vec<IpNet>,
    /// Networks of the hosts' addresses; empty if hosts take no part.
    pub(crate) join_cidrs: Vec<IpNet>,
    pub(crate) service_cidrs: Vec<IpNet>,
    pub(crate) load_balancer_pool: Vec<IpNet>,
    pub(crate) external_cidrs: Vec<IpNet>,
    pub(crate) reserved_cidrs: Vec<IpNet>,
    pub(crate) namespace_cidrs: Vec<IpNet>,
    /// Networks of the pods of another pod network, while weft replaces it.
    pub(crate) old_cidrs: Vec<IpNet>,
    pub(crate) node_ports: RangeInclusive<u16>,
    pub(crate) derives_endpoints: bool,
    pub(crate) records: Records,
    pub(crate) features: Features,
    pub(crate) addressing: Addressing,
    /// Indices of pods on the cluster's router.
    pub(crate) space: Span,
    /// Indices of pods on all other routers, if hosts take part. It does not overlap `space`,
    /// because these pods also have an address on the cluster's router.
    pub(crate) tenants_space: Span,
}

impl Settings {
    /// Checks a configuration.
    ///
    /// # Errors
    /// Its networks cannot be used.
    pub(crate) fn new(config: Config, features: Features) -> Result<Self, ConfigError> {
        let space = space(&config.cluster_cidrs)?;
        let cluster_cidrs: Vec<IpNet> = config.cluster_cidrs.iter().map(IpNet::trunc).collect();
        let join_cidrs = join_cidrs(config.hosts.filter(|_| !features.is_policy_only))?;
        check_families(&config.service_cidrs)?;
        let all: Vec<&IpNet> = cluster_cidrs
            .iter()
            .chain(&join_cidrs)
            .chain(&config.service_cidrs)
            .chain(&config.load_balancer_pool)
            .chain(&config.external_cidrs)
            .collect();
        // Subnets of namespaces are on the cluster's router alone, so tenants may use the same
        // addresses.
        let tenants_space = tenants_space(space, &all);
        let all: Vec<&IpNet> = all.into_iter().chain(&config.namespace_cidrs).collect();
        for (number, network) in all.iter().enumerate() {
            let mut others = all.iter().skip(number.saturating_add(1));
            if let Some(other) = others.find(|other| overlap(network, other)) {
                return Err(ConfigError::Overlap(**network, **other));
            }
        }
        Ok(Self {
            router: config.router.into(),
            service_cidrs: config.service_cidrs.iter().map(IpNet::trunc).collect(),
            load_balancer_pool: config.load_balancer_pool.iter().map(IpNet::trunc).collect(),
            external_cidrs: config.external_cidrs,
            reserved_cidrs: config.reserved_cidrs,
            namespace_cidrs: config.namespace_cidrs,
            old_cidrs: Vec::new(),
            node_ports: config.node_ports,
            derives_endpoints: config.derive_endpoints,
            records: config.records,
            features,
            join_cidrs,
            addressing: Addressing::of(&cluster_cidrs),
            cluster_cidrs,
            space,
            tenants_space,
        })
    }

    /// Returns whether hosts take part.
    pub(crate) fn has_hosts(&self) -> bool {
        !self.join_cidrs.is_empty()
    }

    /// Returns whether pods exchange packets with hosts, also through another pod network.
    pub(crate) fn knows_hosts(&self) -> bool {
        self.has_hosts() || self.features.is_policy_only
    }

    /// The reason why a Service cannot name an external address, with the remedy. `None` if it can.
    ///
    /// Without hosts, pods reach nothing outside the cluster. So a Service that names an address
    /// there takes no traffic from anything else.
    pub(crate) fn refusal(&self, address: IpAddr) -> Option<String> {
        let mut clusters = self.service_cidrs.iter().chain(&self.reserved_cidrs);
        if let Some(network) = clusters.find(|network| network.contains(&address)) {
            return Some(format!(
                "{address} is refused: it is in {network}, which is for cluster addresses; choose one of loadBalancerPools or externalCIDRs"
            ));
        }
        // Nodes route these networks to Services.
        let mut routed = self.load_balancer_pool.iter().chain(&self.external_cidrs);
        let is_permitted = !self.has_hosts() || routed.any(|it| it.contains(&address));
        (!is_permitted).then(|| {
            format!(
                "{address} is refused: Services can only name addresses of loadBalancerPools and externalCIDRs; to allow it, add its network to externalCIDRs (--external-cidr), unless nodes have addresses there"
            )
        })
    }

    /// Returns whether a router's pods have their first interface on the cluster's router instead.
    pub(crate) fn is_of_tenants(&self, router: &str) -> bool {
        self.has_hosts() && *router != *self.router
    }

    /// A name for a router's address space in messages, and the remedy when it is used up.
    pub(crate) fn describe_space(&self, router: &str) -> (String, &'static str) {
        match self.is_of_tenants(router) {
            true => (
                format!(
                    "{}, which is for tenants without subnets,",
                    self.tenants_space
                ),
                "give the namespace subnets of its own with weft.dev/subnets",
            ),
            false => (
                format!("the cluster CIDR {}", display_list(&self.cluster_cidrs)),
                "give a larger one (clusterCIDRs, --cluster-cidr)",
            ),
        }
    }
}

/// Returns whether two networks share an address.
pub(crate) fn overlap(a: &IpNet, b: &IpNet) -> bool {
    a.contains(b) || b.contains(a)
}

/// `a, b, c`.
pub(crate) fn display_list(items: impl IntoIterator<Item: Display>) -> String {
    joined(items, ", ")
}

/// Returns the texts of the items, with a separator between them.
pub(crate) fn joined(items: impl IntoIterator<Item: Display>, separator: &str) -> String {
    // Most lists are one or two addresses.
    let mut text = String::with_capacity(32);
    for (number, item) in items.into_iter().enumerate() {
        let separator = if number == 0 { "" } else { separator };
        let _ = write!(text, "{separator}{item}");
    }
    text
}

fn space(cluster_cidrs: &[IpNet]) -> Result<Span, ConfigError> {
    for (number, network) in cluster_cidrs.iter().enumerate() {
        check_length(*network, 29)?;
        check_families(cluster_cidrs.get(..=number).unwrap_or_default())?;
    }
    if cluster_cidrs.is_empty() {
        return Err(ConfigError::NoClusterCidr);
    }
    let (first, length) = INDICES_WITHOUT_IPV4;
    Ok(ipv4_span(cluster_cidrs).unwrap_or(Span::containing(first, length)))
}

fn join_cidrs(hosts: Option<HostConfig>) -> Result<Vec<IpNet>, ConfigError> {
    let networks = hosts.map_or_else(Vec::new, |hosts| hosts.join_cidrs);
    for (number, network) in networks.iter().enumerate() {
        check_families(networks.get(..=number).unwrap_or_default())?;
        check_length(*network, 28)?;
    }
    Ok(networks.iter().map(IpNet::trunc).collect())
}

/// Checks the length of a prefix. IPv6 has to leave 32 bits.
fn check_length(found: IpNet, longest_ipv4: u8) -> Result<(), ConfigError> {
    let longest = match found {
        IpNet::V4(_) => longest_ipv4,
        IpNet::V6(_) => 96,
    };
    match found.prefix_len() > longest {
        true => Err(ConfigError::TooLong { found, longest }),
        false => Ok(()),
    }
}

fn check_families(networks: &[IpNet]) -> Result<(), ConfigError> {
    for (number, network) in networks.iter().enumerate() {
        let mut others = networks.iter().take(number);
        if others.any(|other| other.addr().is_ipv4() == network.addr().is_ipv4()) {
            return Err(ConfigError::SecondOfFamily(*network));
        }
    }
    Ok(())
}

/// Chooses the address space of tenants: a /14 in a private network that overlaps no configured
/// network, as close to the end as possible. If there is none, tenants use the cluster's space.
fn tenants_space(cluster: Span, taken: &[&IpNet]) -> Span {
    let is_free = |span: &Span| {
        let network = Ipv4Net::new(span.first().into(), span.length());
        let network = network.map(IpNet::from);
        let mut taken = taken.iter();
        !span.overlaps(cluster) && network.is_ok_and(|it| !taken.any(|taken| overlap(taken, &it)))
    };
    let mut parts = PRIVATE.into_iter().flat_map(|(first, length)| {
        let parts = Span::containing(first, length).split(TENANTS_LENGTH);
        parts.collect::<Vec<Span>>().into_iter().rev()
    });
    parts.find(is_free).unwrap_or(cluster)
}

/// Indices of pods if the cluster has no IPv4 network: as many as with the default network.
const INDICES_WITHOUT_IPV4: (u32, u8) = (0x0a80_0000, 14);
/// Networks that tenants' addresses are taken from: 10.0.0.0/8 and 172.16.0.0/12 (RFC 1918), and
/// 100.64.0.0/10 (RFC 6598).
const PRIVATE: [(u32, u8); 3] = [(0x0a00_0000, 8), (0xac10_0000, 12), (0x6440_0000, 10)];
const TENANTS_LENGTH: u8 = 14;
