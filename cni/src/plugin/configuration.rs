//! The network's configuration, which a runtime passes on standard input.
//!
//! `{"type": "weft-cni"}` is enough: every key has a default that fits a node with stock packages.
//! [docs/reference/cni.md](../../../docs/reference/cni.md) lists them.
//!
//! Must not: refuse unknown keys. Runtimes and users add their own.

use std::{path::PathBuf, time::Duration};

use ipnet::IpNet;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{
    failure::{Code, Failure},
    version::Version,
};
use crate::{Bandwidth, Limit};

/// Configuration of a CNI network, and the results of earlier plugins.
#[derive(Clone, Debug)]
pub(super) struct Configuration {
    /// Version of the specification that the runtime uses.
    pub version: Version,
    /// Name of the network.
    pub name: String,
    /// Socket of the node's `ovsdb-server`.
    pub ovsdb: PathBuf,
    /// Name of the logical switch port. `None`: it is derived from the pod or the container.
    pub iface_id: Option<String>,
    /// Log file. `None`: standard error.
    pub log_file: Option<PathBuf>,
    /// Log level, in the format of `--log`.
    pub log_level: String,
    /// Result of the earlier plugins in the chain. For CHECK: the result of ADD.
    pub previous: Option<Map<String, Value>>,
    /// DNS settings for the pods.
    pub dns: Option<Value>,
    /// Networks of pods, hosts and Services, which the node must not reach by its default route.
    pub cluster_networks: Vec<IpNet>,
    /// This configuration's own file, if weft runs the network of the next file and covers its
    /// pods.
    pub beside: Option<PathBuf>,
    /// All that the runtime has passed.
    pub given: Value,
    wait: u32,
    bandwidth: Option<BandwidthCapability>,
    ipam: Option<Value>,
    attached: Option<Vec<ValidAttachment>>,
}

impl Configuration {
    /// Returns the same configuration with this previous result.
    pub(super) fn after(&self, result: Value) -> Configuration {
        let previous = match result {
            Value::Object(result) => Some(result),
            _ => None,
        };
        Configuration {
            previous,
            ..self.clone()
        }
    }

    /// Parses the configuration.
    ///
    /// # Errors
    /// The text is not valid JSON, one of weft's keys has an invalid value, or the version is not
    /// supported.
    pub(super) fn read(input: &[u8]) -> Result<Configuration, Failure> {
        let value: Value = serde_json::from_slice(input).map_err(|error| {
            Failure::new(
                Code::Decoding,
                format!("the network configuration on standard input is not valid JSON: {error}"),
            )
        })?;
        let raw: Raw = Raw::deserialize(&value).map_err(Failure::of_configuration)?;
        let version = Version::named(&raw.cni_version).ok_or_else(|| {
            let known = Version::ALL.map(Version::as_str).join(", ");
            Failure::new(
                Code::IncompatibleVersion,
                format!(
                    "cniVersion {:?} is not supported by weft-cni; use one of {known}",
                    raw.cni_version
                ),
            )
        })?;
        if raw.name.is_empty() {
            return Err(Failure::of_configuration("\"name\" is missing"));
        }
        let network = |text: &String| {
            text.parse().map_err(|_| {
                Failure::of_configuration(format!("\"clusterNetworks\": {text:?} is not a network"))
            })
        };
        let cluster_networks: Result<_, _> = raw.cluster_networks.iter().map(network).collect();
        Ok(Configuration {
            version,
            cluster_networks: cluster_networks?,
            name: raw.name,
            ovsdb: raw.ovsdb,
            iface_id: raw.iface_id.filter(|name| !name.is_empty()),
            log_file: Some(raw.log_file).filter(|path| !path.as_os_str().is_empty()),
            log_level: raw.log_level,
            previous: raw.prev_result,
            dns: raw
                .dns
                .filter(|dns| dns.as_object().is_some_and(|dns| !dns.is_empty())),
            beside: raw.beside,
            given: value,
            wait: raw.wait,
            bandwidth: raw.runtime_config.bandwidth,
            ipam: raw.ipam,
            attached: raw.attached,
        })
    }

    /// Time limit for an attachment or a check, which mostly wait for the controller's answer.
    pub(super) fn timeout(&self) -> Duration {
        Duration::from_secs(self.wait.into())
    }

    /// Returns an error text if a key asks for a feature that weft does not have.
    pub(super) fn unsupported(&self) -> Option<String> {
        let ipam = self.ipam.as_ref()?;
        let kind = ipam.get("type")?.as_str().filter(|kind| !kind.is_empty())?;
        Some(format!(
            "\"ipam\": {{\"type\": \"{kind}\"}}: weft assigns addresses itself; remove \"ipam\" from the configuration"
        ))
    }

    /// Returns the limits of the pod's annotations `kubernetes.io/ingress-bandwidth` and
    /// `egress-bandwidth`, as passed by the runtime.
    pub(super) fn bandwidth(&self) -> Bandwidth {
        let limit = |rate: u64, burst: u64| (rate > 0).then_some(Limit { rate, burst });
        let limits = self.bandwidth.unwrap_or_default();
        Bandwidth {
            to_pod: limit(limits.ingress_rate, limits.ingress_burst),
            from_pod: limit(limits.egress_rate, limits.egress_burst),
        }
    }

    /// Returns the container and interface of every attachment that the network still has.
    ///
    /// # Errors
    /// The runtime passed no list. Treating this as an empty list would detach every pod.
    pub(super) fn valid_attachments(&self) -> Result<Vec<(String, String)>, Failure> {
        let attached = self.attached.as_ref().ok_or_else(|| {
            Failure::of_configuration(format!(
                "\"{VALID_ATTACHMENTS}\" is missing, so unused interfaces cannot be determined"
            ))
        })?;
        let attached = attached.iter().cloned();
        Ok(attached
            .map(|attachment| (attachment.container, attachment.interface))
            .collect())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Raw {
    #[serde(default)]
    cni_version: String,
    #[serde(default)]
    name: String,
    #[serde(default = "ovsdb")]
    ovsdb: PathBuf,
    #[serde(rename = "iface-id")]
    iface_id: Option<String>,
    #[serde(default = "log_file")]
    log_file: PathBuf,
    #[serde(default = "log_level")]
    log_level: String,
    /// In seconds.
    #[serde(default = "wait")]
    wait: u32,
    beside: Option<PathBuf>,
    dns: Option<Value>,
    #[serde(default)]
    cluster_networks: Vec<String>,
    prev_result: Option<Map<String, Value>>,
    #[serde(default)]
    runtime_config: RuntimeConfig,
    ipam: Option<Value>,
    #[serde(
        rename = "cni.dev/valid-attachments",
        default,
        deserialize_with = "list_or_null"
    )]
    attached: Option<Vec<ValidAttachment>>,
}

/// Reads a list that is there. Runtimes in Go write an empty one as `null`, as CRI-O does after a
/// reboot.
fn list_or_null<'de, D: serde::Deserializer<'de>>(
    source: D,
) -> Result<Option<Vec<ValidAttachment>>, D::Error> {
    Ok(Some(Option::deserialize(source)?.unwrap_or_default()))
}

#[derive(Default, Deserialize)]
struct RuntimeConfig {
    bandwidth: Option<BandwidthCapability>,
}

/// Rates in bits per second, and bursts in bits (CNI conventions, `bandwidth`). Ingress is what the
/// pod receives. containerd capitalizes the names.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct BandwidthCapability {
    #[serde(alias = "IngressRate")]
    ingress_rate: u64,
    #[serde(alias = "IngressBurst")]
    ingress_burst: u64,
    #[serde(alias = "EgressRate")]
    egress_rate: u64,
    #[serde(alias = "EgressBurst")]
    egress_burst: u64,
}

#[derive(Clone, Debug, Deserialize)]
struct ValidAttachment {
    #[serde(rename = "containerID")]
    container: String,
    #[serde(rename = "ifname")]
    interface: String,
}

fn ovsdb() -> PathBuf {
    crate::OVSDB.into()
}

fn log_file() -> PathBuf {
    "/var/log/weft-cni.log".into()
}

fn log_level() -> String {
    "info".to_owned()
}

/// In seconds. Long enough for another replica to take over from a failed one. Afterwards the
/// kubelet retries.
fn wait() -> u32 {
    30
}

pub(super) const VALID_ATTACHMENTS: &str = "cni.dev/valid-attachments";

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Configuration, String> {
        let read = Configuration::read(text.as_bytes());
        read.map_err(|failure| failure.to_string())
    }

    #[test]
    fn all_keys_but_those_that_the_runtime_adds_are_optional() {
        let whole = read(r#"{"type":"weft-cni","cniVersion":"1.0.0","name":"weft"}"#).unwrap();
        assert_eq!(
            whole.ovsdb.to_str(),
            Some("/run/openvswitch/db.sock"),
            "{whole:?}"
        );
        assert_eq!(whole.timeout(), Duration::from_secs(30));
        assert_eq!(whole.bandwidth(), Bandwidth::default());
        // Unknown keys are ignored.
        let more = r#"{"type":"weft-cni","cniVersion":"1.0.0","name":"weft","ipam":{},"prevResult":null,"x":[1]}"#;
        assert_eq!(read(more).unwrap().unsupported(), None);
    }

    #[test]
    fn an_invalid_configuration_is_refused_with_a_code_and_the_value() {
        for (text, code, found) in [
            ("", 6, "not valid JSON"),
            ("{\"name\":", 6, "not valid JSON"),
            ("[]", 7, "network configuration"),
            (r#"{"name":"a"}"#, 1, "0.3.1"),
            (r#"{"name":"a","cniVersion":"2.0.0"}"#, 1, "2.0.0"),
            (r#"{"cniVersion":"1.1.0"}"#, 7, "name"),
            (
                r#"{"cniVersion":"1.1.0","name":"a","wait":"x"}"#,
                7,
                "\"x\"",
            ),
        ] {
            let error = read(text).unwrap_err();
            assert!(
                error.contains(&format!("code {code}")) && error.contains(found),
                "{text}: {error}"
            );
        }
    }

    #[test]
    fn ingress_bandwidth_limits_what_the_pod_receives() {
        let limit = Limit {
            rate: 8000,
            burst: 9,
        };
        for limits in [
            r#"{"ingressRate":8000,"ingressBurst":9}"#,
            r#"{"IngressRate":8000,"IngressBurst":9,"EgressRate":0,"EgressBurst":0}"#,
        ] {
            let text = format!(
                r#"{{"cniVersion":"1.1.0","name":"a","runtimeConfig":{{"bandwidth":{limits}}}}}"#
            );
            let bandwidth = read(&text).unwrap().bandwidth();
            assert_eq!((bandwidth.to_pod, bandwidth.from_pod), (Some(limit), None));
        }
    }

    #[test]
    fn garbage_collection_needs_a_list_of_valid_attachments() {
        let without = read(r#"{"cniVersion":"1.1.0","name":"a"}"#).unwrap();
        assert!(without.valid_attachments().is_err());
        for none in ["[]", "null"] {
            let none = format!(
                r#"{{"cniVersion":"1.1.0","name":"a","cni.dev/valid-attachments":{none}}}"#
            );
            assert_eq!(read(&none).unwrap().valid_attachments().unwrap(), []);
        }
    }
}
