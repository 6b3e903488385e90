//! A launcher pod of KubeVirt, and the assignments that weft stores on it.
//!
//! A *launcher* runs a virtual machine, which has two of them during a live migration. The rest of
//! the index sees one stand-in pod for the machine, with a fixed name and UID. An *assignment* is
//! an annotation with an address and the UID of its pod, so the UID is replaced in both directions.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

use crate::diagnostic::ObjectRef;
use crate::index::objects::annotations::ALLOCATION;
use crate::index::objects::id::PodId;
use crate::index::objects::object::Pod;
use crate::index::workloads::kubevirt::{CREATED, MACHINE, MIGRATION};

/// A pod that runs a machine, has run it, or waits for it.
#[derive(Debug)]
pub(super) struct Launcher {
    pod: Pod,
    /// Its stored assignments by annotation, with the machine's [`UID`] in place of its own.
    stored: BTreeMap<String, String>,
}

/// A launcher that may attach the ports of its machine.
#[derive(Clone, Debug)]
pub(crate) struct Attached {
    pub(crate) pod: PodId,
    pub(crate) node: Arc<str>,
}

impl Launcher {
    pub(super) fn new(pod: Pod, before: Option<Launcher>) -> Launcher {
        // An event may be older than the annotation, so its absence means nothing.
        let before = before.filter(|before| before.pod.uid == pod.uid);
        let stored = before.map(|before| before.stored).unwrap_or_default();
        let annotations = pod.annotations.clone();
        let mut launcher = Launcher { pod, stored };
        for (key, value) in &annotations {
            launcher.store(key, value);
        }
        launcher
    }

    /// Keeps an annotation if it is an assignment of this pod.
    pub(super) fn store(&mut self, key: &str, value: &str) {
        if key.starts_with(ALLOCATION)
            && let Some(value) = with_uid(value, self.uid(), UID)
        {
            self.stored.insert(key.to_owned(), value);
        }
    }

    pub(super) fn stored(&self) -> &BTreeMap<String, String> {
        &self.stored
    }

    pub(super) fn uid(&self) -> &str {
        self.pod.uid.as_deref().unwrap_or_default()
    }

    pub(super) fn node(&self) -> Option<&Arc<str>> {
        self.pod.node.as_ref()
    }

    pub(super) fn reference(&self) -> ObjectRef {
        ObjectRef::pod(&self.pod.namespace, &self.pod.name)
    }

    pub(super) fn runs(&self) -> bool {
        self.pod.node.is_some() && !self.pod.has_ended
    }

    pub(super) fn is_terminating(&self) -> bool {
        self.pod.is_terminating
    }

    /// Returns a key that sorts the oldest launcher first. Times have whole seconds, and files may
    /// have none. Then a pod that was created for a migration is the newer one.
    pub(super) fn age(&self) -> (Option<i64>, bool) {
        let created = self.pod.annotations.get(CREATED);
        let is_target = self.pod.labels.contains_key(MIGRATION);
        (created.and_then(|it| it.parse().ok()), is_target)
    }

    pub(super) fn attached(&self) -> Option<Attached> {
        let (pod, node) = (self.pod.id(), self.pod.node.clone()?);
        Some(Attached { pod, node })
    }

    /// Returns this pod with the name of its machine, and with these assignments.
    pub(super) fn as_machine(&self, machine: &PodId, stored: BTreeMap<String, String>) -> Pod {
        let mut pod = self.pod.clone();
        (pod.name, pod.uid) = (Arc::clone(&machine.name), Some(UID.into()));
        let is_kept = |key: &String| key != MACHINE && !key.starts_with(ALLOCATION);
        pod.annotations.retain(|key, _| is_kept(key));
        pod.annotations.extend(stored);
        pod
    }
}

/// Returns the pod that stands for the machine of a launcher. `None` for other pods.
pub(in crate::index) fn machine_of(pod: &Pod) -> Option<PodId> {
    let name = pod.annotations.get(MACHINE).filter(|_| !pod.is_on_host)?;
    Some(PodId::new(&pod.namespace, &format!("{PREFIX}{name}")))
}

/// Replaces the UID in a stored assignment. `None` if it has another one than `from`.
pub(super) fn with_uid(assignment: &str, from: &str, to: &str) -> Option<String> {
    let mut value: Value = serde_json::from_str(assignment).ok()?;
    let uid = value.get_mut("uid").filter(|uid| **uid == *from)?;
    *uid = to.into();
    Some(value.to_string())
}

/// Start of the name of a pod that stands for a machine. No real pod has capital letters.
pub(super) const PREFIX: &str = "VM-";
/// UID of such a pod.
pub(super) const UID: &str = "machine";
