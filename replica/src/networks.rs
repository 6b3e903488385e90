//! Converts the networks and ports in the ConfigMap `weft` to northd's configuration.

use ipnet::IpNet;
use weft_northd::index::{self, HostConfig, Index};
use weft_operator::Configuration;

/// Returns an error if northd cannot use the configuration.
pub fn check(configuration: &Configuration) -> Result<(), String> {
    let index = Index::new(index_config(configuration)?);
    index.map(drop).map_err(|error| error.to_string())
}

/// Returns northd's configuration. Empty lists keep northd's defaults.
///
/// # Errors
/// A text for the user, if the range of node ports is invalid.
pub fn index_config(configuration: &Configuration) -> Result<index::Config, String> {
    let mut index = index::Config {
        load_balancer_pool: configuration.load_balancer_pools.clone(),
        external_cidrs: configuration.external_cidrs.clone(),
        namespace_cidrs: configuration.namespace_cidrs.clone(),
        ..index::Config::default()
    };
    if !configuration.cluster_cidrs.is_empty() {
        index.cluster_cidrs.clone_from(&configuration.cluster_cidrs);
    }
    // northd accepts one Service network of each address family, but a cluster may have several.
    // The API server allocates from all of them, so northd only has to route the others. It does so
    // for external networks.
    let mut service_cidrs: Vec<IpNet> = Vec::new();
    for network in &configuration.service_cidrs {
        let is_of_family = |other: &IpNet| other.addr().is_ipv4() == network.addr().is_ipv4();
        match service_cidrs.iter().any(is_of_family) {
            true => index.external_cidrs.push(*network),
            false => service_cidrs.push(*network),
        }
    }
    index
        .reserved_cidrs
        .clone_from(&configuration.service_cidrs);
    if !service_cidrs.is_empty() {
        index.service_cidrs = service_cidrs;
    }
    if let Some(ports) = &configuration.node_ports {
        index.node_ports =
            weft_cni::parse_ports(ports).map_err(|error| format!("nodePorts: {error}"))?;
    }
    // Kubelets probe their pods from the node's host, so hosts always have a port in the network.
    index.hosts = Some(match configuration.join_cidrs.is_empty() {
        true => HostConfig::default(),
        false => HostConfig {
            join_cidrs: configuration.join_cidrs.clone(),
        },
    });
    Ok(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn networks(texts: &[&str]) -> Vec<IpNet> {
        let network = |text: &&str| text.parse().expect("a network");
        texts.iter().map(network).collect()
    }

    #[test]
    fn nodes_route_every_service_network_and_services_cannot_name_its_addresses() {
        let configuration = Configuration {
            service_cidrs: networks(&["10.96.0.0/16", "fd00::/112", "10.97.0.0/16"]),
            external_cidrs: networks(&["192.0.2.0/24"]),
            ..Configuration::default()
        };
        let index = index_config(&configuration).expect("it can be used");
        assert_eq!(
            index.service_cidrs,
            networks(&["10.96.0.0/16", "fd00::/112"])
        );
        assert_eq!(
            index.external_cidrs,
            networks(&["192.0.2.0/24", "10.97.0.0/16"])
        );
        assert_eq!(index.reserved_cidrs, configuration.service_cidrs);
    }

    #[test]
    fn an_empty_configuration_has_the_default_networks_and_hosts() {
        let index = index_config(&Configuration::default()).expect("it can be used");
        let expected = index::Config {
            hosts: Some(HostConfig::default()),
            ..index::Config::default()
        };
        assert_eq!(index, expected);
    }

    #[test]
    fn the_error_for_an_invalid_range_of_node_ports_names_its_key() {
        let configuration = Configuration {
            node_ports: Some("80".to_owned()),
            ..Configuration::default()
        };
        let error = check(&configuration).expect_err("no range");
        assert!(error.starts_with("nodePorts: "), "{error}");
    }
}
