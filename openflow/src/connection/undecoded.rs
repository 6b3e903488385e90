//! Receives messages without decoding them, for a caller that may recognize their bytes.
//!
//! Must not: keep the buffer of a large reply, because a controller has many connections.

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use tokio_util::codec::Decoder;

use super::{ConnectionError, IDLE_BUFFER, Receiver};
use crate::framing::{self, FramingError};
use crate::header::Header;

/// Splits a stream into messages.
pub(super) struct Splitter;

impl Decoder for Splitter {
    type Item = (Header, Bytes);
    type Error = FramingError;

    fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<Self::Item>, FramingError> {
        if buffer.is_empty() && buffer.try_reclaim(IDLE_BUFFER * 2) {
            *buffer = BytesMut::with_capacity(IDLE_BUFFER);
        }
        framing::split(buffer)
    }
}

/// Returns whether a whole message has been read from the stream, and not yet received.
#[must_use]
pub fn has_message(receiver: &Receiver) -> bool {
    let buffer = receiver.frames.read_buffer();
    matches!(framing::first_header(buffer), Ok(Some(it)) if usize::from(it.length) <= buffer.len())
}

/// Like [`Receiver::receive`], but returns the header and all bytes of the message.
///
/// # Errors
/// If the stream is broken.
pub async fn receive_undecoded(
    receiver: &mut Receiver,
) -> Result<Option<(Header, Bytes)>, ConnectionError> {
    let received = receiver.frames.next().await.transpose();
    received.map_err(|source| ConnectionError::Stream {
        remote: receiver.remote.clone(),
        source,
    })
}
