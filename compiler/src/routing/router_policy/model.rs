//! The parsed form of a `Logical_Router_Policy` row, and its effect on a port.
//!
//! An *egress address* is the fixed source with which the packets of some ports leave the cluster.
//! Its *candidates* are the nodes that may translate to it (`edge/holder.rs`). A *chain* is a named
//! list of policies that a `jump` leads to. The *main chain* has no name, and comes first.

use std::net::IpAddr;

use uuid::Uuid;
use weft_expr::Expr;

use crate::routing::route::model::NextHop;

/// A policy of a router.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Policy {
    pub(crate) router: Uuid,
    /// From 0 to 32,767. Of the policies that match a packet, the highest applies.
    pub(crate) priority: u16,
    pub(crate) effect: Effect,
}

/// The action of a policy, with the packets that it applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    /// A policy without egress addresses.
    Rule(Rule),
    /// The packets of a port group leave with one of these egress addresses. The list is not empty,
    /// and its family selects the packets. They must take the default route of their own node.
    Reroute(Vec<IpAddr>),
}

/// A policy as ovn-nb(5) describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Rule {
    /// The UUID that follows from the name of its chain. `None` for the main chain.
    pub(crate) chain: Option<Uuid>,
    pub(crate) matches: Expr,
    /// The value for `pkt.mark`.
    pub(crate) mark: Option<u32>,
    pub(crate) verdict: Verdict,
}

/// The action of a [`Rule`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    /// The packet keeps its route.
    Allow,
    Drop,
    /// The policies of this chain decide. If none of them matches, the packet keeps its route.
    Jump(Uuid),
    /// The packet goes to one of these next hops. The list is not empty.
    Reroute(Vec<NextHop>),
}

impl Policy {
    /// Describes the policy for traces. `None` for that of an egress address.
    pub(crate) fn describe(&self) -> Option<String> {
        let Effect::Rule(rule) = &self.effect else {
            return None;
        };
        let verb = match &rule.verdict {
            Verdict::Allow => "allowed".to_owned(),
            Verdict::Drop => "dropped".to_owned(),
            Verdict::Jump(_) => "passed to a chain".to_owned(),
            Verdict::Reroute(hops) => {
                let hops = Vec::from_iter(hops.iter().map(|hop| hop.address.to_string()));
                format!("rerouted to {}", hops.join(" or "))
            }
        };
        let priority = self.priority;
        Some(format!(
            "{verb} by the router's policy with priority {priority}"
        ))
    }
}

/// The `reroute` policy that applies to one address of a port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Reroute {
    /// The row of the policy.
    pub(crate) policy: Uuid,
    pub(crate) router: Uuid,
    pub(crate) priority: u16,
    /// The port's own address.
    pub(crate) source: IpAddr,
    /// The egress address, and the row of its candidates. `None` if no node can hold any address of
    /// the policy. The packets are then dropped.
    pub(crate) egress: Option<(IpAddr, Uuid)>,
}
