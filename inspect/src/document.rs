//! The text of an answer: findings and tables, laid out for a terminal of any width or for a pipe.
//!
//! Invariant: all text is escaped here, so no name can control the terminal or start a line.
//! Must not: express anything by colour alone.

use anstyle::AnsiColor;
use serde::Serialize;
use textwrap::core::display_width;
use textwrap::{Options, WordSplitter};
use weft_untrusted::printable;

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
        let (text, indent) = (printable(text, TEXT_MAX), " ".repeat(indent));
        let options = Options::new(self.layout.width.map_or(usize::MAX, |it| it.clamp(20, 80)))
            .initial_indent(start)
            .subsequent_indent(&indent)
            .word_splitter(WordSplitter::NoHyphenation);
        for line in textwrap::wrap(&text, options) {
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
        let mut lines = vec![Vec::from_iter(headings.iter().map(|it| it.to_uppercase()))];
        lines.extend(
            rows.iter()
                .map(|row| row.iter().map(|it| printable(it, TEXT_MAX)).collect()),
        );
        let mut widths = vec![0; headings.len()];
        for line in &lines {
            for (width, cell) in widths.iter_mut().zip(line) {
                *width = (display_width(cell) + 2).max(*width);
            }
        }
        if self
            .layout
            .width
            .is_none_or(|most| widths.iter().sum::<usize>() <= most + 2)
        {
            for line in lines {
                let pad = |(cell, width): (&String, &usize)| {
                    cell.clone() + &" ".repeat(width - display_width(cell))
                };
                self.line(&line.iter().zip(&widths).map(pad).collect::<String>());
            }
            return;
        }
        for row in rows {
            let (first, rest) = row.split_at(row.len().min(2));
            self.wrap("", 2, &first.join("  "));
            let rest = headings
                .iter()
                .skip(2)
                .zip(rest)
                .filter(|it| !it.1.is_empty());
            let rest = Vec::from_iter(rest.map(|(heading, cell)| format!("{heading}: {cell}")));
            if !rest.is_empty() {
                self.wrap("  ", 2, &rest.join(", "));
            }
        }
    }
}

/// Length of a sentence or cell, in characters.
const TEXT_MAX: usize = 2_000;
