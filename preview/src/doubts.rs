//! The parts of a change with an effect that no trace shows. Each is a *doubt*: a sentence that
//! names its object.
//!
//! Invariant: an answer with a doubt does not say that nothing opens.

use std::collections::BTreeSet;

use ipnet::IpNet;
use k8s_openapi::api::core::v1::ServiceSpec;
use weft_inspect::internal::list;
use weft_northd::ObjectRef;
use weft_northd::index::Pod;
use weft_northd::internal::{Resource, SECONDARY_NETWORKS, written_source_ranges};

use crate::addresses::networks_of;
use crate::change::{Edits, has_node_ports, is_staged};
use crate::cilium::{changed_rules, limits_queries, named_object, other_icmp_type};
use crate::cluster::{Cluster, Origin};
use crate::rules::Rules;
use crate::services::{Front, Way};

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Doubts {
    /// Those that may break, close or open connections.
    pub(crate) of_all: Vec<String>,
    /// Those that can only open connections.
    pub(crate) of_opening: Vec<String>,
    /// Those that can only break or close connections.
    pub(crate) of_closing: Vec<String>,
}

impl Doubts {
    pub(crate) fn new(cluster: &Cluster, edits: &Edits, fronts: &[Front]) -> Self {
        let mut doubts = Self::default();
        for id in &edits.opaque {
            match id.kind.as_str() {
                "Pod" => (doubts.of_opening).push(format!("{id} has a hostPort.")),
                _ => (doubts.of_all).push(format!("{id} has pods that weft cannot read.")),
            }
        }
        doubts.of_opening.extend(edits.foreign.iter().map(of_kind));
        for (id, new) in &edits.workloads {
            let Some(new) = new else { continue };
            let old = cluster.groups.get(id).and_then(|it| it.declared.as_ref());
            let id = &new.reference;
            if cluster.origin == Origin::ApiServer && !new.is_listed() {
                let doubt = format!("{id} is of a kind that weft compares only with --manifests.");
                doubts.of_all.push(doubt);
            }
            doubts.add_pod(id, old.map(|it| &it.template), &new.template);
            let is_new = |port: &&String| old.is_none_or(|it| !it.host_ports.contains(*port));
            let ports = Vec::from_iter(new.host_ports.iter().filter(is_new));
            if !ports.is_empty() {
                let ports = list(ports);
                (doubts.of_opening).push(format!("{id} gets a hostPort: {ports}."));
            }
        }
        for new in edits.pods.values().flatten() {
            let id = ObjectRef::pod(&new.namespace, &new.name);
            doubts.add_pod(&id, cluster.pod(&new.namespace, &new.name), new);
        }
        let redirected = fronts.iter().filter(|it| it.gains_endpoints());
        for name in BTreeSet::from_iter(redirected.map(|it| &it.id.service)) {
            let (namespace, name) = name.split_once('/').unwrap_or_default();
            let id = ObjectRef::service(namespace, name);
            if edits.after(cluster, &id).is_some_and(is_exposed) {
                let doubt = format!("{id} leads clients from outside to other pods or ports.");
                doubts.of_opening.push(doubt);
            }
        }
        for (id, new) in &edits.objects {
            doubts.add_service(cluster, id, new.as_ref(), fronts);
            doubts.add_cilium(cluster, id, new.as_ref());
        }
        doubts
    }

    /// Returns those that may open connections, or else those that may close some.
    pub(crate) fn about(&self, opening: bool) -> impl Iterator<Item = &String> {
        let own = if opening {
            &self.of_opening
        } else {
            &self.of_closing
        };
        self.of_all.iter().chain(own)
    }

    /// Adds the HTTP and DNS rules that limit open connections only before the change, and only
    /// after it.
    pub(crate) fn add_filters(&mut self, changed: &[BTreeSet<usize>; 2], rules: &Rules) {
        for (is_new, changed) in [false, true].into_iter().zip(changed) {
            for rule in changed.iter().map(|it| &rules.all[*it]) {
                let (doubts, effect) = match (is_new, rule.is_proxied()) {
                    (false, true) => (&mut self.of_opening, "no longer deny some HTTP requests"),
                    (false, false) => (&mut self.of_opening, "no longer deny some DNS queries"),
                    (true, true) => (&mut self.of_closing, "deny HTTP requests that pass today"),
                    // The record has no names of queries, so no replay can show that none breaks.
                    (true, false) => (&mut self.of_all, "deny DNS queries that pass today"),
                };
                doubts.push(format!("{}, may {effect}.", rule.name()));
            }
        }
    }

    /// Adds the changed rules of one of Cilium's policies that no trace stands for.
    fn add_cilium(&mut self, cluster: &Cluster, id: &ObjectRef, new: Option<&Resource>) {
        let versions = [cluster.objects.get(id), new];
        let changed = changed_rules(versions.map(|it| it.filter(|it| !is_staged(it))));
        let mut add = |subject: &str| {
            (self.of_all).push(format!(
                "{id} changes a rule with {subject}, which weft does not compare."
            ));
        };
        if let Some(kind) = changed.iter().find_map(|it| other_icmp_type(it)) {
            add(&format!("the ICMP type {kind}"));
        }
        if changed.iter().any(|it| limits_queries(it)) {
            add("names of DNS queries");
        }
        let named = changed.iter().find_map(|it| named_object(it));
        if let Some(name) = named.filter(|_| cluster.origin == Origin::Manifests) {
            (self.of_opening).push(format!(
                "{id} changes a rule with {name}. Only a cluster shows all its peers."
            ));
        }
    }

    /// Adds the changes at a Service's external addresses that no trace reaches.
    fn add_service(
        &mut self,
        cluster: &Cluster,
        id: &ObjectRef,
        new: Option<&Resource>,
        fronts: &[Front],
    ) {
        let versions = [cluster.objects.get(id), new];
        let sockets = versions.map(external_sockets);
        let exposures = versions.map(|it| it.and_then(Exposure::of));
        if matches!(&exposures, [Some(old), Some(new)] if old.options != new.options) {
            (self.of_opening).push(format!("{id} changes the options of its load balancer."));
        }
        for (doubts, wider, other, [verb, amount]) in [
            (&mut self.of_opening, 1, 0, ["gets", "more"]),
            (&mut self.of_closing, 0, 1, ["loses", "less"]),
        ] {
            if cluster.origin == Origin::Manifests && !sockets[wider].is_subset(&sockets[other]) {
                doubts.push(format!("{id} {verb} externalIPs, or ports at them."));
            }
            if let Some(exposure) = &exposures[wider]
                && !has_external_address(id, fronts, wider)
                && exposures[other]
                    .as_ref()
                    .is_none_or(|it| !it.contains(exposure))
            {
                doubts.push(format!(
                    "{id} admits {amount} at a load balancer's address that weft does not know."
                ));
            }
        }
    }

    /// Adds the networks of changed rules that no end stands for.
    pub(crate) fn add_networks(&mut self, cluster: &Cluster, edits: &Edits) {
        for (id, new) in &edits.objects {
            let versions = [cluster.objects.get(id), new.as_ref()];
            let versions = versions.map(|it| it.filter(|it| !is_staged(it)));
            if matches!(versions, [Some(old), Some(new)] if has_same_rules(old, new)) {
                continue;
            }
            let mut networks = versions.into_iter().flatten().flat_map(networks_of);
            self.of_opening.extend(networks.find_map(|it| {
                (cluster.lacking_family(id, it)).or_else(|| cluster.lacking_addresses(id, it))
            }));
        }
    }

    /// No policy applies to a pod on the network of its host, or on a secondary one.
    fn add_pod(&mut self, id: &ObjectRef, old: Option<&Pod>, new: &Pod) {
        let mut add = |gain: &str| self.of_opening.push(format!("{id} gets {gain}."));
        match old.filter(|it| it.is_on_host) {
            _ if !new.is_on_host => {}
            None => add("its host's network, and escapes all policies"),
            Some(old) if new.ports.iter().all(|it| old.ports.contains(it)) => {}
            Some(_) => add("a port on its host's network"),
        }
        let [old, new] = [old, Some(new)].map(|it| it?.annotations.get(SECONDARY_NETWORKS));
        if new.is_some() && new != old {
            add("a secondary network");
        }
    }
}

/// Returns the doubt about an object of another project.
pub(crate) fn of_kind(id: &ObjectRef) -> String {
    let kind = &id.kind;
    format!(
        "{id} is of a kind that weft cannot judge; if it is harmless, add --ignore-kind {kind}."
    )
}

/// Returns whether two versions of an object have the same networks in the same rules.
fn has_same_rules(old: &Resource, new: &Resource) -> bool {
    match (old, new) {
        (Resource::NetworkPolicy(old), Resource::NetworkPolicy(new)) => old.spec == new.spec,
        (Resource::ClusterPolicy(old), Resource::ClusterPolicy(new)) => old.spec == new.spec,
        _ => {
            let [before, after] = [old, new].map(|it| it.cilium_policy().map(|it| it.1));
            before == after && networks_of(old) == networks_of(new)
        }
    }
}

/// Returns each address in `externalIPs` of a Service with each of its ports.
fn external_sockets(object: Option<&Resource>) -> BTreeSet<(&String, (&str, i32))> {
    let Some(Resource::Service(service)) = object else {
        return BTreeSet::new();
    };
    let sockets = service.spec.iter().flat_map(|spec| {
        let addresses = spec.external_ips.iter().flatten();
        addresses.flat_map(move |address| ports_of(spec).map(move |it| (address, it)))
    });
    sockets.collect()
}

fn ports_of(spec: &ServiceSpec) -> impl Iterator<Item = (&str, i32)> {
    let ports = spec.ports.iter().flatten();
    ports.map(|it| (it.protocol.as_deref().unwrap_or("TCP"), it.port))
}

/// Returns whether an object is a Service with a load balancer or with `externalIPs`.
pub(crate) fn wants_external_address(object: &Resource) -> bool {
    Exposure::of(object).is_some() || !external_sockets(Some(object)).is_empty()
}

/// Returns whether the traces reach a Service at an external address, before (0) or after (1)
/// the change.
pub(crate) fn has_external_address(id: &ObjectRef, fronts: &[Front], world: usize) -> bool {
    let name = format!("{}/{}", id.namespace, id.name);
    let mut own = fronts.iter().filter(|it| it.id.service == name);
    own.any(|it| it.id.way == Way::ExternalAddress && it.vips[world].iter().any(Option::is_some))
}

/// Returns whether an object is a Service for clients outside the cluster.
fn is_exposed(object: &Resource) -> bool {
    let Resource::Service(service) = object else {
        return false;
    };
    service.spec.as_ref().is_some_and(|spec| {
        has_node_ports(spec) || spec.external_ips.iter().flatten().next().is_some()
    })
}

/// The clients and ports of a Service of the type `LoadBalancer`.
struct Exposure<'a> {
    /// Empty for all clients.
    ranges: Vec<&'a str>,
    ports: BTreeSet<(&'a str, i32)>,
    /// The fields and annotations with which a provider may choose a private or a public address.
    options: Vec<(&'a str, &'a String)>,
}

impl<'a> Exposure<'a> {
    fn of(object: &'a Resource) -> Option<Self> {
        let Resource::Service(service) = object else {
            return None;
        };
        let spec = service.spec.as_ref();
        let spec = spec.filter(|it| it.type_.as_deref() == Some("LoadBalancer"))?;
        let written = written_source_ranges(service).into_iter();
        let ranges = Vec::from_iter(written.map(|(_, text)| text.trim()));
        let annotations = service.metadata.annotations.iter().flatten();
        let annotations = annotations
            .map(|it| (it.0.as_str(), it.1))
            .filter(|(key, _)| {
                let key = key.to_lowercase();
                PROVIDER_WORDS.iter().any(|it| key.contains(it)) && !key.ends_with("-source-ranges")
            });
        let class = spec.load_balancer_class.iter().map(|it| ("class", it));
        let address = spec.load_balancer_ip.iter().map(|it| ("address", it));
        Some(Self {
            options: annotations.chain(class).chain(address).collect(),
            ranges,
            ports: ports_of(spec).collect(),
        })
    }

    fn contains(&self, other: &Self) -> bool {
        let admits = |range: &&str| {
            let own = self.ranges.iter().filter_map(|it| it.parse::<IpNet>().ok());
            let is_inside = |it: IpNet| own.into_iter().any(|own| own.contains(&it));
            self.ranges.contains(range) || range.parse().is_ok_and(is_inside)
        };
        let has_clients = !other.ranges.is_empty() && other.ranges.iter().all(admits);
        (self.ranges.is_empty() || has_clients) && self.ports.is_superset(&other.ports)
    }
}

/// Parts of the annotations that providers of load balancers read.
const PROVIDER_WORDS: [&str; 9] = [
    "load-balancer",
    "loadbalancer",
    "internal",
    "pool",
    "lb-",
    "lbipam",
    "service.beta.kubernetes.io/",
    "service.kubernetes.io/",
    "networking.gke.io/",
];
