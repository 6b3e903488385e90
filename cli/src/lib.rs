//! The `weft` program as a library: its command line, and one file for each command.
//!
//! ```text
//! main_from(arguments) ─▶ arguments ─▶ run · nb · show · demo ─▶ the crates that do the work
//!                                       status 0, or one line on stderr and status 1 (2: the command line itself)
//! ```
//!
//! It is a library so that a test binary can act as the program: end-to-end tests start their own
//! executable again, as the init process of a sandbox and as `weft run`. If the program is called
//! `kubectl-weft`, `kubectl` runs the command in the cluster instead.
//!
//! Must not: contain logic that another crate could use. A command parses, calls and prints.

mod api_server;
mod arguments;
mod certificates;
mod check;
mod clean_up;
mod command;
mod completion;
#[cfg(feature = "demo")]
mod demo;
#[cfg(not(feature = "demo"))]
#[path = "no_demo.rs"]
mod demo;
mod inspect;
mod kubectl;
mod logging;
mod nb;
mod nbctl;
mod network;
mod pki;
mod preview;
mod proxy;
mod record_file;
mod run;
mod shutdown;
mod status;
mod tables;
#[cfg_attr(
    not(feature = "demo"),
    expect(dead_code, reason = "only the demo writes in colours")
)]
mod terminal;

use std::{ffi::OsString, process::ExitCode};

use anyhow::{Result, anyhow};
use clap::{
    CommandFactory as _, Parser,
    error::{ContextKind, ErrorKind},
};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use weft_untrusted::printable;

pub use command::Arguments;
use command::Command;
use terminal::in_one_line;

/// Runs the command that the arguments name, and returns the exit status. The first argument is the
/// program's name. Errors are printed to stderr.
///
/// Must be called first in `main`, before any thread starts: a sandbox starts this program again as
/// its init process.
pub fn main_from(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    if let Some(code) = demo::become_init_if_asked() {
        return code;
    }
    let mut given: Vec<OsString> = arguments.into_iter().collect();
    completion::redirect_kubectl(&mut given);
    let mut kubectl_options = None;
    if kubectl::is_caller(given.first()) {
        let (options, words) = kubectl::split(&given);
        let is_local =
            Arguments::try_parse_from(given.iter().take(1).chain(&words)).is_ok_and(|it| {
                matches!(
                    it.command,
                    Command::Check(_)
                        | Command::Preview(_)
                        | Command::Suggest(_)
                        | Command::Assert(_)
                )
            });
        given.truncate(1);
        given.extend(words);
        match is_local {
            // It runs on this machine, and has kubectl's options itself.
            true => given.extend(options),
            false => kubectl_options = Some(options),
        }
    }
    let arguments =
        match Arguments::try_parse_from(nbctl::command_first(given.clone(), Arguments::command)) {
            Ok(arguments) => arguments,
            Err(error) => return refuse(&error, &given),
        };
    if let Some(options) = kubectl_options {
        let words = given.get(1..).unwrap_or_default();
        if let Command::Inspect(command) = &arguments.command {
            let plugin = inspect::Plugin {
                options: &options,
                words,
            };
            return inspect::main(command, Some(plugin))
                .unwrap_or_else(|error| exit_code(Err(error)));
        }
        return exit_code(match arguments.command {
            Command::Nbctl(_) | Command::Complete(_) | Command::LflowList(_) => {
                kubectl::forward(&options, words)
            }
            _ => Err(anyhow!(kubectl::OTHER_COMMAND)),
        });
    }
    let level = arguments
        .log
        .level
        .as_deref()
        .unwrap_or(match arguments.command {
            Command::Run(_) | Command::Nb(_) | Command::Northd(_) | Command::Controller(_) => {
                // kube_client is silent: the caller logs a failed request and its next retry.
                "info,kube_client=off"
            }
            Command::CleanUp(_) | Command::FindApiServer(_) => "info,kube_client=off",
            Command::Proxy(_) => "info,kube_client=off",
            // weft_ovsdb logs errors only: while the demo starts, its servers are not listening
            // yet.
            Command::Demo(_) => "warn,weft_ovsdb=error",
            Command::Check(_) | Command::Preview(_) | Command::Suggest(_) | Command::Assert(_) => {
                "off"
            }
            // The command prints its error itself.
            _ => "error",
        });
    if let Err(message) = logging::start(arguments.log.log_format, level) {
        terminal::write_stderr(&format!("weft: {message}\n"));
        return ExitCode::from(USAGE);
    }
    // The demo must start its sandbox before any thread, and has its own exit statuses.
    if let Command::Demo(arguments) = arguments.command {
        return demo::main(arguments, given);
    }
    let mut command = arguments.command;
    let outcome = match &mut command {
        Command::Inspect(command) => inspect::main(command, None),
        Command::Check(arguments) => check::main(arguments),
        Command::Preview(arguments) => preview::main(arguments),
        Command::Suggest(arguments) => preview::suggest(arguments),
        Command::Assert(arguments) => preview::assert(arguments),
        _ => return exit_code(on_runtime(command)),
    };
    outcome.unwrap_or_else(|error| exit_code(Err(error)))
}

fn exit_code(outcome: Result<()>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let line = printable(in_one_line(&error), ERROR_MAX);
            terminal::write_stderr(&format!("weft: {line}\n"));
            ExitCode::FAILURE
        }
    }
}

fn on_runtime(command: Command) -> Result<()> {
    allow_many_files();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        match command {
            Command::Run(arguments) => run::run(arguments).await,
            Command::Nb(arguments) => nb::run(arguments).await,
            Command::Northd(arguments) => run::northd(arguments).await,
            Command::Controller(arguments) => run::controller(arguments).await,
            Command::Proxy(arguments) => proxy::run(arguments).await,
            Command::Nbctl(invocation) => nbctl::run(invocation).await,
            Command::Completion(arguments) => completion::script(&arguments),
            Command::Complete(request) => completion::complete(request, Arguments::command),
            Command::LflowList(arguments) => network::list_logical_flows(arguments).await,
            Command::CleanUp(arguments) => clean_up::run(arguments).await,
            Command::FindApiServer(arguments) => api_server::find(&arguments),
            Command::Pki(command) => pki::run(command).await,
            Command::Check(_)
            | Command::Demo(_)
            | Command::Inspect(_)
            | Command::Preview(_)
            | Command::Suggest(_)
            | Command::Assert(_) => {
                unreachable!("these start their own runtime")
            }
        }
    })
}

/// Handles a command line that clap did not accept as a command, and returns the exit status. Help
/// and version go to stdout. An invalid value is reported in one line, with its flag and the valid
/// values. clap prints all other errors, with the usage.
fn refuse(error: &clap::Error, given: &[OsString]) -> ExitCode {
    if !error.use_stderr() {
        // Ignored: a reader such as `head` may close the pipe early.
        let _ = error.print();
        return ExitCode::SUCCESS;
    }
    let line = bad_value(error);
    // With --json, the demo prints a JSON object even for an invalid command line. Its name may
    // come after global options, so all arguments are searched.
    if ["demo", "--json"]
        .iter()
        .all(|word| given.iter().any(|argument| argument == word))
    {
        let text = line.clone().unwrap_or_else(|| error.to_string());
        demo::print_failure(text.lines().next().unwrap_or(""));
    }
    match line {
        Some(line) => terminal::write_stderr(&format!("weft: {line}\n")),
        None => drop(error.print()),
    }
    ExitCode::from(USAGE)
}

/// Returns the line that reports an invalid value, or `None` for any other error.
fn bad_value(error: &clap::Error) -> Option<String> {
    if !matches!(
        error.kind(),
        ErrorKind::ValueValidation | ErrorKind::InvalidValue
    ) {
        return None;
    }
    let flag = error.get(ContextKind::InvalidArg)?;
    let value = error.get(ContextKind::InvalidValue)?;
    let valid = error
        .get(ContextKind::ValidValue)
        .map(ToString::to_string)
        .filter(|valid| !valid.is_empty());
    let why = match (std::error::Error::source(error), valid) {
        (Some(source), _) if source.is::<std::num::ParseIntError>() => {
            "not a whole number, or too large".to_owned()
        }
        (Some(source), _) => source.to_string(),
        (None, Some(valid)) => format!("not valid; write one of: {valid}"),
        (None, None) => "the value is missing".to_owned(),
    };
    let value = value.to_string();
    // Some messages already contain the value.
    if value.is_empty() || why.contains(&value) {
        Some(format!("{flag}: {why}"))
    } else {
        Some(format!("{flag}: {value:?}: {why}"))
    }
}

/// Maximum length of an error, in characters. It can contain text of a server.
const ERROR_MAX: usize = 8_192;
/// Exit status for an invalid command line, by convention.
const USAGE: u8 = 2;

/// Raises the limit of open files. Each node needs two connections, and the usual soft limit, which
/// exists for programs that use select(2), is too low for a thousand nodes.
fn allow_many_files() {
    if let Ok((_, most)) = getrlimit(Resource::RLIMIT_NOFILE) {
        // Every process may raise its soft limit to the hard limit.
        let _raised = setrlimit(Resource::RLIMIT_NOFILE, most, most);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(arguments: &[&str]) -> String {
        let arguments = std::iter::once("weft").chain(arguments.iter().copied());
        let error = Arguments::try_parse_from(arguments).expect_err("a bad value");
        bad_value(&error).expect("one line")
    }

    #[test]
    fn an_invalid_value_is_reported_in_one_line_with_its_flag_and_the_valid_values() {
        for (arguments, line) in [
            (
                &["demo", "--nodes", "x"][..],
                "--nodes <NUMBER>: \"x\": not a number of nodes; write 1 to 64",
            ),
            (
                &["demo", "--nodes", "0"],
                "--nodes <NUMBER>: \"0\": not a number of nodes; write 1 to 64",
            ),
            (
                &["demo", "--nodes", "-1"],
                "--nodes <NUMBER>: \"-1\": not a number of nodes; write 1 to 64",
            ),
            (
                &["demo", "--nodes"],
                "--nodes <NUMBER>: the value is missing",
            ),
            (
                &["show", "--log-format", "xml"],
                "--log-format <FORMAT>: \"xml\": not valid; write one of: text, json",
            ),
            (
                &[
                    "run",
                    "--manifests",
                    "m",
                    "--nodes",
                    "n",
                    "--cluster-cidr",
                    "10.0.0.1/8",
                ],
                "--cluster-cidr <CIDR>: \"10.0.0.1/8\": has bits set after the prefix; write 10.0.0.0/8",
            ),
        ] {
            assert_eq!(refused(arguments), line);
        }
        for number in ["x", "1.5", "99999999999999999999"] {
            let line = refused(&["pki", "init", "/x", &format!("--days={number}")]);
            assert_eq!(
                line,
                format!("--days <DAYS>: {number:?}: not a whole number, or too large")
            );
        }
        for probe in [
            "tcp:x",
            "tcp:",
            "tcp",
            "tcp:0",
            "tcp:+80",
            "udp:70000",
            "sctp:1",
            "icmp:1",
        ] {
            let line = refused(&["demo", "--probe", &format!("icmp,{probe}")]);
            assert_eq!(
                line,
                format!(
                    "--probe <PROBES>: unknown probe {probe:?}; write icmp, tcp:PORT or udp:PORT, with PORT from 1 to 65535"
                )
            );
        }
        let listen = refused(&["nb", "--listen", "ptcp:x"]);
        assert!(
            listen.starts_with("--listen <REMOTE>: ") && listen.contains("ptcp:x"),
            "{listen}"
        );
        let remote = refused(&["show", "--db", "nowhere"]);
        assert!(
            remote.starts_with("--db <REMOTE>: ") && remote.contains("unix:PATH"),
            "{remote}"
        );
    }

    #[test]
    fn the_command_line_is_well_formed() {
        Arguments::command().debug_assert();
    }

    /// A wrapped example is neither a valid command nor valid YAML.
    #[test]
    fn examples_in_the_help_fit_a_terminal() {
        let mut commands = vec![Arguments::command()];
        while let Some(command) = commands.pop() {
            let help = command.get_after_help().map(ToString::to_string);
            for line in help.iter().flat_map(|help| help.lines()) {
                let is_example = line.starts_with(' ');
                assert!(
                    !is_example || line.chars().count() <= 80,
                    "{}: {line}",
                    command.get_name()
                );
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn a_cause_that_the_previous_message_contains_is_skipped() {
        let error = anyhow::anyhow!("no such file")
            .context("a.yaml: no such file; give another")
            .context("nodes");
        assert_eq!(
            in_one_line(&error),
            "nodes: a.yaml: no such file; give another"
        );
    }
}
