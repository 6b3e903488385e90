//! Simulated nodes: thousands in one process, each with the two interfaces of Open vSwitch.
//!
//! ```text
//!  controller ─ TLS ─▶ a listener for each node ─▶ database: weft's OVSDB server, the real schema
//!             ─ TLS ─▶ one listener for all ─────▶ connection ─▶ switch ─▶ tables ─▶ pool
//! ```
//!
//! A node keeps its flows, groups and meters, and lists them again. It can be slow, hang, die or
//! lie ([`Behaviour`]). All switches share one thread and all databases another, so a large bundle
//! delays no database. A restarted database is served by a third, because on real machines its
//! handshake and its first rows delay no other node. `tests/main.rs` compares a node with a real
//! Open vSwitch.
//!
//! A switch differs from a real one in these ways:
//! - It forwards no packet, so its counters are 0. It only answers the probes of its host, and
//!   counts [connections](Node::receive_connection).
//! - It lists flows with the bytes that it has received, and compares matches as bytes.
//! - It checks no action, apart from the groups and meters that a flow uses.
//! - No flow and no bundle expires.
//!
//! Must not: ignore a request that it does not simulate ([`Simulator::unsupported`]).

mod connection;
mod database;
mod node;
mod switch;

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr, SocketAddrV4};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, Result};
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::runtime::{Builder, Runtime};
use weft_ovsdb::DatabaseSchema;
use weft_stream::pki::Authority;

pub use crate::database::Attachment;
pub use crate::node::{Behaviour, Node};
pub use crate::switch::Activity;

/// The threads, the listener and the pool of entries that all nodes share.
///
/// Dropping it ends all nodes. That blocks, so it must happen outside of async code.
pub struct Simulator {
    /// Runs all OpenFlow connections.
    _switches: Runtime,
    databases: Runtime,
    /// Runs the connections of databases that have restarted.
    restarted: Runtime,
    shared: Arc<Shared>,
    openflow_port: u16,
    schema: DatabaseSchema,
    /// Signs the certificates of nodes.
    authority: Authority,
    /// Holds the keys and certificates.
    directory: TempDir,
}

#[derive(Default)]
struct Shared {
    pool: Mutex<switch::Pool>,
    /// The dialled address selects the node. A listener for each would take a file descriptor.
    bridges: Mutex<HashMap<IpAddr, Arc<node::Bridge>>>,
}

impl Simulator {
    /// Listens for OpenFlow at `address`. Nodes get certificates from `nodes_ca`, and accept
    /// controllers with one from the CA that has the PEM certificate `controllers_ca`.
    ///
    /// # Errors
    /// If the address is in use, or Open vSwitch's schema is not installed.
    pub fn start(address: SocketAddrV4, nodes_ca: Authority, controllers_ca: &str) -> Result<Self> {
        let schema = std::fs::read_to_string(SCHEMA)
            .with_context(|| format!("cannot read {SCHEMA}; install Open vSwitch"))?;
        let directory = TempDir::with_prefix("weft-simulator-")?;
        std::fs::write(directory.path().join(CONTROLLERS_CA), controllers_ca)?;
        let (switches, shared) = (thread("switches")?, Arc::<Shared>::default());
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        // Otherwise the kernel of this one machine would buffer whole bundles for all nodes.
        socket.set_recv_buffer_size(SOCKET_BYTES)?;
        socket.set_send_buffer_size(SOCKET_BYTES)?;
        socket
            .bind(SocketAddr::V4(address))
            .with_context(|| format!("cannot listen at {address}"))?;
        let openflow_port = socket.local_addr()?.port();
        let listener = {
            let _entered = switches.enter();
            socket.listen(BACKLOG)?
        };
        switches.spawn(connection::accept(listener, shared.clone()));
        Ok(Simulator {
            _switches: switches,
            databases: thread("databases")?,
            restarted: thread("restarted")?,
            shared,
            openflow_port,
            schema: DatabaseSchema::parse(&schema).context(SCHEMA)?,
            authority: nodes_ca,
            directory,
        })
    }

    /// Adds a node with an integration bridge and no flows. Its database listens at `database`,
    /// and its switch at the same IP address.
    ///
    /// # Errors
    /// If `name` is no DNS name, or the address cannot be bound.
    pub async fn add_node(&self, name: &str, database: SocketAddrV4) -> Result<Node> {
        let node = Node::start(self, name, database).await;
        node.with_context(|| format!("simulated node {name}"))
    }

    /// Returns the port of all switches.
    #[must_use]
    pub fn openflow_port(&self) -> u16 {
        self.openflow_port
    }

    /// Describes the kinds of requests that were refused only because they are not simulated.
    #[must_use]
    pub fn unsupported(&self) -> BTreeSet<String> {
        lock(&self.shared.pool).unsupported.clone()
    }
}

fn thread(name: &str) -> std::io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name(name)
        .enable_all()
        .build()
}

/// Locks a mutex. A panic in one connection must not end the others.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const SCHEMA: &str = "/usr/share/openvswitch/vswitch.ovsschema";
/// Name of the file with the CA that nodes trust.
const CONTROLLERS_CA: &str = "controllers-ca.pem";
const SOCKET_BYTES: u32 = 128 << 10;
/// A controller may dial all nodes at once.
const BACKLOG: u32 = 16_384;
