//! Flushes tracked connections that are no longer valid.
//!
//! ```text
//!  zones of new ports ──▶ NXT_CT_FLUSH_ZONE │ bundle │ NXT_CT_FLUSH, twice ◀── translations that the bundle removed
//! ```
//!
//! Flows and buckets with `ct(commit,nat(…))` define translations. When such a flow or bucket is
//! removed, its translation ends. This is derived from the difference between the switch and the
//! desired flows, so it also works for removals while no controller was connected.
//!
//! The *zone* of a port is its own table of tracked connections. It is *stale* if an earlier port
//! with the same OpenFlow number may have left connections in it.
//!
//! A connection to an address that only later becomes a virtual one would stay untranslated for as
//! long as its client sends. So a new group ends such connections.
//!
//! A switch caches decisions for known packets, and revalidates them after a change of flows. Until
//! then, a packet could create a flushed connection again. So the flush follows a moment after the
//! bundle, and is repeated later.
//!
//! A switch does not acknowledge a flush, so a barrier follows the last one. If the switch
//! disconnects before it answers, the flush is sent again. Its other messages prove nothing: those
//! from a time of partition arrive later.
//!
//! Each flush makes Open vSwitch search all connections of the node, so their rate is limited. If
//! many translations of one kind end, one flush covers all connections of this kind. Most of these
//! are then tracked again with the same translation.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use openflow_rs::{
    Action, CtFlush, CtTuple, Field, Flow, Group, Match, Message, NatDirection, Zone,
};
use rustc_hash::{FxHashMap, FxHashSet};
use weft_compiler::internal::{FlowLayer, GroupLayer};
use weft_compiler::{CompiledFlow, CompiledGroup, Ofport};

use super::ledger::{Change, Held, Ledger};
use super::request::{self, encode};

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Connections {
    /// Zones to flush before the next bundle.
    stale_zones: BTreeSet<Ofport>,
    /// Zones that were flushed before the bundle in flight. They stay stale until its barrier, in
    /// case the connection to the switch ends.
    flushing: BTreeSet<Ofport>,
    /// Translations that the next bundle, or the one in flight, removes.
    ending: Vec<CtFlush>,
    /// Translations that have ended, each with the schedule of its flushes.
    ended: FxHashMap<CtFlush, Ended>,
    /// Flushes that were sent for the last time and may be lost, each with the transaction ID of
    /// its barrier.
    doubtful: Vec<(CtFlush, u32)>,
    next_order: u64,
    /// Earliest time of the next flush.
    pause: Option<Instant>,
    /// Transaction IDs of the last flush.
    sent: Vec<u32>,
}

/// Schedule of a flush.
#[derive(Clone, Copy, Debug)]
struct Ended {
    at: Instant,
    /// Order among flushes that are due.
    order: u64,
    /// False if the flush will be repeated.
    is_last: bool,
}

impl Connections {
    /// Adds zones that new ports will use.
    pub(super) fn begin_zones(&mut self, zones: BTreeSet<Ofport>) {
        self.stale_zones.extend(zones);
    }

    /// Returns the zones of the ports that wait for their first flows.
    pub(super) fn stale_zones(&self) -> &BTreeSet<Ofport> {
        &self.stale_zones
    }

    /// Returns whether zones must be flushed before the next bundle.
    pub(super) fn has_stale_zones(&self) -> bool {
        !self.stale_zones.is_empty()
    }

    /// Returns the messages that flush all stale zones. They are sent before a bundle.
    pub(super) fn flush_zones(&mut self, mut take_xid: impl FnMut() -> u32) -> Bytes {
        self.flushing.clone_from(&self.stale_zones);
        let mut bytes = BytesMut::new();
        for zone in &self.flushing {
            bytes.extend_from_slice(&encode(take_xid(), Message::CtFlushZone(zone.get())));
        }
        bytes.freeze()
    }

    /// Schedules one flush for connections with an address that another port or node now has. It
    /// is not repeated, because the address soon has new connections.
    pub(super) fn disinherit(
        &mut self,
        inherited: impl IntoIterator<Item = CtFlush>,
        now: Instant,
    ) {
        // Sorted, so that a replay sends the same messages.
        let mut inherited = Vec::from_iter(inherited);
        inherited.sort_by_key(|it| (it.zone, it.original.source, it.reply.source));
        for connections in inherited {
            let ended = Ended {
                at: now,
                order: self.next_order,
                is_last: true,
            };
            self.next_order = self.next_order.wrapping_add(1);
            self.ended.entry(connections).or_insert(ended);
        }
    }

    /// Handles a flow on the switch that will be removed or replaced.
    pub(super) fn found_flow(&mut self, flow: &CompiledFlow) {
        self.ending.extend(of_flow(flow));
    }

    /// Handles a group on the switch that will be removed, or replaced by `wanted`. For a removed
    /// group, the connections that used it are unknown, so all clients of UDP are assumed.
    pub(super) fn found_group(&mut self, group: &Group, wanted: Option<&CompiledGroup>) {
        let of_any_client = CtFlush {
            protocol: UDP,
            ..CtFlush::default()
        };
        let connections = match wanted {
            Some(wanted) => wanted.connections.as_deref(),
            None => Some(&of_any_client),
        };
        let connections = connections.into_iter();
        let ending = connections.flat_map(|connections| of_buckets(group, connections));
        self.ending.extend(ending);
    }

    /// Collects the translations that these changes remove.
    pub(super) fn plan(
        &mut self,
        (flows, has_flows): (&[Change<CompiledFlow>], &Ledger<CompiledFlow>),
        (groups, has_groups): (&[Change<CompiledGroup>], &Ledger<CompiledGroup>),
    ) {
        for change in flows {
            let old = match change {
                Change::Put { held, .. } => held.entry(),
                Change::Remove(key) => has_flows.installed(key),
            };
            self.ending.extend(old.and_then(|old| of_flow(old)));
        }
        // `begun` has the untranslated connections of new groups. An address that an old group has
        // served is `known`, and needs no such flush.
        let (mut begun, mut known) = (Vec::new(), FxHashSet::default());
        for change in groups {
            let old = match change {
                Change::Put { held, .. } => held.entry(),
                Change::Remove(id) => has_groups.installed(id),
            };
            self.ending
                .extend(old.into_iter().flat_map(|old| of_group(old)));
            known.extend(old.and_then(|old| untranslated(old)));
            if let Change::Put {
                entry,
                held: Held::Nothing,
                ..
            } = change
            {
                begun.extend(untranslated(entry));
            }
        }
        begun.retain(|it| known.insert(it.clone()));
        // A switch with more new groups than this is new itself. Their flushes would delay those
        // that matter.
        self.ending.extend(begun.into_iter().take(MANY));
        if self.has_no_flush() {
            return;
        }
        let mut stays = FxHashSet::default();
        for change in flows {
            if let Change::Put { entry, .. } = change {
                stays.extend(of_flow(entry));
            }
        }
        for change in groups {
            if let Change::Put { entry, .. } = change {
                stays.extend(of_group(entry));
            }
        }
        self.keep(&stays);
    }

    /// Keeps the translations of layers that are sent as a whole. Call it after
    /// [`Connections::plan`].
    pub(super) fn plan_layers(&mut self, flows: &[FlowLayer], groups: &[GroupLayer]) {
        if self.has_no_flush() {
            return;
        }
        let flows = flows.iter().flat_map(FlowLayer::visible);
        let groups = groups.iter().flat_map(GroupLayer::visible);
        let stays = flows.filter_map(|flow| of_flow(flow));
        self.keep(&stays.chain(groups.flat_map(|it| of_group(it))).collect());
    }

    fn has_no_flush(&self) -> bool {
        self.ending.is_empty() && self.ended.is_empty() && self.doubtful.is_empty()
    }

    /// Cancels the flushes of translations that the new flows and groups have too.
    fn keep(&mut self, stays: &FxHashSet<CtFlush>) {
        self.ending.retain(|ending| !stays.contains(ending));
        // Cancels flushes for endpoints that are added again, whose new connections are valid.
        self.ended.retain(|ended, _| !stays.contains(ended));
        self.doubtful.retain(|(sent, _)| !stays.contains(sent));
    }

    /// Handles the barrier after a bundle.
    pub(super) fn bundle_ended(&mut self, is_committed: bool, now: Instant) {
        for zone in std::mem::take(&mut self.flushing) {
            self.stale_zones.remove(&zone);
        }
        if is_committed {
            for ending in coalesce(std::mem::take(&mut self.ending)) {
                let ended = Ended {
                    at: now + REVALIDATION,
                    order: self.next_order,
                    is_last: false,
                };
                self.next_order = self.next_order.wrapping_add(1);
                self.ended.insert(ending, ended);
            }
        }
    }

    /// Returns the time of the next flush, if any.
    pub(super) fn flush_at(&self) -> Option<Instant> {
        let first = self.ended.values().map(|ended| ended.at).min();
        first.map(|first| self.pause.map_or(first, |pause| pause.max(first)))
    }

    /// Returns the messages of the flushes that are due.
    pub(super) fn flush(
        &mut self,
        now: Instant,
        mut take_xid: impl FnMut() -> u32,
    ) -> Option<Bytes> {
        if self.flush_at().is_none_or(|at| now < at) {
            return None;
        }
        let due = self.ended.iter().filter(|(_, ended)| ended.at <= now);
        let mut due: Vec<_> = due.map(|(what, ended)| (*ended, what.clone())).collect();
        due.sort_unstable_by_key(|(ended, _)| ended.order);
        let (mut bytes, mut barrier) = (BytesMut::new(), None);
        self.sent.clear();
        for (ended, what) in due.into_iter().take(BATCH) {
            match ended.is_last {
                true => {
                    self.ended.remove(&what);
                    let barrier = barrier.get_or_insert_with(&mut take_xid);
                    self.doubtful.push((what.clone(), *barrier));
                }
                false => {
                    let again = Ended {
                        at: now + REVALIDATION_MAX,
                        is_last: true,
                        ..ended
                    };
                    self.ended.insert(what.clone(), again);
                }
            }
            for what in without_icmp6(what) {
                let xid = take_xid();
                self.sent.push(xid);
                bytes.extend_from_slice(&encode(xid, Message::CtFlush(what)));
            }
        }
        if let Some(xid) = barrier {
            bytes.extend_from_slice(&request::barrier(xid));
        }
        self.pause = Some(now + PAUSE);
        Some(bytes.freeze())
    }

    /// Handles the answer to a barrier. The flushes before it have arrived.
    pub(super) fn confirm(&mut self, xid: u32) {
        self.doubtful.retain(|(_, barrier)| *barrier != xid);
    }

    /// Schedules the flushes that may be lost for the next connection to the switch.
    pub(super) fn disconnected(&mut self, now: Instant) {
        let lost = std::mem::take(&mut self.doubtful);
        self.disinherit(lost.into_iter().map(|it| it.0), now);
    }

    /// Returns whether the last flush has used this transaction ID.
    pub(super) fn has_sent(&self, xid: u32) -> bool {
        self.sent.contains(&xid)
    }
}

/// Replaces a flush that could include ICMPv6 by flushes for TCP, UDP and SCTP. Open vSwitch's
/// userspace datapath aborts the process when it flushes a single ICMPv6 connection (`conntrack.c`,
/// `reverse_icmp6_type`; seen with 3.1). Such a connection expires when the ping pauses.
fn without_icmp6(what: CtFlush) -> Vec<CtFlush> {
    let addresses = [&what.original, &what.reply].map(|tuple| [tuple.source, tuple.destination]);
    let is_ipv6 = addresses.iter().flatten().flatten().any(IpAddr::is_ipv6);
    match what.protocol {
        ICMP6 => return Vec::new(),
        0 if is_ipv6 => {}
        _ => return vec![what],
    }
    let with = |protocol| CtFlush {
        protocol,
        ..what.clone()
    };
    [TCP, UDP, SCTP].map(with).into()
}

/// Returns the connections that a flow translates.
pub(super) fn of_flow(flow: &CompiledFlow) -> Option<CtFlush> {
    if !flow.translates() {
        return None;
    }
    let Flow {
        matches, actions, ..
    } = flow.flow();
    let connections = matched(&matches);
    // TCP connections are not flushed: the endpoint can then close them, and clients notice if it
    // is gone.
    match connections.protocol {
        TCP => None,
        _ => translation(&connections, &actions),
    }
}

fn of_group(group: &CompiledGroup) -> Vec<CtFlush> {
    let connections = group.connections.as_deref();
    connections.map_or_else(Vec::new, |connections| {
        of_buckets(&group.group(), connections).collect()
    })
}

/// Returns the untranslated connections to a group's virtual address: those that expect replies
/// from that address itself, and not from an endpoint.
fn untranslated(group: &CompiledGroup) -> Option<CtFlush> {
    let mut connections = group.connections.as_deref()?.clone();
    connections.reply.source = Some(connections.original.destination?);
    connections.original.destination_port = None;
    Some(connections)
}

fn of_buckets(group: &Group, connections: &CtFlush) -> impl Iterator<Item = CtFlush> {
    let buckets = group.buckets.iter();
    buckets.filter_map(move |bucket| translation(connections, &bucket.actions))
}

/// Returns the connections that a flow matches. Matches of prefixes are ignored, because a flush
/// does not support them.
fn matched(matches: &Match) -> CtFlush {
    let exact = |field| matches.exact_value(field);
    let address = |v4, v6| {
        let v4 = exact(v4).and_then(|bits| u32::try_from(bits).ok());
        let v4 = v4.map(|bits| std::net::Ipv4Addr::from_bits(bits).into());
        v4.or_else(|| exact(v6).map(|bits| std::net::Ipv6Addr::from_bits(bits).into()))
    };
    let port = |fields: [Field; 3]| {
        let port = fields.into_iter().find_map(exact);
        port.and_then(|port| u16::try_from(port).ok())
    };
    let protocol = exact(Field::IpProto).and_then(|protocol| u8::try_from(protocol).ok());
    CtFlush {
        protocol: protocol.unwrap_or(0),
        original: CtTuple {
            source: address(Field::Ipv4Src, Field::Ipv6Src),
            destination: address(Field::Ipv4Dst, Field::Ipv6Dst),
            source_port: port([Field::TcpSrc, Field::UdpSrc, Field::SctpSrc]),
            destination_port: port([Field::TcpDst, Field::UdpDst, Field::SctpDst]),
            ..CtTuple::default()
        },
        ..CtFlush::default()
    }
}

/// Returns the connections that actions translate when they commit them. `connections` are those
/// that the actions apply to.
fn translation(connections: &CtFlush, actions: &[Action]) -> Option<CtFlush> {
    let ct = actions.iter().find_map(|action| match action {
        Action::Ct(ct) if ct.commit => Some(ct),
        _ => None,
    })?;
    let nat = ct.actions.iter().find_map(|action| match action {
        Action::Nat(nat) => Some(nat),
        _ => None,
    })?;
    let (address, _) = nat.addresses?;
    // Not for a range, since each connection uses one port of it.
    let port = nat
        .ports
        .and_then(|(port, last)| last.is_none().then_some(port));
    let mut translated = connections.clone();
    let reply = &mut translated.reply;
    match nat.direction? {
        NatDirection::Destination => {
            (reply.source, reply.source_port) = (Some(address), port);
        }
        NatDirection::Source => {
            (reply.destination, reply.destination_port) = (Some(address), port);
        }
    }
    if let Zone::Number(zone) = ct.zone {
        translated.zone = Some(zone);
    }
    Some(translated)
}

/// Removes duplicates. Replaces many flushes that differ only in the endpoint by one for all
/// endpoints.
fn coalesce(ending: Vec<CtFlush>) -> Vec<CtFlush> {
    let of_all = |one: &CtFlush| CtFlush {
        reply: CtTuple::default(),
        ..one.clone()
    };
    let mut counts: FxHashMap<CtFlush, usize> = FxHashMap::default();
    for one in &ending {
        *counts.entry(of_all(one)).or_default() += 1;
    }
    let mut known = FxHashSet::default();
    let coalesced = ending.into_iter().map(|one| {
        let all = of_all(&one);
        // Not if the flush would include all connections of the node.
        let is_bounded = all.original != CtTuple::default() || all.zone.is_some();
        let are_many = counts.get(&all).is_some_and(|count| *count > MANY);
        if is_bounded && are_many { all } else { one }
    });
    coalesced.filter(|one| known.insert(one.clone())).collect()
}

/// Usual time that a switch needs to revalidate its cache after a change of flows.
const REVALIDATION: Duration = Duration::from_millis(100);
/// Maximum time for that, on a very busy switch.
const REVALIDATION_MAX: Duration = Duration::from_secs(2);
/// Maximum number of endpoints of one address that are flushed separately.
const MANY: usize = 128;
/// Maximum number of flushes at once, and the pause after them.
const BATCH: usize = 8;
const PAUSE: Duration = Duration::from_millis(100);
/// IP protocols.
const TCP: u8 = 6;
const UDP: u8 = 17;
const SCTP: u8 = 132;
const ICMP6: u8 = 58;

#[cfg(test)]
mod tests;
