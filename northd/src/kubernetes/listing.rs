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
    /// Objects of the current list of each kind. `None` if the index had no object of the kind when
    /// the list started, so that none can be missing from it.
    seen: BTreeMap<&'static str, Option<BTreeSet<ObjectRef>>>,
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
                let has_objects = index.references_of(kind).next().is_some();
                self.seen.insert(kind, has_objects.then(BTreeSet::new));
            }
            Change::Listed(object) => {
                if self.seen.values().any(Option::is_some) {
                    let reference = object.reference();
                    if let Some(Some(seen)) = self.seen.get_mut(&*reference.full_kind()) {
                        seen.insert(reference);
                    }
                }
                index.apply_resource(object);
            }
            Change::Complete(kind) => {
                if let Some(seen) = self.seen.remove(kind) {
                    if let Some(seen) = seen {
                        index.retain(kind, &seen);
                    }
                    self.unknown.remove(kind);
                }
            }
            Change::Applied(object) => index.apply_resource(object),
            Change::Deleted(object) => index.delete(&object),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::{Config, Pod};

    #[test]
    fn a_list_removes_the_objects_of_a_complete_or_interrupted_list_that_it_lacks() {
        let mut index = Index::new(Config::default()).unwrap();
        let mut listing = Listing::new(["Pod"]);
        for (listed, is_complete, expected) in [
            (&["a", "b"][..], false, &["a", "b"][..]),
            (&["b", "c"], true, &["b", "c"]),
            (&[], true, &[]),
            (&["d"], true, &["d"]),
            (&["e"], true, &["e"]),
        ] {
            listing.apply(&mut index, Change::Listing("Pod"));
            for name in listed {
                let pod = Pod {
                    name: (*name).into(),
                    ..Pod::default()
                };
                listing.apply(&mut index, Change::Listed(Resource::pod(pod)));
            }
            assert!(listing.is_listing("Pod"));
            if is_complete {
                listing.apply(&mut index, Change::Complete("Pod"));
            }
            let names = Vec::from_iter(index.references().into_iter().map(|it| it.name));
            assert_eq!(names, expected);
            assert_eq!(listing.is_complete(), is_complete);
        }
    }
}
