//! The virtual machine from the host's side: a process and its two serial lines.
//!
//! ```text
//! ttyS0, the console ─▶ target/vm/console-1.log; its end is printed if the machine fails
//! ttyS1, the commands ─▶ this program's standard output, up to the line with their exit status
//! ```
//!
//! Must not: outlive this program. `setpriv --pdeathsig` ends it even after `kill -9`.

use std::{
    collections::VecDeque,
    fmt, fs,
    fs::OpenOptions,
    io::{self, BufRead, BufReader, Write},
    path::PathBuf,
    process::{Child, ChildStdout, Command, Stdio},
    sync::mpsc::{Receiver, RecvTimeoutError, sync_channel},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use weft_lab::program::on_one_processor;

use super::guest;

/// The program that runs a guest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Engine {
    /// qemu, with the distribution's kernel.
    Qemu(Accelerator),
    /// User-Mode Linux, which is the kernel itself.
    UserMode,
}

impl Engine {
    /// Factor by which tests extend their timeouts.
    fn time_scale(self) -> u32 {
        match self {
            Engine::Qemu(Accelerator::Kvm) => 2,
            Engine::UserMode => 4,
            Engine::Qemu(Accelerator::Emulation | Accelerator::Counting) => 8,
        }
    }
}

/// qemu's way to run the guest's instructions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Accelerator {
    /// On the host's processor.
    Kvm,
    /// Emulated by qemu, ten to twenty times slower.
    Emulation,
    /// Emulated, with a clock that counts the guest's instructions. Other work on the host then
    /// changes no measured time.
    Counting,
}

impl Accelerator {
    /// Chooses KVM if the processor has it and this user may use it.
    pub(crate) fn of_this_machine() -> Accelerator {
        let opened = OpenOptions::new().read(true).write(true).open("/dev/kvm");
        let processor = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        // A host that is itself a virtual machine may have the device without the processor's
        // support.
        if opened.is_ok() && has_virtualization(&processor) {
            Accelerator::Kvm
        } else {
            Accelerator::Emulation
        }
    }

    /// qemu's options for a node of a Kubernetes cluster. Its large programs need room for their
    /// translations. An old model keeps them from vector instructions, which qemu emulates slowly.
    pub(crate) fn options_of_node(self) -> [&'static str; 4] {
        match self {
            Accelerator::Kvm => ["-accel", "kvm", "-cpu", self.processor()],
            Accelerator::Emulation | Accelerator::Counting => {
                ["-accel", "tcg,tb-size=640", "-cpu", "Nehalem"]
            }
        }
    }

    fn options(self) -> &'static [&'static str] {
        match self {
            Accelerator::Kvm => &["-accel", "kvm"],
            Accelerator::Emulation => &["-accel", "tcg"],
            // An instruction takes 2² ns, which is about the speed of the emulation.
            Accelerator::Counting => &["-accel", "tcg", "-icount", "shift=2"],
        }
    }

    /// The processor model. An emulated one lacks features that the kernel would use all the time,
    /// without a benefit here: a fifth level of page tables, and memory protection.
    fn processor(self) -> &'static str {
        match self {
            Accelerator::Kvm => "max",
            Accelerator::Emulation | Accelerator::Counting => {
                "max,la57=off,pku=off,smap=off,smep=off"
            }
        }
    }
}

impl fmt::Display for Accelerator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Accelerator::Kvm => "KVM",
            Accelerator::Emulation => "an emulated processor",
            Accelerator::Counting => "an emulated processor whose clock counts instructions",
        })
    }
}

/// Additional factor for timeouts, from the environment: a user can set it on a busy host.
fn own_time_scale() -> Result<u32> {
    match std::env::var(guest::TIME_SCALE) {
        Ok(scale) => scale.parse().with_context(|| {
            format!(
                "{} is {scale:?}, but must be a whole number",
                guest::TIME_SCALE
            )
        }),
        Err(_) => Ok(1),
    }
}

/// Returns whether /proc/cpuinfo lists Intel's or AMD's virtualization extension.
fn has_virtualization(processor: &str) -> bool {
    let mut flags = processor.lines().filter(|line| line.starts_with("flags"));
    flags.any(|line| {
        line.split_whitespace()
            .any(|flag| flag == "vmx" || flag == "svm")
    })
}

/// A virtual machine that can be started.
#[derive(Debug)]
pub(super) struct Machine {
    /// Path of the kernel's image.
    pub kernel: PathBuf,
    /// Path of the initramfs.
    pub initramfs: PathBuf,
    /// File for the output of the console.
    pub console: PathBuf,
    /// The program that runs it.
    pub engine: Engine,
    /// Its number among the running machines.
    pub slot: u8,
    /// Lock on the initramfs, which keeps other runs from this machine's files.
    pub _lock: fs::File,
    /// Prefix of its lines of output.
    pub label: String,
}

impl Machine {
    /// Boots, and prints the commands' output. Fails if they do.
    pub(super) fn run(&self, time: Duration) -> Result<()> {
        let deadline = Instant::now() + time;
        let mut running = self.start()?;
        let mut last = VecDeque::new();
        loop {
            match running.next_line(deadline) {
                Output::Line(line) if line == guest::READY => {}
                Output::Line(line) => match line.strip_prefix(guest::STATUS) {
                    Some("0") => return Ok(()),
                    Some(status) if self.label.is_empty() => {
                        bail!("the command ended with {status}: see its output above")
                    }
                    // The lines of other machines follow, and a long log may be cut.
                    Some(status) => bail!(
                        "the command ended with {status}; its last lines:\n{}",
                        Vec::from(last).join("\n")
                    ),
                    None => {
                        writeln!(io::stdout(), "{}{line}", self.label)?;
                        if last.len() == OUTPUT_TAIL {
                            last.pop_front();
                        }
                        last.push_back(line);
                    }
                },
                Output::Timeout => bail!(
                    "the machine was not done after {} minutes; its console ended with:\n{}",
                    time.as_secs() / 60,
                    self.console_tail()
                ),
                Output::End => {
                    let status = running.process.wait()?;
                    bail!(
                        "the machine ended without a result ({status}); its console ended with:\n{}",
                        self.console_tail()
                    )
                }
            }
        }
    }

    /// Returns whether the machine boots in the time that KVM may take.
    pub(super) fn boots_quickly(&self) -> Result<bool> {
        let first = self.start()?.next_line(Instant::now() + KVM_BOOT_TIME);
        Ok(first == Output::Line(guest::READY.to_owned()))
    }

    fn start(&self) -> Result<Running> {
        // The kernel passes unknown words to the first process, as environment variables.
        let kernel_line = format!(
            "{KERNEL_LINE} {}={}",
            guest::TIME_SCALE,
            self.engine.time_scale().saturating_mul(own_time_scale()?)
        );
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL"]);
        match self.engine {
            Engine::Qemu(accelerator) => self.add_qemu(&mut command, accelerator, &kernel_line),
            Engine::UserMode => self.add_user_mode(&mut command, &kernel_line)?,
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        let process = command.stderr(Stdio::piped()).spawn();
        let process = process.context("could not start setpriv: run xtask/setup.sh vm")?;
        let mut running = Running {
            process,
            lines: None,
        };
        let output = running.process.stdout.take().context("a pipe")?;
        running.lines = Some(lines_of(output)?);
        // User-Mode Linux polls its console, which a file does not allow.
        let mut console = running.process.stderr.take().context("a pipe")?;
        let mut log = fs::File::create(&self.console)?;
        thread::spawn(move || io::copy(&mut console, &mut log));
        Ok(running)
    }

    fn add_user_mode(&self, command: &mut Command, kernel_line: &str) -> Result<()> {
        let name = self.initramfs.file_name().context("a file")?;
        command
            .args(on_one_processor(self.slot.into())?)
            .arg(&self.kernel)
            .args(kernel_line.split(' '))
            .args(["seccomp=on", "con=null", "ssl0=null,fd:2", "ssl1=null,fd:1"])
            .arg(format!("mem={MEMORY}"))
            // Relative paths, because the kernel splits its command line at spaces.
            .arg(format!("initrd={}", name.display()))
            .args(["uml_dir=pids", &format!("umid={}", name.display())])
            .current_dir(self.initramfs.parent().context("a folder")?);
        Ok(())
    }

    fn add_qemu(&self, command: &mut Command, accelerator: Accelerator, kernel_line: &str) {
        command
            .args(["qemu-system-x86_64", "-no-user-config", "-nodefaults"])
            .args(["-machine", "q35", "-cpu", accelerator.processor()])
            .args(accelerator.options())
            .args(["-m", MEMORY])
            .args(["-display", "none", "-no-reboot", "-append", kernel_line])
            .arg("-kernel")
            .arg(&self.kernel)
            .arg("-initrd")
            .arg(&self.initramfs)
            .arg("-virtfs")
            .arg(format!(
                "local,path=/,mount_tag={},security_model=none,readonly=on,multidevs=remap",
                guest::ROOT_TAG
            ))
            .args(["-serial", "file:/dev/stderr"])
            .args([
                "-chardev",
                "stdio,id=commands,signal=off",
                "-serial",
                "chardev:commands",
            ]);
    }

    fn console_tail(&self) -> String {
        let text = fs::read(&self.console).unwrap_or_default();
        let text = String::from_utf8_lossy(&text).replace('\r', "");
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(CONSOLE_TAIL)..].join("\n")
    }
}

/// A running machine. It is killed when this value is dropped.
struct Running {
    process: Child,
    lines: Option<Receiver<String>>,
}

#[derive(Debug, PartialEq, Eq)]
enum Output {
    Line(String),
    Timeout,
    End,
}

impl Running {
    fn next_line(&self, deadline: Instant) -> Output {
        let Some(lines) = &self.lines else {
            return Output::End;
        };
        match lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(line) => Output::Line(line),
            Err(RecvTimeoutError::Timeout) => Output::Timeout,
            Err(RecvTimeoutError::Disconnected) => Output::End,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // An error means that it has ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Reads lines from a serial line. The channel is bounded: a slow reader slows the guest down, and
/// no line is lost.
fn lines_of(output: ChildStdout) -> Result<Receiver<String>> {
    let (sender, receiver) = sync_channel(16);
    thread::Builder::new()
        .name("serial line".to_owned())
        .spawn(move || {
            let mut reader = BufReader::new(output);
            let mut line = Vec::new();
            while reader
                .read_until(b'\n', &mut line)
                .is_ok_and(|read| read > 0)
            {
                let text = String::from_utf8_lossy(&line)
                    .trim_end_matches(['\r', '\n'])
                    .to_owned();
                line.clear();
                if sender.send(text).is_err() {
                    break;
                }
            }
        })?;
    Ok(receiver)
}

/// Time limit for booting with KVM, which usually takes two seconds.
const KVM_BOOT_TIME: Duration = Duration::from_secs(20);
const MEMORY: &str = "3G";
const CONSOLE_TAIL: usize = 40;
/// Enough for the summary of one failed case.
const OUTPUT_TAIL: usize = 18;
/// The kernel's command line. A panic ends the machine at once. No clock source is set: on a busy
/// host the kernel calibrates an emulated processor's time stamp counter wrongly, and a clock based
/// on it runs several times too fast.
const KERNEL_LINE: &str =
    "console=ttyS0 loglevel=5 panic=-1 mitigations=off hostname=localhost rdinit=/init";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn virtualization_is_detected_from_the_processors_flags() {
        for (flags, expected) in [
            ("flags\t\t: fpu vmx sse", true),
            ("flags\t\t: fpu svm", true),
            ("flags\t\t: fpu svm_lock hypervisor", false),
            ("vmx flags\t: ept", false),
        ] {
            let processor = format!("processor\t: 0\n{flags}\nbugs\t: vmx\n");
            assert_eq!(has_virtualization(&processor), expected, "{flags}");
        }
    }
}
