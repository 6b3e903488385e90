//! Reads whole tables of a database.

use anyhow::{Result, bail};
use uuid::Uuid;
use weft_ovsdb::{Connection, Operation, OperationResult, Row};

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
