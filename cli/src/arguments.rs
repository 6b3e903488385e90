//! The options and help texts of the commands. `command.rs` has the list of commands.
//!
//! All values are parsed here, so commands receive valid types.

mod certificates;
pub(crate) mod connections;
pub(crate) mod exam;
pub(crate) mod inspect;
pub(crate) mod kubeconfig;
mod network;
pub(crate) mod preview;
pub(crate) mod target;

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use weft_compiler::interpret::Probe;
use weft_ovsdb::Passive;
use weft_stream::internal::Remotes;

use crate::api_server::{self, HostIp};
pub(crate) use certificates::{
    Certificate, Certificates, ForController, Init, Node, NodesCertificates, Pki, Request,
};
pub(crate) use network::Network;

/// Options of `weft run`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  weft run --manifests ./manifests --nodes nodes.yaml
  weft run --manifests . --nodes nodes.yaml --cluster-cidr 10.128.0.0/14
  weft run --manifests . --nodes nodes.yaml --log-format json --log debug
  weft run --kubernetes         in a pod, or with KUBECONFIG

The directory and the nodes file are watched. nodes.yaml:
  nodes:
    - name: n1
      ovsdb: unix:/run/openvswitch/db.sock
      encapIp: 192.0.2.1       # default: the node's external_ids:ovn-encap-ip")]
pub(crate) struct Run {
    #[command(flatten)]
    pub(crate) source: Source,

    #[command(flatten)]
    pub(crate) network: Network,

    /// Address that the northbound database listens on, such as punix:PATH or pssl:PORT:HOST; can
    /// be repeated. With --kubernetes, clients can only read
    #[arg(long, value_name = "REMOTE", default_value = DEFAULT_LISTEN)]
    pub(crate) nb_listen: Vec<Passive>,

    #[command(flatten)]
    pub(crate) sessions: Sessions,

    #[command(flatten)]
    pub(crate) cluster: Cluster,

    /// File that stores the northbound database, for rows that users write; created if missing
    /// [default: none: the database contains only rows of the manifests, and starts empty]
    #[arg(long, value_name = "FILE", conflicts_with = "kubernetes")]
    pub(crate) nb_db: Option<PathBuf>,

    /// File that receives the HTTP rules of the policies, for weft proxy --rules
    #[arg(long, value_name = "FILE", conflicts_with = "kubernetes")]
    pub(crate) http_rules_file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) certificates: Certificates,
}

/// Options of `weft nb`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft nb --listen punix:/run/weft/nb.sock --db /var/lib/weft/nb.db
  ovn-nbctl --db=unix:/run/weft/nb.sock ls-add blue
  ovsdb-tool show-log /var/lib/weft/nb.db")]
pub(crate) struct Nb {
    /// Address to listen on, such as punix:PATH or pssl:PORT:HOST; can be repeated
    #[arg(long, value_name = "REMOTE", default_value = DEFAULT_LISTEN)]
    pub(crate) listen: Vec<Passive>,

    /// File that stores the database, in the format of ovsdb-server; created if missing
    /// [default: none: the database starts empty]
    #[arg(long, value_name = "FILE")]
    pub(crate) db: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) certificates: Certificates,
}

/// Options of `weft northd`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft northd --manifests . --nodes nodes.yaml --nb unix:/run/weft/nb.sock
  weft northd --kubernetes --nb unix:/run/weft/nb.sock")]
pub(crate) struct Northd {
    #[command(flatten)]
    pub(crate) source: Source,

    #[command(flatten)]
    pub(crate) network: Network,

    /// Northbound database to write to; for a cluster, all members, separated by commas
    #[arg(long, env = "OVN_NB_DB", value_name = "REMOTE", default_value = DEFAULT_CONNECT)]
    pub(crate) nb: Remotes,

    #[command(flatten)]
    pub(crate) certificates: Certificates,
}

/// Options of `weft controller`.
#[derive(Args, Debug)]
#[command(
    after_help = "Examples (with weft nb; with an ovsdb-server that has OVN_Northbound; nodes over ssl:):
  weft controller --nb unix:/run/weft/nb.sock --nodes nodes.yaml
  weft controller --nb tcp:192.0.2.1:6641 --nodes nodes.yaml
  weft controller --nodes nodes.yaml -p key.pem -c cert.pem --nodes-ca-cert ca
  weft controller --nb tcp:db1:6641,tcp:db2:6641,tcp:db3:6641 --nodes nodes.yaml

Of several controllers for one database, one runs and the others stand by.

The nodes file is watched. An invalid version is ignored. A node that is removed from it keeps its flows. nodes.yaml:
  nodes:
    - name: n1
      ovsdb: unix:/run/openvswitch/db.sock
    - name: n2
      ovsdb: ssl:192.0.2.2:6640     # its certificate must name n2
      openflow: ssl:192.0.2.2:6653  # default; with unix: br-int.mgmt
      encapIp: 192.0.2.2            # default: its external_ids:ovn-encap-ip
    - name: n3
      ovsdb: pssl:6640     # n3 connects: ovs-vsctl set-manager ssl:HERE:6640
      encapIp: 192.0.2.3   # known to other nodes before n3 connects"
)]
pub(crate) struct Controller {
    /// Northbound database to read; for a cluster, all members, separated by commas
    #[arg(long, env = "OVN_NB_DB", value_name = "REMOTE", default_value = DEFAULT_CONNECT)]
    pub(crate) nb: Remotes,

    /// List of nodes, with the addresses of their Open vSwitch (YAML, watched)
    #[arg(long, value_name = "FILE")]
    pub(crate) nodes: PathBuf,

    #[command(flatten)]
    pub(crate) sessions: Sessions,

    #[command(flatten)]
    pub(crate) certificates: Certificates,
}

/// Options for the sessions with the nodes.
#[derive(Args, Clone, Debug)]
pub(crate) struct Sessions {
    /// Seconds without a message after which a node is probed; its session ends after a few
    /// unanswered probes
    #[arg(long, value_name = "SECONDS", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=300))]
    pub(crate) probe_interval: u64,

    /// Record all events and actions of the node sessions, for replay in a test; the file grows
    /// without limit
    #[arg(long, value_name = "FILE")]
    pub(crate) record: Option<PathBuf>,

    /// Unix socket that serves weft status, trace and the like
    /// [default: next to the unix socket of the northbound database; /run/weft/status.sock]
    #[arg(long, value_name = "PATH")]
    pub(crate) status_socket: Option<PathBuf>,

    /// Address that serves a view of OVN_Southbound to Neutron and ovn-sbctl, such as punix:PATH
    /// or pssl:PORT:HOST; can be repeated [default: none]
    #[arg(long, value_name = "REMOTE")]
    pub(crate) sb_listen: Vec<Passive>,

    /// File that keeps that view, so that after a restart its clients receive only the changes
    /// [default: sb-view.db next to the unix socket of --sb-listen; /run/weft/sb-view.db]
    #[arg(long, value_name = "FILE", requires = "sb_listen")]
    pub(crate) sb_db: Option<PathBuf>,

    /// Address that serves Prometheus metrics at /metrics, without authentication
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = inspect::listen_address)]
    pub(crate) metrics_listen: Option<SocketAddr>,

    #[command(flatten)]
    pub(crate) nodes_certificates: NodesCertificates,
}

/// Options for the source of objects and nodes: a directory and a nodes file, or an API server.
#[derive(Args, Clone, Debug)]
pub(crate) struct Source {
    /// Directory of YAML files with Kubernetes objects, such as Pods, Services and policies
    /// (watched)
    #[arg(
        long,
        value_name = "DIR",
        required_unless_present = "kubernetes",
        conflicts_with = "kubernetes"
    )]
    pub(crate) manifests: Option<PathBuf>,

    /// List of nodes, with the addresses of their Open vSwitch (YAML, watched)
    #[arg(
        long,
        value_name = "FILE",
        required_unless_present = "kubernetes",
        conflicts_with = "kubernetes"
    )]
    pub(crate) nodes: Option<PathBuf>,

    /// Read objects and nodes from the API server that KUBECONFIG names, or without KUBECONFIG from
    /// that of the cluster that weft runs in. weft connects to each node over ssl: at its internal
    /// address, or else its external one
    #[arg(long)]
    pub(crate) kubernetes: bool,

    /// URL of the API server, such as https://192.0.2.1:6443; weft authenticates with the service
    /// account of its pod. Needed if the kubernetes Service works only after weft has started
    #[arg(
        long,
        env = "WEFT_API_SERVER",
        value_name = "URL",
        requires = "kubernetes"
    )]
    pub(crate) api_server: Option<String>,

    /// Address of the node that weft runs on; may be empty. Without --api-server, weft looks for
    /// the API server at port 6443 of this address, at the node's local proxies, and at
    /// KUBERNETES_SERVICE_HOST
    #[arg(long, value_name = "ADDRESS", requires = "kubernetes")]
    pub(crate) host_ip: Option<HostIp>,

    /// File of weft find-api-server. Without --api-server, weft also looks for the API server at
    /// its URLs
    #[arg(long, value_name = "FILE", requires = "kubernetes")]
    pub(crate) api_servers_from: Option<PathBuf>,

    /// Record all requests to the API server and its answers, for replay in a test; the file grows
    /// without limit, and contains the objects
    #[arg(long, value_name = "FILE", requires = "kubernetes")]
    pub(crate) record_api: Option<PathBuf>,
}

impl Source {
    /// See [`api_server::urls`].
    pub(crate) fn api_server(&self) -> Option<String> {
        let file = self.api_servers_from.as_deref();
        api_server::urls(self.api_server.as_deref(), self.host_ip, file)
    }
}

/// Options for a replica in the cluster that it serves, with --kubernetes and without
/// --private-key. It keeps CAs, certificates, Leases, and the Jobs that set nodes up in the
/// cluster.
#[derive(Args, Clone, Debug)]
pub(crate) struct Cluster {
    /// Namespace of weft's own Secrets and Jobs
    #[arg(
        long,
        env = "POD_NAMESPACE",
        value_name = "NAME",
        default_value = "weft-system"
    )]
    pub(crate) namespace: String,

    /// Name of this replica, which no other replica may have
    #[arg(long, env = "POD_NAME", value_name = "NAME", default_value = "weft")]
    pub(crate) replica: String,

    /// Folder that the controller's own key and certificate are written to; should be in memory
    #[arg(long, value_name = "DIR", default_value = "/run/weft")]
    pub(crate) certificates: PathBuf,
}

/// Options for the northbound database that a command reads.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft show
  weft show --db unix:/run/weft/nb.sock
  OVN_NB_DB=tcp:192.0.2.1:6641 weft ls-list
  weft show --db ssl:192.0.2.1:6641 -p key.pem -c cert.pem -C ca.pem")]
pub(crate) struct Database {
    /// Northbound database to read; for a cluster, all members, separated by commas
    #[arg(long, env = "OVN_NB_DB", value_name = "REMOTE", default_value = DEFAULT_CONNECT)]
    pub(crate) db: Remotes,

    #[command(flatten)]
    pub(crate) certificates: Certificates,
}

/// Options of `weft lflow-list`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft lflow-list
  weft lflow-list cluster          one switch or router")]
pub(crate) struct LflowList {
    #[command(flatten)]
    pub(crate) database: Database,

    /// Only this switch or router, by name or UUID
    #[arg(value_name = "SWITCH|ROUTER")]
    pub(crate) only: Option<String>,
}

/// Options of `weft demo`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  sudo weft demo
  sudo weft demo --nodes 5 --probe icmp,tcp:80,udp:53
  sudo weft demo --manifests examples/quickstart --keep   then edit a file
  sudo weft demo --manifests examples/services            Services as well
  sudo weft demo --manifests examples/edge --failover     a node fails
  sudo weft demo --json | jq .ok

The exit status is 0 if exactly the expected pairs of pods can communicate and weft has
refused no object, else 1.")]
pub(crate) struct Demo {
    /// Number of nodes
    #[arg(
        long,
        default_value_t = 3,
        value_name = "NUMBER",
        value_parser = node_count,
        allow_negative_numbers = true
    )]
    pub(crate) nodes: u8,

    /// Directory of YAML files with Namespaces, Pods, Deployments and Services [default: two teams
    /// and two tenants]
    #[arg(long, value_name = "DIR")]
    pub(crate) manifests: Option<PathBuf>,

    /// Probes between all pairs of pods: icmp, tcp:PORT, udp:PORT, separated by commas
    #[arg(
        long,
        value_name = "PROBES",
        value_delimiter = ',',
        default_value = "icmp"
    )]
    pub(crate) probe: Vec<Probe>,

    /// Give Services of type LoadBalancer addresses on the nodes' network, and cut off the node
    /// that announces the first one
    #[arg(long)]
    pub(crate) failover: bool,

    /// With --failover: time between the packets with which the nodes watch each other. Raise it
    /// on a busy machine [default: 200]
    #[arg(long, value_name = "MILLISECONDS", requires = "failover")]
    pub(crate) watch_interval: Option<u16>,

    /// Print one JSON object on stdout; progress goes to stderr
    #[arg(long)]
    pub(crate) json: bool,

    /// Keep the cluster running until Ctrl-C, and serve its page
    #[arg(long)]
    pub(crate) keep: bool,
}

fn node_count(text: &str) -> Result<u8, String> {
    match text.parse() {
        Ok(count @ 1..=NODES_MAX) => Ok(count),
        _ => Err(format!("not a number of nodes; write 1 to {NODES_MAX}")),
    }
}

/// A machine can run fewer nodes than this. The limit only catches typing errors.
const NODES_MAX: u8 = 64;
const DEFAULT_LISTEN: &str = "punix:/run/weft/nb.sock";
pub(crate) const DEFAULT_CONNECT: &str = "unix:/run/weft/nb.sock";
