//! Covers the pods of another pod network: their packets then pass the node's switch, and continue
//! where they were (docs/design/policy-only.md).
//!
//! ```text
//!   pod ══ veth ── filters ── the other network's bridge or routes
//!                     ⇅
//!                  free end ══ the pod's port on br-int
//! ```
//!
//! The *veth* is the other network's interface on the node. weft adds a veth pair, whose *free end*
//! has the veth and the pod's addresses in its alias. So a release needs no Open vSwitch.
//!
//! Invariants:
//! - No interface of the other network moves, or changes its settings.
//! - Every function can be repeated.

mod connections;
mod filters;
pub(crate) mod network;
mod programs;
pub(crate) mod result;
pub(crate) mod running;

use std::{net::IpAddr, path::Path, time::Duration};

use weft_schema::internal::cover::{REPORT, Report};
use weft_schema::vswitch::Interface;

use self::filters::Filters;
pub(crate) use self::filters::check_kernel;
use crate::{
    Answer, Attach, Error,
    attach::{describe, ensure_port_with, ignore_copies, look_for_answer},
    detach::{await_generation, remove_ports},
    error::{Awaited, link_failed},
    host_interface_name,
    link::{Link, Links, open_links, set_ipv6_setting},
    netns::Netns,
    offload::disable_transmit_checksums,
    ovs::{LocalOvsdb, State},
};

/// A pod of the other network.
#[derive(Clone, Debug)]
pub(crate) struct Pod {
    pub(crate) veth: Link,
    pub(crate) report: Report,
    /// True if its containers have started. It then keeps its network until its flows exist, and
    /// its connections afterwards. A new pod is cut off until then.
    pub(crate) is_running: bool,
}

/// Covers a pod, unless it is covered. Of `attach`, the namespace and the limits are not used.
///
/// # Errors
/// The step that failed. A running pod is then as it was before.
pub(crate) async fn cover(attach: &Attach, pod: &Pod) -> Result<(), Error> {
    let links = open_links()?;
    let pair = Pair::of(&attach.sandbox, &attach.interface);
    let mut ovsdb = LocalOvsdb::new(&attach.ovsdb, attach.patience);
    if is_covered(&mut ovsdb, &links, &pair, &pod.veth).await? {
        return Ok(());
    }
    let outcome = try_cover(ovsdb, &links, attach, &pair, pod).await;
    // A new pod stays cut off until the caller has removed its veth.
    if outcome.is_err()
        && pod.is_running
        && let Err(error) = release_where(&attach.ovsdb, |name, _| name == pair.free).await
    {
        tracing::warn!(error = %error.with_causes(), "not released after a failed attempt");
    }
    outcome
}

async fn try_cover(
    mut ovsdb: LocalOvsdb,
    links: &Links,
    attach: &Attach,
    pair: &Pair,
    pod: &Pod,
) -> Result<(), Error> {
    let free = pair.create(links, pod).await?;
    let mut filters = Filters::load(&pod.veth, &free)?;
    if !pod.is_running {
        filters.hold(links).await?;
    }
    let is_userspace = ovsdb.bridge().await?.datapath_type == "netdev";
    if is_userspace {
        ignore_copies(&pair.port)?;
        // The kernel then completes checksums, and cuts segments, before the switch reads them.
        disable_transmit_checksums(&pair.free)
            .map_err(|source| link_failed("switching off checksums", &pair.free, source))?;
    }
    let report = pod.report.to_string();
    let (row, _) = ensure_port_with(&mut ovsdb, attach, &pair.port, &[(REPORT, &report)]).await?;
    // The port's row may still have the addresses of an earlier sandbox, or of the pod's status.
    let is_own = |(answer, _): &(Answer, _)| {
        let addresses = answer.addresses.iter().map(ipnet::IpNet::addr);
        answer.mac.0 == pod.report.mac && addresses.eq(pod.report.addresses.iter().copied())
    };
    let look = |state: &State| {
        let answer = look_for_answer(state, row, &pair.port)?.filter(is_own);
        Ok(answer.and_then(|_| u16::try_from(state.interfaces.get(&row)?.ofport?).ok()))
    };
    let seen = |state: &_| describe(state, row);
    let zone = ovsdb.wait_for_row::<Interface, _>(row, Awaited::Answer, look, seen);
    let zone = zone.await?;

    let mut own = Vec::new();
    if pod.is_running {
        own.extend(links.addresses().await?.iter().map(|it| it.1.addr()));
        // No `await` follows, so the work for other pods does not prolong the hold.
        filters.hold(links).await?;
    }
    filters.attach()?;
    if pod.is_running && !is_userspace {
        note_lost(connections::to_switch(&pod.report.addresses, zone, &own));
    }
    filters.resume()
}

/// Checks that a pod is still covered.
pub(crate) async fn check(
    ovsdb: &mut LocalOvsdb,
    sandbox: &str,
    interface: &str,
    veth: &Link,
) -> Result<(), Error> {
    match is_covered(ovsdb, &open_links()?, &Pair::of(sandbox, interface), veth).await? {
        true => Ok(()),
        false => Err(Error::Unlike {
            interface: veth.name.clone(),
            what: "its way through the switch".to_owned(),
            expected: "weft's filters, interfaces and port".to_owned(),
            found: "not all of them".to_owned(),
        }),
    }
}

async fn is_covered(
    ovsdb: &mut LocalOvsdb,
    links: &Links,
    pair: &Pair,
    veth: &Link,
) -> Result<bool, Error> {
    if links.find(&pair.free).await?.is_none() || !filters::are_complete(links, veth).await? {
        return Ok(false);
    }
    ovsdb.root().await?;
    let ports = ovsdb.state().ports_where(|it| it.name == pair.port);
    Ok(!ports.is_empty())
}

/// Returns all pods of the node to the other network, and removes their ports.
pub(crate) async fn release_all(ovsdb: &Path) -> Result<(), Error> {
    release_where(ovsdb, |_, _| true).await
}

/// Removes the ports of all pods that have ended, also without weft's plugin. CRI-O ends a pod by
/// the configuration that has started it.
pub(crate) async fn collect(ovsdb: &Path) -> Result<(), Error> {
    release_where(ovsdb, |_, veth| veth.is_none()).await
}

/// `is_wanted` gets the name of a free end, and its veth if that exists.
async fn release_where(
    ovsdb: &Path,
    is_wanted: impl Fn(&str, Option<&Link>) -> bool,
) -> Result<(), Error> {
    let links = open_links()?;
    // In this order, so that the veth of a pod that starts meanwhile does not seem to be missing.
    let (aliases, all) = (links.aliases().await?, links.list().await?);
    let (mut released, mut outcome) = (Vec::new(), Ok(()));
    for (free, alias) in aliases {
        let (Some(pair), Some((index, addresses))) = (Pair::with(&free), read_alias(&alias)) else {
            continue;
        };
        let veth = all.iter().find(|it| it.index == index);
        if !is_wanted(&free, veth) {
            continue;
        }
        let hand_over = || note_lost(connections::to_host(&addresses));
        if let Some(veth) = veth
            && let Err(error) = filters::remove(&links, veth, hand_over).await
            // The pod may have ended meanwhile.
            && links.find(&veth.name).await?.is_some()
        {
            outcome = outcome.and(Err(error));
        } else {
            released.push(pair);
        }
    }
    if released.is_empty() {
        return outcome;
    }
    // The ports first: ovs-vswitchd logs warnings about a port without a device.
    let is_released = |it: &Interface| released.iter().any(|pair| pair.port == it.name);
    let removal = async {
        let mut ovsdb = LocalOvsdb::new(ovsdb, PATIENCE);
        remove_ports(&mut ovsdb, is_released).await?;
        // The plugin of another pod may just have removed some of the rows.
        let root = ovsdb.root().await?;
        await_generation(&mut ovsdb, &root, root.next_cfg).await
    };
    if let Err(error) = removal.await {
        tracing::warn!(error = %error.with_causes(), "ports not removed; the next pod on this node removes them");
    }
    for pair in released {
        outcome = outcome.and(links.delete(&pair.free).await);
    }
    outcome
}

fn note_lost(outcome: std::io::Result<()>) {
    if let Err(error) = outcome {
        tracing::warn!(%error, "open connections of a pod may be reset");
    }
}

/// The names of the veth pair that weft adds.
struct Pair {
    port: String,
    free: String,
}

impl Pair {
    fn of(sandbox: &str, interface: &str) -> Pair {
        let port = host_interface_name(sandbox, interface);
        Pair {
            free: format!("{port}{FREE}"),
            port,
        }
    }

    fn with(free: &str) -> Option<Pair> {
        let port = free
            .strip_suffix(FREE)
            .filter(|it| it.starts_with("weft"))?;
        Some(Pair {
            port: port.to_owned(),
            free: free.to_owned(),
        })
    }

    /// Creates the pair, unless an interrupted attempt has. Returns its free end.
    async fn create(&self, links: &Links, pod: &Pod) -> Result<Link, Error> {
        if links.find(&self.free).await?.is_none() {
            let here = Netns::current().map_err(|it| link_failed("creation", &self.port, it))?;
            links
                .add_veth(&self.port, (&self.free, &here), pod.veth.mtu)
                .await?;
        }
        let addresses = pod.report.addresses.iter().map(|it| format!(" {it}"));
        let alias = format!("{ALIAS}{}{}", pod.veth.index, String::from_iter(addresses));
        links.set_alias(&self.free, &alias).await?;
        for end in [&self.port, &self.free] {
            // With IPv6, an end would send packets of its own.
            set_ipv6_setting(end, "disable_ipv6", "1")?;
            links.up(end).await?;
        }
        links.get(&self.free).await
    }
}

/// Returns the index of the veth, and the addresses of its pod.
fn read_alias(alias: &str) -> Option<(u32, Vec<IpAddr>)> {
    let mut words = alias.strip_prefix(ALIAS)?.split(' ');
    let index = words.next()?.parse().ok()?;
    Some((index, words.filter_map(|it| it.parse().ok()).collect()))
}

/// The name of a free end is that of its port, and this.
const FREE: &str = "f";
const ALIAS: &str = "weft covers interface ";
/// Time limit for the removal of ports. Short, so that a pod can end without Open vSwitch.
const PATIENCE: Duration = Duration::from_secs(5);
