//! Compiles a northbound database for inspection: `weft lflow-list`, and `weft trace` without a
//! controller.
//!
//! ```text
//! one transaction of selects ─▶ rows ─▶ the compiler, in this process ─▶ a view of logical flows
//!                                └─ a node for every requested-chassis, and a binding for every port that has one
//! ```

use std::{sync::Arc, time::Duration};

use anyhow::{Result, bail};
use weft_compiler::internal::{Update, apply_updates};
use weft_compiler::{Compilation, Compiler, Options};
use weft_inspect::internal::{Facts, begin_compilation, facts_of, with_nodes};
use weft_inspect::{Observer, Query};
use weft_ovsdb::{Connection, RowChange};
use weft_schema::internal::RowUpdate;

use crate::{
    arguments::{Database, LflowList},
    nb::{self, with_hint},
    tables, terminal,
};

/// `weft lflow-list`.
pub(crate) async fn list_logical_flows(arguments: LflowList) -> Result<()> {
    let inputs = inputs(&arguments.database, None).await?;
    let (compiler, _) = compile(inputs);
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
pub(crate) async fn answer(database: &Database, query: &Query) -> Result<Facts> {
    let inputs = inputs(database, Some(UNNAMED_NODE)).await?;
    let mut observer = Observer::default();
    begin_compilation(&mut observer, &inputs, 0);
    let (mut compiler, compilation) = compile(inputs);
    observer.compiled(&compilation, Duration::ZERO);
    let mut facts = facts_of(&observer, query, Some(&mut compiler), 0);
    facts.is_offline = true;
    Ok(facts)
}

fn compile(inputs: Vec<Update>) -> (Compiler, Compilation) {
    let mut compiler = Compiler::new(Options::default());
    apply_updates(&mut compiler, inputs);
    let compilation = compiler.compile();
    for diagnostic in compiler.diagnostics() {
        tracing::warn!("{diagnostic}");
    }
    (compiler, compilation)
}

/// Reads all rows of the database, and places their ports. Those that request no node are on
/// `default_node`.
async fn inputs(database: &Database, default_node: Option<&str>) -> Result<Vec<Update>> {
    let connection = nb::connect_now(database)?;
    let changes = with_hint(&database.db, rows(&connection).await)?;
    Ok(with_nodes(changes, default_node))
}

async fn rows(connection: &Connection) -> Result<Vec<RowUpdate>> {
    let mut changes = Vec::new();
    let add = |table: &'static str, uuid, row| {
        let change = RowChange {
            table: table.into(),
            uuid,
            row: Some(Arc::new(row)),
        };
        changes.extend(RowUpdate::from_row_change(&change).transpose()?);
        Ok(())
    };
    tables::read(connection, &tables::compiled(connection).await?, add).await?;
    Ok(changes)
}

/// In a trace, the node of all ports that request none.
const UNNAMED_NODE: &str = "its node";
