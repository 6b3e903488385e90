//! Opening a stream to a remote.
//!
//! Dials over `ssl:` take turns. Thousands of handshakes at once would all end late, time out and
//! be repeated. A dial's time limit begins with its turn.
//!
//! Must not: retry. The caller decides how long to wait.

use std::io;
use std::pin::pin;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

use crate::peer_clock::wait_for_peer;
use crate::remote::{Passive, Remote};
use crate::tls::{TlsClient, TlsFailure, give_way};

/// An open connection that carries bytes in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Why no stream could be opened. The texts do not name the remote; the caller does.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The remote cannot be reached, or refuses the connection.
    #[error(transparent)]
    Connect(#[from] io::Error),
    /// The remote did not answer in time.
    #[error("no {awaited} within {after:?}")]
    Timeout {
        /// The missing answer, a noun such as `connection`.
        awaited: &'static str,
        /// The timeout that expired.
        after: Duration,
    },
    /// The remote needs TLS, and no key and certificates are configured.
    #[error(
        "ssl: needs a private key, a certificate and a CA certificate, and they are not given; weft pki --help shows how to create them"
    )]
    NoTls,
    /// The TLS handshake failed.
    #[error(transparent)]
    Tls(#[from] TlsFailure),
}

/// Opens a stream to a remote within `limit`, the TLS handshake included.
///
/// The limit does not include the wait for other dials with the same key, or delays of this
/// process.
///
/// A [`Remote::Caller`] connects by itself, and this function waits for it: at least 10 s, even if
/// `limit` is shorter.
///
/// `tls` is needed for `ssl:` remotes and callers, and ignored for others.
///
/// # Errors
/// See [`DialError`].
pub async fn dial(
    remote: &Remote,
    tls: Option<&TlsClient>,
    limit: Duration,
) -> Result<Box<dyn Stream>, DialError> {
    let late = || DialError::Timeout {
        awaited: "connection",
        after: limit,
    };
    match remote {
        Remote::Unix(path) => {
            let stream = wait_for_peer(limit, UnixStream::connect(path)).await;
            Ok(Box::new(stream.ok_or_else(late)??))
        }
        Remote::Tcp { host, port } => {
            let stream = wait_for_peer(limit, connect(host, *port)).await;
            Ok(Box::new(stream.ok_or_else(late)??))
        }
        Remote::Ssl { host, port } => {
            let tls = tls.ok_or(DialError::NoTls)?;
            let place = tls.place_to_dial().await;
            give_way(Some(tls)).await;
            let mut attempt = pin!(connect_securely(host, *port, tls, limit));
            if let Some(outcome) = wait_for_peer(TURN_MAX, &mut attempt).await {
                return outcome;
            }
            drop(place);
            attempt.await
        }
        Remote::Caller { port, address } => {
            let tls = tls.ok_or(DialError::NoTls)?;
            let (port, address) = (*port, *address);
            let (passive, after) = (Passive::Ssl { port, address }, limit.max(CALL_WAIT));
            let call = wait_for_peer(after, tls.await_call(&passive)).await;
            let awaited = "incoming connection from the peer";
            Ok(call.ok_or(DialError::Timeout { awaited, after })??)
        }
    }
}

async fn connect_securely(
    host: &str,
    port: u16,
    tls: &TlsClient,
    after: Duration,
) -> Result<Box<dyn Stream>, DialError> {
    let mut awaited = "connection";
    let attempt = async {
        let stream = connect(host, port).await?;
        awaited = "answer to the TLS handshake";
        Ok::<_, DialError>(tls.handshake(stream).await?)
    };
    let secured = wait_for_peer(after, attempt).await;
    Ok(Box::new(
        secured.ok_or(DialError::Timeout { awaited, after })??,
    ))
}

async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((host, port)).await?;
    // Writers already combine small messages. Nagle's algorithm would only add latency.
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Time after which a dial continues without its turn, so that dead peers delay others little.
const TURN_MAX: Duration = Duration::from_millis(250);
/// Minimum time to wait for a [`Remote::Caller`]. Open vSwitch pauses for at most 8 s between two
/// attempts to connect.
const CALL_WAIT: Duration = Duration::from_secs(10);
