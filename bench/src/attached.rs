//! The cost of a starting pod on its node: the CNI plugin, called as a container runtime does,
//! while earlier pods keep running.
//!
//! The processor time includes the time that the kernel needs to create devices. It does not
//! include waiting.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use weft_cni::netns::Netns;
use weft_schema::nb::LogicalSwitch;
use weft_schema::{RowId, Table as _};

use crate::controller::{Controller, add_port, port};
use crate::process::cpu_of_ended_children;
use crate::report::{Report, milliseconds};

/// Attaches containers one by one, each to an existing port, then detaches them.
pub(crate) async fn measure(
    weft: &Path,
    plugin: &Path,
    rounds: u32,
    report: &mut Report,
) -> Result<()> {
    report.title("one added pod, on one node: weft-cni")?;
    let bytes = std::fs::metadata(plugin)
        .with_context(|| format!("{} does not exist: run make plugin", plugin.display()))?;
    report.line("size of the program", format_args!("{} bytes", bytes.len()))?;
    let mut controller = Controller::new(weft, 1)?;
    controller.start()?;
    controller.watch().await?;
    let nb = controller.northbound()?;
    let switch = LogicalSwitch {
        uuid: RowId::<LogicalSwitch>::derived("ls").uuid(),
        name: "ls".to_owned(),
        ..LogicalSwitch::default()
    };
    nb.transact(vec![switch.insert()]).await?;
    for round in 0..rounds {
        let [high, low] = u16::try_from(round + 2)?.to_be_bytes();
        let addresses = format!("0a:58:0a:00:{high:02x}:{low:02x} 10.0.{high}.{low}");
        nb.transact(add_port(switch.uuid, &port(&name(round), addresses)))
            .await?;
    }
    let node = &controller.nodes[0];
    tokio::task::block_in_place(|| {
        node.await_column("Interface", "weft-tunnel", "ofport=65000");
        let namespaces = Namespaces::new()?;
        let runtime = Runtime {
            plugin,
            ovsdb: node.ovsdb(),
            node: namespaces.create("node")?,
            namespaces: &namespaces,
        };
        for command in ["ADD", "DEL"] {
            let before = cpu_of_ended_children()?;
            let mut times = Vec::new();
            for round in 0..rounds {
                let begin = Instant::now();
                runtime.call(command, &name(round))?;
                times.push(begin.elapsed());
            }
            let cpu = cpu_of_ended_children()?.saturating_sub(before);
            report.line(
                &format!("{command}, processor time, mean"),
                milliseconds(cpu / rounds),
            )?;
            report.times(command, times)?;
        }
        Ok(())
    })
}

fn name(round: u32) -> String {
    format!("pod-{round}")
}

struct Runtime<'a> {
    plugin: &'a Path,
    ovsdb: PathBuf,
    node: Netns,
    namespaces: &'a Namespaces,
}

impl Runtime<'_> {
    fn call(&self, command: &str, container: &str) -> Result<()> {
        let netns = match command {
            "ADD" => self.namespaces.create(container)?.path().to_owned(),
            _ => self.namespaces.path(container),
        };
        let mut program = Command::new(self.plugin);
        program
            .env("CNI_COMMAND", command)
            .env("CNI_CONTAINERID", container)
            .env("CNI_IFNAME", "eth0")
            .env("CNI_NETNS", netns)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut input = String::new();
        let (ovsdb, log) = (self.ovsdb.display(), self.ovsdb.with_file_name("cni.log"));
        write!(
            input,
            r#"{{"cniVersion":"1.1.0","name":"weft","type":"weft-cni","ovsdb":"{ovsdb}","logFile":"{}"}}"#,
            log.display()
        )?;
        let output = self.node.run(|| {
            let mut child = program.spawn()?;
            if let Some(mut stdin) = child.stdin.take() {
                stdin.write_all(input.as_bytes())?;
            }
            child.wait_with_output()
        })??;
        let answer = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success(), "{command} {container}: {answer}");
        Ok(())
    }
}

/// A directory of network namespaces, which are removed when this value is dropped.
struct Namespaces(tempfile::TempDir);

impl Namespaces {
    fn new() -> Result<Namespaces> {
        let directory = tempfile::Builder::new()
            .prefix("weft-bench-netns-")
            .tempdir()?;
        Ok(Namespaces(directory))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn create(&self, name: &str) -> Result<Netns> {
        Netns::create(self.path(name)).context("network namespaces need root: run this with sudo")
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        for entry in std::fs::read_dir(self.0.path())
            .into_iter()
            .flatten()
            .flatten()
        {
            let _unmounted = Netns::remove(&entry.path());
        }
    }
}
