//! A copy of the northbound database: converts row changes to inputs of the compiler, and computes
//! the columns that the controller writes.
//!
//! ```text
//! monitor ──▶ rows (shared with the database) ──▶ RowUpdate  ──▶ compiler
//!                │                           ├──▶ terms of ports ──▶ ports.rs
//!                │                           └──▶ addressing of ports ──▶ chassis/answer.rs
//!                └──▶ nb_cfg
//!                ├──▶ localnet ports ──▶ chassis/patch.rs
//! up, sb_cfg, hv_cfg: wanted − rows ──▶ one transaction at a time
//! ```
//!
//! The *terms* of a port say which interface may claim it. Its *answer* is the configuration that
//! is written to that interface: addresses, gateways, MTU.
//!
//! Invariants: an invalid row is reported once and ignored, without effect on others. Columns that
//! the controller writes itself (`up`, `sb_cfg`, …) are not passed to the compiler, since each
//! acknowledgement would cause a compilation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use ipnet::IpNet;
use uuid::Uuid;
use weft_ovsdb::{Event, Operation, RowChange};
use weft_schema::health_check::Endpoint;
use weft_schema::internal::live_migration::iface_ids;
use weft_schema::internal::{HasKey, KeyedSet, PortRow};
use weft_schema::internal::{RowUpdate, cover, direct};
use weft_schema::nb::{Connection, LogicalRouterPort, LogicalSwitch, NbGlobal, Ssl};
use weft_schema::{Table, keys};
use weft_untrusted::ProblemQueue;

use crate::chassis::Localnets;
use crate::health_check;
use crate::maps::SetOrRemove as _;
use crate::ports::Terms;
use crate::visits::visit;

use addressing::{Addressing, derive, first_entry};
use known::{Known, RowKey};

mod addressing;
mod known;
mod needs;
mod virtual_ports;

pub(crate) use virtual_ports::ParentChanges;

pub use crate::legacy::Update;
pub use needs::{SchemaMismatch, monitored};

/// The effects of one message of the monitor.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Changes for the compiler.
    pub(crate) changes: Vec<RowUpdate>,
    /// Changed ports with their terms. `None`: interfaces may not claim the port.
    pub(crate) terms: Vec<(Arc<str>, Option<Terms>)>,
    /// Changed ports with their parents. `None`: the port is not nested.
    pub(crate) nested: Vec<(Arc<str>, Option<Arc<str>>)>,
    /// Ports that may have another answer now.
    pub(crate) answers: BTreeSet<Arc<str>>,
    /// New problems with invalid rows.
    pub(crate) complaints: Vec<String>,
}

/// Progress that the controller writes to the database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// `NB_Global.sb_cfg`: the latest compiled `nb_cfg`.
    pub sb_cfg: Option<Stamp>,
    /// `NB_Global.hv_cfg`: the latest `nb_cfg` that every connected node has acknowledged.
    pub hv_cfg: Option<Stamp>,
}

/// A `*_cfg` number and the time it was reached, in milliseconds since the epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The value that a client wrote to `nb_cfg`.
    pub cfg: i64,
    /// Milliseconds since the epoch.
    pub at_ms: i64,
}

/// UUID of an invalid row, and the reason.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct InvalidRow(Uuid, String);

/// The rows, with indexes for the controller.
#[derive(Debug, Default)]
pub struct Northbound {
    known: Known,
    /// Invalid rows, each with the reason.
    bad: BTreeMap<Uuid, String>,
    complaints: ProblemQueue<InvalidRow>,
    ports: KeyedSet<Uuid, Port>,
    port_names: KeyedSet<str, Arc<PortRow>>,
    router_ports: BTreeMap<Uuid, Arc<LogicalRouterPort>>,
    router_port_names: BTreeMap<String, Uuid>,
    /// The networks in which packets need no tunnel (the *direct path*), by the router port that
    /// names them.
    direct: BTreeMap<Uuid, Vec<IpNet>>,
    switches: BTreeMap<Uuid, Arc<LogicalSwitch>>,
    /// Each port with a switch that lists it. By mistake, several may.
    listings: BTreeSet<(Uuid, Uuid)>,
    /// Switch ports, by the router port that they are connected to.
    peers: BTreeMap<String, BTreeSet<Uuid>>,
    localnets: Arc<Localnets>,
    global: Option<Arc<NbGlobal>>,
    /// The latest `nb_cfg`, and when it was first seen.
    seen: Option<Stamp>,
    /// Ports with another value of `up` in the database.
    up_pending: BTreeSet<Uuid>,
    /// Rows that were missing when the database came back without a network. They stay in use until
    /// a client writes a new network.
    remembered: BTreeSet<RowKey>,
    health_checks: health_check::Results,
    virtual_ports: virtual_ports::VirtualPorts,
}

/// A logical switch port.
#[derive(Debug)]
struct Port {
    /// Shared with the compiler. Its `up` may be outdated.
    row: Arc<PortRow>,
    /// Current value of `up` in the database.
    stored_up: Option<bool>,
    /// Value that `up` should have. `None` until the controller has decided.
    up: Option<bool>,
}

impl HasKey<Uuid> for Port {
    fn key(&self) -> &Uuid {
        &self.row.uuid
    }
}

impl Northbound {
    /// Applies a message of the monitor.
    pub(crate) fn apply_event(&mut self, event: Event) -> Outcome {
        let mut update = Outcome::default();
        match event {
            Event::Changes(changes) => {
                let is_written = has_network(changes.iter().map(|change| &change.table));
                self.apply_rows(changes, &mut update);
                if is_written {
                    let gone = std::mem::take(&mut self.remembered);
                    self.forget_rows(gone, &mut update);
                }
            }
            Event::Snapshot(rows) => {
                let mut gone: BTreeSet<RowKey> = self.known.keys().collect();
                for row in &rows {
                    gone.remove(&key_of(row));
                }
                if self.is_of_another(&rows) {
                    tracing::warn!("the northbound database is {EMPTIED}");
                    self.remembered = gone;
                    self.apply_rows(rows, &mut update);
                } else {
                    self.remembered.clear();
                    self.apply_rows(rows, &mut update);
                    self.forget_rows(gone, &mut update);
                }
            }
            Event::Disconnected { .. } => {}
        }
        update
    }

    /// Returns a message for each problem of the database's content.
    pub(crate) fn problems(&self) -> impl Iterator<Item = String> {
        let emptied = (!self.remembered.is_empty()).then(|| EMPTIED.to_owned());
        let invalid = self.bad.iter();
        let invalid = invalid.map(|(row, reason)| format!("row {row} is ignored: {reason}"));
        emptied.into_iter().chain(invalid)
    }

    /// Logs which rows are invalid, as far as the limit allows.
    pub(crate) fn log_invalid_rows(&mut self, now: Instant) {
        while let Some(report) = self.complaints.next_report(now) {
            let InvalidRow(row, complaint) = &*report.problem;
            let withheld = report.withheld;
            if report.is_resolved {
                tracing::info!(%row, withheld, "resolved: {complaint}");
            } else {
                tracing::warn!(%row, %complaint, withheld, "ignoring an invalid northbound row");
            }
        }
    }

    /// Returns when [`Northbound::log_invalid_rows`] has more to log.
    pub(crate) fn log_due_at(&self) -> Option<Instant> {
        self.complaints.due_at()
    }

    /// Returns whether these are the rows of a server that has restarted without its contents. If
    /// clients had deleted all rows, the known `NB_Global` row would remain. A new `NB_Global` row
    /// is no network: `ovn-nbctl` adds one if it is missing, even for `show`.
    fn is_of_another(&self, rows: &[RowChange]) -> bool {
        let is_known = |row: &RowChange| self.known.contains(row);
        has_network(self.known.tables())
            && !has_network(rows.iter().map(|row| &row.table))
            && (!self.remembered.is_empty() || !rows.iter().any(is_known))
    }

    fn apply_rows(&mut self, rows: Vec<RowChange>, update: &mut Outcome) {
        for row in rows {
            self.remembered.remove(&key_of(&row));
            self.apply_row(row, update);
        }
    }

    fn forget_rows(&mut self, gone: BTreeSet<RowKey>, update: &mut Outcome) {
        for (table, uuid) in gone {
            let row = None;
            self.apply_row(RowChange { table, uuid, row }, update);
        }
    }

    /// Returns `nb_cfg`, which clients increment to wait for the nodes. `None` without an
    /// `NB_Global` row.
    #[must_use]
    pub fn nb_cfg(&self) -> Option<i64> {
        self.global.as_ref().map(|row| row.nb_cfg)
    }

    /// Returns `NB_Global.external_ids`. `None` without that row.
    pub(crate) fn global_ids(&self) -> Option<&BTreeMap<String, String>> {
        self.global.as_ref().map(|row| &row.external_ids)
    }

    /// Returns the stored `hv_cfg`.
    pub(crate) fn hv_cfg(&self) -> Option<Stamp> {
        self.global.as_ref().map(|row| Stamp {
            cfg: row.hv_cfg,
            at_ms: row.hv_cfg_timestamp,
        })
    }

    /// Returns whether the tunnels should be encrypted. `None` without an `NB_Global` row.
    pub(crate) fn ipsec(&self) -> Option<bool> {
        self.global.as_ref().map(|row| row.ipsec)
    }

    /// Records the time of a new `nb_cfg`, in milliseconds since the epoch. It is written with
    /// `sb_cfg`.
    pub(crate) fn stamp_nb_cfg(&mut self, at_ms: i64) {
        if self.seen.map(|seen| seen.cfg) != self.nb_cfg() {
            self.seen = self.nb_cfg().map(|cfg| Stamp { cfg, at_ms });
        }
    }

    /// Returns whether the database contains no network.
    #[must_use]
    pub fn is_bare(&self) -> bool {
        !has_network(self.known.tables())
    }

    /// Returns the localnet ports, each with the name of its physical network.
    #[must_use]
    pub fn localnets(&self) -> &Arc<Localnets> {
        &self.localnets
    }

    /// Returns whether a port has the type `localport`.
    pub(crate) fn is_localport(&self, port: &str) -> bool {
        self.named(port)
            .is_some_and(|it| it.row.kind == "localport")
    }

    /// Returns MAC, addresses and gateways of a logical switch port.
    #[must_use]
    pub fn addressing(&self, port: &str) -> Option<Addressing> {
        let port = &*self.named(port)?.row;
        let given = |key| port.external_ids.get(key).map(str::to_owned);
        let mut addressing = match given(keys::ADDRESSES) {
            Some(addresses) => Addressing {
                mac: first_entry(port).map(|(mac, _)| mac.to_owned()),
                addresses,
                gateways: given(keys::GATEWAYS).unwrap_or_default(),
                ..Addressing::default()
            },
            None => derive(port, self.switch_of(port.uuid), || {
                self.router_networks(port.uuid)
            }),
        };
        addressing.further = given(keys::SECONDARY).unwrap_or_default();
        addressing.peers = port.options.get(keys::PEERS).unwrap_or_default().to_owned();
        Some(addressing)
    }

    /// Returns the networks within which packets take the direct path. As in the compiler, the port
    /// with the lowest UUID decides.
    pub(crate) fn direct_networks(&self) -> &[IpNet] {
        self.direct.values().next().map_or(&[], Vec::as_slice)
    }

    /// Sets whether a port is up. [`Northbound::write_back`] writes it.
    pub fn set_up(&mut self, port: &str, up: bool) {
        if let Some(uuid) = self.uuid_of(port)
            && let Some(known) = self.ports.get_mut(&uuid)
        {
            known.up = Some(up);
            let stored = known.stored_up;
            self.store_up(uuid, stored);
            self.health_checks.touch(port);
            self.virtual_ports.touch(port);
        }
    }

    /// Sets whether an endpoint is online. [`Northbound::write_back`] writes it.
    pub(crate) fn set_endpoint(&mut self, endpoint: Endpoint, is_online: bool) {
        tracing::info!(lsp = endpoint.port, endpoint = %endpoint.address, is_online, "health of endpoint changed");
        self.health_checks.set_result(endpoint, is_online);
    }

    /// Returns the further values of `iface-id` that claim a port.
    pub(crate) fn aliases(&self, port: &str) -> Vec<Arc<str>> {
        let port = self.named(port);
        let ids = port.into_iter().flat_map(|port| iface_ids(&port.row));
        ids.map(Arc::from).collect()
    }

    /// Returns the current value of `Logical_Switch_Port.up` in the database.
    #[must_use]
    pub fn is_up(&self, port: &str) -> Option<bool> {
        self.named(port)?.stored_up
    }

    /// Returns the transaction that updates `up`, offline endpoints, `sb_cfg` and `hv_cfg`. Empty
    /// if they are correct.
    #[must_use]
    pub fn write_back(&mut self, progress: &Progress) -> Vec<Operation> {
        self.write_some(progress, usize::MAX)
    }

    /// Like [`Northbound::write_back`], for at most this number of ports. Progress follows with the
    /// last of them, because a client that has waited for it reads `up`.
    pub(crate) fn write_some(&mut self, progress: &Progress, ports: usize) -> Vec<Operation> {
        let mut operations = Vec::new();
        for uuid in self.up_pending.iter().take(ports) {
            visit();
            if let Some(port) = self.ports.get(uuid).filter(|port| port.up.is_some()) {
                let with = |up| PortRow {
                    uuid: *uuid,
                    up,
                    ..PortRow::default()
                };
                operations.extend(with(port.up).update_from(&with(port.stored_up)));
            }
        }
        if let Some(global) = &self.global
            && self.up_pending.len() <= ports
        {
            let mut wanted = NbGlobal::clone(global);
            if let Some(stamp) = progress.sb_cfg.filter(|stamp| stamp.cfg != global.sb_cfg) {
                let seen = self.seen.filter(|seen| seen.cfg == stamp.cfg);
                wanted.nb_cfg_timestamp = seen.unwrap_or(stamp).at_ms;
                wanted.sb_cfg = stamp.cfg;
                wanted.sb_cfg_timestamp = stamp.at_ms;
            }
            if let Some(stamp) = progress.hv_cfg.filter(|stamp| stamp.cfg != global.hv_cfg) {
                wanted.hv_cfg = stamp.cfg;
                wanted.hv_cfg_timestamp = stamp.at_ms;
            }
            operations.extend(wanted.update_from(global));
        }
        let is_down = |port: &str| {
            let port = self.port_names.get(port);
            let port = port.and_then(|it| self.ports.get(&it.uuid));
            port.is_none_or(|port| port.up == Some(false))
        };
        operations.extend(self.health_checks.write_back(is_down));
        operations.extend(self.write_virtual_parents());
        operations
    }

    fn apply_row(&mut self, change: RowChange, update: &mut Outcome) {
        let Some(typed) = self.parse(&change, update) else {
            return;
        };
        // The controller's own write returns in this way for every port.
        if let RowUpdate::LogicalSwitchPort(uuid, Some(new)) = &typed
            && self.port(uuid).is_some_and(|it| it.equals_except_up(new))
        {
            return self.store_up(*uuid, new.up);
        }
        // After a reconnect most rows are unchanged.
        if !self.known.apply(&change, &typed) {
            return;
        }
        match &typed {
            // The deleted row was already replaced by another.
            RowUpdate::NbGlobal(uuid, None)
                if self.global.as_ref().is_some_and(|row| row.uuid != *uuid) =>
            {
                return;
            }
            RowUpdate::NbGlobal(_, row) => {
                let same = match (&self.global, row) {
                    (Some(old), Some(new)) => without_progress(old) == without_progress(new),
                    (None, None) => true,
                    _ => false,
                };
                self.global.clone_from(row);
                if same {
                    return;
                }
            }
            RowUpdate::LogicalSwitchPort(uuid, row) => self.apply_port(*uuid, row.as_ref(), update),
            RowUpdate::LogicalRouterPort(uuid, row) => {
                self.apply_router_port(*uuid, row.as_ref(), update)
            }
            RowUpdate::LoadBalancer(uuid, row) => {
                self.health_checks.set_balancer(*uuid, row.as_ref())
            }
            RowUpdate::LoadBalancerHealthCheck(uuid, row) => {
                self.health_checks.set_check(*uuid, row.as_ref())
            }
            RowUpdate::LogicalSwitch(uuid, row) => self.apply_switch(*uuid, row.as_ref(), update),
            _ => {}
        }
        update.changes.push(typed);
    }

    /// Converts a row, and records whether it is invalid. `None` if its table is not served.
    fn parse(&mut self, change: &RowChange, update: &mut Outcome) -> Option<RowUpdate> {
        let text = match RowUpdate::from_row_change(change)? {
            Ok(typed) => {
                if let Some(reason) = self.bad.remove(&change.uuid) {
                    self.complaints.resolve(&InvalidRow(change.uuid, reason));
                }
                return Some(typed);
            }
            Err(error) => error.to_string(),
        };
        if self.bad.get(&change.uuid) != Some(&text) {
            update.complaints.push(text.clone());
            self.complaints.add(InvalidRow(change.uuid, text.clone()));
            if let Some(before) = self.bad.insert(change.uuid, text) {
                self.complaints.resolve(&InvalidRow(change.uuid, before));
            }
        }
        // An invalid row is treated as deleted, rather than used in part.
        let gone = RowChange {
            row: None,
            ..change.clone()
        };
        RowUpdate::from_row_change(&gone)?.ok()
    }

    fn apply_port(&mut self, uuid: Uuid, row: Option<&Arc<PortRow>>, update: &mut Outcome) {
        let old = self.ports.remove(&uuid);
        let mut up = old.as_ref().and_then(|old| old.up);
        let old = old.map(|old| old.row);
        if let Some(peer) = old
            .as_ref()
            .and_then(|old| old.options.get(keys::ROUTER_PORT))
            && let Some(peers) = self.peers.get_mut(peer)
        {
            peers.remove(&uuid);
            if peers.is_empty() {
                self.peers.remove(peer);
            }
        }
        if let Some(peer) = row.and_then(|row| row.options.get(keys::ROUTER_PORT)) {
            self.peers.entry(peer.to_owned()).or_default().insert(uuid);
        }
        self.apply_localnet(uuid, old.as_deref(), row.map(Arc::as_ref));
        if let Some(old) = &old {
            let renamed = row.is_none_or(|row| row.name != old.name);
            if renamed && self.uuid_of(&old.name) == Some(uuid) {
                let name = old.name.shared();
                self.port_names.remove(&name);
                self.health_checks.touch(&name);
                self.virtual_ports.touch(&name);
                update.terms.push((name.clone(), None));
                update.nested.push((name.clone(), None));
                update.answers.insert(name);
                up = None;
            }
        }
        if let Some(row) = row {
            let name = row.name.shared();
            self.port_names.insert(Arc::clone(row));
            self.health_checks.touch(&name);
            self.virtual_ports.touch(&name);
            if row.kind == "virtual" && row.up == Some(true) {
                self.virtual_ports.verify(&name);
            }
            update.terms.push((name.clone(), terms(row)));
            update.nested.push((name.clone(), parent(row)));
            update.answers.insert(name);
            let port = Port {
                row: Arc::clone(row),
                stored_up: None,
                // These two have no interface to wait for.
                up: match row.kind.as_str() {
                    ROUTER => Some(true),
                    "external" => Some(row.ha_chassis_group.is_some()),
                    _ => up,
                },
            };
            self.ports.insert(port);
        }
        if old.iter().chain(row).any(|row| row.kind == ROUTER) {
            self.answers_of_ports(self.siblings(uuid), update);
        }
        self.store_up(uuid, row.and_then(|row| row.up));
    }

    /// Records the value of `up` that the database has for a port, and whether it must change.
    fn store_up(&mut self, uuid: Uuid, stored: Option<bool>) {
        let wanted = self.ports.get_mut(&uuid).and_then(|port| {
            port.stored_up = stored;
            port.up
        });
        if wanted.is_some() && stored != wanted {
            self.up_pending.insert(uuid);
        } else {
            self.up_pending.remove(&uuid);
        }
    }

    fn named(&self, port: &str) -> Option<&Port> {
        self.ports.get(&self.uuid_of(port)?)
    }

    fn uuid_of(&self, port: &str) -> Option<Uuid> {
        Some(self.port_names.get(port)?.uuid)
    }

    fn port(&self, uuid: &Uuid) -> Option<&PortRow> {
        self.ports.get(uuid).map(|port| &*port.row)
    }

    fn apply_localnet(&mut self, uuid: Uuid, old: Option<&PortRow>, new: Option<&PortRow>) {
        let (old, new) = (old.and_then(localnet), new.and_then(localnet));
        if old == new {
            return;
        }
        let localnets = Arc::make_mut(&mut self.localnets);
        // Not if another row has taken over the name.
        if let Some((name, _)) = old
            && self.port_names.get(&name).is_some_and(|it| it.uuid == uuid)
        {
            localnets.remove(&name);
        }
        localnets.extend(new);
    }

    fn apply_router_port(
        &mut self,
        uuid: Uuid,
        row: Option<&Arc<LogicalRouterPort>>,
        update: &mut Outcome,
    ) {
        let networks = row.and_then(|row| direct::networks(row));
        self.direct.set_or_remove(uuid, networks);
        let old = self.router_ports.remove(&uuid);
        if let Some(old) = &old
            && self.router_port_names.get(&old.name) == Some(&uuid)
        {
            self.router_port_names.remove(&old.name);
        }
        if let Some(row) = row {
            self.router_port_names.insert(row.name.clone(), uuid);
            self.router_ports.insert(uuid, row.clone());
        }
        let names: BTreeSet<&str> = old.iter().chain(row).map(|row| row.name.as_str()).collect();
        for peer in names
            .into_iter()
            .filter_map(|name| self.peers.get(name))
            .flatten()
        {
            self.answers_of_ports(self.siblings(*peer), update);
        }
    }

    fn apply_switch(&mut self, uuid: Uuid, row: Option<&Arc<LogicalSwitch>>, update: &mut Outcome) {
        let old = self.switches.set_or_remove(uuid, row.cloned());
        let [before, after] = [old.as_ref(), row].map(|row| {
            let ports = row.into_iter().flat_map(|row| &row.ports);
            ports.copied().collect::<BTreeSet<Uuid>>()
        });
        for port in before.difference(&after) {
            self.listings.remove(&(*port, uuid));
        }
        let added = || after.difference(&before);
        self.listings.extend(added().map(|port| (*port, uuid)));
        // Most changes of a switch add or remove a pod, which changes no answer of another port.
        let is_router = |port| self.port(port).is_some_and(|port| port.kind == ROUTER);
        let has_other_networks = old
            .zip(row)
            .is_none_or(|(old, new)| old.other_config != new.other_config)
            || before.symmetric_difference(&after).any(is_router);
        match has_other_networks {
            true => self.answers_of_ports(after.iter(), update),
            false => self.answers_of_ports(added(), update),
        }
    }

    /// Returns the first switch that lists a port.
    fn switch_of(&self, port: Uuid) -> Option<&LogicalSwitch> {
        let all = (port, Uuid::nil())..=(port, Uuid::max());
        let (_, switch) = self.listings.range(all).next()?;
        self.switches.get(switch).map(Arc::as_ref)
    }

    /// Returns all ports of a port's switch.
    fn siblings(&self, port: Uuid) -> impl Iterator<Item = &Uuid> {
        self.switch_of(port).into_iter().flat_map(|it| &it.ports)
    }

    /// Marks those of these ports that get their networks from the router ports of their switch.
    fn answers_of_ports<'a>(&self, ports: impl Iterator<Item = &'a Uuid>, update: &mut Outcome) {
        let derived = ports.filter_map(|port| self.port(port)).filter(|port| {
            port.kind.is_empty() && !port.external_ids.contains_key(keys::ADDRESSES)
        });
        update
            .answers
            .extend(derived.map(|port| port.name.shared()));
    }

    fn router_networks(&self, port: Uuid) -> Vec<String> {
        self.siblings(port)
            .filter_map(|sibling| self.port(sibling))
            .filter(|sibling| sibling.kind == ROUTER)
            .filter_map(|sibling| sibling.options.get(keys::ROUTER_PORT))
            .filter_map(|name| self.router_ports.get(self.router_port_names.get(name)?))
            .flat_map(|peer| peer.networks.iter().cloned())
            .collect()
    }
}

fn key_of(row: &RowChange) -> RowKey {
    (row.table.clone(), row.uuid)
}

/// Returns whether one of these tables describes a network. The excluded ones configure the
/// database itself.
fn has_network<'a>(mut tables: impl Iterator<Item = &'a Arc<str>>) -> bool {
    tables.any(|table| ![NbGlobal::NAME, Connection::NAME, Ssl::NAME].contains(&&**table))
}

/// Returns the port that this one is nested in.
fn parent(port: &PortRow) -> Option<Arc<str>> {
    let parent = port.parent_name.as_deref().filter(|name| !name.is_empty());
    parent.filter(|_| port.kind.is_empty()).map(Arc::from)
}

/// Returns name and physical network of an enabled localnet port. `None` for other ports.
fn localnet(port: &PortRow) -> Option<(Arc<str>, Arc<str>)> {
    let network = port.options.get(keys::NETWORK_NAME);
    let network = network.filter(|network| !network.is_empty())?;
    let is_one = port.kind == LOCALNET && port.enabled != Some(false);
    is_one.then(|| (port.name.shared(), network.into()))
}

/// Returns the terms of a port. `None` if no interface may claim it: it has a type, is nested, or
/// waits for the report of its node.
fn terms(port: &PortRow) -> Option<Terms> {
    let option = |key| {
        port.options
            .shared(key)
            .filter(|it| !it.is_empty())
            .cloned()
    };
    let is_claimable = port.kind.is_empty() && parent(port).is_none();
    (is_claimable && !cover::is_unreported(port)).then(|| Terms {
        requested_chassis: option(keys::REQUESTED_CHASSIS),
        version: option(keys::IFACE_ID_VER),
    })
}

/// Returns the row without `nb_cfg` and the values that the controller writes.
fn without_progress(global: &NbGlobal) -> NbGlobal {
    let (mut row, own) = (
        global.clone(),
        [NODE_RECORD, VIEW_NOTES, virtual_ports::PARENT],
    );
    row.external_ids
        .retain(|key, _| !own.iter().any(|it| key.starts_with(it)));
    NbGlobal {
        nb_cfg: 0,
        nb_cfg_timestamp: 0,
        sb_cfg: 0,
        sb_cfg_timestamp: 0,
        hv_cfg: 0,
        hv_cfg_timestamp: 0,
        ..row
    }
}

/// Start of the keys of `NB_Global.external_ids` under which the controller stores its nodes.
pub(crate) const NODE_RECORD: &str = "weft-node:";
/// The same for what clients have written into the southbound view.
pub(crate) const VIEW_NOTES: &str = "weft-notes:";
const ROUTER: &str = "router";
const LOCALNET: &str = "localnet";

const EMPTIED: &str = "empty after a reconnect; all flows stay until it has rows again (weft nb --db FILE stores them)";

#[cfg(test)]
mod tests;
