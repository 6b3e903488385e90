//! Splits a byte stream into messages, and decodes each.
//!
//! After a message with an invalid body, the stream continues: the header contains the length, so
//! the next message can be found. Only a header with an invalid length ends the stream.

use bytes::{Bytes, BytesMut};
#[cfg(feature = "io")]
use tokio_util::codec::{Decoder, Encoder};

use crate::error::DecodeError;
use crate::header::{HEADER_LENGTH, Header};
use crate::message::Message;
use crate::wire::Reader;

/// Codec for `tokio_util`'s framed streams. It sends encoded messages, and receives [`Received`].
#[cfg(feature = "io")]
#[derive(Debug, Clone, Copy, Default)]
pub struct OpenFlowCodec;

/// A message as it was received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Received {
    /// The header.
    pub header: Header,
    /// The decoded message, or the reason why it cannot be decoded.
    pub message: Result<Message, DecodeError>,
    /// All bytes of the message, for recordings.
    pub bytes: Bytes,
}

/// Why a stream cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum FramingError {
    /// The peer does not speak OpenFlow.
    #[error("the peer does not speak OpenFlow: {0}")]
    Header(#[source] DecodeError),
    /// The stream failed, or ended within a message.
    #[error("the stream failed: {0}")]
    Io(#[from] std::io::Error),
}

impl Received {
    /// Cuts the first message off `buffer` and decodes it. Returns `None` until the whole message
    /// is in the buffer.
    ///
    /// # Errors
    /// If the length in the header is below 8, as when the peer does not speak OpenFlow. The stream
    /// cannot be read any further.
    pub fn split_from(buffer: &mut BytesMut) -> Result<Option<Received>, FramingError> {
        Ok(split(buffer)?.map(Received::decode))
    }

    pub(crate) fn decode((header, bytes): (Header, Bytes)) -> Received {
        let message = Message::decode(&bytes).map(|(_, message)| message);
        Received {
            header,
            message,
            bytes,
        }
    }
}

/// Decodes the header at the start of a buffer. `None` if it is incomplete.
pub(crate) fn first_header(buffer: &[u8]) -> Result<Option<Header>, FramingError> {
    let decode = |start| Header::decode(&mut Reader::new("message", start));
    let header = buffer.get(..HEADER_LENGTH).map(decode);
    header.transpose().map_err(FramingError::Header)
}

/// Like [`Received::split_from`], but decodes only the header.
pub(crate) fn split(buffer: &mut BytesMut) -> Result<Option<(Header, Bytes)>, FramingError> {
    let Some(header) = first_header(buffer)? else {
        return Ok(None);
    };
    let length = usize::from(header.length);
    if buffer.len() < length {
        buffer.reserve(length.saturating_sub(buffer.len()));
        return Ok(None);
    }
    Ok(Some((header, buffer.split_to(length).freeze())))
}

#[cfg(feature = "io")]
impl Decoder for OpenFlowCodec {
    type Item = Received;
    type Error = FramingError;

    fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<Received>, FramingError> {
        Received::split_from(buffer)
    }
}

#[cfg(feature = "io")]
impl Encoder<Bytes> for OpenFlowCodec {
    type Error = FramingError;

    fn encode(&mut self, message: Bytes, buffer: &mut BytesMut) -> Result<(), FramingError> {
        buffer.extend_from_slice(&message);
        Ok(())
    }
}
