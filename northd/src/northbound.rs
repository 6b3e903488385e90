//! The rows of the database, and the operations that bring them in line with the index.
//!
//! The *index* (`index.rs`) computes the `desired` rows from Kubernetes objects. northd owns the
//! rows that it has marked in `external_ids`, and in these the columns that it writes. Everything
//! else stays: a port that a user adds to a switch of northd, `up` from the controller, or another
//! key in `external_ids`. If a user changes or removes a row of northd, it is repaired.
//!
//! Invariant: after the operations of [`Northbound::plan`], the next plan has none.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::{Hash, Hasher};
use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_ovsdb::{Event, MonitorTable, Operation};
use weft_schema::internal::cover;
use weft_schema::internal::live_migration::ACTIVATION_STRATEGY;
use weft_schema::internal::{GroupRow, KeyedSet, TextMap};
use weft_schema::nb::{LoadBalancerGroup, LogicalRouter, LogicalSwitch, LogicalSwitchPort};
use weft_schema::{ColumnError, RowId, Table as _, keys};

use crate::index::{Record, Row, host_record_of};

/// The rows of the tables that northd writes.
#[derive(Debug, Default)]
pub(crate) struct Northbound {
    rows: KeyedSet<Uuid, Row>,
    /// Rows by table and name, for tables with unique names. A clash is noticed before the database
    /// refuses the transaction.
    named: HashSet<ByName>,
    /// Rows that may differ from the index.
    dirty: BTreeSet<Uuid>,
    /// True after the first snapshot.
    is_known: bool,
    /// True if the last plan found a row of another program with the name of one of northd's.
    has_clashes: bool,
}

/// A row that is compared and hashed by its table and name.
#[derive(Debug)]
struct ByName(Row);

impl ByName {
    fn key(&self) -> (&'static str, &str) {
        (self.0.table(), self.0.name())
    }
}

impl PartialEq for ByName {
    fn eq(&self, other: &ByName) -> bool {
        self.key() == other.key()
    }
}

impl Eq for ByName {}

impl Hash for ByName {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key().hash(state);
    }
}

/// Operations, and the rows of the database after them.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Plan {
    pub(crate) operations: Vec<Operation>,
    after: BTreeMap<Uuid, Option<Row>>,
    /// Tables and names of rows that another program has.
    pub(crate) clashes: Vec<(&'static str, String)>,
}

impl Northbound {
    /// The tables to watch.
    pub(crate) fn monitored() -> Vec<MonitorTable> {
        let watched = |table| {
            let request = MonitorTable::new(table);
            match table {
                // Without `up`, which northd does not use, and which changes for every port.
                LogicalSwitchPort::NAME => request.columns(PORT_COLUMNS.iter().copied()),
                _ => request,
            }
        };
        Row::TABLES.iter().copied().map(watched).collect()
    }

    /// Updates the rows from an event. Returns the errors of rows that cannot be read. These are
    /// treated as absent.
    pub(crate) fn observe(
        &mut self,
        event: Event,
        desired: &BTreeMap<Uuid, Row>,
    ) -> Vec<ColumnError> {
        let changes = match event {
            Event::Snapshot(changes) => {
                self.mark_all_dirty(desired);
                self.rows = KeyedSet::default();
                self.named.clear();
                self.is_known = true;
                changes
            }
            Event::Changes(changes) => changes,
            Event::Disconnected { .. } => Vec::new(),
        };
        if self.has_clashes && !changes.is_empty() {
            // The name may be free now. Then the port is written, and all rows that refer to it.
            self.mark_all_dirty(desired);
        }
        let mut errors = Vec::new();
        for change in changes {
            self.dirty.insert(change.uuid);
            match Row::read(&change) {
                Ok(row) => {
                    // Most changes are northd's own, and need no second copy.
                    let same = desired.get(&change.uuid);
                    let same = same.filter(|it| row.as_ref() == Some(it)).cloned();
                    self.put(change.uuid, same.or(row));
                }
                Err(error) => {
                    self.put(change.uuid, None);
                    errors.push(error);
                }
            }
        }
        errors
    }

    /// Returns whether the first snapshot was received.
    pub(crate) fn is_known(&self) -> bool {
        self.is_known
    }

    /// The addresses of pods, from the rows that northd wrote.
    pub(crate) fn records(&self) -> Vec<Record> {
        let router_ports = self.own_rows(|row| match row {
            Row::LogicalRouterPort(port) => {
                Some((port.external_ids.get(keys::NAMESPACE)?.as_str(), &**port))
            }
            _ => None,
        });
        let router_ports = BTreeMap::from_iter(router_ports);
        self.own_rows(|row| match row {
            Row::LogicalSwitchPort(port) => {
                let namespace = port.external_ids.get(keys::NAMESPACE)?;
                Record::of_port(port, router_ports.get(namespace).copied())
            }
            _ => None,
        })
    }

    /// The reports of covered pods by UUID of the port, each with the UID of its pod.
    pub(crate) fn reports(&self) -> Vec<(Uuid, (Arc<str>, cover::Report))> {
        self.own_rows(|row| match row {
            Row::LogicalSwitchPort(port) => {
                let report = port.external_ids.get(cover::REPORT)?.parse().ok()?;
                Some((
                    port.uuid,
                    (port.external_ids.get(keys::UID)?.into(), report),
                ))
            }
            _ => None,
        })
    }

    /// The identities of pods by UUID of the port, from the rows that northd wrote. An identity is
    /// the number that the pods of a namespace with the same labels share.
    pub(crate) fn identities(&self) -> impl Iterator<Item = (Uuid, String)> {
        self.own_rows(Row::identity).into_iter()
    }

    /// The addresses of nodes' hosts, from the rows that northd wrote.
    pub(crate) fn hosts(&self) -> Vec<(Arc<str>, IpAddr)> {
        self.own_rows(|row| match row {
            Row::LogicalSwitchPort(port) => host_record_of(port),
            _ => None,
        })
    }

    /// The load balancers that northd wrote.
    pub(crate) fn balancers(&self) -> Vec<&weft_schema::internal::held::LoadBalancer> {
        self.own_rows(|row| match row {
            Row::LoadBalancer(balancer) => Some(&**balancer),
            _ => None,
        })
    }

    /// Compares these rows again in the next plan.
    pub(crate) fn mark_dirty(&mut self, rows: impl IntoIterator<Item = Uuid>) {
        self.dirty.extend(rows);
    }

    /// Compares all rows again in the next plan.
    pub(crate) fn mark_all_dirty(&mut self, desired: &BTreeMap<Uuid, Row>) {
        self.dirty.extend(self.rows.values().map(Row::uuid));
        self.dirty.extend(desired.keys());
    }

    /// Computes the operations that bring the dirty rows up to date.
    pub(crate) fn plan(&self, desired: &BTreeMap<Uuid, Row>) -> Plan {
        let mut plan = Plan::default();
        let mut clashing = BTreeSet::new();
        for row in self.dirty.iter().filter_map(|uuid| desired.get(uuid)) {
            let holder = self.named.get(&ByName(row.clone())).map(|it| &it.0);
            if holder.is_some_and(|holder| holder.uuid() != row.uuid() && !is_owned(holder)) {
                clashing.insert(row.uuid());
                plan.clashes.push((row.table(), row.name().to_owned()));
            }
        }
        // Table by table, so that the rows that a database keeps whole do not lie scattered among
        // those that it packs and frees.
        let mut dirty = Vec::from_iter(&self.dirty);
        dirty.sort_by_cached_key(|uuid| desired.get(uuid).map(Row::table));
        for uuid in dirty {
            let actual = self.rows.get(uuid);
            match desired.get(uuid).filter(|_| !clashing.contains(uuid)) {
                Some(row) if clashing.is_empty() && actual == Some(row) => {}
                Some(row) => {
                    let row = self.adopt(row, actual, &clashing);
                    if actual != Some(&row) {
                        plan.operations.extend(row.operations_from(actual));
                        plan.after.insert(*uuid, Some(row));
                    }
                }
                None => {
                    if let Some(actual) = actual.filter(|it| is_owned(it) && !self.is_borrowed(it))
                    {
                        plan.operations.extend(actual.deletion());
                        plan.after.insert(*uuid, None);
                    }
                }
            }
        }
        plan
    }

    /// Returns whether a row of another program lists a group of load balancers or of nodes. The
    /// database would refuse to delete that group, and with it every other change in the
    /// transaction.
    fn is_borrowed(&self, row: &Row) -> bool {
        if !matches!(row, Row::LoadBalancerGroup(_) | Row::HaChassisGroup(_)) {
            return false;
        }
        let group = row.uuid();
        self.rows.values().any(|other| match other {
            Row::LogicalSwitch(it) if !is_owned(other) => it.load_balancer_group.contains(&group),
            Row::LogicalRouter(it) => it.load_balancer_group.contains(&group),
            Row::LogicalRouterPort(it) => it.ha_chassis_group == Some(group),
            _ => false,
        })
    }

    /// Notes that the operations of a plan were carried out.
    pub(crate) fn carried_out(&mut self, plan: Plan) {
        self.dirty.clear();
        self.has_clashes = !plan.clashes.is_empty();
        for (uuid, row) in plan.after {
            self.put(uuid, row);
        }
    }

    fn put(&mut self, uuid: Uuid, row: Option<Row>) {
        let old = match &row {
            Some(row) => self.rows.insert(row.clone()),
            None => self.rows.remove(&uuid),
        };
        if let Some(old) = old.map(ByName)
            && self.named.get(&old).is_some_and(|it| it.0.uuid() == uuid)
        {
            self.named.remove(&old);
        }
        if let Some(row) = row.filter(Row::has_unique_name) {
            self.named.replace(ByName(row));
        }
    }

    /// Returns what `read` finds in the rows that northd wrote, in the order of their UUIDs.
    fn own_rows<'a, T>(&'a self, read: impl Fn(&'a Row) -> Option<T>) -> Vec<T> {
        let own = self.rows.values().filter(|row| is_owned(row));
        let mut found = Vec::from_iter(own.filter_map(|row| Some((row.uuid(), read(row)?))));
        found.sort_unstable_by_key(|(uuid, _)| *uuid);
        found.into_iter().map(|(_, it)| it).collect()
    }

    /// Returns the desired row, with everything that other programs have added to the actual one.
    /// It does not refer to the `clashing` rows, which are not written because their names are
    /// taken.
    fn adopt(&self, desired: &Row, actual: Option<&Row>, clashing: &BTreeSet<Uuid>) -> Row {
        // References to other rows: those that northd wants, and those that other programs have
        // added.
        let members = |desired: &[Uuid], actual: &[Uuid]| {
            let is_ours = |member: &Uuid| self.rows.get(member).is_some_and(is_owned);
            let ours = desired.iter().filter(|member| !clashing.contains(member));
            // Nearly all members are desired, and need no look-up among all rows.
            let wanted: BTreeSet<&Uuid> = desired.iter().collect();
            let theirs = actual
                .iter()
                .filter(|member| !wanted.contains(member) && !is_ours(member));
            let mut members: Vec<Uuid> = ours.chain(theirs).copied().collect();
            members.sort_unstable();
            members
        };
        match (desired, actual) {
            (Row::LogicalSwitch(desired), Some(Row::LogicalSwitch(actual))) => {
                let mut row = (**actual).clone();
                row.name.clone_from(&desired.name);
                row.ports = members(&desired.ports, &actual.ports);
                row.load_balancer_group =
                    members(&desired.load_balancer_group, &actual.load_balancer_group);
                merge(&mut row.external_ids, &desired.external_ids);
                row.into()
            }
            (Row::LogicalSwitchPort(desired), Some(Row::LogicalSwitchPort(actual))) => {
                let mut row = (**actual).clone();
                row.name.clone_from(&desired.name);
                row.kind.clone_from(&desired.kind);
                row.addresses.clone_from(&desired.addresses);
                row.port_security.clone_from(&desired.port_security);
                // A user may have given a pod options of its own.
                row.dhcpv4_options = desired.dhcpv4_options.or(actual.dhcpv4_options);
                row.options = merged(&actual.options, &desired.options);
                row.external_ids = merged(&actual.external_ids, &desired.external_ids);
                row.into()
            }
            (Row::LogicalRouter(desired), Some(Row::LogicalRouter(actual))) => {
                let mut row = (**actual).clone();
                row.name.clone_from(&desired.name);
                row.ports = members(&desired.ports, &actual.ports);
                row.static_routes = members(&desired.static_routes, &actual.static_routes);
                row.policies = members(&desired.policies, &actual.policies);
                row.nat = members(&desired.nat, &actual.nat);
                merge(&mut row.external_ids, &desired.external_ids);
                row.into()
            }
            (Row::LogicalRouterPort(desired), Some(Row::LogicalRouterPort(actual))) => {
                let mut row = (**actual).clone();
                row.name.clone_from(&desired.name);
                row.mac.clone_from(&desired.mac);
                row.networks.clone_from(&desired.networks);
                merge(&mut row.options, &desired.options);
                merge(&mut row.external_ids, &desired.external_ids);
                row.into()
            }
            (
                Row::LogicalRouterStaticRoute(desired),
                Some(Row::LogicalRouterStaticRoute(actual)),
            ) => {
                let mut row = (**actual).clone();
                row.ip_prefix.clone_from(&desired.ip_prefix);
                row.policy.clone_from(&desired.policy);
                row.nexthop.clone_from(&desired.nexthop);
                row.output_port.clone_from(&desired.output_port);
                merge(&mut row.external_ids, &desired.external_ids);
                row.into()
            }
            (Row::LoadBalancer(desired), Some(Row::LoadBalancer(actual))) => {
                let mut row = (**actual).clone();
                row.name.clone_from(&desired.name);
                row.vips.clone_from(&desired.vips);
                row.protocol.clone_from(&desired.protocol);
                row.options = merged(&actual.options, &desired.options);
                row.external_ids = merged(&actual.external_ids, &desired.external_ids);
                row.into()
            }
            (Row::LoadBalancerGroup(desired), Some(Row::LoadBalancerGroup(actual))) => {
                let mut row = (**actual).clone();
                row.name.clone_from(&desired.name);
                row.load_balancer = members(&desired.load_balancer, &actual.load_balancer);
                row.into()
            }
            (Row::PortGroup(desired), Some(Row::PortGroup(actual))) => {
                let mut row = (**actual).clone();
                row.name.clone_from(&desired.name);
                row.ports = members(&desired.ports, &actual.ports);
                row.acls = members(&desired.acls, &actual.acls);
                row.external_ids = merged(&actual.external_ids, &desired.external_ids);
                row.into()
            }
            (Row::HaChassisGroup(desired), Some(Row::HaChassisGroup(actual))) => {
                let mut row = (**actual).clone();
                row.name.clone_from(&desired.name);
                row.ha_chassis = members(&desired.ha_chassis, &actual.ha_chassis);
                merge(&mut row.external_ids, &desired.external_ids);
                row.into()
            }
            (Row::PortGroup(desired), None) if !clashing.is_empty() => GroupRow {
                ports: members(&desired.ports, &[]),
                ..(**desired).clone()
            }
            .into(),
            (Row::LogicalSwitch(desired), _) if !clashing.is_empty() => LogicalSwitch {
                ports: members(&desired.ports, &[]),
                load_balancer_group: members(&desired.load_balancer_group, &[]),
                ..(**desired).clone()
            }
            .into(),
            (Row::LogicalRouter(desired), _) if !clashing.is_empty() => LogicalRouter {
                ports: members(&desired.ports, &[]),
                ..(**desired).clone()
            }
            .into(),
            _ => desired.clone(),
        }
    }
}

/// Replaces the keys that northd writes. All others stay.
fn merge(actual: &mut BTreeMap<String, String>, desired: &BTreeMap<String, String>) {
    actual.retain(|key, _| !is_own(key));
    actual.extend(desired.clone());
}

/// Like [`merge`], for a row that shares its texts with the database.
fn merged(actual: &TextMap, desired: &TextMap) -> TextMap {
    let others = actual.iter().filter(|(key, _)| !is_own(key));
    match others.clone().next() {
        Some(_) => others.chain(desired.iter()).collect(),
        None => desired.clone(),
    }
}

fn is_own(key: &str) -> bool {
    key.starts_with(keys::OWN_PREFIX) || OWN_KEYS.contains(&key)
}

fn is_owned(row: &Row) -> bool {
    match row {
        // A group has no column for a mark. It is northd's if its UUID follows from its name.
        Row::LoadBalancerGroup(group) => {
            group.uuid == RowId::<LoadBalancerGroup>::derived(&group.name).uuid()
        }
        _ => row.external_id(keys::OWNER) == Some(keys::OWNER_NORTHD),
    }
}

/// Columns of `Logical_Switch_Port` that northd writes.
const PORT_COLUMNS: &[&str] = &[
    "name",
    "type",
    "options",
    "addresses",
    "port_security",
    "dhcpv4_options",
    "external_ids",
];

/// Keys of `external_ids` and `options` that northd writes, besides those that start with
/// [`keys::OWN_PREFIX`].
const OWN_KEYS: &[&str] = &[
    keys::NAMESPACE,
    keys::POD,
    keys::REQUESTED_CHASSIS,
    keys::IFACE_ID_VER,
    ACTIVATION_STRATEGY,
    keys::ROUTER_PORT,
    keys::SERVICE,
    "reject",
    "hairpin_snat_ip",
    "skip_snat",
    "affinity_timeout",
];

#[cfg(test)]
mod tests {
    use weft_schema::service::{INSIDERS, LEAVING};

    use super::*;

    #[test]
    fn own_keys_without_a_wanted_value_are_removed_and_others_stay() {
        let map = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
            let pairs = pairs.iter();
            pairs
                .map(|(key, value)| ((*key).into(), (*value).into()))
                .collect()
        };
        let mut actual = map(&[
            (INSIDERS, "100.64.0.0/16"),
            (LEAVING, "10.128.3.4"),
            ("weft-node:n1", "10.128.3.4"),
            ("reject", "true"),
            ("hairpin_snat_ip", "192.0.2.1"),
            ("template", "true"),
        ]);
        merge(&mut actual, &map(&[("reject", "false")]));
        assert_eq!(actual, map(&[("reject", "false"), ("template", "true")]));
    }
}
