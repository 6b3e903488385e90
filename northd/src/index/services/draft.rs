//! Computes the `Load_Balancer` rows of one Service, and the problems that keep parts of it from
//! being served.
//!
//! It finds the virtual addresses that the Service *holds*, because no other has a stronger claim
//! to them (`vip.rs`), and the endpoints of each port (this file). Then it combines both into rows
//! (`row.rs`). A *wish* asks that nodes announce an address by ARP or BGP (`announce.rs`).
//!
//! Different clients may need different endpoints behind the same address. A *view* is a kind of
//! client together with the endpoints that it uses, and a Service has one row for each protocol and
//! view. *Hosts* are the nodes' own network stacks. Clients outside the cluster arrive through
//! them.
//!
//! | suffix of the row's name | clients | virtual addresses | endpoints |
//! | --- | --- | --- | --- |
//! | none | pods and hosts | cluster addresses and external addresses, with the policy `Cluster` | all |
//! | `@local` | pods and hosts | cluster addresses, with `internalTrafficPolicy: Local` | those on the client's node |
//! | `@pods` | pods | external addresses, with `externalTrafficPolicy: Local` | all |
//! | `@hosts` | hosts | node ports; external addresses, with `externalTrafficPolicy: Local` | as `externalTrafficPolicy` selects |
//! | `@health` | hosts | `healthCheckNodePort` | an address that encodes the node's number of ready endpoints |
//!
//! If the Service has source ranges, its load balancer addresses are in rows of their own. Their
//! names have `@ranges` before the suffix.

mod row;
mod vip;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use self::vip::Vip;
use super::announce::Wish;
use super::claim::Claim;
use super::endpoint::{self, Endpoints, Hints};
use super::rows::GroupedRow;
use super::spec::{Distribution, Family, Policy, Port, Spec};
use super::{Backend, Entry, Services};
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::cluster::Cluster;
use crate::index::edge::pools::Announcers;
use crate::index::objects::id::{PodId, ServiceId};
use crate::index::objects::protocol::Protocol;

/// The inputs for the rows of one Service, and the problems found so far.
struct Draft<'a> {
    services: &'a Services,
    cluster: &'a Cluster<'a>,
    id: &'a ServiceId,
    entry: &'a Entry,
    spec: &'a Spec,
    router: Arc<str>,
    problems: Vec<Diagnostic>,
}

/// Everything that follows from one Service.
#[derive(Default)]
pub(super) struct Drafted {
    pub(super) rows: Vec<GroupedRow>,
    /// One for each of its addresses that weft announces.
    pub(super) wishes: Vec<Wish>,
    pub(super) problems: Vec<Diagnostic>,
}

impl Services {
    /// Returns the rows of a Service, its addresses to announce, and all its problems.
    pub(super) fn draft(&self, id: &ServiceId, cluster: &Cluster<'_>) -> Drafted {
        #[cfg(test)]
        DRAFTS.set(DRAFTS.get() + 1);
        let Some(entry) = self.entries.get(id) else {
            return Drafted::default();
        };
        let mut drafted = Drafted {
            problems: entry.problems.clone(),
            ..Drafted::default()
        };
        let Some(spec) = &entry.spec else {
            return drafted;
        };
        let mut draft = Draft {
            services: self,
            cluster,
            id,
            entry,
            spec,
            router: cluster.router_of(&id.namespace),
            problems: Vec::new(),
        };
        draft.check_health_port();
        let vips = draft.vips();
        let endpoints = draft.endpoints();
        draft.check_families(&vips, &endpoints);
        if draft.is_within_limit(&vips, &endpoints) {
            drafted.rows = draft.rows(&vips, &endpoints);
            drafted.wishes = draft.wishes(&endpoints);
        }
        drafted.problems.append(&mut draft.problems);
        drafted
    }
}

impl<'a> Draft<'a> {
    fn problem(&mut self, field: impl Into<String>, message: impl Into<String>) {
        let reference = ObjectRef::service(&self.id.namespace, &self.id.name);
        self.problems
            .push(Diagnostic::new(reference, field, message));
    }

    /// Returns whether hosts can reach the Service. They are connected only to the cluster's
    /// router, and only if weft is configured with hosts.
    fn has_hosts(&self) -> bool {
        let settings = self.cluster.settings;
        settings.has_hosts() && self.router == settings.router
    }

    /// Returns the other Service that holds this address or port. `None` if this Service or none
    /// holds it.
    fn rival(&self, claim: &Claim) -> Option<&'a ServiceId> {
        let holder = self.services.claims.holder(claim)?;
        (holder != self.id).then_some(holder)
    }

    /// Returns the pods that the Service selects. They are empty if endpoints come from
    /// EndpointSlices.
    fn backends(&self) -> Vec<(PodId, &'a Backend)> {
        let selector = self.entry.selector.into_iter();
        let pods = selector.flat_map(|it| self.cluster.labels.members(it));
        let backends = &self.services.backends;
        pods.filter_map(|pod| Some((pod.clone(), backends.get(&pod)?)))
            .collect()
    }

    /// Returns the endpoints of each port, in the order of the Service's ports. Reports and leaves
    /// out those that the Service's router cannot reach. Also reports the problems of its
    /// EndpointSlices.
    fn endpoints(&mut self) -> Vec<Endpoints> {
        for slice in self.services.slices.of(self.id) {
            let unused = slice.unused_ports(&self.spec.ports);
            for (field, message) in slice
                .problems
                .iter()
                .cloned()
                .chain(unused)
                .take(FAULTS_SHOWN)
            {
                self.problem(field, message);
            }
        }
        let backends = self.backends();
        let backends: Vec<(&Backend, Vec<IpAddr>)> = backends
            .iter()
            .map(|(pod, backend)| (*backend, self.cluster.addresses_of(pod, backend)))
            .collect();
        self.check_pods_on_hosts();
        if self.spec.distribution == Distribution::SameZone && !self.cluster.settings.knows_hosts()
        {
            let message = "needs hosts (--hosts), because zones of nodes are not known without them; endpoints of all zones are used";
            self.problem("spec.trafficDistribution", message);
        }
        let ports = self.spec.ports.iter();
        let mut endpoints: Vec<Endpoints> = ports
            .map(|port| self.endpoints_of(port, &backends))
            .collect();
        let mut outside: BTreeSet<IpAddr> = BTreeSet::new();
        for of_port in &mut endpoints {
            of_port.retain(|(address, _), _| {
                let is_in_reach = self.cluster.is_in_reach(&self.router, *address);
                if !is_in_reach {
                    outside.insert(*address);
                }
                is_in_reach
            });
        }
        if let Some(first) = outside.first() {
            let others = match outside.len().saturating_sub(1) {
                0 => String::new(),
                others => format!(" and {others} more"),
            };
            let message = format!(
                "endpoint {first}{others}: not in any network that router {} reaches; left out",
                self.router
            );
            self.problem("spec.selector", message);
        }
        endpoints
    }

    /// Collects the endpoints of one port from the Service's EndpointSlices and from its selected
    /// pods, which come with their addresses. A pod gets the topology hints that
    /// `trafficDistribution` requires.
    fn endpoints_of(&self, port: &Port, backends: &[(&Backend, Vec<IpAddr>)]) -> Endpoints {
        let mut endpoints = Endpoints::new();
        for slice in self.services.slices.of(self.id) {
            slice.add_to(&mut endpoints, &port.name, port.protocol);
        }
        let namespace = &self.id.namespace;
        if self.cluster.pods.is_tenant(namespace) {
            endpoints = self.cluster.on_tenants_network(namespace, endpoints);
        }
        for (backend, addresses) in backends {
            let Some(target) = backend.target(port.protocol, &port.target) else {
                continue;
            };
            let mut endpoint = backend.endpoint(self.spec.publishes_not_ready);
            let node = self.cluster.hosts.nodes().get(&backend.node);
            let zone = node.and_then(|node| node.zone.clone());
            let zone = zone.filter(|_| self.spec.distribution != Distribution::Even);
            let is_for_node = self.spec.distribution == Distribution::SameNode;
            let node = is_for_node.then(|| Arc::clone(&backend.node));
            endpoint.hints = Hints::new(zone.into_iter().collect(), node.into_iter().collect());
            for address in addresses {
                endpoint::add(&mut endpoints, (*address, target), endpoint.clone());
            }
        }
        endpoints
    }

    /// Returns a wish for each of weft's own load balancer addresses that an advertisement selects.
    fn wishes(&mut self, endpoints: &[Endpoints]) -> Vec<Wish> {
        let (spec, mut wishes) = (self.spec, Vec::new());
        if !self.has_hosts() || !self.cluster.settings.features.announces() {
            return wishes;
        }
        for address in (self.services).published_addresses(self.id, self.entry, self.cluster) {
            let all = spec.pool_of(address).map_or(&[][..], |it| &it.announcers);
            let own = Vec::from_iter(all.iter().filter_map(|it| it.for_service(&spec.labels)));
            if own.is_empty() && !all.is_empty() {
                let message = format!(
                    "{address} is not announced, because no advertisement of its pool selects these labels; see their serviceSelectors"
                );
                self.problem("metadata.labels", message);
            }
            let wish = |announcers| self.wish(address, announcers, endpoints);
            wishes.extend(own.into_iter().filter_map(wish));
        }
        wishes
    }

    /// Returns `None` for a route to a Service without endpoints. Routers may know another cluster
    /// that serves the address.
    fn wish(&self, address: IpAddr, announcers: Announcers, all: &[Endpoints]) -> Option<Wish> {
        let mut used = all.iter().flat_map(|of_port| {
            let used = endpoint::usable(of_port, Family::of(address)).into_iter();
            used.filter_map(|at| of_port.get(&at))
        });
        let local = match self.spec.external_policy {
            Policy::Local => Some(used.filter_map(|it| it.node.clone()).collect()),
            _ if !announcers.rules().is_empty() && used.next().is_none() => return None,
            Policy::Cluster => None,
        };
        let claims = &self.services.claims;
        Some(Wish {
            address,
            rank: claims.rank(self.id, &Claim::External(address))?.clone(),
            announcers,
            local,
        })
    }

    /// Reports a `healthCheckNodePort` that another Service holds.
    fn check_health_port(&mut self) {
        let number = self.spec.health_port.filter(|_| self.has_hosts());
        let rival = number.and_then(|number| Some((number, self.rival(&health_claim(number))?)));
        if let Some((number, rival)) = rival {
            let message = format!("{number} is a node port of Service {rival}; choose another");
            self.problem("spec.healthCheckNodePort", message);
        }
    }

    /// Reports the first selected pod with `hostNetwork` for which no address is known.
    fn check_pods_on_hosts(&mut self) {
        let mut backends = self.backends().into_iter();
        let lost = backends.find(|(pod, backend)| {
            backend.is_on_host && self.cluster.addresses_of(pod, backend).is_empty()
        });
        if let Some((pod, backend)) = lost {
            let message = format!(
                "pod {} has the addresses of node {}, which are not known, so it is left out; add them to the Node (status.addresses)",
                pod.name, backend.node
            );
            self.problem("spec.selector", message);
        }
    }

    /// Reports virtual addresses of a family that no endpoint has, while endpoints of the other
    /// family exist.
    fn check_families(&mut self, vips: &[Vip], endpoints: &[Endpoints]) {
        let has = |family| {
            let mut addresses = endpoints.iter().flat_map(Endpoints::keys);
            addresses.any(|(address, _)| Family::of(*address) == family)
        };
        for (family, other) in [(Family::Ipv4, Family::Ipv6), (Family::Ipv6, Family::Ipv4)] {
            let is_asked = vips.iter().any(|vip| Family::of(vip.address) == family);
            if is_asked && !has(family) && has(other) {
                let message = format!(
                    "{}: all endpoints have {} addresses, so connections here are refused",
                    family.name(),
                    other.name()
                );
                self.problem("spec.ipFamilies", message);
            }
        }
    }

    /// Returns false, and reports it, if the Service exceeds [`PAIRS_MAX`].
    fn is_within_limit(&mut self, vips: &[Vip], endpoints: &[Endpoints]) -> bool {
        let pairs: usize = vips
            .iter()
            .filter_map(|vip| endpoints.get(vip.port))
            .map(Endpoints::len)
            .fold(0, usize::saturating_add);
        if pairs <= PAIRS_MAX {
            return true;
        }
        let message = format!(
            "{} virtual addresses with ports, and their endpoints, make {pairs} pairs; at most {PAIRS_MAX} are possible: divide the Service",
            vips.len()
        );
        self.problem("spec.ports", message);
        false
    }
}

fn health_claim(number: u16) -> Claim {
    Claim::NodePort(Protocol::Tcp, number)
}

/// Most pairs of a virtual address and an endpoint in one Service. With more, its rows would be too
/// large to send.
const PAIRS_MAX: usize = 250_000;
/// Most problems that are reported for one EndpointSlice.
const FAULTS_SHOWN: usize = 10;

#[cfg(test)]
thread_local! {
    /// Number of Services that this thread has translated.
    pub(super) static DRAFTS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}
