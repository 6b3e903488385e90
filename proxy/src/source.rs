//! Buffered reading from one leg, for both versions of HTTP.
//!
//! The buffer is large only while reads fill it, so a connection that waits holds little memory.

use bytes::BytesMut;
use tokio::io::AsyncReadExt as _;
use tokio::net::tcp::ReadHalf;

use crate::limits::{LARGE_BUFFER, SMALL_BUFFER};
use crate::memory::{Account, Charge, Exhausted};

/// Why a message was not transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The sender has closed its direction.
    Closed,
    /// The sender has reset the connection, or has disappeared.
    Broken,
    /// The receiver accepts no more data.
    Unwritable,
    /// The client or the proxy has no memory left.
    Exhausted,
    Malformed,
    TooLarge,
    TooSlow,
}

impl From<Exhausted> for Fault {
    fn from(_: Exhausted) -> Self {
        Self::Exhausted
    }
}

/// The bytes from one peer.
pub(crate) struct Source<'a> {
    pub(crate) stream: ReadHalf<'a>,
    /// Bytes that were read and not used yet. A part that is split off must not outlive a read.
    pub(crate) buffer: BytesMut,
    /// The size of the buffer's allocation.
    charge: Charge<'a>,
    /// True if the last read has filled the buffer, so more is probably waiting.
    is_busy: bool,
}

impl<'a> Source<'a> {
    pub(crate) fn new(stream: ReadHalf<'a>, account: &'a Account) -> Self {
        Self {
            stream,
            buffer: BytesMut::new(),
            charge: account.charge(),
            is_busy: false,
        }
    }

    /// Reads once. Cancel-safe.
    pub(crate) async fn fill(&mut self) -> Result<(), Fault> {
        let least = self.buffer.len().saturating_add(ROOM_MIN);
        let least = least.next_power_of_two().max(SMALL_BUFFER);
        if !self.is_busy || self.resize(least.max(LARGE_BUFFER)).is_err() {
            self.resize(least)?;
        }
        let read = self.stream.read_buf(&mut self.buffer).await;
        self.is_busy = self.buffer.len() == self.buffer.capacity();
        match read {
            Ok(0) => Err(Fault::Closed),
            Ok(_) => Ok(()),
            Err(_) => Err(Fault::Broken),
        }
    }

    /// Frees a large buffer that is empty.
    pub(crate) fn shrink(&mut self) {
        if self.buffer.is_empty() && self.charge.bytes() > SMALL_BUFFER {
            (self.buffer, self.is_busy) = (BytesMut::new(), false);
            self.charge.release(usize::MAX);
        }
    }

    /// Gives the allocation this size, and moves the bytes to its start.
    fn resize(&mut self, size: usize) -> Result<(), Exhausted> {
        let room = size.saturating_sub(self.buffer.len());
        if size != self.charge.bytes() || !self.buffer.try_reclaim(room) {
            self.charge.set(size)?;
            let mut buffer = BytesMut::with_capacity(size);
            buffer.extend_from_slice(&self.buffer);
            self.buffer = buffer;
        }
        Ok(())
    }
}

/// The least room for a read, in bytes.
const ROOM_MIN: usize = 1 << 10;
