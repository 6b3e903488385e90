//! Gives a UDP reply of the node the address to which the client has sent.
//!
//! A server that listens on all addresses leaves the source of its replies to the kernel. For a
//! client behind `weft0`, the kernel chooses the join address, and the client ignores the reply. If
//! a Service has kept the client's address, the kernel chooses that of the interface to the client.
//!
//! ```text
//! input    to such a server, at another address    remember it, by client and ports
//! output   to that client                          replace the source, before connection tracking
//! ```
//!
//! `weft0` is the host's interface to the pods, and the *join address* is its address. *Pools* are
//! the networks of load balancer addresses.

use std::fmt::Write as _;

use ipnet::IpNet;

use super::{INTERFACE, TABLE, set_of, sets};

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
        let (map, rule) = (format!("@asked_{ip}"), format!("add rule inet {TABLE}"));
        let udp = format!("meta nfproto {version} meta l4proto udp");
        let replace =
            format!("{ip} saddr set {client} map {map} update {map} {{ {client} : {ip} saddr }}");
        // Entries last as long as connection tracking keeps an exchange of datagrams. `update`
        // keeps the address of an entry, so a new exchange removes that first.
        let _ = writeln!(
            text,
            "add map inet {TABLE} asked_{ip} {{ typeof {request}; flags dynamic,timeout; timeout 2m; size 65535; }}
{rule} replies {udp} {ip} saddr {join} {replace}
{rule} replies {udp} oifname != \"{INTERFACE}\" {replace}
{rule} requests {udp} ct status & confirmed == 0 delete {map} {{ {request} }}"
        );
        let of_pools = set_of(ip, pools).map(|set| format!("{ip} saddr {set}"));
        let of_interface = format!("iifname \"{INTERFACE}\"");
        for clients in of_pools.into_iter().chain([of_interface]) {
            let _ = writeln!(
                text,
                "{rule} requests {udp} {clients} {ip} daddr != {join} fib daddr type local socket wildcard 1 update {map} {{ {request} }}"
            );
        }
    }
    text
}
