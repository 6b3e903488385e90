//! Decides from a node's boot ID and its setup Jobs when its condition `NetworkUnavailable`
//! changes.
//!
//! A boot removes what the setup did on the host. So a Job counts only for the boot in which it was
//! created, and a Job of an earlier boot shows that the host is *missing*: not connected to the pod
//! network. Both follow from the objects alone, so a leader that has not seen the boot happen
//! decides the same.
//!
//! Each change is written once, because [`repair`](crate::repair) writes the condition too.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::{SetupJob, SetupNode};

#[derive(Default)]
pub(super) struct Boots {
    /// For each Job of an earlier version, which names no boot: its node's boot at first sight.
    of_jobs: BTreeMap<String, String>,
    /// By [`SetupNode::label`].
    nodes: BTreeMap<String, Known>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Known {
    /// The node has this new boot. Its earlier Job may be gone before that is written.
    Booted(String),
    Written(Change),
}

/// A change of a node's condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The node is not set up in this boot.
    Missing(String),
    /// The Job of this name has set the node up.
    SetUp(String),
}

impl Boots {
    /// Returns the changes to write. Each is due again until [`Boots::has_written`] is called.
    pub(super) fn due<'a>(
        &mut self,
        nodes: &'a BTreeMap<String, SetupNode>,
        jobs: &[SetupJob],
    ) -> Vec<(&'a SetupNode, Change)> {
        let mut by_node: BTreeMap<&str, Vec<&SetupJob>> = BTreeMap::new();
        for job in jobs {
            by_node.entry(&job.node).or_default().push(job);
        }
        let names: BTreeSet<&String> = jobs.iter().map(|job| &job.name).collect();
        self.of_jobs.retain(|name, _| names.contains(name));
        let mut before = std::mem::take(&mut self.nodes);
        let mut due = Vec::new();
        for node in nodes.values().filter(|node| !node.boot.is_empty()) {
            let label = node.label();
            let mut known = before.remove(&label);
            let own = by_node.remove(&*label).unwrap_or_default();
            due.extend(self.change(node, &own, &mut known).map(|it| (node, it)));
            self.nodes.extend(known.map(|known| (label, known)));
        }
        due
    }

    pub(super) fn has_written(&mut self, node: &SetupNode, change: Change) {
        self.nodes.insert(node.label(), Known::Written(change));
    }

    fn change(
        &mut self,
        node: &SetupNode,
        jobs: &[&SetupJob],
        known: &mut Option<Known>,
    ) -> Option<Change> {
        let boot = node.boot_label();
        let (current, earlier): (Vec<&SetupJob>, Vec<_>) = jobs.iter().partition(|job| {
            let at_first = || {
                self.of_jobs
                    .entry(job.name.clone())
                    .or_insert(boot.clone())
                    .clone()
            };
            job.boot.clone().unwrap_or_else(at_first) == boot
        });
        let is_done = |job: &&SetupJob| job.succeeded.is_some() && job.deleted.is_none();
        let change = match current.into_iter().find(is_done) {
            Some(job) => Change::SetUp(job.name.clone()),
            None if !earlier.is_empty() || *known == Some(Known::Booted(boot.clone())) => {
                Change::Missing(boot.clone())
            }
            None => return None,
        };
        match (&change, &*known) {
            (_, Some(Known::Written(written))) if *written == change => return None,
            (Change::Missing(_), _) => *known = Some(Known::Booted(boot)),
            // The watch of Nodes may not have reported that write yet.
            (Change::SetUp(_), Some(Known::Written(Change::Missing(_)))) => {}
            (Change::SetUp(_), _) if node.is_available => {
                *known = Some(Known::Written(change));
                return None;
            }
            (Change::SetUp(_), _) => {}
        }
        Some(change)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(uid: &str, boot: &str, is_available: bool) -> SetupNode {
        SetupNode {
            uid: uid.to_owned(),
            boot: boot.to_owned(),
            is_available,
            ..SetupNode::of(&Default::default())
        }
    }

    /// Returns a Job that has succeeded on the node `one`, and that names this boot.
    fn done(name: &str, boot: Option<&str>) -> SetupJob {
        SetupJob {
            name: name.to_owned(),
            node: node("one", "", true).label(),
            boot: boot.map(|boot| node("one", boot, true).boot_label()),
            succeeded: Some(1),
            ..SetupJob::of(&Default::default())
        }
    }

    /// Returns `missing` or the name of the Job. The change is written if `writes` is true.
    fn step(boots: &mut Boots, node: SetupNode, jobs: &[SetupJob], writes: bool) -> String {
        let nodes = [(node.name.clone(), node)].into();
        let Some((node, change)) = boots.due(&nodes, jobs).pop() else {
            return String::new();
        };
        if writes {
            boots.has_written(node, change.clone());
        }
        match change {
            Change::Missing(_) => "missing".to_owned(),
            Change::SetUp(job) => job,
        }
    }

    #[test]
    fn only_another_boot_of_the_same_node_counts_as_a_boot() {
        for label in [Some("1"), None] {
            let (mut boots, jobs) = (Boots::default(), [done("a", label)]);
            for (uid, boot, expected) in [
                ("one", "", ""),
                ("one", "1", ""),
                ("one", "2", "missing"),
                ("one", "2", ""),
                ("another", "3", ""),
            ] {
                let found = step(&mut boots, node(uid, boot, true), &jobs, true);
                assert_eq!(found, expected, "{label:?} {uid} {boot}");
            }
        }
    }

    #[test]
    fn a_boot_is_due_until_it_is_written_also_after_its_job_is_gone() {
        let (mut boots, booted) = (Boots::default(), || node("one", "2", true));
        let (old, new) = ([done("a", Some("1"))], [done("b", Some("2"))]);
        for (jobs, writes, expected) in [
            (&old[..], false, "missing"),
            (&[], true, "missing"),
            (&[], true, ""),
            (&new, false, "b"),
            (&new, true, "b"),
            (&new, true, ""),
        ] {
            assert_eq!(step(&mut boots, booted(), jobs, writes), expected);
        }
    }

    #[test]
    fn a_job_does_not_end_a_fault_that_began_after_it() {
        let (mut boots, jobs) = (Boots::default(), [done("a", Some("1"))]);
        for (is_available, expected) in [(false, "a"), (true, ""), (false, "")] {
            let found = step(&mut boots, node("one", "1", is_available), &jobs, false);
            assert_eq!(found, expected);
        }
    }
}
