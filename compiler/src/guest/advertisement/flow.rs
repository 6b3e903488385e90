//! The flow that copies a port's router solicitations to the controller, once for each router. Only
//! the port's node has it. Each `controller` action has a router's whole advertisement as its
//! userdata. A directive lets the controller send the periodic ones.
//!
//! The solicitation is still flooded, because a machine on the switch may be a router too. Traces
//! cannot run the controller, so the flow's logical actions describe the replies instead.

use std::net::Ipv6Addr;

use uuid::Uuid;
use weft_expr::{Action, Predicate, Symbol, inport};
use weft_schema::{Table as _, nb};

use super::model::{Advertisement, TYPE};
use crate::cells::cell::{self, Reader};
use crate::network::model::address::link_local;
use crate::network::unit::draft::{Draft, NewFlow, Target, keys_of};
use crate::network::unit::responder::to_asker;
use crate::output::directive::Directive;
use crate::output::logical_flow::{Datapath, LogicalFlow, Scope};
use crate::output::lowering::resubmit;
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;
use crate::punts::packet::kind::REQUESTS;

/// Adds the flow of a switch port.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let port = reader.read(cell::SwitchPort(uuid)).cloned();
    let place = reader.read(cell::Place(uuid)).cloned();
    let (Some(port), Some(place)) = (port, place) else {
        return;
    };
    let routers = reader.read(cell::Advertisers(port.switch)).cloned();
    let (mut punts, mut periodic) = (Vec::new(), Vec::new());
    let mut described = vec![
        Action::next(),
        Symbol::EthDst.copy_from(Symbol::EthSrc),
        Symbol::Ip6Dst.copy_from(Symbol::Ip6Src),
        Symbol::Icmp6Type.set(TYPE),
    ];
    for router in routers.as_deref().unwrap_or_default() {
        let Some(it) = reader.read(cell::Advertisement(*router)) else {
            continue;
        };
        punts.push(REQUESTS.action(place.ofport.get(), it.encode()));
        periodic.extend(it.interval.map(|_| Advertisement::clone(it)));
        described.push(Symbol::EthSrc.set(it.mac));
        described.push(Symbol::Ip6Src.set(link_local(it.mac)));
        described.extend(to_asker());
    }
    if punts.is_empty() {
        return;
    }
    let keys = keys_of(reader, port.switch, uuid);
    if let Some((switch, port)) = keys.filter(|_| !periodic.is_empty()) {
        let here = Scope::At(place.node.clone());
        draft.directive(&here, Directive::Advertise(switch, port, periodic));
    }
    punts.push(resubmit(Stage::LsInL2Lkup.table()));
    draft.own(nb::LogicalSwitchPort::NAME, uuid, &port.name);
    let to_routers = Symbol::Ip6Dst.is(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 2));
    let flow = NewFlow {
        datapath: Datapath::switch(port.switch),
        stage: Stage::LsInArpRsp,
        priority: priority::ADVERTISE,
        matches: inport(port.name.clone()) & Predicate::NdRs & to_routers,
        actions: described,
        scope: &Scope::At(place.node),
    };
    draft.add_to(flow, Target::Controller(punts));
}

/// Returns true if the controller replies with advertisements to the packets of a flow.
#[must_use]
pub fn advertises(flow: &LogicalFlow) -> bool {
    flow.stage == Stage::LsInArpRsp && flow.actions.contains(&Symbol::Icmp6Type.set(TYPE))
}
