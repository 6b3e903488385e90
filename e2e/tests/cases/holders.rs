//! Addresses that nodes announce by ARP and ND, and that move when their holder falls silent.
//!
//! ```text
//! client ── underlay ── n1, n2, n3: the candidates, in this order. The last one has the endpoint
//! ```
//!
//! The groups are written by hand, so that the order is known. Watches run at 1 s, because a busy
//! machine would raise false alarms at the default.

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context as _, Result, ensure};
use weft_fabric::internal::{
    Client, POOLS, await_alive, remove_flows, set_silent, set_up_host, watches, write_flows,
};
use weft_fabric::patience::scaled;
use weft_fabric::switch::tunnel_counters;
use weft_fabric::tap::Tap;

use super::inspect::{answers, eventually};
use super::lab::{self, Lab, PATIENCE};
use super::packet::contains;
use super::programs::Setting;
use super::witness::{Over, Witness, ask};

pub(super) async fn an_address_moves_to_the_next_live_node_with_and_without_a_controller()
-> Result<()> {
    with_addresses(3, async |lab, client| {
        let nodes = lab.fabric.nodes().to_vec();
        let tap = Tap::open(&client.netns, "eth0")?;
        client.forget_neighbours()?;
        is_held_by(lab, client, "n1").await?;
        let claimants = claimants(lab, &tap)?;
        ensure!(claimants == ["n1"], "{claimants:?} have answered");
        answers("status", 0, &["The preferred node announces 172.30.0.225"]).await?;

        // The client keeps its entries, so only announcements can move it.
        set_silent(&lab.fabric, "n1", true)?;
        is_held_by(lab, client, "n2").await?;
        let moved = ["A standby announces 172.30.0.225", "on n2", "from n1."];
        answers("status", 0, &moved).await?;
        answers("changes", 0, &["node n2 took over 2 addresses"]).await?;
        let trace = "trace 172.30.0.210 172.30.0.225:8080";
        answers(trace, 0, &["172.30.0.225:8080 reach n2"]).await?;
        // The controller's sessions with n1 have stayed up, so n1 has no reason to announce. Its
        // standby makes it.
        set_silent(&lab.fabric, "n1", false)?;
        is_held_by(lab, client, "n1").await?;
        all_watches_are_up(lab).await?;

        lab.kill_weft()?;
        for (silent, next, alive) in [("n1", 1, 1), ("n2", 2, 0)] {
            set_silent(&lab.fabric, silent, true)?;
            await_alive(&nodes[next], alive).await?;
            client.forget_neighbours()?;
            is_held_by(lab, client, nodes[next].name()).await?;
        }
        for node in ["n1", "n2"] {
            set_silent(&lab.fabric, node, false)?;
        }
        all_watches_are_up(lab).await?;
        lab.restart_weft()?;
        is_held_by(lab, client, "n1").await
    })
    .await
}

/// With BFD between tunnel ports, such a switch would seem alive and swallow all packets.
pub(super) async fn a_switch_without_flows_holds_no_address_although_it_is_reachable() -> Result<()>
{
    with_addresses(2, async |lab, client| {
        let [n1, n2] = [0, 1].map(|index| lab.fabric.nodes()[index].clone());
        lab.kill_weft()?;
        n1.ofctl(&["del-flows", "%"]).await?;
        await_alive(&n2, 0).await?;
        let before = tunnel_counters(&n1).await?;
        eventually(async || {
            let arrived = tunnel_counters(&n1).await?.since(before);
            ensure!(arrived.rx_packets >= 4, "{arrived:?}");
            Ok(())
        })
        .await?;
        await_alive(&n2, 0).await?;
        client.forget_neighbours()?;
        is_held_by(lab, client, "n2").await?;
        lab.restart_weft()?;
        is_held_by(lab, client, "n1").await
    })
    .await
}

pub(super) async fn a_restart_of_the_controller_and_a_new_order_disturb_no_watch() -> Result<()> {
    with_addresses(2, async |lab, client| {
        let before = histories(lab).await?;
        lab.restart_weft()?;
        let first = lab
            .nbctl("--columns=_uuid find HA_Chassis chassis_name=n1")
            .await?;
        let first = first.split_whitespace().last().context("no row")?;
        lab.nbctl(&format!("set HA_Chassis {first} priority=0"))
            .await?;
        is_held_by(lab, client, "n2").await?;
        let after = histories(lab).await?;
        ensure!(after == before, "before: {before:#?}\nafter: {after:#?}");
        Ok(())
    })
    .await
}

pub(super) async fn huge_changes_of_flows_raise_no_false_alarm() -> Result<()> {
    with_addresses(2, async |lab, client| {
        let before = histories(lab).await?;
        // It would remove the flows.
        lab.kill_weft()?;
        for node in lab.fabric.nodes() {
            write_flows(node, 100_000, 100_000).await?;
        }
        let after = histories(lab).await?;
        ensure!(after == before, "before: {before:#?}\nafter: {after:#?}");
        for node in lab.fabric.nodes() {
            remove_flows(node).await?;
        }
        lab.restart_weft()?;
        is_held_by(lab, client, "n1").await
    })
    .await
}

/// Only n1 has an interface in the second pool's subnet.
pub(super) async fn each_pool_is_answered_on_its_interface_by_a_node_that_has_it() -> Result<()> {
    with_addresses(2, async |lab, client| {
        let nodes = lab.fabric.nodes().to_vec();
        let outside = lab.fabric.add_outside_host("outside", &nodes[0]).await?;
        for node in &nodes {
            set_up_host(node, &format!("{POOLS},{SECOND_POOLS}")).await?;
        }
        lab.expect("n2 cannot hold");
        add_group(lab, "second", &SECOND, &["n2", "n1"]).await?;
        lab.await_log(&[
            "n2 cannot hold 198.51.100.129",
            "no interface in the subnet",
        ])
        .await?;
        lab.flows_are_as_computed().await?;
        for address in SECOND {
            let to = SocketAddr::new(address.parse()?, PORT);
            eventually(async || ask(&outside, Over::Tcp, to).await.context(to)).await?;
        }
        is_held_by(lab, client, "n1").await?;
        lab.nbctl("clear HA_Chassis_Group second ha_chassis")
            .await?;
        answers(
            "status --check",
            1,
            &["No node is known to announce 198.51.100.129"],
        )
        .await?;
        let trace = "trace 198.51.100.9 198.51.100.129:8080";
        answers(trace, 3, &["No node announces 198.51.100.129"]).await?;
        lab.nbctl("destroy HA_Chassis_Group second").await.map(drop)
    })
    .await
}

/// Runs a case with this many nodes as candidates for [`ADDRESSES`], and an endpoint on the last
/// one. Afterwards no watch and nothing of the hosts' set-up may be left.
async fn with_addresses(
    count: u8,
    case: impl AsyncFnOnce(&mut Lab, &Client) -> Result<()>,
) -> Result<()> {
    lab::run_as(Setting::WithHosts, count, "", async |lab| {
        let pools = format!("--external-cidr={POOLS},{SECOND_POOLS}");
        // The file keeps the groups while the controller restarts.
        lab.programs
            .set_controller_options(&[&pools, "--nb-db=/run/weft/nb.db"]);
        lab.restart_weft()?;
        lab.write("web", Some(&web(count)))?;
        let [pod] = lab.pods(["default/web"]).await?;
        let _witness = Witness::start(pod.netns(), "web", PORT)?;
        let nodes = lab.fabric.nodes().to_vec();
        for node in &nodes {
            set_up_host(node, POOLS).await?;
        }
        let names = Vec::from_iter(nodes.iter().map(|node| node.name()));
        add_group(lab, "web", &ADDRESSES, &names).await?;
        let client = Client::start(&lab.fabric).await?;
        all_watches_are_up(lab).await?;
        is_held_by(lab, &client, "n1").await?;
        case(lab, &client).await?;
        lab.audit().await?;

        lab.nbctl("destroy HA_Chassis_Group web").await?;
        for node in &nodes {
            eventually(async || {
                let ports = node.vsctl(&["list-ports", "br-int"]).await?;
                ensure!(!ports.contains("watch"), "{ports}");
                Ok(())
            })
            .await?;
            let links = node.run("ip", &["link"]).await?;
            ensure!(links.contains("ALLMULTI"), "{links}");
            node.uninstall_host(scaled(PATIENCE)).await?;
            let left = node.run("sh", &["-c", "nft list tables; ip link"]).await?;
            ensure!(
                !left.contains("netdev weft") && !left.contains("ALLMULTI"),
                "{left}"
            );
        }
        Ok(())
    })
    .await
}

/// Returns a pod on the node with this number, and its Service with all addresses.
fn web(node: u8) -> String {
    let addresses = [ADDRESSES, SECOND].concat();
    format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: web, labels: {{app: web}}}}
spec: {{nodeName: n{node}, containers: [{{name: main, image: none}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: web}}
spec:
  selector: {{app: web}}
  ipFamilyPolicy: RequireDualStack
  externalIPs: {addresses:?}
  ports: [{{port: {PORT}}}]
"
    )
}

/// Adds a group with these addresses, and these nodes in the order of preference.
async fn add_group(lab: &Lab, name: &str, addresses: &[&str], nodes: &[&str]) -> Result<()> {
    let (mut commands, mut members) = (String::new(), Vec::new());
    for (node, priority) in nodes.iter().rev().zip(1..) {
        let row = format!("chassis_name={node} priority={priority}");
        writeln!(commands, "--id=@{node} create HA_Chassis {row}")?;
        members.push(format!("@{node}"));
    }
    let (members, addresses) = (members.join(","), addresses.join(","));
    let interval = lab::watch_interval();
    write!(
        commands,
        "create HA_Chassis_Group name={name} ha_chassis={members}"
    )?;
    write!(commands, " external_ids:weft-addresses=\"{addresses}\"")?;
    write!(commands, " external_ids:weft-watch-interval={interval}")?;
    lab.nbctl(&commands).await.map(drop)
}

async fn all_watches_are_up(lab: &Lab) -> Result<()> {
    let nodes = lab.fabric.nodes();
    for node in nodes {
        await_alive(node, nodes.len() - 1).await?;
    }
    Ok(())
}

/// Waits until the client reaches the endpoint at each address through this node.
async fn is_held_by(lab: &Lab, client: &Client, node: &str) -> Result<()> {
    for address in ADDRESSES {
        let to = SocketAddr::new(address.parse()?, PORT);
        eventually(async || {
            client.await_connection(to).await?;
            let holder = client.holder(&lab.fabric, to.ip())?;
            ensure!(holder.name() == node, "{} holds {address}", holder.name());
            let answer = ask(&client.netns, Over::Tcp, to).await;
            answer.with_context(|| format!("no answer from {to} through {node}"))
        })
        .await?;
    }
    Ok(())
}

/// Returns the nodes that have sent the client a frame with one of the addresses.
fn claimants(lab: &Lab, tap: &Tap) -> Result<Vec<String>> {
    let mut frames = tap.pending()?;
    let addresses = ADDRESSES.map(|address| match address.parse().expect("an address") {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    frames.retain(|it| addresses.iter().any(|address| contains(&it.bytes, address)));
    let mut nodes = lab.fabric.nodes().to_vec();
    nodes.retain(|node| {
        frames
            .iter()
            .any(|it| it.bytes[6..12] == node.underlay_mac().0)
    });
    Ok(nodes.iter().map(|node| node.name().to_owned()).collect())
}

/// Returns the row of each watch, and how often it has come up or gone down.
async fn histories(lab: &Lab) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for node in lab.fabric.nodes() {
        all.extend(watches(node, "_uuid").await?);
        for status in watches(node, "bfd_status").await? {
            let count = status.split(' ').find(|it| it.starts_with("flap_count="));
            all.push(count.with_context(|| status.clone())?.to_owned());
        }
    }
    Ok(all)
}

const ADDRESSES: [&str; 2] = ["172.30.0.225", "fd30::e1"];
/// Within the subnets of the host outside.
const SECOND_POOLS: &str = "198.51.100.128/28,2001:db8:1::80/124";
const SECOND: [&str; 2] = ["198.51.100.129", "2001:db8:1::81"];
const PORT: u16 = 8080;
