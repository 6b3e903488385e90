//! Pods that leave the cluster with the addresses of an EgressIP.
//!
//! ```text
//! client ── underlay ─┬─ n1: the preferred candidate
//!                     ├─ n2: the standby, with the pod `near`
//!                     └─ n3: no candidate, with the pods `far` and `other`
//! ```
//!
//! Watches run at 1 s, because a busy machine would raise false alarms at the default.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use futures::future::{try_join, try_join_all};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;
use weft_fabric::internal::{Client, POOLS, await_alive, set_silent, set_up_host};
use weft_fabric::node::{Node, underlay_ipv4, underlay_ipv6};
use weft_fabric::patience::scaled;
use weft_fabric::pod::Pod;

use super::inspect::{answers, eventually};
use super::lab::{self, Lab, PATIENCE, sh, underlay};
use super::programs::Setting;
use super::switch_pod::report_host;
use super::witness::{Over, Witness, ask, is_seen};

pub(super) async fn selected_pods_leave_with_an_egress_address_and_connections_survive_its_holder()
-> Result<()> {
    with_egress(async |lab, client, [far, near, other]| {
        for (pod, source) in [(&far, egress()), (&near, egress()), (&other, underlay(3))] {
            for over in [Over::Tcp, Over::Udp, Over::Fragments] {
                is_seen(pod.netns(), over, (underlay(CLIENT), PORT), source).await?;
            }
        }
        is_held_by(lab, &client, "n1").await?;
        answers("status", 0, &["172.30.0.229 (EgressIP partners) on n1"]).await?;
        other_ways_stay(lab, &client, &far).await?;
        connections_survive(lab, &client, [&far, &near]).await?;

        lab.write("egress", Some(&egress_ip("changing")))?;
        for (pod, source) in [(&other, egress()), (&far, underlay(3))] {
            is_seen(pod.netns(), Over::Tcp, (underlay(CLIENT), PORT), source).await?;
        }
        lab.audit().await?;

        lab.expect("no node can hold them");
        lab.write("nodes", Some(&nodes(0)))?;
        answers("status --check", 1, &["No node is known to announce"]).await?;
        let dropped = ["no node can hold the sender's egress address"];
        answers("trace default/other 172.30.0.210:8080", 1, &dropped).await?;
        lab.flows_are_as_computed().await?;
        let to = SocketAddr::new(underlay(CLIENT)[0], PORT);
        let seen = ask(other.netns(), Over::Udp, to).await;
        ensure!(seen.is_none(), "without a candidate: {seen:?}");
        lab.write("egress", None)?;
        is_seen(
            other.netns(),
            Over::Tcp,
            (underlay(CLIENT), PORT),
            underlay(3),
        )
        .await
    })
    .await
}

/// The hosts drop what their conntrack calls invalid, as firewalld does.
pub(super) async fn the_old_connections_of_a_returning_holder_harm_no_packet() -> Result<()> {
    with_egress(async |lab, client, [far, near, _]| {
        let chain = "type filter hook forward priority 10; ct state invalid drop;";
        for node in lab.fabric.nodes() {
            let rules = format!("nft 'table inet wall {{ chain through {{ {chain} }}; }}'");
            sh(node.netns(), &rules)?;
        }
        let listener = listen(&client)?;
        let open = async |pod: &Pod, port| {
            let mut both = Vec::new();
            for server in underlay(CLIENT) {
                let connection = timeout(scaled(PATIENCE), connect(pod, port, server, &listener));
                both.push(connection.await.context(port)??);
            }
            exchange(&mut both).await.context(port).map(|()| both)
        };
        let (mut busy, mut idle) = (open(&far, 20_000).await?, open(&far, 20_001).await?);
        let mut ended = Vec::new();
        for port in 20_002..=20_004 {
            ended.push(open(&far, port).await?);
        }
        set_silent(&lab.fabric, "n1", true)?;
        exchange(&mut busy).await.context("after the failover")?;
        for [pod, server] in &mut busy {
            transfer(pod, server, 1 << 20).await?;
            transfer(server, pod, 1 << 20).await?;
        }
        for end in ended.into_iter().flatten().flatten() {
            end.set_zero_linger()?;
        }
        follow_resets(&mut busy).await?;
        // An old entry of n1 has this port for another pod.
        let mut successor = open(&near, 20_003).await?;
        has_no_connections(&lab.fabric.nodes()[0]).await?;
        set_silent(&lab.fabric, "n1", false)?;
        all_watches_are_up(lab).await?;
        is_held_by(lab, &client, "n1").await?;
        exchange(&mut busy).await.context("beyond the old window")?;
        exchange(&mut successor).await.context("another pod")?;
        exchange(&mut idle).await.context("idle")?;
        open(&far, 20_002).await.context("the same pod and port")?;
        open(&near, 20_004)
            .await
            .context("another pod, after the return")?;

        // The absence of a standby leaves the holder its entries, so a server can send first.
        set_silent(&lab.fabric, "n2", true)?;
        await_alive(&lab.fabric.nodes()[0], 0).await?;
        set_silent(&lab.fabric, "n2", false)?;
        all_watches_are_up(lab).await?;
        is_held_by(lab, &client, "n1").await?;
        for [pod, server] in &mut idle {
            transfer(server, pod, 1).await.context("the server first")?;
        }
        lab.write("egress", None)
    })
    .await
}

/// Runs a case once the pods `far` and `near` have the egress addresses, and `other` has none.
async fn with_egress(
    case: impl AsyncFnOnce(&mut Lab, Client, [Arc<Pod>; 3]) -> Result<()>,
) -> Result<()> {
    lab::run_as(Setting::WithHosts, 3, "", async |lab| {
        let interval = lab::watch_interval();
        let interval = format!("--watch-interval={interval}");
        lab.programs
            .set_controller_options(&[&interval, "--egress-exception=fd00::10/128"]);
        lab.write("nodes", Some(&nodes(2)))?;
        lab.write("pods", Some(PODS))?;
        lab.restart_weft()?;
        let pods = lab
            .pods(["default/far", "default/near", "default/other"])
            .await?;
        for node in lab.fabric.nodes() {
            set_up_host(node, POOLS).await?;
        }
        lab.flows_are_as_computed().await?;
        let client = Client::start(&lab.fabric).await?;
        let _witness = Witness::start(&client.netns, "client", PORT)?;
        lab.write("egress", Some(&egress_ip("fixed")))?;
        all_watches_are_up(lab).await?;
        for pod in &pods[..2] {
            is_seen(pod.netns(), Over::Tcp, (underlay(CLIENT), PORT), egress()).await?;
        }
        is_held_by(lab, &client, "n1").await?;
        case(lab, client, pods).await?;
        for node in lab.fabric.nodes() {
            node.uninstall_host(scaled(PATIENCE)).await?;
        }
        Ok(())
    })
    .await
}

/// Checks the packets of a selected pod on n3 that must not get the egress address.
async fn other_ways_stay(lab: &Lab, client: &Client, pod: &Pod) -> Result<()> {
    let (own, outside) = (pod.netns(), &client.netns);
    let _on_node = Witness::start(lab.fabric.nodes()[0].netns(), "n1", PORT)?;
    is_seen(own, Over::Tcp, (underlay(1), PORT), underlay(3)).await?;
    // Only the pod's own node has these addresses, as those of a DNS cache.
    let _cache = Witness::start(pod.node().netns(), "n3", PORT)?;
    for address in ["169.254.20.10", "10.96.20.10", "fd00::10"] {
        sh(
            pod.node().netns(),
            &format!("ip address add {address} dev lo"),
        )?;
        let cache = SocketAddr::new(address.parse()?, PORT);
        eventually(async || ask(own, Over::Udp, cache).await.context(cache)).await?;
    }
    // The set-up of a node reports its further addresses.
    let further: [IpAddr; 2] = ["10.50.0.3".parse()?, "fd50::3".parse()?];
    for address in further {
        sh(
            pod.node().netns(),
            &format!("ip address add {address} dev lo"),
        )?;
    }
    set_up_host(pod.node(), POOLS).await?;
    let addresses: [IpAddr; 2] = pod.addresses().try_into().expect("both families");
    is_seen(own, Over::Tcp, (further, PORT), addresses).await?;
    // The Open vSwitch pod reports those that the node gets later.
    let later: [IpAddr; 2] = ["10.50.1.3".parse()?, "fd51::3".parse()?];
    for address in later {
        sh(
            pod.node().netns(),
            &format!("ip address add {address} dev lo"),
        )?;
    }
    report_host(pod.node()).await?;
    is_seen(own, Over::Tcp, (later, PORT), addresses).await?;
    let service = [IpAddr::from([10, 96, 0, 77])];
    is_seen(own, Over::Tcp, (service, PORT), [underlay(3)[0]]).await?;

    // The pod sees the client's address: through a node port, and without a Service.
    let _in_pod = Witness::start(own, "far", PORT)?;
    for (address, node) in addresses.into_iter().zip(underlay(3)) {
        sh(outside, &format!("ip route add {address} via {node}"))?;
    }
    for over in [Over::Tcp, Over::Udp] {
        is_seen(outside, over, (underlay(3), NODE_PORT), underlay(CLIENT)).await?;
        is_seen(outside, over, (addresses, PORT), underlay(CLIENT)).await?;
    }
    Ok(())
}

/// Moves the addresses three times, under 20 connections of each family from each pod.
async fn connections_survive(lab: &mut Lab, client: &Client, pods: [&Pod; 2]) -> Result<()> {
    let listener = listen(client)?;
    let mut connections = Vec::new();
    for (pod, server) in pods
        .iter()
        .flat_map(|pod| underlay(CLIENT).map(|it| (pod, it)))
    {
        for _ in 0..20 {
            // Two pods with the same source port could not both keep it.
            let port = 20_000 + u16::try_from(connections.len())?;
            let connection = timeout(scaled(PATIENCE), connect(pod, port, server, &listener));
            connections.push(connection.await.context("a new connection")??);
        }
    }

    // The client keeps its neighbour entries, so only announcements can move it.
    set_silent(&lab.fabric, "n1", true)?;
    exchange(&mut connections)
        .await
        .context("after a failover")?;
    is_held_by(lab, client, "n2").await?;
    let way = ["source 172.30.0.229 (EgressIP partners)", "tunnel to n2"];
    answers("trace default/far 172.30.0.210:8080", 0, &way).await?;
    let open = async |pod, server| {
        let connection = timeout(scaled(PATIENCE), connect(pod, 21_000, server, &listener));
        connection.await.context("the shared port")?
    };
    let mut ending = Vec::new();
    for server in underlay(CLIENT) {
        ending.push(open(pods[0], server).await?);
    }
    set_silent(&lab.fabric, "n1", false)?;
    all_watches_are_up(lab).await?;
    is_held_by(lab, client, "n1").await?;
    exchange(&mut connections)
        .await
        .context("after the return")?;
    // n2 does not see these connections end. When it takes over again, another pod has their port.
    // The pod's ends stay silent, so that n1 does not reserve the port for them.
    let mut silent = Vec::new();
    for [pod, server] in ending {
        server.set_zero_linger()?;
        silent.push(pod);
    }
    follow_resets(&mut connections).await?;
    for server in underlay(CLIENT) {
        connections.push(open(pods[1], server).await?);
    }
    has_no_connections(&lab.fabric.nodes()[1]).await?;

    lab.kill_weft()?;
    // n3 loses only the packets of its watch for n1, so it sends to the standby.
    let (n3, watch) = (
        &lab.fabric.nodes()[2],
        "table=0,tun_id=0,tun_src=172.30.0.1",
    );
    n3.ofctl(&["add-flow", "%", &format!("{watch},actions=drop")])
        .await?;
    await_alive(n3, 1).await?;
    exchange(&mut connections)
        .await
        .context("through the standby")?;
    n3.ofctl(&["del-flows", "%", watch]).await?;

    set_silent(&lab.fabric, "n1", true)?;
    await_alive(&lab.fabric.nodes()[1], 0).await?;
    client.forget_neighbours()?;
    exchange(&mut connections)
        .await
        .context("without a controller")?;
    is_held_by(lab, client, "n2").await?;
    drop(connections);
    set_silent(&lab.fabric, "n1", false)?;
    all_watches_are_up(lab).await?;
    lab.restart_weft()?;
    is_held_by(lab, client, "n1").await
}

/// Waits until the RSTs of closed connections have passed the holder, by sending bytes after them.
///
/// If a new SYN with the same port overtakes such an RST, that ends the new entry. The repeated SYN
/// then gets another port, which no later holder can restore.
async fn follow_resets(others: &mut [[TcpStream; 2]]) -> Result<()> {
    exchange(others).await.context("after the resets")
}

/// Waits until a node translates no connection to the port of [`listen`].
async fn has_no_connections(node: &Node) -> Result<()> {
    eventually(async || {
        let known = node.appctl("dpctl/dump-conntrack", &[]).await?;
        // The entries without a zone are the host's, which translates nothing.
        let known = Vec::from_iter(known.lines().filter(|it| it.contains("zone="))).join("\n");
        let is_known = |it: &IpAddr| known.contains(&format!("dst={it},sport=7,"));
        let name = node.name();
        ensure!(!egress().iter().any(is_known), "{name} keeps:\n{known}");
        Ok(())
    })
    .await
}

fn listen(client: &Client) -> Result<TcpListener> {
    let bind = || std::net::TcpListener::bind((Ipv6Addr::UNSPECIFIED, 7));
    let listener = client.netns.run(bind)??;
    listener.set_nonblocking(true)?;
    Ok(TcpListener::from_std(listener)?)
}

async fn transfer(from: &mut TcpStream, to: &mut TcpStream, bytes: usize) -> Result<()> {
    let (sent, mut received) = (vec![0; bytes], vec![0; bytes]);
    let both = try_join(from.write_all(&sent), to.read_exact(&mut received));
    timeout(scaled(PATIENCE), both).await??;
    Ok(())
}

/// Returns both ends of a new connection from a port of a pod.
async fn connect(
    pod: &Pod,
    port: u16,
    server: IpAddr,
    listener: &TcpListener,
) -> Result<[TcpStream; 2]> {
    let socket = pod.netns().run(|| match server {
        IpAddr::V4(_) => TcpSocket::new_v4(),
        IpAddr::V6(_) => TcpSocket::new_v6(),
    })??;
    let mut addresses = pod.addresses().into_iter();
    let own = addresses.find(|it| it.is_ipv4() == server.is_ipv4());
    socket.bind((own.context("no such family")?, port).into())?;
    let near = socket
        .connect((server, listener.local_addr()?.port()).into())
        .await?;
    let (far, source) = listener.accept().await?;
    ensure!(egress().contains(&source.ip().to_canonical()), "{source}");
    Ok([near, far])
}

/// Sends a byte in each direction of each connection. The server begins, so that a new holder gets
/// packets of connections that it does not know yet.
pub(super) async fn exchange(connections: &mut [[TcpStream; 2]]) -> Result<()> {
    let both = connections.iter_mut().map(async |[pod, server]| {
        server.write_u8(1).await?;
        pod.write_u8(2).await?;
        let received = (pod.read_u8().await?, server.read_u8().await?);
        ensure!(received == (1, 2), "{received:?}");
        Ok(())
    });
    timeout(scaled(PATIENCE), try_join_all(both))
        .await?
        .map(drop)
}

/// Waits until the client sends its replies to this node.
async fn is_held_by(lab: &Lab, client: &Client, node: &str) -> Result<()> {
    for address in egress() {
        eventually(async || {
            let holder = client.holder(&lab.fabric, address)?;
            ensure!(holder.name() == node, "{} holds {address}", holder.name());
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn all_watches_are_up(lab: &Lab) -> Result<()> {
    for (node, others) in lab.fabric.nodes().iter().zip([1, 1, 2]) {
        await_alive(node, others).await?;
    }
    Ok(())
}

/// Returns the egress addresses. By their hashes, northd prefers n1 to n2 for both.
fn egress() -> [IpAddr; 2] {
    [underlay_ipv4(229).into(), underlay_ipv6(0xe2).into()]
}

/// Returns the Nodes, of which the first ones are assignable. They list only the addresses that are
/// not those of their tunnels.
fn nodes(assignable: u8) -> String {
    let node = |number| {
        let label = match number <= assignable {
            true => "k8s.ovn.org/egress-assignable",
            false => "other",
        };
        format!(
            "---
apiVersion: v1
kind: Node
metadata: {{name: n{number}, labels: {{{label}: ''}}}}
status: {{addresses: [{{type: InternalIP, address: '{}'}}]}}
",
            underlay_ipv6(number)
        )
    };
    (1..=3).map(node).collect()
}

/// Returns an EgressIP for the pods with this label.
fn egress_ip(label: &str) -> String {
    let [ipv4, ipv6] = egress();
    format!(
        "apiVersion: k8s.ovn.org/v1
kind: EgressIP
metadata: {{name: partners}}
spec:
  egressIPs: ['{ipv4}', '{ipv6}']
  namespaceSelector: {{}}
  podSelector: {{matchLabels: {{source: {label}}}}}
"
    )
}

/// The policy makes the switch track the connections of `far`, and drop unknown replies to it.
const PODS: &str = "apiVersion: v1
kind: Pod
metadata: {name: far, labels: {source: fixed, app: far}}
spec: {nodeName: n3, containers: [{name: main, image: none}]}
---
apiVersion: v1
kind: Pod
metadata: {name: near, labels: {source: fixed}}
spec: {nodeName: n2, containers: [{name: main, image: none}]}
---
apiVersion: v1
kind: Pod
metadata: {name: other, labels: {source: changing}}
spec: {nodeName: n3, containers: [{name: main, image: none}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: far}
spec:
  podSelector: {matchLabels: {app: far}}
  policyTypes: [Ingress, Egress]
  ingress: [{ports: [{port: 8080}, {port: 8080, protocol: UDP}]}]
  egress: [{ports: [{port: 7}, {port: 8080}, {port: 8080, protocol: UDP}]}]
---
apiVersion: v1
kind: Service
metadata: {name: far}
spec:
  type: NodePort
  externalTrafficPolicy: Local
  ipFamilyPolicy: RequireDualStack
  selector: {app: far}
  ports:
  - {name: tcp, port: 8080, nodePort: 30080}
  - {name: udp, port: 8080, nodePort: 30080, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata: {name: outside}
spec: {clusterIP: 10.96.0.77, ports: [{port: 8080}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: outside, labels: {kubernetes.io/service-name: outside}}
addressType: IPv4
ports: [{port: 8080}]
endpoints: [{addresses: [172.30.0.210]}]
";

/// The last byte of the client's addresses.
const CLIENT: u8 = 210;
const PORT: u16 = 8080;
const NODE_PORT: u16 = 30_080;
