//! Relays HTTP/2 without TLS between the two legs, frame by frame.
//!
//! ```text
//!   first leg  ─▶ Source ─▶ frame.rs ─▶ leg.rs ─▶ streams.rs ─▶ output ─▶ second leg
//!   first leg  ◀─ output ◀─ streams.rs ◀─ leg.rs ◀─ frame.rs ◀─ Source ◀─ second leg
//! ```
//!
//! The proxy buffers no stream: it stops reading a socket while the other one is full. The crate
//! h2 would hold a window for each stream, and it removes a path's fragment before a caller can
//! refuse it.
//!
//! Invariant: the client's bytes reach the server only as a head that was written from the normal
//! form, as the body or the trailers of that request, or in the fixed fields of control frames.
//! Until the server has sent `SETTINGS`, it gets only the preface, because a server of HTTP/1.1
//! could find a request in a body.

mod frame;
pub(crate) mod hpack;
mod leg;
mod request;
mod streams;

use std::io::ErrorKind;
use std::pin::pin;

use bytes::{Buf as _, BytesMut};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::net::tcp::WriteHalf;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::debug;

use self::frame::{Code, DATA, Frame, HEADERS, PADDED, PREFIX};
use self::streams::Streams;
use crate::limits::{LARGE_BUFFER, SMALL_BUFFER, TABLES_COST};
use crate::memory::{Charge, Exhausted};
use crate::policy::Policy;
use crate::session::{End, Session};
use crate::source::{Fault, Source};

/// The start of the client's preface, which looks like a head of HTTP/1.1 (RFC 9113 §3.4).
pub(crate) const PREFACE_HEAD: &[u8] = b"PRI * HTTP/2.0\r\n\r\n";
const PREFACE_REST: &[u8] = b"SM\r\n\r\n";

/// Relays frames until the connection ends. `received` has the bytes after [`PREFACE_HEAD`].
pub(crate) async fn relay(
    received: BytesMut,
    first: &mut TcpStream,
    second: &mut TcpStream,
    session: &Session,
) -> End {
    let ((from_client, to_client), (from_server, to_server)) = (first.split(), second.split());
    let mut relay = Relay {
        from_client: Source::new(from_client, &session.account),
        from_server: Source::new(from_server, &session.account),
        to_client,
        to_server,
        streams: Streams::new(session),
        session,
        charge: session.account.charge(),
        replied: 0,
        rules_deadline: None,
        waits_for_rules: false,
    };
    relay.from_client.buffer = received;
    if timeout(session.limits.head, relay.preface()).await != Ok(Ok(())) {
        return End::Reset;
    }
    let code = relay.run().await;
    debug!(?code, "closing");
    let streams = &mut relay.streams;
    // The first frame for the client must be the server's settings.
    if !streams.server.has_settings {
        return End::Reset;
    }
    streams.refuse_further(code);
    if relay.write().is_none() || relay.settle([false; 2]).is_err() {
        return End::Reset;
    }
    let streams = &relay.streams;
    // Errors are ignored, because one peer has usually closed its leg.
    let flushed = async {
        tokio::join!(
            relay.to_client.write_all(&streams.client.output),
            relay.to_server.write_all(&streams.server.output)
        )
    };
    let flushed = timeout(session.limits.head, flushed).await;
    flushed.map_or(End::Reset, |_| End::Close)
}

struct Relay<'a> {
    from_client: Source<'a>,
    from_server: Source<'a>,
    to_client: WriteHalf<'a>,
    to_server: WriteHalf<'a>,
    streams: Streams<'a>,
    session: &'a Session,
    /// For both legs' buffers, and for the kernel's queues while they are stalled.
    charge: Charge<'a>,
    /// Bytes of the proxy's own frames that the client is behind with.
    replied: usize,
    /// The time until which requests wait. `None` while the ticket is known.
    rules_deadline: Option<Instant>,
    waits_for_rules: bool,
}

impl Relay<'_> {
    async fn preface(&mut self) -> Result<(), Fault> {
        self.charge.set(TABLES_COST)?;
        while self.from_client.buffer.len() < PREFACE_REST.len() {
            self.from_client.fill().await?;
        }
        if self.from_client.buffer.split_to(PREFACE_REST.len()) != PREFACE_REST {
            return Err(Fault::Malformed);
        }
        self.streams.server.output = [PREFACE_HEAD, PREFACE_REST].concat();
        Ok(())
    }

    /// Returns the reason for the end of the connection.
    async fn run(&mut self) -> Code {
        let session = self.session;
        let mut stop = pin!(session.stop.cancelled());
        let mut grace = pin!(async { sleep(session.limits.grace).await });
        let (mut is_stopping, mut is_overdue, mut has_left) = (false, false, false);
        let mut has_server = true;
        loop {
            // The server's frames come first, because its settings release the client's.
            let Ok(down) = self.pass_down() else {
                return Code::Internal;
            };
            let window = self.streams.window();
            let up = match self.pass_up() {
                Ok(up) => up,
                Err(code) => return code,
            };
            // Some clients report an error if GOAWAY comes before their first request.
            let may_leave = is_overdue || is_stopping && self.streams.is_used();
            if may_leave && self.streams.server.has_settings && !has_left {
                has_left = true;
                self.streams.leave();
            }
            if self.streams.is_finished() || !has_server && down == Input::Used {
                return Code::NoError;
            }
            let Some(has_written) = self.write() else {
                return Code::NoError;
            };
            let may_pass = has_written || self.streams.window() > window;
            if may_pass && (up, down) != (Input::Used, Input::Used) {
                continue;
            }
            // A source that waits still reads a little, to notice the end of its connection.
            let reads_client = up == Input::Used || self.from_client.buffer.len() < SMALL_BUFFER;
            let reads_server = down == Input::Used || self.from_server.buffer.len() < SMALL_BUFFER;
            if self.settle([!reads_client, !reads_server]).is_err() {
                return Code::EnhanceYourCalm;
            }
            let deadline = self.rules_deadline;
            let rules = async { timeout_at(deadline?, session.policy.known()).await.ok() };
            tokio::select! {
                read = self.from_client.fill(), if reads_client => match read {
                    Ok(()) => {}
                    Err(Fault::Exhausted) => return Code::EnhanceYourCalm,
                    Err(_) => return Code::NoError,
                },
                read = self.from_server.fill(), if reads_server && has_server => match read {
                    Ok(()) => {}
                    Err(Fault::Exhausted) => return Code::EnhanceYourCalm,
                    Err(_) => has_server = false,
                },
                _ = self.to_client.writable(), if !self.streams.client.output.is_empty() => {}
                _ = self.to_server.writable(), if !self.streams.server.output.is_empty() => {}
                _ = rules, if self.waits_for_rules => {}
                () = &mut stop, if !is_stopping => is_stopping = true,
                () = &mut grace, if is_stopping && !is_overdue => is_overdue = true,
            }
        }
    }

    /// Charges the memory with which the relay is about to wait. `is_unread` is for the client's
    /// socket and the server's.
    fn settle(&mut self, is_unread: [bool; 2]) -> Result<(), Exhausted> {
        let mut held = TABLES_COST;
        let receivers = [&self.streams.server, &self.streams.client];
        for (to, is_unread) in receivers.into_iter().zip(is_unread) {
            held = held.saturating_add(to.held());
            if is_unread || !to.output.is_empty() {
                held = held.saturating_add(self.session.account.stall_cost());
            }
        }
        self.charge.set(held)
    }

    /// Handles the client's frames while their receivers have room.
    fn pass_up(&mut self) -> Result<Input, Code> {
        self.waits_for_rules = false;
        while let Some(frame) = Frame::parse(&self.from_client.buffer)? {
            let Streams { client, server, .. } = &self.streams;
            let waits_for_server = client.has_settings && !server.has_settings;
            if waits_for_server || server.output.len().max(self.replied) >= LARGE_BUFFER {
                return Ok(Input::Waiting);
            }
            if frame.kind == HEADERS && waits(&self.session.policy, &mut self.rules_deadline) {
                self.waits_for_rules = true;
                return Ok(Input::Waiting);
            }
            let (before, length) = (client.output.len(), frame.payload.len());
            self.streams.receive_from_client(frame)?;
            let replied = self.streams.client.output.len().saturating_sub(before);
            self.replied = self.replied.saturating_add(replied);
            self.from_client
                .buffer
                .advance(PREFIX.saturating_add(length));
        }
        Ok(Input::Used)
    }

    /// Handles the server's frames while the client has room.
    fn pass_down(&mut self) -> Result<Input, Code> {
        let buffer = &mut self.from_server.buffer;
        while let Some(frame) = Frame::parse(buffer)? {
            if self.streams.client.output.len() >= LARGE_BUFFER {
                return Ok(Input::Waiting);
            }
            let window = self.streams.window();
            let split = frame.payload.split_at_checked(window);
            let (DATA, Some((part, rest @ [_, ..]))) = (frame.kind, split) else {
                let length = PREFIX.saturating_add(frame.payload.len());
                self.streams.receive_from_server(frame)?;
                buffer.advance(length);
                continue;
            };
            // The proxy's replies have used a part of the window that the server counts on.
            if !part.is_empty() && !frame.has(PADDED) {
                let prefix = Frame::new(DATA, frame.flags, frame.stream, rest).prefix();
                let part = Frame::new(DATA, 0, frame.stream, part);
                self.streams.receive_from_server(part)?;
                buffer.advance(window);
                buffer.iter_mut().zip(prefix).for_each(|(to, it)| *to = it);
            }
            return Ok(Input::Waiting);
        }
        Ok(Input::Used)
    }

    /// Writes as much as the sockets take at once. Returns whether they have taken anything, or
    /// `None` if the client has gone.
    fn write(&mut self) -> Option<bool> {
        let Streams { client, server, .. } = &mut self.streams;
        let to_server = write(&self.to_server, &mut server.output);
        // The server's last frames can still be read.
        let to_server = to_server.unwrap_or_else(|| std::mem::take(&mut server.output).len());
        let to_client = write(&self.to_client, &mut client.output)?;
        self.replied = self.replied.saturating_sub(to_client);
        Some(to_server > 0 || to_client > 0)
    }
}

/// The state of the frames from one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Input {
    /// All complete frames are handled.
    Used,
    /// The next frame cannot be handled yet.
    Waiting,
}

/// Returns whether a request must wait for the rules of its ticket. All requests of a connection
/// share one deadline, because each delays those behind it.
fn waits(policy: &Policy, deadline: &mut Option<Instant>) -> bool {
    if policy.is_known() {
        *deadline = None;
        return false;
    }
    let now = Instant::now();
    *deadline = deadline.or(now.checked_add(policy.patience));
    deadline.is_some_and(|it| it > now)
}

/// Moves bytes into a socket without waiting, and returns their number. `None` if it is broken.
fn write(stream: &WriteHalf<'_>, output: &mut Vec<u8>) -> Option<usize> {
    if output.is_empty() {
        return Some(0);
    }
    let written = match stream.try_write(output) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
        written => written.ok()?,
    };
    output.drain(..written);
    if output.is_empty() && output.capacity() > SMALL_BUFFER {
        *output = Vec::new();
    }
    Some(written)
}
