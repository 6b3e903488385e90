//! Meters: the rate at which a node may send each kind of packet to the controller.
//!
//! ```text
//!   a flow's icmp4 { … } ──▶ controller(userdata=…, meter_id=N) ──meter N──▶ the controller's session with the node
//! ```
//!
//! Each node has one meter for each kind of packet, not one for each port. When a router detects an error, the packet has already crossed tunnels and
//! routers, so its ingress port is unknown. Meters per port would also need many more flows, for few packets. The price: while one port sends a flood of
//! expiring packets, its node may not report the errors of other ports. Senders must not rely on such errors anyway. Other kinds of packets, and
//! forwarding, are not affected.
//!
//! The table below fixes the rate of each meter number. The numbers from 1,001 on are for the meters that ACLs name: the rest is the rate. So a flow that
//! names a meter is enough to define it.
//!
//! Must not: depend on a node.

use openflow_rs::{METER_BURST, METER_PKTPS, Meter, MeterBand};

/// Reason for sending a packet to the controller.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Punt {
    /// The packet causes an ICMP error: its TTL has expired, it has no route, or it is too long.
    IcmpError,
    /// The packet is refused with a TCP reset or an ICMP error.
    Reject,
    /// The packet is an endpoint's answer to a health check, or a host's answer to a probe.
    Monitor,
    /// The packet's next hop is a neighbour that no port lists, and the neighbour's MAC is not known yet.
    Neighbour,
    /// An ACL reports the packet.
    Log,
}

/// One meter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MeterSpec {
    /// The packets that it limits.
    pub punt: Punt,
    /// Meter number. It must be small, because a datapath has few meters (Open vSwitch's userspace datapath: 65,536).
    pub id: u32,
    /// Packets per second.
    pub rate: u32,
    /// Packets that may exceed the rate at once, after a pause.
    pub burst: u32,
    /// Description of these packets for `docs/design/pipeline.md`.
    pub meaning: &'static str,
}

/// All meters.
///
/// The rate of ICMP errors is a tenth of a Linux host's own limit (`icmp_msgs_per_sec`, 1,000), because one controller answers for all nodes. That is
/// enough for several users of `traceroute`, which sends sixteen packets at once. Refusals have twice that rate, because a client waits for them. A client
/// without an answer tries again.
pub const ALL: &[MeterSpec] = &[
    MeterSpec {
        punt: Punt::IcmpError,
        id: 1,
        rate: 100,
        burst: 100,
        meaning: "packets that cause an ICMP error: TTL expired, no route, too long",
    },
    MeterSpec {
        punt: Punt::Reject,
        id: 2,
        rate: 200,
        burst: 200,
        meaning: "packets that are refused with a TCP reset or an ICMP error",
    },
    MeterSpec {
        punt: Punt::Monitor,
        id: 3,
        rate: 1000,
        burst: 1000,
        meaning: "answers to health checks of endpoints, and to probes of the host",
    },
    MeterSpec {
        punt: Punt::Neighbour,
        id: 4,
        rate: 100,
        burst: 100,
        meaning: "packets to neighbours that no port lists, as long as their MAC is not known",
    },
    MeterSpec {
        punt: Punt::Log,
        id: 5,
        rate: 100,
        burst: 100,
        meaning: "packets that ACLs report in the log",
    },
];

impl Punt {
    /// Returns the number of the meter for these packets.
    #[must_use]
    pub const fn meter(self) -> u32 {
        match self {
            Punt::IcmpError => 1,
            Punt::Reject => 2,
            Punt::Monitor => 3,
            Punt::Neighbour => 4,
            Punt::Log => 5,
        }
    }
}

/// Returns the number of the meter for reports at this rate, in packets per second. Above [`MAX_RATE`], that rate applies.
#[must_use]
pub fn meter_of_rate(rate: u32) -> u32 {
    BEFORE_RATES.saturating_add(rate.clamp(1, MAX_RATE))
}

/// Returns the rate of a meter for reports of ACLs, in packets per second. `None` for other meters.
#[must_use]
pub fn rate_of_reports(id: u32) -> Option<u32> {
    let is_for_reports = id == Punt::Log.meter() || id > BEFORE_RATES;
    let meter = meter(id).filter(|_| is_for_reports)?;
    Some(meter.bands.first()?.rate)
}

/// Returns the meter with this number, in the form in which a switch reports it. `None` if there is no such meter.
#[must_use]
pub fn meter(id: u32) -> Option<Meter> {
    let spec = ALL.iter().find(|spec| spec.id == id);
    let of_rate = || {
        let rate = id.checked_sub(BEFORE_RATES)?;
        (1..=MAX_RATE).contains(&rate).then_some((rate, rate))
    };
    let (rate, burst) = spec.map(|spec| (spec.rate, spec.burst)).or_else(of_rate)?;
    Some(Meter {
        id,
        flags: METER_PKTPS | METER_BURST,
        bands: vec![MeterBand {
            rate,
            burst,
            dscp_precedence: None,
        }],
    })
}

/// Highest rate of a meter that an ACL names, in packets per second.
pub const MAX_RATE: u32 = 1_000;
/// The number before that of the meter with one packet per second.
const BEFORE_RATES: u32 = 1_000;
