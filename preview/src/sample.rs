//! A small cluster that behaves like the real one, and its northbound rows in both *worlds*: before
//! and after the change.
//!
//! A *class* is a set of pods of one workload that no rule can distinguish in either world. The
//! sample has one pod of each class. A workload without pods gets some from its template.
//!
//! In the namespaces that the change can affect, the sample also has the Services, and a second pod
//! of each class: its *twin*, which receives the connections within the class. In the others, one
//! class may stand for many (`sample/models.rs`).

mod models;
mod stand_ins;
mod templates;
mod wishes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{Namespace, Node};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use weft_northd::index::{ConfigError, Pod};
use weft_northd::internal::{CiliumFinding, Resource, Row, Trial, Workload};
use weft_northd::{Diagnostic, ObjectRef};
use weft_schema::internal::cilium::ACCOUNT;

use self::stand_ins::Population;
use self::templates::Templates;
use self::wishes::Labels;
use crate::addresses::Ranges;
use crate::change::Edits;
use crate::cluster::{Cluster, Group, Origin, WorkloadId};

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Sample {
    pub(crate) classes: Vec<Class>,
    pub(crate) nodes: BTreeSet<Arc<str>>,
    pub(crate) rows: [Vec<Row>; 2],
    /// The problems of objects that the change causes.
    pub(crate) problems: Vec<Diagnostic>,
    /// The fault of a policy in manifests after the change, for which a cluster may lack it.
    pub(crate) invalid: Option<Diagnostic>,
}

#[derive(Debug)]
pub(crate) struct Class {
    pub(crate) workload: WorkloadId,
    /// The names of its pods. The first one is in the sample.
    pub(crate) pods: Vec<Arc<str>>,
    pub(crate) has_twin: bool,
    /// True if its pods have their host's network after the change.
    pub(crate) is_on_host: bool,
    /// The position of an earlier class that stands for it. The sample then has none of its pods.
    pub(crate) model: Option<usize>,
}

/// The selectors that get a *stand-in*, an invented pod, if no pod fits them. Only manifests get
/// any, because they seldom have all pods of their cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StandIns {
    None,
    /// Those of the policies after the change.
    OfResult,
    /// Those of the policies and the changed Services, before and after the change.
    OfBoth,
}

/// A pod in both worlds. `None` in one that lacks it.
type Versions = [Option<Pod>; 2];

struct Sampling<'a> {
    edits: &'a Edits,
    ranges: &'a Ranges,
    templates: Templates<'a>,
    namespaces: Option<BTreeSet<String>>,
    deleted_nodes: BTreeSet<&'a str>,
    classes: Vec<Class>,
    pods: Vec<Versions>,
    /// The namespaces whose classes all have a model in another one.
    omitted: BTreeSet<Arc<str>>,
    /// The labels of the namespaces that only stand-ins have.
    invented: BTreeMap<String, Labels>,
}

impl Sample {
    /// `namespaces` get Services and twins. `None` stands for all.
    pub(crate) fn new(
        cluster: &Cluster,
        edits: &Edits,
        ranges: &Ranges,
        scope: (Option<BTreeSet<String>>, StandIns),
    ) -> Result<Sample, ConfigError> {
        Sample::take(cluster, edits, ranges, scope, false)
    }

    /// Like [`Sample::new`], and often much smaller. It is right only for the connections that the
    /// change can affect.
    pub(crate) fn of_change(
        cluster: &Cluster,
        edits: &Edits,
        ranges: &Ranges,
        stand_ins: StandIns,
    ) -> Result<Sample, ConfigError> {
        let scope = || (edits.namespaces(), stand_ins);
        let sample = Sample::take(cluster, edits, ranges, scope(), true)?;
        match sample.has_all_models() {
            true => Ok(sample),
            false => Sample::new(cluster, edits, ranges, scope()),
        }
    }

    fn take(
        cluster: &Cluster,
        edits: &Edits,
        ranges: &Ranges,
        (namespaces, stand_ins): (Option<BTreeSet<String>>, StandIns),
        may_have_models: bool,
    ) -> Result<Sample, ConfigError> {
        let (gone, kept): (Vec<_>, Vec<_>) = cluster
            .nodes()
            .map(|it| it.0)
            .partition(|it| edits.deletes_node(it));
        let mut sampling = Sampling {
            edits,
            ranges,
            templates: Templates::new(cluster, edits),
            namespaces,
            deleted_nodes: gone.into_iter().collect(),
            classes: Vec::new(),
            pods: Vec::new(),
            omitted: BTreeSet::new(),
            invented: BTreeMap::new(),
        };
        sampling.add_all(cluster);
        let has_stand_ins = stand_ins != StandIns::None && cluster.origin == Origin::Manifests;
        if has_stand_ins {
            sampling.add_stand_ins(cluster, stand_ins);
        }
        // Connections with another node than a pod's own need two nodes.
        let nodes = kept.iter().chain(&SPARE_NODES).take(kept.len().max(2));
        let mut nodes = BTreeSet::from_iter(nodes.map(|it| Arc::<str>::from(*it)));
        let default = Arc::<str>::from(*kept.first().unwrap_or(&SPARE_NODES[0]));
        for pod in sampling.pods.iter_mut().flatten().flatten() {
            pod.uid.get_or_insert_with(|| Arc::clone(&pod.name));
            nodes.insert(Arc::clone(
                pod.node.get_or_insert_with(|| Arc::clone(&default)),
            ));
        }
        if may_have_models && !has_stand_ins {
            sampling.choose_models(cluster);
        }
        // A trial is northd's translation without any writes. It runs before the edits, and after
        // them.
        let mut trial = Trial::new(cluster.config.clone(), cluster.features.clone())?;
        sampling.add_objects(&mut trial, cluster, &nodes);
        let mut changed = Vec::new();
        for [before, after] in sampling.pods {
            if before != after {
                let id = before
                    .as_ref()
                    .map(|it| ObjectRef::pod(&it.namespace, &it.name));
                changed.push((id.unwrap_or_default(), after.map(input)));
            }
            before.into_iter().for_each(|pod| trial.apply(input(pod)));
        }
        let (before, known) = trial.settle();
        for (id, object) in edits.objects.clone().into_iter().chain(changed) {
            match object.and_then(adapted) {
                Some(object) => trial.apply(object),
                None => trial.delete(&id),
            }
        }
        let (after, problems) = trial.settle();
        let invalid = problems.iter().find(|it| is_invalid_policy(it));
        Ok(Sample {
            invalid: invalid
                .filter(|_| cluster.origin == Origin::Manifests)
                .cloned(),
            classes: sampling.classes,
            nodes,
            rows: [before, after],
            problems: problems.difference(&known).cloned().collect(),
        })
    }
}

impl Sampling<'_> {
    fn is_affected(&self, namespace: &str) -> bool {
        let namespaces = self.namespaces.as_ref();
        namespaces.is_none_or(|it| it.contains(namespace))
    }

    fn add_all(&mut self, cluster: &Cluster) {
        let edits = self.edits;
        for (id, group) in &cluster.groups {
            self.add_group(id, group);
        }
        for id in edits.workloads.keys() {
            if !cluster.groups.contains_key(id) {
                self.add_group(id, &Group::default());
            }
        }
        for pod in edits.pods.values().flatten() {
            if cluster.pod(&pod.namespace, &pod.name).is_none() {
                self.add_class(
                    &WorkloadId::of_pod(pod),
                    vec![Arc::clone(&pod.name)],
                    |_| [None, Some(pod.clone())],
                );
            }
        }
    }

    fn add_stand_ins(&mut self, cluster: &Cluster, wanted: StandIns) {
        let known = Population::new(cluster, self.edits, &self.pods, wanted);
        self.invented = known.invented;
        for pod in known.stand_ins {
            let id = WorkloadId::new(&pod.namespace, &stand_ins::title(&pod), STAND_IN);
            let names = vec![Arc::clone(&pod.name)];
            self.add_class(&id, names, |_| [Some(pod.clone()), Some(pod.clone())]);
        }
    }

    fn add_group(&mut self, id: &WorkloadId, group: &Group) {
        let (edits, before) = (self.edits, group.declared.as_ref());
        let edit = edits.workloads.get(id).map(Option::as_ref);
        if group.pods.is_empty() {
            return self.add_templates(id, [before, edit.unwrap_or(before)]);
        }
        let own_edit = |pod: &Pod| {
            let name = (Arc::clone(&pod.namespace), Arc::clone(&pod.name));
            edits.pods.get_key_value(&name)
        };
        // Pods share a class if they agree in all that rules can see, and the change treats them
        // alike.
        let mut classes = BTreeMap::<_, Vec<&Pod>>::new();
        for pod in &group.pods {
            let ports = pod
                .ports
                .iter()
                .map(|it| (&it.name, it.protocol, it.number));
            let node = pod.node.as_deref();
            let key = (
                (&pod.labels, Vec::from_iter(ports), pod.is_on_host),
                pod.annotations.get(ACCOUNT),
                (self.ranges.are_divided()).then(|| self.ranges_of(pod)),
                own_edit(pod).map(|it| it.0),
                node.is_some_and(|it| self.deleted_nodes.contains(it)),
            );
            classes.entry(key).or_default().push(pod);
        }
        for mut pods in classes.into_values() {
            // Only a ready pod is an endpoint.
            pods.sort_by_key(|it| (!it.is_ready || it.is_terminating, &it.name));
            let names = pods.iter().map(|it| Arc::clone(&it.name)).collect();
            self.add_class(id, names, |number| {
                let pod = pods[number];
                let after = match (own_edit(pod), edit) {
                    (Some((_, new)), _) => new.clone(),
                    (None, Some(new)) => new.map(|new| rolled_out(pod, before, new)),
                    (None, None) => Some(pod.clone()),
                };
                [Some(pod.clone()), after]
            });
        }
    }

    fn add_templates(&mut self, id: &WorkloadId, versions: [Option<&Workload>; 2]) {
        for class in self.templates.classes(id, versions) {
            let names = Vec::from_iter(class.iter().map(|it| Arc::clone(&it.name)));
            self.add_class(id, names, |at| versions.map(|it| class[at].pod(it?)));
        }
    }

    /// `versions` returns the pod with a position in `pods`.
    fn add_class(
        &mut self,
        workload: &WorkloadId,
        pods: Vec<Arc<str>>,
        versions: impl Fn(usize) -> Versions,
    ) {
        let has_twin = pods.len() > 1 && self.is_affected(&workload.namespace);
        let first = versions(0);
        let is_on_host = first[1].as_ref().is_some_and(|it| it.is_on_host);
        self.pods.push(first);
        self.pods.extend(has_twin.then(|| versions(1)));
        self.classes.push(Class {
            workload: workload.clone(),
            pods,
            has_twin,
            is_on_host,
            model: None,
        });
    }

    /// Returns the ranges of a pod's addresses. Those on a tenant's network are only in its
    /// annotations.
    fn ranges_of(&self, pod: &Pod) -> BTreeSet<usize> {
        let words = pod.annotations.values();
        let words = words.flat_map(|it| it.split(['"', ',', '/', ' ']));
        let annotated = words.filter_map(|it| it.parse::<IpAddr>().ok());
        let addresses = pod.addresses.iter().copied().chain(annotated);
        addresses.map(|it| self.ranges.of(it)).collect()
    }

    /// Adds everything but the pods. A repository may leave nodes and namespaces to others.
    fn add_objects(&self, trial: &mut Trial, cluster: &Cluster, nodes: &BTreeSet<Arc<str>>) {
        let named = |name: &str| ObjectMeta {
            name: Some(name.to_owned()),
            ..ObjectMeta::default()
        };
        for node in nodes {
            if !cluster.objects.contains_key(&ObjectRef::node(node)) {
                trial.apply(Resource::Node(Box::new(Node {
                    metadata: named(node),
                    ..Node::default()
                })));
            }
        }
        let objects = cluster.objects.keys().chain(self.edits.objects.keys());
        let of_pods = self.classes.iter().map(|it| &*it.workload.namespace);
        for name in BTreeSet::from_iter(objects.map(|it| &*it.namespace).chain(of_pods)) {
            let is_needed = !name.is_empty() && !self.omitted.contains(name);
            if is_needed && !cluster.objects.contains_key(&ObjectRef::namespace(name)) {
                trial.apply(Resource::Namespace(Box::new(Namespace {
                    metadata: ObjectMeta {
                        labels: self.invented.get(name).cloned(),
                        ..named(name)
                    },
                    ..Namespace::default()
                })));
            }
        }
        let is_needed = |id: &ObjectRef| match id.kind.as_str() {
            "Service" | "EndpointSlice" => {
                id.namespace == cluster.features.dns_service.0
                    || self.is_affected(&id.namespace)
                    || self.edits.cilium.may_name(id)
            }
            "Namespace" => !self.omitted.contains(id.name.as_str()),
            _ => !self.omitted.contains(id.namespace.as_str()),
        };
        for (_, object) in cluster.objects.iter().filter(|it| is_needed(it.0)) {
            adapted(object.clone())
                .into_iter()
                .for_each(|it| trial.apply(it));
        }
    }
}

/// Returns whether a problem is a fault in a policy. Most are also faults for Kubernetes.
pub(crate) fn is_invalid_policy(problem: &Diagnostic) -> bool {
    let object = problem.object.as_ref();
    object.is_some_and(|it| it.kind.ends_with("NetworkPolicy"))
        && problem.field.starts_with("spec")
        && CiliumFinding::of(problem).is_none_or(|it| it == CiliumFinding::Invalid)
}

/// Returns a pod as a changed template would recreate it. It keeps its address, and the labels that
/// controllers have added.
fn rolled_out(pod: &Pod, before: Option<&Workload>, after: &Workload) -> Pod {
    let (mut pod, template) = (pod.clone(), &after.template);
    if let Some(before) = before.map(|it| &it.template) {
        pod.labels.retain(|key, _| !before.labels.contains_key(key));
    }
    pod.labels.extend(template.labels.clone());
    pod.annotations.remove(ACCOUNT);
    let account = template.annotations.get_key_value(ACCOUNT);
    (pod.annotations).extend(account.map(|(key, name)| (key.clone(), name.clone())));
    pod.ports.clone_from(&template.ports);
    pod.is_on_host = template.is_on_host;
    pod
}

/// Makes a Service independent of the nodes that its pods are on, because the sample lacks most
/// pods. `None` for an EndpointSlice that lists the pods of a selector.
fn adapted(mut object: Resource) -> Option<Resource> {
    match &mut object {
        Resource::Service(service) => {
            if let Some(spec) = &mut service.spec {
                (spec.internal_traffic_policy, spec.traffic_distribution) = (None, None);
            }
        }
        Resource::EndpointSlice(slice) => {
            let mut labels = slice.metadata.labels.iter().flatten();
            if labels.any(|it| it.1 == "endpointslice-controller.k8s.io") {
                return None;
            }
        }
        _ => {}
    }
    Some(object)
}

fn input(pod: Pod) -> Resource {
    Resource::Pod(Box::new(pod))
}

/// The kind of a stand-in's workload.
pub(crate) const STAND_IN: &str = "StandIn";
const SPARE_NODES: [&str; 2] = ["a-node", "another-node"];
