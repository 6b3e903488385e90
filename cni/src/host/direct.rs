//! The host's part of the *direct path*: it passes packets between pods from the switch to the
//! node's interface and back, without a tunnel.
//!
//! ```text
//! br-int ── weft1-switch ── weft1          table netdev weft-direct
//!   ingress of weft1           to the MAC that stands for the gateway   to the default gateway
//!                              any other frame                          out of the interface
//!   ingress of the interface   from and to the networks of pods         to weft1
//! ```
//!
//! These packets bypass the host's routes, connection tracking and other tables. The switch sets
//! the MAC of a node in the same subnet, which the controller has read from that node's database.
//!
//! Must not: depend on another node.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::internal::direct::{GATEWAY, GATEWAY_MAC, NEIGHBOURS, OFPORT};
use weft_schema::internal::holder::UPLINKS;
use weft_schema::vswitch::Interface;

use super::bridge::add_port;
use super::firewall::{self, nft};
use crate::detach::remove_ports;
use crate::link::{Link, Mac, open_links, set_ipv6_setting};
use crate::netns::Netns;
use crate::ovs::LocalOvsdb;
use crate::setup::uplink;
use crate::{Error, problems};

/// The direct path of a node.
#[derive(Debug)]
pub(super) struct DirectPath {
    /// The interface with the tunnel address.
    link: Link,
    mac: Mac,
    subnet: IpNet,
    /// The default gateways on that interface, at most one of each family.
    gateways: Vec<IpAddr>,
}

impl DirectPath {
    /// Creates or repairs the path for packets within the networks `pods`. `own` is the node's
    /// tunnel address.
    pub(super) async fn create(
        ovsdb: &mut LocalOvsdb,
        netns: &Netns,
        own: IpAddr,
        pods: &[IpNet],
    ) -> Result<DirectPath, Error> {
        let path = DirectPath::find(own).await?;
        let links = open_links()?;
        if links.find(INTERFACE).await?.is_none() {
            let (peer, mtu) = ((PEER, netns), path.link.mtu);
            links.add_veth(INTERFACE, peer, mtu).await?;
        }
        for end in [INTERFACE, PEER] {
            set_ipv6_setting(end, "disable_ipv6", "1")?;
            links.set_mtu(end, path.link.mtu).await?;
            links.up(end).await?;
        }
        nft(CREATION, &(deletion() + &path.table(pods))).await?;
        add_port(ovsdb, peer()).await?;
        Ok(path)
    }

    /// Returns the entries for `external_ids:weft-uplinks`, from which the controller learns of the
    /// path: `SUBNET MAC neighbours`, and `0.0.0.0/0 MAC gateway` or the like for each gateway.
    pub(super) fn record(&self) -> String {
        let mut text = format!("{} {} {NEIGHBOURS}", self.subnet, self.mac);
        for gateway in &self.gateways {
            let all = if gateway.is_ipv4() {
                "0.0.0.0/0"
            } else {
                "::/0"
            };
            text += &format!(",{all} {} {GATEWAY}", self.mac);
        }
        text
    }

    async fn find(own: IpAddr) -> Result<DirectPath, Error> {
        let (links, link) = (open_links()?, uplink(own).await?);
        let mut addresses = links.addresses().await?.into_iter();
        let subnet = addresses.find(|(_, it)| it.addr() == own);
        let (_, subnet) = subnet.ok_or(Error::NoSuchAddress { address: own })?;
        // The name goes into rules, between quotes.
        let is_usable = |mac: &Mac| *mac != Mac([0; 6]) && firewall::is_quotable(&link.name);
        let mac = link.mac.filter(is_usable).ok_or_else(|| Error::Firewall {
            what: CREATION,
            message: format!("{} is no Ethernet interface", link.name),
        })?;
        let mut routes = links.route_entries().await?;
        routes.retain(|it| it.is_default() && it.interface == link.index);
        let gateways = [true, false].into_iter().filter_map(|is_ipv4| {
            let mut gateways = routes.iter().filter_map(|it| it.via);
            gateways.find(|it| it.is_ipv4() == is_ipv4)
        });
        Ok(DirectPath {
            gateways: gateways.collect(),
            subnet: subnet.trunc(),
            link,
            mac,
        })
    }

    fn table(&self, pods: &[IpNet]) -> String {
        let (name, mac, marker) = (&self.link.name, self.mac, Mac(GATEWAY_MAC));
        let (mut incoming, mut routed) = (String::new(), String::new());
        for (family, set) in firewall::sets(pods) {
            // With `ether type`, the frames of a VLAN on this interface do not match.
            incoming += &format!(
                "        ether daddr {mac} ether type {family} {family} saddr {set} {family} daddr {set} fwd to \"{INTERFACE}\"\n"
            );
        }
        for gateway in &self.gateways {
            let family = firewall::family_of(*gateway);
            routed += &format!(
                "        ether daddr {marker} ether type {family} fwd {family} to {gateway} device \"{name}\"\n"
            );
        }
        format!(
            r#"table netdev {TABLE} {{
    chain incoming {{
        type filter hook ingress device "{name}" priority filter; policy accept;
{incoming}    }}
    chain outgoing {{
        type filter hook ingress device "{INTERFACE}" priority filter; policy drop;
{routed}        ether saddr {mac} fwd to "{name}"
    }}
}}
"#
        )
    }
}

/// Removes the path, if there is one. The switch must not use it any more.
pub(super) async fn remove(ovsdb: &mut LocalOvsdb) -> Result<(), Error> {
    // After a reboot, the port exists without its interface.
    let released = remove_ports(ovsdb, |it| it.name == PEER).await;
    let links = open_links()?;
    if links.find(INTERFACE).await?.is_some() {
        // A kernel without this family of tables has nothing to delete.
        let _deleted = nft("removal of the table of the direct path", &deletion()).await;
        links.delete(INTERFACE).await?;
    }
    released.map(drop)
}

/// Like [`remove`], and also removes the record. Open vSwitch need not answer.
pub(super) async fn uninstall(ovsdb: &Path, patience: Duration) -> Result<(), Error> {
    let links = open_links()?;
    if links.find(INTERFACE).await?.is_none() {
        return Ok(());
    }
    let mut ovsdb = LocalOvsdb::new(ovsdb, patience);
    let forgotten = problems::set_external_id(&mut ovsdb, UPLINKS, None).await;
    if let Err(error) = forgotten.and(remove(&mut ovsdb).await) {
        tracing::warn!(error = %error.with_causes(), interface = PEER, "port not removed");
    }
    links.delete(INTERFACE).await
}

fn peer() -> Interface {
    Interface {
        uuid: Uuid::new_v4(),
        name: PEER.to_owned(),
        ofport_request: Some(OFPORT.into()),
        ..Interface::default()
    }
}

fn deletion() -> String {
    format!("table netdev {TABLE}\ndelete table netdev {TABLE}\n")
}

/// The host's end of the veth pair. It has no address.
const INTERFACE: &str = "weft1";
/// The switch's end.
const PEER: &str = "weft1-switch";
const TABLE: &str = "weft-direct";
const CREATION: &str = "creation of the table of the direct path";
