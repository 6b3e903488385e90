//! The cost of `mode: policy-only`: the same routed network of two nodes, without and with weft.
//!
//! The network has the plugin `ptp`, and tracks connections as it would with kube-proxy. Only the
//! kernel datapath is of interest, so `make bench` runs this in a virtual machine. Must run in a
//! sandbox.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use weft_cni::netns::Netns;
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::node::{Datapath, Node, underlay_ipv4};

use crate::ovn::load;
use crate::report::{Report, median};
use crate::running::Running;

/// Measures the network alone, with the detour, with policies at both ends, and with the record.
pub(crate) async fn measure(weft: &Path, plugin: &Path, report: &mut Report) -> Result<()> {
    report.title(&format!(
        "Policy beside a routed network of two nodes, median of {TURNS} turns"
    ))?;
    // Open vSwitch 3.1.0 aborts under these connections in userspace: docs/reference/datapaths.md.
    if Datapath::of_this_machine() == Datapath::Userspace {
        return report.line("not measured", "needs the kernel datapath");
    }
    let config = FabricConfig {
        nodes: 2,
        ..FabricConfig::default()
    };
    let fabric = Arc::new(Fabric::start(&config, |_| {}).await?);
    let [first, second] = fabric.nodes() else {
        anyhow::bail!("not two nodes")
    };
    let (client, server) = (start_pod(first, 1)?, start_pod(second, 2)?);
    server.run(|| load::serve(PORT))??;
    server.run(|| load::serve(PORT + 1))??;
    let mut alone = None;
    let mut line = |name: &str| {
        let (bits, connections, round_trip) = figures(&client)?;
        let before = *alone.get_or_insert((bits, connections));
        let text = format!(
            "{:.0} Mbit/s, {:.0} %; {connections:.0} connections/s, {:.0} %; {} µs there and back",
            bits / 1e6,
            bits / before.0 * 100.0,
            connections / before.1 * 100.0,
            round_trip.as_micros()
        );
        report.line(name, text)
    };
    line("without weft")?;
    let with_policy = format!("{PODS}{POLICY}");
    for (name, manifests, record) in [
        ("no policy", PODS, "off"),
        ("policies", &with_policy, "off"),
        ("policies and record", &with_policy, "on"),
    ] {
        let record = format!("--connections={record}");
        let options = [
            "--mode=policy-only",
            "--cluster-cidr=10.244.0.0/16",
            &record,
        ];
        let mut running = Running::start(weft, &fabric, manifests, &options, None)?;
        for node in fabric.nodes() {
            weft_cni(plugin, node, "setup")?;
        }
        let denied = client.run(|| load::exchange((SERVER, PORT + 1).into()))?;
        ensure!(denied.is_ok() == (manifests == PODS), "{name}: {denied:?}");
        line(name)?;
        for node in fabric.nodes() {
            weft_cni(plugin, node, "uninstall")?;
        }
        running.end_weft().await?;
        running.stop().await;
    }
    Ok(())
}

/// Returns bits per second, connections per second, and the time there and back.
fn figures(client: &Netns) -> Result<(f64, f64, Duration)> {
    let server = SocketAddr::from((SERVER, PORT));
    let (mut rates, mut connections) = (Vec::new(), Vec::new());
    for _ in 0..TURNS {
        rates.push(client.run(|| load::throughput(server, TURN))??);
        // A failed connection lowers the figure, because its client waits.
        let (answered, _) = client.run(|| load::connections(server, TURN))?;
        connections.push(f64::from(answered) / TURN.as_secs_f64());
    }
    let round_trip = client.run(|| load::round_trip(server, TURN / 2))??;
    Ok((median(rates), median(connections), round_trip))
}

/// Gives a node the other network, and starts its only pod as a container runtime would.
fn start_pod(node: &Node, number: u8) -> Result<Netns> {
    let name = format!("p{number}");
    let netns = Netns::create(Path::new("/run/netns").join(&name))?;
    let network = json!({"cniVersion": "1.0.0", "name": "other", "type": "ptp", "ipam": {
        "type": "host-local", "subnet": format!("10.244.{number}.0/24"), "dataDir": "ipam",
        "routes": [{"dst": "0.0.0.0/0"}],
    }});
    let (other, path) = (3 - number, netns.path().display());
    let script = format!(
        "mkdir results net.d; echo '{network}' >net.d/10-other.conf
         ip route add 10.244.{other}.0/24 via {}; nft '{TRACKING}'
         CNI_COMMAND=ADD CNI_CONTAINERID={name} CNI_NETNS={path} CNI_IFNAME=eth0 \
         CNI_PATH=/usr/lib/cni /usr/lib/cni/ptp <net.d/10-other.conf",
        underlay_ipv4(other)
    );
    let result: Value =
        serde_json::from_slice(&run(node, Command::new("sh").args(["-ec", &script]))?)?;
    let arguments = [("NAMESPACE", "default"), ("NAME", &name), ("UID", &name)];
    let cached = json!({
        "containerId": name, "ifName": "eth0", "networkName": "other", "result": result,
        "cniArgs": arguments.map(|(key, value)| (format!("K8S_POD_{key}"), value)),
    });
    fs::write(node.directory().join("results/pod"), cached.to_string())?;
    Ok(netns)
}

fn weft_cni(plugin: &Path, node: &Node, verb: &str) -> Result<()> {
    let mut command = Command::new(plugin.canonicalize()?);
    command.arg(verb).arg("--ovsdb").arg(node.ovsdb());
    command.arg("--record").arg(node.host_record());
    command
        .arg("--plugin-dir")
        .arg(node.directory().join("bin"));
    command
        .arg("--network-dir")
        .arg(node.directory().join("net.d"));
    if verb == "setup" {
        command.args(["--plugin", "--mode=policy-only", "--results-dir=results"]);
        command.arg(format!("--node={}", node.name()));
        command.arg(format!("--encap-ip={}", node.encapsulation()));
    }
    run(node, &mut command).map(drop)
}

/// Runs a program on a node, in the node's folder. Returns its output.
fn run(node: &Node, command: &mut Command) -> Result<Vec<u8>> {
    command.current_dir(node.directory());
    let output = node.netns().run(|| command.output())?;
    let output = output.with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(output.stdout)
}

const SERVER: [u8; 4] = [10, 244, 2, 2];
const PORT: u16 = 5001;
const TURNS: usize = 3;
const TURN: Duration = Duration::from_secs(1);
const TRACKING: &str = "add table ip other
add chain ip other in { type nat hook prerouting priority -100; }
add chain ip other out { type nat hook postrouting priority 100; }
add rule ip other out ip saddr 10.244.0.0/16 ip daddr != 10.244.0.0/16 masquerade";
const PODS: &str = "\
{apiVersion: v1, kind: Namespace, metadata: {name: default}}
---
{apiVersion: v1, kind: Pod, metadata: {name: p1, uid: p1}, spec: {nodeName: n1, containers: []}}
---
{apiVersion: v1, kind: Pod, metadata: {name: p2, uid: p2}, spec: {nodeName: n2, containers: []}}
";
const POLICY: &str = "---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: both}
spec:
  podSelector: {}
  ingress: [{from: [{podSelector: {}}], ports: [{port: 5001}]}]
  egress: [{to: [{podSelector: {}}], ports: [{port: 5001}]}]
";
