//! Workloads: the objects that create pods from a template, such as Deployments.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, OwnerReference};
use serde::Deserialize;

use crate::diagnostic::ObjectRef;
use crate::index::Pod;
use crate::kubernetes::pod::SparsePod;

/// The fields of a workload that decide about its connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    /// Its kind, namespace and name.
    pub reference: ObjectRef,
    /// `matchLabels` of its selector. Empty for jobs, because Kubernetes generates their selectors.
    pub selector: BTreeMap<String, String>,
    /// Its template, as a pod without a name.
    pub template: Pod,
    /// True if it may run more than one pod at a time.
    pub has_several: bool,
}

/// A workload as the API has it.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Written {
    metadata: Metadata,
    spec: Spec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    namespace: Option<String>,
    name: String,
    owner_references: Option<Vec<OwnerReference>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    replicas: Option<i32>,
    parallelism: Option<i32>,
    selector: Option<LabelSelector>,
    template: Option<SparsePod>,
    job_template: Option<Box<Written>>,
}

impl Written {
    /// Returns the workload, in `namespace` if it names none. `None` for a Job of a CronJob.
    pub(crate) fn read(self, kind: &str, namespace: &str) -> Option<Workload> {
        let Self { metadata, mut spec } = self;
        let mut owners = metadata.owner_references.iter().flatten();
        if owners.any(|it| it.kind == "CronJob") {
            return None;
        }
        let spec = spec.job_template.take().map_or(spec, |job| job.spec);
        let namespace = metadata.namespace.as_deref().unwrap_or(namespace);
        let selector = spec.selector.filter(|_| !kind.ends_with("Job"));
        let template = spec.template.map(|it| it.0).unwrap_or_default();
        Some(Workload {
            reference: ObjectRef::new(kind, namespace, &metadata.name),
            selector: selector.and_then(|it| it.match_labels).unwrap_or_default(),
            template: Pod {
                namespace: namespace.into(),
                name: "".into(),
                ..template.into()
            },
            has_several: kind == "DaemonSet"
                || spec.replicas.or(spec.parallelism).is_some_and(|it| it > 1),
        })
    }
}

/// Name, API and plural of each kind.
pub(crate) const KINDS: [(&str, &str, &str); 5] = [
    ("Deployment", "apps/v1", "deployments"),
    ("StatefulSet", "apps/v1", "statefulsets"),
    ("DaemonSet", "apps/v1", "daemonsets"),
    ("Job", "batch/v1", "jobs"),
    ("CronJob", "batch/v1", "cronjobs"),
];
