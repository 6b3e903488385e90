//! Nodes with another pod network, and rules like those of kube-proxy.
//!
//! `n2` has the plugin `ptp`. The others have `bridge`, as with Flannel. All also run `portmap` and
//! `bandwidth`. The pods of each node have a part of weft's default networks.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::{fs, process::Stdio};

use anyhow::{Result, ensure};
use serde_json::json;
use weft_cni::netns::Netns;
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::node::Node;
use weft_fabric::{patience::scaled, probe::Family};

use crate::cases::host::weft_cni_command;
use crate::cases::inspect::eventually;
use crate::cases::lab::{self, Lab, Mode, PATIENCE, sh, underlay};
use crate::cases::programs::Setting;
use crate::cases::witness::{self, Over};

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
    let config = FabricConfig {
        nodes: 2,
        ..FabricConfig::default()
    };
    let setting = (Setting::Whole, Mode::BesideByHand);
    lab::run_in(setting, config, &(manifests + others), async |lab| {
        create(&lab.fabric)?;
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
         labels: {{app: {name}}}}}, spec: {{nodeName: n{node}, containers: [{{name: c, \
         ports: [{{containerPort: 80}}, {{containerPort: 80, protocol: UDP}}]}}]}}, status: {{{status}}}}}\n"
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
    with_ipv6([10, 128, node - 1, 1].into())
}

/// Returns an address of the pods' network, and the IPv6 address that is assigned with it.
pub(super) fn with_ipv6(ipv4: Ipv4Addr) -> [IpAddr; 2] {
    let [.., subnet, host] = ipv4.octets().map(u16::from);
    let ipv6 = [0xfd77, 0x6566, 0x7400, 0, subnet + 1, 0, 0, host];
    [ipv4.into(), ipv6.into()]
}

fn networks(node: u8) -> [String; 2] {
    [
        format!("10.128.{}.0/24", node - 1),
        format!("fd77:6566:7400:0:{node}::/80"),
    ]
}

/// Installs the other network on all nodes.
pub(super) fn create(fabric: &Fabric) -> Result<()> {
    for (number, node) in (1..).zip(fabric.nodes()) {
        let others = (1..).take(fabric.nodes().len()).filter(|it| *it != number);
        let others = others.flat_map(|it| networks(it).into_iter().zip(underlay(it)));
        // A host needs a route to Services before it translates their addresses.
        let services = ["10.96.0.0/16", "fd77:6566:7400:3::/112"].map(str::to_owned);
        let routes = others.chain(services.into_iter().zip(underlay(NOBODY)));
        let routes = routes.map(|(to, via)| format!("ip route add {to} via {via}\n"));
        route(node, &String::from_iter(routes))?;
    }
    configure(fabric, &Family::ALL)
}

fn route(node: &Node, routes: &str) -> Result<()> {
    sh(
        node.netns(),
        &format!(
            "cd /proc/sys/net
             for it in ipv4/ip_forward ipv6/conf/all/forwarding ipv4/conf/all/rp_filter; do echo 1 >$it; done
             echo 0 >ipv6/conf/default/accept_dad
             {routes}
             nft -f - <<END\n{KUBE_PROXY}\nEND"
        ),
    )?;
    fs::create_dir_all(node.directory().join("cni/net.d"))?;
    Ok(fs::create_dir_all(results(node))?)
}

/// Writes the other network's file on all nodes. New pods get addresses of these families.
pub(in crate::cases) fn configure(fabric: &Fabric, families: &[Family]) -> Result<()> {
    let mut nodes = (1..).zip(fabric.nodes());
    nodes.try_for_each(|(number, node)| write_file(node, number, families))
}

fn write_file(node: &Node, number: u8, families: &[Family]) -> Result<()> {
    let main = match number {
        ROUTED => json!({"type": "ptp"}),
        _ => json!({"type": "bridge", "bridge": BRIDGE, "isGateway": true, "hairpinMode": true}),
    };
    let served = |both: [_; 2]| {
        let both = Family::ALL.into_iter().zip(both);
        Vec::from_iter(both.filter(|it| families.contains(&it.0)).map(|it| it.1))
    };
    let mut plugins = json!([
        main,
        {"type": "portmap", "capabilities": {"portMappings": true}},
        {"type": "bandwidth", "capabilities": {"bandwidth": true}},
    ]);
    plugins[0]["capabilities"] = json!({"ips": true});
    plugins[0]["ipam"] = json!({
        "type": "host-local",
        "dataDir": node.directory().join("ipam"),
        "ranges": served(networks(number).map(|it| json!([{"subnet": it}]))),
        "routes": served(["0.0.0.0/0", "::/0"].map(|it| json!({"dst": it}))),
    });
    let network = json!({"cniVersion": "1.0.0", "name": "other", "plugins": plugins});
    Ok(fs::write(other_file(node), network.to_string())?)
}

pub(super) fn other_file(node: &Node) -> PathBuf {
    node.directory().join("cni/net.d/10-other.conflist")
}

pub(super) fn results(node: &Node) -> PathBuf {
    node.directory().join("cni/results")
}

/// Lets the hosts balance the Service with this number to an endpoint, and its node port 30000 +
/// number.
pub(super) fn proxy(lab: &Lab, number: u8, endpoint: [IpAddr; 2]) -> Result<()> {
    // A case does not load it, because it also changes the bridges outside the sandbox.
    ensure!(
        fs::exists("/proc/sys/net/bridge")?,
        "replies to Services cannot be translated on a bridge; run modprobe br_netfilter"
    );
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
    set_up(&lab.fabric).await
}

pub(super) async fn set_up(fabric: &Fabric) -> Result<()> {
    let each = fabric.nodes().iter().map(|node| async {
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

/// Number of the node with the plugin `ptp`.
pub(in crate::cases) const ROUTED: u8 = 2;
/// The bridge of the other nodes.
pub(in crate::cases) const BRIDGE: &str = "cni0";
/// Number of an address on the underlay that no machine has.
const NOBODY: u8 = 250;
const KUBE_PROXY: &str = "table inet kube-proxy {
    chain services { }
    chain prerouting { type nat hook prerouting priority dstnat; jump services; }
    chain output { type nat hook output priority -100; jump services; }
    chain forward { type filter hook forward priority 0; ct state invalid meta l4proto tcp drop; }
    chain postrouting {
        type nat hook postrouting priority srcnat
        meta mark & 0x4000 != 0 masquerade fully-random
        ip saddr 10.128.0.0/14 ip daddr != { 10.128.0.0/14, 224.0.0.0/4 } masquerade fully-random
        ip6 saddr fd77:6566:7400::/64 ip6 daddr != { fd77:6566:7400::/64, fe80::/10, ff00::/8 } masquerade fully-random
    }
}";
