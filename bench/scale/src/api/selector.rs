//! Selects the stand-in's objects by namespace, fields and labels.

use serde_json::Value;

use super::store::Stored;

pub(super) struct Selector {
    /// Start of the keys of all selected objects: `NAMESPACE/`, or empty.
    pub(super) prefix: String,
    terms: Vec<Term>,
}

struct Term {
    /// JSON pointer to the compared value.
    pointer: String,
    /// An absent field equals the empty text. `None` matches any value that exists.
    value: Option<String>,
    is_negated: bool,
}

impl Selector {
    /// Parses `fieldSelector` and `labelSelector`. Returns `None` if they compare with sets.
    pub(super) fn parse(namespace: &str, fields: &str, labels: &str) -> Option<Selector> {
        if labels.contains('(') {
            return None;
        }
        let field = |key: &str| format!("/{}", key.replace('.', "/"));
        let label = |key: &str| format!("/metadata/labels/{}", key.replace('/', "~1"));
        let terms = Term::parse_all(fields, field).chain(Term::parse_all(labels, label));
        Some(Selector {
            prefix: match namespace {
                "" => String::new(),
                name => format!("{name}/"),
            },
            terms: terms.collect(),
        })
    }

    pub(super) fn matches(&self, object: &Stored) -> bool {
        object.key.starts_with(&self.prefix) && self.terms.iter().all(|term| term.holds(object))
    }
}

impl Term {
    fn parse_all(text: &str, pointer: impl Fn(&str) -> String) -> impl Iterator<Item = Term> {
        text.split_terminator(',').map(move |term| {
            let (key, value) = match term.split_once('=') {
                Some((key, value)) => (key, Some(value.trim_start_matches('=').to_owned())),
                None => (term, None),
            };
            Term {
                pointer: pointer(key.trim_matches('!')),
                value,
                is_negated: key.contains('!'),
            }
        })
    }

    fn holds(&self, object: &Stored) -> bool {
        let parsed: Value;
        let found = match self.pointer.as_str() {
            "/metadata/name" => object.key.split_once('/').map(|(_, name)| name),
            "/spec/nodeName" => object.node.as_deref(),
            "/status/phase" => object.phase.as_deref(),
            pointer => {
                parsed = object.parse();
                parsed.pointer(pointer).and_then(Value::as_str)
            }
        };
        let is_equal = match &self.value {
            Some(value) => value == found.unwrap_or_default(),
            None => found.is_some(),
        };
        is_equal != self.is_negated
    }
}
