//! The pod and Service networks of a configuration that names none: the cluster's own, or else
//! weft's defaults. `weft check` uses the same functions as the controller.

use ipnet::IpNet;
use k8s_openapi::api::core::v1::ConfigMap;
use serde::Deserialize;
use weft_schema::internal::settings::{self, Features, SETTINGS, Setting};

use super::{Configuration, Data, fill_join_cidrs, parse, remembered, saved};

/// Returns the configuration for this content of the ConfigMap. `kubeadm` is the text of kubeadm's
/// ClusterConfiguration, or empty. `ranges` are the networks of all ServiceCIDRs.
///
/// # Errors
/// A text for the user, if a value is invalid.
pub fn complete(data: &Data, kubeadm: &str, ranges: &[IpNet]) -> Result<Configuration, String> {
    let mut configuration = Configuration::of(parse(data)?);
    fill(&mut configuration, kubeadm, ranges);
    fill_join_cidrs(&mut configuration);
    Ok(configuration)
}

/// Returns the configuration that replicas use with this ConfigMap, if `changes` replace its keys.
///
/// # Errors
/// A text for the user, if a value is invalid.
pub fn in_force(map: &ConfigMap, changes: Data) -> Result<(Configuration, Features), String> {
    let mut data = saved(map).unwrap_or_else(|| remembered::data_of(map));
    data.extend(changes);
    Ok((complete(&data, "", &[])?, parse(&data)?.features))
}

/// Returns a notice for the user about keys that weft does not know. `None` if there are none.
#[must_use]
pub fn unknown_keys(data: &Data) -> Option<String> {
    let keys = data.keys().map(String::as_str);
    let unknown: Vec<&str> = keys.filter(|key| Setting::find(key).is_none()).collect();
    (!unknown.is_empty()).then(|| {
        format!(
            "{}: unknown and ignored; this version of weft knows {}",
            unknown.join(", "),
            Vec::from_iter(SETTINGS.iter().map(|it| it.key)).join(", ")
        )
    })
}

/// Returns `podSubnet` of kubeadm's ClusterConfiguration; empty if it has none.
#[must_use]
pub fn pod_subnet(kubeadm: &str) -> String {
    subnets(kubeadm).pod_subnet
}

/// Fills in missing pod and Service networks. See [`complete`] for the arguments.
pub(super) fn fill(configuration: &mut Configuration, kubeadm: &str, ranges: &[IpNet]) {
    // From Kubernetes 1.33 on, the API server allocates cluster IPs from the ServiceCIDRs. A
    // cluster that ran out of addresses may have a second, larger range that contains the first.
    if configuration.service_cidrs.is_empty() {
        configuration.service_cidrs = IpNet::aggregate(&ranges.to_vec());
    }
    let kubeadm = subnets(kubeadm);
    let (pods, services) = (
        &mut configuration.cluster_cidrs,
        &mut configuration.service_cidrs,
    );
    for (networks, texts) in [
        (pods, [&*kubeadm.pod_subnet, DEFAULT_CLUSTER]),
        (services, [&*kubeadm.service_subnet, DEFAULT_SERVICES]),
    ] {
        for text in texts {
            if networks.is_empty() {
                *networks = settings::networks(text).unwrap_or_default();
            }
        }
    }
}

/// The networks in kubeadm's ClusterConfiguration.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Subnets {
    pod_subnet: String,
    service_subnet: String,
}

fn subnets(kubeadm: &str) -> Subnets {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Cluster {
        networking: Subnets,
    }
    let cluster = serde_saphyr::from_str::<Cluster>(kubeadm);
    cluster.unwrap_or_default().networking
}

const DEFAULT_CLUSTER: &str = "10.128.0.0/14";
const DEFAULT_SERVICES: &str = "10.96.0.0/12";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_are_read_from_kubeadms_configuration() {
        let found = subnets(
            "apiVersion: kubeadm.k8s.io/v1beta4\nnetworking:\n  dnsDomain: cluster.local\n  podSubnet: 10.244.0.0/16\n  serviceSubnet: 10.96.0.0/16\n",
        );
        assert_eq!(found.pod_subnet, "10.244.0.0/16");
        assert_eq!(found.service_subnet, "10.96.0.0/16");
        assert_eq!(subnets("").pod_subnet, "");
    }
}
