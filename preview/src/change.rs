//! A change, and what Kubernetes would make of it.
//!
//! Deleting a namespace deletes its objects. An applied object keeps the fields that the API server
//! and controllers have written, such as the address of a pod and the node ports of a Service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::api::core::v1::{Service, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;
use weft_northd::ObjectRef;
use weft_northd::index::Pod;
use weft_northd::internal::{Inventory, Resource, Workload};
use weft_schema::internal::staged;

use crate::cilium::Needs;
use crate::cluster::{Cluster, Origin, WorkloadId};

/// Returns whether an object is a policy that weft does not enforce.
pub(crate) fn is_staged(object: &Resource) -> bool {
    let metadata = match object {
        Resource::NetworkPolicy(policy) => &policy.metadata,
        Resource::ClusterPolicy(policy) => &policy.metadata,
        other => match other.cilium_policy() {
            Some((metadata, _)) => metadata,
            None => return false,
        },
    };
    let annotation = metadata
        .annotations
        .as_ref()
        .and_then(|it| it.get(staged::ANNOTATION));
    annotation.is_some_and(|it| it == "true")
}

/// Objects to apply and to delete.
#[derive(Debug, Default)]
pub struct Change {
    /// The objects to add or replace.
    pub applied: Inventory,
    /// The objects to delete. Only their names count.
    pub deleted: Inventory,
    /// True if all objects that `applied` lacks are deleted.
    pub prunes: bool,
    /// Harmless kinds of other projects: `Kafka`, `Kafka.kafka.strimzi.io`, or a whole API group.
    pub ignored_kinds: Vec<String>,
}

impl Change {
    /// Adds objects that exist already, and that take effect with the change.
    pub fn switch_on(&mut self, mut objects: Vec<Resource>) {
        let deleted = references(&self.deleted);
        objects.retain(|it| !self.prunes && !deleted.contains(&it.reference()));
        self.applied.objects.splice(..0, objects);
    }
}

/// The objects that differ after a change. `None` stands for a deleted one.
#[derive(Debug, Default)]
pub(crate) struct Edits {
    pub(crate) objects: BTreeMap<ObjectRef, Option<Resource>>,
    /// By namespace and name.
    pub(crate) pods: BTreeMap<(Arc<str>, Arc<str>), Option<Pod>>,
    pub(crate) workloads: BTreeMap<WorkloadId, Option<Workload>>,
    /// Objects to delete that do not exist.
    pub(crate) missing: Vec<ObjectRef>,
    /// The [opaque](Inventory::opaque) objects that may differ.
    pub(crate) opaque: BTreeSet<ObjectRef>,
    /// The [foreign](Inventory::foreign) ones.
    pub(crate) foreign: BTreeSet<ObjectRef>,
    /// All objects of both sorts after the change. They may have pods that the sample lacks.
    pub(crate) unread: BTreeSet<ObjectRef>,
    /// What Cilium's policies need, before or after the change.
    pub(crate) cilium: Needs,
}

impl Edits {
    pub(crate) fn new(cluster: &Cluster, change: Change) -> Edits {
        let mut edits = Edits {
            opaque: differing(&cluster.opaque, &change, |it| &it.opaque),
            foreign: differing(&cluster.foreign, &change, |it| &it.foreign),
            ..Edits::default()
        };
        let is_heeded = |it: &ObjectRef| {
            let (kind, group) = it.kind.split_once('.').unwrap_or_default();
            let is_named = |name: &String| {
                [kind, group, &it.kind]
                    .iter()
                    .any(|it| it.eq_ignore_ascii_case(name))
            };
            !change.ignored_kinds.iter().any(is_named)
        };
        edits.foreign.retain(is_heeded);
        let present = cluster.opaque.keys().chain(cluster.foreign.keys());
        let (applied, deleted) = (&change.applied, &change.deleted);
        let kept = present.filter(|it| {
            !change.prunes && !deleted.opaque.contains_key(it) && !deleted.foreign.contains_key(it)
        });
        let all = kept
            .chain(applied.opaque.keys())
            .chain(applied.foreign.keys());
        edits.unread = all
            .filter(|it| may_create_pods(it) && is_heeded(it))
            .cloned()
            .collect();
        let applied = references(&change.applied);
        let mut deleted = references(&change.deleted);
        if change.prunes {
            deleted.extend(all_of(cluster).filter(|it| !applied.contains(it)));
        }
        let namespaces = deleted.iter().filter(|it| it.kind == "Namespace");
        let namespaces = BTreeSet::from_iter(namespaces.map(|it| it.name.clone()));
        if !namespaces.is_empty() {
            deleted.extend(all_of(cluster).filter(|it| namespaces.contains(&it.namespace)));
        }
        for object in change.applied.objects {
            edits.apply(cluster, object);
        }
        for workload in change.applied.workloads {
            let id = WorkloadId::of(&workload);
            if cluster.groups.get(&id).and_then(|it| it.declared.as_ref()) != Some(&workload) {
                edits.workloads.insert(id, Some(workload));
            }
        }
        for object in deleted {
            edits.delete(cluster, object);
        }
        let changed = edits.objects.values().flatten();
        edits.cilium = Needs::of(cluster.objects.values().chain(changed));
        edits
    }

    pub(crate) fn len(&self) -> usize {
        self.objects.len() + self.pods.len() + self.workloads.len()
    }

    /// Returns the namespaces with an end of each connection that the change can affect. `None`
    /// stands for all.
    pub(crate) fn namespaces(&self) -> Option<BTreeSet<String>> {
        let of_objects = self.objects.keys().map(|id| match id.kind.as_str() {
            "Namespace" => Some(id.name.clone()),
            "Service" | "EndpointSlice" if self.cilium.may_name(id) => None,
            "Service"
            | "EndpointSlice"
            | "NetworkPolicy"
            | "CiliumNetworkPolicy"
            | "NetworkAttachmentDefinition" => Some(id.namespace.clone()),
            _ => None,
        });
        let of_pods = self.pods.keys().map(|it| &it.0);
        let others = of_pods.chain(self.workloads.keys().map(|it| &it.namespace));
        of_objects
            .chain(others.map(|it| Some(it.to_string())))
            .collect()
    }

    /// Returns an object as it is after the change. Pods and workloads are none.
    pub(crate) fn after<'a>(
        &'a self,
        cluster: &'a Cluster,
        id: &ObjectRef,
    ) -> Option<&'a Resource> {
        let edited = self.objects.get(id).map(Option::as_ref);
        edited.unwrap_or_else(|| cluster.objects.get(id))
    }

    pub(crate) fn deletes_node(&self, node: &str) -> bool {
        matches!(self.objects.get(&ObjectRef::node(node)), Some(None))
    }

    fn apply(&mut self, cluster: &Cluster, mut object: Resource) {
        if let Resource::Pod(mut pod) = object {
            let name = (Arc::clone(&pod.namespace), Arc::clone(&pod.name));
            let old = cluster.pod(&name.0, &name.1);
            if let Some(old) = old {
                keep_of_pod(old, &mut pod, cluster.origin);
            }
            if old != Some(&*pod) {
                self.pods.insert(name, Some(*pod));
            }
            return;
        }
        let id = object.reference();
        let old = cluster.objects.get(&id);
        if old == Some(&object) {
            return;
        }
        if let Some(old) = old {
            keep(old.clone(), &mut object, cluster.origin);
        }
        if old != Some(&object) {
            self.objects.insert(id, Some(object));
        }
    }

    fn delete(&mut self, cluster: &Cluster, object: ObjectRef) {
        let workload = WorkloadId::new(&object.namespace, &object.name, &object.kind);
        if cluster.objects.contains_key(&object) {
            self.objects.insert(object, None);
        } else if object.kind == "Pod" && cluster.pod(&object.namespace, &object.name).is_some() {
            self.pods
                .insert((workload.namespace, object.name.into()), None);
        } else if cluster.groups.contains_key(&workload) {
            self.workloads.insert(workload, None);
        } else {
            self.missing.push(object);
        }
    }
}

fn may_create_pods(object: &ObjectRef) -> bool {
    let kind = object.kind.as_str();
    let is_route = kind.ends_with(".networking.k8s.io") && !kind.starts_with("Gateway.");
    !is_route && !["Pod", "Endpoints"].contains(&kind)
}

/// Returns the objects of one list of an inventory that a change may alter.
fn differing(
    present: &BTreeMap<ObjectRef, Value>,
    change: &Change,
    list: fn(&Inventory) -> &BTreeMap<ObjectRef, Value>,
) -> BTreeSet<ObjectRef> {
    let applied = list(&change.applied);
    let changed = applied
        .iter()
        .filter(|(id, spec)| present.get(id) != Some(spec));
    let pruned = present
        .keys()
        .filter(|it| change.prunes && !applied.contains_key(it));
    let deleted = list(&change.deleted).keys().chain(pruned);
    // A Pod that is gone has no host ports.
    let deleted = deleted.filter(|it| it.kind != "Pod");
    changed.map(|it| it.0).chain(deleted).cloned().collect()
}

fn references(inventory: &Inventory) -> BTreeSet<ObjectRef> {
    let workloads = inventory.workloads.iter().map(|it| it.reference.clone());
    let objects = inventory.objects.iter().map(Resource::reference);
    objects.chain(workloads).collect()
}

fn all_of(cluster: &Cluster) -> impl Iterator<Item = ObjectRef> {
    let of_groups = cluster.groups.values().flat_map(|group| {
        let pods = group.pods.iter();
        let pods = pods.map(|it| ObjectRef::pod(&it.namespace, &it.name));
        pods.chain(group.declared.iter().map(|it| it.reference.clone()))
    });
    cluster.objects.keys().cloned().chain(of_groups)
}

fn keep_of_pod(old: &Pod, new: &mut Pod, origin: Origin) {
    new.uid.clone_from(&old.uid);
    new.node = new.node.take().or_else(|| old.node.clone());
    if new.addresses.is_empty() {
        new.addresses.clone_from(&old.addresses);
    }
    if origin == Origin::ApiServer {
        let written = std::mem::replace(&mut new.annotations, old.annotations.clone());
        new.annotations.extend(written);
        (new.is_ready, new.is_terminating) = (old.is_ready, old.is_terminating);
    }
}

/// Copies the fields that the new version of an object leaves to Kubernetes.
fn keep(mut old: Resource, new: &mut Resource, origin: Origin) {
    if let Some((old, new)) = old.metadata_mut().zip(new.metadata_mut()) {
        new.uid = old.uid.take();
        new.creation_timestamp = old.creation_timestamp.take();
        if origin == Origin::ApiServer {
            merge(old, new);
        }
    }
    match (old, new) {
        (Resource::Node(old), Resource::Node(new)) => {
            new.spec = new.spec.take().or(old.spec);
            new.status = new.status.take().or(old.status);
        }
        (Resource::Service(old), Resource::Service(new)) => {
            keep_of_service(*old, new);
        }
        _ => {}
    }
}

/// Like `kubectl apply`, removes only those labels and annotations that were applied before.
fn merge(old: &mut ObjectMeta, new: &mut ObjectMeta) {
    let applied = old.annotations.as_ref().and_then(|it| it.get(LAST_APPLIED));
    let applied: Option<Value> = applied.and_then(|it| serde_json::from_str(it).ok());
    let applied = applied.unwrap_or_default();
    let managers = old.managed_fields.iter().flatten();
    let appliers = managers.filter(|it| APPLIERS.contains(&it.manager.as_deref().unwrap_or("")));
    let owned =
        Vec::from_iter(appliers.filter_map(|it| it.fields_v1.as_ref()?.0.get("f:metadata")));
    for (field, old, new) in [
        ("labels", &mut old.labels, &mut new.labels),
        ("annotations", &mut old.annotations, &mut new.annotations),
    ] {
        for (key, value) in old.take().into_iter().flatten() {
            let owns = |it: &&Value| it[format!("f:{field}")].get(format!("f:{key}")).is_some();
            // If any other tool has staged a policy, the worse case is that it now enforces it.
            let is_removed = applied["metadata"][field].get(&key).is_some()
                || owned.iter().any(owns)
                || key == staged::ANNOTATION && applied.is_null();
            if !is_removed {
                new.get_or_insert_default().entry(key).or_insert(value);
            }
        }
    }
}

fn keep_of_service(old: Service, new: &mut Service) {
    new.status = new.status.take().or(old.status);
    let (Some(old), Some(new)) = (old.spec, &mut new.spec) else {
        return;
    };
    if new.cluster_ip.is_none() && new.cluster_ips.is_none() && new.type_.as_deref() != EXTERNAL {
        (new.cluster_ip, new.cluster_ips) = (old.cluster_ip, old.cluster_ips);
        new.ip_families = new.ip_families.take().or(old.ip_families);
        new.ip_family_policy = new.ip_family_policy.take().or(old.ip_family_policy);
    }
    if has_node_ports(new) {
        for port in new.ports.iter_mut().flatten() {
            let mut before = old.ports.iter().flatten();
            let before = before.find(|it| it.name == port.name);
            port.node_port = port.node_port.or(before.and_then(|it| it.node_port));
        }
    }
}

/// Returns whether the type of a Service has node ports.
pub(crate) fn has_node_ports(spec: &ServiceSpec) -> bool {
    matches!(spec.type_.as_deref(), Some("NodePort" | "LoadBalancer"))
}

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The field managers that apply manifests, and remove the fields that these no longer have.
const APPLIERS: [&str; 5] = [
    "kubectl",
    "helm",
    "helm-controller",
    "kustomize-controller",
    "argocd-controller",
];
/// The type of Services without an address.
const EXTERNAL: Option<&str> = Some("ExternalName");
