//! The parts of weft as separate processes (northd, database, controller), and changes of the nodes
//! file.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use anyhow::{Context, ensure};
use weft_fabric::{
    management::Transport,
    node::Node,
    patience::scaled,
    probe::{Family, Probe, probe_all},
    switch,
};

use super::{
    lab::{self, Lab, PATIENCE, manifests},
    programs::{Database, Reach, Role, Setting, write_nodes},
};

pub(super) async fn a_separate_controller_reaches_its_nodes_over_the_underlay_and_follows_the_nodes_file()
-> anyhow::Result<()> {
    let setting = Setting::Apart(Database::Weft, Reach::Underlay(Transport::Plain));
    let pods = [("shop/a", "n1"), ("shop/b", "n2"), ("shop/c", "n3")];
    let yaml = manifests(&[("shop", &[])], &pods);
    lab::run_as(setting, 3, &yaml, async |lab| {
        let pods = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        for outcome in probe_all(&pods, &[Probe::Icmp, Probe::Tcp(80)]).await {
            ensure!(outcome.rtt.is_some(), "{outcome:?}");
        }
        let [a, b, _] = &pods;
        let streams = lab::streams(a, b)?;
        let management = lab.programs.management.as_ref();
        let whole = management.context("no underlay")?.nodes_yaml();
        // An invalid file is reported, and the last valid one stays in use.
        lab.expect("nodes file is invalid");
        write_nodes(&whole.replace("tcp:172.30.0.2:6640", "tcp:172.30.0.2:none"))?;
        let line = lab.await_log(&["nodes file is invalid"]).await?;
        for part in ["nodes.yaml:3", "nodes[1]", "n2", "ovsdb", "none"] {
            ensure!(line.contains(part), "no {part:?} in {line}");
        }
        // northd reports pods on a node that is not in the file.
        lab.expect("unknown node \"n3\"");
        // n3 is removed: the other nodes delete its tunnel, and n3 keeps its flows.
        let node = Arc::clone(lab.fabric.node("n3").context("n3")?);
        let before = switch::flows(&node).await?;
        let without: String = whole
            .lines()
            .filter(|line| !line.contains("n3"))
            .map(|line| format!("{line}\n"))
            .collect();
        // If northd read the file first, the controller would still remove the flows of n3's pod.
        lab.programs.suspend(Role::Northd, true)?;
        write_nodes(&without)?;
        lab.await_log(&["node left", "n3"]).await?;
        lab.programs.suspend(Role::Northd, false)?;
        lab.await_log(&["unknown node \"n3\""]).await?;
        let others = &lab.fabric.nodes()[..2];
        for other in others {
            let its = node.encapsulation().to_string();
            await_flows(other, |flows| !flows.iter().any(|flow| flow.contains(&its))).await?;
        }
        ensure!(
            switch::flows(&node).await? == before,
            "the flows of n3 changed when it was removed"
        );
        // n3 is added again.
        write_nodes(&whole)?;
        // northd had deleted its pod, so this is a new one with the same name.
        let pods = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        lab.audit().await?;
        for outcome in probe_all(&pods, &[Probe::Icmp]).await {
            ensure!(outcome.rtt.is_some(), "{outcome:?}");
        }
        lab::nothing_was_lost(streams).await
    })
    .await
}

pub(super) async fn restarting_an_external_ovsdb_server_disturbs_nothing() -> anyhow::Result<()> {
    let setting = Setting::Apart(Database::OvsdbServer, Reach::Sockets);
    let yaml = manifests(&[("shop", &[])], &[("shop/a", "n1"), ("shop/b", "n2")]);
    lab::run_as(setting, 2, &yaml, async |lab| {
        let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
        lab.audit().await?;
        for text in [
            "not connected",
            "is not reachable; trying again",
            "northbound database: connection lost",
            // An interrupted transaction is repeated once the database is back.
            "northbound database: not written; trying again",
        ] {
            lab.expect(text);
        }
        let before = dump(lab).await?;
        let streams = lab::streams(&a, &b)?;
        lab.programs.kill(Role::Database)?;
        lab.await_log(&["northbound database is not reachable"])
            .await?;
        lab::must_reach(&b, &a, Family::Ipv6).await?;
        // Changes of the manifests meanwhile are applied afterwards.
        lab.write("more", Some(&manifests(&[], &[("shop/c", "n2")])))?;
        ensure!(
            dump(lab).await? == before,
            "flows changed without a database"
        );
        lab.programs.start_one(Role::Database)?;
        let [_, _, c] = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        lab::must_reach(&a, &c, Family::Ipv4).await?;
        lab.write("more", None)?;
        lab.pods(["shop/a", "shop/b"]).await?;
        lab.audit().await?;
        ensure!(
            dump(lab).await? == before,
            "the flows differ from those before"
        );
        // The pod `c` was added and removed.
        lab::nothing_was_lost_to_flows(lab, streams, 2).await
    })
    .await
}

pub(super) async fn dump(lab: &Lab) -> anyhow::Result<Vec<BTreeSet<String>>> {
    let mut dumps = Vec::new();
    for node in lab.fabric.nodes() {
        dumps.push(switch::flows(node).await?);
    }
    Ok(dumps)
}

/// Waits until the flows of a switch satisfy `is_wanted`.
pub(super) async fn await_flows(
    node: &Node,
    is_wanted: impl Fn(&BTreeSet<String>) -> bool,
) -> anyhow::Result<()> {
    let mut ticks = tokio::time::interval(Duration::from_millis(20));
    let mut seen = BTreeSet::new();
    let waited = tokio::time::timeout(scaled(PATIENCE), async {
        loop {
            ticks.tick().await;
            seen = switch::flows(node).await?;
            if is_wanted(&seen) {
                return anyhow::Ok(());
            }
        }
    });
    let met = waited
        .await
        .unwrap_or_else(|_| Err(anyhow::anyhow!("timeout")));
    met.with_context(|| {
        format!(
            "{} does not have the expected flows: {seen:#?}",
            node.name()
        )
    })
}
