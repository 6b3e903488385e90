//! weft on a real Kubernetes cluster, installed and used the way users do it.
//!
//! ```text
//! a cluster without a network (weft-lab) ─▶ images ─▶ kubectl apply ─▶ the cases, one by one ─▶ deletion
//! ```
//!
//! `make e2e` runs this program, with the images of `cargo xtask images`. WEFT_SUITE selects other
//! cases and clusters (`cases.rs`). After a failure, the state of the cluster is written to
//! `target/e2e/`, and a summary is printed. With WEFT_KEEP=1 the cluster is kept for the next run.
//! With WEFT_SUITE=all, `--list` prints the cases of all suites as `SUITE/NAME`.

mod cases;
mod cluster;
mod report;

use std::fs;
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use anyhow::{Result, ensure};
use libtest_mimic::{Arguments, Completion, Trial};
use weft_lab::program;

use crate::cases::{AfterFailure, Case, Group};
use crate::cluster::{Cluster, folder};
use crate::program::tell;

fn main() -> ExitCode {
    // The harness takes one filter, and `CASES` may have several words.
    let all = Vec::from_iter(std::env::args());
    let is_word = |it: &String| !it.starts_with('-');
    let words = Vec::from_iter(all.iter().skip(1).take_while(|it| is_word(it)).cloned());
    let options = all.iter().take(1).chain(all.iter().skip(1 + words.len()));
    let mut arguments = Arguments::from_iter(options);
    // The cases share the cluster, and their order puts the most basic ones first.
    arguments.test_threads = Some(1);
    match run_suite(&arguments, &words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tell(&format!("{error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn run_suite(arguments: &Arguments, words: &[String]) -> Result<()> {
    let suite = std::env::var("WEFT_SUITE").ok();
    if arguments.list && suite.as_deref() == Some("all") {
        libtest_mimic::run(arguments, names_of_all_suites(words)).exit();
    }
    let groups = cases::of_suite(suite.as_deref())?;
    let all = || groups.iter().flat_map(|group| trials(group, words, None));
    if arguments.list {
        libtest_mimic::run(arguments, all().collect()).exit();
    }
    let is_selected = |trial: &Trial| !arguments.is_filtered_out(trial);
    ensure!(
        all().any(|trial| is_selected(&trial)),
        "no case is selected; --list prints their names"
    );
    // Deletes the files of earlier runs.
    let _ = fs::remove_dir_all(folder());
    fs::create_dir_all(folder())?;
    let mut failures = Vec::new();
    for group in groups {
        if trials(group, words, None).iter().any(is_selected)
            && let Err(error) = run_group(arguments, group, words)
        {
            failures.push(format!("{}{error:#}", group.prefix));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Returns trials that serve only to be listed.
fn names_of_all_suites(words: &[String]) -> Vec<Trial> {
    let mut all = Vec::new();
    for (suite, groups) in cases::SUITES {
        for trial in groups.iter().flat_map(|group| trials(group, words, None)) {
            let name = format!("{suite}/{}", trial.name());
            all.push(Trial::test(name, || Err("no cluster".into())));
        }
    }
    all
}

fn run_group(arguments: &Arguments, group: &'static Group, words: &[String]) -> Result<()> {
    let begin = Instant::now();
    let cluster = group.create_cluster()?;
    let seconds = || begin.elapsed().as_secs();
    tell(&format!("cluster created in {} s", seconds()));
    let conclusion = libtest_mimic::run(arguments, trials(group, words, Some(&cluster)));
    cluster.stop();
    tell(&format!("total time: {} s", seconds()));
    ensure!(
        !conclusion.has_failed(),
        "failed cases: {}",
        conclusion.num_failed
    );
    Ok(())
}

/// Returns the cases with one of these words in their names. Without words, all cases.
fn trials(group: &'static Group, words: &[String], cluster: Option<&Cluster>) -> Vec<Trial> {
    let first_failure = Arc::new(OnceLock::new());
    let trial = |case: &'static Case| {
        let (cluster, first_failure) = (cluster.cloned(), first_failure.clone());
        Trial::ignorable_test(format!("{}{}", group.prefix, case.name), move || {
            let cluster = cluster.ok_or("no cluster")?;
            if let (Some(first), AfterFailure::Stop) = (first_failure.get(), group.after_failure) {
                return Ok(Completion::ignored_with(format!("{first} failed before")));
            }
            let begin = Instant::now();
            let outcome = (case.run)(&cluster);
            tell(&format!("{}: {} s", case.name, begin.elapsed().as_secs()));
            let Err(error) = outcome else {
                return Ok(Completion::Completed);
            };
            let _ = first_failure.set(case.name);
            tell(&format!("{} failed: {error:#}", case.name));
            let name = format!("{}{}", group.prefix.replace("::", "-"), case.name);
            report::write(&cluster, &folder().join(name));
            Err(format!("{error:#}").into())
        })
    };
    let is_meant =
        |it: &Trial| words.is_empty() || words.iter().any(|word| it.name().contains(word));
    group.cases.iter().map(trial).filter(is_meant).collect()
}
