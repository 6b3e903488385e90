//! The possible connections that a change closes or opens, whether or not a program uses them.
//!
//! An *end* is a class of like pods, a node, a range of outside addresses or a domain name
//! (`ends.rs`). A *front* is a port of a Service. Each changed end is paired with every other end.
//! Pairs that no trace can distinguish share a *situation* (`situations.rs`), which is traced once.
//! Pairs with the same effect and the same rule become one line.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use rustc_hash::FxHashMap;

use crate::domains::is_named_by;
use crate::ends::{End, Ends, Kind};
use crate::ports::Ports;
use crate::services::Way;
use crate::situations::{Pair, Reason, Receiver, Shift, Situations};

/// The connections from each of some senders to each of some receivers.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Line {
    pub(crate) from: Vec<usize>,
    pub(crate) to: Vec<Receiver>,
    pub(crate) effect: Effect,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Effect {
    pub(crate) opens: bool,
    pub(crate) reason: Reason,
    pub(crate) ports: Rc<[Ports]>,
    /// 0 for IPv4, 1 for IPv6. `None` if the effect is the same in all families that the ends
    /// share.
    pub(crate) family: Option<usize>,
}

/// The pairs to compare.
pub(crate) struct Possible<'a> {
    ends: &'a Ends,
    /// All ends that can send, except those that another one stands for.
    peers: Vec<usize>,
    domains: Vec<usize>,
    changed: BTreeSet<Receiver>,
    /// Number of changed ends and fronts that are left out, because there are too many.
    pub(crate) omitted: usize,
}

impl<'a> Possible<'a> {
    pub(crate) fn new(ends: &'a Ends) -> Self {
        let peers = ends.those(|it| match it.kind {
            Kind::Pods(class, _) => it.is_pods() && ends.classes[class].model.is_none(),
            _ => it.is_node() || it.is_outside(),
        });
        let pods = ends.those(|it| match it.kind {
            Kind::Pods(_, twin) => it.is_changed || twin.is_some_and(|it| ends.all[it].is_changed),
            _ => false,
        });
        let fronts = (0..ends.fronts.len()).filter(|it| ends.fronts[*it].is_changed());
        let mut changed = (pods.into_iter().map(Receiver::End)).chain(fronts.map(Receiver::Front));
        let most = PAIRS_MAX / peers.len().max(1);
        Possible {
            ends,
            peers,
            domains: ends.those(End::is_domain),
            changed: changed.by_ref().take(most).collect(),
            omitted: changed.count(),
        }
    }

    /// Has the situations of all pairs traced.
    pub(crate) fn request(&self, situations: &mut Situations<'_>) {
        self.each_pair(|from, to, _| {
            for pair in [0, 1].map(|family| Pair { from, to, family }) {
                if situations.describe(pair) {
                    situations.request(pair);
                }
            }
        });
    }

    /// Returns the lines, and whether all situations were traced.
    pub(crate) fn lines(&self, situations: &mut Situations<'_>) -> (Vec<Line>, bool) {
        let effects = Vec::from_iter(situations.shifts.iter().map(|it| effects(it)));
        let mut senders = FxHashMap::<_, Vec<usize>>::default();
        let mut is_complete = true;
        self.each_pair(|from, to, named| {
            let pairs = [0, 1].map(|family| Pair { from, to, family });
            let found = pairs.map(|pair| {
                if !situations.describe(pair) {
                    return Vec::new();
                }
                let number = situations.number();
                is_complete &= number.is_some();
                let own = number.iter().flat_map(|it| &effects[*it]);
                Vec::from_iter(own.map(|it| Effect {
                    reason: situations.resolve(&it.reason),
                    ..it.clone()
                }))
            });
            for (family, other) in [(0, 1), (1, 0)] {
                for effect in &found[family] {
                    let is_shared = found[other].contains(effect);
                    if is_shared && family == 1 {
                        continue;
                    }
                    let is_alone = !is_shared && situations.exists(pairs[other]);
                    let effect = Effect {
                        family: is_alone.then_some(family),
                        ..effect.clone()
                    };
                    let key = (effect, named, self.kind(Receiver::End(from)));
                    senders.entry(key).or_default().push(from);
                }
            }
        });
        // Senders with the same effect on a receiver are joined above. Now receivers with the same
        // senders and effect are.
        let mut receivers = BTreeMap::<_, Vec<Receiver>>::new();
        for ((effect, to, _), mut from) in senders {
            from.sort_unstable();
            receivers
                .entry((from, self.kind(to), effect))
                .or_default()
                .push(to);
        }
        let copies = |end: &usize| self.ends.copies.get(end).into_iter().flatten().copied();
        let lines = receivers
            .into_iter()
            .map(|((mut from, _, effect), mut to)| {
                from.extend(Vec::from_iter(from.iter().flat_map(copies)));
                let ends = to.iter().filter_map(|it| match it {
                    Receiver::End(end) => Some(end),
                    Receiver::Front(_) => None,
                });
                to.extend(Vec::from_iter(ends.flat_map(copies).map(Receiver::End)));
                from.sort_unstable();
                to.sort_unstable();
                Line { from, to, effect }
            });
        let mut lines = Vec::from_iter(lines);
        lines.sort();
        (lines, is_complete)
    }

    /// Visits each sender with its receiver, and with the receiver that a line names. These differ
    /// for a *twin*: the second pod of a class, which receives the connections within the class.
    fn each_pair(&self, mut visit: impl FnMut(usize, Receiver, Receiver)) {
        let ends = self.ends;
        for changed in self.changed.iter().copied() {
            for domain in self.domains.iter().copied() {
                if let Receiver::End(end) = changed
                    && is_named_by(ends, &ends.all[end], &ends.all[domain])
                {
                    visit(end, Receiver::End(domain), Receiver::End(domain));
                }
            }
        }
        // The changed ends are the inner loop: they are few, and stay in the processor's cache.
        for peer in self.peers.iter().copied() {
            let other = Receiver::End(peer);
            let is_changed = self.changed.contains(&other);
            for changed in self.changed.iter().copied() {
                match changed {
                    Receiver::Front(front) => {
                        let is_external = ends.fronts[front].id.way != Way::ClusterAddress;
                        let end = &ends.all[peer];
                        if !end.is_node() && end.is_outside() == is_external {
                            visit(peer, changed, changed);
                        }
                    }
                    Receiver::End(end) if end == peer => {
                        if let Kind::Pods(_, Some(twin)) = ends.all[end].kind {
                            visit(end, Receiver::End(twin), changed);
                        }
                    }
                    Receiver::End(end) if ends.are_local(end, peer) => {}
                    Receiver::End(end) => {
                        visit(end, other, other);
                        if !is_changed {
                            visit(peer, changed, changed);
                        }
                    }
                }
            }
        }
    }

    /// Returns a number that is the same for the ends that may share a side of a line.
    fn kind(&self, end: Receiver) -> u8 {
        match end {
            Receiver::End(end) if self.ends.all[end].is_node() => 1,
            Receiver::End(end) if self.ends.all[end].is_outside() => 2,
            Receiver::End(end) if self.ends.all[end].is_domain() => 4,
            Receiver::End(_) => 0,
            Receiver::Front(_) => 3,
        }
    }
}

/// Joins the ranges of a situation that change for the same reason.
fn effects(shifts: &[(Ports, Shift)]) -> Vec<Effect> {
    let mut all = BTreeMap::<_, Vec<Ports>>::new();
    for (ports, shift) in shifts {
        let key = match shift {
            Shift::Closes(reason) => (false, reason),
            Shift::Opens(reason) => (true, reason),
            Shift::StaysOpen | Shift::StaysClosed => continue,
        };
        ports.append_to(all.entry(key).or_default());
    }
    let effects = all.into_iter().map(|((opens, reason), ports)| Effect {
        opens,
        reason: reason.clone(),
        ports: ports.into(),
        family: None,
    });
    effects.collect()
}

/// Most pairs of a changed end and a peer. With 20,000 workloads, 200 of them may change.
pub(crate) const PAIRS_MAX: usize = 4_000_000;
