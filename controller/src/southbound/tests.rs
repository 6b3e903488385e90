//! Gives the view news, and reads its rows from a real database.

use proptest::prelude::*;
use weft_compiler::NodeName;
use weft_ovsdb::{Database, Server};
use weft_schema::internal::PortRow;
use weft_schema::internal::{RowUpdate, southbound};
use weft_schema::nb::{LogicalRouter, LogicalRouterPort, LogicalSwitch, LogicalSwitchPort};

use super::news::{Global, Node};
use super::*;
use crate::chassis::Offer;
use crate::cluster::Presence;

const SWITCH: Uuid = Uuid::from_u128(1_000_001);
const ROUTER: Uuid = Uuid::from_u128(1_000_002);

/// A change of the controller's state. Numbers select among a few nodes and names.
#[derive(Clone, Debug)]
enum Step {
    /// A switch port, with its name, parent and requested node.
    SwitchPort(u8, Option<(u8, Option<u8>, u8)>),
    /// A gateway port, with its name.
    RouterPort(u8, Option<u8>),
    Bind(u8, Option<u8>),
    Reside(Option<u8>),
    Pin(bool),
    /// A node, with whether it has a `system-id`.
    Node(u8, Option<bool>),
}

fn name(number: u8) -> String {
    match number {
        0 => "cr-p1".to_owned(),
        _ => format!("p{number}"),
    }
}

fn node(number: u8) -> NodeName {
    NodeName::from(format!("n{number}").as_str())
}

fn start() -> News {
    let mut news = News {
        global: Some(Global::default()),
        ..News::default()
    };
    let switch = LogicalSwitch {
        uuid: SWITCH,
        ..LogicalSwitch::default()
    };
    news.rows.insert(
        SWITCH,
        RowUpdate::LogicalSwitch(SWITCH, Some(Arc::new(switch))),
    );
    add(&mut news, &Step::Pin(false));
    news
}

fn add(news: &mut News, step: &Step) {
    match *step {
        Step::SwitchPort(number, port) => {
            let uuid = Uuid::from_u128(number.into());
            let row = port.map(|(own, parent, requested)| LogicalSwitchPort {
                uuid,
                name: name(own),
                parent_name: parent.map(name),
                options: [("requested-chassis".into(), node(requested).to_string())].into(),
                ..LogicalSwitchPort::default()
            });
            let change =
                RowUpdate::LogicalSwitchPort(uuid, row.map(|it| Arc::new(PortRow::of(&it))));
            news.rows.insert(uuid, change);
            let key = port.map(|_| number.into());
            news.assignments.ports.insert((uuid, SWITCH), key);
        }
        Step::RouterPort(number, own) => {
            let uuid = Uuid::from_u128(1_000 + u128::from(number));
            let row = own.map(|own| LogicalRouterPort {
                uuid,
                name: name(own),
                ha_chassis_group: Some(Uuid::max()),
                ..LogicalRouterPort::default()
            });
            let change = RowUpdate::LogicalRouterPort(uuid, row.map(Arc::new));
            news.rows.insert(uuid, change);
            let key = own.map(|_| number.into());
            news.assignments.ports.insert((uuid, ROUTER), key);
        }
        Step::Bind(port, to) => drop(news.bindings.insert(name(port).into(), to.map(node))),
        Step::Reside(on) => drop(news.assignments.residences.insert(ROUTER, on.map(node))),
        Step::Pin(is_pinned) => {
            let chassis = is_pinned.then(|| ("chassis".to_owned(), "n0".to_owned()));
            let router = LogicalRouter {
                uuid: ROUTER,
                options: chassis.into_iter().collect(),
                ..LogicalRouter::default()
            };
            news.rows.insert(
                ROUTER,
                RowUpdate::LogicalRouter(ROUTER, Some(Arc::new(router))),
            );
        }
        Step::Node(number, has_id) => {
            let state = has_id.map(|has_id| Node {
                presence: Presence {
                    system_id: has_id.then(|| format!("id{number}").into()),
                    encap_ip: [192, 0, 2, number].into(),
                    is_connected: false,
                },
                offer: Offer::default(),
                progress: None,
            });
            news.nodes.insert(node(number), state);
        }
    }
}

fn news(mut news: News, steps: &[Step]) -> News {
    steps.iter().for_each(|step| add(&mut news, step));
    news
}

/// Writes the view after each of these news. Returns all rows of the database.
fn rows_after(all: impl IntoIterator<Item = News>) -> Vec<OperationResult> {
    rows_after_runs([Vec::from_iter(all)])
}

/// Like [`rows_after`], for controllers that use one database in turn.
fn rows_after_runs<const N: usize>(runs: [Vec<News>; N]) -> Vec<OperationResult> {
    let schema = southbound::database_schema();
    let select = |table: &Arc<str>| Operation::Select {
        table: Arc::clone(table),
        conditions: Vec::new(),
        columns: Some(schema.tables[table].columns.keys().cloned().collect()),
    };
    let selects = schema.tables.keys().map(select).collect();
    let server = Server::new(vec![Database::new(schema)]);
    let database = Connection::local(&server, southbound::DATABASE);
    futures::executor::block_on(async {
        for all in runs {
            let mut view = View::default();
            for (number, news) in all.into_iter().enumerate() {
                view.apply(news);
                let mut rows = view.take_rows();
                if number == 0 {
                    add_leftovers(&database, &mut rows).await.unwrap();
                }
                write(&database, rows).await.unwrap();
            }
        }
        database.transact(selects).await.unwrap()
    })
}

fn step() -> impl Strategy<Value = Step> {
    let few = || 0..3_u8;
    let maybe = || prop::option::of(few());
    prop_oneof![
        (few(), prop::option::of((few(), maybe(), few())))
            .prop_map(|(number, port)| Step::SwitchPort(number, port)),
        (few(), maybe()).prop_map(|(number, own)| Step::RouterPort(number, own)),
        (few(), maybe()).prop_map(|(port, to)| Step::Bind(port, to)),
        maybe().prop_map(Step::Reside),
        any::<bool>().prop_map(Step::Pin),
        (few(), any::<Option<bool>>()).prop_map(|(number, has_id)| Step::Node(number, has_id)),
    ]
}

proptest! {
    #[test]
    fn changes_give_the_rows_of_a_fresh_start_even_if_ports_share_names(
        steps in prop::collection::vec(step(), 0..30),
    ) {
        let one_by_one = steps.chunks(1).map(|step| news(News::default(), step));
        let changed = rows_after([start()].into_iter().chain(one_by_one));
        prop_assert_eq!(changed, rows_after([news(start(), &steps)]));
    }

    #[test]
    fn nothing_remains_of_the_rows_of_an_earlier_controller(
        earlier in prop::collection::vec(step(), 0..15),
        steps in prop::collection::vec(step(), 0..15),
    ) {
        let runs = [&earlier, &steps].map(|it| vec![news(start(), it)]);
        prop_assert_eq!(rows_after_runs(runs), rows_after([news(start(), &steps)]));
    }
}

#[test]
fn a_change_visits_only_the_ports_that_it_affects() {
    let mut view = View::default();
    let ports = (1..=200).flat_map(|number| {
        let parent = (number == 200).then_some(7);
        let port = Step::SwitchPort(number, Some((number, parent, number % 50)));
        [port, Step::Bind(number, Some(number % 50))]
    });
    view.apply(news(start(), &Vec::from_iter(ports)));
    assert_eq!(view.take_rows().ports.len(), 200);
    for (step, expected) in [
        (Step::SwitchPort(201, Some((201, None, 0))), 1),
        (Step::Bind(7, Some(8)), 2),
        (Step::Node(3, Some(false)), 4),
        (Step::Node(3, Some(false)), 0),
        (Step::Reside(Some(3)), 0),
    ] {
        view.apply(news(News::default(), std::slice::from_ref(&step)));
        assert_eq!(view.take_rows().ports.len(), expected, "{step:?}");
    }
}

#[test]
fn a_nested_port_is_on_the_chassis_of_its_parent() {
    let steps = [
        Step::Node(1, Some(true)),
        Step::SwitchPort(2, Some((2, Some(1), 0))),
        Step::Bind(1, Some(1)),
    ];
    let mut view = View::default();
    view.apply(news(start(), &steps));
    let rows = view.take_rows();
    let ports: Vec<PortBinding> = rows.ports.into_values().flatten().collect();
    let chassis = ports[0].chassis.and_then(|it| rows.chassis[&it].clone());
    let names = chassis.map(|it| (it.name, it.hostname));
    assert_eq!(names, Some(("id1".to_owned(), "n1".to_owned())));
}

#[test]
fn clients_may_write_only_what_neutron_writes() {
    let update = |table: &str, column: &str| Operation::Update {
        table: table.into(),
        conditions: Vec::new(),
        row: Row::new().with(column, ""),
    };
    for (operation, is_permitted) in [
        (update("Chassis_Private", "external_ids"), true),
        (update("Chassis_Private", "nb_cfg"), false),
        (update("Port_Binding", "external_ids"), false),
        (Chassis::delete(SWITCH), true),
        (SbGlobal::delete(SWITCH), false),
        (PortBinding::delete(SWITCH), false),
        (Chassis::default().insert(), false),
    ] {
        let verdict = southbound::permit(&operation);
        assert_eq!(verdict.is_ok(), is_permitted, "{operation:?}");
    }
}
