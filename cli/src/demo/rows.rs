//! Reads the switches, routers and ports of a northbound database.
//!
//! All rows are read in one transaction, so they are consistent.

use anyhow::Result;
use weft_ovsdb::Connection;
use weft_schema::nb::Shown;

use crate::tables;

/// Reads the rows in one transaction.
pub(super) async fn read(connection: &Connection) -> Result<Shown> {
    let mut rows = Shown::default();
    let add = |table, uuid, row| Ok(rows.add(table, uuid, &row)?);
    tables::read(connection, Shown::TABLES, add).await?;
    Ok(rows)
}
