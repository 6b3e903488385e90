//! Allocation for rows that users write: `dynamic` addresses, and VLAN tags of nested ports, as
//! OVN's northd assigns them (ovn-nb(5), `addresses`, `dynamic_addresses`, `tag_request`;
//! `other_config` of `Logical_Switch`).
//!
//! ```text
//!   Logical_Switch (subnet, exclude_ips, ipv6_prefix, mac_only) ─┐
//!   Logical_Switch_Port, Logical_Router_Port ────────────────────┴─▶ plan ─▶ dynamic_addresses, tag
//! ```
//!
//! The rows store what was allocated, and a port keeps it as long as it fits. Everything else
//! follows from the rows alone: ports are served in the order of their UUIDs, and get the lowest
//! free address. So every replica computes the same result at any time.
//!
//! Must not: do IO, or change rows that northd derives from Kubernetes objects. [`crate::index`]
//! assigns their addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use uuid::Uuid;
use weft_ovsdb::{Event, MonitorTable, Operation, Row, RowChange};
use weft_schema::nb::{LogicalRouterPort, LogicalSwitch, LogicalSwitchPort};
use weft_schema::{Table, keys};

mod run;
mod switch;

pub use run::{Closed, run};
use switch::Pool;

/// The rows that allocation depends on.
#[derive(Debug, Default)]
pub struct Allocation {
    switches: BTreeMap<Uuid, Box<LogicalSwitch>>,
    /// Untyped, because these share their values with the database, and few are ever read.
    ports: BTreeMap<Uuid, Arc<Row>>,
    router_ports: BTreeMap<Uuid, Box<LogicalRouterPort>>,
    /// Ports that ask for an address or a tag, or have one. All others are irrelevant to a plan.
    wanting: BTreeSet<Uuid>,
}

/// The result of [`Allocation::plan`].
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    /// The transaction that allocates what is missing; empty if nothing is.
    pub operations: Vec<Operation>,
    /// Problems: what cannot be allocated, and why.
    pub complaints: BTreeSet<String>,
}

impl Allocation {
    /// The tables and columns to watch.
    #[must_use]
    pub fn monitored() -> Vec<MonitorTable> {
        let table =
            |name: &str, columns: &[&str]| MonitorTable::new(name).columns(columns.iter().copied());
        vec![
            table(LogicalSwitch::NAME, &["name", "ports", "other_config"]),
            table(
                LogicalSwitchPort::NAME,
                &[
                    "name",
                    "type",
                    "options",
                    "parent_name",
                    "tag",
                    "tag_request",
                    "addresses",
                    "dynamic_addresses",
                ],
            ),
            table(LogicalRouterPort::NAME, &["name", "mac", "networks"]),
        ]
    }

    /// Updates the rows from an event of the database. A row that cannot be read is treated as
    /// absent; the controller reports it.
    pub fn observe(&mut self, event: Event) {
        let changes = match event {
            Event::Snapshot(changes) => {
                *self = Allocation::default();
                changes
            }
            Event::Changes(changes) => changes,
            Event::Disconnected { .. } => Vec::new(),
        };
        for change in changes {
            match &*change.table {
                LogicalSwitch::NAME => store(&mut self.switches, &change),
                LogicalRouterPort::NAME => store(&mut self.router_ports, &change),
                LogicalSwitchPort::NAME => {
                    match change.row {
                        Some(row) => self.ports.insert(change.uuid, row),
                        None => self.ports.remove(&change.uuid),
                    };
                    match self.port(change.uuid).as_ref().is_some_and(wants) {
                        true => self.wanting.insert(change.uuid),
                        false => self.wanting.remove(&change.uuid),
                    };
                }
                _ => {}
            }
        }
    }

    /// Computes what is missing.
    #[must_use]
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        if self.wanting.is_empty() {
            return plan;
        }
        let mut wanted: BTreeMap<Uuid, LogicalSwitchPort> = self
            .wanting
            .iter()
            .filter_map(|uuid| Some((*uuid, self.port(*uuid)?)))
            .collect();
        for switch in self.switches.values() {
            if switch.ports.iter().any(|port| self.wanting.contains(port)) {
                self.allocate_addresses(switch, &mut wanted, &mut plan.complaints);
            }
        }
        allocate_tags(&mut wanted, &mut plan.complaints);
        for (uuid, row) in &wanted {
            if let Some(before) = self.port(*uuid) {
                plan.operations.extend(row.update_from(&before));
            }
        }
        plan
    }

    fn port(&self, uuid: Uuid) -> Option<LogicalSwitchPort> {
        LogicalSwitchPort::from_row(uuid, self.ports.get(&uuid)?).ok()
    }

    fn allocate_addresses(
        &self,
        switch: &LogicalSwitch,
        wanted: &mut BTreeMap<Uuid, LogicalSwitchPort>,
        complaints: &mut BTreeSet<String>,
    ) {
        let mut pool = Pool::new(switch, complaints);
        let members: BTreeSet<Uuid> = switch.ports.iter().copied().collect();
        for port in members.iter().filter_map(|uuid| self.port(*uuid)) {
            self.reserve(&port, &mut pool);
        }
        // Ports keep what they have before any port gets something new.
        let mut waiting = Vec::new();
        for uuid in &members {
            let Some(port) = wanted.get_mut(uuid) else {
                continue;
            };
            let Some(request) = request(port) else {
                port.dynamic_addresses = None;
                continue;
            };
            if !pool.keep(&request, port.dynamic_addresses.as_deref()) {
                waiting.push((*uuid, request));
            }
        }
        for (uuid, request) in waiting {
            let Some(port) = wanted.get_mut(&uuid) else {
                continue;
            };
            match pool.allocate(&request, uuid) {
                Ok(addresses) => port.dynamic_addresses = addresses,
                Err(reason) => {
                    port.dynamic_addresses = None;
                    complaints.insert(format!(
                        "Logical_Switch_Port {:?} addresses: {reason}",
                        port.name
                    ));
                }
            }
        }
    }

    /// Marks the fixed addresses of a port as used. For a port to a router, these are the addresses
    /// of the router port.
    fn reserve(&self, port: &LogicalSwitchPort, pool: &mut Pool) {
        for text in port.addresses.iter().filter(|text| !is_dynamic(text)) {
            pool.take_all(text);
        }
        let peer = port.options.get(keys::ROUTER_PORT);
        if let (ROUTER, Some(peer)) = (port.kind.as_str(), peer) {
            for router_port in self.router_ports.values().filter(|row| row.name == *peer) {
                pool.take_all(&router_port.mac);
                for network in &router_port.networks {
                    pool.take_all(network.split('/').next().unwrap_or_default());
                }
            }
        }
    }
}

/// The request of a port: the first of its `addresses` that contains `dynamic`.
#[derive(Debug, Default, PartialEq)]
struct Request {
    mac: Option<String>,
    ipv4: Option<Ipv4Addr>,
    ipv6: Option<Ipv6Addr>,
}

fn request(port: &LogicalSwitchPort) -> Option<Request> {
    let text = port.addresses.iter().find(|text| is_dynamic(text))?;
    let mut request = Request::default();
    for word in text.split_whitespace() {
        match word.parse() {
            Ok(IpAddr::V4(address)) => request.ipv4 = Some(address),
            Ok(IpAddr::V6(address)) => request.ipv6 = Some(address),
            Err(_) if word == DYNAMIC => {}
            Err(_) => request.mac = Some(word.to_owned()),
        }
    }
    Some(request)
}

fn is_dynamic(text: &str) -> bool {
    text.split_whitespace().any(|word| word == DYNAMIC)
}

/// Returns whether a plan must look at a port.
fn wants(port: &LogicalSwitchPort) -> bool {
    port.tag_request.is_some()
        // A tag that a user wrote is not available to other ports with the same parent.
        || port.tag.is_some()
        || port.dynamic_addresses.is_some()
        || port.addresses.iter().any(|text| is_dynamic(text))
}

/// Sets the tags that ports request. With a request for 0, a nested port keeps its tag if no other
/// port with the same parent has it, and gets the lowest free one otherwise. A request for 0
/// without a parent has no effect.
fn allocate_tags(
    wanted: &mut BTreeMap<Uuid, LogicalSwitchPort>,
    complaints: &mut BTreeSet<String>,
) {
    let mut taken: BTreeMap<String, BTreeSet<i64>> = BTreeMap::new();
    let parent = |port: &LogicalSwitchPort| port.parent_name.clone().unwrap_or_default();
    let chooses = |port: &LogicalSwitchPort| port.tag_request == Some(0);
    for port in wanted.values_mut().filter(|port| !chooses(port)) {
        port.tag = port.tag_request.or(port.tag);
        let tags = taken.entry(parent(port)).or_default();
        tags.extend(port.tag);
    }
    let mut waiting = Vec::new();
    for port in wanted.values_mut() {
        if !chooses(port) || parent(port).is_empty() {
            continue;
        }
        let tags = taken.entry(parent(port)).or_default();
        if !port.tag.is_some_and(|tag| tags.insert(tag)) {
            waiting.push(port);
        }
    }
    for port in waiting {
        let tags = taken.entry(parent(port)).or_default();
        port.tag = (1..=4095).find(|tag| !tags.contains(tag));
        match port.tag {
            Some(tag) => drop(tags.insert(tag)),
            None => drop(complaints.insert(format!(
                "Logical_Switch_Port {:?} tag_request: all tags of {:?} are taken",
                port.name,
                parent(port)
            ))),
        }
    }
}

fn store<T: Table>(rows: &mut BTreeMap<Uuid, Box<T>>, change: &RowChange) {
    rows.remove(&change.uuid);
    let read = change.row.as_ref().map(|row| T::from_row(change.uuid, row));
    if let Some(Ok(row)) = read {
        rows.insert(change.uuid, Box::new(row));
    }
}

const DYNAMIC: &str = "dynamic";
const ROUTER: &str = "router";

#[cfg(test)]
mod tests;
