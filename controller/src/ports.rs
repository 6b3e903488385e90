//! Assigns logical switch ports to interfaces of nodes: compares the nodes' claims with the terms
//! of the northbound database.
//!
//! ```text
//! Interface rows of each node ──claims──▶ ┌───────┐
//!                                         │ Ports │──▶ bindings (one per logical port, or none)
//! Logical_Switch_Port rows ──terms──────▶ └───────┘──▶ refusals (each returned once)
//! ```
//!
//! A *claim* is an interface that names a port, and the *holder* is the interface that gets it. The
//! *terms* of a port limit its holder to a node, or to one *incarnation*, such as a pod's UID.
//!
//! Invariants:
//! - A node can claim ports only for its own interfaces.
//! - A logical port has at most one holder, which keeps it as long as its claim is valid. Later
//!   claims are refused, with one exception: an interface that already had the port's flows when
//!   this controller first read it takes the port from one that had none.
//! - `options:requested-chassis` limits a port to one node, and `options:iface-id-ver` to one
//!   incarnation.
//! - If a port requests two nodes, the holder is on the first, and the second has the *target* of a
//!   live migration. If the first has no interface for the port, the holder is on the second.
//! - Work is proportional to the number of changed claims and terms.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::{Binding, NodeName, Ofport};
use weft_schema::internal::Slot;
use weft_schema::internal::live_migration::requested_nodes;

use crate::maps::SetOrRemove as _;
use crate::visits::CountedRows;

use aliases::Aliases;
use table::{State, Table};

mod aliases;
mod table;

/// An interface of a node that claims a logical switch port (`external_ids:iface-id`) and has an
/// OpenFlow port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Name of the logical switch port, from `external_ids:iface-id`.
    pub iface_id: Arc<str>,
    /// Incarnation from `external_ids:iface-id-ver`: a pod's UID.
    pub version: Option<Arc<str>>,
    /// Name of the interface on the node, for messages.
    pub interface: Arc<str>,
    /// OpenFlow port of the interface.
    pub ofport: Ofport,
    /// The assigned MTU, in bytes, if the interface accepts longer packets. Flows then enforce it.
    pub enforced_mtu: Option<u16>,
    /// True if the port's flows were installed when this controller first read the interface
    /// (`external_ids:ovn-installed`). On a node that another controller keeps: true if they are
    /// installed now.
    pub is_installed: bool,
}

/// The claims in a node's report, by the row of their interface.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ClaimChanges {
    /// All claims of the node.
    All(BTreeMap<Uuid, Claim>),
    /// The claims that differ from the last report. `None`: the interface has none now.
    Some(Vec<(Uuid, Option<Claim>)>),
}

impl Default for ClaimChanges {
    fn default() -> ClaimChanges {
        ClaimChanges::Some(Vec::new())
    }
}

/// Conditions of the northbound database for the holder of a port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// The only node that may have the port, from `options:requested-chassis`. During a live
    /// migration, two nodes with a comma between them.
    pub requested_chassis: Option<Arc<str>>,
    /// The only incarnation that may have it, from `options:iface-id-ver`.
    pub version: Option<Arc<str>>,
}

/// The holder of a logical switch port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bound {
    /// The node.
    pub node: NodeName,
    /// Row of the interface in the node's database.
    pub row: Uuid,
    /// Name of the interface.
    pub interface: Arc<str>,
    /// OpenFlow port of the interface.
    pub ofport: Ofport,
    /// See [`Claim::enforced_mtu`].
    pub enforced_mtu: Option<u16>,
}

impl Bound {
    /// Returns the part that the compiler needs.
    pub(crate) fn binding(&self) -> Binding {
        Binding {
            node: self.node.clone(),
            ofport: self.ofport,
            enforced_mtu: self.enforced_mtu,
        }
    }
}

/// A refused claim. Its text is logged as a warning.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    /// The logical switch port.
    pub port: Arc<str>,
    /// Node of the claim.
    pub node: NodeName,
    /// Interface of the claim.
    pub interface: Arc<str>,
    /// Why it was refused.
    pub reason: Reason,
}

/// Why a claim is refused.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// `options:requested-chassis` names another node.
    RequestedElsewhere(Arc<str>),
    /// `options:iface-id-ver` names another incarnation.
    OtherVersion {
        /// Incarnation in the northbound database.
        wanted: Arc<str>,
        /// Incarnation of the interface.
        found: Option<Arc<str>>,
    },
    /// Another interface has the port.
    HeldBy {
        /// The holder.
        node: NodeName,
        /// The holder's interface.
        interface: Arc<str>,
    },
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "interface {} of node {} claims port {}, which ",
            self.interface, self.node, self.port
        )?;
        match &self.reason {
            Reason::RequestedElsewhere(node) => {
                write!(f, "options:requested-chassis reserves for node {node}")
            }
            Reason::OtherVersion { wanted, found } => {
                let found = found.as_deref().unwrap_or("no external_ids:iface-id-ver");
                write!(
                    f,
                    "options:iface-id-ver reserves for {wanted}; the interface has {found}"
                )
            }
            Reason::HeldBy { node, interface } => {
                write!(
                    f,
                    "interface {interface} of node {node} holds; delete one of the two"
                )
            }
        }
    }
}

/// All claims and terms. [`Ports::settle`] evaluates the changes of [`Ports::set_claims`] and
/// [`Ports::set_terms`].
#[derive(Debug, Default)]
pub struct Ports {
    /// Every name that has terms or claims, or is bound.
    pub(crate) table: PortTable,
    /// The port that each interface of a node claims.
    nodes: HashMap<NodeName, CountedRows<Slot>>,
    aliases: Aliases,
    targets: HashMap<Arc<str>, Arc<Bound>>,
    /// The changes of `targets` since [`Ports::take_targets`].
    changed_targets: BTreeMap<Arc<str>, Option<Arc<Bound>>>,
    refused: BTreeMap<Arc<str>, BTreeSet<Refusal>>,
    changed: BTreeSet<Arc<str>>,
}

/// The names of ports, each with its number and state.
pub(crate) type PortTable = Table<Entry>;

/// Ports that only one node may have, each with its requested incarnation.
pub(crate) type Requested = Vec<(Arc<str>, Option<Arc<str>>)>;

/// The state of one name. It stays until [`Ports::settle`] finds it without terms and claims.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    terms: Option<Terms>,
    /// The claims with this `iface-id`, sorted by node and row. Nearly all ports have one.
    rivals: Box<[Rival]>,
    /// As of the last [`Ports::settle`].
    holder: Option<Arc<Bound>>,
}

/// A [`Claim`], with the node and the row of its interface.
#[derive(Debug)]
pub(crate) struct Rival {
    /// Shared with the port's holder, if this claim gets the port.
    pub(crate) bound: Arc<Bound>,
    pub(crate) iface_id: Arc<str>,
    version: Option<Arc<str>>,
    pub(crate) is_installed: bool,
}

/// Ports with another holder, or another OpenFlow port. `None`: the port has no holder now.
pub(crate) type Bindings = Vec<(Arc<str>, Option<Arc<Bound>>)>;

/// Decisions of [`Ports::settle`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Decisions {
    /// Ports with another holder, or another OpenFlow port. `None`: the port has no holder now.
    pub bindings: Vec<(Arc<str>, Option<Bound>)>,
    /// New refusals.
    pub refusals: Vec<Refusal>,
}

impl Ports {
    /// Replaces all claims of a node. An empty map removes the node.
    pub fn set_claims(&mut self, node: &NodeName, claims: &BTreeMap<Uuid, Claim>) {
        for row in self.rows_of(node) {
            if !claims.contains_key(&row) {
                self.set_claim(node, row, None);
            }
        }
        for (row, claim) in claims {
            if self.claim(node, row).map(Rival::claim).as_ref() != Some(claim) {
                self.set_claim(node, *row, Some(claim.clone()));
            }
        }
    }

    /// Removes and returns all claims of a node.
    pub(crate) fn take_claims(&mut self, node: &NodeName) -> BTreeMap<Uuid, Claim> {
        let rows = self.rows_of(node).into_iter();
        let taken = rows.filter_map(|row| Some((row, self.set_claim(node, row, None)?)));
        taken.collect()
    }

    /// Sets or removes the claim of one interface. Returns the one before.
    pub(crate) fn set_claim(
        &mut self,
        node: &NodeName,
        row: Uuid,
        claim: Option<Claim>,
    ) -> Option<Claim> {
        let slot = claim.as_ref().map(|it| self.table.add(&it.iface_id));
        let ports = self.nodes.entry(node.clone()).or_default();
        let before = ports.set(row, slot).and_then(|before| {
            self.changed.extend(self.table.name(before).cloned());
            self.table.at_mut(before)?.remove(node, &row)
        });
        if let Some((slot, claim)) = slot.zip(claim)
            && let Some(iface_id) = self.table.name(slot).cloned()
            && let Some(entry) = self.table.at_mut(slot)
        {
            self.changed.insert(Arc::clone(&iface_id));
            entry.insert(node, row, Claim { iface_id, ..claim });
        } else if ports.is_empty() {
            self.nodes.remove(node);
        }
        before.as_ref().map(Rival::claim)
    }

    /// Returns the claim of an interface.
    pub(crate) fn claim(&self, node: &NodeName, row: &Uuid) -> Option<&Rival> {
        let entry = self.table.at(*self.nodes.get(node)?.get(row)?)?;
        entry.rivals.get(entry.place_of(node, row).ok()?)
    }

    /// Returns whether a claim of a node is not marked as installed.
    pub(crate) fn has_waiting_claim(&self, node: &NodeName) -> bool {
        let is_waiting = |row: &Uuid| self.claim(node, row).is_some_and(|it| !it.is_installed);
        self.rows_of(node).iter().any(is_waiting)
    }

    /// Returns the claims with this `iface-id`, sorted by node and row.
    fn rivals(&self, iface_id: &str) -> &[Rival] {
        self.table.get(iface_id).map_or(&[], |it| &it.rivals)
    }

    fn rows_of(&self, node: &NodeName) -> Vec<Uuid> {
        let rows = self.nodes.get(node).into_iter().flat_map(CountedRows::keys);
        rows.copied().collect()
    }

    /// Adds or changes a logical switch port that interfaces may claim. `None` removes it.
    pub fn set_terms(&mut self, port: &Arc<str>, terms: Option<Terms>) {
        if self.terms(port) != terms.as_ref() {
            let slot = self.table.add(port);
            if let Some(entry) = self.table.at_mut(slot) {
                entry.terms = terms;
            }
            self.changed.insert(port.clone());
        }
    }

    /// Sets the further values of `iface-id` that claim a port.
    pub(crate) fn set_aliases(&mut self, port: &Arc<str>, aliases: Vec<Arc<str>>) {
        let changed = self.aliases.set(port, aliases);
        self.changed.extend(changed.first().map(|_| port.clone()));
        self.changed.extend(changed);
    }

    /// Returns the port that an `iface-id` claims. The name of a port takes precedence over an
    /// alias.
    pub(crate) fn port_of<'a>(&'a self, iface_id: &'a Arc<str>) -> &'a Arc<str> {
        let aliased = self.aliases.ports_with(iface_id).next();
        let aliased = aliased.filter(|_| self.terms(iface_id).is_none());
        aliased.unwrap_or(iface_id)
    }

    /// Evaluates everything that has changed since the last call. Returns the changed holders, and
    /// the new refusals.
    pub(crate) fn decide_changed(&mut self) -> (Bindings, Vec<Refusal>) {
        let (mut bindings, mut new_refusals) = (Vec::new(), Vec::new());
        let mut changed = std::mem::take(&mut self.changed);
        let aliased = changed.iter().flat_map(|it| self.aliases.ports_with(it));
        changed.extend(Vec::from_iter(aliased.cloned()));
        for port in changed {
            let mut refusals = BTreeSet::new();
            let (holder, target) = self.decide(&port, &mut refusals);
            if self.targets.get(&port) != target.as_ref() {
                self.targets.set_or_remove(port.clone(), target.clone());
                self.changed_targets.insert(port.clone(), target);
            }
            if let Some(slot) = self.table.find(&port)
                && let Some(entry) = self.table.at_mut(slot)
            {
                if entry.holder != holder {
                    entry.holder.clone_from(&holder);
                    bindings.push((port.clone(), holder));
                }
                self.table.remove_if_unused(slot);
            }
            let known = self.refused.remove(&port).unwrap_or_default();
            new_refusals.extend(refusals.difference(&known).cloned());
            if !refusals.is_empty() {
                self.refused.insert(port, refusals);
            }
        }
        (bindings, new_refusals)
    }

    /// Returns the ports with a changed target since the last call. `None`: it has none now.
    pub(crate) fn take_targets(&mut self) -> BTreeMap<Arc<str>, Option<Arc<Bound>>> {
        std::mem::take(&mut self.changed_targets)
    }

    /// Returns the terms of a port. `None` if no interface may claim it.
    pub(crate) fn terms(&self, port: &str) -> Option<&Terms> {
        self.table.get(port)?.terms.as_ref()
    }

    /// Returns the only node that may have a port, if the database names exactly one.
    #[must_use]
    pub fn requested(&self, port: &str) -> Option<&Arc<str>> {
        let requested = self.terms(port)?.requested_chassis.as_ref();
        requested.filter(|nodes| !nodes.contains(','))
    }

    /// Returns the ports that request this node, each with its requested incarnation.
    #[must_use]
    pub fn requested_by(&self, node: &NodeName) -> Vec<(Arc<str>, Option<Arc<str>>)> {
        let mut found = self.requested_by_each(&BTreeSet::from([node.clone()]));
        found.pop().map(|(_, ports)| ports).unwrap_or_default()
    }

    /// Like [`Ports::requested_by`] for each of these nodes, but reads all terms only once.
    pub(crate) fn requested_by_each(
        &self,
        nodes: &BTreeSet<NodeName>,
    ) -> Vec<(NodeName, Requested)> {
        let mut found = BTreeMap::from_iter(nodes.iter().map(|it| (it.as_str(), Vec::new())));
        for (port, entry) in self.table.iter() {
            let Some(terms) = &entry.terms else { continue };
            for node in terms.nodes() {
                if let Some(ports) = found.get_mut(node) {
                    ports.push((port.clone(), terms.version.clone()));
                }
            }
        }
        found.values_mut().for_each(|ports| ports.sort_unstable());
        let found = found.into_iter();
        found.map(|(node, ports)| (node.into(), ports)).collect()
    }

    /// Returns the holder of a port after the last [`Ports::settle`].
    #[must_use]
    pub fn holder(&self, port: &str) -> Option<&Bound> {
        self.shared_holder(port).map(Arc::as_ref)
    }

    /// Like [`Ports::holder`], for callers that keep it.
    pub(crate) fn shared_holder(&self, port: &str) -> Option<&Arc<Bound>> {
        self.table.get(port)?.holder.as_ref()
    }

    /// Returns all holders after the last [`Ports::settle`].
    pub fn bindings(&self) -> impl Iterator<Item = (&Arc<str>, &Bound)> {
        let entries = self.table.iter();
        let holders = entries.filter_map(|(port, it)| Some((port, it.holder.as_deref()?)));
        BTreeMap::from_iter(holders).into_iter()
    }

    /// Returns the ports that the next [`Ports::settle`] evaluates.
    pub(crate) fn changed(&self) -> impl Iterator<Item = &Arc<str>> {
        self.changed.iter()
    }

    /// Returns all interfaces that claim a port, sorted by node and row.
    pub(crate) fn claimants(&self, port: &Arc<str>) -> impl Iterator<Item = Bound> {
        self.rivals(port).iter().map(|it| Bound::clone(&it.bound))
    }

    /// Returns the refused claims of a port.
    pub(crate) fn refusals(&self, port: &str) -> impl Iterator<Item = &Refusal> {
        self.refused.get(port).into_iter().flatten()
    }

    /// Returns the interfaces whose claims of a port are refused.
    pub(crate) fn losers(&self, port: &Arc<str>) -> impl Iterator<Item = &Rival> {
        self.refusals(port).filter_map(|refusal| {
            let ids = [&refusal.port]
                .into_iter()
                .chain(self.aliases.of(&refusal.port));
            ids.flat_map(|it| self.rivals(it))
                .find(|it| it.bound.node == refusal.node && it.bound.interface == refusal.interface)
        })
    }

    /// Returns the refused claims of all ports.
    pub(crate) fn all_refusals(&self) -> impl Iterator<Item = &Refusal> {
        self.refused.values().flatten()
    }

    /// Returns the holder and the target of a port, and adds its other claims to `refusals`.
    fn decide(
        &self,
        port: &Arc<str>,
        refusals: &mut BTreeSet<Refusal>,
    ) -> (Option<Arc<Bound>>, Option<Arc<Bound>>) {
        // A claim of an unknown port is ignored: the interface may exist before the port's row.
        let Some(
            entry @ Entry {
                terms: Some(terms), ..
            },
        ) = self.table.get(port)
        else {
            return (None, None);
        };
        let aliases = self.aliases.of(port).iter();
        let aliases = aliases.filter(|it| *it != port && self.port_of(it) == port);
        let rivals = entry
            .rivals
            .iter()
            .chain(aliases.flat_map(|it| self.rivals(it)));
        let mut refuse = |Rival { bound, .. }: &Rival, reason| {
            refusals.insert(Refusal {
                port: port.clone(),
                node: bound.node.clone(),
                interface: bound.interface.clone(),
                reason,
            });
        };
        let (mut on_first, mut on_second) = (Vec::new(), Vec::new());
        for rival in rivals {
            match terms.objection(rival) {
                Some(reason) => refuse(rival, reason),
                None if terms.has_target(&rival.bound.node) => on_second.push(rival),
                None => on_first.push(rival),
            }
        }
        let current = [entry.holder.as_ref(), self.targets.get(port)];
        let [first, second] = [on_first, on_second].map(|good| {
            let bound = &choose(&good, current)?.bound;
            for rival in good.into_iter().filter(|it| !it.is_at(bound)) {
                let (node, interface) = (bound.node.clone(), bound.interface.clone());
                refuse(rival, Reason::HeldBy { node, interface });
            }
            Some(Arc::clone(bound))
        });
        match first {
            Some(_) => (first, second),
            None => (second, None),
        }
    }
}

/// Chooses one of the valid claims that compete for a port. `current` has its holder and target.
fn choose<'a>(good: &[&'a Rival], current: [Option<&Arc<Bound>>; 2]) -> Option<&'a Rival> {
    // After a restart the interface that held the port keeps it, in whatever order nodes report.
    let had = good.iter().find(|it| it.is_installed);
    let holds = good.iter().find(|rival| {
        let mut current = current.iter().flatten();
        current.any(|it| rival.is_at(it)) && (rival.is_installed || had.is_none())
    });
    holds.or(had).or(good.first()).copied()
}

impl State for Entry {
    fn is_unused(&self) -> bool {
        self.terms.is_none() && self.rivals.is_empty() && self.holder.is_none()
    }
}

impl Entry {
    /// Adds the claim of an interface that has none here.
    fn insert(&mut self, node: &NodeName, row: Uuid, claim: Claim) {
        let bound = Bound {
            node: node.clone(),
            row,
            interface: claim.interface,
            ofport: claim.ofport,
            enforced_mtu: claim.enforced_mtu,
        };
        // The holder stays if only `is_installed` changes, as for each pod of another controller.
        let same = self.holder.clone().filter(|it| **it == bound);
        let rival = Rival {
            bound: same.unwrap_or_else(|| Arc::new(bound)),
            iface_id: claim.iface_id,
            version: claim.version,
            is_installed: claim.is_installed,
        };
        let (Ok(at) | Err(at)) = self.place_of(node, &row);
        let mut rivals = std::mem::take(&mut self.rivals).into_vec();
        rivals.reserve_exact(1);
        rivals.insert(at, rival);
        self.rivals = rivals.into();
    }

    fn remove(&mut self, node: &NodeName, row: &Uuid) -> Option<Rival> {
        let at = self.place_of(node, row).ok()?;
        let mut rivals = std::mem::take(&mut self.rivals).into_vec();
        let removed = rivals.remove(at);
        self.rivals = rivals.into();
        Some(removed)
    }

    /// Returns the index of an interface's claim, or else where it belongs.
    fn place_of(&self, node: &NodeName, row: &Uuid) -> Result<usize, usize> {
        (self.rivals).binary_search_by(|it| (&it.bound.node, &it.bound.row).cmp(&(node, row)))
    }
}

impl Rival {
    fn claim(&self) -> Claim {
        Claim {
            iface_id: Arc::clone(&self.iface_id),
            version: self.version.clone(),
            interface: Arc::clone(&self.bound.interface),
            ofport: self.bound.ofport,
            enforced_mtu: self.bound.enforced_mtu,
            is_installed: self.is_installed,
        }
    }

    /// Returns whether this is the claim of that interface.
    fn is_at(&self, other: &Bound) -> bool {
        self.bound.node == other.node && self.bound.row == other.row
    }
}

impl Terms {
    /// Returns the nodes that may have the port. If there are none, all may.
    fn nodes(&self) -> impl Iterator<Item = &str> {
        let requested = self.requested_chassis.as_deref().map(requested_nodes);
        let nodes = requested.map(|(first, target)| [first].into_iter().chain(target));
        nodes.into_iter().flatten()
    }

    /// Returns whether the port migrates to this node.
    pub(crate) fn has_target(&self, node: &NodeName) -> bool {
        self.nodes().nth(1) == Some(node.as_str())
    }

    fn objection(&self, claim: &Rival) -> Option<Reason> {
        if let Some(wanted) = &self.requested_chassis
            && self.nodes().all(|it| it != claim.bound.node.as_str())
        {
            return Some(Reason::RequestedElsewhere(wanted.clone()));
        }
        if let Some(wanted) = &self.version
            && claim.version.as_ref() != Some(wanted)
        {
            return Some(Reason::OtherVersion {
                wanted: wanted.clone(),
                found: claim.version.clone(),
            });
        }
        None
    }
}

#[cfg(test)]
mod tests;
