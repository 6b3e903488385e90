//! Translates the replies of endpoints back, and notices when a TCP connection has ended.
//!
//! A reply comes from an endpoint's address, and connection tracking gives it the virtual address
//! that the client has used. That goes wrong in one case. A client connects to the virtual address,
//! and later from the same port to the endpoint's own address. Connection tracking keeps the first
//! connection for minutes, and would translate the replies of the second.
//!
//! So an endpoint's FIN, or the RST of either end, marks the connection as *ended* in `ct_mark`. An
//! endpoint sends no SYN ACK after that, so one that matches an ended connection belongs to a new
//! one. It passes untranslated, and the old connection is deleted. UDP has no such signs: see
//! `direct.rs`.
//!
//! ```text
//!   packet     table answer     table known
//!   SYN        not tracked
//!   SYN ACK    ct               ended: delete the connection in table forget; otherwise ct(nat)
//!   others     ct(nat)          FIN or RST: mark the connection as ended
//! ```
//!
//! The client may still send a *late packet* of the deleted connection. It would create the
//! connection again, because any packet can start one, so that connections survive the restart of
//! a switch. For ten seconds, a learned flow in table `affinity` therefore recognizes such packets.
//! `ls_in_lb` looks there for each new connection without SYN, and drops the packet if it is found.
//!
//! Must not: track packets that clients send to an endpoint's own address.

use openflow_rs::{
    Action as OfAction, Ct, Field, Learn, LearnPart, LearnSource, Match, Nat, Subfield,
};
use weft_expr::Symbol;

use crate::network::unit::draft::Draft;
use crate::output::logical_flow::Scope;
use crate::output::lowering::{look_up, port_zone, resubmit, subfield, track};
use crate::output::physical::{set_bits, set_flag};
use crate::pipeline::register::{self, BLOCKED, ENDED, NATTED, access};
use crate::pipeline::stage::Stage;
use crate::pipeline::tcp_flags::{ACK, FIN, RST, SYN};
use crate::pipeline::{Cookie, TableId, ct_state, priority, table};
use crate::punts::packet::{IP4, IP6};

/// Adds the flows for both address families. They are the same for all load balancers.
pub(super) fn compile(draft: &mut Draft, scope: &Scope) {
    let mut add = draft.physical_flows(scope);
    for family in [IP4, IP6] {
        track_replies(&mut add, family);
        record_ends(&mut add, family);
        check_requests(&mut add, family);
    }
    let onwards = vec![resubmit(Stage::LsOutPreLb.next_table())];
    add(table::KNOWN, priority::DEFAULT, Match::new(), onwards);
}

/// Sends packets to a port through connection tracking, and deletes an ended connection when a SYN
/// ACK matches it.
fn track_replies(add: &mut impl FnMut(TableId, u16, Match, Vec<OfAction>), family: u16) {
    let onwards = Stage::LsOutPreLb.next_table();
    let syn_ack = || tcp(family, SYN | ACK, SYN | ACK);
    let mut answer = |priority, matches, actions| add(table::ANSWER, priority, matches, actions);
    answer(priority::DEFAULT, ip(family), vec![track(table::KNOWN)]);
    answer(priority::HANDSHAKE, syn_ack(), vec![look_up(table::KNOWN)]);
    // The first packet of a connection is no reply. If the port has ACLs, a later stage tracks it.
    let is_tracked = subfield(access::is_tracked());
    let untracked = set_bits(is_tracked.field, 0u8, is_tracked.mask());
    let first = tcp(family, SYN, SYN | ACK);
    answer(
        priority::HANDSHAKE,
        first,
        vec![untracked, resubmit(onwards)],
    );

    let mut known = |priority, matches, actions| add(table::KNOWN, priority, matches, actions);
    // ACLs track connections in the same zone. Only those of load balancers are deleted.
    let has_ended = syn_ack().masked(Field::CtMark, ENDED | NATTED, ENDED | NATTED);
    // In the userspace datapath, only a translated packet finds the connection to delete.
    let forget = || OfAction::Clone(vec![track(table::FORGET)]);
    let is_valid = has_ended.clone().masked(Field::CtState, REPLY, REPLY);
    let actions = vec![learn_late_packets(family), forget(), resubmit(onwards)];
    known(priority::REUSED, is_valid, actions);
    // That datapath may consider the SYN ACK invalid because of its sequence numbers. It keeps the
    // order of packets, so no late packet follows.
    let actions = vec![forget(), resubmit(onwards)];
    known(priority::REUSED_INVALID, has_ended, actions);
    known(priority::HANDSHAKE, syn_ack(), vec![track(onwards)]);

    // A forced commit replaces a connection that began in the opposite direction.
    let replace = OfAction::Ct(Ct {
        commit: true,
        force: true,
        zone: port_zone(),
        ..Ct::default()
    });
    add(table::FORGET, priority::DEFAULT, ip(family), vec![replace]);
}

/// Marks a connection as ended when its endpoint sends FIN or RST.
fn record_ends(add: &mut impl FnMut(TableId, u16, Match, Vec<OfAction>), family: u16) {
    for (priority, flag) in [(priority::END_BY_FIN, FIN), (priority::END_BY_RST, RST)] {
        let reply = tcp(family, flag, flag).masked(Field::CtState, REPLY, REPLY);
        let ends = reply.masked(Field::CtMark, NATTED, NATTED);
        let mark = mark_ended(ENDED, Some(Stage::LsOutPreLb.next_table()));
        add(table::KNOWN, priority, ends, vec![mark]);
    }
    // The usual end skips the stages with ACLs, which saves a pass through the datapath. ACLs would
    // allow it, because its connection is not blocked, and would not log it, because it has no
    // label. As the highest flow of the table, it also gives the datapath's flows of all replies
    // one mask. The kernel tries the masks one by one for each new connection.
    let label = subfield(Symbol::CtAclLabel.whole());
    let usual_end = tcp(family, FIN | ACK, FIN | SYN | RST | ACK)
        .masked(Field::CtState, REPLY | ESTABLISHED, REPLY | ESTABLISHED)
        .masked(Field::CtMark, NATTED, ENDED | NATTED | BLOCKED)
        .masked(label.field, 0u8, label.mask());
    let past_acls = resubmit(Stage::LsOutQos.table());
    let actions = vec![mark_ended(ENDED, None), past_acls];
    add(table::KNOWN, priority::USUAL_END, usual_end, actions);
}

/// Adds the flows of `ls_in_lb` for late packets, reopened and reset connections, and ICMP errors.
fn check_requests(add: &mut impl FnMut(TableId, u16, Match, Vec<OfAction>), family: u16) {
    let (table, onwards) = (Stage::LsInLb.table(), Stage::LsInLb.next_table());
    // ACLs may have tracked packets to other addresses too.
    let balanced = |matches: Match, state| {
        let matches = matches.masked(REG0, IS_BALANCED, IS_BALANCED);
        matches.masked(Field::CtState, state, state)
    };
    let new = balanced(ip(family).exact(Field::IpProto, TCP), NEW);
    let late = new.masked(REG0, IS_LATE, IS_LATE);
    add(table, priority::LATE_PACKET, late, Vec::new());
    let unchecked = balanced(tcp(family, 0, SYN), NEW).masked(REG0, 0u32, IS_CHECKED);
    let checked = set_flag(REG0, IS_CHECKED);
    let check = vec![checked, resubmit(table::AFFINITY), resubmit(table)];
    add(table, priority::BY_STATE, unchecked, check);
    // If a client reopens an ended connection, the kernel may reuse the entry, so the mark is
    // cleared. Matching the mark would double the datapath's flows and masks for all other packets.
    let reopens = balanced(tcp(family, SYN, SYN | ACK), ESTABLISHED);
    let clear = vec![mark_ended(0, Some(onwards))];
    add(table, priority::BY_STATE, reopens, clear);
    // The endpoint does not reply to a client's RST.
    let resets = balanced(tcp(family, RST, SYN | RST), ESTABLISHED);
    let mark = vec![mark_ended(ENDED, Some(onwards))];
    add(table, priority::BY_STATE, resets, mark);
    let (error, translate) = (balanced(ip(family), RELATED), translate_error(onwards));
    add(table, priority::BY_STATE, error, vec![translate]);
}

fn ip(family: u16) -> Match {
    Match::new().exact(Field::EthType, family)
}

/// Matches TCP packets that have exactly `flags` among the flags of `mask`.
fn tcp(family: u16, flags: u16, mask: u16) -> Match {
    let tcp = ip(family).exact(Field::IpProto, TCP);
    tcp.masked(Field::TcpFlags, flags, mask)
}

/// Records in `ct_mark` whether a connection has ended, and continues in table `then`. Without
/// `then`, the next action follows, and the state of the connection is no longer known.
fn mark_ended(ended: u32, then: Option<TableId>) -> OfAction {
    let mark = set_bits(Field::CtMark, ended, ENDED);
    OfAction::Ct(Ct {
        commit: true,
        zone: port_zone(),
        table: then.map(TableId::get),
        actions: vec![mark],
        ..Ct::default()
    })
}

/// Translates an ICMP error about a reply, so that it reaches the endpoint. The kernel's datapath
/// does so only when it commits a connection (`ovs_ct_nat`).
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
        IP4 => [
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
        priority: priority::BY_STATE,
        hard_timeout: 10,
        delete_learned: true,
        cookie: Cookie::of(&[&"last words", &family]).get().into(),
        limit: 16_384,
        parts,
        ..Learn::default()
    }))
}

/// Bits of `reg0` in `ls_in_lb`: the packet goes to a virtual address, it has been looked up among
/// the late packets, and it is one.
const REG0: Field = Field::Reg(0);
const IS_BALANCED: u32 = 1;
const IS_CHECKED: u32 = 1 << 1;
const IS_LATE: u32 = 1 << 2;
/// IP protocol.
const TCP: u8 = 6;
/// Bits of `ct_state` for tracked packets: a reply, a new connection, a known connection, and an
/// error about one.
const REPLY: u128 = ct_state::TRACKED | ct_state::REPLY;
const NEW: u128 = ct_state::TRACKED | ct_state::NEW;
const ESTABLISHED: u128 = ct_state::TRACKED | ct_state::ESTABLISHED;
const RELATED: u128 = ct_state::TRACKED | ct_state::RELATED;
