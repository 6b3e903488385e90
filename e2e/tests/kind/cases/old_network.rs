//! A cluster with a routed network and kube-proxy: the plugins `ptp` and `host-local`, a route to
//! each other node, a masquerade rule for everything else, and strict reverse path filters.
//!
//! The last node does not allocate from its `spec.podCIDRs`, as with Calico.

use std::fmt::Write as _;
use std::{env, fs};

use anyhow::{Context as _, Result};
use serde_json::json;
use weft_lab::kind;

use crate::cluster::{Cluster, folder};
use crate::program::{program, run, run_with, tell};

/// The networks of its pods, which are kind's defaults.
pub(crate) const CIDRS: &str = "10.244.0.0/16,fd00:10:244::/56";

/// Creates the cluster.
pub(crate) fn start() -> Result<Cluster> {
    let cluster = with_kube_proxy()?;
    tell("starting the old network");
    install(&cluster)?;
    cluster.wait("rollout status -n kube-system daemonset/kube-proxy")?;
    cluster.wait("wait --for=condition=Ready nodes --all")?;
    Ok(cluster)
}

/// Creates a cluster with kube-proxy, and without a pod network.
pub(super) fn with_kube_proxy() -> Result<Cluster> {
    let cluster = Cluster::bare_kind(&kind::configuration("nftables"))?;
    provide_kube_proxy(&cluster)?;
    Ok(cluster)
}

/// Installs the network on every node. After a boot, it must be repeated.
pub(super) fn install(cluster: &Cluster) -> Result<()> {
    let nodes = nodes(cluster)?;
    for node in &nodes {
        let ranges = node.blocks.clone().map(|block| json!([{"subnet": block}]));
        let routes = json!([{"dst": "0.0.0.0/0"}, {"dst": "::/0"}]);
        let ipam = json!({"type": "host-local", "ranges": ranges, "routes": routes});
        let plugins = json!([{"type": "ptp", "ipam": ipam}]);
        let network = json!({"cniVersion": "1.0.0", "name": "old", "plugins": plugins});
        let mut script = HOST.to_owned();
        for other in nodes.iter().filter(|other| other.name != node.name) {
            for (block, address) in other.blocks.iter().zip(&other.addresses) {
                writeln!(script, "ip route replace {block} via {address}")?;
            }
        }
        write!(script, "mkdir -p /etc/cni/net.d; echo '{network}' >{FILE}")?;
        cluster.on_node(&node.name, &script)?;
        nft(&node.name, MASQUERADE)?;
    }
    Ok(())
}

/// Removes its file, its routes and its masquerade rule from every node.
pub(crate) fn remove(cluster: &Cluster) -> Result<()> {
    let script = format!(
        "set -e; rm {FILE}; ip -4 route flush root 10.244.0.0/16; ip -6 route flush root fd00:10:244::/56"
    );
    for node in cluster.nodes()? {
        cluster.on_node(&node, &script)?;
        nft(&node, "delete table inet old")?;
    }
    Ok(())
}

/// Runs commands of nft for a node. The node's own nft may be too old to read kube-proxy's sets.
pub(crate) fn nft(node: &str, commands: &str) -> Result<String> {
    let words = format!(
        "run --rm --network container:{node} --cap-add NET_ADMIN weft-openvswitch:local nft"
    );
    run(program("docker").args(words.split(' ')).arg(commands))
}

/// A node with its IPv4 and its IPv6 address, and the blocks of its pods.
struct Node {
    name: String,
    addresses: Vec<String>,
    blocks: [String; 2],
}

fn nodes(cluster: &Cluster) -> Result<Vec<Node>> {
    let mut nodes = Vec::new();
    for name in cluster.nodes()? {
        let get = |path: &str| cluster.kubectl(&format!("get node {name} -o jsonpath={{{path}}}"));
        let addresses = get(r#".status.addresses[?(@.type=="InternalIP")].address"#)?;
        let blocks = get(".spec.podCIDRs[*]")?;
        let (ipv4, ipv6) = blocks.split_once(' ').context("two podCIDRs")?;
        nodes.push(Node {
            addresses: addresses.split(' ').map(str::to_owned).collect(),
            blocks: [ipv4, ipv6].map(str::to_owned),
            name,
        });
    }
    let last = nodes.last_mut().context("a node")?;
    last.blocks = ["10.244.200.0/24", "fd00:10:244:c8::/64"].map(str::to_owned);
    Ok(nodes)
}

/// If the node image lacks kube-proxy's image, builds one from the program in `PATH`.
fn provide_kube_proxy(cluster: &Cluster) -> Result<()> {
    let image = "get daemonset -n kube-system kube-proxy -o jsonpath={..containers[0].image}";
    let image = cluster.kubectl(image)?;
    let node = cluster.nodes()?.pop().context("a node")?;
    let images = cluster.on_node(&node, "ctr -n k8s.io images ls -q")?;
    if images.contains("/kube-proxy") {
        return Ok(());
    }
    provide(cluster, &image, &["kube-proxy"])?;
    // The kubelets have backed off from pulling it.
    let restart = "delete pods -n kube-system -l k8s-app=kube-proxy";
    cluster.kubectl(restart).map(drop)
}

/// Gives all nodes an image with these programs of `PATH`, in `/usr/local/bin`.
pub(super) fn provide(cluster: &Cluster, image: &str, programs: &[&str]) -> Result<()> {
    let (path, context) = (
        env::var_os("PATH").unwrap_or_default(),
        folder().join(programs[0]),
    );
    fs::create_dir_all(&context)?;
    for name in programs {
        let found = env::split_paths(&path)
            .map(|it| it.join(name))
            .find(|it| it.exists());
        let found = found.with_context(|| format!("no node has {image}: put {name} into PATH"))?;
        fs::copy(found, context.join(name))?;
    }
    let mut build = program("docker");
    build.args(["build", "--quiet", "--file", "-", "--tag", image]);
    let file = "FROM weft-openvswitch:local\nCOPY . /usr/local/bin/";
    run_with(build.arg(context), file)?;
    let load = ["load", "docker-image", "--name", cluster.name(), image];
    run(program("kind").args(load)).map(drop)
}

/// The network's configuration. Its name comes before `10-weft.conflist`.
const FILE: &str = "/etc/cni/net.d/05-old.conflist";
/// Open vSwitch in userspace does not compute checksums, so no node may leave that to its receiver.
const HOST: &str = "set -e
ethtool -K eth0 tx off >/dev/null
sysctl -q net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv4.conf.all.rp_filter=1
";
const MASQUERADE: &str = "add table inet old
add chain inet old out { type nat hook postrouting priority srcnat; }
add rule inet old out ip saddr 10.244.0.0/16 ip daddr != 10.244.0.0/16 masquerade
add rule inet old out ip6 saddr fd00:10:244::/56 ip6 daddr != fd00:10:244::/56 masquerade";
