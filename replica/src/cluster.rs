//! A replica in the Kubernetes cluster that it serves: configuration and certificates come from the
//! cluster, and replicas share the nodes.
//!
//! ```text
//!  ConfigMap weft ─▶ configuration ─┬▶ parts run ─▶ configuration or CAs changed ─▶ parts stop ─▶ read again
//!  Secret, Leases ──────────────────┘
//! ```
//!
//! A change of configuration or CAs is never applied to running parts: all of them stop, and start
//! with the new values. A lost Lease stops no part, only its writes (`membership`). The process
//! continues, because Kubernetes delays the restart of containers that end often: five minutes in
//! the end, in which no new pod gets a network. It ends only if `apiServer` changed, which the
//! container's environment contains.

use std::collections::BTreeSet;
use std::{path::PathBuf, sync::Arc, time::Duration};

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use weft_compiler::NodeName;
use weft_controller::internal::Southbound;
use weft_controller::{Others, nodes::Nodes};
use weft_northd::internal::{Replica, Reports, connect_with_limits};
use weft_northd::kubernetes;
use weft_operator::internal::{InForce, ProxyObjects, SetupReplica, run_setup_in};
use weft_operator::{Acknowledged, Candidate, Configuration, Settings, Trust};
use weft_ovsdb::{Access, Passive};
use weft_schema::host_ports;
use weft_schema::internal::settings::{Features, ProxyNeeds, SetupNeeds};
use weft_stream::Tls;

use crate::{
    Error, Northbound, NorthboundConfig, Sessions,
    assignment::NodeAssignment,
    bgp::Bgp,
    history::{History, store::Store},
    hosts,
    inspection::{Inspection, Parts},
    membership::Membership,
    networks,
    parts::{self, Northd},
    proxy,
    southbound::SouthboundConfig,
    tasks::{Tasks, publish},
    unattached, unreachable,
};

/// Configuration of [`run_in_cluster`].
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// URL of the API server, or several separated by commas. `None`: the one that KUBECONFIG
    /// names, else that of the pod's environment.
    pub api_server: Option<String>,
    /// `apiServer` of the ConfigMap `weft` when the process started, if it was set.
    pub configured_api_server: Option<String>,
    /// File that records northd's requests to the API server, and the answers. Other requests, such
    /// as those for Leases, are not recorded.
    pub record_api: Option<PathBuf>,
    /// Namespace of weft's ConfigMap, Secrets, Leases and Jobs.
    pub namespace: String,
    /// Name of this replica, which no other replica has.
    pub replica: String,
    /// Folder that the controller's own key and certificate are written to.
    pub certificates: PathBuf,
    /// Addresses of the northbound database. Its clients may only read.
    pub listen: Vec<Passive>,
    /// Sessions with the nodes.
    pub sessions: Sessions,
}

/// Runs a replica until cancelled. Restarts all parts when the configuration or the CAs change.
///
/// Also returns `Ok` when `apiServer` in the ConfigMap changed: only a new process can use the new
/// value.
///
/// # Errors
/// A part cannot start or failed. A new process may succeed.
pub async fn run_in_cluster(config: ClusterConfig, cancel: CancellationToken) -> Result<(), Error> {
    run_replica(config, SouthboundConfig::default(), cancel).await
}

/// Like [`run_in_cluster`], with a southbound view.
///
/// # Errors
/// A part cannot start or failed.
pub async fn run_replica(
    config: ClusterConfig,
    view: SouthboundConfig,
    cancel: CancellationToken,
) -> Result<(), Error> {
    let inspection = Inspection::start(&config.sessions).await?;
    let mut is_first = true;
    loop {
        match run_once(&config, &view, &inspection, is_first, cancel.child_token()).await {
            Ok(Next::Exit) => return Ok(()),
            Ok(Next::Restart) => tracing::info!("restarting"),
            Err(error) if error.is_of_api_server() => {
                tracing::warn!(%error, "restarting");
                tokio::select! {
                    () = cancel.cancelled() => {}
                    () = tokio::time::sleep(RESTART_PAUSE) => {}
                }
            }
            Err(error) => return Err(error),
        }
        if cancel.is_cancelled() {
            return Ok(());
        }
        is_first = false;
    }
}

/// The next action after all parts have stopped.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    /// They start again, in this process.
    Restart,
    /// The process ends.
    Exit,
}

async fn run_once(
    config: &ClusterConfig,
    view: &SouthboundConfig,
    inspection: &Inspection,
    is_first: bool,
    cancel: CancellationToken,
) -> Result<Next, Error> {
    let cluster = Cluster::connect(config).await?;
    let in_force = tokio::select! {
        () = cancel.cancelled() => return Ok(Next::Exit),
        in_force = cluster.read_configuration() => in_force?,
    };
    // Not at the first start: if `--api-server` is set by hand or invalid, it differs in every new
    // process too, and each would end at once.
    if !is_first && needs_new_process(config, &in_force.configuration) {
        return Ok(Next::Exit);
    }
    let listen = NorthboundConfig {
        listen: config.listen.clone(),
        ..NorthboundConfig::default()
    };
    let database = Northbound::start(listen, Access::ReadOnly).await?;
    let outcome = run_parts(&cluster, in_force, &database, view, inspection, cancel).await;
    // Also after an error, because the next start listens on the same addresses.
    database.stop().await;
    outcome.map(|()| Next::Restart)
}

/// Runs the operator, northd and the controller until one of them ends.
async fn run_parts(
    cluster: &Cluster<'_>,
    in_force: InForce,
    database: &Northbound,
    view: &SouthboundConfig,
    inspection: &Inspection,
    cancel: CancellationToken,
) -> Result<(), Error> {
    let config = cluster.config;
    let index = networks::index_config(&in_force.configuration).map_err(Error::Configuration)?;
    let mut tasks = Tasks::new(cancel);
    if let Some(notice) = host_ports::notice(&index.node_ports) {
        let settings = cluster.settings();
        tasks.spawn_background(async move { settings.notify("NodePortsKept", &notice).await });
    }
    // The database starts empty. This replica changes no node before northd has filled it.
    let (synchronized, is_synchronized) = watch::channel(false);
    let (problems, known_problems) = watch::channel(Vec::new());
    // The latest `nb_cfg` that this replica's nodes have acknowledged, and that of the other
    // replicas' nodes. The replicas exchange these numbers through their Leases.
    let (own_sender, own) = watch::channel(0);
    let (theirs_sender, theirs) = watch::channel(0);
    let membership = Membership::start(
        cluster.candidate(),
        is_synchronized.clone(),
        Acknowledged {
            own,
            theirs: theirs_sender,
        },
        tasks.cancel(),
    );
    let leads = membership.leads.clone();
    // northd tells node setup which networks of accepted objects, such as pools, nodes must route.
    let (external, accepted) = watch::channel(None);
    let nodes_tls = cluster
        .start_operator(&mut tasks, in_force.clone(), leads.clone(), accepted)
        .await?;
    let (client, features) = (cluster.client.clone(), in_force.features.clone());
    // A pod of another network needs no restart to have one. `weft status` lists it.
    if !features.is_policy_only {
        tasks.spawn_background(unattached::report(
            client,
            features,
            database.connect(),
            leads.clone(),
        ));
    }
    let bgp = Bgp::start(&mut tasks, &config.replica, Some(cluster.client.clone()));
    if in_force.features.announces() {
        let (client, hops) = (cluster.client.clone(), bgp.next_hops.subscribe());
        tasks.spawn_background(crate::egress::report(client, hops, leads.clone()));
    }
    let mut inspected = Parts {
        bgp: Some(bgp.sessions),
        leads: Some(leads.clone()),
        ..Parts::default()
    };
    inspected.probe(&mut tasks, cluster.client.clone());
    let (pod_reports, reports) = Reports::channel();
    let northd = Northd {
        reports,
        index,
        northbound: database.connect(),
        synchronized: Some(synchronized),
        problems: Some(problems),
        inquiries: inspected.inquiries(),
        routes: bgp.routes,
        proxy: cluster.start_proxy(&mut tasks, &in_force.features, leads.clone()),
    };
    let way = kubernetes::Way {
        api_server: config.api_server.clone(),
        record: config.record_api.clone(),
    };
    let is_unrecorded = in_force.features.records == Some(false);
    let replica = Replica {
        pod: Some((config.namespace.clone(), config.replica.clone())),
        migrate_from: in_force.migrate_from,
        features: in_force.features,
        external: Some(external),
        ..Replica::default()
    };
    let nodes = northd
        .start_from_kubernetes(&mut tasks, &way, replica, leads)
        .await?;
    let (nodes, paused, inheritance) =
        assign_nodes(&mut tasks, nodes, &config.replica, &membership);
    let mut controller = config.sessions.clone().controller(nodes, Some(nodes_tls));
    controller.northbound_ready = Some(is_synchronized);
    controller.pod_reports = Some(pod_reports);
    controller.problems = Some(known_problems);
    controller.next_hops = Some(bgp.next_hops);
    controller.paused = Some(paused);
    controller.inheritance = Some(inheritance);
    let view = SouthboundConfig {
        loopback_port: in_force.southbound_port,
        ..view.clone()
    };
    controller.southbound = view.start(&mut tasks, Southbound::without_progress()).await;
    controller.others = Some(Others {
        own: own_sender,
        theirs,
    });
    let status =
        parts::start_controller(&mut tasks, controller, database.connect(), &mut inspected);
    if let Some(inspector) = inspected.controller.clone() {
        let store = Store::new(cluster.client.clone(), &config.namespace);
        let history = History::new(store, config.replica.clone(), inspector);
        tasks.spawn_background(history.keep(membership.role.clone(), is_unrecorded));
    }
    inspection.attach(inspected);
    let hosts = hosts::watch(&mut tasks, status.clone());
    let (client, namespace) = (cluster.client.clone(), config.namespace.clone());
    tasks.spawn_background(weft_operator::repair_hosts(client, namespace, hosts));
    tasks.spawn_background(unreachable::report(cluster.client.clone(), status));
    let outcome = tasks.join().await;
    // Last: another replica takes over only when this one has stopped working.
    outcome.and(membership.stop().await)
}

/// Returns whether `apiServer` differs from the value that this process started with. The value
/// comes from the container's environment, which only a new container updates.
fn needs_new_process(config: &ClusterConfig, configuration: &Configuration) -> bool {
    configuration.api_server != config.configured_api_server
}

/// The Kubernetes cluster that this replica serves.
struct Cluster<'a> {
    client: kubernetes::Client,
    config: &'a ClusterConfig,
}

impl Cluster<'_> {
    async fn connect(config: &ClusterConfig) -> Result<Cluster<'_>, Error> {
        let way = kubernetes::Way {
            api_server: config.api_server.clone(),
            record: None,
        };
        let client = kubernetes::connect(&way).await?;
        Ok(Cluster { client, config })
    }

    /// Returns a future that creates this replica's candidate for the leader election, with a
    /// client, and so connections, of its own.
    fn candidate(&self) -> impl Future<Output = Result<Candidate, Error>> + Send + use<> {
        let config = self.config.clone();
        async move {
            let way = kubernetes::Way {
                api_server: config.api_server,
                record: None,
            };
            let client = connect_with_limits(&way, &LEASE_LIMITS).await?;
            Ok(Candidate::new(&client, &config.namespace, config.replica))
        }
    }

    fn settings(&self) -> Settings {
        Settings::new(&self.client, &self.config.namespace, networks::check)
    }

    /// Waits for a valid configuration: without a limit, or for [`API_SERVER_TIMEOUT`] if the
    /// ConfigMap named the API server.
    async fn read_configuration(&self) -> Result<InForce, Error> {
        let settings = self.settings();
        let configuration = settings.read_all();
        if self.config.configured_api_server.is_none() {
            return Ok(configuration.await);
        }
        // If this API server does not answer, the ConfigMap may name another one by now. Only a new
        // process connects to that one.
        let configuration = tokio::time::timeout(API_SERVER_TIMEOUT, configuration).await;
        configuration.map_err(|_| Error::NoConfiguration(API_SERVER_TIMEOUT))
    }

    /// Starts the tasks that configure the HTTP proxy and report its problems. Returns the sender
    /// of their input.
    fn start_proxy(
        &self,
        tasks: &mut Tasks,
        features: &Features,
        leads: watch::Receiver<bool>,
    ) -> watch::Sender<Option<ProxyNeeds>> {
        let (sender, needs) = watch::channel(None);
        let (client, namespace) = (self.client.clone(), &self.config.namespace);
        let objects = ProxyObjects::new(client, namespace, features.keeps_proxy);
        tasks.spawn_background(objects.keep(needs.clone(), leads));
        tasks.spawn_background(proxy::report(needs));
        sender
    }

    /// Writes the controller's certificate, and returns it for sessions with nodes.
    ///
    /// Starts tasks that end when the configuration or the CAs change, which stops all parts so
    /// that they restart. One sets nodes up while this replica leads, with the `external` networks
    /// that northd has accepted.
    async fn start_operator(
        &self,
        tasks: &mut Tasks,
        in_force: InForce,
        leads: watch::Receiver<bool>,
        external: watch::Receiver<Option<SetupNeeds>>,
    ) -> Result<Tls, Error> {
        let ClusterConfig {
            namespace,
            certificates,
            ..
        } = self.config;
        let configuration = in_force.configuration.clone();
        let trust = Trust::open(&self.client, namespace, &configuration.authorities).await?;
        let tls = Tls::load(trust.write_controller(certificates)?).map_err(Error::Certificates)?;
        let trust = Arc::new(trust);
        {
            let (settings, trust, folder) =
                (self.settings(), Arc::clone(&trust), certificates.clone());
            let (in_force, leads) = (in_force.clone(), leads.clone());
            let cancel = tasks.cancel();
            tasks.spawn(async move {
                tokio::select! {
                    () = cancel.cancelled() => {}
                    () = settings.watch_until(|all| *all != in_force, &leads) => {}
                    () = trust.keep(&folder) => {}
                }
                Ok(())
            });
        }
        let (client, namespace) = (self.client.clone(), namespace.clone());
        let (may_write, cancel) = (watch::Sender::new(false), tasks.cancel());
        let urls = self.config.api_server.iter().flat_map(|it| it.split(','));
        let replica = SetupReplica {
            leads: may_write.subscribe(),
            api_servers: urls.map(str::to_owned).collect(),
            migrate_from: in_force.migrate_from,
            external,
            is_encrypted: in_force.features.ipsec == Some(true),
            is_policy_only: in_force.features.is_policy_only,
        };
        tasks.spawn(async move {
            tokio::select! {
                biased;
                () = lead_with(&trust, leads, may_write) => {}
                () = run_setup_in(replica, client, namespace, &trust, configuration, cancel) => {}
            }
            Ok(())
        });
        Ok(tls)
    }
}

/// Passes on that this replica leads, each time after it has checked that it has the current CAs.
///
/// The previous leader may have changed them just before it ended. Then this function returns, and
/// all parts restart with the new CAs.
async fn lead_with(
    trust: &Trust,
    mut leads: watch::Receiver<bool>,
    may_write: watch::Sender<bool>,
) {
    loop {
        let is_leader = *leads.borrow_and_update();
        publish(&may_write, false);
        let confirm = async {
            if is_leader && !trust.is_current().await {
                return;
            }
            publish(&may_write, is_leader);
            std::future::pending().await
        };
        tokio::select! {
            biased;
            Ok(()) = leads.changed() => {}
            () = confirm => return,
        }
    }
}

/// Publishes the nodes, each marked with this replica's part in it, whenever the nodes or the
/// replicas change. The second receiver has true while the controller must not change them. The
/// third has the nodes that it may soon take over.
fn assign_nodes(
    tasks: &mut Tasks,
    mut nodes: watch::Receiver<Nodes>,
    replica: &str,
    membership: &Membership,
) -> (
    watch::Receiver<Nodes>,
    watch::Receiver<bool>,
    watch::Receiver<BTreeSet<NodeName>>,
) {
    let mut assignment = NodeAssignment::new(replica.to_owned());
    let mut role = membership.role.clone();
    let (sender, receiver) = watch::channel(Nodes::new());
    let (pause, paused) = watch::channel(false);
    let (prepare, inheritance) = watch::channel(BTreeSet::new());
    let cancel = tasks.cancel();
    tasks.spawn(async move {
        loop {
            let current = role.borrow_and_update().clone();
            let assigned = assignment.assign(&current.standing, nodes.borrow_and_update().clone());
            let next = assignment.inheritance(&current.standing, &current.overdue, &assigned);
            // In this order, so that the controller resumes with the nodes of the new term (the
            // number of the current list of replicas).
            publish(&sender, assigned);
            publish(&pause, current.is_paused);
            publish(&prepare, next);
            tokio::select! {
                () = cancel.cancelled() => return Ok(()),
                changed = nodes.changed() => if changed.is_err() { return Ok(()) },
                changed = role.changed() => if changed.is_err() { return Ok(()) },
            }
        }
    });
    (receiver, paused, inheritance)
}

/// Time limit of a request for a Lease: half of the time for a renewal, so that another follows.
const LEASE_LIMITS: [Duration; 1] = [Duration::from_secs(5)];
/// Pause before the parts start again, if the API server was the reason for their end.
const RESTART_PAUSE: Duration = Duration::from_secs(2);
/// Time limit for reading the configuration from an API server that the ConfigMap named.
const API_SERVER_TIMEOUT: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_api_server_needs_a_new_process() {
        for (at_start, now, expected) in [
            (None, None, false),
            (Some("https://192.0.2.1"), Some("https://192.0.2.1"), false),
            (Some("https://192.0.2.1"), Some("https://192.0.2.2"), true),
            (None, Some("https://192.0.2.1"), true),
            (Some("https://192.0.2.1"), None, true),
        ] {
            let config = ClusterConfig {
                api_server: None,
                configured_api_server: at_start.map(str::to_owned),
                record_api: None,
                namespace: "weft-system".to_owned(),
                replica: "weft-0".to_owned(),
                certificates: PathBuf::new(),
                listen: Vec::new(),
                sessions: Sessions {
                    probe: Duration::from_secs(5),
                    record: None,
                    status_socket: None,
                    metrics: None,
                },
            };
            let configuration = Configuration {
                api_server: now.map(str::to_owned),
                ..Configuration::default()
            };
            let found = needs_new_process(&config, &configuration);
            assert_eq!(found, expected, "{at_start:?} {now:?}");
        }
    }
}
