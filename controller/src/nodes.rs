//! The nodes file: a list of all nodes, with the addresses of their Open vSwitch.
//!
//! ```yaml
//! nodes:
//!   - name: n1
//!     ovsdb: unix:/run/openvswitch/db.sock
//!     openflow: unix:/run/openvswitch/br-int.mgmt   # optional
//!     encapIp: 192.0.2.1                            # optional
//!   - name: n2
//!     ovsdb: ssl:192.0.2.2:6640                     # its certificate must name n2
//!   - name: n3
//!     ovsdb: pssl:6640                              # n3 connects to this port of the controller; its certificate must name n3
//!     encapIp: 192.0.2.3                            # other nodes know it before n3 has connected
//! ```
//!
//! Flows are installed again when a node changes between `pssl:` and another kind of address. Open
//! vSwitch deletes them when it gets its first controller to connect to, and when it loses the last
//! one.
//!
//! The file is watched. If a new version is invalid, the previous one stays in use, and its error
//! is logged once until it changes. A file without a list is invalid: it is more likely truncated
//! than meant to remove all nodes.
//!
//! Invariants: names and addresses are unique within a file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_saphyr::{Location, Spanned};
use tokio::sync::watch;
use weft_compiler::NodeName;
use weft_files::{FolderWatch, WatchError, Writers};
use weft_stream::internal::LastingProblems;
use weft_stream::{OPENFLOW_PORT, OVSDB_PORT, PeerName, Remote};

pub use shares::Shares;

mod shares;

/// Every node of the nodes file, by name.
pub type Nodes = BTreeMap<NodeName, NodeSpec>;

/// Addresses of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSpec {
    /// Address of the node's OVSDB server: `unix:PATH`, `tcp:HOST:PORT` or `ssl:HOST:PORT`. With
    /// `pssl:PORT` the node connects to the controller.
    pub ovsdb: Remote,
    /// Address of the integration bridge's OpenFlow server. `None`: [`NodeSpec::openflow`] derives
    /// it.
    pub openflow: Option<Remote>,
    /// Address that other nodes send tunnel packets to. Takes precedence over the node's own
    /// `external_ids:ovn-encap-ip`.
    pub encap_ip: Option<IpAddr>,
    /// Which controller keeps the node, if several share the nodes.
    pub charge: Keeper,
}

/// Which controller keeps a node. If several controllers share the nodes, one installs the node's
/// flows, and the others only read its database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Keeper {
    /// This controller, which is the only one.
    #[default]
    Alone,
    /// This controller, which took the node over in this term.
    ///
    /// A *term* is a number that grows whenever the list of controllers changes. The node refuses
    /// writes of controllers that kept it in earlier terms.
    Since(u64),
    /// Another controller.
    Others,
}

/// Renamed.
#[deprecated(note = "renamed to Keeper")]
pub type Charge = Keeper;

impl Keeper {
    /// Returns whether this controller keeps the node.
    #[must_use]
    pub fn is_ours(self) -> bool {
        self != Keeper::Others
    }

    /// Returns the term that this controller writes to the node, if any.
    #[must_use]
    pub fn term(self) -> Option<u64> {
        match self {
            Keeper::Since(term) => Some(term),
            Keeper::Alone | Keeper::Others => None,
        }
    }
}

impl NodeSpec {
    /// Returns the OpenFlow address of `bridge` on this node.
    ///
    /// The default for a unix OVSDB socket is `BRIDGE.mgmt` in the same folder, which
    /// `ovs-vswitchd` creates. Otherwise it is port 6653 (assigned by IANA) of the OVSDB server's
    /// host, or of the controller if the node connects to it.
    #[must_use]
    pub fn openflow(&self, bridge: &str) -> Remote {
        match (&self.openflow, &self.ovsdb) {
            (Some(given), _) => given.clone(),
            (None, Remote::Unix(socket)) => {
                Remote::Unix(socket.with_file_name(format!("{bridge}.mgmt")))
            }
            (None, Remote::Tcp { host, .. }) => Remote::Tcp {
                host: host.clone(),
                port: OPENFLOW_PORT,
            },
            (None, Remote::Ssl { host, .. }) => Remote::Ssl {
                host: host.clone(),
                port: OPENFLOW_PORT,
            },
            (None, Remote::Caller { address, .. }) => Remote::Caller {
                port: OPENFLOW_PORT,
                address: *address,
            },
        }
    }

    /// Returns the `Controller` row that the integration bridge needs. `None` for a unix socket,
    /// which always exists.
    ///
    /// The bridge listens only on the address that the controller connects to, so that pods cannot
    /// reach it on another one. If the nodes file has a host name instead of an address, the bridge
    /// listens on all addresses.
    #[must_use]
    pub fn controller_target(&self) -> Option<ControllerTarget> {
        let (scheme, host, port) = match self.openflow("") {
            Remote::Unix(_) => return None,
            Remote::Caller { port, .. } => {
                let manager = match self.ovsdb {
                    Remote::Caller { port, .. } => Some(port),
                    _ => None,
                };
                return Some(ControllerTarget {
                    target: None,
                    port,
                    manager,
                });
            }
            Remote::Tcp { host, port } => ("ptcp", host, port),
            Remote::Ssl { host, port } => ("pssl", host, port),
        };
        let target = match host.parse() {
            Ok(IpAddr::V4(ip)) => format!("{scheme}:{port}:{ip}"),
            Ok(IpAddr::V6(ip)) => format!("{scheme}:{port}:[{ip}]"),
            Err(_) => format!("{scheme}:{port}"),
        };
        let target = Some(target);
        Some(ControllerTarget {
            target,
            port,
            manager: None,
        })
    }

    /// Returns the node's addresses in the file: the one for tunnels, and the one that the
    /// controller connects to.
    #[must_use]
    pub fn addresses(&self) -> BTreeSet<IpAddr> {
        let dialled = match &self.ovsdb {
            Remote::Unix(_) | Remote::Caller { .. } => None,
            Remote::Tcp { host, .. } | Remote::Ssl { host, .. } => host.parse().ok(),
        };
        self.encap_ip.into_iter().chain(dialled).collect()
    }

    /// Returns whether a certificate must name this node.
    fn is_over_tls(&self) -> bool {
        let is_ssl = |remote: &Remote| matches!(remote, Remote::Ssl { .. } | Remote::Caller { .. });
        is_ssl(&self.ovsdb) || is_ssl(&self.openflow(""))
    }
}

/// How a switch and its controller connect: the contents of a `Controller` row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerTarget {
    /// Target of the row, such as `ptcp:6653:192.0.2.1`. `None`: the switch connects to the
    /// controller, at the address of its managers.
    pub target: Option<String>,
    /// Port of the target. An existing row with the same port and direction is sufficient.
    pub port: u16,
    /// If the node connects: the controller's port for OVSDB, which identifies its manager row.
    pub manager: Option<u16>,
}

/// Renamed.
#[deprecated(note = "renamed to ControllerTarget")]
pub type Meeting = ControllerTarget;

/// Why a nodes file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum NodesError {
    /// The file cannot be read.
    #[error("{}: {source}; give the path of a readable nodes file", path.display())]
    Read {
        /// The nodes file.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// The file is not valid YAML, or has another structure.
    #[error("{}:{line}: {message}", path.display())]
    Parse {
        /// The nodes file.
        path: PathBuf,
        /// Line number, from 1.
        line: u64,
        /// The error in one line. Names the field, if there is one.
        message: String,
    },
    /// A field of a node has an invalid value.
    #[error("{}:{line}: nodes[{index}] \"{node}\": {field}: {message}", path.display())]
    Field {
        /// The nodes file.
        path: PathBuf,
        /// Line number, from 1.
        line: u64,
        /// Position in the list, from 0.
        index: usize,
        /// Name of the node.
        node: String,
        /// Name of the field.
        field: &'static str,
        /// The invalid value, and what to write instead.
        message: String,
    },
    /// The directory of the file cannot be watched.
    #[error("{}: cannot be watched: {source}; raise fs.inotify.max_user_watches if there are too many", path.display())]
    Watch {
        /// The nodes file.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: WatchError,
    },
}

/// Parses the text of a nodes file. `path` appears only in errors.
///
/// # Errors
/// [`NodesError::Parse`] or [`NodesError::Field`]. A single error makes the whole file unusable.
pub fn parse(path: &Path, text: &str) -> Result<Nodes, NodesError> {
    let file: Option<NodesFile> =
        serde_saphyr::from_str(text).map_err(|error| parse_error(path, &error))?;
    let file = file.ok_or_else(|| NodesError::Parse {
        path: path.to_owned(),
        line: 1,
        message: "is empty; write \"nodes: []\" if there are no nodes".to_owned(),
    })?;
    let mut nodes = Nodes::new();
    // Node by field and value, for values that must be unique.
    let mut taken: BTreeMap<(&'static str, String), String> = BTreeMap::new();
    for (index, entry) in file.nodes.into_iter().enumerate() {
        let name = entry.name.value.clone();
        let fault = |field, location: &Location, message| NodesError::Field {
            path: path.to_owned(),
            line: location.line(),
            index,
            node: name.clone(),
            field,
            message,
        };
        if name.is_empty() {
            let message = "is empty; write the node's name".to_owned();
            return Err(fault("name", &entry.name.referenced, message));
        }
        let address = |field, text: &Spanned<String>| {
            let parsed = Remote::parse_either_way(&text.value, None);
            parsed.map_err(|error| fault(field, &text.referenced, error.to_string()))
        };
        let ovsdb = address("ovsdb", &entry.ovsdb)?;
        let openflow = entry.openflow.as_ref();
        let openflow = openflow.map(|text| address("openflow", text)).transpose()?;
        let encap_ip = match &entry.encap_ip {
            Some(text) => Some(text.value.parse::<IpAddr>().map_err(|_| {
                let found = &text.value;
                let message =
                    format!("\"{found}\" is not an IP address; write one such as 192.0.2.1");
                fault("encapIp", &text.referenced, message)
            })?),
            None => None,
        };
        let mut own = vec![("name", name.clone(), &entry.name.referenced)];
        let remotes = [
            ("ovsdb", Some(&ovsdb), Some(&entry.ovsdb)),
            ("openflow", openflow.as_ref(), entry.openflow.as_ref()),
        ];
        for (field, remote, text) in remotes {
            // Several nodes may connect to the same port of the controller.
            if let (Some(remote), Some(text)) = (remote, text)
                && !matches!(remote, Remote::Caller { .. })
            {
                own.push((field, remote.to_string(), &text.referenced));
            }
        }
        if let (Some(address), Some(text)) = (encap_ip, &entry.encap_ip) {
            own.push(("encapIp", address.to_string(), &text.referenced));
        }
        for (field, value, location) in own {
            match taken.insert((field, value), name.clone()) {
                None => {}
                Some(_) if field == "name" => {
                    let message = "is used twice; names must be unique".to_owned();
                    return Err(fault(field, location, message));
                }
                Some(other) => {
                    let message =
                        format!("is already used by node \"{other}\"; addresses must be unique");
                    return Err(fault(field, location, message));
                }
            }
        }
        let spec = NodeSpec {
            ovsdb,
            openflow,
            encap_ip,
            charge: Keeper::Alone,
        };
        if let (Remote::Caller { port, .. }, Remote::Caller { port: other, .. }) =
            (&spec.ovsdb, spec.openflow(""))
            && *port == other
        {
            let message = format!(
                "port {port} is used for OpenFlow, and connections to it cannot be distinguished; use pssl:{OVSDB_PORT}"
            );
            return Err(fault("ovsdb", &entry.ovsdb.referenced, message));
        }
        if spec.is_over_tls()
            && let Err(error) = PeerName::new(&name)
        {
            return Err(fault("name", &entry.name.referenced, error.to_string()));
        }
        nodes.insert(NodeName::from(name.as_str()), spec);
    }
    Ok(nodes)
}

/// Converts the parser's error. Keeps its line number and message, without the excerpt of the file.
fn parse_error(path: &Path, error: &serde_saphyr::Error) -> NodesError {
    let text = error.to_string();
    NodesError::Parse {
        path: path.to_owned(),
        line: error.location().map_or(1, |location| location.line()),
        message: text.lines().next().unwrap_or_default().to_owned(),
    }
}

/// Reads and parses a nodes file.
///
/// # Errors
/// Those of [`parse`], and [`NodesError::Read`].
pub fn load(path: &Path) -> Result<Nodes, NodesError> {
    let settled = read(path, &Writers::default())?;
    Ok(settled.unwrap_or_default())
}

/// Returns `None` while a process has the file open for writing.
fn read(path: &Path, writers: &Writers) -> Result<Option<Nodes>, NodesError> {
    let refuse = |source| NodesError::Read {
        path: path.to_owned(),
        source,
    };
    let Some(bytes) = writers.read(path).map_err(refuse)? else {
        return Ok(None);
    };
    let text = weft_files::text(bytes).map_err(|error| refuse(io::Error::other(error)))?;
    parse(path, &text).map(Some)
}

/// Publishes the nodes of a file: now, and whenever it changes. Ends when all receivers are
/// dropped. Needs a tokio runtime.
///
/// # Errors
/// The file is invalid at the start, or its directory cannot be watched.
pub fn watch(path: &Path) -> Result<watch::Receiver<Nodes>, NodesError> {
    let directory = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let mut folder = FolderWatch::new(directory).map_err(|source| NodesError::Watch {
        path: path.to_owned(),
        source,
    })?;
    // Read after the watch has started, so that no change is missed.
    let (publish, nodes) = watch::channel(load(path)?);
    let path = path.to_owned();
    tokio::spawn(async move {
        let mut last_error = None;
        let problems = LastingProblems::of("Nodes file");
        loop {
            tokio::select! {
                () = publish.closed() => return,
                () = folder.changed() => {}
            }
            let (path, writers) = (path.clone(), folder.writers());
            match tokio::task::spawn_blocking(move || read(&path, &writers)).await {
                Ok(Ok(None)) => {}
                Ok(Ok(Some(nodes))) => {
                    last_error = None;
                    problems.clear();
                    publish.send_if_modified(|known| {
                        let differs = *known != nodes;
                        *known = nodes;
                        differs
                    });
                }
                Ok(Err(error)) => {
                    let text = error.to_string();
                    if last_error.as_ref() != Some(&text) {
                        tracing::error!(error = %text, "nodes file is invalid; the previous version stays in use");
                        problems.set([format!("{text}; the previous version stays in use")]);
                        last_error = Some(text);
                    }
                }
                Err(_runtime_ends) => return,
            }
        }
    });
    Ok(nodes)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NodesFile {
    nodes: Vec<NodeEntry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct NodeEntry {
    name: Spanned<String>,
    ovsdb: Spanned<String>,
    openflow: Option<Spanned<String>>,
    encap_ip: Option<Spanned<String>>,
}

#[cfg(test)]
mod tests;
