//! The log of a database: appends changes, tracks the length of the file, and repairs it when a
//! write fails.
//!
//! ```text
//! deltas ─▶ records, one write ─▶ fsync ─▶ saved
//!               │ fails: complete records stay, the rest is cut off and refused
//!               └─────────▶ fails: the content of the file is unknown, so it is rewritten from memory
//! ```
//!
//! A *delta* is the rows that one transaction changed, and becomes at most one record of the file.
//! The log is *broken* while the file's content is unknown.
//!
//! Invariant: the file holds the records of all deltas that were reported saved. It holds no part
//! of any other, except while the log is broken.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::database::{Database, Delta, Snapshot};
use crate::record;
use crate::storage::file::Medium;
use crate::storage::{Compaction, Schema};

/// A log that is open for writing.
#[derive(Debug)]
pub(crate) struct Log {
    medium: Box<dyn Medium>,
    path: PathBuf,
    /// An empty database with the schema, to encode deltas.
    shape: Database,
    compaction: Compaction,
    /// Bytes of complete records.
    length: u64,
    /// Bytes of the log after its last compaction.
    base: u64,
    /// True if the content on disk is unknown. The log must then be rewritten before anything is
    /// appended.
    is_broken: bool,
}

/// Only the first `saved` deltas were saved. If the log is broken, `saved` is 0 and the file may
/// hold any of them.
#[derive(Debug)]
pub(crate) struct NotSaved {
    pub(crate) saved: usize,
    pub(crate) error: io::Error,
}

impl Log {
    pub(crate) fn new(
        medium: Box<dyn Medium>,
        path: &Path,
        schema: Schema,
        compaction: Compaction,
    ) -> Log {
        Log {
            medium,
            path: path.to_owned(),
            shape: Database::new((*schema).clone()),
            compaction,
            length: 0,
            base: 0,
            is_broken: false,
        }
    }

    /// Sets the length of a file that was read, and its length after the last compaction.
    pub(crate) fn opened(&mut self, length: u64, base: u64) {
        (self.length, self.base) = (length, base);
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// True if [`Log::rewrite`] must come before the next [`Log::append`].
    pub(crate) fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// True if the log has grown so much since its last compaction that the next one is due.
    pub(crate) fn has_grown(&self) -> bool {
        let grown = self.base.saturating_mul(self.compaction.growth.max(2));
        self.length > grown.max(self.compaction.min_bytes)
    }

    /// Appends deltas, durably.
    pub(crate) fn append(&mut self, deltas: &[Arc<Delta>]) -> Result<(), NotSaved> {
        let (mut bytes, mut ends) = (Vec::new(), Vec::with_capacity(deltas.len()));
        let date_ms = now_ms();
        for delta in deltas {
            if let Some(content) = self.shape.journal(delta, date_ms) {
                record::encode(&content, &mut bytes);
            }
            ends.push(bytes.len());
        }
        if bytes.is_empty() {
            return Ok(());
        }
        let failed = self.medium.append(self.length, &bytes).err();
        let (saved, kept) = match &failed {
            None => (deltas.len(), bytes.len()),
            Some((written, _)) => {
                let saved = ends.iter().take_while(|end| *end <= written).count();
                let last = saved.checked_sub(1).and_then(|last| ends.get(last));
                (saved, last.copied().unwrap_or_default())
            }
        };
        let end = self
            .length
            .saturating_add(u64::try_from(kept).unwrap_or(u64::MAX));
        // Every reader stops at an incomplete record, so later ones would be lost.
        let made_whole = match failed {
            Some(_) => self.medium.cut(end),
            None => Ok(()),
        };
        if let Err(error) = made_whole.and_then(|()| self.medium.sync()) {
            self.is_broken = true;
            return Err(NotSaved { saved: 0, error });
        }
        self.length = end;
        match failed {
            None => Ok(()),
            Some((_, error)) => Err(NotSaved { saved, error }),
        }
    }

    /// Replaces the log with one that holds only these rows.
    pub(crate) fn rewrite(&mut self, rows: &Snapshot, comment: &str) -> io::Result<()> {
        let (schema, rows) = rows.journal(now_ms(), comment);
        let mut bytes = Vec::new();
        record::encode(&schema, &mut bytes);
        if let Some(rows) = rows {
            record::encode(&rows, &mut bytes);
        }
        let replaced = self.medium.replace(&bytes);
        let is_in_place = replaced.as_ref().err().is_none_or(|not| not.is_in_place);
        if is_in_place {
            self.length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
            self.base = self.length;
            self.is_broken = replaced.is_err();
        }
        replaced.map_err(|not| not.error)
    }

    /// Removes what a broken log may hold of deltas that were not saved. The log stays broken,
    /// because older records may be lost too.
    pub(crate) fn drop_unsaved(&mut self) -> io::Result<()> {
        self.medium.cut(self.length)
    }

    /// Puts off the next compaction until the log has grown by the same factor again.
    pub(crate) fn put_off_compaction(&mut self) {
        self.base = self.length;
    }
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| {
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    })
}
