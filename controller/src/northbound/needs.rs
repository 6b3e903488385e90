//! Tables and columns that a northbound database needs, independently of its version.
//!
//! A database of another version is accepted if it has these. Optional tables and columns are
//! monitored if the database has them, and unknown columns are ignored.

use std::fmt;
use std::sync::Arc;

use weft_ovsdb::{ColumnType, DatabaseSchema, MonitorTable};
use weft_schema::internal::RowUpdate;
use weft_schema::nb;

/// A database lacks required tables or columns.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "northbound database: {found} is not {expected}: it lacks {}; use a newer one, or convert it (ovsdb-client convert)",
    lacks.join(", ")
)]
pub struct SchemaMismatch {
    /// Name and version of the database's schema.
    pub found: SchemaName,
    /// Name and version of the schema that this program was built with.
    pub expected: SchemaName,
    /// Tables and columns that are missing, or have another type.
    pub lacks: Vec<String>,
}

/// Name and version of a schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaName {
    /// Name of the schema.
    pub name: String,
    /// Version of the schema.
    pub version: String,
}

impl fmt::Display for SchemaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.version)
    }
}

/// Returns the tables and columns to monitor in a database of this schema.
///
/// # Errors
/// Required tables or columns are missing. The error lists all of them.
pub fn monitored(found: &DatabaseSchema) -> Result<Vec<MonitorTable>, SchemaMismatch> {
    let expected = nb::database_schema();
    let mut lacks = Vec::new();
    let mut tables = Vec::new();
    for &name in RowUpdate::TABLES {
        let Some(table) = found.table(name) else {
            lacks.extend((RowUpdate::REQUIRED.contains(&name)).then(|| format!("table {name}")));
            continue;
        };
        let mut columns = Vec::new();
        let wanted = expected.table(name).into_iter();
        for (column, wanted) in wanted.flat_map(|table| &table.columns) {
            let is_needed = NEEDED
                .iter()
                .any(|(table, columns)| *table == name && columns.contains(&&**column));
            match table.column(column) {
                Some(there) if is_alike(&there.kind, &wanted.kind) => {
                    columns.push(Arc::clone(column))
                }
                Some(_) if is_needed => lacks.push(format!(
                    "column {column} of table {name} (it has another type)"
                )),
                None if is_needed => lacks.push(format!("column {column} of table {name}")),
                _ => {}
            }
        }
        tables.push(MonitorTable::new(name).columns(columns));
    }
    let of = |schema: &DatabaseSchema| SchemaName {
        name: schema.name.clone(),
        version: schema.version.clone(),
    };
    if lacks.is_empty() {
        if found.version != expected.version {
            tracing::info!(
                found = found.version,
                expected = expected.version,
                "northbound database has another schema version, with all required columns"
            );
        }
        return Ok(tables);
    }
    Err(SchemaMismatch {
        found: of(found),
        expected: of(&expected),
        lacks,
    })
}

/// Returns whether values of one type can be read as the other. Limits of size and range are
/// ignored.
fn is_alike(found: &ColumnType, wanted: &ColumnType) -> bool {
    let atoms = |kind: &ColumnType| (kind.key.atom, kind.value.as_ref().map(|value| value.atom));
    atoms(found) == atoms(wanted)
}

/// Required columns. Without them, the controller would misread the network, or could not write its
/// results.
const NEEDED: &[(&str, &[&str])] = &[
    (
        "NB_Global",
        &[
            "nb_cfg",
            "sb_cfg",
            "sb_cfg_timestamp",
            "hv_cfg",
            "hv_cfg_timestamp",
        ],
    ),
    ("Logical_Switch", &["name", "ports", "other_config"]),
    (
        "Logical_Switch_Port",
        &[
            "name",
            "type",
            "addresses",
            "port_security",
            "options",
            "enabled",
            "up",
            "parent_name",
            "tag",
            "external_ids",
        ],
    ),
    (
        "Logical_Router",
        &["name", "ports", "static_routes", "enabled", "options"],
    ),
    (
        "Logical_Router_Port",
        &["name", "mac", "networks", "peer", "enabled"],
    ),
    (
        "Logical_Router_Static_Route",
        &["ip_prefix", "nexthop", "policy", "output_port"],
    ),
];

#[cfg(test)]
mod tests {
    use weft_ovsdb::{BaseType, ColumnSchema};

    use super::*;

    #[test]
    fn the_schema_of_weft_has_all_required_columns() {
        let schema = nb::database_schema();
        for (table, columns) in NEEDED {
            assert!(RowUpdate::REQUIRED.contains(table), "{table}");
            for column in *columns {
                assert!(
                    schema
                        .table(table)
                        .is_some_and(|table| table.column(column).is_some()),
                    "{table} {column}"
                );
            }
        }
        let tables = monitored(&schema).expect("its own");
        for table in tables {
            let all = schema.table(&table.table).map(|table| table.columns.len());
            assert_eq!(table.columns.map(|columns| columns.len()), all);
        }
    }

    #[test]
    fn missing_columns_are_reported_and_unknown_ones_are_ignored() {
        let mut schema = nb::database_schema();
        schema.version = "5.11.0".to_owned();
        schema.tables.remove("Mirror");
        let text = ColumnSchema::new(ColumnType::scalar(BaseType::string()));
        let port = schema.tables.get_mut("Logical_Router_Port").expect("there");
        port.columns.insert("new".into(), text.clone());
        port.columns.remove("ipv6_prefix");
        let tables = monitored(&schema).expect("all that is needed");
        let of_port = tables
            .iter()
            .find(|table| &*table.table == "Logical_Router_Port");
        let columns = of_port
            .and_then(|table| table.columns.clone())
            .expect("columns");
        assert!(
            !columns
                .iter()
                .any(|column| matches!(&**column, "new" | "ipv6_prefix"))
        );

        port_of(&mut schema).columns.remove("peer");
        port_of(&mut schema).columns.insert(
            "networks".into(),
            ColumnSchema::new(ColumnType::set(BaseType::integer())),
        );
        schema.tables.remove("NB_Global");
        assert_eq!(
            monitored(&schema).expect_err("it lacks much").to_string(),
            "northbound database: OVN_Northbound 5.11.0 is not OVN_Northbound 7.18.0: it lacks table NB_Global, column \
             networks of table Logical_Router_Port (it has another type), column peer of table Logical_Router_Port; \
             use a newer one, or convert it (ovsdb-client convert)"
        );
    }

    #[test]
    fn an_extra_table_is_monitored_only_if_the_database_has_it() {
        let mut schema = nb::database_schema();
        let is_monitored = |schema: &DatabaseSchema| {
            let tables = monitored(schema).expect("all that is needed");
            tables
                .iter()
                .any(|it| &*it.table == "Logical_Router_Policy")
        };
        assert!(is_monitored(&schema));
        schema.tables.remove("Logical_Router_Policy");
        assert!(!is_monitored(&schema));
    }

    fn port_of(schema: &mut DatabaseSchema) -> &mut weft_ovsdb::TableSchema {
        schema.tables.get_mut("Logical_Router_Port").expect("there")
    }
}
