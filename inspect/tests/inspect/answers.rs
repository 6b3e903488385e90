//! Verdicts from several replicas, the progress of changes, and the layout of text.

use std::time::Duration;

use serde_json::{Value, json};
use weft_compiler::{Binding, Compilation, Input, NodeName, Ofport};
use weft_inspect::document::Layout;
use weft_inspect::exam::{Exam, Step};
use weft_inspect::snapshot::{LISTED, Problem, ProblemKind};
use weft_inspect::{Answer, Exit, Observer, Query, Snapshot, metrics};

use crate::HOSTILE;

fn replica(is_leader: bool, nodes: Value) -> Snapshot {
    let path = json!({"is_delivered": true, "end": "Delivered.", "nodes": ["n1", "n2"], "result": "delivered"});
    let facts = json!({"is_ready": true, "is_leader": is_leader, "nodes": nodes, "trace": {"paths": [path]}});
    serde_json::from_value(facts).unwrap()
}

#[test]
fn the_replica_that_keeps_a_node_decides_about_paths_through_it() {
    let trace = json!({"trace": {"packet": {"microflow": {"text": ""}}, "forms": []}});
    let trace: Query = serde_json::from_value(trace).unwrap();
    let kept = |key: &str, value| json!({"is_kept": true, "has_switch": true, key: value});
    let leader = replica(true, json!({"n1": kept("pods", json!(1)), "n2": {}}));
    for (n2, exit, start) in [
        (kept("behind_ms", json!(80)), Exit::Fine, "✓ Delivered."),
        (
            kept("trouble", json!("No database.")),
            Exit::Unknown,
            "? Not known: n2 has been unreachable",
        ),
        (
            kept("behind_ms", json!(9000)),
            Exit::Unknown,
            "? Not known: n2 is 9 s behind.",
        ),
        (
            kept("trouble", json!(weft_inspect::internal::PENDING)),
            Exit::Unknown,
            "? Not known: n2 waits for the controller.",
        ),
        (
            kept("flows_refused", json!(2)),
            Exit::Unknown,
            "? Not known: n2 refuses 2 flows.",
        ),
        (
            json!({"is_kept": true, "trouble": "", "state_ms": 30_000}),
            Exit::Unknown,
            "? Not known: n2 has been unreachable for 30 s.",
        ),
    ] {
        let other = replica(
            false,
            json!({"n1": {"trouble": "Not from here."}, "n2": n2}),
        );
        let answer = Answer::new(
            &trace,
            &Snapshot::merge(vec![leader.clone(), other]).unwrap(),
            0,
        );
        let text = answer.text(Layout::default());
        assert!(answer.exit == exit && text.starts_with(start), "{text}");
        assert_eq!(text.contains("delivered"), exit == Exit::Fine, "{text}");
    }
    let alone = Snapshot {
        gaps: vec!["No reply.".to_owned()],
        ..leader
    };
    for query in [trace, Query::Status, Query::Nodes] {
        assert_eq!(Answer::new(&query, &alone, 0).exit, Exit::Unknown);
    }
}

#[test]
fn what_a_node_reports_about_its_host_reaches_status_doctor_and_metrics() {
    let (mut observer, node) = (Observer::default(), NodeName::from("n1"));
    observer.set_nodes([(node.clone(), true)].into(), 0);
    observer.compiled(&Compilation::default(), Duration::ZERO);
    observer.set_faults(&node, vec!["host: run: ufw allow 6081/udp".to_owned()]);
    weft_inspect::internal::set_connections(&mut observer, &node, Some([90, 100]));
    let snapshot = observer.answer(&Query::Status, None, 0);
    let doctor = Query::Exam(Exam::Doctor(1, Step::Open));
    for query in [Query::Status, doctor] {
        let text = Answer::new(&query, &snapshot, 0).text(Layout::default());
        assert!(text.contains("n1 has a problem on its host"), "{text}");
        assert!(text.contains("run: ufw allow 6081/udp\n"), "{text}");
    }
    let text = metrics::encode(observer.answer(&Query::Metrics, None, 0));
    for line in ["entries{node=\"n1\"} 90", "limit{node=\"n1\"} 100"] {
        assert!(
            text.contains(&format!("weft_node_conntrack_{line}")),
            "{text}"
        );
    }
}

#[test]
fn a_change_is_complete_when_the_nodes_of_all_replicas_have_it() {
    let nodes = ["n1", "n2"].map(NodeName::from);
    let change = |observer: &mut Observer, node, generation, now| {
        observer.compiling(&[Input::Node("old".into(), None)], now);
        observer.compiled(&Compilation::default(), Duration::ZERO);
        observer.sent(node, generation);
    };
    let [mut one, mut two] = nodes.each_ref().map(|node| {
        let mut observer = Observer::default();
        // In a cluster, rows are compiled before the replica knows its nodes.
        observer.compiling(&[], 0);
        observer.compiled(&Compilation::default(), Duration::ZERO);
        observer.set_nodes([(node.clone(), true)].into(), 0);
        observer.set_reachable(node, true, 0);
        change(&mut observer, node, 1, 0);
        change(&mut observer, node, 2, 1_000);
        observer
    });
    let query = Query::Changes(9, "old".to_owned());
    let check = |observers: [&Observer; 2], lines, part: &str| {
        let merged = Snapshot::merge(observers.map(|it| it.answer(&query, None, 9_000)).into());
        let text = Answer::new(&query, &merged.unwrap(), 9_000).text(Layout::default());
        assert!(
            text.lines().count() == lines && text.contains(part),
            "{text}"
        );
    };
    one.acknowledged(&nodes[0], 2, 1_020);
    two.acknowledged(&nodes[1], 1, 1_030);
    check([&one, &two], 2, "waiting for 1");
    two.acknowledged(&nodes[1], 2, 1_080);
    check(
        [&one, &two],
        2,
        "00:00:01  tunnels to node old removed  all after 80 ms",
    );
    change(&mut two, &nodes[1], 3, 8_000);
    two.set_reachable(&nodes[1], false, 8_500);
    check([&one, &two], 3, "1 unreachable");
    let scrape =
        |observer: &Observer| metrics::encode(observer.answer(&Query::Metrics, None, 9_000));
    let text = scrape(&two);
    assert!(
        text.contains("weft_node_behind_seconds{node=\"n2\"} 1.0"),
        "{text}"
    );
    assert!(
        text.contains("weft_change_duration_seconds_count{kind=\"node\"} 1"),
        "{text}"
    );
    two.set_nodes([(nodes[1].clone(), false)].into(), 9_000);
    assert!(!scrape(&two).contains("n2"));
}

#[test]
fn names_stay_text_and_lines_fit_a_narrow_terminal() {
    let long = "東京".repeat(30);
    let snapshot = replica(
        true,
        json!({HOSTILE: {"trouble": HOSTILE}, long: {"trouble": "x ".repeat(90)}}),
    );
    for query in [Query::Status, Query::Nodes] {
        let answer = Answer::new(&query, &snapshot, 0);
        let text = answer.text(Layout {
            width: Some(40),
            has_colour: false,
        });
        for line in text.lines() {
            assert!(textwrap::core::display_width(line) <= 40, "{text}");
            assert!(
                !line.contains(char::is_control) && !line.starts_with('✓'),
                "{text}"
            );
        }
        assert!(!answer.json().trim_end().contains(char::is_control));
    }
    let nodes: Value =
        serde_json::from_str(&Answer::new(&Query::Nodes, &snapshot, 0).json()).unwrap();
    assert_eq!(nodes["nodes"][HOSTILE]["trouble"], HOSTILE);
}

fn observer_of(node: &NodeName) -> Observer {
    let mut observer = Observer::default();
    observer.set_nodes([(node.clone(), true)].into(), 0);
    observer.set_reachable(node, true, 0);
    observer.compiling(&[Input::Node("old".into(), None)], 0);
    observer.compiled(&Compilation::default(), Duration::ZERO);
    observer
}

#[test]
fn an_interface_with_too_large_an_mtu_is_attached_once() {
    let node = NodeName::from("n1");
    let mut observer = observer_of(&node);
    for (generation, enforced_mtu) in [(1, None), (2, Some(1_400))] {
        let binding = Binding {
            node: node.clone(),
            ofport: Ofport::new(1).unwrap(),
            enforced_mtu,
        };
        observer.compiling(&[Input::Binding("a".into(), Some(binding))], 0);
        observer.sent(&node, generation);
        observer.acknowledged(&node, generation, 0);
    }
    let text = metrics::encode(observer.answer(&Query::Metrics, None, 0));
    assert!(text.contains("attach_duration_seconds_count 1\n"), "{text}");
}

#[test]
fn a_silent_node_is_unreachable_since_its_last_message() {
    let node = NodeName::from("n1");
    let mut observer = observer_of(&node);
    observer.set_silence(&node, Some(Duration::from_secs(10)), 60_000);
    let silent = &observer.answer(&Query::Nodes, None, 61_000).nodes["n1"];
    assert_eq!((silent.trouble.is_some(), silent.state_ms), (true, 11_000));
    // The end of the session does not restart the age.
    observer.set_reachable(&node, false, 75_000);
    observer.set_silence(&node, None, 75_000);
    let closed = &observer.answer(&Query::Nodes, None, 80_000).nodes["n1"];
    assert_eq!(closed.state_ms, 30_000);
}

#[test]
fn a_node_that_waits_for_the_controller_raises_no_alert_about_its_connection() {
    for (trouble, value) in [(weft_inspect::internal::PENDING, 1), ("No database.", 0)] {
        let nodes = json!({"n1": {"is_kept": true, "trouble": trouble}});
        let text = metrics::encode(replica(true, nodes));
        let line = format!("weft_node_connected{{node=\"n1\"}} {value}\n");
        assert!(text.contains(&line), "{text}");
    }
}

#[test]
fn many_unreachable_nodes_are_folded() {
    let nodes = (0..40).map(|number| (format!("n{number}"), json!({"trouble": ""})));
    let snapshot = replica(true, nodes.collect());
    for query in [Query::Status, Query::Exam(Exam::Doctor(0, Step::Close))] {
        let text = Answer::new(&query, &snapshot, 0).text(Layout::default());
        assert_eq!(text.matches("✗ Node").count(), 10, "{text}");
        assert!(text.contains("30 more nodes"), "{text}");
    }
}

#[test]
fn a_node_that_is_left_out_is_a_problem_that_no_number_of_warnings_hides() {
    let mut snapshot = replica(true, json!({}));
    let mut add = |object: &str, message: &str| {
        snapshot.add_problem(ProblemKind::Other, || Problem {
            object: object.to_owned(),
            message: message.to_owned(),
        });
    };
    for _ in 0..=LISTED {
        add("Node n1", "spec.podCIDRs: is wrong");
    }
    add("Node n2", "status.addresses: has none");
    let answer = Answer::new(&Query::Status, &snapshot, 0);
    let text = answer.text(Layout::default());
    assert_eq!(answer.exit, Exit::Problem, "{text}");
    for part in ["1 problem, 101 warnings", "✗ Node n2", "! 1 more warnings"] {
        assert!(text.contains(part), "{part}: {text}");
    }
}
