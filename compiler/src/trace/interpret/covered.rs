//! The way of a packet through another pod network (`network/unit/covered.rs`).
//!
//! Must not: assume more than that this network delivers a packet unchanged to its destination.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use weft_expr::{Packet, PortSymbol, Symbol};

use super::{Event, Outlet, Place, Run, Trace, bare};
use crate::pipeline::OTHER_NETWORK;
use crate::punts::packet::{IP4, IP6};

impl Run<'_> {
    /// Sends a packet of the host that `port` stands for, or one that this host forwards. Only
    /// the first has `origin.host`, because a masqueraded one has the host's address too.
    pub(super) fn send_from_host(
        &mut self,
        at: &Place,
        port: &str,
        packet: &Packet,
        trace: &mut Trace,
    ) {
        let source = address(packet, [Symbol::Ip4Src, Symbol::Ip6Src]);
        let sender = source.and_then(|it| self.network.covered_port(it));
        let is_own = sender.is_some_and(|(_, sender)| *sender == *port)
            && packet.get(Symbol::OriginHost) == 1;
        let mut packet = bare(packet);
        packet.set(Symbol::OriginHost, u8::from(is_own));
        self.cross(at, &packet, trace);
    }

    /// Continues in the egress pipeline of the covered port with the packet's destination. Any
    /// other packet leaves by the port with that address, or by none.
    pub(super) fn cross(&mut self, at: &Place, packet: &Packet, trace: &mut Trace) {
        let destination = address(packet, [Symbol::Ip4Dst, Symbol::Ip6Dst]);
        let receiver = destination.and_then(|it| self.network.covered_port(it));
        let (datapath, port) = receiver.unwrap_or((at.datapath, OTHER_NETWORK.into()));
        let to = match self.network.outlet(datapath, &port) {
            Some(Outlet::Bound(node)) => Some(node),
            _ => None,
        };
        let trace = trace.branch(Event::Crossed {
            from: at.node.clone(),
            to: to.clone(),
        });
        let mut packet = match to.as_ref() == Some(&at.node) {
            true => packet.clone(),
            false => bare(packet),
        };
        let has_flows = to.is_some() && !self.network.is_other_host(&port);
        let at = Place {
            node: to.unwrap_or_else(|| at.node.clone()),
            datapath,
            from_outside: false,
        };
        if has_flows {
            packet.set_port(PortSymbol::Outport, port);
            self.egress(&at, &packet, trace);
        } else {
            self.deliver(&at, port, &packet, trace);
        }
    }
}

/// Returns the value of the field for the packet's family. `None` if it is no IP packet.
fn address(packet: &Packet, [ipv4, ipv6]: [Symbol; 2]) -> Option<IpAddr> {
    match u16::try_from(packet.get(Symbol::EthType)).ok()? {
        IP4 => Some(Ipv4Addr::from_bits(packet.get(ipv4).try_into().ok()?).into()),
        IP6 => Some(Ipv6Addr::from_bits(packet.get(ipv6)).into()),
        _ => None,
    }
}
