//! Node setup: runs a Job on each node when it joins or boots, when its certificate is due for
//! renewal, and when weft or its configuration changes.
//!
//! ```text
//!  change of Nodes, CronJob, ConfigMap or a Job's result, or hourly ─▶ plan (pure) ─▶ create and delete Jobs
//!  node booted, Job succeeded ───────────────────────────────────────▶ boots (pure) ─▶ Node condition NetworkUnavailable
//!  Job takes too long, or the API server refuses it ─────────────────▶ Event on the Node
//! ```
//!
//! Jobs are made from the suspended CronJob `weft-setup`, as `kubectl create job --from` does. Each
//! gets the name of its node, and the cluster's settings in the environment variables that the
//! CronJob lists.
//!
//! The Job also records the setup: its name contains a hash of everything that the setup depends
//! on. A node needs no new setup while a Job with the current hash exists. To set a node up again,
//! delete its Job.
//!
//! After a change that affects all nodes, they are set up in turn (see `plan`). A change of the CAs
//! ends afterwards (see `authorities`).
//!
//! Every replica watches, and only the leader writes. So a new leader continues at once, without a
//! list.

mod admission;
mod authorities;
mod boots;
pub(crate) mod condition;
mod late;
mod migration;
mod plan;
mod taint;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use ipnet::IpNet;
use k8s_openapi::api::batch::v1::{CronJob, Job, JobTemplateSpec};
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, Client, ResourceExt as _};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use weft_schema::internal::migration::Stage;
use weft_schema::internal::settings::SetupNeeds;
use weft_stream::internal::LastingProblems;

use self::authorities::Reports;
use self::boots::Boots;
use self::late::WatchedJobs;
use self::plan::{Missing, SetupJob, SetupNode, Step, Target, plan};
use crate::configuration::{self, Configuration};
use crate::events::{warn_of_retry, warn_of_watch};
use crate::lease::while_leading;
use crate::signing::{Addresses, answer_requests};
use crate::trust::Trust;

/// Sets nodes up and signs their certificates.
///
/// Returns when cancelled, or when a change of the CAs is complete. This replica must then restart
/// with the new CAs.
pub async fn run_setup(
    client: Client,
    namespace: String,
    trust: &Trust,
    configuration: Configuration,
    cancel: CancellationToken,
) {
    let replica = SetupReplica {
        leads: watch::channel(true).1,
        api_servers: configuration.api_server.iter().cloned().collect(),
        migrate_from: Vec::new(),
        external: watch::channel(Some(SetupNeeds::default())).1,
        is_encrypted: false,
        is_policy_only: false,
    };
    run_setup_in(replica, client, namespace, trust, configuration, cancel).await;
}

/// The replica that node setup is a part of.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct SetupReplica<Needs = Vec<IpNet>> {
    /// True while this replica may write.
    pub leads: watch::Receiver<bool>,
    /// URLs at which this replica looks for the API server. The Jobs get them too.
    pub api_servers: Vec<String>,
    /// Networks of the pods of another pod network that weft replaces; empty without a migration.
    pub migrate_from: Vec<IpNet>,
    /// The [`SetupNeeds`] of the objects that northd has accepted, or only their networks.
    /// `None` until northd has read these objects. No Job is created before.
    pub external: watch::Receiver<Option<Needs>>,
    /// True if tunnels are encrypted, so that certificates need the addresses of their nodes.
    pub is_encrypted: bool,
    /// True if another pod network decides whether the network of a node is available.
    pub is_policy_only: bool,
}

/// Like [`run_setup`], in a replica that may not lead all the time.
#[doc(hidden)]
pub async fn run_setup_in(
    replica: SetupReplica<impl Clone + Into<SetupNeeds>>,
    client: Client,
    namespace: String,
    trust: &Trust,
    configuration: Configuration,
    cancel: CancellationToken,
) {
    let leads = replica.leads;
    let check_admission = async {
        let mut leads = leads.clone();
        while leads.wait_for(|leads| *leads).await.is_ok() {
            let watch = Box::pin(admission::watch(client.clone(), &namespace));
            while_leading(&leads, watch).await;
        }
    };
    let addresses = replica.is_encrypted.then(|| watch::Sender::new(None));
    let known = addresses.as_ref().map(watch::Sender::subscribe);
    let setup = Setup {
        addresses,
        api_servers: replica.api_servers,
        migrate_from: replica.migrate_from,
        is_policy_only: replica.is_policy_only,
        external: replica.external,
        jobs: Api::namespaced(client.clone(), &namespace),
        templates: Api::namespaced(client.clone(), &namespace),
        config_maps: Api::namespaced(client.clone(), &namespace),
        trust,
        configuration,
        namespace: &namespace,
        template_problem: LastingProblems::of(format_args!("CronJob {TEMPLATE}")),
    };
    // On the heap: these futures are large, and unoptimised callers copy them on their stack.
    tokio::select! {
        () = cancel.cancelled() => {}
        () = Box::pin(setup.run(client.clone(), leads.clone())) => {}
        () = Box::pin(answer_requests(client.clone(), &namespace, trust, leads.clone(), known)) => {}
        () = check_admission => {}
    }
}

struct Setup<'a, Needs> {
    /// Tells the signer the addresses of the nodes. `None` without encryption.
    addresses: Option<watch::Sender<Addresses>>,
    /// [`SetupReplica::api_servers`].
    api_servers: Vec<String>,
    /// [`SetupReplica::migrate_from`].
    migrate_from: Vec<IpNet>,
    /// [`SetupReplica::is_policy_only`].
    is_policy_only: bool,
    /// [`SetupReplica::external`].
    external: watch::Receiver<Option<Needs>>,
    jobs: Api<Job>,
    templates: Api<CronJob>,
    config_maps: Api<core::ConfigMap>,
    trust: &'a Trust,
    configuration: Configuration,
    namespace: &'a str,
    template_problem: LastingProblems,
}

impl<Needs: Clone + Into<SetupNeeds>> Setup<'_, Needs> {
    /// Watches the objects that setups depend on. After each relevant change, the leader writes the
    /// nodes' conditions, and creates and deletes Jobs. Returns when a change of the CAs has ended.
    async fn run(self, client: Client, mut leads: watch::Receiver<bool>) {
        let all = watcher::Config::default;
        let api_nodes = Api::<core::Node>::all(client.clone());
        // northd leaves Windows nodes out, and reports them.
        let linux = all().labels(weft_schema::internal::node::LINUX_SELECTOR);
        let nodes = watcher(api_nodes.clone(), linux).default_backoff();
        let only = all().fields(&format!("metadata.name={TEMPLATE}"));
        let templates = watcher(self.templates.clone(), only).default_backoff();
        let jobs = watcher(self.jobs.clone(), all().labels(NODE)).default_backoff();
        let (mut nodes, mut templates) = (nodes.boxed(), templates.boxed());
        let mut jobs = jobs.boxed();
        let only = all().fields(&format!("metadata.name={}", configuration::NAME));
        let settings = watcher(self.config_maps.clone(), only).default_backoff();
        let mut settings = settings.boxed();
        let mut known = KnownNodes {
            is_migrating: !self.migrate_from.is_empty(),
            ..KnownNodes::default()
        };
        let mut watched = WatchedJobs::default();
        let mut reports = Reports::default();
        let mut boots = Boots::default();
        let mut external = self.external.clone();
        let mut settle_at = tokio::time::Instant::now();
        loop {
            let report_at = watched.next_report().filter(|_| *leads.borrow());
            tokio::select! {
                Ok(()) = leads.changed() => {}
                Ok(()) = external.changed() => {}
                event = nodes.try_next() => match event {
                    Ok(Some(event)) => match known.observe(event) {
                        true => self.publish_addresses(&known),
                        false => continue,
                    },
                    Ok(None) => continue,
                    Err(error) => {
                        warn_of_watch("Nodes", &error);
                        continue;
                    }
                },
                event = templates.try_next() => match event {
                    Ok(Some(watcher::Event::Apply(_) | watcher::Event::Delete(_) | watcher::Event::InitDone)) => {}
                    Ok(_) => continue,
                    Err(error) => {
                        warn_of_watch(format_args!("CronJob {TEMPLATE}"), &error);
                        continue;
                    }
                },
                // `Settings` watches the same object, and reports errors.
                event = settings.try_next() => match event {
                    Ok(Some(watcher::Event::Apply(_) | watcher::Event::InitDone)) => {}
                    _ => continue,
                },
                event = jobs.try_next() => match event {
                    // A new list begins, which contains all existing Jobs.
                    Ok(Some(watcher::Event::Init)) => {
                        watched = WatchedJobs::default();
                        continue;
                    }
                    // Users delete a Job to set its node up again.
                    Ok(Some(watcher::Event::Delete(job))) => {
                        watched.forget(&job);
                        settle_at = settle_at.min(late::after(JOBS_PERIOD));
                        continue;
                    }
                    // A Job may have been deleted while the watch was interrupted.
                    Ok(Some(watcher::Event::InitDone)) => watched.is_complete = true,
                    Ok(Some(watcher::Event::Apply(job) | watcher::Event::InitApply(job))) => {
                        // Other nodes may wait for this one.
                        if watched.observe(&job, now()) {
                            settle_at = settle_at.min(late::after(JOBS_PERIOD));
                        }
                        continue;
                    }
                    Ok(_) => continue,
                    Err(error) => {
                        warn_of_watch("Jobs", &error);
                        continue;
                    }
                },
                () = tokio::time::sleep_until(report_at.unwrap_or(settle_at)), if report_at.is_some() => {
                    while_leading(&leads, watched.report(&client, self.namespace)).await;
                    continue;
                }
                () = tokio::time::sleep_until(settle_at) => {}
            }
            if !known.is_complete || !watched.is_complete || external.borrow().is_none() {
                settle_at = late::after(CHECK_PERIOD);
                continue;
            }
            let due = match self.is_policy_only {
                true => Vec::new(),
                false => boots.due(&known.nodes, &watched.all()),
            };
            let write = async {
                // First, because the plan deletes the Jobs that show a boot to the next leader.
                let is_recorded = condition::record(&api_nodes, &mut boots, due).await;
                let next = self.settle(&client, &known.nodes, &mut watched, &mut reports);
                next.await.map(|next| match next {
                    Next::Wait(_) if !is_recorded => Next::Continue,
                    next => next,
                })
            };
            let wait = match while_leading(&leads, write).await {
                None => CHECK_PERIOD,
                Some(Ok(Next::Wait(period))) => period,
                Some(Ok(Next::Continue)) => RETRY_PERIOD,
                Some(Ok(Next::Restart)) => {
                    return info!(
                        "the old CAs are no longer trusted; this replica restarts with the new ones"
                    );
                }
                Some(Err(error)) => {
                    warn_of_retry("continue node setup", &error);
                    RETRY_PERIOD
                }
            };
            settle_at = late::after(wait);
        }
    }

    fn publish_addresses(&self, known: &KnownNodes) {
        if let Some(sender) = self.addresses.as_ref().filter(|_| known.is_complete) {
            let nodes = known.nodes.values();
            let all = nodes.map(|node| (node.name.clone(), node.addresses.clone()));
            sender.send_replace(Some(all.collect()));
        }
    }

    /// Creates and deletes Jobs as planned. If no step can be taken, ends a change of the CAs as
    /// soon as possible.
    async fn settle(
        &self,
        client: &Client,
        nodes: &BTreeMap<String, SetupNode>,
        watched: &mut WatchedJobs,
        reports: &mut Reports,
    ) -> Result<Next, kube::Error> {
        let Some(template) = self.templates.get_opt(TEMPLATE).await? else {
            let message = "is missing, so no node can be set up; apply weft's manifests again";
            warn!("CronJob {TEMPLATE} {message}");
            self.template_problem.set([message]);
            if !self.trust.is_changing() {
                return Ok(Next::Wait(CHECK_PERIOD));
            }
            let missing = nodes.keys().map(|node| (&**node, Missing::Begun));
            return self
                .end_change(client, &missing.collect(), reports, now())
                .await;
        };
        self.template_problem.clear();
        let template = template.spec.map(|spec| spec.job_template);
        let template = template.unwrap_or_default();
        let (trusted, signer) = (self.trust.trusted_by_nodes(), self.trust.nodes_ca());
        let mut variables = self.configuration.variables().to_vec();
        let map = self.config_maps.get_opt(configuration::NAME).await?;
        variables.extend(map.iter().flat_map(configuration::node::variables));
        let old = configuration::text(&self.migrate_from);
        variables.extend((!old.is_empty()).then_some(("MIGRATE_FROM", old)));
        // A change of this variable also makes all nodes request certificates with their addresses.
        variables.extend(
            self.addresses
                .is_some()
                .then(|| ("ENCRYPTION", "ipsec".to_owned())),
        );
        // A change of `settings` sets all nodes up at once. Any other change of `version`, below,
        // sets them up in turn.
        let settings = variables
            .iter()
            .map(|(name, value)| format!("{name}={value}\n"));
        let mut settings: String = settings.collect();
        let of_objects = self
            .external
            .borrow()
            .clone()
            .map_or_else(SetupNeeds::default, Into::into);
        let external = self.configuration.external_networks(&of_objects.networks);
        variables.extend(of_objects.has_bfd.then(|| ("BFD", "true".to_owned())));
        // A new pool has to reach all nodes at once. Without one, `settings` stays as earlier
        // versions compute it, so that an upgrade goes in turns.
        if external != self.configuration.external_networks(&[]) {
            settings.push_str(&external);
        }
        variables.extend((!external.is_empty()).then_some(("EXTERNAL_CIDRS", external)));
        let version = serde_json::to_string(&(&template, trusted, signer, &variables));
        let target = Target {
            version: &version.unwrap_or_default(),
            authorities: trusted,
            replaces_authorities: self.trust.is_changing(),
            settings: &settings,
            refused: &watched.refused.clone(),
        };
        let (mut jobs, now) = (watched.all(), now());
        // The watch may not have reported the last steps yet, so a list confirms any further ones.
        if self.trust.is_changing() || !plan(nodes, &target, &jobs, now).steps.is_empty() {
            // Only the metadata, because a cluster may have thousands of Jobs.
            let ours = ListParams::default().labels(NODE);
            let listed = self.jobs.list_metadata(&ours).await?;
            let listed = listed.iter().map(|job| SetupJob::of(&job.metadata));
            jobs = listed.map(|job| watched.with_outcome(job)).collect();
        }
        let mut plan = plan(nodes, &target, &jobs, now);
        watched.set_waiting(&plan);
        migration::record(&Api::all(client.clone()), nodes.values(), &plan).await?;
        let steps = std::mem::take(&mut plan.steps);
        let count = steps.len();
        if count > 0 {
            self.publish(trusted).await?;
            // Added after `version` was computed: another API server is no reason to set all nodes
            // up again.
            variables.push(("API_SERVERS", api_servers(client, &self.api_servers).await?));
        }
        let job_for = |node, name| job_for(node, name, &target, &template, &variables);
        let refused = take_steps(&self.jobs, steps, job_for).await?;
        watched.report_refusals(client, &refused).await;
        if refused.len() < count {
            return Ok(Next::Continue);
        }
        if self.is_policy_only {
            taint::remove(&Api::all(client.clone()), nodes.values(), &plan).await?;
        }
        match (self.trust.is_changing(), plan.waiting(), refused.len()) {
            (true, ..) => self.end_change(client, &plan.missing, reports, now).await,
            (false, 0, 0) => Ok(Next::Wait(CHECK_PERIOD)),
            (false, ..) => Ok(Next::Wait(TURN_PERIOD)),
        }
    }

    /// Publishes the CA certificates for the nodes, in a ConfigMap. Only strongSwan reads those of
    /// the nodes' CA.
    async fn publish(&self, controllers: &str) -> Result<(), kube::Error> {
        let nodes = self.trust.trusted_by_controllers();
        let files = [("controllers-ca.pem", controllers), ("nodes-ca.pem", nodes)];
        let map = core::ConfigMap {
            metadata: ObjectMeta {
                name: Some(CONTROLLERS.to_owned()),
                ..ObjectMeta::default()
            },
            data: Some(
                files
                    .map(|(name, text)| (name.to_owned(), text.to_owned()))
                    .into(),
            ),
            ..core::ConfigMap::default()
        };
        let params = PatchParams::apply(MANAGER).force();
        let map = Patch::Apply(map);
        self.config_maps.patch(CONTROLLERS, &params, &map).await?;
        Ok(())
    }
}

/// Creates and deletes Jobs. Returns the nodes with a Job that the API server refuses, each with
/// the reason.
async fn take_steps<'a>(
    jobs: &Api<Job>,
    steps: Vec<Step<'a>>,
    job_for: impl Fn(&'a SetupNode, String) -> Job,
) -> Result<BTreeMap<&'a str, String>, kube::Error> {
    let mut refused = BTreeMap::new();
    for step in steps {
        match step {
            Step::Create { node, job } => {
                let job = job_for(node, job);
                match jobs.create(&PostParams::default(), &job).await {
                    Ok(_) => info!(node = node.name, "node setup started"),
                    Err(kube::Error::Api(status)) if status.code == 409 => {}
                    // A policy, a quota or a webhook. 429 is an API server under load.
                    Err(kube::Error::Api(status)) if status.code != 429 => {
                        refused.insert(&*node.name, status.message);
                    }
                    Err(error) => return Err(error),
                }
            }
            Step::Delete(name) => {
                // Foreground deletion keeps the Job until its pod is gone. So the next Job cannot
                // run at the same time as that pod.
                jobs.delete_opt(&name, &DeleteParams::foreground()).await?;
            }
        }
    }
    Ok(refused)
}

/// Returns the time in seconds since 1970.
fn now() -> i64 {
    k8s_openapi::jiff::Timestamp::now().as_second()
}

/// Returns the URLs of all API servers, separated by commas. Node setup uses them because the
/// `kubernetes` Service does not work on a node before its setup.
///
/// `others` follow the endpoints of that Service, which a hosted control plane may lack or nodes
/// may not reach.
async fn api_servers(client: &Client, others: &[String]) -> Result<String, kube::Error> {
    let slices = Api::<EndpointSlice>::namespaced(client.clone(), "default");
    let of_service = ListParams::default().labels("kubernetes.io/service-name=kubernetes");
    let mut urls = Vec::new();
    for slice in slices.list(&of_service).await? {
        let ports = slice.ports.unwrap_or_default();
        let Some(port) = ports.iter().find_map(|port| port.port) else {
            continue;
        };
        let addresses = slice.endpoints.into_iter().flat_map(|it| it.addresses);
        urls.extend(addresses.map(|address| match address.contains(':') {
            true => format!("https://[{address}]:{port}"),
            false => format!("https://{address}:{port}"),
        }));
    }
    // The admission policy refuses a Job with any other character.
    let is_admitted = |it: char| it.is_ascii_alphanumeric() || ".:/_[]-".contains(it);
    for other in others {
        if other.chars().all(is_admitted) && !urls.contains(other) {
            urls.push(other.clone());
        }
    }
    Ok(urls.join(","))
}

/// Builds the Job for a node. Environment variables that the template lists get the values in
/// `variables`.
fn job_for(
    node: &SetupNode,
    name: String,
    target: &Target<'_>,
    template: &JobTemplateSpec,
    variables: &[(&str, String)],
) -> Job {
    let mut spec = template.spec.clone().unwrap_or_default();
    let pod = spec.template.spec.get_or_insert_default();
    pod.node_name = Some(node.name.clone());
    let own = [("KEEP_OLD_NETWORK", "true".to_owned())];
    let own = own.iter().filter(|_| node.keeps_old_network());
    let variables = variables.iter().chain(own);
    let containers = pod.init_containers.iter_mut().flatten();
    for container in containers.chain(&mut pod.containers) {
        for variable in container.env.iter_mut().flatten() {
            let known = variables.clone().find(|(name, _)| *name == variable.name);
            if let Some((_, value)) = known {
                variable.value = Some(value.clone());
            }
        }
    }
    let labels = [
        (NODE, node.label()),
        (STATE, node.state(target)),
        (BOOT, node.boot_label()),
        (AUTHORITIES, target.authorities_label()),
    ];
    Job {
        metadata: ObjectMeta {
            name: Some(name),
            labels: Some(labels.map(|(key, value)| (key.to_owned(), value)).into()),
            ..ObjectMeta::default()
        },
        spec: Some(spec),
        status: None,
    }
}

/// The next action after [`Setup::settle`].
enum Next {
    /// Nothing, until something changes or this time has passed.
    Wait(Duration),
    /// Plan again soon: more steps follow.
    Continue,
    /// Restart this replica, because the CAs have changed.
    Restart,
}

/// The cluster's nodes, as the watch reports them.
#[derive(Default)]
struct KnownNodes {
    /// Nodes by name.
    nodes: BTreeMap<String, SetupNode>,
    /// Nodes of a list that is still being received. When the list is complete, it replaces
    /// `nodes`.
    listed: Option<BTreeMap<String, SetupNode>>,
    /// True once the first list is complete.
    is_complete: bool,
    /// True during a migration from another network. Otherwise the labels of nodes have no effect.
    is_migrating: bool,
}

impl KnownNodes {
    /// Records an event. Returns whether anything has changed that a setup depends on.
    fn observe(&mut self, event: watcher::Event<core::Node>) -> bool {
        let read = |node: &core::Node| SetupNode {
            wanted: (self.is_migrating).then(|| Stage::wanted(node.metadata.labels.as_ref())),
            ..SetupNode::of(node)
        };
        match event {
            watcher::Event::Init => {
                self.listed = Some(BTreeMap::new());
                false
            }
            watcher::Event::InitApply(node) => {
                if let Some(listed) = &mut self.listed {
                    listed.insert(node.name_any(), read(&node));
                }
                false
            }
            watcher::Event::InitDone => {
                self.nodes = self.listed.take().unwrap_or_default();
                self.is_complete = true;
                true
            }
            // Whether the node is ready changes often, and matters only while nodes are set up in
            // turn.
            watcher::Event::Apply(node) => {
                let node = read(&node);
                let before = self.nodes.insert(node.name.clone(), node.clone());
                before.is_none_or(|it| !it.has_setup_of(&node) || node.is_tainted && !it.is_tainted)
            }
            watcher::Event::Delete(node) => self.nodes.remove(&node.name_any()).is_some(),
        }
    }
}

/// The suspended CronJob that setup Jobs are made from.
const TEMPLATE: &str = "weft-setup";
/// The ConfigMap with the controllers' CA certificates, which nodes trust.
const CONTROLLERS: &str = "weft-controllers";
/// Label of a setup Job: [`SetupNode::label`] of its node.
const NODE: &str = "weft.dev/node";
/// Label of a setup Job: [`SetupNode::state`] of its node when the Job was created.
const STATE: &str = "weft.dev/node-state";
/// Label of a setup Job: [`SetupNode::boot_label`] of its node when the Job was created.
const BOOT: &str = "weft.dev/boot";
/// Label of a setup Job: [`Target::authorities_label`] when the Job was created.
const AUTHORITIES: &str = "weft.dev/authorities";
const MANAGER: &str = "weft";
/// Pause between two checks without an event. Certificates become due for renewal without one.
const CHECK_PERIOD: Duration = Duration::from_secs(3600);
/// The same while nodes wait for others, or CAs are being replaced. Nodes may have become ready,
/// and a deadline may have passed.
const TURN_PERIOD: Duration = Duration::from_secs(30);
/// Time from an event of a Job to the next check. Many Jobs may have one at the same time, and one
/// check is enough.
const JOBS_PERIOD: Duration = Duration::from_secs(1);
const RETRY_PERIOD: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_refused_job_is_returned_with_its_node_and_stops_no_other_step() {
        let nodes = ["n1", "n2", "n3"].map(|name| SetupNode {
            name: name.to_owned(),
            ..SetupNode::of(&core::Node::default())
        });
        let steps = nodes.iter().map(|node| Step::Create {
            node,
            job: node.name.clone(),
        });
        let job_for = |_, name| Job {
            metadata: ObjectMeta {
                name: Some(name),
                ..ObjectMeta::default()
            },
            ..Job::default()
        };
        let client = admitting(|_, job| job["metadata"]["name"] == "n2");
        let jobs = Api::default_namespaced(client);
        let refused = take_steps(&jobs, steps.collect(), job_for).await.unwrap();
        let denied = |node| (node, "denied".to_owned());
        assert_eq!(refused, ["n1", "n3"].map(denied).into());
    }

    /// Returns a client of an API server that creates only some objects. `is_admitted` gets the
    /// query and the object.
    pub(super) fn admitting(is_admitted: fn(&str, &serde_json::Value) -> bool) -> Client {
        let answer = move |request: http::Request<kube::client::Body>| async move {
            let (head, body) = request.into_parts();
            let object = serde_json::from_slice(&body.collect_bytes().await?).unwrap();
            let denied = serde_json::json!({"kind": "Status", "status": "Failure", "code": 403, "reason": "Forbidden", "message": "denied"});
            let (code, answer) = match is_admitted(head.uri.query().unwrap_or_default(), &object) {
                true => (201, object),
                false => (403, denied),
            };
            let body = kube::client::Body::from(answer.to_string().into_bytes());
            Ok::<_, kube::Error>(http::Response::builder().status(code).body(body).unwrap())
        };
        Client::new(tower::service_fn(answer), "weft-system")
    }

    #[test]
    fn another_boot_or_another_node_of_the_same_name_is_a_change() {
        let node = |uid: &str, boot: &str| {
            let node = serde_json::json!({
                "metadata": {"name": "n1", "uid": uid},
                "status": {"nodeInfo": {
                    "bootID": boot, "architecture": "", "containerRuntimeVersion": "", "kernelVersion": "", "kubeProxyVersion": "",
                    "kubeletVersion": "", "machineID": "", "operatingSystem": "", "osImage": "", "systemUUID": "",
                }},
            });
            watcher::Event::Apply(serde_json::from_value(node).expect("a node"))
        };
        let mut known = KnownNodes::default();
        for (uid, boot, expected) in [
            ("one", "", true),
            ("one", "boot-1", true),
            ("one", "boot-1", false),
            ("one", "boot-2", true),
            ("another", "boot-3", true),
        ] {
            assert_eq!(known.observe(node(uid, boot)), expected, "{uid} {boot}");
        }
    }
}
