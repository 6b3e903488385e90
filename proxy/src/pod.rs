//! The sockets of the proxy in a pod that `manifests/base/proxy.sh` has prepared.
//!
//! nftables gives each first leg to a transparent listener, so the socket's local address is the
//! server's. The socket's mark is the ticket. Transparent sockets need the capability `NET_RAW`.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use weft_requests::internal::{Report, Rules};

use crate::limits::{BACKLOG, Limits};
use crate::network::{FirstLeg, Network};
use crate::record::Collector;
use crate::server::serve;

/// The bits in which the source port of a second leg differs from the client's.
///
/// Replicas need no coordination, because different first legs give different second legs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortMask(u16);

impl PortMask {
    /// The mask of the proxy for ingress rules.
    pub const INGRESS: Self = Self(1);
    /// The mask of the proxy for egress rules.
    pub const EGRESS: Self = Self(3);
}

/// Why the proxy cannot start.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot listen on {address}: {source}; run one proxy in each pod, with the capability NET_RAW"
)]
pub struct ListenError {
    address: SocketAddr,
    source: io::Error,
}

/// Runs the proxy in this pod until `stop` is cancelled and its connections have ended.
///
/// `rules` is `None` until the first rules are known. From then until the shutdown, the proxy
/// accepts readiness probes on [`PROBE_PORT`].
///
/// # Errors
/// If a listener cannot be opened.
pub async fn run(
    mask: PortMask,
    mut rules: watch::Receiver<Option<Rules>>,
    limits: Limits,
    stop: CancellationToken,
) -> Result<(), ListenError> {
    let loopback = (Ipv4Addr::LOCALHOST, Ipv6Addr::LOCALHOST);
    let listeners = Listeners::open(loopback, PORT, transparent)?;
    // After a restart, the switch may send connections at once. They wait in the listeners.
    let has_rules = async { rules.wait_for(Option::is_some).await.is_ok() };
    if stop.run_until_cancelled(has_rules).await != Some(true) {
        return Ok(());
    }
    let any = (Ipv4Addr::UNSPECIFIED, Ipv6Addr::UNSPECIFIED);
    let probes = Listeners::open(any, PROBE_PORT, reusable)?;
    info!("proxy is ready");
    let accept_probes = async move {
        loop {
            if probes.accept().await.is_err() {
                tokio::time::sleep(PROBE_RETRY).await;
            }
        }
    };
    let collector = collector(mask).await;
    let collector = collector.inspect_err(|error| warn!(%error, "requests are not recorded"));
    let pod = Pod { listeners, mask };
    tokio::join!(
        stop.run_until_cancelled(accept_probes),
        serve(pod, collector.ok(), rules, limits, stop.clone()),
    );
    Ok(())
}

/// Connects to the switch, in the first family that the pod has a route for.
async fn collector(mask: PortMask) -> io::Result<Collector> {
    let ipv4 = async {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
        socket.set_ttl(1)?;
        socket.connect((COLLECTORS.0, Report::PORT)).await?;
        Ok::<_, io::Error>(socket)
    };
    let socket = match ipv4.await {
        Ok(socket) => socket,
        Err(_) => {
            let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await?;
            SockRef::from(&socket).set_unicast_hops_v6(1)?;
            socket.connect((COLLECTORS.1, Report::PORT)).await?;
            socket
        }
    };
    let is_egress = mask == PortMask::EGRESS;
    Ok(Collector { socket, is_egress })
}

struct Pod {
    listeners: Listeners,
    mask: PortMask,
}

impl Network for Pod {
    async fn accept(&self) -> io::Result<FirstLeg> {
        let (stream, client) = self.listeners.accept().await?;
        let mark = SockRef::from(&stream).mark()?;
        Ok(FirstLeg {
            client,
            server: stream.local_addr()?,
            ticket: (mark >> 31 == 1).then_some(mark),
            stream,
        })
    }

    fn socket(&self, mut client: SocketAddr) -> io::Result<TcpSocket> {
        client.set_port(client.port() ^ self.mask.0);
        if client.port() == 0 {
            return Err(io::Error::other("the source port would be 0"));
        }
        let socket = transparent(client)?;
        // Otherwise, the listener for probes would occupy its port for all clients.
        socket.set_reuseport(true)?;
        socket.bind(client)?;
        Ok(socket)
    }
}

/// The listeners of one port. A pod may have IPv6 switched off.
struct Listeners {
    ipv4: TcpListener,
    ipv6: Option<TcpListener>,
}

impl Listeners {
    fn open(
        (ipv4, ipv6): (Ipv4Addr, Ipv6Addr),
        port: u16,
        create: fn(SocketAddr) -> io::Result<TcpSocket>,
    ) -> Result<Self, ListenError> {
        let listen = |address: SocketAddr| {
            let listener = create(address).and_then(|socket| {
                if address.is_ipv6() {
                    SockRef::from(&socket).set_only_v6(true)?;
                }
                socket.bind(address)?;
                socket.listen(BACKLOG)
            });
            listener.map_err(|source| ListenError { address, source })
        };
        let has_ipv6 = std::net::UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
        Ok(Self {
            ipv4: listen((ipv4, port).into())?,
            ipv6: has_ipv6.then(|| listen((ipv6, port).into())).transpose()?,
        })
    }

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let Some(ipv6) = &self.ipv6 else {
            return self.ipv4.accept().await;
        };
        tokio::select! {
            accepted = self.ipv4.accept() => accepted,
            accepted = ipv6.accept() => accepted,
        }
    }
}

/// Returns a socket that may use an address that is not the pod's own.
fn transparent(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = of_family(address)?;
    match address {
        SocketAddr::V4(_) => SockRef::from(&socket).set_ip_transparent_v4(true)?,
        SocketAddr::V6(_) => SockRef::from(&socket).set_ip_transparent_v6(true)?,
    }
    Ok(socket)
}

/// Returns a socket that can share its port with second legs.
fn reusable(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = of_family(address)?;
    socket.set_reuseport(true)?;
    Ok(socket)
}

fn of_family(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    Ok(socket)
}

/// The TCP port for readiness probes.
pub const PROBE_PORT: u16 = 8099;
/// The port on the loopback interface to which `proxy.sh` sends first legs.
const PORT: u16 = 8098;
/// The gateway of pods, and an address of the discard prefix (RFC 6666). With one hop, a report
/// does not leave a node that has no flow for it.
const COLLECTORS: (Ipv4Addr, Ipv6Addr) = (
    Ipv4Addr::new(169, 254, 77, 1),
    Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, 0x77),
);
const PROBE_RETRY: Duration = Duration::from_millis(100);
