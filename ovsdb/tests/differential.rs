//! Sends the same requests to a real `ovsdb-server` and to this crate's server. The answers must be
//! equal, including errors.
//!
//! Random UUIDs are numbered in order of appearance before the comparison. The script marks errors
//! that this crate words differently; of those only the names are compared.

use std::collections::HashMap;
use std::path::Path;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use weft_ovsdb::DatabaseSchema;
use weft_ovsdb::wire::{Framer, Limits, Message};

use crate::harness::{DEADLINE, RealServer, Served};

mod script;

use script::Wording::{Own, Refused, Same};
use script::{Wording, insert, script, uuid};

/// Every kind of type, constraint and reference.
const SCHEMA: &str = r#"{"name": "Zoo", "version": "1.0.0", "tables": {
    "Zoo": {"isRoot": true, "columns": {
        "name": {"type": "string"},
        "animals": {"type": {"key": {"type": "uuid", "refTable": "Animal"}, "min": 0, "max": "unlimited"}},
        "cages": {"type": {"key": "integer", "value": {"type": "uuid", "refTable": "Animal", "refType": "weak"},
                           "min": 0, "max": "unlimited"}},
        "size": {"type": {"key": {"type": "integer", "minInteger": 0, "maxInteger": 1000}}},
        "rating": {"type": {"key": {"type": "real", "minReal": 0.5, "maxReal": 9.5}, "min": 0, "max": 1}},
        "words": {"type": {"key": {"type": "string", "minLength": 2, "maxLength": 5}, "min": 0, "max": 3}},
        "notes": {"type": {"key": "string", "value": "string", "min": 0, "max": "unlimited"}},
        "open": {"type": "boolean"},
        "numbers": {"type": {"key": "integer", "min": 0, "max": "unlimited"}},
        "founded": {"type": "integer", "mutable": false}}},
    "Animal": {"columns": {
        "name": {"type": "string"},
        "kind": {"type": {"key": {"type": "string", "enum": ["set", ["", "ape", "bee"]]}}},
        "friends": {"type": {"key": {"type": "uuid", "refTable": "Animal", "refType": "weak"},
                             "min": 0, "max": "unlimited"}}}},
    "Tag": {"isRoot": true, "indexes": [["name"], ["x", "y"]], "maxRows": 4, "columns": {
        "name": {"type": "string"}, "x": {"type": "integer"}, "y": {"type": "integer"}}},
    "Sole": {"isRoot": true, "columns": {
        "zoo": {"type": {"key": {"type": "uuid", "refTable": "Zoo", "refType": "weak"}, "min": 1, "max": 2}}}},
    "Strict": {"isRoot": true, "columns": {
        "level": {"type": {"key": {"type": "integer", "minInteger": 1, "maxInteger": 3}}},
        "zoo": {"type": {"key": {"type": "uuid", "refTable": "Zoo"}, "min": 0, "max": 1}}}}}}"#;

/// A client of one of the two servers.
struct Peer {
    stream: UnixStream,
    framer: Framer,
    /// Numbers of random UUIDs, in order of appearance.
    names: HashMap<String, String>,
}

impl Peer {
    async fn connect(path: &Path) -> Peer {
        let attempt = async {
            loop {
                match UnixStream::connect(path).await {
                    Ok(stream) => return stream,
                    Err(_) => tokio::task::yield_now().await,
                }
            }
        };
        Peer {
            stream: tokio::time::timeout(DEADLINE, attempt)
                .await
                .expect("it listens"),
            framer: Framer::new(Limits::REPLIES),
            names: HashMap::new(),
        }
    }

    async fn send(&mut self, message: &Value) {
        let text = message.to_string();
        self.stream
            .write_all(text.as_bytes())
            .await
            .expect("it listens");
    }

    /// The next message, with its UUIDs numbered.
    async fn next(&mut self) -> Value {
        let read = async {
            let mut bytes = [0; 4096];
            loop {
                if let Some(text) = self.framer.next_text().expect("framed") {
                    return text;
                }
                let length = self.stream.read(&mut bytes).await.expect("readable");
                assert!(length > 0, "the server closed the connection");
                self.framer.push(&bytes[..length]);
            }
        };
        let text = tokio::time::timeout(DEADLINE, read)
            .await
            .expect("it answers");
        Message::parse(&text).expect("a message");
        let mut value: Value = serde_json::from_slice(&text).expect("JSON");
        // For a database in a file, ovsdb-server does not report the identity of the last
        // transaction. This crate's server does.
        for place in ["/params/1", "/result/1"] {
            if let Some(id @ Value::String(_)) = value.pointer_mut(place) {
                *id = json!("last transaction");
            }
        }
        self.number(&mut value);
        value
    }

    fn number(&mut self, value: &mut Value) {
        match value {
            Value::String(text) => *text = in_order(&self.numbered(text)),
            Value::Array(values) => {
                values.iter_mut().for_each(|value| self.number(value));
                // A set has no order.
                if let [Value::String(tag), Value::Array(elements)] = &mut values[..]
                    && (tag == "set" || tag == "map")
                {
                    elements.sort_by_key(Value::to_string);
                }
            }
            // 5 and 5.0 are one number.
            Value::Number(number) => {
                if let Some(real) = number
                    .as_f64()
                    .filter(|real| real.fract() == 0.0 && real.abs() < 1e9)
                {
                    *value = json!(real);
                }
            }
            Value::Object(object) => {
                // An answer with an error may omit a null result.
                if object.get("result") == Some(&Value::Null) {
                    object.remove("result");
                }
                for (key, mut value) in std::mem::take(object) {
                    self.number(&mut value);
                    if key == "rows"
                        && let Some(rows) = value.as_array_mut()
                    {
                        rows.sort_by_key(Value::to_string);
                    }
                    object.insert(self.numbered(&key), value);
                }
            }
            _ => {}
        }
    }

    /// The text with `<n>` for every random (version 4) UUID.
    fn numbered(&mut self, text: &str) -> String {
        let mut out = String::new();
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let uuid = rest.get(..36).filter(|word| {
                word.as_bytes()[14] == b'4' && weft_ovsdb::Uuid::try_parse(word).is_ok()
            });
            let length = match uuid {
                Some(uuid) => {
                    let next = format!("<{}>", self.names.len());
                    out.push_str(self.names.entry(uuid.to_owned()).or_insert(next));
                    36
                }
                None => {
                    out.push(first);
                    first.len_utf8()
                }
            };
            rest = &rest[length..];
        }
        out
    }
}

/// Sorts the two rows in an index's error message: in ovsdb-server their order depends on chance.
fn in_order(text: &str) -> String {
    let Some((head, (first, second))) = text
        .split_once("First row, ")
        .and_then(|(head, rows)| Some((head, rows.split_once("  Second row, ")?)))
    else {
        return text.to_owned();
    };
    format!("{head}{} and {}", first.min(second), first.max(second))
}

/// Removes members of errors: `syntax`, which repeats the request and exists only in ovsdb-server,
/// and `details` where the wording differs.
fn remove(value: &mut Value, names: &[&str]) {
    match value {
        Value::Array(values) => values.iter_mut().for_each(|value| remove(value, names)),
        Value::Object(object) => {
            if object.contains_key("error") {
                names.iter().for_each(|name| drop(object.remove(*name)));
            }
            object.values_mut().for_each(|value| remove(value, names));
        }
        _ => {}
    }
}

struct Pair {
    real: Peer,
    ours: Peer,
    differences: Vec<String>,
}

impl Pair {
    async fn new(real: &RealServer, ours: &Served) -> Pair {
        Pair {
            real: Peer::connect(&real.socket()).await,
            ours: Peer::connect(&ours.directory.path().join("db.sock")).await,
            differences: Vec::new(),
        }
    }

    async fn send(&mut self, message: &Value) {
        self.real.send(message).await;
        self.ours.send(message).await;
    }

    /// Compares the next message of both.
    async fn compare(&mut self, wording: Wording, what: &Value) -> Value {
        let (mut real, mut ours) = (self.real.next().await, self.ours.next().await);
        let answer = ours.clone();
        for answer in [&mut real, &mut ours] {
            match wording {
                Same => remove(answer, &["syntax"]),
                Own => remove(answer, &["syntax", "details"]),
                Refused => {
                    let text = answer.to_string();
                    assert!(
                        text.contains("\"error\":\""),
                        "{what} is not refused: {text}"
                    );
                    *answer = Value::Null;
                }
            }
        }
        if real != ours {
            self.differences
                .push(format!("{what}\n  real {real}\n  ours {ours}"));
        }
        answer
    }

    async fn ask(&mut self, wording: Wording, method: &str, params: Value) -> Value {
        let request = json!({"method": method, "params": params, "id": 7});
        self.send(&request).await;
        let answer = self.compare(wording, &request).await;
        if answer.get("method").is_some() {
            self.differences.push(format!(
                "{request}\n  both {answer}, which is not an answer"
            ));
        }
        answer
    }

    async fn transact(&mut self, wording: Wording, operations: &Value) {
        let operations = operations.as_array().expect("a list of operations");
        let params = std::iter::once(json!("Zoo"))
            .chain(operations.iter().cloned())
            .collect();
        self.ask(wording, "transact", params).await;
    }

    fn finish(self) {
        let count = self.differences.len();
        assert!(
            count == 0,
            "{count} answers differ:\n{}",
            self.differences.join("\n")
        );
    }
}

async fn servers() -> (RealServer, Served) {
    let schema = DatabaseSchema::parse(SCHEMA).expect("the schema above is one");
    (RealServer::of(SCHEMA).await, Served::new(schema).await)
}

#[tokio::test]
async fn operations_get_the_same_answers_as_from_ovsdb_server() {
    let (real, ours) = servers().await;
    let mut pair = Pair::new(&real, &ours).await;
    for (wording, operations) in script() {
        pair.transact(wording, &operations).await;
    }
    pair.finish();
}

#[tokio::test]
async fn monitors_get_the_same_updates_as_from_ovsdb_server() {
    let (real, ours) = servers().await;
    let mut pair = Pair::new(&real, &ours).await;
    let tables = json!({"Zoo": {"columns": ["name", "size", "notes", "words", "animals"]}, "Animal": [{"columns": ["name", "friends"]}]});
    let some =
        json!({"Zoo": [{"columns": ["name", "size", "notes"], "where": [["size", ">", 5]]}]});
    let quiet =
        json!({"Zoo": {"columns": ["name"], "select": {"initial": false, "modify": false}}});
    let nil = "00000000-0000-0000-0000-000000000000";
    pair.transact(
        Same,
        &json!([
            insert("Zoo", 1, json!({"name": "A", "size": 1})),
            insert("Zoo", 2, json!({"name": "B", "size": 6}))
        ]),
    )
    .await;
    // One monitor at a time, since the order among several is undefined.
    let monitors = [
        ("monitor", json!(["Zoo", "m", tables])),
        ("monitor", json!(["Zoo", "m", quiet])),
        ("monitor_cond", json!(["Zoo", "m", tables])),
        ("monitor_cond", json!(["Zoo", "m", some])),
        ("monitor_cond_since", json!(["Zoo", "m", some, nil])),
    ];
    for (round, (method, params)) in monitors.into_iter().enumerate() {
        let mut watcher = Pair::new(&real, &ours).await;
        let method_params = json!([method, params]);
        watcher.ask(Same, method, params).await;
        let n = 3 + u8::try_from(round).expect("few");
        // A unique UUID: if rows of different tables share one, ovsdb-server reports only one of
        // them to a monitor.
        let changes = [
            json!([
                insert("Animal", n + 7, json!({"name": "Ada"})),
                insert(
                    "Zoo",
                    n,
                    json!({"name": format!("Z{n}"), "size": 7, "notes": ["map", [["k", "v"]]], "words": ["set", ["ab", "cd"]], "animals": uuid(n + 7)})
                )
            ]),
            json!([{"op": "mutate", "table": "Zoo", "where": [["_uuid", "==", uuid(n)]], "mutations": [["notes", "insert", ["map", [["l", "w"]]]],
                ["words", "delete", "ab"], ["words", "insert", "ef"], ["size", "-=", 1]]}]),
            json!([{"op": "update", "table": "Zoo", "where": [["_uuid", "==", uuid(n)]], "row": {"size": 2, "notes": ["map", [["k", "x"]]]}}]),
            json!([{"op": "update", "table": "Zoo", "where": [["_uuid", "==", uuid(n)]], "row": {"size": 9}}]),
            json!([{"op": "update", "table": "Zoo", "where": [["_uuid", "==", uuid(n)]], "row": {"size": 9, "open": true}}]),
            json!([{"op": "delete", "table": "Zoo", "where": [["_uuid", "==", uuid(n)]]}]),
        ];
        for change in &changes {
            // The watching client sends the transaction itself. Its updates come before the answer,
            // which so marks their end.
            let operations = change.as_array().expect("a list").iter().cloned();
            let params: Value = std::iter::once(json!("Zoo")).chain(operations).collect();
            watcher
                .send(&json!({"method": "transact", "params": params, "id": "end"}))
                .await;
            loop {
                let message = watcher.compare(Same, &json!([method_params, change])).await;
                if message["id"] == "end" || !watcher.differences.is_empty() {
                    break;
                }
            }
            if !watcher.differences.is_empty() {
                break;
            }
        }
        if watcher.differences.is_empty() && method == "monitor_cond" {
            let change = json!(["m", "n", {"Zoo": [{"where": [["size", "<", 3]]}]}]);
            watcher
                .send(&json!({"method": "monitor_cond_change", "params": change, "id": 8}))
                .await;
            // The answer and the update that it causes may arrive in either order.
            let both = |one: Value, other: Value| {
                let mut both = [one, other];
                both.sort_by_key(Value::to_string);
                both
            };
            let real = both(watcher.real.next().await, watcher.real.next().await);
            let ours = both(watcher.ours.next().await, watcher.ours.next().await);
            if real != ours {
                watcher.differences.push(format!(
                    "monitor_cond_change\n  real {real:?}\n  ours {ours:?}"
                ));
            }
            watcher.ask(Same, "monitor_cancel", json!(["n"])).await;
        }
        watcher.ask(Own, "monitor_cancel", json!(["nobody"])).await;
        pair.differences.append(&mut watcher.differences);
    }
    pair.finish();
}

#[tokio::test]
async fn locks_and_other_requests_get_the_same_answers_as_from_ovsdb_server() {
    let (real, ours) = servers().await;
    let (mut one, mut two) = (Pair::new(&real, &ours).await, Pair::new(&real, &ours).await);
    one.ask(Same, "echo", json!(["a", {"b": [1, null]}])).await;
    one.ask(Same, "list_dbs", json!([])).await;
    one.ask(Same, "get_schema", json!(["Zoo"])).await;
    one.ask(Own, "get_schema", json!(["Nothing"])).await;
    one.ask(Own, "get_schema", json!([])).await;
    one.ask(Own, "transact", json!([])).await;
    one.ask(Own, "transact", json!(["Nothing"])).await;
    one.ask(Same, "explode", json!([])).await;
    one.ask(Same, "set_db_change_aware", json!([true])).await;
    one.ask(Own, "unlock", json!(["l"])).await;
    one.ask(Own, "lock", json!([])).await;
    one.ask(Own, "lock", json!(["1x"])).await;
    one.ask(Same, "lock", json!(["l"])).await;
    one.ask(Own, "lock", json!(["l"])).await;
    two.ask(Same, "lock", json!(["l"])).await;
    let assert = json!([{"op": "assert", "lock": "l"}]);
    one.transact(Same, &assert).await;
    two.transact(Same, &assert).await;
    one.ask(Same, "unlock", json!(["l"])).await;
    two.compare(Same, &json!("granted")).await;
    two.transact(Same, &assert).await;
    one.ask(Same, "steal", json!(["l"])).await;
    two.compare(Same, &json!("stolen")).await;
    two.transact(Same, &assert).await;
    one.ask(Same, "unlock", json!(["l"])).await;
    two.compare(Same, &json!("granted again")).await;
    two.ask(Same, "unlock", json!(["l"])).await;
    // A wait is answered when another client's transaction satisfies it, or when it is cancelled.
    let wait = json!({"op": "wait", "table": "Zoo", "where": [], "columns": ["name"], "until": "==", "rows": [{"name": "W"}]});
    one.send(&json!({"method": "transact", "params": ["Zoo", wait, {"op": "comment", "comment": "c"}], "id": "waits"})).await;
    one.ask(Same, "echo", json!([])).await;
    two.transact(Same, &json!([insert("Zoo", 1, json!({"name": "W"}))]))
        .await;
    one.compare(Same, &json!("the wait ends")).await;
    two.transact(
        Same,
        &json!([{"op": "delete", "table": "Zoo", "where": []}]),
    )
    .await;
    one.send(&json!({"method": "transact", "params": ["Zoo", wait], "id": "waits"}))
        .await;
    one.ask(Same, "echo", json!([])).await;
    one.send(&json!({"method": "cancel", "params": ["waits"], "id": null}))
        .await;
    one.compare(Same, &json!("cancelled")).await;
    one.differences.append(&mut two.differences);
    one.finish();
}
