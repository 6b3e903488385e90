//! A rule with `domainNames`, with the cluster's own CoreDNS.
//!
//! The cluster may have no internet. So CoreDNS gets zones in which each name leads through two
//! aliases with the TTL 0 to a web server of the shop. The zones stay, and no other case uses them.

use anyhow::{Result, ensure};
use serde_json::json;
use weft_e2e::internal::dns_query;
use weft_fabric::probe::Family;

use super::shop::{self, Place};
use crate::cluster::{Cluster, eventually};

pub(crate) fn a_pod_reaches_the_addresses_that_coredns_has_given_it(
    cluster: &Cluster,
) -> Result<()> {
    let (client, server) = shop::ends(cluster)?;
    allow_only_names(cluster, "shop", server)?;
    // Asks for a name, and at once connects to both addresses of the server.
    let expect = |name: &str, expected: &[&str]| {
        let output = cluster.in_pod("shop", &client.pod, &script(name, server))?;
        let mut lines = Vec::from_iter(output.lines());
        lines.sort_unstable();
        ensure!(lines == expected, "after {name}: {lines:?}");
        Ok(())
    };
    let (closed, open) = (["A", "AAAA"], ["A", "AAAA", "IPv4", "IPv6"]);
    eventually(|| expect("closed.default.svc.weft.example", &closed))?;
    eventually(|| expect("open.shop.svc.weft.example", &open))?;
    // The addresses expire.
    eventually(|| expect("closed.default.svc.weft.example", &closed))?;
    cluster.kubectl("delete clusternetworkpolicy names")?;
    eventually(|| expect("closed.default.svc.weft.example", &open))?;
    cluster
        .kubectl("delete services -A -l role=alias")
        .map(drop)
}

/// Confines the pods of a namespace to DNS and to `open.shop.svc.weft.example`, which names
/// `server`.
pub(super) fn allow_only_names(cluster: &Cluster, namespace: &str, server: &Place) -> Result<()> {
    // weft finds the kind while CoreDNS restarts.
    cluster.apply(KIND)?;
    cluster.wait(
        "wait --for=condition=Established crd/clusternetworkpolicies.policy.networking.k8s.io",
    )?;
    cluster.apply(&POLICY.replace("NAMESPACE", namespace))?;
    cluster.apply(ALIASES)?;
    add_zone(cluster, server)
}

/// Returns the commands that ask for the A record over UDP and for the AAAA record over TCP, and
/// then request a page over each family. They print a line for each step that succeeds.
fn script(name: &str, server: &Place) -> String {
    let (ipv4, ipv6) = (&server.pod_address, &server.pod_address6);
    let query = dns_query(name, Family::Ipv6);
    let octal = query.iter().map(|byte| format!("\\{byte:03o}"));
    let (length, query) = (query.len(), octal.collect::<String>());
    // The ninth and tenth byte of a reply count its records: two aliases and an address.
    format!(
        r#"dns=$(sed -n 's/^nameserver //p' /etc/resolv.conf | head -n 1)
nslookup -type=a {name}. | grep -qF 'Address: {ipv4}' && echo A
printf '\000\{length:03o}{query}' | nc -w 3 $dns 53 | od -An -tu1 -j8 -N2 | grep -q '0  *3$' && echo AAAA
get() {{ printf 'GET /cgi-bin/name HTTP/1.0\r\n\r\n' | nc -w 3 $1 8080 | grep -q . && echo $2; }}
get {ipv4} IPv4 &
get {ipv6} IPv6
wait"#
    )
}

/// Adds the zone to CoreDNS. A restart is faster than its reload.
fn add_zone(cluster: &Cluster, server: &Place) -> Result<()> {
    let old =
        cluster.kubectl("get configmap -n kube-system coredns -o jsonpath={.data.Corefile}")?;
    // A kept cluster has the zone of an earlier run.
    let others = old.split("weft.example").next().unwrap_or_default();
    let zone = ZONE
        .replace("IPV4", &server.pod_address)
        .replace("IPV6", &server.pod_address6);
    let map = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "coredns", "namespace": "kube-system"},
        "data": {"Corefile": format!("{others}\n{zone}")},
    });
    cluster.apply(&map.to_string())?;
    cluster.kubectl("rollout restart -n kube-system deployment/coredns")?;
    cluster.wait("rollout status -n kube-system deployment/coredns")
}

/// It needs only plugins that the smallest builds of CoreDNS have.
const ZONE: &str = "weft.example:53 {
    kubernetes weft.example {
        ttl 0
    }
}
edge.example:53 {
    hosts /dev/null {
        IPV4 edge.example
        IPV6 edge.example
        ttl 1
    }
}
";

/// CoreDNS answers for each with an alias, which it follows by itself.
const ALIASES: &str = "
apiVersion: v1
kind: Service
metadata: {name: open, namespace: shop, labels: {role: alias}}
spec: {type: ExternalName, externalName: middle.default.svc.weft.example}
---
apiVersion: v1
kind: Service
metadata: {name: closed, namespace: default, labels: {role: alias}}
spec: {type: ExternalName, externalName: middle.default.svc.weft.example}
---
apiVersion: v1
kind: Service
metadata: {name: middle, namespace: default, labels: {role: alias}}
spec: {type: ExternalName, externalName: edge.example}
";

/// The kind without its schema, which only `make conformance` downloads.
const KIND: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clusternetworkpolicies.policy.networking.k8s.io
  annotations: {api-approved.kubernetes.io: 'unapproved, for tests'}
spec:
  group: policy.networking.k8s.io
  scope: Cluster
  names: {kind: ClusterNetworkPolicy, plural: clusternetworkpolicies}
  versions:
    - name: v1beta1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
";

const POLICY: &str = "
apiVersion: policy.networking.k8s.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: names}
spec:
  tier: Admin
  priority: 10
  subject: {namespaces: {matchLabels: {kubernetes.io/metadata.name: NAMESPACE}}}
  egress:
    - action: Accept
      to: [{namespaces: {matchLabels: {kubernetes.io/metadata.name: kube-system}}}]
    - action: Accept
      to: [{domainNames: ['*.shop.svc.weft.example']}]
      protocols: [{tcp: {destinationPort: {number: 8080}}}]
    - action: Deny
      to: [{networks: [0.0.0.0/0, '::/0']}]
";
