//! Installation and removal.

use anyhow::{Result, bail, ensure};
use weft_operator::request_certificate;
use weft_stream::PeerName;

use super::{chart, shop};
use crate::cluster::{Cluster, eventually};

pub(crate) fn every_node_becomes_ready(cluster: &Cluster) -> Result<()> {
    await_nodes(cluster, |_| false)
}

/// With commit c228228, the first health check may leave a zombie until its pod is replaced.
pub(crate) fn the_previous_version_makes_every_node_ready(cluster: &Cluster) -> Result<()> {
    await_nodes(cluster, |process| process.ends_with("<defunct>"))
}

/// Waits until each node has a network. `may_stay` selects lines of `ps` that do not count.
fn await_nodes(cluster: &Cluster, may_stay: fn(&str) -> bool) -> Result<()> {
    cluster.wait("wait --for=condition=Ready nodes --all")?;
    // No credentials for the API server and no process of weft stay on a node. The CNI plugin only
    // runs for short times.
    for node in cluster.nodes()? {
        eventually(|| {
            let running = cluster.on_node(&node, "ps -eo args")?;
            // The listener for health checks only has the program among its arguments.
            let mut others = running
                .lines()
                .filter(|line| !line.starts_with("busybox nc ") && !may_stay(line));
            let plugin = others.find(|line| line.contains("weft-cni"));
            ensure!(plugin.is_none(), "{node} keeps running {plugin:?}");
            Ok(())
        })?;
        let left =
            "grep -rl 'BEGIN CERTIFICATE\\|token' /etc/openvswitch /run/weft /etc/cni || true";
        let files = cluster.on_node(&node, left)?;
        let is_own = |file: &str| file.starts_with("/etc/openvswitch/weft/");
        ensure!(files.lines().all(is_own), "{node} has {files}");
        // The kubelet deletes the volume with the token of the set-up.
        eventually(|| {
            let volumes = "find /var/lib/kubelet/pods -path '*~projected/token'";
            let left = cluster.on_node(&node, volumes)?;
            ensure!(left.is_empty(), "{node} has {left}");
            Ok(())
        })?;
        let condition =
            "jsonpath={.status.conditions[?(@.type==\"NetworkUnavailable\")].status}=False";
        cluster.wait(&format!("wait --for={condition} node/{node}"))?;
    }
    Ok(())
}

/// An attacker on a node can get tokens that are bound to this node.
pub(crate) fn a_node_gets_only_its_own_certificate(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let [.., other, own] = nodes.as_slice() else {
        bail!("expected at least two nodes: {nodes:?}")
    };
    let token = cluster.kubectl(&format!(
        "create token -n weft-system weft-setup --bound-object-kind=Node --bound-object-name={own}"
    ))?;
    cluster.ask_api_server(Some(token.trim()), async |client| {
        let folder = tempfile::tempdir()?;
        let name = PeerName::new(own)?;
        request_certificate(client.clone(), &name, folder.path()).await?;
        let name = PeerName::new(other)?;
        match request_certificate(client, &name, folder.path()).await {
            Ok(()) => bail!("{own} has a certificate of {other}"),
            Err(error) => {
                let expected = format!("bound to node {own}");
                ensure!(error.to_string().contains(&expected), "{error}");
                Ok(())
            }
        }
    })
}

pub(crate) fn the_file_of_all_manifests_matches_the_folder(cluster: &Cluster) -> Result<()> {
    for (folder, file) in [
        ("base", "weft.yaml"),
        ("encryption", "weft-encryption.yaml"),
        ("policy-only", "weft-policy-only.yaml"),
        ("uninstall", "weft-uninstall.yaml"),
    ] {
        let made = cluster.kubectl(&format!("kustomize {}", cluster.manifests(folder)))?;
        ensure!(
            std::fs::read_to_string(cluster.manifests(file))?.ends_with(&made),
            "manifests/{file} differs from manifests/{folder}; run make manifests"
        );
    }
    Ok(())
}

pub(crate) fn removal_leaves_nothing_on_the_nodes(cluster: &Cluster) -> Result<()> {
    let [weft, uninstall] = ["kind", "kind/uninstall"].map(|name| cluster.overlay(name));
    remove(cluster, &format!("-k {weft}"), &format!("-k {uninstall}"))
}

/// Removes weft, and checks that nothing is left. The arguments are kubectl's options that name
/// the manifests of the installation and of the removal.
pub(crate) fn remove(cluster: &Cluster, weft: &str, uninstall: &str) -> Result<()> {
    cluster.wait("wait --for=condition=Ready nodes --all")?;
    // The steps of docs/guide/installation.md.
    let proxies = "deployment weft-proxy-ingress weft-proxy-egress";
    cluster.wait(&format!(
        "delete -n weft-system --cascade=foreground {proxies}"
    ))?;
    cluster.kubectl("delete -n weft-system deployment/weft cronjob/weft-setup")?;
    cluster.kubectl(&format!("apply {uninstall}"))?;
    cluster.wait("rollout status -n weft-system daemonset/weft-uninstall")?;
    cluster.wait("wait -n weft-system --for=condition=Complete job/weft-clean-up")?;
    let objects = cluster.kubectl("get services,nodes,pods --all-namespaces -o json")?;
    for entry in [
        "weft.dev/allocation",
        "weft.dev/host-address",
        "weft.dev/LoadBalancer",
        "\"NetworkUnavailable\"",
        "\"ingress\"",
    ] {
        ensure!(!objects.contains(entry), "an object still has {entry}");
    }
    cluster.kubectl(&format!("delete --ignore-not-found {weft}"))?;
    nodes_are_clean(cluster)
}

/// Fails if a node has leftovers of weft.
pub(super) fn nodes_are_clean(cluster: &Cluster) -> Result<()> {
    for node in cluster.nodes()? {
        let left = cluster.on_node(&node, LEFT)?;
        ensure!(left.is_empty(), "{node} still has\n{left}");
    }
    Ok(())
}

/// The pods of earlier cases have outlived the removal. They need no restart, and neither does the
/// cluster's DNS.
pub(crate) fn a_reinstallation_with_helm_attaches_running_pods_again(
    cluster: &Cluster,
) -> Result<()> {
    let dns = "get pods -n kube-system -l k8s-app=kube-dns -o jsonpath={.items[*].metadata.uid}";
    let before = cluster.kubectl(dns)?;
    chart::install(cluster)?;
    cluster.wait("wait --for=condition=Ready nodes --all")?;
    eventually(|| shop::names_resolve_and_services_answer(cluster))?;
    let now = cluster.kubectl(dns)?;
    ensure!(now == before, "DNS pods {before} were replaced by {now}");
    Ok(())
}

/// Prints leftovers of the host network, Open vSwitch and the CNI plugin. It matches whole words,
/// because interfaces of running pods can have names such as weft0c1f….
pub(super) const LEFT: &str = "ip -o link | grep -wE 'weft0|br-int|br-phy|ovs-netdev'
(ip route; ip -6 route; ip rule) | grep -wE 'weft0|br-phy|metric 2003134068|lookup 17[78]|180:|goto'
nft list tables | grep weft
ls -d /opt/cni/bin/weft-* /etc/cni/net.d/* /etc/openvswitch/weft /run/weft/* 2>/dev/null
find -L /etc/openvswitch /var/lib/openvswitch -type f 2>/dev/null
true";
