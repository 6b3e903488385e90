//! Lists: which objects still exist when a watch restarts.
//!
//! A watch starts with a list, and does so again if the API server no longer has its revision
//! (status 410). Objects that are not on the list were deleted.

use std::collections::{BTreeMap, BTreeSet};

use crate::diagnostic::ObjectRef;
use crate::index::{Index, Resource};

/// An event of a watch, for one kind of objects. The kind is its [`ObjectRef::full_kind`].
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Change {
    /// A list starts.
    Listing(&'static str),
    /// An object of the list.
    Listed(Resource),
    /// The list is complete.
    Complete(&'static str),
    /// An object was created or changed.
    Applied(Resource),
    /// An object was deleted.
    Deleted(ObjectRef),
}

/// A change with its revision, or 0 if it has none.
pub(super) type Revised = (i64, Change);

impl Change {
    /// Returns whether a pod was listed, changed or deleted.
    pub(super) fn is_of_pod(&self) -> bool {
        match self {
            Self::Listed(object) | Self::Applied(object) => {
                matches!(object, Resource::Pod(_))
            }
            Self::Deleted(object) => object.kind == "Pod",
            Self::Listing(_) | Self::Complete(_) => false,
        }
    }
}

/// Lists that are being received.
#[derive(Debug)]
pub(super) struct Listing {
    /// Kinds that were never listed completely, and have to be.
    unknown: BTreeSet<&'static str>,
    /// Objects of the current list of each kind.
    seen: BTreeMap<&'static str, BTreeSet<ObjectRef>>,
}

impl Listing {
    pub(super) fn new(kinds: impl IntoIterator<Item = &'static str>) -> Self {
        Self {
            unknown: kinds.into_iter().collect(),
            seen: BTreeMap::new(),
        }
    }

    /// Returns whether every kind was listed once.
    pub(super) fn is_complete(&self) -> bool {
        self.unknown.is_empty()
    }

    /// Returns whether a list of this kind is being received.
    pub(super) fn is_listing(&self, kind: &str) -> bool {
        self.seen.contains_key(kind)
    }

    /// Applies a change to the index.
    pub(super) fn apply(&mut self, index: &mut Index, change: Change) {
        match change {
            Change::Listing(kind) => {
                self.seen.insert(kind, BTreeSet::new());
            }
            Change::Listed(object) => {
                let reference = object.reference();
                if let Some(seen) = self.seen.get_mut(&*reference.full_kind()) {
                    seen.insert(reference);
                }
                index.apply_resource(object);
            }
            Change::Complete(kind) => {
                if let Some(seen) = self.seen.remove(kind) {
                    index.retain(kind, &seen);
                    self.unknown.remove(kind);
                }
            }
            Change::Applied(object) => index.apply_resource(object),
            Change::Deleted(object) => index.delete(&object),
        }
    }
}
