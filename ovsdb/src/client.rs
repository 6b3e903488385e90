//! A connection over the wire: a task that owns the socket and the session, and handles to it.
//!
//! ```text
//! Handle ── commands (bounded; full: the caller waits) ──▶ task: backoff, socket ⇄ Session ── events ──▶ Mailbox
//!                                                                                     └── answers ──▶ oneshot
//! ```
//!
//! With several servers, the task tries one after the other until it finds their leader. It ends
//! when the last handle is dropped.
//!
//! The `Session` is the protocol's state machine (`client/session.rs`). A `Mailbox` queues the
//! events of one monitor, and `Members` chooses the next server to try.
//!
//! Must not: stop retrying before that.

mod end;
mod leader;
mod members;
mod replica;
mod session;

use std::io;
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::{Instrument, debug, info, info_span, warn};
use weft_stream::internal::{PeerClock, Remotes, give_way, wait_for_peer};
use weft_stream::{Stream, Trouble};
use weft_untrusted::Allowance;
use weft_untrusted::internal::Backoff;

use crate::client::members::Members;
use crate::client::session::{Command, Session};
use crate::connection::ConnectOptions;
use crate::error::Error;
use crate::framing::{Framer, Limits};
use crate::mailbox::Mailbox;
use crate::monitor::MonitorTable;
use crate::operation::{Operation, OperationResult};
use crate::schema::DatabaseSchema;
use crate::server::lock::LockMode;

pub use end::ClientEnd;
pub(crate) use replica::Updates;

/// A handle to a connection.
#[derive(Clone, Debug)]
pub(crate) struct Handle {
    /// Boxed, because even an idle channel has space for 64 values.
    commands: mpsc::Sender<Box<Command>>,
    remote: Arc<str>,
    request_timeout: Duration,
    /// Reason for which there is no connection. Empty while there is one.
    trouble: watch::Receiver<String>,
}

impl Handle {
    /// Starts the task.
    pub(crate) fn spawn(remotes: Remotes, database: &str, options: ConnectOptions) -> Handle {
        // When the channel is full the caller waits, within its request's time.
        let (sender, commands) = mpsc::channel(64);
        let (trouble_sender, trouble) = watch::channel("not connected yet".to_owned());
        let name: Arc<str> = remotes.to_string().into();
        let request_timeout = options.request_timeout;
        let span = info_span!("ovsdb", remote = %name, %database);
        let mut session = Session::new(name.clone(), database, options.inactivity_probe);
        session.bound_replicas(options.replica_bytes_max);
        session.bound_messages(options.request_timeout);
        if remotes.is_cluster() {
            session.follow_leader();
        }
        let task = Task {
            clock: PeerClock::new(options.inactivity_probe.checked_div(2).unwrap_or_default()),
            members: Members::new(remotes),
            options,
            session,
            commands,
            trouble: trouble_sender,
            is_loss_logged: true,
        };
        tokio::spawn(Box::new(task).run().instrument(span));
        Handle {
            commands: sender,
            remote: name,
            request_timeout,
            trouble,
        }
    }

    pub(crate) fn trouble(&self) -> watch::Receiver<String> {
        self.trouble.clone()
    }

    pub(crate) async fn schema(&self) -> Result<Arc<DatabaseSchema>, Error> {
        self.ask(|reply| Command::Schema { reply }).await
    }

    pub(crate) async fn transact(
        &self,
        operations: Vec<Operation>,
    ) -> Result<Vec<OperationResult>, Error> {
        let mut waits = operations.iter().filter_map(|operation| match operation {
            Operation::Wait { timeout_ms, .. } => Some(timeout_ms.map(Duration::from_millis)),
            _ => None,
        });
        // A wait without a timeout waits for ever.
        let waiting = waits.try_fold(Duration::ZERO, |sum, wait| Some(sum.saturating_add(wait?)));
        let timeout = waiting.map(|waiting| waiting.saturating_add(self.request_timeout));
        self.ask_within(timeout, |reply| Command::Transact { operations, reply })
            .await
    }

    pub(crate) async fn monitor(
        &self,
        tables: Vec<MonitorTable>,
        updates: Updates,
    ) -> Result<Arc<Mailbox>, Error> {
        let is_connected = || self.trouble.borrow().is_empty();
        let was_connected = is_connected();
        let command = |reply| Command::Monitor {
            tables,
            updates,
            reply,
        };
        let mut asked = pin!(self.request(command));
        let mut answer = wait_for_peer(self.request_timeout, &mut asked).await;
        // The wait for the connection may have taken nearly all the time. To give up would discard
        // the rows that are on their way.
        if answer.is_none() && !was_connected && is_connected() {
            answer = wait_for_peer(self.request_timeout, asked).await;
        }
        answer.unwrap_or_else(|| Err(self.timed_out(self.request_timeout)))
    }

    /// Sets whether the server is known to be reachable without a probe.
    pub(crate) async fn vouch(&self, is_reachable: bool) {
        let command = Box::new(Command::Vouch(is_reachable));
        let _task_has_ended = self.commands.send(command).await;
    }

    pub(crate) async fn lock(
        &self,
        name: &str,
        mode: LockMode,
    ) -> Result<watch::Receiver<bool>, Error> {
        let name = name.to_owned();
        self.ask(|reply| Command::Lock { name, mode, reply }).await
    }

    pub(crate) async fn unlock(&self, name: &str) -> Result<(), Error> {
        let name = name.to_owned();
        self.ask(|reply| Command::Unlock { name, reply }).await
    }

    async fn ask<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<Result<T, Error>>) -> Command,
    ) -> Result<T, Error> {
        self.ask_within(Some(self.request_timeout), command).await
    }

    /// Sends a command, and waits for its answer. `None` waits for ever.
    async fn ask_within<T>(
        &self,
        timeout: Option<Duration>,
        command: impl FnOnce(oneshot::Sender<Result<T, Error>>) -> Command,
    ) -> Result<T, Error> {
        let Some(timeout) = timeout else {
            return self.request(command).await;
        };
        let answer = wait_for_peer(timeout, self.request(command)).await;
        answer.unwrap_or_else(|| Err(self.timed_out(timeout)))
    }

    async fn request<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<Result<T, Error>>) -> Command,
    ) -> Result<T, Error> {
        let (reply, answer) = oneshot::channel();
        let sent = self.commands.send(Box::new(command(reply))).await;
        sent.map_err(|_| Error::Closed)?;
        answer.await.map_err(|_| Error::Closed)?
    }

    fn timed_out(&self, timeout: Duration) -> Error {
        let trouble = self.trouble.borrow().clone();
        let reason = if trouble.is_empty() {
            "connected, but no answer came".to_owned()
        } else {
            trouble
        };
        Error::Timeout {
            remote: self.remote.to_string(),
            seconds: timeout.as_secs(),
            reason,
        }
    }
}

struct Task {
    members: Members,
    options: ConnectOptions,
    session: Session,
    /// The session's time.
    clock: PeerClock,
    commands: mpsc::Receiver<Box<Command>>,
    trouble: watch::Sender<String>,
    /// True if the log shows no connection, so that the next one is logged.
    is_loss_logged: bool,
}

/// Why a connection ended.
enum End {
    /// The last handle was dropped.
    Closed,
    Lost(String),
}

impl Task {
    /// Takes a box, because the future would have space for two copies of a plain `self`.
    async fn run(mut self: Box<Self>) {
        let mut backoff = Backoff::new(self.options.backoff.0, self.options.backoff.1);
        let mut reported = Trouble::default();
        // A server that accepts and closes connections has a new problem each time.
        let mut lines = Allowance::of_log_lines();
        loop {
            let started = Instant::now();
            let reason = match self.connect_and_run().await {
                End::Closed => break,
                End::Lost(reason) => reason,
            };
            self.session.disconnected(&reason);
            // Log the loss of a connection even if an earlier one had the same reason.
            let had_connected = self.trouble.borrow().is_empty();
            if had_connected {
                self.trouble.send_replace(reason.clone());
                reported.end();
            }
            if started.elapsed() >= STABLE {
                backoff.reset();
                if had_connected {
                    self.members.begin_round();
                }
            }
            // The next member of a cluster is tried at once. The pause follows only a full round of
            // failures.
            let Some(reason) = self.members.fail(reason) else {
                continue;
            };
            self.trouble.send_replace(reason.clone());
            let now = Instant::now();
            if reported.is_news(&reason, now) && lines.take(1, now) {
                warn!(%reason, "not connected");
                self.is_loss_logged = true;
            } else {
                debug!(%reason, "still not connected");
            }
            let pause = backoff.fail_with_jitter(rand::random());
            if self.pause(pause).await.is_none() {
                break;
            }
        }
        self.session.closed();
    }

    /// Waits, and takes commands meanwhile. Returns `None` when the last handle is dropped.
    async fn pause(&mut self, pause: Duration) -> Option<()> {
        let end = tokio::time::Instant::now().checked_add(pause)?;
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(end) => return Some(()),
                command = self.commands.recv(), if self.session.has_room() => self.session.command(*command?),
            }
        }
    }

    async fn connect_and_run(&mut self) -> End {
        let mut stream = {
            let (tls, limit) = (self.options.tls.as_ref(), self.options.connect_timeout);
            let Some(remote) = self.members.current() else {
                return End::Closed;
            };
            // Boxed, so that the task does not keep the space of a TLS handshake.
            let mut connecting = Box::pin(weft_stream::dial(remote, tls, limit));
            loop {
                tokio::select! {
                    connected = &mut connecting => match connected {
                        Ok(stream) => break stream,
                        Err(error) => return End::Lost(error.to_string()),
                    },
                    command = self.commands.recv(), if self.session.has_room() => match command {
                        Some(command) => self.session.command(*command),
                        None => return End::Closed,
                    },
                }
            }
        };
        self.session.connected(self.clock.now());
        match self.exchange(&mut stream).await {
            Ok(end) => end,
            Err(reason) => End::Lost(reason),
        }
    }

    async fn exchange(&mut self, stream: &mut Box<dyn Stream>) -> Result<End, String> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut framer = match self.options.replica_bytes_max {
            Some(bytes_max) => Framer::for_rows(bytes_max),
            None => Framer::new(Limits::REPLIES),
        };
        let mut output: Vec<u8> = Vec::new();
        let mut sent = 0_usize;
        // A request that takes longer to write than its answer may take has failed anyway.
        let write_time = self.options.request_timeout;
        let mut write_until = None;
        // TLS may hold back the last bytes until the stream is flushed.
        let mut is_flushed = true;
        loop {
            if sent >= output.len() {
                output = self.session.take_output();
                sent = 0;
                write_until = self.clock.now().checked_add(write_time);
            }
            let rest = output.get(sent..).unwrap_or_default();
            let unread_at = write_until.filter(|_| !rest.is_empty());
            let deadline = self.session.deadline();
            let deadline = unread_at.map_or(deadline, |at| at.min(deadline));
            if self.session.is_resting() && unread_at.is_none() {
                self.clock.rest_until(deadline);
            }
            tokio::select! {
                read = read_into(&mut reader, |bytes| framer.push(bytes)) => {
                    let length = read.map_err(|error| error.to_string())?;
                    if length == 0 {
                        return Err("closed by the server".to_owned());
                    }
                    while let Some(text) = framer.next_text().map_err(|error| error.to_string())? {
                        if text.len() > LONG_BYTES {
                            Box::pin(give_way(self.options.tls.as_ref())).await;
                        }
                        self.session.receive_text(&text, self.clock.now())?;
                    }
                    if framer.is_within_message() {
                        self.session.received_part(self.clock.now())?;
                    }
                    if self.session.is_ready() && !self.trouble.borrow().is_empty() {
                        if std::mem::take(&mut self.is_loss_logged) {
                            info!("connected");
                        } else {
                            debug!("connected");
                        }
                        self.trouble.send_replace(String::new());
                    }
                }
                written = write_or_flush(&mut writer, rest), if !rest.is_empty() || !is_flushed => {
                    let written = written.map_err(|error| error.to_string())?;
                    is_flushed = rest.is_empty();
                    sent = sent.saturating_add(written);
                }
                command = self.commands.recv(), if self.session.has_room() => match command {
                    Some(command) => self.session.command(*command),
                    None => break,
                },
                () = self.clock.sleep_towards(deadline) => {
                    let now = self.clock.now();
                    self.session.tick(now)?;
                    if unread_at.is_some_and(|at| now >= at) {
                        return Err(format!("the server did not read for {} s", write_time.as_secs()));
                    }
                }
            }
        }
        // Read until the server closes its end: a server that cannot send its last messages logs an
        // error.
        let leave = async {
            writer.shutdown().await?;
            while read_into(&mut reader, |_| ()).await? > 0 {}
            io::Result::Ok(())
        };
        let _left = tokio::time::timeout(LEAVE, leave).await;
        Ok(End::Closed)
    }
}

/// Passes some bytes to `take`, and returns their number, which is 0 at the end of the stream.
/// Cancel-safe.
///
/// The buffer is on the stack, because a client has many connections, most of them idle.
async fn read_into(
    reader: &mut (impl AsyncRead + Unpin),
    mut take: impl FnMut(&[u8]),
) -> io::Result<usize> {
    std::future::poll_fn(|context| {
        let mut buffer = [MaybeUninit::uninit(); READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut buffer);
        ready!(Pin::new(&mut *reader).poll_read(context, &mut buffer))?;
        take(buffer.filled());
        Poll::Ready(Ok(buffer.filled().len()))
    })
    .await
}

/// Writes some of the bytes and returns their number. Without bytes it flushes earlier ones and
/// returns 0. Cancel-safe.
async fn write_or_flush(writer: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<usize> {
    if bytes.is_empty() {
        writer.flush().await.map(|()| 0)
    } else {
        writer.write(bytes).await
    }
}

/// After a connection that lasted this long, the delay between attempts starts from its minimum
/// again.
const STABLE: Duration = Duration::from_secs(10);
/// Length of a message from which other tasks run before it is parsed.
const LONG_BYTES: usize = 8 << 10;
/// Most bytes of one read.
const READ_BYTES: usize = 8 << 10;
/// Time for a server to close its end after the client has closed its own.
const LEAVE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_monitor_has_its_whole_time_after_a_connection_that_came_late() {
        let request_timeout = Duration::from_secs(30);
        for (connects_at, answers_at, is_taken) in
            [(29, 58, true), (29, 61, false), (31, 32, false)]
        {
            let (commands, mut sent) = mpsc::channel(1);
            let (connection, trouble) = watch::channel("not connected yet".to_owned());
            let handle = Handle {
                commands,
                remote: "unix:test".into(),
                request_timeout,
                trouble,
            };
            let server = async {
                let Command::Monitor { reply, .. } = *sent.recv().await.expect("a command") else {
                    panic!("another command")
                };
                tokio::time::sleep(Duration::from_secs(connects_at)).await;
                connection.send_replace(String::new());
                tokio::time::sleep(Duration::from_secs(answers_at - connects_at)).await;
                reply.send(Ok(Arc::default())).is_ok()
            };
            let (monitor, was_awaited) =
                tokio::join!(handle.monitor(Vec::new(), Updates::Differences), server);
            assert_eq!(
                [monitor.is_ok(), was_awaited],
                [is_taken; 2],
                "{answers_at}"
            );
        }
    }

    #[test]
    fn the_task_of_a_connection_fits_its_budget() {
        fn future_size<F>(_: impl Fn(Box<Task>) -> F) -> usize {
            size_of::<F>()
        }
        let bytes = size_of::<Task>() + future_size(Task::run);
        assert!(bytes <= 2_000, "{bytes} bytes");
    }
}
