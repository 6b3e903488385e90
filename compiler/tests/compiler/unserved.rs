//! Columns and options without effect: one message for each, whatever number of rows sets it.

use uuid::Uuid;
use weft_compiler::{Compiler, Diagnostic, Input, Options};
use weft_schema::RowId;
use weft_schema::nb::{
    self, Change, LogicalRouterStaticRoute, LogicalSwitch, LogicalSwitchPort, NbGlobal,
};

fn compiler() -> Compiler {
    Compiler::new(Options {
        is_first_come: true,
        ..Options::default()
    })
}

fn apply(compiler: &mut Compiler, row: impl Into<Change>) {
    compiler.apply(Input::Nb(row.into()));
}

/// Returns table, row name, column and message of each diagnostic.
fn found(compiler: &Compiler) -> Vec<(&str, &str, &str, &str)> {
    fn parts(it: &Diagnostic) -> (&str, &str, &str, &str) {
        (it.table, &it.name, it.column, &it.message)
    }
    compiler.diagnostics().map(parts).collect()
}

/// Returns a port with a health check, which weft does not serve.
fn probed(name: &str) -> LogicalSwitchPort {
    LogicalSwitchPort {
        uuid: RowId::<LogicalSwitchPort>::derived(name).uuid(),
        name: name.to_owned(),
        health_checks: vec![Uuid::from_u128(1)],
        ..LogicalSwitchPort::default()
    }
}

#[test]
fn a_column_without_effect_gets_one_message_for_all_rows() {
    let mut compiler = compiler();
    apply(&mut compiler, probed("first"));
    compiler.compile();
    let expected = [(
        "Logical_Switch_Port",
        "first",
        "health_checks",
        "the column has no effect: ports are not probed; `Load_Balancer.health_check` probes endpoints (reported once for all rows)",
    )];
    assert_eq!(found(&compiler), expected);
    for number in 0..9 {
        apply(&mut compiler, probed(&number.to_string()));
        let compilation = compiler.compile();
        assert!(compilation.diagnostics_added.is_empty());
    }
    assert_eq!(found(&compiler), expected);
}

#[test]
fn the_message_moves_to_another_row_and_goes_with_the_last() {
    let mut compiler = compiler();
    let (first, second) = (probed("first"), probed("second"));
    apply(&mut compiler, first.clone());
    compiler.compile();
    apply(&mut compiler, second.clone());
    apply(&mut compiler, Change::LogicalSwitchPort(first.uuid, None));
    compiler.compile();
    assert!(matches!(found(&compiler)[..], [(_, "second", ..)]));
    let health_checks = Vec::new();
    apply(
        &mut compiler,
        LogicalSwitchPort {
            health_checks,
            ..second
        },
    );
    compiler.compile();
    assert_eq!(found(&compiler), []);
}

#[test]
fn settings_of_tables_that_have_no_flows_are_reported_too() {
    let mut compiler = compiler();
    apply(
        &mut compiler,
        NbGlobal {
            uuid: Uuid::from_u128(1),
            ssl: Some(Uuid::from_u128(2)),
            ..NbGlobal::default()
        },
    );
    compiler.compile();
    let found = found(&compiler);
    assert!(
        matches!(found[..], [("NB_Global", "", "ssl", _)]),
        "{found:?}"
    );
}

#[test]
fn a_mistyped_option_is_reported() {
    let mut compiler = compiler();
    apply(
        &mut compiler,
        LogicalRouterStaticRoute {
            uuid: Uuid::from_u128(1),
            options: [("ecmp-symmetric-reply".to_owned(), "true".to_owned())].into(),
            ..LogicalRouterStaticRoute::default()
        },
    );
    compiler.compile();
    let found = found(&compiler);
    assert!(
        matches!(found[..], [(_, _, "options", message)] if message.starts_with("ecmp-symmetric-reply has no effect: ")),
        "{found:?}"
    );
}

#[test]
fn every_refused_column_of_a_switch_is_reported() {
    let mut compiler = compiler();
    let rows = vec![Uuid::from_u128(9)];
    apply(
        &mut compiler,
        LogicalSwitch {
            uuid: Uuid::from_u128(1),
            name: "lan".to_owned(),
            qos_rules: rows.clone(),
            forwarding_groups: rows,
            copp: Some(Uuid::from_u128(9)),
            ..LogicalSwitch::default()
        },
    );
    compiler.compile();
    let found = found(&compiler);
    let columns: Vec<&str> = found.iter().map(|(_, _, column, _)| *column).collect();
    let refused = nb::support::TABLES.iter().flat_map(|table| table.settings);
    let mut refused: Vec<&str> = refused
        .filter(|it| it.table == "Logical_Switch" && it.key.is_none())
        .filter(|it| it.support == nb::support::Support::Refused)
        .map(|it| it.column)
        .collect();
    refused.sort_unstable();
    assert_eq!(columns, refused);
}
