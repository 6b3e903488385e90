//! A sandbox: network, mount and process namespaces that end with the process that created them.
//!
//! ```text
//! caller ──stdin pipe──▶ init (pid 1: mounts, reaps, passes signals on) ──▶ worker (the same program, same arguments)
//!    thread that waits        /proc and /run of its own                       everything else, Open vSwitch included
//! ```
//!
//! The program starts itself again: `main` calls [`become_init_if_asked`] first, and [`is_inside`]
//! distinguishes the worker from the caller.
//!
//! When init ends, the kernel kills all processes of its process namespace. The network namespaces,
//! the mounts and their files end with the last of them. Init ends when the worker ends, when the
//! thread that waits for init ends (parent-death signal), or when the caller's end of the pipe
//! closes. The pipe also covers the moments before the signal is set. So `kill -9` of the caller or
//! of init leaves nothing behind.
//!
//! Must not: write outside its own `/run`; need a terminal; change a namespace of the calling
//! thread.

use std::{
    env,
    ffi::OsString,
    io,
    io::{IsTerminal, Read, Write},
    os::unix::process::{CommandExt, ExitStatusExt},
    path::PathBuf,
    process::{self, Child, Command, ExitCode, ExitStatus, Stdio},
    thread,
};

use anyhow::{Context, bail};
use nix::{
    errno::Errno,
    sched::{CloneFlags, unshare},
    sys::{
        prctl,
        signal::{SigSet, Signal, kill},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::{Pid, Uid},
};
use tokio::signal::unix::{SignalKind, signal};

pub(crate) mod captured;
mod mounts;

pub use captured::{Captured, run_captured};
pub use mounts::hidden_by;

/// Returns whether this process is the worker of a sandbox.
#[must_use]
pub fn is_inside() -> bool {
    env::var_os(ROLE).is_some_and(|role| role == WORKER)
}

/// Process ID of init outside the sandbox. `/proc/PID/root` is the root directory of the sandbox.
#[must_use]
pub fn host_pid() -> Option<u32> {
    env::var(HOST_PID).ok()?.parse().ok()
}

/// Checks that this process may create a sandbox.
///
/// # Errors
/// If it does not run as root.
pub fn check_privileges() -> anyhow::Result<()> {
    if !Uid::effective().is_root() {
        bail!("network namespaces and Open vSwitch need root: run this with sudo");
    }
    Ok(())
}

/// Runs init, if this process was started as the init of a sandbox, and returns its status when the
/// sandbox ends. In any other process it returns `None` at once. `main` must call it first.
#[must_use]
pub fn become_init_if_asked() -> Option<ExitCode> {
    let role = env::var_os(ROLE)?;
    if role != INIT {
        // A process inherits the blocked signals of its parent.
        let mut signals = passed_signals();
        signals.add(Signal::SIGCHLD);
        let _ = signals.thread_unblock();
        return None;
    }
    Some(init().unwrap_or_else(|error| {
        report(&format!("sandbox: {error:#}"));
        ExitCode::from(INIT_FAILED)
    }))
}

/// Result of [`run_inside`].
#[derive(Debug)]
pub struct Ended {
    /// Exit status of the program.
    pub code: ExitCode,
    /// True if it wrote to standard output. Always false if standard output is a terminal.
    pub has_written: bool,
}

/// Starts this program again with these arguments in a new sandbox, and waits for its end. SIGINT,
/// SIGTERM and SIGHUP are forwarded to the worker, which can then shut down in order.
///
/// The worker shares standard error, and has no standard input. It shares standard output if that
/// is a terminal, so that it can detect the terminal. Otherwise its output is copied.
///
/// # Errors
/// If namespaces cannot be created; the message has the requirement.
pub fn run_inside(arguments: impl IntoIterator<Item = OsString>) -> anyhow::Result<Ended> {
    run_inside_with(arguments, &[], |_| {})
}

/// Like [`run_inside`], with further environment variables. `on_start` gets the [`host_pid`], and
/// may start threads.
///
/// # Errors
/// As [`run_inside`].
pub fn run_inside_with(
    arguments: impl IntoIterator<Item = OsString>,
    variables: &[(&str, &str)],
    on_start: impl FnOnce(u32),
) -> anyhow::Result<Ended> {
    check_privileges()?;
    // Blocked before any thread starts, so that only the thread `signals` receives them.
    let signals = passed_signals();
    signals.thread_block()?;
    let mut command = Command::new(own_program()?);
    command.args(arguments).envs(variables.iter().copied());
    if !io::stdout().is_terminal() {
        command.stdout(Stdio::piped());
    }
    let (started, init) = std::sync::mpsc::sync_channel(1);
    let waiting = thread::Builder::new()
        .name("sandbox".to_owned())
        .spawn(move || {
            let mut child = match spawn_init(command) {
                Ok(child) => child,
                Err(error) => return Err(error),
            };
            let _ = started.send(child.id());
            // The pipe in `child.stdin` stays open until the child has ended: `wait` would close
            // it.
            let lifeline = child.stdin.take();
            let has_written = child.stdout.take().is_some_and(pass_on);
            let status = child.wait();
            drop(lifeline);
            Ok((status?, has_written))
        })?;
    if let Ok(init) = init.recv() {
        on_start(init);
        let init = Pid::from_raw(i32::try_from(init)?);
        thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || {
                while let Ok(signal) = signals.wait() {
                    // If init has ended already, there is nothing to signal.
                    let _ = kill(init, signal);
                }
            })?;
    }
    let (status, has_written) = waiting.join().map_err(|_| anyhow::anyhow!(PANICKED))??;
    Ok(Ended {
        code: exit_code(status),
        has_written,
    })
}

/// Starts init in new namespaces. The calling thread must live until init has ended, because the
/// parent-death signal belongs to the thread. It can start no thread afterwards, because its
/// children are in the new process namespace.
fn spawn_init(mut command: Command) -> anyhow::Result<Child> {
    unshare(CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWIPC).map_err(
        |error| anyhow::anyhow!("cannot create namespaces: {error}; run on a machine, or in a container that may create them (docker run --privileged)"),
    )?;
    // With its own process group, Ctrl-C reaches only the caller, which forwards it once.
    command
        .env(ROLE, INIT)
        .stdin(Stdio::piped())
        .process_group(0);
    let mut child = command
        .spawn()
        .with_context(|| format!("start {} again", command.get_program().display()))?;
    // Inside its process namespace, init cannot find out its process ID outside.
    let pid = child.id().to_ne_bytes();
    child
        .stdin
        .as_mut()
        .context("the pipe to the sandbox")?
        .write_all(&pid)?;
    Ok(child)
}

fn init() -> anyhow::Result<ExitCode> {
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    if process::id() != 1 {
        bail!(
            "not the first process of a process namespace; {ROLE} is not meant to be set by hand"
        );
    }
    let mut pid = [0; 4];
    io::stdin()
        .read_exact(&mut pid)
        .context("the caller has ended")?;
    let pid = u32::from_ne_bytes(pid);
    // Blocked before the next thread starts, which must not receive them.
    let mut signals = passed_signals();
    signals.add(Signal::SIGCHLD);
    signals.thread_block()?;
    // The caller's end of this pipe closes whenever the caller ends, also before the parent-death
    // signal was set.
    thread::Builder::new()
        .name("lifeline".to_owned())
        .spawn(|| {
            let _ = io::stdin().read(&mut [0]);
            process::exit(i32::from(INIT_FAILED));
        })?;
    mounts::replace()?;
    stop_ignoring_interrupts()?;

    let mut worker = Command::new(own_program()?);
    worker
        .args(env::args_os().skip(1))
        .env(ROLE, WORKER)
        .env(HOST_PID, pid.to_string())
        .stdin(Stdio::null());
    let worker = worker.spawn().context("start the worker")?;
    let worker = Pid::from_raw(i32::try_from(worker.id())?);
    loop {
        match signals.wait()? {
            Signal::SIGCHLD => {
                if let Some(code) = reap(worker)? {
                    return Ok(code);
                }
            }
            signal => {
                let _ = kill(worker, signal);
            }
        }
    }
}

/// Gives the programs that this process starts the default action for SIGINT.
///
/// A shell starts background jobs with SIGINT ignored. Their children inherit that, whereas a
/// handler is reset. This handler stays installed and never runs, because the signal is blocked.
fn stop_ignoring_interrupts() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let _entered = runtime.enter();
    signal(SignalKind::interrupt()).map(drop)
}

/// Reaps all processes that have ended. Returns the worker's status if it was one of them.
fn reap(worker: Pid) -> anyhow::Result<Option<ExitCode>> {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) if pid == worker => {
                return Ok(Some(ExitCode::from(
                    u8::try_from(code).unwrap_or(INIT_FAILED),
                )));
            }
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == worker => {
                report(&format!("sandbox: the worker was killed by {signal}"));
                return Ok(Some(ExitCode::from(
                    128u8.saturating_add(u8::try_from(signal as i32).unwrap_or(0)),
                )));
            }
            Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return Ok(None),
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Path of this program's own file.
fn own_program() -> anyhow::Result<PathBuf> {
    env::current_exe().context("find this program's own file")
}

fn passed_signals() -> SigSet {
    [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP]
        .into_iter()
        .collect()
}

fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status
        .code()
        .or_else(|| status.signal().map(|signal| signal.saturating_add(128)));
    ExitCode::from(
        code.and_then(|code| u8::try_from(code).ok())
            .unwrap_or(INIT_FAILED),
    )
}

/// Copies `source` to standard output until it ends. Returns whether it had any data. If standard
/// output is closed, this closes `source` too, so that its writer gets the usual error.
fn pass_on(mut source: impl Read) -> bool {
    let mut stdout = io::stdout().lock();
    let mut buffer = [0; 8192];
    let mut has_written = false;
    loop {
        match source.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => return has_written,
            Ok(length) => {
                has_written = true;
                let text = buffer.get(..length).unwrap_or_default();
                if stdout
                    .write_all(text)
                    .and_then(|()| stdout.flush())
                    .is_err()
                {
                    return has_written;
                }
            }
        }
    }
}

/// Writes a line to standard error. Init has no logger.
fn report(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}

const ROLE: &str = "WEFT_SANDBOX";
const HOST_PID: &str = "WEFT_SANDBOX_PID";
const INIT: &str = "init";
const WORKER: &str = "worker";
const INIT_FAILED: u8 = 70;
const PANICKED: &str = "the thread that waits for the sandbox panicked";
