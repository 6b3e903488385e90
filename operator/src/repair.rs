//! Repairs the hosts of nodes: if a host does not work, its node gets the condition
//! `NetworkUnavailable`, and is set up again.
//!
//! ```text
//!  controller ─HostState of each node─▶ Repairs (pure) ─┬▶ Node condition NetworkUnavailable: true, later false
//!                                                       ├▶ Event on the Node
//!                                                       └▶ the node's finished setup Job is deleted ─▶ the leader creates another one
//! ```
//!
//! A *host* is a node's own network stack, which the controller probes through the pod network.
//! Each replica repairs the nodes that it *keeps* (installs flows on), because it alone has their
//! sessions.
//!
//! A host may have a packet filter that drops probes and nothing else. So the condition becomes
//! true only if the host has answered before: this replica has seen it, or the node's condition
//! records it.

mod job;
mod plan;

use std::collections::BTreeMap;

use kube::{Api, Client};
use tokio::sync::watch;
use tokio::time::{Duration, Instant};
use tracing::{info, warn};
use weft_stream::internal::note_retry;

use crate::events::warn_about_node;
use crate::setup::condition::{self, Fault};

use self::plan::{Repairs, Step};

/// The state of a node's host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostState {
    /// It answers.
    Works,
    /// It is not connected to the network: the node was not set up since its last boot.
    Missing,
    /// It does not answer, for this reason.
    Silent(String),
}

/// Hosts of the nodes that this replica keeps, by name of the node. A node is missing while the
/// state of its host is unknown.
pub type Hosts = BTreeMap<String, HostState>;

/// Repairs hosts until the sender of `hosts` is dropped. `namespace` is that of the setup Jobs.
pub async fn repair_hosts(client: Client, namespace: String, mut hosts: watch::Receiver<Hosts>) {
    let repair = Repair {
        nodes: Api::all(client.clone()),
        jobs: Api::namespaced(client.clone(), &namespace),
        client,
    };
    let mut repairs = Repairs::default();
    let mut ticks = tokio::time::interval(CHECK_PERIOD);
    loop {
        tokio::select! {
            changed = hosts.changed() => if changed.is_err() { return },
            _ = ticks.tick() => {}
        }
        let current = hosts.borrow_and_update().clone();
        let mut latest = hosts.clone();
        tokio::select! {
            biased;
            // A replica that has lost its Lease knows no host, and must write no more.
            Ok(_) = latest.wait_for(Hosts::is_empty), if !current.is_empty() => {}
            () = repair.settle(&mut repairs, &current) => {}
        }
    }
}

struct Repair {
    client: Client,
    nodes: Api<k8s_openapi::api::core::v1::Node>,
    jobs: Api<k8s_openapi::api::batch::v1::Job>,
}

impl Repair {
    /// Takes all steps that are due. A step that fails is due again later.
    async fn settle(&self, repairs: &mut Repairs, hosts: &Hosts) {
        for step in repairs.due(hosts, Instant::now()) {
            let (node, outcome) = match &step {
                Step::Clear(node) => (node, self.clear(repairs, node).await),
                Step::Show(node, fault) => (node, self.show(repairs, node, fault).await),
                Step::SetUp(node, fault) => (node, self.set_up(repairs, node, fault).await),
            };
            if let Err(error) = outcome {
                warn!(%error, node, "cannot repair the host; retrying");
                note_retry("repair hosts", &error);
            }
        }
    }

    async fn clear(&self, repairs: &mut Repairs, node: &str) -> Result<(), kube::Error> {
        condition::confirm(&self.nodes, node).await?;
        repairs.has_cleared(node);
        Ok(())
    }

    async fn show(
        &self,
        repairs: &mut Repairs,
        node: &str,
        fault: &Fault,
    ) -> Result<(), kube::Error> {
        let has_worked = repairs.has_worked(node);
        let is_shown = condition::set(&self.nodes, node, fault, has_worked).await?;
        repairs.has_shown(node, is_shown, Instant::now());
        if !is_shown {
            let note = format!(
                "weft: {}. It has never answered, so a packet filter of the node may drop the probes; weft changes nothing",
                fault.message
            );
            warn_about_node(&self.client, node, REASON, &note).await;
        }
        Ok(())
    }

    async fn set_up(
        &self,
        repairs: &mut Repairs,
        node: &str,
        fault: &Fault,
    ) -> Result<(), kube::Error> {
        let is_deleted = job::delete_finished(&self.nodes, &self.jobs, node).await?;
        repairs.has_set_up(node, is_deleted, Instant::now());
        if is_deleted {
            info!(node, "node is set up again");
            let note = format!("weft: {}. The node is set up again", fault.message);
            warn_about_node(&self.client, node, REASON, &note).await;
        }
        Ok(())
    }
}

/// Reason of the Events.
const REASON: &str = "HostNotAnswering";
/// Time between two checks without a change.
const CHECK_PERIOD: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests;
