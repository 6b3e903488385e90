//! Spaces out the changes of groups that many nodes share, such as the endpoints of Services.
//!
//! Such a change is in a *layer*, and costs a bundle for each node that has the layer. After it
//! comes a *pause*, in proportion to these nodes. Further ones wait in the nodes' mailboxes until
//! it ends, and then share one bundle.
//!
//! Must not: delay a flow, because it may deny packets. Any other change wakes the session, which
//! then takes the waiting groups too.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use weft_compiler::NodeName;
use weft_compiler::internal::NodeUpdate;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The nodes with waiting layers.
    waiting: BTreeSet<NodeName>,
    pause_ends: Option<Instant>,
}

impl Pace {
    /// Returns whether an update waits for [`Pace::release`], because only shared groups change.
    pub(super) fn holds(&mut self, node: &NodeName, update: &NodeUpdate) -> bool {
        let NodeUpdate {
            delta,
            first_flows,
            layers: _,
            keeps_shared_flows,
            directives,
            inherited,
            reused,
        } = update;
        let waits = *keeps_shared_flows
            && delta.is_empty()
            && first_flows.is_empty()
            && directives.is_empty()
            && inherited.is_empty()
            && reused.is_empty();
        match waits {
            true => self.waiting.insert(node.clone()),
            false => self.waiting.remove(node),
        };
        waits
    }

    /// Returns the nodes to wake now, and begins their pause.
    pub(super) fn release(&mut self, now: Instant) -> BTreeSet<NodeName> {
        if self.pause_ends.is_some_and(|at| now < at) {
            return BTreeSet::new();
        }
        let nodes = self.waiting.len().try_into().unwrap_or(u32::MAX);
        self.pause_ends = Some(now + PAUSE * nodes);
        std::mem::take(&mut self.waiting)
    }

    /// Returns when [`Pace::release`] has to be called again.
    pub(super) fn due_at(&self) -> Option<Instant> {
        self.pause_ends.filter(|_| !self.waiting.is_empty())
    }
}

/// For each node: about three times the processor time of its bundle.
const PAUSE: Duration = Duration::from_micros(300);

#[cfg(test)]
mod tests {
    use weft_compiler::GroupChange;

    use super::*;

    #[test]
    fn a_first_change_passes_at_once_and_later_ones_share_bundles() {
        let (mut pace, start) = (Pace::default(), Instant::now());
        let nodes = Vec::from_iter((0..1_000).map(|it| NodeName::from(&*format!("n{it}"))));
        let mut update = NodeUpdate {
            keeps_shared_flows: true,
            ..NodeUpdate::default()
        };
        let at = |step: u64| start + Duration::from_millis(step * 100);
        let woken = (0..5).map(|step| {
            assert!(nodes.iter().all(|node| pace.holds(node, &update)));
            pace.release(at(step)).len()
        });
        assert_eq!(Vec::from_iter(woken), [1_000, 0, 0, 1_000, 0]);
        update.delta.groups.push(GroupChange::Remove(1));
        assert!(!pace.holds(&nodes[0], &update));
        assert_eq!(pace.due_at(), Some(at(6)));
        assert_eq!((pace.release(at(6)).len(), pace.due_at()), (999, None));
    }
}
