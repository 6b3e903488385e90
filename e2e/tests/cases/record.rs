//! The record of connections, compared with the packets that pods have sent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use tokio::process::Command;
use weft_compiler::internal::{Kind, Note};
use weft_fabric::pod::Pod;
use weft_fabric::probe::{Family, Probe, who_answers};

use super::inspect::eventually;
use super::lab::{self, Lab, address, weft};
use super::policies::settle;

/// The counts of lines, by texts such as `web 10.0.0.2 > db 10.0.1.2 tcp 80 allowed`.
type Lines = BTreeMap<String, u64>;
/// The target of each step of a sweep.
type Targets<'a> = &'a dyn Fn(u16) -> SocketAddr;

pub(super) async fn the_record_equals_what_was_sent_across_a_restart_and_a_reused_address()
-> Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [web, desk, db] = lab.pods(["shop/web", "shop/desk", "shop/db"]).await?;
        let mut sent = Lines::new();
        settle(lab).await?;
        talk([&web, &desk, &db], &mut sent).await?;
        await_lines(&sent).await?;
        // The client's node has one more entry for each address of the Service.
        await_entries(lab, sent.len() + VIPS.len()).await?;

        lab.kill_weft()?;
        talk([&web, &desk, &db], &mut sent).await?;
        lab.restart_weft()?;
        await_lines(&sent).await?;

        // The heir has the same labels too, so its packets match all entries of `web`.
        let addresses = web.addresses();
        let asks = format!("annotations: {{weft.dev/addresses: {}}}", addresses[0]);
        drop(web);
        let shop = SHOP.replace("name: web,", &format!("name: heir, {asks},"));
        lab.write("case", Some(&shop))?;
        let [heir, ..] = &lab.pods(["shop/heir", "shop/desk", "shop/db"]).await?;
        ensure!(heir.addresses() == addresses, "{:?}", heir.addresses());
        if lab.mode != lab::Mode::Full {
            // The other network gives the heir a new MAC, and does not announce it over IPv6.
            lab::sh(desk.netns(), "ip -6 neighbour flush all")?;
        }
        settle(lab).await?;
        talk([heir, &desk, &db], &mut sent).await?;
        await_lines(&sent).await?;
        let older = &answer().await?["coverage"]["older"];
        ensure!(*older == json!(["shop/db", "shop/desk"]), "{older}");
        Ok(())
    })
    .await
}

pub(super) async fn sweeps_are_folded_and_the_record_of_other_pods_stays_exact() -> Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [web, desk, db] = &lab.pods(["shop/web", "shop/desk", "shop/db"]).await?;
        settle(lab).await?;
        let (at_web, at_db) = (address(web, Family::Ipv4)?, address(db, Family::Ipv4)?);
        connect(web, (at_db, 80).into(), 1).await?;
        await_entries(lab, 1).await?;

        let far = |step: u16| IpAddr::from(Ipv4Addr::from_bits(11 << 24 | u32::from(step) << 8));
        let (mut steps, mut connections) = ((1_000..32_000).cycle(), 1);
        let sweeps: [(&Pod, Targets<'_>, &str); 3] = [
            (desk, &|step| (at_web, step).into(), " udp * allowed"),
            (db, &|step| (far(step), 7).into(), "> * * udp 7 denied"),
            // No fold covers this one, so it uses up the entries of its port.
            (db, &|step| (far(step), step).into(), "> * * * * denied"),
        ];
        for (from, target, folded) in sweeps {
            let socket = bind(from, Family::Ipv4)?;
            eventually(async || {
                let lines = lines().await?;
                connect(web, (at_db, 80).into(), 1).await?;
                connections += 1;
                for step in steps.by_ref().take(100) {
                    socket.send_to(b"?", target(step)).await?;
                }
                // More than the meter lets through before the entry is installed.
                let is_it = |(line, count): (&String, &u64)| line.ends_with(folded) && *count > 400;
                ensure!(lines.iter().any(is_it), "no line {folded}: {lines:#?}");
                Ok(())
            })
            .await?;
        }
        let entries = entries(lab).await?;
        // Those of one port, its last entry, the folded ports, and the pair.
        ensure!(entries <= 256 + 3, "{entries} entries");

        send(web, (at_db, 53).into(), 2).await?;
        let pair = format!("web {at_web} > db {at_db}");
        let expected = Lines::from([
            (format!("{pair} tcp 80 allowed"), connections),
            (format!("{pair} udp 53 allowed"), 2),
        ]);
        eventually(async || {
            let mut found = lines().await?;
            found.retain(|line, _| line.starts_with("web "));
            ensure!(found == expected, "expected {expected:#?}: {found:#?}");
            Ok(())
        })
        .await
    })
    .await
}

pub(super) async fn a_burst_a_stopped_controller_and_a_late_start_hide_no_pair() -> Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [web, desk, db] = &lab.pods(["shop/web", "shop/desk", "shop/db"]).await?;
        let switch = |value| format!("set NB_Global . options:weft-record={value}");
        lab.nbctl_with(&["--wait=hv"], &switch("off")).await?;
        // `db` has a policy, so its connections are tracked, and may have any port.
        let mut old = [
            open(desk, web, Family::Ipv4, 5432).await?,
            open(web, db, Family::Ipv6, 50_051).await?,
        ];
        lab.nbctl_with(&["--wait=hv"], &switch("on")).await?;
        for node in lab.fabric.nodes() {
            lab::flush_datapath(node).await?;
        }
        for [client, server] in &mut old {
            client.write_all(b"?").await?;
            server.write_all(b"!").await?;
            tokio::try_join!(client.read_u8(), server.read_u8())?;
        }
        let mut expected = vec!["desk > web tcp 5432 allowed", "web > db tcp 50051 allowed"];

        let (at_web, at_db) = (address(web, Family::Ipv4)?, address(db, Family::Ipv4)?);
        let (pool, beside) = (bind(web, Family::Ipv4)?, bind(desk, Family::Ipv4)?);
        // More than the meter passes in a second. Nothing replies, so all are first packets.
        for _ in 0..220 {
            pool.send_to(b"?", (at_db, 9)).await?;
        }
        pool.send_to(b"?", (at_db, 8)).await?;
        beside.send_to(b"?", (at_db, 7)).await?;
        // Neither pod has a policy, and both ports look like those of clients.
        beside.send_to(b"?", (at_web, 51_820)).await?;
        expected.extend([
            "web > db udp 9 allowed",
            "web > db udp 8 allowed",
            "desk > db udp 7 denied",
            "desk > web udp 51820 allowed",
        ]);
        eventually(async || {
            let coverage = await_kinds(&expected).await?["coverage"].take();
            ensure!(
                coverage["uncounted"] != 0,
                "the meter has dropped nothing: {coverage}"
            );
            Ok(())
        })
        .await?;

        lab.kill_weft()?;
        connect(web, VIPS[1].parse()?, 1).await?;
        connect(desk, (at_web, 80).into(), 1).await?;
        lab.restart_weft()?;
        expected.extend(["web > db tcp 80 allowed", "desk > web tcp 80 allowed"]);
        let answer = await_kinds(&expected).await?;
        ensure!(
            answer.to_string().contains("shop/db:8080"),
            "no Service: {answer}"
        );
        let by_address = weft(&["connections", "--to-ip", "10.96.9.3"]);
        let output = Command::from(by_address).output().await?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(error.contains("the Service shop/db"), "{output:?}");
        Ok(())
    })
    .await
}

/// The kernel splits a large packet after the meter, and reports each segment.
pub(super) async fn a_stream_without_an_entry_sends_few_bytes_to_the_controller() -> Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [web, desk, _] = &lab.pods(["shop/web", "shop/desk", "shop/db"]).await?;
        settle(lab).await?;
        lab.kill_weft()?;
        let node = lab.fabric.node("n1").context("no node n1")?;
        // This flow hides all notes, so the reports continue as they do until a revalidation.
        let hide = format!("table={},priority=65535,actions=drop", Note::TABLE);
        node.ofctl(&["add-flow", "%", &hide]).await?;
        lab::flush_datapath(node).await?;

        let began = Instant::now();
        let [mut client, mut server] = open(desk, web, Family::Ipv4, 5432).await?;
        let (sent, mut received) = (vec![0; 1 << 20], vec![0; 1 << 20]);
        tokio::try_join!(client.write_all(&sent), server.read_exact(&mut received))?;
        let meter = format!("meter={}", Kind::Ongoing.meter().context("no meter")?);
        let stats = node.ofctl(&["meter-stats", "%", &meter]).await?;
        let count = |name| {
            let mut words = stats.split_whitespace();
            let number = words.find_map(|word| word.strip_prefix(name)?.parse::<u64>().ok());
            number.with_context(|| format!("no {name} in {stats}"))
        };
        let (all, dropped) = (count("byte_in_count:")?, count("byte_count:")?);
        // The burst, and the meter's rate for as long as the stream took.
        let most = 8_000 * (began.elapsed().as_secs() + 3);
        ensure!(all >= 1 << 20 && all - dropped <= most, "{stats}");
        lab.restart_weft()?;
        await_kinds(&["desk > web tcp 5432 allowed"])
            .await
            .map(drop)
    })
    .await
}

pub(super) async fn the_entries_of_a_pod_that_leaves_without_a_controller_are_deleted() -> Result<()>
{
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [web, desk, db] = lab.pods(["shop/web", "shop/desk", "shop/db"]).await?;
        settle(lab).await?;
        for to in [&web, &db] {
            send(&desk, (address(to, Family::Ipv4)?, 53).into(), 1).await?;
        }
        await_entries(lab, 2).await?;

        lab.kill_weft()?;
        web.stop().await?;
        drop(web);
        remove_web(lab)?;
        lab.restart_weft()?;
        eventually(async || {
            // Each query causes a reading.
            let (lines, found) = (lines().await?, entries(lab).await?);
            ensure!(found == 1, "{found} entries for {lines:#?}");
            Ok(())
        })
        .await
    })
    .await
}

pub(super) async fn a_pod_that_ends_leaves_no_entry_at_other_ports_of_its_node() -> Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [web, desk, _] = lab.pods(["shop/web", "shop/desk", "shop/db"]).await?;
        settle(lab).await?;
        let target = (address(&desk, Family::Ipv4)?, 53).into();
        send(&web, target, 1).await?;
        await_entries(lab, 1).await?;
        let recorded = lines().await?;

        drop(web);
        remove_web(lab)?;
        await_entries(lab, 0).await?;
        await_lines(&recorded).await
    })
    .await
}

fn remove_web(lab: &Lab) -> Result<()> {
    let rest = SHOP.split("---\n").filter(|it| !it.contains("name: web,"));
    lab.write("case", Some(&Vec::from_iter(rest).join("---\n")))
}

/// Opens a connection, and returns its two ends.
async fn open(from: &Pod, to: &Pod, family: Family, port: u16) -> Result<[TcpStream; 2]> {
    let target = SocketAddr::new(address(to, family)?, port);
    let new = match family {
        Family::Ipv4 => TcpSocket::new_v4,
        Family::Ipv6 => TcpSocket::new_v6,
    };
    let listener = to.netns().run(new)??;
    listener.bind(target)?;
    let listener = listener.listen(1)?;
    let client = from.netns().run(new)??.connect(target).await?;
    Ok([client, listener.accept().await?.0])
}

/// Waits until the record has exactly these lines, with any addresses and counts, and no gap.
/// Returns its JSON.
async fn await_kinds(expected: &[&str]) -> Result<Value> {
    let expected = BTreeSet::from_iter(expected.iter().map(ToString::to_string));
    eventually(async || {
        let kinds = lines().await?.into_keys().map(|line| {
            let words = line.split(' ').filter(|it| it.parse::<IpAddr>().is_err());
            Vec::from_iter(words).join(" ")
        });
        let (found, answer) = (BTreeSet::from_iter(kinds), answer().await?);
        ensure!(
            found == expected && answer["coverage"]["missed"] == 0,
            "{found:#?} {answer}"
        );
        Ok(answer)
    })
    .await
}

/// Sends first packets to each point of the record, in both families, and adds them to `sent`.
async fn talk([web, desk, db]: [&Pod; 3], sent: &mut Lines) -> Result<()> {
    for (family, vip) in Family::ALL.into_iter().zip(VIPS) {
        let at = |pod, port| address(pod, family).map(|it| SocketAddr::new(it, port));
        connect(web, at(db, 80)?, 3).await?;
        connect(web, vip.parse()?, 2).await?;
        send(web, at(db, 40_000)?, 2).await?;
        send(desk, at(db, 53)?, 4).await?;
        send(desk, at(web, 53)?, 1).await?;
        send_syn(db, at(web, 80)?).await?;
        for (from, to, kind, count) in [
            (web, db, "tcp 80 allowed", 5),
            (web, db, "udp 40000 allowed", 2),
            (desk, db, "udp 53 denied", 4),
            (desk, web, "udp 53 allowed", 1),
            (db, web, "tcp 80 denied", 1),
        ] {
            let end = |pod: &Pod| {
                let name = pod.name().trim_start_matches("shop/");
                anyhow::Ok(format!("{name} {}", address(pod, family)?))
            };
            let line = format!("{} > {} {kind}", end(from)?, end(to)?);
            *sent.entry(line).or_default() += count;
        }
    }
    Ok(())
}

/// Returns the JSON of `weft connections --pods`.
async fn answer() -> Result<Value> {
    let command = weft(&["connections", "--pods", "--json"]);
    let output = Command::from(command).output().await?;
    serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))
}

/// Returns its lines. `*` stands for what a line lacks.
async fn lines() -> Result<Lines> {
    let answer = answer().await?;
    let word = |value: &Value| match value {
        Value::Null => "*".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let mut lines = Lines::new();
    for line in answer["connections"].as_array().context("no lines")? {
        let [from, to] = [&line["from"], &line["to"]]
            .map(|end| format!("{} {}", word(&end["name"]), word(&end["address"])));
        let kind = ["protocol", "port", "verdict"].map(|key| word(&line[key]));
        let text = format!("{from} > {to} {}", kind.join(" "));
        *lines.entry(text).or_default() += line["count"].as_u64().context("no count")?;
    }
    Ok(lines)
}

/// Waits until the record has exactly these lines.
async fn await_lines(sent: &Lines) -> Result<()> {
    eventually(async || {
        let found = lines().await?;
        ensure!(found == *sent, "sent {sent:#?}, recorded {found:#?}");
        Ok(())
    })
    .await
}

/// Counts the entries of all switches.
async fn entries(lab: &Lab) -> Result<usize> {
    let mut count = 0;
    for node in lab.fabric.nodes() {
        let entries = ["dump-flows", "%", "table=127"];
        count += node.ofctl(&entries).await?.matches("actions=drop").count();
    }
    Ok(count)
}

/// Waits until the switches have this many entries, and count with them.
async fn await_entries(lab: &Lab, wanted: usize) -> Result<()> {
    eventually(async || {
        let found = entries(lab).await?;
        ensure!(found == wanted, "{found} entries instead of {wanted}");
        Ok(())
    })
    .await?;
    settle(lab).await
}

/// Opens this many connections, one after the other.
///
/// No source port is used twice. The server could refuse it in `TIME_WAIT`, and the repeated SYN
/// would count too.
async fn connect(from: &Pod, to: SocketAddr, count: usize) -> Result<()> {
    static NEXT_PORT: AtomicU16 = AtomicU16::new(41_001);
    for _ in 0..count {
        // The kernel gives other connections even ports.
        let port = NEXT_PORT.fetch_add(2, Ordering::Relaxed);
        let answer = who_answers(from, port, Probe::Tcp(to.port()), to).await;
        answer.with_context(|| format!("{to} does not answer {}", from.name()))?;
    }
    Ok(())
}

/// Sends one SYN, which is not repeated.
async fn send_syn(from: &Pod, to: SocketAddr) -> Result<()> {
    let socket = from.netns().run(match to {
        SocketAddr::V4(_) => TcpSocket::new_v4,
        SocketAddr::V6(_) => TcpSocket::new_v6,
    })??;
    let _not_awaited = tokio::time::timeout(Duration::ZERO, socket.connect(to)).await;
    Ok(())
}

/// Sends this many datagrams, each from another port.
pub(super) async fn send(from: &Pod, to: SocketAddr, count: usize) -> Result<()> {
    for _ in 0..count {
        bind(from, Family::of(to.ip()))?.send_to(b"?", to).await?;
    }
    Ok(())
}

fn bind(pod: &Pod, family: Family) -> Result<UdpSocket> {
    let own = SocketAddr::new(address(pod, family)?, 0);
    let socket = pod.netns().run(|| std::net::UdpSocket::bind(own))??;
    socket.set_nonblocking(true)?;
    Ok(UdpSocket::from_std(socket)?)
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
