//! Hands a pod's open connections over between the host and the switch.
//!
//! Both keep them in the kernel's table of connections: kube-proxy in zone 0, and the switch in the
//! zone of the pod's port.
//!
//! | balanced by | zone 0 | the port's zone |
//! | --- | --- | --- |
//! | kube-proxy | pod to Service, translated to the endpoint | |
//! | the switch | pod to endpoint | pod to Service, translated to the endpoint |
//!
//! Other connections are copied to the port's zone. Otherwise the switch would take the sender of
//! the next packet for the client, which policies may deny.
//!
//! The entry in zone 0 keeps its masqueraded source. Source:
//! `linux/netfilter/nfnetlink_conntrack.h`.
//!
//! The filters hold a packet for the pod only after the host has tracked it. So such a packet can
//! create an entry in zone 0 at any time, with its sender as the client.
//!
//! Must not: run while the pod's packets flow.

use std::io;
use std::net::{IpAddr, SocketAddr};

use nix::sys::socket::SockProtocol;

use crate::genetlink::{attribute, nested, parse};
use crate::netlink::{ACK, CREATE, DUMP, Socket, message};

/// Moves the connections of a pod to the switch. `own` has the host's addresses, whose node ports
/// stay with kube-proxy.
pub(super) fn to_switch(pod: &[IpAddr], zone: u16, own: &[IpAddr]) -> io::Result<()> {
    let table = Table::open()?;
    let is_service = |it: IpAddr| match it {
        _ if own.contains(&it) => false,
        IpAddr::V4(it) => !it.is_link_local(),
        IpAddr::V6(_) => true,
    };
    let mut outcome = Ok(());
    for old in table.of(pod)?.into_iter().filter(|it| it.zone == 0) {
        let is_client = pod.contains(&old.from.ip());
        if is_client && old.is_balanced() && is_service(old.to.ip()) {
            let in_port = Entry {
                zone,
                mark: BALANCED,
                seen_from: old.from,
                ..old
            };
            let in_host = Entry {
                to: old.endpoint,
                ..old
            };
            outcome = outcome.and(table.put(&in_port).and_then(|()| table.put(&in_host)));
        } else {
            // The port sees a client's packets before their translation, and a server's after.
            let as_client = is_client.then_some((old.from, old.to));
            let as_server =
                Some((old.seen_from, old.endpoint)).filter(|it| pod.contains(&it.1.ip()));
            let copies = as_client
                .into_iter()
                .chain(as_server)
                .map(|(from, to)| Entry {
                    zone,
                    mark: 0,
                    from,
                    to,
                    seen_from: from,
                    endpoint: to,
                    ..old
                });
            for copy in copies {
                outcome = outcome.and(table.put(&copy));
            }
        }
    }
    outcome
}

/// Moves the connections of a pod back to kube-proxy.
pub(super) fn to_host(pod: &[IpAddr]) -> io::Result<()> {
    let table = Table::open()?;
    let mut all = table.of(pod)?;
    all.retain(|it| pod.contains(&it.from.ip()));
    let direct = all.iter().filter(|it| it.zone == 0);
    let direct = std::collections::HashMap::<_, _>::from_iter(direct.map(|it| (it.key(), *it)));
    let mut outcome = Ok(());
    for in_port in all.iter().filter(|it| it.zone != 0 && it.is_balanced()) {
        let in_host = direct.get(&(in_port.protocol, in_port.seen_from, in_port.endpoint));
        let new = Entry {
            zone: 0,
            mark: in_host.map_or(0, |it| it.mark),
            seen_from: in_host.unwrap_or(in_port).seen_from,
            endpoint: in_host.unwrap_or(in_port).endpoint,
            ..*in_port
        };
        outcome = outcome.and(table.remove(in_port).and_then(|()| table.put(&new)));
    }
    outcome
}

/// A TCP or UDP connection.
#[derive(Clone, Copy, Debug)]
struct Entry {
    zone: u16,
    protocol: u8,
    from: SocketAddr,
    to: SocketAddr,
    /// `from` and `to` after their translation.
    seen_from: SocketAddr,
    endpoint: SocketAddr,
    mark: u32,
    status: u32,
    seconds_left: u32,
    tcp_state: Option<u8>,
}

impl Entry {
    /// A connection of a pod to itself changes its source with the balancer, and cannot be kept.
    fn is_balanced(&self) -> bool {
        self.to != self.endpoint && self.endpoint.ip() != self.from.ip()
    }

    fn key(&self) -> (u8, SocketAddr, SocketAddr) {
        (self.protocol, self.from, self.to)
    }

    fn read(attributes: &[u8]) -> Option<Entry> {
        let (protocol, from, to) = read_tuple(find(attributes, &[ORIGINAL])?)?;
        let (_, endpoint, seen_from) = read_tuple(find(attributes, &[REPLY])?)?;
        let number = |kind| {
            Some(u32::from_be_bytes(
                *find(attributes, &[kind])?.first_chunk()?,
            ))
        };
        let zone = find(attributes, &[ZONE]).and_then(<[u8]>::first_chunk);
        let tcp_state = find(attributes, &[PROTOCOL_INFO, 1, 1]).and_then(<[u8]>::first);
        [TCP, UDP].contains(&protocol).then_some(Entry {
            zone: zone.copied().map_or(0, u16::from_be_bytes),
            protocol,
            from,
            to,
            seen_from,
            endpoint,
            mark: number(MARK).unwrap_or(0),
            status: number(STATUS)?,
            seconds_left: number(TIMEOUT)?,
            tcp_state: tcp_state.copied(),
        })
    }

    /// Returns the attributes that name the entry of these packets, in either of its directions.
    fn name(&self, from: SocketAddr, to: SocketAddr) -> Vec<u8> {
        let mut all = Vec::new();
        nested(&mut all, ORIGINAL, &tuple(self.protocol, from, to));
        attribute(&mut all, ZONE, &self.zone.to_be_bytes());
        all
    }

    fn message(&self, command: (u16, u16), attributes: &[u8]) -> io::Result<Vec<u8>> {
        let family = if self.from.is_ipv4() { IPV4 } else { IPV6 };
        message(command, ([family, 0, 0, 0], attributes))
    }

    fn write(&self) -> Vec<u8> {
        let mut all = self.name(self.from, self.to);
        // The kernel derives the real reply from the translations.
        nested(&mut all, REPLY, &tuple(self.protocol, self.to, self.from));
        // Always both ends. Otherwise the kernel avoids another entry by changing the source port.
        if (self.from, self.to) != (self.seen_from, self.endpoint) {
            nested(&mut all, SOURCE_NAT, &translation(self.seen_from));
            nested(&mut all, DESTINATION_NAT, &translation(self.endpoint));
        }
        attribute(&mut all, STATUS, &(self.status & PROGRESS).to_be_bytes());
        attribute(&mut all, TIMEOUT, &self.seconds_left.max(1).to_be_bytes());
        attribute(&mut all, MARK, &self.mark.to_be_bytes());
        if let Some(state) = self.tcp_state {
            // The new entry knows no windows, so it must not check them.
            let flags = [LIBERAL; 2];
            let tcp = list([(1, &[state][..]), (4, &flags), (5, &flags)]);
            let mut info = Vec::new();
            nested(&mut info, 1, &tcp);
            nested(&mut all, PROTOCOL_INFO, &info);
        }
        all
    }
}

/// The kernel's table in this network namespace.
struct Table(Socket);

impl Table {
    fn open() -> io::Result<Table> {
        Socket::open(SockProtocol::NetlinkNetFilter).map(Table)
    }

    /// Returns the connections in which a pod is the client or the server.
    fn of(&self, pod: &[IpAddr]) -> io::Result<Vec<Entry>> {
        let is_own = |it: &Entry| pod.contains(&it.from.ip()) || pod.contains(&it.endpoint.ip());
        let mut entries = Vec::new();
        self.0.request((GET, DUMP), ([0; 4], &[]), |body| {
            let entry = body.get(4..).and_then(Entry::read);
            entries.extend(entry.filter(is_own));
        })?;
        Ok(entries)
    }

    fn remove(&self, entry: &Entry) -> io::Result<()> {
        let name = entry.name(entry.from, entry.to);
        self.0.send(&entry.message((DELETE, ACK), &name)?)?;
        self.await_removal()
    }

    /// Creates an entry, in place of those that its packets belong to.
    ///
    /// The kernel cannot change a translation. One system call keeps the gap between both entries
    /// short. If a reply creates its own entry in that gap, the next attempt replaces that one.
    fn put(&self, entry: &Entry) -> io::Result<()> {
        // With another source, the entry of the requests may be that of a second connection.
        if entry.seen_from == entry.from {
            self.remove(entry)?;
        }
        let replies = entry.name(entry.endpoint, entry.seen_from);
        let mut both = entry.message((DELETE, ACK), &replies)?;
        both.extend(entry.message((NEW, CREATE | ACK), &entry.write())?);
        let attempt = || {
            self.0.send(&both)?;
            self.await_removal().and(self.0.receive(|_| {}))
        };
        for _ in 1..ATTEMPTS {
            match attempt() {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                outcome => return outcome,
            }
        }
        attempt()
    }

    /// Succeeds also if the entry did not exist.
    fn await_removal(&self) -> io::Result<()> {
        match self.0.receive(|_| {}) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            outcome => outcome,
        }
    }
}

/// Returns the value at a path of nested attributes.
fn find<'a>(attributes: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
    path.iter().try_fold(attributes, |attributes, wanted| {
        let mut all = parse(attributes).into_iter();
        all.find(|(kind, _)| kind & KIND == *wanted).map(|it| it.1)
    })
}

fn list<const N: usize>(attributes: [(u16, &[u8]); N]) -> Vec<u8> {
    let mut all = Vec::new();
    for (kind, value) in attributes {
        attribute(&mut all, kind, value);
    }
    all
}

fn read_tuple(tuple: &[u8]) -> Option<(u8, SocketAddr, SocketAddr)> {
    let end = |[ipv4, ipv6, port]: [u16; 3]| {
        let address = match find(tuple, &[1, ipv4]) {
            Some(bytes) => IpAddr::from(*bytes.first_chunk::<4>()?),
            None => IpAddr::from(*find(tuple, &[1, ipv6])?.first_chunk::<16>()?),
        };
        let port = u16::from_be_bytes(*find(tuple, &[2, port])?.first_chunk()?);
        Some(SocketAddr::new(address, port))
    };
    Some((
        *find(tuple, &[2, 1])?.first()?,
        end([1, 3, 2])?,
        end([2, 4, 3])?,
    ))
}

fn tuple(protocol: u8, from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let [source, destination] = if from.is_ipv4() { [1, 2] } else { [3, 4] };
    let addresses = list([(source, &octets(from)), (destination, &octets(to))]);
    let [from, to] = [from, to].map(|it| it.port().to_be_bytes());
    let mut all = Vec::new();
    nested(&mut all, 1, &addresses);
    nested(
        &mut all,
        2,
        &list([(1, &[protocol][..]), (2, &from), (3, &to)]),
    );
    all
}

/// Returns the range of one address and one port.
fn translation(to: SocketAddr) -> Vec<u8> {
    let mut all = list([(if to.is_ipv4() { 1 } else { 4 }, &octets(to))]);
    nested(&mut all, 3, &list([(1, &to.port().to_be_bytes())]));
    all
}

fn octets(socket: SocketAddr) -> Vec<u8> {
    match socket.ip() {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}

/// The mark of a connection that the switch has balanced, `ct_mark.natted`.
const BALANCED: u32 = 1 << 1;

/// Limit of the attempts to create one entry.
const ATTEMPTS: u32 = 100;

// Messages.
const NEW: u16 = 0x100;
const GET: u16 = 0x101;
const DELETE: u16 = 0x102;

// Attributes, and the bits of a type that are no flags.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const STATUS: u16 = 3;
const PROTOCOL_INFO: u16 = 4;
const SOURCE_NAT: u16 = 6;
const TIMEOUT: u16 = 7;
const MARK: u16 = 8;
const DESTINATION_NAT: u16 = 13;
const ZONE: u16 = 18;
const KIND: u16 = 0x3fff;

/// `IPS_SEEN_REPLY`, `IPS_ASSURED` and `IPS_CONFIRMED`.
const PROGRESS: u32 = 0b1110;
/// `IP_CT_TCP_FLAG_BE_LIBERAL`.
const LIBERAL: u8 = 8;
const IPV4: u8 = 2;
const IPV6: u8 = 10;
const TCP: u8 = 6;
const UDP: u8 = 17;

#[cfg(test)]
mod tests;
