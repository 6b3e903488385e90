//! The networks that weft would use, and whether they are free.
//!
//! The controller's own functions complete and validate the settings. If a default network is
//! taken, the check chooses another one. It never changes a network that the user has named or
//! that an installed weft uses.
//!
//! The choices go into `values`, the Helm values to install with (`values.rs`).

use std::net::IpAddr;

use ipnet::IpNet;
use weft_inspect::internal::{Report, list};
use weft_operator::{Configuration, internal::complete};

use super::cluster::{Cluster, addresses, name, networks, text};
use super::values::Values;

/// Adds the networks that have to be set to `values`. Returns the configuration that weft would
/// run with, or `None` if a setting is invalid.
pub(super) fn check(
    cluster: &Cluster,
    values: &mut Values,
    report: &mut Report,
) -> Option<Configuration> {
    let result = choose_all(cluster, values, report);
    let refused = |error: &String| report.problem(&format!("A setting is invalid: {error}."), &[]);
    result.inspect_err(refused).ok()
}

/// Checks the Service networks, then chooses those of pods and of hosts (`joinCIDRs`). `taken`
/// collects the networks in use, each with its owner, so that later choices avoid them.
fn choose_all(
    cluster: &Cluster,
    values: &mut Values,
    report: &mut Report,
) -> Result<Configuration, String> {
    check_services(cluster, values, report)?;
    let services = configuration(cluster, values)?.service_cidrs;
    let mut taken = Vec::new();
    for node in &cluster.nodes {
        let owner = |address| (IpNet::from(address), format!("node {}", name(node)));
        taken.extend(addresses(node).map(owner));
    }
    report_overlaps("serviceCIDRs", &services, &taken, report);
    let of = |networks: &[IpNet], owner: &str| {
        Vec::from_iter(networks.iter().map(|it| (*it, owner.to_owned())))
    };
    let given = configuration(cluster, values)?;
    let pools = &given.load_balancer_pools;
    report_overlaps("loadBalancerPools", pools, &taken, report);
    report_overlaps("externalCIDRs", &given.external_cidrs, &taken, report);
    let old = parse(&values.get("config.migrateFrom").unwrap_or_default());
    taken.extend(of(&services, "Services"));
    taken.extend(of(&old, "the old pod network"));
    taken.extend(of(&given.load_balancer_pools, "loadBalancerPools"));
    taken.extend(of(&given.namespace_cidrs, "namespaceCIDRs"));
    let roles: [Role; 2] = [
        ("clusterCIDRs", |it| it.cluster_cidrs, POD_CANDIDATES),
        ("joinCIDRs", |it| it.join_cidrs, JOIN_CANDIDATES),
    ];
    for (key, field, candidates) in roles {
        let value = format!("config.{key}");
        let default = field(configuration(cluster, values)?);
        // The other network has chosen them. Those of a cloud also contain the nodes.
        if key == "clusterCIDRs" && values.is_policy_only() {
            taken.extend(of(&default, key));
            continue;
        }
        if !cluster.has_weft()
            && values.get(&value).is_none()
            && let Some(chosen) = replacement(&default, candidates, &services, &taken)
        {
            let reason = overlaps(&default, &taken).unwrap_or("lacks a family of Services".into());
            let (default, chosen) = (join(&default), join(&chosen));
            report.warning(
                &format!("The default of {key}, {default}, {reason}."),
                &[&format!("The values set {chosen}. {ELSEWHERE}")],
            );
            values.set(&value, chosen);
        }
        let used = field(configuration(cluster, values)?);
        report_overlaps(key, &used, &taken, report);
        taken.extend(of(&used, key));
    }
    let configuration = configuration(cluster, values)?;
    weft_replica::internal::check_configuration(&configuration)?;
    let pods = &configuration.cluster_cidrs;
    let is_served = |it: &IpNet| {
        pods.iter()
            .any(|own| own.addr().is_ipv4() == it.addr().is_ipv4())
    };
    if !services.iter().any(is_served) {
        let (pods, services) = (join(pods), join(&services));
        report.problem(
            &format!("Pods in {pods} cannot reach Services in {services}."),
            &["Add a network of the Services' address family to config.clusterCIDRs."],
        );
    }
    Ok(configuration)
}

/// Returns the configuration that the controller would make of these values.
fn configuration(cluster: &Cluster, values: &Values) -> Result<Configuration, String> {
    let ranges = cluster.service_cidrs.iter();
    let ranges = Vec::from_iter(ranges.flat_map(|it| networks(it, "/spec/cidrs")));
    let kubeadm = text(&cluster.kubeadm, "/data/ClusterConfiguration");
    complete(&values.settings(), kubeadm, &ranges)
}

/// Returns the networks from which the cluster gives pods their addresses, as far as it names them.
pub(super) fn of_present_pods(cluster: &Cluster) -> String {
    let kubeadm = text(&cluster.kubeadm, "/data/ClusterConfiguration");
    let named = weft_operator::internal::pod_subnet(kubeadm);
    let nodes = cluster.nodes.iter();
    let blocks = Vec::from_iter(nodes.flat_map(|it| networks(it, "/spec/podCIDRs")));
    // The blocks of later nodes lie next to these, and most clusters take them from a /16.
    let around = |block: &IpNet| {
        let length = if block.addr().is_ipv4() { 16 } else { 56 };
        IpNet::new(block.addr(), block.prefix_len().min(length)).map_or(*block, |it| it.trunc())
    };
    match named.is_empty() {
        true => join(&IpNet::aggregate(&blocks.iter().map(around).collect())),
        false => named,
    }
}

/// Before Kubernetes 1.33, only kubeadm names the Service networks. The address of the Service
/// `kubernetes` shows whether weft's default or a usual network of the profile is the right one.
fn check_services(
    cluster: &Cluster,
    values: &mut Values,
    report: &mut Report,
) -> Result<(), String> {
    let Ok(address) = text(&cluster.api_service, "/spec/clusterIP").parse::<IpAddr>() else {
        return Ok(());
    };
    let has_it = |network: &IpNet| network.contains(&address);
    let is_named = values.get("config.serviceCIDRs").is_some()
        || !cluster.service_cidrs.is_empty()
        || !cluster.kubeadm.is_null();
    let usual = parse(&values.profile.services.join(","))
        .into_iter()
        .find(has_it);
    let used = configuration(cluster, values)?.service_cidrs;
    let is_right = used.iter().any(has_it);
    match usual {
        Some(usual) if !(is_named || is_right && cluster.has_weft()) => {
            values.set("config.serviceCIDRs", usual.to_string());
            report.warning(
                "The cluster does not name its Service network.",
                &[&format!(
                    "The values set the usual one of {}, {usual}. If yours differs, set config.serviceCIDRs.",
                    values.profile.title
                )],
            );
        }
        _ if is_right => {}
        _ => report.problem(
            &format!(
                "The Service kubernetes has the address {address}, which is not in {}.",
                join(&used)
            ),
            &["Set config.serviceCIDRs to the API server's --service-cluster-ip-range."],
        ),
    }
    Ok(())
}

/// Returns a free network for each address family of Services. `None` if `default` is right as it
/// is, or if no candidate is free.
fn replacement(
    default: &[IpNet],
    candidates: &str,
    services: &[IpNet],
    taken: &[(IpNet, String)],
) -> Option<Vec<IpNet>> {
    let family = |network: &IpNet| network.addr().is_ipv4();
    let has = |networks: &[IpNet], is_ipv4| networks.iter().any(|it| family(it) == is_ipv4);
    let families = [true, false].into_iter().filter(|it| has(services, *it));
    if overlaps(default, taken).is_none() && families.clone().all(|it| has(default, it)) {
        return None;
    }
    let mut free = [default, &parse(candidates)].concat();
    free.retain(|it| overlaps(&[*it], taken).is_none());
    let first = |is_ipv4| free.iter().copied().find(|it| family(it) == is_ipv4);
    families.map(first).collect()
}

fn report_overlaps(key: &str, used: &[IpNet], taken: &[(IpNet, String)], report: &mut Report) {
    if let Some(overlaps) = overlaps(used, taken) {
        let remedy = match key {
            "serviceCIDRs" => "It has to be the API server's --service-cluster-ip-range, and no node may have an address in it.".to_owned(),
            _ => format!("Set config.{key} to a free network."),
        };
        report.problem(&format!("{key}, {}, {overlaps}.", join(used)), &[&remedy]);
    }
}

/// Returns the end of a sentence about the taken networks that overlap `used`. `None` if none does.
fn overlaps(used: &[IpNet], taken: &[(IpNet, String)]) -> Option<String> {
    let overlap = |other: &IpNet| {
        used.iter()
            .any(|it| it.contains(other) || other.contains(it))
    };
    let found = taken.iter().filter(|it| overlap(&it.0));
    let found = list(found.map(|(network, owner)| {
        match network.prefix_len() == network.max_prefix_len() {
            true => format!("{} ({owner})", network.addr()),
            false => format!("{network} ({owner})"),
        }
    }));
    (!found.is_empty()).then(|| format!("overlaps {found}"))
}

pub(super) fn parse(text: &str) -> Vec<IpNet> {
    let networks = text.split(',').filter_map(|it| it.trim().parse().ok());
    networks.collect()
}

pub(super) fn join(networks: &[IpNet]) -> String {
    Vec::from_iter(networks.iter().map(IpNet::to_string)).join(",")
}

/// A key of the ConfigMap, its field of the configuration, and the networks to choose from.
type Role = (&'static str, fn(Configuration) -> Vec<IpNet>, &'static str);

const POD_CANDIDATES: &str =
    "10.128.0.0/14,10.40.0.0/14,172.24.0.0/14,100.72.0.0/14,fd77:6566:7400:100::/56";
const JOIN_CANDIDATES: &str =
    "100.64.0.0/16,100.88.0.0/16,172.28.0.0/16,fd77:6566:7400:1::/64,fd77:6566:7400:2::/64";
const ELSEWHERE: &str = "If your site uses these addresses elsewhere, set others.";
