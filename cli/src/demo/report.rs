//! The results of a run, in the format that `--json` prints.
//!
//! Invariant: `ok` is true only if every result is as expected, weft has refused nothing, and no
//! stage failed.

use serde::Serialize;
use weft_fabric::probe::{Family, Probe};

/// The JSON object on stdout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Report {
    /// Names of the nodes.
    pub nodes: Vec<String>,
    /// The pods of the manifests.
    pub pods: Vec<Pod>,
    /// One row for each ordered pair of pods, each probe, and each address family that both pods
    /// have.
    pub pairs: Vec<Pair>,
    /// One row for each pod and each port of a Service.
    pub services: Vec<Service>,
    /// The result of `--failover`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover: Option<Failover>,
    /// A line for each file, object or field of the manifests that weft has refused.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<String>,
    /// True if the manifests have policies of Cilium, which the demo does not enforce.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skips_cilium: bool,
    /// True if every row is as expected, nothing was refused, and the run was complete.
    pub ok: bool,
    /// Error that ended the run early, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// An address that has moved, because its node was cut off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Failover {
    /// `namespace/name`.
    pub service: String,
    /// Address and port that the client connects to.
    pub address: std::net::SocketAddr,
    /// The node that was cut off.
    pub before: String,
    /// The node that has taken the address over.
    pub after: String,
    /// Milliseconds until the client could connect again.
    pub took_ms: u128,
}

/// A pod and its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Pod {
    /// `namespace/name`.
    pub name: String,
    /// Its node; null if weft gave the pod no port.
    pub node: Option<String>,
    /// Its addresses, IPv4 first.
    pub ips: Vec<std::net::IpAddr>,
}

/// One probe from one pod to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Pair {
    /// `namespace/name` of the sender.
    pub from: String,
    /// `namespace/name` of the intended receiver.
    pub to: String,
    /// `ipv4` or `ipv6`.
    #[serde(serialize_with = "as_text")]
    pub family: Family,
    /// `icmp`, `tcp` or `udp`.
    pub proto: &'static str,
    /// Null for icmp.
    pub port: Option<u16>,
    /// True if the intended pod received the probe and its answer returned.
    pub reached: bool,
    /// True if the pod should be reached, according to the manifests.
    pub expected: bool,
    /// Round-trip time in microseconds; null if not reached.
    pub rtt_us: Option<u64>,
}

/// One port of a Service, probed from one pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Service {
    /// `namespace/name` of the pod.
    pub from: String,
    /// `namespace/name` of the Service.
    pub to: String,
    /// Port of the Service.
    pub port: u16,
    /// `tcp`, `udp` or `sctp`.
    pub proto: &'static str,
    /// True if a pod behind the Service answered every attempt.
    pub reached: bool,
    /// The pods that answered, by `namespace/name`.
    pub endpoints: Vec<String>,
    /// True if the result is as expected from the manifests.
    #[serde(skip)]
    pub is_as_expected: bool,
}

impl Pair {
    /// Returns whether the result is as expected.
    pub(super) fn is_as_expected(&self) -> bool {
        self.reached == self.expected
    }

    /// Returns whether this row belongs to that probe and family.
    pub(super) fn is_of(&self, probe: Probe, family: Family) -> bool {
        self.proto == probe.protocol() && self.port == probe.port() && self.family == family
    }
}

fn as_text<S: serde::Serializer>(value: &Family, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(value)
}

impl Report {
    /// Sets `ok` from the rows, the refusals and the error.
    pub(super) fn update_ok(&mut self) {
        self.ok = self.error.is_none()
            && self.refused.is_empty()
            && self.pairs.iter().all(Pair::is_as_expected)
            && self.services.iter().all(|service| service.is_as_expected);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(reached: bool, expected: bool) -> Pair {
        Pair {
            from: "a/x".to_owned(),
            to: "a/y".to_owned(),
            family: Family::Ipv4,
            proto: "icmp",
            port: None,
            reached,
            expected,
            rtt_us: reached.then_some(123),
        }
    }

    fn service(is_as_expected: bool) -> Service {
        Service {
            from: "a/x".to_owned(),
            to: "a/web".to_owned(),
            port: 80,
            proto: "tcp",
            reached: true,
            endpoints: vec!["a/x".to_owned(), "a/y".to_owned()],
            is_as_expected,
        }
    }

    #[test]
    fn the_json_object_has_exactly_the_documented_format() {
        let mut report = Report {
            nodes: vec!["n1".to_owned()],
            pods: vec![Pod {
                name: "a/x".to_owned(),
                node: Some("n1".to_owned()),
                ips: vec!["10.128.0.9".parse().expect("an address")],
            }],
            pairs: vec![pair(true, true), pair(false, false)],
            services: vec![service(true)],
            ..Report::default()
        };
        report.update_ok();
        assert_eq!(
            serde_json::to_string(&report).expect("JSON"),
            concat!(
                r#"{"nodes":["n1"],"pods":[{"name":"a/x","node":"n1","ips":["10.128.0.9"]}],"pairs":["#,
                r#"{"from":"a/x","to":"a/y","family":"ipv4","proto":"icmp","port":null,"reached":true,"expected":true,"rtt_us":123},"#,
                r#"{"from":"a/x","to":"a/y","family":"ipv4","proto":"icmp","port":null,"reached":false,"expected":false,"rtt_us":null}"#,
                r#"],"services":[{"from":"a/x","to":"a/web","port":80,"proto":"tcp","reached":true,"endpoints":["a/x","a/y"]}],"ok":true}"#
            )
        );
    }

    #[test]
    fn an_unexpected_service_result_makes_the_report_not_ok() {
        for is_as_expected in [true, false] {
            let mut report = Report {
                services: vec![service(true), service(is_as_expected)],
                ..Report::default()
            };
            report.update_ok();
            assert_eq!(report.ok, is_as_expected);
        }
    }

    #[test]
    fn a_lost_pair_a_leaked_pair_or_a_failure_makes_the_report_not_ok() {
        for (pairs, error) in [
            (vec![pair(true, true), pair(false, true)], None),
            (vec![pair(true, false)], None),
            (vec![pair(true, true)], Some("no Open vSwitch".to_owned())),
        ] {
            let mut report = Report {
                pairs,
                error,
                ok: true,
                ..Report::default()
            };
            report.update_ok();
            assert!(!report.ok, "{report:?}");
        }
    }
}
