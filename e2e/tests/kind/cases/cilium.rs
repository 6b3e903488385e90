//! Cilium's policies in a real API server, from the setting `report` to `enforce`.

use anyhow::{Result, ensure};

use super::faults::configure;
use super::policies::answer;
use super::shop;
use crate::cluster::{Cluster, eventually};

pub(crate) fn policies_of_cilium_are_reported_previewed_and_then_enforced(
    cluster: &Cluster,
) -> Result<()> {
    let (client, server) = shop::ends(cluster)?;
    let prints = |words: &str, parts: &[&str]| {
        eventually(|| {
            let text = String::from_utf8(cluster.weft_plugin(words)?.output()?.stdout)?;
            ensure!(
                parts.iter().all(|it| text.contains(it)),
                "no {parts:?} in\n{text}"
            );
            Ok(())
        })
    };
    let reaches = |expected: bool| {
        eventually(|| {
            let target = format!("{} 8080", server.pod_address);
            let answers = answer(cluster, &client.pod, &[target])?;
            ensure!(answers == [expected], "{answers:?}");
            Ok(())
        })
    };
    let kinds = cluster.manifests("cilium-kinds.yaml");
    configure(cluster, "ciliumPolicies", "report")?;
    cluster.kubectl(&format!("apply -f {kinds}"))?;
    eventually(|| cluster.apply(OBJECTS))?;
    prints(
        "status",
        &["cilium.io shop/web", "while ciliumPolicies is report"],
    )?;
    reaches(true)?;
    prints(
        "check",
        &[
            "only reports 1 Cilium",
            "specs[0].ingress[1].toPorts[0].serverNames",
        ],
    )?;
    let preview = "preview --no-record --set ciliumPolicies=enforce";
    prints(
        preview,
        &["denied by CiliumNetworkPolicy shop/web, specs[0].ingress"],
    )?;

    configure(cluster, "ciliumPolicies", "enforce")?;
    reaches(false)?;
    prints("status", &["weft reads no TLS"])?;
    eventually(|| {
        let events = cluster.kubectl("events -n shop --for ciliumnetworkpolicy/web")?;
        ensure!(events.contains("toPorts[0].serverNames"), "{events}");
        Ok(())
    })?;
    let (from, to) = (&client.pod, &server.pod);
    prints(
        &format!("trace shop/{from} shop/{to}:8080"),
        &["CiliumNetworkPolicy shop/web"],
    )?;
    cluster.kubectl(&format!("label pod -n shop {from} client=yes"))?;
    reaches(true)?;
    cluster.kubectl(&format!("label pod -n shop {from} client-"))?;
    reaches(false)?;
    // Deleting a definition deletes its objects.
    cluster.wait(&format!("delete -f {kinds}"))?;
    reaches(true)
}

const OBJECTS: &str = "
apiVersion: cilium.io/v2
kind: CiliumCIDRGroup
metadata: {name: partners}
spec: {externalCIDRs: [203.0.113.0/24]}
---
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: web, namespace: shop}
specs:
  - endpointSelector: {matchLabels: {app: web}}
    ingress:
      - fromEndpoints: [{matchLabels: {client: 'yes', io.cilium.k8s.policy.serviceaccount: default}}]
      - fromCIDRSet: [{cidrGroupRef: partners}]
        toPorts: [{ports: [{port: '8080', protocol: TCP}], serverNames: [shop.example]}]
";
