//! `weft demo`: a small cluster on this machine, and which pods reach each other.
//!
//! ```text
//! weft demo ── checks, one at a time ──▶ sandbox ─▶ weft demo again, inside ─▶ stages ─▶ report
//!   (caller)                              (namespaces that end with the caller)  ├─ fabric: nodes with Open vSwitch
//!                                                                                ├─ weft run, a process of its own
//!                                                                                └─ pods, attached as CNI attaches them
//! ```
//!
//! Invariants: with `--json`, stdout gets exactly one JSON object, even after a failure. The exit
//! status is 0 only if the report is `ok`. Nothing is left behind.
//!
//! Must not: derive the expected result from the network; it comes from the manifests.

mod failover;
mod manifests;
mod matrix;
mod policies;
mod process;
mod progress;
mod report;
mod services;
mod stages;
mod way;

pub(crate) use weft_fabric::sandbox::become_init_if_asked;

use std::{
    ffi::OsString,
    io::IsTerminal,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixListener},
    },
    process::ExitCode,
};

use anyhow::{Context, Result, bail};
use weft_fabric::{
    node::{RUN, check_open_vswitch},
    sandbox::{self, Ended},
};

use crate::{
    arguments::Demo,
    in_one_line,
    inspect::ui,
    shutdown,
    terminal::{self, write_stderr},
};
use progress::Progress;
use report::Report;

/// Runs the demo. The same function runs again inside the sandbox, with the same arguments.
///
/// Must be called before any thread starts.
pub(crate) fn main(arguments: Demo, given: Vec<OsString>) -> ExitCode {
    if sandbox::is_inside() {
        return inside(arguments);
    }
    match outside(&arguments, given) {
        Ok(ended) => {
            // The process in the sandbox prints the report, unless it was killed before.
            if arguments.json && !ended.has_written && !std::io::stdout().is_terminal() {
                print_failure("the demo was killed");
            }
            ended.code
        }
        Err(error) => {
            let line = in_one_line(&error);
            if arguments.json {
                print_failure(&line);
            }
            write_stderr(&format!("weft demo: {line}\n"));
            ExitCode::FAILURE
        }
    }
}

/// Prints the JSON report of a run that could not start.
pub(crate) fn print_failure(error: &str) {
    print_report(&Report {
        error: Some(error.to_owned()),
        ..Report::default()
    });
}

fn print_report(report: &Report) {
    let text = serde_json::to_string(report).expect("strings, numbers and lists are JSON");
    if let Err(error) = terminal::write_stdout(&(text + "\n")) {
        write_stderr(&format!("weft demo: stdout: {error}\n"));
    }
}

fn outside(arguments: &Demo, given: Vec<OsString>) -> Result<Ended> {
    sandbox::check_privileges()?;
    check_open_vswitch()?;
    if let Some(directory) = &arguments.manifests {
        let objects = manifests::Reader::new(directory).objects();
        objects.context("--manifests")?;
        if let Some(hidden) = sandbox::hidden_by(directory) {
            let directory = directory.display();
            bail!(
                "--manifests: {directory}: the demo runs with its own {hidden} and cannot read yours; move the directory elsewhere"
            );
        }
    }
    // Held until the sandbox has ended.
    let _only_one = only_one("weft-demo")?;
    let words = given.into_iter().skip(1);
    let warn = |error: anyhow::Error| {
        write_stderr(&format!("weft demo: no page: {}\n", in_one_line(&error)))
    };
    // This process serves the page, because no browser reaches the network of the sandbox.
    let Some((address, serve)) = arguments
        .keep
        .then(ui::of_demo)
        .and_then(|it| it.map_err(warn).ok())
    else {
        return sandbox::run_inside(words);
    };
    sandbox::run_inside_with(words, &[(PAGE, &address)], |pid| {
        // The thread ends with the process.
        std::thread::spawn(move || {
            serve(format!("/proc/{pid}/root{RUN}/status.sock").into()).map_err(warn)
        });
    })
}

/// Binds an abstract socket, which only one process of a network namespace can do. The kernel
/// releases it when the process ends.
fn only_one(name: &str) -> Result<UnixListener> {
    match UnixListener::bind_addr(&SocketAddr::from_abstract_name(name)?) {
        Ok(claim) => Ok(claim),
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => {
            bail!(
                "another weft demo is running on this machine; wait until it ends, or end it with Ctrl-C"
            )
        }
        Err(error) => Err(error).context("checking for another weft demo"),
    }
}

fn inside(arguments: Demo) -> ExitCode {
    let progress = Progress::new(arguments.json);
    let is_json = arguments.json;
    let is_printed = std::cell::Cell::new(false);
    let on_result = |report: &Report| {
        if is_json {
            print_report(report);
        }
        is_printed.set(true);
    };
    let ended = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(anyhow::Error::from)
        .and_then(|runtime| {
            runtime.block_on(async {
                Ok(stages::run(arguments, progress, on_result, shutdown::on_signal()?).await)
            })
        });
    let (mut report, ending) =
        ended.unwrap_or_else(|error| (Report::default(), stages::Ending::Failed(error)));
    report.error = match &ending {
        stages::Ending::Done => None,
        stages::Ending::Interrupted => Some("interrupted".to_owned()),
        stages::Ending::Failed(error) => Some(in_one_line(error)),
    };
    report.update_ok();
    if let Some(error) = &report.error {
        write_stderr(&format!("weft demo: {error}\n"));
    }
    if is_json && !is_printed.get() {
        print_report(&report);
    }
    match ending {
        stages::Ending::Interrupted => ExitCode::from(INTERRUPTED),
        _ if report.ok => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

/// Variable with the address of the page. It contains the key, and other users can read arguments.
const PAGE: &str = "WEFT_DEMO_PAGE";
/// 128 + SIGINT, as in shells.
const INTERRUPTED: u8 = 130;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_demo_is_refused_until_the_first_has_ended() {
        // A real demo may be running on this machine, so the test uses another name.
        let name = format!("weft-demo-test-{}", std::process::id());
        let first = only_one(&name).expect("none runs");
        let refused = only_one(&name).expect_err("one runs").to_string();
        assert!(
            refused.contains("another weft demo is running"),
            "{refused}"
        );
        drop(first);
        only_one(&name).expect("the first has ended");
    }
}
