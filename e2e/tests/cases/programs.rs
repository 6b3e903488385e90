//! The programs of weft in a case, as one process or as separate parts, and their connections to
//! the nodes.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
    time::Duration,
};

use anyhow::Context;
use weft_cni::netns::Netns;
use weft_fabric::{
    fabric::Fabric,
    management::{Management, Transport},
};
use weft_ovsdb::{Connection, Remote};
use weft_schema::nb;

use super::lab::{DIRECTORY, Mode, weft};
use weft_fabric::patience::{patient, scaled};

/// The programs that run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setting {
    /// `weft run`, connected to the nodes' unix sockets.
    Whole,
    /// The same, with the host networks of the nodes.
    WithHosts,
    /// `weft run` on a separate host of the underlay.
    Remote,
    /// `weft northd`, `weft controller` and the database as separate processes.
    Apart(Database, Reach),
}

/// Implementation of the northbound database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Database {
    /// `weft nb`.
    Weft,
    /// `ovsdb-server` of Open vSwitch, with a file.
    OvsdbServer,
    /// Three of these as a cluster. The lab's own connections go to the last one.
    Cluster,
}

/// Connection from the controller to the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// Through their unix sockets.
    Sockets,
    /// From a separate host on the underlay.
    Underlay(Transport),
}

/// One of the programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// The database.
    Database,
    /// The node sessions: `weft controller`, or `weft run`.
    Controller,
    /// `weft northd`.
    Northd,
    /// A second `weft controller`, with the status socket [`STANDBY_SOCKET`].
    Standby,
    /// A member of the database's cluster, from 0 to 2.
    Member(u8),
}

/// See the [module](self).
pub(super) struct Programs {
    setting: Setting,
    mode: Mode,
    running: BTreeMap<Role, Child>,
    /// Additional options of the controller.
    options: Vec<String>,
    /// The namespace that the controller runs in, unless it has a management host.
    host: Option<Netns>,
    pub management: Option<Management>,
}

impl Programs {
    /// Starts all programs.
    pub(super) async fn start(
        (setting, mode): (Setting, Mode),
        fabric: &Arc<Fabric>,
    ) -> anyhow::Result<Programs> {
        let mut programs = Programs {
            setting,
            mode,
            running: BTreeMap::new(),
            options: patience_with_nodes(),
            host: None,
            management: None,
        };
        let transport = match setting {
            Setting::Apart(_, Reach::Underlay(transport)) => Some(transport),
            Setting::Remote => Some(Transport::Plain),
            _ => None,
        };
        if let Some(transport) = transport {
            let management = Management::open(fabric, transport).await?;
            write_nodes(&management.nodes_yaml())?;
            programs.management = Some(management);
        } else {
            write_nodes(&fabric.nodes_yaml())?;
        }
        // As the set-up of a cluster does, before a controller can connect.
        for node in fabric.nodes().iter().filter(|_| mode != Mode::Full) {
            node.vsctl(&[
                "set",
                "open_vswitch",
                ".",
                "external_ids:weft-mode=policy-only",
            ])
            .await?;
        }
        if let Setting::Apart(database, _) = setting {
            for role in create_files(database)? {
                programs.start_one(role)?;
            }
            programs.await_socket().await?;
            if database == Database::Cluster {
                await_members().await?;
            }
            programs.start_one(Role::Northd)?;
        }
        programs.start_one(Role::Controller)?;
        Ok(programs)
    }

    /// Starts one program.
    pub(super) fn start_one(&mut self, role: Role) -> anyhow::Result<()> {
        let listen = format!("punix:{NB}");
        let remote = match self.setting {
            Setting::Apart(Database::Cluster, _) => members(),
            _ => format!("unix:{NB}"),
        };
        let mut command = match (self.setting, role) {
            (Setting::Whole | Setting::WithHosts | Setting::Remote, _) => {
                let mut command = weft(&["run", "--manifests", DIRECTORY, "--nodes", NODES]);
                command.args(["--nb-listen", &listen, "--cilium-policies=enforce"]);
                if self.mode != Mode::Full {
                    // Without the file, pods have no ports after a restart until nodes report them.
                    command.args(["--mode=policy-only", "--nb-db", NB_FILE]);
                }
                if self.setting == Setting::WithHosts {
                    command.args(["--hosts", "--external-cidr", EXTERNAL]);
                }
                command
            }
            (Setting::Apart(Database::Weft, _), Role::Database) => {
                weft(&["nb", "--listen", &listen])
            }
            (Setting::Apart(..), Role::Database) => ovsdb_server(NB_FILE, NB),
            (Setting::Apart(..), Role::Member(number)) => {
                let mut command = ovsdb_server(&member_file(number), &member_socket(number));
                // Elections are logged as warnings.
                command.arg("-vconsole:off");
                command
            }
            (Setting::Apart(..), Role::Northd) => weft(&[
                "northd",
                "--manifests",
                DIRECTORY,
                "--nodes",
                NODES,
                "--nb",
                &remote,
                "--cilium-policies=enforce",
            ]),
            (Setting::Apart(..), Role::Controller | Role::Standby) => {
                weft(&["controller", "--nb", &remote, "--nodes", NODES])
            }
        };
        if role == Role::Controller {
            command.args(&self.options);
        } else if role == Role::Standby {
            command.args(patience_with_nodes());
            command.args(["--status-socket", STANDBY_SOCKET]);
        }
        let log = fs::File::options().append(true).create(true).open(LOG)?;
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let child = match (&self.management, role) {
            (Some(management), Role::Controller) => {
                command.args(management.arguments());
                management.host().run(|| command.spawn())?
            }
            (None, Role::Controller) if let Some(host) = &self.host => {
                host.run(|| command.spawn())?
            }
            _ => command.spawn(),
        };
        let child = child.with_context(|| format!("start {role:?}"))?;
        self.running.insert(role, child);
        Ok(())
    }

    /// Replaces the additional options of the controller. They apply from its next start.
    pub(super) fn set_controller_options(&mut self, options: &[&str]) {
        self.options = options.iter().map(|&option| option.to_owned()).collect();
    }

    /// Adds an option of the controller. It applies from its next start.
    pub(super) fn add_controller_option(&mut self, option: &str) {
        self.options.push(option.to_owned());
    }

    /// Runs the controller in this network namespace, from its next start.
    pub(super) fn set_controller_host(&mut self, host: Netns) {
        self.host = Some(host);
    }

    /// Kills a program, as a crash would.
    pub(super) fn kill(&mut self, role: Role) -> anyhow::Result<()> {
        if let Some(mut child) = self.running.remove(&role) {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Stops a program with SIGTERM, and waits for its end.
    pub(super) async fn end(&mut self, role: Role) -> anyhow::Result<()> {
        let Some(mut child) = self.running.remove(&role) else {
            return Ok(());
        };
        let pid = nix::unistd::Pid::from_raw(child.id().try_into()?);
        nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM)?;
        let status = tokio::task::spawn_blocking(move || child.wait()).await??;
        anyhow::ensure!(status.success(), "{role:?} ended with {status}");
        Ok(())
    }

    /// Returns the process ID of a program.
    pub(super) fn id(&self, role: Role) -> anyhow::Result<u32> {
        let child = self.running.get(&role);
        Ok(child.context("the program does not run")?.id())
    }

    /// Suspends a program, as if it hung, or lets it continue.
    pub(super) fn suspend(&self, role: Role, is_suspended: bool) -> anyhow::Result<()> {
        use nix::sys::signal::{Signal, kill};
        let signal = if is_suspended {
            Signal::SIGSTOP
        } else {
            Signal::SIGCONT
        };
        Ok(kill(
            nix::unistd::Pid::from_raw(self.id(role)?.try_into()?),
            signal,
        )?)
    }

    /// Kills all programs.
    pub(super) fn kill_all(&mut self) -> anyhow::Result<()> {
        let clients = [Role::Northd, Role::Standby, Role::Controller];
        for role in clients
            .into_iter()
            .chain(self.running.keys().copied())
            .collect::<Vec<_>>()
        {
            self.kill(role)?;
        }
        Ok(())
    }

    /// Opens a connection to the northbound database.
    pub(super) fn northbound(&self) -> Connection {
        Connection::connect(Remote::Unix(NB.into()), nb::DATABASE, patient())
    }

    /// The logs of all programs.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(LOG).unwrap_or_default()
    }

    /// Waits until the database has created its socket.
    async fn await_socket(&self) -> anyhow::Result<()> {
        let mut ticks = tokio::time::interval(Duration::from_millis(5));
        let listening = async {
            while !Path::new(NB).exists() {
                ticks.tick().await;
            }
        };
        let waited = tokio::time::timeout(scaled(super::lab::PATIENCE), listening).await;
        waited.with_context(|| format!("the database did not start:\n{}", self.log()))
    }
}

/// Returns the addresses of all members of [`Database::Cluster`], a follower first.
pub(super) fn members() -> String {
    [1, 0, 2]
        .map(|it| format!("unix:{}", member_socket(it)))
        .join(",")
}

/// Waits until all members have joined the cluster.
async fn await_members() -> anyhow::Result<()> {
    for number in 0..3 {
        let mut client = tokio::process::Command::new("ovsdb-client");
        client.arg(format!(
            "--timeout={}",
            scaled(super::lab::PATIENCE).as_secs()
        ));
        client.args(["wait", &format!("unix:{}", member_socket(number))]);
        let output = client.args([nb::DATABASE, "connected"]).output().await?;
        anyhow::ensure!(output.status.success(), "member {number}: {output:?}");
    }
    Ok(())
}

fn member_socket(number: u8) -> String {
    match number {
        2 => NB.to_owned(),
        _ => format!("{RUN}/member-{number}.sock"),
    }
}

fn member_file(number: u8) -> String {
    format!("{RUN}/member-{number}.db")
}

fn ovsdb_server(file: &str, socket: &str) -> Command {
    let mut command = Command::new("ovsdb-server");
    command.args([file, "-vfile:off", "--unixctl=none"]);
    command.arg(format!("--remote=punix:{socket}"));
    command
}

/// Creates the files of a database. Returns its programs.
fn create_files(database: Database) -> anyhow::Result<Vec<Role>> {
    let schema = format!("{RUN}/nb.ovsschema");
    let tool = |words: &[&str]| {
        fs::write(&schema, nb::database_schema().to_json().to_string())?;
        let status = Command::new("ovsdb-tool").args(words).status()?;
        anyhow::ensure!(status.success(), "ovsdb-tool {words:?}: {status}");
        Ok(())
    };
    match database {
        Database::Weft => {}
        Database::OvsdbServer => tool(&["create", NB_FILE, &schema])?,
        Database::Cluster => {
            let peer = |number| format!("unix:{RUN}/member-{number}.raft");
            tool(&["create-cluster", &member_file(0), &schema, &peer(0)])?;
            for number in [1, 2] {
                let file = member_file(number);
                tool(&["join-cluster", &file, nb::DATABASE, &peer(number), &peer(0)])?;
            }
            return Ok([0, 1, 2].map(Role::Member).into());
        }
    }
    Ok(vec![Role::Database])
}

/// Replaces the nodes file atomically.
pub(super) fn write_nodes(text: &str) -> anyhow::Result<()> {
    let next = format!("{RUN}/nodes.next");
    fs::write(&next, text)?;
    Ok(fs::rename(next, NODES)?)
}

/// Returns options with a longer probe interval for a slow machine, where a daemon may not be
/// scheduled for seconds.
fn patience_with_nodes() -> Vec<String> {
    let probe = scaled(PROBE_INTERVAL);
    if probe == PROBE_INTERVAL {
        return Vec::new();
    }
    ["--probe-interval".to_owned(), probe.as_secs().to_string()].into()
}

/// The default of `weft run`.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const RUN: &str = "/run/weft";
pub(super) const NB: &str = "/run/weft/nb.sock";
pub(super) const STANDBY_SOCKET: &str = "/run/weft/standby.sock";
const NB_FILE: &str = "/run/weft/nb.db";
pub(super) const NODES: &str = "/run/weft/nodes.yaml";
const LOG: &str = "/run/weft/weft.log";

/// Networks of external addresses that the hosts route into weft's network (`Networks::default`).
const EXTERNAL: &str = "192.0.2.0/24,2001:db8:2::/64";
