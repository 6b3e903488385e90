//! `weft preview`: runs the comparison, and words its three lists: the recorded connections that
//! break, and the possible ones that close or open.
//!
//! The *record* is the list of connections that the switches have seen, as in `weft connections`. A
//! *possible* connection is one that the network allows, whether or not a program uses it. The two
//! *worlds* are the network before and after the change. An *end* is a sender or a receiver
//! (`ends.rs`).
//!
//! Must not: report that nothing breaks without the period that the record covers.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use weft_inspect::Answer;
use weft_inspect::internal::connections::{Connections, Coverage};
use weft_inspect::internal::{Report, count, duration, list, whole_list};
use weft_northd::Diagnostic;

use crate::addresses::Ranges;
use crate::assertion::{self, Statement};
use crate::change::{Change, Edits, is_staged};
use crate::cluster::Cluster;
use crate::domains::Domains;
use crate::doubts::{Doubts, of_kind};
use crate::ends::Ends;
use crate::gaps::Gaps;
use crate::names::Names;
use crate::ports;
use crate::possible::{Line, Possible};
use crate::recorded::{Broken, Recorded, is_broad};
use crate::requests::Replayed;
use crate::sample::{STAND_IN, Sample, StandIns, is_invalid_policy};
use crate::situations::{Receiver, Situations};

/// A change of a cluster.
#[derive(Debug)]
pub struct Preview<'a> {
    cluster: &'a Cluster,
    edits: Edits,
    statements: &'a [Statement],
}

/// The record of connections that a preview uses.
#[derive(Debug)]
pub enum Record {
    /// The user has asked for none.
    None,
    /// It could not be read, for this reason.
    Unreadable(String),
    /// The lines.
    Read(Box<Connections>),
}

/// The possible connections that count as problems.
#[derive(Clone, Copy, Debug, Default)]
pub struct Guard {
    /// True if none may close.
    pub closing: bool,
    /// True if none may open.
    pub opening: bool,
}

impl<'a> Preview<'a> {
    /// Finds the objects that a change alters.
    #[must_use]
    pub fn new(cluster: &'a Cluster, change: Change) -> Self {
        let edits = Edits::new(cluster, change);
        Preview {
            cluster,
            edits,
            statements: &[],
        }
    }

    /// Lets the answer also check statements about the network after the change.
    #[must_use]
    pub fn asserting(self, statements: &'a [Statement]) -> Self {
        Preview { statements, ..self }
    }

    /// Only checks the statements. `gaps` are sentences about objects that could not be read.
    #[must_use]
    pub fn assertion(&self, gaps: &[String]) -> Answer {
        let mut report = Report::default();
        match assertion::check(
            self.cluster,
            &self.edits,
            self.statements,
            gaps.is_empty(),
            &mut report,
        ) {
            Ok(facts) => {
                add_unread(&mut report, gaps);
                report.worst_first(json!({"statements": facts}))
            }
            Err(sentence) => Answer::usage(&sentence),
        }
    }

    /// Returns the namespaces for which the record is needed. `None` stands for all.
    #[must_use]
    pub fn namespaces(&self) -> Option<BTreeSet<String>> {
        self.edits.namespaces()
    }

    /// Compares both worlds. `gaps` are sentences about objects that could not be read.
    #[must_use]
    pub fn answer(&self, record: &Record, guard: Guard, gaps: &[String]) -> Answer {
        let ranges = Ranges::new(self.cluster, &self.edits, Vec::new());
        // Manifests seldom have all pods. Without invented *stand-ins*, a rule for the others would
        // seem to open nothing.
        let stand_ins = if guard.opening {
            StandIns::OfBoth
        } else {
            StandIns::None
        };
        let lines = match record {
            Record::Read(record) => &record.connections[..],
            Record::None | Record::Unreadable(_) => &[],
        };
        let (cluster, edits, namespaces) = (self.cluster, &self.edits, self.namespaces());
        let sample = match lines.iter().any(|it| is_broad(it, namespaces.as_ref())) {
            true => Sample::new(cluster, edits, &ranges, (namespaces, stand_ins)),
            false => Sample::of_change(cluster, edits, &ranges, stand_ins),
        };
        let mut sample = match sample {
            Ok(sample) => sample,
            Err(error) => return Answer::usage(&error.to_string()),
        };
        let problems = std::mem::take(&mut sample.problems);
        let mut ends = Ends::new(self.cluster, sample, ranges);
        let domains = Domains::new(&mut ends, lines, &BTreeSet::new());
        // Pairs of ends that no trace can distinguish share a *situation*, which is traced once.
        let mut situations = Situations::new(&ends);
        // The record comes first, because the number of traces is limited.
        let recorded = Recorded::new(&ends, &domains, lines, &mut situations);
        let possible = Possible::new(&ends);
        possible.request(&mut situations);
        situations.trace();
        let (lines, is_traced) = possible.lines(&mut situations);

        let mut report = Report::default();
        add_mistakes(&mut report, &self.edits, &ends);
        let mut doubts = self.doubts(&ends, guard);
        // The replay of requests removes the doubts about HTTP rules for recorded connections.
        let has_doubts = doubts.about(false).count() > 0;
        doubts.add_filters(&situations.filters, &ends.rules);
        add_doubts(&mut report, &doubts, guard);
        let unjudged = BTreeSet::from_iter(doubts.about(true).chain(&doubts.of_closing));
        let mut facts = json!({"objects": self.edits.len(), "not_compared": unjudged});
        let mut broken = recorded.broken(&mut situations);
        let is_complete = possible.omitted == 0 && is_traced;
        (facts["breaks"], facts["may_break"]) = (json!([]), json!([]));
        match record {
            Record::None => {}
            Record::Unreadable(reason) => report.unknown(UNKNOWN, &[reason]),
            Record::Read(record) => {
                let coverage = &record.coverage;
                broken.extend(recorded.with_absent_ends(self.cluster.origin, coverage, &lines));
                let gaps = Gaps {
                    cluster: self.cluster,
                    ends: &ends,
                    coverage,
                };
                let gap = gaps.doubt(self.namespaces(), is_complete.then_some(&lines));
                let mut gap = Vec::from_iter(gap);
                gap.extend(gaps.unseen(&lines, &record.connections));
                let proxied = recorded.proxied(&mut situations);
                let mut replayed = Replayed::new(record, &proxied, &ends.rules);
                broken.append(&mut replayed.broken);
                gap.extend(replayed.gap(record));
                let omissions = (recorded.unmatched, gap, has_doubts);
                add_recorded(&mut report, &mut facts, coverage, broken, omissions);
                replayed.add_unbroken(&mut report, coverage.now_ms);
                add_age(&mut report, coverage);
                add_replies(&mut report, gaps.replies(&lines, &record.connections));
            }
        }
        if !self.statements.is_empty() {
            let is_known = gaps.is_empty() && doubts.of_all.is_empty();
            match assertion::check(
                self.cluster,
                &self.edits,
                self.statements,
                is_known,
                &mut report,
            ) {
                Ok(checked) => facts["statements"] = checked,
                Err(sentence) => return Answer::usage(&sentence),
            }
        }
        let names = Names::new(&ends);
        for (opens, is_guarded) in [(false, guard.closing), (true, guard.opening)] {
            let own = Vec::from_iter(lines.iter().filter(|it| it.effect.opens == opens));
            if doubts.about(opens).count() == 0 || !own.is_empty() {
                add_possible(&mut report, (opens, is_guarded), &own, (&ends, &names));
            }
            let own = own.iter().map(|line| line_facts(line, &ends, &names));
            facts[if opens { "opens" } else { "closes" }] = own.collect();
        }
        if !is_complete {
            let summary = "The lists of possible connections are incomplete.";
            let remedy = "The change affects too many workloads or ports; preview it in parts.";
            match guard.closing || guard.opening {
                true => report.unknown(summary, &[remedy]),
                false => report.warning(summary, &[remedy]),
            }
        }
        add_unread(&mut report, gaps);
        add_problems(&mut report, &problems);
        report.worst_first(facts)
    }

    fn doubts(&self, ends: &Ends, guard: Guard) -> Doubts {
        let mut doubts = Doubts::new(self.cluster, &self.edits, &ends.fronts);
        if guard.opening {
            doubts.add_networks(self.cluster, &self.edits);
        }
        if guard.closing {
            (doubts.of_closing).extend(self.edits.foreign.iter().map(of_kind));
        }
        doubts
    }
}

/// Adds the problems that the change causes.
fn add_problems(report: &mut Report, problems: &[Diagnostic]) {
    for problem in problems.iter().take(SHOWN) {
        match is_invalid_policy(problem) {
            true => report.unknown(
                &problem.to_string(),
                &["Not known: whether the API server accepts this policy."],
            ),
            false => report.warning(&problem.to_string(), &[]),
        }
    }
}

fn add_unread(report: &mut Report, gaps: &[String]) {
    for gap in gaps.iter().take(SHOWN) {
        report.unknown(gap, &["The preview lacks this object, or a part of it."]);
    }
}

/// Warns if a change has less effect than its author must expect. Its lists would look harmless.
fn add_mistakes(report: &mut Report, edits: &Edits, ends: &Ends) {
    if !edits.missing.is_empty() {
        let missing = list(&edits.missing);
        report.warning(&format!("Not found, so not deleted: {missing}."), &[]);
    } else if edits.len() == 0 && edits.opaque.is_empty() && edits.foreign.is_empty() {
        report.warning("The change alters no object that weft reads.", &[]);
    }
    let staged = edits
        .objects
        .iter()
        .filter(|it| it.1.as_ref().is_some_and(is_staged));
    if let staged @ [_, ..] = &Vec::from_iter(staged.map(|it| it.0))[..] {
        let summary = format!("Staged, and so without an effect: {}.", list(staged));
        report.warning(
            &summary,
            &["To preview its enforcement, remove the annotation weft.dev/staged."],
        );
    }
    let real = ends
        .classes
        .iter()
        .filter(|it| it.workload.kind != STAND_IN);
    let used = BTreeSet::from_iter(real.map(|it| &*it.workload.namespace));
    let idle = edits.objects.iter().filter(|(id, object)| {
        object.is_some()
            && ["NetworkPolicy", "CiliumNetworkPolicy"].contains(&&*id.kind)
            && !used.contains(&*id.namespace)
    });
    let idle = Vec::from_iter(idle.map(|it| it.0));
    if !idle.is_empty() {
        let summary = format!("No pod is in the namespace of {}.", list(idle));
        report.warning(
            &summary,
            &["For a file that names no namespace, add -n NAMESPACE."],
        );
    }
}

fn add_doubts(report: &mut Report, doubts: &Doubts, guard: Guard) {
    let [opening, closing] = [true, false].map(|it| BTreeSet::from_iter(doubts.about(it)));
    for doubt in opening.union(&closing) {
        let (is_guarded, detail) = match (opening.contains(doubt), closing.contains(doubt)) {
            (true, true) => (true, "Not known: which of its connections close or open."),
            (true, false) => (guard.opening, "Not known: which connections this opens."),
            _ => (guard.closing, "Not known: which connections this closes."),
        };
        match is_guarded {
            true => report.unknown(doubt, &[detail]),
            false => report.warning(doubt, &[detail]),
        }
    }
}

/// Warns about the receivers of datagrams that the record may have in the wrong direction.
fn add_replies(report: &mut Report, receivers: BTreeSet<String>) {
    if !receivers.is_empty() {
        let summary = format!("Datagrams to {} may be replies.", list(receivers));
        let detail = "The record then lacks their requests; declare the ports of UDP servers in their containers.";
        report.warning(&summary, &[detail]);
    }
}

/// Warns about a file that is no longer updated, and about gaps that `--since` leaves out.
fn add_age(report: &mut Report, coverage: &Coverage) {
    if coverage.has_earlier_gaps {
        let remedy =
            "A connection that began in one may still be open; restart the pods that ran then.";
        report.warning("The record has earlier gaps.", &[remedy]);
    }
    if coverage.age_ms >= STALE_MS {
        let summary = format!("The record ended {} ago.", duration(coverage.age_ms));
        report.warning(&summary, &["It lacks the connections that began since."]);
    }
}

fn add_recorded(
    report: &mut Report,
    facts: &mut Value,
    coverage: &Coverage,
    broken: Vec<Broken>,
    (unmatched, gap, has_doubts): (usize, Vec<String>, bool),
) {
    let (breaks, may_break): (Vec<_>, Vec<_>) = broken.into_iter().partition(|it| it.is_certain);
    (facts["breaks"], facts["may_break"]) = (json!(breaks), json!(may_break));
    facts["coverage"] = json!(coverage);
    let is_incomplete = !gap.is_empty() || coverage.omitted > 0;
    let mut notes = coverage.with_length();
    notes.extend(gap);
    if unmatched > 0 {
        let lines = count(unmatched, "line");
        notes.push(format!(
            "Not compared: {lines} with an end that the cluster lacks."
        ));
    }
    let mut notes = Vec::from_iter(notes.iter().map(String::as_str));
    if breaks.is_empty() && may_break.is_empty() {
        return match has_doubts || is_incomplete || coverage.since_ms.is_none() {
            true => report.unknown(UNKNOWN, &notes),
            false => report.fine("No recorded connection breaks.", &notes),
        };
    }
    for (lines, is_certain) in [(breaks, true), (may_break, false)] {
        let kinds = count(lines.len(), "kind");
        let verb = if lines.len() == 1 { "breaks" } else { "break" };
        match is_certain {
            _ if lines.is_empty() => continue,
            true => report.problem(&format!("{kinds} of recorded connections {verb}."), &notes),
            false => {
                notes.insert(0, "The record does not show which of these are in use.");
                report.unknown(
                    &format!("{kinds} of recorded connections may break."),
                    &notes,
                );
            }
        }
        notes.clear();
        let rows = lines.into_iter().map(|line| {
            let age = duration(coverage.now_ms.saturating_sub(line.last_ms));
            vec![
                line.from,
                line.to,
                line.request
                    .iter()
                    .fold(line.port, |port, it| port + " " + it),
                line.count.to_string(),
                age,
                line.rule,
            ]
        });
        report.table(
            &["from", "to", "port", "count", "last", "rule"],
            rows.collect(),
            SHOWN,
        );
    }
}

fn add_possible(
    report: &mut Report,
    (opens, is_guarded): (bool, bool),
    lines: &[&Line],
    (ends, names): (&Ends, &Names<'_>),
) {
    let verb = if opens { "open" } else { "close" };
    let summary = match lines.len() {
        0 => return report.fine(&format!("No possible connection {verb}s."), &[]),
        1 => format!("1 kind of possible connections {verb}s."),
        number => format!("{number} kinds of possible connections {verb}."),
    };
    match is_guarded {
        true => report.problem(&summary, &[]),
        false => report.warning(&summary, &[]),
    }
    let rows = lines.iter().map(|line| {
        let (own, others) = (&line.effect.ports, ports::others(&line.effect.ports));
        let mut ports = match others.len() {
            0 => "all".to_owned(),
            number if number < own.len() => format!("all except {}", whole_list(others)),
            _ => whole_list(own.iter()),
        };
        ports.extend(line.effect.family.map(|it| [" (IPv4)", " (IPv6)"][it]));
        let to = match receivers(line, ends) {
            (to, fronts) if fronts.is_empty() => names.short(&to),
            (_, fronts) => whole_list(fronts),
        };
        vec![
            names.short(&line.from),
            to,
            ports,
            line.effect.reason.text(ends),
        ]
    });
    report.table(&["from", "to", "ports", "rule"], rows.collect(), SHOWN);
}

fn line_facts(line: &Line, ends: &Ends, names: &Names<'_>) -> Value {
    let (to, fronts) = receivers(line, ends);
    json!({
        "from": names.complete(&line.from),
        "to": ([names.complete(&to), fronts].concat()),
        "ports": Vec::from_iter(line.effect.ports.iter().map(ToString::to_string)),
        "family": line.effect.family.map(|it| ["ipv4", "ipv6"][it]),
        "rule": line.effect.reason.text(ends),
    })
}

/// Returns the ends among a line's receivers, and the names of the *fronts*: ports of Services.
fn receivers(line: &Line, ends: &Ends) -> (Vec<usize>, Vec<String>) {
    let (mut own, mut fronts) = (Vec::new(), Vec::new());
    for receiver in &line.to {
        match receiver {
            Receiver::End(end) => own.push(*end),
            Receiver::Front(front) => fronts.push(ends.fronts[*front].id.to_string()),
        }
    }
    (own, fronts)
}

const UNKNOWN: &str = "Not known: which recorded connections break.";
/// Most lines of each list in a terminal.
const SHOWN: usize = 50;
/// The age from which a record gets a warning: a day.
const STALE_MS: u64 = 86_400_000;
