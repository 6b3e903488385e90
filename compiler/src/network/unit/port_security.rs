//! Port security: limits the MACs and IP addresses that a port may send from and receive at
//! (ovn-nb(5), `port_security`).
//!
//! Most flows here allow packets. The rest is dropped by the flows that all switches share, or
//! because no flow matches. This file also enforces `options:weft-peers`, a list of the only
//! networks that a port may exchange packets with. The *askers* (`options:weft-askers`) are peers
//! that get only replies from the port, such as the host that probes a tenant's pod.
//!
//! An *entry* is a MAC with the IP addresses that it may use. The element
//! `VRRPv3 PHYSICAL_MAC [MAC[/LENGTH]]… [IP]…` gives an entry for each virtual MAC, or range of
//! them, that a VRRP router behind the port may take.
//!
//! Must not: use `addresses`. Without `port_security` nothing is checked, as in OVN.

use ipnet::IpNet;
use weft_expr::{Action, Constant, Expr, Mac, Predicate, Symbol, inport, outport};

use super::defaults::{to_group4, to_group6};
use super::draft::Draft;
use crate::network::model::SwitchPort;
use crate::network::model::address::{Security, link_local};
use crate::output::logical_flow::{Datapath, Scope};
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;
use crate::pipeline::tcp_flags::{ACK, RST};

pub(super) fn compile(draft: &mut Draft, datapath: Datapath, port: &SwitchPort, here: &Scope) {
    let mut flows = Flows {
        draft,
        datapath,
        port,
        here,
    };
    flows.admit(priority::SOURCE_MAC, &Expr::True);
    for entry in port.security().iter() {
        match entry.networks.is_empty() {
            true => flows.any_address_of(entry),
            false => flows.networks_of(entry),
        }
        if let Some(physical) = entry.physical {
            flows.messages_from(physical, entry);
        }
    }
    flows.towards_port();
    flows.limit_senders();
}

/// Lets the frames of a port with a VLAN tag pass the check of their source MAC, like its others.
pub(super) fn admit_tagged(draft: &mut Draft, datapath: Datapath, port: &SwitchPort, here: &Scope) {
    let mut flows = Flows {
        draft,
        datapath,
        port,
        here,
    };
    flows.admit(priority::TAGGED, &Predicate::VlanPresent.into());
}

struct Flows<'a> {
    draft: &'a mut Draft,
    datapath: Datapath,
    port: &'a SwitchPort,
    here: &'a Scope,
}

impl Flows<'_> {
    fn add(&mut self, stage: Stage, priority: u16, matches: Expr, actions: Vec<Action>) {
        self.draft.flows(self.datapath, self.here)(stage, priority, matches, actions);
    }

    fn pass(&mut self, stage: Stage, priority: u16, matches: Expr) {
        self.add(stage, priority, matches, vec![Action::next()]);
    }

    /// Adds the flows that check the source MAC of these frames.
    fn admit(&mut self, priority: u16, frames: &Expr) {
        let (port, stage) = (self.port, Stage::LsInCheckPortSec);
        if !port.has_security() {
            let behind = Stage::LsInPreAcl;
            let past = behind.enter();
            let all = inport(port.name.clone()) & self.to_peers() & frames.clone();
            self.add(stage, priority, all, vec![past]);
        }
        let mut macs = Vec::from_iter(port.security().iter().map(macs_of));
        macs.dedup();
        for mac in macs {
            let matches = self.sent_by(mac) & self.to_peers() & frames.clone();
            self.pass(stage, priority, matches);
        }
    }

    fn sent_by(&self, mac: Constant) -> Expr {
        inport(self.port.name.clone()) & Symbol::EthSrc.is(mac)
    }

    /// Matches the packets that the port may send according to its list of peers, or all packets if
    /// it has no list. To peers that are also in `askers`, it may send only replies.
    fn to_peers(&self) -> Expr {
        let peers = self.port.peers.as_deref();
        peers.map_or(Expr::True, |peers| {
            let askers = &self.port.askers;
            let asked = peers.iter().filter(|peer| !askers.contains(peer)).copied();
            let asked: Vec<IpNet> = asked.collect();
            let (ipv4, ipv6) = (Symbol::Ip4Dst, Symbol::Ip6Dst);
            let to_asker = Expr::any(among(askers, ipv4, ipv6));
            exchanged(&asked, ipv4, ipv6) | to_asker & is_answer()
        })
    }

    /// If the port has a list of peers, drops IP packets to it from all other sources.
    fn limit_senders(&mut self) {
        let Some(peers) = self.port.peers.as_deref() else {
            return;
        };
        let heard = exchanged(peers, Symbol::Ip4Src, Symbol::Ip6Src);
        let to = || outport(self.port.name.clone());
        let (heard, others) = (to() & heard, to() & Predicate::Ip);
        let stage = Stage::LsOutCheckPortSec;
        self.add(stage, priority::FROM_PEER, heard, vec![Action::Output]);
        self.add(stage, priority::FROM_STRANGER, others, vec![Action::Drop]);
    }

    /// Adds the ingress flows for an entry with only a MAC. It allows any IP address, but ARP and
    /// ND messages must contain that MAC.
    fn any_address_of(&mut self, entry: &Security) {
        let mac = macs_of(entry);
        let from = self.sent_by(mac);
        let stage = Stage::LsInIpPortSec;
        let own = from.clone() & Predicate::Arp & Symbol::ArpSha.is(mac);
        self.pass(stage, priority::SOURCE_IP, own);
        let foreign = from.clone() & Predicate::Arp;
        self.add(stage, priority::FOREIGN_ARP, foreign, vec![Action::Drop]);
        self.pass(stage, priority::ANY_SOURCE, from.clone());
        let stage = Stage::LsInNdPortSec;
        let own = from.clone() & Predicate::NdNs & Symbol::NdSll.is(mac);
        self.pass(stage, priority::ND_SENDER, own);
        let own = from & Predicate::NdNa & Symbol::NdTll.one_of([Mac::default().into(), mac]);
        self.pass(stage, priority::ND_SENDER, own);
    }

    /// Adds the ingress flows for an entry with a MAC and IP addresses.
    fn networks_of(&mut self, entry: &Security) {
        let mac = macs_of(entry);
        let (from, stage) = (self.sent_by(mac), Stage::LsInIpPortSec);
        let ipv4 = constants(&entry.networks, true);
        if !ipv4.is_empty() {
            let own = from.clone() & Symbol::Ip4Src.one_of(ipv4.clone());
            self.pass(stage, priority::SOURCE_IP, own);
            // A probe for duplicates has no sender address (RFC 5227 §2.1.1).
            let senders = ipv4.into_iter().chain([Constant::new(0)]);
            let arp = Symbol::ArpSha.is(mac) & Symbol::ArpSpa.one_of(senders);
            self.pass(stage, priority::SOURCE_IP, from.clone() & arp);
        }
        let ipv6 = with_link_local(entry);
        if !ipv6.is_empty() {
            let own = from.clone() & Symbol::Ip6Src.one_of(ipv6.clone());
            self.pass(stage, priority::SOURCE_IP, own);
            let stage = Stage::LsInNdPortSec;
            let own = from.clone() & Predicate::NdNs & Symbol::NdSll.is(mac);
            self.pass(stage, priority::ND_SENDER, own);
            let own =
                Symbol::NdTarget.one_of(ipv6) & Symbol::NdTll.one_of([Mac::default().into(), mac]);
            self.pass(stage, priority::ND_SENDER, from & Predicate::NdNa & own);
        }
    }

    /// Adds the flows that accept ARP and ND messages about a virtual MAC from the `physical` one.
    /// A VRRP router sends them from there (RFC 9568 §8.1.2), so all three checks must allow it.
    fn messages_from(&mut self, physical: Mac, entry: &Security) {
        let (mac, from) = (macs_of(entry), self.sent_by(physical.into()));
        let own = |symbol: Symbol, is_ipv4| match entry.networks.is_empty() {
            true => Expr::True,
            false => Expr::any(
                constants(&entry.networks, is_ipv4)
                    .into_iter()
                    .map(|it| symbol.is(it)),
            ),
        };
        let arp = Symbol::ArpSha.is(mac) & own(Symbol::ArpSpa, true);
        let nd = Symbol::NdSll.is(mac) & own(Symbol::Ip6Src, false)
            | Symbol::NdTll.is(mac) & own(Symbol::NdTarget, false);
        let all = from.clone() & (arp | nd.clone());
        self.pass(Stage::LsInCheckPortSec, priority::SOURCE_MAC, all.clone());
        self.pass(Stage::LsInIpPortSec, priority::SOURCE_IP, all);
        self.pass(Stage::LsInNdPortSec, priority::ND_SENDER, from & nd);
    }

    /// Adds the egress flows, which check the destination of packets to the port.
    fn towards_port(&mut self) {
        let stage = Stage::LsOutCheckPortSec;
        let to = outport(self.port.name.clone());
        let output = || vec![Action::Output];
        let security = self.port.security();
        let macs: Vec<Mac> = security.iter().map(|entry| entry.mac).collect();
        // The switch has chosen this port by its `addresses`, so the destination MAC normally needs
        // no check. It does if the port has `unknown`, or a MAC that `port_security` does not list.
        let is_mac_open = !macs.is_empty()
            && (self.port.takes_unknown
                || self
                    .port
                    .addresses
                    .iter()
                    .any(|(mac, _)| !macs.contains(mac)));
        if is_mac_open {
            let foreign = Symbol::EthMcast.is(0) & to.clone();
            self.add(stage, priority::TO_FOREIGN_MAC, foreign, vec![Action::Drop]);
        }
        // Covered ports share their flows for groups (`covered.rs`).
        let is_covered = self.port.is_covered;
        let or_groups = |own: Expr, groups: fn() -> Expr| match is_covered {
            true => own,
            false => own | groups(),
        };
        for entry in security.iter() {
            let to = match is_mac_open {
                true => to.clone() & Symbol::EthDst.is(macs_of(entry)),
                false if macs.iter().any(|mac| *mac != entry.mac) => {
                    to.clone() & (Symbol::EthDst.is(macs_of(entry)) | Symbol::EthMcast.is(1))
                }
                false => to.clone(),
            };
            let priority = match is_mac_open {
                true => priority::TO_SECURED_MAC,
                false => priority::TO_PORT,
            };
            if entry.networks.is_empty() {
                self.add(stage, priority, to, output());
                continue;
            }
            let mut ipv4 = constants(&entry.networks, true);
            if !ipv4.is_empty() {
                ipv4.extend(
                    entry
                        .broadcasts
                        .iter()
                        .map(|address| Constant::from(*address)),
                );
                self.add(
                    stage,
                    priority,
                    to.clone() & or_groups(Symbol::Ip4Dst.one_of(ipv4), to_group4),
                    output(),
                );
            }
            let ipv6 = with_link_local(entry);
            if !ipv6.is_empty() {
                self.add(
                    stage,
                    priority,
                    to.clone() & or_groups(Symbol::Ip6Dst.one_of(ipv6), to_group6),
                    output(),
                );
            }
            if is_mac_open {
                self.add(stage, priority, to & Predicate::Arp, output());
            }
        }
        if security.is_empty() {
            self.add(stage, priority::TO_PORT, to, output());
        }
    }
}

/// Matches ARP, ND, and IP packets in which the field `ipv4` or `ipv6` has the address of a peer.
fn exchanged(peers: &[IpNet], ipv4: Symbol, ipv6: Symbol) -> Expr {
    let neighbours = [Predicate::Arp, Predicate::Nd, Predicate::NdRs];
    let neighbours = neighbours.into_iter().map(Expr::from);
    Expr::any(neighbours.chain(among(peers, ipv4, ipv6)))
}

/// Returns a match for each family of these networks, on the field `ipv4` or `ipv6`.
fn among(networks: &[IpNet], ipv4: Symbol, ipv6: Symbol) -> Vec<Expr> {
    let families = [(ipv4, true), (ipv6, false)].into_iter();
    let families = families.map(|(symbol, is_ipv4)| (symbol, constants(networks, is_ipv4)));
    let families = families.filter(|(_, networks)| !networks.is_empty());
    families
        .map(|(symbol, networks)| symbol.one_of(networks))
        .collect()
}

/// Matches packets that look like replies, without connection tracking: TCP segments with ACK or
/// RST, UDP to the ports that clients use, and all ICMP.
fn is_answer() -> Expr {
    let flag = |flag: u16| Symbol::TcpFlags.is(Constant::masked(flag.into(), flag.into()));
    let datagram = Symbol::UdpDst.is(Constant::masked(ASKING.into(), ASKING.into()));
    let icmp = [Predicate::Icmp4, Predicate::Icmp6].map(Expr::from);
    Expr::any([flag(ACK), flag(RST), datagram].into_iter().chain(icmp))
}

/// Returns the MAC of an entry, or its range of VRRP MACs: the lowest `free_bits` bits may have any
/// value.
fn macs_of(entry: &Security) -> Constant {
    let mask = u128::from(Mac::BROADCAST.to_bits()) >> entry.free_bits << entry.free_bits;
    match entry.free_bits {
        0 => entry.mac.into(),
        _ => Constant::masked(u128::from(entry.mac.to_bits()) & mask, mask),
    }
}

fn constants(networks: &[IpNet], is_ipv4: bool) -> Vec<Constant> {
    let networks = networks
        .iter()
        .filter(|network| network.addr().is_ipv4() == is_ipv4);
    networks
        .map(|network| Constant::prefix(network.addr(), network.prefix_len()))
        .collect()
}

/// Returns the IPv6 networks of an entry. If there are any, adds the link-local address of its MAC.
fn with_link_local(entry: &Security) -> Vec<Constant> {
    let mut ipv6 = constants(&entry.networks, false);
    if !ipv6.is_empty() {
        ipv6.push(Constant::from(link_local(entry.mac)));
    }
    ipv6
}

/// The highest bit of a port number. Ports of clients have it, because
/// `net.ipv4.ip_local_port_range` begins at 32,768.
const ASKING: u16 = 1 << 15;
