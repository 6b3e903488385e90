//! Reads the counters of a switch: dropped packets, bytes in tunnels, packets for the controller, and the traffic of one port.
//!
//! | request (OpenFlow 1.5 §7.3.5) | gives |
//! | --- | --- |
//! | `OFPMP_TABLE_STATS` | look-ups minus matches: packets that no flow of a table accepts |
//! | `OFPMP_FLOW_DESC` of two small tables | packets that ACLs deny |
//! | `OFPMP_PORT_STATS` | traffic of the tunnel port, or of a pod |
//! | `OFPMP_METER_STATS` | packets that were sent to the controller, or limited |
//!
//! Requests have transaction ID 0, which no request of a session has. A switch answers in order, so the meters end a round.

use bytes::Bytes;
use openflow_rs::{ALL_METERS, FlowRequest, Message, MultipartReply, MultipartRequest, Part};
use weft_compiler::pipeline::{Stage, TUNNEL_OFPORT, table};
use weft_inspect::snapshot::{Counters, DropReason, PacketKind, Traffic};

/// The round in progress.
#[derive(Debug, Default)]
pub(crate) struct CounterReader {
    round: Option<Counters>,
}

/// The meaning of a reply to one of these requests.
#[derive(Debug, PartialEq)]
pub(crate) enum Counted {
    Incomplete,
    Round(Counters),
    Port(u32, Traffic),
}

impl CounterReader {
    /// Starts a round, and returns its requests.
    pub(crate) fn begin(&mut self) -> Bytes {
        self.round = Some(Counters::default());
        let denied = |table: table::TableId| {
            encode(MultipartRequest::Flows(FlowRequest {
                table: table.get(),
                ..FlowRequest::all()
            }))
        };
        let requests = [
            request(TABLE_STATS, None),
            DENIALS.map(denied).concat().into(),
            port_request(TUNNEL_OFPORT.into()),
            request(METER_STATS, Some(ALL_METERS)),
        ];
        requests.concat().into()
    }

    /// Takes a message. `None` if it is for the session.
    pub(crate) fn take(&mut self, xid: u32, message: &Message) -> Option<Counted> {
        let (0, Message::MultipartReply(part)) = (xid, message) else {
            return None;
        };
        let mut unrequested = Counters::default();
        let round = self.round.as_mut().unwrap_or(&mut unrequested);
        match &part.body {
            MultipartReply::Flows(flows) => {
                for drop in flows.iter().filter(|it| it.flow.actions.is_empty()) {
                    round.add_dropped(DropReason::Policy, drop.stats.packets.unwrap_or(0));
                }
            }
            MultipartReply::Unknown {
                kind: TABLE_STATS,
                body,
            } => {
                for (reason, missed) in body.chunks(TABLE_LENGTH).filter_map(misses) {
                    round.add_dropped(reason, missed);
                }
            }
            MultipartReply::Unknown {
                kind: PORT_STATS,
                body,
            } => match traffic(body) {
                Some((port, traffic)) if port == u32::from(TUNNEL_OFPORT) => round.tunnel = traffic,
                Some((port, traffic)) => return Some(Counted::Port(port, traffic)),
                None => {}
            },
            MultipartReply::Unknown {
                kind: METER_STATS,
                body,
            } => {
                let mut rest = &body[..];
                while let Some(after) = add_meter(round, rest) {
                    rest = after;
                }
                if let Some(round) = self.round.take_if(|_| !part.more) {
                    return Some(Counted::Round(round));
                }
            }
            _ => return None,
        }
        Some(Counted::Incomplete)
    }
}

/// Returns the request for the traffic of an OpenFlow port.
pub(crate) fn port_request(port: u32) -> Bytes {
    request(PORT_STATS, Some(port))
}

/// Returns the request for the counters of a meter.
pub(crate) fn meter_request(meter: u32) -> Message {
    let (kind, body) = (METER_STATS, [meter.to_be_bytes(), [0; 4]].concat().into());
    Message::MultipartRequest(Part::last(MultipartRequest::Unknown { kind, body }))
}

/// Returns the packets that a meter has dropped, from the reply to [`meter_request`]. 0 for other replies.
pub(crate) fn limited_packets(reply: &MultipartReply) -> u64 {
    match reply {
        MultipartReply::Unknown {
            kind: METER_STATS,
            body,
        } => counter(body, 40).unwrap_or(0),
        _ => 0,
    }
}

fn request(kind: u16, number: Option<u32>) -> Bytes {
    let body = number.map(|number| [number.to_be_bytes(), [0; 4]].concat());
    let body = body.unwrap_or_default().into();
    encode(MultipartRequest::Unknown { kind, body })
}

fn encode(request: MultipartRequest) -> Bytes {
    let message = Message::MultipartRequest(Part::last(request));
    message.encode(0).expect("the request has a few bytes")
}

/// Reads an `ofp_table_stats`. `None` if a miss in this table is no lost packet.
fn misses(entry: &[u8]) -> Option<(DropReason, u64)> {
    let number = *entry.first()?;
    let (_, reason) = MISSES.into_iter().find(|it| it.0.get() == number)?;
    Some((
        reason,
        counter(entry, 8)?.saturating_sub(counter(entry, 16)?),
    ))
}

/// Reads an `ofp_port_stats`.
fn traffic(entry: &[u8]) -> Option<(u32, Traffic)> {
    let traffic = Traffic {
        received_packets: counter(entry, 16)?,
        sent_packets: counter(entry, 24)?,
        received_bytes: counter(entry, 32)?,
        sent_bytes: counter(entry, 40)?,
    };
    Some((u32::from_be_bytes(bytes_at(entry, 4)?), traffic))
}

/// Adds the first `ofp_meter_stats`, and returns the others.
fn add_meter<'a>(round: &mut Counters, entries: &'a [u8]) -> Option<&'a [u8]> {
    let length = u16::from_be_bytes(bytes_at(entries, 4)?);
    let (entry, rest) = entries.split_at_checked(length.into())?;
    let (all, limited) = (counter(entry, 16)?, counter(entry, 40).unwrap_or(0));
    if let Some(kind) = PacketKind::of_meter(u32::from_be_bytes(bytes_at(entry, 0)?)) {
        round
            .metered
            .insert(kind, [all.saturating_sub(limited), limited]);
    }
    Some(rest)
}

/// A counter that the switch does not have is all ones, and counts as 0.
fn counter(entry: &[u8], offset: usize) -> Option<u64> {
    let value = u64::from_be_bytes(bytes_at(entry, offset)?);
    Some(if value == u64::MAX { 0 } else { value })
}

fn bytes_at<const N: usize>(entry: &[u8], offset: usize) -> Option<[u8; N]> {
    entry.get(offset..)?.first_chunk().copied()
}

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
const TABLE_STATS: u16 = 3;
const PORT_STATS: u16 = 4;
const METER_STATS: u16 = 9;
const TABLE_LENGTH: usize = 24;

#[cfg(test)]
mod tests {
    use super::*;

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
            assert!(matches!(reader.take(0, &last), Some(Counted::Round(_))));
            assert_eq!(reader.take(0, &last), Some(Counted::Incomplete));
        }
    }
}
