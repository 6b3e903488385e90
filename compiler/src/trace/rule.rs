//! Describes the rows other than ACLs that decide about a packet, for traces.

use weft_schema::{Table as _, nb};

use crate::cells::cell::{self, Engine};
use crate::output::logical_flow::Owner;
use crate::policy::qos;

/// Returns what the row of a flow does to a packet. `None` if the flow explains itself.
pub(super) fn describe(engine: &Engine, Owner { table, uuid }: Owner) -> Option<String> {
    if table == qos::port::OWNER {
        return qos::port::describe(engine.get(cell::SwitchPortRow(uuid))?);
    }
    if let Some(mirror) = engine.get(cell::Mirror(uuid)) {
        return Some(format!("copied by mirror {}", mirror.name));
    }
    if table == nb::ForwardingGroup::NAME {
        let row = engine.get(cell::ForwardingGroupRow(uuid))?;
        return Some(format!("forwarding group {}", row.name));
    }
    if let Some(policy) = engine.get(cell::RouterPolicy(uuid)) {
        // A router may have only policies for egress addresses, and exceptions to those. A trace
        // names a policy only if the router has others too (`routing/router_policy/row.rs`).
        let has_own = engine.get(cell::HasOwnPolicies(policy.router)) == Some(&true);
        return policy.describe().filter(|_| has_own);
    }
    engine.get(cell::QosRule(uuid)).map(ToString::to_string)
}
