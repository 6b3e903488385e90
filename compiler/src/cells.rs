//! weft's cells for the incremental [engine](crate::engine): their table, and the keys of rows.

pub(crate) mod cell;
pub(crate) mod key_table;
pub(crate) mod program;
