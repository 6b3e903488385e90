//! Markers: the flows in which a large switch stores the digests of its other flows and its groups.
//!
//! A *digest* sums up one *part* of these entries (`compiler/src/output/compilation/digest.rs`).
//! A new connection reads the markers, and then the parts that differ (`session/short_read.rs`).
//!
//! ```text
//!   table=markers, priority=NUMBER   note: FORMAT, then (part, count, sum, weighted) for each of 16 parts with entries
//! ```
//!
//! Markers are desired flows like any other, so they change in the same bundle as their entries.
//!
//! Invariant: a switch that has refused something on this connection keeps no markers.

mod hidden;

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Buf as _, BufMut as _};
use openflow_rs::{Action, EncodedKey, Flow, Match};
use weft_compiler::internal::{Digest, Digested, Digests, MARKER_TABLE, NodeLayers, PARTS};
use weft_compiler::{CompiledFlow, CompiledGroup};

use super::ledger::{ByKey, Keyed, Ledger};

/// The digests of all parts: those of the flows, then those of the groups.
pub(super) type Summary = [[Digest; PARTS]; 2];

/// The digests in one marker.
type Parts = [Digest; PARTS_EACH];

/// Keeps a session's desired markers up to date.
#[derive(Debug)]
pub(super) struct Markers {
    /// The digests of the desired flows that are in no layer, less those of the layers' hidden
    /// flows. The markers do not count.
    pub(super) own_flows: Digests,
    /// The same for groups.
    pub(super) own_groups: Digests,
    /// True if the desired flows may have changed since [`Markers::update`].
    pub(super) have_flows_changed: bool,
    /// The same for groups.
    pub(super) have_groups_changed: bool,
    /// Fewest flows and groups of a switch with markers.
    pub(super) entries_min: usize,
    has_refused: bool,
    /// For each desired marker, the sum of its digests. Empty without markers.
    wanted: Vec<Digest>,
}

impl Markers {
    pub(super) fn new() -> Markers {
        Markers {
            own_flows: Digests::default(),
            own_groups: Digests::default(),
            have_flows_changed: false,
            have_groups_changed: false,
            entries_min: ENTRIES_MIN,
            has_refused: false,
            wanted: Vec::new(),
        }
    }

    /// Returns whether the switch should have markers.
    pub(super) fn are_wanted(&self) -> bool {
        !self.wanted.is_empty()
    }

    /// Notes whether the switch has refused something on this connection.
    pub(super) fn set_refused(&mut self, has_refused: bool) {
        self.have_flows_changed |= self.has_refused != has_refused;
        self.has_refused = has_refused;
    }

    /// Gives the ledgers their next layers.
    pub(super) fn want_layers(
        &mut self,
        layers: &NodeLayers,
        flows: &mut Ledger<CompiledFlow>,
        groups: &mut Ledger<CompiledGroup>,
    ) {
        hidden::follow(&mut self.own_flows, flows.layers(), &layers.flows);
        hidden::follow(&mut self.own_groups, groups.layers(), &layers.groups);
        self.have_flows_changed |= flows.want_layers(&layers.flows);
        self.have_groups_changed |= groups.want_layers(&layers.groups);
    }

    /// Returns the digests of the desired entries.
    pub(super) fn summary(
        &self,
        flows: &Ledger<CompiledFlow>,
        groups: &Ledger<CompiledGroup>,
    ) -> Summary {
        [sum(&self.own_flows, flows), sum(&self.own_groups, groups)]
    }

    /// Makes the desired markers describe the other desired entries.
    pub(super) fn update(
        &mut self,
        flows: &mut Ledger<CompiledFlow>,
        groups: &Ledger<CompiledGroup>,
    ) {
        let of_flows = std::mem::take(&mut self.have_flows_changed);
        let of_groups = std::mem::take(&mut self.have_groups_changed);
        if !of_flows && !of_groups {
            return;
        }
        let entries = flows.counts().desired + groups.counts().desired;
        if self.has_refused || entries < self.entries_min + self.wanted.len() {
            for (number, _) in (0..).zip(self.wanted.drain(..)) {
                flows.want(&EncodedKey::of(&encode(number, &[])).expect(IS_SHORT), None);
            }
            return;
        }
        let is_first = self.wanted.is_empty();
        if of_flows || is_first {
            self.want(0, &sum(&self.own_flows, flows), flows);
        }
        if of_groups || is_first {
            self.want(COUNT / 2, &sum(&self.own_groups, groups), flows);
        }
    }

    /// Sets the markers of one kind of entries, which are numbered from `first`.
    fn want(&mut self, first: usize, digests: &[Digest], flows: &mut Ledger<CompiledFlow>) {
        for (number, parts) in (0..).skip(first).zip(digests.as_chunks::<PARTS_EACH>().0) {
            let total = parts.iter().fold(Digest::default(), |all, it| all + *it);
            match self.wanted.get_mut(usize::from(number)) {
                Some(before) if *before == total => continue,
                Some(before) => *before = total,
                None => self.wanted.push(total),
            }
            let marker = compile(number, parts);
            flows.want(marker.key(), Some(Arc::clone(&marker)));
        }
    }
}

/// Returns a marker. Most describe only layers, and are the same on all switches. So a session
/// shares the marker of the last one that has needed this number, if their digests are equal.
fn compile(number: u16, parts: &Parts) -> Arc<CompiledFlow> {
    static LATEST: Mutex<BTreeMap<u16, (Parts, Arc<CompiledFlow>)>> = Mutex::new(BTreeMap::new());
    let latest = || LATEST.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, marker)) = latest().get(&number).filter(|it| it.0 == *parts) {
        return Arc::clone(marker);
    }
    let marker = Arc::new(CompiledFlow::new(encode(number, parts)).expect(IS_SHORT));
    latest().insert(number, (*parts, Arc::clone(&marker)));
    marker
}

/// Returns whether a flow has the form of a marker.
pub(crate) fn is_marker(flow: &Flow) -> bool {
    flow.table == MARKER_TABLE && decode(flow, &mut [[Digest::default(); PARTS]; 2]).is_some()
}

/// Copies the digests of a marker into a summary, and returns its number. `None` for another flow.
pub(super) fn decode(flow: &Flow, summary: &mut Summary) -> Option<u16> {
    let [Action::Note(note)] = &flow.actions[..] else {
        return None;
    };
    let mut rest = note.strip_prefix(FORMAT)?;
    let mut all = summary.as_flattened_mut().chunks_mut(PARTS_EACH);
    let parts = all.nth(flow.priority.into())?;
    while let Ok(part) = rest.try_get_u32() {
        *parts.get_mut(usize::try_from(part).ok()?)? = Digest {
            count: rest.try_get_u32().ok()?,
            sum: rest.try_get_u64().ok()?,
            weighted: rest.try_get_u64().ok()?,
        };
    }
    (encode(flow.priority, parts) == *flow).then_some(flow.priority)
}

fn encode(number: u16, parts: &[Digest]) -> Flow {
    let mut note = FORMAT.to_vec();
    for (part, digest) in (0..).zip(parts).filter(|it| it.1.count > 0) {
        note.put_u32(part);
        note.put_u32(digest.count);
        note.put_u64(digest.sum);
        note.put_u64(digest.weighted);
    }
    Flow {
        table: MARKER_TABLE,
        priority: number,
        cookie: 0,
        matches: Match::new(),
        actions: vec![Action::Note(note)],
    }
}

/// Adds the digests of a ledger's whole layers to `own`, which takes the hidden entries out.
fn sum<V: Keyed + Digested>(own: &Digests, ledger: &Ledger<V>) -> [Digest; PARTS]
where
    ByKey<V>: Borrow<V::Key>,
{
    let mut parts = [Digest::default(); PARTS];
    let shared = ledger.layers().flat_map(|it| it.entries.digests().iter());
    for (part, digest) in own.iter().chain(shared) {
        if let Some(total) = parts.get_mut(usize::from(part)) {
            *total = *total + digest;
        }
    }
    parts
}

/// Number of markers of a switch.
pub(super) const COUNT: usize = 2 * PARTS / PARTS_EACH;
/// Number of parts in a marker. A change sends the whole marker again.
const PARTS_EACH: usize = 16;
/// Begins each note. With six bytes, the action needs no padding.
const FORMAT: &[u8] = b"weft\0\x01";
const IS_SHORT: &str = "a marker is short";
/// A smaller switch lists everything in about a megabyte.
const ENTRIES_MIN: usize = 5_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_share_a_marker_only_if_their_digests_are_equal() {
        // The sessions of other tests do not use this number.
        let number = u16::MAX;
        let digest = |count| Digest {
            count,
            ..Digest::default()
        };
        let [first, equal, other] = [1, 1, 2].map(|it| compile(number, &[digest(it); PARTS_EACH]));
        assert!(Arc::ptr_eq(&first, &equal));
        assert_eq!(other.key(), first.key());
        assert_ne!(other, first);
    }
}
