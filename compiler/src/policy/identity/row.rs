//! Decides which ports have an [identity](crate::policy::identity), and where it replaces their
//! addresses.
//!
//! An ACL with `ip4.src == $GROUP_ip4` may match an identity instead of addresses only if every
//! port with that identity is in the group. [`stands_for`] checks this by counting:
//!
//! ```text
//!   ports with the identity ───┐
//!                              ├─ equal numbers: one flow for the identity
//!   those of them in the group ┘  otherwise:     one flow for each address
//! ```
//!
//! An identity is a hash, so pods with different labels may share one by accident. Because of the
//! count, they are then allowed nothing that their addresses would not allow.
//!
//! Must not: conclude from equal identities that two pods have equal labels.

use std::net::IpAddr;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::keys;

use crate::cells::cell::{self, Reader};
use crate::network::model::SwitchPort;
use crate::network::topology::derived_port;
use crate::policy::identity::model::{Identified, Identity, Sender};
use crate::routing::host_route::row::{Reach, reach};

/// Returns the identity of a port, and registers the port under it. `None` if its row has none, or
/// if some of its packets could not carry one.
pub(crate) fn read(reader: &mut Reader<'_>, port: Uuid) -> Option<Identified> {
    let ids = &reader.read(cell::SwitchPortRow(port))?.external_ids;
    let identity = Identity::parse(ids.get(keys::IDENTITY)?)?;
    let is_current = !ids.contains_key(keys::RELABELLED);
    let switch_port = reader.read(cell::SwitchPort(port)).cloned()?;
    if !carries_identities(reader, &switch_port) {
        return None;
    }
    reader.put(cell::SwitchesWith(identity), switch_port.switch);
    reader.put(cell::PortsWith(identity), port);
    Some(Identified {
        identity,
        is_current,
    })
}

/// Returns true if all packets from a port, and all routed packets to it, can carry an identity
/// through tunnels. The identity takes the place of the source MAC there. So the port needs port
/// security, a MAC that follows from its address, and a router on the plain path
/// (`network/topology/domain.rs`), which sets the MACs only on the receiver's node. On the direct
/// path, which has no tunnel, the source MAC is the node's.
fn carries_identities(reader: &mut Reader<'_>, port: &SwitchPort) -> bool {
    // Routers reach a subnet on several nodes by switching. The source MAC is the router's then,
    // and the receiver could not restore it.
    let is_on_one_node = |reader: &mut Reader<'_>, ip| match reach(reader, port.switch, ip) {
        Reach::Subnet(it) => reader.count(cell::NodesOfSubnet(port.switch, it.network)) <= 1,
        Reach::HostRoute(..) => true,
        Reach::None => false,
    };
    !port.is_unguarded()
        && derived_port(reader, port).is_some()
        && (reader.read(cell::PlainRouter(port.switch))).is_some_and(|it| !it.is_direct)
        && port.ips().all(|(_, ip)| is_on_one_node(reader, ip))
}

/// Returns the identity that the packets of a port carry. If several switches have the same
/// identity, only the first of them sends it. So a pod in another namespace gains nothing from
/// labels that collide on purpose.
pub(crate) fn sent(reader: &mut Reader<'_>, port: Uuid, switch: Uuid) -> Option<Identity> {
    let identity = reader.read(cell::Enrolled(port))?.identified?.identity;
    (reader.first(cell::SwitchesWith(identity)) == Some(switch)).then_some(identity)
}

/// Returns true if northd selects the members of a group by labels alone, and not also by a named
/// port.
pub(crate) fn is_by_label(reader: &mut Reader<'_>, group: Uuid) -> bool {
    let ids = reader
        .read(cell::PortGroupRow(group))
        .map(|it| &it.external_ids);
    ids.is_some_and(|it| it.contains_key(keys::SELECTOR) && !it.contains_key(keys::PORT))
}

/// Returns true if an identity can replace the addresses of its ports in a group: all ports with
/// the identity are in the group, and future ones will be too.
pub(crate) fn stands_for(reader: &mut Reader<'_>, group: Uuid, identity: Identity) -> bool {
    reader.is(cell::SelectedByLabel(group))
        && reader.count(cell::SwitchesWith(identity)) == 1
        && reader.count(cell::PortsOfGroupWith(group, identity))
            == reader.count(cell::PortsWith(identity))
}

/// Returns true if all ports of a group have an identity. Only then are packets to them sure to
/// arrive with the identity of their sender.
pub(crate) fn covers(reader: &mut Reader<'_>, group: Uuid) -> bool {
    reader.is_empty(cell::UnidentifiedOf(group))
}

/// Returns the match by which receivers recognize packets from the address `ip` of a group's port.
pub(crate) fn sender(reader: &mut Reader<'_>, group: Uuid, port: Uuid, ip: IpAddr) -> Sender {
    // After a change of labels, a pod's membership says nothing about new pods with its identity.
    let identified = reader
        .read(cell::Enrolled(port))
        .and_then(|it| it.identified);
    let current = identified.filter(|it| it.is_current);
    let identity = current.map(|it| it.identity);
    let identity = identity.filter(|it| reader.is(cell::StandsFor(group, *it)));
    // A port may also send from link-local and unspecified addresses. These carry its identity but
    // are in no set, so the flow also compares the first byte of the address.
    let source = match identity {
        Some(_) => IpNet::new_assert(ip, 8).trunc(),
        None => IpNet::from(ip),
    };
    Sender { source, identity }
}
