//! The secondary networks that each pod has selected: the options of each interface, and the status
//! that is written on the pod.
//!
//! A *selection* is one entry of a pod's annotation `k8s.v1.cni.cncf.io/networks`. A *tenant* is a
//! namespace with its own router, which its pods reach through the interface `tenant0`.

use std::collections::BTreeMap;
use std::sync::Arc;

use weft_schema::secondary::Settings;

use super::Pods;
use super::options::Options;
use crate::index::objects::annotations::NETWORK_STATUS;
use crate::index::objects::id::PodId;
use crate::index::objects::object::Pod;

/// The selections of a pod that has some.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Selections {
    options: BTreeMap<Arc<str>, Options>,
    /// The pod's annotation `network-status`.
    pub(crate) status: Option<String>,
}

impl Pods {
    pub(super) fn set_selections(
        &mut self,
        id: &PodId,
        pod: &Pod,
        options: BTreeMap<Arc<str>, Options>,
    ) {
        let status = pod.annotations.get(NETWORK_STATUS).cloned();
        let now = (!options.is_empty()).then_some(Selections { options, status });
        if self.selections.remove(id) != now {
            self.changes.secondary.insert(id.clone());
        }
        self.selections.extend(now.map(|now| (id.clone(), now)));
    }

    /// The settings that the node applies to a secondary interface.
    pub(crate) fn settings_of(&self, pod: &PodId, interface: &str) -> Settings {
        self.options_of(pod, interface).settings
    }

    /// `None` if the pod has no secondary network.
    pub(crate) fn selections_of(&self, pod: &PodId) -> Option<&Selections> {
        self.selections.get(pod)
    }

    pub(crate) fn options_of(&self, pod: &PodId, interface: &str) -> Options {
        let options = self
            .selections
            .get(pod)
            .and_then(|it| it.options.get(interface));
        let mut options = options.cloned().unwrap_or_default();
        if self.is_tenant(&pod.namespace) {
            options.refuse_default_route("a tenant's pod needs its default route on tenant0");
        }
        options
    }
}
