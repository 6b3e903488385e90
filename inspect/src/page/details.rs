//! The pages of a pod and of a node, and the lists of both.
//!
//! Must not: judge differently than the commands.

use maud::html;

use super::parts::{
    definitions, fields, findings, headline, link, mark, path_form, table, text, title,
};
use super::{Content, Request, Source};
use crate::Query;
use crate::document::{Finding, Level};
use crate::query::Name;
use crate::snapshot::{DropReason, LISTED};
use crate::words::{count, duration, list};

pub(super) async fn pod(request: &Request<'_, impl Source>, name: &str) -> Content {
    let (answer, snapshot) = request
        .answer(Query::Pod(Name::new(name, "default")))
        .await?;
    Ok(html! {
        (headline(&answer))
        @for nearest in snapshot.failure.iter().flat_map(|it| &it.nearest) { p { (link("/pod", nearest)) } }
        @if let Some(pod) = &snapshot.pod {
            (fields(&answer))
            dl {
                @if let Some(node) = &pod.node { dt { "node" } dd { (link("/node", node)) } }
                @if let Some(ofport) = pod.ofport { dt { "OpenFlow port" } dd { (ofport) } }
            }
            (path_form(&pod.name, ""))
        }
    })
}

pub(super) async fn pods(request: &Request<'_, impl Source>) -> Content {
    let (namespace, node) = (request.get("namespace"), request.get("node"));
    let listed = pod_list(request, namespace, node).await?;
    Ok(html! {
        h1 {
            "Pods"
            @if !namespace.is_empty() { " of " (text(namespace)) }
            @if !node.is_empty() { " on " (text(node)) }
        }
        (listed)
    })
}

async fn pod_list(request: &Request<'_, impl Source>, namespace: &str, node: &str) -> Content {
    let snapshot = request
        .source
        .ask(&Query::Pods(namespace.to_owned(), node.to_owned()))
        .await?;
    Ok(html! {
        table.list {
            tr { @for heading in ["pod", "state", "node", "addresses"] { th scope="col" { (heading) } } }
            @for pod in &snapshot.pods {
                @let node = pod.node.as_deref().unwrap_or_default();
                tr {
                    td { (link("/pod", &pod.name)) }
                    td {
                        @if snapshot.nodes.get(node).is_some_and(|it| it.is_in_doubt()) { (mark(Level::Unknown)) "node in doubt" }
                        @else if pod.ofport.is_none() { (mark(Level::Problem)) "not attached" }
                        @else { "connected" }
                    }
                    td { (link("/node", node)) }
                    td { (list(&pod.addresses)) }
                }
            }
        }
        @if snapshot.pods.len() == LISTED { p.sub { "These are the first " (LISTED) ". Find others by name." } }
    })
}

pub(super) async fn nodes(request: &Request<'_, impl Source>) -> Content {
    let (answer, snapshot) = request.answer(Query::Nodes).await?;
    let levels = || snapshot.nodes.values().map(|node| node.level());
    let working = levels().filter(|level| *level == Level::Fine).count();
    let summary = format!(
        "Working: {working} of {}.",
        count(snapshot.nodes.len(), "node")
    );
    Ok(html! {
        (title(&Finding::new(levels().min().unwrap_or(Level::Unknown), summary)))
        (findings(&answer.findings()))
        (table(&answer, Some("/node")))
    })
}

pub(super) async fn node(request: &Request<'_, impl Source>, name: &str) -> Content {
    let (changes, snapshot) = request
        .answer(Query::Changes(10, format!(" {name} ")))
        .await?;
    let Some(node) = snapshot.nodes.get(name) else {
        let mut names = Vec::from_iter(snapshot.nodes.keys());
        names.sort_by_cached_key(|known| strsim::osa_distance(known, &text(name)));
        return Ok(html! {
            (title(&Finding::new(Level::Problem, format!("No node is named {name}."))))
            @for nearest in names.iter().take(3) { p { (link("/node", nearest)) } }
        });
    };
    let mut figures = vec![
        (
            "flows",
            format!("{} of {}", node.flows_installed, node.flows_desired),
        ),
        ("repaired", count(node.flows_repaired, "flow")),
        ("behind", list(node.behind_ms.map(duration))),
    ];
    if let Some(counters) = &node.counters {
        let (tunnel, reasons) = (counters.tunnel, DropReason::ALL.iter());
        let dropped = reasons.filter_map(|(reason, word)| {
            let packets = counters.dropped.get(reason).filter(|it| **it > 0)?;
            Some(format!("{}: {packets}", word.replace('_', " ")))
        });
        figures.push((
            "tunnels",
            format!(
                "{} bytes out, {} in",
                tunnel.sent_bytes, tunnel.received_bytes
            ),
        ));
        figures.push(("dropped packets", list(dropped)));
    }
    let listed = pod_list(request, "", name).await?;
    Ok(html! {
        (title(&Finding::new(node.level(), format!("Node {name} {}.", node.predicate())).with(node.details())))
        .split {
            section {
                @if node.is_kept {
                    h2 { "Its switch" @if !node.has_switch { ", at the last contact" } }
                    (definitions(&figures))
                }
                h2 { "Latest changes" }
                (table(&changes, None))
            }
            section.wide { h2 { "Pods" } (listed) }
        }
    })
}
