//! Columns and options that a row sets, but that weft does not implement. They cause a warning.

use std::sync::Arc;

use uuid::Uuid;
use weft_schema::nb::support::Unserved;

/// The unimplemented settings of one row. There is at least one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct UnservedSettings {
    pub(crate) row: Uuid,
    /// Name of the row. Empty if it has none.
    pub(crate) name: Arc<str>,
    pub(crate) settings: Vec<Unserved>,
}
