//! The cluster's ServiceCIDR objects. The API server takes cluster addresses from all of them.

use ipnet::IpNet;
use k8s_openapi::api::networking::v1::ServiceCIDR;
use kube::api::ListParams;
use kube::{Api, Client};

/// Lists their networks. Empty if the API server is too old for that kind.
pub(super) async fn list(client: &Client) -> Result<Vec<IpNet>, kube::Error> {
    let all = Api::<ServiceCIDR>::all(client.clone());
    let all = match all.list(&ListParams::default()).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
        all => all?.items,
    };
    let all = all.into_iter().filter_map(|range| range.spec?.cidrs);
    Ok(all.flatten().filter_map(|it| it.parse().ok()).collect())
}

/// Returns a text for the user about each range outside the networks that nodes route. A family
/// without any such network is not in use.
pub(super) fn unrouted(ranges: &[IpNet], routed: &[IpNet]) -> Vec<String> {
    let routed = IpNet::aggregate(&routed.to_vec());
    let is_missing = |range: &&IpNet| {
        let is_of_family = |it: &IpNet| it.addr().is_ipv4() == range.addr().is_ipv4();
        routed.iter().any(is_of_family) && !routed.iter().any(|it| it.contains(*range))
    };
    let describe = |range| {
        format!(
            "serviceCIDRs: lacks the ServiceCIDR {range}, so nodes do not reach its Services; add it, or remove the key"
        )
    };
    ranges.iter().filter(is_missing).map(describe).collect()
}
