//! Follows the events of a controller, and answers queries from them.
//!
//! The controller reports compilations, acknowledgements and counters. `directory` stores the rows,
//! `journal` the latest changes, and `record` the counted connections. A replica *keeps* a node if
//! it programs its switch.
//!
//! The *candidates* of an address are the nodes that may announce it. They *watch* each other, and
//! a *verdict* is true if the watched node is alive. `holders.rs` concludes from the verdicts which
//! node *holds* the address, and so replies for it.
//!
//! Invariant: the work for an event is proportional to the event.
//! Must not: influence the controller.

pub(crate) mod connections;
mod exam;
pub(crate) mod floods;
mod journal;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;
use weft_compiler::internal::{HolderGroup, Update};
use weft_compiler::{Compilation, Compiler, Diagnostic, NodeName};
use weft_schema::internal::RowUpdate;

use crate::directory::{Directory, name_of};
use crate::exam::{Exam, Step};
use crate::facts::{Facts, Fault, NodeFacts, ProblemFact, Trouble};
use crate::holders::{self, Holders, NextHops};
use crate::live_migration::Migration;
use crate::query::Query;
use crate::record::Record;
use crate::shared::{Counters, DropReason, LISTED, ProblemKind};
use crate::totals::Totals;
use crate::trace;
use crate::words::{count, duration, whereabouts};
use journal::Journal;

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Observer {
    directory: Directory,
    holders: Holders,
    taken: Taken,
    journal: Journal,
    record: Record,
    nodes: BTreeMap<NodeName, Observed>,
    diagnostics: BTreeSet<Diagnostic>,
    source_trouble: Option<String>,
    totals: Totals,
    is_ready: bool,
    /// True once nodes were compiled. Until then, inputs describe the network as the controller has
    /// found it.
    has_started: bool,
}

#[derive(Debug, Default)]
struct Observed {
    is_kept: bool,
    is_connected: bool,
    is_silent: bool,
    /// True if it is connected and not silent. `None` until the first contact.
    is_reachable: Option<bool>,
    since_ms: u64,
    /// The last counters, and their time.
    counters: Option<(Counters, u64)>,
    drops_per_minute: Option<u64>,
    drop_rates: BTreeMap<DropReason, u64>,
    floods: floods::Floods,
    repaired: usize,
    faults: Vec<Fault>,
    connections: Option<[u64; 2]>,
}

/// True for each result of `holders` that the controller has fetched since it may have changed.
#[derive(Debug, Default)]
struct Taken {
    next_hops: bool,
    router_holders: bool,
    dead_translators: bool,
}

impl Observer {
    /// Replaces the nodes. The value is true for those that this replica keeps.
    pub fn set_nodes(&mut self, nodes: BTreeMap<NodeName, bool>, now_ms: u64) {
        self.taken = Taken::default();
        self.record.set_nodes(&nodes, now_ms);
        self.nodes.retain(|name, node| {
            let stays = nodes.get(name) == Some(&node.is_kept);
            if !stays {
                self.journal.forget(name, &self.totals);
                self.holders.set_verdicts(name, BTreeMap::new());
            }
            stays
        });
        for (name, is_kept) in nodes {
            self.nodes.entry(name).or_insert_with(|| Observed {
                is_kept,
                since_ms: now_ms,
                ..Observed::default()
            });
        }
    }

    /// Notes whether a node's sessions are connected.
    pub fn set_reachable(&mut self, name: &NodeName, is_connected: bool, now_ms: u64) {
        if let Some(node) = self.nodes.get_mut(name) {
            node.is_connected = is_connected;
        }
        self.update_reachable(name, now_ms);
    }

    /// Notes for how long a connected switch has not answered. `None` if it answers, or its
    /// connection has ended.
    pub fn set_silence(&mut self, name: &NodeName, silence: Option<Duration>, now_ms: u64) {
        if let Some(node) = self.nodes.get_mut(name) {
            node.is_silent = silence.is_some();
        }
        self.update_reachable(name, now_ms);
        if let (Some(node), Some(silence)) = (self.nodes.get_mut(name), silence) {
            let silent_ms = silence.as_millis().try_into().unwrap_or(u64::MAX);
            node.since_ms = node.since_ms.min(now_ms.saturating_sub(silent_ms));
        }
    }

    fn update_reachable(&mut self, name: &NodeName, now_ms: u64) {
        let Some(node) = self.nodes.get_mut(name) else {
            return;
        };
        let is_reachable = node.is_connected && !node.is_silent;
        if node.is_reachable.unwrap_or(false) == is_reachable {
            return;
        }
        self.taken = Taken::default();
        let lasted = now_ms.saturating_sub(std::mem::replace(&mut node.since_ms, now_ms));
        let is_first = node.is_reachable.replace(is_reachable).is_none();
        if is_first || !node.is_kept {
            return;
        }
        if is_reachable {
            self.journal.note(
                format!("node {name} is back after {}", duration(lasted)),
                now_ms,
            );
        } else {
            node.drops_per_minute = None;
            node.drop_rates.clear();
            self.journal.stop_waiting(name, &self.totals);
            self.journal
                .note(format!("node {name} became unreachable"), now_ms);
        }
    }

    /// Notes why the database cannot be read, or `None` if it can.
    pub fn set_source_trouble(&mut self, trouble: Option<String>) {
        self.source_trouble = trouble;
    }

    /// Notes the start of a compilation.
    pub(crate) fn begin_compilation(&mut self, inputs: &[Update], now_ms: u64) {
        self.record.apply(inputs, &self.directory, now_ms);
        // A binding is repeated when its details change, which attaches nothing.
        let attached = inputs.iter().filter_map(|input| match input {
            Update::Binding(port, Some(binding)) => {
                let before = self.directory.by_name.binding(port);
                let is_new = before
                    .is_none_or(|it| (&it.node, it.ofport) != (&binding.node, binding.ofport));
                is_new.then_some((port, &binding.node))
            }
            _ => None,
        });
        let attached = BTreeMap::from_iter(attached).into_values();
        // Port groups come last, because their descriptions name ports and ACLs.
        let is_group = |input: &&Update| matches!(input, Update::Nb(RowUpdate::PortGroup(..)));
        let others = inputs.iter().filter(|input| !is_group(input));
        let ordered = others.chain(inputs.iter().filter(is_group));
        if self.has_started {
            let described = ordered.filter_map(|input| self.directory.apply(input));
            self.journal.begin(described, attached, now_ms);
        } else {
            ordered.for_each(|input| self.directory.apply_quietly(input));
            self.journal.begin_first(now_ms);
            self.has_started = inputs.iter().any(|input| matches!(input, Update::Node(..)));
        }
    }

    /// Notes the end of the compilation.
    pub fn compiled(&mut self, compilation: &Compilation, took: Duration) {
        self.is_ready = true;
        self.totals.compilations.observe(took.as_secs_f64());
        self.directory.compiled(compilation);
        for diagnostic in &compilation.diagnostics_removed {
            self.diagnostics.remove(diagnostic);
        }
        self.diagnostics
            .extend(compilation.diagnostics_added.iter().cloned());
    }

    /// Notes that the last compilation has changes for a node, which it acknowledges as
    /// `generation`.
    pub fn sent(&mut self, name: &NodeName, generation: u64) {
        match self.nodes.get(name).and_then(|node| node.is_reachable) {
            Some(true) => self.journal.await_node(name, generation),
            Some(false) => self.journal.miss_node(name, generation),
            None => self.journal.fall_behind(name, generation),
        }
    }

    /// Notes that a node has all changes up to a generation.
    pub fn acknowledged(&mut self, name: &NodeName, generation: u64, now_ms: u64) {
        self.journal
            .acknowledged(name, generation, now_ms, &self.totals);
    }

    /// Notes that another program has changed flows of a node.
    pub fn repaired(&mut self, name: &NodeName, flows: usize, now_ms: u64) {
        if let Some(node) = self.nodes.get_mut(name) {
            node.repaired = node.repaired.saturating_add(flows);
            let text = format!("another program changed {} on {name}", count(flows, "flow"));
            self.journal.note(text, now_ms);
        }
    }

    fn is_reachable(&self, name: &NodeName) -> bool {
        self.nodes.get(name).and_then(|node| node.is_reachable) == Some(true)
    }

    /// Takes the counters of a node's switch.
    pub fn counted(&mut self, name: &NodeName, counters: Counters, now_ms: u64) {
        let Some(node) = self.nodes.get_mut(name) else {
            return;
        };
        // A counter that has fallen was reset.
        let rise = |now: u64, before: u64| now.checked_sub(before).unwrap_or(now);
        // The first read is only the base, because another replica may have reported these packets.
        if let Some((before, at_ms)) = &node.counters {
            let rates = counters.dropped.iter().filter_map(|(reason, now)| {
                let before = before.dropped.get(reason).copied().unwrap_or(0);
                // The sum of all meters also falls when one of them is removed.
                let dropped = match reason.is_limit() {
                    true => now.saturating_sub(before),
                    false => rise(*now, before),
                };
                let rate = dropped
                    .saturating_mul(60_000)
                    .checked_div(now_ms.saturating_sub(*at_ms))?;
                (rate > 0).then_some((*reason, rate))
            });
            node.drop_rates = rates.collect();
            node.drops_per_minute = Some(
                node.drop_rates
                    .values()
                    .copied()
                    .fold(0, u64::saturating_add),
            );
            for (kind, now) in &counters.metered {
                let before = before.metered.get(kind).copied().unwrap_or_default();
                let totals = self.totals.packets.entry(*kind).or_default();
                for ((total, now), before) in totals.iter_mut().zip(now).zip(before) {
                    // The sum of all ports also falls when one of them leaves.
                    *total = total.saturating_add(match kind.is_of_ports() {
                        true => now.saturating_sub(before),
                        false => rise(*now, before),
                    });
                }
            }
        }
        node.counters = Some((counters, now_ms));
    }

    /// Answers a query. A trace needs the compiler that has compiled the inputs. The caller adds
    /// the state of the nodes' sessions.
    pub(crate) fn facts(
        &self,
        query: &Query,
        compiler: Option<&mut Compiler>,
        now_ms: u64,
    ) -> Facts {
        let mut snapshot = Facts {
            is_ready: self.is_ready,
            source_trouble: self.source_trouble.clone(),
            nodes: self.nodes(now_ms),
            totals: self.totals.clone(),
            subjects: Some(BTreeSet::new()),
            ..Facts::default()
        };
        if let Query::Status | Query::Metrics | Query::Trace(_) | Query::Exam(Exam::Doctor(..)) =
            query
        {
            snapshot.network.addresses = self.holders.all(|name| self.is_reachable(name));
        }
        if let Query::Status | Query::Exam(Exam::Doctor(..)) = query {
            snapshot.network.uncovered = self.directory.uncovered();
        } else if let Query::Fabric(..) | Query::Pods(..) | Query::Pod(_) | Query::Changes(..) =
            query
        {
            snapshot.network.uncovered = self.directory.is_beside().then(BTreeSet::new);
        }
        match (query, compiler) {
            (Query::Status, _) => {
                self.count_pods(&mut snapshot);
                self.add_services(&mut snapshot, LISTED);
                self.add_routers(&mut snapshot);
                snapshot.network.staged = self.directory.staged.policies();
                snapshot.network.flooding = self.flooding_ports();
            }
            (Query::Metrics, _) => {
                self.add_services(&mut snapshot, 0);
                let nodes = self.nodes.iter().filter(|(_, node)| node.is_kept);
                let known =
                    nodes.filter_map(|(name, it)| Some((name.to_string(), it.connections?)));
                snapshot.totals.connections = known.collect();
                [snapshot.totals.denials, snapshot.totals.staged_denials] =
                    self.record.denials(now_ms);
            }
            (Query::Connections(selection), _) => {
                self.add_connections(selection, &mut snapshot, now_ms);
            }
            (Query::Nodes, _) => self.count_pods(&mut snapshot),
            (Query::Changes(limit, text), _) => {
                // A space at the end stands for the end of a word.
                let is_wanted = |it: &str| it.contains(text) || it.ends_with(text.trim_end());
                snapshot.changes = self.journal.latest(*limit, is_wanted);
                snapshot.network.changes_since_ms = self.journal.since_ms();
            }
            (Query::Fabric(alone, first), _) => {
                let nodes = self.nodes.keys().map(NodeName::as_str);
                snapshot.grid = self.directory.grid(nodes, alone, first);
            }
            (Query::Pods(switch, node), _) => {
                snapshot.pods = self.directory.pods(switch, node);
                snapshot.failure = self.directory.missing_switch(switch);
            }
            (Query::Pod(name), _) => match self.directory.find_port(name) {
                Ok(port) => {
                    let pod = self.directory.describe(port);
                    let title = crate::directory::title_of(port) + " ";
                    let is_about = |text: &str| text.starts_with(&title);
                    snapshot.changes = self.journal.latest(3, is_about);
                    snapshot.subjects = Some([pod.name.clone()].into());
                    snapshot.pod = Some(pod);
                    snapshot.network.floating = self.directory.floating_to(port);
                    snapshot.network.whereabouts = whereabouts(&port.kind).map(str::to_owned);
                }
                Err(failure) => snapshot.failure = Some(failure),
            },
            (Query::Trace(request), Some(compiler)) => {
                trace::run(&self.directory, compiler, request, &mut snapshot);
                snapshot.network.addresses = Vec::new();
                let paths = snapshot.trace.iter().flat_map(|it| &it.paths);
                let passed = BTreeSet::from_iter(paths.flat_map(|it| &it.nodes));
                snapshot.nodes.retain(|name, _| passed.contains(name));
            }
            (Query::Exam(exam), _) => match self.prepare(exam) {
                Ok(facts) => {
                    match &facts.node {
                        Some(node) => snapshot.nodes.retain(|name, _| name == node),
                        None if matches!(exam, Exam::Doctor(_, Step::Open)) => {
                            self.count_pods(&mut snapshot);
                            self.add_routers(&mut snapshot);
                        }
                        None => {}
                    }
                    snapshot.exam = facts;
                }
                Err(failure) => snapshot.failure = Some(failure),
            },
            (Query::Crossings(.., pairs), _) => {
                let ends = BTreeSet::from_iter(pairs.iter().flat_map(|it| [&it.0, &it.1]));
                snapshot.nodes.retain(|name, _| ends.contains(name));
            }
            (Query::Trace(_), None) => snapshot.is_ready = false,
        }
        if let Some(failure) = &snapshot.failure {
            snapshot.subjects = Some(failure.unknown.iter().cloned().collect());
        }
        self.add_problems(query, &mut snapshot);
        snapshot
    }

    fn add_routers(&self, snapshot: &mut Facts) {
        let (network, directory) = (&mut snapshot.network, &self.directory);
        let is_reachable = |node: &NodeName| self.is_reachable(node);
        let holders = self.holders.of_routers(is_reachable);
        network.routers = directory.router_facts(&holders, &self.diagnostics, is_reachable);
        network.floating = directory.floating();
        network.next_hops = directory.watched_hops().into_iter().cloned().collect();
    }

    fn nodes(&self, now_ms: u64) -> BTreeMap<String, NodeFacts> {
        let nodes = self.nodes.iter().map(|(name, node)| {
            let behind = self.journal.behind_since(name);
            let node = NodeFacts {
                is_kept: node.is_kept,
                trouble: node.is_silent.then_some(Trouble::SwitchSilent),
                state_ms: now_ms.saturating_sub(node.since_ms),
                behind_ms: behind.map(|since| now_ms.saturating_sub(since)),
                counters: node.counters.as_ref().map(|(counters, _)| counters.clone()),
                drops_per_minute: node.drops_per_minute,
                drop_rates: node.drop_rates.clone(),
                flows_repaired: node.repaired,
                faults: node.faults.clone(),
                ..NodeFacts::default()
            };
            (name.to_string(), node)
        });
        nodes.collect()
    }

    fn count_pods(&self, snapshot: &mut Facts) {
        for (name, pods) in self.directory.pods_by_node() {
            if let Some(node) = snapshot.nodes.get_mut(name) {
                node.pods = pods;
            }
        }
    }

    /// Makes the snapshot one of all objects, and lists this many Services without endpoints.
    fn add_services(&self, snapshot: &mut Facts, listed: usize) {
        let services = self.directory.services();
        let empty = BTreeSet::from_iter(services.iter().filter(|it| !it.1).map(|it| it.0));
        snapshot.subjects = None;
        snapshot.services = services.len();
        snapshot
            .problem_counts
            .insert(ProblemKind::NoEndpoints, empty.len());
        let listed = empty.into_iter().take(listed);
        snapshot.empty_services = listed
            .map(|it| (format!("{}/{}", it.0, it.1), None))
            .collect();
    }

    fn add_problems(&self, query: &Query, snapshot: &mut Facts) {
        let is_asked = self.is_ready && matches!(query, Query::Status | Query::Pod(_));
        let unknown = is_asked.then(|| {
            let nodes = self.nodes.iter();
            let nodes = nodes.map(|(name, node)| (name.as_str(), node.is_kept));
            let mut all = self.directory.unknown_names(&nodes.collect());
            all.extend(
                self.directory
                    .routers_off_their_networks(&self.holders.groups),
            );
            all
        });
        for diagnostic in self.diagnostics.iter().chain(unknown.iter().flatten()) {
            let Diagnostic { uuid, name, .. } = diagnostic;
            let is_wanted = snapshot.subjects.as_ref().is_none_or(|subjects| {
                let port = self.directory.ports.get(uuid);
                subjects.contains(&port.map_or_else(|| name.clone(), |port| name_of(port)))
            });
            if is_wanted {
                snapshot.add_problem(ProblemKind::Other, || {
                    let message = format!("{}: {}", diagnostic.column, diagnostic.message);
                    ProblemFact::warning(diagnostic.object(), message)
                });
            }
        }
    }
}

/// Takes the current problems of a node.
pub fn set_faults(observer: &mut Observer, node: &NodeName, faults: Vec<Fault>) {
    if let Some(node) = observer.nodes.get_mut(node) {
        node.faults = faults;
    }
}

/// Records the entries of a node's table of connections and their limit. `None`: not known.
pub fn set_connections(observer: &mut Observer, node: &NodeName, used: Option<[u64; 2]>) {
    if let Some(node) = observer.nodes.get_mut(node) {
        node.connections = used;
    }
}

/// Records a group of candidates. `None`: it was removed.
pub fn set_holder_group(observer: &mut Observer, row: Uuid, group: Option<Arc<HolderGroup>>) {
    match group {
        Some(group) => observer.holders.groups.insert(row, group),
        None => observer.holders.groups.remove(&row),
    };
    observer.taken = Taken::default();
}

/// Records for each gateway that a node watches whether it is alive, and counts failovers.
pub fn set_verdicts(
    observer: &mut Observer,
    node: &NodeName,
    verdicts: BTreeMap<NodeName, bool>,
    now_ms: u64,
) {
    let taken = observer.holders.set_verdicts(node, verdicts);
    observer.taken = Taken::default();
    if taken > 0 && observer.nodes.get(node).is_some_and(|it| it.is_kept) {
        observer.totals.failovers = observer.totals.failovers.saturating_add(1);
        let text = holders::failover(node, taken);
        observer.journal.note(text, now_ms);
    }
}

/// Returns the live nodes of the addresses that BGP can announce, if they may have changed since
/// the last call. `None` before the first compilation.
pub fn take_next_hops(observer: &mut Observer) -> Option<NextHops> {
    let is_due = observer.is_ready && !std::mem::replace(&mut observer.taken.next_hops, true);
    is_due.then(|| observer.holders.next_hops(|it| observer.is_reachable(it)))
}

/// Returns the node that holds each router with a gateway port, if that may have changed since the
/// last call.
pub fn take_router_holders(observer: &mut Observer) -> Option<BTreeMap<Uuid, NodeName>> {
    let is_due = !std::mem::replace(&mut observer.taken.router_holders, true);
    is_due.then(|| observer.holders.of_routers(|it| observer.is_reachable(it)))
}

/// Returns the candidates of egress addresses that no node sees alive, if they may have changed
/// since the last call.
pub fn take_dead_translators(observer: &mut Observer) -> Option<BTreeSet<NodeName>> {
    let is_due = !std::mem::replace(&mut observer.taken.dead_translators, true);
    is_due.then(|| {
        observer
            .holders
            .dead_translators(|it| observer.is_reachable(it))
    })
}

/// Returns the candidates of all addresses. A node may occur several times.
pub fn candidates(observer: &Observer) -> impl Iterator<Item = &NodeName> {
    let groups = observer.holders.groups.values();
    groups.flat_map(|it| &it.candidates)
}

/// Sets the migrations of a snapshot.
pub fn set_migrations(snapshot: &mut Facts, migrations: impl Iterator<Item = Migration>) {
    snapshot.network.migrations = migrations.collect();
    snapshot.network.migrations.sort();
}

/// Sets the announced addresses that other machines have too.
pub fn set_duplicates(snapshot: &mut Facts, addresses: impl Iterator<Item = IpAddr>) {
    snapshot.network.duplicates = addresses.collect();
}
