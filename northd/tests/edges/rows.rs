//! The rows of a northbound database, as its monitor reports them.

use std::collections::BTreeMap;
use std::time::Duration;

use uuid::Uuid;
use weft_northd::index::NbRow;
use weft_ovsdb::{Connection, Database, Event, Monitor, MonitorTable, Operation, Server};
use weft_schema::nb;

/// A database, empty at first.
pub(crate) struct Rows {
    server: Server,
    connection: Connection,
    monitor: Monitor,
    rows: BTreeMap<Uuid, NbRow>,
}

impl Rows {
    pub(crate) async fn new() -> Self {
        let server = Server::new(vec![Database::new(nb::database_schema())]);
        let connection = Connection::local(&server, nb::DATABASE);
        let tables = NbRow::TABLES.iter().copied();
        let monitor = connection
            .monitor(tables.map(MonitorTable::new).collect())
            .await
            .unwrap();
        Self {
            server,
            connection,
            monitor,
            rows: BTreeMap::new(),
        }
    }

    /// Another connection to the database.
    pub(crate) fn connect(&self) -> Connection {
        Connection::local(&self.server, nb::DATABASE)
    }

    pub(crate) async fn transact(&mut self, operations: Vec<Operation>) {
        self.connection.transact(operations).await.unwrap();
    }

    /// Waits until the pods have exactly these ports, each as `NAME@NODE ADDRESS` with its first
    /// address.
    pub(crate) async fn await_ports(&mut self, expected: &[&str]) {
        self.await_that(&format!("the ports are {expected:?}"), |rows| {
            ports(rows) == expected
        })
        .await;
    }

    pub(crate) async fn await_port(&mut self, expected: &str) {
        self.await_that(expected, |rows| {
            ports(rows).iter().any(|port| port == expected)
        })
        .await;
    }

    /// Waits until the database has this number of rows.
    pub(crate) async fn await_rows(&mut self, count: usize) {
        self.await_that(&format!("there are {count} rows"), |rows| {
            rows.len() == count
        })
        .await;
    }

    pub(crate) async fn await_row(&mut self, name: &str) {
        self.await_that(name, |rows| rows.values().any(|row| row.name() == name))
            .await;
    }

    /// Waits for the row of this name, and returns its UUID.
    pub(crate) async fn row(&mut self, name: &str) -> Uuid {
        self.await_row(name).await;
        self.rows
            .values()
            .find(|row| row.name() == name)
            .unwrap()
            .uuid()
    }

    /// All rows, as of the last event that was received.
    pub(crate) async fn rows(&mut self) -> BTreeMap<Uuid, NbRow> {
        self.rows.clone()
    }

    /// Waits until the rows meet a condition. Prints them on timeout.
    pub(crate) async fn await_that(
        &mut self,
        what: &str,
        holds: impl Fn(&BTreeMap<Uuid, NbRow>) -> bool,
    ) {
        let waiting = async {
            while !holds(&self.rows) {
                let event = self.monitor.next().await.expect("a running server");
                observe(&mut self.rows, event);
            }
        };
        if tokio::time::timeout(Duration::from_secs(20), waiting)
            .await
            .is_err()
        {
            let rows: Vec<&str> = self.rows.values().map(NbRow::name).collect();
            panic!(
                "waited for: {what}\nports: {:#?}\nrows: {rows:?}",
                ports(&self.rows)
            );
        }
    }
}

fn ports(rows: &BTreeMap<Uuid, NbRow>) -> Vec<String> {
    let mut ports: Vec<String> = rows
        .values()
        .filter_map(|row| match row {
            NbRow::LogicalSwitchPort(port) => {
                let node = port.options.get("requested-chassis")?;
                let address = port.external_ids.get("weft-addresses")?.split(' ').next()?;
                Some(format!("{}@{node} {address}", port.name))
            }
            _ => None,
        })
        .collect();
    ports.sort();
    ports
}

fn observe(rows: &mut BTreeMap<Uuid, NbRow>, event: Event) {
    let changes = match event {
        Event::Snapshot(changes) => {
            rows.clear();
            changes
        }
        Event::Changes(changes) => changes,
        Event::Disconnected { .. } => Vec::new(),
    };
    for change in changes {
        match NbRow::read(&change).unwrap() {
            None => rows.remove(&change.uuid),
            Some(row) => rows.insert(change.uuid, row),
        };
    }
}
