//! Reads the flows, groups and meters of a switch. Each part of a reply is processed at once, so
//! that no reply is kept as a whole.
//!
//! Each entry goes to a *ledger*, which compares it with the desired one. A wrong or undesired
//! entry is *stale*. An entry that nodes share (in a *layer*) is *known* once a switch has listed
//! it, and is then recognized without decoding (`session/known.rs`).
//!
//! If a part cannot be decoded, for example because another program has added a flow with an
//! unknown action, single flows can no longer be deleted by key. Then the next bundle deletes
//! everything first. The same happens if the switch has so many other entries that their keys would
//! take more than [`STALE_MAX`] bytes.

use std::borrow::Borrow;
use std::time::Instant;

use openflow_rs::internal::{Listed, Listing};
use openflow_rs::{EncodedKey, Flow, FlowDesc, Group, MultipartReply, Part};
use weft_compiler::internal::{AddressFlow, packed};
use weft_compiler::pipeline::table;
use weft_compiler::{CompiledFlow, CompiledGroup, CompiledMeter};

use super::Note;
use super::connections::Connections;
use super::known::{Encoded, KnownEntries, Seen};
use super::ledger::{ByKey, Ledger};
use super::survey::Survey;
use crate::record::Pattern;
use crate::taps::{is_tap_flow, is_tap_meter};

/// Destinations of the entries.
pub(super) type Ledgers<'a> = (
    &'a mut Ledger<CompiledFlow>,
    &'a mut Ledger<CompiledGroup>,
    &'a mut Ledger<CompiledMeter>,
);

/// Requests for lists of one kind, which share a transaction ID.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Awaited {
    pub(super) xid: u32,
    /// Number of the lists that have not ended.
    pub(super) lists: usize,
    /// True if they leave entries out.
    pub(super) is_partial: bool,
}

impl Awaited {
    fn has(self, xid: u32) -> bool {
        self.lists > 0 && self.xid == xid
    }

    /// Notes a part of a list.
    fn advance(&mut self, has_more: bool) {
        self.lists -= usize::from(!has_more);
    }
}

/// Pending requests, and the numbers of entries so far.
#[derive(Debug, Default)]
pub(super) struct Reading {
    pub(super) flows: Awaited,
    pub(super) groups: Awaited,
    pub(super) meters: Awaited,
    /// The request for the sizes of the tables.
    pub(super) sizes: Awaited,
    /// `Some` while only markers and sizes are read (`session/short_read.rs`).
    pub(super) survey: Option<Box<Survey>>,
    /// If single groups are read: how many of them the switch still has to list, by its markers.
    pub(super) unlisted_groups: Option<i64>,
    seen_flows: Option<Seen<CompiledFlow>>,
    seen_groups: Option<Seen<CompiledGroup>>,
    found: usize,
    stale: usize,
    /// Bytes that are needed to delete the stale entries one by one.
    stale_bytes: usize,
    /// The flows of addresses that ports have resolved by DNS. No ledger has them, because
    /// `session/packets/domain_names.rs` writes them.
    pub(super) addresses: Vec<AddressFlow>,
    address_bytes: usize,
    /// True if a part could not be decoded, or the switch has too many stale entries.
    pub(super) is_broken: bool,
    /// True if the temporary flows and meters that copy packets (`taps.rs`) are not stale.
    pub(super) ignores_taps: bool,
    /// True if the flows that count connections (`session/record.rs`) are not stale.
    pub(super) ignores_entries: bool,
}

impl Reading {
    /// Processes one part of a reply.
    pub(super) fn take_in(
        &mut self,
        xid: u32,
        part: Part<MultipartReply>,
        (flows, groups, meters): Ledgers<'_>,
        connections: &mut Connections,
    ) {
        match part.body {
            MultipartReply::Flows(entries) if self.flows.has(xid) => {
                for entry in entries {
                    self.found_flow(entry, flows, connections);
                }
                self.flows.advance(part.more);
            }
            MultipartReply::Groups(entries) if self.groups.has(xid) => {
                self.count_groups(entries.len());
                for entry in entries {
                    self.found_group(entry, groups, connections);
                }
                self.groups.advance(part.more);
            }
            MultipartReply::Meters(entries) if self.meters.has(xid) => {
                for entry in entries {
                    if self.ignores_taps && is_tap_meter(entry.id) {
                        continue;
                    }
                    let is_same = meters.found(entry.id, |wanted| wanted.meter == entry);
                    self.count(is_same, ENTRY);
                }
                self.meters.advance(part.more);
            }
            sizes if self.sizes.has(xid) => {
                if let Some(survey) = &mut self.survey {
                    survey.take_sizes(&sizes);
                }
                self.sizes.advance(part.more);
            }
            _ => {}
        }
    }

    /// Returns whether a message with this transaction ID may list flows or groups.
    pub(super) fn awaits(&self, xid: u32) -> bool {
        self.flows.has(xid) || self.groups.has(xid)
    }

    /// Like [`Reading::take_in`], but decodes only entries that are not known.
    pub(super) fn take_listing(
        &mut self,
        (xid, listing): (u32, &Listing<'_>),
        (flows, groups, _): Ledgers<'_>,
        connections: &mut Connections,
        (known, now): (&KnownEntries, Instant),
    ) {
        if listing.has_flows && self.flows.has(xid) {
            let mut seen = self
                .seen_flows
                .take()
                .unwrap_or_else(|| known.flows.begin(now));
            self.recognize(listing, (flows, &mut seen), |reading, listed, flows| {
                let entry = reading.valid(listed.flow())?;
                reading.found_flow(entry, flows, connections)
            });
            self.seen_flows = Some(seen);
            self.flows.advance(listing.more);
        } else if !listing.has_flows && self.groups.has(xid) {
            self.count_groups(listing.entries.len());
            let mut seen = self
                .seen_groups
                .take()
                .unwrap_or_else(|| known.groups.begin(now));
            self.recognize(listing, (groups, &mut seen), |reading, listed, groups| {
                let entry = reading.valid(listed.group())?;
                reading.found_group(entry, groups, connections)
            });
            self.seen_groups = Some(seen);
            self.groups.advance(listing.more);
        }
    }

    /// Passes the recognized entries to the ledgers, after the last part.
    pub(super) fn finish(
        &mut self,
        (flows, groups, _): Ledgers<'_>,
        connections: &mut Connections,
    ) {
        // The rest were counted when they were listed.
        let found = self.found;
        if let Some(mut seen) = self.seen_flows.take() {
            if !self.flows.is_partial {
                flows.found_layers(|layer| seen.take_layer(layer));
            }
            for flow in seen.into_rest() {
                self.compare_flow(&flow, true, flows, connections);
            }
        }
        if let Some(mut seen) = self.seen_groups.take() {
            if !self.groups.is_partial {
                groups.found_layers(|layer| seen.take_layer(layer));
            }
            for group in seen.into_rest() {
                self.found_group(group.group(), groups, connections);
            }
        }
        self.found = found;
    }

    /// Handles a part of a reply that cannot be decoded.
    pub(super) fn note_undecodable(&mut self, xid: u32) {
        self.is_broken |= self.awaits(xid) || self.meters.has(xid);
    }

    /// Returns whether all replies are complete, or further parts are not needed.
    pub(super) fn is_done(&self) -> bool {
        let waits = [self.flows, self.groups, self.meters, self.sizes];
        self.is_broken || waits.iter().all(|it| it.lists == 0)
    }

    /// Returns the result for the log.
    pub(super) fn note(&self) -> Note {
        match self.is_broken {
            true => Note::Unreadable,
            false => Note::Read {
                found: self.found,
                stale: self.stale,
            },
        }
    }

    /// Returns the flow's key if it is the desired one.
    fn found_flow(
        &mut self,
        entry: FlowDesc,
        flows: &mut Ledger<CompiledFlow>,
        connections: &mut Connections,
    ) -> Option<EncodedKey> {
        if let Some(survey) = &mut self.survey {
            survey.take_marker(&entry.flow);
        }
        // Flows that the switch has learnt itself are ignored.
        if table::is_learnt(entry.flow.table) || self.ignores_taps && is_tap_flow(&entry) {
            return None;
        }
        if self.ignores_entries && Pattern::of_entry(&entry.flow).is_some() {
            return None;
        }
        // A flow with a timeout is never weft's, even if it is otherwise equal.
        let lasts = entry.idle_timeout == 0 && entry.hard_timeout == 0;
        if let Some(address) = AddressFlow::of(&entry.flow)
            && lasts
            && self.address_bytes < ADDRESSES_MAX
        {
            self.address_bytes += ENTRY + size_of_val(address.clauses.as_slice());
            self.addresses.push(address);
            return None;
        }
        let flow = self.valid(CompiledFlow::new(entry.flow))?;
        self.compare_flow(&flow, lasts, flows, connections)
    }

    /// Counts one of [`Reading::addresses`] as stale.
    pub(super) fn found_stale(
        &mut self,
        flow: Flow,
        flows: &mut Ledger<CompiledFlow>,
        connections: &mut Connections,
    ) {
        if let Some(flow) = self.valid(CompiledFlow::new(flow)) {
            self.compare_flow(&flow, true, flows, connections);
        }
    }

    /// Returns the flow's key if it is the desired one. `lasts`: it has no timeout.
    fn compare_flow(
        &mut self,
        flow: &CompiledFlow,
        lasts: bool,
        flows: &mut Ledger<CompiledFlow>,
        connections: &mut Connections,
    ) -> Option<EncodedKey> {
        let is_same = flows.found(flow.key().clone(), |wanted| lasts && wanted == flow);
        if !is_same {
            connections.found_flow(flow);
        }
        self.count(is_same, packed(flow).length().saturating_add(ENTRY));
        is_same.then(|| flow.key().clone())
    }

    /// Returns the group's number if it is the desired one.
    fn found_group(
        &mut self,
        entry: Group,
        groups: &mut Ledger<CompiledGroup>,
        connections: &mut Connections,
    ) -> Option<u32> {
        let group = entry.canonical();
        let is_same = groups.found(group.id, |wanted| wanted.group() == group);
        if !is_same {
            let wanted = groups.wanted(&group.id);
            connections.found_group(&group, wanted.map(|wanted| &**wanted));
        }
        // A bucket can have a translation, whose connections are flushed.
        let buckets = group.buckets.len().saturating_add(1);
        self.count(is_same, buckets.saturating_mul(ENTRY));
        is_same.then_some(group.id)
    }

    /// Counts the listed entries that are known, and passes the others to `decode`.
    /// That function returns the key of an entry if it is the desired one.
    fn recognize<V: Encoded>(
        &mut self,
        listing: &Listing<'_>,
        (ledger, seen): (&mut Ledger<V>, &mut Seen<V>),
        mut decode: impl FnMut(&mut Reading, &Listed<'_>, &mut Ledger<V>) -> Option<V::Key>,
    ) where
        ByKey<V>: Borrow<V::Key>,
    {
        let unknown = seen.recognize(&listing.entries);
        self.found += listing.entries.len() - unknown.len();
        for listed in &unknown {
            if let Some(key) = decode(self, listed, ledger)
                && let Some(shared) = ledger.shared(&key)
            {
                seen.learn(listed, shared);
            }
        }
    }

    fn count_groups(&mut self, listed: usize) {
        let rest = |it: i64| it.saturating_sub_unsigned(listed as u64);
        self.unlisted_groups = self.unlisted_groups.map(rest);
    }

    /// Marks the reading as broken after an error.
    fn valid<T, E>(&mut self, outcome: Result<T, E>) -> Option<T> {
        self.is_broken |= outcome.is_err();
        outcome.ok()
    }

    /// Counts an entry, which takes this many bytes if it is stale.
    fn count(&mut self, is_same: bool, bytes: usize) {
        self.found += 1;
        if !is_same {
            self.stale += 1;
            self.stale_bytes = self.stale_bytes.saturating_add(bytes);
            self.is_broken |= self.stale_bytes > STALE_MAX;
        }
    }
}

/// In bytes. Enough for about 100,000 flows of another program.
pub(super) const STALE_MAX: usize = 32 << 20;
/// In bytes. Enough for 250 ports with all their addresses. Further flows count as stale.
const ADDRESSES_MAX: usize = 64 << 20;
/// Memory for an entry besides its key, in bytes: its place in a table, and the connections that it
/// translates.
const ENTRY: usize = 192;
