//! Answers ARP requests and neighbour solicitations for a held address, and announces it.
//!
//! Several nodes are *candidates* for the address, and the first live one is its *holder*. An
//! OpenFlow group finds that node by *watch* ports, which run BFD (`edge/holder.rs`).
//!
//! ```text
//!   client ─▶ interface ─▶ weft0 ─▶ classify: turns the request into its answer ─┐
//!                                   controller: an announcement ─────────────────┤
//!   client ◀─ interface ◀─ weft0 ◀─ holder ◀─ group ◀─ announce: sets the MAC ◀──┘
//! ```
//!
//! The host's packet filter passes these frames between its interface and `weft0`. Answers have the
//! MAC of that interface, so clients send their packets to the host, which routes them into
//! `weft0`. Every candidate has the flows, and the group drops the frame on all but the holder.
//!
//! A [`HeldAddress`] lets the controller announce the address.

use std::net::{IpAddr, Ipv6Addr};

use etherparse::EtherType;
use openflow_rs::{Action, Field, Match, PortNo};
use uuid::Uuid;
use weft_expr::Mac;

use super::claim;
use super::flow::{Purpose, compile_group};
use super::model::{HeldAddress, Outlet};
use super::row::outlet;
use crate::cells::cell::{self, Reader};
use crate::edge::announcement::{
    self, ADVERTISEMENT, ALL_NODES, OVERRIDE, SOLICITATION, SOLICITED, TARGET_OPTION, discovery,
    from_owner,
};
use crate::network::node::NodeName;
use crate::network::unit::draft::{Draft, physical_flow};
use crate::output::directive::Directive;
use crate::output::logical_flow::Scope;
use crate::output::lowering::{resubmit, set_by_stack};
use crate::output::physical::forget_ingress_port;
use crate::pipeline::{GroupId, priority, register, table};

impl HeldAddress {
    /// Returns the actions and the frame that ask whether another machine has the address. `None`
    /// on all but the first candidate.
    #[must_use]
    pub fn search(&self) -> Option<(Vec<Action>, Vec<u8>)> {
        let (mac, host) = self.preferred.is_empty().then_some(self.outlet)?;
        Some((
            vec![Action::Output(PortNo::from_u16(host))],
            claim::search(self.address, mac)?,
        ))
    }

    /// Returns a gratuitous ARP request (RFC 5227 §2.3), or an unsolicited neighbour advertisement
    /// (RFC 4861 §7.2.6). The holder's flow fills in its MAC.
    #[must_use]
    pub fn frame(&self) -> Vec<u8> {
        announcement::frame((PLACEHOLDER, self.address), false)
    }

    /// Returns the actions that send the frame, if this node is the holder.
    #[must_use]
    pub fn if_held() -> Vec<Action> {
        vec![Purpose::OnlyFromHolder.set(), resubmit(table::ANNOUNCE)]
    }

    /// Returns the actions that let the holder send the frame, whichever candidate that is.
    #[must_use]
    pub fn by_holder() -> Vec<Action> {
        vec![Purpose::PassToHolder.set(), resubmit(table::ANNOUNCE)]
    }
}

/// Writes the group that chooses the holder on `user`. On a candidate, adds the flows for the
/// group's addresses.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, group: Uuid, user: &NodeName) {
    let Some(id) = compile_group(reader, draft, group, &Scope::At(user.clone())) else {
        return;
    };
    let resolved = reader.read(cell::HolderGroup(group)).cloned();
    let Some(resolved) = resolved.filter(|it| it.candidates.contains(user)) else {
        return;
    };
    let mut preferred = Vec::new();
    for candidate in resolved.candidates.iter().take_while(|it| *it != user) {
        let watch = reader.read(cell::Watch(candidate.clone()));
        preferred.extend(watch.map(|it| it.port()));
    }
    let here = Scope::At(user.clone());
    for address in &resolved.addresses {
        let mac = |node| Some(outlet(reader, node, *address)?.uplink.mac);
        let macs = Vec::from_iter(resolved.candidates.iter().filter_map(mac));
        let Some(outlet) = outlet(reader, user, *address) else {
            continue;
        };
        let frames = from_owner(Match::new(), *address).0;
        draft.physical(&here, claim::flow(*address, frames, outlet.host, &macs));
        let (request, answer) = answer(*address, outlet);
        let flow = physical_flow(table::CLASSIFY, priority::HELD_ADDRESS, request, answer);
        draft.physical(&here, flow);
        let held = HeldAddress {
            address: *address,
            preferred: preferred.clone(),
            outlet: (outlet.uplink.mac, outlet.host.get()),
        };
        draft.directive(&here, Directive::Hold(held));
        let (frame, send) = send(*address, outlet, id);
        let flow = physical_flow(table::ANNOUNCE, priority::ENTRY, frame, send);
        draft.physical(&here, flow);
        if let IpAddr::V6(address) = *address {
            let (probes, defence) = defend(address, outlet);
            let flow = physical_flow(table::CLASSIFY, priority::NO_ASKER, probes, defence);
            draft.physical(&here, flow);
        }
    }
}

/// Returns the match for probes of a machine that wants the address too, and the actions that turn
/// one into an advertisement to all nodes (RFC 4861 §7.2.4). It has no option with a MAC, because a
/// probe has no room for one.
fn defend(address: Ipv6Addr, outlet: Outlet) -> (Match, Vec<Action>) {
    let probes = solicitations(outlet).exact(Field::Ipv6Src, 0u8);
    let mut actions = vec![
        Action::set(Field::EthDst, ALL_NODES.0.to_bits()),
        Action::set(Field::Ipv6Dst, ALL_NODES.1.to_bits()),
        Action::set(Field::Ipv6Src, address.to_bits()),
        Action::set(Field::Icmpv6Type, ADVERTISEMENT),
        forget_ingress_port(),
    ];
    actions.extend(HeldAddress::if_held());
    (probes.exact(Field::NdTarget, address.to_bits()), actions)
}

/// Returns the match for requests about an address, and the actions that turn one into its answer.
fn answer(address: IpAddr, outlet: Outlet) -> (Match, Vec<Action>) {
    let (request, mut actions) = match address {
        IpAddr::V4(address) => (
            Match::new()
                .exact(Field::InPort, outlet.host.get())
                .exact(Field::EthType, EtherType::ARP.0)
                .exact(Field::ArpOp, 1u8)
                .exact(Field::ArpTpa, address.to_bits()),
            vec![
                Action::set(Field::ArpOp, 2u8),
                Action::copy(Field::ArpSha, Field::ArpTha),
                Action::copy(Field::ArpSpa, Field::ArpTpa),
                Action::set(Field::ArpSpa, address.to_bits()),
            ],
        ),
        IpAddr::V6(address) => {
            let mut actions = vec![
                Action::copy(Field::Ipv6Src, Field::Ipv6Dst),
                Action::set(Field::Ipv6Src, address.to_bits()),
                Action::set(Field::Icmpv6Type, ADVERTISEMENT),
            ];
            let flags = SOLICITED | OVERRIDE;
            set_by_stack(Field::NdReserved.into(), flags.into(), &mut actions);
            set_by_stack(
                Field::NdOptionsType.into(),
                TARGET_OPTION.into(),
                &mut actions,
            );
            let request = solicitations(outlet).exact(Field::NdTarget, address.to_bits());
            (request, actions)
        }
    };
    actions.push(Action::copy(Field::EthSrc, Field::EthDst));
    actions.push(forget_ingress_port());
    actions.extend(HeldAddress::if_held());
    (request, actions)
}

/// Returns the match for answers and announcements of an address, and the actions that give one
/// the MAC of this node's interface and send it.
fn send(address: IpAddr, outlet: Outlet, group: GroupId) -> (Match, Vec<Action>) {
    let any = Match::new().exact(Field::Metadata, 0u8);
    let (frames, own) = from_owner(any, address);
    let mac = outlet.uplink.mac.to_bits();
    let actions = vec![
        Action::set(Field::EthSrc, mac),
        Action::set(own, mac),
        Action::set(Field::Reg(register::OFPORT), outlet.host.get()),
        Action::Group(group.get()),
    ];
    (frames, actions)
}

/// Matches the solicitations that the host has passed on. One that it has routed has a lower hop
/// limit (RFC 4861 §7.1.1).
fn solicitations(outlet: Outlet) -> Match {
    let from_host = Match::new().exact(Field::InPort, outlet.host.get());
    discovery(from_host, SOLICITATION).exact(Field::IpTtl, u8::MAX)
}

/// Stands for the holder's MAC in an announcement.
const PLACEHOLDER: Mac = Mac([2, 0, 0, 0, 0, 0]);
