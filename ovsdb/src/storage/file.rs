//! The file of a log: appends bytes durably, or replaces the whole content.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::storage::lock::LockFile;
use crate::storage::{beside, folder_of};

/// Storage of a log. Tests have an implementation that fails and blocks on request.
pub(crate) trait Medium: Send + std::fmt::Debug {
    /// Writes bytes at an offset, which is the end of the file. An error comes with the number of
    /// bytes written before it.
    fn append(&mut self, offset: u64, bytes: &[u8]) -> Result<(), (usize, io::Error)>;

    /// Removes everything from an offset on, durably.
    fn cut(&mut self, offset: u64) -> io::Result<()>;

    /// Returns once all written bytes are on disk.
    fn sync(&mut self) -> io::Result<()>;

    /// Replaces the whole content, durably and atomically.
    fn replace(&mut self, bytes: &[u8]) -> Result<(), NotReplaced>;
}

/// Error of [`Medium::replace`].
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub(crate) struct NotReplaced {
    /// True if the new content is in place, but may be lost if the machine crashes.
    pub(crate) is_in_place: bool,
    pub(crate) error: io::Error,
}

/// A file, and its lock.
#[derive(Debug)]
pub(crate) struct File {
    path: PathBuf,
    /// `None` until the file is created.
    file: Option<fs::File>,
    _lock: LockFile,
}

impl File {
    /// A file that the first [`Medium::replace`] creates.
    pub(crate) fn new(path: &Path, lock: LockFile) -> File {
        File {
            path: path.to_owned(),
            file: None,
            _lock: lock,
        }
    }

    /// Opens an existing file.
    pub(crate) fn open(path: &Path, lock: LockFile) -> io::Result<File> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        Ok(File {
            path: path.to_owned(),
            file: Some(file),
            _lock: lock,
        })
    }

    fn file(&self) -> io::Result<&fs::File> {
        self.file
            .as_ref()
            .ok_or_else(|| io::Error::other("the file does not exist yet"))
    }

    fn write_new(&self, path: &Path, bytes: &[u8]) -> io::Result<fs::File> {
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o640)
            .open(path)?;
        if let Some(old) = &self.file {
            let mode = old.metadata()?.permissions().mode();
            file.set_permissions(fs::Permissions::from_mode(mode))?;
        }
        file.write_all(bytes)?;
        file.sync_all()?;
        Ok(file)
    }
}

impl Medium for File {
    fn append(&mut self, offset: u64, bytes: &[u8]) -> Result<(), (usize, io::Error)> {
        let file = self.file().map_err(|error| (0, error))?;
        let mut written = 0_usize;
        while let Some(rest) = bytes.get(written..).filter(|rest| !rest.is_empty()) {
            let at = offset.saturating_add(u64::try_from(written).unwrap_or(u64::MAX));
            match file.write_at(rest, at) {
                Ok(0) => return Err((written, io::ErrorKind::WriteZero.into())),
                Ok(more) => written = written.saturating_add(more),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err((written, error)),
            }
        }
        Ok(())
    }

    fn cut(&mut self, offset: u64) -> io::Result<()> {
        let file = self.file()?;
        file.set_len(offset)?;
        file.sync_all()
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file()?.sync_data()
    }

    fn replace(&mut self, bytes: &[u8]) -> Result<(), NotReplaced> {
        let refuse = |is_in_place| move |error| NotReplaced { is_in_place, error };
        let new = beside(&self.path, "tmp");
        let replaced = self.write_new(&new, bytes).and_then(|file| {
            fs::rename(&new, &self.path)?;
            Ok(file)
        });
        match replaced {
            Ok(file) => self.file = Some(file),
            Err(error) => {
                // The log itself may need the space that an incomplete file takes.
                let _ = fs::remove_file(&new);
                return Err(refuse(false)(error));
            }
        }
        // The rename is durable once the folder is synced.
        let synced = fs::File::open(folder_of(&self.path)).and_then(|folder| folder.sync_all());
        synced.map_err(refuse(true))
    }
}
