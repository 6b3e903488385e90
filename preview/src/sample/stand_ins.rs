//! Invents the pods that selectors may mean, and that the manifests lack.
//!
//! A repository seldom has all pods of its cluster. Without such a *stand-in*, a rule for the
//! others would seem to open nothing. A *wish* is a set of labels that a selector tells apart
//! (`wishes.rs`). It needs no stand-in if a pod has these labels. A pod with further labels does
//! not count for a wish without any, or if the change adds labels to the wish or removes some.
//!
//! Must not: decide which rules apply to a stand-in. It only gets the labels that a selector names.

use std::collections::{BTreeMap, BTreeSet};

use weft_northd::ObjectRef;
use weft_northd::index::{ContainerPort, Pod, Protocol};
use weft_northd::internal::Resource;
use weft_schema::internal::cilium::{ACCOUNT, ACCOUNT_LABEL};

use super::wishes::{Labels, NAME, Wish, Wishes, includes};
use super::{StandIns, Versions};
use crate::change::Edits;
use crate::cluster::Cluster;

/// The pods and namespaces of the sample, with the invented ones.
#[derive(Default)]
pub(super) struct Population {
    /// With their labels after the change.
    namespaces: BTreeMap<String, Labels>,
    /// By namespace, the labels of the pods before and after the change.
    pods: BTreeMap<String, [Vec<Labels>; 2]>,
    pub(super) stand_ins: Vec<Pod>,
    /// The invented namespaces.
    pub(super) invented: BTreeMap<String, Labels>,
    unnamed: usize,
}

impl Population {
    /// Adds stand-ins to the `pods` of a cluster.
    pub(super) fn new(
        cluster: &Cluster,
        edits: &Edits,
        pods: &[Versions],
        scope: StandIns,
    ) -> Self {
        let mut all = Population::default();
        for (world, pod) in pods.iter().flat_map(|it| it.iter().enumerate()) {
            let Some(pod) = pod else { continue };
            all.namespaces.entry(pod.namespace.to_string()).or_default();
            let account = pod.annotations.get(ACCOUNT).cloned();
            let account = account.filter(|_| edits.cilium.has_policies);
            let mut labels = pod.labels.clone();
            labels.extend(account.map(|it| (ACCOUNT_LABEL.to_owned(), it)));
            all.pods.entry(pod.namespace.to_string()).or_default()[world].push(labels);
        }
        let [mut kept, mut old, mut new]: [Wishes; 3] = Default::default();
        for (id, object) in &cluster.objects {
            all.note(id, object);
            match edits.objects.contains_key(id) {
                true if scope == StandIns::OfBoth => old.add(&id.namespace, object),
                false if id.kind != "Service" => kept.add(&id.namespace, object),
                _ => {}
            }
        }
        for (id, object) in &edits.objects {
            let Some(object) = object else { continue };
            all.note(id, object);
            if scope == StandIns::OfBoth || id.kind != "Service" {
                new.add(&id.namespace, object);
            }
        }
        for (world, own, other) in [(0, &old, &new), (1, &new, &old)] {
            let others = Vec::from_iter(other.all.difference(&own.all));
            for wish in &own.all {
                let is_exact =
                    !other.all.contains(wish) && others.iter().any(|it| wish.is_part_of(it));
                all.grant(wish, world, is_exact);
            }
        }
        kept.all.iter().for_each(|it| all.grant(it, 1, false));
        let wishes = [&kept, &old, &new];
        all.fill_relabelled(cluster, edits, wishes);
        let is_deleted =
            |name: &str| matches!(edits.objects.get(&ObjectRef::namespace(name)), Some(None));
        all.stand_ins.retain(|it| !is_deleted(&it.namespace));
        let ports = ports(wishes);
        (all.stand_ins.iter_mut()).for_each(|it| it.ports.clone_from(&ports));
        all
    }

    fn note(&mut self, id: &ObjectRef, object: &Resource) {
        if id.kind == "Namespace" {
            self.namespaces
                .insert(id.name.clone(), labels_of(Some(object)));
        }
    }

    /// Gives a namespace the pods of each wish about one of its labels that change.
    fn fill_relabelled(&mut self, cluster: &Cluster, edits: &Edits, wishes: [&Wishes; 3]) {
        for (id, new) in edits.objects.iter().filter(|it| it.0.kind == "Namespace") {
            let [old, new] = [cluster.objects.get(id), new.as_ref()].map(labels_of);
            let differs = |key: &String| key != NAME && old.get(key) != new.get(key);
            for wish in wishes.iter().flat_map(|it| &it.all) {
                if wish.namespace.keys().any(differs) {
                    self.add_pod(&id.name, &wish.pod, 1, false);
                }
            }
        }
    }

    /// With `is_exact`, a pod or namespace with further labels does not fulfil the wish.
    fn grant(&mut self, wish: &Wish, world: usize, is_exact: bool) {
        let mut labels = wish.namespace.clone();
        let name = labels.remove(NAME).filter(|it| !it.is_empty());
        let name = name.unwrap_or_else(|| {
            let is_strict = is_exact || labels.is_empty();
            let fitting = self
                .namespaces
                .iter()
                .filter(|(name, own)| match is_strict {
                    true => **own == labels && name.starts_with(OTHER),
                    false => includes(own, &labels),
                });
            let best = fitting.max_by_key(|it| self.has_pod(it.0, &wish.pod, world, is_exact));
            best.map(|it| it.0.clone()).unwrap_or_else(|| {
                self.unnamed += 1;
                format!("{OTHER}{}", self.unnamed)
            })
        });
        if !self.namespaces.contains_key(&name) {
            self.namespaces.insert(name.clone(), labels.clone());
            self.invented.insert(name.clone(), labels);
        }
        self.add_pod(&name, &wish.pod, world, is_exact);
    }

    fn add_pod(&mut self, namespace: &str, labels: &Labels, world: usize, is_exact: bool) {
        if self.has_pod(namespace, labels, world, is_exact) {
            return;
        }
        for pods in self.pods.entry(namespace.to_owned()).or_default() {
            pods.push(labels.clone());
        }
        let mut labels = labels.clone();
        let account = labels.remove(ACCOUNT_LABEL);
        self.stand_ins.push(Pod {
            namespace: namespace.into(),
            // No real pod has a capital letter in its name.
            name: format!("StandIn{}", self.stand_ins.len()).into(),
            labels,
            annotations: (account.into_iter().map(|it| (ACCOUNT.to_owned(), it))).collect(),
            is_ready: true,
            ..Pod::default()
        });
    }

    fn has_pod(&self, namespace: &str, wanted: &Labels, world: usize, is_exact: bool) -> bool {
        let mut pods = self
            .pods
            .get(namespace)
            .into_iter()
            .flat_map(|it| &it[world]);
        match is_exact || wanted.is_empty() {
            true => pods.any(|it| it == wanted),
            false => pods.any(|it| includes(it, wanted)),
        }
    }
}

/// Returns the name of a stand-in in answers: `(app=web)`.
pub(super) fn title(pod: &Pod) -> String {
    let labels = pod
        .labels
        .iter()
        .map(|(key, value)| format!("{key}={value}"));
    let account = pod.annotations.get(ACCOUNT);
    let account = account.map(|it| format!("serviceAccount={it}"));
    match Vec::from_iter(labels.chain(account)).join(",") {
        text if text.is_empty() => "(any pod)".to_owned(),
        text => format!("({text})"),
    }
}

fn labels_of(namespace: Option<&Resource>) -> Labels {
    match namespace {
        Some(Resource::Namespace(it)) => it.metadata.labels.clone().unwrap_or_default(),
        _ => Labels::new(),
    }
}

/// Gives each named port a number, from the highest one down.
fn ports(wishes: [&Wishes; 3]) -> Vec<ContainerPort> {
    let names = BTreeSet::from_iter(wishes.iter().flat_map(|it| &it.ports));
    let numbered = names.into_iter().zip((1..=u16::MAX).rev());
    let ports = numbered.map(|((name, protocol), number)| ContainerPort {
        name: Some(name.clone()),
        protocol: match protocol.as_deref() {
            Some("UDP") => Protocol::Udp,
            Some("SCTP") => Protocol::Sctp,
            _ => Protocol::Tcp,
        },
        number,
    });
    ports.collect()
}

/// The start of an invented namespace's name.
const OTHER: &str = "other-namespace-";
