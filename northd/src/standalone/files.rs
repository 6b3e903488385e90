//! The files of a manifest directory.
//!
//! Files with a name that begins with a dot are ignored, because editors create them.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thiserror::Error;
use weft_files::{FolderWatch, WatchError, Writers};

/// Contents of each file, or why it cannot be read. `None` for a file that is being written; its
/// previous contents stay in force.
pub type Files = BTreeMap<Arc<Path>, Option<Result<String, String>>>;

/// A directory that cannot be read or watched.
#[derive(Debug, Error)]
pub enum FilesError {
    /// The path does not exist, is not a directory, or cannot be read.
    #[error("manifest directory {}: {source}; give a directory of .yaml, .yml or .json files", path.display())]
    Read {
        /// The directory.
        path: PathBuf,
        /// Error of the operating system.
        #[source]
        source: io::Error,
    },
    /// Changes of the directory would not be noticed.
    #[error("manifest directory {}: cannot be watched: {source}; if the directory exists, raise the limits in /proc/sys/fs/inotify", path.display())]
    Watch {
        /// The directory.
        path: PathBuf,
        /// Why it cannot be watched.
        #[source]
        source: WatchError,
    },
}

/// Watches a directory of manifests.
///
/// # Errors
/// The directory cannot be watched.
pub(crate) fn watch(directory: &Path) -> Result<FolderWatch, FilesError> {
    FolderWatch::new(directory).map_err(|source| FilesError::Watch {
        path: directory.to_owned(),
        source,
    })
}

/// Reads the YAML and JSON files of a directory, without subdirectories.
///
/// # Errors
/// The directory cannot be listed. A file that cannot be read is part of the result.
pub(crate) fn read(directory: &Path, writers: &Writers) -> Result<Files, FilesError> {
    let refuse = |source| FilesError::Read {
        path: directory.to_owned(),
        source,
    };
    let mut files = Files::new();
    for entry in std::fs::read_dir(directory).map_err(refuse)? {
        let path = entry.map_err(refuse)?.path();
        let is_manifest = path
            .extension()
            .and_then(|extension| extension.to_str())
            .is_some_and(|extension| ["yaml", "yml", "json"].contains(&extension));
        let is_hidden = path
            .file_name()
            .is_none_or(|name| name.as_encoded_bytes().starts_with(b"."));
        if !is_manifest || is_hidden || path.is_dir() {
            continue;
        }
        let contents = match writers.read(&path) {
            // The file was removed after the directory was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => Some(Err(error.to_string())),
            Ok(bytes) => bytes.map(|it| weft_files::text(it).map_err(|error| error.to_string())),
        };
        files.insert(path.into(), contents);
    }
    Ok(files)
}
