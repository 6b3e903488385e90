//! Names the two ends of an *entry*, a flow by which a switch counts connections. The result is the
//! key of the *line* under which the record sums them: sender, receiver, protocol, port, verdict.
//!
//! An entry has addresses, and the *local* port at which the switch counts. That port is one of the
//! ends, unless it is a host's: a host also sends and receives for clients outside the cluster.
//!
//! Must not: name a port outside the local port's *realm*, the switches that routers join to its
//! own. Other realms may use the same addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use weft_compiler::internal::{self as compiler, Pattern, Point};
use weft_schema::internal::{MESH_PROBES, cover::HOST_IDENTITY};
use weft_schema::service::{HAIRPIN, MASQUERADE};

use super::lines::{Key, Side};
use super::peers::{Peer, Peers};
use super::realms::Realms;
use crate::connections::{End, EndKind, Transport, Verdict};
use crate::directory::Directory;

pub(super) struct Naming<'a> {
    pub(super) peers: &'a Peers,
    pub(super) realms: &'a mut Realms,
    pub(super) directory: &'a Directory,
    /// `None` for the port of a physical network, and on the way into another pod network.
    pub(super) local: Option<&'a Arc<Peer>>,
    /// Time of the last connection, in milliseconds since the Unix epoch.
    pub(super) last_ms: u64,
}

impl<'a> Naming<'a> {
    /// Returns the line, and its sender and receiver. `None` if the receiver's own port counts the
    /// same connections, or if they are none.
    pub(super) fn key(&mut self, pattern: &Pattern) -> Option<(Key, [Side; 2])> {
        let is_denied = matches!(
            pattern.point,
            Point::DeniedAtSender | Point::DeniedAtReceiver
        );
        // No program listens there. The userspace datapath reports later fragments with that port.
        if pattern.port == Some(0) && !is_denied {
            return None;
        }
        let is_at_sender = matches!(pattern.point, Point::Balanced | Point::DeniedAtSender);
        let own = self.local.filter(|it| it.group.kind != EndKind::Node);
        let is_hairpin = pattern.source.is_some_and(|it| is(it, HAIRPIN));
        let mut from = self.side(pattern.source, own.filter(|_| is_at_sender || is_hairpin));
        // An entry may outlive its sender, and another pod may have the address by now.
        let is_beside = self.realms.is_beside(self.directory);
        let identity = pattern.identity.filter(|it| *it != 0 && !is_beside);
        let is_replaced = (from.peer.as_ref().and_then(|it| it.identity).zip(identity))
            .is_some_and(|(holder, sender)| holder != sender);
        if is_replaced || identity.is_some() && from.peer.is_none() {
            from = Side::default();
        }
        let to = self.side(pattern.destination, own.filter(|_| !is_at_sender));
        if self.local.is_none()
            && matches!(pattern.point, Point::Delivered | Point::Ongoing)
            && (to.peer.as_ref()).is_some_and(|it| it.group.kind != EndKind::Node || !is_beside)
        {
            return None;
        }
        let all = |kind| Arc::new(End::all(kind, ""));
        // Without an address, only the *identity* is left: the number that packets carry for pods
        // with the same labels. 0 means none. That is an outside client, unless pods also send
        // without a tunnel, and so without their identity.
        let sender = match (&from.peer, from.address, pattern.identity) {
            _ if is_beside && pattern.identity == Some(HOST_IDENTITY.into()) => {
                Arc::new(End::own_node())
            }
            // The host has only lent its address to this client.
            (Some(peer), ..) if is_beside && group_of(peer, &to).is_own_node() => {
                from.peer = None;
                all(EndKind::Outside)
            }
            (Some(_), ..) | (_, Some(_), _) => sender_of(&from, &to),
            (.., Some(0)) if !self.realms.has_direct_path(self.directory) => all(EndKind::Outside),
            (.., identity) => identity
                .and_then(|it| self.peers.identified(it))
                .unwrap_or_else(|| all(EndKind::Any)),
        };
        let receiver = match (&to.peer, to.address) {
            (None, None) if is_at_sender => all(EndKind::Any),
            _ => receiver_of(&to, &from),
        };
        let key = Key {
            from: sender,
            to: receiver,
            protocol: pattern.protocol.map(transport),
            port: pattern.port,
            verdict: match is_denied {
                true => Verdict::Denied,
                false => Verdict::Allowed,
            },
        };
        Some((key, [from, to]))
    }

    /// Returns the sender and the receiver of a connection that a local proxy has carried.
    pub(super) fn ends(&mut self, client: IpAddr, server: IpAddr) -> [Arc<End>; 2] {
        let [from, to] = [client, server].map(|it| self.side(Some(it), None));
        [sender_of(&from, &to), receiver_of(&to, &from)]
    }

    /// `own` is the local port, if it is known to be this end.
    fn side(&mut self, address: Option<IpAddr>, own: Option<&'a Arc<Peer>>) -> Side {
        let peer = address.and_then(|it| self.holder(it)).or(own);
        Side {
            peer: peer.cloned(),
            address,
        }
    }

    /// The port that had an address at the last connection, or else the node that has it.
    fn holder(&mut self, address: IpAddr) -> Option<&'a Arc<Peer>> {
        let holders = || self.peers.holders(address, self.last_ms);
        // A port whose labels have lately changed is among them several times.
        let only = || {
            holders()
                .next()
                .filter(|one| holders().all(|it| it.row == one.row))
        };
        let holder = match self.local {
            // The counts of a namespace's last pod arrive after its switch has left the router.
            Some(local) => holders()
                .find(|it| self.realms.are_joined([local.row, it.row], self.directory))
                .or_else(|| {
                    let is_lost = |port| self.realms.is_lost(port);
                    only().filter(|it| is_lost(local.row) || is_lost(it.row))
                }),
            None => only(),
        };
        holder.or_else(|| self.peers.node_with(address))
    }
}

fn sender_of(from: &Side, to: &Side) -> Arc<End> {
    match (&from.peer, from.address) {
        (Some(peer), _) => group_of(peer, to),
        (_, Some(it)) if MESH_PROBES.contains(&it) => Arc::new(End::own_node()),
        (_, Some(it)) if is(it, MASQUERADE) => Arc::new(End::all(EndKind::Node, "")),
        _ => Arc::new(End::all(EndKind::Outside, "")),
    }
}

fn receiver_of(to: &Side, from: &Side) -> Arc<End> {
    match &to.peer {
        Some(peer) => group_of(peer, from),
        None => Arc::new(End {
            address: to.address,
            ..End::all(EndKind::Outside, "")
        }),
    }
}

/// Returns the end for a peer. Policies treat the host of a pod's own node unlike all others.
pub(super) fn group_of(peer: &Peer, other: &Side) -> Arc<End> {
    let pod = other
        .peer
        .as_ref()
        .filter(|it| it.group.kind != EndKind::Node);
    let is_on_same_node = peer.node.is_some() && pod.is_some_and(|it| it.node == peer.node);
    match peer.group.kind == EndKind::Node && is_on_same_node {
        true => Arc::new(End::own_node()),
        false => Arc::clone(&peer.group),
    }
}

fn is(address: IpAddr, (ipv4, ipv6): (Ipv4Addr, Ipv6Addr)) -> bool {
    address == ipv4 || address == ipv6
}

fn transport(protocol: compiler::Transport) -> Transport {
    match protocol {
        compiler::Transport::Tcp => Transport::Tcp,
        compiler::Transport::Udp => Transport::Udp,
        compiler::Transport::Sctp => Transport::Sctp,
        compiler::Transport::Icmp => Transport::Icmp,
    }
}
