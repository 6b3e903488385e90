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
//! - *Placement* decides which nodes get each flow, and each *directive*: data for the controller's
//!   session with a node, such as a DNS record.
//!
//! The result depends only on the current inputs, not on the order in which they arrived.
//! [`Options::is_first_come`] is the only exception.
//!
//! Must not: do IO, read the clock, or use randomness.

mod cells;
mod compiler;
pub mod diagnostic;
mod edge;
mod engine;
mod guest;
pub mod input;
mod legacy;
mod network;
mod output;
pub mod pipeline;
mod policy;
mod punts;
mod routing;
mod service;
mod trace;
mod tunnel;
mod update;

pub use compiler::Compiler;
pub use diagnostic::Diagnostic;
pub use edge::announcement;
pub use input::{Input, Options};
pub use legacy::flows::LogicalFlow;
pub use legacy::{Unit, interpret, logical_flow, lowering};
pub use network::node;
pub use network::node::{Binding, Node, NodeName, Ofport};
pub use network::subject::Subject;
pub use output::compilation;
pub use output::compilation::{
    Compilation, CompiledFlow, CompiledGroup, CompiledMeter, FlowChange, GroupChange, MeterChange,
    NodeDelta, NodeState, Statistics,
};
pub use policy::acl_log;
pub use punts::host_probe;
pub use punts::punt;
pub use punts::tap;
pub use service::health_check;
pub use trace::excerpt::Excerpt;
pub use trace::view::View;

/// Items that only weft's other crates use. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::cells::cell::{Assignments, HolderChanges};
    pub use crate::compiler::{
        apply_update, apply_updates, bandwidth_meter, cell_counts, compile_updates, host_blocks,
        is_bandwidth_meter, packed, take_assignments, take_holder_changes, whole_update,
    };
    pub use crate::edge::gateway_port::takeover::Takeover;
    pub use crate::edge::holder::claim::read_claim;
    pub use crate::edge::holder::model::HeldAddress;
    pub use crate::edge::holder::model::{Duty, HolderGroup, Uplink, Uplinks, Watch, Watches};
    pub use crate::guest::advertisement::flow::advertises;
    pub use crate::guest::advertisement::model::Advertisement;
    pub use crate::guest::dhcp::dhcp_reply;
    pub use crate::guest::dns::attendance::Attendance;
    pub use crate::guest::dns::model::DnsRecord;
    pub use crate::guest::dns::reply::{dns_reply, to_dns_client};
    pub use crate::legacy::directives::directive_of;
    pub use crate::network::unit::covered::has_tunnels;
    pub use crate::network::unit::responder::back_to_asker;
    pub use crate::network::unit::virtual_port::read_virtual_parent;
    pub use crate::output::compilation::change::NodeUpdate;
    pub use crate::output::compilation::digest::{Digest, Digested, Digests, MARKER_TABLE, PARTS};
    pub use crate::output::compilation::layer::{
        FlowLayer, GroupLayer, Layer, LayerId, NodeLayers, uses_groups,
    };
    pub use crate::output::compilation::shared_map::{Difference, Packed, SHARDS, SharedMap};
    pub use crate::output::directive::{Directive, DirectiveKey};
    pub use crate::output::logical_flow::LogicalFlow;
    pub use crate::pipeline::stage::Stage;
    pub use crate::policy::domain_name::address::{AddressFlow, is_address_flow};
    pub use crate::policy::domain_name::answer::DnsAnswer;
    pub use crate::policy::domain_name::held::HeldPacket;
    pub use crate::policy::domain_name::query::{Decision, QueryRules};
    pub use crate::policy::domain_name::rule::{Clause, DomainRules, SendingPort};
    pub use crate::policy::domain_name::transport::{DnsCopy, DnsStreams};
    pub use crate::policy::mirror::model::Tunnels as MirrorTunnels;
    pub use crate::policy::record::model::{Pattern, Point, Transport};
    pub use crate::policy::record::note::Note;
    pub use crate::punts::packet::kind::{Kind, Limit, ofport_of_meter};
    pub use crate::punts::packet::{Ethernet, Ip};
    pub use crate::punts::proxy_report::ProxyDatagram;
    pub use crate::punts::punt::neighbour::{Neighbour, Unresolved};
    pub use crate::punts::tap::direct_probe::{
        direct_probes, of_direct_probes, read_direct_label, read_direct_probe,
    };
    pub use crate::punts::tap::tunnel_probe::encrypted_probe;
    pub use crate::routing::next_hop::model::bfd_row;
    pub use crate::routing::next_hop::relay::relayed_bfd;
    pub use crate::trace::excerpt::{assume_resolved, trace_domain_names, trace_with_holders};
    pub use crate::trace::interpret::{Event, Outcome, Trace, interpret, interpret_among};
    pub use crate::tunnel::direct::flow::sends_directly;
    pub use crate::tunnel::encryption::{GUARD_OFPORT, encrypted, plain};
    pub use crate::tunnel::vxlan::tunnel_fault;
    pub use crate::update::Update;
}
