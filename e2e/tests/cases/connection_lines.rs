//! `weft connections` and the metric of denials, after real connections.

use std::net::{IpAddr, SocketAddr};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use weft_controller::nodes::{self, Keeper, Nodes};
use weft_controller::{Config, Controller, Inspector};
use weft_fabric::patience::scaled;
use weft_fabric::probe::{Family, Probe, ask, reach};
use weft_fabric::responder::Transport;
use weft_inspect::document::Layout;
use weft_inspect::internal::connections::{Connections, Selection, Verdict};
use weft_inspect::{Answer, Query, Snapshot};

use super::host::{Hosts, outside_of, underlay};
use super::inspect::{METRICS, PODS, REFUSED, answers, enable_loopback, eventually, metric, shop};
use super::lab::{self, PATIENCE, address, weft};
use super::programs::{Database, NODES, Reach, Role, Setting};
use super::witness::{self, Over, Witness};

pub(super) async fn connections_are_listed_with_their_workloads_service_and_policy() -> Result<()> {
    let owned = "metadata: {ownerReferences: [{kind: StatefulSet, name: web, controller: true}], \
                 name: web-";
    let manifests = shop().replace("metadata: {name: web-", owned);
    lab::run(2, &manifests, async |lab| {
        lab.expect(REFUSED);
        enable_loopback().await?;
        lab.programs
            .set_controller_options(&["--metrics-listen", METRICS]);
        lab.restart_weft()?;
        let [web, other_web, db, red, other_red, _] = lab.pods(PODS).await?;
        lab.flows_are_as_computed().await?;
        answers(
            "connections -n shop",
            0,
            &["✓ No connections since", "none missed"],
        )
        .await?;
        let mut follower = Command::from(weft(&["connections", "--denied", "--follow", "--json"]))
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut news = BufReader::new(follower.stdout.take().context("a pipe")?).lines();
        let mut next = async || {
            let line = tokio::time::timeout(scaled(PATIENCE), news.next_line()).await??;
            anyhow::Ok(serde_json::from_str::<Value>(
                &line.context("--follow has ended")?,
            )?)
        };
        ensure!(next().await?["coverage"]["missed"] == 0);

        for (from, to, family) in [
            (&web, &db, Family::Ipv4),
            (&web, &db, Family::Ipv6),
            (&other_web, &db, Family::Ipv4),
            (&red, &other_red, Family::Ipv4),
        ] {
            reach(from, to, Probe::Tcp(80), family)
                .await
                .context("not reached")?;
        }
        ask(&db, "10.96.0.80:80".parse()?, Transport::Tcp)
            .await
            .context("no endpoint")?;
        ensure!(reach(&web, &db, Probe::Icmp, Family::Ipv4).await.is_none());
        lists(&[
            "red/a red/b tcp:80 allowed",
            "shop/db-0 shop/web tcp:80 shop/web:80 allowed",
            "shop/web shop/db-0 tcp:80 allowed by shop/db",
            "shop/web shop/db-0 icmp denied by shop/db",
        ])
        .await?;
        let pods = ["shop/web-0 (10.", "shop/web-0 (fd", "shop/web-1 (10."];
        answers(
            "connections -n shop --from web --to db-0 --pods --since 1h",
            0,
            &pods,
        )
        .await?;
        answers("connections --to shop/wbe", 2, &["Nearest: shop/web"]).await?;
        answers("connections --since soon", 2, &["not a duration"]).await?;

        let denied = next().await?;
        let from =
            json!({"kind": "workload", "namespace": "shop", "name": "web", "owner": "StatefulSet"});
        ensure!(
            denied["from"] == from && denied["new"].as_u64() > Some(0),
            "{denied}"
        );
        let trace = |key: &str| denied["trace"][key].as_str().unwrap_or_default();
        let trace = format!(
            "trace {} {} --probe {}",
            trace("from"),
            trace("to"),
            trace("probe")
        );
        answers(&trace, 1, &["NetworkPolicy shop/db isolates the receiver"]).await?;
        let series =
            "weft_denied_connections_total{namespace=\"shop\",policy=\"NetworkPolicy shop/db\"}";
        metric(series, |it| it > 0).await.map(drop)
    })
    .await
}

pub(super) async fn connections_of_hosts_and_outside_clients_are_listed_and_their_traces_agree()
-> Result<()> {
    lab::run_as(Setting::WithHosts, 2, STORE, async |lab| {
        let [web, _, db] = lab.pods(STORE_PODS).await?;
        let hosts = Hosts::start(lab).await?;
        let mut witnesses = hosts.witnesses(lab, PORT)?;
        for pod in [&web, &db] {
            witnesses.push(Witness::start(pod.netns(), "pod", PORT)?);
        }
        lab.flows_are_as_computed().await?;
        let [n1, n2] = [web.node().netns(), db.node().netns()];
        let mut attempts = Vec::new();
        for family in Family::ALL {
            let (beyond, gateway) = outside_of(family);
            let (at_web, at_db) = (address(&web, family)?, address(&db, family)?);
            attempts.extend([
                (n1, at_web, PORT, true),
                (n2, at_web, PORT, true),
                (n1, at_db, PORT, false),
                (&hosts.outside, gateway, 30_080, true),
                (&hosts.outside, gateway, 30_090, false),
                (&hosts.outside, gateway, 30_432, false),
                (web.netns(), beyond, PORT, true),
                (web.netns(), underlay(2, family), PORT, true),
                (db.netns(), beyond, PORT, false),
            ]);
        }
        let attempts = attempts.into_iter().map(async |(from, to, port, passes)| {
            let to = SocketAddr::new(to, port);
            let answer = witness::ask(from, Over::Tcp, to).await;
            ensure!(answer.is_some() == passes, "{to}: {answer:?}");
            Ok(())
        });
        Result::<()>::from_iter(join_all(attempts).await)?;
        lists(&[
            "shop/db 198.51.100.9 tcp:8080 denied by shop/db",
            "shop/db 2001:db8:1::9 tcp:8080 denied by shop/db",
            "shop/web nodes tcp:8080 allowed",
            "shop/web 198.51.100.9 tcp:8080 allowed",
            "shop/web 2001:db8:1::9 tcp:8080 allowed",
            // Only the tunnel address of a node is known as its own.
            "shop/web fd30::2 tcp:8080 allowed",
            "nodes shop/db tcp:8080 shop/db:30432 denied by shop/db",
            "nodes shop/web tcp:8080 allowed by shop/web",
            "own node shop/web tcp:8080 allowed",
            "outside shop/web tcp:8080 shop/front:30080 allowed by shop/web",
            "outside shop/web tcp:9090 shop/front:30090 denied by shop/web",
        ])
        .await?;
        let clients = ["198.51.100.9 ", "shop/web (10.", "shop/front:30080"];
        answers("connections --from outside --pods", 0, &clients).await?;
        let all = Command::from(weft(&["connections", "--pods", "--json"])).output();
        let all: Connections = serde_json::from_slice(&all.await?.stdout)?;
        for line in all.connections {
            let is_denied = line.verdict == Verdict::Denied;
            let it = line.trace.as_ref().with_context(|| format!("{line:?}"))?;
            let (ends, probe) = ([&*it.from, &it.to].join(" "), &it.probe);
            let trace = format!("trace {ends} --probe {probe} --family {}", it.family);
            let policy = line.rules.iter().map(|it| &*it.policy);
            let policy = Vec::from_iter(policy.filter(|_| is_denied));
            answers(&trace, is_denied.into(), &policy).await?;
        }
        hosts.stop(lab).await
    })
    .await
}

pub(super) async fn the_connections_of_two_replicas_add_up_also_after_a_handover() -> Result<()> {
    let setting = Setting::Apart(Database::Weft, Reach::Sockets);
    lab::run_as(setting, 2, STORE, async |lab| {
        lab.expect("node ports are not served");
        let [web, desk, db] = lab.pods(STORE_PODS).await?;
        let _witnesses = [&web, &db].map(|pod| Witness::start(pod.netns(), "pod", PORT));
        lab.flows_are_as_computed().await?;
        lab.programs.end(Role::Controller).await?;
        let cancel = CancellationToken::new();
        let start = |owned| {
            let (sender, nodes) = watch::channel(owning(owned)?);
            let (controller, _) = Controller::new(Config::new(nodes), lab.programs.northbound());
            let inspector = controller.inspector();
            let task = tokio::spawn(controller.run(cancel.clone()));
            anyhow::Ok((sender, inspector, task))
        };
        let (first, second) = (start(&["n1"])?, start(&["n2"])?);
        let both = [&first.1, &second.1];
        merged(&both, "✓ No connections since", &[]).await?;

        let service: IpAddr = "10.96.9.3".parse()?;
        for (from, to) in [
            (&web, (service, 5432)),
            (&web, (service, 5432)),
            (&web, (address(&db, Family::Ipv6)?, PORT)),
            (&desk, (address(&web, Family::Ipv4)?, PORT)),
        ] {
            let answer = witness::ask(from.netns(), Over::Tcp, to.into()).await;
            answer.with_context(|| format!("{to:?} does not answer"))?;
        }
        super::record::send(&desk, (address(&db, Family::Ipv4)?, 53).into(), 4).await?;
        // Only the first replica has seen the Service, and only the second its connections.
        let lines = [
            "shop/desk shop/db udp:53 denied by shop/db 4",
            "shop/desk shop/web tcp:8080 allowed by shop/web 1",
            "shop/web shop/db tcp:8080 shop/db:5432 allowed by shop/db 3",
        ];
        merged(&both, "none missed", &lines).await?;
        merged(&both[..1], "Counts of n2 are missing", &lines[1..2]).await?;

        // The next replica takes the counts from the entries, so these must be on the switch.
        eventually(async || {
            let entries = db.node().ofctl(&["dump-flows", "%", "table=127"]).await?;
            ensure!(entries.matches("_src=").count() >= 3, "{entries}");
            Ok(())
        })
        .await?;
        second.0.send(owning(&[])?)?;
        first.0.send(owning(&["n1", "n2"])?)?;
        merged(&both[..1], "none missed", &lines).await?;
        merged(&both, "none missed", &lines).await?;
        cancel.cancel();
        first.2.await??;
        second.2.await??;
        lab.programs.start_one(Role::Controller)
    })
    .await
}

/// Returns the nodes for a replica that owns some of them.
pub(super) fn owning(owned: &[&str]) -> Result<Nodes> {
    let mut nodes = nodes::load(NODES.as_ref())?;
    for (name, node) in &mut nodes {
        if !owned.contains(&name.as_str()) {
            node.charge = Keeper::Others;
        }
    }
    Ok(nodes)
}

/// Waits until the answer of some replicas has a text, and exactly these lines with their counts.
async fn merged(replicas: &[&Inspector], text: &str, expected: &[&str]) -> Result<()> {
    let query = Query::Connections(Selection::default());
    eventually(async || {
        let snapshots = join_all(replicas.iter().map(|it| it.ask(query.clone()))).await;
        let all = Option::from_iter(snapshots).and_then(Snapshot::merge);
        let all = all.context("a replica has ended")?;
        let printed = Answer::new(&query, &all, 0).text(Layout::default());
        ensure!(
            printed.contains(text) && rows(&printed, 2) == expected,
            "expected {text:?} and {expected:?}:\n{printed}"
        );
        Ok(())
    })
    .await
}

/// Waits until `weft connections` lists exactly these lines, without their counts and ages.
async fn lists(expected: &[&str]) -> Result<()> {
    eventually(async || {
        let mut command = Command::from(weft(&["connections"]));
        let text = String::from_utf8(command.env_remove("COLUMNS").output().await?.stdout)?;
        ensure!(rows(&text, 3) == expected, "expected {expected:?}:\n{text}");
        Ok(())
    })
    .await
}

/// Returns the rows of an answer with single spaces, each without its last words.
fn rows(text: &str, dropped: usize) -> Vec<String> {
    let rows = text.lines().skip_while(|it| !it.starts_with("FROM"));
    let rows = rows.skip(1).map(|row| {
        let words = Vec::from_iter(row.split_whitespace());
        words[..words.len().saturating_sub(dropped)].join(" ")
    });
    rows.collect()
}

/// Port on which the witnesses listen.
const PORT: u16 = 8080;
const STORE_PODS: [&str; 3] = ["shop/web", "shop/desk", "shop/db"];
/// `web` accepts one port. `db` accepts only `web`, and may open no connection.
const STORE: &str = "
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
metadata: {name: front, namespace: shop}
spec:
  type: NodePort
  externalTrafficPolicy: Local
  ipFamilyPolicy: RequireDualStack
  selector: {app: web}
  ports:
  - {name: shop, port: 80, targetPort: 8080, nodePort: 30080}
  - {name: admin, port: 90, targetPort: 9090, nodePort: 30090}
---
kind: Service
metadata: {name: db, namespace: shop}
spec:
  type: NodePort
  ipFamilyPolicy: RequireDualStack
  clusterIPs: [10.96.9.3, 'fd77:6566:7400:3::903']
  selector: {app: db}
  ports: [{port: 5432, targetPort: 8080, nodePort: 30432}]
---
kind: NetworkPolicy
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{ports: [{port: 8080}]}]
---
kind: NetworkPolicy
metadata: {name: db, namespace: shop}
spec:
  podSelector: {matchLabels: {app: db}}
  policyTypes: [Ingress, Egress]
  ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]
";
