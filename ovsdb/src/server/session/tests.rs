//! Sends messages to a session, valid and invalid, and checks its answers.

use std::time::Duration;

use serde_json::{Value, json};
use uuid::Uuid;

use super::*;
use crate::fixture::{Served, messages};
use crate::watch::WRITTEN;

fn insert(name: &str, size: i64) -> Value {
    json!({"op": "insert", "table": "Zoo", "row": {"name": name, "size": size}})
}

fn notification(message: &Message) -> (&str, &[Value]) {
    match message {
        Message::Notification { method, params } => (method, params),
        other => panic!("no notification: {other:?}"),
    }
}

/// The updates of the one table in a `<table-updates>`, without the rows' identities.
fn rows(updates: &Value) -> Vec<&Value> {
    updates
        .as_object()
        .expect("updates")
        .values()
        .flat_map(|t| t.as_object().expect("rows").values())
        .collect()
}

#[test]
fn an_update_precedes_the_answer_to_the_transaction_that_made_it() {
    let mut zoo = Served::new();
    let monitors = [
        (
            "monitor",
            json!(["Zoo", "m1", {"Zoo": {"columns": ["name", "words"]}}]),
        ),
        (
            "monitor_cond",
            json!(["Zoo", "m2", {"Zoo": [{"columns": ["name", "words"]}]}]),
        ),
        (
            "monitor_cond_since",
            json!(["Zoo", "m3", {"Zoo": [{"columns": ["name", "words"]}]}, Uuid::nil()]),
        ),
    ];
    for (method, params) in monitors {
        zoo.ask(method, params).expect("granted");
    }
    let make = json!(["Zoo", {"op": "insert", "table": "Zoo", "row": {"name": "A", "size": 1}}]);
    let got = zoo.request("transact", make);
    assert_eq!(got.len(), 4);
    let (method, params) = notification(&got[0]);
    assert_eq!((method, &params[0]), ("update", &json!("m1")));
    assert_eq!(
        rows(&params[1]),
        [&json!({"new": {"name": "A", "words": ["set", []]}})]
    );
    let (method, params) = notification(&got[1]);
    assert_eq!((method, &params[0]), ("update2", &json!("m2")));
    assert_eq!(
        rows(&params[1]),
        [&json!({"insert": {"name": "A"}})],
        "defaults are omitted"
    );
    let (method, params) = notification(&got[2]);
    assert_eq!((method, &params[0]), ("update3", &json!("m3")));
    assert_eq!(params[1], json!(zoo.core.database(0).last_id()));
    assert!(matches!(&got[3], Message::Response { result: Ok(_), .. }));

    let change = json!(["Zoo", {"op": "update", "table": "Zoo", "where": [], "row": {"words": ["set", ["a", "b"]]}},
        {"op": "mutate", "table": "Zoo", "where": [], "mutations": [["size", "+=", 1]]}]);
    let got = zoo.request("transact", change);
    let modified =
        json!({"old": {"words": ["set", []]}, "new": {"name": "A", "words": ["set", ["a", "b"]]}});
    assert_eq!(rows(&notification(&got[0]).1[1]), [&modified]);
    assert_eq!(
        rows(&notification(&got[1]).1[1]),
        [&json!({"modify": {"words": ["set", ["a", "b"]]}})]
    );

    let unseen = json!(["Zoo", {"op": "update", "table": "Zoo", "where": [], "row": {"size": 9}}]);
    assert_eq!(
        zoo.request("transact", unseen).len(),
        1,
        "a change to a column that is not watched"
    );

    let got = zoo.request(
        "transact",
        json!(["Zoo", {"op": "delete", "table": "Zoo", "where": []}]),
    );
    assert_eq!(
        rows(&notification(&got[0]).1[1]),
        [&json!({"old": {"name": "A", "words": ["set", ["a", "b"]]}})]
    );
    assert_eq!(
        rows(&notification(&got[1]).1[1]),
        [&json!({"delete": null})]
    );
}

#[test]
fn a_new_condition_shows_and_hides_rows() {
    let mut zoo = Served::new();
    zoo.transact(json!([insert("small", 1), insert("large", 9)]));
    let request = json!({"Zoo": [{"columns": ["name"], "where": [["size", ">", 5]]}]});
    let initial = zoo
        .ask("monitor_cond", json!(["Zoo", "m", request]))
        .expect("granted");
    assert_eq!(rows(&initial), [&json!({"initial": {"name": "large"}})]);
    let resize = |name: &str, size: i64| json!(["Zoo", {"op": "update", "table": "Zoo", "where": [["name", "==", name]], "row": {"size": size}}]);
    let got = zoo.request("transact", resize("small", 6));
    assert_eq!(
        rows(&notification(&got[0]).1[1]),
        [&json!({"insert": {"name": "small"}})]
    );
    let got = zoo.request("transact", resize("large", 2));
    assert_eq!(
        rows(&notification(&got[0]).1[1]),
        [&json!({"delete": null})]
    );
    let change = json!(["m", "n", {"Zoo": [{"where": [["size", "<", 5]]}]}]);
    let got = zoo.request("monitor_cond_change", change);
    assert_eq!(notification(&got[0]).1[0], json!("n"));
    let mut seen: Vec<String> = rows(&notification(&got[0]).1[1])
        .into_iter()
        .map(Value::to_string)
        .collect();
    seen.sort();
    assert_eq!(
        seen,
        [r#"{"delete":null}"#, r#"{"insert":{"name":"large"}}"#]
    );
    assert!(matches!(&got[1], Message::Response { result: Ok(_), .. }));
    assert_eq!(zoo.ask("monitor_cancel", json!(["n"])), Ok(json!({})));
    assert_eq!(zoo.request("transact", resize("large", 3)).len(), 1);
}

#[test]
fn a_monitor_continues_after_the_last_transaction_that_its_client_knows() {
    let mut zoo = Served::new();
    zoo.transact(json!([insert("A", 1)]));
    let since = |id: Uuid, name: &str| json!(["Zoo", name, {"Zoo": [{"columns": ["name"]}]}, id]);
    let result = zoo
        .ask("monitor_cond_since", since(Uuid::nil(), "a"))
        .expect("granted");
    assert_eq!(result[0], json!(false));
    assert_eq!(rows(&result[2]), [&json!({"initial": {"name": "A"}})]);
    let id: Uuid = result[1]
        .as_str()
        .and_then(|id| id.parse().ok())
        .expect("an id");
    let result = zoo
        .ask("monitor_cond_since", since(id, "b"))
        .expect("granted");
    assert_eq!(result, json!([true, id, {}]), "nothing was missed");
    zoo.transact(json!([insert("B", 1)]));
    let result = zoo
        .ask("monitor_cond_since", since(id, "c"))
        .expect("granted");
    assert_eq!(result[0], json!(true));
    assert_eq!(rows(&result[2]), [&json!({"insert": {"name": "B"}})]);
}

#[test]
fn a_wait_holds_its_transaction_until_another_client_commits() {
    let mut zoo = Served::new();
    let mut other = zoo.client(Access::ReadWrite);
    let wait = json!(["Zoo", {"op": "wait", "table": "Zoo", "where": [["name", "==", "A"]], "columns": ["size"],
        "until": "==", "rows": [{"size": 1}], "timeout": 1000}, insert("B", 2)]);
    assert_eq!(zoo.request("transact", wait), []);
    let done = Message::Request {
        method: "transact".into(),
        params: vec![json!("Zoo"), insert("A", 1)],
        id: json!(1),
    };
    other.receive(&mut zoo.core, done, zoo.now);
    zoo.session.collect(&mut zoo.core);
    let got = messages(&mut zoo.session);
    assert!(
        matches!(&got[..], [Message::Response { id, result: Ok(result) }]
        if *id == json!("it") && result[0] == json!({}) && result[1]["uuid"].is_array()),
        "{got:?}"
    );
    assert_eq!(zoo.dump("Zoo", &["name"]).len(), 2);
}

#[test]
fn a_wait_times_out_or_is_cancelled() {
    let mut zoo = Served::new();
    let wait = |timeout: Value| {
        json!(["Zoo", {"op": "wait", "table": "Zoo", "where": [], "columns": ["name"], "until": "!=", "rows": [],
            "timeout": timeout}])
    };
    assert_eq!(zoo.request("transact", wait(json!(500))), []);
    let deadline = zoo
        .session
        .deadline(&zoo.core)
        .expect("a wait has a deadline");
    assert_eq!(deadline, zoo.now + Duration::from_millis(500));
    assert!(
        zoo.session
            .tick(&mut zoo.core, zoo.now + Duration::from_millis(499))
    );
    assert_eq!(messages(&mut zoo.session), []);
    assert!(zoo.session.tick(&mut zoo.core, deadline));
    let got = messages(&mut zoo.session);
    assert!(
        matches!(&got[..], [Message::Response { result: Ok(r), .. }] if r[0]["error"] == "timed out"),
        "{got:?}"
    );

    assert_eq!(zoo.request("transact", wait(json!(500))), []);
    let got = zoo.request("transact", wait(json!(500)));
    assert!(
        matches!(&got[..], [Message::Response { result: Err(e), .. }] if e == "duplicate request ID"),
        "{got:?}"
    );
    let cancel = Message::Notification {
        method: "cancel".into(),
        params: vec![json!("it")],
    };
    zoo.session.receive(&mut zoo.core, cancel.clone(), zoo.now);
    let got = messages(&mut zoo.session);
    assert!(
        matches!(&got[..], [Message::Response { result: Err(e), .. }] if e == "canceled"),
        "{got:?}"
    );
    zoo.session.receive(&mut zoo.core, cancel, zoo.now);
    assert_eq!(messages(&mut zoo.session), [], "nothing is left to cancel");
    assert_eq!(zoo.session.deadline(&zoo.core), None);
}

#[test]
fn the_timeout_of_a_later_wait_counts_once_that_wait_is_reached() {
    let mut zoo = Served::new();
    let wait = |name: &str, timeout: Value| {
        json!({"op": "wait", "table": "Zoo", "where": [["name", "==", name]], "columns": ["name"], "until": "==",
            "rows": [{"name": name}], "timeout": timeout})
    };
    let both = json!(["Zoo", wait("A", json!(9000)), wait("B", json!(500))]);
    assert_eq!(zoo.request("transact", both), []);
    let deadline = |zoo: &Served| zoo.session.deadline(&zoo.core).expect("a deadline");
    assert_eq!(deadline(&zoo), zoo.now + Duration::from_secs(9));
    let mut other = zoo.client(Access::ReadWrite);
    let request = Message::Request {
        method: "transact".into(),
        params: vec![json!("Zoo"), insert("A", 1)],
        id: json!(0),
    };
    other.receive(&mut zoo.core, request, zoo.now);
    assert_eq!(deadline(&zoo), zoo.now + Duration::from_millis(500));
}

#[test]
fn a_monitor_may_change_its_conditions_any_number_of_times() {
    let mut zoo = Served::new();
    zoo.ask("monitor_cond", json!(["Zoo", "m", {"Zoo": {}}]))
        .expect("granted");
    let change = |name: String| json!(["m", "m", {"Zoo": [{"where": [["name", "==", name]]}]}]);
    for n in 0..50 {
        zoo.session.announce(1 << 20);
        zoo.ask("monitor_cond_change", change(n.to_string()))
            .unwrap_or_else(|error| panic!("change {n}: {error}"));
    }
    let long = change("x".repeat(33 << 20));
    zoo.ask("monitor_cond_change", long)
        .expect_err("too large a condition");
}

#[test]
fn a_monitor_may_name_any_number_of_rows_but_not_search_with_many_conditions() {
    let mut zoo = Served::new();
    zoo.transact(json!([insert("7", 1), insert("other", 2)]));
    let conditions = |function: &str, count: usize| {
        let each = (0..count).map(|n| json!(["name", function, n.to_string()]));
        json!({"Zoo": [{"where": each.collect::<Vec<_>>()}]})
    };
    let named = json!(["Zoo", "m", conditions("==", 10_000)]);
    let shown = zoo.ask("monitor_cond", named).expect("granted");
    assert_eq!(rows(&shown).len(), 1, "{shown}");
    for (method, first) in [("monitor_cond", "Zoo"), ("monitor_cond_change", "m")] {
        let request = |count| json!([first, method, conditions("includes", count)]);
        let error = zoo.ask(method, request(1_001)).expect_err("too many");
        assert_eq!(error["error"], "resources exhausted");
        zoo.ask(method, request(1_000)).expect("granted");
    }
}

#[test]
fn locks_are_granted_in_order_and_asserted() {
    let mut zoo = Served::new();
    let mut other = zoo.client(Access::ReadWrite);
    let ask = |core: &mut Core, session: &mut Session, method: &str, now| {
        let request = Message::Request {
            method: method.into(),
            params: vec![json!("l")],
            id: json!(1),
        };
        session.receive(core, request, now);
        messages(session)
    };
    assert_eq!(zoo.ask("lock", json!(["l"])), Ok(json!({"locked": true})));
    let assert_op = json!([{"op": "assert", "lock": "l"}]);
    assert_eq!(zoo.transact(assert_op.clone()), json!([{}]));
    let got = ask(&mut zoo.core, &mut other, "steal", zoo.now);
    assert!(
        matches!(&got[..], [Message::Response { result: Ok(r), .. }] if r["locked"] == true),
        "{got:?}"
    );
    zoo.session.collect(&mut zoo.core);
    assert_eq!(
        notification(&messages(&mut zoo.session)[0]),
        ("stolen", &[json!("l")][..])
    );
    assert_eq!(zoo.transact(assert_op)[0]["error"], "not owner");
    ask(&mut zoo.core, &mut other, "unlock", zoo.now);
    zoo.session.collect(&mut zoo.core);
    assert_eq!(
        notification(&messages(&mut zoo.session)[0]),
        ("locked", &[json!("l")][..])
    );
    zoo.ask("lock", json!(["l"])).expect_err("twice");
    zoo.ask("lock", json!(["not an identifier"]))
        .expect_err("a bad name");
    assert_eq!(zoo.ask("unlock", json!(["l"])), Ok(json!({})));
}

#[test]
fn a_read_only_client_cannot_write() {
    let mut zoo = Served::new();
    zoo.transact(json!([insert("A", 1)]));
    zoo.session = zoo.client(Access::ReadOnly);
    for operation in [
        insert("B", 1),
        json!({"op": "update", "table": "Zoo", "where": [], "row": {"size": 1}}),
        json!({"op": "mutate", "table": "Zoo", "where": [], "mutations": []}),
        json!({"op": "delete", "table": "Zoo", "where": []}),
        json!({"op": "commit", "durable": false}),
    ] {
        assert_eq!(
            zoo.transact(json!([operation]))[0]["error"],
            "not allowed",
            "{operation}"
        );
    }
    assert_eq!(zoo.dump("Zoo", &["name"]), [json!(["A"])]);
}

#[test]
fn the_server_describes_itself_in_a_read_only_database() {
    let mut zoo = Served::new();
    assert_eq!(
        zoo.ask("list_dbs", json!([])),
        Ok(json!(["Zoo", "_Server"]))
    );
    assert_eq!(
        zoo.ask("get_schema", json!(["Zoo"])),
        Ok(crate::fixture::schema().to_json())
    );
    let select = json!(["_Server", {"op": "select", "table": "Database", "where": [["name", "==", "Zoo"]],
        "columns": ["model", "connected", "leader"]}]);
    let expected = json!([{"rows": [{"model": "standalone", "connected": true, "leader": true}]}]);
    assert_eq!(zoo.ask("transact", select), Ok(expected));
    let delete = json!(["_Server", {"op": "delete", "table": "Database", "where": []}]);
    assert_eq!(
        zoo.ask("transact", delete).expect("results")[0]["error"],
        "not allowed"
    );
    let id = zoo.ask("get_server_id", json!([])).expect("an id");
    assert!(
        id.as_str().is_some_and(|id| id.parse::<Uuid>().is_ok()),
        "{id}"
    );
    assert_eq!(zoo.ask("set_db_change_aware", json!([true])), Ok(json!({})));
    assert_eq!(zoo.ask("echo", json!([1, "x"])), Ok(json!([1, "x"])));
}

#[test]
fn invalid_requests_are_refused() {
    let mut zoo = Served::new();
    zoo.ask("monitor", json!(["Zoo", "m", {}]))
        .expect("granted");
    let cases = [
        ("explode", json!([])),
        ("get_schema", json!([])),
        ("get_schema", json!(["Nowhere"])),
        ("transact", json!([])),
        ("transact", json!([{}])),
        ("transact", json!(["Nowhere"])),
        ("monitor", json!(["Zoo", "m", {}])),
        ("monitor", json!(["Zoo", "n"])),
        ("monitor", json!(["Zoo", "n", []])),
        ("monitor", json!(["Zoo", "n", {"Nowhere": []}])),
        ("monitor", json!(["Zoo", "n", {"Zoo": 1}])),
        (
            "monitor",
            json!(["Zoo", "n", {"Zoo": {"columns": ["nothing"]}}]),
        ),
        (
            "monitor",
            json!(["Zoo", "n", {"Zoo": {"columns": ["name", "name"]}}]),
        ),
        ("monitor", json!(["Zoo", "n", {"Zoo": {"where": []}}])),
        (
            "monitor",
            json!(["Zoo", "n", {"Zoo": {"select": {"initial": 1}}}]),
        ),
        (
            "monitor_cond",
            json!(["Zoo", "n", {"Zoo": {"where": [["name", "<", "a"]]}}]),
        ),
        ("monitor_cond", json!(["Zoo", "n", {"Zoo": {"where": 1}}])),
        ("monitor_cond_since", json!(["Zoo", "n", {}])),
        ("monitor_cond_since", json!(["Zoo", "n", {}, "x"])),
        ("monitor_cond_change", json!(["n", "n", {}])),
        ("monitor_cond_change", json!(["m", "m", {}])),
        ("monitor_cancel", json!(["n"])),
        ("monitor_cancel", json!([])),
        ("unlock", json!(["l"])),
        ("lock", json!([1])),
        ("set_db_change_aware", json!([1])),
    ];
    for (method, params) in cases {
        let error = zoo
            .ask(method, params.clone())
            .expect_err(&format!("{method} {params}"));
        assert!(!error.is_null());
    }
    assert_eq!(
        zoo.transact(json!([insert("A", 1)]))
            .as_array()
            .map(Vec::len),
        Some(1),
        "the session still answers"
    );
}

#[test]
fn a_silent_client_is_probed_and_then_disconnected() {
    let mut zoo = Served::new();
    let second = Duration::from_secs(1);
    let (id, _) = zoo.core.open();
    zoo.session = Session::new(id, Access::ReadWrite, Some(second), zoo.now);
    assert_eq!(zoo.session.deadline(&zoo.core), Some(zoo.now + second));
    assert!(zoo.session.tick(&mut zoo.core, zoo.now + second));
    assert!(
        matches!(&messages(&mut zoo.session)[..], [Message::Request { method, .. }] if method == "echo")
    );
    assert_eq!(zoo.session.deadline(&zoo.core), Some(zoo.now + second * 2));
    zoo.session.heard(zoo.now + second);
    assert!(zoo.session.tick(&mut zoo.core, zoo.now + second * 2));
    assert!(!zoo.session.tick(&mut zoo.core, zoo.now + second * 3));
}

#[test]
fn pending_changes_for_a_slow_client_are_merged() {
    let mut zoo = Served::new();
    let mut slow = zoo.client(Access::ReadWrite);
    let request = json!({"Zoo": [{"columns": ["name", "size"]}]});
    let params = vec![json!("Zoo"), json!("m"), request];
    slow.receive(
        &mut zoo.core,
        Message::Request {
            method: "monitor_cond".into(),
            params,
            id: json!(1),
        },
        zoo.now,
    );
    messages(&mut slow);
    zoo.transact(json!([insert("A", 0)]));
    for n in 1..=500 {
        zoo.transact(json!([{"op": "update", "table": "Zoo", "where": [], "row": {"size": n}}]));
    }
    slow.collect(&mut zoo.core);
    let got = messages(&mut slow);
    assert!(got.len() < 70, "{} updates for 501 transactions", got.len());
    let (_, params) = notification(&got[0]);
    let row = rows(&params[1])[0]["insert"].clone();
    assert!(
        row["name"] == "A" && row["size"].as_i64() > Some(100),
        "{row}"
    );
}

#[test]
fn the_memory_that_a_client_can_take_is_bounded() {
    let mut zoo = Served::new();
    let wait = json!(["Zoo", {"op": "wait", "table": "Zoo", "where": [], "columns": ["name"], "until": "!=", "rows": []}]);
    let Value::Array(params) = wait else {
        unreachable!("written above")
    };
    let mut waiting = 0;
    for n in 0..100 {
        let request = Message::Request {
            method: "transact".into(),
            params: params.clone(),
            id: json!(n),
        };
        zoo.session.receive(&mut zoo.core, request, zoo.now);
        waiting += usize::from(messages(&mut zoo.session).is_empty());
    }
    assert_eq!(waiting, 64, "further waits fail at once");
    zoo.session.announce(20 << 20);
    zoo.ask("monitor", json!(["Zoo", "a", {}]))
        .expect("granted");
    zoo.ask("monitor", json!(["Zoo", "b", {}]))
        .expect_err("too large together");
    zoo.session.announce(100);
    zoo.ask("monitor", json!(["Zoo", "b", {}]))
        .expect("granted");
    zoo.ask("lock", json!(["l".repeat(256)]))
        .expect_err("too long a name");
}

/// Inserts zoos with 1 MiB of notes each.
fn fill(zoo: &mut Served, count: usize) {
    let notes = json!(["map", [["a", "x".repeat(1 << 20)]]]);
    let make = json!({"op": "insert", "table": "Zoo", "row": {"name": "A", "notes": notes}});
    zoo.transact(Value::Array(vec![make; count]));
}

#[test]
fn a_transaction_that_selects_too_much_gets_a_short_answer() {
    let mut zoo = Served::new();
    fill(&mut zoo, 1);
    let select = json!({"op": "select", "table": "Zoo", "where": []});
    let mut params = vec![select; 300];
    params.insert(0, json!("Zoo"));
    let request = Message::Request {
        method: "transact".into(),
        params,
        id: json!(1),
    };
    zoo.session.receive(&mut zoo.core, request, zoo.now);
    let answer = zoo.session.take_output();
    assert!(answer.len() < 4000, "{} bytes", answer.len());
    let Ok(Message::Response { result, .. }) = Message::parse(&answer) else {
        panic!("no answer");
    };
    let results = result.expect("results");
    let results = results.as_array().expect("a list");
    assert_eq!(results.len(), 300);
    let error = results
        .iter()
        .find(|result| result["error"] == "resources exhausted")
        .expect("an error");
    let details = error["details"].as_str().expect("details");
    assert!(details.contains("256 MiB"), "{details}");
}

#[test]
fn transactions_that_waited_share_the_limit_on_answers() {
    let mut zoo = Served::new();
    fill(&mut zoo, 100);
    for id in 0..4 {
        let wait = json!({"op": "wait", "table": "Zoo", "where": [["name", "==", "B"]], "columns": ["name"],
            "until": "!=", "rows": []});
        let select = json!({"op": "select", "table": "Zoo", "where": []});
        let request = Message::Request {
            method: "transact".into(),
            params: vec![json!("Zoo"), wait, select],
            id: json!(id),
        };
        zoo.session.receive(&mut zoo.core, request, zoo.now);
    }
    let mut other = zoo.client(Access::ReadWrite);
    let request = Message::Request {
        method: "transact".into(),
        params: vec![json!("Zoo"), insert("B", 1)],
        id: json!(0),
    };
    other.receive(&mut zoo.core, request, zoo.now);
    let answers = zoo.core.take_notices(zoo.session.id).into_iter();
    let has_rows = answers.map(|notice| match notice {
        Notice::Completed { results, .. } => results.has_rows(),
        other => panic!("no results: {other:?}"),
    });
    assert_eq!(has_rows.collect::<Vec<_>>(), [true, true, false, false]);
}

#[test]
fn a_long_answer_is_written_in_pieces_and_shows_the_rows_of_its_transaction() {
    let mut zoo = Served::new();
    let notes = json!(["map", [["a", "x".repeat(1000)]]]);
    let make = json!({"op": "insert", "table": "Zoo", "row": {"name": "A", "notes": notes}});
    zoo.transact(Value::Array(vec![make; 1000]));
    let select = json!(["Zoo", {"op": "select", "table": "Zoo", "where": [], "columns": ["_uuid", "notes"]}]);
    let watch = json!(["Zoo", "m", {"Zoo": {"columns": ["name", "notes"]}}]);
    for (method, params) in [("transact", select), ("monitor", watch)] {
        let Value::Array(params) = params else {
            unreachable!("written above")
        };
        let request = Message::Request {
            method: method.into(),
            params,
            id: json!(1),
        };
        let mut reader = zoo.client(Access::ReadWrite);
        reader.receive(&mut zoo.core, request, zoo.now);
        let mut answer = reader.next_output();
        zoo.transact(
            json!([{"op": "update", "table": "Zoo", "where": [], "row": {"notes": ["map", []]}}]),
        );
        loop {
            let piece = reader.next_output();
            assert!(piece.len() < 70_000, "{method}: {} bytes", piece.len());
            if piece.is_empty() {
                break;
            }
            answer.extend(piece);
        }
        let Ok(Message::Response { result: Ok(_), .. }) = Message::parse(&answer) else {
            panic!("{method}: no answer");
        };
        let text = String::from_utf8(answer).expect("JSON");
        assert_eq!(text.matches(&"x".repeat(1000)).count(), 1000, "{method}");
        zoo.transact(
            json!([{"op": "update", "table": "Zoo", "where": [], "row": {"notes": notes}}]),
        );
    }
}

#[test]
fn updates_are_written_without_the_core_and_once_for_all_equal_monitors() {
    let mut zoo = Served::new();
    let columns = [json!(["name"]), json!(["name"]), json!(["name", "size"])];
    let mut readers: Vec<Session> = columns
        .iter()
        .cycle()
        .take(30)
        .map(|columns| {
            let mut reader = zoo.client(Access::ReadWrite);
            let watch = json!({"Zoo": [{"columns": columns}]});
            let request = Message::Request {
                method: "monitor_cond".into(),
                params: vec![json!("Zoo"), json!("m"), watch],
                id: json!(1),
            };
            reader.receive(&mut zoo.core, request, zoo.now);
            messages(&mut reader);
            reader
        })
        .collect();
    let before = WRITTEN.get();
    let inserts: Vec<Value> = (0..1000).map(|_| insert("A", 1)).collect();
    zoo.transact(Value::Array(inserts));
    for reader in &mut readers {
        reader.collect(&mut zoo.core);
    }
    assert_eq!(WRITTEN.get(), before, "something was written with the core");
    // The rows change before a client reads.
    zoo.transact(json!([{"op": "delete", "table": "Zoo", "where": []}]));
    for reader in &mut readers {
        let got = messages(reader);
        let [update] = &got[..] else {
            panic!("{} messages", got.len());
        };
        let (method, params) = notification(update);
        assert_eq!((method, &params[0]), ("update2", &json!("m")));
        let rows = rows(&params[1]);
        assert_eq!(rows.len(), 1000);
        assert!(rows.iter().all(|row| row["insert"]["name"] == "A"));
    }
    assert_eq!(WRITTEN.get() - before, 2 * 1000);
}

#[test]
fn an_operation_without_permission_fails_its_whole_transaction() {
    let mut served = Served::new();
    served.core.permission = Some(|operation, _, _| match operation.name() {
        "delete" => Err("rows stay".to_owned()),
        _ => Ok(()),
    });
    let insert = json!({"op": "insert", "table": "Zoo", "row": {"name": "a"}});
    let delete = json!({"op": "delete", "table": "Zoo", "where": []});
    let results = served.transact(json!([insert, delete, insert]));
    let refusal = json!({"error": "not allowed", "details": "rows stay"});
    assert_eq!((&results[1], &results[2]), (&refusal, &Value::Null));
    assert_eq!(served.dump("Zoo", &["name"]), [] as [Value; 0]);
    served.transact(json!([insert]));
    assert_eq!(served.dump("Zoo", &["name"]), [json!(["a"])]);
}
