//! The lock file next to a database file, `.NAME.~lock~`: a POSIX record lock, which Open vSwitch's
//! programs take too.
//!
//! Such a lock belongs to the process, so the kernel would grant it to the same process again. A
//! list of the locks that this process holds prevents that. The kernel releases the lock when the
//! process ends; the lock file stays.
//!
//! Must not: wait for a lock.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;

use crate::storage::{StorageError, folder_of, io_error};

/// A lock that is held until this value is dropped.
#[derive(Debug)]
pub(crate) struct LockFile {
    /// The kernel releases the lock when this or any other descriptor of the file is closed. `None`
    /// only while dropping.
    file: Option<fs::File>,
    path: PathBuf,
}

static HELD: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

impl LockFile {
    /// Takes the lock of a database file.
    pub(crate) fn take(database: &Path) -> Result<LockFile, StorageError> {
        let path = lock_path(database).ok_or_else(|| {
            let kind = std::io::ErrorKind::InvalidInput;
            io_error(database, "use it as a file", kind.into())
        })?;
        let locked = |holder| StorageError::Locked {
            path: database.to_owned(),
            lock: path.clone(),
            holder,
        };
        let mut held = HELD.lock().unwrap_or_else(PoisonError::into_inner);
        if held.contains(&path) {
            return Err(locked(i32::try_from(std::process::id()).ok()));
        }
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&path)
            .map_err(|source| io_error(&path, "open the lock file", source))?;
        let mut request = whole_file();
        match fcntl(&file, FcntlArg::F_SETLK(&request)) {
            Ok(_) => {}
            Err(Errno::EAGAIN | Errno::EACCES) => {
                let asked = fcntl(&file, FcntlArg::F_GETLK(&mut request));
                return Err(locked(
                    asked.ok().map(|_| request.l_pid).filter(|pid| *pid > 0),
                ));
            }
            Err(errno) => return Err(io_error(&path, "lock it", errno.into())),
        }
        held.insert(path.clone());
        drop(held);
        Ok(LockFile {
            file: Some(file),
            path,
        })
    }
}

impl Drop for LockFile {
    fn drop(&mut self) {
        let mut held = HELD.lock().unwrap_or_else(PoisonError::into_inner);
        // Closed before another thread can take the lock again: closing a descriptor later would
        // release that lock too.
        drop(self.file.take());
        held.remove(&self.path);
    }
}

/// Path of the lock file. The folder's path is resolved, so that every path to the database gives
/// the same one.
fn lock_path(database: &Path) -> Option<PathBuf> {
    let folder = folder_of(database);
    let folder = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
    let mut name = std::ffi::OsString::from(".");
    name.push(database.file_name()?);
    name.push(".~lock~");
    Some(folder.join(name))
}

fn whole_file() -> libc::flock {
    libc::flock {
        l_type: WRITE_LOCK,
        l_whence: FROM_START,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    }
}

// The constants have a wider type than the fields they are for.
#[allow(clippy::cast_possible_truncation)]
const WRITE_LOCK: libc::c_short = libc::F_WRLCK as libc::c_short;
#[allow(clippy::cast_possible_truncation)]
const FROM_START: libc::c_short = libc::SEEK_SET as libc::c_short;
