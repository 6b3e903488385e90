//! A simulated node: its certificate, its database, its switch, and how it behaves.

use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use weft_ovsdb::Server;
use weft_stream::PeerName;
use weft_stream::pki::{Issued, Period, Subject};

use crate::database::{Attachment, NodeDatabase};
use crate::switch::{Activity, Switch, record};
use crate::{Simulator, lock};

/// A node of a [`Simulator`]. It runs until the simulator is dropped.
pub struct Node {
    served: Arc<Served>,
    database: NodeDatabase,
    address: SocketAddrV4,
    /// The thread of its database's connections after a restart.
    restarted: Handle,
}

/// How a node treats its controllers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Behaviour {
    /// The node works.
    Healthy,
    /// The switch takes this long to commit a bundle, and reads nothing meanwhile.
    Slow(Duration),
    /// The switch keeps its connections, and neither reads nor replies. The database works.
    Hung,
    /// The node closes all connections, also new ones. It loses its flows and keeps its rows.
    Dead,
    /// The switch acknowledges bundles, and does not apply them.
    Lying,
}

/// The part of a node that its connections use.
pub(crate) struct Served {
    pub(crate) database: Server,
    pub(crate) switch: Mutex<Switch>,
    pub(crate) behaviour: watch::Sender<Behaviour>,
    pub(crate) life: Mutex<Life>,
    pub(crate) tls: TlsAcceptor,
}

/// The time from a start of a node to its death.
#[derive(Clone)]
pub(crate) struct Life {
    /// Cancelled once the node is dead.
    pub(crate) token: CancellationToken,
    /// The thread of its database's connections.
    pub(crate) databases: Handle,
}

impl Life {
    fn new(databases: &Handle) -> Life {
        Life {
            token: CancellationToken::new(),
            databases: databases.clone(),
        }
    }
}

impl Node {
    pub(crate) async fn start(
        simulator: &Simulator,
        name: &str,
        address: SocketAddrV4,
    ) -> Result<Node> {
        let subject = Subject::Node(PeerName::new(name)?);
        let issued = simulator.authority.issue(&subject, Period::days(365))?;
        let (ip, runtime) = (IpAddr::V4(*address.ip()), simulator.databases.handle());
        let database = NodeDatabase::start(simulator.schema.clone(), name, ip, runtime).await?;
        let served = Arc::new(Served {
            database: database.server().clone(),
            switch: Mutex::new(Switch::new(
                address.ip().to_bits().into(),
                database.ofports(),
            )),
            behaviour: watch::Sender::new(Behaviour::Healthy),
            life: Mutex::new(Life::new(runtime)),
            tls: acceptor(&issued, &simulator.controllers_ca)?,
        });
        lock(&simulator.shared.nodes).insert(ip, served.clone());
        Ok(Node {
            served,
            database,
            address,
            restarted: simulator.restarted.handle().clone(),
        })
    }

    /// Returns the address of the database, with the port that was bound.
    #[must_use]
    pub fn database_address(&self) -> SocketAddrV4 {
        self.address
    }

    /// Records the mode policy-only, as the set-up of a node does.
    ///
    /// # Errors
    /// If the database refuses the transaction.
    pub async fn set_policy_only(&self) -> Result<()> {
        lock(&self.served.switch).lacks_host = true;
        self.database.set_policy_only().await
    }

    /// Attaches interfaces in one transaction, as the CNI plugin does. Each receiver gets the time
    /// at which a controller marks its interface as installed.
    ///
    /// # Errors
    /// If an interface with one of the names exists.
    pub async fn attach(
        &self,
        attachments: &[Attachment],
    ) -> Result<Vec<oneshot::Receiver<Instant>>> {
        self.database.attach(attachments).await
    }

    /// Removes an interface, if it exists.
    ///
    /// # Errors
    /// If the database refuses the transaction.
    pub async fn detach(&self, interface: &str) -> Result<()> {
        self.database.detach(interface).await
    }

    /// Reports a first TCP connection to an interface. Once a controller has installed an entry for
    /// it, that entry counts one more each second.
    ///
    /// # Errors
    /// If the interface has no OpenFlow port.
    pub fn receive_connection(
        &self,
        interface: &str,
        from: Ipv4Addr,
        to: SocketAddrV4,
    ) -> Result<()> {
        let ofport = self.database.ofport(interface);
        let ofport = ofport.with_context(|| format!("{interface} has no OpenFlow port"))?;
        lock(&self.served.switch).punt(&record::report(ofport, from, to));
        Ok(())
    }

    /// Returns the number of attached interfaces that no controller has marked as installed.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.database.waiting()
    }

    /// Returns the size of the switch's tables, and the work that it has done.
    #[must_use]
    pub fn activity(&self) -> Activity {
        lock(&self.served.switch).activity()
    }

    /// Changes the behaviour. After [`Behaviour::Dead`], any other one restarts the node.
    ///
    /// # Errors
    /// None.
    pub async fn behave(&self, behaviour: Behaviour) -> Result<()> {
        let before = self.served.behaviour.send_replace(behaviour);
        if behaviour == Behaviour::Dead {
            lock(&self.served.life).token.cancel();
            lock(&self.served.switch).crash();
        } else if before == Behaviour::Dead {
            *lock(&self.served.life) = Life::new(&self.restarted);
        }
        Ok(())
    }
}

/// Returns the node's side of mutual TLS. A `weft_stream::Listener` has only one certificate.
fn acceptor(own: &Issued, controllers_ca: &str) -> Result<TlsAcceptor> {
    #[expect(deprecated, reason = "the same provider as weft's")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(controllers_ca.as_bytes())?)?;
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier.build()?)
        .with_single_cert(
            vec![CertificateDer::from_pem_slice(own.certificate.as_bytes())?],
            PrivateKeyDer::from_pem_slice(own.private_key.reveal().as_bytes())?,
        )?;
    config.send_tls13_tickets = 0;
    Ok(TlsAcceptor::from(Arc::new(config)))
}
