//! The controller's table of port names. Other tables list a port by its [`Slot`] in this one.
//!
//! Invariant: a name keeps its slot while it has terms, a claim or a holder, or is pinned.

use std::sync::Arc;

use weft_schema::internal::{Slab, Slot};

use crate::visits::visit;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Table<V>(Slab<(V, u8)>);

/// The state of a name.
pub(crate) trait State: Default {
    /// Returns whether nothing would be lost without it.
    fn is_unused(&self) -> bool;
}

impl<V: State> Table<V> {
    pub(crate) fn find(&self, name: &str) -> Option<Slot> {
        visit();
        self.0.find(name)
    }

    pub(crate) fn name(&self, slot: Slot) -> Option<&Arc<str>> {
        Some(self.0.at(slot)?.0)
    }

    /// Returns the slot of a name, and keeps it until [`Table::unpin`].
    pub(crate) fn pin(&mut self, name: &Arc<str>) -> Slot {
        let slot = self.0.add(name);
        if let Some((_, pins)) = self.0.at_mut(slot) {
            *pins = pins.saturating_add(1);
        }
        slot
    }

    pub(crate) fn unpin(&mut self, slot: Slot) {
        if let Some((_, pins)) = self.0.at_mut(slot) {
            *pins = pins.saturating_sub(1);
        }
        self.remove_if_unused(slot);
    }

    /// Returns the slot of a name, which is added if it is missing.
    pub(super) fn add(&mut self, name: &Arc<str>) -> Slot {
        visit();
        self.0.add(name)
    }

    pub(super) fn get(&self, name: &str) -> Option<&V> {
        self.at(self.find(name)?)
    }

    pub(super) fn at(&self, slot: Slot) -> Option<&V> {
        Some(&self.0.at(slot)?.1.0)
    }

    pub(super) fn at_mut(&mut self, slot: Slot) -> Option<&mut V> {
        Some(&mut self.0.at_mut(slot)?.0)
    }

    pub(super) fn remove_if_unused(&mut self, slot: Slot) {
        (self.0).remove_if(slot, |(state, pins)| *pins == 0 && state.is_unused());
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &V)> {
        let all = self.0.iter().inspect(|_| visit());
        all.map(|(name, (state, _))| (name, state))
    }
}
