//! A proxy on the loopback interface. The test acts as its client and as its server.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use weft_proxy::internal::{Collector, Limits, Loopback, serve};
use weft_requests::internal::{Entry, Rules};

/// Its bytes differ, so that their order matters.
pub(crate) const TICKET: u32 = 0x8a37_41c6;
pub(crate) const GET: &str = "GET /public HTTP/1.1|Host: api||";
pub(crate) const OK: &str = "HTTP/1.1 200 OK|Content-Length: 2||ok";
pub(crate) const DENIED: &str =
    "HTTP/1.1 403 Forbidden|Content-Type: text/plain|Content-Length: 15||Access denied|";
pub(crate) const NEVER: Duration = Duration::from_secs(3600);
pub(crate) const SOON: Duration = Duration::from_millis(50);

pub(crate) struct Rig {
    pub(crate) address: SocketAddr,
    pub(crate) server: TcpListener,
    pub(crate) rules: watch::Sender<Option<Rules>>,
    pub(crate) stop: CancellationToken,
    pub(crate) task: JoinHandle<()>,
}

impl Rig {
    /// Starts a proxy that allows the paths that start with `/public`.
    pub(crate) async fn new() -> Self {
        Self::with(patient(), Some(TICKET)).await
    }

    pub(crate) async fn with(limits: Limits, ticket: Option<u32>) -> Self {
        Self::reporting(limits, ticket, None).await
    }

    pub(crate) async fn reporting(
        limits: Limits,
        ticket: Option<u32>,
        collector: Option<Collector>,
    ) -> Self {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let listening = Loopback::listen(server.local_addr().unwrap(), ticket);
        let (network, address) = listening.await.unwrap();
        let (rules, receiver) = watch::channel(Some(allowing(TICKET, "/public.*")));
        let stop = CancellationToken::new();
        Self {
            address,
            server,
            rules,
            task: tokio::spawn(serve(network, collector, receiver, limits, stop.clone())),
            stop,
        }
    }

    /// Returns the client's end of a first leg, and the server's end of its second leg.
    pub(crate) async fn connect(&self) -> (Peer, Peer) {
        let client = TcpStream::connect(self.address).await.unwrap();
        let (server, _) = within(self.server.accept()).await.unwrap();
        (Peer(client), Peer(server))
    }

    pub(crate) async fn expect_reset(&self) {
        expect_reset(TcpStream::connect(self.address).await).await;
    }
}

/// The reset may arrive before the client has noticed that it is connected.
pub(crate) async fn expect_reset(connected: std::io::Result<TcpStream>) {
    match connected {
        Ok(stream) => Peer(stream).expect_reset().await,
        Err(error) => assert_eq!(error.kind(), ErrorKind::ConnectionReset),
    }
}

/// Returns limits whose deadlines no test reaches.
pub(crate) fn patient() -> Limits {
    Limits {
        head: NEVER,
        connect: NEVER,
        unknown_ticket: NEVER,
        grace: NEVER,
        shutdown: NEVER,
        ..Limits::default()
    }
}

pub(crate) fn allowing(ticket: u32, path: &str) -> Rules {
    let entry = Entry {
        method: "GET|HEAD|POST".to_owned(),
        path: path.to_owned(),
        ..Entry::default()
    };
    Rules {
        rules: [("rule".to_owned(), vec![entry])].into(),
        tickets: [(ticket, vec!["rule".to_owned()])].into(),
    }
}

pub(crate) async fn within<T>(future: impl Future<Output = T>) -> T {
    let limited = tokio::time::timeout(Duration::from_secs(60), future);
    limited.await.expect("the deadline of the test")
}

/// One end of a connection. In its texts, a bar stands for CRLF.
pub(crate) struct Peer(pub(crate) TcpStream);

impl Peer {
    pub(crate) async fn send(&mut self, text: &str) {
        let text = text.replace('|', "\r\n");
        within(self.0.write_all(text.as_bytes())).await.unwrap();
    }

    pub(crate) async fn expect(&mut self, text: &str) {
        let mut bytes = vec![0; text.replace('|', "\r\n").len()];
        let read = within(self.0.read_exact(&mut bytes)).await;
        assert_eq!(with_bars(&bytes), text, "{read:?}");
    }

    /// Sends text, and expects that it arrives unchanged.
    pub(crate) async fn pass(&mut self, to: &mut Self, text: &str) {
        tokio::join!(self.send(text), to.expect(text));
    }

    /// Sends an allowed request, and expects the server's response.
    pub(crate) async fn exchange(&mut self, server: &mut Self) {
        self.pass(server, GET).await;
        server.pass(self, OK).await;
    }

    /// Returns all text until the FIN.
    pub(crate) async fn rest(&mut self) -> String {
        let mut bytes = Vec::new();
        within(self.0.read_to_end(&mut bytes)).await.unwrap();
        with_bars(&bytes)
    }

    /// Returns the text before the reset.
    pub(crate) async fn until_reset(&mut self) -> String {
        let mut bytes = Vec::new();
        let read = within(self.0.read_to_end(&mut bytes)).await;
        assert_eq!(
            read.map_err(|it| it.kind()),
            Err(ErrorKind::ConnectionReset)
        );
        with_bars(&bytes)
    }

    pub(crate) async fn expect_reset(&mut self) {
        assert_eq!(self.until_reset().await, "");
    }

    pub(crate) async fn half_close(&mut self) {
        self.0.shutdown().await.unwrap();
    }

    pub(crate) fn reset(self) {
        self.0.set_zero_linger().unwrap();
    }
}

fn with_bars(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace("\r\n", "|")
}
