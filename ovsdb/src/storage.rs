//! A database in a file, in `ovsdb-server`'s stand-alone format: each program reads the files of
//! the other.
//!
//! ```text
//! open: lock ─▶ read ─▶ records (record.rs) ─▶ replay (database/journal.rs) ─▶ Database
//!                                                     │ another schema, not a newer version: converted
//! run:  deltas ─▶ Log: append, fsync; a compact copy when it has grown ─▶ Medium: the file
//! ```
//!
//! The file is cut off at the first record that cannot be read, as `ovsdb-server` does. A record
//! that a crash left incomplete was never acknowledged. Other damaged records are first copied to a
//! file next to it, for the operator.
//!
//! Must not: know a table by name; write anything before it has the lock.

pub(crate) mod file;
mod lock;
pub(crate) mod log;

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tracing::{error, info, warn};

use crate::database::{Converted, Database};
use crate::record::{self, Flaw};
use crate::schema::DatabaseSchema;
use crate::storage::file::{File, Medium as _};
use crate::storage::lock::LockFile;
use crate::storage::log::Log;

/// A database and its file. [`Server::stored`](crate::Server::stored) serves it.
#[derive(Debug)]
pub struct Stored {
    pub(crate) database: Database,
    pub(crate) log: Log,
}

/// Rule for compaction, which rewrites the file with the current rows only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// Smallest file that is compacted, in bytes.
    pub min_bytes: u64,
    /// Compacts the file once it is this many times as large as after the last compaction; at
    /// least 2.
    pub growth: u64,
}

/// Error of opening a database file.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The file system returned an error.
    #[error("{path}: cannot {action}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The operation that failed.
        action: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
    /// Another process writes the file.
    #[error(
        "{path}: is in use{}: its lock file {lock} is locked; stop that process, or use another file",
        holder.map(|pid| format!(" by process {pid}")).unwrap_or_default()
    )]
    Locked {
        /// The file.
        path: PathBuf,
        /// The lock file.
        lock: PathBuf,
        /// Process that holds the lock. `None` if the operating system does not report it.
        holder: Option<i32>,
    },
    /// The file does not start with a schema.
    #[error("{path}: is not an OVSDB file: {problem}")]
    NoDatabase {
        /// The file.
        path: PathBuf,
        /// Description of the file's start.
        problem: String,
    },
    /// The file holds another database.
    #[error("{path}: holds database {found}, not {expected}; use another file")]
    OtherDatabase {
        /// The file.
        path: PathBuf,
        /// The database it holds.
        found: String,
        /// The database to serve.
        expected: String,
    },
    /// A newer program wrote the file.
    #[error(
        "{path}: {name} has schema version {found}, and this program knows {expected}: use a newer one, or convert the \
         file with ovsdb-tool convert"
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// The database.
        name: String,
        /// The version of the file.
        found: String,
        /// The version to serve.
        expected: String,
    },
    /// The rows do not fit the schema to serve.
    #[error("{path}: cannot be converted from schema version {found} to {expected}: {problem}")]
    Unconvertible {
        /// The file.
        path: PathBuf,
        /// The version of the file.
        found: String,
        /// The version to serve.
        expected: String,
        /// The first value that does not fit.
        problem: String,
    },
}

type Empty<'a> = &'a dyn Fn(DatabaseSchema) -> Result<Database, StorageError>;

impl Default for Compaction {
    fn default() -> Compaction {
        Compaction {
            min_bytes: 10 << 20,
            growth: 4,
        }
    }
}

impl Stored {
    /// Opens the file of a database with this schema, or creates it. Converts a file with another
    /// schema, unless its version is newer, and keeps a copy of the old file as
    /// `PATH.before-VERSION`. Blocks on the disk, so call it outside of async workers.
    ///
    /// # Errors
    /// When the file cannot be read or written, is in use, or holds something else.
    pub fn open(path: &Path, schema: DatabaseSchema) -> Result<Stored, StorageError> {
        Stored::open_with(path, schema, Compaction::default())
    }

    /// Like [`Stored::open`], with another rule for compaction.
    ///
    /// # Errors
    /// As [`Stored::open`].
    pub fn open_with(
        path: &Path,
        schema: DatabaseSchema,
        compaction: Compaction,
    ) -> Result<Stored, StorageError> {
        Stored::open_as(path, schema, compaction, &|it| Ok(Database::new(it)))
    }

    /// Like [`Stored::open_with`]. `empty` creates the database that receives the file's rows,
    /// or refuses the file's schema before anything is written.
    pub(crate) fn open_as(
        path: &Path,
        schema: DatabaseSchema,
        compaction: Compaction,
        empty: Empty<'_>,
    ) -> Result<Stored, StorageError> {
        // Lock and replace the file itself, not a symbolic link to it.
        let path = match path.canonicalize() {
            Ok(path) => path,
            Err(error) if error.kind() == io::ErrorKind::NotFound => path.to_owned(),
            Err(source) => return Err(io_error(path, "find it", source)),
        };
        let lock = LockFile::take(&path)?;
        match fs::read(&path) {
            Ok(bytes) => Stored::read(&path, &bytes, schema, compaction, lock, empty),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Stored::create(&path, empty(schema)?, compaction, lock)
            }
            Err(source) => Err(io_error(&path, "read it", source)),
        }
    }

    /// The rows.
    pub fn database(&self) -> &Database {
        &self.database
    }

    fn create(
        path: &Path,
        database: Database,
        compaction: Compaction,
        lock: LockFile,
    ) -> Result<Stored, StorageError> {
        let file = File::new(path, lock);
        let mut log = Log::new(Box::new(file), path, database.schema().clone(), compaction);
        log.rewrite(&database.snapshot(), "")
            .map_err(|source| io_error(path, "create it", source))?;
        info!(file = %path.display(), "created a database file");
        Ok(Stored { database, log })
    }

    fn read(
        path: &Path,
        bytes: &[u8],
        schema: DatabaseSchema,
        compaction: Compaction,
        lock: LockFile,
        empty: Empty<'_>,
    ) -> Result<Stored, StorageError> {
        let no_database = |problem: String| StorageError::NoDatabase {
            path: path.to_owned(),
            problem,
        };
        let (found, start) = match record::decode(bytes) {
            Ok(Some(record)) => record,
            Ok(None) => {
                return Err(no_database(
                    "it is empty; remove it, and it will be created again".to_owned(),
                ));
            }
            Err(flaw) => return Err(no_database(flaw.to_string())),
        };
        let found =
            DatabaseSchema::from_json(&found).map_err(|error| no_database(error.to_string()))?;
        check_schema(path, &found, &schema)?;
        let mut database = empty(found)?;
        let replayed = replay(&mut database, bytes, start);
        let mut file =
            File::open(path, lock).map_err(|source| io_error(path, "open it", source))?;
        if let Some(damage) = &replayed.damage {
            repair(path, bytes, replayed.end, damage, &mut file)?;
        }
        let is_same = database.schema().tables == schema.tables
            && database.schema().version == schema.version;
        let dropped = match is_same {
            true => None,
            false => {
                let converted = convert(path, &database, empty(schema)?)?;
                database = converted.database;
                Some(converted.dropped)
            }
        };
        let mut log = Log::new(Box::new(file), path, database.schema().clone(), compaction);
        log.opened(length(replayed.end), length(replayed.base));
        match dropped {
            Some(dropped) => {
                for what in &dropped {
                    warn!(file = %path.display(), "the new schema has no {what}: dropped; the copy of the old file still has it");
                }
                let comment = format!("converted to schema version {}", database.schema().version);
                log.rewrite(&database.snapshot(), &comment)
                    .map_err(|source| io_error(path, "rewrite it", source))?;
            }
            None if log.has_grown() => {
                if let Err(error) = log.rewrite(&database.snapshot(), "compacted when opened") {
                    warn!(file = %path.display(), %error, "cannot compact the file; using it as it is");
                }
            }
            None => {}
        }
        info!(file = %path.display(), records = replayed.records, "read a database file");
        Ok(Stored { database, log })
    }
}

/// Result of reading a file.
struct Replayed {
    records: usize,
    /// Offset behind the last good record.
    end: usize,
    /// Offset behind the second record. A compact file ends there.
    base: usize,
    damage: Option<Damage>,
}

enum Damage {
    /// The last record is incomplete.
    Torn(String),
    /// Any other damage.
    Corrupt(String),
}

fn replay(database: &mut Database, bytes: &[u8], start: usize) -> Replayed {
    let mut replayed = Replayed {
        records: 0,
        end: start,
        base: start,
        damage: None,
    };
    loop {
        let rest = bytes.get(replayed.end..).unwrap_or_default();
        let (record, length) = match record::decode(rest) {
            Ok(None) => return replayed,
            Ok(Some(record)) => record,
            Err(flaw) => {
                replayed.damage = Some(match flaw {
                    Flaw::Torn { .. } if !record::is_followed(rest) => {
                        Damage::Torn(flaw.to_string())
                    }
                    _ => Damage::Corrupt(flaw.to_string()),
                });
                return replayed;
            }
        };
        if let Err(error) = database.replay(&record) {
            replayed.damage = Some(Damage::Corrupt(format!("it cannot be applied: {error}")));
            return replayed;
        }
        replayed.records = replayed.records.saturating_add(1);
        replayed.end = replayed.end.saturating_add(length);
        if replayed.records == 1 {
            replayed.base = replayed.end;
        }
    }
}

/// Removes the damaged end of the file.
fn repair(
    path: &Path,
    bytes: &[u8],
    end: usize,
    damage: &Damage,
    file: &mut File,
) -> Result<(), StorageError> {
    let rest = bytes.get(end..).unwrap_or_default();
    match damage {
        Damage::Torn(problem) => warn!(
            file = %path.display(), offset = end, bytes = rest.len(),
            "dropped the last record, which is incomplete: {problem}; its transaction was never acknowledged"
        ),
        Damage::Corrupt(problem) => {
            let aside = beside(path, &format!("damaged-{end}"));
            keep(&aside, rest).map_err(|source| io_error(&aside, "write it", source))?;
            error!(
                file = %path.display(), offset = end, bytes = rest.len(), kept = %aside.display(),
                "a record is damaged: {problem}; it and all later records are dropped and kept in another file: compare the two, and \
                 write missing changes again"
            );
        }
    }
    file.cut(length(end))
        .map_err(|source| io_error(path, "cut it", source))
}

/// Writes the bytes to a file that only its owner can read.
fn keep(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    let mut copy = options
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?;
    copy.write_all(bytes)?;
    copy.sync_all()
}

/// Refuses the file of another database, or of a newer schema.
fn check_schema(
    path: &Path,
    found: &DatabaseSchema,
    expected: &DatabaseSchema,
) -> Result<(), StorageError> {
    if found.name != expected.name {
        return Err(StorageError::OtherDatabase {
            path: path.to_owned(),
            found: found.name.clone(),
            expected: expected.name.clone(),
        });
    }
    if numbers(&found.version) > numbers(&expected.version) {
        return Err(StorageError::Newer {
            path: path.to_owned(),
            name: found.name.clone(),
            found: found.version.clone(),
            expected: expected.version.clone(),
        });
    }
    Ok(())
}

fn convert(path: &Path, database: &Database, into: Database) -> Result<Converted, StorageError> {
    let [found, expected] = [database, &into].map(|it| it.schema().version.clone());
    let copy = beside(path, &format!("before-{expected}"));
    fs::copy(path, &copy).map_err(|source| io_error(&copy, "copy the file to it", source))?;
    info!(
        file = %path.display(), %found, %expected, copy = %copy.display(),
        "converting the file, which has another schema"
    );
    database
        .convert(into)
        .map_err(|error| StorageError::Unconvertible {
            path: path.to_owned(),
            found,
            expected,
            problem: error.to_string(),
        })
}

/// The parts of `x.y.z` as numbers. A part that is not a number counts as 0.
pub(crate) fn numbers(version: &str) -> Vec<u64> {
    let mut numbers: Vec<u64> = version
        .split('.')
        .map(|part| part.parse().unwrap_or_default())
        .collect();
    numbers.resize(numbers.len().max(3), 0);
    numbers
}

/// The path of a file next to another, with a suffix to its name.
fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(suffix);
    PathBuf::from(name)
}

/// The folder that has a file. `.` for a bare name.
fn folder_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

pub(crate) fn io_error(path: &Path, action: &'static str, source: io::Error) -> StorageError {
    StorageError::Io {
        path: path.to_owned(),
        action,
        source,
    }
}

fn length(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

/// The schema, shared with the database.
pub(crate) type Schema = Arc<DatabaseSchema>;

#[cfg(test)]
mod tests;
