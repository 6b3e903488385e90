//! The source of first legs and of sockets for second legs: a pod, or the loopback interface.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::limits::BACKLOG;

/// A network in which the proxy runs.
pub trait Network: Send + Sync + 'static {
    /// Waits for a client's connection. Cancel-safe.
    fn accept(&self) -> impl Future<Output = io::Result<FirstLeg>> + Send;

    /// Returns a bound socket for the second leg of a client's connection.
    ///
    /// # Errors
    /// If the socket cannot be created or bound.
    fn socket(&self, client: SocketAddr) -> io::Result<TcpSocket>;
}

/// A client's connection.
#[derive(Debug)]
pub struct FirstLeg {
    /// The accepted socket.
    pub stream: TcpStream,
    /// The client's address.
    pub client: SocketAddr,
    /// The server's address.
    pub server: SocketAddr,
    /// The ticket. A connection without one is reset.
    pub ticket: Option<u32>,
}

/// A network for tests and measurements. All connections have one ticket and one server.
#[derive(Debug)]
pub struct Loopback {
    listener: TcpListener,
    server: SocketAddr,
    ticket: Option<u32>,
}

impl Loopback {
    /// Listens on a free port of 127.0.0.1, and returns that address too. `server` is IPv4.
    ///
    /// # Errors
    /// If no port is free.
    pub async fn listen(server: SocketAddr, ticket: Option<u32>) -> io::Result<(Self, SocketAddr)> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let listener = socket.listen(BACKLOG)?;
        let address = listener.local_addr()?;
        let network = Self {
            listener,
            server,
            ticket,
        };
        Ok((network, address))
    }
}

impl Network for Loopback {
    async fn accept(&self) -> io::Result<FirstLeg> {
        let (stream, client) = self.listener.accept().await?;
        Ok(FirstLeg {
            stream,
            client,
            server: self.server,
            ticket: self.ticket,
        })
    }

    fn socket(&self, _client: SocketAddr) -> io::Result<TcpSocket> {
        TcpSocket::new_v4()
    }
}
