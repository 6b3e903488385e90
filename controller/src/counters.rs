//! Reads the counters of a switch: dropped packets, bytes in tunnels, packets for the controller,
//! and the traffic of one port.
//!
//! | request (OpenFlow 1.5 §7.3.5) | gives |
//! | --- | --- |
//! | `OFPMP_TABLE_STATS` | look-ups minus matches: packets that no flow of a table accepts |
//! | `OFPMP_FLOW_DESC` of two small tables | packets that ACLs deny |
//! | `OFPMP_PORT_STATS` | traffic of the tunnel port, or of a pod |
//! | `OFPMP_METER_STATS` | packets that were sent to the controller, or dropped by a limit |
//!
//! Requests have transaction ID 0, which no request of a session has. A switch answers in order, so
//! the meters end a round.

use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::internal::{Listed, Listing, Statistics};
use openflow_rs::{ALL_METERS, Message, MultipartRequest, Part, PortNo};
use weft_compiler::internal::{Stage, is_bandwidth_meter, ofport_of_meter};
use weft_compiler::pipeline::{TUNNEL_OFPORT, table};
use weft_inspect::internal::DroppedRequests;
use weft_inspect::snapshot::{Counters, DropReason, PacketKind, Traffic};

use crate::session::flows_of;

/// The round in progress.
#[derive(Debug, Default)]
pub(crate) struct CounterReader {
    round: Option<(Counters, DroppedRequests)>,
}

/// When rounds begin. A round has one probe interval in which it may join other messages, such as
/// an echo request, and so needs no wake-up and no write of its own.
#[derive(Debug)]
pub(crate) struct Rounds {
    probe: Duration,
    earliest: Instant,
}

/// The meaning of a reply to one of these requests.
#[derive(Debug, PartialEq)]
pub(crate) enum Counted {
    Incomplete,
    Round(Counters, DroppedRequests),
    Port(u32, Traffic),
}

impl Rounds {
    pub(crate) fn new(probe: Duration, now: Instant) -> Rounds {
        let earliest = now + probe / 2;
        Rounds { probe, earliest }
    }

    /// Returns whether a round begins now. `is_writing` is true if other messages are about to be
    /// sent.
    pub(crate) fn begins(&mut self, now: Instant, is_writing: bool) -> bool {
        let begins = now >= self.due_at() || is_writing && now >= self.earliest;
        if begins {
            let after_delay = now + self.probe * (ROUND_PROBES - 1);
            self.earliest = after_delay.max(self.earliest + self.probe * ROUND_PROBES);
        }
        begins
    }

    /// Returns the latest time for the next round.
    pub(crate) fn due_at(&self) -> Instant {
        self.earliest + self.probe
    }
}

impl CounterReader {
    /// Starts a round, and returns its requests.
    pub(crate) fn begin(&mut self) -> Bytes {
        self.round = Some(Default::default());
        let denied = |table: table::TableId| encode(flows_of(table.get()));
        let requests = [
            encode(Statistics::table_request()),
            DENIALS.map(denied).concat().into(),
            port_request(TUNNEL_OFPORT.into()),
            encode(Statistics::meter_request(ALL_METERS)),
        ];
        requests.concat().into()
    }

    /// Takes a message if it lists flows for a round. Decodes only those that may drop packets.
    pub(crate) fn take_flows(&mut self, xid: u32, message: &[u8]) -> bool {
        let listing = (xid == 0).then(|| Listing::of(message)).flatten();
        let Some(listing) = listing.filter(|it| it.has_flows) else {
            return false;
        };
        if let Some((round, _)) = &mut self.round {
            let is_short = |it: &&Listed<'_>| it.lasting[1].len() <= NO_ACTIONS_MAX;
            let flows = listing
                .entries
                .iter()
                .filter(is_short)
                .flat_map(Listed::flow);
            for drop in flows.filter(|it| it.flow.actions.is_empty()) {
                round.add_dropped(DropReason::Policy, drop.stats.packets.unwrap_or(0));
            }
        }
        true
    }

    /// Takes any other message. `None` if it is for the session.
    pub(crate) fn take(&mut self, xid: u32, message: &Message) -> Option<Counted> {
        let (0, Message::MultipartReply(part)) = (xid, message) else {
            return None;
        };
        let mut unrequested = Default::default();
        let (round, requests) = self.round.as_mut().unwrap_or(&mut unrequested);
        match Statistics::of(&part.body)? {
            Statistics::Misses(tables) => {
                for (table, missed) in tables {
                    if let Some((_, reason)) = MISSES.iter().find(|it| it.0.get() == table) {
                        round.add_dropped(*reason, missed);
                    }
                }
            }
            Statistics::Ports(ports) => {
                if let Some(stats) = ports.first() {
                    let traffic = Traffic {
                        received_packets: stats.packets.0,
                        sent_packets: stats.packets.1,
                        received_bytes: stats.bytes.0,
                        sent_bytes: stats.bytes.1,
                    };
                    if stats.port.0 != u32::from(TUNNEL_OFPORT) {
                        return Some(Counted::Port(stats.port.0, traffic));
                    }
                    round.tunnel = traffic;
                }
            }
            Statistics::Meters(meters) => {
                for (meter, all, limited) in meters {
                    let kind = PacketKind::of_meter(meter);
                    if is_bandwidth_meter(meter) {
                        round.add_dropped(DropReason::RateLimit, limited);
                    } else if let Some(PacketKind::Dhcp | PacketKind::Dns) = kind {
                        round.add_dropped(DropReason::RequestLimit, limited);
                        if limited > 0 {
                            let of_port = requests.entry(ofport_of_meter(meter)).or_default();
                            *of_port = of_port.saturating_add(limited);
                        }
                    }
                    if let Some(kind) = kind {
                        let [sent, dropped] = round.metered.entry(kind).or_default();
                        *sent = sent.saturating_add(all.saturating_sub(limited));
                        *dropped = dropped.saturating_add(limited);
                    }
                }
                if let Some((round, requests)) = self.round.take_if(|_| !part.more) {
                    return Some(Counted::Round(round, requests));
                }
            }
        }
        Some(Counted::Incomplete)
    }
}

/// Returns the request for the traffic of an OpenFlow port.
pub(crate) fn port_request(port: u32) -> Bytes {
    encode(Statistics::port_request(PortNo(port)))
}

fn encode(request: MultipartRequest) -> Bytes {
    let message = Message::MultipartRequest(Part::last(request));
    message.encode(0).expect("the request has a few bytes")
}

/// Mean time between two rounds, in probe intervals.
const ROUND_PROBES: u32 = 3;
/// Most bytes of the instructions of a flow without actions: one empty list.
const NO_ACTIONS_MAX: usize = 8;
/// Tables in which a miss is a lost packet.
pub(crate) const MISSES: [(table::TableId, DropReason); 7] = [
    (table::CLASSIFY, DropReason::UnknownSender),
    (Stage::LsInCheckPortSec.table(), DropReason::FalseSource),
    (Stage::LsInIpPortSec.table(), DropReason::FalseSource),
    (Stage::LsInOwn.table(), DropReason::FalseSource),
    (Stage::LsInLocate.table(), DropReason::UnknownDestination),
    (
        Stage::LrInArpResolve.table(),
        DropReason::UnknownDestination,
    ),
    (table::OUTPUT, DropReason::UnknownDestination),
];
/// Tables that drop the packets that ACLs deny.
pub(crate) const DENIALS: [table::TableId; 2] =
    [Stage::LsInStateful.table(), Stage::LsOutStateful.table()];

#[cfg(test)]
mod tests {
    use openflow_rs::{Action, Flow, FlowDesc, FlowStats, Match, MultipartReply};

    use super::*;

    const TABLE_STATS: u16 = 3;
    const PORT_STATS: u16 = 4;
    const METER_STATS: u16 = 9;

    #[test]
    fn a_round_joins_other_messages_and_is_not_more_frequent_for_them() {
        let start = Instant::now();
        for (writes_every, expected) in [(1, [3, 18, 33]), (5, [5, 20, 35]), (99, [8, 23, 38])] {
            let mut rounds = Rounds::new(Duration::from_secs(5), start);
            let begun = (1..45).filter(|second| {
                let now = start + Duration::from_secs(*second);
                rounds.begins(now, second % writes_every == 0)
            });
            assert_eq!(Vec::from_iter(begun), expected);
        }
    }

    #[test]
    fn the_meters_of_all_ports_add_up_for_each_kind() {
        // `ofp_meter_stats`, with one band.
        let meter = |(id, all, limited): (u32, u64, u64)| {
            let head = [&id.to_be_bytes()[..], &[0, 56], &[0; 10]].concat();
            let (all, limited) = (all.to_be_bytes(), limited.to_be_bytes());
            [&head[..], &all, &[0; 16], &limited, &[0; 8]].concat()
        };
        let meters = [
            (0x3_0001, 30, 10),
            (0x3_0002, 5, 1),
            (0x4_0001, 7, 0),
            (0x100_0001, 9, 4),
        ];
        let (kind, body) = (METER_STATS, meters.map(meter).concat().into());
        let reply = Message::MultipartReply(Part::last(MultipartReply::Unknown { kind, body }));
        let mut reader = CounterReader::default();
        reader.begin();
        let metered = [(PacketKind::Dhcp, [24, 11]), (PacketKind::Dns, [7, 0])].into();
        let expected = Counters {
            dropped: [(DropReason::RateLimit, 4), (DropReason::RequestLimit, 11)].into(),
            metered,
            ..Counters::default()
        };
        let expected = Counted::Round(expected, [(1, 10), (2, 1)].into());
        assert_eq!(reader.take(0, &reply), Some(expected));
    }

    #[test]
    fn only_flows_without_actions_count_as_denials() {
        let listed = |(actions, packets)| FlowDesc {
            flow: Flow {
                table: DENIALS[0].get(),
                priority: 1,
                cookie: 0,
                matches: Match::new(),
                actions,
            },
            idle_timeout: 0,
            hard_timeout: 0,
            flags: 0,
            importance: 0,
            stats: FlowStats {
                packets: Some(packets),
                ..FlowStats::default()
            },
        };
        let flows = [(vec![], 1), (vec![Action::DecTtl], 2), (vec![], 4)].map(listed);
        let reply = Message::MultipartReply(Part::last(MultipartReply::Flows(flows.into())));
        let mut reader = CounterReader::default();
        reader.begin();
        let taken = [7, 0].map(|xid| reader.take_flows(xid, &reply.encode(xid).unwrap()));
        assert_eq!(taken, [false, true]);
        assert_eq!(
            reader.round.unwrap().0.dropped,
            [(DropReason::Policy, 5)].into()
        );
    }

    #[test]
    fn replies_of_any_length_end_a_round_once_and_only_on_request() {
        for (length, byte) in (0..130).flat_map(|length| [(length, 0), (length, 0xff)]) {
            let reply = |kind| {
                let body = vec![byte; length].into();
                Message::MultipartReply(Part::last(MultipartReply::Unknown { kind, body }))
            };
            let mut reader = CounterReader::default();
            reader.begin();
            assert!(reader.take(0, &reply(TABLE_STATS)).is_some());
            assert!(reader.take(0, &reply(PORT_STATS)).is_some());
            assert_eq!(reader.take(7, &reply(METER_STATS)), None);
            let last = reply(METER_STATS);
            assert!(matches!(reader.take(0, &last), Some(Counted::Round(..))));
            assert_eq!(reader.take(0, &last), Some(Counted::Incomplete));
        }
    }
}
