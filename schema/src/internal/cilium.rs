//! The rows of Cilium's policies: the [`Class`] of a peer, and the keys that these ACLs have.
//!
//! ```text
//!   ACL                  outport == @db && reg0[25] && tcp.dst == 443         from the world
//!                        weft-rule=specs[1].ingress[0]
//!   the hosts' router    weft-pod-networks="10.128.0.0/14 fd00::/64"
//!   each host's port     weft-node-addresses="192.0.2.1 2001:db8::1"
//! ```
//!
//! Switches find the class from the two options. Without it, each rule about the world would have
//! to exclude the address of every node.

use uuid::Uuid;

use super::AclRow;
use crate::{keys, tier};

/// The place of a connection's other end. Each address has exactly one class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// In a network of pods.
    Pod = 22,
    /// The node of the pod that the ACL applies to.
    Host,
    /// Another node.
    Node,
    /// Anything else.
    World,
}

impl Class {
    /// Returns the bit of `reg0` that is set for this class. Only ACLs with [`RULE`] may compare
    /// it, and only in [`tier::NAMESPACED`].
    #[must_use]
    pub const fn bit(self) -> u8 {
        self as u8
    }
}

/// Returns the rule of an ACL, such as `specs[1].egressDeny[0]`. The ACL that isolates has only a
/// direction. `None` unless the ACL belongs to one of Cilium's kinds.
#[must_use]
pub fn rule_of(acl: &AclRow) -> Option<&str> {
    acl.external_ids.get(RULE)
}

/// Returns whether an ACL isolates the pods of a policy of any kind: it drops what no rule allows.
#[must_use]
pub fn isolates(acl: &AclRow) -> bool {
    let tier = rule_of(acl).map_or(tier::NAMESPACED, |_| tier::BASELINE);
    acl.action == "drop"
        && acl.tier == i64::from(tier)
        && acl.external_ids.contains_key(keys::POLICY)
}

/// Returns the number that stands for a value of [`QUERIES`]. It is never 0.
#[must_use]
pub fn ticket(patterns: &str) -> u32 {
    let hash = Uuid::new_v5(&Uuid::NAMESPACE_DNS, patterns.as_bytes());
    hash.as_fields().0 | 1 << 31
}

/// Key of `ACL.external_ids`: see [`rule_of`].
pub const RULE: &str = "weft-rule";
/// Key of `ACL.external_ids`: the [patterns](super::domain_name::Pattern) of a rule that filters
/// DNS queries, separated by spaces. One ACL of the rule allows if the controller has put the
/// rule's [`ticket`] into `reg9`. Another one marks the queries. Its action is `drop`, so a reader
/// that does not know the key fails closed.
pub const QUERIES: &str = "weft-dns-queries";
/// Key of `Logical_Router_Port.options` on the hosts' switch: the networks of [`Class::Pod`],
/// separated by spaces.
pub const POD_NETWORKS: &str = "weft-pod-networks";
/// Key of a host's `Logical_Switch_Port.options`: its node's addresses, separated by spaces.
pub const NODE_ADDRESSES: &str = "weft-node-addresses";
/// Priority of the ACLs for rules that allow only a part of what a connection carries, such as some
/// requests. weft cannot enforce these rules, so their ACLs drop.
pub const REFUSED: i64 = 901;
/// The annotation in which northd's reduced pod has its service account. `default` is left out.
pub const ACCOUNT: &str = "weft-service-account";
/// The label by which selectors see that account. No label of Kubernetes starts with a slash.
pub const ACCOUNT_LABEL: &str = "/serviceaccount";
