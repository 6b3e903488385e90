//! The row and the binding under each name of a port. Either may exist without the other.

use std::sync::Arc;

use weft_compiler::Binding;
use weft_schema::internal::{PortRow, Slab};

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct ByName(Slab<Entry>);

#[derive(Debug, Default)]
struct Entry {
    row: Option<Arc<PortRow>>,
    binding: Option<Binding>,
}

impl ByName {
    pub(super) fn row(&self, name: &str) -> Option<&PortRow> {
        self.0.get(name)?.row.as_deref()
    }

    pub(crate) fn binding(&self, name: &str) -> Option<&Binding> {
        self.0.get(name)?.binding.as_ref()
    }

    /// Returns all bindings, in no particular order.
    pub(crate) fn bindings(&self) -> impl Iterator<Item = (&Arc<str>, &Binding)> {
        let all = self.0.iter();
        all.filter_map(|(name, entry)| Some((name, entry.binding.as_ref()?)))
    }

    pub(super) fn set_row(&mut self, name: &Arc<str>, row: Option<Arc<PortRow>>) {
        self.change(name, |entry| std::mem::replace(&mut entry.row, row));
    }

    /// Sets or removes a binding, and returns the one before.
    pub(super) fn set_binding(&mut self, name: &Arc<str>, new: Option<Binding>) -> Option<Binding> {
        self.change(name, |entry| std::mem::replace(&mut entry.binding, new))
    }

    fn change<T>(
        &mut self,
        name: &Arc<str>,
        change: impl FnOnce(&mut Entry) -> Option<T>,
    ) -> Option<T> {
        let slot = self.0.add(name);
        let before = self.0.at_mut(slot).and_then(change);
        (self.0).remove_if(slot, |it| it.row.is_none() && it.binding.is_none());
        before
    }
}
