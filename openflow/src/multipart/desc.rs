//! OFPMP_DESC: manufacturer and version of the switch (OpenFlow 1.5 §7.3.5.1).
//!
//! Must not: be used to find out what the switch supports.

use bytes::Bytes;

use crate::error::{DecodeError, EncodeError};
use crate::wire::{Reader, Writer};

const LONG: usize = 256;
const SHORT: usize = 32;

/// Description of the switch. The texts do not include the zeros that follow them.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct SwitchDesc {
    /// Manufacturer, up to 255 bytes.
    pub manufacturer: Bytes,
    /// Hardware, up to 255 bytes. `Open vSwitch` for that switch.
    pub hardware: Bytes,
    /// Software, up to 255 bytes. Open vSwitch sends its version.
    pub software: Bytes,
    /// Serial number, up to 31 bytes.
    pub serial: Bytes,
    /// Name of the datapath, up to 255 bytes.
    pub datapath: Bytes,
}

impl SwitchDesc {
    pub(super) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        let SwitchDesc {
            manufacturer,
            hardware,
            software,
            serial,
            datapath,
        } = self;
        for (text, size) in [
            (manufacturer, LONG),
            (hardware, LONG),
            (software, LONG),
            (serial, SHORT),
            (datapath, LONG),
        ] {
            encode_text(writer, text, size)?;
        }
        Ok(())
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<SwitchDesc, DecodeError> {
        Ok(SwitchDesc {
            manufacturer: decode_text(reader, LONG)?,
            hardware: decode_text(reader, LONG)?,
            software: decode_text(reader, LONG)?,
            serial: decode_text(reader, SHORT)?,
            datapath: decode_text(reader, LONG)?,
        })
    }
}

/// Encodes a text, followed by zeros up to a fixed size.
pub(super) fn encode_text(
    writer: &mut Writer,
    text: &[u8],
    size: usize,
) -> Result<(), EncodeError> {
    if text.len() >= size {
        let limit = size.saturating_sub(1);
        return Err(EncodeError::too_long("text", text.len(), limit));
    }
    writer.slice(text);
    writer.zeros(size.saturating_sub(text.len()));
    Ok(())
}

/// Decodes a text of a fixed size, which must end with a zero.
pub(super) fn decode_text(reader: &mut Reader<'_>, size: usize) -> Result<Bytes, DecodeError> {
    let bytes = reader.take(size)?;
    let end = bytes.iter().position(|byte| *byte == 0);
    let bad = DecodeError::length("text", size, "a text that ends with a zero byte");
    Ok(Bytes::copy_from_slice(
        bytes.get(..end.ok_or(bad)?).unwrap_or_default(),
    ))
}
