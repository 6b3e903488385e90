//! What the networks of clouds do to a node, with a namespace in their place.
//!
//! ```text
//! cloud: the default gateway, a client and a server ─┬─ n1: with the pod
//!                                                    └─ n2
//! ```

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context as _, Result, ensure};
use weft_cni::netns::Netns;
use weft_cni::offload::disable_transmit_checksums;
use weft_fabric::internal::Client;
use weft_fabric::patience::scaled;
use weft_fabric::pod::Pod;

use super::host::set_up;
use super::inspect::{answers, eventually};
use super::lab::{self, Lab, PATIENCE, sh, underlay};
use super::programs::Setting;
use super::witness::{Over, Witness, ask, is_seen};

/// The Service comes after the set-up, and no setting has its addresses.
pub(super) async fn nodes_serve_the_address_that_another_load_balancer_keeps_in_its_packets()
-> Result<()> {
    with_cloud(async |lab, pod, cloud| {
        let _witness = Witness::start(pod.netns(), "web", PORT)?;
        let fronts: [IpAddr; 2] = ["198.18.0.7".parse()?, "2001:db8:7::7".parse()?];
        lab.write("service", Some(SERVICE))?;
        route(cloud, fronts, 2)?;
        for over in [Over::Tcp, Over::Udp] {
            for to in fronts.map(|it| SocketAddr::new(it, PORT)) {
                eventually(async || ask(cloud, over, to).await.context(to)).await?;
            }
        }
        answers("status --check", 0, &["No problems"]).await?;
        let trace = "trace 203.0.113.9 198.18.0.7:8080";
        answers(trace, 3, &["whether the packet reaches a node"]).await?;
        answers(&format!("{trace} --via n2"), 0, &["Delivered"]).await?;
        on_a_second_interface(lab, cloud).await?;
        lab.write("service", Some(&SERVICE.replace("Cluster", "Local")))?;
        route(cloud, fronts, 1)?;
        is_seen(cloud, Over::Tcp, (fronts, PORT), underlay(CLOUD)).await?;

        // The node still routes such packets if they are for no Service.
        let machine = lab.fabric.add_host("machine", 211).await?;
        machine.run(|| disable_transmit_checksums("eth0"))??;
        let _witness = Witness::start(&machine, "machine", PORT)?;
        route(cloud, underlay(211), 2)?;
        route(&machine, underlay(CLOUD), 2)?;
        is_seen(cloud, Over::Tcp, (underlay(211), PORT), underlay(CLOUD)).await?;
        lab.write("service", None)
    })
    .await
}

/// Connects the cloud to n2 by a further link, whose subnets have the addresses of the Service.
async fn on_a_second_interface(lab: &Lab, cloud: &Netns) -> Result<()> {
    let (node, peer) = (&lab.fabric.nodes()[1], cloud.path().display());
    let pair = format!("ip link add lan type veth peer name lan netns {peer}");
    sh(node.netns(), &pair)?;
    for (netns, host) in [(node.netns(), 2), (cloud, 1)] {
        netns.run(|| disable_transmit_checksums("lan"))??;
        let configure = format!(
            "ip link set lan up; ip address add 198.19.0.{host}/24 dev lan
            ip address add 2001:db8:19::{host}/64 dev lan nodad"
        );
        sh(netns, &configure)?;
    }
    set_up(node)?;
    let service = SERVICE
        .replace("198.18.", "198.19.")
        .replace(":7::", ":19::");
    lab.write("service", Some(&service))?;
    for (front, via) in [
        ("198.19.0.7", "198.19.0.2"),
        ("2001:db8:19::7", "2001:db8:19::2"),
    ] {
        sh(cloud, &format!("ip route add {front} via {via}"))?;
        let to = SocketAddr::new(front.parse()?, PORT);
        eventually(async || ask(cloud, Over::Tcp, to).await.context(to)).await?;
    }
    Ok(())
}

/// AWS limits the hops of the replies with its tokens. Operators use that to shut pods out.
pub(super) async fn a_reply_from_outside_needs_three_hops_to_reach_a_pod() -> Result<()> {
    with_cloud(async |_, pod, cloud| {
        let _witness = Witness::start(cloud, "cloud", PORT)?;
        let to = SocketAddr::new(underlay(CLOUD)[0], PORT);
        for (hops, reached) in [
            (3, pod.netns()),
            (2, pod.node().netns()),
            (1, pod.node().netns()),
        ] {
            sh(
                cloud,
                &format!("echo {hops} >/proc/sys/net/ipv4/ip_default_ttl"),
            )?;
            eventually(async || ask(reached, Over::Tcp, to).await.context(hops)).await?;
            let is_shut_out = hops == 3 || ask(pod.netns(), Over::Tcp, to).await.is_none();
            ensure!(is_shut_out, "{hops} hops are enough");
        }
        Ok(())
    })
    .await
}

async fn with_cloud(case: impl AsyncFnOnce(&Lab, &Pod, &Netns) -> Result<()>) -> Result<()> {
    lab::run_as(Setting::WithHosts, 2, POD, async |lab| {
        let [pod] = lab.pods(["default/web"]).await?;
        let cloud = Client::start(&lab.fabric).await?.netns;
        for node in lab.fabric.nodes() {
            for gateway in underlay(CLOUD) {
                sh(node.netns(), &format!("ip route add default via {gateway}"))?;
            }
            set_up(node)?;
        }
        case(lab, &pod, &cloud).await?;
        for node in lab.fabric.nodes() {
            node.uninstall_host(scaled(PATIENCE)).await?;
            sh(node.netns(), "! (ip rule; ip -6 rule) | grep fwmark")?;
        }
        Ok(())
    })
    .await
}

/// Routes addresses through the node with this number.
fn route(from: &Netns, addresses: [IpAddr; 2], node: u8) -> Result<()> {
    for (address, node) in addresses.into_iter().zip(underlay(node)) {
        sh(from, &format!("ip route replace {address} via {node}"))?;
    }
    Ok(())
}

const POD: &str = "apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {nodeName: n1, containers: [{name: main, image: none}]}
";
const SERVICE: &str = "apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: LoadBalancer
  externalTrafficPolicy: Cluster
  ipFamilyPolicy: RequireDualStack
  selector: {app: web}
  ports: [{name: tcp, port: 8080}, {name: udp, port: 8080, protocol: UDP}]
status: {loadBalancer: {ingress: [{ip: 198.18.0.7}, {ip: '2001:db8:7::7'}]}}
";
const CLOUD: u8 = Client::NUMBER;
const PORT: u16 = 8080;
