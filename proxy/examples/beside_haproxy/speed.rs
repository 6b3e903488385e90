//! Measures the proxy's speed beside HAProxy, with the same rule.
//!
//! ```text
//!   h2load ─▶ the proxy, HAProxy, or neither ─▶ nginx
//! ```
//!
//! The proxy records its requests, whose paths have varying IDs. The proxies take turns, and each
//! figure is the median of [`ROUNDS`] runs.

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use tempfile::NamedTempFile;
use tokio::process::{Child, Command};

use crate::print;
use crate::replica::Replica;
use crate::server::{REMEDY, Server};

pub(crate) async fn measure() -> Result<()> {
    print("| protocol | proxy | processor time for a request | added to the median latency |")?;
    print("| --- | --- | --- | --- |")?;
    for protocol in &PROTOCOLS {
        let nginx = NGINX.replace("OPTION", protocol.nginx);
        let command = "exec nginx -p . -e stderr -c nginx.conf";
        let nginx = Server::start("nginx.conf", &nginx, command).await?;
        let haproxy = HAPROXY
            .replace("SERVER", &nginx.address.to_string())
            .replace("OPTION", protocol.haproxy);
        let command = "exec haproxy -db -f haproxy.conf";
        let haproxy = Server::start("haproxy.conf", &haproxy, command).await?;
        let mut weft = Replica::start(nginx.address).await?;
        let proxies = [
            ("weft", weft.address, &weft.process),
            ("HAProxy", haproxy.address, &haproxy.process),
        ];
        compare(protocol, nginx.address, proxies).await?;
        weft.expect_recorded(ROUNDS * (REQUESTS + SERIAL_REQUESTS))
            .await?;
    }
    Ok(())
}

/// Prints a row for each proxy. A proxy is a name, an address and a process.
async fn compare(
    protocol: &Protocol,
    server: SocketAddr,
    proxies: [(&str, SocketAddr, &Child); 2],
) -> Result<()> {
    let (mut direct, mut figures) = (Vec::new(), [(); 2].map(|()| (Vec::new(), Vec::new())));
    for _ in 0..ROUNDS {
        direct.push(latency(protocol, server).await?);
        for ((_, address, process), (times, latencies)) in proxies.into_iter().zip(&mut figures) {
            let before = processor_ns(process)?;
            load(protocol, address, REQUESTS, &["-c16"]).await?;
            times.push((processor_ns(process)? - before) / REQUESTS / 1000);
            latencies.push(latency(protocol, address).await?);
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
async fn latency(protocol: &Protocol, to: SocketAddr) -> Result<u64> {
    // h2load appends to the file.
    let log = NamedTempFile::new()?;
    let option = format!("--log-file={}", log.path().display());
    load(protocol, to, SERIAL_REQUESTS, &["-c1", &option]).await?;
    let lines = fs::read_to_string(log.path())?;
    let times = lines.lines().map(|it| it.rsplit('\t').next()?.parse().ok());
    let times: Option<_> = times.collect();
    Ok(median(times.context("h2load has written another format")?))
}

/// Sends requests, which must all succeed.
async fn load(protocol: &Protocol, to: SocketAddr, count: u64, options: &[&str]) -> Result<()> {
    let mut uris = NamedTempFile::new()?;
    let uri = |_| {
        let (user, order) = rand::random::<(u32, u32)>();
        format!("http://{to}/public/users/u{user:x}/orders/{order}\n")
    };
    uris.write_all(String::from_iter((0..SERIAL_REQUESTS).map(uri)).as_bytes())?;
    let mut h2load = Command::new("h2load");
    h2load.args(protocol.h2load).args(options);
    h2load.arg(format!("-n{count}")).arg("-i").arg(uris.path());
    let output = h2load.kill_on_drop(true).output().await.context(REMEDY)?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(text.contains(&format!("codes: {count} 2xx")), "{text}");
    Ok(())
}

/// Returns the processor time of all threads of a process.
fn processor_ns(process: &Child) -> Result<u64> {
    let process = process.id().context("the proxy has ended")?;
    let mut sum = 0;
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        // The thread that has compiled the rules ends at some time.
        let text = fs::read_to_string(thread?.path().join("schedstat")).unwrap_or_default();
        sum += text
            .split(' ')
            .next()
            .and_then(|it| it.parse().ok())
            .unwrap_or(0);
    }
    Ok(sum)
}

fn median(mut values: Vec<u64>) -> u64 {
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or(0)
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
const ROUNDS: u64 = 5;
const REQUESTS: u64 = 50_000;
const SERIAL_REQUESTS: u64 = 5000;
const HAPROXY: &str = "
global
    nbthread 1
listen web
    mode http
    timeout client 60s
    timeout connect 60s
    timeout server 60s
    bind 127.0.0.1:PORT OPTION
    http-request deny unless { method GET } { path_reg ^/public/.*$ }
    server web SERVER OPTION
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
    server { listen 127.0.0.1:PORT OPTION; return 200 ok; }
}
";
