//! Describes changes of routes, NAT and other rows that have no name in queries.

use uuid::Uuid;
use weft_compiler::internal::ExtraInput;
use weft_schema::internal::ExtraChange;
use weft_schema::internal::holder::addresses_in;
use weft_schema::keys;
use weft_schema::nb::Change;

use super::{CHANGED, Directory};
use crate::snapshot::ChangeKind;

impl Directory {
    pub(super) fn apply_other(&mut self, change: &Change) -> Option<(ChangeKind, String)> {
        self.retitle(change.uuid(), title(change))
    }

    /// Describes a row of an extra table by the table's name and its own.
    pub(crate) fn apply_extra(&mut self, input: &ExtraInput) -> Option<(ChangeKind, String)> {
        let ExtraInput::Nb(change @ ExtraChange { uuid, row }) = input else {
            return None;
        };
        self.apply_address(change);
        let title = row.as_ref().map(|row| match row.name.as_str() {
            "" => format!("{} {uuid}", row.table),
            name => format!("{} {name}", row.table),
        });
        self.retitle(*uuid, title)
    }

    /// Replaces the title of a row, and describes the change. `None` stands for a removed row.
    fn retitle(&mut self, row: Uuid, title: Option<String>) -> Option<(ChangeKind, String)> {
        let text = match (self.titles.remove(&row), title) {
            (old, None) => format!("{} removed", old?),
            (old, Some(new)) => {
                self.titles.insert(row, new.clone());
                match old {
                    None => format!("{new} added"),
                    Some(old) if old == new => format!("{new} {CHANGED}"),
                    Some(old) => format!("{old} {CHANGED} to {new}"),
                }
            }
        };
        Some((ChangeKind::Network, text))
    }

    /// Returns whether a switch, router or router port changes in a way that no change of another
    /// row describes.
    pub(super) fn has_new_settings(&self, change: &Change) -> bool {
        match change {
            Change::LogicalSwitch(uuid, Some(new)) => self.switches.get(uuid).is_some_and(|old| {
                old.name != new.name
                    || old.other_config != new.other_config
                    || old.load_balancer != new.load_balancer
            }),
            Change::LogicalRouter(uuid, Some(new)) => self.routers.get(uuid).is_some_and(|old| {
                old.enabled != new.enabled
                    || old.options != new.options
                    || old.load_balancer != new.load_balancer
            }),
            // northd changes the networks whenever a namespace comes to another node.
            Change::LogicalRouterPort(_, Some(new)) => !new.external_ids.contains_key(keys::OWNER),
            _ => false,
        }
    }
}

/// `None` for a removed row, and for tables that change with other rows.
fn title(change: &Change) -> Option<String> {
    Some(match change {
        Change::LogicalRouterStaticRoute(_, Some(it)) => {
            let side = if it.policy.as_deref() == Some("src-ip") {
                "from"
            } else {
                "to"
            };
            let next = it.output_port.as_ref().filter(|_| it.nexthop.is_empty());
            format!(
                "route {side} {} via {}",
                it.ip_prefix,
                next.unwrap_or(&it.nexthop)
            )
        }
        Change::Nat(_, Some(it)) => {
            format!("{} of {} as {}", it.kind, it.logical_ip, it.external_ip)
        }
        Change::StaticMacBinding(_, Some(it)) => {
            format!("MAC {} for {} at {}", it.mac, it.ip, it.logical_port)
        }
        Change::AddressSet(_, Some(it)) => format!("address set {}", it.name),
        Change::LoadBalancerHealthCheck(_, Some(it)) => format!("health check of {}", it.vip),
        Change::GatewayChassis(_, Some(it)) => format!(
            "gateway node {} with priority {}",
            it.chassis_name, it.priority
        ),
        // The group of these rows names the address, and changes with them.
        Change::HaChassis(_, Some(it)) if it.external_ids.contains_key(keys::OWNER) => return None,
        Change::HaChassisGroup(_, Some(it))
            if let Some(addresses) = addresses_in(&it.external_ids) =>
        {
            format!("candidates for {addresses}")
        }
        Change::HaChassis(_, Some(it)) => format!(
            "gateway node {} with priority {}",
            it.chassis_name, it.priority
        ),
        Change::HaChassisGroup(_, Some(it)) => format!("group of gateway nodes {}", it.name),
        Change::Meter(_, Some(it)) => format!("meter {}", it.name),
        Change::MeterBand(_, Some(it)) => format!("meter band with rate {}", it.rate),
        _ => return None,
    })
}
