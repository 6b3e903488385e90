//! The flows of a health check: they send an endpoint's replies to probes to the controller.
//!
//! The flows are only on the endpoint's node. The controller's *session* with that node reads the
//! check from their userdata, and sends the probes (`probe.rs`). `source` is the probes' address.
//!
//! ```text
//!   classify       in_port, endpoint → source, port → 49152…49407    controller(userdata = HealthCheck)
//!   ls_in_arp_rsp  inport, ARP or ND for the source                  MAC of the probes, if no port has the address
//! ```

use std::collections::BTreeSet;
use std::net::IpAddr;

use openflow_rs::{Action as OfAction, Field, Match};
use uuid::Uuid;
use weft_expr::inport;
use weft_schema::health_check::{CheckedEndpoint, Pace, Protocol};

use super::{HealthCheck, MAC, SOURCE_PORTS, SOURCE_PORTS_MASK};
use crate::cells::cell::{self, Reader};
use crate::network::model::{Place, SwitchPort};
use crate::network::unit::draft::{
    Draft, VLAN_MASK, VLAN_PRESENT, datapath_key, physical_flow, port_key,
};
use crate::network::unit::responder;
use crate::output::directive::Directive;
use crate::output::logical_flow::{Datapath, Scope};
use crate::output::physical::{from_address, to_address};
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, register, table};
use crate::punts::packet::kind::Kind;

/// Adds the flows of health checks, for endpoints that are on a node. Returns the names of ports
/// that do not exist.
pub(crate) fn add_flows(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    endpoints: &[(CheckedEndpoint, Pace)],
) -> BTreeSet<String> {
    let mut missing = BTreeSet::new();
    let mut resolved = BTreeSet::new();
    for (checked, pace) in endpoints {
        let name = &checked.endpoint.port;
        let Some(port) = reader.first(cell::SwitchPortsNamed(name.as_str().into())) else {
            missing.insert(name.clone());
            continue;
        };
        let switch_port = reader.read(cell::SwitchPort(port)).cloned();
        let place = reader.read(cell::Place(port)).cloned();
        let (Some(switch_port), Some(place)) = (switch_port, place) else {
            continue;
        };
        let check = health_check(reader, checked, *pace, (port, &switch_port, &place));
        if let Some(check) = check {
            punt_answers(draft, &check, &switch_port, &place);
            draft.directive(&Scope::At(place.node.clone()), Directive::Check(check));
        }
        if resolved.insert((port, checked.source)) {
            resolve_source(reader, draft, checked.source, &switch_port, &place);
        }
    }
    missing
}

/// `None` if the port has no MAC or no key.
fn health_check(
    reader: &mut Reader<'_>,
    checked: &CheckedEndpoint,
    pace: Pace,
    (port, switch_port, place): (Uuid, &SwitchPort, &Place),
) -> Option<HealthCheck> {
    let address = checked.endpoint.address.ip();
    let mut ips = switch_port.ips();
    let own = ips.find(|(_, ip)| *ip == address).map(|(mac, _)| mac);
    // A port without addresses still has a MAC.
    let first = switch_port.addresses.first().map(|(mac, _)| *mac);
    Some(HealthCheck {
        pace,
        mac: own.or(first)?,
        datapath: datapath_key(reader, switch_port.switch)?,
        port: port_key(reader, switch_port.switch, port)?,
        ofport: place.ofport,
        source: checked.source,
        endpoint: checked.endpoint.clone(),
    })
}

/// Sends the endpoint's answers to the controller, before any other flow matches them.
fn punt_answers(draft: &mut Draft, check: &HealthCheck, port: &SwitchPort, place: &Place) {
    let tag = port.nest.as_ref().map(|nest| nest.tag);
    let vlan = match tag {
        None => (0, VLAN_PRESENT),
        Some(tag) => (VLAN_PRESENT | tag, VLAN_MASK),
    };
    let from_endpoint = from_address(Match::new(), check.endpoint.address.ip());
    let matches = to_address(from_endpoint, check.source)
        .exact(Field::InPort, place.ofport.get())
        .masked(Field::VlanTci, vlan.0, vlan.1);
    let mut add = |matches: Match, userdata: Vec<u8>| {
        let mut actions: Vec<OfAction> = tag.map(|_| OfAction::PopVlan).into_iter().collect();
        // The packet names the port, because two ports may have the same address.
        actions.extend([
            OfAction::set(Field::Metadata, check.datapath.get()),
            OfAction::set(Field::Reg(register::INPORT), check.port.get()),
            Kind::HealthCheck.action(userdata),
        ]);
        let flow = physical_flow(table::CLASSIFY, priority::CHECK_REPLY, matches, actions);
        draft.physical(&Scope::At(place.node.clone()), flow);
    };
    let (number, from, to) = match check.endpoint.protocol {
        Protocol::Tcp => (6u8, Field::TcpSrc, Field::TcpDst),
        Protocol::Udp => (17, Field::UdpSrc, Field::UdpDst),
    };
    let answers = matches
        .clone()
        .exact(Field::IpProto, number)
        .exact(from, check.endpoint.address.port())
        .masked(to, SOURCE_PORTS, SOURCE_PORTS_MASK);
    add(answers, check.encode().to_vec());
    if check.endpoint.protocol == Protocol::Udp {
        // Port unreachable. The packet quotes the probe.
        let (number, kind, code) = match check.source {
            IpAddr::V4(_) => (1u8, (Field::IcmpType, 3u8), (Field::IcmpCode, 3u8)),
            IpAddr::V6(_) => (58, (Field::Icmpv6Type, 1), (Field::Icmpv6Code, 4)),
        };
        let refusals = matches
            .exact(Field::IpProto, number)
            .exact(kind.0, kind.1)
            .exact(code.0, code.1);
        add(refusals, HealthCheck::icmp_userdata());
    }
}

/// Answers ARP and neighbour discovery for the source of the probes, if no port has that address.
/// Without a MAC for it, the endpoint could not reply.
fn resolve_source(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    source: IpAddr,
    port: &SwitchPort,
    place: &Place,
) {
    if !reader.is_empty(cell::AddressClaims(port.switch, source)) {
        return;
    }
    let (request, answer) = responder::exchange((MAC, source));
    let matches = inport(port.name.clone()) & request;
    let here = Scope::At(place.node.clone());
    let mut add = draft.flows(Datapath::switch(port.switch), &here);
    add(Stage::LsInArpRsp, priority::ANSWER, matches, answer);
}
