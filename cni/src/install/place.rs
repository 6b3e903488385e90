//! The name of weft's network configuration, which decides whether new pods start on weft.
//!
//! Runtimes use the first file by name. A node that has moved to weft in a migration keeps the
//! earlier name for good, because the old network may have left its file behind.
//!
//! Must not: touch a file of another network.

use std::path::{Path, PathBuf};

use crate::{Error, precedence::other_networks, replace::remove};

/// The place of weft's network among those of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// It is the only network.
    Alone,
    /// It comes before the network that weft replaces.
    First,
    /// The node has not moved to weft, so it has only the old network.
    Absent,
}

impl Place {
    /// Returns the file for weft's network in this directory. `None` for [`Place::Absent`].
    pub(super) fn file(self, directory: &Path) -> Option<PathBuf> {
        let first = directory.join(FIRST);
        match self {
            Place::Alone if !first.exists() => Some(directory.join(NETWORK)),
            Place::Alone | Place::First => Some(first),
            Place::Absent => None,
        }
    }
}

/// Removes weft's network from a directory, under each name but that of `kept`.
pub(super) fn remove_others(directory: &Path, kept: Option<&Path>) -> Result<(), Error> {
    let mut files = files(directory).filter(|file| Some(&**file) != kept);
    files.try_for_each(|file| remove(&file))
}

/// Removes weft's network, unless that would leave the node without any.
pub(super) fn leave_to_old_network(directory: &Path) -> Result<(), Error> {
    let own: Vec<PathBuf> = files(directory).filter(|file| file.exists()).collect();
    if let Some(file) = own.first()
        && other_networks(file)?.is_empty()
    {
        let directory = directory.to_owned();
        return Err(Error::NoOldNetwork { directory });
    }
    remove_others(directory, None)
}

fn files(directory: &Path) -> impl Iterator<Item = PathBuf> {
    [FIRST, NETWORK]
        .map(|name| directory.join(name))
        .into_iter()
}

/// The usual name.
pub(super) const NETWORK: &str = "10-weft.conflist";
/// A name before those of all common networks, and after that of Multus.
pub(super) const FIRST: &str = "00-weft.conflist";
