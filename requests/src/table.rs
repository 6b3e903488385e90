//! The compiled rules of all tickets, in which the proxy looks up each request.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::entry::{EntryError, Matcher};
use crate::normal::Normal;
use crate::pattern::Patterns;
use crate::rules::Rules;

/// Compiled [`Rules`]. The default value has no ticket.
#[derive(Debug, Default)]
pub struct Table {
    tickets: BTreeMap<u32, Vec<Arc<[Matcher]>>>,
    patterns: Patterns,
}

impl Table {
    /// Compiles rules, and reuses the patterns of the previous table. An invalid entry allows
    /// nothing, and is returned with the name of its rule.
    #[must_use]
    pub fn compile(rules: &Rules, previous: &Self) -> (Self, Vec<(String, EntryError)>) {
        let mut table = Self::default();
        let mut problems = Vec::new();
        let mut compiled = BTreeMap::<_, Arc<[Matcher]>>::new();
        for (name, entries) in &rules.rules {
            let matchers = entries.iter().filter_map(|entry| {
                Matcher::new(entry, |it| table.patterns.compile(it, &previous.patterns))
                    .map_err(|error| problems.push((name.clone(), error)))
                    .ok()
            });
            compiled.insert(name, matchers.collect());
        }
        for (ticket, names) in &rules.tickets {
            let known = names.iter().filter_map(|name| compiled.get(name).cloned());
            table.tickets.insert(*ticket, known.collect());
        }
        (table, problems)
    }

    /// Returns whether the table has a ticket.
    #[must_use]
    pub fn has(&self, ticket: u32) -> bool {
        self.tickets.contains_key(&ticket)
    }

    /// Returns whether a rule of the ticket allows a request. `None` if the ticket is unknown.
    #[must_use]
    pub fn allows(&self, ticket: u32, request: &Normal<'_>) -> Option<bool> {
        let rules = self.tickets.get(&ticket)?;
        let mut matchers = rules.iter().flat_map(|rule| rule.iter());
        Some(matchers.any(|matcher| matcher.matches(request)))
    }
}
