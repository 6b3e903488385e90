//! ICMP errors for packets that a router cannot forward, and their rate limit.

use std::{net::IpAddr, time::Duration};

use anyhow::{Context, ensure};
use tokio::time::Instant;
use weft_fabric::{node::BR_INT, patience::scaled, pod::Pod, probe::Family};

use super::{
    lab::{self, address, gateway, gateway_mac, manifests, must_reach, token},
    packet::{contains, ethernet, kind_of, udp},
};

/// An ICMP error as a pod receives it.
#[derive(Debug, PartialEq, Eq)]
struct IcmpError {
    kind: u8,
    code: u8,
    sender: IpAddr,
    /// Bytes 4 to 7 of the message. They are 0 unless the error reports an MTU.
    word: [u8; 4],
}

/// Parses a frame, if it is an ICMP message.
fn icmp_error(frame: &[u8]) -> Option<IcmpError> {
    let (sender, at): (IpAddr, usize) = match (frame.get(12..14)?, *frame.get(14)?) {
        ([8, 0], 0x45) if *frame.get(23)? == 1 => {
            let sender: [u8; 4] = frame.get(26..30)?.try_into().ok()?;
            (sender.into(), 34)
        }
        ([0x86, 0xdd], _) if *frame.get(20)? == 58 => {
            let sender: [u8; 16] = frame.get(22..38)?.try_into().ok()?;
            (sender.into(), 54)
        }
        _ => return None,
    };
    let message = frame.get(at..)?;
    Some(IcmpError {
        kind: *message.first()?,
        code: *message.get(1)?,
        sender,
        word: message.get(4..8)?.try_into().ok()?,
    })
}

/// Sends a datagram, and returns the ICMP error about it. Returns `None` if none arrives within
/// `wait`.
async fn error_for(
    from: &Pod,
    to: IpAddr,
    ttl: u8,
    wait: Duration,
) -> anyhow::Result<Option<IcmpError>> {
    let (tap, token) = (from.tap()?, token());
    let through = gateway_mac(from).await;
    let through = through.with_context(|| format!("before sending to {to} with TTL {ttl}"))?;
    let packet = udp(address(from, Family::of(to))?, to, ttl, 9, &token);
    let frame = ethernet(from.attached().mac, through, kind_of(to), &packet);
    tap.send(&frame).await?;
    let answer = tap.receive(wait, |frame| {
        contains(frame, &token) && icmp_error(frame).is_some()
    });
    Ok(answer.await.as_deref().and_then(icmp_error))
}

async fn must_get_error(
    from: &Pod,
    to: IpAddr,
    ttl: u8,
    (kind, code): (u8, u8),
    sender: IpAddr,
) -> anyhow::Result<()> {
    let found = error_for(from, to, ttl, scaled(PATIENCE)).await?;
    let word = [0; 4];
    let expected = Some(IcmpError {
        kind,
        code,
        sender,
        word,
    });
    ensure!(
        found == expected,
        "{} to {to} with TTL {ttl}: got {found:?}, expected {expected:?}",
        from.name()
    );
    Ok(())
}

fn of(family: Family, ip4: (u8, u8), ip6: (u8, u8)) -> (u8, u8) {
    match family {
        Family::Ipv4 => ip4,
        Family::Ipv6 => ip6,
    }
}

pub(super) async fn a_router_sends_rate_limited_errors_for_expired_and_unroutable_packets()
-> anyhow::Result<()> {
    let cluster = manifests(
        &[
            ("shop", &[]),
            ("office", &[]),
            ("lan", &[("subnets", "10.1.0.0/24,fd01::/64")]),
        ],
        &[
            ("shop/a", "n1"),
            ("office/c", "n1"),
            ("office/d", "n2"),
            ("lan/e", "n1"),
            ("lan/f", "n2"),
        ],
    );
    lab::run(2, &cluster, async |lab| {
        let pods = lab
            .pods(["shop/a", "office/c", "office/d", "lan/e", "lan/f"])
            .await?;
        let [a, c, d, e, f] = &pods;
        // Receivers on the same node, on another node, and on a switch that spans nodes. The error
        // comes from the sender's gateway.
        for (from, to) in [(a, c), (a, d), (a, f), (e, d), (f, a)] {
            for family in Family::ALL {
                let (target, own) = (address(to, family)?, gateway(from, family)?);
                must_get_error(from, target, 1, of(family, (11, 0), (3, 0)), own).await?;
            }
        }
        for target in ["203.0.113.9", "2001:db8::9"] {
            let target: IpAddr = target.parse()?;
            let family = Family::of(target);
            let own = gateway(a, family)?;
            must_get_error(a, target, 64, of(family, (3, 0), (1, 0)), own).await?;
        }
        // During a flood some packets get errors, and other pods are not affected.
        let (tap, flood) = (a.tap()?, token());
        let through = gateway_mac(a).await?;
        let target = address(d, Family::Ipv4)?;
        let packet = udp(address(a, Family::Ipv4)?, target, 1, 9, &flood);
        let frame = ethernet(a.attached().mac, through, kind_of(target), &packet);
        let began = Instant::now();
        let mut answers = 0u64;
        for _ in 0..FLOOD {
            tap.send(&frame).await?;
            answers += count(&tap.pending()?, &flood);
        }
        must_reach(c, d, Family::Ipv4).await?;
        let sent = began.elapsed();
        while tap
            .receive(scaled(QUIET), |frame| {
                contains(frame, &flood) && icmp_error(frame).is_some()
            })
            .await
            .is_some()
        {
            answers += 1;
        }
        // The meter allows a burst of 100 and then 100 a second. The current second counts as a
        // whole.
        let most = 100 + 100 * (sent.as_secs() + 1);
        ensure!(
            (20..=most).contains(&answers),
            "{answers} errors for {FLOOD} packets in {sent:?}; at most {most} are allowed"
        );
        // Without the controller, packets are still forwarded, but there are no errors.
        lab.kill_weft()?;
        for family in Family::ALL {
            must_reach(a, d, family).await?;
            let found = error_for(a, address(d, family)?, 1, QUIET).await?;
            ensure!(found.is_none(), "an error without a controller: {found:?}");
        }
        lab.restart_weft()?;
        lab.pods(["shop/a", "office/c", "office/d", "lan/e", "lan/f"])
            .await?;
        let deadline = Instant::now() + scaled(lab::PATIENCE);
        while error_for(a, address(d, Family::Ipv4)?, 1, QUIET)
            .await?
            .is_none()
        {
            ensure!(
                Instant::now() < deadline,
                "the restarted controller sends no errors"
            );
        }
        Ok(())
    })
    .await
}

/// Runs a program in a pod. Returns its output, also if it fails.
pub(super) async fn output_of(
    pod: &Pod,
    program: &'static str,
    arguments: &str,
) -> anyhow::Result<String> {
    let arguments: Vec<String> = arguments.split(' ').map(str::to_owned).collect();
    let run = pod.netns().run_async(async move || {
        let output = tokio::process::Command::new(program)
            .args(arguments)
            .output();
        output.await
    });
    let output = run.await?.with_context(|| program.to_owned())?;
    let text = [output.stdout, output.stderr].concat();
    Ok(String::from_utf8(text)?)
}

/// Fails unless a packet of `mtu` bytes arrives, and one with one byte more gets an error that the
/// sender remembers.
async fn must_keep_to(mtu: u16, from: &Pod, to: &Pod) -> anyhow::Result<()> {
    let wait = scaled(PATIENCE).as_secs();
    for (family, header, error) in [
        (
            Family::Ipv4,
            28,
            format!("Frag needed and DF set (mtu = {mtu})"),
        ),
        (Family::Ipv6, 48, format!("Packet too big: mtu={mtu}")),
    ] {
        let target = address(to, family)?;
        let route = format!("route get {target}");
        for (length, expected, mark) in [
            (mtu, "1 received", None),
            (mtu + 1, &error, Some(format!("mtu {mtu}"))),
        ] {
            // An answer may precede the error, at which ping ends.
            let count = if mark.is_some() { wait } else { 1 };
            let whole = format!("-M do -c {count} -w {wait} -s {} {target}", length - header);
            let text = output_of(from, "ping", &whole).await?;
            ensure!(text.contains(expected), "{length} bytes: {text}");
            let text = output_of(from, "ip", &route).await?;
            ensure!(
                text.contains("mtu") == mark.is_some() && text.contains(&mark.unwrap_or_default()),
                "after {length} bytes: {text}"
            );
        }
    }
    Ok(())
}

/// Traces the bytes of a frame, and then sends it. The frame must arrive once.
async fn a_trace_sends_nothing(from: &Pod, to: &Pod) -> anyhow::Result<()> {
    let (source, target) = (address(from, Family::Ipv4)?, address(to, Family::Ipv4)?);
    let (watch, token) = (lab::Watch::pods(&[to])?, token());
    let packet = udp(source, target, 64, 9, &token);
    let gateway = gateway_mac(from).await?;
    let frame = ethernet(from.attached().mac, gateway, kind_of(target), &packet);
    let bytes: Vec<String> = frame.iter().map(|byte| format!("{byte:02x}")).collect();
    let port = format!("in_port={}", from.attached().host_interface);
    let arguments = [BR_INT, &port, &bytes.concat()];
    let trace = from.node().appctl("ofproto/trace", &arguments).await?;
    ensure!(trace.contains("check_pkt_len"), "{trace}");
    from.tap()?.send(&frame).await?;
    let arrived = watch.count_received(&[(from, to)], &token).await?;
    ensure!(arrived == [1], "{arrived:?} frames: {trace}");
    Ok(())
}

pub(super) async fn a_pod_with_a_larger_mtu_than_its_tunnel_gets_errors_and_adapts()
-> anyhow::Result<()> {
    let yaml = manifests(&[("shop", &[])], &[("shop/a", "n1"), ("shop/b", "n2")]);
    lab::run(2, &yaml, async |lab| {
        let [a, b] = &lab.pods(["shop/a", "shop/b"]).await?;
        // A packet that gets the error continues as far as it fits.
        lab.expect("Message too long");
        // This overrides the MTU that the CNI plugin has set.
        let host = &a.attached().host_interface;
        output_of(a, "ip", "link set eth0 mtu 1500").await?;
        let link = ["link", "set", host, "mtu", "1500"];
        a.node().run("ip", &link).await?;
        let wait = ["wait-until", "Interface", host, "mtu=1500"];
        a.node().vsctl(&wait).await?;
        lab.flows_are_as_computed().await?;
        a_trace_sends_nothing(a, b).await?;
        must_keep_to(1438, a, b).await?;
        // A node with a smaller underlay MTU joins later.
        let smaller = [
            "set",
            "Open_vSwitch",
            ".",
            "external_ids:weft-underlay-mtu=1400",
        ];
        a.node().vsctl(&smaller).await?;
        let host = &b.attached().host_interface;
        let wait = [
            "wait-until",
            "Interface",
            host,
            "external_ids:weft-mtu=1338",
        ];
        b.node().vsctl(&wait).await?;
        lab.flows_are_as_computed().await?;
        must_keep_to(1338, b, a).await
    })
    .await
}

pub(super) async fn a_sender_learns_the_mtu_of_a_router_port_and_adapts() -> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        lab.nbctl(super::model::TWO_ROUTERS).await?;
        lab.nbctl("set Logical_Router_Port r1-r2 options:gateway_mtu=1300")
            .await?;
        let pods = lab.pods(["hand/x", "hand/y"]).await?;
        let [x, y] = &pods;
        // The port applies its limit in both directions, so r1 sends the error in either case.
        must_keep_to(1300, x, y).await?;
        must_keep_to(1300, y, x).await?;
        // Packets that may be fragmented arrive completely.
        for family in Family::ALL {
            let target = address(y, family)?;
            let wait = scaled(PATIENCE).as_secs();
            let cut = format!("-M dont -c 1 -w {wait} -s 1400 {target}");
            let text = output_of(x, "ping", &cut).await?;
            ensure!(text.contains("1 received"), "{text}");
        }
        super::model::without(lab, &["left", "right"], &["r1", "r2"]).await
    })
    .await
}

fn count(frames: &[weft_fabric::tap::Frame], token: &[u8]) -> u64 {
    let is_answer = |frame: &&weft_fabric::tap::Frame| {
        contains(&frame.bytes, token) && icmp_error(&frame.bytes).is_some()
    };
    frames
        .iter()
        .filter(is_answer)
        .count()
        .try_into()
        .unwrap_or(u64::MAX)
}

pub(super) async fn each_of_two_routers_reports_expired_packets_and_discard_routes_send_no_errors()
-> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        lab.nbctl(super::model::TWO_ROUTERS).await?;
        let pods = lab.pods(["hand/x", "hand/y"]).await?;
        let [x, y] = &pods;
        for family in Family::ALL {
            let (there, back) = (address(y, family)?, address(x, family)?);
            let expired = of(family, (11, 0), (3, 0));
            let own = |ip4: &str, ip6: &str| -> anyhow::Result<IpAddr> {
                let text = if family == Family::Ipv4 { ip4 } else { ip6 };
                text.parse().context("an address")
            };
            must_get_error(x, there, 1, expired, own("10.61.0.1", "fd61::1")?).await?;
            // The second router uses the address of the port through which the error leaves.
            must_get_error(x, there, 2, expired, own("10.60.1.2", "fd60:1::2")?).await?;
            must_get_error(y, back, 1, expired, own("10.63.0.1", "fd63::1")?).await?;
            for router in [own("10.61.0.1", "fd61::1")?, own("10.63.0.1", "fd63::1")?] {
                must_get_error(x, router, 64, of(family, (3, 3), (1, 4)), router).await?;
            }
            let nowhere = own("10.99.0.1", "fd99::1")?;
            let no_route = of(family, (3, 0), (1, 0));
            must_get_error(x, nowhere, 64, no_route, own("10.61.0.1", "fd61::1")?).await?;
            // The router of y sends everything to the router of x, which has no route.
            must_get_error(y, nowhere, 64, no_route, own("10.60.1.1", "fd60:1::1")?).await?;
        }
        let discarded: IpAddr = "10.98.0.1".parse()?;
        let found = error_for(x, discarded, 64, scaled(QUIET)).await?;
        ensure!(found.is_none(), "error for a discarded packet: {found:?}");
        super::model::without(lab, &["left", "right"], &["r1", "r2"]).await
    })
    .await
}

const FLOOD: u64 = 2000;
const PATIENCE: Duration = Duration::from_secs(5);
/// Time after which no answer is expected any more.
const QUIET: Duration = Duration::from_secs(1);
