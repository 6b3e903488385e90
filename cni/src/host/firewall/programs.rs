//! Connections of a node to its own programs on ports in the range of node ports, such as the
//! kubelet's probes of a pod on the host's network.
//!
//! The kernel finds the receiving socket only for a packet that arrives, and then it is too late to
//! translate a packet of the node itself. So a copy of a connection's first packet goes ahead over
//! `lo`:
//!
//! ```text
//! output       to a local address and a node port ── copy ─▶ prerouting   has a socket: add address and port to a set. Else remove them. Drop
//!              address and port are in the set: not translated
//! ```
//!
//! The kernel usually handles the copy before the packet continues. If it does not, the next
//! connection finds the port in the set.
//!
//! Must not: deliver a copy, or change the mark of a packet that has one.

use std::ops::RangeInclusive;

use super::{TABLE, TRANSLATION};

/// Returns the commands that add this to weft's table. `dup` needs a table for each family. That
/// table also drops its copies, because an earlier version of the set-up replaces only `inet weft`.
pub(super) fn text(node_ports: &RangeInclusive<u16>) -> String {
    let ports = format!("{}-{}", node_ports.start(), node_ports.end());
    let priority = TRANSLATION - 1;
    let of_family = |(family, address, loopback, own)| {
        let key = format!("{family} daddr . meta l4proto . th dport");
        let set = format!("programs_{family}");
        let copy = format!("add rule inet {TABLE} copies iifname \"lo\" meta mark {COPY:#x}");
        format!(
            r#"add set inet {TABLE} {set} {{ type {address} . inet_proto . inet_service; flags dynamic,timeout; timeout 10m; size 65535; }}
{copy} socket wildcard {{ 0, 1 }} update @{set} {{ {key} }} drop
{copy} delete @{set} {{ {key} }}
insert rule inet {TABLE} own_node_ports {key} @{set} return
table {family} {TABLE} {{
    chain programs {{
        type nat hook output priority {priority}; policy accept;
        meta mark 0 {family} daddr != {loopback} fib daddr type local meta l4proto {{ tcp, udp }} th dport {ports} meta mark set {COPY:#x} dup to {own} device "lo" meta mark set 0
    }}
    chain copies {{
        type filter hook prerouting priority raw + 1; policy accept;
        iifname "lo" meta mark {COPY:#x} drop
    }}
}}
"#
        )
    };
    let families = [
        ("ip", "ipv4_addr", "127.0.0.0/8", "127.0.0.1"),
        ("ip6", "ipv6_addr", "::1", "::1"),
    ];
    families.map(of_family).concat()
}

/// Mark of the copies. The whole value is compared, because other programs may set single bits.
const COPY: u32 = 0x7765_2670;
