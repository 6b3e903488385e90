//! `weft connections --requests`: the table of requests, below that of their connections.

use crate::connections::Connections;
use crate::document::{Block, Finding, Level};
use crate::words::{age, count, grouped};

pub(super) fn blocks(all: &Connections) -> Vec<Block> {
    let (mut rows, mut denied) = (Vec::new(), 0);
    for pair in &all.requests {
        for line in pair.lines() {
            denied += usize::from(line.is_denied);
            let verdict = if line.is_denied { " denied" } else { "" };
            rows.push(vec![
                pair.from.to_string(),
                pair.to.to_string(),
                pair.port.to_string(),
                format!("{} {}", line.method, line.path),
                line.host,
                format!("{}{verdict}", line.status),
                grouped(line.count),
                age(line.last_ms, all.coverage.now_ms),
            ]);
        }
    }
    if rows.is_empty() {
        let remedy = "None is selected, or none is recorded: only connections with HTTP rules pass the proxy. For rules that only record, run: weft suggest NAMESPACE --http";
        let finding = Finding::new(Level::Warning, "No requests").with([remedy]);
        return vec![Block::Finding(finding)];
    }
    let mut summary = format!("{} of requests", count(rows.len(), "kind"));
    summary.extend((denied > 0).then(|| format!(" ({denied} denied)")));
    let level = match all.coverage.lost_requests {
        0 => Level::Fine,
        _ => Level::Warning,
    };
    let headings = &[
        "from", "to", "port", "request", "host", "status", "count", "last",
    ];
    vec![
        Block::Finding(Finding::new(level, summary)),
        Block::Table(headings, rows),
    ]
}
