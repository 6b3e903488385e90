//! The result of a `transact` as JSON: one element for each operation, null for those not reached,
//! and an additional one if the commit failed (RFC 7047 §4.1.3).
//!
//! Must not: read the database, which may have changed since the transaction.

use std::collections::HashSet;
use std::sync::Arc;

use serde_json::json;
use uuid::Uuid;

use crate::database::{Defaults, Flag, KeptRow, Output, Refusal, column_value};
use crate::jsonrpc::write;
use crate::server::core::Outcome;
use crate::server::outbox::Pieces;
use crate::value::Datum;
use crate::watch::Columns;

/// Results of a transaction's operations.
#[derive(Debug)]
pub(crate) struct Results {
    outputs: std::vec::IntoIter<Output>,
    refusal: Option<Refusal>,
    /// Number of operations that were not reached.
    missing: usize,
    /// The `select` that is being written.
    rows: Option<Rows>,
    /// Text before the next element.
    separator: &'static [u8],
}

/// Rows of a `select`. Rows that are equal in all requested columns appear once.
#[derive(Debug)]
struct Rows {
    rows: std::vec::IntoIter<(Uuid, KeptRow)>,
    flag: Flag,
    columns: Vec<Arc<str>>,
    defaults: Defaults,
    /// The rows that were written. `None` if no two rows can be equal.
    seen: Option<HashSet<Vec<Datum>>>,
    /// Text before the next row.
    separator: &'static [u8],
}

impl Results {
    /// The results of a transaction with `asked` operations.
    pub(crate) fn new(outcome: Outcome, asked: usize) -> Results {
        let known = outcome.outputs.len();
        let known = known.saturating_add(outcome.refusal.is_some().into());
        Results {
            outputs: outcome.outputs.into_iter(),
            refusal: outcome.refusal,
            missing: asked.saturating_sub(known),
            rows: None,
            separator: b"[",
        }
    }

    /// True if an operation returned rows.
    pub(crate) fn has_rows(&self) -> bool {
        let mut outputs = self.outputs.as_slice().iter();
        outputs.any(|output| matches!(output, Output::Rows { .. }))
    }
}

impl Pieces for Results {
    fn write_next(&mut self, out: &mut Vec<u8>) -> bool {
        if let Some(rows) = &mut self.rows {
            if !rows.write_next(out) {
                self.rows = None;
            }
            return true;
        }
        let separator = std::mem::replace(&mut self.separator, b",");
        if let Some(output) = self.outputs.next() {
            match output {
                Output::Inserted(uuid) => write(out, separator, &json!({"uuid": ["uuid", uuid]})),
                Output::Count(count) => write(out, separator, &json!({ "count": count })),
                Output::Empty => write(out, separator, &json!({})),
                Output::Rows {
                    rows,
                    flag,
                    columns,
                    defaults,
                    ..
                } => {
                    out.extend_from_slice(separator);
                    out.extend_from_slice(b"{\"rows\":[");
                    self.rows = Some(Rows::new((rows, flag), columns, defaults));
                }
            }
        } else if let Some(refusal) = self.refusal.take() {
            let error = json!({"error": refusal.error, "details": refusal.details});
            write(out, separator, &error);
        } else if self.missing > 0 {
            self.missing = self.missing.saturating_sub(1);
            write(out, separator, &());
        } else {
            // Without any element, the list is still to be opened.
            let end: &[u8] = if separator == b"[" { b"[]" } else { b"]" };
            out.extend_from_slice(end);
            return false;
        }
        true
    }
}

impl Rows {
    fn new(
        (rows, flag): (Vec<(Uuid, KeptRow)>, Flag),
        columns: Option<Vec<Arc<str>>>,
        defaults: Defaults,
    ) -> Rows {
        let columns = columns.unwrap_or_else(|| {
            let own = ["_uuid", "_version"].into_iter().map(Arc::from);
            own.chain(defaults.iter().map(|(column, _)| column.clone()))
                .collect()
        });
        let is_distinct = columns.iter().any(|column| &**column == "_uuid");
        Rows {
            rows: rows.into_iter(),
            flag,
            columns,
            defaults,
            seen: (!is_distinct).then(HashSet::new),
            separator: b"",
        }
    }
}

impl Pieces for Rows {
    fn write_next(&mut self, out: &mut Vec<u8>) -> bool {
        for (uuid, kept) in self.rows.by_ref() {
            let stored = kept.open(&self.flag);
            if let Some(seen) = &mut self.seen {
                let value =
                    |column| column_value(&self.defaults, uuid, &stored, column).into_owned();
                let values = self.columns.iter().map(|column| value(column));
                if !seen.insert(values.collect()) {
                    continue;
                }
            }
            let row = Columns {
                defaults: &self.defaults,
                uuid,
                stored: &stored,
                columns: &self.columns,
                is_sparse: false,
            };
            write(out, self.separator, &row);
            self.separator = b",";
            return true;
        }
        out.extend_from_slice(b"]}");
        false
    }
}
