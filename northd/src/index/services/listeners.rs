//! Resolves the destination of `weft trace` to concrete receivers, which are called *listeners*.
//!
//! A user can name a destination in ways that the northbound rows do not contain: a port by its
//! name, a headless Service, or a Service as clients outside the cluster reach it. Only the index
//! has the Kubernetes objects to resolve these. Nothing here affects rows.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use weft_schema::service::NODE_PORTS;

use crate::index::Index;
use crate::index::objects::id::{PodId, ServiceId};
use crate::index::objects::protocol::{Protocol, port_number};
use crate::index::settings::joined;
use crate::index::workloads::labels::LabelSelector;

/// A destination and port to which a traced packet can be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// `pod/shop/db-0`, `svc/shop/db`, or an address.
    pub name: String,
    /// `tcp`, `udp` or `sctp`, and the port. `None`: any.
    pub port: Option<(&'static str, u16)>,
}

/// The explanation for an object without a listener: one sentence with the problem, and one with
/// its cause or remedy.
pub type Unserved = (String, String);

/// A headless Service (`clusterIP: None`). DNS returns the addresses of its pods, and clients
/// connect to them directly.
#[derive(Debug)]
pub(super) struct Headless {
    pub(super) selector: BTreeMap<String, String>,
    ports: Vec<core::ServicePort>,
}

impl Headless {
    /// `None` for other Services, and for those without a selector.
    pub(super) fn of(service: &core::Service) -> Option<Headless> {
        let spec = service
            .spec
            .as_ref()
            .filter(|it| it.cluster_ip.as_deref() == Some("None"))?;
        Some(Headless {
            selector: spec.selector.clone().filter(|it| !it.is_empty())?,
            ports: spec.ports.clone().unwrap_or_default(),
        })
    }
}

impl Index {
    /// Resolves a Service. `port` is the name or number of one of its ports, or `None` for all. If
    /// `is_outside`, the client is outside the cluster, and the listeners are the external
    /// addresses and node ports. Returns `None` if the Service has neither a virtual address nor a
    /// selector.
    #[must_use]
    pub fn listeners_of_service(
        &self,
        namespace: &str,
        name: &str,
        port: Option<&str>,
        is_outside: bool,
    ) -> Option<Result<Vec<Listener>, Unserved>> {
        let id = ServiceId::new(namespace, name);
        let title = format!("Service {id}");
        if let Some(headless) = self.services.headless.get(&id) {
            return Some(self.behind(headless, (namespace, &title), port));
        }
        let entry = self.services.entries.get(&id)?;
        let spec = entry.spec.as_ref()?;
        let ports = spec
            .ports
            .iter()
            .filter(|it| port.is_none_or(|port| it.name == port || port.parse() == Ok(it.port)));
        let ports = Vec::from_iter(ports);
        if ports.is_empty() {
            let known = spec.ports.iter().map(|it| (&*it.name, it.port));
            return Some(Err(no_port(&title, port, known)));
        }
        let mut listeners = Vec::new();
        for port in ports {
            let at = |name, number| Listener {
                name,
                port: Some((port.protocol.name(), number)),
            };
            if !is_outside {
                listeners.push(at(format!("svc/{namespace}/{name}"), port.port));
                continue;
            }
            let external = spec.external.iter().map(|it| &it.at.address);
            let external = external.chain(&entry.assigned.pool);
            listeners.extend(external.map(|it| at(it.to_string(), port.port)));
            let assigned = &entry.assigned.node_ports;
            let node_port = match port.node_port {
                super::spec::NodePort::This(number) => Some(number),
                _ => assigned.get(&(port.protocol, port.port)).copied(),
            };
            for address in [IpAddr::V4(NODE_PORTS.0), NODE_PORTS.1.into()] {
                listeners.extend(node_port.map(|number| at(address.to_string(), number)));
            }
        }
        if listeners.is_empty() {
            let problem = format!("{title} has no address for clients outside the cluster.");
            let remedy = "Give it the type NodePort or LoadBalancer.".to_owned();
            return Some(Err((problem, remedy)));
        }
        Some(Ok(listeners))
    }

    /// Resolves the name of a container port. `None` if there is no such pod.
    #[must_use]
    pub fn listeners_of_pod(
        &self,
        namespace: &str,
        name: &str,
        port: &str,
    ) -> Option<Result<Vec<Listener>, Unserved>> {
        let id = PodId::new(namespace, name);
        self.labels.of_pod(&id)?;
        let ports = || self.policies.named_ports(&id);
        let named = ports().filter(|it| it.0 == port);
        let listeners = Vec::from_iter(named.map(|(_, protocol, number)| Listener {
            name: format!("pod/{id}"),
            port: Some((protocol.name(), number)),
        }));
        if listeners.is_empty() {
            let known = ports().map(|it| (it.0, it.2));
            return Some(Err(no_port(&format!("Pod {id}"), Some(port), known)));
        }
        Some(Ok(listeners))
    }

    /// Returns the pods of a headless Service as listeners. No load balancer translates its ports,
    /// so a port number is used unchanged. A port name stands for the target port, as in SRV
    /// records.
    fn behind(
        &self,
        service: &Headless,
        (namespace, title): (&str, &str),
        port: Option<&str>,
    ) -> Result<Vec<Listener>, Unserved> {
        let number = port.and_then(|it| it.parse::<u16>().ok());
        let declared = service.ports.iter().find(|it| {
            port.is_none() || it.name.as_deref() == port || number.map(i32::from) == Some(it.port)
        });
        if let (None, None, Some(_)) = (declared, number, port) {
            let ports = service.ports.iter().filter_map(|it| {
                let name = it.name.as_deref().unwrap_or_default();
                Some((name, port_number(it.port)?))
            });
            return Err(no_port(title, port, ports));
        }
        let protocol = declared
            .and_then(|it| Protocol::read(it.protocol.as_deref()))
            .unwrap_or(Protocol::Tcp);
        let pods = self.labels.pods_in(namespace);
        let selector = LabelSelector::all_of(&service.selector);
        let pods = pods.filter(|(_, labels)| selector.matches(*labels));
        let mut listeners = Vec::new();
        for pod in BTreeSet::from_iter(pods.map(|it| it.0)) {
            let number = match (number, declared.and_then(|it| it.target_port.as_ref())) {
                (None, Some(IntOrString::String(target))) => {
                    let found = self.listeners_of_pod(namespace, pod, target);
                    listeners.extend(found.and_then(Result::ok).unwrap_or_default());
                    continue;
                }
                (None, Some(IntOrString::Int(target))) => port_number(*target),
                _ => number.or_else(|| port_number(declared?.port)),
            };
            let name = format!("pod/{namespace}/{pod}");
            let port = number.map(|it| (protocol.name(), it));
            listeners.push(Listener { name, port });
        }
        if listeners.is_empty() {
            let labels = service.selector.iter();
            let selector = joined(labels.map(|(key, value)| format!("{key}={value}")), ",");
            let reason = format!(
                "It selects {selector}. No pod in {namespace} has that and the target port."
            );
            return Err((format!("{title} has no endpoints."), reason));
        }
        Ok(listeners)
    }
}

fn no_port<'a>(
    title: &str,
    wanted: Option<&str>,
    ports: impl Iterator<Item = (&'a str, u16)>,
) -> Unserved {
    let ports = Vec::from_iter(ports.map(|(name, number)| match name {
        "" => number.to_string(),
        _ => format!("{name} ({number})"),
    }));
    let remedy = match ports.is_empty() {
        true => "It names no ports; write a number.".to_owned(),
        false => format!("Its ports: {}.", ports.join(", ")),
    };
    (
        format!("{title} has no port {}.", wanted.unwrap_or_default()),
        remedy,
    )
}
