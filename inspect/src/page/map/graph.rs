//! From lines to the cards and arrows of a map, of which there are at most [`CARDS`] and
//! [`ARROWS`].
//!
//! If there are too many ends, those of other namespaces fold into their namespace. If there are
//! still too many, those with denials and those with the most neighbours keep their card, and the
//! others share one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::connections::{Connection, End, EndKind, Verdict};

pub(super) struct Graph<'a> {
    pub(super) cards: Vec<Card<'a>>,
    pub(super) arrows: Vec<Arrow<'a>>,
    /// The ends that share a card.
    pub(super) folded: Vec<End>,
    /// Number of arrows that are left out.
    pub(super) omitted: usize,
}

pub(super) struct Card<'a> {
    /// `None` if it stands for the folded ends.
    pub(super) end: Option<End>,
    /// Number of ends that it stands for.
    pub(super) ends: usize,
    /// True if the map is about it, or about its namespace.
    pub(super) is_subject: bool,
    pub(super) rows: Vec<Row<'a>>,
}

/// The connections that a card receives at one port, with one verdict.
pub(super) struct Row<'a> {
    /// Empty on the card of a namespace.
    pub(super) port: String,
    pub(super) verdict: Verdict,
    pub(super) lines: Vec<&'a Connection>,
}

pub(super) struct Arrow<'a> {
    /// The number of a card.
    pub(super) from: usize,
    /// The number of a card, and of its row.
    pub(super) to: (usize, usize),
    pub(super) verdict: Verdict,
    pub(super) lines: Vec<&'a Connection>,
}

/// A card before it has a number. The flag is true for a receiver that is no workload. It gets a
/// card apart from the sender of the same name, so that connections do not seem to return.
type Place = (Option<End>, bool);

impl<'a> Graph<'a> {
    /// `of` is a namespace or a workload, or empty if the ends are namespaces.
    pub(super) fn new(lines: &'a [Connection], of: &str) -> Graph<'a> {
        let namespace = of.split('/').next().unwrap_or_default();
        let is_subject = |end: &End| match of.contains('/') {
            true => end.to_string() == of,
            false => end.kind == EndKind::Workload && (of.is_empty() || end.namespace == of),
        };
        let places_by = |is_coarse: bool| {
            let place = |end, is_receiver| place(end, is_receiver, is_coarse.then_some(namespace));
            Vec::from_iter(
                lines
                    .iter()
                    .map(|it| [place(&it.from, false), place(&it.to, true)]),
            )
        };
        let mut places = places_by(false);
        if BTreeSet::from_iter(places.iter().flatten()).len() > CARDS {
            places = places_by(true);
        }
        let folded = fold(&mut places, lines, is_subject);
        let numbers = Vec::from_iter(BTreeSet::from_iter(places.iter().flatten()));
        let number = |place| numbers.binary_search(&place).unwrap_or(0);
        let ends = Vec::from_iter(places.iter().map(|[from, to]| [number(from), number(to)]));
        let mut cards = Vec::from_iter(numbers.iter().map(|(end, _)| Card {
            end: end.clone(),
            ends: if end.is_some() { 1 } else { folded.len() },
            is_subject: end.as_ref().is_some_and(is_subject),
            rows: Vec::new(),
        }));
        let mut arrows = Vec::new();
        for (to, card) in cards.iter_mut().enumerate() {
            let received = lines.iter().zip(&ends).filter(|(_, [_, it])| *it == to);
            let received = Vec::from_iter(received.map(|(line, [from, _])| (line, *from)));
            arrows.extend(card.receive(to, &received, !of.is_empty()));
        }
        // Within a namespace, allowed connections are the rule.
        let is_workload = |at: usize| cards.get(at).is_some_and(|it| it.is_single());
        arrows.retain(|it| {
            it.from != it.to.0 || it.verdict == Verdict::Denied || is_workload(it.from)
        });
        arrows.sort_by_key(|it| Reverse(it.verdict));
        let omitted = arrows.split_off(arrows.len().min(ARROWS)).len();
        Graph {
            cards,
            arrows,
            folded,
            omitted,
        }
    }
}

/// Returns the card of an end. With `only`, all ends outside that namespace fold.
fn place(end: &End, is_receiver: bool, only: Option<&str>) -> Place {
    let mut card = End::all(end.kind, &end.namespace);
    match (end.kind, end.domains.first()) {
        (EndKind::Workload | EndKind::Port, _) if only.is_none_or(|it| it == end.namespace) => {
            return (Some(end.clone()), false);
        }
        (EndKind::Workload | EndKind::Port, _) => return (Some(card), false),
        (EndKind::Outside, Some(domain)) if only.is_none() => card.name.clone_from(domain),
        (EndKind::Outside, None) if only.is_none() => card.address = end.address,
        _ => {}
    }
    (Some(card), is_receiver)
}

/// Replaces the least important places until [`CARDS`] are left. Returns their ends.
fn fold(
    places: &mut [[Place; 2]],
    lines: &[Connection],
    is_subject: impl Fn(&End) -> bool,
) -> Vec<End> {
    let mut facts = BTreeMap::<&Place, (bool, BTreeSet<&Place>)>::new();
    for ([from, to], line) in places.iter().zip(lines) {
        for (place, other) in [(from, to), (to, from)] {
            let (has_denials, neighbours) = facts.entry(place).or_default();
            *has_denials |= line.verdict == Verdict::Denied;
            neighbours.insert(other);
        }
    }
    if facts.len() <= CARDS {
        return Vec::new();
    }
    let mut ranked = Vec::from_iter(facts);
    ranked.sort_by_cached_key(|(place, (has_denials, neighbours))| {
        let is_subject = place.0.as_ref().is_some_and(&is_subject);
        Reverse((*has_denials, neighbours.len(), is_subject))
    });
    let rest = ranked.iter().skip(CARDS - 2).map(|it| it.0.clone());
    let rest = Vec::from_iter(rest);
    let is_folded = BTreeSet::from_iter(&rest);
    for [from, to] in places {
        for (place, is_receiver) in [(from, false), (to, true)] {
            if is_folded.contains(&*place) {
                *place = (None, is_receiver);
            }
        }
    }
    rest.into_iter().filter_map(|it| it.0).collect()
}

impl<'a> Card<'a> {
    /// Returns whether the card is one workload or port.
    pub(super) fn is_single(&self) -> bool {
        let end = self.end.as_ref();
        end.is_some_and(|it| it.kind != EndKind::Outside && !it.name.is_empty())
    }

    /// Makes rows of the lines that the card receives, each with the number of its sender's card.
    /// Returns the arrows to these rows.
    fn receive(
        &mut self,
        number: usize,
        received: &[(&'a Connection, usize)],
        has_ports: bool,
    ) -> Vec<Arrow<'a>> {
        let port = |line: &Connection| (line.verdict, line.port, line.protocol);
        let ports = BTreeSet::from_iter(received.iter().map(|it| port(it.0)));
        let named = [Verdict::Allowed, Verdict::Denied].map(|verdict| {
            let ports = Vec::from_iter(ports.iter().filter(|it| it.0 == verdict));
            let named = if ports.len() > PORTS {
                PORTS - 1
            } else {
                PORTS
            };
            ports.into_iter().take(named)
        });
        let named = BTreeSet::from_iter(named.into_iter().flatten());
        let mut rows = BTreeMap::<_, BTreeMap<usize, Vec<&Connection>>>::new();
        for (line, from) in received {
            let (order, text) = match has_ports && self.end.is_some() {
                false => (None, String::new()),
                true if named.contains(&port(line)) => (line.port, line.port_text()),
                true => (Some(u16::MAX), "other ports".to_owned()),
            };
            let senders = rows.entry((line.verdict, order, text)).or_default();
            senders.entry(*from).or_default().push(line);
        }
        let mut arrows = Vec::new();
        for (row, ((verdict, _, port), senders)) in rows.into_iter().enumerate() {
            let lines = senders.values().flatten().copied().collect();
            self.rows.push(Row {
                port,
                verdict,
                lines,
            });
            arrows.extend(senders.into_iter().map(|(from, lines)| Arrow {
                from,
                to: (number, row),
                verdict,
                lines,
            }));
        }
        arrows
    }
}

/// The name on the card of an end.
pub(super) fn title_of(end: &End) -> String {
    match (end.kind, end.name.as_str()) {
        (EndKind::Workload, "") => end.namespace.clone(),
        (EndKind::Port, "") => "ports".to_owned(),
        (EndKind::Any, _) => "others".to_owned(),
        (EndKind::Node, _) | (_, "") => end.to_string(),
        (_, name) => name.to_owned(),
    }
}

const CARDS: usize = 20;
const ARROWS: usize = 80;
/// Rows of a card for each verdict.
const PORTS: usize = 3;
