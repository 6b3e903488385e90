//! Ports that nodes keep for their own programs, although the range of node ports may contain them.
//!
//! An API server accepts any range of node ports, and `80-32767` contains the ports of SSH, the
//! kubelet and the API server. A node that sent them to Services could no longer be reached.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// Ports by protocol, which is `tcp` or `udp`.
pub type Ports = BTreeSet<(&'static str, u16)>;

/// The ports in a range that every node keeps, whatever it runs.
#[must_use]
pub fn within(range: &RangeInclusive<u16>) -> Ports {
    let ports = NEEDED.into_iter();
    ports.filter(|(_, port)| range.contains(port)).collect()
}

/// A message for users whose range of node ports contains such ports, or `None`.
#[must_use]
pub fn notice(range: &RangeInclusive<u16>) -> Option<String> {
    let kept = within(range);
    let (first, last) = (range.start(), range.end());
    (!kept.is_empty()).then(|| {
        format!(
            "node ports {first}-{last}: nodes keep {} for their own programs, so no Service is reached there",
            text(&kept)
        )
    })
}

/// Returns whether every node keeps a port. `protocol` is `tcp`, `udp` or `sctp`.
#[must_use]
pub fn contains(protocol: &str, port: u16) -> bool {
    NEEDED.contains(&(protocol, port))
}

/// The ports as text for users: `TCP 22, 6443; UDP 6081`.
#[must_use]
pub fn text(ports: &Ports) -> String {
    let mut by_protocol: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (protocol, port) in ports {
        let list = by_protocol.entry(protocol).or_default();
        list.push(port.to_string());
    }
    let lists = by_protocol.into_iter();
    let lists: Vec<String> = lists
        .map(|(protocol, list)| format!("{} {}", protocol.to_uppercase(), list.join(", ")))
        .collect();
    lists.join("; ")
}

/// Ports of SSH, of Kubernetes' own components, and of Open vSwitch.
const NEEDED: [(&str, u16); 11] = [
    ("tcp", 22),
    // etcd.
    ("tcp", 2379),
    ("tcp", 2380),
    // The API server.
    ("tcp", 6443),
    // Open vSwitch: its database, its bridges, and tunnels between nodes.
    ("tcp", 6640),
    ("tcp", 6653),
    ("udp", 6081),
    // The kubelet.
    ("tcp", 10_250),
    // Health checks of external load balancers.
    ("tcp", crate::service::HEALTH_PORT),
    // The controller manager and the scheduler.
    ("tcp", 10_257),
    ("tcp", 10_259),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_range_of_node_ports_has_none_and_a_wide_one_names_them() {
        assert_eq!(within(&(30_000..=32_767)), Ports::new());
        let kept = within(&(80..=10_250));
        assert_eq!(
            text(&kept),
            "TCP 2379, 2380, 6443, 6640, 6653, 10250; UDP 6081"
        );
        assert_eq!(notice(&(30_000..=32_767)), None);
        let told = notice(&(22..=6443)).expect("a notice");
        assert!(
            told.contains("keep TCP 22, 2379, 2380, 6443; UDP 6081"),
            "{told}"
        );
        assert!(contains("tcp", 22) && !contains("udp", 22));
    }
}
