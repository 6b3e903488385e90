//! Logical switch ports that are nested in another (`parent_name`): they use the parent's
//! interface, with a VLAN tag.
//!
//! They have no claims and no answers of their own. The cluster only determines when they are up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Parents and children of nested ports, and the ports to update.
#[derive(Debug, Default)]
pub(super) struct Nested {
    parents: BTreeMap<Arc<str>, Arc<str>>,
    children: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    changed: BTreeSet<Arc<str>>,
}

impl Nested {
    /// Sets the parent of a port. `None`: the port is not nested.
    pub(super) fn set(&mut self, port: &Arc<str>, parent: Option<Arc<str>>) {
        if self.parents.get(port) == parent.as_ref() {
            return;
        }
        if let Some(before) = self.parents.remove(port)
            && let Some(children) = self.children.get_mut(&before)
        {
            children.remove(port);
            if children.is_empty() {
                self.children.remove(&before);
            }
        }
        if let Some(parent) = parent {
            self.children
                .entry(parent.clone())
                .or_default()
                .insert(port.clone());
            self.parents.insert(port.clone(), parent);
        }
        self.changed.insert(port.clone());
    }

    /// Marks the ports nested in this one for an update, because it has moved to another interface.
    pub(super) fn moved(&mut self, port: &str) {
        self.changed
            .extend(self.children.get(port).into_iter().flatten().cloned());
    }

    /// Returns the ports that are nested in this one.
    pub(super) fn children(&self, port: &str) -> impl Iterator<Item = &Arc<str>> + use<'_> {
        self.children.get(port).into_iter().flatten()
    }

    /// Returns whether a port is nested in another.
    pub(super) fn contains(&self, port: &str) -> bool {
        self.parents.contains_key(port)
    }

    /// Returns the ports that have stopped being nested since the last call.
    pub(super) fn take_freed(&mut self) -> Vec<Arc<str>> {
        let is_freed = |port: &Arc<str>| !self.parents.contains_key(port);
        self.changed.extract_if(.., is_freed).collect()
    }

    /// Returns the nested ports to update, each with its parent.
    pub(super) fn take_changed(&mut self) -> Vec<(Arc<str>, Arc<str>)> {
        std::mem::take(&mut self.changed)
            .into_iter()
            .filter_map(|port| {
                let parent = self.parents.get(&port).cloned()?;
                Some((port, parent))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_port_is_updated_when_its_parent_moves_and_when_it_is_no_longer_nested() {
        let [one, two, vm] = ["one", "two", "vm"].map(Arc::<str>::from);
        let mut nested = Nested::default();
        nested.set(&one, Some(vm.clone()));
        nested.set(&two, Some(vm.clone()));
        assert_eq!(
            nested.take_changed(),
            [(one.clone(), vm.clone()), (two.clone(), vm.clone())]
        );
        nested.moved("two");
        nested.set(&one, Some(vm.clone()));
        assert_eq!(nested.take_changed(), [], "no port has another parent");
        nested.set(&two, None);
        nested.moved("vm");
        assert_eq!(nested.take_freed(), [two]);
        assert_eq!(nested.take_changed(), [(one.clone(), vm)]);
        assert!(nested.contains("one") && !nested.contains("two"));
    }
}
