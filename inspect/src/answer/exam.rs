//! `weft drops` and `weft flows`, and the last words of `weft capture` and `weft bundle`.
//!
//! These commands *examine* switches. A *sample* is a set of dropped packets that a switch has
//! copied to the controller, and *drift* is a difference between its flows and the compiled ones.
//! An examination *covers* a node if that has answered every step.
//!
//! Must not: take a switch that was not asked for one without drops or differences.

use std::cmp::Reverse;

use serde_json::{Value, json};

use super::{Answer, doctor};
use crate::document::{Block, Finding, Level};
use crate::exam::{CAPTURE_RATE, Drift, End, Exam, Flows, Sample};
use crate::facts::Facts;
use crate::shared::DropReason;
use crate::words::{count, list};

pub(super) fn answer(exam: &Exam, snapshot: &Facts, now_ms: u64) -> Answer {
    let node = snapshot.exam.node.as_deref().unwrap_or_default();
    match exam {
        Exam::Drops { sample: None, .. } => drops(snapshot),
        Exam::Drops {
            sample: Some(seconds),
            ..
        } => samples(snapshot, *seconds),
        Exam::Doctor(..) => doctor::answer(snapshot, now_ms),
        _ if !snapshot.exam.covers(node) => Answer::unknown(&excuse(snapshot, node)),
        Exam::Flows(selection) => flows(snapshot, node, selection),
        Exam::Capture(..) | Exam::Identify(_) | Exam::Traffic(_) => {
            Answer::of(Vec::new(), json!({}))
        }
    }
}

impl Answer {
    /// Adds the result of a capture to the answer of its last step. `listed`: the packets for
    /// `--json`.
    #[must_use]
    pub fn with_capture(
        mut self,
        pod: &str,
        packets: usize,
        missed: u64,
        listed: &[Value],
    ) -> Answer {
        let summary = format!("Captured {} at {pod}.", count(packets, "packet"));
        self.blocks.push(Block::Finding(match missed {
            0 => Finding::fine(summary),
            _ => Finding::warning(summary).with([format!(
                "{missed} more were not copied: the limit is {CAPTURE_RATE} per second. Select fewer with --port."
            )]),
        }));
        self.facts =
            json!({ "pod": pod, "captured": packets, "missed": missed, "packets": listed });
        self
    }

    /// Returns the answer for a bundle that was written. `gaps`: a sentence for each part that it
    /// lacks.
    #[must_use]
    pub fn of_bundle(path: &str, bytes: usize, files: &[&str], gaps: &[String]) -> Answer {
        let summary = format!(
            "Wrote {path}: {}, {} kB.",
            count(files.len(), "file"),
            bytes.div_ceil(1000)
        );
        let level = if gaps.is_empty() {
            Level::Fine
        } else {
            Level::Warning
        };
        let note = "It has no keys, Secrets or packets. Names and addresses are in it.";
        let finding = Finding::new(level, summary).with([note]).with(gaps);
        Answer::of(
            vec![finding],
            json!({ "path": path, "bytes": bytes, "files": files }),
        )
    }
}

/// Why there are no facts about a node, as a sentence without its full stop.
pub(super) fn excuse(snapshot: &Facts, name: &str) -> String {
    match (snapshot.exam.failed.get(name), snapshot.nodes.get(name)) {
        (Some(reason), _) => format!("{name}: {reason}"),
        (_, Some(node)) if node.trouble.is_some() || !node.is_kept => {
            format!("{name} {}", node.predicate())
        }
        _ => format!("{name} was not read yet"),
    }
}

/// A finding about nodes without facts, if there are any.
pub(super) fn unknown_nodes(snapshot: &Facts, what: &str, names: &[&String]) -> Option<Finding> {
    let excuses = names
        .iter()
        .take(3)
        .map(|name| excuse(snapshot, name) + ".");
    (!names.is_empty())
        .then(|| Finding::unknown(format!("Not known: {what} of {}.", list(names))).with(excuses))
}

fn drops(snapshot: &Facts) -> Answer {
    let (mut rows, mut unknown) = (Vec::new(), Vec::new());
    for (name, node) in &snapshot.nodes {
        // A node that has fallen silent keeps its totals, and has no rates.
        let is_current = node.counters.is_some() && node.drops_per_minute.is_some();
        unknown.extend((!is_current).then_some(name));
        let rate = |reason| is_current.then(|| node.drop_rates.get(reason).copied().unwrap_or(0));
        let dropped = node
            .counters
            .iter()
            .flat_map(|it| &it.dropped)
            .filter(|it| *it.1 > 0);
        rows.extend(dropped.map(|(reason, total)| (name, *reason, rate(reason), *total)));
    }
    rows.sort_by_key(|(_, _, rate, total)| Reverse((*rate, *total)));
    let worst = rows
        .first()
        .and_then(|(node, reason, rate, _)| Some((node, reason, rate.filter(|it| *it > 0)?)))
        .map(|(node, reason, rate)| {
            let remedy = format!("To see the pods, run: weft drops {node} --sample");
            rate_finding(node, *reason, rate).with((!reason.is_limit()).then_some(remedy))
        });
    let facts = rows.iter().map(|(node, reason, rate, total)| json!({ "node": node, "reason": reason, "per_minute": rate, "total": total }));
    let facts = json!({ "drops": Vec::from_iter(facts) });
    let cells = rows.iter().map(|(node, reason, rate, total)| {
        vec![
            (*node).clone(),
            why(*reason).to_owned(),
            rate.map_or_else(|| "?".to_owned(), |it| it.to_string()),
            total.to_string(),
        ]
    });
    let findings = [worst, unknown_nodes(snapshot, "drops", &unknown)];
    let fine = format!(
        "No drops on {} at present.",
        count(snapshot.nodes.len(), "node")
    );
    with_table(
        findings,
        fine,
        facts,
        &["node", "why", "packets/min", "total"],
        cells.collect(),
    )
}

fn samples(snapshot: &Facts, seconds: u16) -> Answer {
    let mut samples = Vec::from_iter(&snapshot.exam.samples);
    samples.sort_by_key(|it| Reverse(it.count));
    let worst = samples.first().map(|it| {
        let summary = format!(
            "{} drops packets from {}: {}.",
            it.node,
            name(&it.from),
            why(it.reason)
        );
        Finding::problem(summary).with([remedy(it)])
    });
    let worst = worst.or_else(|| limited(snapshot));
    let unknown = Vec::from_iter(snapshot.nodes.keys().filter(|it| !snapshot.exam.covers(it)));
    let cells = samples.iter().map(|it| {
        vec![
            it.node.clone(),
            why(it.reason).to_owned(),
            name(&it.from),
            name(&it.to),
            it.count.to_string(),
            it.packet.clone(),
        ]
    });
    let fine = format!(
        "No drops on {} within {seconds} s.",
        count(snapshot.nodes.len(), "node")
    );
    let findings = [worst, unknown_nodes(snapshot, "drops", &unknown)];
    with_table(
        findings,
        fine,
        json!({ "samples": samples }),
        &["node", "why", "from", "to", "caught", "packet"],
        cells.collect(),
    )
}

/// Returns a finding about the highest rate of drops by meters, which no sample catches.
fn limited(snapshot: &Facts) -> Option<Finding> {
    let rates = snapshot.nodes.iter().flat_map(|(name, node)| {
        let rates = node.drop_rates.iter().filter(|it| it.0.is_limit());
        rates.map(move |(reason, rate)| (*rate, name, *reason))
    });
    let (rate, node, reason) = rates.max()?;
    Some(rate_finding(node, reason, rate).with(["A sample cannot catch these packets."]))
}

fn rate_finding(node: &str, reason: DropReason, rate: u64) -> Finding {
    let summary = format!("{node} drops {rate} packets per minute: {}.", why(reason));
    Finding::problem(summary)
}

fn with_table(
    findings: [Option<Finding>; 2],
    fine: String,
    facts: Value,
    headings: &'static [&'static str],
    rows: Vec<Vec<String>>,
) -> Answer {
    let mut findings = Vec::from_iter(findings.into_iter().flatten());
    if findings.is_empty() {
        findings.push(Finding::fine(fine));
    }
    let mut answer = Answer::of(findings, facts);
    if !rows.is_empty() {
        answer.blocks.push(Block::Table(headings, rows));
    }
    answer
}

fn name(end: &End) -> String {
    (end.name.clone())
        .or_else(|| end.address.map(|it| it.to_string()))
        .or_else(|| end.ofport.map(|it| format!("OpenFlow port {it}")))
        .unwrap_or_else(|| "–".to_owned())
}

fn why(reason: DropReason) -> &'static str {
    match reason {
        DropReason::UnknownSender => "unknown interface or tunnel peer",
        DropReason::FalseSource => "source address is not the pod's own",
        DropReason::Policy => "denied by a policy",
        DropReason::UnknownDestination => "no port has the destination",
        DropReason::RateLimit => "above the rate of a QoS rule or a port",
        DropReason::RequestLimit => "too many DHCP or DNS requests from a port",
    }
}

fn remedy(sample: &Sample) -> String {
    let (from, to) = (name(&sample.from), name(&sample.to));
    match sample.reason {
        DropReason::UnknownSender => {
            "For refused pods and unreachable nodes, run: weft status".to_owned()
        }
        DropReason::FalseSource => format!("For its addresses, run: weft pod {from}"),
        _ => {
            let probe = String::from_iter(sample.probe.iter().map(|it| format!(" --probe {it}")));
            let is_ipv6 = sample.to.address.is_some_and(|it| it.is_ipv6());
            let family = if is_ipv6 { " --family ipv6" } else { "" };
            format!("For the cause, run: weft trace {from} {to}{probe}{family}")
        }
    }
}

fn flows(snapshot: &Facts, node: &str, selection: &Flows) -> Answer {
    let entries = &snapshot.exam.entries;
    let of = snapshot
        .exam
        .object
        .as_ref()
        .map(|it| format!(" for {it}"))
        .unwrap_or_default();
    let finding = match entries.iter().filter(|it| it.drift.is_some()).count() {
        0 if entries.is_empty() && !selection.is_drift_only => {
            Finding::fine(format!("{node} needs no flows{of}."))
        }
        0 => Finding::fine(format!("{node} has the compiled flows{of}.")),
        differences => {
            let mut details = snapshot
                .nodes
                .get(node)
                .map(|it| it.details())
                .unwrap_or_default();
            if details.is_empty() {
                details.push("A change may be on its way. If the difference stays, look for another writer: weft changes".to_owned());
            }
            Finding::problem(format!(
                "{node} has {} from the compiled flows{of}.",
                count(differences, "difference")
            ))
            .with(details)
        }
    };
    let mut answer = Answer::of(vec![finding], json!({ "node": node, "flows": entries }));
    answer.blocks.extend(entries.iter().map(|entry| {
        let state = match (entry.drift, entry.packets) {
            (Some(Drift::Missing), _) => "missing".to_owned(),
            (Some(Drift::Extra), _) => "extra".to_owned(),
            (Some(Drift::Changed), _) => "changed".to_owned(),
            (None, Some(packets)) => count(packets.try_into().unwrap_or(usize::MAX), "packet"),
            (None, None) => "–".to_owned(),
        };
        let line = format!(
            "{:21}  {:20}  {state:>11}  {}",
            entry.stage,
            entry.object.as_deref().unwrap_or("–"),
            entry.text
        );
        Block::Listing(line.replace('\n', "\\n"))
    }));
    answer
}
