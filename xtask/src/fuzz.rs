//! Fuzzing: builds every fuzzer of `fuzz/`, and runs each with its seeds for a limited time.
//!
//! ```text
//! fuzz/fuzz_targets/NAME.rs ── cargo build, instrumented ──▶ NAME ◀── fuzz/corpus/NAME: seeds, and inputs that reached new code
//!                                                              └─▶ fuzz/artifacts/NAME: inputs that failed
//! ```
//!
//! This replaces cargo-fuzz, which needs a nightly compiler for sanitizers. Code without `unsafe`
//! hardly benefits from those, and the stable compiler can instrument for coverage.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail};

use crate::{cargo, process};

/// Runs every fuzzer for `FUZZ_SECONDS`. `FUZZ_TARGETS` selects fuzzers by words in their names.
pub(crate) fn run(root: &Path) -> Result<()> {
    let seconds = std::env::var("FUZZ_SECONDS").unwrap_or_else(|_| "30".to_owned());
    let _: u32 = seconds.parse().with_context(|| {
        format!("FUZZ_SECONDS is {seconds:?}, but must be a whole number of seconds")
    })?;
    let wanted = std::env::var("FUZZ_TARGETS").unwrap_or_default();
    let mut targets = targets(root)?;
    targets.retain(|target| {
        let mut words = wanted.split_whitespace().peekable();
        words.peek().is_none() || words.any(|word| target.contains(word))
    });
    if targets.is_empty() {
        bail!("FUZZ_TARGETS is {wanted:?}, which matches no file name in fuzz/fuzz_targets");
    }
    let folder = build(root, &targets)?;
    process::run(
        cargo::command()
            .args([
                "run",
                "--locked",
                "--quiet",
                "--package=weft-fuzz",
                "--bin=seeds",
                "--",
            ])
            .arg(root.join("fuzz/corpus"))
            .current_dir(root),
    )?;
    // All fuzzers run, so that one failure does not hide another.
    let mut broken = Vec::new();
    for target in targets {
        let corpus = root.join("fuzz/corpus").join(&target);
        let artifacts = root.join("fuzz/artifacts").join(&target);
        std::fs::create_dir_all(&artifacts)
            .with_context(|| format!("creating {}", artifacts.display()))?;
        let run = Command::new(folder.join(&target))
            .arg(format!("-max_total_time={seconds}"))
            .arg(format!("-artifact_prefix={}/", artifacts.display()))
            .args(["-timeout=20", "-rss_limit_mb=2048", "-max_len=8192"])
            .args(["-print_final_stats=1", "-verbosity=0"])
            .arg(&corpus)
            .current_dir(root)
            .status()
            .with_context(|| format!("starting the fuzzer {target}"))?;
        println!("-- {target}: {seconds} s, {run}");
        if !run.success() {
            broken.push(target);
        }
    }
    match broken.is_empty() {
        true => Ok(()),
        false => bail!(
            "these fuzzers failed: {}. See the messages above; the inputs are in fuzz/artifacts/NAME/, and \
             `cargo test -p weft-fuzz` runs them again",
            broken.join(", ")
        ),
    }
}

fn targets(root: &Path) -> Result<Vec<String>> {
    let folder = root.join("fuzz/fuzz_targets");
    let mut names = Vec::new();
    for file in
        std::fs::read_dir(&folder).with_context(|| format!("reading {}", folder.display()))?
    {
        let path = file?.path();
        names.extend(
            path.file_stem()
                .map(|name| name.to_string_lossy().into_owned()),
        );
    }
    names.sort();
    Ok(names)
}

/// Builds the fuzzers; returns their folder.
fn build(root: &Path, targets: &[String]) -> Result<PathBuf> {
    let host = host()?;
    let target = root.join("fuzz/target");
    // With an explicit target, cargo does not instrument build scripts and macros.
    process::run(
        cargo::command()
            .args(["build", "--release", "--locked", "--package=weft-fuzz"])
            .args(["--features=libfuzzer", "--target", &host, "--target-dir"])
            .arg(&target)
            .args(targets.iter().map(|target| format!("--bin={target}")))
            .env("RUSTFLAGS", INSTRUMENTED.join(" "))
            // Link-time optimisation would compile all libraries again for each fuzzer.
            .env("CARGO_PROFILE_RELEASE_LTO", "off")
            .current_dir(root),
    )?;
    Ok(target.join(host).join("release"))
}

fn host() -> Result<String> {
    let output = Command::new("rustc")
        .arg("-vV")
        .output()
        .context("starting rustc")?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let host = text.lines().find_map(|line| line.strip_prefix("host: "));
    Ok(host
        .with_context(|| format!("rustc -vV does not print its host: {text}"))?
        .to_owned())
}

/// Coverage for libFuzzer, and the checks of a debug build. The pass instruments only one codegen
/// unit, so there is only one.
const INSTRUMENTED: &[&str] = &[
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
    "-Cdebug-assertions=yes",
    "-Coverflow-checks=yes",
    "-Ccodegen-units=1",
    "--cfg=fuzzing",
];
