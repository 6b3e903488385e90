//! Mutual TLS: a key and certificates from files, and the handshake in both directions.
//!
//! ```text
//! TlsFiles ── load ──▶ Tls ── to() / to_anyone() ──▶ TlsClient ── handshake ──▶ Secured
//!                       └─────────── accept ──────────────────────────────────▶ Secured
//! ```
//!
//! Certificates can be replaced while weft runs. Before every handshake, three `stat` calls show
//! whether the files have changed. If the new files do not fit together, the previous set stays in
//! use: a key may be replaced shortly before its certificate. Open streams end only if the CA of
//! their peer has left.
//!
//! Sessions are never resumed, so a peer shows its certificate every time.
//!
//! Must not: fall back to a connection that is not mutually authenticated.

mod failure;
mod files;
pub(crate) mod guests;
mod name;
mod secured;
mod trust;
mod verify;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, ClientConfig, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_rustls::{TlsConnector, TlsStream};
use tracing::{info, warn};

use self::failure::OwnCertificate;
pub use self::failure::TlsFailure;
pub(crate) use self::failure::date;
use self::files::{Material, Stamp};
pub use self::files::{TlsError, TlsFiles};
pub use self::name::{PeerName, PeerNameError};
pub use self::secured::PeerCertificate;
pub(crate) use self::secured::Secured;
use self::trust::Trust;
use self::verify::{ExpectedName, ServerVerifier};
use crate::callers::Callers;
use crate::lock;
use crate::remote::{Passive, Remote};

/// A private key, its certificate, and the CA certificates that peers are verified against.
///
/// Clones share their state. Two values are equal only if one is a clone of the other.
#[derive(Clone)]
pub struct Tls {
    inner: Arc<Inner>,
    /// Listeners for peers that dial this process. Each stays open while a [`TlsClient`] uses it.
    listeners: Arc<tokio::sync::Mutex<BTreeMap<Passive, Weak<Callers>>>>,
    /// See [`guests`].
    guests: Option<Arc<Tls>>,
}

/// How to connect to one peer: with which key and certificate, and which name the peer's
/// certificate must contain.
#[derive(Clone, Debug)]
pub struct TlsClient {
    tls: Tls,
    /// `None` accepts any certificate that the CA has signed.
    name: Option<PeerName>,
    /// Listeners that this client uses, and so keeps open.
    listeners: Arc<Mutex<Vec<Arc<Callers>>>>,
    peer_expiry: Arc<Mutex<Option<i64>>>,
    /// See [`for_second_dials`].
    is_second: bool,
}

struct Inner {
    files: TlsFiles,
    state: Mutex<State>,
    /// Places for the dials that run at the same time.
    dials: Semaphore,
    /// See [`for_second_dials`].
    second_dials: Semaphore,
    /// See [`give_way`].
    long_steps: Semaphore,
}

struct State {
    loaded: Arc<Loaded>,
    stamp: Stamp,
    /// When an open stream last compared the stamp.
    compared: Instant,
    /// The error that was logged last. It is not logged again until it changes.
    logged_error: Option<String>,
}

/// rustls configurations, built from one version of the files.
struct Loaded {
    own_certificate: Arc<OwnCertificate>,
    client_for_any: Arc<ClientConfig>,
    client_for_named: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    roots: Arc<RootCertStore>,
    /// Verifiers for the peers of open streams.
    servers: ServerVerifier,
    clients: Arc<dyn ClientCertVerifier>,
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// If a file cannot be used, or if key and certificate do not belong together.
    pub fn load(files: TlsFiles) -> Result<Tls, TlsError> {
        // Taken before reading, so that a change during the read is noticed at the next handshake.
        let stamp = files.stamp();
        let loaded = Arc::new(Loaded::new(&files)?);
        loaded.own_certificate.warn_if_expiring();
        let state = Mutex::new(State {
            loaded,
            stamp,
            compared: Instant::now(),
            logged_error: None,
        });
        Ok(Tls {
            inner: Arc::new(Inner {
                files,
                state,
                dials: Semaphore::new(DIALS_MAX),
                second_dials: Semaphore::new(DIALS_MAX),
                long_steps: Semaphore::new(1),
            }),
            listeners: Arc::default(),
            guests: None,
        })
    }

    /// Returns a client that accepts any peer with a certificate from the CA.
    #[must_use]
    pub fn to_anyone(&self) -> TlsClient {
        TlsClient {
            tls: self.clone(),
            name: None,
            peer_expiry: Arc::default(),
            listeners: Arc::default(),
            is_second: false,
        }
    }

    /// Returns a client that accepts only a peer with this name in its certificate.
    #[must_use]
    pub fn to(&self, name: PeerName) -> TlsClient {
        TlsClient {
            name: Some(name),
            ..self.to_anyone()
        }
    }

    /// Paths of the files that key and certificates are read from.
    #[must_use]
    pub fn files(&self) -> &TlsFiles {
        &self.inner.files
    }

    /// Reads the files again if they have changed, and returns the configurations to use now.
    async fn refresh(&self) -> Arc<Loaded> {
        let tls = self.clone();
        let refreshed = tokio::task::spawn_blocking(move || tls.refresh_blocking()).await;
        // The blocking task fails only while the runtime shuts down.
        refreshed.unwrap_or_else(|_| Arc::clone(&self.lock().loaded))
    }

    /// Like [`Tls::refresh`] on this thread, unless another stream has done that within `age`.
    fn loaded_within(&self, age: Duration) -> Arc<Loaded> {
        let mut state = self.lock();
        if state.compared.elapsed() < age {
            return Arc::clone(&state.loaded);
        }
        state.compared = Instant::now();
        drop(state);
        self.refresh_blocking()
    }

    fn refresh_blocking(&self) -> Arc<Loaded> {
        let files = &self.inner.files;
        let stamp = files.stamp();
        if self.lock().stamp == stamp {
            return Arc::clone(&self.lock().loaded);
        }
        let read = Loaded::new(files);
        let mut state = self.lock();
        state.stamp = stamp;
        match read {
            Ok(loaded) => {
                info!(certificate = %files.certificate.display(), "certificate files read again after a change");
                loaded.own_certificate.warn_if_expiring();
                state.loaded = Arc::new(loaded);
                state.logged_error = None;
            }
            Err(error) => {
                let text = error.to_string();
                if state.logged_error.as_ref() != Some(&text) {
                    warn!(%error, "changed certificate files cannot be used; the previous certificates stay in use");
                    state.logged_error = Some(text);
                }
            }
        }
        Arc::clone(&state.loaded)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.inner.state)
    }
}

impl TlsClient {
    /// Opens the port for a [`Remote::Caller`] before [`dial`](fn@crate::dial) waits there, so that
    /// the peer's first attempt succeeds.
    ///
    /// If the port cannot be opened, [`dial`](fn@crate::dial) returns the error. Other remotes are
    /// ignored, because they need no preparation.
    pub async fn expect(&self, remote: &Remote) {
        if let Remote::Caller { port, address } = remote {
            let (port, address) = (*port, *address);
            let _returned_by_dial = self.listener(&Passive::Ssl { port, address }).await;
        }
    }

    /// Expiry of the certificate that the peer has shown last, to this client or a clone. In
    /// seconds since the Unix epoch.
    #[must_use]
    pub fn peer_expiry(&self) -> Option<i64> {
        *lock(&self.peer_expiry)
    }

    fn note_expiry(&self, stream: &Secured) {
        *lock(&self.peer_expiry) = stream.peer_expiry();
    }

    /// Waits until this peer dials this process at `passive`. Cancel-safe.
    pub(crate) async fn await_call(&self, passive: &Passive) -> io::Result<Box<Secured>> {
        let listener = self.listener(passive).await?;
        let call = listener.next(self.name.clone()).await;
        call.inspect(|it| self.note_expiry(it))
            .map_err(io::Error::other)
    }

    /// Returns the listener at `passive`, which peers share, and opens it if there is none.
    async fn listener(&self, passive: &Passive) -> io::Result<Arc<Callers>> {
        let mut open = self.tls.listeners.lock().await;
        let listener = match open.get(passive).and_then(Weak::upgrade) {
            Some(listener) => listener,
            None => {
                let listener = Arc::new(Callers::listen(passive, self.tls.clone()).await?);
                open.insert(passive.clone(), Arc::downgrade(&listener));
                listener
            }
        };
        let mut used = lock(&self.listeners);
        if !used.iter().any(|other| Arc::ptr_eq(other, &listener)) {
            used.push(Arc::clone(&listener));
        }
        Ok(listener)
    }

    /// Waits for a place among the dials with this key, in the order of calls.
    pub(crate) async fn place_to_dial(&self) -> Option<SemaphorePermit<'_>> {
        let places = match self.is_second {
            true => &self.tls.inner.second_dials,
            false => &self.tls.inner.dials,
        };
        // The semaphore is never closed.
        places.acquire().await.ok()
    }

    /// Performs the handshake with a peer that this process has dialled.
    pub(crate) async fn handshake(&self, stream: TcpStream) -> Result<Secured, TlsFailure> {
        let loaded = self.tls.refresh().await;
        let (config, name) = match &self.name {
            Some(name) => (&loaded.client_for_named, name.server_name().clone()),
            None => (&loaded.client_for_any, unused_name()),
        };
        let connector = TlsConnector::from(Arc::clone(config));
        let own_certificate = Arc::clone(&loaded.own_certificate);
        match connector.connect(name, stream).await {
            Ok(stream) => {
                let stream = Secured::new(TlsStream::Client(stream), Trust::new(&self.tls, loaded));
                self.note_expiry(&stream);
                Ok(stream)
            }
            Err(error) => Err(TlsFailure::from_handshake(error, &own_certificate)),
        }
    }
}

/// Returns a client for a peer that has answered on another connection already. Its dials have
/// places of their own. Otherwise no peer would have both connections before all have the first.
#[must_use]
pub fn for_second_dials(mut client: TlsClient) -> TlsClient {
    client.is_second = true;
    client
}

/// Lets other tasks run before a step that computes for a millisecond or so. Of all connections
/// with one key, only one continues in each round of the runtime. So a short exchange does not wait
/// for all their steps at each of its own.
pub async fn give_way(tls: Option<&TlsClient>) {
    let Some(shared) = tls.map(|it| Arc::clone(&it.tls.inner)) else {
        return tokio::task::yield_now().await;
    };
    // A task of its own, so that a caller that waits for something else meanwhile keeps no place.
    let pass = tokio::spawn(async move {
        let _place = shared.long_steps.acquire().await;
        tokio::task::yield_now().await;
    });
    let _runtime_has_ended = pass.await;
}

/// Returns the algorithms, with AES-128 first as in Kubernetes. A start encrypts gigabytes of
/// flows, and AES-256 takes 14 rounds for each block instead of 10.
fn provider() -> CryptoProvider {
    #[expect(
        deprecated,
        reason = "no post-quantum key exchange: docs/reference/limits.md"
    )]
    let mut provider = rustls::crypto::ring::default_provider();
    let suites = &mut provider.cipher_suites;
    suites.sort_by_key(|it| it.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    provider
}

impl Loaded {
    fn new(files: &TlsFiles) -> Result<Loaded, TlsError> {
        let provider = Arc::new(provider());
        let material = Material::read(files, &provider)?;
        let unusable = |error: &dyn fmt::Display| TlsError::Unusable {
            path: files.certificate.clone(),
            problem: error.to_string(),
        };
        let resolver = Arc::new(SingleCertAndKey::from(material.identity));
        let roots = Arc::new(material.roots);
        let client = |expected| {
            client_config(&provider, &roots, &resolver, expected)
                .map(Arc::new)
                .map_err(|error| unusable(&error))
        };
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
                .build()
                .map_err(|error| unusable(&error))?;
        let server = server_config(
            &provider,
            Arc::clone(&verifier),
            Arc::clone(&resolver) as Arc<_>,
        )
        .map_err(|error| unusable(&error))?;
        Ok(Loaded {
            own_certificate: Arc::new(OwnCertificate {
                files: files.clone(),
                validity: material.validity,
            }),
            client_for_any: client(ExpectedName::Any)?,
            client_for_named: client(ExpectedName::Dialled)?,
            server: Arc::new(server),
            roots: Arc::clone(&roots),
            servers: ServerVerifier::new(roots, &provider, ExpectedName::Any),
            clients: verifier,
        })
    }
}

fn server_config(
    provider: &Arc<CryptoProvider>,
    verifier: Arc<dyn ClientCertVerifier>,
    resolver: Arc<dyn ResolvesServerCert>,
) -> Result<ServerConfig, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13, &TLS12])?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(resolver);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn client_config(
    provider: &Arc<CryptoProvider>,
    roots: &Arc<RootCertStore>,
    resolver: &Arc<SingleCertAndKey>,
    expected: ExpectedName,
) -> Result<ClientConfig, rustls::Error> {
    let verifier = ServerVerifier::new(Arc::clone(roots), provider, expected);
    let mut config = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13, &TLS12])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(Arc::clone(resolver) as Arc<_>);
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Ok(config)
}

impl PartialEq for Tls {
    fn eq(&self, other: &Tls) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
    }
}

impl Eq for Tls {}

impl PartialEq for TlsClient {
    fn eq(&self, other: &TlsClient) -> bool {
        self.tls == other.tls && self.name == other.name
    }
}

impl Eq for TlsClient {}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tls").field(&self.inner.files).finish()
    }
}

/// Returns a name that no certificate has, and that is not sent. rustls always requires one.
fn unused_name() -> ServerName<'static> {
    ServerName::from(IpAddr::V4(Ipv4Addr::UNSPECIFIED))
}

/// Returns the TLS error that a stream has wrapped in an I/O error, if there is one.
fn rustls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Returns whether an error means that the peer has closed the connection.
fn is_closed(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

/// Number of dials at a time. Each is followed by work such as reading a node's database.
const DIALS_MAX: usize = 16;
