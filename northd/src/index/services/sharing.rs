//! Rules for Services that share a load balancer address, each with its own ports.
//!
//! A Service may have a *sharing key*, from MetalLB's annotation `allow-shared-ip`. The Service
//! with the strongest claim to an address is its *holder* (`claim.rs`).
//!
//! - As in MetalLB, only Services with the holder's key may use an address of an IPAddressPool.
//!   Any Service may share another address by naming it.
//! - If weft assigns an address to a Service with a key, it first tries those of the other Services
//!   with this key.

use std::net::IpAddr;
use std::sync::Arc;

use super::claim::{Claim, Claims};
use super::spec::Spec;
use crate::index::objects::id::ServiceId;

/// A Service that wants an external address.
pub(super) struct Sharer<'a> {
    pub(super) id: &'a ServiceId,
    pub(super) spec: &'a Spec,
    /// The logical router of its namespace.
    pub(super) router: &'a Arc<str>,
    pub(super) claims: &'a Claims,
}

impl<'a> Sharer<'a> {
    /// Returns the holder of an address of an IPAddressPool, if it does not share the address with
    /// this Service. An address that another controller has given the Service is never refused.
    pub(super) fn excluded_by(&self, address: IpAddr) -> Option<&'a ServiceId> {
        self.spec.pool_of(address)?.name.as_ref()?;
        let holder = self.claims.holder(&Claim::External(address))?;
        let is_allowed =
            holder == self.id || self.has_key_of(holder) || self.spec.given.contains(&address);
        (!is_allowed).then_some(holder)
    }

    /// Returns whether the Service may be assigned an address that is in use, or keep it: it is the
    /// holder, or it has the holder's key and no stronger claim takes one of its ports.
    pub(super) fn fits(&self, address: IpAddr) -> bool {
        let mut ports = self.spec.ports.iter();
        let holder = self.claims.holder(&Claim::External(address));
        holder == Some(self.id)
            || holder.is_some_and(|holder| self.has_key_of(holder))
                && ports.all(|port| {
                    let vip =
                        Claim::Vip(Arc::clone(self.router), address, port.protocol, port.port);
                    self.claims.holder(&vip).is_none_or(|it| it == self.id)
                })
    }

    /// Returns the addresses of each other Service with the same key.
    pub(super) fn addresses_of_peers(&self) -> impl Iterator<Item = Vec<IpAddr>> {
        let peers = self.key().into_iter();
        let peers = peers.flat_map(|key| self.claims.claimants(&key));
        let others = peers.filter(|peer| *peer != self.id);
        others.map(|peer| self.claims.external_of(peer))
    }

    fn has_key_of(&self, other: &ServiceId) -> bool {
        let key = self.key();
        key.is_some_and(|key| self.claims.rank(other, &key).is_some())
    }

    fn key(&self) -> Option<Claim> {
        self.spec.sharing_key.clone().map(Claim::Sharing)
    }
}
