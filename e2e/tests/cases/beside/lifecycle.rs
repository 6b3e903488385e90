//! Installation, removal, restarts and the CNI commands, beside another pod network.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use weft_cni::netns::Netns;
use weft_fabric::node::{Datapath, Node};
use weft_fabric::patience::scaled;

use super::network::{self, are_denied, install, other_file, reaches};
use super::network::{proxy, service, service_manifest, uninstall};
use super::pods::{Pod, runtime, sandbox};
use super::{PODS, POLICIES};
use crate::cases::inspect::{answers, eventually, expect_an_outage};
use crate::cases::lab::{Lab, PATIENCE, sh, underlay};

/// Open connections to echo servers.
#[derive(Default)]
struct Connections {
    clients: Vec<(String, TcpStream)>,
    servers: JoinSet<()>,
}

impl Connections {
    fn serve(&mut self, netns: &Netns) -> Result<()> {
        let listener = netns.run(|| std::net::TcpListener::bind(format!("[::]:{ECHO}")))??;
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        self.servers.spawn(async move {
            let mut streams = JoinSet::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                streams.spawn(async move {
                    let (mut from, mut to) = stream.split();
                    tokio::io::copy(&mut from, &mut to).await
                });
            }
        });
        Ok(())
    }

    async fn open(&mut self, from: &Netns, addresses: [IpAddr; 2]) -> Result<()> {
        for to in addresses.map(|it| SocketAddr::new(it, ECHO)) {
            let socket = from.run(|| {
                if to.is_ipv4() {
                    TcpSocket::new_v4()
                } else {
                    TcpSocket::new_v6()
                }
            })??;
            let stream = tokio::time::timeout(scaled(PATIENCE), socket.connect(to)).await;
            let stream = stream.with_context(|| format!("connect to {to}"))??;
            self.clients
                .push((format!("{} to {to}", stream.local_addr()?), stream));
        }
        Ok(())
    }

    fn keep_alive(&self) -> Result<()> {
        let second = Duration::from_secs(1);
        let probes = (socket2::TcpKeepalive::new().with_time(second)).with_interval(second);
        for (_, stream) in &self.clients {
            socket2::SockRef::from(stream).set_tcp_keepalive(&probes.clone().with_retries(100))?;
        }
        Ok(())
    }

    /// Sends more than a window of old entries would allow through each, and reads it back.
    async fn work(&mut self) -> Result<()> {
        let each = self.clients.iter_mut().map(|(name, stream)| async move {
            let (sent, mut back) = (vec![7; 200_000], vec![0; 200_000]);
            let (mut from, mut to) = stream.split();
            let echo = async { tokio::try_join!(to.write_all(&sent), from.read_exact(&mut back)) };
            let echo = tokio::time::timeout(scaled(PATIENCE), echo).await;
            echo.context(name.clone())?.context(name.clone()).map(drop)
        });
        futures::future::try_join_all(each).await.map(drop)
    }

    /// Keeps all connections busy while a step runs, and once more afterwards.
    async fn during(&mut self, step: impl Future<Output = Result<()>>) -> Result<()> {
        let is_done = std::cell::Cell::new(false);
        let step = async { step.await.inspect(|()| is_done.set(true)) };
        let busy = async {
            let mut pace = tokio::time::interval(Duration::from_millis(50));
            while !is_done.get() {
                pace.tick().await;
                self.work().await?;
            }
            self.work().await
        };
        tokio::try_join!(step, busy).map(drop)
    }
}

const ECHO: u16 = 7;

/// Returns the interfaces, filters and CNI files of a node.
///
/// The plugin `bandwidth` gives its filter the same action twice, of which only the first runs.
fn state_of(node: &Node) -> Result<String> {
    let script = format!(
        "for it in $(ip -br link | cut -d' ' -f1 | cut -d@ -f1 | grep -E '^(weft|veth|bwp|cni)'); do
            echo $it; tc qdisc show dev $it | sed 's/ refcnt [0-9]*//'
            tc filter show dev $it ingress | grep -oE 'pref [0-9]+ [a-z0-9]+|Redirect to device [a-z0-9]+' | uniq
         done
         cd {}; find net.d bin -type f -exec cksum {{}} + 2>/dev/null || true",
        node.directory().join("cni").display()
    );
    sh(node.netns(), &script)
}

fn limits() -> Value {
    let (rate, burst) = (80_000_000, 800_000);
    json!({"bandwidth": {"ingressRate": rate, "ingressBurst": burst, "egressRate": rate, "egressBurst": burst}})
}

/// Returns the bytes that have passed the limits of the plugin `bandwidth`, from and to a pod.
fn limited_bytes(pod: &Pod) -> Result<[u64; 2]> {
    let script = format!(
        "for it in $(ip -br link | grep -o '^bwp[0-9a-f]*') {}; do tc -s qdisc show dev $it root | grep -o 'Sent [0-9]*'; done",
        pod.veth()
    );
    let text = sh(pod.node.netns(), &script)?;
    let numbers = Vec::from_iter(text.split_whitespace().filter_map(|it| it.parse().ok()));
    numbers
        .try_into()
        .map_err(|_| anyhow!("two queues: {text}"))
}

/// Returns Services whose port leads to the echo servers of `b`, `e` and a host outside.
fn echo_services() -> String {
    let [ipv4, ipv6] = underlay(9);
    let slice = |kind: &str, address| {
        format!(
            "---\n{{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {{name: s9-{}, namespace: shop, \
             labels: {{kubernetes.io/service-name: s9}}}}, addressType: {kind}, ports: [{{name: t, port: {ECHO}}}], \
             endpoints: [{{addresses: ['{address}']}}]}}\n",
            kind.to_lowercase()
        )
    };
    let outside = service_manifest(9, "none").replace("selector: {app: none}, ", "");
    let services = service_manifest(2, "b") + &service_manifest(5, "e") + &outside;
    services.replace("name: t, port: 80", &format!("name: t, port: {ECHO}"))
        + &slice("IPv4", ipv4)
        + &slice("IPv6", ipv6)
}

pub(in crate::cases) async fn installing_and_removing_keep_open_connections_and_leave_the_node_as_it_was()
-> Result<()> {
    network::run(&PODS, &(echo_services() + POLICIES), async |lab| {
        let (a, b) = (
            Pod::start_with(lab, "a", 1, limits()).await?,
            Pod::start(lab, "b", 1).await?,
        );
        let (c, d, e) = (
            Pod::start(lab, "c", 1).await?,
            Pod::start(lab, "d", 2).await?,
            Pod::start(lab, "e", 2).await?,
        );
        let outside = network::outside(lab).await?;
        for (number, addresses) in [(2, b.addresses), (5, e.addresses), (9, underlay(9))] {
            proxy(lab, number, addresses)?;
        }
        // The kubelets have reported the addresses of running pods.
        let mut manifests =
            fs::read_to_string(format!("{}/case.yaml", crate::cases::lab::DIRECTORY))?;
        for (pod, (name, node)) in [&a, &b, &c, &d, &e].into_iter().zip(PODS) {
            let status = format!(
                "podIPs: {}",
                json!(pod.addresses.map(|it| json!({"ip": it})))
            );
            manifests = manifests.replace(
                &network::manifest(name, node, ""),
                &network::manifest(name, node, &status),
            );
        }
        lab.write("case", Some(&manifests))?;
        answers("status", 0, &["5 pods are not covered", "shop/a", "shop/e"]).await?;

        let mut open = Connections::default();
        for netns in [b.netns(), e.netns(), &outside] {
            open.serve(netns)?;
        }
        let nodes = lab.fabric.nodes().to_vec();
        let mut ways = vec![
            (a.netns(), b.addresses),
            (a.netns(), e.addresses),
            (c.netns(), underlay(9)),
            (nodes[0].netns(), b.addresses),
        ];
        // The userspace datapath has a table of connections of its own, which weft cannot write.
        if lab.fabric.datapath() == Datapath::Kernel {
            ways.extend([
                (a.netns(), service(2)),
                (a.netns(), service(5)),
                (d.netns(), service(5)),
                (c.netns(), service(9)),
            ]);
        }
        for (from, to) in &ways {
            open.open(from, *to).await?;
        }
        reaches(c.netns(), (b.addresses, 80), ("b", c.addresses)).await?;
        let before = [state_of(&nodes[0])?, state_of(&nodes[1])?];

        // That table learns an open connection from the next packet of its client.
        if lab.fabric.datapath() != Datapath::Kernel {
            open.keep_alive()?;
            // As the Open vSwitch pod does (`underlay.sh`).
            for node in &nodes {
                node.appctl("dpctl/ct-disable-tcp-seq-chk", &[]).await?;
            }
            // Frames in the queue of a bandwidth limit fill the socket that all ports share.
            lab.expect("error sending Ethernet packet on weft");
            lab.expect("error sending Ethernet packet on eth0: Resource temporarily unavailable");
        }
        open.during(install(lab)).await.context("installation")?;
        are_denied(&[(c.netns(), b.addresses, 80), (a.netns(), c.addresses, 80)]).await?;
        answers("status", 0, &["5 pods"]).await?;
        let limited = limited_bytes(&a)?;
        for (from, to) in &ways {
            open.open(from, *to).await?;
        }
        open.during(install(lab)).await.context("second set-up")?;
        let has_passed = limited
            .iter()
            .zip(limited_bytes(&a)?)
            .all(|(before, now)| now > before + 200_000);
        ensure!(
            has_passed,
            "packets bypass the limits of the plugin bandwidth"
        );

        lab.kill_weft()?;
        open.work().await.context("without a controller")?;
        for node in &nodes {
            open.during(uninstall(node)).await.context("removal")?;
        }
        reaches(c.netns(), (b.addresses, 80), ("b", c.addresses)).await?;
        let after = [state_of(&nodes[0])?, state_of(&nodes[1])?];
        ensure!(
            after == before,
            "before:\n{}\nafter:\n{}",
            before.join("\n"),
            after.join("\n")
        );
        lab.restart_weft()
    })
    .await
}

pub(in crate::cases) async fn connections_beside_another_network_survive_restarts_of_the_controller_and_the_switch()
-> Result<()> {
    network::run(&PODS, &(echo_services() + POLICIES), async |lab| {
        expect_an_outage(lab);
        install(lab).await?;
        let (a, b) = (
            Pod::start(lab, "a", 1).await?,
            Pod::start(lab, "b", 1).await?,
        );
        let (c, e) = (
            Pod::start(lab, "c", 1).await?,
            Pod::start(lab, "e", 2).await?,
        );
        lab.flows_are_as_computed().await?;
        let mut open = Connections::default();
        for (pod, number) in [(&b, 2), (&e, 5)] {
            open.serve(pod.netns())?;
            open.open(a.netns(), pod.addresses).await?;
            // The userspace datapath loses its table of connections with its process.
            if lab.fabric.datapath() == Datapath::Kernel {
                open.open(a.netns(), service(number)).await?;
            }
        }
        lab.restart_weft()?;
        open.during(async {
            answers("status", 0, &["4 pods"])
                .await
                .and(lab.flows_are_as_computed().await)
        })
        .await?;
        a.node.kill_vswitchd().await?;
        are_denied(&[(c.netns(), b.addresses, 80)]).await?;
        a.node.start_vswitchd().await?;
        lab.flows_are_as_computed().await?;
        open.work().await?;
        are_denied(&[(c.netns(), b.addresses, 80)]).await
    })
    .await
}

/// Returns the error of an ADD, after which the node must be as it was before.
async fn refused(lab: &Lab, name: &str, wait_seconds: Option<u64>) -> Result<String> {
    let node = &lab.fabric.nodes()[0];
    let leases = || {
        sh(
            node.netns(),
            &format!(
                "cd {}; ls ipam/other | grep -v last_reserved",
                node.directory().display()
            ),
        )
    };
    let (before, container) = (
        (state_of(node)?, leases()?),
        sandbox(&format!("shop/{name}"), &format!("uid-{name}"))?,
    );
    let mut runtime = runtime(node, &limits())?;
    if let Some(seconds) = wait_seconds {
        runtime.network["plugins"][0]["wait"] = seconds.into();
    }
    let error = runtime
        .add(&container, "eth0")
        .await?
        .err()
        .context("ADD has succeeded")?;
    let after = (state_of(node)?, leases()?);
    ensure!(
        after == before,
        "{error} has left {after:?} instead of {before:?}"
    );
    let ports = node
        .vsctl(&[
            "--bare",
            "--columns=name",
            "find",
            "Interface",
            &format!("external_ids:iface-id=shop_{name}"),
        ])
        .await?;
    ensure!(ports.trim().is_empty(), "{error} has left the port {ports}");
    Ok(error["msg"].as_str().unwrap_or_default().to_owned())
}

pub(in crate::cases) async fn the_plugin_follows_the_other_networks_file_and_a_failed_pod_leaves_nothing_behind()
-> Result<()> {
    network::run(&PODS, POLICIES, async |lab| {
        install(lab).await?;
        let node = lab.fabric.nodes()[0].clone();
        let (a, b) = (
            Pod::start(lab, "a", 1).await?,
            Pod::start_with(lab, "b", 1, limits()).await?,
        );
        let file = other_file(&node);
        let network: Value = serde_json::from_slice(&fs::read(&file)?)?;
        let (good, limited) = (network.to_string(), runtime(&node, &limits())?);
        let checked = limited.check(&b.container, "eth0", &b.result).await?;
        let filters = format!(
            "for way in in e; do tc filter show dev {} ${{way}}gress; done",
            b.veth()
        );
        let filters = sh(node.netns(), &filters)?;
        checked.map_err(|error| anyhow!("CHECK: {error}\n{filters}"))?;

        let with_last = |plugin: Value| {
            let mut network = network.clone();
            network["plugins"]
                .as_array_mut()
                .into_iter()
                .for_each(|it| it.push(plugin.clone()));
            network.to_string()
        };
        for (text, expected) in [
            (
                Some("{\"name\": ".to_owned()),
                "10-other.conflist: is no JSON object",
            ),
            (Some(with_last(json!({"type": "../sh"}))), "without a slash"),
            (
                Some(with_last(json!({"type": "absent"}))),
                "plugin absent of ",
            ),
            (
                Some(with_last(json!({"type": "tuning", "mac": "x"}))),
                "plugin tuning of ",
            ),
            (None, "has no file of another pod network"),
        ] {
            match text {
                Some(text) => fs::write(&file, text)?,
                None => fs::remove_file(&file)?,
            }
            let message = refused(lab, "c", None).await?;
            ensure!(
                message.contains(expected),
                "{expected:?} is not in {message:?}"
            );
        }

        // A new sandbox of a pod gets another address, and another MTU from the new file.
        fs::write(
            &file,
            good.replace("\"isGateway\":true", "\"isGateway\":true,\"mtu\":1400"),
        )?;
        let old = a.addresses;
        a.stop().await?;
        let a = Pod::start(lab, "a", 1).await?;
        ensure!(a.addresses != old && sh(a.netns(), "ip link show eth0")?.contains("mtu 1400"));
        // With no retry: the flows exist when ADD returns.
        let seen = crate::cases::witness::ask(
            a.netns(),
            crate::cases::witness::Over::Udp,
            (b.addresses[0], 80).into(),
        )
        .await;
        ensure!(
            seen == Some(("b".to_owned(), a.addresses[0])),
            "the first datagram got {seen:?}"
        );

        lab.kill_weft()?;
        let waiting = refused(lab, "c", Some(scaled(Duration::from_secs(5)).as_secs()));
        let unreachable = async {
            let held = format!("IPAM={}/ipam/other; {HELD}", node.directory().display());
            let netns = node.netns().clone();
            tokio::task::spawn_blocking(move || sh(&netns, &held)).await?
        };
        let (message, _) = tokio::try_join!(waiting, unreachable)?;
        ensure!(
            message.contains("pod shop/c waits for its policies"),
            "{message}"
        );
        lab.restart_weft()?;

        sh(
            node.netns(),
            &format!("tc filter del dev {} egress", b.veth()),
        )?;
        let checked = limited.check(&b.container, "eth0", &b.result).await?;
        ensure!(
            checked
                .as_ref()
                .is_err_and(|it| it.to_string().contains("weft's filters")),
            "{checked:?}"
        );
        // The next set-up repairs that.
        install(lab).await?;
        eventually(async || {
            limited
                .check(&b.container, "eth0", &b.result)
                .await?
                .map_err(|it| anyhow!("{it}"))
        })
        .await?;
        // It also restores a port that the switch has lost.
        let find = [
            "--bare",
            "--columns=name",
            "find",
            "Interface",
            "external_ids:iface-id=shop_b",
        ];
        node.vsctl(&["del-port", node.vsctl(&find).await?.trim()])
            .await?;
        let checked = limited.check(&b.container, "eth0", &b.result).await?;
        ensure!(checked.is_err(), "CHECK passes without a port");
        install(lab).await?;
        reaches(a.netns(), (b.addresses, 80), ("b", a.addresses)).await?;
        a.stop().await?;
        b.stop().await?;
        let left = state_of(&node)?;
        ensure!(
            !["weft", "veth", "bwp"]
                .iter()
                .any(|it| left.lines().any(|line| line.starts_with(it))),
            "{left}"
        );
        Ok(())
    })
    .await
}

/// Fails if the host reaches the pod with the latest address, once its frames are held.
const HELD: &str = "until for it in $(ip -br link | grep -o '^veth[0-9a-f]*'); do tc filter show dev $it egress; done | grep -q 'pref 1 bpf'; do sleep 0.05; done
    address=$(cat $IPAM/last_reserved_ip.0)
    ! ping -c 1 -W 1 $address";
