//! Keeps a northbound database in line with an index: watches it, and submits what is missing as
//! one transaction.
//!
//! ```text
//!   Monitor::next ─▶ Northbound ─▶ plan ─transact─▶ database
//!                    (pure)  ▲
//!                            rows of the index
//! ```
//!
//! The *index* (`index.rs`) translates Kubernetes objects into the `desired` rows. The task that
//! feeds it owns a keeper, and calls it after each change of the index.

use std::collections::BTreeMap;
use std::time::Duration;

use thiserror::Error;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, warn};
use uuid::Uuid;
use weft_ovsdb::{Connection, Event, Monitor, Operation};
use weft_schema::internal::settings::Features;
use weft_stream::LogLimit;
use weft_stream::internal::{LastingProblems, sleep_until};
use weft_untrusted::ProblemQueue;
use weft_untrusted::internal::Backoff;

use crate::global::GlobalSettings;
use crate::index::Row;
use crate::northbound::Northbound;
use crate::problem_log::held_back;

/// Why the database cannot be used.
#[derive(Debug, Error)]
pub enum DatabaseError {
    /// It cannot be watched.
    #[error("northbound database: {0}")]
    Watch(#[from] weft_ovsdb::Error),
    /// The connection was closed for good.
    #[error("northbound database: the connection was closed")]
    Closed,
}

/// A connection to the database, and the rows that it has.
pub(crate) struct Keeper {
    nb: Connection,
    monitor: Monitor,
    /// The rows of the database. Nothing can be submitted before they are known.
    pub(crate) northbound: Northbound,
    /// The settings in `NB_Global`. `None` if that row is left to users.
    global: Option<GlobalSettings>,
    /// Receives `true` once the database has all rows.
    synchronized: Option<watch::Sender<bool>>,
    /// Tables and names of rows that cannot be written, because another program has a row of this
    /// name.
    clashes: ProblemQueue<(&'static str, String)>,
    backoff: Backoff,
    retry_at: Option<Instant>,
    /// The clashes, and the error of the last transaction.
    problems: LastingProblems,
}

/// A reason to compare the database with the index.
pub(crate) enum Wake {
    /// An event of the database.
    Event(Event),
    /// The time for another attempt has come.
    Retry,
}

impl Keeper {
    pub(crate) async fn new(
        nb: Connection,
        synchronized: Option<watch::Sender<bool>>,
        features: &Features,
    ) -> Result<Self, DatabaseError> {
        let mut tables = Northbound::monitored();
        let global = GlobalSettings::new(features);
        tables.extend(global.as_ref().map(|_| GlobalSettings::monitored()));
        Ok(Self {
            monitor: nb.monitor(tables).await?,
            global,
            nb,
            northbound: Northbound::default(),
            synchronized,
            clashes: ProblemQueue::default(),
            backoff: BACKOFF,
            retry_at: None,
            problems: LastingProblems::of("Northbound database"),
        })
    }

    /// Waits for the next reason to call [`Keeper::observe`]. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Result<Wake, DatabaseError> {
        let retry_at = self.retry_at.map(Instant::into_std);
        loop {
            tokio::select! {
                event = self.monitor.next() => return event.map(Wake::Event).ok_or(DatabaseError::Closed),
                () = sleep_until(retry_at) => return Ok(Wake::Retry),
                () = held_back(&self.clashes) => self.log_clashes(),
            }
        }
    }

    /// Logs new clashes, as far as the limit allows.
    fn log_clashes(&mut self) {
        while let Some(report) = self.clashes.next_report(Instant::now().into_std()) {
            let ((table, name), withheld) = (&*report.problem, report.withheld);
            if report.is_resolved {
                debug!(withheld, "resolved: {table} {name}");
                continue;
            }
            warn!(withheld, "{table} {name}: {CLASH}");
        }
    }

    /// Updates the known rows from an event. A retry marks all rows for comparison instead.
    pub(crate) fn observe(&mut self, wake: Wake, desired: &BTreeMap<Uuid, Row>) {
        let mut event = match wake {
            Wake::Event(event) => event,
            Wake::Retry => {
                self.retry_at = None;
                return self.northbound.mark_all_dirty(desired);
            }
        };
        match &event {
            Event::Disconnected { reason } => {
                warn!(%reason, "northbound database: connection lost")
            }
            Event::Snapshot(rows) => {
                debug!(rows = rows.len(), "northbound database: read");
            }
            Event::Changes(_) => {}
        }
        if let Some(global) = &mut self.global {
            global.observe(&mut event);
        }
        for error in self.northbound.observe(event, desired) {
            if let Some(permit) = INVALID_ROWS.permit(Instant::now().into_std()) {
                let withheld = permit.withheld;
                warn!(
                    withheld,
                    "northbound database: {error}; the row is treated as absent"
                );
            }
        }
    }

    /// Submits what is missing, together with other operations, as one transaction. Does nothing
    /// while it waits to retry a failed one. Returns whether the database has all rows.
    pub(crate) async fn submit(
        &mut self,
        desired: &BTreeMap<Uuid, Row>,
        other: Vec<Operation>,
    ) -> bool {
        if self.retry_at.is_some() {
            return false;
        }
        // An event about an earlier transaction sets the known rows back, until those about the
        // later ones are read too.
        while let Some(event) = self.monitor.told() {
            self.observe(Wake::Event(event), desired);
        }
        let mut plan = self.northbound.plan(desired);
        self.clashes.replace(plan.clashes.iter().cloned().collect());
        self.log_clashes();
        let clashes = plan.clashes.iter();
        let clashes = clashes.map(|(table, name)| format!("{table} {name}: {CLASH}"));
        self.problems.set(clashes);
        let mut operations = std::mem::take(&mut plan.operations);
        operations.extend(other);
        operations.extend(self.global.iter().flat_map(GlobalSettings::operations));
        if !operations.is_empty() {
            let count = operations.len();
            if let Err(error) = self.nb.transact(operations).await {
                let wait = self.backoff.fail_with_jitter(rand::random());
                self.retry_at = Instant::now().checked_add(wait);
                warn!(%error, ?wait, "northbound database: not written; trying again");
                let message =
                    format!("northd cannot write to it, so no change takes effect: {error}");
                self.problems.set([message]);
                return false;
            }
            debug!(operations = count, "northbound database: written");
            self.backoff.reset();
        }
        self.northbound.carried_out(plan);
        if let Some(synchronized) = self.synchronized.take() {
            synchronized.send_replace(true);
        }
        true
    }
}

/// The delays after failed writes, to the database and to the API server.
pub(crate) const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(50), Duration::from_secs(10));
const CLASH: &str =
    "another program has a row of this name; remove it, so that northd can write its own";
static INVALID_ROWS: LogLimit = LogLimit::new(10, Duration::from_secs(10));

#[cfg(test)]
mod tests {
    use weft_ovsdb::{Database, Server};
    use weft_schema::{RowId, Table as _, nb};

    use super::*;
    use crate::index::{Config, Index, Object};

    #[tokio::test]
    async fn a_switch_of_another_program_that_lists_a_group_of_northd_blocks_no_change() {
        let server = Server::new(vec![Database::new(nb::database_schema())]);
        let connection = Connection::local(&server, nb::DATABASE);
        let group = nb::LoadBalancerGroup {
            uuid: RowId::<nb::LoadBalancerGroup>::derived("cluster").uuid(),
            name: "cluster".to_owned(),
            load_balancer: Vec::new(),
        };
        let switch = nb::LogicalSwitch {
            uuid: Uuid::max(),
            load_balancer_group: vec![group.uuid],
            ..nb::LogicalSwitch::default()
        };
        let rows = vec![group.insert(), switch.insert()];
        connection.transact(rows).await.unwrap();
        let mut keeper = Keeper::new(connection, None, &Features::default())
            .await
            .unwrap();
        let (event, none) = (keeper.next().await.unwrap(), &BTreeMap::new());
        keeper.observe(event, none);
        assert!(keeper.submit(none, Vec::new()).await);
    }

    #[tokio::test]
    async fn settings_are_written_to_the_global_row_and_nothing_else_changes_them() {
        let server = Server::new(vec![Database::new(nb::database_schema())]);
        let connection = Connection::local(&server, nb::DATABASE);
        for (ipsec, records, expected) in [
            (Some(true), None, (true, None)),
            (None, None, (true, None)),
            (None, Some(false), (true, Some("off"))),
            (Some(false), None, (false, Some("off"))),
            (Some(true), Some(true), (true, None)),
        ] {
            let setting = Features {
                ipsec,
                records,
                ..Features::default()
            };
            let mut keeper = Keeper::new(connection.clone(), None, &setting)
                .await
                .unwrap();
            // The second transaction must not insert the row again.
            for _ in 0..2 {
                assert!(keeper.submit(&BTreeMap::new(), Vec::new()).await);
            }
            let monitor = connection.monitor(vec![GlobalSettings::monitored()]).await;
            let Some(Event::Snapshot(rows)) = monitor.unwrap().told() else {
                panic!("no rows");
            };
            let row = nb::NbGlobal::from_row(rows[0].uuid, rows[0].row.as_ref().unwrap());
            let row = row.unwrap();
            let record = row.options.get(weft_schema::internal::RECORD);
            assert_eq!(
                (row.ipsec, record.map(String::as_str)),
                expected,
                "{setting:?}"
            );
        }
    }

    #[tokio::test]
    async fn an_event_about_an_earlier_transaction_does_not_repeat_a_later_one() {
        let server = Server::new(vec![Database::new(nb::database_schema())]);
        let connection = Connection::local(&server, nb::DATABASE);
        let mut keeper = Keeper::new(connection, None, &Features::default())
            .await
            .unwrap();
        let mut index = Index::new(Config::default()).unwrap();
        let namespace = serde_json::json!({"metadata": {"name": "shop"}});
        index.apply(Object::Namespace(
            serde_json::from_value(namespace).unwrap(),
        ));
        index.translate();
        let (all, none) = (index.desired(), &BTreeMap::new());
        assert!(!all.is_empty());
        for desired in [all, none] {
            let event = keeper.next().await.unwrap();
            keeper.observe(event, desired);
            keeper.northbound.mark_all_dirty(desired);
            assert!(keeper.submit(desired, Vec::new()).await);
        }
        let deletion = keeper.next().await.unwrap();
        keeper.northbound.mark_all_dirty(all);
        assert!(keeper.submit(all, Vec::new()).await);
        keeper.observe(deletion, all);
        assert!(keeper.submit(all, Vec::new()).await);
    }
}
