//! Questions of Services to the other sub-indexes: routers, addresses of pods, and which addresses
//! are in reach.

use std::net::IpAddr;
use std::sync::Arc;

use super::backend::Backend;
use super::endpoint::{self, Endpoints};
use crate::index::cluster::Cluster;
use crate::index::id::{NetworkId, PodId};

impl Cluster<'_> {
    /// The router that serves the Services of a namespace: its tenant's, if it is one.
    pub(in crate::index) fn router_of(&self, namespace: &Arc<str>) -> Arc<str> {
        let namespace = Arc::clone(namespace);
        self.router_of_network(&match self.pods.is_tenant(&namespace) {
            true => NetworkId::Tenant(namespace),
            false => NetworkId::Namespace(namespace),
        })
    }

    /// The router that a network is on, or the cluster's if the network does not exist.
    fn router_of_network(&self, network: &NetworkId) -> Arc<str> {
        let spec = self.networks.spec(network);
        Arc::clone(spec.map_or(&self.settings.router, |spec| &spec.router))
    }

    /// A pod's addresses: those of its port, or of its node if it is on the host's network.
    pub(super) fn addresses_of(&self, pod: &PodId, backend: &Backend) -> Vec<IpAddr> {
        if !backend.is_on_host {
            return self.addresses.addresses_of(&self.pods.serving_port(pod));
        }
        if !backend.addresses.is_empty() {
            return backend.addresses.clone();
        }
        let node = self.hosts.nodes().get(&backend.node);
        node.map(|node| node.addresses.clone()).unwrap_or_default()
    }

    /// Replaces the addresses of a tenant's endpoints. EndpointSlices have those of the pods' first
    /// interfaces, on the cluster's router, and the tenant's Services are on its own.
    pub(super) fn on_tenants_network(&self, namespace: &Arc<str>, known: Endpoints) -> Endpoints {
        let mut endpoints = Endpoints::new();
        for ((address, port), endpoint) in known {
            let addresses = match &endpoint.pod {
                Some(pod) => {
                    let pod = PodId {
                        namespace: Arc::clone(namespace),
                        name: Arc::clone(pod),
                    };
                    self.addresses.addresses_of(&self.pods.serving_port(&pod))
                }
                None => vec![address],
            };
            let mut addresses = addresses.into_iter();
            if let Some(own) = addresses.find(|own| own.is_ipv4() == address.is_ipv4()) {
                endpoint::add(&mut endpoints, (own, port), endpoint);
            }
        }
        endpoints
    }

    /// The network of pods or hosts that contains an address. A virtual address must not be in one.
    pub(super) fn network_of_pods(&self, router: &str, address: IpAddr) -> Option<String> {
        let mut cluster = self.settings.cluster_cidrs.iter();
        if let Some(network) = cluster.find(|network| network.contains(&address)) {
            return Some(format!("the cluster CIDR {network}"));
        }
        let mut join = self.settings.join_cidrs.iter();
        if let Some(network) = join.find(|network| network.contains(&address)) {
            return Some(format!("the join network {network}"));
        }
        let (subnet, network) = self.networks.overlapping(router, address.into())?;
        Some(format!("{subnet} of namespace {}", network.shown()))
    }

    /// Returns whether packets from the switches of a router reach an address.
    pub(super) fn is_in_reach(&self, router: &str, address: IpAddr) -> bool {
        let is_cluster = *router == *self.settings.router;
        let is_of_node = || {
            let mut nodes = self.hosts.nodes().values();
            nodes.any(|node| node.addresses.contains(&address))
        };
        // Through hosts, every address is in reach.
        (is_cluster && self.settings.has_hosts())
            || self
                .settings
                .cluster_cidrs
                .iter()
                .any(|it| it.contains(&address))
            || self.networks.overlapping(router, address.into()).is_some()
            || is_cluster && is_of_node()
    }
}
