//! `weft suggest --http`: the HTTP rules for the connections from pods to a workload.
//!
//! The proxy records requests only while a rule sends them to it. So a port without recorded
//! requests gets the entry `{}`, which allows and records all. A later run replaces it with the
//! methods and paths that have had a status below 400.
//!
//! Must not: guess that a port speaks HTTP without a sign of it. The proxy refuses all else.

use std::collections::{BTreeMap, BTreeSet};

use weft_inspect::internal::connections::{Connection, Connections, Requested, RequestedKey, Rule};
use weft_inspect::internal::{duration, list};
use weft_requests::internal::{Entry, Recorded, Replay, Share, is_folded, path_pattern};

use crate::cluster::Group;
use crate::recorded::name;

/// The recorded requests, and the ports that get HTTP rules.
pub(super) struct Http<'a> {
    requested: BTreeMap<RequestedKey, &'a Requested>,
    /// The ports that the user has named. If there are none, the pods' ports are guessed.
    named: &'a [u16],
    now_ms: u64,
}

impl<'a> Http<'a> {
    pub(super) fn new(record: &'a Connections, named: &'a [u16]) -> Self {
        Http {
            requested: record.requests.iter().map(|it| (it.key(), it)).collect(),
            named,
            now_ms: record.coverage.now_ms,
        }
    }

    /// Returns the entries for a line from pods to a workload. `None` if it gets a plain rule.
    ///
    /// # Errors
    /// The reason why it gets no rule.
    pub(super) fn entries(
        &self,
        line: &Connection,
        receiver: &Group,
        notes: &mut BTreeSet<String>,
    ) -> Result<Option<Vec<Entry>>, &'static str> {
        let Some(key @ (.., port)) = line.requested_key() else {
            return Ok(None);
        };
        let client = name(&line.from);
        let Some(requested) = self.requested.get(&key) else {
            let has_rule = |it: &Rule| {
                it.direction == "ingress"
                    && it
                        .acl
                        .split(':')
                        .nth(3)
                        .is_some_and(|it| it.starts_with("http"))
            };
            if line.rules.iter().any(has_rule) {
                notes.insert(format!(
                    "Port {port} has HTTP rules for {client}, but the record has no request. The entry {{}} allows all."
                ));
                return Ok(Some(vec![Entry::default()]));
            }
            let is_http = match self.named {
                [] => looks_like_http(receiver, port),
                named => named.contains(&port),
            };
            notes.insert(match is_http {
                true => format!("The entry {{}} on port {port} only records, and breaks TLS. Run this command again after the usual requests."),
                false => format!("Port {port} gets no HTTP rule. If it speaks HTTP without TLS, add it to --http=PORTS."),
            });
            return Ok(is_http.then(|| vec![Entry::default()]));
        };
        let lines = requested.lines();
        let (succeeded, others): (Vec<_>, Vec<_>) = lines.iter().partition(|it| it.has_succeeded());
        let entries = entries_of(&succeeded);
        if entries.is_empty() {
            return Err("the record lists no request that has succeeded");
        }
        if succeeded.iter().any(|it| it.is_overflow()) {
            notes.insert(format!(
                "The record lacks some paths of {client} on port {port}; add their entries."
            ));
        }
        let wide = succeeded.iter().filter(|it| is_folded(&it.path));
        let wide = BTreeSet::from_iter(wide.filter(|it| !it.is_overflow()).map(|it| &it.path));
        notes.extend((!wide.is_empty()).then(|| {
            let wide = list(wide);
            format!("Too many paths from {client}: the entries for {wide} allow any name there; narrow them.")
        }));
        let replays = Vec::from_iter(entries.iter().map(Replay::new));
        let is_allowed = |line| replays.iter().any(|it| it.share(line) != Share::None);
        let failed = others.iter().filter(|it| !it.is_denied && !is_allowed(it));
        let failed = BTreeSet::from_iter(failed.map(|it| format!("{} {}", it.method, it.path)));
        notes.extend((!failed.is_empty()).then(|| {
            let failed = list(failed);
            format!("Not allowed: {failed} from {client}, because they have only failed.")
        }));
        let length = duration(self.now_ms.saturating_sub(requested.first_ms));
        notes.insert(format!(
            "Requests from {client} to port {port} were recorded for {length}."
        ));
        Ok(Some(entries))
    }
}

/// Returns an entry for each path.
fn entries_of(lines: &[&Recorded]) -> Vec<Entry> {
    let mut methods = BTreeMap::<_, BTreeSet<_>>::new();
    for line in lines.iter().filter(|it| !it.is_overflow()) {
        let own = methods.entry(path_pattern(&line.path)).or_default();
        own.insert(line.method.as_str());
    }
    let entries = methods.into_iter().map(|(path, methods)| Entry {
        method: Vec::from_iter(methods).join("|"),
        path,
        ..Entry::default()
    });
    entries.collect()
}

/// Returns whether a port has a name such as `http-metrics`, or no name and a usual number.
fn looks_like_http(group: &Group, number: u16) -> bool {
    let ports = group.examples().flat_map(|it| &it.ports);
    let names = ports.filter(|it| it.number == number);
    let words = Vec::from_iter(names.flat_map(|it| &it.name).flat_map(|it| it.split('-')));
    let has = |wanted: &[&str]| words.iter().any(|it| wanted.contains(it));
    !has(&["https", "tls", "ssl", "wss"])
        && (has(&["http", "http2", "h2c", "grpc", "ws"]) || [80, 8080].contains(&number))
}
