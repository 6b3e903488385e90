//! OFPT_METER_MOD and meters: rate limits (OpenFlow 1.5 §7.3.4.5).

use crate::error::{DecodeError, EncodeError};
use crate::wire::{Reader, Writer};

/// Flag: rates are in kilobits per second.
pub const METER_KBPS: u16 = 1;
/// Flag: rates are in packets per second.
pub const METER_PKTPS: u16 = 2;
/// Flag: the bands have a burst size.
pub const METER_BURST: u16 = 4;
/// Flag: the switch counts packets and bytes.
pub const METER_STATS: u16 = 8;
/// All meters (`OFPM_ALL`), in requests and deletes.
pub const ALL_METERS: u32 = 0xffff_ffff;
/// The meter that limits packet-ins (`OFPM_CONTROLLER`).
pub const CONTROLLER_METER: u32 = 0xffff_fffd;
const BANDS_MAX: usize = 256;
const BAND_DROP: u16 = 1;
const BAND_DSCP_REMARK: u16 = 2;

/// A meter, in a meter mod or a dump.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Meter {
    /// Meter ID: 1 to 0xffff0000, or a reserved one.
    pub id: u32,
    /// `METER_*` flags.
    pub flags: u16,
    /// Rates, and what happens to packets above them.
    pub bands: Vec<MeterBand>,
}

/// A rate, and what happens to packets above it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MeterBand {
    /// The rate, in the unit that the meter's flags select.
    pub rate: u32,
    /// Burst size, in kilobits or packets.
    pub burst: u32,
    /// Number by which the drop precedence in the DSCP is increased. `None` drops the packets.
    pub dscp_precedence: Option<u8>,
}

/// Command of a meter mod.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u16)]
pub enum MeterCommand {
    /// Adds a meter. The switch refuses it if a meter with this ID exists.
    Add = 0,
    /// Replaces a meter.
    Modify = 1,
    /// Deletes a meter. [`ALL_METERS`] selects all.
    Delete = 2,
}

/// OFPT_METER_MOD.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct MeterMod {
    /// The command.
    pub command: MeterCommand,
    /// The meter.
    pub meter: Meter,
}

impl MeterMod {
    pub(crate) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.u16(self.command as u16);
        encode_body(writer, &self.meter)
    }

    pub(crate) fn decode(mut reader: Reader<'_>) -> Result<MeterMod, DecodeError> {
        let command = match reader.u16()? {
            0 => MeterCommand::Add,
            1 => MeterCommand::Modify,
            2 => MeterCommand::Delete,
            command => return Err(DecodeError::value("meter mod command", command, "0 to 2")),
        };
        Ok(MeterMod {
            command,
            meter: decode_body(reader)?,
        })
    }
}

impl Meter {
    /// Encodes an entry of a meter configuration reply.
    pub(crate) fn encode_entry(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        let start = writer.len();
        writer.u16(0);
        encode_body(writer, self)?;
        writer.patch("meter", start, start)
    }

    /// Decodes an entry of a meter configuration reply.
    pub(crate) fn decode_entry(reader: &mut Reader<'_>) -> Result<Meter, DecodeError> {
        let length = usize::from(reader.u16()?);
        decode_body(reader.rest_of("meter", length, 2, "at least 8")?)
    }
}

fn encode_body(writer: &mut Writer, meter: &Meter) -> Result<(), EncodeError> {
    writer.u16(meter.flags);
    writer.u32(meter.id);
    for band in &meter.bands {
        writer.u16(if band.dscp_precedence.is_some() {
            BAND_DSCP_REMARK
        } else {
            BAND_DROP
        });
        writer.u16(16);
        writer.u32(band.rate);
        writer.u32(band.burst);
        writer.u8(band.dscp_precedence.unwrap_or(0));
        writer.zeros(3);
    }
    Ok(())
}

fn decode_body(mut reader: Reader<'_>) -> Result<Meter, DecodeError> {
    let (flags, id) = (reader.u16()?, reader.u32()?);
    let bands = reader.entries(BANDS_MAX, |reader| {
        let (kind, length) = (reader.u16()?, usize::from(reader.u16()?));
        if length != 16 {
            return Err(DecodeError::length("meter band", length, "16"));
        }
        let (rate, burst, precedence) = (reader.u32()?, reader.u32()?, reader.u8()?);
        reader.skip(3)?;
        let dscp_precedence = match kind {
            BAND_DROP => None,
            BAND_DSCP_REMARK => Some(precedence),
            _ => {
                let rule = "1 (drop) or 2 (DSCP remark)";
                return Err(DecodeError::value("meter band", kind, rule));
            }
        };
        Ok(MeterBand {
            rate,
            burst,
            dscp_precedence,
        })
    })?;
    Ok(Meter { id, flags, bands })
}
