//! `weft run` as a separate process, and its warnings.
//!
//! Must not: depend on the internals of that process; its effects are visible in the database and
//! on the switches.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::{
    process::{Child, Command},
    time::timeout,
};
use weft_fabric::management::Management;
use weft_fabric::patience::scaled;
use weft_ovsdb::{
    ConnectOptions, Connection, Datum, Event, MonitorTable, Mutation, Mutator, Operation,
    OperationResult, Remote, Row,
};
use weft_schema::{
    Table,
    internal::{RECORD, RECORD_FRESH},
    nb::{DATABASE, NbGlobal},
};

use crate::status;

/// The process, its log and its database. The process is killed when this value is dropped.
#[derive(Debug)]
pub(super) struct WeftRun {
    child: Child,
    log: PathBuf,
    status_socket: PathBuf,
    northbound: Connection,
}

impl WeftRun {
    /// Starts this program as `weft run` with further options. Waits until its database answers.
    pub(super) async fn start(
        manifests: &Path,
        management: &Management,
        directory: &Path,
        options: &[String],
    ) -> Result<WeftRun> {
        let nodes = directory.join("nodes.yaml");
        fs::write(&nodes, management.nodes_yaml())?;
        let socket = directory.join("nb.sock");
        let log = directory.join("weft.log");
        let status_socket = status::next_to(&socket);
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg("run")
            .arg("--manifests")
            .arg(manifests)
            .arg("--nodes")
            .arg(nodes)
            .arg(format!("--nb-listen=punix:{}", socket.display()))
            .args(management.arguments())
            .args(options)
            .env_remove("WEFT_LOG")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log)?)
            .kill_on_drop(true);
        // A controller runs on a host of the underlay, so this one does too.
        let runtime = tokio::runtime::Handle::current();
        let child = management.host().run(|| {
            let _entered = runtime.enter();
            command.spawn()
        });
        let child = child.flatten().context("starting weft run")?;
        let northbound =
            Connection::connect(Remote::Unix(socket), DATABASE, ConnectOptions::default());
        let mut weft = WeftRun {
            child,
            log,
            status_socket,
            northbound,
        };
        let northbound = weft.northbound.clone();
        tokio::select! {
            schema = northbound.schema() => schema.map(drop)?,
            error = weft.failed() => return Err(error),
        }
        Ok(weft)
    }

    /// Its northbound database.
    pub(super) fn northbound(&self) -> &Connection {
        &self.northbound
    }

    /// Waits until the process ends unexpectedly, and returns the reason.
    pub(super) async fn failed(&mut self) -> anyhow::Error {
        let status = self.child.wait().await;
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let last = text
            .lines()
            .rev()
            .find(|line| !line.trim().is_empty())
            .unwrap_or("it logged nothing");
        match status {
            Ok(status) => anyhow::anyhow!("weft run ended ({status}): {last}"),
            Err(error) => anyhow::anyhow!("weft run: {error}"),
        }
    }

    /// Waits until it logs a warning that contains this text, and returns the line.
    pub(super) fn warning_with(&self, text: String) -> impl Future<Output = String> + use<> {
        let log = self.log.clone();
        async move {
            let mut look = tokio::time::interval(LOOK);
            loop {
                look.tick().await;
                let mut lines = warnings_in(&log).into_iter();
                if let Some(line) = lines.find(|line| line.contains(&text)) {
                    return line;
                }
            }
        }
    }

    /// Its warnings so far, without times and duplicates.
    pub(super) fn warnings(&self) -> Vec<String> {
        warnings_in(&self.log)
    }

    /// Returns a line for each file, object or field that it has refused or ignores.
    pub(super) async fn problems(&self) -> Result<Vec<String>> {
        Ok(status::read(&self.status_socket).await?.0.problems)
    }

    /// Waits until every node has the flows for the current database, as `ovn-nbctl --wait=hv sync`
    /// does.
    pub(super) fn settle(&self) -> impl Future<Output = Result<()>> + use<> {
        let northbound = self.northbound.clone();
        async move {
            let limit = scaled(SETTLE_MAX);
            let seconds = limit.as_secs();
            let late = || format!("the nodes did not acknowledge a change within {seconds} s");
            let settled = timeout(limit, settle(&northbound)).await;
            settled.with_context(late)?
        }
    }

    /// Empties the record of connections, by switching it off and on.
    pub(super) async fn clear_record(&self) -> Result<()> {
        let change = |mutator, value: &str| {
            let row = NbGlobal {
                options: [(RECORD.to_owned(), value.to_owned())].into(),
                ..NbGlobal::default()
            };
            let option = row.to_row().get("options").cloned().unwrap_or_default();
            Mutation::new("options", mutator, option)
        };
        for mutations in [
            vec![change(Mutator::Insert, "off")],
            vec![
                change(Mutator::Delete, "off"),
                change(Mutator::Insert, RECORD_FRESH),
            ],
            vec![change(Mutator::Delete, RECORD_FRESH)],
        ] {
            let switch = Operation::Mutate {
                table: NbGlobal::NAME.into(),
                conditions: vec![],
                mutations,
            };
            self.northbound().transact(vec![switch]).await?;
            self.settle().await?;
        }
        Ok(())
    }

    /// Stops the process with SIGTERM, or kills it after a time limit.
    pub(super) async fn stop(mut self) {
        if let Some(pid) = self.child.id().and_then(|pid| i32::try_from(pid).ok()) {
            // It may have ended already.
            let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
        }
        if timeout(scaled(STOP_MAX), self.child.wait()).await.is_err() {
            tracing::warn!("weft run did not end on SIGTERM; killing it");
            let _ = self.child.kill().await;
        }
    }
}

/// Increments `NB_Global.nb_cfg` and waits until `hv_cfg` has reached it.
async fn settle(northbound: &Connection) -> Result<()> {
    let select = Operation::Select {
        table: NbGlobal::NAME.into(),
        conditions: vec![],
        columns: Some(vec!["nb_cfg".into()]),
    };
    let raise = Operation::Mutate {
        table: NbGlobal::NAME.into(),
        conditions: vec![],
        mutations: vec![Mutation::new("nb_cfg", Mutator::Add, Datum::from(1))],
    };
    let mut results = northbound.transact(vec![raise, select]).await?.into_iter();
    let rows = match (results.next(), results.next()) {
        (Some(_), Some(OperationResult::Rows(rows))) => rows,
        _ => bail!("the northbound database sent an unexpected answer to a select"),
    };
    let wanted = match rows.first().and_then(|(_, row)| number(row, "nb_cfg")) {
        Some(wanted) => wanted,
        None => {
            let global = NbGlobal {
                nb_cfg: 1,
                uuid: uuid::Uuid::new_v4(),
                ..NbGlobal::default()
            };
            northbound.transact(vec![global.insert()]).await?;
            1
        }
    };
    let mut monitor = northbound
        .monitor(vec![MonitorTable::new(NbGlobal::NAME).columns(["hv_cfg"])])
        .await?;
    while let Some(event) = monitor.next().await {
        let rows = match event {
            Event::Snapshot(rows) | Event::Changes(rows) => rows,
            Event::Disconnected { reason } => {
                bail!("lost the connection to the northbound database: {reason}")
            }
        };
        let followed = rows
            .iter()
            .filter_map(|change| number(change.row.as_ref()?, "hv_cfg"));
        if followed.max().is_some_and(|hv_cfg| hv_cfg >= wanted) {
            return Ok(());
        }
    }
    bail!("the northbound database was closed")
}

fn number(row: &Row, column: &str) -> Option<i64> {
    row.get(column)?.as_i64()
}

fn warnings_in(log: &Path) -> Vec<String> {
    let text = fs::read_to_string(log).unwrap_or_default();
    let mut lines: Vec<String> = Vec::new();
    for line in text.lines().filter_map(warning) {
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines
}

/// Returns the text of a log line if its level is warn or error.
fn warning(line: &str) -> Option<String> {
    let (_time, rest) = line.split_once(' ')?;
    let rest = rest.trim_start();
    let text = rest
        .strip_prefix("WARN ")
        .or_else(|| rest.strip_prefix("ERROR "))?;
    // The author of a manifest does not need the name of the module.
    Some(
        text.split_once(": ")
            .map_or(text, |(_module, text)| text)
            .to_owned(),
    )
}

const SETTLE_MAX: Duration = Duration::from_secs(20);
const STOP_MAX: Duration = Duration::from_secs(5);
/// Interval at which the log is read while waiting for a warning.
const LOOK: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_warnings_and_errors_are_taken_from_the_log() {
        assert_eq!(
            warning(
                "2026-01-01T00:00:00.000000Z  WARN weft_northd::standalone: a.yaml: Pod a/b: spec.nodeName: no"
            ),
            Some("a.yaml: Pod a/b: spec.nodeName: no".to_owned())
        );
        assert_eq!(
            warning("2026-01-01T00:00:00.000000Z ERROR weft: x: y"),
            Some("x: y".to_owned())
        );
        assert_eq!(
            warning("2026-01-01T00:00:00.000000Z  INFO weft: x: WARN "),
            None
        );
        assert_eq!(warning(""), None);
    }
}
