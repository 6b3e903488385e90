//! The plugin's files on a node: its program, and the network configuration that makes container
//! runtimes use it.
//!
//! `Chosen` has the directories that the user has set, and `Place` selects the configuration's file
//! name, which orders it among other networks. *Stock* plugins are `loopback` and `portmap`.
//!
//! Invariant: the program exists for as long as the network configuration does. It is written first
//! and removed last.
//!
//! Must not: touch another plugin's files.

mod directories;
mod place;
mod stock;

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use ipnet::IpNet;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{process::Command, time::timeout};

use crate::{
    Error,
    cover::network::Network,
    machine::runtime::Directories,
    precedence::{PLUGIN, earlier_networks},
    replace::{failed, remove, replace},
};

pub(crate) use directories::Chosen;
pub(crate) use place::Place;
use stock::StockPlugins;

/// Directories of the plugin's files.
#[derive(Clone, Debug)]
pub struct PluginFiles {
    /// Directory of the plugins' programs, `/opt/cni/bin`.
    pub programs: PathBuf,
    /// Directory of the networks' configurations, `/etc/cni/net.d`.
    pub networks: PathBuf,
}

/// Installs this program as a plugin, and a network configuration that uses it.
///
/// The stock plugin `portmap` handles the host ports of pods. It is part of the network if the node
/// has it.
///
/// # Errors
/// A file could not be read or written. Or everything is installed, but container runtimes use
/// [another network](Error::OtherNetwork).
pub async fn install_plugin(files: &PluginFiles, ovsdb: &Path) -> Result<(), Error> {
    let installation = Installation::read(ovsdb, Vec::new(), None, Place::Alone)?;
    installation.install(&files.into(), None).await
}

/// The content of the plugin's files. It is read in the set-up's container, and written on the
/// node.
pub(crate) struct Installation {
    program: Vec<u8>,
    stock: Option<StockPlugins>,
    ovsdb: PathBuf,
    networks: Vec<IpNet>,
    place: Place,
}

impl Installation {
    /// Reads this program, and the stock plugins in the directory `stock`. The plugin will add
    /// `unreachable` routes for `networks`, so that their packets never follow the default route.
    pub(crate) fn read(
        ovsdb: &Path,
        networks: Vec<IpNet>,
        stock: Option<&Path>,
        place: Place,
    ) -> Result<Installation, Error> {
        let own = Path::new("/proc/self/exe");
        Ok(Installation {
            program: fs::read(own).map_err(|error| failed(own, error))?,
            stock: stock.map(StockPlugins::read).transpose()?,
            ovsdb: ovsdb.to_owned(),
            networks,
            place,
        })
    }

    /// Writes the files for policy beside another network. Returns the name of that network.
    pub(crate) fn install_beside(
        &self,
        chosen: &Chosen,
        runtime: Option<&Directories>,
    ) -> Result<String, Error> {
        let (files, _) = chosen.complete(runtime)?;
        let own = files.networks.join(place::FIRST);
        if !files.networks.exists() {
            let directory = files.networks;
            return Err(Error::NoOtherNetwork { directory });
        }
        let other = Network::beside(&own)?;
        let earlier = earlier_networks(&own)?;
        if !earlier.is_empty() {
            return Err(Error::NetworkComesFirst { files: earlier });
        }
        replace(&files.programs.join(PLUGIN), &self.program, 0o755)?;
        replace(&own, other.preceding(&own, &self.ovsdb).as_bytes(), 0o644)?;
        Ok(other.name)
    }

    /// Writes the files. The network comes last, and only if pods can start.
    pub(crate) async fn install(
        &self,
        chosen: &Chosen,
        runtime: Option<&Directories>,
    ) -> Result<(), Error> {
        let (files, searched) = chosen.complete(runtime)?;
        let Some(file) = self.place.file(&files.networks) else {
            return place::leave_to_old_network(&files.networks);
        };
        replace(&files.programs.join(PLUGIN), &self.program, 0o755)?;
        let find = |name: &str| {
            let mut paths = searched.iter().map(|directory| directory.join(name));
            let found = paths.find(|path| path.exists());
            found.unwrap_or_else(|| files.programs.join(name))
        };
        // Plugins are run below to read their versions. Those in an untrusted directory get no
        // privileges.
        let user = (!chosen.trusts(&files.programs, runtime)).then_some(NOBODY);
        if let Some(stock) = &self.stock {
            stock.install(&files.programs, &searched)?;
            let path = find("loopback");
            if versions_of(&path, user).await.is_empty() {
                return Err(Error::BrokenPlugin { path });
            }
        }
        let portmap = versions_of(&find("portmap"), user).await;
        if portmap.is_empty() {
            tracing::warn!(directory = %files.programs.display(), "the CNI plugin portmap is not installed: hostPort of pods has no effect");
        }
        let network = network(&self.ovsdb, &self.networks, &portmap);
        replace(&file, network.as_bytes(), 0o644)?;
        place::remove_others(&files.networks, Some(&file))?;
        let earlier = earlier_networks(&file)?;
        match earlier.is_empty() {
            true => Ok(()),
            false => Err(Error::OtherNetwork { files: earlier }),
        }
    }
}

/// Removes the files of [`install_plugin`]. Ignores files that do not exist.
///
/// # Errors
/// A file could not be removed.
pub fn uninstall_plugin(files: &PluginFiles) -> Result<(), Error> {
    uninstall(&files.into(), None)
}

/// Returns the directories of the node's runtime. Settings for both make its reply optional.
pub(crate) async fn ask_runtime(chosen: &Chosen) -> Result<Option<Directories>, Error> {
    if !chosen.is_from_cluster {
        return Ok(None);
    }
    match crate::machine::runtime::directories().await {
        Err(_) if chosen.programs.is_some() && chosen.networks.is_some() => Ok(None),
        directories => directories,
    }
}

/// Like [`uninstall_plugin`], in the chosen directories and in those of the runtime.
pub(crate) fn uninstall(chosen: &Chosen, runtime: Option<Directories>) -> Result<(), Error> {
    let [programs, networks] = chosen.candidates(runtime);
    for directory in networks {
        place::remove_others(&directory, None)?;
    }
    for directory in programs {
        remove(&directory.join(PLUGIN))?;
        stock::uninstall(&directory)?;
    }
    Ok(())
}

impl From<&PluginFiles> for Chosen {
    fn from(files: &PluginFiles) -> Chosen {
        Chosen {
            programs: Some(files.programs.clone()),
            networks: Some(files.networks.clone()),
            is_from_cluster: false,
        }
    }
}

/// Returns the versions of the CNI specification that a plugin supports. Empty if it is not
/// installed. It runs with this user and group ID, if there is one.
async fn versions_of(plugin: &Path, user: Option<u32>) -> Vec<String> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Versions {
        supported_versions: Vec<String>,
    }
    let mut command = Command::new(plugin);
    command.env("CNI_COMMAND", "VERSION");
    command.stdin(Stdio::piped());
    if let Some(user) = user {
        command.uid(user).gid(user);
    }
    let output = async {
        loop {
            match command.kill_on_drop(true).output().await {
                // Another installer writes the file, or a new process has inherited its descriptor.
                Err(error) if error.kind() == ErrorKind::ExecutableFileBusy => {
                    tokio::time::sleep(BUSY_RETRY).await;
                }
                output => return output,
            }
        }
    };
    let versions = match timeout(PATIENCE, output).await {
        Ok(Ok(output)) => serde_json::from_slice::<Versions>(&output.stdout).ok(),
        _ => None,
    };
    versions.map_or_else(Vec::new, |versions| versions.supported_versions)
}

fn network(ovsdb: &Path, networks: &[IpNet], portmap: &[String]) -> String {
    let mut plugin = json!({"type": PLUGIN, "capabilities": {"bandwidth": true}});
    if let Some(plugin) = plugin.as_object_mut() {
        if ovsdb != Path::new(crate::OVSDB) {
            plugin.insert("ovsdb".to_owned(), json!(ovsdb));
        }
        if !networks.is_empty() {
            let networks = networks.iter().map(ToString::to_string).collect();
            plugin.insert("clusterNetworks".to_owned(), networks);
        }
    }
    let mut plugins = vec![plugin];
    // A runtime uses the newest listed version that it knows, so every plugin must support each of
    // them.
    let mut versions = VERSIONS.to_vec();
    if portmap.iter().any(|version| version == VERSION) {
        versions.retain(|version| portmap.iter().any(|other| other == version));
        plugins.push(json!({"type": "portmap", "capabilities": {"portMappings": true}}));
    }
    // Runtimes older than 1.1.0 ignore cniVersions.
    let network: Value = json!({
        "cniVersion": VERSION,
        "cniVersions": versions,
        "name": "weft",
        "plugins": plugins,
    });
    format!("{network:#}\n")
}

/// Supported by every runtime in use.
const VERSION: &str = "1.0.0";
const VERSIONS: [&str; 3] = ["0.4.0", "1.0.0", "1.1.0"];
/// ID of the user without privileges.
const NOBODY: u32 = 65_534;
const PATIENCE: Duration = Duration::from_secs(60);
/// Time between two attempts to run a plugin that is open for writing.
const BUSY_RETRY: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests;
