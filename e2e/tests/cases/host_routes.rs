//! The set-up of a host beside the node's own routes and networks.

use std::{
    net::Ipv6Addr,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::ensure;
use weft_cni::link::Mac;
use weft_fabric::{host::OUTSIDE, patience::scaled, tap::Tap};

use super::{
    host::{program, set_up},
    lab::{self, PATIENCE, sh},
    packet::{IPV6, ethernet, icmpv6, multicast_mac},
    programs::Setting,
    runtime::{Container, Runtime},
};

pub(super) async fn the_set_up_and_its_removal_keep_every_route_of_the_node() -> anyhow::Result<()>
{
    lab::run_as(Setting::WithHosts, 1, "", async |lab| {
        let node = Arc::clone(&lab.fabric.nodes()[0]);
        let router = lab.fabric.add_outside_host("router", &node).await?;
        let settings = "cd /proc/sys/net/ipv6/conf; echo 0 >all/forwarding; echo 1 >lo/forwarding";
        sh(
            node.netns(),
            &format!("{settings}; echo 1 >{OUTSIDE}/accept_ra"),
        )?;
        let (tap, frame) = (Tap::open(&router, "eth0")?, router_advertisement()?);
        let deadline = Instant::now() + scaled(PATIENCE);
        let mut ticks = tokio::time::interval(Duration::from_millis(50));
        while sh(node.netns(), "ip -6 route show default")?.is_empty() {
            ensure!(Instant::now() < deadline, "no default route was learned");
            tap.send(&frame).await?;
            ticks.tick().await;
        }
        // Another program has routes to the same networks as weft.
        let others = "ip route add 10.96.0.0/16 via 198.51.100.9
            ip route add fd77:6566:7400:3::/112 via 2001:db8:1::9";
        sh(node.netns(), others)?;
        let own = format!("(ip route; ip -6 route) | grep {OUTSIDE} | sed 's/ expires [^ ]*//'");
        let before = sh(node.netns(), &own)?;
        set_up(&node)?;
        let after = sh(node.netns(), &own)?;
        ensure!(after == before, "before:\n{before}after:\n{after}");
        for service in ["10.96.0.1", "fd77:6566:7400:3::1"] {
            let route = sh(node.netns(), &format!("ip route get {service}"))?;
            ensure!(route.contains("dev weft0"), "{route}");
        }
        program(&node, &["uninstall"])?;
        let after = sh(node.netns(), &own)?;
        ensure!(after == before, "before:\n{before}removed:\n{after}");
        Ok(())
    })
    .await
}

pub(super) async fn without_the_routes_of_weft0_no_packet_for_the_cluster_follows_the_default_route()
-> anyhow::Result<()> {
    lab::run_as(Setting::WithHosts, 1, "", async |lab| {
        let node = Arc::clone(&lab.fabric.nodes()[0]);
        lab.fabric.add_outside_host("router", &node).await?;
        let defaults = "ip route add default via 198.51.100.9
            ip route add default via 2001:db8:1::9";
        sh(node.netns(), defaults)?;
        let inside = "10.128.0.9 10.96.0.1 100.64.0.9 fd77:6566:7400::9 fd77:6566:7400:3::1";
        let routed = format!("for to in {inside}; do ip -o route get $to || true; done");
        let routed = || anyhow::Ok(sh(node.netns(), &routed)?.lines().count());
        set_up(&node)?;
        lab.expect("host of n1 does not answer");
        sh(
            node.netns(),
            "ip route flush dev weft0; ip -6 route flush dev weft0",
        )?;
        ensure!(routed()? == 0, "{}", sh(node.netns(), "ip route")?);
        // After a boot the node has only its files, and a pod may start before the set-up.
        let network = node.directory().join("cni/net.d/10-weft.conflist");
        let mut runtime = Runtime::new(&node);
        runtime.network = serde_json::from_slice(&std::fs::read(network)?)?;
        program(&node, &["uninstall"])?;
        ensure!(routed()? == 5, "uninstall has left routes");
        let plugin = &mut runtime.network["plugins"][0];
        plugin["ovsdb"] = serde_json::json!(node.directory().join("stopped.sock"));
        (plugin["logFile"], plugin["wait"]) = ("".into(), 1.into());
        let container = Container::new("early", String::new())?;
        ensure!(runtime.add(&container, "eth0").await?.is_err());
        ensure!(routed()? == 0, "{}", sh(node.netns(), "ip route")?);
        program(&node, &["uninstall"])
    })
    .await
}

pub(super) async fn a_join_network_that_overlaps_a_subnet_of_the_node_is_reported()
-> anyhow::Result<()> {
    lab::run_as(Setting::WithHosts, 1, "", async |lab| {
        let node = Arc::clone(&lab.fabric.nodes()[0]);
        sh(node.netns(), "ip address add 100.64.200.5/24 dev lo")?;
        lab.expect("overlaps");
        set_up(&node)?;
        let overlap = "100.64.0.0/16 overlaps 100.64.200.5/24 of interface lo";
        lab.await_log(&[overlap, "joinCIDRs"]).await?;
        sh(node.netns(), "ip address del 100.64.200.5/24 dev lo")?;
        set_up(&node)?;
        let ids = node.vsctl(&["get", "open_vswitch", ".", "external_ids"]);
        let ids = ids.await?;
        ensure!(!ids.contains("overlaps"), "{ids}");
        program(&node, &["uninstall"])
    })
    .await
}

/// Returns a frame that offers a default route for half an hour (RFC 4861 §4.2).
fn router_advertisement() -> anyhow::Result<Vec<u8>> {
    let (source, all_nodes): (Ipv6Addr, Ipv6Addr) = ("fe80::9".parse()?, "ff02::1".parse()?);
    let body = [&[64, 0][..], &1800u16.to_be_bytes(), &[0; 8]].concat();
    let packet = icmpv6(source.into(), all_nodes.into(), 255, 134, &body);
    let mac = Mac([2, 0, 0, 0, 0, 9]);
    Ok(ethernet(mac, multicast_mac(all_nodes), IPV6, &packet))
}
