//! The moment at which a policy or its pod changes: open connections, first packets, and packets
//! under way.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    pin::pin,
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
    time::{MissedTickBehavior, interval, timeout},
};
use weft_cni::netns::Netns;
use weft_e2e::steady::Steady;
use weft_fabric::{
    patience::scaled,
    pod::Pod,
    probe::{Family, Probe},
};

use super::{
    lab::{self, Lab, Mode, PATIENCE},
    packet::{ethernet, kind_of, udp},
    policies::{DB, SHOP, set_acls, settle},
    refusal::is_refused,
};

pub(super) async fn a_new_rule_ends_established_connections_and_its_removal_revives_them()
-> anyhow::Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [a, b, _] = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        set_acls(lab, &[ALLOW, DENY]).await?;
        let (mut client, mut server) = connect(&a, &b, Family::Ipv4).await?;
        exchange(&mut client, &mut server, PATIENCE).await?;
        set_acls(lab, &[DENY]).await?;
        let silence = exchange(&mut client, &mut server, QUIET).await;
        ensure!(silence.is_err(), "the connection still works");
        set_acls(lab, &[ALLOW, DENY]).await?;
        // The bytes that were lost are sent again.
        timeout(scaled(PATIENCE), server.read_u8()).await??;
        exchange(&mut client, &mut server, PATIENCE).await?;
        set_acls(lab, &[]).await
    })
    .await
}

pub(super) async fn the_first_rules_of_a_port_judge_its_open_connections_by_their_client()
-> anyhow::Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [a, b, _] = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        for family in Family::ALL {
            let (mut client, mut server) = connect(&a, &b, family).await?;
            set_acls(lab, &[DENY]).await?;
            // The server sends the first packet that is tracked.
            let silence = exchange(&mut server, &mut client, QUIET).await;
            ensure!(silence.is_err(), "the connection over {family} still works");
            set_acls(lab, &[ALLOW, DENY]).await?;
            timeout(scaled(PATIENCE), server.read_u8()).await??;
            exchange(&mut server, &mut client, PATIENCE).await?;
            set_acls(lab, &[]).await?;
        }
        Ok(())
    })
    .await
}

pub(super) async fn no_packet_gets_past_a_policy_while_its_pod_starts_or_it_is_replaced()
-> anyhow::Result<()> {
    let open_to_a = DB.replace("ports: [{port: 80}]", "");
    lab::run(
        2,
        &format!("{SHOP}---{open_to_a}"),
        async |lab: &mut Lab| {
            let [a, b, c] = &lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
            // The new pod gets the address after those of b and c, and c sends to it all the time.
            let source = lab::address(c, Family::Ipv4)?;
            let IpAddr::V4(last) = source.max(lab::address(b, Family::Ipv4)?) else {
                bail!("not IPv4")
            };
            let target = SocketAddr::from((Ipv4Addr::from_bits(last.to_bits() + 1), 9));
            let (own, gateway) = (c.attached().mac, lab::gateway_mac(c).await?);
            let frame = ethernet(
                own,
                gateway,
                kind_of(target.ip()),
                &udp(source, target.ip(), 64, target.port(), b"early"),
            );
            let (tap, mut ticks) = (c.tap()?, interval(scaled(Duration::from_millis(2))));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            lab.write("new", Some(NEW))?;
            let mut started = pin!(async {
                // Another network connects the sandbox before weft does, while no container runs.
                let before = match lab.mode {
                    Mode::Full => 0,
                    _ => unwanted_datagrams(&*lab.await_pod("shop/new").await?)?,
                };
                let pods = lab.pods(["shop/a", "shop/b", "shop/c", "shop/new"]);
                anyhow::Ok((pods.await?, before))
            });
            let ([.., new], before) = loop {
                tokio::select! {
                    biased;
                    pods = &mut started => break pods?,
                    _ = ticks.tick() => tap.send(&frame).await?,
                }
            };
            ensure!(new.addresses().contains(&target.ip()) && unwanted_datagrams(&new)? == before);
            is_refused(a.netns(), Probe::Udp(9), target).await?;
            ensure!(unwanted_datagrams(&new)? > before);

            let start = |from| Steady::start(from, b, Family::Ipv4).context("an address");
            let (allowed, denied) = (start(a)?, start(c)?);
            // Each round has other groups and ACLs, with the same effect.
            for round in 0..8 {
                let narrower = format!(
                    "{{matchExpressions: [{{key: r{round}, operator: DoesNotExist}}], matchLabels"
                );
                let policy = open_to_a
                    .replace("{matchLabels", &narrower)
                    .replace("name: db", &format!("name: r{round}"));
                lab.write("case", Some(&format!("{SHOP}---{policy}")))?;
                lab.await_group(&format!("shop: app=db,!r{round}")).await?;
                settle(lab).await?;
            }
            let tally = denied.stop().await;
            ensure!(tally.sent > 0 && tally.lost.len() == tally.sent, "{tally}");
            lab::nothing_was_lost(vec![allowed]).await?;
            lab.write("new", None)
        },
    )
    .await
}

/// Number of IPv4 datagrams to closed ports that a pod has received since it started.
fn unwanted_datagrams(pod: &Pod) -> anyhow::Result<u64> {
    let text = pod
        .netns()
        .run(|| std::fs::read_to_string("/proc/thread-self/net/snmp"))??;
    let counts = text.lines().rfind(|line| line.starts_with("Udp:"));
    let no_ports = counts.and_then(|line| line.split(' ').nth(2));
    Ok(no_ports.context("no counters of UDP")?.parse()?)
}

/// Returns the client's and the server's end of a new connection.
pub(super) async fn connect(
    client: &Pod,
    server: &Pod,
    family: Family,
) -> anyhow::Result<(TcpStream, TcpStream)> {
    let target = SocketAddr::new(lab::address(server, family)?, 7000);
    connect_to(client, server.netns(), target).await
}

/// Like [`connect`], with a server that need not be a pod.
pub(super) async fn connect_to(
    client: &Pod,
    server: &Netns,
    target: SocketAddr,
) -> anyhow::Result<(TcpStream, TcpStream)> {
    let listener = server.run(move || std::net::TcpListener::bind(target))??;
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    let socket = client.netns().run(match target {
        SocketAddr::V4(_) => TcpSocket::new_v4,
        SocketAddr::V6(_) => TcpSocket::new_v6,
    })??;
    let (client, (server, _)) = tokio::try_join!(socket.connect(target), listener.accept())?;
    Ok((client, server))
}

/// Sends a byte to the server, and one back.
pub(super) async fn exchange(
    client: &mut TcpStream,
    server: &mut TcpStream,
    patience: Duration,
) -> anyhow::Result<()> {
    client.write_u8(1).await?;
    timeout(scaled(patience), server.read_u8()).await??;
    server.write_u8(2).await?;
    timeout(scaled(patience), client.read_u8()).await??;
    Ok(())
}

/// Time after which no answer is expected any more.
pub(super) const QUIET: Duration = Duration::from_secs(1);

const ALLOW: &str = "to-lport 1001 0 allow-related outport == @db && tcp.dst == 7000";
const DENY: &str = "to-lport 1000 0 drop outport == @db && ip";
const NEW: &str = "
kind: Pod
metadata: {name: new, namespace: shop, labels: {app: db}}
spec: {nodeName: n2, containers: []}
";
