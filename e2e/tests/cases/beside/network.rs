//! Two nodes with another pod network, and rules like those of kube-proxy.
//!
//! `n1` has the plugin `bridge`, as with Flannel, and `n2` has `ptp`. Both also run `portmap` and
//! `bandwidth`. Node `nN` has the pods 10.244.N.0/24 and fd00:244:0:N::/64.

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, process::Stdio};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};
use weft_cni::netns::Netns;
use weft_fabric::node::Node;
use weft_fabric::patience::scaled;

use crate::cases::host::weft_cni_command;
use crate::cases::inspect::eventually;
use crate::cases::lab::{self, Lab, PATIENCE, sh, underlay};
use crate::cases::programs::Setting;
use crate::cases::runtime::{Container, Runtime};
use crate::cases::witness::{self, Over, Witness};

/// A pod in the namespace `shop`, with a witness on port 80.
pub(super) struct Pod {
    pub(super) container: Container,
    pub(super) node: Arc<Node>,
    pub(super) result: Value,
    pub(super) addresses: [IpAddr; 2],
    capabilities: Value,
    _witness: Witness,
}

/// Runs a case. `pods` has the name and the node of each pod, whose label `app` is its name.
pub(super) async fn run(
    pods: &[(&str, u8)],
    others: &str,
    case: impl AsyncFnOnce(&mut Lab) -> Result<()>,
) -> Result<()> {
    let mut manifests = "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}\n".to_owned();
    for number in [1, 2] {
        let [ipv4, ipv6] = underlay(number);
        writeln!(
            manifests,
            "---\n{{apiVersion: v1, kind: Node, metadata: {{name: n{number}}}, \
             spec: {{podCIDRs: {}}}, status: {{addresses: \
             [{{type: InternalIP, address: {ipv4}}}, {{type: InternalIP, address: '{ipv6}'}}]}}}}",
            json!(networks(number))
        )?;
    }
    for (name, node) in pods {
        manifests += &manifest(name, *node, "");
    }
    lab::run_as(Setting::Beside, 2, &(manifests + others), async |lab| {
        for (number, node) in (1..).zip(lab.fabric.nodes()) {
            route(node, number)?;
        }
        case(lab).await?;
        for node in lab.fabric.nodes() {
            uninstall(node).await?;
        }
        Ok(())
    })
    .await
}

/// Returns a Pod. `status` has the fields of its status.
pub(super) fn manifest(name: &str, node: u8, status: &str) -> String {
    format!(
        "---\n{{apiVersion: v1, kind: Pod, metadata: {{name: {name}, namespace: shop, uid: uid-{name}, \
         labels: {{app: {name}}}}}, spec: {{nodeName: n{node}}}, status: {{{status}}}}}\n"
    )
}

/// Returns a Service with port 80 in TCP and UDP, at the addresses of [`service`].
pub(super) fn service_manifest(number: u8, apps: &str) -> String {
    let ports = "[{name: t, port: 80}, {name: u, port: 80, protocol: UDP}]";
    format!(
        "---\n{{apiVersion: v1, kind: Service, metadata: {{name: s{number}, namespace: shop}}, spec: \
         {{selector: {{app: {apps}}}, ipFamilyPolicy: RequireDualStack, clusterIPs: {}, ports: {ports}}}}}\n",
        json!(service(number))
    )
}

pub(super) fn service(number: u8) -> [IpAddr; 2] {
    let ipv6 = [0xfd77, 0x6566, 0x7400, 3, 0, 0, 0, number.into()];
    [[10, 96, 0, number].into(), ipv6.into()]
}

/// Returns the addresses of a node's host towards its pods.
pub(super) fn gateway(node: u8) -> [IpAddr; 2] {
    let ipv6 = [0xfd00, 0x244, 0, node.into(), 0, 0, 0, 1];
    [[10, 244, node, 1].into(), ipv6.into()]
}

fn networks(node: u8) -> [String; 2] {
    [
        format!("10.244.{node}.0/24"),
        format!("fd00:244:0:{node}::/64"),
    ]
}

/// Installs the other network on a node.
fn route(node: &Node, number: u8) -> Result<()> {
    let ([pods4, pods6], [via4, via6]) = (networks(3 - number), underlay(3 - number));
    sh(
        node.netns(),
        &format!(
            "cd /proc/sys/net
             for it in ipv4/ip_forward ipv6/conf/all/forwarding ipv4/conf/all/rp_filter; do echo 1 >$it; done
             echo 0 >ipv6/conf/default/accept_dad
             ip route add {pods4} via {via4}; ip route add {pods6} via {via6}
             ip route add 10.96.0.0/16 via {via4}; ip route add fd77:6566:7400:3::/112 via {via6}
             nft -f - <<END\n{KUBE_PROXY}\nEND"
        ),
    )?;
    let main = match number {
        1 => json!({"type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true}),
        _ => json!({"type": "ptp"}),
    };
    let mut plugins = json!([
        main,
        {"type": "portmap", "capabilities": {"portMappings": true}},
        {"type": "bandwidth", "capabilities": {"bandwidth": true}},
    ]);
    plugins[0]["ipam"] = json!({
        "type": "host-local",
        "dataDir": node.directory().join("ipam"),
        "ranges": networks(number).map(|it| [json!({"subnet": it})]),
        "routes": [{"dst": "0.0.0.0/0"}, {"dst": "::/0"}],
    });
    let network = json!({"cniVersion": "1.0.0", "name": "other", "plugins": plugins});
    fs::create_dir_all(node.directory().join("cni/net.d"))?;
    fs::create_dir_all(results(node))?;
    Ok(fs::write(other_file(node), network.to_string())?)
}

pub(super) fn other_file(node: &Node) -> PathBuf {
    node.directory().join("cni/net.d/10-other.conflist")
}

fn results(node: &Node) -> PathBuf {
    node.directory().join("cni/results")
}

/// Lets the hosts balance the Service with this number to an endpoint, and its node port 30000 +
/// number.
pub(super) fn proxy(lab: &Lab, number: u8, endpoint: [IpAddr; 2]) -> Result<()> {
    let mut rules = String::new();
    for (family, (address, to)) in ["ip", "ip6"]
        .iter()
        .zip(service(number).iter().zip(endpoint))
    {
        let (to, port) = (SocketAddr::new(to, 80), 30_000 + u16::from(number));
        let rule = "add rule inet kube-proxy services meta l4proto { tcp, udp }";
        writeln!(
            rules,
            "{rule} {family} daddr {address} dnat {family} to {}",
            to.ip()
        )?;
        let node_port = format!("fib daddr type local th dport {port} meta mark set 0x4000");
        writeln!(rules, "{rule} {node_port} dnat {family} to {to}")?;
    }
    for node in lab.fabric.nodes() {
        sh(node.netns(), &format!("nft -f - <<END\n{rules}\nEND"))?;
    }
    Ok(())
}

/// Adds a host with the addresses `underlay(9)`, which is not a node.
pub(super) async fn outside(lab: &Lab) -> Result<Netns> {
    let netns = lab.fabric.add_host("outside", 9).await?;
    // The userspace datapath does not complete the checksums of a veth.
    netns.run(|| weft_cni::offload::disable_transmit_checksums("eth0"))??;
    Ok(netns)
}

/// Sets weft up on all nodes.
pub(super) async fn install(lab: &Lab) -> Result<()> {
    let each = lab.fabric.nodes().iter().map(|node| async {
        let words = [
            format!("--node={}", node.name()),
            format!("--encap-ip={}", node.encapsulation()),
            format!("--results-dir={}", results(node).display()),
            format!("--timeout={}", scaled(PATIENCE).as_secs()),
        ];
        let mut all = vec!["setup", "--plugin", "--mode=policy-only"];
        all.extend(words.iter().map(String::as_str));
        weft_cni(node, &all).await
    });
    futures::future::try_join_all(each).await.map(drop)
}

pub(super) async fn uninstall(node: &Node) -> Result<()> {
    weft_cni(node, &["uninstall"]).await
}

async fn weft_cni(node: &Node, words: &[&str]) -> Result<()> {
    let (mut command, netns) = (weft_cni_command(node, words), node.netns().clone());
    let run = move || netns.run(|| command.stdin(Stdio::null()).output());
    let output = tokio::task::spawn_blocking(run).await???;
    let log = String::from_utf8_lossy(&output.stderr);
    let is_clean = output.status.success() && !log.contains("WARN");
    ensure!(is_clean, "weft-cni {words:?} on {}: {log}", node.name());
    Ok(())
}

/// Returns a runtime with the node's first network by name.
pub(super) fn runtime(node: &Arc<Node>, capabilities: &Value) -> Result<Runtime> {
    let files = fs::read_dir(node.directory().join("cni/net.d"))?;
    let first = files
        .flatten()
        .map(|it| it.path())
        .min()
        .context("no network")?;
    let mut runtime = Runtime::new(node);
    runtime.network = serde_json::from_slice(&fs::read(first)?)?;
    let plugin = &mut runtime.network["plugins"][0];
    if plugin["type"] == "weft-cni" {
        plugin["logFile"] = json!(node.directory().join("weft-cni.log"));
        plugin["wait"] = scaled(PATIENCE).as_secs().into();
    }
    runtime.capabilities = capabilities.clone();
    Ok(runtime)
}

impl Pod {
    pub(super) async fn start(lab: &Lab, name: &str, node: u8) -> Result<Pod> {
        Pod::start_with(lab, name, node, json!({})).await
    }

    pub(super) async fn start_with(
        lab: &Lab,
        name: &str,
        node: u8,
        capabilities: Value,
    ) -> Result<Pod> {
        let node = Arc::clone(&lab.fabric.nodes()[usize::from(node) - 1]);
        let container = sandbox(name)?;
        let result = runtime(&node, &capabilities)?
            .add(&container, "eth0")
            .await?;
        let result = result.map_err(|error| anyhow!("ADD of {name}: {error}"))?;
        let arguments = container
            .arguments
            .split(';')
            .filter_map(|it| it.split_once('='));
        let cached = json!({
            "kind": "cniCacheV1", "containerId": container.id, "ifName": "eth0",
            "networkName": "other", "cniArgs": Vec::from_iter(arguments), "result": result,
        });
        fs::write(results(&node).join(&container.id), cached.to_string())?;
        let address = |at: usize| {
            let text = result["ips"][at]["address"]
                .as_str()
                .context("an address")?;
            anyhow::Ok(text.parse::<ipnet::IpNet>()?.addr())
        };
        Ok(Pod {
            addresses: [address(0)?, address(1)?],
            _witness: Witness::start(&container.netns, name, 80)?,
            container,
            node,
            result,
            capabilities,
        })
    }

    pub(super) fn netns(&self) -> &Netns {
        &self.container.netns
    }

    /// Returns the name of the node's end of its veth pair.
    pub(super) fn veth(&self) -> Result<&str> {
        let interfaces = self.result["interfaces"].as_array().into_iter().flatten();
        let mut names = interfaces.filter_map(|it| it["name"].as_str());
        names.find(|it| it.starts_with("veth")).context("a veth")
    }

    pub(super) async fn stop(self) -> Result<()> {
        let runtime = runtime(&self.node, &self.capabilities)?;
        let answer = runtime
            .del(&self.container, "eth0", Some(&self.result))
            .await?;
        answer.map_err(|error| anyhow!("DEL of {}: {error}", self.container.id))?;
        Ok(fs::remove_file(
            results(&self.node).join(&self.container.id),
        )?)
    }
}

/// Creates a new sandbox of a pod.
pub(super) fn sandbox(name: &str) -> Result<Container> {
    let id = format!("{name}-{}", &uuid::Uuid::new_v4().simple().to_string()[..8]);
    let container = Container::of_pod(&id, &format!("shop/{name}"), &format!("uid-{name}"))?;
    sh(
        &container.netns,
        "ip link set lo up; echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad",
    )?;
    Ok(container)
}

/// Waits until the witness `name` answers in both families, over TCP and UDP. `sources` are the
/// addresses that it must see.
pub(super) async fn reaches(
    from: &Netns,
    (addresses, port): ([IpAddr; 2], u16),
    (name, sources): (&str, [IpAddr; 2]),
) -> Result<()> {
    for (address, source) in addresses.into_iter().zip(sources) {
        let to = SocketAddr::new(address, port);
        for over in [Over::Tcp, Over::Udp] {
            eventually(async || {
                let seen = witness::ask(from, over, to).await;
                let is_right = seen == Some((name.to_owned(), source));
                ensure!(
                    is_right,
                    "{over:?} to {to}: {seen:?} is not {name} and {source}"
                );
                Ok(())
            })
            .await?;
        }
    }
    Ok(())
}

/// Checks that no witness answers on any of these ways, in either family, over TCP or UDP.
pub(super) async fn are_denied(ways: &[(&Netns, [IpAddr; 2], u16)]) -> Result<()> {
    let mut attempts = Vec::new();
    for (number, (from, addresses, port)) in ways.iter().enumerate() {
        for to in addresses.map(|it| SocketAddr::new(it, *port)) {
            attempts.extend([Over::Tcp, Over::Udp].map(|over| async move {
                let seen = witness::ask(from, over, to).await;
                ensure!(
                    seen.is_none(),
                    "way {number}, {over:?} to {to}: {seen:?} has answered"
                );
                Ok(())
            }));
        }
    }
    futures::future::try_join_all(attempts).await.map(drop)
}

const KUBE_PROXY: &str = "table inet kube-proxy {
    chain services { }
    chain prerouting { type nat hook prerouting priority dstnat; jump services; }
    chain output { type nat hook output priority -100; jump services; }
    chain forward { type filter hook forward priority 0; ct state invalid meta l4proto tcp drop; }
    chain postrouting {
        type nat hook postrouting priority srcnat
        meta mark & 0x4000 != 0 masquerade fully-random
        ip saddr 10.244.0.0/16 ip daddr != { 10.244.0.0/16, 224.0.0.0/4 } masquerade fully-random
        ip6 saddr fd00:244::/56 ip6 daddr != { fd00:244::/56, fe80::/10, ff00::/8 } masquerade fully-random
    }
}";
