//! The inside of the virtual machine: this program runs there as the first process.
//!
//! 1. It loads kernel modules, and mounts the host's files as `/`, with an overlay in memory.
//! 2. It runs the commands one after the other. Their output goes to the second serial line.
//! 3. It writes the exit status to that line, and powers the machine off.

use std::{
    env,
    ffi::OsString,
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::fd::AsRawFd,
    os::unix::ffi::{OsStrExt, OsStringExt},
    os::unix::fs::symlink,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::{self, Command, ExitStatus, Stdio},
};

use anyhow::{Context, Result, ensure};
use nix::{
    kmod::{ModuleInitFlags, finit_module},
    mount::{MsFlags, mount},
    sys::{
        reboot::{RebootMode, reboot},
        wait::{WaitStatus, wait},
    },
    unistd::{Pid, chdir, chroot},
};

/// The guest's task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Job {
    /// Folder of the kernel's modules, as a path on the host. `None` for User-Mode Linux, which
    /// has everything built in.
    pub modules: Option<PathBuf>,
    /// Working directory of the commands.
    pub folder: PathBuf,
    /// Folders that the commands need at these paths. The guest mounts other file systems over
    /// `/tmp`, `/run` and others, and then makes needed folders there visible again.
    pub needed: Vec<PathBuf>,
    /// Programs with their arguments.
    pub commands: Vec<Vec<OsString>>,
}

impl Job {
    /// Encodes the job as words. A zero byte ends a word, because no path or argument contains one.
    /// An empty word ends a list.
    pub(super) fn to_bytes(&self) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut word = |word: &[u8]| bytes.extend(word.iter().copied().chain([0]));
        let modules = self.modules.clone().unwrap_or_default();
        word(modules.as_os_str().as_bytes());
        word(self.folder.as_os_str().as_bytes());
        for path in &self.needed {
            word(path.as_os_str().as_bytes());
        }
        word(b"");
        for command in &self.commands {
            for argument in command {
                ensure!(
                    !argument.is_empty(),
                    "a command in the machine cannot have an empty argument: {command:?}"
                );
                word(argument.as_bytes());
            }
            word(b"");
        }
        Ok(bytes)
    }

    fn from_bytes(bytes: &[u8]) -> Result<Job> {
        let mut words = bytes
            .strip_suffix(&[0])
            .unwrap_or(bytes)
            .split(|byte| *byte == 0);
        let mut word = || words.next().context("the job ends early");
        let (modules, folder) = (word()?, word()?);
        let mut needed = Vec::new();
        while let path = word()?
            && !path.is_empty()
        {
            needed.push(path);
        }
        let mut commands = Vec::new();
        let mut command = Vec::new();
        for word in words {
            if word.is_empty() {
                commands.push(std::mem::take(&mut command));
            } else {
                command.push(OsString::from_vec(word.to_vec()));
            }
        }
        let path = |bytes: &[u8]| PathBuf::from(OsString::from_vec(bytes.to_vec()));
        Ok(Job {
            modules: (!modules.is_empty()).then(|| path(modules)),
            folder: path(folder),
            needed: needed.into_iter().map(path).collect(),
            commands,
        })
    }
}

/// Runs the job and never returns if this is the first process of a virtual machine. Returns at
/// once in any other process.
pub(crate) fn run_if_first_process() {
    if process::id() != 1 || !Path::new(JOB).exists() {
        return;
    }
    if let Err(error) = run() {
        // Only the console is sure to exist. Without an exit status, the host reports a failure.
        eprintln!("the virtual machine's first process: {error:#}");
    }
    let Err(error) = reboot(RebootMode::RB_POWER_OFF);
    eprintln!("cannot power the machine off: {error}");
}

fn run() -> Result<()> {
    let job = Job::from_bytes(&fs::read(JOB)?).context(JOB)?;
    for module in sorted_files(Path::new(MODULES_FOLDER))? {
        let parameters = Default::default();
        finit_module(File::open(&module)?, parameters, ModuleInitFlags::empty())
            .with_context(|| format!("load module {}", module.display()))?;
    }
    mount_root(&job).context("mount the root")?;
    mount_rest(&job)?;
    let mut line = OpenOptions::new()
        .write(true)
        .open(COMMANDS_LINE)
        .context(COMMANDS_LINE)?;
    writeln!(line, "{READY}")?;
    let loopback = ["ip", "link", "set", "lo", "up"].map(OsString::from);
    run_command(&job, &loopback, &line)?;
    let mut outcome = 0;
    for command in &job.commands {
        let status = run_command(&job, command, &line)?;
        if !status.success() {
            writeln!(line, "{}: {status}", command[0].display())?;
            let signal = status.signal().map(|signal| signal.saturating_add(128));
            let code = status
                .code()
                .or(signal)
                .and_then(|code| u8::try_from(code).ok());
            outcome = if outcome == 0 {
                code.unwrap_or(1)
            } else {
                outcome
            };
        }
    }
    writeln!(line, "{STATUS}{outcome}")?;
    nix::sys::termios::tcdrain(&line)?;
    Ok(())
}

/// Mounts the host's files read-only, with an overlay in memory for writes.
fn mount_root(job: &Job) -> Result<()> {
    let none = None::<&str>;
    let (kind, options) = match job.modules {
        Some(_) => (
            "9p",
            Some("trans=virtio,version=9p2000.L,cache=loose,msize=512000"),
        ),
        None => ("hostfs", None),
    };
    mount(
        Some(ROOT_TAG),
        LOWER,
        Some(kind),
        MsFlags::MS_RDONLY,
        options,
    )
    .context("mount the host's files")?;
    mount(Some("tmpfs"), UPPER, Some("tmpfs"), MsFlags::empty(), none)?;
    for folder in ["/upper/files", "/upper/work"] {
        fs::create_dir(folder)?;
    }
    let layers = format!("lowerdir={LOWER},upperdir=/upper/files,workdir=/upper/work");
    mount(
        Some("overlay"),
        ROOT,
        Some("overlay"),
        MsFlags::empty(),
        Some(layers.as_str()),
    )
    .context("mount the overlay")?;
    chdir(ROOT)?;
    mount(Some("."), "/", none, MsFlags::MS_MOVE, none)?;
    chroot(".")?;
    chdir("/")?;
    Ok(())
}

fn mount_rest(job: &Job) -> Result<()> {
    // Open these folders first: once other file systems are mounted over them, no path leads to
    // them.
    let hidden = job
        .needed
        .iter()
        .filter_map(|path| Hidden::open(path).transpose());
    let hidden = hidden.collect::<Result<Vec<Hidden>>>()?;
    for &(kind, at) in FILE_SYSTEMS {
        fs::create_dir_all(at)?;
        mount(Some(kind), at, Some(kind), MsFlags::empty(), None::<&str>)
            .with_context(|| format!("mount {at}"))?;
    }
    for hidden in &hidden {
        hidden.restore()?;
    }
    // udev creates these on a real machine.
    for (name, target) in [
        ("fd", ""),
        ("stdin", "/0"),
        ("stdout", "/1"),
        ("stderr", "/2"),
    ] {
        symlink(format!("/proc/self/fd{target}"), format!("/dev/{name}"))?;
    }
    job.modules.as_deref().map_or(Ok(()), mount_modules)
}

fn mount_modules(folder: &Path) -> Result<()> {
    // The kernel loads further modules itself, with modprobe, which looks here.
    let release = folder.file_name().context("modules have a release")?;
    let modules = Path::new("/lib/modules").join(release);
    fs::create_dir_all(&modules)?;
    mount(
        Some(folder),
        &modules,
        None::<&str>,
        MsFlags::MS_BIND,
        None::<&str>,
    )
    .context("mount the kernel's modules")
}

/// A folder of the host that one of [`FILE_SYSTEMS`] will cover.
struct Hidden {
    path: PathBuf,
    folder: File,
}

impl Hidden {
    /// Returns `None` if the folder stays visible.
    fn open(path: &Path) -> Result<Option<Hidden>> {
        // A path through a symbolic link works again once the link's target does.
        let path = path
            .canonicalize()
            .with_context(|| path.display().to_string())?;
        if !is_hidden(&path) {
            return Ok(None);
        }
        let folder = File::open(&path).with_context(|| path.display().to_string())?;
        Ok(Some(Hidden { path, folder }))
    }

    /// Mounts the folder at its path again.
    fn restore(&self) -> Result<()> {
        fs::create_dir_all(&self.path).with_context(|| self.path.display().to_string())?;
        let source = format!("/proc/self/fd/{}", self.folder.as_raw_fd());
        let none = None::<&str>;
        mount(
            Some(source.as_str()),
            &self.path,
            none,
            MsFlags::MS_BIND,
            none,
        )
        .with_context(|| format!("mount {} again", self.path.display()))
    }
}

/// Returns whether one of [`FILE_SYSTEMS`] covers the path.
fn is_hidden(path: &Path) -> bool {
    FILE_SYSTEMS.iter().any(|(_, at)| path.starts_with(at))
}

/// Runs a program to its end. Also reaps other processes that end meanwhile, because orphans become
/// children of the first process.
fn run_command(job: &Job, command: &[OsString], line: &File) -> Result<ExitStatus> {
    // A pipe, because programs would take the serial line for a terminal.
    let (mut reader, writer) = io::pipe()?;
    let mut started = Command::new(&command[0]);
    started
        .args(&command[1..])
        .current_dir(&job.folder)
        .env_clear()
        .env(
            "PATH",
            "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
        )
        .env("HOME", "/root")
        .env("LANG", "C.UTF-8")
        .env("RUST_BACKTRACE", "1")
        .envs(env::var(TIME_SCALE).map(|scale| (TIME_SCALE, scale)))
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    let child = started
        .spawn()
        .with_context(|| format!("start {}", command[0].display()))?;
    // `started` holds the writing end of the pipe. Reading ends only after all writing ends are
    // closed.
    drop(started);
    let mut copy_to = line.try_clone()?;
    let copying = std::thread::Builder::new()
        .name("output".to_owned())
        .spawn(move || io::copy(&mut reader, &mut copy_to))?;
    let child = Pid::from_raw(i32::try_from(child.id())?);
    let status = loop {
        match wait()? {
            WaitStatus::Exited(pid, code) if pid == child => break ExitStatus::from_raw(code << 8),
            WaitStatus::Signaled(pid, signal, _) if pid == child => {
                break ExitStatus::from_raw(signal as i32);
            }
            _ => {}
        }
    };
    let _ = copying.join();
    Ok(status)
}

fn sorted_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).with_context(|| folder.display().to_string())?;
    let mut files = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<Vec<_>>>()?;
    files.sort();
    Ok(files)
}

/// Modules that read the host's files, and tun, which the kernel does not load on demand.
pub(super) const MODULES: &[&str] = &["virtio_pci", "9pnet_virtio", "9p", "overlay", "tun"];
/// The module that kube-proxy's rules need beside a bridge. It is not loaded on demand either.
pub(super) const BRIDGE_FILTER: &str = "br_netfilter";
/// Folder of the modules in the initramfs.
pub(super) const MODULES_FOLDER: &str = "/modules";
/// Path of the job in the initramfs.
pub(super) const JOB: &str = "/job";
/// Mount points in the initramfs.
pub(super) const MOUNTS: &[&str] = &[LOWER, UPPER, ROOT, "/dev"];
/// Types and mount points of the guest's own file systems, in the order of mounting.
const FILE_SYSTEMS: &[(&str, &str)] = &[
    ("proc", "/proc"),
    ("sysfs", "/sys"),
    ("devtmpfs", "/dev"),
    ("tmpfs", "/run"),
    ("tmpfs", "/tmp"),
    ("tmpfs", "/dev/shm"),
    ("devpts", "/dev/pts"),
];
/// Tag of the 9p device with the host's files.
pub(super) const ROOT_TAG: &str = "root";
/// The guest's first line of output.
pub(super) const READY: &str = "weft-vm-ready";
/// Environment variable with the factor by which tests extend their timeouts.
pub(super) const TIME_SCALE: &str = "WEFT_TIME_SCALE";
/// Start of the guest's last line of output.
pub(super) const STATUS: &str = "weft-vm-exit-status: ";
const LOWER: &str = "/lower";
const UPPER: &str = "/upper";
const ROOT: &str = "/root";
const COMMANDS_LINE: &str = "/dev/ttyS1";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_decoded_as_it_was_encoded() {
        let words = |words: &[&str]| words.iter().map(OsString::from).collect::<Vec<_>>();
        for commands in [
            vec![],
            vec![words(&["true"])],
            vec![
                words(&["/bin/echo", "two words", "ü"]),
                words(&["ls", "-l"]),
            ],
        ] {
            let job = Job {
                modules: (commands.len() != 1).then(|| "/somewhere/lib/modules/6.1".into()),
                folder: "/a folder".into(),
                needed: vec!["/a folder".into(), "/tmp/target".into()],
                commands,
            };
            assert_eq!(
                Job::from_bytes(&job.to_bytes().expect("fits")).expect("is whole"),
                job
            );
        }
    }

    #[test]
    fn folders_below_a_mount_are_hidden_and_others_are_not() {
        for (path, expected) in [
            ("/tmp/weft", true),
            ("/dev/shm/a clone", true),
            ("/run/media/disk/weft", true),
            ("/home/user/tmp/weft", false),
            ("/tmpfiles/weft", false),
        ] {
            assert_eq!(is_hidden(Path::new(path)), expected, "{path}");
        }
    }
}
