//! Identifiers of pods, Services, networks, interfaces and ports, and the names that they have in
//! the database.
//!
//! ```text
//!  identifier                           switch, and `namespace` of its rows   port            `pod` of its row
//!  Namespace shop                       shop
//!  Tenant shop                          shop/_tenant
//!  Attachment office/blue               office/blue
//!  shop/web, first interface                                                  shop_web        web
//!  shop/web, interface net1                                                   shop_web_net1   shop/web/net1
//! ```
//!
//! UUIDs of rows follow from these names, and weft reads the rows of earlier versions after a
//! restart. So the format of the names must not change.
//!
//! Identifiers sort as their names do. Networks are set up and pods get their addresses in this
//! order.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::nb::LogicalSwitchPort;
use weft_schema::{RowId, keys};

/// Kind of a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PolicyKind {
    /// `NetworkPolicy` (`networking.k8s.io/v1`).
    Network,
    /// `ClusterNetworkPolicy` (`policy.networking.k8s.io/v1beta1` and `v1alpha2`).
    Cluster,
    /// `AdminNetworkPolicy` (`policy.networking.k8s.io/v1alpha1`).
    Admin,
    /// `BaselineAdminNetworkPolicy` (`policy.networking.k8s.io/v1alpha1`).
    Baseline,
}

impl PolicyKind {
    /// Kinds of policies that administrators write for all namespaces.
    pub const OF_CLUSTER: [Self; 3] = [Self::Cluster, Self::Admin, Self::Baseline];

    /// The name of the kind.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Network => "NetworkPolicy",
            Self::Cluster => "ClusterNetworkPolicy",
            Self::Admin => "AdminNetworkPolicy",
            Self::Baseline => "BaselineAdminNetworkPolicy",
        }
    }

    /// The kind with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let mut all = Self::OF_CLUSTER.into_iter().chain([Self::Network]);
        all.find(|kind| kind.name() == name)
    }
}

/// The way in which an address is announced. For each way, an address has separate *candidates*:
/// the nodes that may announce it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Way {
    /// One candidate holds it, and answers ARP and neighbour discovery.
    Layer2,
    /// All live candidates are next hops of its route.
    Bgp,
}

/// A pod. It is one pointer, because many tables have an entry for each pod. Sorts by namespace,
/// then by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PodId(Arc<PodName>);

/// The content of a [`PodId`].
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct PodName {
    pub(crate) namespace: Arc<str>,
    pub(crate) name: Arc<str>,
}

/// A Service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ServiceId {
    pub(crate) namespace: Arc<str>,
    pub(crate) name: Arc<str>,
}

/// A policy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PolicyId {
    /// Empty if the policy is about all namespaces.
    pub(crate) namespace: Arc<str>,
    pub(crate) kind: PolicyApi,
    pub(crate) name: Arc<str>,
}

/// The project that defines a policy's kind. The scope tells Cilium's two kinds apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum PolicyApi {
    Kubernetes(PolicyKind),
    Cilium,
}

impl From<PolicyKind> for PolicyApi {
    fn from(kind: PolicyKind) -> Self {
        Self::Kubernetes(kind)
    }
}

/// A network that pods have interfaces on: a logical switch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum NetworkId {
    /// The network of the first interfaces of a namespace's pods.
    Namespace(Arc<str>),
    /// The second network of a *tenant*, a namespace with its own router. See
    /// [`crate::index::workloads::pods`].
    Tenant(Arc<str>),
    /// The network of a NetworkAttachmentDefinition.
    Attachment { namespace: Arc<str>, name: Arc<str> },
}

/// An interface of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InterfaceId {
    pub(crate) pod: PodId,
    /// Name of a secondary interface; `None` for the first one, `eth0`.
    pub(crate) name: Option<Arc<str>>,
}

/// A port: an interface on a network. An interface that moves to another network gets another port
/// of the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PortId {
    pub(crate) network: NetworkId,
    pub(crate) interface: InterfaceId,
}

impl PodId {
    pub(crate) fn new(namespace: &str, name: &str) -> Self {
        Self::sharing(&namespace.into(), &name.into())
    }

    /// Like [`PodId::new`], without a copy of the texts.
    pub(crate) fn sharing(namespace: &Arc<str>, name: &Arc<str>) -> Self {
        Self(Arc::new(PodName {
            namespace: Arc::clone(namespace),
            name: Arc::clone(name),
        }))
    }
}

impl Deref for PodId {
    type Target = PodName;

    fn deref(&self) -> &PodName {
        &self.0
    }
}

/// `NAMESPACE/NAME`.
impl fmt::Display for PodId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// `NAMESPACE/NAME`.
impl fmt::Display for ServiceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

impl PolicyId {
    pub(crate) fn new(kind: impl Into<PolicyApi>, namespace: &str, name: &str) -> Self {
        Self {
            kind: kind.into(),
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    /// Returns the field `kind` of its object.
    pub(crate) fn kind_name(&self) -> &'static str {
        match self.kind {
            PolicyApi::Kubernetes(kind) => kind.name(),
            PolicyApi::Cilium if self.namespace.is_empty() => "CiliumClusterwideNetworkPolicy",
            PolicyApi::Cilium => "CiliumNetworkPolicy",
        }
    }
}

impl ServiceId {
    pub(crate) fn new(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.into(),
            name: name.into(),
        }
    }
}

impl NetworkId {
    /// The network of a NetworkAttachmentDefinition; `None` if no definition can have this name.
    pub(crate) fn attachment(namespace: &str, name: &str) -> Option<Self> {
        let is_name = name != TENANT_NETWORK && !name.contains('/') && !namespace.contains('/');
        is_name.then(|| Self::Attachment {
            namespace: namespace.into(),
            name: name.into(),
        })
    }

    /// Reads what [`fmt::Display`] writes.
    fn parse(text: &str) -> Self {
        match text.split_once('/') {
            None => Self::Namespace(text.into()),
            Some((namespace, TENANT_NETWORK)) => Self::Tenant(namespace.into()),
            Some((namespace, name)) => Self::Attachment {
                namespace: namespace.into(),
                name: name.into(),
            },
        }
    }

    /// The name of its switch.
    pub(crate) fn name(&self) -> Cow<'_, str> {
        match self {
            Self::Namespace(namespace) => Cow::Borrowed(namespace),
            Self::Tenant(_) | Self::Attachment { .. } => Cow::Owned(self.to_string()),
        }
    }

    /// The name of its object, as users write it.
    pub(crate) fn shown(&self) -> String {
        match self {
            Self::Namespace(namespace) | Self::Tenant(namespace) => namespace.to_string(),
            Self::Attachment { .. } => self.to_string(),
        }
    }

    /// Its object for messages: `namespace shop`, or `NetworkAttachmentDefinition office/blue`.
    pub(crate) fn described(&self) -> String {
        match self {
            Self::Namespace(name) | Self::Tenant(name) => format!("namespace {name}"),
            Self::Attachment { .. } => format!("NetworkAttachmentDefinition {self}"),
        }
    }

    /// The two parts of its name.
    fn parts(&self) -> (&str, Option<&str>) {
        match self {
            Self::Namespace(namespace) => (namespace, None),
            Self::Tenant(namespace) => (namespace, Some(TENANT_NETWORK)),
            Self::Attachment { namespace, name } => (namespace, Some(name)),
        }
    }
}

/// The name of its switch.
impl fmt::Display for NetworkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.parts() {
            (namespace, None) => f.write_str(namespace),
            (namespace, Some(name)) => write!(f, "{namespace}/{name}"),
        }
    }
}

impl InterfaceId {
    pub(crate) fn first(pod: PodId) -> Self {
        Self { pod, name: None }
    }

    pub(crate) fn secondary(pod: PodId, name: &Arc<str>) -> Self {
        Self {
            pod,
            name: Some(Arc::clone(name)),
        }
    }

    /// Name of its port, which is the `iface-id` of the interface on the node.
    pub(crate) fn port_name(&self) -> String {
        let PodName { namespace, name } = &*self.pod;
        match &self.name {
            None => keys::pod_port(namespace, name),
            Some(interface) => keys::further_pod_port(namespace, name, interface),
        }
    }

    /// UUID of its port.
    pub(crate) fn port_uuid(&self) -> Uuid {
        RowId::<LogicalSwitchPort>::derived(&self.port_name()).uuid()
    }
}

/// The value of `pod` in `external_ids` of its port.
impl fmt::Display for InterfaceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PodName { namespace, name } = &*self.pod;
        match &self.name {
            None => f.write_str(name),
            Some(interface) => write!(f, "{namespace}/{name}/{interface}"),
        }
    }
}

impl PortId {
    /// Returns the port of an interface on a network.
    pub(crate) fn new(network: &NetworkId, interface: &InterfaceId) -> Self {
        Self {
            network: network.clone(),
            interface: interface.clone(),
        }
    }
    /// The port of a pod's first interface.
    pub(crate) fn first(pod: &PodId) -> Self {
        Self {
            network: NetworkId::Namespace(Arc::clone(&pod.namespace)),
            interface: InterfaceId::first(pod.clone()),
        }
    }

    /// The port of a pod's secondary interface with this name.
    pub(crate) fn secondary(network: NetworkId, pod: &PodId, name: &Arc<str>) -> Self {
        let interface = InterfaceId::secondary(pod.clone(), name);
        Self { network, interface }
    }

    /// Reads `namespace` and `pod` in `external_ids` of a port.
    pub(crate) fn parse(network: &str, interface: &str) -> Self {
        let mut parts = interface.splitn(3, '/');
        let interface = match (parts.next(), parts.next(), parts.next()) {
            (Some(namespace), Some(pod), Some(interface)) => {
                InterfaceId::secondary(PodId::new(namespace, pod), &interface.into())
            }
            _ => InterfaceId::first(PodId::new(network, interface)),
        };
        Self {
            network: NetworkId::parse(network),
            interface,
        }
    }
}

impl Ord for PodId {
    fn cmp(&self, other: &Self) -> Ordering {
        // The pods of a namespace usually share one copy of its name.
        let namespaces = match Arc::ptr_eq(&self.namespace, &other.namespace) {
            true => Ordering::Equal,
            false => self.namespace.cmp(&other.namespace),
        };
        namespaces.then_with(|| self.name.cmp(&other.name))
    }
}

impl PartialOrd for PodId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for NetworkId {
    fn cmp(&self, other: &Self) -> Ordering {
        if let (Self::Namespace(a), Self::Namespace(b)) = (self, other) {
            return a.cmp(b);
        }
        let ((a, rest_of_a), (b, rest_of_b)) = (self.parts(), other.parts());
        compare((a, rest_of_a.is_some()), (b, rest_of_b.is_some()))
            .then_with(|| rest_of_a.cmp(&rest_of_b))
    }
}

impl PartialOrd for NetworkId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for InterfaceId {
    fn cmp(&self, other: &Self) -> Ordering {
        let (a, b) = (&self.pod, &other.pod);
        match (&self.name, &other.name) {
            // Both are on the network of their namespace.
            (None, None) => a
                .name
                .cmp(&b.name)
                .then_with(|| a.namespace.cmp(&b.namespace)),
            (Some(name), Some(other)) => compare((&a.namespace, true), (&b.namespace, true))
                .then_with(|| compare((&a.name, true), (&b.name, true)))
                .then_with(|| name.cmp(other)),
            (None, Some(_)) => Ordering::Less,
            (Some(_), None) => Ordering::Greater,
        }
    }
}

impl PartialOrd for InterfaceId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Compares the first parts of two names. The flag says whether a `/` follows, which sorts after
/// `-` and before letters.
fn compare((a, is_a_followed): (&str, bool), (b, is_b_followed): (&str, bool)) -> Ordering {
    if a == b || !is_a_followed && !is_b_followed {
        return a.cmp(b);
    }
    let slash = |is_followed: bool| is_followed.then_some(b'/');
    let a = a.bytes().chain(slash(is_a_followed));
    a.cmp(b.bytes().chain(slash(is_b_followed)))
}

/// Name of a pod's interface on [`NetworkId::Tenant`].
pub(crate) const TENANT_INTERFACE: &str = "tenant0";
/// Second part of the name of [`NetworkId::Tenant`]. No NetworkAttachmentDefinition can have this
/// name.
const TENANT_NETWORK: &str = "_tenant";

#[cfg(test)]
mod tests;
