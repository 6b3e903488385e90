//! The digests of changing layers, with entries that count how often they are hashed.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use weft_compiler::internal::{Digest, LayerId, SharedMap};

use super::*;

thread_local! {
    /// Number of hashes in this thread.
    static HASHES: Cell<usize> = const { Cell::new(0) };
}

#[derive(Debug)]
struct Entry(u64);

impl Digested for Entry {
    fn digest(&self) -> (u8, Digest) {
        HASHES.set(HASHES.get() + 1);
        let digest = Digest {
            count: 1,
            sum: self.0,
            weighted: 0,
        };
        (self.0.to_le_bytes()[0] % 3, digest)
    }
}

fn empty(id: u64) -> Layer<u32, Entry> {
    Layer {
        id: LayerId(id),
        entries: SharedMap::default(),
        hidden: Arc::default(),
    }
}

/// Sets or removes an entry. The flag hides it.
fn set(layer: &mut Layer<u32, Entry>, key: u32, entry: Option<(u64, bool)>) {
    let is_hidden = entry.is_some_and(|it| it.1);
    if is_hidden != layer.hidden.contains(&key) {
        match is_hidden {
            true => Arc::make_mut(&mut layer.hidden).insert(key),
            false => Arc::make_mut(&mut layer.hidden).remove(&key),
        };
    }
    if layer.entries.get(&key).map(|it| it.0) != entry.map(|it| it.0) {
        (layer.entries).set(&key, entry.map(|it| Arc::new(Entry(it.0))));
    }
}

fn total(digests: impl Iterator<Item = (u8, Digest)>) -> [Digest; 3] {
    let mut parts = [Digest::default(); 3];
    for (part, digest) in digests {
        parts[usize::from(part)] = parts[usize::from(part)] + digest;
    }
    parts
}

#[test]
fn a_change_hashes_only_the_hidden_entries_that_differ() {
    let mut before = empty(1);
    (0..1_000).for_each(|key| set(&mut before, key, Some((key.into(), true))));
    let mut after = before.clone();
    set(&mut after, 1, Some((2_000, true)));
    set(&mut after, 2, Some((2, false)));
    set(&mut after, 1_000, Some((1_000, false)));
    HASHES.set(0);
    follow(&mut Digests::default(), [&before].into_iter(), &[after]);
    assert_eq!(HASHES.get(), 3);
}

proptest! {
    #[test]
    fn the_digests_add_up_to_those_of_the_visible_entries(
        steps in vec(btree_map(0..4u64, vec((0..6u32, proptest::option::of((0..9u64, any::<bool>()))), 0..5), 0..4), 1..12),
    ) {
        let (mut all, mut old, mut digests) = (BTreeMap::new(), Vec::new(), Digests::default());
        for step in steps {
            let mut new = Vec::new();
            for (id, changes) in step {
                let layer = all.entry(id).or_insert_with(|| empty(id));
                for (key, entry) in changes {
                    set(layer, key, entry);
                }
                new.push(layer.clone());
            }
            follow(&mut digests, old.iter(), &new);
            let whole = new.iter().flat_map(|it| it.entries.digests().iter());
            let visible = new.iter().flat_map(Layer::visible).map(|it| it.digest());
            prop_assert_eq!(total(digests.iter().chain(whole)), total(visible));
            old = new;
        }
    }
}
