//! A connection to a server in the same process: it calls the server's core, without JSON.
//!
//! The *core* is the server's state behind a mutex (`server/core.rs`). A transaction returns at
//! once, unless it waits for a condition or for the disk. This connection has no task, so the
//! waiting caller itself runs the timeouts.
//!
//! Must not: hold the core across an await.

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::{Notify, oneshot, watch};

use crate::database::Output;
use crate::error::Error;
use crate::mailbox::Mailbox;
use crate::monitor::MonitorTable;
use crate::operation::{Operation, OperationResult};
use crate::schema::DatabaseSchema;
use crate::server::Server;
use crate::server::core::{Core, Outcome, Reply, Request, SessionId};
use crate::server::lock::LockMode;
use crate::watch::Watch;

/// A session in this process.
#[derive(Debug)]
pub(crate) struct Local {
    server: Server,
    name: Arc<str>,
    session: SessionId,
    /// Wakes transactions that wait when their deadline has changed.
    wake: Arc<Notify>,
}

impl Local {
    pub(crate) fn new(server: Server, database: &str) -> Local {
        let (session, wake) = server.lock().open();
        Local {
            server,
            name: database.into(),
            session,
            wake,
        }
    }

    pub(crate) fn schema(&self) -> Result<Arc<DatabaseSchema>, Error> {
        let core = self.server.lock();
        Ok(core.database(self.database(&core)?).schema().clone())
    }

    pub(crate) async fn transact(
        &self,
        operations: Vec<Operation>,
    ) -> Result<Vec<OperationResult>, Error> {
        let (sender, mut receiver) = oneshot::channel();
        let outcome = {
            let mut core = self.server.lock();
            let request = Request {
                session: self.session,
                database: self.database(&core)?,
                asked: operations.len(),
                operations,
                bad: None,
                read_only: false,
                bytes: 0,
                reply: Reply::Local(sender),
            };
            core.transact(request, Instant::now())
        };
        if let Some(outcome) = outcome {
            return finish(outcome);
        }
        loop {
            // Before the deadline is read, so that no change is missed.
            let woken = self.wake.notified();
            let deadline = self.server.lock().deadline(self.session);
            let timer = weft_stream::internal::sleep_until(deadline);
            tokio::select! {
                outcome = &mut receiver => return outcome.map_err(|_| Error::Closed).and_then(finish),
                () = woken => {}
                () = timer => self.server.lock().expire(Instant::now()),
            }
        }
    }

    pub(crate) fn monitor(&self, tables: &[MonitorTable]) -> Result<Arc<Mailbox>, Error> {
        let mut core = self.server.lock();
        let id = self.database(&core)?;
        let watch =
            Watch::new(core.database(id), tables).map_err(|refusal| Error::UnknownName {
                database: self.name.to_string(),
                what: refusal.details,
            })?;
        let mailbox = Arc::new(Mailbox::default());
        core.monitor_locally(id, watch, &mailbox);
        Ok(mailbox)
    }

    pub(crate) fn lock(&self, name: &str, mode: LockMode) -> Result<watch::Receiver<bool>, Error> {
        self.server
            .lock()
            .lock_locally(self.session, name, mode)
            .map_err(|error| self.refused("lock", error))
    }

    pub(crate) fn unlock(&self, name: &str) -> Result<(), Error> {
        self.server
            .lock()
            .unlock(self.session, name)
            .map_err(|error| self.refused("unlock", error))
    }

    fn database(&self, core: &Core) -> Result<usize, Error> {
        core.find(&self.name)
            .ok_or_else(|| Error::UnknownDatabase(self.name.to_string()))
    }

    fn refused(&self, method: &'static str, error: String) -> Error {
        Error::Refused {
            remote: format!("database {} in this process", self.name),
            method,
            error,
        }
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        self.server.lock().close(self.session);
    }
}

fn finish(outcome: Outcome) -> Result<Vec<OperationResult>, Error> {
    let outputs = outcome.outputs.into_iter();
    match outcome.refusal {
        None => Ok(outputs.map(Output::into_result).collect()),
        Some(refusal) => Err(refusal.at(outputs.len()).into()),
    }
}
