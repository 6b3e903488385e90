//! `make bench-ovn`: the same work on weft and on OVN, measured from outside.
//!
//! ```text
//!                    ┌─▶ weft run ─────────────────────────────────────────────┐
//!  northbound rows ──┤                                                         ├─▶ real switches
//!                    └─▶ ovsdb-server ─▶ northd ─▶ ovsdb-server ─▶ controllers ┘
//! ```
//!
//! A *turn* measures one system with one workload, on new switches. A *round* gives both systems a
//! turn with each workload. Everything runs in a sandbox, so no process or file stays behind.
//! [`connections`] compares the same systems by their packets, for `make bench`.
//!
//! Must not: treat the systems differently, except in [`system`].

mod arguments;
mod bars;
pub(crate) mod connections;
pub(crate) mod load;
mod packets;
mod results;
mod switches;
mod system;
mod tenants;
mod turn;
mod workload;

use std::io::{Write as _, stdout};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;
use weft_fabric::sandbox;

pub(crate) use self::arguments::Arguments;
use self::results::{Pair, Results};
use self::system::System;
use self::turn::Progress;
use crate::machine::{self, Observation};

/// Compares both systems, or reports an earlier comparison.
pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode> {
    arguments.check()?;
    if let Some(path) = &arguments.from {
        report(arguments, &Results::read(path)?)?;
        return Ok(ExitCode::SUCCESS);
    }
    if arguments.dry_run {
        for workload in arguments.workloads() {
            writeln!(stdout(), "To measure: {workload}")?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    if !sandbox::is_inside() {
        // Temporary files belong into the memory that ends with the sandbox.
        let (words, variables) = (std::env::args_os().skip(1), [("TMPDIR", "/run")]);
        return Ok(sandbox::run_inside_with(words, &variables, |_| {})?.code);
    }
    let mut results = Results {
        machine: machine::description()?,
        versions: system::versions(&arguments.weft)?,
        pairs: Vec::new(),
        notes: Vec::new(),
    };
    let runtime = tokio::runtime::Runtime::new()?;
    let code = runtime.block_on(measure_until_stopped(arguments, &mut results))?;
    report(arguments, &results)?;
    Ok(code)
}

/// Measures until the end, an error, a signal or the time limit. Returns the exit status.
async fn measure_until_stopped(arguments: &Arguments, results: &mut Results) -> Result<ExitCode> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let progress = Progress::new();
    let minutes = arguments.time_limit;
    let limit = Duration::from_mins(minutes.into());
    let (error, code) = tokio::select! {
        outcome = measure(arguments, Instant::now() + limit, &progress, results) => match outcome {
            Ok(()) => return Ok(ExitCode::SUCCESS),
            Err(error) => (error, 1),
        },
        () = sleep(limit) => (anyhow!("--time-limit {minutes} is reached"), 1),
        _ = interrupt.recv() => (anyhow!("interrupted"), 130),
        _ = terminate.recv() => (anyhow!("terminated"), 143),
        _ = hangup.recv() => (anyhow!("the terminal was closed"), 129),
    };
    let state = progress.state();
    results
        .notes
        .push(format!("Ended in \"{state}\": {error:#}"));
    Ok(ExitCode::from(code))
}

async fn measure(
    arguments: &Arguments,
    deadline: Instant,
    progress: &Progress,
    results: &mut Results,
) -> Result<()> {
    let mut longest = Duration::ZERO;
    for round in 1..=arguments.rounds {
        let begin = Instant::now();
        if begin + longest.mul_f64(1.2) > deadline {
            let note = format!("Round {round} was skipped, because it would exceed --time-limit");
            results.notes.push(note);
            break;
        }
        for workload in arguments.workloads() {
            let observation = Observation::begin()?;
            let measure = async |system: System| {
                let title = format!("round {round}, {}, {}", workload.title(), system.name());
                progress.begin_turn(title);
                turn::measure(system, &workload, arguments, progress).await
            };
            // The order alternates, so that a drift of the machine favours neither system.
            let (weft, ovn) = if round % 2 == 1 {
                let weft = measure(System::Weft).await?;
                (weft, measure(System::Ovn).await?)
            } else {
                let ovn = measure(System::Ovn).await?;
                (measure(System::Weft).await?, ovn)
            };
            results.pairs.push(Pair {
                workload,
                weft,
                ovn,
                other_work_percent: observation.other_work()?,
            });
            // A later crash then loses only the current turn.
            write_json(arguments, results)?;
        }
        longest = longest.max(begin.elapsed());
    }
    Ok(())
}

/// Prints the tables, and writes the requested files. A run without figures overwrites no file.
fn report(arguments: &Arguments, results: &Results) -> Result<()> {
    write!(stdout(), "{}", results.text())?;
    if results.pairs.is_empty() {
        return Ok(());
    }
    write_json(arguments, results)?;
    match &arguments.svg {
        Some(path) => write(path, bars::draw(results)?),
        None => Ok(()),
    }
}

fn write_json(arguments: &Arguments, results: &Results) -> Result<()> {
    match &arguments.json {
        Some(path) => write(path, serde_json::to_string_pretty(results)? + "\n"),
        None => Ok(()),
    }
}

fn write(path: &Path, text: String) -> Result<()> {
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}
