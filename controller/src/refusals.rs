//! Refused flows and groups, grouped by the object that they belong to. Logs one line for each
//! object, and returns the affected ports.
//!
//! ```text
//!  session: keys of flows and groups ──▶ compiler: their objects ──▶ one line per node and object · ports that are not up
//! ```
//!
//! Invariant: a line is logged when flows of an object are refused for the first time, and when
//! this ends, but not at every retry. The lines about each node are limited; the status has all
//! objects.
//!
//! Must not: grow with anything but the number of refused flows and groups.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use weft_compiler::logical_flow::Owner;
use weft_compiler::{NodeName, Subject};
use weft_schema::Table;
use weft_schema::nb::LogicalSwitchPort;
use weft_untrusted::{Allowance, printable};

use crate::session::{Refusal, RefusedKey};

/// Refused flows and groups of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    nodes: BTreeMap<NodeName, BTreeMap<Subject, Refused>>,
    /// Refused groups with their objects. To find one, the compiler searches all units.
    groups: BTreeMap<NodeName, BTreeMap<u32, (String, Subject)>>,
    lines: BTreeMap<NodeName, Allowance>,
}

/// Refused flows and groups of one object.
#[derive(Debug)]
struct Refused {
    count: usize,
    /// The first refused flow or group.
    what: String,
    error: String,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Refused { count, what, error } = self;
        write!(f, "{error} for {what}")?;
        match count {
            0 | 1 => Ok(()),
            more => write!(f, " and {} more", more.saturating_sub(1)),
        }
    }
}

impl Refusals {
    /// Replaces the refused flows and groups of a node, and logs the changes. Returns the affected
    /// logical switch ports. `subject_of` returns the object of a flow or group, or `None` if it
    /// was deleted.
    pub(crate) fn replace(
        &mut self,
        node: &NodeName,
        refusals: &[Refusal],
        subject_of: impl Fn(&RefusedKey) -> Option<Subject>,
        now: Instant,
    ) -> BTreeSet<Arc<str>> {
        let mut subjects: BTreeMap<Subject, Refused> = BTreeMap::new();
        let known_groups = self.groups.remove(node).unwrap_or_default();
        let mut groups = BTreeMap::new();
        for refusal in refusals {
            let known = match &refusal.key {
                RefusedKey::Flow(_) => None,
                // The number may belong to another group by now.
                RefusedKey::Group(id) => known_groups
                    .get(id)
                    .filter(|(what, _)| *what == refusal.what)
                    .map(|(_, subject)| subject.clone()),
            };
            // The object was deleted, and its flows will be removed.
            let Some(subject) = known.or_else(|| subject_of(&refusal.key)) else {
                continue;
            };
            if let RefusedKey::Group(id) = &refusal.key {
                groups.insert(*id, (refusal.what.clone(), subject.clone()));
            }
            let refused = subjects.entry(subject).or_insert_with(|| Refused {
                count: 0,
                what: refusal.what.clone(),
                error: refusal.error.clone(),
            });
            refused.count = refused.count.saturating_add(1);
        }
        if !groups.is_empty() {
            self.groups.insert(node.clone(), groups);
        }
        let before = self.nodes.remove(node).unwrap_or_default();
        let lines = self.lines.entry(node.clone());
        let lines = lines.or_insert_with(Allowance::of_log_lines);
        for (subject, refused) in &subjects {
            if !before.contains_key(subject) && lines.take(1, now) {
                tracing::error!(%node, "switch refuses a change of {subject}: {refused}; all other changes are applied");
            }
        }
        for subject in before
            .keys()
            .filter(|subject| !subjects.contains_key(*subject))
            .take_while(|_| lines.take(1, now))
        {
            tracing::info!(%node, "switch no longer refuses a change of {subject}");
        }
        let ports = subjects.keys().filter_map(|subject| match subject {
            Subject::Row(Owner { table, .. }, name) if *table == LogicalSwitchPort::NAME => {
                Some(Arc::clone(name))
            }
            _ => None,
        });
        let ports = ports.collect();
        if !subjects.is_empty() {
            self.nodes.insert(node.clone(), subjects);
        }
        ports
    }

    /// Returns a line for each object with refused flows or groups on a node.
    pub(crate) fn list(&self, node: &NodeName) -> Vec<String> {
        let refused = self.nodes.get(node).into_iter().flatten();
        refused
            .take(LISTED)
            .map(|(subject, refused)| printable(format_args!("{subject}: {refused}"), LINE_MAX))
            .collect()
    }

    /// Removes a node that has left, or has another switch now.
    pub(crate) fn forget(&mut self, node: &NodeName) {
        self.nodes.remove(node);
        self.groups.remove(node);
        self.lines.remove(node);
    }
}

const LISTED: usize = 100;
/// In characters. Flows of a load balancer are the longest.
const LINE_MAX: usize = 2_000;

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn the_object_of_a_refused_group_is_searched_once() {
        let refusal = |id| Refusal {
            key: RefusedKey::Group(id),
            what: format!("group_id={id}"),
            error: "no space".to_owned(),
        };
        let searches = Cell::new(0);
        let search = |_: &RefusedKey| {
            searches.set(searches.get() + 1);
            Some(Subject::Everything)
        };
        let mut refusals = Refusals::default();
        let node = NodeName::from("n1");
        for count in 1..=20 {
            let refused: Vec<Refusal> = (0..count).map(refusal).collect();
            refusals.replace(&node, &refused, search, Instant::now());
        }
        assert_eq!(searches.get(), 20);
        assert_eq!(refusals.list(&node).len(), 1);
    }
}
