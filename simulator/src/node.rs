//! A simulated node: its certificate, its database, its switch, and how it behaves.

use std::fs;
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
use weft_ovsdb::{Access, ListenOptions, Listening, Passive};
use weft_stream::pki::{Period, Subject};
use weft_stream::{PeerName, Tls, TlsFiles};

use crate::database::{Attachment, NodeDatabase};
use crate::switch::{Activity, Switch, record};
use crate::{CONTROLLERS_CA, Simulator, lock};

/// A node of a [`Simulator`]. It runs until the simulator is dropped.
pub struct Node {
    bridge: Arc<Bridge>,
    database: NodeDatabase,
    address: SocketAddrV4,
    tls: Tls,
    /// The thread of its database's connections after a restart.
    restarted: Handle,
    /// The database's listener. `None` while the node is dead.
    listening: Mutex<Option<(Listening, CancellationToken)>>,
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
    /// The node closes all connections and accepts none. It loses its flows and keeps its rows.
    Dead,
    /// The switch acknowledges bundles, and does not apply them.
    Lying,
}

/// The part of a node that OpenFlow connections use.
pub(crate) struct Bridge {
    pub(crate) switch: Mutex<Switch>,
    pub(crate) behaviour: watch::Sender<Behaviour>,
    /// Cancelled while the node is dead. Each life of the node has its own.
    pub(crate) life: Mutex<CancellationToken>,
    pub(crate) tls: TlsAcceptor,
}

impl Node {
    pub(crate) async fn start(
        simulator: &Simulator,
        name: &str,
        address: SocketAddrV4,
    ) -> Result<Node> {
        let subject = Subject::Node(PeerName::new(name)?);
        let issued = simulator.authority.issue(&subject, Period::days(365))?;
        let directory = simulator.directory.path();
        let files = TlsFiles {
            private_key: directory.join(format!("{name}.key")),
            certificate: directory.join(format!("{name}.crt")),
            ca_certificate: directory.join(CONTROLLERS_CA),
        };
        fs::write(&files.private_key, issued.private_key.reveal())?;
        fs::write(&files.certificate, &issued.certificate)?;
        let ip = IpAddr::V4(*address.ip());
        let bridge = Arc::new(Bridge {
            switch: Mutex::new(Switch::new(address.ip().to_bits().into())),
            behaviour: watch::Sender::new(Behaviour::Healthy),
            life: Mutex::default(),
            tls: acceptor(&files)?,
        });
        let runtime = simulator.databases.handle().clone();
        let mut node = Node {
            database: NodeDatabase::start(simulator.schema.clone(), name, ip, &runtime).await?,
            bridge: bridge.clone(),
            address,
            tls: Tls::load(files)?,
            restarted: simulator.restarted.handle().clone(),
            listening: Mutex::default(),
        };
        let port = node.listen(&runtime).await?;
        node.address.set_port(port);
        lock(&simulator.shared.bridges).insert(ip, bridge);
        Ok(node)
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
        lock(&self.bridge.switch).lacks_host = true;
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
        lock(&self.bridge.switch).punt(&record::report(ofport, from, to));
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
        lock(&self.bridge.switch).activity()
    }

    /// Changes the behaviour. After [`Behaviour::Dead`], any other one restarts the node.
    ///
    /// # Errors
    /// If the database's address cannot be bound again.
    pub async fn behave(&self, behaviour: Behaviour) -> Result<()> {
        let before = self.bridge.behaviour.send_replace(behaviour);
        if behaviour == Behaviour::Dead {
            lock(&self.bridge.life).cancel();
            lock(&self.bridge.switch).crash();
            let listening = lock(&self.listening).take();
            if let Some((listening, cancel)) = listening {
                cancel.cancel();
                listening.join().await;
            }
        } else if before == Behaviour::Dead {
            *lock(&self.bridge.life) = CancellationToken::new();
            self.listen(&self.restarted).await?;
        }
        Ok(())
    }

    /// Opens the database's listener, and returns its port.
    async fn listen(&self, runtime: &Handle) -> Result<u16> {
        let passive = Passive::Ssl {
            port: self.address.port(),
            address: Some(IpAddr::V4(*self.address.ip())),
        };
        let options = ListenOptions {
            access: Access::ReadWrite,
            tls: Some(self.tls.clone()),
        };
        let (server, cancel) = (self.database.server().clone(), CancellationToken::new());
        let cancelled = cancel.clone();
        let listen = async move { server.listen_with(passive, options, cancelled).await };
        let listening = runtime.spawn(listen).await??;
        let port = match listening.address() {
            Passive::Ssl { port, .. } => *port,
            _ => self.address.port(),
        };
        *lock(&self.listening) = Some((listening, cancel));
        Ok(port)
    }
}

/// Returns the switch's side of mutual TLS. A `weft_stream::Listener` has only one certificate.
fn acceptor(files: &TlsFiles) -> Result<TlsAcceptor> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&files.ca_certificate)?)?;
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier.build()?)
        .with_single_cert(
            vec![CertificateDer::from_pem_file(&files.certificate)?],
            PrivateKeyDer::from_pem_file(&files.private_key)?,
        )?;
    config.send_tls13_tickets = 0;
    Ok(TlsAcceptor::from(Arc::new(config)))
}
