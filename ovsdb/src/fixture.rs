//! A small schema that the unit tests share.

#[cfg(feature = "io")]
mod served;

use serde_json::json;

use crate::schema::DatabaseSchema;
#[cfg(feature = "io")]
pub(crate) use served::{Served, messages};

/// Zoos hold animals (strong, not root) and know friends (weak); a tag's name is unique.
pub(crate) fn schema() -> DatabaseSchema {
    let schema = json!({
        "name": "Zoo", "version": "1.0.0",
        "tables": {
            "Zoo": {"isRoot": true, "columns": {
                "name": {"type": "string"},
                "animals": {"type": {"key": {"type": "uuid", "refTable": "Animal"}, "min": 0, "max": "unlimited"}},
                "cages": {"type": {"key": "integer", "value": {"type": "uuid", "refTable": "Animal", "refType": "weak"},
                                   "min": 0, "max": "unlimited"}},
                "size": {"type": {"key": {"type": "integer", "minInteger": 0, "maxInteger": 1000}}},
                "rating": {"type": {"key": "real", "min": 0, "max": 1}},
                "words": {"type": {"key": {"type": "string", "maxLength": 5}, "min": 0, "max": 3}},
                "notes": {"type": {"key": "string", "value": "string", "min": 0, "max": "unlimited"}},
                "founded": {"type": "integer", "mutable": false}}},
            "Animal": {"columns": {
                "name": {"type": "string"},
                "kind": {"type": {"key": {"type": "string", "enum": ["set", ["", "ape", "bee"]]}}},
                "young": {"type": {"key": {"type": "uuid", "refTable": "Animal"}, "min": 0, "max": "unlimited"}},
                "friends": {"type": {"key": {"type": "uuid", "refTable": "Animal", "refType": "weak"},
                                     "min": 0, "max": "unlimited"}}}},
            "Tag": {"isRoot": true, "indexes": [["name"], ["x", "y"]], "maxRows": 5, "columns": {
                "name": {"type": "string"}, "x": {"type": "integer"}, "y": {"type": "integer"},
                "of": {"type": {"key": {"type": "uuid", "refTable": "Animal", "refType": "weak"},
                                "min": 0, "max": 1}}}},
            "Sole": {"isRoot": true, "columns": {
                "zoo": {"type": {"key": {"type": "uuid", "refTable": "Zoo", "refType": "weak"}, "min": 1, "max": 2}}}}
        }
    });
    DatabaseSchema::from_json(&schema).expect("the schema above is one")
}
