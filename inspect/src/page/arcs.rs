//! Traffic between nodes, as arcs above the overview's table of pods, in which a column is a node.
//! A *folded* column stands for several nodes, and gets no arc.

use std::collections::BTreeMap;

use maud::{Html, html};

use super::parts::text;
use crate::exam::TunnelTraffic;
use crate::grid::Column;
use crate::words::{duration, size};

/// Returns a row of the table. `None` without traffic. An arc is wider for more bytes, and dashed
/// if it is idle.
pub(super) fn row(columns: &[Column], traffic: &[TunnelTraffic]) -> Option<Html> {
    let find = |name: &String| {
        columns
            .iter()
            .position(|it| it.folded.is_none() && it.name == *name)
    };
    let mut arcs = BTreeMap::new();
    for it in traffic {
        if let (Some(from), Some(to)) = (find(&it.from), find(&it.to)) {
            let (from, to) = ((from, &it.from), (to, &it.to));
            let (bytes, idle) = arcs
                .entry((from.min(to), from.max(to)))
                .or_insert((0u64, u64::MAX));
            (*bytes, *idle) = (bytes.saturating_add(it.bytes), it.idle_ms.min(*idle));
        }
    }
    let most = arcs.values().map(|it| it.0).max()?.max(1);
    let total = arcs.values().map(|it| it.0).fold(0, u64::saturating_add);
    Some(html! {
        tr.arcs {
            th scope="row" { "tunnels" small { (size(total)) " so far" } }
            td colspan=(columns.len()) {
                svg viewBox=(format!("0 0 {} 100", columns.len() * 100)) preserveAspectRatio="none" {
                    @for (((left, one), (right, other)), (bytes, idle)) in arcs {
                        @let (from, to) = (left * 100 + 50, right * 100 + 50);
                        @let top = 75.0 - 100.0 * (right - left) as f64 / (columns.len().max(2) - 1) as f64;
                        path.idle[idle > IDLE_MS] role="img" d=(format!("M{from} 100C{from} {top:.0} {to} {top:.0} {to} 100"))
                            stroke-width=(format!("{:.1}", 1.0 + 3.0 * bytes as f64 / most as f64)) {
                            title {
                                (text(one)) " ⇄ " (text(other)) ": " (size(bytes))
                                @if idle > IDLE_MS { ", idle for " (duration(idle)) }
                            }
                        }
                    }
                }
            }
        }
    })
}

const IDLE_MS: u64 = 30_000;
