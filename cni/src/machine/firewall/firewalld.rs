//! The settings that firewalld needs: weft's ports and `weft0`, in the zone of the uplink.
//!
//! firewalld forwards packets between two interfaces only within a zone, unless a policy allows
//! more. So the zone `trusted` would not let outside clients reach `weft0`.
//!
//! firewalld has a running and a permanent configuration. Both are changed, so no reload is needed,
//! and a later one loses nothing.
//!
//! Must not: move an interface that has a zone, or allow forwarding between other interfaces.

use std::{net::IpAddr, path::Path};

use super::{Call, Change, Failure, Plan, Tunnels, missing_ports, names_network_of};
use crate::host::INTERFACE;

/// Returns what is missing. Nothing, if firewalld does not run.
pub(super) async fn plan(uplink: &str, own: IpAddr, tunnel: Tunnels) -> Result<Plan, Failure> {
    let ask = async |arguments: &str| Call::Firewalld(arguments.to_owned()).run().await;
    // The daemon creates this directory. The command would take seconds to find none.
    if !Path::new("/run/firewalld").exists() {
        return Ok(Plan::default());
    }
    let running = match ask("--list-all-zones").await {
        Err(failure) if failure.status == Some(NOT_RUNNING) => return Ok(Plan::default()),
        running => running?,
    };
    let running = zones(&running);
    let name = match zone_of(&running, uplink) {
        Some(zone) => zone.name.clone(),
        None => ask("--get-default-zone").await?.trim().to_owned(),
    };
    let permanent = zones(&ask("--permanent --list-all-zones").await?);
    let policies = match zone_of(&running, INTERFACE) {
        // Versions before 0.9 have no policies.
        Some(zone) if zone.name != name => ask("--get-active-policies").await.unwrap_or_default(),
        _ => String::new(),
    };
    let both = [("", &running), ("--permanent ", &permanent)];
    let changes = both.map(|(option, zones)| changes(option, zones, &name, own, tunnel));
    Ok(Plan {
        changes: changes.into_iter().flatten().collect(),
        problem: problem(&running, &name, &policies),
    })
}

/// A zone in the output of `--list-all-zones`.
struct Zone {
    name: String,
    /// The indented lines after its name.
    settings: String,
}

impl Zone {
    /// Returns whether a setting has this word among its values.
    fn has(&self, key: &str, word: &str) -> bool {
        has(&self.settings, key, word)
    }

    /// Returns whether the zone accepts everything from a network with this address.
    fn trusts_network_of(&self, own: IpAddr) -> bool {
        let lines = self.settings.lines().map(str::trim);
        let mut about_own = lines.filter(|line| names_network_of(line, own));
        about_own.any(|line| match line.starts_with("sources:") {
            true => self.has("target", "ACCEPT"),
            false => {
                line.ends_with(" accept") && !line.contains("port") && !line.contains("service")
            }
        })
    }
}

fn has(settings: &str, key: &str, word: &str) -> bool {
    let mut pairs = settings.lines().filter_map(|it| it.trim().split_once(':'));
    pairs.any(|(name, values)| name == key && values.split(' ').any(|value| value == word))
}

fn zones(listing: &str) -> Vec<Zone> {
    let mut zones: Vec<Zone> = Vec::new();
    for line in listing.lines().filter(|line| !line.is_empty()) {
        match zones.last_mut() {
            Some(zone) if line.starts_with([' ', '\t']) => zone.settings.extend([line, "\n"]),
            _ => zones.push(Zone {
                name: line.split(' ').next().unwrap_or_default().to_owned(),
                settings: String::new(),
            }),
        }
    }
    zones
}

fn zone_of<'a>(zones: &'a [Zone], interface: &str) -> Option<&'a Zone> {
    zones.iter().find(|zone| zone.has("interfaces", interface))
}

/// Returns the changes of the configuration that `option` selects. `name` is the uplink's zone.
fn changes(option: &str, zones: &[Zone], name: &str, own: IpAddr, tunnel: Tunnels) -> Vec<Change> {
    // A rule for the nodes' addresses may be in a zone of its own.
    let is_in_use = |zone: &&Zone| zone.name == name || !zone.settings.contains("sources: \n");
    let rules = zones.iter().filter(is_in_use).map(|zone| &*zone.settings);
    let rules = String::from_iter(rules);
    let ports = missing_ports(&rules, tunnel).into_iter();
    let ports = ports.map(|port| format!("port={port}"));
    let esp = tunnel.lack_esp(&rules).then(|| "protocol=esp".to_owned());
    let is_trusted = (zones.iter().filter(is_in_use)).any(|zone| zone.trusts_network_of(own));
    let ports = ports.chain(esp).filter(|_| !is_trusted).collect();
    let interface = zone_of(zones, INTERFACE).is_none();
    let interface = Vec::from_iter(interface.then(|| format!("interface={INTERFACE}")));
    let change = |items: Vec<String>| {
        let call = |verb| {
            let items: String = items.iter().map(|it| format!(" --{verb}-{it}")).collect();
            Call::Firewalld(format!("{option}--zone={name}{items}"))
        };
        (!items.is_empty()).then(|| Change {
            apply: call("add"),
            revert: call("remove"),
        })
    };
    [ports, interface].into_iter().filter_map(change).collect()
}

/// Returns why outside clients will not reach `weft0` even after the changes.
fn problem(zones: &[Zone], name: &str, policies: &str) -> Option<String> {
    let uplink = zones.iter().find(|zone| zone.name == name)?;
    let option = match zone_of(zones, INTERFACE).filter(|own| own.name != name) {
        _ if uplink.has("target", "ACCEPT") => return None,
        Some(own) if has(policies, "egress-zones", &own.name) => return None,
        Some(_) => format!("--change-interface={INTERFACE}"),
        None if uplink.has("forward", "no") => "--add-forward".to_owned(),
        None => return None,
    };
    Some(format!(
        "firewalld refuses outside clients of load balancers; run on the node: firewall-cmd --permanent --zone={name} {option} && firewall-cmd --reload"
    ))
}

/// Exit status of `firewall-cmd` without its daemon.
const NOT_RUNNING: i32 = 252;

#[cfg(test)]
mod tests {
    use super::super::{Encapsulation, PLAIN};
    use super::*;

    /// Returns two zones as firewalld lists them, after some replacements.
    fn listing(replacements: &[(&str, &str)]) -> Vec<Zone> {
        let text = "public (default, active)\n  target: default\n  interfaces: eth0\n  sources: \n  ports: 10250/tcp\n  forward: yes\n  rich rules: \n\ntrusted\n  target: ACCEPT\n  interfaces: \n  sources: \n  ports: \n  forward: yes\n  rich rules: \n";
        let replace = |text: String, (old, new): &(&str, &str)| text.replacen(old, new, 1);
        zones(&replacements.iter().fold(text.to_owned(), replace))
    }

    fn commands(zones: &[Zone]) -> Vec<String> {
        let changes = changes(
            "--permanent ",
            zones,
            "public",
            [192, 0, 2, 1].into(),
            PLAIN,
        )
        .into_iter();
        changes.map(|change| change.apply.to_string()).collect()
    }

    #[test]
    fn the_zone_of_the_uplink_gets_what_it_lacks() {
        let rule = "rich rules: \n\trule family=\"ipv4\" source address=\"192.0.2.0/24\" port port=\"6081\" protocol=\"udp\" accept";
        let zones = listing(&[("rich rules: ", rule)]);
        let expected = [
            "firewall-cmd --permanent --zone=public --add-port=6640/tcp --add-port=6653/tcp --add-port=10256/tcp",
            "firewall-cmd --permanent --zone=public --add-interface=weft0",
        ];
        assert_eq!(commands(&zones), expected);
        assert_eq!(problem(&zones, "public", ""), None);
        let ports = ("10250/tcp", "6640/tcp 6653/tcp 6081/udp 10256/tcp");
        assert_eq!(
            commands(&listing(&[ports, ("eth0", "eth0 weft0")])),
            [""; 0]
        );
    }

    #[test]
    fn encryption_needs_ike_and_esp() {
        let commands = |ports| {
            let zones = listing(&[("10250/tcp", ports), ("eth0", "eth0 weft0")]);
            let tunnels = Tunnels::new(Encapsulation::Geneve, true);
            let changes = changes("", &zones, "public", [192, 0, 2, 1].into(), tunnels);
            Vec::from_iter(changes.iter().map(|it| it.apply.to_string()))
        };
        let expected = ["firewall-cmd --zone=public --add-port=500/udp --add-protocol=esp"];
        assert_eq!(commands("6000-11000/tcp"), expected);
        assert_eq!(commands("500-11000/udp\n  protocols: esp"), [""; 0]);
    }

    #[test]
    fn no_port_is_opened_if_the_network_of_the_nodes_is_trusted() {
        let zones = listing(&[("sources: \n  ports: \n", "sources: 192.0.2.0/24\n")]);
        let expected = ["firewall-cmd --permanent --zone=public --add-interface=weft0"];
        assert_eq!(commands(&zones), expected);
    }

    #[test]
    fn a_change_that_affects_more_than_weft_is_named_and_not_made() {
        let trusted = listing(&[("interfaces: \n", "interfaces: weft0\n")]);
        assert_eq!(commands(&trusted).len(), 1);
        let found = problem(&trusted, "public", "").unwrap();
        assert!(found.contains("--zone=public --change-interface=weft0"));
        let policy = "to-pods\n  ingress-zones: public\n  egress-zones: trusted\n";
        assert_eq!(problem(&trusted, "public", policy), None);
        let closed = listing(&[("forward: yes", "forward: no")]);
        let found = problem(&closed, "public", "").unwrap();
        assert!(found.contains("--zone=public --add-forward"), "{found}");
    }
}
