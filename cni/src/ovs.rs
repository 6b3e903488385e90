//! A client of the local OVSDB. It keeps a copy of four tables, which a monitor updates, and waits
//! for changes in them.
//!
//! Must not: poll, or write columns that the caller did not change.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time::{Instant, timeout_at};
use uuid::Uuid;
use weft_ovsdb::{
    Condition, ConnectOptions, Connection, Datum, Event, Monitor, MonitorTable, Mutation, Mutator,
    Operation, OperationResult, Remote, Row, RowChange,
};
use weft_schema::{
    Table, keys,
    vswitch::{Bridge, Interface, OpenVSwitch, Port, monitored},
};

use crate::{Error, bandwidth, error::Awaited};

/// The monitored tables.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub root: BTreeMap<Uuid, OpenVSwitch>,
    pub bridges: BTreeMap<Uuid, Bridge>,
    pub ports: BTreeMap<Uuid, Port>,
    pub interfaces: BTreeMap<Uuid, Interface>,
}

/// A connection to the local OVSDB. One deadline applies to everything that uses it.
pub(crate) struct LocalOvsdb {
    path: PathBuf,
    connection: Connection,
    tables: Vec<MonitorTable>,
    monitor: Option<Monitor>,
    state: State,
    started: Instant,
    deadline: Instant,
}

impl LocalOvsdb {
    /// Creates a client that connects at the first wait, and retries while the socket does not
    /// exist. The deadline is `timeout` from now.
    pub(crate) fn new(path: &Path, timeout: Duration) -> LocalOvsdb {
        let started = Instant::now();
        LocalOvsdb {
            path: path.to_owned(),
            connection: Connection::connect(
                Remote::Unix(path.to_owned()),
                weft_schema::vswitch::DATABASE,
                ConnectOptions::default(),
            ),
            tables: monitored(),
            monitor: None,
            state: State::default(),
            started,
            deadline: started.checked_add(timeout).unwrap_or(started),
        }
    }

    /// Waits until `look` returns a value. At the deadline, the error contains the state as text
    /// from `describe`.
    pub(crate) async fn wait<T>(
        &mut self,
        awaited: Awaited,
        mut look: impl FnMut(&State) -> Result<Option<T>, Error>,
        describe: impl Fn(&State) -> String,
    ) -> Result<T, Error> {
        loop {
            if let Some(found) = look(&self.state)? {
                return Ok(found);
            }
            match timeout_at(self.deadline, self.advance()).await {
                Ok(result) => result?,
                Err(_) => {
                    let (awaited, seen) = match self.monitor {
                        Some(_) => (awaited, describe(&self.state)),
                        None => (Awaited::Connection, "no connection".to_owned()),
                    };
                    return Err(self.timed_out(awaited, seen));
                }
            }
        }
    }

    /// Like [`Self::wait`], for something that is only missing or present.
    pub(crate) async fn wait_for<T>(
        &mut self,
        awaited: Awaited,
        look: impl Fn(&State) -> Option<T>,
    ) -> Result<T, Error> {
        self.wait(awaited, |state| Ok(look(state)), |_| "none".to_owned())
            .await
    }

    /// Waits for the row of `Open_vSwitch`.
    pub(crate) async fn root(&mut self) -> Result<OpenVSwitch, Error> {
        let root = |state: &State| state.open_vswitch().cloned();
        self.wait_for(Awaited::Root, root).await
    }

    /// Waits for the integration bridge.
    pub(crate) async fn bridge(&mut self) -> Result<Bridge, Error> {
        let bridge = |state: &State| Ok(state.integration_bridge().cloned());
        let count = |state: &State| format!("{} bridges", state.bridges.len());
        self.wait(Awaited::Bridge, bridge, count).await
    }

    /// Returns the tables as the last wait has left them.
    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    /// Like [`Self::wait`], but only receives this row of `T`. While many pods start or stop, each
    /// of their calls would otherwise receive the changes of all the others.
    pub(crate) async fn wait_for_row<T: Table, R>(
        &mut self,
        row: Uuid,
        awaited: Awaited,
        look: impl FnMut(&State) -> Result<Option<R>, Error>,
        describe: impl Fn(&State) -> String,
    ) -> Result<R, Error> {
        let table = MonitorTable::new(T::NAME).columns(T::COLUMNS.iter().copied());
        self.tables = vec![table.condition([Condition::uuid(row)])];
        self.monitor = None;
        let outcome = self.wait(awaited, look, describe).await;
        // The next wait reads all tables again.
        self.tables = monitored();
        self.monitor = None;
        self.state = State::default();
        outcome
    }

    /// Executes operations as one transaction.
    pub(crate) async fn transact(
        &self,
        operations: Vec<Operation>,
    ) -> Result<Vec<OperationResult>, Error> {
        match timeout_at(self.deadline, self.connection.transact(operations)).await {
            Ok(results) => results.map_err(|source| self.failed(source)),
            Err(_) => Err(self.timed_out(Awaited::Transaction, "no answer".to_owned())),
        }
    }

    fn failed(&self, source: weft_ovsdb::Error) -> Error {
        let path = self.path.clone();
        Error::Ovsdb { path, source }
    }

    fn timed_out(&self, awaited: Awaited, seen: String) -> Error {
        Error::Timeout {
            path: self.path.clone(),
            waited: self.started.elapsed(),
            awaited,
            seen,
        }
    }

    async fn advance(&mut self) -> Result<(), Error> {
        let event = match &mut self.monitor {
            Some(monitor) => monitor.next().await,
            None => match self.connection.monitor(self.tables.clone()).await {
                Ok(monitor) => {
                    self.monitor = Some(monitor);
                    return Ok(());
                }
                // The connection retries by itself.
                Err(weft_ovsdb::Error::Disconnected { .. }) => return Ok(()),
                Err(source) => return Err(self.failed(source)),
            },
        };
        match event {
            Some(Event::Snapshot(rows)) => {
                self.state = State::default();
                self.state.apply(&rows);
            }
            Some(Event::Changes(rows)) => self.state.apply(&rows),
            Some(Event::Disconnected { reason }) => {
                tracing::debug!(%reason, "local OVSDB disconnected")
            }
            None => self.monitor = None,
        }
        Ok(())
    }
}

impl State {
    /// Returns the only row of `Open_vSwitch`.
    pub(crate) fn open_vswitch(&self) -> Option<&OpenVSwitch> {
        self.root.values().next()
    }

    /// Returns the integration bridge: the one that `external_ids:ovn-bridge` names, or else
    /// `br-int`.
    pub(crate) fn integration_bridge(&self) -> Option<&Bridge> {
        let name = self
            .open_vswitch()?
            .external_ids
            .get(keys::OVN_BRIDGE)
            .map_or(keys::DEFAULT_BRIDGE, String::as_str);
        self.bridges.values().find(|bridge| bridge.name == name)
    }

    /// Returns the ports of the integration bridge with an interface that `wanted` accepts.
    pub(crate) fn ports_where(&self, mut wanted: impl FnMut(&Interface) -> bool) -> Vec<Port> {
        let Some(bridge) = self.integration_bridge() else {
            return Vec::new();
        };
        let ports = bridge.ports.iter().filter_map(|uuid| self.ports.get(uuid));
        let mut holds = |port: &&Port| {
            port.interfaces
                .iter()
                .filter_map(|uuid| self.interfaces.get(uuid))
                .any(&mut wanted)
        };
        ports.filter(|port| holds(port)).cloned().collect()
    }

    fn apply(&mut self, rows: &[RowChange]) {
        for change in rows {
            put(&mut self.root, change);
            put(&mut self.bridges, change);
            put(&mut self.ports, change);
            put(&mut self.interfaces, change);
        }
    }
}

/// Returns the operations that remove ports from a bridge, with their bandwidth limits. OVSDB then
/// deletes the unused rows.
pub(crate) fn remove_ports(bridge: Uuid, ports: &[Port]) -> Vec<Operation> {
    let uuids: Datum = ports.iter().map(Port::uuid).collect();
    let unlimited = ports.iter().flat_map(bandwidth::lift);
    let removal = mutate_ports(bridge, Mutator::Delete, uuids);
    unlimited.chain([removal]).collect()
}

/// Returns a new port with this interface and its name, and the operations that add both to a
/// bridge.
pub(crate) fn add_port(bridge: Uuid, interface: &Interface) -> (Port, [Operation; 3]) {
    let port = Port {
        uuid: Uuid::new_v4(),
        name: interface.name.clone(),
        interfaces: vec![interface.uuid],
        ..Port::default()
    };
    let listing = mutate_ports(bridge, Mutator::Insert, Datum::scalar(port.uuid));
    let operations = [interface.insert(), port.insert(), listing];
    (port, operations)
}

/// Returns the operations that increment `next_cfg` and read its new value. `ovs-vswitchd` has
/// applied the transaction once `cur_cfg` reaches this value. Other programs increment it too, so
/// the value is only known from the result.
pub(crate) fn raise_generation(open_vswitch: &OpenVSwitch) -> [Operation; 2] {
    let conditions = || vec![Condition::uuid(open_vswitch.uuid())];
    let raise = Mutation::new("next_cfg", Mutator::Add, 1_i64);
    [
        Operation::Mutate {
            table: OpenVSwitch::NAME.into(),
            conditions: conditions(),
            mutations: vec![raise],
        },
        Operation::Select {
            table: OpenVSwitch::NAME.into(),
            conditions: conditions(),
            columns: Some(vec!["next_cfg".into()]),
        },
    ]
}

/// Returns the new value of `next_cfg` from the results of [`raise_generation`].
pub(crate) fn generation(results: &[OperationResult]) -> Option<i64> {
    let Some(OperationResult::Rows(rows)) = results.last() else {
        return None;
    };
    rows.first()?.1.get("next_cfg")?.as_i64()
}

fn mutate_ports(bridge: Uuid, mutator: Mutator, ports: Datum) -> Operation {
    Operation::Mutate {
        table: Bridge::NAME.into(),
        conditions: vec![Condition::uuid(bridge)],
        mutations: vec![Mutation::new("ports", mutator, ports)],
    }
}

fn put<T: Table>(rows: &mut BTreeMap<Uuid, T>, change: &RowChange) {
    if &*change.table != T::NAME {
        return;
    }
    let read = |row: &std::sync::Arc<Row>| T::from_row(change.uuid, row);
    match change.row.as_ref().map(read) {
        Some(Ok(row)) => {
            rows.insert(change.uuid, row);
        }
        Some(Err(error)) => {
            // An invalid row is treated as missing, and does not affect others.
            tracing::warn!(%error, "ignoring an invalid row of the local OVSDB");
            rows.remove(&change.uuid);
        }
        None => {
            rows.remove(&change.uuid);
        }
    }
}
