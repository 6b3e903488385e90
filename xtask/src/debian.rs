//! A temporary installation of Debian below `target`, for programs that are newer than this
//! machine's.
//!
//! A command runs in a mount namespace in which `/usr` and `/etc` are those of the installation.
//! All other paths keep their meaning, so the command can read and write the user's files.
//!
//! Must not: change the packages or the mounts of this machine, or stay behind after Ctrl-C.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use nix::sys::{
    signal::{SigSet, Signal},
    signalfd::{SfdFlags, SignalFd},
};

use crate::{cargo, process::run};

/// Runs a command as root, with the Open vSwitch and OVN of a suite.
pub(crate) fn with_ovn(repository: &Path, suite: Option<&str>, command: &[OsString]) -> Result<()> {
    let system = System::install(
        repository,
        suite,
        "iproute2,openvswitch-switch,ovn-central,ovn-host",
    )?;
    let status = system.command().args(command).status()?;
    ensure!(status.success(), "the command ended with {status}");
    Ok(())
}

/// An installation of Debian in a folder, which is removed on drop.
pub(crate) struct System<'a> {
    repository: &'a Path,
    /// Ctrl-C is blocked while this value exists. It ends the running command, and then this
    /// process returns from its functions and removes the folder.
    interrupts: SignalFd,
}

impl<'a> System<'a> {
    /// Installs packages, separated by commas. Without a `suite`, uses the newest one that works.
    pub(crate) fn install(
        repository: &'a Path,
        suite: Option<&str>,
        packages: &str,
    ) -> Result<Self> {
        let interrupt = SigSet::from(Signal::SIGINT);
        let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
        let system = System {
            repository,
            interrupts: SignalFd::with_flags(&interrupt, flags)?,
        };
        interrupt.thread_block()?;
        if suite.is_none() {
            // Packages of these suites are often broken for a few days.
            for suite in ["sid", "testing"] {
                let Err(error) = system.bootstrap(suite, packages) else {
                    return Ok(system);
                };
                ensure!(system.interrupts.read_signal()?.is_none(), "interrupted");
                eprintln!(
                    "warning: Debian {suite} cannot be installed, so an older suite is used: {error:#}"
                );
            }
        }
        system.bootstrap(suite.unwrap_or("stable"), packages)?;
        Ok(system)
    }

    /// The root of the installation. If a killed process has left one behind, it is replaced.
    pub(crate) fn folder(&self) -> PathBuf {
        cargo::target(self.repository).join("newest")
    }

    /// A command that runs its arguments as root, with the programs of the installation.
    pub(crate) fn command(&self) -> Command {
        let mut command = self.as_root();
        command.args(["unshare", "--mount", "sh", "-euc", ENTER, "sh"]);
        command
            .arg(self.folder())
            .arg(self.repository)
            .arg(cargo::target(self.repository));
        command
    }

    fn bootstrap(&self, suite: &str, packages: &str) -> Result<()> {
        self.remove()?;
        let mut install = self.as_root();
        // After Ctrl-C, mmdebstrap leaves its mounts in the folder. They end with this namespace.
        install.args(["unshare", "--mount"]);
        install.args(["mmdebstrap", "--variant=apt", "--include", packages, suite]);
        // The system is temporary, so dpkg need not wait for the disk.
        install.arg("--dpkgopt=force-unsafe-io");
        run(install.arg(self.folder()).arg(weft_lab::DEBIAN_MIRROR))
    }

    fn remove(&self) -> Result<()> {
        if !self.folder().exists() {
            return Ok(());
        }
        let mut remove = self.as_root();
        run(remove
            .args(["rm", "-rf", "--one-file-system"])
            .arg(self.folder()))
    }

    fn as_root(&self) -> Command {
        let mut command = Command::new("env");
        // A child would inherit the blocked signal.
        command.arg("--default-signal=INT");
        command.arg(self.repository.join("xtask/as-root.sh"));
        command
    }
}

impl Drop for System<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            eprintln!("warning: {error:#}");
        }
        // A pending Ctrl-C ends the process here.
        let _ = SigSet::from(Signal::SIGINT).thread_unblock();
    }
}

/// The first mounts keep a repository visible that lies below `/usr`.
const ENTER: &str = r#"
system=$1 repository=$2 target=$3; shift 3
for folder in "$repository" "$target"; do
    case $folder in /usr/*) mkdir -p "$system$folder"; mount --bind "$folder" "$system$folder";; esac
done
mount --bind "$system/etc" /etc; mount --rbind "$system/usr" /usr
export PATH=/usr/sbin:/usr/bin; exec "$@""#;
