//! The text of `ovn-nbctl show`, from typed rows.
//!
//! The text is identical to that of the tool in version 23.03; tests compare both. Ports, addresses
//! and NAT rules are sorted by UUID or text. Switches and routers have the order of the hash table
//! in OVS' C client library ([`client_order`]). That order has no meaning, but it is always the
//! same for the same rows.
//!
//! Unlike the tool, it escapes control characters. So text in a row can neither begin a line that
//! looks like another row, nor control a terminal.

pub mod client_order;

use std::{
    collections::BTreeMap,
    fmt::{self, Write as _},
};

use uuid::Uuid;
use weft_untrusted::printable;

use super::{
    GatewayChassis, LogicalRouter, LogicalRouterPort, LogicalSwitch, LogicalSwitchPort, Nat,
};
use crate::keys;

/// The rows that [`show`] prints.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Shown {
    /// Switches.
    pub logical_switches: Vec<LogicalSwitch>,
    /// Switch ports.
    pub logical_switch_ports: BTreeMap<Uuid, LogicalSwitchPort>,
    /// Routers.
    pub logical_routers: Vec<LogicalRouter>,
    /// Router ports.
    pub logical_router_ports: BTreeMap<Uuid, LogicalRouterPort>,
    /// Candidates of gateway ports.
    pub gateway_chassis: BTreeMap<Uuid, GatewayChassis>,
    /// NAT rules.
    pub nat: BTreeMap<Uuid, Nat>,
}

impl Shown {
    /// Names of the tables that are printed.
    pub const TABLES: &'static [&'static str] = &[
        "Logical_Switch",
        "Logical_Switch_Port",
        "Logical_Router",
        "Logical_Router_Port",
        "Gateway_Chassis",
        "NAT",
    ];

    /// Adds a row from the database. Rows of other tables are ignored.
    ///
    /// # Errors
    /// If a column holds a datum that its type does not allow.
    pub fn add(
        &mut self,
        table: &str,
        uuid: Uuid,
        row: &weft_ovsdb::Row,
    ) -> Result<(), crate::ColumnError> {
        use crate::Table as _;
        match table {
            "Logical_Switch" => self
                .logical_switches
                .push(LogicalSwitch::from_row(uuid, row)?),
            "Logical_Switch_Port" => {
                self.logical_switch_ports
                    .insert(uuid, LogicalSwitchPort::from_row(uuid, row)?);
            }
            "Logical_Router" => self
                .logical_routers
                .push(LogicalRouter::from_row(uuid, row)?),
            "Logical_Router_Port" => {
                self.logical_router_ports
                    .insert(uuid, LogicalRouterPort::from_row(uuid, row)?);
            }
            "Gateway_Chassis" => {
                self.gateway_chassis
                    .insert(uuid, GatewayChassis::from_row(uuid, row)?);
            }
            "NAT" => {
                self.nat.insert(uuid, Nat::from_row(uuid, row)?);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns the text that `ovn-nbctl show` prints for these rows, with escaped control characters.
#[must_use]
pub fn show(rows: &Shown) -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = print(rows, &mut text);
    text
}

fn print(rows: &Shown, text: &mut String) -> fmt::Result {
    let switches: BTreeMap<Uuid, &LogicalSwitch> = rows
        .logical_switches
        .iter()
        .map(|switch| (switch.uuid, switch))
        .collect();
    for switch in client_order::sort(switches) {
        print_switch(rows, switch, text)?;
    }
    let routers: BTreeMap<Uuid, &LogicalRouter> = rows
        .logical_routers
        .iter()
        .map(|router| (router.uuid, router))
        .collect();
    for router in client_order::sort(routers) {
        print_router(rows, router, text)?;
    }
    Ok(())
}

fn print_switch(rows: &Shown, switch: &LogicalSwitch, text: &mut String) -> fmt::Result {
    write!(text, "switch {} ({})", switch.uuid, line(&switch.name))?;
    print_alias(&switch.external_ids, "neutron:network_name", text)?;
    for port in ascending(&switch.ports, &rows.logical_switch_ports) {
        write!(text, "    port {}", line(&port.name))?;
        print_alias(&port.external_ids, "neutron:port_name", text)?;
        if !port.kind.is_empty() {
            writeln!(text, "        type: {}", line(&port.kind))?;
        }
        if let Some(parent) = &port.parent_name {
            writeln!(text, "        parent: {}", line(parent))?;
        }
        if let Some(tag) = port.tag {
            writeln!(text, "        tag: {tag}")?;
        }
        let only_router = port.addresses.len() == 1 && port.addresses.contains("router");
        if !port.addresses.is_empty() && !only_router {
            writeln!(text, "        addresses: [{}]", quoted(&port.addresses))?;
        }
        if let Some(peer) = port.options.get(keys::ROUTER_PORT) {
            writeln!(text, "        router-port: {}", line(peer))?;
        }
    }
    Ok(())
}

fn print_router(rows: &Shown, router: &LogicalRouter, text: &mut String) -> fmt::Result {
    write!(text, "router {} ({})", router.uuid, line(&router.name))?;
    print_alias(&router.external_ids, "neutron:router_name", text)?;
    for port in ascending(&router.ports, &rows.logical_router_ports) {
        writeln!(text, "    port {}", line(&port.name))?;
        writeln!(text, "        mac: \"{}\"", line(&port.mac))?;
        if !port.networks.is_empty() {
            writeln!(text, "        networks: [{}]", quoted(&port.networks))?;
        }
        // The tool tries to sort these by priority but never reads that column, so they stay sorted
        // by UUID.
        let candidates = ascending(&port.gateway_chassis, &rows.gateway_chassis);
        if !candidates.is_empty() {
            let names: Vec<String> = candidates
                .iter()
                .map(|chassis| line(&chassis.chassis_name))
                .collect();
            writeln!(text, "        gateway chassis: [{}]", names.join(" "))?;
        }
    }
    for nat in ascending(&router.nat, &rows.nat) {
        writeln!(text, "    nat {}", nat.uuid)?;
        writeln!(text, "        external ip: \"{}\"", line(&nat.external_ip))?;
        if !nat.external_port_range.is_empty() {
            writeln!(
                text,
                "        external port(s): \"{}\"",
                line(&nat.external_port_range)
            )?;
        }
        writeln!(text, "        logical ip: \"{}\"", line(&nat.logical_ip))?;
        writeln!(text, "        type: \"{}\"", line(&nat.kind))?;
    }
    Ok(())
}

/// Ends the line of a heading. If Neutron has stored a name for the object, it is added first.
fn print_alias(
    external_ids: &BTreeMap<String, String>,
    key: &str,
    text: &mut String,
) -> fmt::Result {
    match external_ids.get(key) {
        Some(alias) if !alias.is_empty() => writeln!(text, " (aka {})", line(alias)),
        _ => writeln!(text),
    }
}

/// Returns the rows that a set refers to, sorted by UUID. References to missing rows are ignored.
fn ascending<'a, T>(references: &[Uuid], rows: &'a BTreeMap<Uuid, T>) -> Vec<&'a T> {
    let mut references = references.to_vec();
    references.sort_unstable();
    references
        .iter()
        .filter_map(|uuid| rows.get(uuid))
        .collect()
}

fn quoted<'a>(strings: impl IntoIterator<Item = &'a String>) -> String {
    strings
        .into_iter()
        .map(|string| format!("\"{}\"", line(string)))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Returns text of a row without control characters.
fn line(text: impl fmt::Display) -> String {
    printable(text, usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_a_row_stays_in_its_place() {
        let forged = "a\nswitch 7 (b)\u{1b}[2J";
        let (switch, port, router) = (Uuid::from_u128(1), Uuid::from_u128(2), Uuid::from_u128(3));
        let text = || forged.to_owned();
        let switch_port = LogicalSwitchPort {
            uuid: port,
            name: text(),
            kind: forged.into(),
            parent_name: Some(text()),
            addresses: [text()].into(),
            options: [(keys::ROUTER_PORT.to_owned(), text())].into(),
            external_ids: [("neutron:port_name".to_owned(), text())].into(),
            ..LogicalSwitchPort::default()
        };
        let router_port = LogicalRouterPort {
            uuid: port,
            name: text(),
            mac: text(),
            networks: [text()].into(),
            ..LogicalRouterPort::default()
        };
        let rows = Shown {
            logical_switches: vec![LogicalSwitch {
                uuid: switch,
                name: text(),
                ports: vec![port],
                ..LogicalSwitch::default()
            }],
            logical_switch_ports: [(port, switch_port)].into(),
            logical_routers: vec![LogicalRouter {
                uuid: router,
                name: text(),
                ports: vec![port],
                ..LogicalRouter::default()
            }],
            logical_router_ports: [(port, router_port)].into(),
            ..Shown::default()
        };
        let text = show(&rows);
        assert_eq!(text.lines().count(), 10, "{text}");
        assert!(!text.contains('\u{1b}'), "{text:?}");
        let escaped = "a\\nswitch 7 (b)\\u{1b}[2J";
        assert_eq!(text.matches(escaped).count(), 11, "{text}");
    }
}
