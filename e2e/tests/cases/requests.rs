//! Single HTTP requests to the responders of pods, and the proxies that filter them, for the tests
//! with random HTTP rules.

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use socket2::SockRef;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::process::{Child, Command};
use tokio::time::{Instant, timeout_at};
use weft_cni::netns::Netns;
use weft_fabric::{pod::Pod, policy::Request};

use super::inspect::eventually;
use super::lab::{sh, weft};

/// The result of one request on a new connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// Status 200, with the name of the responder and the client's address that it has seen.
    Served(String, IpAddr),
    /// Status 403.
    Forbidden,
    /// The connection has opened, but no reply has arrived.
    Unanswered,
    Unconnected,
    /// Any other reply.
    Other(String),
}

/// Returns a socket with this address. Port 0 stands for any.
pub(super) fn socket(netns: &Netns, own: SocketAddr) -> Result<TcpSocket> {
    let socket = netns.run(|| match own.is_ipv4() {
        true => TcpSocket::new_v4(),
        false => TcpSocket::new_v6(),
    })??;
    // Without this, the kernel would repeat a request that was given up.
    SockRef::from(&socket).set_linger(Some(Duration::ZERO))?;
    socket.bind(own)?;
    Ok(socket)
}

/// Connects, and sends a request that has the token in a header.
pub(super) async fn send(
    socket: TcpSocket,
    to: SocketAddr,
    (request, token): (Request, &str),
    patience: Duration,
) -> Reply {
    let end = Instant::now() + patience;
    let Ok(Ok(stream)) = timeout_at(end, socket.connect(to)).await else {
        return Reply::Unconnected;
    };
    let mut head = format!("{} {} HTTP/1.1\r\n", request.method, request.target);
    let own = [("Host", request.host), ("X-Token", token)];
    for (name, value) in own.iter().chain(request.headers) {
        let _ = write!(head, "{name}: {value}\r\n");
    }
    match timeout_at(end, exchange(stream, head + "\r\n")).await {
        Ok(Ok(reply)) => reply,
        _ => Reply::Unanswered,
    }
}

async fn exchange(mut stream: TcpStream, head: String) -> Result<Reply> {
    stream.write_all(head.as_bytes()).await?;
    let (mut stream, mut text) = (BufReader::new(stream), String::new());
    stream.read_line(&mut text).await?;
    match text.split(' ').nth(1).context("no status")? {
        "403" => return Ok(Reply::Forbidden),
        "200" => stream.read_to_string(&mut text).await?,
        _ => return Ok(Reply::Other(text)),
    };
    let body = text.lines().next_back().and_then(|it| it.split_once(' '));
    let served = body.and_then(|it| Some(Reply::Served(it.0.to_owned(), it.1.parse().ok()?)));
    Ok(served.unwrap_or(Reply::Other(text)))
}

/// Returns the Pod `NAMESPACE/NAME` as a replica of the proxy for a direction.
pub(super) fn replica(name: &str, direction: &str, node: &str) -> Value {
    let (namespace, name) = name.split_once('/').unwrap_or_default();
    let account = format!("weft-proxy-{direction}");
    json!({
        "kind": "Pod",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"nodeName": node, "serviceAccountName": account, "containers": []},
    })
}

/// Runs `weft proxy` in a replica's pod, and waits until it is ready. Dropping the result kills it.
pub(super) async fn start_proxy(pod: &Pod, direction: &str) -> Result<Child> {
    let script = include_str!("../../../manifests/base/proxy.sh");
    // Only pods without encapsulation have the MTU of the nodes.
    let is_direct = pod.attached().mtu == 1500;
    let setting = if is_direct { "ENCAPSULATION=none" } else { "" };
    sh(pod.netns(), &format!("{setting}\n{script}"))?;
    let mut command = Command::from(weft(&["proxy", "--direction", direction, "--rules", RULES]));
    command.kill_on_drop(true);
    let runtime = tokio::runtime::Handle::current();
    let process = pod.netns().run(|| {
        let _entered = runtime.enter();
        command.spawn()
    })??;
    let own = *pod.addresses().first().context("a pod without address")?;
    eventually(async || {
        let socket = socket(pod.netns(), (own, 0).into())?;
        Ok(socket.connect((own, READINESS).into()).await?)
    })
    .await?;
    Ok(process)
}

/// Returns the option with which the controller writes the rules for the proxies.
pub(super) fn rules_option() -> String {
    format!("--http-rules-file={RULES}")
}

/// The file that weft writes and the proxies read.
pub(super) const RULES: &str = "/run/weft/http-rules.json";
/// The port of the proxy's readiness probe.
pub(super) const READINESS: u16 = 8099;
