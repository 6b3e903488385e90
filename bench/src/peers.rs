//! The cost of strongSwan on a node that has keys for 1,000 peers.
//!
//! A second node plays all peers: it has their addresses, and one certificate for all of them. No
//! controller runs, so marked datagrams replace its probes. Must run in a sandbox, with the kernel
//! datapath.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::UdpSocket;
use weft_e2e::internal::Strongswan;
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::node::{Datapath, Node};
use weft_fabric::patience::scaled;

use crate::process;
use crate::report::Report;
use crate::running::PATIENCE;

/// Negotiates with one peer after the other.
pub(crate) async fn measure(report: &mut Report) -> Result<()> {
    report.title(&format!("strongSwan on a node with {PEERS} peers"))?;
    if Datapath::of_this_machine() == Datapath::Userspace {
        return report.line("not measured", "needs the kernel datapath");
    }
    let config = FabricConfig {
        nodes: 2,
        ..FabricConfig::default()
    };
    let fabric = Fabric::start(&config, |_| {}).await?;
    let [node, others] = fabric.nodes() else {
        bail!("not two nodes")
    };
    let daemons = Strongswan::on_all(&fabric).await?;
    play_all_peers(others).await?;
    let gateway = others.encapsulation().to_string();
    (node.run("ip", &["route", "add", NETWORK, "via", &gateway])).await?;
    for node in [node, others] {
        let step = "external_ids:weft-encryption=enforcing";
        node.vsctl(&["set", "Open_vSwitch", ".", step]).await?;
        let guard = "until ip link show weft-guard; do sleep 1; done";
        node.run("sh", &["-c", guard]).await?;
    }
    let charon = daemons[0].charon().context("charon does not run")?;
    let charon = charon.as_raw().try_into()?;
    let (sender, receiver) = (bind(node)?, bind(others)?);
    setsockopt(&sender, sockopt::Mark, &MARK)?;

    let (cpu, (memory, _)) = (process::cpu(charon)?, process::memory_kib(charon)?);
    report.line(
        "resident memory without a peer",
        format_args!("{memory} KiB"),
    )?;
    let begin = Instant::now();
    for number in 1..=PEERS {
        probe(&sender, &receiver, number).await?;
    }
    let (cpu, took) = (process::cpu(charon)?.saturating_sub(cpu), begin.elapsed());
    report.line(
        "all negotiations",
        format_args!("{took:.1?}, {cpu:.1?} of processor time"),
    )?;
    let (memory, _) = process::memory_kib(charon)?;
    report.line("resident memory with all", format_args!("{memory} KiB"))?;

    let before = process::cpu(charon)?;
    tokio::time::sleep(IDLE).await;
    let cores = process::cpu(charon)?
        .saturating_sub(before)
        .div_duration_f64(IDLE);
    report.line("idle", format_args!("{cores:.3} cores"))?;
    let states = node.run("ip", &["xfrm", "state", "count"]).await?;
    report.line("keys in the kernel, two for each peer", states.trim())
}

/// Gives a node all addresses of [`NETWORK`], and adds them to its certificate.
async fn play_all_peers(node: &Node) -> Result<()> {
    let (pki, name) = (Strongswan::PKI, node.name());
    let script = format!(
        "ip link set lo up; ip route add local {NETWORK} dev lo; cd {pki}/nodes/{name}
        openssl req -x509 -key key-1.pem -out cert-1.pem -subj /CN={name}/OU=tunnel -config /dev/null \
            -CA {pki}/nodes-ca.pem -CAkey {pki}/nodes-ca.key -addext sbgp-ipAddrBlock=IPv4:{NETWORK}"
    );
    node.run("sh", &["-ec", &script]).await.map(drop)
}

/// Sends datagrams to a peer until one arrives.
async fn probe(sender: &UdpSocket, receiver: &UdpSocket, number: u32) -> Result<()> {
    let peer = Ipv4Addr::from_bits(FIRST.to_bits() + number);
    let (deadline, mut received) = (Instant::now() + scaled(PATIENCE), [0; 4]);
    while received != number.to_be_bytes() {
        ensure!(Instant::now() < deadline, "no keys for {peer}");
        sender.send_to(&number.to_be_bytes(), (peer, PORT)).await?;
        let _may_be_early = tokio::time::timeout(PAUSE, receiver.recv(&mut received)).await;
    }
    Ok(())
}

fn bind(node: &Node) -> Result<UdpSocket> {
    let bind = || std::net::UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT));
    let socket = node.netns().run(bind)??;
    socket.set_nonblocking(true)?;
    Ok(UdpSocket::from_std(socket)?)
}

const PEERS: u32 = 1_000;
const NETWORK: &str = "198.18.0.0/22";
const FIRST: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 0);
/// Geneve's port, and the mark with which flows ask for encryption.
const PORT: u16 = 6081;
const MARK: u32 = 0x800;
/// The interval of the controller's probes while it prepares encryption.
const PAUSE: Duration = Duration::from_millis(60);
/// Two rounds of strongSwan's checks for dead peers.
const IDLE: Duration = Duration::from_secs(20);
