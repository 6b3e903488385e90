//! A client's end of a connection without a socket; see [`crate::wire`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{oneshot, watch};

use crate::client::replica::Updates;
use crate::client::session::{Command, Session};
use crate::error::Error;
use crate::framing::{Framer, Limits};
use crate::mailbox::Mailbox;
use crate::monitor::{Event, MonitorTable};
use crate::operation::{Operation, OperationResult};
use crate::server::lock::LockMode;

type Answer<T> = oneshot::Receiver<Result<T, Error>>;

/// A client that asks for a monitor, a lock and a transaction, in this order, as soon as it knows
/// the schema.
#[derive(Debug)]
pub struct ClientEnd {
    session: Session,
    framer: Framer,
    now: Instant,
    monitor: Answer<Arc<Mailbox>>,
    mailbox: Option<Arc<Mailbox>>,
    lock: Answer<watch::Receiver<bool>>,
    results: Answer<Vec<OperationResult>>,
}

impl ClientEnd {
    /// A client that has just connected. The first request that [`ClientEnd::receive`] returns is
    /// `get_schema`.
    pub fn new(
        database: &str,
        tables: Vec<MonitorTable>,
        lock: &str,
        operations: Vec<Operation>,
        now: Instant,
    ) -> ClientEnd {
        let mut session = Session::new("nowhere".into(), database, Duration::from_secs(5));
        let (reply, monitor) = oneshot::channel();
        session.command(Command::Monitor {
            tables,
            updates: Updates::Differences,
            reply,
        });
        let (reply, lock_answer) = oneshot::channel();
        session.command(Command::Lock {
            name: lock.to_owned(),
            mode: LockMode::Wait,
            reply,
        });
        let (reply, results) = oneshot::channel();
        session.command(Command::Transact { operations, reply });
        session.connected(now);
        ClientEnd {
            session,
            framer: Framer::new(Limits::REPLIES),
            now,
            monitor,
            mailbox: None,
            lock: lock_answer,
            results,
        }
    }

    /// Takes bytes from the server; returns the bytes that the client sends.
    ///
    /// # Errors
    /// If the client would close the connection; the text is its reason.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<Vec<u8>, String> {
        self.framer.push(bytes);
        while let Some(text) = self.framer.next_text().map_err(|error| error.to_string())? {
            self.session.receive_text(&text, self.now)?;
            if let Ok(Ok(mailbox)) = self.monitor.try_recv() {
                self.mailbox = Some(mailbox);
            }
        }
        Ok(self.session.take_output())
    }

    /// Takes the monitor's events that were not taken before.
    pub fn take_events(&mut self) -> Vec<Event> {
        let mailbox = self.mailbox.iter();
        mailbox
            .flat_map(|mailbox| std::iter::from_fn(|| mailbox.take()))
            .collect()
    }

    /// Returns whether the server granted the lock. Only the first call after the server's answer
    /// returns this; any other call returns false.
    pub fn holds_lock(&mut self) -> bool {
        match self.lock.try_recv() {
            Ok(Ok(held)) => *held.borrow(),
            _ => false,
        }
    }

    /// Takes the transaction's result, once there is one. Returns it only once.
    pub fn take_results(&mut self) -> Option<Result<Vec<OperationResult>, Error>> {
        self.results.try_recv().ok()
    }
}
