//! The facts that Services need from other parts of the index: the router of a namespace, the
//! addresses of a pod, and the addresses that a router reaches.
//!
//! Most namespaces share the cluster's logical router. A *tenant* is a namespace on a private
//! router, where its Services are served. A tenant's pod has its first interface on the cluster's
//! router, and a second one on the tenant's. *Hosts*, the nodes' own network stacks, are connected
//! only to the cluster's router, through the *join network*.

use std::net::IpAddr;
use std::sync::Arc;

use super::backend::Backend;
use super::endpoint::{self, Endpoints};
use crate::index::cluster::Cluster;
use crate::index::objects::id::{NetworkId, PodId};

impl Cluster<'_> {
    /// Returns the router on which the Services of a namespace are served.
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

    /// Replaces the address of each endpoint of a tenant with that of the pod's interface on the
    /// tenant's router. EndpointSlices list the first interface, which this router does not reach.
    /// An endpoint that names no pod stays unchanged.
    pub(super) fn on_tenants_network(&self, namespace: &Arc<str>, known: Endpoints) -> Endpoints {
        let mut endpoints = Endpoints::new();
        for ((address, port), endpoint) in known {
            let addresses = match &endpoint.pod {
                Some(pod) => {
                    let pod = PodId::sharing(namespace, pod);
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

    /// Returns a description, for messages, of the network of pods or hosts that contains
    /// `address`. Returns `None` if there is none. A virtual address must not be in such a network.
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
        let mut of_pods = self.settings.cluster_cidrs.iter();
        // Hosts route packets to any address outside the cluster.
        (is_cluster && self.settings.knows_hosts())
            || of_pods.any(|it| it.contains(&address))
            || self.networks.overlapping(router, address.into()).is_some()
            || is_cluster && self.hosts.node_with(address).is_some()
    }
}
