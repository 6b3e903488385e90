//! The command line, and the clusters that it describes.

use std::env;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum, value_parser};

use crate::api::ServerKind;
use crate::workload::Workload;

/// Measures how weft grows with the cluster, on simulated nodes. Needs root.
///
/// Prints progress to standard error, and a table at the end or after Ctrl-C. The exit status is 1
/// if a cluster has reached a limit or has failed.
#[derive(Debug, Parser)]
#[command(after_help = r#"Examples:
  make bench-scale
      125 to 5,000 nodes, then 125 nodes with a real API server
  SCALE="--nodes 125,250 --steps start,node,pod" make bench-scale
      two sizes, and only some steps
  SCALE="--real 125" make bench-scale
      12,500 pods in etcd and kube-apiserver
  SCALE="--nodes 250 --pods-per-node 240 --kubeadm --steps start" make bench-scale
      60,000 pods in kubeadm's /16
  SCALE="--nodes 1000 --steps churn --churn-seconds 330 --logs /tmp/logs" make bench-scale
      pods come and go for longer than the time between two audits
  SCALE="--from scale.json --svg docs/performance/growth.svg" make bench-scale
      draws the figures that an earlier run has written with --json"#)]
pub(crate) struct Arguments {
    /// Sizes to measure with a stand-in for the API server [default: 125,250,500,1000,5000]
    #[arg(long, value_name = "NODES", value_delimiter = ',', value_parser = value_parser!(u16).range(2..=20_000))]
    nodes: Vec<u16>,

    /// Sizes to measure with etcd and kube-apiserver from PATH [default: 125, unless --nodes is
    /// given]
    #[arg(long, value_name = "NODES", value_delimiter = ',', value_parser = value_parser!(u16).range(2..=20_000))]
    real: Vec<u16>,

    /// Steps to measure. start always runs, because the others need it [default: all but
    /// record]
    #[arg(long, value_enum, value_name = "STEPS", value_delimiter = ',')]
    steps: Vec<Step>,

    /// The program to measure
    #[arg(long, default_value = "target/release/weft", value_name = "FILE")]
    pub(crate) weft: PathBuf,

    /// Pods for each node, up to --pods-max in all
    #[arg(long, default_value_t = 100, value_name = "COUNT", value_parser = value_parser!(u16).range(5..=250))]
    pods_per_node: u16,

    /// Most pods of a cluster
    #[arg(long, default_value_t = 150_000, value_name = "COUNT", value_parser = value_parser!(u32).range(10..))]
    pods_max: u32,

    /// Services for each node, up to 10,000 in all
    #[arg(long, default_value_t = 10, value_name = "COUNT")]
    services_per_node: u16,

    /// NetworkPolicies for each node, up to 10,000 in all
    #[arg(long, default_value_t = 10, value_name = "COUNT")]
    policies_per_node: u16,

    /// Use kubeadm's 10.244.0.0/16 with a /24 for each node, instead of 10.128.0.0/10
    #[arg(long)]
    kubeadm: bool,

    /// Only enforce policy, beside another pod network
    #[arg(long, conflicts_with = "kubeadm")]
    policy_only: bool,

    /// Replicas that run in the steps node, pod, churn, reconnect and faults
    #[arg(long, default_value_t = 2, value_name = "COUNT", value_parser = value_parser!(u8).range(1..=3))]
    pub(crate) replicas: u8,

    /// Repetitions in the steps node and pod
    #[arg(long, default_value_t = 5, value_name = "COUNT", value_parser = value_parser!(u8).range(1..))]
    pub(crate) rounds: u8,

    /// Pods that come and go in a second
    #[arg(long, default_value_t = 100, value_name = "PODS", value_parser = value_parser!(u32).range(1..=1_000))]
    pub(crate) churn_rate: u32,

    /// Duration of the steps churn and faults
    #[arg(long, default_value_t = 30, value_name = "SECONDS", value_parser = value_parser!(u16).range(1..))]
    pub(crate) churn_seconds: u16,

    /// Time after which a size ends, and larger ones are skipped
    #[arg(long, default_value_t = 30, value_name = "MINUTES", value_parser = value_parser!(u16).range(1..))]
    pub(crate) time_limit: u16,

    /// Memory of one replica above which a size ends, and larger ones are skipped
    #[arg(long, default_value_t = 8192, value_name = "MIB")]
    pub(crate) memory_limit: u64,

    /// Keep the logs of weft in this directory
    #[arg(long, value_name = "DIR")]
    pub(crate) logs: Option<PathBuf>,

    /// Also write the figures to this file, as JSON
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,

    /// Also draw the growth into this file, as SVG
    #[arg(long, value_name = "FILE")]
    pub(crate) svg: Option<PathBuf>,

    /// Measure nothing, and read the figures from files of --json. For a size in several files, the
    /// last one counts
    #[arg(long, value_name = "FILES", value_delimiter = ',', conflicts_with_all = ["nodes", "real", "steps"])]
    pub(crate) from: Vec<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Step {
    /// One process fills empty switches
    Start,
    /// One process starts again, and the switches have their flows
    Restart,
    /// One process records connections between all pods
    Record,
    /// A node joins, with one pod
    Node,
    /// A namespace gets its first pod on a node; a policy gets a peer
    Pod,
    /// Pods come and go
    Churn,
    /// The same while a tenth of the nodes, at most 100, return with empty switches
    Reconnect,
    /// The same while other nodes are slow, hang, are dead or lie
    Faults,
    /// The leader of three replicas is killed
    Takeover,
}

impl Arguments {
    /// Reports mistakes that would otherwise show only after a long measurement.
    pub(crate) fn check(&self) -> Result<()> {
        let weft = self.weft.display();
        ensure!(self.weft.is_file(), "{weft} does not exist; run make build");
        for (option, file) in [("--json", &self.json), ("--svg", &self.svg)] {
            let directory = file.as_deref().and_then(|file| file.parent());
            if let Some(directory) = directory.filter(|it| !it.as_os_str().is_empty()) {
                let name = directory.display();
                ensure!(directory.is_dir(), "{option}: create the directory {name}");
            }
        }
        let workloads = self.workloads();
        ensure!(
            !self.kubeadm || workloads.iter().all(|it| it.nodes <= 256),
            "--kubeadm has addresses for 256 nodes; give smaller sizes with --nodes"
        );
        if workloads.iter().any(|it| it.server == ServerKind::Real) {
            let path = env::var_os("PATH").unwrap_or_default();
            for program in ["etcd", "kube-apiserver"] {
                ensure!(
                    env::split_paths(&path).any(|it| it.join(program).is_file()),
                    "{program} is not on PATH; install it, or measure with --nodes alone"
                );
            }
        }
        Ok(())
    }

    /// The step `record` runs only on request, because its entries would load all later steps.
    pub(crate) fn wants(&self, step: Step) -> bool {
        self.steps.is_empty() && step != Step::Record || self.steps.contains(&step)
    }

    /// Returns the clusters in the order of their measurement.
    pub(crate) fn workloads(&self) -> Vec<Workload> {
        let (nodes, real) = match self.nodes.is_empty() && self.real.is_empty() {
            true => (&[125, 250, 500, 1000, 5000][..], &[125][..]),
            false => (&self.nodes[..], &self.real[..]),
        };
        let nodes = nodes.iter().map(|it| (ServerKind::StandIn, *it));
        let mut sizes: Vec<_> = nodes.collect();
        sizes.extend(real.iter().map(|it| (ServerKind::Real, *it)));
        sizes.sort();
        sizes.dedup();
        let workload = |(server, nodes): (ServerKind, u16)| {
            let times = |each: u16| usize::from(nodes) * usize::from(each);
            Workload {
                server,
                nodes: nodes.into(),
                pods: times(self.pods_per_node).min(self.pods_max as usize),
                services: times(self.services_per_node).min(OBJECTS_MAX),
                policies: times(self.policies_per_node).min(OBJECTS_MAX),
                is_kubeadm: self.kubeadm,
                is_policy_only: self.policy_only,
            }
        };
        sizes.into_iter().map(workload).collect()
    }
}

/// The number of Services that Kubernetes supports.
const OBJECTS_MAX: usize = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_sizes_end_at_the_limits_of_kubernetes() {
        let workloads = Arguments::parse_from(["scale"]).workloads();
        let sizes = workloads.iter().map(|it| (it.nodes, it.pods, it.services));
        let expected = [
            (1_000, 100_000, 10_000),
            (5_000, 150_000, 10_000),
            (125, 12_500, 1_250),
        ];
        assert_eq!(sizes.skip(3).collect::<Vec<_>>(), expected);
        assert_eq!(workloads[5].server, ServerKind::Real);
    }
}
