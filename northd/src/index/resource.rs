//! Objects of all enforced kinds, as the watches and the files deliver them to the index.
//!
//! A custom resource is parsed when it arrives. An invalid one still has a value, with its
//! problems. `dispatch.rs` has the parser and the sub-index of each kind.

mod dispatch;

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::discovery::v1 as discovery;
use k8s_openapi::api::networking::v1 as networking;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;
use weft_schema::internal::kinds::{CustomKind, Scope};

use self::dispatch::Content;
use super::objects::foreign::ForeignPolicy;
use super::objects::object::{ClusterPolicy, NetworkDefinition, Pod, namespace_of, reference_of};
use crate::diagnostic::ObjectRef;

/// An object that the index accepts.
#[derive(Clone, Debug, PartialEq)]
pub enum Resource {
    /// A namespace: a switch.
    Namespace(Box<core::Namespace>),
    /// A pod: a port.
    Pod(Box<Pod>),
    /// A node: a place for pods, and its `spec.podCIDRs`.
    Node(Box<core::Node>),
    /// A Service: load balancers.
    Service(Box<core::Service>),
    /// Endpoints of a Service.
    EndpointSlice(Box<discovery::EndpointSlice>),
    /// A NetworkPolicy: port groups and ACLs.
    NetworkPolicy(Box<networking::NetworkPolicy>),
    /// A policy of an administrator, for all namespaces.
    ClusterPolicy(Box<ClusterPolicy>),
    /// A NetworkAttachmentDefinition: a switch for secondary interfaces of pods.
    Network(Box<NetworkDefinition>),
    /// A policy of another network, which weft only reports.
    Foreign(Box<ForeignPolicy>),
    /// An object of any other custom resource.
    Custom(Box<Custom>),
}

/// A parsed object of a custom resource.
#[derive(Clone, Debug, PartialEq)]
pub struct Custom {
    pub(crate) kind: CustomKind,
    pub(crate) metadata: ObjectMeta,
    content: Content,
}

/// An object of a custom resource as a file or a list has it, before its `spec` is parsed.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Body {
    pub(crate) metadata: ObjectMeta,
    pub(crate) spec: Value,
    /// Only Cilium's policies have it.
    pub(crate) specs: Value,
}

impl Custom {
    fn reference(&self) -> ObjectRef {
        let namespace = match self.kind.scope() {
            Scope::Namespaced => namespace_of(&self.metadata),
            Scope::Cluster => "",
        };
        let name = self.metadata.name.as_deref().unwrap_or_default();
        ObjectRef::new(self.kind.name(), namespace, name)
    }
}

impl Resource {
    /// Reduces a pod to the fields that weft uses.
    #[must_use]
    pub fn pod(pod: impl Into<Pod>) -> Self {
        Self::Pod(Box::new(pod.into()))
    }

    /// Returns its kind, namespace and name.
    #[must_use]
    pub fn reference(&self) -> ObjectRef {
        let name = |metadata: &ObjectMeta| metadata.name.clone().unwrap_or_default();
        match self {
            Self::Namespace(namespace) => ObjectRef::namespace(&name(&namespace.metadata)),
            Self::Pod(pod) => ObjectRef::pod(&pod.namespace, &pod.name),
            Self::Node(node) => ObjectRef::node(&name(&node.metadata)),
            Self::Service(it) => reference_of("Service", &it.metadata),
            Self::EndpointSlice(it) => reference_of("EndpointSlice", &it.metadata),
            Self::NetworkPolicy(it) => reference_of("NetworkPolicy", &it.metadata),
            Self::ClusterPolicy(object) => {
                ObjectRef::cluster_policy(object.kind.name(), &name(&object.metadata))
            }
            Self::Network(object) => object.reference(),
            Self::Foreign(object) => object.reference(),
            Self::Custom(object) => object.reference(),
        }
    }

    /// Returns the metadata of one of Cilium's policies, and an object with its `spec` and `specs`.
    #[must_use]
    pub fn cilium_policy(&self) -> Option<(&ObjectMeta, &Value)> {
        let Self::Custom(object) = self else {
            return None;
        };
        match &object.content {
            Content::Cilium(body) => Some((&object.metadata, body)),
            _ => None,
        }
    }

    /// Returns the networks of a CiliumCIDRGroup. Any other object has none.
    #[must_use]
    pub fn grouped_networks(&self) -> &[IpNet] {
        let Self::Custom(object) = self else {
            return &[];
        };
        match &object.content {
            Content::CidrGroup(group) => group.networks.as_deref().unwrap_or_default(),
            _ => &[],
        }
    }

    /// Returns its metadata. `None` for a pod and a foreign policy, which keep only some fields.
    pub fn metadata_mut(&mut self) -> Option<&mut ObjectMeta> {
        Some(match self {
            Self::Namespace(it) => &mut it.metadata,
            Self::Node(it) => &mut it.metadata,
            Self::Service(it) => &mut it.metadata,
            Self::EndpointSlice(it) => &mut it.metadata,
            Self::NetworkPolicy(it) => &mut it.metadata,
            Self::ClusterPolicy(it) => &mut it.metadata,
            Self::Network(it) => &mut it.metadata,
            Self::Custom(it) => &mut it.metadata,
            Self::Pod(_) | Self::Foreign(_) => return None,
        })
    }

    /// Moves it to a namespace. That has no effect on an object of the whole cluster.
    pub(crate) fn set_namespace(&mut self, namespace: &str) {
        if let Self::Pod(pod) = self {
            pod.namespace = namespace.into();
        } else if let Some(metadata) = self.metadata_mut() {
            metadata.namespace = Some(namespace.to_owned());
        }
    }
}
