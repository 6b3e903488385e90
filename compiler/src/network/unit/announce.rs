//! Chooses the addresses that a node announces on a physical network: those of its own ports, and
//! those of routers for which it is a *home*: a node that may use the router's port. If a port has
//! several homes, the first live one uses it, and the others are *standbys*.
//!
//! Each address gets a directive, by which the controller sends the announcement, and a flow in the
//! table `announce`, which passes it to the localnet port.
//!
//! Must not: announce an address from more than one node. A standby drops its announcements.

use std::net::IpAddr;
use std::sync::Arc;

use openflow_rs::{Action as OfAction, Field};
use uuid::Uuid;
use weft_expr::Mac;
use weft_schema::internal::PortRow;

use super::draft::{Draft, datapath_key, physical_flow, port_key};
use crate::cells::cell::{self, Reader};
use crate::edge::announcement::Announcement;
use crate::edge::gateway_port::takeover::Takeover;
use crate::network::model::address::{self, Address};
use crate::network::model::{Link, RouterPort};
use crate::network::node::NodeName;
use crate::network::topology::residence::homes_of_port;
use crate::network::topology::{connected_to, switch_port};
use crate::output::directive::Directive;
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::pipeline::{priority, register, table};

/// Announces addresses of a switch port, if its node has a physical network of the switch.
pub(crate) fn of_port(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    port: (Uuid, Uuid),
    node: &NodeName,
    addresses: impl IntoIterator<Item = (Mac, IpAddr)>,
) {
    add(reader, draft, port, (node, None), addresses);
}

/// Like [`of_port`]. `takeover` has the watches after which a router is announced again.
fn add(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (switch, port): (Uuid, Uuid),
    (node, takeover): (&NodeName, Option<Takeover>),
    addresses: impl IntoIterator<Item = (Mac, IpAddr)>,
) {
    let Some(localnet) = reader.first(cell::Uplink(switch, node.clone())) else {
        return;
    };
    let row = reader.read(cell::SwitchPortRow(port));
    if row.is_some_and(|row| row.options.is_true("disable_garp_rarp")) {
        return;
    }
    let is_router = row.is_some_and(|row| row.kind == "router");
    let keys = (
        datapath_key(reader, switch),
        port_key(reader, switch, port),
        port_key(reader, switch, localnet),
    );
    let (Some(switch), Some(port), Some(localnet)) = keys else {
        return;
    };
    for (mac, address) in addresses {
        let announcement = Announcement {
            switch,
            mac,
            address,
            is_router: is_router && address.is_ipv6(),
        };
        let directive = Directive::Announce {
            announcement,
            takeover: takeover.clone(),
            localnet: Some(localnet),
        };
        draft.directive(&Scope::At(node.clone()), directive);
        let actions = vec![
            OfAction::set(Field::Reg(register::INPORT), port.get()),
            OfAction::set(Field::Reg(register::OUTPORT), localnet.get()),
            resubmit(table::OUTPUT),
        ];
        let flow = physical_flow(
            table::ANNOUNCE,
            priority::ENTRY,
            announcement.matches(),
            actions,
        );
        draft.physical(&Scope::At(node.clone()), flow);
    }
}

/// Announces an address through a router port, on each of its homes.
pub(crate) fn of_router(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router_port: &RouterPort,
    address: (Mac, IpAddr),
) {
    let Link::Switch { switch, port, .. } = router_port.link else {
        return;
    };
    let homes = homes_of_port(reader, router_port);
    for node in &homes {
        of_candidate(reader, draft, (switch, port), (node, &homes), address);
    }
}

/// Announces an address of a switch port on one of its `homes`, whenever that may have taken over.
pub(super) fn of_candidate(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    port: (Uuid, Uuid),
    (node, homes): (&NodeName, &[NodeName]),
    address: (Mac, IpAddr),
) {
    let others = homes.iter().filter(|it| *it != node);
    let watches = others.filter_map(|it| Some(reader.read(cell::Watch(it.clone()))?.port()));
    let (is_first, watches) = (homes.first() == Some(node), watches.collect());
    let takeover = (homes.len() > 1).then_some(Takeover { is_first, watches });
    add(reader, draft, port, (node, takeover), [address]);
}

/// Announces the addresses in the joined switch port's `options:nat-addresses="MAC IP…"`.
pub(crate) fn listed(reader: &mut Reader<'_>, draft: &mut Draft, router_port: &RouterPort) {
    let Some(row) = switch_side(reader, router_port) else {
        return;
    };
    let Some(text) = row.options.get(NAT_ADDRESSES) else {
        return;
    };
    let mut is_valid = true;
    match address::parse(text, &mut |_| is_valid = false) {
        Ok(Address::Router) => {}
        Ok(Address::Known(mac, ips)) if is_valid => {
            for ip in ips {
                of_router(reader, draft, router_port, (mac, ip));
            }
        }
        _ => {
            let message =
                format!(r#"{NAT_ADDRESSES}={text:?} is ignored; write "router" or "MAC IP…""#);
            reader.diagnose(switch_port::diagnostic(&row, "options", message));
        }
    }
}

/// The origin of an address that a router translates: a NAT rule, or a load balancer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Translated {
    Nat,
    Balancer,
}

/// Announces a NAT or virtual address of a router on the connected network that contains it. This
/// requires `options:nat-addresses=router` on the joined switch port, and that no port has the
/// address.
pub(crate) fn translated(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (router, ip): (Uuid, IpAddr),
    kind: Translated,
) {
    if let Some(on) = connected_to(reader, router, ip)
        && let Some(port) = reader.read(cell::RouterPort(on.port)).cloned()
        && let Link::Switch { switch, .. } = port.link
        && let Some(row) = switch_side(reader, &port)
        && row
            .options
            .get(NAT_ADDRESSES)
            .is_some_and(|it| it == "router")
        && (kind == Translated::Nat || !row.options.is_true("exclude-lb-vips-from-garp"))
        && reader.is_empty(cell::AddressClaims(switch, ip))
    {
        of_router(reader, draft, &port, (port.mac, ip));
    }
}

fn switch_side(reader: &mut Reader<'_>, router_port: &RouterPort) -> Option<Arc<PortRow>> {
    let Link::Switch { port, .. } = router_port.link else {
        return None;
    };
    reader.read(cell::SwitchPortRow(port)).cloned()
}

/// OVN's option for additional addresses that a router port announces.
const NAT_ADDRESSES: &str = "nat-addresses";
