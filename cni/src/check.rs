//! Checks that a pod's interface is still configured as it was attached.
//!
//! Must not: repair anything.

use std::{net::IpAddr, path::PathBuf, time::Duration};

use ipnet::IpNet;
use weft_schema::{keys, vswitch::Interface};

use crate::{
    Answer, Error,
    attach::{describe, enter, open_netns},
    error::Awaited,
    host_interface::{host_interface_name, is_of},
    link::{Link, Mac, RouteEntry, open_links},
    ovs::LocalOvsdb,
};

/// The interface to check, and its expected configuration.
#[derive(Clone, Debug)]
pub struct Check {
    /// Socket of the local `ovsdb-server`.
    pub ovsdb: PathBuf,
    /// File of the pod's network namespace.
    pub netns: PathBuf,
    /// Name of the interface in the pod: `eth0`.
    pub interface: String,
    /// Name of the logical switch port.
    pub iface_id: String,
    /// Container ID of the pod's sandbox.
    pub sandbox: String,
    /// Expected Ethernet address. `None` accepts any.
    pub mac: Option<Mac>,
    /// Expected addresses. The interface may have more.
    pub addresses: Vec<IpNet>,
    /// Gateways of the expected default routes.
    pub default_routes: Vec<IpAddr>,
    /// Time limit for Open vSwitch to answer and for the port's flows to be installed.
    pub patience: Duration,
}

/// Checks the port on the integration bridge, its flows, and the interface in the pod.
///
/// # Errors
/// The first difference that was found.
pub async fn check(check: &Check) -> Result<(), Error> {
    let host = host_interface_name(&check.sandbox, &check.interface);
    let differs = |what: &str, expected: String, found: String| Error::Unlike {
        interface: format!("{} of {}", check.interface, check.iface_id),
        what: what.to_owned(),
        expected,
        found,
    };
    let mut ovsdb = LocalOvsdb::new(&check.ovsdb, check.patience);
    let own = |interface: &Interface| {
        is_of(interface, &host, &check.sandbox)
            && interface.external_ids.get(keys::IFACE_ID) == Some(&check.iface_id)
    };
    let find = |state: &crate::ovs::State| {
        let ports = state.ports_where(own);
        ports.first()?.interfaces.first().copied()
    };
    // Wait, because a port has no flows for a moment after a restart of the controller or the
    // switch.
    ovsdb
        .wait(
            Awaited::Answer,
            |state| {
                if state.integration_bridge().is_none() {
                    return Ok(None);
                }
                let row = find(state).and_then(|uuid| state.interfaces.get(&uuid));
                let Some(row) = row else {
                    let expected = format!("interface {host} on the integration bridge");
                    return Err(differs("port", expected, "none".to_owned()));
                };
                match &row.error {
                    Some(message) => Err(Error::Refused {
                        interface: host.clone(),
                        message: message.clone(),
                    }),
                    None => Answer::read(&host, &row.external_ids),
                }
            },
            |state| match find(state) {
                Some(uuid) => describe(state, uuid),
                None => "no integration bridge".to_owned(),
            },
        )
        .await?;
    let node_end = open_links()?.find(&host).await?;
    if !node_end.is_some_and(|link| link.is_up) {
        let found = "down or missing".to_owned();
        return Err(differs("node's end", format!("{host} up"), found));
    }
    let netns = open_netns(&check.netns)?;
    let name = check.interface.clone();
    let found = enter(&netns, async move || Found::read(&name).await).await?;
    let Some(pod) = found else {
        let expected = format!("an interface {}", check.interface);
        return Err(differs("pod's end", expected, "none".to_owned()));
    };
    if !pod.link.is_up {
        return Err(differs("state", "up".to_owned(), "down".to_owned()));
    }
    if let Some(mac) = check.mac
        && pod.link.mac != Some(mac)
    {
        let found = pod
            .link
            .mac
            .map_or_else(|| "none".to_owned(), |mac| mac.to_string());
        return Err(differs("Ethernet address", mac.to_string(), found));
    }
    for address in &check.addresses {
        if !pod.addresses.contains(address) {
            let found = format!("{:?}", pod.addresses);
            return Err(differs("address", address.to_string(), found));
        }
    }
    for gateway in &check.default_routes {
        let is_expected = |route: &RouteEntry| route.is_default() && route.via == Some(*gateway);
        if !pod.routes.iter().any(is_expected) {
            let found = pod.routes.iter().filter(|route| route.is_default()).count();
            let found = format!("{found} other default routes through this interface");
            let expected = format!("through {gateway}");
            return Err(differs("default route", expected, found));
        }
    }
    Ok(())
}

/// The actual configuration of the interface in the pod.
struct Found {
    link: Link,
    addresses: Vec<IpNet>,
    routes: Vec<RouteEntry>,
}

impl Found {
    /// Returns `None` if there is no such interface.
    async fn read(name: &str) -> Result<Option<Found>, Error> {
        let links = open_links()?;
        let Some(link) = links.find(name).await? else {
            return Ok(None);
        };
        let addresses = links.addresses().await?.into_iter();
        let mut routes = links.route_entries().await?;
        routes.retain(|route| route.interface == link.index);
        Ok(Some(Found {
            addresses: addresses
                .filter(|(index, _)| *index == link.index)
                .map(|(_, network)| network)
                .collect(),
            routes,
            link,
        }))
    }
}
