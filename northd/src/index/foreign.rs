//! Policies of other networks. weft does not enforce them, so each one is a problem.
//!
//! A cluster that had another network may still have them, and its users may rely on them.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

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
    /// `GROUP/VERSION` that may serve the same objects. If it does, this kind is not read. Empty if there is none.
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
    /// The kind with this `GROUP/VERSION` and name, if it is a policy of another network. The version may be any.
    #[must_use]
    pub fn find(api_version: &str, name: &str) -> Option<&'static Self> {
        let (group, _) = api_version.split_once('/')?;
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

    pub(super) fn problem(&self) -> Diagnostic {
        Diagnostic::new(self.reference(), "", self.kind.message)
    }
}

macro_rules! kinds {
    ($($group:literal $version:literal copy_of $original:literal { $($name:literal $plural:literal $message:expr;)* })*) => {
        &[$($(ForeignKind {
            group: $group,
            version: $version,
            name: $name,
            plural: $plural,
            original: $original,
            full_name: concat!($name, ".", $group),
            message: $message,
        },)*)*]
    };
}

/// All kinds of policies that weft reports.
pub(crate) const FOREIGN_KINDS: &[ForeignKind] = kinds! {
    "cilium.io" "v2" copy_of "" {
        "CiliumNetworkPolicy" "ciliumnetworkpolicies" OF_NAMESPACE;
        "CiliumClusterwideNetworkPolicy" "ciliumclusterwidenetworkpolicies" OF_CLUSTER;
    }
    "crd.projectcalico.org" "v1" copy_of "" {
        "NetworkPolicy" "networkpolicies" OF_NAMESPACE;
        "GlobalNetworkPolicy" "globalnetworkpolicies" OF_CLUSTER;
        "StagedNetworkPolicy" "stagednetworkpolicies" STAGED;
        "StagedGlobalNetworkPolicy" "stagedglobalnetworkpolicies" STAGED;
        "StagedKubernetesNetworkPolicy" "stagedkubernetesnetworkpolicies" STAGED;
    }
    // Calico's own API server shows the objects of the group above here, and copies of Kubernetes' policies. Newer clusters have only this group.
    "projectcalico.org" "v3" copy_of "crd.projectcalico.org/v1" {
        "NetworkPolicy" "networkpolicies" OF_NAMESPACE;
        "GlobalNetworkPolicy" "globalnetworkpolicies" OF_CLUSTER;
        "StagedNetworkPolicy" "stagednetworkpolicies" STAGED;
        "StagedGlobalNetworkPolicy" "stagedglobalnetworkpolicies" STAGED;
        "StagedKubernetesNetworkPolicy" "stagedkubernetesnetworkpolicies" STAGED;
    }
    "k8s.ovn.org" "v1" copy_of "" {
        "EgressFirewall" "egressfirewalls" EGRESS;
    }
};

const OF_NAMESPACE: &str =
    "is not enforced by weft; write a NetworkPolicy, or a ClusterNetworkPolicy for rules that deny";
const OF_CLUSTER: &str = "is not enforced by weft; write a ClusterNetworkPolicy";
const STAGED: &str = "has no effect, because weft does not preview policies; remove it";
const EGRESS: &str =
    "is not enforced by weft; write a ClusterNetworkPolicy with egress to networks";
