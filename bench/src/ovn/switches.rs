//! The nodes of one turn, seen as a CNI plugin sees them: through their databases.
//!
//! weft and OVN both set `ovn-installed` on an interface after the switch has acknowledged its
//! flows. All connections stay open, so no measured time includes the start of `ovs-vsctl`.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::task::block_in_place;
use weft_e2e::stand_in::Node;
use weft_ovsdb::{
    Condition, ConnectOptions, Connection, Datum, Event, Monitor, MonitorTable, Mutation, Mutator,
    Operation, Row,
};
use weft_schema::vswitch::{self, Bridge, Interface, Port};
use weft_schema::{RowId, Table as _, keys};

use super::system::{Chassis, output};
use crate::network;

/// A real Open vSwitch with a dummy datapath.
pub(super) struct Switch {
    pub node: Node,
    database: Connection,
    monitor: Monitor,
    /// Names of the interfaces that have reached a stage.
    reached: BTreeSet<(Stage, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// The switch has given the interface an OpenFlow port.
    Created,
    /// The switch has acknowledged the flows of the interface.
    Installed,
}

impl Switch {
    /// Starts the node of this number, from 0, with an empty integration bridge.
    pub(super) async fn start(number: usize) -> Result<Switch> {
        let node = block_in_place(|| {
            let number = number + 1;
            let node = Node::start(&format!("n{number}"), &format!("192.0.2.{number}"));
            node.add_integration_bridge();
            node
        });
        let database = connect(
            &format!("unix:{}", node.ovsdb().display()),
            vswitch::DATABASE,
        )?;
        let table = MonitorTable::new(Interface::NAME).columns(["name", "ofport", "external_ids"]);
        Ok(Switch {
            monitor: database.monitor(vec![table]).await?,
            node,
            database,
            reached: BTreeSet::new(),
        })
    }

    /// Adds a bridge for a physical network.
    pub(super) fn add_physical_network(&self, name: &str) {
        let mapping = format!("external_ids:{}={name}:br-ex", keys::OVN_BRIDGE_MAPPINGS);
        let words = [
            "add-br",
            "br-ex",
            "--",
            "set",
            "Open_vSwitch",
            ".",
            &mapping,
        ];
        block_in_place(|| self.node.vsctl(&words));
    }

    pub(super) fn chassis(&self) -> Chassis {
        Chassis {
            name: self.node.name.clone(),
            ovsdb: self.node.ovsdb(),
            netns: None,
        }
    }

    /// Adds the interfaces of pods to the node's database, in one transaction.
    pub(super) async fn attach(&self, pods: &[usize]) -> Result<()> {
        let operations = pods.iter().flat_map(|pod| add_interface(*pod));
        self.database.transact(operations.collect()).await?;
        Ok(())
    }

    /// Waits until the interfaces of these pods have reached a stage.
    pub(super) async fn reach(&mut self, stage: Stage, pods: &[usize]) -> Result<()> {
        for pod in pods {
            let awaited = (stage, network::port_name(*pod));
            while !self.reached.contains(&awaited) {
                for row in next_rows(&mut self.monitor).await? {
                    self.note(&row);
                }
            }
        }
        Ok(())
    }

    /// Returns the number of flows. Fails while the bridge does not listen.
    pub(super) fn flows(&self) -> Result<u64> {
        let socket = self.node.ovsdb().with_file_name("br-int.mgmt");
        let bridge = format!("unix:{}", socket.display());
        let words = ["--timeout=120", "-OOpenFlow15", "dump-aggregate", &bridge];
        let text = block_in_place(|| output("ovs-ofctl", &words))?;
        Ok(weft_fabric::internal::flow_count(&text)?.try_into()?)
    }

    fn note(&mut self, row: &Row) {
        let name = row.get("name").and_then(Datum::as_str).unwrap_or_default();
        if row.get("ofport").and_then(Datum::as_i64) > Some(0) {
            self.reached.insert((Stage::Created, name.to_owned()));
        }
        let ids = row.get("external_ids").and_then(Datum::as_map);
        if ids.and_then(|ids| ids.get_str(keys::OVN_INSTALLED)) == Some("true") {
            self.reached.insert((Stage::Installed, name.to_owned()));
        }
    }
}

/// Opens a connection that waits for a busy server.
pub(super) fn connect(remote: &str, database: &str) -> Result<Connection> {
    let options = ConnectOptions {
        inactivity_probe: PATIENCE,
        request_timeout: PATIENCE,
        ..ConnectOptions::default()
    };
    Ok(Connection::connect(remote.parse()?, database, options))
}

/// Waits for the next event of a monitor, and returns its new and changed rows.
pub(super) async fn next_rows(monitor: &mut Monitor) -> Result<Vec<std::sync::Arc<Row>>> {
    match monitor.next().await.context("a database has closed")? {
        Event::Snapshot(changes) | Event::Changes(changes) => {
            Ok(changes.into_iter().filter_map(|it| it.row).collect())
        }
        Event::Disconnected { reason } => anyhow::bail!("a database has disconnected: {reason}"),
    }
}

/// Returns the operations of `ovs-vsctl add-port`. The interface has the name of its logical port.
fn add_interface(pod: usize) -> [Operation; 3] {
    let name = network::port_name(pod);
    let interface = Interface {
        uuid: RowId::<Interface>::derived(&name).uuid(),
        name: name.clone(),
        kind: "internal".to_owned(),
        // The CNI plugin would set it below the MTU of the tunnel.
        mtu_request: Some(1280),
        external_ids: [(keys::IFACE_ID.to_owned(), name.clone())].into(),
        ..Interface::default()
    };
    let port = Port {
        uuid: RowId::<Port>::derived(&name).uuid(),
        name,
        interfaces: vec![interface.uuid],
        ..Port::default()
    };
    let member = Mutation::new("ports", Mutator::Insert, Datum::scalar(port.uuid));
    let join = Operation::Mutate {
        table: Bridge::NAME.into(),
        conditions: vec![Condition::equal("name", Datum::scalar("br-int"))],
        mutations: vec![member],
    };
    [interface.insert(), port.insert(), join]
}

/// Time limit of every single wait.
pub(super) const PATIENCE: Duration = Duration::from_mins(15);
