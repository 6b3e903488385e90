//! Sends messages to a client session: it falls back to older requests, resumes monitors, and
//! refuses invalid answers.

use super::*;
use crate::fixture::schema;
use crate::framing::{Framer, Limits};
use crate::jsonrpc::Message;

const SECOND: Duration = Duration::from_secs(1);

struct Client {
    session: Session,
    now: Instant,
}

impl Client {
    fn new() -> Client {
        let (session, now) = (
            Session::new("unix:test".into(), "Zoo", SECOND),
            Instant::now(),
        );
        Client { session, now }
    }

    /// The requests that wait to be sent: method, params, id.
    fn sent(&mut self) -> Vec<(String, Value, Value)> {
        let mut framer = Framer::new(Limits::REQUESTS);
        framer.push(&self.session.take_output());
        let mut sent = Vec::new();
        while let Some(text) = framer.next_text().expect("a client frames well") {
            match Message::parse(&text).expect("a client sends messages") {
                Message::Request { method, params, id } => sent.push((method, params.into(), id)),
                Message::Notification { method, params } => {
                    sent.push((method, params.into(), Value::Null))
                }
                Message::Response { id, result } => {
                    sent.push(("".into(), json!(format!("{result:?}")), id))
                }
            }
        }
        sent
    }

    fn answer(&mut self, id: &Value, result: Result<Value, Value>) -> Result<(), String> {
        let id = id.clone();
        let response = Message::Response { id, result };
        self.session.receive_text(&response.to_text(), self.now)
    }

    fn notify(&mut self, method: &str, params: Value) -> Result<(), String> {
        let Value::Array(params) = params else {
            panic!("params are an array: {params}")
        };
        let method = method.into();
        let notification = Message::Notification { method, params };
        self.session.receive_text(&notification.to_text(), self.now)
    }

    /// Connects and receives the schema.
    fn connect(&mut self) {
        self.session.connected(self.now);
        let [(method, _, id)] = &self.sent()[..] else {
            panic!("one request")
        };
        assert_eq!(method, "get_schema");
        self.answer(id, Ok(schema().to_json())).expect("fits");
    }

    fn monitor(&mut self) -> oneshot::Receiver<Result<Arc<Mailbox>, Error>> {
        self.monitor_with(Updates::Differences)
    }

    fn monitor_with(&mut self, updates: Updates) -> oneshot::Receiver<Result<Arc<Mailbox>, Error>> {
        let (reply, answer) = oneshot::channel();
        let tables = vec![MonitorTable::new("Zoo").columns(["name"])];
        self.session.command(Command::Monitor {
            tables,
            updates,
            reply,
        });
        answer
    }
}

fn event(mailbox: &Mailbox) -> Event {
    futures::executor::block_on(mailbox.next()).expect("open")
}

fn row(key: &str, name: &str) -> Value {
    json!({"Zoo": {Uuid::from_u128(1).to_string(): {key: {"name": name}}}})
}

#[test]
fn a_monitor_survives_a_lost_connection_without_a_snapshot_if_the_server_has_the_history() {
    let mut client = Client::new();
    let mut answer = client.monitor();
    assert!(client.sent().is_empty(), "there is no connection yet");
    client.connect();
    let [(method, params, id)] = &client.sent()[..] else {
        panic!("one request")
    };
    assert_eq!(
        (method.as_str(), &params[3]),
        ("monitor_cond_since", &json!(Uuid::nil()))
    );
    let monitor = params[1].clone();
    let (first, second) = (Uuid::from_u128(100), Uuid::from_u128(101));
    client
        .answer(id, Ok(json!([false, first, row("initial", "A")])))
        .expect("fits");
    let mailbox = answer.try_recv().expect("answered").expect("granted");
    assert!(matches!(event(&mailbox), Event::Snapshot(rows) if rows.len() == 1));
    client
        .notify("update3", json!([monitor, second, row("modify", "B")]))
        .expect("fits");
    assert!(matches!(event(&mailbox), Event::Changes(rows) if rows.len() == 1));

    client.session.disconnected("pulled the plug");
    assert_eq!(
        event(&mailbox),
        Event::Disconnected {
            reason: "pulled the plug".into()
        }
    );
    client.connect();
    let [(_, params, id)] = &client.sent()[..] else {
        panic!("one request")
    };
    assert_eq!(params[3], json!(second), "from where it left off");
    client
        .answer(id, Ok(json!([true, second, {}])))
        .expect("fits");
    assert_eq!(event(&mailbox), Event::Changes(vec![]));

    client.session.disconnected("again");
    event(&mailbox);
    client.connect();
    let [(_, _, id)] = &client.sent()[..] else {
        panic!("one request")
    };
    client
        .answer(id, Ok(json!([false, Uuid::nil(), {}])))
        .expect("fits");
    assert_eq!(event(&mailbox), Event::Snapshot(vec![]), "history was lost");
}

#[test]
fn an_old_server_gets_older_monitor_requests() {
    let mut client = Client::new();
    let mut answer = client.monitor();
    client.connect();
    for expected in ["monitor_cond_since", "monitor_cond", "monitor"] {
        let [(method, _, id)] = &client.sent()[..] else {
            panic!("one request")
        };
        assert_eq!(method, expected);
        let result = if expected == "monitor" {
            Ok(row("new", "A"))
        } else {
            Err(json!("unknown method"))
        };
        client.answer(id, result).expect("fits");
    }
    let mailbox = answer.try_recv().expect("answered").expect("granted");
    assert!(matches!(event(&mailbox), Event::Snapshot(rows) if rows.len() == 1));
}

#[test]
fn a_monitor_of_whole_rows_requests_them_on_each_connection() {
    let mut client = Client::new();
    let _answer = client.monitor_with(Updates::WholeRows);
    for _ in 0..2 {
        client.connect();
        let [(method, _, id)] = &client.sent()[..] else {
            panic!("one request")
        };
        assert_eq!(method, "monitor");
        client.answer(id, Ok(row("new", "A"))).expect("fits");
        client.session.disconnected("pulled the plug");
    }
}

#[test]
fn a_monitor_without_a_reader_is_cancelled() {
    let mut client = Client::new();
    let mut answer = client.monitor();
    client.connect();
    let [(_, params, id)] = &client.sent()[..] else {
        panic!("one request")
    };
    let monitor = params[1].clone();
    client
        .answer(id, Ok(json!([false, Uuid::nil(), {}])))
        .expect("fits");
    drop(answer.try_recv().expect("answered").expect("granted"));
    client
        .notify("update3", json!([monitor, Uuid::nil(), row("insert", "A")]))
        .expect("fits");
    let [(method, params, _)] = &client.sent()[..] else {
        panic!("one request")
    };
    assert_eq!((method.as_str(), &params[0]), ("monitor_cancel", &monitor));
    client
        .notify("update3", json!([monitor, Uuid::nil(), row("modify", "B")]))
        .expect("passed over");
}

#[test]
fn a_request_without_an_answer_has_an_unknown_outcome() {
    let mut client = Client::new();
    let (reply, mut sent) = oneshot::channel();
    client.connect();
    client.session.command(Command::Transact {
        operations: vec![Operation::Abort],
        reply,
    });
    client.session.disconnected("gone");
    assert!(
        matches!(sent.try_recv().expect("told"), Err(Error::Disconnected { reason, .. }) if reason == "gone")
    );
    let (reply, mut waits) = oneshot::channel();
    client.session.command(Command::Transact {
        operations: vec![Operation::Abort],
        reply,
    });
    client.connect();
    let [(method, _, id)] = &client.sent()[..] else {
        panic!("one request")
    };
    assert_eq!(method, "transact");
    client
        .answer(id, Ok(json!([{"error": "aborted", "details": "d"}])))
        .expect("fits");
    let Err(Error::Transaction(error)) = waits.try_recv().expect("told") else {
        panic!("an error")
    };
    assert_eq!((error.error.as_str(), error.operation), ("aborted", 0));
}

#[test]
fn a_transaction_without_a_caller_is_cancelled() {
    let mut client = Client::new();
    client.connect();
    let (reply, answer) = oneshot::channel();
    client.session.command(Command::Transact {
        operations: vec![Operation::Abort],
        reply,
    });
    let [(_, _, id)] = &client.sent()[..] else {
        panic!("one request")
    };
    drop(answer);
    client.session.tick(client.now + SECOND / 2).expect("alive");
    let [(method, params, _)] = &client.sent()[..] else {
        panic!("one request")
    };
    assert_eq!((method.as_str(), &params[0]), ("cancel", id));
}

#[test]
fn a_lock_is_requested_again_after_a_reconnect() {
    let mut client = Client::new();
    client.connect();
    let (reply, mut answer) = oneshot::channel();
    client.session.command(Command::Lock {
        name: "l".into(),
        mode: LockMode::Wait,
        reply,
    });
    let [(_, _, id)] = &client.sent()[..] else {
        panic!("one request")
    };
    client
        .answer(id, Ok(json!({"locked": true})))
        .expect("fits");
    let held = answer.try_recv().expect("told").expect("granted");
    assert!(*held.borrow());
    client.notify("stolen", json!(["l"])).expect("fits");
    assert!(!*held.borrow());
    client.notify("locked", json!(["l"])).expect("fits");
    client.session.disconnected("gone");
    assert!(!*held.borrow());
    client.connect();
    let [(method, params, id)] = &client.sent()[..] else {
        panic!("one request")
    };
    assert_eq!((method.as_str(), params), ("lock", &json!(["l"])));
    client
        .answer(id, Ok(json!({"locked": true})))
        .expect("fits");
    assert!(*held.borrow());
}

#[test]
fn a_silent_server_is_probed_and_then_disconnected() {
    let mut client = Client::new();
    client.connect();
    client.sent();
    client.session.tick(client.now + SECOND).expect("alive");
    assert_eq!(client.sent()[0].0, "echo");
    client
        .session
        .tick(client.now + SECOND * 2)
        .expect_err("silent");
    let (method, params, id) = ("echo".into(), vec![], json!(1));
    let echo = Message::Request { method, params, id }.to_text();
    let received = client.session.receive_text(&echo, client.now);
    received.expect("fits");
    assert_eq!(client.sent()[0].2, json!(1), "an echo is answered");
}

#[test]
fn a_server_that_the_caller_vouches_for_is_probed_less_often_only_while_it_owes_nothing() {
    type Change = fn(&mut Client);
    let changes: [(Change, u32); 3] = [
        (|_| (), 6),
        (|it| it.session.command(Command::Vouch(false)), 3),
        (
            |it| it.session.send("list_dbs", &json!([]), Pending::Nothing),
            3,
        ),
    ];
    for (change, probed_at) in changes {
        let mut client = Client::new();
        client.session.command(Command::Vouch(true));
        client.connect();
        for second in 1..=probed_at {
            if second == 3 {
                change(&mut client);
            }
            let now = client.now + SECOND * second;
            client.session.tick(now).expect("alive");
            let is_probed = client.sent().iter().any(|it| it.0 == "echo");
            assert_eq!(is_probed, second == probed_at, "after {second} s");
        }
        let end = client.now + SECOND * (probed_at + 1);
        assert_eq!(client.session.deadline(), end);
        assert!(!client.session.is_resting());
        client.session.tick(end).expect_err("silent");
    }
}

#[test]
fn invalid_answers_end_the_connection_but_not_the_client() {
    let bad_monitors = [
        json!({}),
        json!([]),
        json!([1, 2, 3]),
        json!([true, "x", {}]),
        json!([false, Uuid::nil(), 7]),
        json!([false, Uuid::nil(), row("modify", "A")]),
    ];
    for result in bad_monitors {
        let mut client = Client::new();
        let _answer = client.monitor();
        client.connect();
        let [(_, _, id)] = &client.sent()[..] else {
            panic!("one request")
        };
        client
            .answer(id, Ok(result.clone()))
            .expect_err(&result.to_string());
    }
    for result in [
        json!(1),
        json!([]),
        json!([{}, {}]),
        json!([{"uuid": 1}]),
        json!([null]),
    ] {
        let mut client = Client::new();
        client.connect();
        let (reply, mut answer) = oneshot::channel();
        let insert = Operation::Insert {
            table: "Zoo".into(),
            uuid: None,
            row: crate::row::Row::new(),
        };
        client.session.command(Command::Transact {
            operations: vec![insert],
            reply,
        });
        let [(_, _, id)] = &client.sent()[..] else {
            panic!("one request")
        };
        client
            .answer(id, Ok(result.clone()))
            .expect("the caller gets the error");
        assert!(
            matches!(
                answer.try_recv().expect("told"),
                Err(Error::Protocol { .. })
            ),
            "{result}"
        );
    }
    let mut client = Client::new();
    client.connect();
    client
        .notify("update3", json!([1]))
        .expect_err("parameters are missing");
    client
        .notify("locked", json!([]))
        .expect_err("parameters are missing");
    client
        .notify("news", json!([]))
        .expect("unknown is not wrong");
    client
        .answer(&json!(99), Ok(json!(1)))
        .expect("nobody asked");
    let mut client = Client::new();
    client.session.connected(client.now);
    let [(_, _, id)] = &client.sent()[..] else {
        panic!("one request")
    };
    client
        .answer(id, Ok(json!({"tables": 1})))
        .expect_err("no schema");
}

#[test]
fn unknown_tables_and_columns_are_errors_without_a_request() {
    let mut client = Client::new();
    client.connect();
    for table in [
        MonitorTable::new("Nowhere"),
        MonitorTable::new("Zoo").columns(["nothing"]),
    ] {
        let (reply, mut answer) = oneshot::channel();
        client.session.command(Command::Monitor {
            updates: Updates::Differences,
            tables: vec![table],
            reply,
        });
        assert!(matches!(
            answer.try_recv().expect("told"),
            Err(Error::UnknownName { .. })
        ));
    }
    assert!(client.sent().is_empty());
}

#[test]
fn a_server_that_floods_the_client_with_requests_is_disconnected_before_the_answers_pile_up() {
    let mut client = Client::new();
    client.connect();
    let mut ask = |method: &str, size: usize, now| {
        let request = Message::Request {
            method: method.into(),
            params: vec!["x".repeat(size).into()],
            id: json!(1),
        };
        let outcome = client.session.receive_text(&request.to_text(), now);
        (outcome.is_ok(), client.session.out.len())
    };
    let start = Instant::now();
    for (second, method, size) in [(0, "echo", 100), (1, "echo", 0), (2, "news", 9)] {
        let now = start + SECOND * second;
        let answered = (0..100_000).take_while(|_| ask(method, size, now).0);
        assert!((100..2_000).contains(&answered.count()), "{method} {size}");
    }
    assert!(!ask("echo", 1 << 20, start + SECOND * 3).0);
    assert!(ask("echo", 10, start + SECOND * 4).0);
    client.session.connected(start);
    assert!(
        client.session.out.len() < 1000,
        "a new connection starts with nothing to send"
    );
}

#[test]
fn a_server_has_a_limited_time_for_a_message_and_for_its_schema() {
    let mut client = Client::new();
    client.connect();
    client.session.bound_messages(SECOND * 30);
    let start = client.now;
    for second in 0..30 {
        let now = start + SECOND * second;
        client.session.received_part(now).expect("in time");
        client.session.tick(now + SECOND).expect("not silent");
    }
    let error = client.session.received_part(start + SECOND * 30);
    assert_eq!(error, Err("a message took more than 30 s".to_owned()));

    client.session.connected(start);
    let echo = |session: &mut Session, second| {
        let (method, params, id) = ("echo".into(), vec![], json!(1));
        let request = Message::Request { method, params, id };
        session.receive_text(&request.to_text(), start + SECOND * second)
    };
    echo(&mut client.session, 29).expect("in time");
    let error = echo(&mut client.session, 30).expect_err("no schema came");
    assert!(error.contains("schema within 30 s"), "{error}");
}

#[test]
fn a_remembered_schema_is_taken_only_from_the_reply_to_the_pending_request() {
    // In a process of its own, because other tests replace the one reply that a process remembers.
    const ALONE: &str = "WEFT_TEST_IS_ALONE";
    if std::env::var_os(ALONE).is_none() {
        let mut alone = std::process::Command::new(std::env::current_exe().expect("a program"));
        alone.arg("a_remembered_schema_is_taken").env(ALONE, "1");
        let output = alone.output().expect("it starts");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains(" 1 passed; 0 failed"), "{text}");
        return;
    }
    let reply = |id: u64| {
        let (id, result) = (json!(id), Ok(schema().to_json()));
        Message::Response { id, result }.to_text()
    };
    let mut clients = [(); 3].map(|()| Client::new());
    let [first, second, reconnected] = &mut clients;
    for client in [first, second] {
        let _answer = client.monitor();
        client.session.connected(client.now);
        client
            .session
            .receive_text(&reply(1), client.now)
            .expect("fits");
        let methods = Vec::from_iter(client.sent().into_iter().map(|it| it.0));
        assert_eq!(methods, ["get_schema", "monitor_cond_since"]);
        assert!(schemas::recall(1, &reply(1)).is_some());
    }
    let Client { session, now } = reconnected;
    session.connected(*now);
    session.disconnected("pulled the plug");
    session.connected(*now);
    for (id, is_ready) in [(1, false), (2, true)] {
        session.receive_text(&reply(id), *now).expect("fits");
        assert_eq!(session.is_ready(), is_ready);
    }
}
