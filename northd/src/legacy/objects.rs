//! [`Object`], the view of a `Resource`, and the methods that take it.
//!
//! `Resource` (`index/resource.rs`) is northd's own type for a Kubernetes object. `Object` is its
//! public predecessor, which lacks the variant `Custom`.

use std::collections::BTreeSet;
use std::sync::Arc;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::discovery::v1 as discovery;
use k8s_openapi::api::networking::v1 as networking;

use crate::diagnostic::ObjectRef;
use crate::index::{ClusterPolicy, ForeignPolicy, Index, NetworkDefinition, Pod, Record, Resource};
use crate::standalone::Placement;

/// An object that the index accepts.
#[derive(Clone, Debug, PartialEq)]
pub enum Object {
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
}

impl Object {
    /// The object's name and kind.
    #[must_use]
    pub fn reference(&self) -> ObjectRef {
        Resource::from_object(self.clone()).reference()
    }
}

impl From<core::Pod> for Object {
    fn from(pod: core::Pod) -> Self {
        Self::Pod(Box::new(pod.into()))
    }
}

impl Resource {
    pub(crate) fn from_object(object: Object) -> Self {
        match object {
            Object::Namespace(it) => Self::Namespace(it),
            Object::Pod(it) => Self::Pod(it),
            Object::Node(it) => Self::Node(it),
            Object::Service(it) => Self::Service(it),
            Object::EndpointSlice(it) => Self::EndpointSlice(it),
            Object::NetworkPolicy(it) => Self::NetworkPolicy(it),
            Object::ClusterPolicy(it) => Self::ClusterPolicy(it),
            Object::Network(it) => Self::Network(it),
            Object::Foreign(it) => Self::Foreign(it),
        }
    }

    /// `None` if [`Object`] has no variant for its kind.
    pub(crate) fn into_object(self) -> Option<Object> {
        Some(match self {
            Self::Namespace(it) => Object::Namespace(it),
            Self::Pod(it) => Object::Pod(it),
            Self::Node(it) => Object::Node(it),
            Self::Service(it) => Object::Service(it),
            Self::EndpointSlice(it) => Object::EndpointSlice(it),
            Self::NetworkPolicy(it) => Object::NetworkPolicy(it),
            Self::ClusterPolicy(it) => Object::ClusterPolicy(it),
            Self::Network(it) => Object::Network(it),
            Self::Foreign(it) => Object::Foreign(it),
            Self::Custom(_) => return None,
        })
    }
}

impl Index {
    /// Adds an object, or replaces the one of the same name.
    pub fn apply(&mut self, object: Object) {
        self.apply_resource(Resource::from_object(object));
    }

    /// Replaces all objects; those that did not change are not affected. Without a Node among the
    /// objects, the nodes stay. `records` are the addresses that pods had before a restart. They
    /// count for pods that have none.
    pub fn reset(&mut self, objects: Vec<Object>, records: Vec<Record>) {
        let resources = objects.into_iter().map(Resource::from_object);
        self.reset_resources(resources.collect(), records);
    }
}

impl Placement {
    /// Gives every pod a node, if there is one, and a UID. Forgets pods that no longer exist.
    pub fn place<'a>(
        &mut self,
        objects: impl IntoIterator<Item = &'a mut Object>,
        nodes: &BTreeSet<Arc<str>>,
    ) {
        let pods = objects.into_iter().filter_map(|it| match it {
            Object::Pod(pod) => Some(&mut **pod),
            _ => None,
        });
        self.place_pods(pods, nodes);
    }
}
