//! Which packets the policies of the manifests let through: a simple model that reads them as
//! written, and judges one packet at a time.
//!
//! ```text
//!   a packet passes if it may leave its sender and may reach its receiver
//!     ├─ administrators' policies, by priority: the first rule that matches decides, or passes on
//!     ├─ the rules of Cilium's policies that deny, and then those that allow
//!     ├─ NetworkPolicies that select the pod: one rule has to match, or else an HTTP rule
//!     ├─ baseline policies, like the first ones
//!     └─ the packet passes, unless one of Cilium's policies isolates the pod
//! ```
//!
//! Must not: share code with weft, so that it shares no error with it.

mod cilium;
mod http;

use std::{collections::BTreeMap, net::IpAddr};

use serde_json::{Value, json};

#[doc(hidden)]
pub use self::http::{Request, Verdict};
use crate::{probe::Probe, responder::Transport};

/// Labels of an object.
pub type Labels = BTreeMap<String, String>;

/// A pod, as far as policies see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// Its namespace. Empty for an address that no pod has, which only networks match.
    pub namespace: String,
    /// The labels of the namespace, `kubernetes.io/metadata.name` included.
    pub namespace_labels: Labels,
    /// The pod's own labels.
    pub labels: Labels,
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// Names of its container ports, each with protocol and number.
    pub named_ports: Vec<(String, Transport, u16)>,
}

/// Returns whether a packet passes. `policies`: the objects as JSON.
#[must_use]
pub fn passes(
    policies: &[Value],
    from: &Subject,
    to: &Subject,
    probe: Probe,
    is_ipv4: bool,
) -> bool {
    !verdicts(policies, from, to, probe, is_ipv4).contains(&Verdict::Denied)
}

/// Returns the verdicts of the sender's egress policies, and of the receiver's ingress policies.
#[doc(hidden)]
#[must_use]
pub fn verdicts(
    policies: &[Value],
    from: &Subject,
    to: &Subject,
    probe: Probe,
    is_ipv4: bool,
) -> [Verdict; 2] {
    let packet = |subject, peer| Packet {
        subject,
        peer,
        to,
        probe,
        is_ipv4,
    };
    [
        packet(from, to).verdict(policies, "egress"),
        packet(to, from).verdict(policies, "ingress"),
    ]
}

/// Returns whether a packet passes that a Service returns to its sender. NetworkPolicies and those
/// of Cilium allow it if they select the pod.
#[doc(hidden)]
#[must_use]
pub fn passes_to_itself(policies: &[Value], pod: &Subject, probe: Probe, is_ipv4: bool) -> bool {
    let open = |policy: &Value| {
        let mut policy = policy.clone();
        if policy["kind"] == "NetworkPolicy" {
            policy["spec"]["ingress"] = json!([{}]);
            policy["spec"]["egress"] = json!([{}]);
        }
        cilium::open(&mut policy);
        policy
    };
    let policies: Vec<Value> = policies.iter().map(open).collect();
    passes(&policies, pod, pod, probe, is_ipv4)
}

struct Packet<'a> {
    subject: &'a Subject,
    peer: &'a Subject,
    to: &'a Subject,
    probe: Probe,
    is_ipv4: bool,
}

impl Packet<'_> {
    fn verdict(&self, policies: &[Value], direction: &str) -> Verdict {
        let by_tier = |tier| {
            let action = self.first_rule(policies, tier, direction)?;
            (action != "Pass").then(|| Verdict::plain(action != "Deny"))
        };
        let by_users = || {
            let by_namespace = self.by_namespace(policies, direction);
            let is_isolated = by_namespace.is_some() || cilium::isolates(self, policies, direction);
            match (
                cilium::by_rules(self, policies, direction, is_isolated),
                by_namespace,
            ) {
                (Some(verdict), Some(true)) => Some(verdict.lifted()),
                (verdict, is_allowed) => verdict.or(is_allowed.map(Verdict::plain)),
            }
        };
        by_tier("Admin")
            .or_else(by_users)
            .or_else(|| by_tier("Baseline"))
            .unwrap_or_else(|| Verdict::plain(!cilium::isolates(self, policies, direction)))
    }

    /// The action of the first rule of a tier that matches.
    fn first_rule(&self, policies: &[Value], tier: &str, direction: &str) -> Option<String> {
        let is_it = |policy: &&Value| {
            let is_of_tier = match policy["kind"].as_str() {
                Some("ClusterNetworkPolicy") => policy["spec"]["tier"] == tier,
                Some("AdminNetworkPolicy") => tier == "Admin",
                Some("BaselineAdminNetworkPolicy") => tier == "Baseline",
                _ => false,
            };
            is_of_tier && self.is_peer(&policy["spec"]["subject"], self.subject)
        };
        let mut policies: Vec<&Value> = policies.iter().filter(is_it).collect();
        policies.sort_by_key(|policy| policy["spec"]["priority"].as_i64());
        let rules = policies
            .iter()
            .flat_map(|policy| list(&policy["spec"][direction]));
        // The older kinds have `ports`.
        let mut matching = rules.filter(|rule| {
            self.matches(rule, direction, "protocols") && self.matches(rule, direction, "ports")
        });
        Some(matching.next()?["action"].as_str()?.to_owned())
    }

    /// What the NetworkPolicies say; `None` if none selects the pod.
    fn by_namespace(&self, policies: &[Value], direction: &str) -> Option<bool> {
        let applies = |policy: &&Value| {
            let types = list(&policy["spec"]["policyTypes"]);
            policy["kind"] == "NetworkPolicy"
                && policy["metadata"]["namespace"] == *self.subject.namespace
                && selects(&policy["spec"]["podSelector"], &self.subject.labels)
                && types.iter().any(|it| {
                    it.as_str()
                        .is_some_and(|it| it.eq_ignore_ascii_case(direction))
                })
        };
        let applying: Vec<&Value> = policies.iter().filter(applies).collect();
        let mut rules = applying
            .iter()
            .flat_map(|policy| list(&policy["spec"][direction]));
        (!applying.is_empty()).then(|| rules.any(|rule| self.matches(rule, direction, "ports")))
    }

    fn matches(&self, rule: &Value, direction: &str, ports: &str) -> bool {
        let peers = &rule[if direction == "ingress" { "from" } else { "to" }];
        let is_peer = list(peers).iter().any(|peer| self.is_peer(peer, self.peer));
        let is_port = list(&rule[ports]).iter().any(|port| self.is_port(port));
        (list(peers).is_empty() || is_peer) && (list(&rule[ports]).is_empty() || is_port)
    }

    fn is_peer(&self, peer: &Value, pod: &Subject) -> bool {
        if pod.namespace.is_empty() && peer.get("ipBlock").or(peer.get("networks")).is_none() {
            return false;
        }
        if let Some(pods) = peer.get("pods") {
            return selects(&pods["namespaceSelector"], &pod.namespace_labels)
                && selects(&pods["podSelector"], &pod.labels);
        }
        if let Some(namespaces) = peer.get("namespaces") {
            return selects(namespaces, &pod.namespace_labels);
        }
        if peer.get("nodes").or(peer.get("domainNames")).is_some() {
            return false;
        }
        let blocks = match peer.get("ipBlock") {
            Some(block) => vec![block.clone()],
            None => list(&peer["networks"])
                .iter()
                .map(|cidr| json!({"cidr": cidr}))
                .collect(),
        };
        if !blocks.is_empty() {
            let mut addresses = pod
                .addresses
                .iter()
                .filter(|it| it.is_ipv4() == self.is_ipv4);
            let is_in = |cidr: &Value, address: &IpAddr| {
                let network: Option<ipnet::IpNet> = cidr.as_str().and_then(|it| it.parse().ok());
                network.is_some_and(|network| network.contains(address))
            };
            return addresses.any(|address| {
                blocks.iter().any(|block| {
                    let mut except = list(&block["except"]).iter();
                    is_in(&block["cidr"], address) && !except.any(|it| is_in(it, address))
                })
            });
        }
        let is_namespace = match peer.get("namespaceSelector") {
            Some(selector) => selects(selector, &pod.namespace_labels),
            None => pod.namespace == self.subject.namespace,
        };
        is_namespace
            && peer
                .get("podSelector")
                .is_none_or(|it| selects(it, &pod.labels))
    }

    fn is_port(&self, port: &Value) -> bool {
        let (protocol, transport, number) = match self.probe {
            Probe::Tcp(number) => ("TCP", Transport::Tcp, number),
            Probe::Udp(number) => ("UDP", Transport::Udp, number),
            Probe::Icmp => return false,
        };
        let names = [
            &port["port"],
            &port["destinationNamedPort"],
            &port["namedPort"],
        ];
        if let Some(name) = names.into_iter().find_map(Value::as_str) {
            let mut declared = self.to.named_ports.iter();
            let has = port["protocol"].as_str().is_none_or(|it| it == protocol);
            return has && declared.any(|it| *it == (name.to_owned(), transport, number));
        }
        // One of four forms, each with its protocol, first and last port.
        let numbers = ["tcp", "udp", "sctp"].into_iter().find_map(|it| {
            let port = &port.get(it)?["destinationPort"];
            let range = &port["range"];
            Some((
                it.to_uppercase(),
                [&port["number"], &range["start"]],
                &range["end"],
            ))
        });
        let (of, first, last) = numbers.unwrap_or_else(|| {
            let numbers = port
                .get("portNumber")
                .or(port.get("portRange"))
                .unwrap_or(port);
            let protocol = numbers["protocol"].as_str().unwrap_or("TCP");
            let last = [&numbers["endPort"], &numbers["end"]];
            let last = last.into_iter().find(|it| !it.is_null());
            (
                protocol.to_owned(),
                [&numbers["port"], &numbers["start"]],
                last.unwrap_or(&Value::Null),
            )
        });
        let first = first.into_iter().find_map(Value::as_i64);
        let last = last.as_i64().or(first);
        let is_within = |(first, last)| (first..=last).contains(&i64::from(number));
        of == protocol && first.zip(last).is_none_or(is_within)
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn selects(selector: &Value, labels: &Labels) -> bool {
    let mut wanted = selector["matchLabels"].as_object().into_iter().flatten();
    wanted.all(|(key, value)| labels.get(key).map(String::as_str) == value.as_str())
        && list(&selector["matchExpressions"])
            .iter()
            .all(|expression| {
                let value = expression["key"].as_str().and_then(|key| labels.get(key));
                let is_listed = list(&expression["values"])
                    .iter()
                    .any(|it| it.as_str() == value.map(String::as_str));
                match expression["operator"].as_str() {
                    Some("In") => is_listed,
                    Some("NotIn") => !is_listed,
                    Some("Exists") => value.is_some(),
                    _ => value.is_none(),
                }
            })
}
