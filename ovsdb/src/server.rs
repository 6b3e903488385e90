//! The server: databases, and their clients over the wire and in process.
//!
//! ```text
//! accept task (one per listener) ── spawns ──▶ client task: bytes ⇄ Session ─┐
//!                                                                            ├─▶ Core, behind a mutex never held
//! Connection::local ─────────────────────────────────────────────────────────┘   across an await
//! Server::stored: Core ── deltas ──▶ writer thread: file, fsync ── saved ──▶ Core: answers
//! ```
//!
//! A client task reads only while it has nothing left to write. So for a client that does not read,
//! the server holds only a few short answers, one long one and the pending updates. It disconnects
//! a client that reads nothing for a minute. Updates and long answers are written without the core
//! (`outbox.rs`), so they delay no other client.
//!
//! Must not: know a table by name, except `_Server`'s own.

mod answer;
pub(crate) mod core;
mod end;
pub(crate) mod lock;
pub(crate) mod outbox;
pub(crate) mod own;
mod saving;
pub(crate) mod session;
mod update;

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, debug, info, info_span, warn};
use weft_stream::{Listener, LogLimit, Passive, Stream, Tls};

use crate::database::fingerprint::continued;
use crate::database::rows::Packing;
use crate::database::{Database, Rule};
use crate::error::Error;
use crate::framing::{Framer, Limits};
use crate::jsonrpc::{self, Message};
use crate::row::Row;
use crate::schema::DatabaseSchema;
use crate::server::core::{Core, Permission, SessionId};
use crate::server::saving::{OnWriteError, Writer};
use crate::server::session::Session;
use crate::storage::{Compaction, StorageError, Stored, io_error};

pub use end::ServerEnd;

/// Databases and their clients. Clones are the same server.
#[derive(Clone, Debug)]
pub struct Server {
    core: Arc<Mutex<Core>>,
    /// Limits the number of clients at a time.
    places: Arc<Semaphore>,
    /// Writes the database's file, if it has one.
    writer: Option<Arc<Writer>>,
}

/// Permissions of a listener's clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Access {
    /// All requests.
    #[default]
    ReadWrite,
    /// All requests, but operations that change rows, and `commit`, fail with `not allowed`.
    ReadOnly,
}

/// Settings of a listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListenOptions {
    /// Permissions of its clients.
    pub access: Access,
    /// Certificates for `pssl:`.
    pub tls: Option<Tls>,
}

/// An open listener.
#[derive(Debug)]
pub struct Listening {
    address: Passive,
    task: tokio::task::JoinHandle<()>,
}

impl Server {
    const MAX_CLIENTS: usize = 1024;

    /// Creates a server of these databases. It also has `_Server`, which describes them.
    pub fn new(databases: Vec<Database>) -> Server {
        let core = Arc::new(Mutex::new(Core::new(databases)));
        Server {
            core,
            places: Arc::new(Semaphore::new(Self::MAX_CLIENTS)),
            writer: None,
        }
    }

    /// Creates a server of a database in a file. It answers a transaction once it is on disk, and
    /// refuses one that cannot be written. Other clients see the changes before that.
    ///
    /// # Errors
    /// When the writer thread cannot be started.
    pub fn stored(stored: Stored) -> Result<Server, Error> {
        Server::with_file(stored, OnWriteError::Refuse).map_err(Error::Writer)
    }

    fn with_file(stored: Stored, on_error: OnWriteError) -> std::io::Result<Server> {
        let mut server = Server::new(vec![stored.database]);
        let backlog = server.lock().keep(0);
        let writer = Writer::start(stored.log, &server.core, backlog, on_error)?;
        server.writer = Some(Arc::new(writer));
        Ok(server)
    }

    /// Adds a constraint for the table of this name, in every database. If `check` returns an error
    /// for a new or changed row, the transaction fails with that text. Such a row that already
    /// exists stays, with a warning. `check` must not use the server.
    pub fn constrain(
        &self,
        table: &str,
        check: impl Fn(&Row) -> Result<(), String> + Send + Sync + 'static,
    ) {
        let mut core = self.lock();
        let databases = core.databases.iter();
        let tables = databases.filter_map(|it| Some(it.table(it.table_id(table)?)));
        for (uuid, stored) in tables.flat_map(|it| it.rows.iter()) {
            if let Err(reason) = check(&stored.row) {
                warn!(table, %uuid, ?reason, "a stored row has no effect");
            }
        }
        core.rules.push(Rule {
            table: table.into(),
            check: Box::new(check),
        });
    }

    /// Ends monitors in this process, writes all pending changes and closes the file. The database
    /// in the file is read-only afterwards.
    pub async fn close(&self) {
        self.shut_down();
        if let Some(writer) = self.writer.clone() {
            // No timeout: the thread ends once the disk has taken the pending changes.
            let _ = tokio::task::spawn_blocking(move || writer.end()).await;
        }
    }

    /// Listens for clients that may read and write, until cancelled.
    ///
    /// # Errors
    /// When the address cannot be bound.
    pub async fn listen(
        &self,
        passive: Passive,
        cancel: CancellationToken,
    ) -> Result<Listening, Error> {
        self.listen_with(passive, ListenOptions::default(), cancel)
            .await
    }

    /// Like [`Server::listen`], with other settings.
    ///
    /// # Errors
    /// When the address cannot be bound, or it is `pssl:` and no TLS is given.
    pub async fn listen_with(
        &self,
        passive: Passive,
        options: ListenOptions,
        cancel: CancellationToken,
    ) -> Result<Listening, Error> {
        let ListenOptions { access, tls } = options;
        let refuse = |source| Error::Listen {
            passive: passive.to_string(),
            source,
        };
        let listener = Listener::bind(&passive, tls).await.map_err(refuse)?;
        let address = listener.address(&passive);
        info!(listener = %address, "listening");
        let task = tokio::spawn(accept(self.clone(), listener, access, cancel));
        Ok(Listening { address, task })
    }

    /// Ends monitors in this process: their readers get the remaining events, then `None`.
    pub fn shut_down(&self) {
        self.lock().shut_down();
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Core> {
        // A transaction that panics is rolled back on its way out; the rest of the core changes in
        // single steps.
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Creates a server of a [derived](crate::internal::derived) database, which starts with the rows
/// that the last process has left in a file. If that file cannot be written later, the server
/// continues without it. Blocks on the disk.
///
/// # Errors
/// As [`Stored::open`]. Refuses a file whose schema has another checksum, because its rows would be
/// replaced.
pub fn serve_derived(
    path: &Path,
    schema: DatabaseSchema,
    counters: &'static [(&'static str, &'static str)],
) -> Result<Server, StorageError> {
    let checksum = schema.cksum.clone();
    let empty = |found: DatabaseSchema| match found.cksum == checksum {
        true => Ok(continued(found, counters)),
        false => Err(StorageError::OtherDatabase {
            path: path.to_owned(),
            found: format!("{} of another program", found.name),
            expected: "rows that weft has derived".to_owned(),
        }),
    };
    let stored = Stored::open_as(path, schema, Compaction::default(), &empty)?;
    Server::with_file(stored, OnWriteError::GiveUp)
        .map_err(|source| io_error(path, "start its writer", source))
}

/// Limits the operations of clients over the wire. If `permission` returns an error for one, its
/// transaction fails with `not allowed` and that text.
pub fn restrict(server: &Server, permission: Permission) {
    server.lock().permission = Some(permission);
}

/// Lets the server keep the rows of a table in a smaller form. Clients notice no difference.
pub fn pack_rows(server: &Server, packing: &Packing) {
    let mut core = server.lock();
    core.databases.iter_mut().for_each(|it| it.pack(packing));
}

/// Serves one remote client that the caller has accepted and authenticated, until it disconnects.
pub async fn serve_client(server: Server, stream: Box<dyn Stream>) {
    let client = Client::new(server, stream, Access::ReadWrite, Some(PROBE_INTERVAL));
    client.serve(CancellationToken::new()).await;
}

impl Listening {
    /// Its address. For port 0 this is the port that the operating system chose.
    pub fn address(&self) -> &Passive {
        &self.address
    }

    /// Waits until it is cancelled and all its clients are closed.
    pub async fn join(self) {
        // An error means that the task panicked, and the panic has been printed.
        let _ = self.task.await;
    }
}

async fn accept(server: Server, listener: Listener, access: Access, cancel: CancellationToken) {
    let mut clients = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            () = cancel.cancelled() => break,
            accepted = listener.accept() => accepted,
            Some(_) = clients.join_next() => continue,
        };
        let (incoming, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // Most likely the process has no file descriptors left. Retry: another client may
                // disconnect.
                if let Some(permit) = ACCEPT_ERRORS.permit(Instant::now()) {
                    warn!(%error, withheld = permit.withheld, "cannot accept a client");
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let probe = listener.is_remote().then_some(PROBE_INTERVAL);
        let server = server.clone();
        let cancel = cancel.child_token();
        let span = info_span!("client", %peer);
        clients.spawn(
            async move {
                let finished = tokio::select! {
                    () = cancel.cancelled() => return,
                    finished = weft_stream::internal::admit(incoming) => finished,
                };
                let (stream, guest) = match finished {
                    Ok(admitted) => admitted,
                    Err(error) => return log_refusal(&FAILED_HANDSHAKES, &error),
                };
                // Only now, because a peer without a certificate must not take a client's place.
                let Ok(_place) = server.places.clone().try_acquire_owned() else {
                    let reason =
                        format_args!("the server has {} clients already", Server::MAX_CLIENTS);
                    return log_refusal(&TOO_MANY_CLIENTS, &reason);
                };
                let mut client = Client::new(server, stream, access, probe);
                client.session.guest = guest;
                client.serve(cancel).await;
            }
            .instrument(span),
        );
    }
    drop(listener);
    while clients.join_next().await.is_some() {}
}

/// Logs why a peer did not become a client. A peer can cause this at any rate, so few of them are
/// warnings.
fn log_refusal(limit: &LogLimit, reason: &dyn fmt::Display) {
    match limit.permit(Instant::now()) {
        Some(permit) => warn!(withheld = permit.withheld, "client refused: {reason}"),
        None => debug!("client refused: {reason}"),
    }
}

/// A client over the wire.
struct Client {
    server: Server,
    stream: Box<dyn Stream>,
    id: SessionId,
    session: Session,
    wake: Arc<Notify>,
    framer: Framer,
}

impl Client {
    fn new(
        server: Server,
        stream: Box<dyn Stream>,
        access: Access,
        probe: Option<Duration>,
    ) -> Client {
        let (id, wake) = server.lock().open();
        let session = Session::new(id, access, probe, Instant::now());
        Client {
            server,
            stream,
            id,
            session,
            wake,
            framer: Framer::new(Limits::REQUESTS),
        }
    }

    async fn serve(mut self, cancel: CancellationToken) {
        debug!("connected");
        let reason = tokio::select! {
            () = cancel.cancelled() => "shutting down".to_owned(),
            reason = self.run() => reason,
        };
        debug!(%reason, "disconnected");
    }

    /// Serves until there is a reason to stop.
    async fn run(&mut self) -> String {
        let mut input = vec![0; READ_BYTES];
        loop {
            if let Err(reason) = self.answer().await {
                return reason;
            }
            let deadline = self.session.deadline(&self.server.lock());
            let timer = weft_stream::internal::sleep_until(deadline);
            // A client that sends faster than the disk writes has to wait for answers first.
            let may_send = !self.server.lock().is_behind(self.id);
            tokio::select! {
                read = self.stream.read(&mut input), if may_send => match read {
                    Ok(0) => return "closed by the client".to_owned(),
                    Ok(length) => {
                        self.session.heard(Instant::now());
                        self.framer.push(input.get(..length).unwrap_or_default());
                    }
                    Err(error) => return error.to_string(),
                },
                () = self.wake.notified() => self.session.collect(&mut self.server.lock()),
                () = timer => {
                    if !self.session.tick(&mut self.server.lock(), Instant::now()) {
                        return "silent for too long".to_owned();
                    }
                }
            }
        }
    }

    /// Answers all requests that have arrived. Sends answers as soon as there are enough of them.
    async fn answer(&mut self) -> Result<(), String> {
        loop {
            if self.server.lock().is_behind(self.id) {
                break;
            }
            let refused = match self.framer.next_text() {
                Ok(None) => break,
                Ok(Some(text)) => match Message::parse(&text) {
                    Ok(message) => {
                        self.session.announce(text.len());
                        self.session
                            .receive(&mut self.server.lock(), message, Instant::now());
                        if self.session.is_output_worth_sending() {
                            self.flush().await?;
                        }
                        continue;
                    }
                    Err(error) => error.to_string(),
                },
                Err(error) => error.to_string(),
            };
            // The next message cannot be found in the stream, so the connection ends.
            let mut error = Vec::new();
            let details = serde_json::json!({"error": "syntax error", "details": refused});
            jsonrpc::write_error(&mut error, &serde_json::Value::Null, &details);
            self.flush().await?;
            self.send(&error).await?;
            return Err(refused);
        }
        self.flush().await
    }

    async fn flush(&mut self) -> Result<(), String> {
        loop {
            let output = self.session.next_output();
            if output.is_empty() {
                return Ok(());
            }
            self.send(&output).await?;
        }
    }

    async fn send(&mut self, mut bytes: &[u8]) -> Result<(), String> {
        while !bytes.is_empty() {
            match tokio::time::timeout(STALL_TIMEOUT, self.stream.write(bytes)).await {
                Ok(Ok(0)) => return Err("closed by the client".to_owned()),
                Ok(Ok(written)) => bytes = bytes.get(written..).unwrap_or_default(),
                Ok(Err(error)) => return Err(error.to_string()),
                Err(_) => {
                    if let Some(permit) = STALLS.permit(Instant::now()) {
                        warn!(
                            seconds = STALL_TIMEOUT.as_secs(),
                            withheld = permit.withheld,
                            "disconnecting a client that reads nothing"
                        );
                    }
                    return Err("reads nothing".to_owned());
                }
            }
        }
        // TLS may hold back the last bytes until the stream is flushed.
        match tokio::time::timeout(STALL_TIMEOUT, self.stream.flush()).await {
            Ok(flushed) => flushed.map_err(|error| error.to_string()),
            Err(_) => Err("reads nothing".to_owned()),
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.server.lock().close(self.id);
    }
}

/// Silence after which the server probes a TCP client. It never probes clients of a Unix socket.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
static FAILED_HANDSHAKES: LogLimit = LogLimit::new(1, Duration::from_secs(10));
static TOO_MANY_CLIENTS: LogLimit = LogLimit::new(1, Duration::from_secs(10));
static ACCEPT_ERRORS: LogLimit = LogLimit::new(1, Duration::from_secs(10));
static STALLS: LogLimit = LogLimit::new(1, Duration::from_secs(10));
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const READ_BYTES: usize = 16 << 10;

#[cfg(test)]
mod tests;
