//! Gives weft and the real OVN the same rows, changes and packets, and compares what arrives.
//!
//! ```text
//!  seed ─▶ cloud.rs ─▶ rows.rs ─┬─▶ site of weft ─┐
//!             ▲                 └─▶ site of OVN  ─┴─▶ the same probes, the same replies?
//!             └── changes
//! ```
//!
//! A reply names its server, and the source address that the server has seen. `WEFT_SEED` is the
//! first seed, and `WEFT_SEEDS` their number.

mod cloud;
mod intended;
mod rows;
mod site;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::{join, join_all, try_join_all};
use rand::{SeedableRng as _, rngs::StdRng};
use weft_fabric::fabric::{Fabric, FabricConfig};

use super::lab::tell;
use cloud::{Cloud, Probe};
use site::{Reply, Site};

pub(super) async fn clouds_of_even_seeds_deliver_the_same_packets_as_on_ovn() -> Result<()> {
    run(0).await
}

pub(super) async fn clouds_of_odd_seeds_deliver_the_same_packets_as_on_ovn() -> Result<()> {
    run(1).await
}

/// Plays every second seed, so that two machines can share the work.
async fn run(parity: u64) -> Result<()> {
    let config = FabricConfig {
        nodes: 6,
        ..FabricConfig::default()
    };
    let fabric = Fabric::start(&config, |_| {}).await?;
    let sites = [Site::of_weft(&fabric).await?, Site::of_ovn(&fabric).await?];
    let (first, mut failed, mut counts) = (number("WEFT_SEED", 0), Vec::new(), Counts::new());
    for seed in (first..first + seeds()).filter(|it| it % 2 == parity) {
        let played = play(&sites, seed, &mut counts).await;
        if let Some(report) = played.with_context(|| format!("WEFT_SEED={seed}"))? {
            tell(&format!("WEFT_SEED={seed} WEFT_SEEDS=2: {report}"));
            failed.push(seed);
        }
    }
    tell(&format!(
        "half of {} seeds from {first}: {counts:?}",
        seeds()
    ));
    ensure!(failed.is_empty(), "these seeds differ: {failed:?}");
    // Two sites that deliver nothing would agree too.
    let is_telling = counts.get(REPLIED).unwrap_or(&0) * 8 > counts.values().sum();
    ensure!(is_telling, "{counts:?}");
    Ok(())
}

/// Returns the number of seeds.
pub(super) fn seeds() -> u64 {
    number("WEFT_SEEDS", 200)
}

/// The number of probes with each outcome.
type Counts = BTreeMap<&'static str, usize>;

/// A probe with its two replies.
#[derive(Debug)]
struct Difference {
    probe: Probe,
    weft: Option<Reply>,
    ovn: Option<Reply>,
}

/// Creates a cloud, changes it, and removes it. Returns the first difference.
async fn play(sites: &[Site<'_>; 2], seed: u64, counts: &mut Counts) -> Result<Option<String>> {
    let mut dice = StdRng::seed_from_u64(seed);
    let (mut cloud, mut written, mut report) = (Cloud::draw(&mut dice), Vec::new(), None);
    for round in 0..ROUNDS {
        let wanted = rows::of(&cloud);
        let commands = rows::change(&written, &wanted);
        try_join_all(sites.iter().map(|it| it.write(&commands))).await?;
        sites[1].forget_neighbours().await?;
        sites[1].forget_places().await?;
        sites.iter().try_for_each(|it| it.route(&cloud))?;
        written = wanted;
        let mut differences = compare(sites, &cloud, cloud.probes(&mut dice), counts).await;
        if !differences.is_empty() && differences.iter().all(|it| it.ovn.is_none()) {
            tell(&format!(
                "WEFT_SEED={seed}: OVN recomputes for {differences:?}"
            ));
            differences = ask_ovn_again(&sites[1], differences, counts).await?;
        }
        if !differences.is_empty() {
            let lines = Vec::from_iter(differences.iter().map(|it| format!("  {it:?}\n")));
            let (lines, learned) = (lines.concat(), sites[1].neighbours().await?);
            report = Some(format!(
                "round {round}\n{cloud}{lines}OVN has learned:\n{learned}"
            ));
            break;
        }
        cloud.change(&mut dice);
    }
    // One transaction cannot remove a group together with its port.
    let [removal, _] = rows::change(&written, &[]);
    let commands = [removal, "--all destroy HA_Chassis_Group".to_owned()];
    try_join_all(sites.iter().map(|it| it.write(&commands))).await?;
    Ok(report)
}

/// Returns the probes that differ in every attempt. A first packet may be lost while a neighbour is
/// resolved or a gateway is chosen, so the first silence of both sites does not count.
async fn compare(
    [weft, ovn]: &[Site<'_>; 2],
    cloud: &Cloud,
    mut open: Vec<Probe>,
    counts: &mut Counts,
) -> Vec<Difference> {
    let mut differences = Vec::new();
    for (attempt, limit) in ATTEMPTS_MS
        .map(Duration::from_millis)
        .into_iter()
        .enumerate()
    {
        let replies = open
            .iter()
            .map(|it| join(weft.ask(*it, limit), ovn.ask(*it, limit)));
        let replies = join_all(replies).await;
        differences.clear();
        for (probe, replies) in std::mem::take(&mut open).into_iter().zip(replies) {
            let outcome = match &replies {
                (Some(own), Some(other)) if own == other => Some(REPLIED),
                _ if attempt == 0 => None,
                (None, None) => Some("no reply"),
                (own, other) => intended::reason(cloud, probe, own.as_ref(), other.as_ref()),
            };
            if let Some(outcome) = outcome {
                *counts.entry(outcome).or_default() += 1;
            } else {
                let (weft, ovn) = replies;
                differences.push(Difference { probe, weft, ovn });
                open.push(probe);
            }
        }
    }
    differences
}

/// Lets OVN compute its flows from scratch. Returns the probes for which it still lacks the reply
/// that weft has given. weft is not asked again.
async fn ask_ovn_again(
    ovn: &Site<'_>,
    mut open: Vec<Difference>,
    counts: &mut Counts,
) -> Result<Vec<Difference>> {
    ovn.recompute().await?;
    let before = open.len();
    for limit in ATTEMPTS_MS.map(Duration::from_millis) {
        let replies = join_all(open.iter().map(|it| ovn.ask(it.probe, limit))).await;
        let mut replies = replies.into_iter();
        open.retain_mut(|it| {
            it.ovn = replies.next().flatten();
            it.ovn != it.weft
        });
    }
    *counts
        .entry("the same reply after OVN's recompute")
        .or_default() += before - open.len();
    Ok(open)
}

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |it| it.parse().expect("a number"))
}

/// The first state of a cloud, and those after changes.
const ROUNDS: usize = 3;
/// The time limit of each attempt.
const ATTEMPTS_MS: [u64; 6] = [400, 500, 500, 1_500, 1_500, 2_500];
const REPLIED: &str = "the same reply";
