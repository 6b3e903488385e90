//! Runs programs with a time limit, so that a hanging cluster fails a case with a message.

use std::ffi::OsStr;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use nix::sched::{CpuSet, sched_getaffinity};
use nix::unistd::Pid;

/// Returns a command that is killed after ten minutes, or when the thread that started it ends.
pub fn program(name: impl AsRef<OsStr>) -> Command {
    // timeout has its own process group, so Ctrl-C does not reach it.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "TERM", "timeout", "--kill-after=10"]);
    command.arg(DEADLINE).arg(name);
    command
}

/// Like [`program`], for a bash script in a folder that stops at its first error. Further
/// arguments of the command are those of the script.
pub fn shell(folder: &Path, script: &str) -> Command {
    let mut shell = program("bash");
    shell.args(["-euo", "pipefail", "-c", script, "bash"]);
    shell.current_dir(folder);
    shell
}

/// Returns the words that keep a command on one processor. Consecutive numbers get different ones.
///
/// User-Mode Linux and its programs take turns. On one processor, that costs a fifth less.
pub fn on_one_processor(number: usize) -> Result<[String; 3]> {
    let allowed = sched_getaffinity(Pid::this())?;
    let allowed = (0..CpuSet::count()).filter(|it| allowed.is_set(*it) == Ok(true));
    let processor = allowed.cycle().nth(number).context("a processor")?;
    Ok(["taskset", "--cpu-list", &processor.to_string()].map(str::to_owned))
}

/// Runs a program and returns its standard output. The error has all of its output.
pub fn run(command: &mut Command) -> Result<String> {
    run_with(command, "")
}

/// Like [`run`], with standard input.
pub fn run_with(command: &mut Command, input: &str) -> Result<String> {
    command.stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("{command:?}"))?;
    let mut stdin = child.stdin.take().context("a program without input")?;
    // If the program ends early, its own error is more useful than this one.
    let _ = stdin.write_all(input.as_bytes());
    drop(stdin);
    let output = child.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let printed = String::from_utf8_lossy(&output.stdout);
    let reason = match output.status.code() {
        Some(124 | 137) => format!("no result after {DEADLINE} s"),
        _ => output.status.to_string(),
    };
    ensure!(
        output.status.success(),
        "{command:?}: {reason}\n{stderr}{printed}{input}"
    );
    Ok(printed.into_owned())
}

/// Repeats a check until it succeeds. After the time limit it returns the last error.
pub fn eventually(mut check: impl FnMut() -> Result<()>) -> Result<()> {
    let begin = Instant::now();
    loop {
        let attempt = Instant::now();
        match check() {
            Err(error) if begin.elapsed() > PATIENCE => {
                return Err(error.context(format!("still failing after {PATIENCE:?}")));
            }
            // Checking without a pause would take processor time from the cluster. A slow
            // check is a sign that it has little.
            Err(_) => std::thread::park_timeout(attempt.elapsed().clamp(PAUSE_MIN, PAUSE_MAX)),
            Ok(()) => return Ok(()),
        }
    }
}

/// Prints a progress message.
pub fn tell(text: &str) {
    let _ = writeln!(std::io::stderr(), "e2e: {text}");
}

/// Time limit of every wait. It detects a hang and does not measure speed.
pub const PATIENCE: Duration = Duration::from_secs(600);
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Time limit of every program, in seconds. Creating a cluster on a busy machine takes longest.
const DEADLINE: &str = "600";
