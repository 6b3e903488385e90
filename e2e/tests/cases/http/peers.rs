//! The programs of the cases for HTTP rules: a small server, its client, and weft's proxy.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use socket2::SockRef;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::process::Child;
use tokio::task::JoinSet;
use tokio::time::timeout;
use weft_cni::netns::Netns;
use weft_fabric::patience::scaled;
use weft_fabric::probe::Family;

use crate::cases::inspect::eventually;
use crate::cases::lab::{Lab, PATIENCE, address};
use crate::cases::requests::{READINESS, start_proxy};

/// `weft proxy` in a pod. It is killed when this is dropped.
pub(super) struct Proxy {
    process: Child,
}

impl Proxy {
    /// Prepares a pod of weft's namespace as its init container does, and waits until it is ready.
    pub(super) async fn start(lab: &Lab, pod: &str, direction: &str) -> Result<Proxy> {
        let pod = lab.await_pod(&format!("weft-system/{pod}")).await?;
        let process = start_proxy(&pod, direction).await?;
        // From another pod, because the prepared one must still work with its own addresses.
        let prober = lab.await_pod("shop/near").await?;
        for family in Family::ALL {
            let readiness = SocketAddr::new(address(&pod, family)?, READINESS);
            eventually(async || Client::connect(prober.netns(), readiness).await).await?;
        }
        Ok(Proxy { process })
    }

    /// Sends SIGTERM, and waits until the proxy has ended.
    pub(super) async fn terminate(mut self) -> Result<()> {
        let id = self.process.id().context("the proxy has ended")?;
        kill(Pid::from_raw(id.try_into()?), Signal::SIGTERM)?;
        let status = timeout(scaled(PATIENCE), self.process.wait()).await??;
        ensure!(status.success(), "the proxy has ended with {status}");
        Ok(())
    }
}

/// Replies to each request with the client's address and enough bytes for several packets.
pub(super) struct Server {
    _task: JoinSet<()>,
}

impl Server {
    pub(super) fn start(netns: &Netns, port: u16) -> Result<Server> {
        let (listener, mut task) = (listen(netns, port)?, JoinSet::new());
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, from)) = listener.accept().await {
                connections.spawn(serve(BufReader::new(stream), from.ip().to_canonical()));
            }
        });
        Ok(Server { _task: task })
    }
}

fn listen(netns: &Netns, port: u16) -> Result<TcpListener> {
    let listener = netns.run(|| std::net::TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)))??;
    listener.set_nonblocking(true)?;
    Ok(TcpListener::from_std(listener)?)
}

async fn serve(mut stream: BufReader<TcpStream>, client: IpAddr) -> Result<()> {
    loop {
        reply(&mut stream, client).await?;
    }
}

async fn reply(stream: &mut BufReader<TcpStream>, client: IpAddr) -> Result<()> {
    read_head(stream).await?;
    let body = format!("{client} {}", "-".repeat(8000));
    let reply = format!(
        "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    Ok(stream.write_all(reply.as_bytes()).await?)
}

/// Both ends of a connection that is idle after one request.
pub(super) struct Idle {
    _client: Client,
    server: BufReader<TcpStream>,
}

impl Idle {
    /// Opens a connection to the address `to` in the namespace `server`, and gets `/a`.
    pub(super) async fn open(from: &Netns, server: &Netns, to: SocketAddr) -> Result<Idle> {
        let listener = listen(server, to.port())?;
        let mut client = Client::connect(from, to).await?;
        let accept = async {
            let (stream, from) = listener.accept().await?;
            let mut stream = BufReader::new(stream);
            reply(&mut stream, from.ip()).await?;
            Ok(stream)
        };
        let ((), server) = try_join(client.expect("/a", 200, None), accept).await?;
        Ok(Idle {
            _client: client,
            server,
        })
    }

    /// Lets the server send `data`, and waits until it gets a reset.
    pub(super) async fn push_until_reset(mut self, data: &[u8]) -> Result<()> {
        self.server.write_all(data).await?;
        let read = timeout(scaled(PATIENCE), self.server.read_u8()).await;
        match read.context("the server's end stays open")? {
            Err(error) if error.kind() == ErrorKind::ConnectionReset => Ok(()),
            other => bail!("the server has read {other:?} instead of a reset"),
        }
    }
}

/// One connection with HTTP/1.1.
pub(super) struct Client {
    stream: BufReader<TcpStream>,
    to: SocketAddr,
    is_closing: bool,
}

impl Client {
    pub(super) async fn connect(from: &Netns, to: SocketAddr) -> Result<Client> {
        let connected = timeout(scaled(PATIENCE), socket(from, to)?.connect(to)).await;
        let stream = connected.with_context(|| format!("connect to {to}"))??;
        Ok(Client {
            stream: BufReader::new(stream),
            to,
            is_closing: false,
        })
    }

    /// Returns whether the last reply was the final one of this connection.
    pub(super) fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// Sends a request, and compares the status. If it is 200, the server must have seen `client`.
    pub(super) async fn expect(
        &mut self,
        path: &str,
        status: u16,
        client: Option<IpAddr>,
    ) -> Result<()> {
        let request = format!("GET {path} at {}", self.to);
        let (head, body) = self.get(path).await.context(request.clone())?;
        ensure!(
            head.starts_with(&format!("http/1.1 {status} ")),
            "{request}: {head}"
        );
        self.is_closing = head.contains("connection: close");
        let seen = body.split(' ').next().and_then(|it| it.parse().ok());
        ensure!(
            status != 200 || client.is_none() || seen == client,
            "{request} came from {seen:?}"
        );
        Ok(())
    }

    /// Sends a request, to which the other end must reply with a reset.
    pub(super) async fn expect_reset(&mut self) -> Result<()> {
        match self.get("/b").await {
            Ok((head, _)) => bail!("the connection is still open: {head}"),
            Err(error) => match error.downcast_ref::<std::io::Error>().map(|it| it.kind()) {
                Some(ErrorKind::ConnectionReset) => Ok(()),
                _ => Err(error.context("expected a reset")),
            },
        }
    }

    async fn get(&mut self, path: &str) -> Result<(String, String)> {
        let stream = &mut self.stream;
        let exchange = async {
            stream
                .write_all(format!("GET {path} HTTP/1.1\r\nHost: web\r\n\r\n").as_bytes())
                .await?;
            let head = read_head(stream).await?;
            let length = head
                .lines()
                .find_map(|it| it.strip_prefix("content-length: "));
            let mut body = vec![0; length.context("no length")?.parse()?];
            stream.read_exact(&mut body).await?;
            Ok((head, String::from_utf8(body)?))
        };
        timeout(scaled(PATIENCE), exchange).await?
    }
}

/// Sends one request on a new connection, and compares its status.
pub(super) async fn must_get(from: &Netns, to: SocketAddr, path: &str, status: u16) -> Result<()> {
    Client::connect(from, to)
        .await?
        .expect(path, status, None)
        .await
}

/// Returns whether a connection opens within [`SILENCE`].
pub(super) async fn connects(from: &Netns, to: SocketAddr) -> Result<bool> {
    Ok(opens(socket(from, to)?, to).await)
}

/// Like [`connects`], for a second leg from a foreign address, as a proxy in this pod opens it.
pub(super) async fn opens_second_leg(proxy: &Netns, from: IpAddr, to: SocketAddr) -> Result<bool> {
    let socket = socket(proxy, to)?;
    let options = SockRef::from(&socket);
    match from {
        IpAddr::V4(_) => options.set_ip_transparent_v4(true)?,
        IpAddr::V6(_) => options.set_ip_transparent_v6(true)?,
    }
    options.set_mark(SECOND_LEG)?;
    socket.bind((from, 0).into())?;
    Ok(opens(socket, to).await)
}

async fn opens(socket: TcpSocket, to: SocketAddr) -> bool {
    matches!(
        timeout(scaled(SILENCE), socket.connect(to)).await,
        Ok(Ok(_))
    )
}

fn socket(netns: &Netns, to: SocketAddr) -> Result<TcpSocket> {
    Ok(netns.run(|| match to.is_ipv4() {
        true => TcpSocket::new_v4(),
        false => TcpSocket::new_v6(),
    })??)
}

/// Returns the lines up to the empty one, in lower case.
async fn read_head(stream: &mut BufReader<TcpStream>) -> Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(
            stream.read_line(&mut head).await? > 0,
            "closed after {head:?}"
        );
    }
    Ok(head.to_ascii_lowercase())
}

/// The mark of the proxy's sockets for second legs.
const SECOND_LEG: u32 = 2;
/// Time after which a connection counts as dropped. It includes a second SYN.
const SILENCE: Duration = Duration::from_millis(2500);
