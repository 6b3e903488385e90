//! Completion for shells and for kubectl.
//!
//! ```text
//! script of `weft completion SHELL` ─▶ weft __complete -- WORDS ─▶ clap's engine ─▶ names from the northbound database
//! ```
//!
//! The value name of an argument, such as `POD` or `SWITCH|ROUTER`, selects the names that it
//! offers.
//!
//! Must not: report that the database is away; offer a name with characters that a shell
//! interprets.

use std::{collections::BTreeSet, ffi::OsString, path::Path, time::Duration};

use anyhow::Result;
use clap::{Args, FromArgMatches, ValueEnum};
use clap_complete::engine::{self, ArgValueCandidates, CompletionCandidate};
use weft_schema::keys;

use crate::{
    arguments::Database,
    nb,
    nbctl::{
        self,
        need::{Need, Selection},
        rows::{Record, Rows},
    },
    terminal,
};

/// Options of `weft completion`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  source <(weft completion bash)     in ~/.bashrc
  source <(weft completion zsh)      in ~/.zshrc, after compinit
  weft completion fish | source      in ~/.config/fish/config.fish")]
pub(crate) struct Script {
    #[arg(value_enum)]
    shell: Shell,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Shell {
    Bash,
    Fish,
    Zsh,
}

/// Options of `weft __complete`.
#[derive(Args, Debug)]
pub(crate) struct Request {
    /// The words after the program's name; the last one is completed
    #[arg(last = true, required = true)]
    words: Vec<OsString>,
}

pub(crate) fn script(arguments: &Script) -> Result<()> {
    Ok(terminal::write_stdout(match arguments.shell {
        Shell::Bash => include_str!("completion/weft.bash"),
        Shell::Fish => include_str!("completion/weft.fish"),
        Shell::Zsh => include_str!("completion/weft.zsh"),
    })?)
}

/// kubectl completes the words of its plugin by running `kubectl_complete-weft`. Turns that into a
/// request to the plugin.
pub(crate) fn redirect_kubectl(given: &mut Vec<OsString>) {
    if given
        .first()
        .is_some_and(|program| Path::new(program).ends_with("kubectl_complete-weft"))
    {
        let (options, words) = crate::kubectl::split(given);
        *given = [
            vec!["kubectl-weft".into()],
            options,
            vec!["__complete".into(), "--".into()],
            words,
        ]
        .concat();
    }
}

/// Prints a line for each candidate. A tab separates it from its description. `weft` returns the
/// parser of the whole program.
pub(crate) fn complete(request: Request, weft: fn() -> clap::Command) -> Result<()> {
    let mut words = request.words;
    let current = words.pop().unwrap_or_default();
    words.insert(0, "weft".into());
    let mut words = nbctl::command_first(words, weft);
    let mut weft = weft().mut_subcommands(|command| {
        let is_internal = command.get_name().starts_with('_');
        command
            .hide(is_internal)
            .mut_args(|argument| offer_names(argument, &words, &current.to_string_lossy()))
    });
    if words
        .get(1)
        .is_some_and(|word| word.as_encoded_bytes().starts_with(b"-"))
    {
        // So far there are only options before the command, which the engine would not know.
        weft = Database::augment_args(weft);
    }
    let index = words.len();
    words.push(current);
    let folder = std::env::current_dir().ok();
    let candidates = tokio::task::block_in_place(|| {
        engine::complete(&mut weft, words.clone(), index, folder.as_deref())
    });
    let mut text = String::new();
    for candidate in candidates.unwrap_or_default() {
        let value = candidate.get_value().to_string_lossy();
        let is_plain = value
            .chars()
            .all(|letter| letter.is_alphanumeric() || "_-./:=,+@~".contains(letter));
        let is_early_option = value.starts_with('-') && words[index].is_empty();
        if is_plain && !is_early_option && !value.is_empty() {
            let help = candidate
                .get_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            text += &value;
            text.extend(help.lines().next().map(|help| format!("\t{help}")));
            text.push('\n');
        }
    }
    Ok(terminal::write_stdout(&text)?)
}

fn offer_names(argument: clap::Arg, words: &[OsString], current: &str) -> clap::Arg {
    let kinds = argument
        .get_value_names()
        .and_then(<[_]>::first)
        .map_or("", |name| name.as_str());
    if kinds == "TABLE" {
        return argument.add(ArgValueCandidates::new(|| {
            let tables = weft_schema::nb::database_schema().tables;
            tables
                .keys()
                .map(|name| CompletionCandidate::new(&**name))
                .collect::<Vec<_>>()
        }));
    }
    let kinds = match kinds {
        "FROM" => "POD|node/NODE",
        "TO" => "POD|SERVICE|node/NODE",
        kinds => kinds,
    };
    let sources: Vec<Source> = kinds.split('|').filter_map(source).collect();
    if sources.is_empty() {
        return argument;
    }
    let words = words.to_vec();
    // After `shop/`, the rows of all other pods need not be read.
    let namespace = current
        .split_once('/')
        .filter(|it| kinds.starts_with("POD") && it.0 != "node");
    let namespace = namespace.map(|it| it.0.to_owned());
    argument.add(ArgValueCandidates::new(move || {
        let names = tokio::time::timeout(PATIENCE, names(&words, &sources, namespace.as_deref()));
        let names = tokio::runtime::Handle::current()
            .block_on(names)
            .ok()
            .flatten();
        names
            .into_iter()
            .flatten()
            .map(CompletionCandidate::new)
            .collect::<Vec<_>>()
    }))
}

/// A table, the columns to read, and the name that a row offers.
type Source = (&'static str, &'static str, fn(Record<'_>) -> Option<String>);

fn source(kind: &str) -> Option<Source> {
    const PORTS: &str = "Logical_Switch_Port";
    let named = |table| -> Source { (table, "name", |row| Some(row.name().to_owned())) };
    Some(match kind {
        "POD" => (PORTS, "external_ids", |row| object(row, keys::POD)),
        "SERVICE" => ("Load_Balancer", "external_ids", |row| {
            object(row, keys::SERVICE)
        }),
        "NODE" => (PORTS, "options", |row| {
            row.key("options", keys::REQUESTED_CHASSIS)
        }),
        "node/NODE" => (PORTS, "options", |row| {
            Some(format!(
                "node/{}",
                row.key("options", keys::REQUESTED_CHASSIS)?
            ))
        }),
        "SWITCH" => named("Logical_Switch"),
        "SWITCH_PORT" => named(PORTS),
        "ROUTER" => named("Logical_Router"),
        "ROUTER_PORT" => named("Logical_Router_Port"),
        "PORT_GROUP" => named("Port_Group"),
        "LOAD_BALANCER" => named("Load_Balancer"),
        _ => return None,
    })
}

/// `NAMESPACE/NAME` of the object of a row. `None` for a pod's secondary interface, which has
/// slashes in its name.
fn object(row: Record<'_>, key: &str) -> Option<String> {
    let name = row
        .key("external_ids", key)
        .filter(|name| !name.contains('/'))?;
    Some(format!(
        "{}/{name}",
        row.key("external_ids", keys::NAMESPACE)?
    ))
}

async fn names(
    words: &[OsString],
    sources: &[Source],
    namespace: Option<&str>,
) -> Option<BTreeSet<String>> {
    let connection = nb::connect_now(&database(words)?).ok()?;
    let mut trouble = connection.trouble();
    let mut names = BTreeSet::new();
    for (table, column, name) in sources {
        let mut needs = Need::list(&format!("{table}:{column}"), None);
        for (need, namespace) in needs.iter_mut().zip(namespace) {
            need.selection = Selection::InNamespace(namespace.to_owned());
        }
        let rows = tokio::select! {
            rows = Rows::read(&connection, &needs) => rows.ok()?,
            // The prompt must not wait for retries.
            () = async { while trouble.changed().await.is_ok() && trouble.borrow().is_empty() {} } => return None,
        };
        names.extend(rows.unordered(table).filter_map(name));
    }
    Some(names)
}

/// The database that the incomplete command line, or else the environment, names.
fn database(words: &[OsString]) -> Option<Database> {
    let parser = Database::augment_args(clap::Command::new("weft")).no_binary_name(true);
    let flags = Vec::from_iter(parser.get_arguments().flat_map(nbctl::flags));
    let is_flag = |word: &str| flags.iter().any(|flag| flag == word);
    let own = words.windows(2).filter_map(|pair| {
        let (previous, word) = (pair[0].to_str()?, pair[1].to_str()?);
        (is_flag(previous) || is_flag(word.split('=').next()?)).then_some(word)
    });
    // A controller's database is beside its socket, unless `--db` follows.
    let beside = words.windows(2).find_map(|pair| {
        let word = pair[1].to_str()?;
        let socket = word
            .strip_prefix("--socket=")
            .or((pair[0] == "--socket").then_some(word))?;
        let database = crate::status::database_beside(socket.as_ref());
        Some(format!("--db=unix:{}", database.display()))
    });
    let (parser, own) = (
        parser.args_override_self(true),
        beside.as_deref().into_iter().chain(own),
    );
    Database::from_arg_matches(&parser.try_get_matches_from(own).ok()?).ok()
}

/// Time for which a prompt waits for names.
const PATIENCE: Duration = Duration::from_secs(5);
