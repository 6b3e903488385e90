//! Finds a kernel datapath that loses every packet on its way to `ovs-vswitchd`.
//!
//! Open vSwitch 3.1.0 counts no processors in the first ten seconds after a boot. A datapath that
//! it opens then has no handler until the next restart. The switch accepts flows and looks healthy,
//! but forwards nothing.
//!
//! Must not: fail because the counters cannot be read, or load the kernel module.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use crate::link::open_links;
use crate::{Error, genetlink};

/// Sends a packet to a gateway behind `weft0`, and fails if the datapath has lost all packets so
/// far.
pub(super) async fn check(gateways: &[IpAddr]) -> Result<(), Error> {
    if open_links()?.find(DATAPATH).await?.is_none() {
        return Ok(());
    }
    for gateway in gateways {
        let any: IpAddr = match gateway {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        // If this fails, the packets of other programs count.
        let _ = UdpSocket::bind((any, 0)).and_then(|it| it.send_to(&[], (*gateway, DISCARD)));
    }
    match read_counters().as_deref().and_then(all_lost) {
        Some(lost) => Err(Error::NoUpcalls { lost }),
        None => Ok(()),
    }
}

/// Returns the datapath's `struct ovs_dp_stats` (`linux/openvswitch.h`).
fn read_counters() -> Option<Vec<u8>> {
    const OVS_DP_CMD_GET: u8 = 3;
    const OVS_DP_ATTR_NAME: u16 = 1;
    const OVS_DP_ATTR_STATS: u16 = 3;
    /// Length of `struct ovs_header`, which precedes the attributes.
    const HEADER: usize = 4;
    let mut request = vec![0; HEADER];
    genetlink::string(&mut request, OVS_DP_ATTR_NAME, DATAPATH);
    let family = genetlink::family("ovs_datapath").ok()?;
    let answer = genetlink::request(family, OVS_DP_CMD_GET, &request).ok()?;
    let mut attributes = genetlink::parse(answer.get(HEADER..)?).into_iter();
    let (_, counters) = attributes.find(|(kind, _)| *kind == OVS_DP_ATTR_STATS)?;
    Some(counters.to_vec())
}

/// Returns the number of lost packets, if the datapath has had no others.
fn all_lost(counters: &[u8]) -> Option<u64> {
    let ([hit, missed, lost, ..], _) = counters.as_chunks() else {
        return None;
    };
    let [hit, missed, lost] = [*hit, *missed, *lost].map(u64::from_ne_bytes);
    (hit == 0 && lost > 0 && lost >= missed).then_some(lost)
}

/// Name of the kernel datapath, and of its interface.
const DATAPATH: &str = "ovs-system";
/// Port of the discard protocol (RFC 863).
const DISCARD: u16 = 9;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_datapath_that_has_lost_every_packet_is_reported() {
        for (counters, expected) in [
            ([0u64, 7, 7, 0], Some(7)),
            ([0, 0, 0, 0], None),
            ([0, 8, 7, 0], None),
            ([1, 7, 7, 1], None),
        ] {
            let bytes = counters.map(u64::to_ne_bytes).concat();
            assert_eq!(all_lost(&bytes), expected, "{counters:?}");
            assert_eq!(all_lost(&bytes[..23]), None);
        }
    }
}
