//! The rows of one table, each whole or *packed*.
//!
//! A [`Row`] takes several hundred bytes besides its texts. The owner of a database may hold the
//! same rows in smaller types. With a [`Packing`], the table stores a pointer to such a value, and
//! builds the row whenever it is read.
//!
//! Invariants:
//! - Readers get the same rows with and without a packing.
//! - Only the databases of a server have one, and a server lends no `Database` to other programs.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use uuid::Uuid;

use crate::row::Row;
use crate::schema::TableSchema;
use crate::value::Datum;

/// A row in a type of the database's owner.
pub trait PackedRow: Debug + Send + Sync {
    /// Returns the row that was packed.
    fn unpack(&self) -> Row;

    /// Returns one column, without the cost of the others. `None` may stand for the default.
    fn column(&self, name: &str) -> Option<Datum>;
}

/// The way to pack the rows of a table.
#[derive(Clone, Debug)]
pub struct Packing {
    /// Name of the table.
    pub table: &'static str,
    /// The columns that `pack` knows. A table with others keeps whole rows.
    pub schema: TableSchema,
    /// An optional boolean column that is stored apart, so that its changes need no new value.
    pub flag: Option<&'static str>,
    /// Packs a row that lacks the flag. `None` keeps it whole.
    pub pack: fn(Uuid, &Row) -> Option<Arc<dyn PackedRow>>,
}

/// A row and its `_version`, which is the identity of the transaction that last changed it.
#[derive(Clone, Debug)]
pub(crate) struct StoredRow {
    pub(crate) row: Arc<Row>,
    pub(crate) version: Uuid,
    /// The same row without its flag, if it has been packed.
    pub(super) packed: Option<Arc<dyn PackedRow>>,
}

/// A row as its table keeps it. Clones share its memory.
#[derive(Clone, Debug)]
pub(crate) struct KeptRow {
    content: Content,
    version: Uuid,
}

#[derive(Clone, Debug)]
enum Content {
    Whole(Arc<Row>),
    /// With the value of the flag.
    Packed(Arc<dyn PackedRow>, Option<bool>),
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Rows {
    all: BTreeMap<Uuid, KeptRow>,
    pack: Option<Pack>,
    flag: Flag,
}

type Pack = fn(Uuid, &Row) -> Option<Arc<dyn PackedRow>>;

/// Name of a table's [flag](Packing::flag), if it has one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Flag(Option<Arc<str>>);

impl StoredRow {
    pub(super) fn new(row: Row, version: Uuid) -> StoredRow {
        StoredRow {
            row: Arc::new(row),
            version,
            packed: None,
        }
    }
}

impl KeptRow {
    /// Returns the whole row. `flag` is that of its table.
    pub(crate) fn open(&self, flag: &Flag) -> StoredRow {
        match &self.content {
            Content::Whole(row) => StoredRow {
                row: Arc::clone(row),
                version: self.version,
                packed: None,
            },
            Content::Packed(packed, value) => {
                let mut row = packed.unpack();
                if let Some((column, value)) = flag.0.clone().zip(*value) {
                    row.set(column, value);
                }
                StoredRow {
                    packed: Some(Arc::clone(packed)),
                    ..StoredRow::new(row, self.version)
                }
            }
        }
    }

    /// Returns a column, `_version` included. `None` may stand for the default.
    pub(super) fn column(&self, flag: &Flag, name: &str) -> Option<Cow<'_, Datum>> {
        match &self.content {
            _ if name == "_version" => Some(Cow::Owned(Datum::scalar(self.version))),
            Content::Whole(row) => row.get(name).map(Cow::Borrowed),
            Content::Packed(_, value) if flag.0.as_deref() == Some(name) => {
                value.map(|it| Cow::Owned(Datum::scalar(it)))
            }
            Content::Packed(packed, _) => packed.column(name).map(Cow::Owned),
        }
    }

    /// Returns the row, unless it is packed.
    pub(super) fn whole(&self) -> Option<&Arc<Row>> {
        match &self.content {
            Content::Whole(row) => Some(row),
            Content::Packed(..) => None,
        }
    }
}

impl Rows {
    pub(crate) fn get(&self, uuid: &Uuid) -> Option<StoredRow> {
        Some(self.all.get(uuid)?.open(&self.flag))
    }

    pub(crate) fn contains_key(&self, uuid: &Uuid) -> bool {
        self.all.contains_key(uuid)
    }

    /// Returns all rows, in the order of their UUIDs.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Uuid, StoredRow)> {
        let all = self.all.iter();
        all.map(|(uuid, kept)| (uuid, kept.open(&self.flag)))
    }

    /// Returns the rows as they are kept, for readers that hold many at once.
    pub(crate) fn kept(&self) -> &BTreeMap<Uuid, KeptRow> {
        &self.all
    }

    pub(crate) fn flag(&self) -> &Flag {
        &self.flag
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// Sets or removes a row, and returns the one before.
    pub(super) fn set(&mut self, uuid: Uuid, stored: Option<StoredRow>) -> Option<KeptRow> {
        let Some(stored) = stored else {
            return self.all.remove(&uuid);
        };
        let content = match stored.packed {
            Some(packed) => Content::Packed(packed, self.flag.of(&stored.row)),
            None => Content::Whole(stored.row),
        };
        let version = stored.version;
        self.all.insert(uuid, KeptRow { content, version })
    }

    /// Packs a row that a transaction has written, and returns it. `old` is the row before that.
    pub(super) fn pack(&mut self, uuid: Uuid, old: Option<&StoredRow>) -> Option<StoredRow> {
        let (flag, kept) = (&self.flag, self.all.get_mut(&uuid)?);
        let mut new = kept.open(flag);
        let is_short = |row: &Row| row.iter().all(|(_, it)| it.len() <= VALUES_MAX);
        if let Some(pack) = self.pack.filter(|_| is_short(&new.row)) {
            let same = old.filter(|old| flag.others(&old.row).eq(flag.others(&new.row)));
            let packed = same.and_then(|old| old.packed.clone());
            new.packed = packed.or_else(|| match flag.of(&new.row) {
                None => pack(uuid, &new.row),
                Some(_) => pack(uuid, &flag.others(&new.row).cloned().collect()),
            });
        }
        if let Some(packed) = new.packed.clone() {
            kept.content = Content::Packed(packed, flag.of(&new.row));
        }
        Some(new)
    }

    /// Packs all rows, also later ones.
    pub(super) fn pack_all(&mut self, packing: &Packing) {
        (self.pack, self.flag) = (Some(packing.pack), Flag(packing.flag.map(Arc::from)));
        for uuid in Vec::from_iter(self.all.keys().copied()) {
            self.pack(uuid, None);
        }
    }

    /// See [`fill_nodes`].
    pub(super) fn fill_nodes(&mut self, changed: usize) {
        fill_nodes(&mut self.all, changed);
    }
}

impl Flag {
    fn of(&self, row: &Row) -> Option<bool> {
        row.get(self.0.as_deref()?)?.as_bool()
    }

    /// Returns the other columns of a row.
    fn others<'a>(&self, row: &'a Row) -> impl Iterator<Item = &'a (Arc<str>, Datum)> {
        let columns = row.into_iter();
        columns.filter(|it| Some(&it.0) != self.0.as_ref())
    }
}

/// Builds a tree again if this number of changes is most of it. Single insertions leave its nodes
/// about half empty.
pub(super) fn fill_nodes<K: Ord, V>(tree: &mut BTreeMap<K, V>, changed: usize) {
    if changed > tree.len() >> 1 {
        *tree = std::mem::take(tree).into_iter().collect();
    }
}

/// Most values in a column of a packed row. Longer lists stay shared between a row's versions, and
/// the time to unpack a row has a limit.
const VALUES_MAX: usize = 32;

#[cfg(all(test, feature = "io"))]
mod tests;
