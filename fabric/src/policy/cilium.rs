//! The model's part for Cilium's kinds, as Cilium's documentation describes them. Policies must be
//! valid, and name no other objects.
//!
//! Cilium gives each end one set of labels. In a [`Subject`], these labels stand for the rest:
//!
//! | label | meaning |
//! | --- | --- |
//! | `io.cilium.k8s.policy.serviceaccount` | the service account of a pod |
//! | `reserved:host`, `reserved:remote-node` | an end without a namespace that is a node |
//! | `reserved:unknown` | one with an address of the pods' networks. Any other is the world |

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::{Value, json};

use super::{Labels, Packet, Subject, Verdict, list, selects};
use crate::{probe::Probe, responder::Transport};

/// Returns the verdict of the rules that match a packet. `None` if none does.
pub(super) fn by_rules(
    packet: &Packet<'_>,
    policies: &[Value],
    direction: &str,
    is_isolated: bool,
) -> Option<Verdict> {
    let matching = |name: &str| {
        let rules = applying(packet, policies).flat_map(|(namespace, spec)| {
            let rules = list(&spec[name]).iter();
            rules.filter(move |rule| matches(packet, namespace, rule))
        });
        Vec::from_iter(rules)
    };
    if !matching(&format!("{direction}Deny")).is_empty() {
        return Some(Verdict::Denied);
    }
    let rules = matching(direction).into_iter();
    let lists = Vec::from_iter(rules.flat_map(|it| http_entries(packet, it)));
    let mut entries = lists.concat();
    // Cilium's engine adds this entry, although its documentation says otherwise.
    entries.extend((!is_isolated && !entries.is_empty()).then(|| json!({})));
    let filtered = Verdict::Filtered(entries);
    match lists.iter().any(|it| it.is_empty()) {
        true => Some(filtered.lifted()),
        false => (!lists.is_empty()).then_some(filtered),
    }
}

/// Returns `rules.http` of each element of `toPorts` that has the packet's port. An empty list
/// allows the packet without a filter, and is the only one of a rule without `toPorts`.
fn http_entries<'a>(packet: &Packet<'_>, rule: &'a Value) -> Vec<&'a [Value]> {
    let has_port = |it: &&Value| list(&it["ports"]).iter().any(|it| is_port(packet, it));
    match list(&rule["toPorts"]) {
        [] => vec![&[]],
        all => Vec::from_iter((all.iter().filter(has_port)).map(|it| list(&it["rules"]["http"]))),
    }
}

pub(super) fn isolates(packet: &Packet<'_>, policies: &[Value], direction: &str) -> bool {
    applying(packet, policies).any(|(_, spec)| {
        has_rules(spec, direction) && spec["enableDefaultDeny"][direction] != false
    })
}

/// Makes a policy allow everything, in the directions in which it has rules.
pub(super) fn open(policy: &mut Value) {
    let mut all = Vec::from_iter(specs(policy).cloned());
    for spec in &mut all {
        for (direction, peers) in [("ingress", "fromEntities"), ("egress", "toEntities")] {
            if has_rules(spec, direction) {
                spec[direction] = json!([{peers: ["all"]}]);
                spec[format!("{direction}Deny")] = Value::Null;
            }
        }
    }
    if !all.is_empty() {
        (policy["spec"], policy["specs"]) = (Value::Null, all.into());
    }
}

fn has_rules(spec: &Value, direction: &str) -> bool {
    let lists = [&spec[direction], &spec[format!("{direction}Deny")]];
    lists.iter().any(|it| !list(it).is_empty())
}

fn specs(policy: &Value) -> impl Iterator<Item = &Value> {
    let kind = policy["kind"].as_str().unwrap_or_default();
    let all = list(&policy["specs"]).iter().chain([&policy["spec"]]);
    all.filter(move |it| kind.starts_with("Cilium") && !it.is_null())
}

/// Returns the specifications that select the packet's pod, each with its policy's namespace.
fn applying<'a>(
    packet: &Packet<'_>,
    policies: &'a [Value],
) -> impl Iterator<Item = (Option<&'a str>, &'a Value)> {
    let pod = packet.subject;
    policies.iter().flat_map(move |policy| {
        let namespace = policy["metadata"]["namespace"].as_str();
        let is_in = namespace.is_none_or(|it| it == pod.namespace);
        let own = specs(policy).filter(move |it| is_in && is_pod(&it["endpointSelector"], pod));
        own.map(move |spec| (namespace, spec))
    })
}

fn matches(packet: &Packet<'_>, namespace: Option<&str>, rule: &Value) -> bool {
    let mut peers = ["Endpoints", "Entities", "CIDR", "CIDRSet"].into_iter();
    let peers = peers.find_map(|kind| {
        let entries = rule.get(format!("from{kind}"));
        Some((kind, entries.or(rule.get(format!("to{kind}")))?))
    });
    let is_peer = peers.map(|(kind, entries)| {
        let mut entries = list(entries).iter();
        entries.any(|entry| is_peer(packet, namespace, kind, entry))
    });
    let ports = list(&rule["toPorts"])
        .iter()
        .flat_map(|it| list(&it["ports"]));
    let ports = ports.map(|it| is_port(packet, it));
    let types = list(&rule["icmps"])
        .iter()
        .flat_map(|it| list(&it["fields"]));
    let is_port = (ports.chain(types.map(|it| is_type(packet, it)))).reduce(|a, b| a || b);
    // A rule needs at least one of the two.
    is_peer.or(is_port).is_some() && is_peer != Some(false) && is_port != Some(false)
}

fn is_peer(packet: &Packet<'_>, namespace: Option<&str>, kind: &str, entry: &Value) -> bool {
    let peer = packet.peer;
    let is_world = peer.namespace.is_empty() && peer.labels.is_empty();
    let has = |network: &Value| {
        let text = network.as_str().unwrap_or_default();
        let single = text.parse::<IpAddr>().map(IpNet::from);
        let mut own = peer
            .addresses
            .iter()
            .filter(|it| it.is_ipv4() == packet.is_ipv4);
        (single.or_else(|_| text.parse())).is_ok_and(|it| own.any(|own| it.contains(own)))
    };
    match (kind, entry.as_str().unwrap_or_default()) {
        ("Endpoints", _) => {
            let text = entry.to_string();
            let names_namespaces = text.contains(NAMESPACE) || text.contains(OF_NAMESPACE);
            is_pod(entry, peer)
                && (names_namespaces || namespace.is_none_or(|it| it == peer.namespace))
        }
        ("Entities", "all") => true,
        ("Entities", "cluster") => !is_world,
        ("Entities", "world") => is_world,
        ("Entities", "world-ipv4") => is_world && packet.is_ipv4,
        ("Entities", "world-ipv6") => is_world && !packet.is_ipv4,
        ("Entities", name) => peer.labels.contains_key(&format!("reserved:{name}")),
        ("CIDR", _) => is_world && has(entry),
        _ => is_world && has(&entry["cidr"]) && !list(&entry["except"]).iter().any(has),
    }
}

fn is_pod(selector: &Value, pod: &Subject) -> bool {
    let mut labels = Labels::from([(ACCOUNT.to_owned(), "default".to_owned())]);
    labels.extend(pod.labels.clone());
    labels.insert(NAMESPACE.to_owned(), pod.namespace.clone());
    for (key, value) in &pod.namespace_labels {
        labels.insert(format!("{OF_NAMESPACE}{key}"), value.clone());
    }
    for (key, value) in labels.clone() {
        labels.extend(["k8s", "any"].map(|source| (format!("{source}:{key}"), value.clone())));
    }
    !pod.namespace.is_empty() && selects(selector, &labels)
}

fn is_port(packet: &Packet<'_>, port: &Value) -> bool {
    let (protocol, transport, number) = match packet.probe {
        Probe::Tcp(number) => ("TCP", Transport::Tcp, number),
        Probe::Udp(number) => ("UDP", Transport::Udp, number),
        Probe::Icmp => return false,
    };
    let text = port["port"].as_str().unwrap_or_default();
    let is_number = match text.parse::<u64>() {
        Ok(0) => true,
        Ok(first) => (first..=port["endPort"].as_u64().unwrap_or(first)).contains(&number.into()),
        Err(_) => (packet.to.named_ports).contains(&(text.to_lowercase(), transport, number)),
    };
    is_number && ["ANY", protocol].contains(&port["protocol"].as_str().unwrap_or("ANY"))
}

/// Probes are echo requests.
fn is_type(packet: &Packet<'_>, field: &Value) -> bool {
    let echo = if packet.is_ipv4 { 8 } else { 128 };
    packet.probe == Probe::Icmp
        && (field["family"] != "IPv6") == packet.is_ipv4
        && [json!(echo), json!("EchoRequest")].contains(&field["type"])
}

const NAMESPACE: &str = "io.kubernetes.pod.namespace";
const OF_NAMESPACE: &str = "io.cilium.k8s.namespace.labels.";
const ACCOUNT: &str = "io.cilium.k8s.policy.serviceaccount";
