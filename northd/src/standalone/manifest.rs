//! Manifests: objects from the text of files, each with the file that it came from.
//!
//! A file is a list of documents. While one of them has an error, the file's objects that are
//! faulty or missing keep their last good version, so a half-written file removes nothing. All
//! other changes apply. A Deployment becomes its pods.

mod parse;
mod policy;
pub(crate) mod repository;
mod validation;
mod workloads;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use weft_files::Writers;
use weft_schema::internal::kinds::{CustomKind, Kind, Scope};
use weft_schema::internal::staged;

use self::parse::parse;
use self::workloads::Repository;
use super::files::{self, Files, FilesError};
use crate::diagnostic::{Diagnostic, IGNORED, ObjectRef};
use crate::index::{
    ADDRESSES, HEALTH_CHECKS, LOAD_BALANCER_IP, MAC, MULTICAST, Object, PREFIX, Pod, ROUTER,
    Resource, SUBNETS, is_label, is_subdomain, reference_of,
};
use crate::inventory::workload::DEPLOYMENT;

/// A value with the file that it came from.
#[derive(Clone, Debug, PartialEq)]
pub struct Sourced<T> {
    /// The file.
    pub file: Arc<Path>,
    /// The value.
    pub value: T,
}

/// Reads a directory once: its objects, and the pods of its Deployments. A pod has a node only if
/// its manifest names one.
///
/// # Errors
/// The directory cannot be read. A problem with a file or an object is a diagnostic.
pub fn load(directory: &Path) -> Result<(Vec<Sourced<Object>>, Vec<Diagnostic>), FilesError> {
    let mut manifests = Manifests::default();
    reload(&mut manifests, directory)?;
    Ok(manifests.objects())
}

/// Reads a directory again, and parses the files that have changed. Returns whether anything has.
///
/// # Errors
/// The directory cannot be read.
pub fn reload(manifests: &mut Manifests, directory: &Path) -> Result<bool, FilesError> {
    Ok(manifests.update(&files::read(directory, &Writers::default())?))
}

/// Returns how often these manifests have parsed a file.
#[must_use]
pub fn parse_count(manifests: &Manifests) -> usize {
    manifests.parse_count
}

/// The manifests of a directory, and their problems.
#[derive(Debug, Default)]
pub struct Manifests {
    files: BTreeMap<Arc<Path>, Parsed>,
    parse_count: usize,
}

#[derive(Debug)]
struct Parsed {
    /// The latest contents, or why they cannot be read.
    contents: Result<String, String>,
    /// The objects in force.
    manifests: Vec<Manifest>,
    /// The policies with an error, which were replaced by ones that fail closed.
    faulty: BTreeSet<ObjectRef>,
    /// Objects of kinds that stand-alone mode does not use.
    ignored: Vec<ObjectRef>,
    problems: Vec<Diagnostic>,
    /// The workloads and default namespace of a file that `weft preview` reads. `None` in
    /// stand-alone mode.
    repository: Option<Repository>,
}

impl Parsed {
    /// Takes the objects that are faulty or missing from the file's previous state. A document that
    /// cannot be read may be any of the missing ones.
    fn fall_back_to(&mut self, before: &Parsed) {
        let mut good = BTreeSet::from_iter(self.manifests.iter().map(Manifest::reference));
        good.retain(|it| !self.faulty.contains(it));
        let kept = before.manifests.iter();
        let kept = Vec::from_iter(kept.filter(|it| !good.contains(&it.reference())).cloned());
        if kept.is_empty() {
            return;
        }
        let replaced = BTreeSet::from_iter(kept.iter().map(Manifest::reference));
        (self.manifests).retain(|it| !replaced.contains(&it.reference()));
        self.manifests.extend(kept);
        for problem in &mut self.problems {
            problem.message += "; faulty or missing objects keep their last good version";
        }
    }
}

#[derive(Clone, Debug)]
enum Manifest {
    Object(Resource),
    Deployment(Box<Deployment>),
}

impl Manifest {
    fn reference(&self) -> ObjectRef {
        match self {
            Manifest::Object(object) => object.reference(),
            Manifest::Deployment(deployment) => reference_of(DEPLOYMENT, &deployment.metadata),
        }
    }
}

impl Manifests {
    /// Replaces the files. Returns whether anything has changed.
    pub fn update(&mut self, files: &Files) -> bool {
        let mut changed = false;
        self.files.retain(|path, _| {
            let keep = files.contains_key(path);
            changed |= !keep;
            keep
        });
        for (path, contents) in files {
            let Some(contents) = contents else { continue };
            let before = self.files.get(path);
            if before.is_some_and(|before| before.contents == *contents) {
                continue;
            }
            changed = true;
            self.parse_count = self.parse_count.saturating_add(1);
            let mut parsed = parse(path, contents.clone(), None);
            if let Some(before) = before.filter(|_| !parsed.problems.is_empty()) {
                parsed.fall_back_to(before);
            }
            self.files.insert(Arc::clone(path), parsed);
        }
        changed
    }

    /// The objects, in the order of files and documents, and the problems.
    #[must_use]
    pub fn objects(&self) -> (Vec<Sourced<Object>>, Vec<Diagnostic>) {
        let (inputs, problems) = self.inputs();
        let objects = inputs.into_iter().filter_map(|Sourced { file, value }| {
            let value = value.into_object()?;
            Some(Sourced { file, value })
        });
        (objects.collect(), problems)
    }

    /// Like [`Manifests::objects`], including the custom resources that `Object` has no variant
    /// for.
    pub(crate) fn inputs(&self) -> (Vec<Sourced<Resource>>, Vec<Diagnostic>) {
        let mut collected = Collected::default();
        for (file, parsed) in &self.files {
            collected.problems.extend(parsed.problems.iter().cloned());
            for object in &parsed.ignored {
                let kind = object.full_kind();
                if collected.ignored_kinds.insert(kind.clone().into_owned()) {
                    let message = format!("kind {kind} is not used in stand-alone mode{IGNORED}");
                    collected.problem(file, object, "", message);
                }
            }
            for manifest in &parsed.manifests {
                collected.check_annotations(file, manifest);
                match manifest {
                    Manifest::Object(object) => collected.add(file, object.clone()),
                    Manifest::Deployment(deployment) => collected.add_deployment(file, deployment),
                }
            }
        }
        (collected.objects, collected.problems)
    }
}

#[derive(Default)]
struct Collected {
    objects: Vec<Sourced<Resource>>,
    problems: Vec<Diagnostic>,
    seen: BTreeMap<ObjectRef, Arc<Path>>,
    ignored_kinds: BTreeSet<String>,
}

impl Collected {
    fn problem(&mut self, file: &Arc<Path>, object: &ObjectRef, field: &str, message: String) {
        self.problems.push(Diagnostic {
            file: Some(file.to_path_buf()),
            ..Diagnostic::new(object.clone(), field, message)
        });
    }

    /// Reports annotations that have weft's prefix and no effect. A typing error in
    /// `weft.dev/router` would put a tenant's pods on the cluster's router.
    fn check_annotations<'a>(&mut self, file: &Arc<Path>, manifest: &'a Manifest) {
        let (kind, annotations, field, known): (_, _, _, &[&str]) = match manifest {
            Manifest::Object(object) => {
                let of = |metadata: &'a ObjectMeta| metadata.annotations.as_ref();
                let (annotations, known): (_, &[&str]) = match object {
                    Resource::Namespace(object) => {
                        (of(&object.metadata), &[SUBNETS, ROUTER, MULTICAST])
                    }
                    Resource::Pod(pod) if pod.is_on_host => {
                        (Some(&pod.annotations), &[HEALTH_CHECKS])
                    }
                    Resource::Pod(object) => (Some(&object.annotations), &[ADDRESSES, MAC]),
                    Resource::Service(object) => (of(&object.metadata), &[LOAD_BALANCER_IP]),
                    Resource::Node(object) => (of(&object.metadata), &[]),
                    Resource::EndpointSlice(object) => (of(&object.metadata), &[]),
                    Resource::NetworkPolicy(object) => {
                        (of(&object.metadata), &[staged::ANNOTATION])
                    }
                    Resource::ClusterPolicy(object) => {
                        (of(&object.metadata), &[staged::ANNOTATION])
                    }
                    Resource::Network(object) => (of(&object.metadata), &[]),
                    Resource::Foreign(_) => (None, &[]),
                    Resource::Custom(object) if object.kind == CustomKind::BGPAdvertisement => {
                        (of(&object.metadata), &[crate::index::ADVERTISE])
                    }
                    Resource::Custom(custom) if object.cilium_policy().is_some() => {
                        (of(&custom.metadata), &[staged::ANNOTATION])
                    }
                    Resource::Custom(object) => (of(&object.metadata), &[]),
                };
                let kind = object.reference().kind;
                (kind, annotations, "metadata.annotations", known)
            }
            Manifest::Deployment(object) => {
                let spec = object.spec.as_ref();
                let of_pods =
                    spec.and_then(|it| it.template.metadata.as_ref()?.annotations.as_ref());
                let field = "spec.template.metadata.annotations";
                ("Pod".to_owned(), of_pods, field, &[ADDRESSES, MAC])
            }
        };
        for key in annotations.into_iter().flat_map(BTreeMap::keys) {
            if key.starts_with(PREFIX) && !known.contains(&key.as_str()) {
                let known = match known {
                    [] => "no annotation of weft".to_owned(),
                    [only] => (*only).to_owned(),
                    [first @ .., last] => format!("{} and {last}", first.join(", ")),
                };
                let message = format!("is unknown{IGNORED}; a {kind} can have {known}");
                let field = format!("{field}[{key}]");
                self.problem(file, &manifest.reference(), &field, message);
            }
        }
    }

    /// Adds an object, unless its name is invalid or already in use.
    fn add(&mut self, file: &Arc<Path>, object: Resource) {
        if self.admits(file, &object.reference()) {
            self.objects.push(Sourced {
                file: Arc::clone(file),
                value: object,
            });
        }
    }

    fn add_deployment(&mut self, file: &Arc<Path>, deployment: &Deployment) {
        let reference = reference_of(DEPLOYMENT, &deployment.metadata);
        let (namespace, name) = (&reference.namespace, &reference.name);
        if !self.admits(file, &reference) {
            return;
        }
        let Some(spec) = &deployment.spec else {
            let message = "is missing; add it with a template for the pods";
            return self.problem(file, &reference, "spec", message.into());
        };
        let replicas = spec.replicas.unwrap_or(1);
        if !(0..=MAX_REPLICAS).contains(&replicas) {
            let message = format!("{replicas} is out of range; write 0 to {MAX_REPLICAS}");
            return self.problem(file, &reference, "spec.replicas", message);
        }
        let owner = OwnerReference {
            kind: reference.kind.clone(),
            name: name.clone(),
            controller: Some(true),
            ..OwnerReference::default()
        };
        let template = Pod::from(core::Pod {
            metadata: ObjectMeta {
                namespace: Some(namespace.clone()),
                owner_references: Some(vec![owner]),
                ..spec.template.metadata.clone().unwrap_or_default()
            },
            spec: spec.template.spec.clone(),
            status: None,
        });
        for number in 0..replicas {
            let pod = Pod {
                name: format!("{name}-{number}").into(),
                ..template.clone()
            };
            self.add(file, Resource::Pod(Box::new(pod)));
        }
    }

    /// Returns whether the name of an object is valid and not in use yet. Reports it otherwise.
    fn admits(&mut self, file: &Arc<Path>, reference: &ObjectRef) -> bool {
        if let Some((field, name, rule)) = invalid_name(reference) {
            let message = match name {
                "" => "is missing".to_owned(),
                name => format!("\"{name}\" is not a valid name; use {rule}"),
            };
            self.problem(file, reference, field, message);
            return false;
        }
        let Some(other) = self.seen.get(reference).cloned() else {
            self.seen.insert(reference.clone(), Arc::clone(file));
            return true;
        };
        let message = format!(
            "is already defined in {}, which is used; remove one of them",
            other.display()
        );
        self.problem(file, reference, "", message);
        false
    }
}

/// Returns the field with an invalid name of an object, that name, and the rule that it breaks.
fn invalid_name(reference: &ObjectRef) -> Option<(&str, &str, &str)> {
    const LABEL: &str =
        "at most 63 lower case letters, digits and '-', a letter or digit at either end";
    const SUBDOMAIN: &str = "at most 253 lower case letters, digits, '-' and '.', a letter or digit at either end of each part";
    let (namespace, name) = (reference.namespace.as_str(), reference.name.as_str());
    let is_namespaced = Kind::named(&reference.kind).is_none_or(|it| it.scope == Scope::Namespaced);
    if is_namespaced && !is_label(namespace) {
        return Some(("metadata.namespace", namespace, LABEL));
    }
    match reference.kind.as_str() {
        "Namespace" | "Service" => (!is_label(name)).then_some(("metadata.name", name, LABEL)),
        _ => (!is_subdomain(name)).then_some(("metadata.name", name, SUBDOMAIN)),
    }
}

/// Limit for the replicas of a Deployment, so that a typing error does not create millions of pods.
const MAX_REPLICAS: i32 = 10_000;

#[cfg(test)]
mod tests;
