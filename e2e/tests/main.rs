//! The cases: real packets through real switches. Each case runs in a sandbox of its own.
//!
//! ```text
//! cases (libtest-mimic) ─▶ this program again, in a sandbox, with the case's name ─▶ the case
//!                                                └─▶ this program again, as `weft`, so the binary is never stale
//! ```
//!
//! After its time limit a case is killed with everything that it started. The output of a failed
//! case (flows, rows, logs) is printed.

use std::{
    env,
    ffi::OsString,
    io::Write,
    process::ExitCode,
    sync::{
        Mutex, RwLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use libtest_mimic::{Arguments, Completion, Failed, Trial};
use nix::{
    sched::{CpuSet, sched_getaffinity, sched_setaffinity},
    unistd::Pid,
};
use tokio::runtime::Runtime;
use weft_fabric::{internal::run_followed, node::Datapath, patience::scaled, sandbox};

#[path = "../../cli/src/allocator.rs"]
mod allocator;
mod cases;

fn main() -> ExitCode {
    if let Some(code) = sandbox::become_init_if_asked() {
        return code;
    }
    if env::var_os(cases::AS_WEFT).is_some() {
        allocator::configure();
        return weft_cli::main_from(env::args_os());
    }
    if env::var_os(cases::AS_WEFT_CNI).is_some() {
        return weft_cni::main_from(env::args_os());
    }
    if env::var_os(cases::HOLD).is_some() {
        return cases::hold();
    }
    if sandbox::is_inside() {
        return run_inside();
    }
    let arguments = Arguments::from_args();
    let selected = match select(&arguments) {
        Ok(selected) => selected,
        Err(error) => return fail(&format!("{error:#}")),
    };
    let runs_all = Datapath::of_this_machine() == Datapath::Kernel || arguments.include_ignored;
    let trial = |case: &'static cases::Case| {
        Trial::ignorable_test(case.name, move || match case.needs_kernel {
            Some(reason) if !runs_all => Ok(Completion::ignored_with(format!(
                "{reason}; make e2e-kernel runs it"
            ))),
            _ => run_in_sandbox(case).map(|()| Completion::Completed),
        })
    };
    let trials = selected.into_iter().map(trial).collect();
    let conclusion = libtest_mimic::run(&arguments, trials);
    // Repeated at the end, because a long log may be cut.
    for failure in FAILURES.lock().iter().flat_map(|failures| failures.iter()) {
        let _ = writeln!(std::io::stderr(), "{failure}");
    }
    conclusion.exit_code()
}

/// Returns the cases that [`ONLY`] selects. Without it, heavy cases run only for a word that no
/// other case has in its name.
fn select(arguments: &Arguments) -> anyhow::Result<Vec<&'static cases::Case>> {
    let all = || cases::ALL.iter();
    let filter = arguments.filter.as_deref().unwrap_or_default();
    let only = match env::var(ONLY) {
        Ok(only) if !only.is_empty() => only,
        _ if all().any(|it| it.is_in(cases::USUAL) && it.name.contains(filter)) => {
            cases::USUAL.to_owned()
        }
        _ => "all".to_owned(),
    };
    for word in only.split(',') {
        anyhow::ensure!(
            all().any(|case| case.is_in(word)),
            "{ONLY} has {word:?}, which is no case, file or set of e2e/tests/cases/mod.rs"
        );
    }
    let is_meant = |case: &&cases::Case| only.split(',').any(|word| case.is_in(word));
    let mut selected = Vec::from_iter(all().filter(is_meant));
    // At the start, they wait for no long case.
    selected.sort_by_key(|case| !case.runs_alone);
    Ok(selected)
}

/// The last lines of each failed case.
static FAILURES: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn run_in_sandbox(case: &cases::Case) -> Result<(), Failed> {
    static TURNS: AtomicUsize = AtomicUsize::new(0);
    static MACHINE: RwLock<()> = RwLock::new(());
    let _whole = case.runs_alone.then(|| MACHINE.write());
    let _shared = (!case.runs_alone).then(|| MACHINE.read());
    let turn = TURNS.fetch_add(1, Ordering::Relaxed);
    let (name, time, begin) = (case.name, case.limit, Instant::now());
    let captured = Runtime::new()?.block_on(run_followed(
        Vec::new(),
        vec![
            (OsString::from(CASE), OsString::from(case.name)),
            (OsString::from(TURN), OsString::from(turn.to_string())),
        ],
        scaled(time),
        move |line| print_measurement(name, line),
    ))?;
    if captured.status.success() {
        if begin.elapsed() > SLOW {
            let _ = writeln!(
                std::io::stderr(),
                "{}: took {:.0?}",
                case.name,
                begin.elapsed()
            );
        }
        return Ok(());
    }
    let reason = if captured.is_timed_out {
        format!("no result after {:?}", scaled(time))
    } else {
        captured.status.to_string()
    };
    let stdout = String::from_utf8_lossy(&captured.stdout);
    let stderr = String::from_utf8_lossy(&captured.stderr);
    // Printed at once, in case the run is interrupted.
    let _ = writeln!(
        std::io::stderr(),
        "{}: {reason}\n{stdout}{stderr}",
        case.name
    );
    let last: Vec<&str> = stderr.lines().rev().take(SUMMARY_LINES).collect();
    let last: Vec<&str> = last.into_iter().rev().collect();
    // The name comes last, because lines can be long.
    let failure = format!("{}\n{name}: {reason}, after these lines", last.join("\n"));
    if let Ok(mut failures) = FAILURES.lock() {
        failures.push(failure);
    }
    Err(format!("{reason}; its output is above").into())
}

/// Prints a line of a running case if it is a measurement. These show a long case's progress.
fn print_measurement(case: &str, line: &str) {
    if line.starts_with("measured: ") {
        let _ = writeln!(std::io::stderr(), "{case}: {line}");
    }
}

fn run_inside() -> ExitCode {
    let name = env::var(CASE).unwrap_or_default();
    let Some(case) = cases::ALL.iter().find(|case| case.name == name) else {
        return fail(&format!("no case has the name {name:?}"));
    };
    if case.needs_userspace.is_some() {
        cases::DATAPATH.get_or_init(|| Datapath::Userspace);
    }
    if case.is_beside {
        cases::MODE.get_or_init(|| cases::Mode::Beside);
    }
    if let Err(error) = keep_order() {
        return fail(&format!("{error:#}"));
    }
    let outcome = Runtime::new()
        .map_err(anyhow::Error::from)
        .and_then(|runtime| runtime.block_on((case.run)()));
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&format!("{error:#}")),
    }
}

/// Runs this case on one processor if the datapath is the kernel's. That datapath sends unknown
/// packets to Open vSwitch through one queue for each processor, so packets from two processors can
/// overtake each other. The cases rely on their order: they send a ping after a packet to know that
/// the packet has passed.
fn keep_order() -> nix::Result<()> {
    if Datapath::of_this_machine() == Datapath::Userspace {
        return Ok(());
    }
    let this = Pid::from_raw(0);
    let allowed = sched_getaffinity(this)?;
    let is_allowed = |processor: &usize| allowed.is_set(*processor).unwrap_or(false);
    let processors: Vec<usize> = (0..CpuSet::count()).filter(is_allowed).collect();
    let turn = env::var(TURN).ok().and_then(|turn| turn.parse().ok());
    let mut one = CpuSet::new();
    one.set(processors[turn.unwrap_or(0) % processors.len()])?;
    sched_setaffinity(this, &one)
}

fn fail(message: &str) -> ExitCode {
    let _ = writeln!(std::io::stderr(), "{message}");
    ExitCode::FAILURE
}

const SUMMARY_LINES: usize = 12;
/// Selects cases by a list of names, files and sets, such as `l2,huge`.
const ONLY: &str = "WEFT_CASES";
/// Name of the case that the worker runs.
const CASE: &str = "WEFT_CASE";
/// Number of cases that were started before this one. It selects the processor of the case.
const TURN: &str = "WEFT_TURN";
/// A case that takes longer prints its time.
const SLOW: Duration = Duration::from_secs(30);
