//! An object of a custom resource before its `spec` is parsed, and the parts that the parsers of
//! all kinds share.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{self as meta, ObjectMeta};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use crate::index::workloads::labels::LabelSelector;

/// An object whose `spec` is still JSON.
pub(crate) struct Document {
    pub(crate) metadata: ObjectMeta,
    pub(crate) spec: Value,
}

/// The path of a field, and a message.
pub(crate) type Problem = (String, String);
/// The fields of a `spec` that no other field of a struct has taken.
pub(crate) type Unknown = BTreeMap<String, IgnoredAny>;

impl Document {
    /// Parses the `spec`. A missing one is empty: that is the usual L2Advertisement.
    pub(crate) fn spec<T: DeserializeOwned + Default>(&self) -> Result<T, Problem> {
        parse::<Option<T>>("spec", &self.spec).map(Option::unwrap_or_default)
    }
}

/// Returns a field of a JSON object, or null if it is missing.
pub(crate) fn part<'a>(object: &'a Value, name: &str) -> &'a Value {
    object.get(name).unwrap_or(&Value::Null)
}

/// Deserializes the value of a field. An error has the path of the invalid part below it.
pub(crate) fn parse<T: DeserializeOwned>(field: &str, value: &Value) -> Result<T, Problem> {
    serde_path_to_error::deserialize(value).map_err(|error| {
        let field = format!("{field}.{}", error.path()).replace(".[", "[");
        let field = field.trim_end_matches('.').to_owned();
        (field, error.into_inner().to_string())
    })
}

/// A label selector in a `spec`. An unknown field is an error, because a selector with a misspelt
/// one would match every object.
#[derive(Debug, Default, serde::Deserialize)]
#[serde(
    rename_all = "camelCase",
    deny_unknown_fields,
    expecting = "a selector"
)]
pub(crate) struct WrittenSelector {
    match_labels: Option<BTreeMap<String, String>>,
    match_expressions: Option<Vec<meta::LabelSelectorRequirement>>,
}

impl From<WrittenSelector> for meta::LabelSelector {
    fn from(written: WrittenSelector) -> Self {
        Self {
            match_labels: written.match_labels,
            match_expressions: written.match_expressions,
        }
    }
}

impl WrittenSelector {
    /// Checks the selector in this field.
    pub(crate) fn read(self, field: &str) -> Result<LabelSelector, Problem> {
        let read = LabelSelector::read(&self.into());
        read.map_err(|(below, message)| (format!("{field}.{below}"), message))
    }
}

/// Adds a problem for each unknown field below `parent`.
///
/// Fails if one looks like one of `narrowing`, the fields that narrow what an object applies to.
/// The object would apply to everything otherwise.
pub(crate) fn check_unknown(
    parent: &str,
    unknown: &Unknown,
    narrowing: &[&str],
    problems: &mut Vec<Problem>,
) -> Result<(), Problem> {
    for name in unknown.keys() {
        let is_like = |field: &&&str| {
            name.len().abs_diff(field.len()) <= TYPOS
                && strsim::osa_distance(&name.to_lowercase(), &field.to_lowercase()) <= TYPOS
        };
        if let Some(field) = narrowing.iter().find(is_like) {
            return Err((
                format!("{parent}.{name}"),
                format!("is unknown; write {field}"),
            ));
        }
    }
    let message = "is unknown to weft, and has no effect; correct or remove it";
    let problem = |name| (format!("{parent}.{name}"), message.to_owned());
    problems.extend(unknown.keys().map(problem));
    Ok(())
}

/// Most edits by which a misspelt field differs from the right one.
const TYPOS: usize = 2;
