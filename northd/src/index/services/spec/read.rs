//! Parses a Service into a [`Spec`].
//!
//! Services from files have not passed the validation of an API server, so every field is checked
//! here. An invalid field is reported and left out, and the rest of the Service is still served.

use std::collections::BTreeSet;
use std::sync::Arc;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use weft_schema::host_ports;

use super::external::Balancer;
use super::reading::Reading;
use super::{Address, Distribution, Family, NodePort, Policy, Port, Spec, Target};
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::edge::pools::{Applicant, Pool};
use crate::index::objects::protocol::{Protocol, port_number};
use crate::index::services::ingress::Ingress;
use crate::index::settings::{Settings, joined};

/// Parses a Service, and returns it with its problems. `cluster_families` starts with the cluster's
/// primary family. The `Spec` is `None` if weft serves no virtual address for the Service: it is
/// headless, of type `ExternalName`, left to another proxy, or has no valid type.
pub(crate) fn read(
    reference: &ObjectRef,
    service: &core::Service,
    cluster_families: &[Family],
    settings: &Settings,
    pools: &[Arc<Pool>],
    applicant: &Applicant,
) -> (Option<Spec>, Vec<Diagnostic>) {
    let Some(spec) = &service.spec else {
        let missing = Diagnostic::new(reference.clone(), "spec", "is missing");
        return (None, vec![missing]);
    };
    let is_headless = spec.cluster_ip.as_deref() == Some("None");
    let labels = service.metadata.labels.as_ref();
    let is_of_others =
        labels.is_some_and(|labels| OF_OTHERS.iter().any(|label| labels.contains_key(*label)));
    let kind = spec.type_.as_deref().unwrap_or("ClusterIP");
    if kind == "ExternalName" || is_headless || is_of_others {
        return (None, Vec::new());
    }
    let mut reading = Reading {
        reference,
        service,
        settings,
        pools,
        applicant,
        problems: Vec::new(),
    };
    if !["ClusterIP", "NodePort", "LoadBalancer"].contains(&kind) {
        let message = format!(
            "\"{kind}\" is not a type; use ClusterIP, NodePort, LoadBalancer or ExternalName"
        );
        reading.problem("spec.type", message);
        return (None, reading.problems);
    }
    let mut cluster = reading.cluster_addresses(spec);
    let families = reading.families(spec, &cluster, cluster_families);
    cluster.retain(|it| reading.fits(it, &families));
    cluster.shrink_to_fit();
    let mut external = reading.external_ips(spec);
    let balancer = match kind {
        "LoadBalancer" => reading.balancer(spec),
        _ => Balancer::default(),
    };
    external.extend(balancer.addresses);
    external.retain(|it| reading.fits(&it.at, &families));
    let external = reading.permitted(external);
    let (pool_families, offered) = match balancer.wants_pool {
        true => reading.wanted_from_pools(&families, &external),
        false => Default::default(),
    };
    let has_node_ports = kind == "NodePort"
        || kind == "LoadBalancer" && spec.allocate_load_balancer_node_ports != Some(false);
    let created = service.metadata.creation_timestamp.as_ref();
    let selector = spec.selector.iter().flatten();
    let read = Spec {
        created: created.map(|time| time.0.to_string().into()),
        selector: selector
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect(),
        given: match kind {
            "LoadBalancer" => Ingress::of(service).all_of_others(),
            _ => Default::default(),
        },
        pool_families,
        needs_all_families: spec.ip_family_policy.as_deref() == Some("RequireDualStack"),
        labels: applicant.labels.clone(),
        offered,
        pools: reading.pools_of(&external),
        sharing_key: reading.sharing_key().filter(|_| kind == "LoadBalancer"),
        source_ranges: match kind {
            "LoadBalancer" => reading.source_ranges(),
            _ => None,
        },
        is_published: balancer.is_published,
        ports: reading.ports(spec, kind, has_node_ports),
        affinity: reading.affinity(spec),
        internal: reading.policy("spec.internalTrafficPolicy", &spec.internal_traffic_policy),
        external_policy: reading
            .policy("spec.externalTrafficPolicy", &spec.external_traffic_policy),
        distribution: match spec.traffic_distribution.as_deref() {
            Some("PreferClose" | "PreferSameZone") => Distribution::SameZone,
            Some("PreferSameNode") => Distribution::SameNode,
            _ => Distribution::Even,
        },
        publishes_not_ready: spec.publish_not_ready_addresses == Some(true),
        health_port: match (kind, spec.external_traffic_policy.as_deref()) {
            ("LoadBalancer", Some("Local")) => reading.health_port(spec),
            _ => None,
        },
        wants_cluster: spec.cluster_ip.as_ref().is_none_or(String::is_empty)
            && spec.cluster_ips.as_ref().is_none_or(Vec::is_empty),
        families,
        cluster,
        external,
    };
    (Some(read), reading.problems)
}

/// Labels of Services that kube-proxy leaves to other programs. Their values do not matter.
const OF_OTHERS: [&str; 2] = [
    "service.kubernetes.io/headless",
    "service.kubernetes.io/service-proxy-name",
];

impl Reading<'_> {
    fn cluster_addresses(&mut self, spec: &core::ServiceSpec) -> Vec<Address> {
        let first = spec.cluster_ip.as_deref().filter(|text| !text.is_empty());
        let mut addresses = match &spec.cluster_ips {
            Some(list) if !list.is_empty() => self.addresses("spec.clusterIPs", list.iter()),
            _ => first
                .and_then(|text| self.address("spec.clusterIP".into(), text))
                .into_iter()
                .collect(),
        };
        let mut seen = BTreeSet::new();
        addresses.retain(|address| {
            let is_first = seen.insert(Family::of(address.address));
            if !is_first {
                let message = format!(
                    "{}: a second address of its family; at most one IPv4 and one IPv6 address",
                    address.address
                );
                self.problem(address.field.clone(), message);
            }
            is_first
        });
        addresses
    }

    /// Returns the families of the Service, by the rules of Kubernetes. They are those in
    /// `ipFamilies`, or else those of its `named` cluster addresses, or else the cluster's primary
    /// one. A dual-stack `ipFamilyPolicy` adds the remaining families of the cluster.
    fn families(
        &mut self,
        spec: &core::ServiceSpec,
        named: &[Address],
        cluster: &[Family],
    ) -> Vec<Family> {
        let mut families: Vec<Family> = Vec::new();
        for (number, name) in spec.ip_families.iter().flatten().enumerate() {
            let field = format!("spec.ipFamilies[{number}]");
            let family = match name.as_str() {
                "IPv4" => Family::Ipv4,
                "IPv6" => Family::Ipv6,
                _ => {
                    let message = format!("\"{name}\" is not a family; write IPv4 or IPv6");
                    self.problem(field, message);
                    continue;
                }
            };
            if !cluster.contains(&family) {
                let message = format!(
                    "{name}: the cluster has no {name} network; give one (clusterCIDRs, --cluster-cidr)"
                );
                self.problem(field, message);
            } else if !families.contains(&family) {
                families.push(family);
            }
        }
        if spec.ip_families.as_ref().is_none_or(Vec::is_empty) {
            let of_named = named.iter().map(|named| Family::of(named.address));
            families.extend(of_named.filter(|family| cluster.contains(family)));
        }
        let policy = spec.ip_family_policy.as_deref();
        let is_dual = matches!(policy, Some("PreferDualStack" | "RequireDualStack"));
        if policy == Some("RequireDualStack") && cluster.len() < 2 {
            let message = "RequireDualStack: the cluster has one family; use PreferDualStack, or give both (clusterCIDRs, --cluster-cidr)";
            self.problem("spec.ipFamilyPolicy", message);
        }
        for family in cluster {
            let is_wanted = is_dual || families.is_empty() && named.is_empty();
            if is_wanted && !families.contains(family) {
                families.push(*family);
            }
        }
        families
    }

    /// Returns whether an address is in one of the Service's `families`, and reports it otherwise.
    fn fits(&mut self, at: &Address, families: &[Family]) -> bool {
        let (address, family) = (at.address, Family::of(at.address));
        if families.contains(&family) {
            return true;
        }
        let own = match families {
            [] => "none of the cluster's".to_owned(),
            _ => joined(families.iter().map(|it| it.name()), " and "),
        };
        let message = format!(
            "{address} is an {} address, and the Service's family is {own}; see spec.ipFamilies",
            family.name()
        );
        self.problem(at.field.clone(), message);
        false
    }

    fn health_port(&mut self, spec: &core::ServiceSpec) -> Option<u16> {
        let asked = spec.health_check_node_port.filter(|port| *port != 0)?;
        self.node_port("spec.healthCheckNodePort", Protocol::Tcp, asked)
    }

    /// Validates a requested node port. It must be in the configured range, and must not be the
    /// port of a program of the nodes, such as SSH.
    fn node_port(&mut self, field: &str, protocol: Protocol, asked: i32) -> Option<u16> {
        let node_ports = &self.settings.node_ports;
        let (first, last) = (node_ports.start(), node_ports.end());
        let message = match port_number(asked).filter(|port| node_ports.contains(port)) {
            Some(port) if !host_ports::contains(protocol.name(), port) => return Some(port),
            Some(port) => format!(
                "{port} is a port of the nodes' own programs, so nodes do not send it to Services; choose another"
            ),
            None => format!("{asked} is not a node port; use one from {first} to {last}"),
        };
        self.problem(field, message);
        None
    }

    fn ports(&mut self, spec: &core::ServiceSpec, kind: &str, has_node_ports: bool) -> Vec<Port> {
        let mut ports = Vec::with_capacity(spec.ports.as_ref().map_or(0, Vec::len));
        let mut seen = BTreeSet::new();
        let mut node_ports = BTreeSet::new();
        for (number, port) in spec.ports.iter().flatten().enumerate() {
            let field = format!("spec.ports[{number}]");
            if let Some(mut read) = self.port(&field, port, kind, has_node_ports) {
                if let NodePort::This(number) = read.node_port
                    && !node_ports.insert((read.protocol, number))
                {
                    let message = format!("{number} is there twice; choose another");
                    self.problem(format!("{field}.nodePort"), message);
                    read.node_port = NodePort::None;
                }
                if seen.insert((read.protocol, read.port)) {
                    ports.push(read);
                } else {
                    let message = format!(
                        "{}/{} is there twice; remove one",
                        read.port,
                        read.protocol.name().to_uppercase()
                    );
                    self.problem(format!("{field}.port"), message);
                }
            }
        }
        if spec.ports.as_ref().is_none_or(Vec::is_empty) {
            let message =
                "is empty; name a port, or make the Service headless with clusterIP: None";
            self.problem("spec.ports", message);
        }
        ports
    }

    fn port(
        &mut self,
        field: &str,
        port: &core::ServicePort,
        kind: &str,
        has_node_ports: bool,
    ) -> Option<Port> {
        let not_a_port = |number: i32| format!("{number} is not a port; use one from 1 to 65535");
        let Some(protocol) = Protocol::read(port.protocol.as_deref()) else {
            let message = format!(
                "\"{}\" is not a protocol; use TCP, UDP or SCTP",
                port.protocol.as_deref().unwrap_or_default()
            );
            self.problem(format!("{field}.protocol"), message);
            return None;
        };
        let Some(number) = port_number(port.port) else {
            self.problem(format!("{field}.port"), not_a_port(port.port));
            return None;
        };
        let target = match &port.target_port {
            // Some clients send 0 for a field without a value.
            None | Some(IntOrString::Int(0)) => Target::Number(number),
            Some(IntOrString::Int(target)) => match port_number(*target) {
                Some(target) => Target::Number(target),
                None => {
                    self.problem(format!("{field}.targetPort"), not_a_port(*target));
                    return None;
                }
            },
            Some(IntOrString::String(name)) => Target::Name(name.clone()),
        };
        let node_port = match port.node_port {
            None | Some(0) if has_node_ports => NodePort::Any,
            None | Some(0) => NodePort::None,
            Some(_) if kind == "ClusterIP" => {
                let message = "applies only to type NodePort or LoadBalancer";
                self.problem(format!("{field}.nodePort"), message);
                NodePort::None
            }
            Some(asked) => self
                .node_port(&format!("{field}.nodePort"), protocol, asked)
                .map_or(NodePort::None, NodePort::This),
        };
        Some(Port {
            field: field.to_owned(),
            name: port.name.clone().unwrap_or_default(),
            protocol,
            port: number,
            target,
            node_port,
        })
    }

    fn affinity(&mut self, spec: &core::ServiceSpec) -> Option<u32> {
        match spec.session_affinity.as_deref() {
            None | Some("None" | "") => return None,
            Some("ClientIP") => {}
            Some(other) => {
                let message = format!("\"{other}\" is not an affinity; use ClientIP or None");
                self.problem("spec.sessionAffinity", message);
                return None;
            }
        }
        let field = "spec.sessionAffinityConfig.clientIP.timeoutSeconds";
        let config = spec.session_affinity_config.as_ref();
        let seconds = config
            .and_then(|config| config.client_ip.as_ref())
            .and_then(|client| client.timeout_seconds)
            .unwrap_or(AFFINITY_DEFAULT);
        match u32::try_from(seconds) {
            Ok(seconds @ 1..=AFFINITY_MAX) => Some(seconds),
            Ok(seconds @ 1..) => {
                let message = format!(
                    "{seconds}: a client keeps its endpoint for at most {AFFINITY_MAX} seconds, so this value is used"
                );
                self.problem(field, message);
                Some(AFFINITY_MAX)
            }
            _ => {
                let message = format!("{seconds} is not a number of seconds from 1");
                self.problem(field, message);
                None
            }
        }
    }

    fn policy(&mut self, field: &str, policy: &Option<String>) -> Policy {
        match policy.as_deref() {
            None | Some("Cluster" | "") => Policy::Cluster,
            Some("Local") => Policy::Local,
            Some(other) => {
                let message = format!("\"{other}\" is not a policy; use Cluster or Local");
                self.problem(field, message);
                Policy::Cluster
            }
        }
    }
}

/// Kubernetes' default timeout of session affinity, in seconds.
const AFFINITY_DEFAULT: i32 = 10_800;
/// The longest timeout of session affinity that a `Load_Balancer` row allows, in seconds
/// (ovn-nb(5)).
const AFFINITY_MAX: u32 = 65_535;
