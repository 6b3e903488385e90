//! Replaces files atomically, so that a reader never sees part of the contents.
//!
//! Must not: write a file that is already correct, because other programs watch these files for
//! changes.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::Path,
};

use crate::Error;

/// Writes a file with these permissions. Creates its directory if missing.
pub(crate) fn replace(path: &Path, content: &[u8], mode: u32) -> Result<(), Error> {
    try_replace(path, content, mode).map_err(|source| failed(path, source))
}

/// Removes a file, if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), Error> {
    // A read-only file system refuses even the removal of a file that does not exist.
    match path.symlink_metadata().and_then(|_| fs::remove_file(path)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(path, error)),
        _ => Ok(()),
    }
}

/// Converts an error about a file.
pub(crate) fn failed(path: &Path, source: io::Error) -> Error {
    Error::File {
        action: path.display().to_string(),
        source,
    }
}

fn try_replace(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let is_right = |metadata: fs::Metadata| metadata.permissions().mode() & 0o7777 == mode;
    if fs::metadata(path).is_ok_and(is_right) && fs::read(path).is_ok_and(|now| now == content) {
        return Ok(());
    }
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    // Container runtimes select network configurations by their ending. They must not read an
    // unfinished one.
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let new = path.with_file_name(name);
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut options = OpenOptions::new();
    let mut file = options.write(true).create_new(true).mode(mode).open(&new)?;
    file.write_all(content)?;
    // Again, because the umask applies to the mode of a new file.
    file.set_permissions(fs::Permissions::from_mode(mode))?;
    file.sync_all()?;
    fs::rename(&new, path)
}
