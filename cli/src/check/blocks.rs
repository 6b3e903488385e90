//! Whether the pods' network has a block of addresses for each node.

use ipnet::IpNet;
use weft_inspect::internal::Report;
use weft_northd::internal::node_block_length;

use super::cluster::{Cluster, is_linux, networks};

/// Reports an IPv4 network in `pods` that is too small. IPv6 addresses follow from those of IPv4.
pub(super) fn check(cluster: &Cluster, pods: &[IpNet], report: &mut Report) {
    let Some(pods) = pods.iter().find(|it| it.addr().is_ipv4()) else {
        return;
    };
    let size = |length: u8| 1_u64 << 32_u8.saturating_sub(length);
    let usual = node_block_length(pods.prefix_len());
    let nodes = cluster.nodes.iter().filter(|it| is_linux(it));
    let blocks = Vec::from_iter(nodes.map(|node| {
        let own = networks(node, "/spec/podCIDRs").find(|it| pods.contains(it));
        size(own.map_or(usual, |it| it.prefix_len()))
    }));
    let needed: u64 = blocks.iter().sum();
    if needed <= size(pods.prefix_len()) {
        return;
    }
    // A larger network may have larger blocks.
    let is_enough = |length: &u8| {
        let usual = size(node_block_length(*length));
        blocks.iter().map(|it| usual.max(*it)).sum::<u64>() <= size(*length)
    };
    let length = (0..pods.prefix_len()).rev().find(is_enough).unwrap_or(0);
    report.problem(
        &format!("clusterCIDRs, {pods}, is too small for {} nodes.", blocks.len()),
        &[&format!(
            "Pods on some nodes would get no address. Set config.clusterCIDRs to a /{length} or a larger network."
        )],
    );
}
