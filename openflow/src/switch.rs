//! Capabilities and configuration of a switch: OFPT_FEATURES_REPLY, OFPT_SET_CONFIG and
//! OFPT_GET_CONFIG_REPLY (OpenFlow 1.5 §7.3.1, §7.3.2).

use crate::error::{DecodeError, EncodeError};
use crate::wire::{Reader, Writer};

/// OFPT_FEATURES_REPLY.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Features {
    /// ID of the bridge.
    pub datapath_id: u64,
    /// Number of packets that the switch can buffer.
    pub buffers: u32,
    /// Number of tables.
    pub tables: u8,
    /// ID of an auxiliary connection. 0 for the main connection.
    pub auxiliary_id: u8,
    /// `OFPC_*` flags.
    pub capabilities: u32,
    /// Not used.
    pub reserved: u32,
}

impl Features {
    pub(crate) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.u64(self.datapath_id);
        writer.u32(self.buffers);
        writer.u8(self.tables);
        writer.u8(self.auxiliary_id);
        writer.zeros(2);
        writer.u32(self.capabilities);
        writer.u32(self.reserved);
        Ok(())
    }

    pub(crate) fn decode(mut reader: Reader<'_>) -> Result<Features, DecodeError> {
        let (datapath_id, buffers) = (reader.u64()?, reader.u32()?);
        let (tables, auxiliary_id) = (reader.u8()?, reader.u8()?);
        reader.skip(2)?;
        let (capabilities, reserved) = (reader.u32()?, reader.u32()?);
        reader.end()?;
        Ok(Features {
            datapath_id,
            buffers,
            tables,
            auxiliary_id,
            capabilities,
            reserved,
        })
    }
}

/// OFPT_SET_CONFIG and OFPT_GET_CONFIG_REPLY.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SwitchConfig {
    /// How the switch treats IP fragments. 0 treats them like other packets.
    pub flags: u16,
    /// Maximum number of bytes of a packet in a packet-in. 0xffff sends the whole packet.
    ///
    /// A switch that the controller has dialled sends no asynchronous messages until it receives a
    /// value other than 0.
    pub miss_send_len: u16,
}

impl SwitchConfig {
    pub(crate) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.u16(self.flags);
        writer.u16(self.miss_send_len);
        Ok(())
    }

    pub(crate) fn decode(mut reader: Reader<'_>) -> Result<SwitchConfig, DecodeError> {
        let config = SwitchConfig {
            flags: reader.u16()?,
            miss_send_len: reader.u16()?,
        };
        reader.end()?;
        Ok(config)
    }
}
