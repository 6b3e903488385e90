//! The packet of a trace: the first one that the sender would send, or the one that a *microflow*
//! describes. That is a match with one value for each field, as `ovn-trace` takes it.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use weft_compiler::interpret::Probe;
use weft_compiler::logical_flow::DatapathRef;
use weft_expr::{Mac, Packet, PortSymbol, Sets, Symbol, normalize, parse_match};
use weft_schema::internal::HOST_ROUTES;
use weft_schema::internal::PortRow;
use weft_schema::internal::held::LoadBalancer;
use weft_schema::{keys, service};

use super::Unsent;
use crate::directory::{
    Directory, Named, addresses_of, balancer_title, host_of, ips_of, name_of, networks_of,
    socket_of,
};
use crate::query::Name;
use crate::shared::Failure;
use crate::words::list;

/// A destination address, with the name of the protocol and the port. ICMP has port 0.
pub(super) type Target<'a> = (IpAddr, &'a str, u16);

/// The protocol and the port, as far as the request has them.
pub(super) type Transport = (Option<&'static str>, Option<u16>);

/// Reads the probe, which must agree with the receiver's port.
pub(super) fn transport(text: Option<&str>, port: Option<u16>) -> Result<Transport, Failure> {
    let probe = text.map(str::parse::<Probe>).transpose();
    match (probe.map_err(|error| error.to_string())?, port) {
        (Some(probe), Some(port)) if probe.port() != Some(port) => {
            Err(format!("--probe {probe} contradicts the port {port}; leave one out.").into())
        }
        (probe, _) => Ok((
            probe.map(Probe::protocol),
            probe.and_then(Probe::port).or(port),
        )),
    }
}

/// Chooses among the receiver's addresses and ports. Prefers a family that the sender has, then
/// IPv4, then TCP.
pub(super) fn target<'a>(
    from: &PortRow,
    to: &Named<'a>,
    (wanted, port): Transport,
    is_ipv4: Option<bool>,
) -> Result<Target<'a>, Unsent> {
    let direct = wanted.unwrap_or(if port.is_some() { "tcp" } else { "icmp" });
    let at = |address| (address, direct, port.unwrap_or(0));
    let (name, targets): (String, Vec<Target<'a>>) = match to {
        Named::Address(address) => return Ok(at(*address)),
        Named::Port(row) => (name_of(row), ips_of(row).into_iter().map(at).collect()),
        Named::Service(rows) => {
            let name = rows
                .first()
                .map(|row| balancer_title(row))
                .unwrap_or_default();
            let all = Vec::from_iter(rows.iter().flat_map(|row| virtual_addresses(row, at)));
            let is_wanted = |(_, protocol, number): &Target<'_>| {
                wanted.is_none_or(|it| it == *protocol) && port.is_none_or(|it| it == *number)
            };
            if !all.iter().any(is_wanted) {
                let ports = BTreeSet::from_iter(all.iter().map(|it| format!("{}:{}", it.1, it.2)));
                let port = port.map(|it| format!(":{it}")).unwrap_or_default();
                let remedy = format!("Its ports: {}.", list(ports));
                let end = format!("{name} does not serve {direct}{port}.");
                return Err(Unsent::impossible(end, remedy));
            }
            (name, all.into_iter().filter(is_wanted).collect())
        }
    };
    let own = ips_of(from);
    let lacks = |address: &IpAddr| own.iter().all(|own| own.is_ipv4() != address.is_ipv4());
    let targets = targets
        .into_iter()
        .filter(|it| is_ipv4.is_none_or(|is| it.0.is_ipv4() == is));
    let best = targets.min_by_key(|it| (lacks(&it.0), it.0.is_ipv6(), it.1 != "tcp", it.2));
    best.ok_or_else(|| no_address(&name))
}

/// The virtual addresses of a row, without node ports. `at` completes one that serves all ports.
fn virtual_addresses<'a>(
    row: &'a LoadBalancer,
    at: impl Fn(IpAddr) -> Target<'static>,
) -> Vec<Target<'a>> {
    let (node4, node6) = service::NODE_PORTS;
    let protocol = row.protocol.as_deref().unwrap_or("tcp");
    let vips = row.vips.keys().filter_map(socket_of);
    let vips = vips.filter(|(address, _)| *address != node4 && *address != node6);
    vips.map(|(address, port)| match port {
        Some(port) => (address, protocol, port),
        None => at(address),
    })
    .collect()
}

fn no_address(name: &str) -> Unsent {
    let remedy = "--family selects the other one.";
    Unsent::impossible(format!("{name} has no address of this family."), remedy)
}

/// Returns the packet with which a port starts a connection. `typed` is the address by which the
/// user has named the sender.
pub(super) fn first_packet(
    directory: &Directory,
    (from, switch): (&PortRow, DatapathRef),
    typed: Option<IpAddr>,
    to: Target<'_>,
) -> Result<Packet, Unsent> {
    let (name, target) = (name_of(from), to.0);
    if addresses_of(from).next().is_none() {
        let message = format!("{name} has no fixed address; write a microflow.");
        return Err(Unsent::wrong(message));
    }
    if let Some(typed) = typed.filter(|it| it.is_ipv4() != target.is_ipv4()) {
        let message =
            format!("{typed} and {target} are of different families; name the sender as {name}.");
        return Err(Unsent::wrong(message));
    }
    let sources = addresses_of(from).filter(|it| it.1.is_ipv4() == target.is_ipv4());
    let source = sources.min_by_key(|it| Some(it.1) != typed);
    let (mac, source) = source.ok_or_else(|| no_address(&name))?;
    let first_hop = first_hop(directory, (from, switch), source, target)
        .ok_or_else(|| no_first_hop(directory, (from, switch), source, target))?;
    let mut packet = opening((mac, source), first_hop, to);
    if weft_schema::internal::cover::is_beside(from) && host_of(from).is_some() {
        packet.set(Symbol::OriginHost, 1u8);
    }
    Ok(packet)
}

/// Returns the first packet of a connection.
pub(super) fn opening(
    (mac, source): (Mac, IpAddr),
    first_hop: Mac,
    (target, protocol, port): Target<'_>,
) -> Packet {
    let mut packet = Packet::new();
    packet.set(Symbol::EthSrc, mac);
    packet.set(Symbol::EthDst, first_hop);
    packet.set(Symbol::IpTtl, 64u8);
    let (ethernet, from, to) = match target {
        IpAddr::V4(_) => (0x0800u16, Symbol::Ip4Src, Symbol::Ip4Dst),
        IpAddr::V6(_) => (0x86dd, Symbol::Ip6Src, Symbol::Ip6Dst),
    };
    packet.set(Symbol::EthType, ethernet);
    packet.set(from, source);
    packet.set(to, target);
    let (number, fields): (u8, &[(Symbol, u16)]) = match protocol {
        "tcp" => (
            6,
            &[
                (Symbol::TcpSrc, SOURCE_PORT),
                (Symbol::TcpDst, port),
                (Symbol::TcpFlags, SYN),
            ],
        ),
        "udp" => (17, &[(Symbol::UdpSrc, SOURCE_PORT), (Symbol::UdpDst, port)]),
        "sctp" => (
            132,
            &[(Symbol::SctpSrc, SOURCE_PORT), (Symbol::SctpDst, port)],
        ),
        _ if target.is_ipv4() => (1, &[(Symbol::Icmp4Type, 8)]),
        _ => (58, &[(Symbol::Icmp6Type, 128)]),
    };
    packet.set(Symbol::IpProto, number);
    for (field, value) in fields {
        packet.set(*field, *value);
    }
    packet
}

/// Replaces the source address, for a client whose packet a host forwards.
pub(super) fn set_source(packet: &mut Packet, client: IpAddr) {
    packet.set(Symbol::OriginHost, 0u8);
    match client {
        IpAddr::V4(_) => packet.set(Symbol::Ip4Src, client),
        IpAddr::V6(_) => packet.set(Symbol::Ip6Src, client),
    }
}

/// Returns the destination MAC that the sender uses: the receiver's within a subnet, else that of
/// the router port with the smallest network that contains `source`, or with a host route to it.
fn first_hop(
    directory: &Directory,
    (from, switch): (&PortRow, DatapathRef),
    source: IpAddr,
    target: IpAddr,
) -> Option<Mac> {
    // No flow of such a port reads the destination MAC, which only the other network knows.
    if weft_schema::internal::cover::is_beside(from) {
        return Some(Mac([2, 0, 0, 0, 0, 1]));
    }
    let switch = directory.switches.get(&switch.uuid)?;
    let networks = directory.gateways(switch).into_iter().flat_map(|port| {
        networks_of(port).filter_map(|it| Some((it, port.mac.parse::<Mac>().ok()?)))
    });
    let subnet = networks
        .filter(|it| it.0.contains(&source))
        .max_by_key(|it| it.0.prefix_len());
    let gateway = subnet.or_else(|| {
        let mut ports = directory.gateways(switch).into_iter();
        let port = ports.find(|port| keys::is_true(&port.options, HOST_ROUTES))?;
        Some((IpNet::from(source), port.mac.parse().ok()?))
    });
    // A pod with a /32 address has no neighbours, so it sends everything to the gateway.
    let own = from.external_ids.get(keys::ADDRESSES).unwrap_or_default();
    let is_alone = own
        .split_whitespace()
        .any(|it| it.parse().ok() == Some(IpNet::from(source)));
    let is_neighbour = !is_alone && gateway.is_none_or(|(network, _)| network.contains(&target));
    let ports = directory.ports_of(switch).filter(|_| is_neighbour);
    let groups = switch.forwarding_groups.iter().filter(|_| is_neighbour);
    let groups = groups.filter_map(|it| directory.forwarding.get(it).copied());
    let mut neighbours = ports.flat_map(addresses_of).chain(groups);
    let neighbour = neighbours.find(|(_, ip)| *ip == target);
    neighbour
        .map(|(mac, _)| mac)
        .or(gateway.map(|(_, mac)| mac))
}

/// Explains why no row has a MAC for the target.
fn no_first_hop(
    directory: &Directory,
    (from, switch): (&PortRow, DatapathRef),
    source: IpAddr,
    target: IpAddr,
) -> Unsent {
    let request = if target.is_ipv4() {
        "ARP"
    } else {
        "neighbour solicitations"
    };
    let switch = directory.switches.get(&switch.uuid);
    let ports = switch.into_iter().flat_map(|it| directory.ports_of(it));
    let open = ports
        .filter(|it| it.uuid != from.uuid && it.enabled != Some(false))
        .find(|it| it.kind == "localnet" || it.addresses.iter().any(|entry| entry == "unknown"));
    if let Some(open) = open {
        return Unsent::open(
            format!("Not known: {target} may be behind port {}.", open.name),
            format!(
                "It depends on who answers {request} there. To trace further, write a microflow with that MAC as eth.dst."
            ),
        );
    }
    let mut vips = directory.balancers.values().flat_map(|it| it.vips.keys());
    if vips.any(|vip| socket_of(vip).is_some_and(|it| it.0 == target)) {
        return Unsent::impossible(
            format!("Nothing answers {request} for the virtual address {target}."),
            format!(
                "Join the switch to a router with a port in the network of {source}, and keep the virtual address outside that network."
            ),
        );
    }
    Unsent::impossible(
        format!("{} has no route to {target}.", name_of(from)),
        format!(
            "Its switch has neither a port with this address nor a router port for the network of {source}."
        ),
    )
}

/// Returns the ingress port and the packet of a microflow.
pub(super) fn of_microflow(text: &str, sets: &dyn Sets) -> Result<(Name, Packet), Failure> {
    let invalid = |reason: &dyn std::fmt::Display| format!("Invalid microflow: {reason}");
    let matches = parse_match(text).map_err(|error| invalid(&error))?;
    let conjuncts = normalize(&matches, sets).map_err(|error| invalid(&error))?;
    let conjunct = match &conjuncts[..] {
        [one] => one,
        [] => return Err(invalid(&"it is contradictory.").into()),
        _ => {
            return Err(invalid(
                &"it is ambiguous; give each field one value, and name ip4 or ip6.",
            )
            .into());
        }
    };
    let inport = conjunct.ports().find(|it| it.0 == PortSymbol::Inport);
    let (_, inport) = inport.ok_or_else(|| invalid(&"it has no inport."))?;
    let mut packet = Packet::new();
    for (field, masked) in conjunct.fields() {
        packet.set_field(field, masked.value);
    }
    Ok((Name::new(inport, "default"), packet))
}

/// A port that Linux gives to clients.
const SOURCE_PORT: u16 = 49_152;
const SYN: u16 = 2;
