//! Lets a listener accept the peers of a second CA, which its server gives fewer rights.
//!
//! Invariant: a peer is a *guest* unless the listener's own CAs accept it.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::server::WebPkiClientVerifier;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsStream};

use super::trust::Trust;
use super::{Loaded, Secured, Tls, TlsFailure, server_config};

/// Returns certificates for a listener that also accepts the peers of `guests`.
#[must_use]
pub fn with_guests(tls: Tls, guests: Option<Tls>) -> Tls {
    let guests = guests.map(Arc::new);
    Tls { guests, ..tls }
}

impl Tls {
    /// Performs the handshake with a peer that has dialled this process.
    pub(crate) async fn accept(&self, stream: TcpStream) -> Result<Secured, TlsFailure> {
        let own = Trust::new(self, self.refresh().await);
        let guests = match &self.guests {
            Some(guests) => Some(Trust::new(guests, guests.refresh().await)),
            None => None,
        };
        let both = guests
            .as_ref()
            .and_then(|it| for_both(&own.loaded, &it.loaded));
        let acceptor = both.unwrap_or_else(|| Arc::clone(&own.loaded.server).into());
        let explain = |error| TlsFailure::from_handshake(error, &own.loaded.own_certificate);
        let stream = TlsStream::Server(acceptor.accept(stream).await.map_err(explain)?);
        let guests = guests.filter(|_| !own.is_accepted(&stream, &own.loaded));
        let is_guest = guests.is_some();
        let mut secured = Secured::new(stream, guests.unwrap_or(own));
        secured.is_guest = is_guest;
        Ok(secured)
    }
}

/// Returns an acceptor that shows the certificate of `own`, and trusts the CAs of both.
fn for_both(own: &Loaded, guests: &Loaded) -> Option<TlsAcceptor> {
    let provider = own.server.crypto_provider();
    let roots = own.roots.roots.iter().chain(&guests.roots.roots);
    let roots = Arc::new(RootCertStore::from_iter(roots.cloned()));
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(provider));
    let resolver = Arc::clone(&own.server.cert_resolver);
    let config = server_config(provider, verifier.build().ok()?, resolver).ok()?;
    Some(Arc::new(config).into())
}
