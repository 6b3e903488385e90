//! The binary trie from which [location prefixes](super) are read: the shortest prefixes in which
//! all used addresses are on one cluster node.
//!
//! A trie node stands for a prefix, and has two children for its halves. It counts the routes for
//! exactly that prefix, and a leaf lists the ports that have its address. Each trie node also has a
//! [`Sum`], which says on which cluster node the addresses below it are. The highest trie nodes
//! with a single [`Sum::node`] are the location prefixes.
//!
//! A sum depends on the longest route above the trie node. So a trie node stores one sum for each
//! [`Decision`] that such a route can make, and a new short route recomputes no sum below itself.
//!
//! Invariant: every trie node except the root has a route, an owner or a child. Others are pruned.

use rustc_hash::FxHashMap;
use uuid::Uuid;
use weft_schema::internal::SmallMap;

use super::Fact;
use crate::network::node::NodeName;

/// A prefix of either family. `bits` is left-aligned, and 0 after the first `length` bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Prefix {
    pub(super) bits: u128,
    pub(super) length: u8,
}

impl Prefix {
    const ROOT: Prefix = Prefix { bits: 0, length: 0 };

    fn bit(self, at: u8) -> usize {
        usize::from((self.bits >> (127 - at)) & 1 == 1)
    }

    fn child(self, side: usize) -> Prefix {
        let bit = if side == 1 {
            1 << (127 - self.length)
        } else {
            0
        };
        Prefix {
            bits: self.bits | bit,
            length: self.length + 1,
        }
    }
}

/// The kind of the longest route that covers an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Decision {
    /// No route covers it.
    NoRoute = 0,
    /// A connected network. The packet goes to the node that has the address.
    Connected = 1,
    /// A static route that forwards, or a *switched* subnet, in which the switch finds the port by
    /// MAC. Location prefixes must not cover such an address.
    Static = 2,
    /// A static route that discards. A location prefix may cover such an address only if no port
    /// has it.
    Discarded = 3,
}

/// An address without a route counts as free if it differs from a port's address only in this many
/// low bits. That is a /24 in IPv4, and a /120 in IPv6.
const NEIGHBOURHOOD: u8 = 8;

const DECISIONS: [Decision; 4] = [
    Decision::NoRoute,
    Decision::Connected,
    Decision::Static,
    Decision::Discarded,
];

/// Summary of the addresses below a trie node. *Free* addresses may be sent to any node.
///
/// Except for the constants, it is an index of `Trie::names`: there are addresses on that cluster
/// node, and otherwise only free ones. An enum would take twice the space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Sum(u32);

impl Sum {
    /// Only free addresses.
    const NOTHING: Sum = Sum(u32::MAX);
    /// Addresses that normal routing must handle, and otherwise only free ones.
    const STATIC: Sum = Sum(u32::MAX - 1);
    /// Addresses on several cluster nodes, or on one beside static ones. The prefix must be split.
    const MANY: Sum = Sum(u32::MAX - 2);

    fn with(self, other: Sum) -> Sum {
        match (self, other) {
            (Sum::NOTHING, sum) | (sum, Sum::NOTHING) => sum,
            (left, right) if left == right => left,
            _ => Sum::MANY,
        }
    }

    /// Returns the number of the only cluster node.
    fn node(self) -> Option<u32> {
        (self.0 < Sum::MANY.0).then_some(self.0)
    }
}

#[derive(Debug)]
struct TrieNode {
    /// Indexes in `Trie::nodes`. 0 means no child, because the root is never one.
    children: [u32; 2],
    /// `None` if there are none, as in most inner nodes.
    facts: Option<Box<Facts>>,
    /// The summary of this subtree for each [`Decision`] of the routes above it.
    sums: [Sum; DECISIONS.len()],
}

/// The counts of the facts about exactly one prefix.
#[derive(Default, PartialEq, Debug)]
struct Facts {
    connected: u32,
    statics: u32,
    discards: u32,
    switched: u32,
    /// By the port that has this address, and the number of its cluster node.
    owners: SmallMap<(Uuid, u32), u32>,
}

impl TrieNode {
    fn new() -> TrieNode {
        TrieNode {
            children: [0, 0],
            facts: None,
            sums: [Sum::NOTHING; DECISIONS.len()],
        }
    }

    fn is_idle(&self) -> bool {
        self.children == [0, 0] && self.facts.is_none()
    }

    /// Returns the decision for this prefix: that of its own routes, or else the one from `above`.
    /// Among its own routes, a switched subnet comes first, then a connected network, a static
    /// route, and a route that discards.
    fn decision(&self, above: Decision) -> Decision {
        let Some(own) = &self.facts else {
            return above;
        };
        match (own.switched, own.connected, own.statics, own.discards) {
            (0, 0, 0, 0) => above,
            (0, 0, 0, _) => Decision::Discarded,
            (0, 0, ..) | (1.., ..) => Decision::Static,
            _ => Decision::Connected,
        }
    }

    /// Returns whether the change only adds or removes a duplicate of a static route, and so
    /// changes no decision.
    fn is_repeated(&self, fact: &Fact, is_added: bool) -> bool {
        let others = |count: u32| count > u32::from(!is_added);
        match (fact, &self.facts) {
            (Fact::Static(_), Some(own)) => others(own.statics),
            (Fact::Discarded(_), Some(own)) => others(own.discards),
            _ => false,
        }
    }

    /// Returns the ports that have this address, each with the number of its cluster node. Sorted.
    fn owners(&self) -> impl Iterator<Item = &(Uuid, u32)> {
        self.facts.iter().flat_map(|it| it.owners.keys())
    }

    fn is_double(&self) -> bool {
        let first = self.owners().next().map(|(row, _)| row);
        self.owners().any(|(row, _)| Some(row) != first)
    }
}

/// The location prefixes that were added (`true`) or removed. `double` is set if the address has
/// become a duplicate (`true`), or is no longer one.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) prefixes: Vec<(Prefix, NodeName, bool)>,
    pub(super) double: Option<bool>,
}

/// A trie over addresses of `BITS` bits.
#[derive(Debug)]
pub(super) struct Trie<const BITS: u8> {
    nodes: Vec<TrieNode>,
    free: Vec<u32>,
    names: Vec<NodeName>,
    numbers: FxHashMap<NodeName, u32>,
}

impl<const BITS: u8> Default for Trie<BITS> {
    fn default() -> Self {
        Trie {
            nodes: vec![TrieNode::new()],
            free: Vec::new(),
            names: Vec::new(),
            numbers: FxHashMap::default(),
        }
    }
}

impl<const BITS: u8> Trie<BITS> {
    pub(super) fn is_empty(&self) -> bool {
        self.node(0).is_idle()
    }

    pub(super) fn change(&mut self, at: Prefix, fact: &Fact, is_added: bool) -> Changes {
        if let Some(index) = self.find(at)
            && self.node(index).is_repeated(fact, is_added)
        {
            // Skip the search for changed prefixes. Each cluster node has its own default route,
            // and the search below a default route would visit all location prefixes.
            self.note(index, fact, is_added);
            return Changes::default();
        }
        let before = self.frontier(at);
        let (path, known) = self.path(at);
        let last = *path.last().expect("a path holds the root at least");
        let was_double = self.node(last).is_double();
        self.note(last, fact, is_added);
        let is_double = self.node(last).is_double();
        self.sum_up(&path, known, at);
        let after = self.frontier(at);
        let mut changes = Changes {
            double: (was_double != is_double).then_some(is_double),
            ..Changes::default()
        };
        for (prefix, number) in after
            .iter()
            .filter(|entry| before.binary_search(entry).is_err())
        {
            changes.prefixes.push((*prefix, self.name(*number), true));
        }
        for (prefix, number) in before
            .iter()
            .filter(|entry| after.binary_search(entry).is_err())
        {
            changes.prefixes.push((*prefix, self.name(*number), false));
        }
        changes
    }

    /// Returns the trie node of a prefix, if it exists.
    fn find(&self, at: Prefix) -> Option<u32> {
        (0..at.length).try_fold(0, |index, depth| {
            Some(self.node(index).children[at.bit(depth)]).filter(|child| *child != 0)
        })
    }

    /// Returns the trie nodes from the root to `at`, creating the missing ones. Also returns how
    /// many of them existed before.
    fn path(&mut self, at: Prefix) -> (Vec<u32>, usize) {
        let mut path = Vec::with_capacity(usize::from(at.length) + 1);
        path.push(0);
        let mut known = 1;
        let mut index = 0;
        for depth in 0..at.length {
            let side = at.bit(depth);
            let mut child = self.node(index).children[side];
            if child == 0 {
                child = match self.free.pop() {
                    Some(free) => free,
                    None => {
                        self.nodes.push(TrieNode::new());
                        u32::try_from(self.nodes.len() - 1)
                            .expect("fewer than 2^32 trie nodes fit in memory")
                    }
                };
                self.node_mut(index).children[side] = child;
            } else {
                known += 1;
            }
            index = child;
            path.push(index);
        }
        (path, known)
    }

    /// Adds a fact to a trie node, or removes it.
    fn note(&mut self, index: u32, fact: &Fact, is_added: bool) {
        let number = match fact {
            Fact::At(_, node, _) | Fact::Host(_, node, _) => self.number(node),
            _ => 0,
        };
        let step = |count: &mut u32| {
            *count = count.saturating_add_signed(if is_added { 1 } else { -1 });
        };
        let node = self.node_mut(index);
        let own = node.facts.get_or_insert_default();
        if let Fact::At(.., row) | Fact::Host(.., row) = fact {
            let count = own.owners.get_or_insert((*row, number), 0);
            step(count);
            if *count == 0 {
                own.owners.remove(&(*row, number));
            }
        }
        match fact {
            Fact::Connected(_) | Fact::Host(..) => step(&mut own.connected),
            Fact::Static(_) => step(&mut own.statics),
            Fact::Discarded(_) => step(&mut own.discards),
            Fact::Switched(_) => step(&mut own.switched),
            Fact::At(..) => {}
        }
        node.facts.take_if(|it| **it == Facts::default());
    }

    /// Recomputes the sums from the end of `path` towards the root, and prunes empty trie nodes.
    /// Stops at the first unchanged sum. The trie nodes after the first `known` are new, and have
    /// no old sum to compare.
    fn sum_up(&mut self, path: &[u32], known: usize, at: Prefix) {
        for (depth, index) in path.iter().enumerate().rev() {
            let sums = DECISIONS.map(|above| self.sum(*index, depth, above));
            let before = std::mem::replace(&mut self.node_mut(*index).sums, sums);
            let is_idle = self.node(*index).is_idle();
            if before == sums && depth < known && !is_idle {
                return;
            }
            if let (true, Some(parent)) = (is_idle, depth.checked_sub(1)) {
                let side = at.bit(u8::try_from(parent).expect("a path has 128 steps at most"));
                self.node_mut(path[parent]).children[side] = 0;
                self.free.push(*index);
            }
        }
    }

    fn sum(&self, index: u32, depth: usize, above: Decision) -> Sum {
        let node = self.node(index);
        let decision = node.decision(above);
        let missing = match decision {
            Decision::Static => Sum::STATIC,
            // Addresses without a route must stay out of location prefixes, so that the sender's
            // node reports the error. Those near a port are exempt. Otherwise each small network
            // that is added would change the prefixes of its node on all nodes.
            Decision::NoRoute if depth < usize::from(BITS - NEIGHBOURHOOD) => Sum::STATIC,
            Decision::NoRoute | Decision::Connected | Decision::Discarded => Sum::NOTHING,
        };
        if depth == usize::from(BITS) {
            return match (decision, node.owners().next()) {
                (Decision::Connected, Some((_, number))) => Sum(*number),
                (Decision::Discarded, Some(_)) => Sum::STATIC,
                _ => missing,
            };
        }
        let below = node.children.map(|child| match child {
            0 => missing,
            child => self.node(child).sums[decision as usize],
        });
        below[0].with(below[1])
    }

    /// Returns the location prefixes that a change at `at` can affect, sorted: those on its path,
    /// next to the path, and below it.
    fn frontier(&self, at: Prefix) -> Vec<(Prefix, u32)> {
        let mut found = Vec::new();
        self.collect(0, Prefix::ROOT, Decision::NoRoute, at, &mut found);
        found
    }

    fn collect(
        &self,
        index: u32,
        here: Prefix,
        above: Decision,
        at: Prefix,
        found: &mut Vec<(Prefix, u32)>,
    ) {
        #[cfg(test)]
        VISITS.set(VISITS.get() + 1);
        let node = self.node(index);
        match node.sums[above as usize] {
            Sum::MANY => {
                let decision = node.decision(above);
                for side in [0, 1] {
                    let child = node.children[side];
                    if child == 0 {
                        continue;
                    }
                    let below = here.child(side);
                    if here.length >= at.length || at.bit(here.length) == side {
                        self.collect(child, below, decision, at, found);
                    } else if let Some(number) = self.node(child).sums[decision as usize].node() {
                        // This is a sibling of the path, so nothing below it can change.
                        found.push((below, number));
                    }
                }
            }
            sum => found.extend(sum.node().map(|number| (here, number))),
        }
    }

    fn number(&mut self, node: &NodeName) -> u32 {
        if let Some(number) = self.numbers.get(node) {
            return *number;
        }
        let number = u32::try_from(self.names.len()).expect("fewer than 2^32 nodes");
        self.names.push(node.clone());
        self.numbers.insert(node.clone(), number);
        number
    }

    fn name(&self, number: u32) -> NodeName {
        self.names[number as usize].clone()
    }

    fn node(&self, index: u32) -> &TrieNode {
        &self.nodes[index as usize]
    }

    fn node_mut(&mut self, index: u32) -> &mut TrieNode {
        &mut self.nodes[index as usize]
    }
}

#[cfg(test)]
thread_local! {
    /// Number of trie nodes that this thread has searched for location prefixes.
    pub(super) static VISITS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}
