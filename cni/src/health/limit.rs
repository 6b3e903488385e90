//! Limits the number of processes that answer health checks. The listener has no limit of its own.
//!
//! Each new process ends the oldest ones beyond the limit. A check takes milliseconds, so those
//! have silent clients.
//!
//! Must not: end a process of another listener, or one that runs another command.

use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getppid};

/// Ends the listener's oldest processes, so that at most [`PROCESSES_MAX`] remain.
pub(super) fn end_oldest() {
    let command = |process: Pid| fs::read(format!("/proc/{process}/cmdline")).ok();
    let Some(own) = command(Pid::this()) else {
        return;
    };
    let listener = getppid();
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut siblings: Vec<(u64, Pid)> = processes
        .filter_map(|entry| {
            let process = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
            let (parent, start) = parent_and_start(process)?;
            (parent == listener).then_some((start, process))
        })
        .collect();
    siblings.sort_unstable();
    for (_, process) in siblings.into_iter().rev().skip(PROCESSES_MAX) {
        if command(process).is_some_and(|it| it == own) {
            // It may have ended meanwhile.
            let _ = kill(process, Signal::SIGKILL);
        }
    }
}

/// Returns the parent of a process, and its start time in clock ticks: fields 4 and 22 of
/// proc_pid_stat(5).
fn parent_and_start(process: Pid) -> Option<(Pid, u64)> {
    let status = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // The second field is a name in parentheses, which may contain any character.
    let mut fields = status.rsplit_once(") ")?.1.split(' ');
    let parent = Pid::from_raw(fields.nth(1)?.parse().ok()?);
    Some((parent, fields.nth(17)?.parse().ok()?))
}

/// A quarter of what fits into the pod's memory. The rest is for processes that are still starting.
const PROCESSES_MAX: usize = 64;
