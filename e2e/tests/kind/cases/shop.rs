//! The namespace `shop`, which most cases use: on every node a web server and a client on the host
//! network, and Services.
//!
//! Starting pods takes long on a small machine, so they are created once and shared.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result, bail, ensure};

use crate::cluster::{Cluster, eventually};

/// See the [module](self).
pub(crate) struct Shop {
    /// One entry for each node, in order.
    pub places: Vec<Place>,
    /// IPv4 cluster address of the Service.
    pub service: String,
    /// Its IPv6 cluster address.
    pub service6: String,
}

/// A node with its pods.
#[derive(Clone)]
pub(crate) struct Place {
    pub node: String,
    /// Address of the node.
    pub address: String,
    /// The web server, and its IPv4 address.
    pub pod: String,
    pub pod_address: String,
    /// Its IPv6 address.
    pub pod_address6: String,
    /// The client on the host network.
    pub host_pod: String,
}

/// Returns the shop, and creates it at the first call.
pub(crate) fn open(cluster: &Cluster) -> Result<&'static Shop> {
    let mut known = SHOP.lock().unwrap_or_else(PoisonError::into_inner);
    if known.is_none() {
        *known = Some(Box::leak(Box::new(make(cluster)?)));
    }
    known.context("the shop")
}

/// Forgets the shop of an earlier cluster.
pub(super) fn forget() {
    *SHOP.lock().unwrap_or_else(PoisonError::into_inner) = None;
}

static SHOP: Mutex<Option<&'static Shop>> = Mutex::new(None);

/// Returns the first node, which runs the controllers, and the last one.
pub(crate) fn ends(cluster: &Cluster) -> Result<(&'static Place, &'static Place)> {
    match &open(cluster)?.places[..] {
        [first, .., last] => Ok((first, last)),
        _ => bail!("expected at least two nodes"),
    }
}

fn make(cluster: &Cluster) -> Result<Shop> {
    let nodes = cluster.nodes()?;
    let mut manifests = SERVICES.to_owned();
    for (number, node) in nodes.iter().enumerate() {
        write!(
            manifests,
            "---
apiVersion: v1
kind: Pod
metadata: {{name: p{number}, namespace: shop, labels: {{app: web}}}}
spec:
  nodeName: {node}
  terminationGracePeriodSeconds: 0
  containers:
    - name: web
      image: weft-probe:local
      command: [sh, -c, '{SERVE}']
      ports: [{{containerPort: 8080, hostPort: {HOST_PORT}}}]
      readinessProbe: {{httpGet: {{port: 8080, path: /cgi-bin/name}}, periodSeconds: 5, timeoutSeconds: 10}}
---
apiVersion: v1
kind: Pod
metadata: {{name: h{number}, namespace: shop}}
spec:
  nodeName: {node}
  hostNetwork: true
  terminationGracePeriodSeconds: 0
  containers: [{{name: probe, image: 'weft-probe:local', command: [sleep, infinity]}}]
"
        )?;
    }
    cluster.apply(&manifests)?;
    // The readiness of the web servers shows that the kubelet's probes are answered.
    cluster.wait("wait --for=condition=Ready pods --all -n shop")?;
    for (service, families) in [("web", 2), ("web-local", 1)] {
        let ready = format!(
            "get endpointslices -n shop -l kubernetes.io/service-name={service} -o jsonpath={{.items[*].endpoints[*].conditions.ready}}"
        );
        eventually(|| {
            let ready = cluster.kubectl(&ready)?;
            let count = ready.split(' ').filter(|it| *it == "true").count();
            ensure!(count == nodes.len() * families, "{service}: {ready}");
            Ok(())
        })?;
    }
    let address = |number: usize, kind: &str, family: usize| {
        let address =
            format!("get pod -n shop {kind}{number} -o jsonpath={{.status.podIPs[{family}].ip}}");
        let address = cluster.kubectl(&address)?;
        ensure!(
            !address.is_empty(),
            "{kind}{number} is ready without an address"
        );
        Ok(address)
    };
    let place = |(number, node): (usize, &String)| {
        Ok(Place {
            node: node.clone(),
            address: address(number, "h", 0)?,
            pod: format!("p{number}"),
            pod_address: address(number, "p", 0)?,
            pod_address6: address(number, "p", 1)?,
            host_pod: format!("h{number}"),
        })
    };
    let places: Result<Vec<Place>> = nodes.iter().enumerate().map(place).collect();
    let places = places?;
    resolve_neighbours(cluster, &places)?;
    Ok(Shop {
        places,
        service: cluster_ip(cluster, "web", 0)?,
        service6: cluster_ip(cluster, "web", 1)?,
    })
}

/// Sends a ping each way between all nodes. The userspace datapath loses the first packet to a
/// node, because it has to resolve that node's address (docs/reference/datapaths.md).
fn resolve_neighbours(cluster: &Cluster, places: &[Place]) -> Result<()> {
    let ping = |to: &Place| format!("ping -c 1 -W 1 {} || true\n", to.pod_address);
    let script: String = places.iter().map(ping).collect();
    for from in places {
        cluster.in_pod("shop", &from.pod, &script)?;
    }
    Ok(())
}

fn cluster_ip(cluster: &Cluster, service: &str, family: usize) -> Result<String> {
    cluster.kubectl(&format!(
        "get service -n shop {service} -o jsonpath={{.spec.clusterIPs[{family}]}}"
    ))
}

impl Shop {
    /// Sends requests from a pod to each target (`ADDRESS PORT`), `times` times. Returns the
    /// answers.
    pub(crate) fn request(
        &self,
        cluster: &Cluster,
        from: &str,
        targets: &[String],
        times: usize,
    ) -> Result<Vec<Answer>> {
        let mut script = String::new();
        for target in targets {
            for _ in 0..times {
                writeln!(
                    script,
                    "printf 'GET /cgi-bin/name HTTP/1.0\\r\\n\\r\\n' | nc -w 20 {target} | tail -n 1 | grep . || echo '- {target}'"
                )?;
            }
        }
        let answers = cluster.in_pod("shop", from, &script)?;
        answers_of(&answers).with_context(|| format!("from {from}"))
    }
}

/// An answer of a web server.
#[derive(Debug)]
pub(crate) struct Answer {
    /// Pod that answered.
    pub by: String,
    /// Client address that it has seen.
    pub to: String,
}

/// Parses the answers of [`SERVE`], one on each line.
pub(crate) fn answers_of(text: &str) -> Result<Vec<Answer>> {
    let answer = |line: &str| {
        let (by, to) = line.split_once(' ').with_context(|| format!("{line:?}"))?;
        let to = to.trim();
        ensure!(by != "-", "{to} does not answer: {text}");
        // A dual-stack socket reports IPv4 addresses as [::ffff:192.0.2.1].
        let to = to.trim_matches(['[', ']']);
        let to = to.strip_prefix("::ffff:").unwrap_or(to);
        Ok(Answer {
            by: by.to_owned(),
            to: to.to_owned(),
        })
    };
    text.lines().map(answer).collect()
}

pub(crate) fn pods_on_all_nodes_reach_each_other(cluster: &Cluster) -> Result<()> {
    let shop = open(cluster)?;
    let addresses = shop.places.iter().map(|place| place.pod_address.as_str());
    let addresses: Vec<&str> = addresses.collect();
    for from in &shop.places {
        let mut script = "set -e\n".to_owned();
        for to in &shop.places {
            writeln!(script, "ping -c 1 -w 20 {}", to.pod_address)?;
            writeln!(script, "ping6 -c 1 -w 20 {}", to.pod_address6)?;
        }
        cluster.in_pod("shop", &from.pod, &script)?;
        // No pod listens on this UDP port, so each answers with an ICMP error. Without the timeout
        // nslookup would retry.
        let by_udp = BY_UDP.replace("ADDRESSES", &addresses.join(" "));
        let errors = cluster.in_pod("shop", &from.pod, &by_udp)?;
        ensure!(errors.is_empty(), "{}: {errors}", from.pod);
        let families: [fn(&Place) -> &String; 2] = [|it| &it.pod_address, |it| &it.pod_address6];
        for address in families {
            let targets = shop.places.iter().map(|to| format!("{} 8080", address(to)));
            let answers = shop.request(cluster, &from.pod, &targets.collect::<Vec<_>>(), 1)?;
            for (answer, to) in answers.iter().zip(&shop.places) {
                let is_right = answer.by == to.pod && &answer.to == address(from);
                ensure!(is_right, "{} to {}: {answer:?}", from.pod, to.pod);
            }
        }
    }
    Ok(())
}

pub(crate) fn kubectl_weft_traces_a_packet(cluster: &Cluster) -> Result<()> {
    open(cluster)?;
    let switches = cluster.kubectl_weft("ls-list")?;
    ensure!(switches.contains("(shop)"), "{switches}");
    for (command, part) in [
        ("trace shop/p0 shop/p1 --probe tcp:8080", "delivered"),
        ("pod -n shop p0", "shop/p0 is connected"),
        ("flows --pod shop/p0", "classify"),
        ("capture shop/p0 --seconds 1", "Captured"),
        ("doctor", "✓ Tunnels"),
    ] {
        eventually(|| {
            let answer = cluster.kubectl_weft(command)?;
            ensure!(answer.contains(part), "{answer}");
            Ok(())
        })?;
    }
    // Each replica knows only its own switches, and `nodes` fails unless it has the facts of all.
    eventually(|| cluster.kubectl_weft("nodes").map(drop))
}

pub(crate) fn every_replica_reports_which_changes_all_nodes_have(cluster: &Cluster) -> Result<()> {
    open(cluster)?;
    let version = "-o jsonpath={.metadata.resourceVersion}";
    let changed = format!("annotate service web -n shop --overwrite seen=yes {version}");
    let changed: i64 = cluster.kubectl(&changed)?.parse()?;
    let replicas = "get pods -n weft-system -l app.kubernetes.io/component=controller -o jsonpath={.items[*].metadata.name}";
    let replicas = cluster.kubectl(replicas)?;
    let replicas: Vec<&str> = replicas.split_whitespace().collect();
    ensure!(replicas.len() == 2, "{replicas:?}");
    for replica in replicas {
        let command = format!("exec -n weft-system {replica} -- /weft status --json");
        eventually(|| {
            let status: serde_json::Value = serde_json::from_str(&cluster.kubectl(&command)?)?;
            let all_have = status["hv_cfg"].as_i64();
            ensure!(
                all_have >= Some(changed),
                "{replica}: has not reached {changed}: {status}"
            );
            Ok(())
        })?;
    }
    Ok(())
}

pub(crate) fn names_resolve_and_services_answer(cluster: &Cluster) -> Result<()> {
    cluster.wait("rollout status -n kube-system deployment/coredns")?;
    let shop = open(cluster)?;
    let mut answered = BTreeSet::new();
    for from in &shop.places {
        let found = cluster.in_pod("shop", &from.pod, RESOLVE)?;
        ensure!(
            found.trim() == shop.service,
            "{} resolves {found:?}",
            from.pod
        );
        let services = [&shop.service, &shop.service6].map(|address| format!("{address} 80"));
        let answers = shop.request(cluster, &from.pod, &services, 10)?;
        answered.extend(answers.into_iter().map(|answer| answer.by));
        // The API server answers that it expects HTTPS.
        let answer = cluster.in_pod("shop", &from.pod, CONNECT_TO_API_SERVER)?;
        ensure!(answer.contains("HTTPS"), "{}: {answer}", from.pod);
    }
    ensure!(answered.len() > 1, "only {answered:?} answered");
    let (with_affinity, empty) = (
        cluster_ip(cluster, "web-affinity", 0)?,
        cluster_ip(cluster, "empty", 0)?,
    );
    for from in &shop.places {
        let answers = shop.request(cluster, &from.pod, &[format!("{with_affinity} 80")], 10)?;
        let answered: BTreeSet<String> = answers.into_iter().map(|answer| answer.by).collect();
        ensure!(
            answered.len() == 1,
            "{} is answered by {answered:?}",
            from.pod
        );
        let output = cluster.in_pod(
            "shop",
            &from.pod,
            &format!("nc -w 20 {empty} 80 2>&1 || true"),
        )?;
        ensure!(output.contains("refused"), "{}: {output:?}", from.pod);
    }
    Ok(())
}

/// Host port of the web server on each node.
pub(crate) const HOST_PORT: u16 = 8088;
/// Node port at which any endpoint answers.
pub(crate) const NODE_PORT: u16 = 30080;
/// Node port at which only endpoints on the same node answer.
pub(crate) const LOCAL_NODE_PORT: u16 = 30081;
/// Command of the web server. It answers with its own name and the client's address.
pub(crate) const SERVE: &str = "mkdir -p /www/cgi-bin; cd /www/cgi-bin; echo \"#!/bin/sh\" >name; echo \"echo; echo \\$(hostname) \\$REMOTE_ADDR\" >>name; chmod 755 name; exec httpd -f -p 8080 -h /www";
const BY_UDP: &str = "for address in ADDRESSES; do timeout 3 nslookup -type=a name $address >/$address 2>&1 & done; wait
for address in ADDRESSES; do grep -q refused /$address || echo no ICMP error of $address; done";
const RESOLVE: &str =
    "nslookup -type=a web.shop.svc.cluster.local | sed -n 's/^Address: //p' | tail -n 1";
/// Does not close its side first, because a proxy before the API server may then end the
/// connection.
const CONNECT_TO_API_SERVER: &str = "address=$(nslookup -type=a kubernetes.default.svc.cluster.local | sed -n 's/^Address: //p' | tail -n 1)
nc -w 20 $address 443 -e sh -c \"printf 'GET / HTTP/1.0\\r\\n\\r\\n'; cat >&2; true\" 2>&1";
const SERVICES: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, ipFamilyPolicy: RequireDualStack, selector: {app: web}, ports: [{port: 80, targetPort: 8080, nodePort: 30080}]}
---
apiVersion: v1
kind: Service
metadata: {name: web-local, namespace: shop}
spec: {type: LoadBalancer, externalTrafficPolicy: Local, selector: {app: web}, ports: [{port: 80, targetPort: 8080, nodePort: 30081}]}
---
apiVersion: v1
kind: Service
metadata: {name: web-affinity, namespace: shop}
spec: {sessionAffinity: ClientIP, selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: empty, namespace: shop}
spec: {selector: {app: empty}, ports: [{port: 80}]}
";
