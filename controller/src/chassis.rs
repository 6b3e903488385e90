//! The OVSDB side of one node: reads the configuration of its Open vSwitch, and writes the
//! controller's part of it.
//!
//! ```text
//!             ┌────────────────────────── Chassis ───────────────────────────┐
//! rows ──────▶│ rows as monitored ──▶ facts: encap IP, tunnel port, claims   │──▶ Effect::Facts
//! answers ───▶│ desired (bridge.rs, patch.rs, watch.rs, answer.rs) − rows    │──▶ Effect::Transact
//! localnets ─▶│                                   ──▶ one transaction        │
//! result ────▶│                                                              │──▶ Effect::Complain
//!             └──────────────────────────────────────────────────────────────┘
//! ```
//!
//! A pure state machine: `handle(event, now)` returns effects. Each transaction is the difference
//! between the desired rows and the last known ones, so manual changes and deletions are reverted.
//!
//! A *claim* is an interface that names a logical switch port. Its *answer* is the configuration
//! that the controller writes to it: addresses, gateways, MTU.
//!
//! Invariants:
//! - At most one transaction is in flight, and its operations are safe even if the rows have
//!   changed since it was planned.
//! - `ovn-installed` is removed only from an interface with a refused claim.
//! - An event visits only the interfaces that it changes (`rows.rs`, `claims.rs`).
//! - Facts stay valid after a disconnect, because the switch continues to forward.
//! - Problems that change all the time are reported at a limited rate, and the latest ones are
//!   reported in the end.
//!
//! Must not: do IO, read the clock, or change other bridges than the integration bridge. Exceptions
//! are patch ports to it, and weft's own rows on a bridge that was the integration bridge before.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use uuid::Uuid;
use weft_compiler::internal::{MirrorTunnels, Uplinks, Watches};
use weft_compiler::{NodeName, Ofport, pipeline};
use weft_inspect::internal::Fault;
use weft_ovsdb::{MonitorTable, Operation};
use weft_schema::internal::cover::Reported;
use weft_schema::internal::encryption::Step;
use weft_schema::vswitch::{Bridge, Controller, FlowTable, Interface, Manager, OpenVSwitch, Port};
use weft_schema::{Table, keys};
use weft_untrusted::{Allowance, printable};

use crate::nodes::ControllerTarget;
use crate::ports::{Claim, ClaimChanges};
use crate::turn::Turn;

use claims::Claims;
use fence::Fence;
use rows::Rows;

pub use answer::Answer;
pub(crate) use encryption::Readiness;
pub(crate) use offer::{CMS_OPTIONS, Offer};
pub use patch::Localnets;

mod answer;
mod bridge;
mod claims;
mod encryption;
mod fence;
mod host;
mod link;
mod mirror;
mod offer;
mod patch;
mod reports;
mod rows;
mod watch;

/// An event that changes a chassis.
#[derive(Debug)]
pub enum Event {
    /// The node's database has changed.
    Database(weft_ovsdb::Event),
    /// New answers for interfaces, which replace earlier ones. `None`: nothing more is written to
    /// the interface, which keeps its last values.
    Answers(Vec<(Uuid, Option<Answer>)>),
    /// The list of all localnet ports has changed.
    Localnets(Arc<Localnets>),
    /// Whether the node's identity is confirmed. Otherwise nothing is written.
    Believed(bool),
    /// The transaction in flight ended, with an error's text if it failed. Its changes were
    /// reported before.
    TransactionEnded(Result<(), String>),
    /// The time of [`Chassis::deadline`] was reached.
    Tick,
}

/// An action that the caller must execute.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Execute this transaction, and answer with [`Event::TransactionEnded`]. There is at most one
    /// at a time.
    Transact(Vec<Operation>),
    /// Publish the changed facts.
    Facts(Arc<Facts>),
    /// Publish whether the database is connected.
    Connected(bool),
    /// Log a problem. It is returned again only if it recurs after it was resolved.
    Complain(String),
}

/// State of a node's Open vSwitch, for the rest of the controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// Value of `external_ids:system-id`, if set.
    pub system_id: Option<Arc<str>>,
    /// Name of the integration bridge.
    pub bridge: String,
    /// True if the integration bridge exists, so that the controller can connect to it.
    pub bridge_ready: bool,
    /// Address that other nodes send tunnel packets to.
    pub encap_ip: Option<IpAddr>,
    /// OpenFlow port of the tunnel, once Open vSwitch has opened it.
    pub tunnel: Option<Ofport>,
    /// MTU of the network between the nodes, in bytes.
    pub underlay_mtu: u16,
    /// Interfaces of the integration bridge that claim logical switch ports.
    pub claims: BTreeMap<Uuid, Claim>,
    /// Localnet ports that are connected to their physical network, each with its port on the
    /// integration bridge. Also the sinks of mirrors, with names that start with U+0000.
    pub plugs: BTreeMap<Arc<str>, Ofport>,
}

/// The state machine of one node's database.
#[derive(Debug)]
pub struct Chassis {
    configuration: Configuration,
    rows: Rows,
    /// `None` after a change of the rows that it depends on.
    bridge: Option<bridge::Plan>,
    claims: Claims,
    /// `None` until the list has arrived.
    localnets: Option<Arc<Localnets>>,
    /// The BFD ports that show whether gateways are alive. `None` until the list has arrived.
    watches: Option<Arc<Watches>>,
    /// `None` until the list has arrived.
    mirrors: Option<Arc<MirrorTunnels>>,
    /// The step of encryption to record. `None` until one has arrived.
    step: Option<Step>,
    is_trusted: bool,
    /// True while the database is connected and `rows` is current.
    synchronized: bool,
    uplinks: host::ParsedUplinks,
    transaction: Turn,
    /// The last facts, without claims.
    facts: Option<Arc<Facts>>,
    /// Reported problems that still exist.
    problems: BTreeSet<String>,
    /// See [`Chassis::faults`].
    faults: Vec<Fault>,
    lines: Allowance,
    /// True if more problems exist than were reported.
    has_unreported: bool,
    failure: Option<String>,
    /// True if the connection has ended while the current transaction was in flight.
    is_cut_off: bool,
}

/// Configuration of a node's Open vSwitch.
#[derive(Clone, Debug)]
pub struct Configuration {
    /// Tunnel address in the nodes file. Takes precedence over `external_ids:ovn-encap-ip`.
    pub encap_ip: Option<IpAddr>,
    /// `Controller` row of the integration bridge. `None` if the controller uses its unix socket.
    pub meeting: Option<ControllerTarget>,
    /// Requested OpenFlow port of the tunnel.
    pub tunnel_ofport: Ofport,
    /// OpenFlow tables that match address prefixes.
    pub prefix_tables: Vec<u8>,
    /// Term in which this controller took the node over, if several controllers share the nodes.
    pub term: Option<u64>,
}

impl Configuration {
    /// Returns the configuration that the pipeline needs, with these settings from the nodes file.
    #[must_use]
    pub fn new(encap_ip: Option<IpAddr>, meeting: Option<ControllerTarget>) -> Configuration {
        Configuration {
            encap_ip,
            meeting,
            tunnel_ofport: Ofport::new(pipeline::TUNNEL_OFPORT)
                .expect("the pipeline's port number is valid"),
            prefix_tables: weft_compiler::internal::Stage::ALL
                .iter()
                .map(|stage| stage.table().get())
                .chain([crate::record::Pattern::TABLE])
                .collect(),
            term: None,
        }
    }
}

impl Chassis {
    /// Creates a chassis that has not been read yet.
    #[must_use]
    pub fn new(configuration: Configuration) -> Chassis {
        Chassis {
            configuration,
            rows: Rows::default(),
            bridge: None,
            claims: Claims::default(),
            localnets: None,
            watches: None,
            mirrors: None,
            step: None,
            is_trusted: false,
            synchronized: false,
            uplinks: host::ParsedUplinks::default(),
            transaction: Turn::Free,
            facts: None,
            problems: BTreeSet::new(),
            faults: Vec::new(),
            lines: Allowance::of_log_lines(),
            has_unreported: false,
            failure: None,
            is_cut_off: false,
        }
    }

    /// Returns the tables and columns to monitor.
    #[must_use]
    pub fn monitored() -> Vec<MonitorTable> {
        // The monitors of all nodes share the names.
        static TABLES: LazyLock<Vec<MonitorTable>> = LazyLock::new(Chassis::tables);
        TABLES.clone()
    }

    fn tables() -> Vec<MonitorTable> {
        let columns =
            |table: &str, names: &[&str]| MonitorTable::new(table).columns(names.iter().copied());
        vec![
            columns(
                OpenVSwitch::NAME,
                &["bridges", "datapath_types", "external_ids"],
            ),
            columns(
                Bridge::NAME,
                &[
                    "name",
                    "ports",
                    "controller",
                    "fail_mode",
                    "protocols",
                    "datapath_type",
                    "flow_tables",
                    "other_config",
                ],
            ),
            columns(Port::NAME, &["name", "interfaces", "external_ids"]),
            columns(
                Interface::NAME,
                &[
                    "name",
                    "type",
                    "options",
                    "ofport",
                    "ofport_request",
                    "mtu",
                    "bfd",
                    "bfd_status",
                    "status",
                    "link_state",
                    "external_ids",
                ],
            ),
            columns(FlowTable::NAME, &["name", "prefixes", "external_ids"]),
            columns(Controller::NAME, &["target"]),
            columns(Manager::NAME, &["target"]),
        ]
    }

    /// Adds the current claims to an effect of [`Chassis::handle_incrementally`].
    pub(crate) fn with_all_claims(&self, effect: Effect) -> Effect {
        match effect {
            Effect::Facts(facts) => Effect::Facts(Arc::new(Facts {
                claims: self.claims.all(),
                ..Facts::clone(&facts)
            })),
            other => other,
        }
    }

    /// Like [`Chassis::handle`], but [`Effect::Facts`] has no claims. Their changes are returned
    /// beside it.
    pub(crate) fn handle_incrementally(
        &mut self,
        event: Event,
        now: Instant,
    ) -> (Vec<Effect>, ClaimChanges) {
        let mut effects = Vec::new();
        match event {
            Event::Database(weft_ovsdb::Event::Snapshot(rows)) => {
                (self.rows, self.bridge) = (Rows::default(), None);
                self.claims.forget_interfaces();
                self.rows.apply(&rows, &mut self.claims);
                self.synchronize(&mut effects);
                if self.transaction != Turn::InFlight {
                    self.transaction = Turn::Free;
                }
            }
            Event::Database(weft_ovsdb::Event::Changes(rows)) => {
                if self.rows.apply(&rows, &mut self.claims) {
                    self.bridge = None;
                }
                // After a reconnect, a server that keeps its history sends only the missed changes.
                if self.facts.is_some() {
                    self.synchronize(&mut effects);
                }
            }
            Event::Database(weft_ovsdb::Event::Disconnected { .. }) => {
                if self.synchronized {
                    effects.push(Effect::Connected(false));
                }
                self.synchronized = false;
                self.is_cut_off = self.transaction == Turn::InFlight;
            }
            Event::Answers(answers) => {
                for (row, answer) in answers {
                    self.claims.set_answer(row, answer);
                }
            }
            Event::Localnets(localnets) => self.localnets = Some(localnets),
            Event::Believed(is) => {
                if std::mem::replace(&mut self.is_trusted, is) && !is {
                    self.claims.mark_all();
                }
            }
            Event::TransactionEnded(outcome) => {
                let pause = outcome.is_err().then_some(RETRY_WAIT);
                // The loss of the connection is logged, and the next rows show what is missing.
                let is_cut_off = std::mem::take(&mut self.is_cut_off);
                if outcome.is_ok() || !is_cut_off {
                    self.failure = outcome.err();
                }
                self.transaction = Turn::ended(now, pause);
            }
            Event::Tick => {}
        }
        let changes = match self.synchronized {
            true => self.reconcile(now, &mut effects),
            false => ClaimChanges::default(),
        };
        (effects, changes)
    }

    /// Returns the time for the next [`Event::Tick`], if one is needed.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let report = self.lines.renews_at().filter(|_| self.has_unreported);
        let times = [self.transaction.free_at(), report].into_iter().flatten();
        times.min().filter(|_| self.synchronized)
    }

    /// The first of the current problems, whether they were reported or not.
    pub(crate) fn faults(&self) -> &[Fault] {
        &self.faults
    }

    /// The entries of the host's table of connections and their limit, if the node reports them.
    pub(crate) fn connections(&self) -> Option<[u64; 2]> {
        host::connections(&self.rows)
    }

    /// Replaces the gateways that the node watches. The next event applies them.
    pub(crate) fn set_watches(&mut self, watches: Arc<Watches>) {
        self.watches = Some(watches);
    }

    /// Replaces the tunnels of the node's mirrors. The next event applies them.
    pub(crate) fn set_mirrors(&mut self, tunnels: Arc<MirrorTunnels>) {
        self.mirrors = Some(tunnels);
    }

    /// Sets the step of encryption that the node's flows have. The next event records it.
    pub(crate) fn set_step(&mut self, step: Step) {
        self.step = Some(step);
    }

    /// Returns what the node's database shows about encryption.
    pub(crate) fn readiness(&self) -> Readiness {
        encryption::read(&self.rows)
    }

    /// Returns the changed reports about pods of another pod network. `node` is this node's name.
    pub(crate) fn take_reports(&mut self, node: &str) -> Vec<Reported> {
        self.claims.reports.take(node)
    }

    /// Returns what the node offers to a cloud management system.
    pub(crate) fn offer(&self) -> Offer {
        offer::read(&self.rows)
    }

    /// Returns for each other node that the switch watches whether it is alive.
    pub(crate) fn verdicts(&self) -> BTreeMap<NodeName, bool> {
        watch::verdicts(&self.rows)
    }

    /// Returns the networks for which the host passes ARP and neighbour discovery to the switch.
    pub(crate) fn uplinks(&mut self) -> Option<&Uplinks> {
        self.uplinks.read(&self.rows)
    }

    fn synchronize(&mut self, effects: &mut Vec<Effect>) {
        if !std::mem::replace(&mut self.synchronized, true) {
            effects.push(Effect::Connected(true));
        }
    }

    /// Starts the next transaction if one is needed and allowed, and reports changed facts and
    /// problems. Returns the changed claims.
    fn reconcile(&mut self, now: Instant, effects: &mut Vec<Effect>) -> ClaimChanges {
        let mut problems: BTreeSet<String> = self.rows.bad.values().cloned().collect();
        problems.extend(self.failure.iter().cloned());
        let mut faults = BTreeSet::new();
        host::check(&self.rows, &mut faults);
        let plan = || bridge::plan(&self.rows, &self.configuration);
        let mut plan = self.bridge.get_or_insert_with(plan).clone();
        debug_assert_eq!(plan, bridge::plan(&self.rows, &self.configuration));
        problems.append(&mut plan.problems);
        // In one transaction, so that the guard port is gone when the datapath changes.
        (plan.operations).extend(encryption::plan(&self.rows, self.step, &mut faults));
        let localnets = self.localnets.as_deref();
        let patches = patch::plan(&self.rows, &plan.bridge_name, localnets, &mut problems);
        let mut facts =
            self.current_facts(plan.bridge_name, plan.tunnel, plan.exists, &mut problems);
        let mut fence = fence::check(&self.rows, self.configuration.term, &mut problems);
        if fence::is_newer(&self.rows, &mut problems) {
            // Without a bridge, the controller does not connect to the switch. Without an address,
            // other nodes exchange no packets with this one, which may use other tunnel options.
            (facts.bridge_ready, facts.encap_ip, facts.tunnel) = (false, None, None);
            fence = Fence::Lost;
        }
        if self.is_trusted && self.transaction.is_free(now) && fence != Fence::Lost {
            self.transaction = Turn::Free;
            let mut operations = match fence {
                Fence::Unclaimed(operation) => vec![operation],
                Fence::Held | Fence::Lost => Vec::new(),
            };
            // True if the database already has this controller's term, or needs none (`fence.rs`).
            let is_kept = operations.is_empty();
            // The bridge first, in a separate transaction: answers are written only to interfaces
            // of a correctly configured bridge.
            if operations.is_empty() {
                operations = plan.operations;
            }
            if operations.is_empty() {
                operations = patches;
            }
            if operations.is_empty() {
                operations = watch::plan(&self.rows, &facts.bridge, self.watches.as_deref());
            }
            if operations.is_empty() {
                operations = self.claims.plan();
            }
            // Last, because a tunnel that the database refuses must not hold up the ports.
            if operations.is_empty() {
                operations = mirror::plan(&self.rows, &facts.bridge, self.mirrors.as_deref());
            }
            if !operations.is_empty() {
                if let Some(term) = self.configuration.term.filter(|_| is_kept) {
                    operations.insert(0, fence::guard(term));
                }
                self.transaction = Turn::InFlight;
                effects.push(Effect::Transact(operations));
            }
        }
        let is_attached = |interface: &Uuid| self.rows.is_attached(interface);
        let mut changes = self.claims.take_changes(is_attached, self.is_trusted);
        if self.facts.is_none() {
            // The cluster may have claims from an earlier session.
            changes = ClaimChanges::All(self.claims.all());
        }
        if self.facts.as_deref() != Some(&facts) || changes != ClaimChanges::default() {
            let facts = Arc::new(facts);
            self.facts = Some(facts.clone());
            effects.push(Effect::Facts(facts));
        }
        faults.extend(problems.into_iter().map(Fault::Database));
        let first = faults.iter().take(FAULTS_MAX).cloned();
        self.faults = first.map(|it| it.printable(PROBLEM_MAX)).collect();
        let lines = faults.iter().map(Fault::to_string).collect();
        self.report_problems(&lines, now, effects);
        changes
    }

    /// Reports problems that are new, as many as the limit allows. The others follow later if they
    /// still exist.
    fn report_problems(
        &mut self,
        problems: &BTreeSet<String>,
        now: Instant,
        effects: &mut Vec<Effect>,
    ) {
        self.problems.retain(|known| problems.contains(known));
        self.has_unreported = false;
        for problem in problems {
            if self.problems.contains(problem) {
                continue;
            }
            if !self.lines.take(1, now) {
                self.has_unreported = true;
                return;
            }
            self.problems.insert(problem.clone());
            let problem = printable(problem, PROBLEM_MAX);
            effects.push(Effect::Complain(problem));
        }
    }

    fn current_facts(
        &self,
        bridge: String,
        tunnel: Option<Ofport>,
        bridge_ready: bool,
        problems: &mut BTreeSet<String>,
    ) -> Facts {
        let mtu = self.rows.external_id(keys::UNDERLAY_MTU);
        let underlay_mtu = match mtu.map(str::parse::<u16>) {
            Some(Ok(mtu)) if mtu >= SMALLEST_MTU => mtu,
            None => DEFAULT_MTU,
            Some(_) => {
                problems.insert(format!(
                    "Open_vSwitch: external_ids:{} is not an MTU of at least {SMALLEST_MTU}; using {DEFAULT_MTU}",
                    keys::UNDERLAY_MTU
                ));
                DEFAULT_MTU
            }
        };
        let mut plugs = patch::plugs(&self.rows, &bridge);
        plugs.extend(mirror::sinks(&self.rows));
        let encap_ip = encap_ip(&self.rows, &self.configuration, problems);
        Facts {
            system_id: self.rows.external_id(keys::SYSTEM_ID).map(Arc::from),
            bridge_ready,
            encap_ip,
            tunnel,
            underlay_mtu,
            claims: BTreeMap::new(),
            plugs,
            bridge,
        }
    }
}

/// Returns the node's tunnel address: from the nodes file, or else the first of
/// `external_ids:ovn-encap-ip`.
fn encap_ip(
    rows: &Rows,
    configuration: &Configuration,
    problems: &mut BTreeSet<String>,
) -> Option<IpAddr> {
    if configuration.encap_ip.is_some() {
        return configuration.encap_ip;
    }
    let external_ids = &rows.root()?.external_ids;
    if let Some(kinds) = external_ids.get(keys::OVN_ENCAP_TYPE)
        && !kinds.split(',').any(|kind| kind.trim() == "geneve")
    {
        problems.insert(format!(
            "Open_vSwitch: external_ids:{} \"{kinds}\" does not include geneve, which weft uses for tunnels; add it",
            keys::OVN_ENCAP_TYPE
        ));
    }
    let Some(text) = external_ids.get(keys::OVN_ENCAP_IP) else {
        problems.insert(format!(
            "no tunnel address: set encapIp in the nodes file or external_ids:{} in Open_vSwitch",
            keys::OVN_ENCAP_IP
        ));
        return None;
    };
    // OVN allows a list, and uses the first address by default.
    let first = text.split(',').next();
    let parsed = first.and_then(|first| first.trim().parse().ok());
    if parsed.is_none() {
        problems.insert(format!(
            "Open_vSwitch: external_ids:{} \"{text}\" is not an IP address",
            keys::OVN_ENCAP_IP
        ));
    }
    parsed
}

/// Converts a port number. `None` if flows cannot use it: it is not positive, or reserved by
/// OpenFlow.
fn ofport(number: i64) -> Option<Ofport> {
    u16::try_from(number).ok().and_then(Ofport::new)
}

/// Maximum length of a reported problem, in characters. It contains text of the node.
const PROBLEM_MAX: usize = 512;
/// Number of problems that the status of a node has.
const FAULTS_MAX: usize = 3;
/// Pause after a refused transaction.
const RETRY_WAIT: Duration = Duration::from_secs(5);
const DEFAULT_MTU: u16 = 1500;
/// The minimum of IPv6.
pub(crate) const SMALLEST_MTU: u16 = 1280;

#[cfg(test)]
mod tests;
