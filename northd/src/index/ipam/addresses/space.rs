//! The addresses of one network: which interface has which.
//!
//! An address is stored as its *index*, the 32 bits from which the IPv4, IPv6 and MAC address
//! follow. A network with subnets takes indices from these, for all nodes alike. Any other takes
//! them from the *domain*, its router's address space, in the part of the pod's node (`domain.rs`).
//! There a pod gets an address in a *block*, a small prefix of this network with its own gateway,
//! or a *single* address, for which all networks share one gateway.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::SmallMap;
use weft_schema::internal::settings::PodBlocks;

use super::domain::{BlockAddress, Domain, DomainError, GATEWAY, SINGLE};
use super::subnet::{SubnetError, SubnetPool};
use crate::diagnostic::Diagnostic;
use crate::index::ipam::addressing::{Addressing, MacText};
use crate::index::ipam::span::Span;
use crate::index::objects::annotations::{self, ADDRESSES, MAC, SUBNETS};
use crate::index::objects::id::{InterfaceId, NetworkId};
use crate::index::settings::{Settings, display_list};
use crate::index::topology::network_spec::NetworkSpec;
use crate::index::workloads::identity::Identity;
use crate::index::workloads::pods::Request;

/// The addresses of one network.
#[derive(Debug)]
pub(super) struct Space {
    id: NetworkId,
    pub(super) spec: Arc<NetworkSpec>,
    /// `None` if the addresses come from the nodes' parts of the router's domain.
    subnets: Option<SubnetPool>,
    /// True if new pods get single addresses, and not those of a block of this network.
    takes_singles: bool,
    /// All interfaces that have an address. In boxes, because a large map is half empty.
    pub(super) held: SmallMap<InterfaceId, Box<Held>>,
}

/// The assignment of an interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Held {
    /// The request that it was made for.
    pub(super) request: Arc<Request>,
    pub(super) place: Place,
    pub(super) identity: Option<Identity>,
    /// UUID of the port.
    pub(super) port: Uuid,
    /// True if the assignment is stored. Only then does the port exist, because after a restart
    /// another pod could get an address that is not stored.
    pub(super) is_stored: bool,
}

/// An address, by its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) index: u32,
    /// Index of its gateway.
    pub(super) gateway: u32,
    /// Length of its block, in bits of the index; [`SINGLE`] without a block; `None` in a subnet.
    pub(super) block_length: Option<u8>,
}

impl Held {
    pub(super) fn mac(&self) -> MacText {
        let own = self.request.mac.as_deref();
        own.map_or(MacText::OfIndex(self.place.index), MacText::from)
    }
}

impl From<BlockAddress> for Place {
    fn from(address: BlockAddress) -> Self {
        Self {
            index: address.index,
            gateway: address.gateway,
            block_length: Some(address.length),
        }
    }
}

impl Space {
    pub(super) fn new(id: NetworkId, spec: NetworkSpec, pod_blocks: PodBlocks) -> Self {
        Self {
            // The further interfaces of a pod need gateways that differ from that of its first one.
            takes_singles: pod_blocks == PodBlocks::OfNode && matches!(id, NetworkId::Namespace(_)),
            id,
            subnets: SubnetPool::new(&spec.subnets),
            spec: Arc::new(spec),
            held: SmallMap::default(),
        }
    }

    /// Releases the address of an interface; `false` if it has none.
    pub(super) fn release(&mut self, domain: &mut Domain, interface: &InterfaceId) -> bool {
        let Some(held) = self.held.remove(interface) else {
            return false;
        };
        match &mut self.subnets {
            Some(pool) => pool.give_back(domain, held.place.index),
            None if held.place.block_length == Some(SINGLE) => {
                domain.give_back_single(&self.id, held.place.index);
            }
            None => domain.give_back(held.place.index),
        }
        true
    }

    /// Takes an address that the interface had before, if it is still available.
    pub(super) fn take_again(
        &mut self,
        domain: &mut Domain,
        node: &Arc<str>,
        (address, block_length): (IpAddr, Option<u8>),
    ) -> Option<Place> {
        if let Some(pool) = &mut self.subnets {
            let index = pool.index(address)?;
            pool.claim(domain, index).ok()?;
            return Some(in_subnet(pool, index));
        }
        let index = domain.addressing().index(address)?;
        let claimed = match block_length {
            Some(SINGLE) => domain.claim_single(&self.id, node, index),
            _ => domain.claim(&self.id, node, index, block_length),
        };
        claimed.ok().map(Place::from)
    }

    /// Takes the address that a pod asks for, or any.
    pub(super) fn take(
        &mut self,
        domain: &mut Domain,
        interface: &InterfaceId,
        request: &Request,
        settings: &Settings,
    ) -> Result<Place, Diagnostic> {
        let Some(pool) = &mut self.subnets else {
            return self.take_in_block(domain, interface, request, settings);
        };
        let owner = self.id.described();
        let subnets = display_list(&pool.subnets);
        if request.addresses.is_empty() {
            let taken = pool.take(domain);
            return taken.map(|index| in_subnet(pool, index)).map_err(|_| {
                let setting = match &self.id {
                    NetworkId::Attachment { .. } => "\"subnets\" in its spec.config",
                    NetworkId::Namespace(_) | NetworkId::Tenant(_) => SUBNETS,
                };
                let message = format!(
                    "{owner} has no free address: {subnets} is used up; give it a larger subnet with {setting}"
                );
                interface.problem("", message)
            });
        }
        let whole = format!("the subnets {subnets} of {owner}");
        let refuse = |message| interface.problem(annotations::field(ADDRESSES), message);
        let index = |address| pool.index(address);
        let index = common_index(request, pool.addressing, index, &whole).map_err(refuse)?;
        let error = match pool.claim(domain, index) {
            Ok(()) => return Ok(in_subnet(pool, index)),
            Err(error) => error,
        };
        let address = display_list(&request.addresses);
        Err(refuse(match error {
            SubnetError::Taken => match self.holder_of(index) {
                Some(holder) => format!(
                    "{address} is in use by pod {holder}; choose another, or let weft choose"
                ),
                None => format!(
                    "{address} has the low 32 bits of another address on this router, from which a MAC \
                     address follows; choose another, or let weft choose"
                ),
            },
            SubnetError::Gateway => {
                format!("{address} is the gateway of {subnets}; choose another")
            }
            SubnetError::Outside | SubnetError::Full => {
                format!("{address} is not an address for a host in {subnets}; choose another")
            }
        }))
    }

    fn take_in_block(
        &self,
        domain: &mut Domain,
        interface: &InterfaceId,
        request: &Request,
        settings: &Settings,
    ) -> Result<Place, Diagnostic> {
        if request.addresses.is_empty() {
            let taken = match self.takes_singles {
                true => domain.take_single(&self.id, &request.node),
                false => domain.take(&self.id, &request.node),
            };
            return taken.map(Place::from).map_err(|_| {
                let (whole, more) = settings.describe_space(&self.spec.router);
                let message = format!("no free address: {whole} is used up; {more}");
                interface.problem("", message)
            });
        }
        let refuse = |message| interface.problem(annotations::field(ADDRESSES), message);
        let (whole, _) = settings.describe_space(&self.spec.router);
        let addressing = domain.addressing();
        let index = |address| addressing.index(address);
        let index = common_index(request, addressing, index, &whole).map_err(refuse)?;
        let claimed = match self.takes_singles {
            true => domain.claim_single(&self.id, &request.node, index),
            false => domain.claim(&self.id, &request.node, index, None),
        };
        let error = match claimed {
            Ok(taken) => return Ok(taken.into()),
            Err(error) => error,
        };
        let address = display_list(&request.addresses);
        Err(refuse(match error {
            DomainError::Taken => format!(
                "{address} is in use by {}; choose another, or let weft choose",
                self.holder_of(index).map_or_else(
                    || "a pod of another namespace".to_owned(),
                    |pod| format!("pod {pod}")
                )
            ),
            DomainError::Outside(_) => format!("{address} is outside {whole}"),
            DomainError::OtherBlock { network, node, .. } => format!(
                "{address} belongs to namespace {} on node {node}; choose another, or let weft choose",
                network.shown()
            ),
            other => format!(
                "{address} is not available on node {}: {other}; choose another, or let weft choose",
                request.node
            ),
        }))
    }

    /// Refuses a MAC address that another interface on the network has.
    pub(super) fn check_mac(
        &self,
        interface: &InterfaceId,
        request: &Request,
    ) -> Result<(), Diagnostic> {
        let Some(mac) = &request.mac else {
            return Ok(());
        };
        let mut others = self.held.iter().filter(|(other, _)| *other != interface);
        let wanted = MacText::from(&**mac);
        match others.find(|(_, held)| held.mac() == wanted) {
            None => Ok(()),
            Some((other, _)) => {
                let pod = &other.pod;
                let message = format!(
                    "{mac} is the MAC address of pod {pod}; choose another, for a virtual machine in its macAddress"
                );
                Err(interface.problem(annotations::field(MAC), message))
            }
        }
    }

    /// The pod that has an address. Used in messages only, because it looks at every interface.
    fn holder_of(&self, index: u32) -> Option<String> {
        let mut held = self.held.iter();
        let (interface, _) = held.find(|(_, held)| held.place.index == index)?;
        Some(interface.pod.to_string())
    }

    /// The addresses of an index, IPv4 first.
    pub(super) fn addresses(&self, domain: &Domain, index: u32) -> Vec<IpAddr> {
        let addressing = match &self.subnets {
            Some(pool) => pool.addressing,
            None => domain.addressing(),
        };
        addressing.addresses(index).collect()
    }

    /// The addresses of an interface with the length of its on-link network.
    pub(super) fn prefixed(&self, domain: &Domain, place: Place) -> Vec<String> {
        match &self.subnets {
            Some(pool) => pool.prefixed(place.index).collect(),
            None => domain.addressing().prefixed(place.index, 32).collect(),
        }
    }

    /// Returns whether the network has a gateway, and so a port on its router.
    pub(super) fn has_gateway(&self, domain: &Domain) -> bool {
        self.subnets.is_some() || domain.has_blocks(&self.id) || domain.has_singles(&self.id)
    }

    /// Returns whether the port on the router has the gateway of single addresses. A pod that has
    /// outlived weft's removal may use that gateway although it counts as part of a block.
    pub(super) fn has_host_routes(&self, domain: &Domain) -> bool {
        domain.has_singles(&self.id) || self.takes_singles && domain.has_blocks(&self.id)
    }

    /// Addresses and lengths of the port on the router: the gateways of the subnets, or of the
    /// blocks and single addresses.
    pub(super) fn router_networks(&self, domain: &Domain) -> BTreeSet<String> {
        if let Some(pool) = &self.subnets {
            return pool.prefixed(pool.gateway()).collect();
        }
        let shared = self
            .has_host_routes(domain)
            .then(|| Span::containing(GATEWAY, SINGLE));
        let blocks = domain.blocks_of(&self.id).into_iter().chain(shared);
        let gateways = blocks.flat_map(|it| domain.addressing().prefixed(it.first(), it.length()));
        gateways.collect()
    }
}

fn in_subnet(pool: &SubnetPool, index: u32) -> Place {
    Place {
        index,
        gateway: pool.gateway(),
        block_length: None,
    }
}

/// The index of the addresses that a pod asks for. An IPv4 and an IPv6 address must have the same
/// index. `whole` describes, for messages, where the addresses must be.
fn common_index(
    request: &Request,
    addressing: Addressing,
    index: impl Fn(IpAddr) -> Option<u32>,
    whole: &str,
) -> Result<u32, String> {
    let indices = request.addresses.iter().map(|address| {
        let outside = || format!("{address} is outside {whole}");
        index(*address).ok_or_else(outside)
    });
    let indices = indices.collect::<Result<Vec<u32>, _>>()?;
    let first = indices.first().copied().unwrap_or_default();
    if indices.iter().all(|index| *index == first) {
        return Ok(first);
    }
    Err(format!(
        "{} do not belong together: the low 32 bits of the IPv6 address are the IPv4 address; write {}, or one of them",
        display_list(&request.addresses),
        display_list(addressing.addresses(first))
    ))
}
