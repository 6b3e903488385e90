//! Problems in the rows of a node.

use weft_ovsdb::{Datum, Row, RowChange};
use weft_schema::internal::CONNECTIONS;

use super::*;

mod claims;

/// Returns the event after a change of the node's tunnel address.
fn address(text: &str) -> Event {
    external_ids(&[(keys::OVN_ENCAP_IP, text)])
}

fn external_ids(ids: &[(&str, &str)]) -> Event {
    let ids: Datum = ids.iter().copied().collect();
    let change = RowChange {
        table: OpenVSwitch::NAME.into(),
        uuid: Uuid::from_u128(1),
        row: Some(Arc::new(Row::new().with("external_ids", ids))),
    };
    Event::Database(weft_ovsdb::Event::Changes(vec![change]))
}

fn complaints(effects: Vec<Effect>) -> Vec<String> {
    let complaints = effects.into_iter().filter_map(|effect| match effect {
        Effect::Complain(complaint) => Some(complaint),
        _ => None,
    });
    complaints.collect()
}

#[test]
fn a_node_whose_rows_keep_changing_is_reported_rarely_and_its_last_problem_in_the_end() {
    let mut chassis = Chassis::new(Configuration::new(None, None));
    let mut now = Instant::now();
    let snapshot = Event::Database(weft_ovsdb::Event::Snapshot(vec![]));
    let mut reported = complaints(chassis.handle(snapshot, now));
    for change in 0..3_000 {
        let effects = chassis.handle(address(&format!("wrong {change}")), now);
        reported.extend(complaints(effects));
    }
    assert_eq!(reported.len(), 10, "{reported:#?}");
    now = chassis
        .deadline()
        .expect("the last problem is not reported");
    let last = complaints(chassis.handle(Event::Tick, now));
    assert!(
        matches!(&last[..], [last] if last.contains("wrong 2999")),
        "{last:?}"
    );
    assert_eq!(chassis.deadline(), None);
    assert!(complaints(chassis.handle(Event::Tick, now)).is_empty());
}

#[test]
fn a_reported_problem_is_one_short_line() {
    let mut chassis = Chassis::new(Configuration::new(None, None));
    let snapshot = Event::Database(weft_ovsdb::Event::Snapshot(vec![]));
    chassis.handle(snapshot, Instant::now());
    let text = format!("\n\u{1b}[2J{}", "x".repeat(1 << 20));
    let [problem] = &complaints(chassis.handle(address(&text), Instant::now()))[..] else {
        panic!("one problem")
    };
    assert!(problem.contains(r#""\n\u{1b}[2Jxxx"#), "{problem}");
    assert!(problem.chars().count() <= PROBLEM_MAX, "{problem}");
}

#[test]
fn a_failed_transaction_is_repeated_and_is_a_problem_unless_the_connection_has_ended() {
    for is_cut_off in [false, true] {
        let mut chassis = Chassis::new(Configuration::new("192.0.2.1".parse().ok(), None));
        let now = Instant::now();
        let mut events = vec![
            Event::Believed(true),
            Event::Database(weft_ovsdb::Event::Snapshot(vec![])),
            external_ids(&[]),
        ];
        if is_cut_off {
            let reason = "reset".to_owned();
            events.push(Event::Database(weft_ovsdb::Event::Disconnected { reason }));
            events.push(external_ids(&[]));
        }
        events.push(Event::TransactionEnded(Err("no result".to_owned())));
        let effects = events.into_iter().flat_map(|it| chassis.handle(it, now));
        let complaints = complaints(effects.collect());
        let is_reported = complaints.contains(&"no result".to_owned());
        assert_eq!(is_reported, !is_cut_off, "{complaints:?}");
        let later = chassis.handle(Event::Tick, now + RETRY_WAIT);
        assert!(matches!(later[..], [Effect::Transact(_)]), "{later:?}");
    }
}

#[test]
fn a_transaction_that_is_cut_off_keeps_the_failure_before_it() {
    let mut chassis = Chassis::new(Configuration::new("192.0.2.1".parse().ok(), None));
    let (now, reason) = (Instant::now(), "reset".to_owned());
    let events = [
        Event::Believed(true),
        Event::Database(weft_ovsdb::Event::Snapshot(vec![])),
        external_ids(&[]),
        Event::TransactionEnded(Err("refused".to_owned())),
        Event::Tick,
        Event::Database(weft_ovsdb::Event::Disconnected { reason }),
        external_ids(&[]),
        Event::TransactionEnded(Err("no result".to_owned())),
    ];
    for (step, event) in (0..).zip(events) {
        chassis.handle(event, now + RETRY_WAIT * step);
    }
    assert_eq!(chassis.faults(), [Fault::Database("refused".to_owned())]);
}

#[test]
fn a_node_with_a_newer_format_is_reported_and_left_alone() {
    let node = |format: &str| {
        let mut configuration = Configuration::new(None, None);
        configuration.term = Some(7);
        let mut chassis = Chassis::new(configuration);
        let now = Instant::now();
        chassis.handle(Event::Believed(true), now);
        let snapshot = Event::Database(weft_ovsdb::Event::Snapshot(vec![]));
        chassis.handle(snapshot, now);
        let address = (keys::OVN_ENCAP_IP, "192.0.2.1");
        let ids = [address, (keys::TERM, "6"), (keys::FORMAT, format)];
        chassis.handle(external_ids(&ids), now)
    };
    for (format, is_newer) in [("1", false), ("2", false), ("3", true)] {
        let effects = node(format);
        let writes = effects
            .iter()
            .filter(|it| matches!(it, Effect::Transact(_)));
        assert_eq!(writes.count(), usize::from(!is_newer), "{effects:#?}");
        let facts = effects.iter().find_map(|effect| match effect {
            Effect::Facts(facts) => Some(facts.encap_ip),
            _ => None,
        });
        assert_eq!(facts.flatten().is_none(), is_newer, "{effects:#?}");
        let complaints = complaints(effects);
        let is_reported = complaints.iter().any(|it| it.contains("in format 3"));
        assert_eq!(is_reported, is_newer, "{complaints:?}");
    }
}

#[test]
fn problems_of_the_host_and_a_table_of_connections_that_fills_up_are_faults() {
    let mut chassis = Chassis::new(Configuration::new("192.0.2.1".parse().ok(), None));
    let snapshot = Event::Database(weft_ovsdb::Event::Snapshot(vec![]));
    chassis.handle(snapshot, Instant::now());
    for (key, value, expected) in [
        ("weft-problem-firewall", "run this", Some("host: run this")),
        (CONNECTIONS, "900/1000", Some("nf_conntrack_max=2000")),
        (CONNECTIONS, "899/1000", None),
        (CONNECTIONS, "1/0", None),
        (CONNECTIONS, "many", None),
    ] {
        chassis.handle(external_ids(&[(key, value)]), Instant::now());
        match (chassis.faults(), expected) {
            ([], None) => {}
            ([fault], Some(expected)) if fault.to_string().ends_with(expected) => {}
            (faults, _) => panic!("{value}: {faults:?}"),
        }
    }
}
