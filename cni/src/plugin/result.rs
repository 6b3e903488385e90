//! Results of ADD: writes them, and reads them back for CHECK.
//!
//! A `prevResult` of earlier plugins is kept unchanged, with its unknown keys. weft's interfaces,
//! addresses and routes are appended. Source: CNI specification 1.1.0, section 5; 0.4.0 for
//! `ips[].version`.
//!
//! Must not: drop another plugin's result.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::{Map, Value, json};

use super::{
    command::Attachment, configuration::Configuration, failure::Failure, version::Version,
};
use crate::{Attached, link::Mac};

/// Returns the result of an attachment, appended to those of earlier plugins.
pub(super) fn of(
    attached: &Attached,
    attachment: &Attachment,
    configuration: &Configuration,
) -> Value {
    let version = configuration.version;
    let mut result = configuration.previous.clone().unwrap_or_default();
    result.insert("cniVersion".to_owned(), json!(version));
    let mut interfaces = take(&mut result, "interfaces");
    // Index of the pod's interface in the list. It follows the node's end, which is appended first.
    let own = interfaces.len().saturating_add(1);
    let netns = attachment
        .netns()
        .map_or_else(|_| String::new(), |path| path.display().to_string());
    let mtu = (version >= Version::V1_1_0).then(|| json!(attached.mtu));
    let host = object([
        ("name", Some(json!(attached.host_interface))),
        ("mac", attached.host_mac.map(|mac| json!(mac.to_string()))),
        ("mtu", mtu.clone()),
    ]);
    let inside = object([
        ("name", Some(json!(attachment.interface))),
        ("mac", Some(json!(attached.mac.to_string()))),
        ("mtu", mtu),
        ("sandbox", Some(json!(netns))),
    ]);
    interfaces.extend([host, inside]);
    let mut ips = take(&mut result, "ips");
    for address in &attached.addresses {
        let is_ipv4 = address.addr().is_ipv4();
        let mut gateways = attached.gateways.iter();
        let gateway = gateways.find(|gateway| gateway.is_ipv4() == is_ipv4);
        let family = if is_ipv4 { "4" } else { "6" };
        ips.push(object([
            ("address", Some(json!(address.to_string()))),
            ("interface", Some(json!(own))),
            ("gateway", gateway.map(|gateway| json!(gateway))),
            (
                "version",
                (version < Version::V1_0_0).then(|| json!(family)),
            ),
        ]));
    }
    let mut routes = take(&mut result, "routes");
    for gateway in &attached.default_routes {
        routes.push(json!({"dst": everything(*gateway), "gw": gateway}));
    }
    for (key, list) in [("interfaces", interfaces), ("ips", ips), ("routes", routes)] {
        result.insert(key.to_owned(), Value::Array(list));
    }
    if let Some(dns) = &configuration.dns {
        result.insert("dns".to_owned(), dns.clone());
    }
    Value::Object(result)
}

/// Configuration of an interface according to the result of its attachment.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Expected {
    pub mac: Option<Mac>,
    pub addresses: Vec<IpNet>,
    pub default_routes: Vec<IpAddr>,
}

/// Reads the configuration of an interface from `prevResult`, including changes by later plugins.
///
/// # Errors
/// There is no result, or it lacks this interface.
pub(super) fn expected(
    attachment: &Attachment,
    configuration: &Configuration,
) -> Result<Expected, Failure> {
    let wrong = |what: &str| Failure::of_configuration(format!("\"prevResult\" {what}"));
    let result = configuration
        .previous
        .as_ref()
        .ok_or_else(|| wrong("is missing, so there is nothing to compare with"))?;
    let all = |key: &str| {
        let list = result.get(key).and_then(Value::as_array);
        list.map(Vec::as_slice).unwrap_or_default()
    };
    let text = |value: &Value, key: &str| value.get(key)?.as_str().map(str::to_owned);
    let is_own = |interface: &Value| {
        text(interface, "name").as_deref() == Some(&attachment.interface)
            && text(interface, "sandbox").is_some_and(|sandbox| !sandbox.is_empty())
    };
    let own = all("interfaces").iter().position(is_own);
    let own = own.ok_or_else(|| {
        let name = &attachment.interface;
        wrong(&format!("has no interface {name} of the container"))
    })?;
    let mac = all("interfaces").get(own).and_then(|own| text(own, "mac"));
    let ips = all("ips").iter().filter(|ip| {
        let at = ip.get("interface").and_then(Value::as_u64);
        at.and_then(|at| usize::try_from(at).ok()) == Some(own)
    });
    let ips: Vec<&Value> = ips.collect();
    let gateways: Vec<IpAddr> = ips
        .iter()
        .filter_map(|ip| text(ip, "gateway")?.parse().ok())
        .collect();
    let next_hop = |route: &Value| {
        let via: IpAddr = text(route, "gw")?.parse().ok()?;
        let is_own = gateways.contains(&via) && text(route, "dst")? == everything(via);
        is_own.then_some(via)
    };
    Ok(Expected {
        mac: mac.and_then(|mac| mac.parse().ok()),
        addresses: ips
            .iter()
            .filter_map(|ip| text(ip, "address")?.parse().ok())
            .collect(),
        default_routes: all("routes").iter().filter_map(next_hop).collect(),
    })
}

/// Returns an object with the entries that have a value.
fn object<const N: usize>(entries: [(&str, Option<Value>); N]) -> Value {
    let entries = entries.into_iter();
    let entries = entries.filter_map(|(key, value)| Some((key.to_owned(), value?)));
    Value::Object(entries.collect())
}

/// Removes and returns the list of this name. Empty if there is none.
fn take(result: &mut Map<String, Value>, key: &str) -> Vec<Value> {
    match result.remove(key) {
        Some(Value::Array(list)) => list,
        _ => Vec::new(),
    }
}

/// Returns the destination of a default route of the gateway's family.
fn everything(gateway: IpAddr) -> &'static str {
    if gateway.is_ipv4() {
        "0.0.0.0/0"
    } else {
        "::/0"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Steps, plugin::command::Command};

    fn attachment() -> Attachment {
        let variable = |name: &str| {
            let value = match name {
                "CNI_COMMAND" => "ADD",
                "CNI_CONTAINERID" => "3f0c",
                "CNI_IFNAME" => "eth0",
                "CNI_NETNS" => "/run/netns/a",
                _ => return None,
            };
            Some(value.to_owned())
        };
        match Command::read(&variable).unwrap() {
            Command::Add(attachment) => attachment,
            other => panic!("{other:?}"),
        }
    }

    fn attached() -> Attached {
        Attached {
            host_interface: "weft0123456789".to_owned(),
            host_mac: None,
            mac: Mac([0x0a, 0x58, 0x0a, 0x80, 0, 9]),
            addresses: vec![
                "10.128.0.9/32".parse().unwrap(),
                "fd00::a80:9/128".parse().unwrap(),
            ],
            gateways: vec![
                "10.128.0.8".parse().unwrap(),
                "fd00::a80:8".parse().unwrap(),
            ],
            default_routes: vec!["10.128.0.8".parse().unwrap()],
            mtu: 1438,
            further: Vec::new(),
            steps: Steps::default(),
        }
    }

    fn configuration(more: Value) -> Configuration {
        let mut whole = json!({"cniVersion": "1.1.0", "name": "weft", "type": "weft-cni"});
        for (key, value) in more.as_object().unwrap() {
            whole[key] = value.clone();
        }
        Configuration::read(whole.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn a_result_has_the_keys_of_its_version_of_the_specification() {
        for (version, has_family, has_mtu) in [
            ("0.3.1", true, false),
            ("0.4.0", true, false),
            ("1.0.0", false, false),
            ("1.1.0", false, true),
        ] {
            let configuration = configuration(json!({"cniVersion": version}));
            let result = of(&attached(), &attachment(), &configuration);
            assert_eq!(result["cniVersion"], version);
            assert_eq!(result["interfaces"][1]["sandbox"], "/run/netns/a");
            assert_eq!(result["ips"][1]["address"], "fd00::a80:9/128");
            assert_eq!(result["ips"][1]["interface"], 1);
            assert_eq!(result["ips"][1]["version"] == "6", has_family, "{result}");
            assert_eq!(result["interfaces"][1]["mtu"] == 1438, has_mtu, "{result}");
            assert_eq!(
                result["routes"],
                json!([{"dst": "0.0.0.0/0", "gw": "10.128.0.8"}])
            );
        }
    }

    #[test]
    fn results_of_earlier_plugins_are_kept_and_interface_numbers_follow_theirs() {
        let previous = json!({
            "cniVersion": "1.1.0",
            "interfaces": [{"name": "dummy0", "sandbox": "/run/netns/a", "x": 1}],
            "ips": [{"address": "192.0.2.1/24", "interface": 0}],
            "dns": {"nameservers": ["192.0.2.53"]},
            "y": 2,
        });
        let whole = configuration(json!({"prevResult": previous}));
        let result = of(&attached(), &attachment(), &whole);
        assert_eq!(result["interfaces"][0], previous["interfaces"][0]);
        assert_eq!(result["interfaces"][2]["name"], "eth0");
        assert_eq!(result["ips"][0], previous["ips"][0]);
        assert_eq!(result["ips"][2]["interface"], 2);
        assert_eq!(
            (&result["dns"], &result["y"]),
            (&previous["dns"], &json!(2))
        );
        let own = configuration(json!({"prevResult": previous, "dns": {"domain": "a"}}));
        let result = of(&attached(), &attachment(), &own);
        assert_eq!(result["dns"], json!({"domain": "a"}));
    }

    #[test]
    fn a_result_reads_back_as_the_attachment() {
        let answered = of(&attached(), &attachment(), &configuration(json!({})));
        let known = configuration(json!({"prevResult": answered}));
        let attached = attached();
        let wanted = Expected {
            mac: Some(attached.mac),
            addresses: attached.addresses,
            default_routes: attached.default_routes,
        };
        assert_eq!(expected(&attachment(), &known).unwrap(), wanted);
        for lacking in [json!({}), json!({"prevResult": {"interfaces": []}})] {
            let error = expected(&attachment(), &configuration(lacking)).unwrap_err();
            assert!(error.to_string().contains("prevResult"), "{error}");
        }
    }
}
