//! Stores and removes parsed policies, and registers what they use: selectors, named ports, and
//! flows of their namespace's budget.

use std::collections::{BTreeMap, BTreeSet};

use weft_schema::internal::staged;

use super::isolation::Isolation;
use super::spec::Spec;
use super::{Entry, Marks, PlannedSpecs, Policies, Selectors};
use crate::diagnostic::Diagnostic;
use crate::index::objects::annotations::field;
use crate::index::objects::id::PolicyId;
use crate::index::problems::{Problems, Subject};
use crate::index::workloads::labels::Labels;

impl Policies {
    /// Stores a parsed policy, and marks it dirty if it has changed. It inherits the lists of rows
    /// from its previous version, so that [`Policies::draft`] can delete those that are obsolete.
    pub(super) fn put(
        &mut self,
        id: PolicyId,
        marks: &Marks,
        (specs, mut problems): (Vec<Spec>, Vec<Diagnostic>),
        labels: &mut Labels,
    ) {
        let (annotation, created) = (marks.staging.as_deref(), marks.created);
        let is_staged = annotation.is_some_and(|it| it == "true");
        if let Some(value) = annotation.filter(|it| !is_staged && *it != "false") {
            let message = format!(
                "\"{value}\" is unknown, so the policy is enforced; write \"true\" or \"false\""
            );
            let field = field(staged::ANNOTATION);
            problems.push(Diagnostic::new(id.reference(), field, message));
        }
        if let Some(entry) = self.entries.get_mut(&id)
            && (entry.written(), entry.created, entry.is_staged) == (&*specs, created, is_staged)
        {
            if entry.problems != problems {
                entry.problems = problems;
                self.dirty.push(id);
            }
            return;
        }
        (self.http).observe(&id, !is_staged && specs.iter().any(Spec::names_requests));
        let (before, groups, acls) = match self.entries.remove(&id) {
            Some(before) => {
                self.budget.replace(&id.namespace, before.flows, 0);
                self.count_isolation(&before, Isolation::remove, labels);
                (before.selectors, before.groups, before.acls)
            }
            None => (Selectors(Box::default()), Box::default(), Box::default()),
        };
        let mut entry = Entry {
            flows: 0,
            created,
            is_staged,
            fits: true,
            selectors: self.select(&id, &specs, before, labels),
            specs: specs.into(),
            problems,
            groups,
            acls,
        };
        entry.flows = entry.estimate(&id.namespace, &self.named_ports);
        self.budget.replace(&id.namespace, 0, entry.flows);
        self.count_isolation(&entry, Isolation::add, labels);
        self.entries.insert(id.clone(), Box::new(entry));
        self.dirty.push(id);
    }

    /// Replaces the planned specs of policies, and marks these dirty.
    pub(crate) fn store_planned(&mut self, planned: PlannedSpecs, labels: &mut Labels) {
        for (id, specs) in planned.0 {
            let Some(mut entry) = self.entries.remove(&id) else {
                continue;
            };
            entry.specs = entry.written().iter().cloned().chain(specs).collect();
            entry.selectors = self.select(&id, &entry.specs, entry.selectors, labels);
            self.entries.insert(id.clone(), entry);
            self.dirty.push(id);
        }
    }

    /// Removes a policy with its ACLs, its problems, and the groups that no other policy uses.
    pub(crate) fn remove(&mut self, id: &PolicyId, labels: &mut Labels, problems: &mut Problems) {
        let Some(entry) = self.entries.remove(id) else {
            return;
        };
        self.count_isolation(&entry, Isolation::remove, labels);
        self.groups
            .replace(&entry.groups.into_iter().collect(), &BTreeMap::new());
        self.budget.replace(&id.namespace, entry.flows, 0);
        self.http.observe(id, false);
        let gone = entry.acls.into_iter().map(|acl| (acl, None));
        self.changed.extend(gone);
        self.release(id, entry.selectors, labels);
        problems.set(Subject::Policy(id.clone()), Vec::new());
    }

    /// Registers the selectors of a policy's specs, in place of those `before`. A selector that is
    /// in both keeps its ID, and so its groups.
    fn select(
        &mut self,
        id: &PolicyId,
        specs: &[Spec],
        before: Selectors,
        labels: &mut Labels,
    ) -> Selectors {
        let selectors = BTreeSet::from_iter(specs.iter().flat_map(Spec::selectors));
        let selectors = selectors
            .into_iter()
            .map(|it| (it.clone(), labels.select(it)));
        let selectors = Selectors(selectors.collect());
        self.release(id, before, labels);
        for selector in specs.iter().flat_map(Spec::named_port_selectors) {
            if let Some(selector) = selectors.get(&selector) {
                self.named_ports.add(*selector, id, (labels, &self.groups));
            }
        }
        selectors
    }

    /// Unregisters the selectors of a policy that is removed or replaced.
    fn release(&mut self, id: &PolicyId, selectors: Selectors, labels: &mut Labels) {
        for (_, selector) in selectors.0 {
            self.named_ports.remove(selector, id);
            labels.release(selector);
        }
    }
}

impl Entry {
    /// Returns the specs that the policy itself has.
    pub(super) fn written(&self) -> &[Spec] {
        self.split().0
    }

    /// Returns the specs that were planned for its HTTP rules.
    pub(super) fn planned(&self) -> &[Spec] {
        self.split().1
    }

    fn split(&self) -> (&[Spec], &[Spec]) {
        let specs = &self.specs;
        specs.split_at(specs.partition_point(|it| !it.is_planned()))
    }
}
