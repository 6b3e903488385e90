//! Removal of pods' interfaces: of one pod that has ended, or of all that a CNI network no longer
//! uses.
//!
//! Both functions run in the network namespace of the node.
//!
//! Must not: need the pod's network namespace or a record. [`detach`] must not need Open vSwitch
//! either.

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use weft_schema::{
    Table,
    vswitch::{Interface, OpenVSwitch, Port},
};

use crate::{
    Error,
    error::Awaited,
    host_interface::{NETWORK, WITH, host_interface_name, is_of},
    link::open_links,
    ovs::{self, LocalOvsdb},
};

/// An interface to detach.
#[derive(Clone, Debug)]
pub struct Detach {
    /// Socket of the local `ovsdb-server`.
    pub ovsdb: PathBuf,
    /// Name of the interface in the pod: `eth0`.
    pub interface: String,
    /// Container ID of the pod's sandbox.
    pub sandbox: String,
    /// Time limit for the local OVSDB.
    pub patience: Duration,
}

/// A CNI network, and the attachments that it still has. All others are removed.
#[derive(Clone, Debug)]
pub struct Collect {
    /// Socket of the local `ovsdb-server`.
    pub ovsdb: PathBuf,
    /// Name of the network.
    pub network: String,
    /// Attachments to keep: the sandbox's container ID and the interface's name in it.
    pub attached: Vec<(String, String)>,
    /// Time limit for the local OVSDB.
    pub patience: Duration,
}

/// Detaches a pod's interface. With the first interface, it also detaches the secondary ones.
/// Succeeds if the interface does not exist.
///
/// If Open vSwitch does not answer, only the veth pair is removed. The next attachment on this node
/// removes the port.
///
/// # Errors
/// The kernel refused to remove the veth pair.
pub async fn detach(detach: &Detach) -> Result<(), Error> {
    let host = host_interface_name(&detach.sandbox, &detach.interface);
    let mut ovsdb = LocalOvsdb::new(&detach.ovsdb, detach.patience);
    let own = |interface: &Interface| {
        is_of(interface, &host, &detach.sandbox) || interface.external_ids.get(WITH) == Some(&host)
    };
    let links = open_links()?;
    // The port first: ovs-vswitchd logs warnings about a port without a device.
    match remove_ports(&mut ovsdb, own).await {
        Ok(ports) => {
            for port in ports.iter().filter(|port| port.name != host) {
                links.delete(&port.name).await?;
            }
        }
        Err(error) => {
            tracing::warn!(error = %error.with_causes(), interface = %host, "port not removed; the next attachment on this node removes it");
        }
    }
    links.delete(&host).await
}

/// Removes the interfaces of attachments that a network no longer has, and returns the names of
/// their host interfaces.
///
/// # Errors
/// Open vSwitch did not remove the ports, or the kernel refused to remove some interfaces. In the
/// second case, all others are removed.
pub async fn collect(collect: &Collect) -> Result<Vec<String>, Vec<Error>> {
    let attached: BTreeSet<String> = collect
        .attached
        .iter()
        .map(|(sandbox, interface)| host_interface_name(sandbox, interface))
        .collect();
    let is_left = |interface: &Interface| {
        // A secondary interface stays as long as its pod's first interface.
        let first = interface.external_ids.get(WITH).unwrap_or(&interface.name);
        interface.external_ids.get(NETWORK) == Some(&collect.network) && !attached.contains(first)
    };
    let mut ovsdb = LocalOvsdb::new(&collect.ovsdb, collect.patience);
    let removed = remove_ports(&mut ovsdb, is_left).await;
    let ports = removed.map_err(|error| vec![error])?;
    let names: Vec<String> = ports.into_iter().map(|port| port.name).collect();
    let node = open_links().map_err(|error| vec![error])?;
    let mut errors = Vec::new();
    for name in &names {
        errors.extend(node.delete(name).await.err());
    }
    if errors.is_empty() {
        Ok(names)
    } else {
        Err(errors)
    }
}

/// Removes and returns the ports with an interface that `is_wanted` accepts. Waits until
/// `ovs-vswitchd` has released their devices.
pub(crate) async fn remove_ports(
    ovsdb: &mut LocalOvsdb,
    is_wanted: impl FnMut(&Interface) -> bool,
) -> Result<Vec<Port>, Error> {
    let root = ovsdb.root().await?;
    let bridge = ovsdb.state().integration_bridge().map(|it| it.uuid());
    let ports = ovsdb.state().ports_where(is_wanted);
    let Some(bridge) = bridge.filter(|_| !ports.is_empty()) else {
        return Ok(Vec::new());
    };
    let mut operations = ovs::remove_ports(bridge, &ports);
    operations.extend(ovs::raise_generation(&root));
    let results = ovsdb.transact(operations).await?;
    let Some(generation) = ovs::generation(&results) else {
        // The row of `Open_vSwitch` is gone: the database was recreated, without the ports.
        return Ok(ports);
    };
    await_generation(ovsdb, &root, generation).await?;
    Ok(ports)
}

/// Waits until `ovs-vswitchd` has applied the changes up to a value of `next_cfg`.
pub(crate) async fn await_generation(
    ovsdb: &mut LocalOvsdb,
    root: &OpenVSwitch,
    generation: i64,
) -> Result<(), Error> {
    ovsdb
        .wait_for_row::<OpenVSwitch, _>(
            root.uuid(),
            Awaited::Switch,
            |state| {
                Ok(state
                    .open_vswitch()
                    .is_some_and(|root| root.cur_cfg >= generation)
                    .then_some(()))
            },
            |state| {
                format!(
                    "cur_cfg {:?}, wanted {generation}",
                    state.open_vswitch().map(|root| root.cur_cfg)
                )
            },
        )
        .await
}
