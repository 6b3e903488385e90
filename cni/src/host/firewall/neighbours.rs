//! Rules for pools that are a part of the node's subnet, where other machines may have addresses.
//!
//! Packets for such a pool go to the switch first. It returns those for which it has no Service,
//! and [`Bypass`] routes them to the subnet.
//!
//! Another node may know a Service that this switch does not have yet. It would take a pod's packet
//! for that of a client outside, and other policies would apply. So returned packets leave with a
//! fixed TTL, which nodes drop.

use super::{INTERFACE, TABLE};
use crate::link::Bypass;

/// Returns the commands that add this to weft's table. The mark `diverted` routes to `weft0`.
pub(super) fn text(all: &[Bypass], diverted: u32) -> String {
    let of_pool = |Bypass { pool, own, .. }: &Bypass| {
        let (ip, ttl) = match pool.addr().is_ipv4() {
            true => ("ip", "ip ttl"),
            false => ("ip6", "ip6 hoplimit"),
        };
        let (rule, subnet) = (format!("add rule inet {TABLE}"), own.trunc());
        let returned =
            format!("returns iifname \"{INTERFACE}\" {ip} daddr {pool} ct direction original");
        // A pool can have several bypasses. Without `accept`, the next would drop the packet.
        // The last rule is for programs that bind their socket to the node's address.
        format!(
            "{rule} {returned} {ttl} <= {RETURNED} drop
{rule} {returned} {ttl} set {RETURNED} accept
{rule} clients {ip} saddr {subnet} {ip} daddr {pool} {ttl} {RETURNED} drop
{rule} answers {ip} saddr {subnet} {ip} daddr {pool} ct direction original fib daddr type != local meta mark set {diverted:#x}
"
        )
    };
    all.iter().map(of_pool).collect()
}

/// Systems start with a TTL of 64, 128 or 255, and a neighbour's packet passes no router.
const RETURNED: u8 = 37;
