//! The record of connections, compared with the packets that pods have sent.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use tokio::net::UdpSocket;
use weft_fabric::node::Node;
use weft_fabric::pod::Pod;
use weft_fabric::probe::{Family, ask};
use weft_fabric::responder::Transport;

use super::inspect::eventually;
use super::lab::{self, Lab, address};
use super::policies::settle;

pub(super) async fn the_record_equals_what_was_sent_across_a_restart() -> Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [web, desk, db] = &lab.pods(["shop/web", "shop/desk", "shop/db"]).await?;
        for round in 1..=2 {
            settle(lab).await?;
            let mut expected = Vec::new();
            for (family, vip) in Family::ALL.into_iter().zip(VIPS) {
                let (from, to, desk_address) = (
                    address(web, family)?,
                    address(db, family)?,
                    address(desk, family)?,
                );
                connect(web, SocketAddr::new(to, 80), 3).await?;
                connect(web, vip.parse()?, 2).await?;
                connect(db, SocketAddr::new(from, 80), 1)
                    .await
                    .err()
                    .context("db may connect")?;
                send(web, SocketAddr::new(to, 40_000), 2).await?;
                send(desk, SocketAddr::new(to, 53), 4).await?;
                ask(desk, SocketAddr::new(from, 53), Transport::Udp)
                    .await
                    .context("no answer")?;
                web.ping(desk_address).await.context("no ping")?;
                expected.extend([
                    (db, from, "tp_dst=80", 5),
                    (web, from, "ct_tp_dst=8080", 2),
                    (db, from, "tp_dst=40000", 2),
                    (db, desk_address, "tp_dst=53", 4),
                    (web, desk_address, "tp_dst=53", 1),
                    (desk, from, "icmp", 1),
                ]);
            }
            for (pod, from, text, count) in expected {
                counts(pod.node(), from, text, count * round).await?;
            }
            lab.restart_weft()?;
        }
        Ok(())
    })
    .await
}

/// Waits until the entry with this source and this text in its match has a count.
async fn counts(node: &Node, from: IpAddr, text: &str, wanted: u64) -> Result<()> {
    eventually(async || {
        let flows = node.ofctl(&["dump-flows", "%", "table=127"]).await?;
        let line = flows
            .lines()
            .find(|it| it.contains(&format!("_src={from},")) && it.contains(&format!(",{text}")));
        let line = line.with_context(|| format!("{from} {text} {flows}"))?;
        let field = |name| {
            line.split_once(name)
                .and_then(|it| it.1.split(',').next())
                .context("field")
        };
        let count = u64::from_str_radix(field("cookie=0x7365656e")?, 16)?
            + field("n_packets=")?.parse::<u64>()?;
        ensure!(count == wanted, "{wanted} {line}\n{flows}");
        Ok(())
    })
    .await
}

/// Opens this many connections, one after the other.
async fn connect(from: &Pod, to: SocketAddr, count: usize) -> Result<()> {
    for _ in 0..count {
        let answer = ask(from, to, Transport::Tcp).await;
        answer.with_context(|| format!("{to} does not answer {}", from.name()))?;
    }
    Ok(())
}

/// Sends this many datagrams, each from another port.
pub(super) async fn send(from: &Pod, to: SocketAddr, count: usize) -> Result<()> {
    let own = SocketAddr::new(address(from, Family::of(to.ip()))?, 0);
    for _ in 0..count {
        let socket = from.netns().run(|| std::net::UdpSocket::bind(own))??;
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket)?.send_to(b"?", to).await?;
    }
    Ok(())
}

const VIPS: [&str; 2] = ["10.96.9.3:8080", "[fd77:6566:7400:3::903]:8080"];
/// `db` accepts only `web`, and may open no connection.
const SHOP: &str = "
kind: Namespace
metadata: {name: shop}
---
kind: Pod
metadata: {name: web, namespace: shop, labels: {app: web}}
spec: {nodeName: n1, containers: []}
---
kind: Pod
metadata: {name: desk, namespace: shop, labels: {app: desk}}
spec: {nodeName: n1, containers: []}
---
kind: Pod
metadata: {name: db, namespace: shop, labels: {app: db}}
spec: {nodeName: n2, containers: []}
---
kind: Service
metadata: {name: db, namespace: shop}
spec:
  ipFamilyPolicy: RequireDualStack
  clusterIPs: [10.96.9.3, \"fd77:6566:7400:3::903\"]
  selector: {app: db}
  ports: [{port: 8080, targetPort: 80}]
---
kind: NetworkPolicy
metadata: {name: db, namespace: shop}
spec:
  podSelector: {matchLabels: {app: db}}
  policyTypes: [Ingress, Egress]
  ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]
";
