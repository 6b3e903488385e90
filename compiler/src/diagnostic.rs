//! Messages about invalid or unsupported rows, written for the author of the row.
//!
//! A problem never stops the compilation. The faulty part is ignored, and other rows are
//! unaffected.

use std::fmt;

use uuid::Uuid;
use weft_schema::Table;

/// A problem of one row, or of all rows of a kind.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Diagnostic {
    /// The row's table.
    pub table: &'static str,
    /// UUID of the row. Nil if the message is about several rows.
    pub uuid: Uuid,
    /// Name of the row. Empty if the table has no names.
    pub name: String,
    /// The column with the problem.
    pub column: &'static str,
    /// The problem and its remedy.
    pub message: String,
}

impl Diagnostic {
    /// Returns a diagnostic about a column of a row. `name` is empty if the table has no names.
    pub(crate) fn of<R: Table>(row: &R, name: &str, column: &'static str, message: String) -> Self {
        Diagnostic {
            table: R::NAME,
            uuid: row.uuid(),
            name: name.to_owned(),
            column,
            message,
        }
    }

    /// Returns the table and the row's name, or its UUID if it has no name.
    #[must_use]
    pub fn object(&self) -> String {
        match self.name.is_empty() {
            // The message is about several rows.
            true if self.uuid.is_nil() => self.table.to_owned(),
            true => format!("{} {}", self.table, self.uuid),
            false => format!("{} {}", self.table, self.name),
        }
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.object())?;
        if !self.name.is_empty() {
            write!(f, " ({})", self.uuid)?;
        }
        write!(f, " {}: {}", self.column, self.message)
    }
}
