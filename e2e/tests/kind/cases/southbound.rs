//! The southbound view of a replica, as `ovn-sbctl` shows it from outside the cluster.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result, ensure};

use super::faults::configure;
use crate::cluster::{Cluster, eventually};
use crate::program::{program, run};

pub(crate) fn ovn_sbctl_shows_the_nodes_and_their_pods(cluster: &Cluster) -> Result<()> {
    configure(cluster, "southboundPort", "6642")?;
    let nodes = cluster.nodes()?;
    eventually(|| {
        // kubectl ends if the port is not open yet.
        let mut kubectl = program("kubectl");
        kubectl.arg("--kubeconfig").arg(cluster.kubeconfig());
        kubectl.args("port-forward -n weft-system deploy/weft :6642".split(' '));
        let kubectl = kubectl.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut forwarding = kubectl.spawn()?;
        let shown = show(&mut forwarding);
        forwarding.kill()?;
        forwarding.wait()?;
        let shown = shown?;
        let has = |node| shown.contains(&format!("hostname: {node}\n"));
        ensure!(nodes.iter().all(has), "{shown}");
        ensure!(shown.contains("kube-system_coredns-"), "{shown}");
        Ok(())
    })
}

/// Runs `ovn-sbctl show` at the address that kubectl has chosen.
fn show(forwarding: &mut Child) -> Result<String> {
    let (output, mut line) = (forwarding.stdout.as_mut(), String::new());
    BufReader::new(output.context("no output")?).read_line(&mut line)?;
    let address = line.split(' ').nth(2).context("kubectl forwards nothing")?;
    run(program("ovn-sbctl").args([&format!("--db=tcp:{address}"), "--timeout=10", "show"]))
}
