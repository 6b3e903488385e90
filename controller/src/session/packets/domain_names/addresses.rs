//! The addresses that one port has resolved its domain names to, and their flows on the switch.
//!
//! An address is kept by name, not by ACL. So it stays open if a rule gets other port numbers or
//! another priority.
//!
//! Invariant: the flows of an address that is not in `changed` are those that its names need.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use weft_compiler::internal::{AddressFlow, Clause, DnsAnswer, SendingPort};
use weft_schema::internal::domain_name::Pattern;
use weft_untrusted::Allowance;

use crate::session::packets::SECOND;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Addresses {
    /// For each allowed name or wildcard, its *clauses*: the parts of the ACLs' conjunctive matches
    /// that its addresses satisfy.
    rules: BTreeMap<Pattern, BTreeSet<Clause>>,
    known: BTreeMap<IpAddr, Known>,
    /// The known addresses by the time of their last answer.
    by_age: BTreeSet<(Instant, IpAddr)>,
    /// The flows on the switch, by address and priority. One without clauses may have any actions,
    /// or be missing.
    installed: BTreeMap<(IpAddr, u16), AddressFlow>,
    /// Known or installed addresses for which flows may have to be written.
    changed: BTreeSet<IpAddr>,
    /// The number of addresses that may become known.
    additions: Allowance,
}

#[derive(Debug)]
struct Known {
    /// Time of the last answer with this address.
    answered: Instant,
    /// At least one.
    leases: Vec<Lease>,
}

/// The time for which an address belongs to a name.
#[derive(Debug)]
struct Lease {
    pattern: Pattern,
    until: Instant,
    /// The longest time that one answer has given it, in seconds.
    lifetime: u32,
}

impl Addresses {
    pub(super) fn new() -> Addresses {
        Addresses {
            rules: BTreeMap::new(),
            known: BTreeMap::new(),
            by_age: BTreeSet::new(),
            installed: BTreeMap::new(),
            changed: BTreeSet::new(),
            additions: Allowance::new(ADDITIONS, SECOND),
        }
    }

    pub(super) fn has_rules(&self) -> bool {
        !self.rules.is_empty()
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    pub(super) fn is_known(&self, address: IpAddr) -> bool {
        self.known.contains_key(&address)
    }

    /// Returns whether an address is known, and its flows have been written.
    pub(super) fn is_open(&self, address: IpAddr) -> bool {
        self.is_known(address) && !self.changed.contains(&address)
    }

    pub(super) fn add_rules<'a>(&mut self, rules: impl IntoIterator<Item = &'a (Pattern, Clause)>) {
        for (pattern, clause) in rules {
            self.rules
                .entry(pattern.clone())
                .or_default()
                .insert(*clause);
        }
        self.changed.extend(self.known.keys());
    }

    /// Replaces the rules, and forgets the addresses of all other names.
    pub(super) fn set_rules<'a>(&mut self, rules: impl Iterator<Item = &'a (Pattern, Clause)>) {
        self.rules.clear();
        self.add_rules(rules);
        let names = BTreeSet::from_iter(self.rules.keys().cloned());
        self.retain(|lease| names.contains(&lease.pattern));
    }

    /// Takes an answer. Returns whether a rule matches one of its names.
    pub(super) fn learn(&mut self, answer: &DnsAnswer, now: Instant) -> bool {
        let names = answer.names.iter();
        let rules = names.flat_map(|name| Pattern::look_up(name, |it| self.rules.range(it)));
        let patterns = BTreeSet::from_iter(rules.map(|it| it.0.clone()));
        if patterns.is_empty() {
            return false;
        }
        for address in &answer.addresses {
            if self.is_known(*address) || self.additions.take(1, now) {
                for pattern in &patterns {
                    self.lease(*address, pattern, answer.ttl.saturating_add(GRACE), now);
                }
            }
        }
        self.evict();
        true
    }

    /// Takes over the addresses in the flows of a switch that has connected. The port may have got
    /// answers meanwhile, so each address gets its whole lifetime again.
    pub(super) fn adopt(&mut self, flows: &[AddressFlow], now: Instant) {
        for flow in flows {
            let rules = self.rules.iter();
            let met = rules.filter(|(_, all)| flow.clauses.iter().any(|it| all.contains(it)));
            for pattern in Vec::from_iter(met.map(|(pattern, _)| pattern.clone())) {
                self.lease(flow.address, &pattern, flow.lifetime, now);
            }
        }
        self.evict();
    }

    /// Takes the flows that the switch has listed. `may_be_old`: flows may have been written since,
    /// so a flow counts only if the list agrees with the last write.
    pub(super) fn listed(&mut self, flows: Vec<AddressFlow>, may_be_old: bool) {
        let unsure = |flow| AddressFlow {
            clauses: Vec::new(),
            ..flow
        };
        let mut written = std::mem::take(&mut self.installed);
        for flow in flows {
            let key = (flow.address, flow.priority);
            let is_sure = written.remove(&key).as_ref() == Some(&flow) || !may_be_old;
            self.installed
                .insert(key, if is_sure { flow } else { unsure(flow) });
        }
        self.installed
            .extend(written.into_iter().map(|(key, flow)| (key, unsure(flow))));
        let installed = self.installed.keys().map(|(address, _)| address);
        self.changed = installed.chain(self.known.keys()).copied().collect();
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.retain(|lease| lease.until > now);
    }

    /// Appends the messages that give the changed addresses their flows.
    pub(super) fn write(&mut self, port: SendingPort, messages: &mut Vec<u8>) {
        for address in std::mem::take(&mut self.changed) {
            let wanted = self.flows(port, address);
            let is_obsolete = |key: &(IpAddr, u16), _: &mut _| !wanted.contains_key(&key.1);
            for (_, flow) in self.installed.extract_if(all_of(address), is_obsolete) {
                messages.extend(flow.flow().delete_strict().unwrap_or_default());
            }
            for (priority, flow) in wanted {
                let serves =
                    |it: &AddressFlow| it.clauses == flow.clauses && it.lifetime >= flow.lifetime;
                if !self.installed.get(&(address, priority)).is_some_and(serves) {
                    messages.extend(flow.flow().add().unwrap_or_default());
                    self.installed.insert((address, priority), flow);
                }
            }
        }
    }

    /// Returns the flows that an address needs, by priority.
    fn flows(&self, port: SendingPort, address: IpAddr) -> BTreeMap<u16, AddressFlow> {
        let mut flows = BTreeMap::new();
        for lease in self
            .known
            .get(&address)
            .into_iter()
            .flat_map(|it| &it.leases)
        {
            for clause in self.rules.get(&lease.pattern).into_iter().flatten() {
                let flow = flows.entry(clause.priority).or_insert_with(|| AddressFlow {
                    port,
                    address,
                    priority: clause.priority,
                    clauses: Vec::new(),
                    lifetime: 0,
                });
                flow.clauses.push(*clause);
                flow.lifetime = flow.lifetime.max(lease.lifetime);
            }
        }
        for flow in flows.values_mut() {
            flow.clauses.sort_unstable();
            flow.clauses.truncate(CLAUSES_MAX);
        }
        flows
    }

    /// Lets an address belong to a name for at least `lifetime` seconds.
    fn lease(&mut self, address: IpAddr, pattern: &Pattern, lifetime: u32, now: Instant) {
        let lifetime = lifetime.min(LIFETIME_MAX);
        let until = now + Duration::from_secs(lifetime.into());
        let known = self.known.entry(address).or_insert(Known {
            answered: now,
            leases: Vec::new(),
        });
        self.by_age.remove(&(known.answered, address));
        self.by_age.insert((now, address));
        known.answered = now;
        match known.leases.iter_mut().find(|it| it.pattern == *pattern) {
            Some(lease) => {
                self.changed
                    .extend((lifetime > lease.lifetime).then_some(address));
                (lease.until, lease.lifetime) =
                    (lease.until.max(until), lease.lifetime.max(lifetime));
            }
            None => {
                self.changed.insert(address);
                let pattern = pattern.clone();
                known.leases.push(Lease {
                    pattern,
                    until,
                    lifetime,
                });
            }
        }
    }

    /// Forgets the addresses with the oldest answers, if there are too many.
    fn evict(&mut self) {
        while self.known.len() > ADDRESSES_MAX
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.forget(oldest);
        }
    }

    /// Keeps only these leases.
    fn retain(&mut self, keeps: impl Fn(&Lease) -> bool) {
        let mut gone = Vec::new();
        for (address, known) in &mut self.known {
            if !known.leases.iter().all(&keeps) {
                known.leases.retain(&keeps);
                self.changed.insert(*address);
                gone.extend(known.leases.is_empty().then_some(*address));
            }
        }
        gone.into_iter().for_each(|address| self.forget(address));
    }

    fn forget(&mut self, address: IpAddr) {
        if let Some(known) = self.known.remove(&address) {
            self.by_age.remove(&(known.answered, address));
        }
        match self.installed.range(all_of(address)).next() {
            Some(_) => self.changed.insert(address),
            None => self.changed.remove(&address),
        };
    }
}

/// Returns the keys of all flows of an address.
fn all_of(address: IpAddr) -> std::ops::RangeInclusive<(IpAddr, u16)> {
    (address, 0)..=(address, u16::MAX)
}

/// Most addresses of one port.
const ADDRESSES_MAX: usize = 1_024;
/// Most new addresses of one port in a second.
const ADDITIONS: usize = 512;
/// Seconds for which an address outlives its TTL. A client connects after the answer, even if the
/// TTL is 0.
const GRACE: u32 = 5;
/// Most seconds for which one answer opens an address.
const LIFETIME_MAX: u32 = 86_400;
/// Most clauses in one flow, so that it fits into a message.
const CLAUSES_MAX: usize = 2_000;
