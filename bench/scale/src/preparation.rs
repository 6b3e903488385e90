//! Builds a cluster as it is after a long life: all pods have addresses, run, and are attached.
//!
//! weft itself allocates the addresses, before any node exists that it could connect to. That
//! process is not measured. Beside another pod network, it stores the reports of the nodes instead.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;
use tokio::task::yield_now;
use tokio::time::sleep;
use weft_simulator::Behaviour;
use weft_stream::pki::Issued;

use crate::churn::LONG_REST;
use crate::cluster::{Cluster, POLL_PERIOD, attachment};
use crate::workload::{Pod, namespace_name, node_name};
use crate::{objects, replicas};

/// Leaves the switches empty, and no replica running. Returns the peak memory of an installation
/// in the mode policy-only, in MiB.
pub(crate) async fn prepare(
    cluster: &mut Cluster<'_>,
    controllers_ca: &Issued,
    nodes_ca: &Issued,
) -> Result<Option<u64>> {
    let (workload, api, progress) = (cluster.workload, cluster.api, cluster.progress);
    let pods = workload.schedule();
    progress.begin("creating nodes and pods");
    let installation = objects::installation(&workload, controllers_ca, nodes_ca);
    let replicas = replicas::NAMES.map(objects::replica);
    for object in installation.into_iter().chain(replicas) {
        api.create(object).await?;
    }
    let node = |number| api.create(objects::node(&workload, number));
    all(cluster, workload.nodes, node).await?;
    let namespace = |number| api.create(objects::namespace(&namespace_name(number)));
    all(cluster, workload.namespaces(), namespace).await?;
    let uids = all(cluster, pods.len(), |n| api.create(objects::pod(&pods[n]))).await?;

    let addresses = match workload.is_policy_only {
        true => Vec::from_iter(pods.iter().map(|it| it.other_address().to_string())),
        false => allocate(cluster, &pods).await?,
    };

    progress.begin("starting pods, creating Services and policies");
    let run = async |number: usize| {
        let status = objects::running(&pods[number], &addresses[number]);
        let path = objects::pod_path(&pods[number]);
        api.patch_status(&path, status).await
    };
    all(cluster, pods.len(), run).await?;
    let service = async |number| {
        let (namespace, application) = workload.selected_by(number);
        let members = workload.pods_of(namespace, application);
        let endpoint = |n: usize| objects::endpoint(&pods[n], &uids[n], &addresses[n]);
        let slice = objects::slice(&workload, number, &Vec::from_iter(members.map(endpoint)));
        api.create(objects::service(&workload, number)).await?;
        api.create(slice).await
    };
    all(cluster, workload.services, service).await?;
    let policy = |number| api.create(objects::policy(&workload, number));
    all(cluster, workload.policies, policy).await?;

    progress.begin("booting nodes");
    let mut interfaces = vec![Vec::new(); workload.nodes];
    for (pod, uid) in pods.iter().zip(&uids) {
        interfaces[pod.node].push(attachment(&workload, pod, uid));
    }
    for of_node in interfaces {
        cluster.boot_node(of_node).await?;
        progress.note(format!("{} of {}", cluster.nodes.len(), workload.nodes));
        yield_now().await;
    }
    match workload.is_policy_only {
        true => store_reports(cluster, &pods).await.map(Some),
        false => Ok(None),
    }
}

async fn allocate(cluster: &Cluster<'_>, pods: &[Pod]) -> Result<Vec<String>> {
    cluster.progress.begin("weft allocates addresses");
    cluster.replicas.start(1)?;
    let addresses = await_addresses(cluster, pods, objects::allocated_address).await?;
    await_host_addresses(cluster).await?;
    cluster.replicas.stop().await?;
    Ok(addresses)
}

async fn store_reports(cluster: &Cluster<'_>, pods: &[Pod]) -> Result<u64> {
    cluster.progress.begin("weft stores the reports of nodes");
    cluster.replicas.start(1)?;
    await_addresses(cluster, pods, objects::reported_address).await?;
    cluster.settle(LONG_REST).await?;
    let peak = cluster.replicas.memory()?.peak;
    cluster.stop_replicas().await?;
    for node in &cluster.nodes {
        node.behave(Behaviour::Dead).await?;
        node.behave(Behaviour::Healthy).await?;
    }
    Ok(peak)
}

/// Runs a request for each number below `count`, a few at a time. Returns the results in order.
async fn all<T>(
    cluster: &Cluster<'_>,
    count: usize,
    request: impl AsyncFn(usize) -> Result<T>,
) -> Result<Vec<T>> {
    let requests = stream::iter(0..count).map(|number| {
        cluster.progress.note(format!("{number} of {count}"));
        request(number)
    });
    requests.buffered(AT_A_TIME).try_collect().await
}

/// Returns the address that `read` finds in each pod. Fails if weft has stopped writing addresses.
async fn await_addresses(
    cluster: &Cluster<'_>,
    pods: &[Pod],
    read: fn(&Value) -> Option<String>,
) -> Result<Vec<String>> {
    let mut addresses = vec![String::new(); pods.len()];
    let (mut waiting, mut advanced) = (Vec::from_iter(pods), Instant::now());
    while !waiting.is_empty() {
        sleep(POLL_PERIOD).await;
        // Reading all pods is expensive, so a pass usually ends at the first without an address.
        let (is_thorough, mut missing) = (advanced.elapsed() > STALL, Vec::new());
        for pod in &waiting {
            let mut address = None;
            if is_thorough || missing.is_empty() {
                let object = cluster.api.get(&objects::pod_path(pod)).await?;
                address = read(&object);
            }
            match address {
                Some(address) => addresses[pod.number] = address,
                None => missing.push(*pod),
            }
        }
        let (done, count) = (pods.len() - missing.len(), pods.len());
        cluster.progress.note(format!("{done} of {count} pods"));
        let has_advanced = missing.len() < waiting.len();
        // Before the first address, weft may still be reading the objects.
        let is_stalled = is_thorough && !has_advanced && done > 0;
        ensure!(!is_stalled, "the other pods got no address in {STALL:?}");
        if has_advanced || is_thorough {
            advanced = Instant::now();
        }
        waiting = missing;
    }
    Ok(addresses)
}

async fn await_host_addresses(cluster: &Cluster<'_>) -> Result<()> {
    for number in 0..cluster.workload.nodes {
        let path = format!("/api/v1/nodes/{}", node_name(number));
        cluster.progress.note(format!("{number} hosts"));
        while cluster.api.get(&path).await?["metadata"]["annotations"][HOST_ADDRESS].is_null() {
            sleep(POLL_PERIOD).await;
        }
    }
    Ok(())
}

const AT_A_TIME: usize = 16;
/// Time without any new address after which the network counts as full.
const STALL: Duration = Duration::from_secs(60);
const HOST_ADDRESS: &str = "weft.dev/host-address";
