//! Parts that several pages have: the blocks of an answer, links, and the form for a path.
//!
//! Must not: write text without escaping it.

use maud::{Html, html};
use weft_untrusted::printable;

use crate::Answer;
use crate::document::{Block, Finding, Level};
use crate::facts::Facts;

/// Text of an object or a user, without control characters.
pub(super) fn text(text: &str) -> String {
    printable(text, 2_000)
}

pub(super) fn url(path: &str, parameters: &[(&str, &str)]) -> String {
    let mut query = form_urlencoded::Serializer::new(String::new());
    format!("{path}?{}", query.extend_pairs(parameters).finish())
}

/// A link to the page of a pod or node.
pub(super) fn link(path: &str, name: &str) -> Html {
    html! { a href=(url(path, &[("name", name)])) { (text(name)) } }
}

/// The sign of a level, in its colour, and its word for screen readers.
pub(super) fn mark(level: Level) -> Html {
    let word = match level {
        Level::Problem => "problem",
        Level::Unknown => "unknown",
        Level::Warning => "warning",
        Level::Fine => "fine",
    };
    html! { span class={ "mark " (word) } role="img" aria-label=(word) { (level.sign()) } }
}

/// The verdict as the title, and all other findings.
pub(super) fn headline(answer: &Answer) -> Html {
    html! {
        @if let Some((first, others)) = answer.findings().split_first() {
            (title(first))
            (findings(others))
        }
    }
}

pub(super) fn title(finding: &Finding) -> Html {
    html! {
        h1 { (mark(finding.level)) (text(&finding.summary)) }
        p.sub { (text(&finding.details.join(" "))) }
    }
}

pub(super) fn findings(findings: &[&Finding]) -> Html {
    html! {
        ul.findings {
            @for finding in findings {
                li {
                    (mark(finding.level))
                    b { (text(&finding.summary)) }
                    p { (text(&finding.details.join(" "))) }
                }
            }
        }
    }
}

/// The names and values of an answer.
pub(super) fn fields(answer: &Answer) -> Html {
    html! {
        @for block in &answer.blocks {
            @if let Block::Fields(fields) = block { (definitions(fields)) }
        }
    }
}

pub(super) fn definitions(fields: &[(&str, String)]) -> Html {
    html! {
        dl {
            @for (name, value) in fields.iter().filter(|it| !it.1.is_empty()) {
                dt { (name) }
                dd { (text(value)) }
            }
        }
    }
}

pub(super) fn heading_row(headings: &[&str]) -> Html {
    html! { tr { @for heading in headings { th scope="col" { (heading) } } } }
}

/// The first rows of an answer's table. With `path`, the first cell of each row is a link.
pub(super) fn table(answer: &Answer, path: Option<&str>) -> Html {
    html! {
        @for block in &answer.blocks {
            @if let Block::Table(headings, rows) = block {
                table.list {
                    (heading_row(headings))
                    @for row in rows.iter().take(ROWS) {
                        tr {
                            @for (number, cell) in row.iter().enumerate() {
                                td { @if let (0, Some(path)) = (number, path) { (link(path, cell)) } @else { (text(cell)) } }
                            }
                        }
                    }
                }
                @if rows.len() > ROWS { p.sub { (rows.len() - ROWS) " more: find them by name." } }
            }
        }
    }
}

pub(super) fn path_form(from: &str, to: &str, probe: &str) -> Html {
    html! {
        form.question action="/path" {
            label { "From" input name="from" value=(text(from)) placeholder="shop/web-0" required; }
            label { "To" input name="to" value=(text(to)) placeholder="shop/db:5432" required; }
            @if !probe.is_empty() { label { "Packet" input name="probe" value=(text(probe)); } }
            button { "Trace" }
        }
    }
}

const ROWS: usize = 50;

/// Returns the words for a pod with a port on its node's switch, and for one without.
pub(super) fn pod_states(snapshot: &Facts) -> [&'static str; 2] {
    match snapshot.network.is_beside() {
        true => ["covered", "not covered"],
        false => ["connected", "not attached"],
    }
}
