//! The command line of ovn-nbctl(8):
//! `[OPTIONS] COMMAND [OPERANDS] [-- [OPTIONS] COMMAND [OPERANDS]]...`.

use std::ffi::OsString;

use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches, Subcommand, error::ErrorKind};

use super::{
    call::Call,
    commands::{COMMANDS, Command, IN_HELP, OPTIONS},
    table::Style,
};
use crate::arguments::Database;

/// One or more commands that read the same state of a database.
#[derive(Debug)]
pub(crate) struct Invocation {
    pub(super) shared: Shared,
    pub(super) calls: Vec<(&'static Command, Call)>,
}

/// Options that apply to all commands of an invocation.
#[derive(Args, Debug)]
pub(super) struct Shared {
    #[command(flatten)]
    pub(super) database: Database,
    /// Fail after this many seconds; 0 for no limit
    #[arg(short, long, value_name = "SECONDS", default_value_t = 0)]
    pub(super) timeout: u32,
    /// Print one line for each command
    #[arg(long)]
    pub(super) oneline: bool,
    #[command(flatten)]
    pub(super) style: Style,
    /// Options that scripts pass to ovn-nbctl, without effect here.
    #[arg(long = "no-leader-only", aliases = ["leader-only", "no-wait", "no-syslog", "dry-run"], hide = true)]
    _ignored: bool,
    /// The words of further commands, from [`command_first`].
    #[arg(long, hide = true)]
    then: Vec<String>,
}

/// Returns the command that was matched, its arguments, and its own matches.
fn read_call(matches: &ArgMatches) -> Result<(&'static Command, Call, &ArgMatches), clap::Error> {
    let found = matches
        .subcommand()
        .and_then(|(name, matches)| Some((find(name)?, matches)));
    let (command, matches) = found.ok_or_else(|| clap::Error::new(ErrorKind::MissingSubcommand))?;
    let mut call = Call {
        name: command.name(),
        ..Call::default()
    };
    for word in command.usage.split(' ').skip(1) {
        let mut values = matches
            .get_many::<String>(word)
            .into_iter()
            .flatten()
            .cloned();
        match word.strip_prefix("--") {
            Some(name) => call
                .options
                .extend(values.next().map(|value| (name, value))),
            None => call.operands.extend(values),
        }
    }
    Ok((command, call, matches))
}

impl FromArgMatches for Invocation {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let (command, first, matches) = read_call(matches)?;
        let shared = Shared::from_arg_matches(matches)?;
        let mut calls = vec![(command, first)];
        for words in shared
            .then
            .split(|word| word == "--")
            .filter(|words| !words.is_empty())
        {
            let mut words = words.to_vec();
            let name = words.iter().position(|word| !word.starts_with('-'));
            words[..=name.unwrap_or(0)].rotate_right(1);
            let parser = clap::Command::new("weft")
                .no_binary_name(true)
                .subcommands(COMMANDS.iter().map(parser));
            let (command, call, _) = read_call(&parser.try_get_matches_from(words)?)?;
            calls.push((command, call));
        }
        Ok(Invocation { shared, calls })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

impl Subcommand for Invocation {
    fn augment_subcommands(weft: clap::Command) -> clap::Command {
        let names: Vec<&str> = COMMANDS.iter().map(Command::name).collect();
        let help = format!(
            "{EXAMPLES}\n\nAll commands from ovn-nbctl: {}",
            names.join(", ")
        );
        weft.subcommands(COMMANDS.iter().map(|command| {
            Shared::augment_args(parser(command))
                .about(command.about)
                .long_about(None)
                .after_help(&help)
                .hide(!IN_HELP.contains(&command.name()))
        }))
    }

    fn augment_subcommands_for_update(weft: clap::Command) -> clap::Command {
        Self::augment_subcommands(weft)
    }

    fn has_subcommand(name: &str) -> bool {
        find(name).is_some()
    }
}

/// Rewrites a command line for clap: options before the command move behind it, and commands after
/// `--` become values of `--then`. The first word is the program's name. `weft` returns the parser
/// of the whole program.
pub(crate) fn command_first(
    mut words: Vec<OsString>,
    weft: fn() -> clap::Command,
) -> Vec<OsString> {
    let is_option = |word: &OsString| word.as_encoded_bytes().starts_with(b"-");
    let is_ours = |word: &OsString| word.to_str().and_then(find).is_some();
    if words.get(1).is_some_and(is_option)
        && let Some(at) = position_of_command(&words, &weft())
    {
        let mut head: Vec<OsString> = words.drain(1..=at).filter(|word| word != "--").collect();
        head.rotate_right(1);
        words.splice(1..1, head);
    }
    if words.get(1).is_some_and(is_ours)
        && let Some(at) = words.iter().position(|word| word == "--")
        && let rest = &words[at..]
        // Before a single other word, `--` has its usual meaning: the word is no option.
        && (rest.len() > 2 || rest.iter().any(is_ours))
    {
        for word in &mut words[at..] {
            *word = [OsString::from("--then="), word.clone()]
                .into_iter()
                .collect();
        }
    }
    words
}

fn position_of_command(words: &[OsString], weft: &clap::Command) -> Option<usize> {
    let takes_value = |command: &clap::Command, word: &OsString| {
        let options = weft.get_arguments().chain(command.get_arguments());
        let mut options = options.filter(|option| option.get_action().takes_values());
        options.any(|option| {
            let count = option.get_num_args();
            count.is_none_or(|it| it.takes_values()) && flags(option).any(|it| *word == *it)
        })
    };
    for at in 2..words.len() {
        let (previous, word) = (&words[at - 1], &words[at]);
        match weft.find_subcommand(word) {
            Some(command) if !takes_value(command, previous) => return Some(at),
            _ if word.as_encoded_bytes().starts_with(b"-") => {}
            _ if weft
                .get_subcommands()
                .any(|command| takes_value(command, previous)) => {}
            _ => return None,
        }
    }
    None
}

/// Returns the words that name an option, such as `--timeout` and `-t`.
pub(crate) fn flags(option: &Arg) -> impl Iterator<Item = String> {
    let long = option.get_long().map(|long| format!("--{long}"));
    let short = option.get_short().map(|short| format!("-{short}"));
    long.into_iter().chain(short)
}

fn find(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| command.name() == name)
}

/// The parser for a command's own options and operands.
fn parser(command: &Command) -> clap::Command {
    let arguments = command.usage.split(' ').skip(1).map(|word| {
        let argument = Arg::new(word);
        let option = OPTIONS
            .iter()
            .find(|(name, ..)| word.strip_prefix("--") == Some(name));
        match option {
            Some(&(name, "", help)) => argument
                .long(name)
                .help(help)
                .action(ArgAction::Set)
                .num_args(0)
                .default_missing_value(""),
            Some(&(name, value, help)) => argument.long(name).help(help).value_name(value),
            None => {
                let operand = argument
                    .value_name(word.trim_matches(['[', ']', '.']))
                    .required(!word.starts_with('['));
                if word.ends_with("...") {
                    operand.action(ArgAction::Append).num_args(1..)
                } else {
                    operand
                }
            }
        }
    });
    clap::Command::new(command.name())
        .args(arguments)
        .args_override_self(true)
}

const EXAMPLES: &str = "Examples:
  weft show
  weft --db tcp:192.0.2.1:6641 lr-route-list cluster -- lb-list
  weft --bare --columns=name find Logical_Switch_Port up=false
  weft show --db ssl:192.0.2.1:6641 -p key.pem -c cert.pem -C ca.pem";
