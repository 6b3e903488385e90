//! Reports problems of objects at a limited rate. Users cause such problems, so they may come and
//! go at any rate.
//!
//! ```text
//!  problem ──▶ waits ──▶ reported ──▶ resolved: waits ──▶ reported as resolved
//!                │                         │
//!           resolved first            it is back first ──▶ nothing to report: counted as withheld
//! ```
//!
//! Invariant: a problem that lasts is reported once, and so is its end. Parties take turns, each
//! with its oldest report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::Allowance;

/// Problems, and reports about them that are due. See the [module](self).
#[derive(Clone, Debug)]
pub struct ProblemQueue<P> {
    allowance: Allowance,
    /// Problems that exist, or were reported and are not reported as resolved yet.
    problems: BTreeMap<Arc<P>, State>,
    /// Problems with a change to report, by turn.
    waiting: BTreeMap<Place, Arc<P>>,
    party: fn(&P) -> &str,
    /// The round of the last report.
    round: u64,
    /// The last round in which each party has a place.
    last_rounds: BTreeMap<String, u64>,
    next_place: u64,
    withheld: u64,
}

/// A round, in which each party has one turn, and the age within it.
type Place = (u64, u64);

/// A report for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProblemReport<P> {
    /// The problem.
    pub problem: Arc<P>,
    /// True if the problem was reported before, and does not exist any more.
    pub is_resolved: bool,
    /// Number of reports that became obsolete before they were due, since the last one. `None` if
    /// there were none.
    pub withheld: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct State {
    is_reported: bool,
    /// Place in [`ProblemQueue::waiting`], if the last change is not reported yet.
    place: Option<Place>,
}

impl State {
    fn exists(self) -> bool {
        !self.is_reported || self.place.is_none()
    }
}

impl<P: Ord> ProblemQueue<P> {
    /// Creates a queue that returns this many reports in each period.
    #[must_use]
    pub const fn new(reports: usize, period: Duration) -> ProblemQueue<P> {
        ProblemQueue {
            allowance: Allowance::new(reports, period),
            problems: BTreeMap::new(),
            waiting: BTreeMap::new(),
            party: |_| "",
            round: 0,
            last_rounds: BTreeMap::new(),
            next_place: 0,
            withheld: 0,
        }
    }

    /// Divides problems by the party that has caused them, so that one with very many delays no
    /// other.
    #[must_use]
    pub fn shared_by(self, party: fn(&P) -> &str) -> ProblemQueue<P> {
        ProblemQueue { party, ..self }
    }

    /// Adds a problem. Does nothing if it exists already. Returns true if it was reported before
    /// and is back before its end was reported: there will be no report about it.
    pub fn add(&mut self, problem: P) -> bool {
        match self.problems.get_mut(&problem) {
            None => {
                let problem = Arc::new(problem);
                let state = State {
                    is_reported: false,
                    place: Some(self.enqueue(Arc::clone(&problem))),
                };
                self.problems.insert(problem, state);
            }
            Some(state) if !state.exists() => {
                let place = state.place.take();
                self.withhold(place);
                return true;
            }
            Some(_) => {}
        }
        false
    }

    /// Removes a problem that is resolved. Returns whether it existed and was reported.
    pub fn resolve(&mut self, problem: &P) -> bool {
        let Some((problem, mut state)) = self.problems.remove_entry(problem) else {
            return false;
        };
        if !state.is_reported {
            self.withhold(state.place);
            return false;
        }
        let existed = state.exists();
        if existed {
            state.place = Some(self.enqueue(Arc::clone(&problem)));
        }
        self.problems.insert(problem, state);
        existed
    }

    /// Replaces all problems: adds new ones, and resolves those that are missing.
    pub fn replace(&mut self, problems: BTreeSet<P>) {
        let known = self.problems.iter();
        let gone = known.filter(|(known, state)| state.exists() && !problems.contains(&***known));
        let gone: Vec<Arc<P>> = gone.map(|(known, _)| Arc::clone(known)).collect();
        for problem in gone {
            self.resolve(&problem);
        }
        for problem in problems {
            self.add(problem);
        }
    }

    /// Returns the next report. `None` if there is none, or if it has to wait until
    /// [`ProblemQueue::due_at`].
    pub fn next_report(&mut self, now: Instant) -> Option<ProblemReport<P>> {
        if self.waiting.is_empty() || !self.allowance.take(1, now) {
            return None;
        }
        let ((round, _), problem) = self.waiting.pop_first()?;
        if std::mem::replace(&mut self.round, round) != round {
            self.last_rounds.retain(|_, last| *last > round);
        }
        let state = self.problems.get_mut(&problem)?;
        let is_resolved = state.is_reported;
        if is_resolved {
            self.problems.remove(&problem);
        } else {
            *state = State {
                is_reported: true,
                place: None,
            };
        }
        let withheld = std::mem::take(&mut self.withheld);
        Some(ProblemReport {
            problem,
            is_resolved,
            withheld: (withheld > 0).then_some(withheld),
        })
    }

    /// Returns when [`ProblemQueue::next_report`] returns a report that it has withheld. `None` if
    /// no report waits.
    #[must_use]
    pub fn due_at(&self) -> Option<Instant> {
        match self.waiting.is_empty() {
            true => None,
            false => self.allowance.renews_at(),
        }
    }

    fn enqueue(&mut self, problem: Arc<P>) -> Place {
        let party = (self.party)(&problem).to_owned();
        let round = self.last_rounds.entry(party).or_insert(self.round);
        *round = round.saturating_add(1);
        let place = (*round, self.next_place);
        self.next_place = self.next_place.wrapping_add(1);
        self.waiting.insert(place, problem);
        place
    }

    /// Drops a report that is obsolete, and the one about the opposite change.
    fn withhold(&mut self, place: Option<Place>) {
        if let Some(place) = place {
            self.waiting.remove(&place);
        }
        self.withheld = self.withheld.saturating_add(2);
    }
}

impl<P: Ord> Default for ProblemQueue<P> {
    /// Creates a queue for the log: a hundred reports in ten seconds.
    fn default() -> Self {
        ProblemQueue::new(REPORTS, REPORTS_PERIOD)
    }
}

/// Enough for the problems of a usual start at once.
const REPORTS: usize = 100;
const REPORTS_PERIOD: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the reports that are due: `+` for a problem, `-` for one that is resolved, and the
    /// number of withheld ones.
    fn due(queue: &mut ProblemQueue<&'static str>, now: Instant) -> Vec<String> {
        let reports = std::iter::from_fn(|| queue.next_report(now));
        let text = reports.map(|report| {
            let sign = if report.is_resolved { '-' } else { '+' };
            let withheld = report.withheld.map_or(String::new(), |it| format!(" {it}"));
            format!("{sign}{}{withheld}", report.problem)
        });
        text.collect()
    }

    #[test]
    fn a_party_with_many_problems_delays_no_other() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut queue = ProblemQueue::<&str>::new(2, second).shared_by(|it| &it[..1]);
        queue.replace(["a1", "a2", "a3", "a4", "a5"].into());
        assert_eq!(due(&mut queue, start), ["+a1", "+a2"]);
        queue.add("b1");
        assert_eq!(due(&mut queue, start + second), ["+a3", "+b1"]);
    }

    #[test]
    fn every_problem_that_lasts_is_reported_once_at_a_limited_rate() {
        let start = Instant::now();
        let second = Duration::from_secs(1);
        let mut queue = ProblemQueue::new(2, second);
        assert_eq!(queue.due_at(), None);
        for problem in ["a", "b", "c", "d", "c"] {
            queue.add(problem);
        }
        assert_eq!(due(&mut queue, start), ["+a", "+b"]);
        assert_eq!(queue.due_at(), Some(start + second));
        // These come and go while the others wait.
        for _ in 0..500 {
            queue.add("x");
            assert!(!queue.resolve(&"x"), "it was not reported");
            assert!(queue.resolve(&"a"));
            queue.add("a");
        }
        assert_eq!(due(&mut queue, start), [""; 0]);
        assert_eq!(due(&mut queue, start + second), ["+c 2000", "+d"]);
        assert_eq!(queue.due_at(), None);
        queue.replace(["b", "e"].into());
        assert_eq!(due(&mut queue, start + second * 2), ["-a", "-c"]);
        assert_eq!(due(&mut queue, start + second * 3), ["-d", "+e"]);
        assert_eq!(queue.problems.len(), 2);
        assert!(!queue.resolve(&"a"), "it was resolved before");
    }
}
