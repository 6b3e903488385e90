//! Finds in a trace the pods and the port that a NetworkPolicy denies.
//!
//! Must not: suggest a rule against a policy of administrators. No NetworkPolicy overrides those.

use std::net::IpAddr;

use weft_compiler::internal::{Event, Outcome};
use weft_expr::{Pipeline, Symbol};
use weft_schema::internal::PortRow;
use weft_schema::internal::{WORKLOAD, cilium, http};

use super::Sending;
use super::paths::destination;
use crate::connections::Transport;
use crate::directory::{Directory, Named, host_of, ips_of, pod_of};
use crate::policy::denial::{Denial, Party};

/// Returns the first denial by a NetworkPolicy. `None` for ICMP, which a rule cannot name.
pub(super) fn of(
    directory: &Directory,
    sending: &Sending<'_>,
    outcome: &Outcome,
) -> Option<Denial> {
    let (mut endpoint, mut receiver, mut keeps_client) = (None, None, false);
    let acl = outcome.trace.iter().find_map(|event| {
        match event {
            Event::Balanced { backend, .. } => endpoint = Some(*backend),
            Event::Entered { pipeline, port, .. } if *pipeline == Pipeline::Egress => {
                receiver = directory.port(port);
            }
            Event::Matched { flow, .. } => {
                let owner = flow.owner?.uuid;
                let balancer = directory.balancers.get(&owner);
                keeps_client |= balancer.is_some_and(|it| it.options.is_true("skip_snat"));
                let acl = directory.acls.get(&owner);
                return acl.filter(|it| it.action == "drop" && http::ticket_of(it).is_none());
            }
            _ => {}
        }
        None
    })?;
    if !cilium::isolates(acl) {
        return None;
    }
    let packet = &sending.packet;
    let (protocol, field) = match packet.get(Symbol::IpProto) {
        6 => (Transport::Tcp, Symbol::TcpDst),
        17 => (Transport::Udp, Symbol::UdpDst),
        132 => (Transport::Sctp, Symbol::SctpDst),
        _ => return None,
    };
    let port = endpoint.and_then(|it| it.port);
    let port = port.or(packet.get(field).try_into().ok())?;
    let target = endpoint.map(|it| it.address).or(destination(packet))?;
    let is_egress = acl.direction == "from-lport";
    let (subject, peer) = if is_egress {
        let receiver = match &sending.to {
            Some(Named::Port(port)) => Some(*port),
            _ => directory.port_with(target).ok().flatten(),
        };
        (
            sending.from,
            receiver.and_then(pod).unwrap_or(Party::Address(target)),
        )
    } else {
        // A host gives the clients of a Service its own address, unless the Service keeps theirs.
        let client = sending
            .client
            .filter(|_| endpoint.is_none() || keeps_client);
        let own = || {
            ips_of(sending.from)
                .into_iter()
                .find(|it| it.is_ipv4() == target.is_ipv4())
        };
        let address: Option<IpAddr> = client.or_else(own);
        (
            receiver?,
            pod(sending.from).or(address.map(Party::Address))?,
        )
    };
    Some(Denial {
        is_egress,
        subject: pod(subject)?,
        peer,
        port: (protocol, port),
    })
}

fn pod(port: &PortRow) -> Option<Party> {
    let (namespace, name) = pod_of(port).filter(|_| host_of(port).is_none())?;
    let workload = port
        .external_ids
        .get(WORKLOAD)
        .and_then(|it| it.split_once('/'));
    Some(Party::Pod {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        workload: workload.map_or(name, |it| it.1).to_owned(),
    })
}
