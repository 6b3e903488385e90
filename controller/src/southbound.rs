//! The southbound view: rows of `OVN_Southbound` that follow from what the controller knows.
//!
//! ```text
//!  main loop ─▶ feed ──mailbox: news──▶ view ──changed rows──▶ database ◀──▶ Neutron, ovn-sbctl
//!                                        ▲─────deleted chassis────┘
//! ```
//!
//! weft itself needs no southbound database. The view exists for clients that expect OVN's. *News*
//! are the changes that the main loop has left for it. *Notes* are the `external_ids` that clients
//! write into its rows (`southbound/notes.rs`).
//!
//! The view has a task of its own, and the main loop never waits for it. The database has the only
//! copy of the rows: the task reads those that may have changed, and writes the differences.
//!
//! Invariant: the work is proportional to the change. A new `nb_cfg` changes a row of every node.
//! Must not: influence a flow.

mod feed;
mod handover;
mod news;
mod notes;
mod port;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::OptionFuture;
use tokio::sync::oneshot;
use uuid::Uuid;
use weft_ovsdb::{
    Condition, Connection, Error, Event, MonitorTable, Operation, OperationResult, Row,
};
use weft_schema::Table;
use weft_schema::internal::southbound::{Chassis, ChassisPrivate, PortBinding, SbGlobal};

use crate::mailbox::Mailbox;
use news::News;
use notes::Notes;
use view::{Rows, View};

pub(crate) use feed::Feed;

/// The link between a controller and its view. Clones are the same link.
#[derive(Clone, Debug)]
pub struct Southbound {
    news: Arc<Mailbox<News>>,
    /// The database that keeps the notes of clients. Without it, `nb_cfg` stays 0.
    northbound: Option<Connection>,
}

impl Southbound {
    /// Creates a link for [`Config`](crate::Config).
    #[must_use]
    pub fn with_progress(northbound: Connection) -> Southbound {
        Southbound {
            news: Mailbox::new(),
            northbound: Some(northbound),
        }
    }

    /// Creates a link to a view that leaves `nb_cfg` at 0. With Kubernetes, each change of an
    /// object has a new `nb_cfg`, and would write a row of every node.
    #[must_use]
    pub fn without_progress() -> Southbound {
        Southbound {
            news: Mailbox::new(),
            northbound: None,
        }
    }

    /// Fills a database, sends to `filled`, and keeps the rows current until the database is
    /// closed. The database may have the rows of an earlier controller.
    ///
    /// # Errors
    /// The database has another schema.
    pub async fn run(self, database: Connection, filled: oneshot::Sender<()>) -> Result<(), Error> {
        let (derived, is_derived) = oneshot::channel();
        let notes = async {
            is_derived.await.map_err(|_| Error::Closed)?;
            let restore = |northbound| Notes::restore(&database, northbound);
            let notes = OptionFuture::from(self.northbound.clone().map(restore)).await;
            let _caller_is_gone = filled.send(());
            match notes {
                Some(notes) => notes.keep(&database).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            outcome = self.derive(&database, derived) => outcome,
            outcome = notes => outcome,
        }
    }

    /// Like [`Southbound::run`], for the columns that follow from the news.
    async fn derive(
        &self,
        database: &Connection,
        filled: oneshot::Sender<()>,
    ) -> Result<(), Error> {
        let names = |table| MonitorTable::new(table).columns(["name"]);
        let tables = vec![names(Chassis::NAME), names(ChassisPrivate::NAME)];
        let mut monitor = database.monitor(tables).await?;
        let (mut view, mut filled) = (View::default(), Some(filled));
        loop {
            tokio::select! {
                // The view's own deletions have to arrive before it can create the same row again.
                biased;
                event = monitor.next() => match event {
                    Some(Event::Changes(changes)) => {
                        let deleted = changes.iter().filter(|change| change.row.is_none());
                        deleted.for_each(|change| view.note_deletion(change.uuid));
                    }
                    Some(_) => {}
                    None => return Ok(()),
                },
                news = self.news.take() => view.apply(news),
            }
            if !view.has_started() {
                continue;
            }
            let mut rows = view.take_rows();
            if filled.is_some() {
                add_leftovers(database, &mut rows).await?;
            }
            loop {
                if let Err(error) = write(database, rows).await {
                    tracing::error!(%error, "the southbound view misses a change; please report this");
                }
                if !view.has_next_step() {
                    break;
                }
                rows = view.take_rows();
            }
            if let Some(filled) = filled.take() {
                let _caller_is_gone = filled.send(());
            }
        }
    }
}

/// Adds a removal for each row that an earlier controller has left, and that the first rows of this
/// one lack.
async fn add_leftovers(database: &Connection, first: &mut Rows) -> Result<(), Error> {
    async fn of_table<T: Table>(
        database: &Connection,
        first: &mut BTreeMap<Uuid, Option<T>>,
    ) -> Result<(), Error> {
        let select = Operation::Select {
            table: T::NAME.into(),
            conditions: Vec::new(),
            columns: None,
        };
        if let Some(OperationResult::Rows(rows)) = database.transact(vec![select]).await?.pop() {
            for (uuid, _) in rows {
                first.entry(uuid).or_insert(None);
            }
        }
        Ok(())
    }
    of_table(database, &mut first.global).await?;
    of_table(database, &mut first.chassis).await?;
    of_table(database, &mut first.progress).await?;
    of_table(database, &mut first.datapaths).await?;
    of_table(database, &mut first.ports).await
}

/// Writes rows. It keeps the `external_ids` that belong to clients.
async fn write(database: &Connection, rows: Rows) -> Result<(), Error> {
    let operations = [
        difference(database, rows.global, |new: &mut SbGlobal, old| {
            new.external_ids.clone_from(&old.external_ids);
        })
        .await?,
        // Before the tunnels: a client may delete a chassis with its tunnel in between, and a new
        // chassis must not refer to a missing one.
        difference(database, rows.chassis, |new: &mut Chassis, old| {
            new.external_ids.clone_from(&old.external_ids);
        })
        .await?,
        difference(database, rows.progress, |new: &mut ChassisPrivate, old| {
            new.external_ids.clone_from(&old.external_ids);
        })
        .await?,
        difference(database, rows.tunnels, |_, _| {}).await?,
        difference(database, rows.datapaths, |_, _| {}).await?,
        difference(database, rows.ports, |_, _| {}).await?,
    ];
    let mut operations = Vec::from_iter(operations.into_iter().flatten());
    let claims = operations.iter_mut().filter_map(defer_chassis).collect();
    database.transact(operations).await?;
    database.transact(claims).await.map(drop)
}

/// Takes the chassis out of a new `Port_Binding`, and returns the update that sets it. Neutron
/// notices the node of a gateway port only by an update of its row.
fn defer_chassis(operation: &mut Operation) -> Option<Operation> {
    match operation {
        Operation::Insert { table, uuid, row } if **table == *PortBinding::NAME => {
            Some(Operation::Update {
                table: Arc::clone(table),
                conditions: vec![Condition::uuid((*uuid)?)],
                row: Row::new().with("chassis", row.remove("chassis")?),
            })
        }
        _ => None,
    }
}

/// Returns the operations that give a table these rows. `keep` copies columns from a stored row.
async fn difference<T: Table>(
    database: &Connection,
    wanted: BTreeMap<Uuid, Option<T>>,
    keep: fn(&mut T, &T),
) -> Result<Vec<Operation>, Error> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let select = |uuid: &Uuid| Operation::Select {
        table: T::NAME.into(),
        conditions: vec![Condition::uuid(*uuid)],
        columns: None,
    };
    let results = database.transact(wanted.keys().map(select).collect());
    let results = results.await?;
    let mut operations = Vec::new();
    for ((uuid, new), result) in wanted.into_iter().zip(results) {
        let old = match result {
            OperationResult::Rows(mut rows) => rows.pop(),
            _ => None,
        };
        let old = old.and_then(|(_, row)| T::from_row(uuid, &row).ok());
        match (new, old) {
            (Some(mut new), Some(old)) => {
                keep(&mut new, &old);
                operations.extend(new.update_from(&old));
            }
            (Some(new), None) => operations.push(new.insert()),
            (None, Some(_)) => operations.push(T::delete(uuid)),
            (None, None) => {}
        }
    }
    Ok(operations)
}

#[cfg(test)]
mod tests;
