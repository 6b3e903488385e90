//! A process with a log file, which ends when its value is dropped.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

pub(crate) struct Child {
    pub(crate) name: String,
    process: std::process::Child,
    log: PathBuf,
}

impl Child {
    pub(crate) fn start(name: &str, command: &mut Command, log: &Path) -> Result<Child> {
        let file = File::create(log).with_context(|| log.display().to_string())?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?);
        let process = command.stderr(file).spawn();
        Ok(Child {
            name: name.to_owned(),
            process: process.with_context(|| format!("{name} does not start"))?,
            log: log.to_owned(),
        })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Asks the process to end, as a kubelet does.
    pub(crate) fn terminate(&self) -> Result<()> {
        let pid = Pid::from_raw(self.pid().try_into()?);
        Ok(kill(pid, Signal::SIGTERM)?)
    }

    pub(crate) fn has_ended(&mut self) -> Result<bool> {
        Ok(self.process.try_wait()?.is_some())
    }

    /// Fails with the last line of the log if the process has ended.
    pub(crate) fn check(&mut self) -> Result<()> {
        if let Some(status) = self.process.try_wait()? {
            let log = fs::read_to_string(&self.log).unwrap_or_default();
            let last = log.lines().last().unwrap_or("its log is empty");
            bail!("{} has ended ({status}): {last}", self.name);
        }
        Ok(())
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _gone_already = self.process.kill();
        let _reaped = self.process.wait();
    }
}
