//! The test programs of `e2e/`: builds them, lists their cases, and divides the packet cases among
//! virtual machines.
//!
//! Must not: know a case by name. The tables in `e2e/tests` say which cases belong together.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
};

use anyhow::{Context, Result, bail, ensure};

use crate::{cargo, process::output, vm};

/// Environment variable that selects packet cases by their names, files or sets.
pub(crate) const SELECTION: &str = "WEFT_CASES";

/// Runs the selected packet cases on the kernel datapath, with a machine for each processor.
pub(crate) fn on_kernel(root: &Path, settings: &vm::Settings, words: &[OsString]) -> Result<()> {
    let program = build(root, "cases")?;
    let names = list(Command::new(&program).args(words))?;
    ensure!(!names.is_empty(), "no case has a name with {words:?}");
    let of_guest = list(Command::new(&program).env(SELECTION, "guest"))?;
    let mut start = vec![OsString::from("env")];
    if of_guest.iter().any(|name| names.contains(name)) {
        start.push(format!("WEFT_KERNEL={}", vm::kernel_folder(root)?.display()).into());
    }
    let processors = thread::available_parallelism().map_or(1, usize::from);
    let machines = processors.min(MACHINES_MAX).min(names.len());
    // A case sometimes waits, so two share a processor. An emulated one is never idle.
    let threads = if settings.may_emulate() { "1" } else { "2" };
    let command = |machine| {
        let share = Vec::from_iter(names.iter().skip(machine).step_by(machines).cloned());
        let mut command = start.clone();
        command.push(format!("{SELECTION}={}", share.join(",")).into());
        command.push(program.clone().into());
        // A case that misses the kernel datapath there has to fail.
        command.extend(["--include-ignored", "--test-threads", threads].map(OsString::from));
        command
    };
    let commands = Vec::from_iter((0..machines).map(command));
    // CARGO_TARGET_DIR may be outside the repository.
    vm::run(root, settings, program.parent(), &commands)
}

/// Returns the names of the cases that a command of a test program selects.
pub(crate) fn list(command: &mut Command) -> Result<Vec<String>> {
    let listed = output(command.arg("--list"))?;
    let names = listed.lines().filter_map(|it| it.strip_suffix(": test"));
    Ok(names.map(str::to_owned).collect())
}

/// Builds the test program `cases` or `kind`, and returns its path.
pub(crate) fn build(root: &Path, test: &str) -> Result<PathBuf> {
    let output = cargo::command()
        // With --workspace, cargo uses the libraries that `make test` has built.
        .args("test --workspace --locked --no-run --test".split(' '))
        .arg(test)
        .arg("--message-format=json-render-diagnostics")
        .current_dir(root)
        .stderr(Stdio::inherit())
        .output()
        .context("could not start cargo")?;
    if !output.status.success() {
        bail!("the test {test} does not build: see cargo's messages above");
    }
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    for message in messages {
        let message: serde_json::Value = message.context("read cargo's messages")?;
        let is_meant = message["target"]["name"] == test;
        if let (true, Some(program)) = (is_meant, message["executable"].as_str()) {
            return Ok(PathBuf::from(program));
        }
    }
    bail!("cargo built the test {test}, but did not report the path of the program")
}

/// Limit for the number of machines, because each needs memory.
const MACHINES_MAX: usize = 8;
