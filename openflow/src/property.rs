//! Type-length-value properties of newer OpenFlow messages. The length includes the header of four
//! bytes, but not the padding to a multiple of 8.

use crate::error::{DecodeError, EncodeError};
use crate::wire::{Reader, Writer};

/// Maximum number of properties in one structure.
pub(crate) const PROPERTIES_MAX: usize = 1024;

/// Decodes one property. Returns its type and a reader of its body.
pub(crate) fn decode_property<'a>(
    reader: &mut Reader<'a>,
) -> Result<(u16, Reader<'a>), DecodeError> {
    let what = reader.what();
    let (kind, length) = (reader.u16()?, usize::from(reader.u16()?));
    let body = reader.rest_of(what, length, 4, "at least 4 for a property")?;
    let padding = length.next_multiple_of(8).saturating_sub(length);
    reader.skip(padding)?;
    Ok((kind, body))
}

/// Encodes one property with its padding.
pub(crate) fn encode_property(
    writer: &mut Writer,
    kind: u16,
    body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> Result<(), EncodeError> {
    let start = writer.len();
    writer.tlv("property", kind, body)?;
    writer.pad(start);
    Ok(())
}

/// Encodes one property whose body is `body`.
pub(crate) fn encode_bytes(writer: &mut Writer, kind: u16, body: &[u8]) -> Result<(), EncodeError> {
    encode_property(writer, kind, |writer| {
        writer.slice(body);
        Ok(())
    })
}

/// Returns the error for a property that this crate does not support.
pub(crate) fn unknown_property(what: &'static str, kind: u16) -> DecodeError {
    DecodeError::value(what, kind, "a supported property")
}
