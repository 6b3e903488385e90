//! The flows of the [direct path](crate::tunnel::direct). They precede the routes in
//! `lr_in_ip_routing`, and a packet passes that stage several times:
//!
//! ```text
//!   between pods, to a node with a direct path ─▶ found ─┬─ this node ──────────────────▶ routes
//!                                                        ├─ a neighbour, or by gateway ─▶ weft1
//!                                                        ▼
//!   any other packet ──────────────────────────▶ check of the length ─┬─ fits a tunnel ─▶ routes
//!                                                                     └─ ICMP error
//! ```
//!
//! `weft1` is the bridge's port for packets without a tunnel. A *neighbour* is a node in the subnet
//! of this node's tunnel address, and is reached by its MAC. Others are reached by the gateway.
//!
//! The first step is the same on all nodes, so they share its flows. It stores the MAC and the
//! tunnel address of the destination's node. The second step has a few flows for each node.
//!
//! Invariant: a packet that cannot take the direct path takes the tunnel, or its sender gets an
//! error.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::{IpNet, Ipv6Net};
use openflow_rs::{Action as OfAction, Field, Match, PortNo};
use uuid::Uuid;
use weft_expr::{Action, Expr, Mac, Part, Predicate, Symbol, reply};
use weft_schema::internal::direct::{GATEWAY_MAC, OFPORT};

use super::model::DirectRouter;
use crate::cells::cell::{self, Reader};
use crate::edge::holder::model::Uplinks;
use crate::network::node::NodeName;
use crate::network::unit::draft::{
    Draft, datapath_key, datapath_name, physical_flow, tunnel_address,
};
use crate::network::unit::packet_length::{ETHERNET, is_larger};
use crate::output::expression::{destined_to, sent_from};
use crate::output::logical_flow::{Datapath, LogicalFlow, Scope};
use crate::output::lowering::{resubmit, subfield};
use crate::output::physical::{ethernet_type, in_network, ip_fields};
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKey, priority, table};

/// Returns whether a logical flow stands for sending a packet on the direct path. A trace continues
/// after it as through a tunnel.
#[must_use]
pub fn sends_directly(flow: &LogicalFlow) -> bool {
    flow.stage == STAGE && [priority::TO_NEIGHBOUR, priority::TO_GATEWAY].contains(&flow.priority)
}

/// Adds the flows that find `node` for the packets to its *location prefixes*, which contain only
/// addresses of that node and unused ones.
pub(crate) fn compile_location(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router: Uuid,
    node: &NodeName,
) {
    let direct = reader.read(cell::DirectRouter).cloned();
    let Some(direct) = direct.filter(|it| it.router == router && reader.is(cell::Plain(router)))
    else {
        return;
    };
    let uplinks = reader.read(cell::Uplinks(node.clone()));
    let link = uplinks.and_then(Uplinks::neighbours);
    let Some((link, address)) = link.zip(tunnel_address(reader, node)) else {
        return;
    };
    let prefixes = reader.members(cell::LocationPrefixes(router, node.clone()));
    let scope = Scope::domain(router);
    let mut add = draft.flows(Datapath::router(router), &scope);
    for network in &direct.networks {
        for both in prefixes.iter().filter_map(|it| common(*it, *network)) {
            let is_new = is_found().is(0) & is_decided().is(0);
            let matches = is_new & sent_from(*network) & destined_to(both);
            let actions = vec![
                Symbol::EthDst.set(link.mac),
                NODE.set(widen(address)),
                is_found().set(1u8),
                again(),
            ];
            add(STAGE, priority::DIRECT_LOCATION, matches, actions);
        }
    }
}

/// Adds the flow that keeps the packets to an address off the direct path, on the nodes of `scope`.
pub(crate) fn exclude(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (router, scope): (Uuid, &Scope),
    address: IpAddr,
) {
    let direct = reader.read(cell::DirectRouter);
    if direct.is_some_and(|it| it.router == router) {
        let mtu = reader.read(cell::TunnelMtu).copied();
        let matches = is_decided().is(0) & destined_to(address);
        let mut add = draft.flows(Datapath::router(router), scope);
        add(STAGE, priority::NOT_DIRECT, matches, take_tunnel(mtu));
    }
}

/// Returns the actions for a packet that takes no direct path. `mtu` is that of tunnels.
fn take_tunnel(mtu: Option<u16>) -> Vec<Action> {
    let mut actions = vec![is_decided().set(1u8)];
    actions.extend(mtu.map(|it| Action::check_larger(is_larger(), it.saturating_add(ETHERNET))));
    actions.push(again());
    actions
}

/// Adds the flows that `node` has for itself.
pub(crate) fn compile_node(reader: &mut Reader<'_>, draft: &mut Draft, node: &NodeName) {
    let Some(direct) = reader.read(cell::DirectRouter).cloned() else {
        return;
    };
    let name = datapath_name(reader, direct.router);
    draft.own("Logical_Router", direct.router, &name);
    let Some((key, own)) = datapath_key(reader, direct.router).zip(tunnel_address(reader, node))
    else {
        return;
    };
    let mut unit = NodeUnit {
        draft,
        router: Datapath::router(direct.router),
        key,
        here: Scope::At(node.clone()),
    };
    if let Some(mtu) = reader.read(cell::TunnelMtu) {
        unit.limit(*mtu);
    }
    if let Some(uplinks) = reader.read(cell::Uplinks(node.clone()))
        && let Some(link) = uplinks.neighbours()
    {
        unit.receive(&direct);
        unit.keep(own);
        unit.send_to_neighbours(link.network, link.mac);
        for gateway in uplinks.gateways() {
            unit.send_to_gateway(gateway.network);
        }
    }
}

struct NodeUnit<'a> {
    draft: &'a mut Draft,
    router: Datapath,
    key: DatapathKey,
    here: Scope,
}

impl NodeUnit<'_> {
    /// Reports the MTU of tunnels to the senders of longer packets that take no direct path.
    fn limit(&mut self, mtu: u16) {
        let mut add = self.draft.flows(self.router, &self.here);
        let actions = take_tunnel(Some(mtu));
        add(STAGE, priority::TUNNEL_LENGTH, is_decided().is(0), actions);
        let errors = reply::router_too_long(mtu, STAGE.number());
        for (family, error) in [Predicate::Ip4, Predicate::Ip6].into_iter().zip(errors) {
            let matches = is_decided().is(1) & is_larger().is(1) & family;
            // The error passes this stage with the registers of the packet.
            let actions = vec![is_larger().set(0u8), error];
            add(STAGE, priority::TUNNEL_TOO_LONG, matches, actions);
        }
    }

    /// Lets packets from the direct path continue like routed packets from a tunnel. So they reach
    /// only ports of this node.
    fn receive(&mut self, direct: &DirectRouter) {
        for network in &direct.networks {
            let mut matches = of_family(Match::new().exact(Field::InPort, OFPORT), *network);
            for field in ip_fields(network.addr()) {
                matches = in_network(matches, field, *network);
            }
            let actions = vec![
                OfAction::set(Field::Metadata, self.key.get()),
                resubmit(Stage::LrOutLocate.table()),
            ];
            let flow = physical_flow(table::CLASSIFY, priority::INGRESS_PORT, matches, actions);
            self.draft.physical(&self.here, flow);
        }
    }

    /// Exempts packets to the pods of this node from the limit. `own` is its tunnel address.
    fn keep(&mut self, own: IpAddr) {
        let matches = is_pending() & NODE.is(widen(own));
        let mut add = self.draft.flows(self.router, &self.here);
        add(STAGE, priority::DIRECT_HERE, matches, to_routes());
    }

    fn send_to_neighbours(&mut self, subnet: IpNet, own: Mac) {
        let host_bits = subnet.max_prefix_len() - subnet.prefix_len();
        let subnet = Ipv6Net::new_assert(widen(subnet.network()), 128 - host_bits);
        let logical = NODE.in_prefix(subnet.network(), subnet.prefix_len());
        let physical = in_network(Match::new(), Field::XxReg(0), subnet.into());
        let source = OfAction::set(Field::EthSrc, own.to_bits());
        self.send(priority::TO_NEIGHBOUR, (logical, physical), source);
    }

    /// `all` is the network with all addresses of the gateway's family.
    fn send_to_gateway(&mut self, all: IpNet) {
        let matches = (destined_to(all), of_family(Match::new(), all));
        let destination = OfAction::set(Field::EthDst, Mac(GATEWAY_MAC).to_bits());
        self.send(priority::TO_GATEWAY, matches, destination);
    }

    /// Adds a flow that sends packets to `weft1`, and its *stand-in*: a logical flow that only
    /// listings and traces use.
    fn send(&mut self, priority: u16, (logical, physical): (Expr, Match), address: OfAction) {
        let place = (self.router, STAGE, priority);
        self.draft
            .stand_in(&self.here, place, is_pending() & logical, to_routes());
        let (found, decided) = (subfield(is_found()), subfield(is_decided()));
        let matches = physical.exact(Field::Metadata, self.key.get());
        let matches = matches.masked(found.field, found.mask(), found.mask() | decided.mask());
        let actions = vec![address, OfAction::Output(PortNo::from_u16(OFPORT))];
        let flow = physical_flow(STAGE.table(), priority, matches, actions);
        self.draft.physical(&self.here, flow);
    }
}

/// Returns the addresses that two prefixes have in common.
pub(crate) fn common(one: IpNet, other: IpNet) -> Option<IpNet> {
    let inner = one.contains(&other).then_some(other);
    inner.or(other.contains(&one).then_some(one))
}

fn of_family(matches: Match, network: IpNet) -> Match {
    matches.exact(Field::EthType, ethernet_type(network.addr()))
}

/// Returns a tunnel address as the value of [`NODE`].
const fn widen(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    }
}

/// The bit that is set if the destination's node has a direct path, and is in [`NODE`].
fn is_found() -> Part {
    Symbol::Reg9.bit(8)
}

/// The bit that is set if the packet is done with these flows, and takes its route.
fn is_decided() -> Part {
    Symbol::Reg9.bit(0)
}

fn is_pending() -> Expr {
    is_found().is(1) & is_decided().is(0)
}

fn to_routes() -> Vec<Action> {
    vec![is_decided().set(1u8), again()]
}

fn again() -> Action {
    STAGE.enter()
}

const STAGE: Stage = Stage::LrInIpRouting;
/// The register with the tunnel address of the destination's node.
const NODE: Symbol = Symbol::XxReg0;
