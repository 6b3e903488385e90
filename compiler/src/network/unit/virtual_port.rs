//! The flows of a *virtual* port: an address that moves between its *parents*, as with VRRP.
//!
//! The port has no interface, and the switch does not answer for its address. So the parent that
//! has the address answers itself, and routers learn its MAC like that of any
//! [neighbour](super::neighbour). The flows here keep them from learning it from other ports.
//! They also report that parent to the controller, which shows it to clients.
//!
//! Must not: depend on the parent that has the address. It moves without the controller.

use std::net::IpAddr;
use std::sync::Arc;

use etherparse::EtherType;
use openflow_rs::{Field, Match};
use uuid::Uuid;
use weft_expr::Action;
use weft_schema::internal::virtual_parents;

use super::draft::{Draft, datapath_key, physical_flow, port_key};
use super::neighbour;
use crate::cells::cell::{self, Reader};
use crate::edge::announcement::{ADVERTISEMENT, discovery};
use crate::network::model::SwitchPort;
use crate::network::topology::switch_port::diagnostic;
use crate::output::logical_flow::Scope;
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, register::INPORT};
use crate::punts::packet::kind::Kind;

pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid, port: &SwitchPort) {
    let Some(row) = reader.read(cell::SwitchPortRow(uuid)).cloned() else {
        return;
    };
    let option = |key| row.options.get(key).unwrap_or_default();
    let address = option(ADDRESS).parse::<IpAddr>().ok();
    let Some(address) = address.filter(|it| !it.is_unspecified() && !it.is_multicast()) else {
        let message = format!(
            "any port may take the address: options:{ADDRESS} is missing or malformed; set it to one unicast address"
        );
        return reader.diagnose(diagnostic(&row, "options", message));
    };
    let Some(switch) = datapath_key(reader, port.switch) else {
        return;
    };
    // Clients may name a parent before they create it, so only `weft status` reports that.
    let parents = virtual_parents(&row).filter_map(|name| {
        let parent = reader.first(cell::SwitchPortsNamed(Arc::from(name)))?;
        Some((parent, port_key(reader, port.switch, parent)?))
    });
    let (parents, keys): (Vec<_>, Vec<_>) = parents.unzip();
    draft.own("Logical_Switch_Port", uuid, &port.name);
    let domain = Scope::domain(port.switch);
    if !reader.is_empty(cell::RouterPortsOn(port.switch)) {
        let learned = (port.switch, switch, address);
        neighbour::learn_only_from(reader, draft, &domain, learned, &keys);
    }
    let (stage, kind) = (Stage::LsInArpRsp, Kind::VirtualParent);
    let next = draft.actions(reader, stage, &[Action::next()]);
    for (parent, key) in parents.into_iter().zip(keys) {
        let userdata = kind.userdata([uuid, parent].map(Uuid::into_bytes).as_flattened());
        let actions = [&[kind.action(userdata)], &next[..]].concat();
        for message in announcements(address) {
            let from = message
                .exact(Field::Metadata, switch.get())
                .exact(Field::Reg(INPORT), key.get());
            let flow = physical_flow(
                stage.table(),
                priority::VIRTUAL_PARENT,
                from,
                actions.clone(),
            );
            draft.physical(&domain, flow);
        }
    }
}

/// Returns the virtual port and the parent that the userdata of a report names.
#[must_use]
pub fn read_virtual_parent(userdata: &[u8]) -> Option<(Uuid, Uuid)> {
    let (port, parent) = Kind::VirtualParent.body(userdata)?.split_first_chunk()?;
    Some((Uuid::from_bytes(*port), Uuid::from_slice(parent).ok()?))
}

/// Returns the matches of the messages in which a port states that it has an address.
fn announcements(address: IpAddr) -> Vec<Match> {
    match address {
        IpAddr::V4(address) => {
            let arp = Match::new().exact(Field::EthType, EtherType::ARP.0);
            let from = arp.exact(Field::ArpSpa, address.to_bits());
            let gratuitous = from.clone().exact(Field::ArpTpa, address.to_bits());
            vec![
                gratuitous.exact(Field::ArpOp, 1u8),
                from.exact(Field::ArpOp, 2u8),
            ]
        }
        IpAddr::V6(address) => {
            vec![discovery(Match::new(), ADVERTISEMENT).exact(Field::NdTarget, address.to_bits())]
        }
    }
}

const ADDRESS: &str = "virtual-ip";
