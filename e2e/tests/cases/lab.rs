//! A lab: a fabric, `weft run` with a directory of manifests, and the pods in them.
//!
//! A case calls [`run`]. It starts a lab, runs the case, and ends with the audit. After a failure
//! it prints flows, rows and logs.

use std::{
    fs,
    process::Command,
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use futures::future::try_join;
use weft_cni::netns::Netns;
use weft_e2e::{
    audit::{self, Auditor},
    internal::Strongswan,
    steady::Steady,
};
use weft_fabric::{
    fabric::{Fabric, FabricConfig},
    kubelet::{Kubelet, PodState, Pods, PortsOf},
    node::{Datapath, Node},
    node::{underlay_ipv4, underlay_ipv6},
    patience::scaled,
    pod::Pod,
    probe::{Family, Probe, reach},
    responder::{ContainerPort, Transport},
    switch,
    tap::{Direction, Tap},
};
use weft_ovsdb::Connection;

use super::{
    beside::Scheduler,
    packet::contains,
    programs::{NB, Programs, Role, Setting},
};

/// Time limit of every wait. Long enough for a busy machine.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);
/// Directory of the manifests.
pub(super) const DIRECTORY: &str = "/run/weft/manifests";
/// Makes this program behave as `weft` (see `main`).
pub(crate) const AS_WEFT: &str = "WEFT_AS_WEFT";
/// The datapath of all labs, if the row of the running case names one.
pub(crate) static DATAPATH: OnceLock<Datapath> = OnceLock::new();
/// The mode of all labs, if the running case is a twin.
pub(crate) static MODE: OnceLock<Mode> = OnceLock::new();

/// The job of weft in a lab.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// It is the pod network.
    Full,
    /// It is installed beside another one, through which the kubelet starts pods.
    Beside,
    /// The case itself installs it there, and starts pods.
    BesideByHand,
}

impl Mode {
    fn admit(self, manifests: &str) -> anyhow::Result<String> {
        match self {
            Mode::Beside => Scheduler::admit(manifests),
            Mode::Full | Mode::BesideByHand => Ok(manifests.to_owned()),
        }
    }
}

pub(super) struct Lab {
    pub fabric: Arc<Fabric>,
    pub auditor: Auditor,
    pub kubelet: Kubelet,
    pub nb: Connection,
    pub programs: Programs,
    pub mode: Mode,
    /// Only in [`Mode::Beside`].
    scheduler: Option<Scheduler>,
    /// Texts of log lines that this case provokes.
    expected: Vec<&'static str>,
}

/// Runs a case in a lab with this number of nodes and these manifests.
pub(super) async fn run(
    nodes: u8,
    manifests: &str,
    case: impl AsyncFnOnce(&mut Lab) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    run_as(Setting::Whole, nodes, manifests, case).await
}

/// Like [`run`], with the given programs and connections to the nodes.
pub(super) async fn run_as(
    setting: Setting,
    nodes: u8,
    manifests: &str,
    case: impl AsyncFnOnce(&mut Lab) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let config = FabricConfig {
        nodes,
        ..FabricConfig::default()
    };
    run_all(setting, config, manifests, case).await
}

/// Like [`run`], with the given fabric.
pub(super) async fn run_with(
    config: FabricConfig,
    manifests: &str,
    case: impl AsyncFnOnce(&mut Lab) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    run_all(Setting::Whole, config, manifests, case).await
}

/// Like [`run`], with the given programs and fabric.
pub(super) async fn run_all(
    setting: Setting,
    config: FabricConfig,
    manifests: &str,
    case: impl AsyncFnOnce(&mut Lab) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mode = MODE.get().copied().unwrap_or(Mode::Full);
    run_in((setting, mode), config, manifests, case).await
}

/// Like [`run_all`], in the given mode.
pub(super) async fn run_in(
    setting: (Setting, Mode),
    config: FabricConfig,
    manifests: &str,
    case: impl AsyncFnOnce(&mut Lab) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let config = FabricConfig {
        datapath: config.datapath.or(DATAPATH.get().copied()),
        ..config
    };
    let mut lab = Lab::start(setting, &config, manifests).await?;
    let outcome = match case(&mut lab).await {
        Ok(()) => lab.audit().await.context("audit"),
        Err(error) => Err(error),
    };
    match outcome {
        Ok(()) => lab
            .finish()
            .await
            .context("audit after removing everything"),
        Err(error) => Err(anyhow::anyhow!("{}\n{error:#}", lab.describe().await)),
    }
}

/// Extends the kernel's timeouts for connections without a handshake. On an emulated processor, one
/// change of policies can outlast the default of half a minute.
fn keep_idle_connections(node: &Node) -> anyhow::Result<()> {
    set_udp_timeouts(node, [900, 900])
}

/// Sets the seconds for which the kernel tracks an idle exchange over UDP: a short one, and a
/// stream.
pub(super) fn set_udp_timeouts(node: &Node, seconds: [u32; 2]) -> anyhow::Result<()> {
    if node.datapath() == Datapath::Userspace {
        return Ok(());
    }
    node.netns().run(|| {
        for (name, seconds) in ["udp_timeout", "udp_timeout_stream"].iter().zip(seconds) {
            let path = format!("/proc/sys/net/netfilter/nf_conntrack_{name}");
            fs::write(&path, seconds.to_string()).context(path)?;
        }
        anyhow::Ok(())
    })?
}

impl Lab {
    async fn start(
        (setting, mode): (Setting, Mode),
        config: &FabricConfig,
        manifests: &str,
    ) -> anyhow::Result<Lab> {
        let (fabric, auditor) = try_join(Fabric::start(config, |_| {}), Auditor::start()).await?;
        let fabric = Arc::new(fabric);
        for node in fabric.nodes() {
            keep_idle_connections(node)?;
        }
        fs::create_dir_all(DIRECTORY)?;
        fs::write(format!("{DIRECTORY}/case.yaml"), mode.admit(manifests)?)?;
        let programs = Programs::start((setting, mode), &fabric).await?;
        let nb = programs.northbound();
        let ports = [(Transport::Tcp, 80), (Transport::Udp, 53)]
            .map(|(transport, port)| ContainerPort { transport, port });
        let ports: PortsOf = Arc::new(move |_| ports.to_vec());
        let (kubelet, scheduler) = if mode == Mode::Beside {
            let (kubelet, scheduler) = Scheduler::start(&fabric, ports).await?;
            (kubelet, Some(scheduler))
        } else {
            (Kubelet::start(Arc::clone(&fabric), nb.clone(), ports), None)
        };
        Ok(Lab {
            fabric,
            auditor,
            kubelet,
            nb,
            programs,
            mode,
            scheduler,
            expected: Vec::new(),
        })
    }

    /// Waits until exactly these pods run and every node has their flows. Returns them in this
    /// order.
    pub(super) async fn pods<const N: usize>(
        &self,
        names: [&str; N],
    ) -> anyhow::Result<[Arc<Pod>; N]> {
        self.pods_once(names, |_| true).await
    }

    /// Like [`Lab::pods`], but also waits until each pod satisfies `is_wanted`.
    pub(super) async fn pods_once<const N: usize>(
        &self,
        names: [&str; N],
        is_wanted: impl Fn(&Pod) -> bool,
    ) -> anyhow::Result<[Arc<Pod>; N]> {
        let are_all = |pods: &Pods| {
            pods.len() == N
                && names.iter().all(|name| {
                    matches!(pods.get(*name), Some(PodState::Running(pod)) if is_wanted(pod))
                })
        };
        let running = self.kubelet.wait(scaled(PATIENCE), are_all).await?;
        self.auditor
            .flows_are_as_computed(&self.fabric, &self.nb, scaled(PATIENCE))
            .await?;
        let found = names.map(|name| running.iter().find(|pod| pod.name() == name).cloned());
        let pods: Vec<_> = found.into_iter().flatten().collect();
        pods.try_into()
            .map_err(|_| anyhow::anyhow!("a pod was removed while others started"))
    }

    /// Waits until a pod runs. Other nodes may not have its flows yet.
    pub(super) async fn await_pod(&self, name: &str) -> anyhow::Result<Arc<Pod>> {
        let runs = |state: Option<&PodState>| matches!(state, Some(PodState::Running(_)));
        let wait = self
            .kubelet
            .wait(scaled(PATIENCE), |pods| runs(pods.get(name)));
        let pods = wait.await?;
        let pod = pods.into_iter().find(|pod| pod.name() == name);
        pod.with_context(|| format!("{name} was removed"))
    }

    /// Runs commands of the real `ovn-nbctl`, one on each line, in one transaction. Spaces separate
    /// arguments. A no-break space is a space within an argument.
    pub(super) async fn nbctl(&self, commands: &str) -> anyhow::Result<String> {
        self.nbctl_with(&[], commands).await
    }

    /// Like [`Lab::nbctl`], with options for all commands.
    pub(super) async fn nbctl_with(
        &self,
        options: &[&str],
        commands: &str,
    ) -> anyhow::Result<String> {
        // ovn-nbctl does not wait until the database has started.
        self.await_database().await?;
        let mut nbctl = tokio::process::Command::new("ovn-nbctl");
        let timeout = scaled(PATIENCE).as_secs();
        nbctl
            .arg(format!("--db=unix:{NB}"))
            .arg(format!("--timeout={timeout}"))
            .args(options)
            .args(nbctl_words(commands));
        let output = nbctl.output().await.context("ovn-nbctl")?;
        if !output.status.success() {
            bail!(
                "ovn-nbctl: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            );
        }
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Waits until the database answers.
    async fn await_database(&self) -> anyhow::Result<()> {
        match self.nb.transact(Vec::new()).await {
            // Just after a restart, the client may still have had its connection to the old server.
            Err(weft_ovsdb::Error::Disconnected { .. }) => self.nb.transact(Vec::new()).await?,
            answer => answer?,
        };
        Ok(())
    }

    /// Writes a manifest file, or removes it if it exists.
    pub(super) fn write(&self, file: &str, manifests: Option<&str>) -> anyhow::Result<()> {
        let path = format!("{DIRECTORY}/{file}.yaml");
        match manifests {
            // Renamed into place, so that the watcher never sees half a file.
            Some(text) => {
                fs::write(format!("/run/weft/{file}.new"), self.mode.admit(text)?)?;
                fs::rename(format!("/run/weft/{file}.new"), path)?;
            }
            None if fs::exists(&path)? => fs::remove_file(path)?,
            None => {}
        }
        self.scheduler.iter().try_for_each(Scheduler::read)
    }

    /// Counts the bundles that each node has acknowledged, according to the log.
    pub(super) fn bundles(&self) -> Vec<usize> {
        let log = self.weft_log();
        let of = |name: &str| {
            let session = format!("openflow{{node={name}}}");
            let lines = log.lines();
            lines
                .filter(|line| line.contains(&session) && line.contains("bundle acknowledged"))
                .count()
        };
        self.fabric
            .nodes()
            .iter()
            .map(|node| of(node.name()))
            .collect()
    }

    /// Kills the controller, as a crash would.
    pub(super) fn kill_weft(&mut self) -> anyhow::Result<()> {
        self.programs.kill(Role::Controller)
    }

    /// Starts the controller again.
    pub(super) fn restart_weft(&mut self) -> anyhow::Result<()> {
        self.programs.kill(Role::Controller)?;
        self.programs.start_one(Role::Controller)
    }

    /// Accepts log lines that contain this text.
    pub(super) fn expect(&mut self, text: &'static str) {
        self.expected.push(text);
    }

    /// Waits until weft has logged a line that contains all of these texts.
    pub(super) async fn await_log(&self, parts: &[&str]) -> anyhow::Result<String> {
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        let found = async {
            loop {
                ticks.tick().await;
                let log = self.weft_log();
                let line = log
                    .lines()
                    .find(|line| parts.iter().all(|part| line.contains(part)));
                if let Some(line) = line {
                    return line.to_owned();
                }
            }
        };
        tokio::time::timeout(scaled(PATIENCE), found)
            .await
            .with_context(|| format!("weft did not log {parts:?}"))
    }

    /// Waits until northd has written the port group of a selector.
    pub(super) async fn await_group(&self, selector: &str) -> anyhow::Result<()> {
        let deadline = tokio::time::Instant::now() + scaled(PATIENCE);
        let wanted = format!("\"{selector}\"");
        while !self
            .nbctl("--columns=external_ids list Port_Group")
            .await?
            .contains(&wanted)
        {
            ensure!(
                tokio::time::Instant::now() < deadline,
                "no group for {selector}"
            );
        }
        Ok(())
    }

    /// Waits until every node holds what is computed from the current rows.
    pub(super) async fn flows_are_as_computed(&self) -> anyhow::Result<()> {
        let (fabric, nb) = (&self.fabric, &self.nb);
        let patience = scaled(PATIENCE);
        self.auditor
            .flows_are_as_computed(fabric, nb, patience)
            .await
    }

    /// Like [`Lab::flows_are_as_computed`], and also checks the logs.
    pub(super) async fn audit(&self) -> anyhow::Result<()> {
        self.flows_are_as_computed().await?;
        audit::logs_are_clean_but(&self.fabric, &self.weft_log(), &self.expected)
    }

    async fn finish(mut self) -> anyhow::Result<()> {
        self.kubelet.stop().await;
        self.auditor
            .flows_are_as_computed(&self.fabric, &self.nb, scaled(PATIENCE))
            .await?;
        audit::logs_are_clean_but(&self.fabric, &self.programs.log(), &self.expected)?;
        self.programs.kill_all()?;
        audit::nothing_is_left(&self.fabric).await
    }

    pub(super) fn weft_log(&self) -> String {
        self.programs.log()
    }

    async fn describe(&self) -> String {
        let mut text = String::new();
        for node in self.fabric.nodes() {
            let flows = switch::flows(node).await.map_or_else(
                |error| format!("{error:#}"),
                |flows| flows.into_iter().collect::<Vec<_>>().join("\n"),
            );
            let rows = node
                .vsctl(&[
                    "--columns=name,ofport,error,external_ids",
                    "list",
                    "Interface",
                ])
                .await
                .unwrap_or_default();
            text += &format!(
                "=== {} flows\n{flows}\n=== {} interfaces\n{rows}\n=== {} log\n{}\n",
                node.name(),
                node.name(),
                node.name(),
                warnings(&node.logs())
            );
            if let Ok(log) = fs::read_to_string(Strongswan::log_of(node)) {
                text += &format!("=== {} strongSwan\n{log}", node.name());
            }
        }
        text += &format!("=== weft\n{}\n===", self.weft_log());
        // A summary of failures has only the last lines, so the cause of an abort comes here again.
        for node in self.fabric.nodes() {
            for line in node.logs().lines().filter(|it| it.contains("|EMER|")) {
                text += &format!("\n{}: {line}", node.name());
            }
        }
        text
    }
}

/// Splits the commands of [`Lab::nbctl`] into arguments.
pub(super) fn nbctl_words(commands: &str) -> impl Iterator<Item = String> {
    let lines = commands.lines().filter(|line| !line.trim().is_empty());
    let words = lines.flat_map(|line| std::iter::once("--").chain(line.split(' ')));
    let words = words.filter(|word| !word.is_empty());
    words.map(|word| word.replace('\u{a0}', " "))
}

fn warnings(log: &str) -> String {
    log.lines()
        .filter(|line| !line.contains("|INFO|"))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Returns an interval of watches in milliseconds, at which a busy machine raises no false alarm.
pub(super) fn watch_interval() -> u128 {
    scaled(Duration::from_secs(1)).as_millis().min(10_000)
}

/// Runs a script in a network namespace, and returns its output. Any failed command is an error.
pub(super) fn sh(netns: &Netns, script: &str) -> anyhow::Result<String> {
    let output = netns.run(|| Command::new("sh").args(["-ec", script]).output())??;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the process of a node's `ovs-vswitchd`.
pub(super) fn switch_process(node: &weft_fabric::node::Node) -> anyhow::Result<nix::unistd::Pid> {
    let id = std::fs::read_to_string(node.directory().join("ovs-vswitchd.pid"))?;
    Ok(nix::unistd::Pid::from_raw(id.trim().parse()?))
}

/// Returns a command that runs this program as `weft`.
pub(super) fn weft(arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("/proc is mounted"));
    command
        .args(arguments)
        .env(AS_WEFT, "1")
        .env_remove("WEFT_SANDBOX");
    command
}

/// Fails unless an ICMP probe between two pods is answered. Retries, because a busy machine may be
/// too slow at first.
pub(super) async fn must_reach(from: &Pod, to: &Pod, family: Family) -> anyhow::Result<()> {
    for _ in 0..5 {
        if reach(from, to, Probe::Icmp, family).await.is_some() {
            return Ok(());
        }
    }
    bail!("{} did not reach {} over {family}", from.name(), to.name())
}

/// Starts steady streams between two pods: IPv4 in one direction, IPv6 in the other.
pub(super) fn streams(a: &Arc<Pod>, b: &Arc<Pod>) -> anyhow::Result<Vec<Steady>> {
    let ways = [(a, b, Family::Ipv4), (b, a, Family::Ipv6)];
    let streams = ways.map(|(from, to, family)| Steady::start(from, to, family));
    let streams: Option<Vec<Steady>> = streams.into_iter().collect();
    streams.context("a pod lacks an address")
}

/// Ends streams that ran while ports were added and removed on their nodes, and fails if a packet
/// was lost.
///
/// With the userspace datapath, Open vSwitch itself loses tunnel packets while a port changes
/// (docs/reference/datapaths.md). There, a few short gaps are accepted for each change. A slow
/// machine makes them longer, not more frequent.
pub(super) async fn nothing_was_lost_to_flows(
    lab: &Lab,
    streams: Vec<Steady>,
    port_changes: usize,
) -> anyhow::Result<()> {
    if lab.fabric.datapath() == Datapath::Kernel {
        return nothing_was_lost(streams).await;
    }
    for stream in streams {
        let tally = stream.stop().await;
        tell(&format!("{tally}"));
        anyhow::ensure!(
            tally.sent > 0
                && tally.lost.len() <= port_changes * 2 + GAP_MAX
                && tally.gaps.len() <= port_changes * GAPS_PER_CHANGE
                && tally.gaps.iter().all(|&gap| gap <= GAP_MAX),
            "{tally}, in gaps of {:?} packets: {:?}",
            tally.gaps,
            tally.lost
        );
    }
    Ok(())
}

const GAPS_PER_CHANGE: usize = 3;
/// Packets in a row.
const GAP_MAX: usize = 10;

/// Ends streams, and fails if a packet was lost.
pub(super) async fn nothing_was_lost(streams: Vec<Steady>) -> anyhow::Result<()> {
    for stream in streams {
        let tally = stream.stop().await;
        tell(&format!("{tally}"));
        anyhow::ensure!(
            tally.sent > 0 && tally.lost.is_empty(),
            "{tally}: {:?}",
            tally.lost
        );
    }
    Ok(())
}

/// Prints a measurement at once, also for successful cases.
pub(super) fn tell(text: &str) {
    use std::io::Write;
    let _ = writeln!(std::io::stderr(), "measured: {text}");
}

/// Taps that show where a packet went, and where it did not.
///
/// This needs no waiting time: after the packet, pings take the same paths. A frame that was not
/// captured before their replies will not arrive any more.
pub(super) struct Watch {
    taps: Vec<Tap>,
}

impl Watch {
    pub(super) fn pods(pods: &[&Pod]) -> anyhow::Result<Watch> {
        Ok(Watch {
            taps: pods
                .iter()
                .map(|pod| pod.tap())
                .collect::<anyhow::Result<_>>()?,
        })
    }

    /// Watches with these taps.
    pub(super) fn of(taps: Vec<Tap>) -> Watch {
        Watch { taps }
    }

    /// Watches the nodes' interfaces on the underlay.
    pub(super) fn uplinks(lab: &Lab) -> anyhow::Result<Watch> {
        let taps = lab
            .fabric
            .nodes()
            .iter()
            .map(|node| Tap::open(node.netns(), "eth0"));
        Ok(Watch {
            taps: taps.collect::<std::io::Result<_>>()?,
        })
    }

    /// Sends pings between these pods, then returns the frames that each tap has captured in this
    /// direction and that satisfy `is_wanted`.
    pub(super) async fn after(
        &self,
        pings: &[(&Pod, &Pod)],
        direction: Direction,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> anyhow::Result<Vec<Vec<Vec<u8>>>> {
        for round in 0..2 {
            if round > 0 {
                for (from, to) in pings {
                    forget_cached_flows(from.node()).await?;
                    forget_cached_flows(to.node()).await?;
                }
            }
            for (from, to) in pings {
                let family = Family::ALL
                    .into_iter()
                    .find(|family| to.address(*family).is_some());
                must_reach(from, to, family.context("a pod without address")?).await?;
            }
        }
        let mut seen = Vec::new();
        for tap in &self.taps {
            let frames = tap.pending()?;
            seen.push(
                frames
                    .into_iter()
                    .filter(|frame| frame.direction == direction && is_wanted(&frame.bytes))
                    .map(|frame| frame.bytes)
                    .collect(),
            );
        }
        Ok(seen)
    }

    /// Like [`Watch::after`], but counts the received frames that contain a token.
    pub(super) async fn count_received(
        &self,
        pings: &[(&Pod, &Pod)],
        token: &[u8],
    ) -> anyhow::Result<Vec<usize>> {
        let seen = self
            .after(pings, Direction::In, |frame| contains(frame, token))
            .await?;
        Ok(seen.iter().map(Vec::len).collect())
    }
}

/// Clears the flow cache of the kernel's datapath. A ping with a cached flow would overtake a
/// packet that still waits for one. Without the cache both wait in the same queue (see `keep_order`
/// in `main`).
async fn forget_cached_flows(node: &Node) -> anyhow::Result<()> {
    if node.datapath() == Datapath::Kernel {
        flush_datapath(node).await?;
    }
    Ok(())
}

/// Removes the cached flows of a switch, and updates its counters.
///
/// Megaflows are on anyway. This command flushes while the switch's threads are stopped.
/// `revalidator/purge` lets them run, and the switch aborts if one is just failing to add a flow.
pub(super) async fn flush_datapath(node: &Node) -> anyhow::Result<()> {
    node.appctl("upcall/enable-megaflows", &[]).await.map(drop)
}

/// Returns the underlay addresses of the node or host with this number.
pub(super) fn underlay(number: u8) -> [std::net::IpAddr; 2] {
    [underlay_ipv4(number).into(), underlay_ipv6(number).into()]
}

/// Returns a payload that no other packet has.
pub(super) fn token() -> Vec<u8> {
    format!("case {}", uuid::Uuid::new_v4().simple()).into_bytes()
}

/// Returns the YAML of namespaces with annotations, and of pods with their nodes.
pub(super) fn manifests(namespaces: &[(&str, &[(&str, &str)])], pods: &[(&str, &str)]) -> String {
    let mut documents = Vec::new();
    for (name, annotations) in namespaces {
        let annotations: String = annotations
            .iter()
            .map(|(key, value)| format!("    weft.dev/{key}: \"{value}\"\n"))
            .collect();
        let annotations = if annotations.is_empty() {
            annotations
        } else {
            format!("  annotations:\n{annotations}")
        };
        documents.push(format!(
            "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {name}\n{annotations}"
        ));
    }
    for (name, node) in pods {
        let (namespace, name) = name
            .split_once('/')
            .expect("pods are written namespace/name");
        documents.push(format!(
            "apiVersion: v1\nkind: Pod\nmetadata:\n  name: {name}\n  namespace: {namespace}\nspec:\n  nodeName: {node}\n  containers:\n  - name: main\n    image: none\n    ports:\n    - containerPort: 80\n    - containerPort: 53\n      protocol: UDP\n"
        ));
    }
    documents.join("---\n")
}

/// Returns a pod's address of this family, or an error if it has none.
pub(super) fn address(pod: &Pod, family: Family) -> anyhow::Result<std::net::IpAddr> {
    pod.address(family)
        .with_context(|| format!("{} has no {family} address", pod.name()))
}

/// Returns a pod's gateway of this family, or an error if it has none.
pub(super) fn gateway(pod: &Pod, family: Family) -> anyhow::Result<std::net::IpAddr> {
    let gateways = &pod.attached().gateways;
    gateways
        .iter()
        .copied()
        .find(|gateway| Family::of(*gateway) == family)
        .with_context(|| format!("{} has no {family} gateway", pod.name()))
}

/// Resolves the MAC of a pod's IPv4 gateway with ARP.
pub(super) async fn gateway_mac(pod: &Pod) -> anyhow::Result<weft_cni::link::Mac> {
    use super::packet::{ARP, BROADCAST, arp, ethernet, parse_arp};
    let (std::net::IpAddr::V4(own), std::net::IpAddr::V4(target)) =
        (address(pod, Family::Ipv4)?, gateway(pod, Family::Ipv4)?)
    else {
        bail!("expected an IPv4 address");
    };
    let (tap, mac) = (pod.tap()?, pod.attached().mac);
    let request = arp(1, mac, own, weft_cni::link::Mac([0; 6]), target);
    tap.send(&ethernet(mac, BROADCAST, ARP, &request)).await?;
    let reply = tap
        .receive(scaled(PATIENCE), |frame| {
            parse_arp(frame).is_some_and(|(operation, _, spa, _)| operation == 2 && spa == target)
        })
        .await;
    let reply = reply
        .with_context(|| format!("{}: the gateway {target} does not answer ARP", pod.name()))?;
    Ok(parse_arp(&reply).context("the reply is not ARP")?.1)
}
