//! Keeps the *hidden* entries of a node's layers out of its digests.
//!
//! A layer has the digests of all its entries, but a node does not take the hidden ones from it.
//!
//! Must not: hash a hidden entry that has not changed. A node can hide thousands.

use std::hash::Hash;

use weft_compiler::internal::{Digested, Digests, Layer};

/// Subtracts the entries that `new` hides from `digests`, and adds those that `old` hides back.
/// Both lists are sorted by ID.
pub(super) fn follow<'a, K: Clone + Ord + Hash + 'a, V: Digested + 'a>(
    digests: &mut Digests,
    old: impl Iterator<Item = &'a Layer<K, V>>,
    new: &[Layer<K, V>],
) {
    let mut change = |key: &K, before: Option<&Layer<K, V>>, after: Option<&Layer<K, V>>| {
        digests.replace(hidden_entry(after, key), hidden_entry(before, key));
    };
    let mut new = new.iter().peekable();
    for before in old {
        while let Some(added) = new.next_if(|it| it.id < before.id) {
            (added.hidden.iter()).for_each(|key| change(key, None, Some(added)));
        }
        let Some(after) = new.next_if(|it| it.id == before.id) else {
            (before.hidden.iter()).for_each(|key| change(key, Some(before), None));
            continue;
        };
        for key in before.hidden_differently(after) {
            change(key, Some(before), Some(after));
        }
        if after.hidden.is_empty() {
            continue;
        }
        for (key, ..) in before.entries.differences(&after.entries) {
            if before.hidden.contains(key) && after.hidden.contains(key) {
                change(key, Some(before), Some(after));
            }
        }
    }
    for added in new {
        (added.hidden.iter()).for_each(|key| change(key, None, Some(added)));
    }
}

/// Returns a layer's entry of a key, if the key is hidden.
fn hidden_entry<'a, K: Clone + Ord + Hash, V>(
    layer: Option<&'a Layer<K, V>>,
    key: &K,
) -> Option<&'a V> {
    let layer = layer.filter(|it| it.hidden.contains(key))?;
    layer.entries.get(key).map(|it| &**it)
}

#[cfg(test)]
mod tests;
