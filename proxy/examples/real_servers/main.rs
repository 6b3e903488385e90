//! Sends random requests through the proxy to nginx and to the servers of Go and Node.js, and
//! checks that each serves only the method, host and path that the rule has matched.
//!
//! ```text
//!   requests.rs ─▶ proxy ─▶ server ─▶ served.log: METHOD HOST TARGET "RESOLVED PATH" CASE
//! ```
//!
//! The same requests also go directly to each server, where the check must fail.
//! `WEFT_SEED` repeats a run, and `WEFT_REQUESTS` sets the number of connections for each server.

mod requests;

use std::fs::{self, File};
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rand::{SeedableRng as _, rngs::StdRng};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use weft_proxy::internal::{Limits, Loopback, serve};
use weft_requests::internal::Rules;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let number = |name, default| std::env::var(name).map_or(Ok(default), |it| it.parse::<u64>());
    let seed = number("WEFT_SEED", rand::random()).context("WEFT_SEED")?;
    let count = number("WEFT_REQUESTS", 100_000).context("WEFT_REQUESTS")?;
    writeln!(std::io::stdout(), "WEFT_SEED={seed}")?;
    let mut random = StdRng::seed_from_u64(seed);
    let cases = Vec::from_iter((0..count).map(|case| requests::draw(&mut random, case)));
    for (file, text, command) in SERVERS {
        let folder = tempfile::tempdir()?;
        let (mut child, server) = start(folder.path(), file, text, command).await?;
        let (network, proxy) = Loopback::listen(server, Some(1)).await?;
        let (_, rules) = watch::channel(Some(Rules::from_json(RULES)?));
        let proxied = tokio::select! {
            () = serve(network, None, rules, Limits::default(), CancellationToken::new()) => bail!("the proxy has ended"),
            served = send_all(&cases, proxy, folder.path()) => served?,
        };
        if let Some(line) = proxied.lines().find(|line| !is_allowed(line)) {
            let case = line.rsplit(' ').next().and_then(|it| it.parse().ok());
            let sent = case.and_then(|case: usize| cases.get(case));
            let sent = sent.map(|bytes| bytes.escape_ascii().to_string());
            bail!("{file} has served {line:?}, which the rule denies; the client sent {sent:?}");
        }
        let served = proxied.lines().count();
        ensure!(
            served > cases.len() / 10,
            "{file} has served only {served} requests"
        );
        let sample = &cases[..cases.len().min(1000)];
        let direct = send_all(sample, server, folder.path()).await?;
        let caught = direct.lines().filter(|line| !is_allowed(line)).count();
        ensure!(caught > 0, "the check finds nothing even without the proxy");
        child.kill().await?;
        writeln!(
            std::io::stdout(),
            "{file}: {count} connections, {served} requests served, all allowed"
        )?;
    }
    Ok(())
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

/// Starts a server on a free port, and waits until it listens.
async fn start(
    folder: &Path,
    file: &str,
    text: &str,
    command: &str,
) -> Result<(Child, SocketAddr)> {
    let address = TcpListener::bind("127.0.0.1:0").await?.local_addr()?;
    fs::write(
        folder.join(file),
        text.replace("PORT", &address.port().to_string()),
    )?;
    let mut child = Command::new("sh")
        .args(["-ec", command])
        .current_dir(folder)
        .stdout(File::create(folder.join(LOG))?)
        .kill_on_drop(true)
        .spawn()?;
    let listening = async {
        while TcpStream::connect(address).await.is_err() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        status = child.wait() => bail!("{command}: {}; run xtask/setup.sh servers", status?),
        waited = timeout(Duration::from_secs(600), listening) => waited.context(command.to_owned())?,
    }
    Ok((child, address))
}

/// Sends each case on its own connection, and returns the new lines of the server's log.
async fn send_all(cases: &[Vec<u8>], to: SocketAddr, folder: &Path) -> Result<String> {
    let start = fs::read(folder.join(LOG))?.len();
    for case in cases {
        let mut stream = TcpStream::connect(to).await?;
        // Without TIME_WAIT, the run does not exhaust the ports.
        stream.set_zero_linger()?;
        let exchange = async {
            stream.write_all(case).await?;
            stream.shutdown().await?;
            stream.read_to_end(&mut Vec::new()).await
        };
        // A reset is a valid reaction to a malformed request.
        let _ = timeout(Duration::from_secs(60), exchange)
            .await
            .with_context(|| format!("no end after {}", case.escape_ascii()))?;
    }
    Ok(String::from_utf8_lossy(&fs::read(folder.join(LOG))?[start..]).into_owned())
}

const RULES: &str = r#"{"format":1,"tickets":{"1":["public"]},
    "rules":{"public":[{"method":"GET|POST","host":"api","path":"/public/.*"}]}}"#;
const LOG: &str = "served.log";
/// The name and the text of each server's file, and its command.
#[rustfmt::skip]
const SERVERS: [(&str, &str, &str); 3] = [
    ("nginx.conf", include_str!("nginx.conf"), "exec nginx -p . -e stderr -c nginx.conf"),
    ("server.go", include_str!("server.go"), "CGO_ENABLED=0 go build server.go; exec ./server"),
    ("server.js", include_str!("server.js"), "exec node server.js"),
];
