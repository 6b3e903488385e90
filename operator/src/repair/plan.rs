//! Decides when a node's condition changes, and when the node is set up again.
//!
//! ```text
//!  Missing ─10 s─▶ shown ─1 min─▶ set up ─2 min─▶ set up ─4 min─▶ …, at most 1 h
//!  Silent  ──────▶ shown ───────▶ set up ─2 min─▶ …
//!  Works   ──────▶ cleared. After 10 min the pauses start from the beginning
//! ```
//!
//! The condition is `NetworkUnavailable`, and a fault is *shown* once it is written there. A node's
//! *host*, its own network stack, is `Missing` if it is not connected to the pod network, and
//! `Silent` if it does not answer probes. The caller takes the steps and reports what it has done.
//! A step without a report is due again.

use std::collections::BTreeMap;

use tokio::time::{Duration, Instant};
use weft_untrusted::internal::Backoff;

use super::{HostState, Hosts};
use crate::setup::condition::Fault;

/// The nodes, and what was done about their hosts.
#[derive(Default)]
pub(super) struct Repairs(BTreeMap<String, Node>);

struct Node {
    /// Last time at which the state of the host was known.
    seen: Instant,
    /// Whether the host works, and since when.
    works: (bool, Instant),
    /// True if the host has answered since this replica keeps the node.
    has_worked: bool,
    shown: Shown,
    /// Earliest time of the next repair.
    repair_at: Option<Instant>,
    /// Pauses between repairs.
    pauses: Backoff,
}

/// The node's condition, as far as this replica has written it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shown {
    Unknown,
    Works,
    /// The fault was written at this time.
    Fault(Instant),
    /// The host has never answered, so the condition stays as it is. This was reported at this
    /// time.
    Ignored(Instant),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Record in the node's condition that the host works.
    Clear(String),
    /// Write the fault to the node's condition.
    Show(String, Fault),
    /// Set the node up again.
    SetUp(String, Fault),
}

impl Repairs {
    /// Returns the steps that are due: at most one for each node.
    pub(super) fn due(&mut self, hosts: &Hosts, now: Instant) -> Vec<Step> {
        // The state of a host is unknown while its switch restarts, and right after its node was
        // set up. Another replica may write the condition then.
        self.0.retain(|name, node| {
            if hosts.contains_key(name) {
                node.seen = now;
            } else {
                node.shown = Shown::Unknown;
            }
            now.saturating_duration_since(node.seen) < STABLE
        });
        let mut steps = Vec::new();
        for (name, state) in hosts {
            let works = *state == HostState::Works;
            let node = self.0.entry(name.clone()).or_insert_with(|| Node::new(now));
            if node.works.0 != works {
                node.works = (works, now);
            }
            let since = now.saturating_duration_since(node.works.1);
            let fault = match state {
                HostState::Works => {
                    node.has_worked = true;
                    if since >= STABLE {
                        node.repair_at = None;
                        node.pauses.reset();
                    }
                    if node.shown != Shown::Works {
                        steps.push(Step::Clear(name.clone()));
                    }
                    continue;
                }
                HostState::Missing => Fault::missing(name),
                HostState::Silent(reason) => Fault::silent(name, reason),
            };
            let is_missing = *state == HostState::Missing;
            let is_old = |at: Instant, period| now.saturating_duration_since(at) >= period;
            let step = match node.shown {
                // A packet filter may drop the probes to a host that has never answered. So it is
                // only reported.
                Shown::Ignored(at) if !is_missing => {
                    is_old(at, REPORT_PERIOD).then(|| Step::Show(name.clone(), fault))
                }
                Shown::Unknown | Shown::Works | Shown::Ignored(_) => {
                    let is_shown = !is_missing || since >= GRACE;
                    is_shown.then(|| Step::Show(name.clone(), fault))
                }
                Shown::Fault(_)
                    if node.repair_at.is_none_or(|at| at <= now)
                        && (!is_missing || since >= SETUP_TIME) =>
                {
                    Some(Step::SetUp(name.clone(), fault))
                }
                // Something else may have changed the condition.
                Shown::Fault(at) => {
                    is_old(at, WRITE_PERIOD).then(|| Step::Show(name.clone(), fault))
                }
            };
            steps.extend(step);
        }
        steps
    }

    pub(super) fn has_worked(&self, node: &str) -> bool {
        self.0.get(node).is_some_and(|node| node.has_worked)
    }

    /// The condition shows that the host works.
    pub(super) fn has_cleared(&mut self, node: &str) {
        if let Some(node) = self.0.get_mut(node) {
            node.shown = Shown::Works;
        }
    }

    /// The condition shows the fault, unless the host has never worked.
    pub(super) fn has_shown(&mut self, node: &str, is_shown: bool, now: Instant) {
        if let Some(node) = self.0.get_mut(node) {
            node.shown = match is_shown {
                true => Shown::Fault(now),
                false => Shown::Ignored(now),
            };
        }
    }

    /// The node is being set up: again if `is_new`, or still.
    pub(super) fn has_set_up(&mut self, node: &str, is_new: bool, now: Instant) {
        if let Some(node) = self.0.get_mut(node) {
            let pause = match is_new {
                true => node.pauses.fail(),
                false => RETRY_PERIOD,
            };
            node.repair_at = now.checked_add(pause);
        }
    }
}

impl Node {
    fn new(now: Instant) -> Node {
        Node {
            seen: now,
            works: (false, now),
            has_worked: false,
            shown: Shown::Unknown,
            repair_at: None,
            pauses: Backoff::new(FIRST_PAUSE, LAST_PAUSE),
        }
    }
}

/// Time that a host may be missing before its node's condition shows it. An interface needs a
/// moment after a restart of Open vSwitch.
const GRACE: Duration = Duration::from_secs(10);
/// Time that a host may be missing before its node is set up again. After a boot, the leader does
/// that by itself.
const SETUP_TIME: Duration = Duration::from_secs(60);
/// Pause between the first two repairs of a node. It doubles with each repair.
const FIRST_PAUSE: Duration = Duration::from_secs(120);
const LAST_PAUSE: Duration = Duration::from_secs(3600);
/// Time that a host must work until its pauses start from the beginning.
const STABLE: Duration = Duration::from_secs(600);
/// Pause before the next attempt while the node is being set up.
const RETRY_PERIOD: Duration = Duration::from_secs(30);
/// Time after which a fault is written to the condition again.
const WRITE_PERIOD: Duration = Duration::from_secs(60);
/// Time after which a host that has never answered is reported again.
const REPORT_PERIOD: Duration = Duration::from_secs(900);

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes all steps from `from` to `to`, in seconds, as if each succeeded. Returns their times.
    fn run(
        repairs: &mut Repairs,
        state: &HostState,
        start: Instant,
        (from, to): (u64, u64),
    ) -> Vec<(u64, &'static str)> {
        let hosts: Hosts = [("n1".to_owned(), state.clone())].into();
        let mut taken = Vec::new();
        for second in from..to {
            let now = start + Duration::from_secs(second);
            for step in repairs.due(&hosts, now) {
                taken.push(match step {
                    Step::Clear(node) => {
                        repairs.has_cleared(&node);
                        (second, "clear")
                    }
                    Step::Show(node, _) => {
                        repairs.has_shown(&node, true, now);
                        (second, "show")
                    }
                    Step::SetUp(node, _) => {
                        repairs.has_set_up(&node, true, now);
                        (second, "set up")
                    }
                });
            }
        }
        taken
    }

    fn silent() -> HostState {
        HostState::Silent("no route".to_owned())
    }

    /// Returns the times at which the node was set up.
    fn repairs_in(steps: &[(u64, &'static str)]) -> Vec<u64> {
        let repairs = steps.iter().filter(|(_, step)| *step == "set up");
        repairs.map(|(second, _)| *second).collect()
    }

    #[test]
    fn a_silent_host_is_shown_and_set_up_at_once_and_then_with_growing_pauses() {
        let (start, mut repairs) = (Instant::now(), Repairs::default());
        let works = run(&mut repairs, &HostState::Works, start, (0, 100));
        assert_eq!(works, [(0, "clear")]);
        let steps = run(&mut repairs, &silent(), start, (100, 1000));
        assert_eq!(steps[..2], [(100, "show"), (101, "set up")]);
        assert_eq!(repairs_in(&steps), [101, 221, 461, 941]);
        let works = run(&mut repairs, &HostState::Works, start, (1000, 1100));
        assert_eq!(works, [(1000, "clear")]);
        // The host has worked for a moment only, so the last pause continues.
        let steps = run(&mut repairs, &silent(), start, (1100, 2000));
        assert_eq!(repairs_in(&steps), [1901]);
        // After ten minutes without a fault, it is repaired at once.
        run(&mut repairs, &HostState::Works, start, (2000, 2700));
        let steps = run(&mut repairs, &silent(), start, (2700, 2800));
        assert_eq!(repairs_in(&steps), [2701]);
    }

    #[test]
    fn a_booted_node_is_shown_soon_and_gets_time_for_its_set_up() {
        let (start, mut repairs) = (Instant::now(), Repairs::default());
        let steps = run(&mut repairs, &HostState::Missing, start, (0, 50));
        assert_eq!(steps, [(10, "show")]);
        let steps = run(&mut repairs, &HostState::Works, start, (50, 60));
        assert_eq!(steps, [(50, "clear")]);
        // A moment without the interface is no fault.
        assert_eq!(run(&mut repairs, &HostState::Missing, start, (60, 69)), []);
        assert_eq!(run(&mut repairs, &HostState::Works, start, (69, 80)), []);
        let steps = run(&mut repairs, &HostState::Missing, start, (100, 170));
        assert_eq!(repairs_in(&steps), [160]);
    }

    #[test]
    fn a_running_set_up_is_awaited_without_a_longer_pause() {
        let (start, mut repairs) = (Instant::now(), Repairs::default());
        let hosts: Hosts = [("n1".to_owned(), silent())].into();
        repairs.due(&hosts, start);
        repairs.has_shown("n1", true, start);
        repairs.has_set_up("n1", false, start);
        let steps = run(&mut repairs, &silent(), start, (0, 200));
        assert_eq!(repairs_in(&steps), [30, 150]);
    }

    #[test]
    fn a_host_that_has_never_answered_is_reported_and_not_repaired() {
        let (start, mut repairs) = (Instant::now(), Repairs::default());
        let hosts: Hosts = [("n1".to_owned(), silent())].into();
        for (seconds, is_due) in [(0, true), (1, false), (899, false), (900, true)] {
            let now = start + Duration::from_secs(seconds);
            let due = repairs.due(&hosts, now);
            assert_eq!(due.len(), usize::from(is_due), "{due:?} after {seconds} s");
            if let [Step::Show(node, _)] = &due[..] {
                assert!(!repairs.has_worked(node));
                repairs.has_shown(node, false, now);
            }
        }
    }
}
