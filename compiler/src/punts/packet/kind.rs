//! The table of all kinds of packets that flows send to the controller.
//!
//! ```text
//!   controller(userdata = VERSION, opcode, …) ──meter, in the switch──▶ limit, in the session ──▶ responder
//! ```
//!
//! The *session* is the controller's connection to one node. The opcode tells it which *responder*
//! gets the packet: the code that handles this kind. The bytes after it belong to that responder.
//! The meter protects the controller from pods. The limit protects it from a node that ignores its
//! meters. `controller/src/session/packets.rs` has a responder for each row.
//!
//! Must not: reuse or change an opcode or a meter's number. Installed flows outlive an upgrade.

use std::collections::BTreeSet;

use openflow_rs::{Action, Controller};

macro_rules! kinds {
    ($($(#[$doc:meta])+ $name:ident = $opcode:literal, $meter:expr, $limit:ident;)+) => {
        /// The reason why a flow sends a packet to the controller. The value is its opcode.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Kind {
            $($(#[$doc])+ $name = $opcode,)+
        }

        impl Kind {
            const ALL: &[Kind] = &[$(Kind::$name),+];

            const fn row(self) -> (Option<Meter>, Limit) {
                match self {
                    $(Kind::$name => ($meter, Limit::$limit),)+
                }
            }
        }
    };
}

kinds! {
    /// The packet causes an ICMP error: its TTL has expired, it has no route, or it is too long.
    Icmp4 = 1, Some(ICMP_ERRORS), Shared;
    /// The packet causes an ICMPv6 error.
    Icmp6 = 2, Some(ICMP_ERRORS), Shared;
    /// The packet causes a TCP reset.
    TcpReset = 3, Some(REJECTS), Shared;
    /// The packet is refused: TCP with a reset, all other protocols with an ICMP error.
    Reject = 4, Some(REJECTS), Shared;
    /// The packet is an endpoint's reply to a health check.
    HealthCheck = 5, Some(PROBES), Own;
    /// The MAC of the packet's IPv4 next hop is not known.
    Arp = 6, Some(NEIGHBOURS), Shared;
    /// The MAC of the packet's IPv6 next hop is not known.
    NeighbourSolicitation = 7, Some(NEIGHBOURS), Shared;
    /// The packet belongs to a probe of the node's host.
    HostProbe = 8, Some(PROBES), Own;
    /// An ACL logs the packet. If the ACL names a meter, that one replaces the meter of this row.
    AclLog = 9, Some(LOGS), Logs;
    /// A temporary flow (*tap*) copies the packet for a command such as `weft capture`. Each tap
    /// has its own meter.
    Tap = 10, None, Own;
    /// The packet begins a connection that no flow counts yet for `weft connections`.
    Connection = 11, Some(CONNECTIONS), Own;
    /// The packet is a copy of a DNS answer to a port with ACLs that allow domain names. Each port
    /// has its own meter.
    DnsAnswer = 12, None, Own;
    /// ACLs deny the first packet of such a port, and the switch has paused it. Each port has its
    /// own meter.
    Held = 13, None, Own;
    /// The packet is a DHCP request. Each port has its own meter.
    Dhcp = 14, None, Ports;
    /// The packet is a copy of a router solicitation. It uses the same meter.
    RouterSolicitation = 15, None, Ports;
    /// The packet is a DNS query on a switch with records, and the switch has paused it. Each port
    /// has its own meter.
    DnsQuery = 20, None, Own;
    /// Another machine announces an address that a node answers for (`edge/holder/claim.rs`).
    Claim = 21, Some(NEIGHBOURS), Shared;
    /// The packet is a copy, and the MAC of its next hop has to be confirmed.
    StaleNeighbour = 22, Some(STALE_NEIGHBOURS), Own;
    /// The packet is a neighbour's reply, from which the switch has learned a MAC.
    NeighbourReply = 23, Some(NEIGHBOUR_REPLIES), Own;
    /// The packet is a copy in which a parent announces the address of its virtual port.
    VirtualParent = 24, Some(VIRTUAL_PARENTS), Own;
    /// The packet is BFD between the switch and an IPv6 next hop, and needs the other family.
    Bfd = 25, Some(RELAYED_BFD), Own;
    /// The packet continues a connection that no flow counts yet for `weft connections`.
    Ongoing = 26, Some(ONGOING), Own;
    /// The packet is a DNS query of a port that may ask only for some names, and the switch has
    /// paused it. It uses the same meter as other queries.
    FilteredQuery = 27, None, Own;
    /// The packet has the counts of a replica of the proxy. Each replica has its own meter.
    ProxyReport = 28, None, Own;
}

/// A tenth of a Linux host's own limit (`icmp_msgs_per_sec`), because one controller answers for
/// all nodes. It is enough for several users of `traceroute`, which sends 16 packets at once.
pub(crate) const ICMP_ERRORS: Meter = Meter {
    id: 1,
    rate: 100,
    unit: Unit::Packets,
    meaning: "packets that cause an ICMP error: TTL expired, no route, too long",
};
/// Twice the rate of ICMP errors, because a client waits for the refusal.
pub(crate) const REJECTS: Meter = Meter {
    id: 2,
    rate: 200,
    unit: Unit::Packets,
    meaning: "packets that are refused with a TCP reset or an ICMP error",
};
pub(crate) const PROBES: Meter = Meter {
    id: 3,
    rate: 1000,
    unit: Unit::Packets,
    meaning: "answers to health checks of endpoints, and to probes of the host",
};
pub(crate) const NEIGHBOURS: Meter = Meter {
    id: 4,
    rate: 100,
    unit: Unit::Packets,
    meaning: "packets to neighbours that no port lists, as long as their MAC is not known; announcements of a held address by other machines",
};
pub(crate) const LOGS: Meter = Meter {
    id: 5,
    rate: 100,
    unit: Unit::Packets,
    meaning: "packets that ACLs report in the log",
};
pub(crate) const CONNECTIONS: Meter = Meter {
    id: 6,
    rate: 100,
    unit: Unit::Packets,
    meaning: "first packets of connections that no entry of the record counts",
};
const STALE_NEIGHBOURS: Meter = Meter {
    id: 7,
    rate: 100,
    unit: Unit::Packets,
    meaning: "copies of packets to neighbours whose MAC has to be confirmed",
};
const NEIGHBOUR_REPLIES: Meter = Meter {
    id: 8,
    rate: 500,
    unit: Unit::Packets,
    meaning: "copies of the ARP and ND replies of neighbours, for the packets that wait",
};
const VIRTUAL_PARENTS: Meter = Meter {
    id: 9,
    rate: 100,
    unit: Unit::Packets,
    meaning: "copies of the ARP and ND messages in which parents announce virtual addresses",
};
const RELAYED_BFD: Meter = Meter {
    id: 10,
    rate: 1000,
    unit: Unit::Packets,
    meaning: "BFD packets to and from IPv6 next hops",
};
/// Passes about 100 packets without data a second. It counts bits, because a stream has packets of
/// up to 64 KB, which the kernel splits after the meter. Their segments would overflow the switch's
/// queue to the controller, and delay the revalidation that ends the reports.
const ONGOING: Meter = Meter {
    id: 11,
    rate: 64,
    unit: Unit::Kilobits,
    meaning: "later packets of connections that the record lacks",
};

/// A pod that asks for both families with three search domains gets eight answers for a name.
pub(crate) const DNS_ANSWERS: PortMeters = PortMeters {
    base: 0x1_0000,
    rate: 500,
    meaning: "DNS answers to one port with [domain names](domain-names.md)",
};
pub(crate) const HELD_PACKETS: PortMeters = PortMeters {
    base: 0x2_0000,
    rate: 200,
    meaning: "denied first packets of one such port",
};
/// A machine that boots sends a few. Nested ports share the meter of their parent.
pub(crate) const REQUESTS: PortMeters = PortMeters {
    base: 0x3_0000,
    rate: 20,
    meaning: "[DHCP](../reference/dhcp.md) requests and router solicitations of one port",
};
/// The same rate as that of the answers.
pub(crate) const DNS_QUERIES: PortMeters = PortMeters {
    base: 0x4_0000,
    rate: DNS_ANSWERS.rate,
    meaning: "DNS queries of one port, on a switch with [records](../reference/switches.md#dns-records) or with [filtered names](../reference/cilium.md#dns-rules)",
};
/// A report has about seven lines.
pub(crate) const PROXY_REPORTS: PortMeters = PortMeters {
    base: 0x5_0000,
    rate: 500,
    meaning: "reports of one replica of the [proxy](http.md)",
};
pub(crate) const PORT_METERS: [PortMeters; 5] = [
    DNS_ANSWERS,
    HELD_PACKETS,
    REQUESTS,
    DNS_QUERIES,
    PROXY_REPORTS,
];

/// Meters of which each port has its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PortMeters {
    /// The number of a port's meter is this plus its OpenFlow port.
    pub(crate) base: u32,
    /// Packets per second. After a pause, as many may pass at once.
    pub(crate) rate: u32,
    /// Description of their packets for the generated page about the pipeline.
    pub(crate) meaning: &'static str,
}

impl PortMeters {
    /// Returns the number of the meter of an OpenFlow port.
    pub(crate) fn of(self, ofport: u16) -> u32 {
        self.base | u32::from(ofport)
    }

    /// Returns the action that sends a packet through the meter of an OpenFlow port to the
    /// controller.
    pub(crate) fn action(self, ofport: u16, userdata: Vec<u8>) -> Action {
        Action::Controller(Controller {
            userdata,
            meter: Some(self.of(ofport)),
            ..Controller::default()
        })
    }

    /// Returns the meters that the one with this number belongs to.
    pub(crate) fn with(id: u32) -> Option<PortMeters> {
        PORT_METERS.into_iter().find(|it| it.base >> 16 == id >> 16)
    }
}

/// Returns the OpenFlow port of a meter that a port has for itself.
#[must_use]
pub const fn ofport_of_meter(id: u32) -> u16 {
    let [_, _, high, low] = id.to_be_bytes();
    u16::from_be_bytes([high, low])
}

/// A meter of a switch. Several kinds may share one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Meter {
    /// Its number, from 1 to 1,000.
    pub(crate) id: u32,
    /// Units per second. After a pause, as many may pass at once.
    pub(crate) rate: u32,
    pub(crate) unit: Unit,
    /// Description of its packets for the generated page about the pipeline.
    pub(crate) meaning: &'static str,
}

/// The unit of a meter's rate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Unit {
    Packets,
    Kilobits,
}

/// The allowance that a session charges for a packet. It drops packets above the allowance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Limit {
    /// One allowance of [`Limit::SHARED_RATE`] for all kinds with this limit.
    Shared,
    /// First an allowance that follows the node's meters for ACLs, then the shared one.
    Logs,
    /// One allowance of [`Limit::PORTS_RATE`] for the requests of all ports.
    Ports,
    /// No allowance. The responder bounds its own work, and must see every reply to its probes.
    Own,
}

impl Limit {
    /// Packets per second of one node. Twice the rate of the meters of [`Limit::Shared`] together.
    pub const SHARED_RATE: usize = 800;
    /// Packets per second of one node. Enough for 100 ports that use their whole meter and its
    /// burst.
    pub const PORTS_RATE: usize = 100 * 2 * REQUESTS.rate as usize;
}

impl Kind {
    /// Returns the kind that userdata names. `None` if this version of weft does not know it.
    #[must_use]
    pub fn of(userdata: &[u8]) -> Option<Kind> {
        let mut all = Kind::ALL.iter().copied();
        all.find(|kind| kind.body(userdata).is_some())
    }

    /// Returns userdata of this kind with these bytes after the opcode.
    #[must_use]
    pub fn userdata(self, body: &[u8]) -> Vec<u8> {
        [&[VERSION, self as u8], body].concat()
    }

    /// Returns the bytes after the opcode. `None` if the userdata is of another kind.
    pub(crate) fn body(self, userdata: &[u8]) -> Option<&[u8]> {
        userdata.strip_prefix(&[VERSION, self as u8])
    }

    /// Returns the action that sends a packet through this kind's meter to the controller.
    pub(crate) fn action(self, userdata: Vec<u8>) -> Action {
        Action::Controller(Controller {
            userdata,
            meter: self.meter(),
            ..Controller::default()
        })
    }

    /// Returns the number of its meter. `None` if it has no fixed one.
    #[must_use]
    pub fn meter(self) -> Option<u32> {
        self.row().0.map(|meter| meter.id)
    }

    /// Returns the most packets that its meter passes in a second: the rate and the burst. 0 if it
    /// has no fixed meter that counts packets.
    #[must_use]
    pub const fn most_per_second(self) -> usize {
        match self.row().0 {
            Some(meter) if matches!(meter.unit, Unit::Packets) => {
                (meter.rate as usize).saturating_mul(2)
            }
            _ => 0,
        }
    }

    /// Returns whether its packets pass the meter with this number, on some port.
    #[must_use]
    pub fn uses_meter(self, id: u32) -> bool {
        match self {
            Kind::DnsAnswer => PortMeters::with(id) == Some(DNS_ANSWERS),
            Kind::Held => PortMeters::with(id) == Some(HELD_PACKETS),
            Kind::Dhcp | Kind::RouterSolicitation => PortMeters::with(id) == Some(REQUESTS),
            Kind::DnsQuery | Kind::FilteredQuery => PortMeters::with(id) == Some(DNS_QUERIES),
            Kind::ProxyReport => PortMeters::with(id) == Some(PROXY_REPORTS),
            _ => self.meter() == Some(id),
        }
    }

    /// Returns the allowance that its packets count against.
    #[must_use]
    pub fn limit(self) -> Limit {
        self.row().1
    }
}

/// Returns the meters of all kinds, sorted by number.
pub(crate) fn meters() -> BTreeSet<Meter> {
    Kind::ALL.iter().filter_map(|kind| kind.row().0).collect()
}

/// First byte of all userdata.
pub(crate) const VERSION: u8 = 1;
