//! Where a packet arrives and with which source, as the pages in docs/reference describe it.
//!
//! ```text
//! first node: Service, egress policies, source address ─▶ receiver's node: ingress policies
//! ```
//!
//! A single packet ends at the proxy of an HTTP rule. A request continues if the rule allows it.
//!
//! Until the cluster has settled, each of the two nodes may have any state since it last did.
//! So may the choice of a Service's endpoint (docs/reference/limits.md#atomic-changes).
//!
//! Must not: share code with weft, or read its rows. Only allocated addresses come from weft.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::{Value, json};
use weft_fabric::policy::{Subject, Verdict, passes, passes_to_itself, verdicts};
use weft_fabric::{probe::Probe, responder::Transport};

use super::addresses::{
    self, DNS_POD, DOMAINS, JOIN_NETWORKS, NODES, OUTSIDE, POD_NETWORKS, ROUTED_TO,
    TENANT_NETWORKS, host, like, namespace_of, tenant_of,
};
use super::features::Feature;
use super::state::{Pod, Service, State};
use super::ways::{Arrival, Directory, Way};
use crate::cases::lab::underlay;

/// The network of one state.
pub(super) struct Model<'a> {
    state: &'a State,
    directory: &'a Directory,
    policies: Vec<Value>,
    /// The policies for a pod that has resolved all names: they have networks instead.
    resolved: Vec<Value>,
    /// Only the rules that allow a connection without a filter. They isolate all pods.
    unfiltered: Vec<Value>,
}

/// A packet that its first node has passed on.
#[derive(Clone, Copy)]
struct Forwarded {
    source: IpAddr,
    to: IpAddr,
    probe: Probe,
    /// True for a request that gets 403, if the rest of the way accepts its connection.
    is_forbidden: bool,
}

impl Forwarded {
    fn arrival(self, at: &str) -> Arrival {
        match self.is_forbidden {
            true => Arrival::forbidden(),
            false => Arrival {
                at: at.to_owned(),
                source: self.source,
            },
        }
    }
}

/// Returns whether nodes with any of these states can deliver a packet like this.
pub(super) fn may_arrive(models: &[Model<'_>], way: &Way, arrival: &Arrival) -> bool {
    // The identity in a packet shows the labels of a sender that the receiver's node does not know.
    let senders = Vec::from_iter(models.iter().filter_map(|it| it.state.pods.get(&way.from)));
    models.iter().any(|first| {
        first.entries(way).into_iter().any(|node| {
            let may_choose =
                |it: &&Model<'_>| std::ptr::eq(first, *it) || it.service(way).is_some();
            let choosers = models.iter().filter(may_choose);
            let packets =
                Vec::from_iter(choosers.flat_map(|it| first.forward_after(it, way, node)));
            // A change is atomic on each node, but a request passes a node several times.
            let is_possible = |last: &&Model<'_>| {
                std::ptr::eq(first, *last)
                    || last.node_of(&arrival.at) != Some(node)
                    || way.request.is_some()
            };
            models.iter().filter(is_possible).any(|last| {
                let mut received = packets
                    .iter()
                    .flat_map(|it| last.receive(way, *it, &senders));
                received.any(|(at, packet)| packet.arrival(at) == *arrival)
            })
        })
    })
}

/// Like [`may_arrive`], beside another pod network. There, a node may know a policy before the
/// address of a new pod on another node.
pub(super) fn may_arrive_early(models: &[Model<'_>], way: &Way, arrival: &Arrival) -> bool {
    let ends = [&way.from, &arrival.at];
    let node = |name| models.iter().find_map(|it| it.node_of(name));
    if !models[0].state.is_policy_only || node(ends[0]) == node(ends[1]) {
        return false;
    }
    let without = |name: &String| {
        let states = models.iter().map(|it| {
            let mut state = it.state.clone();
            state
                .pods
                .retain(|it, _| it != name || models[0].state.pods.contains_key(it));
            state
        });
        Vec::from_iter(states)
    };
    let (of_receiver, of_sender) = (without(ends[0]), without(ends[1]));
    let directory = models[0].directory;
    let [firsts, lasts] = [&of_sender, &of_receiver]
        .map(|all| Vec::from_iter(all.iter().map(|it| Model::new(it, directory))));
    let forwarded = firsts.iter().chain(models).flat_map(|first| {
        let nodes = first.entries(way).into_iter();
        nodes.flat_map(move |node| first.forward(way, node))
    });
    let mut received = forwarded.flat_map(|packet| {
        let lasts = lasts.iter().chain(models);
        lasts.flat_map(move |last| last.receive(way, packet, &[]))
    });
    received.any(|(at, packet)| packet.arrival(at) == *arrival)
}

impl<'a> Model<'a> {
    pub(super) fn new(state: &'a State, directory: &'a Directory) -> Model<'a> {
        let policies = Vec::from_iter(state.policies.values().flatten().cloned());
        let mut resolved = policies.clone();
        resolved.iter_mut().for_each(resolve);
        let mut unfiltered = policies.clone();
        unfiltered.retain(|it| !is_baseline(it));
        unfiltered.iter_mut().for_each(close_filters);
        let spec = json!({"endpointSelector": {}, "ingress": [{}], "egress": [{}]});
        unfiltered.push(json!({"kind": "CiliumClusterwideNetworkPolicy", "spec": spec}));
        Model {
            state,
            directory,
            policies,
            resolved,
            unfiltered,
        }
    }

    /// Returns the nodes at which a packet can enter. Only an announced address has several.
    pub(super) fn entries(&self, way: &Way) -> Vec<u8> {
        if way.from != OUTSIDE {
            return Vec::from_iter(self.node_of(&way.from));
        }
        let addressed = NODES.into_iter().find(|it| underlay(*it).contains(&way.to));
        match (addressed, self.service(way)) {
            (Some(node), _) => vec![node],
            (_, Some((service, is_local))) if service.kind == Feature::LoadBalancer => {
                let endpoints = self.state.endpoints(service);
                let may_hold =
                    |node: &u8| !is_local || endpoints.iter().any(|it| it.1.node == *node);
                NODES.into_iter().filter(may_hold).collect()
            }
            _ => vec![ROUTED_TO],
        }
    }

    /// Returns where the packets arrive that enter at a node, if all nodes have this state.
    pub(super) fn arrivals(&self, way: &Way, node: u8) -> BTreeSet<Arrival> {
        let all = self.deliveries(way, node);
        all.map(|(at, packet)| packet.arrival(at)).collect()
    }

    /// Like [`Model::arrivals`], for connections. It does not matter which requests pass on them.
    pub(super) fn connections(&self, way: &Way, node: u8) -> BTreeSet<Arrival> {
        let [way, _] = way.requests();
        let arrival = |(at, Forwarded { source, .. }): (&str, _)| Arrival {
            at: at.to_owned(),
            source,
        };
        self.deliveries(&way, node).map(arrival).collect()
    }

    /// Returns whether a single packet on this way may end at a proxy.
    pub(super) fn meets_a_proxy(&self, way: &Way) -> bool {
        let counts = |way: &Way, node| {
            let received = self.deliveries(way, node).count();
            (self.forward(way, node).len(), received)
        };
        let [request, _] = way.requests();
        self.state.policies.contains_key(&Feature::Http)
            && matches!(way.probe, Probe::Tcp(_))
            && (self.entries(way).into_iter()).any(|it| counts(way, it) != counts(&request, it))
    }

    fn deliveries(&self, way: &Way, node: u8) -> impl Iterator<Item = (&'a str, Forwarded)> {
        let packets = self.forward(way, node).into_iter();
        packets.flat_map(move |it| self.receive(way, it, &[]))
    }

    /// Returns whether a pod asks the cluster's DNS, and gets replies.
    pub(super) fn resolves(&self, name: &str) -> bool {
        let pods = self.state.pods.get(name).zip(self.state.pods.get(DNS_POD));
        pods.is_some_and(|(pod, server)| {
            let (from, to) = (self.subject(name, pod), self.subject(DNS_POD, server));
            let is_open = |is_ipv4| passes(&self.policies, &from, &to, Probe::Udp(5353), is_ipv4);
            pod.resolves && tenant_of(name).is_none() && is_open(true) && is_open(false)
        })
    }

    /// Returns whether a packet may leave its sender only after a DNS reply.
    pub(super) fn depends_on_a_name(&self, way: &Way) -> bool {
        let [from, to] = [way.source, way.to].map(|it| self.subject_at(way, it));
        let leaves = |policies| {
            verdicts(policies, &from, &to, way.probe, way.to.is_ipv4())[0] != Verdict::Denied
        };
        leaves(&self.resolved) && !leaves(&self.policies)
    }

    /// Returns a packet for each endpoint that the first node may choose and does not deny.
    fn forward(&self, way: &Way, node: u8) -> Vec<Forwarded> {
        self.forward_after(self, way, node)
    }

    /// Like [`Model::forward`], with the Services and endpoints of `chooser`.
    fn forward_after(&self, chooser: &Model<'_>, way: &Way, node: u8) -> Vec<Forwarded> {
        let mut packet = Forwarded {
            source: way.source,
            to: way.to,
            probe: way.probe,
            is_forbidden: false,
        };
        let Some((service, is_local)) = chooser.service(way) else {
            return Vec::from_iter(self.leave(way, packet));
        };
        if way.from == OUTSIDE && !is_local {
            packet.source = self.address(&host(node), way).unwrap_or(way.source);
        }
        packet.probe = match way.probe {
            Probe::Tcp(_) => Probe::Tcp(80),
            _ => Probe::Udp(53),
        };
        let endpoints = chooser.state.endpoints(service).into_iter();
        endpoints
            .filter(|(_, pod)| !is_local || pod.node == node)
            .filter_map(|(name, _)| self.address(name, way))
            .filter_map(|to| self.leave(way, Forwarded { to, ..packet }))
            .collect()
    }

    /// Returns the Service of a packet, and whether only endpoints on the first node count.
    fn service(&self, way: &Way) -> Option<(&'a Service, bool)> {
        let (Probe::Tcp(port) | Probe::Udp(port)) = way.probe else {
            return None;
        };
        self.state.services.iter().find_map(|(&number, service)| {
            let is_external = match service.kind {
                Feature::ClusterIp => false,
                _ if port == addresses::node_port(number) => true,
                Feature::LoadBalancer => addresses::pool_ips(number).contains(&way.to),
                Feature::ExternalIps => addresses::external_ips(number).contains(&way.to),
                _ => false,
            };
            let is_local = match is_external {
                true => service.is_external_local && way.from == OUTSIDE,
                false => service.is_internal_local,
            };
            let is_meant = is_external || addresses::cluster_ips(number).contains(&way.to);
            (is_meant && tenant_of(service.namespace) == tenant_of(&way.from))
                .then_some((service, is_local))
        })
    }

    /// Applies the sender's egress policies, and translates its address. `None`: it is dropped.
    fn leave(&self, way: &Way, packet: Forwarded) -> Option<Forwarded> {
        let Some(pod) = self.state.pods.get(&way.from) else {
            return Some(packet);
        };
        let (from, to) = (
            self.subject(&way.from, pod),
            self.subject_at(way, packet.to),
        );
        let with = |all: [IpAddr; 2], packet: Forwarded| {
            like(&all, way.to).map(|source| Forwarded { source, ..packet })
        };
        if packet.to == way.source {
            let is_open = passes_to_itself(&self.policies, &from, packet.probe, way.to.is_ipv4());
            return with(addresses::hairpin_ips(), packet).filter(|_| is_open);
        }
        let policies = if self.resolves(&way.from) {
            &self.resolved
        } else {
            &self.policies
        };
        let [verdict, _] = self.verdicts(way, policies, [&from, &to], packet);
        let packet = self.apply(way, packet, ("egress", &verdict))?;
        if !self.directory[OUTSIDE].own.contains(&packet.to) {
            return Some(packet);
        }
        match self.state.egress.iter().find(|it| *it.1 == pod.app) {
            _ if tenant_of(&way.from).is_some() => None,
            Some(_) if self.state.assignable.is_empty() => None,
            Some((number, _)) => with(addresses::egress_ips(*number), packet),
            None => with(underlay(pod.node), packet),
        }
    }

    /// Returns the receiver of a packet, if it accepts it. If this state lacks the sender, that may
    /// also count as one of `senders`, so there can be several results.
    fn receive(&self, way: &Way, packet: Forwarded, senders: &[&Pod]) -> Vec<(&'a str, Forwarded)> {
        if self.directory[OUTSIDE].own.contains(&packet.to) {
            return vec![(OUTSIDE, packet)];
        }
        let Some((name, pod)) = self.pod_at(way, packet.to) else {
            return Vec::new();
        };
        // An outside client can get the host's address too, but is not exempt.
        if packet.to == way.source || way.from == host(pod.node) {
            return vec![(name, packet)];
        }
        if tenant_of(name) != tenant_of(&way.from) {
            return Vec::new();
        }
        let unknown = senders
            .iter()
            .filter(|_| !self.state.pods.contains_key(&way.from));
        let unknown = unknown.map(|it| self.subject(&way.from, it));
        let to = self.subject(name, pod);
        let accept = |from: Subject| {
            let [_, verdict] = self.verdicts(way, &self.policies, [&from, &to], packet);
            Some((
                name.as_str(),
                self.apply(way, packet, ("ingress", &verdict))?,
            ))
        };
        let senders = unknown.chain([self.subject_at(way, packet.source)]);
        senders.filter_map(accept).collect()
    }

    /// Returns the verdicts of egress and ingress. In the mode policy-only and on a tenant's
    /// router, an HTTP rule drops the connections that no other rule allows.
    fn verdicts(
        &self,
        way: &Way,
        policies: &[Value],
        [from, to]: [&Subject; 2],
        packet: Forwarded,
    ) -> [Verdict; 2] {
        let of = |policies| verdicts(policies, from, to, packet.probe, packet.to.is_ipv4());
        let mut both = of(policies);
        let lacks_proxies = self.state.is_policy_only || tenant_of(&way.from).is_some();
        for (at, verdict) in both.iter_mut().enumerate() {
            if lacks_proxies && matches!(verdict, Verdict::Filtered(_)) {
                *verdict = of(&self.unfiltered)[at].clone();
            }
        }
        both
    }

    /// Applies the verdict of one direction. `None`: the packet is dropped, or ends at the proxy.
    fn apply(
        &self,
        way: &Way,
        mut packet: Forwarded,
        (direction, verdict): (&str, &Verdict),
    ) -> Option<Forwarded> {
        let has_proxy = self.state.replicas.contains_key(direction);
        match verdict {
            Verdict::Allowed => {}
            Verdict::Filtered(_) if has_proxy => {
                packet.is_forbidden |= !verdict.allows(&way.request?);
            }
            Verdict::Filtered(_) | Verdict::Denied => return None,
        }
        Some(packet)
    }

    /// Returns the pod that has an address on the sender's router.
    fn pod_at(&self, way: &Way, address: IpAddr) -> Option<(&'a String, &'a Pod)> {
        self.state.pods.iter().find(|(name, _)| {
            self.directory
                .get(*name)
                .is_some_and(|it| match tenant_of(&way.from) {
                    None => it.shown.contains(&address),
                    tenant => tenant == tenant_of(name) && it.has(address),
                })
        })
    }

    fn subject_at(&self, way: &Way, address: IpAddr) -> Subject {
        let pod = self.pod_at(way, address);
        let is_in = |networks: [&str; 2]| {
            let mut networks = networks.iter().flat_map(|it| it.parse::<ipnet::IpNet>());
            networks.any(|it| it.contains(&address))
        };
        // An outside client that has the address of a host is still the world.
        let entity = match is_in(POD_NETWORKS) || is_in(TENANT_NETWORKS) {
            true => Some("reserved:unknown"),
            false => {
                let is_node = NODES.into_iter().any(|it| underlay(it).contains(&address));
                let is_host = is_node || is_in(JOIN_NETWORKS);
                (is_host && way.from != OUTSIDE).then_some("reserved:remote-node")
            }
        };
        let other = || Subject {
            labels: entity
                .iter()
                .map(|it| (it.to_string(), String::new()))
                .collect(),
            ..Subject::default()
        };
        Subject {
            // A network in a policy may contain only one of the addresses of a tenant's pod.
            addresses: vec![address],
            ..pod.map_or_else(other, |(name, pod)| self.subject(name, pod))
        }
    }

    fn subject(&self, name: &str, pod: &Pod) -> Subject {
        let namespace = namespace_of(name);
        let label = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let team = label("team", self.state.team(namespace));
        let http = pod
            .names_port
            .then(|| ("http".to_owned(), Transport::Tcp, 80));
        Subject {
            namespace: namespace.to_owned(),
            namespace_labels: [team, label("kubernetes.io/metadata.name", namespace)].into(),
            labels: [label("app", pod.app)].into(),
            addresses: self
                .directory
                .get(name)
                .map(|it| it.own.clone())
                .unwrap_or_default(),
            named_ports: Vec::from_iter(http),
        }
    }

    fn address(&self, name: &str, way: &Way) -> Option<IpAddr> {
        like(&self.directory.get(name)?.own, way.to)
    }

    fn node_of(&self, name: &str) -> Option<u8> {
        let of_pod = self.state.pods.get(name).map(|it| it.node);
        of_pod.or_else(|| NODES.into_iter().find(|it| host(*it) == name))
    }
}

/// Returns whether a policy comes after HTTP rules, so that it never sees their connections.
fn is_baseline(policy: &Value) -> bool {
    policy["kind"] == "BaselineAdminNetworkPolicy" || policy["spec"]["tier"] == "Baseline"
}

/// Gives each HTTP rule a port that no probe has.
fn close_filters(value: &mut Value) {
    if value["rules"]["http"][0].is_object() {
        *value = json!({"ports": [{"port": "1", "protocol": "TCP"}]});
    }
    match value {
        Value::Array(all) => all.iter_mut().for_each(close_filters),
        Value::Object(all) => all.values_mut().for_each(close_filters),
        _ => {}
    }
}

/// Replaces each peer that has a domain name by the addresses of the matching names.
fn resolve(value: &mut Value) {
    if let Some(pattern) = value["domainNames"][0].as_str() {
        let names = DOMAINS
            .into_iter()
            .filter(|(name, _)| match pattern.strip_prefix('*') {
                Some(parent) => name.ends_with(parent),
                None => *name == pattern,
            });
        let networks = names
            .flat_map(|it| underlay(it.1))
            .map(|it| ipnet::IpNet::from(it).to_string());
        *value = json!({"networks": Vec::from_iter(networks)});
    }
    match value {
        Value::Array(all) => all.iter_mut().for_each(resolve),
        Value::Object(all) => all.values_mut().for_each(resolve),
        _ => {}
    }
}
