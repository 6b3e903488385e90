//! [`Spec`], the validated form of a Service that has virtual addresses. `read.rs` parses it.
//!
//! A *cluster address* is one from `spec.clusterIPs`. An *external address* is any other virtual
//! address: from `spec.externalIPs`, or of a load balancer. A `Spec` has only what the object
//! requests. It does not show whether another Service holds the same address, or what weft assigns.

mod external;
mod pools;
mod read;
mod reading;
mod source_ranges;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

use super::ingress::Tenure;
use crate::index::edge::pools::Pool;
use crate::index::objects::protocol::Protocol;
use crate::index::workloads::labels::LabelSet;

pub(super) use self::read::read;
pub use self::source_ranges::written_source_ranges;

/// A Service that has virtual addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spec {
    /// Creation time, as text that sorts by time. If two Services have equally strong claims to an
    /// address or port, the older one wins.
    pub(crate) created: Option<Arc<str>>,
    /// Keys and values of `spec.selector`, ascending. A tree would reserve room for eleven.
    pub(crate) selector: Box<[(String, String)]>,
    /// The families of its virtual addresses, starting with the primary one.
    pub(crate) families: Vec<Family>,
    /// Cluster addresses that it names.
    pub(crate) cluster: Vec<Address>,
    /// True if it names no cluster address. weft then assigns one of each family.
    pub(crate) wants_cluster: bool,
    /// Its external addresses, except those that weft has yet to assign from the pool.
    pub(crate) external: Vec<External>,
    /// The addresses that other controllers have written into its status, including those of
    /// proxies, which weft does not serve. They are claimed, so that no other Service can take this
    /// Service's ports on them.
    pub(crate) given: BTreeSet<IpAddr>,
    /// The families in which weft has to assign it a load balancer address from a pool.
    pub(crate) pool_families: Vec<Family>,
    /// True with `ipFamilyPolicy: RequireDualStack`.
    pub(crate) needs_all_families: bool,
    /// Its labels, by which advertisements select it. Empty if it has no external address.
    pub(crate) labels: LabelSet,
    /// The pools from which weft may assign addresses, in the order in which it tries them.
    pub(crate) offered: Vec<Arc<Pool>>,
    /// The pools that contain an address of `external`.
    pub(crate) pools: Vec<Arc<Pool>>,
    /// MetalLB's annotation `allow-shared-ip`. Services with the same key may share an address.
    pub(crate) sharing_key: Option<Arc<str>>,
    /// The networks from which clients may use its load balancer addresses. `None` admits all.
    pub(crate) source_ranges: Option<Vec<IpNet>>,
    /// True if weft writes its load balancer addresses into the status.
    pub(crate) is_published: bool,
    pub(crate) ports: Vec<Port>,
    /// Time for which a client keeps its endpoint, in seconds. `None` without session affinity.
    pub(crate) affinity: Option<u32>,
    /// `internalTrafficPolicy`, which applies to cluster addresses.
    pub(crate) internal: Policy,
    /// `externalTrafficPolicy`, which applies to external addresses and node ports.
    pub(crate) external_policy: Policy,
    pub(crate) distribution: Distribution,
    /// `publishNotReadyAddresses`: pods count as ready regardless of their state.
    pub(crate) publishes_not_ready: bool,
    /// Port at which load balancers outside the cluster ask a node whether it has endpoints.
    pub(crate) health_port: Option<u16>,
}

impl Spec {
    /// Returns the labels that it selects.
    pub(crate) fn selector(&self) -> LabelSet {
        self.selector.iter().cloned().collect()
    }

    /// Returns its families that none of these addresses has.
    pub(crate) fn families_without(&self, addresses: &[IpAddr]) -> Vec<Family> {
        without(&self.families, addresses)
    }

    /// Returns the families in which it needs an address from a pool besides these.
    pub(crate) fn missing_from_pools(&self, assigned: &[IpAddr]) -> Vec<Family> {
        without(&self.pool_families, assigned)
    }

    /// Returns the pool of an address that the Service has, or that it may be assigned.
    pub(crate) fn pool_of(&self, address: IpAddr) -> Option<&Arc<Pool>> {
        let mut pools = self.pools.iter().chain(&self.offered);
        pools.find(|pool| pool.contains(address))
    }
}

fn without(families: &[Family], addresses: &[IpAddr]) -> Vec<Family> {
    let lacks = |family: &Family| addresses.iter().all(|it| Family::of(*it) != *family);
    families.iter().copied().filter(lacks).collect()
}

/// An address, and the field that names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) address: IpAddr,
    pub(crate) field: String,
}

/// An address from outside the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct External {
    pub(crate) at: Address,
    pub(crate) source: Source,
}

/// Where an external address of a Service comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// `spec.externalIPs`.
    ExternalIp,
    /// An annotation such as `weft.dev/load-balancer-ip`, or `spec.loadBalancerIP`.
    Named,
    /// The status: the Service had the address earlier, and weft recorded it.
    Kept(Tenure),
    /// The status: another controller has written the address.
    Given,
    /// Like `Given`, but the address is in a pool, so weft records it as its own. This is how a
    /// Service keeps its address when weft replaces MetalLB.
    Adopted,
}

/// A port of a Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Port {
    /// Path of the port, such as `spec.ports[0]`.
    pub(crate) field: String,
    pub(crate) name: String,
    pub(crate) protocol: Protocol,
    pub(crate) port: u16,
    pub(crate) target: Target,
    pub(crate) node_port: NodePort,
}

/// The port on the endpoints that a port forwards to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Number(u16),
    /// The container port of this name.
    Name(String),
}

/// The node port that a port asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodePort {
    None,
    Any,
    This(u16),
}

/// A traffic policy: a node uses all endpoints (`Cluster`), or only its own (`Local`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Policy {
    Cluster,
    Local,
}

/// `trafficDistribution`: the endpoints that a client prefers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Distribution {
    Even,
    SameZone,
    SameNode,
}

/// An address family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Family {
    Ipv4,
    Ipv6,
}

impl Family {
    pub(crate) fn of(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(_) => Self::Ipv4,
            IpAddr::V6(_) => Self::Ipv6,
        }
    }

    /// The name in Kubernetes objects.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ipv4 => "IPv4",
            Self::Ipv6 => "IPv6",
        }
    }
}

/// Returns whether `address` is an ordinary unicast address, and so can be a virtual address or an
/// endpoint.
pub(crate) fn is_of_a_host(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => {
            let [first, ..] = address.octets();
            !(first == 0 || address.is_loopback() || address.is_link_local() || first >= 224)
        }
        IpAddr::V6(address) => {
            !(address.is_unspecified()
                || address.is_loopback()
                || address.is_unicast_link_local()
                || address.is_multicast()
                || address.to_ipv4_mapped().is_some())
        }
    }
}
