//! The flows for one network that is connected to a router port, and for the router's address in
//! it.
//!
//! These are the route to the network, the ARP and ND replies for the router's address, the
//! handling of packets to that address, and the source address of the router's ICMP errors.
//!
//! In a plain domain (`topology/domain.rs`), the network is usually *located*: location prefixes
//! bring its packets to the destination's node, which delivers them. If all ports of the network
//! are on one node, that node is its *home*. Only the home then handles packets to the router's
//! address, and other nodes need no flow for the network. In all other cases, every node handles
//! them itself.
//!
//! A *location prefix* has only addresses of one node (`location.rs`). A *derived* port has a MAC
//! that follows from its IP address (`derived.rs`).

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::{Action, Constant, Expr, Mac, NatSide, Pipeline, Symbol, inport, outport, reply};

use super::draft::{Draft, datapath_name};
use super::neighbour;
use super::{announce, derived};
use crate::cells::cell::{self, Claim, Reader};
use crate::network::model::{DERIVED_MAC_HIGH, Link, RouterPort, SubnetPlacement};
use crate::network::node::NodeName;
use crate::network::topology::residence::{homes_of_port, zone_of};
use crate::network::topology::router_port::address_in;
use crate::output::expression::{destined_to, source_field};
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;
use crate::routing::route::flow::{Rank, route_priority, towards_destination};

pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, port: Uuid, network: IpNet) {
    let own = address_in(reader, port, network);
    let router_port = reader.read(cell::RouterPort(port)).cloned();
    let (Some(own), Some(router_port)) = (own, router_port) else {
        return;
    };
    draft.own("Logical_Router_Port", port, &router_port.name);
    let domain = Scope::domain(router_port.router);
    let router = Datapath::router(router_port.router);
    let switch = match &router_port.link {
        Link::Switch { switch, .. } => Some(*switch),
        Link::Router { .. } | Link::None => None,
    };
    let is_plain = switch.is_some_and(|switch| reader.read(cell::PlainRouter(switch)).is_some());
    let overlap = match is_plain {
        true => overlap_of(reader, router_port.router, own),
        false => Overlap::default(),
    };
    let placement = match is_plain {
        true => reader.read(cell::SubnetPlacement(port, network)).cloned(),
        false => None,
    };
    // A block without pods needs flows only to keep its packets from taking a shorter route.
    if placement == Some(SubnetPlacement::Vacant) && !overlap.is_within_route {
        return;
    }
    // In a switched subnet, the router computes the destination MAC, and uses no location prefix.
    let is_switched = placement == Some(SubnetPlacement::Switched);
    let is_on_one_node = matches!(placement, Some(SubnetPlacement::OneNode(_)));
    let home = match placement {
        Some(SubnetPlacement::OneNode(home)) if !overlap.is_routed_away => Some(home),
        _ => None,
    };
    local(reader, draft, router_port.router, own.addr(), home);
    secondary(reader, draft, (port, &router_port), network);
    let priority = route_priority(network, Rank::Connected);
    // The route can be omitted if one location prefix covers the whole network. Otherwise the
    // prefixes leave gaps of unused addresses, and packets to these must not fall through to a
    // shorter route.
    let is_located = is_plain && !is_switched;
    if !is_located || overlap.is_within_route || overlap.is_cut || !is_on_one_node {
        let actions = towards_destination(&router_port, network);
        let matches = destined_to(network);
        draft.flows(router, &domain)(Stage::LrInIpRouting, priority, matches, actions);
    }
    if is_switched {
        resolve_computed(draft, &router_port, network, &domain);
    }
    if !is_plain {
        introduce(reader, draft, (port, &router_port), own.addr());
    }
    if let Link::Switch { switch, .. } = &router_port.link
        && is_located
        && reader.options().derived_ports
    {
        let scope = Scope::on(NodeSet::Subnets(*switch, vec![network]));
        let source = derived::can_store_source(own.addr(), own).then(|| own.addr());
        locate(reader, draft, &router_port, (network, source), &scope);
    }
    // The router's ICMP errors need a source address. In a located network they get it on the
    // receiver's node, where `locate` already handles derived ports. Otherwise they get it when
    // they leave by the router port.
    if let (Some(switch), true) = (switch, is_located) {
        let is_told = reader.options().derived_ports && derived::can_store_source(own.addr(), own);
        let here = Scope::on(match is_told {
            true => NodeSet::Apart(switch, network),
            false => NodeSet::Subnets(switch, vec![network]),
        });
        own_errors(draft, router, "", (network, own.addr()), &here);
    }
    if !is_located || !reader.is_empty(cell::RoutesThrough(port)) {
        own_errors(
            draft,
            router,
            &router_port.name,
            (network, own.addr()),
            &domain,
        );
    }
    if let Some(switch) = switch {
        let askers = NodeSet::Subnets(switch, vec![network]);
        answer(reader, draft, &router_port, switch, askers, own.addr());
        own_sources(draft, router, &router_port, own, switch);
        announce::of_router(reader, draft, &router_port, (router_port.mac, own.addr()));
        neighbour::look_up(reader, draft, port, &router_port, own);
    }
}

/// How static routes overlap a connected network.
#[derive(Default)]
struct Overlap {
    /// A forwarding route covers the whole network.
    is_within_route: bool,
    /// A more specific route covers the router's own address. Then no location prefix leads to the
    /// home node for that address, so every node has to handle it.
    is_routed_away: bool,
    /// A more specific route covers a part of the network, so one location prefix cannot cover it
    /// all.
    is_cut: bool,
}

fn overlap_of(reader: &mut Reader<'_>, router: Uuid, own: IpNet) -> Overlap {
    let (mut is_routed_away, mut is_cut) = (false, false);
    let mut longest_around = |prefixes: Vec<IpNet>| {
        let mut longest = None;
        for prefix in prefixes {
            if prefix.contains(&own.trunc()) {
                longest = longest.max(Some(prefix.prefix_len()));
            }
            let is_longer = prefix.prefix_len() > own.prefix_len();
            is_routed_away |= is_longer && prefix.contains(&own.addr());
            is_cut |= is_longer && own.trunc().contains(&prefix);
        }
        longest
    };
    let leading = longest_around(reader.members(cell::StaticPrefixes(router)));
    let discarding = longest_around(reader.members(cell::DiscardedPrefixes(router)));
    // A forwarding route does not count if a more specific route discards the packets anyway.
    let is_within = leading.is_some() && leading >= discarding;
    Overlap {
        is_within_route: is_within,
        is_routed_away,
        is_cut,
    }
}

/// Adds the flow that makes `own` the source of the router's ICMP errors to hosts in `network`.
/// Such errors are created with a zero source. `port` is their egress port, or empty if they have
/// arrived by a location prefix.
pub(super) fn own_errors(
    draft: &mut Draft,
    router: Datapath,
    port: &str,
    (network, own): (IpNet, IpAddr),
    scope: &Scope,
) {
    let source = source_field(own);
    let (open, fill) = (source.is(0), source.set(own));
    let stage = Stage::LrOutLocate;
    let again = stage.enter();
    let matches = outport(port) & open & destined_to(network);
    let mut add = draft.flows(router, scope);
    add(stage, priority::ERROR_SOURCE, matches, vec![fill, again]);
}

/// Adds the flows for the port's additional addresses in the network. No location prefix covers
/// these, so every node handles them itself.
fn secondary(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (port, router_port): (Uuid, &RouterPort),
    network: IpNet,
) {
    let Some(addresses) = reader.read(cell::SecondaryAddresses(port)).cloned() else {
        return;
    };
    let router = router_port.router;
    for own in addresses.iter().filter(|own| own.trunc() == network) {
        let own = own.addr();
        if let Link::Switch { switch, .. } = router_port.link {
            if reader.first(cell::AddressClaims(switch, own)) != Some(Claim::RouterPort(port)) {
                continue;
            }
            let askers = NodeSet::Subnets(switch, vec![network]);
            answer(reader, draft, router_port, switch, askers, own);
            announce::of_router(reader, draft, router_port, (router_port.mac, own));
            let datapath = Datapath::router(router);
            own_sources(draft, datapath, router_port, own.into(), switch);
        }
        local(reader, draft, router, own, None);
        introduce(reader, draft, (port, router_port), own);
    }
}

/// Adds the flows that send packets for the router's address `own` to `lr_in_local`, which replies.
/// If `home` is set, only that node gets the flows.
pub(crate) fn local(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router: Uuid,
    own: IpAddr,
    home: Option<NodeName>,
) {
    let translates = home.is_none() && zone_of(reader, router, NatSide::Source).is_some();
    let matches = match (translates, own) {
        (false, _) => destined_to(own),
        // A router with NAT takes only pings here. Other packets may belong to a NAT rule or a load
        // balancer on the same address.
        (true, IpAddr::V4(own)) => reply::ping4(own),
        (true, IpAddr::V6(own)) => reply::ping6(own),
    };
    let (scope, stage, priority, matches) = match home {
        None => (
            Scope::domain(router),
            Stage::LrInIpInput,
            priority::TO_ROUTER,
            matches,
        ),
        // The priority is above the check of the TTL, which may be 1 in a packet to the router
        // itself.
        Some(home) => (
            Scope::At(home),
            Stage::LrOutLocate,
            priority::TO_ROUTER_HERE,
            outport("") & matches,
        ),
    };
    let answer = Stage::LrInLocal.enter();
    let router = Datapath::router(router);
    let mut add = draft.flows(router, &scope);
    if translates {
        // UDP that reaches routing with this destination matched no translation, so reject it. TCP
        // is not rejected, because the reset for a late segment would end its translated
        // connection.
        let unclaimed = destined_to(own) & weft_expr::Predicate::Udp;
        add(
            Stage::LrInIpRouting,
            priority::UNTRANSLATED,
            unclaimed,
            vec![answer.clone()],
        );
    }
    // A ping may come from another router of this node. If the reply kept the request's connection,
    // that router would not translate it back.
    let actions = translates.then_some(Action::CtClear).into_iter();
    add(stage, priority, matches, actions.chain([answer]).collect());
}

/// Adds the flow that delivers routed packets to the derived ports in `network`, on the
/// destination's node. The switch looks up the port by IP address. Other ports have flows with a
/// higher priority. If `source` is set, it becomes the source address of the router's ICMP errors.
pub(crate) fn locate(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router_port: &RouterPort,
    (network, source): (IpNet, Option<IpAddr>),
    scope: &Scope,
) {
    let Link::Switch { switch, name, .. } = &router_port.link else {
        return;
    };
    let mut actions = vec![Action::DecrementTtl, Symbol::EthSrc.set(router_port.mac)];
    actions.extend(source.map(derived::store_source));
    let switch_name = datapath_name(reader, *switch);
    actions.push(Action::locate(switch_name, name.clone()));
    let matches = outport("") & destined_to(network);
    let router = Datapath::router(router_port.router);
    let stage = Stage::LrOutLocate;
    draft.flows(router, scope)(stage, priority::LOCATE_DERIVED, matches, actions);
}

/// Adds the ARP or ND reply for a router's address `own`, on the nodes of `askers`. If only some
/// nodes may use the port, its *homes*, these also reply to requests from physical networks.
pub(crate) fn answer(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    router_port: &RouterPort,
    switch: Uuid,
    askers: NodeSet,
    own: IpAddr,
) {
    let homes = homes_of_port(reader, router_port);
    let own = (router_port.mac, own);
    answer_as(reader, draft, switch, (askers, &homes), own);
}

/// Like [`answer`], with a given MAC and given homes.
pub(crate) fn answer_as(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    switch: Uuid,
    (askers, homes): (NodeSet, &[NodeName]),
    (mac, own): (Mac, IpAddr),
) {
    let stage = Stage::LsInArpRsp;
    let datapath = Datapath::switch(switch);
    let mut add = |priority, from: Option<&Arc<str>>, scope: &Scope| {
        let mut flows = draft.flows(datapath, scope);
        let mut flow = |matches: Expr, actions| {
            let matches = match from {
                None => matches,
                Some(port) => inport(port.clone()) & matches,
            };
            flows(stage, priority, matches, actions);
        };
        match own {
            IpAddr::V4(own) => {
                flow(reply::arp_request(own), reply::arp_answer(mac, own));
            }
            IpAddr::V6(own) => {
                let (reserved, number) = (reply::ND_ROUTER, stage.number());
                let turn = reply::nd_turn(mac, reserved, Pipeline::Ingress, number);
                flow(reply::nd_solicitation(own), turn);
                if from.is_some() {
                    flow(reply::nd_half_made(reserved), reply::nd_answer(reserved));
                }
            }
        }
    };
    add(priority::ANSWER, None, &Scope::on(askers));
    for (localnet, here) in networks_at(reader, switch, homes) {
        // Takes precedence over the flow that ignores requests from physical networks.
        add(priority::ANSWER_NETWORK, Some(&localnet), &here);
    }
}

/// Returns the name of each localnet port of a switch, with the scope of each of these nodes.
pub(super) fn networks_at(
    reader: &mut Reader<'_>,
    switch: Uuid,
    nodes: &[NodeName],
) -> Vec<(Arc<str>, Scope)> {
    let mut all = Vec::new();
    for node in nodes {
        for localnet in reader.members(cell::LocalnetsOf(switch)) {
            let port = reader.read(cell::SwitchPort(localnet));
            all.extend(port.map(|it| (it.name.clone(), Scope::At(node.clone()))));
        }
    }
    all
}

/// Drops packets that enter the router with its own address, or the network's broadcast address, as
/// their source. Only nodes with a port that can forge its source need this flow.
pub(crate) fn own_sources(
    draft: &mut Draft,
    router: Datapath,
    router_port: &RouterPort,
    own: IpNet,
    switch: Uuid,
) {
    let sources = match own {
        IpNet::V4(own) if own.prefix_len() < 31 => {
            Symbol::Ip4Src.one_of([Constant::from(own.addr()), Constant::from(own.broadcast())])
        }
        IpNet::V4(own) => Symbol::Ip4Src.is(own.addr()),
        IpNet::V6(own) => Symbol::Ip6Src.is(own.addr()),
    };
    let matches = inport(router_port.name.clone()) & sources;
    let scope = Scope::on(NodeSet::Unguarded(switch));
    let stage = Stage::LrInIpInput;
    draft.flows(router, &scope)(stage, priority::BAD_ADDRESS, matches, vec![Action::Drop]);
}

/// Gives neighbouring routers the MAC of a port's address. Hundreds of routers may share a physical
/// network, so those with `dynamic_neigh_routers` share one flow there.
fn introduce(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (port, router_port): (Uuid, &RouterPort),
    own: IpAddr,
) {
    let others = if let Link::Switch { switch, .. } = router_port.link
        && !reader.is_empty(cell::LocalnetsOf(switch))
        && let Some(others) = reader.read(cell::StaticRouterPortsOn(switch)).cloned()
    {
        neighbour::tell_routers(reader, draft, switch, (router_port.mac, own));
        let others = others.iter().filter(|other| **other != port);
        Vec::from_iter(others.filter_map(|it| reader.read(cell::RouterPort(*it)).cloned()))
    } else {
        neighbours(reader, router_port, port)
    };
    let domain = Scope::domain(router_port.router);
    for other in others {
        resolve(draft, &other, router_port.mac, own, &domain);
    }
}

/// Returns the other router ports on the same switch, or the peer of this port. Their routers get
/// flows with this port's MAC, and need no ARP.
pub(crate) fn neighbours(
    reader: &mut Reader<'_>,
    router_port: &RouterPort,
    port: Uuid,
) -> Vec<Arc<RouterPort>> {
    let others = match &router_port.link {
        Link::None => Vec::new(),
        Link::Router { port: peer, .. } => vec![*peer],
        Link::Switch { switch, .. } => reader.members(cell::RouterPortsOn(*switch)),
    };
    let others = others.into_iter().filter(|other| *other != port);
    others
        .filter_map(|other| reader.read(cell::RouterPort(other)).cloned())
        .collect()
}

/// Adds the flow that sets the destination MAC for packets that leave by `router_port` to the next
/// hop `ip`.
pub(crate) fn resolve(
    draft: &mut Draft,
    router_port: &RouterPort,
    mac: Mac,
    ip: IpAddr,
    scope: &Scope,
) {
    resolve_at(draft, priority::HOP_OF_PORT, router_port, mac, ip, scope);
}

/// Like [`resolve`], with a given priority.
pub(super) fn resolve_at(
    draft: &mut Draft,
    priority: u16,
    router_port: &RouterPort,
    mac: Mac,
    ip: IpAddr,
    scope: &Scope,
) {
    let hop = match ip {
        IpAddr::V4(ip) => weft_expr::Predicate::Ip4 & Symbol::Reg0.is(ip),
        IpAddr::V6(ip) => weft_expr::Predicate::Ip6 & Symbol::XxReg0.is(ip),
    };
    let matches = outport(router_port.name.clone()) & hop;
    let actions = vec![Symbol::EthDst.set(mac), Action::Output];
    let router = Datapath::router(router_port.router);
    let mut add = draft.flows(router, scope);
    add(Stage::LrInArpResolve, priority, matches, actions);
}

/// Adds one flow that computes the destination MAC for every next hop in an IPv4 subnet of derived
/// ports. For an unused address, no port has the resulting MAC, and the switch drops the packet.
fn resolve_computed(draft: &mut Draft, router_port: &RouterPort, network: IpNet, scope: &Scope) {
    let hop = Symbol::Reg0.in_prefix(network.addr(), network.prefix_len());
    let matches = outport(router_port.name.clone()) & weft_expr::Predicate::Ip4 & hop;
    let actions = vec![
        Symbol::EthDst.bits(32, 47).set(DERIVED_MAC_HIGH),
        Symbol::EthDst.bits(0, 31).copy_from(Symbol::Reg0),
        Action::Output,
    ];
    // The priority is below that of the flows for single next hops.
    let router = Datapath::router(router_port.router);
    let stage = Stage::LrInArpResolve;
    draft.flows(router, scope)(stage, priority::HOP_COMPUTED, matches, actions);
}
