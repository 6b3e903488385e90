//! The health of a node: whether the controller reaches it, whether its host works, and why not.
//!
//! ```text
//!                           ┌─▶ snapshot: `weft status`, `weft nodes`, metrics
//!   NodeStatus ─▶ Health ───┼─▶ Events about unreachable nodes
//!                           └─▶ the condition NetworkUnavailable, and the repair of hosts
//! ```
//!
//! The *host* is the node's own network stack. A *snapshot* is the reply to a query of a command.
//!
//! Must not: be derived a second time elsewhere from the fields of [`NodeStatus`].

use weft_inspect::internal::{NodeFacts, Trouble};

use crate::status::{HostStatus, NodeStatus};

/// See the [module](self).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Health<'a> {
    /// Whether the controller reaches the node's Open vSwitch.
    pub reach: Reach<'a>,
    /// The state of the host. `None` if this controller cannot confirm it now, because it does not
    /// reach the node or another controller owns the node.
    pub host: Option<&'a HostStatus>,
}

/// Whether the controller reaches a node. Of another controller's node, only the database counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach<'a> {
    /// The sessions are connected.
    Connected,
    /// No attempt to connect has failed yet, or the node waits for its turn to be read.
    Connecting,
    /// Its `ovsdb-server` does not answer, for this reason.
    DatabaseDown(&'a str),
    /// Its `ovsdb-server` answers, but `ovs-vswitchd` does not, for this reason.
    SwitchDown(&'a str),
}

impl Health<'_> {
    /// Returns the health of a node.
    #[must_use]
    pub fn of(node: &NodeStatus) -> Health<'_> {
        let reach = match node.trouble.as_str() {
            _ if node.ovsdb && (node.openflow || !node.is_kept) => Reach::Connected,
            "" => Reach::Connecting,
            reason if node.ovsdb => Reach::SwitchDown(reason),
            reason => Reach::DatabaseDown(reason),
        };
        let is_confirmed = match node.host {
            HostStatus::Unknown => false,
            // The database shows that the interface is missing. Probes also need the switch.
            HostStatus::Missing => node.ovsdb,
            HostStatus::Silent(_) | HostStatus::Answers => reach == Reach::Connected,
        };
        let host = (node.is_kept && is_confirmed).then_some(&node.host);
        Health { reach, host }
    }
}

/// Writes the reasons for a node's health into its snapshot. `is_pending` is true while the first
/// attempt to reach the node has not ended.
pub(crate) fn describe(node: &mut NodeFacts, status: &NodeStatus, is_pending: bool) {
    node.trouble = match Health::of(status).reach {
        Reach::Connected => node.trouble.take(),
        Reach::Connecting if is_pending => Some(Trouble::Pending),
        Reach::Connecting if !status.ovsdb => Some(Trouble::DatabaseDown(None)),
        Reach::Connecting | Reach::SwitchDown(_) => Some(Trouble::SwitchDown),
        Reach::DatabaseDown(reason) => Some(Trouble::DatabaseDown(Some(reason.to_owned()))),
    };
    // An operator also wants the last known fault of a host that is out of reach now.
    node.host_trouble = match &status.host {
        HostStatus::Unknown | HostStatus::Answers => None,
        HostStatus::Missing => Some("it is not set up".to_owned()),
        HostStatus::Silent(reason) => Some(reason.clone()),
    };
}

/// Writes into a node's snapshot that its connected switch has left a query unanswered for
/// `waited_ms`. [`Health`] follows only when the session times out, so that one slow reply causes
/// no Event.
pub(crate) fn describe_silence(node: &mut NodeFacts, waited_ms: u64) {
    node.trouble = Some(Trouble::SwitchSilent);
    node.state_ms = waited_ms;
}
