//! A node's `Open_vSwitch` database, and the programs of the node that write to it.
//!
//! weft's own OVSDB server holds the rows. A task takes the part of `ovs-vswitchd` and numbers new
//! interfaces. It also notices `ovn-installed`, for which the CNI plugin waits.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use anyhow::Result;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use weft_ovsdb::{
    Condition, Connection, Database, DatabaseSchema, Datum, Event, Monitor, MonitorTable, Mutation,
    Mutator, Operation, Row, Server, Uuid,
};
use weft_schema::internal::cover;
use weft_schema::vswitch::{Bridge, DATABASE, Interface, OpenVSwitch, Port};
use weft_schema::{RowId, Table as _, keys};

use crate::lock;

/// An interface that claims a logical switch port.
#[derive(Clone, Debug)]
pub struct Attachment {
    interface: String,
    ids: BTreeMap<String, String>,
}

impl Attachment {
    /// Describes the interface for a port. `uid` is that of the port's pod, if it has one.
    #[must_use]
    pub fn new(interface: &str, port: &str, uid: Option<&str>) -> Attachment {
        let mut ids = texts([(keys::IFACE_ID, port)]);
        if let Some(uid) = uid {
            let sandbox = uid.replace('-', "").repeat(2);
            ids.extend(texts([
                (keys::IFACE_ID_VER, uid),
                (keys::SANDBOX, &sandbox),
            ]));
        }
        let interface = interface.to_owned();
        Attachment { interface, ids }
    }

    /// Adds the text of a [`cover::Report`]: the addresses that another pod network has assigned.
    #[must_use]
    pub fn reporting(mut self, report: String) -> Attachment {
        self.ids.insert(cover::REPORT.to_owned(), report);
        self
    }
}

pub(crate) struct NodeDatabase {
    server: Server,
    connection: Connection,
    waiting: Waiting,
    ofports: Ofports,
}

/// The OpenFlow port of each interface.
pub(crate) type Ofports = Arc<Mutex<HashMap<Uuid, i64>>>;

/// The interfaces that are not marked as installed yet.
type Waiting = Arc<Mutex<HashMap<Uuid, oneshot::Sender<Instant>>>>;

impl NodeDatabase {
    /// Creates the rows that the set-up of a node leaves, without the host's interface.
    pub(crate) async fn start(
        schema: DatabaseSchema,
        name: &str,
        address: IpAddr,
        runtime: &Handle,
    ) -> Result<NodeDatabase> {
        let bridge = Bridge {
            uuid: bridge_row(),
            name: keys::DEFAULT_BRIDGE.to_owned(),
            fail_mode: Some("secure".to_owned()),
            ..Bridge::default()
        };
        let root = OpenVSwitch {
            uuid: Uuid::new_v4(),
            bridges: vec![bridge.uuid],
            datapath_types: ["netdev", "system"].map(str::to_owned).into(),
            iface_types: ["geneve", "internal", "patch"].map(str::to_owned).into(),
            external_ids: texts([
                (keys::SYSTEM_ID, name),
                (keys::OVN_ENCAP_IP, &address.to_string()),
                (keys::OVN_ENCAP_TYPE, "geneve"),
                (keys::UNDERLAY_MTU, "1500"),
            ]),
            ..OpenVSwitch::default()
        };
        let mut database = Database::new(schema);
        database.transact(&[bridge.insert(), root.insert()])?;
        let server = Server::new(vec![database]);
        let connection = Connection::local(&server, DATABASE);
        let interfaces = MonitorTable::new(Interface::NAME);
        let monitor = connection.monitor(vec![interfaces]).await?;
        let (waiting, ofports) = (Waiting::default(), Ofports::default());
        runtime.spawn(follow(
            monitor,
            connection.clone(),
            waiting.clone(),
            ofports.clone(),
        ));
        Ok(NodeDatabase {
            server,
            connection,
            waiting,
            ofports,
        })
    }

    pub(crate) fn server(&self) -> &Server {
        &self.server
    }

    pub(crate) async fn set_policy_only(&self) -> Result<()> {
        let mode = Datum::from_iter([(cover::MODE, cover::POLICY_ONLY)]);
        let operation = Operation::Mutate {
            table: OpenVSwitch::NAME.into(),
            conditions: Vec::new(),
            mutations: vec![Mutation::new("external_ids", Mutator::Insert, mode)],
        };
        self.connection.transact(vec![operation]).await?;
        Ok(())
    }

    pub(crate) fn waiting(&self) -> usize {
        lock(&self.waiting).len()
    }

    pub(crate) fn ofports(&self) -> Ofports {
        self.ofports.clone()
    }

    pub(crate) fn ofport(&self, interface: &str) -> Option<u16> {
        let row = RowId::<Interface>::derived(interface).uuid();
        u16::try_from(*lock(&self.ofports).get(&row)?).ok()
    }

    pub(crate) async fn attach(
        &self,
        attachments: &[Attachment],
    ) -> Result<Vec<oneshot::Receiver<Instant>>> {
        let (mut operations, mut ports, mut receivers) = (Vec::new(), Vec::new(), Vec::new());
        for Attachment { interface, ids } in attachments {
            let row = Interface {
                uuid: RowId::<Interface>::derived(interface).uuid(),
                name: interface.clone(),
                mtu: Some(POD_MTU),
                external_ids: ids.clone(),
                ..Interface::default()
            };
            let port = Port {
                uuid: RowId::<Port>::derived(interface).uuid(),
                name: interface.clone(),
                interfaces: vec![row.uuid],
                ..Port::default()
            };
            let (sender, receiver) = oneshot::channel();
            lock(&self.waiting).insert(row.uuid, sender);
            receivers.push(receiver);
            operations.extend([row.insert(), port.insert()]);
            ports.push(port.uuid);
        }
        operations.push(change_ports(Mutator::Insert, ports));
        self.connection.transact(operations).await?;
        Ok(receivers)
    }

    pub(crate) async fn detach(&self, interface: &str) -> Result<()> {
        lock(&self.waiting).remove(&RowId::<Interface>::derived(interface).uuid());
        let port = RowId::<Port>::derived(interface).uuid();
        let removal = change_ports(Mutator::Delete, vec![port]);
        self.connection.transact(vec![removal]).await?;
        Ok(())
    }
}

/// Numbers new interfaces, and reports those that a controller has marked as installed.
async fn follow(mut monitor: Monitor, connection: Connection, waiting: Waiting, ofports: Ofports) {
    let mut last_ofport = 0;
    while let Some(Event::Snapshot(changes) | Event::Changes(changes)) = monitor.next().await {
        let mut numbered = Vec::new();
        for change in changes {
            let Some(row) = change.row else {
                lock(&ofports).remove(&change.uuid);
                continue;
            };
            let ids = row.get("external_ids").and_then(Datum::as_map);
            if ids.and_then(|ids| ids.get_str(keys::OVN_INSTALLED)) == Some("true")
                && let Some(sender) = lock(&waiting).remove(&change.uuid)
            {
                let _not_awaited = sender.send(Instant::now());
            }
            let number = |column| row.get(column).and_then(Datum::as_i64);
            if let Some(ofport) = number("ofport") {
                lock(&ofports).insert(change.uuid, ofport);
                continue;
            }
            let ofport = number("ofport_request").unwrap_or_else(|| {
                last_ofport += 1;
                last_ofport
            });
            let is_new = Condition::equal("ofport", Datum::empty());
            numbered.push(Operation::Update {
                table: Interface::NAME.into(),
                conditions: vec![Condition::uuid(change.uuid), is_new],
                row: Row::new().with("ofport", ofport),
            });
        }
        if !numbered.is_empty() {
            let outcome = connection.transact(numbered).await;
            outcome.expect("the column ofport takes any number");
        }
    }
}

fn change_ports(mutator: Mutator, ports: Vec<Uuid>) -> Operation {
    let ports: Datum = ports.into_iter().collect();
    Operation::Mutate {
        table: Bridge::NAME.into(),
        conditions: vec![Condition::uuid(bridge_row())],
        mutations: vec![Mutation::new("ports", mutator, ports)],
    }
}

fn bridge_row() -> Uuid {
    RowId::<Bridge>::derived(keys::DEFAULT_BRIDGE).uuid()
}

fn texts<const N: usize>(pairs: [(&str, &str); N]) -> BTreeMap<String, String> {
    let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    pairs.map(owned).into()
}

/// MTU of attached interfaces, which is below that of the tunnel.
const POD_MTU: i64 = 1400;
