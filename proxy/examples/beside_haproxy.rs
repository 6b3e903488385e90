//! Measures the proxy beside HAProxy, each with one thread and the same rule.
//!
//! ```text
//!   h2load ─▶ the proxy in this process, HAProxy, or neither ─▶ nginx
//! ```
//!
//! All use the loopback interface, so the figures leave out the detour. The proxies take turns, and
//! each figure is the median of [`ROUNDS`] runs.

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{interval, timeout};
use tokio_util::sync::CancellationToken;
use weft_proxy::internal::{Limits, Loopback, serve};
use weft_requests::internal::Rules;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    print("| protocol | proxy | processor time for a request | added to the median latency |")?;
    print("| --- | --- | --- | --- |")?;
    for protocol in &PROTOCOLS {
        let folder = tempfile::tempdir()?;
        let folder = folder.path();
        let (server, other) = (free_address().await?, free_address().await?);
        let nginx = NGINX.replace("SERVER", &format!("{server} {}", protocol.nginx));
        let _nginx = start(folder, "nginx -p . -e stderr -c", &nginx, server).await?;
        let haproxy = HAPROXY
            .replace("SERVER", &format!("{server} {}", protocol.haproxy))
            .replace("OWN", &format!("{other} {}", protocol.haproxy));
        let haproxy = start(folder, "haproxy -db -f", &haproxy, other).await?;
        let (network, own) = Loopback::listen(server, Some(1)).await?;
        let proxies = [
            ("weft", own, std::process::id()),
            ("HAProxy", other, haproxy.id().context("HAProxy has ended")?),
        ];
        let (_sender, rules) = watch::channel(Some(Rules::from_json(RULES)?));
        let serving = serve(
            network,
            None,
            rules,
            Limits::default(),
            CancellationToken::new(),
        );
        tokio::select! {
            () = serving => bail!("the proxy has ended"),
            compared = compare(folder, protocol, server, proxies) => compared?,
        }
    }
    Ok(())
}

/// Prints a row for each proxy. A proxy is a name, an address and a process.
async fn compare(
    folder: &Path,
    protocol: &Protocol,
    server: SocketAddr,
    proxies: [(&str, SocketAddr, u32); 2],
) -> Result<()> {
    let (mut direct, mut figures) = (Vec::new(), [(); 2].map(|()| (Vec::new(), Vec::new())));
    for _ in 0..ROUNDS {
        direct.push(latency(folder, protocol, server).await?);
        for ((_, address, process), (times, latencies)) in proxies.into_iter().zip(&mut figures) {
            let before = processor_ns(process)?;
            load(protocol, address, REQUESTS, &["-c16"]).await?;
            times.push((processor_ns(process)? - before) / REQUESTS / 1000);
            latencies.push(latency(folder, protocol, address).await?);
        }
    }
    let direct = median(direct);
    for ((name, ..), (times, latencies)) in proxies.into_iter().zip(figures) {
        let (time, added) = (median(times), median(latencies).saturating_sub(direct));
        let protocol = protocol.name;
        print(&format!("| {protocol} | {name} | {time} µs | {added} µs |"))?;
    }
    Ok(())
}

/// Returns the median time of a request on one connection, in microseconds.
async fn latency(folder: &Path, protocol: &Protocol, to: SocketAddr) -> Result<u64> {
    // h2load appends to the file.
    let log = tempfile::NamedTempFile::new_in(folder)?;
    let option = format!("--log-file={}", log.path().display());
    load(protocol, to, REQUESTS / 10, &["-c1", &option]).await?;
    let lines = fs::read_to_string(log.path())?;
    let times = lines.lines().map(|it| it.rsplit('\t').next()?.parse().ok());
    let times: Option<_> = times.collect();
    Ok(median(times.context("h2load has written another format")?))
}

/// Sends requests, which must all succeed.
async fn load(protocol: &Protocol, to: SocketAddr, count: u64, options: &[&str]) -> Result<()> {
    let mut h2load = Command::new("h2load");
    h2load.args(protocol.h2load).args(options);
    h2load.args([format!("-n{count}"), format!("http://{to}/public/a")]);
    let output = h2load.kill_on_drop(true).output().await.context(REMEDY)?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(text.contains(&format!("codes: {count} 2xx")), "{text}");
    Ok(())
}

/// Starts a program with its configuration file as the last word, and waits until it listens.
async fn start(folder: &Path, command: &str, configuration: &str, at: SocketAddr) -> Result<Child> {
    let file = format!("{}.conf", at.port());
    fs::write(folder.join(&file), configuration)?;
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec {command} {file}")]);
    let mut child = shell.current_dir(folder).kill_on_drop(true).spawn()?;
    let listening = async {
        let mut ticks = interval(Duration::from_millis(50));
        while TcpStream::connect(at).await.is_err() {
            ticks.tick().await;
        }
    };
    tokio::select! {
        status = child.wait() => bail!("{command}: {}; {REMEDY}", status?),
        waited = timeout(Duration::from_secs(60), listening) => waited.context(command.to_owned())?,
    }
    Ok(child)
}

async fn free_address() -> Result<SocketAddr> {
    Ok(TcpListener::bind("127.0.0.1:0").await?.local_addr()?)
}

/// Returns the processor time of the first thread of a process.
fn processor_ns(process: u32) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{process}/schedstat"))?;
    Ok(text.split(' ').next().unwrap_or_default().parse()?)
}

fn median(mut values: Vec<u64>) -> u64 {
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or(0)
}

fn print(line: &str) -> Result<()> {
    Ok(writeln!(std::io::stdout(), "{line}")?)
}

/// A version of HTTP, with the words by which each program selects it.
struct Protocol {
    name: &'static str,
    h2load: &'static [&'static str],
    haproxy: &'static str,
    nginx: &'static str,
}

const PROTOCOLS: [Protocol; 2] = [
    Protocol {
        name: "HTTP/1.1",
        h2load: &["--h1"],
        haproxy: "",
        nginx: "",
    },
    Protocol {
        name: "HTTP/2",
        h2load: &[],
        haproxy: "proto h2",
        nginx: "http2",
    },
];
const ROUNDS: usize = 5;
const REQUESTS: u64 = 50_000;
const REMEDY: &str = "run: make bench-proxy";
const RULES: &str = r#"{"format":1,"tickets":{"1":["public"]},
    "rules":{"public":[{"method":"GET","path":"/public/.*"}]}}"#;
const HAPROXY: &str = "
global
    nbthread 1
listen web
    mode http
    timeout client 60s
    timeout connect 60s
    timeout server 60s
    bind OWN
    http-request deny unless { method GET } { path_reg ^/public/.*$ }
    server web SERVER
";
const NGINX: &str = "
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    client_body_temp_path .;
    fastcgi_temp_path .;
    proxy_temp_path .;
    scgi_temp_path .;
    uwsgi_temp_path .;
    access_log off;
    keepalive_requests 1000000;
    server { listen SERVER; return 200 ok; }
}
";
