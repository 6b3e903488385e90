//! Replies to multipart requests: lists of entries, counts, and reports of the flow monitor
//! (OpenFlow 1.5 §7.3.5).
//!
//! Counters of packets are 0, except in the [record]. They have the size that Open vSwitch gives
//! them, so a controller reads as many bytes.
//!
//! Must not: hold the bytes of a whole list. Thousands of switches may be read at once.

use std::collections::VecDeque;

use bytes::{BufMut as _, Bytes};
use openflow_rs::{
    ALL_GROUPS, ALL_METERS, FlowRequest, MESSAGE_MAX, Message, Meter, MultipartReply,
    MultipartRequest, Part, PortDesc, PortNo, VERSION,
};

use super::pool::{EntryId, Pool};
use super::tables::{MATCH_AT, PRIORITY_AT, TABLE_AT, TABLES, Tables, match_end};
use super::{Refusal, decode, groups, long, record, short};
use crate::database::Ofports;
use crate::lock;

pub(super) enum Reply {
    Whole(Message),
    List(Listing),
}

/// The rest of a list of flows or groups, as they were at the time of the request.
pub(crate) struct Listing {
    xid: u32,
    kind: u16,
    /// Entries with their tables. Groups have table 0.
    entries: VecDeque<(u8, EntryId)>,
    /// Descriptions of a group that did not fit into the last part.
    left_over: VecDeque<Vec<u8>>,
}

pub(super) fn reply(
    tables: &Tables,
    ofports: &Ofports,
    xid: u32,
    request: MultipartRequest,
    pool: &Pool,
) -> Result<Reply, Refusal> {
    let list = |kind, entries: Vec<_>| {
        Reply::List(Listing {
            xid,
            kind,
            entries: entries.into(),
            left_over: VecDeque::new(),
        })
    };
    Ok(match request {
        MultipartRequest::Flows(request) => list(FLOWS, tables.select(&request, None, pool)?),
        MultipartRequest::Groups(ALL_GROUPS) => {
            let all = tables.groups.iter(&pool.groups);
            list(GROUPS, all.map(|id| (0, id)).collect())
        }
        MultipartRequest::Groups(id) => {
            let one = tables.group(id, pool).map(|id| (0, id));
            list(GROUPS, Vec::from_iter(one))
        }
        MultipartRequest::Meters(id) => {
            let meters = MultipartReply::Meters(meters(tables, id).cloned().collect());
            Reply::Whole(Message::MultipartReply(Part::last(meters)))
        }
        MultipartRequest::Ports(_) => {
            let ports = MultipartReply::Ports(lock(ofports).values().filter_map(port).collect());
            Reply::Whole(Message::MultipartReply(Part::last(ports)))
        }
        MultipartRequest::Unknown { kind, body } => {
            Reply::Whole(whole(kind, counters(tables, kind, &body, pool)?))
        }
        other => return Err(Refusal::Unsupported(format!("the request {other:?}"))),
    })
}

/// Describes a port by its number alone. No BFD runs here, so no watch is live.
fn port(number: &i64) -> Option<PortDesc> {
    Some(PortDesc {
        port: PortNo::from_u16((*number).try_into().ok()?),
        address: [0; 6],
        name: Bytes::new(),
        config: 0,
        state: 0,
        properties: Bytes::new(),
    })
}

fn counters(tables: &Tables, kind: u16, request: &[u8], pool: &Pool) -> Result<Vec<u8>, Refusal> {
    let mut body = Vec::new();
    match kind {
        AGGREGATE => {
            let count = tables.select(&flow_request(request)?, None, pool)?.len();
            body.put_slice(&[0, 0, 0, 36]);
            put_zero_counters(&mut body, &[PACKET_COUNT, BYTE_COUNT]);
            body.put_slice(&[0x80, 2, FLOW_COUNT << 1, 4]);
            body.put_u32(count as u32);
            body.put_bytes(0, OXS_PADDING);
        }
        TABLE_STATS => {
            for table in 0..TABLES {
                body.put_slice(&[table, 0, 0, 0]);
                body.put_u32(tables.flows.get(&table).map_or(0, |it| it.len() as u32));
                body.put_bytes(0, 16);
            }
        }
        PORT_STATS => {
            body.put_slice(&[0, 80, 0, 0]);
            body.put_u32(long(request, 0));
            body.put_bytes(0, 72);
        }
        METER_STATS => {
            for meter in meters(tables, long(request, 0)) {
                let length = 40 + 16 * meter.bands.len();
                body.put_u32(meter.id);
                body.put_u16(length as u16);
                body.put_bytes(0, length - 6);
            }
        }
        FLOW_MONITOR => {}
        _ => return Err(Refusal::Unsupported(format!("multipart type {kind}"))),
    }
    Ok(body)
}

/// Returns the flow monitor's report to the connection that has changed flows (`OFPFME_ABBREV`).
pub(super) fn own_change() -> Message {
    whole(FLOW_MONITOR, vec![0, 8, 0, 4, 0, 0, 0, 0])
}

/// Returns the report to other connections (`OFPFME_MODIFIED`). It names only the table.
pub(super) fn foreign_change(table: u8) -> Message {
    let mut body = vec![0, 32, 0, 3, table];
    body.put_bytes(0, 19);
    // An empty match.
    body.put_slice(&[0, 1, 0, 4, 0, 0, 0, 0]);
    whole(FLOW_MONITOR, body)
}

impl Listing {
    /// Returns the next message, and whether another one follows.
    pub(crate) fn next_part(&mut self, pool: &Pool) -> (Vec<u8>, bool) {
        let mut body = Vec::new();
        loop {
            if let Some(description) = self.left_over.front() {
                if !body.is_empty() && body.len() + description.len() > BODY_MAX {
                    break;
                }
                body.put_slice(description);
                self.left_over.pop_front();
                continue;
            }
            let Some(&(table, id)) = self.entries.front() else {
                break;
            };
            if self.kind == GROUPS {
                self.left_over = groups::describe(&pool.groups.entry(id).bytes, BODY_MAX).into();
            } else {
                let before = body.len();
                describe_flow(&pool.flows[&table].entry(id).bytes, &mut body);
                if before > 0 && body.len() > BODY_MAX {
                    body.truncate(before);
                    break;
                }
            }
            self.entries.pop_front();
        }
        let has_more = !self.entries.is_empty() || !self.left_over.is_empty();
        let message = multipart(REPLY, self.xid, self.kind, has_more, &body);
        (message, has_more)
    }
}

/// Appends the `ofp_flow_desc` for the body of a flow mod.
fn describe_flow(flow: &[u8], output: &mut Vec<u8>) {
    let (start, instructions) = (output.len(), match_end(flow));
    output.put_slice(&[0, 0, 0, 0, flow[TABLE_AT], 0]);
    output.put_slice(&flow[PRIORITY_AT..][..2]);
    // The two timeouts, then flags and importance, then the cookie.
    output.put_slice(&flow[18..22]);
    output.put_slice(&flow[36..40]);
    output.put_slice(&flow[..8]);
    output.put_slice(&flow[MATCH_AT..instructions]);
    output.put_slice(&[0, 0, 0, 52]);
    put_zero_counters(output, &[DURATION, IDLE_TIME]);
    output.put_slice(&[0x80, 2, PACKET_COUNT << 1, 8]);
    output.put_u64(record::packets(flow[TABLE_AT], short(flow, PRIORITY_AT)));
    put_zero_counters(output, &[BYTE_COUNT]);
    output.put_bytes(0, OXS_PADDING);
    output.put_slice(&flow[instructions..]);
    let length = (output.len() - start) as u16;
    output[start..][..2].copy_from_slice(&length.to_be_bytes());
}

/// Appends OXS fields with 64 bits each.
fn put_zero_counters(output: &mut Vec<u8>, fields: &[u8]) {
    for field in fields {
        output.put_slice(&[0x80, 2, field << 1, 8, 0, 0, 0, 0, 0, 0, 0, 0]);
    }
}

/// Decodes a request for an aggregate, which has the body of a request for flows.
fn flow_request(body: &[u8]) -> Result<FlowRequest, Refusal> {
    match decode(&multipart(REQUEST, 0, FLOWS, false, body))? {
        Message::MultipartRequest(Part {
            body: MultipartRequest::Flows(request),
            ..
        }) => Ok(request),
        other => unreachable!("a request for flows was decoded as {other:?}"),
    }
}

fn meters(tables: &Tables, id: u32) -> impl Iterator<Item = &Meter> {
    let all = tables.meters.values();
    all.filter(move |meter| id == ALL_METERS || id == meter.id)
}

fn whole(kind: u16, body: Vec<u8>) -> Message {
    let body = body.into();
    Message::MultipartReply(Part::last(MultipartReply::Unknown { kind, body }))
}

fn multipart(direction: u8, xid: u32, kind: u16, has_more: bool, body: &[u8]) -> Vec<u8> {
    let mut message = vec![VERSION, direction];
    message.put_u16((16 + body.len()) as u16);
    message.put_u32(xid);
    message.put_u16(kind);
    message.put_u16(has_more.into());
    message.put_u32(0);
    message.put_slice(body);
    message
}

const BODY_MAX: usize = MESSAGE_MAX - 16;
/// Both lists of OXS fields end this many bytes before a multiple of 8.
const OXS_PADDING: usize = 4;
/// `OFPT_MULTIPART_*`
const REQUEST: u8 = 18;
const REPLY: u8 = 19;
/// `OFPMP_*`
const FLOWS: u16 = 1;
const AGGREGATE: u16 = 2;
const TABLE_STATS: u16 = 3;
const PORT_STATS: u16 = 4;
const GROUPS: u16 = 7;
const METER_STATS: u16 = 9;
pub(super) const FLOW_MONITOR: u16 = 16;
/// `OFPXST_OFB_*`
const DURATION: u8 = 0;
const IDLE_TIME: u8 = 1;
const FLOW_COUNT: u8 = 3;
const PACKET_COUNT: u8 = 4;
const BYTE_COUNT: u8 = 5;
