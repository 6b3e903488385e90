//! Load balancers with real clients and endpoints, from rows written by hand.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream, UdpSocket},
    task::JoinSet,
    time::timeout,
};
use weft_fabric::{
    patience::scaled,
    pod::Pod,
    probe::{Probe, who_answers},
    switch,
};

use super::{
    by_hand,
    lab::{self, Lab},
};

/// The pods of [`by_hand`]. Each is on a switch of its own.
const PODS: [&str; 3] = ["hand/x", "hand/y", "hand/z"];

/// Creates the pods, and dual-stack services on all their switches. Every pod is an endpoint.
async fn serve(lab: &mut Lab) -> anyhow::Result<[Arc<Pod>; 3]> {
    lab.nb.transact(by_hand::rows()).await?;
    let mut commands = String::new();
    for (name, port, protocol) in [("web", 80, "tcp"), ("dns", 53, "udp")] {
        let (v4, v6) = (
            endpoints4(&[51, 52, 53], port),
            endpoints6(&[51, 52, 53], port),
        );
        commands += &format!("lb-add {name} 10.96.0.10:{port} {v4} {protocol}\n");
        commands += &format!("lb-add {name} [fd96::10]:{port} {v6} {protocol}\n");
        for switch in ["left", "right", "far-left"] {
            commands += &format!("ls-lb-add {switch} {name}\n");
        }
    }
    lab.nbctl(&commands).await?;
    lab.pods(PODS).await
}

fn endpoints4(nets: &[u8], port: u16) -> String {
    let endpoint = |net: &u8| format!("10.{net}.0.2:{port}");
    nets.iter().map(endpoint).collect::<Vec<_>>().join(",")
}

fn endpoints6(nets: &[u8], port: u16) -> String {
    let endpoint = |net: &u8| format!("[fd{net}::2]:{port}");
    nets.iter().map(endpoint).collect::<Vec<_>>().join(",")
}

fn virtual_addresses(port: u16) -> anyhow::Result<[SocketAddr; 2]> {
    let addresses: [IpAddr; 2] = ["10.96.0.10".parse()?, "fd96::10".parse()?];
    Ok(addresses.map(|address| SocketAddr::new(address, port)))
}

pub(super) async fn a_service_is_reached_from_every_pod_and_from_its_own_endpoints()
-> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let pods = serve(lab).await?;
        for probe in [Probe::Tcp(80), Probe::Udp(53)] {
            let port = probe.port().unwrap_or_default();
            for target in virtual_addresses(port)? {
                for from in &pods {
                    // Endpoints on the same node, on the other node, and the client itself must all
                    // answer eventually.
                    let mut found = BTreeSet::new();
                    for _ in 0..60 {
                        let answer = who_answers(from, 0, probe, target).await;
                        let answer = answer.with_context(|| {
                            format!("{} to {target} ({probe}): no answer", from.name())
                        })?;
                        found.insert(answer);
                        if found.len() == PODS.len() {
                            break;
                        }
                    }
                    ensure!(
                        found == PODS.map(str::to_owned).into(),
                        "{} to {target} ({probe}): answered by {found:?}",
                        from.name()
                    );
                }
            }
        }
        // A switch without the load balancer has no flows for it.
        lab.nbctl("ls-lb-del left web").await?;
        lab.pods(PODS).await?;
        let [x, y, _] = &pods;
        let [target, _] = virtual_addresses(80)?;
        let answer = who_answers(x, 0, Probe::Tcp(80), target).await;
        ensure!(answer.is_none(), "x is still answered by {answer:?}");
        let answer = who_answers(y, 0, Probe::Tcp(80), target).await;
        ensure!(answer.is_some(), "y is no longer answered");
        clean_up(lab).await
    })
    .await
}

async fn clean_up(lab: &Lab) -> anyhow::Result<()> {
    lab.nbctl("lb-del web\nlb-del dns").await?;
    lab.nb.transact(by_hand::removal()).await?;
    Ok(())
}

pub(super) async fn new_connections_are_distributed_over_all_endpoints_including_later_ones()
-> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let [x, ..] = &serve(lab).await?;
        let [target, _] = virtual_addresses(53)?;
        // The endpoints share 16 slots. The kernel's hash has a random key, so the limits are those
        // for a false alarm in one of a million runs, with 1 and 2 degrees of freedom.
        for (nets, slots, limit, first) in [
            (vec![51, 52], vec![8, 8], 23.93, 20_000u16),
            (vec![51, 52, 53], vec![6, 5, 5], 27.63, 21_000),
        ] {
            let endpoints = endpoints4(&nets, 53);
            lab.nbctl(&format!(
                "--may-exist lb-add dns 10.96.0.10:53 {endpoints} udp"
            ))
            .await?;
            lab.pods(PODS).await?;
            let mut counts: BTreeMap<String, u32> = BTreeMap::new();
            for port in first..first + 700 {
                let answer = who_answers(x, port, Probe::Udp(53), target).await;
                let answer = answer.with_context(|| format!("no answer to port {port}"))?;
                *counts.entry(answer).or_default() += 1;
            }
            ensure!(counts.len() == nets.len(), "{counts:?}");
            are_even(&counts, &slots, limit)?;
        }
        clean_up(lab).await
    })
    .await
}

/// With a datapath flow for each connection, `ovs-vswitchd` would handle the first packet of every
/// one.
pub(super) async fn connections_to_a_service_share_the_flows_of_the_datapath() -> anyhow::Result<()>
{
    lab::run(2, "", async |lab| {
        let [x, ..] = &serve(lab).await?;
        for target in virtual_addresses(53)? {
            // The first connections install the flows.
            let mut handled = Vec::new();
            for first in [20_000, 20_000 + CONNECTIONS] {
                let before = handled_packets(lab).await?;
                for port in first..first + CONNECTIONS {
                    let answer = who_answers(x, port, Probe::Udp(53), target).await;
                    ensure!(answer.is_some(), "{target}: no answer to port {port}");
                }
                handled.push(handled_packets(lab).await? - before);
            }
            lab::tell(&format!(
                "{target}: ovs-vswitchd handled {handled:?} packets of {CONNECTIONS} connections each"
            ));
            ensure!(
                handled[1] <= u64::from(CONNECTIONS) / 20,
                "{target}: {handled:?}"
            );
        }
        clean_up(lab).await
    })
    .await
}

/// Number of packets that matched no flow of a datapath, on all nodes.
async fn handled_packets(lab: &Lab) -> anyhow::Result<u64> {
    let mut sum = 0;
    for node in lab.fabric.nodes() {
        let shown = node.appctl("dpctl/show", &[]).await?;
        let missed = shown.split_once("missed:").context("no lookups")?.1;
        let digits = missed.split(|letter: char| !letter.is_ascii_digit()).next();
        sum += digits.unwrap_or_default().parse::<u64>()?;
    }
    Ok(sum)
}

/// Fails if the distribution over the endpoints is too uneven for a random choice (chi-square
/// test). `shares` has the weight of each endpoint, the largest first.
fn are_even(counts: &BTreeMap<String, u32>, shares: &[u32], limit: f64) -> anyhow::Result<()> {
    let endpoints = shares.len();
    let unit = f64::from(counts.values().sum::<u32>()) / f64::from(shares.iter().sum::<u32>());
    let mut sorted = Vec::from_iter(counts.values().copied());
    sorted.sort_unstable_by(|a, b| b.cmp(a));
    sorted.resize(endpoints, 0);
    let square = |(count, share): (&u32, &u32)| {
        let expected = unit * f64::from(*share);
        (f64::from(*count) - expected).powi(2) / expected
    };
    let chi_square: f64 = sorted.iter().zip(shares).map(square).sum();
    lab::tell(&format!(
        "{} of {endpoints} endpoints, chi-square {chi_square:.2} of {limit}",
        counts.len()
    ));
    ensure!(chi_square < limit, "{counts:?}: chi-square {chi_square}");
    Ok(())
}

const CONNECTIONS: u16 = 300;

pub(super) async fn a_service_with_more_endpoints_than_fit_into_a_group_uses_all_of_them()
-> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let [x, y, z] = &serve(lab).await?;
        let mut answering = JoinSet::new();
        let mut endpoints = Vec::new();
        for port in 1_000..1_000 + MANY / 2 {
            for (pod, net) in [(y, 52), (z, 53)] {
                let socket = pod
                    .netns()
                    .run(|| std::net::UdpSocket::bind(("0.0.0.0", port)))??;
                socket.set_nonblocking(true)?;
                let name = format!("10.{net}.0.2:{port}");
                answering.spawn(answer(UdpSocket::from_std(socket)?, name.clone()));
                endpoints.push(name);
            }
        }
        let endpoints = endpoints.join(",");
        // The row's UUID seeds the hash, so the same ports give the same choices in every run.
        lab.nbctl(
            "--id=00000000-0000-4000-8000-000000000001 create Load_Balancer name=many protocol=udp",
        )
        .await?;
        lab.nbctl(&format!(
            "lb-add many 10.96.0.12:53 {endpoints} udp\nls-lb-add left many"
        ))
        .await?;
        lab.pods(PODS).await?;
        let target = SocketAddr::new("10.96.0.12".parse()?, 53);
        let mut counts: BTreeMap<String, u32> = BTreeMap::new();
        for port in 20_000..20_000 + 5 * MANY {
            let answer = who_answers(x, port, Probe::Udp(53), target).await;
            let answer = answer.with_context(|| format!("no answer to port {port}"))?;
            *counts.entry(answer).or_default() += 1;
        }
        // With 299 degrees of freedom, an even choice exceeds this for one seed of a thousand.
        are_even(&counts, &vec![1; MANY.into()], 380.0)?;
        lab.nbctl("lb-del many").await?;
        clean_up(lab).await
    })
    .await
}

/// Number of endpoints. A group holds only 256 buckets.
const MANY: u16 = 300;

pub(super) async fn fragmented_datagrams_reach_a_service() -> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let [x, y, z] = &serve(lab).await?;
        let mut answering = JoinSet::new();
        for pod in [y, z] {
            let socket = pod
                .netns()
                .run(|| std::net::UdpSocket::bind(("::", 514)))??;
            socket.set_nonblocking(true)?;
            let name = pod.name().to_owned();
            answering.spawn(answer(UdpSocket::from_std(socket)?, name));
        }
        let (v4, v6) = (endpoints4(&[52, 53], 514), endpoints6(&[52, 53], 514));
        lab.nbctl(&format!(
            "lb-add log 10.96.0.10:514 {v4} udp\nlb-add log [fd96::10]:514 {v6} udp\nls-lb-add left log"
        ))
        .await?;
        lab.pods(PODS).await?;
        let long = "x".repeat(4_000);
        let targets = virtual_addresses(514)?;
        for (round, target) in targets.into_iter().chain(targets).enumerate() {
            let has_affinity = round >= targets.len();
            if round == targets.len() {
                lab.nbctl("set Load_Balancer log options:affinity_timeout=600").await?;
                super::policies::settle(lab).await?;
            }
            let own: IpAddr = match target.is_ipv4() {
                true => std::net::Ipv4Addr::UNSPECIFIED.into(),
                false => std::net::Ipv6Addr::UNSPECIFIED.into(),
            };
            let mut found = BTreeSet::new();
            let ports = if has_affinity { 21_000..21_006 } else { 20_000..20_024 };
            for port in ports {
                let socket = x.netns().run(|| std::net::UdpSocket::bind((own, port)))??;
                socket.set_nonblocking(true)?;
                let socket = UdpSocket::from_std(socket)?;
                socket.connect(target).await?;
                let mut buffer = vec![0; 8_000];
                // The first connections begin with fragments, the others with a short datagram.
                if port % 1_000 >= 4 {
                    socket.send(b"first").await?;
                    timeout(scaled(PATIENCE), socket.recv(&mut buffer)).await??;
                }
                socket.send(long.as_bytes()).await?;
                let length = timeout(scaled(PATIENCE), socket.recv(&mut buffer)).await;
                let length = length.with_context(|| format!("{target}: no answer to port {port}"))??;
                let text = std::str::from_utf8(&buffer[..length])?;
                let (name, payload) = text.split_once(' ').context("no name")?;
                ensure!(payload == long, "{target}: truncated to {} bytes", payload.len());
                found.insert(name.to_owned());
            }
            let expected = if has_affinity { 1 } else { 2 };
            ensure!(found.len() == expected, "{target}: answered by {found:?}");
        }
        lab.nbctl("lb-del log").await?;
        clean_up(lab).await
    })
    .await
}

/// Answers in the format that [`who_answers`] expects.
async fn answer(socket: UdpSocket, name: String) -> anyhow::Result<()> {
    let mut asked = [0; 8_000];
    loop {
        let (length, from) = socket.recv_from(&mut asked).await?;
        let answer = format!("{name} {}", std::str::from_utf8(&asked[..length])?);
        socket.send_to(answer.as_bytes(), from).await?;
    }
}

pub(super) async fn connections_survive_a_hundred_changes_of_their_service() -> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let pods = serve(lab).await?;
        let [x, ..] = &pods;
        let mut echoes = JoinSet::new();
        for pod in &pods {
            echoes.spawn(echo(listen(pod)?));
        }
        lab.nbctl(&format!(
            "lb-add echo 10.96.0.11:7 {} tcp\nls-lb-add left echo",
            endpoints4(&[51, 52, 53], 7)
        ))
        .await?;
        lab.pods(PODS).await?;
        let mut streams = Vec::new();
        for _ in 0..12 {
            let socket = x.netns().run(TcpSocket::new_v4)??;
            let target = SocketAddr::new("10.96.0.11".parse()?, 7);
            streams.push(timeout(scaled(PATIENCE), socket.connect(target)).await??);
        }
        for round in 0..100u8 {
            // Most rounds leave out one of the three endpoints. All list one more, which does not
            // exist.
            let mut nets: Vec<u8> = (0..3)
                .filter(|net| *net != round % 4)
                .map(|net| net + 51)
                .collect();
            nets.push(60 + round % 7);
            let endpoints = endpoints4(&nets, 7);
            lab.nbctl(&format!(
                "--may-exist lb-add echo 10.96.0.11:7 {endpoints} tcp"
            ))
            .await?;
            for (number, stream) in streams.iter_mut().enumerate() {
                let sent = [round, u8::try_from(number)?];
                exchange(stream, sent)
                    .await
                    .with_context(|| format!("connection {number} after {round} changes"))?;
            }
        }
        lab.nbctl("lb-del echo").await?;
        lab.pods(PODS).await?;
        clean_up(lab).await
    })
    .await
}

/// An upgrade from a version without the row of Service networks makes this change on every node.
pub(super) async fn no_connection_is_lost_while_switches_begin_and_cease_to_share_flows()
-> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let [x, ..] = &serve(lab).await?;
        let hairpin = "options:hairpin_snat_ip=169.254.77.4";
        lab.nbctl(&format!(
            "set Load_Balancer web {hairpin}\nset Load_Balancer dns {hairpin}\n\
             create Load_Balancer name=all {hairpin}"
        ))
        .await?;
        lab.nbctl("ls-lb-add left all\nls-lb-add right all\nls-lb-add far-left all")
            .await?;
        lab.pods(PODS).await?;
        let [target, _] = virtual_addresses(53)?;
        let (client, mut asking) = (Arc::clone(x), JoinSet::new());
        let is_done = Arc::new(AtomicBool::new(false));
        let is_stopped = Arc::clone(&is_done);
        // Each request is a new connection, and is not repeated.
        asking.spawn(async move {
            let ports = (10_000..30_000).take_while(|_| !is_stopped.load(Ordering::Relaxed));
            for port in ports {
                let answer = who_answers(&client, port, Probe::Udp(53), target).await;
                ensure!(answer.is_some(), "no answer to port {port}");
            }
            Ok(())
        });
        // `web` and `dns` have a shared flow each.
        let changes = [
            (
                "set Load_Balancer all options:weft-service-networks=10.96.0.0/12",
                2,
            ),
            ("remove Load_Balancer all options weft-service-networks", 0),
        ];
        for (command, expected) in changes.repeat(5) {
            lab.nbctl(command).await?;
            lab.flows_are_as_computed().await?;
            let flows = switch::flows(x.node()).await?;
            let is_shared = |flow: &&String| flow.contains("reg0=0x1000/0x1000,nw_dst=10.96.0.10");
            let shared = flows.iter().filter(is_shared).count();
            ensure!(shared == expected, "after {command}: {flows:#?}");
        }
        is_done.store(true, Ordering::Relaxed);
        asking.join_next().await.context("a client")???;
        lab.nbctl("lb-del all").await?;
        clean_up(lab).await
    })
    .await
}

fn listen(pod: &Pod) -> anyhow::Result<TcpListener> {
    let listener = pod
        .netns()
        .run(|| std::net::TcpListener::bind("0.0.0.0:7"))??;
    listener.set_nonblocking(true)?;
    Ok(TcpListener::from_std(listener)?)
}

/// Sends received bytes back until the client closes the connection.
pub(super) async fn echo(listener: TcpListener) -> anyhow::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let (mut stream, _) = listener.accept().await?;
        connections.spawn(async move {
            let (mut reader, mut writer) = stream.split();
            tokio::io::copy(&mut reader, &mut writer).await
        });
    }
}

pub(super) async fn exchange(stream: &mut TcpStream, sent: [u8; 2]) -> anyhow::Result<()> {
    timeout(scaled(PATIENCE), async {
        stream.write_all(&sent).await?;
        let mut received = [0; 2];
        stream.read_exact(&mut received).await?;
        ensure!(received == sent, "sent {sent:?}, received {received:?}");
        Ok(())
    })
    .await?
}

const PATIENCE: Duration = Duration::from_secs(5);
