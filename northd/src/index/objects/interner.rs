//! One copy of a value that many objects have, such as the name of a pod's namespace.
//!
//! Invariant: after an insertion, there are at most twice as many values as were ever in use at
//! once.

use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Interner<T: ?Sized> {
    values: HashSet<Arc<T>>,
    /// Number of values at which the unused ones are removed.
    purge_at: usize,
}

impl<T: ?Sized + Eq + Hash> Interner<T> {
    /// Returns the shared copy of a value.
    pub(crate) fn share<'a>(&mut self, value: &'a T) -> Arc<T>
    where
        Arc<T>: From<&'a T>,
    {
        if let Some(known) = self.values.get(value) {
            return Arc::clone(known);
        }
        if self.values.len() >= self.purge_at {
            self.values.retain(|it| Arc::strong_count(it) > 1);
            self.purge_at = self.values.len().saturating_mul(2);
            self.values.shrink_to(self.purge_at);
        }
        let new = Arc::from(value);
        self.values.insert(Arc::clone(&new));
        new
    }
}

impl<T: ?Sized> Default for Interner<T> {
    fn default() -> Self {
        Self {
            values: HashSet::new(),
            purge_at: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_shared_while_it_is_used_and_unused_ones_do_not_accumulate() {
        let mut texts = Interner::<str>::default();
        let kept = texts.share("shop");
        (0..1_000).for_each(|number| drop(texts.share(&number.to_string())));
        assert!(Arc::ptr_eq(&kept, &texts.share("shop")));
        assert_eq!(texts.values.len(), 2);
    }
}
