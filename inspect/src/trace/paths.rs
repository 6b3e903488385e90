//! From the events of a trace to the end of each path, in plain words.
//!
//! A packet that leaves by a port is not always delivered: it may be a reset for the sender, or
//! reach another tenant's pod with the same address.
//!
//! The events form a tree, which branches at each copy of the packet and at each choice, such as
//! that of an endpoint. A *path* leads from its root to a leaf. It is *open* if the flows do not
//! show its end. `held` has the addresses that nodes announce, with the objects that own them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use weft_compiler::internal::{
    Event, LogicalFlow, Outcome, Stage, Trace, advertises, sends_directly,
};
use weft_compiler::pipeline::DatapathKind;
use weft_compiler::tap::SynProbe;
use weft_expr::{Action, Backend, NatSide, Packet, Pipeline, Replacement, Symbol};
use weft_schema::internal::held::{Acl, DhcpOptions, LoadBalancer, LogicalRouterPolicy, Nat};
use weft_schema::internal::http::ticket_of;
use weft_schema::internal::{PASSTHRU, SOURCE_RANGES, cilium, cover};
use weft_schema::{Table as _, keys};

use super::Sending;
use super::http::pass_proxy;
use super::routing::{self, NextHop};
use crate::directory::{
    Directory, Named, addresses_of, balancer_name, balancer_title, host_of, ips_of, name_of,
    policy_of, service_of, socket_of,
};
use crate::facts::{Hop, PathFacts};
use crate::holders::Held;
use crate::live_migration;
use crate::words::list;

/// Returns at least one path.
pub(super) fn of(
    directory: &Directory,
    held: &[Held],
    sending: &Sending<'_>,
    outcome: &Outcome,
) -> Vec<PathFacts> {
    let path = PathFacts {
        nodes: vec![sending.node.to_string()],
        hosts: Vec::from_iter(host_of(sending.from).map(str::to_owned)),
        hops: (sending.client.iter().map(|it| Hop::Named(it.to_string())))
            .chain([Hop::Sender {
                name: name_of(sending.from),
                node: sending.node.to_string(),
            }])
            .collect(),
        result: "dropped".to_owned(),
        ..PathFacts::default()
    };
    let walk = Walk {
        directory,
        held,
        sending,
        outcome,
    };
    walk.follow(
        &outcome.trace,
        Position {
            path,
            ..Position::default()
        },
    )
}

struct Walk<'a> {
    directory: &'a Directory,
    held: &'a [Held],
    sending: &'a Sending<'a>,
    outcome: &'a Outcome,
}

/// The path so far.
#[derive(Clone, Default)]
struct Position<'a> {
    path: PathFacts,
    datapath: &'a str,
    stage: Option<Stage>,
    balancer: Option<&'a LoadBalancer>,
    endpoint: Option<Backend>,
    /// The destination after the last translation by a `NAT` row.
    translated: Option<IpAddr>,
    next_hop: NextHop,
    denied_by: Option<&'a Acl>,
    /// True if a router's policy drops the packet, because no node may have its EgressIP's address.
    lacks_holder: bool,
    /// True if a router's policy drops the packet, for that or any other reason.
    has_drop_policy: bool,
    /// True if the packet reaches the next node on the direct path, without a tunnel.
    is_direct: bool,
    /// The reply that the controller sends to the sender, if a flow asks for one.
    reply: Option<&'static str>,
}

impl Position<'_> {
    /// Ends the path here, because the rest depends on what a switch or the sender learns.
    fn open(&self, cause: String, notes: Vec<String>) -> PathFacts {
        let mut path = self.path.clone();
        path.stop("Not known", cause);
        (path.is_open, path.notes) = (true, notes);
        path
    }
}

impl<'a> Walk<'a> {
    fn follow(&self, mut trace: &'a Trace, mut at: Position<'a>) -> Vec<PathFacts> {
        // Most events have one successor. They need no recursion.
        while let [(event, below)] = &trace.events[..] {
            if let Some(path) = self.step(event, below, &mut at) {
                return vec![path];
            }
            trace = below;
        }
        let (mut paths, mut is_choice) = (Vec::new(), false);
        for (event, below) in trace.events.iter().filter(|it| it.0 != Event::Ambiguous) {
            is_choice |= matches!(event, Event::Balanced { .. } | Event::Chosen { .. });
            let mut at = at.clone();
            match self.step(event, below, &mut at) {
                Some(path) => paths.push(path),
                None => paths.extend(self.follow(below, at)),
            }
        }
        // Of several copies, one is enough. Of several choices, a connection may get any.
        if !is_choice && paths.iter().any(|path| path.is_delivered) {
            paths.retain(|path| path.is_delivered);
        } else if !is_choice {
            paths.truncate(1);
        }
        if paths.is_empty() {
            paths.push(self.stopped(&at, "Dropped", Some("no port receives it")));
        }
        paths
    }

    /// Moves on by one event. Returns the path if it ends there.
    fn step(&self, event: &'a Event, below: &Trace, at: &mut Position<'a>) -> Option<PathFacts> {
        match event {
            Event::Entered { datapath, .. } => at.datapath = datapath,
            Event::Matched { flow, rule, .. } => self.matched(flow, rule.as_deref(), at),
            Event::Balanced { backend, .. } => {
                at.endpoint = Some(*backend);
                at.path
                    .hops
                    .extend(at.balancer.map(balancer_title).map(Hop::Named));
            }
            Event::Tunnelled { to, .. } => {
                at.path.nodes.push(to.to_string());
                let is_direct = std::mem::take(&mut at.is_direct);
                let hop = if is_direct { Hop::Direct } else { Hop::Tunnel };
                at.path.hops.push(hop(to.to_string()));
            }
            Event::Crossed { from, to } => {
                let to = to.as_ref().filter(|it| *it != from);
                at.path.nodes.extend(to.map(ToString::to_string));
                at.path.pass("other pod network".to_owned());
                at.path.notes.push(OTHER_NETWORK.to_owned());
            }
            Event::Delivered { node, port } => {
                return Some(self.delivered(at, node.as_str(), port));
            }
            Event::Made(with) => return Some(self.answered(at, *with, below)),
            Event::Missed(_) if !below.events.is_empty() => self.asks_for_next_hop(at),
            Event::Missed(Stage::LrInArpResolve) if self.is_next_hop_a_router(at) => {
                let reason = format!(
                    "no NAT row or load balancer of router {} takes it",
                    at.datapath
                );
                return Some(self.stopped(at, "Dropped", Some(&reason)));
            }
            // In northd's networks, ports list all addresses.
            Event::Missed(Stage::LrInArpResolve)
                if !self.sending.from.external_ids.contains_key(keys::OWNER) =>
            {
                let cause = format!(
                    "no port lists the next hop of router {}, {}",
                    at.datapath,
                    list(self.next_hop(at))
                );
                let mut notes = vec!["The packet arrives only if the router learns its MAC by ARP or neighbour discovery.".to_owned()];
                notes.extend(self.virtual_port(at));
                return Some(at.open(cause, notes));
            }
            Event::Dropped(_) | Event::DroppedByFlow
                if at.stage == Some(Stage::LsInL2Lkup)
                    && let Some(note) = self.virtual_port(at) =>
            {
                let cause = "the sender finds the MAC by itself".to_owned();
                return Some(at.open(cause, vec![note]));
            }
            Event::Missed(stage) => {
                at.stage = Some(*stage);
                return Some(self.stopped(at, "Dropped", None));
            }
            Event::DroppedByFlow => return Some(self.stopped(at, "Dropped", None)),
            Event::Dropped(reason) => return Some(self.stopped(at, "Dropped", Some(reason))),
            _ => {}
        }
        None
    }

    fn matched(&self, flow: &LogicalFlow, rule: Option<&str>, at: &mut Position<'a>) {
        at.stage = Some(flow.stage);
        at.is_direct |= sends_directly(flow);
        if at.stage == Stage::first(DatapathKind::Router, Pipeline::Ingress) {
            // A router may run its first stage twice.
            at.path.pass(format!("router {}", at.datapath));
            at.path.hops.dedup();
        }
        if flow.stage.kind() == DatapathKind::Router {
            at.next_hop = routing::next_hop(flow).unwrap_or(at.next_hop);
        }
        if advertises(flow) {
            at.reply = Some("a router advertisement");
        }
        let Some(owner) = flow.owner else { return };
        if owner.table == DhcpOptions::NAME {
            at.reply = Some("DHCP");
            at.path.rules.push(format!("DHCP_Options {}", owner.uuid));
        }
        if owner.table == weft_schema::nb::Dns::NAME {
            let note = "has DNS records. For their names, the controller replies instead.";
            at.path.notes.push(format!("Switch {} {note}", at.datapath));
        }
        if owner.table == LogicalRouterPolicy::NAME {
            let drops = flow.actions == [Action::Drop];
            (at.lacks_holder, at.has_drop_policy) = (drops && rule.is_none(), drops);
            let egress = routing::translation(flow);
            at.path.hops.extend(egress.map(|it| self.source(it.1)));
        }
        match routing::translation(flow).filter(|_| owner.table == Nat::NAME) {
            Some((NatSide::Source, address)) => at.path.hops.push(self.source(address)),
            Some((NatSide::Destination, address)) => {
                at.translated = Some(address);
                at.path.pass(format!("destination {address}"));
            }
            None => {}
        }
        if owner.table != Acl::NAME {
            at.path.rules.extend(rule.map(str::to_owned));
            at.path.rules.dedup();
        }
        if let Some(balancer) = self.directory.balancers.get(&owner.uuid) {
            at.balancer = Some(balancer);
        }
        if let (Some(acl), Some(rule)) = (self.directory.acls.get(&owner.uuid), rule) {
            pass_proxy(&mut at.path, acl);
            let verb = match acl.action.as_str() {
                "drop" if ticket_of(acl).is_some() => "sent to the proxy",
                "drop" | "reject" => {
                    at.denied_by = Some(acl);
                    "denied"
                }
                "pass" => "passed on",
                _ => "allowed",
            };
            at.path
                .rules
                .push(format!("{} {verb} by {rule}", direction(acl)));
            at.path.rules.dedup();
        }
    }

    /// Describes a virtual port with the packet's destination address, if there is one.
    fn virtual_port(&self, at: &Position<'_>) -> Option<String> {
        let address = self.destination(at)?;
        let ports = self.directory.ports.values();
        let ports = ports.filter(|it| it.kind == "virtual" && ips_of(it).contains(&address));
        let name = ports.map(|it| &it.name).min()?;
        Some(format!(
            "{address} belongs to the virtual port {name}, and is at the parent that has announced it last."
        ))
    }

    /// Describes a new source address.
    fn source(&self, address: IpAddr) -> Hop {
        Hop::Named(match self.held.iter().find(|it| it.address == address) {
            Some(held) => format!("source {address} ({})", held.owner),
            None => format!("source {address}"),
        })
    }

    /// Returns the destination that the packet has here.
    fn destination(&self, at: &Position<'_>) -> Option<IpAddr> {
        let changed = at.endpoint.map(|it| it.address).or(at.translated);
        changed.or(destination(&self.sending.packet))
    }

    fn next_hop(&self, at: &Position<'_>) -> Option<IpAddr> {
        match at.next_hop {
            NextHop::Router(address) => Some(address),
            NextHop::Destination => self.destination(at),
        }
    }

    fn is_next_hop_a_router(&self, at: &Position<'_>) -> bool {
        let hop = self.next_hop(at);
        hop.is_some_and(|it| self.directory.is_of_router(it))
    }

    /// Notes that a router looks for its next hop on a physical network, unless that is a router.
    fn asks_for_next_hop(&self, at: &mut Position<'_>) {
        if !self.is_next_hop_a_router(at) {
            let (router, hop) = (at.datapath, list(self.next_hop(at)));
            at.path.notes.push(format!(
                "The next hop of router {router} is {hop}, which has to answer ARP or neighbour discovery."
            ));
        }
    }

    fn delivered(&self, at: &Position<'_>, node: &str, port: &str) -> PathFacts {
        let mut path = at.path.clone();
        let row = self.directory.port(port);
        let name = row.map_or_else(|| port.to_owned(), name_of);
        let is_physical = row.is_some_and(|it| it.kind == "localnet");
        let entrance = (Some(self.sending.from), self.sending.node.as_str());
        for (row, node) in [entrance, (row, node)] {
            let mut dead = row
                .into_iter()
                .flat_map(|it| self.directory.nodes_without_link(it));
            if let Some(row) = row.filter(|_| dead.any(|it| it.as_str() == node)) {
                let cause = format!("the physical network of {} has no link", name_of(row));
                path.stop(&format!("Dropped on {node}"), cause);
                path.notes
                    .push("Check the cable and the interfaces of its bridge.".to_owned());
                return path;
            }
        }
        if cover::is_beside(self.sending.from)
            && row.is_none_or(|it| self.directory.is_uncovered(it))
        {
            return leaves_for(path, node, row.map(|_| name));
        }
        let is_sender = self.sending.from.name == port;
        let reply = at.reply.filter(|_| is_sender);
        let missed = self.missed_receiver(at, port, is_physical);
        if let Some(wanted) = missed.filter(|_| reply.is_none()) {
            path.stop("Not reached", format!("{wanted} is in another network"));
            path.notes.push(format!(
                "In the sender's network, its address belongs to {name}, or is routed there."
            ));
            return path;
        }
        let destination = self.destination(at);
        let is_own = destination.is_some_and(|it| row.is_some_and(|row| ips_of(row).contains(&it)));
        let host = row.and_then(host_of);
        let receiver = self.packet_at(port).and_then(self::destination);
        let is_answer = is_physical && receiver.is_some_and(|it| Some(it) == self.sending.client);
        path.end = if let Some(reply) = reply {
            format!("Answered by the controller with {reply}, on {node}.")
        } else if is_answer {
            format!("Answered by the logical network on {node}.")
        } else if !is_own && (host.is_some() || is_physical) {
            path.notes
                .push("weft does not know the routes and firewalls beyond.".to_owned());
            format!("Leaves weft's network by {name} on {node}.")
        } else if is_sender && !is_own {
            format!("Answered by the logical network on {node}.")
        } else {
            format!("Delivered to {name} on {node}.")
        };
        let ttl = self
            .packet_at(port)
            .map_or(0, |packet| packet.get(Symbol::IpTtl));
        path.result = format!("delivered to {port} on {node} with TTL {ttl}");
        path.is_delivered = true;
        if is_own && host.is_none() && row.is_some_and(|it| it.parent_name.is_none()) {
            path.probe = self.probe(port, at.endpoint.and_then(|it| it.port));
        }
        path.notes.extend(row.and_then(live_migration::note));
        path.hosts.extend(host.map(str::to_owned));
        path.pass(name);
        path
    }

    /// Returns the receiver that the user has named, if a packet out of this port does not reach
    /// it.
    fn missed_receiver(&self, at: &Position<'_>, port: &str, is_physical: bool) -> Option<String> {
        match self.sending.to.as_ref()? {
            // Nodes that share a physical network exchange the packets of its switch there.
            Named::Port(wanted) => (wanted.name != port && !is_physical).then(|| name_of(wanted)),
            Named::Service(rows) => {
                let used = at.balancer.filter(|_| at.endpoint.is_some());
                let is_used = used.is_some_and(|used| rows.iter().any(|it| it.uuid == used.uuid));
                rows.first()
                    .filter(|_| !is_used)
                    .map(|row| balancer_title(row))
            }
            Named::Address(_) => None,
        }
    }

    /// A pod may be several endpoints, each with another `number`.
    fn probe(&self, port: &str, number: Option<u16>) -> Option<SynProbe> {
        let ofport = self.directory.by_name.binding(port)?.ofport.get();
        let deliveries = self
            .outcome
            .deliveries
            .iter()
            .filter(|it| &*it.port == port);
        // Another pod network writes the receiver's MAC, which a trace does not follow.
        let covered = self.directory.port(port).filter(|it| cover::is_beside(it));
        let mac = covered.and_then(|it| Some(addresses_of(it).next()?.0));
        let mut probes = deliveries.filter_map(|it| {
            let mut packet = it.packet.clone();
            mac.inspect(|mac| packet.set(Symbol::EthDst, *mac));
            SynProbe::like(&packet, ofport)
        });
        probes.find(|it| number.is_none_or(|number| it.port == number))
    }

    fn packet_at(&self, port: &str) -> Option<&Packet> {
        let mut deliveries = self.outcome.deliveries.iter();
        deliveries.find(|it| &*it.port == port).map(|it| &it.packet)
    }

    /// The packet ends, and the controller makes a reset or an ICMP error of it.
    fn answered(&self, at: &Position<'_>, with: Replacement, below: &Trace) -> PathFacts {
        let is_refusal = matches!(with, Replacement::Reject | Replacement::TcpReset);
        let mut path = self.stopped(at, if is_refusal { "Refused" } else { "Dropped" }, None);
        let returned = below.iter().find_map(|event| match event {
            Event::Delivered { node, port } => Some((node, port, self.packet_at(port)?)),
            _ => None,
        });
        if let Some((node, port, packet)) = returned {
            let sees = if is_refusal {
                "sees \"connection refused\""
            } else {
                "gets an ICMP error"
            };
            let sender = self
                .sending
                .client
                .map_or_else(|| name_of(self.sending.from), |it| it.to_string());
            path.notes.push(format!("{sender} {sees}."));
            let icmp = |kind: Symbol, code: Symbol| {
                format!(
                    "ICMP error type {} code {}",
                    packet.get(kind),
                    packet.get(code)
                )
            };
            let answer = match packet.get(Symbol::IpProto) {
                1 => icmp(Symbol::Icmp4Type, Symbol::Icmp4Code),
                58 => icmp(Symbol::Icmp6Type, Symbol::Icmp6Code),
                _ => "reset".to_owned(),
            };
            path.result = format!("dropped; {answer} to {port} on {node}");
        }
        path
    }

    /// The packet ends here. `reason` is the interpreter's, if no flow is the cause.
    fn stopped(&self, at: &Position<'_>, verb: &str, reason: Option<&str>) -> PathFacts {
        let mut path = at.path.clone();
        let is_balancing = matches!(at.stage, Some(Stage::LsInLb | Stage::LrInDnat));
        let (cause, remedy) = match (at.denied_by, at.balancer, reason) {
            (Some(acl), _, _) => denial(acl),
            _ if at.lacks_holder => (
                "no node can hold the sender's egress address".to_owned(),
                Some("For the reason, run: weft status".to_owned()),
            ),
            _ if at.has_drop_policy => (
                format!("a policy of router {} drops it", at.datapath),
                Some("To list the policies, run: weft lr-policy-list ROUTER".to_owned()),
            ),
            (_, Some(row), _) if is_balancing && !admits(row, &self.sending.packet) => (
                format!("{} does not admit this source", balancer_title(row)),
                Some("Add the client's network to its loadBalancerSourceRanges.".to_owned()),
            ),
            (_, Some(row), _) if is_balancing && self.has_endpoints(row) => (
                format!(
                    "{} has no endpoint that this node may use",
                    balancer_title(row)
                ),
                Some("Its traffic policy is Local, or its health checks fail.".to_owned()),
            ),
            (_, Some(row), _) if is_balancing => {
                path.empty_service = service_of(row).map(|_| balancer_name(row));
                (format!("{} has no endpoints", balancer_title(row)), None)
            }
            _ if self.sending.from.kind == "localport" && at.stage == Some(Stage::LsInL2Lkup) => (
                "a localport reaches only the other ports of its node".to_owned(),
                None,
            ),
            (_, _, Some(_)) if self.lacks_localport(at) => (
                "the localport has no interface on this node".to_owned(),
                Some("Each node needs an interface of its own for it.".to_owned()),
            ),
            (_, _, Some(reason)) => (reason.to_owned(), None),
            _ => self.cause_in_stage(at),
        };
        if is_balancing && let Some(row) = at.balancer {
            path.pass(balancer_title(row));
        }
        let node = path.nodes.last().map_or("", String::as_str);
        path.stop(&format!("{verb} on {node}"), cause);
        path.notes.extend(remedy);
        path
    }

    /// Returns whether the packet goes to a localport that has no interface on the current node.
    fn lacks_localport(&self, at: &Position<'_>) -> bool {
        let node = at.path.nodes.last().map_or("", String::as_str);
        let address = destination(&self.sending.packet);
        let switch = self.directory.switches.get(&self.sending.switch.uuid);
        let mut ports = switch
            .into_iter()
            .flat_map(|it| self.directory.ports_of(it));
        ports.any(|it| {
            it.kind == "localport"
                && address.is_some_and(|to| ips_of(it).contains(&to))
                && !self.directory.is_plugged(&it.name, node)
        })
    }

    fn has_endpoints(&self, row: &LoadBalancer) -> bool {
        let packet = &self.sending.packet;
        let ports = [Symbol::TcpDst, Symbol::UdpDst, Symbol::SctpDst].map(|it| packet.get(it));
        let vips = row
            .vips
            .iter()
            .filter(|(_, endpoints)| !endpoints.is_empty());
        vips.filter_map(|(vip, _)| socket_of(vip))
            .any(|(address, port)| {
                Some(address) == destination(packet)
                    && port.is_none_or(|it| ports.contains(&it.into()))
            })
    }

    fn passes_tags(&self) -> bool {
        let switch = self.directory.switches.get(&self.sending.switch.uuid);
        switch.is_some_and(|it| keys::is_true(&it.other_config, PASSTHRU))
    }

    fn cause_in_stage(&self, at: &Position<'_>) -> (String, Option<String>) {
        let address = self.destination(at);
        let address = address.map_or_else(|| "the destination".to_owned(), |it| it.to_string());
        let elsewhere = match (&self.sending.to, at.endpoint) {
            (_, Some(_)) => Some("The Service lists an endpoint that is not attached."),
            (Some(Named::Port(_) | Named::Service(_)), _) => {
                Some("The receiver is in another network: no router joins it to the sender's.")
            }
            _ => None,
        };
        let is_tagged = self.sending.packet.get(Symbol::VlanTci) != 0;
        let (cause, remedy) = match at.stage {
            Some(Stage::LsInCheckPortSec) if is_tagged && !self.passes_tags() => (
                format!("switch {} carries no frames with a VLAN tag", at.datapath),
                Some("For a trunk, add a nested port. Or set other_config:vlan-passthru=true."),
            ),
            Some(Stage::LrInIpRouting) => {
                let cause = format!("router {} has no route to {address}", at.datapath);
                let down = list(self.directory.down_hops_of(at.datapath));
                if !down.is_empty() {
                    let note =
                        format!("BFD is down with {down}, so the routes there do not apply.");
                    return (cause, Some(note));
                }
                (cause, elsewhere)
            }
            Some(Stage::LrOutLocate | Stage::LrInIpTtl)
                if self.sending.packet.get(Symbol::IpTtl) < 2 =>
            {
                (
                    "the TTL has expired".to_owned(),
                    Some("A microflow needs ip.ttl == 64."),
                )
            }
            Some(
                Stage::LrOutLocate
                | Stage::LsInLocate
                | Stage::LrInArpResolve
                | Stage::LsInPortLkup,
            ) => (format!("no attached port has {address}"), elsewhere),
            Some(
                Stage::LsInCheckPortSec
                | Stage::LsInIpPortSec
                | Stage::LsInNdPortSec
                | Stage::LsInOwn
                | Stage::LsInOwnThen,
            ) => (
                "port security does not let the sender use these addresses".to_owned(),
                None,
            ),
            Some(Stage::LrInLocal) => (
                format!(
                    "{address} is router {} itself, which only answers pings",
                    at.datapath
                ),
                None,
            ),
            Some(Stage::LsOutCheckPortSec) => (
                "port security does not let the receiver accept it".to_owned(),
                None,
            ),
            Some(Stage::LsInStateful | Stage::LsOutStateful) => (
                "no ACL allows it".to_owned(),
                Some("NB_Global has options:default_acl_drop."),
            ),
            stage => (
                format!(
                    "it ends in {} of {}",
                    stage.map_or("the pipeline", Stage::name),
                    at.datapath
                ),
                Some("--detailed shows the flow."),
            ),
        };
        (cause, remedy.map(str::to_owned))
    }
}

/// Ends a path in the other pod network. `pod` is its receiver, if that is a pod without policies.
fn leaves_for(mut path: PathFacts, node: &str, pod: Option<String>) -> PathFacts {
    path.end = match &pod {
        Some(pod) => format!("Leaves weft on {node} for {pod}, which is not covered."),
        None => format!("Leaves weft on {node}."),
    };
    (path.is_delivered, path.result) = (true, format!("left for the other network on {node}"));
    path.hops.extend(pod.map(Hop::Named));
    path
}

const OTHER_NETWORK: &str = "weft does not know the routes and firewalls of the other pod network.";

fn denial(acl: &Acl) -> (String, Option<String>) {
    let (policy, direction) = (policy_of(acl), direction(acl));
    let is_policy = acl.external_ids.contains_key(keys::POLICY);
    if cilium::isolates(acl) {
        let (own, peer) = if direction == "egress" {
            ("sender", "receiver")
        } else {
            ("receiver", "sender")
        };
        let remedy = format!(
            "To allow it, add an {direction} rule for this {peer} and port to a NetworkPolicy that selects the {own}."
        );
        return (
            format!("{policy} isolates the {own}, and no rule allows this"),
            Some(remedy),
        );
    }
    if let Some(rule) = cilium::rule_of(acl) {
        let remedy = match acl.priority {
            cilium::REFUSED => {
                "weft cannot enforce all of that rule. `weft status` names the field."
            }
            _ => "No rule of a NetworkPolicy or of Cilium's kinds overrides a rule that denies.",
        };
        return (
            format!("{policy} denies it in {rule}"),
            Some(remedy.to_owned()),
        );
    }
    let remedy = match is_policy {
        true => "It is a policy of the cluster's administrators.".to_owned(),
        false => format!(
            "It has priority {} and matches {}.",
            acl.priority, acl.match_expression
        ),
    };
    (format!("{policy} denies it"), Some(remedy))
}

pub(super) fn direction(acl: &Acl) -> &'static str {
    if acl.direction == "from-lport" {
        "egress"
    } else {
        "ingress"
    }
}

/// Returns whether a load balancer has no source ranges, or one with the packet's source.
fn admits(row: &LoadBalancer, packet: &Packet) -> bool {
    let source = source(packet);
    let has_source = |word: &str| word.parse().is_ok_and(|it: IpNet| it.contains(&source));
    let ranges = row.options.get(SOURCE_RANGES);
    ranges.is_none_or(|ranges| ranges.split_whitespace().any(has_source))
}

pub(super) fn source(packet: &Packet) -> IpAddr {
    match packet.get(Symbol::EthType) {
        0x0800 => Ipv4Addr::from_bits(packet.get(Symbol::Ip4Src).try_into().unwrap_or(0)).into(),
        _ => Ipv6Addr::from_bits(packet.get(Symbol::Ip6Src)).into(),
    }
}

pub(super) fn destination(packet: &Packet) -> Option<IpAddr> {
    match packet.get(Symbol::EthType) {
        0x0800 => Some(Ipv4Addr::from_bits(packet.get(Symbol::Ip4Dst).try_into().ok()?).into()),
        0x86dd => Some(Ipv6Addr::from_bits(packet.get(Symbol::Ip6Dst)).into()),
        _ => None,
    }
}
