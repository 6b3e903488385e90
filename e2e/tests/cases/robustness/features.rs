//! The features that a cluster can have, and the pairs of them that can meet.

use std::collections::BTreeSet;

use weft_fabric::probe::Family;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Feature {
    Ipv4,
    Ipv6,
    DualStack,
    Geneve,
    Vxlan,
    Direct,
    /// Another network carries the packets.
    PolicyOnly,
    Encryption,
    Record,
    Tenants,
    NetworkPolicy,
    ClusterNetworkPolicy,
    AdminNetworkPolicy,
    BaselineAdminNetworkPolicy,
    DomainNames,
    ClusterIp,
    NodePort,
    /// With an address of a pool, which the nodes announce.
    LoadBalancer,
    ExternalIps,
    InternalLocal,
    ExternalLocal,
    EgressIp,
    /// Policies of both kinds.
    Cilium,
    /// Cilium's policies with HTTP rules, and a replica of the proxy for each direction.
    Http,
}

impl Feature {
    /// A cluster has one of these.
    pub(super) const FAMILIES: [Self; 3] = [Self::Ipv4, Self::Ipv6, Self::DualStack];
    /// A cluster in the full mode has one of these.
    pub(super) const ENCAPSULATIONS: [Self; 3] = [Self::Geneve, Self::Vxlan, Self::Direct];
    /// Settings that are on or off.
    pub(super) const OPTIONS: [Self; 2] = [Self::Encryption, Self::Record];
    /// Each has the name of its kind.
    pub(super) const POLICIES: [Self; 4] = [
        Self::NetworkPolicy,
        Self::ClusterNetworkPolicy,
        Self::AdminNetworkPolicy,
        Self::BaselineAdminNetworkPolicy,
    ];
    pub(super) const SERVICES: [Self; 4] = [
        Self::ClusterIp,
        Self::NodePort,
        Self::LoadBalancer,
        Self::ExternalIps,
    ];
    const OTHERS: [Self; 7] = [
        Self::Tenants,
        Self::DomainNames,
        Self::InternalLocal,
        Self::ExternalLocal,
        Self::EgressIp,
        Self::Cilium,
        Self::Http,
    ];

    /// These need the full mode, or kube-proxy serves them.
    pub(super) const OF_FULL_MODE: [Self; 9] = [
        Self::Geneve,
        Self::Vxlan,
        Self::Direct,
        Self::Encryption,
        Self::Tenants,
        Self::NodePort,
        Self::LoadBalancer,
        Self::ExternalLocal,
        Self::EgressIp,
    ];

    /// Returns the features that come and go with objects.
    pub(super) fn of_objects() -> Vec<Self> {
        [&Self::POLICIES[..], &Self::SERVICES, &Self::OTHERS].concat()
    }

    pub(super) fn all() -> impl Iterator<Item = Self> {
        let settings = [&Self::FAMILIES[..], &Self::ENCAPSULATIONS, &Self::OPTIONS];
        let settings = settings.concat().into_iter().chain([Self::PolicyOnly]);
        settings.chain(Self::of_objects())
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Features(pub BTreeSet<Feature>);

impl Features {
    pub(super) fn has(&self, feature: Feature) -> bool {
        self.0.contains(&feature)
    }

    /// Takes a value for IPv4 and one for IPv6. Returns those of the cluster's families.
    pub(super) fn of<T>(&self, [ipv4, ipv6]: [T; 2]) -> Vec<T> {
        let ipv4 = (!self.has(Feature::Ipv6)).then_some(ipv4);
        let ipv6 = (!self.has(Feature::Ipv4)).then_some(ipv6);
        ipv4.into_iter().chain(ipv6).collect()
    }

    pub(super) fn families(&self) -> Vec<Family> {
        self.of(Family::ALL)
    }

    /// Returns each pair once, in ascending order.
    pub(super) fn pairs(&self) -> Pairs {
        let after = |one: Feature| self.0.range(one..).skip(1).map(move |other| [one, *other]);
        self.0.iter().copied().flat_map(after).collect()
    }
}

pub(super) type Pairs = BTreeSet<[Feature; 2]>;

/// Returns the pairs that weft accepts in one cluster.
pub(super) fn all_pairs() -> Pairs {
    let only_geneve_is_encrypted = [Feature::Vxlan, Feature::Direct, Feature::Encryption];
    let exclusive = [
        Feature::FAMILIES,
        Feature::ENCAPSULATIONS,
        only_geneve_is_encrypted,
    ];
    let mut all = Features(Feature::all().collect()).pairs();
    all.retain(|pair| {
        !pair.contains(&Feature::PolicyOnly)
            || !pair.iter().any(|it| Feature::OF_FULL_MODE.contains(it))
    });
    exclusive
        .into_iter()
        .fold(all, |all, it| &all - &Features(it.into()).pairs())
}
