//! Lets the controller's probes of the host notice that a pool is no longer reached.
//!
//! nftables can only look up the route of a packet's own destination. So a probe gets a sample
//! address for a moment, and is dropped if that route is wrong.
//!
//! | sample | wrong route | cause |
//! | --- | --- | --- |
//! | of a pool | not to `weft0` | the routing rules are gone |
//! | of an uplink's subnet | to that name, with another index | a new interface, which passes no ARP |
//!
//! A *pool* is a network of load balancer addresses, which the host routes to the switch through
//! `weft0`. Its *uplink* is the interface that passes its ARP (`host/uplinks.rs`). A *probe* is a
//! UDP packet from the source port `PROBES`, by which the controller tests the host. It reaches
//! these checks with the virtual address of node ports as its destination, and gets that back
//! afterwards.
//!
//! Must not: check a route that is wrong already. Another set-up would not repair it.

use std::net::IpAddr;

use ipnet::IpNet;
use weft_schema::service::{NODE_PORTS, PROBES};

use super::firewall::{self, TABLE};
use super::{INTERFACE, overlaps::Underlay, uplinks::Uplinks};
use crate::Error;
use crate::link::{Links, open_links};

/// Adds the checks to weft's table. All routes and rules of the set-up must exist.
pub(super) async fn add(
    pools: &[IpNet],
    uplinks: &Uplinks,
    underlay: &Underlay,
) -> Result<(), Error> {
    if pools.is_empty() {
        return Ok(());
    }
    let (links, mut checks) = (open_links()?, Vec::new());
    for link in links.list().await? {
        let (name, index) = (&link.name, link.index);
        let (networks, is_wrong) = if name == INTERFACE {
            // A program such as kube-vip may give the node this address later.
            let is_wrong = format!("fib daddr type != local fib daddr oifname != \"{name}\"");
            (pools.to_vec(), is_wrong)
        } else if uplinks.contains(name) {
            let is_wrong = format!("fib daddr oifname \"{name}\" fib daddr oif != {index}");
            (underlay.subnets_of(name), is_wrong)
        } else {
            continue;
        };
        let samples = samples(&links, &networks, index).await;
        checks.extend(samples.into_iter().map(|it| (it, is_wrong.clone())));
    }
    firewall::nft("creation of the checks of pools", &text(&checks)).await
}

/// Returns an address of each family in these networks that the node routes through an interface.
async fn samples(links: &Links, networks: &[IpNet], interface: u32) -> Vec<IpAddr> {
    let mut found = Vec::<IpAddr>::new();
    let ends = |network: &IpNet| network.hosts().take(4).chain(network.hosts().next_back());
    for address in Vec::from_iter(networks.iter().flat_map(ends)) {
        if found.iter().all(|it| it.is_ipv4() != address.is_ipv4())
            && links.interface_towards(address).await == Some(interface)
        {
            found.push(address);
        }
    }
    found
}

/// Returns the commands for these samples, each with the condition of a wrong route.
fn text(checks: &[(IpAddr, String)]) -> String {
    // After the translation of node ports, so that the destination is known.
    let hook = "type filter hook prerouting priority filter";
    let mut text = format!("add chain inet {TABLE} probes {{ {hook}; }}\n");
    for (ip, target) in [
        ("ip", IpAddr::V4(NODE_PORTS.0)),
        ("ip6", NODE_PORTS.1.into()),
    ] {
        let chain = format!("inet {TABLE} pools_{ip}");
        text += &format!("add chain {chain}\n");
        for (sample, is_wrong) in checks
            .iter()
            .filter(|it| it.0.is_ipv4() == target.is_ipv4())
        {
            text += &format!("add rule {chain} {ip} daddr set {sample} {is_wrong} drop\n");
        }
        text += &format!(
            "add rule {chain} {ip} daddr set {target}
add rule inet {TABLE} probes iifname \"{INTERFACE}\" udp sport {PROBES} {ip} daddr {target} jump pools_{ip}\n"
        );
    }
    text
}
