//! The row of a logical switch port, as weft holds it.
//!
//! Each pod has such a row. A [`PortRow`] shares its texts with the database, and so takes a tenth
//! of the memory of the public [`LogicalSwitchPort`], which is a view of it.
//!
//! Invariant: both types have the same columns.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use super::text::{Text, TextMap, TextSet};
use crate::nb::LogicalSwitchPort;
use crate::table::table;

table! {
    /// A port of a logical switch.
    "OVN_Northbound", "Logical_Switch_Port" as PortRow: index(&["name"]);

    /// See [`LogicalSwitchPort::name`].
    name: Text;
    /// See [`LogicalSwitchPort::kind`].
    kind = "type": Text;
    /// See [`LogicalSwitchPort::options`].
    options: TextMap;
    /// See [`LogicalSwitchPort::parent_name`].
    parent_name: Option<Text>;
    /// See [`LogicalSwitchPort::tag_request`].
    tag_request: Option<i64>, range(0, 4095);
    /// See [`LogicalSwitchPort::tag`].
    tag: Option<i64>, range(1, 4095);
    /// See [`LogicalSwitchPort::addresses`].
    addresses: TextSet;
    /// See [`LogicalSwitchPort::dynamic_addresses`].
    dynamic_addresses: Option<Text>;
    /// See [`LogicalSwitchPort::port_security`].
    port_security: TextSet;
    /// See [`LogicalSwitchPort::up`].
    up: Option<bool>;
    /// See [`LogicalSwitchPort::enabled`].
    enabled: Option<bool>;
    /// See [`LogicalSwitchPort::dhcpv4_options`].
    dhcpv4_options: Option<Uuid>, weak("DHCP_Options");
    /// See [`LogicalSwitchPort::dhcpv6_options`].
    dhcpv6_options: Option<Uuid>, weak("DHCP_Options");
    /// See [`LogicalSwitchPort::mirror_rules`].
    mirror_rules: Vec<Uuid>, weak("Mirror");
    /// See [`LogicalSwitchPort::ha_chassis_group`].
    ha_chassis_group: Option<Uuid>, strong("HA_Chassis_Group");
    /// See [`LogicalSwitchPort::peer`].
    peer: Option<Text>;
    /// See [`LogicalSwitchPort::health_checks`].
    health_checks: Vec<Uuid>, strong("Logical_Switch_Port_Health_Check");
    /// See [`LogicalSwitchPort::external_ids`].
    external_ids: TextMap;
}

/// Converts between the type in which weft holds a row and its public type. Only ports have two.
pub trait Convert<T> {
    /// Returns the same row as a `T`.
    fn convert(self: Arc<Self>) -> Arc<T>;
}

impl<T> Convert<T> for T {
    fn convert(self: Arc<T>) -> Arc<T> {
        self
    }
}

impl Convert<PortRow> for LogicalSwitchPort {
    fn convert(self: Arc<Self>) -> Arc<PortRow> {
        Arc::new(PortRow::of(&self))
    }
}

impl Convert<LogicalSwitchPort> for PortRow {
    fn convert(self: Arc<Self>) -> Arc<LogicalSwitchPort> {
        Arc::new(self.view())
    }
}

impl PortRow {
    /// Converts a row of the public type.
    #[must_use]
    pub fn of(row: &LogicalSwitchPort) -> PortRow {
        PortRow {
            uuid: row.uuid,
            name: row.name.as_str().into(),
            kind: row.kind.as_str().into(),
            options: pack(&row.options),
            parent_name: row.parent_name.as_deref().map(Text::from),
            tag_request: row.tag_request,
            tag: row.tag,
            addresses: row.addresses.iter().map(String::as_str).collect(),
            dynamic_addresses: row.dynamic_addresses.as_deref().map(Text::from),
            port_security: row.port_security.iter().map(String::as_str).collect(),
            up: row.up,
            enabled: row.enabled,
            dhcpv4_options: row.dhcpv4_options,
            dhcpv6_options: row.dhcpv6_options,
            mirror_rules: row.mirror_rules.clone(),
            ha_chassis_group: row.ha_chassis_group,
            peer: row.peer.as_deref().map(Text::from),
            health_checks: row.health_checks.clone(),
            external_ids: pack(&row.external_ids),
        }
    }

    /// Returns a copy of the public type.
    #[must_use]
    pub fn view(&self) -> LogicalSwitchPort {
        LogicalSwitchPort {
            uuid: self.uuid,
            name: self.name.to_string(),
            kind: self.kind.to_string(),
            options: unpack(&self.options),
            parent_name: self.parent_name.as_deref().map(str::to_owned),
            tag_request: self.tag_request,
            tag: self.tag,
            addresses: self.addresses.iter().map(str::to_owned).collect(),
            dynamic_addresses: self.dynamic_addresses.as_deref().map(str::to_owned),
            port_security: self.port_security.iter().map(str::to_owned).collect(),
            up: self.up,
            enabled: self.enabled,
            dhcpv4_options: self.dhcpv4_options,
            dhcpv6_options: self.dhcpv6_options,
            mirror_rules: self.mirror_rules.clone(),
            ha_chassis_group: self.ha_chassis_group,
            peer: self.peer.as_deref().map(str::to_owned),
            health_checks: self.health_checks.clone(),
            external_ids: unpack(&self.external_ids),
        }
    }
}

fn pack(map: &BTreeMap<String, String>) -> TextMap {
    let pairs = map.iter();
    pairs
        .map(|(key, value)| (key, crate::words::text(value)))
        .collect()
}

fn unpack(map: &TextMap) -> BTreeMap<String, String> {
    let pairs = map.iter();
    pairs
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use weft_ovsdb::{Datum, Row};

    use super::*;
    use crate::Table as _;

    fn port() -> LogicalSwitchPort {
        let pair = |key: &str| (key.to_owned(), format!("{key}'s value"));
        LogicalSwitchPort {
            uuid: Uuid::max(),
            name: "web".to_owned(),
            options: ["b", "", "a"].map(pair).into(),
            parent_name: Some(String::new()),
            addresses: ["unknown", "dynamic"].map(str::to_owned).into(),
            external_ids: [pair("pod")].into(),
            ..LogicalSwitchPort::default()
        }
    }

    #[test]
    fn both_types_of_a_port_have_the_same_schema_and_the_same_row() {
        assert_eq!(PortRow::schema(), LogicalSwitchPort::schema());
        let (port, held) = (port(), PortRow::of(&port()));
        assert_eq!((held.view(), held.insert()), (port.clone(), port.insert()));
        assert_eq!(PortRow::from_row(port.uuid, &port.to_row()), Ok(held));
    }

    #[test]
    fn a_port_shares_its_texts_with_the_row_that_it_was_read_from() {
        let row = port().to_row();
        let [one, other] = [(); 2].map(|()| PortRow::from_row(Uuid::nil(), &row).unwrap());
        assert!(Arc::ptr_eq(&one.name.shared(), &other.name.shared()));
        let [one, other] = [&one, &other].map(|it| it.options.shared("b").unwrap());
        assert!(Arc::ptr_eq(one, other) && **one == *"b's value");
    }

    #[test]
    fn both_types_refuse_the_same_rows() {
        let numbers = Datum::Map([("a", 1_i64)].into_iter().collect());
        for datum in [
            numbers,
            Datum::scalar(1_i64),
            Datum::empty(),
            Datum::empty_map(),
        ] {
            for column in ["name", "peer", "addresses", "options"] {
                let row = Row::new().with(column, datum.clone());
                let held = PortRow::from_row(Uuid::nil(), &row).map(|it| it.view());
                assert_eq!(held, LogicalSwitchPort::from_row(Uuid::nil(), &row));
            }
        }
    }
}
