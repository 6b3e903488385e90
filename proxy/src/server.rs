//! Accepts first legs, opens their second legs, and ends both.
//!
//! ```text
//!   serve ─┬─ compiles the rules
//!          ├─ reports the counts of requests
//!          └─ accepts ─▶ a task for each connection
//! ```
//!
//! The switch learns of a shutdown later than the proxy. So the proxy continues to accept, and
//! asks each client to reconnect. It returns after the grace period, once no connection is open.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, debug, debug_span, info, warn};
use weft_requests::internal::{Rules, Table};
use weft_untrusted::Allowance;

use crate::clients::Clients;
use crate::http1::{self, Outcome};
use crate::http2;
use crate::limits::{KEEPALIVE, KEEPALIVE_INTERVAL, LINGER, Limits, SMALL_QUEUE, UNSENT_MAX};
use crate::memory::Budget;
use crate::network::{FirstLeg, Network};
use crate::policy::{self, Policy};
use crate::record::{Collector, Counter, Record};
use crate::session::{End, Session};

/// Proxies the connections of a network until `stop` is cancelled and they have ended. Without a
/// collector, requests are counted but not reported.
pub async fn serve(
    network: impl Network,
    collector: Option<Collector>,
    rules: watch::Receiver<Option<Rules>>,
    limits: Limits,
    stop: CancellationToken,
) {
    let (compiled, tables) = watch::channel(Arc::default());
    let proxy = Arc::new(Proxy {
        network,
        tables,
        budget: Budget::new(&limits),
        limits,
        stop,
        cut: CancellationToken::new(),
        clients: Clients::default(),
        record: Record::default(),
        warnings: Mutex::new(Allowance::of_log_lines()),
    });
    let ended = CancellationToken::new();
    let accept = async {
        proxy.accept_all().await;
        ended.cancel();
        sleep(LAST_REPORTS).await;
    };
    let report = async {
        match &collector {
            Some(collector) => proxy.record.report(collector, &ended).await,
            None => ended.cancelled().await,
        }
    };
    tokio::select! {
        () = policy::compile(rules, &compiled) => {}
        () = accept => {}
        () = report => {}
    }
}

struct Proxy<N> {
    network: N,
    tables: watch::Receiver<Arc<Table>>,
    limits: Limits,
    stop: CancellationToken,
    /// Cancelled at the deadline of the shutdown.
    cut: CancellationToken,
    clients: Clients,
    budget: Budget,
    record: Record,
    warnings: Mutex<Allowance>,
}

impl<N: Network> Proxy<N> {
    async fn accept_all(self: &Arc<Self>) {
        let after_stop = async |time| {
            self.stop.cancelled().await;
            sleep(time).await;
        };
        let mut grace = pin!(after_stop(self.limits.grace));
        let mut deadline = pin!(after_stop(self.limits.shutdown));
        let mut is_in_grace = true;
        let mut connections = JoinSet::new();
        while is_in_grace || !connections.is_empty() {
            tokio::select! {
                biased;
                () = &mut deadline => break,
                () = &mut grace, if is_in_grace => is_in_grace = false,
                Some(_) = connections.join_next() => {}
                accepted = self.network.accept() => match accepted {
                    Ok(first) => self.admit(first, &mut connections),
                    Err(error) => {
                        self.warn("cannot accept a connection", error);
                        sleep(RETRY).await;
                    }
                },
            }
        }
        info!(reset = connections.len(), "proxy is stopping");
        self.cut.cancel();
        while connections.join_next().await.is_some() {}
    }

    fn admit(self: &Arc<Self>, first: FirstLeg, connections: &mut JoinSet<()>) {
        let client = first.client.ip();
        let admission = self
            .clients
            .admit(client, self.limits.connections_per_client);
        let reason = match (first.ticket, admission) {
            (None, _) => "reset a connection without a ticket",
            (_, None) => "reset a connection: its client has too many",
            _ if connections.len() >= self.limits.connections => {
                "reset a connection: the proxy has too many; add replicas"
            }
            (Some(ticket), Some(admission)) => {
                let span = debug_span!("connection", %first.client, %first.server, ticket);
                let proxy = Arc::clone(self);
                let task = async move {
                    proxy.carry(first, ticket).await;
                    drop(admission);
                };
                connections.spawn(task.instrument(span));
                return;
            }
        };
        self.warn(reason, client);
        reset(&first.stream);
    }

    /// Carries one connection from its start to its end.
    async fn carry(&self, mut first: FirstLeg, ticket: u32) {
        let cut = self.cut.child_token();
        let relayed = cut
            .run_until_cancelled(self.relay(&mut first, ticket))
            .await;
        if relayed != Some(End::Close) {
            reset(&first.stream);
        }
    }

    async fn relay(&self, first: &mut FirstLeg, ticket: u32) -> End {
        let Ok(account) = self.budget.open(first.client.ip()) else {
            return End::Reset;
        };
        if tune(&first.stream, SMALL_QUEUE).is_err() {
            return End::Reset;
        }
        let connected = timeout(
            self.limits.connect,
            self.connect(first.client, first.server, account.queue),
        );
        let mut second = match connected.await.unwrap_or_else(|late| Err(late.into())) {
            Ok(second) => second,
            Err(error) => {
                debug!(%error, "cannot open the second leg");
                return End::Reset;
            }
        };
        let session = Session {
            account,
            policy: Policy {
                tables: self.tables.clone(),
                ticket,
                patience: self.limits.unknown_ticket,
                counter: Counter {
                    record: self.record.clone(),
                    client: first.client.ip(),
                    server: first.server,
                },
            },
            limits: self.limits.clone(),
            stop: self.stop.child_token(),
        };
        let end = match http1::relay(&mut first.stream, &mut second, &session).await {
            Outcome::Ended(end) => end,
            Outcome::Http2(received) => {
                http2::relay(received, &mut first.stream, &mut second, &session).await
            }
        };
        match end {
            End::Close => drop(tokio::join!(close(&mut first.stream), close(&mut second))),
            End::Reset => reset(&second),
        }
        end
    }

    async fn connect(
        &self,
        client: SocketAddr,
        server: SocketAddr,
        queue: u32,
    ) -> io::Result<TcpStream> {
        loop {
            let socket = self.network.socket(client).inspect_err(|error| {
                self.warn(
                    "cannot create a second leg",
                    format_args!("{client}: {error}"),
                );
            })?;
            tune(&socket, queue)?;
            match socket.connect(server).await {
                // The client has reused its port, and the previous second leg is still closing.
                Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => sleep(RETRY).await,
                connected => return connected,
            }
        }
    }

    fn warn(&self, message: &str, cause: impl Display) {
        let mut warnings = self.warnings.lock().unwrap_or_else(PoisonError::into_inner);
        if warnings.take(1, Instant::now()) {
            warn!(%cause, "{message}");
        }
    }
}

/// Sets the options of a leg. `queue` is its `SO_RCVBUF`.
fn tune(socket: &impl AsFd, queue: u32) -> io::Result<()> {
    let socket = SockRef::from(socket);
    socket.set_tcp_nodelay(true)?;
    socket.set_recv_buffer_size(queue as usize)?;
    socket.set_tcp_notsent_lowat(UNSENT_MAX)?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE);
    socket.set_tcp_keepalive(&keepalive.with_interval(KEEPALIVE_INTERVAL))
}

/// Sends a FIN, and discards input until the peer's. Unread input would cause a reset, which can
/// destroy the last response (RFC 9112 §9.6).
async fn close(stream: &mut TcpStream) {
    if stream.shutdown().await.is_ok() {
        let _ = timeout(LINGER, tokio::io::copy(stream, &mut tokio::io::sink())).await;
    }
}

/// Makes a socket send a reset when it is dropped.
fn reset(stream: &TcpStream) {
    // Ignored: a socket that refuses the option is closed already.
    let _ = stream.set_zero_linger();
}

/// Time after the last connection in which the controller can still confirm reports.
const LAST_REPORTS: Duration = Duration::from_secs(3);
/// Delay before another attempt to accept or to connect.
const RETRY: Duration = Duration::from_millis(20);
