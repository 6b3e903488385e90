//! Records: assignments that pods had before a restart, from rows that northd wrote or from
//! annotations of pods.
//!
//! The annotation contains the UID of its pod, because a copied manifest has the same annotation
//! and is another pod.
//!
//! An *index* is the low 32 bits of an address, and a *block* is the prefix of indices that a
//! network has on a node. An *identity* is a number for the pods of a network with the same labels.
//!
//! Must not: be trusted; a record that does not fit the objects is ignored.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use weft_schema::internal::PortRow;
use weft_schema::keys;
use weft_schema::nb::LogicalRouterPort;

use super::addressing::MacText;
use crate::diagnostic::ObjectRef;
use crate::index::objects::annotations::{self, ALLOCATION};
use crate::index::objects::id::InterfaceId;
use crate::index::settings::joined;
use crate::index::topology::network_spec::NetworkSpec;
use crate::index::workloads::identity::Digest;

/// The address of a pod before a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Namespace of the pod.
    pub namespace: Arc<str>,
    /// Name of the pod.
    pub pod: Arc<str>,
    /// UID of the pod.
    pub uid: String,
    /// Node that the pod was on.
    pub node: Arc<str>,
    /// Its first address.
    pub address: IpAddr,
    /// Length of the block that it is in, in bits of the index, if it is in one.
    pub block_length: Option<u8>,
}

impl Record {
    /// Reads a record from the port of a pod and the router port of its network. `None` if
    /// northd did not write the port for a pod.
    pub(crate) fn of_port(port: &PortRow, router_port: Option<&LogicalRouterPort>) -> Option<Self> {
        let id = |key: &str| port.external_ids.get(key);
        let first = id(keys::ADDRESSES)?.split(' ').next()?;
        let address: IpAddr = first.split('/').next()?.parse().ok()?;
        let gateway = id(keys::GATEWAYS)?.split(' ').next()?;
        let networks = router_port.into_iter().flat_map(|port| &port.networks);
        let length = networks
            .filter_map(|network| network.split_once('/'))
            .find(|(address, _)| *address == gateway)
            .and_then(|(_, length)| length.parse::<u8>().ok());
        let block_length = match address {
            IpAddr::V4(_) => length,
            IpAddr::V6(_) => length.and_then(|length| length.checked_sub(96)),
        };
        Some(Self {
            namespace: id(keys::NAMESPACE)?.into(),
            pod: id(keys::POD)?.into(),
            uid: id(keys::UID)?.to_owned(),
            node: port.options.get(keys::REQUESTED_CHASSIS)?.into(),
            address,
            block_length,
        })
    }
}

/// A value that weft writes on an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The Pod, Node or Service.
    pub object: ObjectRef,
    /// UID of the object, because a new object may have the same name.
    pub uid: String,
    /// Name of the annotation; for a Service [`INGRESS`](crate::index::INGRESS).
    pub key: Cow<'static, str>,
    /// The value.
    pub value: String,
}

impl Note {
    /// A note that stores the assignment of an interface on its pod.
    pub(crate) fn of_pod(interface: &InterfaceId, uid: &str, value: String) -> Self {
        let key = match &interface.name {
            None => ALLOCATION.into(),
            Some(name) => annotations::allocation_of(name).into(),
        };
        Self {
            object: ObjectRef::pod(&interface.pod.namespace, &interface.pod.name),
            uid: uid.to_owned(),
            key,
            value,
        }
    }
}

/// The assignment of an interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Allocation {
    /// Its first address.
    pub(crate) address: IpAddr,
    /// Length of the block that it is in, in bits of the index, if it is in one.
    pub(crate) block_length: Option<u8>,
    /// Its MAC address; `None` if an earlier version has written this.
    pub(crate) mac: Option<MacText>,
    /// Its network; `None` if an earlier version has written this.
    pub(crate) network: Option<Arc<NetworkSpec>>,
    /// The labels that its identity stands for; `None` if it has no identity.
    pub(crate) labels: Option<Digest>,
}

/// The annotation's value.
#[derive(Deserialize, Serialize)]
struct Written<'a> {
    /// With the length of the block, if there is one.
    #[serde(borrow)]
    address: Cow<'a, str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mac: Option<String>,
    /// `ROUTER SUBNET,SUBNET`. Absent for a network on the cluster's router without subnets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    network: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    labels: Option<Digest>,
    #[serde(borrow)]
    uid: Cow<'a, str>,
}

impl Allocation {
    /// Returns whether a stored assignment equals this one. A MAC address or network that an
    /// earlier version did not store counts as equal.
    pub(crate) fn is(&self, stored: &Self) -> bool {
        let has_other_mac = stored.mac.is_some() && stored.mac != self.mac;
        let has_other_network = stored.network.is_some() && stored.network != self.network;
        self.address == stored.address
            && self.block_length == stored.block_length
            && self.labels == stored.labels
            && !has_other_mac
            && !has_other_network
    }

    /// Reads the annotation of the pod with this UID. `usual` is the network of an annotation
    /// that names none.
    pub(crate) fn parse(text: &str, uid: &str, usual: &Arc<NetworkSpec>) -> Option<Self> {
        let written: Written<'_> = serde_json::from_str(text).ok()?;
        if written.uid != uid {
            return None;
        }
        let (address, length) = match written.address.split_once('/') {
            Some((address, length)) => (address, Some(length.parse::<u8>().ok()?)),
            None => (&*written.address, None),
        };
        let address: IpAddr = address.parse().ok()?;
        let block_length = match (address, length) {
            (IpAddr::V6(_), Some(length)) => Some(length.checked_sub(INDEX_BEGINS)?),
            (_, length) => length,
        };
        Some(Self {
            address,
            block_length,
            network: match (written.network, &written.mac) {
                (Some(text), _) => Some(Arc::new(network(&text)?)),
                (None, Some(_)) => Some(Arc::clone(usual)),
                (None, None) => None,
            },
            mac: written.mac.as_deref().map(MacText::from),
            labels: written.labels,
        })
    }

    /// The annotation for the pod with this UID. `router` is the cluster's.
    pub(crate) fn text(self, uid: &str, router: &Arc<str>) -> String {
        let length = self.block_length.map(|length| match self.address {
            IpAddr::V4(_) => length,
            IpAddr::V6(_) => length.saturating_add(INDEX_BEGINS),
        });
        let usual = NetworkSpec::without_subnets(router);
        let network = self.network.filter(|it| **it != usual);
        let written = Written {
            address: match length {
                Some(length) => format!("{}/{length}", self.address).into(),
                None => self.address.to_string().into(),
            },
            mac: self.mac.map(|it| it.to_string()),
            network: network.map(|it| format!("{} {}", it.router, joined(&it.subnets, ","))),
            labels: self.labels,
            uid: uid.into(),
        };
        serde_json::to_string(&written).unwrap_or_default()
    }
}

fn network(text: &str) -> Option<NetworkSpec> {
    let (router, subnets) = text.split_once(' ')?;
    let subnets = subnets.split(',').filter(|it| !it.is_empty());
    let subnets: Result<Vec<IpNet>, _> = subnets.map(str::parse).collect();
    Some(NetworkSpec {
        router: router.into(),
        subnets: subnets.ok()?,
    })
}

/// The index is in the last 32 bits of an IPv6 address.
const INDEX_BEGINS: u8 = 96;
