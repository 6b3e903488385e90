//! Builders for the variants of Open vSwitch's `ct` action, which ACLs, load balancers and NAT use.

use std::net::IpAddr;

use openflow_rs::{Action as OfAction, Ct, Field, Nat, NatDirection, Subfield, Zone};
use weft_expr::{Backend, NatSide, Part, Symbol};

use crate::output::physical::{set_bits, set_flag};
use crate::pipeline::{TableId, register};

/// Returns the conntrack zone of the current port. It is the port's OpenFlow number, from a
/// register.
pub(crate) fn port_zone() -> Zone {
    Zone::Field(Subfield::new(Field::Reg(register::OFPORT), 0, 16))
}

/// Looks up the packet's connection, translates the packet accordingly, and continues in `table`.
pub(crate) fn track(table: TableId) -> OfAction {
    OfAction::Ct(Ct {
        zone: port_zone(),
        table: Some(table.get()),
        actions: vec![OfAction::Nat(Nat::default())],
        ..Ct::default()
    })
}

/// Looks up the packet's connection, and continues in `table` without translating the packet.
pub(crate) fn look_up(table: TableId) -> OfAction {
    OfAction::Ct(Ct {
        zone: port_zone(),
        table: Some(table.get()),
        ..Ct::default()
    })
}

/// Commits the packet's connection, and records whether an ACL blocks it. If `label` is set, its
/// value is copied into the connection's label.
pub(super) fn keep(zone: Zone, is_blocked: bool, label: Option<Part>) -> Ct {
    let bits = super::field::subfield(Symbol::CtBlocked.whole());
    let mark = set_bits(bits.field, is_blocked, bits.mask());
    let copied = label.map(|label| OfAction::Move {
        source: super::field::subfield(label),
        destination: super::field::subfield(Symbol::CtAclLabel.whole()),
    });
    Ct {
        commit: true,
        zone,
        actions: std::iter::once(mark).chain(copied).collect(),
        ..Ct::default()
    }
}

/// Lets the commit of a client's connection change its source port, if the replies would otherwise
/// look like those of another connection. That happens if the client has reached the same endpoint
/// through a load balancer.
pub(crate) fn with_free_port(mut commit: Ct) -> OfAction {
    let nat = Nat {
        direction: Some(NatDirection::Source),
        ..Nat::default()
    };
    commit.actions.insert(0, OfAction::Nat(nat));
    OfAction::Ct(commit)
}

/// Translates the packets of known connections in `zone`, and continues in `table`. With an
/// address, also commits new connections and translates them to it.
pub(crate) fn nat(
    side: NatSide,
    (address, ports): (Option<IpAddr>, Option<(u16, u16)>),
    zone: u16,
    table: TableId,
) -> OfAction {
    let direction = match side {
        NatSide::Source => NatDirection::Source,
        NatSide::Destination => NatDirection::Destination,
    };
    OfAction::Ct(Ct {
        commit: address.is_some(),
        zone: Zone::Number(zone),
        table: Some(table.get()),
        actions: vec![OfAction::Nat(Nat {
            direction: address.map(|_| direction),
            addresses: address.map(|address| (address, None)),
            ports: ports.map(|(first, last)| (first, (last != first).then_some(last))),
            ..Nat::default()
        })],
        ..Ct::default()
    })
}

/// Commits a connection with DNAT to `backend`, sets the bits `marks` in its `ct_mark`, and
/// continues in `table`.
pub(crate) fn translate(backend: Backend, marks: &[Part], table: TableId) -> OfAction {
    let nat = Nat {
        direction: Some(NatDirection::Destination),
        addresses: Some((backend.address, None)),
        ports: backend.port.map(|port| (port, None)),
        ..Nat::default()
    };
    let set = marks.iter().map(|mark| {
        let bits = super::field::subfield(*mark);
        set_flag(bits.field, bits.mask())
    });
    OfAction::Ct(Ct {
        commit: true,
        zone: port_zone(),
        table: Some(table.get()),
        actions: std::iter::once(OfAction::Nat(nat)).chain(set).collect(),
        ..Ct::default()
    })
}
