//! Flows of one virtual address, on the switches that list its load balancer.
//!
//! Switches with the same load balancers form a *set*. In each set, a virtual address needs one
//! flow that sends its packets through connection tracking, and one that sends new connections to
//! the group of its endpoints. In a cluster, pods and hosts are two sets, so that would be four
//! flows for each Service on every node.
//!
//! A *network row* saves three of them. It is a load balancer without virtual addresses, and with
//! the option `weft-service-networks`. northd lists it wherever it lists the cluster's Services.
//!
//! ```text
//!                       flows of the network row, for each set    flow of a Service
//!   ls_in_pre_stateful  to a Service network ─▶ ct(nat)
//!   ls_in_lb            new ─▶ reg0[12] = 1, ls_in_lb again       reg0[12], address, port ─▶ group
//! ```
//!
//! A virtual address uses the first flow if it is in such a network, and has the same hairpin
//! address. It uses the second if it belongs to every set that lists the network row. In all other
//! cases it has flows of its own, so it is reached from the same switches either way.
//!
//! The *hairpin address* replaces the source of a packet if its sender is also the chosen endpoint.
//! With *affinity*, a client keeps its endpoint (`affinity.rs`).
//!
//! Must not: set `reg0[12]` before connection tracking. The datapath's cached flows keep the
//! registers across it, so new connections would be lost while the network row comes or goes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Action, Backend, Expr, Symbol};

use super::affinity::Affinity;
use super::buckets::{self, Choice};
use super::{EVERY_SWITCH, nodes_of, owns, priority_of, reject, set_number, to_vip, turn_back};
use super::{hairpin_register, sources};
use crate::cells::cell::{self, Reader};
use crate::network::node::NodeName;
use crate::network::unit::draft::{Draft, NewFlow, Target};
use crate::output::expression::destined_to;
use crate::output::logical_flow::Scope;
use crate::pipeline::register::balancing::{SET, is_balanced, is_shared};
use crate::pipeline::stage::Stage;
use crate::pipeline::{GroupId, priority};
use crate::service::balancer::model::{
    Balancer, BalancerGroups, Protocol, Variant, VirtualAddress,
};

/// Adds the flows and groups of all virtual addresses of a load balancer, or those of the network
/// row.
pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid, balancer: &Balancer) {
    // There is one bit for shared flows, so further network rows have no effect.
    let first = reader.each(cell::NetworkRows).next().copied();
    if first == Some(uuid) {
        compile_network_row(reader, draft, balancer);
    }
    let network_row = first.and_then(|first| reader.read(cell::Balancer(first)).cloned());
    for address in &balancer.addresses {
        let mut sets = Vec::new();
        for set in balancer.sets.iter().copied() {
            if owns(reader, uuid, address.vip, set) {
                sets.extend(set_number(reader, set).map(|number| (set, number)));
            }
        }
        if !sets.is_empty() {
            let scope = nodes_of(&Vec::from_iter(sets.iter().map(|it| it.0)));
            super::direct::compile(draft, &scope, address);
            let unit = AddressUnit {
                balancer,
                address,
                sets,
                network_row: network_row.as_deref(),
            };
            unit.track(draft);
            unit.balance(reader, draft, uuid);
        }
    }
}

fn compile_network_row(reader: &mut Reader<'_>, draft: &mut Draft, row: &Balancer) {
    for set in &row.sets {
        let Some(number) = set_number(reader, *set) else {
            continue;
        };
        let scope = nodes_of(&[*set]);
        let mut add = draft.flows(EVERY_SWITCH, &scope);
        for network in &row.networks {
            if let Some(hairpin) = row.hairpin_for(network.addr()) {
                let matches = SET.is(number) & destined_to(*network);
                let stage = Stage::LsInPreStateful;
                add(stage, priority::TO_SERVICES, matches, track(hairpin));
            }
        }
        let stage = Stage::LsInLb;
        let is_new = SET.is(number) & is_balanced().is(1) & Symbol::CtNew.is(1);
        let again = stage.enter();
        let mark = vec![is_shared().set(1), again];
        add(stage, priority::SHARE, is_new & is_shared().is(0), mark);
    }
}

/// Returns the actions that send a packet to a virtual address through connection tracking.
fn track(hairpin: IpAddr) -> Vec<Action> {
    let register = hairpin_register(hairpin);
    vec![is_balanced().set(1), register.set(hairpin), Action::CtLb]
}

/// One virtual address while it is compiled.
struct AddressUnit<'a> {
    balancer: &'a Balancer,
    address: &'a VirtualAddress,
    /// The sets in which the load balancer owns the address, with their numbers.
    sets: Vec<(Uuid, u32)>,
    network_row: Option<&'a Balancer>,
}

/// The clients that one flow of `ls_in_lb` serves.
struct Clients {
    sets: Vec<Uuid>,
    /// Matches their new connections.
    are_new: Expr,
    /// `None` if they do not keep their endpoint.
    affinity: Option<Affinity>,
}

/// A group, and the endpoints that it selects from.
type Selector = (GroupId, Arc<[Backend]>);

impl AddressUnit<'_> {
    /// Sends packets to the address through connection tracking, unless the network row does. The
    /// flows match no port, because the later fragments of a datagram have none.
    fn track(&self, draft: &mut Draft) {
        let address = self.address.vip.address;
        let hairpin = self.balancer.hairpin_source(address);
        let covering = self.network_row.filter(|row| {
            let is_inside = row.networks.iter().any(|it| it.contains(&address));
            is_inside && row.hairpin_for(address) == Some(hairpin)
        });
        for (set, number) in &self.sets {
            if !covering.is_some_and(|row| row.sets.contains(set)) {
                let (scope, matches) = (nodes_of(&[*set]), SET.is(*number) & destined_to(address));
                let stage = Stage::LsInPreStateful;
                draft.flows(EVERY_SWITCH, &scope)(stage, priority::TO_VIP, matches, track(hairpin));
            }
        }
    }

    /// Returns the clients of each flow: those of the network row together if possible, and each
    /// other set alone. With affinity every set is alone, because learned flows match its number.
    fn clients(&self) -> Vec<Clients> {
        let has = |set: &Uuid| self.sets.iter().any(|(own, _)| own == set);
        let shared = self.network_row.map(|row| &row.sets[..]);
        let shared = shared.filter(|sets| self.balancer.affinity.is_none() && sets.iter().all(has));
        let shared = shared.unwrap_or_default();
        let together = (!shared.is_empty()).then(|| Clients {
            sets: shared.to_vec(),
            are_new: is_shared().is(1),
            affinity: None,
        });
        let others = self.sets.iter().filter(|(set, _)| !shared.contains(set));
        let alone = others.map(|(set, number)| Clients {
            sets: vec![*set],
            are_new: SET.is(*number) & Symbol::CtNew.is(1),
            affinity: Affinity::of(self.balancer, self.address.vip, *number, Stage::LsInLb),
        });
        together.into_iter().chain(alone).collect()
    }

    /// Adds the groups of endpoints, and the flows that send new connections to them: one for all
    /// nodes, and one for each node that uses only some endpoints.
    fn balance(&self, reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
        let (vip, all) = (self.address.vip, &self.address.endpoints);
        let (placement, clients) = (&self.balancer.placement, self.clients());
        let choice = Choice::new(vip, self.balancer);
        let groups = BalancerGroups::new(uuid, vip, Variant::All);
        let scope = nodes_of(&Vec::from_iter(self.sets.iter().map(|(set, _)| *set)));
        let mut of_all = None;
        if !placement.is_local {
            of_all = buckets::add(reader, draft, groups, all, &choice, &scope);
        } else if !placement.insiders.is_empty() {
            self.serve_insiders(reader, draft, groups, &scope, &clients);
        }
        let of_all = of_all.map(|group| (group, Arc::clone(all)));
        for clients in &clients {
            let scope = nodes_of(&clients.sets);
            self.select(draft, clients, of_all.as_ref(), &scope);
            if let Some(affinity) = clients.affinity {
                affinity.learn(draft, &scope);
            }
            if let Some(priority) = sources::priority_of_others(self.balancer, vip) {
                let (others, drop) = (clients.are_new.clone() & to_vip(vip), vec![Action::Drop]);
                draft.flows(EVERY_SWITCH, &scope)(Stage::LsInLb, priority, others, drop);
            }
        }
        self.return_hairpin_replies(draft);
        let groups = BalancerGroups::new(uuid, vip, Variant::Near);
        for (node, endpoints) in self.preferences(reader) {
            let mut is_here = |set: &Uuid| reader.contains(cell::NodesOfSet(*set), node.clone());
            let here = clients.iter().filter(|it| it.sets.iter().any(&mut is_here));
            let here: Vec<&Clients> = here.collect();
            if here.is_empty() {
                continue;
            }
            let at = Scope::At(node);
            let group = buckets::add(reader, draft, groups, &endpoints, &choice, &at);
            let selector = group.map(|group| (group, endpoints));
            for clients in here {
                self.select(draft, clients, selector.as_ref(), &at);
            }
        }
    }

    /// Serves the *insiders* of a load balancer whose nodes use only their own endpoints. Insiders
    /// are clients in networks that the row names, such as the cluster's hosts. They use the
    /// endpoints of all nodes, without affinity, and terminating ones only if there are no others.
    fn serve_insiders(
        &self,
        reader: &mut Reader<'_>,
        draft: &mut Draft,
        groups: BalancerGroups,
        scope: &Scope,
        clients: &[Clients],
    ) {
        let (vip, all) = (self.address.vip, &self.address.endpoints);
        let placement = &self.balancer.placement;
        let stays = |endpoint: &&Backend| !placement.leaving.contains(&endpoint.address);
        let staying: Arc<[Backend]> = all.iter().filter(stays).copied().collect();
        let endpoints = if staying.is_empty() { all } else { &staying };
        let choice = Choice::without_affinity(vip, self.balancer);
        let Some(group) = buckets::add(reader, draft, groups, endpoints, &choice, scope) else {
            return;
        };
        let Some(from) = sources::admitted_in(self.balancer, vip, placement.insiders.iter()) else {
            return;
        };
        for clients in clients {
            let flow = NewFlow {
                datapath: EVERY_SWITCH,
                stage: Stage::LsInLb,
                priority: priority::INSIDERS,
                matches: clients.are_new.clone() & to_vip(vip) & from.clone(),
                actions: vec![buckets::action(self.balancer, endpoints)],
                scope: &nodes_of(&clients.sets),
            };
            draft.add_to(flow, Target::Group(group));
        }
    }

    /// Returns the nodes that use only the endpoints listed for them or their zone, each with these
    /// endpoints.
    fn preferences(&self, reader: &mut Reader<'_>) -> Vec<(NodeName, Arc<[Backend]>)> {
        let (placement, all) = (&self.balancer.placement, &self.address.endpoints);
        let names = placement.nodes.keys();
        let mut zones: BTreeMap<NodeName, Option<&str>> = names
            .map(|node| (NodeName::from(node.as_str()), None))
            .collect();
        for zone in placement.zones.keys() {
            for node in reader.members(cell::NodesInZone(Arc::from(zone.as_str()))) {
                zones.insert(node, Some(zone));
            }
        }
        let preferences = zones.into_iter().filter_map(|(node, zone)| {
            let used = placement.choose(node.as_str(), zone, all, |it: &Backend| it.address);
            let is_usual = used.is_empty() || (used.len() == all.len() && !placement.is_local);
            (!is_usual).then(|| (node, used.into()))
        });
        preferences.collect()
    }

    /// Adds the flow for new connections. Without a selector it drops or refuses them.
    fn select(
        &self,
        draft: &mut Draft,
        clients: &Clients,
        selector: Option<&Selector>,
        scope: &Scope,
    ) {
        let vip = self.address.vip;
        let is_of_node = matches!(scope, Scope::At(_));
        let are_new = clients.are_new.clone() & to_vip(vip);
        let Some(matches) = sources::admitted(self.balancer, vip, are_new) else {
            return;
        };
        let mut flow = NewFlow {
            datapath: EVERY_SWITCH,
            stage: Stage::LsInLb,
            priority: priority_of(vip) + u16::from(is_of_node),
            matches,
            actions: Vec::new(),
            scope,
        };
        let Some((group, endpoints)) = selector else {
            let refuses = self.balancer.rejects && self.address.endpoints.is_empty();
            flow.actions = vec![if refuses { reject() } else { Action::Drop }];
            return draft.add(flow);
        };
        if let Some(affinity) = clients.affinity {
            let look_up = affinity.select(draft, scope, is_of_node, (*group, endpoints));
            flow.actions.push(look_up);
        }
        flow.actions.push(buckets::action(self.balancer, endpoints));
        draft.add_to(flow, Target::Group(*group));
    }

    /// Returns an endpoint's replies to its own hairpins, if the row has no hairpin address.
    ///
    /// The virtual address is then the source of hairpins, so these replies go to it. They are
    /// recognized by their source port, which is one that the endpoints serve. Packets from other
    /// ports pass, because a host may have the same address.
    fn return_hairpin_replies(&self, draft: &mut Draft) {
        let vip = self.address.vip;
        let (Some((protocol, _)), None) = (vip.port, self.balancer.hairpin_for(vip.address)) else {
            return;
        };
        let served = self.address.endpoints.iter().filter_map(|it| it.port);
        let served: BTreeSet<u16> = served.collect();
        if served.is_empty() {
            return;
        }
        let source = match protocol {
            Protocol::Tcp => Symbol::TcpSrc,
            Protocol::Udp => Symbol::UdpSrc,
            Protocol::Sctp => Symbol::SctpSrc,
        };
        let from_served = Expr::any(served.into_iter().map(|port| source.is(port)));
        for (set, number) in &self.sets {
            let (scope, stage) = (nodes_of(&[*set]), Stage::LsInLb);
            let mut add = draft.flows(EVERY_SWITCH, &scope);
            // A request that is neither new nor translated is invalid, and must not pass as a
            // reply.
            let request = SET.is(*number) & to_vip(vip);
            add(stage, priority::VIP_INVALID, request, vec![Action::Drop]);
            let reply = SET.is(*number) & destined_to(vip.address) & from_served.clone();
            let back = turn_back(vip.address);
            add(stage, priority::VIP_HAIRPIN, reply, back);
        }
    }
}
