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
    pub(super) uid: Option<Arc<str>>,
    /// UID of a static pod on its node.
    pub(super) mirrored: Option<Arc<str>>,
    pub(super) node: Arc<str>,
    /// Addresses that the pod asks for, as it writes them.
    pub(super) addresses: Option<Arc<str>>,
    /// MAC address that the pod asks for, as it writes it.
    pub(super) mac: Option<Arc<str>>,
    /// The stored assignment of its interface on its tenant's network, also if its namespace is not
    /// a tenant now.
    pub(super) stored_for_tenant: Option<Arc<str>>,
    /// The first address in the pod's status. `None` for secondary interfaces.
    pub(crate) shown: Option<IpAddr>,
    /// `KIND/NAME`. `None` without an owner.
    pub(crate) workload: Option<Arc<str>>,
}

/// The request of an interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) uid: Arc<str>,
    /// UID of the pod on its node, and so of the interface.
    pub(crate) kubelet_uid: Arc<str>,
    pub(crate) node: Arc<str>,
    /// Empty if any address will do.
    pub(crate) addresses: Vec<IpAddr>,
    /// `None` if the MAC address follows from the address.
    pub(crate) mac: Option<String>,
}

impl InterfaceSpec {
    /// Reads the first interface of a pod. `None` if the pod has no interfaces: it is on no node
    /// yet, on the host's network, or has ended.
    pub(super) fn of(pod: &Pod, workloads: &mut Interner<str>) -> Option<Self> {
        let node = pod.node.clone()?;
        if pod.is_on_host || pod.has_ended {
            return None;
        }
        let annotation = |name: &str| pod.annotations.get(name).map(|it| it.as_str().into());
        Some(Self {
            uid: pod.uid.clone(),
            mirrored: pod.mirrored.clone(),
            node,
            addresses: annotation(ADDRESSES),
            mac: annotation(MAC),
            shown: pod.addresses.first().copied(),
            workload: pod.workload().map(|it| workloads.share(it)),
            stored_for_tenant: annotation(&annotations::allocation_of(TENANT_INTERFACE)),
        })
    }

    pub(crate) fn uid(&self) -> Arc<str> {
        self.uid.clone().unwrap_or_default()
    }

    /// Returns whether a request came from this pod on this node.
    pub(crate) fn is_of(&self, request: &Request) -> bool {
        let own = self.any_address();
        (&own.node, &own.uid, &own.kubelet_uid)
            == (&request.node, &request.uid, &request.kubelet_uid)
    }

    /// The request without the addresses that the pod asks for.
    pub(crate) fn any_address(&self) -> Request {
        let uid = self.uid();
        Request {
            kubelet_uid: self.mirrored.clone().unwrap_or_else(|| Arc::clone(&uid)),
            uid,
            node: Arc::clone(&self.node),
            addresses: Vec::new(),
            mac: None,
        }
    }

    pub(super) fn request(&self, interface: &InterfaceId) -> Result<Arc<Request>, Box<Diagnostic>> {
        let refuse =
            |annotation: &str, message| interface.problem(annotations::field(annotation), message);
        let addresses = self.addresses.as_deref().map(annotations::addresses);
        let mac = self.mac.as_deref().map(annotations::mac);
        Ok(Arc::new(Request {
            addresses: addresses
                .transpose()
                .map_err(|message| refuse(ADDRESSES, message))?
                .unwrap_or_default(),
            mac: mac.transpose().map_err(|message| refuse(MAC, message))?,
            ..self.any_address()
        }))
    }
}
