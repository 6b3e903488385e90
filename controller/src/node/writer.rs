//! Writes a session's messages to its switch, in portions of about [`PORTION`] bytes.
//!
//! A bundle may have many megabytes, and a busy controller writes many of them at once. Each
//! portion shows that the switch still reads, and lets other sessions run.
//!
//! Must not: change the order of messages, or decide when a switch is too slow.

use std::collections::VecDeque;
use std::iter::Peekable;
use std::time::Instant;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use openflow_rs::connection::{ConnectionError, Sender, TlsClient};
use weft_stream::internal::give_way;

use crate::session::Outgoing;

/// See the [module](self).
pub(super) struct Writer {
    /// `None` while a portion is written.
    idle: Option<Output>,
    /// The write of a portion, and when it began.
    busy: Option<(BoxFuture<'static, Outcome>, Instant)>,
}

/// A portion that the connection has taken.
pub(super) struct Written {
    pub(super) bytes: usize,
    /// True if messages that were queued with it are left.
    pub(super) has_more: bool,
}

struct Output {
    sender: Sender,
    tls: Option<TlsClient>,
    rest: Option<Messages>,
}

type Messages = Peekable<Box<dyn Iterator<Item = Bytes> + Send>>;
type Outcome = Result<(Output, usize), ConnectionError>;

impl Writer {
    pub(super) fn new(sender: Sender, tls: Option<TlsClient>) -> Writer {
        Writer {
            idle: Some(Output {
                sender,
                tls,
                rest: None,
            }),
            busy: None,
        }
    }

    /// Begins the next portion, unless one is being written. Empties the queue once all earlier
    /// messages are written.
    pub(super) fn begin(&mut self, queue: &mut VecDeque<Outgoing>, now: Instant) {
        let has_work = |output: &mut Output| output.rest.is_some() || !queue.is_empty();
        let Some(mut output) = self.idle.take_if(has_work) else {
            return;
        };
        let messages = output.rest.take().unwrap_or_else(|| {
            let queued = std::mem::take(queue).into_iter();
            let messages: Box<dyn Iterator<Item = Bytes> + Send> =
                Box::new(queued.flat_map(|it| it.into_blocks(BLOCK)));
            messages.peekable()
        });
        self.busy = Some((write_portion(output, messages).boxed(), now));
    }

    /// Returns when the current portion began. `None` if nothing is being written.
    pub(super) fn waits_since(&self) -> Option<Instant> {
        self.busy.as_ref().map(|(_, began)| *began)
    }

    /// Waits until the current portion is written, or forever if there is none. Cancel-safe.
    pub(super) async fn written(&mut self) -> Result<Written, String> {
        let Some((portion, _)) = &mut self.busy else {
            return std::future::pending().await;
        };
        let outcome = portion.await;
        self.busy = None;
        let (output, bytes) = outcome.map_err(|error| error.to_string())?;
        let has_more = output.rest.is_some();
        self.idle = Some(output);
        Ok(Written { bytes, has_more })
    }
}

async fn write_portion(mut output: Output, mut messages: Messages) -> Outcome {
    let mut bytes = 0;
    while bytes < PORTION
        && let Some(message) = messages.next()
    {
        bytes += message.len();
        output.sender.feed(message).await?;
    }
    output.rest = messages.peek().is_some().then_some(messages);
    match output.rest {
        Some(_) => give_way(output.tls.as_ref()).await,
        None => output.sender.flush().await?,
    }
    Ok((output, bytes))
}

/// Bytes of messages that are encoded at a time.
const BLOCK: usize = 15 << 10;
/// In bytes. Encoding and encrypting it takes less than a millisecond.
const PORTION: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use openflow_rs::connection::Connection;
    use openflow_rs::{Hello, Message};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn long_output_is_written_in_portions_before_anything_that_was_queued_later() {
        let (near, mut switch) = tokio::io::duplex(PORTION * 4);
        let hello = Message::Hello(Hello::of_1_5()).encode(0).expect("short");
        switch.write_all(&hello).await.expect("open");
        let connection = Connection::over(Box::new(near), "n1", Duration::from_secs(60)).await;
        let mut writer = Writer::new(connection.expect("a hello").split().0, None);
        let half = |byte| Outgoing::from(Bytes::from(vec![byte; PORTION / 2]));
        let (mut queue, mut later) = (VecDeque::from_iter((1..=5).map(half)), Some(half(6)));
        for expected in [(2, true), (2, true), (1, false), (1, false)] {
            writer.begin(&mut queue, Instant::now());
            queue.extend(later.take());
            let written = writer.written().await.expect("open");
            assert_eq!((written.bytes / (PORTION / 2), written.has_more), expected);
        }
        let mut received = vec![0; hello.len() + PORTION * 3];
        switch.read_exact(&mut received).await.expect("open");
        let halves = received[hello.len()..].chunks(PORTION / 2);
        assert_eq!(Vec::from_iter(halves.map(|it| it[0])), [1, 2, 3, 4, 5, 6]);
    }
}
