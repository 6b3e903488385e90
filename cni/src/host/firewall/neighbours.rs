//! Rules for the pools of load balancers, in which other machines may have addresses.
//!
//! Packets for a pool take a [`Detour`] through the switch. It returns those for which it has no
//! Service, and the node's own routes apply to them.
//!
//! Another node may know a Service that this switch does not have yet. It would take a pod's packet
//! for that of a client outside, and other policies would apply. So returned packets leave with a
//! TTL that no other sender uses, and no node passes them to its switch. That also prevents loops.
//!
//! The rules extend chains of `host/firewall.rs`: `returns` sees forwarded packets, and `answers`
//! sees the node's own. `weft0` is the host's interface to the switch.

use std::ops::RangeInclusive;

use ipnet::IpNet;

use super::{INTERFACE, TABLE, set_of, sets};
use crate::link::Detour;

/// Returns the commands that add this to weft's table. The mark `diverted` routes to `weft0`.
pub(super) fn text(detour: &Detour, diverted: u32) -> String {
    let own = Vec::from_iter(detour.own.iter().copied().map(IpNet::from));
    let (rule, (least, first)) = (format!("add rule inet {TABLE}"), RETURNED.into_inner());
    let mut text = String::new();
    for (ip, pools) in sets(&detour.networks) {
        let ttl = if ip == "ip" { "ip ttl" } else { "ip6 hoplimit" };
        let except = set_of(ip, &detour.except);
        let except = except.map_or_else(String::new, |set| format!(" {ip} daddr != {set}"));
        let to_pool = format!("{ip} daddr {pools}{except} ct direction original");
        text += &format!(
            "{rule} returns iifname \"{INTERFACE}\" {to_pool} {ttl} set {first}
{rule} returns oifname \"{INTERFACE}\" {ttl} {least}-{first} {to_pool} drop\n"
        );
        // Programs that bind their socket to the node's address need the Services too.
        if let Some(own) = set_of(ip, &own) {
            text += &format!(
                "{rule} answers {to_pool} {ip} saddr {own} fib daddr type != local meta mark set {diverted:#x}\n"
            );
        }
    }
    text
}

/// The TTL of a returned packet, within 20 hops. Systems start with 64, 128 or 255.
const RETURNED: RangeInclusive<u8> = 170..=190;
