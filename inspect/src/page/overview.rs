//! The overview: one sentence, what needs attention, what changed, and the fabric.
//!
//! The *fabric* is a table of pods, with a row for each namespace and a column for each node. In a
//! large cluster, only nodes with a problem stand *alone*, and the others *fold* into their zones.
//! The *candidates* of an address are the nodes that may announce it, and its *holder* does so now.
//!
//! Must not: draw which pods talk to each other. The [map](super::map) does.

use maud::{Html, html};

use super::parts::{findings, heading_row, link, mark, pod_states, table, text, title, url};
use super::{Content, Controllers, Request, arcs};
use crate::Query;
use crate::bgp::BgpSession;
use crate::document::{Finding, Level};
use crate::exam::Exam;
use crate::facts::Facts;
use crate::gateways::Floating;
use crate::grid::{Cell, Column, Grid};
use crate::holders::{Held, State};
use crate::words::{count, list};

pub(super) async fn page(request: &Request<'_, impl Controllers>) -> Content {
    let mut snapshot = request.ask(Query::Status).await?;
    let (changes, _) = request.answer(Query::Changes(7, String::new())).await?;
    let is_small = snapshot.nodes.len() <= COLUMNS;
    let alone = snapshot
        .nodes
        .iter()
        .filter(|(_, node)| is_small || node.level() == Level::Problem);
    let first = snapshot
        .empty_services
        .keys()
        .filter_map(|it| Some(it.split_once('/')?.0.to_owned()));
    let alone = Vec::from_iter(alone.map(|it| it.0.clone()).take(COLUMNS));
    let query = Query::Fabric(alone.clone(), first.collect());
    if !alone.is_empty() {
        snapshot.exam = request.ask(Query::Exam(Exam::Traffic(alone))).await?.exam;
    }
    let status = snapshot.answer(&Query::Status, request.now_ms);
    let fabric = request.ask(query).await?.grid;
    let all = status.findings();
    let total = all.first().map(|total| &total.summary);
    let urgent = Vec::from_iter(
        all.iter()
            .skip(1)
            .copied()
            .filter(|it| it.level != Level::Fine),
    );
    let verdict = match urgent.first() {
        None => Finding::fine("Nothing needs attention."),
        Some(it) if it.level == Level::Warning => {
            Finding::new(it.level, "The nodes work, but some objects have errors.")
        }
        Some(worst) => Finding::new(worst.level, &worst.summary),
    };
    let (shown, more) = urgent.split_at(urgent.len().min(FINDINGS));
    Ok(html! {
        (title(&verdict.with(total)))
        .split {
            section {
                @if !shown.is_empty() { h2 { "Needs attention" } (findings(shown)) }
                @if !more.is_empty() { p.sub { code { "weft status" } " lists more." } }
                (addresses(&snapshot.network.addresses))
                (floating(&snapshot.network.floating))
                (sessions(&snapshot.network.sessions))
                h2 { "Latest changes" }
                (table(&changes, None))
            }
            section.wide { h2 { "Pods by namespace and node" } (grid(&fabric, &snapshot)) }
        }
    })
}

/// The BGP sessions. Those that are down come first.
fn sessions(all: &[BgpSession]) -> Html {
    let mut shown = Vec::from_iter(all.iter().filter(|it| !it.is_standby));
    shown.sort_by_key(|it| (it.is_established, &it.peer));
    html! {
        @if !shown.is_empty() {
            h2 { "BGP sessions" }
            table.list {
                (heading_row(&["peer", "router", "replica", "state"]))
                @for session in shown.iter().take(FINDINGS) {
                    tr {
                        td { (text(&session.peer)) }
                        td { (text(&session.address)) }
                        td { (text(&session.replica)) }
                        td { @if session.is_established { (count(session.announced, "route")) } @else { "down" } }
                    }
                }
            }
            @if all.len() > FINDINGS { p.sub { code { "weft status --check --json" } " lists all " (all.len()) "." } }
        }
    }
}

/// The announced addresses with their holders. Those that are not on their preferred node come
/// first.
fn addresses(all: &[Held]) -> Html {
    let mut shown = Vec::from_iter(all);
    shown.sort_by_key(|held| held.state() == State::OnFirst);
    html! {
        @if !all.is_empty() {
            h2 { "Announced addresses" }
            table.list {
                (heading_row(&["address", "of", "holder", "candidates"]))
                @for held in shown.iter().take(FINDINGS) {
                    tr {
                        td { (held.address) }
                        td { (text(&held.owner)) }
                        td { @for node in &held.holders { (link("/node", node)) " " } }
                        td { (text(&list(&held.candidates))) }
                    }
                }
            }
            @if all.len() > FINDINGS { p.sub { code { "weft status --check --json" } " lists all " (all.len()) "." } }
        }
    }
}

/// The floating addresses, each with a link to its port.
fn floating(all: &[Floating]) -> Html {
    html! {
        @if !all.is_empty() {
            h2 { "Floating addresses" }
            table.list {
                (heading_row(&["address", "inside", "router"]))
                @for it in all.iter().take(FINDINGS) {
                    tr {
                        td { (link("/pod", &it.address.to_string())) }
                        td { (it.inside) }
                        td { (text(&it.router)) }
                    }
                }
            }
            @if all.len() > FINDINGS { p.sub { code { "weft status --check --json" } " lists all " (all.len()) "." } }
        }
    }
}

fn grid(fabric: &Grid, snapshot: &Facts) -> Html {
    let node = |column: &Column| {
        snapshot
            .nodes
            .get(&column.name)
            .filter(|_| column.folded.is_none())
    };
    let cells = |switch: &str, cells: &[Cell]| {
        html! {
            @for (column, pods) in fabric.columns.iter().zip(cells) {
                td.off[node(column).is_some_and(|it| it.is_in_doubt())] { (cell(switch, column, pods)) }
            }
        }
    };
    let empty = |switch: &str| {
        list(
            snapshot
                .empty_services
                .keys()
                .filter_map(|it| it.strip_prefix(switch)?.strip_prefix('/')),
        )
    };
    let [with_port, without_port] = pod_states(snapshot);
    let arcs = arcs::row(&fabric.columns, &snapshot.exam.traffic);
    html! {
        table.fabric {
            thead { @if let Some(arcs) = &arcs { (arcs) } tr {
                td {}
                @for column in &fabric.columns {
                    th scope="col" {
                        @if let Some(node) = node(column) {
                            (link("/node", &column.name))
                            small { (mark(node.level())) (node.summary()) }
                        } @else {
                            a href="/nodes" { (text(&column.name)) }
                            small { (count(column.folded.unwrap_or(1), "node")) }
                        }
                    }
                }
            } }
            @for rows in fabric.rows.chunk_by(|one, two| one.routers == two.routers) {
                @let routers = list(rows.iter().take(1).flat_map(|row| &row.routers));
                tbody {
                    tr.router { th scope="rowgroup" colspan=(fabric.columns.len() + 1) {
                        @if snapshot.network.is_beside() { "the other pod network" }
                        @else if routers.is_empty() { "no router" } @else { "router " b { (text(&routers)) } }
                    } }
                    @for row in rows {
                        @let empty = empty(&row.switch);
                        tr {
                            th scope="row" {
                                a href=(url("/pods", &[("namespace", &row.switch)])) { (text(&row.switch)) }
                                small { (count(row.pods(), "pod")) @if row.has_policies { ", policies" } }
                                @if !empty.is_empty() { small.problem { "no endpoints: " (text(&empty)) } }
                            }
                            (cells(&row.switch, &row.cells))
                        }
                    }
                }
            }
            @if fabric.folded > 0 {
                tbody { tr { th scope="row" { (fabric.folded) " more" } (cells("", &fabric.rest)) } }
            }
        }
        p.legend {
            @if arcs.is_some() { small.arc { "traffic" } small.arc.idle { "idle for 30 s" } }
            span.pod { (with_port) }
            span.pod.off { (without_port) ", or its node is in doubt" }
        }
    }
}

fn cell(switch: &str, column: &Column, cell: &Cell) -> Html {
    let node = if column.folded.is_none() {
        &column.name
    } else {
        ""
    };
    html! {
        @if cell.names.len() == cell.pods {
            @for (name, is_attached) in &cell.names {
                a.pod.off[!is_attached] href=(url("/pod", &[("name", name)])) title=(text(name)) {
                    (text(name.rsplit('/').next().unwrap_or(name)))
                }
            }
        } @else {
            a.pod.off[cell.unattached > 0] href=(url("/pods", &[("namespace", switch), ("node", node)])) {
                @if cell.unattached > 0 { (cell.unattached) " of " }
                (cell.pods)
            }
        }
    }
}

/// Most nodes with a column of their own.
const COLUMNS: usize = 6;
const FINDINGS: usize = 8;
