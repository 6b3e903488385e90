//! Gives a UDP reply of the node the address to which the client has sent.
//!
//! A server that listens on all addresses leaves the source of its replies to the kernel. For a
//! client behind `weft0`, the kernel chooses the join address, and the client ignores the reply.
//!
//! ```text
//! input    to such a server, at another address    remember it, by client and ports
//! output   from the join address                   replace that, before connection tracking
//! ```

use std::fmt::Write as _;

use ipnet::IpNet;

use super::{INTERFACE, TABLE, sets};

/// Returns the commands that add this to weft's table. Machines in the `pools` are routed to
/// `weft0` too.
pub(super) fn text(join: &[IpNet], pools: &[IpNet]) -> String {
    let mut text = format!(
        "add chain inet {TABLE} requests {{ type filter hook input priority filter; }}
add chain inet {TABLE} replies {{ type route hook output priority raw; }}\n"
    );
    for (ip, join) in sets(join) {
        // Before version 1.0.7, nft aborts on a key of more than 16 bytes. So the key has only the
        // lower half of an IPv6 address.
        let (version, source, destination) = match ip {
            "ip" => ("ipv4", "ip saddr", "ip daddr"),
            _ => ("ipv6", "@nh,128,64", "@nh,256,64"),
        };
        let client = format!("{destination} . udp dport . udp sport");
        let request = format!("{source} . udp sport . udp dport : {ip} daddr");
        // Entries last as long as connection tracking keeps an exchange of datagrams.
        let _ = writeln!(
            text,
            "add map inet {TABLE} asked_{ip} {{ typeof {request}; flags dynamic,timeout; timeout 2m; size 65535; }}
add rule inet {TABLE} replies {ip} saddr {join} meta l4proto udp {ip} saddr set {client} map @asked_{ip} update @asked_{ip} {{ {client} : {ip} saddr }}"
        );
        let pools = sets(pools).filter(|it| it.0 == ip);
        let clients = pools.map(|(_, set)| format!("{ip} saddr {set}"));
        for clients in clients.chain([format!("iifname \"{INTERFACE}\"")]) {
            let rule = format!(
                "add rule inet {TABLE} requests meta nfproto {version} meta l4proto udp {clients}"
            );
            let entry = format!("@asked_{ip} {{ {request} }}");
            // `update` keeps the address of an entry, so a new exchange removes that first.
            let _ = writeln!(
                text,
                "{rule} ct status & confirmed == 0 delete {entry}
{rule} {ip} daddr != {join} fib daddr type local socket wildcard 1 update {entry}"
            );
        }
    }
    text
}
