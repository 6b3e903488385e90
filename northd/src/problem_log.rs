//! The log of problems that users cause, at a limited rate, and their list for `weft status`.
//!
//! Must not: lose a problem that lasts.

use std::collections::HashMap;
use std::fmt::Display;
use std::time::Instant;

use tokio::sync::watch;
use tracing::{debug, warn};
use weft_untrusted::ProblemQueue;

use crate::Diagnostic;

/// Logs changed problems, as far as the limit allows.
pub(crate) fn log<P: Ord + Display>(problems: &mut ProblemQueue<P>) {
    while let Some(report) = problems.next_report(Instant::now()) {
        let (problem, withheld) = (&report.problem, report.withheld);
        match report.is_resolved {
            true => debug!(withheld, "resolved: {problem}"),
            false => warn!(withheld, "{problem}"),
        }
    }
}

/// Publishes a line for each problem, if the lines have changed. Beyond [`LINES`], namespaces take
/// turns, and the other problems are counted.
pub(crate) fn publish(
    lines: &watch::Sender<Vec<String>>,
    problems: impl Iterator<Item = Diagnostic>,
) {
    let mut problems: Vec<Diagnostic> = problems.collect();
    let more = problems.len().saturating_sub(LINES);
    if more > 0 {
        let mut turns = HashMap::new();
        problems.sort_by_cached_key(|it| {
            turns
                .entry(it.namespace().to_owned())
                .or_insert(0_usize..)
                .next()
        });
    }
    let mut current: Vec<String> = problems
        .iter()
        .take(LINES)
        .map(ToString::to_string)
        .collect();
    current.extend((more > 0).then(|| format!("{more} more; the log has them")));
    send_if_new(lines, current);
}

/// Replaces the value of a channel. Wakes its receivers only if the value has changed.
pub(crate) fn send_if_new<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|known| std::mem::replace(known, value) != *known);
}

/// Waits until the queue returns reports that it has held back. Never ends if there are none.
/// Cancel-safe.
pub(crate) async fn held_back<P: Ord>(problems: &ProblemQueue<P>) {
    weft_stream::internal::sleep_until(problems.due_at()).await;
}

/// Number of problems that are published.
const LINES: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_of_problems_ends_with_the_number_of_the_others() {
        let (lines, published) = watch::channel(Vec::new());
        let problem =
            |namespace| Diagnostic::new(crate::ObjectRef::pod(namespace, "web"), "", "bad");
        let [shop, office] = ["shop", "office"].map(|it| problem(it).to_string());
        publish(&lines, ["shop", "shop", "office"].into_iter().map(problem));
        assert_eq!(*published.borrow(), [&*shop, &shop, &office]);
        publish(
            &lines,
            ["shop"; 106].into_iter().chain(["office"]).map(problem),
        );
        let published = published.borrow();
        assert_eq!(published[1], office, "one namespace hides no other");
        assert_eq!(published[99..], [&*shop, "7 more; the log has them"]);
    }
}
