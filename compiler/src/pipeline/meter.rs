//! Meters: the rate at which a node may send each kind of packet to the controller, and the limits
//! of QoS.
//!
//! ```text
//!   a flow's icmp4 { … } ──▶ controller(userdata=…, meter_id=N) ──meter N──▶ the controller's session with the node
//! ```
//!
//! Each node has one meter for each kind of packet, not one for each port. When a router detects an
//! error, the packet has already crossed tunnels and routers, so its ingress port is unknown.
//! Meters per port would also need many more flows, for few packets. The price: while one port
//! sends a flood of expiring packets, its node may not report the errors of other ports. Senders
//! must not rely on such errors anyway. Other kinds of packets, and forwarding, are not affected.
//!
//! The table of [kinds](kind) fixes the rates of the meters up to 1,000. The numbers from 1,001 on
//! are for the meters that ACLs name for their logs: the number is 1,000 plus the rate. So a flow
//! that names a meter is enough to define it. Only ports with domain names, DHCP, router
//! advertisements or DNS records have meters of their own, from 65,537 on.
//!
//! The number of a meter for QoS has no room for its rate and burst. So its unit declares it, as a
//! [directive](crate::output::directive).
//!
//! Must not: depend on a node.

use openflow_rs::{METER_BURST, METER_KBPS, METER_PKTPS, Meter, MeterBand};

pub use crate::legacy::{ALL, MeterSpec, Punt};
use crate::punts::packet::kind::{self, Unit};

/// Returns the number of the meter for reports at this rate, in packets per second. Above
/// [`MAX_RATE`], that rate applies.
#[must_use]
pub fn meter_of_rate(rate: u32) -> u32 {
    BEFORE_RATES.saturating_add(rate.clamp(1, MAX_RATE))
}

/// Returns the rate of a meter for reports of ACLs, in packets per second. `None` for other meters.
#[must_use]
pub fn rate_of_reports(id: u32) -> Option<u32> {
    let is_for_reports =
        id == kind::LOGS.id || (BEFORE_RATES + 1..=BEFORE_RATES + MAX_RATE).contains(&id);
    let meter = meter(id).filter(|_| is_for_reports)?;
    Some(meter.bands.first()?.rate)
}

/// Returns the meter with this number, in the form in which a switch reports it. `None` if there is
/// no such meter.
#[must_use]
pub fn meter(id: u32) -> Option<Meter> {
    let rate = match (id.checked_sub(BEFORE_RATES), kind::PortMeters::with(id)) {
        (Some(rate @ 1..=MAX_RATE), _) => rate,
        (_, Some(of_ports)) => of_ports.rate,
        _ => {
            let fixed = kind::meters().into_iter().find(|meter| meter.id == id)?;
            match fixed.unit {
                Unit::Packets => fixed.rate,
                Unit::Kilobits => return Some(Bandwidth::new(fixed.rate, None).meter(id)),
            }
        }
    };
    Some(Meter {
        id,
        flags: METER_PKTPS | METER_BURST,
        bands: vec![MeterBand {
            rate,
            burst: rate,
            dscp_precedence: None,
        }],
    })
}

/// A limit in bits, as for QoS. Packets above it are dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Bandwidth {
    /// Kilobits per second.
    pub(crate) rate: u32,
    /// Kilobits that may pass at once after a pause.
    pub(crate) burst: u32,
}

impl Bandwidth {
    /// The default burst is that of Open vSwitch: one second of the rate.
    pub(crate) fn new(rate: u32, burst: Option<u32>) -> Bandwidth {
        let burst = burst.unwrap_or(rate);
        Bandwidth { rate, burst }
    }

    /// Returns its meter, in the form in which a switch reports it.
    pub(crate) fn meter(self, id: u32) -> Meter {
        Meter {
            id,
            flags: METER_KBPS | METER_BURST,
            bands: vec![MeterBand {
                rate: self.rate,
                burst: self.burst,
                dscp_precedence: None,
            }],
        }
    }
}

/// Number of meters for QoS. It is also the number before that of the first one.
pub(crate) const BANDWIDTHS: u32 = 1 << 24;
/// Highest rate of a meter that an ACL names, in packets per second.
pub const MAX_RATE: u32 = 1_000;
/// The number before that of the meter with one packet per second.
const BEFORE_RATES: u32 = 1_000;
