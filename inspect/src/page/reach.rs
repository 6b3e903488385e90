//! Reachability: namespace by namespace from the topology, then pod by pod from traces.
//!
//! Must not: call two namespaces open if policies select pods of either.

use maud::html;

use super::parts::{link, mark, text, url};
use super::{Content, Controllers, Request, path};
use crate::Query;
use crate::document::Level;
use crate::grid::Row;

pub(super) async fn page(request: &Request<'_, impl Controllers>) -> Content {
    let [from, to, port] = ["from", "to", "port"].map(|name| request.get(name));
    let matrix = match from.is_empty() || to.is_empty() {
        true => of_namespaces(request).await?,
        false => of_pods(request, from, to, port).await?,
    };
    Ok(html! {
        form.question action="/reach" {
            label { "From namespace" input name="from" value=(text(from)) required; }
            label { "To namespace" input name="to" value=(text(to)) required; }
            label { "TCP port" input name="port" type="number" min="1" max="65535" value=(text(port)) placeholder="none: a ping"; }
            button { "Trace pods" }
        }
        .wide { (matrix) }
    })
}

async fn of_namespaces(request: &Request<'_, impl Controllers>) -> Content {
    let snapshot = request.ask(Query::Fabric(Vec::new(), Vec::new())).await?;
    let (fabric, is_beside) = (snapshot.grid, snapshot.network.is_beside());
    let relation = |from: &Row, to: &Row| {
        html! {
            @if !is_beside && from.switch != to.switch && from.routers.is_disjoint(&to.routers) { small { "no common router" } }
            @else if from.has_policies || to.has_policies { (mark(Level::Unknown)) "policies decide" }
            @else if is_beside { (mark(Level::Unknown)) "the other network decides" }
            @else { (mark(Level::Fine)) "open" }
        }
    };
    Ok(html! {
        h1 { "Which namespaces can reach each other?" }
        p.sub {
            "Rows send, columns receive. Choose a cell to trace its pods."
            @if fabric.folded > 0 { " For the other " (fabric.folded) " namespaces, use the form." }
        }
        table.matrix {
            tr { td {} @for to in &fabric.rows { th scope="col" { (text(&to.switch)) } } }
            @for from in &fabric.rows {
                tr {
                    th scope="row" { (text(&from.switch)) }
                    @for to in &fabric.rows {
                        td { a href=(url("/reach", &[("from", &from.switch), ("to", &to.switch)])) { (relation(from, to)) } }
                    }
                }
            }
        }
    })
}

async fn of_pods(
    request: &Request<'_, impl Controllers>,
    from: &str,
    to: &str,
    port: &str,
) -> Content {
    let ask = async |switch: &str| {
        request
            .ask(Query::Pods(switch.to_owned(), String::new()))
            .await
    };
    let both = [ask(from).await?, ask(to).await?];
    if let Some(failure) = both.iter().find_map(|it| it.failure.as_ref()) {
        return Ok(super::details::no_namespace(failure));
    }
    let [senders, receivers] = both.map(|it| Vec::from_iter(it.pods.into_iter().take(PODS)));
    let mut rows = Vec::new();
    for sender in &senders {
        let mut cells = Vec::new();
        for receiver in &receivers {
            if sender.port == receiver.port {
                cells.push(html! { small { "itself" } });
                continue;
            }
            // Ports, because a Service may have the name of a pod, and a pod several interfaces.
            let target = if port.is_empty() {
                receiver.port.clone()
            } else {
                format!("{}:{port}", receiver.port)
            };
            let (answer, _) = request
                .answer(path::query(&sender.port, &target, &[]))
                .await?;
            cells.push(html! {
                @if let Some(verdict) = answer.findings().first() {
                    a href=(url("/path", &[("from", &sender.port), ("to", &target)])) {
                        (mark(verdict.level))
                        @if verdict.level == Level::Fine { "arrives" }
                        @else { small { (text(&verdict.summary)) } }
                    }
                }
            });
        }
        rows.push(cells);
    }
    Ok(html! {
        h1 { "From " (text(from)) " to " (text(to)) }
        p.sub {
            @if senders.is_empty() || receivers.is_empty() { "One of them has no pods." }
            @else { "Rows send, columns receive. Each cell is a trace, for up to " (PODS) " pods of each namespace." }
        }
        table.matrix {
            tr { td {} @for pod in &receivers { th scope="col" { (link("/pod", &pod.name)) } } }
            @for (pod, cells) in senders.iter().zip(rows) {
                tr { th scope="row" { (link("/pod", &pod.name)) } @for cell in cells { td { (cell) } } }
            }
        }
    })
}

const PODS: usize = 5;
