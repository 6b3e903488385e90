//! Running pods without a network: those that started with another network, or have outlived weft's
//! removal.
//!
//! ```text
//!  ports without an interface ─▶ does the pod run? (API) ─┬▶ pods of the cluster's DNS are evicted, one at a time
//!                                                         └▶ all others get an Event that says how to restart them
//! ```
//!
//! Such a pod keeps its sandbox, and a container runtime attaches a sandbox only once. So the pod
//! must be replaced. weft replaces only the DNS pods by itself, because nothing works without them.
//! For other pods that is the user's decision: a restart can lose data or interrupt work.
//!
//! Invariant: after an eviction, the next one waits until a new DNS pod is attached. If another
//! network's configuration comes first on the nodes, new pods are not attached either, and evicting
//! them again would not help.
//!
//! Must not: judge a pod by its readiness. A pod with a working network may be unready for other
//! reasons.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, Pod, Service};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, EvictParams, ListParams, Preconditions};
use kube::{Api, Client, Resource as _, ResourceExt as _};
use tokio::time::Instant;
use tracing::{debug, info, warn};
use weft_events::Events;
use weft_schema::internal::settings::Features;
use weft_stream::internal::LastingProblems;

use crate::events::warn_of_retry;

/// A pod with a logical switch port that no interface has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnattachedPod {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// The node that it is bound to.
    pub node: String,
    /// True if the port has had no interface for [`GRACE`] while its node was connected and set up.
    /// A new pod needs less time.
    pub is_lasting: bool,
}

/// Restarts or reports running pods without a network.
pub struct StrandedPods {
    client: Client,
    events: Events,
    /// Namespace and name of the Service that selects the cluster's DNS pods.
    dns_service: (String, String),
    restarts: DnsRestarts,
    /// After a refused eviction, the time of the next attempt.
    retry_at: Option<Instant>,
    /// Time at which a pod is next read from the API server (a *look*), by namespace and name.
    next_looks: BTreeMap<(String, String), Instant>,
    /// Pods that were running without a network at their last look.
    stranded: BTreeSet<(String, String)>,
    problems: LastingProblems,
}

/// Like [`StrandedPods::new`], for a cluster with these settings.
#[doc(hidden)]
#[must_use]
pub fn stranded_pods(client: Client, features: &Features) -> StrandedPods {
    StrandedPods {
        dns_service: features.dns_service.clone(),
        ..StrandedPods::new(client)
    }
}

impl StrandedPods {
    /// Returns a value that has not looked at any pod. The cluster's DNS is `kube-system/kube-dns`.
    #[must_use]
    pub fn new(client: Client) -> StrandedPods {
        StrandedPods {
            events: Events::new(client.clone()),
            client,
            dns_service: Features::default().dns_service,
            restarts: DnsRestarts::default(),
            retry_at: None,
            next_looks: BTreeMap::new(),
            stranded: BTreeSet::new(),
            problems: LastingProblems::of("Pods without a network"),
        }
    }

    /// Restarts or reports a few of these pods, if they run. Takes all unattached pods of the
    /// cluster, also those that are starting. Call it regularly.
    pub async fn observe(&mut self, unattached: &[UnattachedPod]) {
        let id = |pod: &UnattachedPod| (pod.namespace.clone(), pod.name.clone());
        let lasting = unattached.iter().filter(|pod| pod.is_lasting);
        let lasting: BTreeMap<_, &UnattachedPod> = lasting.map(|pod| (id(pod), pod)).collect();
        self.next_looks.retain(|id, _| lasting.contains_key(id));
        self.stranded.retain(|id| lasting.contains_key(id));
        let mut nodes = ReadyNodes::new(&self.client);
        let now = Instant::now();
        let after = |pause| now.checked_add(pause).unwrap_or(now);
        let is_dns_affected = lasting
            .keys()
            .any(|(namespace, _)| *namespace == self.dns_service.0);
        if is_dns_affected && self.retry_at.is_none_or(|at| at <= now) {
            self.retry_at = None;
            if let Err(error) = self.restart_dns(unattached, &mut nodes).await {
                warn_of_retry(
                    "restart the cluster's DNS pods, which have no network",
                    &error,
                );
                self.retry_at = Some(after(LOOK_PERIOD));
            }
        }
        let is_due = |id: &(String, String)| self.next_looks.get(id).is_none_or(|at| *at <= now);
        let due = lasting.into_iter().filter(|(id, _)| is_due(id));
        let due: Vec<_> = due.take(AT_A_TIME).collect();
        let mut reported = Vec::new();
        for (id, pod) in due {
            let pause = match self.report(pod, &mut nodes).await {
                Ok(true) => {
                    reported.push(format!("{}/{}", pod.namespace, pod.name));
                    self.stranded.insert(id.clone());
                    REPORT_PERIOD
                }
                Ok(false) => {
                    self.stranded.remove(&id);
                    LOOK_PERIOD
                }
                Err(error) => {
                    debug!(%error, pod = pod.name, namespace = pod.namespace, "cannot look at an unattached pod; retrying");
                    LOOK_PERIOD
                }
            };
            self.next_looks.insert(id, after(pause));
        }
        self.problems.set(self.stranded.iter().map(|(namespace, name)| {
            format!("{namespace}/{name} started before weft was installed, or with another network; restart it")
        }));
        if !reported.is_empty() {
            warn!(
                pods = reported.join(" "),
                "running pods have no network, because they started before weft was installed, or with another network; restart them"
            );
        }
    }

    /// Evicts a DNS pod that has no network, unless the previous eviction has not helped yet.
    async fn restart_dns(
        &mut self,
        unattached: &[UnattachedPod],
        nodes: &mut ReadyNodes,
    ) -> Result<(), kube::Error> {
        let (namespace, name) = &self.dns_service;
        let services = Api::<Service>::namespaced(self.client.clone(), namespace);
        let Some(selector) = services.get_opt(name).await?.and_then(selector_of) else {
            return Ok(());
        };
        let pods = Api::<Pod>::namespaced(self.client.clone(), namespace);
        let of_dns = ListParams::default().labels(&selector);
        let listed = pods.list(&of_dns).await?.items;
        let now = Timestamp::now();
        let dns = listed.iter().map(|pod| DnsPod::of(pod, unattached, now));
        let mut dns: Vec<DnsPod> = dns.collect();
        for pod in &mut dns {
            if pod.state == DnsState::Stranded && !nodes.is_ready(&pod.node).await? {
                pod.state = DnsState::Other;
            }
        }
        let Some(chosen) = self.restarts.choose(&dns) else {
            return Ok(());
        };
        // The UID, because another pod may have the name by now.
        let only_this_pod = Preconditions {
            uid: Some(chosen.uid.clone()),
            resource_version: None,
        };
        let eviction = EvictParams {
            delete_options: Some(DeleteParams::default().preconditions(only_this_pod)),
            ..EvictParams::default()
        };
        pods.evict(&chosen.name, &eviction).await?;
        info!(
            pod = chosen.name,
            node = chosen.node,
            "restarting a pod of the cluster's DNS, which had no network"
        );
        self.restarts.restarted(&dns);
        Ok(())
    }

    /// Writes an Event on a pod if it runs without a network. Returns whether it does.
    async fn report(
        &self,
        unattached: &UnattachedPod,
        nodes: &mut ReadyNodes,
    ) -> Result<bool, kube::Error> {
        let pods = Api::<Pod>::namespaced(self.client.clone(), &unattached.namespace);
        let Some(pod) = pods.get_opt(&unattached.name).await? else {
            return Ok(false);
        };
        if !runs(&pod, Timestamp::now()) || !nodes.is_ready(&unattached.node).await? {
            return Ok(false);
        }
        let (object, note) = (pod.object_ref(&()), note(&pod));
        self.events.warn(&object, "NotAttached", &note).await;
        Ok(true)
    }
}

/// Which nodes are ready, according to their kubelets. The status of pods on other nodes may be
/// outdated.
struct ReadyNodes {
    nodes: Api<Node>,
    known: BTreeMap<String, bool>,
}

impl ReadyNodes {
    fn new(client: &Client) -> ReadyNodes {
        ReadyNodes {
            nodes: Api::all(client.clone()),
            known: BTreeMap::new(),
        }
    }

    async fn is_ready(&mut self, name: &str) -> Result<bool, kube::Error> {
        if let Some(is_ready) = self.known.get(name) {
            return Ok(*is_ready);
        }
        let node = self.nodes.get_opt(name).await?;
        let conditions = node.and_then(|node| node.status?.conditions);
        let mut conditions = conditions.into_iter().flatten();
        let is_ready = conditions.any(|it| it.type_ == "Ready" && it.status == "True");
        self.known.insert(name.to_owned(), is_ready);
        Ok(is_ready)
    }
}

/// Returns the label selector of a Service as text. `None` if it has none, because an empty text
/// would select all pods.
fn selector_of(service: Service) -> Option<String> {
    let labels = service.spec?.selector?.into_iter();
    let terms = Vec::from_iter(labels.map(|(key, value)| format!("{key}={value}")));
    (!terms.is_empty()).then(|| terms.join(","))
}

/// Returns whether a pod has had a sandbox with an address for [`GRACE`]. Its containers may be
/// crashing, because they reach nothing.
fn runs(pod: &Pod, now: Timestamp) -> bool {
    let (Some(spec), Some(status)) = (&pod.spec, &pod.status) else {
        return false;
    };
    let has_ended = matches!(status.phase.as_deref(), Some("Succeeded" | "Failed"));
    let is_on_host = spec.host_network == Some(true);
    let is_deleted = pod.metadata.deletion_timestamp.is_some();
    if has_ended || is_on_host || is_deleted || status.pod_ip.as_deref().is_none_or(str::is_empty) {
        return false;
    }
    // After a reboot the old address stays in the status until the kubelet has made a new sandbox.
    let mut conditions = status.conditions.iter().flatten();
    let sandbox = conditions.find(|condition| condition.type_ == "PodReadyToStartContainers");
    let since = match sandbox {
        Some(sandbox) if sandbox.status != "True" => return false,
        Some(sandbox) => sandbox.last_transition_time.as_ref(),
        None => status.start_time.as_ref(),
    };
    let age = since.map(|since| now.as_second().saturating_sub(since.0.as_second()));
    age.is_some_and(|age| age >= GRACE.as_secs().cast_signed())
}

/// Returns how to restart a pod, and why.
fn note(pod: &Pod) -> String {
    let (namespace, name) = (pod.namespace().unwrap_or_default(), pod.name_any());
    let remedy = if pod.annotations().contains_key(MIRROR) {
        "move its manifest out of the kubelet's folder and back".to_owned()
    } else if is_replaced(pod) {
        format!("run kubectl delete pod -n {namespace} {name}")
    } else {
        "delete and create it".to_owned()
    };
    // The remedy first, because a long note is cut.
    format!(
        "to give this pod a network, {remedy}; it started before weft was installed, or with another network"
    )
}

/// Returns whether a controller, such as a ReplicaSet, replaces the pod after its deletion.
fn is_replaced(pod: &Pod) -> bool {
    let mut owners = pod.owner_references().iter();
    owners.any(|owner| owner.controller == Some(true) && owner.kind != "Node")
}

/// A pod of the cluster's DNS.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DnsPod {
    name: String,
    uid: String,
    node: String,
    state: DnsState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DnsState {
    /// It runs without a network, and would be replaced after an eviction.
    Stranded,
    /// It runs, and its port has an interface.
    Attached,
    /// It is starting or ending, or not known for long enough.
    Other,
}

impl DnsPod {
    fn of(pod: &Pod, unattached: &[UnattachedPod], now: Timestamp) -> DnsPod {
        let (namespace, name) = (pod.namespace().unwrap_or_default(), pod.name_any());
        let mut unattached = unattached.iter();
        let port = unattached.find(|it| it.namespace == namespace && it.name == name);
        let state = match port {
            _ if !runs(pod, now) => DnsState::Other,
            None => DnsState::Attached,
            Some(port) if port.is_lasting && is_replaced(pod) => DnsState::Stranded,
            Some(_) => DnsState::Other,
        };
        let node = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
        DnsPod {
            name,
            uid: pod.uid().unwrap_or_default(),
            node: node.unwrap_or_default(),
            state,
        }
    }
}

/// Decides which DNS pod to restart.
#[derive(Debug, Default)]
struct DnsRestarts {
    /// UIDs of the pods at the last restart. Empty once a newer pod is attached.
    before: BTreeSet<String>,
}

impl DnsRestarts {
    /// Returns the pod to restart now, if any.
    fn choose<'a>(&mut self, pods: &'a [DnsPod]) -> Option<&'a DnsPod> {
        let mut attached = pods.iter().filter(|pod| pod.state == DnsState::Attached);
        if attached.any(|pod| !self.before.contains(&pod.uid)) {
            self.before.clear();
        }
        let mut stranded = pods.iter().filter(|pod| pod.state == DnsState::Stranded);
        stranded.next().filter(|_| self.before.is_empty())
    }

    /// Notes that one of these pods was restarted.
    fn restarted(&mut self, pods: &[DnsPod]) {
        self.before = pods.iter().map(|pod| pod.uid.clone()).collect();
    }
}

/// Time for which a port must have had no interface before its pod counts as stranded. It exceeds
/// the time that a pod needs to start on a busy node.
pub const GRACE: Duration = Duration::from_secs(180);
/// Annotation of a static pod, which a kubelet reads from a file.
const MIRROR: &str = "kubernetes.io/config.mirror";
/// Maximum number of pods that one call looks at. The installation of weft on a cluster with
/// another network can leave thousands without one.
const AT_A_TIME: usize = 10;
/// Pause before another look at a pod that does not run.
const LOOK_PERIOD: Duration = Duration::from_secs(300);
/// Pause before another Event on a pod. The API server deletes Events after an hour.
const REPORT_PERIOD: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests;
