//! Virtual machines of KubeVirt that keep their address while their pods come and go.
//!
//! A machine runs in a *launcher* pod, and has two of them during a live migration. The other
//! sub-indexes see none of these. They see one pod for the machine, with a name and a UID that
//! never change, so it gets one address and one port:
//!
//! ```text
//!   shop/virt-launcher-db-x7k2p on n1 ─┬─▶ shop/VM-db ─▶ port shop_VM-db: requested-chassis=n1,n2
//!   shop/virt-launcher-db-9fq4z on n2 ─┘                                  weft-iface-ids=both pods
//! ```
//!
//! The *assignment*, the machine's address, is stored as an annotation of each launcher, with the
//! launcher's own UID. A *note* asks the caller to write such an annotation. A launcher *attaches*
//! a port by connecting its interface to it.
//!
//! Invariant: the nodes of a port follow from the launchers that exist, in whatever order they
//! came.
//! Must not: read KubeVirt's own objects, or change anything for a pod that is no launcher.

pub(crate) mod launcher;
pub(crate) mod rows;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use self::launcher::{Attached, Launcher, with_uid};
use super::kubevirt::MIGRATES;
use crate::diagnostic::Diagnostic;
use crate::index::config::Records;
use crate::index::ipam::addresses::Addresses;
use crate::index::ipam::record::{Note, Record};
use crate::index::objects::annotations::{self, ALLOCATION, SUBNETS};
use crate::index::objects::id::{NetworkId, PodId, PortId};
use crate::index::objects::object::Pod;
use crate::index::problems::{Problems, Subject};
use crate::index::topology::networks::Networks;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Machines {
    /// By the pod that stands for the machine.
    machines: BTreeMap<PodId, Machine>,
    /// The machine of each launcher.
    owners: BTreeMap<PodId, PodId>,
    /// The last address of machines, also of stopped ones.
    last: BTreeMap<PodId, Record>,
    /// Keys of `last`, the oldest first.
    ages: VecDeque<PodId>,
    /// Machines whose launchers have changed since [`Machines::translate`].
    dirty: BTreeSet<PodId>,
}

#[derive(Debug, Default)]
struct Machine {
    launchers: BTreeMap<Arc<str>, Launcher>,
    /// Assignments that no launcher has stored yet, by annotation.
    unstored: BTreeMap<String, String>,
    /// The launchers that may attach the machine's ports, the source first.
    attached: Vec<Attached>,
}

impl Machines {
    /// Adds or replaces a launcher of a machine.
    pub(crate) fn add(&mut self, id: &PodId, pod: Pod) {
        self.owners.insert(pod.id(), id.clone());
        let launchers = &mut self.machines.entry(id.clone()).or_default().launchers;
        let before = launchers.remove(&pod.name);
        launchers.insert(Arc::clone(&pod.name), Launcher::new(pod, before));
        self.dirty.insert(id.clone());
    }

    /// Removes a launcher, unless it stays one of the machine `kept`. Returns its machine.
    pub(crate) fn remove(&mut self, pod: &PodId, kept: Option<&PodId>) -> Option<PodId> {
        self.owners.get(pod).filter(|it| Some(*it) != kept)?;
        let id = self.owners.remove(pod)?;
        let machine = self.machines.get_mut(&id)?;
        machine.launchers.remove(&pod.name);
        if machine.launchers.is_empty() {
            self.machines.remove(&id);
        }
        self.dirty.insert(id.clone());
        Some(id)
    }

    /// Notes that a launcher has stored an assignment. Returns its machine.
    pub(crate) fn store(&mut self, note: &Note) -> Option<PodId> {
        let pod = PodId::new(&note.object.namespace, &note.object.name);
        let id = self.owners.get(&pod)?;
        let launcher = self.machines.get_mut(id)?.launchers.get_mut(&pod.name)?;
        launcher.store(&note.key, &note.value);
        self.dirty.insert(id.clone());
        Some(id.clone())
    }

    /// Returns the pod that stands for a machine. `None` if no launcher of it runs.
    pub(crate) fn pod(&self, id: &PodId) -> Option<Pod> {
        let machine = self.machines.get(id)?;
        let source = *machine.running().first()?;
        Some(source.as_machine(id, machine.stored()))
    }

    /// Returns the address that a machine had last, so that it gets it again.
    pub(crate) fn last_address(&self, id: &PodId) -> Option<Record> {
        self.last.get(id).cloned()
    }

    /// Returns the launchers that may attach the ports of a machine. `None` for other pods.
    pub(crate) fn attached(&self, id: &PodId) -> Option<&[Attached]> {
        Some(&self.machines.get(id)?.attached)
    }

    /// Returns the pods that stand for machines.
    pub(crate) fn ids(&self) -> impl Iterator<Item = &PodId> {
        self.machines.keys()
    }

    pub(crate) fn launchers(&self) -> impl Iterator<Item = &PodId> {
        self.owners.keys()
    }

    pub(crate) fn mark_all_dirty(&mut self) {
        self.dirty.extend(self.machines.keys().cloned());
    }

    /// Moves a problem of the pod that stands for a machine to its newest launcher, where users
    /// look for it.
    pub(crate) fn blame_launcher(&self, pod: &PodId, mut problem: Diagnostic) -> Diagnostic {
        let machine = self.machines.get(pod);
        if let Some(launcher) = machine.and_then(|it| it.running().pop())
            && let Some(object) = problem.object.as_mut().filter(|it| it.kind == "Pod")
        {
            **object = launcher.reference();
        }
        problem
    }

    /// Chooses the launchers that may attach, after addresses were assigned to the ports `touched`.
    /// Replaces the notes for machines by notes for their launchers. Returns the machines whose
    /// rows may have changed.
    pub(crate) fn translate(
        &mut self,
        (touched, notes): (&BTreeSet<PortId>, &mut Vec<Note>),
        (records, networks, addresses): (Records, &Networks, &Addresses),
        problems: &mut Problems,
    ) -> BTreeSet<PodId> {
        if !self.machines.is_empty() {
            let pods = touched.iter().map(|port| &port.interface.pod);
            let machines = pods.filter(|pod| self.machines.contains_key(*pod));
            self.dirty.extend(machines.cloned());
            notes.retain(|note| !self.take_note(note));
        }
        let dirty = std::mem::take(&mut self.dirty);
        for id in &dirty {
            let spec = networks.spec(&NetworkId::Namespace(Arc::clone(&id.namespace)));
            // Without subnets, an address is from the range of one node.
            let can_move = spec.is_none_or(|spec| !spec.subnets.is_empty());
            let mut found = Vec::new();
            if let Some(machine) = self.machines.get_mut(id) {
                // Only the leader's assignment for a running machine is worth storing.
                if records == Records::Others || machine.running().is_empty() {
                    machine.unstored.clear();
                }
                notes.extend(machine.notes());
                machine.choose(records, can_move);
                let newest = machine.running().pop().filter(|_| !can_move);
                found.extend(newest.map(cannot_move));
            }
            problems.set(Subject::Machine(id.clone()), found);
            self.remember(id, addresses);
        }
        dirty
    }

    /// Replaces each note for a machine by the same note for its running launchers.
    pub(crate) fn redirect(&self, notes: impl IntoIterator<Item = Note>) -> Vec<Note> {
        let mut redirected = Vec::new();
        for note in notes {
            let id = PodId::new(&note.object.namespace, &note.object.name);
            match self.machines.get(&id) {
                None => redirected.push(note),
                Some(machine) => redirected.extend(machine.running().iter().map(|it| Note {
                    object: it.reference(),
                    uid: it.uid().to_owned(),
                    ..note.clone()
                })),
            }
        }
        redirected
    }

    /// Keeps the assignment in a note for a machine. Returns false for the note of another object.
    fn take_note(&mut self, note: &Note) -> bool {
        let id = PodId::new(&note.object.namespace, &note.object.name);
        let machine = self.machines.get_mut(&id);
        let Some(machine) = machine.filter(|_| note.object.kind == "Pod") else {
            return false;
        };
        let value = with_uid(&note.value, launcher::UID, launcher::UID);
        let assignment = value.map(|value| (note.key.to_string(), value));
        machine.unstored.extend(assignment);
        self.dirty.insert(id);
        true
    }

    fn remember(&mut self, id: &PodId, addresses: &Addresses) {
        let port = PortId::first(id);
        let Some(record) = addresses.record_of(&port) else {
            return;
        };
        if self.last.insert(id.clone(), record).is_none() {
            self.ages.push_back(id.clone());
        }
        if self.ages.len() > REMEMBERED.saturating_add(self.machines.len())
            && let Some(oldest) = self.ages.pop_front()
        {
            match self.machines.contains_key(&oldest) {
                true => self.ages.push_back(oldest),
                false => drop(self.last.remove(&oldest)),
            }
        }
    }
}

impl Machine {
    /// Returns the launcher that has the machine, and after it the target of a migration.
    fn running(&self) -> Vec<&Launcher> {
        let mut running = Vec::from_iter(self.launchers.values().filter(|it| it.runs()));
        // KubeVirt deletes the target of a failed migration, and may start the next one meanwhile.
        if running.len() > 2 && running.iter().any(|it| !it.is_terminating()) {
            running.retain(|it| !it.is_terminating());
        }
        running.sort_by_key(|it| it.age());
        match running[..] {
            [.., source, target] if source.node() != target.node() => vec![source, target],
            [.., newest] => vec![newest],
            [] => running,
        }
    }

    /// Returns the assignments that launchers have stored, by annotation. That of the source wins.
    fn stored(&self) -> BTreeMap<String, String> {
        let launchers = self.running().into_iter().rev();
        launchers.flat_map(|it| it.stored().clone()).collect()
    }

    /// Returns a note for each assignment that a running launcher lacks.
    fn notes(&mut self) -> Vec<Note> {
        let mut wanted = self.stored();
        self.unstored.retain(|key, it| wanted.get(key) != Some(it));
        wanted.extend(self.unstored.clone());
        let mut notes = Vec::new();
        for launcher in self.running() {
            for (key, value) in &wanted {
                if launcher.stored().get(key) != Some(value) {
                    let uid = launcher.uid().to_owned();
                    notes.extend(with_uid(value, launcher::UID, &uid).map(|value| Note {
                        object: launcher.reference(),
                        uid,
                        key: key.clone().into(),
                        value,
                    }));
                }
            }
        }
        notes
    }

    /// Sets the launchers that may attach. A target has to store the address first, because it is
    /// the only record once the source has ended.
    fn choose(&mut self, records: Records, can_move: bool) {
        let may_attach = |target: &Launcher| {
            can_move && (records == Records::Rows || target.stored().contains_key(ALLOCATION))
        };
        let running = self.running().into_iter().enumerate();
        let chosen = running.filter(|(at, it)| *at == 0 || may_attach(it));
        self.attached = chosen.filter_map(|(_, it)| it.attached()).collect();
    }
}

fn cannot_move(launcher: &Launcher) -> Diagnostic {
    let object = launcher.reference();
    let message = format!(
        "the machine cannot migrate, because its address belongs to its node; give the namespace {SUBNETS}, without a router of its own"
    );
    Diagnostic::new(object, annotations::field(MIGRATES), message)
}

/// Number of stopped machines whose addresses are remembered.
const REMEMBERED: usize = 10_000;
