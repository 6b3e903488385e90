//! Other programs that assign or announce load balancer addresses.
//!
//! These are kube-vip, MetalLB, and a distribution's built-in load balancer. `values` are the Helm
//! values to install with (`values.rs`). Their `profile` describes the distribution.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::Value;
use weft_inspect::internal::Report;
use weft_schema::internal::AddressRange;

use super::cluster::{Cluster, addresses, full_name, items, name, text};
use super::networks::{join, parse};
use super::rivals::{option_values, running};
use super::values::Values;

/// Keeps a new installation from announcing the addresses that another program announces, and lets
/// its nodes route them. Reports programs that would compete with weft.
pub(super) fn check(cluster: &Cluster, values: &mut Values, report: &mut Report) {
    let is_announcer = |set: &Value| {
        let id = full_name(set);
        id.contains("kube-vip") || id.contains("metallb") && id.ends_with("speaker")
    };
    if let Some(sets) = running(cluster, is_announcer) {
        if !cluster.has_weft() && values.get("config.announce").is_none() {
            values.set("config.announce", "none".to_owned());
            report.warning(
                &format!("Another program announces addresses: {sets}."),
                &["The values set announce to none. docs/reference/address-pools.md describes how to replace it."],
            );
        }
        if values.get("config.announce").as_deref() == Some("none") {
            route_addresses(cluster, values, report);
        } else if values.get("config.announce").is_some() {
            report.warning(
                &format!("weft and another program may announce the same addresses: {sets}."),
                &["Set announce to none, or give each its own addresses and Services."],
            );
        }
    } else if let Some(sets) = running(cluster, |set| name(set).contains("frr-k8s")) {
        report.warning(
            &format!("FRR runs without MetalLB's speaker, and may keep its last routes: {sets}."),
            &["It would compete with weft for the routers. To remove it: docs/reference/address-pools.md#move-from-metallb."],
        );
    }
    let profile = values.profile;
    let has_own = |node: &Value| {
        let disabled = option_values(node, &profile.arguments, "--disable");
        disabled.is_some_and(|it| !it.contains(&profile.balancer))
    };
    let has_pools = values.get("config.loadBalancerPools").is_some() || !cluster.pools.is_empty();
    if let Some(nodes) = cluster.nodes_that(has_own).filter(|_| has_pools) {
        report.problem(
            &format!(
                "The load balancer of {} would overwrite the addresses from pools.",
                profile.title
            ),
            &[&format!(
                "Start {nodes} with --disable={}.",
                profile.balancer
            )],
        );
    }
}

/// The other program only attracts packets to a node, which has to route them to its switch.
fn route_addresses(cluster: &Cluster, values: &mut Values, report: &mut Report) {
    let given = values.get("config.externalCIDRs");
    let routed = parse(given.as_deref().unwrap_or_default());
    let mut missing = announced(cluster);
    let nodes = Vec::from_iter(cluster.nodes.iter().flat_map(addresses));
    let of_nodes = missing.extract_if(.., |network| nodes.iter().any(|it| network.contains(it)));
    let wide = Vec::from_iter(of_nodes.filter(|it| it.prefix_len() < it.max_prefix_len()));
    if !wide.is_empty() {
        let problem = format!("Nodes cannot route the pool {}.", join(&wide));
        report.warning(
            &problem,
            &["It contains their own addresses. Make it smaller."],
        );
    }
    missing.retain(|network| !routed.iter().any(|it| it.contains(network)));
    let missing = join(&IpNet::aggregate(&missing));
    let advice = match (given, missing.is_empty()) {
        (Some(_), true) => return,
        (None, true) => "None was found. Set config.externalCIDRs to their networks.".to_owned(),
        (Some(_), false) => format!("Add {missing} to config.externalCIDRs."),
        (None, false) => {
            values.set("config.externalCIDRs", missing.clone());
            format!("The values set externalCIDRs to {missing}. Add those of later Services.")
        }
    };
    report.warning(
        "Nodes have to route the addresses of the other program.",
        &[&advice],
    );
}

/// Returns the networks of MetalLB's pools, and the addresses in the status of Services.
fn announced(cluster: &Cluster) -> Vec<IpNet> {
    let ranges = cluster
        .pools
        .iter()
        .flat_map(|it| items(it, "/spec/addresses"));
    let ranges = ranges.filter_map(|it| it.as_str()?.parse::<AddressRange>().ok());
    let mut networks = Vec::from_iter(ranges.flat_map(|it| it.networks()));
    let services = cluster.services.iter().flatten();
    let entries = services.flat_map(|it| items(it, "/status/loadBalancer/ingress"));
    let entries = entries.filter(|it| it["ipMode"] != "Proxy");
    let given = entries.filter_map(|it| text(it, "/ip").parse::<IpAddr>().ok());
    networks.extend(given.map(IpNet::from));
    networks
}
