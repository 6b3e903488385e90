//! OVSDB schemas: the printed JSON parses to the same schema, and a database with it handles
//! transactions.

use serde_json::{Value, json};
use weft_ovsdb::{Database, DatabaseSchema, Operation, Row};

use crate::zoo;

/// Parses one schema.
pub fn check(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else {
        return;
    };
    let Ok(schema) = DatabaseSchema::parse(text) else {
        return;
    };
    let printed = schema.to_json().to_string();
    let read = DatabaseSchema::parse(&printed);
    assert_eq!(read.as_ref(), Ok(&schema), "{text} printed as {printed}");
    let mut database = Database::new(schema.clone());
    for table in schema.tables.keys() {
        let insert = Operation::Insert {
            table: table.clone(),
            uuid: None,
            row: Row::new(),
        };
        // The result is ignored: the database refuses the row if a column's default value is not
        // allowed.
        let _ = database.transact(&[insert]);
    }
    assert_eq!(database.audit(), Vec::<String>::new(), "{text}");
}

/// Schemas that use every JSON member.
pub fn seeds() -> Vec<Vec<u8>> {
    let bases: [Value; 5] = [
        json!({"type": "integer", "minInteger": 1, "maxInteger": 9}),
        json!({"type": "real", "minReal": 0.5, "maxReal": 9.5}),
        json!({"type": "string", "minLength": 1, "maxLength": 9}),
        json!({"type": "string", "enum": ["set", ["a", "b"]]}),
        json!({"type": "uuid", "refTable": "T", "refType": "weak"}),
    ];
    let schema = |base: &Value| {
        let column = json!({"type": {"key": base, "value": base, "min": 0, "max": "unlimited"},
            "ephemeral": true, "mutable": false});
        let table = json!({"columns": {"c": column, "d": {"type": "boolean"}}, "indexes": [["d"]], "maxRows": 3,
            "isRoot": true});
        json!({"name": "N", "version": "1.0.0", "cksum": "1 2", "tables": {"T": table}}).to_string()
    };
    let all = bases.iter().map(schema).chain([zoo::SCHEMA.to_owned()]);
    all.map(String::into_bytes).collect()
}
