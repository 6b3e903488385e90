//! Runs the proxy as a process of its own, and confirms its reports as a controller would.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::UdpSocket;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use weft_proxy::internal::{Collector, Limits, Loopback, serve};
use weft_requests::internal::{Report, Rules};

/// A proxy for one server. It ends when this is dropped.
pub(crate) struct Replica {
    pub(crate) address: SocketAddr,
    pub(crate) process: Child,
    /// Number of requests in its reports. The channel keeps only the newest.
    recorded: watch::Receiver<u64>,
    _collector: JoinSet<Result<()>>,
}

impl Replica {
    pub(crate) async fn start(server: SocketAddr) -> Result<Self> {
        let socket = UdpSocket::bind("127.0.0.1:0").await?;
        let mut process = Command::new(std::env::current_exe()?)
            .arg("replica")
            .args([server, socket.local_addr()?].map(|it| it.to_string()))
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut lines = BufReader::new(process.stdout.take().context("no pipe")?).lines();
        let address = timeout(PATIENCE, lines.next_line()).await??;
        let (sender, recorded) = watch::channel(0);
        let mut collector = JoinSet::new();
        collector.spawn(collect(socket, sender));
        Ok(Self {
            address: address.context("the proxy has ended")?.parse()?,
            process,
            recorded,
            _collector: collector,
        })
    }

    /// Fails unless the reports add up to this number of successful requests.
    pub(crate) async fn expect_recorded(&mut self, sent: u64) -> Result<()> {
        // Ignored: the comparison below reports more.
        let _ = timeout(PATIENCE, self.recorded.wait_for(|it| *it >= sent)).await;
        let recorded = *self.recorded.borrow();
        ensure!(
            recorded == sent,
            "{recorded} of {sent} requests are recorded"
        );
        Ok(())
    }
}

async fn collect(socket: UdpSocket, recorded: watch::Sender<u64>) -> Result<()> {
    let (mut buffer, mut last) = ([0; 2000], None);
    loop {
        let (length, from) = socket.recv_from(&mut buffer).await?;
        let report = Report::decode(&buffer[..length]).context("no report")?;
        socket.send_to(&report.receipt(), from).await?;
        if last.replace(report.number) != Some(report.number) {
            let lines = report.counts.iter().map(|it| &it.line);
            let lines = lines.filter(|it| it.has_succeeded() && !it.is_overflow());
            recorded.send_modify(|sum| *sum += lines.map(|it| it.count).sum::<u64>());
        }
    }
}

/// Runs the proxy in this process, and prints its address.
pub(crate) async fn run(server: SocketAddr, collector: &str) -> Result<()> {
    let socket = UdpSocket::bind("127.0.0.1:0").await?;
    socket.connect(collector).await?;
    let is_egress = false;
    let collector = Some(Collector { socket, is_egress });
    let (network, address) = Loopback::listen(server, Some(1)).await?;
    let (_sender, rules) = watch::channel(Some(Rules::from_json(RULES)?));
    crate::print(&address.to_string())?;
    let stop = CancellationToken::new();
    serve(network, collector, rules, Limits::default(), stop).await;
    Ok(())
}

const PATIENCE: Duration = Duration::from_secs(60);
const RULES: &str = r#"{"format":1,"tickets":{"1":["public"]},
    "rules":{"public":[{"method":"GET","path":"/public/.*"}]}}"#;
