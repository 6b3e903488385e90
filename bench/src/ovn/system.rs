//! The processes that turn northbound rows into flows: one `weft run`, or OVN's two databases,
//! `ovn-northd` and an `ovn-controller` for each node.
//!
//! Both systems have their default settings, keep their databases in files, and use unix sockets.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::net::UnixStream;
use weft_cni::netns::Netns;

use crate::child::Child;

/// What computes the flows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum System {
    /// weft's controller
    Weft,
    /// ovn-northd, and an ovn-controller on each node
    Ovn,
}

impl System {
    pub(super) fn name(self) -> &'static str {
        match self {
            System::Weft => "weft",
            System::Ovn => "OVN",
        }
    }
}

/// A node with a running Open vSwitch.
pub(super) struct Chassis {
    pub name: String,
    /// Socket of its database. The sockets of its bridges are beside it.
    pub ovsdb: PathBuf,
    /// `None` if the node has no network.
    pub netns: Option<Netns>,
}

/// The processes and files of one system.
pub(super) struct ControlPlane {
    system: System,
    weft: PathBuf,
    directory: PathBuf,
    logs: PathBuf,
    chassis: Vec<Chassis>,
    children: Vec<Child>,
    /// Counts [`ControlPlane::kill`], so that new processes get new logs.
    kills: u32,
}

impl ControlPlane {
    /// Writes the configuration and empty databases into `directory`. No process runs yet.
    pub(super) fn new(
        system: System,
        weft: &Path,
        directory: &Path,
        chassis: Vec<Chassis>,
    ) -> Result<ControlPlane> {
        let control = ControlPlane {
            system,
            weft: weft.to_owned(),
            directory: directory.to_owned(),
            logs: directory.to_owned(),
            chassis,
            children: Vec::new(),
            kills: 0,
        };
        match system {
            System::Weft => control.configure_weft()?,
            System::Ovn => control.configure_ovn()?,
        }
        Ok(control)
    }

    /// Writes the logs into another directory than the databases, and creates it.
    pub(super) fn keep_logs(&mut self, directory: PathBuf) -> Result<()> {
        fs::create_dir_all(&directory).with_context(|| directory.display().to_string())?;
        self.logs = directory;
        Ok(())
    }

    /// The northbound database, as a remote.
    pub(super) fn northbound(&self) -> String {
        format!("unix:{}", self.path("nb.sock"))
    }

    /// Starts only the northbound database, and waits until it listens.
    pub(super) async fn start_northbound(&mut self) -> Result<()> {
        match self.system {
            System::Weft => self.spawn_weft(&[
                "nb",
                &format!("--listen=p{}", self.northbound()),
                &format!("--db={}", self.path("nb.db")),
            ])?,
            System::Ovn => self.spawn_database("nb")?,
        }
        self.await_socket("nb.sock").await
    }

    /// Starts all processes, and waits until the northbound database listens.
    pub(super) async fn start(&mut self) -> Result<()> {
        match self.system {
            System::Weft => self.spawn_weft(&[
                "run",
                &format!("--manifests={}", self.path("manifests")),
                &format!("--nodes={}", self.path("nodes.yaml")),
                &format!("--nb-listen=p{}", self.northbound()),
                &format!("--nb-db={}", self.path("nb.db")),
            ])?,
            System::Ovn => self.start_ovn().await?,
        }
        self.await_socket("nb.sock").await
    }

    /// Kills all processes. Databases and flows stay.
    pub(super) fn kill(&mut self) {
        self.children.clear();
        self.kills += 1;
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.children.iter().map(Child::pid).collect()
    }

    /// Fails with the last line of its log if a process has ended.
    pub(super) fn check(&mut self) -> Result<()> {
        self.children.iter_mut().try_for_each(Child::check)
    }

    fn configure_weft(&self) -> Result<()> {
        let mut yaml = "nodes:\n".to_owned();
        for Chassis { name, ovsdb, .. } in &self.chassis {
            writeln!(
                yaml,
                "- {{name: {name}, ovsdb: 'unix:{}'}}",
                ovsdb.display()
            )?;
        }
        fs::write(self.path("nodes.yaml"), yaml)?;
        Ok(fs::create_dir_all(self.path("manifests"))?)
    }

    fn configure_ovn(&self) -> Result<()> {
        for database in ["nb", "sb"] {
            let schema = format!("/usr/share/ovn/ovn-{database}.ovsschema");
            let file = self.path(&format!("{database}.db"));
            output("ovsdb-tool", &["create", &file, &schema])?;
        }
        // `ovn-sbctl init` does the same. ovn-controller 25.03 crashes if it starts without this
        // row.
        let init = r#"["OVN_Southbound", {"op": "insert", "table": "SB_Global", "row": {}}]"#;
        output("ovsdb-tool", &["transact", &self.path("sb.db"), init])?;
        let remote = format!("external_ids:ovn-remote=unix:{}", self.path("sb.sock"));
        for chassis in &self.chassis {
            let database = format!("--db=unix:{}", chassis.ovsdb.display());
            let tunnel = "external_ids:ovn-encap-type=geneve";
            let words = ["--no-wait", "set", "Open_vSwitch", ".", &remote, tunnel];
            output("ovs-vsctl", &[&[&*database], &words[..]].concat())?;
        }
        Ok(())
    }

    fn spawn_weft(&mut self, words: &[&str]) -> Result<()> {
        let mut command = Command::new(&self.weft);
        self.spawn("weft", command.args(["--log", "warn"]).args(words))
    }

    async fn start_ovn(&mut self) -> Result<()> {
        self.spawn_database("nb")?;
        self.spawn_database("sb")?;
        // A client that came too early would wait a second before its next attempt.
        self.await_socket("nb.sock").await?;
        self.await_socket("sb.sock").await?;
        let mut northd = ovn_daemon("ovn-northd", &self.directory);
        northd.arg(format!("--ovnnb-db={}", self.northbound()));
        northd.arg(format!("--ovnsb-db=unix:{}", self.path("sb.sock")));
        self.spawn("ovn-northd", &mut northd)?;
        for Chassis { name, ovsdb, netns } in &self.chassis {
            let mut command = ovn_daemon("ovn-controller", ovsdb.parent().unwrap_or(ovsdb));
            command.arg(format!("unix:{}", ovsdb.display()));
            let name = format!("ovn-controller-{name}");
            let log = self.log(&name);
            let mut start = || Child::start(&name, &mut command, &log);
            self.children.push(match netns {
                Some(netns) => netns.run(start)??,
                None => start()?,
            });
        }
        Ok(())
    }

    fn spawn_database(&mut self, name: &str) -> Result<()> {
        let mut command = ovn_daemon("ovsdb-server", &self.directory);
        command.arg(self.path(&format!("{name}.db")));
        command.arg(format!(
            "--remote=punix:{}",
            self.path(&format!("{name}.sock"))
        ));
        self.spawn(&format!("ovsdb-server-{name}"), &mut command)
    }

    fn spawn(&mut self, name: &str, command: &mut Command) -> Result<()> {
        let log = self.log(name);
        self.children.push(Child::start(name, command, &log)?);
        Ok(())
    }

    async fn await_socket(&mut self, name: &str) -> Result<()> {
        let (path, deadline) = (self.path(name), Instant::now() + PATIENCE);
        while UnixStream::connect(&path).await.is_err() {
            self.check()?;
            ensure!(Instant::now() < deadline, "no server listens on {path}");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Ok(())
    }

    fn log(&self, process: &str) -> PathBuf {
        self.logs.join(format!("{process}.{}.log", self.kills))
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }
}

/// Returns a text such as "weft 0.1.0, OVN 25.03.0, Open vSwitch 3.5.0".
pub(super) fn versions(weft: &Path) -> Result<String> {
    let programs = [
        ("weft", &*weft.to_string_lossy()),
        ("OVN", "ovn-controller"),
        ("Open vSwitch", "ovs-vswitchd"),
    ];
    let version = |(name, program): &(&str, &str)| {
        let text = output(program, &["--version"])?;
        let mut words = text.split_whitespace();
        let number = words.find(|word| word.starts_with(|first: char| first.is_ascii_digit()));
        Ok(format!(
            "{name} {}",
            number.unwrap_or("of an unknown version")
        ))
    };
    let versions: Vec<String> = programs.iter().map(version).collect::<Result<_>>()?;
    Ok(versions.join(", "))
}

/// Runs a program to its end, and returns its standard output.
pub(super) fn output(program: &str, arguments: &[&str]) -> Result<String> {
    let output = Command::new(program).args(arguments).output();
    let output = output.with_context(|| format!("{program} does not start; make installs it"))?;
    ensure!(
        output.status.success(),
        "{program} {}: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the command for a daemon that finds and creates sockets in `directory`.
fn ovn_daemon(program: &str, directory: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .env("OVN_RUNDIR", directory)
        .env("OVS_RUNDIR", directory);
    command.args(["-vconsole:warn", "-vsyslog:off"]);
    command
}

const PATIENCE: Duration = Duration::from_secs(120);
