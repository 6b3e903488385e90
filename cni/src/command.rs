//! The program's command line: parses arguments, calls the library, and prints an error in one
//! line.

mod beside;
mod node;
mod restore;

use std::{
    ffi::OsString,
    io::{self, Write},
    net::IpAddr,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use clap::{Args, Parser, Subcommand, ValueEnum};
use ipnet::IpNet;
use tracing_subscriber::{filter::Targets, layer::SubscriberExt, util::SubscriberInitExt};
use weft_schema::internal::cover::POLICY_ONLY;
use weft_schema::internal::settings::{Blocked, Encapsulation, Setting, Values};

use crate::{health, install::Chosen, plugin};

/// weft-cni: sets a node up for weft, and is its CNI plugin. It does not stay running.
///
/// Container runtimes call it without arguments: CNI_COMMAND and other variables are set, and the
/// network's configuration is on standard input.
#[derive(Debug, Parser)]
#[command(
    name = "weft-cni",
    version,
    arg_required_else_help = true,
    subcommand_required = true,
    propagate_version = true,
    after_help = "To call the plugin by hand, for a container web at the logical switch port p1:
  ip netns add web
  echo '{\"cniVersion\": \"1.1.0\", \"name\": \"weft\", \"type\": \"weft-cni\", \"iface-id\": \"p1\"}' |
    CNI_COMMAND=ADD CNI_CONTAINERID=web CNI_NETNS=/run/netns/web CNI_IFNAME=eth0 weft-cni

Examples:
  weft-cni setup --node n1 --encap-ip 192.0.2.1 --plugin
  weft-cni setup --help        all options
  weft-cni uninstall"
)]
struct Arguments {
    /// Log level: error, warn, info, debug, trace, or a list such as info,weft_cni=debug
    #[arg(
        long = "log",
        global = true,
        env = "WEFT_LOG",
        value_name = "LEVEL",
        default_value = "info"
    )]
    log: String,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Setup(Box<SetupArguments>),
    /// Repeat the last set-up that had --host-root, if weft0 is missing, as after a boot
    #[command(after_help = "Examples:\n  weft-cni restore --host-root /")]
    Restore {
        /// The same directory as in that set-up
        #[arg(long, value_name = "DIRECTORY")]
        host_root: PathBuf,
    },
    Uninstall(UninstallArguments),
    Health(HealthArguments),
}

/// Answer one health check of an external load balancer; its TCP connection is standard input, as
/// with inetd
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft-cni health              started for each connection to port 10256
  weft-cni health --check")]
struct HealthArguments {
    /// Send a check through this node's switch instead, and fail unless it is answered
    #[arg(long)]
    check: bool,
}

/// Set this node up: configure its name and tunnel address in Open vSwitch, and connect the host to
/// pods and Services
///
/// Waits for the controller, which creates the integration bridge and assigns the host's addresses.
/// Can be run again at any time: it repairs what is missing and changes nothing else. Must be run
/// again after a reboot.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft-cni setup --node n1 --encap-ip 192.0.2.1
  weft-cni setup --node n1 --encap-ip 192.0.2.1 --plugin
  weft-cni setup --node n1 --encap-ip 192.0.2.1 --plugin --mode policy-only
  weft-cni setup --node n1 --encap-ip 192.0.2.1 --cluster-cidr 10.0.0.0/14 --service-cidr 10.96.0.0/16,198.51.100.0/28")]
struct SetupArguments {
    /// Name of the node in the cluster or in the nodes file
    #[arg(long, value_name = "NAME")]
    node: String,

    /// Address that other nodes send tunnel packets to; an interface of this node must have it
    #[arg(long, value_name = "ADDRESS")]
    encap_ip: IpAddr,

    /// Whether weft is the pod network, or enforces policy beside another; policy-only installs the
    /// plugin before that network, and leads the packets of running pods through the switch
    #[arg(long, value_name = "MODE", default_value = "full", value_parser = ["full", POLICY_ONLY],
        requires_if(POLICY_ONLY, "plugin"))]
    mode: String,

    /// Directory in which the container runtime keeps the CNI results of running pods
    #[arg(long, value_name = "DIRECTORY", default_value = "/var/lib/cni/results")]
    results_dir: PathBuf,

    /// Datapath of the integration bridge: system or netdev [default: Open vSwitch's, the kernel's]
    #[arg(long, value_name = "TYPE", value_parser = ["system", "netdev"])]
    datapath_type: Option<String>,

    /// Maximum length of packets to other nodes, if it is less than the interface's MTU
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u16).range(1280..))]
    mtu: Option<u16>,

    /// How packets between pods cross nodes: geneve, vxlan or none; must equal --encapsulation of
    /// weft run
    #[arg(long, value_name = "KIND", default_value = "geneve", value_parser = parse_encapsulation)]
    encapsulation: Encapsulation,

    /// Whether tunnels are encrypted; with ipsec, the firewall also admits UDP port 500 and ESP
    #[arg(long, value_name = "WAY", default_value = "none", value_parser = ["ipsec", "none"])]
    encryption: String,

    /// Networks of the pods' addresses
    #[arg(long = "cluster-cidr", value_name = "CIDR,…", value_delimiter = ',', default_values = ["10.128.0.0/14", "fd77:6566:7400::/64"])]
    cluster_cidrs: Vec<IpNet>,

    /// Networks of the hosts' addresses
    #[arg(long = "join-cidr", value_name = "CIDR,…", value_delimiter = ',', default_values = ["100.64.0.0/16", "fd77:6566:7400:1::/64"])]
    join_cidrs: Vec<IpNet>,

    /// Networks of the Services' addresses: cluster addresses, and pools of load balancer addresses
    #[arg(long = "service-cidr", value_name = "CIDR,…", value_delimiter = ',', default_values = ["10.96.0.0/16", "fd77:6566:7400:3::/112"])]
    service_cidrs: Vec<IpNet>,

    /// Networks of load balancer addresses; Services get their packets even if a program such as
    /// kube-vip gives this node the address
    #[arg(long = "external-cidr", value_name = "CIDR,…", value_delimiter = ',')]
    external_cidrs: Vec<IpNet>,

    /// Networks of the pods of another pod network that stays on this node, while weft replaces it
    #[arg(long, value_name = "CIDR,…", value_delimiter = ',')]
    migrate_from: Vec<IpNet>,

    /// Let new pods start on that other network, and not on weft
    #[arg(long, requires = "migrate_from")]
    keep_old_network: bool,

    /// Range of node ports
    #[arg(long, value_name = "FIRST-LAST", default_value = "30000-32767", value_parser = parse_ports)]
    node_ports: RangeInclusive<u16>,

    /// Also install this program as a CNI plugin, and the network configuration that makes
    /// container runtimes use it
    #[arg(long)]
    plugin: bool,

    /// Directory with the CNI plugins loopback and portmap, which are installed if the node lacks
    /// them; needs a static /bin/busybox
    #[arg(long, value_name = "DIRECTORY", requires = "plugin")]
    stock_plugins: Option<PathBuf>,

    /// Socket of ovsdb-server for the plugin, if this command sees it at another path [default:
    /// --ovsdb]
    #[arg(long, value_name = "SOCKET", requires = "plugin")]
    plugin_ovsdb: Option<PathBuf>,

    /// What to do about firewalld and ufw, with --host-root
    #[arg(long, value_name = "MODE", default_value = "auto")]
    firewall: FirewallMode,

    /// Also open the firewall for BFD from routers
    #[arg(long)]
    bfd: bool,

    /// TCP ports and addresses outside the pod network that pods must not reach
    #[arg(long, value_name = "PORT|ADDRESS,…", value_delimiter = ',')]
    blocked_for_pods: Vec<Blocked>,

    #[command(flatten)]
    plugin_files: PluginDirectories,

    #[command(flatten)]
    node_files: NodeFiles,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FirewallMode {
    /// Open weft's ports, and allow forwarding for weft0
    Auto,
    /// Change nothing
    Manual,
}

/// Undo what setup did to the host: the plugin and its network, the interface, routes, settings and
/// packet filter table
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft-cni uninstall")]
struct UninstallArguments {
    #[command(flatten)]
    plugin_files: PluginDirectories,

    #[command(flatten)]
    node_files: NodeFiles,
}

#[derive(Args, Debug)]
struct PluginDirectories {
    /// Directory of the container runtime's CNI plugins [default: the runtime's with --host-root,
    /// or /opt/cni/bin]
    #[arg(long, value_name = "DIRECTORY")]
    plugin_dir: Option<PathBuf>,

    /// Directory of the container runtime's network configurations [default: the runtime's with
    /// --host-root, or /etc/cni/net.d]
    #[arg(long, value_name = "DIRECTORY")]
    network_dir: Option<PathBuf>,
}

impl PluginDirectories {
    fn chosen(self, host_root: Option<&Path>) -> Chosen {
        Chosen {
            programs: self.plugin_dir,
            networks: self.network_dir,
            is_from_cluster: host_root.is_some(),
        }
    }
}

#[derive(Args, Debug)]
struct NodeFiles {
    /// The node's root directory, such as / or its mount in a container; weft-cni then asks the
    /// container runtime for its directories, and opens the firewall
    #[arg(long, value_name = "DIRECTORY")]
    host_root: Option<PathBuf>,

    /// Socket of the node's ovsdb-server
    #[arg(
        long,
        value_name = "SOCKET",
        default_value = crate::OVSDB
    )]
    ovsdb: PathBuf,

    /// File that records the original kernel settings; must not survive a reboot
    #[arg(
        long,
        value_name = "FILE",
        default_value = "/run/weft/host-settings.json"
    )]
    record: PathBuf,

    /// Time limit for Open vSwitch and the controller, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "60")]
    timeout: u32,
}

impl NodeFiles {
    fn patience(&self) -> Duration {
        Duration::from_secs(self.timeout.into())
    }
}

/// Runs the program: parses the arguments, of which the first is the program's name, runs the
/// command, and prints an error. Without arguments, as container runtimes call it, it is the CNI
/// plugin.
pub fn main_from(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    if arguments.len() < 2 && plugin::is_called() {
        return plugin::main();
    }
    let words = Vec::from_iter(arguments.iter().map(|it| it.to_string_lossy().into_owned()));
    let arguments = match Arguments::try_parse_from(arguments).and_then(check) {
        Ok(arguments) => arguments,
        Err(error) => {
            // Ignored: a reader such as `head` may close the pipe early.
            let _ = error.print();
            return match error.use_stderr() {
                true => ExitCode::from(USAGE),
                false => ExitCode::SUCCESS,
            };
        }
    };
    match start(arguments, words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            let _ = writeln!(io::stderr(), "weft-cni: {message}");
            ExitCode::FAILURE
        }
    }
}

fn start(arguments: Arguments, words: Vec<String>) -> Result<(), String> {
    let filter: Targets = arguments.log.parse().map_err(|error| {
        format!(
            "--log {:?}: {error}; use error, warn, info, debug or trace",
            arguments.log
        )
    })?;
    // Ignored: an existing subscriber stays, such as that of a test binary.
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(io::stderr)
        .with_ansi(false);
    let _ = tracing_subscriber::registry()
        .with(lines)
        .with(filter)
        .try_init();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("runtime: {error}"))?;
    runtime.block_on(async {
        let done = match arguments.command {
            Command::Health(arguments) => return run_health(arguments).await,
            Command::Setup(arguments) => node::set_up(*arguments, words).await,
            Command::Restore { host_root } => node::restore(&host_root).await,
            Command::Uninstall(arguments) => node::uninstall(arguments).await,
        };
        done.map_err(|error| error.with_causes())
    })
}

async fn run_health(arguments: HealthArguments) -> Result<(), String> {
    match arguments.check {
        true => health::is_eligible().await.map(drop).map_err(|error| {
            format!("no answer through the switch: {error}; wait until this node is set up")
        }),
        false => health::answer().await.map_err(|error| {
            format!("standard input: {error}; start this command from a listener such as inetd")
        }),
    }
}

/// Parses a range of ports, `FIRST-LAST`.
///
/// # Errors
/// If the text is not such a range. The message describes the format.
pub fn parse_ports(text: &str) -> Result<RangeInclusive<u16>, String> {
    weft_schema::internal::settings::port_range(text)
}

/// Refuses options that exclude each other by their values.
fn check(arguments: Arguments) -> Result<Arguments, clap::Error> {
    match &arguments.command {
        Command::Setup(it)
            if it.encryption == "ipsec" && it.encapsulation != Encapsulation::Geneve =>
        {
            let message = "--encryption ipsec needs --encapsulation geneve; remove one of them\n";
            Err(clap::Error::raw(
                clap::error::ErrorKind::ArgumentConflict,
                message,
            ))
        }
        _ => Ok(arguments),
    }
}

fn parse_encapsulation(text: &str) -> Result<Encapsulation, String> {
    let mut values = Values::default();
    Setting::find("encapsulation").map_or(Ok(()), |it| it.read(&mut values, text))?;
    Ok(values.features.encapsulation)
}

/// Exit status for an invalid command line, as is common.
const USAGE: u8 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_ports_is_parsed_and_other_text_is_refused() {
        assert_eq!(parse_ports("30000-32767"), Ok(30000..=32767));
        assert_eq!(parse_ports("80-80"), Ok(80..=80));
        for text in ["", "80", "-", "81-80", "0-80", "1-65536", "a-b"] {
            assert!(parse_ports(text).is_err(), "{text:?} passed");
        }
    }

    #[test]
    fn only_geneve_is_encrypted() {
        let is_valid = ["geneve", "vxlan", "none"].map(|kind| {
            let line = "weft-cni setup --node n1 --encap-ip 192.0.2.1 --encryption ipsec";
            let words = line.split(' ').chain(["--encapsulation", kind]);
            Arguments::try_parse_from(words).and_then(check).is_ok()
        });
        assert_eq!(is_valid, [true, false, false]);
    }

    #[test]
    fn the_examples_in_the_help_of_every_command_are_valid() {
        use clap::CommandFactory;
        let mut command = Arguments::command();
        command.build();
        let all = std::iter::once(&command).chain(command.get_subcommands());
        let helps = all.filter(|command| command.get_name() != "help");
        let helps: Vec<String> = helps
            .map(|command| command.clone().term_width(0).render_long_help().to_string())
            .collect();
        for help in helps {
            let (_, examples) = help.split_once("Examples:").expect("examples");
            for line in examples
                .lines()
                .map(str::trim)
                .filter(|line| !line.is_empty())
            {
                let (line, _) = line.split_once("   ").unwrap_or((line, ""));
                let words = line.split_whitespace();
                let parsed = Arguments::try_parse_from(words);
                let is_right = match &parsed {
                    Ok(_) => true,
                    Err(error) => !error.use_stderr(),
                };
                assert!(is_right, "{line}: {parsed:?}");
            }
        }
    }
}
