//! The command line of `make bench-ovn`, and the workloads that it describes.

use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use clap::{Args, value_parser};
use weft_fabric::sandbox;

use super::workload::{Layout, TENANT_PODS, Workload};

/// Give weft and OVN the same work on real switches, and print the ratios; needs root
///
/// Prints progress to standard error, and tables at the end or after Ctrl-C. The exit status is 1
/// if a system has failed or the time limit was reached. A missed target does not change it.
#[derive(Debug, Args)]
#[command(after_help = r#"Examples:
  make bench-ovn
      20 nodes and 2,000 pods, then with 1,000 Services and 1,000 ACLs,
      then as 200 tenants of Neutron
  OVN="--nodes 3 --pods 30 --added 20 --rounds 1" make bench-ovn
      a quick trial
  OVN="--json ovn.json --svg ovn.svg" make bench-ovn
      keeps the figures, and draws them
  OVN="--from ovn.json --svg ovn.svg" make bench-ovn
      draws them again without measuring
  OVN_FROM=trixie make bench-ovn
      with the OVN of this suite of Debian. OVN_FROM=host uses this machine's"#)]
pub(crate) struct Arguments {
    /// Nodes, each with a real Open vSwitch
    #[arg(long, default_value_t = 20, value_name = "COUNT", value_parser = value_parser!(u8).range(1..=200))]
    nodes: u8,

    /// Pods, 40 in each namespace
    #[arg(long, default_value_t = 2_000, value_name = "COUNT", value_parser = value_parser!(u16).range(2..=10_000))]
    pods: u16,

    /// Services of the second workload [default: half as many as pods]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(..=10_000))]
    services: Option<u16>,

    /// ACLs of the second workload. Without ACLs and Services it is skipped [default: half as many
    /// as pods]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(..=10_000))]
    acls: Option<u16>,

    /// Tenants of the third workload, each with a router, a gateway, a security group and 10 ports
    /// with DHCP. 0 skips it [default: a tenth as many as pods, at most 250]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u8).range(..=250))]
    tenants: Option<u8>,

    /// Measure only the third workload
    #[arg(long, conflicts_with_all = ["services", "acls", "switch_per"])]
    only_tenants: bool,

    /// Which pods share a logical switch
    #[arg(long, value_enum, default_value_t = Layout::Namespace)]
    switch_per: Layout,

    /// Pods that each of the two series adds one by one. A series ends after 90 seconds
    #[arg(long, default_value_t = 100, value_name = "COUNT", value_parser = value_parser!(u16).range(1..))]
    pub(super) added: u16,

    /// Turns of each system with each workload. A round that would exceed the time limit is skipped
    #[arg(long, default_value_t = 3, value_name = "COUNT", value_parser = value_parser!(u8).range(1..))]
    pub(super) rounds: u8,

    /// Time after which the measurement ends with the figures so far
    #[arg(long, default_value_t = 60, value_name = "MINUTES", value_parser = value_parser!(u16).range(1..))]
    pub(super) time_limit: u16,

    /// The program to measure
    #[arg(long, default_value = "target/release/weft", value_name = "FILE")]
    pub(super) weft: PathBuf,

    /// Keep the warnings of weft and OVN in this directory
    #[arg(long, value_name = "DIR")]
    pub(super) logs: Option<PathBuf>,

    /// Also write the figures of all turns to this file, as JSON
    #[arg(long, value_name = "FILE")]
    pub(super) json: Option<PathBuf>,

    /// Also draw the comparison into this file, as SVG
    #[arg(long, value_name = "FILE")]
    pub(super) svg: Option<PathBuf>,

    /// Measure nothing, and read the figures from a file of --json
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nodes", "pods", "services", "acls", "tenants", "only_tenants", "switch_per", "added", "rounds", "dry_run"])]
    pub(super) from: Option<PathBuf>,

    /// Only check the options, and print the workloads
    #[arg(long)]
    pub(super) dry_run: bool,
}

impl Arguments {
    /// Reports mistakes that would otherwise show only after a long measurement.
    pub(super) fn check(&self) -> Result<()> {
        for (option, file) in [("--json", &self.json), ("--svg", &self.svg)] {
            let Some(file) = file else { continue };
            ensure!(
                !file.is_dir(),
                "{option}: {} is a directory; name a file",
                file.display()
            );
            let file = std::path::absolute(file)?;
            let directory = file.parent().unwrap_or(&file);
            let name = directory.display();
            ensure!(directory.is_dir(), "{option}: create the directory {name}");
            if let Some(private) = sandbox::hidden_by(directory) {
                bail!("{option}: the measurement has its own {private}; choose another directory");
            }
        }
        if self.from.is_some() {
            return Ok(());
        }
        let weft = self.weft.display();
        ensure!(self.weft.is_file(), "{weft} does not exist; run make build");
        ensure!(
            self.pods >= 2 * u16::from(self.nodes),
            "each node needs two pods; give --pods {} or more",
            2 * u16::from(self.nodes)
        );
        let workloads = self.workloads();
        ensure!(
            !workloads.is_empty(),
            "nothing to measure; give --tenants 1 or more"
        );
        for workload in workloads {
            // Two series of pods are added, and then one pod on each node.
            let pods = workload.pods + 2 * usize::from(self.added) + workload.nodes;
            ensure!(
                (0..pods).all(|pod| workload.address(pod).host < 255),
                "with the added pods, a switch would have more pods than its /24 holds; lower --added, or with --switch-per node give more --nodes"
            );
        }
        Ok(())
    }

    /// Returns the workloads in the order of their measurement.
    pub(super) fn workloads(&self) -> Vec<Workload> {
        let count = |given: Option<u16>| usize::from(given.unwrap_or(self.pods / 2));
        let plain = Workload {
            nodes: self.nodes.into(),
            pods: self.pods.into(),
            services: 0,
            acls: 0,
            switch_per: self.switch_per,
        };
        let full = Workload {
            services: count(self.services),
            acls: count(self.acls),
            ..plain
        };
        let mut workloads = vec![plain, full];
        workloads.dedup();
        if self.only_tenants {
            workloads.clear();
        }
        let tenants = self.tenants.map(usize::from);
        let tenants = tenants.unwrap_or(250.min(plain.pods / TENANT_PODS));
        workloads.extend((tenants > 0).then_some(Workload {
            pods: tenants * TENANT_PODS,
            switch_per: Layout::Tenant,
            ..plain
        }));
        workloads
    }
}
