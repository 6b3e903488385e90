//! Processor time and memory of processes, from /proc (proc_pid_stat(5), proc_pid_status(5)).

use std::fs::read_to_string;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

/// The process of the program that listens on a unix socket.
pub(crate) async fn behind(socket: &Path) -> Result<u32> {
    let socket = tokio::net::UnixStream::connect(socket).await?;
    Ok(socket
        .peer_cred()?
        .pid()
        .context("no process")?
        .try_into()?)
}

/// Processor time of a process so far, with all its threads.
pub(crate) fn cpu(pid: u32) -> Result<Duration> {
    // utime and stime are fields 14 and 15.
    ticks(&pid.to_string(), 14)
}

/// Processor time of this process's children that have ended and were waited for.
pub(crate) fn cpu_of_ended_children() -> Result<Duration> {
    // cutime and cstime.
    ticks("self", 16)
}

/// Sum of the field `first` of /proc/PID/stat and the next one, which count ticks.
fn ticks(process: &str, first: usize) -> Result<Duration> {
    let path = format!("/proc/{process}/stat");
    let stat = read_to_string(&path).with_context(|| path.clone())?;
    // Field 2 is the name in parentheses, which may contain spaces.
    let (_, rest) = stat.rsplit_once(')').with_context(|| path.clone())?;
    let mut fields = rest.split_whitespace().skip(first - 3);
    let mut ticks = || fields.next()?.parse::<u64>().ok();
    let (user, system) = ticks().zip(ticks()).with_context(|| path.clone())?;
    // USER_HZ is 100 on all architectures of today's Linux (time(7)).
    Ok(Duration::from_millis((user + system) * 10))
}

/// Processor time of several processes together.
pub(crate) fn cpu_of_all(pids: &[u32]) -> Result<Duration> {
    pids.iter().map(|pid| cpu(*pid)).sum()
}

/// Resident memory of a process now, and its maximum so far, in KiB.
pub(crate) fn memory_kib(pid: u32) -> Result<(u64, u64)> {
    let path = format!("/proc/{pid}/status");
    let status = read_to_string(&path).with_context(|| path.clone())?;
    let field = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse().ok()
    };
    field("VmRSS:")
        .zip(field("VmHWM:"))
        .with_context(|| format!("{path} has no memory fields"))
}

/// Proportional set size of processes together, in KiB. A page that they share counts once.
pub(crate) fn proportional_memory_kib(pids: &[u32]) -> Result<u64> {
    let of_one = |pid| {
        let path = format!("/proc/{pid}/smaps_rollup");
        let text = read_to_string(&path).with_context(|| path.clone())?;
        let line = text.lines().find_map(|line| line.strip_prefix("Pss:"));
        let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
        kib.with_context(|| format!("{path} has no field Pss"))
    };
    pids.iter().map(of_one).sum()
}
