//! Kubernetes clusters on one machine that have no pod network yet.
//!
//! [`Nodes`] is all that a test needs to know about the way a cluster is made. [`kind`] makes one
//! of containers, and [`machines`] one of virtual machines.
//!
//! Must not: be linked into the product, or depend on it: `cargo xtask` has to compile quickly.

pub mod api_server;
pub mod cache;
pub mod kind;
pub mod machines;
pub mod program;

use std::fmt::Debug;
use std::path::Path;

use anyhow::Result;

/// The nodes of a running cluster, and the network around them.
pub trait Nodes: Debug + Send + Sync {
    /// Returns the name of the cluster.
    fn name(&self) -> &str;

    /// Returns the path of the administrator's kubeconfig.
    fn kubeconfig(&self) -> &Path;

    /// Runs a shell command as root on a node, and returns its output.
    fn run(&self, node: &str, command: &str) -> Result<String>;

    /// Stops all these nodes, and starts them with new boot IDs. Returns when they take commands.
    fn reboot(&self, nodes: &[&str]) -> Result<()>;

    /// Runs a bash command on a new client outside the cluster, and returns its output. The
    /// client's `eth0` is on the nodes' network, and the command may change its routes.
    fn outside(&self, command: &str) -> Result<String>;

    /// Writes the logs of the nodes and of the control plane into a folder.
    fn export_logs(&self, folder: &Path) -> Result<()>;

    /// Returns the commands with which a user reaches and deletes the cluster later.
    fn usage(&self) -> String;

    /// Deletes the cluster.
    fn delete(&self) -> Result<()>;
}

/// Returns whether `WEFT_KEEP` is set. A cluster then outlives its run, and the next run uses it.
pub fn is_kept() -> bool {
    std::env::var_os("WEFT_KEEP").is_some()
}

/// The images that `make images` builds.
pub const IMAGES: [&str; 4] = [
    "weft:local",
    "weft-openvswitch:local",
    "weft-setup:local",
    "weft-probe:local",
];
/// The image with real HTTP clients and servers. Only the cases that need it load it.
pub const CLIENTS_IMAGE: &str = "weft-clients:local";
/// Debian's packages.
pub const DEBIAN_MIRROR: &str = "http://deb.debian.org/debian";
