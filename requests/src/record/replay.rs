//! Evaluates an entry for all requests that a recorded line may stand for.
//!
//! The pattern becomes a deterministic automaton. A placeholder leads from a set of its states to
//! all states that a value can reach. The entry matches all, some or none of the requests if it
//! accepts all, some or none of the last states.

use std::collections::BTreeSet;

use regex_automata::Anchored;
use regex_automata::dfa::dense::DFA;
use regex_automata::dfa::{Automaton as _, StartKind};
use regex_automata::nfa::thompson;
use regex_automata::util::primitives::StateID;
use regex_automata::util::{start, syntax};

use super::Recorded;
use super::shape::{self, ANY, ID, NUMBER, REST, UUID, UUID_FORM};
use crate::entry::Entry;
use crate::pattern::anchored;

/// The part of a line's requests that an entry matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Share {
    /// No request.
    None,
    /// It depends on a placeholder, a query or a header.
    Unknown,
    /// All requests.
    All,
}

/// An entry that is compiled for recorded lines.
#[derive(Debug)]
pub struct Replay {
    method: Field,
    host: Field,
    path: Field,
    has_headers: bool,
}

#[derive(Debug)]
enum Field {
    /// The pattern is empty, invalid, or too large for an automaton.
    Fixed(Share),
    Automaton(Box<DFA<Vec<u32>>>),
}

impl Replay {
    /// Compiles an entry. An invalid one matches nothing, as in the proxy.
    #[must_use]
    pub fn new(entry: &Entry) -> Replay {
        let is_valid = entry.check().is_ok();
        let field = |pattern: &str| match (is_valid, pattern) {
            (false, _) => Field::Fixed(Share::None),
            (_, "") => Field::Fixed(Share::All),
            _ => automaton(pattern).map_or(Field::Fixed(Share::Unknown), Field::Automaton),
        };
        Replay {
            method: field(&entry.method),
            host: field(&entry.host),
            path: field(&entry.path),
            has_headers: !entry.headers.is_empty(),
        }
    }

    /// Returns the part of a line's requests that it matches.
    #[must_use]
    pub fn share(&self, line: &Recorded) -> Share {
        let word = |field: &Field, text: &str| field.share(|walk| walk.segment(text));
        let path = self.path.share(|walk| {
            for segment in shape::segments(&line.path) {
                walk.text("/");
                walk.segment(segment);
            }
            let without = walk.states.clone();
            if line.with_query > 0 {
                walk.text("?");
                walk.repeat(|it| it != b'#');
            }
            if line.with_query < line.count {
                walk.states.extend(without);
            }
        });
        let most = match self.has_headers {
            true => Share::Unknown,
            false => Share::All,
        };
        let others = word(&self.method, &line.method).min(word(&self.host, &line.host));
        most.min(path).min(others)
    }
}

fn automaton(pattern: &str) -> Option<Box<DFA<Vec<u32>>>> {
    let limits = DFA::config()
        .start_kind(StartKind::Anchored)
        .dfa_size_limit(Some(AUTOMATON_MAX))
        .determinize_size_limit(Some(AUTOMATON_MAX));
    let built = DFA::builder()
        .configure(limits)
        .syntax(syntax::Config::new().unicode(false).utf8(false).octal(true))
        .thompson(thompson::Config::new().utf8(false))
        .build(&anchored(pattern).ok()?);
    built.ok().map(Box::new)
}

impl Field {
    fn share(&self, read: impl FnOnce(&mut Walk<'_>)) -> Share {
        let automaton = match self {
            Field::Fixed(share) => return *share,
            Field::Automaton(automaton) => automaton,
        };
        let Ok(first) = automaton.start_state(&start::Config::new().anchored(Anchored::Yes)) else {
            return Share::Unknown;
        };
        let states = BTreeSet::from([first]);
        let mut walk = Walk { automaton, states };
        read(&mut walk);
        let accepts = |it: &&StateID| automaton.is_match_state(automaton.next_eoi_state(**it));
        match walk.states.iter().filter(accepts).count() {
            0 => Share::None,
            count if count == walk.states.len() => Share::All,
            _ => Share::Unknown,
        }
    }
}

/// The states in which an automaton may be after the start of a value.
struct Walk<'a> {
    automaton: &'a DFA<Vec<u32>>,
    states: BTreeSet<StateID>,
}

impl Walk<'_> {
    fn segment(&mut self, segment: &str) {
        let digit = |it: u8| it.is_ascii_digit();
        let within = |it: u8| !b"/?#".contains(&it);
        match segment {
            NUMBER => self.once(digit).repeat(digit),
            ID | ANY => self.once(within).repeat(within),
            REST => self.repeat(|it| it == b'/' || within(it)),
            UUID => UUID_FORM.bytes().for_each(|form| match form {
                b'-' => self.text("-"),
                _ => drop(self.once(|it| it.is_ascii_hexdigit())),
            }),
            _ => self.text(segment),
        }
    }

    fn text(&mut self, text: &str) {
        for byte in text.bytes() {
            let next = |it: &StateID| self.automaton.next_state(*it, byte);
            self.states = self.states.iter().map(next).collect();
        }
    }

    /// Reads one byte of a class.
    fn once(&mut self, class: impl Fn(u8) -> bool) -> &mut Self {
        let next = self.states.iter().flat_map(|it| self.after(*it, &class));
        self.states = next.collect();
        self
    }

    /// Reads any number of bytes of a class.
    fn repeat(&mut self, class: impl Fn(u8) -> bool) {
        let mut open = Vec::from_iter(self.states.iter().copied());
        while let Some(state) = open.pop() {
            let next = self.after(state, &class);
            open.extend(next.into_iter().filter(|it| self.states.insert(*it)));
        }
    }

    fn after(&self, state: StateID, class: &dyn Fn(u8) -> bool) -> Vec<StateID> {
        let bytes = (b'!'..=b'~').filter(|it| class(*it));
        let mut next = Vec::from_iter(bytes.map(|it| self.automaton.next_state(state, it)));
        next.dedup();
        next
    }
}

/// Most bytes of an automaton, and of the memory that building it takes.
const AUTOMATON_MAX: usize = 256 << 10;
