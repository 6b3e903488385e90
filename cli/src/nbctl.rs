//! The read-only commands of `ovn-nbctl`, with its names, options and output.
//!
//! ```text
//! arguments ─▶ calls ─▶ one transaction for the rows and columns that they need ─▶ rows ─▶ lines of each call
//! ```
//!
//! `commands.rs` is the table of all commands. Unlike `ovn-nbctl`, weft escapes control characters
//! in every line.
//!
//! Must not: write to the database.

mod arguments;
mod call;
mod commands;
mod lists;
pub(crate) mod need;
mod records;
mod routers;
pub(crate) mod rows;
mod switches;
mod table;
mod value;

use std::time::Duration;

use anyhow::{Context, Result};
use clap::{FromArgMatches as _, Subcommand as _};
use weft_ovsdb::{Connection, MonitorTable};
use weft_stream::internal::Remotes;
use weft_untrusted::printable;

use crate::{
    arguments::Certificates,
    nb::{self, with_hint},
    terminal,
};
pub(crate) use arguments::{Invocation, command_first, flags};
use call::Call;
use need::Need;
use rows::Rows;

/// Runs the commands. Prints nothing if one of them fails.
pub(crate) async fn run(invocation: Invocation) -> Result<()> {
    let connection = nb::connect_now(&invocation.shared.database)?;
    let text = answer(&connection, &invocation);
    let text = match invocation.shared.timeout {
        0 => text.await,
        seconds => tokio::time::timeout(Duration::from_secs(seconds.into()), text)
            .await
            .ok()
            .with_context(|| format!("no result within the --timeout of {seconds} s"))?,
    };
    Ok(terminal::write_stdout(&text?)?)
}

/// Returns the output of `list` for the tables that weft compiles.
pub(crate) async fn list(remote: &Remotes, certificates: &Certificates) -> Result<String> {
    let connection = nb::connect_now_to(remote, certificates)?;
    let tables = with_hint(remote, crate::tables::compiled(&connection).await)?;
    let words = tables
        .iter()
        .flat_map(|table| ["--", "list", table])
        .skip(1);
    let parser = || Invocation::augment_subcommands(clap::Command::new("weft"));
    let words = command_first(
        ["weft"].into_iter().chain(words).map(Into::into).collect(),
        parser,
    );
    let mut invocation = Invocation::from_arg_matches(&parser().try_get_matches_from(words)?)?;
    invocation.shared.database.db = remote.clone();
    answer(&connection, &invocation).await
}

async fn answer(connection: &Connection, invocation: &Invocation) -> Result<String> {
    let remote = &invocation.shared.database.db;
    let schema = with_hint(remote, connection.schema().await.map_err(Into::into))?;
    let mut needs = Vec::new();
    for (command, call) in &invocation.calls {
        needs.extend(match command.reads {
            commands::NAMED_TABLE => records::needs(&schema, call)?,
            reads if call.option("all").is_some() => Need::list(reads, None),
            reads => Need::list(reads, call.operands.first()),
        });
    }
    // Only `wait-until` repeats the loop: it returns `NotYet` until its conditions hold. The rows
    // are read again once the monitor has started, and after each of its events.
    let mut monitor = None;
    loop {
        let rows = with_hint(remote, Rows::read(connection, &needs).await)?;
        match print(&rows, invocation) {
            Err(error) if error.is::<records::NotYet>() => {}
            outcome => return outcome,
        }
        if let Some(monitor) = &mut monitor {
            weft_ovsdb::Monitor::next(monitor)
                .await
                .context("the connection is closed")?;
        } else {
            let tables = schema
                .tables
                .keys()
                .filter(|table| needs.iter().any(|need| need.table == **table));
            monitor = Some(
                connection
                    .monitor(tables.cloned().map(MonitorTable::new).collect())
                    .await?,
            );
        }
    }
}

fn print(rows: &Rows, invocation: &Invocation) -> Result<String> {
    let shared = &invocation.shared;
    let mut all = Vec::new();
    let mut has_table = false;
    for (command, call) in &invocation.calls {
        match command.print {
            commands::Print::Lines(print) if shared.oneline => {
                all.push(print(rows, call)?.join("\n").replace('\\', "\\\\"));
            }
            commands::Print::Lines(print) => all.extend(print(rows, call)?),
            commands::Print::Table(print) => {
                if has_table && shared.style.separates_tables() {
                    all.push(String::new());
                }
                has_table = true;
                all.extend(shared.style.lines(&print(rows, call)?));
            }
        }
    }
    Ok(all
        .iter()
        .map(|line| printable(line, usize::MAX) + "\n")
        .collect())
}

/// Output of a command, without line feeds.
type Lines = Result<Vec<String>>;
