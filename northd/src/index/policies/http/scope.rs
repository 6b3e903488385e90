//! The connections that an HTTP rule matches, and those that two such rules both match.
//!
//! The overlap of two scopes is again a scope. So the ACL of several rules has the same form as
//! that of one rule: one group of pods, one list of peers, and one list of ports.
//!
//! Invariant: an overlap never has a connection that one of its two scopes lacks.

use std::collections::BTreeSet;
use std::fmt;

use ipnet::IpNet;
use weft_schema::internal::cilium::Class;
use weft_schema::internal::domain_name::Pattern;
use weft_schema::internal::http::Direction;

use crate::index::objects::protocol::Protocol;
use crate::index::policies::spec::requests::ANY_NUMBER;
use crate::index::policies::spec::{Action, Classes, Peer, Port, Rule};
use crate::index::workloads::labels::PodSelector;

/// A set of TCP connections.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scope {
    pub(super) direction: Direction,
    /// The pods that the rule applies to.
    pub(super) pods: PodSelector,
    /// `None` matches every address.
    pub(super) peers: Option<BTreeSet<Peer>>,
    pub(super) ports: BTreeSet<TcpPort>,
}

/// The ports with a number in a range, and with a name if there is one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TcpPort {
    name: Option<String>,
    numbers: (u16, u16),
}

/// The comparisons that may still be made. They limit the time for the rules of one namespace.
pub(super) struct Steps(pub(super) usize);

/// No comparison is left.
pub(super) struct Exhausted;

/// The result of [`Scope::and`].
#[derive(Default)]
pub(super) struct Overlap {
    /// `None` if no connection is known to be in both.
    pub(super) scope: Option<Scope>,
    /// True if further connections may be in both, which no ACL can match.
    pub(super) is_partial: bool,
}

/// The addresses that two peers share.
enum Shared {
    Nothing,
    Peer(Peer),
    /// It depends on DNS answers or on the addresses of nodes.
    Unknown,
}

impl Scope {
    pub(super) fn of(direction: Direction, pods: &PodSelector, rule: &Rule) -> Self {
        let ports = rule.ports.iter().flatten().filter_map(|port| {
            let (name, numbers) = match port {
                Port::All(_) => (None, ANY_NUMBER),
                Port::Range(_, first, last) => (None, (*first, *last)),
                Port::Named(_, name) => (Some(name.clone()), ANY_NUMBER),
                Port::Icmp(..) => return None,
            };
            Some(TcpPort { name, numbers })
        });
        Self {
            direction,
            pods: pods.clone(),
            peers: rule.peers.clone().map(BTreeSet::from_iter),
            ports: ports.collect(),
        }
    }

    /// Returns the connections that are in both scopes.
    pub(super) fn and(&self, other: &Self, steps: &mut Steps) -> Result<Overlap, Exhausted> {
        if self.direction != other.direction {
            return Ok(Overlap::default());
        }
        steps.take(self.pods.size(), other.pods.size())?;
        let Some(pods) = self.pods.and(&other.pods) else {
            return Ok(Overlap::default());
        };
        steps.take(self.ports.len(), other.ports.len())?;
        let ports = self.ports.iter();
        let ports = ports.flat_map(|one| other.ports.iter().filter_map(|other| one.and(other)));
        let ports = BTreeSet::from_iter(ports);
        if ports.is_empty() {
            return Ok(Overlap::default());
        }
        let (peers, is_partial) = match (&self.peers, &other.peers) {
            (Some(one), Some(other)) if one != other => {
                steps.take(size(one), size(other))?;
                let (peers, is_partial) = shared_peers(one, other);
                (Some(peers), is_partial)
            }
            (None, peers) | (peers, _) => {
                steps.take(peers.as_ref().map_or(1, BTreeSet::len), 1)?;
                (peers.clone(), false)
            }
        };
        let scope = peers
            .as_ref()
            .is_none_or(|it| !it.is_empty())
            .then_some(Self {
                direction: self.direction,
                pods,
                peers,
                ports,
            });
        Ok(Overlap { scope, is_partial })
    }

    /// Returns rules that together match these connections. Each comes with the range that the
    /// numbers of its named ports must be in.
    pub(super) fn rules(&self) -> impl Iterator<Item = ((u16, u16), Rule)> {
        let ranges = BTreeSet::from_iter(self.ports.iter().map(TcpPort::range_of_name));
        ranges.into_iter().map(|numbers| {
            let ports = self.ports.iter().filter(|it| it.range_of_name() == numbers);
            let mut rule = Rule {
                action: Action::Refuse,
                peers: self.peers.clone().map(Vec::from_iter),
                ports: Some(ports.map(TcpPort::port).collect()),
                ..Rule::default()
            };
            if self.direction == Direction::Egress {
                rule.add_pods_for_named_ports();
            }
            (numbers, rule)
        })
    }

    pub(super) fn names_ports(&self) -> bool {
        self.names().next().is_some()
    }

    /// Returns the names of its ports.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.ports.iter().filter_map(|it| it.name.as_deref())
    }

    /// Returns whether it has this port regardless of any name.
    pub(super) fn has_number(&self, number: u16) -> bool {
        let mut unnamed = self.ports.iter().filter(|it| it.name.is_none());
        unnamed.any(|it| (it.numbers.0..=it.numbers.1).contains(&number))
    }

    /// Returns the pods that give its port names their numbers.
    pub(super) fn receivers(&self) -> Vec<PodSelector> {
        let of_peer = |peer: &Peer| match peer {
            Peer::Pods(pods) => Some(pods.clone()),
            _ => None,
        };
        match (self.direction, &self.peers) {
            (Direction::Ingress, _) => vec![self.pods.clone()],
            (Direction::Egress, None) => vec![PodSelector::all()],
            (Direction::Egress, Some(peers)) => peers.iter().filter_map(of_peer).collect(),
        }
    }

    /// Returns the connections between its pods and its peers, to any port.
    pub(super) fn on_all_ports(&self) -> Self {
        let all = TcpPort {
            name: None,
            numbers: ANY_NUMBER,
        };
        Self {
            ports: [all].into(),
            ..self.clone()
        }
    }
}

impl TcpPort {
    /// Ports with different names count as different, although a pod may give both one number.
    /// `aliases.rs` reports that.
    fn and(&self, other: &Self) -> Option<Self> {
        let first = self.numbers.0.max(other.numbers.0);
        let last = self.numbers.1.min(other.numbers.1);
        let name = match (&self.name, &other.name) {
            (Some(one), Some(other)) if one != other => return None,
            (None, name) | (name, _) => name,
        };
        (first <= last).then(|| Self {
            name: name.clone(),
            numbers: (first, last),
        })
    }

    const fn range_of_name(&self) -> (u16, u16) {
        match self.name {
            Some(_) => self.numbers,
            None => ANY_NUMBER,
        }
    }

    fn port(&self) -> Port {
        match (&self.name, self.numbers) {
            (Some(name), _) => Port::Named(Some(Protocol::Tcp), name.clone()),
            (None, ANY_NUMBER) => Port::All(Protocol::Tcp),
            (None, (first, last)) => Port::Range(Protocol::Tcp, first, last),
        }
    }
}

/// Prints `80-80`, or `web:0-65535`. Tickets are derived from this text.
impl fmt::Display for TcpPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.iter().try_for_each(|it| write!(f, "{it}:"))?;
        write!(f, "{}-{}", self.numbers.0, self.numbers.1)
    }
}

impl Steps {
    /// Counts the comparison of each of `one` items with each of `other` items.
    pub(super) fn take(&mut self, one: usize, other: usize) -> Result<(), Exhausted> {
        let left = self.0.checked_sub(one.saturating_mul(other));
        self.0 = left.ok_or(Exhausted)?;
        Ok(())
    }
}

fn size(peers: &BTreeSet<Peer>) -> usize {
    let sizes = peers.iter().map(|peer| match peer.addresses() {
        Peer::Pods(pods) => pods.size(),
        Peer::Nodes(labels) => labels.size(),
        Peer::Block(_, except) => except.len().saturating_add(1),
        _ => 1,
    });
    sizes.sum()
}

/// Returns the peers that are in both lists, and whether the lists may share further addresses.
fn shared_peers(one: &BTreeSet<Peer>, other: &BTreeSet<Peer>) -> (BTreeSet<Peer>, bool) {
    let (mut all, mut unknown) = (BTreeSet::new(), Vec::new());
    for pair in one.iter().flat_map(|a| other.iter().map(move |b| [a, b])) {
        match shared(pair) {
            Shared::Nothing => {}
            Shared::Peer(peer) => _ = all.insert(peer),
            Shared::Unknown => unknown.push(pair),
        }
    }
    // If one list is a part of the other, it is the result. That keeps equal scopes equal.
    if let Some(narrower) = [one, other].into_iter().find(|it| it.is_subset(&all)) {
        return (narrower.clone(), false);
    }
    let is_partial = (unknown.iter()).any(|pair| pair.iter().all(|it| !all.contains(*it)));
    (all, is_partial)
}

fn shared([one, other]: [&Peer; 2]) -> Shared {
    let classes = match (classes_of(one), classes_of(other)) {
        (None, classes) | (classes, None) => classes,
        (Some(one), Some(other)) if one == other => Some(one),
        (Some(Classes::Cluster), Some(Classes::Only(class)))
        | (Some(Classes::Only(class)), Some(Classes::Cluster))
            if class != Class::World =>
        {
            Some(Classes::Only(class))
        }
        _ => return Shared::Nothing,
    };
    let addresses = match (one.addresses(), other.addresses()) {
        (Peer::Class(_), Peer::Class(_)) => classes.map(Peer::Class),
        (Peer::Class(_), peer) | (peer, Peer::Class(_)) => Some(peer.clone()),
        (Peer::Pods(one), Peer::Pods(other)) => one.and(other).map(Peer::Pods),
        // No network of these kinds matches a pod.
        (Peer::Pods(_), _) | (_, Peer::Pods(_)) => None,
        (Peer::Nodes(one), Peer::Nodes(other)) => one.and(other).map(Peer::Nodes),
        (Peer::Block(one, a), Peer::Block(other, b)) => shared_block([*one, *other], [a, b]),
        (Peer::Domain(wide), Peer::Domain(it)) | (Peer::Domain(it), Peer::Domain(wide))
            if covers(wide, it) =>
        {
            Some(Peer::Domain(it.clone()))
        }
        _ => return Shared::Unknown,
    };
    match (addresses, classes) {
        (None, _) => Shared::Nothing,
        (Some(peer @ (Peer::Block(..) | Peer::Nodes(_))), Some(classes)) => {
            Shared::Peer(Peer::Within(classes, Box::new(peer)))
        }
        (Some(peer), _) => Shared::Peer(peer),
    }
}

/// `None` if the peer's addresses may have any class.
const fn classes_of(peer: &Peer) -> Option<Classes> {
    match peer {
        Peer::Pods(_) => Some(Classes::Only(Class::Pod)),
        Peer::Domain(_) => Some(Classes::Only(Class::World)),
        Peer::Class(classes) | Peer::Within(classes, _) => Some(*classes),
        Peer::Block(..) | Peer::Nodes(_) => None,
    }
}

fn shared_block([one, other]: [IpNet; 2], except: [&Vec<IpNet>; 2]) -> Option<Peer> {
    let mut pairs = [(one, other), (other, one)].into_iter();
    let (_, narrow) = pairs.find(|(wide, narrow)| wide.contains(narrow))?;
    let except = BTreeSet::from_iter(except.into_iter().flatten().copied());
    let is_excepted = except.iter().any(|it| it.contains(&narrow));
    let except = except.into_iter().filter(|it| narrow.contains(it));
    (!is_excepted).then(|| Peer::Block(narrow, except.collect()))
}

/// Returns whether `wide` matches every name that `narrow` matches.
fn covers(wide: &Pattern, narrow: &Pattern) -> bool {
    wide == narrow || narrow.written() != "*" && wide.matches(&narrow.example())
}
