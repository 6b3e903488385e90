//! Relays HTTP/1.1 between the two legs, one request at a time.
//!
//! ```text
//!   wait ─▶ head ─▶ normal form ─▶ rules ─┬─ allowed ─▶ request and response, concurrently ─▶ wait
//!            │          │                 │                └─ 101 ─▶ tunnel
//!            │          └─ 4xx, close     └─ denied ──▶ 403, discard the body ─▶ wait
//!            └─ preface of HTTP/2
//! ```
//!
//! hyper's server accepts a request with both `Content-Length` and `Transfer-Encoding`, and hides
//! the conflict. So this module uses only hyper's parser, `httparse`.
//!
//! Invariant: the client's bytes reach the server only as a head that was written from the normal
//! form, as the body that this head announces, or in a tunnel.

mod head;
mod wire;

use std::future::pending;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::net::tcp::WriteHalf;
use tokio::time::{sleep, timeout};
use tracing::debug;
use weft_requests::internal::{Framing, Normal, Recorded};

use self::head::{Body, Response};
use self::wire::{Sink, Trailers, Transfer};
use crate::http2::PREFACE_HEAD;
use crate::limits::{DISCARD_MAX, SMALL_BUFFER};
use crate::memory::Account;
use crate::reply::{Persistence, Reply};
use crate::session::{End, Session};
use crate::source::{Fault, Source};

/// The reason why [`relay`] has returned.
#[derive(Debug)]
pub(crate) enum Outcome {
    Ended(End),
    /// The client speaks HTTP/2, and has sent these bytes after [`PREFACE_HEAD`]. The second leg
    /// is still unused.
    Http2(BytesMut),
}

/// Relays requests until the connection ends, or turns out to use HTTP/2.
pub(crate) async fn relay(
    first: &mut TcpStream,
    second: &mut TcpStream,
    session: &Session,
) -> Outcome {
    let ((from_client, to_client), (from_server, to_server)) = (first.split(), second.split());
    let account = &session.account;
    let mut relay = Relay {
        from_client: Source::new(from_client, account),
        to_server: Sink::new(to_server, account),
        down: Downstream {
            from_server: Source::new(from_server, account),
            to_client: Sink::new(to_client, account),
            session,
        },
        has_forwarded: false,
    };
    let mut is_first = true;
    loop {
        let exchanged = match relay.next_head().await {
            Ok(head) if is_first && head == PREFACE_HEAD => {
                return Outcome::Http2(relay.from_client.buffer);
            }
            Ok(head) => relay.exchange(&head).await,
            Err(end) => Err(end),
        };
        if let Err(end) = exchanged {
            return Outcome::Ended(end);
        }
        is_first = false;
    }
}

/// Both legs. Its methods return an error when the connection must end.
struct Relay<'a> {
    from_client: Source<'a>,
    to_server: Sink<'a, WriteHalf<'a>>,
    down: Downstream<'a>,
    has_forwarded: bool,
}

impl Relay<'_> {
    async fn next_head(&mut self) -> Result<Vec<u8>, End> {
        let session = self.down.session;
        self.down.from_server.shrink();
        // Closing at once would fail a request that is on its way.
        let idle_in_shutdown = async {
            session.stop.cancelled().await;
            sleep(session.limits.grace).await;
        };
        let started = tokio::select! {
            biased;
            () = self.down.server_ended(self.has_forwarded) => return Err(End::Close),
            started = self.from_client.start() => started,
            () = idle_in_shutdown => return Err(End::Close),
        };
        let head = match started {
            Ok(()) => self.from_client.head(session.limits.head).await,
            Err(fault) => Err(fault),
        };
        let reply = match head {
            Ok(head) => return Ok(head),
            Err(Fault::Closed) => return Err(End::Close),
            Err(Fault::Broken | Fault::Unwritable) => return Err(End::Reset),
            Err(Fault::Malformed) => Reply::MALFORMED,
            Err(Fault::TooLarge) => Reply::TOO_LARGE,
            Err(Fault::Exhausted) => Reply::EXHAUSTED,
            Err(Fault::TooSlow) => Reply::TOO_SLOW,
        };
        Err(self.down.refuse(&reply, "").await)
    }

    async fn exchange(&mut self, head: &[u8]) -> Result<(), End> {
        let request = match head::parse_request(head) {
            Ok(request) => request,
            Err(reply) => {
                let method = if head.starts_with(b"HEAD ") {
                    "HEAD"
                } else {
                    ""
                };
                return Err(self.down.refuse(&reply, method).await);
            }
        };
        // The normal form may hold a copy of the target.
        let mut charge = self.down.session.account.charge();
        if charge
            .set(head.len().saturating_add(request.target.len()))
            .is_err()
        {
            return Err(self.down.refuse(&Reply::EXHAUSTED, request.method).await);
        }
        match self.down.session.policy.evaluate(&request).await {
            Ok(()) => self.forward(&request).await,
            Err(reply) => self.deny(&request, &reply).await,
        }
    }

    /// Sends the proxy's own reply, and skips the request's body.
    async fn deny(&mut self, request: &Normal<'_>, reply: &Reply) -> Result<(), End> {
        let session = self.down.session;
        let is_large = matches!(request.framing, Framing::Length(length) if length > DISCARD_MAX);
        if request.is_last || is_large || may_omit_body(request) || session.stop.is_cancelled() {
            return Err(self.down.refuse(reply, request.method).await);
        }
        let message = reply.to_http1(request.method, Persistence::KeepAlive);
        self.down.send(&message).await?;
        let mut discard = Transfer {
            from: &mut self.from_client,
            to: &mut Sink::new(tokio::io::sink(), &session.account),
        };
        let discarded = discard.body(request.framing, Trailers::Remove, DISCARD_MAX);
        match timeout(session.limits.head, discarded).await {
            Ok(Ok(())) => Ok(()),
            _ => Err(End::Close),
        }
    }

    /// Forwards a request and its response. The server may respond before the body is complete.
    async fn forward(&mut self, request: &Normal<'_>) -> Result<(), End> {
        self.has_forwarded = true;
        head::push_request(request, &mut self.to_server);
        let mut up = Transfer {
            from: &mut self.from_client,
            to: &mut self.to_server,
        };
        let (is_sent, account) = (AtomicBool::new(false), &self.down.session.account);
        let next = {
            let mut response = pin!(self.down.response(request, &is_sent));
            let mut next = None;
            let sent = {
                let mut body = pin!(up.body(request.framing, Trailers::Remove, u64::MAX));
                tokio::select! {
                    biased;
                    sent = &mut body => sent,
                    early = &mut response => {
                        next = Some(early?);
                        body.await
                    }
                }
            };
            is_sent.store(sent.is_ok(), Ordering::Relaxed);
            match (sent, next) {
                (Ok(()), Some(next)) => next,
                (Ok(()), None) => tokio::select! {
                    biased;
                    next = response => next?,
                    () = client_broken(&mut up, account) => return Err(End::Reset),
                },
                // A server that has refused the body may have sent its reason.
                (Err(Fault::Unwritable), None) => return response.await.and(Err(End::Close)),
                (Err(Fault::Unwritable | Fault::Closed), Some(_)) => return Err(End::Close),
                (Err(_), _) => return Err(End::Reset),
            }
        };
        match next {
            Next::Request => Ok(()),
            Next::Tunnel => {
                let mut down = self.down.transfer();
                let copied = tokio::try_join!(up.rest(), down.rest());
                Err(copied.map_or(End::Reset, |_| End::Close))
            }
        }
    }
}

/// Returns if the client resets the connection while it waits for a response, or if it has no
/// memory for the requests that it sends meanwhile. Passes a FIN on.
async fn client_broken(up: &mut Transfer<'_, '_, WriteHalf<'_>>, account: &Account) {
    let mut stall = account.charge();
    while up.from.buffer.len() < SMALL_BUFFER {
        match up.from.fill().await {
            Ok(()) => {}
            // Pipelined requests come before the FIN.
            Err(Fault::Closed) if !up.from.buffer.is_empty() => break,
            Err(Fault::Closed) => {
                // Ignored: the reader of the response notices a broken second leg.
                let _ = up.to.stream.shutdown().await;
                break;
            }
            Err(_) => return,
        }
    }
    if up.from.buffer.len() < SMALL_BUFFER || stall.set(account.stall_cost()).is_ok() {
        pending().await
    }
}

/// After `Expect` and an early response, the next bytes may be the body or another request.
fn may_omit_body(request: &Normal<'_>) -> bool {
    request.framing != Framing::Length(0) && request.fields.iter().any(|it| it.is("expect"))
}

/// The data that follows a response.
#[derive(Clone, Copy, Debug)]
enum Next {
    Request,
    Tunnel,
}

/// The direction from the server to the client.
struct Downstream<'a> {
    from_server: Source<'a>,
    to_client: Sink<'a, WriteHalf<'a>>,
    session: &'a Session,
}

impl<'a> Downstream<'a> {
    /// Returns when the server closes an idle connection, or sends bytes that belong to no request.
    async fn server_ended(&mut self, has_forwarded: bool) {
        if self.from_server.buffer.iter().all(u8::is_ascii_whitespace) {
            let peeked = self.from_server.stream.peek(&mut [0]).await;
            // A server of HTTP/2 may send its settings before the client's first byte.
            if !has_forwarded && matches!(peeked, Ok(1..)) {
                pending().await
            }
        }
    }

    /// Relays interim responses and the final one. `is_sent` is set once the request is complete.
    async fn response(&mut self, request: &Normal<'_>, is_sent: &AtomicBool) -> Result<Next, End> {
        loop {
            let head = match self.from_server.start().await {
                Ok(()) => self.from_server.head(Duration::MAX).await,
                Err(fault) => Err(fault),
            };
            let head = match head {
                Ok(head) => head,
                // Without a response, the client can decide whether to retry.
                Err(Fault::Closed) => return Err(End::Close),
                Err(Fault::Broken | Fault::Exhausted) => return Err(End::Reset),
                Err(_) => Vec::new(),
            };
            let mut charge = self.session.account.charge();
            charge.set(head.len()).or(Err(End::Reset))?;
            let Some(response) = Response::parse(&head) else {
                break;
            };
            if response.status == 101 || response.status >= 200 {
                let line = Recorded::of(request, response.status);
                self.session.policy.counter.add(&line);
            }
            if response.status < 200 {
                let is_tunnel = response.status == 101;
                if is_tunnel && !(request.is_websocket && response.is_websocket()) {
                    break;
                }
                response.push(&mut self.to_client);
                self.to_client.flush().await.or(Err(End::Reset))?;
                match is_tunnel {
                    true => return Ok(Next::Tunnel),
                    false => continue,
                }
            }
            let Some(body) = response.body(request.method) else {
                break;
            };
            let is_last = response.is_last();
            let closes = request.is_last
                || self.session.stop.is_cancelled()
                || !is_sent.load(Ordering::Relaxed) && may_omit_body(request);
            match closes && !is_last {
                true => response.push_as_last(&mut self.to_client),
                false => response.push(&mut self.to_client),
            }
            // A body may take long.
            drop(response);
            drop((head, charge));
            self.body(body).await?;
            return match closes || is_last {
                true => Err(End::Close),
                false => Ok(Next::Request),
            };
        }
        Err(self.refuse(&Reply::BAD_RESPONSE, request.method).await)
    }

    async fn body(&mut self, body: Body) -> Result<(), End> {
        let mut transfer = self.transfer();
        let Body::Framed(framing) = body else {
            return Err(transfer.rest().await.map_or(End::Reset, |()| End::Close));
        };
        match transfer.body(framing, Trailers::Forward, u64::MAX).await {
            Ok(()) => Ok(()),
            // The framing shows the client that the body is incomplete.
            Err(Fault::Closed) => Err(End::Close),
            Err(_) => Err(End::Reset),
        }
    }

    /// Sends the proxy's own reply as the last response.
    async fn refuse(&mut self, reply: &Reply, method: &str) -> End {
        debug!(status = reply.status, reason = reply.text, "closing");
        let message = reply.to_http1(method, Persistence::Close);
        self.send(&message).await.err().unwrap_or(End::Close)
    }

    async fn send(&mut self, message: &str) -> Result<(), End> {
        self.to_client.push(&[message.as_bytes()]);
        self.to_client.flush().await.or(Err(End::Reset))
    }

    fn transfer(&mut self) -> Transfer<'_, 'a, WriteHalf<'a>> {
        Transfer {
            from: &mut self.from_server,
            to: &mut self.to_client,
        }
    }
}
