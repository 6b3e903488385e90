//! Decides which lines, and which of their pairs, a [`Selection`] asks for.
//!
//! A *line* has the recorded connections between two *ends*, such as workloads. Its *pairs* have
//! their pods and addresses. A *folded* line stands for any port or any address.
//!
//! A name such as `shop/web` covers a whole end of a line. A name such as `shop/web-0`, or an
//! address, only covers some of its pairs.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use rustc_hash::FxHashSet;
use weft_requests::internal::Recorded;
use weft_schema::internal::domain_name::Pattern;

use super::lines::{Key, Line, Pair, Side};
use super::peers::Peers;
use crate::connections::{End, EndKind, Outcome, Selection, Transport, Verdict};

pub(super) struct Filter<'a> {
    /// A line or a pair must meet all of them.
    conditions: Vec<Condition<'a>>,
    selection: &'a Selection,
    /// In milliseconds since the Unix epoch.
    since_ms: u64,
}

struct Condition<'a> {
    /// An end must have one of these names, or be one of `workloads`.
    names: Vec<Wanted<'a>>,
    workloads: FxHashSet<Arc<End>>,
    /// True for the sender and for the receiver, if that end may have the name.
    ends: [bool; 2],
}

#[derive(Clone, Copy)]
pub(super) enum Wanted<'a> {
    /// An empty name stands for the ports that belong to no pod.
    Namespace(&'a str),
    /// A workload or a pod in a namespace. The whole text may also be a port or a domain name.
    Named {
        namespace: &'a str,
        name: &'a str,
        text: &'a str,
    },
    Nodes,
    Node(&'a str),
    Outside,
    Network(IpNet),
}

/// How much of a line is selected.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Extent {
    Nothing,
    /// The pairs decide.
    Pairs,
    Whole,
}

impl<'a> Filter<'a> {
    pub(super) fn new(selection: &'a Selection, peers: &Peers, now_ms: u64) -> Filter<'a> {
        let namespace = selection.namespace.as_deref();
        let read = |text: &'a Option<String>| Some(Wanted::read(text.as_deref()?, namespace));
        let conditions = [
            (namespace.map(Wanted::Namespace), [true, true]),
            (read(&selection.around), [true, true]),
            (read(&selection.from), [true, false]),
            (read(&selection.to), [false, true]),
        ];
        let single = conditions.into_iter().filter_map(|(name, ends)| {
            Some(Condition {
                names: vec![name?],
                workloads: FxHashSet::default(),
                ends,
            })
        });
        let others = selection.conditions.iter().map(|it| Condition {
            names: it
                .names
                .iter()
                .map(|it| Wanted::read(it, namespace))
                .collect(),
            workloads: it
                .selected
                .iter()
                .filter_map(|it| peers.group_of(it).cloned())
                .collect(),
            ends: it.ends,
        });
        Filter {
            conditions: single.chain(others).collect(),
            selection,
            since_ms: now_ms.saturating_sub(selection.within_ms.unwrap_or(u64::MAX)),
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = Wanted<'a>> {
        self.conditions
            .iter()
            .flat_map(|it| it.names.iter().copied())
    }

    /// Returns whether any connection of a line is selected.
    pub(super) fn takes(&self, key: &Key, line: &Line) -> bool {
        let outcomes = &self.selection.outcomes;
        let is_plain = key.verdict == Verdict::Allowed && line.would_deny.is_none();
        (!is_plain || outcomes.is_empty() || outcomes.contains(&Outcome::Allowed))
            && self.may_take(key, line)
    }

    /// Like [`Filter::takes`], as if a staged policy would deny each allowed line.
    pub(super) fn may_take(&self, key: &Key, line: &Line) -> bool {
        self.fits_besides_ends(key, line)
            && match self.extent(key, line) {
                Extent::Nothing => false,
                Extent::Pairs => self.pairs(key, line).next().is_some(),
                Extent::Whole => true,
            }
    }

    /// Returns whether a line is not selected, but may have folded a selected address or name.
    pub(super) fn may_hide(&self, key: &Key, line: &Line) -> bool {
        let is_folded = matches!(key.to.kind, EndKind::Outside | EndKind::Any);
        let may_meet = |it: &Condition<'_>| {
            let [from, to] = it.ends;
            let is_whole = |end| it.extent(end, line) == Extent::Whole;
            let sends = |pair: &Pair| it.covers(&key.from, &pair.from, line);
            from && (is_whole(&key.from) || line.pairs.iter().any(sends))
                || to && (is_whole(&key.to) || it.names.iter().any(|it| it.may_be_outside()))
        };
        is_folded
            && key.to.address.is_none()
            && self.fits_besides_ends(key, line)
            && self.conditions.iter().all(may_meet)
            && !self.may_take(key, line)
    }

    fn fits_besides_ends(&self, key: &Key, line: &Line) -> bool {
        let is_denied = key.verdict == Verdict::Denied;
        (line.first_ms).is_some_and(|first_ms| self.fits(key, [first_ms, line.last_ms], is_denied))
    }

    /// Returns whether a line of requests is selected, apart from its ends. It is denied if the
    /// proxy has denied it.
    pub(super) fn takes_request(&self, key: &Key, first_ms: u64, line: &Recorded) -> bool {
        self.selection.outcomes != [Outcome::WouldBeDenied]
            && self.fits(key, [first_ms, line.last_ms], line.is_denied)
    }

    fn fits(&self, key: &Key, [first_ms, last_ms]: [u64; 2], is_denied: bool) -> bool {
        let wanted = self.selection;
        let fits = |it: &Outcome| (*it == Outcome::Denied) == is_denied;
        // A folded line may have any port or protocol.
        let has_port = |it: &u16| {
            key.port
                .map_or(key.protocol != Some(Transport::Icmp), |own| own == *it)
        };
        let has_protocol = |it: &Transport| key.protocol.is_none_or(|own| own == *it);
        wanted.until_ms.is_none_or(|it| first_ms <= it)
            && last_ms >= self.since_ms
            && (!wanted.is_denied_only || is_denied)
            && is_among(&wanted.outcomes, fits)
            && is_among(&wanted.ports, has_port)
            && is_among(&wanted.protocols, has_protocol)
    }

    /// Returns whether the Services of a line may belong to a selected one, with any verdict and in
    /// any replica.
    pub(super) fn takes_services(&self, key: &Key, line: &Line) -> bool {
        !line.services.is_empty()
            && line.balanced_ms >= self.since_ms
            && self.extent(key, line) != Extent::Nothing
    }

    /// Considers only the ends of a line.
    pub(super) fn extent(&self, key: &Key, line: &Line) -> Extent {
        let extents = self.conditions.iter().map(|condition| {
            let ends = [&key.from, &key.to].into_iter().zip(condition.ends);
            let extents = ends
                .filter(|it| it.1)
                .map(|it| condition.extent(it.0, line));
            extents.max().unwrap_or(Extent::Nothing)
        });
        let of_nodes = (!self.selection.nodes.is_empty()).then_some(Extent::Pairs);
        extents.chain(of_nodes).min().unwrap_or(Extent::Whole)
    }

    /// Returns the selected pairs of a line.
    pub(super) fn pairs<'l>(&self, key: &Key, line: &'l Line) -> impl Iterator<Item = &'l Pair> {
        line.pairs.iter().filter(move |pair| {
            let meets = |condition: &Condition<'_>| {
                let ends = [(&key.from, &pair.from), (&key.to, &pair.to)].into_iter();
                let mut ends = ends.zip(condition.ends).filter(|it| it.1);
                ends.any(|((end, side), _)| condition.covers(end, side, line))
            };
            let is_on = |node: &String| {
                let mut peers = [&pair.from.peer, &pair.to.peer].into_iter().flatten();
                pair.node.as_str() == node || peers.any(|it| it.node.as_deref() == Some(node))
            };
            pair.last_ms >= self.since_ms
                && is_among(&self.selection.nodes, is_on)
                && self.conditions.iter().all(meets)
        })
    }
}

/// Returns whether a list of wanted values has one that fits. An empty list accepts everything.
fn is_among<T>(wanted: &[T], fits: impl Fn(&T) -> bool) -> bool {
    wanted.is_empty() || wanted.iter().any(fits)
}

impl Condition<'_> {
    fn extent(&self, end: &End, line: &Line) -> Extent {
        let extents = self.names.iter().map(|it| it.extent(end, line));
        let labelled = self.workloads.contains(end).then_some(Extent::Whole);
        extents.chain(labelled).max().unwrap_or(Extent::Nothing)
    }

    fn covers(&self, end: &End, side: &Side, line: &Line) -> bool {
        self.workloads.contains(end) || self.names.iter().any(|it| it.covers(end, side, line))
    }
}

impl<'a> Wanted<'a> {
    fn read(text: &'a str, namespace: Option<&'a str>) -> Wanted<'a> {
        if let Ok(network) = text
            .parse()
            .or_else(|_| text.parse::<IpAddr>().map(IpNet::from))
        {
            return Wanted::Network(network);
        }
        let (namespace, name) = match (text, text.split_once('/')) {
            ("nodes", _) => return Wanted::Nodes,
            ("outside", _) => return Wanted::Outside,
            (_, Some(("node", node))) => return Wanted::Node(node),
            (_, Some(("", port))) if !port.is_empty() => {
                return Wanted::Named {
                    namespace: "",
                    name: port,
                    text: port,
                };
            }
            (_, Some((namespace, "" | "*"))) => return Wanted::Namespace(namespace),
            (_, Some(parts)) => parts,
            (_, None) => (namespace.unwrap_or("default"), text),
        };
        Wanted::Named {
            namespace,
            name,
            text,
        }
    }

    /// Returns whether it is an address, a network or a domain name.
    fn may_be_outside(self) -> bool {
        match self {
            Wanted::Named { text, .. } => Pattern::parse(text).is_some(),
            other => matches!(other, Wanted::Network(_)),
        }
    }

    fn extent(self, end: &End, line: &Line) -> Extent {
        let (is_whole, has_members) = match (self, end.kind) {
            (Wanted::Namespace(name), EndKind::Workload | EndKind::Port) => {
                (end.namespace == name, false)
            }
            (
                Wanted::Named {
                    namespace, name, ..
                },
                EndKind::Workload,
            ) => {
                let is_inside = end.namespace == namespace;
                (is_inside && end.name == name, is_inside)
            }
            (Wanted::Named { text, .. }, EndKind::Port) => (end.name == text, false),
            (Wanted::Named { text, .. }, EndKind::Outside) => {
                let pattern = Pattern::parse(text);
                let is_resolved = line.domains.iter().any(|name| {
                    **name == *text || Pattern::matching(name).any(|it| Some(it) == pattern)
                });
                (end.address.is_some() && is_resolved, false)
            }
            (Wanted::Nodes, EndKind::Node) | (Wanted::Outside, EndKind::Outside) => (true, false),
            (Wanted::Node(_), EndKind::Node) => (false, true),
            (Wanted::Network(network), _) => match end.address {
                Some(address) => (network.contains(&address), false),
                None => (false, true),
            },
            _ => (false, false),
        };
        match (is_whole, has_members) {
            (true, _) => Extent::Whole,
            (_, true) => Extent::Pairs,
            _ => Extent::Nothing,
        }
    }

    fn covers(self, end: &End, side: &Side, line: &Line) -> bool {
        match (self.extent(end, line), self) {
            (Extent::Pairs, Wanted::Named { name, .. } | Wanted::Node(name)) => {
                side.peer.as_ref().is_some_and(|it| *it.member() == *name)
            }
            (Extent::Pairs, Wanted::Network(network)) => {
                side.address.is_some_and(|it| network.contains(&it))
            }
            (extent, _) => extent == Extent::Whole,
        }
    }
}
