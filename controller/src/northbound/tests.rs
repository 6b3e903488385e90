//! Changes for the compiler when a database disconnects, returns, or returns empty.

use weft_ovsdb::{Row, Set};
use weft_schema::nb::LogicalRouter;

use super::*;

fn row(table: &str, number: u128, name: &str) -> RowChange {
    RowChange {
        table: table.into(),
        uuid: Uuid::from_u128(number),
        row: Some(Arc::new(Row::new().with("name", name))),
    }
}

fn rows() -> Vec<RowChange> {
    vec![
        row(LogicalRouter::NAME, 1, "r"),
        row(LogicalSwitch::NAME, 2, "a"),
        row(LogicalSwitch::NAME, 3, "b"),
    ]
}

/// Names of the changed rows, or "gone" for deleted ones.
fn names(update: &Outcome) -> Vec<String> {
    let name = |change: &RowUpdate| match change {
        RowUpdate::LogicalRouter(_, row) => Some(row.as_ref().map(|row| row.name.clone())),
        RowUpdate::LogicalSwitch(_, row) => Some(row.as_ref().map(|row| row.name.clone())),
        _ => None,
    };
    let changes = update.changes.iter().filter_map(name);
    changes
        .map(|name| name.unwrap_or_else(|| "gone".to_owned()))
        .collect()
}

#[test]
fn a_reconnect_to_an_unchanged_database_changes_nothing() {
    let mut northbound = Northbound::default();
    assert_eq!(
        northbound
            .apply_event(Event::Snapshot(rows()))
            .changes
            .len(),
        3
    );
    let reason = "killed".to_owned();
    assert!(
        northbound
            .apply_event(Event::Disconnected { reason })
            .changes
            .is_empty()
    );
    assert!(
        northbound
            .apply_event(Event::Snapshot(rows()))
            .changes
            .is_empty()
    );
    let mut fewer = rows();
    fewer.pop();
    let update = northbound.apply_event(Event::Snapshot(fewer));
    assert_eq!(
        (names(&update), update.complaints.len()),
        (vec!["gone".to_owned()], 0)
    );
}

#[test]
fn after_a_reconnect_to_an_empty_database_the_known_rows_stay_until_it_has_new_ones() {
    let mut northbound = Northbound::default();
    northbound.apply_event(Event::Snapshot(vec![]));
    assert!(
        northbound.remembered.is_empty(),
        "an empty database at the start"
    );
    northbound.apply_event(Event::Changes(rows()));
    let update = northbound.apply_event(Event::Snapshot(vec![]));
    assert!(update.changes.is_empty() && !northbound.remembered.is_empty());
    assert!(
        northbound
            .apply_event(Event::Changes(vec![]))
            .changes
            .is_empty()
    );
    // Once a client writes a network, the old rows are deleted.
    let update = northbound.apply_event(Event::Changes(vec![
        row(LogicalRouter::NAME, 1, "r"),
        row(LogicalSwitch::NAME, 2, "new"),
    ]));
    assert_eq!(names(&update), ["new", "gone"]);
    let update = northbound.apply_event(Event::Changes(vec![row(LogicalSwitch::NAME, 4, "c")]));
    assert_eq!(names(&update), ["c"], "later changes add to it");
}

#[test]
fn an_nb_global_row_in_an_empty_database_does_not_delete_the_known_rows() {
    let global = |number, nb_cfg: i64| RowChange {
        table: NbGlobal::NAME.into(),
        uuid: Uuid::from_u128(number),
        row: Some(Arc::new(Row::new().with("nb_cfg", nb_cfg))),
    };
    let mut northbound = Northbound::default();
    let mut all = rows();
    all.push(global(10, 1));
    northbound.apply_event(Event::Snapshot(all));
    northbound.apply_event(Event::Snapshot(vec![]));
    // `ovn-nbctl show` adds this row. Its --wait still works.
    let update = northbound.apply_event(Event::Changes(vec![global(11, 7)]));
    assert_eq!((names(&update), northbound.nb_cfg()), (vec![], Some(7)));
    // The same server reconnects, and then another empty one.
    for known in [11, 12] {
        let update = northbound.apply_event(Event::Snapshot(vec![global(known, 8)]));
        assert_eq!((names(&update), northbound.nb_cfg()), (vec![], Some(8)));
    }
    let update = northbound.apply_event(Event::Changes(vec![row(LogicalSwitch::NAME, 4, "c")]));
    assert_eq!(names(&update), ["c", "gone", "gone", "gone"]);
    assert_eq!(northbound.nb_cfg(), Some(8));
    // In the same database, clients may delete all rows while the controller is disconnected.
    let update = northbound.apply_event(Event::Snapshot(vec![global(12, 8)]));
    assert_eq!(names(&update), ["gone"]);
}

#[test]
fn one_more_port_of_a_switch_gets_an_answer_and_the_others_do_not() {
    let port = |number: u128| row(PortRow::NAME, number, &format!("p{number}"));
    let switch = |last: u128| {
        let ports = Set::from_iter((10..=last).map(Uuid::from_u128));
        RowChange {
            row: Some(Arc::new(Row::new().with("ports", ports))),
            ..row(LogicalSwitch::NAME, 2, "")
        }
    };
    let mut northbound = Northbound::default();
    let rows = (10..=50).map(port).chain([switch(49)]);
    northbound.apply_event(Event::Snapshot(rows.collect()));
    let update = northbound.apply_event(Event::Changes(vec![switch(50)]));
    assert_eq!(update.answers, ["p50".into()].into());
}

#[test]
fn a_row_of_an_optional_table_is_passed_on_and_counts_as_deleted_while_it_is_invalid() {
    let mut northbound = Northbound::default();
    let mut apply = |row: Row| {
        let change = RowChange {
            table: "Logical_Router_Policy".into(),
            uuid: Uuid::from_u128(1),
            row: Some(Arc::new(row)),
        };
        let update = northbound.apply_event(Event::Changes(vec![change]));
        let exists = Vec::from_iter(update.changes.iter().map(|it| it.name().is_some()));
        (exists, update.complaints.len())
    };
    assert_eq!(apply(Row::default().with("priority", 1)), (vec![true], 0));
    assert_eq!(
        apply(Row::default().with("priority", "x")),
        (vec![false], 1)
    );
}

#[test]
fn no_interface_may_claim_a_port_before_its_node_has_reported_it() {
    let mut northbound = Northbound::default();
    for (is_covered, is_claimable) in [("false", false), ("true", true), ("false", false)] {
        let options = weft_ovsdb::Datum::from_iter([(cover::OPTION, is_covered)]);
        let mut port = row(PortRow::NAME, 1, "shop_web");
        port.row = (port.row).map(|it| Row::clone(&it).with("options", options).into());
        let terms = northbound.apply_event(Event::Changes(vec![port])).terms;
        let last = terms.last().and_then(|(_, terms)| terms.as_ref());
        assert_eq!(last.is_some(), is_claimable);
    }
}

/// Returns the change of a port with this value of `up`.
fn port_with(number: u128, up: bool) -> RowChange {
    let mut change = row(PortRow::NAME, number, &number.to_string());
    change.row = change.row.map(|it| Row::clone(&it).with("up", up).into());
    change
}

#[test]
fn a_port_that_is_up_already_is_not_visited_by_every_write() {
    let mut northbound = Northbound::default();
    northbound.apply_event(Event::Snapshot(vec![port_with(1, true)]));
    northbound.set_up("1", true);
    let before = crate::visits::VISITS.get();
    assert_eq!(northbound.write_back(&Progress::default()), []);
    assert_eq!(crate::visits::VISITS.get(), before);
    // An earlier write arrives.
    northbound.apply_event(Event::Changes(vec![port_with(1, false)]));
    assert_eq!(northbound.write_back(&Progress::default()).len(), 1);
}

#[test]
fn progress_is_written_with_the_last_of_many_ports() {
    let mut northbound = Northbound::default();
    let ports = (1..=3).map(|number| port_with(number, false));
    let rows = ports.chain([row(NbGlobal::NAME, 9, "")]);
    northbound.apply_event(Event::Snapshot(rows.collect()));
    for port in ["1", "2", "3"] {
        northbound.set_up(port, true);
    }
    let hv_cfg = Some(Stamp { cfg: 1, at_ms: 1 });
    let progress = Progress {
        hv_cfg,
        sb_cfg: None,
    };
    let written = |northbound: &mut Northbound| {
        let operations = northbound.write_some(&progress, 2).into_iter();
        Vec::from_iter(operations.map(|it| format!("{it:?}").contains("hv_cfg")))
    };
    assert_eq!(written(&mut northbound), [false, false]);
    northbound.apply_event(Event::Changes(vec![port_with(1, true), port_with(2, true)]));
    assert_eq!(written(&mut northbound), [false, true]);
}
