//! From the objects of a cluster to the answer of `weft check`.
//!
//! The *values* are those of the Helm chart to install with (`values.rs`). Some checks add to them.
//! The *profile* is the kind of cluster, such as k3s (`profile.rs`).
//!
//! Invariant: if the answer has no problem, the printed values need no change.
//!
//! Must not: do IO, or report good news that the objects do not prove.

use std::collections::BTreeMap;

use serde_json::json;
use weft_inspect::Answer;
use weft_inspect::internal::{Report, count, list};
use weft_schema::internal::cover::POLICY_ONLY;

use super::cluster::Cluster;
use super::networks::join;
use super::values::Values;
use super::{
    balancers, beside, blocks, cilium, memory, networks, nodes, platform, rivals, taints, webhooks,
};

/// Runs all checks, and returns their findings with the commands that install weft. `given` has the
/// values of `--set`.
pub(super) fn of_cluster(cluster: &Cluster, given: &BTreeMap<String, String>) -> Answer {
    let mut values = Values::new(cluster, given);
    let (profile, mut report) = (values.profile, Report::default());
    check_version(&cluster.version, &mut report);
    if !cluster.denied.is_empty() {
        report.problem(
            &format!("You may not {}.", list(&cluster.denied)),
            &["Install as a user with the role cluster-admin."],
        );
    }
    for gap in &cluster.gaps {
        report.unknown(&format!("Not checked: {gap}."), &[]);
    }
    if let Some(notice) = weft_operator::internal::unknown_keys(&values.settings()) {
        report.warning(&format!("config.{notice}."), &[]);
    }
    let was_beside = cluster.settings["data"]["mode"] == POLICY_ONLY;
    if cluster.has_weft() && was_beside != values.is_policy_only() {
        let advice = "To change it, remove weft first (docs/guide/installation.md#removal).";
        report.problem("weft is installed in the other mode.", &[advice]);
    }
    if values.is_policy_only() {
        beside::check(cluster, &mut values, &mut report);
    } else {
        rivals::check(cluster, &values, &mut report);
        balancers::check(cluster, &mut values, &mut report);
    }
    cilium::check(cluster, &mut values, &mut report);
    webhooks::check(cluster, &mut report);
    nodes::check(cluster, &values, &mut report);
    taints::check(cluster, &values, &mut report);
    memory::check(cluster, &values, &mut report);
    let configuration = networks::check(cluster, &mut values, &mut report).unwrap_or_default();
    if !values.is_policy_only() {
        blocks::check(cluster, &configuration.cluster_cidrs, &mut report);
    }
    platform::check(cluster, &values, &configuration, &mut report);
    if cluster.has_weft() {
        let advice = "The values keep its settings. kubectl weft status reports its state.";
        report.fine("weft is installed already.", &[advice]);
    }
    let has_rhel = cluster.nodes.iter().any(nodes::is_of_rhel_family);
    let subject = format!(
        "{}, Kubernetes {}, {}{}",
        profile.title,
        cluster.version,
        count(cluster.nodes.len(), "node"),
        if has_rhel { ", RHEL family" } else { "" }
    );
    let (pods, services) = (&configuration.cluster_cidrs, &configuration.service_cidrs);
    let (pods, services, hosts) = (join(pods), join(services), join(&configuration.join_cidrs));
    let (helm, make) = (values.helm(), values.make());
    let (ports, firewall) = firewall(&values);
    let facts = json!({
        "profile": profile.name,
        "version": cluster.version,
        "nodes": cluster.nodes.len(),
        "networks": {"pods": pods, "services": services, "hosts": hosts},
        "ports": ports,
        "values": values.explicit,
        "commands": {"helm": helm, "make": make},
    });
    let mut fields = vec![("pods", pods), ("Services", services)];
    fields.extend((!values.is_policy_only()).then_some(("hosts", hosts)));
    fields.push(("firewall", firewall));
    let listing = format!("\nInstall from the sources:\n  {make}\nOr with Helm:\n  {helm}\n");
    report.answer(&subject, fields, listing, facts)
}

/// Returns what the network between the nodes must carry, as a list and as a sentence.
fn firewall(values: &Values) -> (Vec<&'static str>, String) {
    let encapsulation = values.get("config.encapsulation");
    let mut needed = match encapsulation.as_deref() {
        _ if values.is_policy_only() => Vec::new(),
        Some("vxlan") => vec![("4789/udp", "UDP 4789")],
        _ => vec![("6081/udp", "UDP 6081")],
    };
    if values.get("config.encryption").as_deref() == Some("ipsec") {
        needed.extend([("500/udp", "UDP 500"), ("esp", "ESP")]);
    }
    needed.push(("6640/tcp", "TCP 6640"));
    let (mut ports, names): (Vec<_>, Vec<_>) = needed.into_iter().unzip();
    ports.push("6653/tcp");
    let pods = match encapsulation.as_deref() {
        Some("none") => ", and packets with the addresses of pods",
        _ => "",
    };
    let names = names.join(", ");
    let sentence = format!(
        "security groups and other firewalls must allow {names} and TCP 6653 between the nodes{pods}"
    );
    (ports, sentence)
}

fn check_version(version: &str, report: &mut Report) {
    let mut numbers = version.trim_start_matches('v').split('.');
    let mut number = || numbers.next()?.parse::<u32>().ok();
    match (number(), number()) {
        (Some(major), Some(minor)) if (major, minor) >= (1, MINOR_MIN) => {}
        (Some(_), Some(_)) => report.problem(
            &format!("Kubernetes {version} is too old."),
            &[&format!("Upgrade it to 1.{MINOR_MIN} or newer.")],
        ),
        _ => report.unknown(&format!("The version {version:?} is not a number."), &[]),
    }
}

/// The oldest version of Kubernetes, as `kubeVersion` of the chart.
const MINOR_MIN: u32 = 30;
