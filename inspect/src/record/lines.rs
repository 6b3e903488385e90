//! The lines of the record of connections, within their bounds.
//!
//! A *line* counts the connections with one sender, receiver, protocol, port and verdict, such as
//! those between two workloads. Its *pairs* count some of them by their two addresses.
//!
//! Each line has an *owner*: the workload that sends, or else the one that receives.
//!
//! | a new line, if | displaces |
//! | --- | --- |
//! | its owner has [`OF_OWNER`] lines | the owner's oldest: first those that only the same pod has sent |
//! | there are [`LINES`], and its owner has [`SHARE`] | the same |
//! | there are [`LINES`] | the oldest lines of the namespace that has the most |
//!
//! Lines are displaced in batches, so that the search for them costs little for each new line.

use std::net::IpAddr;
use std::sync::Arc;

use rustc_hash::FxHashMap;
use weft_compiler::NodeName;

use super::peers::{Peer, Peers};
use crate::connections::{Coverage, End, EndKind, Rule, Transport, Verdict};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) from: Arc<End>,
    pub(super) to: Arc<End>,
    pub(super) protocol: Option<Transport>,
    pub(super) port: Option<u16>,
    pub(super) verdict: Verdict,
}

/// Times are in milliseconds since the Unix epoch.
#[derive(Debug, Default)]
pub(super) struct Line {
    pub(super) count: u64,
    /// False if the switches have seen only later packets of its connections.
    pub(super) has_opened: bool,
    /// `None` if only Services are known, because another node counts the connections.
    pub(super) first_ms: Option<u64>,
    pub(super) last_ms: u64,
    /// Time of the last connection through a Service, with any verdict.
    pub(super) balanced_ms: u64,
    /// At most [`PAIRS`]. The line's count includes that of all other pairs.
    pub(super) pairs: Vec<Pair>,
    /// The part of the count that belongs to replaced pairs of ended pods.
    of_ended: u64,
    pub(super) services: Vec<Arc<str>>,
    pub(super) domains: Vec<Arc<str>>,
    pub(super) rules: Vec<Rule>,
    /// The verdict of the last trace, which used the policies of that time.
    pub(super) verdict_now: Option<Verdict>,
    /// The revision of the policies at the last trace.
    pub(super) traced: Option<u64>,
    /// The same with the staged policies. `None` if that trace had no result.
    pub(super) staged: Option<u64>,
    /// The rule that has denied that trace.
    pub(super) would_deny: Option<Box<Rule>>,
}

/// The connections of a line between two addresses.
#[derive(Debug)]
pub(super) struct Pair {
    pub(super) from: Side,
    pub(super) to: Side,
    /// The node that counts them.
    pub(super) node: NodeName,
    pub(super) count: u64,
    pub(super) last_ms: u64,
}

/// An end of a pair. Both fields may be `None` if the switch counts many addresses together.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Side {
    pub(super) peer: Option<Arc<Peer>>,
    pub(super) address: Option<IpAddr>,
}

#[derive(Debug, Default)]
pub(super) struct Lines {
    namespaces: FxHashMap<String, Namespace>,
    count: usize,
    /// Number of lines that were ever added.
    added: u64,
    /// The lines that were displaced.
    losses: Coverage,
}

#[derive(Debug, Default)]
struct Namespace {
    owners: FxHashMap<Arc<End>, FxHashMap<Key, Line>>,
    count: usize,
}

impl Lines {
    /// Returns the line for a connection of `sender`. Makes room if it is new.
    pub(super) fn entry(&mut self, key: &Key, sender: &Side) -> &mut Line {
        let owner = key.owner();
        let own = self.of(owner);
        let is_new = own.is_none_or(|it| !it.contains_key(key));
        let (own, is_full) = (own.map_or(0, FxHashMap::len), self.count >= LINES);
        if is_new && (own >= OF_OWNER || is_full && own >= SHARE) {
            self.displace_of_owner(owner, sender);
        } else if is_new && is_full {
            self.displace_of_largest();
        }
        let namespace = self.namespaces.entry(owner.namespace.clone()).or_default();
        self.count += usize::from(is_new);
        self.added += u64::from(is_new);
        namespace.count += usize::from(is_new);
        let lines = namespace.owners.entry(Arc::clone(owner)).or_default();
        lines.entry(key.clone()).or_default()
    }

    fn of(&self, owner: &End) -> Option<&FxHashMap<Key, Line>> {
        self.namespaces.get(&owner.namespace)?.owners.get(owner)
    }

    pub(super) fn get_mut(&mut self, key: &Key) -> Option<&mut Line> {
        let owners = &mut self.namespaces.get_mut(&key.owner().namespace)?.owners;
        owners.get_mut(key.owner())?.get_mut(key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Key, &Line)> {
        self.namespaces.values().flat_map(Namespace::iter)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&Key, &mut Line)> {
        let owners = self.namespaces.values_mut();
        owners.flat_map(|it| it.owners.values_mut()).flatten()
    }

    pub(super) fn added(&self) -> u64 {
        self.added
    }

    pub(super) fn losses(&self) -> &Coverage {
        &self.losses
    }

    /// Takes back the counts of some pairs. Their lines stay.
    pub(super) fn retract(&mut self, is_wanted: impl Fn(&Pair) -> bool) {
        for (_, line) in self.iter_mut() {
            for pair in line.pairs.iter_mut().filter(|it| is_wanted(it)) {
                line.count = line.count.saturating_sub(std::mem::take(&mut pair.count));
            }
        }
    }

    fn displace_of_owner(&mut self, owner: &End, sender: &Side) {
        let all = || self.of(owner).into_iter().flatten();
        let is_own = |line: &Line| {
            !line.pairs.is_empty() && line.pairs.iter().all(|it| it.from.peer == sender.peer)
        };
        let mut keys = oldest(all().filter(|it| is_own(it.1)));
        if keys.is_empty() {
            keys = oldest(all());
        }
        self.remove(&keys);
    }

    fn displace_of_largest(&mut self) {
        let largest = self.namespaces.values().max_by_key(|it| it.count);
        let keys = oldest(largest.into_iter().flat_map(Namespace::iter));
        self.remove(&keys);
    }

    fn remove(&mut self, keys: &[Key]) {
        for key in keys {
            let owner = key.owner();
            let Some(namespace) = self.namespaces.get_mut(&owner.namespace) else {
                continue;
            };
            if let Some(lines) = namespace.owners.get_mut(owner) {
                let lost = lines
                    .remove(key)
                    .filter(|_| key.verdict == Verdict::Allowed);
                let mut ends = [&key.from, &key.to].into_iter();
                let workload = ends.find(|it| it.kind == EndKind::Workload);
                let gap = workload
                    .zip(lost)
                    .map(|(end, it)| (end.to_string(), it.last_ms.max(it.balanced_ms)));
                self.losses.add_gaps(gap);
                // Otherwise each owner would keep the memory of its largest number of lines.
                lines.shrink_to(lines.len() * 2);
                if lines.is_empty() {
                    namespace.owners.remove(owner);
                }
            }
            namespace.count -= 1;
            if namespace.count == 0 {
                self.namespaces.remove(&owner.namespace);
            }
            self.count -= 1;
            self.losses.displaced = self.losses.displaced.saturating_add(1);
        }
    }
}

/// Returns the oldest sixteenth of some lines. Those with one connection go first, because a sweep
/// leaves such lines.
fn oldest<'a>(lines: impl Iterator<Item = (&'a Key, &'a Line)>) -> Vec<Key> {
    let age = |line: &Line| (line.count > 1, line.last_ms.max(line.balanced_ms));
    let mut lines = Vec::from_iter(lines.map(|(key, line)| (age(line), key)));
    let batch = lines.len().div_ceil(16);
    if batch < lines.len() {
        lines.select_nth_unstable_by_key(batch, |it| it.0);
    }
    lines.iter().take(batch).map(|it| it.1.clone()).collect()
}

impl Namespace {
    fn iter(&self) -> impl Iterator<Item = (&Key, &Line)> {
        self.owners.values().flatten()
    }
}

impl Key {
    /// Returns whether the sender is a port or a node that weft knows.
    pub(super) fn has_named_sender(&self) -> bool {
        !matches!(self.from.kind, EndKind::Any | EndKind::Outside)
    }

    pub(super) fn owner(&self) -> &Arc<End> {
        match self.from.kind {
            EndKind::Workload | EndKind::Port => &self.from,
            _ if self.to.kind == EndKind::Outside => &self.from,
            _ => &self.to,
        }
    }
}

impl Pair {
    /// Returns a pair without a count, of which at most an outside client is known.
    pub(super) fn restored(client: Option<IpAddr>) -> Pair {
        Pair {
            from: Side {
                peer: None,
                address: client,
            },
            to: Side::default(),
            node: "".into(),
            count: 0,
            last_ms: 0,
        }
    }

    /// Returns whether the ports of both ends still exist.
    pub(super) fn is_present(&self, peers: &Peers) -> bool {
        self.from.is_present(peers) && self.to.is_present(peers)
    }

    /// Returns whether a pod has connected to itself.
    pub(super) fn is_hairpin(&self) -> bool {
        self.from.peer.is_some() && self.from.peer == self.to.peer
    }
}

impl Side {
    /// Returns whether its port still exists. An end without a port counts as present.
    pub(super) fn is_present(&self, peers: &Peers) -> bool {
        self.peer.as_ref().is_none_or(|it| peers.is_present(it))
    }
}

impl Line {
    /// Adds the connections of a pair. `is_repeated`: they include those that were added before.
    pub(super) fn add(&mut self, mut new: Pair, is_repeated: bool, peers: &Peers) {
        self.first_ms = Some(self.first_ms.map_or(new.last_ms, |it| it.min(new.last_ms)));
        self.last_ms = self.last_ms.max(new.last_ms);
        let is_same =
            |it: &&mut Pair| (&it.from, &it.to, &it.node) == (&new.from, &new.to, &new.node);
        if let Some(known) = self.pairs.iter_mut().find(is_same) {
            let before = if is_repeated { known.count } else { 0 };
            let rise = new.count.saturating_sub(before);
            known.count = known.count.saturating_add(rise);
            known.last_ms = known.last_ms.max(new.last_ms);
            self.count = self.count.saturating_add(rise);
            return;
        }
        if is_repeated {
            new.count = new.count.saturating_sub(self.unlisted_on_switches());
        }
        self.count = self.count.saturating_add(new.count);
        let is_full = self.pairs.len() >= PAIRS;
        // Pairs that are in use stay, so that their counts are complete.
        let is_idle = |it: &&mut Pair| new.last_ms.saturating_sub(it.last_ms) > PAIR_IDLE_MS;
        let idle = self.pairs.iter_mut().filter(is_idle);
        let idle = idle.map(|it| (it.is_present(peers), it));
        match idle.min_by_key(|(is_present, it)| (*is_present, it.last_ms)) {
            // Otherwise each rollout would add pairs, until all lines were full.
            Some((false, ended)) => {
                self.of_ended = self.of_ended.saturating_add(ended.count);
                *ended = new;
            }
            Some((true, oldest)) if is_full => *oldest = new,
            _ if is_full => {}
            _ => {
                self.pairs.reserve_exact(1);
                self.pairs.push(new);
            }
        }
    }

    /// Returns the number of connections that no pair counts.
    pub(super) fn unlisted(&self) -> u64 {
        let listed = self.pairs.iter().map(|it| it.count);
        listed.fold(self.count, u64::saturating_sub)
    }

    /// Like [`Line::unlisted`], but only those for which a switch may still have an entry.
    pub(super) fn unlisted_on_switches(&self) -> u64 {
        self.unlisted().saturating_sub(self.of_ended)
    }

    pub(super) fn add_service(&mut self, name: &str, at_ms: u64) {
        self.balanced_ms = self.balanced_ms.max(at_ms);
        add_name(&mut self.services, &name.into());
    }

    pub(super) fn add_domains<'a>(&mut self, names: impl Iterator<Item = &'a Arc<str>>) {
        names.for_each(|name| add_name(&mut self.domains, name));
    }
}

/// Keeps the latest [`NAMES`].
fn add_name(names: &mut Vec<Arc<str>>, name: &Arc<str>) {
    names.retain(|it| it != name);
    if names.len() >= NAMES {
        names.remove(0);
    }
    names.push(Arc::clone(name));
}

pub(super) const LINES: usize = 100_000;
/// Lines of one owner.
const OF_OWNER: usize = 5_000;
/// Lines that an owner may take from others.
const SHARE: usize = 64;
/// Pairs of one line.
const PAIRS: usize = 16;
/// Time without a connection after which another pair may take the place of a pair.
const PAIR_IDLE_MS: u64 = 300_000;
/// Services, and domain names, of one line.
const NAMES: usize = 4;
