//! Services as the peers of Cilium's policies: their labels, and what is behind each.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::Services;
use crate::index::objects::id::ServiceId;
use crate::index::workloads::labels::{HasLabels, LabelSet};

impl Services {
    /// Returns the Services with this namespace and name, each with its labels. `None` is any.
    pub(crate) fn named(
        &self,
        namespace: Option<&str>,
        name: Option<&str>,
    ) -> impl Iterator<Item = (&ServiceId, &impl HasLabels)> {
        let first = ServiceId::new(namespace.unwrap_or(""), namespace.and(name).unwrap_or(""));
        let is = |wanted: Option<&str>, own: &str| wanted.is_none_or(|it| it == own);
        let all = self.entries.range(first..).map(|(id, it)| (id, &it.labels));
        all.take_while(move |(id, _)| {
            is(namespace, &id.namespace) && is(namespace.and(name), &id.name)
        })
        .filter(move |(id, _)| is(name, &id.name))
    }

    /// Returns the selector of a Service, also of a headless one. `None` if it has none.
    pub(crate) fn pod_selector(&self, id: &ServiceId) -> Option<LabelSet> {
        let headless = self.headless.get(id).map(|it| it.selector.clone());
        let selector = headless.or_else(|| self.selector_of(id)?);
        selector.filter(|it| !it.is_empty())
    }

    /// Returns the addresses in the EndpointSlices of a Service, whether they are ready or not.
    pub(crate) fn listed_endpoints(&self, id: &ServiceId) -> BTreeSet<IpAddr> {
        self.slices.of(id).flat_map(|it| it.addresses()).collect()
    }

    /// Returns the Services for which the methods above may return something else than at the last
    /// call. The endpoints of a Service with a selector do not count.
    pub(crate) fn take_changed_peers(&mut self) -> BTreeSet<ServiceId> {
        std::mem::take(&mut self.changed_peers)
    }

    pub(super) fn note_changed_peer(&mut self, id: &ServiceId) {
        if self.settings.features.enforces_cilium {
            self.changed_peers.insert(id.clone());
        }
    }

    pub(super) fn note_changed_endpoints(&mut self, id: &ServiceId) {
        let spec = self.entries.get(id).and_then(|it| it.spec.as_ref());
        if spec.is_none_or(|it| it.selector.is_empty()) && !self.headless.contains_key(id) {
            self.note_changed_peer(id);
        }
    }
}
