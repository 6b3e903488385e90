//! The answers of `weft trace`, `status`, `nodes`, `pod` and `changes`, and the metrics, compared
//! with real switches.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::{net::TcpStream, process::Command};
use weft_fabric::patience::scaled;
use weft_fabric::probe::{Family, Probe, ask, reach};
use weft_fabric::{responder::Transport, switch};

use super::lab::{self, Lab, PATIENCE, weft};
use super::packet::{ARP, BROADCAST, arp, ethernet};

/// A Service that works, one with a wrong selector, a policy, a refused pod, and two tenants with
/// the same addresses.
pub(super) fn shop() -> String {
    let pod = |namespace, name: &str, node| {
        let app = name.split('-').next().unwrap_or(name);
        format!(
            "kind: Pod\nmetadata: {{name: {name}, namespace: {namespace}, labels: {{app: {app}}}}}\nspec: {{nodeName: {node}, containers: [{{name: c, ports: [{{name: http, containerPort: 80}}]}}]}}\n"
        )
    };
    let service = |name, app, address, port| {
        format!(
            "kind: Service\nmetadata: {{name: {name}, namespace: shop}}\nspec: {{clusterIP: {address}, selector: {{app: {app}}}, ports: [{{name: main, port: {port}}}]}}\n"
        )
    };
    let tenant = |name| [("router", name), ("subnets", "10.0.0.0/24")];
    [
        lab::manifests(
            &[
                ("shop", &[]),
                ("red", &tenant("red")),
                ("blue", &tenant("blue")),
            ],
            &[],
        ),
        pod("shop", "web-0", "n1"),
        pod("shop", "web-1", "n2"),
        pod("shop", "db-0", "n2"),
        pod("shop", "nowhere", "n9"),
        pod("red", "a", "n1"),
        pod("red", "b", "n1"),
        pod("blue", "a", "n2"),
        service("web", "web", "10.96.0.80", 80),
        service("db", "database", "10.96.0.54", 5432),
        service("all", "web", "None", 80),
        "kind: NetworkPolicy\nmetadata: {name: db, namespace: shop}\n\
         spec: {podSelector: {matchLabels: {app: db}}, ingress: [{ports: [{port: 80}]}]}\n"
            .to_owned(),
    ]
    .join("---\n")
}

pub(super) const PODS: [&str; 6] = [
    "shop/web-0",
    "shop/web-1",
    "shop/db-0",
    "red/a",
    "red/b",
    "blue/a",
];
pub(super) const REFUSED: &str = "unknown node \"n9\"";

pub(super) async fn a_trace_names_the_cause_and_agrees_with_real_packets() -> Result<()> {
    lab::run(2, &shop(), async |lab| {
        lab.expect(REFUSED);
        let [web, _, db, ..] = lab.pods(PODS).await?;
        let empty = "Service shop/db has no endpoints.\n  It selects app=database, which no pod in shop has. shop/db-0 has app=db.";
        for (command, status, parts) in [
            ("trace shop/web-0 shop/db:5432", 1, &["✗ Refused on n1", empty, "connection refused"][..]),
            ("trace shop/web-0 10.96.0.54:5432", 1, &[empty]),
            ("trace -n shop db-0 svc/web", 0, &["✓ Delivered on all 2 paths: to shop/web-0, shop/web-1."]),
            ("trace shop/web-0 shop/web:80", 0, &["all 2 paths"]),
            ("trace shop/web-0 web.shop.svc.cluster.local:80", 0, &["all 2 paths"]),
            ("trace shop/web-0 shop/web:81", 1, &["does not serve tcp:81", "Its ports: tcp:80."]),
            ("trace shop/web-0 shop/db-0:80 --family ipv6", 0, &["✓ Delivered to shop/db-0 on n2.", "allowed by NetworkPolicy shop/db"]),
            ("trace shop/web-0 shop/db-0", 1, &["✗ Dropped on n2: NetworkPolicy shop/db isolates the receiver", "add an ingress rule"]),
            ("trace shop/web-0 192.0.2.7:443", 1, &["has no route to 192.0.2.7"]),
            ("trace red/b red/a", 0, &["✓ Delivered to red/a"]),
            ("trace red/b blue/a", 1, &["blue/a is in another network", "red/a"]),
            ("trace red/b shop/web", 1, &["in another network"]),
            ("trace shop/web-0 shop/nowhere", 1, &["Pod shop/nowhere has no network", REFUSED]),
            ("trace shop/db-0 shop/all:80", 0, &["all 2 paths: to shop/web-0, shop/web-1", "is headless"]),
            ("trace shop/db-0 all.shop.svc:main --minimal", 0, &["tcp.dst == 80", "shop_web-0", "tcp.dst == 80", "shop_web-1"]),
            ("trace shop/db-0 web-1.all.shop.svc:80", 0, &["✓ Delivered to shop/web-1"]),
            ("trace shop/web-0 shop/db:main", 1, &[empty]),
            ("trace shop/web-0 shop/web:mian", 1, &["has no port mian", "Its ports: main (80)."]),
            ("trace shop/web-0 shop/db-0:http", 0, &["allowed by NetworkPolicy shop/db"]),
            ("trace shop/web-0 shop/db-0:sql", 1, &["has no port sql", "http (80)"]),
            ("trace shop/web-0 shop/web-1:81 --send", 1, &["✗ Refused by shop/web-1: no program listens on", ":81"]),
            ("trace shop/web-0 shop/web-1 --send", 0, &["Not every receiver was asked"]),
            ("trace shop/wbe-0 shop/web", 2, &["Nearest: shop/web-0"]),
            ("pod web-1", 2, &["Nearest: shop/web-1"]),
            ("pod 10.0.0.2", 2, &["blue/a, red/a"]),
            ("pod shop/web-0", 0, &["connected on n1", "shop/web:80 (one of 2 endpoints)", "packets out"]),
            ("pod shop/db-0", 0, &["NetworkPolicy shop/db"]),
            ("status", 0, &["✗ 1 problem, 1 warning (2 nodes, 6 pods, 2 Services)", empty, "! Pod shop/nowhere"]),
            ("status --check --json", 1, &["\"verdict\":\"problem\""]),
            ("status --json", 0, &["\"ports_installed\":6"]),
        ] {
            answers(command, status, parts).await?;
        }
        eventually(async || reach(&web, &db, Probe::Tcp(80), Family::Ipv6).await.context("not reached")).await?;
        ensure!(reach(&web, &db, Probe::Icmp, Family::Ipv4).await.is_none());
        for family in ["ipv4", "ipv6"] {
            answers(&format!("trace shop/web-0 shop/db-0:80 --send --family {family}"), 0, &["A program listens on"]).await?;
        }
        lab.nbctl("lr-add own -- lr-route-add own 10.7.0.0/16 discard").await?;
        answers("changes 10.7.", 0, &["route to 10.7.0.0/16 via discard added"]).await?;
        lab.nbctl("lr-del own").await?;
        answers("changes 10.7.", 0, &["route to 10.7.0.0/16 via discard removed"]).await?;
        lab.write("case", Some(&shop().replace("app: database", "app: db")))?;
        answers("status --check", 0, &["! 1 warning"]).await?;
        answers("changes Service --limit 1", 0, &["Service shop/db changed: 1 endpoint  all after"]).await?;
        // The reader of the pipe is gone, as after `| head`.
        let closed = Command::from(weft(&["changes"])).stdout(std::io::pipe()?.1).status().await?;
        ensure!(closed.success(), "{closed}");
        lab.expect("has no external_ids:iface-id-ver");
        let interface = db.node().vsctl(&["--bare", "--columns=name", "find", "Interface", "external_ids:iface-id=shop_db-0"]).await?;
        let version = db.node().vsctl(&["get", "Interface", interface.trim(), "external_ids:iface-id-ver"]).await?;
        db.node().vsctl(&["remove", "Interface", interface.trim(), "external_ids", "iface-id-ver"]).await?;
        for command in ["trace shop/web-0 shop/db-0", "pod shop/db-0"] {
            answers(command, 1, &["is not attached", "has no external_ids:iface-id-ver"]).await?;
        }
        let version = format!("external_ids:iface-id-ver={}", version.trim());
        db.node().vsctl(&["set", "Interface", interface.trim(), &version]).await?;
        answers("pod shop/db-0", 0, &["connected on n2"]).await
    })
    .await
}

pub(super) async fn a_node_that_stops_is_first_in_every_answer_until_it_returns() -> Result<()> {
    lab::run(2, &shop(), async |lab| {
        expect_an_outage(lab);
        lab.expect("is not an MTU");
        lab.pods(PODS).await?;
        let node = lab.fabric.node("n2").context("n2")?;
        let flows = switch::flows(node).await?.len();
        let flows = format!("{flows}/{flows}");
        answers("nodes", 0, &["n1    ok", "n2    ok", &flows]).await?;
        let mtu = format!("external_ids:{}", weft_schema::keys::UNDERLAY_MTU);
        let good = node.vsctl(&["get", "Open_vSwitch", ".", &mtu]).await?;
        let [bad, good] = ["large", good.trim()].map(|value| format!("{mtu}={value}"));
        node.vsctl(&["set", "Open_vSwitch", ".", &bad]).await?;
        answers("status", 0, &["Node n2 has a problem", "is not an MTU"]).await?;
        answers("nodes", 1, &["n2    misconfigured", "n1    ok"]).await?;
        node.vsctl(&["set", "Open_vSwitch", ".", &good]).await?;
        answers("nodes", 0, &["n1    ok", "n2    ok", &flows]).await?;
        // A switch that hangs keeps its connection.
        let pid = lab::switch_process(node)?;
        kill(pid, Signal::SIGSTOP)?;
        let hangs = answers(
            "trace shop/web-0 shop/web-1",
            3,
            &["is connected, but does not answer"],
        )
        .await;
        kill(pid, Signal::SIGCONT)?;
        hangs?;
        node.stop_vswitchd().await?;
        for (command, status, parts) in [
            (
                "trace shop/web-0 shop/web-1",
                3,
                &["? Not known: n2 has been unreachable for"][..],
            ),
            (
                "trace shop/web-0 shop/web",
                3,
                &["Only 1 of 2 paths", "n2 has been unreachable"],
            ),
            ("trace red/a red/b", 0, &["✓"]),
            (
                "pod shop/web-1",
                3,
                &["on n2, which has been unreachable for", "addresses"],
            ),
            (
                "status",
                0,
                &[
                    "✗ 2 problems",
                    "Node n2",
                    "3 pods",
                    "ovs-vswitchd does not",
                    "Service shop/db",
                ],
            ),
            ("status --json", 0, &[]),
            ("nodes", 1, &["n2    unreachable for", &flows, "n1    ok"]),
            ("changes --limit 1", 0, &["node n2 became unreachable"]),
        ] {
            answers(command, status, parts).await?;
        }
        node.start_vswitchd().await?;
        lab.fabric.restore_underlay(node).await?;
        answers("trace shop/web-0 shop/web-1", 0, &["n1 works, n2 works"]).await?;
        answers("changes n2", 0, &["node n2 is back after"]).await
    })
    .await
}

/// Accepts the log lines of [`shop`], and of a switch that stops and starts.
pub(super) fn expect_an_outage(lab: &mut Lab) {
    for text in [REFUSED, "switch disconnected", "switch is not reachable"] {
        lab.expect(text);
    }
}

pub(super) async fn metrics_count_what_happens_on_the_switches() -> Result<()> {
    lab::run(2, &shop(), async |lab| {
        expect_an_outage(lab);
        enable_loopback().await?;
        let interval = scaled(Duration::from_secs(2)).as_secs().to_string();
        lab.programs.set_controller_options(&[
            "--metrics-listen",
            METRICS,
            "--probe-interval",
            &interval,
        ]);
        lab.restart_weft()?;
        let [web, _, db, ..] = lab.pods(PODS).await?;
        let dropped = |node, reason| {
            format!("weft_node_dropped_packets_total{{node=\"{node}\",reason=\"{reason}\"}}")
        };
        let repaired = |node| format!("weft_node_flows_repaired_total{{node=\"{node}\"}}");
        let before = metric(&dropped("n1", "false_source"), |_| true).await?;
        let (tap, mac) = (web.tap()?, web.attached().mac);
        let forged = arp(
            1,
            mac,
            [10, 9, 9, 9].into(),
            BROADCAST,
            [10, 9, 9, 1].into(),
        );
        for _ in 0..3 {
            tap.send(&ethernet(mac, BROADCAST, ARP, &forged)).await?;
        }
        ensure!(
            ask(&web, "10.96.0.54:5432".parse()?, Transport::Tcp)
                .await
                .is_none()
        );
        ensure!(reach(&web, &db, Probe::Icmp, Family::Ipv4).await.is_none());
        metric(&dropped("n1", "false_source"), |now| now >= before + 3).await?;
        metric(&dropped("n1", "policy"), |now| now == 0).await?;
        for series in [
            &dropped("n2", "policy"),
            "weft_controller_packets_total{kind=\"reject\",outcome=\"answered\"}",
            "weft_node_tunnel_bytes_total{node=\"n2\",direction=\"received\"}",
            "weft_problems{kind=\"pod\"}",
            "weft_compile_duration_seconds_count",
            "weft_source_connected",
        ] {
            metric(series, |now| now > 0).await?;
        }
        metric("weft_addresses_used{family=\"ipv4\"}", |now| now == 512).await?;
        let flows = switch::flows(web.node()).await?.len();
        metric("weft_node_flows{node=\"n1\"}", |now| now == flows).await?;
        web.node()
            .ofctl(&["add-flow", "%", "table=200,actions=drop"])
            .await?;
        metric(&repaired("n1"), |now| now == 1).await?;
        metric(&repaired("n2"), |now| now == 0).await?;
        let attachments = "weft_pod_attach_duration_seconds_count";
        let attached = metric(attachments, |_| true).await?;
        lab.write("case", Some(&shop().replace("web-1", "web-2")))?;
        lab.pods(PODS.map(|it| if it == "shop/web-1" { "shop/web-2" } else { it }))
            .await?;
        // A switch that hangs is reported while its session is still open.
        let pid = lab::switch_process(db.node())?;
        kill(pid, Signal::SIGSTOP)?;
        let hangs = answers(
            "status",
            0,
            &["Node n2", "is connected, but does not answer"],
        )
        .await;
        kill(pid, Signal::SIGCONT)?;
        hangs?;
        answers("nodes", 0, &["n2    ok"]).await?;
        metric(attachments, |now| now == attached + 1).await?;
        let other = get(METRICS, "/", "Host: weft").await?;
        ensure!(other.starts_with("HTTP/1.1 404"), "{other}");
        Ok(())
    })
    .await
}

/// Waits until a command has this exit status, and prints these texts in this order.
pub(super) async fn answers(command: &str, status: i32, parts: &[&str]) -> Result<()> {
    answers_to(&Vec::from_iter(command.split(' ')), status, parts).await
}

/// Like [`answers`], for a command with spaces in an argument.
pub(super) async fn answers_to(words: &[&str], status: i32, parts: &[&str]) -> Result<()> {
    answer_with(words, status, parts).await.map(drop)
}

/// Like [`answers_to`], and returns the text.
pub(super) async fn answer_with(words: &[&str], status: i32, parts: &[&str]) -> Result<String> {
    let command = words.join(" ");
    eventually(async || {
        let output = Command::from(weft(words))
            .env_remove("COLUMNS")
            .output()
            .await?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        let rest = parts
            .iter()
            .try_fold(&*text, |rest, part| Some(rest.split_once(part)?.1));
        ensure!(
            output.status.code() == Some(status) && rest.is_some(),
            "weft {command}: expected {status} and {parts:?}, found {}:\n{text}",
            output.status
        );
        Ok(text)
    })
    .await
}

/// Waits until a series has a wanted value, and returns it.
pub(super) async fn metric(series: &str, is_wanted: impl Fn(usize) -> bool) -> Result<usize> {
    eventually(async || {
        let text = get(METRICS, "/metrics", "Host: weft").await?;
        let value = text
            .lines()
            .find_map(|it| it.strip_prefix(series)?.trim().parse().ok());
        value
            .filter(|it| is_wanted(*it))
            .with_context(|| format!("{text}\n{series} is {value:?}"))
    })
    .await
}

/// Takes the loopback interface of the case's own network namespace up.
pub(super) async fn enable_loopback() -> Result<()> {
    let status = Command::new("ip")
        .args(["link", "set", "lo", "up"])
        .status()
        .await?;
    ensure!(status.success(), "ip: {status}");
    Ok(())
}

/// Sends an HTTP request with these lines of headers, and returns the whole response.
pub(super) async fn get(address: &str, path: &str, headers: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!("GET {path} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

/// Repeats an attempt until it succeeds. Returns its last error after the time limit.
pub(super) async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + scaled(PATIENCE);
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    loop {
        ticks.tick().await;
        let outcome = attempt().await;
        if outcome.is_ok() || Instant::now() > deadline {
            return outcome;
        }
    }
}

/// Each case has a network namespace of its own.
pub(super) const METRICS: &str = "127.0.0.1:9476";
