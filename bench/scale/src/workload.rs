//! The size of a measured cluster, and where its pods run.
//!
//! A namespace has 100 pods: 20 applications with 5 pods each. A scheduler spreads them, so they
//! are on as many nodes as possible. A Service selects one application, and a policy lets one
//! application reach another one.
//!
//! Must not: depend on chance. Two runs measure the same cluster.

use std::net::Ipv4Addr;
use std::ops::Range;

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use crate::api::ServerKind;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    pub(crate) server: ServerKind,
    pub(crate) nodes: usize,
    pub(crate) pods: usize,
    pub(crate) services: usize,
    pub(crate) policies: usize,
    /// True if the pods' network is kubeadm's /16, and each node has a /24 of it.
    pub(crate) is_kubeadm: bool,
    /// True if another network assigns the addresses of pods.
    pub(crate) is_policy_only: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Pod {
    /// Unique in the cluster.
    pub(crate) number: usize,
    pub(crate) namespace: usize,
    pub(crate) application: usize,
    pub(crate) node: usize,
}

impl Workload {
    /// Returns the heading of its column.
    pub(crate) fn title(&self) -> String {
        match self.server {
            ServerKind::StandIn => self.nodes.to_string(),
            ServerKind::Real => format!("{} real API", self.nodes),
        }
    }

    /// Returns its name in messages.
    pub(crate) fn name(&self) -> String {
        match self.server {
            ServerKind::StandIn => format!("{} nodes", self.nodes),
            ServerKind::Real => format!("{} nodes with a real API server", self.nodes),
        }
    }

    pub(crate) fn is_at_most(&self, other: &Workload) -> bool {
        self.server == other.server && self.nodes <= other.nodes
    }

    /// Returns whether only the number of nodes differs, and each node has the same load.
    pub(crate) fn is_proportional_to(&self, other: &Workload) -> bool {
        let scaled = |it: &Workload, by| [it.pods, it.services, it.policies].map(|n| n * by);
        self.server == other.server && scaled(self, other.nodes) == scaled(other, self.nodes)
    }

    pub(crate) fn namespaces(&self) -> usize {
        self.pods.div_ceil(NAMESPACE_PODS)
    }

    /// Returns all pods by their number. Each node gets one before any node gets another one.
    pub(crate) fn schedule(&self) -> Vec<Pod> {
        let mut random = StdRng::seed_from_u64(1);
        let mut order: Vec<usize> = (0..self.nodes).collect();
        let pod = |number| {
            if number % self.nodes == 0 {
                order.shuffle(&mut random);
            }
            Pod {
                number,
                namespace: number / NAMESPACE_PODS,
                application: number % NAMESPACE_PODS / APPLICATION_PODS,
                node: order[number % self.nodes],
            }
        };
        (0..self.pods).map(pod).collect()
    }

    /// Returns the namespace and the application that the Service or policy of a number selects.
    pub(crate) fn selected_by(&self, number: usize) -> (usize, usize) {
        let namespaces = self.namespaces();
        (number % namespaces, number / namespaces % APPLICATIONS)
    }

    /// Returns the numbers of an application's pods. The last namespace may lack some.
    pub(crate) fn pods_of(&self, namespace: usize, application: usize) -> Range<usize> {
        let first = namespace * NAMESPACE_PODS + application * APPLICATION_PODS;
        first.min(self.pods)..(first + APPLICATION_PODS).min(self.pods)
    }
}

impl Pod {
    pub(crate) fn name(&self) -> String {
        format!("app-{}-6f8d97c5b4-{:06}", self.application, self.number)
    }

    /// Returns the name of its logical switch port.
    pub(crate) fn port(&self) -> String {
        format!("{}_{}", namespace_name(self.namespace), self.name())
    }

    /// Returns the address that another network assigns to it.
    pub(crate) fn other_address(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(Ipv4Addr::new(10, 128, 1, 0).to_bits() + self.number as u32)
    }

    pub(crate) fn interface(&self) -> String {
        format!("w{:014x}", self.number)
    }
}

/// Returns the application that the policy of an application admits.
pub(crate) fn peer_of(application: usize) -> usize {
    (application + APPLICATIONS / 2) % APPLICATIONS
}

pub(crate) fn namespace_name(number: usize) -> String {
    format!("project-{number:04}")
}

pub(crate) fn node_name(number: usize) -> String {
    format!("worker-{number:05}")
}

/// Returns an address of [`NODE_NETWORK`].
pub(crate) fn node_address(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(198, 18, (number / 250) as u8, (number % 250 + 1) as u8)
}

/// The network for benchmarks (RFC 2544). In the sandbox, all its addresses are local.
pub(crate) const NODE_NETWORK: &str = "198.18.0.0/16";
/// Applications of a namespace. No Service and no policy selects the one with this number.
pub(crate) const APPLICATIONS: usize = 20;
const APPLICATION_PODS: usize = 5;
const NAMESPACE_PODS: usize = APPLICATIONS * APPLICATION_PODS;

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeSet;

    use super::*;

    pub(crate) fn workload(nodes: usize, pods: usize) -> Workload {
        Workload {
            server: ServerKind::StandIn,
            nodes,
            pods,
            services: 0,
            policies: 0,
            is_kubeadm: false,
            is_policy_only: false,
        }
    }

    #[test]
    fn a_namespace_is_spread_over_nodes_that_are_equally_full() {
        let pods = workload(200, 20_000).schedule();
        let places: BTreeSet<_> = pods.iter().map(|it| (it.namespace, it.node)).collect();
        assert_eq!(places.len(), pods.len());
        let on = |node| pods.iter().filter(|it| it.node == node).count();
        assert!((0..200).all(|node| on(node) == 100));
    }
}
