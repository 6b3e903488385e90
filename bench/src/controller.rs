//! `weft run` as a separate process with its nodes, and the northbound database that it serves.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::timeout;
use uuid::Uuid;
use weft_e2e::stand_in::Node;
use weft_ovsdb::{ConnectOptions, Connection, Event, Monitor, MonitorTable, Operation};
use weft_schema::nb::{self, LogicalSwitchPort};
use weft_schema::{Table as _, nb::LogicalSwitch};

/// Time limit of every single wait.
const PATIENCE: Duration = Duration::from_secs(120);

/// A running controller with its nodes.
pub(crate) struct Controller {
    /// The nodes, already running.
    pub nodes: Vec<Node>,
    directory: TempDir,
    weft: PathBuf,
    process: Option<Child>,
    /// True if the controller records what it sends to the nodes.
    is_recorded: bool,
}

impl Controller {
    /// Starts the nodes `n1`, `n2`, … and creates an empty directory of manifests. weft does not
    /// run yet.
    pub(crate) fn new(weft: &Path, count: u8) -> Result<Controller> {
        let nodes = (1..=count)
            .map(|number| Node::start(&format!("n{number}"), &format!("192.0.2.{number}")))
            .collect();
        let controller = Controller {
            nodes,
            directory: tempfile::Builder::new().prefix("weft-bench-").tempdir()?,
            weft: weft.to_owned(),
            process: None,
            is_recorded: false,
        };
        fs::create_dir(controller.manifests())?;
        let mut yaml = String::from("nodes:\n");
        for node in &controller.nodes {
            write!(yaml, "{}", node.line())?;
        }
        fs::write(controller.path("nodes.yaml"), yaml)?;
        Ok(controller)
    }

    /// Starts `weft run`.
    pub(crate) fn start(&mut self) -> Result<()> {
        let log = File::create(self.path("weft.log"))?;
        let mut command = Command::new(&self.weft);
        command.args(["--log", "warn", "run"]);
        if self.is_recorded {
            command.arg("--record").arg(self.path("record.jsonl"));
        }
        let process = command
            .arg("--manifests")
            .arg(self.manifests())
            .arg("--nodes")
            .arg(self.path("nodes.yaml"))
            .arg(format!(
                "--nb-listen=punix:{}",
                self.path("nb.sock").display()
            ))
            .stdin(Stdio::null())
            .stderr(log)
            .spawn()
            .with_context(|| format!("{} does not start", self.weft.display()))?;
        self.process = Some(process);
        Ok(())
    }

    /// Makes the controller record what it sends to the nodes. Must be called before
    /// [`Controller::start`].
    pub(crate) fn record(&mut self) {
        self.is_recorded = true;
    }

    /// Stops weft and reads the recording. Returns the bytes that were sent to the switch for each
    /// change of its desired state.
    pub(crate) fn finish(&mut self) -> Result<Vec<usize>> {
        let mut process = self.process.take().context("weft is not running")?;
        let pid = Pid::from_raw(i32::try_from(process.id())?);
        kill(pid, Signal::SIGTERM)?;
        process.wait()?;
        let mut sizes = Vec::new();
        for line in fs::read_to_string(self.path("record.jsonl"))?.lines() {
            let step: Value = serde_json::from_str(line)?;
            if step["event"].get("delivered").is_none() {
                continue;
            }
            let effects = step["effects"].as_array().into_iter().flatten();
            // The recording is hexadecimal.
            let sent = effects.filter_map(|effect| Some(effect["send"].as_str()?.len() / 2));
            sizes.push(sent.sum());
        }
        Ok(sizes)
    }

    /// The directory of manifests.
    pub(crate) fn manifests(&self) -> PathBuf {
        self.path("manifests")
    }

    /// Opens a connection to the northbound database.
    pub(crate) fn northbound(&self) -> Result<Connection> {
        let remote = format!("unix:{}", self.path("nb.sock").display()).parse()?;
        Ok(Connection::connect(
            remote,
            nb::DATABASE,
            ConnectOptions::default(),
        ))
    }

    /// Waits for the database, and monitors which ports are `up`.
    pub(crate) async fn watch(&self) -> Result<Ups> {
        // The socket exists as soon as weft listens. An earlier connection would fail and start a
        // back-off.
        let deadline = Instant::now() + PATIENCE;
        while !self.path("nb.sock").exists() {
            if Instant::now() > deadline {
                bail!("weft did not start:\n{}", self.log());
            }
            tokio::task::yield_now().await;
        }
        let connection = self.northbound()?;
        let table = MonitorTable::new(LogicalSwitchPort::NAME).columns(["name", "up"]);
        let monitor = connection.monitor(vec![table]).await?;
        Ok(Ups {
            monitor,
            _connection: connection,
            up: BTreeSet::new(),
        })
    }

    /// Process ID of weft.
    pub(crate) fn pid(&self) -> Result<u32> {
        Ok(self.process.as_ref().context("weft is not running")?.id())
    }

    /// Process IDs of weft and all daemons of the nodes.
    pub(crate) fn pids(&self) -> Result<Vec<u32>> {
        let mut pids: Vec<u32> = self.nodes.iter().flat_map(Node::pids).collect();
        pids.push(self.pid()?);
        Ok(pids)
    }

    /// The log of weft.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("weft.log")).unwrap_or_default()
    }

    /// A file in its directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _gone_already = process.kill();
            let _reaped = process.wait();
        }
    }
}

/// The ports that are `up`: their flows have been acknowledged.
pub(crate) struct Ups {
    monitor: Monitor,
    /// The monitor ends when the connection is dropped.
    _connection: Connection,
    up: BTreeSet<Uuid>,
}

impl Ups {
    /// Waits until `count` ports are up.
    pub(crate) async fn reach(&mut self, count: usize) -> Result<()> {
        while self.up.len() < count {
            let event = timeout(PATIENCE, self.monitor.next())
                .await
                .with_context(|| format!("{} of {count} ports came up", self.up.len()))?;
            match event.context("the database closed the connection")? {
                Event::Snapshot(rows) | Event::Changes(rows) => {
                    for change in rows {
                        let is_up = change.row.is_some_and(|row| {
                            row.get("up").and_then(weft_ovsdb::Datum::as_bool) == Some(true)
                        });
                        if is_up {
                            self.up.insert(change.uuid);
                        } else {
                            self.up.remove(&change.uuid);
                        }
                    }
                }
                Event::Disconnected { .. } => self.up.clear(),
            }
        }
        Ok(())
    }
}

/// A port as a user would create it with `ovn-nbctl`.
pub(crate) fn port(name: &str, mac_and_addresses: String) -> LogicalSwitchPort {
    LogicalSwitchPort {
        uuid: weft_schema::RowId::<LogicalSwitchPort>::derived(name).uuid(),
        name: name.to_owned(),
        addresses: BTreeSet::from([mac_and_addresses.clone()]),
        port_security: BTreeSet::from([mac_and_addresses]),
        ..LogicalSwitchPort::default()
    }
}

/// Returns the operations that add a port to a switch.
pub(crate) fn add_port(switch: Uuid, port: &LogicalSwitchPort) -> Vec<Operation> {
    let mut ports = weft_ovsdb::Set::new();
    ports.insert(port.uuid.into());
    vec![
        port.insert(),
        Operation::Mutate {
            table: LogicalSwitch::NAME.into(),
            conditions: vec![weft_ovsdb::Condition::uuid(switch)],
            mutations: vec![weft_ovsdb::Mutation::new(
                "ports",
                weft_ovsdb::Mutator::Insert,
                weft_ovsdb::Datum::Set(ports),
            )],
        },
    ]
}
