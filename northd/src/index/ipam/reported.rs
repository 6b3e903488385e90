//! The addresses that another pod network has given to pods
//! ([`cover`](weft_schema::internal::cover)).
//!
//! ```text
//!   a node's report ─ same node and UID? ─▶ annotation ─▶ the port of a covered pod
//!   a pod's status, without an annotation ──────────────▶ a port that only makes it a peer
//! ```
//!
//! A report is *stored* once the pod's annotation has it, or at once without an API server.
//!
//! A pod may outlive its interface, and the network gives its address to another. So among several
//! pods with one address, only that with the latest report *holds* it, and counts as a peer by it.
//!
//! Must not: make a row from a report that is not stored. Replicas would derive different rows.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::cover::{ANNOTATION, Report, Reported};

use super::record::Note;
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::config::Records;
use crate::index::objects::id::{InterfaceId, PodId};
use crate::index::objects::object::Pod;
use crate::index::problems::{Problems, Subject};

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Reports {
    pods: BTreeMap<PodId, Box<Entry>>,
    /// The reports in the databases of nodes, by pod and node. Lacks those of [`Entry::is_heard`],
    /// which are nearly all.
    heard: BTreeMap<(PodId, Arc<str>), Heard>,
    /// The stored reports from before a restart, by UUID of the port, each with the pod's UID.
    restored: BTreeMap<Uuid, (Arc<str>, Report)>,
    claimants: HashMap<IpAddr, Vec<PodId>>,
    /// Pods that may have a report to store.
    unstored: BTreeSet<PodId>,
    /// Pods that may need another row.
    touched: BTreeSet<PodId>,
}

/// The UID of a pod on its node, and its report there.
type Heard = (Arc<str>, Arc<Report>);

/// A pod that needs a network.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) port: Uuid,
    pub(crate) node: Arc<str>,
    pub(crate) uid: Arc<str>,
    /// UID of the pod on its node.
    pub(crate) kubelet_uid: Arc<str>,
    pub(crate) stored: Option<Arc<Report>>,
    /// The addresses in its status. Empty if a report is stored.
    shown: Box<[IpAddr]>,
    /// True if its node's database has the stored report, for this UID.
    is_heard: bool,
}

impl Entry {
    /// Returns all its addresses, whether it holds them or not.
    pub(crate) fn addresses(&self) -> &[IpAddr] {
        self.stored.as_ref().map_or(&self.shown, |it| &it.addresses)
    }

    fn time_ms(&self) -> Option<u64> {
        self.stored.as_ref().map(|it| it.time_ms)
    }

    fn with(&self, report: Arc<Report>) -> Entry {
        Entry {
            stored: Some(report),
            shown: Box::default(),
            is_heard: false,
            ..self.clone()
        }
    }
}

impl Reports {
    /// Adds or replaces a pod, or removes it.
    pub(crate) fn observe_pod(&mut self, id: &PodId, pod: Option<&Pod>, records: Records) {
        let pod = pod.filter(|it| !it.is_on_host && !it.has_ended);
        let Some((pod, node)) = pod.and_then(|it| Some((it, it.node.clone()?))) else {
            return self.replace(id, None);
        };
        let uid = pod.uid.clone().unwrap_or_default();
        let port = InterfaceId::first(id.clone()).port_uuid();
        let annotation = pod.annotations.get(ANNOTATION);
        let stored = match records {
            Records::Rows => self
                .restored
                .remove(&port)
                .filter(|it| it.0 == uid)
                .map(|it| Arc::new(it.1)),
            Records::Annotations | Records::Others => annotation.and_then(|it| read(it, &uid)),
        };
        // An event may be older than the annotation, so its absence means nothing.
        let known = self
            .pods
            .get(id)
            .filter(|it| it.uid == uid && it.node == node);
        let stored = stored.or_else(|| known?.stored.clone());
        let entry = Entry {
            port,
            kubelet_uid: pod.mirrored.clone().unwrap_or_else(|| Arc::clone(&uid)),
            shown: stored.as_ref().map_or(&pod.addresses[..], |_| &[]).into(),
            stored,
            node,
            uid,
            is_heard: false,
        };
        self.replace(id, Some(entry));
    }

    /// Takes a change in the database of a node.
    pub(crate) fn hear(&mut self, Reported { node, port, report }: Reported) {
        let Some((namespace, name)) = port.split_once('_') else {
            return;
        };
        let id = PodId::new(namespace, name);
        let id = self.pods.get_key_value(&id).map_or(&id, |it| it.0).clone();
        if let Some(entry) = self.pods.get_mut(&id) {
            entry.is_heard &= entry.node != node;
        }
        match report {
            Some(report) => {
                self.heard.insert((id.clone(), node), report);
                self.unstored.insert(id);
            }
            None => drop(self.heard.remove(&(id, node))),
        }
    }

    /// Forgets the reports of nodes that are gone.
    pub(crate) fn forget_nodes(&mut self, nodes: &BTreeSet<Arc<str>>) {
        self.heard.retain(|(_, node), _| !nodes.contains(node));
        for entry in self.pods.values_mut() {
            entry.is_heard &= !nodes.contains(&entry.node);
        }
    }

    /// Adds the reports that the rows of ports had before a restart, each with its pod's UID.
    pub(crate) fn restore(&mut self, reports: Vec<(Uuid, (Arc<str>, Report))>) {
        self.restored.extend(reports);
    }

    /// Returns a note for each report that its pod has not stored. All of them are returned again
    /// after [`Reports::change_role`].
    pub(crate) fn take_notes(&mut self, records: Records) -> Vec<Note> {
        let mut notes = Vec::new();
        for id in std::mem::take(&mut self.unstored) {
            let Some(entry) = self.pods.get_mut(&id) else {
                continue;
            };
            let key = (id.clone(), Arc::clone(&entry.node));
            let heard = self.heard.get(&key).filter(|it| it.0 == entry.kubelet_uid);
            match heard.map(|it| Arc::clone(&it.1)) {
                None => {}
                Some(report) if entry.stored.as_ref() == Some(&report) => {
                    (entry.stored, entry.is_heard) = (Some(report), true);
                    self.heard.remove(&key);
                }
                Some(report) if records == Records::Rows => {
                    let entry = entry.with(report);
                    self.replace(&id, Some(entry));
                }
                Some(report) => notes.push(Note {
                    object: ObjectRef::pod(&id.namespace, &id.name),
                    uid: entry.uid.to_string(),
                    key: ANNOTATION.into(),
                    value: format!("{} {report}", entry.uid),
                }),
            }
        }
        self.restored.clear();
        notes
    }

    /// Records that a note was written.
    pub(crate) fn store(&mut self, note: &Note) {
        let id = PodId::new(&note.object.namespace, &note.object.name);
        let stored = |it: &Entry| Some(it.with(read(&note.value, &it.uid)?));
        if let Some(entry) = self.entry(&id).and_then(stored) {
            self.replace(&id, Some(entry));
        }
    }

    /// Looks at all reports again, because this replica may be the one to store them now.
    pub(crate) fn change_role(&mut self) {
        self.unstored
            .extend(self.heard.keys().map(|it| it.0.clone()));
    }

    /// Returns the pods that may need another row, and updates their problems.
    pub(crate) fn take_touched(&mut self, problems: &mut Problems) -> BTreeSet<PodId> {
        let touched = std::mem::take(&mut self.touched);
        for id in &touched {
            let lost = Vec::from_iter(self.describe_loss(id));
            problems.set(Subject::Report(id.clone()), lost);
        }
        touched
    }

    /// Returns a pod if it has any address, and so a port.
    pub(crate) fn with_port(&self, id: &PodId) -> Option<&Entry> {
        self.entry(id).filter(|it| !it.addresses().is_empty())
    }

    /// Returns the addresses that a pod holds.
    pub(crate) fn addresses_of(&self, id: &PodId) -> Vec<IpAddr> {
        let Some(entry) = self.entry(id) else {
            return Vec::new();
        };
        let all = entry.addresses().iter().copied();
        all.filter(|it| self.successor(entry, *it).is_none())
            .collect()
    }

    /// Returns the UUIDs of the ports in a namespace.
    pub(crate) fn ports_in(&self, namespace: &str) -> impl Iterator<Item = Uuid> {
        let pods = self.pods.range(PodId::new(namespace, "")..);
        let pods = pods.take_while(move |(id, _)| *id.namespace == *namespace);
        pods.filter(|(_, it)| !it.addresses().is_empty())
            .map(|(_, it)| it.port)
    }

    fn entry(&self, id: &PodId) -> Option<&Entry> {
        self.pods.get(id).map(Box::as_ref)
    }

    /// Returns a pod that has reported an address later than this one.
    fn successor(&self, entry: &Entry, address: IpAddr) -> Option<(&PodId, &Entry)> {
        let claimants = self.claimants.get(&address)?.iter();
        let later = claimants.filter_map(|id| Some((id, self.entry(id)?)));
        let later = later.filter(|(_, it)| it.time_ms() > entry.time_ms());
        later.max_by_key(|(id, it)| (it.time_ms(), *id))
    }

    /// On one node, it is normal that an address is used again while its last pod terminates.
    fn describe_loss(&self, id: &PodId) -> Option<Diagnostic> {
        let entry = self.entry(id)?;
        entry.addresses().iter().find_map(|address| {
            let (_, later) = self.successor(entry, *address).filter(|it| it.1.node != entry.node)?;
            let message = format!(
                "node {} has reported {address} for a later pod, so policies do not know this pod by it; if both run, check the addresses of the pod network",
                later.node
            );
            Some(Diagnostic::new(ObjectRef::pod(&id.namespace, &id.name), "", message))
        })
    }

    fn replace(&mut self, id: &PodId, entry: Option<Entry>) {
        let unheard = |it: &Entry| Entry {
            is_heard: false,
            ..it.clone()
        };
        if self.entry(id).map(unheard) == entry {
            return;
        }
        // A change has to be compared with the node's report again.
        if let Some(known) = self.pods.get(id)
            && known.is_heard
            && let Some(report) = known.stored.clone()
        {
            let key = (id.clone(), Arc::clone(&known.node));
            (self.heard).insert(key, (Arc::clone(&known.kubelet_uid), report));
        }
        let (id, before) = match self.pods.remove_entry(id) {
            Some((id, before)) => (id, Some(before)),
            None => (id.clone(), None),
        };
        for address in before.iter().flat_map(|it| it.addresses()) {
            let mut others = self.claimants.remove(address).unwrap_or_default();
            others.retain(|it| *it != id);
            self.touched.extend(others.iter().cloned());
            self.claimants
                .extend((!others.is_empty()).then_some((*address, others)));
        }
        for address in entry.iter().flat_map(Entry::addresses) {
            let others = self.claimants.entry(*address).or_default();
            self.touched.extend(others.iter().cloned());
            others.reserve_exact(1);
            others.push(id.clone());
        }
        self.pods.extend(entry.map(|it| (id.clone(), Box::new(it))));
        self.unstored.insert(id.clone());
        self.touched.insert(id);
    }
}

/// Reads the annotation of the pod with this UID. A copied manifest has that of another pod.
fn read(annotation: &str, uid: &str) -> Option<Arc<Report>> {
    let (owner, report) = annotation.split_once(' ')?;
    let report = report.parse().ok().map(Arc::new);
    report.filter(|_| owner == uid && !uid.is_empty())
}
