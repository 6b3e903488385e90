//! Shrinks a failing history: leaves out halves of its steps, then quarters, then single steps.

use anyhow::{Result, ensure};

/// Returns a part of the steps that still fails, and that needs each of its steps for that.
///
/// `fails` returns `None` when the time is over. The result is then the shortest failure so far.
pub(super) async fn shrink(
    steps: &[usize],
    mut fails: impl AsyncFnMut(&[usize]) -> Option<bool>,
) -> Vec<usize> {
    let (mut kept, mut size) = (steps.to_vec(), steps.len());
    loop {
        size = size.min(kept.len()).div_ceil(2);
        let (before, mut end) = (kept.len(), kept.len());
        // Later steps depend on earlier ones, so they are tried first.
        while end > 0 {
            let start = end.saturating_sub(size);
            let fewer = [&kept[..start], &kept[end..]].concat();
            match fails(&fewer).await {
                Some(true) => kept = fewer,
                Some(false) => {}
                None => return kept,
            }
            end = start;
        }
        if size <= 1 && kept.len() == before {
            return kept;
        }
    }
}

pub(crate) async fn shrinking_keeps_only_the_steps_that_a_failure_needs() -> Result<()> {
    let all = Vec::from_iter(0..40);
    for needed in [&[][..], &[39], &[0, 17, 18], &all] {
        let fails = |steps: &[usize]| needed.iter().all(|it| steps.contains(it));
        let kept = shrink(&all, async |steps| Some(fails(steps))).await;
        ensure!(kept == needed, "{kept:?} instead of {needed:?}");

        let mut attempts = 0..3;
        let kept = shrink(&all, async |steps| attempts.next().map(|_| fails(steps))).await;
        ensure!(fails(&kept), "after three attempts, {kept:?} passes");
    }
    Ok(())
}
