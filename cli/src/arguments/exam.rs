//! The command line of the commands that examine switches.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};
use weft_inspect::exam::{CAPTURE_SECONDS_MAX, SAMPLE_SECONDS_MAX};

use super::target::{Common, Pod};

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Examine {
    /// List why nodes drop packets; with --sample, also the pods that send them
    #[command(after_help = "Examples:
  weft drops
  weft drops n2 --sample --seconds 10

Exit status: 0 no drops at present, 1 packets are dropped, 2 wrong usage, 3 not known.")]
    Drops(Drops),
    /// List the flows and groups on a node's switch, each with its object, and compare them with
    /// the compiled ones
    #[command(after_help = "Examples:
  weft flows n1 --drift
  weft flows n1 --service shop/db
  weft flows --pod shop/web-0

Exit status: 0 as compiled, 1 the switch differs, 2 wrong usage, 3 not known.")]
    Flows(Flows),
    /// Print the packets of a pod, or write them as pcapng; ends by itself or at Ctrl-C
    #[command(after_help = "Examples:
  weft capture shop/web-0 --count 10
  weft capture shop/web-0 --port 5432 -w - | wireshark -k -i -
  kubectl weft capture -n shop web-0 --seconds 300 -w web.pcapng

At most 500 packets per second are copied. Forwarding does not change.
Exit status: 0 ended as requested, 1 the pod is not connected, 2 wrong usage, 3 could not start or continue.")]
    Capture(Capture),
    /// Send probes through the tunnels, and check nodes, certificates, clocks and versions
    #[command(after_help = "Examples:
  kubectl weft doctor
  weft doctor --json | jq .broken_tunnels

Exit status: 0 fine or warnings, 1 a problem, 3 not known.")]
    Doctor(Common),
    /// Write an archive for a bug report, without keys, Secrets or packets
    #[command(after_help = "Examples:
  kubectl weft bundle
  weft bundle --node n1 --node n4 -o outage.tar.gz

Exit status: 0 written, 2 wrong usage, 3 nothing could be collected.")]
    Bundle(Bundle),
}

/// Options of `weft drops`.
#[derive(Args, Debug)]
pub(crate) struct Drops {
    /// Only this node
    #[arg(value_name = "NODE")]
    pub(crate) node: Option<String>,

    /// Catch a few dropped packets, and name their pods
    #[arg(long)]
    pub(crate) sample: bool,

    /// Duration of the sample
    #[arg(long, value_name = "NUMBER", default_value_t = 3, requires = "sample", value_parser = value_parser!(u16).range(1..=i64::from(SAMPLE_SECONDS_MAX)))]
    pub(crate) seconds: u16,

    #[command(flatten)]
    pub(crate) common: Common,
}

/// Options of `weft flows`.
#[derive(Args, Debug)]
pub(crate) struct Flows {
    /// The node [default: that of --pod]
    #[arg(value_name = "NODE", required_unless_present = "pod")]
    pub(crate) node: Option<String>,

    /// Only those of this pod or logical switch port
    #[arg(long, value_name = "POD", conflicts_with = "service")]
    pub(crate) pod: Option<String>,

    /// Only those of this Service or load balancer
    #[arg(long, value_name = "SERVICE")]
    pub(crate) service: Option<String>,

    /// Only those that are missing, changed or extra
    #[arg(long)]
    pub(crate) drift: bool,

    /// Namespace of names that have none
    #[arg(short, long, value_name = "NAMESPACE", default_value = "default")]
    pub(crate) namespace: String,

    #[command(flatten)]
    pub(crate) common: Common,
}

/// Options of `weft capture`.
#[derive(Args, Debug)]
pub(crate) struct Capture {
    /// Only TCP, UDP and SCTP from or to this port
    #[arg(long, value_name = "NUMBER", value_parser = value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,

    /// Write pcapng to this file; with -, to stdout, and the answer to stderr
    #[arg(short, long, value_name = "FILE")]
    pub(crate) write: Option<PathBuf>,

    /// End after this many packets
    #[arg(long, value_name = "NUMBER", value_parser = value_parser!(u32).range(1..))]
    pub(crate) count: Option<u32>,

    /// End after this time
    #[arg(long, value_name = "NUMBER", default_value_t = 60, value_parser = value_parser!(u16).range(1..=i64::from(CAPTURE_SECONDS_MAX)))]
    pub(crate) seconds: u16,

    /// End after packets of this total size
    #[arg(long, value_name = "NUMBER", default_value_t = 10, value_parser = value_parser!(u16).range(1..=1_000))]
    pub(crate) megabytes: u16,

    #[command(flatten)]
    pub(crate) pod: Pod,
}

/// Options of `weft bundle`.
#[derive(Args, Debug)]
pub(crate) struct Bundle {
    /// The archive, which must not exist
    #[arg(short, long, value_name = "FILE", default_value = "weft-bundle.tar.gz")]
    pub(crate) output: PathBuf,

    /// Include the flows of this node; may be repeated [default: 10 nodes, those that refuse flows,
    /// lag or drop packets first]
    #[arg(long, value_name = "NODE")]
    pub(crate) node: Vec<String>,

    /// Include the rows of the northbound database, about 1 kB for each pod
    #[arg(long)]
    pub(crate) rows: bool,

    #[command(flatten)]
    pub(crate) common: Common,
}
