//! Header of every OpenFlow message, 8 bytes: version, type, length, transaction ID.

use bytes::Bytes;

use crate::error::{DecodeError, EncodeError};
use crate::wire::{Reader, Writer};

/// Wire version of OpenFlow 1.5.
pub const VERSION: u8 = 6;
/// Length of a header in bytes.
pub const HEADER_LENGTH: usize = 8;
/// Maximum length of a message in bytes: the header has 16 bits for it.
pub const MESSAGE_MAX: usize = 65535;

/// Header of a message (`ofp_header`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// Wire version: 6 for OpenFlow 1.5. Hello and error messages may have others.
    pub version: u8,
    /// Type of the message, `OFPT_*`.
    pub kind: u8,
    /// Length of the message in bytes, with the header.
    pub length: u16,
    /// Transaction ID. The sender of a request chooses it, and the reply has the same one.
    pub xid: u32,
}

impl Header {
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Header, DecodeError> {
        let header = Header {
            version: reader.u8()?,
            kind: reader.u8()?,
            length: reader.u16()?,
            xid: reader.u32()?,
        };
        match usize::from(header.length) {
            HEADER_LENGTH.. => Ok(header),
            length => Err(DecodeError::length("message", length, "at least 8")),
        }
    }
}

/// Encodes a message: its header, then what `body` writes.
pub(crate) fn message(
    kind: u8,
    xid: u32,
    body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    nested(&mut writer, kind, xid, body)?;
    Ok(writer.finish())
}

/// Writes a message with its header to `writer`.
pub(crate) fn nested(
    writer: &mut Writer,
    kind: u8,
    xid: u32,
    body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> Result<(), EncodeError> {
    let start = writer.len();
    writer.u8(VERSION);
    writer.u8(kind);
    writer.u16(0);
    writer.u32(xid);
    body(writer)?;
    writer.patch("message", start.saturating_add(2), start)
}
