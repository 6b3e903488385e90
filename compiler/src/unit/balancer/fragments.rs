//! Fragments of a datagram that opens a connection to a virtual address.
//!
//! The kernel's datapath reassembles them, and uses none of these flows. The userspace datapath does so only within `ct`: it holds the fragments until
//! the last one arrives, and then continues with all of them, each with the registers of that last one. Only the first fragment has a port. In Open
//! vSwitch 3.1 the others lack `ct_tp_dst` too. So these flows let the first fragment arrive last, with its port in a register:
//!
//! ```text
//!   ls_in_lb ─┬─ 1. ct(another zone) ─▶ fragments: only the later ones ────────────────────┐
//!             └─ 2. ct(port's zone)  ─▶ fragments: only the first, reg0[16..31] = port ────┴─▶ ct ─▶ ls_in_lb
//! ```
//!
//! Must not: change a register between the two look-ups. They would get different recirculation IDs, and their fragments would not meet.

use openflow_rs::{Action as OfAction, Ct, Field, Match, Subfield, Zone};

use crate::logical_flow::Scope;
use crate::lowering::{look_up, subfield, track};
use crate::pipeline::register::balancing::{datagram_port, is_balanced};
use crate::pipeline::{DatapathKind, Stage, table, zone};
use crate::punt::packet::{IP4, IP6, UDP};
use crate::unit::draft::{Draft, physical_flow};

pub(super) fn compile(draft: &mut Draft, scope: &Scope) {
    let mut add = |table, priority, matches, actions| {
        draft.physical(scope, physical_flow(table, priority, matches, actions));
    };
    let stage = Stage::LsInLb.table();
    // Nothing is committed, so any zone serves that no port has.
    let other = zone::of_hosts(DatapathKind::Switch);
    let balanced = subfield(is_balanced());
    for family in [IP4, IP6] {
        let fragment = |value: u8, mask: u8| {
            let ip = Match::new().exact(Field::EthType, family);
            ip.masked(Field::IpFrag, value, mask)
        };
        let opens = fragment(ANY, ANY)
            .masked(balanced.field, balanced.mask(), balanced.mask() | HAS_PORT)
            .masked(Field::CtState, NEW, NEW | DNAT)
            .exact(Field::CtNwProto, UDP);
        let twice = vec![
            OfAction::SetField {
                field: balanced.field,
                value: HAS_PORT,
                mask: HAS_PORT,
            },
            OfAction::Ct(Ct {
                zone: Zone::Number(other),
                table: Some(table::FRAGMENTS.get()),
                ..Ct::default()
            }),
            look_up(table::FRAGMENTS),
        ];
        add(stage, PRIORITY, opens, twice);
        let later = fragment(ANY | LATER, ANY | LATER).exact(Field::CtZone, other);
        add(table::FRAGMENTS, 120, later, vec![track(stage)]);
        let first = fragment(ANY, ANY | LATER).exact(Field::IpProto, UDP);
        let store = OfAction::copy(Subfield::whole(Field::UdpDst), subfield(datagram_port()));
        add(table::FRAGMENTS, 100, first, vec![store, track(stage)]);
    }
    let too_early = Match::new().exact(Field::CtZone, other);
    add(table::FRAGMENTS, 110, too_early, Vec::new());
}

/// Above every flow of a virtual address.
const PRIORITY: u16 = 30_000;
/// The bit of `reg0` for fragments that have passed these flows.
const HAS_PORT: u128 = 1 << 15;
/// Bits of `ip_frag`: any fragment, and any but the first.
const ANY: u8 = 1;
const LATER: u8 = 2;
/// Bits of `ct_state`: a tracked packet of a new connection, and a translated destination.
const NEW: u32 = 1 << 5 | 1;
const DNAT: u32 = 1 << 7;
