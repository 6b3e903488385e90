//! Small virtual machines with the distribution's kernel, to test Open vSwitch's kernel datapath on
//! a host without one.
//!
//! ```text
//! cargo xtask ─┬─ kernel: apt-get download, unpacked below target/vm
//!              ├─ initramfs: this program as /init, its libraries, kernel modules, the commands to run
//!              └─ qemu ──9p, read-only──▶ the host's / ─overlay in memory─▶ the guest's /
//!                   └── serial lines ◀── console · output of the commands, then their exit status
//! ```
//!
//! Each machine has one processor. Emulated processors wait for each other's locks and memory
//! barriers, so that a packet test takes twice the processor time on two. To use more processors,
//! run more machines.
//!
//! The guest sees the host's files: the programs that were just built, at the same paths, and the
//! same Open vSwitch. So there is no disk image. The guest's own writes stay in its memory.
//!
//! Invariants: the exit status of the commands is the task's; a machine that reports none has
//! failed. The machine ends with this program, even if that is killed.
//!
//! Must not: need root, or write outside `target/vm`, except to refresh apt's package lists.

mod guest;
mod initramfs;
mod kernel;
mod machine;

use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};

use crate::cargo;
pub(crate) use guest::run_if_first_process;
use machine::{Accelerator, Machine};

/// Settings of a virtual machine.
#[derive(clap::Args, Debug)]
pub(crate) struct Settings {
    /// Emulate the processor even if /dev/kvm works
    #[arg(long)]
    emulate: bool,
    /// Emulate it with a clock that counts instructions, so that measurements repeat on a busy
    /// machine
    #[arg(long, conflicts_with = "emulate")]
    count_instructions: bool,
    /// Minutes after which the machine is killed
    #[arg(long, default_value_t = 40)]
    minutes: u64,
}

impl Settings {
    /// Default settings with another time limit.
    pub(crate) fn of_minutes(minutes: u64) -> Settings {
        Settings {
            emulate: false,
            count_instructions: false,
            minutes,
        }
    }
}

/// Runs each command in a separate machine, all at the same time, in the repository's folder. Fails
/// if one of them fails. `programs` is a folder outside the repository that the commands need.
pub(crate) fn run(
    root: &Path,
    settings: &Settings,
    programs: Option<&Path>,
    commands: &[Vec<OsString>],
) -> Result<()> {
    let begin = Instant::now();
    let accelerator = if settings.count_instructions {
        Accelerator::Counting
    } else if settings.emulate {
        Accelerator::Emulation
    } else {
        Accelerator::of_this_machine()
    };
    let (machines, _lock) = prepare(root, accelerator, programs, commands)?;
    let time = Duration::from_secs(settings.minutes.saturating_mul(60));
    let outcomes: Vec<Result<u8>> = thread::scope(|scope| {
        let running: Vec<_> = machines
            .iter()
            .map(|machine| scope.spawn(|| machine.run(time)))
            .collect();
        let joined = running.into_iter().map(|thread| thread.join());
        joined
            .map(|outcome| outcome.unwrap_or_else(|_| bail!("its thread panicked")))
            .collect()
    });
    println!(
        "-- done after {:.1} min",
        begin.elapsed().as_secs_f64() / 60.0
    );
    for (number, outcome) in (1..).zip(outcomes) {
        let status = outcome.with_context(|| format!("machine {number}"))?;
        ensure!(
            status == 0,
            "the command in machine {number} ended with {status}: see its output above"
        );
    }
    Ok(())
}

/// Returns KVM if a small machine boots with it, and otherwise emulation.
pub(crate) fn working_accelerator(root: &Path) -> Result<Accelerator> {
    let accelerator = Accelerator::of_this_machine();
    if accelerator != Accelerator::Kvm {
        return Ok(accelerator);
    }
    let (machines, _lock) = prepare(root, accelerator, None, &[vec!["true".into()]])?;
    machines.first().context("a machine")?.working_accelerator()
}

/// Returns a folder with the distribution's kernel, in `boot` and `lib/modules`.
pub(crate) fn kernel_folder(root: &Path) -> Result<PathBuf> {
    let kernel = kernel::fetch(root, &root.join("target/vm"))?;
    let folder = kernel.image.ancestors().nth(2);
    Ok(folder.context("the kernel has no folder")?.to_owned())
}

/// Returns a machine for each command, and the lock on their files.
fn prepare(
    root: &Path,
    accelerator: Accelerator,
    programs: Option<&Path>,
    commands: &[Vec<OsString>],
) -> Result<(Vec<Machine>, fs::File)> {
    let begin = Instant::now();
    let folder = root.join("target/vm");
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    let lock = fs::File::create(folder.join("lock"))?;
    if lock.try_lock().is_err() {
        println!(
            "-- waiting for another cargo xtask, which runs a machine in {}",
            folder.display()
        );
        lock.lock()?;
    }
    let kernel = kernel::fetch(root, &folder)?;
    let common = initramfs::build(&kernel)?;
    let mut machines = Vec::new();
    for (number, command) in (1..).zip(commands) {
        let initramfs = folder.join(format!("initramfs-{number}"));
        let job = guest::Job {
            modules: kernel.modules.clone(),
            folder: root.to_owned(),
            needed: [Some(root), programs]
                .into_iter()
                .flatten()
                .map(Path::to_owned)
                .collect(),
            commands: vec![command.clone()],
        };
        fs::write(&initramfs, initramfs::with_job(common.clone(), &job)?)
            .with_context(|| initramfs.display().to_string())?;
        machines.push(Machine {
            kernel: kernel.image.clone(),
            initramfs,
            console: folder.join(format!("console-{number}.log")),
            accelerator,
            label: match commands.len() {
                1 => String::new(),
                _ => format!("{number}| "),
            },
        });
    }
    println!(
        "-- {} on {accelerator}, {} ready to boot after {:.1} s",
        kernel.release,
        machines.len(),
        begin.elapsed().as_secs_f64()
    );
    Ok((machines, lock))
}

/// Leaves out the cases that need Chromium or have huge policies. They test no datapath, and an
/// emulated machine is too small for them.
pub(crate) const WITHOUT_HEAVY: [&str; 2] = ["--skip=in_a_browser", "--skip=huge_"];

/// Builds the packet tests and runs them on the kernel datapath: the ones for both datapaths, the
/// named ones, or all. Starts a machine for each processor, and divides the cases among them.
pub(crate) fn packet_tests(
    root: &Path,
    settings: &Settings,
    which: Cases,
    arguments: &[OsString],
) -> Result<()> {
    let program = build_cases(root)?;
    let mut list = Command::new(&program);
    list.arg("--list").args(WITHOUT_HEAVY).args(arguments);
    if which == Cases::Usual && arguments.is_empty() {
        list.env(CASES, "both");
    }
    let listed = list.output().context("the list of cases")?;
    ensure!(
        listed.status.success(),
        "{}",
        String::from_utf8_lossy(&listed.stderr)
    );
    let listed = String::from_utf8(listed.stdout)?;
    let names: Vec<&str> = listed
        .lines()
        .filter_map(|line| line.strip_suffix(": test"))
        .collect();
    ensure!(!names.is_empty(), "no case has a name with {arguments:?}");
    let processors = thread::available_parallelism().map_or(1, usize::from);
    let machines = processors.min(MACHINES_MAX).min(names.len());
    let commands: Vec<Vec<OsString>> = (0..machines)
        .map(|machine| {
            let share: Vec<&str> = names
                .iter()
                .skip(machine)
                .step_by(machines)
                .copied()
                .collect();
            let share = format!("{CASES}={}", share.join(","));
            let program = program.clone().into_os_string();
            let [env, threads, number] =
                ["env", "--test-threads", TEST_THREADS].map(OsString::from);
            vec![env, share.into(), program, threads, number]
        })
        .collect();
    // CARGO_TARGET_DIR may be outside the repository.
    run(root, settings, program.parent(), &commands)
}

/// A selection of packet tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cases {
    /// The tests for both datapaths, unless some are named.
    Usual,
    /// All tests.
    All,
}

/// One more than the machine has processors, because a case sometimes waits.
const TEST_THREADS: &str = "2";
/// Environment variable with the cases that the test program offers.
const CASES: &str = "WEFT_CASES";
/// Limit for the number of machines, because each needs memory.
const MACHINES_MAX: usize = 8;

/// Builds the packet tests; returns the path of the program.
pub(crate) fn build_cases(root: &Path) -> Result<PathBuf> {
    let output = cargo::command()
        // With --workspace, cargo uses the libraries that `make test` has built.
        .args("test --workspace --test cases --locked --no-run".split(' '))
        .arg("--message-format=json-render-diagnostics")
        .current_dir(root)
        .stderr(Stdio::inherit())
        .output()
        .context("could not start cargo")?;
    if !output.status.success() {
        bail!("the packet tests do not build: see cargo's messages above");
    }
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    for message in messages {
        let message: serde_json::Value = message.context("read cargo's messages")?;
        let is_cases = message["target"]["name"] == "cases";
        if let (true, Some(program)) = (is_cases, message["executable"].as_str()) {
            return Ok(PathBuf::from(program));
        }
    }
    bail!("cargo built the packet tests, but did not report the path of the program")
}
