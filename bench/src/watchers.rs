//! The cost of one gateway that holds 1,000 egress addresses, while many nodes watch it.
//!
//! Two cores cannot run 200 idle switches. So two watchers are real, and one host plays the others:
//! it repeats a real watcher's packet from each of their addresses. The gateway keeps no state for
//! a watcher, and cannot tell the difference. Must run in a sandbox.

use std::io::IoSlice;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::libc::{in_addr, in_pktinfo};
use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrIn, sendmsg};
use tokio::net::UdpSocket;
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::internal::{Client, await_watches, set_up_host, watches};
use weft_fabric::node::{Node, underlay_ipv4};
use weft_fabric::switch::flows;
use weft_fabric::tap::Tap;

use crate::process;
use crate::report::Report;
use crate::running::{PATIENCE, Running, write_manifests};

/// Measures the gateway's switch before and after the addresses are added.
pub(crate) async fn measure(weft: &Path, report: &mut Report) -> Result<()> {
    let fabric = Arc::new(Fabric::start(&FabricConfig::default(), |_| {}).await?);
    let (gateway, real) = fabric.nodes().split_first().context("no node")?;
    report.title(&format!(
        "A gateway with {ADDRESSES} egress addresses ({:?} datapath)",
        fabric.datapath()
    ))?;
    let manifests = GATEWAY.to_owned() + &pod(2) + &pod(3);
    let nodes = fabric.nodes_yaml() + &String::from_iter((0..PLAYED_MAX).map(played_node));
    let running = Running::with_nodes(weft, &fabric, &nodes, &manifests, &["--hosts"], None)?;
    running.pods(real.len()).await?;
    for node in fabric.nodes() {
        set_up_host(node, NETWORK).await?;
    }
    report.line("without addresses", load(gateway).await?)?;

    write_manifests("egress", &String::from_iter((1..=ADDRESSES).map(egress_ip)))?;
    await_watches(&fabric).await?;
    let played = Played::start(&fabric, gateway).await?;
    played.await_answer(PLAYED_MAX - 1).await?;
    report.line("with them, and two watchers", load(gateway).await?)?;
    for count in [200, PLAYED_MAX] {
        let before = state_changes(real).await?;
        let [sent, returned] = [0, 0].map(AtomicU32::new);
        let load = tokio::select! {
            load = load(gateway) => load?,
            Err(error) = played.send(count, &sent) => return Err(error),
            Err(error) = played.receive(&returned) => return Err(error),
        };
        let alarms = state_changes(real).await?.saturating_sub(before);
        let [sent, returned] = [sent, returned].map(AtomicU32::into_inner);
        report.line(
            &format!("{count} watchers more"),
            format_args!("{load}, {returned} of {sent} packets returned, {alarms} false alarms"),
        )?;
    }
    running.stop().await;
    Ok(())
}

/// The watchers without a switch.
struct Played {
    socket: UdpSocket,
    /// The payload of a tunnel packet.
    packet: Vec<u8>,
    _host: Client,
}

impl Played {
    async fn start(fabric: &Fabric, gateway: &Node) -> Result<Played> {
        let host = Client::start(fabric).await?;
        let script = format!("ip link set lo up; ip route add local {FIRST}/22 dev lo");
        let run = || {
            std::process::Command::new("sh")
                .args(["-ec", &script])
                .status()
        };
        ensure!(host.netns.run(run)??.success(), "{script}");
        let route = format!(
            "ip route add {FIRST}/22 via {}",
            underlay_ipv4(Client::NUMBER)
        );
        gateway.run("sh", &["-c", &route]).await?;
        // Without traffic of pods, each tunnel packet belongs to a watch.
        let tap = Tap::open(gateway.netns(), "eth0")?;
        let is_geneve = |frame: &[u8]| frame.get(36..38) == Some(&GENEVE.to_be_bytes());
        let frame = tap.receive(PATIENCE, is_geneve).await;
        let socket = host
            .netns
            .run(|| std::net::UdpSocket::bind(("0.0.0.0", GENEVE)))??;
        socket.set_nonblocking(true)?;
        Ok(Played {
            socket: UdpSocket::from_std(socket)?,
            packet: frame.context("no packet of a watch")?.split_off(HEADERS),
            _host: host,
        })
    }

    /// Waits until the gateway knows a watcher.
    async fn await_answer(&self, watcher: u32) -> Result<()> {
        let answer = async {
            loop {
                self.send_as(watcher)?;
                if (tokio::time::timeout(INTERVAL, self.socket.recv(&mut [0])).await).is_ok() {
                    return Ok(());
                }
            }
        };
        let answer = tokio::time::timeout(PATIENCE, answer).await;
        answer.context("the gateway returns no packet")?
    }

    /// Sends the packets of this many watchers, spread evenly over the interval.
    async fn send(&self, count: u32, sent: &AtomicU32) -> Result<!> {
        let mut ticks = tokio::time::interval(INTERVAL / count);
        loop {
            ticks.tick().await;
            self.send_as(sent.fetch_add(1, Ordering::Relaxed) % count)?;
        }
    }

    async fn receive(&self, returned: &AtomicU32) -> Result<!> {
        loop {
            self.socket.recv(&mut [0]).await?;
            returned.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn send_as(&self, watcher: u32) -> Result<()> {
        let [s_addr, none] = [address(watcher).to_bits().to_be(), 0];
        let source = in_pktinfo {
            ipi_ifindex: 0,
            ipi_spec_dst: in_addr { s_addr },
            ipi_addr: in_addr { s_addr: none },
        };
        sendmsg(
            self.socket.as_raw_fd(),
            &[IoSlice::new(&self.packet)],
            &[ControlMessage::Ipv4PacketInfo(&source)],
            MsgFlags::empty(),
            Some(&SockaddrIn::from(SocketAddrV4::new(
                underlay_ipv4(1),
                GENEVE,
            ))),
        )?;
        Ok(())
    }
}

/// Describes the work of a switch during [`PERIOD`].
async fn load(node: &Node) -> Result<String> {
    let pid = process::behind(&node.openflow()).await?;
    let (flows, before) = (flows(node).await?.len(), process::cpu(pid)?);
    tokio::time::sleep(PERIOD).await;
    let cpu = process::cpu(pid)?.saturating_sub(before);
    Ok(format!(
        "{flows} flows, {:.3} cores",
        cpu.div_duration_f64(PERIOD)
    ))
}

/// Returns the entry of the nodes file for a watcher without a switch.
fn played_node(number: u32) -> String {
    let address = address(number);
    format!("- {{name: w{number}, ovsdb: 'unix:/run/none-{number}', encapIp: {address}}}\n")
}

fn address(watcher: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(FIRST.to_bits() + 1 + watcher)
}

/// Returns how often the watches of these nodes have come up or gone down.
async fn state_changes(nodes: &[Arc<Node>]) -> Result<u64> {
    let mut sum = 0;
    for node in nodes {
        for status in watches(node, "bfd_status").await? {
            let count = status
                .split(' ')
                .find_map(|it| it.strip_prefix("flap_count="));
            sum += count.with_context(|| status.clone())?.parse::<u64>()?;
        }
    }
    Ok(sum)
}

fn pod(number: u8) -> String {
    format!(
        "---
apiVersion: v1
kind: Pod
metadata: {{name: p{number}, labels: {{source: a{number}}}}}
spec: {{nodeName: n{number}, containers: [{{name: main, image: none}}]}}
"
    )
}

fn egress_ip(number: u32) -> String {
    let address = Ipv4Addr::from_bits(Ipv4Addr::new(198, 18, 0, 0).to_bits() + number);
    format!(
        "---
apiVersion: k8s.ovn.org/v1
kind: EgressIP
metadata: {{name: a{number}}}
spec: {{egressIPs: [{address}], namespaceSelector: {{}}, podSelector: {{matchLabels: {{source: a{number}}}}}}}
"
    )
}

const GATEWAY: &str = "apiVersion: v1
kind: Node
metadata: {name: n1, labels: {k8s.ovn.org/egress-assignable: ''}}
";
const NETWORK: &str = "198.18.0.0/22";
const ADDRESSES: u32 = 1_000;
const PLAYED_MAX: u32 = 1_000;
/// The network of the played watchers.
const FIRST: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 0);
/// BFD shortens the default of 200 ms by up to a quarter, at random.
const INTERVAL: Duration = Duration::from_millis(175);
const GENEVE: u16 = 6081;
/// Bytes of Ethernet, IPv4 and UDP.
const HEADERS: usize = 42;
const PERIOD: Duration = Duration::from_secs(20);
