//! The setting `encapsulation`: what the underlay carries, and that pods notice only their MTU.
//!
//! ```text
//! router ── underlay ─┬─ n1: client, stranger, flat/a, green/a
//!                     └─ n2: server, which accepts only the client; open, flat/b, green/b
//! ```

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use weft_cni::netns::Netns;
use weft_cni::offload::disable_transmit_checksums;
use weft_fabric::internal::RouterKind;
use weft_fabric::internal::{Client, POOLS, await_alive};
use weft_fabric::node::Node;
use weft_fabric::patience::scaled;
use weft_fabric::pod::Pod;
use weft_fabric::probe::{Family, Probe, reach, who_answers};
use weft_fabric::tap::Tap;
use weft_schema::internal::vxlan;

use super::bgp::{ROUTER, add_router};
use super::host::weft_cni_command;
use super::inspect::{answers, eventually};
use super::lab::{self, Lab, PATIENCE, Watch, address, must_reach, token, underlay};
use super::packet::GENEVE_PORT;
use super::programs::Setting;
use super::witness::{Over, Witness, ask};

pub(super) async fn without_encapsulation_pods_cross_nodes_as_they_are_with_the_same_verdicts()
-> Result<()> {
    lab::run_as(Setting::WithHosts, 2, "", async |lab| {
        change_to(lab, "none").await?;
        let pods = Pods::start(lab).await?;
        let (client, open) = (&*pods.client, &*pods.open);
        let mtus = [client, &pods.flat[0]].map(|pod| pod.attached().mtu);
        ensure!(mtus == [1500, 1438], "{mtus:?}");

        let wire = Tap::open(open.node().netns(), "eth0")?;
        pods.have_their_verdicts().await?;
        ensure!(
            tunnel_ports(&wire)?.is_empty(),
            "a packet has a tunnel header"
        );
        for family in Family::ALL {
            crosses_as_it_is(&wire, client, open, family).await?;
        }
        answers(
            "trace default/client default/server:80",
            0,
            &["directly to n2"],
        )
        .await?;
        let listing = "trace default/client default/server:80 --detailed";
        answers(listing, 0, &["directly from n1 to n2"]).await?;
        answers("trace default/client flat/b", 0, &["tunnel to n2"]).await?;
        answers("pod default/client", 0, &["1500"]).await?;
        doctor_notices_a_lost_table(open.node()).await?;

        let router = lab.fabric.add_host("router", ROUTER).await?;
        router.run(|| disable_transmit_checksums("eth0"))??;
        other_packets_keep_the_tunnels_and_their_mtu(&pods, &router).await?;
        a_tenant_keeps_its_tunnels(&pods.tenant, &wire).await?;
        a_host_forwards_nothing_from_the_address_of_a_pod(lab, &pods).await?;
        a_router_carries_the_packets(lab, &pods, &router).await?;

        // The pods keep their MTU, and learn that of the tunnels.
        lab.expect("Message too long");
        change_to(lab, "geneve").await?;
        let links = open.node().run("ip", &["link"]).await?;
        ensure!(!links.contains("weft1:"), "{links}");
        wire.pending()?;
        pods.have_their_verdicts().await?;
        ensure!(tunnel_ports(&wire)? == [GENEVE_PORT].into(), "no tunnel");
        let _witness = Witness::start(open.netns(), "open", PORT)?;
        is_answered(client.netns(), Over::Tcp, address(open, Family::Ipv4)?).await?;
        set_up(open.node(), "none").await?;
        uninstall(lab).await
    })
    .await
}

pub(super) async fn vxlan_carries_pods_floods_watches_and_egress_addresses_with_the_same_verdicts()
-> Result<()> {
    lab::run_as(Setting::WithHosts, 2, "", async |lab| {
        lab.write("egress", Some(EGRESS))?;
        lab.expect("no node can hold");
        change_to(lab, "geneve").await?;
        let pods = Pods::start(lab).await?;
        let (client, open, [near, far]) = (&*pods.client, &*pods.open, &pods.flat);
        lab.expect("set up for VXLAN");
        change_to(lab, "vxlan").await?;
        must_reach(client, open, Family::Ipv4).await?;

        let wire = Tap::open(open.node().netns(), "eth0")?;
        pods.have_their_verdicts().await?;
        for (from, to, family) in [
            (client, open, Family::Ipv4),
            (client, open, Family::Ipv6),
            (client, far, Family::Ipv4),
            (near, far, Family::Ipv4),
        ] {
            is_pinged(from, address(to, family)?, 1438).await?;
        }
        let ports = tunnel_ports(&wire)?;
        ensure!(ports == [vxlan::PORT].into(), "{ports:?}");
        answers(
            "trace default/client default/server:80",
            0,
            &["tunnel to n2"],
        )
        .await?;

        let (watch, flooded) = (Watch::pods(&[far, open])?, token());
        near.netns().run(|| {
            let socket = UdpSocket::bind("0.0.0.0:0")?;
            socket.set_broadcast(true)?;
            socket.send_to(&flooded, "255.255.255.255:9")
        })??;
        let copies = watch.count_received(&[(near, far)], &flooded).await?;
        ensure!(copies == [1, 0], "{copies:?}");

        // n2 watches n1, which holds the address.
        let outside = Client::start(&lab.fabric).await?;
        let _witness = Witness::start(&outside.netns, "outside", PORT)?;
        let server = SocketAddr::new(underlay(ROUTER)[0], PORT);
        await_alive(open.node(), 1).await?;
        eventually(async || {
            let seen = ask(open.netns(), Over::Tcp, server).await.map(|it| it.1);
            ensure!(seen == Some(underlay(229)[0]), "{seen:?}");
            Ok(())
        })
        .await?;

        // With the address of its node, a pod's packet would pass for a tunnel packet.
        let listener = Witness::start(&outside.netns, "outside", vxlan::PORT)?;
        is_answered(client.netns(), Over::Udp, server.ip()).await?;
        let tunnel_port = SocketAddr::new(server.ip(), vxlan::PORT);
        let seen = ask(client.netns(), Over::Udp, tunnel_port).await;
        ensure!(seen.is_none(), "a host forwards VXLAN: {seen:?}");
        drop(listener);

        set_up(open.node(), "geneve").await?;
        answers("status --check", 1, &["✗ Node n2", "not set up for VXLAN"]).await?;
        change_to(lab, "geneve").await?;
        must_reach(near, far, Family::Ipv4).await?;
        uninstall(lab).await
    })
    .await
}

/// Waits until an echo request that is `length` bytes long gets its reply.
async fn is_pinged(from: &Pod, to: IpAddr, length: u16) -> Result<()> {
    eventually(async || {
        let output = ping(from, to, length)?;
        ensure!(output.contains(" 1 received"), "{output}");
        Ok(())
    })
    .await
}

/// Pings with a packet of the underlay's MTU, which `wire` must see with the sender's address.
async fn crosses_as_it_is(wire: &Tap, from: &Pod, to: &Pod, family: Family) -> Result<()> {
    let (source, target) = (address(from, family)?, address(to, family)?);
    is_pinged(from, target, 1500).await?;
    let (offset, source) = match source {
        IpAddr::V4(source) => (26, source.octets().to_vec()),
        IpAddr::V6(source) => (22, source.octets().to_vec()),
    };
    let is_whole = |it: &[u8]| it.len() == 1514 && it[offset..].starts_with(&source);
    let frames = wire.pending()?;
    ensure!(
        frames.iter().any(|it| is_whole(&it.bytes)),
        "no such packet to {target}"
    );
    Ok(())
}

async fn doctor_notices_a_lost_table(node: &Node) -> Result<()> {
    answers("doctor", 0, &[ALL_DIRECT]).await?;
    node.run("nft", &["delete table netdev weft-direct"])
        .await?;
    let lost = [
        "Direct paths: 4 of 4 carry nothing",
        "n1 → n2 (IPv6)",
        "✓ Tunnels: 2 of 2",
    ];
    answers("doctor", 1, &lost).await?;
    let trace = "trace default/client default/server:80";
    answers(trace, 1, &["from n1 to n2 carries no probe"]).await?;
    answers("status --check", 1, &lost[..2]).await?;
    set_up(node, "none").await
}

async fn other_packets_keep_the_tunnels_and_their_mtu(pods: &Pods, outside: &Netns) -> Result<()> {
    let (client, [near, far]) = (&*pods.client, &pods.flat);
    let _witnesses = [
        Witness::start(client.netns(), "client", PORT)?,
        Witness::start(outside, "outside", PORT)?,
    ];
    for (family, server) in Family::ALL.into_iter().zip(underlay(ROUTER)) {
        is_answered(far.node().netns(), Over::Tcp, address(client, family)?).await?;
        is_answered(client.netns(), Over::Tcp, server).await?;
        eventually(async || {
            let output = ping(&pods.stranger, server, 1500)?;
            ensure!(output.replace(' ', "").contains("mtu=1438"), "{output}");
            Ok(())
        })
        .await?;
    }
    must_reach(near, far, Family::Ipv4).await?;
    must_reach(client, far, Family::Ipv4).await?;

    // A server outside needs no ICMP error to learn the MTU.
    let server = SocketAddr::new(underlay(ROUTER)[0], PORT + 1);
    let listener = outside.run(|| std::net::TcpListener::bind(server))??;
    let connect = || std::net::TcpStream::connect_timeout(&server, scaled(PATIENCE));
    let _connection = pods.server.netns().run(connect)??;
    let (accepted, _) = listener.accept()?;
    let size = nix::sys::socket::getsockopt(&accepted, nix::sys::socket::sockopt::TcpMaxSeg)?;
    ensure!(size <= 1398, "the server sends segments of {size} bytes");
    Ok(())
}

async fn a_tenant_keeps_its_tunnels([near, far]: &[Arc<Pod>; 2], wire: &Tap) -> Result<()> {
    let show = || {
        Command::new("ip")
            .args(["link", "show", "tenant0"])
            .output()
    };
    let link = String::from_utf8(near.netns().run(show)??.stdout)?;
    ensure!(link.contains(" mtu 1438 "), "{link}");
    wire.pending()?;
    is_pinged(near, address(far, Family::Ipv4)?, 1438).await?;
    ensure!(tunnel_ports(wire)? == [GENEVE_PORT].into(), "no tunnel");
    Ok(())
}

/// Policies recognize senders by address, so a machine on another network must not use a pod's.
async fn a_host_forwards_nothing_from_the_address_of_a_pod(lab: &Lab, pods: &Pods) -> Result<()> {
    let outside = lab.fabric.add_outside_host("outside", pods.open.node());
    let outside = outside.await?;
    outside.run(|| disable_transmit_checksums("eth0"))??;
    let _witness = Witness::start(pods.open.netns(), "open", PORT)?;
    let (watch, token) = (Watch::pods(&[&pods.open])?, token());
    for family in Family::ALL {
        let (forged, target) = (address(&pods.client, family)?, address(&pods.open, family)?);
        is_answered(&outside, Over::Udp, target).await?;
        let flag = if forged.is_ipv6() { "nodad" } else { "" };
        ip(&outside, &format!("address add {forged} dev eth0 {flag}"))?;
        outside.run(|| UdpSocket::bind((forged, 0))?.send_to(&token, (target, PORT)))??;
        ip(&outside, &format!("address delete {forged} dev eth0"))?;
        is_answered(&outside, Over::Udp, target).await?;
    }
    let pings = [(&*pods.client, &*pods.open)];
    ensure!(
        watch.count_received(&pings, &token).await? == [0],
        "the packet arrives"
    );
    Ok(())
}

/// Puts each node into a subnet of its own, and adds a gateway for one family after the other. The
/// router learns the nodes' blocks by BGP.
async fn a_router_carries_the_packets(lab: &mut Lab, pods: &Pods, router: &Netns) -> Result<()> {
    let _bird = add_router(lab, router, RouterKind::Bird).await?;
    lab.write("blocks", Some(BLOCKS))?;
    lab.restart_weft()?;
    router.run(|| {
        std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
        std::fs::write("/proc/sys/net/ipv6/conf/all/forwarding", "1")
    })??;
    let (wire, ends) = (Tap::open(router, "eth0")?, [&*pods.client, &*pods.open]);
    for node in lab.fabric.nodes() {
        let (own, device) = (node.encapsulation(), node.underlay_interface());
        ip(node.netns(), &format!("address add {own}/32 dev {device}"))?;
        ip(
            node.netns(),
            &format!("address delete {own}/24 dev {device}"),
        )?;
        // The set-up uses the first prefix. Tunnels of the userspace datapath need the second.
        ip(node.netns(), &format!("address add {own}/24 dev {device}"))?;
    }
    for (index, family) in Family::ALL.into_iter().enumerate() {
        for pod in ends {
            let gateway = underlay(ROUTER)[index];
            ip(
                pod.node().netns(),
                &format!("route add default via {gateway}"),
            )?;
            set_up(pod.node(), "none").await?;
        }
        lab.flows_are_as_computed().await?;
        crosses_as_it_is(&wire, ends[0], ends[1], family).await?;
        // Without its gateway, IPv6 takes the tunnel.
        must_reach(ends[0], ends[1], Family::Ipv6).await?;
    }
    answers("doctor", 0, &[ALL_DIRECT]).await?;
    // The router ends before weft does.
    lab.expect("BGP session is down");
    Ok(())
}

struct Pods {
    client: Arc<Pod>,
    stranger: Arc<Pod>,
    server: Arc<Pod>,
    open: Arc<Pod>,
    /// The pods of a namespace with its own subnet.
    flat: [Arc<Pod>; 2],
    tenant: [Arc<Pod>; 2],
}

impl Pods {
    async fn start(lab: &Lab) -> Result<Pods> {
        let pod = |(name, node): (&str, &str)| {
            format!(
                "---
apiVersion: v1
kind: Pod
metadata: {{name: {name}, labels: {{app: {name}}}}}
spec: {{nodeName: {node}, containers: [{{name: main, image: none}}]}}
"
            )
        };
        let placed = [
            ("client", "n1"),
            ("stranger", "n1"),
            ("server", "n2"),
            ("open", "n2"),
        ];
        let flat: &[_] = &[("subnets", "10.77.1.0/24")];
        let flat = lab::manifests(&[("flat", flat)], &[("flat/a", "n1"), ("flat/b", "n2")]);
        lab.write("pods", Some(&(flat + &placed.map(pod).concat() + SERVER)))?;
        let green: &[_] = &[("router", "green"), ("subnets", "10.9.8.0/24")];
        let green = lab::manifests(&[("green", green)], &[("green/a", "n1"), ("green/b", "n2")]);
        lab.write("tenant", Some(&green))?;
        let names = [
            "default/client",
            "default/stranger",
            "default/server",
            "default/open",
            "flat/a",
            "flat/b",
            "green/a",
            "green/b",
        ];
        let [client, stranger, server, open, near, far, tenant @ ..] = lab.pods(names).await?;
        Ok(Pods {
            client,
            stranger,
            server,
            open,
            flat: [near, far],
            tenant,
        })
    }

    /// Checks that only the client reaches the server, directly and through its Service.
    async fn have_their_verdicts(&self) -> Result<()> {
        let verdicts = async |pod: &Pod| {
            let services = SERVICE.map(|it| it.parse().expect("an address"));
            let direct = Family::ALL.map(|it| reach(pod, &self.server, Probe::Tcp(80), it));
            let balanced = services.map(|it| who_answers(pod, 0, Probe::Tcp(80), it));
            let (direct, balanced) = tokio::join!(join_all(direct), join_all(balanced));
            let direct = direct.iter().map(Option::is_some);
            Vec::from_iter(direct.chain(balanced.iter().map(Option::is_some)))
        };
        eventually(async || {
            let found = verdicts(&self.client).await;
            ensure!(found == [true; 4], "from the client: {found:?}");
            Ok(())
        })
        .await?;
        must_reach(&self.stranger, &self.open, Family::Ipv6).await?;
        let found = verdicts(&self.stranger).await;
        ensure!(found == [false; 4], "from the stranger: {found:?}");
        Ok(())
    }
}

/// Restarts weft with another value of the setting, and sets the nodes up one after the other.
pub(super) async fn change_to(lab: &mut Lab, encapsulation: &str) -> Result<()> {
    let option = format!("--encapsulation={encapsulation}");
    let probe = format!("--probe-interval={}", scaled(PATIENCE).as_secs());
    let options = [
        &option,
        &probe,
        "--namespace-cidr=10.77.0.0/16",
        "--watch-interval=1000",
    ];
    lab.programs.set_controller_options(&options);
    lab.restart_weft()?;
    for node in lab.fabric.nodes() {
        set_up(node, encapsulation).await?;
    }
    lab.flows_are_as_computed().await
}

async fn set_up(node: &Node, encapsulation: &str) -> Result<()> {
    set_up_for(node, encapsulation, &[format!("--external-cidr={POOLS}")]).await
}

/// Runs `weft-cni setup` with these options for its networks.
pub(super) async fn set_up_for(
    node: &Node,
    encapsulation: &str,
    networks: &[String],
) -> Result<()> {
    let mut command = weft_cni_command(node, &["setup"]);
    command.arg(format!("--node={}", node.name()));
    command.arg(format!("--encap-ip={}", node.encapsulation()));
    command.arg(format!("--encapsulation={encapsulation}"));
    command.args(networks);
    let output = node.netns().run(|| command.output())??;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

pub(super) async fn uninstall(lab: &Lab) -> Result<()> {
    for node in lab.fabric.nodes() {
        node.uninstall_host(scaled(PATIENCE)).await?;
        let tables = node.run("nft", &["list", "tables"]).await?;
        ensure!(!tables.contains("weft"), "{tables}");
    }
    Ok(())
}

async fn is_answered(from: &Netns, over: Over, address: IpAddr) -> Result<()> {
    eventually(async || {
        let seen = ask(from, over, SocketAddr::new(address, PORT)).await;
        seen.map(drop)
            .with_context(|| format!("{address} does not answer"))
    })
    .await
}

/// Returns the UDP ports of the captured tunnel packets. Leaves out those with a multicast frame,
/// which pods send by themselves.
fn tunnel_ports(wire: &Tap) -> Result<BTreeSet<u16>> {
    let port = |it: &[u8]| {
        (it[12..14] == [8, 0] && it[23] == 17).then_some(())?;
        let port = u16::from_be_bytes([it[36], it[37]]);
        // The first byte of the header has the length of Geneve's options.
        let options = match port {
            GENEVE_PORT => 4 * usize::from(it.get(42)? & 0x3f),
            vxlan::PORT => 0,
            _ => return None,
        };
        (it.get(50 + options)? & 1 == 0).then_some(port)
    };
    let frames = wire.pending()?;
    Ok(frames.iter().filter_map(|it| port(&it.bytes)).collect())
}

/// Sends one echo request that is `length` bytes long and must not be fragmented. Returns the
/// output of `ping`.
fn ping(from: &Pod, to: IpAddr, length: u16) -> Result<String> {
    let payload = length - if to.is_ipv4() { 28 } else { 48 };
    let words = format!("-n -c 1 -W 2 -M do -s {payload} {to}");
    let run = || Command::new("ping").args(words.split(' ')).output();
    let output = from.netns().run(run)??;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

fn ip(netns: &Netns, words: &str) -> Result<()> {
    let output = netns.run(|| Command::new("ip").args(words.split_whitespace()).output())??;
    ensure!(output.status.success(), "ip {words}: {output:?}");
    Ok(())
}

const SERVER: &str = "---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: server}
spec:
  podSelector: {matchLabels: {app: server}}
  ingress: [{from: [{podSelector: {matchLabels: {app: client}}}]}]
---
apiVersion: v1
kind: Service
metadata: {name: server}
spec:
  ipFamilyPolicy: RequireDualStack
  clusterIPs: [10.96.0.80, 'fd77:6566:7400:3::80']
  selector: {app: server}
  ports: [{port: 80}]
";
const EGRESS: &str = "apiVersion: v1
kind: Node
metadata: {name: n1, labels: {k8s.ovn.org/egress-assignable: ''}}
---
apiVersion: v1
kind: Node
metadata: {name: n2}
---
apiVersion: k8s.ovn.org/v1
kind: EgressIP
metadata: {name: open}
spec:
  egressIPs: [172.30.0.229]
  namespaceSelector: {}
  podSelector: {matchLabels: {app: open}}
";
const SERVICE: [&str; 2] = ["10.96.0.80:80", "[fd77:6566:7400:3::80]:80"];
const BLOCKS: &str = "apiVersion: metallb.io/v1beta1
kind: BGPAdvertisement
metadata: {name: blocks, namespace: metallb-system, annotations: {weft.dev/advertise: pods}}
";
const ALL_DIRECT: &str = "Direct paths: 4 of 4 carry packets of full size";
const PORT: u16 = 8080;
