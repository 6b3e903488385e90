//! One interface to a database, over the wire or in process.

mod local;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use weft_stream::internal::Remotes;
use weft_stream::{Remote, TlsClient};

use crate::client;
use crate::connection::local::Local;
use crate::error::Error;
use crate::mailbox::Mailbox;
use crate::monitor::{Event, MonitorTable};
use crate::operation::{Operation, OperationResult};
use crate::schema::DatabaseSchema;
use crate::server::Server;
use crate::server::lock::LockMode;

/// A connection to one database. Clones share it; dropping the last one closes it.
#[derive(Clone, Debug)]
pub struct Connection(Way);

#[derive(Clone, Debug)]
enum Way {
    Wire(client::Handle),
    Local(Arc<Local>),
}

/// Settings of a connection over the wire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectOptions {
    /// Time without a byte from the server after which the client sends an echo request. After as
    /// long again it closes the connection and reconnects.
    pub inactivity_probe: Duration,
    /// Time for the server to accept a connection, including the TLS handshake.
    pub connect_timeout: Duration,
    /// Shortest and longest delay between two attempts.
    pub backoff: (Duration, Duration),
    /// Certificates for an `ssl:` remote.
    pub tls: Option<TlsClient>,
    /// Most bytes of JSON that a monitor's rows may take. The client closes a connection that sends
    /// more. It reads no message that is longer than twice this limit, or 8 MiB if that is more.
    /// `None` means no limit for rows, and 256 MiB for a message.
    pub replica_bytes_max: Option<usize>,
    /// Time for the answer to a request, including the wait for a connection. A `wait` operation
    /// adds its own timeout. With a `wait` that has none, the request has no limit. This is also
    /// the time for the server to complete a message that has begun, and to read what the client
    /// has written. A monitor gets this time once more if the connection came during its wait.
    pub request_timeout: Duration,
}

/// A stream of changes to rows. Dropping it ends the monitor.
#[derive(Debug)]
pub struct Monitor {
    mailbox: Arc<Mailbox>,
}

/// A lock that was requested with [`Connection::lock`] or [`Connection::steal`].
#[derive(Clone, Debug)]
pub struct Lock {
    held: watch::Receiver<bool>,
}

impl Connection {
    /// Connects over the wire, and reconnects after every loss until the last clone is dropped.
    /// Needs a tokio runtime.
    pub fn connect(remote: Remote, database: &str, options: ConnectOptions) -> Connection {
        connect_to_leader(remote.into(), database, options)
    }

    /// Connects to a server in this process: no JSON, rows are shared with the database.
    pub fn local(server: &Server, database: &str) -> Connection {
        Connection(Way::Local(Arc::new(Local::new(server.clone(), database))))
    }

    /// Reason for which there is no connection, now and whenever it changes. Empty while there is
    /// one.
    #[must_use]
    pub fn trouble(&self) -> watch::Receiver<String> {
        match &self.0 {
            Way::Wire(client) => client.trouble(),
            Way::Local(_) => watch::channel(String::new()).1,
        }
    }

    /// The server's schema of the database.
    ///
    /// # Errors
    /// When there is no such database, or no answer in time.
    pub async fn schema(&self) -> Result<Arc<DatabaseSchema>, Error> {
        match &self.0 {
            Way::Wire(client) => client.schema().await,
            Way::Local(local) => local.schema(),
        }
    }

    /// Carries out operations as one transaction: all of them or none. One result per operation.
    ///
    /// # Errors
    /// [`Error::Transaction`] if the database refuses it. After [`Error::Disconnected`] and
    /// [`Error::Timeout`] it may or may not have been carried out.
    pub async fn transact(
        &self,
        operations: Vec<Operation>,
    ) -> Result<Vec<OperationResult>, Error> {
        match &self.0 {
            Way::Wire(client) => client.transact(operations).await,
            Way::Local(local) => local.transact(operations).await,
        }
    }

    /// Starts to watch tables.
    ///
    /// # Errors
    /// When there is no such table or column, or no answer in time.
    pub async fn monitor(&self, tables: Vec<MonitorTable>) -> Result<Monitor, Error> {
        self.ask_for_monitor(tables, client::Updates::Differences)
            .await
    }

    async fn ask_for_monitor(
        &self,
        tables: Vec<MonitorTable>,
        updates: client::Updates,
    ) -> Result<Monitor, Error> {
        let mailbox = match &self.0 {
            Way::Wire(client) => client.monitor(tables, updates).await?,
            Way::Local(local) => local.monitor(&tables)?,
        };
        Ok(Monitor { mailbox })
    }

    /// Requests a lock. The connection may get it later: see [`Lock::held`].
    ///
    /// # Errors
    /// When this connection has requested the lock already, or there is no answer in time.
    pub async fn lock(&self, name: &str) -> Result<Lock, Error> {
        self.ask_for_lock(name, LockMode::Wait).await
    }

    /// Takes a lock from the client that holds it.
    ///
    /// # Errors
    /// When this connection has requested the lock already, or there is no answer in time.
    pub async fn steal(&self, name: &str) -> Result<Lock, Error> {
        self.ask_for_lock(name, LockMode::Steal).await
    }

    /// Releases a lock, or stops waiting for it.
    ///
    /// # Errors
    /// When this connection has not requested the lock, or there is no answer in time.
    pub async fn unlock(&self, name: &str) -> Result<(), Error> {
        match &self.0 {
            Way::Wire(client) => client.unlock(name).await,
            Way::Local(local) => local.unlock(name),
        }
    }

    async fn ask_for_lock(&self, name: &str, mode: LockMode) -> Result<Lock, Error> {
        let held = match &self.0 {
            Way::Wire(client) => client.lock(name, mode).await?,
            Way::Local(local) => local.lock(name, mode)?,
        };
        Ok(Lock { held })
    }
}

/// Like [`Connection::connect`]. Of several servers, it uses the leader of their cluster.
pub fn connect_to_leader(remotes: Remotes, database: &str, options: ConnectOptions) -> Connection {
    Connection(Way::Wire(client::Handle::spawn(remotes, database, options)))
}

/// Like [`Connection::monitor`] without conditions, but the client keeps no copy of the rows. For
/// that, the server sends all columns of a changed row, and all rows after a reconnect.
///
/// # Errors
/// The same.
pub async fn monitor_without_copy(
    connection: &Connection,
    tables: Vec<MonitorTable>,
) -> Result<Monitor, Error> {
    connection
        .ask_for_monitor(tables, client::Updates::WholeRows)
        .await
}

/// Sets whether the caller sees by other means that the server's machine is reachable. Meanwhile an
/// idle connection is probed less often.
pub async fn vouch(connection: &Connection, is_reachable: bool) {
    if let Way::Wire(client) = &connection.0 {
        client.vouch(is_reachable).await;
    }
}

impl Monitor {
    /// The next event; `None` when the connection or server is closed for good. Cancel-safe.
    pub async fn next(&mut self) -> Option<Event> {
        self.mailbox.next().await
    }

    /// The next event, if it has arrived already. Once a [transaction](Connection::transact) over
    /// the same connection returns, its changes have arrived, because a server sends updates before
    /// the answer.
    pub fn told(&mut self) -> Option<Event> {
        self.mailbox.take()
    }
}

impl Default for ConnectOptions {
    fn default() -> ConnectOptions {
        ConnectOptions {
            inactivity_probe: Duration::from_secs(5),
            connect_timeout: Duration::from_secs(5),
            tls: None,
            replica_bytes_max: None,
            backoff: (Duration::from_millis(100), Duration::from_secs(8)),
            request_timeout: Duration::from_secs(30),
        }
    }
}

impl Lock {
    /// True if the lock is held, by the server's last report. This may stay true after
    /// [`Connection::unlock`] and after the connection is closed; [`Lock::lost`] returns in both
    /// cases.
    pub fn is_held(&self) -> bool {
        *self.held.borrow()
    }

    /// Waits until the lock is held. Returns false if the connection was closed or the lock
    /// released before.
    pub async fn held(&mut self) -> bool {
        self.held.wait_for(|held| *held).await.is_ok()
    }

    /// Waits until the lock is not held (any more).
    pub async fn lost(&mut self) {
        // An error means that the connection is closed, so that the lock is lost as well.
        let _ = self.held.wait_for(|held| !*held).await;
    }
}

/// Waits until a lock is held. Returns false if the connection breaks before that.
pub async fn await_grant(lock: &mut Lock) -> bool {
    // The end of a connection sends `false` again.
    let is_held = *lock.held.borrow_and_update();
    is_held || lock.held.changed().await.is_ok() && lock.is_held()
}
