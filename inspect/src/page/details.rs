//! The pages of a pod and of a node, and the lists of both.

use maud::{Html, html};

use super::parts::{
    definitions, fields, findings, heading_row, headline, link, mark, path_form, pod_states, table,
    text, title, url,
};
use super::{Content, Controllers, Request};
use crate::answer::last_heard;
use crate::directory::names::near;
use crate::document::{Finding, Level};
use crate::exam::Exam;
use crate::facts::Facts;
use crate::query::Name;
use crate::shared::{DropReason, Failure, LISTED};
use crate::words::{count, duration, list, size};
use crate::{Answer, Query};

/// The page of the node, pod or namespace with this name, or links to the nearest ones.
pub(super) async fn named(request: &Request<'_, impl Controllers>, name: &str) -> Content {
    let as_namespace = request
        .ask(Query::Pods(name.to_owned(), String::new()))
        .await?;
    if as_namespace.nodes.contains_key(name) {
        return node(request, name).await;
    }
    let (answer, as_pod) = request.answer(pod_query(name)).await?;
    if as_pod.pod.is_some() {
        return Ok(pod_page(&answer, &as_pod));
    }
    let Some(failure) = &as_namespace.failure else {
        return pods_of(request, name, "").await;
    };
    let nodes = near(name, as_namespace.nodes.keys().map(String::as_str));
    Ok(html! {
        (pod_page(&answer, &as_pod))
        @for node in &nodes { p { "Node " (link("/node", node)) } }
        (near_namespaces(failure))
    })
}

/// The page for a namespace that does not exist.
pub(super) fn no_namespace(failure: &Failure) -> Html {
    html! { h2 { (text(&failure.message)) } (near_namespaces(failure)) }
}

fn near_namespaces(failure: &Failure) -> Html {
    html! {
        @for name in &failure.nearest { p { "Namespace " a href=(url("/pods", &[("namespace", name)])) { (text(name)) } } }
    }
}

pub(super) async fn pod(request: &Request<'_, impl Controllers>, name: &str) -> Content {
    let (answer, snapshot) = request.answer(pod_query(name)).await?;
    Ok(pod_page(&answer, &snapshot))
}

fn pod_query(name: &str) -> Query {
    Query::Pod(Name::new(name, "default"))
}

fn pod_page(answer: &Answer, snapshot: &Facts) -> Html {
    html! {
        (headline(answer))
        @for nearest in snapshot.failure.iter().flat_map(|it| &it.nearest) { p { (link("/pod", nearest)) } }
        @if let Some(pod) = &snapshot.pod {
            .split {
                section {
                    (fields(answer))
                    dl {
                        @if let Some(node) = &pod.node { dt { "node" } dd { (link("/node", node)) } }
                        @if let Some(ofport) = pod.ofport { dt { "OpenFlow port" } dd { (ofport) } }
                    }
                }
                section {
                    h2 { "Does its packet arrive?" }
                    (path_form(&pod.name, "", ""))
                    (chips("Paths to its Services", pod.serves.keys(), "/path", &pod.name))
                    @if let Some((namespace, _)) = pod.name.split_once('/') {
                        (chips("Reachability from its namespace", pod.routed_to.iter(), "/reach", namespace))
                    }
                }
            }
        }
    }
}

/// Links to a page about `from` and each of the first names.
fn chips<'a>(
    heading: &str,
    names: impl Iterator<Item = &'a String>,
    path: &str,
    from: &str,
) -> Html {
    let names = Vec::from_iter(names.take(12));
    html! {
        @if !names.is_empty() {
            h2 { (heading) }
            p.chips { @for to in names { a.pod href=(url(path, &[("from", from), ("to", to)])) { "→ " (text(to)) } } }
        }
    }
}

pub(super) async fn pods(request: &Request<'_, impl Controllers>) -> Content {
    pods_of(request, request.get("namespace"), request.get("node")).await
}

async fn pods_of(request: &Request<'_, impl Controllers>, namespace: &str, node: &str) -> Content {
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

async fn pod_list(request: &Request<'_, impl Controllers>, namespace: &str, node: &str) -> Content {
    let snapshot = request
        .ask(Query::Pods(namespace.to_owned(), node.to_owned()))
        .await?;
    if let Some(failure) = &snapshot.failure {
        return Ok(no_namespace(failure));
    }
    let [with_port, without_port] = pod_states(&snapshot);
    Ok(html! {
        table.list {
            (heading_row(&["pod", "state", "node", "addresses"]))
            @for pod in &snapshot.pods {
                @let node = pod.node.as_deref().unwrap_or_default();
                tr {
                    td { (link("/pod", &pod.name)) }
                    td {
                        @if snapshot.nodes.get(node).is_some_and(|it| it.is_in_doubt()) { (mark(Level::Unknown)) "node in doubt" }
                        @else if pod.ofport.is_none() { (mark(Level::Problem)) (without_port) }
                        @else { (with_port) }
                    }
                    td { (link("/node", node)) }
                    td { (list(&pod.addresses)) }
                }
            }
        }
        @if snapshot.pods.len() == LISTED { p.sub { "These are the first " (LISTED) ". Find others by name." } }
    })
}

pub(super) async fn nodes(request: &Request<'_, impl Controllers>) -> Content {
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

pub(super) async fn node(request: &Request<'_, impl Controllers>, name: &str) -> Content {
    let (changes, snapshot) = request
        .answer(Query::Changes(10, format!(" {name} ")))
        .await?;
    let Some(node) = snapshot.nodes.get(name) else {
        let mut names = Vec::from_iter(snapshot.nodes.keys());
        names.sort_by_cached_key(|known| strsim::osa_distance(known, &text(name)));
        return Ok(html! {
            (title(&Finding::problem(format!("No node is named {name}."))))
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
        if !snapshot.network.is_beside() {
            let (sent, received) = (size(tunnel.sent_bytes), size(tunnel.received_bytes));
            figures.push(("tunnels", format!("{sent} out, {received} in")));
        }
        figures.push(("dropped packets", list(dropped)));
    }
    let listed = pod_list(request, "", name).await?;
    let mut heard = request
        .ask(Query::Exam(Exam::Traffic(vec![name.to_owned()])))
        .await?;
    heard
        .exam
        .traffic
        .sort_by_key(|it| std::cmp::Reverse(it.bytes));
    let verdict = Finding::new(node.level(), format!("Node {name} {}.", node.predicate()));
    Ok(html! {
        (title(&verdict.with(node.details()).with(last_heard(&heard, name))))
        .split {
            section {
                @if node.is_kept {
                    h2 { "Its switch" @if !node.has_switch { ", at the last contact" } }
                    (definitions(&figures))
                }
                @if !heard.exam.traffic.is_empty() {
                    h2 { "Its traffic, as neighbours count it" }
                    table.list {
                        (heading_row(&["to", "size", "last packet"]))
                        @for it in heard.exam.traffic.iter().take(10) {
                            tr {
                                td { (link("/node", &it.to)) }
                                td { (size(it.bytes)) }
                                td { @if it.idle_ms < 2_000 { "now" } @else { (duration(it.idle_ms)) " ago" } }
                            }
                        }
                    }
                }
                h2 { "Latest changes" }
                (table(&changes, None))
            }
            section.wide { h2 { "Pods" } (listed) }
        }
    })
}
