//! The nodes: their entries in the nodes file, their reports, and which reports are used.
//!
//! A report has facts about the node's switch, and *claims*: interfaces that name a logical switch
//! port. It is used only while the node is *trusted*: its identity is not that of another node
//! (`identity.rs`). A node's `charge` says whether this controller owns it, and so writes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use uuid::Uuid;
use weft_compiler::internal::{Update, Uplinks};
use weft_compiler::{Node, NodeName, Ofport};
use weft_schema::internal::SmallMap;
use weft_untrusted::Allowance;

use crate::chassis::{Facts, Offer, Readiness};
use crate::nodes::{NodeSpec, Nodes};
use crate::ports::{Claim, ClaimChanges};

use super::answers::Underlay;
use super::identity::ReportedIdentity;
use super::{Cluster, ClusterEffect, Link};

#[derive(Debug)]
pub(super) struct Member {
    pub(super) spec: NodeSpec,
    /// Its latest report, without claims. Other nodes keep using it while the sessions with this
    /// node restart.
    pub(super) facts: Option<Arc<Facts>>,
    /// Its claims, while they are not in use. Otherwise [`Cluster::ports`] has them.
    withheld: Option<BTreeMap<Uuid, Claim>>,
    /// True if the node has reported since its sessions started.
    pub(super) has_reported: bool,
    /// True if its latest report is used.
    pub(super) is_trusted: bool,
    /// From its latest report, unless its identity is in doubt.
    pub(super) underlay: Option<Underlay>,
    /// From its latest report, or else from its [record](super::memory).
    pub(super) offer: Option<Offer>,
    /// Name of its integration bridge, while it exists.
    pub(super) bridge: Option<String>,
    /// The node as last passed to the compiler.
    pub(super) compiled: Option<Node>,
    /// Its `system-id`, as last passed to the compiler.
    pub(super) system_id: Option<Arc<str>>,
    /// Its patch ports to physical networks, as last passed to the compiler.
    pub(super) plugs: BTreeMap<Arc<str>, Ofport>,
    /// Its uplinks, as last passed to the compiler.
    pub(super) uplinks: Option<Uplinks>,
    pub(super) link: Link,
    pub(super) attempts: Attempts,
    /// End of the wait for its first report and connection, unless it is pending.
    pub(super) expected_by: Option<Instant>,
    /// True once a compilation includes its own ports. Before that, the node gets no generation, so
    /// its session holds all changes back.
    pub(super) released: bool,
    /// The last generation that changed something for it.
    pub(super) wanted: u64,
    pub(super) acknowledged: u64,
    /// Ports with flows that its switch refuses. They are not installed, whatever it has
    /// acknowledged.
    pub(super) refused: BTreeSet<Arc<str>>,
    /// Hashes of the answers that it has got, by interface.
    pub(super) answers: SmallMap<Uuid, u64>,
    /// Log lines about refused claims of the node, and about its identity.
    pub(super) lines: Allowance,
    /// Log lines about ports that were bound to the node or released.
    pub(super) binding_lines: Allowance,
}

/// The attempts to reach a node that have no result yet. Callers of [`Cluster::handle`] alone have
/// none.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attempts {
    pub(super) database: bool,
    pub(super) switch: bool,
}

impl Cluster {
    pub(super) fn set_nodes(
        &mut self,
        nodes: Nodes,
        now: Instant,
        effects: &mut Vec<ClusterEffect>,
    ) {
        let gone: Vec<NodeName> = self
            .members
            .keys()
            .filter(|name| !nodes.contains_key(*name))
            .cloned()
            .collect();
        for name in gone {
            tracing::info!(node = %name, "node left");
            self.set_plugs(&name, &BTreeMap::new());
            self.set_system_id(&name, None);
            self.set_uplinks(&name, None);
            self.set_offer(&name, Offer::default());
            self.set_readiness(&name, Readiness::default());
            if let Some(mut member) = self.members.remove(&name) {
                self.start.expected.set(&mut member.expected_by, None);
                self.mtus.underlays.set(&mut member.underlay, None);
                if !member.spec.charge.is_ours() {
                    // A later node of the same name may belong to this controller.
                    self.compilations.push(Update::Kept(name.clone(), true));
                }
            }
            self.note_progress(&name);
            self.start.unreported.remove(&name);
            self.localnets.lacking.remove(&name);
            self.unclaimed.mark_dirty(&name);
            self.memory.mark_dirty(&name);
            self.identities.leave(&name);
            self.zones.forget(&name);
            self.ports.set_claims(&name, &BTreeMap::new());
            self.compilations.push(Update::Node(name.clone(), None));
            effects.push(ClusterEffect::Stop(name));
        }
        let mut changed = Vec::new();
        for (name, spec) in nodes {
            self.identities.join(&name, spec.addresses());
            match self.members.get_mut(&name) {
                Some(member) if member.spec == spec => {}
                Some(member) => {
                    tracing::info!(node = %name, ovsdb = %spec.ovsdb, "node changed");
                    let is_handed_over = member.spec.charge != spec.charge;
                    // The latest report stays in use until the next one, which may come from
                    // another switch.
                    member.spec = spec;
                    if is_handed_over {
                        self.hand_over(&name);
                    }
                    changed.push(name);
                }
                None => {
                    tracing::info!(node = %name, ovsdb = %spec.ovsdb, "node joined");
                    if !spec.charge.is_ours() && !self.inheritance.contains(&name) {
                        self.compilations.push(Update::Kept(name.clone(), false));
                    }
                    self.members.insert(name.clone(), Member::new(spec.clone()));
                    self.start.unreported.insert(name.clone());
                    self.expect(&name, now);
                    effects.push(ClusterEffect::Start(name, spec));
                }
            }
        }
        self.restart_all(changed, now, effects);
    }

    /// Restarts the sessions with all nodes that this controller owns. Their flows stay compiled.
    pub(super) fn restart_own_sessions(&mut self, now: Instant, effects: &mut Vec<ClusterEffect>) {
        let own = self
            .members
            .iter()
            .filter(|(_, it)| it.spec.charge.is_ours());
        let own = own.map(|(name, _)| name.clone()).collect();
        self.restart_all(own, now, effects);
    }

    /// Restarts the sessions with these nodes. They are dialled in that order, which takes seconds
    /// for thousands. So the nodes on which a pod waits come first, and names decide the rest.
    fn restart_all(
        &mut self,
        mut names: Vec<NodeName>,
        now: Instant,
        effects: &mut Vec<ClusterEffect>,
    ) {
        names.sort_by_cached_key(|it| (!self.ports.has_waiting_claim(it), it.clone()));
        for name in names {
            self.restart_sessions(&name, now, effects);
            self.assume(&name);
        }
        self.update_trust(None, now, effects);
    }

    /// Has the flows of these nodes compiled ahead of their takeover. None is sent before it.
    pub(super) fn set_inheritance(&mut self, names: BTreeSet<NodeName>) {
        for name in names.symmetric_difference(&self.inheritance) {
            let member = self.members.get(name);
            if member.is_some_and(|it| !it.spec.charge.is_ours()) {
                (self.compilations).push(Update::Kept(name.clone(), names.contains(name)));
            }
        }
        self.inheritance = names;
    }

    /// Handles a change of the controller that owns a node.
    fn hand_over(&mut self, name: &NodeName) {
        let Some(member) = self.members.get(name) else {
            return;
        };
        let is_ours = member.spec.charge.is_ours();
        let is_compiled = is_ours || self.inheritance.contains(name);
        self.compilations
            .push(Update::Kept(name.clone(), is_compiled));
        if is_ours {
            // The progress of all nodes must be determined again, since it includes this node now.
            (self.goals.reached, self.goals.reaching, self.goals.next) = (None, None, None);
            self.goals.is_due = true;
            self.take_zones_of(name);
        }
    }

    /// Restarts the sessions with a node. They read all flows of its switch, and compare them with
    /// the compiled ones.
    fn restart_sessions(
        &mut self,
        name: &NodeName,
        now: Instant,
        effects: &mut Vec<ClusterEffect>,
    ) {
        let Some(member) = self.members.get_mut(name) else {
            return;
        };
        member.has_reported = false;
        member.is_trusted = false;
        member.released = false;
        member.bridge = None;
        member.acknowledged = 0;
        member.wanted = 0;
        let refused = std::mem::take(&mut member.refused);
        member.link = Link::Down;
        member.attempts = Attempts::default();
        member.answers = SmallMap::default();
        effects.push(ClusterEffect::Stop(name.clone()));
        effects.push(ClusterEffect::Start(name.clone(), member.spec.clone()));
        let its = self
            .bound
            .on_node(&self.ports.table, name)
            .chain(self.targets.on_node(&self.ports.table, name));
        self.stale.answers.extend(its.map(|(port, _)| port.clone()));
        self.accept_ports(name, &refused);
        self.expect(name, now);
    }

    /// Begins the wait for a node, at the start of its sessions.
    fn expect(&mut self, name: &NodeName, now: Instant) {
        if let Some(member) = self.members.get_mut(name) {
            let by = now + FIRST_REPORT_TIMEOUT;
            self.start.expected.set(&mut member.expected_by, Some(by));
        }
        self.localnets.lacking.insert(name.clone());
        self.note_progress(name);
    }

    /// Takes the claims of a report. [`Cluster::set_facts`] must follow, and decides whether they
    /// are used.
    pub(super) fn set_claims(&mut self, name: &NodeName, claims: ClaimChanges) {
        let Some(member) = self.members.get_mut(name) else {
            return;
        };
        let is_ours = member.spec.charge.is_ours();
        match (claims, &mut member.withheld) {
            (ClaimChanges::All(all), withheld) => {
                self.encryption.has_seen_pods |= all.values().any(|it| it.is_installed);
                *withheld = Some(all);
                if !is_ours {
                    let ports = self
                        .bound
                        .on_node(&self.ports.table, name)
                        .map(|(port, _)| port.clone());
                    self.stale.of_others.extend(ports);
                }
            }
            (ClaimChanges::Some(changes), Some(withheld)) => {
                for (row, claim) in changes {
                    withheld.remove(&row);
                    withheld.extend(claim.map(|claim| (row, claim)));
                }
            }
            (ClaimChanges::Some(changes), None) => {
                for (row, claim) in changes {
                    if let Some(Claim { iface_id, .. }) = claim.as_ref().filter(|_| !is_ours) {
                        let port = self.ports.port_of(iface_id);
                        let nested = self.nested.children(port);
                        self.stale.of_others.extend(nested.chain([port]).cloned());
                    }
                    self.ports.set_claim(name, row, claim);
                }
            }
        }
    }

    pub(super) fn set_facts(
        &mut self,
        name: &NodeName,
        facts: Arc<Facts>,
        now: Instant,
        effects: &mut Vec<ClusterEffect>,
    ) {
        let Some(member) = self.members.get_mut(name) else {
            return;
        };
        let identity = ReportedIdentity {
            system_id: facts.system_id.clone(),
            encap_ip: facts.encap_ip,
        };
        if member.facts.as_ref() != Some(&facts) {
            self.memory.mark_dirty(name);
        }
        if member.facts.replace(facts).is_none() {
            self.start.unreported.remove(name);
            self.unclaimed.mark_dirty(name);
        }
        member.has_reported = true;
        self.identities.report(name, identity);
        self.update_trust(Some(name), now, effects);
    }

    /// Uses or ignores the report of `reporter`, and of all nodes whose trust has changed by it.
    fn update_trust(
        &mut self,
        reporter: Option<&NodeName>,
        now: Instant,
        effects: &mut Vec<ClusterEffect>,
    ) {
        let are_all_evaluated = self.identities.needs_all();
        for (node, conflict) in self.identities.settle() {
            let member = self.members.get_mut(&node);
            if member.is_none_or(|member| member.lines.take(1, now)) {
                tracing::error!(%node, "{conflict}");
            }
        }
        let turned = |(name, member): &(&NodeName, &Member)| {
            member.has_reported && member.is_trusted != self.identities.believes(name)
        };
        let all = are_all_evaluated.then_some(&self.members);
        let turned = all.into_iter().flat_map(|all| all.iter()).filter(turned);
        let mut affected: BTreeSet<NodeName> = turned.map(|(name, _)| name.clone()).collect();
        affected.extend(reporter.cloned());
        for name in affected {
            if self.identities.believes(&name) {
                self.accept(&name, now, effects);
            } else {
                self.exclude(&name, effects);
            }
        }
    }

    /// Treats a node as absent, and writes nothing to it.
    fn exclude(&mut self, name: &NodeName, effects: &mut Vec<ClusterEffect>) {
        let Some(member) = self.members.get_mut(name) else {
            return;
        };
        self.mtus.underlays.set(&mut member.underlay, None);
        if std::mem::take(&mut member.is_trusted) {
            effects.push(ClusterEffect::Believe(name.clone(), false));
        }
        let used = self.ports.take_claims(name);
        member.withheld.get_or_insert(used);
        if member.compiled.take().is_some() {
            self.compilations.push(Update::Node(name.clone(), None));
        }
        self.set_plugs(name, &BTreeMap::new());
        self.set_system_id(name, None);
    }

    pub(super) fn set_system_id(&mut self, name: &NodeName, id: Option<Arc<str>>) {
        if let Some(member) = self.members.get_mut(name)
            && member.system_id != id
        {
            member.system_id.clone_from(&id);
            self.compilations.push(Update::SystemId(name.clone(), id));
        }
    }

    /// Uses what a node reports.
    fn accept(&mut self, name: &NodeName, now: Instant, effects: &mut Vec<ClusterEffect>) {
        let Some(member) = self.members.get_mut(name) else {
            return;
        };
        let Some(facts) = member.facts.clone() else {
            return;
        };
        if let Some(claims) = member.withheld.take() {
            self.ports.set_claims(name, &claims);
        }
        (self.mtus.underlays).set(&mut member.underlay, Some(Underlay::of(&facts)));
        let node = match (facts.encap_ip, facts.tunnel) {
            (Some(encap_ip), Some(tunnel_ofport)) => Some(Node {
                encap_ip,
                tunnel_ofport,
            }),
            // The tunnel port is being reopened. Other nodes keep their flows to this node
            // meanwhile.
            (Some(encap_ip), None) => member.compiled.as_ref().map(|before| Node {
                encap_ip,
                tunnel_ofport: before.tunnel_ofport,
            }),
            (None, _) => None,
        };
        let is_ours = member.spec.charge.is_ours();
        let bridge = facts.bridge_ready.then(|| facts.bridge.clone());
        if let Some(bridge) = &bridge
            && member.bridge.as_ref() != Some(bridge)
            && is_ours
        {
            effects.push(ClusterEffect::Dial(name.clone(), bridge.clone()));
        }
        member.bridge = bridge;
        // Not for the node of another controller, which writes to it.
        let is_first = !std::mem::replace(&mut member.is_trusted, true);
        if is_first && is_ours {
            effects.push(ClusterEffect::Believe(name.clone(), true));
        }
        // The compiler has dropped the node's flows, but its session still has them.
        let returns = member.released && member.compiled.is_none() && node.is_some();
        if member.compiled != node {
            member.compiled.clone_from(&node);
            self.compilations.push(Update::Node(name.clone(), node));
        }
        // The first report may contain no input for the compiler, but a compilation is needed to
        // release the node.
        self.compilations.is_due |= is_ours && !member.released && member.compiled.is_some();
        if is_first {
            self.note_progress(name);
        }
        self.set_plugs(name, &facts.plugs);
        self.withdraw_assumed_id(name, facts.system_id.as_ref());
        self.set_system_id(name, facts.system_id.clone());
        if returns {
            self.restart_sessions(name, now, effects);
        }
    }
}

impl Member {
    /// Returns whether the node may still report or connect for the first time.
    pub(super) fn is_expected(&self, now: Instant) -> bool {
        self.is_pending() || self.expected_by.is_some_and(|by| now < by)
    }

    fn new(spec: NodeSpec) -> Member {
        Member {
            spec,
            facts: None,
            withheld: None,
            has_reported: false,
            is_trusted: false,
            underlay: None,
            offer: None,
            bridge: None,
            compiled: None,
            system_id: None,
            plugs: BTreeMap::new(),
            uplinks: None,
            link: Link::Down,
            attempts: Attempts::default(),
            expected_by: None,
            released: false,
            wanted: 0,
            acknowledged: 0,
            refused: BTreeSet::new(),
            answers: SmallMap::default(),
            lines: Allowance::of_log_lines(),
            binding_lines: Allowance::new(BINDING_LINES, Duration::from_secs(60)),
        }
    }
}

/// Number of log lines about bindings of a node in a minute. More than the pods that start there,
/// unless its claims keep changing.
const BINDING_LINES: usize = 1_000;
/// Minimum wait for a node's first report after it was added.
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(10);
