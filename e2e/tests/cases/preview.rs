//! `weft preview` and the policy of `weft trace`, compared with real packets.
//!
//! `WEFT_SEED` selects other policies, labels and nodes.

use std::collections::BTreeSet;
use std::{fs, sync::Arc};

use anyhow::{Context, Result, ensure};
use rand::{SeedableRng, rngs::StdRng, seq::SliceRandom};
use serde_json::{Value, json};
use tokio::process::Command;
use weft_fabric::pod::Pod;
use weft_fabric::probe::{Family, Probe, probe_all, reach};

use super::inspect::answers;
use super::lab::{self, Lab, weft};
use super::policies::{PROBES, settle};
use super::policy_model::{
    PODS, Senders, Subjects, add_cilium, forget_cached_flows, objects, relabel, subject, text,
};
use super::random_policies;

/// A sender, a receiver and a packet.
pub(super) type Connection = (String, String, Probe, Family);

pub(super) async fn a_preview_of_random_changes_agrees_with_real_packets() -> Result<()> {
    let seed: u64 = std::env::var("WEFT_SEED").map_or(Ok(0), |seed| seed.parse())?;
    let mut random = StdRng::seed_from_u64(seed);
    let mut nodes = ["n1", "n1", "n2", "n2", "n2", "n2"];
    nodes.shuffle(&mut random);
    let mut subjects: Subjects = PODS.into_iter().map(|name| (name, subject(name))).collect();
    let mut before = objects(&subjects, &nodes, Senders::ByIdentity);
    lab::run(2, &text(&before), async |lab| {
        let pods = lab.pods(PODS).await?;
        let one = format!("{}/32", lab::address(&pods[0], Family::Ipv4)?);
        let networks = [NETWORKS[0], NETWORKS[1], "10.128.0.0/24", &one].map(str::to_owned);
        let all = probe_all(&pods, &PROBES).await.into_iter();
        let all = BTreeSet::from_iter(all.map(|it| (it.from, it.to, it.probe, it.family)));
        let (mut open, mut policies, mut changes) = (all.clone(), Vec::new(), [0, 0]);
        for round in 0..ROUNDS {
            // One round changes only labels.
            if round != 2 {
                policies = random_policies::random(&mut random, &["shop", "office"], &networks);
            }
            if round == 4 {
                add_cilium(&mut policies, &mut random, &networks);
            }
            if round >= 2 {
                (0..3).for_each(|_| relabel(&mut subjects, &mut random));
            }
            let after = [
                objects(&subjects, &nodes, Senders::ByIdentity),
                policies.clone(),
            ]
            .concat();
            let answer = preview(&pods, [&before, &after], &open).await?;
            let [closes, opens] = ["closes", "opens"].map(|list| named(&answer[list], &all));
            let expected = &(&open - &closes) | &opens;
            install(lab, &text(&after), round).await?;
            let now = reached(&pods, &expected).await;
            ensure!(
                closes == &open - &now && opens == &now - &open && broken(&answer, &open) == closes,
                "WEFT_SEED={seed}, round {round}: wrong about {:?}\n{answer}\n{}\n===\n{}",
                &expected ^ &now,
                text(&before),
                text(&after)
            );
            changes = [changes[0] + closes.len(), changes[1] + opens.len()];
            (before, open) = (after, now);
        }
        ensure!(
            seed != 0 || !changes.contains(&0),
            "closed and opened: {changes:?}"
        );
        Ok(())
    })
    .await
}

pub(super) async fn the_policies_that_a_trace_prints_allow_only_its_connection() -> Result<()> {
    let subjects: Subjects = PODS.into_iter().map(|name| (name, subject(name))).collect();
    let mut manifests = text(&objects(&subjects, &["n1"; 6], Senders::ByIdentity));
    for namespace in ["shop", "office"] {
        manifests += &format!(
            "\n---\n{{kind: NetworkPolicy, metadata: {{name: closed, namespace: {namespace}}}, \
             spec: {{podSelector: {{}}, policyTypes: [Ingress, Egress]}}}}"
        );
    }
    lab::run(1, &manifests.clone(), async |lab| {
        let pods = lab.pods(PODS).await?;
        let trace = "trace office/x shop/y:80";
        answers(trace, 1, &["# The smallest policy", "ports: [{port: 80}]"]).await?;
        // The sender's policy denies first, and then the receiver's.
        for round in 0..2 {
            let answer: Value = serde_json::from_str(&output(&format!("{trace} --json")).await?)?;
            let policy = answer["policy"].as_str().with_context(|| answer.clone())?;
            manifests += &format!("\n---\n{policy}");
            install(lab, &manifests, round).await?;
        }
        let (from, to) = ("office/x".to_owned(), "shop/y".to_owned());
        let expected = Family::ALL.map(|it| (from.clone(), to.clone(), Probe::Tcp(80), it));
        let open = reached(&pods, &expected.clone().into()).await;
        ensure!(open == expected.into(), "{open:?}\n{manifests}");
        Ok(())
    })
    .await
}

/// Previews the step between two lists of objects, with a record of all open connections.
async fn preview(
    pods: &[Arc<Pod>],
    versions: [&[Value]; 2],
    open: &BTreeSet<Connection>,
) -> Result<Value> {
    let find = |name: &str| pods.iter().find(|it| it.name() == name);
    for (file, objects) in ["/run/weft/old.yaml", "/run/weft/new.yaml"]
        .iter()
        .zip(versions)
    {
        let mut objects = objects.to_vec();
        for object in objects.iter_mut().filter(|it| it["kind"] == "Pod") {
            let [namespace, name] = ["namespace", "name"].map(|it| word(&object["metadata"][it]));
            let pod = find(&format!("{namespace}/{name}")).context("a pod")?;
            object["status"] = json!({"podIPs": [{"ip": lab::address(pod, Family::Ipv4)?}]});
        }
        fs::write(file, text(&objects))?;
    }
    let lines = open.iter().map(|(from, to, probe, family)| {
        let [from, to] = [from, to].map(|pod| {
            let (namespace, name) = pod.split_once('/').unwrap_or_default();
            let address = find(pod).and_then(|it| it.address(*family));
            json!({"kind": "workload", "namespace": namespace, "name": name, "address": address})
        });
        // The count shows which families a line of the answer has.
        let count = weight(*family);
        json!({"from": from, "to": to, "protocol": probe.protocol(), "port": probe.port(), "count": count})
    });
    let record = json!({"connections": Vec::from_iter(lines), "coverage": {"since_ms": 0}});
    fs::write("/run/weft/record.json", record.to_string())?;
    let line = format!(
        "preview --manifests /run/weft/old.yaml -f /run/weft/new.yaml --prune --json --record /run/weft/record.json --set clusterCIDRs={}",
        NETWORKS.join(",")
    );
    Ok(serde_json::from_str(&output(&line).await?)?)
}

/// Returns those of some connections that a list of possible connections has.
fn named(list: &Value, all: &BTreeSet<Connection>) -> BTreeSet<Connection> {
    let has_port = |ports: &Value, probe: Probe| {
        let ports = word(ports);
        let (protocol, range) = ports.split_once(':').unwrap_or((&ports, "0-65535"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let port = probe.port().or(Some(0));
        protocol == probe.protocol() && (first.parse().ok()..=last.parse().ok()).contains(&port)
    };
    let is_named = |(from, to, probe, family): &&Connection| {
        items(list).any(|line| {
            let other = if *family == Family::Ipv4 {
                "ipv6"
            } else {
                "ipv4"
            };
            items(&line["from"]).any(|it| it == from)
                && items(&line["to"]).any(|it| it == to)
                && items(&line["ports"]).any(|it| has_port(it, *probe))
                && line["family"] != other
        })
    };
    all.iter().filter(is_named).cloned().collect()
}

/// Returns the recorded connections that break.
fn broken(answer: &Value, open: &BTreeSet<Connection>) -> BTreeSet<Connection> {
    let breaks = |(from, to, probe, family): &&Connection| {
        items(&answer["breaks"]).any(|line| {
            (line["from"] == *from && line["to"] == *to && line["port"] == probe.to_string())
                && line["count"]
                    .as_u64()
                    .is_some_and(|it| it & weight(*family) != 0)
        })
    };
    open.iter().filter(breaks).cloned().collect()
}

fn weight(family: Family) -> u64 {
    if family == Family::Ipv4 { 1 } else { 2 }
}

/// Replaces the manifests, and waits until all nodes enforce them.
pub(super) async fn install(lab: &Lab, manifests: &str, round: u8) -> Result<()> {
    // Its group shows that weft has read the file. It selects no pod.
    let marker = json!({
        "kind": "NetworkPolicy",
        "metadata": {"name": "marker", "namespace": "shop"},
        "spec": {"podSelector": {"matchLabels": {"round": format!("r{round}")}}},
    });
    lab.write("case", Some(&format!("{manifests}\n---\n{marker}")))?;
    lab.await_group(&format!("shop: round=r{round}")).await?;
    settle(lab).await?;
    forget_cached_flows(lab).await
}

/// Returns the probes that pass. An expected one is repeated, because a busy machine may be late.
pub(super) async fn reached(
    pods: &[Arc<Pod>],
    expected: &BTreeSet<Connection>,
) -> BTreeSet<Connection> {
    let mut reached = BTreeSet::new();
    for it in probe_all(pods, &PROBES).await {
        let [from, to] = [&it.from, &it.to].map(|name| pods.iter().find(|it| it.name() == name));
        let connection = (it.from, it.to, it.probe, it.family);
        let mut passes = it.rtt.is_some();
        if let (false, true, Some(from), Some(to)) =
            (passes, expected.contains(&connection), from, to)
        {
            passes = reach(from, to, it.probe, it.family).await.is_some();
        }
        reached.extend(passes.then_some(connection));
    }
    reached
}

/// Runs weft, and returns its stdout. Fails if that is empty.
pub(super) async fn output(line: &str) -> Result<String> {
    let output = Command::from(weft(&Vec::from_iter(line.split(' '))))
        .output()
        .await?;
    ensure!(!output.stdout.is_empty(), "weft {line}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn word(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// The networks of pods in a lab.
pub(super) const NETWORKS: [&str; 2] = ["10.128.0.0/14", "fd77:6566:7400::/64"];
const ROUNDS: u8 = 5;
