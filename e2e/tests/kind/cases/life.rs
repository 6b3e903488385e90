//! The life cycle of pods: requested properties, restarts and removal.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::shop;
use crate::cluster::{Cluster, eventually};

pub(crate) fn a_pod_gets_the_requested_address_and_bandwidth(cluster: &Cluster) -> Result<()> {
    let shop = shop::open(cluster)?;
    let node = &shop.places.last().context("a node")?.node;
    // A completed pod that still exists. Its address is free again.
    cluster.apply(&pod("ended", node, "restartPolicy: Never", "{}", "sleep 1"))?;
    cluster.wait("wait -n shop --for=jsonpath={.status.phase}=Succeeded pod/ended")?;
    let address = cluster.kubectl("get pod -n shop ended -o jsonpath={.status.podIP}")?;
    let annotations = format!(
        "{{weft.dev/addresses: {address}, weft.dev/mac: '02:00:00:00:00:05', kubernetes.io/ingress-bandwidth: 8M}}"
    );
    let answer = "exec nc -ll -p 9000 -e /bin/cat";
    cluster.apply(&pod(
        "second",
        node,
        "restartPolicy: Always",
        &annotations,
        answer,
    ))?;
    cluster.wait("wait -n shop --for=condition=Ready pod/second")?;
    let has = cluster.kubectl("get pod -n shop second -o jsonpath={.status.podIP}")?;
    ensure!(has == address, "second requested {address} and has {has}");
    let mac = cluster.in_pod("shop", "second", "cat /sys/class/net/eth0/address")?;
    ensure!(mac.trim() == "02:00:00:00:00:05", "second has {mac}");
    // Three megabytes at one megabyte per second. The allowed burst is less than one megabyte.
    let send = format!("dd if=/dev/zero bs=1000 count=3000 | nc -w 20 {address} 9000 | wc -c");
    let from = &shop.places.first().context("a node")?.pod;
    let mut took = Duration::ZERO;
    eventually(|| {
        let begin = Instant::now();
        let echoed = cluster.in_pod("shop", from, &send)?;
        ensure!(echoed.trim() == "3000000", "second has echoed {echoed}");
        took = begin.elapsed();
        Ok(())
    })?;
    ensure!(
        took > Duration::from_secs(2),
        "second received the data in only {took:?}"
    );
    cluster.kubectl("delete pod -n shop ended second").map(drop)
}

pub(crate) fn a_recreated_pod_with_the_same_name_is_a_new_pod(cluster: &Cluster) -> Result<()> {
    let shop = shop::open(cluster)?;
    cluster.apply(STATEFUL)?;
    let uid =
        || cluster.kubectl("get pod -n shop db-0 --ignore-not-found -o jsonpath={.metadata.uid}");
    let mut before = String::new();
    for deletion in ["", "--grace-period=0 --force", "none"] {
        eventually(|| {
            let now = uid()?;
            ensure!(!now.is_empty() && now != before, "no new db-0");
            Ok(())
        })?;
        // Ready means that the kubelet's probe was answered.
        cluster.wait("wait -n shop --for=condition=Ready pod/db-0")?;
        let address = cluster.kubectl("get pod -n shop db-0 -o jsonpath={.status.podIP}")?;
        for from in &shop.places {
            // No input: nc would lose the answer if the server closed the connection with unread
            // data.
            let ask = format!("nc -w 20 {address} 5432 </dev/null");
            let answer = cluster.in_pod("shop", &from.pod, &ask)?;
            ensure!(answer.trim() == "db-0", "{}: {answer}", from.pod);
        }
        before = uid()?;
        if deletion != "none" {
            let delete = format!("delete pod -n shop db-0 {deletion}");
            cluster.kubectl(delete.trim())?;
        }
    }
    cluster.kubectl("delete statefulset -n shop db").map(drop)
}

pub(crate) fn pods_deleted_while_starting_leave_nothing_behind(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let mut manifests = "{apiVersion: v1, kind: Namespace, metadata: {name: brief}}\n".to_owned();
    for number in 0..12 {
        let node = &nodes[number % nodes.len()];
        let pod = pod(
            &format!("b{number}"),
            node,
            "restartPolicy: Always",
            "{}",
            "sleep infinity",
        );
        write!(
            manifests,
            "---\n{}",
            pod.replace("namespace: shop", "namespace: brief")
        )?;
    }
    cluster.apply(&manifests)?;
    // The first pod is being attached. The others may be at any stage.
    cluster.wait(
        "wait -n brief --for=jsonpath={.metadata.annotations.weft\\.dev/allocation} pod/b0",
    )?;
    let half: Vec<String> = (0..6).map(|number| format!("b{number}")).collect();
    let delete = format!(
        "delete pods -n brief --grace-period=0 --force {}",
        half.join(" ")
    );
    cluster.kubectl(&delete)?;
    cluster.kubectl("delete namespace brief")?;
    for node in nodes {
        eventually(|| {
            let left = cluster.on_node(
                &node,
                "ovs-vsctl --columns=external_ids list Interface | grep brief_ || true",
            )?;
            ensure!(left.is_empty(), "{node} still has {left}");
            Ok(())
        })?;
    }
    Ok(())
}

pub(crate) fn static_pods_have_a_network(cluster: &Cluster) -> Result<()> {
    let shop = shop::open(cluster)?;
    let node = &shop.places.last().context("a node")?.node;
    let file = "/etc/kubernetes/manifests/fixed.yaml";
    cluster.on_node(node, &format!("cat >{file} <<'END'\n{FIXED}\nEND"))?;
    eventually(|| cluster.kubectl(&format!("get pod fixed-{node}")).map(drop))?;
    cluster.wait(&format!("wait --for=condition=Ready pod/fixed-{node}"))?;
    cluster.on_node(node, &format!("rm {file}"))?;
    cluster.wait(&format!("wait --for=delete pod/fixed-{node}"))
}

pub(crate) fn pods_get_an_interface_on_every_requested_network(cluster: &Cluster) -> Result<()> {
    let shop = shop::open(cluster)?;
    // Another component, such as Multus, may create this resource type at any time.
    cluster.apply(NETWORK_KIND)?;
    cluster.wait(
        "wait --for=condition=Established crd/network-attachment-definitions.k8s.cni.cncf.io",
    )?;
    cluster.apply(BLUE)?;
    let places = shop.places.iter().zip(["left", "right"]);
    let annotations = "{k8s.v1.cni.cncf.io/networks: blue}";
    let always = "restartPolicy: Always";
    for (place, name) in places {
        cluster.apply(&pod(
            name,
            &place.node,
            always,
            annotations,
            "sleep infinity",
        ))?;
    }
    cluster.wait("wait -n shop --for=condition=Ready pod/left pod/right")?;
    let address = "ip -4 -o address show dev net1 | awk \"{print \\$4}\" | cut -d / -f 1";
    let address = cluster.in_pod("shop", "right", address)?;
    ensure!(
        address.starts_with("10.9.0."),
        "right has {address} on net1"
    );
    eventually(|| {
        let status = cluster.kubectl("get pod -n shop right -o jsonpath={.metadata.annotations.k8s\\.v1\\.cni\\.cncf\\.io/network-status}")?;
        ensure!(status.contains(address.trim()), "network-status: {status}");
        Ok(())
    })?;
    let ping = format!("ping -c 3 {}", address.trim());
    cluster.in_pod("shop", "left", &ping)?;
    cluster.kubectl("delete pod -n shop left right").map(drop)
}

pub(crate) fn errors_of_a_pod_are_reported_as_events(cluster: &Cluster) -> Result<()> {
    let node = cluster.nodes()?.pop().context("a node")?;
    let annotations = "{weft.dev/addresses: 192.0.2.1}";
    cluster.apply(
        &pod(
            "wrong-address",
            &node,
            "restartPolicy: Always",
            annotations,
            "sleep infinity",
        )
        .replace("namespace: shop", "namespace: default"),
    )?;
    let expected = "192.0.2.1 is outside the cluster CIDR 10.244.0.0/16";
    eventually(|| {
        let described = cluster.kubectl("describe pod wrong-address")?;
        ensure!(
            described.contains(expected),
            "no Event with {expected:?}: {described}"
        );
        Ok(())
    })?;
    cluster.kubectl("delete pod wrong-address").map(drop)
}

/// Returns the YAML of a pod in the namespace `shop` that runs a shell command.
fn pod(name: &str, node: &str, policy: &str, annotations: &str, command: &str) -> String {
    format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: {name}, namespace: shop, annotations: {annotations}}}
spec:
  nodeName: {node}
  {policy}
  terminationGracePeriodSeconds: 0
  containers: [{{name: probe, image: 'weft-probe:local', command: [sh, -c, '{command}']}}]
"
    )
}

const STATEFUL: &str = "
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: db
          image: weft-probe:local
          command: [nc, -ll, -p, '5432', -e, hostname]
          readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 1, timeoutSeconds: 10}
";
const NETWORK_KIND: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: network-attachment-definitions.k8s.cni.cncf.io}
spec:
  group: k8s.cni.cncf.io
  scope: Namespaced
  names:
    plural: network-attachment-definitions
    singular: network-attachment-definition
    kind: NetworkAttachmentDefinition
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties: {spec: {type: object, properties: {config: {type: string}}}}
";
const BLUE: &str = "
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: blue, namespace: shop}
spec:
  config: '{\"cniVersion\": \"1.1.0\", \"type\": \"weft-cni\", \"subnets\": \"10.9.0.0/24\"}'
";
const FIXED: &str = "
apiVersion: v1
kind: Pod
metadata: {name: fixed}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: fixed
      image: weft-probe:local
      command: [nc, -ll, -p, '5432', -e, hostname]
      readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 1, timeoutSeconds: 10}
";
