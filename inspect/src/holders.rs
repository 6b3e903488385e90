//! Which node holds each announced address, according to what the candidates' switches see.
//!
//! The *holder* of an address is the node that replies to ARP for it. It is one of the address's
//! *candidates*, an ordered list of nodes. These *watch* each other through their tunnels, and a
//! *verdict* is true if the watched node is alive. The *duty* of a group of candidates is the use
//! of its addresses, such as a router's gateway port, an EgressIP or a BGP route.
//!
//! No controller chooses the holder. A candidate answers if it sees no preferred candidate alive,
//! so this file draws the same conclusion from each node's verdicts. An address that BGP announces
//! has no single holder: all candidates that most others see alive take its packets.
//!
//! Must not: trust the last report of a node that all other candidates see as dead. The controller
//! notices such a node much later than they do.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;
use weft_compiler::NodeName;
use weft_compiler::internal::{Duty, HolderGroup};

use crate::bgp::BgpSession;
use crate::document::{Finding, Level};
use crate::words::list;

/// The groups of candidates, and the verdicts of the nodes' watches.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    pub(crate) groups: BTreeMap<Uuid, Arc<HolderGroup>>,
    /// For each node with a connected database: whether each watched node is alive.
    verdicts: BTreeMap<NodeName, BTreeMap<NodeName, bool>>,
}

/// The next hops of each address that BGP can announce.
pub type NextHops = BTreeMap<IpAddr, Hops>;

/// The nodes that routers should send the packets for an address to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hops {
    /// The object that has the address, such as `EgressIP partners`.
    pub owner: String,
    /// The use of the address.
    pub duty: Duty,
    /// The preferred node first.
    pub nodes: Vec<NodeName>,
    /// True if no candidate reports to this controller, so that all are assumed to be alive.
    pub is_assumed: bool,
}

impl Hops {
    /// Adds those of another group of the same address. Nodes that are only assumed to be alive
    /// count only if all are.
    fn merge(&mut self, other: &Hops) {
        match (self.is_assumed, other.is_assumed) {
            (true, false) => self.clone_from(other),
            (false, true) => {}
            _ => add_new(&mut self.nodes, &other.nodes),
        }
    }
}

/// An announced address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Held {
    pub(crate) address: IpAddr,
    /// `Service shop/web`.
    pub(crate) owner: String,
    /// The preferred node first.
    pub(crate) candidates: Vec<String>,
    /// The candidates that answer for it. There should be one, unless it is routed.
    pub(crate) holders: Vec<String>,
    /// True if BGP announces it, with all live candidates as its next hops.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_routed: bool,
    /// True if only a route brings its packets to a node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) needs_route: bool,
}

/// What the holders of an address amount to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Unheld,
    Several,
    OnStandby,
    OnFirst,
}

impl State {
    /// All states, the worst first, each with its label in metrics.
    pub(crate) const ALL: [(State, &str); 4] = [
        (State::Unheld, "unheld"),
        (State::Several, "several"),
        (State::OnStandby, "standby"),
        (State::OnFirst, "first"),
    ];
}

impl Holders {
    /// Replaces the verdicts of a node. Returns the number of addresses that it has taken over.
    pub(crate) fn set_verdicts(&mut self, node: &NodeName, new: BTreeMap<NodeName, bool>) -> usize {
        let claims = |verdicts: &BTreeMap<NodeName, bool>, group: &HolderGroup| {
            group.duty != Duty::Route
                && group.candidates.contains(node)
                && sees_no_preferred(node, verdicts, group)
        };
        let old = self.verdicts.remove(node).unwrap_or_default();
        // A watch that is removed has not failed.
        let mut failed = old.clone();
        failed.extend(new.iter().map(|(gateway, is)| (gateway.clone(), *is)));
        let groups = self.groups.values();
        let taken = groups.filter(|group| claims(&failed, group) && !claims(&old, group));
        let taken = taken.map(|group| group.addresses.len()).sum();
        if !new.is_empty() {
            self.verdicts.insert(node.clone(), new);
        }
        taken
    }

    /// Returns all addresses, sorted. `is_connected` tells whether a node's reports are current.
    pub(crate) fn all(&self, is_connected: impl Fn(&NodeName) -> bool) -> Vec<Held> {
        let mut all = Vec::new();
        for group in self.groups.values() {
            let names = |nodes: Vec<&NodeName>| nodes.iter().map(ToString::to_string).collect();
            let holders: Vec<String> = names(self.holders(group, &is_connected));
            all.extend(group.addresses.iter().map(|address| Held {
                address: *address,
                owner: group.owner.clone(),
                candidates: names(group.candidates.iter().collect()),
                holders: holders.clone(),
                needs_route: group.needs_route,
                is_routed: group.duty == Duty::Route,
            }));
        }
        all.sort_by_key(|held| (held.address, held.is_routed));
        // An address has several groups if routers accept different next hops.
        all.dedup_by(|next, kept| {
            let is_same = next.address == kept.address && next.is_routed && kept.is_routed;
            if is_same {
                add_new(&mut kept.candidates, &next.candidates);
                add_new(&mut kept.holders, &next.holders);
            }
            is_same
        });
        all
    }

    /// Returns the next hops of routed and egress addresses. If no candidate reports, the fault may
    /// be the controller's own. So the address keeps a route, unless other nodes see it dead too.
    pub(crate) fn next_hops(&self, is_connected: impl Fn(&NodeName) -> bool) -> NextHops {
        let mut all = NextHops::new();
        let groups = self.groups.values();
        for group in groups.filter(|it| matches!(it.duty, Duty::Route | Duty::Egress)) {
            // A connected node has no verdicts until its watches exist and are read.
            let is_alone = group.candidates.len() == 1;
            let reports = |node: &NodeName| {
                is_connected(node) && (is_alone || self.verdicts.contains_key(node))
            };
            let mut nodes = self.holders(group, reports);
            let is_assumed = nodes.is_empty();
            if is_assumed {
                let is_routed = group.duty == Duty::Route;
                let may_live = |it: &&NodeName| !is_routed || !self.is_dead(it, &is_connected);
                nodes.extend(group.candidates.iter().filter(may_live));
            }
            // Only the holder has the connections of an egress address.
            if group.duty == Duty::Egress {
                nodes.truncate(1);
            }
            let hops = Hops {
                owner: group.owner.clone(),
                duty: group.duty,
                nodes: nodes.into_iter().cloned().collect(),
                is_assumed,
            };
            for address in &group.addresses {
                let known = all.entry(*address).and_modify(|it| it.merge(&hops));
                known.or_insert_with(|| hops.clone());
            }
        }
        all
    }

    /// Returns whether connected nodes watch a node, and none of them sees it alive.
    fn is_dead(&self, node: &NodeName, is_connected: impl Fn(&NodeName) -> bool) -> bool {
        let watchers = self.verdicts.iter().filter(|it| is_connected(it.0));
        let mut verdicts = watchers.filter_map(|it| it.1.get(node)).peekable();
        verdicts.peek().is_some() && verdicts.all(|is_alive| !is_alive)
    }

    /// Returns the dead candidates of the egress addresses that another node can take over.
    pub(crate) fn dead_translators(
        &self,
        is_connected: impl Fn(&NodeName) -> bool,
    ) -> BTreeSet<NodeName> {
        let groups = self.groups.values();
        let groups = groups.filter(|it| it.duty == Duty::Egress && it.candidates.len() > 1);
        let all = BTreeSet::from_iter(groups.flat_map(|it| &it.candidates)).into_iter();
        let dead = all.filter(|it| self.is_dead(it, &is_connected));
        dead.cloned().collect()
    }

    /// Returns the holder of each router with a gateway port and of each external port, or its
    /// first candidate if none is known.
    pub(crate) fn of_routers(
        &self,
        is_connected: impl Fn(&NodeName) -> bool,
    ) -> BTreeMap<Uuid, NodeName> {
        let routers = self.groups.iter().filter(|it| it.1.duty == Duty::Gateway);
        let holders = routers.filter_map(|(router, group)| {
            let holder = self.holders(group, &is_connected).first().copied();
            Some((*router, holder.or(group.candidates.first())?.clone()))
        });
        holders.collect()
    }

    /// Returns the candidates that at least half of the connected other ones see alive. If there is
    /// none, the tunnels have failed or the watches are new, and the connected ones count.
    fn alive<'a>(
        &self,
        group: &'a HolderGroup,
        is_connected: impl Fn(&NodeName) -> bool,
    ) -> Vec<&'a NodeName> {
        let connected = Vec::from_iter(group.candidates.iter().filter(|it| is_connected(it)));
        let is_alive = |node: &&NodeName| {
            let votes = connected.iter();
            let votes = votes.filter_map(|other| self.verdicts.get(*other)?.get(*node));
            let (alive, dead): (Vec<bool>, Vec<bool>) = votes.partition(|is_alive| **is_alive);
            match (alive.len(), dead.len()) {
                (0, 0) => connected.contains(node),
                (alive, dead) => alive >= dead,
            }
        };
        let alive = Vec::from_iter(group.candidates.iter().filter(is_alive));
        if alive.is_empty() { connected } else { alive }
    }

    /// Returns the nodes that take the packets of a group. Without BGP, these are the connected
    /// candidates that see no preferred one alive. If other nodes see some of them, only those
    /// count.
    fn holders<'a>(
        &self,
        group: &'a HolderGroup,
        is_connected: impl Fn(&NodeName) -> bool,
    ) -> Vec<&'a NodeName> {
        if group.duty == Duty::Route {
            return self.alive(group, is_connected);
        }
        let none = BTreeMap::new();
        let verdicts = |node| self.verdicts.get(node).unwrap_or(&none);
        let witnesses = Vec::from_iter(group.candidates.iter().filter(|it| is_connected(it)));
        // Nodes with pods that use an egress address watch all its candidates too.
        let users = self.verdicts.iter().filter(|(node, watched)| {
            is_connected(node) && group.candidates.iter().all(|it| watched.contains_key(it))
        });
        let is_seen = |node: &NodeName| {
            let others = witnesses.iter().map(|other| verdicts(*other));
            let mut others = others.chain(users.clone().map(|it| it.1));
            others.any(|watched| watched.get(node) == Some(&true))
        };
        let claimants = witnesses.iter().copied();
        let claimants = claimants.filter(|node| sees_no_preferred(node, verdicts(*node), group));
        let claimants = Vec::from_iter(claimants);
        if claimants.is_empty() {
            // The holder may forward although the controller does not reach it.
            return Vec::from_iter(group.candidates.iter().find(|node| is_seen(node)));
        }
        let seen = Vec::from_iter(claimants.iter().copied().filter(|node| is_seen(node)));
        if seen.is_empty() { claimants } else { seen }
    }
}

fn add_new<T: Clone + Ord>(list: &mut Vec<T>, more: &[T]) {
    let new = Vec::from_iter(more.iter().filter(|it| !list.contains(it)).cloned());
    list.extend(new);
}

fn sees_no_preferred(
    node: &NodeName,
    verdicts: &BTreeMap<NodeName, bool>,
    group: &HolderGroup,
) -> bool {
    let mut preferred = group.candidates.iter().take_while(|it| *it != node);
    preferred.all(|it| verdicts.get(it) != Some(&true))
}

impl Held {
    /// Returns the name of the router that owns the address. `None` for any other owner.
    pub(crate) fn router(&self) -> Option<&str> {
        self.owner.strip_prefix(HolderGroup::ROUTER)
    }

    pub(crate) fn state(&self) -> State {
        match &self.holders[..] {
            [] => State::Unheld,
            all if self.is_routed && all.len() == self.candidates.len() => State::OnFirst,
            _ if self.is_routed => State::OnStandby,
            [only] if self.candidates.first() == Some(only) => State::OnFirst,
            [_] => State::OnStandby,
            _ => State::Several,
        }
    }

    /// `192.0.2.7 (Service shop/web) on n2`.
    fn describe(&self) -> String {
        let title = format!("{} ({})", self.address, self.owner);
        match &self.holders[..] {
            [] => title,
            holders => format!("{title} on {}", holders.join(" and ")),
        }
    }
}

/// Returns a finding for each state that an address has.
pub(crate) fn findings<'a>(
    all: impl IntoIterator<Item = &'a Held>,
    sessions: &[BgpSession],
) -> Vec<Finding> {
    let routed = BTreeSet::from_iter(sessions.iter().flat_map(|it| &it.routed));
    let (unrouted, all): (Vec<_>, Vec<_>) = all.into_iter().partition(|held| {
        held.state() == State::OnFirst && held.needs_route && !routed.contains(&held.address)
    });
    let unrouted = (!unrouted.is_empty()).then(|| {
        let names = list(unrouted.iter().map(|held| held.describe()));
        let summary = format!("Not known whether packets arrive where weft announces {names}.");
        // A warning, because a working static route must not fail `weft doctor` for ever.
        Finding::warning(summary).with([NO_ROUTE])
    });
    let finding = |(state, is_routed)| {
        let some = all.iter().filter(|held| held.is_routed == is_routed);
        let some = Vec::from_iter(some.filter(|held| held.state() == state));
        let names = list(some.iter().map(|held| held.describe()));
        let silent = some.iter().flat_map(|held| {
            let is_silent = |it: &&String| !held.holders.contains(it);
            // Of the other candidates, only those before the holder are known to be silent.
            let known = held.candidates.iter();
            let known = known.take_while(move |it| is_routed || is_silent(it));
            known.filter(is_silent)
        });
        let silent = list(BTreeSet::from_iter(silent));
        let (level, what, remedy) = match state {
            State::Unheld => (
                Level::Problem,
                "No node is known to announce",
                "No candidate is reachable, has its host, and has the network.".to_owned(),
            ),
            State::Several => (
                Level::Problem,
                "Several nodes announce",
                "They do not receive each other's tunnel packets. Allow UDP port 6081 between them, or 4789 with VXLAN.".to_owned(),
            ),
            State::OnStandby => (
                Level::Warning,
                if is_routed { "Only some next hops remain for" } else { "A standby announces" },
                format!("No watch packets return from {silent}."),
            ),
            State::OnFirst if is_routed => (Level::Fine, "All next hops are alive for", String::new()),
            State::OnFirst => (Level::Fine, "The preferred node announces", String::new()),
        };
        let finding = Finding::new(level, format!("{what} {names}."));
        (!some.is_empty()).then(|| finding.with(Some(remedy).filter(|it| !it.is_empty())))
    };
    let kinds = State::ALL.map(|(state, _)| [(state, false), (state, true)]);
    let findings = kinds.into_iter().flatten().filter_map(finding);
    findings.chain(unrouted).collect()
}

/// Returns the line of `weft changes` about a failover.
pub(crate) fn failover(node: &NodeName, addresses: usize) -> String {
    let ending = if addresses == 1 { "" } else { "es" };
    format!("node {node} took over {addresses} address{ending}")
}

pub(crate) const NO_ROUTE: &str = "They need a route, and no BGP session has sent one. weft does not see the routes of other programs.";

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the holders among a, b and c. Each text is a node, then the nodes that it sees.
    fn holders(views: &[&str]) -> Vec<String> {
        let holders = with_views(Duty::Answer, views);
        holders.all(|it| has_view(views, it)).remove(0).holders
    }

    fn with_views(duty: Duty, views: &[&str]) -> Holders {
        let group = HolderGroup {
            owner: "Service shop/web".to_owned(),
            duty,
            needs_route: false,
            addresses: vec![IpAddr::from([192, 0, 2, 7])],
            candidates: ["a", "b", "c"].map(NodeName::from).into(),
        };
        let mut holders = Holders {
            groups: [(Uuid::nil(), Arc::new(group))].into(),
            ..Holders::default()
        };
        for view in views {
            let (node, seen) = view.split_at(1);
            holders.set_verdicts(&node.into(), verdicts(node, seen));
        }
        holders
    }

    fn has_view(views: &[&str], node: &NodeName) -> bool {
        views.iter().any(|it| it.starts_with(node.as_str()))
    }

    fn verdicts(node: &str, seen: &str) -> BTreeMap<NodeName, bool> {
        let others = ["a", "b", "c"].into_iter().filter(|it| *it != node);
        others.map(|it| (it.into(), seen.contains(it))).collect()
    }

    #[test]
    fn the_holder_follows_from_what_the_candidates_see() {
        let cases: [(&str, &[&str], &[&str]); 8] = [
            ("all work", &["abc", "bac", "cab"], &["a"]),
            ("a has just died", &["abc", "bc", "cb"], &["b"]),
            ("a is known to be gone", &["bc", "cb"], &["b"]),
            ("only c is left", &["c"], &["c"]),
            ("only the controller lacks a", &["bac", "cab"], &["a"]),
            ("a and b are cut apart", &["ac", "bc", "cab"], &["a", "b"]),
            ("only a user sees one", &["a", "b", "ub"], &["b"]),
            ("nothing is known", &[], &[]),
        ];
        for (case, views, expected) in cases {
            assert_eq!(holders(views), expected, "{case}");
        }
    }

    #[test]
    fn routes_lead_to_the_candidates_that_most_others_see_or_to_the_holder() {
        let cases: [(&str, Duty, &[&str], &str); 10] = [
            ("all work", Duty::Route, &["abc", "bac", "cab"], "abc"),
            ("a has just died", Duty::Route, &["abc", "bc", "cb"], "bc"),
            ("a is cut off", Duty::Route, &["a", "bc", "cb"], "bc"),
            ("only c is left", Duty::Route, &["c"], "c"),
            ("a is only unknown", Duty::Route, &["bac", "cab"], "abc"),
            ("no tunnel works", Duty::Route, &["a", "b"], "ab"),
            ("nothing is known", Duty::Route, &[], "abc"),
            ("a holder has died", Duty::Egress, &["abc", "bc", "cb"], "b"),
            ("no holder is known", Duty::Egress, &[], "a"),
            ("ARP alone", Duty::Answer, &["abc", "bac", "cab"], ""),
        ];
        for (case, duty, views, expected) in cases {
            let all = with_views(duty, views).next_hops(|it| has_view(views, it));
            let nodes = all.values().flat_map(|it| &it.nodes).map(NodeName::as_str);
            assert_eq!(String::from_iter(nodes), expected, "{case}");
            let is_right = |it: &Hops| it.is_assumed == views.is_empty();
            assert!(all.values().all(is_right), "{case}");
        }
    }

    #[test]
    fn an_only_candidate_loses_its_route_if_neither_the_controller_nor_its_witness_reaches_it() {
        for (views, routes) in [(&["b"][..], 0), (&["ba"], 1), (&["a", "b"], 1), (&[], 1)] {
            let mut holders = with_views(Duty::Route, views);
            let group = holders.groups.get_mut(&Uuid::nil()).expect("a group");
            Arc::make_mut(group).candidates.truncate(1);
            let all = holders.next_hops(|it| has_view(views, it));
            let nodes = all.values().flat_map(|it| &it.nodes);
            assert_eq!(nodes.count(), routes, "{views:?}");
        }
    }

    #[test]
    fn a_candidate_of_an_egress_address_is_dead_only_if_no_node_sees_it() {
        let cases: [(&str, Duty, &[&str], &str); 5] = [
            ("a has just died", Duty::Egress, &["abc", "bc", "cb"], "a"),
            ("b is cut off", Duty::Egress, &["ac", "b", "ca"], "b"),
            ("a user sees a", Duty::Egress, &["bc", "cb", "uabc"], ""),
            ("nothing is known", Duty::Egress, &[], ""),
            ("no translation", Duty::Answer, &["bc", "cb"], ""),
        ];
        for (case, duty, views, expected) in cases {
            let dead = with_views(duty, views).dead_translators(|it| has_view(views, it));
            assert_eq!(
                String::from_iter(dead.iter().map(NodeName::as_str)),
                expected,
                "{case}"
            );
        }
    }

    #[test]
    fn a_dead_group_of_an_address_adds_no_next_hop_and_leaves_it_held() {
        let views = ["abc", "bac", "cab"];
        let mut holders = with_views(Duty::Route, &views);
        let mut dead = HolderGroup::clone(&holders.groups[&Uuid::nil()]);
        dead.candidates = vec!["x".into(), "y".into()];
        holders.groups.insert(Uuid::max(), Arc::new(dead));
        let all = holders.all(|it| has_view(&views, it));
        assert_eq!(
            Vec::from_iter(all.iter().map(Held::state)),
            [State::OnStandby]
        );
        let hops = holders.next_hops(|it| has_view(&views, it));
        assert_eq!(hops[&all[0].address].nodes.len(), 3);
    }

    #[test]
    fn only_the_loss_of_the_last_preferred_candidate_counts_as_a_failover() {
        let mut holders = with_views(Duty::Answer, &[]);
        let mut report = |seen| holders.set_verdicts(&"c".into(), verdicts("c", seen));
        assert_eq!(
            ["", "ab", "b", "", "", "ab"].map(&mut report),
            [0, 0, 0, 1, 0, 0]
        );
        assert_eq!(holders.set_verdicts(&"c".into(), BTreeMap::new()), 0);
    }
}
