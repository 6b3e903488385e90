//! The routes for one peer, and their difference from what the peer has received.
//!
//! A change only marks its prefix as pending. Messages are built when the connection can take
//! them, from the route as it is then. Pending prefixes are served in a circle, so a prefix that
//! changes all the time delays no other. End-of-RIB follows the first round.
//!
//! Invariant: a pending prefix has a route, or the peer has one for it. So a peer that does not
//! read costs at most one more copy of the routes.
//!
//! Must not: do IO, or read the clock.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;

use ipnet::IpNet;

use crate::wire::Family;
use crate::wire::open::{self, Terms};
use crate::wire::update::{self, Attributes, Path, Route};

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Table {
    routes: BTreeMap<IpNet, Arc<Route>>,
    /// Present while a session is established.
    export: Option<Export>,
}

impl Table {
    /// Sets or removes the route to a prefix. Returns whether that is a change.
    pub fn set(&mut self, prefix: IpNet, route: Option<Route>) -> bool {
        let prefix = prefix.trunc();
        if self.routes.get(&prefix).map(Arc::as_ref) == route.as_ref() {
            return false;
        }
        let is_wanted = route.is_some();
        match route {
            Some(route) => self.routes.insert(prefix, Arc::new(route)),
            None => self.routes.remove(&prefix),
        };
        if let Some(export) = &mut self.export {
            export.refused.remove(&prefix);
            if is_wanted || export.sent.contains_key(&prefix) {
                export.pending.insert(prefix);
            } else {
                export.pending.remove(&prefix);
            }
        }
        true
    }

    /// Makes all routes last resorts, so that routers prefer those of another speaker. Returns
    /// whether a session has to send that.
    pub(crate) fn demote(&mut self) -> bool {
        for (prefix, route) in self.routes.clone() {
            let route = Route {
                is_last_resort: true,
                ..Arc::unwrap_or_clone(route)
            };
            self.set(prefix, Some(route));
        }
        self.export.is_some()
    }

    /// Begins the export to a new session.
    pub(crate) fn start(&mut self, terms: Terms) {
        self.export = Some(Export {
            terms,
            sent: BTreeMap::new(),
            refused: BTreeMap::new(),
            pending: self.routes.keys().copied().collect(),
            cursor: Bound::Unbounded,
            is_first_round: true,
            refresh: BTreeSet::new(),
        });
    }

    /// Forgets what the last session has sent.
    pub(crate) fn stop(&mut self) {
        self.export = None;
    }

    /// Sends all routes of a family again, in the next round.
    pub(crate) fn refresh(&mut self, family: Family) {
        if let Some(export) = &mut self.export {
            export.refresh.insert(family);
        }
    }

    /// Appends the next messages. Appends none only if the peer is up to date.
    pub(crate) fn write(&mut self, output: &mut Vec<u8>) {
        let Some(export) = &mut self.export else {
            return;
        };
        let before = output.len();
        while output.len() == before && export.has_work() {
            let changes = export.take_changes(&self.routes);
            match changes.as_slice() {
                [] => export.end_round(output),
                changes => write_changes(&export.terms, changes, output),
            }
        }
    }

    /// Returns the number of prefixes that the session announces.
    pub(crate) fn announced(&self) -> usize {
        self.export.as_ref().map_or(0, |export| export.sent.len())
    }

    /// Describes the routes that the session cannot carry.
    pub(crate) fn problem(&self) -> Option<String> {
        let refused = &self.export.as_ref()?.refused;
        let (prefix, reason) = refused.first_key_value()?;
        Some(match refused.len() {
            1 => format!("{prefix} is not announced: {reason}"),
            count => format!("{count} prefixes are not announced, such as {prefix}: {reason}"),
        })
    }
}

/// The routes that the current session has sent, and the prefixes that it still has to send.
/// `terms` are the capabilities that both sides have agreed on.
#[derive(Debug)]
struct Export {
    terms: Terms,
    sent: BTreeMap<IpNet, Sent>,
    /// Routes that the session cannot carry, with reason and remedy.
    refused: BTreeMap<IpNet, &'static str>,
    pending: BTreeSet<IpNet>,
    /// Where the round continues.
    cursor: Bound<IpNet>,
    is_first_round: bool,
    /// Families that the peer has asked for again. Many requests in one round count as one.
    refresh: BTreeSet<Family>,
}

#[derive(Debug)]
struct Sent {
    route: Arc<Route>,
    is_requested_again: bool,
}

struct Change {
    prefix: IpNet,
    old: Option<Sent>,
    new: Option<Arc<Route>>,
}

impl Export {
    fn has_work(&self) -> bool {
        self.is_first_round || !self.pending.is_empty() || !self.refresh.is_empty()
    }

    /// Takes the next pending prefixes of this round, and notes their routes as sent.
    fn take_changes(&mut self, routes: &BTreeMap<IpNet, Arc<Route>>) -> Vec<Change> {
        let (mut changes, mut paths) = (Vec::new(), 0);
        while paths < PATHS_PER_BATCH
            && let Some(&prefix) = self.pending.range((self.cursor, Bound::Unbounded)).next()
        {
            self.pending.remove(&prefix);
            self.cursor = Bound::Excluded(prefix);
            let mut new = routes.get(&prefix).cloned();
            if let Some(reason) = new.as_ref().and_then(|it| self.refusal(prefix, it)) {
                self.refused.insert(prefix, reason);
                new = None;
            }
            let old = self.sent.remove(&prefix);
            if let Some(route) = &new {
                paths += route.next_hops.len();
                let sent = Sent {
                    route: Arc::clone(route),
                    is_requested_again: false,
                };
                self.sent.insert(prefix, sent);
            }
            paths += 1;
            changes.push(Change { prefix, old, new });
        }
        changes
    }

    fn refusal(&self, prefix: IpNet, route: &Route) -> Option<&'static str> {
        let family = Family::of(prefix);
        if !self.terms.families.contains(&family) {
            Some(match family {
                Family::Ipv4 => "the peer does not accept IPv4; enable IPv4 unicast on the router",
                Family::Ipv6 => "the peer does not accept IPv6; enable IPv6 unicast on the router",
            })
        } else if !update::is_unicast(prefix) {
            Some("it is not a unicast prefix; use other addresses")
        } else if next_hops(prefix, route).next().is_none() {
            Some("it has no next hop of its family; give the nodes addresses of that family")
        } else if !route.fits() {
            Some("its communities take more than 2,048 bytes; use fewer")
        } else {
            None
        }
    }

    fn end_round(&mut self, output: &mut Vec<u8>) {
        self.cursor = Bound::Unbounded;
        if std::mem::take(&mut self.is_first_round) {
            for family in &self.terms.families {
                update::end_of_rib(*family, output);
            }
        }
        for family in std::mem::take(&mut self.refresh) {
            for (prefix, sent) in &mut self.sent {
                if Family::of(*prefix) == family {
                    sent.is_requested_again = true;
                    self.pending.insert(*prefix);
                }
            }
        }
    }
}

fn write_changes(terms: &Terms, changes: &[Change], output: &mut Vec<u8>) {
    let mut announced = BTreeMap::<(IpAddr, Attributes<'_>), Vec<Path>>::new();
    let mut withdrawn = BTreeMap::<Family, Vec<Path>>::new();
    for Change { prefix, old, new } in changes {
        let old_paths = old.as_ref().map(|old| paths(terms, *prefix, &old.route));
        let mut old_paths = old_paths.unwrap_or_default();
        if let Some(new) = new {
            let is_current = old.as_ref().is_some_and(|old| {
                !old.is_requested_again && old.route.attributes() == new.attributes()
            });
            for (id, next_hop) in paths(terms, *prefix, new) {
                if old_paths.remove(&id) != Some(next_hop) || !is_current {
                    let group = announced.entry((next_hop, new.attributes()));
                    group.or_default().push((*prefix, id));
                }
            }
        }
        let group = withdrawn.entry(Family::of(*prefix)).or_default();
        group.extend(old_paths.into_keys().map(|id| (*prefix, id)));
    }
    // Announcements come first, so that a prefix that moves always has a next hop.
    for ((next_hop, attributes), paths) in announced {
        update::announce(terms, next_hop, attributes, &paths, output);
    }
    for (family, paths) in withdrawn {
        update::withdraw(family, &paths, output);
    }
}

/// Returns the next hops that the peer gets, by path identifier.
///
/// An identifier follows from its next hop. So a change of one next hop leaves the other paths
/// alone, and a restarted speaker replaces its stale paths instead of adding to them.
fn paths(terms: &Terms, prefix: IpNet, route: &Route) -> BTreeMap<Option<u32>, IpAddr> {
    let next_hops = next_hops(prefix, route);
    if !terms.add_path.contains(&Family::of(prefix)) {
        return next_hops.take(1).map(|next_hop| (None, next_hop)).collect();
    }
    let mut paths = BTreeMap::new();
    for next_hop in BTreeSet::from_iter(next_hops) {
        let mut id = match next_hop {
            IpAddr::V4(address) => address.to_bits(),
            IpAddr::V6(address) => open::hash(address),
        };
        while paths.contains_key(&Some(id)) {
            id = id.wrapping_add(1);
        }
        paths.insert(Some(id), next_hop);
    }
    paths
}

/// Returns the usable next hops. Routers end a session for some of the others.
fn next_hops(prefix: IpNet, route: &Route) -> impl Iterator<Item = IpAddr> {
    route.next_hops.iter().copied().filter(move |it| {
        it.is_ipv4() == prefix.addr().is_ipv4() && !it.is_unspecified() && !it.is_multicast()
    })
}

/// Paths after which a batch ends. It bounds the bytes that wait for the connection.
const PATHS_PER_BATCH: usize = 1024;
