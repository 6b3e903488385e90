//! Ends an open stream when the CA of its peer leaves the file of CAs.
//!
//! A stream checks that when it is used, at most once a second. An idle one needs no timer, because
//! it passes nothing before the next check.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::UnixTime;
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::{Loaded, Tls, unused_name};

/// The files by which a peer was last accepted.
pub(super) struct Trust {
    tls: Tls,
    pub(super) loaded: Arc<Loaded>,
    /// Time of the handshake. A certificate that expires later ends no stream.
    shown: UnixTime,
    checked: Instant,
}

impl Trust {
    pub(super) fn new(tls: &Tls, loaded: Arc<Loaded>) -> Trust {
        Trust {
            tls: tls.clone(),
            loaded,
            shown: UnixTime::now(),
            checked: Instant::now(),
        }
    }

    /// Fails if the current CAs would not have accepted the stream's peer.
    pub(super) fn check(&mut self, stream: &TlsStream<TcpStream>) -> io::Result<()> {
        if self.checked.elapsed() < INTERVAL {
            return Ok(());
        }
        let now = self.tls.loaded_within(INTERVAL);
        if !Arc::ptr_eq(&now, &self.loaded) && !self.is_accepted(stream, &now) {
            return Err(io::Error::other(format!(
                "the CA of the peer's certificate has left {}; the peer needs a new certificate",
                self.tls.files().ca_certificate.display()
            )));
        }
        (self.loaded, self.checked) = (now, Instant::now());
        Ok(())
    }

    pub(super) fn is_accepted(&self, stream: &TlsStream<TcpStream>, by: &Loaded) -> bool {
        let Some([own, chain @ ..]) = stream.get_ref().1.peer_certificates() else {
            return false;
        };
        let (name, time) = (unused_name(), self.shown);
        match stream {
            TlsStream::Client(_) => by
                .servers
                .verify_server_cert(own, chain, &name, &[], time)
                .is_ok(),
            TlsStream::Server(_) => by.clients.verify_client_cert(own, chain, time).is_ok(),
        }
    }
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tls.fmt(f)
    }
}

const INTERVAL: Duration = Duration::from_secs(1);
