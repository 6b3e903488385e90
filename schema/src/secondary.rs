//! Settings of a pod's secondary interface, as further words of
//! [`keys::SECONDARY`](crate::keys::SECONDARY).
//!
//! ```text
//! net1=shop_web_net1 net1:default-route:10.9.0.7,fd00::7 net1:ingress:8000000,0 net1:egress:4000000,4000000
//! ```
//!
//! The words have no `=`, so plugins that do not know them skip them.

use std::net::IpAddr;

/// Settings that the node applies when it creates a secondary interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Gateways of the pod's default routes. Empty means those of the interface's network; `None`
    /// leaves the routes to the first interface.
    pub default_route: Option<Vec<IpAddr>>,
    /// Limit for what the pod receives: rate in bits per second, and burst in bits.
    pub ingress: Option<(u64, u64)>,
    /// Limit for what the pod sends, in the same units.
    pub egress: Option<(u64, u64)>,
}

impl Settings {
    /// Reads the settings of an interface from a list. Ignores invalid words.
    #[must_use]
    pub fn read(list: &str, interface: &str) -> Self {
        let value = |key: &str| {
            let prefix = format!("{interface}:{key}:");
            list.split_whitespace()
                .find_map(|word| word.strip_prefix(&prefix))
        };
        let limit = |key| {
            let (rate, burst) = value(key)?.split_once(',')?;
            Some((rate.parse().ok().filter(|it| *it > 0)?, burst.parse().ok()?))
        };
        let gateways = |text: &str| {
            text.split_terminator(',')
                .map(|it| it.parse().ok())
                .collect()
        };
        Self {
            default_route: value("default-route").and_then(gateways),
            ingress: limit("ingress"),
            egress: limit("egress"),
        }
    }

    /// Returns the words that [`Settings::read`] reads.
    #[must_use]
    pub fn words(&self, interface: &str) -> Vec<String> {
        let mut words = Vec::new();
        if let Some(gateways) = &self.default_route {
            let gateways: Vec<String> = gateways.iter().map(IpAddr::to_string).collect();
            words.push(format!("{interface}:default-route:{}", gateways.join(",")));
        }
        for (key, limit) in [("ingress", self.ingress), ("egress", self.egress)] {
            words.extend(limit.map(|(rate, burst)| format!("{interface}:{key}:{rate},{burst}")));
        }
        words
    }
}
