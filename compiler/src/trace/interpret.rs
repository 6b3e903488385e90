//! Runs logical flows over the whole network, to show where a packet that enters at a port is
//! delivered, and why.
//!
//! ```text
//!   node n1                                        node n2
//!   port ─▶ ls_in ─▶ … ─output─▶ ls_out ─▶ port    ─▶ ls_out ─▶ port            (tunnel under the switch's key)
//!                 └▶ lr_in ─▶ … ─forward("n2")─────▶ lr_out ─deliver─▶ ls_out ─▶ port   (under the router's key)
//! ```
//!
//! `weft trace` and the tests share this interpreter. It runs the same logical flows that are
//! lowered to OpenFlow, and on each node only those that are placed there. The steps between the
//! pipelines, such as tunnels and floods, have no logical flows. They are modelled here by hand,
//! with the topology that [`Network`] provides.
//!
//! Invariants: the result is deterministic. A run ends after at most [`MAX_LOOKUPS`] look-ups (more
//! if load balancers have many endpoints) and [`MAX_DEPTH`] nested stages, even if the flows form a
//! loop.
//! Must not: know OpenFlow, keys, or addresses of nodes.

mod connections;
mod covered;
pub mod frame;
mod gateway;
mod live_migration;
mod network;
mod probe;
mod trace;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use weft_expr::{Action, Applied, Backend, Field, NatSide, Packet, Pipeline, PortSymbol, Symbol};

pub use self::connections::{Connections, CtState};
pub use self::network::{Delivery, Network, Outcome, Outlet};
pub use self::probe::{NotAProbe, Probe};
pub(crate) use self::trace::in_order;
pub use self::trace::{Event, Trace};
use crate::network::node::NodeName;
use crate::output::logical_flow::{DatapathRef, LogicalFlow};
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKind, ELSEWHERE, FLOOD, HOLDER, OTHER_NETWORK, UNKNOWN};

/// Sends `packet` into `port` of `datapath` on `node`. Ignores the logical ports, registers and
/// flags in `packet`.
#[must_use]
pub fn interpret(
    network: &dyn Network,
    node: &NodeName,
    datapath: DatapathRef,
    port: &str,
    packet: &Packet,
) -> Outcome {
    interpret_among(
        network,
        node,
        datapath,
        port,
        packet,
        Connections::default(),
    )
}

/// Like [`interpret`], in a network that already tracks these connections.
#[must_use]
pub fn interpret_among(
    network: &dyn Network,
    node: &NodeName,
    datapath: DatapathRef,
    port: &str,
    packet: &Packet,
    connections: Connections,
) -> Outcome {
    let mut run = Run {
        network,
        lookups_left: MAX_LOOKUPS,
        lookups_granted: MAX_LOOKUPS,
        depth: 0,
        outcome: Outcome {
            connections,
            ..Outcome::default()
        },
    };
    let mut root = Trace::default();
    let at = |from_outside| Place {
        node: node.clone(),
        datapath,
        from_outside,
    };
    match run.outlet_on(node, datapath, port) {
        Some(_) if run.drops_as_closed(node, port, &mut root) => {}
        Some(Outlet::Bound(_)) if network.is_other_host(port) => {
            run.send_from_host(&at(false), port, packet, &mut root);
        }
        Some(Outlet::Bound(bound)) if bound == *node => {
            run.enter(&at(false), port, bare(packet), &mut root);
        }
        Some(Outlet::Localnet(nodes)) if nodes.contains(node) => {
            run.enter(&at(true), port, bare(packet), &mut root);
        }
        Some(Outlet::Unbound) if network.has_localport(port, node) => {
            run.enter(&at(true), port, bare(packet), &mut root);
        }
        _ => root.dropped(format!("port {port:?} is not on {node}")),
    }
    run.outcome.trace = root;
    run.outcome
}

/// The node and the datapath that a packet is in.
#[derive(Clone)]
struct Place {
    node: NodeName,
    datapath: DatapathRef,
    /// True if the packet came from a tunnel, a physical network or a localport. Only replies that
    /// a flow has made from it may return there.
    from_outside: bool,
}

struct Run<'a> {
    network: &'a dyn Network,
    lookups_left: usize,
    /// Total number of look-ups that this run may use. Load balancers increase it.
    lookups_granted: usize,
    /// Number of nested stages.
    depth: usize,
    outcome: Outcome,
}

impl Run<'_> {
    /// Sends a packet into a datapath through a port.
    fn enter(&mut self, at: &Place, port: &str, mut packet: Packet, trace: &mut Trace) {
        packet.set_port(PortSymbol::Inport, port);
        let branch = trace.branch(Event::Entered {
            node: at.node.clone(),
            datapath: self.network.datapath_name(at.datapath),
            pipeline: Pipeline::Ingress,
            port: port.into(),
        });
        self.first_stage(at, Pipeline::Ingress, &packet, branch);
    }

    fn first_stage(&mut self, at: &Place, pipeline: Pipeline, packet: &Packet, trace: &mut Trace) {
        match Stage::first(at.datapath.kind, pipeline) {
            Some(stage) => self.stage(at, stage, packet, trace),
            None => trace.dropped("the pipeline has no stage"),
        }
    }

    fn stage(&mut self, at: &Place, stage: Stage, packet: &Packet, trace: &mut Trace) {
        self.lookups_left = self.lookups_left.saturating_sub(1);
        if self.lookups_left == 0 || self.depth >= MAX_DEPTH {
            if !self.outcome.is_cut {
                trace.dropped("stopped, because the flows form a loop");
            }
            self.outcome.is_cut = true;
            return;
        }
        let network = self.network;
        let Some((flow, is_ambiguous)) = Self::best(network, at, stage, packet) else {
            return self.miss(at, stage, packet, trace);
        };
        let branch = trace.branch(Event::Matched {
            stage,
            flow: (*flow).clone(),
            rule: flow.owner.and_then(|owner| network.rule(owner)),
        });
        if is_ambiguous {
            branch.leaf(Event::Ambiguous);
        }
        self.depth = self.depth.saturating_add(1);
        self.run(at, &flow, packet, branch);
        self.depth = self.depth.saturating_sub(1);
    }

    /// Returns the matching flow with the highest priority, and whether another matching flow of
    /// that priority has different actions.
    fn best<'b>(
        network: &'b dyn Network,
        at: &Place,
        stage: Stage,
        packet: &Packet,
    ) -> Option<(Cow<'b, LogicalFlow>, bool)> {
        let mut best = network.look_up(&at.node, at.datapath, stage, packet);
        best.retain(|flow| Action::prerequisites(&flow.actions).holds(packet, network.sets()));
        let highest = best.iter().map(|flow| flow.priority).max()?;
        best.retain(|flow| flow.priority == highest);
        best.sort_by(|one, other| {
            (&one.matches, &one.actions).cmp(&(&other.matches, &other.actions))
        });
        let first = best.swap_remove(0);
        let is_ambiguous = best.iter().any(|flow| flow.actions != first.actions);
        Some((first, is_ambiguous))
    }

    fn run(&mut self, at: &Place, flow: &LogicalFlow, packet: &Packet, trace: &mut Trace) {
        if flow.actions.iter().all(|action| *action == Action::Drop) {
            trace.leaf(Event::DroppedByFlow);
        }
        self.run_actions(at, (flow.stage, &flow.actions), packet, trace);
    }

    fn run_actions(
        &mut self,
        at: &Place,
        (here, actions): (Stage, &[Action]),
        packet: &Packet,
        trace: &mut Trace,
    ) {
        let mut packet = packet.clone();
        for action in actions {
            match (packet.apply(action), action) {
                (Applied::Done, _) => {}
                (Applied::Expired, _) => {
                    trace.dropped("the TTL has expired");
                    return;
                }
                (Applied::Elsewhere, Action::Next { pipeline, table }) => {
                    let stage = match table {
                        None => here.following(),
                        Some(number) => {
                            let pipeline = pipeline.unwrap_or(here.pipeline());
                            Stage::find(at.datapath.kind, pipeline, *number)
                        }
                    };
                    match stage {
                        Some(stage) => self.stage(at, stage, &packet, trace),
                        None => trace.dropped(format!("{action} has no target stage")),
                    }
                }
                (Applied::Elsewhere, _) => self.act(at, (here, actions), action, &packet, trace),
            }
        }
    }

    /// Runs an action other than `next` that passes the packet on. This is a separate function to
    /// keep the stack frame of `run_actions` small, which recurses for every `next`.
    fn act(
        &mut self,
        at: &Place,
        (here, actions): (Stage, &[Action]),
        action: &Action,
        packet: &Packet,
        trace: &mut Trace,
    ) {
        let network = self.network;
        match action {
            Action::Select {
                destination,
                choices,
            } => {
                let Some(stage) = here.following() else {
                    trace.dropped(format!("{action} has no target stage"));
                    return;
                };
                // The interpreter cannot compute the switch's hash, so it follows every choice.
                for number in 0..*choices {
                    let mut packet = packet.clone();
                    packet.set(*destination, u128::from(number));
                    let branch = trace.branch(Event::Chosen {
                        number,
                        choices: *choices,
                    });
                    self.stage(at, stage, &packet, branch);
                }
            }
            Action::CtLb | Action::CtNext => {
                let (zone, connections) = (zone(here, packet), &self.outcome.connections);
                let packets = match action {
                    Action::CtLb => connections.track(zone, packet),
                    _ => connections.look_up(zone, packet),
                };
                for mut packet in packets {
                    if let Some(state) = network.given_state(here.pipeline()) {
                        state.impose(&mut packet);
                    }
                    self.follow(at, here, &packet, trace);
                }
            }
            Action::CtCommit { is_blocked, .. } => {
                let zone = match at.datapath.kind {
                    DatapathKind::Switch => zone(here, packet).clone(),
                    DatapathKind::Router => router_zone(at, NatSide::Source),
                };
                self.outcome.connections.keep(&zone, packet, *is_blocked);
            }
            Action::CtNat {
                side,
                address,
                ports,
            } => {
                self.translate(at, here, (*side, *address, *ports), packet, trace);
            }
            Action::CtLbTo {
                backends,
                skips_snat,
                ..
            } => {
                let keeps = |action: &Action| matches!(action, Action::Affinity { .. });
                let previous = match actions.iter().any(keeps) {
                    true => self.outcome.connections.endpoints(packet),
                    false => BTreeSet::new(),
                };
                let kept = backends.iter().filter(|backend| previous.contains(backend));
                let kept: Vec<Backend> = kept.copied().collect();
                let backends = if kept.is_empty() { backends } else { &kept[..] };
                let mut packet = packet.clone();
                packet.set(Symbol::CtSkipSnat, u8::from(*skips_snat));
                self.balance(at, here, backends, &packet, trace);
            }
            Action::Output if here == Stage::LsInL2Lkup => self.output_to_each(at, packet, trace),
            Action::Output if here.pipeline() == Pipeline::Ingress => {
                self.output(at, packet, trace);
            }
            Action::Output => self.leave(at, packet, trace),
            Action::Forward { node } => {
                self.forward(at, &NodeName::from(node.clone()), packet, trace)
            }
            Action::Deliver { datapath, port } | Action::Locate { datapath, port } => {
                let Some(datapath) = network.switch_with(datapath, port) else {
                    trace.dropped(format!("there is no datapath {datapath:?}"));
                    return;
                };
                let at = Place {
                    datapath,
                    ..at.clone()
                };
                let mut packet = bare_on_node(packet);
                match action {
                    Action::Deliver { .. } => {
                        packet.set_port(PortSymbol::Outport, port.clone());
                        self.output(&at, &packet, trace);
                    }
                    _ => self.stage(&at, Stage::LsInLocate, &packet, trace),
                }
            }
            Action::Replace { with, actions } => match packet.replaced(*with) {
                Some(made) => {
                    let branch = trace.branch(Event::Made(*with));
                    self.run_actions(at, (here, actions), &made, branch);
                }
                None => {
                    let reason = format!("this packet must not be answered with {}", with.name());
                    trace.dropped(reason);
                }
            },
            _ => {}
        }
    }

    /// Sends a copy of the packet to every endpoint of a load balancer.
    fn balance(
        &mut self,
        at: &Place,
        here: Stage,
        backends: &[Backend],
        packet: &Packet,
        trace: &mut Trace,
    ) {
        let zone = match at.datapath.kind {
            DatapathKind::Switch => zone(here, packet).clone(),
            DatapathKind::Router => router_zone(at, NatSide::Destination),
        };
        self.grant(backends.len());
        // The interpreter cannot compute the switch's hash, so it follows every endpoint.
        for backend in backends {
            let connections = &mut self.outcome.connections;
            let packet = connections.commit(&zone, packet, *backend);
            let branch = trace.branch(Event::Balanced {
                backend: *backend,
                choices: backends.len(),
            });
            self.follow(at, here, &packet, branch);
        }
    }

    /// Translates the packet by connection tracking, in the datapath's zone on this node.
    fn translate(
        &mut self,
        at: &Place,
        here: Stage,
        (side, address, ports): (NatSide, Option<IpAddr>, Option<(u16, u16)>),
        packet: &Packet,
        trace: &mut Trace,
    ) {
        let zone = router_zone(at, side);
        let connections = &mut self.outcome.connections;
        let packets = match address {
            None => connections.track(&zone, packet),
            Some(address) => connections.translate(&zone, packet, side, (address, ports)),
        };
        for packet in packets {
            self.follow(at, here, &packet, trace);
        }
    }

    /// Continues in the stage after `stage`.
    fn follow(&mut self, at: &Place, stage: Stage, packet: &Packet, trace: &mut Trace) {
        match stage.following() {
            Some(stage) => self.stage(at, stage, packet, trace),
            None => trace.dropped("no stage follows"),
        }
    }

    /// Allows more look-ups, so that every endpoint of a load balancer can be followed.
    fn grant(&mut self, backends: usize) {
        let more = backends.saturating_mul(LOOKUPS_PER_BACKEND);
        let more = more.min(MAX_GRANTED.saturating_sub(self.lookups_granted));
        self.lookups_granted = self.lookups_granted.saturating_add(more);
        self.lookups_left = self.lookups_left.saturating_add(more);
    }

    /// Sends a packet from ingress to the egress pipeline, on the node of `outport`.
    fn output(&mut self, at: &Place, packet: &Packet, trace: &mut Trace) {
        let outport = packet.port(PortSymbol::Outport).clone();
        match &*outport {
            FLOOD | UNKNOWN => return self.flood(at, packet, trace),
            OTHER_NETWORK => return self.cross(at, &bare(packet), trace),
            ELSEWHERE => return self.look_elsewhere(at, packet, trace),
            HOLDER if at.datapath.kind == DatapathKind::Router => {
                return self.redirect(at, packet, trace);
            }
            _ => {}
        }
        match self.outlet_on(&at.node, at.datapath, &outport) {
            Some(Outlet::Bound(node)) if node != at.node => {
                match self.shared_network(at, &node, packet) {
                    Some(port) => {
                        let mut packet = packet.clone();
                        packet.set_port(PortSymbol::Outport, port);
                        self.egress(at, &packet, trace);
                    }
                    None => self.tunnel(at, &node, packet, trace),
                }
            }
            Some(Outlet::Joined { datapath, port }) if at.datapath.kind == DatapathKind::Switch => {
                match self.node_of_port((datapath, &port), packet, Symbol::EthDst) {
                    Some(node) if node != at.node => self.tunnel(at, &node, packet, trace),
                    None if at.from_outside => {
                        trace.dropped("a node routes only packets that its own ports send")
                    }
                    _ => self.egress(at, packet, trace),
                }
            }
            Some(Outlet::Bound(_) | Outlet::Joined { .. }) => self.egress(at, packet, trace),
            Some(Outlet::Localnet(nodes)) if nodes.contains(&at.node) => {
                self.egress(at, packet, trace);
            }
            Some(Outlet::Localnet(_)) => {
                trace.dropped(format!("port {outport:?} is not on {}", at.node));
            }
            Some(Outlet::Unbound) if self.network.has_localport(&outport, &at.node) => {
                if at.from_outside && packet.get(Symbol::FlagsLoopback) == 0 {
                    let reason = "only other ports of its node reach a localport";
                    return trace.dropped(reason);
                }
                self.egress(at, packet, trace);
            }
            Some(Outlet::Unbound) => {
                trace.dropped(format!("port {outport:?} is not bound to a node"));
            }
            None => trace.dropped(format!("the datapath has no port {outport:?}")),
        }
    }

    fn egress(&mut self, at: &Place, packet: &Packet, trace: &mut Trace) {
        let outport = packet.port(PortSymbol::Outport).clone();
        if outport == *packet.port(PortSymbol::Inport) && packet.get(Symbol::FlagsLoopback) == 0 {
            let reason = format!("a packet may not leave by its ingress port {outport:?}");
            trace.dropped(reason);
            return;
        }
        if self.drops_as_closed(&at.node, &outport, trace) {
            return;
        }
        let outlet = self.network.outlet(at.datapath, &outport);
        if matches!(outlet, Some(Outlet::Localnet(_))) && !self.may_leave_by_localnet(at, packet) {
            let reason = "only packets that ports of this node send may enter the physical network";
            trace.dropped(reason);
            return;
        }
        let is_joined = matches!(outlet, Some(Outlet::Joined { .. }));
        if at.datapath.kind == DatapathKind::Switch && is_joined {
            // Packets from a switch to a router skip the egress pipeline, which has no flows for
            // them.
            self.leave(at, packet, trace);
            return;
        }
        let branch = trace.branch(Event::Entered {
            node: at.node.clone(),
            datapath: self.network.datapath_name(at.datapath),
            pipeline: Pipeline::Egress,
            port: outport,
        });
        // A switch's egress pipeline may run on another node, where registers are lost. So it never
        // gets them, nor any flag except loopback.
        let mut fresh = match at.datapath.kind {
            DatapathKind::Switch => bare_on_node(packet),
            DatapathKind::Router => packet.clone(),
        };
        fresh.set(Symbol::FlagsLoopback, packet.get(Symbol::FlagsLoopback));
        for symbol in PortSymbol::ALL {
            fresh.set_port(*symbol, packet.port(*symbol).clone());
        }
        self.first_stage(at, Pipeline::Egress, &fresh, branch);
    }

    /// Sends a copy to each port on this node, and one to each other node that has a port.
    fn flood(&mut self, at: &Place, packet: &Packet, trace: &mut Trace) {
        let mut nodes = BTreeSet::new();
        let is_unknown = &**packet.port(PortSymbol::Outport) == UNKNOWN;
        let ports = match is_unknown {
            true => self.network.unknown_ports(at.datapath),
            false => self.network.ports(at.datapath),
        };
        // If a copy is sent to the physical network, the other nodes on that network receive it
        // there.
        let uplink = self.network.uplink(at.datapath, &at.node);
        let uplink = uplink.filter(|uplink| ports.contains(uplink));
        for port in ports {
            nodes.extend(self.other_nodes(at, &port).into_iter().filter(|node| {
                uplink.is_none() || self.network.uplink(at.datapath, node) != uplink
            }));
            match self.outlet_on(&at.node, at.datapath, &port) {
                Some(Outlet::Bound(node)) if node != at.node => continue,
                Some(Outlet::Bound(_)) => {}
                Some(Outlet::Unbound)
                    if !at.from_outside && self.network.has_localport(&port, &at.node) => {}
                Some(Outlet::Localnet(_)) if uplink.as_ref() == Some(&port) => {}
                // A packet from another node has already reached the router on that node.
                Some(Outlet::Joined { .. }) if !at.from_outside => {}
                _ => continue,
            }
            if port == *packet.port(PortSymbol::Inport) && packet.get(Symbol::FlagsLoopback) == 0 {
                continue;
            }
            let mut copy = packet.clone();
            copy.set_port(PortSymbol::Outport, port);
            self.egress(at, &copy, trace);
        }
        if !at.from_outside && (is_unknown || self.network.floods_to_others(at.datapath)) {
            for node in nodes {
                self.tunnel(at, &node, packet, trace);
            }
        }
    }

    /// Sends a copy to every other node that has a port of the switch. Each of them looks up the
    /// MAC itself.
    fn look_elsewhere(&mut self, at: &Place, packet: &Packet, trace: &mut Trace) {
        let ports = self.network.ports(at.datapath);
        let nodes = BTreeSet::from_iter(ports.iter().flat_map(|it| self.other_nodes(at, it)));
        if at.from_outside || nodes.is_empty() || !self.network.floods_to_others(at.datapath) {
            trace.dropped("no other node can look up the MAC");
            return;
        }
        for node in nodes {
            self.tunnel(at, &node, packet, trace);
        }
    }

    /// Sends a packet through the tunnel to another node, with the datapath's key and the logical
    /// ports.
    fn tunnel(&mut self, at: &Place, node: &NodeName, packet: &Packet, trace: &mut Trace) {
        let Some((at, branch)) = enter_tunnel(at, node, packet, trace) else {
            return;
        };
        let mut arrived = bare(packet);
        for symbol in PortSymbol::ALL {
            arrived.set_port(*symbol, packet.port(*symbol).clone());
        }
        match &**packet.port(PortSymbol::Outport) {
            ELSEWHERE => {
                arrived.set_port(PortSymbol::Outport, "");
                self.stage(&at, Stage::LsInL2Lkup, &arrived, branch);
            }
            FLOOD | UNKNOWN => self.flood(&at, &arrived, branch),
            _ => self.egress(&at, &arrived, branch),
        }
    }

    /// Sends a packet through the tunnel to another node, with the datapath's key only. The egress
    /// pipeline there finds the port.
    fn forward(&mut self, at: &Place, node: &NodeName, packet: &Packet, trace: &mut Trace) {
        if at.node == *node {
            self.first_stage(at, Pipeline::Egress, &bare_on_node(packet), trace);
            return;
        }
        let Some((at, branch)) = enter_tunnel(at, node, packet, trace) else {
            return;
        };
        self.first_stage(&at, Pipeline::Egress, &bare(packet), branch);
    }

    /// Records that a packet leaves the logical network by a port of this node.
    fn deliver(&mut self, at: &Place, port: Arc<str>, packet: &Packet, trace: &mut Trace) {
        let (node, packet) = (at.node.clone(), bare(packet));
        trace.leaf(Event::Delivered {
            node: node.clone(),
            port: port.clone(),
        });
        self.outcome
            .deliveries
            .insert(Delivery { node, port, packet });
    }

    /// Sends a packet out of the egress pipeline: to an interface, or into the datapath that the
    /// port is joined to.
    fn leave(&mut self, at: &Place, packet: &Packet, trace: &mut Trace) {
        let port = packet.port(PortSymbol::Outport).clone();
        let outlet = match self.network.has_localport(&port, &at.node) {
            true => Some(Outlet::Bound(at.node.clone())),
            false => self.outlet_on(&at.node, at.datapath, &port),
        };
        match outlet {
            Some(Outlet::Localnet(nodes)) if nodes.contains(&at.node) => {
                self.deliver(at, port, packet, trace);
            }
            Some(Outlet::Bound(node)) if node == at.node => self.deliver(at, port, packet, trace),
            Some(Outlet::Joined { datapath, port }) => {
                let at = Place {
                    datapath,
                    // The router's next datapath treats the packet as one that this node has sent.
                    from_outside: false,
                    ..at.clone()
                };
                self.enter(&at, &port, entering(packet), trace);
            }
            _ => {
                trace.dropped(format!("port {port:?} is not on {}", at.node));
            }
        }
    }
}

/// Records that a packet takes the tunnel to `node`. Returns its place there, and the branch for
/// its further way. `None` if the packet is dropped.
fn enter_tunnel<'a>(
    at: &Place,
    node: &NodeName,
    packet: &Packet,
    trace: &'a mut Trace,
) -> Option<(Place, &'a mut Trace)> {
    // A packet from the tunnel may not enter it again, unless it has become a reply.
    if at.from_outside && packet.get(Symbol::FlagsLoopback) == 0 {
        let reason = format!("a packet from outside may not enter the tunnel to {node}");
        trace.dropped(reason);
        return None;
    }
    let branch = trace.branch(Event::Tunnelled {
        from: at.node.clone(),
        to: node.clone(),
    });
    let at = Place {
        node: node.clone(),
        datapath: at.datapath,
        from_outside: true,
    };
    Some((at, branch))
}

/// Returns a packet as it enters another pipeline on its node. It keeps the results of connection
/// tracking.
fn entering(packet: &Packet) -> Packet {
    let mut entering = bare_on_node(packet);
    for known in [Field::CtState, Field::CtMark] {
        entering.set_field(known, packet.field(known));
    }
    entering
}

/// Like [`bare`], for a packet that stays on its node. It keeps the field that identifies its
/// sender.
fn bare_on_node(packet: &Packet) -> Packet {
    let mut bare = bare(packet);
    bare.set_field(Field::Origin, packet.field(Field::Origin));
    bare
}

/// Returns the packet without logical ports, registers, flags and results of connection tracking.
#[must_use]
pub fn bare(packet: &Packet) -> Packet {
    let mut bare = packet.clone();
    let metadata = [
        Field::XxReg0,
        Field::XxReg1,
        Field::XReg4,
        Field::Flags,
        Field::Origin,
        Field::CtState,
        Field::CtMark,
    ];
    for field in metadata {
        bare.set_field(field, 0);
    }
    for symbol in PortSymbol::ALL {
        bare.set_port(*symbol, "");
    }
    bare
}

/// Returns the conntrack zone in which a datapath translates addresses on this node.
fn router_zone(at: &Place, side: NatSide) -> Arc<str> {
    let (node, datapath, action) = (&at.node, at.datapath.uuid, side.action());
    Arc::from(format!("{node} {datapath} {action}"))
}

/// Returns the conntrack zone of the port that the stage handles: `inport` in ingress, `outport` in
/// egress.
fn zone(stage: Stage, packet: &Packet) -> &Arc<str> {
    packet.port(match stage.pipeline() {
        Pipeline::Ingress => PortSymbol::Inport,
        Pipeline::Egress => PortSymbol::Outport,
    })
}

/// Maximum number of stages that a packet may enter. Real networks need far fewer, and a loop still
/// ends quickly.
pub const MAX_LOOKUPS: usize = 4_096;
/// Additional look-ups for each endpoint of a load balancer.
const LOOKUPS_PER_BACKEND: usize = 128;
/// Maximum number of look-ups, including the additional ones.
const MAX_GRANTED: usize = 1 << 20;
/// Maximum number of nested stages. Open vSwitch also limits how often a packet is resubmitted.
pub const MAX_DEPTH: usize = 400;

#[cfg(test)]
mod tests;
