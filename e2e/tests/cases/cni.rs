//! The CNI plugin as a program, called as container runtimes call it.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use futures::future::{try_join, try_join_all};
use serde_json::{Value, json};
use weft_cni::{host_interface_name, netns::Netns};
use weft_fabric::{
    node::{BR_INT, Node},
    patience::scaled,
};

use super::{
    attach::{self, answer, links, ports, run_ip},
    host,
    lab::{self, PATIENCE},
    model::{joined, quoted, without},
    programs::Setting,
    runtime::{Answer, Container, Runtime, weft},
};

pub(super) async fn pods_added_by_a_runtime_have_their_networks_and_leave_nothing_behind()
-> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let mut rows = "ls-add left\nls-add right\nls-add beside\nlr-add r\nlr-add s\n".to_owned();
        rows += &joined("r", "left", "0a:00:00:00:01:01", "10.61.0.1/24 fd61::1/64");
        rows += &joined("r", "right", "0a:00:00:00:01:02", "10.62.0.1/24 fd62::1/64");
        rows += &joined("s", "beside", "0a:00:00:00:01:03", "10.63.0.254/24");
        rows += &port(
            "left",
            "shop_web",
            "n1",
            "0a:00:00:00:02:01 10.61.0.10 fd61::10",
        );
        rows += &port(
            "right",
            "shop_db",
            "n2",
            "0a:00:00:00:02:02 10.62.0.10 fd62::10",
        );
        for (pod, node, last) in [("shop_web", "n1", 1), ("shop_db", "n2", 2)] {
            let addresses = format!("0a:00:00:00:03:0{last} 10.63.0.{last}");
            rows += &port("beside", &format!("{pod}_net1"), node, &addresses);
        }
        lab.nbctl(&rows).await?;
        let [n1, n2] = [0, 1].map(|index| Arc::clone(&lab.fabric.nodes()[index]));
        let (on_n1, on_n2) = (Runtime::new(&n1), Runtime::new(&n2));
        let web = Container::of_pod("web-1", "shop/web", UID)?;
        let db = Container::of_pod("db-1", "shop/db", UID)?;
        let result = done(on_n1.add(&web, "eth0").await?)?;
        done(on_n2.add(&db, "eth0").await?)?;
        is_result_of(
            &result,
            &web,
            ["10.61.0.10/24", "fd61::10/64"],
            ["10.61.0.1", "fd61::1"],
        )?;
        for to in ["10.62.0.10", "fd62::10", "10.61.0.1"] {
            ping(&web.netns, to.parse()?).await?;
        }

        // A second network with a router does not change the default routes.
        let routes = || run_ip(&web.netns, &["route", "show", "default"]);
        let before = routes()?;
        let second = done(on_n1.add(&web, "net1").await?)?;
        ensure!(second["routes"] == json!([]), "{second}");
        done(on_n2.add(&db, "net1").await?)?;
        ensure!(before == routes()?, "{before} became {}", routes()?);
        ping(&web.netns, "10.63.0.2".parse()?).await?;

        let again = refused(on_n1.add(&web, "eth0").await?, 4)?;
        ensure!(again.contains("CNI_IFNAME=eth0"), "{again}");

        done(on_n1.check(&web, "eth0", &result).await?)?;
        done(on_n1.check(&web, "net1", &second).await?)?;
        // The last one is `link set down`, because it also removes addresses and routes.
        for (broken, repaired, message) in [
            (
                "route del default",
                "route add default via 10.61.0.1",
                "default route",
            ),
            (
                "address del fd61::10/64 dev eth0",
                "address add fd61::10/64 dev eth0 nodad",
                "fd61::10",
            ),
            ("link set eth0 down", "link set eth0 up", "down"),
        ] {
            let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
            run_ip(&web.netns, &words(broken))?;
            let found = refused(on_n1.check(&web, "eth0", &result).await?, 100)?;
            ensure!(
                found.contains("eth0 of shop_web") && found.contains(message),
                "after {broken}: {found}"
            );
            run_ip(&web.netns, &words(repaired))?;
        }

        for _ in 0..2 {
            for interface in ["net1", "eth0"] {
                done(on_n1.del(&web, interface, Some(&result)).await?)?;
                done(on_n2.del(&db, interface, None).await?)?;
            }
        }
        for node in [&n1, &n2] {
            nothing_is_left(node).await?;
        }
        let log = std::fs::read_to_string(n1.directory().join("weft-cni.log"))?;
        ensure!(
            log.contains("shop_web_net1") && log.contains("10.61.0.10") && log.contains("already"),
            "{log}"
        );
        without(lab, &["left", "right", "beside"], &["r", "s"]).await
    })
    .await
}

pub(super) async fn a_pod_that_outlives_the_removal_is_attached_by_the_next_set_up()
-> anyhow::Result<()> {
    lab::run_as(Setting::WithHosts, 1, "", async |lab| {
        let mut rows = "ls-add left\nlr-add r\n".to_owned();
        rows += &joined("r", "left", "0a:00:00:00:01:01", "10.61.0.1/24");
        rows += &port("left", "shop_web", "n1", "0a:00:00:00:02:01 10.61.0.10");
        lab.nbctl(&rows).await?;
        let node = Arc::clone(&lab.fabric.nodes()[0]);
        std::fs::create_dir(node.directory().join("cni"))?;
        host::set_up(&node)?;
        let (runtime, gateway) = (Runtime::new(&node), "10.61.0.1".parse()?);
        let web = Container::of_pod("web-1", "shop/web", UID)?;
        let result = done(runtime.add(&web, "eth0").await?)?;
        ping(&web.netns, gateway).await?;

        // The removal, as in manifests/uninstall. The controller creates the bridge again.
        lab.expect("switch disconnected; reconnecting");
        lab.expect("switch is not reachable; trying again");
        host::program(&node, &["uninstall"])?;
        node.vsctl(&["del-br", "br-int"]).await?;
        host::set_up(&node)?;
        ping(&web.netns, gateway).await?;
        done(runtime.check(&web, "eth0", &result).await?)?;

        done(runtime.del(&web, "eth0", Some(&result)).await?)?;
        host::program(&node, &["uninstall"])?;
        nothing_is_left(&node).await?;
        without(lab, &["left"], &["r"]).await
    })
    .await
}

pub(super) async fn a_pod_has_an_interface_on_every_requested_network() -> anyhow::Result<()> {
    let mut yaml = String::new();
    for (name, subnets) in [
        ("blue", "10.90.0.0/24,fd90::/64"),
        ("green", "10.91.0.0/24"),
    ] {
        yaml += &format!(
            "---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {{name: {name}, namespace: office}}
spec:
  config: '{{\"cniVersion\": \"1.1.0\", \"type\": \"weft-cni\", \"subnets\": \"{subnets}\"}}'
"
        );
    }
    for (pod, node) in [("a", "n1"), ("b", "n2")] {
        yaml += &format!(
            "---
apiVersion: v1
kind: Pod
metadata:
  name: {pod}
  namespace: shop
  uid: {UID}
  annotations: {{k8s.v1.cni.cncf.io/networks: 'office/blue, office/green@green0'}}
spec: {{nodeName: {node}, containers: [{{name: {pod}, image: {pod}}}]}}
"
        );
    }
    lab::run(2, &yaml, async |lab| {
        let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
        let of_b = run_ip(b.netns(), &["-o", "address", "show", "scope", "global"])?;
        for interface in ["eth0", "net1", "green0"] {
            ensure!(of_b.contains(&format!(" {interface} ")), "{of_b}");
        }
        for words in of_b
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>())
        {
            let address = words.get(3).and_then(|it| it.split('/').next());
            ping(a.netns(), address.context("an address")?.parse()?).await?;
        }
        let routes = run_ip(a.netns(), &["route", "show", "default"])?;
        ensure!(
            routes.contains("eth0") && routes.lines().count() == 1,
            "{routes}"
        );

        // The same with a container runtime, which only requests the first interface.
        let mut rows = "ls-add left\nls-add beside\nlr-add r\n".to_owned();
        rows += &joined("r", "left", "0a:00:00:00:01:01", "10.61.0.1/24");
        rows += &port("left", "hand_web", "n1", "0a:00:00:00:02:01 10.61.0.10");
        rows += &port(
            "beside",
            "hand_web_net1",
            "n1",
            "0a:00:00:00:03:01 10.63.0.1",
        );
        rows += "set Logical_Switch_Port hand_web external_ids:weft-further=net1=hand_web_net1\n";
        lab.nbctl(&rows).await?;
        let node = Arc::clone(&lab.fabric.nodes()[0]);
        let before = ports(&node).await?;
        let runtime = Runtime::new(&node);
        let web = Container::of_pod("web-1", "hand/web", UID)?;
        let result = done(runtime.add(&web, "eth0").await?)?;
        let names = result["interfaces"].as_array().into_iter().flatten();
        let names: Vec<&Value> = names.map(|interface| &interface["name"]).collect();
        ensure!(
            names.len() == 4 && names[1] == "eth0" && names[3] == "net1",
            "{result}"
        );
        done(runtime.check(&web, "eth0", &result).await?)?;
        done(runtime.gc(&[(&web, "eth0")]).await?)?;
        ensure!(
            ports(&node).await?.len() == before.len() + 2,
            "GC removed a valid attachment"
        );
        done(runtime.del(&web, "eth0", Some(&result)).await?)?;
        ensure!(ports(&node).await? == before, "leftover ports");
        lab.nbctl("ls-del left\nls-del beside\nlr-del r").await?;
        lab.flows_are_as_computed().await
    })
    .await
}

pub(super) async fn pods_start_and_stop_concurrently_and_a_new_sandbox_takes_over_its_pods_port()
-> anyhow::Result<()> {
    lab::run(1, "", async |lab| {
        let mut rows = "ls-add many\nlr-add r\n".to_owned();
        rows += &joined("r", "many", "0a:00:00:00:01:01", "10.64.0.1/24");
        for number in 10..10 + MANY {
            let addresses = format!("0a:00:00:00:02:{number} 10.64.0.{number}");
            rows += &port("many", &format!("shop_p{number}"), "n1", &addresses);
        }
        lab.nbctl(&rows).await?;
        let node = Arc::clone(&lab.fabric.nodes()[0]);
        let runtime = Runtime::new(&node);
        let containers: Vec<Container> = (10..10 + MANY)
            .map(|number| Container::of_pod(&format!("c{number}"), &format!("shop/p{number}"), UID))
            .collect::<anyhow::Result<_>>()?;
        let adds = containers
            .iter()
            .map(|container| runtime.add(container, "eth0"));
        for answer in try_join_all(adds).await? {
            done(answer)?;
        }
        let [first, other] = [&containers[0], &containers[1]];
        ping(&first.netns, "10.64.0.11".parse()?).await?;

        // The pod's sandbox is recreated. The old sandbox is deleted after the new one has taken
        // over the port.
        let second = Container::of_pod("c10-again", "shop/p10", UID)?;
        done(runtime.add(&second, "eth0").await?)?;
        one_port_has(&node, "shop_p10").await?;
        done(runtime.del(first, "eth0", None).await?)?;
        ping(&second.netns, "10.64.0.11".parse()?).await?;
        ping(&other.netns, "10.64.0.10".parse()?).await?;

        // Two concurrent sandboxes for one pod: one keeps the port. The other is asked to retry, or
        // gets the port and then loses it.
        lab.expect("claims port shop_p10");
        let third = Container::of_pod("c10-third", "shop/p10", UID)?;
        let fourth = Container::of_pod("c10-fourth", "shop/p10", UID)?;
        let both = try_join(runtime.add(&third, "eth0"), runtime.add(&fourth, "eth0")).await?;
        let refusals = [both.0, both.1].into_iter().filter_map(Result::err);
        let refusals: Vec<Value> = refusals.collect();
        ensure!(
            refusals.len() < 2 && refusals.iter().all(|error| error["code"] == 11),
            "{refusals:?}"
        );
        one_port_has(&node, "shop_p10").await?;
        let all = containers.iter().chain([&second, &third, &fourth]);

        // A DEL during the ADD ends the ADD, which otherwise would wait for an answer.
        // Open vSwitch may open the interface after it was removed.
        lab.expect("could not open network device");
        lab.expect("port_del failed (No such device)");
        lab.expect("STP status on nonexistent port");
        lab.expect("STP stats on nonexistent port");
        let late = Container::of_pod("late", "shop/late", UID)?;
        let host = host_interface_name(&late.id, "eth0");
        let end = async {
            node.vsctl(&["wait-until", "Interface", &host]).await?;
            runtime.del(&late, "eth0", None).await
        };
        let (added, ended) = try_join(runtime.add(&late, "eth0"), end).await?;
        done(ended)?;
        refused(added, 11)?;
        // The plugin is killed during the ADD, as runtimes do after a timeout.
        let call = runtime.prepare("ADD", &weft(&node), Some((&late, "eth0")), None)?;
        let mut child = node.netns().run(|| call.start())??;
        node.vsctl(&["wait-until", "Interface", &host]).await?;
        child.kill()?;
        child.wait()?;
        done(runtime.del(&late, "eth0", None).await?)?;

        let ended = all
            .clone()
            .map(|container| runtime.del(container, "eth0", None));
        for answer in try_join_all(ended).await? {
            done(answer)?;
        }
        // DEL succeeds even if Open vSwitch does not answer within five seconds, which can happen
        // with so many calls on a slow machine. The second DEL removes what is left then.
        for container in all {
            done(runtime.del(container, "eth0", None).await?)?;
        }
        nothing_is_left(&node).await?;
        without(lab, &["many"], &["r"]).await
    })
    .await
}

pub(super) async fn without_a_controller_the_plugin_asks_for_a_retry_and_reports_the_node_ready()
-> anyhow::Result<()> {
    let node = attach::node().await?;
    let runtime = Runtime::new(&node);
    done(runtime.status().await?)?;
    let web = Container::of_pod("web-1", "shop/web", UID)?;
    let mut impatient = runtime.clone();
    impatient.network["plugins"][0]["wait"] = json!(scaled(SECOND).as_secs());
    let message = refused(impatient.add(&web, "eth0").await?, 11)?;
    ensure!(
        message.contains("pod shop/web")
            && message.contains("controller")
            && message.contains("shop_web"),
        "{message}"
    );
    nothing_is_left(&node).await?;

    // Without Kubernetes, the port has the name of the container, or the configured one.
    let mut named = runtime.clone();
    named.network["name"] = json!("other");
    named.network["plugins"][0]["iface-id"] = json!("p1");
    let hand = Container::new("hand", String::new())?;
    for (runtime, container, interface) in [
        (&runtime, &web, "eth0"),
        (&runtime, &web, "net1"),
        (&runtime, &hand, "eth0"),
        (&named, &hand, "net1"),
    ] {
        let host = host_interface_name(&container.id, interface);
        let added = runtime.add(container, interface);
        let (added, ()) = try_join(added, answer(&node, &host)).await?;
        done(added)?;
    }
    let rows = node
        .vsctl(&["--columns=external_ids", "list", "Interface"])
        .await?;
    for wanted in [
        "iface-id=shop_web,",
        "iface-id=shop_web_net1",
        "iface-id=hand",
        "iface-id=p1",
    ] {
        ensure!(rows.contains(wanted), "{wanted} is not in {rows}");
    }

    node.stop_vswitchd().await?;
    refused(runtime.status().await?, 51)?;
    node.stop_ovsdb_server().await?;
    refused(runtime.status().await?, 50)?;
    done(runtime.del(&hand, "eth0", None).await?)?;
    let gone = host_interface_name("hand", "eth0");
    let left = links(node.netns()).await?;
    ensure!(left.iter().all(|link| link.name != gone), "{left:?}");
    node.start_ovsdb_server().await?;
    node.start_vswitchd().await?;
    done(runtime.status().await?)?;
    ensure!(
        ports(&node).await?.contains(&gone),
        "there is no leftover port for GC to remove"
    );

    // GC keeps valid attachments, and those of other networks.
    done(runtime.gc(&[(&web, "eth0")]).await?)?;
    let mut kept = [(&web, "eth0"), (&hand, "net1")]
        .map(|(container, interface)| host_interface_name(&container.id, interface));
    kept.sort();
    let found = ports(&node).await?;
    ensure!(found == kept, "found {found:?}, expected {kept:?}");
    for runtime in [&runtime, &named] {
        done(runtime.gc(&[]).await?)?;
    }
    nothing_is_left(&node).await?;
    node.vsctl(&["del-br", BR_INT]).await?;
    let message = refused(runtime.status().await?, 50)?;
    ensure!(message.contains("not set this node up"), "{message}");
    Ok(())
}

pub(super) async fn stock_plugins_accept_the_result_of_weft_cni() -> anyhow::Result<()> {
    lab::run(1, "", async |lab| {
        let mut rows = "ls-add left\nlr-add r\n".to_owned();
        rows += &joined("r", "left", "0a:00:00:00:01:01", "10.61.0.1/24 fd61::1/64");
        rows += &port("left", "shop_web", "n1", "0a:00:00:00:02:01 10.61.0.10 fd61::10");
        lab.nbctl(&rows).await?;
        let node = Arc::clone(&lab.fabric.nodes()[0]);
        let tuning = json!({"type": "tuning", "sysctl": {"net.core.somaxconn": "512"}, "mtu": 1300});
        let portmap = json!({"type": "portmap", "capabilities": {"portMappings": true}, "snat": true});
        // The plugins of Debian 12 support CNI 1.0.0.
        for version in ["0.4.0", "1.0.0"] {
            let plugins = [weft(&node), tuning.clone(), portmap.clone()];
            let mut runtime = Runtime::with(&node, version, &plugins);
            runtime.capabilities = json!({"portMappings": [{"hostPort": 8080, "containerPort": 80, "protocol": "tcp"}]});
            let web = Container::of_pod(&format!("web-{version}"), "shop/web", UID)?;
            let result = done(runtime.add(&web, "eth0").await?)?;
            ensure!(result["ips"][0]["address"] == "10.61.0.10/24", "{result}");
            let eth0 = run_ip(&web.netns, &["link", "show", "eth0"])?;
            ensure!(eth0.contains("mtu 1300"), "{eth0}");
            ping(&web.netns, "10.61.0.1".parse()?).await?;
            // CHECK leaves out portmap: its version 1.1.1 looks for IPv4 rules in the IPv6 table.
            let checked = Runtime::with(&node, version, &[weft(&node), tuning.clone()]);
            done(checked.check(&web, "eth0", &result).await?)?;
            done(runtime.del(&web, "eth0", Some(&result)).await?)?;
        }
        nothing_is_left(&node).await?;
        without(lab, &["left"], &["r"]).await
    })
    .await
}

pub(super) async fn a_pods_bandwidth_limit_survives_a_restart_of_the_switch() -> anyhow::Result<()>
{
    limit_survives(&["class", "show"], "ceil 8Mbit").await
}

pub(super) async fn the_limit_for_what_a_pod_sends_survives_a_restart_of_the_switch()
-> anyhow::Result<()> {
    limit_survives(&["filter", "show", "ingress"], "rate 4Mbit").await
}

/// Fails unless a query of `tc` prints `wanted` for a pod's veth, before and after a restart.
async fn limit_survives(query: &[&str], wanted: &str) -> anyhow::Result<()> {
    let node = attach::node().await?;
    let mut runtime = Runtime::new(&node);
    runtime.capabilities = json!({"bandwidth": {
        "ingressRate": 8_000_000, "ingressBurst": u32::MAX, "egressRate": 4_000_000, "egressBurst": u32::MAX,
    }});
    let web = Container::of_pod("web-1", "shop/web", UID)?;
    let host = host_interface_name(&web.id, "eth0");
    let (added, ()) = try_join(runtime.add(&web, "eth0"), answer(&node, &host)).await?;
    done(added)?;
    for is_back in [false, true] {
        if is_back {
            node.kill_vswitchd().await?;
            node.start_vswitchd().await?;
        }
        await_tc(&node, &[query, &["dev", &host]].concat(), wanted).await?;
    }
    let columns = ["get", "Interface", &host, "ingress_policing_rate"];
    let rate = node.vsctl(&columns).await?;
    ensure!(rate.trim() == "4000", "{rate}");
    done(runtime.del(&web, "eth0", None).await?)?;
    let left = node.vsctl(&["--columns=_uuid", "list", "QoS"]).await?;
    ensure!(left.trim().is_empty(), "leftover QoS rows: {left}");
    nothing_is_left(&node).await
}

/// Waits until `tc` prints `wanted`. Open vSwitch configures its interfaces shortly after the
/// database changes.
async fn await_tc(node: &Node, arguments: &[&str], wanted: &str) -> anyhow::Result<()> {
    let deadline = Instant::now() + scaled(PATIENCE);
    loop {
        let output = node.run("tc", arguments).await?;
        if output.contains(wanted) {
            return Ok(());
        }
        ensure!(
            Instant::now() < deadline,
            "tc {arguments:?} has no {wanted:?}: {output}"
        );
    }
}

/// Returns the lines of `ovn-nbctl` that create a port. The fabric's kubelet ignores it, since it
/// names no pod.
fn port(switch: &str, name: &str, node: &str, addresses: &str) -> String {
    format!(
        "lsp-add {switch} {name}\n\
         lsp-set-addresses {name} {}\n\
         lsp-set-options {name} requested-chassis={node} iface-id-ver={UID}\n",
        quoted(addresses)
    )
}

fn done(answer: Answer) -> anyhow::Result<Value> {
    answer.map_err(|error| anyhow::anyhow!("refused: {error}"))
}

/// Fails unless the answer is an error with this code. Returns its text.
fn refused(answer: Answer, code: u64) -> anyhow::Result<String> {
    match answer {
        Ok(result) => bail!("not refused: {result}"),
        Err(error) => {
            ensure!(error["code"] == code, "expected code {code}: {error}");
            Ok(error.to_string())
        }
    }
}

fn is_result_of(
    result: &Value,
    container: &Container,
    addresses: [&str; 2],
    gateways: [&str; 2],
) -> anyhow::Result<()> {
    let inside = &result["interfaces"][1];
    ensure!(
        result["cniVersion"] == "1.1.0"
            && result["interfaces"][0]["name"] == host_interface_name(&container.id, "eth0")
            && inside["name"] == "eth0"
            && inside["sandbox"] == json!(container.netns.path())
            && inside["mtu"].is_u64(),
        "{result}"
    );
    for (index, (address, gateway)) in addresses.into_iter().zip(gateways).enumerate() {
        let expected = json!({"address": address, "gateway": gateway, "interface": 1});
        ensure!(
            result["ips"][index] == expected,
            "{expected} is not in {result}"
        );
        ensure!(result["routes"][index]["gw"] == gateway, "{result}");
    }
    Ok(())
}

/// Fails unless a ping is answered. Retries, because a busy machine may be too slow at first.
async fn ping(from: &Netns, to: IpAddr) -> anyhow::Result<()> {
    for _ in 0..5 {
        let netns = from.clone();
        let ping = move || {
            let to = to.to_string();
            let ping = ["-n", "-c1", "-W2", &to];
            netns.run(|| std::process::Command::new("ping").args(ping).output())
        };
        let output = tokio::task::spawn_blocking(ping).await???;
        if output.status.success() {
            return Ok(());
        }
    }
    bail!("{} does not reach {to}", from.path().display())
}

async fn one_port_has(node: &Node, iface_id: &str) -> anyhow::Result<()> {
    let wanted = format!("external_ids:iface-id={iface_id}");
    let found = node
        .vsctl(&["--columns=name", "find", "Interface", &wanted])
        .await?;
    ensure!(found.matches("name").count() == 1, "{iface_id}: {found}");
    Ok(())
}

async fn nothing_is_left(node: &Node) -> anyhow::Result<()> {
    let mut ports = ports(node).await?;
    ports.retain(|name| name != "weft-tunnel");
    ensure!(
        ports.is_empty(),
        "{}: leftover ports {ports:?}",
        node.name()
    );
    let mut links = links(node.netns()).await?;
    links.retain(|link| link.name.starts_with("weft") && link.name != "weft-tunnel");
    ensure!(
        links.is_empty(),
        "{}: leftover interfaces {links:?}",
        node.name()
    );
    Ok(())
}

/// Number of concurrent pods.
const MANY: u8 = 12;
/// Time that the plugin waits for a controller that does not exist. Open vSwitch itself answers
/// within it.
const SECOND: Duration = Duration::from_secs(1);
/// UID of all pods. Names distinguish them.
const UID: &str = "uid-1";
