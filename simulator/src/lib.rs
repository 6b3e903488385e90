//! Simulated nodes: thousands in one process, each with the two interfaces of Open vSwitch.
//!
//! ```text
//!  controller ─ TLS ─▶ one listener for all ─▶ database: weft's OVSDB server, the real schema
//!             ─ TLS ─▶ one listener for all ─▶ connection ─▶ switch ─▶ tables ─▶ pool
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
mod listener;
mod node;
mod switch;

use std::collections::{BTreeSet, HashMap, hash_map::Entry};
use std::net::{IpAddr, SocketAddrV4};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, Result};
use tokio::runtime::{Builder, Runtime};
use weft_ovsdb::DatabaseSchema;
use weft_stream::pki::Authority;

pub use crate::database::Attachment;
pub use crate::node::{Behaviour, Node};
pub use crate::switch::Activity;

/// The threads, the listeners and the pool of entries that all nodes share.
///
/// Dropping it ends all nodes. That blocks, so it must happen outside of async code.
pub struct Simulator {
    /// Runs all OpenFlow connections.
    _switches: Runtime,
    databases: Runtime,
    /// Runs the connections of databases that have restarted.
    restarted: Runtime,
    shared: Arc<Shared>,
    openflow: SocketAddrV4,
    /// The ports at which databases listen, by the requested ones. Only 0 differs from its port.
    database_ports: Mutex<HashMap<u16, u16>>,
    schema: DatabaseSchema,
    /// Signs the certificates of nodes.
    authority: Authority,
    /// The PEM certificate of the CA that nodes trust.
    controllers_ca: String,
}

#[derive(Default)]
struct Shared {
    pool: Mutex<switch::Pool>,
    /// The dialled address selects the node. A listener for each would take a file descriptor.
    nodes: Mutex<HashMap<IpAddr, Arc<node::Served>>>,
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
        let (switches, shared) = (thread("switches")?, Arc::<Shared>::default());
        let port = listener::for_switches(address, &switches, &shared)?;
        Ok(Simulator {
            _switches: switches,
            databases: thread("databases")?,
            restarted: thread("restarted")?,
            shared,
            openflow: SocketAddrV4::new(*address.ip(), port),
            database_ports: Mutex::default(),
            schema: DatabaseSchema::parse(&schema).context(SCHEMA)?,
            authority: nodes_ca,
            controllers_ca: controllers_ca.to_owned(),
        })
    }

    /// Adds a node with an integration bridge and no flows. Its database listens at `database`,
    /// and its switch at the same IP address.
    ///
    /// # Errors
    /// If `name` is no DNS name, or the address cannot be bound.
    pub async fn add_node(&self, name: &str, database: SocketAddrV4) -> Result<Node> {
        let database = SocketAddrV4::new(*database.ip(), self.listen(database.port())?);
        let node = Node::start(self, name, database).await;
        node.with_context(|| format!("simulated node {name}"))
    }

    /// Opens the listener for all databases with a port, unless it is open. Returns its port.
    fn listen(&self, port: u16) -> Result<u16> {
        match lock(&self.database_ports).entry(port) {
            Entry::Occupied(bound) => Ok(*bound.get()),
            Entry::Vacant(place) => {
                let address = SocketAddrV4::new(*self.openflow.ip(), port);
                let bound = listener::for_databases(address, &self.databases, &self.shared)?;
                Ok(*place.insert(bound))
            }
        }
    }

    /// Returns the port of all switches.
    #[must_use]
    pub fn openflow_port(&self) -> u16 {
        self.openflow.port()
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
