//! Keeps what clients write into the southbound view (`southbound.rs`), for the next controller.
//!
//! The *notes* of a row are its `external_ids`. Neutron's metadata agent registers there. Their
//! copy is JSON in `NB_Global.external_ids`, under the key `weft-notes:UUID`.
//!
//! Must not: delay the view after its start. While the northbound database is away, changes wait in
//! the monitor.

use std::collections::BTreeMap;
use std::time::Duration;

use uuid::Uuid;
use weft_ovsdb::{
    Condition, Connection, Datum, Error, Event, MonitorTable, Operation, OperationResult, Row,
};
use weft_schema::Table as _;
use weft_schema::internal::southbound::{SbGlobal, WITH_NOTES};
use weft_schema::nb::NbGlobal;

use crate::external_ids::{EXTERNAL_IDS, set_keys};
use crate::northbound::VIEW_NOTES;

/// See the [module](self).
pub(super) struct Notes {
    northbound: Connection,
    /// The copies, by key.
    stored: BTreeMap<String, String>,
}

impl Notes {
    /// Gives the rows of a filled view their notes. Skips damaged ones.
    pub(super) async fn restore(view: &Connection, northbound: Connection) -> Notes {
        let select = Operation::Select {
            table: NbGlobal::NAME.into(),
            conditions: Vec::new(),
            columns: Some(vec![EXTERNAL_IDS.into()]),
        };
        let mut stored = match retry(&northbound, select).await {
            Some(OperationResult::Rows(rows)) => rows.iter().flat_map(|it| ids(&it.1)).collect(),
            _ => BTreeMap::new(),
        };
        stored.retain(|key, _| key.starts_with(VIEW_NOTES));
        // Another controller may have run since the view's own file was written.
        let clear = |table: &str| Operation::Update {
            table: table.into(),
            conditions: Vec::new(),
            row: Row::new().with(EXTERNAL_IDS, Datum::empty_map()),
        };
        let _is_closed = view.transact(WITH_NOTES.map(clear).into()).await;
        for (key, text) in &stored {
            let row = key.trim_start_matches(VIEW_NOTES).parse();
            let notes = serde_json::from_str::<BTreeMap<String, Option<String>>>(text);
            if let (Ok(row), Ok(notes)) = (row, notes) {
                let set = |table| set_keys(table, vec![Condition::uuid(row)], notes.clone());
                let _too_long = view.transact(WITH_NOTES.map(set).into()).await;
            }
        }
        Notes { northbound, stored }
    }

    /// Copies changed notes, and removes the copies of missing rows, until the view is closed.
    pub(super) async fn keep(mut self, view: &Connection) -> Result<(), Error> {
        let tables = WITH_NOTES.map(|table| MonitorTable::new(table).columns([EXTERNAL_IDS]));
        let mut monitor = view.monitor(tables.into()).await?;
        let mut wanted = BTreeMap::from_iter(self.stored.keys().map(|key| (key.clone(), None)));
        while let Some(first) = monitor.next().await {
            for event in std::iter::successors(Some(first), |_| monitor.told()) {
                let (Event::Snapshot(rows) | Event::Changes(rows)) = event else {
                    continue;
                };
                for change in rows {
                    let notes = change.row.map(|it| ids(&it)).filter(|it| !it.is_empty());
                    let text = notes.and_then(|it| serde_json::to_string(&it).ok());
                    wanted.insert(format!("{VIEW_NOTES}{}", change.uuid), text);
                }
            }
            self.store(std::mem::take(&mut wanted)).await;
            tokio::time::sleep(INTERVAL).await;
        }
        Ok(())
    }

    async fn store(&mut self, mut wanted: BTreeMap<String, Option<String>>) {
        wanted.retain(|key, text| {
            let old = self.stored.remove(key);
            self.stored.extend(text.clone().map(|it| (key.clone(), it)));
            old != *text
        });
        if !wanted.is_empty() {
            retry(
                &self.northbound,
                set_keys(NbGlobal::NAME, Vec::new(), wanted),
            )
            .await;
        }
    }
}

/// Retries an operation until it succeeds. The main loop reports the trouble of this connection.
async fn retry(northbound: &Connection, operation: Operation) -> Option<OperationResult> {
    loop {
        match northbound.transact(vec![operation.clone()]).await {
            // `NB_Global` has no row yet.
            Ok(results) if matches!(results[..], [OperationResult::Count(0)]) => {}
            Ok(mut results) => return results.pop(),
            Err(error) => tracing::debug!(%error, "the notes of the southbound view wait"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns `external_ids` of a row of any table that has only this column.
fn ids(row: &Row) -> BTreeMap<String, String> {
    SbGlobal::from_row(Uuid::nil(), row)
        .unwrap_or_default()
        .external_ids
}

const PAUSE: Duration = Duration::from_secs(2);
/// Shortest time between two writes, however fast clients change their notes.
const INTERVAL: Duration = Duration::from_millis(200);
