//! `docs/reference/columns.md`, generated from the table.

use std::fmt::Write as _;

use super::{Setting, Support, TABLES};

/// Returns the text of `docs/reference/columns.md`.
#[must_use]
pub fn markdown() -> String {
    let mut text = String::from(INTRODUCTION);
    for support in TABLES.iter().filter(|support| support.reason.is_empty()) {
        let _ = write!(
            text,
            "\n## {}\n\n| column or option | weft | |\n| --- | --- | --- |\n",
            support.name
        );
        for setting in support.settings {
            write_setting(&mut text, setting);
        }
    }
    text.push_str("\n## Tables without effect\n\n| table | reason |\n| --- | --- |\n");
    for support in TABLES.iter().filter(|support| !support.reason.is_empty()) {
        let _ = writeln!(text, "| {} | {} |", support.name, support.reason);
    }
    text
}

fn write_setting(text: &mut String, setting: &Setting) {
    let support = match setting.support {
        Support::Served => "served",
        Support::Refused => "**refused**",
        Support::Idle => "no effect",
        // Its keys have lines of their own.
        Support::Keys => return,
    };
    let (column, reason) = (setting.column, setting.text);
    let _ = match setting.key {
        None => writeln!(text, "| `{column}` | {support} | {reason} |"),
        Some(key) => writeln!(text, "| `{column}:{key}` | {support} | {reason} |"),
    };
}

const INTRODUCTION: &str = "\
# Columns of the northbound database

Generated from `schema/src/nb/support/table.rs` by `cargo xtask docs`; edit the table there, not this page.

weft's northbound database has every table and column of OVN's, so that clients of OVN can use it. This page says what weft does with each column, and with each option that \
ovn-nb(5) describes.

- **served**: it has the effect that ovn-nb(5) describes, with the limits given here.
- **refused**: it has no effect, and the controller's log says so. One message reports each such column or option. It names the first row that sets it.
- **no effect**: it needs none here.

The controller also reports an option that this page does not list. Keys that start with `weft-` are weft's own ([load-balancing.md](../design/load-balancing.md#the-rows-of-a-service)).
";
