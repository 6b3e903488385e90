//! Errors of attachments, of their removal, and of the set-up of a node.

use std::{ffi::OsStr, fmt, io, net::IpAddr, path::PathBuf, time::Duration};

use ipnet::IpNet;

/// The reason why an attachment, its removal or the set-up of a node failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The pod's network namespace could not be opened or entered.
    #[error("network namespace {}", path.display())]
    Namespace {
        /// Its file.
        path: PathBuf,
        /// The kernel's error.
        #[source]
        source: io::Error,
    },
    /// A netlink request was refused.
    #[error("{action} of interface {interface}")]
    Link {
        /// The request as a noun: "creation", "address 10.0.0.2/32".
        action: String,
        /// The interface.
        interface: String,
        /// The kernel's error.
        #[source]
        source: io::Error,
    },
    /// A network of pods or Services contains an address of the node itself.
    #[error(
        "{network} cannot be routed to pods: interface {interface} of this node has the address {address} in it; remove the network, or use a smaller one"
    )]
    OwnNetwork {
        /// The network.
        network: IpNet,
        /// The node's address.
        address: IpAddr,
        /// The interface that has the address.
        interface: String,
    },
    /// The local OVSDB refused a transaction or cannot be reached.
    #[error("local OVSDB {}", path.display())]
    Ovsdb {
        /// The socket.
        path: PathBuf,
        /// The client's error.
        #[source]
        source: weft_ovsdb::Error,
    },
    /// The local OVSDB did not reach the expected state in time.
    #[error("local OVSDB {}: waited {waited:.1?} for {awaited}; last seen: {seen}", path.display())]
    Timeout {
        /// The socket.
        path: PathBuf,
        /// Time since the first request.
        waited: Duration,
        /// The missing state.
        awaited: Awaited,
        /// The state at the deadline.
        seen: String,
    },
    /// Open vSwitch could not use the interface, or the interface's row was removed during the
    /// attachment.
    #[error("Open vSwitch refused interface {interface}: {message}")]
    Refused {
        /// The host end.
        interface: String,
        /// `Interface.error`, or that the row was removed.
        message: String,
    },
    /// The controller's answer cannot be parsed.
    #[error("interface {interface}: {key}={found:?} in external_ids: {expected}")]
    Answer {
        /// The host end.
        interface: String,
        /// The key in `external_ids`.
        key: &'static str,
        /// Its value.
        found: String,
        /// The expected format.
        expected: &'static str,
    },
    /// An interface differs from its attachment.
    #[error("interface {interface}: {what}: expected {expected}, found {found}")]
    Unlike {
        /// The interface in the pod, and its logical switch port.
        interface: String,
        /// The setting that differs.
        what: String,
        /// Its value at the attachment.
        expected: String,
        /// Its value now.
        found: String,
    },
    /// A kernel setting, or the file that records the original settings, could not be read or
    /// written.
    #[error("{action}")]
    File {
        /// The file, with the value if it was to be written.
        action: String,
        /// The kernel's error.
        #[source]
        source: io::Error,
    },
    /// weft's network is installed, but container runtimes use another one, because its file comes
    /// first by name.
    #[error(
        "pods get another network: remove it, then delete {} on this node",
        list(files)
    )]
    OtherNetwork {
        /// The files that come before weft's, in order. All are in one directory.
        files: Vec<PathBuf>,
    },
    /// The node has not moved to weft in a migration, but has no other network to start pods on.
    #[error("weft stays: {} has no other network; restore it, or label the node weft.dev/network=weft", directory.display())]
    NoOldNetwork {
        /// Directory of the network configurations.
        directory: PathBuf,
    },
    /// The container runtime would use weft's network, but not find the plugin.
    #[error(
        "remove cniBinDir or --plugin-dir: the container runtime looks for plugins in {}, not in {}",
        searched.display(),
        chosen.display()
    )]
    PluginDirectory {
        /// The directory that the user has set.
        chosen: PathBuf,
        /// The runtime's first directory.
        searched: PathBuf,
    },
    /// A plugin that the container runtime needs for every pod does not run.
    #[error("no pod can start: {} does not run; delete it, or mount it without noexec", path.display())]
    BrokenPlugin {
        /// Its file.
        path: PathBuf,
    },
    /// No controller has created the integration bridge.
    #[error(
        "no controller has connected; if one runs, allow TCP ports 6640 and 6653 in the firewalls between it and this node"
    )]
    NoController,
    /// SELinux is enforcing, and Open vSwitch does not listen for the controller.
    #[error(
        "SELinux blocks Open vSwitch; run: for p in 6640 6653; do semanage port -m -t openvswitch_port_t -p tcp $p; done"
    )]
    Selinux,
    /// The program `nft` is missing or reported an error.
    #[error("{what}: {message}")]
    Firewall {
        /// The step that failed.
        what: &'static str,
        /// The error, and what to do about it.
        message: String,
    },
    /// The kernel datapath passes no packet to `ovs-vswitchd`.
    #[error(
        "restart ovs-vswitchd: its kernel datapath has lost all {lost} packets. Version 3.1.0 does so if it starts within 10 s of a boot"
    )]
    NoUpcalls {
        /// Number of lost packets.
        lost: u64,
    },
    /// weft only enforces policy, and the node has no pod network.
    #[error("{} has no file of another pod network; install one, or wait for its pod", directory.display())]
    #[doc(hidden)]
    NoOtherNetwork {
        /// The directory of the network configurations.
        directory: PathBuf,
    },
    /// The configuration of the other pod network cannot be used.
    #[error("{}: {problem}; repair the pod network that writes this file", file.display())]
    #[doc(hidden)]
    BrokenNetwork {
        /// Its file.
        file: PathBuf,
        /// What is wrong with it.
        problem: String,
    },
    /// Runtimes use another network's file before weft's.
    #[error(
        "pods start without weft, because {} comes first by name; rename it, or let it pass pods to 00-weft.conflist",
        list(files)
    )]
    #[doc(hidden)]
    NetworkComesFirst {
        /// The earlier files.
        files: Vec<PathBuf>,
    },
    /// The CNI result of the other pod network cannot be used.
    #[error(
        "the result of the other pod network {problem}, so weft cannot enforce policy beside it"
    )]
    #[doc(hidden)]
    OtherResult {
        /// What is wrong with it.
        problem: String,
    },
    /// Another program redirects or filters the frames of a pod.
    #[error(
        "interface {interface} has tc filters of another program, so weft cannot enforce policy beside it; remove that program"
    )]
    #[doc(hidden)]
    OtherFilter {
        /// The pod's interface on the node.
        interface: String,
    },
    /// The kernel is too old for policy beside another pod network.
    #[error("mode policy-only needs Linux 5.14, and this node runs {release}; upgrade it")]
    #[doc(hidden)]
    OldKernel {
        /// Its release.
        release: String,
    },
    /// The node is set up for the other mode.
    #[error("this node is set up for mode {mode}; remove weft before you change the mode")]
    #[doc(hidden)]
    OtherMode {
        /// That mode.
        mode: &'static str,
    },
    /// No interface has the tunnel address.
    #[error(
        "no interface of this node has the tunnel address {address}; use the address of the interface that reaches the other nodes"
    )]
    NoSuchAddress {
        /// The configured address.
        address: std::net::IpAddr,
    },
}

/// Returns the path of the first file, and the names of the others.
fn list(files: &[PathBuf]) -> String {
    let first = files.iter().take(1).map(|file| file.as_os_str());
    let others = files.iter().skip(1).filter_map(|file| file.file_name());
    let files: Vec<_> = first.chain(others).map(OsStr::to_string_lossy).collect();
    files.join(" and ")
}

/// A state of the local OVSDB that is waited for. Its text names the component that is responsible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// A connection, and the first contents.
    Connection,
    /// The row of `Open_vSwitch`.
    Root,
    /// The integration bridge.
    Bridge,
    /// The controller's answer to an attachment.
    Answer,
    /// `ovs-vswitchd` has applied the database's contents.
    Switch,
    /// The result of a transaction, or its changes in the monitor.
    Transaction,
}

impl fmt::Display for Awaited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Awaited::Connection => "ovsdb-server to answer",
            Awaited::Root => "a row in Open_vSwitch, which the start of Open vSwitch creates",
            Awaited::Bridge => "the integration bridge, which the controller creates",
            Awaited::Answer => "the controller's answer and ovn-installed=true",
            Awaited::Switch => "ovs-vswitchd to release the device",
            Awaited::Transaction => "ovsdb-server to execute a transaction",
        })
    }
}

impl Error {
    /// Returns the message and its causes in one line, for a log.
    #[must_use]
    pub fn with_causes(&self) -> String {
        let causes = std::iter::successors(std::error::Error::source(self), |error| error.source());
        causes.fold(self.to_string(), |text, cause| format!("{text}: {cause}"))
    }
}

/// Converts the error of a request about an interface. `action` names the request as a noun.
pub(crate) fn link_failed(action: impl Into<String>, interface: &str, source: io::Error) -> Error {
    Error::Link {
        action: action.into(),
        interface: interface.to_owned(),
        source,
    }
}

/// Like [`link_failed`], for an error of rtnetlink. Keeps the errno.
pub(crate) fn link_error(
    action: impl Into<String>,
    interface: &str,
    error: rtnetlink::Error,
) -> Error {
    link_failed(action, interface, io_error(error))
}

/// Returns the errno of an rtnetlink error, or else its text.
pub(crate) fn io_error(error: rtnetlink::Error) -> io::Error {
    match error {
        rtnetlink::Error::NetlinkError(message) => message.to_io(),
        other => io::Error::other(other.to_string()),
    }
}
