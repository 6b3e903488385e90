//! Parses the external addresses of a Service: `spec.externalIPs`, and its load balancer addresses.
//!
//! An address is *named* if the Service's author wrote it into the spec or an annotation. It is
//! *given* if another load balancer controller wrote it into the status, and *recorded* if weft did
//! (`ingress.rs`).
//!
//! Every author of a Service can name addresses, and all pods use them. So a named address counts
//! only if the cluster's configuration sets it aside for Services. Otherwise an author could take
//! over the traffic to any address (CVE-2020-8554). Authors may not write the status, so given
//! addresses need no such check.

use k8s_openapi::api::core::v1 as core;
use weft_schema::internal::cover::NEEDS_FULL_MODE;

use super::reading::Reading;
use super::{Address, External, Source};
use crate::index::objects::annotations::{self, LOAD_BALANCER_IP, METALLB_ADDRESSES};
use crate::index::services::ingress::{INGRESS, Ingress, LOAD_BALANCER_CLASS, is_proxy};

/// The load balancer addresses of a Service.
#[derive(Default)]
pub(super) struct Balancer {
    pub(super) addresses: Vec<External>,
    /// True if the Service needs an address from a pool in each family in which it keeps none.
    pub(super) wants_pool: bool,
    /// True if weft writes its addresses into the status.
    pub(super) is_published: bool,
}

impl Reading<'_> {
    /// The addresses in `spec.externalIPs`.
    pub(super) fn external_ips(&mut self, spec: &core::ServiceSpec) -> Vec<External> {
        let named = self.addresses("spec.externalIPs", spec.external_ips.iter().flatten());
        from(Source::ExternalIp, named)
    }

    /// Removes and reports the named addresses that the configuration does not permit.
    pub(super) fn permitted(&mut self, external: Vec<External>) -> Vec<External> {
        let is_named = |it: &External| matches!(it.source, Source::ExternalIp | Source::Named);
        let (named, mut permitted): (Vec<_>, Vec<_>) = external.into_iter().partition(is_named);
        for named in named {
            let address = named.at.address;
            // An address that a load balancer has given to the Service needs no permission.
            let is_given = permitted.iter().any(|it| it.at.address == address);
            let refusal = match named.source {
                Source::Named => self.balancer_refusal(address),
                _ => self.refusal(address),
            };
            match refusal.filter(|_| !is_given) {
                // kube-proxy serves it all the same.
                Some(_) if self.settings.features.is_policy_only => {}
                Some(why) => self.problem(named.at.field, why),
                None => permitted.push(named),
            }
        }
        permitted
    }

    /// Returns the load balancer addresses of a Service of type `LoadBalancer`.
    ///
    /// Given addresses are served, and for the class of another load balancer they are the only
    /// ones. Otherwise the Service also has the addresses that it names. If it names none, it keeps
    /// those that weft has allocated earlier. It gets missing families from a pool.
    pub(super) fn balancer(&mut self, spec: &core::ServiceSpec) -> Balancer {
        let class = spec.load_balancer_class.as_deref();
        let class = class.filter(|class| !class.is_empty());
        let is_beside = self.settings.features.is_policy_only;
        let is_anothers = is_beside || class.is_some_and(|class| class != LOAD_BALANCER_CLASS);
        let annotation = self.annotation(LOAD_BALANCER_IP);
        let ingress = Ingress::of(self.service);
        let mut addresses = from(Source::Given, self.given(&ingress));
        if is_anothers {
            if is_beside && (annotation.is_some() || class == Some(LOAD_BALANCER_CLASS)) {
                let message = format!("a load balancer address from weft {NEEDS_FULL_MODE}");
                self.problem("spec.type", message);
            } else if annotation.is_some() {
                let message = format!(
                    "is ignored, because spec.loadBalancerClass names another load balancer; weft's class is {LOAD_BALANCER_CLASS}"
                );
                self.problem(annotations::field(LOAD_BALANCER_IP), message);
            }
            return Balancer {
                addresses,
                ..Balancer::default()
            };
        }
        let mut named = self.named(spec);
        let names_none = named.is_empty();
        // Only an address that the Service keeps is adopted. If weft removed it later, a controller
        // that still runs would write it again.
        for given in &mut addresses {
            let address = given.at.address;
            let is_kept = match names_none {
                true => ingress.own().is_empty(),
                false => named.iter().any(|it| it.address == address),
            };
            if is_kept && self.may_adopt(address) {
                given.source = Source::Adopted;
            }
        }
        // A named address is not served if the status lists it as a proxy's. Clients have to pass
        // the proxy, which may terminate TLS or add a header.
        let (all, served) = (ingress.all_of_others(), ingress.others());
        named.retain(|named| served.contains(&named.address) || !all.contains(&named.address));
        // If the list was only emptied, weft restores its recorded addresses. If another controller
        // has entries in it, weft keeps only those that are still listed.
        let mut own = match ingress.others.is_empty() {
            true => ingress.recorded.clone(),
            false => ingress.own(),
        };
        // The configuration may have changed since weft wrote these into the status.
        own.retain(|address| self.balancer_refusal(*address).is_none());
        // Once weft has recorded an address, no other Service takes it by naming it too. That holds
        // even if another controller replaces the list.
        let (recorded, named): (Vec<_>, Vec<_>) = named.into_iter().partition(|named| {
            ingress.recorded.contains(&named.address)
                && self.balancer_refusal(named.address).is_none()
        });
        let kept = |at: Address| External {
            source: Source::Kept(ingress.tenure(at.address)),
            at,
        };
        addresses.extend(recorded.into_iter().map(kept));
        addresses.extend(from(Source::Named, named));
        if names_none && !ingress.is_named {
            let own = own.into_iter().map(|address| Address {
                address,
                field: INGRESS.to_owned(),
            });
            addresses.extend(own.map(kept));
        }
        // Without a class, the first controller that writes an address serves the Service.
        let is_served_elsewhere =
            class.is_none() && ingress.recorded.is_empty() && !ingress.others.is_empty();
        let is_own = |it: &External| matches!(it.source, Source::Kept(_));
        Balancer {
            wants_pool: names_none && addresses.iter().all(is_own) && !is_served_elsewhere,
            is_published: class.is_some()
                || annotation.is_some()
                || !self.pools.is_empty()
                || !ingress.recorded.is_empty(),
            addresses,
        }
    }

    /// The load balancer addresses that the Service names.
    fn named(&mut self, spec: &core::ServiceSpec) -> Vec<Address> {
        let own = self.annotation(LOAD_BALANCER_IP);
        let own = own.map(|list| (LOAD_BALANCER_IP, list));
        if let Some((key, list)) = own.or_else(|| self.of_metallb(METALLB_ADDRESSES)) {
            let field = annotations::field(key);
            let texts = list.split(',');
            let read = texts.filter_map(|text| self.address(field.clone(), text));
            return read.collect();
        }
        let text = spec.load_balancer_ip.as_deref();
        let text = text.filter(|text| !text.is_empty());
        let read = text.and_then(|text| self.address("spec.loadBalancerIP".into(), text));
        read.into_iter().collect()
    }

    /// The virtual addresses in the status that other controllers have written.
    fn given(&mut self, ingress: &Ingress) -> Vec<Address> {
        let entries = ingress.others.iter();
        let virtual_ones = entries.filter(|entry| !is_proxy(entry));
        let texts = virtual_ones.filter_map(|entry| entry.ip.as_ref());
        self.addresses(INGRESS, texts)
    }
}

fn from(source: Source, addresses: Vec<Address>) -> Vec<External> {
    let addresses = addresses.into_iter();
    addresses.map(|at| External { at, source }).collect()
}
