//! Messages that wait for a stream.
//!
//! Must not: copy a message. Thousands of switches get the same megabytes.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;

use bytes::{Buf as _, Bytes};
use tokio::io::AsyncWrite;

/// See the [module](self).
#[derive(Default)]
pub(super) struct Queue {
    /// None is empty.
    pieces: VecDeque<Bytes>,
    bytes: usize,
}

impl Queue {
    pub(super) fn push(&mut self, piece: Bytes) {
        self.bytes = self.bytes.saturating_add(piece.len());
        self.pieces.extend((!piece.is_empty()).then_some(piece));
    }

    /// Returns the number of waiting bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Writes all messages. Cancel-safe: what is not written stays.
    pub(super) async fn write(&mut self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        while !self.pieces.is_empty() {
            let written = poll_fn(|context| {
                let mut slices = [IoSlice::new(&[]); SLICES];
                for (slice, piece) in slices.iter_mut().zip(&self.pieces) {
                    *slice = IoSlice::new(piece);
                }
                let slices = slices.get(..self.pieces.len()).unwrap_or(&slices);
                Pin::new(&mut *stream).poll_write_vectored(context, slices)
            });
            match written.await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => self.advance(written),
            }
        }
        self.pieces.shrink_to(IDLE_PIECES);
        Ok(())
    }

    fn advance(&mut self, mut written: usize) {
        self.bytes = self.bytes.saturating_sub(written);
        while let Some(piece) = self.pieces.pop_front_if(|it| it.len() <= written) {
            written = written.saturating_sub(piece.len());
        }
        if let Some(piece) = self.pieces.front_mut() {
            piece.advance(written);
        }
    }
}

/// Most pieces in one write.
const SLICES: usize = 128;
/// Room that an empty queue keeps.
const IDLE_PIECES: usize = 8;

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn cancelled_and_partial_writes_lose_and_repeat_no_byte() {
        let (mut near, mut far) = tokio::io::duplex(7);
        let pieces = Vec::from_iter((0..200u8).map(|it| vec![it; usize::from(it % 20)]));
        let mut queue = Queue::default();
        pieces.iter().for_each(|it| queue.push(it.clone().into()));
        let mut received = Vec::new();
        while received.len() < pieces.concat().len() {
            let _cancelled = queue.write(&mut near).now_or_never();
            far.read_buf(&mut received).await.unwrap();
            tokio::task::yield_now().await;
        }
        assert_eq!((received, queue.bytes()), (pieces.concat(), 0));
    }
}
