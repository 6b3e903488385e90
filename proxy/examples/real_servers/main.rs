//! Sends random requests through the proxy to nginx and to the servers of Go and Node.js, and
//! checks that each serves only the method, host and path that the rule has matched.
//!
//! ```text
//!   requests.rs, http2.rs ─▶ proxy ─▶ server ─▶ served.log: METHOD HOST TARGET "RESOLVED PATH" CASE
//! ```
//!
//! The same requests also go directly to each server, where the check must fail. HTTP/2 also goes
//! through the proxy to servers of HTTP/1.1, which must serve nothing.
//!
//! `WEFT_SEED` repeats a run, and `WEFT_REQUESTS` sets the number of connections of each run.

#[path = "../rig/frames.rs"]
mod frames;
mod http2;
mod requests;
#[path = "../rig/server.rs"]
mod server;

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rand::{SeedableRng as _, rngs::StdRng};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use weft_proxy::internal::{Limits, Loopback, serve};
use weft_requests::internal::Rules;

use crate::frames::PREFACE;
use crate::server::Server;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let number = |name, default| std::env::var(name).map_or(Ok(default), |it| it.parse::<u64>());
    let seed = number("WEFT_SEED", rand::random()).context("WEFT_SEED")?;
    let count = number("WEFT_REQUESTS", 100_000).context("WEFT_REQUESTS")?;
    writeln!(std::io::stdout(), "WEFT_SEED={seed}")?;
    let mut random = StdRng::seed_from_u64(seed);
    let http1 = Vec::from_iter((0..count).map(|case| requests::draw(&mut random, case)));
    let http2 = Vec::from_iter((0..count).map(|case| http2::draw(&mut random, case)));
    for (file, text, command) in SERVERS {
        for (protocol, option, cases) in [("HTTP/1.1", "", &http1), ("HTTP/2", "http2", &http2)] {
            let server = Server::start(file, &text.replace("OPTION", option), command).await?;
            let name = format!("{file}, {protocol}");
            if option.is_empty() {
                let served = through_proxy(&server, sample(&http2)).await?;
                // Go passes the preface to its handler. No proxy can start HTTP/2 without it.
                let line = served.lines().find(|it| *it != r#"PRI  * "*" "#);
                ensure!(line.is_none(), "{name} has found {line:?} in HTTP/2");
            }
            let served = check(&server, cases).await.context(name.clone())?;
            writeln!(
                std::io::stdout(),
                "{name}: {count} connections, {served} requests served, all allowed"
            )?;
        }
    }
    Ok(())
}

/// Returns the number of requests that the server has served through the proxy.
async fn check(server: &Server, cases: &[Vec<u8>]) -> Result<usize> {
    let proxied = through_proxy(server, cases).await?;
    if let Some(line) = proxied.lines().find(|line| !is_allowed(line)) {
        let case = line.rsplit(' ').next().and_then(|it| it.parse().ok());
        let sent = case.and_then(|case: usize| cases.get(case));
        let sent = sent.map(|bytes| bytes.escape_ascii().to_string());
        bail!("it has served {line:?}, which the rule denies; the client sent {sent:?}");
    }
    let served = proxied.lines().count();
    ensure!(
        served > cases.len() / 10,
        "it has served only {served} requests"
    );
    let start = fs::read(&server.log)?.len();
    for case in sample(cases) {
        // After an invalid frame, Go closes the connection late, and Node.js may never close it.
        let _ = timeout(Duration::from_secs(1), send(case, server.address)).await;
        if !logged(&server.log, start)?.lines().all(is_allowed) {
            return Ok(served);
        }
    }
    bail!("the check finds nothing even without the proxy")
}

async fn through_proxy(server: &Server, cases: &[Vec<u8>]) -> Result<String> {
    let (network, proxy) = Loopback::listen(server.address, Some(1)).await?;
    let (_, rules) = watch::channel(Some(Rules::from_json(RULES)?));
    let serving = serve(
        network,
        None,
        rules,
        Limits::default(),
        CancellationToken::new(),
    );
    tokio::select! {
        () = serving => bail!("the proxy has ended"),
        served = send_all(cases, proxy, &server.log) => served,
    }
}

fn sample(cases: &[Vec<u8>]) -> &[Vec<u8>] {
    &cases[..cases.len().min(1000)]
}

/// Returns whether [`RULES`] allow a line of the log. It shares no code with the proxy.
fn is_allowed(line: &str) -> bool {
    let words = Vec::from_iter(line.splitn(4, ' '));
    let ["GET" | "POST", "api", target, resolved] = words[..] else {
        return false;
    };
    // Go removes a final slash.
    let is_public = resolved.starts_with("\"/public/") || resolved.starts_with("\"/public\" ");
    target.starts_with("/public/") && is_public
}

/// Sends each case on its own connection, and returns the new lines of the server's log.
async fn send_all(cases: &[Vec<u8>], to: SocketAddr, log: &Path) -> Result<String> {
    let start = fs::read(log)?.len();
    for case in cases {
        timeout(Duration::from_secs(60), send(case, to))
            .await
            .with_context(|| format!("no end after {}", case.escape_ascii()))??;
    }
    logged(log, start)
}

/// Sends a case, and waits until the peer has closed the connection.
async fn send(case: &[u8], to: SocketAddr) -> Result<()> {
    let mut stream = TcpStream::connect(to).await?;
    // Without TIME_WAIT, the run does not exhaust the ports.
    stream.set_zero_linger()?;
    let exchange = async {
        stream.write_all(case).await?;
        if case.starts_with(PREFACE) {
            // The proxy holds requests until the server's settings, and a FIN ends HTTP/2.
            stream.read_u8().await?;
        }
        stream.shutdown().await?;
        stream.read_to_end(&mut Vec::new()).await
    };
    // A reset is a valid reaction to a malformed request.
    let _ = exchange.await;
    Ok(())
}

fn logged(log: &Path, start: usize) -> Result<String> {
    Ok(String::from_utf8_lossy(&fs::read(log)?[start..]).into_owned())
}

const RULES: &str = r#"{"format":1,"tickets":{"1":["public"]},
    "rules":{"public":[{"method":"GET|POST","host":"api","path":"/public/.*"}]}}"#;
/// The name and the text of each server's file, and its command. `OPTION` in the text becomes
/// `http2`, or nothing.
#[rustfmt::skip]
const SERVERS: [(&str, &str, &str); 3] = [
    ("nginx.conf", include_str!("nginx.conf"), "exec nginx -p . -e stderr -c nginx.conf"),
    ("server.go", include_str!("server.go"), "CGO_ENABLED=0 go build server.go; exec ./server"),
    ("server.js", include_str!("server.js"), "exec node server.js"),
];
