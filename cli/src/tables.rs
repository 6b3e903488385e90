//! Reads whole tables of a database.

use anyhow::{Result, bail};
use uuid::Uuid;
use weft_ovsdb::{Connection, Operation, OperationResult, Row};
use weft_schema::internal::RowUpdate;

/// Returns the tables that the compiler reads, without the optional ones that a database lacks.
pub(crate) async fn compiled(connection: &Connection) -> Result<Vec<&'static str>> {
    let schema = connection.schema().await?;
    let is_read = |it: &&str| RowUpdate::REQUIRED.contains(it) || schema.table(it).is_some();
    Ok(RowUpdate::TABLES.iter().copied().filter(is_read).collect())
}

/// Passes each row to `add`, with its table. All are read in one transaction, so they are
/// consistent.
pub(crate) async fn read(
    connection: &Connection,
    tables: &[&'static str],
    mut add: impl FnMut(&'static str, Uuid, Row) -> Result<()>,
) -> Result<()> {
    let selects = tables.iter().map(|table| Operation::Select {
        table: (*table).into(),
        conditions: vec![],
        columns: None,
    });
    let results = connection.transact(selects.collect()).await?;
    for (table, result) in tables.iter().zip(results) {
        let OperationResult::Rows(selected) = result else {
            bail!("the server answered a select from {table} without rows");
        };
        for (uuid, row) in selected {
            add(table, uuid, row)?;
        }
    }
    Ok(())
}
