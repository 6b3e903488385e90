//! Nodes: the fields of a Node object that weft uses.
//!
//! Must not: look at other nodes.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;

use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::labels::LabelSet;
use crate::index::settings::{Settings, display_list};
use crate::index::span::Span;

/// A node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Node {
    pub(super) uid: String,
    /// `spec.podCIDRs`.
    pod_cidrs: Vec<String>,
    /// Addresses of the host itself. Pods on the host's network have them too.
    pub(crate) addresses: Vec<IpAddr>,
    /// Topology zone.
    pub(crate) zone: Option<Arc<str>>,
    pub(crate) labels: LabelSet,
    /// True if it is being deleted, or the cluster autoscaler is about to delete it.
    pub(super) is_leaving: bool,
}

impl Node {
    pub(super) fn of(node: &core::Node) -> Self {
        let spec = node.spec.as_ref();
        let pod_cidrs = spec
            .and_then(|spec| spec.pod_cidrs.clone())
            .or_else(|| spec.and_then(|spec| Some(vec![spec.pod_cidr.clone()?])));
        let status = node.status.as_ref();
        let addresses = status.and_then(|status| status.addresses.as_ref());
        let internal = addresses
            .into_iter()
            .flatten()
            .filter(|address| address.type_ == "InternalIP");
        let labels = node.metadata.labels.as_ref();
        let zone = labels.and_then(|labels| labels.get(ZONE_LABEL));
        let mut taints = spec
            .into_iter()
            .flat_map(|spec| spec.taints.iter().flatten());
        Self {
            uid: node.metadata.uid.clone().unwrap_or_default(),
            pod_cidrs: pod_cidrs.unwrap_or_default(),
            addresses: internal
                .filter_map(|address| address.address.parse().ok())
                .collect(),
            zone: zone.map(|zone| zone.as_str().into()),
            labels: labels.cloned().unwrap_or_default(),
            is_leaving: node.metadata.deletion_timestamp.is_some()
                || taints.any(|it| it.key == DELETION_TAINT),
        }
    }

    /// The parts of the cluster's address space that `spec.podCIDRs` names, and the problems. In a dual-stack cluster only the IPv4 networks count, because
    /// the IPv6 addresses follow from them.
    pub(super) fn spans(&self, name: &str, settings: &Settings) -> (Vec<Span>, Vec<Diagnostic>) {
        let mut spans = Vec::new();
        let mut problems = Vec::new();
        for cidr in &self.pod_cidrs {
            let network = cidr.parse::<IpNet>().ok();
            if settings.addressing.ipv4 && matches!(network, Some(IpNet::V6(_))) {
                continue;
            }
            let space = settings.space;
            let span = network.and_then(|network| span(network, settings));
            match span.filter(|it| space.overlaps(*it) && it.length() >= space.length()) {
                Some(span) => spans.push(span),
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
}

fn span(network: IpNet, settings: &Settings) -> Option<Span> {
    match network {
        IpNet::V4(network) if settings.addressing.ipv4 => {
            let first = network.network().to_bits();
            Some(Span::containing(first, network.prefix_len()))
        }
        IpNet::V6(network) => {
            let length = network.prefix_len().checked_sub(96)?;
            let first = settings.addressing.index(network.network().into())?;
            Some(Span::containing(first, length))
        }
        IpNet::V4(_) => None,
    }
}

/// Field of a Node with the networks of its pods.
pub(crate) const POD_CIDRS: &str = "spec.podCIDRs";
/// Label with a node's topology zone.
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const DELETION_TAINT: &str = "ToBeDeletedByClusterAutoscaler";
