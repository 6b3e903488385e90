//! The recorded HTTP requests that a change breaks.
//!
//! A connection that stays open may meet other HTTP rules after the change. Its recorded requests
//! are then replayed against their entries. A *line* of requests breaks if no entry can match it.
//! It may break if that depends on a placeholder, a query or a header.
//!
//! Must not: take a connection without recorded requests for one that keeps working.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;
use weft_inspect::internal::connections::{Connection, Connections, Requested};
use weft_inspect::internal::{Report, count, duration, list, rules_of};
use weft_requests::internal::{Entry, Recorded, Replay, Share};

use crate::recorded::{Broken, name};
use crate::rules::Rules;
use crate::situations::Proxied;

/// The effect of a change on the recorded requests.
#[derive(Debug, Default)]
pub(crate) struct Replayed {
    /// The requests that break or may break, and the connections with unknown requests.
    pub(crate) broken: Vec<Broken>,
    /// Number of lines that keep working.
    kept: usize,
    /// The requests that the server has refused, and that the proxy may deny instead.
    failed: BTreeSet<String>,
    /// The latest time at which the record of a replayed pair began.
    since_ms: Option<u64>,
}

/// The connections of one pair of workloads and one port, with the HTTP rules that they meet.
#[derive(Default)]
struct Affected<'a> {
    lines: Vec<&'a Connection>,
    ways: BTreeSet<&'a Proxied>,
}

impl Replayed {
    /// `lines` has each recorded line with the HTTP rules of those pairs that stay open.
    pub(crate) fn new(
        record: &Connections,
        lines: &[(&Connection, BTreeSet<Proxied>)],
        rules: &Rules,
    ) -> Replayed {
        let requested = BTreeMap::from_iter(record.requests.iter().map(|it| (it.key(), it)));
        let mut affected = BTreeMap::<_, Affected<'_>>::new();
        for (line, ways) in lines {
            let names = (name(&line.from), name(&line.to), line.port_text());
            let own = affected.entry((names, line.requested_key())).or_default();
            own.lines.push(line);
            own.ways.extend(ways);
        }
        let (mut replayed, mut judge) = (Replayed::default(), Judge::new(rules));
        for (((from, to, port), key), own) in affected {
            let Some(rule) = own.ways.iter().find_map(|it| judge.narrowing(it)) else {
                continue;
            };
            let counts = own.lines.iter().map(|it| it.count);
            let whole = Broken {
                from,
                to,
                port,
                request: None,
                rule: format!("{}: its requests are not recorded", rules.all[rule].name()),
                count: counts.fold(0, u64::saturating_add),
                last_ms: own.lines.iter().map(|it| it.last_ms).fold(0, u64::max),
                is_certain: false,
            };
            match key.and_then(|it| requested.get(&it)) {
                Some(requested) => replayed.add(requested, &own.ways, &whole, &mut judge),
                None => replayed.broken.push(whole),
            }
        }
        replayed
    }

    fn add(
        &mut self,
        requested: &Requested,
        ways: &BTreeSet<&Proxied>,
        whole: &Broken,
        judge: &mut Judge<'_>,
    ) {
        self.since_ms = self.since_ms.max(Some(requested.first_ms));
        let mut sums = BTreeMap::new();
        for line in requested.lines().iter().filter(|it| !it.is_denied) {
            let effects = Vec::from_iter(ways.iter().map(|it| judge.effect(it, line)));
            let Some((_, rule)) = effects.iter().flatten().min() else {
                self.kept += 1;
                continue;
            };
            let is_certain = (effects.iter()).all(|it| it.is_some_and(|it| it.0 == Share::None));
            let request = format!("{} {}", line.method, line.path);
            if !line.has_succeeded() {
                self.failed.insert(request);
                continue;
            }
            let sum: &mut (u64, u64) = sums.entry((request, *rule, is_certain)).or_default();
            *sum = (sum.0.saturating_add(line.count), sum.1.max(line.last_ms));
        }
        for ((request, rule, is_certain), (count, last_ms)) in sums {
            let name = judge.rules.all[rule].name();
            self.broken.push(Broken {
                request: Some(request),
                rule: match is_certain {
                    true => format!("no entry matches in {name}"),
                    false => format!("only some may match in {name}"),
                },
                count,
                last_ms,
                is_certain,
                ..whole.clone()
            });
        }
    }

    /// Returns a sentence if the record may lack requests that were to be replayed.
    pub(crate) fn gap(&self, record: &Connections) -> Option<String> {
        let has_lost = self.since_ms.is_some() && record.coverage.lost_requests > 0;
        has_lost.then(|| "The record lacks some HTTP requests.".to_owned())
    }

    /// Adds the failed requests that get another status, and the number of lines that keep working.
    pub(crate) fn add_unbroken(&self, report: &mut Report, now_ms: u64) {
        if !self.failed.is_empty() {
            let failed = list(&self.failed);
            report.warning(
                &format!("Requests that have failed may get 403: {failed}."),
                &[],
            );
        }
        let Some(since_ms) = self.since_ms.filter(|_| self.kept > 0) else {
            return;
        };
        let verb = if self.kept == 1 { "keeps" } else { "keep" };
        let (kinds, length) = (count(self.kept, "kind"), now_ms.saturating_sub(since_ms));
        report.fine(
            &format!("{kinds} of recorded requests {verb} working."),
            &[&format!("Requests were recorded for {}.", duration(length))],
        );
    }
}

/// Evaluates the entries of ACLs, and compiles each once.
struct Judge<'a> {
    rules: &'a Rules,
    entries: FxHashMap<usize, BTreeSet<Entry>>,
    compiled: FxHashMap<Entry, Replay>,
}

impl<'a> Judge<'a> {
    fn new(rules: &'a Rules) -> Self {
        Judge {
            rules,
            entries: FxHashMap::default(),
            compiled: FxHashMap::default(),
        }
    }

    /// Returns a rule after the change that may deny more than its direction did before.
    fn narrowing(&mut self, way: &Proxied) -> Option<usize> {
        for rule in way.iter().flatten() {
            self.entries.entry(*rule).or_insert_with(|| {
                let rules = rules_of(&self.rules.all[*rule].row).into_iter();
                rules.flat_map(|it| it.entries).collect()
            });
        }
        way[1].iter().copied().find(|new| {
            let entries = &self.entries[new];
            let mut old = earlier(self.rules, way, *new).peekable();
            match entries.iter().any(Entry::allows_all) {
                // A first proxy still refuses TLS, and all else that is not HTTP.
                true => way[0].is_empty(),
                false => {
                    old.peek().is_none() || old.any(|it| !self.entries[&it].is_subset(entries))
                }
            }
        })
    }

    /// Returns the part of a line that still passes, and the rule. `None` if no request is lost.
    fn effect(&mut self, way: &Proxied, line: &Recorded) -> Option<(Share, usize)> {
        self.narrowing(way)?;
        let mut share = |entry: &Entry| {
            if !self.compiled.contains_key(entry) {
                self.compiled.insert(entry.clone(), Replay::new(entry));
            }
            self.compiled[entry].share(line)
        };
        let effects = way[1].iter().filter_map(|new| {
            let entries = &self.entries[new];
            let mut best = Share::None;
            for entry in entries {
                best = best.max(share(entry));
                (best < Share::All).then_some(())?;
            }
            // The requests that pass today match an entry, which may stay.
            let mut old = earlier(self.rules, way, *new).peekable();
            let is_new = old.peek().is_none();
            let mut removed = old.flat_map(|it| self.entries[&it].difference(entries));
            (is_new || removed.any(|it| share(it) > Share::None)).then_some((best, *new))
        });
        effects.min()
    }
}

/// Returns the rules before the change that have the direction of one after it.
fn earlier(rules: &Rules, way: &Proxied, new: usize) -> impl Iterator<Item = usize> {
    let is_egress = |it: usize| rules.all[it].is_egress();
    let old = way[0].iter().copied();
    old.filter(move |it| is_egress(*it) == is_egress(new))
}
