//! Traces a packet through the logical flows.
//!
//! ```text
//!  names or microflow ─ends.rs───▶ Sending ─compiler─▶ tree of events ─┬─paths.rs───▶ where each copy ends, and why
//!                                                                      └─listing.rs─▶ the forms of ovn-trace
//! ```
//!
//! A *microflow* is a match that describes one packet. A *path* is one way that the packet may
//! take, and is *open* if the flows do not show its end. The *holder* of an announced address is
//! the node that replies for it now. The switches choose it, so the compiler gets it as an
//! argument.

mod denial;
mod domain_names;
mod ends;
mod exits;
pub(crate) mod http;
mod listing;
pub(crate) mod offline;
mod packet;
mod paths;
mod physical;
mod routing;
pub(crate) mod verdict;

use weft_compiler::internal::{trace_domain_names, trace_with_holders};
use weft_compiler::interpret::{CtState, Outlet};
use weft_compiler::logical_flow::DatapathRef;
use weft_compiler::{Compiler, NodeName};
use weft_expr::Packet;
use weft_schema::internal::PortRow;
use weft_schema::keys;

use crate::directory::{Directory, Named, name_of};
use crate::facts::{Entrance, Facts, PathFacts, TraceFacts};
use crate::holders::Held;
use crate::query;
use crate::shared::Failure;
use crate::words::whereabouts;

/// A packet, and the port that sends it.
struct Sending<'a> {
    from: &'a PortRow,
    switch: DatapathRef,
    node: NodeName,
    /// `None` for a microflow.
    to: Option<Named<'a>>,
    packet: Packet,
    /// True if the packet is a ping only because the request names no port.
    is_ping_by_default: bool,
    /// A client outside the cluster. `from` is a host or a localnet port.
    client: Option<std::net::IpAddr>,
}

/// Why no packet is traced.
enum Unsent {
    /// The request is wrong.
    Failure(Failure),
    /// The network is the reason. The only path ends before its first hop.
    Ended(Box<PathFacts>),
}

impl Unsent {
    fn wrong(sentence: impl Into<String>) -> Unsent {
        Unsent::Failure(Failure::from(sentence.into()))
    }

    /// The packet cannot arrive.
    fn impossible(end: impl Into<String>, remedy: impl Into<String>) -> Unsent {
        Unsent::Ended(Box::new(dropped(end.into(), remedy.into())))
    }

    /// The first hop is outside the logical network.
    fn open(end: String, reason: impl Into<String>) -> Unsent {
        Unsent::Ended(Box::new(PathFacts {
            is_open: true,
            end,
            notes: vec![reason.into()],
            ..PathFacts::default()
        }))
    }
}

impl From<Failure> for Unsent {
    fn from(failure: Failure) -> Unsent {
        Unsent::Failure(failure)
    }
}

/// Adds the result of a trace to a snapshot.
pub(crate) fn run(
    directory: &Directory,
    compiler: &mut Compiler,
    request: &query::Trace,
    snapshot: &mut Facts,
) {
    let traced = match follow(directory, compiler, request, snapshot) {
        Ok(traced) => traced,
        Err(Unsent::Ended(path)) => TraceFacts {
            paths: vec![*path],
            ..TraceFacts::default()
        },
        Err(Unsent::Failure(failure)) => {
            snapshot.failure = Some(failure);
            return;
        }
    };
    let empty = traced
        .paths
        .iter()
        .filter_map(|it| it.empty_service.clone());
    snapshot.empty_services = empty.map(|service| (service, None)).collect();
    snapshot.trace = Some(traced);
}

fn dropped(end: String, remedy: String) -> PathFacts {
    PathFacts {
        end,
        notes: vec![remedy],
        result: "dropped".to_owned(),
        ..PathFacts::default()
    }
}

fn follow(
    directory: &Directory,
    compiler: &mut Compiler,
    request: &query::Trace,
    snapshot: &mut Facts,
) -> Result<TraceFacts, Unsent> {
    let states: Result<Vec<CtState>, _> = request.states.iter().map(|it| it.parse()).collect();
    let states = states.map_err(|error| Unsent::wrong(format!("--ct: {error}.")))?;
    let mut ends = ends::Ends {
        directory,
        compiler,
        request,
        snapshot,
        notes: Vec::new(),
        entrance: Entrance::default(),
    };
    let sendings = ends.sendings()?;
    let mut traced = TraceFacts {
        notes: ends.notes,
        entrance: ends.entrance,
        ..TraceFacts::default()
    };
    for sending in &sendings {
        let (from, packet) = (&sending.from.name, &sending.packet);
        let held = &snapshot.network.addresses;
        let holder = |it: &Held| Some((it.address, it.holders.first()?.as_str().into()));
        let holders = || {
            held.iter()
                .filter(|it| !it.is_routed)
                .filter_map(holder)
                .collect()
        };
        let entrance = (&sending.node, sending.switch, from.as_str());
        let outcome = trace_with_holders(compiler, holders(), entrance, packet, &states);
        let mut paths = paths::of(directory, held, sending, &outcome);
        // A rule with a domain name may still allow the packet, if the sender has resolved it.
        if !paths.iter().any(|path| path.is_delivered) {
            let resolved = trace_domain_names(compiler, holders(), entrance, packet, &states);
            let resolved = resolved.into_iter();
            let resolved =
                resolved.map(|(name, it)| (name, paths::of(directory, held, sending, &it)));
            domain_names::qualify(&mut paths, sending, resolved);
        }
        let exits = exits::of(directory, &outcome);
        let sources = exits.iter().filter_map(|it| it.routed_source(held));
        snapshot.network.routed_sources.extend(sources);
        for path in &mut paths {
            exits::refuse_blocked(path, &exits, compiler);
            http::qualify(path, directory);
            if sending.is_ping_by_default && !path.is_delivered && !path.is_open {
                path.notes
                    .push("This traced a ping. For TCP, add :PORT to the receiver.".to_owned());
            }
        }
        if snapshot.network.denial.is_none() && request.states.is_empty() {
            snapshot.network.denial = denial::of(directory, sending, &outcome);
        }
        traced.paths.extend(paths);
        match traced.packet.is_empty() {
            true => traced.packet = listing::microflow(from, packet),
            false => traced.listing += &listing::heading(&request.forms, from, packet),
        }
        traced.listing += &listing::of(directory, &request.forms, packet, &outcome);
    }
    if request.sends {
        choose_sockets(&mut traced);
    }
    Ok(traced)
}

/// Marks the paths with a receiver that is probed.
fn choose_sockets(traced: &mut TraceFacts) {
    let probed = traced
        .paths
        .iter_mut()
        .filter_map(|it| Some((it.probe.as_ref()?, &mut it.socket)));
    for (probe, socket) in probed.take(PROBED_MAX) {
        *socket = Some(std::net::SocketAddr::new(probe.address, probe.port).to_string());
    }
    if traced
        .paths
        .iter()
        .any(|it| it.is_delivered && it.socket.is_none())
    {
        traced.notes.push(format!(
            "Not every receiver was asked: --send probes TCP ports of up to {PROBED_MAX} pods."
        ));
    }
}

/// Returns the switch and the node of a port.
fn locate(compiler: &Compiler, port: &PortRow) -> Result<(DatapathRef, NodeName), Unsent> {
    let name = name_of(port);
    let Some((switch, outlet)) = compiler.topology().find_port(&port.name) else {
        let remedy = "Its row is disabled, invalid, or on no switch.";
        let end = format!("{name} has no network.");
        return Err(Unsent::impossible(end, remedy));
    };
    let node = match outlet {
        Outlet::Bound(node) => Some(node),
        Outlet::Localnet(nodes) => nodes.into_iter().next(),
        Outlet::Joined { .. } => {
            let message = format!("Port {name} joins a router; name an interface or an address.");
            return Err(Unsent::wrong(message));
        }
        _ => None,
    };
    let unattached = || {
        if let Some(place) = whereabouts(&port.kind) {
            let end = format!("Not known: {name} has no node of its own.");
            return Unsent::open(end, place);
        }
        if weft_schema::internal::cover::is_beside(port) {
            let end = format!("Not known: {name} is not covered, so no switch sees what it sends.");
            return Unsent::open(end, "For the remedy, run: weft status");
        }
        let node = port
            .options
            .get(keys::REQUESTED_CHASSIS)
            .unwrap_or("any node");
        let remedy = format!(
            "No interface on {node} has its port. If it is a pod, its Events have the reason."
        );
        Unsent::Ended(Box::new(PathFacts {
            unattached_port: Some(port.name.to_string()),
            ..dropped(format!("{name} is not attached."), remedy)
        }))
    };
    Ok((switch, node.ok_or_else(unattached)?))
}

const PROBED_MAX: usize = 20;
