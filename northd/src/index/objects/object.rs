//! The objects for which the index does not use Kubernetes' own types: pods, policies of
//! administrators, and definitions of networks.
//!
//! A cluster has very many pods, and a complete one takes 2.6 kB, mostly for fields without a
//! value. So a pod is reduced to the fields that weft uses.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use weft_schema::internal::WORKLOAD;
use weft_schema::internal::cilium::{ACCOUNT, ACCOUNT_LABEL};

use super::annotations::{NETWORK_STATUS, NETWORKS, PREFIX};
use super::id::{PodId, PolicyKind};
use super::protocol::port_number;
use crate::diagnostic::ObjectRef;
use crate::legacy::Protocol;

/// A policy that an administrator writes for all namespaces.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterPolicy {
    /// Its kind.
    pub kind: PolicyKind,
    /// Name and other metadata.
    pub metadata: ObjectMeta,
    /// `spec`, which depends on the kind.
    pub spec: serde_json::Value,
}

/// A NetworkAttachmentDefinition (`k8s.cni.cncf.io/v1`).
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub struct NetworkDefinition {
    /// Name, namespace and other metadata.
    #[serde(default)]
    pub metadata: ObjectMeta,
    /// The network.
    #[serde(default)]
    pub spec: NetworkConfig,
}

/// The specification of a NetworkAttachmentDefinition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct NetworkConfig {
    /// Configuration of a CNI plugin, in JSON.
    #[serde(default)]
    pub config: String,
}

impl NetworkDefinition {
    /// Its kind and name.
    #[must_use]
    pub fn reference(&self) -> ObjectRef {
        reference_of("NetworkAttachmentDefinition", &self.metadata)
    }
}

/// The fields of a pod that weft uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pod {
    /// Its namespace, `default` if it names none.
    pub namespace: Arc<str>,
    /// Its name, empty if it has none.
    pub name: Arc<str>,
    /// Its UID.
    pub uid: Option<Arc<str>>,
    /// UID that the pod has on its node, if the API server has another one. This is so for static
    /// pods, which a kubelet reads from a file.
    pub mirrored: Option<Arc<str>>,
    /// The node that it is bound to.
    pub node: Option<Arc<str>>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Those of its annotations that weft reads. `weft-workload` is derived from its owner, and
    /// `weft-service-account` from its `spec`.
    pub annotations: BTreeMap<String, String>,
    /// Ports that its containers declare, those of sidecars last.
    pub ports: Vec<ContainerPort>,
    /// Addresses in its status.
    pub addresses: Vec<IpAddr>,
    /// True if it uses the host's network.
    pub is_on_host: bool,
    /// True if all its containers have ended.
    pub has_ended: bool,
    /// True if it is ready. Without a kubelet there is no such condition, and a pod counts as
    /// ready.
    pub is_ready: bool,
    /// True if it is being deleted.
    pub is_terminating: bool,
}

/// A port that a container declares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerPort {
    /// The name by which Services refer to it.
    pub name: Option<String>,
    /// Its protocol.
    pub protocol: Protocol,
    /// Its number, from 1.
    pub number: u16,
}

// A field that is read here must also be in `kubernetes/pod.rs`.
impl From<core::Pod> for Pod {
    fn from(pod: core::Pod) -> Self {
        let metadata = pod.metadata;
        let namespace = namespace_of(&metadata).into();
        let workload = crate::index::workloads::workload::of(&metadata);
        let of_launcher = crate::index::workloads::kubevirt::describe(&metadata);
        let spec = pod.spec.unwrap_or_default();
        let status = pod.status.unwrap_or_default();
        // An init container that is always restarted is a sidecar, and may serve clients.
        let sidecars = spec.init_containers.into_iter().flatten();
        let sidecars = sidecars.filter(|init| init.restart_policy.as_deref() == Some("Always"));
        let containers = spec.containers.into_iter().chain(sidecars);
        let ports = containers.flat_map(|container| container.ports.unwrap_or_default());
        let mut conditions = status.conditions.into_iter().flatten();
        let ready = conditions.find(|condition| condition.type_ == "Ready");
        let mut annotations = metadata.annotations.unwrap_or_default();
        let mirrored = annotations.remove(MIRRORED).map(Arc::from);
        annotations
            .retain(|key, _| key.starts_with(PREFIX) || key == NETWORKS || key == NETWORK_STATUS);
        annotations.extend(workload.map(|it| (WORKLOAD.to_owned(), it)));
        annotations.extend(of_launcher);
        let accounts = [spec.service_account_name, spec.service_account];
        let account = accounts.into_iter().flatten().find(|it| !it.is_empty());
        annotations.extend(
            account
                .filter(|it| it != "default")
                .map(|it| (ACCOUNT.to_owned(), it)),
        );
        let addresses = status.pod_ips.into_iter().flatten();
        Self {
            namespace,
            name: metadata.name.unwrap_or_default().into(),
            uid: metadata.uid.map(Arc::from),
            mirrored,
            node: spec
                .node_name
                .filter(|node| !node.is_empty())
                .map(Arc::from),
            labels: metadata.labels.unwrap_or_default(),
            annotations,
            ports: ports.filter_map(read_port).collect(),
            addresses: addresses.filter_map(|ip| ip.ip.parse().ok()).collect(),
            is_on_host: spec.host_network == Some(true),
            has_ended: matches!(status.phase.as_deref(), Some("Succeeded" | "Failed")),
            is_ready: ready.is_none_or(|ready| ready.status == "True"),
            is_terminating: metadata.deletion_timestamp.is_some(),
        }
    }
}

impl Pod {
    /// Its workload, such as `Deployment/web`. `None` without an owner.
    pub(crate) fn workload(&self) -> Option<&str> {
        self.annotations.get(WORKLOAD).map(String::as_str)
    }

    /// Adds its service account to its labels. Selectors then see it, and pods with different
    /// accounts get different identities.
    pub(crate) fn label_account(&mut self) {
        match self.annotations.get(ACCOUNT) {
            Some(account) => self
                .labels
                .insert(ACCOUNT_LABEL.to_owned(), account.clone()),
            None => self.labels.remove(ACCOUNT_LABEL),
        };
    }

    pub(crate) fn id(&self) -> PodId {
        PodId::sharing(&self.namespace, &self.name)
    }
}

/// The namespace of an object; `default` if it names none.
pub(crate) fn namespace_of(metadata: &ObjectMeta) -> &str {
    metadata.namespace.as_deref().unwrap_or("default")
}

/// Returns the reference to an object of a kind that has namespaces.
pub(crate) fn reference_of(kind: &str, metadata: &ObjectMeta) -> ObjectRef {
    let name = metadata.name.as_deref().unwrap_or_default();
    ObjectRef::new(kind, namespace_of(metadata), name)
}

fn read_port(port: core::ContainerPort) -> Option<ContainerPort> {
    Some(ContainerPort {
        protocol: Protocol::read(port.protocol.as_deref())?,
        number: port_number(port.container_port)?,
        name: port.name,
    })
}

/// Annotation of a static pod in the API server: the UID that the pod has on its node.
const MIRRORED: &str = "kubernetes.io/config.mirror";
