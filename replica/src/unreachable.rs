//! Events on Nodes that this replica keeps and cannot reach.
//!
//! ```text
//!  Status ─every 10 s─▶ Reports::due ─▶ Events to write
//! ```
//!
//! A replica *keeps* the nodes on which it installs the flows. A node that starts is unreachable
//! for a while, so the first Event waits. It is repeated, because an API server deletes Events
//! after an hour.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use tokio::sync::watch;
use weft_controller::internal::{Health, Reach};
use weft_controller::{Status, status::NodeStatus};
use weft_northd::kubernetes::Client;
use weft_operator::warn_about_node;
use weft_stream::Trouble;

/// Writes Events until the controller ends.
pub(crate) async fn report(client: Client, mut status: watch::Receiver<Status>) {
    let mut reports = Reports::default();
    let mut tick = tokio::time::interval(INTERVAL);
    loop {
        tick.tick().await;
        if status.has_changed().is_err() {
            return;
        }
        let nodes = status.borrow_and_update().nodes.clone();
        for (node, reason) in reports.due(&nodes, Instant::now()) {
            warn_about_node(&client, &node, "NotReachable", &reason).await;
        }
    }
}

/// The problem of each node, and when it was last reported.
#[derive(Default)]
struct Reports {
    nodes: BTreeMap<String, (Trouble, Instant)>,
}

impl Reports {
    /// Returns the nodes to report now, each with the reason: a new reason, or one with a last
    /// Event older than [`REPEAT`].
    fn due(&mut self, nodes: &BTreeMap<String, NodeStatus>, now: Instant) -> Vec<(String, String)> {
        self.nodes.retain(|name, _| nodes.contains_key(name));
        let mut due = Vec::new();
        for (name, node) in nodes {
            let (trouble, last) = self
                .nodes
                .entry(name.clone())
                .or_insert_with(|| (Trouble::after(GRACE), now));
            let Some(reason) = reason(node) else {
                trouble.end();
                continue;
            };
            let is_news = trouble.is_news(&reason, now);
            let is_expired = trouble.is_said() && now.duration_since(*last) >= REPEAT;
            if is_news || is_expired {
                *last = now;
                due.push((name.clone(), reason));
            }
        }
        due
    }
}

/// Why a node is unreachable. `None`: it is reachable, another replica's, or still being connected
/// to.
fn reason(node: &NodeStatus) -> Option<String> {
    match Health::of(node).reach {
        Reach::DatabaseDown(reason) | Reach::SwitchDown(reason) if node.is_kept => {
            Some(format!("weft cannot reach its Open vSwitch: {reason}"))
        }
        _ => None,
    }
}

/// Time that a node must be unreachable before its first Event.
const GRACE: Duration = Duration::from_secs(120);
/// Time after which an Event is repeated.
const REPEAT: Duration = Duration::from_secs(900);
/// Interval between checks of the nodes' status.
const INTERVAL: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    fn unreachable(is_kept: bool) -> NodeStatus {
        NodeStatus {
            is_kept,
            trouble: "Connection refused".to_owned(),
            ..NodeStatus::default()
        }
    }

    #[test]
    fn a_node_is_reported_after_two_minutes_and_again_after_a_quarter_of_an_hour() {
        let start = Instant::now();
        let nodes = [
            ("ours", unreachable(true)),
            ("another's", unreachable(false)),
            (
                "waits for its turn",
                NodeStatus {
                    ovsdb: true,
                    trouble: String::new(),
                    ..unreachable(true)
                },
            ),
        ];
        let nodes = nodes.map(|(name, node)| (name.to_owned(), node)).into();
        let mut reports = Reports::default();
        for (seconds, is_due) in [
            (0, false),
            (110, false),
            (120, true),
            (130, false),
            (1010, false),
            (1020, true),
            (1030, false),
        ] {
            let due = reports.due(&nodes, start + Duration::from_secs(seconds));
            let reason = "weft cannot reach its Open vSwitch: Connection refused";
            let expected = is_due.then(|| ("ours".to_owned(), reason.to_owned()));
            assert_eq!(due, Vec::from_iter(expected), "after {seconds} s");
        }
    }

    #[test]
    fn a_node_that_answers_again_has_the_whole_grace_period_before_the_next_report() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let reachable = NodeStatus {
            ovsdb: true,
            openflow: true,
            ..unreachable(true)
        };
        let [away, back] =
            [unreachable(true), reachable].map(|node| [("n1".to_owned(), node)].into());
        let mut reports = Reports::default();
        assert!(reports.due(&away, at(0)).is_empty());
        assert!(reports.due(&back, at(100)).is_empty());
        assert!(reports.due(&away, at(130)).is_empty());
        assert!(reports.due(&away, at(240)).is_empty());
        assert_eq!(reports.due(&away, at(250)).len(), 1);
    }
}
