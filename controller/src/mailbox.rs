//! Mailboxes between the main loop and the tasks of a node.
//!
//! Each node has two: one with flows for the OpenFlow session, and one with the configuration to
//! write for the OVSDB session. The main loop never waits, so a slow or unreachable node delays no
//! other. A new entry replaces the previous one of the same key, so any number of changes to ten
//! flows is ten entries.
//!
//! Must not: hold more than one entry of a key.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openflow_rs::{CtFlush, EncodedKey};
use rustc_hash::{FxHashMap, FxHashSet};
use tokio::sync::Notify;
use uuid::Uuid;
use weft_compiler::internal::{
    Directive, DirectiveKey, MirrorTunnels, NodeLayers, NodeUpdate, Watches, directive_of,
};
use weft_compiler::{
    CompiledFlow, CompiledGroup, CompiledMeter, FlowChange, GroupChange, MeterChange, NodeDelta,
    Ofport,
};
use weft_schema::internal::encryption::Step;

use crate::chassis::{Answer, Localnets};

/// Contents that one task adds to and another task takes.
#[derive(Debug, Default)]
pub(crate) struct Mailbox<T> {
    content: Mutex<T>,
    filled: Notify,
}

impl<T: Default> Mailbox<T> {
    /// Creates an empty mailbox.
    #[must_use]
    pub(crate) fn new() -> Arc<Mailbox<T>> {
        Arc::default()
    }

    /// Changes the contents and wakes the receiver.
    pub(crate) fn leave(&self, add: impl FnOnce(&mut T)) {
        self.leave_quietly(add);
        self.wake();
    }

    /// Changes the contents. The receiver takes them when it is next woken.
    pub(crate) fn leave_quietly(&self, add: impl FnOnce(&mut T)) {
        add(&mut self.lock());
    }

    /// Wakes the receiver.
    pub(crate) fn wake(&self) {
        self.filled.notify_one();
    }

    /// Waits for contents, and takes all of them. Cancel-safe: contents stay in the mailbox until
    /// they are returned.
    pub(crate) async fn take(&self) -> T {
        self.filled.notified().await;
        std::mem::take(&mut *self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, T> {
        // A panic cannot leave an entry incomplete, so a poisoned lock is safe to use.
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Contents for the OpenFlow session.
#[derive(Debug, Default)]
pub struct Delivery {
    /// All *layers* of the node, if one has changed: the flows and groups that it shares with
    /// others.
    pub(crate) layers: Option<Arc<NodeLayers>>,
    /// The node's own flows to install, or to remove (`None`).
    pub flows: FxHashMap<EncodedKey, Option<Arc<CompiledFlow>>>,
    /// Takes the place of `flows` from the first compilation until a second follows. At a start,
    /// the maps of all nodes would take more memory than their flows.
    pub(crate) first_flows: Vec<Arc<CompiledFlow>>,
    /// The node's own groups to install, or to remove (`None`).
    pub groups: BTreeMap<u32, Option<Arc<CompiledGroup>>>,
    /// Meters to install, or to remove (`None`).
    pub meters: BTreeMap<u32, Option<Arc<CompiledMeter>>>,
    /// Directives for the session, or their removal (`None`). Not set by callers of the public API.
    pub(crate) directives: Option<Directives>,
    /// Conntrack zones to flush before the changes.
    pub stale_zones: BTreeSet<Ofport>,
    /// Connections to flush at once, because another port now has their address.
    pub(crate) inherited: FxHashSet<CtFlush>,
    /// Addresses that have left or changed their port, for the counts of connections (`record.rs`).
    pub(crate) reused: BTreeSet<IpAddr>,
    /// The BFD ports towards the gateways that had taken this one for dead, and see it again.
    pub(crate) recovered: BTreeSet<u16>,
    /// True if other nodes have taken over its egress addresses (`main_loop/absences.rs`).
    pub(crate) was_absent: bool,
    /// True if a query waits for the current counts of connections.
    pub(crate) reads_record: bool,
    /// Number of the compilation that these changes complete. `None`: hold them back until one is
    /// set.
    pub generation: Option<u64>,
    /// True if the session may read its switch now.
    pub(crate) has_turn: bool,
    /// True if the switch has taken a portion of a long bundle, so that it cannot have answered
    /// yet.
    pub(crate) is_taking: bool,
    /// True if this connection has had a tap (`taps.rs`).
    pub(crate) has_taps: bool,
    /// Connect at once, because the switch is known to be reachable.
    pub dial: bool,
    /// Name of the bridge to connect to.
    pub bridge: Option<String>,
}

/// Directives by key. `None` removes one.
pub(crate) type Directives = BTreeMap<DirectiveKey, Option<Arc<Directive>>>;

impl Delivery {
    /// Returns the directives. Those of a caller that knows only flows follow from the flows.
    pub(crate) fn take_directives(&mut self) -> Directives {
        self.directives.take().unwrap_or_else(|| {
            let derived = self.flows.iter().map(|(key, flow)| {
                let directive = flow.as_deref().and_then(directive_of);
                (DirectiveKey::Flow(key.clone()), directive.map(Arc::new))
            });
            derived.collect()
        })
    }

    /// Adds the result of a compilation.
    pub(crate) fn update(&mut self, update: NodeUpdate, generation: Option<u64>) {
        self.layers = update.layers.or(self.layers.take());
        self.directives
            .get_or_insert_default()
            .extend(update.directives);
        self.inherited.extend(update.inherited);
        self.reused.extend(update.reused);
        if self.flows.is_empty() && self.first_flows.is_empty() {
            self.first_flows = update.first_flows;
        } else {
            self.merge(update.first_flows.into_iter().map(FlowChange::Put));
        }
        self.add(update.delta, generation);
    }

    /// Returns the node's own flows to install, or to remove (`None`).
    pub(crate) fn own_flows(&self) -> impl Iterator<Item = OwnFlow<'_>> {
        let merged = self.flows.iter().map(|(key, flow)| (key, flow.as_ref()));
        let first = self.first_flows.iter().map(|it| (it.key(), Some(it)));
        first.chain(merged)
    }

    /// Adds changes. A later change of a key replaces an earlier one.
    pub fn add(&mut self, delta: NodeDelta, generation: Option<u64>) {
        self.merge(delta.flows.into_iter());
        for change in delta.groups {
            match change {
                GroupChange::Put(group) => self.groups.insert(group.id, Some(group)),
                GroupChange::Remove(id) => self.groups.insert(id, None),
            };
        }
        for change in delta.meters {
            match change {
                MeterChange::Put(meter) => self.meters.insert(meter.meter.id, Some(meter)),
                MeterChange::Remove(id) => self.meters.insert(id, None),
            };
        }
        self.generation = generation.or(self.generation);
    }

    fn merge(&mut self, changes: impl ExactSizeIterator<Item = FlowChange>) {
        if changes.len() == 0 {
            return;
        }
        let first = std::mem::take(&mut self.first_flows).into_iter();
        let all = first.map(FlowChange::Put).chain(changes);
        self.flows.extend(all.map(|change| match change {
            FlowChange::Put(flow) => (flow.key().clone(), Some(flow)),
            FlowChange::Remove(key) => (key, None),
        }));
    }
}

type OwnFlow<'a> = (&'a EncodedKey, Option<&'a Arc<CompiledFlow>>);

/// Contents for the OVSDB session.
#[derive(Debug, Default)]
pub(crate) struct Instructions {
    /// Addresses, gateways and MTU to write to interfaces. `None`: nothing more is written to the
    /// interface, which keeps its last values.
    pub answers: BTreeMap<Uuid, Option<Answer>>,
    /// New value, if changed: true if the node's identity is confirmed, so that its database may be
    /// written.
    pub is_trusted: Option<bool>,
    /// The list of localnet ports, if changed.
    pub localnets: Option<Arc<Localnets>>,
    /// The gateway nodes and next hops to watch by BFD, if changed.
    pub watches: Option<Arc<Watches>>,
    /// The tunnels of mirrors, if changed.
    pub mirrors: Option<Arc<MirrorTunnels>>,
    /// The node's stage on the way to encrypted tunnels, if changed. It is written to the database.
    pub step: Option<Step>,
    /// New value, if changed: true if the node's switch answers over OpenFlow.
    pub switch_answers: Option<bool>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_changes_to_ten_flows_are_merged_into_ten_entries() {
        let flow = |host: u32, cookie: u32| {
            let text = format!("cookie={cookie},table=8,ip,nw_dst=10.0.0.{host},actions=drop");
            Arc::new(CompiledFlow::new(text.parse().expect("a flow")).expect("encodes"))
        };
        let mailbox = Mailbox::<Delivery>::new();
        for change in 0..10_000 {
            let put = FlowChange::Put(flow(change % 10, change));
            let removal = FlowChange::Remove(flow(change % 10, change).key().clone());
            let delta = NodeDelta {
                flows: vec![if change % 10 == 9 { removal } else { put }],
                ..NodeDelta::default()
            };
            mailbox.leave(|delivery| delivery.add(delta, Some(change.into())));
        }
        let content = mailbox.lock();
        assert_eq!((content.flows.len(), content.generation), (10, Some(9_999)));
        for host in 0..10 {
            let last = flow(host, 9_990 + host);
            let kept = content.flows.get(last.key()).expect("an entry");
            let expected = (host != 9).then_some(last);
            assert_eq!(kept.as_deref(), expected.as_deref());
        }
    }

    #[test]
    fn the_flows_of_a_compilation_are_merged_once_others_follow() {
        let [old, new, other] = ["cookie=1,ip", "cookie=2,ip", "arp"].map(|it| {
            let flow = format!("{it},actions=drop").parse().expect("a flow");
            Arc::new(CompiledFlow::new(flow).expect("encodes"))
        });
        let mut delivery = Delivery::default();
        for (flows, merged) in [(vec![&old, &other], 0), (vec![], 0), (vec![&new], 2)] {
            let update = NodeUpdate {
                first_flows: flows.into_iter().cloned().collect(),
                ..NodeUpdate::default()
            };
            delivery.update(update, None);
            assert_eq!(
                (delivery.own_flows().count(), delivery.flows.len()),
                (2, merged)
            );
        }
        assert_eq!(delivery.flows[old.key()], Some(new));

        let mut delivery = Delivery::default();
        let mut update = NodeUpdate {
            first_flows: vec![Arc::clone(&old)],
            ..NodeUpdate::default()
        };
        update.delta.flows = vec![FlowChange::Remove(old.key().clone())];
        delivery.update(update, None);
        assert!(delivery.own_flows().eq([(old.key(), None)]));
    }
}
