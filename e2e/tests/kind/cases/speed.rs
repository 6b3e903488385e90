//! Measures the time until a pod is ready, compared with a simple CNI plugin on the same node, and
//! counts the requests to the API server.
//!
//! Must not: fail because of a time, since machines differ. The number of requests does not depend
//! on the machine.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::runtime::wait::{await_condition, conditions};
use kube::{Api, Client};
use serde_json::json;

use crate::cluster::{Cluster, eventually, folder};
use crate::program::tell;

pub(crate) fn a_pod_needs_one_request_to_the_api_server(cluster: &Cluster) -> Result<()> {
    let node = cluster.nodes()?.pop().context("a node")?;
    cluster.apply(COUNTED)?;
    // The API server counts all requests after the first counted one.
    eventually(|| {
        start(cluster, &node, 1)?;
        ensure!(requests(cluster)? > 0, "the API server counts nothing");
        Ok(())
    })?;
    let before = requests(cluster)?;
    let ours = start(cluster, &node, PODS)?;
    let sent = requests(cluster)? - before;
    let plain = with_a_plain_plugin(cluster, &node)?;

    let mut adds = Vec::new();
    let mut steps: BTreeMap<(usize, String), Vec<Duration>> = BTreeMap::new();
    for node in cluster.nodes()? {
        // Only successful calls.
        let log = "grep -e 'command=\"ADD\".*: done took_ms=' -e ' steps_ms=' /var/log/weft-cni.log || true";
        for line in cluster.on_node(&node, log)?.lines() {
            let took = |text: &str| text.parse().ok().map(Duration::from_millis);
            if let Some((_, all)) = line.split_once("took_ms=") {
                adds.extend(all.split(' ').next().and_then(took));
            } else if let Some((_, all)) = line.split_once("steps_ms=") {
                for (number, step) in all.trim_matches('"').split(' ').enumerate() {
                    let step = step.split_once('=');
                    if let Some((name, took)) = step.and_then(|(name, ms)| Some((name, took(ms)?)))
                    {
                        let step = steps.entry((number, name.to_owned())).or_default();
                        step.push(took);
                    }
                }
            }
        }
    }
    ensure!(!steps.is_empty(), "no node has logged the steps of an ADD");
    let mut figures = format!(
        "pod created → ready: {}\nthe same with the plugin ptp: {}\nCNI ADD: {}\nrequests to the API server for {PODS} pods: {sent}",
        Times::of(ours),
        Times::of(plain),
        Times::of(adds),
    );
    for ((_, step), took) in steps {
        write!(figures, "\nCNI ADD, step {step}: {}", Times::of(took))?;
    }
    tell(&figures);
    std::fs::write(folder().join("speed.txt"), figures)?;
    ensure!(sent == PODS, "{PODS} pods needed {sent} requests");
    cluster.kubectl("delete flowschema weft-e2e").map(drop)
}

pub(crate) fn two_hundred_pods_at_once(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let controllers = nodes.first().context("a node")?;
    // Resident memory in KiB and processor time in seconds of the leader, which is the larger
    // process.
    let used = || {
        let processes = cluster.on_node(controllers, "ps -C weft -o rss=,cputimes=")?;
        let figures = |line: &str| {
            let (memory, seconds) = line.trim().split_once(' ')?;
            Some((memory.parse().ok()?, seconds.trim().parse().ok()?))
        };
        let most = processes.lines().filter_map(figures).max();
        most.with_context(|| format!("weft on {controllers}: {processes:?}"))
    };
    let (_, before): (u64, u64) = used()?;
    let begin = Instant::now();
    cluster.apply(&CROWD.replace("COUNT", &CROWD_SIZE.to_string()))?;
    cluster.wait("rollout status -n crowd deployment/crowd")?;
    let all = begin.elapsed();
    let times = ready_times(cluster, "crowd")?;
    let (memory, after) = used()?;
    tell(&format!(
        "{CROWD_SIZE} pods at once: {} s; pod created → ready: {times}; weft: {} s of processor time, {} MiB",
        all.as_secs(),
        after.saturating_sub(before),
        memory / 1024,
    ));
    cluster.kubectl("delete namespace crowd").map(drop)
}

/// Returns the times from creation to readiness of an app's pods.
pub(crate) fn ready_times(cluster: &Cluster, app: &str) -> Result<Times> {
    let took = cluster.ask_api_server(None, async |client| {
        let labelled = ListParams::default().labels(&format!("app={app}"));
        let pods = Api::<Pod>::all(client).list(&labelled).await?;
        Ok(pods.iter().filter_map(until_ready).collect::<Vec<_>>())
    })?;
    Ok(Times::of(took))
}

/// Time from creation to readiness, in whole seconds, as the API server stores it.
fn until_ready(pod: &Pod) -> Option<Duration> {
    let made = pod.metadata.creation_timestamp.as_ref()?;
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let ready = conditions.iter().find(|it| it.type_ == "Ready")?;
    let since = ready.last_transition_time.as_ref()?;
    let seconds = since.0.as_second().checked_sub(made.0.as_second())?;
    Some(Duration::from_secs(seconds.try_into().ok()?))
}

/// Measures the same pods while the node temporarily uses another CNI plugin.
fn with_a_plain_plugin(cluster: &Cluster, node: &str) -> Result<Vec<Duration>> {
    let file = "/etc/cni/net.d/05-plain.conflist";
    cluster.on_node(node, &format!("cat >{file} <<'END'\n{PLAIN}\nEND"))?;
    let is_plain = |wanted: bool| {
        eventually(|| {
            let address = cluster.ask_api_server(None, async |client| {
                let (pod, _) = ready(client, node, "which").await?;
                Ok(pod.status.and_then(|status| status.pod_ip))
            })?;
            let address = address.unwrap_or_default();
            ensure!(address.starts_with("10.99.") == wanted, "{address}");
            Ok(())
        })
    };
    is_plain(true)?;
    let took = start(cluster, node, PODS);
    cluster.on_node(node, &format!("rm {file}"))?;
    is_plain(false)?;
    took
}

/// Starts pods one after the other, and returns the time of each until it was ready.
fn start(cluster: &Cluster, node: &str, count: usize) -> Result<Vec<Duration>> {
    cluster.ask_api_server(None, async |client| {
        let mut took = Vec::new();
        for number in 0..count {
            let name = format!("speed-{number}");
            let (_, each) = ready(client.clone(), node, &name).await?;
            took.push(each);
        }
        Ok(took)
    })
}

/// Starts a pod, waits until it is ready, and deletes it. Returns the pod and the time.
async fn ready(client: Client, node: &str, name: &str) -> Result<(Pod, Duration)> {
    let pods = Api::<Pod>::namespaced(client, "default");
    let pod: Pod = serde_json::from_value(json!({
        "metadata": {"name": name},
        "spec": {
            "nodeName": node,
            "terminationGracePeriodSeconds": 0,
            "containers": [{"name": "probe", "image": "weft-probe:local", "command": ["sleep", "infinity"]}],
        },
    }))?;
    let begin = Instant::now();
    let made = pods.create(&PostParams::default(), &pod).await?;
    let ready = await_condition(pods.clone(), name, is_ready).await?;
    let took = begin.elapsed();
    let uid = made.metadata.uid.context("a UID")?;
    pods.delete(name, &DeleteParams::default()).await?;
    await_condition(pods, name, conditions::is_deleted(&uid)).await?;
    Ok((ready.context("a pod that was ready")?, took))
}

fn is_ready(pod: Option<&Pod>) -> bool {
    let status = pod.and_then(|pod| pod.status.as_ref());
    let conditions = status.and_then(|status| status.conditions.as_ref());
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|it| it.type_ == "Ready" && it.status == "True")
}

/// Counts the requests of weft about pods, without watches.
fn requests(cluster: &Cluster) -> Result<usize> {
    let metrics = cluster.kubectl("get --raw /metrics")?;
    let counted = metrics.lines().filter(|line| {
        line.starts_with("apiserver_flowcontrol_dispatched_requests_total{")
            && line.contains("flow_schema=\"weft-e2e\"")
    });
    let count = |line: &str| line.rsplit(' ').next()?.parse::<usize>().ok();
    Ok(counted.filter_map(count).sum())
}

/// Median and 99th percentile of a series of times.
pub(crate) struct Times {
    p50: Duration,
    p99: Duration,
    count: usize,
}

impl Times {
    fn of(mut all: Vec<Duration>) -> Times {
        all.sort();
        let at = |percent: usize| {
            let index = (all.len() * percent).div_ceil(100).saturating_sub(1);
            all.get(index).copied().unwrap_or_default()
        };
        Times {
            p50: at(50),
            p99: at(99),
            count: all.len(),
        }
    }
}

impl std::fmt::Display for Times {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (p50, p99) = (self.p50.as_millis(), self.p99.as_millis());
        write!(f, "p50 {p50} ms, p99 {p99} ms ({} pods)", self.count)
    }
}

const PODS: usize = 20;
const CROWD_SIZE: usize = 200;
const CROWD: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: crowd}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: crowd, namespace: crowd}
spec:
  replicas: COUNT
  progressDeadlineSeconds: 3600
  selector: {matchLabels: {app: crowd}}
  template:
    metadata: {labels: {app: crowd}}
    spec:
      terminationGracePeriodSeconds: 0
      tolerations: [{operator: Exists}]
      containers: [{name: probe, image: 'weft-probe:local', command: [sleep, infinity]}]
";
/// The API server counts the requests that match this FlowSchema under its name.
const COUNTED: &str = "
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata: {name: weft-e2e}
spec:
  matchingPrecedence: 500
  priorityLevelConfiguration: {name: workload-high}
  distinguisherMethod: {type: ByUser}
  rules:
    - subjects: [{kind: ServiceAccount, serviceAccount: {name: weft, namespace: weft-system}}]
      resourceRules:
        - {apiGroups: [''], resources: [pods, pods/status], namespaces: ['*'], verbs: [get, list, create, update, patch, delete]}
";
const PLAIN: &str = r#"{
  "cniVersion": "0.4.0",
  "name": "plain",
  "plugins": [{"type": "ptp", "ipam": {"type": "host-local", "ranges": [[{"subnet": "10.99.0.0/16"}]], "routes": [{"dst": "0.0.0.0/0"}]}}]
}"#;
