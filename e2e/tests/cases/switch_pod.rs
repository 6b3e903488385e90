//! The scripts of the Open vSwitch pod, run on a node with the real kernel and database.

use std::sync::Arc;

use anyhow::{Context, ensure};
use serde_json::Value;
use weft_fabric::node::Node;

use super::lab;

pub(super) async fn the_pod_asks_the_kernel_for_its_datapath_and_raises_its_descriptors()
-> anyhow::Result<()> {
    choose_datapath(FAMILY).await
}

/// The script asks for a netlink family that no kernel has.
pub(super) async fn the_pod_reports_a_kernel_without_the_datapath_and_falls_back_to_userspace()
-> anyhow::Result<()> {
    choose_datapath("no_datapath").await
}

/// The netlink family of the kernel's datapath.
const FAMILY: &str = "ovs_datapath";

async fn choose_datapath(family: &str) -> anyhow::Result<()> {
    lab::run(1, "", async |lab| {
        let node = Arc::clone(&lab.fabric.nodes()[0]);
        let script = of_vswitchd("/args/0")?.replace(FAMILY, family);
        let (start, _) = script.split_once("[ \"$DATAPATH\" != netdev ] || exec").context(script.clone())?;
        let has_datapath = family == FAMILY;
        lab.expect("its kernel has no Open vSwitch datapath");
        let automatic = if has_datapath { "auto" } else { "netdev" };
        for (setting, chosen) in [("auto", automatic), ("system", "system"), ("netdev", "netdev")] {
            let script = format!(
                "ulimit -Sn 1024; DATAPATH={setting}\n{start}\n[ $(ulimit -Sn) -gt 1024 ]; echo $DATAPATH"
            );
            let output = node.run("sh", &["-ec", &script]).await?;
            ensure!(output.trim() == chosen, "{setting}: {output}");
            let problem = external_id(&node, "weft-problem-datapath").await?;
            let is_expected = !has_datapath && setting != "netdev";
            ensure!(problem.contains("modprobe") == is_expected, "{setting}: {problem}");
            if setting == "auto" && is_expected {
                lab.await_log(&["forwards slowly in userspace"]).await?;
            }
        }
        Ok(())
    })
    .await
}

pub(super) async fn a_table_of_connections_that_fills_up_is_reported() -> anyhow::Result<()> {
    lab::run(1, "", async |lab| {
        let node = Arc::clone(&lab.fabric.nodes()[0]);
        let table = "/proc/sys/net/netfilter/nf_conntrack";
        let limit = node.run("cat", &[&format!("{table}_max")]).await?;
        report_host(&node).await?;
        let recorded = external_id(&node, "weft-connections").await?;
        ensure!(recorded == format!("0/{}", limit.trim()), "{recorded}");
        // The limit belongs to the whole machine, so files stand in for a full table.
        std::fs::write(node.directory().join("table_count"), "117965\n")?;
        std::fs::write(node.directory().join("table_max"), "131072\n")?;
        lab.expect("conntrack table");
        let probe = of_vswitchd(PROBE)?.replace(table, "table");
        node.run("sh", &["-c", &probe]).await?;
        lab.await_log(&["90 % full", "nf_conntrack_max=262144"])
            .await?;
        Ok(())
    })
    .await
}

/// Runs the script with which the pod regularly reports the state of its host.
pub(super) async fn report_host(node: &Node) -> anyhow::Result<()> {
    node.run("sh", &["-c", &of_vswitchd(PROBE)?]).await?;
    Ok(())
}

const PROBE: &str = "/livenessProbe/exec/command/2";

/// Returns a text in the container `ovs-vswitchd`, by its JSON pointer.
fn of_vswitchd(pointer: &str) -> anyhow::Result<String> {
    let manifest = include_str!("../../../manifests/base/openvswitch.yaml");
    let manifest: Value = serde_saphyr::from_str(manifest)?;
    let text = manifest.pointer(&format!("/spec/template/spec/containers/1{pointer}"));
    let text = text.and_then(Value::as_str).context(pointer.to_owned())?;
    Ok(text.to_owned())
}

async fn external_id(node: &Node, key: &str) -> anyhow::Result<String> {
    let key = format!("external_ids:{key}");
    let words = ["--if-exists", "get", "open_vswitch", ".", &key];
    let value = node.vsctl(&words).await?;
    Ok(value.trim().trim_matches('"').to_owned())
}
