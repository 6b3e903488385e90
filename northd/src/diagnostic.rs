//! Diagnostics: one line for each problem of an object, with its place, what was found, and a
//! remedy.
//!
//! `FILE: Pod shop/web-0: spec.nodeName: unknown node "n9"; known nodes are n1, n2, n3`

use std::{borrow::Cow, fmt, path::PathBuf};

/// The words by which a message marks its subject as harmless. `weft demo` passes despite those.
pub(crate) const IGNORED: &str = ", so it is ignored";

/// A reference to an object.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectRef {
    /// `Pod`, `Namespace`, `Node`, `Deployment`, `Service`, `EndpointSlice`, `NetworkPolicy` and
    /// the policies of administrators, `NetworkAttachmentDefinition`. Any name if there is an
    /// `api_version`.
    pub kind: String,
    /// Namespace, empty for objects that have none.
    pub namespace: String,
    /// Name.
    pub name: String,
    /// `GROUP/VERSION` of a kind that weft does not enforce, such as Calico's `NetworkPolicy`.
    /// Empty for the kinds above.
    pub api_version: String,
}

impl ObjectRef {
    /// A pod.
    #[must_use]
    pub fn pod(namespace: &str, name: &str) -> Self {
        Self::new("Pod", namespace, name)
    }

    /// A namespace.
    #[must_use]
    pub fn namespace(name: &str) -> Self {
        Self::new("Namespace", "", name)
    }

    /// A Service.
    #[must_use]
    pub fn service(namespace: &str, name: &str) -> Self {
        Self::new("Service", namespace, name)
    }

    /// An EndpointSlice.
    #[must_use]
    pub fn endpoint_slice(namespace: &str, name: &str) -> Self {
        Self::new("EndpointSlice", namespace, name)
    }

    /// A NetworkPolicy.
    #[must_use]
    pub fn network_policy(namespace: &str, name: &str) -> Self {
        Self::new("NetworkPolicy", namespace, name)
    }

    /// A policy for all namespaces, of this kind.
    #[must_use]
    pub fn cluster_policy(kind: &str, name: &str) -> Self {
        Self::new(kind, "", name)
    }

    /// A NetworkAttachmentDefinition.
    #[must_use]
    pub fn network(namespace: &str, name: &str) -> Self {
        Self::new("NetworkAttachmentDefinition", namespace, name)
    }

    /// A node.
    #[must_use]
    pub fn node(name: &str) -> Self {
        Self::new("Node", "", name)
    }

    pub(crate) fn new(kind: &str, namespace: &str, name: &str) -> Self {
        Self {
            kind: kind.into(),
            namespace: namespace.into(),
            name: name.into(),
            api_version: String::new(),
        }
    }

    /// The kind, with its API group if weft does not enforce it:
    /// `NetworkPolicy.crd.projectcalico.org`.
    #[must_use]
    pub fn full_kind(&self) -> Cow<'_, str> {
        match self.api_version.split_once('/') {
            Some((group, _)) => Cow::Owned(format!("{}.{group}", self.kind)),
            None => Cow::Borrowed(&self.kind),
        }
    }
}

impl fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.namespace.is_empty() && self.name.is_empty() {
            // The message about the missing name follows: "metadata.name: is missing".
            f.write_str(&self.full_kind())
        } else if self.namespace.is_empty() {
            write!(f, "{} {}", self.full_kind(), self.name)
        } else {
            write!(f, "{} {}/{}", self.full_kind(), self.namespace, self.name)
        }
    }
}

/// A problem of an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Diagnostic {
    /// The file that contains the object, if there is one.
    pub file: Option<PathBuf>,
    /// The object; `None` for a problem of the whole file.
    pub object: Option<Box<ObjectRef>>,
    /// Path of the field, such as `spec.nodeName`; empty if the problem is not in one field.
    pub field: String,
    /// What was found, and the remedy.
    pub message: String,
}

impl Diagnostic {
    /// The namespace of its object; empty if there is none.
    pub(crate) fn namespace(&self) -> &str {
        self.object.as_ref().map_or("", |it| &it.namespace)
    }

    /// A problem of an object's field.
    #[must_use]
    pub fn new(object: ObjectRef, field: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            file: None,
            object: Some(Box::new(object)),
            field: field.into(),
            message: message.into(),
        }
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(file) = &self.file {
            write!(f, "{}: ", file.display())?;
        }
        if let Some(object) = &self.object {
            write!(f, "{object}: ")?;
        }
        if !self.field.is_empty() {
            write!(f, "{}: ", self.field)?;
        }
        f.write_str(&self.message)
    }
}
