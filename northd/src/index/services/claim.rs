//! Decides which Service gets a virtual address, a port on it, or a node port.
//!
//! Each Service registers a *claim* for everything that it wants to use. When several Services
//! claim the same thing, one of them is its *holder*: the strongest [`Origin`] wins, then the older
//! Service, then the lower name. So the result does not depend on the order in which Services
//! arrive.
//!
//! The claims of the other Services stay registered. When the holder is deleted, the next one takes
//! over.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::ingress::Tenure;
use crate::index::objects::id::ServiceId;
use crate::index::objects::protocol::Protocol;

/// Something that Services compete for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Claim {
    /// An address with all its ports. If a Service has it as its cluster address, no other Service
    /// can use it. Otherwise several Services can share it, on different ports.
    Address(IpAddr),
    /// An external address. Several Services may request it, but weft assigns it from the pool only
    /// if no other Service claims it.
    External(IpAddr),
    /// One port of a virtual address, on the logical router with this name. Tenants have a router
    /// each, so they do not compete for it.
    Vip(Arc<str>, IpAddr, Protocol, u16),
    /// A node port.
    NodePort(Protocol, u16),
    /// A sharing key (`sharing.rs`). Services do not compete for it. The claim only finds the
    /// Services with the same key, and makes them dirty when one joins or leaves.
    Sharing(Arc<str>),
}

/// The reason for a claim. Earlier variants outrank later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    /// It is the Service's cluster address, from the API server or the manifest.
    Cluster,
    /// It is a cluster address that weft has assigned.
    AssignedCluster,
    /// Another load balancer controller has written the address into the Service's status. The
    /// author of a Service cannot forge this, because authors may not write the status.
    Given,
    /// weft has written the address into the Service's status. Any Service can achieve this by
    /// naming the address with an unused port, so the Service with the earlier record wins.
    Recorded(Tenure),
    /// The Service names it.
    Requested,
    /// The Service names none, and was assigned this one.
    Assigned,
}

/// The sort key of a claimant: origin, creation time as sortable text, and name. The lowest key
/// holds the claim.
pub(super) type Rank = (Origin, Option<Arc<str>>, ServiceId);

/// The claims of all Services, indexed by claim and by Service.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// The lists here and below are sorted. Most have one or two entries, and a tree would reserve
    /// room for eleven.
    claimants: BTreeMap<Claim, Vec<Rank>>,
    of: BTreeMap<ServiceId, Vec<(Claim, Rank)>>,
    /// Addresses that have lost their last claimant since [`Claims::take_released`].
    released: BTreeSet<IpAddr>,
}

impl Claims {
    /// Replaces the claims of a Service. Returns the other claimants of each claim that has
    /// changed, because they may have gained or lost it.
    pub(super) fn set(
        &mut self,
        service: &ServiceId,
        created: Option<&Arc<str>>,
        claims: BTreeMap<Claim, Origin>,
    ) -> BTreeSet<ServiceId> {
        let now: Vec<(Claim, Rank)> = claims
            .into_iter()
            .map(|(claim, origin)| (claim, (origin, created.cloned(), service.clone())))
            .collect();
        let before = match now.is_empty() {
            true => self.of.remove(service),
            false => self.of.insert(service.clone(), now.clone()),
        };
        let before = before.unwrap_or_default();
        let mut affected = BTreeSet::new();
        let is_new = |it: &&(Claim, Rank)| before.binary_search(it).is_err();
        let is_gone = |it: &&(Claim, Rank)| now.binary_search(it).is_err();
        for (claim, rank) in before.iter().filter(is_gone) {
            if let Some(ranks) = self.claimants.get_mut(claim) {
                ranks.retain(|it| it != rank);
                affected.extend(ranks.iter().map(|(_, _, other)| other.clone()));
                if ranks.is_empty() {
                    self.claimants.remove(claim);
                }
            }
        }
        for (claim, rank) in now.iter().filter(is_new) {
            let ranks = self.claimants.entry(claim.clone()).or_default();
            affected.extend(ranks.iter().map(|(_, _, other)| other.clone()));
            ranks.reserve_exact(1);
            ranks.insert(ranks.partition_point(|it| it < rank), rank.clone());
        }
        let is_free = |claim: &&Claim| !self.claimants.contains_key(*claim);
        for claim in before.iter().map(|(claim, _)| claim).filter(is_free) {
            if let Claim::Address(address) | Claim::External(address) = claim {
                self.released.insert(*address);
            }
        }
        affected.remove(service);
        affected
    }

    /// Returns the addresses that have become free since the last call.
    pub(super) fn take_released(&mut self) -> BTreeSet<IpAddr> {
        std::mem::take(&mut self.released)
    }

    /// Returns the Service that holds a claim, or `None` if no Service claims it.
    pub(super) fn holder(&self, claim: &Claim) -> Option<&ServiceId> {
        let (_, _, service) = self.claimants.get(claim)?.first()?;
        Some(service)
    }

    /// Returns all Services with a claim, starting with its holder.
    pub(super) fn claimants(&self, claim: &Claim) -> impl Iterator<Item = &ServiceId> + use<'_> {
        let ranks = self.claimants.get(claim).into_iter().flatten();
        ranks.map(|(_, _, service)| service)
    }

    /// Returns the rank of a Service among the claimants, or `None` if it is not one of them.
    pub(super) fn rank(&self, service: &ServiceId, claim: &Claim) -> Option<&Rank> {
        let claims = self.of.get(service)?;
        let at = claims
            .binary_search_by_key(&claim, |(known, _)| known)
            .ok()?;
        claims.get(at).map(|(_, rank)| rank)
    }

    /// Returns the external addresses that a Service claims.
    pub(super) fn external_of(&self, service: &ServiceId) -> Vec<IpAddr> {
        let claims = self.of.get(service).into_iter().flatten();
        let addresses = claims.filter_map(|(claim, _)| match claim {
            Claim::External(address) => Some(*address),
            _ => None,
        });
        addresses.collect()
    }

    /// Returns the Service that holds `address` as its cluster address, if there is one.
    pub(super) fn cluster_holder(&self, address: IpAddr) -> Option<&ServiceId> {
        let claimants = self.claimants.get(&Claim::Address(address))?;
        let (origin, _, service) = claimants.first()?;
        (*origin <= Origin::AssignedCluster).then_some(service)
    }

    /// Returns whether no other Service claims this.
    pub(super) fn is_free_for(&self, service: &ServiceId, claim: &Claim) -> bool {
        let claimants = self.claimants.get(claim).into_iter().flatten();
        claimants.into_iter().all(|(_, _, other)| other == service)
    }
}
