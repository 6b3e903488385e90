//! Lasting problems of this process, for `weft status`: those that no compilation and no index has.
//!
//! ```text
//!  a task that knows when its problem ends ──LastingProblems::set──┐
//!  a loop that retries a request ────────────note_retry────────────┴▶ lasting_problems ─▶ status
//! ```
//!
//! Like the log, the list belongs to the process. A problem ends at the latest with its owner.
//!
//! Must not: log, or let a peer make the list grow without a limit.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use weft_untrusted::printable;

/// The current problems of one object, as one task knows them. They end when this value is dropped.
#[derive(Debug)]
pub struct LastingProblems {
    id: u64,
}

/// The object that has a problem.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// Its name for users.
    pub name: String,
    /// True if the leading replica may not see its problems.
    pub is_local: bool,
    /// The object itself, if it is an address that another machine has too.
    pub duplicate: Option<IpAddr>,
}

impl Owner {
    /// Returns an object with problems that every replica sees.
    #[must_use]
    pub fn named(name: impl Display) -> Owner {
        Owner {
            name: name.to_string(),
            is_local: false,
            duplicate: None,
        }
    }
}

impl LastingProblems {
    /// Starts without problems. `object` is a name for users, such as `ConfigMap weft`.
    #[must_use]
    pub fn of(object: impl Display) -> LastingProblems {
        LastingProblems::new(Owner::named(object))
    }

    /// Like [`LastingProblems::of`], for an address that another machine has too. Only the replicas
    /// with a node that may announce the address see that machine.
    #[must_use]
    pub fn of_duplicate(address: IpAddr) -> LastingProblems {
        LastingProblems::new(Owner {
            name: format!("Address {address}"),
            is_local: true,
            duplicate: Some(address),
        })
    }

    fn new(owner: Owner) -> LastingProblems {
        let mut list = list();
        let id = list.next_id;
        list.next_id = id.saturating_add(1);
        list.owned.insert(id, (owner, Vec::new()));
        LastingProblems { id }
    }

    /// Replaces the problems. Each message has the cause and the remedy.
    pub fn set(&self, messages: impl IntoIterator<Item: Display>) {
        let mut messages = messages.into_iter();
        let first = messages.by_ref().take(LISTED);
        let mut listed = Vec::from_iter(first.map(|it| printable(it, MESSAGE_MAX)));
        if let more @ 1.. = messages.count() {
            listed.push(format!("{more} more problems; the log has them"));
        }
        if let Some((_, current)) = list().owned.get_mut(&self.id) {
            *current = listed;
        }
    }

    /// Ends all problems.
    pub fn clear(&self) {
        self.set(None::<&str>);
    }
}

impl Drop for LastingProblems {
    fn drop(&mut self) {
        list().owned.remove(&self.id);
    }
}

/// Notes a failed attempt that will be repeated. `action` follows "cannot": `watch Nodes`. It must
/// be one of a fixed set. It is a problem while its attempts keep failing.
pub fn note_retry(action: impl Display, error: impl Display) {
    let (action, error) = (action.to_string(), printable(error, MESSAGE_MAX));
    list().retries.note(action, error, Instant::now());
}

/// Forgets all failed attempts, because their common cause is reported elsewhere.
pub fn forget_retries() {
    list().retries.0.clear();
}

/// Returns all problems, each as its object and its message.
#[must_use]
pub fn lasting_problems() -> Vec<(Owner, String)> {
    let list = list();
    let owned = list
        .owned
        .values()
        .flat_map(|(object, messages)| messages.iter().map(|it| (object.clone(), it.clone())));
    let retries = list.retries.lasting(Instant::now());
    let controller = Owner::named("Controller");
    owned
        .chain(retries.map(|it| (controller.clone(), it)))
        .collect()
}

struct List {
    next_id: u64,
    /// The object and the messages of each [`LastingProblems`].
    owned: BTreeMap<u64, (Owner, Vec<String>)>,
    retries: Retries,
}

fn list() -> MutexGuard<'static, List> {
    static LIST: Mutex<List> = Mutex::new(List {
        next_id: 0,
        owned: BTreeMap::new(),
        retries: Retries(BTreeMap::new()),
    });
    crate::lock(&LIST)
}

/// The last series of failed attempts, by action.
struct Retries(BTreeMap<String, Series>);

struct Series {
    first: Instant,
    last: Instant,
    attempts: usize,
    error: String,
}

impl Retries {
    fn note(&mut self, action: String, error: String, now: Instant) {
        let before = self.0.get(&action).filter(|it| it.continues(now));
        let series = Series {
            first: before.map_or(now, |it| it.first),
            last: now,
            attempts: before.map_or(0, |it| it.attempts).saturating_add(1),
            error,
        };
        self.0.insert(action, series);
    }

    fn lasting(&self, now: Instant) -> impl Iterator<Item = String> {
        let lasting = self.0.iter().filter(move |(_, it)| {
            let lasted = it.last.saturating_duration_since(it.first);
            it.continues(now) && it.attempts >= ATTEMPTS_MIN && lasted >= DURATION_MIN
        });
        lasting.map(|(action, it)| format!("cannot {action}, and keeps retrying: {}", it.error))
    }
}

impl Series {
    fn continues(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.last) <= PAUSE_MAX
    }
}

/// Number of messages that one owner lists.
const LISTED: usize = 20;
/// Length of a message, in characters.
const MESSAGE_MAX: usize = 1024;
/// Number and duration of failed attempts from which they are a problem.
const ATTEMPTS_MIN: usize = 3;
const DURATION_MIN: Duration = Duration::from_secs(20);
/// Longest pause between two attempts. A watch of the API server waits for up to a minute.
const PAUSE_MAX: Duration = Duration::from_secs(70);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_are_listed_up_to_a_limit_and_end_with_their_owner() {
        let listed = || {
            let all = lasting_problems().into_iter();
            Vec::from_iter(all.filter(|it| it.0.name == "File a").map(|it| it.1))
        };
        let problems = LastingProblems::of("File a");
        problems.set(0..LISTED + 5);
        assert_eq!(listed()[LISTED..], ["5 more problems; the log has them"]);
        problems.set(Some("is bad"));
        assert_eq!(listed(), ["is bad"]);
        drop(problems);
        assert_eq!(listed(), [""; 0]);
    }

    #[test]
    fn retries_are_a_problem_only_while_they_keep_failing() {
        let (start, mut retries) = (Instant::now(), Retries(BTreeMap::new()));
        for (seconds, fails, is_problem) in [
            (0, true, false),
            (1, true, false),
            (2, true, false),
            (30, true, true),
            (90, false, true),
            (110, false, false),
            (120, true, false),
            (180, true, false),
        ] {
            let now = start + Duration::from_secs(seconds);
            if fails {
                retries.note("watch Nodes".to_owned(), "forbidden".to_owned(), now);
            }
            let expected =
                is_problem.then_some("cannot watch Nodes, and keeps retrying: forbidden");
            assert_eq!(
                retries.lasting(now).next().as_deref(),
                expected,
                "{seconds} s"
            );
        }
    }
}
