//! Describes changes of routes, NAT and other rows that have no name in queries.
//!
//! The sentences are for `weft changes`. The last *title* of each row, such as `meter acl-log`, is
//! stored, because the update that removes a row has only its UUID.

use weft_schema::internal::RowUpdate;
use weft_schema::internal::holder::addresses_in;
use weft_schema::keys;

use super::{CHANGED, Directory};
use crate::shared::ChangeKind;

impl Directory {
    /// Replaces the title of a row, and describes the change.
    pub(super) fn apply_other(&mut self, change: &RowUpdate) -> Option<(ChangeKind, String)> {
        self.apply_address(change);
        let row = change.uuid();
        let text = match (self.titles.remove(&row), title(change)) {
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
    pub(super) fn has_new_settings(&self, change: &RowUpdate) -> bool {
        match change {
            RowUpdate::LogicalSwitch(uuid, Some(new)) => {
                self.switches.get(uuid).is_some_and(|old| {
                    old.name != new.name
                        || old.other_config != new.other_config
                        || old.load_balancer != new.load_balancer
                })
            }
            RowUpdate::LogicalRouter(uuid, Some(new)) => {
                self.routers.get(uuid).is_some_and(|old| {
                    old.enabled != new.enabled
                        || old.options != new.options
                        || old.load_balancer != new.load_balancer
                })
            }
            // northd changes the networks whenever a namespace comes to another node.
            RowUpdate::LogicalRouterPort(_, Some(new)) => {
                !new.external_ids.contains_key(keys::OWNER)
            }
            _ => false,
        }
    }
}

/// `None` for a removed row, and for tables that change with other rows.
fn title(change: &RowUpdate) -> Option<String> {
    Some(match change {
        RowUpdate::LogicalRouterStaticRoute(_, Some(it)) => {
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
        RowUpdate::Nat(_, Some(it)) => {
            format!("{} of {} as {}", it.kind, it.logical_ip, it.external_ip)
        }
        RowUpdate::StaticMacBinding(_, Some(it)) => {
            format!("MAC {} for {} at {}", it.mac, it.ip, it.logical_port)
        }
        RowUpdate::AddressSet(_, Some(it)) => format!("address set {}", it.name),
        RowUpdate::LoadBalancerHealthCheck(_, Some(it)) => format!("health check of {}", it.vip),
        RowUpdate::GatewayChassis(_, Some(it)) => format!(
            "gateway node {} with priority {}",
            it.chassis_name, it.priority
        ),
        // The group of these rows names the address, and changes with them.
        RowUpdate::HaChassis(_, Some(it)) if it.external_ids.contains_key(keys::OWNER) => {
            return None;
        }
        RowUpdate::HaChassisGroup(_, Some(it))
            if let Some(addresses) = addresses_in(&it.external_ids) =>
        {
            format!("candidates for {addresses}")
        }
        RowUpdate::HaChassis(_, Some(it)) => format!(
            "gateway node {} with priority {}",
            it.chassis_name, it.priority
        ),
        RowUpdate::HaChassisGroup(_, Some(it)) => format!("group of gateway nodes {}", it.name),
        RowUpdate::Meter(_, Some(it)) => format!("meter {}", it.name),
        RowUpdate::MeterBand(_, Some(it)) => format!("meter band with rate {}", it.rate),
        _ if RowUpdate::REQUIRED.contains(&change.table()) => return None,
        _ => match change.name()? {
            "" => format!("{} {}", change.table(), change.uuid()),
            name => format!("{} {name}", change.table()),
        },
    })
}
