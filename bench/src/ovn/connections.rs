//! Connections to a Service on weft and on OVN, from the same rows, on the same switches and in the same order.
//!
//! ```text
//! weft-bench ovn ── for each turn ─┬─▶ a sandbox: weft run                            ─┐
//!                                  └─▶ a sandbox: ovsdb-server, northd, ovn-controller ├─▶ the same rows, pods and clients
//! ```
//!
//! `make bench` runs this on the machine, and in a virtual machine with a kernel that has Open vSwitch's datapath.
//!
//! Must not: compare figures from different machines, or one system's first turn with the other's last.

use std::ffi::OsString;
use std::io::{Write as _, stdout};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum as _;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use weft_cni::netns::Netns;
use weft_cni::offload::disable_transmit_checksums;
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::node::{Datapath, Node};
use weft_fabric::responder::{ContainerPort, Responder, Transport};
use weft_fabric::sandbox;

use super::system::{Chassis, ControlPlane, System, output};
use crate::report::Report;

/// Measures both systems in turns, each time in a new sandbox.
pub(crate) async fn compare(weft: &Path, report: &mut Report) -> Result<()> {
    let datapath = match Datapath::of_this_machine() {
        Datapath::Kernel => "kernel",
        Datapath::Userspace => "userspace",
    };
    report.title(&format!(
        "TCP connections with one byte there and back, {CLIENTS} at a time, to a Service with endpoints on another node ({datapath} datapath)"
    ))?;
    let mut results = [Vec::new(), Vec::new()];
    for _ in 0..TURNS {
        for (system, results) in [System::Weft, System::Ovn].into_iter().zip(&mut results) {
            results.push(in_sandbox(weft, system).await?);
        }
    }
    for (name, results) in ["weft", "OVN"].into_iter().zip(&results) {
        for (number, phase) in PHASES.into_iter().enumerate() {
            let sorted = |key: &str| {
                let values = results.iter().filter_map(|it| it[number][key].as_f64());
                let mut values: Vec<f64> = values.collect();
                values.sort_by(f64::total_cmp);
                values
            };
            let middle = |key| sorted(key).get(TURNS / 2).copied().unwrap_or_default();
            let (rate, upcalls, flows) = (middle(RATE), middle(UPCALLS), middle(FLOWS));
            let (rates, lost) = (sorted(RATE), sorted(LOST).iter().sum::<f64>());
            report.line(
                &format!("{name}, {phase}"),
                format_args!(
                    "{rate:.0} a second of {rates:.0?}, {upcalls:.3} upcalls for each, {flows:.0} datapath flows, {lost} unanswered"
                ),
            )?;
        }
    }
    Ok(())
}

async fn in_sandbox(weft: &Path, system: System) -> Result<Value> {
    let name = system.to_possible_value().context("a name")?;
    let mut arguments = ["ovn", "--system", name.get_name(), "--weft"]
        .map(OsString::from)
        .to_vec();
    arguments.push(weft.as_os_str().to_owned());
    let ended = sandbox::run_captured(arguments, Vec::new(), PATIENCE * 5).await?;
    let errors = String::from_utf8_lossy(&ended.stderr);
    ensure!(
        ended.status.success(),
        "{system:?}: {}: {errors}",
        ended.status
    );
    serde_json::from_slice(&ended.stdout).with_context(|| format!("{system:?}: {errors}"))
}

/// Measures one system, and prints the result as JSON. Must run in a sandbox.
pub(crate) async fn measure(weft: &Path, system: System) -> Result<()> {
    let config = FabricConfig {
        nodes: 2,
        ..FabricConfig::default()
    };
    let fabric = Fabric::start(&config, |_| {}).await?;
    std::fs::create_dir_all(DIRECTORY)?;
    let chassis = fabric.nodes().iter().map(|node| Chassis {
        name: node.name().to_owned(),
        ovsdb: node.ovsdb(),
        netns: Some(node.netns().clone()),
    });
    let mut control = ControlPlane::new(system, weft, Path::new(DIRECTORY), chassis.collect())?;
    control.start().await?;
    let database = format!("--db={}", control.northbound());
    let limit = format!("--timeout={}", PATIENCE.as_secs());
    let nbctl = |words: &[&str]| output("ovn-nbctl", &[&[&*database, &limit], words].concat());
    nbctl(&ROWS.split_whitespace().collect::<Vec<_>>())?;
    for pod in PODS {
        let (switch, addresses) = (
            format!("s{}", pod.subnet),
            format!("{} {}", pod.mac(), pod.address()),
        );
        nbctl(&[
            "lsp-add",
            &switch,
            pod.name,
            "--",
            "lsp-set-addresses",
            pod.name,
            &addresses,
        ])?;
    }
    let mut responders = Vec::new();
    let mut namespaces = Vec::new();
    for pod in PODS {
        let node = fabric.node(pod.node).context("a node")?;
        let netns = attach(node, &pod).await?;
        if pod.node != CLIENT.node {
            let port = ContainerPort {
                transport: Transport::Tcp,
                port: 80,
            };
            responders.push(Responder::start(&netns, pod.name, &[port])?);
        }
        namespaces.push(netns);
    }
    for pod in PODS {
        nbctl(&["wait-until", "Logical_Switch_Port", pod.name, "up=true"])?;
    }
    let client = namespaces.first().context("a client")?;
    if let Err(error) = await_answer(client).await {
        let mut flows = String::new();
        for node in fabric.nodes() {
            for command in ["dpctl/show", "upcall/show", "dpctl/dump-flows"] {
                flows += &node.appctl(command, &[]).await?;
            }
        }
        bail!("{error}; ports and flows of the datapaths:\n{flows}");
    }
    let mut phases = Vec::new();
    for _ in PHASES {
        phases.push(load(client, &fabric).await?);
    }
    Ok(writeln!(stdout(), "{}", Value::Array(phases))?)
}

/// Connects for one [`TURN`], and returns what that has cost the nodes.
async fn load(client: &Netns, fabric: &Fabric) -> Result<Value> {
    let before = fabric.upcalls().await?;
    let begin = Instant::now();
    let (connections, lost) = connect(client).await?;
    let rate = f64::from(connections) / begin.elapsed().as_secs_f64();
    ensure!(connections > 0, "no connection was answered");
    let upcalls = fabric.upcalls().await?.saturating_sub(before);
    let mut flows = 0;
    for node in fabric.nodes() {
        flows += node.appctl("dpctl/dump-flows", &[]).await?.lines().count();
    }
    Ok(json!({
        RATE: rate,
        UPCALLS: upcalls as f64 / f64::from(connections),
        FLOWS: flows,
        LOST: lost,
    }))
}

/// Creates a pod's network namespace and interface without weft's CNI plugin, which OVN would not answer.
async fn attach(node: &Arc<Node>, pod: &Pod) -> Result<Netns> {
    let netns = Netns::create(format!("/run/netns/{}", pod.name))?;
    let Pod { name, subnet, .. } = pod;
    let (address, mac) = (pod.address(), pod.mac());
    let create = [
        "link", "add", "name", name, "type", "veth", "peer", "name", "eth0", "netns", name,
    ];
    node.run("ip", &create).await?;
    // CNI plugins give both ends the same MTU.
    let up = ["link", "set", "dev", name, "mtu", MTU, "up"];
    node.run("ip", &up).await?;
    let (network, gateway) = (format!("{address}/24"), format!("10.0.{subnet}.1"));
    let steps: [&[&str]; 4] = [
        &["link", "set", "lo", "up"],
        &["link", "set", "eth0", "address", &mac, "mtu", MTU, "up"],
        &["address", "add", &network, "dev", "eth0"],
        &["route", "add", "default", "via", &gateway],
    ];
    for step in steps {
        node.run("ip", &[&["-netns", name], step].concat()).await?;
    }
    if node.datapath() == Datapath::Userspace {
        netns.run(|| disable_transmit_checksums("eth0"))??;
    }
    let id = format!("external_ids:iface-id={name}");
    let port = [
        "--may-exist",
        "add-port",
        "br-int",
        name,
        "--",
        "set",
        "interface",
        name,
        &id,
    ];
    node.vsctl(&port).await?;
    Ok(netns)
}

async fn await_answer(client: &Netns) -> Result<()> {
    let answered = client.run_async(async || {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            if exchange().await {
                return true;
            }
        }
        false
    });
    ensure!(answered.await?, "{SERVICE} does not answer");
    Ok(())
}

/// Returns the numbers of answered and of unanswered connections.
async fn connect(client: &Netns) -> Result<(u32, u32)> {
    let measured = client.run_async(async || {
        let begin = Instant::now();
        let mut clients = JoinSet::new();
        for _ in 0..CLIENTS {
            clients.spawn(async move {
                let (mut answered, mut lost) = (0_u32, 0_u32);
                while begin.elapsed() < TURN {
                    match exchange().await {
                        true => answered += 1,
                        false => lost += 1,
                    }
                }
                (answered, lost)
            });
        }
        let counts = clients.join_all().await.into_iter();
        counts.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1))
    });
    Ok(measured.await?)
}

/// Connects, sends a byte and reads one. Returns whether that worked within a second.
async fn exchange() -> bool {
    let exchange = async {
        let mut stream = TcpStream::connect(SERVICE).await?;
        stream.write_all(b"x").await?;
        stream.read_u8().await?;
        // A reset leaves no connection behind that would occupy the client's port.
        stream.set_zero_linger()
    };
    matches!(timeout(Duration::from_secs(1), exchange).await, Ok(Ok(())))
}

/// A pod and its logical switch port.
struct Pod {
    name: &'static str,
    node: &'static str,
    subnet: u8,
    host: u8,
}

impl Pod {
    const fn address(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, self.subnet, self.host)
    }

    fn mac(&self) -> String {
        format!("0a:58:0a:00:{:02x}:{:02x}", self.subnet, self.host)
    }
}

const CLIENT: Pod = Pod {
    name: "a",
    node: "n1",
    subnet: 0,
    host: 10,
};
const PODS: [Pod; 3] = [
    CLIENT,
    Pod {
        name: "b",
        node: "n2",
        subnet: 0,
        host: 11,
    },
    Pod {
        name: "c",
        node: "n2",
        subnet: 1,
        host: 10,
    },
];
const SERVICE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(10, 96, 0, 1)), 80);
/// Two switches, a router, and a load balancer with an endpoint on each switch: arguments of ovn-nbctl.
const ROWS: &str = "
lr-add r
-- ls-add s0 -- lrp-add r r-s0 0a:00:00:00:00:01 10.0.0.1/24
-- lsp-add s0 s0-r -- lsp-set-type s0-r router -- lsp-set-addresses s0-r router -- lsp-set-options s0-r router-port=r-s0
-- ls-add s1 -- lrp-add r r-s1 0a:00:00:00:00:02 10.0.1.1/24
-- lsp-add s1 s1-r -- lsp-set-type s1-r router -- lsp-set-addresses s1-r router -- lsp-set-options s1-r router-port=r-s1
-- lb-add lb 10.96.0.1:80 10.0.0.11:80,10.0.1.10:80 -- ls-lb-add s0 lb
";
const MTU: &str = "1400";
const CLIENTS: usize = 16;
const TURNS: usize = 3;
/// The first connections create the datapath flows that later ones share.
const PHASES: [&str; 2] = ["first 8 s", "next 8 s"];
const TURN: Duration = Duration::from_secs(8);
const PATIENCE: Duration = Duration::from_secs(60);
const DIRECTORY: &str = "/run/weft/bench";
/// Keys of a result.
const RATE: &str = "connections a second";
const UPCALLS: &str = "upcalls for each connection";
const LOST: &str = "unanswered connections";
const FLOWS: &str = "datapath flows";
