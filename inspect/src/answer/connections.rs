//! `weft connections`: the recorded connections as a table, as lines of text, or as JSON.
//!
//! Switches count connections, and each replica sums these counts in its *record* (`record.rs`). A
//! *line* of it has the connections with one sender, receiver, protocol, port and verdict. The
//! *selection* is the user's filter, and the *coverage* gives the start of the record and its gaps.
//!
//! A switch *folds* many counters into one to limit their number. If a line has lost its receiver
//! that way, a selection by address or domain name cannot match it, but a wider one shows it.
//!
//! Must not: print lines without their coverage.

use serde_json::json;
use weft_untrusted::printable;

use super::{Answer, json_line};
use crate::connections::{ANY, Connection, Connections, Coverage, End, EndKind, News, Verdict};
use crate::document::{Block, Finding, Level};
use crate::facts::Facts;
use crate::words::{age, count, duration, grouped, list, time_of_day, whole_list};

/// Returns the connections in the merged snapshots of all replicas.
///
/// # Errors
/// A sentence about why there are none, such as an unknown name.
pub fn connections_of(snapshot: &Facts) -> Result<Connections, String> {
    if let Some(failure) = &snapshot.failure {
        return Err(failure.message.clone());
    }
    let listed = snapshot.network.connections.clone();
    let mut all = listed
        .filter(|_| snapshot.is_ready)
        .ok_or(super::NOT_READY)?;
    all.finish();
    let nodes = snapshot.nodes.iter();
    // Only the replica that owns a node reads its counts. `is_kept` is false if none of the
    // replicas that have answered owns it.
    let absent = nodes.filter(|(_, it)| !it.is_kept || it.trouble.is_some());
    all.coverage.absent_nodes = absent.map(|(name, _)| name.clone()).collect();
    Ok(all)
}

/// Adds nodes to the number of those that were not asked for their latest counts.
pub fn add_unread_nodes(snapshot: &mut Facts, nodes: usize) {
    if let Some(all) = &mut snapshot.network.connections {
        all.coverage.unread_nodes = all.coverage.unread_nodes.saturating_add(nodes);
    }
}

pub(super) fn answer(snapshot: &Facts, has_requests: bool) -> Answer {
    let all = match connections_of(snapshot) {
        Ok(all) => all,
        Err(reason) => return Answer::unknown(&reason),
    };
    let (lines, now_ms) = (&all.connections, all.coverage.now_ms);
    let mut answer = Answer::of(vec![finding(lines, &all.coverage)], json!(all));
    let has_services = lines.iter().any(|it| !it.services.is_empty());
    let rows = lines.iter().map(|line| {
        let mut row = vec![end_text(&line.from), end_text(&line.to), line.port_text()];
        row.extend(has_services.then(|| whole_list(&line.services)));
        row.extend([
            verdict_text(line),
            grouped(line.count),
            age(line.last_ms, now_ms),
        ]);
        row
    });
    let headings: &[&str] = match has_services {
        true => &["from", "to", "port", "service", "verdict", "count", "last"],
        false => &["from", "to", "port", "verdict", "count", "last"],
    };
    if !lines.is_empty() {
        answer.blocks.push(Block::Table(headings, rows.collect()));
    }
    if has_requests {
        answer.blocks.extend(super::requests::blocks(&all));
    }
    answer
}

/// The number of lines, with their coverage.
pub(crate) fn finding(lines: &[Connection], coverage: &Coverage) -> Finding {
    let denied = lines.iter().filter(|it| it.verdict == Verdict::Denied);
    let mut summary = match lines.len() {
        0 => "No connections".to_owned(),
        1 => "1 kind of connection".to_owned(),
        kinds => format!("{kinds} kinds of connections"),
    };
    let staged = lines.iter().filter(|it| it.would_deny.is_some());
    summary += &match (denied.count(), staged.count()) {
        (0, 0) => String::new(),
        (denied, 0) => format!(" ({denied} denied)"),
        (0, staged) => format!(" ({staged} would be denied)"),
        (denied, staged) => format!(" ({denied} denied, {staged} would be)"),
    };
    coverage.finding(&summary)
}

/// Returns the answer of `weft connections --save`, which has written these lines.
#[must_use]
pub fn saved(all: &Connections, file: &str) -> Answer {
    let (lines, coverage) = (&all.connections, &all.coverage);
    let finding = finding(lines, coverage).with([format!("Saved in {file}.")]);
    let finding = finding.with(coverage.namespaces.iter().map(|it| {
        format!(
            "Previews can use it only for {}, until you save without -n.",
            list(it)
        )
    }));
    Answer::of(
        vec![finding],
        json!({"lines": lines.len(), "coverage": coverage}),
    )
}

impl Coverage {
    /// Returns a sentence with the start of the record, and one for each thing that it may lack.
    #[must_use]
    pub fn sentences(&self) -> Vec<String> {
        let finding = self.finding("Recorded");
        [vec![format!("{}.", finding.summary)], finding.details].concat()
    }

    /// Like [`Coverage::sentences`], with the length of the record.
    #[must_use]
    pub fn with_length(&self) -> Vec<String> {
        let length = self.since_ms.map(|it| self.now_ms.saturating_sub(it));
        let length = length.filter(|it| *it < DAY_MS);
        let finding = self.finding(&match length {
            Some(length) => format!("Recorded for {}", duration(length)),
            None => "Recorded".to_owned(),
        });
        [vec![format!("{}.", finding.summary)], finding.details].concat()
    }

    pub(crate) fn finding(&self, subject: &str) -> Finding {
        let Some(since_ms) = self.since_ms else {
            let reason = "The setting `connections` is off, or no switch is connected.";
            return Finding::unknown("No node records connections").with([reason]);
        };
        let since = match self.now_ms.saturating_sub(since_ms) {
            0..DAY_MS => format!("since {} UTC", time_of_day(since_ms)),
            age => format!("in {}", duration(age)),
        };
        let has_lost =
            [self.missed, self.displaced, self.paused_ms] != [0; 3] || !self.all_gaps().is_empty();
        let (level, missed) = match (self.absent_nodes.len(), has_lost) {
            (0, false) if self.folded > 0 => (Level::Warning, "some folded"),
            (0, false) if !self.older_staged.is_empty() => (Level::Warning, "old ones not known"),
            (0, false) if self.unjudged > 0 => (Level::Warning, "none missed"),
            (0, false) => (Level::Fine, "none missed"),
            (0, ..) => (Level::Warning, "some missed"),
            _ => (Level::Unknown, "incomplete"),
        };
        let absent = format!(
            "Counts of {} are missing, because the node or its replica does not answer.",
            list(&self.absent_nodes)
        );
        let figures = [
            (
                self.missed,
                "First packets in the cluster that no line counts",
            ),
            (
                self.uncounted,
                "Connections in the cluster that the counts lack",
            ),
            (
                self.unjudged,
                "Lines that a staged policy may deny, and that no trace has judged",
            ),
            (
                self.displaced,
                "Old lines in the cluster that had to make room",
            ),
            (
                self.lost_requests,
                "HTTP requests in the cluster that had no room",
            ),
            (
                self.folded,
                "Folded lines that may have more, which only a wider selection shows",
            ),
            (
                self.omitted,
                "Further lines that only a narrower selection shows",
            ),
            (
                self.unread_nodes as u64,
                "Nodes with counts that are up to a minute old",
            ),
        ];
        let figures = figures.into_iter().filter(|it| it.0 > 0);
        let paused = format!("Nothing was recorded for {}.", duration(self.paused_ms));
        let gaps = self.gaps.iter().flatten().map(|it| it.0);
        let gaps = Some(list(gaps)).filter(|it| !it.is_empty() && !it.starts_with(ANY));
        let older = format!(
            "A staged policy may deny old connections of {}. Their pods ran before the record began; restart them.",
            list(&self.older_staged)
        );
        Finding::new(level, format!("{subject} {since}, {missed}"))
            .with((level == Level::Unknown).then_some(absent))
            .with(figures.map(|(number, text)| format!("{text}: {}.", grouped(number))))
            .with((!self.older_staged.is_empty()).then_some(older))
            .with((self.paused_ms > 0).then_some(paused))
            .with(gaps.map(|it| format!("Only connections of {it} may be missing.")))
    }
}

impl News {
    /// Returns the text of `--follow`: the coverage if it is news, then each *rise*. That is a line
    /// of the record with the number of its connections since the previous answer.
    #[must_use]
    pub fn text(&self) -> String {
        let coverage = self.coverage.iter().map(|it| it.sentences().join(" "));
        let rises = self.rises.iter().map(|(line, rise)| {
            let services = line.services.iter().map(|it| format!(" via {it}"));
            format!(
                "{}  {} → {}  {}{}  {}  {}",
                time_of_day(line.last_ms),
                end_text(&line.from),
                end_text(&line.to),
                line.port_text(),
                String::from_iter(services),
                verdict_text(line),
                count(usize::try_from(*rise).unwrap_or(usize::MAX), "time"),
            )
        });
        let lines = coverage.chain(rises);
        lines.map(|it| printable(it, LINE_MAX) + "\n").collect()
    }

    /// Returns a line of JSON for each rise, after one with the key `coverage`.
    #[must_use]
    pub fn json(&self) -> String {
        let coverage = self.coverage.iter().map(|it| json!({ "coverage": it }));
        let rises = self.rises.iter().map(|(line, rise)| {
            let mut line = json!(line);
            if let Some(fields) = line.as_object_mut() {
                fields.insert("new".to_owned(), json!(rise));
            }
            line
        });
        coverage.chain(rises).map(|it| json_line(&it)).collect()
    }
}

/// An end, with the address that distinguishes two lines of one pod.
pub(crate) fn end_text(end: &End) -> String {
    match end.address.filter(|_| end.kind != EndKind::Outside) {
        Some(address) => format!("{end} ({address})"),
        None => end.to_string(),
    }
}

/// `allowed`, `denied by shop/db`, or `denied by shop/db; allowed now`.
pub(crate) fn verdict_text(line: &Connection) -> String {
    let word = |verdict| match verdict {
        Verdict::Allowed => "allowed",
        Verdict::Denied => "denied",
    };
    let policies = line.rules.iter().map(|it| match it.acl.split(':').nth(2) {
        // One of these policies may both allow and deny, in several lists.
        Some(rule) if it.policy.starts_with("Cilium") => format!("{}, {rule}", it.policy),
        _ => it.policy.trim_start_matches("NetworkPolicy ").to_owned(),
    });
    let mut policies = Vec::from_iter(policies);
    policies.dedup();
    let mut text = word(line.verdict).to_owned();
    if !policies.is_empty() {
        text += &format!(" by {}", policies.join(" and "));
    }
    if let Some(now) = line.verdict_now.filter(|it| *it != line.verdict) {
        text += &format!("; {} now", word(now));
    }
    if let Some(rule) = &line.would_deny {
        let policy = rule.policy.trim_start_matches("NetworkPolicy ");
        text += &format!("; {policy} would deny");
    }
    text
}

const DAY_MS: u64 = 86_400_000;
/// Length of a line of text, in characters.
const LINE_MAX: usize = 2_000;
