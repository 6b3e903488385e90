//! Measures the most memory that clients can make the proxy use.
//!
//! ```text
//!   clients that never read ─▶ a new proxy for each load ─▶ a server that stalls
//! ```
//!
//! A pod's limit covers the resident memory and the kernel's queues, so this measures both. The
//! queues also hold input that a busy proxy has not reached yet, which no share can bound.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval};

use crate::frames::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, PREFACE, SETTINGS, WINDOW_UPDATE, block,
    frame,
};
use crate::print;
use crate::replica::Replica;

pub(crate) async fn measure() -> Result<()> {
    print("\n| load | one client: resident; queued | eight clients: resident; queued |")?;
    print("| --- | --- | --- |")?;
    let mut is_within_limits = true;
    for load in loads().into_iter().map(Arc::new) {
        let mut row = format!("| {} |", load.name);
        for (clients, connections, most) in CROWDS {
            let (resident, queued) = peak(&load, clients, connections).await?;
            row += &format!(" {resident} MiB; {queued} MiB |");
            is_within_limits &= resident <= most && resident + queued <= TOGETHER_MAX;
        }
        print(&row)?;
    }
    ensure!(is_within_limits, "the proxy has used too much memory");
    Ok(())
}

/// The behaviour of both peers on each connection.
struct Load {
    name: &'static str,
    client: Script,
    /// It starts after the first byte from the proxy.
    server: Script,
}

#[derive(Default)]
struct Script {
    start: Vec<u8>,
    /// Bytes to send endlessly after `start`. If there are none, the peer reads instead.
    repeated: Vec<u8>,
}

/// Returns the highest resident memory and the most bytes in the proxy's sockets, in MiB.
async fn peak(load: &Arc<Load>, clients: u8, connections: usize) -> Result<(u64, u64)> {
    let listener = socket(1)?.listen(4096)?;
    let server = listener.local_addr()?;
    let replica = Replica::start(server).await?;
    let proxy = replica.address;
    let mut peers = JoinSet::new();
    peers.spawn(accept(listener, Arc::clone(load)));
    let mut queued = 0;
    let mut ticks = interval(Duration::from_millis(100));
    for index in 0..connections * usize::from(clients) {
        let host = 2 + (index % usize::from(clients)) as u8;
        // The proxy may reset a connection before the client has noticed that it is open.
        if let Ok(stream) = socket(host)?.connect(proxy).await {
            let load = Arc::clone(load);
            peers.spawn(async move { play(stream, &load.client).await });
        }
        if index % 1024 == 1023 {
            queued = queued.max(queues(proxy, server)?);
        }
    }
    let (mut resident, mut grown) = (0, Instant::now());
    while grown.elapsed() < SETTLED {
        ticks.tick().await;
        let now = (highest_resident(&replica)?, queues(proxy, server)?);
        if now.0 > resident || now.1 > queued {
            grown = Instant::now();
        }
        (resident, queued) = (now.0, queued.max(now.1));
    }
    peers.shutdown().await;
    Ok((resident, queued))
}

async fn accept(listener: TcpListener, load: Arc<Load>) -> io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let (mut stream, load) = (listener.accept().await?.0, Arc::clone(&load));
        connections.spawn(async move {
            stream.read_u8().await?;
            play(stream, &load.server).await
        });
    }
}

async fn play(mut stream: TcpStream, script: &Script) -> io::Result<()> {
    stream.set_zero_linger()?;
    stream.write_all(&script.start).await?;
    while !script.repeated.is_empty() {
        stream.write_all(&script.repeated).await?;
    }
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    Ok(())
}

/// Returns a socket of 127.0.0.`host`. Its queues are small, so that the proxy's fill soon.
fn socket(host: u8) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(8 << 10)?;
    socket.set_send_buffer_size(16 << 10)?;
    socket.bind(([127, 0, 0, host], 0).into())?;
    Ok(socket)
}

/// Returns the highest resident memory so far, in MiB.
fn highest_resident(replica: &Replica) -> Result<u64> {
    let process = replica.process.id().context("the proxy has ended")?;
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let mut words = status.split_whitespace().skip_while(|it| *it != "VmHWM:");
    Ok(words
        .nth(1)
        .context("the proxy has ended")?
        .parse::<u64>()?
        >> 10)
}

/// Returns the payload in the queues of both legs, in MiB.
fn queues(proxy: SocketAddr, server: SocketAddr) -> Result<u64> {
    let [proxy, server] = [proxy, server].map(|it| format!("0100007F:{:04X}", it.port()));
    let mut sum = 0;
    for line in fs::read_to_string("/proc/net/tcp")?.lines() {
        if let [_, own, peer, _, queues, ..] = Vec::from_iter(line.split_whitespace())[..]
            && (own == proxy || peer == server)
        {
            for queue in queues.split(':') {
                sum += u64::from_str_radix(queue, 16)?;
            }
        }
    }
    Ok(sum >> 20)
}

fn loads() -> Vec<Load> {
    let once = |start: &[u8]| Script {
        start: start.to_vec(),
        ..Script::default()
    };
    let endless = |start: &[u8], repeated: &[u8]| Script {
        start: start.to_vec(),
        repeated: repeated.to_vec(),
    };
    let filler = "a".repeat(16_000);
    let get = "GET /public/a HTTP/1.1\r\nHost: api\r\n";
    let large = format!("{get}A: {}\r\n", "a".repeat(59 << 10));
    let with_body = |head: &str| {
        let start = format!("{head}Content-Length: 9999999999\r\n\r\n");
        endless(start.as_bytes(), filler.as_bytes())
    };
    let ok = "HTTP/1.1 200 OK\r\n";

    let credit = frame(WINDOW_UPDATE, 0, 0, &[0x70, 0, 0, 0]);
    let preface = [PREFACE, &credit].concat();
    let settings = frame(SETTINGS, 0, 0, &[]);
    let requests = |count: u32, flags: u8, path: &str| {
        let head = block(&format!(
            ":method=GET|:scheme=http|:authority=api|:path={path}"
        ));
        let heads = (0..count).flat_map(|it| frame(HEADERS, flags, 2 * it + 1, &head));
        Vec::from_iter(preface.iter().copied().chain(heads))
    };
    let complete = END_HEADERS | END_STREAM;
    let part = frame(CONTINUATION, 0, 1, filler.as_bytes());
    let data = frame(DATA, 0, 1, filler.as_bytes());
    let response = [
        &settings[..],
        &frame(HEADERS, END_HEADERS, 1, &block(":status=200")),
    ]
    .concat();
    [
        (
            "HTTP/1.1: idle",
            once(format!("{get}\r\n").as_bytes()),
            once(format!("{ok}Content-Length: 0\r\n\r\n").as_bytes()),
        ),
        (
            "HTTP/1.1: incomplete heads",
            once(large.as_bytes()),
            once(b""),
        ),
        (
            "HTTP/1.1: large heads, no response",
            once(format!("{large}\r\n").as_bytes()),
            once(b""),
        ),
        (
            "HTTP/1.1: pipelined requests",
            endless(b"", format!("{get}\r\n").repeat(400).as_bytes()),
            once(b""),
        ),
        ("HTTP/1.1: stalled bodies", with_body(get), with_body(ok)),
        (
            "HTTP/2: incomplete heads",
            once(&[requests(1, 0, "/public/a"), part.repeat(7)].concat()),
            once(&settings),
        ),
        (
            "HTTP/2: many streams",
            once(&requests(128, complete, "/public/a")),
            once(&settings),
        ),
        (
            "HTTP/2: long paths",
            once(&requests(8, complete, &format!("/public/{filler}"))),
            once(&settings),
        ),
        (
            "HTTP/2: stalled bodies",
            endless(&requests(1, END_HEADERS, "/public/a"), &data),
            endless(&response, &data),
        ),
    ]
    .map(|(name, client, server)| Load {
        name,
        client,
        server,
    })
    .into()
}

/// The number of clients, the connections of each, and the most resident MiB that they may cause.
const CROWDS: [(u8, usize, u64); 2] = [(1, 2048, 112), (8, 1024, 640)];
/// Most MiB that are resident or queued. A replica has 1,024.
const TOGETHER_MAX: u64 = 896;
/// Time without growth after which a measurement ends.
const SETTLED: Duration = Duration::from_secs(1);
