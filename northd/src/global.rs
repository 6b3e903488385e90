//! Keeps `NB_Global` in line with the settings `encryption` and `connections`.
//!
//! `encryption` sets the column `ipsec`. `connections` sets the option `weft-record`: with `off`,
//! switches keep no record of the connections that they see.
//!
//! Invariant: the row is written with northd's first rows. A controller that found those rows
//! without it would switch encryption off.
//! Must not: write anything else. The row belongs to the controller and to users too.

use std::collections::BTreeMap;

use uuid::Uuid;
use weft_ovsdb::{Event, MonitorTable, Operation};
use weft_schema::Table as _;
use weft_schema::internal::RECORD;
use weft_schema::internal::settings::Features;
use weft_schema::nb::NbGlobal;

/// The wanted values, and those in the database. `None` leaves a value to users.
#[derive(Debug)]
pub(crate) struct GlobalSettings {
    ipsec: Option<bool>,
    /// False turns the record of connections off. True removes the option, which turns it on.
    records: Option<bool>,
    /// The monitored columns of each row. There is one at most.
    known: BTreeMap<Uuid, NbGlobal>,
}

impl GlobalSettings {
    /// `None` if no setting concerns the row.
    pub(crate) fn new(features: &Features) -> Option<Self> {
        features.ipsec.or(features.records).map(|_| Self {
            ipsec: features.ipsec,
            records: features.records,
            known: BTreeMap::new(),
        })
    }

    pub(crate) fn monitored() -> MonitorTable {
        MonitorTable::new(NbGlobal::NAME).columns(["ipsec", "options"])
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
            let uuid = change.uuid;
            let row = change.row.map(|row| NbGlobal::from_row(uuid, &row));
            match row.map(Result::unwrap_or_default) {
                Some(row) => self.known.insert(uuid, NbGlobal { uuid, ..row }),
                None => self.known.remove(&uuid),
            };
        }
    }

    /// Returns the operations that give the row its values.
    pub(crate) fn operations(&self) -> Vec<Operation> {
        if let Some(known) = self.known.values().next() {
            return self.applied_to(known.clone()).update_from(known);
        }
        // Also without encryption, because without the row the controller keeps what the nodes
        // have.
        let row = NbGlobal {
            uuid: Uuid::new_v4(),
            ..NbGlobal::default()
        };
        vec![self.applied_to(row).insert()]
    }

    fn applied_to(&self, mut row: NbGlobal) -> NbGlobal {
        row.ipsec = self.ipsec.unwrap_or(row.ipsec);
        match self.records {
            Some(true) => row.options.remove(RECORD),
            Some(false) => row.options.insert(RECORD.to_owned(), "off".to_owned()),
            None => None,
        };
        row
    }
}
