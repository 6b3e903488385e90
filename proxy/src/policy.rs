//! Compiles the rules when they change, and evaluates them for each request.
//!
//! ```text
//!   watch: Rules ──compile, on a blocking thread──▶ watch: Table ──▶ Policy of each connection
//! ```
//!
//! Both channels keep only their newest value.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tracing::{debug, info, warn};
use weft_requests::internal::{Normal, Rules, Table};
use weft_untrusted::{Allowance, Printable};

use crate::record::Counter;
use crate::reply::Reply;

/// The rules of one connection.
#[derive(Debug)]
pub(crate) struct Policy {
    pub(crate) tables: watch::Receiver<Arc<Table>>,
    pub(crate) ticket: u32,
    /// Time that a request waits if the ticket is unknown.
    pub(crate) patience: Duration,
    /// It counts denied requests. The relays count the others, once they have a status.
    pub(crate) counter: Counter,
}

impl Policy {
    /// Evaluates the newest rules. Returns the proxy's own reply unless they allow the request.
    pub(crate) async fn evaluate(&self, request: &Normal<'_>) -> Result<(), Reply> {
        if !self.is_known() {
            let _ = tokio::time::timeout(self.patience, self.known()).await;
        }
        self.evaluate_now(request)
    }

    /// Returns whether the rules have the ticket. The flows of a new rule may arrive before them.
    pub(crate) fn is_known(&self) -> bool {
        self.tables.borrow().has(self.ticket)
    }

    /// Returns once the rules have the ticket.
    pub(crate) async fn known(&self) {
        let mut tables = self.tables.clone();
        if tables.wait_for(|it| it.has(self.ticket)).await.is_err() {
            std::future::pending().await
        }
    }

    /// Like [`Self::evaluate`], but does not wait for an unknown ticket.
    pub(crate) fn evaluate_now(&self, request: &Normal<'_>) -> Result<(), Reply> {
        let reply = match self.verdict(request) {
            Some(true) => return Ok(()),
            Some(false) => {
                self.counter.denied(request);
                Reply::DENIED
            }
            None => Reply::UNKNOWN_TICKET,
        };
        let path = request.target.split('?').next().unwrap_or_default();
        debug!(
            method = request.method,
            path = %Printable::new(path, LOGGED_MAX),
            status = reply.status,
            "request not forwarded"
        );
        Err(reply)
    }

    fn verdict(&self, request: &Normal<'_>) -> Option<bool> {
        // A slow match must not hold the channel's lock.
        let table = Arc::clone(&self.tables.borrow());
        table.allows(self.ticket, request)
    }
}

/// Compiles each new version of the rules. Never returns: without a sender, the last rules stay.
pub(crate) async fn compile(
    mut versions: watch::Receiver<Option<Rules>>,
    tables: &watch::Sender<Arc<Table>>,
) {
    let mut warnings = Allowance::of_log_lines();
    versions.mark_changed();
    while versions.changed().await.is_ok() {
        let Some(rules) = versions.borrow_and_update().clone() else {
            continue;
        };
        let (count, tickets) = (rules.rules.len(), rules.tickets.len());
        let previous = Arc::clone(&tables.borrow());
        let compiled = tokio::task::spawn_blocking(move || Table::compile(&rules, &previous));
        let Ok((table, problems)) = compiled.await else {
            continue;
        };
        tables.send_replace(Arc::new(table));
        info!(rules = count, tickets, "HTTP rules loaded");
        for (rule, error) in problems {
            if warnings.take(1, Instant::now()) {
                let rule = Printable::new(rule, LOGGED_MAX);
                let error = Printable::new(error, LOGGED_MAX);
                warn!(%rule, %error, "an invalid entry allows nothing");
            }
        }
    }
    std::future::pending().await
}

/// Limit for foreign text in a log line, in characters.
const LOGGED_MAX: usize = 256;
