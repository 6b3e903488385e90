//! File systems of a sandbox: `/proc`, `/sys` and an empty `/run` in memory. All other files are
//! the caller's.
//!
//! The program may lie below `/run`, for example in a clone in `/run/user/0`. The folder directly
//! below `/run` that holds the program or the current directory stays visible, so that paths keep
//! their meaning.
//!
//! Must not: show the runtime files of the caller's Open vSwitch.

use std::{
    env, fs,
    fs::File,
    os::fd::AsRawFd,
    path::{Component, Path, PathBuf},
};

use anyhow::Context;
use nix::mount::{MsFlags, mount};

/// Mounts the sandbox's own file systems. The mounts are private to it. `/var/run` is `/run`, as on
/// other systems.
pub(super) fn replace() -> anyhow::Result<()> {
    let none = None::<&str>;
    let directory = env::current_dir();
    // Open these folders first: once `/run` is covered, no path leads to them.
    let kept = kept().into_iter().map(|path| {
        let file = File::open(&path).with_context(|| path.display().to_string())?;
        Ok((path, file))
    });
    let kept = kept.collect::<anyhow::Result<Vec<_>>>()?;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)
        .context("make the mounts private")?;
    mount(
        Some("proc"),
        "/proc",
        Some("proc"),
        MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC,
        none,
    )
    .context("mount /proc")?;
    // /sys shows the network namespace in which it was mounted. Nothing needs it here, so a
    // container that forbids this mount still works.
    let _ = mount(
        Some("sysfs"),
        "/sys",
        Some("sysfs"),
        MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC,
        none,
    );
    mount(
        Some("tmpfs"),
        "/run",
        Some("tmpfs"),
        MsFlags::MS_NOSUID | MsFlags::MS_NODEV,
        Some("mode=0755"),
    )
    .context("mount /run")?;
    for (path, file) in &kept {
        fs::create_dir_all(path)?;
        let source = format!("/proc/self/fd/{}", file.as_raw_fd());
        let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
        mount(Some(source.as_str()), path, none, flags, none)
            .with_context(|| format!("mount {} again", path.display()))?;
    }
    if !kept.is_empty()
        && let Ok(directory) = directory
    {
        env::set_current_dir(directory)?;
    }
    if fs::canonicalize("/var/run").is_ok_and(|path| path.as_os_str() != "/run") {
        let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
        mount(Some("/run"), "/var/run", none, flags, none).context("mount /var/run")?;
    }
    fs::create_dir_all("/run/netns")?;
    Ok(())
}

/// Returns the private directory of a sandbox that hides this path, if one does.
#[must_use]
pub fn hidden_by(path: &Path) -> Option<&'static str> {
    let path = path.canonicalize().ok()?;
    if kept().iter().any(|kept| path.starts_with(kept)) {
        return None;
    }
    OWN.into_iter().find(|own| path.starts_with(own))
}

/// Folders directly below `/run` that hold the program or the current directory.
fn kept() -> Vec<PathBuf> {
    let used = [env::current_exe(), env::current_dir()];
    let used = used
        .into_iter()
        .filter_map(|path| path.ok()?.canonicalize().ok());
    let mut kept: Vec<PathBuf> = used.filter_map(|path| folder_below_run(&path)).collect();
    kept.sort_unstable();
    kept.dedup();
    kept
}

/// Returns the folder directly below `/run` that a path lies in.
fn folder_below_run(path: &Path) -> Option<PathBuf> {
    let Component::Normal(name) = path.strip_prefix("/run").ok()?.components().next()? else {
        return None;
    };
    let folder = Path::new("/run").join(name);
    (folder.is_dir() && !RUNTIME.iter().any(|runtime| name == *runtime)).then_some(folder)
}

/// Directories that the sandbox replaces.
const OWN: [&str; 4] = ["/run", "/var/run", "/proc", "/sys"];
/// Folders below `/run` that the sandbox always has for itself.
const RUNTIME: [&str; 2] = ["netns", "openvswitch"];
