//! The host side of a node: an interface into the cluster's network, routes, kernel settings and
//! one packet filter table.
//!
//! ```text
//! pods, services ◀── br-int ── weftXXXXXXXXXX ── weft0 ── routes: cluster, services, join, 169.254.77.2 and .3
//!                                                         └─ nftables `inet weft`, kernel settings
//! ```
//!
//! Packets to node ports go to 169.254.77.2. If the endpoint of a Service is outside the cluster,
//! the host's own requests to it come back from 169.254.77.3.
//!
//! `weft0` is attached like a pod's interface: its name is written to the local OVSDB, and the
//! controller answers with addresses. Open vSwitch does the load balancing, so the host side is
//! static: it does not change with Services, and needs no running process.
//!
//! *Pools* are the networks of load balancer addresses. Their packets take a *detour* through the
//! switch before the node's own routes apply (`link/detour.rs`). The *record of uplinks* is
//! `external_ids:weft-uplinks` in the local OVSDB. From it the controller learns which interface
//! reaches each pool (`host/uplinks.rs`), and other facts about the host.
//!
//! Invariants:
//! - A second set-up changes nothing, and the removal restores the node's previous state.
//! - No route of another program is removed or replaced.
//! - Packets for the cluster's networks do not follow the default route, even without `weft0`.
//!   After a boot that holds from the set-up or the first pod on.
//!
//! Must not: depend on a Service, a pod or another node.

mod bridge;
mod carriers;
mod direct;
mod firewall;
mod overlaps;
mod pool_checks;
mod ports;
mod settings;
mod upcalls;
mod uplinks;

use std::{net::IpAddr, ops::RangeInclusive, path::PathBuf, time::Duration};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use weft_schema::internal::holder::{
    BLOCKED, CURRENT_ADDRESSES, OWN_ADDRESS, OWN_ADDRESSES_MAX, UPLINKS,
};
use weft_schema::internal::settings::{Blocked, Encapsulation};
use weft_schema::internal::vxlan;
use weft_schema::{host_ports, service};

use crate::{
    Attach, Attached, Detach, Error,
    attach::{Destinations, attach_with, open_netns, routes},
    detach::{detach, remove_ports},
    host_interface::is_gone,
    link::{Detour, Mac, Marked, open_links},
    netns::Netns,
    ovs::LocalOvsdb,
    problems,
};

use direct::DirectPath;
pub(crate) use firewall::migration::OldNetwork;
use overlaps::Underlay;
pub(crate) use ports::is_listening;
use uplinks::Uplinks;

/// Configuration of a node's host side.
#[derive(Clone, Debug)]
pub struct HostSetup {
    /// Socket of the local `ovsdb-server`.
    pub ovsdb: PathBuf,
    /// The node's name.
    pub node: String,
    /// Networks of the pods' addresses.
    pub cluster_cidrs: Vec<IpNet>,
    /// Networks of the hosts' addresses.
    pub join_cidrs: Vec<IpNet>,
    /// Networks of the Services' addresses: cluster addresses, and pools of load balancer
    /// addresses.
    pub service_cidrs: Vec<IpNet>,
    /// Range of node ports. Ports of the node's own programs in this range stay theirs.
    pub node_ports: RangeInclusive<u16>,
    /// File that records the original kernel settings. It must not survive a reboot, since the
    /// settings do not either.
    pub record: PathBuf,
    /// Time limit for the attachment of `weft0`.
    pub patience: Duration,
}

impl HostSetup {
    /// Returns all networks that are routed to `weft0`.
    pub(crate) fn networks(&self) -> Vec<IpNet> {
        let fixed = [service::NODE_PORTS, service::MASQUERADE];
        let fixed = fixed.map(|(ipv4, ipv6)| [IpAddr::V4(ipv4).into(), IpAddr::V6(ipv6).into()]);
        let (pods, hosts) = (&self.cluster_cidrs[..], &self.join_cidrs[..]);
        trunc([pods, hosts, &self.service_cidrs, fixed.as_flattened()].concat())
    }
}

/// Further settings of a host side, which only the program has.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostOptions {
    /// The node's tunnel address.
    pub tunnel: Option<IpAddr>,
    /// The networks of load balancers among [`HostSetup::service_cidrs`]. Services get the packets
    /// for these even if the node has the address itself.
    pub external_cidrs: Vec<IpNet>,
    /// The pod network that weft is replacing. `None` without a migration.
    pub old: Option<OldNetwork>,
    /// The way in which packets between pods cross nodes. `None` needs the tunnel address.
    pub encapsulation: Encapsulation,
    /// Destinations that pods must not reach.
    pub blocked: Vec<Blocked>,
}

impl HostOptions {
    /// Returns the networks that the main table routes to `weft0`. Those of load balancers take a
    /// [`Detour`] instead.
    fn routed(&self, setup: &HostSetup) -> Vec<IpNet> {
        let (mut networks, pools) = (setup.networks(), trunc(self.external_cidrs.clone()));
        networks.retain(|network| !pools.contains(network));
        networks
    }

    /// Returns the networks that are unreachable without `weft0`. During a migration kube-proxy
    /// serves the host, and a program needs a route to a Service before it can connect.
    pub(crate) fn guarded(&self, setup: &HostSetup) -> Vec<IpNet> {
        let mut networks = self.routed(setup);
        if self.old.is_some() {
            let services = trunc(setup.service_cidrs.clone());
            networks.retain(|network| !services.contains(network));
        }
        networks
    }
}

/// A host side to remove.
#[derive(Clone, Debug)]
pub struct HostUninstall {
    /// Socket of the local `ovsdb-server`.
    pub ovsdb: PathBuf,
    /// The same file as [`HostSetup::record`].
    pub record: PathBuf,
    /// Time limit for the local OVSDB.
    pub patience: Duration,
}

/// Creates or repairs the host side, and returns the configuration of `weft0`. Runs in the network
/// namespace of the node.
///
/// # Errors
/// The step that failed. The earlier steps stay, and another call completes the rest.
pub async fn set_up_host(setup: &HostSetup) -> Result<Attached, Error> {
    set_up_host_with(setup, &HostOptions::default()).await
}

/// Like [`set_up_host`], with further settings.
pub(crate) async fn set_up_host_with(
    setup: &HostSetup,
    options: &HostOptions,
) -> Result<Attached, Error> {
    let underlay = Underlay::read(options.tunnel).await?;
    let overlap = underlay.check(setup)?;
    open_links()?
        .set_unreachable(&options.guarded(setup))
        .await?;
    let external = trunc(options.external_cidrs.clone());
    let pools = underlay.detour(&external, &setup.service_cidrs);
    // The filter first, so that it exists before weft0 can receive a packet.
    set_up_filter(setup, options, &underlay, &pools).await?;
    settings::apply(&setup.record)?;
    if let Err(error) = settings::size_connections(&setup.record) {
        tracing::warn!(error = %error.with_causes(), "the table of connections keeps its size");
    }
    let netns = open_netns(NETNS.as_ref())?;
    let what = Attach {
        ovsdb: setup.ovsdb.clone(),
        netns: netns.path().to_owned(),
        interface: INTERFACE.to_owned(),
        iface_id: service::host_port(&setup.node),
        uid: String::new(),
        sandbox: SANDBOX.to_owned(),
        patience: setup.patience,
        ..Attach::default()
    };
    let uplinks = Uplinks::find(&underlay, &external).await?;
    let direct = set_up_direct_path(setup, options, &netns).await?;
    // The filter exists by now, so other nodes may accept VXLAN from this one.
    let is_vxlan = options.encapsulation == Encapsulation::Vxlan;
    let crossing = direct.or(is_vxlan.then(|| vxlan::ENTRY.to_owned()));
    let facts = Vec::from_iter(crossing.into_iter().chain(host_facts(options, &pools)));
    update_database(setup, overlap, record(uplinks.record(), &facts)).await?;
    // Before the main table loses the routes of pools that an earlier version has put there.
    open_links()?
        .set_detour(DIVERTED.table, INTERFACE, &pools)
        .await?;
    let (attached, _) = attach_with(&what, Destinations::Networks(options.routed(setup))).await?;
    settings::apply_to_interface(INTERFACE, &external)?;
    let everything = [Ipv4Net::default().into(), Ipv6Net::default().into()];
    for (marked, networks) in [(DIVERTED, &external[..]), (STRAYS, &everything)] {
        let routes = routes(&attached.addresses, &attached.gateways, networks);
        open_links()?.divert(marked, INTERFACE, &routes).await?;
    }
    route_answers(&attached).await?;
    let mut ovsdb = LocalOvsdb::new(&setup.ovsdb, setup.patience);
    let tunnel = if is_vxlan { "vxlan" } else { "geneve" };
    carriers::set(&mut ovsdb, &underlay.apart(&external), tunnel).await?;
    if let Err(error) = uplinks.apply(&setup.record).await {
        tracing::warn!(error = %error.with_causes(), "this node can hold no address of a load balancer; that needs the kernel modules nft_dup_netdev and nft_fwd_netdev");
        problems::set_external_id(&mut ovsdb, UPLINKS, record(None, &facts)).await?;
    }
    if let Err(error) = pool_checks::add(&external, &uplinks, &underlay).await {
        tracing::warn!(error = %error.with_causes(), "probes will not notice if this node loses the routes of pools");
    }
    upcalls::check(&attached.gateways).await?;
    tracing::info!(node = %setup.node, addresses = ?attached.addresses, "host side set up");
    Ok(attached)
}

/// Returns the entries about the host itself for the record of uplinks. Only egress addresses need
/// the node's further addresses, and they are among the pools.
fn host_facts(options: &HostOptions, pools: &Detour) -> impl Iterator<Item = String> {
    let is_needed = |it: &&IpAddr| !pools.networks.is_empty() && Some(**it) != options.tunnel;
    let own = pools.own.iter().filter(is_needed).take(OWN_ADDRESSES_MAX);
    let blocked = options.blocked.iter().map(|it| format!("{BLOCKED} {it}"));
    own.map(|it| format!("{OWN_ADDRESS} {it}")).chain(blocked)
}

/// Returns the value of [`UPLINKS`]. `None` without entries.
fn record(uplinks: Option<String>, others: &[String]) -> Option<String> {
    Some([uplinks.as_slice(), others].concat().join(",")).filter(|it| !it.is_empty())
}

async fn set_up_filter(
    setup: &HostSetup,
    options: &HostOptions,
    underlay: &Underlay,
    pools: &Detour,
) -> Result<(), Error> {
    let own: Vec<IpNet> = trunc([&setup.cluster_cidrs[..], &setup.join_cidrs].concat());
    let kept = ports::kept(&setup.node_ports);
    if !kept.is_empty() {
        let (range, ports) = (&setup.node_ports, host_ports::text(&kept));
        tracing::warn!(
            "node ports {}-{}: this node keeps {ports} for its own programs, so no Service is reached there",
            range.start(),
            range.end()
        );
    }
    // During a migration, kube-proxy serves the clients outside.
    let uplinks = options.old.is_none().then(|| underlay.uplinks());
    let rules = firewall::Rules {
        own: &own,
        node_ports: &setup.node_ports,
        kept: &kept,
        answers: ANSWERS.mark,
        pools,
        diverted: DIVERTED.mark,
        strays: (&uplinks.unwrap_or_default(), STRAYS.mark),
        encapsulation: options.encapsulation,
        pods: &setup.cluster_cidrs,
        services: &setup.service_cidrs,
        join: &setup.join_cidrs,
        blocked: &options.blocked,
        old: options.old.as_ref(),
    };
    firewall::apply(&rules).await
}

/// Creates or removes the path without a tunnel (`host/direct.rs`), and returns its entries for the
/// record of uplinks. If the node cannot have one, it keeps its tunnels and reports a problem.
async fn set_up_direct_path(
    setup: &HostSetup,
    options: &HostOptions,
    netns: &Netns,
) -> Result<Option<String>, Error> {
    let mut ovsdb = LocalOvsdb::new(&setup.ovsdb, setup.patience);
    let (mut record, mut problem) = (None, None);
    if let Some(own) = options
        .tunnel
        .filter(|_| options.encapsulation == Encapsulation::None)
    {
        match DirectPath::create(&mut ovsdb, netns, own, &setup.cluster_cidrs).await {
            Ok(path) => record = Some(path.record()),
            Err(Error::Firewall { message, .. }) => {
                problem = Some(format!(
                    "its pods keep their tunnels, because `encapsulation: none` needs Ethernet and the kernel module nft_fwd_netdev: {message}"
                ));
            }
            Err(error) => return Err(error),
        }
    }
    if record.is_none() {
        direct::remove(&mut ovsdb).await?;
    }
    problems::report(&mut ovsdb, problems::ENCAPSULATION, problem).await?;
    Ok(record)
}

/// Routes answers back through weft0 if the request came through it with a client's own address.
/// Only the load balancer behind weft0 can translate them back.
async fn route_answers(attached: &Attached) -> Result<(), Error> {
    let links = open_links()?;
    let (ipv4, ipv6) = service::ANSWERS;
    for gateway in [IpAddr::V4(ipv4), IpAddr::V6(ipv6)] {
        let mut own = attached.addresses.iter();
        if own.any(|own| own.addr().is_ipv4() == gateway.is_ipv4()) {
            let gateway = (gateway, Mac(service::ANSWERS_MAC));
            links.route_marked(ANSWERS, INTERFACE, gateway).await?;
        }
    }
    Ok(())
}

/// Reports an overlap of networks and the uplinks, and removes ports without an interface on this
/// node.
///
/// Such ports remain after a reboot, because the database survives it and interfaces do not. They
/// would block new ports of the same name, and Open vSwitch would log an error for each.
async fn update_database(
    setup: &HostSetup,
    overlap: Option<String>,
    uplinks: Option<String>,
) -> Result<(), Error> {
    let mut ovsdb = LocalOvsdb::new(&setup.ovsdb, setup.patience);
    problems::report(&mut ovsdb, problems::NETWORKS, overlap).await?;
    problems::set_external_id(&mut ovsdb, UPLINKS, uplinks).await?;
    // The node may have no Open vSwitch pod any more. Otherwise the pod writes the key again.
    problems::set_external_id(&mut ovsdb, CURRENT_ADDRESSES, None).await?;
    let removed = remove_ports(&mut ovsdb, is_gone).await?;
    if !removed.is_empty() {
        tracing::info!(ports = removed.len(), "removed ports without an interface");
    }
    Ok(())
}

/// Removes what [`set_up_host`] created: interface, routes, filter and settings. Tries every step,
/// and ignores what does not exist.
///
/// # Errors
/// The first step that failed.
pub async fn uninstall_host(uninstall: &HostUninstall) -> Result<(), Error> {
    let what = Detach {
        ovsdb: uninstall.ovsdb.clone(),
        interface: INTERFACE.to_owned(),
        sandbox: SANDBOX.to_owned(),
        patience: uninstall.patience,
    };
    // The filter last, so that it drops packets for as long as weft0 exists.
    let detached = detach(&what).await;
    let closed = direct::uninstall(&uninstall.ovsdb, uninstall.patience).await;
    let mut ovsdb = LocalOvsdb::new(&uninstall.ovsdb, uninstall.patience);
    if let Err(error) = carriers::set(&mut ovsdb, &[], "").await {
        tracing::debug!(%error, "ports that show links stay until the bridge is removed");
    }
    let unlinked = Uplinks::default().apply(&uninstall.record).await;
    let restored = settings::restore(&uninstall.record);
    let unrouted = remove_routing().await;
    let removed = firewall::remove().await;
    detached
        .and(closed)
        .and(unlinked)
        .and(restored)
        .and(unrouted)
        .and(removed)
}

/// Removes the rules and routes that do not disappear with `weft0`.
async fn remove_routing() -> Result<(), Error> {
    let links = open_links()?;
    let answers = links.remove_marked_rules(ANSWERS).await;
    let diverted = links.remove_diversion(DIVERTED).await;
    let diverted = diverted.and(links.remove_diversion(STRAYS).await);
    let none = Detour::default();
    let detour = links.set_detour(DIVERTED.table, INTERFACE, &none).await;
    let unreachable = links.set_unreachable(&[]).await;
    answers.and(diverted).and(detour).and(unreachable)
}

fn trunc(networks: Vec<IpNet>) -> Vec<IpNet> {
    let mut networks: Vec<IpNet> = networks.iter().map(IpNet::trunc).collect();
    networks.sort();
    networks.dedup();
    networks
}

/// Name of the host's interface into the cluster's network.
pub const INTERFACE: &str = "weft0";
/// Answers to clients outside the cluster that kept their own address. The packet filter marks
/// them.
const ANSWERS: Marked = Marked {
    mark: 0x7765_6674,
    table: 177,
    priority: 177,
};
/// Packets to a load balancer address that the node has itself. The packet filter marks them.
/// The first packet of a connection carries the mark through all NAT chains. So it has no bit by
/// which others ask for a masquerade: 0x2000 of the plugin `portmap`, or 0x4000 of kube-proxy.
const DIVERTED: Marked = Marked {
    mark: 0x76,
    table: 178,
    priority: 0,
};
/// Packets that another load balancer has sent to this node. The packet filter marks them.
const STRAYS: Marked = Marked {
    mark: 0x75,
    table: 180,
    priority: 180,
};
/// Used where a pod's interface has a container ID.
const SANDBOX: &str = "host";
/// The network namespace of the calling thread.
const NETNS: &str = "/proc/thread-self/ns/net";
