//! Probes between nodes: all of `weft doctor`, and the few that a trace or the status needs.
//!
//! The two ends of a tunnel may belong to different replicas. So all nodes listen before any sends.
//!
//! `Step::Open` installs the flows by which nodes listen, each `Step::Poll` is a round of probes,
//! and `Step::Close` removes the flows. A *crossing* is a pair of nodes to probe: sender and
//! receiver.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use weft_inspect::exam::{Exam, Step};
use weft_inspect::internal::{BUSY, Facts, crossings_to_probe};
use weft_inspect::{Answer, Query};

use super::{INTERRUPTED, POLL, new_id};
use crate::inspect::now_ms;
use crate::inspect::source::Source;
use crate::terminal::in_one_line;

pub(super) async fn doctor(source: &Source, cancel: &CancellationToken) -> Result<Answer> {
    let id = new_id();
    let query = |step| Query::Exam(Exam::Doctor(id, step));
    let mut all = probe(source, &query, cancel).await?;
    let lost = all.nodes.iter().filter(|it| it.1.trouble.is_some());
    let lost = Vec::from_iter(lost.map(|it| it.0.clone()).take(LOST_MAX));
    if !lost.is_empty() {
        all.exam.traffic = source
            .ask(&Query::Exam(Exam::Traffic(lost)))
            .await?
            .exam
            .traffic;
    }
    Ok(all.answer(&query(Step::Close), now_ms()))
}

/// Adds the results of the probes that the answer to a query depends on.
pub(in crate::inspect) async fn complete(source: &Source, query: &Query, snapshot: &mut Facts) {
    let (id, pairs) = (new_id(), crossings_to_probe(query, snapshot));
    let query = |step| Query::Crossings(id, step, pairs.clone());
    if pairs.is_empty() {
        return;
    }
    match probe(source, &query, &CancellationToken::new()).await {
        Ok(Facts { mut exam, .. }) => {
            exam.probed = exam.tunnels().cloned().collect();
            snapshot.exam.merge(exam);
        }
        Err(error) => {
            let reason = format!(
                "no probe was sent, perhaps because the controller is older: {}",
                in_one_line(&error)
            );
            let senders = pairs.iter().map(|it| (it.0.clone(), reason.clone()));
            snapshot.exam.failed.extend(senders);
        }
    }
}

/// Probes until no tunnel seems broken, for at most `ROUNDS` rounds. Closes the examination even
/// after Ctrl-C.
async fn probe(
    source: &Source,
    query: &impl Fn(Step) -> Query,
    cancel: &CancellationToken,
) -> Result<Facts> {
    let mut all = listen(source, query, cancel).await?;
    let rounds = async {
        for round in 0..ROUNDS {
            add_step(&mut all, source.ask(&query(Step::Poll)).await?);
            if all.exam.broken_tunnels().next().is_none() {
                break;
            }
            sleep(POLL.min(Duration::from_millis(10 << round))).await;
        }
        anyhow::Ok(())
    };
    let rounds = cancel.run_until_cancelled(rounds).await;
    add_step(&mut all, source.ask(&query(Step::Close)).await?);
    ensure!(rounds.transpose()?.is_some(), INTERRUPTED);
    Ok(all)
}

/// Lets the nodes listen. A node listens for one command at a time, so this waits for its turn.
async fn listen(
    source: &Source,
    query: &impl Fn(Step) -> Query,
    cancel: &CancellationToken,
) -> Result<Facts> {
    let deadline = Instant::now() + TURN;
    loop {
        let before = now_ms();
        let mut all = source.ask(&query(Step::Open)).await?;
        // A replica has read its clock between `before` and now. A time outside that span is skew.
        let clocks = all.exam.replicas.iter().map(|it| it.now_ms);
        let skews = clocks.map(|it| before.saturating_sub(it).max(it.saturating_sub(now_ms())));
        all.exam.skew_ms = skews.max().unwrap_or(0);
        let is_busy = all.exam.failed.values().any(|it| it == BUSY);
        if !is_busy || cancel.is_cancelled() || Instant::now() > deadline {
            return Ok(all);
        }
        // Two commands may each have some of the nodes. A random pause lets one get all.
        source.ask(&query(Step::Close)).await?;
        sleep(Duration::from_millis(new_id() % 250)).await;
    }
}

/// A node that misses a step may have received probes that are never reported.
fn add_step(all: &mut Facts, step: Facts) {
    let answered = &all.exam.answered & &step.exam.answered;
    all.exam.merge(step.exam);
    all.exam.answered = answered;
}

/// Number of probes that a tunnel must lose. The first ones may be lost while its next hop is
/// resolved.
const ROUNDS: usize = 14;
/// Number of unreachable nodes that neighbours are asked about.
const LOST_MAX: usize = 10;
/// Longest wait for other commands.
const TURN: Duration = Duration::from_secs(10);
