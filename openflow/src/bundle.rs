//! OFPT_BUNDLE_CONTROL and OFPT_BUNDLE_ADD_MESSAGE: changes that a switch applies all together or
//! not at all (OpenFlow 1.5 §7.3.9).
//!
//! Open vSwitch drops a bundle that received no message for 10 s
//! (`other_config:bundle-idle-timeout`). So the sender prepares all messages before it opens the
//! bundle.
//!
//! An error about a bundled message carries the transaction ID that the message was added with.

use bytes::Bytes;

use crate::error::{DecodeError, EncodeError};
use crate::header::{Header, message, nested};
use crate::message::kind;
use crate::wire::{Reader, Writer};

/// Flag: the switch applies all messages or none.
pub const BUNDLE_ATOMIC: u16 = 1;
/// Flag: the switch applies the messages in the order in which they were added.
pub const BUNDLE_ORDERED: u16 = 2;

/// Type of a bundle control message: a request, or the switch's reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u16)]
pub enum BundleStep {
    /// Opens a bundle.
    OpenRequest = 0,
    /// The bundle is open.
    OpenReply = 1,
    /// Closes the bundle. No more messages can be added.
    CloseRequest = 2,
    /// The bundle is closed.
    CloseReply = 3,
    /// Applies the bundle, and closes it first if it is open.
    CommitRequest = 4,
    /// The bundle was applied.
    CommitReply = 5,
    /// Discards the bundle.
    DiscardRequest = 6,
    /// The bundle was discarded.
    DiscardReply = 7,
}

/// OFPT_BUNDLE_CONTROL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct BundleControl {
    /// Bundle ID, which the controller chooses. Unique on the connection.
    pub id: u32,
    /// The request or reply.
    pub step: BundleStep,
    /// `BUNDLE_*` flags, the same in all messages of a bundle. Open vSwitch replies with 0.
    pub flags: u16,
}

/// OFPT_BUNDLE_ADD_MESSAGE.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct BundleAdd {
    /// Bundle ID.
    pub id: u32,
    /// `BUNDLE_*` flags.
    pub flags: u16,
    /// A complete message. It has the same transaction ID as the enclosing message.
    pub message: Bytes,
}

impl BundleControl {
    /// Creates a control message for an atomic, ordered bundle.
    #[must_use]
    pub fn new(id: u32, step: BundleStep) -> BundleControl {
        BundleControl {
            id,
            step,
            flags: BUNDLE_ATOMIC | BUNDLE_ORDERED,
        }
    }

    pub(crate) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.u32(self.id);
        writer.u16(self.step as u16);
        writer.u16(self.flags);
        Ok(())
    }

    pub(crate) fn decode(mut reader: Reader<'_>) -> Result<BundleControl, DecodeError> {
        let id = reader.u32()?;
        let step = match reader.u16()? {
            0 => BundleStep::OpenRequest,
            1 => BundleStep::OpenReply,
            2 => BundleStep::CloseRequest,
            3 => BundleStep::CloseReply,
            4 => BundleStep::CommitRequest,
            5 => BundleStep::CommitReply,
            6 => BundleStep::DiscardRequest,
            7 => BundleStep::DiscardReply,
            step => return Err(DecodeError::value("bundle control type", step, "0 to 7")),
        };
        let control = BundleControl {
            id,
            step,
            flags: reader.u16()?,
        };
        reader.end()?;
        Ok(control)
    }
}

impl BundleAdd {
    /// Checks that a message is short enough for a bundle: at most 65,519 bytes.
    ///
    /// # Errors
    /// If the message is longer.
    pub fn check_length(inner: &[u8]) -> Result<(), EncodeError> {
        check_bundled_length(inner.len())
    }

    /// Encodes an OFPT_BUNDLE_ADD_MESSAGE of an atomic, ordered bundle around the encoded message
    /// `inner`.
    ///
    /// One encoded message can serve many switches: only its transaction ID is replaced, by `xid`.
    ///
    /// # Errors
    /// If `inner` is not one complete message, or the result would be longer than 65,535 bytes.
    pub fn wrap(id: u32, xid: u32, inner: &[u8]) -> Result<Bytes, EncodeError> {
        message(kind::BUNDLE_ADD_MESSAGE, xid, |writer| {
            put(writer, id, BUNDLE_ATOMIC | BUNDLE_ORDERED, xid, inner)
        })
    }

    pub(crate) fn encode(&self, writer: &mut Writer, xid: u32) -> Result<(), EncodeError> {
        put(writer, self.id, self.flags, xid, &self.message)
    }

    pub(crate) fn decode(mut reader: Reader<'_>, xid: u32) -> Result<BundleAdd, DecodeError> {
        let id = reader.u32()?;
        reader.skip(2)?;
        let flags = reader.u16()?;
        let header = Header::decode(&mut reader.clone())?;
        let body = reader.take(usize::from(header.length))?;
        if header.xid != xid {
            let rule = "the transaction ID of the enclosing message";
            return Err(DecodeError::value(
                "bundled transaction ID",
                header.xid,
                rule,
            ));
        }
        // Properties may follow, but OpenFlow 1.5 defines none.
        reader.end_padding()?;
        Ok(BundleAdd {
            id,
            flags,
            message: Bytes::copy_from_slice(body),
        })
    }
}

/// Like [`BundleAdd::check_length`], for a message of this length.
///
/// # Errors
/// The message is too long.
pub fn check_bundled_length(length: usize) -> Result<(), EncodeError> {
    if length <= INNER_MAX {
        return Ok(());
    }
    Err(EncodeError::too_long("bundled message", length, INNER_MAX))
}

/// Appends what [`BundleAdd::wrap`] returns to a buffer, without an allocation for each message.
///
/// # Errors
/// As for [`BundleAdd::wrap`]. The buffer must then be discarded.
pub fn append_bundled(
    buffer: &mut Vec<u8>,
    id: u32,
    xid: u32,
    inner: &[u8],
) -> Result<(), EncodeError> {
    let body = |writer: &mut Writer| put(writer, id, BUNDLE_ATOMIC | BUNDLE_ORDERED, xid, inner);
    Writer::append_to(buffer, |writer| {
        nested(writer, kind::BUNDLE_ADD_MESSAGE, xid, body)
    })
}

/// Maximum length of a bundled message: 65,535 bytes less the header and the members before it.
const INNER_MAX: usize = 65_535 - 16;

fn put(
    writer: &mut Writer,
    id: u32,
    flags: u16,
    xid: u32,
    inner: &[u8],
) -> Result<(), EncodeError> {
    let whole = Header::decode(&mut Reader::new("bundled message", inner)).ok();
    let whole = whole.filter(|header| usize::from(header.length) == inner.len());
    let (Some(_), Some(start), Some(body)) = (whole, inner.get(..4), inner.get(8..)) else {
        let rule = "a bundle contains only complete messages";
        return Err(EncodeError::misplaced("an incomplete message", rule));
    };
    writer.u32(id);
    writer.zeros(2);
    writer.u16(flags);
    writer.slice(start);
    writer.u32(xid);
    writer.slice(body);
    Ok(())
}
