//! The processes of `weft run --kubernetes`: start, stop, their use of the machine, their logs.
//!
//! Must not: ask weft about its costs. These figures come from `/proc`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::sleep;

use crate::child::Child;
use crate::process;

pub(crate) struct Replicas {
    weft: PathBuf,
    kubeconfig: PathBuf,
    directory: PathBuf,
    log_directory: PathBuf,
    running: RefCell<Vec<Child>>,
    /// The logs of all processes so far.
    logs: RefCell<Vec<PathBuf>>,
}

/// Memory of the largest replica, in MiB.
#[derive(Clone, Copy, Default)]
pub(crate) struct Memory {
    pub(crate) resident: u64,
    /// The most that a running replica has had since its start.
    pub(crate) peak: u64,
}

impl Replicas {
    pub(crate) fn new(weft: &Path, kubeconfig: &Path, directory: &Path, logs: &Path) -> Replicas {
        Replicas {
            weft: weft.to_owned(),
            kubeconfig: kubeconfig.to_owned(),
            directory: directory.to_owned(),
            log_directory: logs.to_owned(),
            running: RefCell::default(),
            logs: RefCell::default(),
        }
    }

    /// Starts this many replicas. None may be running.
    pub(crate) fn start(&self, count: usize) -> Result<()> {
        for name in &NAMES[..count] {
            let directory = self.directory.join(name);
            fs::create_dir_all(&directory)?;
            let mut command = Command::new(&self.weft);
            command
                .args(["run", "--kubernetes", "--replica", name, "--certificates"])
                .arg(&directory)
                .arg(format!("--nb-listen=punix:{}/nb.sock", directory.display()))
                .env("KUBECONFIG", &self.kubeconfig);
            let mut logs = self.logs.borrow_mut();
            let log = format!("{:02}-{name}.log", logs.len());
            let log = self.log_directory.join(log);
            let child = Child::start(name, &mut command, &log)?;
            self.running.borrow_mut().push(child);
            logs.push(log);
        }
        Ok(())
    }

    /// Stops all replicas in order, so that they release their Leases.
    pub(crate) async fn stop(&self) -> Result<()> {
        let stopping = self.running.take();
        stopping.iter().try_for_each(Child::terminate)?;
        for mut child in stopping {
            while !child.has_ended()? {
                sleep(Duration::from_millis(20)).await;
            }
        }
        Ok(())
    }

    /// Kills a replica, which leaves its Leases to expire.
    pub(crate) fn kill(&self, name: &str) -> Result<()> {
        let before = self.count();
        self.running.borrow_mut().retain(|it| it.name != name);
        ensure!(self.count() < before, "no replica has the name {name:?}");
        Ok(())
    }

    /// Runs a command of weft against the first replica, and returns what it prints.
    pub(crate) async fn ask(&self, words: &[&str]) -> Result<String> {
        let socket = self.directory.join(NAMES[0]).join("status.sock");
        let mut command = tokio::process::Command::new(&self.weft);
        command.args(words).env("WEFT_SOCKET", socket);
        let output = command.kill_on_drop(true).output().await?;
        Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
    }

    pub(crate) fn count(&self) -> usize {
        self.running.borrow().len()
    }

    /// Fails if a replica has ended by itself.
    pub(crate) fn check(&self) -> Result<()> {
        let mut running = self.running.borrow_mut();
        running.iter_mut().try_for_each(Child::check)
    }

    /// Returns the processor time of the running replicas together, since their start.
    pub(crate) fn processor_time(&self) -> Result<Duration> {
        let pids: Vec<u32> = self.running.borrow().iter().map(Child::pid).collect();
        process::cpu_of_all(&pids)
    }

    pub(crate) fn memory(&self) -> Result<Memory> {
        let mut largest = Memory::default();
        for child in self.running.borrow_mut().iter_mut() {
            let memory = process::memory_kib(child.pid());
            // A process that has just ended has no memory, and its end is the better message.
            child.check()?;
            let (resident, peak) = memory?;
            largest.resident = largest.resident.max(resident >> 10);
            largest.peak = largest.peak.max(peak >> 10);
        }
        Ok(largest)
    }

    /// Returns the most frequent warnings and errors of all logs, each with its count.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut found: BTreeMap<String, (usize, String)> = BTreeMap::new();
        let logs = self.logs.borrow();
        // The first process allocates addresses, and finds no node to connect to.
        let files = logs.iter().skip(usize::from(logs.len() > 1));
        let files = files.filter_map(|log| File::open(log).ok());
        for line in files.flat_map(|file| BufReader::new(file).lines().map_while(Result::ok)) {
            let level = line.find(" WARN ").or_else(|| line.find(" ERROR "));
            // Simulated nodes need no set-up, so the cluster has no template for its Jobs.
            let Some(at) = level.filter(|_| !line.contains("weft-setup")) else {
                continue;
            };
            let text: String = line[at + 1..].chars().take(240).collect();
            let kind = text.chars().filter(|it| it.is_alphabetic()).take(80);
            found.entry(kind.collect()).or_insert((0, text)).0 += 1;
        }
        let mut found: Vec<_> = found.into_values().collect();
        found.sort();
        let frequent = found.iter().rev().take(WARNINGS_MAX);
        let line = |(count, text): &(usize, String)| format!("logged {count} times: {text}");
        frequent.map(line).collect()
    }
}

pub(crate) const NAMES: [&str; 3] = ["weft-a", "weft-b", "weft-c"];
const WARNINGS_MAX: usize = 6;
