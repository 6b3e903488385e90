//! Identities: which ports have one, and where it can stand for their addresses.
//!
//! ```text
//!   ports with an identity ─┐
//!                           ├─ equal: one flow for the identity in `$group_ip4`
//!   those in a group ───────┘  else:  one flow for each address
//! ```
//!
//! Both are counted, so an identity that different pods share by accident allows nothing that their addresses would not.
//!
//! Must not: make flows.

use std::net::IpAddr;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::keys;

use crate::cell::{self, Reader};
use crate::host_route::row::{Reach, reach};
use crate::identity::model::{Identified, Identity, Sender};
use crate::model::SwitchPort;
use crate::topology::derived_port;

/// The identity of a port. `None` if its row has none, or if some of its packets could not carry one.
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

/// Returns true if tunnels can replace the source MAC of all packets from a port, and of all routed packets to it.
fn carries_identities(reader: &mut Reader<'_>, port: &SwitchPort) -> bool {
    // Routers reach a subnet on several nodes by switching. The source MAC is the router's then, and the receiver could not restore it.
    let is_on_one_node = |reader: &mut Reader<'_>, ip| match reach(reader, port.switch, ip) {
        Reach::Subnet(it) => reader.count(cell::NodesOfSubnet(port.switch, it.network)) <= 1,
        Reach::HostRoute(..) => true,
        Reach::None => false,
    };
    !port.is_unguarded()
        && derived_port(reader, port).is_some()
        && reader.read(cell::PlainRouter(port.switch)).is_some()
        && port.ips().all(|(_, ip)| is_on_one_node(reader, ip))
}

/// The identity that packets of a port carry. An identity belongs to its first switch, so labels that collide on purpose gain nothing.
pub(crate) fn sent(reader: &mut Reader<'_>, port: Uuid, switch: Uuid) -> Option<Identity> {
    let identity = reader.read(cell::Identified(port))?.identity;
    (reader.first(cell::SwitchesWith(identity)) == Some(switch)).then_some(identity)
}

/// Returns true if labels alone decide about the members of a group.
pub(crate) fn is_by_label(reader: &mut Reader<'_>, group: Uuid) -> bool {
    let ids = reader
        .read(cell::PortGroupRow(group))
        .map(|it| &it.external_ids);
    ids.is_some_and(|it| it.contains_key(keys::SELECTOR) && !it.contains_key(keys::PORT))
}

/// Returns true if all ports with an identity are in a group, and future ones will be too.
pub(crate) fn stands_for(reader: &mut Reader<'_>, group: Uuid, identity: Identity) -> bool {
    reader.is(cell::SelectedByLabel(group))
        && reader.count(cell::SwitchesWith(identity)) == 1
        && reader.count(cell::PortsOfGroupWith(group, identity))
            == reader.count(cell::PortsWith(identity))
}

/// Returns true if all ports of a group have an identity, so that packets to them carry that of their senders.
pub(crate) fn covers(reader: &mut Reader<'_>, group: Uuid) -> bool {
    reader.is_empty(cell::UnidentifiedOf(group))
}

/// How receivers recognize packets from an address of a group's port.
pub(crate) fn sender(reader: &mut Reader<'_>, group: Uuid, port: Uuid, ip: IpAddr) -> Sender {
    // After a change of labels, a pod's membership says nothing about new pods with its identity.
    let current = reader
        .read(cell::Identified(port))
        .filter(|it| it.is_current);
    let identity = current.map(|it| it.identity);
    let identity = identity.filter(|it| reader.is(cell::StandsFor(group, *it)));
    // A port may also send from link-local and unspecified addresses, which are in no set. Their first byte differs.
    let source = match identity {
        Some(_) => IpNet::new_assert(ip, 8).trunc(),
        None => IpNet::from(ip),
    };
    Sender { source, identity }
}
