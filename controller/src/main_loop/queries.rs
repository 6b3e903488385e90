//! The main loop's answers to an [`Inspector`](crate::Inspector).
//!
//! The loop pauses while it answers, so each answer describes one moment. Sessions with nodes
//! continue meanwhile.
//!
//! Must not: change a flow, or end the controller because of a query.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use openflow_rs::PortNo;
use tokio::sync::{mpsc, oneshot};
use weft_compiler::NodeName;
use weft_compiler::internal::tunnel_fault;
use weft_inspect::Query;
use weft_inspect::exam::Exam;
use weft_inspect::internal::connections::find_rules_while;
use weft_inspect::internal::{Facts, Fault, NodeFacts, facts_of, set_direct_paths};
use weft_inspect::snapshot::Traffic;

use super::{Main, now};
use crate::Error;
use crate::health::{self, Health, Reach};
use crate::inspector::{Errand, Reply, Request};
use crate::status::NodeStatus;

impl Main {
    /// Answers a request. One that needs the compiler during a compilation is kept for
    /// [`Main::answer_waiting`].
    pub(super) async fn answer(&mut self, request: Request) -> Result<(), Error> {
        if request.reply.is_closed() {
            return Ok(());
        }
        if let (Query::Connections(selection), true) = (&request.query, request.is_for_readings) {
            let _caller_is_gone = request.reply.send(self.read_records(selection));
            return Ok(());
        }
        if request.query.needs_compiler() && self.compiler.is_none() {
            self.waiting.push(request);
            return Ok(());
        }
        let Request { query, reply, .. } = request;
        let exam = match &query {
            Query::Exam(exam) => Some((exam.clone(), None)),
            Query::Crossings(id, step, pairs) => {
                Some((Exam::Doctor(*id, *step), Some(pairs.clone())))
            }
            _ => None,
        };
        let mut observer = std::mem::take(&mut self.observer);
        let mut compiler = self.compiler.take();
        let answering = tokio::task::spawn_blocking(move || {
            let answer = || {
                if let Some(compiler) = compiler.as_deref_mut() {
                    let (now_ms, slice) = (now().epoch_ms, super::record::slice());
                    find_rules_while(&mut observer, Some(&query), compiler, now_ms, slice);
                }
                facts_of(&observer, &query, compiler.as_deref_mut(), now().epoch_ms)
            };
            (catch_unwind(AssertUnwindSafe(answer)), observer, compiler)
        });
        let snapshot;
        (snapshot, self.observer, self.compiler) =
            (answering.await).map_err(|error| Error::Compiler(error.to_string()))?;
        let Ok(mut snapshot) = snapshot else {
            tracing::error!("a query panicked; please report this");
            return Ok(());
        };
        self.add_refused_claims(&mut snapshot);
        self.cluster.add_problems(&mut snapshot);
        snapshot.revisions = [self.current.sb_cfg, self.current.hv_cfg];
        for (name, node) in &mut snapshot.nodes {
            if let Some(status) = self.current.nodes.get(name) {
                complete(node, status, self.cluster.is_pending(&name.as_str().into()));
            }
            let compiler = self.compiler.as_deref();
            let fault = compiler.and_then(|it| tunnel_fault(it, &name.as_str().into()));
            node.faults.extend(fault.map(Fault::Database));
        }
        self.cluster.describe_encryption(&mut snapshot);
        self.cluster.describe_migrations(&mut snapshot);
        set_direct_paths(&mut snapshot, self.cluster.direct_mtu().is_some());
        if let Some(pod) = &mut snapshot.pod {
            // Beside another pod network, that network chooses the MTU.
            let is_own =
                (self.compiler.as_deref()).is_none_or(weft_compiler::internal::has_tunnels);
            pod.mtu = Some(self.cluster.mtu_of(&pod.port)).filter(|mtu| is_own && *mtu != 0);
        }
        let exam = exam.filter(|_| snapshot.is_ready && snapshot.failure.is_none());
        let visits = match exam {
            Some((exam, pairs)) => self.plan(&exam, pairs.as_ref(), &mut snapshot),
            None => self.plan_probes(&snapshot),
        };
        let _caller_is_gone = reply.send(Reply {
            visits,
            ..self.ask_switches(snapshot)
        });
        Ok(())
    }

    /// Explains a port that is not attached although an interface claims it.
    fn add_refused_claims(&self, snapshot: &mut Facts) {
        let sentences = |port: &str| {
            let refusals = self.cluster.refused_claims(port).take(3);
            Vec::from_iter(refusals.map(|it| format!("Refused: {it}.")))
        };
        if let Some(pod) = &mut snapshot.pod {
            pod.refused_claims = sentences(&pod.port);
        }
        for path in snapshot.trace.iter_mut().flat_map(|it| &mut it.paths) {
            let notes = path.unattached_port.as_deref().map(sentences);
            if let Some(notes) = notes.filter(|it| !it.is_empty()) {
                path.notes = notes;
            }
        }
    }

    /// Answers the queries that have waited for a compilation, before the next one can start.
    pub(super) async fn answer_waiting(&mut self) -> Result<(), Error> {
        for request in std::mem::take(&mut self.waiting) {
            self.answer(request).await?;
        }
        Ok(())
    }

    fn ask_switches(&self, snapshot: Facts) -> Reply {
        let pod = snapshot.pod.as_ref();
        let traffic =
            pod.and_then(|pod| self.ask_for_traffic(pod.node.as_ref()?, pod.ofport?.into()));
        let paths = snapshot.trace.iter().flat_map(|traced| &traced.paths);
        let nodes = paths
            .flat_map(|path| &path.nodes)
            .chain(pod.and_then(|pod| pod.node.as_ref()));
        // Every bridge has its local port.
        let ask =
            |node: &String| Some((node.clone(), self.ask_for_traffic(node, PortNo::LOCAL.0)?));
        let signs_of_life = BTreeSet::from_iter(nodes)
            .into_iter()
            .filter_map(ask)
            .collect();
        Reply {
            snapshot,
            signs_of_life,
            traffic,
            ..Reply::default()
        }
    }

    /// `None` if this controller has no session with the node's switch.
    fn ask_for_traffic(&self, node: &str, port: u32) -> Option<oneshot::Receiver<Traffic>> {
        self.current
            .nodes
            .get(node)
            .filter(|it| it.openflow && it.ovsdb)?;
        let (reply, replied) = oneshot::channel();
        let tasks = self.nodes.get(&NodeName::from(node))?;
        tasks.mail.traffic.leave(|asked| asked.push((port, reply)));
        Some(replied)
    }
}

/// Answers requests while the controller waits for its first connection to the database. Never
/// ends.
pub(super) async fn answer_without_database(requests: &mut mpsc::Receiver<Errand>) {
    while let Some(errand) = requests.recv().await {
        let Errand::Query(request) = errand else {
            continue;
        };
        let snapshot = Facts::blind("the northbound database has not answered yet");
        let _caller_is_gone = request.reply.send(Reply {
            snapshot,
            ..Reply::default()
        });
    }
    std::future::pending().await
}

/// Returns whether a node answers. Of a node that another controller owns, only the database is
/// known.
pub(super) fn is_reachable(status: &NodeStatus) -> bool {
    Health::of(status).reach == Reach::Connected
}

fn complete(node: &mut NodeFacts, status: &NodeStatus, is_pending: bool) {
    node.has_switch = status.openflow;
    node.flows_desired = status.flows_desired;
    node.flows_installed = status.flows_installed;
    node.flows_refused = status.flows_refused;
    node.refused.clone_from(&status.refused);
    health::describe(node, status, is_pending);
}
