//! The objects that `weft check` reads, as JSON, and the few of their fields that it needs.
//!
//! Any field may be missing or have another type. It then counts as empty.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::Value;
use weft_inspect::internal::list;
use weft_schema::internal::node;

/// An object that does not exist is `Null`.
#[derive(Clone, Debug, Default)]
pub(super) struct Cluster {
    /// `gitVersion` of the API server, such as `v1.33.1+k3s1`.
    pub(super) version: String,
    pub(super) nodes: Vec<Value>,
    /// The DaemonSets of all namespaces.
    pub(super) daemon_sets: Vec<Value>,
    /// Some of the static pods of kube-proxy.
    pub(super) proxy_pods: Vec<Value>,
    /// Some of the running pods that are not on the host's network.
    pub(super) pods: Vec<Value>,
    /// The number of all pods. 0 if the API server has not reported it.
    pub(super) pod_count: usize,
    pub(super) service_cidrs: Vec<Value>,
    /// The Services of all namespaces. `None` if they were not read.
    pub(super) services: Option<Vec<Value>>,
    /// MetalLB's IPAddressPools.
    pub(super) pools: Vec<Value>,
    /// Cilium's policies and CIDR groups.
    pub(super) cilium: Vec<Value>,
    /// The ConfigMap `cilium-config`.
    pub(super) cilium_settings: Value,
    /// The configurations of validating and mutating webhooks.
    pub(super) webhooks: Vec<Value>,
    /// The Service `kubernetes`.
    pub(super) api_service: Value,
    /// The ConfigMap `kubeadm-config`.
    pub(super) kubeadm: Value,
    /// The ConfigMap `weft`.
    pub(super) settings: Value,
    /// The Deployment `weft`.
    pub(super) controller: Value,
    /// The CronJob `weft-setup`.
    pub(super) setup: Value,
    /// Permissions that the installation needs and the user lacks, such as `create namespaces`.
    pub(super) denied: Vec<String>,
    /// Requests that failed, each with its error.
    pub(super) gaps: Vec<String>,
}

impl Cluster {
    /// Returns whether weft's manifests have been applied.
    pub(super) fn has_weft(&self) -> bool {
        !self.setup.is_null()
    }

    /// Returns the names of the nodes that meet a condition, for a sentence. `None` if none does.
    pub(super) fn nodes_that(&self, condition: impl Fn(&Value) -> bool) -> Option<String> {
        let nodes = self.nodes.iter().filter(|node| condition(node));
        let names = Vec::from_iter(nodes.map(name));
        (!names.is_empty()).then(|| list(names))
    }
}

/// Returns the text at a JSON pointer.
pub(super) fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    let found = object.pointer(pointer).and_then(Value::as_str);
    found.unwrap_or_default()
}

/// Returns the list at a JSON pointer.
pub(super) fn items<'a>(object: &'a Value, pointer: &str) -> &'a [Value] {
    let found = object.pointer(pointer).and_then(Value::as_array);
    found.map_or(&[], Vec::as_slice)
}

pub(super) fn name(object: &Value) -> &str {
    text(object, "/metadata/name")
}

/// Returns `NAMESPACE/NAME`.
pub(super) fn full_name(object: &Value) -> String {
    format!("{}/{}", text(object, "/metadata/namespace"), name(object))
}

pub(super) fn has_label(object: &Value, key: &str) -> bool {
    object["metadata"]["labels"].get(key).is_some()
}

/// Returns whether a Node runs an API server.
pub(super) fn is_control_plane(node: &Value) -> bool {
    has_label(node, "node-role.kubernetes.io/control-plane")
}

/// Returns whether a Node runs Linux, or does not name its system.
pub(super) fn is_linux(node: &Value) -> bool {
    node::is_linux(text(node, "/status/nodeInfo/operatingSystem"))
}

/// Returns the internal and external addresses of a Node.
pub(super) fn addresses(node: &Value) -> impl Iterator<Item = IpAddr> {
    addresses_of_type(node, "InternalIP").chain(addresses_of_type(node, "ExternalIP"))
}

/// Returns the address that the tunnels of a Node use.
pub(super) fn tunnel_address(node: &Value) -> Option<IpAddr> {
    let own = node::own_addresses(|kind| addresses_of_type(node, kind));
    own.first().copied()
}

fn addresses_of_type(node: &Value, kind: &str) -> impl Iterator<Item = IpAddr> {
    let all = items(node, "/status/addresses").iter();
    let all = all.filter(move |it| it["type"] == kind);
    all.filter_map(|it| text(it, "/address").parse().ok())
}

/// Returns the networks in the list at a JSON pointer.
pub(super) fn networks(object: &Value, pointer: &str) -> impl Iterator<Item = IpNet> {
    let all = items(object, pointer).iter();
    all.filter_map(|it| it.as_str()?.parse().ok())
}
