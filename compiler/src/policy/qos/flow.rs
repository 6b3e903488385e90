//! The flows of a `QoS` row. They run after the ACLs of their direction.
//!
//! | direction | stage |
//! | --- | --- |
//! | `from-lport` | `ls_in_qos` |
//! | `to-lport` | `ls_out_qos` |
//! | `to-lport`, towards a router | `lr_in_qos`, because such packets skip the egress pipeline |
//!
//! If a rule names its ports, only the nodes of these ports get flows.

use std::sync::Arc;

use openflow_rs::Action as OfAction;
use uuid::Uuid;
use weft_expr::{Action, Expr, PortSymbol, Symbol, inport};
use weft_schema::{Table as _, nb};

use super::model::Rule;
use super::row::router_sides;
use crate::cells::cell::{self, Reader};
use crate::edge::gateway_port::flow::is_held;
use crate::network::topology::residence::{homes_of_port, split};
use crate::network::unit::draft::{Draft, NewFlow, Target};
use crate::output::directive::Directive;
use crate::output::logical_flow::{Datapath, DatapathRef, NodeSet, Scope};
use crate::pipeline::meter::{BANDWIDTHS, Bandwidth};
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;
use crate::policy::rule_match::{at_port, by_residence, named_ports, nodes_of_router};

/// Writes the flows of a rule, on all switches that list it.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let Some(rule) = reader.read(cell::QosRule(uuid)).cloned() else {
        return;
    };
    draft.own(nb::Qos::NAME, uuid, "");
    for switch in reader.members(cell::SwitchesOfQos(uuid)) {
        for (datapath, stage, scope, matches) in places(reader, &rule, switch) {
            let mut actions = Vec::from_iter(rule.dscp.map(|dscp| Symbol::IpDscp.set(dscp)));
            actions.extend(rule.mark.map(|mark| Symbol::PktMark.set(mark)));
            actions.push(Action::next());
            for (scope, matches) in by_residence(reader, scope, &matches) {
                let flow = NewFlow {
                    datapath: Datapath::One(datapath),
                    stage,
                    priority: priority::QOS.saturating_add(rule.priority),
                    matches,
                    actions: actions.clone(),
                    scope: &scope,
                };
                add_metered(reader, draft, flow, (uuid, rule.limit));
            }
        }
    }
}

/// Adds a flow. If its row has a limit, also adds the row's meter, which packets pass first.
pub(super) fn add_metered(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    flow: NewFlow<'_>,
    (row, limit): (Uuid, Option<Bandwidth>),
) {
    let number = limit.and_then(|_| reader.read(cell::RuleNumber(row)));
    let Some((limit, number)) = limit.zip(number) else {
        return draft.add(flow);
    };
    let id = BANDWIDTHS.saturating_add(*number);
    draft.directive(flow.scope, Directive::Meter(limit.meter(id)));
    draft.add_to(flow, Target::After(vec![OfAction::Meter(id)]));
}

/// Returns the nodes on which packets enter or leave a switch by a port. `None` if the port is not
/// bound, or leads to a router.
pub(super) fn nodes_of_port(reader: &mut Reader<'_>, port: Uuid) -> Option<Scope> {
    match reader.read(cell::SwitchPort(port))?.localnet {
        Some(_) => Some(Scope::on(NodeSet::Localnet(port))),
        None => Some(Scope::At(reader.read(cell::Place(port))?.node.clone())),
    }
}

/// Returns where a rule of a switch needs flows, and their matches.
fn places(
    reader: &mut Reader<'_>,
    rule: &Rule,
    switch: Uuid,
) -> Vec<(DatapathRef, Stage, Scope, Expr)> {
    let (own, datapath) = (rule.own, DatapathRef::switch(switch));
    let stage = match own {
        PortSymbol::Inport => Stage::LsInQos,
        PortSymbol::Outport => Stage::LsOutQos,
    };
    let at = |name: &Arc<str>| own.is(Arc::clone(name)) & at_port(&rule.matches, own, name);
    let named = named_ports(&rule.matches, own);
    let mut places = Vec::new();
    if named.is_none() {
        let all = Scope::domain(switch);
        places.push((datapath, stage, all, rule.matches.clone()));
    }
    for name in named.iter().flatten() {
        let port = reader.first(cell::SwitchPortsNamed(Arc::clone(name)));
        let port = port.filter(|port| reader.first(cell::SwitchesOf(*port)) == Some(switch));
        let scope = port.and_then(|port| nodes_of_port(reader, port));
        places.extend(scope.map(|scope| (datapath, stage, scope, at(name))));
    }
    for (side, port) in router_sides(reader, switch) {
        let (rest, scope) = (
            at_port(&rule.matches, own, &side),
            nodes_of_router(reader, port.router),
        );
        match own {
            PortSymbol::Inport if named.is_some() => {
                places.push((datapath, stage, scope, at(&side)))
            }
            // In the router, the packet no longer has the `inport` of the switch.
            PortSymbol::Outport if !rest.compares(PortSymbol::Inport) => {
                let router = DatapathRef::router(port.router);
                let mut entering = inport(Arc::clone(&port.name)) & rest;
                // A packet that is redirected to the node of a gateway port enters the router again
                // there (`edge/gateway_port.rs`). The rule applies only the first time.
                if split(reader, port.router).is_some() && homes_of_port(reader, &port).is_empty() {
                    entering = entering & is_held().is(0);
                }
                places.push((router, Stage::LrInQos, scope, entering));
            }
            _ => {}
        }
    }
    places
}
