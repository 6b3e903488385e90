//! The *detour*: the way of a connection with [HTTP rules](weft_schema::internal::http) through the
//! proxy.
//!
//! ```text
//!   ingress:  client ─▶ ACLs ═first leg═▶ proxy ═second leg═▶ server
//!   egress:   client ─▶ ACLs ═first leg═▶ proxy ═second leg═▶ ACLs again ─▶ network
//! ```
//!
//! Both *legs* pass the node of the pod with the rule, and no address is translated. The proxy
//! opens the second leg from the client's address, with a neighbouring port. Each leg of each
//! direction has a conntrack zone, whose label stores the *replica* of the proxy that has the
//! connection.
//!
//! ```text
//!   the pod's node                                                  a replica's node
//!   ACL ─▶ QoS stage ─▶ first_leg ─▶ (group ─▶ chosen) ─▶ to_proxy ──▶ tunnel_in ─▶ proxy
//!   reply on a second leg ─▶ which_leg ─────────────────────┘                         │
//!   pipeline ◀── from_proxy ◀── tunnel_in ◀────────────────────────── to_pod ◀── classify
//! ```
//!
//! | file | job |
//! | --- | --- |
//! | `wire.rs` | the numbers, MACs and zones of the detour |
//! | `legs.rs` | the flows that all pods with rules share |
//! | `replicas.rs` | the flows to and from each replica |
//! | `length.rs` | the flows that report the MTU of tunnels to a replica |
//! | `pod.rs` | the flows of one pod with rules |
//! | `orphans.rs` | the flows that end second legs whose rules have gone |
//!
//! These flows have no logical form. A trace sees the ACL allow the packet, and follows it to the
//! server as the second leg would.
//!
//! Invariants: only a packet that an ACL has allowed enters the detour, and only a replica's port
//! returns one. Even a faulty proxy can only reply on a known first leg, reach the ports with
//! ingress rules, and open connections that the egress rules of a client send to it anyway.

mod legs;
mod length;
mod orphans;
mod pod;
mod replicas;
mod wire;

use weft_schema::internal::http::Direction;

use crate::cells::cell::{self, Reader};
use crate::network::unit::draft::Draft;
use crate::output::logical_flow::{NodeSet, Scope};
use crate::policy::acl::model::PortSet;

pub(crate) use pod::compile as compile_pod;

/// Adds the flows that all pods with rules of a direction need, and those of its replicas. While
/// the direction has replicas but no rules, only the flows for orphans remain.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, direction: Direction) {
    orphans::compile(reader, draft, direction);
    if reader.is_empty(cell::ProxiedSets(direction)) {
        return;
    }
    let (mut groups, mut switches) = (Vec::new(), Vec::new());
    for set in reader.members(cell::ProxiedSets(direction)) {
        match set {
            PortSet::Group(group) => groups.push(group),
            PortSet::Switch(switch) => switches.push(switch),
            PortSet::Port(_) => {}
        }
    }
    let users = NodeSet::Grouped { groups, switches };
    let scope = Scope::on(users.clone());
    legs::compile(&mut draft.physical_flows(&scope), direction);
    replicas::compile(reader, draft, direction, &users);
}
