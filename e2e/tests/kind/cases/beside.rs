//! Policy beside another pod network, by the commands of `docs/guide/policy-only.md`.
//!
//! kind has the userspace datapath, which cannot take over connections to Services. So the steady
//! requests of pods go to other pods, and those of hosts to the Service. The packet cases cover the
//! rest on the kernel datapath.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::outages::{set_ups, set_ups_end};
use super::page::Page;
use super::requests::{self, no_request_has_failed, start_clients, status_shows};
use super::{faults, install, old_network, policies, shop};
use crate::cluster::{Cluster, Version, eventually, folder};

pub(crate) fn an_installation_restarts_no_pod_and_fails_no_request(
    cluster: &Cluster,
) -> Result<()> {
    start_clients(cluster, "host", &requests::start_servers(cluster)?)?;
    start_pod_clients(cluster)?;
    fs::write(folder().join(BEFORE), nodes_state(cluster)?)?;
    let refusal = cluster.kubectl_weft("check").err().context("no problem")?;
    ensure!(
        refusal.to_string().contains("--set mode=policy-only"),
        "{refusal}"
    );

    let node = cluster.nodes()?.pop().context("a node")?;
    cluster.kubectl(&format!(
        "taint node {node} {TAINT}:NoSchedule other=yes:PreferNoSchedule"
    ))?;
    undisturbed(cluster, || {
        let page = guide()?;
        page.follow(cluster, "weft check")?;
        page.follow(cluster, "helm upgrade")?;
        set_ups_end(cluster, "", cluster.nodes()?.len())?;
        all_are_covered(cluster)
    })?;
    eventually(|| {
        let taints = cluster.kubectl(&format!(
            "get node {node} -o jsonpath={{.spec.taints[*].key}}"
        ))?;
        ensure!(taints == "other", "{node} has the taints {taints}");
        Ok(())
    })?;
    cluster.kubectl(&format!("taint node {node} other-"))?;
    let windows = cluster.kubectl(
        "exec -n weft-system daemonset/openvswitch -c ovs-vswitchd -- \
         ovs-appctl -t /run/openvswitch/ovs-vswitchd.ctl dpctl/ct-get-tcp-seq-chk",
    )?;
    ensure!(windows.contains("disabled"), "{windows}");
    let reasons = cluster.kubectl("get nodes -o jsonpath={..conditions[*].reason}")?;
    ensure!(!reasons.contains("Weft"), "{reasons}");
    cluster
        .kubectl("delete daemonsets -n moving --all")
        .map(drop)
}

pub(crate) fn only_weft_reports_addresses_and_it_changes_only_its_taint(
    cluster: &Cluster,
) -> Result<()> {
    let node = cluster.nodes()?.pop().context("a node")?;
    let pod =
        cluster.kubectl("get pods -n moving -l app=web -o jsonpath={.items[0].metadata.name}")?;
    let weft = "--as=system:serviceaccount:weft-system:weft";
    let forged = r#"--type=merge --patch={"metadata":{"annotations":{"weft.dev/reported":"x"}}}"#;
    for (command, expected) in [
        (
            format!("annotate -n moving pod {pod} weft.dev/reported-"),
            "only weft",
        ),
        (format!("patch -n moving pod {pod} {forged}"), "only weft"),
        (
            format!("patch -n moving pod {pod} --subresource=status {forged}"),
            "only weft",
        ),
        (format!("label node {node} a=b {weft}"), "may only remove"),
        (
            format!("taint node {node} a=b:NoSchedule {weft}"),
            "may only remove",
        ),
        (
            format!(r#"patch node {node} --patch={{"spec":{{"unschedulable":true}}}} {weft}"#),
            "may only remove",
        ),
    ] {
        let answer = cluster.kubectl(&format!("{command} --dry-run=server"));
        let is_refused = answer
            .as_ref()
            .is_err_and(|it| it.to_string().contains(expected));
        ensure!(is_refused, "{command}: {answer:?}");
    }
    cluster.kubectl(&format!("annotate -n moving pod {pod} other=yes"))?;

    let upgrade = super::chart::helm(cluster, &["upgrade", "--dry-run=server", "--set=mode=full"]);
    let is_refused = upgrade
        .as_ref()
        .is_err_and(|it| it.to_string().contains("another mode than full"));
    ensure!(is_refused, "{upgrade:?}");
    faults::configure(cluster, "mode", "full")?;
    status_shows(cluster, "cannot change while weft is installed")?;
    faults::configure(cluster, "mode", "policy-only")?;
    all_are_covered(cluster)
}

pub(crate) fn the_commands_show_a_covered_pod(cluster: &Cluster) -> Result<()> {
    shop::open(cluster)?;
    for (command, part) in [
        (
            "trace shop/p0 shop/p1 --probe tcp:8080",
            "other pod network",
        ),
        ("trace shop/p0 shop/p1:8080 --send", "listens"),
        ("pod -n shop p0", "shop/p0 is covered"),
        ("flows --pod shop/p0", "classify"),
        ("capture shop/p0 --seconds 1", "Captured"),
        ("doctor", "other pod network"),
        ("nodes", "PODS"),
        ("check", "installed already"),
    ] {
        eventually(|| {
            let answer = cluster.kubectl_weft(command)?;
            ensure!(answer.contains(part), "{command}: {answer}");
            Ok(())
        })?;
    }
    let kind = Version::Current.tree().join("manifests/egressip-crd.yaml");
    cluster.kubectl(&format!("apply -f {}", kind.display()))?;
    eventually(|| cluster.apply(EGRESS_IP))?;
    status_shows(cluster, "an EgressIP needs mode: full")?;
    cluster.kubectl("delete egressips --all")?;
    all_are_covered(cluster)
}

const EGRESS_IP: &str = "{apiVersion: k8s.ovn.org/v1, kind: EgressIP, metadata: {name: partners}, \
    spec: {egressIPs: [192.0.2.10], namespaceSelector: {}}}";

pub(crate) fn a_rebooted_node_starts_its_pods_with_their_policies(cluster: &Cluster) -> Result<()> {
    let [friend, stranger, guarded] = &shop::open(cluster)?.places[..] else {
        anyhow::bail!("expected three nodes");
    };
    cluster.kubectl(&format!("label pod -n shop {} client=yes", friend.pod))?;
    cluster.apply(policies::POLICY)?;
    let before = set_ups(cluster)?;
    cluster.reboot(&[&guarded.node])?;
    set_ups_end(cluster, &before, 1)?;
    if !cluster
        .kubectl("get daemonsets -n kube-system")?
        .contains("flannel")
    {
        old_network::install(cluster)?;
    }
    let status = format!("get pod -n shop {} -o jsonpath={{.status}}", guarded.pod);
    eventually(|| {
        let status: Value = serde_json::from_str(&cluster.kubectl(&status)?)?;
        ensure!(
            status["containerStatuses"][0]["restartCount"] != 0,
            "{status}"
        );
        let addresses = [0, 1].map(|it| status["podIPs"][it]["ip"].as_str().unwrap_or_default());
        let targets = addresses.map(|it| format!("{it} 8080"));
        let answers = [friend, stranger].map(|it| policies::answer(cluster, &it.pod, &targets));
        let answers = answers.into_iter().collect::<Result<Vec<_>>>()?;
        ensure!(answers == [[true; 2], [false; 2]], "{answers:?}");
        Ok(())
    })?;
    cluster.kubectl("delete networkpolicy -n shop web")?;
    all_are_covered(cluster)
}

pub(crate) fn a_removal_restarts_no_pod_and_leaves_the_other_network(
    cluster: &Cluster,
) -> Result<()> {
    cluster.wait("rollout status -n moving deployment/web")?;
    for node in cluster.nodes()? {
        cluster.on_node(&node, "rm -f /var/log/requests/*")?;
    }
    start_clients(cluster, "host", &requests::start_servers(cluster)?)?;
    start_pod_clients(cluster)?;
    undisturbed(cluster, || guide()?.follow(cluster, "helm uninstall"))?;
    let objects = cluster.kubectl("get nodes,pods --all-namespaces -o json")?;
    ensure!(
        !objects.contains("weft.dev/reported"),
        "a Pod still has its report"
    );
    let before = fs::read_to_string(folder().join(BEFORE))?;
    eventually(|| {
        let after = nodes_state(cluster)?;
        ensure!(after == before, "before:\n{before}\nafter:\n{after}");
        Ok(())
    })?;
    cluster.kubectl("rollout restart -n moving deployment/web")?;
    cluster.wait("rollout status -n moving deployment/web")
}

fn guide() -> Result<Page> {
    let images = [
        "weft=weft",
        "setup=weft-setup",
        "openvswitch=weft-openvswitch",
    ];
    let images = images
        .map(|it| format!(" --set images.{it}:local"))
        .concat();
    let values = format!("--set mode=policy-only --set profile=kind{images}\nkubectl weft status");
    Page::open(Version::Current, "policy-only")?
        .with("--set mode=policy-only\nkubectl weft status", &values)
}

fn start_pod_clients(cluster: &Cluster) -> Result<()> {
    let servers = "get pods -n moving -l app=web -o jsonpath={.items[*].status.podIPs[*].ip}";
    start_clients(cluster, "pod", &cluster.kubectl(servers)?)?;
    no_request_has_failed(cluster)
}

/// Checks that no pod restarts during a step, that no request fails, and that a connection between
/// two nodes stays open.
fn undisturbed(cluster: &Cluster, step: impl FnOnce() -> Result<()>) -> Result<()> {
    let list = |path| {
        cluster.kubectl(&format!(
            "get pods -n moving -l app=pod -o jsonpath={{{path}}}"
        ))
    };
    let (names, address) = (
        list(".items[*].metadata.name")?,
        list(".items[0].status.podIP")?,
    );
    let [server, client, ..] = Vec::from_iter(names.split(' '))[..] else {
        anyhow::bail!("expected two clients: {names}");
    };
    // The server accepts one connection.
    cluster.in_pod(
        "moving",
        server,
        "(sleep 1d | nc -l -p 7000) >/received 2>&1 &",
    )?;
    let send = format!(
        "(until while usleep 200000; do echo; done | nc {address} 7000; do :; done) >/dev/null 2>&1 &"
    );
    cluster.in_pod("moving", client, &send)?;
    let carries = || {
        let size = || cluster.in_pod("moving", server, "wc -c </received");
        let before = size()?;
        eventually(|| {
            ensure!(
                size()? != before,
                "the connection from {client} to {server} is silent"
            );
            Ok(())
        })
    };
    let containers = "get pods -n moving -o jsonpath={..containerID}";
    let before = cluster.kubectl(containers)?;
    carries()?;
    step()?;
    carries()?;
    ensure!(
        cluster.kubectl(containers)? == before,
        "a pod has restarted"
    );
    no_request_has_failed(cluster)
}

fn all_are_covered(cluster: &Cluster) -> Result<()> {
    eventually(|| {
        let status = cluster.weft_plugin("status")?.output()?.stdout;
        let status = String::from_utf8_lossy(&status);
        // The shop has a Service without endpoints.
        let is_finding = |it: &&str| it.starts_with(['✗', '!', '?']) && !it.contains("shop/empty");
        let findings = status.lines().skip(1).filter(is_finding).count();
        ensure!(status.contains("3 nodes") && findings == 0, "{status}");
        Ok(())
    })
}

/// Returns the CNI files of all nodes, and whatever weft has there.
fn nodes_state(cluster: &Cluster) -> Result<String> {
    let script = format!(
        "cksum /etc/cni/net.d/* /opt/cni/bin/*; ip -o link | grep weft; tc qdisc | grep clsact\n{}",
        install::LEFT
    );
    let nodes = cluster.nodes()?;
    nodes
        .iter()
        .map(|it| cluster.on_node(it, &script))
        .collect()
}

const TAINT: &str = "weft.dev/not-set-up";
/// File with the state of the nodes before the installation.
const BEFORE: &str = "nodes-before.txt";
