//! Formats of `list` and `find` (ovs-vsctl(8), Table Formatting Options), and columns of fixed
//! width.
//!
//! Widths count bytes, as in ovn-nbctl.

use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use weft_ovsdb::{ColumnType, Datum};

use super::value;

/// Rows with a value for each column.
pub(super) struct Table {
    pub(super) columns: Vec<(String, ColumnType)>,
    pub(super) rows: Vec<Vec<Datum>>,
}

/// Options for the text of a [`Table`].
#[derive(Args, Debug)]
pub(super) struct Style {
    /// Format of the table
    #[arg(short, long, value_enum, default_value = "list", help_heading = HEADING)]
    format: Format,
    /// Format of its cells [default: string]
    #[arg(short, long, value_enum, help_heading = HEADING)]
    data: Option<Data>,
    /// Omit the names of columns
    #[arg(long, alias = "no-heading", help_heading = HEADING)]
    no_headings: bool,
    /// Short for --data=bare --no-headings
    #[arg(long, help_heading = HEADING)]
    bare: bool,
    /// Indent JSON
    #[arg(long, help_heading = HEADING)]
    pretty: bool,
    /// Cut the cells of --format=table; 0 for no limit
    #[arg(long, value_name = "WIDTH", default_value_t = 0, help_heading = HEADING)]
    max_column_width: usize,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    List,
    Table,
    Csv,
    Html,
    Json,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Data {
    String,
    Bare,
    Json,
}

impl Style {
    /// Returns whether an empty line separates two tables.
    pub(super) fn separates_tables(&self) -> bool {
        !matches!(self.format, Format::Html | Format::Json)
    }

    pub(super) fn lines(&self, table: &Table) -> Vec<String> {
        let names: Vec<String> = table.columns.iter().map(|(name, _)| name.clone()).collect();
        let headings = (!self.no_headings && !self.bare).then(|| names.clone());
        let cells = |row: &Vec<Datum>| -> Vec<String> {
            row.iter()
                .zip(&table.columns)
                .map(|(datum, (_, kind))| self.cell(datum, kind))
                .collect()
        };
        let rows = table.rows.iter().map(cells);
        match self.format {
            Format::List => {
                let line = |(name, cell)| match headings {
                    Some(_) => format!("{name:<20}: {cell}"),
                    None => cell,
                };
                let blocks: Vec<Vec<_>> = rows
                    .map(|row| names.iter().zip(row).map(line).collect())
                    .collect();
                blocks.join(&String::new())
            }
            Format::Table => self.aligned(names.len(), headings, rows.collect()),
            Format::Csv => headings.into_iter().chain(rows).map(csv).collect(),
            Format::Html => html(&names, headings, rows),
            Format::Json => {
                let object = json!({"data": table.rows, "headings": names});
                let text = if self.pretty {
                    pretty(&object, 1)
                } else {
                    value::json(&object)
                };
                text.lines().map(str::to_owned).collect()
            }
        }
    }

    fn cell(&self, datum: &Datum, kind: &ColumnType) -> String {
        match self.data.or(self.bare.then_some(Data::Bare)) {
            None | Some(Data::String) => value::text(datum, kind),
            Some(Data::Bare) => value::bare(datum),
            Some(Data::Json) => value::json(&json!(datum)),
        }
    }

    fn aligned(
        &self,
        columns: usize,
        headings: Option<Vec<String>>,
        rows: Vec<Vec<String>>,
    ) -> Vec<String> {
        let limit = match self.max_column_width {
            0 => usize::MAX,
            limit => limit,
        };
        let width = |column: usize| {
            let cells = rows.iter().map(|row| row[column].len().min(limit));
            cells
                .chain(headings.iter().map(|row| row[column].len()))
                .max()
                .unwrap_or(0)
        };
        let widths: Vec<usize> = (0..columns).map(width).collect();
        let dashes = widths.iter().map(|width| "-".repeat(*width)).collect();
        let line = |row: Vec<String>| {
            let cells = row.iter().zip(&widths);
            let line: String = cells
                .map(|(cell, &width)| fit(cell, width, width + 1))
                .collect();
            line.trim_end_matches(' ').to_owned()
        };
        let head = headings.map(|headings| [headings, dashes]);
        head.into_iter().flatten().chain(rows).map(line).collect()
    }
}

/// Cuts the text to `limit` bytes, and fills it with spaces to `width`.
pub(super) fn fit(text: &str, limit: usize, width: usize) -> String {
    let text = &text[..text.floor_char_boundary(limit)];
    text.to_owned() + &" ".repeat(width.saturating_sub(text.len()))
}

/// Cuts the text to `limit` bytes, in a column that is four wider.
pub(super) fn column(text: &str, limit: usize) -> String {
    fit(text, limit, limit + 4)
}

fn csv(mut row: Vec<String>) -> String {
    for cell in row
        .iter_mut()
        .filter(|cell| cell.contains(['"', ',', '\n']))
    {
        *cell = format!("\"{}\"", cell.replace('"', "\"\""));
    }
    row.join(",")
}

fn html(
    names: &[String],
    headings: Option<Vec<String>>,
    rows: impl Iterator<Item = Vec<String>>,
) -> Vec<String> {
    let mut lines = vec!["<table border=1>".to_owned()];
    let headings = headings.into_iter().map(|row| ("th", row));
    for (tag, row) in headings.chain(rows.map(|row| ("td", row))) {
        lines.push("  <tr>".to_owned());
        for (name, cell) in names.iter().zip(row) {
            let escape = |text: &str| {
                text.replace('&', "&amp;")
                    .replace('<', "&lt;")
                    .replace('>', "&gt;")
                    .replace('"', "&quot;")
            };
            let content = match (tag, name.as_str()) {
                ("td", "_uuid") => format!(
                    "<a name=\"{}\">{}</a>",
                    escape(&cell),
                    escape(&fit(&cell, 8, 0))
                ),
                _ => link_uuids(&escape(&cell)),
            };
            lines.push(format!("    <{tag}>{content}</{tag}>"));
        }
        lines.push("  </tr>".to_owned());
    }
    lines.push("</table>".to_owned());
    lines
}

fn link_uuids(mut rest: &str) -> String {
    let mut text = String::new();
    while !rest.is_empty() {
        let uuid = rest.get(..36).filter(|start| value::uuid(start).is_some());
        let part = uuid.unwrap_or(&rest[..rest.ceil_char_boundary(1)]);
        match uuid {
            Some(uuid) => text += &format!("<a href=\"#{uuid}\">{uuid:.8}</a>"),
            None => text += part,
        }
        rest = &rest[part.len()..];
    }
    text
}

/// Indents as Open vSwitch does: a closing bracket gets no line of its own.
fn pretty(value: &Value, depth: usize) -> String {
    let line =
        |key: &str, value| format!("\n{}{key}{}", "  ".repeat(depth), pretty(value, depth + 1));
    match value {
        Value::Array(elements) => {
            let lines: Vec<_> = elements.iter().map(|element| line("", element)).collect();
            format!("[{}]", lines.join(","))
        }
        Value::Object(members) => {
            let lines: Vec<_> = members
                .iter()
                .map(|(key, value)| line(&format!("\"{key}\": "), value))
                .collect();
            format!("{{{}}}", lines.join(","))
        }
        _ => value::json(value),
    }
}

const HEADING: &str = "Output of list and find";
