//! OVSDB transactions: the database always stays consistent, and a failed transaction changes
//! nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use arbitrary::Unstructured;
use serde_json::{Value, json};
use uuid::Uuid;
use weft_ovsdb::wire::{Message, ServerEnd};
use weft_ovsdb::{Database, Row};

use crate::zoo;

/// Builds transactions from the bytes and runs them one after the other.
pub fn check(data: &[u8]) {
    let mut bytes = Unstructured::new(data);
    let mut server = ServerEnd::new(vec![zoo::database()], Instant::now());
    for id in 0.. {
        if bytes.is_empty() || id == 40 {
            return;
        }
        let mut operations = Vec::new();
        for _ in 0..bytes.int_in_range(1..=5).unwrap_or(1) {
            operations.extend(zoo::operation(&mut bytes));
        }
        check_transaction(&mut server, id, operations);
    }
}

fn check_transaction(server: &mut ServerEnd, id: u64, operations: Vec<Value>) {
    let shown = || json!(operations).to_string();
    let before = content(server);
    let params: Vec<Value> = std::iter::once(json!("Zoo"))
        .chain(operations.iter().cloned())
        .collect();
    let request = Message::Request {
        method: "transact".to_owned(),
        params,
        id: json!(id),
    };
    let mut answer = server
        .receive(&request.to_text())
        .expect("complete JSON texts");
    if answer.is_empty() {
        // The transaction has a `wait` operation. Its timeout is 2 ms at most.
        answer = server.pass(Duration::from_millis(3));
    }
    let Ok(Message::Response {
        result: Ok(Value::Array(results)),
        ..
    }) = Message::parse(&answer)
    else {
        panic!("{}: {}", shown(), String::from_utf8_lossy(&answer))
    };
    // An error that is found at the commit adds one result (RFC 7047 §4.1.3).
    let count = operations.len();
    assert!(
        results.len() == count || results.len() == count + 1,
        "{}: {results:?}",
        shown()
    );
    let is_failed = results.iter().any(|result| result.get("error").is_some());
    if is_failed {
        assert_eq!(
            content(server),
            before,
            "{} failed and changed the database",
            shown()
        );
    }
    assert_eq!(
        database(server).audit(),
        Vec::<String>::new(),
        "{}",
        shown()
    );
}

fn database(server: &ServerEnd) -> &Database {
    server.database("Zoo").expect("the server has it")
}

fn content(server: &ServerEnd) -> Vec<(Arc<str>, Uuid, Arc<Row>)> {
    let database = database(server);
    let tables = database.schema().tables.keys();
    tables
        .flat_map(|table| {
            database
                .rows(table)
                .map(|(uuid, row)| (table.clone(), uuid, row.clone()))
        })
        .collect()
}

/// Pseudorandom bytes, which produce every kind of operation.
pub fn seeds() -> Vec<Vec<u8>> {
    let stream = |seed: u32| {
        let mut state = seed * 2 + 1;
        let mut byte = || {
            state = state.wrapping_mul(747_796_405).wrapping_add(2_891_336_453);
            state.to_be_bytes()[0]
        };
        (0..200).map(|_| byte()).collect()
    };
    (0..6).map(stream).collect()
}
