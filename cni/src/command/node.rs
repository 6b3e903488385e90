//! The steps of the commands `setup`, `restore` and `uninstall`, in their order.
//!
//! The *host side* is the interface `weft0` with its routes and packet filter (`host.rs`).
//! `--host-root` is the node's root directory as this process sees it, and `within` runs code with
//! that root. During a migration, the *old* network is the pod network that weft replaces.
//!
//! Must not: look at the node's container runtime or firewall without `--host-root`.

use std::{io, path::Path, time::Duration};

use clap::Parser as _;
use weft_schema::internal::cover::{MODE, POLICY_ONLY};

use super::{
    Arguments, Command, FirewallMode, SetupArguments, UninstallArguments, beside, restore,
};
use crate::{
    Awaited, Error, HostSetup, HostUninstall, Setup, cover,
    host::{HostOptions, OldNetwork, set_up_host_with},
    install::{self, Installation, Place},
    link::open_links,
    machine::{firewall, selinux, within},
    ovs::LocalOvsdb,
    problems,
    reattach::{attach_again, record_ports},
    replace::failed,
    setup,
    setup::uplink,
    uninstall_host,
};

/// Sets the node up. With `--host-root`, records the command line `words` for [`restore()`].
pub(super) async fn set_up(arguments: SetupArguments, words: Vec<String>) -> Result<(), Error> {
    let Some(root) = arguments.node_files.host_root.clone() else {
        return run_steps(arguments).await;
    };
    let _alone = restore::lock(&root).await?;
    // Beside another network, a boot loses nothing that new pods need.
    let is_restored = arguments.mode != POLICY_ONLY;
    run_steps(arguments).await?;
    match is_restored {
        true => restore::remember(&root, words).await,
        false => restore::forget(&root).await,
    }
}

/// Repeats the last set-up that has succeeded, unless the host has its side of the network.
pub(super) async fn restore(root: &Path) -> Result<(), Error> {
    if restore::due(root).await?.is_none() {
        tracing::info!("nothing to restore");
        return Ok(());
    }
    let _alone = restore::lock(root).await?;
    // Checked again, because a set-up may have run while this call waited for the lock.
    let Some(words) = restore::due(root).await? else {
        return Ok(());
    };
    let Ok(Command::Setup(arguments)) = Arguments::try_parse_from(words).map(|it| it.command)
    else {
        let error = io::Error::other("has no set-up of this version; repeat the node's set-up");
        return Err(failed(Path::new(restore::RECORD), error));
    };
    restore::begin(root).await?;
    run_steps(*arguments).await?;
    restore::finish(root).await
}

async fn run_steps(arguments: SetupArguments) -> Result<(), Error> {
    let files = arguments.node_files;
    let patience = files.patience();
    let (ovsdb, record, root) = (files.ovsdb, files.record, files.host_root.as_deref());
    let node = Setup {
        ovsdb: ovsdb.clone(),
        system_id: arguments.node.clone(),
        encap_ip: arguments.encap_ip,
        datapath_type: arguments.datapath_type,
        mtu: arguments.mtu,
        patience,
    };
    let is_beside = arguments.mode == POLICY_ONLY;
    record_mode(&mut LocalOvsdb::new(&ovsdb, patience), is_beside).await?;
    setup(&node).await?;
    if let Some(root) = root {
        let is_encrypted = arguments.encryption == "ipsec";
        let mut tunnels = firewall::Tunnels::new(arguments.encapsulation, is_encrypted);
        (tunnels.has_bfd, tunnels.are_absent) = (arguments.bfd, is_beside);
        admit_controller(root, &node, arguments.firewall, tunnels).await?;
    }
    if is_beside {
        let plugin_ovsdb = arguments.plugin_ovsdb.as_ref().unwrap_or(&ovsdb);
        let installation = Installation::read(plugin_ovsdb, Vec::new(), None, Place::First)?;
        let node = beside::Node {
            root,
            ovsdb: &ovsdb,
            results: arguments.results_dir,
            patience,
        };
        return match beside::set_up(node, installation, arguments.plugin_files.chosen(root)).await {
            Ok(()) => Ok(()),
            Err(error) => Err(explain(error, root).await),
        };
    }
    let host = HostSetup {
        ovsdb: ovsdb.clone(),
        node: arguments.node,
        cluster_cidrs: arguments.cluster_cidrs,
        join_cidrs: arguments.join_cidrs,
        service_cidrs: [arguments.service_cidrs, arguments.external_cidrs.clone()].concat(),
        node_ports: arguments.node_ports,
        record,
        patience,
    };
    let old = OldNetwork {
        cidrs: arguments.migrate_from,
        uplink: uplink(arguments.encap_ip).await?.name,
    };
    let options = HostOptions {
        old: Some(old).filter(|old| !old.cidrs.is_empty()),
        tunnel: Some(arguments.encap_ip),
        external_cidrs: arguments.external_cidrs,
        encapsulation: arguments.encapsulation,
        blocked: arguments.blocked_for_pods,
    };
    if let Err(error) = set_up_host_with(&host, &options).await {
        return Err(explain(error, root).await);
    }
    attach_running_pods(&ovsdb, patience).await;
    if !arguments.plugin {
        return Ok(());
    }
    // Last, because container runtimes report the node as ready once the plugin is installed.
    let ovsdb = arguments.plugin_ovsdb.unwrap_or(ovsdb);
    let stock = arguments.stock_plugins.as_deref();
    let place = match (&options.old, arguments.keep_old_network) {
        (None, _) => Place::Alone,
        (Some(_), false) => Place::First,
        (Some(_), true) => Place::Absent,
    };
    let installation = Installation::read(&ovsdb, options.guarded(&host), stock, place)?;
    let chosen = arguments.plugin_files.chosen(root);
    let install = async move || {
        let runtime = install::ask_runtime(&chosen).await?;
        installation.install(&chosen, runtime.as_ref()).await
    };
    within(root, install).await
}

/// Records the mode for the controller, unless the node has the other one.
async fn record_mode(ovsdb: &mut LocalOvsdb, is_beside: bool) -> Result<(), Error> {
    if !is_beside {
        return match ovsdb.root().await?.external_ids.contains_key(MODE) {
            true => Err(Error::OtherMode { mode: POLICY_ONLY }),
            false => Ok(()),
        };
    }
    if open_links()?.find(crate::host::INTERFACE).await?.is_some() {
        // The Job of the set-up has written the key already.
        problems::set_external_id(ovsdb, MODE, None).await?;
        return Err(Error::OtherMode { mode: "full" });
    }
    cover::check_kernel()?;
    problems::set_external_id(ovsdb, MODE, Some(POLICY_ONLY.to_owned())).await
}

async fn attach_running_pods(ovsdb: &Path, patience: Duration) {
    match attach_again(ovsdb, patience).await {
        Ok(ports) if ports.is_empty() => {}
        Ok(ports) => tracing::info!(?ports, "attached running pods again"),
        Err(error) => {
            tracing::warn!(error = %error.with_causes(), "running pods from before weft's removal are not attached; restart them");
        }
    }
}

/// Opens the node's firewall, and checks that the database listens.
async fn admit_controller(
    root: &Path,
    node: &Setup,
    mode: FirewallMode,
    tunnels: firewall::Tunnels,
) -> Result<(), Error> {
    let (uplink, own) = (uplink(node.encap_ip).await?.name, node.encap_ip);
    let open = async move || firewall::open(&uplink, own, tunnels).await;
    let problem = match mode {
        FirewallMode::Auto => within(Some(root), open).await,
        FirewallMode::Manual => Ok(None),
    };
    let mut ovsdb = LocalOvsdb::new(&node.ovsdb, node.patience);
    problems::report(&mut ovsdb, problems::FIREWALL, problem?).await?;
    selinux::await_listener(root, OVSDB_PORT, node.patience.min(LISTEN_TIMEOUT)).await
}

/// Returns the likely cause, if the error is that the controller has not acted.
async fn explain(error: Error, root: Option<&Path>) -> Error {
    let (Error::Timeout { awaited, .. }, Some(root)) = (&error, root) else {
        return error;
    };
    let cause = match awaited {
        Awaited::Bridge => Err(Error::NoController),
        Awaited::Answer => selinux::await_listener(root, OPENFLOW_PORT, Duration::ZERO).await,
        _ => Ok(()),
    };
    cause.err().unwrap_or(error)
}

/// Tries every step, and returns the first error.
pub(super) async fn uninstall(arguments: UninstallArguments) -> Result<(), Error> {
    let files = arguments.node_files;
    let patience = files.patience();
    let (ovsdb, record, root) = (files.ovsdb, files.record, files.host_root.as_deref());
    let forgotten = match root {
        Some(root) => restore::forget(root).await,
        None => Ok(()),
    };
    // The plugin first, so that no pod is attached while the host side is removed.
    let chosen = arguments.plugin_files.chosen(root);
    let remove = async move || {
        let runtime = install::ask_runtime(&chosen).await;
        let known = runtime.as_ref().ok().cloned().flatten();
        install::uninstall(&chosen, known).and(runtime.map(drop))
    };
    let removed = within(root, remove).await;
    let removed = removed.and(cover::release_all(&ovsdb).await);
    if let Err(error) = leave_database(&ovsdb, patience.min(RECORD_TIMEOUT)).await {
        tracing::warn!(error = %error.with_causes(), "running pods will need a restart after the next installation");
    }
    let host = HostUninstall {
        ovsdb,
        record,
        patience,
    };
    let detached = uninstall_host(&host).await;
    let closed = match root {
        Some(_) => within(root, firewall::close).await,
        None => Ok(()),
    };
    detached.and(removed).and(closed).and(forgotten)
}

/// Records the ports of running pods, and removes the problems of the set-up.
async fn leave_database(ovsdb: &Path, patience: Duration) -> Result<(), Error> {
    record_ports(ovsdb, patience).await?;
    let mut ovsdb = LocalOvsdb::new(ovsdb, patience);
    problems::set_external_id(&mut ovsdb, MODE, None).await?;
    problems::report(&mut ovsdb, problems::NETWORKS, None).await?;
    problems::report(&mut ovsdb, problems::ENCAPSULATION, None).await?;
    problems::report(&mut ovsdb, problems::FIREWALL, None).await
}

const OVSDB_PORT: u16 = 6640;
const OPENFLOW_PORT: u16 = 6653;
/// Time that `ovsdb-server` may take to open its port.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for recording the ports of running pods. The removal continues without Open vSwitch.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);
