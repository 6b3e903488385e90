//! The state of a node, and `weft nodes`.
//!
//! Must not: show old figures of an unreachable node without their age.

use std::collections::BTreeMap;

use serde_json::json;

use super::{Answer, Exit};
use crate::document::{Block, Finding, Level};
use crate::facts::{Facts, Fault, NodeFacts, Trouble};
use crate::legacy::snapshot as for_scripts;
use crate::words::{count, duration};

/// The most serious fact about a node, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Unreachable,
    /// The controller has not come to it yet.
    Pending,
    Refusing,
    /// It has not acknowledged a change for more than `BEHIND_MS`.
    Behind,
    /// Its *host*, the node's own network stack, does not answer.
    NoHost,
    Misconfigured,
    /// The replica that keeps it, and so programs its switch, was not asked or has not answered.
    /// Its database answers.
    Elsewhere,
    Fine,
}

impl NodeFacts {
    pub(super) fn state(&self) -> State {
        match self {
            _ if self.trouble == Some(Trouble::Pending) => State::Pending,
            _ if self.trouble.is_some() => State::Unreachable,
            _ if self.flows_refused > 0 || !self.refused.is_empty() => State::Refusing,
            _ if self.behind_ms > Some(BEHIND_MS) => State::Behind,
            _ if self.host_trouble.is_some() => State::NoHost,
            _ if !self.faults.is_empty() => State::Misconfigured,
            _ if !self.is_kept => State::Elsewhere,
            _ => State::Fine,
        }
    }

    /// Returns whether the node answers, or only waits for the controller.
    pub(crate) fn is_connected(&self) -> bool {
        self.state() != State::Unreachable
    }

    /// Returns whether the node may treat packets differently than the compiled flows do.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.state() <= State::Behind
    }

    /// The state, as the end of a sentence that starts with the node.
    pub(crate) fn predicate(&self) -> String {
        match self.state() {
            State::Unreachable => format!("has been unreachable for {}", duration(self.state_ms)),
            State::Pending => "waits for the controller".to_owned(),
            State::Refusing => format!("refuses {}", count(self.flows_refused.max(1), "flow")),
            State::Behind => format!("is {} behind", duration(self.behind_ms.unwrap_or(0))),
            State::NoHost => "has a host that does not answer".to_owned(),
            State::Misconfigured
                if !self
                    .faults
                    .iter()
                    .any(|it| matches!(it, Fault::Database(_))) =>
            {
                "has a problem on its host".to_owned()
            }
            State::Misconfigured => "has a problem in its Open vSwitch".to_owned(),
            State::Elsewhere => "is kept by another replica".to_owned(),
            State::Fine => "works".to_owned(),
        }
    }

    /// The state in a few words.
    pub(crate) fn summary(&self) -> String {
        let state = match self.state() {
            State::Unreachable => &format!("unreachable for {}", duration(self.state_ms)),
            State::Pending => "waiting",
            State::Refusing => "refuses flows",
            State::Behind => "behind",
            State::NoHost => "host fails",
            State::Misconfigured => "misconfigured",
            State::Elsewhere => "another replica's",
            State::Fine => "ok",
        };
        state.to_owned()
    }

    pub(crate) fn level(&self) -> Level {
        match self.state() {
            State::Fine => Level::Fine,
            State::Elsewhere => Level::Unknown,
            _ => Level::Problem,
        }
    }

    /// Sentences with the reason for its state, and the remedy.
    pub(crate) fn details(&self) -> Vec<String> {
        let mut details = Vec::from_iter(self.trouble.iter().map(Trouble::to_string));
        details.extend(
            self.refused
                .iter()
                .take(3)
                .map(|it| format!("Refused: {it}")),
        );
        details.extend(
            self.host_trouble
                .iter()
                .map(|it| format!("Its host: {it}.")),
        );
        details.extend(self.faults.iter().map(Fault::sentence));
        let remedy = match self.state() {
            State::Unreachable => "Check the node and its Open vSwitch.",
            State::Pending => "If this lasts, check the load of the controller and its log.",
            State::Behind => "Check the load of its ovs-vswitchd.",
            State::NoHost => "weft-cni setup restores it. In Kubernetes, weft runs that by itself.",
            State::Refusing | State::Misconfigured | State::Elsewhere | State::Fine => {
                return details;
            }
        };
        details.push(remedy.to_owned());
        details
    }
}

pub(super) fn answer(snapshot: &Facts) -> Answer {
    let nodes = worst_first(snapshot);
    let exit = nodes
        .first()
        .map_or(Exit::Fine, |worst| worst.1.level().into());
    let headings = &["node", "state", "pods", "flows", "behind", "drops/min"];
    let rows = nodes
        .into_iter()
        .map(|(name, node)| row(name, node))
        .collect();
    let views = snapshot.nodes.iter();
    let views = views.map(|(name, it)| (name, for_scripts::Node::of(it.clone())));
    Answer {
        exit,
        blocks: vec![Block::Table(headings, rows)],
        facts: json!({ "nodes": BTreeMap::from_iter(views) }),
    }
}

fn worst_first(snapshot: &Facts) -> Vec<(&String, &NodeFacts)> {
    let mut nodes = Vec::from_iter(&snapshot.nodes);
    nodes.sort_by_key(|(_, node)| node.state());
    nodes
}

fn row(name: &str, node: &NodeFacts) -> Vec<String> {
    let known = |text: Option<String>| {
        text.filter(|_| node.is_kept)
            .unwrap_or_else(|| "?".to_owned())
    };
    vec![
        name.to_owned(),
        node.summary(),
        node.pods.to_string(),
        known(Some(format!(
            "{}/{}",
            node.flows_installed, node.flows_desired
        ))),
        known(Some(
            node.behind_ms.map_or_else(|| "–".to_owned(), duration),
        )),
        known(node.drops_per_minute.map(|drops| drops.to_string())),
    ]
}

/// A finding for each node with a problem, the worst first.
pub(super) fn problems(snapshot: &Facts) -> Vec<Finding> {
    let nodes = worst_first(snapshot).into_iter();
    let nodes = nodes.filter(|it| it.1.state() < State::Elsewhere);
    let findings = nodes.map(|(name, node)| {
        let summary = format!(
            "Node {name} {}; it has {}.",
            node.predicate(),
            count(node.pods, "pod")
        );
        Finding::problem(summary)
            .with(node.details())
            .with(last_heard(snapshot, name))
    });
    findings.collect()
}

/// The first of these problems, and the number of the others.
pub(super) fn folded(mut problems: Vec<Finding>) -> Vec<Finding> {
    if let more @ 1.. = problems.len().saturating_sub(SHOWN) {
        problems.truncate(SHOWN);
        let summary = format!("{}: weft nodes lists them.", count(more, "more node"));
        problems.push(Finding::problem(summary));
    }
    problems
}

/// For an unreachable node: a sentence about its last packet to a neighbour. It may forward without
/// the controller.
pub(crate) fn last_heard(snapshot: &Facts, name: &str) -> Option<String> {
    let node = snapshot.nodes.get(name).filter(|it| it.trouble.is_some())?;
    let traffic = snapshot.exam.traffic.iter().filter(|it| it.from == name);
    let last = traffic.min_by_key(|it| it.idle_ms)?;
    let (to, idle) = (&last.to, duration(last.idle_ms));
    Some(
        match last.idle_ms.saturating_add(COUNTED_MS) < node.state_ms {
            true => format!("It has forwarded since: {to} received a packet from it {idle} ago."),
            false => format!("Its last packet to a neighbour ({to}) was {idle} ago."),
        },
    )
}

const SHOWN: usize = 10;
/// Delay with which a switch counts packets.
const COUNTED_MS: u64 = 2_000;
/// Time that a node may take for a change.
const BEHIND_MS: u64 = 5_000;
