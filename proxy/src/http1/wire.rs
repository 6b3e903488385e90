//! Buffered reading and writing of heads and bodies in HTTP/1.1 (RFC 9112).
//!
//! Invariant: a buffer holds at most one head and one read. A slow receiver slows the sender.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use weft_requests::internal::{CHUNK_LINE_MAX, Field, Framing, chunk_size};

use crate::limits::{HEAD_MAX, SMALL_BUFFER};
use crate::memory::Account;
use crate::source::{Fault, Source};

impl Source<'_> {
    /// Waits for the first byte of a message, and skips empty lines before it. Cancel-safe.
    pub(super) async fn start(&mut self) -> Result<(), Fault> {
        loop {
            let blank = self.buffer.iter().take_while(|it| b"\r\n".contains(it));
            self.buffer.advance(blank.count());
            if !self.buffer.is_empty() {
                return Ok(());
            }
            self.fill().await?;
        }
    }

    /// Reads a head with its empty line, after [`Self::start`]. `patience` limits the time.
    pub(super) async fn head(&mut self, patience: Duration) -> Result<Vec<u8>, Fault> {
        // Other protocols, such as TLS, may never send an empty line.
        if !self.buffer.first().is_some_and(u8::is_ascii_alphabetic) {
            return Err(Fault::Malformed);
        }
        let mut end = head_end(&self.buffer, 0);
        if end.is_none() {
            let rest = async {
                while end.is_none() && self.buffer.len() < HEAD_MAX.into() {
                    let searched = self.buffer.len().saturating_sub(2);
                    self.fill().await?;
                    end = head_end(&self.buffer, searched);
                }
                Ok(())
            };
            let read = tokio::time::timeout(patience, rest).await;
            read.unwrap_or(Err(Fault::TooSlow))?;
        }
        let end = end.filter(|end| *end <= HEAD_MAX.into());
        Ok(self.buffer.split_to(end.ok_or(Fault::TooLarge)?).to_vec())
    }
}

/// Returns the offset after the first empty line, searching from `start`.
fn head_end(bytes: &[u8], start: usize) -> Option<usize> {
    let mut rest = bytes.get(start..)?;
    loop {
        let line_end = rest.iter().position(|byte| *byte == b'\n')?;
        rest = rest.get(line_end..)?.get(1..)?;
        if let [b'\n', after @ ..] | [b'\r', b'\n', after @ ..] = rest {
            return bytes.len().checked_sub(after.len());
        }
    }
}

/// The bytes for one peer. They are collected, so that a small message needs one system call.
pub(super) struct Sink<'a, W> {
    pub(super) stream: W,
    buffer: Vec<u8>,
    account: &'a Account,
}

impl<'a, W: AsyncWrite + Unpin> Sink<'a, W> {
    pub(super) fn new(stream: W, account: &'a Account) -> Self {
        let buffer = Vec::new();
        Self {
            stream,
            buffer,
            account,
        }
    }

    pub(super) fn push(&mut self, parts: &[&[u8]]) {
        for part in parts {
            self.buffer.extend_from_slice(part);
        }
    }

    pub(super) fn push_field(&mut self, field: &Field<'_>) {
        self.push(&[field.name.as_bytes(), b": ", field.value, b"\r\n"]);
    }

    pub(super) async fn flush(&mut self) -> Result<(), Fault> {
        let written = {
            let mut write = pin!(self.stream.write_all(&self.buffer));
            match poll_fn(|context| Poll::Ready(write.as_mut().poll(context))).await {
                Poll::Ready(written) => written,
                Poll::Pending => {
                    let mut stall = self.account.charge();
                    stall.set(
                        self.account
                            .stall_cost()
                            .saturating_add(self.buffer.capacity()),
                    )?;
                    write.await
                }
            }
        };
        self.buffer.clear();
        if self.buffer.capacity() > SMALL_BUFFER / 2 {
            self.buffer = Vec::new();
        }
        written.map_err(|_| Fault::Unwritable)
    }
}

/// The treatment of the fields after the last chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trailers {
    Forward,
    /// Some servers merge trailers into the headers, which the rules have matched without them.
    Remove,
}

/// Copies one body. It writes all that it has before it waits for more.
pub(super) struct Transfer<'t, 'a, W> {
    pub(super) from: &'t mut Source<'a>,
    pub(super) to: &'t mut Sink<'a, W>,
}

impl<W: AsyncWrite + Unpin> Transfer<'_, '_, W> {
    /// Copies a body of at most `most` bytes.
    pub(super) async fn body(
        &mut self,
        framing: Framing,
        trailers: Trailers,
        most: u64,
    ) -> Result<(), Fault> {
        match framing {
            Framing::Length(length) if length > most => return Err(Fault::TooLarge),
            Framing::Length(length) => self.bytes(length).await?,
            Framing::Chunked => {
                self.chunks(most).await?;
                self.trailers(trailers).await?;
            }
        }
        self.to.flush().await
    }

    /// Copies all bytes until the sender closes, and then closes the same direction.
    pub(super) async fn rest(&mut self) -> Result<(), Fault> {
        match self.bytes(u64::MAX).await {
            Err(Fault::Closed) => self.to.stream.shutdown().await.or(Err(Fault::Unwritable)),
            other => other,
        }
    }

    async fn bytes(&mut self, mut left: u64) -> Result<(), Fault> {
        while left > 0 {
            if self.from.buffer.is_empty() {
                self.fill().await?;
            }
            let wanted = usize::try_from(left).unwrap_or(usize::MAX);
            let part = self.from.buffer.get(..wanted).unwrap_or(&self.from.buffer);
            let length = part.len();
            self.to.push(&[part]);
            self.from.buffer.advance(length);
            left = left.saturating_sub(length as u64);
        }
        Ok(())
    }

    async fn chunks(&mut self, mut left: u64) -> Result<(), Fault> {
        loop {
            let size = chunk_size(&self.line(CHUNK_LINE_MAX).await?).ok_or(Fault::Malformed)?;
            if size == 0 {
                return Ok(());
            }
            left = left.checked_sub(size).ok_or(Fault::TooLarge)?;
            self.to.push(&[format!("{size:x}\r\n").as_bytes()]);
            self.bytes(size).await?;
            self.line(0).await?;
            self.to.push(&[b"\r\n"]);
        }
    }

    /// Copies the last chunk and the trailers.
    async fn trailers(&mut self, trailers: Trailers) -> Result<(), Fault> {
        self.to.push(&[b"0\r\n"]);
        let mut left = usize::from(HEAD_MAX);
        loop {
            let line = self.line(left.min(CHUNK_LINE_MAX)).await?;
            if line.is_empty() || trailers == Trailers::Forward {
                self.to.push(&[&line, b"\r\n"]);
            }
            if line.is_empty() {
                return Ok(());
            }
            left = left.saturating_sub(line.len());
        }
    }

    /// Reads a line of at most `most` bytes, and returns it without its CRLF.
    async fn line(&mut self, most: usize) -> Result<BytesMut, Fault> {
        let mut searched = 0;
        loop {
            let buffer = &mut self.from.buffer;
            let mut unseen = buffer.iter().skip(searched);
            let found = unseen.position(|byte| b"\r\n".contains(byte));
            searched = found.map_or(buffer.len(), |at| at.saturating_add(searched));
            match buffer.get(searched..) {
                _ if searched > most => return Err(Fault::Malformed),
                Some([b'\r', b'\n', ..]) => {
                    let line = buffer.split_to(searched);
                    buffer.advance(2);
                    return Ok(line);
                }
                Some([] | [b'\r']) => self.fill().await?,
                _ => return Err(Fault::Malformed),
            }
        }
    }

    async fn fill(&mut self) -> Result<(), Fault> {
        self.to.flush().await?;
        self.from.fill().await
    }
}
