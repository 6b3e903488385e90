//! The state of the hosts of this replica's nodes, from the controller's status to the operator,
//! which repairs them.
//!
//! A *host* is a node's own network stack, which has a port in the pod network. The controller
//! probes that port.

use std::time::Duration;

use tokio::sync::watch;
use weft_controller::{
    Status,
    internal::Health,
    status::{HostStatus, NodeStatus},
};
use weft_operator::{HostState, Hosts};

use crate::tasks::{Tasks, publish};

/// Publishes the hosts until the controller ends.
pub(crate) fn watch(
    tasks: &mut Tasks,
    mut status: watch::Receiver<Status>,
) -> watch::Receiver<Hosts> {
    let (sender, hosts) = watch::channel(Hosts::new());
    tasks.spawn_background(async move {
        // The status changes with every flow, and hosts rarely do.
        let mut tick = tokio::time::interval(INTERVAL);
        loop {
            tick.tick().await;
            if status.has_changed().is_err() {
                return;
            }
            publish(&sender, hosts_of(&status.borrow_and_update()));
        }
    });
    hosts
}

fn hosts_of(status: &Status) -> Hosts {
    let nodes = status.nodes.iter();
    let host = |(name, node): (&String, &NodeStatus)| Some((name.clone(), host_of(node)?));
    nodes.filter_map(host).collect()
}

/// `None` if the state is not known: another replica keeps the node, or the node is not reachable.
fn host_of(node: &NodeStatus) -> Option<HostState> {
    match Health::of(node).host? {
        HostStatus::Unknown => None,
        HostStatus::Missing => Some(HostState::Missing),
        HostStatus::Silent(reason) => Some(HostState::Silent(reason.clone())),
        HostStatus::Answers => Some(HostState::Works),
    }
}

/// Interval between checks of the status.
const INTERVAL: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_of_a_host_is_known_only_while_this_replica_reaches_its_node() {
        let silent = NodeStatus {
            is_kept: true,
            ovsdb: true,
            openflow: true,
            host: HostStatus::Silent("no route".to_owned()),
            ..NodeStatus::default()
        };
        let missing = NodeStatus {
            openflow: false,
            host: HostStatus::Missing,
            ..silent.clone()
        };
        let found = HostState::Silent("no route".to_owned());
        for (node, expected) in [
            (silent.clone(), Some(found)),
            (missing, Some(HostState::Missing)),
            (
                NodeStatus {
                    openflow: false,
                    ..silent.clone()
                },
                None,
            ),
            (
                NodeStatus {
                    ovsdb: false,
                    ..silent.clone()
                },
                None,
            ),
            (
                NodeStatus {
                    is_kept: false,
                    ..silent
                },
                None,
            ),
        ] {
            assert_eq!(host_of(&node), expected, "{node:?}");
        }
    }
}
