//! OFPMP_FLOW_DESC: flows with their counters, in the format of OpenFlow 1.5 and Open vSwitch 3.1
//! (§7.3.5.2, `struct ofp15_flow_desc`).

use crate::action::{decode_instructions, encode_instructions};
use crate::error::{DecodeError, EncodeError};
use crate::flow::Flow;
use crate::flow_mod::{ALL_TABLES, ANY_GROUP};
use crate::matches::Match;
use crate::port::PortNo;
use crate::stats::FlowStats;
use crate::wire::{Reader, Writer};

/// Selects the flows of a dump.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct FlowRequest {
    /// Only flows of this table. [`ALL_TABLES`] selects all.
    pub table: u8,
    /// Only flows that output to this port. [`PortNo::ANY`] selects all.
    pub out_port: PortNo,
    /// Only flows that output to this group. [`ANY_GROUP`] selects all.
    pub out_group: u32,
    /// Only flows with this cookie, compared in the bits of `cookie_mask`.
    pub cookie: u64,
    /// Bits of the cookie that are compared. 0 selects all flows.
    pub cookie_mask: u64,
    /// Only flows with this match or a more specific one. An empty match selects all.
    pub matches: Match,
}

/// A flow in a dump.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct FlowDesc {
    /// The flow.
    pub flow: Flow,
    /// Idle timeout in seconds. 0 means none.
    pub idle_timeout: u16,
    /// Hard timeout in seconds. 0 means none.
    pub hard_timeout: u16,
    /// `FLOW_*` flags.
    pub flags: u16,
    /// When the table is full, the switch may evict flows of lower importance first.
    pub importance: u16,
    /// The flow's counters.
    pub stats: FlowStats,
}

impl FlowRequest {
    /// Selects all flows of all tables.
    #[must_use]
    pub fn all() -> FlowRequest {
        FlowRequest {
            table: ALL_TABLES,
            out_port: PortNo::ANY,
            out_group: ANY_GROUP,
            cookie: 0,
            cookie_mask: 0,
            matches: Match::new(),
        }
    }

    pub(super) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.u8(self.table);
        writer.zeros(3);
        writer.u32(self.out_port.0);
        writer.u32(self.out_group);
        writer.zeros(4);
        writer.u64(self.cookie);
        writer.u64(self.cookie_mask);
        self.matches.encode(writer)
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<FlowRequest, DecodeError> {
        let table = reader.u8()?;
        reader.skip(3)?;
        let (out_port, out_group) = (PortNo(reader.u32()?), reader.u32()?);
        reader.skip(4)?;
        let (cookie, cookie_mask) = (reader.u64()?, reader.u64()?);
        let matches = Match::decode(reader)?;
        Ok(FlowRequest {
            table,
            out_port,
            out_group,
            cookie,
            cookie_mask,
            matches,
        })
    }
}

impl FlowDesc {
    pub(super) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        let start = writer.len();
        writer.zeros(4);
        writer.u8(self.flow.table);
        writer.zeros(1);
        writer.u16(self.flow.priority);
        writer.u16(self.idle_timeout);
        writer.u16(self.hard_timeout);
        writer.u16(self.flags);
        writer.u16(self.importance);
        writer.u64(self.flow.cookie);
        self.flow.matches.encode(writer)?;
        self.stats.encode(writer)?;
        encode_instructions(writer, &self.flow.actions)?;
        writer.patch("flow description", start, start)
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<FlowDesc, DecodeError> {
        let length = usize::from(reader.u16()?);
        let mut reader = reader.rest_of("flow description", length, 2, "at least 40")?;
        reader.skip(2)?;
        let table = reader.u8()?;
        reader.skip(1)?;
        let (priority, idle_timeout, hard_timeout) = (reader.u16()?, reader.u16()?, reader.u16()?);
        let (flags, importance, cookie) = (reader.u16()?, reader.u16()?, reader.u64()?);
        let (matches, stats) = (Match::decode(&mut reader)?, FlowStats::decode(&mut reader)?);
        let flow = Flow {
            table,
            priority,
            cookie,
            matches,
            actions: decode_instructions(reader)?,
        };
        Ok(FlowDesc {
            flow,
            idle_timeout,
            hard_timeout,
            flags,
            importance,
            stats,
        })
    }
}
