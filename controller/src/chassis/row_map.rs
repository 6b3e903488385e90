//! The rows of one table of a node's database, sorted by UUID.
//!
//! Most of these tables have one or two rows, but a tree allocates space for eleven values. So the
//! values are boxes, and readers get plain references.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::maps::SetOrRemove;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct RowMap<T>(BTreeMap<Uuid, Box<T>>);

impl<T> RowMap<T> {
    pub(super) fn insert(&mut self, uuid: Uuid, row: T) -> Option<T> {
        self.0.insert(uuid, Box::new(row)).map(|it| *it)
    }

    pub(super) fn remove(&mut self, uuid: &Uuid) -> Option<T> {
        self.0.remove(uuid).map(|it| *it)
    }

    pub(super) fn get(&self, uuid: &Uuid) -> Option<&T> {
        self.0.get(uuid).map(Box::as_ref)
    }

    #[cfg(test)]
    pub(super) fn get_mut(&mut self, uuid: &Uuid) -> Option<&mut T> {
        self.0.get_mut(uuid).map(Box::as_mut)
    }

    pub(super) fn contains_key(&self, uuid: &Uuid) -> bool {
        self.0.contains_key(uuid)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Uuid, &T)> {
        self.0.iter().map(|(uuid, row)| (uuid, &**row))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Uuid> {
        self.0.keys()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.0.values().map(Box::as_ref)
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.values_mut().map(Box::as_mut)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<T> SetOrRemove<Uuid, T> for RowMap<T> {
    fn set_or_remove(&mut self, uuid: Uuid, row: Option<T>) -> Option<T> {
        match row {
            Some(row) => self.insert(uuid, row),
            None => self.remove(&uuid),
        }
    }
}

impl<T> Default for RowMap<T> {
    fn default() -> Self {
        RowMap(BTreeMap::new())
    }
}
