//! A database with packed rows, compared with one that has whole rows.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::database::Database;
use crate::database::effort::Effort;
use crate::database::tests::{audit, operation, step};
use crate::fixture::schema;
use crate::monitor::MonitorTable;
use crate::operation::{Condition, Function, Operation};
use crate::schema::DatabaseSchema;
use crate::watch::Watch;

impl PackedRow for Row {
    fn unpack(&self) -> Row {
        self.clone()
    }

    fn column(&self, name: &str) -> Option<Datum> {
        self.get(name).cloned()
    }
}

fn packing(schema: &DatabaseSchema, table: &'static str) -> Packing {
    Packing {
        table,
        schema: schema.tables[table].clone(),
        flag: Some("up"),
        // Some rows stay whole.
        pack: |_, row| match row.get("name").and_then(Datum::as_str) {
            Some("b") => None,
            _ => Some(Arc::new(row.clone())),
        },
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn clients_get_the_same_results_and_updates_from_packed_rows(
        transactions in prop::collection::vec(prop::collection::vec(step(), 1..6), 1..12),
        packed_before in 0..3_usize,
    ) {
        let tables = ["Zoo", "Animal", "Tag"];
        let mut both = [(); 2].map(|()| Database::new(schema()));
        let watch = Watch::new(&both[0], &tables.map(MonitorTable::new)).unwrap();
        for (number, steps) in transactions.iter().enumerate() {
            if number == packed_before {
                tables.iter().for_each(|it| both[1].pack(&packing(&schema(), it)));
            }
            let mut inserted = BTreeSet::new();
            let writes = steps.iter().map(|it| operation(&both[0], &mut inserted, it));
            let operations = Vec::from_iter(writes.chain([Operation::Select {
                table: "Zoo".into(),
                conditions: vec![Condition::new("name", Function::Equal, "a")],
                columns: Some(vec!["animals".into(), "cages".into()]),
            }]));
            let [whole, packed] = both.each_mut().map(|database| {
                let seen = database.transact(&operations).map(|(results, committed)| {
                    (results, committed.map(|it| watch.changes(database, &it.delta)))
                });
                audit(database);
                (seen, watch.snapshot(database))
            });
            prop_assert_eq!(whole, packed);
        }
    }
}

fn ports(tags_max: usize) -> DatabaseSchema {
    let schema = serde_json::json!({"name": "Net", "tables": {"Port": {"isRoot": true, "columns": {
        "up": {"type": {"key": "boolean", "min": 0, "max": 1}},
        "tags": {"type": {"key": "integer", "min": 0, "max": tags_max}}}}}});
    DatabaseSchema::from_json(&schema).unwrap()
}

/// Returns a database with one port.
fn with_port(schema: DatabaseSchema) -> Database {
    let mut database = Database::new(schema);
    database.pack(&packing(&ports(99), "Port"));
    let (table, uuid, row) = ("Port".into(), Some(Uuid::max()), tags(1));
    let insert = Operation::Insert { table, uuid, row };
    database.transact(&[insert]).unwrap();
    database
}

fn update(database: &mut Database, row: Row) -> StoredRow {
    let update = Operation::Update {
        table: "Port".into(),
        conditions: Vec::new(),
        row,
    };
    database.transact(&[update]).unwrap();
    database.table(0).rows.get(&Uuid::max()).unwrap()
}

fn tags(count: usize) -> Row {
    Row::new().with("tags", Datum::from_iter((0_i64..).take(count)))
}

#[test]
fn a_change_of_the_flag_keeps_the_packed_value() {
    let mut database = with_port(ports(99));
    let first = update(&mut database, Row::new()).packed.unwrap();
    for up in [true, false] {
        let stored = update(&mut database, Row::new().with("up", up));
        assert_eq!(*stored.row, tags(1).with("up", up));
        assert!(Arc::ptr_eq(&first, &stored.packed.unwrap()));
    }
    let stored = update(&mut database, tags(2));
    assert_eq!(*stored.row, tags(2).with("up", false));
    assert_eq!(stored.packed.unwrap().unpack(), tags(2));
}

#[test]
fn a_row_with_a_long_list_and_a_table_with_other_columns_stay_whole() {
    let mut database = with_port(ports(99));
    for (count, is_packed) in [(VALUES_MAX + 1, false), (VALUES_MAX, true)] {
        let stored = update(&mut database, tags(count));
        assert_eq!(
            (&*stored.row, stored.packed.is_some()),
            (&tags(count), is_packed)
        );
    }
    assert!(update(&mut with_port(ports(98)), tags(2)).packed.is_none());
}

#[test]
fn a_search_reads_the_flag_and_the_defaults_and_unpacks_no_row() {
    #[derive(Debug)]
    struct Sealed(Row);

    impl PackedRow for Sealed {
        fn unpack(&self) -> Row {
            panic!("{self:?} was unpacked")
        }

        fn column(&self, name: &str) -> Option<Datum> {
            self.0.column(name)
        }
    }

    let mut database = with_port(ports(99));
    let version = update(&mut database, tags(0).with("up", true)).version;
    let mut stored = StoredRow::new(Row::new().with("up", true), version);
    stored.packed = Some(Arc::new(Sealed(Row::new())));
    database.table_mut(0).rows.set(Uuid::max(), Some(stored));
    let count = |conditions: &[Condition]| {
        let effort = Effort::new(conditions.len());
        let found = database.find(0, conditions, std::iter::empty(), &effort);
        found.unwrap().len()
    };
    let is_up = |up: bool| Condition::new("up", Function::Equal, up);
    let untagged = Condition::new("tags", Function::Equal, Datum::empty());
    let unchanged = Condition::new("_version", Function::Equal, version);
    assert_eq!(count(&[is_up(true), untagged.clone(), unchanged]), 1);
    assert_eq!(count(&[untagged, is_up(true), is_up(false)]), 0);
}
