//! Keeps `NB_Global.ipsec` at the value of the setting `encryption`.
//!
//! Invariant: the column is written with northd's first rows. A controller that found those rows
//! without it would switch encryption off.
//! Must not: write another column. The row belongs to the controller and to users too.

use std::collections::BTreeMap;

use uuid::Uuid;
use weft_ovsdb::{Event, MonitorTable, Operation};
use weft_schema::Table as _;
use weft_schema::nb::NbGlobal;

/// The wanted value, and the one in the database.
#[derive(Debug)]
pub(crate) struct GlobalSettings {
    wanted: bool,
    /// The value of each row. There is one at most.
    known: BTreeMap<Uuid, bool>,
}

impl GlobalSettings {
    pub(crate) fn new(wanted: bool) -> Self {
        let known = BTreeMap::new();
        Self { wanted, known }
    }

    pub(crate) fn monitored() -> MonitorTable {
        MonitorTable::new(NbGlobal::NAME).columns(["ipsec"])
    }

    /// Takes the rows of `NB_Global` out of an event.
    pub(crate) fn observe(&mut self, event: &mut Event) {
        if let Event::Snapshot(_) = event {
            self.known.clear();
        }
        let (Event::Snapshot(changes) | Event::Changes(changes)) = event else {
            return;
        };
        for change in changes.extract_if(.., |it| *it.table == *NbGlobal::NAME) {
            let row = change.row.map(|row| NbGlobal::from_row(change.uuid, &row));
            match row {
                Some(row) => self.known.insert(change.uuid, row.is_ok_and(|it| it.ipsec)),
                None => self.known.remove(&change.uuid),
            };
        }
    }

    /// Returns the operations that give the column its value.
    pub(crate) fn operations(&self) -> Vec<Operation> {
        let row = |uuid, ipsec| NbGlobal {
            uuid,
            ipsec,
            ..NbGlobal::default()
        };
        match self.known.first_key_value() {
            Some((uuid, known)) => row(*uuid, self.wanted).update_from(&row(*uuid, *known)),
            // Also for false, because without the row the controller keeps what the nodes have.
            None => vec![row(Uuid::new_v4(), self.wanted).insert()],
        }
    }
}
