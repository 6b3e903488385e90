//! The fields of a pod from which weft derives an endpoint of a Service.
//!
//! In a cluster, Kubernetes' EndpointSlice controller derives endpoints from pods. When weft reads
//! files, no such controller runs, and weft applies the same rules itself.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::endpoint::{Endpoint, PortNumbers};
use super::spec::Target;
use crate::index::objects::object::Pod;
use crate::index::objects::protocol::Protocol;

/// A pod that can be an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Backend {
    pub(crate) node: Arc<str>,
    /// True if the pod has `hostNetwork`, and so the addresses of its node.
    pub(crate) is_on_host: bool,
    /// Addresses in its status.
    pub(crate) addresses: Vec<IpAddr>,
    /// The numbers of its named container ports, by name and protocol.
    ports: PortNumbers,
    is_ready: bool,
    is_terminating: bool,
}

impl Backend {
    /// Reads a pod; `None` if it is on no node, or has ended.
    pub(crate) fn of(pod: &Pod) -> Option<Self> {
        let node = pod.node.clone().filter(|_| !pod.has_ended)?;
        let mut ports = BTreeMap::new();
        for port in &pod.ports {
            if let Some(name) = &port.name {
                let name = (name.clone(), port.protocol.shared());
                ports.entry(name).or_insert(port.number);
            }
        }
        Some(Self {
            node,
            is_on_host: pod.is_on_host,
            addresses: pod.addresses.clone(),
            ports: ports.into(),
            is_ready: pod.is_ready,
            is_terminating: pod.is_terminating,
        })
    }

    /// Resolves the `targetPort` of a Service in this pod. Returns `None` if the pod has no
    /// container port with this name.
    pub(crate) fn target(&self, protocol: Protocol, target: &Target) -> Option<u16> {
        match target {
            Target::Number(number) => Some(*number),
            Target::Name(name) => self.ports.get(name, protocol),
        }
    }

    /// Returns the endpoint that the EndpointSlice controller would write for this pod.
    /// `publishes_not_ready` is the Service's `publishNotReadyAddresses`.
    pub(crate) fn endpoint(&self, publishes_not_ready: bool) -> Endpoint {
        Endpoint {
            is_ready: publishes_not_ready || self.is_ready && !self.is_terminating,
            is_last_resort: self.is_terminating && self.is_ready,
            node: Some(Arc::clone(&self.node)),
            ..Endpoint::default()
        }
    }
}
