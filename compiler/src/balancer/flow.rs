//! Load balancers, in the ingress pipeline of the clients' switches.
//!
//! ```text
//!   ls_in_pre_lb        ip from a port of the switch          reg3 = number of the set
//!   ls_in_pre_stateful  reg3, to a virtual address            reg0[0] = 1, reg1 = hairpin address, ct(zone = port, nat)
//!   ls_in_lb            reg3, ct.new, to address and port     group ─▶ ct(commit, nat(dst = endpoint))
//!   ls_in_hairpin       reg0[0], from a port to itself        source = reg1, back out of the port
//!   ls_out_pre_lb       ip to a port of the switch            ct(zone = port, nat): the source is the virtual address again
//! ```
//!
//! All packets to a virtual address are tracked, not only those to a served port, because the later fragments of a datagram have no port.
//!
//! A *hairpin* is a packet from an endpoint to itself through the load balancer. Its source becomes the hairpin address. So the answer goes to that
//! address, and the switch returns it to the endpoint. Without a configured hairpin address, the virtual address is used. Then packets to the virtual
//! address from a port that an endpoint serves are such answers.
//!
//! Must not: give a node flows that its ports do not need.

mod affinity;
mod answer;
mod buckets;
mod router;
mod slots;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Action, Backend, Expr, Predicate, Replacement, Symbol, inport};

use self::affinity::Affinity;
pub(crate) use self::answer::{ACK, RST};
pub(crate) use self::router::{compile_balancer as compile_of_router, compile_router};
use crate::balancer::model::{Balancer, BalancerGroups, Protocol, Variant, Vip, VirtualAddress};
use crate::balancer::row;
use crate::cell::{self, Reader};
use crate::health_check;
use crate::logical_flow::{Datapath, DatapathRef, NodeSet, Scope};
use crate::lowering::track;
use crate::model::Link;
use crate::node::NodeName;
use crate::pipeline::register::access;
use crate::pipeline::register::balancing::{self, HAIRPIN4, HAIRPIN6, SET};
use crate::pipeline::{DatapathKind, GroupId, Stage, table};
use crate::unit::draft::{Draft, NewFlow, Target, datapath_name, physical_flow};
use crate::unit::fragments::{self, Reassembly};
use crate::unit::host::out_again;
use crate::unit::location::sent_from;

/// Adds the flows that mark packets with the set of a switch.
pub(crate) fn compile_switch(reader: &mut Reader<'_>, draft: &mut Draft, switch: Uuid) {
    let Some(set) = reader.read(cell::BalancerSetOf(switch)).copied() else {
        return;
    };
    let Some(number) = set_number(reader, set) else {
        return;
    };
    let name = datapath_name(reader, switch);
    draft.own("Logical_Switch", switch, &name);
    let datapath = Datapath::One(DatapathRef::switch(switch));
    let scope = Scope::On {
        nodes: NodeSet::Switch(switch),
        except: None,
    };
    // Packets from a router are in transit, and have no zone here.
    for router_port in reader.members(cell::RouterPortsOn(switch)) {
        let router_port = reader.read(cell::ParsedRouterPort(router_port));
        if let Some(Link::Switch { name, .. }) = router_port.map(|router_port| &router_port.link) {
            let matches = inport(name.clone());
            let actions = vec![Action::next()];
            let stage = Stage::LsInPreLb;
            draft.add(NewFlow {
                datapath,
                stage,
                priority: 110,
                matches,
                actions,
                scope: &scope,
            });
        }
    }
    let mark = vec![SET.set(number), Action::next()];
    draft.add(NewFlow {
        datapath,
        stage: Stage::LsInPreLb,
        priority: 100,
        matches: Predicate::Ip.into(),
        actions: mark,
        scope: &scope,
    });
    let track = vec![access::is_tracked().set(1), Action::CtLb];
    draft.add(NewFlow {
        datapath,
        stage: Stage::LsOutPreLb,
        priority: 100,
        matches: Predicate::Ip.into(),
        actions: track,
        scope: &scope,
    });
}

/// Adds the flows that the load balancers of a set share. A packet to a hairpin address is a pod's answer to
/// itself, so it returns to its sender.
pub(crate) fn compile_set(reader: &mut Reader<'_>, draft: &mut Draft, set: Uuid) {
    let Some(number) = set_number(reader, set) else {
        return;
    };
    pass(draft, &on(&[set]));
    track_requests(draft, &on(&[set]));
    answer::compile(draft, &on(&[set]));
    for address in reader.members(cell::HairpinsOf(set)) {
        let matches = SET.is(number) & to(address);
        let actions = turn_back(address);
        let stage = Stage::LsInPreStateful;
        draft.add(NewFlow {
            datapath: every(),
            stage,
            priority: 90,
            matches,
            actions,
            scope: &on(&[set]),
        });
    }
}

/// Adds the flows that track packets to virtual addresses.
fn track_requests(draft: &mut Draft, scope: &Scope) {
    let whole = Reassembly::SwitchBalancer;
    whole.compile(draft, scope);
    for ip in fragments::families() {
        let pending = whole.pending(ip.clone());
        draft.physical(
            scope,
            physical_flow(table::REQUEST, 100, pending, whole.actions()),
        );
        let track = vec![track(Stage::LsInLb.table())];
        draft.physical(scope, physical_flow(table::REQUEST, 0, ip, track));
    }
}

/// Passes packets that go to no load balancer, or belong to no connection.
fn pass(draft: &mut Draft, scope: &Scope) {
    let mut flows = draft.flows(every(), scope);
    let mut add = |stage, priority, matches| flows(stage, priority, matches, vec![Action::next()]);
    for stage in [
        Stage::LsInPreStateful,
        Stage::LsInLb,
        Stage::LsInLbSnat,
        Stage::LsInHairpin,
    ] {
        add(stage, 0, Expr::True);
    }
    add(Stage::LsOutPreLb, 110, Symbol::EthMcast.is(1));
    let messages = [Predicate::Nd, Predicate::NdRs, Predicate::NdRa];
    add(Stage::LsOutPreLb, 110, Expr::any(messages));
}

/// Adds the flows and groups of a load balancer, for the sets that list it.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, balancer: Uuid) {
    let Some(read) = reader.read(cell::Balancer(balancer)).cloned() else {
        return;
    };
    draft.own("Load_Balancer", balancer, &read.name);
    crate::unit::responder::virtual_addresses(reader, draft, balancer, &read);
    for address in &read.addresses {
        let sets = held(reader, balancer, address.vip, &read.sets);
        if !sets.is_empty() {
            let mut unit = AddressUnit {
                draft: &mut *draft,
                balancer: &read,
                address,
                sets,
            };
            unit.track();
            unit.balance(reader, balancer);
        }
    }
    for port in health_check::add_flows(reader, draft, &read.checked) {
        if let Some(row) = reader.read(cell::BalancerRow(balancer)).cloned() {
            let message = format!(
                "there is no switch port {port:?}, so endpoints on it count as offline; correct the name"
            );
            reader.diagnose(row::diagnostic(&row, "ip_port_mappings", message));
        }
    }
}

/// The sets in which this load balancer has the virtual address, with their numbers. If another one has it in a set, this is reported.
fn held(reader: &mut Reader<'_>, balancer: Uuid, vip: Vip, sets: &[Uuid]) -> Vec<(Uuid, u32)> {
    let mut held = Vec::new();
    for set in sets {
        match reader.first(cell::VipClaims(*set, vip)) {
            Some(holder) if holder != balancer => complain(reader, balancer, vip, holder),
            _ => held.extend(set_number(reader, *set).map(|number| (*set, number))),
        }
    }
    held
}

fn complain(reader: &mut Reader<'_>, balancer: Uuid, vip: Vip, holder: Uuid) {
    let holder_name = reader.read(cell::BalancerRow(holder));
    let holder_name = holder_name.map_or_else(String::new, |row| row.name.clone());
    let row = reader.read(cell::BalancerRow(balancer)).cloned();
    if let Some(row) = row {
        let message = format!(
            "{vip} already belongs to load balancer {holder_name:?} ({holder}) where both are listed; change one of the two"
        );
        reader.diagnose(row::diagnostic(&row, "vips", message));
    }
}

struct AddressUnit<'a> {
    draft: &'a mut Draft,
    balancer: &'a Balancer,
    address: &'a VirtualAddress,
    /// The sets in which the load balancer has the address, with their numbers.
    sets: Vec<(Uuid, u32)>,
}

impl AddressUnit<'_> {
    /// The configured hairpin address. `None` if the virtual address is used.
    fn hairpin(&self) -> Option<IpAddr> {
        let is_v4 = self.address.vip.address.is_ipv4();
        let mut all = self.balancer.hairpin.iter().copied();
        all.find(|address| address.is_ipv4() == is_v4)
    }

    /// Sends packets to the virtual address through connection tracking.
    fn track(&mut self) {
        let vip = self.address.vip.address;
        let hairpin = self.hairpin().unwrap_or(vip);
        let register = match hairpin {
            IpAddr::V4(_) => HAIRPIN4,
            IpAddr::V6(_) => HAIRPIN6,
        };
        let actions = vec![
            balancing::is_balanced().set(1),
            register.set(hairpin),
            Action::CtLb,
        ];
        for (set, number) in &self.sets {
            let matches = SET.is(*number) & to(vip);
            let stage = Stage::LsInPreStateful;
            self.draft.add(NewFlow {
                datapath: every(),
                stage,
                priority: 100,
                matches,
                actions: actions.clone(),
                scope: &on(&[*set]),
            });
        }
    }

    /// Adds the flows that choose an endpoint for new connections: one for all nodes, and one for each node that has a list of its own.
    fn balance(&mut self, reader: &mut Reader<'_>, balancer: Uuid) {
        let (vip, sets) = (self.address.vip, self.sets.clone());
        let placement = &self.balancer.placement;
        let groups = BalancerGroups::new(balancer, vip, Variant::All);
        let scope = on(&sets.iter().map(|(set, _)| *set).collect::<Vec<_>>());
        let endpoints = self.address.endpoints.clone();
        let of_all = match placement.is_local {
            // Each node uses only the endpoints of its own list.
            true => None,
            false => self.choice(reader, groups, &endpoints, &scope),
        };
        if placement.is_local && !placement.insiders.is_empty() {
            self.choose_for_insiders(reader, groups, &endpoints, &scope);
        }
        for (set, number) in &sets {
            self.choose(*number, 0, of_all.as_ref(), &on(&[*set]));
            if let Some(affinity) = self.affinity(*number) {
                affinity.learn(self.draft, &on(&[*set]));
            }
            if vip.port.is_some() && self.hairpin().is_none() {
                self.answer(*number, *set);
            }
        }
        let groups = BalancerGroups::new(balancer, vip, Variant::Near);
        for (node, sets, endpoints) in self.near(reader) {
            let at = Scope::At(node);
            let choice = self.choice(reader, groups, &endpoints, &at);
            for number in sets {
                self.choose(number, 1, choice.as_ref(), &at);
            }
        }
    }

    /// Clients in the networks of `insiders` use all endpoints except those that are leaving, without affinity.
    fn choose_for_insiders(
        &mut self,
        reader: &mut Reader<'_>,
        groups: BalancerGroups,
        endpoints: &Arc<[Backend]>,
        scope: &Scope,
    ) {
        let leaving = &self.balancer.placement.leaving;
        let stays = |endpoint: &&Backend| !leaving.contains(&endpoint.address);
        let staying: Arc<[Backend]> = endpoints.iter().filter(stays).cloned().collect();
        let endpoints = match staying.is_empty() {
            true => endpoints,
            false => &staying,
        };
        if endpoints.is_empty() {
            return;
        }
        let vip = self.address.vip;
        let how = buckets::Choice::without_affinity(vip, self.balancer);
        let Some(group) = buckets::add(reader, self.draft, groups, endpoints, &how, scope) else {
            return;
        };
        let insiders = self.balancer.placement.insiders.iter().copied();
        let insiders = insiders.filter(|from| from.addr().is_ipv4() == vip.address.is_ipv4());
        let from = Expr::any(insiders.map(sent_from));
        for (set, number) in &self.sets {
            let matches = SET.is(*number) & Symbol::CtNew.is(1) & to_vip(vip) & from.clone();
            let actions = vec![Action::CtLbTo {
                backends: endpoints.clone(),
                fields: self.balancer.fields.clone(),
                skips_snat: self.balancer.skips_snat,
            }];
            let (stage, on) = (Stage::LsInLb, on(&[*set]));
            self.draft.add_to(
                NewFlow {
                    datapath: every(),
                    stage,
                    priority: 130,
                    matches,
                    actions,
                    scope: &on,
                },
                Target::Group(group),
            );
        }
    }

    /// Nodes that use only some endpoints, with the numbers of their sets and these endpoints.
    fn near(&self, reader: &mut Reader<'_>) -> Vec<(NodeName, Vec<u32>, Vec<Backend>)> {
        let placement = &self.balancer.placement;
        let names = placement.nodes.keys();
        let mut zones: BTreeMap<NodeName, Option<&str>> = names
            .map(|node| (NodeName::from(node.as_str()), None))
            .collect();
        for zone in placement.zones.keys() {
            for node in reader.members(cell::NodesInZone(Arc::from(zone.as_str()))) {
                zones.insert(node, Some(zone));
            }
        }
        let all = &self.address.endpoints;
        let mut near = Vec::new();
        for (node, zone) in zones {
            let chosen = placement.choose(node.as_str(), zone, all, |endpoint: &Backend| {
                endpoint.address
            });
            if chosen.is_empty() || (chosen.len() == all.len() && !placement.is_local) {
                continue;
            }
            let mut numbers = Vec::new();
            for (set, number) in &self.sets {
                if reader.contains(cell::NodesOfSet(*set), node.clone()) {
                    numbers.push(*number);
                }
            }
            if !numbers.is_empty() {
                near.push((node, numbers, chosen));
            }
        }
        near
    }

    /// Adds the group that chooses among some endpoints. `None` if there are no endpoints.
    fn choice(
        &mut self,
        reader: &mut Reader<'_>,
        groups: BalancerGroups,
        endpoints: &[Backend],
        scope: &Scope,
    ) -> Option<(GroupId, Arc<[Backend]>)> {
        if endpoints.is_empty() {
            return None;
        }
        let how = buckets::Choice::new(self.address.vip, self.balancer);
        let group = buckets::add(reader, self.draft, groups, endpoints, &how, scope)?;
        Some((group, endpoints.into()))
    }

    /// Returns the answers to hairpins that have the virtual address as source. Connection tracking considers such an answer new or invalid, and it comes
    /// from a port that an endpoint serves. Other packets pass, because a host may have the virtual address for its other ports.
    fn answer(&mut self, number: u32, set: Uuid) {
        let served = self.address.endpoints.iter();
        let served: BTreeSet<u16> = served.filter_map(|endpoint| endpoint.port).collect();
        let Some((protocol, _)) = self.address.vip.port else {
            return;
        };
        if served.is_empty() {
            return;
        }
        let (vip, stage, scope) = (self.address.vip, Stage::LsInLb, on(&[set]));
        let to_itself = SET.is(number) & to_vip(vip);
        let drop = vec![Action::Drop];
        self.draft.add(NewFlow {
            datapath: every(),
            stage,
            priority: 100,
            matches: to_itself,
            actions: drop,
            scope: &scope,
        });
        let served = Expr::any(served.into_iter().map(|port| from_port(protocol, port)));
        let matches = SET.is(number) & to(vip.address) & served;
        let actions = turn_back(vip.address);
        self.draft.add(NewFlow {
            datapath: every(),
            stage,
            priority: 90,
            matches,
            actions,
            scope: &scope,
        });
    }

    fn affinity(&self, set: u32) -> Option<Affinity> {
        let vip = self.address.vip;
        let timeout = self.balancer.affinity?;
        let marks = buckets::marks(self.balancer);
        Some(Affinity {
            vip,
            set,
            stage: Stage::LsInLb,
            timeout,
            marks,
        })
    }

    /// Adds the flow that handles a new connection. `above` is added to the priority, so that a node's own flow takes precedence over the common one.
    fn choose(
        &mut self,
        number: u32,
        above: u16,
        choice: Option<&(GroupId, Arc<[Backend]>)>,
        scope: &Scope,
    ) {
        let (vip, stage) = (self.address.vip, Stage::LsInLb);
        let matches = SET.is(number) & Symbol::CtNew.is(1) & to_vip(vip);
        let priority = above + if vip.port.is_some() { 120 } else { 110 };
        let Some((group, backends)) = choice else {
            let is_empty = self.address.endpoints.is_empty();
            let actions = match is_empty && self.balancer.rejects {
                true => vec![reject()],
                false => vec![Action::Drop],
            };
            self.draft.add(NewFlow {
                datapath: every(),
                stage,
                priority,
                matches,
                actions,
                scope,
            });
            return;
        };
        let mut actions = Vec::new();
        if let Some(affinity) = self.affinity(number) {
            affinity.choose(self.draft, scope, above, (*group, backends));
            let timeout = affinity.timeout;
            actions.push(Action::Affinity { timeout });
        }
        actions.push(Action::CtLbTo {
            backends: backends.clone(),
            fields: self.balancer.fields.clone(),
            skips_snat: self.balancer.skips_snat,
        });
        self.draft.add_to(
            NewFlow {
                datapath: every(),
                stage,
                priority,
                matches,
                actions,
                scope,
            },
            Target::Group(*group),
        );
    }
}

/// Refuses the packet, with the virtual address as source.
fn reject() -> Action {
    Action::Replace {
        with: Replacement::Reject,
        actions: vec![
            Action::turn_back(),
            Symbol::FlagsLoopback.set(1),
            Action::Output,
        ],
    }
}

/// Adds the flow for hairpins of a port. They leave by the same port, with the hairpin address as source.
pub(crate) fn hairpin(draft: &mut Draft, datapath: Datapath, ip: IpAddr, here: &Scope) {
    let (source, destination, register) = match ip {
        IpAddr::V4(_) => (Symbol::Ip4Src, Symbol::Ip4Dst, HAIRPIN4),
        IpAddr::V6(_) => (Symbol::Ip6Src, Symbol::Ip6Dst, HAIRPIN6),
    };
    let matches = balancing::is_balanced().is(1) & source.is(ip) & destination.is(ip);
    let mut actions = vec![source.copy_from(register)];
    actions.extend(out_again());
    let stage = Stage::LsInHairpin;
    draft.add(NewFlow {
        datapath,
        stage,
        priority: 100,
        matches,
        actions,
        scope: here,
    });
}

/// Actions that return a packet to its sender. `address`: its destination.
fn turn_back(address: IpAddr) -> Vec<Action> {
    let mut actions = vec![match address {
        IpAddr::V4(_) => Symbol::Ip4Dst.copy_from(Symbol::Ip4Src),
        IpAddr::V6(_) => Symbol::Ip6Dst.copy_from(Symbol::Ip6Src),
    }];
    actions.extend(out_again());
    actions
}

fn to(address: IpAddr) -> Expr {
    match address {
        IpAddr::V4(address) => Symbol::Ip4Dst.is(address),
        IpAddr::V6(address) => Symbol::Ip6Dst.is(address),
    }
}

fn to_vip(vip: Vip) -> Expr {
    let to_port = |port: (Protocol, u16)| match port {
        (Protocol::Tcp, port) => Symbol::TcpDst.is(port),
        (Protocol::Udp, port) => Symbol::UdpDst.is(port),
        (Protocol::Sctp, port) => Symbol::SctpDst.is(port),
    };
    match vip.port {
        Some(port) => to(vip.address) & to_port(port),
        None => to(vip.address),
    }
}

fn from_port(protocol: Protocol, port: u16) -> Expr {
    match protocol {
        Protocol::Tcp => Symbol::TcpSrc.is(port),
        Protocol::Udp => Symbol::UdpSrc.is(port),
        Protocol::Sctp => Symbol::SctpSrc.is(port),
    }
}

fn set_number(reader: &mut Reader<'_>, set: Uuid) -> Option<u32> {
    reader.read(cell::SetNumber(set)).copied()
}

const fn every() -> Datapath {
    Datapath::Every(DatapathKind::Switch)
}

/// The nodes of these sets.
fn on(sets: &[Uuid]) -> Scope {
    Scope::On {
        nodes: NodeSet::Balanced(sets.to_vec()),
        except: None,
    }
}
