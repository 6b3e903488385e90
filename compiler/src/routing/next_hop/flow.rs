//! Connects the watch of a `BFD` row to its router.
//!
//! The *watch* is a port on which Open vSwitch runs BFD (`edge/holder.rs`). These flows exchange
//! packets with it through its *peer* port. Its packets get the addresses of the router and the
//! next hop. Open vSwitch speaks BFD only over IPv4, so the controller converts IPv6 (`relay.rs`).
//!
//! ```text
//!   port with BFD ─▶ its peer ─▶ classify: the router's addresses ─▶ lr_in_arp_resolve ─▶ next hop
//!         ▲                                                                                 │
//!         └────── its peer ◀── lr_in_ip_input: BFD from the next hop to the router ◀────────┘
//! ```

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use etherparse::{EtherType, IpNumber};
use openflow_rs::{Action, Field, Match, PortNo};
use uuid::Uuid;
use weft_schema::{Table as _, nb};

use super::model::{Ends, watch_name};
use super::relay::relay;
use crate::cells::cell::{self, Reader};
use crate::edge::gateway_port::flow::hold;
use crate::network::unit::draft::{Draft, datapath_key, physical_flow, port_key};
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::output::physical::forget_ingress_port;
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, register, table};

/// Writes the flows of a row, on each node that may run its session.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) -> Option<()> {
    let session = reader.read(cell::NextHopSession(uuid)).cloned()?;
    let Ends { port, own, peer } = session.ends?;
    let watch = *reader.read(cell::Watch(watch_name(uuid)))?;
    let router_port = reader.read(cell::RouterPort(port)).cloned()?;
    let router = datapath_key(reader, router_port.router)?.get();
    let port = port_key(reader, router_port.router, port)?.get();
    draft.own(nb::Bfd::NAME, uuid, &peer.to_string());
    let control = |family: EtherType| {
        Match::new()
            .exact(Field::EthType, family.0)
            .exact(Field::IpProto, IpNumber::UDP.0)
            .exact(Field::UdpDst, CONTROL_PORT)
    };
    let sent = control(EtherType::IPV4).exact(Field::InPort, watch.peer());
    let route = |addresses: &[Action], next_hop| {
        let mut actions = vec![Action::set(Field::EthSrc, router_port.mac.to_bits())];
        actions.extend_from_slice(addresses);
        actions.extend([
            Action::set(Field::Metadata, router),
            Action::set(Field::Reg(register::OUTPORT), port),
            next_hop,
            hold(),
            forget_ingress_port(),
            resubmit(Stage::LrInArpResolve.table()),
        ]);
        actions
    };
    let deliver = Action::Output(PortNo::from_u16(watch.peer()));
    let (send, received, receive) = match (own, peer) {
        (IpAddr::V4(own), IpAddr::V4(peer)) => {
            let (own, peer) = (own.to_bits(), peer.to_bits());
            let addresses = [
                Action::set(Field::Ipv4Src, own),
                Action::set(Field::Ipv4Dst, peer),
            ];
            let received = control(EtherType::IPV4)
                .exact(Field::Ipv4Src, peer)
                .exact(Field::Ipv4Dst, own);
            (
                route(&addresses, Action::set(Field::Reg(0), peer)),
                received,
                deliver,
            )
        }
        (IpAddr::V6(own), IpAddr::V6(peer)) => {
            let send = route(&[], Action::set(Field::XxReg(0), peer.to_bits()));
            // The switch cannot check the hop limit of a converted packet (RFC 5881 §5).
            let received = control(EtherType::IPV6)
                .exact(Field::IpTtl, 255u8)
                .exact(Field::Ipv6Src, peer.to_bits())
                .exact(Field::Ipv6Dst, own.to_bits());
            (
                vec![relay([own, peer], &send)?],
                received,
                relay([OF_SWITCH; 2], &[deliver])?,
            )
        }
        _ => return None,
    };
    let received = received
        .exact(Field::Metadata, router)
        .exact(Field::Reg(register::INPORT), port);
    let input = Stage::LrInIpInput.table();
    for flow in [
        physical_flow(table::CLASSIFY, priority::INGRESS_PORT, sent, send),
        physical_flow(input, priority::FROM_NEXT_HOP, received, vec![receive]),
    ] {
        for node in &session.nodes {
            draft.physical(&Scope::At(node.clone()), flow.clone());
        }
    }
    Some(())
}

/// UDP port of BFD on a single hop (RFC 5881 §4).
const CONTROL_PORT: u16 = 3784;
/// The source of the switch's own BFD packets. It accepts any addresses.
const OF_SWITCH: Ipv6Addr = Ipv4Addr::new(169, 254, 1, 1).to_ipv6_mapped();
