//! The namespaces that contain a cluster: one for its network, and one for its processes.
//!
//! One process, the holder, owns both. When it ends, the kernel ends every process inside, and the
//! network goes with them. So deletion is one signal, and nothing can be left behind.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use anyhow::{Context as _, Result, ensure};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::cache::renew;
use crate::is_kept;
use crate::program::{eventually, run, shell};

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Sandbox {
    /// Folder for the files of the cluster, and working directory of all its processes.
    folder: PathBuf,
    holder: i32,
}

impl Sandbox {
    /// Returns the running sandbox of this folder.
    pub(super) fn find(folder: &Path) -> Option<Sandbox> {
        let holder = fs::read_to_string(folder.join(HOLDER)).ok()?.parse().ok()?;
        // The ID may belong to another process by now.
        let name = fs::read_to_string(format!("/proc/{holder}/comm")).ok()?;
        let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        let sandbox = Sandbox {
            folder: folder.to_owned(),
            holder,
        };
        let is_holder =
            name == "unshare\n" && identity(&sandbox.folder_of_holder()) == identity(folder);
        is_holder.then_some(sandbox)
    }

    /// Creates a sandbox with an empty folder. Unless it is kept, it ends with the calling thread.
    pub(super) fn create(folder: &Path) -> Result<Sandbox> {
        renew(folder)?;
        fs::create_dir(folder.join("logs"))?;
        let signal = if is_kept() { "clear" } else { "KILL" };
        let mut holder = Command::new("setpriv");
        holder.args(["--pdeathsig", signal]);
        holder.args("unshare --net --pid --fork --kill-child sh -c".split(' '));
        // The first process inherits all others. With SIGCHLD ignored, they leave no zombies.
        holder.arg("echo; exec env --ignore-signal=CHLD sleep infinity");
        holder.current_dir(folder).process_group(0);
        holder.stdin(Stdio::null()).stdout(Stdio::piped());
        let mut holder = holder.stderr(Stdio::null()).spawn().context("setpriv")?;
        let mut output = holder.stdout.take().context("a program without output")?;
        let sandbox = Sandbox {
            folder: folder.to_owned(),
            holder: holder.id().try_into()?,
        };
        std::thread::spawn(move || holder.wait());
        let started = output.read_exact(&mut [0]);
        started.context("unshare could not create namespaces: run this as root")?;
        fs::write(folder.join(HOLDER), sandbox.holder.to_string())?;
        let holder = sandbox.holder;
        let inside =
            format!("--net=/proc/{holder}/ns/net --pid=/proc/{holder}/ns/pid_for_children");
        sandbox.write_script("inside", &format!("exec nsenter {inside} \"$@\""))?;
        sandbox.write_script("delete", &format!("exec kill -KILL {holder}"))?;
        Ok(sandbox)
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the folder with a log for each daemon.
    pub(super) fn logs(&self) -> PathBuf {
        self.folder.join("logs")
    }

    /// Returns a path of the folder that exists only while the holder runs.
    fn folder_of_holder(&self) -> PathBuf {
        format!("/proc/{}/cwd", self.holder).into()
    }

    /// Returns the ID of a process in its network namespace.
    pub(super) fn holder(&self) -> i32 {
        self.holder
    }

    /// Writes a shell script into the folder. It runs there, and only while the sandbox exists.
    pub(super) fn write_script(&self, name: &str, text: &str) -> Result<()> {
        let (file, folder) = (self.folder.join(name), self.folder_of_holder());
        let check = format!("[ . -ef {} ] || {{ {GONE}; }}", folder.display());
        let script = format!("#!/bin/sh\ncd \"$(dirname \"$0\")\"\n{check}\n{text}\n");
        fs::write(&file, script)?;
        Ok(fs::set_permissions(
            file,
            fs::Permissions::from_mode(0o755),
        )?)
    }

    /// Moves the calling thread into its network.
    pub(super) fn enter(&self) -> Result<()> {
        let own = File::open("/proc/thread-self/ns/net")?;
        let _ = HOME.set(own);
        let network = File::open(format!("/proc/{}/ns/net", self.holder))?;
        Ok(setns(network, CloneFlags::CLONE_NEWNET)?)
    }

    /// Returns a command that runs a bash script inside.
    pub(super) fn shell(&self, script: &str) -> Command {
        let mut shell = shell(&self.folder, "exec ./inside bash -euo pipefail -c \"$@\"");
        shell.args([script, "bash"]);
        shell
    }

    /// Starts a program inside, which runs as long as the sandbox. `name` names its log.
    pub(super) fn start_daemon(
        &self,
        name: &str,
        words: impl IntoIterator<Item = impl AsRef<OsStr>>,
    ) -> Result<()> {
        let start = format!("setsid --fork \"$@\" >>logs/{name}.log 2>&1 </dev/null");
        run(self.shell(&start).args(words)).map(drop)
    }

    /// Returns the end of a daemon's log, for an error message.
    pub(super) fn last_words(&self, name: &str) -> String {
        let log = fs::read(self.logs().join(format!("{name}.log"))).unwrap_or_default();
        let end = String::from_utf8_lossy(&log[log.len().saturating_sub(3000)..]);
        format!("the log of {name} ends with:\n{end}")
    }

    /// Ends all processes, and removes the folder.
    pub(super) fn delete(&self) -> Result<()> {
        kill(Pid::from_raw(self.holder), Signal::SIGKILL)?;
        eventually(|| {
            ensure!(Sandbox::find(&self.folder).is_none(), "it still runs");
            // Fails if a process that is about to end has created another file.
            Ok(fs::remove_dir_all(&self.folder)?)
        })
    }
}

/// Moves the calling thread back to this machine's network, if it has entered a sandbox.
pub(super) fn leave() -> Result<()> {
    if let Some(home) = HOME.get() {
        setns(home, CloneFlags::CLONE_NEWNET)?;
    }
    Ok(())
}

/// This machine's network namespace.
static HOME: OnceLock<File> = OnceLock::new();
/// File with the process ID of the holder.
const HOLDER: &str = "holder";
const GONE: &str = "echo 'the cluster no longer exists' >&2; exit 1";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sandbox_has_no_link_and_ends_with_its_thread() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("cluster");
        // The daemon holds this lock while it runs.
        let is_running = || {
            let lock = File::open(folder.join("lock"))?;
            anyhow::Ok(lock.try_lock().is_err())
        };
        let start = || {
            let sandbox = Sandbox::create(&folder).unwrap();
            let links = run(&mut sandbox.shell("ip -o link show up")).unwrap();
            assert_eq!(links, "");
            let daemon = ["flock", "lock", "sleep", "infinity"];
            sandbox.start_daemon("daemon", daemon).unwrap();
            eventually(|| is_running()?.then_some(()).context("no daemon")).unwrap();
            assert!(Sandbox::find(&folder).is_some());
        };
        std::thread::scope(|scope| scope.spawn(start).join().unwrap());
        eventually(|| (!is_running()?).then_some(()).context("it runs")).unwrap();
        assert!(Sandbox::find(&folder).is_none());
    }
}
