//! OFPT_FLOW_REMOVED: reports that a flow with the flag [`crate::FLOW_SEND_REMOVED`] was removed
//! (OpenFlow 1.5 §7.4.2).
//!
//! Must not: be used to find out which flows are installed. Only a dump shows that.

use crate::error::{DecodeError, EncodeError};
use crate::matches::Match;
use crate::stats::FlowStats;
use crate::wire::{Reader, Writer};

/// OFPT_FLOW_REMOVED.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct FlowRemoved {
    /// The flow's table.
    pub table: u8,
    /// `OFPRR_*`: 0 idle timeout, 1 hard timeout, 2 deleted, 3 group deleted, 4 meter deleted, 5
    /// evicted.
    pub reason: u8,
    /// The flow's priority.
    pub priority: u16,
    /// The flow's idle timeout, in seconds.
    pub idle_timeout: u16,
    /// The flow's hard timeout, in seconds.
    pub hard_timeout: u16,
    /// The flow's cookie.
    pub cookie: u64,
    /// The flow's match.
    pub matches: Match,
    /// The flow's last counters.
    pub stats: FlowStats,
}

impl FlowRemoved {
    pub(crate) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.u8(self.table);
        writer.u8(self.reason);
        writer.u16(self.priority);
        writer.u16(self.idle_timeout);
        writer.u16(self.hard_timeout);
        writer.u64(self.cookie);
        self.matches.encode(writer)?;
        self.stats.encode(writer)
    }

    pub(crate) fn decode(mut reader: Reader<'_>) -> Result<FlowRemoved, DecodeError> {
        let (table, reason, priority) = (reader.u8()?, reader.u8()?, reader.u16()?);
        let (idle_timeout, hard_timeout, cookie) = (reader.u16()?, reader.u16()?, reader.u64()?);
        let (matches, stats) = (Match::decode(&mut reader)?, FlowStats::decode(&mut reader)?);
        reader.end()?;
        Ok(FlowRemoved {
            table,
            reason,
            priority,
            idle_timeout,
            hard_timeout,
            cookie,
            matches,
            stats,
        })
    }
}
