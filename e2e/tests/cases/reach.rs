//! What a pod reaches on its own node, and beside it.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context as _, Result, ensure};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpSocket;
use tokio::time::timeout;
use weft_cni::netns::Netns;
use weft_cni::offload::disable_transmit_checksums;
use weft_fabric::internal::Client;
use weft_fabric::patience::scaled;
use weft_fabric::pod::Pod;

use super::host::set_up_with;
use super::inspect::{answers, eventually};
use super::lab::{self, Lab, PATIENCE, underlay};
use super::programs::Setting;
use super::witness::{Over, Witness, ask};

/// The server listens on all addresses, and leaves the source of its replies to the kernel.
pub(super) async fn udp_replies_of_a_host_come_from_the_address_that_was_asked() -> Result<()> {
    with_pods(&[], async |lab, [client, _], outside| {
        let second = lab.fabric.add_outside_host("second", client.node()).await?;
        second.run(|| disable_transmit_checksums("eth0"))??;
        let node = client.node().netns();
        let _witness = Witness::start(node, "n1", PORT)?;
        let service = ["10.96.0.7".parse()?, "fd77:6566:7400:3::7".parse()?];
        for (from, addresses, port) in [
            (client.netns(), underlay(1), PORT),
            (client.netns(), service, PORT),
            (node, service, PORT),
            (outside, underlay(1), 30007),
            (outside, underlay(1), 30008),
            (&second, underlay(1), 30008),
        ] {
            for to in addresses.map(|it| SocketAddr::new(it, port)) {
                eventually(async || ask(from, Over::Udp, to).await.context(to)).await?;
            }
        }
        Ok(())
    })
    .await
}

pub(super) async fn a_pod_with_a_policy_uses_one_port_for_a_service_and_its_endpoint() -> Result<()>
{
    with_pods(&[], async |lab, [client, server], _| {
        let _witness = Witness::start(server.netns(), "server", PORT)?;
        lab.flows_are_as_computed().await?;
        let service: [IpAddr; 2] = ["10.96.0.8".parse()?, "fd77:6566:7400:3::8".parse()?];
        for (service, endpoint) in service.into_iter().zip(server.addresses()) {
            for (port, to) in [
                (4001, service),
                (4001, endpoint),
                (4002, endpoint),
                (4002, service),
            ] {
                let read = timeout(scaled(PATIENCE), read_from(client, port, to)).await;
                let text = read.with_context(|| format!("{to} from port {port}"))??;
                ensure!(text.contains("server"), "{text}");
            }
        }
        Ok(())
    })
    .await
}

pub(super) async fn pods_do_not_reach_blocked_ports_and_addresses() -> Result<()> {
    let blocked = "--blocked-for-pods=22623,172.30.0.210,fd30::d2";
    with_pods(&[blocked], async |_, [client, _], outside| {
        let node = client.node().netns();
        for (server, number, port, is_open) in [
            (node, 1, PORT, true),
            (node, 1, 22623, false),
            (outside, Client::NUMBER, 53, true),
            (outside, Client::NUMBER, PORT, false),
        ] {
            let _witness = Witness::start(server, "server", port)?;
            for to in underlay(number).map(|it| SocketAddr::new(it, port)) {
                let from = if is_open { client.netns() } else { node };
                eventually(async || ask(from, Over::Tcp, to).await.context(to)).await?;
                let seen = ask(client.netns(), Over::Tcp, to).await;
                ensure!(seen.is_some() == is_open, "{to}: {seen:?}");
                let verdict = if is_open {
                    "Leaves"
                } else {
                    "blockedForPods has"
                };
                let trace = format!("trace default/client {to}");
                answers(&trace, (!is_open).into(), &[verdict]).await?;
            }
        }
        Ok(())
    })
    .await
}

/// Runs a case on one node that is set up with these options, and with a machine beside it.
async fn with_pods(
    options: &[&str],
    case: impl AsyncFnOnce(&Lab, [&Pod; 2], &Netns) -> Result<()>,
) -> Result<()> {
    lab::run_as(Setting::WithHosts, 1, OBJECTS, async |lab| {
        let [client, server] = &lab.pods(["default/client", "default/server"]).await?;
        set_up_with(client.node(), options)?;
        let outside = Client::start(&lab.fabric).await?;
        case(lab, [client, server], &outside.netns).await?;
        client.node().uninstall_host(scaled(PATIENCE)).await
    })
    .await
}

/// Returns the start of what a witness sends to this port of a pod.
async fn read_from(pod: &Pod, port: u16, to: IpAddr) -> Result<String> {
    let socket = pod.netns().run(TcpSocket::new_v6)??;
    socket.set_reuseaddr(true)?;
    socket.bind(([0u16; 8], port).into())?;
    let to = match to {
        IpAddr::V4(to) => to.to_ipv6_mapped(),
        IpAddr::V6(to) => to,
    };
    let (mut stream, mut text) = (socket.connect((to, PORT).into()).await?, String::new());
    stream.read_to_string(&mut text).await?;
    Ok(text)
}

const OBJECTS: &str = "apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Node
  metadata: {name: n1}
  status: {addresses: [{type: InternalIP, address: 172.30.0.1}, {type: InternalIP, address: 'fd30::1'}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: client, labels: {app: client}}
  spec: {nodeName: n1, containers: [{name: main, image: none}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: server, labels: {app: server}}
  spec: {nodeName: n1, containers: [{name: main, image: none}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: collector, labels: {app: collector}}
  spec: {nodeName: n1, hostNetwork: true, containers: [{name: main, image: none}]}
- apiVersion: v1
  kind: Service
  metadata: {name: collector}
  spec:
    type: NodePort
    clusterIPs: [10.96.0.7, 'fd77:6566:7400:3::7']
    selector: {app: collector}
    ports: [{port: 8080, nodePort: 30007, protocol: UDP}]
- apiVersion: v1
  kind: Service
  metadata: {name: local}
  spec:
    type: NodePort
    externalTrafficPolicy: Local
    ipFamilyPolicy: RequireDualStack
    selector: {app: collector}
    ports: [{port: 8080, nodePort: 30008, protocol: UDP}]
- apiVersion: v1
  kind: Service
  metadata: {name: server}
  spec: {clusterIPs: [10.96.0.8, 'fd77:6566:7400:3::8'], selector: {app: server}, ports: [{port: 8080}]}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: closed}
  spec: {podSelector: {matchLabels: {app: client}}}
";
const PORT: u16 = 8080;
