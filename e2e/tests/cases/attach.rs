//! The CNI code on a node without a controller. The test writes the controller's answers itself.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, ensure};
use weft_cni::{
    Attach, Attached, Detach, attach, detach, host_interface_name,
    link::{Link, Links},
    netns::Netns,
};
use weft_e2e::audit;
use weft_fabric::{
    fabric::{Fabric, FabricConfig},
    node::{BR_INT, Datapath, Node},
    patience::scaled,
};

use super::lab::sh;

const ANSWER: [&str; 5] = [
    "external_ids:weft-mac=\"0a:58:0a:80:00:09\"",
    "external_ids:weft-addresses=\"10.128.0.9/32 fd00::a80:9/128\"",
    "external_ids:weft-gateways=\"10.128.0.8 fd00::a80:8\"",
    "external_ids:weft-mtu=1438",
    "external_ids:ovn-installed=true",
];

/// Starts a node with an integration bridge but without a controller.
pub(super) async fn node() -> anyhow::Result<Arc<Node>> {
    let fabric = Fabric::start(
        &FabricConfig {
            nodes: 1,
            ..FabricConfig::default()
        },
        |_| {},
    )
    .await?;
    let node = Arc::clone(&fabric.nodes()[0]);
    let datapath = match node.datapath() {
        Datapath::Kernel => "datapath_type=system",
        Datapath::Userspace => "datapath_type=netdev",
    };
    node.vsctl(&[
        "add-br",
        BR_INT,
        "--",
        "set",
        "bridge",
        BR_INT,
        datapath,
        "fail_mode=secure",
    ])
    .await?;
    Ok(node)
}

fn what(node: &Node, netns: &Netns, patience: Duration) -> Attach {
    Attach {
        ovsdb: node.ovsdb(),
        netns: netns.path().to_owned(),
        interface: "eth0".to_owned(),
        iface_id: "shop_web".to_owned(),
        uid: "uid-1".to_owned(),
        sandbox: "sandbox-1".to_owned(),
        patience,
        ..Attach::default()
    }
}

async fn attach_on(node: &Node, what: Attach) -> anyhow::Result<Attached> {
    Ok(node
        .netns()
        .run_async(async move || attach(&what).await)
        .await??)
}

/// Attaches a pod, and answers as the controller as soon as the row exists.
async fn attach_answered(node: &Node, what: Attach) -> anyhow::Result<Attached> {
    let host = host_interface_name(&what.sandbox, &what.interface);
    let attached = attach_on(node, what);
    Ok(futures::future::try_join(attached, answer(node, &host))
        .await?
        .0)
}

/// Answers as the controller for an interface, as soon as its row exists.
pub(super) async fn answer(node: &Node, host: &str) -> anyhow::Result<()> {
    node.vsctl(&["wait-until", "Interface", host]).await?;
    let mut command = vec!["set", "Interface", host];
    command.extend(ANSWER);
    node.vsctl(&command).await.map(drop)
}

async fn detach_on(node: &Node, patience: Duration) -> anyhow::Result<()> {
    let what = Detach {
        ovsdb: node.ovsdb(),
        interface: "eth0".to_owned(),
        sandbox: "sandbox-1".to_owned(),
        patience,
    };
    Ok(node
        .netns()
        .run_async(async move || detach(&what).await)
        .await??)
}

pub(super) async fn links(netns: &Netns) -> anyhow::Result<Vec<Link>> {
    netns
        .run_async(async || Ok(Links::open()?.list().await?))
        .await?
}

pub(super) async fn ports(node: &Node) -> anyhow::Result<Vec<String>> {
    Ok(node
        .vsctl(&["list-ports", BR_INT])
        .await?
        .lines()
        .map(str::to_owned)
        .collect())
}

pub(super) fn run_ip(netns: &Netns, arguments: &[&str]) -> anyhow::Result<String> {
    let output = netns.run(|| std::process::Command::new("ip").args(arguments).output())??;
    ensure!(
        output.status.success(),
        "ip {arguments:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

pub(super) async fn a_list_of_interfaces_is_whole_while_others_come_and_go() -> anyhow::Result<()> {
    let netns = Netns::create("/run/netns/busy")?;
    let add = "for i in $(seq 100); do echo link add stays$i type veth; done | ip -batch -";
    sh(&netns, add)?;
    let churn = "for i in $(seq 200); do ip link add comes$i type veth; done";
    let mut shell = std::process::Command::new("sh");
    let mut churn = netns.run(|| shell.args(["-ec", churn]).spawn())??;
    let status = loop {
        let all = links(&netns).await?;
        let stayed = all.iter().filter(|it| it.name.starts_with("stays")).count();
        ensure!(stayed == 100, "the list has {stayed} of 100 interfaces");
        if let Some(status) = churn.try_wait()? {
            break status;
        }
    };
    ensure!(status.success(), "ip: {status}");
    Ok(Netns::remove(netns.path())?)
}

pub(super) async fn an_interface_is_found_by_its_alternative_name() -> anyhow::Result<()> {
    let netns = Netns::create("/run/netns/named")?;
    sh(
        &netns,
        "ip link add eth0 type veth; ip link property add dev eth0 altname enp0s3",
    )?;
    let find = async || anyhow::Ok(Links::open()?.find("enp0s3").await?);
    let found = netns.run_async(find).await??;
    ensure!(found.is_some_and(|it| it.name == "eth0"));
    Ok(Netns::remove(netns.path())?)
}

pub(super) async fn a_pod_is_configured_as_the_controller_answers_and_removed_without_a_trace()
-> anyhow::Result<()> {
    let node = node().await?;
    let pod = Netns::create("/run/netns/pod")?;
    let attached = attach_answered(&node, what(&node, &pod, scaled(PATIENCE))).await?;
    ensure!(
        attached.mac.to_string() == "0a:58:0a:80:00:09" && attached.mtu == 1438,
        "{attached:?}"
    );
    let eth0 = links(&pod)
        .await?
        .into_iter()
        .find(|link| link.name == "eth0")
        .context("no eth0")?;
    ensure!(
        eth0.is_up && eth0.mtu == 1438 && eth0.mac == Some(attached.mac),
        "{eth0:?}"
    );
    let addresses = run_ip(&pod, &["-o", "address", "show", "dev", "eth0"])?;
    ensure!(
        addresses.contains("10.128.0.9/32") && addresses.contains("fd00::a80:9/128"),
        "{addresses}"
    );
    ensure!(
        !addresses
            .lines()
            .any(|line| line.contains("fd00::a80:9") && line.contains("tentative")),
        "{addresses}"
    );
    let near = run_ip(&pod, &["route", "show", "scope", "link"])?;
    ensure!(near.starts_with("10.128.0.8 dev"), "{near}");
    for (family, gateway) in [("-4", "10.128.0.8"), ("-6", "fd00::a80:8")] {
        let route = run_ip(&pod, &[family, "route", "show", "default"])?;
        ensure!(
            route.contains(gateway) && route.contains("onlink"),
            "{route}"
        );
    }
    ensure!(
        ports(&node).await? == [attached.host_interface.clone()],
        "ports {:?}",
        ports(&node).await?
    );
    let ids = node
        .vsctl(&["get", "Interface", &attached.host_interface, "external_ids"])
        .await?;
    for wanted in [
        "iface-id=shop_web",
        "iface-id-ver=uid-1",
        "weft-sandbox=sandbox-1",
    ] {
        ensure!(ids.contains(wanted), "{wanted} is not in {ids}");
    }
    detach_on(&node, scaled(PATIENCE)).await?;
    ensure!(ports(&node).await?.is_empty(), "leftover port");
    ensure!(
        links(node.netns())
            .await?
            .iter()
            .all(|link| link.name != attached.host_interface),
        "leftover veth"
    );
    ensure!(
        links(&pod).await?.iter().all(|link| link.name != "eth0"),
        "leftover eth0"
    );
    detach_on(&node, scaled(PATIENCE))
        .await
        .context("detaching a second time")?;
    audit::node_log_is_clean(&node)?;
    Ok(())
}

pub(super) async fn a_repeated_attachment_repairs_what_is_missing() -> anyhow::Result<()> {
    let node = node().await?;
    let pod = Netns::create("/run/netns/pod")?;
    let first = attach_answered(&node, what(&node, &pod, scaled(PATIENCE))).await?;
    let row = node
        .vsctl(&["get", "Interface", &first.host_interface, "_uuid"])
        .await?;

    run_ip(&pod, &["address", "flush", "dev", "eth0"])?;
    run_ip(&pod, &["address", "add", "192.0.2.1/24", "dev", "eth0"])?;
    attach_on(&node, what(&node, &pod, scaled(PATIENCE)))
        .await
        .context("attaching again")?;
    let addresses = run_ip(&pod, &["-o", "address", "show", "dev", "eth0"])?;
    ensure!(
        addresses.contains("10.128.0.9/32") && !addresses.contains("192.0.2.1"),
        "{addresses}"
    );
    let same = node
        .vsctl(&["get", "Interface", &first.host_interface, "_uuid"])
        .await?;
    ensure!(row == same, "a correct port was recreated");

    // The pod restarts in another sandbox: its new port replaces the old one.
    let again = Netns::create("/run/netns/again")?;
    let next = Attach {
        uid: "uid-2".to_owned(),
        sandbox: "sandbox-2".to_owned(),
        ..what(&node, &again, scaled(PATIENCE))
    };
    let second = attach_answered(&node, next).await?;
    ensure!(
        ports(&node).await? == [second.host_interface],
        "ports {:?}",
        ports(&node).await?
    );
    Ok(())
}

pub(super) async fn an_unanswered_attachment_fails_and_reverts_its_changes() -> anyhow::Result<()> {
    let node = node().await?;
    let pod = Netns::create("/run/netns/pod")?;
    let error = attach_on(&node, what(&node, &pod, scaled(Duration::from_millis(700))))
        .await
        .err()
        .context("the pod was attached without an answer")?;
    let message = format!("{error:#}");
    ensure!(
        message.contains("the controller's answer") && message.contains("shop_web"),
        "{message}"
    );
    ensure!(ports(&node).await?.is_empty(), "leftover port");
    ensure!(
        links(node.netns())
            .await?
            .iter()
            .all(|link| !link.name.starts_with("weft")),
        "leftover veth"
    );

    let answered = attach_answered(
        &node,
        Attach {
            interface: "eth1".to_owned(),
            ..what(&node, &pod, scaled(PATIENCE))
        },
    )
    .await;
    answered.context("attaching after a failure")?;
    Ok(())
}

pub(super) async fn a_pod_can_be_detached_without_its_namespace_and_without_open_vswitch()
-> anyhow::Result<()> {
    let node = node().await?;
    let pod = Netns::create("/run/netns/pod")?;
    attach_answered(&node, what(&node, &pod, scaled(PATIENCE))).await?;
    let path = pod.path().to_owned();
    drop(pod);
    Netns::remove(&path)?;
    detach_on(&node, scaled(PATIENCE))
        .await
        .context("detaching without the namespace")?;
    ensure!(ports(&node).await?.is_empty(), "leftover port");

    let pod = Netns::create("/run/netns/pod")?;
    let attached = attach_answered(&node, what(&node, &pod, scaled(PATIENCE))).await?;
    node.stop_vswitchd().await?;
    node.stop_ovsdb_server().await?;
    detach_on(&node, scaled(Duration::from_millis(500)))
        .await
        .context("detaching without Open vSwitch")?;
    ensure!(
        links(node.netns())
            .await?
            .iter()
            .all(|link| link.name != attached.host_interface),
        "leftover veth"
    );
    // The port row stays until another pod is attached.
    node.start_ovsdb_server().await?;
    node.start_vswitchd().await?;
    ensure!(ports(&node).await? == [attached.host_interface]);
    let next = Attach {
        iface_id: "shop_next".to_owned(),
        sandbox: "sandbox-2".to_owned(),
        ..what(&node, &pod, scaled(PATIENCE))
    };
    let next = attach_answered(&node, next).await?;
    let left = ports(&node).await?;
    ensure!(left == [next.host_interface], "{left:?}");
    Ok(())
}

const PATIENCE: Duration = Duration::from_secs(10);
