//! Cilium's policies: the parts that weft would not enforce as Cilium does.
//!
//! northd's own translation finds them. `values` are the Helm values to install with (`values.rs`).

use std::path::Path;

use serde_json::Value;
use weft_inspect::internal::{Report, count, list};
use weft_northd::Diagnostic;
use weft_northd::index::Config;
use weft_northd::internal::{CiliumFinding, Trial, read_manifests};
use weft_operator::internal::in_force;
use weft_schema::internal::settings::Features;

use super::cluster::{Cluster, full_name, items, text};
use super::values::Values;
use crate::kubectl::NAMESPACE;

/// A part that fails closed is a problem if weft will enforce the policies.
pub(super) fn check(cluster: &Cluster, values: &mut Values, report: &mut Report) {
    let kinds = cluster.cilium.iter().map(|it| text(it, "/kind"));
    let policies = kinds.filter(|it| it.ends_with("Policy")).count();
    if policies > 0 {
        follow_settings(cluster, values, report);
    }
    let map = serde_json::from_value(cluster.settings.clone()).unwrap_or_default();
    // Another check reports invalid settings.
    let (true, Ok((_, features))) = (policies > 0, in_force(&map, values.settings())) else {
        return;
    };
    let (is_enforced, all) = (
        features.enforces_cilium,
        count(policies, "Cilium policy object"),
    );
    if !is_enforced {
        report.warning(
            &format!("weft only reports {all}, because ciliumPolicies is report."),
            &["weft preview --set ciliumPolicies=enforce shows what their enforcement changes."],
        );
    }
    if is_enforced && values.get("config.migrateFrom").is_some() {
        warn_of_proxies(cluster, report);
    }
    warn_of_dns_over_tcp(cluster, report);
    let problems = problems(cluster, features);
    let (ignored, refused): (Vec<_>, Vec<_>) =
        (problems.iter()).partition(|it| CiliumFinding::of(it) == Some(CiliumFinding::Ignored));
    let add = |parts: &[&Diagnostic], advice: &str| {
        let lines = parts.iter().map(ToString::to_string);
        Vec::from_iter(lines.chain([advice.to_owned()]))
    };
    if !refused.is_empty() {
        let parts = count(refused.len(), "part");
        let summary = format!("weft cannot enforce {parts} of Cilium's policies.");
        let lines = add(
            &refused,
            "Correct them. docs/reference/cilium.md lists what weft serves.",
        );
        let lines = Vec::from_iter(lines.iter().map(String::as_str));
        match is_enforced {
            true => report.problem(&summary, &lines),
            false => report.warning(&summary, &lines),
        }
    } else if is_enforced {
        let advice = "docs/reference/cilium.md lists the differences from Cilium.";
        report.fine(&format!("weft can enforce {all}."), &[advice]);
    }
    if !ignored.is_empty() {
        let parts = count(ignored.len(), "part");
        let lines = add(&ignored, "The rest of each policy is enforced.");
        let lines = Vec::from_iter(lines.iter().map(String::as_str));
        report.warning(
            &format!("weft ignores {parts} of Cilium's policies."),
            &lines,
        );
    }
}

/// Takes the cluster's name from Cilium's settings, and reports those that change verdicts.
fn follow_settings(cluster: &Cluster, values: &mut Values, report: &mut Report) {
    let setting = |key: &str| cluster.cilium_settings["data"][key].as_str();
    let name = setting("cluster-name").filter(|it| !["", "default"].contains(it));
    if let Some(name) = name.filter(|_| values.get("config.clusterName").is_none()) {
        values.set("config.clusterName", name.to_owned());
    }
    let others = DEFAULTS.iter().filter_map(|(key, default)| {
        let own = setting(key).filter(|it| !it.is_empty() && it != default)?;
        Some(format!("{key}: {own}"))
    });
    let others = Vec::from_iter(others);
    if !others.is_empty() {
        report.warning(
            &format!("weft lacks these settings of Cilium: {}.", list(others)),
            &["Its policies mean what they mean with Cilium's defaults. Compare them with weft preview."],
        );
    }
}

/// Reports the policies whose HTTP rules need a further step in a migration.
fn warn_of_proxies(cluster: &Cluster, report: &mut Report) {
    let names = policies_with(cluster, |it| !items(it, "/rules/http").is_empty());
    if !names.is_empty() {
        report.warning(
            &format!("During the migration, the HTTP rules of {names} need a proxy on a node that has moved."),
            &[
                "Until one runs there, weft drops the connections of its pods that these rules apply to.",
                "First move a node without such pods, uncordon it, and restart the proxies (docs/reference/http.md):",
                &format!("kubectl rollout restart -n {NAMESPACE} deployment weft-proxy-ingress weft-proxy-egress"),
            ],
        );
    }
}

/// Reports the DNS rules with names whose ports include TCP.
fn warn_of_dns_over_tcp(cluster: &Cluster, report: &mut Report) {
    let names = policies_with(cluster, |entry| {
        let (names, mut ports) = (items(entry, "/rules/dns"), items(entry, "/ports").iter());
        !names.is_empty()
            && names.iter().all(|it| text(it, "/matchPattern") != "*")
            && ports.any(|it| !text(it, "/protocol").eq_ignore_ascii_case("UDP"))
    });
    if !names.is_empty() {
        report.warning(
            &format!("The DNS rules of {names} allow their names only over UDP."),
            &["Clients use TCP for large answers. To allow that for all names, add a rule for the TCP port without rules.dns."],
        );
    }
}

/// Lists the policies that have such an entry in `toPorts`.
fn policies_with(cluster: &Cluster, is_wanted: fn(&Value) -> bool) -> String {
    let policies = cluster.cilium.iter().filter(|policy| {
        let specs = items(policy, "/specs").iter().chain(policy.get("spec"));
        let rules = specs.flat_map(|it| items(it, "/ingress").iter().chain(items(it, "/egress")));
        rules.flat_map(|it| items(it, "/toPorts")).any(is_wanted)
    });
    // A cluster-wide policy has no namespace.
    list(policies.map(|it| full_name(it).trim_start_matches('/').to_owned()))
}

/// Returns the problems that the objects have while they are enforced.
fn problems(cluster: &Cluster, mut features: Features) -> Vec<Diagnostic> {
    features.enforces_cilium = true;
    let Ok(mut trial) = Trial::new(Config::default(), features) else {
        return Vec::new();
    };
    let mut problems = Vec::new();
    // One by one, because a group may be listed in two versions.
    for object in &cluster.cilium {
        let file = [(Path::new("cluster").into(), object.to_string())];
        let (inventory, unread) = read_manifests(&file, "default");
        inventory.objects.into_iter().for_each(|it| trial.apply(it));
        problems.extend(unread);
    }
    let found = trial.settle().1.into_iter();
    // The trial has no Services. Another check looks for that of the DNS.
    let is_own = |it: CiliumFinding| it != CiliumFinding::Incomplete;
    problems.extend(found.filter(|it| CiliumFinding::of(it).is_some_and(is_own)));
    problems
}

/// Keys of the ConfigMap `cilium-config` that change verdicts, with their defaults.
const DEFAULTS: [(&str, &str); 5] = [
    ("allow-localhost", "auto"),
    ("enable-policy", "default"),
    ("labels", ""),
    ("policy-audit-mode", "false"),
    ("policy-cidr-match-mode", ""),
];
