//! Decides which pools a Service may use, and reads MetalLB's annotations of a Service.
//!
//! A pool *admits* a Service unless its `serviceAllocation` reserves it for others. A Service may
//! also *request* one pool by name, and then gets load balancer addresses from no other.
//!
//! A Service *keeps* an address that weft has written into its status earlier. A pool is an
//! IPAddressPool, or the setting `loadBalancerPools`, which has no name.

use std::net::IpAddr;
use std::sync::Arc;

use super::reading::Reading;
use super::{External, Family, Source, without};
use crate::index::edge::pools::Pool;
use crate::index::objects::annotations::{self, METALLB_POOL, METALLB_SHARING};

impl<'a> Reading<'a> {
    /// Returns the first of these annotations that has a value, with that value. Unless weft
    /// announces addresses, they are meant for MetalLB itself, and the result is `None`.
    pub(super) fn of_metallb(&self, keys: [&'static str; 2]) -> Option<(&'static str, &'a str)> {
        let keys = keys
            .into_iter()
            .filter(|_| self.settings.features.announces());
        let mut values = keys.filter_map(|key| Some((key, self.annotation(key)?.trim())));
        values.find(|(_, value)| !value.is_empty())
    }

    pub(super) fn sharing_key(&self) -> Option<Arc<str>> {
        self.of_metallb(METALLB_SHARING).map(|(_, key)| key.into())
    }

    /// Returns the families in which the Service keeps no address, and the pools that may give it
    /// one. If it keeps any address, that is only the pool of this address.
    pub(super) fn wanted_from_pools(
        &mut self,
        families: &[Family],
        external: &[External],
    ) -> (Vec<Family>, Vec<Arc<Pool>>) {
        let is_kept = |it: &&External| matches!(it.source, Source::Kept(_));
        let kept = Vec::from_iter(external.iter().filter(is_kept).map(|it| it.at.address));
        let missing = without(families, &kept);
        let offered = match kept.first() {
            None => self.offered_pools(),
            Some(_) if missing.is_empty() => Vec::new(),
            Some(address) => Vec::from_iter(self.pool_of(*address).cloned()),
        };
        (missing, offered)
    }

    /// Returns the pools from which weft may assign addresses to the Service, and reports if there
    /// is none.
    fn offered_pools(&mut self) -> Vec<Arc<Pool>> {
        let requested = self.of_metallb(METALLB_POOL);
        let is_meant = |pool: &&Arc<Pool>| match requested {
            Some((_, name)) => pool.name.as_deref() == Some(name),
            None => pool.is_automatic(),
        };
        let meant = Vec::from_iter(self.pools.iter().filter(is_meant));
        let admitting = meant.iter().filter(|pool| pool.admits(self.applicant));
        let offered = Vec::from_iter(admitting.map(|pool| Arc::clone(pool)));
        match requested {
            _ if !offered.is_empty() => {}
            Some((key, name)) => {
                let why = match meant.is_empty() {
                    true => format!(
                        "no IPAddressPool {name} is in force; correct the name, or see the Events of the pool"
                    ),
                    false => reserved(name),
                };
                self.problem(annotations::field(key), format!("no address: {why}"));
            }
            None if self.pools.is_empty() => self.problem("spec.type", NO_POOL),
            None => self.problem("spec.type", NO_AUTOMATIC_POOL),
        }
        offered
    }

    /// Returns the pools that contain one of these addresses.
    pub(super) fn pools_of(&self, external: &[External]) -> Vec<Arc<Pool>> {
        let is_used = |pool: &&Arc<Pool>| external.iter().any(|it| pool.contains(it.at.address));
        self.pools.iter().filter(is_used).cloned().collect()
    }

    /// Returns why the Service cannot name an external address, with the remedy. `None` if it can.
    pub(super) fn refusal(&self, address: IpAddr) -> Option<String> {
        match self.pool_of(address) {
            Some(pool) if pool.name.is_some() => (!pool.admits(self.applicant))
                .then(|| format!("{address} is refused: {}", reserved(&pool.to_string()))),
            _ => self.settings.refusal(address),
        }
    }

    /// Like [`Reading::refusal`], for a load balancer address. It has to be in the requested pool.
    pub(super) fn balancer_refusal(&self, address: IpAddr) -> Option<String> {
        let name = self.pool_of(address).and_then(|it| it.name.as_deref());
        match self.of_metallb(METALLB_POOL) {
            Some((key, requested)) if name != Some(requested) => Some(format!(
                "{address} is refused: it is not in the pool {requested}; correct it, or remove the annotation {key}"
            )),
            _ => self.refusal(address),
        }
    }

    /// Returns whether weft may take over an address that another controller gave the Service.
    pub(super) fn may_adopt(&self, address: IpAddr) -> bool {
        self.settings.features.announces()
            && self.pool_of(address).is_some()
            && self.balancer_refusal(address).is_none()
    }

    fn pool_of(&self, address: IpAddr) -> Option<&'a Arc<Pool>> {
        self.pools.iter().find(|pool| pool.contains(address))
    }
}

fn reserved(pool: &str) -> String {
    format!("the pool {pool} is reserved for other Services; see its serviceAllocation")
}

const NO_POOL: &str = "LoadBalancer: no address: give a pool (loadBalancerPools, --load-balancer-pool), or name an address of externalCIDRs with the annotation weft.dev/load-balancer-ip";
const NO_AUTOMATIC_POOL: &str = "LoadBalancer: no address: every pool is reserved for other Services or has autoAssign: false; name one with the annotation metallb.io/address-pool";
