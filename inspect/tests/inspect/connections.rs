//! The record of connections: names, rules, bounds, replicas, and the text of its answers.

use std::time::Duration;

use weft_compiler::internal::Point::{
    Balanced, Delivered, DeniedAtReceiver, DeniedAtSender, Ongoing,
};
use weft_inspect::internal::connections::{
    Connections, Count, Detail, Follower, Selection, Tally, continue_from, expect_stored, resolved,
    restore, stored, tallied,
};
use weft_inspect::{Answer, Query, Snapshot, metrics};

use crate::HOSTILE;
use crate::network::{Network, identity, printed};

fn connections_of(snapshot: &weft_inspect::Snapshot) -> Result<Connections, String> {
    let facts = weft_inspect::internal::Facts::from_snapshot(snapshot.clone());
    weft_inspect::internal::connections::connections_of(&facts)
}

const BOTH: &[&str] = &["n1", "n2"];

/// The rows of the table.
fn rows(network: &mut Network, selection: Selection) -> Vec<String> {
    let lines = printed(&mut [network], selection).into_iter();
    lines
        .skip_while(|it| !it.starts_with("FROM"))
        .skip(1)
        .collect()
}

fn all(network: &mut Network) -> Connections {
    connections_of(&network.ask(&Query::Connections(Selection::default()))).unwrap()
}

fn denials(network: &Network) -> Vec<String> {
    let snapshot = network
        .observer
        .answer(&Query::Metrics, None, network.now_ms);
    let text = metrics::encode(snapshot);
    let series = text
        .lines()
        .filter_map(|it| it.strip_prefix("weft_denied_connections_total"));
    series.map(str::to_owned).collect()
}

#[test]
fn ends_are_named_within_the_network_of_the_port_that_counts() {
    let mut network = Network::new(BOTH);
    for (port, entry) in [
        ("shop_db-0", "10.0.1.10 10.0.1.20 5432"),
        ("shop_db-0", "10.0.1.11 10.0.1.20 5432"),
        ("shop_db-0", "10.0.2.10 10.0.1.20 5432"),
        ("shop_db-0", "10.0.3.1 10.0.1.20 80"),
        ("shop_db-0", "10.0.3.2 10.0.1.20 80"),
        ("shop_db-0", "169.254.77.4 10.0.1.20 81"),
        ("red_cache-0", "10.0.1.10 10.0.1.99 11211"),
        // Only the tenant has this address.
        ("shop_web-0", "10.0.1.99 10.0.1.10 80"),
        ("_join_n1", "10.0.1.10 192.168.0.2 6443"),
        ("_join_n1", "10.0.1.10 2001:db8::7 443"),
    ] {
        network.count(port, Delivered, entry);
    }
    let expected = [
        "office/desk shop/db tcp:5432 allowed 1 0 s",
        "red/app red/cache tcp:11211 allowed 1 0 s",
        "shop/db shop/db tcp:81 allowed 1 0 s",
        "shop/web shop/db tcp:5432 allowed 2 0 s",
        "shop/web nodes tcp:6443 allowed 1 0 s",
        "shop/web 2001:db8::7 tcp:443 allowed 1 0 s",
        "nodes shop/db tcp:80 allowed 1 0 s",
        "own node shop/db tcp:80 allowed 1 0 s",
        "outside shop/web tcp:80 allowed 1 0 s",
    ];
    assert_eq!(rows(&mut network, Selection::default()), expected);
}

#[test]
fn a_folded_entry_names_only_what_it_knows() {
    let mut network = Network::new(BOTH);
    for (identity, port) in [(identity("shop/web"), 1), (0, 2), (1 << 40, 3)] {
        let entry = format!("* 10.0.1.20 {port}");
        network.count_with("shop_db-0", Delivered, &entry, |it| {
            it.pattern.identity = Some(identity);
        });
    }
    network.count("shop_db-0", Delivered, "10.0.2.10 10.0.1.20 *");
    network.count("_join_n1", Delivered, "10.0.1.10 * 443");
    network.count("office_desk-0", DeniedAtSender, "* * *");
    let lines = all(&mut network).connections;
    let lines = lines.iter().map(|it| {
        format!(
            "{} {} {} {}",
            it.from,
            it.to,
            it.port_text(),
            it.is_folded()
        )
    });
    let expected = [
        "office/desk shop/db tcp:* true",
        "office/desk * tcp:* true",
        "shop/web shop/db tcp:1 false",
        "shop/web outside tcp:443 true",
        "outside shop/db tcp:2 false",
        "* shop/db tcp:3 true",
    ];
    assert_eq!(Vec::from_iter(lines), expected);
    for (selection, mark) in [
        (r#"{"to": "example.org"}"#, "!"),
        (r#"{"from": "shop/web", "to": "192.0.2.7"}"#, "!"),
        (r#"{"from": "shop/db", "to": "192.0.2.7"}"#, "✓"),
        (r#"{"to": "shop/web"}"#, "✓"),
    ] {
        let lines = printed(
            &mut [&mut network],
            serde_json::from_str(selection).unwrap(),
        );
        assert!(lines[0].starts_with(mark), "{selection}: {lines:?}");
    }
}

#[test]
fn a_late_count_belongs_to_the_pod_that_had_the_address_at_its_time() {
    let mut network = Network::new(BOTH);
    network.now_ms += 10_000;
    network.remove("shop_web-0");
    network.remove("office_desk-0");
    network.pod("shop/job-0", "10.0.1.10", "n1");
    network.compile();
    network.now_ms += 10_000;
    let before = |it: &mut Count| (it.rise, it.idle) = (7, Duration::from_secs(15));
    network.count_with("shop_db-0", Delivered, "10.0.1.10 10.0.1.20 1", before);
    network.count_with("office_desk-0", Delivered, "10.0.1.20 10.0.2.10 2", before);
    network.count("shop_db-0", Delivered, "10.0.1.10 10.0.1.20 1");
    network.now_ms += 200_000;
    network.compile();
    network.count("shop_db-0", Delivered, "10.0.2.10 10.0.1.20 3");
    let expected = [
        "shop/db office/desk tcp:2 allowed 7 3 min",
        "shop/job shop/db tcp:1 allowed 1 3 min",
        "shop/web shop/db tcp:1 allowed 7 3 min",
        "outside shop/db tcp:3 allowed 1 0 s",
    ];
    assert_eq!(rows(&mut network, Selection::default()), expected);
}

#[test]
fn the_last_counts_of_a_deleted_or_empty_namespace_name_no_outside_client() {
    for is_deleted in [true, false] {
        let mut network = Network::new(BOTH);
        network.remove("office_desk-0");
        match is_deleted {
            true => network.remove_switch("office"),
            false => network.remove("from_office"),
        }
        network.compile();
        network.count("office_desk-0", Delivered, "10.0.3.1 10.0.2.10 80");
        network.count("shop_db-0", Delivered, "10.0.2.10 10.0.1.20 80");
        let expected = [
            "office/desk shop/db tcp:80 allowed 1 0 s",
            "own node office/desk tcp:80 allowed 1 0 s",
        ];
        let rows = rows(&mut network, Selection::default());
        assert_eq!(rows, expected, "deleted: {is_deleted}");
    }
}

#[test]
fn the_last_counts_of_an_empty_namespace_name_a_pod_whose_labels_have_changed() {
    let mut network = Network::new(BOTH);
    network.relabel("office/desk-0", "10.0.2.10", "n1");
    network.compile();
    network.now_ms += 1_000;
    network.remove("office_desk-0");
    network.remove("from_office");
    network.compile();
    network.count("shop_db-0", Delivered, "10.0.2.10 10.0.1.20 80");
    let expected = ["office/desk shop/db tcp:80 allowed 1 0 s"];
    assert_eq!(rows(&mut network, Selection::default()), expected);
}

#[test]
fn a_line_keeps_its_rule_when_the_pod_ends_or_the_policy_changes() {
    let mut network = Network::new(BOTH);
    network.policy("no-office", "drop", "ip4.src == 10.0.2.0/24");
    network.policy("no-ssh", "drop", "ip4.src == 10.0.1.0/24 && tcp.dst == 22");
    network.policy(
        "sql",
        "allow-related",
        "ip4.src == 10.0.1.0/24 && tcp.dst == 5432",
    );
    network.compile();
    network.count("shop_db-0", DeniedAtReceiver, "10.0.2.10 10.0.1.20 5432");
    network.count("shop_db-0", DeniedAtReceiver, "10.0.2.10 10.0.1.20 5432");
    network.count("shop_db-0", DeniedAtReceiver, "10.0.1.10 10.0.1.20 22");
    network.count("shop_db-0", Delivered, "10.0.1.10 10.0.1.20 5432");
    network.remove("office_desk-0");
    network.remove("shop_web-0");
    network.policy("no-ssh", "drop", "tcp.dst == 2222");
    network.compile();
    let expected = [
        "office/desk shop/db tcp:5432 denied by shop/no-office 2 0 s",
        "shop/web shop/db tcp:22 denied by shop/no-ssh; allowed now 1 0 s",
        "shop/web shop/db tcp:5432 allowed by shop/sql 1 0 s",
    ];
    assert_eq!(rows(&mut network, Selection::default()), expected);
    let expected = [
        r#"{namespace="shop",policy="NetworkPolicy shop/no-office"} 2"#,
        r#"{namespace="shop",policy="NetworkPolicy shop/no-ssh"} 1"#,
        r#"{namespace="",policy="other"} 0"#,
    ];
    assert_eq!(denials(&network), expected);
    network.now_ms += 3_700_000;
    assert_eq!(denials(&network), expected[2..]);
}

#[test]
fn a_staged_policy_marks_and_counts_only_the_lines_that_it_would_deny() {
    let mut network = Network::new(BOTH);
    network.count("shop_db-0", Delivered, "10.0.2.10 10.0.1.20 1");
    network.stage("ip4.src != 10.0.1.0/24");
    for entry in [
        "10.0.2.10 10.0.1.20 2",
        "192.0.2.7 10.0.1.20 2",
        "10.0.1.10 10.0.1.20 2",
    ] {
        network.now_ms += 1_000;
        network.count_with("shop_db-0", Delivered, entry, |it| it.rise = 3);
    }
    let staged = || serde_json::from_str(r#"{"outcomes": ["would_be_denied"]}"#).unwrap();
    let expected = [
        "office/desk shop/db tcp:1 allowed; shop/staged would deny 1 3 s",
        "office/desk shop/db tcp:2 allowed; shop/staged would deny 3 2 s",
        "outside shop/db tcp:2 allowed; shop/staged would deny 3 1 s",
    ];
    assert_eq!(rows(&mut network, staged()), expected);
    let text = metrics::encode(
        network
            .observer
            .answer(&Query::Metrics, None, network.now_ms),
    );
    let series = r#"weft_staged_denied_connections_total{namespace="shop",policy="NetworkPolicy shop/staged"} 6"#;
    assert!(text.contains(series), "{text}");
    // No trace can judge the line of a workload without pods.
    network.remove("office_desk-0");
    network.stage("tcp.dst == 1");
    assert_eq!(rows(&mut network, staged()), [""; 0]);
    assert_eq!(all(&mut network).coverage.unjudged, 2);
}

#[test]
fn a_pod_that_calls_itself_through_a_service_is_not_denied_now() {
    let mut network = Network::new(BOTH);
    network.count("shop_db-0", Delivered, "169.254.77.4 10.0.1.20 5432");
    network.count("shop_db-0", Delivered, "10.0.1.10 10.0.1.20 5432");
    network.policy("closed", "drop", "tcp.dst == 5432");
    network.compile();
    let expected = [
        "shop/db shop/db tcp:5432 allowed 1 0 s",
        "shop/web shop/db tcp:5432 allowed; denied now 1 0 s",
    ];
    assert_eq!(rows(&mut network, Selection::default()), expected);
}

#[test]
fn a_denial_without_time_for_its_trace_is_counted_later() {
    let mut network = Network::new(BOTH);
    network.policy("p", "drop", "tcp.dst == 1");
    network.compile();
    for (has_time, total) in [(false, None), (true, Some("2"))] {
        network.has_time = has_time;
        network.count("shop_db-0", DeniedAtReceiver, "10.0.1.10 10.0.1.20 1");
        let series = denials(&network);
        let found = series.iter().find(|it| it.contains("NetworkPolicy shop/p"));
        assert_eq!(
            found.and_then(|it| it.rsplit(' ').next()),
            total,
            "{series:?}"
        );
    }
}

#[test]
fn one_namespace_gets_only_its_share_of_the_series_of_denials() {
    let mut network = Network::new(BOTH);
    for port in 1..=25 {
        network.policy(&format!("p{port}"), "drop", &format!("tcp.dst == {port}"));
    }
    network.compile();
    for port in 1..=25 {
        network.now_ms += 100;
        let entry = format!("10.0.1.10 10.0.1.20 {port}");
        network.count("shop_db-0", DeniedAtReceiver, &entry);
    }
    let series = denials(&network);
    assert_eq!(series.len(), 21, "{series:?}");
    assert_eq!(series[20], r#"{namespace="",policy="other"} 5"#);
}

#[test]
fn the_client_s_replica_adds_the_service_and_the_endpoint_s_the_count() {
    let [mut one, mut two] = [["n1"], ["n2"]].map(|it| Network::new(&it));
    one.count(
        "shop_web-0",
        Balanced,
        "10.0.1.10 10.0.1.20 5432 10.96.0.5:5432",
    );
    one.count(
        "_join_n1",
        Balanced,
        "192.0.2.9 10.0.1.20 5432 169.254.77.2:30432",
    );
    for source in ["10.0.1.10", "10.0.2.10", "10.0.3.1"] {
        two.count("shop_db-0", Delivered, &format!("{source} 10.0.1.20 5432"));
    }
    one.count("shop_web-0", Delivered, "10.0.2.10 10.0.1.10 80");
    two.count("shop_web-1", Delivered, "10.0.2.10 10.0.1.11 80");
    let expected = [
        "✓ 4 kinds of connections since 01:00:00 UTC, none missed",
        "FROM TO PORT SERVICE VERDICT COUNT LAST",
        "office/desk shop/db tcp:5432 allowed 1 0 s",
        "office/desk shop/web tcp:80 allowed 2 0 s",
        "shop/web shop/db tcp:5432 shop/sql:5432 allowed 1 0 s",
        "nodes shop/db tcp:5432 shop/sql:30432 allowed 1 0 s",
    ];
    assert_eq!(
        printed(&mut [&mut one, &mut two], Selection::default()),
        expected
    );
    let alone = printed(&mut [&mut one], Selection::default());
    assert_eq!(
        alone[0],
        "? 1 kind of connection since 01:00:00 UTC, incomplete"
    );
    assert!(
        alone[1].starts_with("Counts of n2 are missing"),
        "{alone:?}"
    );
}

#[test]
fn an_entry_counts_once_after_a_reconnect_and_after_a_handover() {
    let [mut one, mut two] = [BOTH, &[]].map(Network::new);
    let entry = "10.0.1.10 10.0.1.20 5432";
    let inherit = |network: &mut Network, total| {
        network.count_with("shop_db-0", Delivered, entry, |it| {
            (it.rise, it.is_inherited) = (total, true);
        });
    };
    one.count_with("shop_db-0", Delivered, entry, |it| it.rise = 1_000);
    inherit(&mut one, 1_200);
    assert_eq!(all(&mut one).connections[0].count, 1_200);
    two.now_ms += 60_000;
    one.keep(&["n1"]);
    two.keep(&["n2"]);
    inherit(&mut two, 1_205);
    let lines = printed(&mut [&mut one, &mut two], Selection::default());
    assert!(lines[0].contains("since 01:01:00"), "{lines:?}");
    assert_eq!(lines[2], "shop/web shop/db tcp:5432 allowed 1,205 0 s");
}

#[test]
fn an_answer_states_what_the_counts_lack_and_that_the_record_is_off() {
    let mut network = Network::new(BOTH);
    let mut tally = |node: &str, seconds: Option<u64>, uncounted| {
        let tally = Tally {
            recorded_for: seconds.map(Duration::from_secs),
            uncounted,
            ..Tally::default()
        };
        tallied(&mut network.observer, &node.into(), &tally, network.now_ms);
        printed(&mut [&mut network], Selection::default())
    };
    tally("n1", Some(5), 10);
    tally("n1", Some(9), 30);
    // A new session counts from zero.
    let expected = [
        "✓ No connections since 01:00:00 UTC, none missed",
        "Connections in the cluster that the counts lack: 32.",
    ];
    assert_eq!(tally("n1", Some(1), 2), expected);
    tally("n1", None, 0);
    assert_eq!(tally("n2", None, 0)[0], "? No node records connections");
}

#[test]
fn a_gap_concerns_the_workload_at_its_port_or_else_its_sender() {
    let mut network = Network::new(BOTH);
    network.gap("shop_web-0", DeniedAtReceiver, 0);
    assert!(all(&mut network).coverage.all_gaps().is_empty());
    network.gap("shop_db-0", Delivered, 0);
    network.gap("_join_n1", Delivered, identity("office/desk"));
    let expected = [
        "! No connections since 01:00:00 UTC, some missed",
        "First packets in the cluster that no line counts: 3.",
        "Only connections of office/desk, shop/db may be missing.",
    ];
    assert_eq!(printed(&mut [&mut network], Selection::default()), expected);
    network.gap("_join_n1", Delivered, 0);
    assert!(all(&mut network).coverage.has_gap_for("shop", "web"));
}

#[test]
fn later_packets_give_a_line_but_no_count_and_replies_give_none() {
    let mut network = Network::new(BOTH);
    network.count("shop_db-0", Delivered, "10.0.1.10 10.0.1.20 80");
    network.count("shop_db-0", Delivered, "192.0.2.7 10.0.1.20 50051");
    network.now_ms += 60_000;
    for (port, entry) in [
        ("shop_db-0", "10.0.1.10 10.0.1.20 80"),
        ("shop_db-0", "10.0.2.10 10.0.1.20 5432"),
        ("_join_n2", "10.0.1.20 192.0.2.7 2001"),
    ] {
        network.count_with(port, Ongoing, entry, |it| it.rise = 500);
    }
    let expected = [
        "office/desk shop/db tcp:5432 allowed 1 0 s",
        "shop/web shop/db tcp:80 allowed 1 0 s",
        "outside shop/db tcp:50051 allowed 1 60 s",
    ];
    assert_eq!(rows(&mut network, Selection::default()), expected);
}

#[test]
fn a_successor_has_the_stored_lines_and_counts_what_the_switch_holds_once() {
    let mut old = Network::new(BOTH);
    old.count_with("shop_db-0", Delivered, "10.0.2.10 10.0.1.20 1", |it| {
        it.rise = 7
    });
    old.count("shop_db-0", Delivered, "192.0.2.7 10.0.1.20 3");
    old.gap("shop_web-0", Delivered, 0);
    // The switch has deleted those entries by now.
    old.now_ms += 7_200_000;
    old.count_with("shop_db-0", Delivered, "10.0.1.10 10.0.1.20 2", |it| {
        it.rise = 5
    });
    old.count(
        "shop_web-0",
        Balanced,
        "10.0.1.10 10.0.1.20 2 10.96.0.5:5432",
    );
    let text = serde_json::to_string(&stored(&old.observer, 60_000, old.now_ms)).unwrap();

    let mut new = Network::new(BOTH);
    new.now_ms = old.now_ms;
    expect_stored(&mut new.observer);
    new.count_with("shop_db-0", Delivered, "10.0.1.10 10.0.1.20 2", |it| {
        (it.rise, it.is_inherited) = (6, true);
    });
    // The pod at this address has ended.
    new.count_with("shop_db-0", Delivered, "10.0.2.99 10.0.1.20 1", |it| {
        it.is_inherited = true
    });
    restore(&mut new.observer, serde_json::from_str(&text).unwrap());
    assert_eq!(all(&mut new).coverage.since_ms, Some(new.now_ms));
    continue_from(&mut new.observer, 60_000);
    let coverage = all(&mut new).coverage;
    assert_eq!(
        (coverage.since_ms, coverage.all_gaps().len()),
        (Some(60_000), 1)
    );
    new.policy("closed", "drop", "tcp.dst == 1");
    new.compile();
    let expected = [
        "office/desk shop/db tcp:1 allowed; denied now 7 2 h",
        "shop/web-0 (10.0.1.10) shop/db-0 (10.0.1.20) tcp:2 shop/sql:5432 allowed 6 0 s",
        "192.0.2.7 shop/db tcp:3 allowed 1 2 h",
    ];
    assert_eq!(
        rows(
            &mut new,
            serde_json::from_str(r#"{"detail": "pods"}"#).unwrap()
        ),
        expected
    );
}

#[test]
fn options_select_workloads_pods_addresses_and_names() {
    let mut network = Network::new(BOTH);
    network.policy("ssh", "drop", "tcp.dst == 22");
    network.compile();
    let (node, ofport) = network.place("shop_web-0");
    let address = ["192.0.2.7".parse().unwrap()];
    resolved(
        &mut network.observer,
        (&node, ofport),
        "example.org",
        &address,
    );
    network.count("_join_n1", Delivered, "10.0.2.10 192.0.2.7 443");
    network.count("_join_n1", Delivered, "10.0.1.10 192.0.2.7 443");
    network.now_ms += 60_000;
    network.count("shop_db-0", Delivered, "10.0.1.10 10.0.1.20 80");
    network.count_with("shop_db-0", Delivered, "10.0.1.11 10.0.1.20 80", |it| {
        it.rise = 2
    });
    network.count("shop_db-0", DeniedAtReceiver, "198.51.100.1 10.0.1.20 22");
    let (desk, named) = (
        "office/desk 192.0.2.7 tcp:443 allowed 1 60 s",
        "shop/web example.org (192.0.2.7) tcp:443 allowed 1 60 s",
    );
    let (web, denied) = (
        "shop/web shop/db tcp:80 allowed 3 0 s",
        "outside shop/db tcp:22 denied by shop/ssh 1 0 s",
    );
    for (selection, expected) in [
        (r#"{"namespace": "office"}"#, &[desk][..]),
        (r#"{"namespace": "shop", "from": "web"}"#, &[web, named]),
        (
            r#"{"from": "shop/web-1"}"#,
            &["shop/web shop/db tcp:80 allowed 2 0 s"],
        ),
        (r#"{"from": "198.51.100.0/24"}"#, &[denied]),
        (r#"{"to": "example.org"}"#, &[named]),
        (r#"{"to": "Example.org."}"#, &[named]),
        (r#"{"to": "*.example.org"}"#, &[]),
        (r#"{"to": "outside"}"#, &[desk, named]),
        (r#"{"from": "shop/", "to": "192.0.2.7"}"#, &[named]),
        (r#"{"is_denied_only": true}"#, &[denied]),
        (r#"{"limit": 1}"#, &[denied]),
        (r#"{"ports": [22, 80]}"#, &[web, denied]),
        (r#"{"protocols": ["udp"]}"#, &[]),
        (r#"{"outcomes": ["denied", "would_be_denied"]}"#, &[denied]),
        (r#"{"until_ms": 3630000}"#, &[desk, named]),
        (
            r#"{"nodes": ["n1"], "ports": [22, 80]}"#,
            &["shop/web shop/db tcp:80 allowed 1 0 s"],
        ),
        (
            r#"{"conditions": [{"ends": [true, false], "names": ["office/", "outside"]}]}"#,
            &[desk, denied],
        ),
        (r#"{"within_ms": 30000}"#, &[web, denied]),
        (
            r#"{"to": "shop/db", "detail": "pods"}"#,
            &[
                "shop/web-0 (10.0.1.10) shop/db-0 (10.0.1.20) tcp:80 allowed 1 0 s",
                "shop/web-1 (10.0.1.11) shop/db-0 (10.0.1.20) tcp:80 allowed 2 0 s",
                "198.51.100.1 shop/db-0 (10.0.1.20) tcp:22 denied by shop/ssh 1 0 s",
            ],
        ),
    ] {
        let found = rows(&mut network, serde_json::from_str(selection).unwrap());
        assert_eq!(found, expected, "{selection}");
    }
    for (selection, nearest) in [
        (r#"{"namespace": "shpo"}"#, "Nearest: shop."),
        (r#"{"to": "shop/wbe"}"#, "Nearest: shop/web"),
    ] {
        let lines = printed(
            &mut [&mut network],
            serde_json::from_str(selection).unwrap(),
        );
        assert!(lines[1].starts_with(nearest), "{lines:?}");
    }
}

#[test]
fn many_outside_clients_are_one_line_with_all_their_connections() {
    let mut network = Network::new(BOTH);
    for client in 0..200 {
        network.count(
            "shop_db-0",
            Delivered,
            &format!("192.0.2.{client} 10.0.1.20 80"),
        );
    }
    let pods = Selection {
        detail: Detail::Pods,
        ..Selection::default()
    };
    let rows = rows(&mut network, pods);
    assert_eq!(
        (rows.len(), &*rows[0]),
        (17, "outside shop/db tcp:80 allowed 184 0 s")
    );
}

#[test]
fn rollouts_replace_the_pairs_of_ended_pods_and_keep_their_counts() {
    let mut network = Network::new(BOTH);
    network.count("shop_db-0", Delivered, "10.0.1.10 10.0.1.20 80");
    for number in 1..=5 {
        network.now_ms += 600_000;
        network.pod(&format!("shop/web-{number}"), "10.0.1.11", "n1");
        network.compile();
        // An entry that the session finds on the switch has no count of an ended pod.
        network.count_with("shop_db-0", Delivered, "10.0.1.11 10.0.1.20 80", |it| {
            (it.rise, it.is_inherited) = (10, true);
        });
        network.remove(&format!("shop_web-{number}"));
        network.compile();
    }
    let pods = Selection {
        detail: Detail::Pods,
        ..Selection::default()
    };
    let expected = [
        "shop/web shop/db tcp:80 allowed 40 0 s",
        "shop/web-0 (10.0.1.10) shop/db-0 (10.0.1.20) tcp:80 allowed 1 50 min",
        "shop/web-5 (10.0.1.11) shop/db-0 (10.0.1.20) tcp:80 allowed 10 0 s",
    ];
    assert_eq!(rows(&mut network, pods), expected);
}

#[test]
fn a_pod_that_sweeps_displaces_only_its_own_lines_even_in_a_full_record() {
    let mut network = Network::new(BOTH);
    let sweep = |network: &mut Network, source: &str, ports: u32| {
        for port in 1..=ports {
            network.now_ms += 1;
            network.count(
                "shop_db-0",
                Delivered,
                &format!("{source} 10.0.1.20 {port}"),
            );
        }
    };
    let lines = |network: &Network, from: &str| {
        let query = Query::Connections(Selection {
            from: Some(from.to_owned()),
            limit: Some(0),
            ..Selection::default()
        });
        let snapshot = network.observer.answer(&query, None, network.now_ms);
        connections_of(&snapshot).unwrap().coverage.omitted
    };
    network.count("shop_db-0", Delivered, "10.0.1.11 10.0.1.20 65000");
    sweep(&mut network, "10.0.1.10", 6_000);
    assert!((4_600..=5_000).contains(&lines(&network, "shop/web")));
    assert_eq!(lines(&network, "shop/web-1"), 1);
    for number in 0..20 {
        network.pod(
            &format!("office/w{number}-0"),
            &format!("10.0.2.1{number:02}"),
            "n1",
        );
    }
    network.pod("shop/late-0", "10.0.1.50", "n1");
    network.observe();
    for number in 0..20 {
        sweep(&mut network, &format!("10.0.2.1{number:02}"), 4_900);
    }
    let (web, office) = (lines(&network, "shop/web"), lines(&network, "office/"));
    assert!(
        (99_000..=100_000).contains(&(web + office)),
        "{web} {office}"
    );
    sweep(&mut network, "10.0.1.50", 6_000);
    assert_eq!(lines(&network, "shop/web"), web);
    assert_eq!(lines(&network, "office/"), office);
    assert!(lines(&network, "shop/") + office <= 100_000);
    // A workload without lines takes its first ones from the largest namespace.
    sweep(&mut network, "10.0.1.20", 60);
    assert_eq!(lines(&network, "shop/db"), 60);
    assert_eq!(lines(&network, "shop/web"), web);
    assert!(lines(&network, "office/") < office);
}

#[test]
fn a_follower_reports_each_connection_once_although_a_replica_is_absent_for_a_time() {
    let [mut one, mut two] = [["n1"], ["n2"]].map(|it| Network::new(&it));
    let mut follower = Follower::new(Selection::default());
    let mut news = |replicas: &mut [&mut Network]| {
        let query = Query::Connections(follower.selection(0));
        let merged = Snapshot::merge(replicas.iter_mut().map(|it| it.ask(&query)).collect());
        follower.take(connections_of(&merged.unwrap()).unwrap(), 0)
    };
    one.count("shop_web-0", Delivered, "10.0.2.10 10.0.1.10 80");
    two.count("shop_web-1", Delivered, "10.0.2.10 10.0.1.11 80");
    let first = news(&mut [&mut one, &mut two]).text();
    assert_eq!(first, "Recorded since 01:00:00 UTC, none missed.\n");
    assert_eq!(news(&mut [&mut one, &mut two]).text(), "");
    assert!(
        news(&mut [&mut one])
            .json()
            .contains(r#""absent_nodes":["n2"]"#)
    );
    two.count("shop_web-1", Delivered, "10.0.2.10 10.0.1.11 80");
    let last = news(&mut [&mut one, &mut two]);
    let line = "01:00:00  office/desk → shop/web  tcp:80  allowed  1 time\n";
    assert_eq!(last.text(), first + line);
    let json = last.json();
    let json: serde_json::Value = serde_json::from_str(json.lines().nth(1).unwrap()).unwrap();
    assert_eq!((&json["new"], &json["count"]), (&1.into(), &3.into()));
}

#[test]
fn hostile_names_stay_text_and_the_json_can_be_read_back() {
    let mut network = Network::new(BOTH);
    network.policy(HOSTILE, "drop", "ip4");
    network.pod(&format!("shop/{HOSTILE}-0"), "10.0.1.77", "n1");
    network.compile();
    let (node, ofport) = network.place("shop_web-0");
    let address = ["192.0.2.7".parse().unwrap()];
    resolved(&mut network.observer, (&node, ofport), HOSTILE, &address);
    network.count("_join_n1", Delivered, "10.0.1.10 192.0.2.7 443");
    network.count("shop_db-0", DeniedAtReceiver, "10.0.1.77 10.0.1.20 80");
    let (query, lines) = (Query::Connections(Selection::default()), all(&mut network));
    let json = Answer::new(&query, &network.ask(&query), 0).json();
    assert_eq!(serde_json::from_str::<Connections>(&json).unwrap(), lines);
    let mut follower = Follower::new(serde_json::from_str(r#"{"within_ms": 9}"#).unwrap());
    let news = follower.take(lines, 0);
    for (text, lines, names) in [
        (
            printed(&mut [&mut network], Selection::default()).join("\n"),
            4,
            3,
        ),
        (news.text(), 3, 3),
        (news.json(), 3, 5),
        (json, 1, 5),
        (denials(&network).join("\n"), 2, 1),
    ] {
        assert_eq!(
            (text.lines().count(), text.matches("<script>").count()),
            (lines, names),
            "{text}"
        );
        assert!(
            !text.contains(|it: char| it.is_control() && it != '\n'),
            "{text}"
        );
    }
}

#[test]
fn a_staged_policy_gets_no_check_mark_while_its_pods_are_older_than_the_record() {
    let mut network = Network::new(BOTH);
    network.count("shop_db-0", Delivered, "10.0.1.10 10.0.1.20 1");
    let text = |network: &mut Network| printed(&mut [network], Selection::default()).join(" ");
    assert!(text(&mut network).starts_with('✓'));
    network.stage("tcp.dst == 2");
    let text = text(&mut network);
    assert!(
        text.starts_with('!') && text.contains("old connections of shop/db"),
        "{text}"
    );
}

#[test]
fn a_record_of_several_namespaces_is_whole_for_each() {
    let selection = r#"{"conditions": [{"ends": [true, true], "names": ["shop/", "office/"]}]}"#;
    let query = Query::Connections(serde_json::from_str(selection).unwrap());
    let record = connections_of(&Network::new(BOTH).ask(&query)).unwrap();
    assert_eq!(
        Vec::from_iter(record.coverage.namespaces.unwrap()),
        ["office", "shop"]
    );
}

#[test]
fn a_pod_that_got_its_first_flows_with_the_record_is_not_older() {
    let mut network = Network::new(BOTH);
    assert!(all(&mut network).coverage.older.contains("shop/db"));
    let tally = Tally {
        recorded_for: Some(Duration::ZERO),
        started: (1..100).filter_map(weft_compiler::Ofport::new).collect(),
        ..Tally::default()
    };
    for node in BOTH {
        tallied(
            &mut network.observer,
            &(*node).into(),
            &tally,
            network.now_ms,
        );
    }
    assert_eq!(all(&mut network).coverage.older, [].into());
}
