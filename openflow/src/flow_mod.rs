//! OFPT_FLOW_MOD: adds, changes or deletes flows (OpenFlow 1.5 §7.3.4.2).

use bytes::Bytes;

use crate::action::{decode_instructions, encode_instructions};
use crate::error::{DecodeError, EncodeError};
use crate::flow::Flow;
use crate::header::message;
use crate::matches::Match;
use crate::message::kind;
use crate::port::PortNo;
use crate::wire::{Reader, Writer};

/// Flag of [`FlowMod::flags`]: the switch sends an OFPT_FLOW_REMOVED when the flow is removed.
pub const FLOW_SEND_REMOVED: u16 = 1;
/// Flag of [`FlowMod::flags`]: the switch refuses to add a flow that overlaps another one of the
/// same priority.
pub const FLOW_CHECK_OVERLAP: u16 = 2;
/// Flag of [`FlowMod::flags`]: the switch sets the flow's counters to zero.
pub const FLOW_RESET_COUNTS: u16 = 4;
/// No buffered packet (`OFP_NO_BUFFER`).
pub const NO_BUFFER: u32 = 0xffff_ffff;
/// Any group (`OFPG_ANY`).
pub const ANY_GROUP: u32 = 0xffff_ffff;
/// Any table (`OFPTT_ALL`), in deletes.
pub const ALL_TABLES: u8 = 0xff;

/// Command of a flow mod.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum FlowCommand {
    /// Adds a flow or replaces the one with the same key.
    Add = 0,
    /// Changes the actions of all flows with this match or a more specific one.
    Modify = 1,
    /// Changes the actions of the one flow with this key.
    ModifyStrict = 2,
    /// Deletes all flows with this match or a more specific one.
    Delete = 3,
    /// Deletes the one flow with this key.
    DeleteStrict = 4,
}

/// OFPT_FLOW_MOD.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct FlowMod {
    /// The command.
    pub command: FlowCommand,
    /// The flow. The switch ignores the actions of a delete.
    pub flow: Flow,
    /// Restricts changes and deletes to flows with the cookie of `flow`, compared in these bits. 0
    /// selects all flows.
    pub cookie_mask: u64,
    /// Idle timeout of the flow, in seconds. 0 disables it.
    pub idle_timeout: u16,
    /// Hard timeout of the flow, in seconds. 0 disables it.
    pub hard_timeout: u16,
    /// ID of a packet in the switch's buffer that the flow is applied to, or [`NO_BUFFER`].
    pub buffer_id: u32,
    /// Restricts deletes to flows that output to this port. [`PortNo::ANY`] selects all flows.
    pub out_port: PortNo,
    /// Restricts deletes to flows that output to this group. [`ANY_GROUP`] selects all flows.
    pub out_group: u32,
    /// `FLOW_*` flags.
    pub flags: u16,
    /// When the table is full, the switch may evict flows of lower importance first.
    pub importance: u16,
}

impl FlowMod {
    /// Creates a command for a flow in table 0 with an empty match and no actions.
    #[must_use]
    pub fn new(command: FlowCommand) -> FlowMod {
        let (matches, actions) = (Match::new(), Vec::new());
        FlowMod {
            command,
            flow: Flow {
                table: 0,
                priority: crate::flow::DEFAULT_PRIORITY,
                cookie: 0,
                matches,
                actions,
            },
            cookie_mask: 0,
            idle_timeout: 0,
            hard_timeout: 0,
            buffer_id: NO_BUFFER,
            out_port: PortNo::ANY,
            out_group: ANY_GROUP,
            flags: 0,
            importance: 0,
        }
    }

    /// Creates the command that deletes all flows of all tables.
    #[must_use]
    pub fn delete_all() -> FlowMod {
        let mut all = FlowMod::new(FlowCommand::Delete);
        all.flow.table = ALL_TABLES;
        all
    }

    /// Encodes the message with its header.
    ///
    /// # Errors
    /// If a value is wider than its field, or the message would be longer than 65,535 bytes.
    pub fn message(&self, xid: u32) -> Result<Bytes, EncodeError> {
        message(kind::FLOW_MOD, xid, |writer| self.encode(writer))
    }

    pub(crate) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.u64(self.flow.cookie);
        writer.u64(self.cookie_mask);
        writer.u8(self.flow.table);
        writer.u8(self.command as u8);
        writer.u16(self.idle_timeout);
        writer.u16(self.hard_timeout);
        writer.u16(self.flow.priority);
        writer.u32(self.buffer_id);
        writer.u32(self.out_port.0);
        writer.u32(self.out_group);
        writer.u16(self.flags);
        writer.u16(self.importance);
        self.flow.matches.encode(writer)?;
        encode_instructions(writer, &self.flow.actions)
    }

    pub(crate) fn decode(mut reader: Reader<'_>) -> Result<FlowMod, DecodeError> {
        let (cookie, cookie_mask, table) = (reader.u64()?, reader.u64()?, reader.u8()?);
        let command = match reader.u8()? {
            0 => FlowCommand::Add,
            1 => FlowCommand::Modify,
            2 => FlowCommand::ModifyStrict,
            3 => FlowCommand::Delete,
            4 => FlowCommand::DeleteStrict,
            command => return Err(DecodeError::value("flow mod command", command, "0 to 4")),
        };
        let (idle_timeout, hard_timeout, priority) = (reader.u16()?, reader.u16()?, reader.u16()?);
        let (buffer_id, out_port, out_group) =
            (reader.u32()?, PortNo(reader.u32()?), reader.u32()?);
        let (flags, importance) = (reader.u16()?, reader.u16()?);
        let matches = Match::decode(&mut reader)?;
        let actions = decode_instructions(reader)?;
        let flow = Flow {
            table,
            priority,
            cookie,
            matches,
            actions,
        };
        #[rustfmt::skip]
        let flow_mod = FlowMod { command, flow, cookie_mask, idle_timeout, hard_timeout, buffer_id, out_port, out_group, flags, importance };
        Ok(flow_mod)
    }
}
