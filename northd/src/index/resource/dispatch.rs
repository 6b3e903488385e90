//! Passes each kind of Kubernetes object to its parser, and to its *sub-index*: the field of
//! `Index` that stores objects of this kind.
//!
//! A *machine* is a virtual machine of KubeVirt. It runs in a *launcher* pod, and in two during a
//! live migration. If it keeps its address, the index replaces its launchers by one stand-in pod
//! (`workloads/machines.rs`). The *guest* is the system inside a machine. It may have a MAC address
//! of its own, which its launchers then ask for (`workloads/guests.rs`).
//!
//! A *foreign* object is a policy of another network plugin, such as Calico. weft does not enforce
//! it, and stores only a problem that reports this.
//!
//! Invariant: no `match` here has a default arm, so a kind without a place does not compile.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;
use weft_schema::internal::kinds::{BuiltInKind, CustomKind, KindId};

use super::{Body, Custom, Resource};
use crate::diagnostic::ObjectRef;
use crate::index::Index;
use crate::index::edge::metallb::{self, Written};
use crate::index::edge::{bgp, egress, pools};
use crate::index::objects::document::Document;
use crate::index::objects::id::{NetworkId, PodId, PolicyApi, PolicyId, PolicyKind, ServiceId};
use crate::index::objects::object::{ClusterPolicy, NetworkDefinition};
use crate::index::policies::cilium::{CidrGroup, Others};
use crate::index::problems::Subject;
use crate::index::workloads::guests::{self, GuestMac};
use crate::index::workloads::labels::PodSelector;

/// The meaning of a [`Custom`] object, for the sub-index that takes it.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Content {
    Pool(Written<pools::metallb::Content>),
    Bgp(Written<bgp::spec::Content>),
    Egress(Written<egress::spec::Content>),
    Guest(GuestMac),
    /// The fields `spec` and `specs` of a policy. Their meaning depends on other objects.
    Cilium(Value),
    CidrGroup(CidrGroup),
}

impl Custom {
    /// Returns the selector of the pods that it applies to, if it has one.
    pub(crate) fn pods(&self) -> Option<&PodSelector> {
        match &self.content {
            Content::Egress(it) => it.content.selector.as_ref(),
            Content::Pool(_)
            | Content::Bgp(_)
            | Content::Guest(_)
            | Content::Cilium(_)
            | Content::CidrGroup(_) => None,
        }
    }
}

impl Resource {
    /// Like [`Resource::of_body`], for an object without `specs`.
    pub(crate) fn custom(kind: CustomKind, metadata: ObjectMeta, spec: Value) -> Self {
        let specs = Value::Null;
        Self::of_body(
            kind,
            Body {
                metadata,
                spec,
                specs,
            },
        )
    }

    /// Parses an object of a custom resource.
    pub(crate) fn of_body(
        kind: CustomKind,
        Body {
            metadata,
            spec,
            specs,
        }: Body,
    ) -> Self {
        let mut document = Document { metadata, spec };
        let policy = |kind, Document { metadata, spec }| {
            Self::ClusterPolicy(Box::new(ClusterPolicy {
                kind,
                metadata,
                spec,
            }))
        };
        let pool = |parse| Content::Pool(Written::read(&document, parse));
        let bgp = |parse| Content::Bgp(Written::read(&document, parse));
        let content = match kind {
            CustomKind::ClusterNetworkPolicy => return policy(PolicyKind::Cluster, document),
            CustomKind::AdminNetworkPolicy => return policy(PolicyKind::Admin, document),
            CustomKind::BaselineAdminNetworkPolicy => {
                return policy(PolicyKind::Baseline, document);
            }
            CustomKind::NetworkAttachmentDefinition => {
                return Self::Network(Box::new(NetworkDefinition {
                    metadata: document.metadata,
                    spec: serde_json::from_value(document.spec).unwrap_or_default(),
                }));
            }
            CustomKind::IPAddressPool => pool(pools::metallb::read_pool),
            CustomKind::L2Advertisement => pool(pools::metallb::read_advertisement),
            CustomKind::BGPAdvertisement => bgp(bgp::spec::read_advertisement),
            CustomKind::BFDProfile => bgp(bgp::spec::read_profile),
            CustomKind::Community => bgp(bgp::spec::read_aliases),
            CustomKind::BGPPeer => bgp(bgp::spec::read_peer),
            CustomKind::EgressIP => Content::Egress(Written::read(&document, egress::spec::read)),
            CustomKind::VirtualMachineInstance => Content::Guest(guests::read_mac(&document)),
            CustomKind::CiliumNetworkPolicy | CustomKind::CiliumClusterwideNetworkPolicy => {
                Content::Cilium(Value::from_iter([
                    ("spec", document.spec.take()),
                    ("specs", specs),
                ]))
            }
            CustomKind::CiliumCIDRGroup => Content::CidrGroup(CidrGroup::read(&document)),
        };
        Self::Custom(Box::new(Custom {
            kind,
            metadata: document.metadata,
            content,
        }))
    }
}

impl Index {
    /// Adds an object, or replaces the one of the same name.
    pub(crate) fn apply_resource(&mut self, resource: Resource) {
        match resource {
            Resource::Namespace(namespace) => self.apply_namespace(&namespace),
            Resource::Pod(pod) => self.apply_pod_or_launcher(*pod),
            Resource::Node(node) => {
                self.hosts.apply(&node);
                // `holders` chooses the nodes that announce an address, and prefers ready ones.
                self.holders.observe_node(&node);
                // While weft replaces another pod network, a node's labels and annotations decide
                // whether its pods get ports. So these pods are applied again.
                let pods = self.migration.apply_node(&node);
                pods.into_iter().for_each(|pod| self.apply_pod(pod));
            }
            Resource::Service(service) => self.services.apply(&service, &mut self.labels),
            Resource::EndpointSlice(slice) => self.services.apply_slice(&slice),
            Resource::NetworkPolicy(policy) => self.policies.apply(&policy, &mut self.labels),
            Resource::ClusterPolicy(policy) => {
                self.policies.apply_of_cluster(&policy, &mut self.labels);
            }
            Resource::Network(definition) => self.apply_network(&definition),
            Resource::Foreign(policy) => {
                let subject = Subject::Foreign(policy.reference());
                self.problems.set(subject, vec![policy.problem()]);
            }
            Resource::Custom(object) => self.apply_custom(*object),
        }
    }

    fn apply_custom(&mut self, object: Custom) {
        let reference = object.reference();
        // MetalLB's objects count only if weft announces addresses, and only in MetalLB's or weft's
        // namespace. Any other is stored without effect, with the reason as its problem.
        let refusal = || metallb::refusal(&self.settings, &self.own_namespace, &reference);
        match object.content {
            Content::Pool(it) => self.pools.objects.apply(&reference, it.unless(refusal())),
            Content::Bgp(it) => self.bgp.objects.apply(&reference, it.unless(refusal())),
            Content::Egress(written) => {
                (self.egress).apply(&reference.name, written, &mut self.labels);
            }
            Content::Guest(mac) => self.set_guest(&reference, Some(mac)),
            Content::Cilium(body) => {
                let id = PolicyId::new(PolicyApi::Cilium, &reference.namespace, &reference.name);
                let mut others = Others {
                    settings: &self.settings,
                    services: &self.services,
                    policies: &mut self.policies,
                    labels: &mut self.labels,
                };
                self.cilium
                    .apply(id, (&object.metadata, &body), &mut others);
            }
            Content::CidrGroup(group) => {
                (self.cilium).set_group(&reference.name, Some(group), &mut self.problems);
            }
        }
    }

    /// Removes an object. Does nothing if it does not exist.
    pub fn delete(&mut self, object: &ObjectRef) {
        // Only references to foreign objects have an `api_version`. It is tested first, because
        // their kind may have the name of an enforced one, such as `NetworkPolicy`.
        if !object.api_version.is_empty() {
            let subject = Subject::Foreign(object.clone());
            return self.problems.set(subject, Vec::new());
        }
        match KindId::named(&object.kind) {
            Some(KindId::BuiltIn(kind)) => self.delete_built_in(kind, object),
            Some(KindId::Custom(kind)) => self.delete_custom(kind, object),
            None => {}
        }
    }

    fn delete_built_in(&mut self, kind: BuiltInKind, object: &ObjectRef) {
        let (namespace, name) = (object.namespace.as_str(), object.name.as_str());
        match kind {
            BuiltInKind::Namespace => self.delete_namespace(&name.into()),
            BuiltInKind::Pod => {
                let pod = PodId::new(namespace, name);
                self.guests.forget(&pod);
                // If the pod was a launcher, the stand-in pod is derived again from the remaining
                // launchers, or deleted with the last one.
                match self.machines.remove(&pod, None) {
                    Some(machine) => self.apply_machine(&machine),
                    None => self.delete_pod(&pod),
                }
            }
            BuiltInKind::Node => {
                self.hosts.remove(name);
                self.holders.forget_node(name);
                let pods = self.migration.remove_node(name);
                pods.into_iter().for_each(|pod| self.apply_pod(pod));
            }
            BuiltInKind::Service => {
                let service = ServiceId::new(namespace, name);
                let (labels, problems) = (&mut self.labels, &mut self.problems);
                self.services.remove(&service, labels, problems);
            }
            BuiltInKind::EndpointSlice => self.services.remove_slice(namespace, name),
            BuiltInKind::NetworkPolicy => self.delete_policy(PolicyKind::Network, object),
        }
    }

    fn delete_custom(&mut self, kind: CustomKind, object: &ObjectRef) {
        match kind {
            CustomKind::ClusterNetworkPolicy => self.delete_policy(PolicyKind::Cluster, object),
            CustomKind::AdminNetworkPolicy => self.delete_policy(PolicyKind::Admin, object),
            CustomKind::BaselineAdminNetworkPolicy => {
                self.delete_policy(PolicyKind::Baseline, object);
            }
            CustomKind::NetworkAttachmentDefinition => {
                if let Some(network) = NetworkId::attachment(&object.namespace, &object.name) {
                    self.networks.withdraw(&network);
                }
            }
            CustomKind::IPAddressPool | CustomKind::L2Advertisement => {
                self.pools.remove(object, &mut self.problems);
            }
            CustomKind::BGPAdvertisement
            | CustomKind::BFDProfile
            | CustomKind::Community
            | CustomKind::BGPPeer => self.bgp.remove(object, &mut self.problems),
            CustomKind::EgressIP => {
                (self.egress).remove(&object.name, &mut self.labels, &mut self.problems);
            }
            CustomKind::VirtualMachineInstance => self.set_guest(object, None),
            CustomKind::CiliumNetworkPolicy | CustomKind::CiliumClusterwideNetworkPolicy => {
                self.delete_policy(PolicyApi::Cilium, object);
            }
            CustomKind::CiliumCIDRGroup => {
                (self.cilium).set_group(&object.name, None, &mut self.problems);
            }
        }
    }

    fn delete_policy(&mut self, kind: impl Into<PolicyApi>, object: &ObjectRef) {
        let policy = PolicyId::new(kind, &object.namespace, &object.name);
        self.cilium.forget(&policy);
        (self.policies).remove(&policy, &mut self.labels, &mut self.problems);
    }

    /// Sets the MAC address of a `VirtualMachineInstance`, and applies the affected launchers
    /// again. `None` removes the instance.
    fn set_guest(&mut self, instance: &ObjectRef, mac: Option<GuestMac>) {
        for launcher in self.guests.set(instance, mac, &mut self.problems) {
            self.apply_pod_or_launcher(launcher);
        }
    }

    /// Lists all stored objects, so that a caller can delete those that no longer exist.
    pub(crate) fn references(&self) -> Vec<ObjectRef> {
        let pods = self.pod_references();
        pods.chain(self.other_references()).collect()
    }

    /// Lists the stored objects with this [`ObjectRef::full_kind`].
    pub(crate) fn references_of(&self, kind: &str) -> impl Iterator<Item = ObjectRef> {
        // Most objects are pods, so the lists of other kinds do not visit them.
        let pods = (kind == "Pod").then(|| self.pod_references());
        let others = self.other_references();
        let others = others.filter(move |it| it.full_kind() == kind);
        pods.into_iter().flatten().chain(others)
    }

    fn pod_references(&self) -> impl Iterator<Item = ObjectRef> {
        // Only stand-in pods have `attached` launchers. They are no objects, but the launchers are.
        let pods = self.labels.pods();
        let pods = pods.filter(|it| self.machines.attached(it).is_none());
        let pods = pods.chain(self.machines.launchers().cloned());
        pods.map(|it| ObjectRef::pod(&it.namespace, &it.name))
    }

    fn other_references(&self) -> impl Iterator<Item = ObjectRef> {
        // A Namespace is listed as the source of its network. If it has a router of its own, it
        // also has a `Tenant` network, which would list it twice.
        let networks = self.networks.declared();
        let networks = networks.filter(|it| !matches!(it, NetworkId::Tenant(_)));
        let services = self.services.names();
        let services = services.map(|it| ObjectRef::service(&it.namespace, &it.name));
        let slices = self.services.slice_names();
        let slices = slices.map(|(namespace, name)| ObjectRef::endpoint_slice(namespace, name));
        let policies = self.policies.names().map(PolicyId::reference);
        let nodes = self.hosts.nodes().keys().map(|node| ObjectRef::node(node));
        networks
            .map(NetworkId::source)
            .chain(services)
            .chain(slices)
            .chain(policies)
            .chain(nodes)
            .chain(self.pools.objects.all.keys().cloned())
            .chain(self.bgp.objects.all.keys().cloned())
            .chain(self.egress.references())
            .chain(self.cilium.references())
            .chain(self.guests.references().cloned())
            .chain(self.problems.foreign().cloned())
    }
}
