//! Resets the *orphans* of the [detour](super): second legs whose port has lost its HTTP rules.
//!
//! The zone of the pod does not know a second leg. If the server sends on an orphan, that zone
//! would commit it as a new connection of the server, and the client's packets would pass as
//! replies. So a policed pod's TCP segment that is new but has no SYN is looked up among the second
//! legs first. No other packet takes this way.
//!
//! ```text
//!   stateful stage ─▶ second legs ─▶ which_leg ─┬▶ orphan: a reset to the server
//!                                               └▶ the pod's zone again ─▶ stateful stage
//! ```
//!
//! A drop would not suffice: the server would retransmit until the last replica and these flows
//! are gone.
//!
//! Must not: depend on a pod's HTTP rules. An orphan's pod may have none.

use openflow_rs::{Field, Match};
use weft_schema::internal::http::Direction;

use super::wire::{Junction, tcp};
use crate::cells::cell::Reader;
use crate::network::unit::draft::Draft;
use crate::output::logical_flow::{NodeSet, Scope};
use crate::output::lowering::track;
use crate::pipeline::ct_state::{DNAT, INVALID, NEW, REPLY, SNAT, TRACKED};
use crate::pipeline::register::FLAGS;
use crate::pipeline::stage::Stage;
use crate::pipeline::tcp_flags::SYN;
use crate::pipeline::{priority, table};
use crate::policy::acl::row::reject;

/// Adds the flows of one direction, on all nodes with a policed port.
pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, direction: Direction) {
    let (junction, stage) = match direction {
        Direction::Ingress => (Junction::SERVER, Stage::LsInStateful),
        Direction::Egress => (Junction::CLIENT, Stage::LsOutStateful),
    };
    let reset = draft.actions(reader, stage, &[reject(stage)]);
    let scope = Scope::on(NodeSet::Policed);
    let mut add = draft.physical_flows(&scope);
    let with_flag = |value| Match::new().masked(Field::Reg(FLAGS), value, junction.passed);
    // A translated packet is already committed, and its zone would not find it again.
    let new = with_flag(0).masked(Field::CtState, TRACKED | NEW, TRACKED | NEW | SNAT | DNAT);
    for segment in tcp(&new) {
        let midstream = segment.masked(Field::TcpFlags, 0u16, SYN);
        let look_up = junction.leg.look_up(direction, table::WHICH_LEG);
        let actions = vec![junction.pass(), look_up];
        add(stage.table(), priority::MIDSTREAM, midstream, actions);
    }
    // The junction sets its flag only after its own look-up.
    let looked_up = with_flag(junction.passed).exact(Field::CtZone, junction.leg.zone(direction));
    let reply = TRACKED | REPLY;
    let orphan = (looked_up.clone()).masked(Field::CtState, reply, reply | INVALID);
    add(table::WHICH_LEG, priority::ORPHAN, orphan, reset);
    for other in tcp(&looked_up) {
        let back = vec![track(stage.table())];
        add(table::WHICH_LEG, priority::NO_ORPHAN, other, back);
    }
}
