//! Probes test whether a packet from one pod reaches another, and whether the answer returns.
//!
//! A probe carries a random token. *Reached* means that the intended pod received it and the sender
//! received the answer:
//! - ICMP: the intended pod's interface received the token, and an echo reply returned it.
//! - TCP, UDP: the answer contains the intended pod's name and the token.
//!
//! An answer from the sender itself, or from another tenant's pod with the same address, therefore
//! does not count.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, UdpSocket},
    time::{timeout, timeout_at},
};
use uuid::Uuid;
pub use weft_compiler::interpret::{NotAProbe, Probe};

pub use crate::ping::Family;
use crate::{
    patience::scaled,
    ping::Token,
    pod::Pod,
    responder::{Transport, answered_by},
};

/// Outcome of one probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Name of the pod that sent it.
    pub from: String,
    /// Name of the intended pod.
    pub to: String,
    /// The address family.
    pub family: Family,
    /// The probe.
    pub probe: Probe,
    /// Round-trip time; `None` if the pod was not reached.
    pub rtt: Option<Duration>,
}

/// Sends every probe from every pod to every other pod, in each family that both have. Many run at
/// the same time. The outcomes are ordered by sender, receiver, probe and family.
pub async fn probe_all(pods: &[Arc<Pod>], probes: &[Probe]) -> Vec<Outcome> {
    let pairs = pods
        .iter()
        .flat_map(|from| pods.iter().map(move |to| (from, to)))
        .filter(|(from, to)| from.name() != to.name());
    let rows = pairs.flat_map(|(from, to)| {
        probes
            .iter()
            .flat_map(move |probe| Family::ALL.map(|family| (from, to, *probe, family)))
    });
    let rows: Vec<_> = rows
        .filter(|(from, to, _, family)| {
            from.address(*family).is_some() && to.address(*family).is_some()
        })
        .collect();
    stream::iter(rows)
        .map(|(from, to, probe, family)| async move {
            let rtt = reach(from, to, probe, family).await;
            Outcome {
                from: from.name().to_owned(),
                to: to.name().to_owned(),
                family,
                probe,
                rtt,
            }
        })
        .buffered(AT_A_TIME)
        .collect()
        .await
}

/// Sends one probe. Returns the round-trip time, or `None` if the pod was not reached within a
/// second.
pub async fn reach(from: &Pod, to: &Pod, probe: Probe, family: Family) -> Option<Duration> {
    let address = to.address(family)?;
    match probe {
        Probe::Icmp => reach_icmp(from, to, address).await,
        Probe::Tcp(port) => timeout(
            scaled(PATIENCE),
            reach_tcp(from, to, SocketAddr::new(address, port)),
        )
        .await
        .ok()?
        .ok()?,
        Probe::Udp(port) => reach_udp(from, to, SocketAddr::new(address, port))
            .await
            .ok()?,
    }
}

/// Sends a probe to an address from the source port `port` (0: any). Returns the name of the pod
/// that answered, or `None` if there was no answer within a second.
pub async fn who_answers(
    from: &Pod,
    port: u16,
    probe: Probe,
    target: SocketAddr,
) -> Option<String> {
    let token = Uuid::new_v4().simple().to_string();
    let own: IpAddr = match target.is_ipv4() {
        true => std::net::Ipv4Addr::UNSPECIFIED.into(),
        false => std::net::Ipv6Addr::UNSPECIFIED.into(),
    };
    let own = SocketAddr::new(own, port);
    let ask = async {
        let mut text = Vec::new();
        match probe {
            Probe::Udp(_) => {
                let socket = from
                    .netns()
                    .run(|| std::net::UdpSocket::bind(own))
                    .ok()?
                    .ok()?;
                socket.set_nonblocking(true).ok()?;
                let socket = UdpSocket::from_std(socket).ok()?;
                socket.connect(target).await.ok()?;
                socket.send(token.as_bytes()).await.ok()?;
                text.resize(512, 0);
                let length = socket.recv(&mut text).await.ok()?;
                text.truncate(length);
            }
            _ => {
                let socket = from.netns().run(|| match target.is_ipv4() {
                    true => TcpSocket::new_v4(),
                    false => TcpSocket::new_v6(),
                });
                let socket = socket.ok()?.ok()?;
                socket.set_reuseaddr(true).ok()?;
                socket.bind(own).ok()?;
                let mut stream = socket.connect(target).await.ok()?;
                stream.write_all(token.as_bytes()).await.ok()?;
                stream.take(REPLY_MAX).read_to_end(&mut text).await.ok()?;
            }
        }
        let text = String::from_utf8(text).ok()?;
        let (name, answered) = text.trim_end().split_once(' ')?;
        (answered == token).then(|| name.to_owned())
    };
    timeout(scaled(PATIENCE), ask).await.ok()?
}

async fn reach_icmp(from: &Pod, to: &Pod, address: IpAddr) -> Option<Duration> {
    let deadline = tokio::time::Instant::now() + scaled(PATIENCE);
    for _ in 0..ATTEMPTS {
        let token = Token::new();
        let attempt_end = (tokio::time::Instant::now() + scaled(PATIENCE) / ATTEMPTS).min(deadline);
        let Ok(Some(rtt)) = timeout_at(attempt_end, from.pinger().ping(address, token)).await
        else {
            continue;
        };
        // The reply can arrive before the receiver's tap has been read.
        return timeout_at(deadline, to.saw(token)).await.ok().map(|()| rtt);
    }
    None
}

async fn reach_tcp(from: &Pod, to: &Pod, target: SocketAddr) -> io::Result<Option<Duration>> {
    let answered = ask_tcp(from, target).await?;
    Ok(answered.and_then(|(name, rtt)| (name == to.name()).then_some(rtt)))
}

async fn reach_udp(from: &Pod, to: &Pod, target: SocketAddr) -> io::Result<Option<Duration>> {
    let answered = ask_udp(from, target, |name| name == to.name()).await?;
    Ok(answered.map(|(_, rtt)| rtt))
}

/// Returns the name of the pod that answers at an address, or `None` if none answers within a
/// second.
pub async fn ask(from: &Pod, target: SocketAddr, transport: Transport) -> Option<String> {
    let answered = match transport {
        Transport::Tcp => timeout(scaled(PATIENCE), ask_tcp(from, target))
            .await
            .ok()?,
        Transport::Udp => ask_udp(from, target, |_| true).await,
    };
    answered.ok()?.map(|(name, _)| name)
}

async fn ask_tcp(from: &Pod, target: SocketAddr) -> io::Result<Option<(String, Duration)>> {
    let socket = from.netns().run(|| {
        if target.is_ipv4() {
            TcpSocket::new_v4()
        } else {
            TcpSocket::new_v6()
        }
    })?;
    let socket = socket?;
    let token = Uuid::new_v4().simple().to_string();
    let started = Instant::now();
    let mut stream = socket.connect(target).await?;
    stream.write_all(token.as_bytes()).await?;
    let mut text = Vec::new();
    stream.take(REPLY_MAX).read_to_end(&mut text).await?;
    Ok(answered_by(&text, &token).map(|name| (name, started.elapsed())))
}

async fn ask_udp(
    from: &Pod,
    target: SocketAddr,
    is_accepted: impl Fn(&str) -> bool,
) -> io::Result<Option<(String, Duration)>> {
    let unspecified: IpAddr = if target.is_ipv4() {
        std::net::Ipv4Addr::UNSPECIFIED.into()
    } else {
        std::net::Ipv6Addr::UNSPECIFIED.into()
    };
    let socket = from
        .netns()
        .run(|| std::net::UdpSocket::bind((unspecified, 0)))??;
    socket.set_nonblocking(true)?;
    let socket = UdpSocket::from_std(socket)?;
    socket.connect(target).await?;
    exchange(&socket, is_accepted, scaled(PATIENCE) / ATTEMPTS).await
}

/// Sends tokens, one after another, until an accepted responder answers one of them. Late answers
/// to earlier tokens count. Answers from other responders are ignored.
async fn exchange(
    socket: &UdpSocket,
    is_accepted: impl Fn(&str) -> bool,
    patience: Duration,
) -> io::Result<Option<(String, Duration)>> {
    let mut sent: Vec<(String, Instant)> = Vec::new();
    let mut buffer = [0; 512];
    for _ in 0..ATTEMPTS {
        let token = Uuid::new_v4().simple().to_string();
        let end = tokio::time::Instant::now() + patience;
        let started = Instant::now();
        // This fails if an ICMP error has reported a closed port.
        socket.send(token.as_bytes()).await?;
        sent.push((token, started));
        while let Ok(received) = timeout_at(end, socket.recv(&mut buffer)).await {
            let text = &buffer[..received?];
            let found = sent.iter().find_map(|(token, started)| {
                let name = answered_by(text, token).filter(|name| is_accepted(name))?;
                Some((name, started.elapsed()))
            });
            if found.is_some() {
                return Ok(found);
            }
        }
    }
    Ok(None)
}

/// Time limit of one probe.
const PATIENCE: Duration = Duration::from_secs(1);
/// The first packet between two nodes can be lost while the underlay address is resolved. The third
/// attempt is for busy machines.
const ATTEMPTS: u32 = 3;
const AT_A_TIME: usize = 128;
const REPLY_MAX: u64 = 512;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::responder::answer;

    #[tokio::test]
    async fn late_answers_count_and_answers_from_other_pods_do_not() {
        let [from, to] = [(); 2].map(|()| async {
            UdpSocket::bind((std::net::Ipv4Addr::LOCALHOST, 0))
                .await
                .expect("a socket")
        });
        let (from, to) = (from.await, to.await);
        from.connect(to.local_addr().expect("bound"))
            .await
            .expect("connected");
        // After the second token, answers the first one twice: with another pod's name, then with
        // its own.
        let responder = tokio::spawn(async move {
            let mut tokens = Vec::new();
            let mut buffer = [0; 512];
            loop {
                let (length, sender) = to.recv_from(&mut buffer).await.expect("received");
                tokens.push(String::from_utf8_lossy(&buffer[..length]).into_owned());
                if tokens.len() == 2 {
                    for name in ["a/namesake", "a/intended"] {
                        let text = answer(name, &tokens[0]);
                        to.send_to(text.as_bytes(), sender).await.expect("sent");
                    }
                }
            }
        });
        let patience = Duration::from_millis(200);
        let answered = exchange(&from, |name| name == "a/intended", patience)
            .await
            .expect("sent");
        assert!(
            answered.as_ref().is_some_and(|(_, rtt)| *rtt >= patience),
            "{answered:?}"
        );
        responder.abort();
        let _ = responder.await;
    }
}
