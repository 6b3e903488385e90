//! An open TLS stream that explains its errors.
//!
//! Must not: hide the end of the stream, from which a reader detects a message that was cut off.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, ProtocolVersion};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::failure::{OwnCertificate, TlsFailure, names};
use super::name::PeerName;
use super::trust::Trust;
use super::{is_closed, rustls_error, unused_name};

/// A stream after the TLS handshake.
#[derive(Debug)]
pub(crate) struct Secured {
    stream: TlsStream<TcpStream>,
    own_certificate: Arc<OwnCertificate>,
    trust: Trust,
    /// The peer may still refuse this process's certificate. In TLS 1.3 a client learns of that
    /// only after the handshake.
    may_be_refused: bool,
    /// True if only the CA of the listener's guests has accepted the peer.
    pub(crate) is_guest: bool,
}

/// The certificate that a peer has shown.
#[derive(Clone, Debug)]
pub struct PeerCertificate(Option<CertificateDer<'static>>);

impl PeerCertificate {
    /// Returns whether it is a certificate of the node with this name.
    #[must_use]
    pub fn is_of(&self, node: &str) -> bool {
        PeerName::new(node).is_ok_and(|it| self.verify(it.server_name()).is_ok())
    }

    fn verify(&self, name: &ServerName<'_>) -> Result<(), Error> {
        let certificate = self.0.as_ref().ok_or(Error::NoCertificatesPresented)?;
        verify_server_name(&ParsedCertificate::try_from(certificate)?, name)
    }
}

impl Secured {
    pub(super) fn new(stream: TlsStream<TcpStream>, trust: Trust) -> Secured {
        let version = stream.get_ref().1.protocol_version();
        let may_be_refused =
            matches!(stream, TlsStream::Client(_)) && version == Some(ProtocolVersion::TLSv1_3);
        Secured {
            stream,
            own_certificate: Arc::clone(&trust.loaded.own_certificate),
            trust,
            may_be_refused,
            is_guest: false,
        }
    }

    /// Returns the peer's address.
    pub(crate) fn peer(&self) -> io::Result<SocketAddr> {
        self.stream.get_ref().0.peer_addr()
    }

    /// Returns the expiry of the peer's certificate, in seconds since the Unix epoch.
    pub(super) fn peer_expiry(&self) -> Option<i64> {
        let shown = self.stream.get_ref().1.peer_certificates()?.first()?;
        let (_, certificate) = x509_parser::parse_x509_certificate(shown).ok()?;
        Some(certificate.validity().not_after.timestamp())
    }

    /// Returns the peer's certificate.
    pub(crate) fn certificate(&self) -> PeerCertificate {
        let shown = self.stream.get_ref().1.peer_certificates();
        PeerCertificate(shown.and_then(<[_]>::first).cloned())
    }

    /// Returns whether the peer's certificate contains this name.
    pub(crate) fn has_name(&self, name: &PeerName) -> bool {
        self.certificate().verify(name.server_name()).is_ok()
    }

    /// Lists the names in the peer's certificate, for messages.
    pub(crate) fn names(&self) -> String {
        // rustls lists the names only when verification fails, so a name is verified that no
        // certificate has.
        let unused = unused_name();
        match self.certificate().verify(&unused) {
            Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                presented,
                ..
            })) => names(&presented),
            _ => unused.to_str().into_owned(),
        }
    }

    /// Returns the error with its cause, or `None` if the peer has merely ended the stream.
    fn explain(&self, error: io::Error) -> Option<io::Error> {
        if let Some(cause) = rustls_error(&error) {
            return Some(io::Error::other(TlsFailure::from_rustls(
                cause,
                &self.own_certificate,
            )));
        }
        let is_end = is_closed(&error);
        match error.kind() {
            _ if is_end && self.may_be_refused => Some(io::Error::other(self.closed_at_once())),
            // The peer closed without `close_notify`, as when its process is killed. Readers detect
            // a truncated message themselves.
            io::ErrorKind::UnexpectedEof => None,
            _ => Some(error),
        }
    }

    fn check_trust(&mut self) -> io::Result<()> {
        self.trust.check(&self.stream)
    }

    fn closed_at_once(&self) -> TlsFailure {
        TlsFailure::ClosedAtOnce {
            certificate: self.own_certificate.files.certificate.clone(),
        }
    }

    /// Explains a failed write. If the peer sent an alert before it closed, the alert is the cause;
    /// the write error only shows that the connection is closed.
    fn explain_write(&mut self, cx: &mut Context<'_>, error: io::Error) -> io::Error {
        let mut unread = [0; 1024];
        if self.may_be_refused
            && let Poll::Ready(Err(alert)) =
                Pin::new(&mut self.stream).poll_read(cx, &mut ReadBuf::new(&mut unread))
            && let Some(cause) = rustls_error(&alert)
        {
            return io::Error::other(TlsFailure::from_rustls(cause, &self.own_certificate));
        }
        let kind = error.kind();
        self.explain(error).unwrap_or_else(|| kind.into())
    }
}

impl AsyncRead for Secured {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_trust()?;
        let before = buffer.filled().len();
        Poll::Ready(
            match ready!(Pin::new(&mut self.stream).poll_read(cx, buffer)) {
                Ok(()) if buffer.filled().len() > before => {
                    self.may_be_refused = false;
                    Ok(())
                }
                Ok(()) if self.may_be_refused && buffer.remaining() > 0 => {
                    Err(io::Error::other(self.closed_at_once()))
                }
                Ok(()) => Ok(()),
                Err(error) => self.explain(error).map_or(Ok(()), Err),
            },
        )
    }
}

impl AsyncWrite for Secured {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_trust()?;
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes));
        Poll::Ready(written.map_err(|error| self.explain_write(cx, error)))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_trust()?;
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, slices));
        Poll::Ready(written.map_err(|error| self.explain_write(cx, error)))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = ready!(Pin::new(&mut self.stream).poll_flush(cx));
        Poll::Ready(flushed.map_err(|error| self.explain_write(cx, error)))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
