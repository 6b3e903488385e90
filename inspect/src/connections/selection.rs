//! The filter of a query for recorded connections.
//!
//! Must not: change a field, because a command may be older or newer than the replica.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Transport;

/// The lines that a query asks for. The default is all of them, by workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Selection {
    /// At least one end is in this namespace. It is also the namespace of `from` and `to` if they
    /// have none.
    pub namespace: Option<String>,
    /// The sender: `shop/web`, `shop/web-0`, `shop/`, `node/n1`, `nodes`, `outside`, an address or
    /// a network.
    pub from: Option<String>,
    /// The receiver, in the same forms. It may also be a domain name.
    pub to: Option<String>,
    /// At least one end is this one, in the same forms.
    pub around: Option<String>,
    /// True to leave allowed connections out.
    pub is_denied_only: bool,
    /// The last connection is at most this old, in milliseconds.
    pub within_ms: Option<u64>,
    /// The first connection is not later than this, in milliseconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
    /// Further conditions, all of which must hold.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// One of these ports. An empty list selects all, here and in the next three fields.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<u16>,
    /// One of these protocols.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub protocols: Vec<Transport>,
    /// One of these outcomes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outcomes: Vec<Outcome>,
    /// An end is on one of these nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// True to add the requests of connections with HTTP rules.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_requests: bool,
    /// How finely the ends are distinguished.
    pub detail: Detail,
    /// Number of lines from each replica: denied ones first, then the latest. `None`: 100,000.
    pub limit: Option<usize>,
}

/// How finely the ends of lines are distinguished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Detail {
    /// A line for each pair of namespaces and verdict, without ports and rules.
    Namespaces,
    /// A line for each pair of workloads.
    #[default]
    Workloads,
    /// A line for each of the latest pairs of addresses between two workloads. One more line, by
    /// workload, counts the other pairs.
    Pods,
}

/// Selects the lines with an end that has one of some names, or matches one of some selectors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Condition {
    /// True for the sender and for the receiver, if that end counts.
    pub ends: [bool; 2],
    /// Names in the forms of [`Selection::from`].
    pub names: Vec<String>,
    /// Label selectors, as `kubectl --selector` takes them.
    pub selectors: Vec<String>,
    /// The ports of the pods that match these. The replica asks northd for them.
    #[serde(skip)]
    pub selected: Vec<String>,
}

/// What has happened to the connections of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// They were delivered.
    Allowed,
    /// They were denied.
    Denied,
    /// They were delivered, and a staged policy would deny them.
    WouldBeDenied,
}

impl Selection {
    /// Returns the value of [`Coverage::namespaces`](super::Coverage::namespaces) for its answer.
    pub(crate) fn whole_namespaces(&self) -> Option<BTreeSet<String>> {
        let plain = Selection {
            namespace: self.namespace.clone(),
            conditions: self.conditions.clone(),
            has_requests: self.has_requests,
            detail: self.detail,
            limit: self.limit,
            ..Selection::default()
        };
        let namespace = |name: &String| name.strip_suffix('/').map(str::to_owned);
        match (&self.conditions[..], &self.namespace) {
            _ if *self != plain => Some(BTreeSet::new()),
            ([], namespace) => Some([namespace.clone()?].into()),
            ([only], None) if only.ends == [true; 2] => {
                Some(only.names.iter().filter_map(namespace).collect())
            }
            _ => Some(BTreeSet::new()),
        }
    }
}
