//! Counts the heap that a further pod takes in the controller: in the state of the cluster, and in
//! the chassis of its node.
//!
//! The state machines run on one thread, and write to a database for each node. Nothing is
//! compiled. The northbound rows are not counted, because northd and the compiler share them.
//!
//! Must not: measure time, or raise a limit without a reason in the commit.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use uuid::Uuid;
use weft_compiler::pipeline::TUNNEL_OFPORT;
use weft_compiler::{NodeName, Ofport};
use weft_controller::chassis::{self, Chassis, Configuration};
use weft_controller::cluster::{Cluster, Effect, Event, Now};
use weft_controller::nodes::{Keeper, NodeSpec};
use weft_ovsdb::{Database, DatabaseSchema, Datum, Operation, Remote, Row, RowChange};
use weft_schema::internal::PortRow;
use weft_schema::nb::LogicalSwitch;
use weft_schema::vswitch::{Bridge, Interface, OpenVSwitch, Port};
use weft_schema::{RowId, Table, keys, shared};

/// The state machines of a controller, and the databases of its nodes.
struct Controller {
    cluster: Cluster,
    nodes: BTreeMap<NodeName, (Chassis, Database)>,
    now: Now,
    /// The events that the cluster has not handled yet.
    events: VecDeque<Event>,
    /// Allocations of the cluster, and of all chassis.
    allocations: [u64; 2],
}

#[test]
fn a_further_pod_takes_no_more_of_the_controller_than_its_budget() {
    // Bytes and allocations, about 5 % above the counts.
    let budgets = [("cluster", [725, 14]), ("chassis", [520, 73])];
    // Twice the size, so that hash tables are equally full.
    let [small, large] = [NODES, 2 * NODES].map(costs);
    let pods = u64::from(NODES) * u64::from(PODS);
    let found = [0, 1].map(|part| [0, 1].map(|at| (large[part][at] - small[part][at]) / pods));
    let mut pairs = found.iter().zip(budgets);
    let fits = pairs.all(|(found, (_, most))| found[0] <= most[0] && found[1] <= most[1]);
    assert!(
        fits,
        "bytes and allocations: {found:?}\nbudgets: {budgets:?}"
    );
}

/// Installs all ports. Returns the live bytes and the allocations of the cluster and the chassis.
fn costs(nodes: u8) -> [[u64; 2]; 2] {
    let names = Vec::from_iter((1..=nodes).map(|it| NodeName::from(format!("n{it}"))));
    let rows = Vec::from_iter(names.iter().flat_map(northbound_rows));
    let ports = rows.iter().filter(|it| *it.table == *PortRow::NAME);
    let typed = ports.map(|it| PortRow::from_row(it.uuid, it.row.as_ref().unwrap()).unwrap());
    let _typed = Vec::from_iter(typed.map(shared::offer));
    let mut controller = Controller::new(&names);
    let snapshot = weft_ovsdb::Event::Snapshot(rows.clone());
    controller.events.push_back(Event::Northbound(snapshot));
    for node in &names {
        let rows = controller.transact(node, &node_rows(node));
        let snapshot = weft_ovsdb::Event::Snapshot(rows);
        controller.pass_to_node(node, chassis::Event::Database(snapshot));
    }
    controller.settle();
    // Not counted: the public form of the first compilation copies all rows.
    let effects = controller.cluster.handle(Event::Unhold, controller.now);
    controller.execute(effects);
    controller.settle();
    let ports = usize::from(nodes) * usize::from(PODS);
    assert_eq!(controller.cluster.port_counts(), (ports, ports));
    let (chassis, databases): (Vec<_>, Vec<_>) = controller.nodes.into_values().unzip();
    let interfaces = databases.iter().flat_map(|it| it.rows(Interface::NAME));
    let interfaces = interfaces.map(|(uuid, row)| Interface::from_row(uuid, row).unwrap());
    let installed = interfaces.filter(|it| it.external_ids.contains_key(keys::OVN_INSTALLED));
    assert_eq!(installed.count(), ports);
    drop(databases);
    let bytes = [bytes_of(controller.cluster), bytes_of(chassis)];
    [0, 1].map(|part| [bytes[part], controller.allocations[part]])
}

impl Controller {
    fn new(names: &[NodeName]) -> Controller {
        let schema = std::fs::read_to_string(SCHEMA).expect("Open vSwitch is installed");
        let schema = DatabaseSchema::parse(&schema).unwrap();
        let (mut specs, mut nodes) = (BTreeMap::new(), BTreeMap::new());
        for (name, host) in names.iter().zip(1..) {
            let spec = NodeSpec {
                ovsdb: Remote::Unix(format!("/{name}").into()),
                openflow: None,
                encap_ip: Some([192, 0, 2, host].into()),
                charge: Keeper::Alone,
            };
            let chassis = Chassis::new(Configuration::new(spec.encap_ip, None));
            let database = Database::new(schema.clone());
            nodes.insert(name.clone(), (chassis, database));
            specs.insert(name.clone(), spec);
        }
        let mut cluster = Cluster::default();
        cluster.hold();
        let (instant, epoch_ms) = (Instant::now(), 1);
        Controller {
            cluster,
            nodes,
            now: Now { instant, epoch_ms },
            events: [Event::Nodes(specs)].into(),
            allocations: [0; 2],
        }
    }

    fn settle(&mut self) {
        while let Some(event) = self.events.pop_front() {
            let handle = || self.cluster.handle(event, self.now);
            let effects = count(&mut self.allocations[0], handle);
            self.execute(effects);
        }
    }

    /// Executes the effects of the cluster. Its writes to the northbound database never end.
    fn execute(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Compile(_) => self.events.push_back(Event::Compiled(BTreeMap::new())),
                Effect::Deliver(node, .., Some(generation)) => {
                    self.events.push_back(Event::Acknowledged(node, generation));
                }
                Effect::Answer(node, all) => self.pass_to_node(&node, chassis::Event::Answers(all)),
                Effect::Believe(node, is) => self.pass_to_node(&node, chassis::Event::Believed(is)),
                _ => {}
            }
        }
    }

    fn pass_to_node(&mut self, node: &NodeName, event: chassis::Event) {
        let (chassis, _) = self.nodes.get_mut(node).unwrap();
        let handle = || chassis.handle(event, self.now.instant);
        let mut transaction = None;
        for effect in count(&mut self.allocations[1], handle) {
            match effect {
                chassis::Effect::Facts(mut facts) => {
                    // No switch opens the tunnel port.
                    Arc::make_mut(&mut facts).tunnel = Ofport::new(TUNNEL_OFPORT);
                    self.events.push_back(Event::Facts(node.clone(), facts));
                }
                chassis::Effect::Transact(operations) => transaction = Some(operations),
                _ => {}
            }
        }
        if let Some(operations) = transaction {
            let changes = weft_ovsdb::Event::Changes(self.transact(node, &operations));
            self.pass_to_node(node, chassis::Event::Database(changes));
            self.pass_to_node(node, chassis::Event::TransactionEnded(Ok(())));
        }
    }

    /// Executes a transaction on the database of a node, and returns the changed rows.
    fn transact(&mut self, node: &NodeName, operations: &[Operation]) -> Vec<RowChange> {
        let (_, database) = self.nodes.get_mut(node).unwrap();
        let (_, committed) = database.transact(operations).unwrap();
        let changes = committed.iter().flat_map(|it| it.rows());
        let changes = changes.map(|it| RowChange {
            table: Arc::clone(it.table),
            uuid: it.uuid,
            row: it.new,
        });
        changes.collect()
    }
}

/// Returns the switch of a node, and the ports of its pods.
fn northbound_rows(node: &NodeName) -> Vec<RowChange> {
    let change = |table: &str, uuid: Uuid, row: Row| RowChange {
        table: table.into(),
        uuid,
        row: Some(Arc::new(row)),
    };
    let mut rows = Vec::from_iter((1..=PODS).map(|number| {
        let (name, version) = pod(node, number);
        let options = [
            (keys::REQUESTED_CHASSIS, node.as_str()),
            (keys::IFACE_ID_VER, &version),
        ];
        let address = format!("10.128.0.{number}/24");
        let ids = [
            (keys::ADDRESSES, &*address),
            (keys::GATEWAYS, "10.128.0.254"),
        ];
        let row = Row::new()
            .with("name", name.as_str())
            .with("addresses", format!("0a:58:0a:80:00:{number:02x}").as_str())
            .with("options", Datum::from_iter(options))
            .with("external_ids", Datum::from_iter(ids));
        change(PortRow::NAME, RowId::<PortRow>::derived(&name).uuid(), row)
    }));
    let switch = LogicalSwitch {
        uuid: RowId::<LogicalSwitch>::derived(node.as_str()).uuid(),
        ports: rows.iter().map(|it| it.uuid).collect(),
        ..LogicalSwitch::default()
    };
    rows.push(change(LogicalSwitch::NAME, switch.uuid, switch.to_row()));
    rows
}

/// Returns the transaction that adds an integration bridge with the interfaces of a node's pods.
fn node_rows(node: &NodeName) -> Vec<Operation> {
    let mut operations = Vec::new();
    let mut bridge = Bridge {
        uuid: Uuid::from_u128(1),
        name: keys::DEFAULT_BRIDGE.to_owned(),
        ..Bridge::default()
    };
    for number in 1..=PODS {
        let ((id, version), name) = (pod(node, number), format!("veth{number:011}"));
        let ids = [(keys::IFACE_ID, id), (keys::IFACE_ID_VER, version)];
        let interface = Interface {
            uuid: RowId::<Interface>::derived(&name).uuid(),
            name: name.clone(),
            ofport: Some(number.into()),
            external_ids: ids.map(|(key, value)| (key.to_owned(), value)).into(),
            ..Interface::default()
        };
        let port = Port {
            uuid: RowId::<Port>::derived(&name).uuid(),
            name,
            interfaces: vec![interface.uuid],
            ..Port::default()
        };
        bridge.ports.push(port.uuid);
        operations.extend([interface.insert(), port.insert()]);
    }
    let root = OpenVSwitch {
        uuid: Uuid::from_u128(2),
        bridges: vec![bridge.uuid],
        ..OpenVSwitch::default()
    };
    operations.extend([bridge.insert(), root.insert()]);
    operations
}

/// Returns the name of a pod's port, and the pod's UID.
fn pod(node: &NodeName, number: u8) -> (String, String) {
    let uid = Uuid::from_u128(number.into());
    (format!("shop_{node}-{number}"), uid.to_string())
}

/// Adds the allocations of some work to a sum.
fn count<T>(allocations: &mut u64, work: impl FnOnce() -> T) -> T {
    let mut result = None;
    *allocations += allocation_counter::measure(|| result = Some(work())).count_total;
    result.unwrap()
}

/// Returns the bytes that only this value keeps alive.
fn bytes_of<T>(value: T) -> u64 {
    let counted = allocation_counter::measure(|| drop(value));
    counted.bytes_current.unsigned_abs()
}

const SCHEMA: &str = "/usr/share/openvswitch/vswitch.ovsschema";
/// Nodes of the smaller cluster.
const NODES: u8 = 6;
/// Pods on each node.
const PODS: u8 = 100;
