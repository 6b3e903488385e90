//! [`Spec`], the validated form of every kind of policy, and the parser for NetworkPolicies.
//!
//! A policy selects pods, and has rules for the packets that these receive (ingress) and send
//! (egress). A rule matches a packet by its *peer*, the other end of the connection, and by its
//! destination port. Selectors are not resolved here, so a `Spec` does not depend on pods.
//!
//! Parsing never fails. An invalid peer, port or rule is reported and left out. Rules of a
//! NetworkPolicy only allow, so the policy then allows less, and still isolates its pods.

mod flows;
pub(super) mod requests;

use std::collections::BTreeSet;
use std::sync::Arc;

use ipnet::IpNet;
use k8s_openapi::api::networking::v1 as networking;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector as Written;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde::de::DeserializeOwned;
use serde_json::Value;
use weft_schema::internal::cilium::Class;
use weft_schema::internal::domain_name::Pattern;

pub(super) use self::flows::{PORT_FLOWS, RULE_FLOWS};
use self::requests::Requests;
use crate::diagnostic::Diagnostic;
use crate::index::objects::document;
use crate::index::objects::id::PolicyId;
use crate::index::objects::protocol::{Protocol, port_number};
use crate::index::settings::overlap;
use crate::index::workloads::labels::{LabelSelector, PodSelector};

/// A parsed policy of any kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Spec {
    /// The pods that the policy applies to.
    pub(super) pods: PodSelector,
    pub(super) rank: Rank,
    /// Rules for packets to these pods. `None` if the policy does not restrict this direction. A
    /// NetworkPolicy with an empty list denies all such packets.
    pub(super) ingress: Option<Vec<Rule>>,
    /// Rules for packets from these pods, with the same meaning of `None` and an empty list.
    pub(super) egress: Option<Vec<Rule>>,
}

/// The place of a policy in the order of evaluation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rank {
    /// A NetworkPolicy. These have no order among themselves: a packet of a selected pod is allowed
    /// if any of them allows it, and denied otherwise.
    Namespaced,
    /// A cluster-wide policy of an administrator. Its first matching rule decides. If none matches,
    /// the next policy is evaluated.
    OfCluster {
        /// True if the policy is evaluated after all NetworkPolicies, false if before them.
        is_baseline: bool,
        /// Order among the policies of the same tier. Lower numbers are evaluated first.
        priority: u16,
    },
    /// A part of one of Cilium's policies. Its denials beat the rules of all such policies and of
    /// NetworkPolicies, and its other rules add up with theirs.
    Cilium {
        /// Its place in `specs`. `None` for `spec`.
        position: Option<u32>,
        /// For ingress and egress: true if it denies what no rule allows, provided that it limits
        /// this direction.
        isolates: [bool; 2],
    },
}

/// The effect of a rule on the packets that it matches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    #[default]
    Allow,
    Deny,
    /// Skips the remaining rules of this tier. The next tier decides.
    Pass,
    /// Denies, unless another rule allows. It replaces a rule that weft cannot enforce.
    Refuse,
}

/// A rule. It matches a packet to or from any of `peers` that is addressed to any of `ports`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rule {
    pub(super) action: Action,
    /// `None` matches every address. An empty list matches none.
    pub(super) peers: Option<Vec<Peer>>,
    /// `None` matches every IP packet. An empty list matches none.
    pub(super) ports: Option<Vec<Port>>,
    /// Its place in its list, in one of Cilium's policies. 0 in the other kinds.
    pub(super) position: u32,
    /// For [`Action::Refuse`]: the names of the DNS queries that pass nevertheless.
    pub(super) queries: Box<[Pattern]>,
    /// For [`Action::Refuse`]: the HTTP requests that pass nevertheless.
    pub(super) requests: Option<Arc<Requests>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Peer {
    Pods(PodSelector),
    /// A network, and the subnets that are excluded from it.
    Block(IpNet, Vec<IpNet>),
    /// All addresses of the nodes with matching labels.
    Nodes(LabelSelector),
    /// The addresses that the sender has resolved a matching name to.
    Domain(Pattern),
    /// All addresses of some classes.
    Class(Classes),
    /// Those addresses of a `Block` or of `Nodes` that have one of some classes.
    Within(Classes, Box<Peer>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Classes {
    Only(Class),
    /// All but the world.
    Cluster,
}

impl Peer {
    pub(super) fn of_class(self, class: Class) -> Self {
        Self::Within(Classes::Only(class), Box::new(self))
    }

    /// Returns it without its condition on the class.
    pub(super) fn addresses(&self) -> &Self {
        match self {
            Self::Within(_, inner) => inner,
            other => other,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Port {
    /// All packets of a protocol.
    All(Protocol),
    /// The first and the last port number, inclusive. They are equal for a single port.
    Range(Protocol, u16, u16),
    /// A port name, which the receiving pod resolves to a number. `None` is any protocol.
    Named(Option<Protocol>, String),
    /// A type of ICMP, for IPv4 (`true`) or IPv6. `None` is any type.
    Icmp(bool, Option<u8>),
}

impl Spec {
    /// Returns the rules of both directions.
    pub(super) fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.ingress.iter().chain(&self.egress).flatten()
    }

    /// Returns all pod selectors that the policy's ACLs need. This includes "all pods" if a rule
    /// has a named port and its receivers may be any pods: it has no peers, or is an egress rule
    /// with networks.
    pub(super) fn selectors(&self) -> BTreeSet<PodSelector> {
        let peers = self.rules().flat_map(|rule| rule.peers.iter().flatten());
        let peers = peers.filter_map(|peer| match peer {
            Peer::Pods(selector) => Some(selector.clone()),
            _ => None,
        });
        let mut selectors: BTreeSet<PodSelector> = peers.collect();
        selectors.insert(self.pods.clone());
        let mut egress = self.egress.iter().flatten();
        if egress.any(|rule| rule.names_ports() && rule.names_blocks())
            || self
                .rules()
                .any(|it| it.names_ports() && it.peers.is_none())
        {
            selectors.insert(PodSelector::all());
        }
        selectors
    }

    /// Returns the selectors of the pods in which port names may have to be resolved. For
    /// simplicity, these are all selectors if any rule has a named port.
    pub(super) fn named_port_selectors(&self) -> BTreeSet<PodSelector> {
        match self.rules().any(Rule::names_ports) {
            true => self.selectors(),
            false => BTreeSet::new(),
        }
    }

    /// Returns whether it has a written rule about HTTP requests.
    pub(super) fn names_requests(&self) -> bool {
        (self.rules()).any(|it| matches!(it.requests.as_deref(), Some(Requests::Written(_))))
    }

    /// Returns whether northd has derived it from the HTTP rules of policies.
    pub(super) fn is_planned(&self) -> bool {
        let first = self.rules().next().and_then(|it| it.requests.as_deref());
        matches!(first, Some(Requests::Planned(_)))
    }

    /// Returns whether any rule has nodes as a peer.
    pub(super) fn names_nodes(&self) -> bool {
        let mut peers = self.rules().flat_map(|rule| rule.peers.iter().flatten());
        peers.any(|peer| matches!(peer.addresses(), Peer::Nodes(_)))
    }

    /// Returns whether any peer depends on the classes of addresses.
    pub(super) fn names_classes(&self) -> bool {
        let mut peers = self.rules().flat_map(|rule| rule.peers.iter().flatten());
        matches!(self.rank, Rank::Cilium { .. }) && peers.any(|it| !matches!(it, Peer::Pods(_)))
    }

    /// Returns whether any rule has a domain name as a peer.
    pub(super) fn names_domains(&self) -> bool {
        self.rules().any(|rule| rule.domains().next().is_some())
    }
}

impl Rule {
    /// Returns the domain names among the peers.
    pub(super) fn domains(&self) -> impl Iterator<Item = &Pattern> {
        self.peers.iter().flatten().filter_map(|peer| match peer {
            Peer::Domain(pattern) => Some(pattern),
            _ => None,
        })
    }

    /// Replaces domain names with the world, for a rule that drops. No ACL can drop the packets to
    /// a name, so the ports close for all addresses that it may have.
    pub(super) fn widen_domains(&mut self) {
        if self.domains().next().is_some() {
            self.peers = Some(vec![Peer::Class(Classes::Only(Class::World))]);
        }
    }

    /// Adds all pods to the peers of an egress rule that has the whole cluster and a named port.
    /// Only pods have named ports, and the receiver resolves them.
    pub(super) fn add_pods_for_named_ports(&mut self) {
        let (names_ports, all) = (self.names_ports(), || Peer::Pods(PodSelector::all()));
        if let Some(peers) = self.peers.as_mut().filter(|_| names_ports)
            && peers.contains(&Peer::Class(Classes::Cluster))
            && !peers.contains(&all())
        {
            peers.push(all());
        }
    }

    /// Returns whether any peer of the rule is a network.
    pub(super) fn names_blocks(&self) -> bool {
        let mut peers = self.peers.iter().flatten();
        peers.any(|peer| matches!(peer, Peer::Block(..)))
    }

    /// Returns whether the rule has a named port.
    pub(super) fn names_ports(&self) -> bool {
        let mut ports = self.ports.iter().flatten();
        ports.any(|port| matches!(port, Port::Named(..)))
    }
}

impl Port {
    /// Returns `None` unless both are port numbers, the lower one first.
    pub(super) fn range(protocol: Protocol, first: Option<i32>, last: Option<i32>) -> Option<Self> {
        let (first, last) = (port_number(first?)?, port_number(last?)?);
        (first <= last).then_some(Self::Range(protocol, first, last))
    }
}

/// Parses a NetworkPolicy. Each returned problem names a field that is invalid or too large.
///
/// If the policy's own pod selector is invalid, the policy allows nothing, and applies to all pods
/// that meet the selector's valid conditions.
pub(super) fn read(id: &PolicyId, policy: &networking::NetworkPolicy) -> (Spec, Vec<Diagnostic>) {
    let mut reading = Reading {
        id,
        problems: Vec::new(),
    };
    let (empty, all) = Default::default();
    let spec = policy.spec.as_ref().unwrap_or(&empty);
    let written = spec.pod_selector.as_ref().unwrap_or(&all);
    let selected = reading.selector(written, "spec.podSelector");
    let is_known = selected.is_some();
    let selected = selected.unwrap_or_else(|| LabelSelector::valid_part(written));
    let pods = PodSelector::within(&id.namespace, selected);
    if !is_known {
        reading.add_consequence(0, &format!("the policy allows nothing for the pods {pods}"));
    }
    let types = spec.policy_types.as_ref().filter(|types| !types.is_empty());
    let is_unknown = |kind: &str| !matches!(kind, "Ingress" | "Egress");
    for kind in types.into_iter().flatten() {
        if is_unknown(kind) {
            let message = format!(
                "\"{kind}\" is unknown, so both directions are limited; write Ingress or Egress"
            );
            reading.refuse("spec.policyTypes", message);
        }
    }
    let listed = || types.into_iter().flatten();
    let has = |kind: &str| listed().any(|it| it == kind || is_unknown(it));
    let limits_ingress = types.is_none() || has("Ingress");
    let has_egress_rules = spec.egress.as_ref().is_some_and(|it| !it.is_empty());
    let limits_egress = has("Egress") || types.is_none() && has_egress_rules;
    let ingress = spec.ingress.iter().flatten();
    let ingress = ingress.map(|rule| (rule.from.as_deref(), rule.ports.as_deref()));
    let egress = spec.egress.iter().flatten();
    let egress = egress.map(|rule| (rule.to.as_deref(), rule.ports.as_deref()));
    let mut ingress: Vec<Rule> = reading.rules(("ingress", "from"), ingress);
    let mut egress: Vec<Rule> = reading.rules(("egress", "to"), egress);
    if !is_known {
        ingress.clear();
        egress.clear();
    }
    let spec = Spec {
        pods,
        rank: Rank::Namespaced,
        ingress: limits_ingress.then_some(ingress),
        egress: limits_egress.then_some(egress),
    };
    (spec, reading.problems)
}

/// The state of parsing one policy: its name, and the problems found so far.
pub(super) struct Reading<'a> {
    pub(super) id: &'a PolicyId,
    pub(super) problems: Vec<Diagnostic>,
}

/// Peers and ports of an ingress or egress rule, as the API has them.
type Parts<'a> = (
    Option<&'a [networking::NetworkPolicyPeer]>,
    Option<&'a [networking::NetworkPolicyPort]>,
);

impl Reading<'_> {
    /// Reports a problem in `field`, a path such as `spec.ingress[0].from`.
    pub(super) fn refuse(&mut self, field: impl Into<String>, message: impl Into<String>) {
        self.problems
            .push(Diagnostic::new(self.id.reference(), field, message));
    }

    /// Like [`Reading::refuse`], and returns `None` in place of the field's value.
    pub(super) fn reject<T>(
        &mut self,
        field: impl Into<String>,
        message: impl Into<String>,
    ) -> Option<T> {
        self.refuse(field, message);
        None
    }

    /// Deserializes a part of the policy. On an error, reports the path below `field`.
    pub(super) fn parse<T: DeserializeOwned>(&mut self, field: &str, written: &Value) -> Option<T> {
        match document::parse(field, written) {
            Ok(parsed) => Some(parsed),
            Err((field, message)) => self.reject(field, message),
        }
    }

    /// Appends "; until then `effect`" to the message of each problem from index `first` on.
    pub(super) fn add_consequence(&mut self, first: usize, effect: &str) {
        for problem in self.problems.iter_mut().skip(first) {
            problem.message.extend(["; until then ", effect]);
        }
    }

    /// Reads the rules of one direction, and leaves out those that exceed a limit. `side` is the
    /// field with the peers: `from` or `to`.
    fn rules<'p>(
        &mut self,
        (direction, side): (&str, &str),
        rules: impl Iterator<Item = Parts<'p>>,
    ) -> Vec<Rule> {
        let mut read = Vec::new();
        for (number, (peers, ports)) in rules.enumerate() {
            let field = format!("spec.{direction}[{number}]");
            let count = peers.map_or(0, <[_]>::len);
            if count > PEERS_MAX {
                let message = format!(
                    "has {count} entries, so the rule allows nothing; write at most {PEERS_MAX}, and divide the rule"
                );
                self.refuse(format!("{field}.{side}"), message);
                continue;
            }
            // In the API, an empty list matches everything, like a missing one. A list that becomes
            // empty because its entries are invalid matches nothing. Collecting into a box drops
            // spare capacity.
            let peers = peers.filter(|peers| !peers.is_empty()).map(|peers| {
                let peers = peers.iter().enumerate();
                let peers = peers.map(|(at, peer)| (format!("{field}.{side}[{at}]"), peer));
                Box::<[_]>::from_iter(peers.filter_map(|(field, peer)| self.peer(&field, peer)))
                    .into()
            });
            let ports = ports.filter(|ports| !ports.is_empty()).map(|ports| {
                let ports = ports.iter().enumerate();
                let ports = ports.map(|(at, port)| (format!("{field}.ports[{at}]"), port));
                Box::<[_]>::from_iter(ports.filter_map(|(field, port)| self.port(&field, port)))
                    .into()
            });
            let action = Action::Allow;
            let rule = Rule {
                action,
                peers,
                ports,
                ..Rule::default()
            };
            match rule.flows() {
                ..=RULE_FLOWS => read.push(rule),
                flows => {
                    let message = format!(
                        "needs {flows} flows on a node, so the rule allows nothing; the limit is {RULE_FLOWS}: divide the rule, or write fewer exceptions"
                    );
                    self.refuse(field, message);
                }
            }
        }
        read.shrink_to_fit();
        read
    }

    pub(super) fn selector(&mut self, written: &Written, field: &str) -> Option<LabelSelector> {
        match LabelSelector::read(written) {
            Ok(selector) => Some(selector),
            Err((below, message)) => self.reject(format!("{field}.{below}"), message),
        }
    }

    fn peer(&mut self, field: &str, peer: &networking::NetworkPolicyPeer) -> Option<Peer> {
        if let Some(block) = &peer.ip_block {
            if peer.pod_selector.is_some() || peer.namespace_selector.is_some() {
                let message = "excludes selectors; write a peer for each";
                return self.reject(format!("{field}.ipBlock"), message);
            }
            return self.block(field, block);
        }
        let before = self.problems.len();
        let pods = peer.pod_selector.as_ref();
        let pods = pods.map(|it| self.selector(it, &format!("{field}.podSelector")));
        let namespaces = peer.namespace_selector.as_ref();
        let namespaces =
            namespaces.map(|it| self.selector(it, &format!("{field}.namespaceSelector")));
        self.add_consequence(before, "the peer matches nothing");
        match (namespaces, pods) {
            (None, None) => {
                let message = "is empty; write podSelector, namespaceSelector or ipBlock";
                self.reject(field, message)
            }
            (None, Some(pods)) => Some(PodSelector::within(&self.id.namespace, pods?)),
            (Some(namespaces), None) => {
                Some(PodSelector::across(namespaces?, LabelSelector::default()))
            }
            (Some(namespaces), Some(pods)) => Some(PodSelector::across(namespaces?, pods?)),
        }
        .map(Peer::Pods)
    }

    fn block(&mut self, field: &str, block: &networking::IPBlock) -> Option<Peer> {
        let parse = |text: &str| text.parse::<IpNet>().map(|network| network.trunc()).ok();
        let Some(cidr) = parse(&block.cidr) else {
            let message = format!(
                "\"{}\" is not a network; write one such as 198.51.100.0/24",
                block.cidr
            );
            return self.reject(format!("{field}.ipBlock.cidr"), message);
        };
        let count = block.except.as_ref().map_or(0, Vec::len);
        if count > EXCEPTIONS_MAX {
            let message = format!(
                "has {count} networks, so the whole block is ignored; write at most {EXCEPTIONS_MAX}, and divide the block"
            );
            return self.reject(format!("{field}.ipBlock.except"), message);
        }
        let mut except = Vec::new();
        for (number, text) in block.except.iter().flatten().enumerate() {
            let is_part = |it: &IpNet| overlap(it, &cidr) && it.prefix_len() > cidr.prefix_len();
            let Some(network) = parse(text).filter(is_part) else {
                let message = format!(
                    "\"{text}\" is not a part of {cidr}, so the whole block is ignored; correct or remove it"
                );
                return self.reject(format!("{field}.ipBlock.except[{number}]"), message);
            };
            except.push(network);
        }
        Some(Peer::Block(cidr, except))
    }

    fn port(&mut self, field: &str, port: &networking::NetworkPolicyPort) -> Option<Port> {
        let Some(protocol) = Protocol::read(port.protocol.as_deref()) else {
            let found = port.protocol.as_deref().unwrap_or_default();
            let message = format!("\"{found}\" is not a protocol; write TCP, UDP or SCTP");
            return self.reject(format!("{field}.protocol"), message);
        };
        let first = match (&port.port, port.end_port) {
            (None, None) => return Some(Port::All(protocol)),
            (Some(IntOrString::String(name)), None) => {
                return Some(Port::Named(Some(protocol), name.clone()));
            }
            (Some(IntOrString::Int(first)), _) => Some(*first),
            (_, Some(_)) => None,
        };
        let numbers = Port::range(protocol, first, port.end_port.or(first));
        let message = "port and endPort must be numbers from 1 to 65535, the lower one first";
        numbers.or_else(|| self.reject(field, message))
    }
}

/// Most peers in one rule. Each needs at least one flow, and the flows of an ACL are limited.
pub(super) const PEERS_MAX: usize = 4_000;
/// Most exceptions in one `ipBlock`. Each can need one flow for each bit of its prefix.
pub(super) const EXCEPTIONS_MAX: usize = 250;
