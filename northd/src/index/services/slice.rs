//! Parses EndpointSlices, and indexes them by the Service that their label names.
//!
//! An invalid port or address is left out. Its problem is stored with the slice, and is later
//! reported on the Service.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use k8s_openapi::api::discovery::v1 as discovery;

use super::endpoint::{self, Endpoint, Endpoints, Hints, PortNumbers};
use super::spec::{Family, Port, is_of_a_host};
use crate::index::objects::id::ServiceId;
use crate::index::objects::interner::Interner;
use crate::index::objects::object::namespace_of;
use crate::index::objects::protocol::{Protocol, port_number};

/// All EndpointSlices.
#[derive(Debug, Default)]
pub(super) struct Slices {
    /// By namespace and name.
    slices: BTreeMap<(Arc<str>, Arc<str>), Slice>,
    /// Each Service with the name of each of its EndpointSlices, which are in its namespace.
    of: BTreeSet<(ServiceId, Arc<str>)>,
    /// The namespaces of slices, and the nodes of their endpoints.
    names: Interner<str>,
}

/// An EndpointSlice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Slice {
    name: Arc<str>,
    service: Arc<str>,
    /// True if Kubernetes derives it from the Service's selector and ports.
    is_derived: bool,
    /// The port number on the endpoints, by the name and protocol of the Service's port.
    ports: PortNumbers,
    endpoints: Vec<(IpAddr, Endpoint)>,
    /// The path of each invalid field, with the message for the user.
    pub(super) problems: Vec<(String, String)>,
}

impl Slices {
    /// Adds or replaces an EndpointSlice. Returns the Services that may have other endpoints now.
    pub(super) fn apply(&mut self, slice: &discovery::EndpointSlice) -> Vec<ServiceId> {
        let metadata = &slice.metadata;
        let Some(name) = metadata.name.as_deref() else {
            return Vec::new();
        };
        let namespace = namespace_of(metadata);
        let read = Slice::of(slice, &mut self.names);
        let own_name = read
            .as_ref()
            .map_or_else(|| name.into(), |it| Arc::clone(&it.name));
        let key = (self.names.share(namespace), own_name);
        if read.is_some() && self.slices.get(&key) == read.as_ref() {
            return Vec::new();
        }
        let mut services: Vec<ServiceId> = self.remove(namespace, name).into_iter().collect();
        if let Some(read) = read {
            let service = ServiceId {
                namespace: Arc::clone(&key.0),
                name: Arc::clone(&read.service),
            };
            self.of.insert((service.clone(), Arc::clone(&key.1)));
            self.slices.insert(key, read);
            services.push(service);
        }
        services
    }

    /// Removes an EndpointSlice. Returns its Service.
    pub(super) fn remove(&mut self, namespace: &str, name: &str) -> Option<ServiceId> {
        let key = (namespace.into(), name.into());
        let slice = self.slices.remove(&key)?;
        let service = ServiceId {
            namespace: key.0,
            name: slice.service,
        };
        self.of.remove(&(service.clone(), key.1));
        Some(service)
    }

    /// Namespaces and names of all EndpointSlices.
    pub(super) fn names(&self) -> impl Iterator<Item = &(Arc<str>, Arc<str>)> {
        self.slices.keys()
    }

    /// The EndpointSlices of a Service, by name.
    pub(super) fn of(&self, service: &ServiceId) -> impl Iterator<Item = &Slice> {
        let names = self.of.range((service.clone(), Arc::default())..);
        let names = names.take_while(move |(it, _)| it == service);
        let keys = names.map(|(_, name)| (Arc::clone(&service.namespace), Arc::clone(name)));
        keys.filter_map(|key| self.slices.get(&key))
    }

    /// Services with endpoints on any of these nodes.
    pub(super) fn on_nodes(&self, nodes: &BTreeSet<Arc<str>>) -> impl Iterator<Item = ServiceId> {
        let on_nodes = |slice: &Slice| {
            let mut endpoints = slice.endpoints.iter();
            endpoints.any(|(_, it)| it.node.as_ref().is_some_and(|node| nodes.contains(node)))
        };
        let slices = self.slices.iter().filter(move |(_, slice)| on_nodes(slice));
        slices.map(|((namespace, _), slice)| ServiceId {
            namespace: Arc::clone(namespace),
            name: Arc::clone(&slice.service),
        })
    }
}

impl Slice {
    /// Reads an EndpointSlice; `None` if it belongs to no Service.
    fn of(slice: &discovery::EndpointSlice, names: &mut Interner<str>) -> Option<Self> {
        let labels = slice.metadata.labels.as_ref()?;
        let service: Arc<str> = labels.get(SERVICE_NAME)?.as_str().into();
        let name = slice.metadata.name.as_deref().unwrap_or_default();
        let mut read = Self {
            name: name.into(),
            is_derived: labels
                .get(MANAGED_BY)
                .is_some_and(|it| it == "endpointslice-controller.k8s.io"),
            service,
            ports: PortNumbers::default(),
            endpoints: Vec::new(),
            problems: Vec::new(),
        };
        let field = |path: String| format!("EndpointSlice {name}: {path}");
        let family = match slice.address_type.as_str() {
            "IPv4" => Family::Ipv4,
            "IPv6" => Family::Ipv6,
            other => {
                let message = format!("\"{other}\" is ignored; use IPv4 or IPv6");
                read.problems.push((field("addressType".into()), message));
                return Some(read);
            }
        };
        let mut ports = BTreeMap::new();
        for (number, port) in slice.ports.iter().flatten().enumerate() {
            let protocol = Protocol::read(port.protocol.as_deref());
            match (protocol, port.port.and_then(port_number)) {
                (Some(protocol), Some(number)) => {
                    let name = port.name.clone().unwrap_or_default();
                    ports.insert((name, protocol), number);
                }
                _ => {
                    let message = "is not a port from 1 to 65535 of TCP, UDP or SCTP";
                    let path = field(format!("ports[{number}]"));
                    read.problems.push((path, message.into()));
                }
            }
        }
        read.ports = ports.into();
        read.endpoints.reserve_exact(slice.endpoints.len());
        for (number, endpoint) in slice.endpoints.iter().enumerate() {
            let read_endpoint = read_endpoint(endpoint, names);
            // The API gives further addresses no meaning, and kube-proxy ignores them.
            if let Some(text) = endpoint.addresses.first() {
                let message = match text.parse::<IpAddr>() {
                    Ok(address) if Family::of(address) != family => {
                        format!("{address} is not an {} address", family.name())
                    }
                    Ok(address) if !is_of_a_host(address) => {
                        format!("{address} is not an address of a host")
                    }
                    Ok(address) => {
                        read.endpoints.push((address, read_endpoint));
                        continue;
                    }
                    Err(_) => format!("\"{text}\" is not an IP address"),
                };
                let path = field(format!("endpoints[{number}].addresses[0]"));
                read.problems.push((path, message));
            }
        }
        read.endpoints.shrink_to_fit();
        Some(read)
    }

    /// Returns a problem for each port of the slice that matches none of the Service's `ports`. A
    /// slice that Kubernetes derives has no such problems, because a mismatch only means that it
    /// has not been updated yet.
    pub(super) fn unused_ports(&self, ports: &[Port]) -> impl Iterator<Item = (String, String)> {
        let own = self.ports.names().filter(|_| !self.is_derived);
        let unused = own.filter(|(name, protocol)| {
            !ports
                .iter()
                .any(|it| it.name == *name && it.protocol == *protocol)
        });
        unused.map(|(name, protocol)| {
let protocol = protocol.name().to_uppercase();
let message = format!("the name \"{name}\" fits no {protocol} port of the Service, so this port is not used; give both ports the same name and protocol");
(format!("EndpointSlice {}: ports", self.name), message)
})
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.endpoints.iter().map(|(address, _)| *address)
    }

    /// Adds this slice's endpoints for the Service's port with this name and protocol, if it has
    /// that port.
    pub(super) fn add_to(&self, endpoints: &mut Endpoints, name: &str, protocol: Protocol) {
        let Some(number) = self.ports.get(name, protocol) else {
            return;
        };
        for (address, endpoint) in &self.endpoints {
            endpoint::add(endpoints, (*address, number), endpoint.clone());
        }
    }
}

/// Reads an endpoint. Without conditions it is ready, serves, and is not terminating,
/// as the API defines it.
fn read_endpoint(endpoint: &discovery::Endpoint, names: &mut Interner<str>) -> Endpoint {
    let conditions = endpoint.conditions.as_ref();
    let ready = conditions.and_then(|all| all.ready).unwrap_or(true);
    let serving = conditions.and_then(|all| all.serving).unwrap_or(true);
    let terminating = conditions.and_then(|all| all.terminating) == Some(true);
    let hints = endpoint.hints.as_ref();
    let target = endpoint.target_ref.as_ref();
    let pod = target.filter(|target| target.kind.as_deref() == Some("Pod"));
    let pod = pod.and_then(|target| target.name.as_deref());
    let zones = hints.iter().flat_map(|it| it.for_zones.iter().flatten());
    let nodes = hints.iter().flat_map(|it| it.for_nodes.iter().flatten());
    Endpoint {
        is_ready: ready,
        is_last_resort: terminating && serving,
        node: endpoint.node_name.as_deref().map(|it| names.share(it)),
        pod: pod.map(Arc::from),
        hints: Hints::new(
            zones.map(|zone| zone.name.as_str().into()).collect(),
            nodes.map(|node| node.name.as_str().into()).collect(),
        ),
    }
}

/// The label of an EndpointSlice that names its Service.
const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// The label of an EndpointSlice that names its writer.
const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
