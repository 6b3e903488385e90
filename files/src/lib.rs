//! Watches and reads files that users edit while weft runs: manifests and the nodes file.
//!
//! ```text
//!  inotify events of a directory ─▶ Writers: files that are being written
//!                                └▶ FolderWatch::changed ─▶ the caller reads the files, with Writers::read
//! ```
//!
//! A half-written file may parse without an error, although a part of its content is missing. So a
//! file is read only after its writer has closed it.

#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

mod text;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use text::{NotText, text};

/// Why a directory cannot be watched.
pub use notify::Error as WatchError;
use notify::event::{AccessKind, AccessMode, ModifyKind};
use notify::{Event, EventKind, RecursiveMode, Watcher};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};

/// Reports when files in a directory may have changed.
pub struct FolderWatch {
    wake_ups: mpsc::Receiver<()>,
    writers: Writers,
    /// Latest time to report a change that was received. `None` if all changes have been reported.
    due_by: Option<Instant>,
    /// Time of the next report without any event.
    rescan_at: Instant,
    _watcher: notify::RecommendedWatcher,
}

impl FolderWatch {
    /// Watches the files in a directory, without its subdirectories.
    ///
    /// A single file cannot be watched. Editors and ConfigMap mounts replace a file, and a watch
    /// stays with the old one.
    ///
    /// # Errors
    /// If the directory does not exist, or the system's limit of watches is reached
    /// (`fs.inotify.max_user_watches`).
    pub fn new(directory: &Path) -> Result<Self, WatchError> {
        // If the channel is full, a wake-up is waiting already, and another one would add nothing.
        let (sender, wake_ups) = mpsc::channel(1);
        let writers = Writers::default();
        let observer = writers.clone();
        let mut watcher = notify::recommended_watcher(move |event| {
            if observer.observe(event) {
                let _ = sender.try_send(());
            }
        })?;
        watcher.watch(directory, RecursiveMode::NonRecursive)?;
        Ok(Self {
            wake_ups,
            writers,
            due_by: None,
            rescan_at: after(RESCAN),
            _watcher: watcher,
        })
    }

    /// Returns the record of files that are being written. It stays up to date.
    #[must_use]
    pub fn writers(&self) -> Writers {
        self.writers.clone()
    }

    /// Waits until files may have changed, and then for a short pause in the changes.
    ///
    /// It also returns after ten seconds without an event, because the replacement of the directory
    /// itself causes none. Cancel-safe: a change is reported by the next call if this one is
    /// cancelled.
    pub async fn changed(&mut self) {
        if self.due_by.is_none() {
            let _ = timeout_at(self.rescan_at, self.wake_ups.recv()).await;
        }
        // An editor saves in several steps, which are reported as one change. `CALM_MAX` limits the
        // wait.
        let due_by = *self.due_by.get_or_insert_with(|| after(CALM_MAX));
        let calm = async { while let Ok(Some(())) = timeout(CALM, self.wake_ups.recv()).await {} };
        let _ = timeout_at(due_by, calm).await;
        self.due_by = None;
        self.rescan_at = after(RESCAN);
    }
}

/// The files of one directory that are being written: they were changed, and are not closed yet.
///
/// The default value contains no file. It is for reading files once, without a [`FolderWatch`].
#[derive(Clone, Default)]
pub struct Writers {
    names: Arc<Mutex<BTreeSet<OsString>>>,
}

impl Writers {
    /// Reads a file. Returns `None` while it is being written. When its writer closes it,
    /// [`FolderWatch::changed`] returns.
    ///
    /// # Errors
    /// If the file cannot be read, is larger than 64 MiB, or is no regular file: a pipe or a device
    /// may never end.
    pub fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        if self.has(path) {
            return Ok(None);
        }
        let metadata = std::fs::metadata(path)?;
        if !metadata.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        if metadata.len() > FILE_MAX {
            let size = metadata.len();
            let message = format!("the file has {size} bytes, the limit is {FILE_MAX}; split it");
            return Err(io::Error::other(message));
        }
        let bytes = std::fs::read(path)?;
        // Writing may have begun during the read. When the file is closed, that is a change, and
        // the caller reads it again.
        Ok((!self.has(path)).then_some(bytes))
    }

    fn has(&self, path: &Path) -> bool {
        path.file_name()
            .is_some_and(|name| self.names().contains(name))
    }

    /// Records an event. Returns whether files should be read again.
    fn observe(&self, event: notify::Result<Event>) -> bool {
        let Some(event) = event.ok().filter(|event| !event.need_rescan()) else {
            // Events were lost. One of them may have reported that a file was closed.
            self.names().clear();
            return true;
        };
        let names = event.paths.iter().filter_map(|path| path.file_name());
        match event.kind {
            EventKind::Modify(ModifyKind::Data(_)) => {
                self.names().extend(names.map(OsString::from));
                false
            }
            // New permissions may make the file readable.
            EventKind::Modify(ModifyKind::Metadata(_)) => true,
            EventKind::Access(kind) if kind != AccessKind::Close(AccessMode::Write) => false,
            // The file was created, closed after writing, deleted, or replaced by another one.
            _ => {
                let mut written = self.names();
                for name in names {
                    written.remove(name);
                }
                true
            }
        }
    }

    fn names(&self) -> MutexGuard<'_, BTreeSet<OsString>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn after(wait: Duration) -> Instant {
    let now = Instant::now();
    now.checked_add(wait).unwrap_or(now)
}

/// Limit for the size of a file, far above the manifests of a cluster with thousands of pods.
const FILE_MAX: u64 = 64 << 20;
const RESCAN: Duration = Duration::from_secs(10);
/// Time without an event after which a change is complete.
const CALM: Duration = Duration::from_millis(20);
/// Longest delay of a report while changes continue.
const CALM_MAX: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests;
