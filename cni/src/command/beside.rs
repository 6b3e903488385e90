//! The steps of `setup --mode policy-only`, after those that both modes share.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::{Instant, interval};

use crate::cover::running::Running;
use crate::install::{Chosen, Installation, ask_runtime};
use crate::machine::within;
use crate::ovs::LocalOvsdb;
use crate::{Error, cover, detach::remove_ports, host_interface::is_gone};

/// The places of a node's files.
pub(super) struct Node<'a> {
    pub(super) root: Option<&'a Path>,
    pub(super) ovsdb: &'a Path,
    pub(super) results: PathBuf,
    pub(super) patience: Duration,
}

/// Installs the plugin before the other network, and covers the pods that run.
pub(super) async fn set_up(
    node: Node<'_>,
    installation: Installation,
    chosen: Chosen,
) -> Result<(), Error> {
    let Node {
        root,
        ovsdb,
        patience,
        ..
    } = node;
    // Without a controller, the plugin would only keep new pods from starting.
    let mut database = LocalOvsdb::new(ovsdb, patience);
    database.bridge().await?;
    remove_ports(&mut database, is_gone).await?;
    cover::collect(ovsdb).await?;

    let install = async move || {
        let runtime = ask_runtime(&chosen).await?;
        let (begin, mut pause) = (Instant::now(), interval(RETRY));
        loop {
            pause.tick().await;
            match installation.install_beside(&chosen, runtime.as_ref()) {
                // On a new node, the other network installs itself at the same time.
                Err(Error::NoOtherNetwork { .. } | Error::BrokenNetwork { .. })
                    if begin.elapsed() < patience => {}
                outcome => return outcome,
            }
        }
    };
    let network = within(root, install).await?;
    let running = Running {
        root,
        results: &node.results,
        network: &network,
        ovsdb,
        patience: patience.min(POD_PATIENCE),
    };
    running.cover().await
}

/// Time between two searches for the other network's file. It is short, because pods that start
/// between that file and weft's are covered only afterwards.
const RETRY: Duration = Duration::from_millis(100);
/// Time limit for the flows of one pod. Those of a deleted pod never come.
const POD_PATIENCE: Duration = Duration::from_secs(30);
