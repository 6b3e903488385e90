//! Answers a [`Selection`], the query of `weft connections`, from the lines of this replica.
//!
//! A *line* has the recorded connections with one sender, receiver, protocol, port and verdict. Its
//! *pairs* count some of them by address. A node is *read* to get its switch's latest counts.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use rustc_hash::FxHashMap;
use weft_compiler::NodeName;

use super::Record;
use super::lines::{Key, LINES, Line, Pair, Side};
use super::rules::example;
use super::selection::{Extent, Filter, Wanted};
use crate::connections::{Connection, Connections, Detail, End, EndKind, Selection, Verdict};
use crate::directory::Directory;
use crate::directory::names::near;
use crate::query::Name;
use crate::shared::Failure;

impl Record {
    pub(crate) fn list(
        &self,
        selection: &Selection,
        directory: &Directory,
        now_ms: u64,
    ) -> Connections {
        let filter = Filter::new(selection, &self.peers, now_ms);
        let mut lines = Vec::from_iter(self.lines.iter().filter(|it| filter.takes(it.0, it.1)));
        let mut all = Connections {
            coverage: self.coverage(now_ms),
            ..Connections::default()
        };
        let hiding = self.lines.iter().filter(|it| filter.may_hide(it.0, it.1));
        all.coverage.folded = hiding.count() as u64;
        all.coverage.namespaces = selection.whole_namespaces();
        if selection.detail == Detail::Namespaces {
            all.connections = by_namespace(&lines);
            return all;
        }
        let unjudged = self
            .lines
            .iter()
            .filter(|it| self.is_unjudged(it.0, it.1, directory));
        all.coverage.unjudged = unjudged.filter(|it| filter.may_take(it.0, it.1)).count() as u64;
        let older = all.coverage.since_ms.map(|it| self.peers.running_since(it));
        let is_selected = |it: &&End| (selection.namespace.iter()).all(|own| *own == it.namespace);
        let older = BTreeSet::from_iter(older.into_iter().flatten().filter(is_selected));
        all.coverage.older = older.iter().map(ToString::to_string).collect();
        let staged = older
            .iter()
            .filter(|it| directory.staged.concerns(&it.namespace));
        all.coverage.older_staged = staged.map(ToString::to_string).collect();
        let limit = selection.limit.unwrap_or(LINES).min(LINES);
        lines.sort_unstable_by_key(|(key, line)| Reverse((key.verdict, line.last_ms)));
        for (key, line) in lines {
            if all.connections.len() >= limit {
                all.coverage.omitted += 1;
                continue;
            }
            let is_traceable = all.connections.len() < TRACEABLE;
            let arguments = |pairs: &[&Pair]| {
                let pairs = is_traceable.then(|| pairs.iter().copied())?;
                example(key, pairs, &self.peers, directory)?.arguments(directory)
            };
            let pairs = Vec::from_iter(filter.pairs(key, line));
            let mut whole = Connection {
                trace: arguments(&pairs),
                ..connection(key, line)
            };
            let is_whole = filter.extent(key, line) == Extent::Whole;
            if selection.detail == Detail::Pods {
                all.connections.extend(pairs.iter().map(|pair| Connection {
                    from: member(&whole.from, &pair.from),
                    to: member(&whole.to, &pair.to),
                    count: pair.count,
                    last_ms: pair.last_ms,
                    trace: arguments(&[*pair]),
                    ..whole.clone()
                }));
                whole.count = line.unlisted();
                all.connections
                    .extend((is_whole && (whole.count > 0 || pairs.is_empty())).then_some(whole));
                continue;
            }
            if !is_whole {
                whole.count = pairs.iter().map(|it| it.count).fold(0, u64::saturating_add);
                whole.last_ms = pairs.iter().map(|it| it.last_ms).fold(0, u64::max);
            }
            all.connections.push(whole);
        }
        let balanced = self.lines.iter();
        let balanced = balanced.filter(|it| filter.takes_services(it.0, it.1));
        all.balanced = balanced.map(services).take(limit).collect();
        match selection.has_requests {
            true => all.requests = self.requests.list(Some(&filter)),
            false => all.coverage.lost_requests = 0,
        }
        all
    }

    /// Returns the nodes to read for an answer, and the number of those that are left unread.
    pub(crate) fn nodes_to_read(&self, selection: &Selection) -> (Vec<NodeName>, usize) {
        let mut nodes = BTreeSet::from_iter(self.sessions.keys());
        if nodes.len() > READ {
            // A line may look old only because its node was not read.
            let filter = Filter::new(selection, &self.peers, 0);
            let lines = self.lines.iter().filter(|it| filter.may_take(it.0, it.1));
            let lines = Vec::from_iter(lines.take(READ * 100));
            if lines.len() < READ * 100 && lines.iter().all(|it| it.1.unlisted_on_switches() == 0) {
                let pairs = lines.iter().flat_map(|it| filter.pairs(it.0, it.1));
                nodes = &nodes & &pairs.map(|it| &it.node).collect();
            }
        }
        match nodes.len() {
            ..=READ => (nodes.into_iter().cloned().collect(), 0),
            unread => (Vec::new(), unread),
        }
    }

    /// Returns the failure for a node, namespace, workload or pod of a selection that is unknown.
    pub(crate) fn unknown(&self, selection: &Selection, directory: &Directory) -> Option<Failure> {
        let is_node = |it: &&String| directory.node_addresses.contains_key(*it);
        if let Some(node) = selection.nodes.iter().find(|it| !is_node(it)) {
            return Some(Failure {
                nearest: near(node, directory.node_addresses.keys().map(String::as_str)),
                ..format!("No node is named {node}.").into()
            });
        }
        let filter = Filter::new(selection, &self.peers, 0);
        filter.names().find_map(|it| match it {
            Wanted::Namespace(namespace) => directory.missing_switch(namespace),
            Wanted::Network(it) if it.prefix_len() == it.max_prefix_len() => {
                let address = it.addr();
                let name = self.services.with_address(address)?;
                // A node or a port may have the same address.
                let has_lines = self.lines.iter().any(|it| filter.may_take(it.0, it.1));
                (!has_lines).then(|| {
                    format!("{address} belongs to the Service {name}; name the workload behind it.")
                        .into()
                })
            }
            // A text with a dot may be a domain name.
            Wanted::Named { text, .. } if text.contains('.') && !text.contains('/') => None,
            Wanted::Named {
                namespace,
                name,
                text,
            } => {
                let wanted = format!("{namespace}/{name}");
                let known = Vec::from_iter(self.peers.groups().map(ToString::to_string));
                let is_port = directory.port_named(&Name::new(text, namespace)).is_some();
                (!is_port && !known.contains(&wanted)).then(|| Failure {
                    nearest: near(&wanted, known.iter().map(String::as_str)),
                    ..format!("No workload or pod is named {wanted}.").into()
                })
            }
            _ => None,
        })
    }
}

/// Returns a line with only the ends, the port and the Services.
pub(super) fn services((key, line): (&Key, &Line)) -> Connection {
    Connection {
        services: line.services.iter().map(ToString::to_string).collect(),
        last_ms: line.balanced_ms,
        is_ongoing: false,
        ..connection(key, &Line::default())
    }
}

pub(super) fn connection(key: &Key, line: &Line) -> Connection {
    Connection {
        from: End::clone(&key.from),
        to: End {
            domains: line.domains.iter().map(ToString::to_string).collect(),
            ..End::clone(&key.to)
        },
        protocol: key.protocol,
        port: key.port,
        verdict: key.verdict,
        count: line.count,
        first_ms: line.first_ms.unwrap_or(0),
        last_ms: line.last_ms,
        rules: line.rules.clone(),
        verdict_now: line.verdict_now,
        is_ongoing: !line.has_opened,
        would_deny: line.would_deny.as_deref().cloned(),
        ..Connection::default()
    }
}

fn member(group: &End, side: &Side) -> End {
    End {
        member: side.peer.iter().map(|it| it.member()).collect(),
        address: side.address.or(group.address),
        ..group.clone()
    }
}

fn by_namespace(lines: &[(&Key, &Line)]) -> Vec<Connection> {
    let mut sums = FxHashMap::<([(EndKind, &str); 2], Verdict), Connection>::default();
    for (key, line) in lines {
        let ends = [&key.from, &key.to].map(|it| (it.kind, it.namespace.as_str()));
        let first_ms = line.first_ms.unwrap_or(0);
        let sum = sums.entry((ends, key.verdict)).or_insert_with(|| {
            let [from, to] = ends.map(|(kind, namespace)| End::all(kind, namespace));
            Connection {
                from,
                to,
                verdict: key.verdict,
                first_ms,
                ..Connection::default()
            }
        });
        sum.count = sum.count.saturating_add(line.count);
        sum.first_ms = sum.first_ms.min(first_ms);
        sum.last_ms = sum.last_ms.max(line.last_ms);
        if sum.would_deny.is_none() {
            sum.would_deny = line.would_deny.as_deref().cloned();
        }
    }
    sums.into_values().collect()
}

/// Number of switches that are read for one answer.
const READ: usize = 50;
/// Number of lines that get the arguments of a trace.
const TRACEABLE: usize = 5_000;
