//! Services without endpoints refuse connections at once.

use std::{io, net::SocketAddr, time::Duration};

use anyhow::{Context, bail, ensure};
use tokio::{
    net::{TcpSocket, UdpSocket},
    time::timeout,
};
use weft_cni::netns::Netns;
use weft_fabric::{patience::scaled, pod::Pod, probe::Probe, tap::Direction};

use super::{
    by_hand,
    lab::{self, Lab},
    packet::is_syn,
};

/// Load balancers without endpoints, in both families and for TCP and UDP.
const EMPTY: &str = "\
--reject lb-add gone 10.96.0.20:80 , tcp
--reject lb-add gone [fd96::20]:80 , tcp
--reject lb-add lost 10.96.0.20:53 , udp
--reject lb-add lost [fd96::20]:53 , udp
ls-lb-add left gone
ls-lb-add right gone
ls-lb-add far-left gone
ls-lb-add left lost
ls-lb-add right lost
ls-lb-add far-left lost
";

const PODS: [&str; 3] = ["hand/x", "hand/y", "hand/z"];

pub(super) async fn a_service_without_endpoints_refuses_connections_at_once_on_every_node()
-> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        lab.nb.transact(by_hand::rows()).await?;
        lab.nbctl(EMPTY).await?;
        let pods = lab.pods(PODS).await?;
        let asked = [
            (Probe::Tcp(80), "10.96.0.20:80"),
            (Probe::Tcp(80), "[fd96::20]:80"),
            (Probe::Udp(53), "10.96.0.20:53"),
            (Probe::Udp(53), "[fd96::20]:53"),
        ];
        for from in &pods {
            for (probe, target) in asked {
                must_be_refused(from, probe, target.parse()?).await?;
            }
        }
        // Without the option `reject` there is no answer. With an endpoint, the endpoint answers.
        lab.nbctl("remove Load_Balancer gone options reject")
            .await?;
        let [x, ..] = &lab.pods(PODS).await?;
        let target = "10.96.0.20:80".parse()?;
        let silence = ask(x.netns(), Probe::Tcp(80), target, scaled(QUIET)).await?;
        ensure!(
            silence.is_none(),
            "an answer without the option reject: {silence:?}"
        );
        lab.nbctl("--may-exist --reject lb-add gone 10.96.0.20:80 10.52.0.2:80 tcp")
            .await?;
        let [x, ..] = &lab.pods(PODS).await?;
        let answer = ask(x.netns(), Probe::Tcp(80), target, scaled(lab::PATIENCE)).await?;
        ensure!(
            matches!(answer, Some(Ok(()))),
            "the endpoint does not answer: {answer:?}"
        );
        clean_up(lab).await
    })
    .await
}

async fn clean_up(lab: &Lab) -> anyhow::Result<()> {
    lab.nbctl("lb-del gone\nlb-del lost").await?;
    lab.nb.transact(by_hand::removal()).await?;
    Ok(())
}

/// Fails unless the client is refused after its first packet. Without an answer, its kernel would
/// send again after a second.
async fn must_be_refused(from: &Pod, probe: Probe, target: SocketAddr) -> anyhow::Result<()> {
    let mut attempts = Vec::new();
    for _ in 0..TRIES {
        let tap = from.tap()?;
        is_refused(from.netns(), probe, target)
            .await
            .with_context(|| from.name().to_owned())?;
        let sent = tap.pending()?;
        let opening = sent
            .iter()
            .filter(|frame| frame.direction == Direction::Out && is_syn(&frame.bytes));
        attempts.push(opening.count());
        // A datagram is sent once.
        if matches!(probe, Probe::Udp(_)) || attempts.last() == Some(&1) {
            return Ok(());
        }
    }
    bail!(
        "{} was refused by {target} only after {attempts:?} packets",
        from.name()
    )
}

/// Fails unless a connection or datagram is refused.
pub(super) async fn is_refused(
    from: &Netns,
    probe: Probe,
    target: SocketAddr,
) -> anyhow::Result<()> {
    let outcome = ask(from, probe, target, scaled(lab::PATIENCE)).await?;
    match outcome {
        Some(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
        _ => bail!("{target} ({probe}): expected a refusal, got {outcome:?}"),
    }
}

/// Returns the outcome of a connection or a datagram, or `None` after `time`.
async fn ask(
    from: &Netns,
    probe: Probe,
    target: SocketAddr,
    time: Duration,
) -> anyhow::Result<Option<io::Result<()>>> {
    let outcome = match probe {
        Probe::Udp(_) => {
            let own: SocketAddr = match target.is_ipv4() {
                true => "0.0.0.0:0".parse()?,
                false => "[::]:0".parse()?,
            };
            let socket = from.run(|| std::net::UdpSocket::bind(own))??;
            socket.set_nonblocking(true)?;
            let socket = UdpSocket::from_std(socket)?;
            socket.connect(target).await?;
            socket.send(b"hello").await?;
            timeout(time, socket.recv(&mut [0; 64]))
                .await
                .map(|received| received.map(drop))
        }
        _ => {
            let socket = from.run(|| match target.is_ipv4() {
                true => TcpSocket::new_v4(),
                false => TcpSocket::new_v6(),
            });
            let connect = socket.context("a socket")??.connect(target);
            timeout(time, connect).await.map(|stream| stream.map(drop))
        }
    };
    Ok(outcome.ok())
}

/// Attempts, because a busy machine may need longer than a second for an answer.
const TRIES: usize = 3;
/// Time after which no answer is expected any more.
const QUIET: Duration = Duration::from_secs(1);
