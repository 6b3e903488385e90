//! Finds the northbound row that an OpenFlow flow or group was compiled from, so that a message can
//! name it, for example when a switch refuses the flow.
//!
//! Each flow and group belongs to a *unit*: a piece of the network that is compiled by itself
//! (`output/compilation/unit.rs`). Most units contain the UUID of their row.
//!
//! Must not: be called often, because the search for a group goes through all units.

use std::fmt;
use std::sync::Arc;

use openflow_rs::EncodedKey;

use crate::cells::cell;
use crate::compiler::Compiler;
use crate::network::node::NodeName;
use crate::output::compilation::unit::Unit;
use crate::output::logical_flow::Owner;
use crate::policy::acl::model::AddressSet;
use crate::service::balancer::model::set_of_row;

/// The origin of a flow or group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Subject {
    /// A row of the northbound database, with its name, which is empty in tables without one.
    Row(Owner, Arc<str>),
    /// Another node, for the flow that accepts packets from its tunnel.
    Node(NodeName),
    /// No row: every node has the flow, in every network.
    Everything,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Row(Owner { table, uuid }, name) if name.is_empty() => {
                write!(f, "{table} {uuid}")
            }
            Subject::Row(Owner { table, uuid }, name) => write!(f, "{table} {name} ({uuid})"),
            Subject::Node(node) => write!(f, "node {node}"),
            Subject::Everything => write!(f, "every network"),
        }
    }
}

impl Compiler {
    /// Returns the origin of a node's flow, as of the last compilation. `None` if there is no such
    /// flow.
    #[must_use]
    pub fn subject_of_flow(&self, node: &NodeName, key: &EncodedKey) -> Option<Subject> {
        let unit = self.contributor(node, key)?;
        Some(self.subject(&unit))
    }

    /// Like [`Compiler::subject_of_flow`], but always in constant time. Returns `None` for the
    /// flows of a set of load balancers, because finding a switch with that set needs a search.
    #[must_use]
    pub fn only_subject_of_flow(&self, node: &NodeName, key: &EncodedKey) -> Option<Subject> {
        let unit = self.contributor(node, key)?;
        (!matches!(unit, Unit::BalancerSet(_))).then(|| self.subject(&unit))
    }

    /// Returns the origin of a group. `None` if no unit has a group with this number.
    #[must_use]
    pub fn subject_of_group(&self, id: u32) -> Option<Subject> {
        let mut units = self.engine().units();
        let (unit, _) = units.find(|(_, unit)| {
            let mut groups = unit.parts.entries().flat_map(|it| &it.groups);
            groups.any(|group| group.id == id)
        })?;
        Some(self.subject(unit))
    }

    fn subject(&self, unit: &Unit) -> Subject {
        let row = |table, uuid, name: &str| Subject::Row(Owner { table, uuid }, Arc::from(name));
        let engine = self.engine();
        match unit {
            Unit::Common | Unit::Covered | Unit::Proxy(_) => Subject::Everything,
            Unit::Node(node) | Unit::Watch(_, node) => Subject::Node(node.clone()),
            Unit::Gateway(uuid, _) if engine.get(cell::RouterRow(*uuid)).is_some() => {
                self.subject(&Unit::BalancedRouter(*uuid))
            }
            Unit::RouterPort(uuid) | Unit::Gateway(uuid, _) => {
                let port = engine.get(cell::RouterPortRow(*uuid));
                row(
                    "Logical_Router_Port",
                    *uuid,
                    port.map_or("", |port| &port.name),
                )
            }
            Unit::Acl(uuid) => {
                let acl = engine.get(cell::AclRow(*uuid));
                let name = acl.and_then(|acl| acl.name.as_deref());
                row("ACL", *uuid, name.unwrap_or_default())
            }
            Unit::AddressSet(AddressSet::Named(uuid), _) => {
                let set = engine.get(cell::AddressSetRow(*uuid));
                row("Address_Set", *uuid, set.map_or("", |set| &set.name))
            }
            Unit::AddressSet(AddressSet::Group { group, .. }, _) => {
                let row_of_group = engine.get(cell::PortGroupRow(*group));
                row(
                    "Port_Group",
                    *group,
                    row_of_group.map_or("", |group| &group.name),
                )
            }
            Unit::Holder(uuid, _) => {
                let group = engine.get(cell::HaChassisGroupRow(*uuid));
                row("HA_Chassis_Group", *uuid, group.map_or("", |it| &it.name))
            }
            Unit::Nat(uuid) => row("NAT", *uuid, ""),
            Unit::RouterPolicy(uuid) => row("Logical_Router_Policy", *uuid, ""),
            Unit::Qos(uuid) => row("QoS", *uuid, ""),
            Unit::ForwardingGroup(uuid) => row("Forwarding_Group", *uuid, ""),
            Unit::MacBinding(uuid) => row("Static_MAC_Binding", *uuid, ""),
            Unit::NextHop(uuid) => row("BFD", *uuid, ""),
            Unit::Route(uuid) => row("Logical_Router_Static_Route", *uuid, ""),
            Unit::Location(uuid, _)
            | Unit::Redirect(uuid)
            | Unit::BalancedRouter(uuid)
            | Unit::Rerouting(uuid) => {
                let router = engine.get(cell::RouterRow(*uuid));
                row(
                    "Logical_Router",
                    *uuid,
                    router.map_or("", |router| &router.name),
                )
            }
            Unit::Groups(uuid, _)
            | Unit::BalancedSwitch(uuid)
            | Unit::DnsRecords(uuid)
            | Unit::TaggedSwitch(uuid) => {
                let switch = engine.get(cell::SwitchRow(*uuid));
                row(
                    "Logical_Switch",
                    *uuid,
                    switch.map_or("", |switch| &switch.name),
                )
            }
            // A set has no row of its own, so name any switch that uses it.
            Unit::BalancerSet(set) => {
                let mut switches = engine.every::<cell::SwitchRow>();
                let switch = switches.find(|row| set_of_row(row) == Some(*set));
                switch.map_or(Subject::Everything, |switch| {
                    row("Logical_Switch", switch.uuid, &switch.name)
                })
            }
            Unit::Balancer(uuid) | Unit::RouterBalancer(_, uuid) => {
                let balancer = engine.get(cell::BalancerRow(*uuid));
                let name = balancer.map_or("", |balancer| &balancer.name);
                row("Load_Balancer", *uuid, name)
            }
            Unit::Port(uuid)
            | Unit::PolicedPort(uuid)
            | Unit::Proxied(uuid)
            | Unit::Localnet(uuid)
            | Unit::Localport(uuid, _)
            | Unit::TaggedPort(uuid)
            | Unit::Dhcp(uuid)
            | Unit::DnsQueries(uuid)
            | Unit::PortRate(uuid)
            | Unit::Mirrored(uuid)
            | Unit::MirrorSink(uuid)
            | Unit::Solicitations(uuid)
            | Unit::Rerouted(uuid) => {
                let port = engine.get(cell::SwitchPortRow(*uuid));
                row(
                    "Logical_Switch_Port",
                    *uuid,
                    port.map_or("", |port| &port.name),
                )
            }
        }
    }
}
