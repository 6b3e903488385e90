//! The top of the command line: the list of commands, and the options that all of them have.
//!
//! Must not: be imported by a command. One that needs the whole parser takes it as an argument.

mod overview;

use clap::{Args, Parser, Subcommand};

use crate::arguments::inspect::Inspect;
use crate::arguments::preview::{Assert, Preview, Suggest};
use crate::arguments::{Controller, Demo, LflowList, Nb, Northd, Pki, Run};
use crate::logging::LogFormat;
use crate::{api_server, check, clean_up, completion, nbctl, proxy};

/// weft: logical networks for Kubernetes on stock Open vSwitch, controlled centrally.
#[derive(Debug, Parser)]
#[command(
    name = "weft",
    version,
    arg_required_else_help = true,
    subcommand_required = true,
    propagate_version = true,
    help_template = overview::template(),
    after_help = "Examples:
  sudo weft demo
  weft run --manifests ./manifests --nodes nodes.yaml
  weft show
  weft run --help        each command has examples of its own"
)]
pub struct Arguments {
    #[command(flatten)]
    pub(crate) log: Log,

    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Options for logging.
#[derive(Args, Debug)]
pub(crate) struct Log {
    /// Format of the log lines on stderr
    #[arg(
        long,
        global = true,
        value_enum,
        default_value = "text",
        value_name = "FORMAT"
    )]
    pub(crate) log_format: LogFormat,

    /// Log level: error, warn, info, debug, trace, or a list such as info,weft_controller=debug
    /// [default: info for run, nb, northd, controller and proxy, warn for demo, error for all
    /// others]
    #[arg(long = "log", global = true, env = "WEFT_LOG", value_name = "LEVEL")]
    pub(crate) level: Option<String>,
}

/// The commands. Those that only weft's own pods run are hidden.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Inspect(Inspect),
    /// Before kubectl apply: list the recorded connections that a change breaks, and the possible
    /// ones that it closes and opens
    Preview(Preview),
    /// Print NetworkPolicies that allow the recorded connections of a namespace, and no others
    Suggest(Suggest),
    /// Check statements such as "only shop/web reaches shop/db" against a cluster or manifests
    Assert(Assert),
    /// Before the installation: find the kind of a Kubernetes cluster, what is in the way, and the
    /// values to install with
    Check(check::Check),
    /// Run everything in one process: read manifests, and install flows on the nodes' switches
    Run(Run),
    /// Run only the northbound database, an OVN_Northbound server
    Nb(Nb),
    /// Run only the translation: read manifests, and write rows to a northbound database
    Northd(Northd),
    /// Run only the controller: read a northbound database, and install flows on the nodes'
    /// switches
    Controller(Controller),
    /// Run the proxy that enforces HTTP rules, in a pod that is prepared for it
    Proxy(proxy::Proxy),
    #[command(flatten)]
    Nbctl(nbctl::Invocation),
    /// List the logical flows that are compiled from a northbound database, like ovn-sbctl
    /// lflow-list
    LflowList(LflowList),
    /// After the controllers are deleted, remove their addresses, conditions and annotations from
    /// Services, Nodes and Pods
    CleanUp(clean_up::CleanUp),
    /// Write the URL at which this node's kubelet reaches the API server to a file, for
    /// --api-servers-from
    #[command(hide = true)]
    FindApiServer(api_server::Find),
    /// Create CAs and certificates for mutual TLS, without Kubernetes
    #[command(subcommand)]
    Pki(Pki),
    /// Start a small cluster on this machine: nodes with a real Open vSwitch, and pods; test which
    /// pods reach each other
    Demo(Demo),
    /// Print a script that completes commands, options and names in bash, zsh or fish
    Completion(completion::Script),
    #[command(name = "__complete", hide = true)]
    Complete(completion::Request),
}
