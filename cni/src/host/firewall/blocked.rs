//! Refuses the connections of pods to destinations that only nodes may reach (`blockedForPods`).
//!
//! Packets of pods reach the host through `weft0`. Replies and DNS are exempt.

use weft_schema::internal::settings::Blocked;

use super::{INTERFACE, TABLE};

/// Returns the commands that add this to weft's table.
pub(super) fn text(all: &[Blocked]) -> String {
    let mut text = String::new();
    for hook in ["input", "forward"].iter().filter(|_| !all.is_empty()) {
        let chain = format!("inet {TABLE} blocked_{hook}");
        let rule = |rest: &str| format!("add rule {chain} {rest}\n");
        text += &format!("add chain {chain} {{ type filter hook {hook} priority filter; }}\n");
        text += &rule(&format!("iifname != \"{INTERFACE}\" return"));
        text += &rule("ct direction reply return");
        let dns = Blocked::EXCEPT;
        text += &rule(&format!(
            "meta l4proto {{ tcp, udp }} th dport {dns} return"
        ));
        for blocked in all {
            text += &rule(&match blocked {
                Blocked::Port(port) => format!("tcp dport {port} reject with tcp reset"),
                Blocked::Address(at) if at.is_ipv4() => format!("ip daddr {at} reject"),
                Blocked::Address(at) => format!("ip6 daddr {at} reject"),
            });
        }
    }
    text
}
