//! Applies the reports of the nodes' tasks to the cluster's state, the status and the observer.
//!
//! Invariant: the reports of a node are applied in their order, and those of its earlier tasks are
//! ignored.

use std::time::{Duration, Instant};

use weft_compiler::NodeName;
use weft_compiler::internal::bfd_row;
use weft_inspect::internal::{connections, set_connections, set_faults, set_verdicts};

use super::{Main, now, queries};
use crate::cluster::{Attempt, ClusterEvent};
use crate::node::{NodeReport, Report};
use crate::session::RefusedKey;
use crate::status::HostStatus;

impl Main {
    /// Applies a report and some that wait behind it, so that the state is published once for all.
    pub(super) fn take_reports(&mut self, first: NodeReport) {
        self.take_report(first);
        let began = Instant::now();
        while began.elapsed() < BATCH_TIME
            && let Ok(report) = self.incoming.try_recv()
        {
            self.take_report(report);
        }
    }

    /// Applies a report, or defers it until the compilation has ended. A report of refused flows
    /// has to wait, because only the compiler knows the objects that the flows belong to.
    pub(super) fn take_report(&mut self, received: NodeReport) {
        // The later of two reports must also be applied later.
        let mut deferred = self.deferred.iter();
        let is_after_deferred = deferred.any(|before| before.node == received.node);
        let waits = match &received.report {
            Report::Refused(refusals) => !refusals.is_empty() || is_after_deferred,
            Report::Acknowledged(_) => is_after_deferred,
            _ => false,
        };
        if waits && self.compiler.is_none() {
            self.deferred.push(received);
            return;
        }
        let NodeReport {
            node,
            incarnation,
            report,
        } = received;
        if self
            .nodes
            .get(&node)
            .is_none_or(|tasks| tasks.incarnation != incarnation)
        {
            return;
        }
        self.touched.insert(node.clone());
        let status = self.current.nodes.entry(node.to_string()).or_default();
        match report {
            Report::Facts(facts, claims) => {
                self.handle(ClusterEvent::Facts(node.clone(), facts, claims));
                self.set_host(&node, None);
            }
            Report::OvsdbConnected(is) => {
                status.ovsdb = is;
                if is {
                    status.trouble.clear();
                }
                self.observer
                    .set_reachable(&node, queries::is_reachable(status), now().epoch_ms);
                self.handle(ClusterEvent::Connected(node, is));
            }
            Report::Counters(counters, requests) => {
                self.observer.counted(&node, counters, now().epoch_ms);
                weft_inspect::internal::dropped_requests(&mut self.observer, &node, requests);
            }
            Report::Record(tally, readers) => {
                self.take_tally(&node, &tally);
                for reader in readers {
                    let _caller_is_gone = reader.send(());
                }
            }
            Report::Resolved(answers) => {
                for it in answers {
                    let port = (&node, it.ofport);
                    connections::resolved(&mut self.observer, port, &it.name, &it.addresses);
                }
            }
            Report::Requests(reports) => {
                for (ofport, report) in reports {
                    let port = (&node, ofport);
                    connections::requested(&mut self.observer, port, &report, now().epoch_ms);
                }
            }
            Report::Repaired(flows) => self.observer.repaired(&node, flows, now().epoch_ms),
            Report::Trouble(reason) => {
                status.trouble = reason;
                if !status.trouble.is_empty() {
                    self.handle(ClusterEvent::Attempt(node, Attempt::DatabaseFailed));
                }
            }
            Report::Queued => self.handle(ClusterEvent::Attempt(node, Attempt::SwitchQueued)),
            Report::Faults(faults) => set_faults(&mut self.observer, &node, faults),
            Report::Connections(used) => set_connections(&mut self.observer, &node, used),
            Report::Uplinks(uplinks) => self.handle(ClusterEvent::Uplinks(node, uplinks)),
            Report::Readiness(readiness) => self.handle(ClusterEvent::Readiness(node, readiness)),
            Report::Offer(offer) => self.handle(ClusterEvent::Offer(node, offer)),
            Report::Hearing(hearing) => self.handle(ClusterEvent::Hearing(node, hearing)),
            // The results of the node's BFD sessions, with next hops and with gateway nodes.
            Report::Verdicts(mut all) => {
                let of_hops = all.extract_if(.., |watched, _| bfd_row(watched).is_some());
                let up = of_hops.filter(|it| it.1).filter_map(|it| bfd_row(&it.0));
                self.handle(ClusterEvent::NextHopsUp(node.clone(), up.collect()));
                set_verdicts(&mut self.observer, &node, all, now().epoch_ms);
            }
            Report::Recovered(gateway) => self.report_recovery(&gateway, &node),
            Report::Link(link) => {
                status.openflow = link == crate::cluster::Link::Up;
                self.observer
                    .set_reachable(&node, queries::is_reachable(status), now().epoch_ms);
                self.observer.set_silence(&node, None, now().epoch_ms);
                self.handle(ClusterEvent::Link(node, link));
            }
            Report::Silent(silence) => self.observer.set_silence(&node, silence, now().epoch_ms),
            Report::Refused(refused) => {
                // While a compilation has the compiler, only empty lists get here.
                let compiler = self.compiler.as_deref();
                let subject_of = |key: &RefusedKey| match key {
                    RefusedKey::Flow(key) => compiler?.subject_of_flow(&node, key),
                    RefusedKey::Group(id) => compiler?.subject_of_group(*id),
                };
                let ports = self
                    .refusals
                    .replace(&node, &refused, subject_of, Instant::now());
                status.refused = self.refusals.list(&node);
                self.handle(ClusterEvent::Refused(node, ports));
            }
            Report::Endpoints(endpoints) => self.handle(ClusterEvent::Judged(node, endpoints)),
            Report::VirtualParents(parents) => {
                self.handle(ClusterEvent::VirtualParents(node, parents))
            }
            Report::Host(found) => self.set_host(&node, Some(found)),
            Report::Acknowledged(generation) => {
                status.acknowledged = generation;
                self.observer
                    .acknowledged(&node, generation, now().epoch_ms);
                self.handle(ClusterEvent::Acknowledged(node, generation));
            }
            Report::Progress {
                flows,
                groups,
                totals,
            } => {
                status.flows_desired = flows.desired;
                status.flows_installed = flows.installed;
                status.flows_refused = flows.refused;
                status.groups_installed = groups.installed;
                status.changes = totals.changes;
                status.bundles = totals.bundles;
                status.reads = totals.reads;
                // At the start, a node reports its ports before the database has the host's. Its
                // first flows follow later.
                self.set_host(&node, None);
            }
        }
    }

    /// Updates the status of a node's host, and logs when it stops answering. `found` is the result
    /// of a probe.
    fn set_host(&mut self, node: &NodeName, found: Option<HostStatus>) {
        let has_host = self.cluster.has_host(node);
        let Some(status) = self.current.nodes.get_mut(node.as_str()) else {
            return;
        };
        let next = match (has_host, found) {
            (None, _) => HostStatus::Unknown,
            (Some(false), _) => HostStatus::Missing,
            (Some(true), Some(found)) => found,
            (Some(true), None) if status.host == HostStatus::Missing => HostStatus::Unknown,
            (Some(true), None) => return,
        };
        let before = std::mem::replace(&mut status.host, next);
        match (&before, &status.host) {
            // Another reason is no news.
            (HostStatus::Silent(_), HostStatus::Silent(_)) => {}
            (_, HostStatus::Silent(reason)) => {
                tracing::warn!(%node, "host of {node} does not answer: {reason}; weft-cni setup restores it");
            }
            (HostStatus::Silent(_), HostStatus::Answers) => {
                tracing::info!(%node, "host of {node} answers again");
            }
            _ => {}
        }
    }
}

/// Longest time for which reports keep the main loop from its other events.
const BATCH_TIME: Duration = Duration::from_micros(500);
