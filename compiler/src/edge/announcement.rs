//! Gratuitous ARP requests (RFC 5227 §2.3) and unsolicited neighbour advertisements (RFC 4861
//! §7.2.6), which show a physical network where an address is now.
//!
//! A [directive](crate::output::directive) lets the controller create such a message. A flow of
//! [`table::ANNOUNCE`] matches it, and sends it to its network.

use std::net::{IpAddr, Ipv6Addr};

use etherparse::{EtherType, IpNumber};
use openflow_rs::{Action, Field, Match};
use weft_expr::Mac;

use crate::output::lowering::resubmit;
use crate::pipeline::{DatapathKey, table};
use crate::punts::packet::{Envelope, IP6, arp_request};

/// An address on a switch with a physical network.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Announcement {
    pub(crate) switch: DatapathKey,
    pub(crate) mac: Mac,
    pub(crate) address: IpAddr,
    /// True for an IPv6 address of a router. Hosts stop using a router that omits this flag.
    pub(crate) is_router: bool,
}

impl Announcement {
    /// Creates an announcement from the result of [`Announcement::parts`].
    #[doc(hidden)]
    #[must_use]
    pub fn from_parts(switch: DatapathKey, mac: Mac, address: IpAddr, is_router: bool) -> Self {
        Announcement {
            switch,
            mac,
            address,
            is_router,
        }
    }

    /// Returns the switch, the MAC, the address, and whether it has the flag of an IPv6 router.
    #[doc(hidden)]
    #[must_use]
    pub fn parts(self) -> (DatapathKey, Mac, IpAddr, bool) {
        (self.switch, self.mac, self.address, self.is_router)
    }

    pub(crate) fn matches(self) -> Match {
        let mut any = Match::new().exact(Field::Metadata, self.switch.get());
        if self.is_router {
            any = any.exact(IS_ROUTER, 1u8);
        }
        let (frames, mac) = from_owner(any, self.address);
        frames.exact(mac, self.mac.to_bits())
    }

    /// Returns the frame.
    #[must_use]
    pub fn frame(self) -> Vec<u8> {
        frame((self.mac, self.address), self.is_router)
    }

    /// Returns the actions that send the frame.
    #[must_use]
    pub fn actions(self) -> Vec<Action> {
        let mut actions = vec![Action::set(Field::Metadata, self.switch.get())];
        actions.extend(self.is_router.then(|| Action::set(IS_ROUTER, 1u8)));
        actions.push(resubmit(table::ANNOUNCE));
        actions
    }
}

/// Returns the frame that announces an address to all neighbours.
pub(crate) fn frame((mac, own): (Mac, IpAddr), is_router: bool) -> Vec<u8> {
    match own {
        IpAddr::V4(address) => arp_request((mac, address), address),
        IpAddr::V6(address) => {
            let body = [&address.octets()[..], &[TARGET_OPTION, 1], &mac.0].concat();
            let flags = if is_router {
                ROUTER | OVERRIDE
            } else {
                OVERRIDE
            };
            let envelope = Envelope::new((mac, own), (ALL_NODES.0, ALL_NODES.1.into()));
            let frame = envelope.icmp((ADVERTISEMENT, 0), flags, &body);
            frame.unwrap_or_default()
        }
    }
}

/// Limits a match to the frames whose sender states that it has an address. Also returns their
/// field with the sender's MAC.
pub(crate) fn from_owner(any: Match, address: IpAddr) -> (Match, Field) {
    match address {
        IpAddr::V4(address) => {
            let arp = any.exact(Field::EthType, EtherType::ARP.0);
            (arp.exact(Field::ArpSpa, address.to_bits()), Field::ArpSha)
        }
        IpAddr::V6(address) => {
            let all = discovery(any, ADVERTISEMENT);
            (all.exact(Field::NdTarget, address.to_bits()), Field::NdTll)
        }
    }
}

/// Limits a match to neighbour discovery messages of one type.
pub(crate) fn discovery(matches: Match, kind: u8) -> Match {
    matches
        .exact(Field::EthType, IP6)
        .exact(Field::IpProto, IpNumber::IPV6_ICMP.0)
        .exact(Field::Icmpv6Type, kind)
        .exact(Field::Icmpv6Code, 0u8)
}

/// Types of ICMPv6 messages, flags of an advertisement, and the type of its option with the MAC
/// (RFC 4861 §4.3, §4.4 and §4.6).
pub(crate) const SOLICITATION: u8 = 135;
pub(crate) const ADVERTISEMENT: u8 = 136;
const ROUTER: u32 = 1 << 31;
pub(crate) const SOLICITED: u32 = 1 << 30;
pub(crate) const OVERRIDE: u32 = 1 << 29;
pub(crate) const TARGET_OPTION: u8 = 2;

pub(crate) const ALL_NODES: (Mac, Ipv6Addr) = (
    Mac([0x33, 0x33, 0, 0, 0, 1]),
    Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1),
);
/// Stands for the flag [`ROUTER`] in a flow, because the kernel datapath cannot match that.
pub(crate) const IS_ROUTER: Field = Field::Reg(1);
