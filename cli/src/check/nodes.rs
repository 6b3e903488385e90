//! What the Nodes say about their machines: addresses, operating system, firewall.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::Value;
use weft_inspect::internal::Report;

use super::cluster::{Cluster, addresses, is_linux, items, text, tunnel_address};
use super::values::Values;

/// Reports nodes that weft cannot use, or that need a manual step. `values` are the Helm values to
/// install with.
pub(super) fn check(cluster: &Cluster, values: &Values, report: &mut Report) {
    if cluster.nodes.is_empty() {
        let advice = "weft starts when a node joins. Check again then.";
        report.unknown("The cluster has no nodes.", &[advice]);
    }
    check_addresses(cluster, report);
    check_tunnels(cluster, report);
    if let Some(nodes) = cluster.nodes_that(|node| !is_linux(node)) {
        let advice = "weft leaves them out, so their pods get no network from it.";
        report.warning(&format!("Nodes do not run Linux: {nodes}."), &[advice]);
    }
    let has_own_switch = values.get("openvswitch.install").as_deref() == Some("false");
    let database = values.get("hostPaths.openvswitchDatabase");
    if has_own_switch && database.is_some_and(|path| path != "/etc/openvswitch") {
        report.problem(
            "A node's own Open vSwitch reads weft's certificates from /etc/openvswitch.",
            &["Leave hostPaths.openvswitchDatabase out, or set openvswitch.install=true."],
        );
    }
    let Some(nodes) = cluster.nodes_that(is_of_rhel_family) else {
        return;
    };
    if values.get("config.firewall").as_deref() == Some("manual") {
        report.warning(
            &format!("With firewall=manual, firewalld may block weft on {nodes}."),
            &[
                "If it runs, run on each node, and see docs/reference/hosts.md for forwarding:",
                "firewall-cmd --permanent --add-port={6640/tcp,6653/tcp,6081/udp}",
                "firewall-cmd --reload",
            ],
        );
    }
    if has_own_switch {
        report.warning(
            &format!("SELinux may forbid Open vSwitch its ports on {nodes}."),
            &[
                "If getenforce prints Enforcing, run on each:",
                "semanage port -m -t openvswitch_port_t -p tcp 6640",
                "semanage port -m -t openvswitch_port_t -p tcp 6653",
            ],
        );
    }
}

fn check_addresses(cluster: &Cluster, report: &mut Report) {
    let has_none = |node: &Value| {
        addresses(node).all(|address| address.is_loopback() || address.is_unspecified())
    };
    let awaits_cloud = |node: &Value| {
        let mut taints = items(node, "/spec/taints").iter();
        taints.any(|taint| taint["key"] == "node.cloudprovider.kubernetes.io/uninitialized")
    };
    if let Some(nodes) = cluster.nodes_that(|node| has_none(node) && awaits_cloud(node)) {
        report.problem(
            &format!("Nodes wait for the cloud controller to get an address: {nodes}."),
            &[
                "weft needs that address. A cloud controller that uses the Service kubernetes needs weft, so both would wait forever.",
                "Start each kubelet with --node-ip=ADDRESS. Or run the cloud controller with hostNetwork, and set its KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT to the API server.",
            ],
        );
    }
    if let Some(nodes) = cluster.nodes_that(|node| has_none(node) && !awaits_cloud(node)) {
        report.problem(
            &format!("Nodes have no InternalIP or ExternalIP that others can reach: {nodes}."),
            &["weft leaves them out. Start their kubelets with --node-ip=ADDRESS."],
        );
    }
}

/// Checks that the nodes' first addresses, which their tunnels use, differ and have one family.
fn check_tunnels(cluster: &Cluster, report: &mut Report) {
    let tunnel = |node: &Value| {
        tunnel_address(node)
            .filter(|it| is_linux(node) && !it.is_loopback() && !it.is_unspecified())
    };
    let mut users: BTreeMap<IpAddr, usize> = BTreeMap::new();
    for address in cluster.nodes.iter().filter_map(tunnel) {
        *users.entry(address).or_default() += 1;
    }
    let advice =
        "Start their kubelets with --node-ip=ADDRESS, an address that the other nodes reach.";
    let is_shared = |node: &Value| tunnel(node).is_some_and(|it| users[&it] > 1);
    if let Some(nodes) = cluster.nodes_that(is_shared) {
        report.problem(&format!("Nodes share their address: {nodes}."), &[advice]);
    }
    let has_ipv6 = |node: &Value| tunnel(node).is_some_and(|it| it.is_ipv6());
    if users.keys().any(IpAddr::is_ipv4)
        && let Some(nodes) = cluster.nodes_that(has_ipv6)
    {
        let problem = format!(
            "Tunnels need one address family, but only these nodes have IPv6 first: {nodes}."
        );
        report.problem(&problem, &[advice]);
    }
}

pub(super) fn is_of_rhel_family(node: &Value) -> bool {
    let system = text(node, "/status/nodeInfo/osImage");
    RHEL_FAMILY.iter().any(|name| system.starts_with(name))
}

/// The first words of `PRETTY_NAME` in their os-release(5).
const RHEL_FAMILY: [&str; 6] = [
    "AlmaLinux",
    "CentOS",
    "Fedora",
    "Oracle Linux",
    "Red Hat",
    "Rocky Linux",
];
