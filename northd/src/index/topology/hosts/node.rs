//! Nodes: the fields of a Node object that weft uses.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;
use weft_schema::internal::node::{is_linux, own_addresses};

use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::ipam::choice::address_at;
use crate::index::ipam::span::Span;
use crate::index::settings::{Settings, display_list, overlap};
use crate::index::workloads::labels::LabelSet;

/// A node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Node {
    pub(super) uid: String,
    /// `spec.podCIDRs`.
    pod_cidrs: Vec<String>,
    /// Addresses of the host itself, starting with `status.hostIP` of its pods. Pods on the host's
    /// network have them too.
    pub(crate) addresses: Vec<IpAddr>,
    /// Every address in `status.addresses`, also public ones that no interface of the host has.
    pub(crate) listed: Vec<IpAddr>,
    /// Topology zone.
    pub(crate) zone: Option<Arc<str>>,
    pub(crate) labels: LabelSet,
    /// True if it is being deleted, or the cluster autoscaler is about to delete it.
    pub(super) is_leaving: bool,
    /// True if an external cloud provider has not initialized it yet.
    awaits_cloud: bool,
    /// True if its kubelet names another system than Linux. It then has no `addresses`.
    has_other_system: bool,
}

impl Node {
    pub(super) fn of(node: &core::Node) -> Self {
        let spec = node.spec.as_ref();
        let pod_cidrs = spec
            .and_then(|spec| spec.pod_cidrs.clone())
            .or_else(|| spec.and_then(|spec| Some(vec![spec.pod_cidr.clone()?])));
        let labels = node.metadata.labels.as_ref();
        let zone = labels.and_then(|labels| labels.get(ZONE_LABEL));
        let taints = spec
            .into_iter()
            .flat_map(|spec| spec.taints.iter().flatten());
        let info = node.status.as_ref().and_then(|it| it.node_info.as_ref());
        let is_linux = info.is_none_or(|info| is_linux(&info.operating_system));
        Self {
            has_other_system: !is_linux,
            uid: node.metadata.uid.clone().unwrap_or_default(),
            pod_cidrs: pod_cidrs.unwrap_or_default(),
            addresses: match is_linux {
                true => own_addresses(|kind| addresses_of_type(node, kind)),
                false => Vec::new(),
            },
            zone: zone.map(|zone| zone.as_str().into()),
            listed: addresses_of_type(node, "InternalIP")
                .chain(addresses_of_type(node, "ExternalIP"))
                .collect(),
            labels: labels.cloned().unwrap_or_default(),
            is_leaving: node.metadata.deletion_timestamp.is_some()
                || taints.clone().any(|it| it.key == DELETION_TAINT),
            awaits_cloud: taints.clone().any(|it| it.key == CLOUD_TAINT),
        }
    }

    /// Returns the first two addresses of each of `spec.podCIDRs`. The plugin `host-local` gives
    /// them to no pod: one is the gateway, and Flannel's tunnel has the other.
    pub(super) fn among_pods(&self) -> Vec<IpAddr> {
        let networks = self.pod_cidrs.iter().filter_map(|it| it.parse().ok());
        let first_two = |it: IpNet| [address_at(&it.trunc(), 0), address_at(&it.trunc(), 1)];
        networks.flat_map(first_two).collect()
    }

    /// The parts of the cluster's address space that `spec.podCIDRs` names, and the problems. In a
    /// dual-stack cluster only the IPv4 networks count, because the IPv6 addresses follow from
    /// them.
    ///
    /// Pods use only a small part of an IPv6 cluster CIDR. A node's network in the rest of it, such
    /// as the /64 that kubeadm assigns, is valid and has no effect. So is, with an API server, a
    /// network outside the cluster CIDRs: it belongs to an earlier pod network, and cannot be
    /// changed.
    pub(super) fn spans(&self, name: &str, settings: &Settings) -> (Vec<Span>, Vec<Diagnostic>) {
        let mut spans = Vec::new();
        let mut problems = Vec::new();
        for cidr in &self.pod_cidrs {
            let network = cidr.parse::<IpNet>().ok();
            if settings.addressing.ipv4 && matches!(network, Some(IpNet::V6(_))) {
                continue;
            }
            let space = settings.space;
            let is_in_cluster = |network: IpNet| {
                let mut cidrs = settings.cluster_cidrs.iter();
                cidrs.any(|cidr| cidr.contains(&network))
            };
            let is_of_another = |network: IpNet| {
                let mut cidrs = settings.cluster_cidrs.iter();
                !settings.derives_endpoints && !cidrs.any(|cidr| overlap(cidr, &network))
            };
            let span = network.and_then(|network| span(network, settings));
            match span.filter(|it| space.overlaps(*it) && it.length() >= space.length()) {
                Some(span) => spans.push(span),
                None if network.is_some_and(|it| is_in_cluster(it) || is_of_another(it)) => {}
                None => {
                    let message = format!(
                        "\"{cidr}\" is not part of the cluster CIDRs {}",
                        display_list(&settings.cluster_cidrs)
                    );
                    let node = ObjectRef::node(name);
                    problems.push(Diagnostic::new(node, POD_CIDRS, message));
                }
            }
        }
        (spans, problems)
    }

    /// Returns the problems of the host's own addresses: there is none, or hosts route one of them
    /// into the pod network.
    pub(super) fn address_problems(&self, name: &str, settings: &Settings) -> Vec<Diagnostic> {
        let problem = |message| Diagnostic::new(ObjectRef::node(name), ADDRESSES, message);
        if !settings.knows_hosts() {
            return Vec::new();
        }
        if self.has_other_system {
            let message =
                "is not linux, so weft leaves the node out; its pods need another network";
            return vec![Diagnostic::new(ObjectRef::node(name), SYSTEM, message)];
        }
        // Without an API server, the nodes file has the addresses.
        if self.addresses.is_empty() && !settings.derives_endpoints {
            let message = if self.awaits_cloud {
                AWAITS_CLOUD
            } else {
                NO_ADDRESS
            };
            return vec![problem(message.to_owned())];
        }
        // A pool that weft does not announce may have a node's address, as with kube-vip.
        let announced = match settings.features.announces() {
            true => &settings.load_balancer_pool,
            false => &Vec::new(),
        };
        let routed = [
            (announced, "loadBalancerPools (--load-balancer-pool)"),
            (&settings.join_cidrs, "joinCIDRs (--join-cidr)"),
            (&settings.cluster_cidrs, "clusterCIDRs (--cluster-cidr)"),
            (
                &settings.namespace_cidrs,
                "namespaceCIDRs (--namespace-cidr)",
            ),
            (&settings.service_cidrs, "serviceCIDRs (--service-cidr)"),
            (&settings.reserved_cidrs, "serviceCIDRs (--service-cidr)"),
        ];
        let overlaps = self.addresses.iter().filter_map(|address| {
            routed.iter().find_map(|(networks, setting)| {
                let network = networks.iter().find(|it| it.contains(address))?;
                Some(problem(format!(
                    "{address} is in {network} of {setting}, so packets for this node may enter the pod network instead; choose a network that no node uses"
                )))
            })
        });
        overlaps.collect()
    }
}

fn addresses_of_type(node: &core::Node, kind: &str) -> impl Iterator<Item = IpAddr> {
    let all = node
        .status
        .iter()
        .flat_map(|it| it.addresses.iter().flatten());
    all.filter(move |it| it.type_ == kind)
        .filter_map(|it| it.address.parse().ok())
}

fn span(network: IpNet, settings: &Settings) -> Option<Span> {
    match network {
        IpNet::V4(network) => settings.addressing.ipv4.then(|| Span::of(network)),
        IpNet::V6(network) => {
            let length = network.prefix_len().checked_sub(96)?;
            let first = settings.addressing.index(network.network().into())?;
            Some(Span::containing(first, length))
        }
    }
}

/// Field of a Node with the networks of its pods.
pub(crate) const POD_CIDRS: &str = "spec.podCIDRs";
/// Field of a Node with the addresses of its host.
const ADDRESSES: &str = "status.addresses";
const SYSTEM: &str = "status.nodeInfo.operatingSystem";
const NO_ADDRESS: &str = "has no InternalIP and no ExternalIP, so weft leaves the node out; give its kubelet --node-ip, or check the cloud controller manager";
/// Label of the nodes that may hold egress addresses. Its value does not matter.
pub(crate) const ASSIGNABLE: &str = "k8s.ovn.org/egress-assignable";
/// Label with a node's topology zone.
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const DELETION_TAINT: &str = "ToBeDeletedByClusterAutoscaler";
const CLOUD_TAINT: &str = "node.cloudprovider.kubernetes.io/uninitialized";
/// With its field, this must fit into the 256 characters of an Event.
const AWAITS_CLOUD: &str = "weft waits for the cloud controller to set one, which may wait for weft's kubernetes Service; give the kubelet --node-ip, or give the cloud controller hostNetwork and the API server's address in KUBERNETES_SERVICE_HOST";
