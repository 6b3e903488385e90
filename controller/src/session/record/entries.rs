//! The entries of one node's record: which of them a report creates, and what each has counted.
//!
//! The *record* counts connections. An *entry* is a flow that counts those of one *pattern*:
//! addresses, protocol and port number, at one switch port and *point* (delivered, load-balanced or
//! denied). A *report* is a first packet that matched no entry. A *reading* fetches the counters.
//!
//! ```text
//!   report ─▶ Pending ──bundle──▶ Sent ──commit──▶ Installed ──idle, old, or its port left──▶ Expired
//!             counts reports      counts reports   counts in the switch                       is deleted
//! ```
//!
//! Many similar entries are *folded* into one that leaves a field open. Each port has a *budget* of
//! entries at each point, and each source has one on the node. Beyond a budget, a *last entry*
//! counts all other connections of that port or source.
//!
//! The entries for the later packets of connections have budgets of their own, so that they
//! displace none for first packets.
//!
//! Invariant: there are at most twice [`ENTRIES_MAX`] entries, whatever the switch sends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use openflow_rs::{Flow, FlowStats};
use weft_compiler::Ofport;

use crate::record::{Count, Pattern, Point};

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Entries {
    all: BTreeMap<Pattern, Entry>,
    /// The last counts of entries that were removed.
    removed: Vec<Count>,
}

#[derive(Debug)]
struct Entry {
    state: State,
    /// Connections that were counted by their reports.
    reports: u32,
    /// The switch's counter at the last reading.
    counter: u64,
    /// Connections that `take_counts` has not returned yet.
    rise: u64,
    /// Time of the last connection.
    last: Instant,
    /// Number of bundles that have left the pending entry out.
    waits: u8,
    /// True from when the entry is found on the switch until the next `take_counts`.
    is_inherited: bool,
    /// True if its first connection was counted by a note, and the report may still arrive.
    is_presumed: bool,
    /// True if the reading in progress has listed it.
    is_listed: bool,
    /// True if the next reading is its last.
    is_leaving: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Pending,
    Sent,
    Installed,
    Expired,
}

impl Entries {
    /// Counts a report in the entry that covers it, which may be new. `host` is the port of the
    /// node's host. Returns false if there is no room for an entry.
    pub(super) fn count(&mut self, exact: Pattern, host: Option<Ofport>, now: Instant) -> bool {
        let pattern = match self.covering(exact) {
            Some(pattern) => pattern,
            None if self.has(ENTRIES_MAX, &exact) || self.all.len() >= 2 * ENTRIES_MAX => {
                return false;
            }
            None => self.create(exact, host, now),
        };
        // If the entry is installed, the packet has met an outdated flow in the datapath's cache.
        // The switch adds such packets to the entry when it revalidates that flow.
        if let Some(entry) = self.all.get_mut(&pattern).filter(|it| it.counts_reports())
            && !std::mem::take(&mut entry.is_presumed)
        {
            entry.reports = entry.reports.saturating_add(1);
            entry.rise = entry.rise.saturating_add(1);
            entry.last = entry.last.max(now);
        }
        true
    }

    /// Counts one connection at the time `last` for a noted pair, unless an entry covers the pair.
    /// Returns false if there is no room for an entry.
    pub(super) fn presume(&mut self, exact: Pattern, host: Option<Ofport>, last: Instant) -> bool {
        if self.covering(exact).is_some() {
            return true;
        }
        let has_room = self.count(exact, host, last);
        if let Some(entry) = self.all.get_mut(&exact) {
            entry.is_presumed = true;
        }
        has_room
    }

    /// Returns the pattern of the entry that counts an exact one, if it waits for a bundle.
    pub(super) fn pending_for(&self, exact: Pattern) -> Option<Pattern> {
        let pattern = self.covering(exact)?;
        (self.all.get(&pattern)?.state == State::Pending).then_some(pattern)
    }

    /// Returns the pattern of the entry that counts an exact one.
    fn covering(&self, exact: Pattern) -> Option<Pattern> {
        let folds = Fold::ALL.into_iter().filter_map(|fold| fold.of(&exact));
        let mut all = folds.chain([exact, rest_of_source(&exact), rest_of_port(&exact)]);
        all.find(|it| self.all.contains_key(it))
    }

    /// Returns whether there are at least `number` entries of the same sort as a pattern.
    fn has(&self, number: usize, pattern: &Pattern) -> bool {
        let alike = || {
            self.all
                .keys()
                .filter(|it| is_later(it) == is_later(pattern))
        };
        self.all.len() >= number && alike().count() >= number
    }

    /// Adds the entry for a new connection, and returns its pattern.
    fn create(&mut self, exact: Pattern, host: Option<Ofport>, now: Instant) -> Pattern {
        let mut entry = Entry::new(now);
        let pattern = if let Some(last) = self.last_entry(&exact, host) {
            last
        } else if let Some((fold, folded)) = self.fold(&exact) {
            // A fast sweep then leaves no exact entries, which would look like real traffic.
            let is_member = |pattern: &Pattern, it: &mut Entry| {
                it.state == State::Pending && fold.has(&folded, pattern)
            };
            for (_, member) in self.all.extract_if(rest_of_place(&exact).., is_member) {
                entry.reports = entry.reports.saturating_add(member.reports);
                entry.rise = entry.rise.saturating_add(member.rise);
            }
            folded
        } else {
            exact
        };
        self.all.insert(pattern, entry);
        pattern
    }

    /// Returns the last entry that has to count a new connection. `None` while there is room.
    fn last_entry(&self, exact: &Pattern, host: Option<Ofport>) -> Option<Pattern> {
        let is_host = host == Some(exact.ofport);
        let budget = if is_host { HOST_BUDGET } else { PORT_BUDGET };
        if self.has(NODE_BUDGET, exact) || self.beside(exact).count() >= budget {
            return Some(rest_of_port(exact));
        }
        // All pods reach the outside by the host's port, so each has a budget of its own there.
        let own = self.beside(exact).filter(|it| it.source == exact.source);
        let is_spent = is_host && own.count() >= PORT_BUDGET || self.is_source_spent(exact);
        is_spent.then(|| rest_of_source(exact))
    }

    /// Returns whether a source has used up its budget. A sweep of all pods leaves few entries at
    /// each port, but would fill the node.
    fn is_source_spent(&self, exact: &Pattern) -> bool {
        let sender = |it: &Pattern| (it.source, it.identity, is_later(it));
        let own = self.all.keys().filter(|it| sender(it) == sender(exact));
        self.all.len() >= SOURCE_BUDGET && own.count() >= SOURCE_BUDGET
    }

    /// Returns the fold that a new connection causes, with its pattern.
    fn fold(&self, exact: &Pattern) -> Option<(Fold, Pattern)> {
        Fold::ALL.into_iter().find_map(|fold| {
            let folded = fold.of(exact)?;
            let members = self.beside(exact).filter(|it| fold.has(&folded, it));
            (members.count() >= fold.limit(exact)).then_some((fold, folded))
        })
    }

    /// Returns the patterns of all entries with the same port and point.
    fn beside<'a>(&'a self, pattern: &'a Pattern) -> impl Iterator<Item = &'a Pattern> {
        let later = self.all.range(rest_of_place(pattern)..).map(|it| it.0);
        later.take_while(|it| place(it) == place(pattern))
    }

    /// Returns the pending entries that are due, each with its reports. They now count as sent.
    ///
    /// A switch adds packets to its counters up to half a second late, and then to the flows that
    /// match by that time. So a new entry would count the last reports of its port again. Unless
    /// `is_urgent`, a port's entries therefore wait until its reports pause. A sweep does not
    /// pause, so a folded entry never waits.
    pub(super) fn send(&mut self, is_urgent: bool, now: Instant) -> Vec<(Pattern, u32)> {
        let pending = || self.all.iter().filter(|it| it.1.state == State::Pending);
        let places = |is_it: &dyn Fn(&Entry) -> bool| {
            BTreeSet::from_iter(pending().filter(|it| is_it(it.1)).map(|it| place(it.0)))
        };
        let mut overdue = places(&|it| is_urgent || it.waits >= WAITS_MAX);
        // A last entry would take the notes and the connections of the entries that wait.
        let last = pending().filter(|it| it.0.protocol.is_none());
        overdue.extend(last.map(|it| place(it.0)));
        let active = places(&|it| now < it.last + PAUSE);
        let mut due = Vec::new();
        for (pattern, entry) in self
            .all
            .iter_mut()
            .filter(|it| it.1.state == State::Pending)
        {
            let may_wait = !pattern.is_folded() && !overdue.contains(&place(pattern));
            if may_wait && active.contains(&place(pattern)) {
                entry.waits += 1;
            } else {
                entry.state = State::Sent;
                due.push((*pattern, entry.reports));
            }
        }
        due
    }

    /// Ends the bundle with the sent entries. If it has failed, later reports create them again.
    pub(super) fn end_bundle(&mut self, is_committed: bool, now: Instant) {
        if !is_committed {
            self.remove(now, |_, entry| entry.state == State::Sent);
        }
        for entry in self.all.values_mut().filter(|it| it.state == State::Sent) {
            entry.state = State::Installed;
        }
    }

    /// Handles the end of the connection. The next reading shows whether sent entries have arrived.
    pub(super) fn interrupt(&mut self) {
        for entry in self.all.values_mut() {
            entry.is_listed = false;
            if entry.state == State::Sent {
                entry.state = State::Pending;
            }
        }
    }

    /// Takes the counters of a listed entry. `reports` is the number in its cookie.
    pub(super) fn read(&mut self, pattern: Pattern, reports: u32, stats: &FlowStats, now: Instant) {
        if !self.all.contains_key(&pattern) && self.all.len() >= 2 * ENTRIES_MAX {
            return;
        }
        let (age, idle) = (duration(stats.duration), duration(stats.idle));
        let last = now.checked_sub(idle).unwrap_or(now);
        let entry = self.all.entry(pattern).or_insert_with(|| Entry {
            rise: reports.into(),
            is_inherited: true,
            ..Entry::new(last)
        });
        let counter = stats.packets.unwrap_or(0);
        // A counter that has fallen was reset.
        let rise = counter.checked_sub(entry.counter).unwrap_or(counter);
        if rise > 0 {
            entry.rise = entry.rise.saturating_add(rise);
            entry.last = last;
        }
        let is_old = idle >= IDLE_MAX || pattern.is_folded() && age >= FOLDED_MAX;
        entry.state = match is_old || entry.is_leaving {
            true => State::Expired,
            false => State::Installed,
        };
        (entry.counter, entry.is_listed) = (counter, true);
    }

    /// Ends a reading. Forgets the entries that the switch lacks, and returns the flows of those
    /// that it must delete. Found entries of the ports `left` belong to unknown pods.
    pub(super) fn end_reading(&mut self, left: &BTreeSet<Ofport>, now: Instant) -> Vec<Flow> {
        let mut expired = Vec::new();
        self.remove(now, |pattern, entry| {
            let is_listed = std::mem::take(&mut entry.is_listed);
            if is_listed && entry.is_inherited && left.contains(&pattern.ofport) {
                (entry.state, entry.rise) = (State::Expired, 0);
            }
            if entry.state == State::Expired {
                expired.push(pattern.entry(0));
            }
            let is_due = entry.state == State::Installed || entry.is_leaving;
            entry.state == State::Expired || is_due && !is_listed
        });
        expired
    }

    /// Makes the next reading the last one of these entries. Returns true if one is needed.
    ///
    /// A pending entry stays too, or else that reading would count its note as a new connection.
    pub(super) fn leave(&mut self, is_it: impl Fn(&Pattern) -> bool) -> bool {
        let leaving = self.all.iter_mut().filter(|it| is_it(it.0));
        leaving.map(|(_, entry)| entry.is_leaving = true).count() > 0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns whether entries wait for their last reading.
    pub(super) fn has_leaving(&self) -> bool {
        self.all.values().any(|it| it.is_leaving)
    }

    /// Returns whether entries wait for a bundle.
    pub(super) fn has_pending(&self) -> bool {
        self.all.values().any(|it| it.state == State::Pending)
    }

    /// Returns what was counted since the last call.
    pub(super) fn take_counts(&mut self, now: Instant) -> Vec<Count> {
        let mut counts = std::mem::take(&mut self.removed);
        let all = self.all.iter_mut();
        counts.extend(all.filter_map(|(pattern, entry)| entry.take_count(pattern, now)));
        counts
    }

    fn remove(&mut self, now: Instant, is_it: impl FnMut(&Pattern, &mut Entry) -> bool) {
        for (pattern, mut entry) in self.all.extract_if(.., is_it) {
            // Counts pile up only while the switch is not ready, or does not answer.
            if self.removed.len() < 2 * ENTRIES_MAX {
                self.removed.extend(entry.take_count(&pattern, now));
            }
        }
    }
}

impl Entry {
    fn new(last: Instant) -> Entry {
        Entry {
            state: State::Pending,
            reports: 0,
            counter: 0,
            rise: 0,
            last,
            waits: 0,
            is_inherited: false,
            is_presumed: false,
            is_listed: false,
            is_leaving: false,
        }
    }

    fn counts_reports(&self) -> bool {
        matches!(self.state, State::Pending | State::Sent)
    }

    fn take_count(&mut self, pattern: &Pattern, now: Instant) -> Option<Count> {
        let count = Count {
            pattern: *pattern,
            rise: std::mem::take(&mut self.rise),
            idle: now.saturating_duration_since(self.last),
            is_inherited: std::mem::take(&mut self.is_inherited),
        };
        (count.rise > 0).then_some(count)
    }
}

/// The field that a folded entry leaves open.
#[derive(Clone, Copy, Debug)]
enum Fold {
    Sources,
    Destinations,
    Ports,
}

impl Fold {
    /// In the order of their priorities in the switch.
    const ALL: [Fold; 3] = [Fold::Sources, Fold::Destinations, Fold::Ports];

    /// Returns the folded pattern that covers an exact one. `None` if it is never folded this way.
    fn of(self, exact: &Pattern) -> Option<Pattern> {
        let mut folded = *exact;
        match self {
            Fold::Sources => folded.source = None,
            Fold::Destinations => folded.destination = None,
            Fold::Ports if exact.service.is_some() => return None,
            Fold::Ports => drop(folded.port.take()?),
        }
        // The Service stands for its endpoints.
        if exact.service.is_some() {
            (folded.destination, folded.port) = (None, None);
        }
        Some(folded)
    }

    /// Returns whether `other` is an exact pattern that `folded` covers.
    fn has(self, folded: &Pattern, other: &Pattern) -> bool {
        !other.is_folded() && self.of(other).as_ref() == Some(folded)
    }

    /// Returns the number of members that stay exact.
    fn limit(self, exact: &Pattern) -> usize {
        match (self, exact.identity) {
            // An identity stands for the pods with the sender's labels, and 0 means none. Pods that
            // send without a tunnel have none either, and lose their names in this fold.
            (Fold::Sources, Some(0)) => ANONYMOUS_MAX,
            _ => MEMBERS_MAX,
        }
    }
}

fn is_later(pattern: &Pattern) -> bool {
    pattern.point == Point::Ongoing
}

fn place(pattern: &Pattern) -> (Ofport, Point) {
    (pattern.ofport, pattern.point)
}

/// Returns the last entry of a pattern's source.
fn rest_of_source(exact: &Pattern) -> Pattern {
    Pattern {
        identity: exact.identity,
        source: exact.source,
        ..rest_of_port(exact)
    }
}

/// Returns the last entry of a pattern's port, point and family.
fn rest_of_port(exact: &Pattern) -> Pattern {
    Pattern {
        is_ipv6: exact.is_ipv6,
        ..rest_of_place(exact)
    }
}

/// Returns the lowest pattern with the same port and point.
fn rest_of_place(pattern: &Pattern) -> Pattern {
    Pattern {
        ofport: pattern.ofport,
        point: pattern.point,
        is_ipv6: false,
        identity: None,
        source: None,
        destination: None,
        protocol: None,
        port: None,
        service: None,
    }
}

/// Converts a time of a listed flow, which has seconds and nanoseconds.
pub(super) fn duration(time: Option<(u32, u32)>) -> Duration {
    let (seconds, nanoseconds) = time.unwrap_or_default();
    Duration::new(seconds.into(), nanoseconds)
}

/// Most exact entries that differ in one field.
const MEMBERS_MAX: usize = 16;
/// The same for sources without an identity.
const ANONYMOUS_MAX: usize = 64;
/// Most entries of a port at one point, and of one source at the host's port.
pub(super) const PORT_BUDGET: usize = 256;
/// Most entries of one source at all ports, without its last entries.
pub(super) const SOURCE_BUDGET: usize = 1_000;
/// Most entries of the host's port at one point.
const HOST_BUDGET: usize = 1_500;
/// Most entries of a node, without last entries.
const NODE_BUDGET: usize = 4_000;
/// Most entries of a node, with last entries.
pub(super) const ENTRIES_MAX: usize = 5_000;
/// Time without a connection after which an entry is deleted.
const IDLE_MAX: Duration = Duration::from_secs(3_600);
/// Lifetime of a folded entry. It hides its members, so it must end although it is in use.
const FOLDED_MAX: Duration = Duration::from_secs(600);
/// Time after which a switch has counted a packet. Its revalidators run every 500 ms, and later on
/// a busy node.
const PAUSE: Duration = Duration::from_millis(900);
/// Most bundles that an entry waits for a pause.
const WAITS_MAX: u8 = 10;
