//! `weft check`: whether weft can be installed on a cluster, and with which values.
//!
//! ```text
//!  kubeconfig ─▶ read ─▶ Cluster ─┬▶ answer (pure) ─▶ Answer ─▶ stdout
//!  --set, manifests/chart/profiles.yaml ─┘
//! ```
//!
//! Must not: change the cluster, or connect to a node.

mod answer;
mod balancers;
mod beside;
mod blocks;
mod cilium;
mod cluster;
mod memory;
mod platform;
mod webhooks;

mod networks;
mod nodes;
mod profile;
mod read;
mod rivals;
mod taints;
#[cfg(test)]
mod tests;
mod values;

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use weft_inspect::Answer;

use crate::arguments::kubeconfig::Kubeconfig;
use crate::inspect;
use crate::terminal::in_one_line;

/// Options of `weft check`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft check
  weft check --context production --json | jq .values
  weft check --set openvswitch.install=false
  weft check --set mode=policy-only
  weft check --set config.migrateFrom=10.244.0.0/16

It only reads from the API server, so it cannot test the nodes' firewalls and kernels. After the installation, weft doctor does.
Exit status: 0 install with the printed values, 1 a problem is in the way, 2 wrong usage, 3 not known.")]
pub(crate) struct Check {
    /// Value of the Helm chart that you plan to install with; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = values::parse)]
    set: Vec<(String, String)>,

    /// Print one line of JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    kubeconfig: Kubeconfig,
}

/// Runs the command, and returns its exit status.
pub(crate) fn main(arguments: &Check) -> Result<ExitCode> {
    let runtime = inspect::runtime()?;
    let answer = match runtime.block_on(read::cluster(arguments)) {
        Ok(cluster) => answer::of_cluster(&cluster, &arguments.set.iter().cloned().collect()),
        Err(error) => Answer::unknown(&in_one_line(&error)),
    };
    inspect::print_as(&answer, arguments.json)?;
    Ok(ExitCode::from(answer.exit as u8))
}
