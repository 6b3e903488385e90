//! A sandbox with a time limit, whose output the caller gets as bytes.

use std::{
    ffi::OsString,
    io::{BufRead, BufReader, Read},
    process::{Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

use anyhow::Context;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::{sync::oneshot, task::JoinHandle};

use super::{PANICKED, check_privileges, own_program, spawn_init};

/// Result of [`run_captured`].
#[derive(Debug)]
pub struct Captured {
    /// Exit status.
    pub status: ExitStatus,
    /// Standard output.
    pub stdout: Vec<u8>,
    /// Standard error.
    pub stderr: Vec<u8>,
    /// True if it was killed at the time limit.
    pub is_timed_out: bool,
}

/// Runs this program with these arguments and environment variables in a new sandbox, and captures
/// its output. After `time` the whole sandbox is killed.
///
/// # Errors
/// If namespaces cannot be created.
pub async fn run_captured(
    arguments: Vec<OsString>,
    variables: Vec<(OsString, OsString)>,
    time: Duration,
) -> anyhow::Result<Captured> {
    run_followed(arguments, variables, time, |_| {}).await
}

/// Like [`run_captured`]. `follow` also gets each line of standard error as soon as it is written,
/// without its line break.
///
/// # Errors
/// If namespaces cannot be created.
pub async fn run_followed(
    arguments: Vec<OsString>,
    variables: Vec<(OsString, OsString)>,
    time: Duration,
    follow: impl FnMut(&str) + Send + 'static,
) -> anyhow::Result<Captured> {
    check_privileges()?;
    let mut command = Command::new(own_program()?);
    command
        .args(arguments)
        .envs(variables)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let (started, start) = oneshot::channel();
    let (ended, end) = oneshot::channel();
    thread::Builder::new()
        .name("sandbox".to_owned())
        .spawn(move || {
            let mut child = match spawn_init(command) {
                Ok(child) => child,
                Err(error) => {
                    let _ = started.send(Err(error));
                    return;
                }
            };
            let lifeline = child.stdin.take();
            let _ = started.send(Ok((child.id(), child.stdout.take(), child.stderr.take())));
            let status = child.wait();
            drop(lifeline);
            let _ = ended.send(status);
        })?;
    let (init, stdout, stderr) = start.await.context(PANICKED)??;
    let outputs = [read_to_end(stdout, |_| {}), read_to_end(stderr, follow)];
    let mut end = std::pin::pin!(end);
    let (status, is_timed_out) = match tokio::time::timeout(time, &mut end).await {
        Ok(status) => (status, false),
        Err(_) => {
            let _ = kill(Pid::from_raw(i32::try_from(init)?), Signal::SIGKILL);
            (end.await, true)
        }
    };
    let [stdout, stderr] = outputs;
    Ok(Captured {
        status: status.context(PANICKED)??,
        stdout: stdout.await?,
        stderr: stderr.await?,
        is_timed_out,
    })
}

/// Returns all bytes of a pipe. After an error, it returns those before it.
fn read_to_end(
    source: Option<impl Read + Send + 'static>,
    mut follow: impl FnMut(&str) + Send + 'static,
) -> JoinHandle<Vec<u8>> {
    tokio::task::spawn_blocking(move || {
        let (mut bytes, mut source) = (Vec::new(), source.map(BufReader::new));
        while let Some(source) = &mut source
            && let Ok(length @ 1..) = source.read_until(b'\n', &mut bytes)
        {
            let line = String::from_utf8_lossy(&bytes[bytes.len() - length..]);
            follow(line.trim_end_matches('\n'));
        }
        bytes
    })
}
