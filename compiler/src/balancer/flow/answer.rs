//! Answers of endpoints to clients of a virtual address, and the end of their connections.
//!
//! A client may connect to the virtual address first, and then from the same port to the endpoint's own address. Connection tracking remembers the old
//! connection for minutes, and would translate the source of the endpoint's answers to the virtual address, which the client did not use. So the end of
//! a connection is recorded. A handshake after it belongs to another connection, and the old one is deleted.
//!
//! ```text
//!   ls_out_pre_lb ─▶ answer ─ct(nat)─▶ known ──────────────────────▶ on
//!                      │                 └─ FIN, RST: ct_mark ─────▶ on
//!                      ├─SYN ──────────────────────────────────────▶ on, not tracked
//!                      └─SYN ACK: ct─▶ known ─┬─ has ended ────────▶ on, as it is
//!                                             │    ├─ct(nat)─▶ forget
//!                                             │    └─ learn: table affinity
//!                                             └─ else: ct(nat) ────▶ on
//! ```
//!
//! After FIN or RST an endpoint sends no SYN ACK for the same connection. UDP has no such signs, so this covers TCP only.
//!
//! The client may still send a late packet to the virtual address after the connection is deleted. Connection tracking creates a connection for any
//! unknown packet, so that connections survive the restart of a switch. The endpoint's answers would then be translated again. So for a few seconds the
//! switch accepts only a handshake as the start of this connection, by a learned flow.
//!
//! ```text
//!   ls_in_lb ─new, no SYN─▶ reg0[1] := 1, affinity, ls_in_lb ─┬─ learned: reg0[2] = 1 ▶ dropped
//!                                                             └─ else ───────────────▶ to an endpoint
//! ```
//!
//! Must not: track packets that clients send to an endpoint itself.

use openflow_rs::{
    Action as OfAction, Ct, Field, Learn, LearnPart, LearnSource, Match, Nat, Subfield,
};
use weft_expr::Symbol;

use crate::logical_flow::Scope;
use crate::lowering::{look_up, port_zone, resubmit, subfield, track};
use crate::pipeline::register::{self, BLOCKED, ENDED, NATTED, access};
use crate::pipeline::{Cookie, Stage, TableId, table};
use crate::unit::draft::{Draft, physical_flow};

pub(super) fn compile(draft: &mut Draft, scope: &Scope) {
    let stage = Stage::LsOutPreLb;
    let on = stage.following().unwrap_or(stage).table();
    let is_tracked = subfield(access::is_tracked());
    let label = subfield(Symbol::CtAclLabel.whole());
    let mut add = |table: TableId, priority, matches, actions| {
        let flow = physical_flow(table, priority, matches, actions);
        draft.physical(scope, flow);
    };
    for family in [IPV4, IPV6] {
        let all = || Match::new().exact(Field::EthType, family);
        add(table::ANSWER, 0, all(), vec![track(table::KNOWN)]);
        let forget = Ct {
            commit: true,
            force: true,
            zone: port_zone(),
            ..Ct::default()
        };
        add(table::FORGET, 0, all(), vec![OfAction::Ct(forget)]);
        let flags = |flags: u16| {
            let tcp = all().exact(Field::IpProto, TCP);
            tcp.masked(Field::TcpFlags, flags, flags)
        };
        add(
            table::ANSWER,
            100,
            flags(SYN | ACK),
            vec![look_up(table::KNOWN)],
        );
        // The first packet of a connection is no answer. If the port has ACLs, a later stage tracks it.
        let first = flags(SYN).masked(Field::TcpFlags, SYN, SYN | ACK);
        let untracked = OfAction::SetField {
            field: is_tracked.field,
            value: 0,
            mask: is_tracked.mask(),
        };
        add(table::ANSWER, 100, first, vec![untracked, resubmit(on)]);
        // ACLs track connections in the same zone. Only those of load balancers are forgotten.
        let of_balancer = ENDED | NATTED;
        let has_ended = flags(SYN | ACK).masked(Field::CtMark, of_balancer, of_balancer);
        // In Open vSwitch's userspace datapath only a translated packet belongs to the connection that has to be deleted.
        let forget = || OfAction::Clone(vec![track(table::FORGET)]);
        let known = has_ended.clone().masked(Field::CtState, REPLY, REPLY);
        let actions = vec![learn_late_packets(family), forget(), resubmit(on)];
        add(table::KNOWN, 120, known, actions);
        // That datapath may consider the handshake invalid because of its sequence numbers. It handles packets one after the other, so no late
        // packet follows.
        add(table::KNOWN, 110, has_ended, vec![forget(), resubmit(on)]);
        add(table::KNOWN, 100, flags(SYN | ACK), vec![track(on)]);
        for (priority, flag) in [(90, FIN), (80, RST)] {
            let ends = flags(flag).masked(Field::CtState, REPLY, REPLY).masked(
                Field::CtMark,
                NATTED,
                NATTED,
            );
            add(
                table::KNOWN,
                priority,
                ends,
                vec![mark_ended(ENDED, Some(on))],
            );
        }
        // The usual end needs no second pass through the datapath. ACLs pass every answer of a connection that is not blocked, and log it only if the
        // connection has a label. With the highest priority, this flow also gives the datapath's flows of all answers one mask. The kernel tries the
        // masks one after the other for each new connection.
        let usual_end = all()
            .exact(Field::IpProto, TCP)
            .masked(Field::TcpFlags, FIN | ACK, FIN | SYN | RST | ACK)
            .masked(Field::CtState, REPLY | ESTABLISHED, REPLY | ESTABLISHED)
            .masked(Field::CtMark, NATTED, of_balancer | BLOCKED)
            .masked(label.field, 0u8, label.mask());
        let past_acls = resubmit(Stage::LsOutCheckPortSec.table());
        let actions = vec![mark_ended(ENDED, None), past_acls];
        add(table::KNOWN, 130, usual_end, actions);
        let begins = Stage::LsInLb.table();
        // Packets to other addresses may be tracked too.
        let balanced = || all().masked(REG0, IS_BALANCED, IS_BALANCED);
        let unknown = balanced()
            .exact(Field::IpProto, TCP)
            .masked(Field::CtState, NEW, NEW);
        let late = unknown.clone().masked(REG0, IS_LATE, IS_LATE);
        add(begins, LATE_PACKETS + 1, late, vec![]);
        let goes_on = unknown
            .masked(Field::TcpFlags, 0u16, SYN)
            .masked(REG0, 0u32, IS_ASKED);
        let asked = OfAction::SetField {
            field: REG0,
            value: IS_ASKED.into(),
            mask: IS_ASKED.into(),
        };
        let actions = vec![asked, resubmit(table::AFFINITY), resubmit(begins)];
        add(begins, LATE_PACKETS, goes_on, actions);
        // If the client opens a connection again that the endpoint has ended, the kernel reuses the old entry. A match of the mark would double the
        // datapath's flows and masks for all other packets.
        let again = balanced()
            .exact(Field::IpProto, TCP)
            .masked(Field::TcpFlags, SYN, SYN | ACK)
            .masked(Field::CtState, ESTABLISHED, ESTABLISHED);
        let on = Stage::LsInLb.following().unwrap_or(Stage::LsInLb).table();
        add(begins, LATE_PACKETS, again, vec![mark_ended(0, Some(on))]);
        let error = balanced().masked(Field::CtState, RELATED, RELATED);
        add(begins, LATE_PACKETS, error, vec![translate_error(on)]);
    }
    add(table::KNOWN, 0, Match::new(), vec![resubmit(on)]);
}

/// Records in `ct_mark` whether a connection has ended. Without `then`, the next action follows, and the state of the connection is no longer known.
fn mark_ended(ended: u32, then: Option<TableId>) -> OfAction {
    let mark = OfAction::SetField {
        field: Field::CtMark,
        value: ended.into(),
        mask: ENDED.into(),
    };
    OfAction::Ct(Ct {
        commit: true,
        zone: port_zone(),
        table: then.map(TableId::get),
        actions: vec![mark],
        ..Ct::default()
    })
}

/// Translates ICMP errors about an answer, so that they reach the endpoint. The kernel's datapath does so only when it commits a connection
/// (`ovs_ct_nat`).
fn translate_error(then: TableId) -> OfAction {
    OfAction::Ct(Ct {
        commit: true,
        zone: port_zone(),
        table: Some(then.get()),
        actions: vec![OfAction::Nat(Nat::default())],
        ..Ct::default()
    })
}

/// Learns a flow that matches late packets of the ended connection, for 10 s.
fn learn_late_packets(family: u16) -> OfAction {
    let [source, destination] = match family {
        IPV4 => [
            (Field::Ipv4Src, Field::CtNwSrc),
            (Field::Ipv4Dst, Field::CtNwDst),
        ],
        _ => [
            (Field::Ipv6Src, Field::CtIpv6Src),
            (Field::Ipv6Dst, Field::CtIpv6Dst),
        ],
    };
    let mut parts = vec![
        // Look-ups of a client's endpoint do not set this bit, so they never match this flow.
        LearnPart::Match {
            destination: Subfield::new(REG0, 1, 1),
            source: LearnSource::Value(1),
        },
        LearnPart::same(Field::Reg(register::OFPORT)),
        LearnPart::exact(Field::EthType, family),
        LearnPart::exact(Field::IpProto, TCP),
    ];
    let ports = [
        (Field::TcpSrc, Field::CtTpSrc),
        (Field::TcpDst, Field::CtTpDst),
    ];
    for (field, of_connection) in [source, destination].into_iter().chain(ports) {
        parts.push(LearnPart::Match {
            destination: field.into(),
            source: LearnSource::Packet(of_connection.into()),
        });
    }
    parts.push(LearnPart::Load {
        destination: Subfield::new(REG0, 2, 1),
        source: LearnSource::Value(1),
    });
    OfAction::Learn(Box::new(Learn {
        table: table::AFFINITY.get(),
        priority: LATE_PACKETS,
        hard_timeout: 10,
        delete_learned: true,
        cookie: Cookie::of(&[&"last words", &family]).get().into(),
        limit: 16_384,
        parts,
        ..Learn::default()
    }))
}

/// Priority of the flows for late packets. It is higher than that of any flow of a virtual address in these tables.
const LATE_PACKETS: u16 = 40_000;
/// In `ls_in_lb`: bits for a look-up of ended connections, and for its result.
const REG0: Field = Field::Reg(0);
const IS_BALANCED: u32 = 1;
const IS_ASKED: u32 = 1 << 1;
const IS_LATE: u32 = 1 << 2;
/// `eth_type`.
const IPV4: u16 = 0x0800;
const IPV6: u16 = 0x86dd;
/// IP protocol.
const TCP: u8 = 6;
/// Bits of `tcp_flags`.
const FIN: u16 = 1;
const SYN: u16 = 1 << 1;
pub(crate) const RST: u16 = 1 << 2;
pub(crate) const ACK: u16 = 1 << 4;
/// Bits of `ct_state` for tracked packets: an answer, a new connection, a known connection, and an error about one.
const REPLY: u32 = 1 << 5 | 1 << 3;
const NEW: u32 = 1 << 5 | 1;
const ESTABLISHED: u32 = 1 << 5 | 1 << 1;
const RELATED: u32 = 1 << 5 | 1 << 2;
