//! Gives the other end of a packet its [`Class`], for the ACLs of Cilium's policies.
//!
//! ```text
//!   tier 2, no class yet ─▶ Step::Peer: sets one bit of reg0 by the address ─▶ tier 2 again
//! ```
//!
//! | flows | unit | nodes |
//! | --- | --- | --- |
//! | into the step | the port with such an ACL | its own |
//! | the networks of pods and hosts, and the world | `Unit::Common` | all with ACLs |
//! | the addresses of a node | the port of its host | all with ACLs |
//!
//! So a node costs one flow for each of its addresses and each direction, however many ACLs there
//! are. A host that forwards a packet under its own address shows that by the source port.
//!
//! Must not: add a flow while no ACL compares a class.

use std::net::IpAddr;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::{Action, Expr, Symbol};
use weft_schema::internal::cilium::{Class, NODE_ADDRESSES};
use weft_schema::keys;
use weft_schema::service::FORWARDED;

use super::AddFlow;
use crate::cells::cell::{self, Reader};
use crate::network::model::SwitchPort;
use crate::network::node::NodeName;
use crate::network::unit::draft::Draft;
use crate::network::unit::host::PORTS;
use crate::output::expression::{destined_to, sent_from};
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKind, priority};
use crate::policy::acl::step::{Step, Tier};

/// Adds the flow that has the packets of one port (`own`) classified in `stage`.
pub(super) fn enter(add: &mut impl AddFlow, stage: Stage, own: Expr) {
    let is_unknown = Symbol::Reg0
        .bits(Class::Pod.bit(), Class::World.bit())
        .is(0);
    let matches = TIER.matches() & own & is_unknown;
    add(stage, priority::CLASSIFY, matches, Step::Peer.enter(stage));
}

/// Adds the flows for networks, and for all other addresses.
pub(super) fn compile_common(reader: &mut Reader<'_>, add: &mut impl AddFlow) {
    let Some(networks) = reader.read(cell::PeerNetworks).cloned() else {
        return;
    };
    for stage in STAGES {
        classify(add, (stage, priority::DEFAULT), Expr::True, Class::World);
    }
    for network in &networks.pods {
        classify_network(add, priority::PEER_POD, *network, Class::Pod);
    }
    for network in &networks.hosts {
        classify_network(add, priority::PEER_NODE, *network, Class::Node);
        for port in [Symbol::TcpSrc, Symbol::UdpSrc, Symbol::SctpSrc] {
            let of_clients = port.at_least(PORTS.0) & port.at_most(PORTS.1);
            let of_pods = port.at_least(FORWARDED);
            for (ports, class) in [(of_clients, Class::World), (of_pods, Class::Pod)] {
                let at = (Stage::LsOutAcl, priority::PEER_FORWARDED);
                classify(add, at, sent_from(*network) & ports, class);
            }
        }
    }
}

/// Adds the flows for the addresses of a host. They follow from its row alone, so they also exist
/// for a node that no controller reaches.
pub(super) fn compile_host(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (uuid, host): (Uuid, &SwitchPort),
) {
    let networks = reader.read(cell::PeerNetworks);
    if networks.is_none_or(|it| it.switch != Some(host.switch)) {
        return;
    }
    let Some(row) = reader.read(cell::SwitchPortRow(uuid)) else {
        return;
    };
    let words = row.options.get(NODE_ADDRESSES).unwrap_or_default();
    let listed = words.split_whitespace().filter_map(|it| it.parse().ok());
    let listed: Vec<IpAddr> = listed.collect();
    let switches = Datapath::Every(DatapathKind::Switch);
    for address in &listed {
        let policed = Scope::on(NodeSet::Policed);
        let add = &mut draft.flows(switches, &policed);
        classify_network(add, priority::PEER_NODE, (*address).into(), Class::Node);
    }
    let Some(node) = row.options.get(keys::REQUESTED_CHASSIS) else {
        return;
    };
    let here = Scope::At(NodeName::from(node));
    let add = &mut draft.flows(switches, &here);
    for address in host.ips().map(|(_, ip)| ip).chain(listed) {
        classify_own_host(add, host, address);
    }
}

/// Adds the flows for an address of the host on the node of `port`.
pub(super) fn classify_own_host(add: &mut impl AddFlow, port: &SwitchPort, address: IpAddr) {
    let [sent, received] = STAGES.map(|stage| (stage, priority::PEER_HOST));
    classify(add, sent, destined_to(address), Class::Host);
    // The host's own packets to a covered port skip the ACLs. It has masqueraded all others.
    let sender = if port.is_covered {
        Class::World
    } else {
        Class::Host
    };
    classify(add, received, sent_from(address), sender);
}

fn classify_network(add: &mut impl AddFlow, priority: u16, network: IpNet, class: Class) {
    let [sent, received] = STAGES;
    classify(add, (sent, priority), destined_to(network), class);
    classify(add, (received, priority), sent_from(network), class);
}

fn classify(add: &mut impl AddFlow, (stage, priority): (Stage, u16), which: Expr, class: Class) {
    let set: Action = Symbol::Reg0.bit(class.bit()).set(1);
    let actions = [vec![set], TIER.enter(stage)].concat();
    add(stage, priority, Step::Peer.matches() & which, actions);
}

/// The only step with ACLs that compare classes.
const TIER: Step = Step::Tier(Tier::NAMESPACED);
const STAGES: [Stage; 2] = [Stage::LsInAclAfterLb, Stage::LsOutAcl];
