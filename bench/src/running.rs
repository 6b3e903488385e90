//! `weft run` on the nodes of a fabric, with the pods of its manifests. Must run in a sandbox.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use tokio::process::{Child, Command};
use weft_cni::netns::Netns;
use weft_fabric::fabric::Fabric;
use weft_fabric::kubelet::{Kubelet, running};
use weft_fabric::pod::Pod;
use weft_fabric::responder::{ContainerPort, Transport};
use weft_ovsdb::{ConnectOptions, Connection};
use weft_schema::nb;

/// See the [module](self). Dropping it kills weft.
pub(crate) struct Running {
    kubelet: Kubelet,
    process: Child,
}

impl Running {
    /// Starts weft with further options, in the namespace `host` if there is one. All pods answer
    /// on port 80.
    pub(crate) fn start(
        weft: &Path,
        fabric: &Arc<Fabric>,
        manifests: &str,
        options: &[&str],
        host: Option<&Netns>,
    ) -> Result<Running> {
        Running::with_nodes(weft, fabric, &fabric.nodes_yaml(), manifests, options, host)
    }

    /// Like [`Running::start`], with this text as the nodes file.
    pub(crate) fn with_nodes(
        weft: &Path,
        fabric: &Arc<Fabric>,
        nodes: &str,
        manifests: &str,
        options: &[&str],
        host: Option<&Netns>,
    ) -> Result<Running> {
        fs::create_dir_all(format!("{DIRECTORY}/manifests"))?;
        write_manifests("all", manifests)?;
        fs::write(format!("{DIRECTORY}/nodes.yaml"), nodes)?;
        let mut command = Command::new(weft);
        command
            .args(["--log", "error", "run"])
            .args(options)
            .arg(format!("--manifests={DIRECTORY}/manifests"))
            .arg(format!("--nodes={DIRECTORY}/nodes.yaml"))
            .arg(format!("--nb-listen=punix:{DIRECTORY}/nb.sock"))
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let runtime = tokio::runtime::Handle::current();
        let mut spawn = || {
            let _entered = runtime.enter();
            command.spawn()
        };
        let process = match host {
            Some(host) => host.run(spawn)??,
            None => spawn()?,
        };
        let nb = northbound()?;
        let ports = [Transport::Tcp, Transport::Udp].map(|transport| ContainerPort {
            transport,
            port: 80,
        });
        Ok(Running {
            kubelet: Kubelet::start(Arc::clone(fabric), nb, Arc::new(move |_| ports.to_vec())),
            process,
        })
    }

    /// Waits until this many pods run, and returns them.
    pub(crate) async fn pods(&self, count: usize) -> Result<Vec<Arc<Pod>>> {
        let are_all = |pods: &_| running(pods).len() == count;
        self.kubelet.wait(PATIENCE, are_all).await
    }

    /// Kills weft. The switches keep their flows.
    pub(crate) async fn end_weft(&mut self) -> Result<()> {
        Ok(self.process.kill().await?)
    }

    /// Removes the pods.
    pub(crate) async fn stop(self) {
        self.kubelet.stop().await;
    }
}

/// Returns a connection to weft's northbound database.
pub(crate) fn northbound() -> Result<Connection> {
    let remote = format!("unix:{DIRECTORY}/nb.sock").parse()?;
    Ok(Connection::connect(
        remote,
        nb::DATABASE,
        ConnectOptions::default(),
    ))
}

/// Replaces the file of manifests with this name.
pub(crate) fn write_manifests(name: &str, text: &str) -> Result<()> {
    Ok(fs::write(
        format!("{DIRECTORY}/manifests/{name}.yaml"),
        text,
    )?)
}

/// The folder for all files of a measurement.
pub(crate) const DIRECTORY: &str = "/run/weft-bench";
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
