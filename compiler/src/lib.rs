//! The compiler: turns northbound rows, nodes and port bindings into OpenFlow for each node.
//!
//! ```text
//!   Input ──▶ topology ──▶ units ──▶ logical flows ──▶ lowering ──▶ placement ──▶ diff ──▶ Compilation
//!   (rows)    (cells that   (a port, a   (OVN's match     (OpenFlow     (which      (what changed
//!             record what   switch, …)    and action       bytes, made   nodes)      per node)
//!             they read)                  language)        once)
//! ```
//!
//! - The *topology* is the validated form of the rows. It is held in *cells*: cached values that
//!   are recomputed only when something that they have read changes.
//! - A *unit* is a small piece of the network, such as one port. Its flows are written together.
//! - A *logical flow* is a match with actions in OVN's language. *Lowering* translates it to
//!   OpenFlow.
//! - *Placement* decides which nodes get each flow.
//!
//! The result depends only on the current inputs, not on the order in which they arrived.
//! [`Options::is_first_come`] is the only exception.
//!
//! Must not: do IO, read the clock, or use randomness.

mod acl;
pub mod acl_log;
mod advertisement;
pub mod announcement;
mod balancer;
mod cell;
pub mod compilation;
mod compiler;
mod dhcp;
pub mod diagnostic;
mod direct;
mod dns;
mod domain_name;
mod encryption;
mod engine;
mod forwarding_group;
mod gateway_port;
pub mod health_check;
mod holder;
pub mod host_probe;
mod host_route;
mod identity;
pub mod input;
mod key_table;
mod legacy;
mod live_migration;
pub mod logical_flow;
pub mod lowering;
mod mirror;
mod model;
mod nat;
mod next_hop;
pub mod node;
mod packet;
pub mod pipeline;
mod program;
pub mod punt;
mod qos;
mod record;
mod reuse;
mod route;
mod router_policy;
mod rule_match;
mod subject;
pub mod tap;
mod topology;
mod trace;
mod unit;
mod vxlan;

pub use compilation::{
    Compilation, CompiledFlow, CompiledGroup, CompiledMeter, FlowChange, GroupChange, MeterChange,
    NodeDelta, NodeState, Statistics,
};
pub use compiler::Compiler;
pub use diagnostic::Diagnostic;
pub use input::{Input, Options};
pub use legacy::Unit;
pub use logical_flow::LogicalFlow;
pub use node::{Binding, Node, NodeName, Ofport};
pub use subject::Subject;
pub use trace::excerpt::Excerpt;
pub use trace::interpret;
pub use trace::view::View;

/// Items that only weft's other crates use. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::advertisement::flow::{advertisements_of, advertises};
    pub use crate::advertisement::model::Advertisement;
    pub use crate::cell::{Assignments, HolderChanges};
    pub use crate::compilation::layer::{
        FlowLayer, GroupLayer, Layer, LayerId, NodeLayers, uses_groups,
    };
    pub use crate::compilation::shared_map::{Difference, Packed, SHARDS, SharedMap};
    pub use crate::compiler::{
        apply_extra, bandwidth_meter, compile_layered, host_blocks, is_bandwidth_meter, layered,
        take_assignments, take_holder_changes, take_inherited, take_reused,
    };
    pub use crate::dhcp::dhcp_reply;
    pub use crate::direct::flow::sends_directly;
    pub use crate::dns::attendance::Attendance;
    pub use crate::dns::model::DnsRecord;
    pub use crate::dns::reply::{dns_reply, to_dns_client};
    pub use crate::domain_name::address::{AddressFlow, is_address_flow};
    pub use crate::domain_name::answer::DnsAnswer;
    pub use crate::domain_name::held::HeldPacket;
    pub use crate::domain_name::rule::{Clause, DomainRules, SendingPort};
    pub use crate::domain_name::transport::{DnsCopy, DnsStreams};
    pub use crate::encryption::{GUARD_OFPORT, encrypted, plain};
    pub use crate::gateway_port::takeover::Takeover;
    pub use crate::holder::address::HeldAddress;
    pub use crate::holder::claim::read_claim;
    pub use crate::holder::model::{Duty, HolderGroup, Uplink, Uplinks, Watch, Watches};
    pub use crate::input::extra::ExtraInput;
    pub use crate::mirror::model::Tunnels as MirrorTunnels;
    pub use crate::next_hop::model::bfd_row;
    pub use crate::next_hop::relay::relayed_bfd;
    pub use crate::packet::kind::{Kind, Limit, ofport_of_meter};
    pub use crate::packet::{Ethernet, Ip};
    pub use crate::punt::neighbour::{Neighbour, Unresolved};
    pub use crate::record::model::{Pattern, Point, Transport};
    pub use crate::router_policy::translation::may_translate_egress;
    pub use crate::tap::direct_probe::{
        DIRECTLY, direct_probes, of_direct_probes, read_direct_probe,
    };
    pub use crate::tap::tunnel_probe::encrypted_probe;
    pub use crate::trace::excerpt::{assume_resolved, trace_domain_names, trace_with_holders};
    pub use crate::unit::responder::back_to_asker;
    pub use crate::unit::virtual_port::read_virtual_parent;
    pub use crate::vxlan::tunnel_fault;
}
