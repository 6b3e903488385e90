//! The path of packets between nodes, according to the counters of the tunnel ports.
//!
//! Two pods on different nodes exchange a few pings. The counters of both nodes' tunnel ports must
//! rise by as much. Pings between pods on one node must not change them.
//!
//! Must not: use counters of weft. The switches' counters are independent evidence.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Result;
use futures::future::try_join_all;
use weft_fabric::{
    fabric::Fabric,
    patience::scaled,
    pod::Pod,
    probe::{Family, Probe, reach},
    switch::tunnel_counters,
};
use weft_inspect::internal::count;

use super::report::Report;
use crate::terminal::{Colour, Tone};

/// Sends pings between the pods that reached each other, and renders the increase of the counters.
pub(super) async fn trace(
    fabric: &Fabric,
    pods: &[Arc<Pod>],
    report: &Report,
    colour: Colour,
) -> Result<String> {
    // Each reading of a counter waits for a revalidation. By default, these are 500 ms apart.
    on_switches(
        fabric,
        &[
            "set",
            "Open_vSwitch",
            ".",
            "other_config:max-revalidator=100",
        ],
    )
    .await?;
    let text = ping_pairs(fabric, pods, report, colour).await?;
    on_switches(
        fabric,
        &[
            "remove",
            "Open_vSwitch",
            ".",
            "other_config",
            "max-revalidator",
        ],
    )
    .await?;
    Ok(text)
}

async fn on_switches(fabric: &Fabric, command: &[&str]) -> Result<()> {
    let all = fabric.nodes().iter().map(|node| node.vsctl(command));
    try_join_all(all).await.map(drop)
}

async fn ping_pairs(
    fabric: &Fabric,
    pods: &[Arc<Pod>],
    report: &Report,
    colour: Colour,
) -> Result<String> {
    let by_name: BTreeMap<&str, &Arc<Pod>> = pods.iter().map(|pod| (pod.name(), pod)).collect();
    let ends = |from: &str, to: &str| Some((*by_name.get(from)?, *by_name.get(to)?));
    // A ping and its reply cover both directions, so each pair needs one line.
    let mut pairs: Vec<(&Arc<Pod>, &Arc<Pod>)> = Vec::new();
    for row in report
        .pairs
        .iter()
        .filter(|row| row.reached && row.expected)
    {
        if let Some((from, to)) = ends(&row.from, &row.to)
            && !pairs.iter().any(|(a, b)| {
                [a.name(), b.name()] == [from.name(), to.name()]
                    || [b.name(), a.name()] == [from.name(), to.name()]
            })
        {
            pairs.push((from, to));
        }
    }
    let (local, mut remote): (Vec<_>, Vec<_>) = pairs
        .into_iter()
        .partition(|(from, to)| from.node().name() == to.node().name());
    let all = remote.len();
    if all > PAIRS_MAX {
        let mut seen = BTreeSet::new();
        remote.retain(|&(from, to)| seen.insert((from.node().name(), to.node().name())));
    }
    let mut text = String::new();
    let width = remote
        .iter()
        .map(|(from, to)| label(from, to).chars().count())
        .max()
        .unwrap_or(0);
    let mut before = quiet(fabric).await?;
    for (from, to) in &remote {
        ping(from, to).await;
        let (source, destination) = (from.node().name(), to.node().name());
        let after = settled(fabric, &before, &[source, destination]).await?;
        let rose = |node: &str| rise(&before, &after, node);
        let others = after
            .keys()
            .filter(|it| *it != source && *it != destination);
        let elsewhere: u64 = others.map(|node| rose(node)).sum();
        let tone = if rose(source) >= PINGS && rose(destination) >= PINGS {
            Tone::Good
        } else {
            Tone::Bad
        };
        let mut counted = format!(
            "{destination} +{}  {source} +{}",
            rose(destination),
            rose(source)
        );
        if elsewhere > 0 {
            counted += &format!("  other nodes +{elsewhere}");
        }
        let (label, counted) = (label(from, to), colour.paint(tone, counted));
        text += &format!("  {label:width$}   {counted}\n");
        before = after;
    }
    if all > remote.len() {
        text += &format!("  only one pair for every two nodes is shown; there are {all} pairs\n");
    }
    if !local.is_empty() {
        for (from, to) in local.iter().take(PAIRS_MAX) {
            ping(from, to).await;
        }
        let after: u64 = received(fabric).await?.values().sum();
        let total = after.saturating_sub(before.values().sum());
        let pairs = count(local.len().min(PAIRS_MAX), "pair");
        text += &format!("  {pairs} of pods on one node: +{total} on all nodes together\n");
    }
    Ok(text)
}

/// Pings for each pair.
pub(super) const PINGS: u64 = 3;

/// Returns the first address family that both pods have.
pub(super) fn common_family(from: &Pod, to: &Pod) -> Option<Family> {
    let mut all = Family::ALL.into_iter();
    all.find(|family| from.address(*family).is_some() && to.address(*family).is_some())
}

async fn ping(from: &Pod, to: &Pod) {
    if let Some(family) = common_family(from, to) {
        for _ in 0..PINGS {
            // The counters show whether the reply returned.
            let _ = reach(from, to, Probe::Icmp, family).await;
        }
    }
}

/// Reads how many packets each node received from its tunnel port. Sent packets are not used,
/// because the userspace datapath of Open vSwitch counts them twice.
async fn received(fabric: &Fabric) -> Result<BTreeMap<String, u64>> {
    let all = fabric.nodes().iter().map(|node| async move {
        anyhow::Ok((
            node.name().to_owned(),
            tunnel_counters(node).await?.rx_packets,
        ))
    });
    Ok(try_join_all(all).await?.into_iter().collect())
}

/// Like [`received`], but waits until earlier packets have been counted.
async fn quiet(fabric: &Fabric) -> Result<BTreeMap<String, u64>> {
    let deadline = Instant::now() + scaled(COUNTED_MAX);
    let mut last = received(fabric).await?;
    loop {
        let now = received(fabric).await?;
        if now == last || Instant::now() >= deadline {
            return Ok(now);
        }
        last = now;
    }
}

/// Like [`received`], but waits until both nodes have counted the pings. A switch counts cached
/// flows with a delay.
async fn settled(
    fabric: &Fabric,
    before: &BTreeMap<String, u64>,
    nodes: &[&str],
) -> Result<BTreeMap<String, u64>> {
    let deadline = Instant::now() + scaled(COUNTED_MAX);
    loop {
        let now = received(fabric).await?;
        let has_counted = nodes.iter().all(|node| rise(before, &now, node) >= PINGS);
        if has_counted || Instant::now() >= deadline {
            return Ok(now);
        }
    }
}

/// Returns the packets that a node has received between two readings.
fn rise(before: &BTreeMap<String, u64>, after: &BTreeMap<String, u64>, node: &str) -> u64 {
    let [before, after] = [before, after].map(|it| it.get(node).copied().unwrap_or(0));
    after.saturating_sub(before)
}

fn label(from: &Pod, to: &Pod) -> String {
    format!(
        "{} ({}) ⇄ {} ({})",
        from.name(),
        from.node().name(),
        to.name(),
        to.node().name()
    )
}

/// If there are more pairs than this, one is shown for every two nodes.
const PAIRS_MAX: usize = 24;
/// Time limit for a counter to change.
const COUNTED_MAX: Duration = Duration::from_secs(1);
