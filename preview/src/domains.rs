//! The ends for rules with `domainNames`.
//!
//! Such a rule applies to the addresses that its sender has resolved. So each name of a rule is an
//! end of its own, and so is each address of the record that has such a name.
//!
//! An *end* is a sender or a receiver that the preview compares (`ends.rs`). The *record* is the
//! list of connections that the switches have seen, as in `weft connections`. The two *worlds* are
//! the network before and after the change.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use weft_inspect::internal::connections::{self, Connection};
use weft_schema::internal::domain_name::Pattern;

use crate::ends::{End, Ends, Kind, State};
use crate::world::{Interface, by_family};

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Domains {
    /// The names in the rules of both worlds.
    names: BTreeSet<Pattern>,
    /// The ends of the record, by range of addresses and names.
    resolved: BTreeMap<(usize, Vec<Pattern>), usize>,
}

impl Domains {
    /// Adds the ends, and one for each of the names `asked`.
    pub(crate) fn new(ends: &mut Ends, lines: &[Connection], asked: &BTreeSet<Pattern>) -> Domains {
        let names = ends.rules.all.iter().filter_map(|it| it.domain.clone());
        let mut domains = Domains {
            names: names.collect(),
            resolved: BTreeMap::new(),
        };
        let outside = ends.all.iter().filter(|it| it.is_outside());
        let outside = Vec::from_iter(outside.filter_map(|it| Some(&it.states[0].as_ref()?.main)));
        let any = Interface {
            router: outside.first().map_or(0, |it| it.router),
            addresses: by_family(outside.iter().flat_map(|it| it.addresses).flatten()),
            ..Interface::default()
        };
        for name in domains.names.union(asked) {
            let matching = domains.matching([&name.example()]);
            add(ends, Kind::Domain(name.clone()), any.clone(), matching);
        }
        for line in lines {
            if let Some((address, key)) = domains.key(ends, &line.to)
                && !domains.resolved.contains_key(&key)
            {
                let interface = Interface {
                    addresses: by_family([address]),
                    ..any.clone()
                };
                let end = add(ends, Kind::Resolved, interface, key.1.clone());
                domains.resolved.insert(key, end);
            }
        }
        domains
    }

    /// Returns the end for a receiver of the record. `None` if no rule has one of its names.
    pub(crate) fn find(&self, ends: &Ends, receiver: &connections::End) -> Option<usize> {
        self.resolved.get(&self.key(ends, receiver)?.1).copied()
    }

    fn key(&self, ends: &Ends, end: &connections::End) -> Option<(IpAddr, (usize, Vec<Pattern>))> {
        let names = Some(self.matching(&end.domains)).filter(|it| !it.is_empty())?;
        let address = end.address.filter(|it| ends.ranges.is_outside(*it))?;
        Some((address, (ends.ranges.of(address), names)))
    }

    /// Returns the names of rules that match one of these.
    fn matching<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> Vec<Pattern> {
        let within = |range| self.names.range(range).map(|it| (it, ()));
        let all = (names.into_iter()).flat_map(|name| Pattern::look_up(name, within));
        Vec::from_iter(BTreeSet::from_iter(all.map(|it| it.0.clone())))
    }
}

/// Returns whether a sender has a rule with the name of `domain`, in either world.
pub(crate) fn is_named_by(ends: &Ends, sender: &End, domain: &End) -> bool {
    let Kind::Domain(name) = &domain.kind else {
        return false;
    };
    let states = sender.states.iter().flatten();
    // `rules[0]` are the rules for the packets that it sends.
    let mut rules = states.flat_map(|it| &it.main.rules[0]);
    rules.any(|it| ends.rules.all[*it].domain.as_ref() == Some(name))
}

/// Adds an end that is the same in both worlds. A rule treats a name like a group of peers, so the
/// end becomes a member of the group of each name.
fn add(ends: &mut Ends, kind: Kind, mut main: Interface, names: Vec<Pattern>) -> usize {
    main.groups = Vec::from_iter((names.iter()).map(|it| ends.rules.texts.number(&it.to_string())));
    main.groups.sort_unstable();
    main.domains = names;
    let state = Some(State { main, first: None });
    ends.add(kind, [state.clone(), state])
}
