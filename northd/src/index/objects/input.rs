//! Objects as the watches and the files deliver them to the index.
//!
//! [`Object`] is public, so it gains no variant. An object of a kind without a Rust type of its own
//! therefore travels as [`Untyped`], and the index reads its `spec`.
//!
//! Must not: be needed by a user of the public API.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{self as meta, ObjectMeta};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use weft_schema::internal::kinds::{Kind, Scope};

use super::id::PolicyKind;
use super::object::{ClusterPolicy, NetworkDefinition, Object, namespace_of};
use crate::diagnostic::ObjectRef;
use crate::index::workloads::labels::LabelSelector;

/// An object of any kind in the table of kinds.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// An object of a kind with a Rust type.
    Typed(Object),
    /// Any other.
    Untyped(Box<Untyped>),
}

/// An object whose `spec` is still JSON.
#[derive(Clone, Debug, PartialEq)]
pub struct Untyped {
    /// Its kind.
    pub kind: &'static Kind,
    /// Name and other metadata.
    pub metadata: ObjectMeta,
    /// `spec`, which depends on the kind.
    pub spec: Value,
}

/// The path of a field, and a message.
pub(crate) type Problem = (String, String);
/// The fields of a `spec` that no other field of a struct has taken.
pub(crate) type Unknown = BTreeMap<String, IgnoredAny>;

impl Untyped {
    /// Parses the `spec`. A missing one is empty: that is the usual L2Advertisement.
    pub(crate) fn spec<T: DeserializeOwned + Default>(&self) -> Result<T, Problem> {
        let spec: Result<Option<T>, _> = serde_path_to_error::deserialize(&self.spec);
        spec.map(Option::unwrap_or_default).map_err(|error| {
            let field = format!("spec.{}", error.path());
            let field = field.trim_end_matches('.').to_owned();
            (field, error.into_inner().to_string())
        })
    }
}

/// A label selector in a `spec`. An unknown field is an error, because a selector with a misspelt
/// one would match every object.
#[derive(Debug, Default, serde::Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct WrittenSelector {
    match_labels: Option<BTreeMap<String, String>>,
    match_expressions: Option<Vec<meta::LabelSelectorRequirement>>,
}

impl WrittenSelector {
    /// Checks the selector in this field.
    pub(crate) fn read(self, field: &str) -> Result<LabelSelector, Problem> {
        let read = LabelSelector::read(&meta::LabelSelector {
            match_labels: self.match_labels,
            match_expressions: self.match_expressions,
        });
        read.map_err(|(below, message)| (format!("{field}.{below}"), message))
    }
}

/// Adds a problem for each unknown field below `parent`.
///
/// Fails if one looks like one of `narrowing`, the fields that narrow what an object applies to.
/// The object would apply to everything otherwise.
pub(crate) fn check_unknown(
    parent: &str,
    unknown: &Unknown,
    narrowing: &[&str],
    problems: &mut Vec<Problem>,
) -> Result<(), Problem> {
    for name in unknown.keys() {
        let is_like = |field: &&&str| {
            name.len().abs_diff(field.len()) <= TYPOS
                && strsim::osa_distance(&name.to_lowercase(), &field.to_lowercase()) <= TYPOS
        };
        if let Some(field) = narrowing.iter().find(is_like) {
            return Err((
                format!("{parent}.{name}"),
                format!("is unknown; write {field}"),
            ));
        }
    }
    let message = "is unknown to weft, and has no effect; correct or remove it";
    let problem = |name| (format!("{parent}.{name}"), message.to_owned());
    problems.extend(unknown.keys().map(problem));
    Ok(())
}

/// Most edits by which a misspelt field differs from the right one.
const TYPOS: usize = 2;

impl Input {
    pub(crate) fn untyped(kind: &'static Kind, metadata: ObjectMeta, spec: Value) -> Self {
        Self::Untyped(Box::new(Untyped {
            kind,
            metadata,
            spec,
        }))
    }

    /// Returns its metadata. `None` for a pod and a foreign policy, which keep only some fields.
    pub fn metadata_mut(&mut self) -> Option<&mut ObjectMeta> {
        Some(match self {
            Self::Untyped(it) => &mut it.metadata,
            Self::Typed(Object::Namespace(it)) => &mut it.metadata,
            Self::Typed(Object::Node(it)) => &mut it.metadata,
            Self::Typed(Object::Service(it)) => &mut it.metadata,
            Self::Typed(Object::EndpointSlice(it)) => &mut it.metadata,
            Self::Typed(Object::NetworkPolicy(it)) => &mut it.metadata,
            Self::Typed(Object::ClusterPolicy(it)) => &mut it.metadata,
            Self::Typed(Object::Network(it)) => &mut it.metadata,
            Self::Typed(Object::Pod(_) | Object::Foreign(_)) => return None,
        })
    }

    /// Moves it to a namespace. That has no effect on an object of the whole cluster.
    pub(crate) fn set_namespace(&mut self, namespace: &str) {
        if let Self::Typed(Object::Pod(pod)) = self {
            pod.namespace = namespace.into();
        } else if let Some(metadata) = self.metadata_mut() {
            metadata.namespace = Some(namespace.to_owned());
        }
    }

    /// Returns its kind, namespace and name.
    #[must_use]
    pub fn reference(&self) -> ObjectRef {
        let object = match self {
            Self::Typed(object) => return object.reference(),
            Self::Untyped(object) => object,
        };
        let namespace = match object.kind.scope {
            Scope::Namespaced => namespace_of(&object.metadata),
            Scope::Cluster => "",
        };
        let name = object.metadata.name.as_deref().unwrap_or_default();
        ObjectRef::new(object.kind.name, namespace, name)
    }

    /// Returns the object as the public API has it. `None` if that has no variant for its kind.
    pub(crate) fn into_object(self) -> Option<Object> {
        let Untyped {
            kind,
            metadata,
            spec,
        } = match self {
            Self::Typed(object) => return Some(object),
            Self::Untyped(object) => *object,
        };
        Some(match kind.name {
            "NetworkAttachmentDefinition" => {
                let spec = serde_json::from_value(spec).unwrap_or_default();
                Object::Network(Box::new(NetworkDefinition { metadata, spec }))
            }
            name => {
                let kind = PolicyKind::from_name(name)?;
                Object::ClusterPolicy(Box::new(ClusterPolicy {
                    kind,
                    metadata,
                    spec,
                }))
            }
        })
    }
}
