//! Starts northd, the allocation of dynamic addresses, and the controller, each on a thread.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use tokio::sync::watch;
use weft_compiler::NodeName;
use weft_controller::{
    Controller, Status,
    nodes::{self, Keeper, NodeSpec, Nodes},
};
use weft_northd::internal::{Outputs, Replica, Reports, RouteTable, run_replica};
use weft_northd::{allocation, index, inquiry::Inquiries, kubernetes};
use weft_ovsdb::{Connection, Remote};
use weft_schema::internal::settings::{Features, ProxyNeeds};
use weft_stream::{OVSDB_PORT, Tls};

use crate::{Error, Source, inspection::Parts, tasks::Tasks};

/// How the controller's sessions with nodes run.
#[derive(Clone, Debug)]
pub struct Sessions {
    /// Idle time after which a node is probed. After a few unanswered probes the session ends.
    pub probe: Duration,
    /// File that records every event and effect of the sessions; see
    /// [`weft_controller::recording`].
    pub record: Option<PathBuf>,
    /// Unix socket that serves the [`Status`]. The socket for [queries](crate::ask) is next to it.
    pub status_socket: Option<PathBuf>,
    /// Address that serves metrics over HTTP.
    pub metrics: Option<SocketAddr>,
}

impl Sessions {
    /// The configuration of a controller with these sessions.
    pub(crate) fn controller(
        self,
        nodes: watch::Receiver<Nodes>,
        tls: Option<Tls>,
    ) -> weft_controller::Config {
        let mut config = weft_controller::Config::new(nodes);
        config.probe = self.probe;
        config.record = self.record;
        config.status_socket = self.status_socket;
        config.tls = tls;
        config
    }
}

/// A northd that is about to start.
pub(crate) struct Northd {
    pub(crate) index: index::Config,
    pub(crate) northbound: Connection,
    /// Set to true once the database holds all rows that follow from the source. `None` if other
    /// processes may write to the database.
    pub(crate) synchronized: Option<watch::Sender<bool>>,
    /// Receives a line for each problem of an object. They appear in the status of the controller.
    /// `None` without one.
    pub(crate) problems: Option<watch::Sender<Vec<String>>>,
    pub(crate) inquiries: Inquiries,
    /// The table in which northd keeps the sessions and routes of BGP.
    pub(crate) routes: watch::Sender<RouteTable>,
    /// Receives the HTTP rules, and the state of their proxy.
    pub(crate) proxy: watch::Sender<Option<ProxyNeeds>>,
    pub(crate) reports: Reports,
}

impl Northd {
    /// Starts northd as the only replica. Returns the nodes.
    pub(crate) async fn start(
        self,
        tasks: &mut Tasks,
        source: Source,
        features: Features,
    ) -> Result<watch::Receiver<Nodes>, Error> {
        match source {
            Source::Files { manifests, nodes } => {
                self.start_from_files(tasks, (manifests, nodes), features)
            }
            Source::Kubernetes(way) => {
                let leads = watch::channel(true).1;
                let replica = Replica {
                    features,
                    ..Replica::default()
                };
                self.start_from_kubernetes(tasks, &way, replica, leads)
                    .await
            }
        }
    }

    fn start_from_files(
        self,
        tasks: &mut Tasks,
        (manifests, nodes): (PathBuf, PathBuf),
        features: Features,
    ) -> Result<watch::Receiver<Nodes>, Error> {
        let nodes = nodes::watch(&nodes)?;
        let names = |nodes: &Nodes| nodes.keys().map(ToString::to_string).collect::<Vec<_>>();
        let names = tasks.derive(nodes.clone(), names);
        let config = weft_northd::Config {
            manifests,
            index: self.index,
            synchronized: self.synchronized,
            problems: self.problems,
        };
        let outputs = Outputs {
            routes: Some(self.routes),
            proxy: Some(self.proxy),
            reports: self.reports,
        };
        let northd = weft_northd::internal::run_from_files(
            config,
            features,
            outputs,
            self.northbound,
            names,
            self.inquiries,
            tasks.cancel(),
        );
        tasks.spawn_on_thread(async move { northd.await.map_err(Error::Northd) });
        Ok(nodes)
    }

    /// Starts northd as one of several replicas, of which the one that `leads` writes to the API
    /// server. Returns the nodes.
    pub(crate) async fn start_from_kubernetes(
        self,
        tasks: &mut Tasks,
        way: &kubernetes::Way,
        replica: Replica,
        leads: watch::Receiver<bool>,
    ) -> Result<watch::Receiver<Nodes>, Error> {
        let client = kubernetes::connect(way).await?;
        let (sender, addresses) = watch::channel(BTreeMap::new());
        let config = kubernetes::Config {
            index: self.index,
            // northd may set `nb_cfg` only if no other process writes to the database, so only in a
            // database of this process.
            says_revision: self.synchronized.is_some(),
            synchronized: self.synchronized,
            nodes: Some(sender),
            problems: self.problems,
            leads,
        };
        let replica = Replica {
            routes: Some(self.routes),
            proxy: Some(self.proxy),
            reports: self.reports,
            ..replica
        };
        let northd = run_replica(
            config,
            replica,
            client,
            self.northbound,
            self.inquiries,
            tasks.cancel(),
        );
        tasks.spawn_on_thread(async move { northd.await.map_err(Error::KubernetesNorthd) });
        Ok(tasks.derive(addresses, kubernetes_nodes))
    }
}

/// Starts the controller, and adds it to the parts. Returns its status.
pub(crate) fn start_controller(
    tasks: &mut Tasks,
    config: weft_controller::Config,
    northbound: Connection,
    parts: &mut Parts,
) -> watch::Receiver<Status> {
    parts.certificates = config.tls.as_ref().map(|tls| tls.files().clone());
    let (controller, status) = Controller::new(config, northbound);
    parts.controller = Some(controller.inspector());
    let controller = controller.run(tasks.cancel());
    tasks.spawn_on_thread(async move { controller.await.map_err(Error::Controller) });
    status
}

/// Starts the allocation of dynamic addresses and tags, which rows that users write can request.
pub(crate) fn start_allocation(tasks: &mut Tasks, northbound: Connection) {
    let allocation = allocation::run(northbound, tasks.cancel());
    tasks.spawn_on_thread(async move { allocation.await.map_err(Error::Allocation) });
}

/// Converts the addresses of the API server's nodes to the controller's list of nodes. Each node is
/// reached over `ssl:` at its first address. A node without an address is left out, which northd
/// reports as a problem.
fn kubernetes_nodes(hosts: &BTreeMap<Arc<str>, Vec<IpAddr>>) -> Nodes {
    let node = |(name, addresses): (&Arc<str>, &Vec<IpAddr>)| {
        let host = addresses.first()?.to_string();
        let spec = NodeSpec {
            ovsdb: Remote::Ssl {
                host,
                port: OVSDB_PORT,
            },
            openflow: None,
            encap_ip: None,
            charge: Keeper::Alone,
        };
        Some((NodeName::from(&**name), spec))
    };
    hosts.iter().filter_map(node).collect()
}
