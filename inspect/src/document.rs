//! The text of an answer: findings and tables, laid out for a terminal of any width or for a pipe.
//!
//! Invariant: all text is escaped here, so no name can control the terminal or start a line.
//! Must not: express anything by colour alone, or cut anything from what a pipe gets.

use std::collections::BTreeMap;

use anstyle::AnsiColor;
use serde::Serialize;
use textwrap::core::{Word, display_width};
use textwrap::{Options, WordSeparator, WordSplitter};
use weft_untrusted::printable;

use crate::words::list;

/// How text is laid out.
#[derive(Clone, Copy, Debug, Default)]
pub struct Layout {
    /// Number of columns. Sentences use at most 80 of them. `None`: lines are not wrapped, and a
    /// trace ends with its result for scripts.
    pub width: Option<usize>,
    /// True if marks have colours.
    pub has_colour: bool,
}

/// How serious a finding is, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Level {
    Problem,
    Unknown,
    Warning,
    Fine,
}

impl Level {
    pub(crate) fn sign(self) -> char {
        match self {
            Level::Problem => '✗',
            Level::Unknown => '?',
            Level::Warning => '!',
            Level::Fine => '✓',
        }
    }
}

/// One sentence about what is the case, then sentences with the reason and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    pub(crate) level: Level,
    pub(crate) summary: String,
    pub(crate) details: Vec<String>,
}

impl Finding {
    pub(crate) fn new(level: Level, summary: impl Into<String>) -> Finding {
        Finding {
            level,
            summary: summary.into(),
            details: Vec::new(),
        }
    }

    pub(crate) fn problem(summary: impl Into<String>) -> Finding {
        Finding::new(Level::Problem, summary)
    }

    pub(crate) fn unknown(summary: impl Into<String>) -> Finding {
        Finding::new(Level::Unknown, summary)
    }

    pub(crate) fn warning(summary: impl Into<String>) -> Finding {
        Finding::new(Level::Warning, summary)
    }

    pub(crate) fn fine(summary: impl Into<String>) -> Finding {
        Finding::new(Level::Fine, summary)
    }

    pub(crate) fn with(mut self, details: impl IntoIterator<Item = impl Into<String>>) -> Finding {
        self.details.extend(details.into_iter().map(Into::into));
        self
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Block {
    Finding(Finding),
    /// Names and values.
    Fields(Vec<(&'static str, String)>),
    /// Headings, and rows with as many cells.
    Table(&'static [&'static str], Vec<Vec<String>>),
    /// A table of which a terminal gets only this many rows.
    LongTable(&'static [&'static str], Vec<Vec<String>>, usize),
    /// Lines that are never wrapped.
    Listing(String),
    /// A line that only pipes get.
    ForScripts(String),
}

pub(crate) fn render(blocks: &[Block], layout: Layout) -> String {
    let mut out = Output {
        text: String::new(),
        layout,
    };
    for block in blocks {
        match block {
            Block::Finding(finding) => out.finding(finding),
            Block::Fields(fields) => {
                let width = fields.iter().map(|it| it.0.len()).max().unwrap_or(0);
                for (name, value) in fields.iter().filter(|it| !it.1.is_empty()) {
                    out.wrap(&format!("  {name:width$}  "), width + 4, value);
                }
            }
            Block::Table(headings, rows) => out.table(headings, rows),
            Block::LongTable(headings, rows, most) => {
                let (shown, more) =
                    rows.split_at(layout.width.map_or(usize::MAX, |_| *most).min(rows.len()));
                out.table(headings, shown);
                if !more.is_empty() {
                    out.wrap(
                        "",
                        0,
                        &format!("… and {} more. A pipe gets all.", more.len()),
                    );
                }
            }
            Block::Listing(text) => text
                .lines()
                .for_each(|it| out.line(&printable(it, usize::MAX))),
            Block::ForScripts(line) if layout.width.is_none() => out.wrap("", 0, line),
            Block::ForScripts(_) => {}
        }
    }
    out.text
}

struct Output {
    text: String,
    layout: Layout,
}

impl Output {
    fn line(&mut self, line: &str) {
        self.text += line.trim_end();
        self.text.push('\n');
    }

    /// Writes `start` and the text. Further lines are indented.
    fn wrap(&mut self, start: &str, indent: usize, text: &str) {
        let most = self.layout.width.map_or(usize::MAX, |_| TEXT_MAX);
        self.wrap_whole(start, indent, &printable(text, most));
    }

    /// Like [`Output::wrap`], for a text that is printable, and that must not be cut.
    fn wrap_whole(&mut self, start: &str, indent: usize, text: &str) {
        let indent = " ".repeat(indent);
        let options = Options::new(self.layout.width.map_or(usize::MAX, |it| it.clamp(20, 80)))
            .initial_indent(start)
            .subsequent_indent(&indent)
            .word_separator(WordSeparator::Custom(words))
            .word_splitter(WordSplitter::NoHyphenation);
        for line in textwrap::wrap(text, options) {
            self.line(&line);
        }
    }

    fn finding(&mut self, finding: &Finding) {
        let mark = finding.level.sign();
        let colour = match finding.level {
            Level::Problem => AnsiColor::Red,
            Level::Unknown | Level::Warning => AnsiColor::Yellow,
            Level::Fine => AnsiColor::Green,
        };
        let style = self.layout.has_colour.then(|| colour.on_default().bold());
        let style = style.unwrap_or_default();
        self.wrap(&format!("{style}{mark}{style:#} "), 2, &finding.summary);
        for detail in &finding.details {
            self.wrap("  ", 2, detail);
        }
    }

    /// Writes aligned columns. If they do not fit, each row becomes a paragraph.
    fn table(&mut self, headings: &[&str], rows: &[Vec<String>]) {
        let cells = |row: &Vec<String>| row.iter().map(|it| printable(it, usize::MAX)).collect();
        let mut rows = Vec::from_iter(rows.iter().map(cells));
        if self.layout.width.is_some() {
            shorten_lists(&mut rows);
        }
        let top = Vec::from_iter(headings.iter().map(|it| it.to_uppercase()));
        let lines = Vec::from_iter([&top].into_iter().chain(&rows));
        let mut widths = vec![0; headings.len()];
        for line in lines.iter().copied() {
            for (width, cell) in widths.iter_mut().zip(line) {
                // A pipe gets whole lists. One of them must not pad all other lines to its length.
                let own = Some(display_width(cell) + 2);
                let own = own.filter(|it| *it <= COLUMN_MAX || self.layout.width.is_some());
                *width = own.unwrap_or(0).max(*width);
            }
        }
        if self
            .layout
            .width
            .is_none_or(|most| widths.iter().sum::<usize>() <= most + 2)
        {
            for line in lines {
                let pad = |(cell, width): (&String, &usize)| {
                    cell.clone() + &" ".repeat(width.saturating_sub(display_width(cell)).max(2))
                };
                self.line(&line.iter().zip(&widths).map(pad).collect::<String>());
            }
            return;
        }
        for row in &rows {
            self.paragraph(headings, row);
        }
    }

    /// Writes the first two cells of a row on one line, and the others with their headings on the
    /// next. A cell that does not fit there starts a new line.
    fn paragraph(&mut self, headings: &[&str], row: &[String]) {
        let width = self.layout.width.map_or(usize::MAX, |it| it.clamp(20, 80));
        let titled = |(heading, cell): (&&str, &String)| format!("{heading}: {cell}");
        let first = Vec::from_iter(row.iter().take(2).map(String::as_str)).join("  ");
        let together = if display_width(&first) <= width { 2 } else { 1 };
        let start = match headings.iter().zip(row).next() {
            Some(cell) if together == 1 => titled(cell),
            _ => first,
        };
        self.wrap_whole("", 4, &start);
        let rest = headings.iter().zip(row).skip(together);
        let mut line = String::new();
        for cell in rest.filter(|it| !it.1.is_empty()).map(titled) {
            if !line.is_empty() && display_width(&line) + display_width(&cell) + 4 > width {
                self.wrap_whole("  ", 4, &std::mem::take(&mut line));
            }
            line += if line.is_empty() { "" } else { ", " };
            line += &cell;
        }
        if !line.is_empty() {
            self.wrap_whole("  ", 4, &line);
        }
    }
}

/// Divides a line after its spaces. A word that is too long for a line is also divided after its
/// slashes, so that `namespace/name` keeps both names whole.
fn words(line: &str) -> Box<dyn Iterator<Item = Word<'_>> + '_> {
    let words = line.split_inclusive(' ').flat_map(|word| {
        let is_long = word.len() > WORD_MAX;
        word.split_inclusive(move |it| is_long && it == '/')
    });
    Box::new(words.map(Word::from))
}

/// Shortens the long lists in the cells of a table, except in rows that would then look alike.
fn shorten_lists(rows: &mut [Vec<String>]) {
    let short = |row: &Vec<String>| Vec::from_iter(row.iter().map(|it| list(it.split(", "))));
    let mut uses = BTreeMap::<_, usize>::new();
    for row in &*rows {
        *uses.entry(short(row)).or_default() += 1;
    }
    for row in rows {
        let short = short(row);
        if uses.get(&short) == Some(&1) {
            *row = short;
        }
    }
}

/// Length of a word that fits into a line after a heading, in bytes.
const WORD_MAX: usize = 70;
/// Length of a sentence in a terminal, in characters.
const TEXT_MAX: usize = 2_000;

/// Widest cell that the other cells of its column are aligned with, in columns of a terminal.
const COLUMN_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    fn text(rows: &[[&str; 3]], width: Option<usize>) -> String {
        let rows = rows.iter().map(|it| it.map(str::to_owned).into()).collect();
        let table = Block::LongTable(&["from", "to", "rule"], rows, 2);
        render(
            &[table],
            Layout {
                width,
                has_colour: false,
            },
        )
    }

    #[test]
    fn the_longest_names_fit_into_80_columns_and_are_broken_only_at_their_slash() {
        let [namespace, one, other] = ["n", "a", "b"].map(|it| format!("{it}-").repeat(31) + it);
        let [from, to] = [&one, &other].map(|it| format!("{namespace}/{it}"));
        let expected = format!(
            "from: {namespace}/\n    {one}\n  to: {namespace}/\n    {other}\n  rule: denied\n"
        );
        assert_eq!(text(&[[&from, &to, "denied"]], Some(80)), expected);
    }

    #[test]
    fn a_very_long_cell_in_a_pipe_lengthens_only_its_own_line() {
        let long = "a, ".repeat(1_000) + "b";
        let expected = format!("FROM  TO  RULE\n{long}  x   denied\nc     y   denied\n");
        let rows = [[&*long, "x", "denied"], ["c", "y", "denied"]];
        assert_eq!(text(&rows, None), expected);
    }

    #[test]
    fn a_terminal_gets_short_lists_unless_rows_differ_in_them_and_a_pipe_gets_all() {
        let [one, other] = ["g", "h"].map(|it| format!("a, b, c, d, e, f, {it}"));
        let different = [[&*one, "x", ""], [&other, "y", ""], ["last", "z", ""]];
        let short = text(&different, Some(80));
        assert_eq!(
            (
                short.matches("f and 1 more").count(),
                short.contains("last")
            ),
            (2, false)
        );
        for whole in [
            text(&different, None),
            text(&[[&one, "x", ""], [&other, "x", ""]], Some(80)),
        ] {
            assert!(
                whole.contains(&one) && whole.contains(&other) && !whole.contains("more"),
                "{whole}"
            );
        }
    }
}
