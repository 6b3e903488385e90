//! A crash of the leader while many pods start.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use anyhow::{Result, bail, ensure};

use super::speed;
use crate::cluster::{Cluster, eventually};
use crate::program::tell;

pub(crate) fn a_leader_crash_while_pods_start_affects_no_pod(cluster: &Cluster) -> Result<()> {
    crash_leader(cluster, 1)
}

pub(crate) fn after_a_leader_crash_every_pair_of_pods_is_connected(
    cluster: &Cluster,
) -> Result<()> {
    crash_leader(cluster, EACH)
}

/// Afterwards, this many `clients` of each namespace must reach all pods.
fn crash_leader(cluster: &Cluster, clients: usize) -> Result<()> {
    let mut manifests = String::new();
    for namespace in MANY {
        write!(
            manifests,
            "---
apiVersion: v1
kind: Namespace
metadata: {{name: {namespace}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: many, namespace: {namespace}}}
spec:
  replicas: {EACH}
  selector: {{matchLabels: {{app: many}}}}
  template:
    metadata: {{labels: {{app: many}}}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: probe
          image: weft-probe:local
          command: [nc, -ll, -p, '5432', -e, /bin/hostname]
          readinessProbe: {{tcpSocket: {{port: 5432}}, periodSeconds: 1, timeoutSeconds: 10}}
"
        )?;
    }
    cluster.apply(&manifests)?;
    let [first, ..] = MANY;
    cluster.wait(&format!(
        "wait -n {first} --for=jsonpath={{.status.readyReplicas}} deployment/many"
    ))?;
    let leader = "get lease -n weft-system weft -o jsonpath={.spec.holderIdentity}";
    let before = cluster.kubectl(leader)?;
    // The new leader cannot use this configuration, and must continue with the previous one.
    configure(cluster, "datapath", "fast")?;
    eventually(|| {
        let events = cluster.kubectl("describe configmap -n weft-system weft")?;
        ensure!(
            events.contains("datapath: \"fast\" is not valid"),
            "{events}"
        );
        Ok(())
    })?;
    cluster.kubectl(&format!(
        "delete pod -n weft-system {before} --grace-period=0 --force"
    ))?;
    for namespace in MANY {
        cluster.wait(&format!("rollout status -n {namespace} deployment/many"))?;
    }
    // The pods may be ready before the Lease expires.
    eventually(|| {
        let now = cluster.kubectl(leader)?;
        ensure!(now != before, "{before} is still the leader");
        Ok(())
    })?;
    let times = speed::ready_times(cluster, "many")?;
    tell(&format!(
        "pod created → ready, during a leader crash: {times}"
    ));
    configure(cluster, "datapath", "netdev")?;
    all_pods_are_reached(cluster, clients)?;
    let namespaces = MANY.join(" ");
    cluster
        .kubectl(&format!("delete namespace {namespaces}"))
        .map(drop)
}

fn all_pods_are_reached(cluster: &Cluster, clients: usize) -> Result<()> {
    let list = "get pods -A -l app=many -o jsonpath={range.items[*]}{.metadata.namespace}/{.metadata.name}/{.status.podIP};{end}";
    let list = cluster.kubectl(list)?;
    let pods: Vec<Vec<&str>> = list
        .split_terminator(';')
        .map(|pod| pod.split('/').collect())
        .collect();
    let addresses: BTreeSet<&str> = pods.iter().filter_map(|pod| pod.last().copied()).collect();
    let count = MANY.len() * EACH;
    ensure!(addresses.len() == count, "{count} pods have {addresses:?}");
    let mut script = String::new();
    for pod in &pods {
        let [_, name, address] = pod.as_slice() else {
            bail!("{pod:?}")
        };
        // No pod listens on UDP ports, so each answers with an ICMP error.
        writeln!(
            script,
            "ping -c 1 -w 60 {address} >/dev/null || echo no ping to {name}
[ \"$(nc -w 60 {address} 5432 </dev/null)\" = {name} ] || echo no answer of {name}
traceroute -n -f 30 -m 30 -q 1 -w 60 {address} | grep -q ' ms' || echo no ICMP error of {name}"
        )?;
    }
    let test = |pods: &[Vec<&str>]| {
        for pod in pods.iter().take(clients) {
            let errors = cluster.in_pod(pod[0], pod[1], &script)?;
            ensure!(errors.is_empty(), "{pod:?}: {errors}");
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = pods
            .chunks(EACH)
            .map(|some| scope.spawn(|| test(some)))
            .collect();
        let mut threads = threads.into_iter();
        threads.try_for_each(|thread| thread.join().unwrap_or_else(|_| bail!("a thread panicked")))
    })
}

/// Sets a value in weft's ConfigMap.
pub(crate) fn configure(cluster: &Cluster, key: &str, value: &str) -> Result<()> {
    let patch = format!("{{\"data\":{{\"{key}\":\"{value}\"}}}}");
    let patch = format!("patch configmap -n weft-system weft --type=merge --patch={patch}");
    cluster.kubectl(&patch).map(drop)
}

const MANY: [&str; 6] = ["many-1", "many-2", "many-3", "many-4", "many-5", "many-6"];
/// Pods in each namespace.
const EACH: usize = 10;
