//! A virtual machine of KubeVirt, from the manifests of its launcher pods.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use weft_cni::netns::Netns;
use weft_cni::offload::disable_transmit_checksums;
use weft_e2e::internal::{Dhclient, Dnsmasq};
use weft_fabric::internal::Guest;
use weft_fabric::patience::scaled;
use weft_fabric::pod::{Pod, PodSpec};
use weft_fabric::probe::Family;

use super::errors::output_of;
use super::inspect::{answers, eventually};
use super::lab::{self, Lab, PATIENCE, manifests, sh};
use super::live_migration::{Download, count_copies};
use super::witness::{Over, Witness, is_seen};

pub(super) async fn a_machine_of_kubevirt_gets_its_address_by_dhcp_and_keeps_it_on_other_nodes()
-> Result<()> {
    let namespaces = [("vms", &[("subnets", "10.7.0.0/24")][..]), ("shop", &[])];
    let pods = [("shop/a", "n1"), ("shop/b", "n2"), ("vms/c", "n3")];
    let cluster = format!("{}\n---\n{POLICY}", manifests(&namespaces, &pods));
    lab::run(3, &cluster, async |lab| {
        let senders = lab.pods(["shop/a", "shop/b", "vms/c"]).await?;
        let guest = Guest::boot(Arc::new(launch(lab, "z", "n1", 1).await?))?;
        let first = guest.pod().attached().clone();
        let address = first.addresses.first().context("no address")?.addr();
        output_of(guest.pod(), "ip", "-4 address flush dev eth0").await?;
        let address = format!("new_ip_address={address}");
        let lease = [
            "reason=BOUND",
            &address,
            "new_routers=10.7.0.1",
            "new_host_name=db",
            "new_interface_mtu=1438",
            "new_domain_search=vms.svc.cluster.local. svc.cluster.local. cluster.local.",
        ];
        Dhclient::start(guest.pod(), &[], "")?.wait(&lease).await?;
        output_of(guest.pod(), "ip", "route replace default via 10.7.0.1").await?;
        lab.flows_are_as_computed().await?;
        let mut download = Download::open(guest.pod(), &senders[0]).await?;

        let target = launch(lab, "a", "n2", 2).await?;
        guest.prepare(&target)?;
        lab.flows_are_as_computed().await?;
        download.transfer().await.context("before the move")?;
        count_copies(&guest, &senders, [1, 0]).await?;
        answers("status", 0, &["vms_VM-db is migrating from n1 to n2"]).await?;
        answers(
            "trace shop/a vms/VM-db --probe udp:9",
            0,
            &["Delivered to vms/VM-db on n1"],
        )
        .await?;
        guest.migrate("n1", "n2")?;
        guest.announce("n2").await?;
        download.transfer().await.context("after the move")?;
        count_copies(&guest, &senders, [1, 1]).await?;
        lab.write("z", None)?;
        guest.pod().stop().await?;
        lab.await_log(&["port bound ", "VM-db", "node=n2"]).await?;
        lab.flows_are_as_computed().await?;
        download.transfer().await.context("at the end")?;

        // The machine stops, and starts again on a third node.
        target.stop().await?;
        lab.write("a", None)?;
        eventually(async || {
            let rows = lab.nbctl("list DHCP_Options").await?;
            ensure!(rows.is_empty(), "{rows}");
            Ok(())
        })
        .await?;
        let again = launch(lab, "m", "n3", 3).await?;
        for pod in [&target, &again] {
            let (mac, addresses) = (pod.attached().mac, &pod.attached().addresses);
            ensure!((mac, addresses) == (first.mac, &first.addresses), "{pod:?}");
        }
        again.stop().await?;
        lab.write("m", None)?;
        lab.pods(["shop/a", "shop/b", "vms/c"]).await.map(drop)
    })
    .await
}

/// The launcher is set up as by KubeVirt's binding `bridge`. Its DHCP server offers the pod's
/// routes in option 121, those without a gateway first.
pub(super) async fn a_bridged_guest_with_its_own_mac_reaches_pods_by_the_routes_of_its_launcher()
-> Result<()> {
    let cluster = manifests(&[("shop", &[])], &[("shop/a", "n2")]) + BRIDGED;
    lab::run(2, &cluster, async |lab| {
        let [launcher, other] = lab.pods(["shop/launcher", "shop/a"]).await?;
        let address = lab::address(&launcher, Family::Ipv4)?;
        let list = r#"ip -4 route show scope link | awk '{ printf ",%s/32,0.0.0.0", $1 }'
            ip -4 route show default | awk '{ printf ",0.0.0.0/0,%s", $3 }'"#;
        let routes = sh(launcher.netns(), list)?;
        let guest = Netns::create("/run/netns/guest")?;
        let bridge = "ip address flush dev eth0; ip link set eth0 address 02:00:00:00:00:01
            ip link add k6t up type bridge; ip address add 169.254.75.10/32 dev k6t
            ip link add tap0 type veth peer eth0 address 02:00:00:00:00:77 netns guest
            ip link set tap0 master k6t up; ip link set eth0 master k6t";
        sh(launcher.netns(), bridge)?;
        sh(&guest, "ip link set eth0 up")?;
        guest.run(|| disable_transmit_checksums("eth0"))??;
        launcher
            .netns()
            .run(|| disable_transmit_checksums("k6t"))??;
        let options = [
            format!("--shared-network=k6t,{address}"),
            format!("--dhcp-range={address},{address},255.0.0.0"),
            format!("--dhcp-option=121{routes}"),
            "--dhcp-option=1,255.255.255.255".to_owned(),
            "--dhcp-broadcast".to_owned(),
            "--leasefile-ro".to_owned(),
            "--no-ping".to_owned(),
        ];
        let _server = Dnsmasq::start(&launcher, &options)?;
        let mut client = Dhclient::start_on((&guest, "eth0"), &[], "")?;
        let lease = client
            .wait(&["reason=BOUND", "new_subnet_mask=255.255.255.255"])
            .await?;
        let routes = lease.get("new_routes").context("no option 121")?;
        let hook = format!(
            "reason=BOUND interface=eth0 new_rfc3442_classless_static_routes='{routes}' \
             sh /etc/dhcp/dhclient-exit-hooks.d/rfc3442-classless-routes"
        );
        sh(&guest, &hook)?;
        let _witness = Witness::start(other.netns(), "a", 8080)?;
        let to = [lab::address(&other, Family::Ipv4)?];
        is_seen(&guest, Over::Tcp, (to, 8080), [address]).await?;
        Ok(Netns::remove(guest.path())?)
    })
    .await
}

/// Writes the manifest of a launcher that was created in this minute, and attaches it as a kubelet
/// would.
async fn launch(lab: &Lab, suffix: &str, node: &str, minute: u8) -> Result<Pod> {
    let name = format!("virt-launcher-db-{suffix}");
    let manifest = format!(
        r#"apiVersion: v1
kind: Pod
metadata:
  namespace: vms
  name: {name}
  creationTimestamp: "2026-01-01T00:0{minute}:00Z"
  labels: {{kubevirt.io: virt-launcher, vm.kubevirt.io/name: db}}
  annotations:
    kubevirt.io/domain: db
    kubevirt.io/allow-pod-bridge-network-live-migration: ""
spec: {{nodeName: {node}}}
"#
    );
    lab.write(suffix, Some(&manifest))?;
    let spec = PodSpec {
        name: format!("vms/{name}"),
        port: format!("vms_{name}"),
        uid: suffix.to_owned(),
        container_ports: Vec::new(),
    };
    let node = lab.fabric.node(node).context("no such node")?;
    Pod::start(node, spec, scaled(PATIENCE)).await
}

/// The machine receives only UDP from pods, and replies.
const POLICY: &str = "apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {namespace: vms, name: db}
spec:
  podSelector: {matchLabels: {vm.kubevirt.io/name: db}}
  ingress: [{from: [{namespaceSelector: {}}], ports: [{protocol: UDP}]}]
";
const BRIDGED: &str = "---
apiVersion: v1
kind: Pod
metadata:
  namespace: shop
  name: launcher
  labels: {kubevirt.io: virt-launcher}
  annotations: {kubevirt.io/domain: db}
spec: {nodeName: n1}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachineInstance
metadata: {namespace: shop, name: db}
spec:
  domain: {devices: {interfaces: [{name: default, bridge: {}, macAddress: '02:00:00:00:00:77'}]}}
  networks: [{name: default, pod: {}}]
";
