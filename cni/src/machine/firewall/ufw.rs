//! The rules that ufw needs: weft's ports, and forwarding from and to `weft0`.
//!
//! Must not: enable ufw, or change a default policy.

use std::{fs, net::IpAddr};

use super::{Call, Change, Failure, Plan, Tunnels, missing_ports, names_network_of};
use crate::host::INTERFACE;

/// Returns what is missing. Nothing, if ufw is not enabled.
pub(super) async fn plan(own: IpAddr, tunnel: Tunnels) -> Result<Plan, Failure> {
    let settings = fs::read_to_string("/etc/ufw/ufw.conf").unwrap_or_default();
    if !settings.lines().any(|line| line.trim() == "ENABLED=yes") {
        return Ok(Plan::default());
    }
    let rules = Call::Ufw("show added".to_owned()).run().await?;
    Ok(Plan {
        changes: changes(&rules, own, tunnel),
        problem: None,
    })
}

fn changes(rules: &str, own: IpAddr, tunnel: Tunnels) -> Vec<Change> {
    let change = |kind: &str, rule: String| Change {
        apply: Call::Ufw(format!("{kind}allow {rule} comment weft")),
        revert: Call::Ufw(format!("{kind}delete allow {rule}")),
    };
    let is_trusted = rules.lines().any(|rule| {
        rule.starts_with("ufw allow from ") && !rule.contains(" to ") && names_network_of(rule, own)
    });
    let esp = tunnel
        .lack_esp(rules)
        .then(|| "proto esp to any".to_owned());
    let ports = missing_ports(rules, tunnel).into_iter().chain(esp);
    let ports = ports.filter(|_| !is_trusted);
    let routes = ["in", "out"].map(|way| format!("{way} on {INTERFACE}"));
    let is_missing = |rule: &String| {
        let mut routes = rules.lines().filter(|line| line.starts_with("ufw route "));
        !routes.any(|line| line.contains(rule))
    };
    let routes = routes.into_iter().filter(is_missing);
    let routes = routes.map(|rule| change("route ", rule));
    ports.map(|port| change("", port)).chain(routes).collect()
}

#[cfg(test)]
mod tests {
    use super::super::{Encapsulation, PLAIN};
    use super::*;

    #[test]
    fn rules_of_the_administrator_are_not_widened() {
        let rules = "Added user rules (see 'ufw status' for running firewall):
ufw allow from 192.0.2.0/24 to any port 6640,6653 proto tcp
ufw allow 16081/udp
ufw allow 10256/tcp comment 'weft'
ufw route allow in on weft0 comment 'weft'";
        let own = IpAddr::from([192, 0, 2, 1]);
        let commands = changes(rules, own, PLAIN).into_iter();
        let commands = Vec::from_iter(commands.map(|it| format!("{} / {}", it.apply, it.revert)));
        let expected = [
            "ufw allow 6081/udp comment weft / ufw delete allow 6081/udp",
            "ufw route allow out on weft0 comment weft / ufw route delete allow out on weft0",
        ];
        assert_eq!(commands, expected);
        assert_eq!(changes("ufw allow from 192.0.2.0/24", own, PLAIN).len(), 2);
        assert_eq!(changes("ufw allow from 192.0.3.0/24", own, PLAIN).len(), 6);
        let vxlan = Tunnels::new(Encapsulation::Vxlan, false);
        assert_eq!(changes("ufw allow 4789/udp", own, vxlan).len(), 5);
        let encrypted = Tunnels::new(Encapsulation::Geneve, true);
        assert_eq!(changes("", own, encrypted).len(), 8);
        assert_eq!(
            changes("ufw allow from any proto esp", own, encrypted).len(),
            7
        );
        assert_eq!(changes("ufw allow 6000:7000/tcp", own, PLAIN).len(), 3);
    }
}
