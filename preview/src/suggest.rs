//! `weft suggest`: a NetworkPolicy for each workload of a namespace, from its allowed connections.
//!
//! The *record* is the list of connections that the switches have seen, as in `weft connections`. A
//! *line* of it is *folded* if it stands for many ports or ends, and a *sweep* is a scan of ports
//! or addresses (`suggest/sweeps.rs`). Neither gets a rule. A connection that no narrow rule can
//! allow becomes a comment.
//!
//! Must not: allow more than the record shows, except for the cluster's DNS.

mod http;
mod selector;
mod sweeps;

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use k8s_openapi::api::core::v1::ServiceSpec;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use weft_inspect::internal::connections::{
    Connection, Connections, End, EndKind, Transport, Verdict,
};
use weft_inspect::internal::list;
use weft_inspect::internal::policy::{HttpPolicy, HttpRule, Peer, Policy, Rule, Selector, comment};
use weft_northd::{ObjectRef, internal::Resource};
use weft_requests::internal::Entry;

use self::http::Http;
use self::sweeps::Sweeps;
use crate::change;
use crate::cluster::{Cluster, Group, Origin, WorkloadId};
use crate::recorded::name;

/// The kind of policies to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suggestion<'a> {
    /// NetworkPolicies.
    Enforced,
    /// The same with the annotation of staged policies.
    Staged,
    /// NetworkPolicies, and CiliumNetworkPolicies for the ports with HTTP: those with recorded
    /// requests, and these. Without any, ports are guessed by their names.
    Http(&'a [u16]),
}

/// Returns the policies as YAML.
///
/// # Errors
/// A sentence for the user, if the namespace has no workloads, if a staged policy would replace an
/// enforced one, or if the cluster would ignore HTTP rules.
pub fn suggest(
    cluster: &Cluster,
    namespace: &str,
    record: &Connections,
    kind: Suggestion<'_>,
) -> Result<String, String> {
    let (lines, is_staged) = (&record.connections, kind == Suggestion::Staged);
    let http = match kind {
        Suggestion::Http(_) if !cluster.features.enforces_cilium => return Err(NOT_ENFORCED.into()),
        Suggestion::Http(ports) => Some(Http::new(record, ports)),
        Suggestion::Enforced | Suggestion::Staged => None,
    };
    let suggesting = Suggesting {
        cluster,
        http,
        sweeps: Sweeps::new(cluster, lines),
        dns_pods: dns_selector(cluster),
    };
    let to_dns = dns(cluster, &suggesting.dns_pods);
    let mut text = String::from_iter(record.coverage.with_length().iter().map(|it| comment(it)));
    let (mut names, mut documents) = (BTreeSet::new(), Vec::new());
    let mut with_http = BTreeSet::new();
    let groups = cluster.groups_in(namespace);
    for (id, group) in groups.filter(|it| it.1.examples().any(|pod| !pod.is_on_host)) {
        let mut notes = BTreeSet::new();
        let Some(selector) = selector::of(cluster, id, group, &mut notes) else {
            text += &comment(&format!(
                "No policy for {id}, because its pods have no labels."
            ));
            continue;
        };
        let [(ingress, http_rules), (mut egress, _)] =
            [false, true].map(|it| suggesting.rules((id, group), lines, it, &mut notes));
        egress.push(to_dns.clone());
        let unrecorded = group.unrecorded_ports(id, lines);
        if !unrecorded.is_empty() {
            let ports = list(unrecorded);
            notes.insert(format!(
                "The record may lack connections to {ports}; add their rules."
            ));
        }
        // The name of a policy has no dots.
        let plain = format!("recorded-{}", id.name.replace('.', "-"));
        let mut name = plain.clone();
        for number in 2.. {
            if names.insert(name.clone()) {
                break;
            }
            name = format!("{plain}-{number}");
        }
        let policy = Policy {
            namespace: namespace.to_owned(),
            name,
            is_staged,
            selector,
            ingress: Some(ingress),
            egress: Some(egress),
        };
        let notes = String::from_iter(notes.iter().take(NOTES_MAX).map(|it| comment(it)));
        // It comes first, because the NetworkPolicy that it replaces may still allow its ports.
        let mut first = String::new();
        if !http_rules.is_empty() {
            with_http.insert(policy.name.clone());
            let http = HttpPolicy {
                namespace: namespace.to_owned(),
                name: policy.name.clone(),
                selector: policy.selector.clone(),
                rules: http_rules,
            };
            first = format!("{http}---\n");
        }
        documents.push((policy.name.clone(), format!("---\n{notes}{first}{policy}")));
    }
    if documents.is_empty() {
        return Err(format!("Namespace {namespace} has no pods with labels."));
    }
    let enforced = cluster.objects.iter().filter(|(id, object)| {
        id.kind == "NetworkPolicy" && id.namespace == namespace && !change::is_staged(object)
    });
    let names = enforced.map(|it| &it.0.name);
    let (replaced, others): (Vec<_>, Vec<_>) =
        names.partition(|it| documents.iter().any(|own| own.0 == **it));
    if is_staged && !replaced.is_empty() {
        let replaced = list(replaced);
        return Err(format!(
            "Staged policies would replace enforced ones, and so open their pods: {replaced}. Leave --staged out, and use weft preview."
        ));
    }
    let of_cilium = cluster.objects.iter().filter(|(id, object)| {
        id.kind == "CiliumNetworkPolicy" && id.namespace == namespace && !change::is_staged(object)
    });
    let of_cilium = of_cilium.filter(|it| !with_http.contains(&it.0.name));
    let of_cilium = of_cilium.map(|it| it.0.to_string());
    let others = Vec::from_iter(others.into_iter().cloned().chain(of_cilium));
    if !with_http.is_empty() && cluster.origin == Origin::Manifests {
        text += &comment(
            "Without the setting ciliumPolicies=enforce, the ports with HTTP rules close.",
        );
    }
    if !others.is_empty() {
        let others = list(others);
        text += &comment(&format!(
            "These policies may allow more until you delete them: {others}."
        ));
    }
    text.extend(documents.into_iter().map(|it| it.1));
    Ok(text)
}

struct Suggesting<'a> {
    cluster: &'a Cluster,
    http: Option<Http<'a>>,
    sweeps: Sweeps,
    dns_pods: Selector,
}

impl Suggesting<'_> {
    /// Returns the plain rules and the HTTP rules of one direction. Peers with the same ports share
    /// a rule.
    fn rules(
        &self,
        (id, group): (&WorkloadId, &Group),
        lines: &[Connection],
        is_egress: bool,
        notes: &mut BTreeSet<String>,
    ) -> (Vec<Rule>, Vec<HttpRule>) {
        let mut filtered = BTreeMap::<(u16, Vec<Entry>), BTreeMap<_, _>>::new();
        let mut ports = BTreeMap::<(String, Vec<Peer>), BTreeSet<_>>::new();
        let mut refused = BTreeMap::<_, BTreeSet<_>>::new();
        let mut allowed = BTreeSet::new();
        for line in lines.iter().filter(|it| it.verdict == Verdict::Allowed) {
            let (own, other) = match is_egress {
                true => (&line.from, &line.to),
                false => (&line.to, &line.from),
            };
            // NetworkPolicies do not apply between a pod and its own node.
            if !names(own, id) || other.is_own_node() {
                continue;
            }
            let http = self.http.as_ref();
            let http = http.filter(|_| !is_egress && other.kind == EndKind::Workload);
            let rule = self.port(line).and_then(|port| {
                let peers = self.peers(other, is_egress, notes)?;
                let entries = http.map_or(Ok(None), |it| it.entries(line, group, notes))?;
                Ok((port, peers, entries))
            });
            match rule {
                Ok(((_, 53), ..)) if is_egress && self.is_dns(other) => {}
                Ok(((_, port), peers, Some(entries))) => {
                    allowed.insert((name(other), line.port_text()));
                    let clients = filtered.entry((port, entries)).or_default();
                    clients.insert(name(other), peers);
                }
                Ok((port, peers, None)) => {
                    allowed.insert((name(other), line.port_text()));
                    ports.entry((name(other), peers)).or_default().insert(port);
                }
                Err(reason) => {
                    let ports = refused.entry((name(other), reason)).or_default();
                    ports.insert(line.port_text());
                }
            }
        }
        // The line of another pod of the same workload may have earned the rule.
        refused.retain(|(other, _), ports| {
            ports.retain(|port| !allowed.contains(&(other.clone(), port.clone())));
            !ports.is_empty()
        });
        let side = if is_egress { "to" } else { "from" };
        notes.extend(refused.into_iter().map(|((other, reason), ports)| {
            format!(
                "Not allowed: {} {side} {other}, because {reason}.",
                list(ports)
            )
        }));
        let mut rules = BTreeMap::<_, (BTreeSet<String>, BTreeSet<Peer>)>::new();
        for ((name, peers), ports) in ports {
            let rule = rules.entry(ports).or_default();
            rule.0.insert(name);
            rule.1.extend(peers);
        }
        let rules = rules.into_iter().map(|(ports, (names, peers))| Rule {
            comment: list(names),
            peers: peers.into_iter().collect(),
            ports,
        });
        let filtered = filtered.into_iter().map(|((port, entries), clients)| {
            let peers = clients.values().flatten().filter_map(|it| match it {
                Peer::Pods(namespace, selector) => Some((namespace.clone(), selector.clone())),
                Peer::Network(..) => None,
            });
            HttpRule {
                comment: list(clients.keys()),
                peers: peers.collect(),
                port,
                entries,
            }
        });
        (rules.collect(), filtered.collect())
    }

    /// Returns the port of a line, or why no rule may allow it.
    fn port(&self, line: &Connection) -> Result<(Transport, u16), &'static str> {
        match (line.protocol, line.port) {
            (Some(Transport::Icmp), _) => Err("only a rule for all ports allows ICMP"),
            (Some(protocol), Some(port)) if !line.is_folded() => match self.sweeps.includes(line) {
                true => Err("it may be part of a sweep"),
                false => Ok((protocol, port)),
            },
            _ => Err("the record has folded many connections into one line"),
        }
    }

    /// Returns the peers that stand for an end, or why there are none.
    fn peers(
        &self,
        end: &End,
        is_receiver: bool,
        notes: &mut BTreeSet<String>,
    ) -> Result<Vec<Peer>, &'static str> {
        let config = &self.cluster.config;
        // The join networks have the addresses of the nodes' hosts within the pod network.
        let is_full = !self.cluster.features.is_policy_only;
        let hosts = config.hosts.iter().filter(|_| is_full);
        let join = hosts.flat_map(|it| &it.join_cidrs);
        let whole = |network: IpNet| Peer::Network(network, Vec::new());
        let peers = match (end.kind, end.address) {
            (EndKind::Workload, _) => {
                let mut groups = self.cluster.groups_in(&end.namespace);
                let (id, group) = groups
                    .find(|it| names(end, it.0))
                    .ok_or("that workload is gone")?;
                let selector = selector::of(self.cluster, id, group, notes);
                vec![Peer::Pods(
                    end.namespace.clone(),
                    selector.ok_or("its pods have no labels")?,
                )]
            }
            // Clients reach any node, and nodes come and go.
            (EndKind::Node, _) if !is_receiver && is_full => join.copied().map(whole).collect(),
            (EndKind::Node | EndKind::Outside, Some(address)) => vec![whole(address.into())],
            (EndKind::Node, None) => {
                let addresses = self.cluster.nodes().flat_map(|it| it.1).map(IpNet::from);
                let networks = IpNet::aggregate(&addresses.collect());
                networks
                    .into_iter()
                    .chain(join.copied())
                    .map(whole)
                    .collect()
            }
            (EndKind::Outside, None) => {
                let pods = config.cluster_cidrs.iter().chain(&config.namespace_cidrs);
                let inside = Vec::from_iter(pods.chain(join).copied());
                let outside = |family: &IpNet| {
                    let all = IpNet::new_assert(family.addr(), 0).trunc();
                    let except = inside.iter().copied().filter(|it| all.contains(it));
                    Peer::Network(all, except.collect())
                };
                config.cluster_cidrs.iter().map(outside).collect()
            }
            (EndKind::Port | EndKind::Any, _) => Vec::new(),
        };
        Some(peers)
            .filter(|it| !it.is_empty())
            .ok_or("no policy can name that end")
    }

    fn is_dns(&self, end: &End) -> bool {
        let (namespace, _) = &self.cluster.features.dns_service;
        let groups = self
            .cluster
            .groups_in(namespace)
            .filter(|it| names(end, it.0));
        let mut pods = groups.flat_map(|it| it.1.examples());
        pods.any(|pod| self.dns_pods.matches(&pod.labels))
    }
}

/// Returns whether an end of the record is this workload.
fn names(end: &End, id: &WorkloadId) -> bool {
    end.kind == EndKind::Workload
        && (&*end.namespace, &end.name) == (&*id.namespace, &id.name)
        && (end.owner.is_empty() || end.owner == id.kind)
}

/// Returns the rule for the pods behind the DNS Service. They may listen on another port than 53.
fn dns(cluster: &Cluster, selector: &Selector) -> Rule {
    let (namespace, _) = &cluster.features.dns_service;
    let ports = dns_service(cluster).and_then(|it| it.ports.as_ref());
    let port = ports.into_iter().flatten().find(|it| it.port == 53);
    let target = port.and_then(|it| match it.target_port.as_ref()? {
        IntOrString::Int(number) => u16::try_from(*number).ok(),
        IntOrString::String(name) => {
            let pods = cluster.groups_in(namespace).flat_map(|it| it.1.examples());
            let pods = pods.filter(|pod| selector.matches(&pod.labels));
            let mut ports = pods.flat_map(|pod| pod.ports.clone());
            Some(ports.find(|it| it.name.as_ref() == Some(name))?.number)
        }
    });
    let port = target.unwrap_or(53);
    Rule {
        comment: "the cluster's DNS".to_owned(),
        peers: vec![Peer::Pods(namespace.clone(), selector.clone())],
        ports: [(Transport::Tcp, port), (Transport::Udp, port)].into(),
    }
}

fn dns_selector(cluster: &Cluster) -> Selector {
    let own = dns_service(cluster).and_then(|it| it.selector.clone());
    let usual = || [("k8s-app".to_owned(), "kube-dns".to_owned())].into();
    Selector::like(&own.filter(|it| !it.is_empty()).unwrap_or_else(usual))
}

fn dns_service(cluster: &Cluster) -> Option<&ServiceSpec> {
    let (namespace, name) = &cluster.features.dns_service;
    match cluster.objects.get(&ObjectRef::service(namespace, name))? {
        Resource::Service(service) => service.spec.as_ref(),
        _ => None,
    }
}

const NOT_ENFORCED: &str =
    "This cluster does not enforce HTTP rules; set ciliumPolicies to enforce, or leave --http out.";
/// Most comments before one policy.
const NOTES_MAX: usize = 100;
