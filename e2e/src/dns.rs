//! A real DNS server behind the cluster's DNS Service, and a client that asks it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::time::timeout;
use weft_fabric::{patience::scaled, pod::Pod, probe::Family};

/// The Service `kube-system/kube-dns`. It selects the pods with `app: dns` in that namespace.
pub const DNS_MANIFESTS: &str = r#"apiVersion: v1
kind: Namespace
metadata: {name: kube-system}
---
apiVersion: v1
kind: Service
metadata: {name: kube-dns, namespace: kube-system}
spec:
  clusterIPs: [10.96.0.10, "fd77:6566:7400:3::a"]
  ipFamilyPolicy: RequireDualStack
  selector: {app: dns}
  ports:
  - {name: udp, port: 53, targetPort: 5353, protocol: UDP}
  - {name: tcp, port: 53, targetPort: 5353}
"#;

/// The addresses of that Service, IPv4 first.
pub const DNS_ADDRESSES: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 96, 0, 10)), 53),
    SocketAddr::new(
        IpAddr::V6(Ipv6Addr::new(0xfd77, 0x6566, 0x7400, 3, 0, 0, 0, 10)),
        53,
    ),
];

/// dnsmasq on port 5353 of a pod. It asks no other server, and ends when this is dropped.
#[derive(Debug)]
pub struct Dnsmasq(Child);

impl Dnsmasq {
    /// Starts it with these options, which define its names. It may not listen yet.
    ///
    /// # Errors
    /// If the program is missing.
    pub fn start(pod: &Pod, options: &[String]) -> anyhow::Result<Dnsmasq> {
        Dnsmasq::start_in(pod.netns(), options)
    }

    /// Like [`Dnsmasq::start`], in any network namespace.
    ///
    /// # Errors
    /// If dnsmasq is missing.
    pub fn start_in(netns: &weft_cni::netns::Netns, options: &[String]) -> anyhow::Result<Dnsmasq> {
        let mut command = Command::new("dnsmasq");
        command
            .args(["--no-daemon", "--conf-file=/dev/null", "--log-facility=-"])
            .args(["--no-resolv", "--no-hosts", "--port=5353"])
            .args(options)
            .stdin(Stdio::null())
            .stderr(Stdio::null());
        let child = netns.run(|| command.spawn())?;
        Ok(Dnsmasq(
            child.context("dnsmasq, of the package dnsmasq-base")?,
        ))
    }
}

impl Drop for Dnsmasq {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a query for the addresses of a name.
#[must_use]
pub fn dns_query(name: &str, family: Family) -> Vec<u8> {
    let mut query = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        query.push(label.len().try_into().unwrap_or(u8::MAX));
        query.extend(label.bytes());
    }
    query.extend([0, 0, if family == Family::Ipv4 { 1 } else { 28 }, 0, 1]);
    query
}

/// Sends one query over UDP. Returns the number of records in the answer.
///
/// # Errors
/// If no answer comes in time.
pub async fn resolve(pod: &Pod, server: SocketAddr, query: &[u8]) -> anyhow::Result<u8> {
    let any = if server.is_ipv4() {
        "0.0.0.0:0"
    } else {
        "[::]:0"
    };
    let socket = pod.netns().run(|| std::net::UdpSocket::bind(any))??;
    socket.set_nonblocking(true)?;
    let (socket, mut answer) = (UdpSocket::from_std(socket)?, [0; 512]);
    socket.connect(server).await?;
    socket.send(query).await?;
    let received = timeout(scaled(PATIENCE), socket.recv(&mut answer)).await;
    received.with_context(|| format!("{server} does not answer {}", pod.name()))??;
    Ok(answer[RECORDS])
}

/// Like [`resolve`], over TCP.
///
/// # Errors
/// If no answer comes in time.
pub async fn resolve_over_tcp(pod: &Pod, server: SocketAddr, query: &[u8]) -> anyhow::Result<u8> {
    let socket = pod.netns().run(|| match server.is_ipv4() {
        true => TcpSocket::new_v4(),
        false => TcpSocket::new_v6(),
    })??;
    let exchange = async {
        let mut stream = socket.connect(server).await?;
        let length = u16::try_from(query.len())?.to_be_bytes();
        stream.write_all(&[&length, query].concat()).await?;
        let mut answer = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut answer).await?;
        answer
            .get(RECORDS)
            .copied()
            .context("the answer is too short")
    };
    let answered = timeout(scaled(PATIENCE), exchange).await;
    answered.with_context(|| format!("{server} does not answer {} over TCP", pod.name()))?
}

/// Position of the lower byte of `ANCOUNT`.
const RECORDS: usize = 7;
const PATIENCE: Duration = Duration::from_secs(2);
