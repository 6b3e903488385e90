//! `weft run`, `weft northd`, `weft controller`: the long-running parts, together or each alone.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, ensure};
use weft_northd::{
    index::{self, HostConfig},
    kubernetes,
};
use weft_ovsdb::Passive;
use weft_replica::internal::{
    SouthboundConfig, run_alone, run_northd_alone, run_or_stand_by, run_replica,
};
use weft_replica::{ClusterConfig, Config, NorthboundConfig};
use weft_schema::host_ports;
use weft_schema::internal::settings::{Announce, Features, PodBlocks, Values, port_range};

use crate::{
    arguments::{Certificates, Controller, Network, Northd, Run, Sessions, Source},
    certificates, nb, shutdown, status,
};

/// `weft run`.
pub(crate) async fn run(mut arguments: Run) -> Result<()> {
    let cancel = shutdown::on_signal()?;
    serve_status(&mut arguments.sessions, first_socket(&arguments.nb_listen));
    let certificates = &arguments.certificates;
    let view = southbound(&arguments.sessions, certificates)?;
    // Without a private key, this process is a replica in the cluster that it serves. The CAs in
    // its Secrets sign the certificate.
    if arguments.source.kubernetes && certificates.private_key.is_none() {
        return Ok(run_replica(cluster_config(arguments)?, view, cancel).await?);
    }
    let (index, features) = northd_config(&arguments.network, &arguments.source)?;
    let config = Config {
        northbound: NorthboundConfig {
            file: arguments.nb_db,
            listen: arguments.nb_listen,
            tls: certificates::northbound(certificates)?,
        },
        nodes_tls: certificates::nodes(certificates, &arguments.sessions.nodes_certificates)?,
        index,
        source: source(arguments.source),
        sessions: sessions(arguments.sessions),
    };
    Ok(run_alone(config, features, view, arguments.http_rules_file, cancel).await?)
}

/// `weft northd`.
pub(crate) async fn northd(arguments: Northd) -> Result<()> {
    let cancel = shutdown::on_signal()?;
    let northbound = nb::connect(arguments.nb, &arguments.certificates)?;
    let (index, features) = northd_config(&arguments.network, &arguments.source)?;
    let source = source(arguments.source);
    Ok(run_northd_alone(source, index, features, northbound, cancel).await?)
}

/// `weft controller`.
pub(crate) async fn controller(mut arguments: Controller) -> Result<()> {
    serve_status(&mut arguments.sessions, arguments.nb.socket());
    let cancel = shutdown::on_signal()?;
    let is_cluster = arguments.nb.is_cluster();
    let northbound = (
        nb::connect(arguments.nb, &arguments.certificates)?,
        is_cluster,
    );
    let certificates = &arguments.sessions.nodes_certificates;
    let nodes_tls = certificates::nodes(&arguments.certificates, certificates)?;
    let view = southbound(&arguments.sessions, &arguments.certificates)?;
    let sessions = sessions(arguments.sessions);
    Ok(run_or_stand_by(
        arguments.nodes,
        sessions,
        nodes_tls,
        northbound,
        view,
        cancel,
    )
    .await?)
}

/// Returns the first unix socket among these addresses.
fn first_socket(listen: &[Passive]) -> Option<&Path> {
    listen.iter().find_map(|listen| match listen {
        Passive::Unix(path) => Some(path.as_path()),
        _ => None,
    })
}

/// Chooses a status socket if none was given. `database` is the unix socket of the northbound
/// database.
fn serve_status(sessions: &mut Sessions, database: Option<&Path>) {
    if sessions.status_socket.is_none() {
        sessions.status_socket = status::default_socket(database);
    }
}

/// Returns the configuration of the view of `OVN_Southbound` that `--sb-listen` serves. Its clients
/// have the same CA as those of the northbound database, or that of the nodes.
fn southbound(sessions: &Sessions, certificates: &Certificates) -> Result<SouthboundConfig> {
    let listen = sessions.sb_listen.clone();
    let tls =
        match listen.iter().any(|it| matches!(it, Passive::Ssl { .. })) {
            // The view listens late, so a missing option is reported here.
            true => Some(certificates::northbound(certificates)?.context(
                "--sb-listen with pssl: needs --private-key, --certificate and --ca-cert",
            )?),
            false => None,
        };
    let nodes = || certificates::nodes(certificates, &sessions.nodes_certificates);
    let tls = tls.map(|own| nodes().map(|it| weft_stream::internal::with_guests(own, it)));
    let socket = first_socket(&listen).unwrap_or(Path::new(status::DEFAULT_SOCKET));
    let default_file = (!listen.is_empty()).then(|| socket.with_file_name("sb-view.db"));
    Ok(SouthboundConfig {
        file: sessions.sb_db.clone().or(default_file),
        listen,
        tls: tls.transpose()?,
        loopback_port: None,
    })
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

/// Returns northd's configuration. Options that were not given keep its defaults.
fn northd_config(network: &Network, source: &Source) -> Result<(index::Config, Features)> {
    let mut values = Values::default();
    // Without its ConfigMap, weft cannot tell a new cluster from an upgraded one that may be rolled
    // back.
    if !source.kubernetes {
        values.features.pod_blocks = PodBlocks::OfNode;
        if network.hosts {
            values.features.announce = Announce::Layer2;
        }
    }
    network.read(&mut values).map_err(Error::msg)?;
    values.check().map_err(Error::msg)?;
    let mut index = index::Config {
        load_balancer_pool: values.load_balancer_pools,
        external_cidrs: values.external_cidrs,
        namespace_cidrs: values.namespace_cidrs,
        ..index::Config::default()
    };
    if !values.cluster_cidrs.is_empty() {
        index.cluster_cidrs = values.cluster_cidrs;
    }
    if !values.service_cidrs.is_empty() {
        index.service_cidrs = values.service_cidrs;
    }
    if let Some(text) = values.node_ports {
        index.node_ports = port_range(&text).map_err(Error::msg)?;
        if let Some(notice) = host_ports::notice(&index.node_ports) {
            tracing::warn!("{notice}");
        }
    }
    // In a Kubernetes cluster, kubelets probe their pods from the node's host, so hosts must have a
    // port in the network.
    let has_hosts = network.hosts || source.kubernetes;
    index.hosts = has_hosts.then(|| match values.join_cidrs {
        join_cidrs if join_cidrs.is_empty() => HostConfig::default(),
        join_cidrs => HostConfig { join_cidrs },
    });
    Ok((index, values.features))
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};
    use weft_schema::internal::settings::networks;

    use super::*;

    fn config(words: &str) -> Result<(index::Config, Features)> {
        let parser = Northd::augment_args(clap::Command::new("northd")).no_binary_name(true);
        let northd = Northd::from_arg_matches(&parser.try_get_matches_from(words.split(' '))?)?;
        northd_config(&northd.network, &northd.source)
    }

    #[test]
    fn the_options_of_the_table_reach_northd() {
        let (index, _) = config(
            "--kubernetes --hosts --node-ports=2000-2100 --join-cidr=100.70.0.0/16 \
             --external-cidr=192.0.2.0/25,192.0.2.128/25 --external-cidr=2001:db8::/64",
        )
        .unwrap();
        assert_eq!(index.node_ports, 2000..=2100);
        assert_eq!(
            Ok(index.hosts.unwrap().join_cidrs),
            networks("100.70.0.0/16")
        );
        assert_eq!(
            Ok(index.external_cidrs),
            networks("192.0.2.0/25,192.0.2.128/25,2001:db8::/64")
        );
        assert_eq!(index.cluster_cidrs, index::Config::default().cluster_cidrs);
        for wrong in [
            "--node-ports=1-2",
            "--hosts --node-ports=80",
            "--hosts --node-ports=",
            "--pod-blocks=pod",
            "--announce=layer2",
            "--hosts --encryption=ipsec --encapsulation=none",
            "--hosts --watch-interval=49",
            "--load-balancer-pool=192.0.2.1/24",
            "--load-balancer-pool=192.0.2.9-192.0.2.1",
        ] {
            assert!(config(&format!("--kubernetes {wrong}")).is_err(), "{wrong}");
        }
    }

    #[test]
    fn addresses_are_announced_by_default_only_from_files_and_with_hosts() {
        for (words, expected) in [
            ("--manifests=m --nodes=n", false),
            ("--manifests=m --nodes=n --hosts", true),
            ("--manifests=m --nodes=n --hosts --announce=none", false),
            ("--kubernetes --hosts", false),
            ("--kubernetes --hosts --announce=layer2", true),
        ] {
            assert_eq!(config(words).unwrap().1.announces(), expected, "{words}");
        }
        let (index, features) = config(
            "--kubernetes --hosts --watch-interval=1000 --load-balancer-pool=192.0.2.1-192.0.2.2",
        )
        .unwrap();
        assert_eq!(features.watch_interval, 1000);
        assert_eq!(index.load_balancer_pool.len(), 2);
    }

    #[test]
    fn the_default_of_pod_blocks_depends_on_the_source() {
        for (words, expected) in [
            ("--manifests=m --nodes=n", PodBlocks::OfNode),
            (
                "--manifests=m --nodes=n --pod-blocks=namespace",
                PodBlocks::OfNamespace,
            ),
            ("--kubernetes", PodBlocks::OfNamespace),
            ("--kubernetes --pod-blocks=node", PodBlocks::OfNode),
        ] {
            assert_eq!(config(words).unwrap().1.pod_blocks, expected, "{words}");
        }
    }
}
