//! The tables that a monitor watches, and the events it reports.

use std::sync::Arc;

use crate::operation::Condition;
use crate::row::RowChange;

/// One table of a monitor.
#[derive(Clone, Debug, PartialEq)]
pub struct MonitorTable {
    /// Name of the table.
    pub table: Arc<str>,
    /// Names of the columns to watch. `None` means all.
    pub columns: Option<Vec<Arc<str>>>,
    /// Watches the rows for which **any** of these conditions holds. `None` means all rows, an
    /// empty list none.
    pub condition: Option<Vec<Condition>>,
}

/// An event of a monitor.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// All watched rows. They replace every row reported before. A monitor starts with this event.
    /// It also follows a reconnect if the server cannot send only the missed changes.
    Snapshot(Vec<RowChange>),
    /// The changes of one transaction, or of several if the reader is slow or was disconnected.
    /// Apply them as a whole. Empty if the connection is back and no change was missed.
    Changes(Vec<RowChange>),
    /// The connection is down. The rows reported so far may be out of date until the next event.
    Disconnected {
        /// Cause of the loss.
        reason: String,
    },
}

impl MonitorTable {
    /// Watches all rows and columns of a table.
    pub fn new(table: impl Into<Arc<str>>) -> MonitorTable {
        MonitorTable {
            table: table.into(),
            columns: None,
            condition: None,
        }
    }

    /// Watches only these columns.
    #[must_use]
    pub fn columns<C: Into<Arc<str>>>(
        mut self,
        columns: impl IntoIterator<Item = C>,
    ) -> MonitorTable {
        self.columns = Some(columns.into_iter().map(Into::into).collect());
        self
    }

    /// Watches only rows for which any of these conditions holds.
    #[must_use]
    pub fn condition(mut self, any_of: impl IntoIterator<Item = Condition>) -> MonitorTable {
        self.condition = Some(any_of.into_iter().collect());
        self
    }
}
