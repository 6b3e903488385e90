//! The model's part for HTTP rules: which requests pass on a connection.
//!
//! An *entry* is an element of `rules.http`. A request passes if it matches all fields of one
//! entry. Paths must have their normal form, and patterns may use only `|`, `.` and `*`.

use serde_json::{Value, json};

use super::list;

/// The effect of one end's policies on a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Its packets are dropped.
    Denied,
    /// It passes without a proxy.
    Allowed,
    /// It passes a proxy, which has the entries of all rules that match it.
    Filtered(Vec<Value>),
}

/// An HTTP request without a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Request {
    /// Its method.
    pub method: &'static str,
    /// Its path, with the query.
    pub target: &'static str,
    /// Its header `Host`.
    pub host: &'static str,
    /// Names and values of its other headers.
    pub headers: &'static [(&'static str, &'static str)],
}

impl Verdict {
    /// Returns whether a request passes.
    #[must_use]
    pub fn allows(&self, request: &Request) -> bool {
        match self {
            Verdict::Denied => false,
            Verdict::Allowed => true,
            Verdict::Filtered(entries) => entries.iter().any(|it| request.matches(it)),
        }
    }

    pub(super) fn plain(is_allowed: bool) -> Verdict {
        match is_allowed {
            true => Verdict::Allowed,
            false => Verdict::Denied,
        }
    }

    /// Returns the verdict if a rule without entries allows the connection too. Only the entry
    /// `{}` keeps the proxy then.
    pub(super) fn lifted(self) -> Verdict {
        match self {
            Verdict::Filtered(entries) if !entries.contains(&json!({})) => Verdict::Allowed,
            other => other,
        }
    }
}

impl Request {
    fn matches(&self, entry: &Value) -> bool {
        let fields = [
            ("method", self.method),
            ("path", self.target),
            ("host", self.host),
        ];
        let has_fields = fields.into_iter().all(|(field, text)| {
            entry[field].as_str().is_none_or(|pattern| {
                let mut choices = pattern.split('|');
                choices.any(|it| is_match(it.as_bytes(), text.as_bytes()))
            })
        });
        let lines = list(&entry["headers"]).iter().filter_map(Value::as_str);
        let lines = lines.map(|line| match line.split_once(": ") {
            Some((name, value)) => (name, Some(value)),
            None => (line, None),
        });
        let objects = list(&entry["headerMatches"]).iter();
        let objects = objects.filter_map(|it| Some((it["name"].as_str()?, it["value"].as_str())));
        has_fields
            && lines.chain(objects).all(|(name, value)| {
                let mut own = self.headers.iter();
                own.any(|it| it.0.eq_ignore_ascii_case(name) && value.is_none_or(|v| v == it.1))
            })
    }
}

/// Returns whether a pattern without `|` matches the whole text.
fn is_match(pattern: &[u8], text: &[u8]) -> bool {
    let after = |wanted: u8| {
        let (first, rest) = text.split_first()?;
        [b'.', *first].contains(&wanted).then_some(rest)
    };
    match pattern {
        [] => text.is_empty(),
        [repeated, b'*', rest @ ..] => {
            is_match(rest, text) || after(*repeated).is_some_and(|it| is_match(pattern, it))
        }
        [single, rest @ ..] => after(*single).is_some_and(|it| is_match(rest, it)),
    }
}
