//! Reads the switches, routers and ports of a northbound database.
//!
//! All rows are read in one transaction, so they are consistent.
//!
//! Must not: write to the database.

use anyhow::{Result, bail};
use weft_ovsdb::{Connection, Operation, OperationResult};
use weft_schema::nb::Shown;

/// Reads the rows in one transaction.
pub(super) async fn read(connection: &Connection) -> Result<Shown> {
    let operations = Shown::TABLES
        .iter()
        .map(|table| Operation::Select {
            table: (*table).into(),
            conditions: vec![],
            columns: None,
        })
        .collect();
    let mut rows = Shown::default();
    for (table, result) in Shown::TABLES
        .iter()
        .zip(connection.transact(operations).await?)
    {
        let OperationResult::Rows(selected) = result else {
            bail!("the server answered a select from {table} without rows");
        };
        for (uuid, row) in &selected {
            rows.add(table, *uuid, row)?;
        }
    }
    Ok(rows)
}
