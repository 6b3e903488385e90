//! Random clusters with several features, under changes and faults (docs/design/robustness.md).
//!
//! ```text
//! seed ─▶ draw ─▶ history ─▶ play ─▶ cluster ◀─ probes ─▶ promises ◀─ model
//!                    ▲         │ fails
//!                    └─ shrink ┘
//! ```
//!
//! Each history gets a sandbox of its own, in which the same case starts again with `WEFT_SEED` and
//! `WEFT_STEPS`. With these variables, a case plays only that history, so they also replay a
//! failure.

mod addresses;
mod cluster;
mod draw;
mod features;
mod history;
mod manifests;
mod model;
mod play;
mod probes;
mod promises;
mod shrink;
pub(super) mod soak;
mod state;
mod ways;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use weft_fabric::{patience::scaled, sandbox};

use self::features::{Feature, all_pairs};
use self::history::Step;
pub(super) use self::shrink::shrinking_keeps_only_the_steps_that_a_failure_needs;
pub(super) use self::soak::an_hour_of_changes_and_faults_leaves_nothing_behind;
use super::churn::number;
use super::lab::tell;

pub(super) async fn an_encrypted_cluster_keeps_every_promise_under_faults() -> Result<()> {
    check_all([ENCRYPTED]).await
}

pub(super) async fn a_cluster_with_vxlan_keeps_every_promise_under_faults() -> Result<()> {
    check_all([VXLAN]).await
}

pub(super) async fn a_cluster_without_tunnels_keeps_every_promise_under_faults() -> Result<()> {
    check_all([DIRECT]).await
}

pub(super) async fn a_cluster_beside_another_network_keeps_every_promise_under_faults() -> Result<()>
{
    check_all([POLICY_ONLY]).await
}

pub(super) async fn new_seeds_keep_every_promise_under_faults() -> Result<()> {
    let first = number(SEED).unwrap_or_else(|| rand::random::<u32>().into());
    let end = Instant::now() + Duration::from_secs(seconds());
    let covering = covering_seeds(first);
    let next = covering.last().map_or(first, |last| last + 1);
    let further = (next..).take_while(|_| Instant::now() < end);
    check_all(covering.into_iter().chain(further)).await
}

pub(super) async fn every_pair_of_features_meets_within_a_few_seeds() -> Result<()> {
    for first in [0, 77_777] {
        let seeds = covering_seeds(first);
        let met = BTreeSet::from_iter(seeds.iter().flat_map(|it| draw::history(*it).pairs()));
        ensure!(met == all_pairs() && seeds.len() <= 16, "{seeds:?}");
    }
    Ok(())
}

/// If this fails after a change of `draw`, choose other seeds.
pub(super) async fn the_fixed_seeds_have_every_feature_and_every_fault() -> Result<()> {
    let (mut features, mut faults) = (BTreeSet::new(), std::collections::HashSet::new());
    let named = [Feature::Encryption, Feature::Vxlan, Feature::Direct];
    for (seed, feature) in [ENCRYPTED, VXLAN, DIRECT].into_iter().zip(named) {
        let history = draw::history(seed);
        ensure!(history.settings.has(feature), "{seed} lacks {feature:?}");
        features.extend(history.pairs().into_iter().flatten());
        for step in history.steps.values() {
            if let Step::Begin(fault) = step {
                faults.insert(std::mem::discriminant(fault));
            }
        }
    }
    // This seed does not count for the others, which have to cover the full mode alone.
    let beside = draw::history(POLICY_ONLY).settings;
    ensure!(beside.has(Feature::PolicyOnly), "only {beside:?}");
    features.insert(Feature::PolicyOnly);
    ensure!(features == Feature::all().collect(), "only {features:?}");
    ensure!(faults.len() == draw::faults(1).len(), "only {faults:?}");
    Ok(())
}

/// Returns the time for which new seeds are drawn at least.
pub(super) fn seconds() -> u64 {
    60 * number("WEFT_MINUTES").unwrap_or(30)
}

/// Returns ascending seeds in which every pair of features meets. Each is the best of a few.
fn covering_seeds(mut next: u64) -> Vec<u64> {
    let (mut missing, mut seeds) = (all_pairs(), Vec::new());
    while !missing.is_empty() {
        let gains = (next..next + CHOICE).map(|it| (it, &draw::history(it).pairs() & &missing));
        let best = gains.max_by_key(|(_, gain)| gain.len());
        if let Some((seed, gain)) = best.filter(|(_, gain)| !gain.is_empty()) {
            missing = &missing - &gain;
            seeds.push(seed);
        }
        next += CHOICE;
    }
    seeds
}

/// Checks these seeds until one fails. If the variables name a history, plays that instead.
async fn check_all(seeds: impl IntoIterator<Item = u64>) -> Result<()> {
    if let Ok(steps) = std::env::var(STEPS) {
        let seed = number(SEED).context("WEFT_STEPS needs WEFT_SEED")?;
        let mut history = draw::history(seed);
        let length = history.steps.len();
        if steps != "all" {
            let kept: Result<Vec<_>, _> = steps.split_terminator(',').map(str::parse).collect();
            history = history.only(&kept.context("WEFT_STEPS is `all`, or a list such as 0,4,5")?);
        }
        let requests = play::play(&history).await?;
        let needs_requests = seed == VXLAN && history.steps.len() == length;
        ensure!(
            !needs_requests || requests.served > 0 && requests.forbidden > 0,
            "the HTTP rules of this seed have no effect; choose another: {requests:?}"
        );
        return Ok(());
    }
    for seed in seeds {
        check(seed).await?;
    }
    Ok(())
}

/// Plays the history of a seed. If it fails, the error has a shrunk history.
async fn check(seed: u64) -> Result<()> {
    tell(&format!("{SEED}={seed}"));
    let history = draw::history(seed);
    let all = Vec::from_iter(history.steps.keys().copied());
    let Some(mut output) = failure_of(seed, &all, scaled(HISTORY_TIME)).await? else {
        return Ok(());
    };
    // A shorter history may fail for another reason.
    tell("the whole history has failed; its last lines:");
    let skipped = output.lines().count().saturating_sub(FIRST_LINES);
    output.lines().skip(skipped).for_each(tell);
    let (promise, end) = (promises::broken_in(&output), Instant::now() + SHRINK_TIME);
    let played = &all[..play::steps_in(&output).unwrap_or(all.len())];
    let kept = shrink::shrink(played, async |steps| {
        let left = end.checked_duration_since(Instant::now())?;
        let failure = failure_of(seed, steps, left).await.ok()?;
        let same = failure.filter(|it| promises::broken_in(it) == promise && Instant::now() < end);
        Some(same.map(|it| output = it).is_some())
    })
    .await;
    bail!(
        "{output}\n{}{}\nreplay: {SEED}={seed} {STEPS}={}",
        history.only(&kept),
        promise.unwrap_or("the cluster has failed"),
        list(&kept)
    )
}

/// Plays some steps of a seed in a new sandbox. Returns its output if it fails.
async fn failure_of(seed: u64, steps: &[usize], time: Duration) -> Result<Option<String>> {
    let variables = [(SEED, seed.to_string()), (STEPS, list(steps))];
    let variables = variables.map(|(name, value)| (name.into(), value.into()));
    let captured = sandbox::run_captured(Vec::new(), variables.into(), time).await?;
    let mut output = String::from_utf8_lossy(&captured.stderr).into_owned();
    if captured.is_timed_out {
        output += &format!("no result after {time:?}");
    }
    let lines = output.lines();
    lines
        .filter_map(|it| it.strip_prefix("measured: "))
        .for_each(tell);
    Ok((!captured.status.success()).then_some(output))
}

fn list(steps: &[usize]) -> String {
    Vec::from_iter(steps.iter().map(usize::to_string)).join(",")
}

/// Number of lines that are shown of the failure of a whole history.
const FIRST_LINES: usize = 20;
const ENCRYPTED: u64 = 177;
/// Its HTTP rules must allow some requests, and deny others.
const VXLAN: u64 = 1051;
const DIRECT: u64 = 862;
const POLICY_ONLY: u64 = 3;
const SEED: &str = "WEFT_SEED";
/// The numbers of the steps to play, with commas, or `all`.
const STEPS: &str = "WEFT_STEPS";
/// Number of seeds from which one is chosen while pairs are missing.
const CHOICE: u64 = 16;
const HISTORY_TIME: Duration = Duration::from_secs(240);
const SHRINK_TIME: Duration = Duration::from_secs(600);
