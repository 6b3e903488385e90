//! The ARP and ND responder. A switch replies to requests for the addresses of its ports and load
//! balancers on the sender's node, so that these requests need not be flooded.
//! The controller's replies to DHCP and router solicitations return in the same way.
//!
//! Must not: answer for a port with `unknown`. A host behind it may have the address with another
//! MAC, so the request is flooded.

use std::net::IpAddr;

use openflow_rs::{Action as OfAction, Field, Subfield};
use uuid::Uuid;
use weft_expr::{Action, Expr, Mac, Symbol, inport, reply};
use weft_schema::keys;

use super::draft::Draft;
use super::gateway;
use crate::cells::cell::{self, Reader};
use crate::network::model::{Link, SwitchPort};
use crate::network::topology::connected_to;
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::output::lowering::resubmit;
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, register};
use crate::service::balancer::model::{Balancer, Responder};

/// Adds the reply for one address of a port, on the nodes of `askers`. `here` is the port's node,
/// if it is bound.
pub(crate) fn answer(
    draft: &mut Draft,
    port: &SwitchPort,
    (mac, ip): (Mac, IpAddr),
    askers: &Scope,
    here: Option<&Scope>,
) {
    if port.takes_unknown {
        return;
    }
    let stage = Stage::LsInArpRsp;
    let (request, answer) = exchange((mac, ip));
    let datapath = Datapath::switch(port.switch);
    if let Some(here) = here {
        // The port's own probes for duplicates must reach other ports with its address.
        let own = inport(port.name.clone()) & request.clone();
        draft.flows(datapath, here)(stage, priority::UNANSWERED, own, vec![Action::next()]);
    }
    draft.flows(datapath, askers)(stage, priority::ANSWER, request, answer);
}

/// Returns the match for requests about a host's address, and the actions that reply.
pub(crate) fn exchange((mac, ip): (Mac, IpAddr)) -> (Expr, Vec<Action>) {
    let stage = Stage::LsInArpRsp;
    match ip {
        IpAddr::V4(ip) => (reply::arp_request(ip), reply::arp_answer(mac, ip)),
        IpAddr::V6(ip) => (
            reply::nd_solicitation(ip),
            reply::nd_turn(mac, reply::ND_HOST, stage.pipeline(), stage.number()),
        ),
    }
}

/// Adds the replies for a port that is not bound to a node. Pods are left out: they are about to
/// start, and the early flows would cost their node an additional update.
pub(super) fn unbound(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid, port: &SwitchPort) {
    let row = reader.read(cell::SwitchPortRow(uuid));
    let is_pod = row.is_some_and(|row| row.external_ids.contains_key(keys::OWNER));
    if is_pod || port.localnet.is_some() || reader.is(cell::AnswersBoundOnly) {
        return;
    }
    draft.own("Logical_Switch_Port", uuid, &port.name);
    for (mac, ip) in port.ips() {
        let nodes = match reader.read(cell::SubnetOf(port.switch, ip)) {
            Some(subnet) => NodeSet::Subnets(port.switch, vec![subnet.network]),
            None => NodeSet::Switch(port.switch),
        };
        answer(draft, port, (mac, ip), &Scope::on(nodes), None);
    }
}

/// Adds the replies for virtual addresses that lie within a subnet of their clients, so that these
/// ask for them directly. The reply has the router's MAC, so the router forwards the balanced
/// packets.
///
/// Two cases need no such flows. A router that lists the load balancer replies itself, and the
/// addresses of Kubernetes Services are outside the clients' subnets.
pub(crate) fn virtual_addresses(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    uuid: Uuid,
    balancer: &Balancer,
) {
    let row = reader.read(cell::BalancerRow(uuid));
    let is_service = row.is_some_and(|row| row.external_ids.contains_key(keys::OWNER));
    if is_service || !balancer.routers.is_empty() || matches!(balancer.responder, Responder::None) {
        return;
    }
    for set in &balancer.sets {
        let routers = reader.members(cell::RoutersOfSet(*set));
        for ip in balancer.addresses.iter().map(|address| address.vip.address) {
            for router in &routers {
                if let Some(on) = connected_to(reader, *router, ip)
                    && let Some(port) = reader.read(cell::RouterPort(on.port)).cloned()
                    && let Link::Switch { switch, .. } = port.link
                    && reader.read(cell::BalancerSetOf(switch)) == Some(set)
                    && is_free(reader, switch, ip)
                    && reader
                        .read(cell::SubnetOf(switch, ip))
                        .is_some_and(|first| first.port == on.port)
                {
                    let askers = NodeSet::Subnets(switch, vec![on.network.trunc()]);
                    gateway::answer(reader, draft, &port, switch, askers, ip);
                }
            }
        }
    }
}

/// Returns the actions that send the controller's reply out of the port that has asked for it. The
/// reply skips the port's ACLs, and passes its port security.
pub(crate) fn to_asker() -> [Action; 3] {
    let deliver = Stage::LsOutQos.enter();
    [Action::turn_back(), Symbol::FlagsLoopback.set(1), deliver]
}

/// Returns the OpenFlow actions that send a reply out of the port that has asked for it, past its
/// ACLs. The reply needs the registers of the request.
#[must_use]
pub fn back_to_asker() -> Vec<OfAction> {
    let port = |register| Subfield::whole(Field::Reg(register));
    vec![
        OfAction::copy(port(register::INPORT), port(register::OUTPORT)),
        resubmit(Stage::LsOutQos.table()),
    ]
}

/// Returns true if no port of the switch has the address, and no unlisted host could have it.
fn is_free(reader: &mut Reader<'_>, switch: Uuid, ip: IpAddr) -> bool {
    reader.is_empty(cell::AddressClaims(switch, ip))
        && reader.is_empty(cell::LocalnetsOf(switch))
        && reader.is_empty(cell::UnlistedHosts(switch))
}
