//! Listening for incoming streams.
//!
//! Must not: perform a handshake while accepting, or a slow peer would delay the others. The task
//! that serves the peer does it.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

use crate::dial::{DialError, Stream};
use crate::places::{Place, Places};
use crate::remote::Passive;
use crate::tls::{PeerCertificate, Secured, Tls};

/// A bound listener. It closes when it is dropped, and the file of a Unix socket is then deleted.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
    tls: Option<Tls>,
    handshakes: Places,
}

#[derive(Debug)]
enum Socket {
    Unix {
        listener: UnixListener,
        path: PathBuf,
    },
    Tcp(TcpListener),
}

/// An accepted connection. With TLS, the handshake is still to come ([`Incoming::finish`]).
#[derive(Debug)]
pub struct Incoming(Arrived);

#[derive(Debug)]
enum Arrived {
    Unix(UnixStream),
    Tcp(TcpStream),
    Tls(TcpStream, Tls, Place),
}

impl Listener {
    /// Opens a listener. A socket file that a former process left behind is replaced. `tls` is
    /// needed for `pssl:`, and ignored for others.
    ///
    /// # Errors
    /// If the address cannot be bound, or `tls` is missing.
    pub async fn bind(passive: &Passive, tls: Option<Tls>) -> io::Result<Listener> {
        let (socket, tls) = match passive {
            Passive::Unix(path) => {
                if is_stale(path).await {
                    std::fs::remove_file(path)?;
                }
                let listener = UnixListener::bind(path)?;
                let path = path.clone();
                (Socket::Unix { listener, path }, None)
            }
            Passive::Tcp { port, address } => (Socket::Tcp(bind_tcp(*port, *address).await?), None),
            Passive::Ssl { port, address } => {
                let tls = tls.ok_or_else(|| io::Error::other(DialError::NoTls))?;
                (Socket::Tcp(bind_tcp(*port, *address).await?), Some(tls))
            }
        };
        Ok(Listener {
            socket,
            tls,
            handshakes: Places::default(),
        })
    }

    /// Returns the address that was given to [`Listener::bind`]; port 0 in it is replaced by the
    /// port that was bound.
    #[must_use]
    pub fn address(&self, passive: &Passive) -> Passive {
        let Socket::Tcp(listener) = &self.socket else {
            return passive.clone();
        };
        let bound = listener.local_addr().map(|bound| bound.port());
        let mut address = passive.clone();
        if let (Passive::Tcp { port, .. } | Passive::Ssl { port, .. }, Ok(bound)) =
            (&mut address, bound)
        {
            *port = bound;
        }
        address
    }

    /// Waits for the next connection. Returns it with a name for messages, such as
    /// `ssl:192.0.2.1:41234`. Cancel-safe.
    ///
    /// # Errors
    /// If the process has no file descriptor left, for example. The listener can still be used.
    pub async fn accept(&self) -> io::Result<(Incoming, String)> {
        match &self.socket {
            Socket::Unix { listener, path } => {
                let (stream, _) = listener.accept().await?;
                let name = format!("unix:{}", path.display());
                Ok((Incoming(Arrived::Unix(stream)), name))
            }
            Socket::Tcp(listener) => {
                let (stream, peer) = listener.accept().await?;
                stream.set_nodelay(true)?;
                Ok(match &self.tls {
                    None => (Incoming(Arrived::Tcp(stream)), format!("tcp:{peer}")),
                    Some(tls) => {
                        let place = self.handshakes.enter(peer.ip());
                        let arrived = Arrived::Tls(stream, tls.clone(), place);
                        (Incoming(arrived), format!("ssl:{peer}"))
                    }
                })
            }
        }
    }

    /// Returns whether peers may be on other machines. Such a peer can vanish without closing its
    /// connection.
    #[must_use]
    pub fn is_remote(&self) -> bool {
        matches!(self.socket, Socket::Tcp(_))
    }
}

impl Incoming {
    /// Performs the TLS handshake if the listener uses TLS, and returns the stream.
    ///
    /// # Errors
    /// If the handshake fails or takes longer than 5 s, or if a newer connection takes its place: a
    /// listener has a limited number of unfinished handshakes, in total and for each address.
    pub async fn finish(self) -> Result<Box<dyn Stream>, DialError> {
        match self.0 {
            Arrived::Unix(stream) => Ok(Box::new(stream)),
            Arrived::Tcp(stream) => Ok(Box::new(stream)),
            Arrived::Tls(..) => Ok(Box::new(self.secure().await?)),
        }
    }

    /// Same as [`Incoming::finish`], but only for TLS. Returns the type that gives access to the
    /// peer's certificate.
    pub(crate) async fn secure(self) -> Result<Secured, DialError> {
        let Arrived::Tls(stream, tls, place) = self.0 else {
            return Err(DialError::NoTls);
        };
        let secured = tokio::select! {
            secured = tokio::time::timeout(HANDSHAKE_MAX, tls.accept(stream)) => secured,
            () = place.lost() => {
                let problem = "no TLS handshake before newer connections needed its place";
                return Err(io::Error::other(problem).into());
            }
        };
        let late = |_| DialError::Timeout {
            awaited: "TLS handshake",
            after: HANDSHAKE_MAX,
        };
        Ok(secured.map_err(late)??)
    }
}

/// Like [`Incoming::finish`]. Also returns the peer's certificate if it is a guest.
///
/// # Errors
/// The same.
pub async fn admit(
    incoming: Incoming,
) -> Result<(Box<dyn Stream>, Option<PeerCertificate>), DialError> {
    if !matches!(incoming.0, Arrived::Tls(..)) {
        return Ok((incoming.finish().await?, None));
    }
    let secured = incoming.secure().await?;
    let guest = secured.is_guest.then(|| secured.certificate());
    Ok((Box::new(secured), guest))
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Socket::Unix { path, .. } = &self.socket {
            // The file may be deleted already.
            let _ = std::fs::remove_file(path);
        }
    }
}

async fn bind_tcp(port: u16, address: Option<IpAddr>) -> io::Result<TcpListener> {
    if let Some(address) = address {
        return TcpListener::bind((address, port)).await;
    }
    // One socket serves both families where the host has IPv6.
    match TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
        Ok(listener) => Ok(listener),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Err(error),
        Err(_) => TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await,
    }
}

/// Returns whether the file is a socket on which no process listens.
async fn is_stale(path: &Path) -> bool {
    let is_socket = std::fs::symlink_metadata(path).is_ok_and(|meta| meta.file_type().is_socket());
    is_socket
        && matches!(UnixStream::connect(path).await, Err(error) if error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Maximum duration of a handshake, which takes two round trips. A silent peer must not keep a
/// connection open for longer.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
