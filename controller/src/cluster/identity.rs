//! Identities of nodes: a node is not trusted if it reports the `system-id` or the tunnel address
//! of another node.
//!
//! ```text
//! nodes file ──join, leave──────▶ ┌────────────┐
//!                                 │ Identities │──▶ trusted nodes, and conflicts
//! Open_vSwitch rows ──report────▶ └────────────┘
//! ```
//!
//! The name in the nodes file identifies a node. A `system-id` can only contradict it: if it is the
//! name or the `system-id` of another node, two entries of the file point to one switch, or the
//! node is compromised. Nodes identify each other by tunnel address, so that must be unique too. An
//! address that the file has for a node belongs to this node, even if another one reports it first.
//!
//! Invariants: if two nodes report the same, the first one stays trusted. A conflict ends when its
//! cause does.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use weft_compiler::NodeName;

/// What a node's Open vSwitch reports about its identity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportedIdentity {
    /// Value of `external_ids:system-id`.
    pub system_id: Option<Arc<str>>,
    /// Its tunnel address.
    pub encap_ip: Option<IpAddr>,
}

/// Renamed.
#[deprecated(note = "renamed to ReportedIdentity")]
pub type Said = ReportedIdentity;

/// Why a node's report is not used. Its text is logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Conflict {
    /// Its `system-id` is the name, or the `system-id`, of another node.
    Id {
        /// The reported value.
        system_id: Arc<str>,
        /// The other node.
        of: NodeName,
    },
    /// Its tunnel address belongs to another node.
    Address {
        /// The reported address.
        encap_ip: IpAddr,
        /// The other node.
        of: NodeName,
    },
}

/// Renamed.
#[deprecated(note = "renamed to Conflict")]
pub type Doubt = Conflict;

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Conflict::Id { system_id, of } => write!(
                f,
                "its Open vSwitch has external_ids:system-id={system_id}, which is node {of}; \
                 do both entries of the nodes file point to one switch? This node is not configured until the conflict is resolved"
            ),
            Conflict::Address { encap_ip, of } => write!(
                f,
                "its tunnel address {encap_ip} is that of node {of}; change one of them (encapIp in the nodes file, or \
                 external_ids:ovn-encap-ip). This node is not configured until the conflict is resolved"
            ),
        }
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Identities {
    /// Addresses in the nodes file, by node.
    members: BTreeMap<NodeName, BTreeSet<IpAddr>>,
    reported: BTreeMap<NodeName, ReportedIdentity>,
    /// Result for each node that has reported. `None`: trusted.
    standing: BTreeMap<NodeName, Option<Conflict>>,
    /// The owners of IDs and addresses, as of the last evaluation.
    ids: BTreeMap<Arc<str>, NodeName>,
    addresses: BTreeMap<IpAddr, NodeName>,
    /// Nodes with a first report that is not evaluated yet.
    newcomers: BTreeSet<NodeName>,
    /// True if all reports have to be evaluated again.
    changed: bool,
}

impl Identities {
    /// Adds a node of the nodes file, with its addresses there.
    pub fn join(&mut self, node: &NodeName, addresses: BTreeSet<IpAddr>) {
        let before = self.members.insert(node.clone(), addresses);
        self.changed |= before.as_ref() != self.members.get(node);
    }

    /// Removes a node that is no longer in the nodes file.
    pub fn leave(&mut self, node: &NodeName) {
        self.changed |= self.members.remove(node).is_some();
        self.changed |= self.reported.remove(node).is_some();
        self.standing.remove(node);
    }

    /// Stores what a node reports now.
    pub fn report(&mut self, node: &NodeName, identity: ReportedIdentity) {
        if self.reported.get(node) != Some(&identity) {
            self.changed |= self.reported.insert(node.clone(), identity).is_some();
            // The node loses its precedence, because another node may already have the new
            // identity.
            self.standing.remove(node);
            self.newcomers.insert(node.clone());
        }
    }

    /// Returns an address that the nodes file has for this node and for no other.
    #[must_use]
    pub fn address_of(&self, node: &NodeName) -> Option<IpAddr> {
        let is_own = |address: &&IpAddr| {
            let mut others = self.members.iter().filter(|(name, _)| *name != node);
            !others.any(|(_, addresses)| addresses.contains(*address))
        };
        self.members.get(node)?.iter().find(is_own).copied()
    }

    /// Returns whether a node is trusted.
    #[must_use]
    pub fn believes(&self, node: &NodeName) -> bool {
        matches!(self.standing.get(node), Some(None))
    }

    /// Returns why a node that has reported is not trusted.
    pub(super) fn conflict(&self, node: &NodeName) -> Option<&Conflict> {
        self.standing.get(node)?.as_ref()
    }

    /// Returns whether [`Identities::settle`] may change the trust in a node that has not just
    /// reported.
    pub(super) fn needs_all(&self) -> bool {
        self.changed
    }

    /// Evaluates all reports. Returns the new conflicts.
    pub fn settle(&mut self) -> Vec<(NodeName, Conflict)> {
        let mut nodes = Vec::from_iter(std::mem::take(&mut self.newcomers));
        let mut before = BTreeMap::new();
        // A first report takes nothing from a node that is trusted, so it is evaluated alone.
        if std::mem::take(&mut self.changed) {
            before = std::mem::take(&mut self.standing);
            self.reserve();
            nodes = self.reported.keys().cloned().collect();
            nodes.sort_by_key(|node| !matches!(before.get(node), Some(None)));
        }
        let mut conflicts = BTreeMap::new();
        for node in nodes {
            let conflict = self.evaluate(&node);
            if before.get(&node) != Some(&conflict) {
                conflicts.extend(conflict.clone().map(|it| (node.clone(), it)));
            }
            self.standing.insert(node, conflict);
        }
        conflicts.into_iter().collect()
    }

    /// Gives each node its name and its addresses in the nodes file, and nothing else.
    fn reserve(&mut self) {
        self.ids.clear();
        self.addresses.clear();
        let mut shared = BTreeSet::new();
        for (name, own) in &self.members {
            self.ids.insert(name.shared(), name.clone());
            for address in own {
                if self.addresses.insert(*address, name.clone()).is_some() {
                    shared.insert(*address);
                }
            }
        }
        // The controller may reach several nodes by one address, which then belongs to none of
        // them.
        self.addresses
            .retain(|address, _| !shared.contains(address));
    }

    /// Gives a node the identity that it reports, unless a part of it belongs to another node.
    fn evaluate(&mut self, node: &NodeName) -> Option<Conflict> {
        let ReportedIdentity {
            system_id,
            encap_ip,
        } = self.reported.get(node)?.clone();
        let of_other = |holder: Option<&NodeName>| holder.filter(|of| *of != node).cloned();
        if let Some(system_id) = system_id.clone()
            && let Some(of) = of_other(self.ids.get(&system_id))
        {
            return Some(Conflict::Id { system_id, of });
        }
        if let Some(encap_ip) = encap_ip
            && let Some(of) = of_other(self.addresses.get(&encap_ip))
        {
            return Some(Conflict::Address { encap_ip, of });
        }
        self.ids.extend(system_id.map(|id| (id, node.clone())));
        self.addresses.extend(encap_ip.map(|ip| (ip, node.clone())));
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(system_id: &str, encap_ip: &str) -> ReportedIdentity {
        ReportedIdentity {
            system_id: (!system_id.is_empty()).then(|| system_id.into()),
            encap_ip: encap_ip.parse().ok(),
        }
    }

    type Step<'a> = (&'a str, Option<(&'a str, &'a str)>, &'a [&'a str]);

    /// Each step is a node with its report (`None`: it leaves), and the nodes that are trusted
    /// afterwards.
    fn check(steps: &[Step<'_>]) {
        let mut identities = Identities::default();
        for name in ["n1", "n2", "n3"] {
            identities.join(&NodeName::from(name), BTreeSet::new());
        }
        for (node, says, trusted) in steps {
            let name = NodeName::from(*node);
            match says {
                Some((id, ip)) => identities.report(&name, said(id, ip)),
                None => identities.leave(&name),
            }
            identities.settle();
            let seen: Vec<&str> = ["n1", "n2", "n3"]
                .into_iter()
                .filter(|name| identities.believes(&NodeName::from(*name)))
                .collect();
            assert_eq!(&seen, trusted, "after {node} said {says:?}");
        }
    }

    #[test]
    fn a_node_with_the_name_or_address_of_another_is_not_trusted_until_the_conflict_ends() {
        // The node's own name, another unique ID, and none at all are valid.
        check(&[
            ("n1", Some(("n1", "192.0.2.1")), &["n1"]),
            ("n2", Some(("0f3c", "192.0.2.2")), &["n1", "n2"]),
            ("n3", Some(("", "192.0.2.3")), &["n1", "n2", "n3"]),
        ]);
        // The name of a node that has not reported yet.
        check(&[
            ("n2", Some(("n1", "192.0.2.2")), &[]),
            ("n2", Some(("n2", "192.0.2.2")), &["n2"]),
        ]);
        // The first node stays trusted, in whatever order the names are.
        check(&[
            ("n3", Some(("id", "192.0.2.3")), &["n3"]),
            ("n1", Some(("id", "192.0.2.1")), &["n3"]),
            ("n2", Some(("n2", "192.0.2.3")), &["n3"]),
            ("n3", Some(("n3", "192.0.2.9")), &["n1", "n2", "n3"]),
        ]);
        check(&[
            ("n2", Some(("n2", "192.0.2.2")), &["n2"]),
            ("n1", Some(("n1", "192.0.2.2")), &["n2"]),
            ("n2", None, &["n1"]),
        ]);
    }

    #[test]
    fn an_address_in_the_nodes_file_belongs_to_its_node_in_any_order_of_reports() {
        let mut identities = Identities::default();
        let [n1, n2, n3] = ["n1", "n2", "n3"].map(NodeName::from);
        let [own, proxy] = ["192.0.2.1", "192.0.2.9"].map(|text| text.parse::<IpAddr>().unwrap());
        identities.join(&n1, [own, proxy].into());
        identities.join(&n2, [proxy].into());
        identities.join(&n3, BTreeSet::new());
        identities.report(&n2, said("n2", "192.0.2.1"));
        identities.report(&n3, said("n3", "192.0.2.9"));
        identities.settle();
        assert!(!identities.believes(&n2));
        assert!(
            identities.believes(&n3),
            "two nodes have this address in the file"
        );
        identities.report(&n1, said("n1", "192.0.2.1"));
        identities.settle();
        assert!(identities.believes(&n1));
    }

    #[test]
    fn a_conflict_is_returned_once_and_again_when_it_changes() {
        let mut identities = Identities::default();
        let (n1, n2) = (NodeName::from("n1"), NodeName::from("n2"));
        identities.join(&n1, BTreeSet::new());
        identities.join(&n2, BTreeSet::new());
        identities.report(&n1, said("n1", "192.0.2.1"));
        identities.report(&n2, said("n1", "192.0.2.2"));
        let told = identities.settle();
        assert_eq!(told.len(), 1);
        assert!(told[0].1.to_string().contains("system-id=n1"), "{told:?}");
        identities.report(&n1, said("n1", "192.0.2.7"));
        assert_eq!(identities.settle(), [], "still the same");
        identities.report(&n2, said("n2", "192.0.2.7"));
        let told = identities.settle();
        assert!(told[0].1.to_string().contains("192.0.2.7"), "{told:?}");
    }
}
