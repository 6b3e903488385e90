//! Rules for packets that another load balancer sends to this node without changing their
//! destination, as Azure's does.
//!
//! The host knows no Service. It recognises such a *stray* packet by its route, which leads back
//! out of the interface that it came from. The switch gets the packet first, and returns it if no
//! Service has its address and port. A fixed TTL asks for that. It is never raised, so a loop ends.
//!
//! Must not: affect packets of the node itself, or those that it forwards between two interfaces.

use weft_schema::internal::OFFERED_TTL;

use super::{TABLE, TRANSLATION};

/// Returns the commands that give stray packets from these interfaces a mark, which routes them to
/// `weft0`, the host's interface to the switch.
pub(super) fn text(uplinks: &[&str], mark: u32) -> String {
    // The chain `segments` of `host/firewall.rs` runs at postrouting. A tunnel packet is routed by
    // the mark of the packet inside it, so the mark ends at `weft0`.
    let mut text = format!(
        "add chain inet {TABLE} strays {{ type filter hook prerouting priority {PRIORITY}; }}
add rule inet {TABLE} strays ct status dnat return
add rule inet {TABLE} segments meta mark {mark:#x} ip ttl > {OFFERED_TTL} ip ttl set {OFFERED_TTL}
add rule inet {TABLE} segments meta mark {mark:#x} ip6 hoplimit > {OFFERED_TTL} ip6 hoplimit set {OFFERED_TTL}
add rule inet {TABLE} segments meta mark {mark:#x} meta mark set 0\n"
    );
    for uplink in uplinks {
        for packets in ["meta l4proto { tcp, udp, sctp }", "ct state related"] {
            text += &format!(
                "add rule inet {TABLE} strays iifname \"{uplink}\" meta mark 0 ct direction original {packets} fib daddr type unicast fib daddr oifname \"{uplink}\" meta mark set {mark:#x}\n"
            );
        }
    }
    text
}

/// After all translations of the destination.
const PRIORITY: i32 = TRANSLATION + 1;
