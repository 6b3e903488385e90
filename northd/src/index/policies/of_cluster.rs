//! Parses the cluster-wide policies that administrators write into a [`Spec`]. These are
//! ClusterNetworkPolicy and its predecessors, AdminNetworkPolicy and BaselineAdminNetworkPolicy.
//!
//! Such a policy has a *subject*, which selects the pods that it applies to, and an ordered list of
//! rules for each direction. It arrives as untyped JSON. The subject and each rule are deserialized
//! separately, so that one error does not invalidate the whole policy. Every error is reported and
//! fails closed, as the API of these kinds requires for unknown parts of a rule:
//!
//! | invalid part | effect |
//! | --- | --- |
//! | a rule that allows | the rule matches nothing |
//! | any other rule | the rule denies everything |
//! | subject, tier or priority | only denying rules are kept, for all pods that may be meant |
//! | an unknown list in `spec` | each direction without rules denies everything |

mod written;

use ipnet::IpNet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector as Written;
use serde::Deserialize as _;
use serde_json::Value;
use weft_schema::internal::domain_name::Pattern;

use self::written::{WrittenPeer, WrittenPort, WrittenProtocol, WrittenRule, WrittenSelector};
use super::rules::{STEPS, steps_of};
use super::spec::{Action, Peer, Port, Rank, Reading, Rule, Spec};
use crate::diagnostic::Diagnostic;
use crate::index::objects::document::part;
use crate::index::objects::id::{PolicyId, PolicyKind};
use crate::index::objects::object::ClusterPolicy;
use crate::index::objects::protocol::Protocol;
use crate::index::workloads::labels::{LabelSelector, PodSelector};

/// Parses a policy. Each returned problem names an invalid field, and what happens because of it.
pub(super) fn read(id: &PolicyId, policy: &ClusterPolicy) -> (Spec, Vec<Diagnostic>) {
    let mut reading = Reading {
        id,
        problems: Vec::new(),
    };
    let written = &policy.spec;
    let rank = reading.rank(policy.kind, written);
    let subject = part(written, "subject");
    let pods = reading.parse("spec.subject", subject);
    let pods = pods.and_then(|subject| reading.pods("spec.subject", &subject));
    let pods = pods.unwrap_or_else(|| possible_subject(subject));
    let only_denies = !reading.problems.is_empty();
    reading.add_consequence(
        0,
        &format!("only its rules with Deny apply, to the pods {pods}"),
    );
    let has_lost_rules = reading.has_unknown_list(written);
    let [ingress, egress] = [("ingress", "from"), ("egress", "to")].map(|direction| {
        let mut rules = reading.rules_in_order(direction, rank, part(written, direction.0));
        rules.retain(|rule| !only_denies || rule.action == Action::Deny);
        if has_lost_rules && rules.is_empty() {
            rules.push(denies_everything());
        }
        (!rules.is_empty()).then_some(rules)
    });
    let spec = Spec {
        pods,
        rank,
        ingress,
        egress,
    };
    (spec, reading.problems)
}

/// Returns a selector for all pods that an invalid subject may have meant. It keeps the subject's
/// valid conditions and ignores the others.
fn possible_subject(subject: &Value) -> PodSelector {
    let valid = |written: &Value| {
        LabelSelector::valid_part(&Written::deserialize(written).unwrap_or_default())
    };
    match (part(subject, "namespaces"), part(subject, "pods")) {
        (namespaces, Value::Null) => {
            PodSelector::across(valid(namespaces), LabelSelector::default())
        }
        (Value::Null, pods) => PodSelector::across(
            valid(part(pods, "namespaceSelector")),
            valid(part(pods, "podSelector")),
        ),
        _ => PodSelector::all(),
    }
}

impl Reading<'_> {
    /// Reads tier and priority. Invalid values are reported, and replaced by valid ones.
    fn rank(&mut self, kind: PolicyKind, spec: &Value) -> Rank {
        let tier = part(spec, "tier").as_str().unwrap_or_default();
        if kind == PolicyKind::Cluster && !["Admin", "Baseline"].contains(&tier) {
            let message = format!("\"{tier}\" is unknown; write Admin or Baseline");
            self.refuse("spec.tier", message);
        }
        let written = part(spec, "priority");
        let priority = u16::deserialize(written).ok();
        if !written.is_null() && priority.is_none_or(|it| it > PRIORITY_MAX) {
            let message = format!("{written} is invalid; write a number from 0 to {PRIORITY_MAX}");
            self.refuse("spec.priority", message);
        }
        Rank::OfCluster {
            is_baseline: kind == PolicyKind::Baseline
                || kind == PolicyKind::Cluster && tier.eq_ignore_ascii_case("Baseline"),
            priority: priority.unwrap_or(0).min(PRIORITY_MAX),
        }
    }

    /// Reports unknown fields of `spec`. Returns whether one of them is a list, which may be a
    /// misspelt `ingress` or `egress` with rules that deny.
    fn has_unknown_list(&mut self, spec: &Value) -> bool {
        let mut has_list = false;
        for (name, value) in spec.as_object().into_iter().flatten() {
            if !["tier", "priority", "subject", "ingress", "egress"].contains(&name.as_str()) {
                let effect = match value.is_array() {
                    true => "each direction without rules denies everything",
                    false => "it is ignored",
                };
                let message = format!("is unknown, so {effect}; correct or remove it");
                self.refuse(format!("spec.{name}"), message);
                has_list |= value.is_array();
            }
        }
        has_list
    }

    /// Reads the rules of one direction. `side` is the field with the peers: `from` or `to`.
    fn rules_in_order(
        &mut self,
        (direction, side): (&str, &str),
        rank: Rank,
        written: &Value,
    ) -> Vec<Rule> {
        let field = format!("spec.{direction}");
        if !written.is_array() && !written.is_null() {
            let message = "is not a list, so it denies everything; write a list of rules";
            self.refuse(field, message);
            return vec![denies_everything()];
        }
        let rules = written.as_array().into_iter().flatten().enumerate();
        let rules = rules
            .map(|(at, rule)| self.rule_or_closed(&format!("{field}[{at}]"), side, rank, rule));
        let rules: Vec<Rule> = rules.collect();
        if steps_of(&rules).any(|step| step >= STEPS) {
            let message = format!(
                "changes the action {STEPS} times or more, so the last rules deny everything; divide the policy, or put rules with the same action together"
            );
            self.refuse(field, message);
        }
        rules
    }

    /// Reads a rule. If it has any error, returns a replacement that fails closed.
    fn rule_or_closed(&mut self, field: &str, side: &str, rank: Rank, written: &Value) -> Rule {
        let before = self.problems.len();
        let rule = self.parse(field, written);
        let rule = rule.and_then(|rule| self.rule(field, side, &rule));
        if let Some(message) = rule
            .as_ref()
            .and_then(|it| misplaced_domains(it, side, rank))
        {
            self.refuse(format!("{field}.{side}"), message);
        }
        if let Some(rule) = rule.filter(|_| self.problems.len() == before) {
            return rule;
        }
        if part(written, "action").as_str().and_then(action) == Some(Action::Allow) {
            self.add_consequence(before, "the rule allows nothing");
            return Rule {
                peers: Some(Vec::new()),
                ..Rule::default()
            };
        }
        self.add_consequence(before, "the rule denies everything");
        denies_everything()
    }

    /// Reports a problem if more than one of several mutually exclusive fields is set.
    fn check_exclusive(&mut self, field: &str, are_written: &[bool]) {
        if are_written.iter().filter(|it| **it).count() > 1 {
            let message = "has fields that exclude each other; write an entry for each";
            self.refuse(field, message);
        }
    }

    /// Reads the pod selector of a subject or a peer.
    fn pods(&mut self, field: &str, peer: &WrittenPeer) -> Option<PodSelector> {
        match (&peer.namespaces, &peer.pods) {
            (Some(namespaces), None) => {
                let namespaces =
                    self.selector(&namespaces.into(), &format!("{field}.namespaces"))?;
                Some(PodSelector::across(namespaces, LabelSelector::default()))
            }
            (None, Some(pods)) => {
                let mut read = |written: &WrittenSelector, name: &str| {
                    self.selector(&written.into(), &format!("{field}.pods.{name}"))
                };
                let namespaces = read(&pods.namespace_selector, "namespaceSelector")?;
                let pods = read(&pods.pod_selector, "podSelector")?;
                Some(PodSelector::across(namespaces, pods))
            }
            _ => {
                let message = "needs either namespaces or pods; write one of them";
                self.reject(field, message)
            }
        }
    }

    fn rule(&mut self, field: &str, side: &str, rule: &WrittenRule) -> Option<Rule> {
        let Some(action) = action(&rule.action) else {
            let message = format!("\"{}\" is unknown; write Accept, Deny or Pass", rule.action);
            return self.reject(format!("{field}.action"), message);
        };
        if rule.peers.is_empty() {
            let message = "is empty; write at least one peer";
            self.refuse(format!("{field}.{side}"), message);
        }
        let mut peers = Vec::new();
        for (number, peer) in rule.peers.iter().enumerate() {
            self.peers(&format!("{field}.{side}[{number}]"), peer, &mut peers);
        }
        let mut ports = Vec::new();
        for (number, port) in rule.protocols.iter().enumerate() {
            ports.extend(self.protocol(&format!("{field}.protocols[{number}]"), port));
        }
        for (number, port) in rule.ports.iter().enumerate() {
            ports.extend(self.numbered(&format!("{field}.ports[{number}]"), port));
        }
        let has_ports = !rule.protocols.is_empty() || !rule.ports.is_empty();
        Some(Rule {
            action,
            peers: Some(peers),
            ports: has_ports.then_some(ports),
            ..Rule::default()
        })
    }

    /// Appends the peers of one entry of `from` or `to`. An entry can list several networks.
    fn peers(&mut self, field: &str, peer: &WrittenPeer, peers: &mut Vec<Peer>) {
        let names_pods = peer.namespaces.is_some() || peer.pods.is_some();
        let names_domains = !peer.domain_names.is_empty();
        let (names_nodes, names_networks) = (peer.nodes.is_some(), !peer.networks.is_empty());
        let kinds = [names_pods, names_nodes, names_networks, names_domains];
        self.check_exclusive(field, &kinds);
        if names_domains {
            let patterns = peer
                .domain_names
                .iter()
                .filter_map(|it| self.domain(field, it));
            return peers.extend(patterns.map(Peer::Domain));
        }
        if let Some(nodes) = &peer.nodes {
            let nodes = self.selector(&nodes.into(), &format!("{field}.nodes"));
            return peers.extend(nodes.map(Peer::Nodes));
        }
        if !names_networks {
            return peers.extend(self.pods(field, peer).map(Peer::Pods));
        }
        for network in &peer.networks {
            match network.parse::<IpNet>() {
                Ok(network) => peers.push(Peer::Block(network.trunc(), Vec::new())),
                Err(_) => {
                    let message = format!(
                        "\"{network}\" is not a network; write one such as 198.51.100.0/24"
                    );
                    self.refuse(format!("{field}.networks"), message);
                }
            }
        }
    }

    fn domain(&mut self, field: &str, written: &str) -> Option<Pattern> {
        let pattern = Pattern::parse(written);
        if pattern.is_none() {
            let message = format!(
                "\"{written}\" is not a domain name; write one such as example.com or *.example.com"
            );
            self.refuse(format!("{field}.domainNames"), message);
        }
        pattern
    }

    /// Reads an entry of `protocols`, the list of ports in a ClusterNetworkPolicy.
    fn protocol(&mut self, field: &str, port: &WrittenProtocol) -> Option<Port> {
        let [tcp, udp, sctp] = [&port.tcp, &port.udp, &port.sctp].map(Option::is_some);
        let is_named = port.destination_named_port.is_some();
        self.check_exclusive(field, &[tcp, udp, sctp, is_named]);
        if let Some(name) = &port.destination_named_port {
            return Some(Port::Named(None, name.clone()));
        }
        let protocols = [
            (Protocol::Tcp, &port.tcp),
            (Protocol::Udp, &port.udp),
            (Protocol::Sctp, &port.sctp),
        ];
        let mut written = protocols
            .into_iter()
            .filter_map(|(protocol, numbers)| Some((protocol, numbers.as_ref()?)));
        let Some((protocol, numbers)) = written.next() else {
            let message = "is none of tcp, udp, sctp and destinationNamedPort; write one of them";
            return self.reject(field, message);
        };
        let Some(port) = &numbers.destination_port else {
            return Some(Port::All(protocol));
        };
        let range = port.range.as_ref();
        self.check_exclusive(field, &[port.number.is_some(), range.is_some()]);
        let first = port.number.or(range.and_then(|range| range.start));
        let last = range.map_or(port.number, |range| range.end);
        self.range(field, protocol, first, last)
    }

    /// Reads an entry of `ports`, the list of ports in the two older kinds.
    fn numbered(&mut self, field: &str, port: &WrittenPort) -> Option<Port> {
        let [number, range] = [&port.port_number, &port.port_range].map(Option::is_some);
        self.check_exclusive(field, &[number, range, port.named_port.is_some()]);
        if let Some(name) = &port.named_port {
            return Some(Port::Named(None, name.clone()));
        }
        let written = port.port_number.as_ref().or(port.port_range.as_ref());
        let protocol = written.and_then(|it| Protocol::read(it.protocol.as_deref()));
        let Some((written, protocol)) = written.zip(protocol) else {
            let message = "is none of portNumber, portRange and namedPort, or has an unknown protocol; write one of them";
            return self.reject(field, message);
        };
        let first = written.port.or(written.start);
        self.range(field, protocol, first, written.port.or(written.end))
    }

    fn range(
        &mut self,
        field: &str,
        protocol: Protocol,
        first: Option<i32>,
        last: Option<i32>,
    ) -> Option<Port> {
        let message = "needs numbers from 1 to 65535, the lower one first";
        Port::range(protocol, first, last).or_else(|| self.reject(field, message))
    }
}

/// Returns a message if a rule has domain names where NPEP-133 does not define them.
fn misplaced_domains(rule: &Rule, side: &str, rank: Rank) -> Option<&'static str> {
    rule.domains().next()?;
    if side != "to" || rule.action != Action::Allow {
        Some("has domainNames, which only egress rules with Accept can have; name networks instead")
    } else if matches!(rank, Rank::OfCluster { is_baseline, .. } if is_baseline) {
        Some("has domainNames, which a baseline policy cannot have; use the tier Admin")
    } else if rule.names_ports() {
        Some("has domainNames, whose hosts have no named ports; write port numbers")
    } else {
        None
    }
}

fn action(written: &str) -> Option<Action> {
    match written {
        "Accept" | "Allow" => Some(Action::Allow),
        "Deny" => Some(Action::Deny),
        "Pass" => Some(Action::Pass),
        _ => None,
    }
}

fn denies_everything() -> Rule {
    Rule {
        action: Action::Deny,
        ..Rule::default()
    }
}

/// Largest `spec.priority` that the API allows. A policy with this number is evaluated last.
const PRIORITY_MAX: u16 = 1000;
