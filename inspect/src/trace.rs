//! Traces a packet through the logical flows.
//!
//! ```text
//!  names or microflow ─packet.rs─▶ Sending ─compiler─▶ tree of events ─┬─paths.rs───▶ where each copy ends, and why
//!                                                                      └─listing.rs─▶ the forms of ovn-trace
//! ```
//!
//! Must not: interpret flows itself, or know the state of nodes.

mod listing;
mod packet;
mod paths;

use std::collections::BTreeSet;
use std::net::IpAddr;

use weft_compiler::interpret::Outlet;
use weft_compiler::logical_flow::DatapathRef;
use weft_compiler::{Compiler, NodeName};
use weft_expr::Packet;
use weft_schema::keys;
use weft_schema::nb::LogicalSwitchPort;

use crate::directory::{Directory, Named, balancer_name, ips_of, name_of};
use crate::query;
use crate::snapshot::{Failure, Path, Snapshot, Traced};

/// A packet, and the port that sends it.
struct Sending<'a> {
    from: &'a LogicalSwitchPort,
    switch: DatapathRef,
    node: NodeName,
    /// `None` for a microflow.
    to: Option<Named<'a>>,
    packet: Packet,
    /// True if the packet is a ping only because the request names no port.
    is_ping_by_default: bool,
}

/// Why no packet is traced.
enum Unsent {
    /// The request is wrong.
    Failure(Failure),
    /// The network is the reason: a sentence and the remedy.
    Impossible(String, String),
    /// The first hop is outside the logical network: a sentence and the reason.
    Open(String, String),
    /// The port with this name has no interface.
    Unattached {
        port: String,
        end: String,
        remedy: String,
    },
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
    snapshot: &mut Snapshot,
) {
    let subjects = snapshot.subjects.get_or_insert_default();
    let traced = match prepare(directory, compiler, &request.packet, subjects) {
        Ok(sending) => {
            let Sending {
                from,
                switch,
                node,
                packet,
                ..
            } = &sending;
            let outcome = compiler.trace(node, *switch, &from.name, packet);
            let mut paths = paths::of(directory, &sending, &outcome);
            if sending.is_ping_by_default {
                for path in paths
                    .iter_mut()
                    .filter(|it| !it.is_delivered && !it.is_open)
                {
                    path.notes
                        .push("This traced a ping. For TCP, add :PORT to the receiver.".to_owned());
                }
            }
            Traced {
                packet: listing::microflow(&from.name, packet),
                paths,
                listing: listing::of(&request.forms, packet, &outcome),
            }
        }
        Err(Unsent::Impossible(end, remedy)) => only(dropped(end, remedy)),
        Err(Unsent::Unattached { port, end, remedy }) => only(Path {
            unattached_port: Some(port),
            ..dropped(end, remedy)
        }),
        Err(Unsent::Open(end, reason)) => only(Path {
            is_open: true,
            end,
            notes: vec![reason],
            ..Path::default()
        }),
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

fn only(path: Path) -> Traced {
    Traced {
        paths: vec![path],
        ..Traced::default()
    }
}

fn dropped(end: String, remedy: String) -> Path {
    Path {
        end,
        notes: vec![remedy],
        result: "dropped".to_owned(),
        ..Path::default()
    }
}

fn prepare<'a>(
    directory: &'a Directory,
    compiler: &Compiler,
    request: &query::Packet,
    subjects: &mut BTreeSet<String>,
) -> Result<Sending<'a>, Unsent> {
    match request {
        query::Packet::Between {
            from,
            to,
            probe,
            is_ipv4,
        } => {
            let typed = from.text.parse::<IpAddr>().ok();
            let is_ipv4 = is_ipv4.or(typed.map(|it| it.is_ipv4()));
            let from = directory.find_port(from)?;
            let (mut to, port) = packet::receiver(directory, to)?;
            let probe = packet::probe(probe.as_deref(), port)?;
            subjects.insert(name_of(from));
            match &mut to {
                Named::Port(port) => {
                    *port = directory.port_towards(port, &ips_of(from)).unwrap_or(port);
                    subjects.insert(name_of(port));
                    locate(compiler, port)?;
                }
                Named::Service(rows) => subjects.extend(rows.first().map(|it| balancer_name(it))),
                Named::Address(_) => {}
            }
            let target = packet::target(from, &to, (probe, port), is_ipv4)?;
            let from = directory.port_towards(from, &[target.0]).unwrap_or(from);
            let (switch, node) = locate(compiler, from)?;
            let packet = packet::first_packet(directory, (from, switch), typed, target)?;
            Ok(Sending {
                from,
                switch,
                node,
                to: Some(to),
                is_ping_by_default: probe.is_none() && target.2 == 0,
                packet,
            })
        }
        query::Packet::Microflow { datapath, text } => {
            let (inport, packet) = packet::of_microflow(text, &compiler.topology())?;
            let from = directory.find_port(&inport)?;
            subjects.insert(name_of(from));
            let (switch, node) = locate(compiler, from)?;
            let name = directory
                .switches
                .get(&switch.uuid)
                .map_or("", |it| &it.name);
            let is_other = |given: &&String| *given != name && given.parse() != Ok(switch.uuid);
            if let Some(given) = datapath.as_ref().filter(is_other) {
                let message = format!(
                    "Port {} is on the switch {name}, not on {given}.",
                    from.name
                );
                return Err(Failure::from(message).into());
            }
            Ok(Sending {
                from,
                switch,
                node,
                to: None,
                is_ping_by_default: false,
                packet,
            })
        }
    }
}

/// Returns the switch and the node of a port.
fn locate(
    compiler: &Compiler,
    port: &LogicalSwitchPort,
) -> Result<(DatapathRef, NodeName), Unsent> {
    let name = name_of(port);
    let Some((switch, outlet)) = compiler.topology().find_port(&port.name) else {
        let remedy = "Its row is disabled, invalid, or on no switch.".to_owned();
        return Err(Unsent::Impossible(
            format!("{name} has no network."),
            remedy,
        ));
    };
    let node = match outlet {
        Outlet::Bound(node) => Some(node),
        Outlet::Localnet(nodes) => nodes.into_iter().next(),
        Outlet::Joined { .. } => {
            let message = format!("Port {name} joins a router; name an interface or an address.");
            return Err(Failure::from(message).into());
        }
        _ => None,
    };
    let unattached = || {
        let node = port
            .options
            .get(keys::REQUESTED_CHASSIS)
            .map_or("any node", String::as_str);
        let remedy = format!(
            "No interface on {node} has its port. If it is a pod, its Events have the reason."
        );
        Unsent::Unattached {
            port: port.name.clone(),
            end: format!("{name} is not attached."),
            remedy,
        }
    };
    Ok((switch, node.ok_or_else(unattached)?))
}
