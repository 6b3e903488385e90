//! Decides which load balancer addresses weft writes into the status of each Service.
//!
//! Users and other programs look for them there. weft reads them too, so a Service keeps its
//! address after a restart.
//!
//! The index does no IO. It returns a [`Note`] for each status that is outdated. The caller writes
//! the status to the API server, and confirms that with [`Services::store`].
//!
//! A Service *holds* a port of an address if no other has a stronger claim to it (`claim.rs`). weft
//! *adopts* an address of its pools that another controller has written, and treats it as its own.

use std::collections::BTreeSet;
use std::net::IpAddr;

use k8s_openapi::api::core::v1 as core;

use super::claim::Claim;
use super::ingress::{self, INGRESS, Ingress};
use super::sharing::Sharer;
use super::spec::Source;
use super::{Entry, Services};
use crate::diagnostic::ObjectRef;
use crate::index::cluster::Cluster;
use crate::index::config::Records;
use crate::index::ipam::record::Note;
use crate::index::objects::id::ServiceId;

/// The parts of a Service's status that the index uses, and its UID.
#[derive(Debug, Default)]
pub(super) struct Status {
    /// UID of the Service.
    uid: String,
    ingress: Ingress,
}

impl Status {
    pub(super) fn of(service: &core::Service) -> Self {
        Self {
            uid: service.metadata.uid.clone().unwrap_or_default(),
            ingress: Ingress::of(service),
        }
    }
}

impl Services {
    /// Returns a note for each Service with an outdated status, among those that have changed since
    /// the last call. Without an API server (`Records::Rows`), there is no status to write.
    pub(crate) fn take_notes(&mut self, cluster: &Cluster<'_>) -> Vec<Note> {
        let dirty = std::mem::take(&mut self.unstored);
        if self.settings.records == Records::Rows {
            return Vec::new();
        }
        let note = |id: &ServiceId| {
            let entry = self.entries.get(id)?;
            let published = self.published_addresses(id, entry, cluster);
            let is_outdated = entry.status.ingress.differs(&published);
            let addresses: Vec<String> = published.iter().map(ToString::to_string).collect();
            is_outdated.then(|| Note {
                object: ObjectRef::service(&id.namespace, &id.name),
                uid: entry.status.uid.clone(),
                key: INGRESS.into(),
                value: addresses.join(","),
            })
        };
        dirty.iter().filter_map(note).collect()
    }

    /// Makes the next [`Services::take_notes`] check the status of every Service.
    pub(crate) fn mark_statuses_dirty(&mut self) {
        self.unstored.extend(self.entries.keys().cloned());
    }

    /// Records that a note was written. It is ignored if the Service has been recreated since.
    pub(crate) fn store(&mut self, note: &Note) {
        let id = ServiceId::new(&note.object.namespace, &note.object.name);
        let entry = self.entries.get_mut(&id);
        if let Some(entry) = entry.filter(|entry| entry.status.uid == note.uid) {
            entry.status.ingress.store(ingress::read(&note.value));
        }
    }

    /// Returns the addresses that the status should have from weft: the Service's load balancer
    /// addresses on which it holds at least one port, unless another controller has written them
    /// and weft does not adopt them.
    pub(super) fn published_addresses(
        &self,
        id: &ServiceId,
        entry: &Entry,
        cluster: &Cluster<'_>,
    ) -> BTreeSet<IpAddr> {
        let Some(spec) = entry.spec.as_ref().filter(|spec| spec.is_published) else {
            return BTreeSet::new();
        };
        let router = cluster.router_of(&id.namespace);
        let own = spec.external.iter();
        let own = own.filter(|it| matches!(it.source, Source::Named | Source::Kept(_)));
        let own = own.map(|external| external.at.address);
        let others = entry.status.ingress.others();
        let sharer = Sharer {
            id,
            spec,
            router: &router,
            claims: &self.claims,
        };
        let is_served = |address: &IpAddr| {
            let owner = self.claims.cluster_holder(*address);
            let mut ports = spec.ports.iter();
            owner.is_none_or(|owner| owner == id)
                && sharer.excluded_by(*address).is_none()
                && ports.any(|port| {
                    let vip = Claim::Vip(router.clone(), *address, port.protocol, port.port);
                    self.claims.holder(&vip) == Some(id)
                })
        };
        let all = own.chain(entry.assigned.pool.iter().copied());
        let all = all.filter(|address| !others.contains(address));
        let adopted = spec
            .external
            .iter()
            .filter(|it| it.source == Source::Adopted);
        let all = all.chain(adopted.map(|external| external.at.address));
        all.filter(is_served).collect()
    }
}
