//! Answers one health check of an external load balancer, with the status codes and counts of
//! kube-proxy.
//!
//! | connection | answer |
//! | --- | --- |
//! | to a [count address](weft_schema::node_health), any path | the count; 503 if it is 0 |
//! | `/healthz` | 503 if the node is being deleted, or its switch forwards nothing |
//! | `/livez` | 200 |
//!
//! A listener such as inetd starts a process for each connection. For `/healthz`, that process
//! sends a check of its own through the switch, to a virtual address that counts the node itself.
//!
//! Must not: stay running, need privileges, or repeat anything of a request in its answer.

mod limit;

use std::{
    io,
    net::{IpAddr, SocketAddr},
    os::fd::AsFd,
    time::Duration,
};

use serde_json::{Value, json};
use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use weft_schema::{node_health, service};

use crate::host::INTERFACE;

/// Answers the connection on standard input.
pub(crate) async fn answer() -> io::Result<()> {
    let stream = std::net::TcpStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let is_ipv4 = stream.local_addr()?.ip().to_canonical().is_ipv4();
    limit::end_oldest();
    let asked = match is_ipv4 {
        true => SockRef::from(&stream).original_dst_v4(),
        false => SockRef::from(&stream).original_dst_v6(),
    };
    let count = asked
        .ok()
        .and_then(|asked| node_health::count(asked.as_socket()?.ip()));
    stream.set_nonblocking(true)?;
    let mut stream = TcpStream::from_std(stream)?;
    let exchange = async {
        let response = respond(&mut stream, count, is_eligible()).await;
        stream.write_all(response.as_bytes()).await
    };
    // Not reported: many load balancers only connect, and any client could fill the log.
    let _ = timeout(CLIENT_TIMEOUT, exchange).await;
    Ok(())
}

/// Asks the switch whether load balancers should use this node. An answer also shows that the host
/// delivers checks to count addresses.
pub(crate) async fn is_eligible() -> io::Result<bool> {
    let to = SocketAddr::new(node_ports()?, service::HEALTH_PORT);
    let exchange = async {
        let mut stream = TcpStream::connect(to).await?;
        // With this path, the other process never asks the switch in turn.
        stream.write_all(b"HEAD /livez HTTP/1.0\r\n\r\n").await?;
        let mut response = Vec::new();
        stream.take(LENGTH_MAX).read_to_end(&mut response).await?;
        Ok(response.starts_with(format!("HTTP/1.1 {OK}").as_bytes()))
    };
    timeout(SWITCH_TIMEOUT, exchange).await?
}

/// Returns the virtual address of node ports, in a family that the host's interface has.
fn node_ports() -> io::Result<IpAddr> {
    let own = nix::ifaddrs::getifaddrs()?.filter(|it| it.interface_name == INTERFACE);
    let has_ipv4 = own.map(|it| it.address.is_some_and(|it| it.as_sockaddr_in().is_some()));
    match has_ipv4.max() {
        Some(true) => Ok(service::NODE_PORTS.0.into()),
        Some(false) => Ok(service::NODE_PORTS.1.into()),
        None => Err(io::Error::other(format!(
            "there is no interface {INTERFACE}"
        ))),
    }
}

/// Reads a request and returns its response. `count` is `None` if the request is about the node.
async fn respond(
    client: impl AsyncRead + Unpin,
    count: Option<u8>,
    is_eligible: impl Future<Output = io::Result<bool>>,
) -> String {
    let Some((method, path)) = read_request(client).await else {
        return response("", "400 Bad Request", "", &json!({}));
    };
    let status = |is_good| {
        if is_good {
            OK
        } else {
            "503 Service Unavailable"
        }
    };
    if let Some(count) = count {
        let weight = format!("X-Load-Balancing-Endpoint-Weight: {count}\r\n");
        let body = json!({"localEndpoints": count, "serviceProxyHealthy": true});
        return response(&method, status(count > 0), &weight, &body);
    }
    let (status, body) = match path.as_str() {
        "/livez" => (OK, json!({"healthy": true})),
        "/healthz" | "/" => match is_eligible.await {
            Ok(is_eligible) => (
                status(is_eligible),
                json!({"healthy": true, "nodeEligible": is_eligible}),
            ),
            // The switch works, but its controller is of a version without this virtual address.
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                (OK, json!({"healthy": true}))
            }
            Err(_) => (status(false), json!({"healthy": false})),
        },
        _ => ("404 Not Found", json!({})),
    };
    response(&method, status, "", &body)
}

/// Returns the method, and the path without its query. `None` if the request is invalid, incomplete
/// or too long.
async fn read_request(client: impl AsyncRead + Unpin) -> Option<(String, String)> {
    let (mut client, mut bytes) = (client.take(LENGTH_MAX), Vec::new());
    while client.read_buf(&mut bytes).await.ok()? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        if request.parse(&bytes).ok()?.is_complete() {
            let path = request.path?.split('?').next()?;
            return Some((request.method?.to_owned(), path.to_owned()));
        }
    }
    None
}

fn response(method: &str, status: &str, headers: &str, body: &Value) -> String {
    let body = format!("{body:#}\n");
    let length = body.len();
    let body = if method == "HEAD" { "" } else { &body };
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nX-Content-Type-Options: nosniff\r\n{headers}\
         Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    )
}

const OK: &str = "200 OK";
/// Maximum length of a request, in bytes.
const LENGTH_MAX: u64 = 8192;
const HEADERS_MAX: usize = 64;
/// Time limit for a whole connection.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for the check through the switch. Most load balancers wait five seconds.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::io::ErrorKind::{ConnectionRefused, TimedOut};

    use super::*;

    #[tokio::test]
    async fn the_status_follows_from_the_count_or_from_the_path_and_the_node() {
        let long = "/".repeat(9000);
        for (path, count, node, status) in [
            ("/any", Some(2), Ok(false), 200),
            ("/livez", Some(0), Ok(true), 503),
            ("/healthz?verbose", None, Ok(true), 200),
            ("/healthz", None, Ok(false), 503),
            ("/healthz", None, Err(TimedOut), 503),
            ("/healthz", None, Err(ConnectionRefused), 200),
            ("/livez", None, Ok(false), 200),
            ("/any", None, Ok(true), 404),
            ("two words", Some(1), Ok(true), 400),
            (&long, Some(1), Ok(true), 400),
        ] {
            let request = format!("GET {path} HTTP/1.1\r\nHost: n1\r\n\r\n");
            let (start, rest) = request.as_bytes().split_at(5);
            let node = ready(node.map_err(io::Error::from));
            let response = respond(start.chain(rest), count, node).await;
            assert!(
                response.starts_with(&format!("HTTP/1.1 {status} ")),
                "{path}: {response}"
            );
        }
    }
}
