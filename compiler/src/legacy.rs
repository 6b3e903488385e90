//! Types and method names that remain only so that users of the public API still compile. Private
//! ones have replaced them, such as the table of packets for the controller in [`kind`].
//!
//! Must not: be used by weft itself, or gain a variant.

pub(crate) mod directives;
pub(crate) mod flows;
pub mod interpret;
pub mod logical_flow;
pub mod lowering;

use ipnet::IpNet;
use openflow_rs::Action;
use std::sync::Arc;
use uuid::Uuid;
use weft_schema::internal::RowUpdate;
use weft_schema::nb;

use crate::compiler::{Compiler, apply_update};
use crate::network::node::{Binding, Node, NodeName, Ofport};
use crate::policy::acl::model::AddressSet;
use crate::punts::packet::kind;
use crate::service::health_check::{HealthCheck, Token};
use crate::update::Update;

/// The kinds of units (separately compiled pieces of the network) that commit c228228 has. No
/// function takes or returns one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[expect(missing_docs, reason = "kept only for programs that name it")]
pub enum Unit {
    Common,
    Node(NodeName),
    RouterPort(Uuid),
    Gateway(Uuid, IpNet),
    Route(Uuid),
    Location(Uuid, NodeName),
    Groups(Uuid, NodeName),
    Port(Uuid),
    Localnet(Uuid),
    BalancedSwitch(Uuid),
    BalancerSet(Uuid),
    Balancer(Uuid),
    BalancedRouter(Uuid),
    RouterBalancer(Uuid, Uuid),
    Nat(Uuid),
    Acl(Uuid),
    PolicedPort(Uuid),
    AddressSet(AddressSet, u8),
    MacBinding(Uuid),
}

/// Reason for sending a packet to the controller.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Punt {
    /// The packet causes an ICMP error: its TTL has expired, it has no route, or it is too long.
    IcmpError,
    /// The packet is refused with a TCP reset or an ICMP error.
    Reject,
    /// The packet is an endpoint's answer to a health check, or a host's answer to a probe.
    Monitor,
    /// The packet's next hop is a neighbour that no port lists, and the neighbour's MAC is not
    /// known yet.
    Neighbour,
    /// An ACL reports the packet.
    Log,
}

/// One meter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MeterSpec {
    /// The packets that it limits.
    pub punt: Punt,
    /// Meter number. It must be small, because a datapath has few meters (Open vSwitch's userspace
    /// datapath: 65,536).
    pub id: u32,
    /// Packets per second.
    pub rate: u32,
    /// Packets that may exceed the rate at once, after a pause.
    pub burst: u32,
    /// Description of these packets for `docs/design/pipeline.md`.
    pub meaning: &'static str,
}

/// The meter of each [`Punt`].
pub const ALL: &[MeterSpec] = &[
    Punt::IcmpError.spec(),
    Punt::Reject.spec(),
    Punt::Monitor.spec(),
    Punt::Neighbour.spec(),
    Punt::Log.spec(),
];

impl Punt {
    /// Returns the number of the meter for these packets.
    #[must_use]
    pub const fn meter(self) -> u32 {
        self.spec().id
    }

    const fn spec(self) -> MeterSpec {
        let kind::Meter {
            id, rate, meaning, ..
        } = match self {
            Punt::IcmpError => kind::ICMP_ERRORS,
            Punt::Reject => kind::REJECTS,
            Punt::Monitor => kind::PROBES,
            Punt::Neighbour => kind::NEIGHBOURS,
            Punt::Log => kind::LOGS,
        };
        MeterSpec {
            punt: self,
            id,
            rate,
            burst: rate,
            meaning,
        }
    }
}

impl HealthCheck {
    /// The previous name of [`HealthCheck::is_answer`].
    #[deprecated(note = "renamed to `is_answer`")]
    #[must_use]
    pub fn is_answered(userdata: &[u8]) -> bool {
        HealthCheck::is_answer(userdata)
    }

    /// The previous name of [`HealthCheck::icmp_userdata`].
    #[deprecated(note = "renamed to `icmp_userdata`")]
    #[must_use]
    pub fn answer_alone() -> Vec<u8> {
        HealthCheck::icmp_userdata()
    }

    /// The previous name of [`HealthCheck::probe`].
    #[deprecated(note = "renamed to `probe`")]
    #[must_use]
    pub fn question(&self, token: Token) -> Option<Vec<u8>> {
        self.probe(token)
    }

    /// The previous name of [`HealthCheck::reset`].
    #[deprecated(note = "renamed to `reset`")]
    #[must_use]
    pub fn end(&self, token: Token) -> Option<Vec<u8>> {
        self.reset(token)
    }

    /// The previous name of [`HealthCheck::output_actions`].
    #[deprecated(note = "renamed to `output_actions`")]
    #[must_use]
    pub fn way(&self) -> Vec<Action> {
        self.output_actions()
    }
}

/// A change to one object.
#[derive(Clone, Debug)]
pub enum Input {
    /// A northbound row was added, changed or removed.
    Nb(nb::Change),
    /// A node was added or changed. `None`: it was removed.
    Node(NodeName, Option<Node>),
    /// Whether this controller owns the node (`true`, the default) or another one does. Flows are
    /// computed only for the nodes that it owns.
    Kept(NodeName, bool),
    /// The logical switch port with this name is bound to an interface on a node. `None`: it no
    /// longer is.
    Binding(Arc<str>, Option<Binding>),
    /// On this node, the localnet port with this name reaches its physical network through this
    /// OpenFlow port, or the port of type `localport` has this interface. `None`: it no longer
    /// does.
    Plug(NodeName, Arc<str>, Option<Ofport>),
    /// The node has this `system-id`, by which routers and gateway ports may name it. `None`: it
    /// has none.
    SystemId(NodeName, Option<Arc<str>>),
}

impl Update {
    /// Converts an input of the public API.
    #[must_use]
    pub fn from_input(input: Input) -> Update {
        match input {
            Input::Nb(change) => Update::Nb(RowUpdate::from_change(change)),
            Input::Node(name, node) => Update::Node(name, node),
            Input::Kept(node, is_kept) => Update::Kept(node, is_kept),
            Input::Binding(port, binding) => Update::Binding(port, binding),
            Input::Plug(node, port, ofport) => Update::Plug(node, port, ofport),
            Input::SystemId(node, id) => Update::SystemId(node, id),
        }
    }

    /// Returns the input of the public API. `None` if that has no variant for it.
    #[must_use]
    pub fn into_input(self) -> Option<Input> {
        Some(match self {
            Update::Nb(row) => Input::Nb(row.into_change()?),
            Update::Node(name, node) => Input::Node(name, node),
            Update::Kept(node, is_kept) => Input::Kept(node, is_kept),
            Update::Binding(port, binding) => Input::Binding(port, binding),
            Update::Plug(node, port, ofport) => Input::Plug(node, port, ofport),
            Update::SystemId(node, id) => Input::SystemId(node, id),
            _ => return None,
        })
    }
}

impl Compiler {
    /// Records an input. This is cheap, because all work is deferred to [`Compiler::compile`].
    pub fn apply(&mut self, input: Input) {
        apply_update(self, Update::from_input(input));
    }
}
