//! The flows of the [detour](super) that all pods with rules of one direction share.
//!
//! Must not: send a reply into the detour by its ticket. After a change, ACLs evaluate replies too
//! (`acl/flow/reply.rs`).

use openflow_rs::{Action, Field, Match, Subfield};
use weft_schema::internal::http::Direction;

use super::wire::{
    Junction, Leg, REPLICA, RESET, number_in, of_direction, show_ticket, stored_number,
    stored_ticket, tcp, to_stored_replica,
};
use crate::output::lowering::resubmit;
use crate::output::physical::set_bits;
use crate::pipeline::ct_state::{INVALID, NEW, RELATED, REPLY, TRACKED};
use crate::pipeline::register::{FLAGS, detour, mode};
use crate::pipeline::stage::Stage;
use crate::pipeline::tcp_flags::{ACK, SYN};
use crate::pipeline::{GroupId, TableId, priority, table};
use crate::policy::acl::flow::reply::{in_mode, set_mode};

pub(super) fn compile(add: &mut impl AddPhysical, direction: Direction) {
    begin(add, direction);
    find_replica(add, direction);
    for junction in [Junction::SERVER, Junction::CLIENT, Junction::ERRORS] {
        if junction.direction == direction {
            after_look_up(add, junction);
        }
    }
    for reply in tcp(&Leg::First.returned(direction)) {
        let look_up = vec![Leg::First.look_up(direction, table::FROM_PROXY)];
        add(table::TUNNEL_IN, priority::NO_DATAPATH, reply, look_up);
    }
    let request = Leg::Second.returned(direction);
    let onwards = vec![resubmit(table::FROM_PROXY)];
    add(table::TUNNEL_IN, priority::NO_DATAPATH, request, onwards);
    if direction == Direction::Egress {
        release_second_leg(add);
    }
}

/// Adds the flows that take a packet with a ticket out of the pipeline, once the pod's own zone has
/// its connection.
fn begin(add: &mut impl AddPhysical, direction: Direction) {
    let (stateful, after) = match direction {
        Direction::Ingress => (Stage::LsOutStateful.table(), Stage::LsOutQos.table()),
        Direction::Egress => (Stage::LsInStateful.table(), Stage::LsInQos.table()),
    };
    let reversed = in_mode(Match::new(), mode::PROXIED | mode::REVERSED, 0);
    let forget = vec![set_mode(0, mode::PROXIED), resubmit(stateful)];
    add(stateful, priority::REVERSED_TICKET, reversed, forget);
    let proxied = in_mode(Match::new(), mode::PROXIED, 0);
    for segment in tcp(&proxied) {
        let look_up = vec![Leg::First.look_up(direction, table::FIRST_LEG)];
        add(after, priority::TO_FIRST_LEG, segment, look_up);
    }
    add(after, priority::NO_FIRST_LEG, proxied, Vec::new());
}

/// Adds the flows that select the replica of a new first leg, and that reset a known one unless
/// `pod.rs` has a flow for its ticket.
fn find_replica(add: &mut impl AddPhysical, direction: Direction) {
    let valid = valid_first_leg(direction);
    let choose = || vec![Action::Group(GroupId::proxy(direction).get())];
    // A client may reuse the port of a connection whose replica has vanished.
    for segment in tcp(&valid) {
        let syn = segment.masked(Field::TcpFlags, SYN, SYN | ACK);
        add(table::FIRST_LEG, priority::NEW_LEG, syn, choose());
    }
    let new = valid
        .clone()
        .masked(Field::CtState, TRACKED | NEW, TRACKED | NEW);
    add(table::FIRST_LEG, priority::NEW_LEG, new, choose());
    let reset = to_stored_replica(vec![Action::set(Field::EthDst, RESET)]);
    add(table::FIRST_LEG, priority::OTHER_TICKET, valid, reset);

    let ticket = Subfield::whole(Field::Reg(detour::TICKET));
    let label = vec![
        Action::copy(ticket, stored_ticket()),
        Action::copy(number_in(REPLICA), stored_number()),
    ];
    let mut store = vec![Leg::First.commit(direction, label)];
    store.extend(show_ticket(ticket));
    store.push(resubmit(table::TO_PROXY));
    for chosen in tcp(&of_direction(Match::new(), direction)) {
        add(table::CHOSEN, priority::ENTRY, chosen, store.clone());
    }
}

/// Matches the packets of a client that connection tracking has looked up among the first legs.
pub(super) fn valid_first_leg(direction: Direction) -> Match {
    let zone = Match::new().exact(Field::CtZone, Leg::First.zone(direction));
    zone.masked(Field::CtState, TRACKED, TRACKED | INVALID)
}

/// Adds the flows that follow the look-up at a junction. A packet of a leg goes to its replica, and
/// all others return to their stage.
fn after_look_up(add: &mut impl AddPhysical, junction: Junction) {
    let Junction { direction, leg, .. } = junction;
    let zone = Match::new().exact(Field::CtZone, leg.zone(direction));
    let (state, mac) = match leg {
        Leg::First => (TRACKED | RELATED, show_ticket(stored_ticket())),
        Leg::Second => (TRACKED | REPLY, vec![Action::set(Field::EthDst, leg.mac())]),
    };
    let known = zone.clone().masked(Field::CtState, state, state | INVALID);
    let onwards = to_stored_replica(mac);
    add(table::WHICH_LEG, priority::KNOWN_LEG, known, onwards);
    let stage = resubmit(junction.stage.table());
    let back = vec![Action::CtClear, junction.pass(), stage];
    add(table::WHICH_LEG, priority::DEFAULT, zone, back);
}

/// Adds the flows for a second leg that has passed the egress ACLs of its client again. It
/// continues only if they would send it to the proxy.
fn release_second_leg(add: &mut impl AddPhysical) {
    let (stage, flags) = (Stage::LsInQos.table(), Field::Reg(FLAGS));
    let second = Match::new().masked(flags, detour::SECOND_LEG, detour::SECOND_LEG);
    let replica = number_in(Field::Reg(detour::REPLICA));
    let label = vec![Action::copy(replica, stored_number())];
    let release = vec![
        Leg::Second.commit(Direction::Egress, label),
        set_mode(0, mode::PROXIED),
        set_bits(flags, 0u8, detour::SECOND_LEG),
        resubmit(stage),
    ];
    for allowed in tcp(&in_mode(second.clone(), mode::PROXIED, 0)) {
        add(stage, priority::SECOND_LEG, allowed, release.clone());
    }
    add(stage, priority::NO_SECOND_LEG, second, Vec::new());
}

/// A function that adds a physical flow: table, priority, match and actions.
pub(super) trait AddPhysical: FnMut(TableId, u16, Match, Vec<Action>) {}

impl<F: FnMut(TableId, u16, Match, Vec<Action>)> AddPhysical for F {}
