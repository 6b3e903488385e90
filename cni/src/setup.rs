//! The one-time set-up of a node: writes the settings that a controller needs into the local OVSDB.
//!
//! These are the keys that OVN's documentation requires, so a node that is set up for OVN already
//! has them. One more key is weft's own: the MTU of the interface with the tunnel address, from
//! which the pods' MTU is derived.
//!
//! Must not: create or change a bridge. The controller does that.

use std::{net::IpAddr, path::PathBuf, time::Duration};

use weft_schema::{Table, keys};

use crate::{
    Error,
    link::{Link, open_links},
    ovs::LocalOvsdb,
};

/// Settings of a node.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Socket of the local `ovsdb-server`.
    pub ovsdb: PathBuf,
    /// The node's name, `system-id`.
    pub system_id: String,
    /// Address that other nodes send tunnel packets to. An interface of this node must have it.
    pub encap_ip: IpAddr,
    /// Type of the integration bridge's datapath: `system` or `netdev`. `None` uses Open vSwitch's
    /// default, the kernel's.
    pub datapath_type: Option<String>,
    /// Maximum length of packets to other nodes, in bytes. Limited to the MTU of the interface with
    /// the tunnel address, which `None` uses.
    pub mtu: Option<u16>,
    /// Time limit for the local OVSDB.
    pub patience: Duration,
}

/// Writes the node's settings to `Open_vSwitch.external_ids`, if they differ. Runs in the network
/// namespace of the node.
///
/// # Errors
/// No interface has the tunnel address, or the local OVSDB does not answer in time.
pub async fn setup(setup: &Setup) -> Result<(), Error> {
    let interface = uplink(setup.encap_ip).await?.mtu;
    let mtu = setup.mtu.map_or(interface, |mtu| interface.min(mtu.into()));
    let mut ovsdb = LocalOvsdb::new(&setup.ovsdb, setup.patience);
    let old = ovsdb.root().await?;
    let mut new = old.clone();
    let mut put = |key: &str, value: String| new.external_ids.insert(key.to_owned(), value);
    put(keys::SYSTEM_ID, setup.system_id.clone());
    put(keys::OVN_ENCAP_IP, setup.encap_ip.to_string());
    put(keys::OVN_ENCAP_TYPE, "geneve".to_owned());
    put(keys::UNDERLAY_MTU, mtu.to_string());
    if let Some(datapath_type) = &setup.datapath_type {
        put(keys::OVN_BRIDGE_DATAPATH_TYPE, datapath_type.clone());
    }
    let operations = new.update_from(&old);
    if operations.is_empty() {
        return Ok(());
    }
    tracing::info!(node = %setup.system_id, encap_ip = %setup.encap_ip, mtu, "node set up");
    ovsdb.transact(operations).await.map(drop)
}

/// Returns the interface that has the tunnel address.
pub(crate) async fn uplink(address: IpAddr) -> Result<Link, Error> {
    let links = open_links()?;
    let mut addresses = links.addresses().await?.into_iter();
    let holder = addresses.find(|(_, network)| network.addr() == address);
    let (index, _) = holder.ok_or(Error::NoSuchAddress { address })?;
    let link = links.list().await?.into_iter().find(|it| it.index == index);
    link.ok_or(Error::NoSuchAddress { address })
}
