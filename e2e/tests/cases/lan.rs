//! A small network for cases about ACLs and load balancers: the switch `lan` on the router `r`,
//! with pods that echo datagrams.

use std::{
    net::{IpAddr, Ipv6Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU16, Ordering},
    },
};

use anyhow::{Context, ensure};
use tokio::{net::UdpSocket, task::JoinSet, time::timeout};
use weft_fabric::{patience::scaled, pod::Pod, probe::Family};
use weft_ovsdb::{Condition, Function, Operation, Row};

use super::{
    lab::{self, Lab, PATIENCE, Watch},
    model::{joined, pod, without},
    policies::settle,
};

/// Runs a case with the pods `a` and `c` on n1, and `b` on n2. Each echoes on the UDP ports 7
/// and 8.
pub(super) async fn run(
    case: impl AsyncFnOnce(&mut Lab, [&Pod; 3]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let mut rows = String::from("ls-add lan\nlr-add r\n");
        rows += &joined("r", "lan", "0a:00:00:00:91:01", "10.91.0.1/24 fd91::1/64");
        for (name, node, host) in [("a", "n1", 2), ("b", "n2", 3), ("c", "n1", 4)] {
            let addresses = format!("0a:00:00:00:91:0{host} 10.91.0.{host} fd91::{host}");
            rows += &pod("lan", name, node, &addresses);
        }
        lab.nbctl(&rows).await?;
        let pods = lab.pods(["hand/a", "hand/b", "hand/c"]).await?;
        let mut servers = JoinSet::new();
        for pod in &pods {
            servers.spawn(echo(bind(pod, 7)?));
            servers.spawn(echo(bind(pod, 8)?));
        }
        case(lab, pods.each_ref().map(Arc::as_ref)).await?;
        lab.nbctl("--all destroy Load_Balancer").await?;
        without(lab, &["lan"], &["r"]).await
    })
    .await
}

/// The columns that put an ACL into each of the three stages.
pub(super) const STAGES: [&str; 3] = [
    "direction=from-lport",
    "direction=from-lport options:apply-after-lb=true",
    "direction=to-lport",
];

/// Replaces the ACLs of the switch. Each is `(COLUMNS, ACTION, MATCH)`, and earlier ones have a
/// higher priority.
pub(super) async fn set_acls(lab: &Lab, acls: &[(&str, &str, &str)]) -> anyhow::Result<()> {
    let mut commands = String::from("acl-del lan\n");
    let mut actions = Vec::new();
    for (priority, (columns, action, matches)) in (1i64..).zip(acls.iter().rev()) {
        // `ovn-nbctl` 23.03 refuses the action `pass`, so the action is written afterwards.
        actions.push(Operation::Update {
            table: "ACL".into(),
            conditions: vec![Condition::new("priority", Function::Equal, priority)],
            row: Row::new().with("action", *action),
        });
        commands += &format!(
            "--id=@{priority} create ACL {columns} priority={priority} action=drop match={matches:?}\n\
             add Logical_Switch lan acls @{priority}\n"
        );
    }
    lab.nbctl(&commands).await?;
    lab.nb.transact(actions).await?;
    settle(lab).await
}

/// Creates the load balancer `PROTOCOL-PORT`, with port 7 of these pods as endpoints. Returns its
/// IPv4 and IPv6 address.
pub(super) async fn balancer(
    lab: &Lab,
    protocol: &str,
    port: u16,
    pods: &[&Pod],
) -> anyhow::Result<[SocketAddr; 2]> {
    let addresses: [IpAddr; 2] = ["10.96.0.10".parse()?, "fd96::10".parse()?];
    let addresses = addresses.map(|address| SocketAddr::new(address, port));
    for address in addresses {
        let endpoint = |pod: &&Pod| Ok(port_of(pod, Family::of(address.ip()), 7)?.to_string());
        let endpoints: anyhow::Result<Vec<String>> = pods.iter().map(endpoint).collect();
        let endpoints = endpoints?.join(",");
        lab.nbctl(&format!(
            "lb-add {protocol}-{port} {address} {endpoints} {protocol}"
        ))
        .await?;
    }
    Ok(addresses)
}

pub(super) fn port_of(pod: &Pod, family: Family, port: u16) -> anyhow::Result<SocketAddr> {
    Ok(SocketAddr::new(lab::address(pod, family)?, port))
}

/// A UDP socket of a pod.
pub(super) struct Client<'a> {
    pod: &'a Pod,
    socket: UdpSocket,
    /// Length of its datagrams, in bytes.
    length: usize,
}

impl<'a> Client<'a> {
    /// Opens a socket with a port that the case has not used, so that its connections are new.
    pub(super) fn new(pod: &'a Pod, length: usize) -> anyhow::Result<Client<'a>> {
        static PORT: AtomicU16 = AtomicU16::new(20_000);
        let socket = bind(pod, PORT.fetch_add(1, Ordering::Relaxed))?;
        Ok(Client {
            pod,
            socket,
            length,
        })
    }

    /// Fails unless a datagram returns unchanged from its target.
    pub(super) async fn is_echoed(&self, target: SocketAddr) -> anyhow::Result<()> {
        let sent = self.send(target, &lab::token()).await?;
        let mut answer = vec![0; self.length];
        let returned = async {
            loop {
                let (_, from) = self.socket.recv_from(&mut answer).await?;
                if answer == sent {
                    return anyhow::Ok(SocketAddr::new(from.ip().to_canonical(), from.port()));
                }
            }
        };
        let from = timeout(scaled(PATIENCE), returned).await;
        let from =
            from.with_context(|| format!("{target} does not answer {}", self.pod.name()))??;
        ensure!(from == target, "{from} answers for {target}");
        Ok(())
    }

    /// Fails if any part of a datagram reaches the receiver. Pings must reach it.
    pub(super) async fn is_dropped(
        &self,
        target: SocketAddr,
        receiver: &Pod,
    ) -> anyhow::Result<()> {
        let (watch, token) = (Watch::pods(&[receiver])?, lab::token());
        self.send(target, &token).await?;
        let arrived = watch
            .count_received(&[(self.pod, receiver)], &token)
            .await?;
        ensure!(arrived == [0], "{arrived:?} packets have reached {target}");
        Ok(())
    }

    /// Sends a datagram that repeats a token, and returns it.
    pub(super) async fn send(&self, target: SocketAddr, token: &[u8]) -> anyhow::Result<Vec<u8>> {
        let payload: Vec<u8> = token.iter().copied().cycle().take(self.length).collect();
        self.socket.send_to(&payload, target).await?;
        Ok(payload)
    }
}

fn bind(pod: &Pod, port: u16) -> anyhow::Result<UdpSocket> {
    let bind = || std::net::UdpSocket::bind((Ipv6Addr::UNSPECIFIED, port));
    let socket = pod.netns().run(bind)??;
    socket.set_nonblocking(true)?;
    Ok(UdpSocket::from_std(socket)?)
}

async fn echo(socket: UdpSocket) -> anyhow::Result<()> {
    let mut datagram = vec![0; 65_535];
    loop {
        let (length, from) = socket.recv_from(&mut datagram).await?;
        socket.send_to(&datagram[..length], from).await?;
    }
}
