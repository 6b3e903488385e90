//! Health checks: the endpoints of load balancers that are checked, and those that were found
//! offline.
//!
//! ```text
//! Load_Balancer               vips             = 10.0.0.10:80 → 10.0.0.4:8080,10.0.1.4:8080
//!                             ip_port_mappings = 10.0.0.4 → sw0-p1:10.0.0.2       its port, and the source of the probes
//! Load_Balancer_Health_Check  vip              = 10.0.0.10:80                     or 10.0.0.10, for all its ports
//!                             options          = interval, timeout, success_count, failure_count
//!                             external_ids     : weft-offline = 10.0.0.4:8080     written by the controller
//! ```
//!
//! ovn-nb(5) describes all of this but the last line. OVN stores the results in its southbound
//! database. weft stores them in the row of the health check, so that they survive a restart, and
//! the compiler and users can read them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::nb::{LoadBalancer, LoadBalancerHealthCheck};

/// Key in `Load_Balancer_Health_Check.external_ids`: the endpoints that were found offline,
/// separated by spaces.
pub const OFFLINE: &str = "weft-offline";

/// Protocol of the probes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Protocol {
    /// The endpoint is online if it accepts a connection.
    Tcp,
    /// The endpoint is online if it does not refuse a datagram.
    Udp,
}

impl Protocol {
    /// Returns the name in the column `protocol`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
}

/// An endpoint that can be checked.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Endpoint {
    /// Name of its logical switch port.
    pub port: String,
    /// Protocol on which it listens.
    pub protocol: Protocol,
    /// Address and port on which it listens.
    pub address: SocketAddr,
}

/// Timing of a health check, and the number of results that change the state of an endpoint.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Pace {
    /// Time between two probes, at least 1 s.
    pub interval: Duration,
    /// Time to wait for an answer, at least 1 s and at most the interval.
    pub timeout: Duration,
    /// Number of successful probes in a row after which the endpoint is online, at least 1.
    pub success_count: u16,
    /// Number of failed probes in a row after which the endpoint is offline, at least 1.
    pub failure_count: u16,
}

/// An endpoint that is checked, and the source address of its probes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CheckedEndpoint {
    /// The endpoint.
    pub endpoint: Endpoint,
    /// Source address of the probes. It has the same family as the endpoint.
    pub source: IpAddr,
}

/// Returns whether a health check applies to a virtual address from `vips`. Its `vip` is the same
/// text, or the address without the port.
#[must_use]
pub fn is_about(check: &LoadBalancerHealthCheck, vip: &str) -> bool {
    let address = |text: &str| -> Option<IpAddr> {
        let bare = text.trim_matches(['[', ']']);
        bare.parse().ok()
    };
    check.vip == vip
        || address(&check.vip).is_some_and(|wanted| {
            let vip = vip.parse::<SocketAddr>();
            vip.is_ok_and(|vip| vip.ip() == wanted)
        })
}

/// Returns the endpoints that a health check of a load balancer covers, and descriptions of the
/// problems in both rows.
#[must_use]
pub fn checked_endpoints(
    balancer: &LoadBalancer,
    check: &LoadBalancerHealthCheck,
) -> (Vec<CheckedEndpoint>, Vec<String>) {
    let mut problems = Vec::new();
    let protocol = match balancer.protocol.as_deref() {
        Some("udp") => Protocol::Udp,
        Some("sctp") => {
            problems.push(
                "health checks do not support sctp; all endpoints count as online".to_owned(),
            );
            return (Vec::new(), problems);
        }
        _ => Protocol::Tcp,
    };
    let mappings = mappings(balancer, &mut problems);
    let vips = || balancer.vips.iter().filter(|(vip, _)| is_about(check, vip));
    if vips().next().is_none() {
        let vip = &check.vip;
        problems.push(format!(
            "the health check is for {vip:?}, which is not among the virtual addresses; correct its vip"
        ));
    }
    let has_no_port = |vip: &str| vip.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    if let Some((vip, _)) = vips().find(|(vip, _)| has_no_port(vip)) {
        problems.push(format!(
            "{vip} has no port, so its endpoints cannot be checked and count as online"
        ));
    }
    let texts = vips().flat_map(|(_, endpoints)| endpoints.split(','));
    // The compiler reports endpoints that are not valid addresses.
    let addresses = texts.filter_map(|text| text.trim().parse::<SocketAddr>().ok());
    let checked: BTreeSet<CheckedEndpoint> = addresses
        .filter_map(|address| {
            let (port, source) = mappings.get(&address.ip())?;
            Some(CheckedEndpoint {
                endpoint: Endpoint {
                    port: port.clone(),
                    protocol,
                    address,
                },
                source: *source,
            })
        })
        .collect();
    (checked.into_iter().collect(), problems)
}

/// Returns the logical port and the source of the probes for each endpoint address.
fn mappings(
    balancer: &LoadBalancer,
    problems: &mut Vec<String>,
) -> BTreeMap<IpAddr, (String, IpAddr)> {
    let mut mappings = BTreeMap::new();
    for (endpoint, value) in &balancer.ip_port_mappings {
        let read = || {
            let endpoint: IpAddr = endpoint.trim_matches(['[', ']']).parse().ok()?;
            // An IPv6 address has colons of its own.
            let (port, source) = match value.strip_suffix(']') {
                Some(value) => value.split_once(":[")?,
                None => value.rsplit_once(':')?,
            };
            let source: IpAddr = source.parse().ok()?;
            let is_good = !port.is_empty() && source.is_ipv4() == endpoint.is_ipv4();
            is_good.then(|| (endpoint, (port.to_owned(), source)))
        };
        match read() {
            Some((endpoint, mapping)) => {
                mappings.insert(endpoint, mapping);
            }
            None => problems.push(format!(
                "ip_port_mappings: {endpoint}={value} is ignored; write ENDPOINT=PORT_NAME:SOURCE with two addresses of the same family, and an IPv6 source in brackets"
            )),
        }
    }
    mappings
}

impl Pace {
    /// Reads the options of a health check. Missing and invalid values have the same defaults as in
    /// OVN.
    #[must_use]
    pub fn of(check: &LoadBalancerHealthCheck) -> Self {
        let number = |key: &str, otherwise: u16| {
            let number = check.options.get(key).and_then(|text| text.parse().ok());
            number.filter(|number| *number > 0).unwrap_or(otherwise)
        };
        let interval = Duration::from_secs(number("interval", 5).into());
        Self {
            interval,
            timeout: Duration::from_secs(number("timeout", 3).into()).min(interval),
            success_count: number("success_count", 1),
            failure_count: number("failure_count", 1),
        }
    }
}

/// Returns the endpoints that were found offline.
#[must_use]
pub fn offline(check: &LoadBalancerHealthCheck) -> BTreeSet<SocketAddr> {
    let text = check.external_ids.get(OFFLINE).map_or("", String::as_str);
    let words = text.split_whitespace();
    words.filter_map(|word| word.parse().ok()).collect()
}

/// Stores the endpoints that are offline. If there are none, the key is removed.
pub fn set_offline(check: &mut LoadBalancerHealthCheck, offline: &BTreeSet<SocketAddr>) {
    let words: Vec<String> = offline.iter().map(SocketAddr::to_string).collect();
    if words.is_empty() {
        check.external_ids.remove(OFFLINE);
    } else {
        check
            .external_ids
            .insert(OFFLINE.to_owned(), words.join(" "));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        pairs.iter().map(owned).collect()
    }

    fn check(vip: &str) -> LoadBalancerHealthCheck {
        LoadBalancerHealthCheck {
            vip: vip.to_owned(),
            ..LoadBalancerHealthCheck::default()
        }
    }

    fn found(balancer: &LoadBalancer, vip: &str) -> Vec<String> {
        let (checked, _) = checked_endpoints(balancer, &check(vip));
        let text = |one: &CheckedEndpoint| {
            let endpoint = &one.endpoint;
            format!("{} {} {}", endpoint.address, endpoint.port, one.source)
        };
        checked.iter().map(text).collect()
    }

    #[test]
    fn endpoints_with_a_mapping_are_checked_for_the_given_virtual_address() {
        let balancer = LoadBalancer {
            vips: map(&[
                ("10.0.0.10:80", "10.0.0.4:8080,20.0.0.4:8080,10.0.0.5:8080"),
                ("10.0.0.10:81", "10.0.0.4:8081"),
                ("[2001::a]:80", "[2001::1]:80"),
                ("10.0.0.11", "10.0.0.4"),
            ]),
            ip_port_mappings: map(&[
                ("10.0.0.4", "sw0-p1:10.0.0.2"),
                ("20.0.0.4", "sw1:p1:20.0.0.2"),
                ("[2001::1]", "sw0-p1:[2002::1]"),
            ]),
            ..LoadBalancer::default()
        };
        let (one, two) = (
            "10.0.0.4:8080 sw0-p1 10.0.0.2",
            "20.0.0.4:8080 sw1:p1 20.0.0.2",
        );
        assert_eq!(found(&balancer, "10.0.0.10:80"), [one, two]);
        let other = "10.0.0.4:8081 sw0-p1 10.0.0.2";
        assert_eq!(found(&balancer, "10.0.0.10"), [one, other, two]);
        let ipv6 = "[2001::1]:80 sw0-p1 2002::1";
        assert_eq!(found(&balancer, "[2001::a]:80"), [ipv6]);
        assert_eq!(found(&balancer, "10.0.0.11"), [] as [&str; 0]);
        let (_, problems) = checked_endpoints(&balancer, &check("10.0.0.11"));
        assert!(
            matches!(problems.as_slice(), [one] if one.contains("10.0.0.11 has no port")),
            "{problems:?}"
        );
    }

    #[test]
    fn endpoints_that_cannot_be_checked_are_reported_and_the_others_are_checked() {
        let balancer = |protocol: &str| LoadBalancer {
            protocol: Some(protocol.to_owned()),
            vips: map(&[("10.0.0.10:80", "10.0.0.4:80,10.0.0.5:80")]),
            ip_port_mappings: map(&[
                ("10.0.0.4", "p1:10.0.0.2"),
                ("10.0.0.5", "p2:fd00::1"),
                ("10.0.0.6", ":10.0.0.2"),
                ("p3", "10.0.0.4"),
            ]),
            ..LoadBalancer::default()
        };
        let (one, problems) = checked_endpoints(&balancer("udp"), &check("10.0.0.10:80"));
        assert_eq!((one.len(), problems.len()), (1, 3), "{problems:?}");
        let (none, problems) = checked_endpoints(&balancer("sctp"), &check("10.0.0.10:80"));
        assert_eq!((none.len(), problems.len()), (0, 1), "{problems:?}");
        let (none, problems) = checked_endpoints(&balancer("tcp"), &check("10.0.0.1:80"));
        assert_eq!((none.len(), problems.len()), (0, 4), "{problems:?}");
    }

    #[test]
    fn missing_options_have_the_defaults_of_ovn() {
        let pace = |options: &[(&str, &str)]| {
            let mut check = check("");
            check.options = map(options);
            let pace = Pace::of(&check);
            let seconds = (pace.interval.as_secs(), pace.timeout.as_secs());
            (seconds, pace.success_count, pace.failure_count)
        };
        assert_eq!(pace(&[]), ((5, 3), 1, 1));
        let options = [("interval", "2"), ("failure_count", "3"), ("timeout", "x")];
        assert_eq!(pace(&options), ((2, 2), 1, 3));
        assert_eq!(
            pace(&[("interval", "0"), ("success_count", "-1")]),
            ((5, 3), 1, 1)
        );
    }

    #[test]
    fn offline_endpoints_are_stored_and_read_back() {
        let mut check = check("10.0.0.10:80");
        let both: BTreeSet<SocketAddr> = ["10.0.0.4:80", "[fd00::1]:80"]
            .map(|text| text.parse().unwrap())
            .into();
        set_offline(&mut check, &both);
        assert_eq!(check.external_ids[OFFLINE], "10.0.0.4:80 [fd00::1]:80");
        assert_eq!(offline(&check), both);
        set_offline(&mut check, &BTreeSet::new());
        assert!(check.external_ids.is_empty());
    }
}
