//! A pod's responder: answers on the pod's ports with the pod's name, so that a probe knows which
//! pod it has reached.
//!
//! The answer is `namespace/name TOKEN`. TOKEN is the text that the probe sent, so stale answers
//! are recognised. Sockets belong to the network namespace in which they were created, so any
//! thread can use them. An HTTP/1.1 request gets status 200, and the client's address as TOKEN.
//!
//! ```text
//! Responder ─owns─▶ a task per socket ─TCP─▶ a task per connection, which ends after one answer or a timeout
//! ```

use std::io::{self, IoSlice, IoSliceMut};
use std::{net::SocketAddr, os::fd::AsRawFd as _, sync::Arc, time::Duration};

use nix::libc::in6_pktinfo;
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use socket2::{Domain, Protocol as SocketProtocol, Socket, Type};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, Interest},
    net::{TcpListener, TcpStream, UdpSocket},
    task::JoinSet,
    time::timeout,
};
use weft_cni::netns::Netns;

use crate::patience::scaled;

/// Transport protocol of a container port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Transport {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

/// Port that a pod declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ContainerPort {
    /// Protocol.
    pub transport: Transport,
    /// Number.
    pub port: u16,
}

/// Answers on all ports of a pod until it is dropped.
#[derive(Debug)]
pub struct Responder {
    _tasks: JoinSet<()>,
}

impl Responder {
    /// Listens on all ports, over IPv4 and IPv6.
    ///
    /// # Errors
    /// If a port cannot be bound.
    pub fn start(netns: &Netns, name: &str, ports: &[ContainerPort]) -> io::Result<Responder> {
        let sockets = netns.run(|| {
            ports
                .iter()
                .map(|port| bind(*port).map(|socket| (*port, socket)))
                .collect::<io::Result<Vec<_>>>()
        })??;
        let name: Arc<str> = name.into();
        let mut tasks = JoinSet::new();
        for (port, socket) in sockets {
            let name = Arc::clone(&name);
            match port.transport {
                Transport::Tcp => {
                    let listener = TcpListener::from_std(socket.into())?;
                    tasks.spawn(answer_connections(listener, name));
                }
                Transport::Udp => {
                    let socket = UdpSocket::from_std(socket.into())?;
                    tasks.spawn(answer_datagrams(socket, name));
                }
            }
        }
        Ok(Responder { _tasks: tasks })
    }
}

/// Builds the answer to a token.
#[must_use]
pub fn answer(name: &str, token: &str) -> String {
    format!("{name} {token}\n")
}

/// Returns the name in an answer, if the answer belongs to this token.
#[must_use]
pub fn answered_by(text: &[u8], token: &str) -> Option<String> {
    let text = std::str::from_utf8(text).ok()?;
    let name = text.strip_suffix(&format!(" {token}\n"))?;
    Some(name.to_owned())
}

fn bind(port: ContainerPort) -> io::Result<Socket> {
    let (kind, protocol) = match port.transport {
        Transport::Tcp => (Type::STREAM, SocketProtocol::TCP),
        Transport::Udp => (Type::DGRAM, SocketProtocol::UDP),
    };
    let dual = Socket::new(Domain::IPV6, kind.nonblocking(), Some(protocol)).and_then(|socket| {
        socket.set_only_v6(false)?;
        setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &(kind == Type::DGRAM))?;
        Ok((
            socket,
            SocketAddr::from((std::net::Ipv6Addr::UNSPECIFIED, port.port)),
        ))
    });
    // The kernel may lack IPv6.
    let (socket, address) = dual.or_else(|_| {
        let socket = Socket::new(Domain::IPV4, kind.nonblocking(), Some(protocol))?;
        io::Result::Ok((
            socket,
            SocketAddr::from((std::net::Ipv4Addr::UNSPECIFIED, port.port)),
        ))
    })?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    if port.transport == Transport::Tcp {
        socket.listen(BACKLOG)?;
    }
    Ok(socket)
}

async fn answer_connections(listener: TcpListener, name: Arc<str>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                if let Ok((stream, _)) = accepted && connections.len() < CONNECTIONS_MAX {
                    let name = Arc::clone(&name);
                    connections.spawn(async move { let _ = timeout(scaled(CONNECTION_TIME), answer_connection(stream, &name)).await; });
                }
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn answer_connection(mut stream: TcpStream, name: &str) -> io::Result<()> {
    let mut token = [0; TOKEN_MAX];
    let length = stream.read(&mut token).await?;
    let token = String::from_utf8_lossy(&token[..length]).into_owned();
    let text = match token.contains(" HTTP/1.1\r\n") {
        true => {
            let body = answer(name, &stream.peer_addr()?.ip().to_canonical().to_string());
            let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length";
            format!("{head}: {}\r\n\r\n{body}", body.len())
        }
        false => answer(name, token.trim_end()),
    };
    stream.write_all(text.as_bytes()).await?;
    stream.shutdown().await
}

async fn answer_datagrams(socket: UdpSocket, name: Arc<str>) {
    loop {
        // An error belongs to an earlier answer, to a receiver that no longer exists. The socket
        // still works.
        let _ = (socket.async_io(Interest::READABLE, || answer_datagram(&socket, &name))).await;
    }
}

/// Answers from the address that a datagram was sent to, as DNS servers do. A pod may have several.
fn answer_datagram(socket: &UdpSocket, name: &str) -> io::Result<()> {
    let (mut token, mut control) = ([0; TOKEN_MAX], nix::cmsg_space!(in6_pktinfo));
    let (socket, flags) = (socket.as_raw_fd(), MsgFlags::empty());
    let mut parts = [IoSliceMut::new(&mut token)];
    let received = recvmsg::<SockaddrStorage>(socket, &mut parts, Some(&mut control), flags)?;
    let own = received.cmsgs()?.find_map(|it| match it {
        // The routes choose the interface.
        ControlMessageOwned::Ipv6PacketInfo(it) => Some(in6_pktinfo {
            ipi6_ifindex: 0,
            ..it
        }),
        _ => None,
    });
    let (length, sender) = (received.bytes, received.address);
    let answer = answer(name, String::from_utf8_lossy(&token[..length]).trim_end());
    let send = |source: Option<&in6_pktinfo>| {
        let (parts, source) = (
            [IoSlice::new(answer.as_bytes())],
            source.map(ControlMessage::Ipv6PacketInfo),
        );
        sendmsg(socket, &parts, source.as_slice(), flags, sender.as_ref())
    };
    // A broadcast or multicast address cannot be the source.
    let _may_be_lost = send(own.as_ref()).or_else(|_| send(None));
    Ok(())
}

const BACKLOG: i32 = 128;
const CONNECTIONS_MAX: usize = 256;
const CONNECTION_TIME: Duration = Duration::from_secs(5);
const TOKEN_MAX: usize = 256;
