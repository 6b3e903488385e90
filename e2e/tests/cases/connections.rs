//! Connection tracking: address translations must not outlive their port or their endpoint.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket},
    time::timeout,
};
use weft_fabric::{
    patience::scaled,
    pod::Pod,
    probe::{Probe, ask, who_answers},
    responder::Transport,
};

use super::{
    acl_stages::talk_and_reset,
    lab,
    model::{joined, pod, without},
    programs::{Database, Reach, Setting},
    services::{echo, exchange},
};

/// Returns the rows of two networks with the same addresses. Each has a service at the same virtual
/// address, but with an endpoint of its own.
fn tenants() -> String {
    let mut text = String::new();
    for (tenant, number, server) in [("left", 1, "one"), ("right", 2, "two")] {
        let mac = format!("0a:00:00:00:0{number}:01");
        let address = format!("10.91.0.{}", number + 10);
        text += &format!("ls-add {tenant}\nlr-add of-{tenant}\n");
        text += &joined(&format!("of-{tenant}"), tenant, &mac, "10.91.0.1/24");
        let addresses = format!("0a:00:00:00:91:1{number} {address}");
        text += &pod(tenant, server, "n2", &addresses);
        text += &format!(
            "lb-add dns-{tenant} 10.96.0.10:53 {address}:53 udp\nls-lb-add {tenant} dns-{tenant}\n"
        );
    }
    text
}

/// Shorter than the time for which connection tracking remembers an active UDP client.
const PATIENCE: Duration = Duration::from_secs(20);
const CLIENT: &str = "0a:00:00:00:91:02 10.91.0.2";

pub(super) async fn a_port_does_not_inherit_the_connections_of_the_previous_port_with_its_number()
-> anyhow::Result<()> {
    let setting = Setting::Apart(Database::Weft, Reach::Sockets);
    lab::run_as(setting, 2, "", async |lab| {
        lab.nbctl(&(tenants() + &pod("left", "old", "n1", CLIENT)))
            .await?;
        let [old, ..] = &lab.pods(["hand/old", "hand/one", "hand/two"]).await?;
        asks(old, "hand/one").await?;
        let number = ofport(old).await?;
        ensure!(is_known(old, &number).await?, "nothing is tracked");
        // Once a restarted controller has configured a new port, it has also processed the existing
        // ones.
        lab.restart_weft()?;
        let late = pod("left", "late", "n1", "0a:00:00:00:91:03 10.91.0.3");
        lab.nbctl(&late).await?;
        lab.pods(["hand/old", "hand/late", "hand/one", "hand/two"])
            .await?;
        ensure!(
            is_known(old, &number).await?,
            "the restart has deleted connections"
        );

        // The client `late` keeps the service on this node, and with it the tracked connections of
        // `old`.
        lab.nbctl(&("lsp-del hand_old\n".to_owned() + &pod("right", "new", "n1", CLIENT)))
            .await?;
        let names = ["hand/new", "hand/late", "hand/one", "hand/two"];
        let [new, ..] = &lab.pods(names).await?;
        ensure!(
            is_known(new, &number).await?,
            "the connection was deleted too early"
        );
        let interface = &new.attached().host_interface;
        let request = format!("ofport_request={number}");
        new.node()
            .vsctl(&["set", "Interface", interface, &request])
            .await?;
        ensure!(ofport(new).await? == number, "the port has another number");
        lab.flows_are_as_computed().await?;
        // The same addresses and ports as before, but in the other network.
        asks(new, "hand/two").await?;
        lab.nbctl("lb-del dns-left\nlb-del dns-right").await?;
        without(lab, &["left", "right"], &["of-left", "of-right"]).await
    })
    .await
}

pub(super) async fn a_udp_client_that_keeps_its_source_port_leaves_a_removed_endpoint()
-> anyhow::Result<()> {
    let setting = Setting::Apart(Database::Weft, Reach::Sockets);
    lab::run_as(setting, 2, "", async |lab| {
        let endpoints = [("hand/one", 12), ("hand/two", 13), ("hand/three", 14)];
        let mut rows = String::from("ls-add lan\nlr-add r1\n");
        rows += &joined("r1", "lan", "0a:00:00:00:01:01", "10.91.0.1/24");
        rows += &pod("lan", "client", "n1", CLIENT);
        for (name, host) in endpoints {
            let name = name.trim_start_matches("hand/");
            let addresses = format!("0a:00:00:00:91:{host} 10.91.0.{host}");
            rows += &pod("lan", name, "n2", &addresses);
        }
        rows += &serve(&endpoints.map(|(_, host)| host));
        lab.nbctl(&(rows + "ls-lb-add lan dns\n")).await?;
        let names = ["hand/client", "hand/one", "hand/two", "hand/three"];
        let [client, ..] = &lab.pods(names).await?;
        let mut left: Vec<_> = endpoints.to_vec();
        // The removed endpoint keeps answering, so only the switch can move the client. In the
        // second round the endpoint is removed while the controller is stopped.
        for is_seen in [true, false] {
            let first = answers(client).await.context("no answer")?;
            left.retain(|(name, _)| *name != first);
            let hosts: Vec<_> = left.iter().map(|(_, host)| *host).collect();
            if !is_seen {
                lab.kill_weft()?;
            }
            lab.nbctl(&serve(&hosts)).await?;
            let began = Instant::now();
            if !is_seen {
                lab.restart_weft()?;
            }
            loop {
                let answer = answers(client).await;
                if answer.is_some_and(|answer| answer != first) {
                    break;
                }
                let waited = began.elapsed();
                ensure!(waited < scaled(PATIENCE), "{first} still answers");
            }
            lab::tell(&format!(
                "moved to another endpoint after {:?}",
                began.elapsed()
            ));
        }
        lab.nbctl("lb-del dns").await?;
        without(lab, &["lan"], &["r1"]).await
    })
    .await
}

/// A client may reuse its source port for another server as soon as a connection is closed, while
/// conntrack still remembers the connection for minutes.
pub(super) async fn a_source_port_can_be_used_for_a_service_and_then_for_its_endpoint_directly()
-> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let mut rows = String::from("ls-add lan\nlr-add r1\n");
        rows += &joined("r1", "lan", "0a:00:00:00:01:01", "10.91.0.1/24 fd91::1/64");
        rows += &pod("lan", "client", "n1", &format!("{CLIENT} fd91::2"));
        rows += &pod("lan", "one", "n2", "0a:00:00:00:91:0c 10.91.0.12 fd91::c");
        rows += "lb-add web 10.96.0.10:80 10.91.0.12:7\nlb-add web [fd96::10]:80 [fd91::c]:7\n\
                 ls-lb-add lan web\n";
        lab.nbctl(&rows).await?;
        let [client, one] = &lab.pods(["hand/client", "hand/one"]).await?;
        let listener = one
            .netns()
            .run(|| std::net::TcpListener::bind(("::", 7)))??;
        listener.set_nonblocking(true)?;
        let mut servers = tokio::task::JoinSet::new();
        servers.spawn(echo(TcpListener::from_std(listener)?));
        for [service, endpoint] in [
            ["10.96.0.10:80", "10.91.0.12:7"],
            ["[fd96::10]:80", "[fd91::c]:7"],
        ] {
            for port in 4001..4013 {
                // Alternates which one comes first.
                let targets = if port % 2 == 1 {
                    [service, endpoint]
                } else {
                    [endpoint, service]
                };
                for target in targets {
                    let (to, resets) = (target.parse()?, port > 4008);
                    let talk = async || match resets {
                        true => talk_and_reset(client, port, to).await,
                        false => talk(client, port, to).await,
                    };
                    let talked = timeout(scaled(PATIENCE), talk());
                    if let Err(error) = talked.await.map_err(anyhow::Error::from).flatten() {
                        let known = client.node().appctl("dpctl/dump-conntrack", &[]).await?;
                        bail!("{target} from port {port}: {error}; tracked connections:\n{known}");
                    }
                }
            }
        }
        lab.nbctl("lb-del web").await?;
        without(lab, &["lan"], &["r1"]).await
    })
    .await
}

/// One connection after the other, so that no two of them miss the same flow of a datapath.
pub(super) async fn new_connections_to_a_service_do_not_reach_ovs_vswitchd() -> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let mut rows = String::from("ls-add lan\nlr-add r1\n");
        rows += &joined("r1", "lan", "0a:00:00:00:01:01", "10.91.0.1/24");
        rows += &pod("lan", "client", "n1", CLIENT);
        rows += &pod("lan", "one", "n2", "0a:00:00:00:91:0c 10.91.0.12");
        rows += &pod("lan", "two", "n2", "0a:00:00:00:91:0d 10.91.0.13");
        rows += "lb-add web 10.96.0.10:80 10.91.0.12:80,10.91.0.13:80\nls-lb-add lan web\n";
        lab.nbctl(&rows).await?;
        let [client, ..] = &lab.pods(["hand/client", "hand/one", "hand/two"]).await?;
        lab.flows_are_as_computed().await?;
        let mut missed = Vec::new();
        // The first round creates the flows of nearly all 16 slots.
        for _ in 0..2 {
            for _ in 0..CONNECTIONS {
                let answer = ask(client, "10.96.0.10:80".parse()?, Transport::Tcp).await;
                answer.context("no answer")?;
            }
            missed.push(lab.fabric.upcalls().await?);
        }
        let upcalls = missed[1] - missed[0];
        ensure!(
            upcalls <= CONNECTIONS / 20,
            "{upcalls} upcalls for {CONNECTIONS} connections:\n{}",
            client.node().appctl("dpctl/dump-flows", &[]).await?
        );
        lab.nbctl("lb-del web").await?;
        without(lab, &["lan"], &["r1"]).await
    })
    .await
}

const CONNECTIONS: u64 = 400;

/// Opens a connection from a source port, exchanges some bytes, and closes it from the client's
/// side.
async fn talk(client: &Pod, port: u16, target: SocketAddr) -> anyhow::Result<()> {
    let (socket, own) = match target.is_ipv4() {
        true => (client.netns().run(TcpSocket::new_v4)?, "0.0.0.0"),
        false => (client.netns().run(TcpSocket::new_v6)?, "::"),
    };
    let socket = socket?;
    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::new(own.parse()?, port))?;
    let mut stream = socket.connect(target).await?;
    exchange(&mut stream, [1, 2]).await?;
    stream.shutdown().await?;
    ensure!(stream.read(&mut [0]).await? == 0, "unexpected data");
    Ok(())
}

/// Returns the line that sets the endpoints of the service.
fn serve(hosts: &[u8]) -> String {
    let endpoints = hosts.iter().map(|host| format!("10.91.0.{host}:53"));
    let endpoints = endpoints.collect::<Vec<_>>().join(",");
    format!("--may-exist lb-add dns 10.96.0.10:53 {endpoints} udp\n")
}

/// Sends a datagram to the service, always from the same source port. Returns the pod that answers.
async fn answers(client: &Pod) -> Option<String> {
    let target = SocketAddr::new([10, 96, 0, 10].into(), 53);
    who_answers(client, 4000, Probe::Udp(53), target).await
}

async fn asks(client: &Pod, expected: &str) -> anyhow::Result<()> {
    let answer = answers(client).await;
    ensure!(
        answer.as_deref() == Some(expected),
        "{}: answered by {answer:?}, not {expected}",
        client.name()
    );
    Ok(())
}

async fn ofport(pod: &Pod) -> anyhow::Result<String> {
    let interface = &pod.attached().host_interface;
    let question = ["get", "Interface", interface, "ofport"];
    let number = pod.node().vsctl(&question).await?;
    Ok(number.trim().to_owned())
}

/// Returns whether a conntrack zone on the pod's node has a connection to the service.
async fn is_known(pod: &Pod, zone: &str) -> anyhow::Result<bool> {
    let zone = format!("zone={zone}");
    let known = pod.node().appctl("dpctl/dump-conntrack", &[&zone]).await?;
    Ok(known.contains("dst=10.96.0.10"))
}
