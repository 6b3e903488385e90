//! Chooses the directories of the plugin's files, from the settings and the container runtime.
//!
//! `programs` is the directory of CNI plugins, and `networks` that of network configurations.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use nix::unistd::{AccessFlags, access};

use super::PluginFiles;
use crate::{Error, machine::runtime::Directories};

/// Directories that the user has set.
#[derive(Clone, Debug, Default)]
pub(crate) struct Chosen {
    pub programs: Option<PathBuf>,
    pub networks: Option<PathBuf>,
    /// True with `--host-root`: they may come from the cluster's configuration, not from root.
    pub is_from_cluster: bool,
}

impl Chosen {
    /// Returns the directories to install into: the chosen ones, or else the runtime's, or else
    /// the usual ones. Also returns all directories in which the runtime finds plugins.
    ///
    /// # Errors
    /// The runtime would find the network and report the node as ready, but not find the plugin.
    pub(super) fn complete(
        &self,
        runtime: Option<&Directories>,
    ) -> Result<(PluginFiles, Vec<PathBuf>), Error> {
        let searched = runtime.map_or(&[][..], |runtime| &runtime.programs);
        let writable = searched.iter().find(|directory| is_writable(directory));
        let programs = self.programs.as_ref().or(writable).or(searched.first());
        let networks = self.networks.as_ref();
        let networks = networks.or(runtime.map(|runtime| &runtime.networks));
        let files = PluginFiles {
            programs: programs.cloned().unwrap_or_else(|| PROGRAMS.into()),
            networks: networks.cloned().unwrap_or_else(|| NETWORKS.into()),
        };
        let is_found = searched.iter().any(|it| is_same(it, &files.programs));
        let is_read = runtime.is_some_and(|it| is_same(&it.networks, &files.networks));
        match searched.first() {
            _ if is_found => Ok((files, searched.to_vec())),
            Some(searched) if is_read => Err(Error::PluginDirectory {
                chosen: files.programs,
                searched: searched.clone(),
            }),
            // The settings describe a runtime at another socket.
            _ => Ok((files.clone(), vec![files.programs])),
        }
    }

    /// Returns whether root may run the programs in a directory. The controller can write the
    /// cluster's configuration, and could name a directory of any pod.
    pub(super) fn trusts(&self, directory: &Path, runtime: Option<&Directories>) -> bool {
        let mut searched = runtime.iter().flat_map(|runtime| &runtime.programs);
        !self.is_from_cluster
            || directory == Path::new(PROGRAMS)
            || searched.any(|it| is_same(it, directory))
    }

    /// Returns all directories that a set-up may have installed into.
    pub(super) fn candidates(&self, runtime: Option<Directories>) -> [Vec<PathBuf>; 2] {
        let or_usual = |chosen: &Option<PathBuf>, usual: &str| {
            vec![chosen.clone().unwrap_or_else(|| usual.into())]
        };
        let mut programs = or_usual(&self.programs, PROGRAMS);
        let mut networks = or_usual(&self.networks, NETWORKS);
        if let Some(runtime) = runtime {
            programs.extend(runtime.programs);
            networks.push(runtime.networks);
        }
        [programs, networks]
    }
}

/// Returns whether a directory can be written or created.
fn is_writable(directory: &Path) -> bool {
    let existing = directory.ancestors().find(|it| it.exists());
    existing.is_some_and(|it| access(it, AccessFlags::W_OK).is_ok())
}

fn is_same(one: &Path, other: &Path) -> bool {
    let id = |path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    one == other || id(one).is_some_and(|one| id(other) == Some(one))
}

const PROGRAMS: &str = "/opt/cni/bin";
const NETWORKS: &str = "/etc/cni/net.d";
