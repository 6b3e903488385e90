//! The page of a trace: its verdict, each path as a line through nodes, and the flows on request.
//!
//! Must not: reach another verdict than `weft trace`.

use maud::{Html, html};

use super::parts::{headline, link, mark, path_form, text};
use super::{Content, Controllers, Request};
use crate::Query;
use crate::answer::path_finding;
use crate::document::Level;
use crate::facts::{Facts, Hop, PathFacts};
use crate::query::{Form, Name, Packet, Trace};

/// The query for a path. A name without a namespace is in that of the other end.
pub(super) fn query(from: &str, to: &str, forms: &[Form]) -> Query {
    let named = [from, to]
        .into_iter()
        .filter_map(|name| Some(name.split_once('/')?.0));
    let mut namespaces = named.filter(|it| !["node", "pod", "svc"].contains(it));
    let namespace = namespaces.next().unwrap_or("default");
    let (from, to) = (Name::new(from, namespace), Name::new(to, namespace));
    let packet = Packet::Between {
        from,
        to,
        probe: None,
        is_ipv4: None,
    };
    Query::Trace(Trace {
        forms: forms.to_vec(),
        ..packet.into()
    })
}

pub(super) async fn page(request: &Request<'_, impl Controllers>, from: &str, to: &str) -> Content {
    if from.is_empty() || to.is_empty() {
        return Ok(html! {
            (path_form(from, to, ""))
            h1 { "Does a packet arrive?" }
            p.sub { "Name a pod, and a Service, a pod or an address. Without a port, the packet is a ping." }
        });
    }
    let mut detailed = query(from, to, &[Form::Detailed]);
    if let Query::Trace(trace) = &mut detailed
        && let Packet::Between { probe, is_ipv4, .. } = &mut trace.packet
    {
        let given = |name| Some(request.get(name)).filter(|it| !it.is_empty());
        *probe = given("probe").map(str::to_owned);
        *is_ipv4 = given("family").map(|it| it == "ipv4");
    }
    let snapshot = request.source.ask(&detailed).await?;
    let answer = snapshot.answer(&query(from, to, &[]), request.now_ms);
    let paths = drawn(&snapshot);
    Ok(html! {
        (path_form(from, to, request.get("probe")))
        (headline(&answer))
        @for (level, path) in paths.iter().take(PATHS) { (line(*level, path, &snapshot)) }
        @if paths.len() > PATHS { p.sub { (paths.len() - PATHS) " more are not drawn." } }
        @if let Some(traced) = snapshot.trace.as_ref().filter(|_| !paths.is_empty()) {
            details {
                summary { "Stages and flows" }
                pre {
                    @for line in traced.packet.lines().chain(traced.listing.lines().take(LINES)) { (text(line)) "\n" }
                    @if traced.listing.lines().count() > LINES { "… weft trace --detailed has the rest." }
                }
            }
        }
    })
}

/// Returns the paths of a trace that have hops, each with its level, the worst first.
pub(super) fn drawn(snapshot: &Facts) -> Vec<(Level, &PathFacts)> {
    let paths = snapshot.trace.iter().flat_map(|it| &it.paths);
    let paths = paths.filter(|it| !it.hops.is_empty());
    let mut paths = Vec::from_iter(paths.map(|it| (path_finding(it, snapshot).level, it)));
    paths.sort_by_key(|it| it.0);
    paths
}

fn line(level: Level, path: &PathFacts, snapshot: &Facts) -> Html {
    let legs = path.nodes.iter().zip(path.hops.split(Hop::crosses_nodes));
    let end = match level {
        Level::Problem => "ends here",
        Level::Unknown => "not known",
        Level::Warning | Level::Fine => "arrives",
    };
    html! {
        ol.path {
            @for (number, (name, hops)) in legs.enumerate() {
                @let node = snapshot.nodes.get(name);
                li.off[node.is_some_and(|it| it.is_in_doubt())] {
                    small { (link("/node", name)) @if let Some(node) = node { " " (node.predicate()) } }
                    ol {
                        @for hop in hops {
                            li { span.pod { (text(&hop.label())) } }
                        }
                        @if number + 1 == path.nodes.len() { li.end { (mark(level)) (end) } }
                    }
                }
            }
        }
        @if !path.rules.is_empty() { p.sub { (text(&path.rules.join("; "))) } }
    }
}

const PATHS: usize = 4;
const LINES: usize = 400;
