//! The flows of mirrors. Only the packets of a port with mirrors enter the stage of mirrors, from
//! that of port security. They repeat it for each mirror, and a register counts the mirrors.
//!
//! ```text
//!   ls_in_mirror, ls_out_mirror ─ copy ─┬─▶ a local interface, or the mirror's tunnel
//!                                       ├─▶ deliver, if the sink port is on this node
//!                                       └─▶ tunnel ─▶ tunnel_in ─▶ deliver
//! ```
//!
//! In the tunnel, a copy has the sink as both `inport` and `outport`. No other packet has that.

use std::sync::Arc;

use openflow_rs::{Action as OfAction, Field, PortNo};
use uuid::Uuid;
use weft_expr::{Expr, PortSymbol, Symbol};
use weft_schema::internal::mirror::{local_plug, tunnel_plug};
use weft_schema::{Table as _, nb};

use super::model::{Rule, Sink};
use crate::cells::cell::{self, Reader};
use crate::network::model::Place;
use crate::network::node::NodeName;
use crate::network::unit::draft::{
    Draft, NewFlow, Target, datapath_key, physical_flow, port_key, tunnel_address, tunnel_to,
};
use crate::output::logical_flow::{Datapath, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::forget_ingress_port;
use crate::pipeline::register::{INPORT, OFPORT, OUTPORT};
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, table};
use crate::policy::rule_match::{at_port, by_residence};

/// Writes the flows that copy the packets of a port.
pub(crate) fn compile_port(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let mirrors = reader.read(cell::MirrorsOf(uuid)).cloned();
    let port = reader.read(cell::SwitchPort(uuid)).cloned();
    let node = reader.read(cell::Place(uuid)).map(|it| it.node.clone());
    let (Some(mirrors), Some(port), Some(node)) = (mirrors, port, node) else {
        return;
    };
    let mut working = Vec::new();
    for row in mirrors.iter() {
        let mirror = reader.read(cell::Mirror(*row)).cloned();
        let copy = mirror.as_ref().and_then(|it| copy(reader, &it.sink, &node));
        working.extend(mirror.zip(copy).map(|it| (*row, it)));
    }
    let (matches, copies) = (Expr::True, true);
    let otherwise = Rule { matches, copies };
    let (datapath, here) = (Datapath::switch(port.switch), Scope::At(node.clone()));
    for own in [PortSymbol::Inport, PortSymbol::Outport] {
        let (caller, stage) = match own {
            PortSymbol::Inport => (Stage::LsInCheckPortSec, Stage::LsInMirror),
            PortSymbol::Outport => (Stage::LsOutCheckPortSec, Stage::LsOutMirror),
        };
        let passed = match own {
            PortSymbol::Inport => Symbol::Reg0.bits(28, 30),
            PortSymbol::Outport => Symbol::Reg0.bits(16, 18),
        };
        let mirrors = working.iter().filter(|it| it.1.0.directions.contains(&own));
        if mirrors.clone().next().is_some() {
            draft.own(nb::LogicalSwitchPort::NAME, uuid, &port.name);
            let of_port = own.is(Arc::clone(&port.name));
            let unseen = of_port.clone() & passed.is(0);
            let mut add = draft.flows(datapath, &here);
            add(caller, priority::TO_MIRRORS, unseen, vec![stage.enter()]);
            add(stage, priority::DEFAULT, of_port, vec![caller.enter()]);
        }
        for ((row, (mirror, copy)), number) in mirrors.zip(0u8..) {
            let rules = [&otherwise].into_iter().chain(&mirror.rules);
            for (rule, priority) in rules.zip(priority::MIRROR..) {
                // A trace names the mirror only if it makes a copy.
                let (owner, first) = match rule.copies {
                    true => ((nb::Mirror::NAME, *row, &mirror.name), vec![copy.clone()]),
                    false => ((nb::LogicalSwitchPort::NAME, uuid, &port.name), Vec::new()),
                };
                draft.own(owner.0, owner.1, owner.2);
                let matches = at_port(&rule.matches, own, &port.name);
                for (scope, matches) in by_residence(reader, here.clone(), &matches) {
                    let flow = NewFlow {
                        datapath,
                        stage,
                        priority,
                        matches: own.is(Arc::clone(&port.name)) & passed.is(number) & matches,
                        actions: vec![passed.set(number.saturating_add(1)), stage.enter()],
                        scope: &scope,
                    };
                    draft.add_to(flow, Target::After(first.clone()));
                }
            }
        }
    }
}

/// Writes the flow by which a sink port receives copies from other nodes.
pub(crate) fn compile_sink(reader: &mut Reader<'_>, draft: &mut Draft, port: Uuid) {
    if let Some((place, fields)) = locate(reader, port) {
        let empty = openflow_rs::Match::new();
        let copies = fields.iter().fold(empty, |all, it| all.exact(it.0, it.1));
        let flow = physical_flow(
            table::TUNNEL_IN,
            priority::MIRRORED,
            copies,
            deliver(&place),
        );
        draft.physical(&Scope::At(place.node), flow);
    }
}

/// Returns the action that sends a copy from `node` to a sink. `None` while the sink is missing.
fn copy(reader: &mut Reader<'_>, sink: &Sink, node: &NodeName) -> Option<OfAction> {
    let mut actions = vec![forget_ingress_port()];
    let mut output = |plug: String| {
        let ofport = reader.read(cell::Plug(node.clone(), plug.into()))?;
        Some(OfAction::Output(PortNo::from_u16(ofport.get())))
    };
    match sink {
        Sink::Local(id) => actions.push(output(local_plug(id))?),
        Sink::Tunnel(tunnel) => actions.push(output(tunnel_plug(tunnel))?),
        Sink::Port(port) => {
            let (place, fields) = locate(reader, *port)?;
            actions.extend(fields.map(|(field, value)| OfAction::set(field, value)));
            actions.extend(match place.node == *node {
                true => deliver(&place),
                false => tunnel_to(tunnel_address(reader, &place.node)?),
            });
        }
    }
    Some(OfAction::Clone(actions))
}

/// Returns where a sink port is, and the fields that address a copy to it.
fn locate(reader: &mut Reader<'_>, port: Uuid) -> Option<(Place, [(Field, u32); 3])> {
    let place = reader.read(cell::Place(port)).cloned()?;
    let switch = reader.read(cell::SwitchPort(port))?.switch;
    let key = port_key(reader, switch, port)?.get().into();
    let fields = [
        (Field::Metadata, datapath_key(reader, switch)?.get()),
        (Field::Reg(INPORT), key),
        (Field::Reg(OUTPORT), key),
    ];
    Some((place, fields))
}

fn deliver(place: &Place) -> Vec<OfAction> {
    let ofport = OfAction::set(Field::Reg(OFPORT), place.ofport.get());
    vec![ofport, resubmit(table::DELIVER)]
}
