//! The [directives](crate::output::directive) of one node, and their changes.
//!
//! Several units may give a directive with the same key. As among flows, that of the unit that
//! sorts first is *effective*.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::output::compilation::unit::Unit;
use crate::output::directive::{Directive, DirectiveKey};

/// See the [module](self).
#[derive(Default, Debug)]
pub(in crate::output::compilation) struct Directives {
    /// Each list is sorted by unit, and not empty.
    all: BTreeMap<DirectiveKey, Vec<(Unit, Arc<Directive>)>>,
    /// The effective directives before this compilation, for the keys that it has touched.
    touched: BTreeMap<DirectiveKey, Option<Arc<Directive>>>,
}

/// A key, with its effective directive before and after a compilation.
pub(super) type Change = (DirectiveKey, [Option<Arc<Directive>>; 2]);

impl Directives {
    /// Sets the directive that a unit gives under a key. `None` removes it.
    pub(in crate::output::compilation) fn set(
        &mut self,
        unit: &Unit,
        key: DirectiveKey,
        directive: Option<&Arc<Directive>>,
    ) {
        let mut given = self.all.remove(&key).unwrap_or_default();
        let before = given.first().map(|it| Arc::clone(&it.1));
        self.touched.entry(key.clone()).or_insert(before);
        given.retain(|it| it.0 != *unit);
        given.extend(directive.map(|it| (unit.clone(), Arc::clone(it))));
        given.sort_by(|one, other| one.0.cmp(&other.0));
        given.shrink_to_fit();
        self.all.extend((!given.is_empty()).then_some((key, given)));
    }

    /// Returns the effective directives, by key.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&DirectiveKey, &Arc<Directive>)> {
        self.all
            .iter()
            .filter_map(|(key, given)| Some((key, &given.first()?.1)))
    }

    /// Returns the changes since the last call.
    pub(super) fn take_changes(&mut self) -> impl Iterator<Item = Change> {
        std::mem::take(&mut self.touched)
            .into_iter()
            .filter_map(|(key, old)| {
                let new = self
                    .all
                    .get(&key)
                    .and_then(|it| it.first())
                    .map(|it| Arc::clone(&it.1));
                (old != new).then_some((key, [old, new]))
            })
    }
}
