//! Checks of the subnets that a network asks for.
//!
//! They must not overlap another network of the router, or addresses that the same pods or their
//! Services use. *Hosts* are the nodes' own network stacks, which reach only the cluster's router.

use std::net::Ipv4Addr;

use ipnet::IpNet;

use super::Networks;
use crate::index::ipam::addresses::ReserveError;
use crate::index::ipam::span::Span;
use crate::index::objects::id::NetworkId;
use crate::index::settings::{display_list, overlap};
use crate::index::topology::network_spec::NetworkSpec;

impl Networks {
    /// Checks the subnets of a network that does not exist yet. If pods use it already (`is_kept`),
    /// it is accepted even if hosts no longer route it.
    pub(super) fn check(
        &self,
        network: &NetworkId,
        spec: &NetworkSpec,
        is_kept: bool,
    ) -> Result<(), String> {
        let router = &spec.router;
        let is_on_cluster_router = *router == self.settings.router;
        for subnet in &spec.subnets {
            if !is_kept && is_on_cluster_router {
                self.check_routing(subnet)?;
            }
            if let Some((theirs, other)) = self.overlapping(router, *subnet) {
                return Err(format!(
                    "{subnet} overlaps {theirs} of {} on the same router {router}; \
                     choose another subnet, or another router with weft.dev/router",
                    other.described()
                ));
            }
            let mut cluster = self.settings.cluster_cidrs.iter();
            let Some(cluster) = cluster.find(|cidr| overlap(cidr, subnet)) else {
                continue;
            };
            if is_on_cluster_router {
                return Err(format!(
                    "{subnet} overlaps the cluster CIDR {cluster}, from which pods on router {router} get \
                     their addresses; choose another subnet, or a router of its own with weft.dev/router"
                ));
            }
            if !matches!(network, NetworkId::Namespace(_)) {
                return Err(format!(
                    "{subnet} overlaps the cluster CIDR {cluster}, from which its pods have the address of \
                     their first interface; choose another subnet"
                ));
            }
        }
        Ok(())
    }

    /// Checks a subnet on the cluster's router, where Services and hosts are. Hosts must route the
    /// subnet to the pods, and their routes are fixed when a node is set up.
    fn check_routing(&self, subnet: &IpNet) -> Result<(), String> {
        let settings = &self.settings;
        if settings.has_hosts() {
            let mut routed = settings.namespace_cidrs.iter();
            return match routed.any(|it| it.contains(subnet)) {
                true => Ok(()),
                false => Err(format!(
                    "{subnet} is not in a network that nodes route to namespaces ({}); configure one (namespaceCIDRs, --namespace-cidr), or give the \
                     namespace a router of its own with weft.dev/router",
                    match settings.namespace_cidrs.is_empty() {
                        true => "none is configured".to_owned(),
                        false => display_list(&settings.namespace_cidrs),
                    }
                )),
            };
        }
        let services = [
            &settings.service_cidrs,
            &settings.load_balancer_pool,
            &settings.external_cidrs,
        ];
        let mut services = services.into_iter().flatten();
        match services.find(|it| overlap(it, subnet)) {
            Some(services) => Err(format!(
                "{subnet} overlaps {services}, where Services have their addresses; choose another subnet"
            )),
            None => Ok(()),
        }
    }
}

/// The message for subnets with addresses that are in use.
pub(super) fn describe((subnet, error): (Span, ReserveError), router: &str) -> String {
    match error {
        ReserveError::Aggregate(aggregate, node) => format!(
            "{subnet} overlaps {aggregate}, from which pods on node {node} and router {router} have \
             their addresses; choose another subnet"
        ),
        ReserveError::Counted(index) => format!(
            "{subnet} contains {}, and a pod without IPv4 on router {router} has the MAC address that follows from it; \
             choose another subnet",
            Ipv4Addr::from_bits(index)
        ),
    }
}
