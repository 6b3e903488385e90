//! Switches the cache of the userspace datapath off, so that a case can demand that no packet is
//! lost.
//!
//! After each change of a route or link, `ovs-vswitchd` empties its copy of the node's routes and
//! reads them again. A thread that checks cached flows meanwhile finds no way for tunnel packets,
//! and their flows drop them until the next check. Without a cache, one thread does both jobs.
//!
//! Every packet then passes the OpenFlow tables, so no cached flow can hide a gap in them.

use anyhow::{Result, ensure};

use crate::cluster::{Cluster, eventually};

/// Calls `happens` while no node with the userspace datapath caches flows.
pub(crate) fn without(cluster: &Cluster, happens: impl FnOnce() -> Result<()>) -> Result<()> {
    let mut nodes = Vec::new();
    for node in cluster.nodes()? {
        let datapath = cluster.on_node(&node, "ovs-vsctl get bridge br-int datapath_type")?;
        if datapath.trim() == "netdev" {
            cluster.on_node(&node, "ovs-vsctl set open . other_config:flow-limit=0")?;
            nodes.push(node);
        }
    }
    let emptied = nodes.iter().try_for_each(|node| {
        eventually(|| {
            let cached = cluster.on_node(node, CACHED_FLOWS)?;
            ensure!(cached.trim().is_empty(), "{node} still caches {cached}");
            Ok(())
        })
    });
    let happened = emptied.and_then(|()| happens());
    for node in &nodes {
        cluster.on_node(node, "ovs-vsctl remove open . other_config flow-limit")?;
    }
    happened
}

const CACHED_FLOWS: &str = "ovs-appctl -t /run/openvswitch/ovs-vswitchd.ctl dpctl/dump-flows";
