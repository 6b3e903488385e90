//! The task of one peer: dials, moves bytes between the connection and the session, and retries.
//!
//! ```text
//! speaker ──settings (watch: the newest counts)──▶ task ──status (watch)──▶ readers
//!         ──table (mutex), wake (coalesces)──────▶  ▲
//!                       BFD task ──health (watch)───┘
//! ```
//!
//! Aborting the task closes the connection without a NOTIFICATION.

use std::collections::BTreeMap;
use std::future::pending;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tracing::{info, warn};
use weft_untrusted::Allowance;
use weft_untrusted::internal::Backoff;

use crate::bfd::task::{Health, Link, Running};
use crate::dial;
use crate::peer::Peer;
use crate::session::Session;
use crate::status::SessionStatus;
use crate::table::Table;

/// The routes that the speaker writes and the task reads.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    table: Mutex<Table>,
    pub(crate) wake: Notify,
    /// Wakes its waiters whenever the kernel has taken all changes of the table.
    pub(crate) sent: Notify,
}

impl Shared {
    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) struct Task {
    name: String,
    /// `None` removes the peer.
    settings: watch::Receiver<Option<Peer>>,
    shared: Arc<Shared>,
    statuses: watch::Sender<BTreeMap<String, SessionStatus>>,
    status: SessionStatus,
    /// Outlives connections, because the peer takes its end for a failure.
    bfd: Option<Running>,
    bfd_problem: Option<String>,
    log_lines: Allowance,
}

/// Why an attempt has ended.
enum End {
    Failed(String),
    NewSettings,
}

impl Task {
    pub(crate) fn new(
        name: String,
        settings: watch::Receiver<Option<Peer>>,
        shared: Arc<Shared>,
        statuses: watch::Sender<BTreeMap<String, SessionStatus>>,
        status: SessionStatus,
    ) -> Task {
        Task {
            name,
            settings,
            shared,
            statuses,
            status,
            bfd: None,
            bfd_problem: None,
            log_lines: Allowance::of_log_lines(),
        }
    }

    /// Runs until the peer is removed.
    pub(crate) async fn run(mut self) {
        loop {
            let Some(peer) = self.settings.borrow_and_update().clone() else {
                return;
            };
            self.keep_session(&peer).await;
        }
    }

    /// Connects again and again, until the settings change.
    async fn keep_session(&mut self, peer: &Peer) {
        let longest = peer.connect_time.unwrap_or(LONGEST_PAUSE);
        let mut backoff = Backoff::new(FIRST_PAUSE, longest.max(FIRST_PAUSE));
        loop {
            let began = Instant::now();
            let end = self.attempt(peer).await;
            let End::Failed(problem) = end else {
                return self.report_down(peer, None);
            };
            if self.status.is_established && began.elapsed() >= STABLE {
                backoff.reset();
            }
            self.report_down(peer, Some(problem));
            let pause = tokio::time::sleep(backoff.fail_with_jitter(rand::random()));
            if self.wait(peer, pause).await.is_none() {
                return self.report_down(peer, None);
            }
        }
    }

    async fn attempt(&mut self, peer: &Peer) -> End {
        let local = match dial::local_address(peer) {
            Ok(local) => local,
            Err(problem) => {
                self.bfd = None;
                return End::Failed(problem);
            }
        };
        // BFD starts first, because some routers accept no connection before it is up.
        self.keep_bfd(peer, local);
        let mut stream = match self.wait(peer, dial::connect(peer, local)).await {
            Some(Ok(stream)) => stream,
            Some(Err(problem)) => return End::Failed(problem),
            None => return End::NewSettings,
        };
        let is_first = self.status.established_total == 0;
        let mut session = Session::new(peer, local, is_first, Instant::now());
        let end = self.converse(peer, &mut stream, &mut session).await;
        self.shared.table().stop();
        let _ = tokio::time::timeout(CLOSING, close(stream, session.output())).await;
        end
    }

    /// Awaits a future, and reports the state of BFD meanwhile. `None` means new settings.
    async fn wait<T>(&mut self, peer: &Peer, future: impl Future<Output = T>) -> Option<T> {
        let mut future = std::pin::pin!(future);
        loop {
            let is_bfd_up = self.is_bfd_up(peer);
            self.report(SessionStatus {
                is_bfd_up,
                ..self.status.clone()
            });
            tokio::select! {
                value = &mut future => return Some(value),
                () = changed(&mut self.settings) => return None,
                () = bfd_changed(&mut self.bfd) => {}
            }
        }
    }

    async fn converse(
        &mut self,
        peer: &Peer,
        stream: &mut TcpStream,
        session: &mut Session,
    ) -> End {
        let (mut reader, mut writer) = stream.split();
        let mut buffer = vec![0; 16 * 1024];
        let failures = self.bfd_health().failures;
        // A full table would otherwise wake the readers of the status thousands of times.
        let mut count_at = Instant::now();
        loop {
            let now = Instant::now();
            if self.bfd_health().failures != failures {
                session.end_for_bfd();
                return End::Failed(BFD_FAILED.to_owned());
            }
            session.fill(&mut self.shared.table(), now);
            if session.output().is_empty() {
                self.shared.sent.notify_waiters();
            }
            if let Err(problem) = session.tick(now) {
                return End::Failed(problem);
            }
            let mut received = self.status.received;
            if received != session.received() && count_at <= now {
                (received, count_at) = (session.received(), now + COUNTING);
            }
            self.report_session(peer, session, received);
            let count = (received != session.received()).then_some(count_at);
            let deadline = session.deadline().into_iter().chain(count).min();
            let wake = deadline.unwrap_or(now).into();
            let result = tokio::select! {
                read = reader.read(&mut buffer) => match read {
                    Ok(0) => Err(lost(session, "the peer closed the connection")),
                    Ok(count) => {
                        session.receive(buffer.get(..count).unwrap_or_default(), Instant::now())
                    }
                    Err(error) => Err(lost(session, error)),
                },
                written = writer.write(session.output()), if !session.output().is_empty() => {
                    let written = written.map(|count| session.consume(count, Instant::now()));
                    written.map_err(|error| lost(session, error))
                }
                () = changed(&mut self.settings) => {
                    // The same router may keep the routes until the next session. Any other must
                    // drop them now.
                    let is_same_router = self.settings.borrow().as_ref().is_some_and(|new| {
                        (new.address.ip(), new.source) == (peer.address.ip(), peer.source)
                    });
                    match is_same_router {
                        true => session.end_for_new_settings(),
                        false => session.end_for_good(),
                    }
                    return End::NewSettings;
                }
                () = self.shared.wake.notified() => Ok(()),
                () = bfd_changed(&mut self.bfd) => Ok(()),
                () = tokio::time::sleep_until(wake), if deadline.is_some() => Ok(()),
            };
            if let Err(problem) = result {
                return End::Failed(problem);
            }
            // A busy connection must not delay other sessions and BFD.
            tokio::task::yield_now().await;
        }
    }

    /// Starts, restarts or stops BFD if its settings or the local address have changed.
    fn keep_bfd(&mut self, peer: &Peer, local: IpAddr) {
        let link = peer.bfd.map(|settings| Link {
            local,
            remote: peer.address.ip(),
            is_multihop: peer.is_multihop,
            settings,
        });
        self.bfd_problem = None;
        if self.bfd.as_ref().map(|running| running.link) != link {
            self.bfd = None;
            match link.map(Running::start).transpose() {
                Ok(running) => self.bfd = running,
                Err(problem) => self.bfd_problem = Some(problem),
            }
        }
    }

    fn bfd_health(&self) -> Health {
        let running = self.bfd.as_ref();
        running.map_or_else(Health::default, |it| *it.health.borrow())
    }

    fn is_bfd_up(&self, peer: &Peer) -> Option<bool> {
        peer.bfd.map(|_| self.bfd_health().is_up)
    }

    fn report_session(&mut self, peer: &Peer, session: &Session, received: u64) {
        let mut status = self.status.clone();
        status.is_bfd_up = self.is_bfd_up(peer);
        if let Some(terms) = session.established() {
            let table = self.shared.table();
            status = SessionStatus {
                is_established: true,
                problem: table.problem().or_else(|| self.bfd_problem.clone()),
                announced: table.announced(),
                received,
                has_add_path: (terms.families.iter()).all(|it| terms.add_path.contains(it)),
                has_graceful_restart: terms.has_graceful_restart,
                ..status
            };
        }
        self.report(status);
    }

    fn report_down(&mut self, peer: &Peer, problem: Option<String>) {
        self.report(SessionStatus {
            problem,
            established_total: self.status.established_total,
            is_bfd_up: self.is_bfd_up(peer),
            ..SessionStatus::new(self.status.since, false)
        });
    }

    fn report(&mut self, mut status: SessionStatus) {
        if status == self.status {
            return;
        }
        let has_flipped = status.is_established != self.status.is_established;
        if has_flipped {
            status.since = SystemTime::now();
            status.established_total += u64::from(status.is_established);
        }
        let is_news = has_flipped || status.problem != self.status.problem;
        if is_news && self.log_lines.take(1, Instant::now()) {
            match (&status.problem, status.is_established) {
                (None, true) => info!("BGP session is established"),
                (None, false) => info!("BGP session ends for new settings"),
                (Some(problem), true) => warn!(%problem, "BGP session has a problem"),
                (Some(problem), false) => warn!(%problem, "BGP session is down"),
            }
        }
        self.status = status;
        self.statuses.send_if_modified(|all| {
            // After a removal, the name may belong to another task.
            let is_current = self.settings.borrow().is_some();
            let entry = all.get_mut(&self.name).filter(|_| is_current);
            entry.map(|entry| entry.clone_from(&self.status)).is_some()
        });
    }
}

/// Awaits a change. If the sender is gone, the task is about to be aborted and must send nothing.
async fn changed<T>(receiver: &mut watch::Receiver<T>) {
    if receiver.changed().await.is_err() {
        pending().await
    }
}

async fn bfd_changed(bfd: &mut Option<Running>) {
    match bfd {
        Some(running) => changed(&mut running.health).await,
        None => pending().await,
    }
}

/// Sends the last bytes, and waits for the peer to close. Closing a socket with unread bytes resets
/// the connection, and the peer could then miss a NOTIFICATION.
async fn close(mut stream: TcpStream, last: &[u8]) -> std::io::Result<()> {
    if !last.is_empty() {
        stream.write_all(last).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    }
    Ok(())
}

fn lost(session: &Session, reason: impl std::fmt::Display) -> String {
    match session.established() {
        Some(_) => format!("the connection was lost ({reason}); see the router's log"),
        // The text must not depend on whether a FIN or a RST came first.
        None => "the peer closed the connection before the session was established; add the local address as a neighbour on the router".to_owned(),
    }
}

const BFD_FAILED: &str = "BFD has lost the peer; check the router and the network";
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// A session that has lasted this long resets the pause.
const STABLE: Duration = Duration::from_secs(30);
/// Longest wait for the peer to read a NOTIFICATION.
const CLOSING: Duration = Duration::from_secs(1);
/// Shortest time between two reports of the number of received prefixes.
const COUNTING: Duration = Duration::from_millis(250);
