//! Constraints on rows that a schema cannot express, given by the owner of a database.
//!
//! Must not: refuse a deletion, or a row that a transaction leaves as it is.

use std::fmt;
use std::sync::Arc;

use crate::database::Refusal;
use crate::database::transaction::Transaction;
use crate::row::Row;

/// A constraint on the new and changed rows of a table.
pub(crate) struct Rule {
    pub(crate) table: Arc<str>,
    pub(crate) check: Box<Check>,
}

/// Returns the reason for which a row is refused.
type Check = dyn Fn(&Row) -> Result<(), String> + Send + Sync;

impl Transaction<'_> {
    pub(super) fn check_rule(&self, rule: &Rule) -> Result<(), Refusal> {
        let Some(table) = self.database.table_id(&rule.table) else {
            return Ok(());
        };
        let keys = (table, uuid::Uuid::nil())..=(table, uuid::Uuid::max());
        for ((_, uuid), old) in self.before.range(keys) {
            if let Some(new) = self.database.table(table).rows.get(uuid)
                && old.as_ref().is_none_or(|old| old.row != new.row)
            {
                (rule.check)(&new.row).map_err(Refusal::constraint)?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Rule").field(&self.table).finish()
    }
}
