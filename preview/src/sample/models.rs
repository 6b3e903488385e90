//! Lets one class of pods stand for others, if a change has only NetworkPolicies.
//!
//! Such a change affects only connections with a pod of the policies' namespaces. The pods of other
//! namespaces are *bystanders*, and most of them are alike in these connections. northd decides
//! which. The first of such classes is the *model* of the others, and only it is translated.
//!
//! Invariant: no answer names a rule of a bystander's NetworkPolicy. Only a changed rule can close
//! or open a connection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use weft_northd::internal::{Bystanders, Row};
use weft_schema::keys;

use super::{Sample, Sampling};
use crate::cluster::Cluster;

impl Sampling<'_> {
    /// Gives classes their models, and removes their pods.
    pub(super) fn choose_models(&mut self, cluster: &Cluster) {
        let edits = self.edits;
        let policies = edits.objects.keys().filter(|it| it.kind == "NetworkPolicy");
        let has_only_policies = policies.count() == edits.len() && !edits.cilium.has_policies;
        let Some(mut central) = self.namespaces.clone().filter(|_| has_only_policies) else {
            return;
        };
        // A pod without an address gets one in the trial, which no likeness foresees.
        if (cluster.config.cluster_cidrs.iter()).any(|it| self.ranges.divide(it)) {
            return;
        }
        // The sample has its Services, which need their own pods.
        central.insert(cluster.features.dns_service.0.clone());
        let objects = cluster.objects.values();
        let objects = objects.chain(edits.objects.values().flatten());
        let mut bystanders = Bystanders::new(&central, objects);

        // Each class with its position and its pods. The classes of a namespace are adjacent.
        let mut pods = std::mem::take(&mut self.pods).into_iter();
        let classes = self.classes.iter().enumerate();
        let all = classes.map(|(at, it)| (at, pods.next(), it.has_twin.then(|| pods.next())));
        let all = Vec::from_iter(all);
        let namespace = |at: usize| &self.classes[at].workload.namespace;
        let (mut firsts, mut models) = (BTreeMap::new(), vec![None; all.len()]);
        for own in all.chunk_by(|one, other| namespace(one.0) == namespace(other.0)) {
            let name = namespace(own[0].0);
            let pods = own
                .iter()
                .filter_map(|it| Some((it.0, it.1.as_ref()?[0].as_ref()?)));
            let (positions, pods): (Vec<_>, Vec<_>) = pods.unzip();
            let likenesses = bystanders.compare(name, &pods);
            for ((at, pod), likeness) in positions.into_iter().zip(pods).zip(likenesses) {
                let Some(likeness) = likeness else { continue };
                let first = *firsts.entry((likeness, self.ranges_of(pod))).or_insert(at);
                models[at] = Some(first).filter(|it| *it != at);
            }
            if own.iter().all(|it| models[it.0].is_some()) {
                self.omitted.insert(Arc::clone(name));
            }
        }
        for ((at, first, twin), model) in all.into_iter().zip(models) {
            self.classes[at].model = model;
            let pods = first.into_iter().chain(twin.flatten());
            self.pods.extend(pods.filter(|_| model.is_none()));
        }
    }
}

impl Sample {
    /// Returns whether each model has a port. One may lack it for a reason of its own, such as an
    /// address that another pod has.
    pub(super) fn has_all_models(&self) -> bool {
        let models = BTreeSet::from_iter(self.classes.iter().filter_map(|it| it.model));
        let models = models.into_iter().map(|it| &self.classes[it]);
        let ports = models.map(|it| keys::pod_port(&it.workload.namespace, &it.pods[0]));
        let mut missing = BTreeSet::from_iter(ports);
        for row in &self.rows[0] {
            if let Row::LogicalSwitchPort(port) = row {
                missing.remove(port.name.as_str());
            }
        }
        missing.is_empty()
    }
}
