//! Finds the networks that give peers their [classes](weft_schema::internal::cilium::Class).

use std::sync::Arc;

use ipnet::IpNet;
use weft_schema::internal::cilium::POD_NETWORKS;

use crate::cells::cell::{self, Reader};
use crate::network::model::Link;
use crate::policy::acl::model::PeerNetworks;

/// Reads the router port that names the networks of pods, and requests the flows of the hosts on
/// its switch. `None` while no ACL compares a class.
pub(crate) fn peer_networks(reader: &mut Reader<'_>) -> Option<Arc<PeerNetworks>> {
    if reader.is_empty(cell::ClassifyingAcls) {
        return None;
    }
    let covered = reader.read(cell::CoveredNetworks).map(|it| (**it).clone());
    let networks = covered.or_else(|| read(reader)).unwrap_or_default();
    if let Some(switch) = networks.switch {
        reader.demand(cell::PolicedSwitch(switch));
    }
    Some(Arc::new(networks))
}

/// Reads the switch that stands for the hosts beside another pod network. `None` without one.
pub(crate) fn covered_networks(reader: &mut Reader<'_>) -> Option<Arc<PeerNetworks>> {
    let switch = *reader.members(cell::PodNetworkSwitches).first()?;
    let row = reader.read(cell::SwitchRow(switch))?;
    let pods = row.other_config.get(POD_NETWORKS)?.split_whitespace();
    Some(Arc::new(PeerNetworks {
        switch: Some(switch),
        pods: pods.filter_map(network).collect(),
        hosts: Vec::new(),
    }))
}

fn network(text: &str) -> Option<IpNet> {
    text.parse().ok().as_ref().map(IpNet::trunc)
}

fn read(reader: &mut Reader<'_>) -> Option<PeerNetworks> {
    let port = *reader.members(cell::PodNetworkPorts).first()?;
    let Link::Switch { switch, .. } = reader.read(cell::RouterPort(port))?.link else {
        return None;
    };
    let row = reader.read(cell::RouterPortRow(port))?;
    let pods = row.options.get(POD_NETWORKS)?.split_whitespace();
    Some(PeerNetworks {
        switch: Some(switch),
        pods: pods.filter_map(network).collect(),
        hosts: row.networks.iter().filter_map(|it| network(it)).collect(),
    })
}
