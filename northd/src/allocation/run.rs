//! The task that allocates addresses and tags in a northbound database.
//!
//! It wakes up for changes of the database, and submits what is missing as one transaction. After a
//! refused write or a lost connection it tries again.

use std::time::Duration;

use thiserror::Error;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};
use weft_ovsdb::{Connection, Monitor};
use weft_stream::internal::LastingProblems;
use weft_untrusted::ProblemQueue;

use super::Allocation;
use crate::problem_log::{held_back, log};

/// The database's connection was closed for good.
#[derive(Clone, Copy, Debug, Error)]
#[error("northbound database: the connection was closed")]
pub struct Closed;

/// Allocates `dynamic` addresses and tags in a northbound database until cancelled. Waits for a
/// database that cannot be used yet.
///
/// # Errors
/// When the database's connection is closed for good.
pub async fn run(nb: Connection, cancel: CancellationToken) -> Result<(), Closed> {
    let work = async {
        loop {
            match nb.monitor(Allocation::monitored()).await {
                Ok(monitor) => return serve(&nb, monitor).await,
                // The controller uses the same database, and logs what is wrong with it.
                Err(error) => debug!(%error, "northbound database: not usable yet; trying again"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::select! {
        () = cancel.cancelled() => Ok(()),
        outcome = work => outcome,
    }
}

async fn serve(nb: &Connection, mut monitor: Monitor) -> Result<(), Closed> {
    let mut allocation = Allocation::default();
    let mut problems = ProblemQueue::default();
    let lasting = LastingProblems::of("Northbound database");
    let mut is_refused = false;
    loop {
        tokio::select! {
            event = monitor.next() => allocation.observe(event.ok_or(Closed)?),
            () = tokio::time::sleep(PAUSE), if is_refused => {}
            () = held_back(&problems) => {
                log(&mut problems);
                continue;
            }
        }
        let plan = allocation.plan();
        lasting.set(&plan.complaints);
        problems.replace(plan.complaints);
        log(&mut problems);
        is_refused = false;
        if plan.operations.is_empty() {
            continue;
        }
        let count = plan.operations.len();
        match nb.transact(plan.operations).await {
            Ok(_) => info!(
                ports = count,
                "northbound database: addresses and tags allocated"
            ),
            Err(error) => {
                warn!(%error, "northbound database: addresses and tags not written; trying again");
                lasting.set([format!("addresses and tags cannot be written: {error}")]);
                is_refused = true;
            }
        }
    }
}

/// Time between attempts to watch or write the database.
const PAUSE: Duration = Duration::from_secs(2);
