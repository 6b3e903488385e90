//! Policies of other network plugins, such as Calico. weft does not enforce them, so it reports
//! each one as a problem.
//!
//! A cluster that had another network may still have them, and its users may rely on them.

use std::sync::LazyLock;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use weft_schema::internal::kinds::{KINDS, Kind, Role};

use crate::diagnostic::{Diagnostic, ObjectRef};

/// A kind of policies that another network defines.
#[derive(Debug, PartialEq, Eq)]
pub struct ForeignKind {
    /// API group.
    pub group: &'static str,
    /// Version of the group.
    pub version: &'static str,
    /// Name of the kind.
    pub name: &'static str,
    /// Plural of the name, as in paths of the API server.
    pub plural: &'static str,
    /// `GROUP/VERSION` that may serve the same objects. If it does, this kind is not read. Empty if
    /// there is none.
    pub original: &'static str,
    /// [`ObjectRef::full_kind`] of its objects.
    pub full_name: &'static str,
    /// The problem of every such policy, and the remedy.
    message: &'static str,
}

/// A policy of another network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignPolicy {
    /// Its kind.
    pub kind: &'static ForeignKind,
    /// Namespace, empty for a policy of the cluster.
    pub namespace: String,
    /// Name.
    pub name: String,
}

impl ForeignKind {
    /// The kind with this `GROUP/VERSION` and name, if it is a policy of another network. The
    /// version may be any.
    #[must_use]
    pub fn find(api_version: &str, name: &str) -> Option<&'static Self> {
        Self::in_group(api_version.split_once('/')?.0, name)
    }

    pub(crate) fn in_group(group: &str, name: &str) -> Option<&'static Self> {
        let mut kinds = FOREIGN_KINDS.iter();
        kinds.find(|kind| kind.group == group && kind.name == name)
    }
}

impl ForeignPolicy {
    /// The policy with this metadata.
    #[must_use]
    pub fn new(kind: &'static ForeignKind, metadata: ObjectMeta) -> Self {
        Self {
            kind,
            namespace: metadata.namespace.unwrap_or_default(),
            name: metadata.name.unwrap_or_default(),
        }
    }

    /// Its API, kind and name.
    #[must_use]
    pub fn reference(&self) -> ObjectRef {
        ObjectRef {
            kind: self.kind.name.to_owned(),
            namespace: self.namespace.clone(),
            name: self.name.clone(),
            api_version: format!("{}/{}", self.kind.group, self.kind.version),
        }
    }

    pub(crate) fn problem(&self) -> Diagnostic {
        Diagnostic::new(self.reference(), "", self.kind.message)
    }
}

/// The public view of the reported kinds of the table.
static FOREIGN_KINDS: LazyLock<Vec<ForeignKind>> = LazyLock::new(|| {
    let view = |kind: &Kind| match kind.role {
        Role::Enforced(_) => None,
        Role::Reported(message) => Some(ForeignKind {
            group: kind.api.group,
            version: kind.api.versions.first()?,
            name: kind.name,
            plural: kind.plural,
            original: kind.api.original,
            full_name: format!("{}.{}", kind.name, kind.api.group).leak(),
            message,
        }),
    };
    KINDS.iter().filter_map(view).collect()
});
