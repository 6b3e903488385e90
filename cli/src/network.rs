//! Compiles a northbound database for inspection: `weft lflow-list`, and `weft trace` without a
//! controller.
//!
//! ```text
//! one transaction of selects ─▶ rows ─▶ the compiler, in this process ─▶ a view of logical flows
//!                                └─ a node for every requested-chassis, and a binding for every port that has one
//! ```

use std::{sync::Arc, time::Duration};

use anyhow::{Result, bail};
use weft_compiler::internal::{ExtraInput, apply_extra};
use weft_compiler::{Compilation, Compiler, Input, Options};
use weft_inspect::internal::with_nodes;
use weft_inspect::{Observer, Query, Snapshot};
use weft_ovsdb::{Connection, RowChange};
use weft_schema::{internal::ExtraChange, nb::Change};

use crate::{
    arguments::{Database, LflowList},
    nb::{self, with_hint},
    tables, terminal,
};

/// `weft lflow-list`.
pub(crate) async fn list_logical_flows(arguments: LflowList) -> Result<()> {
    let (inputs, extra) = inputs(&arguments.database, None).await?;
    let (compiler, _) = compile(inputs, extra);
    let view = compiler.view();
    let datapath = match &arguments.only {
        None => None,
        Some(wanted) => {
            let all = view.datapaths();
            let found = all
                .iter()
                .find(|(name, datapath)| **name == **wanted || wanted.parse() == Ok(datapath.uuid));
            let Some((_, datapath)) = found else {
                bail!(
                    "no switch or router is named {wanted:?}; weft ls-list and weft lr-list print all of them"
                );
            };
            Some(*datapath)
        }
    };
    Ok(terminal::write_rows(&view.lflow_list(datapath))?)
}

/// Answers a query from the rows alone.
pub(crate) async fn answer(database: &Database, query: &Query) -> Result<Snapshot> {
    let (inputs, extra) = inputs(database, Some(UNNAMED_NODE)).await?;
    let mut observer = Observer::default();
    observer.compiling(&inputs, 0);
    let (mut compiler, compilation) = compile(inputs, extra);
    observer.compiled(&compilation, Duration::ZERO);
    Ok(Snapshot {
        is_offline: true,
        ..observer.answer(query, Some(&mut compiler), 0)
    })
}

fn compile(inputs: Vec<Input>, extra: Vec<ExtraInput>) -> (Compiler, Compilation) {
    let mut compiler = Compiler::new(Options::default());
    inputs.into_iter().for_each(|input| compiler.apply(input));
    for input in extra {
        apply_extra(&mut compiler, input);
    }
    let compilation = compiler.compile();
    for diagnostic in compiler.diagnostics() {
        tracing::warn!("{diagnostic}");
    }
    (compiler, compilation)
}

/// Reads all rows of the database, and places their ports. Those that request no node are on
/// `default_node`.
async fn inputs(
    database: &Database,
    default_node: Option<&str>,
) -> Result<(Vec<Input>, Vec<ExtraInput>)> {
    let connection = nb::connect_now(database)?;
    let (changes, extra) = with_hint(&database.db, rows(&connection).await)?;
    Ok(with_nodes(changes, extra, default_node))
}

async fn rows(connection: &Connection) -> Result<(Vec<Change>, Vec<ExtraInput>)> {
    let (mut changes, mut extra) = (Vec::new(), Vec::new());
    let add = |table: &'static str, uuid, row| {
        let change = RowChange {
            table: table.into(),
            uuid,
            row: Some(Arc::new(row)),
        };
        changes.extend(Change::from_row_change(&change).transpose()?);
        let other = ExtraChange::from_row_change(&change).transpose()?;
        extra.extend(other.map(ExtraInput::Nb));
        Ok(())
    };
    tables::read(connection, &tables::compiled(connection).await?, add).await?;
    Ok((changes, extra))
}

/// In a trace, the node of all ports that request none.
const UNNAMED_NODE: &str = "its node";
