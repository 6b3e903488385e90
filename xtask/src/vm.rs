//! Small virtual machines, to test Open vSwitch's kernel datapath on a host without one.
//!
//! With KVM, qemu runs the distribution's kernel. Without it, User-Mode Linux takes their place,
//! because it costs a fifth of an emulated processor.
//!
//! ```text
//! cargo xtask ─┬─ kernel: the distribution's, unpacked below target/vm, or User-Mode Linux
//!              ├─ initramfs: this program as /init, its libraries, kernel modules, the commands to run
//!              └─ machine ──read-only──▶ the host's / ─overlay in memory─▶ the guest's /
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
//! Must not: need root, except to refresh apt's package lists.

mod guest;
mod initramfs;
mod kernel;
mod machine;
mod user_mode;

use std::{
    env,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};

pub(crate) use guest::run_if_first_process;
use machine::{Accelerator, Engine, Machine};

/// Settings of a virtual machine.
#[derive(clap::Args, Debug)]
pub(crate) struct Settings {
    /// Boot the distribution's kernel in qemu even if /dev/kvm does not work
    #[arg(long)]
    qemu: bool,
    /// Use User-Mode Linux even if /dev/kvm works
    #[arg(long, conflicts_with_all = ["qemu", "emulate", "count_instructions"])]
    user_mode: bool,
    /// Emulate the processor even if /dev/kvm works
    #[arg(long)]
    emulate: bool,
    /// Emulate it with a clock that counts instructions, so that measurements repeat on a busy
    /// machine
    #[arg(long, conflicts_with = "emulate")]
    count_instructions: bool,
    /// Minutes after which the machine is killed
    #[arg(long, default_value_t = 60)]
    minutes: u64,
}

impl Settings {
    /// Returns whether the processor may be emulated.
    pub(crate) fn may_emulate(&self) -> bool {
        self.qemu || self.emulate || self.count_instructions
    }

    fn engine(&self, root: &Path) -> Result<Engine> {
        Ok(if self.count_instructions {
            Engine::Qemu(Accelerator::Counting)
        } else if self.emulate {
            Engine::Qemu(Accelerator::Emulation)
        } else if self.user_mode {
            Engine::UserMode
        } else {
            fastest_engine(root, self.qemu)?
        })
    }
}

/// Returns the variable that tells the cluster tests how to run their nodes, and its value.
pub(crate) fn engine_of_nodes(root: &Path, qemu: bool) -> Result<(&'static str, OsString)> {
    Ok(match fastest_engine(root, qemu)? {
        Engine::Qemu(accelerator) => {
            println!("-- the nodes run on {accelerator}");
            ("WEFT_QEMU", accelerator.options_of_node().join(" ").into())
        }
        Engine::UserMode => {
            let program = user_mode::program_of_nodes()?;
            println!("-- the nodes run on {}", program.display());
            ("WEFT_USER_MODE_LINUX", program.into())
        }
    })
}

/// Returns qemu with KVM if that works. Otherwise returns User-Mode Linux, unless `qemu` is true.
fn fastest_engine(root: &Path, qemu: bool) -> Result<Engine> {
    Ok(match working_accelerator(root)? {
        Accelerator::Emulation if !qemu => Engine::UserMode,
        accelerator => Engine::Qemu(accelerator),
    })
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
    let machines = prepare(root, settings.engine(root)?, programs, commands)?;
    let time = Duration::from_secs(settings.minutes.saturating_mul(60));
    let outcomes: Vec<Result<()>> = thread::scope(|scope| {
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
        outcome.with_context(|| format!("machine {number}"))?;
    }
    Ok(())
}

/// Returns KVM if a small machine boots with it, and otherwise emulation.
fn working_accelerator(root: &Path) -> Result<Accelerator> {
    let accelerator = Accelerator::of_this_machine();
    if accelerator != Accelerator::Kvm {
        return Ok(accelerator);
    }
    let machines = prepare(
        root,
        Engine::Qemu(accelerator),
        None,
        &[vec!["true".into()]],
    )?;
    if machines.first().context("a machine")?.boots_quickly()? {
        return Ok(accelerator);
    }
    println!("-- /dev/kvm exists, but no machine boots with it");
    Ok(Accelerator::Emulation)
}

/// Returns a folder with the distribution's kernel, in `boot` and `lib/modules`.
pub(crate) fn kernel_folder(root: &Path) -> Result<PathBuf> {
    let kernel = kernel::fetch(root, &root.join("target/vm"))?;
    let folder = kernel.image.ancestors().nth(2);
    Ok(folder.context("the kernel has no folder")?.to_owned())
}

/// Returns a machine for each command.
fn prepare(
    root: &Path,
    engine: Engine,
    programs: Option<&Path>,
    commands: &[Vec<OsString>],
) -> Result<Vec<Machine>> {
    ensure!(
        cfg!(target_arch = "x86_64"),
        "the virtual machine needs x86_64; on this machine run make cases, which uses the kernel datapath if the kernel has openvswitch"
    );
    let folder = root.join("target/vm");
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    let (image, modules, common) = match engine {
        Engine::Qemu(accelerator) => {
            let kernel = kernel::fetch(root, &folder)?;
            println!("-- Linux {} on {accelerator}", kernel.release);
            let mut modules = guest::MODULES.to_vec();
            // It would slow down the underlay of a measurement, which is a bridge.
            if accelerator != Accelerator::Counting {
                modules.push(guest::BRIDGE_FILTER);
            }
            let common = initramfs::build(&kernel.files_of(&modules)?)?;
            (kernel.image, Some(kernel.modules), common)
        }
        Engine::UserMode => {
            let program = user_mode::program()?;
            println!("-- {}", program.display());
            (program, None, initramfs::build(&[])?)
        }
    };
    let mut machines = Vec::new();
    for (number, command) in (1..).zip(commands) {
        let (slot, lock) = free_slot(&folder)?;
        let initramfs = folder.join(format!("initramfs-{slot}"));
        let needed = [Some(root), programs].into_iter().flatten();
        let job = guest::Job {
            modules: modules.clone(),
            folder: root.to_owned(),
            needed: needed.map(Path::to_owned).collect(),
            commands: vec![with_variables(command)],
        };
        fs::write(&initramfs, initramfs::with_job(common.clone(), &job)?)
            .with_context(|| initramfs.display().to_string())?;
        machines.push(Machine {
            kernel: image.clone(),
            initramfs,
            console: folder.join(format!("console-{slot}.log")),
            engine,
            slot,
            _lock: lock,
            label: match commands.len() {
                1 => String::new(),
                _ => format!("{number}| "),
            },
        });
    }
    Ok(machines)
}

/// Returns the lowest number whose files no running machine uses, and the lock on them.
fn free_slot(folder: &Path) -> Result<(u8, fs::File)> {
    for slot in 1..u8::MAX {
        let path = folder.join(format!("initramfs-{slot}"));
        let file = fs::File::options().append(true).create(true).open(path)?;
        if file.try_lock().is_ok() {
            return Ok((slot, file));
        }
    }
    bail!("no file in {} can be locked", folder.display())
}

/// Gives a command this process's variables for weft's tests and for cargo.
fn with_variables(command: &[OsString]) -> Vec<OsString> {
    let variables = env::vars_os().filter(|(name, _)| {
        let name = name.to_string_lossy();
        // The machine gets its own scale, which includes this one.
        name.starts_with("WEFT_") && name != guest::TIME_SCALE
            || name.starts_with("CARGO_PROFILE_")
            || VARIABLES.contains(&&*name)
    });
    let words = variables.map(|(name, value)| [name, value].join("=".as_ref()));
    let words = ["env".into()].into_iter().chain(words);
    words.chain(command.iter().cloned()).collect()
}

const VARIABLES: &[&str] = &[
    "CARGO_HOME",
    "CARGO_INCREMENTAL",
    "CARGO_TARGET_DIR",
    "RUSTFLAGS",
    "RUSTUP_HOME",
    "RUSTUP_TOOLCHAIN",
];
