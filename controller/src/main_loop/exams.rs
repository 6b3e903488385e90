//! Plans an examination: takes from the compiler what each node's part needs.
//!
//! An *examination* is a query that asks the switches themselves, such as `weft doctor`. A *visit*
//! is one node's part of it, and runs later, in the task of the query.
//!
//! Must not: wait for a switch.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use weft_compiler::NodeName;
use weft_compiler::internal::direct_probes;
use weft_compiler::internal::has_tunnels;
use weft_inspect::exam::{Exam, Step};
use weft_inspect::internal::Facts;

use super::Main;
use crate::counters::{DENIALS, MISSES};
use crate::examination::{Compiled, Job, Probe, Visit};

impl Main {
    /// Returns a visit for each node of the snapshot that this controller has a session with.
    /// `pairs` are the senders and receivers of probes. Without them, nodes probe their neighbours.
    pub(super) fn plan(
        &self,
        exam: &Exam,
        pairs: Option<&BTreeSet<(String, String)>>,
        snapshot: &mut Facts,
    ) -> Vec<Visit> {
        snapshot.exam.mtu = self.cluster.pod_mtu();
        let mut nodes = Vec::from_iter(snapshot.nodes.iter().filter(|it| it.1.has_switch));
        // A node that is known to be silent would delay the answer about all others.
        if snapshot.exam.node.is_none() {
            nodes.retain(|it| it.1.trouble.is_none());
        }
        if matches!(
            exam,
            Exam::Drops {
                sample: Some(_),
                ..
            }
        ) && nodes.len() > SAMPLED_MAX
        {
            nodes.sort_by_key(|it| Reverse(it.1.drops_per_minute));
            let reason =
                format!("only the {SAMPLED_MAX} nodes with most drops are sampled; name it");
            let skipped = nodes.drain(SAMPLED_MAX..);
            snapshot
                .exam
                .failed
                .extend(skipped.map(|it| (it.0.clone(), reason.clone())));
        }
        if let Exam::Traffic(senders) = exam {
            nodes.sort_by_key(|it| !senders.iter().take(SAMPLED_MAX).any(|name| name == it.0));
            nodes.truncate(SAMPLED_MAX);
        }
        if let Exam::Doctor(_, Step::Open) = exam {
            let expiries = self
                .nodes
                .iter()
                .filter_map(|(name, it)| Some((name.to_string(), it.tls.as_ref()?.peer_expiry()?)));
            snapshot.exam.expiries = expiries.collect();
        }
        let ring = Vec::from_iter(self.nodes.keys());
        let visits = nodes.into_iter().filter_map(|(name, _)| {
            let node = NodeName::from(name.as_str());
            let peers = match pairs {
                Some(pairs) => {
                    let own = pairs.iter().filter(|it| it.0 == *name);
                    Vec::from_iter(own.map(|it| NodeName::from(it.1.as_str())))
                }
                None => {
                    let near = neighbours(ring.binary_search(&&node).ok()?, ring.len());
                    Vec::from_iter(near.iter().filter_map(|it| ring.get(*it).copied().cloned()))
                }
            };
            Some(Visit {
                job: self.job(exam, &node, &peers, snapshot)?,
                orders: self.nodes.get(&node)?.mail.orders.clone(),
                node: name.clone(),
            })
        });
        visits.collect()
    }

    /// Returns a visit for each node of this controller with a socket that a trace asks about.
    pub(super) fn plan_probes(&self, snapshot: &Facts) -> Vec<Visit> {
        let mut by_node = BTreeMap::<_, Vec<_>>::new();
        for path in snapshot.trace.iter().flat_map(|it| &it.paths) {
            if let (Some(node), Some(socket), Some(probe)) =
                (path.nodes.last(), &path.socket, &path.probe)
            {
                by_node
                    .entry(node)
                    .or_default()
                    .push((socket.clone(), probe.clone()));
            }
        }
        let visits = by_node.into_iter().filter_map(|(node, probes)| {
            snapshot
                .nodes
                .get(node)
                .filter(|it| it.has_switch && it.trouble.is_none())?;
            Some(Visit {
                node: node.clone(),
                orders: self
                    .nodes
                    .get(&NodeName::from(node.as_str()))?
                    .mail
                    .orders
                    .clone(),
                job: Job::Listeners(probes),
            })
        });
        visits.collect()
    }

    fn job(
        &self,
        exam: &Exam,
        node: &NodeName,
        peers: &[NodeName],
        snapshot: &Facts,
    ) -> Option<Job> {
        let compiler = self.compiler.as_deref();
        Some(match exam {
            Exam::Identify(_) => return None,
            Exam::Traffic(senders) => {
                let senders = senders.iter().take(SAMPLED_MAX);
                Job::Traffic(
                    senders
                        .filter_map(|it| Some((it.clone(), self.observer.address_of(it)?)))
                        .collect(),
                )
            }
            Exam::Drops { sample, .. } => Job::Sample(
                (*sample)?,
                compiler?.drop_taps(node, &MISSES.map(|it| it.0), &DENIALS),
            ),
            Exam::Flows(selection) => {
                // Groups that wait for their pace would look like drift.
                self.nodes.get(node)?.mail.flows.wake();
                let state = compiler?.desired(node)?;
                let title = |key| {
                    self.observer
                        .title(&compiler?.only_subject_of_flow(node, key)?)
                };
                Job::Compare(Compiled {
                    flows: state
                        .flows()
                        .map(|it| (it.clone(), title(it.key())))
                        .collect(),
                    groups: state.groups().clone(),
                    object: snapshot.exam.object.clone(),
                    is_drift_only: selection.is_drift_only,
                })
            }
            Exam::Capture(id, step, capture) => Job::Capture(*id, *step, capture.clone()),
            Exam::Doctor(id, step) => {
                let peers = peers.iter().filter(|_| *step == Step::Poll);
                let probes = peers.flat_map(|peer| self.probes(node, peer)).collect();
                Job::Probe {
                    id: *id,
                    step: *step,
                    mtu: snapshot.exam.mtu,
                    probes,
                }
            }
        })
    }

    /// Returns a small and a full probe for each way from one node to another.
    fn probes(&self, from: &NodeName, to: &NodeName) -> Vec<Probe> {
        let Some(compiler) = self.compiler.as_deref().filter(|it| has_tunnels(it)) else {
            return Vec::new();
        };
        let tunnelled = [SMALL_PROBE, self.cluster.pod_mtu()].into_iter();
        let tunnelled = tunnelled.filter_map(|length| compiler.tunnel_probe(from, to, length));
        let direct = self.cluster.direct_mtu().into_iter();
        let direct = direct.flat_map(|mtu| [SMALL_PROBE, mtu]);
        let direct = direct.flat_map(|length| direct_probes(compiler, [from, to], length));
        let all = tunnelled.map(|it| (from.to_string(), it)).chain(direct);
        Vec::from_iter(all.map(|(sender, packet)| ((sender, to.to_string()), packet)))
    }
}

/// The positions near one in a ring. Up to 9 nodes these are all others; beyond that, the work
/// grows only with the number of nodes.
fn neighbours(own: usize, all: usize) -> BTreeSet<usize> {
    (1..all.min(5))
        .flat_map(|distance| [(own + distance) % all, (own + all - distance) % all])
        .collect()
}

/// Number of nodes that one replica samples at once.
const SAMPLED_MAX: usize = 20;
/// Payload of a probe that fits any network, in bytes.
const SMALL_PROBE: u16 = 64;
