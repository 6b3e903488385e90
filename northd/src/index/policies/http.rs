//! HTTP rules: plans the ACLs that send connections to the proxy, and the proxy's document.
//!
//! ```text
//!  written rules of a namespace ─┬▶ plan.rs ─▶ tickets.rs ─▶ outcome.rs ─┬▶ planned specs ─▶ ACLs
//!  plan of cluster-wide rules ───┘                                       └▶ document
//! ```
//!
//! A *ticket* is the number of the rules that apply to a connection. The *document* has the rules
//! of each ticket. A *planned spec* is stored after the written ones of a policy, and becomes rows
//! like these. Cluster-wide policies count as the namespace with the empty name.
//!
//! A namespace is planned again when one of its policies or a cluster-wide HTTP rule changes.
//! Namespaces without HTTP rules have no state here.
//!
//! Invariants:
//!
//! - The result depends on the current objects, and not on the order of their arrival.
//! - The document fits into a ConfigMap. If the namespaces need more together, the largest ones are
//!   cut to an equal size, the *share*. So no namespace displaces the rules of a smaller one.

mod aliases;
mod outcome;
mod plan;
mod scope;
mod source;
mod tickets;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_requests::internal::Rules;
use weft_schema::internal::http::Direction;

use self::plan::Plan;
use self::source::Source;
use self::tickets::Tickets;
use super::Entry;
use super::budget::NAMESPACE_FLOWS;
use super::named_ports::NamedPorts;
use super::spec::Spec;
use crate::index::cluster::Cluster;
use crate::index::objects::id::{NetworkId, PolicyId};
use crate::index::problems::{Problems, Subject};

/// The plans of all namespaces.
#[derive(Debug, Default)]
pub(super) struct Http {
    namespaces: BTreeMap<Arc<str>, Namespace>,
    /// Namespaces to plan again.
    dirty: BTreeSet<Arc<str>>,
    /// Policies that have lost their last HTTP rule.
    gone: Vec<PolicyId>,
    tickets: Tickets,
    /// The sum of [`Namespace::wanted`].
    wanted: usize,
    /// The most bytes of a namespace, if that is less than [`NAMESPACE_BYTES`].
    share: Option<usize>,
    /// True if the document may have changed since [`Http::take_changed`].
    is_changed: bool,
}

#[derive(Debug, Default)]
struct Namespace {
    /// The enforced policies with HTTP rules.
    policies: BTreeSet<PolicyId>,
    plan: Plan,
    /// The hashes of the plan's combinations.
    hashes: BTreeSet<Uuid>,
    /// Its bytes of the document, if no share limits them. 0 for cluster-wide rules, which have
    /// their own room.
    wanted: usize,
}

/// All policies, and the numbers of their named ports.
type Inputs<'a> = (&'a BTreeMap<PolicyId, Box<Entry>>, &'a NamedPorts);

impl Http {
    /// Records a new, changed or removed policy of any kind.
    pub(super) fn observe(&mut self, id: &PolicyId, has_rules: bool) {
        if has_rules {
            let own = self.namespaces.entry(Arc::clone(&id.namespace));
            own.or_default().policies.insert(id.clone());
            self.is_changed = true;
        } else if let Some(own) = self.namespaces.get_mut(&id.namespace)
            && own.policies.remove(id)
        {
            self.gone.push(id.clone());
            self.is_changed = true;
        } else if id.namespace.is_empty() {
            // Cluster-wide policies share no flow budget.
            return;
        }
        self.mark_dirty(&id.namespace);
    }

    /// Marks a namespace whose flow budget, routers or named ports may have changed.
    pub(super) fn mark_dirty(&mut self, namespace: &str) {
        let known = self.namespaces.get_key_value(namespace);
        self.dirty.extend(known.map(|it| Arc::clone(it.0)));
    }

    /// Plans the dirty namespaces, and reports their problems. Returns the policies that need other
    /// planned specs, with these.
    pub(super) fn translate(
        &mut self,
        (entries, named_ports): Inputs<'_>,
        routers: &BTreeSet<Arc<str>>,
        cluster: &Cluster<'_>,
        problems: &mut Problems,
    ) -> Vec<(PolicyId, Vec<Spec>)> {
        for id in self.gone.drain(..) {
            problems.set(Subject::Requests(id), Vec::new());
        }
        let mut changed = Vec::new();
        for name in self.plan_dirty((entries, named_ports), cluster) {
            let Some(namespace) = self.namespaces.get(&name) else {
                continue;
            };
            let refusal = match is_served(&name, cluster) {
                true => beyond_bytes(self.bytes_of(&name)),
                false => ON_OTHER_ROUTER.to_owned(),
            };
            let mut outcomes = namespace.plan.outcomes(&self.tickets, &refusal);
            let has_others = name.is_empty() && routers.iter().any(|it| has_others(it, cluster));
            for (id, entry) in
                (namespace.policies.iter()).filter_map(|it| entries.get_key_value(it))
            {
                let mut own = outcomes.remove(id).unwrap_or_default();
                if has_others {
                    let first = Source::all_of(id, entry.written(), 0).into_iter().next();
                    own.problems
                        .extend(first.map(|it| it.problem(ON_OTHER_ROUTER)));
                }
                problems.set(Subject::Requests(id.clone()), own.problems);
                if entry.planned() != own.specs {
                    changed.push((id.clone(), own.specs));
                }
            }
            if namespace.policies.is_empty() {
                self.namespaces.remove(&name);
            }
        }
        self.is_changed |= !changed.is_empty();
        changed
    }

    /// Returns the namespaces whose plans or tickets may have changed.
    fn plan_dirty(&mut self, inputs: Inputs<'_>, cluster: &Cluster<'_>) -> BTreeSet<Arc<str>> {
        let mut dirty = std::mem::take(&mut self.dirty);
        if dirty.is_empty() {
            return dirty;
        }
        // The empty name is the lowest, so the others build on the new cluster-wide plan.
        if dirty.contains("") {
            dirty.extend(self.namespaces.keys().cloned());
        }
        for name in &dirty {
            let plan = self.plan(name, NAMESPACE_BYTES, inputs, cluster);
            if let Some(namespace) = self.namespaces.get_mut(name) {
                let wanted = if name.is_empty() { 0 } else { plan.bytes };
                let before = std::mem::replace(&mut namespace.wanted, wanted);
                self.wanted = self.wanted.saturating_sub(before).saturating_add(wanted);
                namespace.plan = plan;
            }
        }
        let share = self.fair_share();
        let before = std::mem::replace(&mut self.share, share);
        let exceeds = |it: &Namespace, share: Option<usize>| share.is_some_and(|n| it.wanted > n);
        let mut cut = dirty.clone();
        cut.retain(|it| self.namespaces.get(it).is_some_and(|it| exceeds(it, share)));
        if before != share {
            let all = self.namespaces.iter();
            let large = all.filter(|it| exceeds(it.1, before) || exceeds(it.1, share));
            cut.extend(large.map(|it| Arc::clone(it.0)));
        }
        for name in &cut {
            let plan = self.plan(name, self.bytes_of(name), inputs, cluster);
            if let Some(namespace) = self.namespaces.get_mut(name) {
                namespace.plan = plan;
            }
        }
        dirty.append(&mut cut);
        for name in dirty.clone() {
            if let Some(namespace) = self.namespaces.get_mut(&name) {
                let hashes = namespace.plan.combinations().into_keys().collect();
                let before = std::mem::replace(&mut namespace.hashes, hashes);
                dirty.extend(self.tickets.replace(&name, &before, &namespace.hashes));
            }
        }
        dirty
    }

    /// Plans a namespace within `bytes`. Older policies come first, so a new one displaces none.
    fn plan(
        &self,
        name: &Arc<str>,
        bytes: usize,
        (entries, named_ports): Inputs<'_>,
        cluster: &Cluster<'_>,
    ) -> Plan {
        let own = self.namespaces.get(name).into_iter();
        let own = own.flat_map(|it| &it.policies);
        let mut own = Vec::from_iter(own.filter_map(|it| entries.get_key_value(it)));
        own.retain(|it| it.1.fits);
        own.sort_by_key(|it| it.1.created);
        let sources = own.into_iter().flat_map(|(id, entry)| {
            let written = entry.written().iter().map(Spec::flows).sum();
            let mut all = Source::all_of(id, entry.written(), entry.flows.saturating_sub(written));
            for it in &mut all {
                it.names = aliases::names_by_number(&it.scope, &entry.selectors, named_ports);
            }
            all
        });
        if name.is_empty() {
            return Plan::new(sources.collect(), &Plan::default(), bytes, NAMESPACE_FLOWS);
        } else if !is_served(name, cluster) {
            return Plan::refusing(sources.collect());
        }
        let all = entries.range(PolicyId::all_in(name)).map(|it| it.1);
        let used = all.filter(|it| it.fits && !it.is_staged).map(|it| it.flows);
        let (flows, none) = (NAMESPACE_FLOWS.saturating_sub(used.sum()), Plan::default());
        let of_cluster = self.namespaces.get("").map_or(&none, |it| &it.plan);
        Plan::new(sources.collect(), of_cluster, bytes, flows)
    }

    /// Returns the largest share with which all namespaces fit. `None` if they fit without one.
    fn fair_share(&self) -> Option<usize> {
        if self.wanted <= SHARED_BYTES {
            return None;
        }
        let fits = |share: &usize| {
            let each = self.namespaces.values().map(|it| it.wanted.min(*share));
            each.sum::<usize>() <= SHARED_BYTES
        };
        let shares = Vec::from_iter((0..NAMESPACE_BYTES).step_by(SHARE_STEP));
        let largest = shares.partition_point(fits).saturating_sub(1);
        shares.get(largest).copied()
    }

    /// Returns the most bytes of the document that a namespace gets.
    fn bytes_of(&self, name: &str) -> usize {
        let wanted = self.namespaces.get(name).map_or(0, |it| it.wanted);
        self.share
            .filter(|it| wanted > *it)
            .unwrap_or(NAMESPACE_BYTES)
    }

    /// Returns the document, and the directions in which it has rules.
    pub(super) fn document(&self) -> (Rules, BTreeSet<Direction>) {
        let (mut document, mut directions) = (Rules::default(), BTreeSet::new());
        for namespace in self.namespaces.values() {
            directions.extend(namespace.plan.write(&self.tickets, &mut document));
        }
        (document, directions)
    }

    /// Returns whether the document may have changed since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.is_changed)
    }
}

/// Returns whether the pods of a namespace are only on the cluster's router, like the proxy.
fn is_served(namespace: &Arc<str>, cluster: &Cluster<'_>) -> bool {
    namespace.is_empty() || cluster.router_of(namespace) == cluster.settings.router
}

/// Returns whether a router is not the cluster's, and has the pods of a namespace.
fn has_others(router: &Arc<str>, cluster: &Cluster<'_>) -> bool {
    let mut networks = cluster.networks.on_router(router);
    *router != cluster.settings.router
        && networks.any(|it| !matches!(it, NetworkId::Attachment { .. }))
}

fn beyond_bytes(bytes: usize) -> String {
    format!(
        "does not fit into the {bytes} bytes that the HTTP rules of this namespace may have, so these connections are dropped unless another rule allows them; write fewer or shorter entries, domain names or named ports"
    )
}

const ON_OTHER_ROUTER: &str = "is not served for namespaces with their own router, so their connections are dropped unless another rule allows them; use rules without HTTP there";
/// Most bytes of the document for one namespace, and for all cluster-wide rules together.
const NAMESPACE_BYTES: usize = 128 << 10;
/// Most bytes for all namespaces together. A ConfigMap holds 1 MiB.
const SHARED_BYTES: usize = 768 << 10;
/// A share is a multiple of it, so that few changes of one namespace affect others.
const SHARE_STEP: usize = 128;
