//! Attaching a pod's interface to the integration bridge.
//!
//! ```text
//! veth pair ─▶ port with iface-id in the local OVSDB ─▶ wait for the controller's answer ─▶ configure and bring up eth0
//! └──────────────── undone when a later step fails ────────────────┘
//! ```
//!
//! The host end's name is derived from sandbox and interface, so a repeated call finds what an
//! earlier one created. The functions here run in the network namespace of the node.
//!
//! The *host end* is the node's end of the veth pair. The *answer* is the MAC, addresses and MTU
//! that the controller writes into the interface's row (`answer.rs`). It sets `ovn-installed` there
//! once the port's flows are installed.
//!
//! Invariants:
//! - Only one port keeps an `iface-id`: the transaction that adds a port removes older ones, and a
//!   second transaction removes those that concurrent calls have added.
//! - A failed call removes only what it created itself.
//!
//! Must not: bring up the pod's end before `ovn-installed`.

mod pod;

use std::{
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::{Table, keys, vswitch::Interface};

use crate::{
    Answer, Bandwidth, Error, bandwidth,
    detach::remove_ports,
    error::{Awaited, link_failed},
    host_interface::{NETWORK, WITH, host_interface_name, is_gone, is_of},
    link::{Links, Mac, Reach, Route, open_links, set_ipv6_setting},
    netns::Netns,
    offload::disable_transmit_checksums,
    ovs::{self, LocalOvsdb, State},
    steps::{Steps, Stopwatch},
};

pub use pod::attach_pod;

/// An attachment to make.
#[derive(Clone, Debug, Default)]
pub struct Attach {
    /// Socket of the local `ovsdb-server`.
    pub ovsdb: PathBuf,
    /// File of the pod's network namespace.
    pub netns: PathBuf,
    /// Name of the interface in the pod: `eth0`.
    pub interface: String,
    /// Name of the logical switch port.
    pub iface_id: String,
    /// UID of the pod, which distinguishes it from earlier pods of the same name.
    pub uid: String,
    /// Container ID of the pod's sandbox.
    pub sandbox: String,
    /// Name of the CNI network, which [`collect`](crate::collect) finds the interface by. Empty
    /// outside of CNI.
    pub network: String,
    /// The node's end of the pod's first interface, if this is a secondary interface: both are
    /// detached together. Otherwise empty.
    pub with: String,
    /// Limits for what the pod sends and receives.
    pub bandwidth: Bandwidth,
    /// Time limit for the whole attachment.
    pub patience: Duration,
}

/// A completed attachment.
#[derive(Clone, Debug)]
pub struct Attached {
    /// The node's end of the veth pair.
    pub host_interface: String,
    /// Its Ethernet address.
    pub host_mac: Option<Mac>,
    /// The pod's Ethernet address.
    pub mac: Mac,
    /// The pod's addresses.
    pub addresses: Vec<IpNet>,
    /// The pod's default gateways.
    pub gateways: Vec<IpAddr>,
    /// Gateways of the default routes through this interface. A family is missing if another
    /// interface has its default route.
    pub default_routes: Vec<IpAddr>,
    /// The pod's MTU, in bytes.
    pub mtu: u32,
    /// Names of the pod's secondary interfaces, each with its logical switch port.
    pub further: Vec<(String, String)>,
    /// Duration of each step.
    pub steps: Steps,
}

/// Destinations that are routed through an interface.
#[derive(Clone, Debug)]
pub(crate) enum Destinations {
    /// All, by a default route.
    All,
    /// These networks, without host bits. Used for the node's own interface, and if the pod has its
    /// default route on another one.
    Networks(Vec<IpNet>),
}

/// Attaches a pod's interface and returns its configuration.
///
/// # Errors
/// The step that failed. What this call had created is removed.
pub async fn attach(attach: &Attach) -> Result<Attached, Error> {
    let (attached, _) = attach_with(attach, Destinations::All).await?;
    Ok(attached)
}

/// Like [`attach`], with routes to these destinations. Also returns the answer's value of
/// [`keys::SECONDARY`].
pub(crate) async fn attach_with(
    attach: &Attach,
    destinations: Destinations,
) -> Result<(Attached, String), Error> {
    let host = host_interface_name(&attach.sandbox, &attach.interface);
    let node = open_links()?;
    let mut created = Created::default();
    let outcome = try_attach(attach, destinations, &node, &host, &mut created).await;
    if outcome.is_err() {
        created.remove(attach, &node, &host).await;
    }
    outcome
}

async fn try_attach(
    attach: &Attach,
    destinations: Destinations,
    node: &Links,
    host: &str,
    created: &mut Created,
) -> Result<(Attached, String), Error> {
    let netns = open_netns(&attach.netns)?;
    let mut stopwatch = Stopwatch::start();
    let mut ovsdb = LocalOvsdb::new(&attach.ovsdb, attach.patience);
    let bridge = ovsdb.bridge().await?;
    stopwatch.done("bridge");
    created.is_veth = ensure_veth(node, &netns, attach, host).await?;
    if bridge.datapath_type == "netdev" {
        prepare_for_userspace(&netns, attach, host)?;
    }
    // The node's end is only a port of the bridge. With IPv6 it would send packets of its own to
    // the pod.
    set_ipv6_setting(host, "disable_ipv6", "1")?;
    node.up(host).await?;

    stopwatch.done("veth");
    let (interface, is_new) = ensure_port(&mut ovsdb, attach, host).await?;
    created.is_port = is_new;
    stopwatch.done("port");
    let (answer, secondary) = ovsdb
        .wait_for_row::<Interface, _>(
            interface,
            Awaited::Answer,
            |state| look_for_answer(state, interface, host),
            |state| describe(state, interface),
        )
        .await?;
    stopwatch.done("answer");
    node.set_mtu(host, answer.mtu).await?;
    let host_mac = node.find(host).await?.and_then(|link| link.mac);
    let default_routes = configure(&netns, attach, answer.clone(), destinations).await?;
    stopwatch.done("interface");
    tracing::debug!(port = %attach.iface_id, interface = %host, "attached");
    let attached = Attached {
        host_interface: host.to_owned(),
        host_mac,
        mac: answer.mac,
        addresses: answer.addresses,
        gateways: answer.gateways,
        default_routes,
        mtu: answer.mtu,
        further: answer.further,
        steps: stopwatch.stop(),
    };
    Ok((attached, secondary))
}

/// Creates the veth pair, unless it exists. Returns whether this call created it.
async fn ensure_veth(
    node: &Links,
    netns: &Netns,
    attach: &Attach,
    host: &str,
) -> Result<bool, Error> {
    let name = attach.interface.clone();
    let inside = enter(netns, async move || open_links()?.find(&name).await).await?;
    if let Some(link) = node.find(host).await? {
        if inside.is_some_and(|inside| inside.peer == Some(link.index)) {
            return Ok(false);
        }
        // The pod's end is missing or belongs to another pair: an earlier attempt was interrupted.
        node.delete(host).await?;
    }
    let peer = (&*attach.interface, netns);
    node.add_veth(host, peer, INITIAL_MTU).await?;
    Ok(true)
}

fn set_ipv4_setting(interface: &str, setting: &str, value: &str) -> Result<(), Error> {
    let path = format!("/proc/sys/net/ipv4/conf/{interface}/{setting}");
    let failed = |source| link_failed(format!("{path} = {value}"), interface, source);
    std::fs::write(&path, value).map_err(failed)
}

/// Keeps the node's network stack from answering or routing the packets of a port: with the
/// userspace datapath it receives a copy of each.
pub(crate) fn ignore_copies(host: &str) -> Result<(), Error> {
    for (setting, value) in [("arp_ignore", "8"), ("rp_filter", "1"), ("forwarding", "0")] {
        set_ipv4_setting(host, setting, value)?;
    }
    Ok(())
}

/// Calls [`ignore_copies`], and makes the pod compute checksums itself.
fn prepare_for_userspace(netns: &Netns, attach: &Attach, host: &str) -> Result<(), Error> {
    ignore_copies(host)?;
    let action = "switching off transmit checksums";
    netns
        .run(|| disable_transmit_checksums(&attach.interface))
        .and_then(|result| result)
        .map_err(|source| link_failed(action, &attach.interface, source))
}

/// Adds the port to the integration bridge, unless it exists, and removes ports that are in its way
/// or have lost their interface. Returns the row of the interface, and whether this call created
/// it.
pub(crate) async fn ensure_port(
    ovsdb: &mut LocalOvsdb,
    attach: &Attach,
    host: &str,
) -> Result<(Uuid, bool), Error> {
    ensure_port_with(ovsdb, attach, host, &[]).await
}

/// Like [`ensure_port`]. A new interface also gets these `external_ids`.
pub(crate) async fn ensure_port_with(
    ovsdb: &mut LocalOvsdb,
    attach: &Attach,
    host: &str,
    further: &[(&str, &str)],
) -> Result<(Uuid, bool), Error> {
    let bridge = |state: &State| Some(state.integration_bridge()?.uuid());
    let bridge = ovsdb.wait_for(Awaited::Bridge, bridge).await?;
    let id =
        |interface: &Interface, key| interface.external_ids.get(key).cloned().unwrap_or_default();
    let is_right = |interface: &Interface| {
        interface.name == host
            && id(interface, keys::IFACE_ID) == attach.iface_id
            && id(interface, keys::IFACE_ID_VER) == attach.uid
            && id(interface, keys::SANDBOX) == attach.sandbox
    };
    let wrong = ovsdb.state().ports_where(|interface| {
        !is_right(interface)
            && (interface.name == host
                || id(interface, keys::IFACE_ID) == attach.iface_id
                || is_gone(interface))
    });
    let right = ovsdb.state().ports_where(is_right);
    let right = right.first().and_then(|it| it.interfaces.first().copied());
    let mut operations = Vec::new();
    if !wrong.is_empty() {
        operations.extend(ovs::remove_ports(bridge, &wrong));
    }
    let interface = match right {
        Some(uuid) => uuid,
        None => {
            let mut interface = new_interface(attach, host);
            let further = further.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
            interface.external_ids.extend(further);
            let (port, insertion) = ovs::add_port(bridge, &interface);
            operations.extend(insertion);
            operations.extend(bandwidth::impose(&attach.bandwidth, &port, interface.uuid));
            interface.uuid()
        }
    };
    if !operations.is_empty() {
        ovsdb.transact(operations).await?;
        // Wait for the new row: before it appears, the monitor may also lack older ports.
        let older = ovsdb
            .wait(
                Awaited::Transaction,
                |state| {
                    let is_older = |other: &Interface| {
                        other.uuid() != interface
                            && other.external_ids.get(keys::IFACE_ID) == Some(&attach.iface_id)
                    };
                    let older = || state.ports_where(is_older);
                    Ok(state.interfaces.contains_key(&interface).then(older))
                },
                |_| "no row".to_owned(),
            )
            .await?;
        // Another call may have added a port since the first look. Rows that appear together with
        // this call's row are older than it, so of two concurrent calls the later one keeps its
        // port.
        if !older.is_empty() {
            ovsdb.transact(ovs::remove_ports(bridge, &older)).await?;
        }
    }
    Ok((interface, right.is_none()))
}

fn new_interface(attach: &Attach, host: &str) -> Interface {
    let ids = [
        (keys::IFACE_ID, &attach.iface_id),
        (keys::IFACE_ID_VER, &attach.uid),
        (keys::SANDBOX, &attach.sandbox),
        (NETWORK, &attach.network),
        (WITH, &attach.with),
    ];
    Interface {
        uuid: Uuid::new_v4(),
        name: host.to_owned(),
        external_ids: ids
            .into_iter()
            // A node's own interface has no UID and no network.
            .filter(|(_, value)| !value.is_empty())
            .map(|(key, value)| (key.to_owned(), value.clone()))
            .collect(),
        ..Interface::default()
    }
}

pub(crate) fn look_for_answer(
    state: &State,
    uuid: Uuid,
    host: &str,
) -> Result<Option<(Answer, String)>, Error> {
    let refused = |message: &str| Error::Refused {
        interface: host.to_owned(),
        message: message.to_owned(),
    };
    let Some(row) = state.interfaces.get(&uuid) else {
        return Err(refused(
            "its row was removed during the attachment: the pod was attached again, or deleted",
        ));
    };
    match &row.error {
        Some(message) => Err(refused(message)),
        None => {
            let secondary = row.external_ids.get(keys::SECONDARY).cloned();
            let answer = Answer::read(host, &row.external_ids)?;
            Ok(answer.map(|answer| (answer, secondary.unwrap_or_default())))
        }
    }
}

pub(crate) fn describe(state: &State, uuid: Uuid) -> String {
    state.interfaces.get(&uuid).map_or_else(
        || "no row".to_owned(),
        |row| {
            format!(
                "interface {} with ofport {:?} and external_ids {:?}",
                row.name, row.ofport, row.external_ids
            )
        },
    )
}

async fn configure(
    netns: &Netns,
    attach: &Attach,
    answer: Answer,
    destinations: Destinations,
) -> Result<Vec<IpAddr>, Error> {
    let name = attach.interface.clone();
    enter(netns, async move || {
        let links = open_links()?;
        links.up("lo").await?;
        links.set_mac(&name, answer.mac).await?;
        links.set_mtu(&name, answer.mtu).await?;
        if answer
            .addresses
            .iter()
            .any(|network| network.addr().is_ipv6())
        {
            set_ipv6_setting(&name, "disable_ipv6", "0")?;
        }
        // The controller assigns all addresses, so router advertisements are ignored. Another pod
        // on the switch could send one to add an address or a route. The link-local address is
        // derived from the MAC, because port security expects that.
        set_ipv6_setting(&name, "accept_ra", "0")?;
        set_ipv6_setting(&name, "addr_gen_mode", "0")?;
        // Neighbours may remember another MAC for these addresses, so the kernel announces them
        // when the interface comes up.
        set_ipv4_setting(&name, "arp_notify", "1")?;
        set_ipv6_setting(&name, "ndisc_notify", "1")?;
        links.set_addresses(&name, &answer.addresses).await?;
        links.up(&name).await?;
        let destinations = match destinations {
            Destinations::All if !answer.peers.is_empty() => {
                Destinations::Networks(answer.peers.clone())
            }
            destinations => destinations,
        };
        match destinations {
            Destinations::All => set_default_routes(&links, &name, &answer).await,
            Destinations::Networks(networks) => {
                let routes = routes(&answer.addresses, &answer.gateways, &networks);
                links.set_routes(&name, &routes).await.map(|()| Vec::new())
            }
        }
    })
    .await
}

/// Adds a default route of each family that has none through another interface, and returns their
/// gateways.
async fn set_default_routes(
    links: &Links,
    name: &str,
    answer: &Answer,
) -> Result<Vec<IpAddr>, Error> {
    let own = links.find(name).await?.map(|link| link.index);
    let entries = links.route_entries().await?;
    let is_taken = |gateway: &IpAddr| {
        entries.iter().any(|entry| {
            entry.is_default()
                && entry.to.addr().is_ipv4() == gateway.is_ipv4()
                && Some(entry.interface) != own
        })
    };
    let gateways = answer.gateways.iter().filter(|gateway| !is_taken(gateway));
    let gateways: Vec<IpAddr> = gateways.copied().collect();
    for gateway in &gateways {
        let is_connected = answer
            .addresses
            .iter()
            .any(|network| network.contains(gateway));
        let reach = if is_connected {
            Reach::Connected
        } else {
            Reach::OnLink
        };
        // KubeVirt passes the routes to its guest by DHCP, which cannot express `onlink`.
        if !is_connected && gateway.is_ipv4() {
            links.add_neighbour_route(name, *gateway).await?;
        }
        links.set_default_route(name, *gateway, reach).await?;
    }
    Ok(gateways)
}

/// Returns the routes to networks. Skips a network if the interface has no address or gateway of
/// its family.
pub(crate) fn routes(addresses: &[IpNet], gateways: &[IpAddr], networks: &[IpNet]) -> Vec<Route> {
    let of = |to: &IpNet| {
        let is_of_family = |address: &IpAddr| address.is_ipv4() == to.addr().is_ipv4();
        let addresses = addresses.iter().map(IpNet::addr);
        Some(Route {
            to: *to,
            via: gateways.iter().copied().find(is_of_family)?,
            source: addresses.into_iter().find(is_of_family)?,
        })
    };
    networks.iter().filter_map(of).collect()
}

/// Parts of an attachment that this call has created. It removes them if a later step fails.
#[derive(Default)]
struct Created {
    is_veth: bool,
    is_port: bool,
}

impl Created {
    async fn remove(&self, attach: &Attach, node: &Links, host: &str) {
        if self.is_port {
            let mut ovsdb = LocalOvsdb::new(&attach.ovsdb, REMOVE_TIMEOUT);
            let own = |interface: &Interface| is_of(interface, host, &attach.sandbox);
            if let Err(error) = remove_ports(&mut ovsdb, own).await {
                tracing::warn!(error = %error.with_causes(), interface = %host, "port not removed after a failed attachment; the next attachment on this node removes it");
            }
        }
        if self.is_veth
            && let Err(error) = node.delete(host).await
        {
            tracing::warn!(error = %error.with_causes(), "veth pair not removed after a failed attachment");
        }
    }
}

/// Calls [`Netns::open`] and converts the error.
pub(crate) fn open_netns(path: &Path) -> Result<Netns, Error> {
    Netns::open(path).map_err(|source| Error::Namespace {
        path: path.to_owned(),
        source,
    })
}

pub(crate) async fn enter<T, F>(
    netns: &Netns,
    inside: impl FnOnce() -> F + Send + 'static,
) -> Result<T, Error>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Error>>,
{
    let result: io::Result<Result<T, Error>> = netns.run_async(inside).await;
    result.map_err(|source| Error::Namespace {
        path: netns.path().to_owned(),
        source,
    })?
}

/// MTU of both ends of a veth pair until the controller's answer arrives: the minimum of IPv6.
/// While an interface's MTU is larger than its port's, the controller enforces the port's by flows,
/// which this avoids.
const INITIAL_MTU: u32 = 1280;
const REMOVE_TIMEOUT: Duration = Duration::from_secs(3);
