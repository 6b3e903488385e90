//! Logical flows: the rules of a logical switch or router (a *datapath*), in OVN's language.
//!
//! A logical flow refers to ports and nodes by name, and does not depend on the node that runs it.
//! Its [`Scope`] describes the nodes that need it.
//!
//! ```text
//!   units ──▶ LogicalFlow { datapath, stage, priority, matches, actions } ──lowering──▶ OpenFlow
//!                         + Scope ──placement──▶ nodes
//! ```
//!
//! Must not: hold OpenFlow fields, keys or node addresses.

use std::fmt;

use uuid::Uuid;
use weft_expr::{Action, Expr};

use crate::network::node::NodeName;
use crate::pipeline::stage::Stage;
use crate::pipeline::{Cookie, DatapathKind};

/// The datapath a logical flow belongs to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Datapath {
    /// Every datapath of a kind. Flows that are the same for all of them exist once.
    Every(DatapathKind),
    /// One datapath.
    One(DatapathRef),
}

impl Datapath {
    /// The logical switch of this row.
    pub(crate) const fn switch(uuid: Uuid) -> Datapath {
        Datapath::One(DatapathRef::switch(uuid))
    }

    /// The logical router of this row.
    pub(crate) const fn router(uuid: Uuid) -> Datapath {
        Datapath::One(DatapathRef::router(uuid))
    }

    /// Returns whether a flow with this datapath applies in `one`.
    pub(crate) fn includes(self, one: DatapathRef) -> bool {
        self == Datapath::One(one) || self == Datapath::Every(one.kind)
    }
}

/// One logical switch or router.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct DatapathRef {
    /// Switch or router.
    pub kind: DatapathKind,
    /// UUID of its row.
    pub uuid: Uuid,
}

impl DatapathRef {
    /// The logical switch of this row.
    #[must_use]
    pub const fn switch(uuid: Uuid) -> DatapathRef {
        let kind = DatapathKind::Switch;
        DatapathRef { kind, uuid }
    }

    /// The logical router of this row.
    #[must_use]
    pub const fn router(uuid: Uuid) -> DatapathRef {
        let kind = DatapathKind::Router;
        DatapathRef { kind, uuid }
    }
}

/// The northbound row that a logical flow was compiled from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Owner {
    /// The row's table in the northbound database.
    pub table: &'static str,
    /// The row.
    pub uuid: Uuid,
}

/// The nodes that need a logical flow. A scope only names a set of nodes. Placement looks up the
/// members later, so a unit is not compiled again when a node joins the set.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Scope {
    /// Every node.
    Everywhere,
    /// One node.
    At(NodeName),
    /// The nodes of a set, except one.
    On {
        /// The set.
        nodes: NodeSet,
        /// A node of the set that does not need the flow, or has a different one.
        except: Option<NodeName>,
    },
}

impl Scope {
    /// All nodes of a set.
    pub(crate) const fn on(nodes: NodeSet) -> Scope {
        let except = None;
        Scope::On { nodes, except }
    }

    /// All nodes of a set except `node`.
    pub(crate) const fn all_but(nodes: NodeSet, node: NodeName) -> Scope {
        let except = Some(node);
        Scope::On { nodes, except }
    }

    /// All nodes of the [domain](NodeSet::Domain) of a switch or router.
    pub(crate) const fn domain(datapath: Uuid) -> Scope {
        Scope::on(NodeSet::Domain(datapath))
    }
}

/// A set of nodes, named by what they have in common. A node *holds* a port if the port is bound to
/// an interface there.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum NodeSet {
    /// Every node.
    Known,
    /// Nodes that hold a port of a domain: a set of switches and routers that are connected to each
    /// other. The UUID is that of any one of them.
    Domain(Uuid),
    /// Nodes that hold a port of this switch.
    Switch(Uuid),
    /// Nodes that hold a port of this switch with an address in one of these subnets, or a port
    /// that is in none of the switch's subnets.
    Subnets(Uuid, Vec<ipnet::IpNet>),
    /// Nodes that hold a port of this switch and subnet that needs its own flows, because its MAC
    /// and IP addresses cannot be computed from each other.
    Apart(Uuid, ipnet::IpNet),
    /// Nodes that hold a port of a switch that has one of these sets of load balancers.
    Balanced(Vec<Uuid>),
    /// Nodes that hold a port of this switch for which port security does not limit the source IP.
    Unguarded(Uuid),
    /// Nodes on which this localnet port is in use.
    Localnet(Uuid),
    /// Nodes that hold a port to which an ACL applies.
    Policed,
    /// Nodes that hold a port of one of these port groups or switches.
    Grouped {
        /// Port groups.
        groups: Vec<Uuid>,
        /// Switches.
        switches: Vec<Uuid>,
    },
}

/// In [`NodeSet::Balanced`], stands for all sets. No set has this UUID.
pub(crate) const ANY_SET: Uuid = Uuid::nil();

/// A logical flow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogicalFlow {
    /// Its datapath.
    pub datapath: Datapath,
    /// Its stage.
    pub stage: Stage,
    /// Among the matching flows of a stage, the one with the highest priority applies.
    pub priority: u16,
    /// Condition for packets.
    pub matches: Expr,
    /// Actions that run on matching packets.
    pub actions: Vec<Action>,
    /// The nodes that need the flow.
    pub scope: Scope,
    /// The row that the flow was made from. `None` for flows that every topology has.
    pub owner: Option<Owner>,
}

impl LogicalFlow {
    /// Returns the cookie of the lowered flows. Two logical flows may have the same cookie. That
    /// can confuse readers of a dump, but has no other effect.
    #[must_use]
    pub fn cookie(&self) -> Cookie {
        let (stage, priority, matches) = (&self.stage, &self.priority, &self.matches);
        match &self.datapath {
            Datapath::Every(kind) => {
                Cookie::of(&[&format_args!("{kind:?}"), stage, priority, matches])
            }
            Datapath::One(datapath) => Cookie::of(&[&datapath.uuid, stage, priority, matches]),
        }
    }

    /// Returns a text that identifies this logical flow.
    pub(crate) fn identity(&self) -> String {
        let (datapath, stage, priority) = (self.datapath_text(), self.stage.name(), self.priority);
        format!("{datapath} {stage} {priority} {}", self.matches)
    }

    fn datapath_text(&self) -> String {
        match &self.datapath {
            Datapath::Every(kind) => format!("{kind:?}"),
            Datapath::One(datapath) => datapath.uuid.to_string(),
        }
    }
}

/// Prints the flow as `ovn-sbctl lflow-list` does, without the datapath.
impl fmt::Display for LogicalFlow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (stage, number, priority) = (self.stage.name(), self.stage.number(), self.priority);
        let actions = Action::list(&self.actions);
        write!(
            f,
            "table={number:<2}({stage:<21}), priority={priority:<5}, match=({}), action=({actions})",
            self.matches
        )
    }
}

/// Resolves names for lowering.
///
/// The compiler's implementation records the rows that each call reads, so a flow is lowered again
/// only if one of these rows changes.
pub trait Names {
    /// Key of the datapath a flow belongs to.
    fn datapath(&mut self, datapath: DatapathRef) -> Option<crate::pipeline::DatapathKey>;
    /// Key of a port or multicast group of a datapath. `name` is never empty.
    fn port(&mut self, datapath: &Datapath, name: &str) -> Option<crate::pipeline::PortKey>;
    /// Keys of the datapath and port that `deliver(datapath, port)` names.
    fn delivery(
        &mut self,
        datapath: &str,
        port: &str,
    ) -> Option<(crate::pipeline::DatapathKey, crate::pipeline::PortKey)>;
    /// Number of the group that `ct_lb_mark(backends=…)` selects an endpoint from.
    fn group(&mut self) -> Option<crate::pipeline::GroupId> {
        None
    }
    /// The conntrack zone in which a datapath translates, for `ct_snat` and `ct_dnat`.
    fn zone(&mut self, _datapath: DatapathRef, _side: weft_expr::NatSide) -> Option<u16> {
        None
    }
    /// Packets per second of a meter, for `log`. `None` if the meter has no such limit.
    fn rate(&mut self, _meter: &str) -> Option<u32> {
        None
    }
    /// Tunnel address of a node, for `forward`.
    fn tunnel_address(&mut self, node: &str) -> Option<std::net::IpAddr>;
}
