//! What becomes of a traced packet after the flows have passed it to a host.
//!
//! A *host* is a node's own network stack. It refuses the destinations of the setting
//! `blockedForPods`, except for one port, `Blocked::EXCEPT`. An *egress address* is the source that
//! an EgressIP gives to packets.

use std::net::IpAddr;
use std::num::NonZeroU16;

use weft_compiler::Compiler;
use weft_compiler::internal::{Outcome, host_blocks};
use weft_expr::{Packet, Symbol};
use weft_schema::internal::settings::Blocked;

use super::paths::{destination, source};
use crate::directory::{Directory, host_of};
use crate::facts::{Hop, PathFacts};
use crate::holders::Held;

/// A packet as the host of a node receives it.
pub(super) struct Exit<'a> {
    node: &'a str,
    packet: &'a Packet,
}

/// Returns the copies of a packet that hosts receive.
pub(super) fn of<'a>(directory: &'a Directory, outcome: &'a Outcome) -> Vec<Exit<'a>> {
    let exits = outcome.deliveries.iter().filter_map(|it| {
        Some(Exit {
            node: host_of(directory.port(&it.port)?)?,
            packet: &it.packet,
        })
    });
    exits.collect()
}

/// Ends a path at its last host, if that refuses all copies that it receives.
pub(super) fn refuse_blocked(path: &mut PathFacts, exits: &[Exit<'_>], compiler: &Compiler) {
    let is_last = |exit: &&Exit<'_>| {
        path.is_delivered && path.hops.last() == Some(&Hop::Named(format!("node/{}", exit.node)))
    };
    let blocked = exits
        .iter()
        .filter(is_last)
        .map(|it| Some((it.node, it.blocked(compiler)?)));
    if let Some((node, what)) = blocked
        .collect::<Option<Vec<_>>>()
        .and_then(|mut it| it.pop())
    {
        path.stop(
            &format!("Refused on {node}"),
            format!("blockedForPods has {what}"),
        );
        path.notes = vec!["Only pods on the host's network reach it.".to_owned()];
        (path.is_delivered, path.result) = (false, "dropped".to_owned());
    }
}

impl Exit<'_> {
    /// Returns the packet's source, if that is an egress address whose replies need a route.
    pub(super) fn routed_source(&self, held: &[Held]) -> Option<IpAddr> {
        Some(source(self.packet))
            .filter(|own| held.iter().any(|it| it.address == *own && it.needs_route))
    }

    fn blocked(&self, compiler: &Compiler) -> Option<Blocked> {
        let port = |protocol, symbol| {
            let number = u16::try_from(self.packet.get(symbol)).ok();
            number.filter(|_| self.packet.get(Symbol::IpProto) == protocol)
        };
        let (tcp, udp) = (port(TCP, Symbol::TcpDst), port(UDP, Symbol::UdpDst));
        let address = destination(self.packet).map(Blocked::Address);
        let mut all = address
            .into_iter()
            .chain(tcp.and_then(NonZeroU16::new).map(Blocked::Port));
        all.find(|it| tcp.or(udp) != Some(Blocked::EXCEPT) && host_blocks(compiler, self.node, *it))
    }
}

/// IP protocols.
const TCP: u128 = 6;
const UDP: u128 = 17;
