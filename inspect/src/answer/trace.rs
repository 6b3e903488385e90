//! `weft trace`: the verdict about a packet, from its paths and the state of the nodes on them.
//!
//! A *path* is one way that the packet may take, such as that to one endpoint of a Service. If the
//! flows drop the packet, that is a problem in any state of the nodes. If they deliver it, that
//! counts only if no node on the path is *in doubt*, which means that it may lack these flows. A
//! path is *open* if its end depends on something that the flows do not show, such as a learned
//! MAC.
//!
//! Must not: say "delivered" about a path through a node that is in doubt.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::json;

use super::nodes::State;
use super::{Answer, Exit, warnings};
use crate::document::{Block, Finding, Layout, Level};
use crate::facts::{Facts, PathFacts, TraceFacts};
use crate::legacy::snapshot as for_scripts;
use crate::query::Trace;
use crate::words::list;
use crate::{crossings, holders};

pub(super) fn answer(traced: &TraceFacts, snapshot: &Facts) -> Answer {
    let mut evaluated = Vec::from_iter(
        traced
            .paths
            .iter()
            .map(|path| (path_finding(path, snapshot), path)),
    );
    evaluated.sort_by_key(|(finding, _)| finding.level);
    let (bad, good) = evaluated.split_at(evaluated.partition_point(|it| it.0.level != Level::Fine));
    let receivers = list(BTreeSet::from_iter(
        good.iter().filter_map(|it| receiver_of(it.1)),
    ));
    let mut findings = Vec::from_iter(bad.iter().map(|(finding, _)| finding.clone()));
    findings.dedup_by(|one, other| one.summary == other.summary);
    findings.truncate(SHOWN);
    match (bad.first(), good) {
        (_, []) => {}
        (None, [(only, _)]) => findings.push(only.clone()),
        (None, _) => {
            let summary = format!("Delivered on all {} paths: to {receivers}.", good.len());
            let notes = BTreeSet::from_iter(good.iter().flat_map(|it| &it.0.details));
            findings.push(Finding::fine(summary).with(notes));
        }
        (Some((worst, _)), _) => {
            let summary = format!(
                "Only {} of {} paths can be relied on: to {receivers}.",
                good.len(),
                evaluated.len()
            );
            findings.insert(0, Finding::new(worst.level, summary));
        }
    }
    if let Some(first) = findings.first_mut() {
        first
            .details
            .extend(traced.notes.iter().take(SHOWN).cloned());
    }
    let paths = Vec::from_iter(traced.paths.iter().cloned().map(for_scripts::Path::of));
    let mut facts = json!({ "packet": traced.packet, "paths": paths, "listing": traced.listing });
    let remedy = snapshot.network.remedy.as_ref();
    if let Some((facts, policy)) = facts.as_object_mut().zip(remedy) {
        facts.insert("policy".to_owned(), json!(policy));
    }
    let mut answer = Answer::of(findings, facts);
    if let Some((_, path)) = evaluated.first() {
        let mut fields = vec![
            (
                if evaluated.len() == 1 {
                    "path"
                } else {
                    "one path"
                },
                Vec::from_iter(path.hops.iter().map(ToString::to_string)).join(" → "),
            ),
            ("rules", path.rules.join("; ")),
            ("nodes", nodes_of(path, snapshot)),
        ];
        let encryption = snapshot
            .network
            .encryption
            .iter()
            .filter(|_| path.is_tunnelled());
        fields.extend(encryption.map(|it| ("tunnel", it.between(&path.nodes).to_owned())));
        answer.blocks.push(Block::Fields(fields));
    }
    if let Some(policy) = remedy {
        let text = format!("\n# The smallest policy that lifts this denial:\n{policy}\n");
        answer.blocks.push(Block::Listing(text));
    }
    answer.blocks.extend(warnings(snapshot).map(Block::Finding));
    answer
}

/// Ends the answer with the result for scripts. With a listing, the answer becomes a comment before
/// it.
pub(super) fn finish(answer: &mut Answer, request: &Trace, traced: &TraceFacts) {
    if !request.forms.is_empty() {
        let findings = json!(answer.findings());
        if let Some(facts) = answer.facts.as_object_mut() {
            facts.insert("findings".to_owned(), findings);
        }
        let verdict = answer.text(Layout::default());
        let lines = traced.packet.lines().chain(verdict.lines());
        answer.blocks = lines
            .map(|line| Block::Listing(format!("# {line}")))
            .collect();
        answer.blocks.push(Block::Listing(traced.listing.clone()));
        return;
    }
    let paths = traced
        .paths
        .iter()
        .filter(|path| !path.is_open && path.is_delivered == (answer.exit == Exit::Fine));
    let results = BTreeSet::from_iter(paths.map(|path| path.result.clone()));
    answer
        .blocks
        .extend(results.into_iter().map(Block::ForScripts));
}

/// The verdict about one path.
pub(crate) fn path_finding(path: &PathFacts, snapshot: &Facts) -> Finding {
    if path.is_open {
        return Finding::unknown(&path.end).with(&path.notes);
    }
    if !path.is_delivered {
        let reason = path
            .empty_service
            .as_ref()
            .and_then(|it| snapshot.empty_services.get(it)?.as_ref());
        return Finding::problem(&path.end).with(reason).with(&path.notes);
    }
    let mut nodes = path
        .nodes
        .iter()
        .filter_map(|name| snapshot.nodes.get_key_value(name));
    let encryption = snapshot.network.encryption.as_ref();
    let is_encrypted = encryption.is_some_and(|it| !it.is_plain && path.is_tunnelled());
    let doubtful = nodes.find(|(name, node)| {
        node.is_in_doubt()
            || is_encrypted && node.cannot_encrypt()
            || node.host_trouble.is_some() && path.hosts.contains(name)
            || node.state() == State::Elsewhere && !snapshot.gaps.is_empty()
    });
    let Some((name, node)) = doubtful else {
        return unseen(path, snapshot).unwrap_or_else(|| arrival(path, snapshot));
    };
    let receiver = receiver_of(path).unwrap_or_default();
    Finding::unknown(format!("Not known: {name} {}.", node.predicate()))
        .with([format!(
            "With its flows in place, the packet would reach {receiver}."
        )])
        .with(node.details())
}

/// The verdict about a path that the flows deliver, if a step outside the switches is in doubt.
fn unseen(path: &PathFacts, snapshot: &Facts) -> Option<Finding> {
    let unknown =
        |what: String| Finding::unknown(format!("Not known: whether {what}.")).with([&path.end]);
    let sessions = &snapshot.network.sessions;
    let lacks_route = |address: &IpAddr| {
        !snapshot.is_offline && sessions.iter().all(|it| !it.routed.contains(address))
    };
    let entrance = snapshot.trace.as_ref().map(|it| &it.entrance);
    if entrance.is_some_and(|it| it.is_unannounced || it.routed.iter().any(lacks_route)) {
        return Some(unknown("the packet reaches a node".to_owned()));
    }
    let mut announced = entrance.into_iter().flat_map(|it| &it.announced);
    if let Some(address) = announced.find(|it| snapshot.network.duplicates.contains(it)) {
        let doubt = format!("the packet reaches a node, because another machine has {address} too");
        return Some(unknown(doubt).with([super::edge::DUPLICATE]));
    }
    let mut sources = snapshot.network.routed_sources.iter();
    let unrouted = sources.find(|it| lacks_route(it));
    crossings::doubt(path, snapshot).or(unrouted.map(|source| {
        unknown(format!("replies to {source} reach a node")).with([holders::NO_ROUTE])
    }))
}

/// The verdict about a path that delivers, with the answer to `--send`.
fn arrival(path: &PathFacts, snapshot: &Facts) -> Finding {
    let delivered = Finding::fine(&path.end).with(&path.notes);
    let (Some(socket), Some(receiver), Some(node)) =
        (&path.socket, receiver_of(path), path.nodes.last())
    else {
        return delivered;
    };
    let unknown =
        |reason: &str| Finding::unknown(format!("Not known: {reason}.")).with([&path.end]);
    match snapshot.exam.listening.get(socket) {
        Some(true) => delivered.with([format!("A program listens on {socket}.")]),
        Some(false) => Finding::problem(format!("Refused by {receiver}: no program listens on {socket}."))
            .with(["The network delivers the packet. Check the port, and that the program does not listen on localhost alone."]),
        None if snapshot.is_offline => unknown("--send needs a controller"),
        None if snapshot.exam.covers(node) => unknown(&format!("{receiver} has not answered a probe of {socket}"))
            .with(["A firewall in the pod may drop it, or the program accepts no more connections."]),
        None => unknown(&super::exam::excuse(snapshot, node)),
    }
}

fn receiver_of(path: &PathFacts) -> Option<String> {
    path.hops.last().map(ToString::to_string)
}

fn nodes_of(path: &PathFacts, snapshot: &Facts) -> String {
    if snapshot.is_offline {
        return "not checked: no controller was asked".to_owned();
    }
    let nodes = path
        .nodes
        .iter()
        .filter_map(|name| snapshot.nodes.get_key_value(name));
    list(nodes.map(|(name, node)| format!("{name} {}", node.predicate())))
}

/// Number of different failures that are shown.
const SHOWN: usize = 5;
