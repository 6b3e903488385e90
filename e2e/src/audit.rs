//! The audit that ends every case on real switches.
//!
//! - Every switch holds what a new compiler computes from the current rows and bindings. No flow is
//!   missing or stale.
//! - The logs have no unexpected warnings or errors.
//! - No network namespace, veth or port row of a removed pod is left.
//!
//! ```text
//! rows, bindings ─▶ new compiler ─bytes─▶ scratch switch ─▶ state ┐
//!                                          node's switch ─▶ state ┴▶ equal? if not, print the difference with ovs-ofctl
//! ```
//!
//! The computed flows are loaded into a separate Open vSwitch, the scratch switch. So Open vSwitch
//! itself normalises both sides, and a mistake in weft's parser of dumps cannot hide a difference.
//!
//! Must not: rely on the controller's own state.

mod bindings;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use openflow_rs::{
    ALL_GROUPS, ALL_METERS, FlowMod, GroupMod, Message, Meter, MeterCommand, MeterMod,
};
use tokio::time::{Instant, interval};
use weft_cni::link::Links;
use weft_compiler::internal::{Update, Uplinks, apply_update};
use weft_compiler::{
    Binding, Compiler, Input, NodeName, NodeState, Ofport, Options,
    pipeline::{OPTION_CLASS, OPTION_LENGTH, OPTION_TYPE, TUNNEL_OFPORT},
};
use weft_fabric::{
    fabric::Fabric,
    node::{BR_INT, Node},
    patience, switch,
};
use weft_ovsdb::{Connection, Event, MonitorTable};
use weft_schema::internal::RowUpdate;
use weft_schema::internal::encryption::{STEP, Step};
use weft_schema::internal::holder::{CURRENT_ADDRESSES, UPLINKS};
use weft_schema::internal::mirror::plug_of;
use weft_schema::{keys, nb};

use crate::switch_state::{SwitchState, exchange, read_state};

use self::bindings::Bindings;

/// Compares the switches of all nodes with a compilation from scratch.
#[derive(Debug)]
pub struct Auditor {
    scratch: Node,
    /// By node: the messages that were computed last, and the state of the scratch switch after
    /// them.
    known: Mutex<BTreeMap<String, (Vec<u8>, SwitchState)>>,
}

impl Auditor {
    /// Starts the scratch switch.
    ///
    /// # Errors
    /// If Open vSwitch does not start.
    pub async fn start() -> anyhow::Result<Auditor> {
        let scratch = Node::start_scratch(SCRATCH).await?;
        scratch
            .vsctl(&[
                "add-br",
                BR_INT,
                "--",
                "set",
                "bridge",
                BR_INT,
                "datapath_type=netdev",
                "fail_mode=secure",
            ])
            .await?;
        let option = format!(
            "{{class={OPTION_CLASS:#x},type={OPTION_TYPE:#x},len={OPTION_LENGTH}}}->tun_metadata0"
        );
        scratch.ofctl(&["add-tlv-map", "%", &option]).await?;
        Ok(Auditor {
            scratch,
            known: Mutex::default(),
        })
    }

    /// Waits until every node holds what is computed from the current rows.
    ///
    /// # Errors
    /// If a node still differs after `patience`. The message lists missing and unexpected flows.
    pub async fn flows_are_as_computed(
        &self,
        fabric: &Fabric,
        nb: &Connection,
        patience: Duration,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + patience;
        let mut ticks = interval(Duration::from_millis(200));
        loop {
            ticks.tick().await;
            let computed = recompute(fabric, nb).await?;
            if self.is_as_computed(fabric, &computed).await? {
                return Ok(());
            }
            if Instant::now() > deadline {
                let differences = self.differences(fabric, &computed).await?;
                bail!(
                    "after {patience:?} the switches still differ from the compilation:\n{}",
                    differences.join("\n")
                );
            }
        }
    }

    /// Returns whether every node holds what `compiler` has computed. This starts no program,
    /// because that is slow on an emulated processor.
    ///
    /// # Errors
    /// The same as [`Auditor::differences`].
    pub async fn is_as_computed(
        &self,
        fabric: &Fabric,
        compiler: &Compiler,
    ) -> anyhow::Result<bool> {
        for node in fabric.nodes() {
            let computed = compiler.desired(&NodeName::from(node.name()));
            let messages = messages(computed)?;
            let known = self.known().get(node.name()).cloned();
            let wanted = match known.filter(|(known, _)| *known == messages) {
                Some((_, wanted)) => wanted,
                None => {
                    self.load(node, &messages).await?;
                    let wanted = read_state(&self.scratch).await?;
                    let entry = (messages, wanted.clone());
                    self.known().insert(node.name().to_owned(), entry);
                    wanted
                }
            };
            if read_state(node).await? != wanted {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Lists the flows, groups and meters that nodes lack or should not have, compared with what
    /// `compiler` has computed.
    ///
    /// # Errors
    /// If a switch does not answer, or rejects a computed message.
    pub async fn differences(
        &self,
        fabric: &Fabric,
        compiler: &Compiler,
    ) -> anyhow::Result<Vec<String>> {
        let mut differences = Vec::new();
        for node in fabric.nodes() {
            let computed = compiler.desired(&NodeName::from(node.name()));
            self.load(node, &messages(computed)?).await?;
            for (computed, installed) in [
                (
                    switch::flows(&self.scratch).await?,
                    switch::flows(node).await?,
                ),
                (
                    switch::groups(&self.scratch).await?,
                    switch::groups(node).await?,
                ),
                (
                    switch::meters(&self.scratch).await?,
                    switch::meters(node).await?,
                ),
            ] {
                differences.extend(
                    computed
                        .difference(&installed)
                        .map(|line| format!("{} lacks {line}", node.name())),
                );
                differences.extend(
                    installed
                        .difference(&computed)
                        .map(|line| format!("{} has extra {line}", node.name())),
                );
            }
        }
        Ok(differences)
    }

    /// Replaces the content of the scratch switch by what is computed for a node.
    async fn load(&self, node: &Node, messages: &[u8]) -> anyhow::Result<()> {
        let loaded = exchange(&self.scratch, messages).await;
        loaded
            .map(drop)
            .with_context(|| format!("loading what is computed for {}", node.name()))
    }

    fn known(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, (Vec<u8>, SwitchState)>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the messages that replace the whole content of a switch by `computed`.
fn messages(computed: Option<&NodeState>) -> anyhow::Result<Vec<u8>> {
    let mut messages = delete_everything()?;
    if let Some(computed) = computed {
        let meters = computed.meters().map(|meter| &meter.add[..]);
        let groups = computed.groups().values().map(|group| &group.add()[..]);
        // The compiler's flows are unordered; equal sets must give equal messages.
        let mut flows: Vec<&[u8]> = computed.flows().map(|flow| &flow.add()[..]).collect();
        flows.sort_unstable();
        messages.extend(meters.chain(groups).chain(flows).flatten());
    }
    Ok(messages)
}

/// Returns the messages that empty a switch. Flows are deleted first, so that no flow uses a group
/// or meter when it is deleted.
fn delete_everything() -> anyhow::Result<Vec<u8>> {
    let flows = Message::FlowMod(Box::new(FlowMod::delete_all())).encode(0)?;
    let groups = Message::GroupMod(GroupMod::delete(ALL_GROUPS)).encode(0)?;
    let meter = Meter {
        id: ALL_METERS,
        flags: 0,
        bands: Vec::new(),
    };
    let command = MeterCommand::Delete;
    let meters = Message::MeterMod(MeterMod { command, meter }).encode(0)?;
    Ok([flows, groups, meters].concat())
}

/// Checks that neither the switches nor weft logged an unexpected warning or error.
///
/// # Errors
/// If they did. The message lists the lines.
pub fn logs_are_clean(fabric: &Fabric, weft: &str) -> anyhow::Result<()> {
    logs_are_clean_but(fabric, weft, &[])
}

/// Like [`logs_are_clean`], but also accepts lines that contain one of the texts in `provoked`.
///
/// # Errors
/// The same as [`logs_are_clean`].
pub fn logs_are_clean_but(fabric: &Fabric, weft: &str, provoked: &[&str]) -> anyhow::Result<()> {
    let is_bad = |line: &&str| {
        [" WARN ", " ERROR ", "panicked at"]
            .iter()
            .any(|level| line.contains(level))
    };
    let mut unexpected: Vec<String> = fabric
        .nodes()
        .iter()
        .flat_map(|node| unexpected_of(node))
        .collect();
    unexpected.extend(
        weft.lines()
            .filter(is_bad)
            .filter(|line| !is_expected(line))
            .map(|line| format!("weft: {line}")),
    );
    unexpected.retain(|line| !provoked.iter().any(|text| line.contains(text)));
    ensure!(
        unexpected.is_empty(),
        "unexpected lines in the logs:\n{}",
        unexpected.join("\n")
    );
    Ok(())
}

/// Like [`logs_are_clean`], for the switch of one node.
///
/// # Errors
/// The same as [`logs_are_clean`].
pub fn node_log_is_clean(node: &Node) -> anyhow::Result<()> {
    let unexpected = unexpected_of(node);
    ensure!(
        unexpected.is_empty(),
        "unexpected lines in the log:\n{}",
        unexpected.join("\n")
    );
    Ok(())
}

fn unexpected_of(node: &Node) -> Vec<String> {
    let is_bad = |line: &&str| {
        ["|WARN|", "|ERR|", "|EMER|"]
            .iter()
            .any(|level| line.contains(level))
    };
    let log = node.logs();
    let is_explained = |line: &str| {
        line.contains(UNRECORDED_FLOW) && log.contains(LATE_PACKET)
            || is_from_removed_port(line, &log)
    };
    let lines = log.lines().filter(is_bad).map(without_handler);
    let lines = lines.filter(|line| !is_expected(line) && !is_explained(line));
    lines
        .map(|line| format!("{}: {line}", node.name()))
        .collect()
}

/// Checks that no removed pod has left an interface, a port row or a network namespace.
///
/// # Errors
/// If one is left. The message names it.
pub async fn nothing_is_left(fabric: &Fabric) -> anyhow::Result<()> {
    for node in fabric.nodes() {
        let links = node
            .netns()
            .run_async(async || Links::open()?.list().await.map_err(anyhow::Error::from))
            .await??;
        let left: Vec<_> = links
            .iter()
            .filter(|link| link.name.starts_with("weft"))
            .map(|link| &link.name)
            .collect();
        ensure!(
            left.is_empty(),
            "{}: leftover interfaces: {left:?}",
            node.name()
        );
        let rows = node
            .vsctl(&[
                "--bare",
                "--columns=name",
                "find",
                "Interface",
                "external_ids:iface-id!=\"\"",
            ])
            .await?;
        ensure!(
            rows.trim().is_empty(),
            "{}: leftover ports: {}",
            node.name(),
            rows.trim()
        );
    }
    let known: BTreeSet<String> = fabric
        .nodes()
        .iter()
        .map(|node| node.name().to_owned())
        .chain(["underlay", SCRATCH].map(str::to_owned))
        .collect();
    for entry in fs::read_dir("/run/netns")? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        ensure!(
            known.contains(&name) || fabric.is_host(&name),
            "leftover network namespace {name}"
        );
    }
    Ok(())
}

/// Returns whether a warning also occurs without faults.
fn is_expected(line: &str) -> bool {
    // On a slow machine (`WEFT_TIME_SCALE`) a process may not be scheduled for ten seconds.
    let says = |text| line.contains(text);
    let is_about_the_machine =
        patience::is_longer() && (says("silent for ") || says("no session yet"));
    // The line after this summary has the repeated message, and is judged by itself.
    let is_summary = says("|WARN|Dropped ") && line.ends_with(" due to excessive rate");
    is_about_the_machine
        || is_summary
        || is_about_removed_veth(line)
        || EXPECTED.iter().any(|text| line.contains(text))
}

/// Returns whether the kernel has refused a request of Open vSwitch because a pod's veth is gone.
/// On a busy machine, the veth may be removed while Open vSwitch still configures it.
fn is_about_removed_veth(line: &str) -> bool {
    let is_veth = |word: &str| {
        let hash = word.strip_prefix("weft");
        hash.is_some_and(|it| it.len() == 10 && it.bytes().all(|it| it.is_ascii_hexdigit()))
    };
    line.split_once("|netdev_linux|WARN|")
        .is_some_and(|(_, message)| {
            message.trim_end_matches(')').ends_with("No such device")
                && message.split([' ', ':']).any(is_veth)
        })
}

/// Removes the thread's name from the line about a packet for a controller that has just ended.
/// It is chance whether the main thread, which has no name, or a handler of upcalls notices that.
fn without_handler(line: &str) -> String {
    let parts = line.split_once("|rconn(handler");
    let parts = parts.and_then(|(time, rest)| Some((time, rest.split_once(')')?.1)));
    match parts.filter(|_| line.ends_with("connection dropped (Broken pipe)")) {
        Some((time, message)) => format!("{time}|rconn{message}"),
        None => line.to_owned(),
    }
}

/// Returns whether a line is about a packet from a port whose removal the log has. A bridge with
/// the action `NORMAL` warns of one that arrives during the removal, such as an announcement.
fn is_from_removed_port(line: &str, log: &str) -> bool {
    let rest = line.split_once("received packet on unknown port ");
    let words = Vec::from_iter(rest.unwrap_or_default().1.split(' '));
    let [port, "on", "bridge", bridge, ..] = words[..] else {
        return false;
    };
    let removal = format!("bridge {bridge}: deleted interface ");
    let end = format!(" on port {port}");
    log.lines()
        .any(|it| it.contains(&removal) && it.ends_with(&end))
}

/// Compiles the current rows and bindings from scratch.
///
/// # Errors
/// If a database does not answer.
pub async fn recompute(fabric: &Fabric, nb: &Connection) -> anyhow::Result<Compiler> {
    let mut compiler = Compiler::new(Options::default());
    let tables = nb::database_schema()
        .tables
        .keys()
        .map(|table| MonitorTable::new(Arc::clone(table)))
        .collect();
    let mut monitor = nb.monitor(tables).await?;
    let Some(Event::Snapshot(rows)) = monitor.next().await else {
        bail!("the northbound database does not answer")
    };
    let mut is_encrypted = false;
    let mut localports = BTreeSet::new();
    let mut bindings = Bindings::default();
    for row in &rows {
        if let Some(change) = RowUpdate::from_row_change(row) {
            let change = change?;
            is_encrypted |= matches!(&change, RowUpdate::NbGlobal(_, Some(row)) if row.ipsec);
            if let RowUpdate::LogicalSwitchPort(_, Some(row)) = &change
                && row.kind == "localport"
            {
                localports.insert(row.name.clone());
            }
            bindings.note_row(&change);
            apply_update(&mut compiler, Update::Nb(change));
        }
    }
    apply_update(&mut compiler, Update::TunnelMtu(tunnel_mtu(fabric)));
    if let Some(node) = fabric.nodes().first().filter(|_| is_encrypted) {
        let key = format!("external_ids:{STEP}");
        let step = ["--if-exists", "get", "open_vswitch", ".", &key];
        // A node without the key has not got the first step yet.
        let step = Step::of(node.vsctl(&step).await?.trim()).max(Step::Preparing);
        apply_update(&mut compiler, Update::Encryption(step));
    }
    for node in fabric.nodes() {
        let name = NodeName::from(node.name());
        compiler.apply(Input::Node(name.clone(), Some(as_compiled(node)?)));
        let key = format!("external_ids:{UPLINKS}");
        let get = [
            "--if-exists",
            "get",
            "open_vswitch",
            ".",
            &key,
            &format!("external_ids:{CURRENT_ADDRESSES}"),
            "external_ids:system-id",
        ];
        let text = node.vsctl(&get).await?.replace('"', "");
        let [uplinks, addresses, id] = Vec::from_iter(text.splitn(3, '\n'))[..] else {
            bail!("not three values: {text}");
        };
        compiler.apply(Input::SystemId(name.clone(), Some(id.trim().into())));
        let uplinks = Uplinks::parse(uplinks).map(|it| it.with_current(addresses));
        apply_update(&mut compiler, Update::Uplinks(name.clone(), uplinks));
        for input in interfaces(node, &name).await? {
            match input {
                Input::Binding(port, Some(it)) if localports.contains(&*port) => {
                    compiler.apply(Input::Plug(it.node, port, Some(it.ofport)));
                }
                Input::Binding(port, Some(binding)) => bindings.add(port, binding),
                input => compiler.apply(input),
            }
        }
    }
    bindings.apply(&mut compiler);
    compiler.compile();
    Ok(compiler)
}

fn tunnel_mtu(fabric: &Fabric) -> Option<u16> {
    let overhead = match fabric.nodes().first()?.encapsulation().is_ipv4() {
        true => keys::TUNNEL_OVERHEAD_IPV4,
        false => keys::TUNNEL_OVERHEAD_IPV6,
    };
    let underlay = u16::try_from(fabric.underlay_mtu()).ok()?;
    underlay.checked_sub(overhead)
}

fn as_compiled(node: &Node) -> anyhow::Result<weft_compiler::Node> {
    let tunnel_ofport = Ofport::new(TUNNEL_OFPORT).context("the tunnel has no OpenFlow port")?;
    Ok(weft_compiler::Node {
        encap_ip: node.encapsulation(),
        tunnel_ofport,
    })
}

/// Returns the port bindings, connected localnet ports and sinks of mirrors of a node.
async fn interfaces(node: &Node, name: &NodeName) -> anyhow::Result<Vec<Input>> {
    let patch = format!("patch-{BR_INT}-to-");
    let mut inputs = Vec::new();
    for interface in node.interfaces().await? {
        // Without a number, Open vSwitch has not opened the interface.
        let number = interface.ofport.and_then(|number| number.try_into().ok());
        let Some(ofport) = number.and_then(Ofport::new) else {
            continue;
        };
        let sink = plug_of(&interface);
        inputs.extend(sink.map(|it| Input::Plug(name.clone(), it.into(), Some(ofport))));
        if let Some(port) = interface.external_ids.get(keys::IFACE_ID) {
            let told = interface.external_ids.get(keys::MTU);
            let told = told.and_then(|text| text.parse::<u16>().ok());
            let binding = Binding {
                node: name.clone(),
                ofport,
                enforced_mtu: told.filter(|told| interface.mtu > Some(i64::from(*told))),
            };
            inputs.push(Input::Binding(port.as_str().into(), Some(binding)));
        } else if let Some(localnet) = interface.name.strip_prefix(&patch) {
            inputs.push(Input::Plug(name.clone(), localnet.into(), Some(ofport)));
        }
    }
    Ok(inputs)
}

const SCRATCH: &str = "audit";
/// A packet has waited for a busy `ovs-vswitchd` until its recirculation or its port was gone. The
/// switch then caches a flow that drops this packet, and keeps no record of that flow.
const LATE_PACKET: &str = "|INFO|received packet on unassociated datapath port";
/// A switch finds a cached flow of which it has no record, and deletes it.
const UNRECORDED_FLOW: &str =
    "Failed to acquire udpif_key corresponding to unexpected flow (Invalid argument)";
/// Texts of expected log lines, each with its reason.
const EXPECTED: &[&str] = &[
    // A client disconnects from ovsdb-server while an update is on its way. ovs-vsctl and the CNI
    // plugin do so when they are done.
    "|jsonrpc|WARN|unix#",
    "|reconnect|WARN|unix#",
    // ovs-ofctl or a controller disconnects while the switch still sends to it.
    "|rconn|WARN|br-int<->unix#",
    // A switch that has just started has no tunnel option map yet, and drops the packets of its
    // peers.
    "|WARN|Invalid Geneve tunnel metadata",
    // Nor does it know its tunnel port before it has read its database.
    "|WARN|receive tunnel port not found",
    // Open vSwitch asks the kernel about a removed patch port. The name is too long for the kernel.
    "|dpif|WARN|system@ovs-system: failed to query port patch-",
    // A pod's network namespace is removed while Open vSwitch reads from its interface.
    "|netdev_linux|WARN|error receiving Ethernet packet on weft",
    "|dpif_netdev|ERR|error receiving data from weft",
    "|netdev_linux|WARN|ethtool command ETHTOOL_GSET on network device weft",
    // When Open vSwitch lists the kernel's connections to delete one, it skips those of SCTP.
    "|netlink_conntrack|WARN|Unsupported L4 protocol: 132",
    // A case has flushed the flow cache of the kernel's datapath.
    "failed to flow_get (No such file or directory)",
    "failed to flow_del (No such file or directory)",
    "Failed to acquire udpif_key corresponding to unexpected flow (No such file or directory)",
    // Userspace only: a packet misses the cache while a revalidator still removes its old entry.
    // The switch forwards the packet, and caches the flow for a later one.
    "|WARN|upcall_cb failure: ukey installation fails",
    // A case has stopped a switch or deleted its bridge while a recirculation was in use. Open
    // vSwitch logs this only while it frees the bridge.
    "left allocated when ofproto (br-int) is destructed",
    // Open vSwitch was not scheduled for some time, because the machine is busy.
    "|timeval|WARN|",
    "|timeval(",
    "|WARN|blocked ",
    // A switch takes longer than two seconds to create its bridge. Losing an established connection
    // gives another message.
    "switch is not reachable; trying again",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_request_is_expected_only_for_the_veth_of_a_pod_that_is_gone() {
        let veth = weft_cni::host_interface_name("sandbox", "eth0");
        for (message, expected) in [
            ("query VETH qdisc failed (No such device)", true),
            ("VETH: removing policing failed: No such device", true),
            (
                "ioctl(SIOCGIFINDEX) on VETH device failed: No such device",
                true,
            ),
            (
                "VETH: removing policing failed: Operation not supported",
                false,
            ),
            ("query weft0 qdisc failed (No such device)", false),
            ("eth0: removing policing failed: No such device", false),
        ] {
            let line = format!("now|00042|netdev_linux|WARN|{message}").replace("VETH", &veth);
            assert_eq!(is_expected(&line), expected, "{line}");
        }
        let left =
            format!("now|00042|bridge|WARN|could not open network device {veth} (No such device)");
        assert!(!is_expected(&left), "a port has outlived its veth");
    }

    #[test]
    fn a_case_that_ends_remote_sessions_need_not_know_which_thread_notices_that() {
        let message = "WARN|br-int<->tcp:192.0.2.1:6653: connection dropped (Broken pipe)";
        let line = without_handler(&format!("now|00007|rconn(handler1)|{message}"));
        assert_eq!(line, format!("now|00007|rconn|{message}"));
    }

    #[test]
    fn a_handler_may_only_find_a_local_session_closed() {
        for (message, expected) in [
            ("unix#0: connection dropped (Broken pipe)", true),
            ("unix#0: connection dropped (Protocol error)", false),
            (
                "ssl:192.0.2.1:6653: connection dropped (Broken pipe)",
                false,
            ),
        ] {
            let line = format!("now|00007|rconn(handler1)|WARN|br-int<->{message}");
            assert_eq!(is_expected(&without_handler(&line)), expected, "{line}");
        }
    }

    #[test]
    fn only_the_removal_of_the_same_port_explains_a_packet_from_an_unknown_one() {
        let log = "|bridge|INFO|bridge br-eth1: deleted interface patch-a on port 2\n";
        for (place, is_explained) in [
            ("2 on bridge br-eth1", true),
            ("3 on bridge br-eth1", false),
            ("2 on bridge br-int", false),
        ] {
            let line = format!("|WARN|received packet on unknown port {place} while processing");
            assert_eq!(is_from_removed_port(&line, log), is_explained, "{line}");
        }
    }
}
