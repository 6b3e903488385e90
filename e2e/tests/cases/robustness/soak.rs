//! The soak: histories with all features follow each other on one cluster, with one controller.
//!
//! After each history all objects are removed. At the end, the cluster must use what it has used
//! before the first one.
//!
//! The controller's record keeps each kind of connection, and its tables keep the size of the
//! largest history. So the histories repeat in *rounds*, with new pods, and memory is compared with
//! that after the first round.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use anyhow::{Context as _, Result, bail, ensure};
use weft_compiler::internal::Pattern;
use weft_compiler::pipeline::register::OFPORT;
use weft_fabric::node::Node;

use super::{SEED, draw, play};
use crate::cases::churn::number;
use crate::cases::lab::{Lab, set_udp_timeouts, tell};
use crate::cases::programs::Role;

pub(crate) async fn an_hour_of_changes_and_faults_leaves_nothing_behind() -> Result<()> {
    let first = number(SEED).unwrap_or_else(|| rand::random::<u32>().into());
    let end = Instant::now() + Duration::from_secs(seconds());
    let settings = draw::with_everything(first, 0).settings;
    let played = play::with_player(&settings, async |player| {
        for node in player.lab.fabric.nodes() {
            set_udp_timeouts(node, UDP_SECONDS)?;
        }
        player.clear().await?;
        let (before, mut memory) = (Usage::of(player.lab).await?, Vec::new());
        tell(&format!("{SEED}={first}; at the start: {before}"));
        for (seed, series) in (first..).take(ROUND).cycle().zip(0..) {
            let history = draw::with_everything(seed, series);
            player.play(&history).await?;
            player.clear().await?;
            let (kib, usage) = (anonymous_kib(player.lab)?, Usage::of(player.lab).await?);
            tell(&format!("after seed {seed}: {kib} KiB, {usage}"));
            memory.push(kib);
            if memory.len() > ROUND && Instant::now() > end {
                break;
            }
        }
        await_usage(player.lab, &before).await?;
        let (warm, last) = (memory[ROUND - 1], anonymous_kib(player.lab)?);
        ensure!(
            last <= warm + warm / 10,
            "the controller's memory has grown to {last} KiB: {memory:?}"
        );
        Ok(())
    });
    played.await.map(drop)
}

/// Returns the time for which histories follow each other at least.
pub(crate) fn seconds() -> u64 {
    60 * number("WEFT_MINUTES").unwrap_or(60)
}

/// What a cluster uses. Each list has a number for each node.
#[derive(Default, PartialEq, Eq)]
struct Usage {
    /// The open files and sockets of the controller.
    descriptors: usize,
    /// By table. The record keeps the entries of the host's port for an hour, so they do not count.
    flows: Vec<BTreeMap<u8, usize>>,
    groups: Vec<usize>,
    /// The entries of connection tracking, in the zones that weft uses.
    connections: Vec<usize>,
}

impl fmt::Display for Usage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flows = Vec::from_iter(self.flows.iter().map(|it| it.values().sum::<usize>()));
        write!(
            out,
            "{} descriptors, {flows:?} flows, {:?} groups, {:?} connections",
            self.descriptors, self.groups, self.connections
        )
    }
}

impl Usage {
    async fn of(lab: &Lab) -> Result<Usage> {
        let process = lab.programs.id(Role::Controller)?;
        let mut usage = Usage {
            descriptors: fs::read_dir(format!("/proc/{process}/fd"))?.count(),
            ..Usage::default()
        };
        for node in lab.fabric.nodes() {
            usage.flows.push(flows(node).await?);
            let groups = node.ofctl(&["dump-groups", "%"]).await?;
            usage.groups.push(groups.matches("group_id=").count());
            usage.connections.push(connections(node).await?.len());
        }
        Ok(usage)
    }
}

/// Waits until learned flows and idle connections have expired.
async fn await_usage(lab: &Lab, before: &Usage) -> Result<()> {
    let (began, mut ticks) = (Instant::now(), tokio::time::interval(POLL));
    loop {
        ticks.tick().await;
        let usage = Usage::of(lab).await?;
        if usage == *before {
            tell(&format!("as at the start after {:.0?}", began.elapsed()));
            return Ok(());
        }
        if began.elapsed() > EXPIRY {
            let mut left = Vec::new();
            for node in lab.fabric.nodes() {
                left.extend(connections(node).await?.into_iter().take(LINES));
            }
            for (now, before) in usage.flows.iter().zip(&before.flows) {
                let changed = now.iter().filter(|it| before.get(it.0) != Some(it.1));
                left.extend(changed.map(|(table, count)| format!("table {table}: {count} flows")));
            }
            bail!("{before} have become {usage}:\n{}", left.join("\n"));
        }
    }
}

async fn flows(node: &Node) -> Result<BTreeMap<u8, usize>> {
    let claim = format!("external_ids:iface-id=_join_{}", node.name());
    let find = ["--bare", "--columns=ofport", "find", "interface", &claim];
    let host: u16 = node.vsctl(&find).await?.trim().parse()?;
    let of_host = format!("reg{OFPORT}={host:#x}/0xffff");
    let mut by_table = BTreeMap::new();
    for line in node.ofctl(&["dump-flows", "%"]).await?.lines() {
        let Some((_, rest)) = line.split_once(" table=") else {
            continue;
        };
        let table = rest.split(',').next().unwrap_or_default().parse()?;
        if !(Pattern::TABLES.contains(&table) && line.contains(&of_host)) {
            *by_table.entry(table).or_default() += 1;
        }
    }
    Ok(by_table)
}

/// Lists the connections of a node. Zone 0 has the host's own, such as those of the controller.
async fn connections(node: &Node) -> Result<Vec<String>> {
    let all = node.appctl("dpctl/dump-conntrack", &[]).await?;
    let in_zones = all.lines().filter(|it| it.contains("zone="));
    Ok(in_zones.map(str::to_owned).collect())
}

/// Returns the controller's resident memory, without the pages of its file.
fn anonymous_kib(lab: &Lab) -> Result<usize> {
    let process = lab.programs.id(Role::Controller)?;
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|it| it.strip_prefix("RssAnon:"));
    let number = line.and_then(|it| it.split_whitespace().next());
    Ok(number.context("no RssAnon")?.parse()?)
}

/// The kernel's own timeouts, which a lab extends.
const UDP_SECONDS: [u32; 2] = [30, 120];
/// Number of different histories.
const ROUND: usize = 4;
/// Longer than the kernel's timeout for a TCP connection with an unacknowledged packet.
const EXPIRY: Duration = Duration::from_secs(330);
const POLL: Duration = Duration::from_secs(5);
/// Most connections of a node that an error lists.
const LINES: usize = 12;
