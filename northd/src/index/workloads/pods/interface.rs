//! An interface of a pod: what the pod asks for, and what it has stored.
//!
//! A pod *asks for* an IP or MAC address by annotation. weft *stores* the address that it has
//! assigned in another annotation. A *tenant* is a namespace with its own router, on which its pods
//! have a second interface.

use std::net::IpAddr;
use std::sync::Arc;

use crate::diagnostic::Diagnostic;
use crate::index::ipam::record::Allocation;
use crate::index::objects::annotations::{self, ADDRESSES, MAC};
use crate::index::objects::id::{InterfaceId, TENANT_INTERFACE};
use crate::index::objects::interner::Interner;
use crate::index::objects::object::Pod;

/// An interface that needs a port.
#[derive(Debug)]
pub(crate) struct Interface {
    pub(crate) spec: InterfaceSpec,
    pub(crate) request: Result<Arc<Request>, Box<Diagnostic>>,
    /// The assignment in the pod's annotation.
    pub(crate) stored: Option<Allocation>,
}

/// The parts of a pod that decide about an interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InterfaceSpec {
    /// The request without the addresses that the pod asks for. Most pods ask for none, and share
    /// it with their assignment.
    pub(crate) any_address: Arc<Request>,
    /// `None` if the pod has none of these annotations.
    annotated: Option<Box<Annotated>>,
    /// The first address in the pod's status. `None` for secondary interfaces.
    pub(crate) shown: Option<IpAddr>,
    /// `KIND/NAME`. `None` without an owner.
    pub(crate) workload: Option<Arc<str>>,
}

/// The annotations that few pods have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Annotated {
    /// Addresses that the pod asks for, as it writes them.
    pub(super) addresses: Option<String>,
    /// MAC address that the pod asks for, as it writes it.
    pub(super) mac: Option<String>,
    /// The stored assignment of its interface on its tenant's network, also if its namespace is not
    /// a tenant now.
    pub(super) stored_for_tenant: Option<String>,
}

/// The request of an interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    /// UID of the pod. Empty if it has none.
    pub(crate) uid: Arc<str>,
    /// UID of the pod on its node, and so of the interface.
    pub(crate) kubelet_uid: Arc<str>,
    pub(crate) node: Arc<str>,
    /// Empty if any address will do.
    pub(crate) addresses: Box<[IpAddr]>,
    /// `None` if the MAC address follows from the address.
    pub(crate) mac: Option<Box<str>>,
}

impl InterfaceSpec {
    /// Reads the first interface of a pod. `None` if the pod has no interfaces: it is on no node
    /// yet, on the host's network, or has ended.
    pub(super) fn of(pod: &Pod, workloads: &mut Interner<str>) -> Option<Self> {
        let node = pod.node.clone()?;
        if pod.is_on_host || pod.has_ended {
            return None;
        }
        let uid = pod.uid.clone().unwrap_or_default();
        let any_address = Request {
            kubelet_uid: pod.mirrored.clone().unwrap_or_else(|| Arc::clone(&uid)),
            uid,
            node,
            addresses: Box::default(),
            mac: None,
        };
        let is_for_tenant = |key: &str| annotations::interface_of(key) == Some(TENANT_INTERFACE);
        let for_tenant = pod.annotations.iter().find(|(key, _)| is_for_tenant(key));
        let annotated = Annotated {
            addresses: pod.annotations.get(ADDRESSES).cloned(),
            mac: pod.annotations.get(MAC).cloned(),
            stored_for_tenant: for_tenant.map(|(_, value)| value.clone()),
        };
        Some(Self {
            any_address: Arc::new(any_address),
            annotated: annotated.boxed(),
            shown: pod.addresses.first().copied(),
            workload: pod.workload().map(|it| workloads.share(it)),
        })
    }

    /// Returns a secondary interface of the same pod. Empty `addresses` ask for any.
    pub(super) fn secondary(&self, addresses: String, mac: Option<String>) -> Self {
        let annotated = Annotated {
            addresses: Some(addresses).filter(|it| !it.is_empty()),
            mac,
            stored_for_tenant: None,
        };
        Self {
            any_address: Arc::clone(&self.any_address),
            annotated: annotated.boxed(),
            shown: None,
            workload: self.workload.clone(),
        }
    }

    /// UID of the pod. Empty if it has none.
    pub(crate) fn uid(&self) -> &str {
        &self.any_address.uid
    }

    pub(super) fn node(&self) -> &Arc<str> {
        &self.any_address.node
    }

    pub(super) fn annotated(&self) -> &Annotated {
        self.annotated.as_deref().unwrap_or(&NOT_ANNOTATED)
    }

    /// Returns whether a request came from this pod on this node.
    pub(crate) fn is_of(&self, request: &Request) -> bool {
        let own = &self.any_address;
        (&own.node, &own.uid, &own.kubelet_uid)
            == (&request.node, &request.uid, &request.kubelet_uid)
    }

    pub(super) fn request(&self, interface: &InterfaceId) -> Result<Arc<Request>, Box<Diagnostic>> {
        let Annotated { addresses, mac, .. } = self.annotated();
        if addresses.is_none() && mac.is_none() {
            return Ok(Arc::clone(&self.any_address));
        }
        let refuse =
            |annotation: &str, message| interface.problem(annotations::field(annotation), message);
        let addresses = addresses.as_deref().map(annotations::addresses).transpose();
        let addresses = addresses.map_err(|message| refuse(ADDRESSES, message))?;
        let mac = mac.as_deref().map(annotations::mac).transpose();
        let mac = mac.map_err(|message| refuse(MAC, message))?;
        Ok(Arc::new(Request {
            addresses: addresses.unwrap_or_default().into(),
            mac: mac.map(Box::from),
            ..Request::clone(&self.any_address)
        }))
    }
}

impl Annotated {
    /// Returns `None` if all annotations are absent.
    fn boxed(self) -> Option<Box<Self>> {
        (self != NOT_ANNOTATED).then(|| Box::new(self))
    }
}

static NOT_ANNOTATED: Annotated = Annotated {
    addresses: None,
    mac: None,
    stored_for_tenant: None,
};
