//! The keys of a network selection besides its network and addresses: `default-route`, `bandwidth`,
//! and those that weft cannot serve.
//!
//! A *selection* is one entry of a pod's annotation `k8s.v1.cni.cncf.io/networks`.
//!
//! Must not: drop a key without a message, or refuse an interface because of one.

use std::net::IpAddr;

use serde::Deserialize;
use serde_json::{Map, Value};
use weft_schema::secondary::Settings;

/// The further keys of one selection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) settings: Settings,
    /// A message for each key that has no effect.
    pub(crate) ignored: Vec<String>,
}

/// Rates in bits per second, and bursts in bits. A rate of 0 means no limit.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Bandwidth {
    ingress_rate: u64,
    ingress_burst: u64,
    egress_rate: u64,
    egress_burst: u64,
}

impl Options {
    pub(super) fn read(keys: Map<String, Value>) -> Self {
        let mut options = Self::default();
        for (key, value) in keys.into_iter().filter(|(_, value)| !value.is_null()) {
            if let Err(reason) = options.set(&key, value)
                && options.ignored.len() < MESSAGES_MAX
            {
                options
                    .ignored
                    .push(format!("\"{key}\" is ignored: {reason}"));
            }
        }
        options
    }

    pub(super) fn refuse_default_route(&mut self, reason: &str) {
        if self.settings.default_route.take().is_some() {
            self.ignored
                .push(format!("\"default-route\" is ignored: {reason}"));
        }
    }

    fn set(&mut self, key: &str, value: Value) -> Result<(), &'static str> {
        match key {
            "default-route" => {
                let remedy = "write at most one gateway of each family, such as [\"10.9.0.1\"]";
                let gateways: Vec<IpAddr> = serde_json::from_value(value).map_err(|_| remedy)?;
                let count = |is_ipv4| gateways.iter().filter(|it| it.is_ipv4() == is_ipv4).count();
                if count(true) > 1 || count(false) > 1 {
                    return Err(remedy);
                }
                self.settings.default_route = Some(gateways);
            }
            "bandwidth" => {
                let remedy = "write ingressRate, ingressBurst, egressRate and egressBurst as numbers of bits";
                let asked: Bandwidth = serde_json::from_value(value).map_err(|_| remedy)?;
                let limit = |rate, burst| (rate > 0).then_some((rate, burst));
                self.settings.ingress = limit(asked.ingress_rate, asked.ingress_burst);
                self.settings.egress = limit(asked.egress_rate, asked.egress_burst);
            }
            "portMappings" => {
                return Err("hosts are not on secondary networks; use a hostPort of the pod");
            }
            _ => return Err("weft does not support it; remove it"),
        }
        Ok(())
    }
}

/// Number of ignored keys that are reported of one selection.
const MESSAGES_MAX: usize = 8;
