//! Claims: which Service has which virtual address, port and node port.
//!
//! If several Services claim the same, the first in the order of [`Origin`] has it, then the older
//! one, then the lower name. So the result follows from the objects, not from the order in which
//! they came.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::ingress::Tenure;
use crate::index::id::ServiceId;
use crate::index::protocol::Protocol;

/// Something that only one Service can have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Claim {
    /// An address with all its ports. It belongs to the Service that has it as a cluster address.
    /// Other Services may share it if there is none.
    Address(IpAddr),
    /// An address from outside the cluster. Several Services may request it, but it is assigned to
    /// one only.
    External(IpAddr),
    /// A virtual address and port on a router.
    Vip(Arc<str>, IpAddr, Protocol, u16),
    /// A node port.
    NodePort(Protocol, u16),
}

/// Why a Service has a claim, the strongest reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    /// It is the Service's cluster address, from the API server or the manifest.
    Cluster,
    /// It is a cluster address that weft has assigned.
    AssignedCluster,
    /// Another load balancer has given it to the Service: the status has it, and the Service's
    /// author cannot write there.
    Given,
    /// weft has recorded the address in the status. Any Service can get there by naming the address
    /// with a free port, so the earlier record counts.
    Recorded(Tenure),
    /// The Service names it.
    Requested,
    /// The Service names none, and was assigned this one.
    Assigned,
}

/// Sorts claimants. The first one has what it claims. The text is the creation time.
type Rank = (Origin, Option<String>, ServiceId);

/// All claims.
#[derive(Debug, Default)]
pub(super) struct Claims {
    claimants: BTreeMap<Claim, BTreeSet<Rank>>,
    of: BTreeMap<ServiceId, BTreeMap<Claim, Rank>>,
    /// Addresses that have lost their last claimant since [`Claims::take_released`].
    released: BTreeSet<IpAddr>,
}

impl Claims {
    /// Replaces the claims of a Service. Returns the other Services that may have gained or lost
    /// something by it.
    pub(super) fn set(
        &mut self,
        service: &ServiceId,
        created: Option<&String>,
        claims: BTreeMap<Claim, Origin>,
    ) -> BTreeSet<ServiceId> {
        let now: BTreeMap<Claim, Rank> = claims
            .into_iter()
            .map(|(claim, origin)| (claim, (origin, created.cloned(), service.clone())))
            .collect();
        let before = match now.is_empty() {
            true => self.of.remove(service),
            false => self.of.insert(service.clone(), now.clone()),
        };
        let before = before.unwrap_or_default();
        let mut affected = BTreeSet::new();
        let is_new = |(claim, rank): &(&Claim, &Rank)| before.get(*claim) != Some(*rank);
        let is_gone = |(claim, rank): &(&Claim, &Rank)| now.get(*claim) != Some(*rank);
        for (claim, rank) in before.iter().filter(is_gone) {
            if let Some(ranks) = self.claimants.get_mut(claim) {
                ranks.remove(rank);
                affected.extend(ranks.iter().map(|(_, _, other)| other.clone()));
                if ranks.is_empty() {
                    self.claimants.remove(claim);
                }
            }
        }
        for (claim, rank) in now.iter().filter(is_new) {
            let ranks = self.claimants.entry(claim.clone()).or_default();
            affected.extend(ranks.iter().map(|(_, _, other)| other.clone()));
            ranks.insert(rank.clone());
        }
        let is_free = |claim: &&Claim| !self.claimants.contains_key(*claim);
        for claim in before.keys().filter(is_free) {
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

    /// The Service that has what is claimed.
    pub(super) fn holder(&self, claim: &Claim) -> Option<&ServiceId> {
        let (_, _, service) = self.claimants.get(claim)?.first()?;
        Some(service)
    }

    /// The Service that has this as its cluster address.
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
