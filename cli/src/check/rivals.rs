//! Programs that already do weft's job: another pod network, and kube-proxy.
//!
//! They are found by the names of DaemonSets, or in a distribution that has them built in, such as
//! k3s. Its *profile* (`profile.rs`) names the Node annotation with the command line, and has the
//! advice for removing them. A *server* is a node that runs that program as `server`.

use std::net::IpAddr;

use serde_json::Value;
use weft_inspect::internal::{Report, list};

use super::cluster::{Cluster, full_name, items, name, text};
use super::networks::{of_present_pods, parse};
use super::profile::Profile;
use super::values::Values;

/// The programs that were found, each for a sentence.
pub(super) struct Rivals {
    pub(super) network: Option<String>,
    pub(super) proxy: Option<String>,
}

impl Rivals {
    pub(super) fn of(cluster: &Cluster, profile: &Profile) -> Rivals {
        // A kubelet reports Ready only if its runtime has the configuration of a network.
        let unnamed = || {
            let nodes = cluster.nodes_that(|node| is_ready(node) && !cluster.has_weft())?;
            Some(format!("a CNI configuration on {nodes}"))
        };
        let network = running(cluster, named(NETWORKS))
            .or_else(|| built_in(cluster, profile, "--flannel-backend", "none"))
            .or_else(unnamed);
        let proxy = running(cluster, is_kube_proxy)
            .or_else(|| built_in(cluster, profile, "--disable-kube-proxy", "true"))
            .or_else(|| {
                Some(format!(
                    "static pods such as {}",
                    name(cluster.proxy_pods.first()?)
                ))
            });
        Rivals { network, proxy }
    }
}

/// Names the servers whose command line does not switch a part of the distribution off.
pub(super) fn built_in(
    cluster: &Cluster,
    profile: &Profile,
    option: &str,
    off: &str,
) -> Option<String> {
    let nodes = cluster.nodes_that(|node| lacks(node, &profile.arguments, option, off))?;
    Some(format!("a part of {} on {nodes}", profile.title))
}

pub(super) fn check(cluster: &Cluster, values: &Values, report: &mut Report) {
    let profile = values.profile;
    if let Some(sets) = running(cluster, named(BRIDGE_OWNERS)) {
        return report.problem(
            &format!("Another pod network owns the bridge br-int: {sets}."),
            &[
                "weft cannot share a node with it. Remove it first: docs/guide/migration.md.",
                &profile.network,
            ],
        );
    }
    let Rivals { network, proxy } = Rivals::of(cluster, profile);
    if let Some(old) = values.get("config.migrateFrom") {
        return check_migration(cluster, &old, proxy.is_some(), report);
    }
    if let Some(network) = &network {
        let old = Some(of_present_pods(cluster)).filter(|it| !it.is_empty());
        let old = old.unwrap_or("ITS-POD-NETWORKS".to_owned());
        let offer = match obstacle(cluster) {
            None => OFFER,
            Some(_) => ["", ""],
        };
        report.problem(
            &format!("The cluster has another pod network: {network}."),
            &[
                "To move to weft without an outage, follow docs/guide/migration.md, and check again with the networks of its pods:",
                &format!("weft check --set config.migrateFrom={old}"),
                offer[0],
                offer[1],
                &prefixed("For a new cluster: ", &profile.network),
            ],
        );
    }
    if let Some(proxy) = proxy {
        let advice = match network {
            Some(_) => {
                "Keep it until a migration has ended (docs/guide/migration.md, migrateFrom)."
            }
            None => "weft balances Services itself, so remove it.",
        };
        let removal = prefixed("To remove it: ", &profile.kube_proxy);
        report.problem(&format!("kube-proxy runs: {proxy}."), &[advice, &removal]);
    }
}

/// `old` is the value of `migrateFrom`.
fn check_migration(cluster: &Cluster, old: &str, has_proxy: bool, report: &mut Report) {
    let networks = parse(old);
    let outside = cluster.pods.iter().find_map(|pod| {
        let addresses = items(pod, "/status/podIPs").iter();
        let mut addresses = addresses.filter_map(|it| text(it, "/ip").parse::<IpAddr>().ok());
        let address = addresses.find(|at| !networks.iter().any(|it| it.contains(at)))?;
        Some((text(pod, "/metadata/namespace"), name(pod), address))
    });
    match outside {
        // Once weft is installed, pods may have its addresses.
        _ if cluster.has_weft() => {}
        Some((namespace, pod, address)) => report.problem(
            &format!("migrateFrom, {old}, lacks {address} of the pod {namespace}/{pod}."),
            &["Set config.migrateFrom to all networks of the present pods."],
        ),
        None if cluster.pods.is_empty() => report.warning(
            &format!("Not known whether {old} is the old pod network: no running pod was seen."),
            &["Compare it with the settings of that network."],
        ),
        None => report.fine(
            &format!("migrateFrom, {old}, has the addresses of the pods that were seen."),
            &["docs/guide/migration.md describes how to move the nodes."],
        ),
    }
    if !has_proxy {
        report.warning(
            "No kube-proxy was found.",
            &["During a migration it serves the old pods and the hosts, unless the old network does that itself."],
        );
    }
}

pub(super) fn named(names: &[&str]) -> impl Fn(&Value) -> bool {
    |set| names.contains(&name(set))
}

/// Distributions add a prefix, or the name of a pool of nodes. weft leaves Windows nodes out.
fn is_kube_proxy(set: &Value) -> bool {
    let is_it =
        name(set).contains("kube-proxy") || set["metadata"]["labels"]["k8s-app"] == "kube-proxy";
    is_it && set["spec"]["template"]["spec"]["nodeSelector"]["kubernetes.io/os"] != "windows"
}

/// Returns the DaemonSets that `is_meant` selects, for a sentence. A DaemonSet that selects no node
/// does not count: managed clusters have some for features that are off.
pub(super) fn running(cluster: &Cluster, is_meant: impl Fn(&Value) -> bool) -> Option<String> {
    let is_idle = |set: &Value| {
        let status = &set["status"];
        status["observedGeneration"].is_number() && status["desiredNumberScheduled"] == 0
    };
    let sets = cluster.daemon_sets.iter();
    let sets = sets.filter(|set| is_meant(set) && !is_idle(set));
    let sets = list(sets.map(full_name));
    (!sets.is_empty()).then(|| format!("DaemonSet {sets}"))
}

/// Returns whether a Node is a server, and the command line in its `annotation` does not give
/// `option` the value `wanted`.
fn lacks(node: &Value, annotation: &str, option: &str, wanted: &str) -> bool {
    let values = option_values(node, annotation, option);
    values.is_some_and(|all| all.last().is_none_or(|it| it != wanted))
}

/// Returns the values of an option in the command line that a Node has in `annotation`. An option
/// without a value is `true`. `None` if the Node is no server.
pub(super) fn option_values(node: &Value, annotation: &str, option: &str) -> Option<Vec<String>> {
    let line = node["metadata"]["annotations"][annotation].as_str();
    let line: Value = serde_json::from_str(line.unwrap_or_default()).unwrap_or_default();
    let words = items(&line, "").iter().filter_map(Value::as_str);
    let words = Vec::from_iter(words.flat_map(|word| word.splitn(2, '=')));
    let values = (0..words.len())
        .filter(|at| words[*at] == option)
        .flat_map(|at| {
            let next = words.get(at + 1).filter(|next| !next.starts_with('-'));
            next.copied().unwrap_or("true").split(',')
        });
    (words.first() == Some(&"server")).then(|| values.map(str::to_owned).collect())
}

fn is_ready(node: &Value) -> bool {
    let mut conditions = items(node, "/status/conditions").iter();
    conditions.any(|it| it["type"] == "Ready" && it["status"] == "True")
}

/// Returns both texts, or nothing if the second is empty.
fn prefixed(prefix: &str, advice: &str) -> String {
    match advice.is_empty() {
        true => String::new(),
        false => format!("{prefix}{advice}"),
    }
}

/// Returns why weft cannot work beside the cluster's network, as a sentence.
pub(super) fn obstacle(cluster: &Cluster) -> Option<String> {
    [
        (BRIDGE_OWNERS, "it owns the bridge br-int"),
        (MULTUS, "its CNI file comes before that of weft"),
        (REDIRECTORS, "its filters lead packets past those of weft"),
    ]
    .into_iter()
    .find_map(|(names, reason)| {
        let sets = running(cluster, named(names))?;
        Some(format!("weft cannot work beside {sets}: {reason}."))
    })
}

const MULTUS: &[&str] = &["kube-multus-ds", "multus", "rke2-multus"];

/// DaemonSets of Cilium.
const REDIRECTORS: &[&str] = &["anetd", "cilium"];

const OFFER: [&str; 2] = [
    "To keep it, and let weft only enforce policy, follow docs/guide/policy-only.md:",
    "weft check --set mode=policy-only",
];

/// DaemonSets of networks that are built on Open vSwitch, with the same name of the bridge.
const BRIDGE_OWNERS: &[&str] = &["antrea-agent", "kube-ovn-cni", "ovnkube-node"];
/// DaemonSets of other networks.
const NETWORKS: &[&str] = &[
    "anetd",
    "aws-node",
    "azure-cns",
    "calico-node",
    "canal",
    "cilium",
    "kindnet",
    "kube-flannel",
    "kube-flannel-ds",
    "kube-router",
    "netd",
    "rke2-canal",
    "weave-net",
];
