//! Connects the watch of a `BFD` row to its router.
//!
//! ```text
//!   port with BFD ─▶ its peer ─▶ classify: the router's addresses ─▶ lr_in_arp_resolve ─▶ next hop
//!         ▲                                                                                 │
//!         └────── its peer ◀── lr_in_ip_input: BFD from the next hop to the router ◀────────┘
//! ```

use etherparse::{EtherType, IpNumber};
use openflow_rs::{Action, Field, Match, PortNo};
use uuid::Uuid;
use weft_schema::{Table as _, nb};

use super::model::{Ends, watch_name};
use crate::cell::{self, Reader};
use crate::gateway_port::flow::hold;
use crate::holder::flow::forget_ingress_port;
use crate::logical_flow::Scope;
use crate::lowering::resubmit;
use crate::pipeline::{Stage, priority, register, table};
use crate::unit::draft::{Draft, datapath_key, physical_flow, port_key};

/// Writes the flows of a row, on each node that may run its session.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) -> Option<()> {
    let session = reader.read(cell::NextHopSession(uuid)).cloned()?;
    let Ends { port, own, peer } = session.ends?;
    let watch = *reader.read(cell::Watch(watch_name(uuid)))?;
    let router_port = reader.read(cell::RouterPort(port)).cloned()?;
    let router = datapath_key(reader, router_port.router)?.get();
    let port = port_key(reader, router_port.router, port)?.get();
    draft.own(nb::Bfd::NAME, uuid, &peer.to_string());
    let control = Match::new()
        .exact(Field::EthType, EtherType::IPV4.0)
        .exact(Field::IpProto, IpNumber::UDP.0)
        .exact(Field::UdpDst, CONTROL_PORT);
    let sent = control.clone().exact(Field::InPort, watch.peer());
    let send = vec![
        Action::set(Field::EthSrc, router_port.mac.to_bits()),
        Action::set(Field::Ipv4Src, own.to_bits()),
        Action::set(Field::Ipv4Dst, peer.to_bits()),
        Action::set(Field::Metadata, router),
        Action::set(Field::Reg(register::OUTPORT), port),
        Action::set(Field::Reg(0), peer.to_bits()),
        hold(),
        forget_ingress_port(),
        resubmit(Stage::LrInArpResolve.table()),
    ];
    let received = control
        .exact(Field::Metadata, router)
        .exact(Field::Reg(register::INPORT), port)
        .exact(Field::Ipv4Src, peer.to_bits())
        .exact(Field::Ipv4Dst, own.to_bits());
    let receive = vec![Action::Output(PortNo::from_u16(watch.peer()))];
    let input = Stage::LrInIpInput.table();
    for flow in [
        physical_flow(table::CLASSIFY, priority::INGRESS_PORT, sent, send),
        physical_flow(input, priority::FROM_NEXT_HOP, received, receive),
    ] {
        for node in &session.nodes {
            draft.physical(&Scope::At(node.clone()), flow.clone());
        }
    }
    Some(())
}

/// UDP port of BFD on a single hop (RFC 5881 §4).
const CONTROL_PORT: u16 = 3784;
