//! Upgrade from the previous version and back, while pods exchange packets.

use anyhow::{Context as _, Result, ensure};

use super::outages::{
    late_pod, late_pod_answers, loses_nothing, new_pod_answers, set_ups, set_ups_end,
};
use super::shop;
use super::strangers::Strangers;
use crate::cluster::{Cluster, eventually};
use crate::program::{program, run};

pub(crate) fn an_upgrade_loses_no_packet(cluster: &Cluster) -> Result<()> {
    let (first, last) = shop::ends(cluster)?;
    // Earlier versions store the CAs in another namespace.
    let authorities = "get secrets -A --field-selector=metadata.name=weft-authorities -o";
    let ca = format!("{authorities} jsonpath={{.items[*].data.nodes-ca\\.pem}}");
    let ca_before = cluster.kubectl(&ca)?;
    let is_from_first_release = !cluster.previous_manifests()?.contains("networkpolicies");
    let upgrade = || {
        loses_nothing(cluster, first, &last.pod_address, || {
            let apply = format!("apply -k {}", cluster.overlay("kind"));
            let rollout = "rollout status -n weft-system deployment/weft";
            if is_from_first_release {
                // The documented order, in which nodes are set up in turn.
                cluster.kubectl(&format!("{apply} -l app.kubernetes.io/component!=setup"))?;
                cluster.wait(rollout)?;
            }
            let before = set_ups(cluster)?;
            cluster.kubectl(&apply)?;
            cluster.wait(rollout)?;
            set_ups_end(cluster, &before, cluster.nodes()?.len())
        })
    };
    // If the previous version ignores policies, the next case adds them. A pod's first policy drops
    // the answer to a ping that is under way, because conntrack has not seen the request.
    match is_from_first_release {
        false => Strangers::start(cluster)?.stay_out(upgrade)?,
        true => upgrade()?,
    }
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
    let (before, manifests) = (set_ups(cluster)?, cluster.previous_manifests()?);
    let (_, section) = include_str!("../../../../docs/guide/upgrade.md")
        .split_once("## Return to an earlier version")
        .context("the section about a rollback")?;
    let scripts = weft_e2e::internal::scripts(section);
    // The second script is for versions without that namespace.
    let count = if manifests.contains("namespace: weft-authorities") {
        1
    } else {
        2
    };
    loses_nothing(cluster, first, &last.pod_address, || {
        for script in scripts.take(count) {
            run(program("sh")
                .args(["-ec", script])
                .env("KUBECONFIG", cluster.kubeconfig()))?;
        }
        cluster.apply(&manifests)?;
        cluster.wait("rollout status -n weft-system deployment/weft")?;
        set_ups_end(cluster, &before, cluster.nodes()?.len())
    })?;
    // This pod got its address from the newer version.
    late_pod_answers(cluster, first)?;
    for node in cluster.nodes()? {
        new_pod_answers(cluster, first, &node)?;
    }
    shop::names_resolve_and_services_answer(cluster)
}
