//! The end of a change of the CAs: the old ones are trusted until all nodes are set up, at most
//! until a deadline.
//!
//! | nodes that are not set up yet | the change ends |
//! | --- | --- |
//! | none | at once |
//! | only nodes that are down, or that cannot be set up | at the deadline. They are set up again when they return |
//! | others | when they are set up, or when a user ends the change |
//!
//! A node's setup Job gives it a certificate of the new CA. A node is *missing* until that Job has
//! succeeded, and *stuck* in the cases of the second row. Anybody with a key of the old CAs can use
//! it until then. So an Event on each missing Node says what ends it earlier.

use std::collections::BTreeMap;

use kube::Client;
use tokio::time::Instant;
use tracing::warn;

use super::late::{PATIENCE, REPORT_PERIOD, after};
use super::plan::Missing;
use super::{Next, Setup, TURN_PERIOD};
use crate::events::warn_about_node;
use crate::trust::{TrustedUntil, time_text};

/// The missing nodes that were reported or will be, each with the time of its next report.
#[derive(Default)]
pub(super) struct Reports(BTreeMap<String, Instant>);

impl<Needs> Setup<'_, Needs> {
    /// Ends the change of the CAs if that is possible, and reports the nodes that it waits for.
    /// `now` is in seconds since 1970.
    pub(super) async fn end_change(
        &self,
        client: &Client,
        missing: &BTreeMap<&str, Missing>,
        reports: &mut Reports,
        now: i64,
    ) -> Result<Next, kube::Error> {
        let until = match missing.is_empty() {
            true => TrustedUntil::Now,
            false => self.trust.old_trusted_until(now).await?,
        };
        if may_end(missing, until, now) {
            if !missing.is_empty() {
                let nodes: Vec<&str> = missing.keys().copied().collect();
                warn!(
                    ?nodes,
                    "the change of the CAs ends without these nodes; weft reaches them again after their next setup"
                );
            }
            self.trust.end_change().await?;
            return Ok(Next::Restart);
        }
        let until = match until {
            TrustedUntil::Time(time) if time > now => format!("until {}", time_text(time)),
            _ => "until all other nodes are set up".to_owned(),
        };
        let due = reports.due(missing, Instant::now());
        if due.is_empty() {
            return Ok(Next::Wait(TURN_PERIOD));
        }
        let command = self.trust.command_to_end().await?;
        for node in due {
            let note = format!(
                "weft: this node has no new certificate, so the old CAs stay trusted {until}. To end that now, delete the Node or run: {command}"
            );
            warn_about_node(client, &node, "OldAuthoritiesTrusted", &note).await;
        }
        Ok(Next::Wait(TURN_PERIOD))
    }
}

/// Returns whether the old CAs can be removed.
fn may_end(missing: &BTreeMap<&str, Missing>, until: TrustedUntil, now: i64) -> bool {
    match until {
        TrustedUntil::Now => true,
        // weft would lose a node that works and only waits for its turn.
        TrustedUntil::Time(time) => now >= time && missing.values().all(|it| *it == Missing::Stuck),
    }
}

impl Reports {
    /// Returns the nodes to report now. A node is reported some minutes after its setup began.
    fn due(&mut self, missing: &BTreeMap<&str, Missing>, now: Instant) -> Vec<String> {
        let has_begun = |why: &Missing| *why != Missing::Waiting;
        let is_missing = |node: &String| missing.get(&**node).is_some_and(has_begun);
        self.0.retain(|node, _| is_missing(node));
        for (node, _) in missing.iter().filter(|(_, why)| has_begun(why)) {
            let first = now.checked_add(PATIENCE).unwrap_or(now);
            self.0.entry((*node).to_owned()).or_insert(first);
        }
        let due = self
            .0
            .iter_mut()
            .filter(|(_, report_at)| **report_at <= now);
        let report = |(node, report_at): (&String, &mut Instant)| {
            *report_at = after(REPORT_PERIOD);
            node.clone()
        };
        due.map(report).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_change_ends_at_its_deadline_without_nodes_that_cannot_be_set_up() {
        use Missing::{Begun, Stuck, Waiting};
        for (missing, now, expected) in [
            (&[Stuck][..], 99, false),
            (&[Stuck, Stuck], 100, true),
            (&[Stuck, Waiting], 100, false),
            (&[Stuck, Begun], 100, false),
        ] {
            let nodes = ["n1", "n2"]
                .into_iter()
                .zip(missing.iter().copied())
                .collect();
            let found = may_end(&nodes, TrustedUntil::Time(100), now);
            assert_eq!(found, expected, "{nodes:?} at {now}");
            assert!(may_end(&nodes, TrustedUntil::Now, now), "a user ended it");
        }
    }

    #[test]
    fn a_missing_node_is_reported_after_three_minutes_and_then_four_times_an_hour() {
        let start = Instant::now();
        let missing = [("n1", Missing::Stuck), ("n2", Missing::Waiting)].into();
        let mut reports = Reports::default();
        for (seconds, expected) in [(0, 0), (179, 0), (180, 1), (210, 0)] {
            let due = reports.due(&missing, start + Duration::from_secs(seconds));
            assert_eq!(due.len(), expected, "after {seconds} s");
        }
        assert!(reports.due(&BTreeMap::new(), start).is_empty());
        assert!(reports.0.is_empty());
    }
}
