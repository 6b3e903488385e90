//! What the network between machines carries, for each setting that changes it. The cases need
//! systemd and tcpdump on the nodes.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};

use super::faults::configure;
use super::page::Page;
use super::pools::await_set_up;
use super::shop::{self, Place};
use crate::cluster::{Cluster, Version, eventually};

pub(crate) fn with_encryption_no_byte_of_a_pod_is_on_the_wire(cluster: &Cluster) -> Result<()> {
    let (from, to) = shop::ends(cluster)?;
    let has_pattern = |text: &str| text.contains("wwwwwwwwwwwwwwww");
    await_wire(cluster, to, &from.pod_address, has_pattern)?;
    let daemon = format!("-f {}", cluster.manifests("weft-encryption.yaml"));
    Page::open(Version::Current, "encryption")?.follow(cluster, "weft-encryption.yaml")?;
    await_status(cluster, |it| it.contains("all tunnels are encrypted"))?;
    let wire = capture(cluster, to, &from.pod_address)?;
    ensure!(wire.contains("ESP(") && !has_pattern(&wire), "{wire}");

    configure(cluster, "encryption", "none")?;
    await_status(cluster, |it| !it.contains("Encryption"))?;
    await_wire(cluster, to, &from.pod_address, has_pattern)?;
    eventually(|| cluster.on_node(&to.node, "! pgrep -x charon").map(drop))?;
    cluster.kubectl(&format!("delete {daemon}")).map(drop)
}

pub(crate) fn pods_cross_nodes_without_a_tunnel_and_in_vxlan(cluster: &Cluster) -> Result<()> {
    let (from, to) = shop::ends(cluster)?;
    let request = format!("{} > {}: ICMP echo", to.pod_address, from.pod_address);
    for (setting, header) in [("none", "IP"), ("vxlan", "VXLAN"), ("geneve", "Geneve")] {
        configure(cluster, "encapsulation", setting)?;
        await_wire(cluster, to, &from.pod_address, |wire| {
            let others = ["VXLAN", "Geneve"].into_iter().filter(|it| *it != header);
            // tcpdump prints the inner packet of VXLAN on a line of its own.
            let wire = wire.replace("\nIP ", " IP ");
            let mut lines = wire.lines().filter(|it| it.contains(&request));
            lines.any(|it| it.contains(header) && others.clone().all(|other| !it.contains(other)))
        })?;
    }
    Ok(())
}

pub(crate) fn a_pod_leaves_with_the_address_of_its_egress_ip(cluster: &Cluster) -> Result<()> {
    let (_, place) = shop::ends(cluster)?;
    let [a, b, c, _] = place.address.parse::<Ipv4Addr>()?.octets();
    let (router, address) = (format!("{a}.{b}.{c}.1"), format!("{a}.{b}.{c}.241"));
    let label = format!("label node {} k8s.ovn.org/egress-assignable", place.node);
    cluster.kubectl(&format!("{label}="))?;
    cluster.kubectl(&format!(
        "apply -f {}",
        cluster.manifests("egressip-crd.yaml")
    ))?;
    cluster.wait("wait --for=condition=Established crd/egressips.k8s.ovn.org")?;
    cluster.apply(&EGRESS.replace("ADDRESS", &address))?;
    let reply = format!("{router} > {address}: ICMP echo reply");
    await_wire(cluster, place, &router, |wire| wire.contains(&reply))?;
    cluster.kubectl("delete crd egressips.k8s.ovn.org")?;
    cluster.kubectl(&format!("{label}-"))?;
    await_set_up(cluster, |networks| !networks.contains(&address))
}

pub(super) fn await_status(cluster: &Cluster, is_right: impl Fn(&str) -> bool) -> Result<()> {
    eventually(|| {
        let status = cluster.kubectl_weft("status")?;
        ensure!(is_right(&status), "{status}");
        Ok(())
    })
}

fn await_wire(
    cluster: &Cluster,
    from: &Place,
    to: &str,
    is_right: impl Fn(&str) -> bool,
) -> Result<()> {
    eventually(|| {
        let wire = capture(cluster, from, to)?;
        ensure!(is_right(&wire), "{wire}");
        Ok(())
    })
}

/// Returns the packets other than TCP on a node's interface, with their bytes as text, while its
/// pod gets answers to pings.
fn capture(cluster: &Cluster, from: &Place, to: &str) -> Result<String> {
    cluster.on_node(&from.node, &START.replace("ADDRESS", &from.address))?;
    let pinged = cluster.in_pod("shop", &from.pod, &PING.replace("ADDRESS", to));
    let wire = cluster.on_node(&from.node, "systemctl stop capture; cat /run/capture");
    pinged.and(wire)
}

const START: &str = "set -- $(ip -o address show to ADDRESS)
rm -f /run/capture
systemd-run -q --collect --unit=capture -p StandardOutput=file:/run/capture tcpdump -nlA --immediate-mode -i $2 not tcp
until grep -qs listening /run/capture; do systemctl -q is-active capture || exit; sleep 0.2; done";
/// Fills the packets with the letter w.
const PING: &str = "ping -c 3 -W 3 -p 77 ADDRESS";
const EGRESS: &str = "
apiVersion: k8s.ovn.org/v1
kind: EgressIP
metadata: {name: partners}
spec:
  egressIPs: [ADDRESS]
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}
";
