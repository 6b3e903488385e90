//! Packets through a Service on weft and on OVN, from the same rows, beside a plain switch.
//!
//! ```text
//! weft-bench ovn ── for each turn ─┬─▶ a sandbox: weft run                             ─┐
//!                                  ├─▶ a sandbox: ovsdb-server, northd, ovn-controller  ├─▶ the same
//!                                  └─▶ a sandbox each: fixed flows, with NAT or without ─┘   pods
//! ```
//!
//! The plain switch is the limit: it has the same tunnel, and no controller. With NAT, it tracks
//! each packet once on the client's node, which is the least that a Service needs.
//!
//! `make bench` runs this on the machine, and in a virtual machine with the kernel's datapath.
//!
//! Must not: compare figures from different machines, or one subject's first turn with another's
//! last.

use std::ffi::OsString;
use std::io::{Write as _, stdout};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum, value_parser};
use serde::{Deserialize, Serialize};
use weft_cni::netns::Netns;
use weft_cni::offload::disable_transmit_checksums;
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::node::{Datapath, Node};
use weft_fabric::sandbox;

use super::load::{self, CLIENTS};
use super::system::{Chassis, ControlPlane, System, output};
use crate::report::{Report, median};

/// Options of the measurement `ovn`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Turns of each subject of the measurement ovn
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..))]
    turns: u8,

    /// Duration of each of the two series of connections in a turn
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u8).range(1..=60))]
    seconds: u8,

    /// Subjects of the measurement ovn, separated by commas [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) subjects: Vec<Subject>,
}

/// What carries the packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Subject {
    Weft,
    /// weft without its record of connections, which OVN does not have either
    Unrecorded,
    Ovn,
    /// A switch that translates one address to one endpoint
    Nat,
    /// A switch that only forwards
    Plain,
}

/// The figures of one turn.
#[derive(Deserialize, Serialize)]
struct Turn {
    /// The first series creates the datapath flows that the second one shares.
    series: [Series; 2],
    round_trip: Duration,
    bits_per_second: f64,
}

/// The figures of a series of connections.
#[derive(Deserialize, Serialize)]
struct Series {
    per_second: f64,
    upcalls_each: f64,
    datapath_flows: usize,
    unanswered: u32,
}

/// Measures the subjects in turns, each time in a new sandbox.
pub(crate) async fn compare(weft: &Path, options: &Options, report: &mut Report) -> Result<()> {
    let datapath = match Datapath::of_this_machine() {
        Datapath::Kernel => "kernel",
        Datapath::Userspace => "userspace",
    };
    report.title(&format!(
        "TCP through a Service with endpoints on another node; connections exchange one byte, {CLIENTS} at a time ({datapath} datapath)"
    ))?;
    let subjects = match &options.subjects[..] {
        [] => Subject::value_variants(),
        some => some,
    };
    let mut results = Vec::from_iter(subjects.iter().map(|subject| (*subject, Vec::new())));
    for _ in 0..options.turns {
        for (subject, turns) in &mut results {
            turns.push(in_sandbox(weft, *subject, options.seconds).await?);
        }
    }
    for (subject, turns) in results {
        let name = match subject {
            Subject::Weft => "weft",
            Subject::Unrecorded => "weft without the record",
            Subject::Ovn => "OVN",
            Subject::Nat => "plain switch with NAT",
            Subject::Plain => "plain switch",
        };
        let median = |figure: &dyn Fn(&Turn) -> f64| median(turns.iter().map(figure));
        for (number, series) in ["first", "next"].into_iter().enumerate() {
            let rate = |turn: &Turn| turn.series[number].per_second;
            let (rate, mut rates) = (median(&rate), Vec::from_iter(turns.iter().map(rate)));
            rates.sort_by(f64::total_cmp);
            let upcalls = median(&|turn| turn.series[number].upcalls_each);
            let flows = median(&|turn| turn.series[number].datapath_flows as f64);
            let lost: u32 = turns.iter().map(|it| it.series[number].unanswered).sum();
            report.line(
                &format!("{name}, {series} {} s", options.seconds),
                format_args!(
                    "{rate:.0} a second of {rates:.0?}, {upcalls:.3} upcalls for each, {flows:.0} datapath flows, {lost} unanswered"
                ),
            )?;
        }
        let microseconds = median(&|turn| turn.round_trip.as_secs_f64() * 1e6);
        let megabits = median(&|turn| turn.bits_per_second / 1e6);
        report.line(
            &format!("{name}, one connection"),
            format_args!("{microseconds:.0} µs there and back, {megabits:.0} Mbit/s"),
        )?;
    }
    Ok(())
}

async fn in_sandbox(weft: &Path, subject: Subject, seconds: u8) -> Result<Turn> {
    let name = subject.to_possible_value().context("a name")?;
    let (name, seconds) = (name.get_name(), seconds.to_string());
    let words = ["ovn", "--subjects", name, "--seconds", &seconds, "--weft"];
    let mut arguments = words.map(OsString::from).to_vec();
    arguments.push(weft.as_os_str().to_owned());
    let ended = sandbox::run_captured(arguments, Vec::new(), PATIENCE * 5).await?;
    let (status, errors) = (ended.status, String::from_utf8_lossy(&ended.stderr));
    ensure!(status.success(), "{name}: {status}: {errors}");
    serde_json::from_slice(&ended.stdout).with_context(|| format!("{name}: {errors}"))
}

/// Measures one turn, and prints its figures as JSON. Must run in a sandbox.
pub(crate) async fn measure(weft: &Path, subject: Subject, options: &Options) -> Result<()> {
    let config = FabricConfig {
        nodes: 2,
        ..FabricConfig::default()
    };
    let fabric = Fabric::start(&config, |_| {}).await?;
    let control = match subject {
        Subject::Weft => Some(start(System::Weft, weft, &fabric).await?),
        Subject::Unrecorded => {
            let control = start(System::Weft, weft, &fabric).await?;
            nbctl(&control, "set NB_Global . options:weft-record=off")?;
            Some(control)
        }
        Subject::Ovn => Some(start(System::Ovn, weft, &fabric).await?),
        Subject::Nat | Subject::Plain => None,
    };
    for node in fabric.nodes() {
        let bridge = match (&control, node.datapath()) {
            (Some(_), _) => "wait-until bridge br-int",
            (None, Datapath::Kernel) => "add-br br-int",
            (None, Datapath::Userspace) => {
                "add-br br-int -- set bridge br-int datapath_type=netdev"
            }
        };
        node.vsctl(&Vec::from_iter(bridge.split(' '))).await?;
    }
    let mut namespaces = Vec::new();
    for pod in PODS {
        let netns = attach(fabric.node(pod.node).context("a node")?, &pod).await?;
        if pod.node != CLIENT.node {
            netns.run(|| load::serve(SERVICE.port()))??;
        }
        namespaces.push(netns);
    }
    let server = match &control {
        Some(control) => {
            for pod in PODS {
                let condition = format!("Logical_Switch_Port {} up=true", pod.name);
                nbctl(control, &format!("wait-until {condition}"))?;
            }
            SERVICE
        }
        None => connect_plainly(&fabric, subject).await?,
    };
    let client = namespaces.first().context("a client")?;
    let deadline = Instant::now() + PATIENCE;
    while let Err(error) = client.run(|| load::exchange(server))? {
        if Instant::now() > deadline {
            let mut flows = String::new();
            for node in fabric.nodes() {
                for command in ["dpctl/show", "upcall/show", "dpctl/dump-flows"] {
                    flows += &node.appctl(command, &[]).await?;
                }
            }
            bail!("{server}: {error}; ports and flows of the datapaths:\n{flows}");
        }
    }
    let time = Duration::from_secs(options.seconds.into());
    let turn = Turn {
        series: [
            series(client, server, time, &fabric).await?,
            series(client, server, time, &fabric).await?,
        ],
        round_trip: client.run(|| load::round_trip(server, time / 8))??,
        bits_per_second: client.run(|| load::throughput(server, time / 4))??,
    };
    Ok(writeln!(stdout(), "{}", serde_json::to_string(&turn)?)?)
}

/// Starts weft or OVN, and writes the rows.
async fn start(system: System, weft: &Path, fabric: &Fabric) -> Result<ControlPlane> {
    std::fs::create_dir_all(DIRECTORY)?;
    let chassis = fabric.nodes().iter().map(|node| Chassis {
        name: node.name().to_owned(),
        ovsdb: node.ovsdb(),
        netns: Some(node.netns().clone()),
    });
    let mut control = ControlPlane::new(system, weft, Path::new(DIRECTORY), chassis.collect())?;
    control.start().await?;
    let ports = PODS.map(|pod| {
        let (name, subnet, mac, address) = (pod.name, pod.subnet, pod.mac(), pod.address());
        format!("-- lsp-add s{subnet} {name} -- lsp-set-addresses {name} {mac}+{address} ")
    });
    nbctl(&control, &format!("{ROWS} {}", ports.concat()))?;
    Ok(control)
}

/// Runs `ovn-nbctl`. A plus sign stands for a space within an argument.
fn nbctl(control: &ControlPlane, commands: &str) -> Result<()> {
    let (database, limit) = (control.northbound(), PATIENCE.as_secs());
    let line = format!("--db={database} --timeout={limit} {commands}");
    let words = Vec::from_iter(line.split_whitespace().map(|it| it.replace('+', " ")));
    let words = Vec::from_iter(words.iter().map(String::as_str));
    output("ovn-nbctl", &words).map(drop)
}

/// Joins the two bridges by a tunnel, as learning switches. Returns the address for the client.
async fn connect_plainly(fabric: &Fabric, subject: Subject) -> Result<SocketAddr> {
    let ([near, far], [_, endpoint, _]) = (fabric.nodes(), PODS) else {
        bail!("there are not two nodes");
    };
    for (node, other) in [(near, far), (far, near)] {
        let tunnel = format!(
            "add-port br-int tunnel -- set interface tunnel type=geneve options:remote_ip={}",
            other.encapsulation()
        );
        node.vsctl(&Vec::from_iter(tunnel.split(' '))).await?;
        let flow = "priority=0,actions=normal";
        node.ofctl(&["add-flow", "%", flow]).await?;
    }
    let (client, address, mac) = (CLIENT.name, endpoint.address(), endpoint.mac());
    if subject == Subject::Plain {
        return Ok(SocketAddr::new(address.into(), SERVICE.port()));
    }
    for flow in [
        format!("ip,in_port={client},actions=ct(commit,zone=1,nat(dst={address})),output:tunnel"),
        format!("ip,in_port=tunnel,actions=ct(zone=1,nat),output:{client}"),
    ] {
        near.ofctl(&["add-flow", "%", &flow]).await?;
    }
    // There is no router, so the endpoint's MAC stands for the gateway's.
    let gateway = format!("-netns {client} neighbour replace 10.0.0.1 lladdr {mac} dev eth0");
    near.run("ip", &Vec::from_iter(gateway.split(' '))).await?;
    Ok(SERVICE)
}

/// Opens connections for a time, and returns what that has cost the nodes.
async fn series(
    client: &Netns,
    server: SocketAddr,
    time: Duration,
    fabric: &Fabric,
) -> Result<Series> {
    // When a client reuses a port, the userspace datapath of Open vSwitch 3.1 keeps the translated
    // port of the old connection reserved. It would run out of ports, and drop new connections.
    if fabric.datapath() == Datapath::Userspace {
        client.run(|| std::fs::write("/proc/sys/net/ipv4/ip_local_port_range", "1024 65535"))??;
        for node in fabric.nodes() {
            node.appctl("dpctl/flush-conntrack", &[]).await?;
        }
    }
    let before = fabric.upcalls().await?;
    let begin = Instant::now();
    let (answered, unanswered) = client.run(|| load::connections(server, time))?;
    let per_second = f64::from(answered) / begin.elapsed().as_secs_f64();
    ensure!(answered > 0, "no connection was answered");
    let upcalls = fabric.upcalls().await?.saturating_sub(before);
    let mut datapath_flows = 0;
    for node in fabric.nodes() {
        datapath_flows += node.appctl("dpctl/dump-flows", &[]).await?.lines().count();
    }
    Ok(Series {
        per_second,
        upcalls_each: upcalls as f64 / f64::from(answered),
        datapath_flows,
        unanswered,
    })
}

/// Creates a pod's network namespace and interface without weft's CNI plugin, which OVN would not
/// answer.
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
/// Two switches, a router, and a load balancer with an endpoint on each switch: arguments of
/// ovn-nbctl.
const ROWS: &str = "
lr-add r
-- ls-add s0 -- lrp-add r r-s0 0a:00:00:00:00:01 10.0.0.1/24
-- lsp-add s0 s0-r -- lsp-set-type s0-r router -- lsp-set-addresses s0-r router -- lsp-set-options s0-r router-port=r-s0
-- ls-add s1 -- lrp-add r r-s1 0a:00:00:00:00:02 10.0.1.1/24
-- lsp-add s1 s1-r -- lsp-set-type s1-r router -- lsp-set-addresses s1-r router -- lsp-set-options s1-r router-port=r-s1
-- lb-add lb 10.96.0.1:80 10.0.0.11:80,10.0.1.10:80 -- ls-lb-add s0 lb
";
const MTU: &str = "1400";
const PATIENCE: Duration = Duration::from_secs(60);
const DIRECTORY: &str = "/run/weft/bench";
