//! The stages of a run, in order, inside the sandbox.
//!
//! ```text
//! nodes ─▶ manifests ─▶ weft run ─▶ pods ─▶ topology ─▶ matrix ─▶ services ─▶ tunnels ─▶ one pod added and removed ─▶ (--failover) ─▶ (--keep) ─▶ shutdown
//! ```
//!
//! A signal or a failure ends the current stage. The shutdown follows in any case.
//!
//! The *fabric* is the set of simulated nodes, each with a real Open vSwitch. The *kubelet* is a
//! stand-in that starts a pod for each pod's port in the northbound database. Both come from the
//! crate `weft-fabric`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use futures::future::try_join_all;
use tokio_util::sync::CancellationToken;
use weft_fabric::{
    expectation::{PodFacts, is_expected},
    fabric::{Fabric, FabricConfig, Step},
    kubelet::{Kubelet, PodState, Pods, running},
    management::{Management, Transport},
    node::{BR_INT, Datapath, RUN},
    patience::scaled,
    pod::Pod,
    probe::{Probe, probe_all, reach},
    sandbox,
    switch::{changed, flows},
};
use weft_northd::index::Object;
use weft_northd::internal::is_ignored;
use weft_schema::internal::kinds::NOT_SWITCHED_ON;
use weft_schema::nb::{Shown, show};

use super::{
    failover,
    manifests::{self, Manifests, Reader},
    matrix,
    policies::Policies,
    process::WeftRun,
    progress::Progress,
    report::{Pair, Pod as PodRow, Report},
    services, way,
};
use crate::{arguments::Demo, tables, terminal};

/// How the run ended.
#[derive(Debug)]
pub(super) enum Ending {
    /// All stages were completed.
    Done,
    /// A signal ended it early.
    Interrupted,
    /// A stage failed.
    Failed(anyhow::Error),
}

/// Runs all stages, then shuts everything down.
///
/// `on_result` is called as soon as the report is complete. With `--keep` that is long before the
/// end.
pub(super) async fn run(
    arguments: Demo,
    progress: Progress,
    on_result: impl Fn(&Report),
    cancel: CancellationToken,
) -> (Report, Ending) {
    let mut report = Report {
        nodes: Vec::from_iter((1..=arguments.nodes).map(|number| format!("n{number}"))),
        ..Report::default()
    };
    let mut started = None;
    let ending = tokio::select! {
        biased;
        () = cancel.cancelled() => Ending::Interrupted,
        outcome = start(&arguments, progress, &mut report, &mut started, on_result) => match outcome {
            Ok(()) => Ending::Done,
            Err(error) => Ending::Failed(error),
        },
    };
    let is_complete = started.as_ref().is_some_and(|it| it.is_complete);
    let begin = Instant::now();
    if let Some(stages) = started {
        stages.shut_down().await;
    }
    progress.line("");
    progress.done("down", begin.elapsed(), "nothing is left behind");
    match ending {
        Ending::Interrupted if is_complete => (report, Ending::Done),
        _ => (report, ending),
    }
}

/// Starts the nodes, weft and the kubelet, then runs the other stages. The caller shuts `started`
/// down, also if it cancels this function.
async fn start<'a>(
    arguments: &'a Demo,
    progress: Progress,
    report: &'a mut Report,
    started: &mut Option<Stages<'a>>,
    on_result: impl Fn(&Report),
) -> Result<()> {
    let fabric = Arc::new(nodes(arguments.nodes, progress).await?);
    let directory = Path::new(RUN);
    let manifests =
        Manifests::prepare(directory.join("manifests"), arguments.manifests.as_deref())?;
    let reader = Arc::new(Reader::new(manifests.directory()));
    let objects = reader.objects()?;
    let management = Management::open(&fabric, Transport::Tls);
    let detail = "a certificate per node; ovsdb-server listens on pssl:6640 of each";
    let management = progress.step("TLS", detail, management).await?;
    let options = failover::options(arguments);
    let weft = WeftRun::start(manifests.directory(), &management, directory, &options);
    let detail = format!("northbound database at {RUN}/nb.sock");
    let weft = progress.step("weft run", &detail, weft).await?;
    let northbound = weft.northbound().clone();
    let stages = started.insert(Stages {
        arguments,
        progress,
        report,
        manifests,
        weft,
        kubelet: Kubelet::start(Arc::clone(&fabric), northbound, reader.ports_of()),
        policies: Policies::default(),
        warned: BTreeSet::new(),
        is_complete: false,
    });
    stages.go(&fabric, &objects, on_result).await
}

async fn nodes(count: u8, progress: Progress) -> Result<Fabric> {
    let config = FabricConfig {
        nodes: count,
        ..FabricConfig::default()
    };
    let begin = Instant::now();
    let done = |name: &str, detail: String| progress.done(name, begin.elapsed(), &detail);
    let fabric = Fabric::start(&config, |step| match step {
        Step::Underlay => done("underlay", format!("MTU {}", config.underlay_mtu)),
        Step::Node {
            name,
            address,
            datapath,
        } => {
            let engine = match datapath {
                Datapath::Kernel => "kernel datapath",
                Datapath::Userspace => "userspace datapath",
            };
            done(
                &format!("node {name}"),
                format!("ovsdb-server and ovs-vswitchd, {engine}, tunnel address {address}"),
            );
        }
        Step::Ready => {}
    });
    fabric.await
}

/// A run after weft and the kubelet have started.
struct Stages<'a> {
    arguments: &'a Demo,
    progress: Progress,
    report: &'a mut Report,
    manifests: Manifests,
    weft: WeftRun,
    kubelet: Kubelet,
    policies: Policies,
    /// Warnings of weft that were printed already.
    warned: BTreeSet<String>,
    /// True if all results are known, and only `--keep` delays the end.
    is_complete: bool,
}

impl Stages<'_> {
    async fn go(
        &mut self,
        fabric: &Fabric,
        objects: &[Object],
        on_result: impl Fn(&Report),
    ) -> Result<()> {
        let progress = self.progress;
        let facts = manifests::facts(objects);
        let pods = self.pods(&facts).await?;
        self.topology().await?;
        if pods.is_empty() {
            progress.notice("the manifests have no pods, so there is nothing to probe");
        } else {
            self.policies = Policies::read(objects, &pods)?;
            self.reachability(&pods, &facts).await;
            self.services(objects, &pods, &facts).await?;
            progress.heading("path between nodes: packets that each node received from its tunnel");
            progress.line(format_args!(
                "  {} pings for each pair: the receiver's node counts the requests, the sender's node the replies",
                way::PINGS
            ));
            progress.text(&way::trace(fabric, &pods, self.report, progress.colour()).await?);
            self.add_and_remove(fabric, &pods, &facts).await?;
        }
        if self.arguments.failover {
            self.report.failover = Some(failover::show(fabric, &self.weft, progress).await?);
        }
        // `weft suggest` would take the probes for the connections of an application.
        if self.arguments.keep && !pods.is_empty() {
            self.weft.clear_record().await?;
        }
        progress.line("");
        progress.text(&matrix::summary(self.report, progress.colour()));
        self.report.update_ok();
        self.is_complete = true;
        on_result(self.report);
        if self.arguments.keep {
            self.keep(&pods).await?;
        }
        Ok(())
    }

    /// Waits until the pods of the manifests run. A pod without a port is reported and left out.
    async fn pods(&mut self, facts: &BTreeMap<String, PodFacts>) -> Result<Vec<Arc<Pod>>> {
        let progress = self.progress;
        let (kubelet, weft) = (&self.kubelet, &mut self.weft);
        let has_all = weft.settle();
        let begin = Instant::now();
        let waited = async {
            if facts.is_empty() {
                return Ok(vec![]);
            }
            let all_run = |pods: &Pods| {
                facts
                    .keys()
                    .all(|name| matches!(pods.get(name), Some(PodState::Running(_))))
            };
            tokio::select! {
                pods = kubelet.wait(scaled(PODS_PATIENCE), all_run) => pods,
                // Some pods have no port: the others are enough once all of them run.
                pods = settled(kubelet) => Ok(pods),
                outcome = no_pod_starts(kubelet, has_all) => outcome.map(|()| vec![]),
            }
        };
        let pods = tokio::select! {
            pods = waited => pods,
            error = weft.failed() => Err(error),
        };
        let pods = pods.inspect_err(|_| self.warn())?;
        let detail = format!("{} attached and configured", pods.len());
        progress.done("pods", begin.elapsed(), &detail);
        let begin = Instant::now();
        self.weft.settle().await?;
        progress.done("flows", begin.elapsed(), "acknowledged by every node");
        let problems = self.weft.problems().await?;
        self.report.skips_cilium = problems.iter().any(|it| it.contains(NOT_SWITCHED_ON));
        let refusals = problems.iter().filter(|it| !is_ignored(it));
        self.report.refused = refusals.map(|it| self.for_user(it)).collect();
        self.warn();
        self.report.pods = facts
            .keys()
            .map(|name| {
                let pod = pods.iter().find(|pod| pod.name() == name);
                let ips = pod.map(|pod| pod.addresses()).unwrap_or_default();
                PodRow {
                    name: name.clone(),
                    node: pod.map(|pod| pod.node().name().to_owned()),
                    ips,
                }
            })
            .collect();
        if pods.is_empty() && !facts.is_empty() {
            bail!("weft gave no port to any of the {} pods", facts.len());
        }
        for missing in self.report.pods.iter().filter(|pod| pod.node.is_none()) {
            let name = &missing.name;
            progress.notice(&format!("{name} has no port; see weft's warning above"));
        }
        Ok(pods)
    }

    /// Prints the new warnings of weft.
    fn warn(&mut self) {
        for line in self.weft.warnings() {
            // The result has a line for these, with advice that fits the demo.
            if !line.contains(NOT_SWITCHED_ON) && self.warned.insert(line.clone()) {
                self.progress.notice(&self.for_user(&line));
            }
        }
    }

    /// Returns a message of weft with the user's directory in place of its copy.
    fn for_user(&self, line: &str) -> String {
        let Some(given) = &self.arguments.manifests else {
            return line.to_owned();
        };
        let [copy, given] = [self.manifests.directory(), given].map(|it| it.display().to_string());
        line.replace(&copy, &given)
    }

    async fn topology(&self) -> Result<()> {
        let mut rows = Shown::default();
        let add = |table, uuid, row| Ok(rows.add(table, uuid, &row)?);
        tables::read(self.weft.northbound(), Shown::TABLES, add).await?;
        self.progress.heading("weft show");
        self.progress.text(&show(&rows));
        Ok(())
    }

    async fn reachability(&mut self, pods: &[Arc<Pod>], facts: &BTreeMap<String, PodFacts>) {
        let mut probes = self.arguments.probe.clone();
        let mut seen = BTreeSet::new();
        probes.retain(|probe| seen.insert(*probe));
        let begin = Instant::now();
        let mut outcomes = probe_all(pods, &probes).await;
        let by_name: BTreeMap<&str, &Arc<Pod>> = pods.iter().map(|pod| (pod.name(), pod)).collect();
        // The probes ran concurrently, which makes them slow. One at a time gives the true
        // round-trip time.
        for outcome in outcomes
            .iter_mut()
            .filter(|outcome| outcome.rtt.is_some())
            .take(TIMED_MAX)
        {
            if let (Some(from), Some(to)) = (
                by_name.get(outcome.from.as_str()),
                by_name.get(outcome.to.as_str()),
            ) {
                let again = reach(from, to, outcome.probe, outcome.family).await;
                outcome.rtt = outcome.rtt.into_iter().chain(again).min();
            }
        }
        let took = begin.elapsed();
        let nothing = PodFacts::default();
        let facts_of = |name: &str| facts.get(name).unwrap_or(&nothing);
        for outcome in outcomes {
            let (from, to) = (outcome.from, outcome.to);
            let (probe, family, rtt) = (outcome.probe, outcome.family, outcome.rtt);
            self.report.pairs.push(Pair {
                expected: is_expected(facts_of(&from), facts_of(&to), probe)
                    && self.policies.pass(&from, &to, probe, family),
                proto: probe.protocol(),
                port: probe.port(),
                family,
                reached: rtt.is_some(),
                rtt_us: rtt.map(|rtt| u64::try_from(rtt.as_micros()).unwrap_or(u64::MAX)),
                from,
                to,
            });
        }
        let progress = self.progress;
        let detail = format!("{} from pod to pod", self.report.pairs.len());
        progress.line("");
        progress.done("probes", took, &detail);
        progress.heading("reachability between pods");
        let width = terminal::width_of(&std::io::stdout()).map_or(WIDTH, |it| it.min(WIDTH));
        let text = matrix::render(self.report, &probes, progress.colour(), width);
        progress.text(&text);
    }

    /// Probes every port of every Service from every pod, if there are Services.
    async fn services(
        &mut self,
        objects: &[Object],
        pods: &[Arc<Pod>],
        facts: &BTreeMap<String, PodFacts>,
    ) -> Result<()> {
        let routers = manifests::routers(objects);
        let router_of = |namespace: &str| routers.get(namespace).cloned().flatten();
        let known = pods
            .iter()
            .filter_map(|pod| Some((pod.name(), (pod.addresses(), facts.get(pod.name())?))));
        let running = services::Running {
            pods: known.collect(),
            services: services::addresses(self.weft.northbound()).await?,
        };
        let services = services::facts(objects, router_of, &running);
        if services.is_empty() {
            return Ok(());
        }
        let begin = Instant::now();
        self.report.services =
            services::probe(pods, facts, &self.policies, &services, &running.services).await;
        let progress = self.progress;
        progress.line("");
        let (ports, pods) = (services.len(), pods.len());
        let detail = format!("{ports} ports of Services, probed from {pods} pods");
        progress.done("services", begin.elapsed(), &detail);
        progress.heading("Services and the pods that answer for them");
        progress.text(&services::render(&self.report.services, progress.colour()));
        Ok(())
    }

    /// Adds a pod and removes it again, each by changing a file.
    async fn add_and_remove(
        &mut self,
        fabric: &Fabric,
        pods: &[Arc<Pod>],
        facts: &BTreeMap<String, PodFacts>,
    ) -> Result<()> {
        let progress = self.progress;
        progress.heading("one pod added and removed");
        // Namespaces on the cluster router come first: there, a new pod changes no flows on other
        // nodes.
        let is_on_cluster = |pod: &&Arc<Pod>| {
            facts
                .get(pod.name())
                .is_some_and(|facts| facts.router.is_none())
        };
        let (first, then): (Vec<_>, Vec<_>) = pods.iter().partition(is_on_cluster);
        let mut tried = BTreeSet::new();
        for peer in first.into_iter().chain(then) {
            let namespace = peer
                .name()
                .split_once('/')
                .context("a pod's name has a namespace")?
                .0;
            if !self.policies.lets_ping_new_pod(peer.name()) || !tried.insert(namespace) {
                continue;
            }
            let name = (0..)
                .map(|number: u32| match number {
                    0 => ADDED_POD.to_owned(),
                    _ => format!("{ADDED_POD}-{number}"),
                })
                .find(|name| !facts.contains_key(&format!("{namespace}/{name}")))
                .context("a free name")?;
            if self
                .add_and_remove_in(fabric, peer, namespace, &name)
                .await?
            {
                return Ok(());
            }
        }
        progress.line("  no namespace has a free address for another pod, and lets it answer");
        Ok(())
    }

    /// Adds a pod to the namespace of `peer` and removes it again. Returns false if weft gave the
    /// new pod no port; the warning was printed.
    async fn add_and_remove_in(
        &mut self,
        fabric: &Fabric,
        peer: &Arc<Pod>,
        namespace: &str,
        pod: &str,
    ) -> Result<bool> {
        let (manifests, weft, kubelet) = (&self.manifests, &mut self.weft, &self.kubelet);
        let progress = self.progress;
        let name = format!("{namespace}/{pod}");
        let before = all_flows(fabric).await?;
        let begin = Instant::now();
        manifests.add_pod(namespace, pod)?;
        let is_there = |pods: &Pods| matches!(pods.get(&name), Some(PodState::Running(_)));
        let warning = weft.warning_with(format!("Pod {name}: "));
        let now = tokio::select! {
            now = kubelet.wait(scaled(CHANGE_PATIENCE), is_there) => now?,
            warning = warning => {
                progress.notice(&warning);
                self.warned.insert(warning);
                manifests.remove_pod()?;
                return Ok(false);
            }
            error = weft.failed() => return Err(error),
        };
        let attached = begin.elapsed();
        let added = now
            .iter()
            .find(|pod| pod.name() == name)
            .context("the added pod runs")?;
        let Some(family) = way::common_family(peer, added) else {
            bail!("{name} has no address of a family that {} has", peer.name());
        };
        let mut rtt = reach(peer, added, Probe::Icmp, family).await;
        if rtt.is_none() {
            // A pod starts when its own node has the flows. Another node may need some too, if
            // this is the namespace's first pod there.
            weft.settle().await?;
            rtt = reach(peer, added, Probe::Icmp, family).await;
        }
        let first_ping = begin.elapsed();
        if rtt.is_none() {
            bail!(
                "{name} was added on {} and does not answer {}",
                added.node().name(),
                peer.name()
            );
        }
        weft.settle().await?;
        let after = all_flows(fabric).await?;
        progress.line(format_args!(
            "  + {name} on {}: attached after {} ms, first ping from {} answered after {} ms",
            added.node().name(),
            attached.as_millis(),
            peer.name(),
            first_ping.as_millis(),
        ));
        progress.line(flows_changed(&before, &after));

        let begin = Instant::now();
        manifests.remove_pod()?;
        kubelet
            .wait(scaled(CHANGE_PATIENCE), |pods| !pods.contains_key(&name))
            .await?;
        weft.settle().await?;
        let gone = begin.elapsed();
        let last = all_flows(fabric).await?;
        progress.line(format_args!(
            "  - {name}: removed from every node after {} ms",
            gone.as_millis()
        ));
        progress.line(flows_changed(&after, &last));
        Ok(true)
    }

    async fn keep(&mut self, pods: &[Arc<Pod>]) -> Result<()> {
        let progress = self.progress;
        // From outside, the sandbox's files are below the root directory of its init process.
        let inside = sandbox::host_pid()
            .map(|pid| format!("/proc/{pid}/root"))
            .unwrap_or_default();
        progress.heading("running until Ctrl-C; try as root");
        progress.line(format_args!(
            "  ovn-nbctl --db=unix:{inside}{RUN}/nb.sock show"
        ));
        let by_name = |name: &str| pods.iter().find(|pod| pod.name() == name);
        // The suggested ping should get an answer, so it uses two pods that reached each other, if
        // there are any.
        let reached = self.report.pairs.iter().find(|pair| pair.reached);
        let from = reached.map_or(pods.first(), |pair| by_name(&pair.from));
        if let Some(from) = from {
            let netns = from.netns().path().display();
            progress.line(format_args!("  nsenter --net={inside}{netns} ip address"));
            let address = reached.and_then(|pair| by_name(&pair.to)?.address(pair.family));
            if let Some(address) = address {
                progress.line(format_args!(
                    "  nsenter --net={inside}{netns} ping {address}"
                ));
            }
        }
        progress.line(format_args!(
            "  ovs-ofctl -O OpenFlow15 dump-flows unix:{inside}{RUN}/n1/{BR_INT}.mgmt"
        ));
        let weft = std::env::current_exe()?;
        let trace = reached.map(|pair| format!("trace {} {}", pair.from, pair.to));
        for command in ["status"].into_iter().chain(trace.as_deref()) {
            progress.line(format_args!(
                "  {} {command} --socket {inside}{RUN}/status.sock",
                weft.display()
            ));
        }
        let directory = match &self.arguments.manifests {
            Some(given) => given.display().to_string(),
            None => format!("{inside}{}", self.manifests.directory().display()),
        };
        progress.line(format_args!(
            "  edit, add or remove a file in {directory}: the network follows"
        ));
        progress.line(format_args!("  less {inside}{RUN}/weft.log"));
        if let Ok(address) = std::env::var(super::PAGE) {
            progress.line(format_args!("  in a browser: {address}"));
        }
        self.follow().await
    }

    /// Prints added and removed pods and the warnings of weft, until a signal or a failure.
    async fn follow(&mut self) -> Result<()> {
        let mut pods = self.kubelet.pods();
        let mut known = names(&pods.borrow_and_update());
        let mut look = tokio::time::interval(LOOK);
        loop {
            tokio::select! {
                error = self.weft.failed() => return Err(error),
                changed = pods.changed() => changed.context("the kubelet has ended")?,
                _ = look.tick() => {}
            }
            self.warn();
            let now = names(&pods.borrow_and_update());
            for (name, node) in now.iter().filter(|(name, _)| !known.contains_key(*name)) {
                self.progress.line(format_args!("  + {name} on {node}"));
            }
            for name in known.keys().filter(|name| !now.contains_key(*name)) {
                self.progress.line(format_args!("  - {name}"));
            }
            known = now;
        }
    }

    /// Stops the pods, then weft. The nodes and everything else end with the sandbox.
    async fn shut_down(self) {
        // Stops copying the user's changes.
        drop(self.manifests);
        let stopped = tokio::time::timeout(scaled(DOWN_PATIENCE), self.kubelet.stop()).await;
        if stopped.is_err() {
            tracing::warn!("pods were not removed in time; they end with the sandbox");
        }
        self.weft.stop().await;
    }
}

/// Waits until there are pods, all run, and none has changed for [`CALM`]. Returns them.
async fn settled(kubelet: &Kubelet) -> Vec<Arc<Pod>> {
    let mut pods = kubelet.pods();
    loop {
        if tokio::time::timeout(CALM, pods.changed()).await.is_err() {
            let now = pods.borrow_and_update();
            if !now.is_empty()
                && now
                    .values()
                    .all(|state| matches!(state, PodState::Running(_)))
            {
                return running(&now);
            }
        }
    }
}

/// Returns once weft has processed all manifests and no pod has started.
async fn no_pod_starts(kubelet: &Kubelet, has_all: impl Future<Output = Result<()>>) -> Result<()> {
    has_all.await?;
    let mut pods = kubelet.pods();
    while tokio::time::timeout(CALM, pods.changed()).await.is_ok()
        || !pods.borrow_and_update().is_empty()
    {}
    Ok(())
}

async fn all_flows(fabric: &Fabric) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let all = fabric
        .nodes()
        .iter()
        .map(|node| async move { anyhow::Ok((node.name().to_owned(), flows(node).await?)) });
    Ok(try_join_all(all).await?.into_iter().collect())
}

fn flows_changed(
    before: &BTreeMap<String, BTreeSet<String>>,
    after: &BTreeMap<String, BTreeSet<String>>,
) -> String {
    let nothing = BTreeSet::new();
    let one = |(node, flows): (&String, &BTreeSet<String>)| {
        let (added, removed) = changed(before.get(node).unwrap_or(&nothing), flows);
        format!("{node} +{added} -{removed}")
    };
    let nodes = Vec::from_iter(after.iter().map(one));
    format!("    flows changed: {}", nodes.join(", "))
}

fn names(pods: &Pods) -> BTreeMap<String, String> {
    running(pods)
        .iter()
        .map(|pod| (pod.name().to_owned(), pod.node().name().to_owned()))
        .collect()
}

/// Maximum number of probes that are repeated to measure their round-trip time.
const TIMED_MAX: usize = 500;
/// Width of the matrix in columns.
const WIDTH: usize = 100;
/// Time limit for starting the pods of the manifests.
const PODS_PATIENCE: Duration = Duration::from_secs(60);
/// After this time without a change, no pod is expected to start.
const CALM: Duration = Duration::from_secs(2);
const CHANGE_PATIENCE: Duration = Duration::from_secs(20);
const DOWN_PATIENCE: Duration = Duration::from_secs(3);
/// Interval at which weft's log is read with `--keep`.
const LOOK: Duration = Duration::from_millis(500);
const ADDED_POD: &str = "newcomer";
