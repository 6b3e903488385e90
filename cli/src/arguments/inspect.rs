//! The command line of the commands that ask a running controller.

use std::net::{IpAddr, SocketAddr};

use clap::{Args, Subcommand, ValueEnum};
use weft_compiler::interpret::Probe;
use weft_requests::internal::Request;

use super::target::{Common, Pod, Target};

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Inspect {
    /// Find out whether a packet arrives, and if not, why; also takes the microflows of ovn-trace
    #[command(after_help = "Examples:
  weft trace shop/web-0 shop/db:5432        a Service or a pod, with a port
  weft trace -n shop web-0 svc/dns --probe udp:53 --family ipv6
  weft trace node/n1 shop/web-0:8080        as the kubelet's probe
  weft trace 203.0.113.9 shop/web:http      from outside, to a named port
  weft trace shop/web-0 shop/db --send      also asks whether a program listens
  weft trace shop/web-0 shop/api:80 --request 'GET /orders/7'
  weft trace shop/web-0 192.0.2.7:443 --detailed
  weft trace --minimal 'inport == \"a1\" && eth.dst == ff:ff:ff:ff:ff:ff'

Exit status: 0 delivered, 1 not delivered, 2 wrong usage, 3 not known.
If no controller runs on this machine for --db, the database alone is read, and each port is assumed to be on the node of its options:requested-chassis.")]
    Trace(Trace),
    /// List the problems of nodes, Services and other objects, the worst first
    #[command(after_help = "Examples:
  weft status
  weft status --check --json | jq .findings
  weft status --json | jq .nodes.n1
  kubectl weft status")]
    Status(Status),
    /// List the latest changes of the network, and when all nodes had them
    #[command(after_help = "Examples:
  weft changes
  weft changes shop/ --limit 100")]
    Changes(Changes),
    /// Describe a pod: its node, addresses, policies, Services and traffic
    #[command(after_help = "Examples:
  weft pod shop/web-0
  weft pod 10.128.3.9

Exit status: 0 connected, 1 not connected, 2 wrong usage, 3 not known.")]
    Pod(Pod),
    /// List the nodes, those with problems first
    #[command(after_help = "Examples:
  weft nodes | head
  weft nodes --json | jq .nodes.n1.counters

Exit status: 0 all nodes work, 1 a node has a problem, 3 not known.")]
    Nodes(Common),
    /// List which workloads have connected to which, allowed or denied and by which policy
    #[command(after_help = "Examples:
  weft connections -n shop
  weft connections --denied --since 10m
  weft connections --from shop/web --to outside
  weft connections --to shop/db --pods
  weft connections -l app=web --port 5432 --node-name n1
  weft connections --verdict would-deny       what staged policies would deny
  weft connections --save record.json
  weft connections --follow --json | your-log-shipper

A filter that is repeated accepts any of its values.
The first line states since when weft has recorded, and whether it has missed connections.
Exit status: 0 listed, 2 wrong usage, 3 a node's connections are not known.")]
    Connections(Box<super::connections::Connections>),
    #[command(flatten)]
    Examine(super::exam::Examine),
    /// Show the network in a browser on this machine, until Ctrl-C
    #[command(after_help = "Examples:
  weft ui
  kubectl weft ui --context production --port 9339

Open the address that it prints. The page is read-only.")]
    Ui(Ui),
    /// Pass queries to the controller on this machine, and print its replies: `kubectl weft` runs
    /// this in each replica
    #[command(name = "__query", hide = true)]
    Relay(Relay),
}

/// Options of `weft trace`.
#[derive(Args, Debug)]
pub(crate) struct Trace {
    /// Sender: a pod (namespace/name), node/NAME, a logical switch port or an address. Or a
    /// microflow, or its switch
    #[arg(value_name = "FROM")]
    pub(crate) from: String,

    /// Receiver: a Service, a pod, node/NAME, a logical switch port or an address, each with an
    /// optional :PORT or :NAME. Or a microflow
    #[arg(value_name = "TO")]
    pub(crate) to: Option<String>,

    /// Namespace of names that have none
    #[arg(short, long, value_name = "NAMESPACE", default_value = "default")]
    pub(crate) namespace: String,

    /// Packet to send: icmp, tcp:PORT or udp:PORT [default: the Service's protocol; tcp with a
    /// port, icmp without]
    #[arg(long, value_name = "PROBE")]
    pub(crate) probe: Option<Probe>,

    /// Address family [default: ipv4 if both ends have it]
    #[arg(long, value_enum)]
    pub(crate) family: Option<Family>,

    /// Node at which the packets of an outside sender arrive [default: the receiver's, or the
    /// first]
    #[arg(long, value_name = "NODE")]
    pub(crate) via: Option<String>,

    /// Send a TCP SYN to each receiving pod, to see whether a program listens
    #[arg(long)]
    pub(crate) send: bool,

    /// HTTP request for the rules on the way, such as 'GET /orders/7'
    #[arg(long, value_name = "'METHOD PATH'", conflicts_with = "send")]
    pub(crate) request: Option<Request>,

    /// Header of that request, such as 'Host: shop'. Repeat it for more
    #[arg(long, value_name = "'NAME: VALUE'", requires = "request")]
    pub(crate) header: Vec<String>,

    /// State of a microflow's connection, like ovn-trace: new, est, rel, rpl, inv. Repeat it for
    /// another state at the receiver [default: new]
    #[arg(long, value_name = "FLAGS")]
    pub(crate) ct: Vec<String>,

    /// Print the answer as an SVG picture
    #[arg(long, conflicts_with_all = ["json", "detailed", "summary", "minimal", "all"])]
    pub(crate) svg: bool,

    /// List stages, flows and actions, like ovn-trace; the default for a microflow
    #[arg(long)]
    pub(crate) detailed: bool,

    /// List pipelines and actions, like ovn-trace
    #[arg(long)]
    pub(crate) summary: bool,

    /// List only changes to the packet and its outputs, like ovn-trace
    #[arg(long)]
    pub(crate) minimal: bool,

    /// List all three forms
    #[arg(long)]
    pub(crate) all: bool,

    #[command(flatten)]
    pub(crate) common: Common,
}

/// An address family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Family {
    /// IPv4
    Ipv4,
    /// IPv6
    Ipv6,
}

/// Options of `weft status`.
#[derive(Args, Debug)]
pub(crate) struct Status {
    /// Exit with 1 if there are problems, and with 3 if that is not known. With --json, print the
    /// problems instead of one replica's counters
    #[arg(long)]
    pub(crate) check: bool,

    /// Print nothing, and fail unless the controller is ready: for health checks
    #[arg(long, conflicts_with_all = ["json", "check"])]
    pub(crate) ready: bool,

    #[command(flatten)]
    pub(crate) common: Common,
}

/// Options of `weft changes`.
#[derive(Args, Debug)]
pub(crate) struct Changes {
    /// Only changes that contain this text, such as the name of a pod or node
    #[arg(value_name = "TEXT")]
    pub(crate) text: Option<String>,

    /// Number of changes
    #[arg(long, value_name = "NUMBER", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=5_000))]
    pub(crate) limit: u16,

    #[command(flatten)]
    pub(crate) common: Common,
}

/// Options of `weft ui`.
#[derive(Args, Debug)]
pub(crate) struct Ui {
    /// Port on 127.0.0.1; 0 takes a free one
    #[arg(long, value_name = "NUMBER", default_value_t = UI_PORT)]
    pub(crate) port: u16,

    #[command(flatten)]
    pub(crate) target: Target,
}

/// Options of `weft __query`.
#[derive(Args, Debug)]
pub(crate) struct Relay {
    /// A query as JSON [default: each line of stdin]
    pub(crate) query: Option<String>,

    #[command(flatten)]
    pub(crate) target: Target,
}

/// Reads `ADDRESS:PORT`. An IPv6 address needs no brackets, so that one manifest serves both
/// families.
pub(super) fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let parse = |(address, port): (&str, &str)| {
        let address: IpAddr = address.trim_matches(['[', ']']).parse().ok()?;
        Some(SocketAddr::new(address, port.parse().ok()?))
    };
    let parsed = text.rsplit_once(':').and_then(parse);
    parsed.ok_or_else(|| "not an address with a port; write 127.0.0.1:9476, for example".to_owned())
}

/// The same port everywhere, so that colleagues can share links.
pub(crate) const UI_PORT: u16 = 9338;
