//! From the names in a request to its packets: one, or one for each pod of a headless Service.
//!
//! The controller has only rows. If a receiver needs Kubernetes objects, as a named port does, the
//! request fails as *unresolved*, and the replica repeats it with the *resolved* receivers.
//!
//! A sender that no port has is an outside *client*. Its packet enters from a physical network, or
//! through a *host*, a node's own network stack. The *holder* of an announced address is the node
//! that replies for it, and a *note* is a sentence for the user.
//!
//! Must not: assume a node or an address without a note that says so.

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;

use weft_compiler::Compiler;
use weft_expr::Mac;
use weft_schema::internal::PortRow;
use weft_schema::service::{NODE_PORTS, host_port};

use super::packet::{self, Transport};
use super::{Sending, Unsent, locate, physical};
use crate::directory::{
    Directory, Named, balancer_name, host_of, ips_of, name_of, service_of, socket_of,
};
use crate::facts::{Entrance, Facts};
use crate::query::{self, Name, Receiver, Unresolved};
use crate::shared::{Failure, LISTED};
use crate::words::{count, whereabouts};

pub(super) struct Ends<'a, 'b> {
    pub(super) directory: &'a Directory,
    pub(super) compiler: &'b Compiler,
    pub(super) request: &'b query::Trace,
    pub(super) snapshot: &'b mut Facts,
    pub(super) notes: Vec<String>,
    pub(super) entrance: Entrance,
}

#[derive(Clone, Copy)]
enum Sender<'a> {
    /// A port, and the address by which the user has named it.
    Port(&'a PortRow, Option<IpAddr>),
    Outside(IpAddr),
}

impl Sender<'_> {
    /// Returns the source of its packets to an address, unless it is attached to a node.
    fn outside(self, to: IpAddr) -> Option<IpAddr> {
        let sources = match self {
            Sender::Outside(client) => vec![client],
            Sender::Port(port, _) if port.kind != "external" => Vec::new(),
            Sender::Port(port, typed) => typed.map_or_else(|| ips_of(port), |it| vec![it]),
        };
        sources.into_iter().find(|it| it.is_ipv4() == to.is_ipv4())
    }
}

impl<'a> Ends<'a, '_> {
    pub(super) fn sendings(&mut self) -> Result<Vec<Sending<'a>>, Unsent> {
        let (from, to, probe, is_ipv4) = match &self.request.packet {
            query::Packet::Between {
                from,
                to,
                probe,
                is_ipv4,
            } => (from, to, probe.as_deref(), *is_ipv4),
            query::Packet::Microflow { datapath, text } => {
                return Ok(vec![self.of_microflow(datapath.as_deref(), text)?]);
            }
        };
        if !self.request.states.is_empty() {
            return Err(Unsent::wrong(
                "--ct needs a microflow. The first line of --minimal has this packet as one.",
            ));
        }
        let is_ipv4 = is_ipv4.or(from.text.parse().ok().map(|it: IpAddr| it.is_ipv4()));
        let sender = self.sender(from)?;
        let receivers = match self.request.resolved.clone() {
            None => vec![self.receiver(to, probe, matches!(sender, Sender::Outside(_)))?],
            Some(Ok(resolved)) => self.choose(resolved, probe, is_ipv4)?,
            Some(Err((end, remedy))) => return Err(Unsent::impossible(end, remedy)),
        };
        receivers
            .into_iter()
            .map(|it| self.between(sender, it, is_ipv4))
            .collect()
    }

    fn sender(&self, from: &Name) -> Result<Sender<'a>, Unsent> {
        let sender = match from.text.parse() {
            Err(_) => Sender::Port(self.directory.find_port(from)?, None),
            Ok(address) => match (self.directory.port_with(address)?, self.host_with(address)) {
                // Such a host lends its addresses to clients, which policies do not exempt.
                (port, host)
                    if self.directory.is_beside() && port.or(host).and_then(host_of).is_some() =>
                {
                    return Ok(Sender::Outside(address));
                }
                (Some(port), _) => Sender::Port(port, Some(address)),
                (None, Some(host)) => Sender::Port(host, None),
                (None, None) => return Ok(Sender::Outside(address)),
            },
        };
        match self.request.via {
            None => Ok(sender),
            Some(_) => Err(Unsent::wrong(VIA_NEEDS_CLIENT)),
        }
    }

    /// Reads `RECEIVER[:PORT]`. If the rows are not sufficient, fails and asks for objects.
    fn receiver(
        &mut self,
        to: &Name,
        probe: Option<&str>,
        is_outside: bool,
    ) -> Result<(Named<'a>, Transport), Unsent> {
        if let Some((address, port)) = socket_of(&to.text).filter(|it| it.1 != Some(0)) {
            let transport = packet::transport(probe, port)?;
            // The controller knows only a node's tunnel address, but all of them have node ports.
            if is_outside && self.host_with(address).is_none() {
                self.snapshot.unresolved = transport.1.map(|port| Unresolved {
                    object: address.to_string(),
                    may_be_service: false,
                    port: Some(port.to_string()),
                    is_outside,
                });
            }
            return Ok((Named::Address(address), transport));
        }
        if to.text.is_empty() {
            return Err(Unsent::wrong(
                "The receiver is missing; name one, such as shop/db:5432.",
            ));
        }
        let parts = to
            .text
            .rsplit_once(':')
            .filter(|_| self.directory.port(&to.text).is_none());
        let (name, port) = (
            Name::new(parts.map_or(&to.text, |it| it.0), &to.namespace),
            parts.map(|it| it.1),
        );
        let number = port.and_then(|it| it.parse().ok()).map(NonZeroU16::get);
        let transport = packet::transport(probe, number)?;
        let invalid = |port: &str| {
            Unsent::wrong(format!(
                "{port:?} is not a port; write a number from 1 to 65535."
            ))
        };
        let failure = match (
            self.directory.find_receiver(&name, number),
            port.filter(|_| number.is_none()),
        ) {
            (_, Some(port)) if !port.contains(char::is_alphabetic) => return Err(invalid(port)),
            (Err(failure), _) => failure.into(),
            (Ok(_), Some(port)) => invalid(port),
            (Ok(Named::Service(rows)), _)
                if is_outside && rows.iter().any(|it| service_of(it).is_some()) =>
            {
                Unsent::wrong(
                    "For a sender outside the cluster, name an external address or node/NAME:PORT.",
                )
            }
            (Ok(named), None) => return Ok((named, transport)),
        };
        let (object, may_be_service) = name.object();
        let port = port
            .map(str::to_owned)
            .or(transport.1.map(|it| it.to_string()));
        self.snapshot.unresolved = Some(Unresolved {
            object,
            may_be_service,
            port,
            is_outside,
        });
        Err(failure)
    }

    /// Returns all attached pods among resolved receivers, or else the first receiver that fits.
    fn choose(
        &mut self,
        resolved: Vec<Receiver>,
        probe: Option<&str>,
        is_ipv4: Option<bool>,
    ) -> Result<Vec<(Named<'a>, Transport)>, Unsent> {
        let (all, given, mut pods) = (resolved.len(), packet::transport(probe, None)?, Vec::new());
        for (text, port) in resolved {
            let (name, transport) = (Name::new(&text, ""), port.unzip());
            if text.starts_with("pod/") {
                let is_traced = |it: &&PortRow| all == 1 || self.directory.binding_of(it).is_some();
                let pod = self.directory.port_named(&name).filter(is_traced);
                let transport = if probe.is_some() { given } else { transport };
                pods.extend(pod.map(|it| (Named::Port(it), transport)));
            } else if given.0.is_none() || given.0 == transport.0 {
                match text.parse::<IpAddr>() {
                    Ok(address) if is_ipv4 == Some(address.is_ipv6()) => {}
                    Ok(address) => return Ok(vec![(Named::Address(address), transport)]),
                    Err(_) => {
                        return Ok(vec![(
                            self.directory.find_receiver(&name, transport.1)?,
                            transport,
                        )]);
                    }
                }
            }
        }
        if pods.is_empty() {
            let end =
                "The receiver has no attached pod, and no address for this family and protocol.";
            let remedy = "For refused pods, run: weft status";
            return Err(Unsent::impossible(end, remedy));
        }
        pods.truncate(LISTED);
        if all > 1 {
            self.notes.push(format!(
                "The Service is headless, and selects {}. This traced {}, ready or not.",
                count(all, "pod"),
                pods.len()
            ));
        }
        Ok(pods)
    }

    fn between(
        &mut self,
        sender: Sender<'a>,
        (mut to, transport): (Named<'a>, Transport),
        is_ipv4: Option<bool>,
    ) -> Result<Sending<'a>, Unsent> {
        if let Named::Address(address) = &to
            && let Some(client) = sender.outside(*address)
            && let Some(sending) = self.of_physical_client(client, *address, transport)
        {
            return Ok(sending);
        }
        let directory = self.directory;
        let (from, typed, client) = match sender {
            Sender::Port(port, typed) => (port, typed, None),
            Sender::Outside(client) => (
                self.entrance(client, &mut to, transport.1)?,
                Some(client),
                Some(client),
            ),
        };
        let subjects = self.snapshot.subjects.get_or_insert_default();
        subjects.insert(name_of(from));
        match &mut to {
            Named::Port(port) => {
                // A pod in a namespace with its own router has another port for its host and DNS.
                *port = directory.port_towards(port, &ips_of(from)).unwrap_or(port);
                subjects.insert(name_of(port));
                if whereabouts(&port.kind).is_none() && !directory.is_uncovered(port) {
                    locate(self.compiler, port)?;
                }
            }
            Named::Service(rows) => subjects.extend(rows.first().map(|it| balancer_name(it))),
            Named::Address(_) => {}
        }
        let target = packet::target(from, &to, transport, is_ipv4)?;
        let from = directory.port_towards(from, &[target.0]).unwrap_or(from);
        let (switch, node) = locate(self.compiler, from)?;
        let mut packet = packet::first_packet(directory, (from, switch), typed, target)?;
        if let Some(client) = client {
            packet::set_source(&mut packet, client);
            let at = match target {
                (address, _, port) if address == node_ports(client) => format!("node port {port}"),
                (address, _, 0) => address.to_string(),
                (address, _, port) => SocketAddr::new(address, port).to_string(),
            };
            self.notes.push(format!("No pod has {client}. It counts as an outside client, and its packets for {at} reach {node}; --via names another node."));
        }
        if directory.is_beside() {
            self.note_other_network(client, (target.0, target.2));
        }
        let held = self.snapshot.network.addresses.iter();
        let held = held.filter(|it| client.is_some() && it.address == target.0);
        for routed in held
            .clone()
            .filter(|it| it.is_routed && it.holders.len() > 1)
        {
            let (address, nodes) = (routed.address, crate::words::list(&routed.holders));
            self.notes
                .push(format!("The next hops of {address} for BGP are {nodes}."));
        }
        if held.clone().any(|it| it.holders.is_empty()) {
            let address = target.0;
            self.entrance.is_unannounced = true;
            self.notes.push(format!("No node announces {address}, so only a route brings packets there. For the reason, run: weft status"));
        }
        (self.entrance.announced).extend(held.clone().map(|it| it.address));
        // Unless the user names the node, an address that weft does not announce needs a route too.
        let is_assumed = self.request.via.is_none()
            && !matches!(to, Named::Port(_))
            && client.is_some_and(|it| target.0 != node_ports(it));
        if held.map(|it| it.needs_route).min().unwrap_or(is_assumed) {
            self.entrance.routed.insert(target.0);
            self.notes
                .push(format!("Clients need a route to {}.", target.0));
        }
        let is_ping_by_default = transport.0.is_none() && target.2 == 0;
        Ok(Sending {
            from,
            switch,
            node,
            to: Some(to),
            packet,
            is_ping_by_default,
            client,
        })
    }

    /// Notes what the hosts of another pod network may do with a packet from or to their address.
    fn note_other_network(&mut self, client: Option<IpAddr>, (target, port): (IpAddr, u16)) {
        let node = |address| {
            let port = self.directory.port_with(address).ok().flatten();
            host_of(port.or(self.host_with(address))?).map(str::to_owned)
        };
        let (lender, receiver) = (client.and_then(node), node(target));
        self.notes.extend(lender.map(|it| {
            format!("The host of {it} masquerades clients with this address. For its own packets, name node/{it}.")
        }));
        if receiver.is_some() && (30_000..32_768).contains(&port) {
            self.notes.push(format!("If {port} is a node port, kube-proxy passes the connection to an endpoint, whose policies may still deny it."));
        }
    }

    /// Returns the packet of a client, if a node answers for its receiver on a physical network.
    fn of_physical_client(
        &mut self,
        client: IpAddr,
        address: IpAddr,
        (protocol, port): Transport,
    ) -> Option<Sending<'a>> {
        let held = &self.snapshot.network.addresses;
        let at = physical::arrival(self.directory, self.compiler, held, address)?;
        let target = packet::target(at.port, &Named::Address(address), (protocol, port), None);
        self.notes.push(format!(
            "{client} counts as a client on the physical network, where {} answers for {address}.",
            at.node
        ));
        Some(Sending {
            packet: packet::opening((CLIENT_MAC, client), at.mac, target.ok()?),
            from: at.port,
            switch: at.switch,
            node: at.node,
            to: Some(Named::Address(address)),
            is_ping_by_default: protocol.is_none() && port.is_none(),
            client: Some(client),
        })
    }

    /// Returns the host that forwards a client's packet. If the receiver is a node, replaces it by
    /// the address of node ports.
    fn entrance(
        &self,
        client: IpAddr,
        to: &mut Named<'a>,
        port: Option<u16>,
    ) -> Result<&'a PortRow, Unsent> {
        let directory = self.directory;
        let receiver = match to {
            Named::Port(port) => Some(*port),
            Named::Address(address) => self.host_with(*address),
            Named::Service(_) => None,
        };
        let is_of_pod = |to: &Named<'_>| match to {
            Named::Address(it) => directory.port_with(*it).is_ok_and(|it| it.is_some()),
            _ => receiver.is_some(),
        };
        if directory.is_beside() && (receiver.and_then(host_of).is_some() || !is_of_pod(to)) {
            let end = "Not known: kube-proxy serves clients outside the cluster.".to_owned();
            return Err(Unsent::open(
                end,
                "To see its policies, name the pod as receiver.",
            ));
        }
        if let Some(host) = receiver.filter(|it| host_of(it).is_some()) {
            let vip = SocketAddr::new(node_ports(client), port.unwrap_or(0)).to_string();
            if !directory
                .balancers
                .values()
                .any(|it| it.vips.contains_key(&vip))
            {
                let end = format!("Not known: no Service has this port of {}.", name_of(host));
                return Err(Unsent::open(end, "A program of the node may have it."));
            }
            *to = Named::Address(node_ports(client));
            return Ok(host);
        }
        let mut hosts = Vec::from_iter(
            directory
                .node_addresses
                .keys()
                .filter_map(|node| Some((node, directory.port(&host_port(node))?))),
        );
        let wanted = self
            .request
            .via
            .clone()
            .or_else(|| self.holder_of(to))
            .or_else(|| directory.node_of(receiver?));
        hosts.sort_by_cached_key(|(node, host)| match &wanted {
            Some(wanted) => strsim::osa_distance(node, &weft_untrusted::printable(wanted, 300)),
            None => usize::from(directory.binding_of(host).is_none()),
        });
        match (hosts.first(), &self.request.via) {
            (None, _) => Err(Unsent::wrong(format!(
                "No pod or port has the address {client}, and no host forwards for outside clients. From a physical network, name a floating address, or write a microflow."
            ))),
            (Some((node, _)), Some(via)) if *node != via => Err(Unsent::Failure(Failure {
                nearest: hosts.iter().take(3).map(|it| it.0.clone()).collect(),
                ..format!("No node is named {via}.").into()
            })),
            (Some((_, host)), _) => Ok(host),
        }
    }

    /// Returns the node that holds a receiver, if that is an announced address.
    fn holder_of(&self, receiver: &Named<'a>) -> Option<String> {
        let mut all = self.snapshot.network.addresses.iter();
        let held = all.find(|it| matches!(receiver, Named::Address(to) if *to == it.address));
        held?.holders.first().cloned()
    }

    /// The host of the node with this tunnel address.
    fn host_with(&self, address: IpAddr) -> Option<&'a PortRow> {
        let mut nodes = self.directory.node_addresses.iter();
        self.directory
            .port(&host_port(nodes.find(|it| *it.1 == address)?.0))
    }

    fn of_microflow(&mut self, datapath: Option<&str>, text: &str) -> Result<Sending<'a>, Unsent> {
        if self.request.via.is_some() {
            return Err(Unsent::wrong(VIA_NEEDS_CLIENT));
        }
        let (inport, packet) = packet::of_microflow(text, &self.compiler.topology())?;
        let from = self.directory.find_port(&inport)?;
        self.snapshot
            .subjects
            .get_or_insert_default()
            .insert(name_of(from));
        let (switch, node) = locate(self.compiler, from)?;
        let name = self
            .directory
            .switches
            .get(&switch.uuid)
            .map_or("", |it| &it.name);
        if let Some(given) = datapath.filter(|it| *it != name && it.parse() != Ok(switch.uuid)) {
            return Err(Unsent::wrong(format!(
                "Port {} is on the switch {name}, not on {given}.",
                from.name
            )));
        }
        Ok(Sending {
            from,
            switch,
            node,
            to: None,
            packet,
            is_ping_by_default: false,
            client: None,
        })
    }
}

/// The address to which a host sends a client's packets for node ports.
fn node_ports(client: IpAddr) -> IpAddr {
    match client {
        IpAddr::V4(_) => NODE_PORTS.0.into(),
        IpAddr::V6(_) => NODE_PORTS.1.into(),
    }
}

const VIA_NEEDS_CLIENT: &str =
    "--via needs a sender outside the cluster: an address that no pod has.";
/// Stands for the unknown MAC of a client on a physical network.
const CLIENT_MAC: Mac = Mac([2, 0, 0, 0, 0, 1]);
