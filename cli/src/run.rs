//! `weft run`, `weft northd`, `weft controller`: the long-running parts, together or each alone.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use weft_northd::{
    index::{self, HostConfig},
    kubernetes,
};
use weft_ovsdb::{Passive, Remote};
use weft_replica::internal::{run_alone, run_northd_alone};
use weft_replica::{ClusterConfig, Config, NorthboundConfig};
use weft_schema::host_ports;
use weft_schema::internal::settings::{Features, PodBlocks};

use crate::{
    arguments::{Controller, Network, Northd, Run, Sessions, Source},
    certificates, nb, shutdown, status,
};

/// `weft run`.
pub(crate) async fn run(mut arguments: Run) -> Result<()> {
    let cancel = shutdown::on_signal()?;
    let database = arguments.nb_listen.iter().find_map(|listen| match listen {
        Passive::Unix(path) => Some(path.as_path()),
        _ => None,
    });
    serve_status(&mut arguments.sessions, database);
    let certificates = &arguments.certificates;
    // Without a private key, this process is a replica in the cluster that it serves. The CAs in its Secrets sign the certificate.
    if arguments.source.kubernetes && certificates.private_key.is_none() {
        return Ok(weft_replica::run_in_cluster(cluster_config(arguments)?, cancel).await?);
    }
    let features = features(&arguments.network, &arguments.source);
    let config = Config {
        northbound: NorthboundConfig {
            file: arguments.nb_db,
            listen: arguments.nb_listen,
            tls: certificates::northbound(certificates)?,
        },
        nodes_tls: certificates::nodes(certificates, &arguments.sessions.nodes_certificates)?,
        index: index_config(arguments.network, &arguments.source),
        source: source(arguments.source),
        sessions: sessions(arguments.sessions),
    };
    Ok(run_alone(config, features, cancel).await?)
}

/// `weft northd`.
pub(crate) async fn northd(arguments: Northd) -> Result<()> {
    let cancel = shutdown::on_signal()?;
    let northbound = nb::connect(arguments.nb, &arguments.certificates)?;
    let features = features(&arguments.network, &arguments.source);
    let index = index_config(arguments.network, &arguments.source);
    let source = source(arguments.source);
    Ok(run_northd_alone(source, index, features, northbound, cancel).await?)
}

/// `weft controller`.
pub(crate) async fn controller(mut arguments: Controller) -> Result<()> {
    let database = match &arguments.nb {
        Remote::Unix(path) => Some(path.as_path()),
        _ => None,
    };
    serve_status(&mut arguments.sessions, database);
    let cancel = shutdown::on_signal()?;
    let northbound = nb::connect(arguments.nb, &arguments.certificates)?;
    let certificates = &arguments.sessions.nodes_certificates;
    let nodes_tls = certificates::nodes(&arguments.certificates, certificates)?;
    let sessions = sessions(arguments.sessions);
    let controller =
        weft_replica::run_controller(arguments.nodes, sessions, nodes_tls, northbound, cancel);
    Ok(controller.await?)
}

/// Chooses a status socket if none was given. `database` is the unix socket of the northbound database.
fn serve_status(sessions: &mut Sessions, database: Option<&Path>) {
    if sessions.status_socket.is_none() {
        sessions.status_socket = status::default_socket(database);
    }
}

fn cluster_config(arguments: Run) -> Result<ClusterConfig> {
    ensure!(
        arguments.network.is_default(),
        "the ConfigMap weft configures the networks of a cluster: leave out --cluster-cidr, --join-cidr and the like"
    );
    let (source, cluster) = (arguments.source, arguments.cluster);
    Ok(ClusterConfig {
        api_server: source.api_server(),
        configured_api_server: source.api_server.filter(|url| !url.is_empty()),
        record_api: source.record_api,
        namespace: cluster.namespace,
        replica: cluster.replica,
        certificates: cluster.certificates,
        listen: arguments.nb_listen,
        sessions: sessions(arguments.sessions),
    })
}

fn source(source: Source) -> weft_replica::Source {
    let api_server = source.api_server();
    match (source.manifests, source.nodes) {
        (Some(manifests), Some(nodes)) => weft_replica::Source::Files { manifests, nodes },
        _ => weft_replica::Source::Kubernetes(kubernetes::Way {
            api_server,
            record: source.record_api,
        }),
    }
}

fn sessions(sessions: Sessions) -> weft_replica::Sessions {
    weft_replica::Sessions {
        probe: Duration::from_secs(sessions.probe_interval),
        record: sessions.record,
        status_socket: sessions.status_socket,
        metrics: sessions.metrics_listen,
    }
}

/// Without its ConfigMap, weft cannot tell a new cluster from an upgraded one that may be rolled back.
fn features(network: &Network, source: &Source) -> Features {
    let pod_blocks = match (network.pod_blocks.as_deref(), source.kubernetes) {
        (Some("node"), _) | (None, false) => PodBlocks::OfNode,
        _ => PodBlocks::OfNamespace,
    };
    Features {
        pod_blocks,
        ..Features::default()
    }
}

/// northd's configuration. Options that were not given keep its defaults.
fn index_config(network: Network, source: &Source) -> index::Config {
    let mut index = index::Config {
        load_balancer_pool: network.load_balancer_pool,
        external_cidrs: network.external_cidr,
        namespace_cidrs: network.namespace_cidr,
        ..index::Config::default()
    };
    if !network.cluster_cidr.is_empty() {
        index.cluster_cidrs = network.cluster_cidr;
    }
    if !network.service_cidr.is_empty() {
        index.service_cidrs = network.service_cidr;
    }
    if let Some(node_ports) = network.node_ports {
        if let Some(notice) = host_ports::notice(&node_ports) {
            tracing::warn!("{notice}");
        }
        index.node_ports = node_ports;
    }
    // In a Kubernetes cluster, kubelets probe their pods from the node's host, so hosts must have a port in the network.
    let has_hosts = network.hosts || source.kubernetes;
    index.hosts = has_hosts.then(|| match network.join_cidr {
        join_cidrs if join_cidrs.is_empty() => HostConfig::default(),
        join_cidrs => HostConfig { join_cidrs },
    });
    index
}
