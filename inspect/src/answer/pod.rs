//! `weft pod`: whether a pod is connected, and its place in the network.
//!
//! A pod is *attached* if an interface on a node has its port. A node is *in doubt* if it may lack
//! the compiled flows: it is unreachable, not read yet, refuses flows, or is behind.
//!
//! Must not: call a pod connected while its node is in doubt.

use serde_json::json;

use super::{Answer, covered, warnings};
use crate::document::{Block, Finding};
use crate::facts::Facts;
use crate::legacy::snapshot as for_scripts;
use crate::shared::Pod;
use crate::words::{duration, list};

pub(super) fn answer(pod: &Pod, snapshot: &Facts, now_ms: u64) -> Answer {
    let (name, on) = (&pod.name, pod.node.as_deref().unwrap_or("any node"));
    let node = snapshot.nodes.get(on);
    let is_beside = snapshot.network.is_beside();
    let verdict = match node.filter(|node| node.is_in_doubt()) {
        _ if snapshot.is_offline => Finding::unknown(format!(
            "{name} may be attached on {on}; no controller was asked."
        )),
        Some(node) => Finding::unknown(format!("{name} is on {on}, which {}.", node.predicate()))
            .with(node.details()),
        None if snapshot.network.whereabouts.is_some() => {
            Finding::unknown(format!("{name} has no node of its own."))
                .with(&snapshot.network.whereabouts)
        }
        None if pod.ofport.is_none() && !pod.refused_claims.is_empty() => {
            Finding::problem(format!("{name} is not attached.")).with(&pod.refused_claims)
        }
        None if pod.ofport.is_none() && is_beside => {
            let summary = format!("{name} is not covered, so no policy applies there.");
            Finding::problem(summary).with([covered::REMEDY])
        }
        None if is_beside => {
            Finding::fine(format!("{name} is covered on {on}.")).with([covered::OTHER_NETWORK])
        }
        None if pod.ofport.is_none() => {
            Finding::problem(format!("{name} is not attached.")).with([format!(
                "No interface on {on} has its port. If it is a pod, its Events have the reason."
            )])
        }
        None => Finding::fine(format!("{name} is connected on {on}.")),
    };
    let serves = pod
        .serves
        .iter()
        .map(|(service, endpoints)| match endpoints {
            1 => format!("{service} (its only endpoint)"),
            _ => format!("{service} (one of {endpoints} endpoints)"),
        });
    let traffic = pod.traffic.map(|it| {
        format!(
            "{} packets out, {} in",
            it.received_packets, it.sent_packets
        )
    });
    let changes = snapshot.changes.iter().map(|change| {
        let what = change.text.splitn(3, ' ').last().unwrap_or_default();
        format!(
            "{what} {} ago",
            duration(now_ms.saturating_sub(change.at_ms))
        )
    });
    let mut answer = Answer::of(
        vec![verdict],
        json!({ "pod": pod, "node": node.cloned().map(for_scripts::Node::of), "changes": snapshot.changes }),
    );
    let floating = snapshot.network.floating.iter();
    let floating = floating.map(|it| format!("{} (floating)", it.address));
    answer.blocks.push(Block::Fields(vec![
        (
            "addresses",
            list(pod.addresses.iter().cloned().chain(floating)),
        ),
        ("MTU", list(pod.mtu)),
        ("routed to", list(&pod.routed_to)),
        ("policies", list(&pod.policies)),
        ("serves", list(serves)),
        ("traffic", list(traffic)),
        ("changes", list(changes)),
    ]));
    answer.blocks.extend(warnings(snapshot).map(Block::Finding));
    answer
}
