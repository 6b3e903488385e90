//! Sends encrypted probes from one node to all others, and reads which have arrived there.
//!
//! A probe makes strongSwan negotiate keys before a pod needs them. The receiver has a flow for
//! the encrypted packets of each node, so its counters show which tunnels work. The pause between
//! two rounds grows with the cluster, because a round has a probe for each pair of nodes.
//!
//! Must not: take a round that has failed for silence of the peers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openflow_rs::{FlowDesc, Message};
use tokio::sync::watch;
use weft_compiler::NodeName;
use weft_compiler::internal::{encrypted, encrypted_probe, plain};
use weft_inspect::exam::Examined;

use super::Switch;
use super::traffic::sender_of;
use crate::mailbox::Mailbox;
use crate::taps::{Order, Orders};

/// The nodes to probe.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// All nodes with their tunnel addresses.
    pub(crate) nodes: Vec<(NodeName, IpAddr)>,
    /// True while the change to encrypted tunnels waits for the probes. Rounds are then shorter.
    pub(crate) is_urgent: bool,
}

/// What has arrived at a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hearing {
    /// True if an encrypted packet of each other node has arrived.
    pub(crate) is_complete: bool,
    /// Nodes from which none has arrived for several rounds.
    pub(crate) silent: Vec<NodeName>,
    /// Plain tunnel packets that the node has dropped.
    pub(crate) plain_packets: u64,
    /// True if it has dropped one in the last rounds.
    pub(crate) drops_plain: bool,
}

/// See the [module](self).
pub(crate) struct Prober {
    node: NodeName,
    switch: Switch,
    peers: watch::Receiver<Arc<Peers>>,
    /// For each peer: its packets, and since when that number has been the same.
    counts: BTreeMap<IpAddr, (u64, Instant)>,
    /// When the number of plain packets last grew.
    plain_at: Option<Instant>,
    rounds: u32,
    last: Option<Hearing>,
}

impl Prober {
    pub(crate) fn new(
        node: NodeName,
        orders: Arc<Mailbox<Orders>>,
        peers: watch::Receiver<Arc<Peers>>,
    ) -> Prober {
        Prober {
            switch: Switch {
                node: node.to_string(),
                orders,
                facts: Examined::default(),
            },
            node,
            peers,
            counts: BTreeMap::new(),
            plain_at: None,
            rounds: 0,
            last: None,
        }
    }

    /// Probes until the result differs from the last one.
    pub(crate) async fn next(&mut self) -> Hearing {
        loop {
            let peers = Arc::clone(&self.peers.borrow());
            match self.round(&peers).await {
                Ok(hearing) if self.last.as_ref() == Some(&hearing) => {}
                Ok(hearing) => return self.last.insert(hearing).clone(),
                Err(reason) => {
                    tracing::debug!(node = %self.node, reason, "encrypted probes have failed");
                    tokio::time::sleep(pause(&peers)).await;
                }
            }
        }
    }

    async fn round(&mut self, peers: &Peers) -> Result<Hearing, String> {
        let others = peers.nodes.iter().filter(|(name, _)| *name != self.node);
        let others = Vec::from_iter(others.cloned());
        let probe = |(_, to): &(_, IpAddr)| Message::PacketOut(encrypted_probe(&self.node, *to));
        let probes = Order::Ask(others.iter().map(probe).collect());
        self.switch.order(probes).await?;
        // A node that has just joined or booted needs its keys soon.
        let is_quick = peers.is_urgent || self.rounds < QUICK_ROUNDS;
        tokio::time::sleep(pause(peers) / if is_quick { QUICKER } else { 1 }).await;
        self.rounds = self.rounds.saturating_add(1);

        let arrived = self.switch.classifying(vec![encrypted()]).await?;
        let arrived = arrived.iter();
        let arrived =
            BTreeMap::from_iter(arrived.filter_map(|it| Some((sender_of(it)?, packets(it)))));
        let dropped = self.switch.classifying(vec![plain()]).await?;
        let plain_packets = dropped.iter().map(packets).max().unwrap_or(0);
        let (now, patience) = (Instant::now(), pause(peers) * MISSED_ROUNDS);
        let before = std::mem::take(&mut self.counts);
        let mut silent = Vec::new();
        for (name, address) in others {
            let count = arrived.get(&address).copied().unwrap_or(0);
            let same = before.get(&address).filter(|(known, _)| *known == count);
            let since = same.map_or(now, |(_, since)| *since);
            self.counts.insert(address, (count, since));
            silent.extend((now - since >= patience).then_some(name));
        }
        if (self.last.as_ref()).is_some_and(|last| plain_packets > last.plain_packets) {
            self.plain_at = Some(now);
        }
        Ok(Hearing {
            is_complete: self.counts.values().all(|(count, _)| *count > 0),
            silent,
            plain_packets,
            drops_plain: self.plain_at.is_some_and(|at| now - at < patience),
        })
    }
}

fn packets(flow: &FlowDesc) -> u64 {
    flow.stats.packets.unwrap_or(0)
}

/// Returns the usual time between two rounds.
fn pause(peers: &Peers) -> Duration {
    let nodes = u32::try_from(peers.nodes.len()).unwrap_or(u32::MAX);
    PAUSE_PER_NODE.saturating_mul(nodes).max(PAUSE_MIN)
}

const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_PER_NODE: Duration = Duration::from_millis(300);
/// Factor by which quick rounds are shorter, and their number at the start.
const QUICKER: u32 = 5;
const QUICK_ROUNDS: u32 = 5;
/// Rounds without a packet after which a peer counts as silent.
const MISSED_ROUNDS: u32 = 3;
