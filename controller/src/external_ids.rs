//! Changes single keys of `external_ids`, and leaves those of other writers.

use weft_ovsdb::{Atom, Condition, Datum, Function, Mutation, Mutator, Operation};

/// Returns the operation that gives keys these values. `None` removes a key.
pub(crate) fn set_keys(
    table: &str,
    conditions: Vec<Condition>,
    keys: impl IntoIterator<Item = (impl AsRef<str>, Option<impl AsRef<str>>)>,
) -> Operation {
    let (mut stale, mut fresh) = (Vec::new(), Vec::new());
    for (key, value) in keys {
        let key = Atom::from(key.as_ref());
        fresh.extend(value.map(|it| (key.clone(), Atom::from(it.as_ref()))));
        stale.push(key);
    }
    let mutation = |mutator, value: Datum| Mutation::new(EXTERNAL_IDS, mutator, value);
    Operation::Mutate {
        table: table.into(),
        conditions,
        // Delete first: inserting into a map does not overwrite a key (RFC 7047 §5.1).
        mutations: vec![
            mutation(Mutator::Delete, Datum::Set(stale.into_iter().collect())),
            mutation(Mutator::Insert, Datum::Map(fresh.into_iter().collect())),
        ],
    }
}

/// Returns the condition that a key has this value.
pub(crate) fn includes(key: &str, value: &str) -> Condition {
    Condition::new(EXTERNAL_IDS, Function::Includes, pair(key, value))
}

/// Returns a map with one entry.
pub(crate) fn pair(key: &str, value: &str) -> Datum {
    let pair = (Atom::from(key), Atom::from(value));
    Datum::Map([pair].into_iter().collect())
}

pub(crate) const EXTERNAL_IDS: &str = "external_ids";
