//! Draws a map as SVG. Cards and denied arrows are links, so the keyboard reaches them.
//!
//! A *card* is the box of a workload or another end of connections, with a row for each port and
//! verdict. An arrow stands for *lines*, the recorded connections, from a card to a row. A *lane*
//! is its straight part through a column of other cards (`layout.rs`).
//!
//! Must not: use the attribute `style`, which the page's content security policy forbids.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use maud::{Html, html};
use weft_untrusted::printable;

use super::View;
use super::graph::{Arrow, Card, Graph, Row, title_of};
use super::layout::{HEAD, Layout, Point, ROW, WIDTH, height, row_middle};
use crate::answer::connections::verdict_text;
use crate::connections::{Connection, EndKind, Verdict};
use crate::page::parts::text;
use crate::words::{age, grouped};

pub(super) fn svg(graph: &Graph<'_>, layout: &Layout, view: &View<'_>, now_ms: u64) -> Html {
    let (width, height) = layout.size;
    let mut cards = Vec::from_iter(graph.cards.iter().zip(&layout.cards).enumerate());
    // The keyboard visits them column by column.
    cards.sort_by(|(_, (_, a)), (_, (_, b))| a.0.total_cmp(&b.0).then(a.1.total_cmp(&b.1)));
    // Later arrows cover earlier ones.
    let mut arrows = Vec::from_iter(graph.arrows.iter().zip(&layout.arrows));
    arrows.sort_by_key(|(it, _)| (it.verdict, !is_minor(graph, it)));
    html! {
        .canvas {
            svg.map.large[width > SHRUNK_MAX] viewBox=(format!("0 0 {width} {height}")) width=(width) height=(height)
                role="group" aria-label="Map. The table below has the same connections." {
                @for (it, points) in arrows {
                    (arrow(graph, it, points, view, now_ms))
                }
                @for (number, (it, corner)) in cards { (card(it, number, *corner, view)) }
            }
        }
    }
}

fn arrow(
    graph: &Graph<'_>,
    arrow: &Arrow<'_>,
    points: &[Point],
    view: &View<'_>,
    now_ms: u64,
) -> Html {
    let latest = arrow
        .lines
        .iter()
        .max_by_key(|it| (it.would_deny.is_some(), it.trace.is_some(), it.last_ms));
    let (Some(latest), Some((x, y))) = (latest, points.last()) else {
        return html! {};
    };
    let (is_denied, count) = (arrow.verdict == Verdict::Denied, sum(&arrow.lines));
    let is_recent = |it: &&Connection| now_ms.saturating_sub(it.last_ms) <= RECENT_MS;
    let name = |at: usize| graph.cards.get(at).map(name_of).unwrap_or_default();
    let row = graph
        .cards
        .get(arrow.to.0)
        .and_then(|it| it.rows.get(arrow.to.1));
    let description = format!(
        "{} → {} {}: {}. Count {}, last {} ago.",
        name(arrow.from),
        name(arrow.to.0),
        row.map_or("", |it| &it.port),
        verdict_text(latest),
        grouped(count),
        age(latest.last_ms, now_ms),
    );
    let course = course(points);
    let drawn = html! {
        title { (text(&description)) }
        path.reach d=(course) {}
        path.line d=(course) stroke-width=(1.25 + 0.25 * f64::from(count.max(1).ilog10().min(6))) {}
        path.head d=(format!("M{x} {y}l-8 -4.5v9z")) {}
    };
    let is_earlier = !arrow.lines.iter().any(is_recent);
    let cards = format!("{} {}", arrow.from, arrow.to.0);
    html! {
        @if let Some(url) = view.url_of_line(latest).filter(|_| is_denied) {
            a.arrow.denied.earlier[is_earlier] data-cards=(cards) href=(url) { (drawn) }
        } @else {
            g.arrow.denied[is_denied].staged[arrow.is_staged()].earlier[is_earlier].minor[is_minor(graph, arrow)] data-cards=(cards) { (drawn) }
        }
    }
}

/// Returns whether an arrow is pale, because it is allowed and stands for ends without a card.
fn is_minor(graph: &Graph<'_>, arrow: &Arrow<'_>) -> bool {
    let is_shared = |at: usize| graph.cards.get(at).is_some_and(|it| it.end.is_none());
    arrow.verdict == Verdict::Allowed && (is_shared(arrow.from) || is_shared(arrow.to.0))
}

/// Returns a path that curves from each point to the next, and runs straight along lanes.
fn course(points: &[Point]) -> String {
    let mut course = String::new();
    let last = points.len().saturating_sub(2);
    for (number, (&(x0, y0), &(x1, y1))) in points.iter().zip(points.iter().skip(1)).enumerate() {
        if number == 0 {
            course = format!("M{x0} {y0}");
        }
        // The head of the arrow takes the last pixels.
        let end = if number == last { x1 - 7.0 } else { x1 };
        let turn = 28.0 + ((y1 - y0).abs() / 16.0).min(12.0).round();
        let [one, other] = match number {
            _ if x0 != x1 => [((x0 + end) / 2.0).round(); 2],
            0 => [x0 + turn; 2],
            _ => [x0 - turn; 2],
        };
        let _a_string_takes_any_text = match number % 2 {
            0 => write!(course, "C{one} {y0} {other} {y1} {end} {y1}"),
            _ => write!(course, "H{x1}"),
        };
    }
    course
}

fn card(card: &Card<'_>, number: usize, (x, y): Point, view: &View<'_>) -> Html {
    let end = card.end.as_ref();
    let (icon, about) = match end.map(|it| (it.kind, it)) {
        None => (STACK, "listed below".to_owned()),
        Some((EndKind::Workload, it)) if it.name.is_empty() => (STACK, "namespace".to_owned()),
        Some((EndKind::Workload, it)) => (CUBE, format!("{} · {}", it.namespace, it.owner)),
        Some((EndKind::Port, _)) => (CUBE, "no pod".to_owned()),
        Some((EndKind::Node, _)) => (SERVER, "host network".to_owned()),
        Some((EndKind::Outside, _)) => (GLOBE, "outside the cluster".to_owned()),
        Some((EndKind::Any, _)) => (STACK, "too many to count apart".to_owned()),
    };
    let url = end.map_or(Some("#folded".to_owned()), |it| view.url_of(it));
    html! {
        a.card.subject[card.is_subject] data-cards=(number) href=[url] transform=(format!("translate({x} {y})")) {
            title { (text(&name_of(card))) ", " (text(&about)) }
            rect width=(WIDTH) height=(height(card.rows.len())) rx="10" {}
            path.icon d=(icon) transform="translate(12 14)" {}
            text.name x="41" y="22" { (short(&name_of(card), 20)) }
            text.about x="41" y="37" { (short(&about, 26)) }
            @if !card.rows.is_empty() { path.rule d=(format!("M0 {HEAD}h{WIDTH}")) {} }
            @for (number, it) in card.rows.iter().enumerate() { (row(it, row_middle(number))) }
        }
    }
}

fn row(row: &Row<'_>, middle: f64) -> Html {
    let services = BTreeSet::from_iter(row.lines.iter().flat_map(|it| &it.services));
    let service = services.first().and_then(|it| it.rsplit('/').next());
    let service = service.and_then(|it| it.split(':').next());
    let service = service.map_or_else(String::new, |it| format!("via {it}"));
    let is_denied = row.verdict == Verdict::Denied;
    let (port, note) = match (row.port.as_str(), is_denied) {
        ("", true) => ("✗ denied".to_owned(), ""),
        ("", false) => ("allowed".to_owned(), ""),
        (port, true) => (format!("✗ {port}"), "denied"),
        (port, false) => (port.to_owned(), service.as_str()),
    };
    let count = rounded(sum(&row.lines));
    let room = 26_usize.saturating_sub(port.chars().count() + count.len());
    html! {
        g.row.denied[is_denied] {
            @if is_denied { rect x="4" y=(middle - ROW / 2.0 + 1.0) width=(WIDTH - 8.0) height=(ROW - 2.0) rx="5" {} }
            text x="12" y=(middle + 4.0) { (port) tspan.about dx="6" { (short(note, room)) } }
            text.about x=(WIDTH - 12.0) y=(middle + 4.0) text-anchor="end" { (count) }
        }
    }
}

fn name_of(card: &Card<'_>) -> String {
    let end = card.end.as_ref();
    end.map_or_else(|| format!("{} more", card.ends), title_of)
}

/// Shortens a text to this many characters. Names often differ only at their end, so that stays.
fn short(text: &str, most: usize) -> String {
    let all = Vec::from_iter(printable(text, 2_000).chars());
    if all.len() <= most {
        return String::from_iter(all);
    }
    let (start, end) = (most.saturating_sub(most / 3 + 1), all.len() - most / 3);
    let (start, end) = (all.iter().take(start), all.iter().skip(end));
    start.chain(&['…']).chain(end).collect()
}

fn sum(lines: &[&Connection]) -> u64 {
    lines.iter().map(|it| it.count).fold(0, u64::saturating_add)
}

/// `950`, `9,310`, `18 k`, `42 M`.
fn rounded(count: u64) -> String {
    match count {
        0..10_000 => grouped(count),
        10_000..10_000_000 => format!("{} k", grouped(count / 1_000)),
        _ => format!("{} M", grouped(count / 1_000_000)),
    }
}

/// Icons, each in a square of 20 pixels.
const CUBE: &str = "M10 1l8 4.5v9l-8 4.5l-8-4.5v-9zM2 5.5l8 4.5l8-4.5M10 10v9";
const STACK: &str = "M10 2l9 4.5l-9 4.5l-9-4.5zM1 10.5l9 4.5l9-4.5M1 14.5l9 4.5l9-4.5";
const SERVER: &str = "M2 2h16v7h-16zM2 11h16v7h-16zM5 5.5h2M5 14.5h2";
const GLOBE: &str = "M1 10a9 9 0 0 0 18 0a9 9 0 0 0-18 0h18M10 1a4 9 0 0 0 0 18a4 9 0 0 0 0-18";
const RECENT_MS: u64 = 60_000;
/// Width up to which a map shrinks to fit the page. A wider one scrolls.
const SHRUNK_MAX: f64 = 1_900.0;
