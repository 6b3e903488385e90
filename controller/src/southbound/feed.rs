//! Collects in the main loop the *news*: changes for the southbound view (`southbound.rs`).
//!
//! A *binding* is the node of a port. A *key* is the number of a switch, router or port in flows.
//! The *holder* of a router is the node that serves its gateway port now.
//!
//! Invariant: rows and bindings arrive together with the keys of their compilation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::internal::{Update, take_assignments};
use weft_compiler::{Compiler, NodeName};
use weft_ovsdb::{Datum, Event};
use weft_schema::Table as _;
use weft_schema::internal::RowUpdate;
use weft_schema::nb::LogicalSwitchPort;

use super::Southbound;
use super::news::{Global, News, Node};
use crate::cluster::{Cluster, Now};
use crate::maps::SetOrRemove as _;
use crate::northbound::{ParentChanges, Stamp};

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Feed {
    link: Southbound,
    /// Rows and bindings of the running compilation.
    compiling: News,
    /// The nodes as they were last sent.
    nodes: BTreeMap<NodeName, Node>,
    /// The holders of routers as they were last sent.
    holders: BTreeMap<Uuid, NodeName>,
    /// Nodes that may have changed without a report of their own.
    dirty: BTreeSet<NodeName>,
    /// The last `nb_cfg` that all connected nodes have acknowledged.
    reached: Option<i64>,
    ipsec: bool,
    /// As it was last sent. `None` during the start.
    global: Option<Global>,
}

impl Feed {
    /// Creates a feed. The compiler must not have compiled yet.
    pub(crate) fn new(link: Southbound, compiler: &mut Compiler) -> Feed {
        take_assignments(compiler);
        Feed {
            link,
            compiling: News::default(),
            nodes: BTreeMap::new(),
            holders: BTreeMap::new(),
            dirty: BTreeSet::new(),
            reached: None,
            ipsec: false,
            global: None,
        }
    }

    /// Sends `up` of changed switch ports. A change of only this column is not compiled.
    pub(crate) fn follow_up(&self, event: &Event) {
        let (Event::Snapshot(rows) | Event::Changes(rows)) = event else {
            return;
        };
        let ports = rows.iter();
        let ports = ports.filter(|change| *change.table == *LogicalSwitchPort::NAME);
        let up = ports.map(|change| {
            let up = change.row.as_ref().and_then(|row| row.get("up"));
            (change.uuid, up.and_then(Datum::as_bool) == Some(true))
        });
        self.link.news.leave(|news| news.up.extend(up));
    }

    /// Sends the changes among the holders of all routers with a gateway port.
    pub(crate) fn set_holders(&mut self, holders: BTreeMap<Uuid, NodeName>) {
        let old = std::mem::replace(&mut self.holders, holders);
        let new = |router| self.holders.get(router);
        let routers = old.keys().chain(self.holders.keys());
        let changed = routers.filter(|it| old.get(it) != new(*it));
        let changed = Vec::from_iter(changed.map(|it| (*it, new(it).cloned())));
        if !changed.is_empty() {
            self.link.news.leave(|news| news.holders.extend(changed));
        }
    }

    /// Sends the changed parents of virtual ports.
    pub(crate) fn set_virtual_parents(&self, changed: ParentChanges) {
        (self.link.news).leave(|news| news.virtual_parents.extend(changed));
    }

    /// Notes the inputs of a compilation that starts.
    pub(crate) fn compiling(&mut self, inputs: &[Update]) {
        for input in inputs {
            match input {
                Update::Nb(
                    change @ (RowUpdate::LogicalSwitch(..)
                    | RowUpdate::LogicalRouter(..)
                    | RowUpdate::LogicalSwitchPort(..)
                    | RowUpdate::LogicalRouterPort(..)),
                ) => {
                    self.compiling.rows.insert(change.uuid(), change.clone());
                }
                Update::Nb(RowUpdate::NbGlobal(_, row)) => {
                    self.ipsec = row.as_ref().is_some_and(|row| row.ipsec);
                }
                Update::Binding(port, binding) => {
                    let node = binding.as_ref().map(|binding| binding.node.clone());
                    self.compiling.bindings.insert(Arc::clone(port), node);
                }
                Update::Target(port, binding) => {
                    let node = binding.as_ref().map(|binding| binding.node.clone());
                    self.compiling.targets.insert(Arc::clone(port), node);
                }
                Update::Node(node, _) | Update::SystemId(node, _) => {
                    self.dirty.insert(node.clone());
                }
                _ => {}
            }
        }
    }

    /// Sends the changes of the compilation that has ended.
    pub(crate) fn compiled(&mut self, compiler: &mut Compiler) {
        let compiled = std::mem::take(&mut self.compiling);
        let assignments = take_assignments(compiler);
        self.link.news.leave(|news| {
            news.rows.extend(compiled.rows);
            news.bindings.extend(compiled.bindings);
            news.targets.extend(compiled.targets);
            news.assignments.datapaths.extend(assignments.datapaths);
            news.assignments.ports.extend(assignments.ports);
            news.assignments.residences.extend(assignments.residences);
        });
    }

    /// Sends the changes of nodes and of the progress. `touched` are the nodes that have reported,
    /// come or gone.
    ///
    /// The view writes nothing before its first `Global`. That is sent once the cluster has started
    /// and `awaits_holders` returns false: no node that may be a holder is still pending.
    pub(crate) fn publish(
        &mut self,
        cluster: &Cluster,
        touched: &BTreeSet<NodeName>,
        now: Now,
        awaits_holders: impl FnOnce() -> bool,
    ) {
        let starts = self.global.is_none() && cluster.has_started(now.instant) && !awaits_holders();
        let progress = cluster.progress();
        let [compiled, reached, _] =
            progress.map(|cfg| cfg.filter(|_| self.link.northbound.is_some()));
        let is_new = std::mem::replace(&mut self.reached, reached) != reached;
        let mut dirty = std::mem::take(&mut self.dirty);
        dirty.extend(touched.iter().cloned());
        if is_new || starts {
            dirty.extend(self.nodes.keys().cloned());
        }
        let mut nodes = Vec::new();
        for name in dirty {
            // A new `nb_cfg` has waited for every connected node, but an old one has not waited for
            // a node that returns.
            let reached = reached.filter(|_| is_new || !cluster.is_behind(&name));
            let mut node = self.node(cluster, &name, reached, now);
            // With 0, Neutron would take a node for dead until all switches are read.
            if let Some(node) = node
                .as_mut()
                .filter(|_| starts && self.link.northbound.is_some())
                && (node.presence.is_connected || cluster.is_pending(&name))
            {
                node.progress = node.progress.or(cluster.stored_progress());
            }
            if self.nodes.set_or_remove(name.clone(), node.clone()) != node {
                nodes.push((name, node));
            }
        }
        let has_started = self.global.is_some() || starts;
        let global = has_started.then_some(Global {
            nb_cfg: compiled.unwrap_or_default(),
            ipsec: self.ipsec,
        });
        if std::mem::replace(&mut self.global, global) != global || !nodes.is_empty() {
            self.link.news.leave(|news| {
                news.nodes.extend(nodes);
                news.global = global;
            });
        }
    }

    /// Returns a node as it is now. If it is connected, it has acknowledged `reached`.
    fn node(
        &self,
        cluster: &Cluster,
        name: &NodeName,
        reached: Option<i64>,
        now: Now,
    ) -> Option<Node> {
        let (presence, offer) = cluster.presence(name)?;
        let before = self.nodes.get(name).and_then(|node| node.progress);
        let is_further = |cfg: &i64| before.is_none_or(|before| before.cfg != *cfg);
        let reached = reached.filter(|cfg| presence.is_connected && is_further(cfg));
        let at_ms = reached.and_then(|cfg| cluster.reached_at(cfg));
        let at_ms = at_ms.unwrap_or(i64::try_from(now.epoch_ms).unwrap_or(i64::MAX));
        Some(Node {
            progress: reached.map(|cfg| Stamp { cfg, at_ms }).or(before),
            offer: offer.clone(),
            presence,
        })
    }
}
