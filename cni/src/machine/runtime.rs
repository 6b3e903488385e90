//! Asks the node's container runtime where it looks for CNI plugins and networks.
//!
//! Its configuration files would not be enough: distributions compile other defaults in, and
//! some generate the files at each start. containerd reports the directories in its CRI status.
//! CRI-O serves its effective configuration at `/config`.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use serde::Deserialize;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    time::timeout,
};

use super::cri;
use crate::{Error, replace::failed};

/// The directories of a container runtime.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct Directories {
    /// Directories of plugins, in the order of the search.
    #[serde(rename = "PluginDirs")]
    pub programs: Vec<PathBuf>,
    /// Directory of the networks' configurations.
    #[serde(rename = "PluginConfDir")]
    pub networks: PathBuf,
}

/// Returns the directories of the first runtime that serves Kubernetes. `None` if there is none
/// at a known socket.
///
/// # Errors
/// A runtime accepts the connection and does not complete its reply. It may be
/// restarting, and a guess could be wrong.
pub(crate) async fn directories() -> Result<Option<Directories>, Error> {
    for socket in SOCKETS {
        let Ok(stream) = UnixStream::connect(socket).await else {
            continue;
        };
        let reply = match socket {
            CRI_O => timeout(TIMEOUT, ask_cri_o(stream)).await,
            _ => timeout(TIMEOUT, ask_containerd(stream)).await,
        };
        let reply = reply.unwrap_or_else(|late| Err(late.into()));
        match reply.map_err(|error| failed(Path::new(socket), error))? {
            Some(found) if !found.programs.is_empty() => {
                tracing::info!(socket, plugins = ?found.programs, networks = ?found.networks, "container runtime found");
                return Ok(Some(found));
            }
            // Docker's containerd, for example.
            _ => tracing::info!(socket, "no CNI directories at this socket"),
        }
    }
    Ok(None)
}

async fn ask_containerd(stream: UnixStream) -> io::Result<Option<Directories>> {
    let json = cri::status_info(stream, "cniconfig").await?;
    Ok(json.and_then(|json| serde_json::from_slice(&json).ok()))
}

async fn ask_cri_o(mut stream: UnixStream) -> io::Result<Option<Directories>> {
    // With HTTP/1.0 the body comes in one piece, and ends with the connection.
    let request = b"GET /config HTTP/1.0\r\nHost: crio\r\n\r\n";
    stream.write_all(request).await?;
    let mut reply = String::new();
    stream.take(1 << 20).read_to_string(&mut reply).await?;
    Ok(read_cri_o(&reply))
}

/// Reads TOML as CRI-O's encoder writes it: each value is on one line, and is valid JSON too.
fn read_cri_o(text: &str) -> Option<Directories> {
    let value = |key| {
        let mut pairs = text.lines().filter_map(|line| line.split_once('='));
        pairs.find_map(|(name, value)| (name.trim() == key).then_some(value))
    };
    Some(Directories {
        programs: serde_json::from_str(value("plugin_dirs")?).ok()?,
        networks: serde_json::from_str(value("network_dir")?).ok()?,
    })
}

/// Sockets of runtimes. The usual containerd comes last, because it may run beside any other.
const SOCKETS: [&str; 5] = [
    // k3s and RKE2.
    "/run/k3s/containerd/containerd.sock",
    "/var/snap/microk8s/common/run/containerd.sock",
    "/run/k0s/containerd.sock",
    CRI_O,
    "/run/containerd/containerd.sock",
];
const CRI_O: &str = "/run/crio/crio.sock";
const TIMEOUT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directories_of_openshift_are_read_from_the_configuration_of_cri_o() {
        let reply = "HTTP/1.0 200 OK\r\nContent-Type: application/toml\r\n\r\n[crio]\n  [crio.network]\n    cni_default_network = \"\"\n    network_dir = \"/etc/kubernetes/cni/net.d/\"\n    plugin_dirs = [\"/var/lib/cni/bin\", \"/usr/libexec/cni\"]\n";
        let expected = Directories {
            programs: vec!["/var/lib/cni/bin".into(), "/usr/libexec/cni".into()],
            networks: "/etc/kubernetes/cni/net.d".into(),
        };
        assert_eq!(read_cri_o(reply), Some(expected));
        assert_eq!(read_cri_o("HTTP/1.0 404 Not Found\r\n\r\n"), None);
    }
}
