//! Runs traces on only those rows of a world that their packets can meet.
//!
//! Compiling a large cluster takes much longer than a preview may. A port that is no end of a trace
//! has no effect on it, so its row is left out, with the rows that only it needs.
//!
//! A *world* is the network before or after the previewed change. An `Opening` is the first packet
//! of a connection, and its `Fate` tells whether it is delivered, and which ACLs match it.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustc_hash::FxHashSet;
use uuid::Uuid;
use weft_inspect::internal::{Fate, Opening, trace_all};
use weft_northd::internal::Row;
use weft_schema::keys;

use crate::rules::Rules;
use crate::services::service_of;
use crate::world::{Interface, World};

/// The parts of a world that some traces need.
#[derive(Debug, Default)]
pub(crate) struct Excerpt<'a> {
    pub(crate) openings: Vec<Opening>,
    /// Names such as `shop/db`.
    pub(crate) services: BTreeSet<&'a str>,
    nodes: BTreeSet<&'a str>,
    /// Ports and ACLs.
    rows: FxHashSet<Uuid>,
    /// The port groups that these ACLs name as peers, by their numbers in `Rules::texts`.
    groups: FxHashSet<u32>,
    /// True if a port has an egress address, which any node may hold.
    has_egress: bool,
}

impl<'a> Excerpt<'a> {
    /// Adds a port, with its host and its ACLs.
    pub(crate) fn add(&mut self, interface: &'a Interface, rules: &Rules) {
        if interface
            .port
            .as_ref()
            .is_none_or(|it| !self.rows.insert(it.uuid))
        {
            return;
        }
        self.nodes.extend(interface.node_name());
        self.has_egress |= interface.egress != 0;
        for rule in interface.rules.iter().flatten().map(|it| &rules.all[*it]) {
            self.rows.insert(rule.row.uuid);
            self.groups.extend(&rule.groups);
        }
    }

    /// Returns the fate of each packet.
    pub(crate) fn trace(mut self, world: &World, rules: &Rules) -> Vec<Fate> {
        if self.openings.is_empty() {
            return Vec::new();
        }
        self.add_networks(&world.rows);
        let rows = world.rows.iter().filter_map(|it| self.reduced(it, rules));
        let rows = rows.map(|it| it.into_update(true));
        trace_all(rows.collect(), &self.openings)
    }

    /// Adds the rows that connect the ports.
    fn add_networks(&mut self, rows: &[Row]) {
        let is_used =
            |node: Option<&str>| self.has_egress || node.is_none_or(|it| self.nodes.contains(it));
        // The switch ports that lead to a router, each with the name of the router's port.
        let mut joining = BTreeSet::new();
        for row in rows {
            let is_needed = match row {
                Row::LogicalSwitchPort(port) => {
                    joining.extend(
                        port.options
                            .get(keys::ROUTER_PORT)
                            .map(|it| (port.uuid, it)),
                    );
                    port.options.contains_key(keys::HOST)
                        && is_used(port.options.get(keys::REQUESTED_CHASSIS))
                }
                Row::LogicalRouterStaticRoute(route) => {
                    is_used(route.options.get(keys::NODE).map(String::as_str))
                }
                Row::LoadBalancer(row) => {
                    service_of(row).is_none_or(|it| self.services.contains(it.as_str()))
                }
                Row::LogicalRouterPolicy(_)
                | Row::Nat(_)
                | Row::HaChassis(_)
                | Row::HaChassisGroup(_) => self.has_egress,
                _ => false,
            };
            self.rows.extend(is_needed.then(|| row.uuid()));
        }
        let mut router_ports = BTreeSet::new();
        for row in rows {
            if let Row::LogicalSwitch(switch) = row
                && switch.ports.iter().any(|it| self.rows.contains(it))
            {
                let own = joining
                    .iter()
                    .filter(|it| switch.ports.binary_search(&it.0).is_ok());
                self.rows.insert(switch.uuid);
                self.rows.extend(own.clone().map(|it| it.0));
                router_ports.extend(own.map(|it| it.1));
            }
        }
        for row in rows {
            if matches!(row, Row::LogicalRouterPort(it) if router_ports.contains(it.name.as_str()))
            {
                self.rows.insert(row.uuid());
            }
        }
    }

    /// Returns a row without its references to rows that are left out. `None` if it is left out.
    fn reduced(&self, row: &Row, rules: &Rules) -> Option<Row> {
        let is_kept = |row: &Uuid| self.rows.contains(row);
        let mut row = row.clone();
        match &mut row {
            Row::LogicalSwitch(switch) if is_kept(&switch.uuid) => {
                Arc::make_mut(switch).ports.retain(is_kept);
            }
            Row::LogicalRouter(router) if router.ports.iter().any(is_kept) => {
                let it = Arc::make_mut(router);
                for list in [
                    &mut it.ports,
                    &mut it.static_routes,
                    &mut it.policies,
                    &mut it.nat,
                ] {
                    list.retain(is_kept);
                }
            }
            Row::LoadBalancerGroup(group) => Arc::make_mut(group).load_balancer.retain(is_kept),
            Row::PortGroup(group) => {
                let is_named = || {
                    let number = rules.texts.find(&group.name);
                    number.is_some_and(|it| self.groups.contains(&it))
                        || self.has_egress && !group.external_ids.contains_key(keys::SELECTOR)
                };
                if !group.ports.iter().any(is_kept) && !is_named() {
                    return None;
                }
                let group = Arc::make_mut(group);
                group.ports.retain(is_kept);
                group.acls.retain(is_kept);
            }
            other if is_kept(&other.uuid()) => {}
            _ => return None,
        }
        Some(row)
    }
}
