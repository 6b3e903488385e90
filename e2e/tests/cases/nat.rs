//! NAT on a router between pods and a physical network. Pods leave with the router's address, or
//! with one of their own, at which they are also reached.
//!
//! ```text
//!  n1: a ┐                          ┌─ localnet ─ segment ─ host0 (the kernel's, on n3)
//!        ├─ inner ─ gw (on n1) ─ outer
//!  n2: b ┘
//! ```

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use anyhow::{Context, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use weft_cni::link::Mac;
use weft_fabric::{
    patience::scaled,
    pod::Pod,
    probe::{Family, Probe, ask},
    responder::{Transport, answered_by},
    tap::Direction,
};

use super::{
    lab::{self, Lab, PATIENCE, Watch, token},
    localnet::{Host, Segment, nothing_is_connected},
    model::{joined, pod, without},
    packet::{
        contains, echo_request, echo_request_as, ethernet, is_echo_reply, kind_of, parse_arp,
        udp_between,
    },
    refusal::is_refused,
};

/// Returns the rows. `pin` is the line that binds the router to a node.
fn rows(pin: &str) -> String {
    let mut text = String::from("ls-add inner\nls-add outer\nlr-add gw\n");
    text += &joined("gw", "inner", INSIDE_TEXT, "10.83.0.1/24");
    text += &joined("gw", "outer", OUTSIDE_TEXT, "10.81.0.1/24");
    text += "lsp-add outer ln\nlsp-set-type ln localnet\nlsp-set-addresses ln unknown\n\
             lsp-set-options ln network_name=physnet1\n";
    text += &pod("inner", "a", "n1", "0a:00:00:00:83:02 10.83.0.2");
    text += &pod("inner", "b", "n2", "0a:00:00:00:83:03 10.83.0.3");
    text += &format!(
        "lr-nat-add gw snat 10.81.0.1 10.83.0.0/24\n\
         lr-nat-add gw dnat_and_snat 10.81.0.11 10.83.0.3\n{pin}\n"
    );
    text
}

const INSIDE: Mac = Mac([0x0a, 0, 0, 0, 0x02, 0x01]);
const INSIDE_TEXT: &str = "0a:00:00:00:02:01";
const OUTSIDE: Mac = Mac([0x0a, 0, 0, 0, 0x02, 0x02]);
const OUTSIDE_TEXT: &str = "0a:00:00:00:02:02";
const ROUTER: Ipv4Addr = Ipv4Addr::new(10, 81, 0, 1);
const FLOATING: Ipv4Addr = Ipv4Addr::new(10, 81, 0, 11);

/// Returns the source address of an IP packet in a frame.
fn source(frame: &[u8]) -> Option<IpAddr> {
    if frame.get(12..14)? == [0x86, 0xdd] {
        let bytes: [u8; 16] = frame.get(22..38)?.try_into().ok()?;
        return Some(IpAddr::from(bytes));
    }
    let bytes: [u8; 4] = frame.get(26..30)?.try_into().ok()?;
    Some(IpAddr::from(bytes))
}

/// Pings the host from a pod. Returns the source address that the host sees.
async fn ping_host(
    identifier: u16,
    from: &Pod,
    own: impl Into<IpAddr>,
    host: &Host,
) -> anyhow::Result<IpAddr> {
    let (payload, tap, own) = (token(), from.tap()?, own.into());
    let target = match own {
        IpAddr::V4(_) => host.address.into(),
        IpAddr::V6(_) => HOST6.into(),
    };
    let packet = echo_request_as(identifier, own, target, 64, &payload);
    let frame = ethernet(from.attached().mac, INSIDE, kind_of(own), &packet);
    tap.send(&frame).await?;
    let seen = host
        .tap
        .receive(scaled(PATIENCE), |frame| contains(frame, &payload));
    let seen = seen.await.context("the host does not receive the ping")?;
    let answer = tap.receive(scaled(PATIENCE), |frame| is_echo_reply(frame, &payload));
    let answer = answer.await.context("the pod gets no answer")?;
    ensure!(
        source(&answer) == Some(target),
        "the answer comes from {:?}",
        source(&answer)
    );
    source(&seen).context("the frame has no IP packet")
}

/// Pings the host until it answers, so that the router knows its MAC.
async fn resolve_host(from: &Pod, own: impl Into<IpAddr>, host: &Host) -> anyhow::Result<()> {
    let own = own.into();
    let found = async {
        while !matches!(
            timeout(scaled(ANSWERED), ping_host(6, from, own, host)).await,
            Ok(Ok(_))
        ) {}
    };
    let found = timeout(scaled(PATIENCE), found).await;
    found.with_context(|| format!("the router does not resolve the host for {own}"))
}

/// Pings an address behind the router from the host. Returns the source address of the answer.
async fn ping_from_host(host: &Host, target: Ipv4Addr) -> anyhow::Result<IpAddr> {
    host.ask(target, Some(OUTSIDE)).await?;
    let payload = token();
    let packet = echo_request(host.address.into(), target.into(), 64, &payload);
    let frame = ethernet(host.mac, OUTSIDE, kind_of(target.into()), &packet);
    host.tap.send(&frame).await?;
    let answer = host
        .tap
        .receive(scaled(PATIENCE), |frame| is_echo_reply(frame, &payload));
    let answer = answer.await.context("the host gets no answer")?;
    source(&answer).context("the frame has no IP packet")
}

pub(super) async fn pods_leave_through_one_node_and_are_reached_at_a_floating_address()
-> anyhow::Result<()> {
    lab::run(3, "", async |lab| {
        let segment = Segment::build(lab).await?;
        let host = segment.host("host0").await?;
        lab.nbctl(&rows("set Logical_Router gw options:chassis=n1"))
            .await?;
        let [a, b] = &lab.pods(["hand/a", "hand/b"]).await?;
        let by_port = "clear Logical_Router gw options\n\
                       --id=@n create HA_Chassis chassis_name=n1 priority=20\n\
                       --id=@g create HA_Chassis_Group name=gateways ha_chassis=@n\n\
                       set Logical_Router_Port gw-outer ha_chassis_group=@g";
        let stateless = "--stateless lr-nat-add gw dnat_and_snat 10.81.0.11 10.83.0.3";
        let binding = format!(
            "static-mac-binding-add gw-outer {} {}",
            host.address, host.mac
        );
        lab.nbctl("set Logical_Switch_Port outer-gw options:nat-addresses=router")
            .await?;
        let announces = |frame: &[u8]| parse_arp(frame) == Some((1, OUTSIDE, FLOATING, FLOATING));
        let announced = host.tap.receive(scaled(PATIENCE), announces).await;
        announced.context("the floating address is not announced")?;
        resolve_host(a, OWN_A, &host).await?;
        let changes: [&[&str]; 4] = [
            &[],
            &[&binding],
            &[by_port],
            &["lr-nat-del gw dnat_and_snat 10.81.0.11", stateless],
        ];
        for change in changes {
            for transaction in change {
                lab.nbctl(transaction).await?;
            }
            lab.flows_are_as_computed().await?;
            in_and_out(a, b, &host)
                .await
                .with_context(|| format!("after {change:?}"))?;
        }
        lab.nbctl("remove NAT 10.81.0.11 options stateless").await?;
        lab.flows_are_as_computed().await?;
        ensure!(ping_host(9, b, OWN_B, &host).await? == IpAddr::V4(FLOATING));
        // Without its row the pod uses the router's address, also for existing connections.
        lab.nbctl("lr-nat-del gw dnat_and_snat 10.81.0.11").await?;
        lab.flows_are_as_computed().await?;
        let forgotten = async {
            // A ping is lost if its connection is deleted meanwhile.
            let ask = || timeout(scaled(ANSWERED), ping_host(9, b, OWN_B, &host));
            while !matches!(ask().await, Ok(Ok(seen)) if seen == IpAddr::V4(ROUTER)) {}
        };
        timeout(scaled(PATIENCE), forgotten)
            .await
            .context("the connection keeps the removed address")?;
        lab.nbctl("lr-nat-del gw snat 10.83.0.0/24").await?;
        lab.nbctl("--portrange lr-nat-add gw snat 10.81.0.1 10.83.0.0/24 2000-2003")
            .await?;
        lab.flows_are_as_computed().await?;
        for port in 5000..5004 {
            let (payload, tap) = (token(), a.tap()?);
            let packet = udp_between(OWN_A.into(), host.address.into(), 64, (port, 9), &payload);
            tap.send(&ethernet(
                a.attached().mac,
                INSIDE,
                kind_of(OWN_A.into()),
                &packet,
            ))
            .await?;
            let seen = host
                .tap
                .receive(scaled(PATIENCE), |frame| contains(frame, &payload));
            let seen = seen
                .await
                .context("the host does not receive the datagram")?;
            let from = seen.get(34..36).context("the frame has no source port")?;
            let from = u16::from_be_bytes([from[0], from[1]]);
            ensure!((2000..=2003).contains(&from), "port {port} became {from}");
        }
        lab.nbctl("lr-nat-del gw snat 10.83.0.0/24").await?;
        lab.nbctl("static-mac-binding-del gw-outer 10.81.0.50")
            .await?;
        without(lab, &["inner", "outer"], &["gw"]).await?;
        lab.nbctl("ha-chassis-group-del gateways").await?;
        nothing_is_connected(&segment).await
    })
    .await
}

/// Time limit of a ping that may be lost.
const ANSWERED: Duration = Duration::from_millis(500);
const OWN_A: Ipv4Addr = Ipv4Addr::new(10, 83, 0, 2);
const OWN_B: Ipv4Addr = Ipv4Addr::new(10, 83, 0, 3);

/// Checks pings from both pods to the host, from the host to pod `b`, and from `a` to the outside
/// address of `b`.
async fn in_and_out(a: &Pod, b: &Pod, host: &Host) -> anyhow::Result<()> {
    // `a` uses the router's address; `b`, on the other node, has its own.
    for (pod, own, expected) in [(a, OWN_A, ROUTER), (b, OWN_B, FLOATING)] {
        let seen = ping_host(7, pod, own, host).await?;
        ensure!(
            seen == IpAddr::V4(expected),
            "the host sees {} as {seen}",
            pod.name()
        );
    }
    // From the host to the outside address of `b`, and to the router itself.
    let taps = Watch::pods(&[b])?;
    for target in [FLOATING, ROUTER] {
        let answered = ping_from_host(host, target).await?;
        ensure!(
            answered == IpAddr::V4(target),
            "{answered} answers for {target}"
        );
    }
    let to_pod = |frame: &[u8]| frame.get(30..34) == Some(&OWN_B.octets()[..]);
    let received = taps.after(&[], Direction::In, to_pod).await?;
    ensure!(!received[0].is_empty(), "b received no ping");
    // From inside to the outside address. Both addresses are translated, so that the answer returns
    // through the router.
    let (payload, tap) = (token(), a.tap()?);
    let packet = echo_request(OWN_A.into(), FLOATING.into(), 64, &payload);
    let frame = ethernet(a.attached().mac, INSIDE, kind_of(OWN_A.into()), &packet);
    tap.send(&frame).await?;
    let answer = tap.receive(scaled(PATIENCE), |frame| is_echo_reply(frame, &payload));
    let answer = answer
        .await
        .context("a gets no answer from the floating address")?;
    ensure!(
        source(&answer) == Some(FLOATING.into()),
        "{:?}",
        source(&answer)
    );
    Ok(())
}

/// Connects from the host to an address and port. Returns the pod that answers, or the error of the
/// connection.
pub(super) async fn connect_from_host(
    lab: &Lab,
    target: (impl Into<IpAddr>, u16),
) -> anyhow::Result<std::io::Result<String>> {
    let target = SocketAddr::new(target.0.into(), target.1);
    let host = lab.fabric.node("n3").context("no such node")?;
    let asked = host.netns().run_async(async move || {
        let mut stream = TcpStream::connect(target).await?;
        stream.write_all(b"token").await?;
        let mut text = Vec::new();
        stream.read_to_end(&mut text).await?;
        std::io::Result::Ok(text)
    });
    let answer = timeout(scaled(PATIENCE), asked).await?;
    Ok(answer?.map(|text| answered_by(&text, "token").unwrap_or_default()))
}

pub(super) async fn a_router_balances_connections_to_a_virtual_address_from_both_sides()
-> anyhow::Result<()> {
    lab::run(3, "", async |lab| {
        let segment = Segment::build(lab).await?;
        let pin = "lrp-set-gateway-chassis gw-outer n1 20\nlrp-set-gateway-chassis gw-outer n2 10";
        lab.nbctl(&rows(pin)).await?;
        lab.nbctl(
            "lb-add web 10.81.0.80:80 10.83.0.2:80,10.83.0.3:80 tcp\nlr-lb-add gw web\n\
             create Load_Balancer name=none protocol=tcp options:reject=true vips={\"10.81.0.81:80\"=\"\"}",
        )
        .await?;
        lab.nbctl("lr-lb-add gw none\nset Logical_Router gw options:lb_force_snat_ip=router_ip")
            .await?;
        let [a, _] = &lab.pods(["hand/a", "hand/b"]).await?;
        let both: BTreeSet<String> = ["hand/a", "hand/b"].map(str::to_owned).into();
        let virtual_address = Ipv4Addr::new(10, 81, 0, 80);
        let mut found = BTreeSet::new();
        for _ in 0..60 {
            found.insert(connect_from_host(lab, (virtual_address, 80)).await??);
        }
        ensure!(found == both, "the host is answered by {found:?}");
        // The client is a pod on the endpoints' switch, and one of them. With the router's address
        // as source, the answers return through the router.
        let mut found = BTreeSet::new();
        for _ in 0..60 {
            let answer = ask(a, (virtual_address, 80).into(), Transport::Tcp).await;
            found.insert(answer.context("a is not answered")?);
        }
        ensure!(found == both, "a is answered by {found:?}");
        lab.nbctl("set Load_Balancer web options:affinity_timeout=600")
            .await?;
        lab.flows_are_as_computed().await?;
        let mut found = BTreeSet::new();
        for _ in 0..30 {
            found.insert(connect_from_host(lab, (virtual_address, 80)).await??);
        }
        ensure!(found.len() == 1, "the host does not keep its endpoint: {found:?}");
        let refused = connect_from_host(lab, (Ipv4Addr::new(10, 81, 0, 81), 80)).await?;
        let kind = refused.as_ref().map_err(std::io::Error::kind);
        ensure!(
            kind == Err(std::io::ErrorKind::ConnectionRefused),
            "without endpoints: {refused:?}"
        );
        lab.nbctl("lr-lb-del gw\nlb-del web\nlb-del none\nlr-nat-del gw")
            .await?;
        without(lab, &["inner", "outer"], &["gw"]).await?;
        nothing_is_connected(&segment).await
    })
    .await
}

pub(super) async fn a_router_resolves_neighbours_in_both_families_and_follows_a_changed_mac()
-> anyhow::Result<()> {
    lab::run(3, "", async |lab| {
        let segment = Segment::build(lab).await?;
        let host = segment.host("host0").await?;
        let mut text = String::from("ls-add inner\nls-add outer\nlr-add gw\n");
        text += &joined("gw", "inner", INSIDE_TEXT, "10.83.0.1/24 fd83::1/64");
        text += &joined("gw", "outer", OUTSIDE_TEXT, "10.81.0.1/24 fd81::1/64");
        text += "lsp-add outer ln\nlsp-set-type ln localnet\nlsp-set-addresses ln unknown\n\
                 lsp-set-options ln network_name=physnet1\nset Logical_Router gw options:chassis=n1\n\
                 lr-nat-add gw snat 10.81.0.1 10.83.0.0/24\nlr-nat-add gw snat fd81::1 fd83::/64\n\
                 lr-nat-add gw dnat 10.81.0.12 10.83.0.2\nlr-nat-add gw dnat fd81::12 fd83::2\n";
        text += &pod("inner", "a", "n2", "0a:00:00:00:83:02 10.83.0.2 fd83::2");
        lab.nbctl(&text).await?;
        let [a] = &lab.pods(["hand/a"]).await?;
        let own6: Ipv6Addr = "fd83::2".parse()?;
        let router6: Ipv6Addr = "fd81::1".parse()?;
        let inside6: Ipv6Addr = "fd81::12".parse()?;
        let families: [(IpAddr, IpAddr, IpAddr); 2] = [
            (OWN_A.into(), ROUTER.into(), Ipv4Addr::new(10, 81, 0, 12).into()),
            (own6.into(), router6.into(), inside6.into()),
        ];
        for (own, router, dnat) in families {
            resolve_host(a, own, &host).await?;
            let seen = ping_host(7, a, own, &host).await?;
            ensure!(seen == router, "the host sees {own} as {seen}");
            let answered = connect_from_host(lab, (dnat, 80)).await?;
            let answered = answered.with_context(|| format!("at {dnat}"))?;
            ensure!(answered == "hand/a", "{answered:?} answers for {dnat}");
            for own in [router, lab::gateway(a, Family::of(router))?] {
                is_refused(a.netns(), Probe::Udp(9), (own, 9).into()).await?;
            }
        }
        // The switch learns late from messages that the datapath has handled by itself, so these
        // can undo the first announcement of a successor.
        for _ in 0..3 {
            host.ask(ROUTER, Some(OUTSIDE)).await?;
        }
        // The host's address moves to another MAC, as when a standby host takes over.
        let successor = Host {
            mac: Mac([0x0a, 0, 0, 0, 0x81, 0x51]),
            ..host
        };
        let received = async {
            loop {
                successor.ask(ROUTER, Some(OUTSIDE)).await?;
                let payload = token();
                let packet = echo_request(OWN_A.into(), successor.address.into(), 64, &payload);
                let frame = ethernet(a.attached().mac, INSIDE, kind_of(OWN_A.into()), &packet);
                a.tap()?.send(&frame).await?;
                let patience = scaled(PATIENCE);
                let frame = successor
                    .tap
                    .receive(patience, |frame| contains(frame, &payload));
                let frame = frame.await.context("no frame of the pod on the network")?;
                if frame.starts_with(&successor.mac.0) {
                    return anyhow::Ok(());
                }
            }
        };
        let received = timeout(scaled(PATIENCE), received).await;
        received.context("the pod does not reach the new MAC")??;
        lab.flows_are_as_computed().await?;
        without(lab, &["inner", "outer"], &["gw"]).await?;
        nothing_is_connected(&segment).await
    })
    .await
}

/// The host's IPv6 address.
const HOST6: Ipv6Addr = Ipv6Addr::new(0xfd81, 0, 0, 0, 0, 0, 0, 0x50);

pub(super) async fn answers_keep_their_source_address_despite_other_nat_rules() -> anyhow::Result<()>
{
    lab::run(2, "", async |lab| {
        // A router's node is reported as unknown until its switch has a tunnel port.
        lab.flows_are_as_computed().await?;
        let mut text = String::from("ls-add s1\nls-add s2\nlr-add r\n");
        text += "set Logical_Router r options:chassis=n1\n";
        text += &joined("r", "s1", INSIDE_TEXT, "10.83.0.1/24");
        text += &joined("r", "s2", OUTSIDE_TEXT, "10.81.0.1/24");
        text += &pod("s1", "a", "n1", "0a:00:00:00:83:02 10.83.0.2");
        text += &pod("s1", "b", "n2", "0a:00:00:00:83:03 10.83.0.3");
        text += &pod("s2", "x", "n2", "0a:00:00:00:81:32 10.81.0.50");
        lab.nbctl(&text).await?;
        let [a, b, x] = &lab.pods(["hand/a", "hand/b", "hand/x"]).await?;
        for (rows, attempts) in [
            (
                "lr-nat-add r dnat_and_snat 10.81.0.100 10.83.0.2\n\
                 lr-nat-add r dnat_and_snat 10.81.0.102 10.81.0.50",
                &[(a, [10, 81, 0, 50]), (x, [10, 83, 0, 2]), (b, [10, 81, 0, 102])][..],
            ),
            (
                "lr-nat-add r snat 10.81.0.7 0.0.0.0/0\n\
                 lb-add lb 10.81.0.80:80 10.83.0.2:80,10.83.0.3:80 tcp\nlr-lb-add r lb",
                &[(a, [10, 81, 0, 50]), (x, [10, 83, 0, 3]), (x, [10, 81, 0, 80])],
            ),
            (
                "lr-nat-add r snat 10.81.0.7 10.83.0.0/24\n\
                 lb-add lb 10.84.0.80:80 10.83.0.2:80,10.83.0.3:80 tcp\nlr-lb-add r lb\nls-lb-add s1 lb",
                &[(a, [10, 84, 0, 80]), (b, [10, 84, 0, 80]), (x, [10, 84, 0, 80]), (x, [10, 83, 0, 2])],
            ),
        ] {
            lab.nbctl(rows).await?;
            lab.flows_are_as_computed().await?;
            for (from, to) in attempts {
                // Enough attempts to reach each endpoint of a virtual address.
                for _ in 0..12 {
                    let to = (Ipv4Addr::from(*to), 80).into();
                    let answer = ask(from, to, Transport::Tcp).await;
                    ensure!(answer.is_some(), "{} to {to}: no answer, with\n{rows}", from.name());
                }
            }
            lab.nbctl("lr-nat-del r\nlr-lb-del r\nls-lb-del s1\n--if-exists lb-del lb")
                .await?;
        }
        without(lab, &["s1", "s2"], &["r"]).await
    })
    .await
}
