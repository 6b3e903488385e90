//! `weft trace --svg`: the verdict and the paths of a trace, as a file for a ticket or a chat.
//!
//! The font is monospaced, so that the width of a text follows from its length.
//!
//! Must not: refer to another file, or contain a script.

use maud::{Html, html};
use textwrap::core::display_width;

use super::parts::text;
use super::path::drawn;
use crate::Answer;
use crate::document::{Layout, Level};
use crate::facts::{Facts, Hop, PathFacts};

impl Facts {
    /// Returns an SVG document with the answer to a trace.
    #[must_use]
    pub fn picture(&self, answer: &Answer) -> String {
        let paths = drawn(self).into_iter().take(PATHS);
        let rows = Vec::from_iter(paths.map(|(level, path)| row(level, path)));
        let words = answer.text(Layout {
            width: Some(80),
            has_colour: false,
        });
        let top = (words.lines().count() + 2) * GAP;
        let width = rows
            .iter()
            .map(|it| it.1)
            .fold(80 * LETTER + 2 * GAP, usize::max);
        let picture = html! {
                svg xmlns="http://www.w3.org/2000/svg" width=(width) height=(top + rows.len() * ROW + GAP) font-family="monospace" font-size="13" fill="#15181e" {
                    rect width="100%" height="100%" fill="#fff" {}
                    @for (number, line) in words.lines().enumerate() {
                        text x=(GAP) y=(number * GAP + 32) xml:space="preserve" font-weight=[(number == 0).then_some("bold")] { (line) }
                    }
                    @for (number, (row, _)) in rows.iter().enumerate() {
                        g transform=(format!("translate(0 {})", top + number * ROW)) { (row) }
                    }
                }
        };
        picture.into_string() + "\n"
    }
}

/// Returns a path with a box for each node, and its width.
fn row(level: Level, path: &PathFacts) -> (Html, usize) {
    let (mut nodes, mut hops, mut x) = (Vec::new(), Vec::new(), 0);
    for (node, leg) in path.nodes.iter().zip(path.hops.split(Hop::crosses_nodes)) {
        let start = x + GAP;
        x = start + GAP;
        for hop in leg {
            let hop = text(&hop.label());
            let width = display_width(&hop) * LETTER + GAP;
            hops.push((hop, x, width));
            x += width + GAP;
        }
        x = x.max(start + display_width(&text(node)) * LETTER + 2 * GAP);
        nodes.push((text(node), start, x - start));
    }
    let colour = match level {
        Level::Problem => "#c9330f",
        Level::Unknown | Level::Warning => "#8f6100",
        Level::Fine => "#1c7a4b",
    };
    let row = html! {
        @for (name, start, width) in nodes {
            rect x=(start) width=(width) height="76" rx="12" fill="#f1f3f6" {}
            text x=(start + GAP) y="22" fill="#646c7a" { (name) }
        }
        path d=(format!("M{} 48H{x}", 2 * GAP)) stroke=(colour) stroke-width="2" {}
        @for (name, start, width) in hops {
            rect x=(start) y="33" width=(width) height="30" rx="6" fill="#fff" stroke="#cdd2da" {}
            text x=(start + width / 2) y="52" text-anchor="middle" { (name) }
        }
        text x=(x + LETTER) y="55" font-size="22" fill=(colour) { (level.sign()) }
    };
    (row, x + 2 * GAP)
}

const PATHS: usize = 8;
/// Width of a character, in pixels.
const LETTER: usize = 8;
const GAP: usize = 20;
const ROW: usize = 88;
