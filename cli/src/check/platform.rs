//! What a distribution or cloud does that gets in the way of weft's networks.
//!
//! The *profile* describes the distribution (`manifests/chart/profiles.yaml`). Some distributions
//! take the lowest address of any interface as a node's own, and `lowest_address` is then the
//! remedy. This address could be the one of `weft0`, the host's interface to the pods, which comes
//! from the *join* networks.

use serde_json::Value;
use weft_inspect::internal::Report;
use weft_operator::Configuration;
use weft_schema::internal::settings::Features;

use super::cluster::{Cluster, addresses, full_name, name, networks, text};
use super::values::Values;

/// `values` are the Helm values to install with, and `used` is the configuration that they give.
pub(super) fn check(cluster: &Cluster, values: &Values, used: &Configuration, report: &mut Report) {
    if !values.is_policy_only() {
        check_routes(cluster, values, used, report);
    }
    check_dns(cluster, values, report);
}

fn check_routes(cluster: &Cluster, values: &Values, used: &Configuration, report: &mut Report) {
    let profile = values.profile;
    for caveat in &profile.caveats {
        report.warning(caveat, &[]);
    }
    let is_above_join = |node: &Value| {
        let join = || used.join_cidrs.iter().map(ipnet::IpNet::addr);
        addresses(node).any(|own| join().any(|it| it.is_ipv4() == own.is_ipv4() && it < own))
    };
    if !profile.lowest_address.is_empty()
        && let Some(nodes) = cluster.nodes_that(is_above_join)
    {
        report.warning(
            &format!(
                "{} would take the lower address of weft0 as that of {nodes}.",
                profile.title
            ),
            &[&profile.lowest_address],
        );
    }
    if let Some(nodes) = cluster.nodes_that(|it| text(it, "/spec/providerID").starts_with("aws:")) {
        report.warning(
            &format!("Pods are three hops from AWS's metadata service on {nodes}."),
            &["If pods need its tokens, as the EBS driver may, set the instances' HttpPutResponseHopLimit to 3."],
        );
    }
    for range in cluster
        .service_cidrs
        .iter()
        .filter(|_| !used.service_cidrs.is_empty())
    {
        let is_routed = |own: &_| used.service_cidrs.iter().any(|it| it.contains(own));
        for network in networks(range, "/spec/cidrs").filter(|it| !is_routed(it)) {
            report.problem(
                &format!("Nodes would not route {network} of the ServiceCIDR {}.", name(range)),
                &["Add it to config.serviceCIDRs. Without that value, weft follows all ServiceCIDRs."],
            );
        }
    }
}

fn check_dns(cluster: &Cluster, values: &Values, report: &mut Report) {
    let (namespace, name) = Features::default().dns_service;
    let wanted = values.get("config.dnsService");
    let wanted = wanted.unwrap_or(format!("{namespace}/{name}"));
    let lacks_it = |all: &Vec<Value>| all.iter().all(|it| full_name(it) != wanted);
    if cluster.services.as_ref().is_some_and(lacks_it) {
        report.warning(
            &format!("The cluster has no DNS Service {wanted}."),
            &[
                &values.profile.dns,
                "If it has another name, set config.dnsService=NAMESPACE/NAME.",
            ],
        );
    }
}
