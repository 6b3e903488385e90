//! Derives the routes of each session.
//!
//! A *destination* is a node's block of pod addresses, or one address, with the nodes that take its
//! packets. northd sets the blocks. The replica sets the addresses, with the nodes that the
//! switches report as alive. A *rule*, a parsed BGPAdvertisement, turns a destination into a
//! prefix, which `aggregationLength` may make shorter. The route of a prefix has the nodes and
//! attributes of all destinations and rules that lead to it.
//!
//! Invariant: without sessions, the table holds no node and no block.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use weft_bgp::internal::Route;

use super::plan::{Plan, Rule, Session};
use super::spec::Community;
pub use super::spec::Origin;
use crate::diagnostic::ObjectRef;
use crate::index::edge::holders::ROUTED_MAX;
use crate::index::topology::hosts::Hosts;
use crate::index::workloads::labels::LabelSet;

/// The networks of the pools that BGP announces, each with the rules that select its pool.
pub(crate) type RoutedPools = BTreeMap<IpNet, Vec<Arc<Rule>>>;

/// For each address, the rules with `serviceSelectors` that select one of its Services.
pub(crate) type Selected = BTreeMap<IpAddr, BTreeSet<ObjectRef>>;

/// See the [module](self).
#[derive(Debug, Default)]
pub struct RouteTable {
    /// `None` until northd has read all objects.
    plan: Option<Arc<Plan>>,
    pools: Arc<RoutedPools>,
    selected: Selected,
    nodes: BTreeMap<Arc<str>, Node>,
    /// The origin and the nodes of each destination, the preferred node first.
    destinations: BTreeMap<IpNet, (Origin, Vec<Arc<str>>)>,
    /// Destinations whose nodes are only assumed to be alive.
    assumed: BTreeSet<IpNet>,
    /// The sessions in which each prefix had a route at the last [`RouteTable::take_changes`].
    announced: BTreeMap<IpNet, Vec<Arc<str>>>,
    /// Prefixes with routes that may have changed since then.
    dirty: BTreeSet<IpNet>,
}

#[derive(Debug, PartialEq, Eq)]
struct Node {
    labels: LabelSet,
    addresses: Vec<IpAddr>,
}

impl RouteTable {
    /// Returns the sessions by name. `None` until northd has read all objects.
    #[must_use]
    pub fn sessions(&self) -> Option<&BTreeMap<Arc<str>, Session>> {
        self.plan.as_ref().map(|plan| &plan.sessions)
    }

    /// Replaces the nodes that take the packets for a destination, the preferred one first. Without
    /// any, the destination is removed.
    pub fn set(&mut self, destination: IpNet, origin: Origin, nodes: Vec<Arc<str>>) {
        let new = (!nodes.is_empty()).then_some((origin, nodes));
        if self.destinations.get(&destination) == new.as_ref() {
            return;
        }
        self.mark_dirty(destination);
        match new {
            Some(new) => self.destinations.insert(destination, new),
            None => self.destinations.remove(&destination),
        };
        self.mark_dirty(destination);
    }

    /// Records whether the nodes of a destination are only assumed to be alive. Routers then prefer
    /// the route of another replica.
    pub fn set_assumed(&mut self, destination: IpNet, is_assumed: bool) {
        let is_changed = match is_assumed {
            true => self.assumed.insert(destination),
            false => self.assumed.remove(&destination),
        };
        if is_changed {
            self.mark_dirty(destination);
        }
    }

    /// Makes the next [`RouteTable::take_changes`] return all routes.
    pub fn mark_all_dirty(&mut self) {
        self.dirty.extend(self.announced.keys());
        for destination in Vec::from_iter(self.destinations.keys().copied()) {
            self.mark_dirty(destination);
        }
    }

    /// Returns the routes that may have changed since the last call, each with its session and
    /// prefix. `None` withdraws a route.
    pub fn take_changes(&mut self) -> Vec<(Arc<str>, IpNet, Option<Route>)> {
        let mut changes = Vec::new();
        for prefix in std::mem::take(&mut self.dirty) {
            let mut sessions = Vec::new();
            for (name, session) in self.sessions().into_iter().flatten() {
                if let route @ Some(_) = self.route(name, session, prefix) {
                    sessions.push(Arc::clone(name));
                    changes.push((Arc::clone(name), prefix, route));
                } else if self.announced.contains_key(&prefix) {
                    changes.push((Arc::clone(name), prefix, None));
                }
            }
            match sessions.is_empty() {
                true => self.announced.remove(&prefix),
                false => self.announced.insert(prefix, sessions),
            };
        }
        changes
    }

    /// Returns whether [`RouteTable::take_changes`] has given a session a route for an address.
    #[must_use]
    pub fn has_route(&self, name: &str, address: IpAddr) -> bool {
        let known = self.destinations.get(&address.into()).into_iter();
        let prefixes = known.flat_map(|(origin, _)| self.prefixes(address.into(), *origin));
        let mut sessions = prefixes
            .filter_map(|it| self.announced.get(&it.0))
            .flatten();
        sessions.any(|it| **it == *name)
    }

    /// Returns whether there is no session.
    pub(super) fn is_idle(&self) -> bool {
        self.sessions().is_none_or(BTreeMap::is_empty)
    }

    /// Replaces sessions, rules and pools. Returns whether they are other ones.
    pub(super) fn set_plan(&mut self, plan: &Arc<Plan>, pools: &Arc<RoutedPools>) -> bool {
        let is_same = self.plan.as_ref().is_some_and(|it| Arc::ptr_eq(it, plan));
        if is_same && Arc::ptr_eq(&self.pools, pools) {
            return false;
        }
        (self.plan, self.pools) = (Some(Arc::clone(plan)), Arc::clone(pools));
        if self.is_idle() {
            self.nodes.clear();
            self.destinations.retain(|_, it| it.0 != Origin::Pods);
        }
        self.mark_all_dirty();
        true
    }

    /// Replaces the selecting rules of these addresses.
    pub(in crate::index) fn set_selected(&mut self, changes: Selected) {
        for (address, rules) in changes {
            self.mark_dirty(address.into());
            match rules.is_empty() {
                true => self.selected.remove(&address),
                false => self.selected.insert(address, rules),
            };
            self.mark_dirty(address.into());
        }
    }

    /// Copies the labels and addresses of these nodes, and removes those that are gone.
    pub(super) fn set_nodes(&mut self, names: &BTreeSet<Arc<str>>, hosts: &Hosts) {
        let mut changed = BTreeSet::new();
        for name in names {
            let new = hosts.nodes().get(name).map(|node| Node {
                labels: node.labels.clone(),
                addresses: node.addresses.clone(),
            });
            if self.nodes.remove(name) != new {
                changed.insert(name);
            }
            self.nodes.extend(new.map(|it| (Arc::clone(name), it)));
        }
        if changed.is_empty() {
            return;
        }
        let all = self.destinations.iter();
        let affected = all.filter(|(_, (_, nodes))| nodes.iter().any(|it| changed.contains(it)));
        for destination in Vec::from_iter(affected.map(|it| *it.0)) {
            self.mark_dirty(destination);
        }
    }

    fn mark_dirty(&mut self, destination: IpNet) {
        if let Some((origin, _)) = self.destinations.get(&destination) {
            let prefixes = self.prefixes(destination, *origin).into_iter();
            let prefixes = Vec::from_iter(prefixes.map(|it| it.0));
            self.dirty.extend(prefixes);
        }
    }

    /// Returns the rules that announce a destination, each with the prefix that it gives it.
    fn prefixes(&self, destination: IpNet, origin: Origin) -> Vec<(IpNet, &Rule)> {
        if origin != Origin::Pools {
            let rules = self.plan.iter().flat_map(|plan| &plan.rules);
            let rules = rules.filter(|rule| rule.written.origins.contains(&origin));
            return rules.map(|rule| (destination, &**rule)).collect();
        }
        let pool = self.pools.range(..=destination).next_back();
        let Some((network, rules)) = pool.filter(|it| it.0.contains(&destination)) else {
            return Vec::new();
        };
        let selected = self.selected.get(&destination.addr());
        let applies = |rule: &&Arc<Rule>| {
            !rule.selects_services() || selected.is_some_and(|it| it.contains(&rule.object))
        };
        let rounded = rules.iter().filter(applies).filter_map(|rule| {
            let length = match destination {
                IpNet::V4(_) => rule.written.lengths.0,
                IpNet::V6(_) => rule.written.lengths.1,
            };
            // Nodes route only the pool into the cluster. Other packets would return to the router.
            let prefix = IpNet::new(destination.addr(), length.max(network.prefix_len()));
            Some((prefix.ok()?.trunc(), &**rule))
        });
        rounded.collect()
    }

    fn route(&self, name: &str, session: &Session, prefix: IpNet) -> Option<Route> {
        if !session.carries(prefix.addr().is_ipv4()) {
            return None;
        }
        let (mut route, mut communities) = (Route::default(), BTreeSet::<Community>::new());
        let inside = prefix..=IpNet::from(prefix.broadcast());
        for (destination, (origin, nodes)) in self.destinations.range(inside) {
            let rules = self.prefixes(*destination, *origin).into_iter();
            for (_, rule) in rules.filter(|it| it.0 == prefix) {
                let Some(of_peer) = rule.sessions.get(name) else {
                    continue;
                };
                let of_rule = &rule.written.selection.nodes;
                let nodes = nodes.iter().filter_map(|it| self.nodes.get(it));
                let nodes = nodes.filter(|it| of_peer.matches(&it.labels));
                let nodes = nodes.filter(|it| of_rule.matches(&it.labels));
                let hops = nodes.filter_map(|it| it.next_hop(prefix, session.peer.address.ip()));
                for hop in hops.take(ROUTED_MAX) {
                    if route.next_hops.len() < NEXT_HOPS_MAX && !route.next_hops.contains(&hop) {
                        route.next_hops.push(hop);
                    }
                    route.is_last_resort |= self.assumed.contains(destination);
                    communities.extend(&rule.communities);
                    route.local_preference =
                        route.local_preference.max(rule.written.local_preference);
                }
            }
        }
        for community in communities {
            match community {
                Community::Standard(value) => route.communities.push(value),
                Community::Large(values) => route.large_communities.push(values),
            }
        }
        (!route.next_hops.is_empty()).then_some(route)
    }
}

impl Node {
    /// Returns the node's address in the family of a prefix. Of several, it is the one that has the
    /// most leading bits in common with the router's.
    fn next_hop(&self, prefix: IpNet, router: IpAddr) -> Option<IpAddr> {
        let distance = |address: &IpAddr| match (*address, router) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).checked_ilog2(),
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).checked_ilog2(),
            _ => None,
        };
        let own = self.addresses.iter().copied();
        own.filter(|it| it.is_ipv4() == prefix.addr().is_ipv4())
            .min_by_key(distance)
    }
}

/// Most next hops of a prefix that has many addresses.
const NEXT_HOPS_MAX: usize = 32;
