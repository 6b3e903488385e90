//! A load balancer as a value, and the identities of its OpenFlow groups.
//!
//! A load balancer has *virtual addresses*, each with the *endpoints* that it is translated to.
//! Switches that list the same load balancers and groups form a *set*, and share their flows.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::{Backend, HashField};
use weft_schema::health_check::{CheckedEndpoint, Pace};
pub(crate) use weft_schema::internal::Protocol;
use weft_schema::nb;
use weft_schema::service::Placement;

use crate::pipeline::stage::Stage;

/// A parsed load balancer.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Balancer {
    pub(crate) name: Arc<str>,
    /// The sets that list it, sorted.
    pub(crate) sets: Vec<Uuid>,
    /// The routers that list it, sorted.
    pub(crate) routers: Vec<Uuid>,
    /// Sorted by virtual address, each once.
    pub(crate) addresses: Vec<VirtualAddress>,
    /// New source of packets that an endpoint sends to itself through the load balancer, at most
    /// one for each family. Without one, the virtual address is used.
    pub(crate) hairpin: Vec<IpAddr>,
    /// Networks that are tracked as a whole, for the virtual addresses of other load balancers
    /// (`weft-service-networks`).
    pub(crate) networks: Vec<IpNet>,
    /// The networks from which clients may open connections (`weft-source-ranges`). They do not
    /// overlap. `None` admits all clients.
    pub(crate) sources: Option<Vec<IpNet>>,
    /// Fields whose hash chooses the endpoint. Empty means addresses, protocol and ports.
    pub(crate) fields: Vec<HashField>,
    /// True if a client of an address without endpoints is refused at once.
    pub(crate) rejects: bool,
    /// Seconds for which a client keeps its endpoint. `None` if it keeps none.
    pub(crate) affinity: Option<NonZeroU16>,
    /// The endpoints that each node uses.
    pub(crate) placement: Placement,
    /// Endpoints with a health check, sorted.
    pub(crate) checked: Vec<(CheckedEndpoint, Pace)>,
    /// True if clients keep their source address, even where other load balancers replace it.
    pub(crate) skips_snat: bool,
    /// The virtual addresses for which its routers answer ARP and ND.
    pub(crate) responder: Responder,
}

impl Balancer {
    /// Returns each endpoint's address, with each address that is the source of hairpins to it.
    pub(crate) fn hairpins(&self) -> BTreeSet<(IpAddr, IpAddr)> {
        let pairs = self.addresses.iter().flat_map(|it| {
            let hairpin = self.hairpin_source(it.vip.address);
            it.endpoints.iter().map(move |it| (it.address, hairpin))
        });
        pairs.collect()
    }

    /// Returns the source of the hairpins through a virtual address.
    pub(crate) fn hairpin_source(&self, address: IpAddr) -> IpAddr {
        self.hairpin_for(address).unwrap_or(address)
    }

    /// Returns the configured hairpin address with the family of `address`.
    pub(crate) fn hairpin_for(&self, address: IpAddr) -> Option<IpAddr> {
        let mut all = self.hairpin.iter().copied();
        all.find(|hairpin| hairpin.is_ipv4() == address.is_ipv4())
    }
}

/// The virtual addresses for which routers answer ARP and ND.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Responder {
    /// Those in a network that is connected to the router.
    Reachable,
    /// All, on every switch.
    All,
    /// None.
    None,
}

/// A virtual address and its endpoints.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct VirtualAddress {
    pub(crate) vip: Vip,
    /// Sorted, each once. All have the family of the virtual address, and none is offline.
    pub(crate) endpoints: Arc<[Backend]>,
}

/// The part of a packet that selects a load balancer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Vip {
    pub(crate) address: IpAddr,
    /// `None` stands for all ports of the address that have no load balancer of their own.
    pub(crate) port: Option<(Protocol, u16)>,
}

impl fmt::Display for Vip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some((protocol, port)) => {
                let address = SocketAddr::new(self.address, port);
                write!(f, "{address}/{}", protocol.name())
            }
            None => fmt::Display::fmt(&self.address, f),
        }
    }
}

/// The OpenFlow groups that select an endpoint for a virtual address. Usually there is one. With
/// very many endpoints, the first group selects among further groups, its *parts*.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BalancerGroups {
    balancer: Uuid,
    vip: Vip,
    variant: Variant,
}

/// The endpoints in the groups. One virtual address may need several variants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Variant {
    /// All endpoints, or those for nodes without a list of their own.
    All,
    /// Those in the list of a node or zone.
    Near,
    /// All endpoints, for packets in this router.
    Router(Uuid),
}

impl BalancerGroups {
    /// Maximum number of buckets in a group. The dump of a larger group does not fit into a
    /// message, and Open vSwitch then sends a malformed one.
    pub(crate) const BUCKETS: usize = 256;
    /// Half of the maximum, because a hash distributes endpoints unevenly.
    pub(crate) const BUCKETS_MEAN: usize = 128;

    pub(crate) const fn new(balancer: Uuid, vip: Vip, variant: Variant) -> BalancerGroups {
        BalancerGroups {
            balancer,
            vip,
            variant,
        }
    }

    /// The virtual address.
    pub(crate) const fn vip(&self) -> Vip {
        self.vip
    }

    /// The stage whose flows use the groups.
    pub(crate) const fn stage(&self) -> Stage {
        match self.variant {
            Variant::All | Variant::Near => Stage::LsInLb,
            Variant::Router(_) => Stage::LrInDnat,
        }
    }

    /// Returns the number of parts. It is 0 if the first group has the endpoints itself, and
    /// otherwise a power of two, so that it seldom changes.
    pub(crate) fn parts(endpoints: usize) -> usize {
        match endpoints {
            ..=Self::BUCKETS => 0,
            _ => endpoints
                .div_ceil(Self::BUCKETS_MEAN)
                .next_power_of_two()
                .min(Self::BUCKETS),
        }
    }

    /// Returns the UUID from which a group's ID is derived. `number` is 0 for the first group, and
    /// counts the parts from 1.
    pub(crate) fn identity(&self, number: usize) -> Uuid {
        let (vip, variant) = (&self.vip, self.variant);
        let text = format!("{vip} {variant:?} {number}");
        Uuid::new_v5(&self.balancer, text.as_bytes())
    }

    /// The UUIDs of all groups that this many endpoints need.
    pub(crate) fn identities(&self, endpoints: usize) -> impl Iterator<Item = Uuid> + '_ {
        (0..=Self::parts(endpoints)).map(|number| self.identity(number))
    }
}

/// The set of load balancers that a switch lists. `None` if it lists none.
pub(crate) fn set_of_row(row: &nb::LogicalSwitch) -> Option<Uuid> {
    let (balancers, groups) = (&row.load_balancer, &row.load_balancer_group);
    if balancers.is_empty() && groups.is_empty() {
        return None;
    }
    let mut bytes = Vec::new();
    for list in [balancers, groups] {
        let mut list = list.clone();
        list.sort_unstable();
        list.dedup();
        bytes.extend(u32::try_from(list.len()).unwrap_or(u32::MAX).to_be_bytes());
        bytes.extend(list.iter().flat_map(Uuid::as_bytes));
    }
    Some(Uuid::new_v5(&Uuid::NAMESPACE_OID, &bytes))
}
