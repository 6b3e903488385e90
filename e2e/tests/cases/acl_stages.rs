//! The three stages of ACLs with real packets: each action, logs and labels, and load balancing
//! between the stages.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context, ensure};
use tokio::{
    net::{TcpListener, TcpSocket},
    task::JoinSet,
    time::timeout,
};
use weft_fabric::{
    patience::scaled,
    pod::Pod,
    probe::{Family, Probe},
};

use super::{
    inspect::eventually,
    lab::PATIENCE,
    lan::{self, Client, STAGES, balancer, port_of, set_acls},
    refusal::is_refused,
    services::{echo, exchange},
};

pub(super) async fn every_action_decides_and_logs_in_every_stage() -> anyhow::Result<()> {
    lan::run(async |lab, [a, b, _]| {
        for (number, stage) in (1..).zip(STAGES) {
            for (label, (action, verdict)) in (number * 16..).zip(ACTIONS) {
                let name = format!("rule{label}");
                let columns =
                    format!("{stage} name={name} log=true label={label} options:log-related=true");
                // Without the rule, the packet would have the opposite fate.
                let other = if action == "drop" { "allow" } else { "drop" };
                set_acls(
                    lab,
                    &[
                        (&columns, action, "udp.dst==7"),
                        (stage, other, "udp.dst==7"),
                    ],
                )
                .await?;
                for family in Family::ALL {
                    let (client, target) = (Client::new(a, SHORT)?, port_of(b, family, 7)?);
                    let outcome = match action {
                        "drop" => client.is_dropped(target, b).await,
                        "reject" => is_refused(a.netns(), Probe::Udp(7), target).await,
                        _ => client.is_echoed(target).await,
                    };
                    outcome.with_context(|| format!("{stage} {action}"))?;
                }
                let logged = format!("name={name:?}, verdict={verdict}");
                lab.await_log(&[&logged, "> 10.91.0.3:7"]).await?;
                if matches!(action, "allow" | "allow-related") {
                    // Only the label of its connection leads from an answer to the rule.
                    lab.await_log(&[&logged, "10.91.0.3:7 >"]).await?;
                }
            }
        }
        Ok(())
    })
    .await
}

pub(super) async fn acls_and_load_balancers_share_the_connections_of_a_port() -> anyhow::Result<()>
{
    lan::run(async |lab, [a, b, _]| {
        let datagrams = balancer(lab, "udp", 70, &[b]).await?;
        let streams = balancer(lab, "tcp", 70, &[b]).await?;
        lab.nbctl("ls-lb-add lan udp-70\nls-lb-add lan tcp-70")
            .await?;
        let listener = b.netns().run(|| std::net::TcpListener::bind(("::", 7)))??;
        listener.set_nonblocking(true)?;
        let mut servers = JoinSet::new();
        servers.spawn(echo(TcpListener::from_std(listener)?));
        // Only the first stage sees the port of the virtual address.
        for (label, (stage, port, judged)) in
            (1..).zip([(STAGES[0], 70, a), (STAGES[1], 7, a), (STAGES[2], 7, b)])
        {
            let columns = format!("{stage} label={label}");
            let matches = format!("udp.dst=={port}||tcp.dst=={port}");
            let acls = [
                (&*columns, "allow-related", &*matches),
                (stage, "drop", "udp||tcp"),
            ];
            let client = Client::new(a, SHORT)?;
            for is_allowed in [true, false, true] {
                set_acls(lab, &acls[usize::from(!is_allowed)..]).await?;
                for target in datagrams {
                    match is_allowed {
                        true => client.is_echoed(target).await.context(stage)?,
                        false => client.is_dropped(target, b).await.context(stage)?,
                    }
                }
                let known = judged.node().appctl("dpctl/dump-conntrack", &[]).await?;
                ensure!(
                    known.contains(&format!("labels=0x{label}0")),
                    "{stage}: {known}"
                );
            }
        }
        // Clients use their ports again.
        for (port, target) in (4_000..4_020).zip(streams.repeat(10)).cycle().take(80) {
            let talked = timeout(scaled(PATIENCE), talk_and_reset(a, port, target)).await;
            talked.with_context(|| format!("{target} from port {port}"))??;
        }
        // A port that accepts nothing reaches itself.
        set_acls(lab, &[(STAGES[2], "drop", "ip")]).await?;
        for target in datagrams {
            Client::new(b, SHORT)?.is_echoed(target).await?;
        }
        Ok(())
    })
    .await
}

pub(super) async fn one_source_port_reaches_a_service_and_its_endpoint_at_once()
-> anyhow::Result<()> {
    lan::run(async |lab, [a, b, c]| {
        let datagrams = balancer(lab, "udp", 70, &[c]).await?;
        lab.nbctl("ls-lb-add lan udp-70").await?;
        let acls = [
            (STAGES[2], "allow-related", "udp.dst==7"),
            (STAGES[2], "drop", "udp"),
        ];
        for acls in [&[][..], &acls] {
            set_acls(lab, acls).await?;
            for (pod, target) in [a, b]
                .into_iter()
                .flat_map(|pod| datagrams.map(|it| (pod, it)))
            {
                let direct = port_of(c, Family::of(target.ip()), 7)?;
                for order in [[target, direct], [direct, target]] {
                    let client = Client::new(pod, SHORT)?;
                    for to in order.repeat(2) {
                        client.is_echoed(to).await?;
                    }
                }
            }
        }
        Ok(())
    })
    .await
}

pub(super) async fn a_udp_client_that_began_before_its_service_is_served() -> anyhow::Result<()> {
    lan::run(async |lab, [a, b, _]| {
        balancer(lab, "udp", 70, &[b]).await?;
        lab.nbctl("ls-lb-add lan udp-70").await?;
        let stateful = [(STAGES[1], "allow-related", "udp")];
        for (acls, later) in [(&[][..], "10.96.1.1:7"), (&stateful, "10.96.1.2:7")] {
            set_acls(lab, acls).await?;
            let (client, later) = (Client::new(a, SHORT)?, later.parse()?);
            client.is_dropped(later, b).await?;
            lab.nbctl(&format!("lb-add udp-70 {later} 10.91.0.3:7 udp"))
                .await?;
            // The attempts keep the old connection alive.
            let pause = scaled(Duration::from_millis(500));
            eventually(async || timeout(pause, client.is_echoed(later)).await?).await?;
        }
        Ok(())
    })
    .await
}

/// Exchanges some bytes from a source port. A reset ends the connection, so that the port is free
/// at once.
pub(super) async fn talk_and_reset(
    client: &Pod,
    port: u16,
    target: SocketAddr,
) -> anyhow::Result<()> {
    let socket = client.netns().run(|| match target {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    })??;
    socket.bind(port_of(client, Family::of(target.ip()), port)?)?;
    let mut stream = socket.connect(target).await?;
    stream.set_zero_linger()?;
    exchange(&mut stream, [1, 2]).await
}

/// Each action, with its verdict in the log.
const ACTIONS: [(&str, &str); 6] = [
    ("allow", "allow"),
    ("allow-related", "allow"),
    ("allow-stateless", "allow"),
    ("pass", "pass"),
    ("drop", "drop"),
    ("reject", "reject"),
];
/// Bytes of a datagram that fits into a packet.
const SHORT: usize = 100;
