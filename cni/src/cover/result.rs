//! Finds a pod's veth and addresses in the CNI result of the other network.
//!
//! Must not: read the pod's network namespace. A pod with `NET_ADMIN` can change all of it.

use std::net::IpAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use ipnet::IpNet;
use serde::Deserialize;
use serde_json::Value;
use weft_schema::internal::cover::Report;

use crate::Error;
use crate::link::{Link, Links, Mac};

/// A result of CNI 0.3.0 or later.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Outcome {
    interfaces: Option<Vec<Interface>>,
    ips: Option<Vec<Address>>,
    routes: Option<Vec<Route>>,
}

#[derive(Debug, Deserialize)]
struct Interface {
    name: String,
    mac: Option<String>,
    sandbox: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Address {
    address: String,
    gateway: Option<IpAddr>,
    interface: Option<i64>,
}

#[derive(Debug, Deserialize)]
struct Route {
    gw: Option<IpAddr>,
}

impl Outcome {
    pub(crate) fn read(result: &Value) -> Result<Outcome, Error> {
        Outcome::deserialize(result).map_err(|error| unusable(&format!("is invalid: {error}")))
    }

    /// Returns the node's end of the pod's veth pair.
    pub(crate) async fn veth(&self, links: &Links) -> Result<Link, Error> {
        let mut veths = Vec::new();
        for interface in self
            .interfaces
            .iter()
            .flatten()
            .filter(|it| it.is_of_node())
        {
            veths.extend(links.find_veth(&interface.name).await?);
        }
        let only = veths.pop().filter(|_| veths.is_empty());
        only.ok_or_else(|| unusable("does not name exactly one veth of the node"))
    }

    /// Returns the report about the pod's interface of this name, attached at `time`.
    pub(crate) fn report(&self, name: &str, time: SystemTime) -> Result<Report, Error> {
        let mut interfaces = (0..).zip(self.interfaces.iter().flatten());
        let own = interfaces.find(|(_, it)| it.name == name && !it.is_of_node());
        let mac = own.and_then(|(_, it)| it.mac.as_ref()?.parse::<Mac>().ok());
        let mac = mac.ok_or_else(|| unusable(&format!("has no MAC address of {name}")))?;
        let is_own = |it: &&Address| it.interface.is_none_or(|at| Some(at) == own.map(|it| it.0));
        let ips = || self.ips.iter().flatten().filter(is_own);
        let addresses = ips().filter_map(|it| it.address.parse::<IpNet>().ok());
        let gateways = ips().filter_map(|it| it.gateway);
        let mut gateways =
            Vec::from_iter(gateways.chain(self.routes.iter().flatten().filter_map(|it| it.gw)));
        gateways.retain(|it| !it.is_unspecified());
        gateways.sort_unstable();
        gateways.dedup();
        let time = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let report = Report {
            time_ms: time.as_millis().try_into().unwrap_or(u64::MAX),
            mac: mac.0,
            addresses: addresses.map(|it| it.addr()).collect(),
            gateways: gateways.into(),
        };
        // The controller would ignore a report that it cannot read.
        let read = report
            .to_string()
            .parse()
            .ok()
            .filter(|_| !report.addresses.is_empty());
        read.ok_or_else(|| unusable(&format!("does not have 1 to 8 usable addresses of {name}")))
    }
}

impl Interface {
    fn is_of_node(&self) -> bool {
        self.sandbox.as_ref().is_none_or(String::is_empty)
    }
}

fn unusable(problem: &str) -> Error {
    Error::OtherResult {
        problem: problem.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn report(result: &Value) -> Result<String, String> {
        let report = Outcome::read(result).and_then(|it| it.report("eth0", UNIX_EPOCH));
        report.map(|it| it.to_string()).map_err(|it| it.to_string())
    }

    #[test]
    fn a_report_has_only_the_addresses_of_the_pods_first_interface() {
        let result = json!({
            "interfaces": [
                {"name": "eth0", "mac": "02:00:00:00:00:01"},
                {"name": "eth0", "mac": "02:00:00:00:00:02", "sandbox": "/run/netns/a"},
                {"name": "net1", "mac": "02:00:00:00:00:03", "sandbox": "/run/netns/a"},
            ],
            "ips": [
                {"address": "fd00::2/64", "gateway": "fd00::1"},
                {"address": "10.0.0.2/24", "gateway": "10.0.0.1", "interface": 1},
                {"address": "10.9.0.2/24", "gateway": "10.9.0.1", "interface": 2},
            ],
            "routes": [{"dst": "0.0.0.0/0", "gw": "10.0.0.1"}, {"dst": "::/0"}],
        });
        let expected = "0 02:00:00:00:00:02 10.0.0.2,fd00::2 10.0.0.1,fd00::1";
        assert_eq!(report(&result).as_deref(), Ok(expected));
    }

    #[test]
    fn a_result_without_a_mac_or_an_address_names_what_it_lacks() {
        let pod = json!([{"name": "eth0", "mac": "02:00:00:00:00:02", "sandbox": "a"}]);
        for (result, expected) in [
            (json!({"ips": [{"address": "10.0.0.2/24"}]}), "no MAC"),
            (
                json!({"interfaces": pod, "routes": [{"gw": "10.0.0.1"}]}),
                "usable addresses",
            ),
            (json!({"interfaces": 1}), "is invalid"),
        ] {
            assert!(report(&result).unwrap_err().contains(expected), "{result}");
        }
    }
}
