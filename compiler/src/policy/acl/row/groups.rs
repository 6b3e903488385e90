//! Derives from the ports of each port group what ACLs need to know about the group.
//!
//! - Its nodes and switches, which get the flows of the group's ACLs.
//! - The *identities* of its ports. An identity is a number that pods with the same labels share,
//!   and that their packets carry. One flow can match it instead of all their addresses.
//! - The members of the address sets `$GROUP_ip4` and `$GROUP_ip6`. A set is hashed into 256
//!   *parts*, so that a new member recompiles only one part.
//!
//! Each function handles one port. With `reader.put` it adds facts about the port to sets that the
//! engine keeps for each group, and with `reader.demand` it has further values computed. The engine
//! withdraws both when the port changes. So a new port costs the same in a group of ten ports as in
//! a group of ten thousand.
//!
//! Must not: fill an address set that no ACL names.

use ipnet::IpNet;
use uuid::Uuid;

use crate::cells::cell::{self, Reader};
use crate::network::model::PortUnits;
use crate::network::topology::localport::places;
use crate::output::compilation::unit::Unit;
use crate::policy::acl::model::{AddressSet, PortSet, Recognition};
use crate::policy::identity;
use crate::policy::identity::model::Identity;

/// Adds the switch, the node and the identity of a port to each of its groups.
pub(crate) fn join_groups(reader: &mut Reader<'_>, port: Uuid, identity: Option<Identity>) {
    let groups = reader.members(cell::GroupsOfPort(port));
    if groups.is_empty() {
        return;
    }
    let Some(switch) = reader.first(cell::SwitchesOf(port)) else {
        return;
    };
    let places = places(reader, port);
    reader.demand(cell::SetMember(port));
    for group in groups {
        // This includes a port without a node, such as that of a router: the ACLs of a group hold
        // on every switch with one of its ports.
        reader.put(cell::SwitchesOfGroup(group), switch);
        match identity {
            Some(identity) => reader.put(cell::PortsOfGroupWith(group, identity), port),
            None => reader.put(cell::UnidentifiedOf(group), switch),
        }
        for place in &places {
            reader.put(cell::NodesOfGroup(group), place.node.clone());
        }
    }
}

/// Returns true if at least one port of a group is on a node.
pub(crate) fn is_placed(reader: &mut Reader<'_>, group: Uuid) -> bool {
    !reader.is_empty(cell::NodesOfGroup(group))
}

/// Adds the addresses of a port to the address sets of its groups, and requests the flows of these
/// sets. Some ACLs recognize members by address and others by identity, so a set is filled once for
/// each way that is in use. If an ACL applies to a group, and the port is on a node, this also
/// requests the port's ACL flows.
pub(crate) fn set_member(reader: &mut Reader<'_>, port: Uuid) {
    let groups = reader.members(cell::GroupsOfPort(port));
    let has_acls = |group: &Uuid| !reader.is_empty(cell::AclsAbout(PortSet::Group(*group)));
    if groups.iter().any(has_acls) {
        police(reader, port);
    }
    for group in groups {
        for recognition in reader.members(cell::UsesOf(group)) {
            let Some(switch_port) = reader.read(cell::SwitchPort(port)).cloned() else {
                return;
            };
            for (_, ip) in switch_port.ips() {
                let (address, is_ipv4) = (IpNet::from(ip), ip.is_ipv4());
                let set = AddressSet::Group { group, is_ipv4 };
                let mut part = AddressSet::part(address);
                match recognition {
                    Recognition::Address => reader.put(cell::AddressesIn(set, part), address),
                    Recognition::Identity => {
                        let sender = identity::row::sender(reader, group, port, ip);
                        part = sender.identity.map_or(part, Identity::part);
                        reader.put(cell::SendersIn(set, part), sender);
                    }
                }
                reader.demand(cell::CompiledUnit(Unit::AddressSet(set, part)));
            }
        }
    }
}

/// Requests the ACL flows of a port, if it is on a node.
fn police(reader: &mut Reader<'_>, port: Uuid) {
    let units = reader.read(cell::Enrolled(port)).and_then(|it| it.units);
    let Some(place) = places(reader, port).into_iter().next() else {
        return;
    };
    match units {
        // Such a port has one place. Traces need the flows that the nodes with ACLs share.
        Some(PortUnits::Remote) => reader.put(cell::PolicedNodes, place.node),
        _ => reader.demand(cell::CompiledUnit(Unit::PolicedPort(port))),
    }
}
