//! `make bench-scale`: how weft's costs grow with the cluster, measured from outside.
//!
//! ```text
//!  objects ─▶ API server ◀─ TLS ─ weft run --kubernetes ─ TLS ─▶ simulated nodes
//!             (stand-in or real)  (1 to 3 processes)                  │
//!                                        │ /proc                      │ counts and times
//!                                        └────────▶ table ◀───────────┘
//! ```
//!
//! Everything runs in a sandbox, with its files in the sandbox's `/run`. So no process, address or
//! file stays behind, however the program ends.

mod api;
mod arguments;
mod child;
mod churn;
mod cluster;
mod growth;
mod guard;
#[path = "../../src/machine.rs"]
mod machine;
mod objects;
#[path = "../../src/picture.rs"]
mod picture;
mod preparation;
#[allow(dead_code, reason = "`make bench` uses the other functions")]
#[path = "../../src/process.rs"]
mod process;
mod record;
mod replicas;
mod steps;
mod table;
mod workload;

use std::io::{Write as _, stdout};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, ensure};
use clap::Parser as _;
use tempfile::TempDir;
use tokio::runtime::Builder;
use weft_fabric::sandbox;
use weft_simulator::Simulator;
use weft_stream::OPENFLOW_PORT;
use weft_stream::pki::{Authority, Period};

use crate::api::{Api, Server};
use crate::arguments::Arguments;
use crate::cluster::Cluster;
use crate::guard::{Guard, Progress};
use crate::machine::Observation;
use crate::replicas::Replicas;
use crate::table::{Column, Figure};

fn main() -> Result<ExitCode> {
    if let Some(code) = sandbox::become_init_if_asked() {
        return Ok(code);
    }
    let arguments = Arguments::parse();
    if !arguments.from.is_empty() {
        report(&arguments, &table::read(&arguments.from)?)?;
        return Ok(ExitCode::SUCCESS);
    }
    if !sandbox::is_inside() {
        arguments.check()?;
        // Temporary files belong into the memory that ends with the sandbox.
        let (words, variables) = (std::env::args_os().skip(1), [("TMPDIR", "/run")]);
        return Ok(sandbox::run_inside_with(words, &variables, |_| {})?.code);
    }
    ip("link set lo up")?;
    ip(&format!(
        "route add local {} dev lo",
        workload::NODE_NETWORK
    ))?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let mut guard = runtime.block_on(async { Guard::new(&arguments) })?;
    let mut columns: Vec<Column> = Vec::new();
    for workload in arguments.workloads() {
        let mut column = Column::new(workload);
        let mut unfinished = columns.iter().filter(|it| it.ended.is_some());
        let is_too_large = unfinished.any(|it| it.workload.is_at_most(&workload));
        column.ended = if guard.is_interrupted() {
            Some("not measured after the interruption".to_owned())
        } else if is_too_large {
            Some("not measured, because a smaller cluster did not finish".to_owned())
        } else {
            let observation = Observation::begin()?;
            let outcome = measure(&arguments, &runtime, &mut guard, &mut column);
            column.machine = Some((machine::description()?, observation.other_work()?));
            outcome.err().map(|error| format!("{error:#}"))
        };
        columns.push(column);
    }
    report(&arguments, &columns)?;
    Ok(match columns.iter().all(|column| column.ended.is_none()) {
        true => ExitCode::SUCCESS,
        false if guard.is_interrupted() => ExitCode::from(130),
        false => ExitCode::FAILURE,
    })
}

/// Prints the table, and writes the requested files.
fn report(arguments: &Arguments, columns: &[Column]) -> Result<()> {
    write!(stdout(), "{}", table::text(columns))?;
    if let Some(path) = &arguments.json {
        let written = std::fs::write(path, format!("{:#}\n", table::json(columns)));
        written.with_context(|| format!("cannot write {}", path.display()))?;
    }
    if let Some(path) = &arguments.svg {
        let written = std::fs::write(path, growth::draw(columns)?);
        written.with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

/// Measures one cluster. The column keeps the figures of all steps before an error.
fn measure(
    arguments: &Arguments,
    runtime: &tokio::runtime::Runtime,
    guard: &mut Guard,
    column: &mut Column,
) -> Result<()> {
    let workload = column.workload;
    let directory = TempDir::with_prefix("weft-bench-scale-")?;
    let logs = match &arguments.logs {
        Some(logs) => logs.join(workload.title().replace(' ', "-")),
        None => directory.path().join("logs"),
    };
    std::fs::create_dir_all(&logs).with_context(|| logs.display().to_string())?;
    let (_, controllers_ca) = Authority::create("controllers", Period::days(3650))?;
    let (authority, nodes_ca) = Authority::create("nodes", Period::days(3650))?;
    let openflow = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, OPENFLOW_PORT);
    let simulator = Simulator::start(openflow, authority, &controllers_ca.certificate)?;
    let server = Server::start(workload.server, directory.path(), &logs)?;
    let replicas = Replicas::new(
        &arguments.weft,
        server.kubeconfig(),
        directory.path(),
        &logs,
    );
    let progress = Progress::new(workload);
    let steps = async {
        progress.begin("waiting for the API server");
        let api = Api::connect(&server).await?;
        let mut cluster = Cluster::new(workload, &api, &simulator, &replicas, &progress);
        let peak = preparation::prepare(&mut cluster, &controllers_ca, &nodes_ca).await?;
        let figure = peak.map(|it| (Figure::InstallationMemory, it as f64));
        column.record(figure, &progress);
        steps::measure(&mut cluster, arguments, column).await
    };
    let outcome = runtime.block_on(guard.watch(steps, &replicas, &progress));
    let unsupported = simulator.unsupported().into_iter();
    let unsupported = unsupported.chain(server.unsupported());
    column.notes = unsupported
        .map(|it| format!("not simulated: {it}"))
        .collect();
    column.notes.extend(replicas.warnings());
    outcome
}

fn ip(words: &str) -> Result<()> {
    let status = Command::new("ip").args(words.split(' ')).status();
    let status = status.context("ip does not start; install iproute2")?;
    ensure!(status.success(), "ip {words}: {status}");
    Ok(())
}
