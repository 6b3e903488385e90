//! Upgrade from the previous version and back, while pods exchange packets.

use std::fs;

use anyhow::{Context as _, Result, ensure};

use super::outages::{
    has_no_gap, late_pod, late_pod_answers, loses_nothing, new_pod_answers,
    replicas_have_all_nodes, set_ups, set_ups_end,
};
use super::page::Page;
use super::shop;
use crate::cluster::{Cluster, Version, eventually};
use crate::program::{program, run};

pub(crate) fn an_upgrade_loses_no_packet(cluster: &Cluster) -> Result<()> {
    let (first, last) = shop::ends(cluster)?;
    // Earlier versions store the CAs in another namespace.
    let authorities = "get secrets -A --field-selector=metadata.name=weft-authorities -o";
    let ca = format!("{authorities} jsonpath={{.items[*].data.nodes-ca\\.pem}}");
    let ca_before = cluster.kubectl(&ca)?;
    without_loss(cluster, || upgrade(cluster))?;
    new_pod_answers(cluster, first, &last.node)?;
    eventually(|| {
        let place = format!("{authorities} jsonpath={{.items[*].metadata.namespace}}");
        let place = cluster.kubectl(&place)?;
        ensure!(place == "weft-authorities", "the CAs are in {place}");
        Ok(())
    })?;
    let ca = cluster.kubectl(&ca)?;
    ensure!(ca == ca_before, "the nodes' CA was replaced");
    let images = "get pods -n weft-system -l app.kubernetes.io/component=controller -o jsonpath={.items[*].spec.containers[*].image}";
    let images = cluster.kubectl(images)?;
    ensure!(!images.contains("previous"), "still running: {images}");
    let ports = cluster.kubectl_weft("lsp-list shop")?;
    ensure!(ports.contains(&format!("(shop_{})", last.pod)), "{ports}");
    Ok(())
}

pub(crate) fn new_pods_can_share_the_blocks_of_nodes_beside_the_old_ones(
    cluster: &Cluster,
) -> Result<()> {
    let (first, last) = shop::ends(cluster)?;
    let patch = |data: &str| {
        cluster.kubectl(&format!(
            "patch configmap -n weft-system weft --type=merge --patch={{\"data\":{data}}}"
        ))
    };
    // Pods that are created before the replicas have restarted still get the previous layout.
    let gets = |length: &str| {
        eventually(|| {
            let address = start_late_pod(cluster, &last.node)?;
            ensure!(address.contains(length), "{address}");
            Ok(())
        })?;
        late_pod_answers(cluster, first)
    };
    for (data, length) in [
        (r#"{"podBlocks":"node","multicast":"false"}"#, "/32"),
        (r#"{"podBlocks":"namespace","multicast":"true"}"#, "/29"),
    ] {
        loses_nothing(cluster, first, &last.pod_address, || patch(data).map(drop))?;
        gets(length)?;
        shop::names_resolve_and_services_answer(cluster)?;
    }
    // The first release refuses keys that it does not know.
    patch(r#"{"podBlocks":null,"multicast":null}"#).map(drop)
}

/// Starts a pod on a node, and returns its annotation with the address.
fn start_late_pod(cluster: &Cluster, node: &str) -> Result<String> {
    late_pod(cluster, node)?;
    cluster.wait("wait -n shop --for=condition=Ready pod/late")?;
    cluster
        .kubectl(r"get pod -n shop late -o jsonpath={.metadata.annotations.weft\.dev/allocation}")
}

pub(crate) fn the_documented_rollback_loses_no_packet(cluster: &Cluster) -> Result<()> {
    let (first, last) = shop::ends(cluster)?;
    start_late_pod(cluster, &last.node)?;
    without_loss(cluster, || roll_back(cluster))?;
    // This pod got its address from the newer version.
    late_pod_answers(cluster, first)?;
    for node in cluster.nodes()? {
        new_pod_answers(cluster, first, &node)?;
    }
    shop::names_resolve_and_services_answer(cluster)
}

/// The step of a rollback to a lower format number. The same version takes the nodes over here.
pub(crate) fn releasing_all_nodes_loses_no_packet(cluster: &Cluster) -> Result<()> {
    let (first, last) = shop::ends(cluster)?;
    has_no_gap(cluster, first, &last.pod_address, || {
        Page::open(Version::Current, "upgrade")?.follow(cluster, "weft-format")?;
        cluster.apply(&cluster.installation(Version::Current)?)?;
        replicas_have_all_nodes(cluster)
    })?;
    new_pod_answers(cluster, first, &last.node)
}

/// Fails if an allowed packet is lost during `happens`, or if a denied one arrives.
pub(super) fn without_loss(cluster: &Cluster, happens: impl FnOnce() -> Result<()>) -> Result<()> {
    let (first, last) = shop::ends(cluster)?;
    // The first release ignores policies. A pod's first policy drops the reply to a ping that is
    // under way, because conntrack has not seen the request.
    match is_from_first_release(cluster)? {
        false => has_no_gap(cluster, first, &last.pod_address, happens),
        true => loses_nothing(cluster, first, &last.pod_address, happens),
    }
}

/// Replaces the previous version with this tree's.
pub(super) fn upgrade(cluster: &Cluster) -> Result<()> {
    for name in ["weft", "weft-cni"] {
        ensure!(
            checksum(Version::Previous, name)? != checksum(Version::Current, name)?,
            "both versions have the same {name}, so the upgrade would show nothing"
        );
    }
    await_programs(cluster, Version::Previous)?;
    if is_from_first_release(cluster)? {
        // The documented order, in which nodes are set up in turn.
        let overlay = cluster.overlay("kind");
        cluster.kubectl(&format!(
            "apply -k {overlay} -l app.kubernetes.io/component!=setup"
        ))?;
        cluster.wait(ROLLOUT)?;
    }
    install(cluster, Version::Current)
}

/// Returns to the previous version, with only those steps of the guide that it needs.
pub(super) fn roll_back(cluster: &Cluster) -> Result<()> {
    let page = Page::open(Version::Current, "upgrade")?;
    let keys = fs::read_to_string(Version::Previous.tree().join("schema/src/keys.rs"))?;
    let number = weft_schema::keys::FORMAT_NUMBER;
    if !keys.contains(&format!("FORMAT_NUMBER: u32 = {number};")) {
        page.follow(cluster, "weft-format")?;
    }
    if !cluster
        .installation(Version::Previous)?
        .contains("namespace: weft-authorities")
    {
        page.follow(cluster, "get secret")?;
    }
    install(cluster, Version::Previous)
}

fn install(cluster: &Cluster, version: Version) -> Result<()> {
    let before = set_ups(cluster)?;
    cluster.apply(&cluster.installation(version)?)?;
    cluster.wait(ROLLOUT)?;
    set_ups_end(cluster, &before, cluster.nodes()?.len())?;
    await_programs(cluster, version)?;
    replicas_have_all_nodes(cluster)
}

/// Waits until both running controllers and the CNI plugin of each node are those of a version.
fn await_programs(cluster: &Cluster, version: Version) -> Result<()> {
    let nodes = cluster.nodes()?;
    for (name, list, count) in [("weft", CONTROLLERS, 2), ("weft-cni", PLUGINS, nodes.len())] {
        let wanted = checksum(version, name)?;
        let script = format!("for file in $({list}); do cksum <$file; done | cut -d ' ' -f 1");
        eventually(|| {
            let found = nodes.iter().map(|node| cluster.on_node(node, &script));
            let found = found.collect::<Result<String>>()?;
            ensure!(
                found.lines().count() >= count && found.lines().all(|it| it == wanted),
                "{name} of {version:?} has the checksum {wanted}, but the nodes have\n{found}"
            );
            Ok(())
        })?;
    }
    Ok(())
}

fn checksum(version: Version, name: &str) -> Result<String> {
    let line = run(program("cksum").arg(version.program(name)))?;
    Ok(line.split_once(' ').context("a checksum")?.0.to_owned())
}

fn is_from_first_release(cluster: &Cluster) -> Result<bool> {
    Ok(!cluster
        .installation(Version::Previous)?
        .contains("networkpolicies"))
}

const ROLLOUT: &str = "rollout status -n weft-system deployment/weft";
/// Lists the programs of a node's running controllers.
const CONTROLLERS: &str = "pgrep -f '^/weft run' | sed 's|.*|/proc/&/exe|'";
/// Lists the CNI plugins of a node.
const PLUGINS: &str = "ls /opt/cni/bin/weft-cni /usr/lib/cni/weft-cni";
