//! The table of the Kubernetes kinds that northd reads.
//!
//! The watches, the parser of files and the references of Events read this table. `make manifests`
//! writes the permission to watch each kind and the list in docs/reference/configuration.md from
//! it.
//!
//! Must not: read the fields of an object. northd's index does.

use super::settings::Features;

/// A kind of Kubernetes objects.
#[derive(Debug, PartialEq, Eq)]
pub struct Kind {
    /// The API that serves the kind.
    pub api: Api,
    /// The field `kind` of its objects. Only enforced kinds have unique names.
    pub name: &'static str,
    /// The name of its resource, as in paths of the API server and in RBAC rules.
    pub plural: &'static str,
    /// Whether its objects are in a namespace.
    pub scope: Scope,
    /// The use that weft makes of its objects.
    pub role: Role,
}

/// An API group with its versions.
#[derive(Debug, PartialEq, Eq)]
pub struct Api {
    /// Name of the group; empty for the core group.
    pub group: &'static str,
    /// The versions that weft reads, the preferred one first.
    pub versions: &'static [&'static str],
    /// True if a cluster serves its kinds only while their CustomResourceDefinitions exist.
    pub is_optional: bool,
    /// `GROUP/VERSION` that may serve the same objects. If it does, this API is not read. Empty if
    /// there is none.
    pub original: &'static str,
    /// The settings with which its kinds are watched.
    pub when: When,
    /// True if weft works without the permission to read its kinds, and previews do not read them.
    pub is_dispensable: bool,
}

/// A condition on the settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// With any settings.
    Always,
    /// While weft announces addresses.
    Announcing,
    /// The same, and in the mode policy-only, which refuses each object.
    AnnouncingOrRefusing,
    /// While Cilium's policies are enforced (`true`), or only reported.
    Cilium(bool),
}

/// The place of a kind's objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Each object is in a namespace.
    Namespaced,
    /// The objects belong to the whole cluster.
    Cluster,
}

/// The use that weft makes of a kind's objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// They configure the network. northd translates nothing before it has listed all such kinds.
    Enforced(KindId),
    /// They are policies of another network. weft reads only their names, and reports each with
    /// this message.
    Reported(&'static str),
}

/// An enforced kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KindId {
    /// Every cluster has it, and a library has its Rust type.
    BuiltIn(BuiltInKind),
    /// A CustomResourceDefinition adds it, and northd parses its `spec`.
    Custom(CustomKind),
}

impl KindId {
    /// Returns the enforced kind with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Kind::named(name)?.id()
    }
}

impl Kind {
    /// `None` unless the kind is enforced.
    #[must_use]
    pub const fn id(&self) -> Option<KindId> {
        match self.role {
            Role::Enforced(id) => Some(id),
            Role::Reported(_) => None,
        }
    }

    /// Returns the kinds that configure the network.
    pub fn enforced() -> impl Iterator<Item = &'static Self> {
        KINDS.iter().filter(|kind| kind.id().is_some())
    }

    /// Returns whether northd watches the kind if it has these features.
    #[must_use]
    pub fn is_watched(&self, features: &Features) -> bool {
        match self.api.when {
            When::Always => true,
            When::Announcing => features.announces(),
            When::AnnouncingOrRefusing => features.announces() || features.is_policy_only,
            When::Cilium(is_enforced) => features.enforces_cilium == is_enforced,
        }
    }

    /// Returns the enforced kind with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        Self::enforced().find(|kind| kind.name == name)
    }
}

macro_rules! kinds {
    (
        $(enum $enum:ident in $id:ident {
            $($api:expr => { $($name:ident $plural:literal $scope:ident;)* })*
        })*
        reported {
            $($other_api:expr => { $($other:ident $others:literal $at:ident $message:expr;)* })*
        }
    ) => {
        $(
            #[doc = concat!("The kinds of [`KindId::", stringify!($id), "`].")]
            #[derive(Clone, Copy, Debug, PartialEq, Eq)]
            pub enum $enum {
                $($( #[doc = concat!("The resource `", $plural, "`.")] $name, )*)*
            }

            impl $enum {
                /// Returns the field `kind` of its objects.
                #[must_use]
                pub const fn name(self) -> &'static str {
                    match self { $($( Self::$name => stringify!($name), )*)* }
                }

                /// Returns the place of its objects.
                #[must_use]
                pub const fn scope(self) -> Scope {
                    match self { $($( Self::$name => Scope::$scope, )*)* }
                }
            }
        )*

        /// All kinds, by API.
        pub const KINDS: &[Kind] = &[
            $($($(Kind {
                api: $api,
                name: stringify!($name),
                plural: $plural,
                scope: Scope::$scope,
                role: Role::Enforced(KindId::$id($enum::$name)),
            },)*)*)*
            $($(Kind {
                api: $other_api,
                name: stringify!($other),
                plural: $others,
                scope: Scope::$at,
                role: Role::Reported($message),
            },)*)*
        ];
    };
}

kinds! {
    enum BuiltInKind in BuiltIn {
        built_in("", &["v1"]) => {
            Namespace "namespaces" Cluster;
            Node "nodes" Cluster;
            Pod "pods" Namespaced;
            Service "services" Namespaced;
        }
        built_in("discovery.k8s.io", &["v1"]) => {
            EndpointSlice "endpointslices" Namespaced;
        }
        built_in("networking.k8s.io", &["v1"]) => {
            NetworkPolicy "networkpolicies" Namespaced;
        }
    }
    enum CustomKind in Custom {
        optional("policy.networking.k8s.io", &["v1beta1", "v1alpha2"]) => {
            ClusterNetworkPolicy "clusternetworkpolicies" Cluster;
        }
        optional("policy.networking.k8s.io", &["v1alpha1"]) => {
            AdminNetworkPolicy "adminnetworkpolicies" Cluster;
            BaselineAdminNetworkPolicy "baselineadminnetworkpolicies" Cluster;
        }
        optional("k8s.cni.cncf.io", &["v1"]) => {
            NetworkAttachmentDefinition "network-attachment-definitions" Namespaced;
        }
        Api { when: When::Announcing, ..optional("metallb.io", &["v1beta1"]) } => {
            IPAddressPool "ipaddresspools" Namespaced;
            L2Advertisement "l2advertisements" Namespaced;
            BGPAdvertisement "bgpadvertisements" Namespaced;
            BFDProfile "bfdprofiles" Namespaced;
            Community "communities" Namespaced;
        }
        Api { when: When::Announcing, ..optional("metallb.io", &["v1beta2"]) } => {
            BGPPeer "bgppeers" Namespaced;
        }
        Api { when: When::AnnouncingOrRefusing, ..optional("k8s.ovn.org", &["v1"]) } => {
            EgressIP "egressips" Cluster;
        }
        Api { when: When::Cilium(true), ..optional("cilium.io", &["v2"]) } => {
            CiliumNetworkPolicy "ciliumnetworkpolicies" Namespaced;
            CiliumClusterwideNetworkPolicy "ciliumclusterwidenetworkpolicies" Cluster;
        }
        Api { when: When::Cilium(true), ..optional("cilium.io", &["v2", "v2alpha1"]) } => {
            CiliumCIDRGroup "ciliumcidrgroups" Cluster;
        }
        Api { is_dispensable: true, ..optional("kubevirt.io", &["v1"]) } => {
            VirtualMachineInstance "virtualmachineinstances" Namespaced;
        }
    }
    reported {
        Api { when: When::Cilium(false), ..optional("cilium.io", &["v2"]) } => {
            CiliumNetworkPolicy "ciliumnetworkpolicies" Namespaced NOT_SWITCHED_ON;
            CiliumClusterwideNetworkPolicy "ciliumclusterwidenetworkpolicies" Cluster NOT_SWITCHED_ON;
        }
        optional("crd.projectcalico.org", &["v1"]) => {
            NetworkPolicy "networkpolicies" Namespaced LOCAL;
            GlobalNetworkPolicy "globalnetworkpolicies" Cluster GLOBAL;
            StagedNetworkPolicy "stagednetworkpolicies" Namespaced STAGED;
            StagedGlobalNetworkPolicy "stagedglobalnetworkpolicies" Cluster STAGED;
            StagedKubernetesNetworkPolicy "stagedkubernetesnetworkpolicies" Namespaced STAGED;
        }
        // Calico's own API server shows the objects of the group above here, and copies of
        // Kubernetes' policies. Newer clusters have only this group.
        Api { original: "crd.projectcalico.org/v1", ..optional("projectcalico.org", &["v3"]) } => {
            NetworkPolicy "networkpolicies" Namespaced LOCAL;
            GlobalNetworkPolicy "globalnetworkpolicies" Cluster GLOBAL;
            StagedNetworkPolicy "stagednetworkpolicies" Namespaced STAGED;
            StagedGlobalNetworkPolicy "stagedglobalnetworkpolicies" Cluster STAGED;
            StagedKubernetesNetworkPolicy "stagedkubernetesnetworkpolicies" Namespaced STAGED;
        }
        optional("k8s.ovn.org", &["v1"]) => {
            EgressFirewall "egressfirewalls" Namespaced EGRESS;
        }
    }
}

const fn built_in(group: &'static str, versions: &'static [&'static str]) -> Api {
    Api {
        group,
        versions,
        is_optional: false,
        original: "",
        when: When::Always,
        is_dispensable: false,
    }
}

const fn optional(group: &'static str, versions: &'static [&'static str]) -> Api {
    Api {
        is_optional: true,
        ..built_in(group, versions)
    }
}

/// The problem of each of Cilium's policies while they are only reported.
pub const NOT_SWITCHED_ON: &str = "is not enforced by weft while ciliumPolicies is report, so it is ignored; weft preview --set ciliumPolicies=enforce shows what would change";
const LOCAL: &str =
    "is not enforced by weft; write a NetworkPolicy, or a ClusterNetworkPolicy for rules that deny";
const GLOBAL: &str = "is not enforced by weft; write a ClusterNetworkPolicy";
const STAGED: &str = "has no effect; remove it, and try policies with weft preview";
const EGRESS: &str =
    "is not enforced by weft; write a ClusterNetworkPolicy with egress to networks";
