//! Gives each combination of HTTP rules a ticket that no other one has.
//!
//! A ticket has 31 free bits, so two hashes may yield the same one, also by intent. Each
//! combination therefore *claims* two tickets, and uses the first that no other combination claims.
//!
//! Invariant: a ticket with several claims is not used at all. Switches and proxies learn of a
//! change at different times, so passing a ticket on could apply other rules to its connections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

/// The claims of all combinations.
#[derive(Debug, Default)]
pub(super) struct Tickets {
    /// The hash of each combination that claims a ticket, with its namespace.
    claims: BTreeMap<u32, BTreeMap<Uuid, Arc<str>>>,
}

impl Tickets {
    /// Replaces the combinations of a namespace. Returns the other namespaces whose tickets may
    /// have changed.
    pub(super) fn replace(
        &mut self,
        namespace: &Arc<str>,
        before: &BTreeSet<Uuid>,
        now: &BTreeSet<Uuid>,
    ) -> BTreeSet<Arc<str>> {
        let mut affected = BTreeSet::new();
        for hash in before.symmetric_difference(now) {
            for ticket in claimed_by(*hash) {
                let claims = self.claims.entry(ticket).or_default();
                match now.contains(hash) {
                    true => claims.insert(*hash, Arc::clone(namespace)),
                    false => claims.remove(hash),
                };
                affected.extend(claims.values().filter(|it| *it != namespace).cloned());
                if claims.is_empty() {
                    self.claims.remove(&ticket);
                }
            }
        }
        affected
    }

    /// Returns the ticket of a combination. `None` if others claim both of its tickets.
    pub(super) fn of(&self, hash: Uuid) -> Option<u32> {
        let is_own = |it: &u32| *it != OPEN && self.claims.get(it).is_some_and(|it| it.len() == 1);
        claimed_by(hash).into_iter().find(is_own)
    }
}

const fn claimed_by(hash: Uuid) -> [u32; 2] {
    let [a, b, c, d, .., w, x, y, z] = hash.into_bytes();
    [
        u32::from_be_bytes([a | 0x80, b, c, d]),
        u32::from_be_bytes([w | 0x80, x, y, z]),
    ]
}

/// The ticket of all rules that allow every request. Their ACLs have one priority. With different
/// tickets, a connection that matches two of them could change its ticket, and be reset.
pub(super) const OPEN: u32 = 0x8000_0001;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_that_two_combinations_claim_belongs_to_neither() {
        let hash = |first: u128, second: u128| Uuid::from_u128(first << 96 | second);
        let (own, rival, third) = (hash(7, 8), hash(7, 9), hash(8, 1));
        let (shop, office) = (Arc::from("shop"), Arc::from("office"));
        let (mut tickets, none) = (Tickets::default(), BTreeSet::new());
        let all = |tickets: &Tickets| [own, rival, third].map(|it| Some(tickets.of(it)? & 0xff));
        tickets.replace(&shop, &none, &[own].into());
        assert_eq!(tickets.of(own), Some(0x8000_0007));
        let affected = tickets.replace(&office, &none, &[rival].into());
        assert_eq!(affected, [Arc::clone(&shop)].into());
        assert_eq!(all(&tickets)[..2], [Some(8), Some(9)]);
        tickets.replace(&office, &[rival].into(), &[rival, third].into());
        assert_eq!(all(&tickets), [None, Some(9), None]);
        let affected = tickets.replace(&office, &[rival, third].into(), &none);
        assert_eq!(affected, [Arc::clone(&shop)].into());
        assert_eq!(tickets.of(own), Some(0x8000_0007));
        tickets.replace(&shop, &[own].into(), &none);
        assert!(tickets.claims.is_empty());
    }
}
