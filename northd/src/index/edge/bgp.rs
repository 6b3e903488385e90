//! Decides which BGP sessions exist, and what each of them announces.
//!
//! ```text
//!  BGPPeer, BFDProfile ─────────▶ sessions ─┐
//!  BGPAdvertisement, Community ─▶ rules ────┼─▶ RouteTable ─▶ the replica's speaker
//!  pools, nodes, blocks of nodes ───────────┘       ▲
//!                                   the controller: live nodes of each address
//! ```
//!
//! All four kinds are MetalLB's. They are few and change seldom, so every change computes all
//! sessions and rules again. A changed node or block affects only its own routes.
//!
//! | file | job |
//! | --- | --- |
//! | `spec.rs` | parses the objects |
//! | `plan.rs` | resolves the names by which they refer to each other |
//! | `table.rs` | derives the routes |
//!
//! A *rule* is a BGPAdvertisement with its names resolved, and the *plan* is all sessions and
//! rules. A *block* is a range of pod addresses that one node has. An *egress address* is one of an
//! EgressIP, with which pods leave the cluster.
//!
//! Must not: put a password into a row or a message.

mod plan;
pub(crate) mod spec;
mod table;

use std::collections::BTreeSet;
use std::sync::Arc;

use ipnet::IpNet;

use self::plan::Plan;
use self::spec::Content;
use super::metallb::Objects;
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::problems::{Problems, Subject};
use crate::index::settings::Settings;
use crate::index::topology::hosts::{ASSIGNABLE, Hosts};

pub(crate) use self::plan::Rule;
pub use self::plan::Session;
pub(crate) use self::spec::ADVERTISE;
pub use self::table::{Origin, RouteTable};
pub(crate) use self::table::{RoutedPools, Selected};

/// The objects that configure BGP, and the plan that follows from them.
#[derive(Debug, Default)]
pub(crate) struct Bgp {
    pub(in crate::index) objects: Objects<Content>,
    plan: Arc<Plan>,
    /// Nodes that have changed since [`Bgp::update`]. Empty without sessions.
    changed_nodes: BTreeSet<Arc<str>>,
}

/// Blocks of pods, each with its node. `None` for one that no node has any more.
pub(crate) type Blocks = Vec<(IpNet, Option<Arc<str>>)>;

impl Bgp {
    pub(crate) fn remove(&mut self, reference: &ObjectRef, problems: &mut Problems) {
        self.objects.remove(reference);
        problems.set(Subject::Bgp(reference.clone()), Vec::new());
        problems.set(Subject::Pool(reference.clone()), Vec::new());
    }

    pub(crate) fn has_bfd(&self) -> bool {
        self.plan.sessions.values().any(|it| it.peer.bfd.is_some())
    }

    /// Returns a rule for each valid BGPAdvertisement.
    pub(crate) fn rules(&self) -> &[Arc<Rule>] {
        &self.plan.rules
    }

    /// Computes the plan again if objects have changed, and checks these changed nodes. Returns
    /// whether objects have changed.
    pub(crate) fn translate(
        &mut self,
        nodes: &BTreeSet<Arc<str>>,
        (settings, hosts): (&Settings, &Hosts),
        problems: &mut Problems,
    ) -> bool {
        let is_dirty = std::mem::take(&mut self.objects.is_dirty);
        let mut nodes = Vec::from_iter(nodes);
        if is_dirty {
            let plan = Plan::of(&self.objects.all, |reference, found| {
                problems.set_of(Subject::Bgp(reference.clone()), reference, found);
            });
            // A BGPAdvertisement that is ignored now has no problem with its pools any more.
            for rule in &self.plan.rules {
                problems.set(Subject::Pool(rule.object.clone()), Vec::new());
            }
            if plan != *self.plan {
                self.plan = Arc::new(plan);
            }
            nodes.extend(hosts.nodes().keys());
        } else if self.plan.sessions.is_empty() {
            return false;
        }
        for name in nodes {
            let mut found = self.missing_next_hops(name, settings, hosts);
            found.extend(self.unrouted_egress(name, hosts));
            problems.set(Subject::NextHop(Arc::clone(name)), found);
            self.changed_nodes.insert(Arc::clone(name));
        }
        is_dirty
    }

    /// Brings a table up to date with the last translation. `blocks` returns all blocks if its
    /// argument is true, and otherwise those that have changed. Returns whether the table has
    /// changed.
    pub(crate) fn update(
        &mut self,
        table: &mut RouteTable,
        (hosts, pools): (&Hosts, &Arc<RoutedPools>),
        blocks: impl FnOnce(bool) -> Blocks,
    ) -> bool {
        let was_idle = table.is_idle();
        let has_other_plan = table.set_plan(&self.plan, pools);
        let mut nodes = std::mem::take(&mut self.changed_nodes);
        if table.is_idle() {
            return has_other_plan;
        }
        if was_idle {
            nodes.extend(hosts.nodes().keys().cloned());
        }
        let blocks = blocks(was_idle);
        let is_changed = has_other_plan || !nodes.is_empty() || !blocks.is_empty();
        table.set_nodes(&nodes, hosts);
        for (block, node) in blocks {
            table.set(block, Origin::Pods, Vec::from_iter(node));
        }
        is_changed
    }

    /// Returns a problem if a node may hold egress addresses, and would get no route for them.
    fn unrouted_egress(&self, name: &str, hosts: &Hosts) -> Option<Diagnostic> {
        let labels = &hosts.usable_node(name)?.labels;
        let rules = self.rules().iter();
        let mut rules = rules.filter(|it| it.written.origins.contains(&Origin::Egress));
        let is_unrouted = labels.contains_key(ASSIGNABLE)
            && rules.clone().next().is_some()
            && !rules.any(|it| it.allows(labels));
        let message = "BGP does not announce the egress addresses that this node holds; select it in nodeSelectors of BGPAdvertisement and BGPPeer, or remove the label";
        let field = format!("metadata.labels[{ASSIGNABLE}]");
        is_unrouted.then(|| Diagnostic::new(ObjectRef::node(name), field, message))
    }

    /// Returns a problem for each family that sessions carry and in which a node has no address.
    fn missing_next_hops(&self, name: &str, settings: &Settings, hosts: &Hosts) -> Vec<Diagnostic> {
        let Some(node) = hosts.usable_node(name) else {
            return Vec::new();
        };
        let families = settings.join_cidrs.iter().map(|it| it.addr().is_ipv4());
        let missing = families.filter(|is_ipv4| {
            self.plan.sessions.values().any(|it| it.carries(*is_ipv4))
                && node.addresses.iter().all(|it| it.is_ipv4() != *is_ipv4)
        });
        let problem = |is_ipv4| {
            let family = if is_ipv4 { "IPv4" } else { "IPv6" };
            let message = format!(
                "has no {family} address, so BGP announces no {family} route through this node; give its kubelet one with --node-ip"
            );
            Diagnostic::new(ObjectRef::node(name), "status.addresses", message)
        };
        missing.map(problem).collect()
    }
}
