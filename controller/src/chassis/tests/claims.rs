//! Claims and answers after changes of single rows, and the work that these cause.

use proptest::prelude::*;

use super::*;
use crate::visits::VISITS;

/// The rows of a node, by table and number.
#[derive(Default)]
struct Node(BTreeMap<(&'static str, Uuid), RowChange>);

impl Node {
    fn put<T: Table>(&mut self, row: &T) -> RowChange {
        let change = RowChange {
            table: T::NAME.into(),
            uuid: row.uuid(),
            row: Some(Arc::new(row.to_row())),
        };
        self.0.insert((T::NAME, row.uuid()), change.clone());
        change
    }

    fn delete(&mut self, table: &'static str, uuid: Uuid) -> RowChange {
        self.0.remove(&(table, uuid));
        let (table, row) = (table.into(), None);
        RowChange { table, uuid, row }
    }

    fn snapshot(&self) -> Event {
        let rows = self.0.values().cloned().collect();
        Event::Database(weft_ovsdb::Event::Snapshot(rows))
    }

    fn all<T: Table>(&self) -> impl Iterator<Item = T> {
        let rows = self.0.values().filter(|it| *it.table == *T::NAME);
        rows.map(|it| T::from_row(it.uuid, it.row.as_ref().expect("a row")).expect("valid"))
    }

    /// Walks from the integration bridge to its interfaces, and returns their claims.
    fn claims(&self) -> BTreeMap<Uuid, Claim> {
        let mut roots = self.all::<OpenVSwitch>();
        let name = roots.find_map(|it| it.external_ids.get(keys::OVN_BRIDGE).cloned());
        let name = name.unwrap_or_else(|| BRIDGES[0].to_owned());
        let bridge = self.all::<Bridge>().find(|it| it.name == name);
        let ports = bridge.map(|it| it.ports).unwrap_or_default();
        let ports = self.all::<Port>().filter(|it| ports.contains(&it.uuid));
        let attached = Vec::from_iter(ports.flat_map(|it| it.interfaces));
        let interfaces = self.all::<Interface>();
        let claims = interfaces.filter_map(|it| {
            let claim = Claim {
                iface_id: it.external_ids.get(keys::IFACE_ID)?.as_str().into(),
                version: None,
                interface: it.name.into(),
                ofport: ofport(it.ofport?)?,
                enforced_mtu: None,
                is_installed: it.external_ids.contains_key(keys::OVN_INSTALLED),
            };
            attached.contains(&it.uuid).then_some((it.uuid, claim))
        });
        claims.collect()
    }
}

fn id(table: u128, number: u16) -> Uuid {
    Uuid::from_u128(table << 16 | u128::from(number))
}

fn bridge(number: u16, ports: impl IntoIterator<Item = u16>) -> Bridge {
    Bridge {
        uuid: id(1, number),
        name: BRIDGES[usize::from(number)].to_owned(),
        ports: ports.into_iter().map(|it| id(2, it)).collect(),
        ..Bridge::default()
    }
}

fn port(number: u16, interfaces: impl IntoIterator<Item = u16>) -> Port {
    Port {
        uuid: id(2, number),
        name: format!("veth{number}"),
        interfaces: interfaces.into_iter().map(|it| id(3, it)).collect(),
        ..Port::default()
    }
}

fn interface(number: u16, ofport: i64, ids: &[(&str, &str)]) -> Interface {
    let ids = ids.iter().map(|(key, it)| ((*key).into(), (*it).into()));
    Interface {
        uuid: id(3, number),
        name: format!("veth{number}"),
        ofport: Some(ofport),
        external_ids: ids.collect(),
        ..Interface::default()
    }
}

fn changed(rows: Vec<RowChange>) -> Event {
    Event::Database(weft_ovsdb::Event::Changes(rows))
}

#[derive(Clone, Debug)]
enum Edit {
    Integration(usize),
    Bridge(u16, Option<BTreeSet<u16>>),
    Port(u16, Option<BTreeSet<u16>>),
    /// An interface with its OpenFlow port, and the number of its keys.
    Interface(u16, Option<(i64, usize)>),
}

fn edit() -> impl Strategy<Value = Edit> {
    let some = |sizes| prop::option::weighted(0.9, prop::collection::btree_set(0..4u16, sizes));
    let values = prop::option::weighted(0.9, (0..4i64, 0..3usize));
    prop_oneof![
        1 => (0..2usize).prop_map(Edit::Integration),
        3 => (0..2u16, some(0..5)).prop_map(|(it, ports)| Edit::Bridge(it, ports)),
        4 => (0..4u16, some(1..3)).prop_map(|(it, listed)| Edit::Port(it, listed)),
        5 => (0..4u16, values).prop_map(|(it, values)| Edit::Interface(it, values)),
    ]
}

fn perform(node: &mut Node, edit: Edit) -> RowChange {
    let ids = [(keys::IFACE_ID, "p1"), (keys::OVN_INSTALLED, "true")];
    match edit {
        Edit::Integration(number) => node.put(&OpenVSwitch {
            external_ids: [(keys::OVN_BRIDGE.into(), BRIDGES[number].into())].into(),
            ..OpenVSwitch::default()
        }),
        Edit::Bridge(it, Some(ports)) => node.put(&bridge(it, ports)),
        Edit::Port(it, Some(listed)) => node.put(&port(it, listed)),
        Edit::Interface(it, Some((at, keys))) => node.put(&interface(it, at, &ids[..keys])),
        Edit::Bridge(it, None) => node.delete(Bridge::NAME, id(1, it)),
        Edit::Port(it, None) => node.delete(Port::NAME, id(2, it)),
        Edit::Interface(it, None) => node.delete(Interface::NAME, id(3, it)),
    }
}

proptest! {
    #[test]
    fn reported_changes_add_up_to_the_claims_of_the_current_rows(
        batches in prop::collection::vec((prop::collection::vec(edit(), 1..5), 0..8), 1..20),
    ) {
        let (mut chassis, now) = (Chassis::new(Configuration::new(None, None)), Instant::now());
        let (mut node, mut reported) = (Node::default(), BTreeMap::new());
        let (_, first) = chassis.handle_incrementally(node.snapshot(), now);
        prop_assert_eq!(first, ClaimChanges::All(BTreeMap::new()));
        for (edits, way) in batches {
            let rows = edits.into_iter().map(|it| perform(&mut node, it)).collect();
            if way < 2 {
                let reason = String::new();
                chassis.handle(Event::Database(weft_ovsdb::Event::Disconnected { reason }), now);
            }
            let event = if way == 0 { node.snapshot() } else { changed(rows) };
            let (effects, ClaimChanges::Some(changes)) = chassis.handle_incrementally(event, now) else {
                panic!("all claims again");
            };
            let has_facts = effects.iter().any(|it| matches!(it, Effect::Facts(_)));
            prop_assert!(has_facts || changes.is_empty());
            for (row, claim) in changes {
                prop_assert_ne!(&reported.remove(&row), &claim);
                reported.extend(claim.map(|claim| (row, claim)));
            }
            prop_assert_eq!(&reported, &node.claims());
            prop_assert_eq!(&reported, &chassis.claims.all());
        }
    }
}

#[test]
fn a_new_pod_visits_no_other_interface_and_its_answer_is_restored() {
    let visits_among = |others: u16| {
        let (mut node, now) = (Node::default(), Instant::now());
        let mut chassis = Chassis::new(Configuration::new(None, None));
        let mut ids = vec![(keys::IFACE_ID, "p1")];
        let written = [
            (keys::ADDRESSES, "a"),
            (keys::GATEWAYS, ""),
            (keys::MTU, "9"),
        ];
        let answer = |number| {
            let answer = Answer {
                port: "p1".into(),
                mac: None,
                addresses: "a".to_owned(),
                gateways: String::new(),
                further: String::new(),
                peers: String::new(),
                mtu: 9,
                installed_ms: None,
            };
            (id(3, number), Some(answer))
        };
        node.put(&bridge(0, 1..=others));
        for number in 1..=others {
            node.put(&port(number, [number]));
            node.put(&interface(number, 1, &[&ids[..], &written].concat()));
        }
        chassis.handle(node.snapshot(), now);
        chassis.handle(Event::Believed(true), now);
        chassis.handle(Event::Answers((1..=others).map(answer).collect()), now);
        assert!(chassis.rows.interfaces.is_empty() && chassis.rows.ports.is_empty());

        let before = VISITS.get();
        // Returns the numbers of transactions and of changed claims.
        let mut handle = |event| {
            let (effects, ClaimChanges::Some(claims)) = chassis.handle_incrementally(event, now)
            else {
                panic!("all claims again");
            };
            let writes = effects
                .iter()
                .filter(|it| matches!(it, Effect::Transact(_)));
            (writes.count(), claims.len())
        };
        let bare = node.put(&interface(0, 7, &ids));
        let lists = [node.put(&bridge(0, 0..=others)), node.put(&port(0, [0]))];
        assert_eq!(
            handle(changed([&lists[..], std::slice::from_ref(&bare)].concat())),
            (0, 1)
        );
        assert_eq!(handle(Event::Answers(vec![answer(0)])), (1, 0));
        ids.extend(written);
        assert_eq!(
            handle(changed(vec![node.put(&interface(0, 7, &ids))])),
            (0, 0)
        );
        assert_eq!(handle(Event::TransactionEnded(Ok(()))), (0, 0));
        assert_eq!(handle(changed(vec![bare])), (1, 0), "an edit by hand");
        assert_eq!(
            handle(Event::TransactionEnded(Ok(()))),
            (1, 0),
            "still missing"
        );
        assert_eq!(
            handle(changed(vec![node.put(&bridge(0, 1..=others))])),
            (0, 1)
        );
        VISITS.get() - before
    };
    assert_eq!(visits_among(1_000), visits_among(3));
}

const BRIDGES: [&str; 2] = [keys::DEFAULT_BRIDGE, "br-other"];
