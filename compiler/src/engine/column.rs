//! The keys and values of cells, stored under their own types.
//!
//! The engine passes keys and values around as two enums, which are as large as their largest
//! variant. Most cells need a third of that. So cells of one type share a *column*, which stores
//! only the fields of their variant. It stores no keys of cells about a subject (`subjects.rs`).

use std::any::Any;

use super::Program;

/// The key of one type of cell, without the enum around it.
pub(crate) trait Typed<P: Program>: Clone + Send + Sync + 'static {
    /// The value of such a cell.
    type Value: Clone + Send + Sync + 'static;

    /// Unwraps a key. `None` if it is that of another type of cell.
    fn from_key(key: P::Key) -> Option<Self>;

    /// Returns the key about a subject. `None` unless keys of this type have one.
    fn about(subject: P::Subject) -> Option<Self>;

    /// Returns the key for the engine.
    fn into_key(self) -> P::Key;

    /// Returns whether `key` is this key.
    fn is(&self, key: &P::Key) -> bool;

    /// Wraps a value for the engine.
    fn wrap(value: Self::Value) -> P::Value;

    /// Unwraps a value. `None` if it is that of another type of cell.
    fn unwrap(value: P::Value) -> Option<Self::Value>;
}

/// See the [module](self). Cells are addressed by their position in it.
pub(crate) struct Column<P: Program>(Box<dyn Erased<P>>);

/// The operations of the engine, which does not know the type of a column.
trait Erased<P: Program>: Any + Send + Sync {
    fn grow(&mut self);
    fn set_key(&mut self, at: usize, key: P::Key);
    fn key(&self, at: usize, subject: Option<P::Subject>) -> P::Key;
    fn has_key(&self, at: usize, key: &P::Key) -> bool;
    fn has_value(&self, at: usize) -> bool;
    fn replace(&mut self, at: usize, value: Option<P::Value>) -> Option<P::Value>;
}

struct Entries<P: Program, C: Typed<P>> {
    keys: Vec<C>,
    values: Vec<Option<C::Value>>,
}

impl<P: Program> Column<P> {
    /// Creates an empty column for cells of the type `C`.
    pub(crate) fn of<C: Typed<P>>() -> Column<P> {
        let (keys, values) = (Vec::new(), Vec::new());
        Column(Box::new(Entries::<P, C> { keys, values }))
    }

    /// Returns all keys and all values. Both are empty if the column has another type.
    pub(super) fn entries<C: Typed<P>>(&self) -> (&[C], &[Option<C::Value>]) {
        let entries: &dyn Any = &*self.0;
        let entries = entries.downcast_ref::<Entries<P, C>>();
        entries.map_or((&[], &[]), |it| (&it.keys, &it.values))
    }

    /// Adds a position without a value.
    pub(super) fn grow(&mut self) {
        self.0.grow();
    }

    /// Sets the key of a position, which may be the first one without a key.
    pub(super) fn set_key(&mut self, at: usize, key: P::Key) {
        self.0.set_key(at, key);
    }

    /// Returns the key about a subject, or else the one that was set.
    pub(super) fn key(&self, at: usize, subject: Option<P::Subject>) -> P::Key {
        self.0.key(at, subject)
    }

    pub(super) fn has_key(&self, at: usize, key: &P::Key) -> bool {
        self.0.has_key(at, key)
    }

    pub(super) fn has_value(&self, at: usize) -> bool {
        self.0.has_value(at)
    }

    /// Sets a value, and returns the one before.
    pub(super) fn replace(&mut self, at: usize, value: Option<P::Value>) -> Option<P::Value> {
        self.0.replace(at, value)
    }
}

impl<P: Program, C: Typed<P>> Erased<P> for Entries<P, C> {
    fn grow(&mut self) {
        self.values.push(None);
    }

    fn set_key(&mut self, at: usize, key: P::Key) {
        let key = C::from_key(key).expect(OF_ITS_TYPE);
        match self.keys.get_mut(at) {
            Some(free) => *free = key,
            None => self.keys.push(key),
        }
    }

    fn key(&self, at: usize, subject: Option<P::Subject>) -> P::Key {
        let about = subject.and_then(C::about);
        about.unwrap_or_else(|| self.keys[at].clone()).into_key()
    }

    fn has_key(&self, at: usize, key: &P::Key) -> bool {
        self.keys[at].is(key)
    }

    fn has_value(&self, at: usize) -> bool {
        self.values[at].is_some()
    }

    fn replace(&mut self, at: usize, value: Option<P::Value>) -> Option<P::Value> {
        let value = value.map(|it| C::unwrap(it).expect(OF_ITS_TYPE));
        std::mem::replace(&mut self.values[at], value).map(C::wrap)
    }
}

const OF_ITS_TYPE: &str = "a column gets only keys and values of its type";
