//! The plugin's log: a file for all calls, and the previous one after a rotation.
//!
//! Runtimes keep a plugin's standard error only if it fails, if at all. Several calls may run at
//! once, so each event is a single write to a file that is opened for appending. This keeps lines
//! complete.
//!
//! Must not: prevent an attachment. If the file cannot be used, events go to standard error.

use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
};

use tracing::Level;
use tracing_subscriber::{
    filter::Targets, fmt::writer::BoxMakeWriter, layer::SubscriberExt, util::SubscriberInitExt,
};
use weft_untrusted::log::LogFields;

use super::configuration::Configuration;

/// Starts logging to the file of the configuration.
pub(super) fn start(configuration: &Configuration) {
    let file = configuration.log_file.as_deref();
    let opened = file.map(|path| open(path).map_err(|error| (path, error)));
    let (writer, problem) = match opened {
        Some(Ok(file)) => (BoxMakeWriter::new(Arc::new(file)), None),
        Some(Err(problem)) => (BoxMakeWriter::new(io::stderr), Some(problem)),
        None => (BoxMakeWriter::new(io::stderr), None),
    };
    let lines = tracing_subscriber::fmt::layer()
        .fmt_fields(LogFields)
        .with_ansi(false)
        .with_writer(writer);
    // Ignored: an existing subscriber stays, such as that of a test binary.
    let _ = tracing_subscriber::registry()
        .with(lines)
        .with(filter(&configuration.log_level))
        .try_init();
    if let Some((path, error)) = problem {
        tracing::warn!(path = %path.display(), %error, "log file not usable; logging to standard error");
    }
}

/// Parses a log level, or a list of targets. A single level applies to the plugin only: other
/// crates log every connection, and the plugin reports their errors itself.
fn filter(level: &str) -> Targets {
    match level.parse::<Level>() {
        Ok(level) => Targets::new()
            .with_default(level.min(Level::WARN))
            .with_target("weft_cni", level),
        Err(_) => Targets::from_str(level).unwrap_or_else(|_| filter("info")),
    }
}

/// Opens the file for appending. Renames it first if it has reached its maximum length.
fn open(path: &Path) -> io::Result<File> {
    let append = || {
        let mut options = OpenOptions::new();
        options.append(true).create(true).mode(0o640).open(path)
    };
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    let file = append()?;
    if file.metadata()?.len() < LENGTH_MAX {
        return Ok(file);
    }
    // Only one of several concurrent calls renames the file. The others find a new file at this
    // path.
    file.lock()?;
    if fs::metadata(path).is_ok_and(|now| now.ino() == file.metadata().map_or(0, |own| own.ino())) {
        fs::rename(path, previous(path))?;
    }
    append()
}

/// Returns the name of the previous file: `weft-cni.log.1`.
fn previous(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".1");
    name.into()
}

/// In bytes. Enough for about 5,000 pods that start and end.
const LENGTH_MAX: u64 = 2 << 20;

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_full_log_file_is_renamed_once_and_only_one_previous_file_is_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("logs/weft-cni.log");
        let long = vec![b'x'; usize::try_from(LENGTH_MAX).unwrap()];
        for round in 0..3 {
            let mut file = open(&path).unwrap();
            assert_eq!(file.metadata().unwrap().len(), 0, "round {round}");
            file.write_all(&long).unwrap();
        }
        let other = open(&path).unwrap();
        assert_eq!(other.metadata().unwrap().len(), 0);
        let again = open(&path).unwrap();
        assert_eq!(
            again.metadata().unwrap().ino(),
            other.metadata().unwrap().ino()
        );
        let files = fs::read_dir(path.parent().unwrap()).unwrap().count();
        assert_eq!(files, 2);
    }
}
