//! `weft drops`, `flows`, `capture`, `doctor` and `bundle`: queries that reach the switches.
//!
//! Must not: be needed for cleaning up. The controller and the switch end an examination by
//! themselves; a last step only saves the wait.

mod bundle;
mod capture;
mod pcapng;

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio_util::sync::CancellationToken;
use weft_inspect::document::Layout;
use weft_inspect::exam::{Exam, Flows, Step};
use weft_inspect::query::Name;
use weft_inspect::{Answer, Exit, Query, Snapshot};

use super::source::Source;
use super::{Plugin, now_ms, print};
use crate::arguments::exam::Examine;
use crate::arguments::target::Target;
use crate::terminal::in_one_line;
use crate::{shutdown, terminal};

pub(super) async fn run(command: &Examine, plugin: Option<Plugin<'_>>) -> Result<Exit> {
    let common = match command {
        Examine::Drops(it) => &it.common,
        Examine::Flows(it) => &it.common,
        Examine::Capture(it) => &it.pod.common,
        Examine::Doctor(common) => common,
        Examine::Bundle(it) => &it.common,
    };
    let answer = answer(command, plugin, &common.target).await;
    let answer = answer.unwrap_or_else(|error| Answer::unknown(&in_one_line(&error)));
    match (
        matches!(command, Examine::Capture(it) if it.writes_to_stdout()),
        common.json,
    ) {
        (true, true) => terminal::write_stderr(&answer.json()),
        (true, false) => terminal::write_stderr(&answer.text(Layout::default())),
        (false, _) => print(&answer, common)?,
    }
    Ok(answer.exit)
}

async fn answer(command: &Examine, plugin: Option<Plugin<'_>>, target: &Target) -> Result<Answer> {
    let source = Source::new(plugin, target)?;
    match command {
        Examine::Drops(it) => {
            let (node, sample) = (it.node.clone(), it.sample.then_some(it.seconds));
            source
                .answer(&Query::Exam(Exam::Drops { node, sample }))
                .await
        }
        Examine::Flows(it) => {
            let name = |text: &String| Name::new(text, &it.namespace);
            let flows = Flows {
                node: it.node.clone(),
                pod: it.pod.as_ref().map(name),
                service: it.service.as_ref().map(name),
                is_drift_only: it.drift,
            };
            source.answer(&Query::Exam(Exam::Flows(flows))).await
        }
        Examine::Capture(it) => capture::run(&source, it).await,
        Examine::Doctor(_) => doctor(&source, &shutdown::on_signal()?).await,
        Examine::Bundle(it) => bundle::run(&source, it).await,
    }
}

async fn doctor(source: &Source, cancel: &CancellationToken) -> Result<Answer> {
    let query = Query::Exam(Exam::Doctor(0, Step::Close));
    Ok(Answer::new(&query, &probe(source, cancel).await?, now_ms()))
}

/// Adds the results of probes to a trace that takes a direct path. Without them, its verdict is
/// "not known".
pub(super) async fn probe_direct_paths(
    plugin: Option<Plugin<'_>>,
    target: &Target,
    traced: &mut Snapshot,
) {
    /// Most nodes among which each probes all others.
    const NODES_MAX: usize = 9;
    let mut paths = traced.trace.iter().flat_map(|it| &it.paths);
    if paths.any(|it| weft_inspect::internal::direct_hop(it).is_some())
        && !traced.is_offline
        && traced.nodes.len() <= NODES_MAX
        && let Ok(source) = Source::new(plugin, target)
        && let Ok(all) = probe(&source, &CancellationToken::new()).await
    {
        traced.exam.probed = all.exam.tunnels().cloned().collect();
        traced.exam.heard = all.exam.heard;
    }
}

/// The two ends of a tunnel may belong to different replicas. So all nodes listen before any sends.
async fn probe(source: &Source, cancel: &CancellationToken) -> Result<Snapshot> {
    let (id, before) = (new_id(), now_ms());
    let query = |step| Query::Exam(Exam::Doctor(id, step));
    let mut all = source.ask(&query(Step::Open)).await?;
    let after = now_ms();
    let skews = all.exam.replicas.iter().map(|it| {
        before
            .saturating_sub(it.now_ms)
            .max(it.now_ms.saturating_sub(after))
    });
    all.exam.skew_ms = skews.max().unwrap_or(0);
    let rounds = async {
        let lost = Vec::from_iter(
            all.nodes
                .iter()
                .filter(|it| it.1.trouble.is_some())
                .map(|it| it.0.clone())
                .take(LOST_MAX),
        );
        if !lost.is_empty() {
            all.exam.traffic = source
                .ask(&Query::Exam(Exam::Traffic(lost)))
                .await?
                .exam
                .traffic;
        }
        for round in 0..PROBE_ROUNDS {
            add_step(&mut all, source.ask(&query(Step::Poll)).await?);
            if all.exam.broken_tunnels().next().is_none() {
                break;
            }
            tokio::time::sleep(POLL.min(Duration::from_millis(10 << round))).await;
        }
        anyhow::Ok(())
    };
    let rounds = cancel.run_until_cancelled(rounds).await;
    add_step(&mut all, source.ask(&query(Step::Close)).await?);
    ensure!(rounds.transpose()?.is_some(), INTERRUPTED);
    Ok(all)
}

/// A node that misses a step may have received probes that are never reported.
fn add_step(all: &mut Snapshot, step: Snapshot) {
    let answered = &all.exam.answered & &step.exam.answered;
    all.exam.merge(step.exam);
    all.exam.answered = answered;
}

fn new_id() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().0
}

/// Time between polls.
const POLL: Duration = Duration::from_millis(200);
/// Number of probes that a tunnel must lose. The first ones may be lost while its next hop is
/// resolved.
const PROBE_ROUNDS: usize = 14;
/// Number of unreachable nodes that neighbours are asked about.
const LOST_MAX: usize = 10;
const INTERRUPTED: &str = "the command was interrupted";
