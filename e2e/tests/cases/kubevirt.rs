//! A virtual machine of KubeVirt, from the manifests of its launcher pods.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use weft_e2e::internal::Dhclient;
use weft_fabric::internal::Guest;
use weft_fabric::patience::scaled;
use weft_fabric::pod::{Pod, PodSpec};

use super::errors::output_of;
use super::inspect::{answers, eventually};
use super::lab::{self, Lab, PATIENCE, manifests};
use super::live_migration::{Download, count_copies};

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
