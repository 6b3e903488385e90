//! The reachability matrix: rows send, columns receive, and a cell is a round-trip time or the
//! reason why there is none.
//!
//! ```text
//!                        1      2      3
//!  1  shop/front-0  n1   ·   0.21   0.34
//!  2  stock/db      n2 0.22     ·      –
//! ```
//!
//! The matrix fits a given width: with many pods the cells shrink to a mark, then the columns are
//! split into blocks.
//!
//! `report.refused` lists the parts of the manifests that weft has refused.

use std::collections::HashMap;

use weft_fabric::probe::{Family, Probe};
use weft_untrusted::printable;

use super::report::{Pair, Report};
use crate::terminal::{Colour, Tone};

/// Renders a matrix for each probe and address family, then the legend.
pub(super) fn render(report: &Report, probes: &[Probe], colour: Colour, width: usize) -> String {
    let mut text = String::new();
    for &probe in probes {
        for family in Family::ALL {
            let pairs = Vec::from_iter(report.pairs.iter().filter(|it| it.is_of(probe, family)));
            if !pairs.is_empty() {
                let title = format!("{probe} over {}", name(family));
                text += &grid(report, &pairs, &title, colour, width);
            }
        }
    }
    text + &legend(report, colour)
}

/// Lists the unexpected results, then counts all results.
pub(super) fn summary(report: &Report, colour: Colour) -> String {
    let wrong = Vec::from_iter(report.pairs.iter().filter(|it| !it.is_as_expected()));
    let talk = report.pairs.iter().filter(|pair| pair.reached).count();
    let total = report.pairs.len();
    let mut text = String::new();
    for pair in wrong.iter().take(WRONG_SHOWN_MAX) {
        let port = pair.port.map(|port| format!(":{port}")).unwrap_or_default();
        let what = if pair.reached {
            "should be isolated, but was reached"
        } else {
            "should be reached, but was not"
        };
        let line = format!(
            "{} → {}: {}{port} over {} {what}",
            pair.from,
            pair.to,
            pair.proto,
            name(pair.family)
        );
        text += &(colour.paint(Tone::Bad, line) + "\n");
    }
    if wrong.len() > WRONG_SHOWN_MAX {
        text += &format!("… and {} more\n", wrong.len() - WRONG_SHOWN_MAX);
    }
    let verdict_for = |wrong: usize| match wrong {
        0 if report.refused.is_empty() => colour.paint(Tone::Good, "all as expected"),
        0 => colour.paint(Tone::Notice, "as expected without what was refused"),
        count => colour.paint(Tone::Bad, format!("{count} unexpected")),
    };
    let (silent, verdict) = (total - talk, verdict_for(wrong.len()));
    text += &format!("{total} probes: {talk} answered, {silent} not; {verdict}\n");
    let services = &report.services;
    if !services.is_empty() {
        let reached = services.iter().filter(|row| row.reached).count();
        let wrong = services.iter().filter(|row| !row.is_as_expected).count();
        let total = services.len();
        let (silent, verdict) = (total - reached, verdict_for(wrong));
        text +=
            &format!("{total} probes of Services: {reached} reached, {silent} not; {verdict}\n");
    }
    if report.skips_cilium {
        let line = "Cilium's policies were not enforced; weft preview and weft assert judge them with --manifests.";
        text += &(colour.paint(Tone::Notice, line) + "\n");
    }
    for refusal in &report.refused {
        let line = format!("refused: {}", printable(refusal, REFUSAL_MAX));
        text += &(colour.paint(Tone::Bad, line) + "\n");
    }
    text
}

fn grid(report: &Report, pairs: &[&Pair], title: &str, colour: Colour, width: usize) -> String {
    let by_ends: HashMap<(&str, &str), &Pair> = pairs
        .iter()
        .map(|pair| ((pair.from.as_str(), pair.to.as_str()), *pair))
        .collect();
    let pods = &report.pods;
    let names = pods.iter().map(|pod| pod.name.chars().count());
    let name_width = names.max().unwrap_or(0).min(NAME_WIDTH_MAX);
    let nodes = pods.iter().filter_map(|pod| pod.node.as_ref());
    let node_width = nodes.map(|node| node.chars().count()).max().unwrap_or(0);
    let label_width = 5 + name_width + 1 + node_width;
    let room = width.saturating_sub(label_width);
    let detailed = pods.len() * CELL_WIDTH <= room;
    let cell_width = if detailed { CELL_WIDTH } else { MARK_WIDTH };
    let block = (room / cell_width).max(1);
    let unit = if detailed {
        ", round-trip times in ms"
    } else {
        ""
    };
    let faint = |text: String| colour.paint(Tone::Faint, text);
    let mut text = format!("{}{unit}\n", colour.paint(Tone::Strong, title));
    for first in (0..pods.len()).step_by(block) {
        let columns = pods.iter().enumerate().skip(first).take(block);
        text += &" ".repeat(label_width);
        for (column, _) in columns.clone() {
            text += &faint(format!("{:>cell_width$}", column + 1));
        }
        text.push('\n');
        for (row, from) in pods.iter().enumerate() {
            let number = faint(format!("{:>3}", row + 1));
            let mut name = from.name.as_str();
            // Names often differ only at their end, so a long one gets lines of its own.
            if name.chars().count() > name_width {
                let separator = if name.len() + 5 > width {
                    "/\n     "
                } else {
                    "/"
                };
                text += &format!("     {}\n", name.replacen('/', separator, 1));
                name = "↑";
            }
            let node = from.node.as_deref().unwrap_or("");
            let node = faint(format!("{node:<node_width$}"));
            text += &format!("{number}  {name:<name_width$} {node}");
            for (column, to) in columns.clone() {
                let pair = by_ends.get(&(from.name.as_str(), to.name.as_str()));
                let (tone, cell) = match row == column {
                    true => (Tone::Faint, "·".to_owned()),
                    false => cell(pair.copied(), detailed),
                };
                text += &colour.paint(tone, format!("{cell:>cell_width$}"));
            }
            text.push('\n');
        }
        text.push('\n');
    }
    text
}

fn cell(pair: Option<&Pair>, detailed: bool) -> (Tone, String) {
    let Some(pair) = pair else {
        return (Tone::Faint, " ".to_owned());
    };
    let rtt_us = pair.rtt_us.unwrap_or(0);
    match (pair.reached, pair.expected) {
        (true, true) if detailed && rtt_us > SLOW_US => (Tone::Notice, milliseconds(rtt_us)),
        (true, true) if detailed => (Tone::Good, milliseconds(rtt_us)),
        (true, true) => (Tone::Good, "✓".to_owned()),
        (false, false) => (Tone::Faint, ISOLATED.to_owned()),
        (false, true) => (Tone::Bad, if detailed { "LOST" } else { "✗" }.to_owned()),
        (true, false) => (Tone::Bad, if detailed { "LEAK" } else { "!" }.to_owned()),
    }
}

/// Formats a time in milliseconds with at most five characters.
fn milliseconds(rtt_us: u64) -> String {
    let (whole, part) = (rtt_us / 1000, rtt_us % 1000);
    match whole {
        0..10 => format!("{whole}.{:02}", part / 10),
        10..100 => format!("{whole}.{}", part / 100),
        _ => whole.to_string(),
    }
}

fn legend(report: &Report, colour: Colour) -> String {
    let has = |reached: bool, expected: bool| {
        let mut pairs = report.pairs.iter();
        pairs.any(|pair| pair.reached == reached && pair.expected == expected)
    };
    let mut text = String::new();
    if has(false, false) {
        text += ISOLATED;
        text += " not reached, as expected: the pods are on different routers, the port is not declared, or a policy denies it\n";
    }
    if has(false, true) {
        text += &colour.paint(Tone::Bad, "LOST ✗");
        text += " should be reached, but was not\n";
    }
    if has(true, false) {
        text += &colour.paint(Tone::Bad, "LEAK !");
        text += " should be isolated, but was reached\n";
    }
    text
}

/// Name of an address family in text.
fn name(family: Family) -> &'static str {
    match family {
        Family::Ipv4 => "IPv4",
        Family::Ipv6 => "IPv6",
    }
}

/// Round-trip times above this are highlighted: on one machine, packets are faster unless something
/// had to wait.
const SLOW_US: u64 = 20_000;
const CELL_WIDTH: usize = 7;
const MARK_WIDTH: usize = 3;
const NAME_WIDTH_MAX: usize = 32;
const WRONG_SHOWN_MAX: usize = 20;
/// Number of characters of a refusal that are shown.
const REFUSAL_MAX: usize = 512;
const ISOLATED: &str = "–";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demo::report::Pod;

    /// Builds a report with the pods `a/p1`… on n1 and n2. `outcome` returns `reached` and
    /// `expected` for two pod numbers.
    fn report(count: usize, outcome: impl Fn(usize, usize) -> (bool, bool)) -> Report {
        let name = |number: usize| format!("a/p{number}");
        let mut report = Report {
            pods: (1..=count)
                .map(|number| Pod {
                    name: name(number),
                    node: Some(format!("n{}", number % 2 + 1)),
                    ips: vec![],
                })
                .collect(),
            ..Report::default()
        };
        for from in 1..=count {
            for to in (1..=count).filter(|to| *to != from) {
                let (reached, expected) = outcome(from, to);
                report.pairs.push(Pair {
                    from: name(from),
                    to: name(to),
                    family: Family::Ipv4,
                    proto: "icmp",
                    port: None,
                    reached,
                    expected,
                    rtt_us: reached.then_some(214),
                });
            }
        }
        report
    }

    #[test]
    fn a_small_matrix_shows_times_isolation_and_errors() {
        let report = report(3, |from, to| match (from, to) {
            (1, 3) => (false, true),
            (3, 1) => (true, false),
            (2, 3) | (3, 2) => (false, false),
            _ => (true, true),
        });
        assert_eq!(
            render(&report, &[Probe::Icmp], Colour::Off, 100),
            "icmp over IPv4, round-trip times in ms\n\
             \x20                 1      2      3\n\
             \x20 1  a/p1 n2      ·   0.21   LOST\n\
             \x20 2  a/p2 n1   0.21      ·      –\n\
             \x20 3  a/p3 n2   LEAK      –      ·\n\n\
             – not reached, as expected: the pods are on different routers, the port is not declared, or a policy denies it\n\
             LOST ✗ should be reached, but was not\n\
             LEAK ! should be isolated, but was reached\n"
        );
        assert_eq!(
            summary(&report, Colour::Off),
            "a/p1 → a/p3: icmp over IPv4 should be reached, but was not\n\
             a/p3 → a/p1: icmp over IPv4 should be isolated, but was reached\n\
             6 probes: 3 answered, 3 not; 2 unexpected\n"
        );
    }

    #[test]
    fn no_line_is_wider_than_the_terminal_with_any_number_of_pods() {
        for count in [2, 8, 12, 13, 30, 31, 90] {
            let report = report(count, |_, _| (true, true));
            let text = render(&report, &[Probe::Icmp], Colour::Off, 100);
            for line in text.lines() {
                assert!(line.chars().count() <= 100, "{count} pods: {line}");
            }
            // Every pair has a cell.
            let cells = text.matches(" 0.21").count() + text.matches('✓').count();
            assert_eq!(cells, count * (count - 1), "{count} pods");
        }
    }

    #[test]
    fn names_of_63_characters_are_whole_in_80_columns() {
        let mut report = report(2, |_, _| (true, true));
        let long = "n".repeat(62);
        for (pod, number) in report.pods.iter_mut().zip(1..) {
            pod.name = format!("{long}s/{long}{number}");
        }
        let text = render(&report, &[Probe::Icmp], Colour::Off, 80);
        assert!(text.lines().all(|it| it.chars().count() <= 80), "{text}");
        assert!(
            (1..=2).all(|it| text.contains(&format!("{long}{it}"))),
            "{text}"
        );
    }

    #[test]
    fn times_keep_their_width() {
        for (us, text) in [
            (0, "0.00"),
            (214, "0.21"),
            (9_999, "9.99"),
            (12_345, "12.3"),
            (123_456, "123"),
        ] {
            assert_eq!(milliseconds(us), text);
        }
    }
}
