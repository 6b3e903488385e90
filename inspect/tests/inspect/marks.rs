//! Each line that `status`, `doctor` and `trace` can confirm loses its ✓ when its condition is
//! false.

use serde_json::{Value, json};
use weft_inspect::document::Layout;
use weft_inspect::exam::{Exam, Step};
use weft_inspect::{Answer, Query};

/// Returns facts in which everything holds.
fn healthy() -> Value {
    let node = json!({"is_kept": true, "has_switch": true, "flows_refused": 0});
    let held = |address, owner, is_routed| {
        json!({"address": address, "owner": owner, "candidates": ["n1"], "holders": ["n1"],
            "is_routed": is_routed, "needs_route": is_routed})
    };
    let direct = "n1 directly over IPv4".to_owned();
    let replica = json!({"version": "1+arm.a", "now_ms": 0, "expiries": {}});
    json!({
        "is_ready": true,
        "nodes": {"n1": node, "n2": node},
        "revisions": [7, 7],
        "trace": {"notes": ["Clients need a route to 198.18.0.1."], "paths": [{"is_delivered": true, "end": "Delivered.",
            "nodes": ["n1", "n2"], "hops": ["directly to n2"]}]},
        "exam": {
            "answered": ["n1", "n2"],
            "probed": [["n1", "n2"], [direct, "n2"]],
            "heard": [["n1", "n2", true], [direct, "n2", true], [direct, "n2", false]],
            "expiries": {"n1": 4_000_000_000u32},
            "skew_ms": 0,
            "replicas": [replica, replica],
        },
        "fabric": {
            "addresses": [held("192.0.2.7", "router r", false), held("198.18.0.1", "web", true)],
            "sessions": [{"is_established": true, "problem": null, "announced": 1, "routed": ["198.18.0.1"]},
                {"peer": "b", "is_established": true, "announced": 2}],
            "duplicates": [],
            "floating": [{"address": "192.0.2.8", "inside": "10.0.0.8", "router": "r"}],
            "routers": {"disabled": ["router off"], "unreachable": [], "unconfirmed": [], "cut_off": [], "unheard": [],
                "shared": [{"address": "192.0.2.7", "inside": "10.0.0.0/24", "router": "r"}],
                "balanced": [{"address": "192.0.2.9:81", "inside": "10.0.0.9:80", "router": "r"}]},
            "next_hops": [{"address": "192.0.2.254", "port": "p", "is_up": true}],
            "migrations": [{"port": "vm", "source": "n1", "target": "n2"}],
            "encryption": {"is_wanted": true, "is_plain": false, "waiting": []},
        },
    })
}

/// Each row has the start of a line, a JSON pointer to a fact, and a value that falsifies the line.
fn check(query: &Query, rows: &[(&str, &str, Value)]) {
    check_from(&healthy(), query, rows);
}

fn check_from(healthy: &Value, query: &Query, rows: &[(&str, &str, Value)]) {
    let text = |facts| {
        let snapshot = serde_json::from_value(facts).unwrap();
        Answer::new(query, &snapshot, 1000).text(Layout::default())
    };
    let all = text(healthy.clone());
    for line in all.lines().filter_map(|it| it.strip_prefix("✓ ")) {
        assert!(rows.iter().any(|it| line.starts_with(it.0)), "{line}");
    }
    for (start, pointer, value) in rows {
        let (line, mut facts) = (format!("✓ {start}"), healthy.clone());
        *facts.pointer_mut(pointer).expect(pointer) = value.clone();
        let changed = text(facts);
        assert!(all.contains(&line), "{line}:\n{all}");
        assert!(!changed.contains(&line), "{pointer}:\n{changed}");
    }
}

#[rustfmt::skip]
fn of_the_edge() -> Vec<(&'static str, &'static str, Value)> {
    vec![
        ("The preferred node", "/fabric/addresses/0/holders", json!([])),
        ("The preferred node", "/fabric/addresses/0/needs_route", json!(true)),
        ("The preferred node", "/fabric/routers/cut_off", json!(["r"])),
        ("The preferred node", "/fabric/routers/unheard", json!(["r"])),
        ("All next hops", "/fabric/duplicates", json!(["198.18.0.1"])),
        ("All next hops", "/fabric/addresses/1/candidates", json!(["n1", "n2"])),
        ("All next hops", "/fabric/sessions/0/routed", json!([])),
        ("BGP announces 1", "/fabric/sessions/0/is_established", json!(false)),
        ("BGP announces 1", "/fabric/sessions/0/problem", json!("no BFD")),
        ("BGP announces", "/fabric/sessions", json!([{"is_established": true}])),
        ("Encryption", "/fabric/encryption/is_plain", json!(true)),
        ("Encryption", "/fabric/encryption/is_wanted", json!(false)),
        ("Encryption", "/fabric/encryption/waiting", json!(["n2"])),
    ]
}

#[test]
fn the_status_confirms_only_what_holds() {
    let mut rows = of_the_edge();
    rows.extend([
        ("No problems", "/is_ready", json!(false)),
        ("No problems", "/nodes/n2/is_kept", json!(false)),
        ("No problems", "/fabric/sessions", json!([])),
        ("No problems", "/fabric/sessions/1/announced", json!(0)),
        ("Configuration", "/revisions/1", json!(6)),
        ("Configuration", "/nodes", json!({"n1": {"is_kept": true}})),
        ("Port vm is migrating", "/fabric/migrations", json!([])),
        ("No problems", "/fabric/routers/cut_off", json!(["r"])),
        ("Users have disabled", "/fabric/routers/disabled", json!([])),
        ("Routers share", "/fabric/addresses/0/holders", json!([])),
        (
            "Routers forward",
            "/fabric/routers/unreachable",
            json!(["r"]),
        ),
        (
            "Routers translate",
            "/fabric/routers/unconfirmed",
            json!([{"address": "192.0.2.8", "inside": "10.0.0.8", "router": "r"}]),
        ),
        ("BFD is up", "/fabric/next_hops/0/is_up", json!(false)),
        (
            "Routers translate",
            "/fabric/addresses/0/holders",
            json!([]),
        ),
    ]);
    check(&Query::Status, &rows);
}

#[test]
fn a_mark_names_what_it_does_not_cover() {
    let mut facts = healthy();
    facts["exam"]["replicas"][1]["version"] = json!("1+x86.b");
    let snapshot = serde_json::from_value(facts).unwrap();
    let doctor = Query::Exam(Exam::Doctor(1, Step::Close));
    for (query, mark, limit) in [
        (Query::Status, "✓ No problems", "  Tunnels: not known"),
        (doctor, "✓ Versions", "  Not known: whether the builds"),
    ] {
        let text = Answer::new(&query, &snapshot, 1000).text(Layout::default());
        let mut lines = text.lines().skip_while(|it| !it.starts_with(mark));
        assert!(
            lines.nth(1).is_some_and(|it| it.starts_with(limit)),
            "{text}"
        );
    }
}

#[test]
fn the_doctor_confirms_only_what_holds() {
    let mut rows = of_the_edge();
    rows.extend([
        ("Nodes", "/nodes", json!({})),
        ("Nodes", "/nodes/n2/flows_refused", json!(1)),
        ("Tunnels", "/exam/heard/0/2", json!(false)),
        ("Direct paths", "/exam/heard/1/2", json!(false)),
        ("Certificates", "/exam/expiries", json!({"n1": 0})),
        ("Certificates", "/nodes/n2/has_switch", json!(false)),
        ("Clocks", "/exam/skew_ms", json!(3_600_000)),
        ("Versions", "/exam/replicas/1/version", json!("2+x86.a")),
        ("Versions", "/exam/replicas/1/version", json!("1+arm.b")),
        ("Versions", "/exam/replicas/1/version", json!("1")),
        ("Versions", "/exam/replicas", json!([])),
        ("Clocks", "/exam/replicas", json!([])),
        ("Certificates", "/exam/replicas", json!([])),
    ]);
    let (query, mut without_tls) = (Query::Exam(Exam::Doctor(1, Step::Close)), healthy());
    check(&query, &rows);
    without_tls["exam"]["expiries"] = json!({});
    check_from(&without_tls, &query, &rows);
}

#[test]
fn a_trace_confirms_only_what_holds() {
    let trace = json!({"trace": {"packet": {"microflow": {"text": ""}}, "forms": []}});
    let rows = [
        ("/trace/paths/0/is_delivered", json!(false)),
        ("/nodes/n2/flows_refused", json!(1)),
        ("/exam/heard", json!([])),
        ("/fabric/sessions", json!([])),
        ("/exam/probed", json!([])),
        ("/trace/notes", json!(["No node announces 192.0.2.7"])),
    ];
    let rows = rows.map(|(pointer, value)| ("Delivered", pointer, value));
    let (query, mut balanced) = (serde_json::from_value(trace).unwrap(), healthy());
    check(&query, &rows);
    let path = balanced["trace"]["paths"][0].clone();
    balanced["trace"]["paths"] = json!([path, path]);
    let rows = rows.map(|(_, pointer, value)| ("Delivered on all 2", pointer, value));
    check_from(&balanced, &query, &rows);
}

#[test]
fn a_trace_names_the_step_that_it_cannot_confirm() {
    let trace = json!({"trace": {"packet": {"microflow": {"text": ""}}, "forms": []}});
    let query = serde_json::from_value(trace).unwrap();
    let [mut lossy, mut plain, mut hostless, mut unanswered] = [(); 4].map(|()| healthy());
    let path = lossy["trace"]["paths"][0].clone();
    lossy["trace"]["paths"] = json!([path, {"end": "Dropped."}]);
    plain["trace"]["paths"][0]["hops"] = json!(["tunnel to n2"]);
    plain["nodes"]["n2"]["faults"] = json!(["host: encryption: strongSwan does not run"]);
    hostless["trace"]["paths"][0]["hosts"] = json!(["n2"]);
    hostless["nodes"]["n2"]["host_trouble"] = json!("it answers no probe");
    unanswered["trace"]["paths"][0]["socket"] = json!("10.0.0.9:80");
    for (facts, start) in [
        (lossy, "✗ Only 1 of 2 paths can be relied on"),
        (plain, "? Not known: n2"),
        (hostless, "? Not known: n2"),
        (unanswered, "? Not known: directly to n2 has not answered"),
    ] {
        let snapshot = serde_json::from_value(facts).unwrap();
        let text = Answer::new(&query, &snapshot, 1000).text(Layout::default());
        assert!(text.starts_with(start), "{text}");
    }
}

#[test]
fn a_trace_through_a_tunnel_needs_its_probes_in_both_directions() {
    let trace = json!({"trace": {"packet": {"microflow": {"text": ""}}, "forms": []}});
    let query = serde_json::from_value(trace).unwrap();
    let probed = json!([["n1", "n2"], ["n2", "n1"]]);
    let (out, back) = (json!(["n1", "n2", false]), json!(["n2", "n1", false]));
    for (exam, is_kept, start) in [
        (
            json!({"probed": probed, "heard": [out, back]}),
            true,
            "✓ Delivered",
        ),
        (
            json!({"probed": probed, "heard": [back]}),
            true,
            "✗ Lost: the tunnel from n1",
        ),
        (
            json!({"probed": probed, "heard": [out]}),
            true,
            "✗ Lost: the tunnel from n2",
        ),
        (json!({"failed": {"n2": "busy"}}), true, "? Not known"),
        (json!({}), false, "! Delivered"),
    ] {
        let mut facts = healthy();
        facts["trace"]["paths"][0]["hops"] = json!(["tunnel to n2"]);
        facts["nodes"]["n2"]["is_kept"] = json!(is_kept);
        facts["exam"] = exam;
        let snapshot = serde_json::from_value(facts).unwrap();
        let text = Answer::new(&query, &snapshot, 1000).text(Layout::default());
        assert!(text.starts_with(start), "{text}");
    }
}
