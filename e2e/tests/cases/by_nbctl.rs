//! Load balancers as documented in ovn-nbctl(8), on an `ovsdb-server` of Open vSwitch and
//! `weft controller`.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use anyhow::{Context, ensure};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket},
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
    lab::{self, Lab, PATIENCE},
    programs::{Database, Reach, Setting},
};

const PODS: [&str; 3] = ["hand/x", "hand/y", "hand/z"];
const X: &str = "10.51.0.2";
const Y: &str = "10.52.0.2";
const Z: &str = "10.53.0.2";

pub(super) async fn load_balancers_behave_as_documented_by_ovn_nbctl() -> anyhow::Result<()> {
    let setting = Setting::Apart(Database::OvsdbServer, Reach::Sockets);
    lab::run_as(setting, 2, "", async |lab| {
        lab.nb.transact(by_hand::rows()).await?;
        let pods = lab.pods(PODS).await?;
        let [x, y, _] = &pods;
        addresses(lab, x).await?;
        duplicates(lab, x).await?;
        switches(lab, x, y).await?;
        choices(lab, x).await?;
        hairpins(lab, x).await?;
        lab.nb.transact(by_hand::removal()).await?;
        Ok(())
    })
    .await
}

/// Virtual addresses: with and without port, in both families, several on one load balancer, and
/// each protocol.
async fn addresses(lab: &Lab, x: &Pod) -> anyhow::Result<()> {
    run(
        lab,
        &format!(
            "lb-add web 10.96.0.31:80 {Y}:80,{Z}:80\n\
             lb-add web [fd96::31]:8080 [fd52::2]:80,[fd53::2]:80\n\
             lb-add names 10.96.0.31:53 {Y}:53,{Z}:53 udp\n\
             lb-add all 10.96.0.32 {Z}\n\
             lb-add all fd96::32 fd53::2\n\
             ls-lb-add left web\nls-lb-add left names\nls-lb-add left all\n"
        ),
    )
    .await?;
    let (web, names) = (Probe::Tcp(80), Probe::Udp(53));
    expect(x, web, "10.96.0.31:80", &["hand/y", "hand/z"]).await?;
    expect(x, web, "[fd96::31]:8080", &["hand/y", "hand/z"]).await?;
    expect(x, names, "10.96.0.31:53", &["hand/y", "hand/z"]).await?;
    for address in ["10.96.0.32", "[fd96::32]"] {
        expect(x, web, &format!("{address}:80"), &["hand/z"]).await?;
        expect(x, names, &format!("{address}:53"), &["hand/z"]).await?;
    }
    // Removing one address keeps the others of the load balancer.
    run(lab, "lb-del web [fd96::31]:8080").await?;
    expect(x, web, "[fd96::31]:8080", &[]).await?;
    expect(x, web, "10.96.0.31:80", &["hand/y", "hand/z"]).await
}

/// An existing address is refused, replaced or added again, depending on the option.
async fn duplicates(lab: &Lab, x: &Pod) -> anyhow::Result<()> {
    let again = format!("lb-add web 10.96.0.31:80 {Y}:80");
    ensure!(
        lab.nbctl(&again).await.is_err(),
        "ovn-nbctl added the same address twice"
    );
    run(lab, &format!("--may-exist {again}")).await?;
    expect(x, Probe::Tcp(80), "10.96.0.31:80", &["hand/y"]).await?;
    let other = format!("--add-duplicate lb-add web 10.96.0.33:80 {Z}:80");
    run(lab, &other).await?;
    let listed = lab.nbctl("lb-list").await?;
    let line = listed.lines().find(|line| line.contains("10.96.0.33"));
    let second = line.and_then(|line| line.split_whitespace().next());
    let second = second.with_context(|| format!("the second one is not in {listed}"))?;
    run(lab, &format!("ls-lb-add left {second}")).await?;
    expect(x, Probe::Tcp(80), "10.96.0.33:80", &["hand/z"]).await?;
    expect(x, Probe::Tcp(80), "10.96.0.31:80", &["hand/y"]).await?;
    run(lab, &format!("lb-del {second}")).await?;
    expect(x, Probe::Tcp(80), "10.96.0.33:80", &[]).await
}

/// A switch uses the load balancers that it lists, directly or in a group.
async fn switches(lab: &Lab, x: &Pod, y: &Pod) -> anyhow::Result<()> {
    let (probe, target) = (Probe::Tcp(80), "10.96.0.31:80");
    let listed = lab.nbctl("ls-lb-list left").await?;
    ensure!(listed.contains(target), "{listed}");
    expect(y, probe, target, &[]).await?;
    run(
        lab,
        "ls-lb-del left web\n\
         --id=@shared create Load_Balancer_Group name=shared\n\
         add Logical_Switch right load_balancer_group @shared\n",
    )
    .await?;
    expect(x, probe, target, &[]).await?;
    let web = lab.nbctl("get Load_Balancer web _uuid").await?;
    run(
        lab,
        &format!(
            "add Load_Balancer_Group shared load_balancer {}",
            web.trim()
        ),
    )
    .await?;
    expect(y, probe, target, &["hand/y"]).await?;
    run(
        lab,
        "ls-lb-add left web\n\
         clear Logical_Switch right load_balancer_group\n\
         destroy Load_Balancer_Group shared\n",
    )
    .await?;
    expect(y, probe, target, &[]).await?;
    expect(x, probe, target, &["hand/y"]).await
}

/// `selection_fields`: without ports among them, a client keeps its endpoint.
async fn choices(lab: &Lab, x: &Pod) -> anyhow::Result<()> {
    let (probe, target) = (Probe::Tcp(80), "10.96.0.31:80");
    run(
        lab,
        &format!(
            "--may-exist lb-add web {target} {X}:80,{Y}:80,{Z}:80\n\
             set Load_Balancer web selection_fields=ip_src,ip_dst\n"
        ),
    )
    .await?;
    let found = answers(x, probe, target).await?;
    ensure!(
        found.len() == 1,
        "the client does not keep its endpoint: {found:?}"
    );
    run(lab, "set Load_Balancer web selection_fields=ip_src,tp_src").await?;
    expect(x, probe, target, &PODS).await
}

/// A pod that reaches itself sees the virtual address as the client, or the configured
/// `hairpin_snat_ip`.
async fn hairpins(lab: &Lab, x: &Pod) -> anyhow::Result<()> {
    run(
        lab,
        &format!(
            "lb-add own 10.96.0.34:81 {X}:81\nlb-add own [fd96::34]:81 [fd51::2]:81\nls-lb-add left own"
        ),
    )
    .await?;
    let targets: [SocketAddr; 2] = ["10.96.0.34:81".parse()?, "[fd96::34]:81".parse()?];
    for target in targets {
        must_see(x, target, target.ip()).await?;
    }
    run(
        lab,
        "set Load_Balancer own options:hairpin_snat_ip=\"10.96.9.9\u{a0}fd96::9:9\"",
    )
    .await?;
    for (target, seen) in targets.into_iter().zip(["10.96.9.9", "fd96::9:9"]) {
        must_see(x, target, seen.parse()?).await?;
    }
    run(lab, "lb-del own\nlb-del web\nlb-del names\nlb-del all").await?;
    let left = lab.nbctl("lb-list").await?;
    ensure!(left.trim().is_empty(), "{left}");
    Ok(())
}

/// Connects a pod to itself through a load balancer, and checks the client address that its server
/// sees.
async fn must_see(pod: &Pod, target: SocketAddr, expected: IpAddr) -> anyhow::Result<()> {
    let own: SocketAddr = match target.is_ipv4() {
        true => format!("0.0.0.0:{}", target.port()).parse()?,
        false => format!("[::]:{}", target.port()).parse()?,
    };
    let socket = |own: SocketAddr| match own.is_ipv4() {
        true => TcpSocket::new_v4(),
        false => TcpSocket::new_v6(),
    };
    let (client, server) = pod.netns().run(|| (socket(own), socket(own)))?;
    let (client, server) = (client?, server?);
    server.set_reuseaddr(true)?;
    server.bind(own)?;
    let listener = server.listen(1)?;
    let both = async { tokio::try_join!(client.connect(target), listener.accept()) };
    let met = timeout(scaled(PATIENCE), both).await;
    let (_connected, (_accepted, seen)) =
        met.with_context(|| format!("{target}: no connection to itself"))??;
    ensure!(
        seen.ip() == expected,
        "{target}: the server sees the client {seen}, not {expected}"
    );
    Ok(())
}

/// Runs lines of `ovn-nbctl`, and waits until every node has the resulting flows.
async fn run(lab: &Lab, lines: &str) -> anyhow::Result<()> {
    lab.nbctl(lines).await?;
    lab.flows_are_as_computed().await
}

async fn expect(from: &Pod, probe: Probe, target: &str, expected: &[&str]) -> anyhow::Result<()> {
    let found = answers(from, probe, target).await?;
    let expected: BTreeSet<String> = expected.iter().map(|&name| name.to_owned()).collect();
    ensure!(
        found == expected,
        "{} to {target} ({probe}): answered by {found:?}, not {expected:?}",
        from.name()
    );
    Ok(())
}

/// Returns the pods that answer a series of connections. Stops if the first one is not answered.
async fn answers(from: &Pod, probe: Probe, target: &str) -> anyhow::Result<BTreeSet<String>> {
    let target = target.parse()?;
    let mut found = BTreeSet::new();
    for number in 0..CONNECTIONS {
        found.extend(who_answers(from, 0, probe, target).await);
        if number == 0 && found.is_empty() {
            break;
        }
    }
    Ok(found)
}

/// With this many connections, the chance to miss one of three endpoints is one in a million.
const CONNECTIONS: usize = 36;

pub(super) async fn sctp_associations_are_balanced() -> anyhow::Result<()> {
    with_sctp_balancer(async |_, [x, y, z]| {
        let mut servers = JoinSet::new();
        for pod in [y, z] {
            servers.spawn(name_callers(listen(pod)?, pod.name().to_owned()));
        }
        let mut found = BTreeSet::new();
        for _ in 0..CONNECTIONS {
            found.insert(call(x).await?);
        }
        ensure!(
            found == ["hand/y", "hand/z"].map(str::to_owned).into(),
            "{found:?}"
        );
        Ok(())
    })
    .await
}

pub(super) async fn a_balancer_for_sctp_has_flows_on_every_datapath() -> anyhow::Result<()> {
    with_sctp_balancer(async |lab, _| {
        let flows = switch::flows(&lab.fabric.nodes()[0]).await?;
        let port = format!("tp_dst={SCTP_PORT}");
        let is_balanced = |flow: &String| {
            flow.contains("sctp") && flow.contains(&port) && flow.contains("group:")
        };
        ensure!(flows.iter().any(is_balanced), "{flows:#?}");
        Ok(())
    })
    .await
}

async fn with_sctp_balancer(
    case: impl AsyncFnOnce(&Lab, [&Pod; 3]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        lab.nb.transact(by_hand::rows()).await?;
        let [x, y, z] = &lab.pods(PODS).await?;
        run(
            lab,
            &format!(
                "lb-add calls 10.96.0.35:{SCTP_PORT} {Y}:{SCTP_PORT},{Z}:{SCTP_PORT} sctp\nls-lb-add left calls"
            ),
        )
        .await?;
        case(lab, [x, y, z]).await?;
        lab.nbctl("lb-del calls").await?;
        lab.nb.transact(by_hand::removal()).await?;
        Ok(())
    })
    .await
}

/// Opens a socket for one SCTP association. It works like a TCP socket.
fn sctp(pod: &Pod) -> std::io::Result<TcpSocket> {
    let protocol = Protocol::from(132);
    let socket = pod
        .netns()
        .run(|| Socket::new(Domain::IPV4, Type::STREAM, Some(protocol)))??;
    socket.set_nonblocking(true)?;
    Ok(TcpSocket::from_std_stream(socket.into()))
}

fn listen(pod: &Pod) -> anyhow::Result<TcpListener> {
    let socket = sctp(pod)?;
    socket.bind(SocketAddr::from(([0, 0, 0, 0], SCTP_PORT)))?;
    Ok(socket.listen(8)?)
}

async fn name_callers(listener: TcpListener, name: String) -> anyhow::Result<()> {
    loop {
        let (mut stream, _) = listener.accept().await?;
        stream.write_all(name.as_bytes()).await?;
    }
}

async fn call(from: &Pod) -> anyhow::Result<String> {
    let target = SocketAddr::from(([10, 96, 0, 35], SCTP_PORT));
    let called = async {
        let mut stream = sctp(from)?.connect(target).await?;
        let mut name = [0; 64];
        let length = stream.read(&mut name).await?;
        Ok(String::from_utf8_lossy(&name[..length]).into_owned())
    };
    timeout(scaled(PATIENCE), called)
        .await
        .context("no association")?
}

const SCTP_PORT: u16 = 99;
