//! The steps of a traced packet to the node that runs a router port, and into a physical network.
//! They have no logical flows, so the interpreter models them here.
//!
//! A router with a gateway port is *split*: every node routes between its inside switches, and
//! redirects other packets to the *holder*, the first live node that the port lists. A switch's
//! *uplink* is its `localnet` port to a physical network.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use weft_expr::{Mac, Packet, PortSymbol, Symbol};

use super::{Event, Outlet, Place, Run, Trace, bare, entering};
use crate::edge::gateway_port::flow::is_held;
use crate::network::node::NodeName;
use crate::output::logical_flow::DatapathRef;
use crate::pipeline::stage::Stage;

impl Run<'_> {
    /// Returns the localnet port through which `packet` reaches another node. `None` if the nodes
    /// share no physical network, or if the packet comes from a router.
    pub(super) fn shared_network(
        &self,
        at: &Place,
        node: &NodeName,
        packet: &Packet,
    ) -> Option<Arc<str>> {
        let uplink = self.network.uplink(at.datapath, &at.node)?;
        let is_shared = self.network.uplink(at.datapath, node).as_ref() == Some(&uplink);
        (is_shared && !self.is_from_router(at, packet)).then_some(uplink)
    }

    /// Returns the only node on which a router port has the MAC in this field of the packet. `None`
    /// if every node runs the port.
    pub(super) fn node_of_port(
        &self,
        (router, port): (DatapathRef, &str),
        packet: &Packet,
        field: Symbol,
    ) -> Option<NodeName> {
        let mac = Mac::from_bits(u64::try_from(packet.get(field)).ok()?);
        let residence = self.network.residence(router);
        residence.or_else(|| self.network.node_with_mac(port, mac))
    }

    /// Sends a packet of a split router to its holder, where it enters the router again.
    pub(super) fn redirect(&mut self, at: &Place, packet: &Packet, trace: &mut Trace) {
        let Some(node) = self.network.holder(at.datapath) else {
            return trace.dropped("the router has no holder");
        };
        let (mut entering, trace) = match node == at.node {
            true => (entering(packet), trace),
            false => {
                let (from, to) = (at.node.clone(), node.clone());
                (bare(packet), trace.branch(Event::Tunnelled { from, to }))
            }
        };
        // The bit keeps the packet from being redirected again.
        entering.set(is_held(), 1u8);
        let port = packet.port(PortSymbol::Inport);
        self.enter(&Place { node, ..at.clone() }, port, entering, trace);
    }

    /// Ends a packet that no flow matches, unless it only lacks the MAC of a next hop on a physical
    /// network. A real switch learns that MAC. The trace uses that of a router with the address, or
    /// 0 if it assumes that the next hop exists.
    pub(super) fn miss(&mut self, at: &Place, stage: Stage, packet: &Packet, trace: &mut Trace) {
        let (network, below) = (self.network, trace.branch(Event::Missed(stage)));
        if stage == Stage::LrInArpResolve
            && let Some(Outlet::Joined { datapath, .. }) =
                network.outlet(at.datapath, packet.port(PortSymbol::Outport))
            && network.uplink(datapath, &at.node).is_some()
            && let Some(mac) = (network.router_with(datapath, next_hop(packet)))
                .or(network.assumes_neighbours().then_some(Mac([0; 6])))
            // A router does not send to itself.
            && u128::from(mac.to_bits()) != packet.get(Symbol::EthSrc)
        {
            let mut packet = packet.clone();
            packet.set(Symbol::EthDst, mac);
            self.output(at, &packet, below);
        }
    }

    /// Returns whether a packet may enter a physical network. It must come from a port of this
    /// node, or from a router that runs only on this node. That includes the ARP and ND replies for
    /// such a router to requests from the network.
    pub(super) fn may_leave_by_localnet(&self, at: &Place, packet: &Packet) -> bool {
        let is_answer = packet.get(Symbol::FlagsLoopback) == 1
            && packet.port(PortSymbol::Outport) == packet.port(PortSymbol::Inport);
        (!at.from_outside || (is_answer && self.has_resident(at, packet)))
            && !self.is_from_distributed_router(at, packet)
    }

    /// Returns whether only this node runs a router port of the switch with the packet's source
    /// MAC.
    fn has_resident(&self, at: &Place, packet: &Packet) -> bool {
        let ports = self.network.ports(at.datapath).into_iter();
        let mut outlets = ports.filter_map(|port| self.network.outlet(at.datapath, &port));
        outlets.any(|outlet| match outlet {
            Outlet::Joined { datapath, port } => {
                let node = self.node_of_port((datapath, &port), packet, Symbol::EthSrc);
                node.as_ref() == Some(&at.node)
            }
            _ => false,
        })
    }

    fn is_from_distributed_router(&self, at: &Place, packet: &Packet) -> bool {
        let inport = packet.port(PortSymbol::Inport);
        match self.network.outlet(at.datapath, inport) {
            Some(Outlet::Joined { datapath, port }) => {
                let node = self.node_of_port((datapath, &port), packet, Symbol::EthSrc);
                node.as_ref() != Some(&at.node)
            }
            _ => false,
        }
    }

    fn is_from_router(&self, at: &Place, packet: &Packet) -> bool {
        let inport = packet.port(PortSymbol::Inport);
        let outlet = self.network.outlet(at.datapath, inport);
        matches!(outlet, Some(Outlet::Joined { .. }))
    }
}

/// Returns the next hop that a route has chosen for a packet.
fn next_hop(packet: &Packet) -> IpAddr {
    match (
        packet.get(Symbol::EthType),
        packet.get(Symbol::Reg0).try_into(),
    ) {
        (0x0800, Ok(bits)) => Ipv4Addr::from_bits(bits).into(),
        _ => Ipv6Addr::from_bits(packet.get(Symbol::XxReg0)).into(),
    }
}
