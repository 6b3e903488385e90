//! The table agrees with the schema, and finds the settings without effect.

use std::collections::BTreeSet;

use crate::Table;
use crate::nb::{self, LogicalRouterStaticRoute, LogicalSwitch, LogicalSwitchPort};

use super::*;

#[test]
fn every_column_of_the_schema_has_a_line_and_every_line_has_a_column() {
    let mut schema = BTreeSet::new();
    let mut known = BTreeSet::new();
    for (name, table) in &nb::database_schema().tables {
        let support = TABLES.iter().find(|support| *support.name == **name);
        let support = support.unwrap_or_else(|| panic!("{name} is missing"));
        if support.reason.is_empty() {
            schema.extend(
                table
                    .columns
                    .keys()
                    .map(|column| format!("{name} {column}")),
            );
        }
    }
    for support in TABLES {
        let columns = support
            .settings
            .iter()
            .filter(|setting| setting.key.is_none());
        for setting in columns {
            let line = format!("{} {}", support.name, setting.column);
            assert!(known.insert(line.clone()), "{line} is there twice");
        }
    }
    assert_eq!(known, schema);
    assert_eq!(TABLES.len(), nb::database_schema().tables.len());
}

#[test]
fn every_option_belongs_to_a_map_with_keys_and_is_there_once() {
    let mut seen = BTreeSet::new();
    for setting in TABLES.iter().flat_map(|support| support.settings) {
        let Some(key) = setting.key else { continue };
        let place = (setting.table, setting.column);
        assert!(seen.insert((place, key)), "{place:?} {key} is there twice");
        let mut all = TABLES.iter().flat_map(|support| support.settings);
        let map = all.find(|map| map.key.is_none() && (map.table, map.column) == place);
        assert_eq!(map.map(|map| map.support), Some(Support::Keys), "{place:?}");
        let schema = nb::database_schema();
        let column = schema
            .table(setting.table)
            .and_then(|table| table.column(setting.column));
        assert!(
            column.is_some_and(|column| column.kind.value.is_some()),
            "{place:?}"
        );
    }
}

#[test]
fn a_setting_without_effect_has_a_reason() {
    for support in TABLES {
        assert_ne!(support.reason.is_empty(), support.settings.is_empty());
        for setting in support.settings {
            let needs_one = matches!(setting.support, Support::Refused | Support::Idle);
            assert!(!needs_one || !setting.text.is_empty(), "{setting:?}");
        }
    }
}

fn found<T: Table + Fields>(row: &T) -> Vec<String> {
    let found = unserved(T::NAME, row);
    found
        .iter()
        .map(|it| format!("{}: {}", it.setting.column, it.message()))
        .collect()
}

#[test]
fn columns_and_options_without_effect_are_found() {
    let mut route = LogicalRouterStaticRoute::default();
    assert_eq!(found(&route), [""; 0]);
    let router = nb::LogicalRouter {
        copp: Some(uuid::Uuid::from_u128(1)),
        ..nb::LogicalRouter::default()
    };
    let options = [("ecmp_symmetric_reply", "true"), ("weft-node", "n1")];
    route.options = options
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into();
    let messages = [found(&router), found(&route)].concat();
    let starts = [
        "copp: the column has no effect: ",
        "options: ecmp_symmetric_reply has no effect: ",
    ];
    assert!(
        messages
            .iter()
            .map(String::as_str)
            .zip(starts)
            .all(|(text, start)| text.starts_with(start)),
        "{messages:?}"
    );
    assert_eq!(messages.len(), 2);
}

#[test]
fn an_option_with_its_default_value_is_not_reported() {
    let mut switch = LogicalSwitch::default();
    for (value, count) in [("false", 0), ("true", 1)] {
        switch.other_config = [("mcast_snoop".to_owned(), value.to_owned())].into();
        assert_eq!(found(&switch).len(), count, "{value}");
    }
}

#[test]
fn a_served_flag_is_reported_unless_it_is_true_or_false() {
    let mut switch = LogicalSwitch::default();
    let message = "other_config: vlan-passthru has no effect: write true or false";
    for (value, expected) in [("True", &[][..]), ("false", &[]), ("yes", &[message])] {
        switch.other_config = [("vlan-passthru".to_owned(), value.to_owned())].into();
        assert_eq!(found(&switch), expected, "{value}");
    }
}

#[test]
fn unknown_options_are_reported_once_for_each_map_and_free_maps_have_none() {
    let pairs = ["no-such", "nor-this"].map(|key| (key.to_owned(), "1".to_owned()));
    let port = LogicalSwitchPort {
        options: pairs.clone().into(),
        external_ids: pairs.into(),
        ..LogicalSwitchPort::default()
    };
    assert_eq!(
        found(&port),
        ["options: no-such has no effect: weft knows no such key of this column"]
    );
}
