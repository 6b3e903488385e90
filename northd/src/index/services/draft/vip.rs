//! Lists the virtual addresses and ports at which a Service is served, and the clients of each.
//!
//! They come from its cluster addresses, its external addresses and its node ports. An address or
//! port that another Service holds (the *rival*), or that belongs to pods, is reported and left
//! out.
//!
//! *Hosts* are the nodes' own network stacks, through which clients outside the cluster arrive. A
//! host rewrites the destination of every node port to one fixed address ([`node_port_address`]),
//! so a node port is an ordinary virtual address here.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use weft_schema::service;

use super::Draft;
use crate::index::services::claim::Claim;
use crate::index::services::sharing::Sharer;
use crate::index::services::spec::{Address, External, Family, NodePort, Policy, Port, Source};
use crate::index::settings::display_list;

/// The clients that use a `Load_Balancer` row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Clients {
    PodsAndHosts,
    Pods,
    Hosts,
    /// External load balancers, which send their health checks through the hosts.
    Monitors,
}

/// The clients of a row, and the traffic policy that selects their endpoints. Virtual addresses
/// with the same view and protocol share a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct View {
    pub(super) clients: Clients,
    pub(super) policy: Policy,
    /// True if only clients in the Service's source ranges are served.
    pub(super) is_restricted: bool,
}

impl View {
    /// Returns a view that serves clients with any source address.
    pub(super) const fn new(clients: Clients, policy: Policy) -> Self {
        Self {
            clients,
            policy,
            is_restricted: false,
        }
    }

    /// Suffix of the names of rows with this view.
    pub(super) fn suffix(self) -> String {
        let ranges = if self.is_restricted { "@ranges" } else { "" };
        let clients = match (self.clients, self.policy) {
            (Clients::PodsAndHosts, Policy::Cluster) => "",
            (Clients::PodsAndHosts, Policy::Local) => "@local",
            (Clients::Pods, _) => "@pods",
            (Clients::Hosts, _) => "@hosts",
            (Clients::Monitors, _) => "@health",
        };
        format!("{ranges}{clients}")
    }
}

/// A virtual address with a port.
pub(super) struct Vip {
    pub(super) view: View,
    pub(super) address: IpAddr,
    /// Index of the port in the Service's list.
    pub(super) port: usize,
    /// Port number of the virtual address.
    pub(super) number: u16,
}

impl Draft<'_> {
    /// Returns the virtual addresses and ports that the Service holds, and reports all others.
    pub(super) fn vips(&mut self) -> Vec<Vip> {
        let spec = self.spec;
        let mut vips = Vec::new();
        let inside = View::new(Clients::PodsAndHosts, spec.internal);
        for cluster in self.cluster_addresses() {
            if let Some(rival) = self.rival(&Claim::Address(cluster.address)) {
                let message = format!(
                    "{} is the address of Service {rival}; choose another, or let weft choose",
                    cluster.address
                );
                self.problem(cluster.field, message);
                continue;
            }
            self.check_network(&cluster);
            self.add(&mut vips, &cluster, &[inside]);
        }
        let outside: &[View] = match spec.external_policy {
            Policy::Cluster => &[View::new(Clients::PodsAndHosts, Policy::Cluster)],
            Policy::Local => &[
                View::new(Clients::Pods, Policy::Cluster),
                View::new(Clients::Hosts, Policy::Local),
            ],
        };
        for external in self.external_addresses() {
            let owner = self.services.claims.cluster_holder(external.address);
            if let Some(owner) = owner.filter(|owner| *owner != self.id) {
                let message = format!(
                    "{} is the cluster address of Service {owner}; choose another",
                    external.address
                );
                self.problem(external.field, message);
                continue;
            }
            if self.is_excluded(&external) {
                continue;
            }
            self.check_routing(&external);
            let is_restricted = self.is_restricted(external.address);
            let views = outside.iter().map(|view| View {
                is_restricted,
                ..*view
            });
            self.add(&mut vips, &external, &Vec::from_iter(views));
        }
        self.add_node_ports(&mut vips);
        vips
    }

    /// Returns true, and reports it, if another Service has the address and does not share it.
    fn is_excluded(&mut self, external: &Address) -> bool {
        let sharer = Sharer {
            id: self.id,
            spec: self.spec,
            router: &self.router,
            claims: &self.services.claims,
        };
        let Some(holder) = sharer.excluded_by(external.address) else {
            return false;
        };
        let message = format!(
            "{} belongs to Service {holder}; choose another, or give both the same annotation metallb.io/allow-shared-ip",
            external.address
        );
        self.problem(external.field.clone(), message);
        true
    }

    /// Returns whether source ranges apply to an external address. As with kube-proxy, they apply
    /// to load balancer addresses, and not to those that are only in `externalIPs`.
    fn is_restricted(&self, address: IpAddr) -> bool {
        let mut external = self.spec.external.iter();
        self.spec.source_ranges.is_some()
            && (self.entry.assigned.pool.contains(&address)
                || external.any(|it| it.at.address == address && it.source != Source::ExternalIp))
    }

    /// Returns the requested and the assigned cluster addresses. Reports a failed assignment.
    fn cluster_addresses(&mut self) -> Vec<Address> {
        let assigned = &self.entry.assigned.cluster;
        if self.spec.wants_cluster && assigned.is_empty() && !self.spec.families.is_empty() {
            let message = match self.cluster.settings.service_cidrs.as_slice() {
                [] => "is missing, and there is no service CIDR to choose one from".to_owned(),
                cidrs => format!(
                    "none is free: the service CIDR {} is used up, or of another family",
                    display_list(cidrs)
                ),
            };
            self.problem("spec.clusterIP", message);
        }
        with_assigned(&self.spec.cluster, assigned, "spec.clusterIP")
    }

    /// Returns the requested and the assigned external addresses. Reports a failed assignment.
    fn external_addresses(&mut self) -> Vec<Address> {
        let assigned = &self.entry.assigned.pool;
        self.check_assignment();
        let mut external: Vec<Address> = Vec::new();
        for next in &self.spec.external {
            // `externalIPs` and the load balancer may have the same address.
            if !external.iter().any(|it| it.address == next.at.address) {
                external.push(next.at.clone());
            }
        }
        with_assigned(&external, assigned, "spec.type")
    }

    /// Reports the families in which no pool had an address. A Service that only prefers two
    /// families may have one, if its pool lacks the other.
    fn check_assignment(&mut self) {
        let (spec, assigned) = (self.spec, &self.entry.assigned.pool);
        let is_own = |it: &&External| matches!(it.source, Source::Named | Source::Kept(_));
        let own = Vec::from_iter(spec.external.iter().filter(is_own).map(|it| it.at.address));
        if spec.needs_all_families
            && spec.offered.is_empty()
            && !own.is_empty()
            && let Some(name) = spec.families_without(&own).first().map(|it| it.name())
        {
            let message = format!(
                "LoadBalancer: no {name} address; name both in the annotation weft.dev/load-balancer-ip"
            );
            self.problem("spec.type", message);
        }
        let missing = spec.missing_from_pools(assigned);
        let (Some(family), Some(first)) = (missing.first(), spec.offered.first()) else {
            return;
        };
        let own = assigned.first().and_then(|it| spec.pool_of(*it));
        let (own, name) = (own.unwrap_or(first), family.name());
        let message = if missing == spec.families {
            let pools = display_list(&spec.offered);
            format!("no address: the pool {pools} is used up, or of another family")
        } else if spec.needs_all_families || own.has_family(*family == Family::Ipv4) {
            format!("no {name} address: the pool {own} has no free one; add some to it")
        } else {
            return;
        };
        self.problem("spec.type", format!("LoadBalancer: {message}"));
    }

    /// Reports a cluster address that hosts do not route, such as one of a new ServiceCIDR.
    fn check_network(&mut self, at: &Address) {
        let routed = &self.cluster.settings.reserved_cidrs;
        let is_routed = routed.is_empty() || routed.iter().any(|it| it.contains(&at.address));
        if !is_routed && self.has_hosts() {
            let message = format!(
                "{}: only pods reach the Service there, because nodes route only {}; add its network to serviceCIDRs, or remove that key",
                at.address,
                display_list(routed)
            );
            self.problem(at.field.clone(), message);
        }
    }

    /// Reports an external address that is a node's own, which that node's network stack handles
    /// itself. Another controller may serve it there, as k3s's ServiceLB does with a hostPort.
    fn check_routing(&mut self, external: &Address) {
        let address = external.address;
        if self.has_hosts()
            && !self.spec.given.contains(&address)
            && let Some(node) = self.cluster.hosts.node_with(address)
        {
            let message = format!(
                "{address} is node {node}'s own: only pods reach the Service there; use a node port or a hostPort"
            );
            self.problem(external.field.clone(), message);
        }
    }

    /// Adds an address for each of `views`, with every port of the Service that no other Service
    /// holds on it.
    fn add(&mut self, vips: &mut Vec<Vip>, at: &Address, views: &[View]) {
        let address = at.address;
        if let Some(network) = self.cluster.network_of_pods(&self.router, address) {
            let message =
                format!("{address} lies in {network}, which is for pods and nodes; choose another");
            self.problem(at.field.clone(), message);
            return;
        }
        let spec = self.spec;
        for (index, port) in spec.ports.iter().enumerate() {
            let claim = Claim::Vip(Arc::clone(&self.router), address, port.protocol, port.port);
            if let Some(rival) = self.rival(&claim) {
                let message = format!(
                    "{} {} is served by Service {rival} already; choose another address or port",
                    SocketAddr::new(address, port.port),
                    port.protocol.name().to_uppercase()
                );
                self.problem(at.field.clone(), message);
                continue;
            }
            let has_hosts = self.has_hosts();
            let views = views.iter().copied();
            let views = views.filter(|view| view.clients != Clients::Hosts || has_hosts);
            vips.extend(views.map(|view| Vip {
                view,
                address,
                port: index,
                number: port.port,
            }));
        }
    }

    /// Adds the node ports in each family, or reports that no host can serve them.
    fn add_node_ports(&mut self, vips: &mut Vec<Vip>) {
        // kube-proxy serves them.
        if self.cluster.settings.features.is_policy_only {
            return;
        }
        let spec = self.spec;
        let mut ports = spec.ports.iter();
        let is_asked_for = ports.any(|port| port.node_port != NodePort::None);
        if is_asked_for && !self.has_hosts() {
            if self.router != self.cluster.settings.router {
                let message = format!(
                    "node ports are not served: namespace {} is on router {}, which no host is on",
                    self.id.namespace, self.router
                );
                self.problem("spec.type", message);
            } else if spec.external.is_empty() && spec.pool_families.is_empty() {
                // With another address for clients outside, a Service may not need its node ports.
                let message =
                    "node ports are not served without hosts; enable them (weft run --hosts)";
                self.problem("spec.type", message);
            }
            return;
        }
        let view = View::new(Clients::Hosts, spec.external_policy);
        for (index, port) in spec.ports.iter().enumerate() {
            let Some(number) = self.node_port(port) else {
                continue;
            };
            vips.extend(spec.families.iter().map(|family| Vip {
                view,
                address: node_port_address(*family),
                port: index,
                number,
            }));
        }
    }

    /// Returns the requested or assigned node port for a port of the Service. Returns `None` if it
    /// needs none, or cannot get one, which is reported.
    fn node_port(&mut self, port: &Port) -> Option<u16> {
        let field = format!("{}.nodePort", port.field);
        match port.node_port {
            NodePort::None => None,
            NodePort::This(number) => match self.rival(&Claim::NodePort(port.protocol, number)) {
                None => Some(number),
                Some(rival) => {
                    let message = format!(
                        "{number} {} is the node port of Service {rival}; choose another, or let weft choose",
                        port.protocol.name().to_uppercase()
                    );
                    self.problem(field, message);
                    None
                }
            },
            NodePort::Any => {
                let at = (port.protocol, port.port);
                let assigned = self.entry.assigned.node_ports.get(&at).copied();
                if assigned.is_none() {
                    self.problem(field, "no node port is free");
                }
                assigned
            }
        }
    }
}

fn with_assigned(requested: &[Address], assigned: &[IpAddr], field: &str) -> Vec<Address> {
    let assigned = assigned.iter().map(|address| Address {
        address: *address,
        field: field.to_owned(),
    });
    requested.iter().cloned().chain(assigned).collect()
}

/// The address to which hosts translate node ports.
pub(super) fn node_port_address(family: Family) -> IpAddr {
    match family {
        Family::Ipv4 => IpAddr::V4(service::NODE_PORTS.0),
        Family::Ipv6 => IpAddr::V6(service::NODE_PORTS.1),
    }
}
