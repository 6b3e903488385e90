//! The flows that keep a port closed on its target node until the machine announces itself there.
//!
//! A packet from or to the interface gets the bit [`CLOSED`] beside its OpenFlow port, and the
//! first stage of either pipeline drops packets with that bit. The announcement makes the switch
//! learn a flow in the table `activated`, which clears the bit. Nested ports open with their
//! parent.
//!
//! Invariant: the switch deletes the learned flow together with the flows that learn it, so the
//! next migration starts closed.
//! Must not: let ACLs see the packets of a closed port. A `reject` would reset the connections of
//! the machine on the source.

use openflow_rs::{Action as OfAction, Field, Learn, LearnPart, LearnSource, Match, Subfield};
use uuid::Uuid;

use crate::network::model::Place;
use crate::network::unit::draft::{Draft, physical_flow};
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::pipeline::register::{self, CLOSED};
use crate::pipeline::stage::Stage;
use crate::pipeline::{Cookie, priority, table};
use crate::punts::packet::IP6;

/// Returns the actions that load the OpenFlow port of a place, before a pipeline starts.
pub(crate) fn load_ofport(place: &Place) -> Vec<OfAction> {
    match place.is_closed() {
        false => vec![OfAction::set(OFPORT, place.ofport.get())],
        true => vec![
            OfAction::set(OFPORT, closed(place)),
            resubmit(table::ACTIVATED),
        ],
    }
}

/// Adds the flows that drop the packets of a closed interface, and those that open it.
pub(super) fn compile(draft: &mut Draft, port: Uuid, target: &Place) {
    let Some(activation) = target.activation.filter(|it| it.is_awaited()) else {
        return;
    };
    let here = Scope::At(target.node.clone());
    let mut add = |stage: Stage, priority, matches: Match, actions| {
        let matches = matches.exact(OFPORT, closed(target));
        let flow = physical_flow(stage.table(), priority, matches, actions);
        draft.physical(&here, flow);
    };
    let first = Stage::LsInCheckPortSec;
    add(first, priority::CLOSED_SENDER, Match::new(), Vec::new());
    let egress = Stage::LsOutUnsnat;
    add(egress, priority::CLOSED_RECEIVER, Match::new(), Vec::new());
    let learn = Learn {
        table: table::ACTIVATED.get(),
        delete_learned: true,
        cookie: Cookie::of(&[&"activated", &port, &target.ofport])
            .get()
            .into(),
        parts: vec![
            LearnPart::exact(OFPORT, closed(target)),
            LearnPart::Load {
                destination: Subfield::new(OFPORT, 16, 1),
                source: LearnSource::Value(0),
            },
        ],
        ..Learn::default()
    };
    let of_type = |kind: u16| Match::new().exact(Field::EthType, kind);
    let advertisement = of_type(IP6)
        .exact(Field::IpProto, ICMP6)
        .exact(Field::Icmpv6Type, ADVERTISEMENT);
    for (is_listed, announcement) in [
        (activation.rarp, of_type(RARP)),
        (activation.garp, of_type(ARP)),
        (activation.na, advertisement),
    ] {
        if is_listed {
            let open = vec![
                OfAction::Learn(Box::new(learn.clone())),
                OfAction::set(OFPORT, target.ofport.get()),
                resubmit(first.table()),
            ];
            add(first, priority::ACTIVATE, announcement, open);
        }
    }
}

fn closed(place: &Place) -> u32 {
    CLOSED | u32::from(place.ofport.get())
}

const OFPORT: Field = Field::Reg(register::OFPORT);
const ARP: u16 = 0x0806;
const RARP: u16 = 0x8035;
const ICMP6: u8 = 58;
const ADVERTISEMENT: u8 = 136;
