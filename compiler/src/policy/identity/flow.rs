//! The flows that carry the [identity](crate::policy::identity) of a sender to the ACLs of the
//! receiver.
//!
//! ```text
//!   sender's port ─▶ registers ─▶ tunnel: source MAC of the inner frame ─▶ registers ─▶ ls_out_acl
//! ```
//!
//! On a node, the 48 bits of the identity are in `reg11[0..15]` and `reg12`. In a tunnel they
//! replace the source MAC, so packets get no longer. The receiving node recognizes an identity by
//! its multicast bit, and computes the original MAC from the source IP address. Only ports whose
//! MAC follows from their address have an identity.
//!
//! A port cannot forge an identity, because switches drop frames from multicast MACs.
//!
//! Must not: replace a source MAC that the receiver needs and cannot compute.

use openflow_rs::{Action as OfAction, Field, Match, Subfield};

use crate::network::model::DERIVED_MAC_HIGH;
use crate::network::unit::draft::Draft;
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::pipeline::register::{FLAGS, ORIGIN, OUTPORT, OWN_MAC, SENDER};
use crate::pipeline::{priority, table};
use crate::policy::identity::model::Identity;
use crate::punts::packet::{IP4, IP6};

/// Adds the flows by which identities enter and leave tunnels.
pub(crate) fn compile_common(draft: &mut Draft) {
    let mut add = draft.physical_flows(&Scope::Everywhere);
    let mac = |offset, bits| Subfield::new(Field::EthSrc, offset, bits);
    let places = [
        (Subfield::new(Field::Reg(ORIGIN), 0, 16), mac(32, 16)),
        (Subfield::new(Field::Reg(SENDER), 0, 32), mac(0, 32)),
    ];
    let send = || Vec::from(places.map(|(register, mac)| OfAction::copy(register, mac)));
    let receive = places.map(|(register, mac)| OfAction::copy(mac, register));
    let of_family = |family: u16| Match::new().exact(Field::EthType, family);
    let switched = |family| of_family(family).masked(Field::Reg(FLAGS), OWN_MAC, OWN_MAC);
    for (family, source) in [IPV4, IPV6] {
        // The MAC does not follow from an unspecified address.
        let unspecified = switched(family).exact(source, 0u8);
        add(table::SENDER, priority::KEEP_MAC, unspecified, Vec::new());
        let others = switched(family);
        add(table::SENDER, priority::IDENTITY_SWITCHED, others, send());
        let mut actions = receive.to_vec();
        actions.extend([
            OfAction::set(Field::EthSrc, u64::from(DERIVED_MAC_HIGH) << 32),
            OfAction::copy(Subfield::new(source, 0, 32), mac(0, 32)),
            resubmit(table::TUNNEL_IN),
        ]);
        let marked = of_family(family).masked(Field::EthSrc, Identity::MARK, Identity::MARK);
        add(table::TUNNEL_IN, priority::IDENTITY_IN, marked, actions);
    }
    let link_local = switched(IPV6.0).masked(IPV6.1, 0xfe80u128 << 112, 0xffc0u128 << 112);
    add(table::SENDER, priority::KEEP_MAC, link_local, Vec::new());
    // A routed packet has no egress port yet. The receiver's router sets its source MAC anyway.
    let routed = Match::new().exact(Field::Reg(OUTPORT), 0u8);
    let routed = routed.masked(Field::Reg(ORIGIN), HAS_IDENTITY, HAS_IDENTITY);
    add(table::SENDER, priority::IDENTITY_ROUTED, routed, send());
    add(table::SENDER, priority::DEFAULT, Match::new(), Vec::new());
}

/// Returns the actions that load the identity of a port into the registers, when a packet enters by
/// that port.
pub(crate) fn enter(identity: Identity) -> [OfAction; 3] {
    let (high, low) = identity.halves();
    [
        OfAction::set(Field::Reg(ORIGIN), high),
        OfAction::set(Field::Reg(SENDER), low),
        OfAction::set(Field::Reg(FLAGS), OWN_MAC),
    ]
}

/// Limits a match to packets with an identity.
pub(crate) fn sent_by(matches: Match, identity: Identity) -> Match {
    let (high, low) = identity.halves();
    let matches = matches.masked(Field::Reg(ORIGIN), high, u16::MAX);
    matches.exact(Field::Reg(SENDER), low)
}

/// [`Identity::MARK`] in its register.
const HAS_IDENTITY: u64 = Identity::MARK >> 32;
/// Ethernet type and source field of IPv4.
const IPV4: (u16, Field) = (IP4, Field::Ipv4Src);
/// The same for IPv6.
const IPV6: (u16, Field) = (IP6, Field::Ipv6Src);
