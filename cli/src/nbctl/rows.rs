//! Rows of one transaction, by the server's own schema. A table or column that it lacks is empty.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Result, anyhow, bail};
use uuid::Uuid;
use weft_ovsdb::{Connection, DatabaseSchema, Datum, Row};
use weft_schema::nb::client_order;

use super::need::{self, Need};
use super::value;

/// See the [module](self).
pub(crate) struct Rows {
    pub(super) schema: Arc<DatabaseSchema>,
    tables: BTreeMap<Arc<str>, BTreeMap<Uuid, Row>>,
}

/// One of [`Rows`].
#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    rows: &'a Rows,
    table: &'a str,
    pub(super) uuid: Uuid,
    pub(super) row: &'a Row,
}

/// A table of rows that users name.
#[derive(Clone, Copy)]
pub(super) struct Kind {
    pub(super) table: &'static str,
    noun: &'static str,
    /// The command that prints all of them.
    list: &'static str,
}

impl Rows {
    pub(crate) async fn read(connection: &Connection, needs: &[Need]) -> Result<Rows> {
        let schema = connection.schema().await?;
        let needs = Vec::from_iter(
            needs
                .iter()
                .filter(|need| schema.table(&need.table).is_some()),
        );
        let mut tables: BTreeMap<_, BTreeMap<_, Row>> = BTreeMap::new();
        for (need, rows) in needs
            .iter()
            .zip(need::read(connection, &schema, &needs).await?)
        {
            let table = tables.entry(need.table.clone()).or_default();
            for (uuid, row) in rows {
                let merged = table.entry(uuid).or_default();
                if merged.is_empty() {
                    *merged = row;
                    continue;
                }
                for (column, datum) in row.iter() {
                    merged.set(column.clone(), datum.clone());
                }
            }
        }
        Ok(Rows { schema, tables })
    }

    /// The rows of a table, in the order in which ovn-nbctl visits them.
    pub(crate) fn all<'a>(&'a self, table: &'a str) -> Vec<Record<'a>> {
        client_order::sort(
            self.unordered(table)
                .map(|record| (record.uuid, record))
                .collect(),
        )
    }

    pub(crate) fn unordered<'a>(&'a self, table: &'a str) -> impl Iterator<Item = Record<'a>> {
        let rows = self.tables.get(table).into_iter().flatten();
        rows.map(move |(&uuid, row)| Record {
            rows: self,
            table,
            uuid,
            row,
        })
    }

    pub(super) fn by_uuid<'a>(&'a self, table: &'a str, uuid: Uuid) -> Option<Record<'a>> {
        let row = self.tables.get(table)?.get(&uuid)?;
        Some(Record {
            rows: self,
            table,
            uuid,
            row,
        })
    }

    /// The row with this UUID or name. Fails if there are several.
    pub(super) fn lookup(&self, kind: Kind, name: &str) -> Result<Option<Record<'_>>> {
        let Kind { table, noun, list } = kind;
        if let Some(record) = value::uuid(name).and_then(|uuid| self.by_uuid(table, uuid)) {
            return Ok(Some(record));
        }
        let mut named = self.unordered(table).filter(|record| record.name() == name);
        match (named.next(), named.next()) {
            (_, Some(_)) => bail!(
                "more than one {noun} is named {name:?}; use the UUID that weft {list} prints"
            ),
            (found, None) => Ok(found),
        }
    }

    /// Like [`Rows::lookup`], but the row must exist.
    pub(super) fn named(&self, kind: Kind, name: &str) -> Result<Record<'_>> {
        self.lookup(kind, name)?
            .ok_or_else(|| self.unknown(&[kind], name))
    }

    /// The error for a name that no row of these kinds has.
    pub(super) fn unknown(&self, kinds: &[Kind], name: &str) -> anyhow::Error {
        let (nouns, lists): (Vec<_>, Vec<_>) =
            kinds.iter().map(|kind| (kind.noun, kind.list)).unzip();
        let names = kinds
            .iter()
            .flat_map(|kind| self.unordered(kind.table))
            .map(Record::name);
        let verb = if kinds.len() == 1 { "prints" } else { "print" };
        anyhow!(
            "no {} is named {name:?}{}; weft {} {verb} all of them",
            nouns.join(" or "),
            nearest(name, names),
            lists.join(" and weft ")
        )
    }
}

impl<'a> Record<'a> {
    pub(crate) fn name(self) -> &'a str {
        self.row
            .get("name")
            .and_then(Datum::as_str)
            .unwrap_or_default()
    }

    /// `UUID (VALUE)`.
    pub(super) fn title(self, column: &str) -> String {
        format!("{} ({})", self.uuid, self.text(column))
    }

    /// The value of a column without quotes, or `None` if it has its default.
    pub(super) fn optional(self, column: &str) -> Option<String> {
        self.row.get(column).map(value::bare)
    }

    pub(super) fn text(self, column: &str) -> String {
        self.optional(column).unwrap_or_default()
    }

    /// The elements of a set.
    pub(super) fn texts(self, column: &str) -> Vec<String> {
        let set = self.row.get(column).and_then(Datum::as_set);
        set.into_iter().flatten().map(value::bare_atom).collect()
    }

    pub(super) fn number(self, column: &str) -> i64 {
        self.row.get(column).and_then(Datum::as_i64).unwrap_or(0)
    }

    pub(super) fn flag(self, column: &str) -> Option<bool> {
        self.row.get(column)?.as_bool()
    }

    /// The value of a key of a map.
    pub(crate) fn key(self, column: &str, key: &str) -> Option<String> {
        self.row
            .get(column)?
            .as_map()?
            .get(&key.into())
            .map(value::bare_atom)
    }

    pub(super) fn has_option(self, key: &str) -> bool {
        self.key("options", key)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(super) fn map(self, column: &str) -> BTreeMap<String, String> {
        self.row
            .get(column)
            .map(Datum::string_map)
            .unwrap_or_default()
    }

    /// The pairs of a map, in the order of ovn-nbctl.
    pub(super) fn pairs(self, column: &str, separator: &str) -> Vec<String> {
        let pairs = client_order::pairs(self.map(column)).into_iter();
        pairs
            .map(|(key, value)| format!("{key}{separator}{value}"))
            .collect()
    }

    pub(super) fn uuids(self, column: &str) -> impl Iterator<Item = Uuid> {
        self.row.get(column).into_iter().flat_map(Datum::uuids)
    }

    pub(super) fn refers_to(self, column: &str, uuid: Uuid) -> bool {
        self.row
            .get(column)
            .and_then(Datum::as_set)
            .is_some_and(|set| set.contains(&uuid.into()))
    }

    /// The rows that a column refers to, by UUID.
    pub(super) fn follow(self, column: &str) -> Vec<Record<'a>> {
        let schema = self
            .rows
            .schema
            .table(self.table)
            .and_then(|table| table.column(column));
        let table = schema.and_then(|column| column.kind.key.ref_table.as_deref());
        self.uuids(column)
            .filter_map(|uuid| self.rows.by_uuid(table?, uuid))
            .collect()
    }

    /// The name of the row that a column refers to.
    pub(super) fn name_of(self, column: &str) -> Option<&'a str> {
        self.follow(column).pop().map(Record::name)
    }
}

/// A remark with the most similar name, for an error. Empty if none is similar.
pub(super) fn nearest<'a>(wanted: &str, names: impl Iterator<Item = &'a str>) -> String {
    let limit = wanted.len().div_ceil(3).min(4);
    let names = names.filter(|name| name.len().abs_diff(wanted.len()) <= limit);
    match names
        .map(|name| (strsim::osa_distance(wanted, name), name))
        .min()
    {
        Some((distance, name)) if (1..=limit).contains(&distance) => {
            format!(" (did you mean {name:?}?)")
        }
        _ => String::new(),
    }
}

const fn kind(table: &'static str, noun: &'static str, list: &'static str) -> Kind {
    Kind { table, noun, list }
}

pub(super) const SWITCH: Kind = kind("Logical_Switch", "switch", "ls-list");
pub(super) const PORT: Kind = kind("Logical_Switch_Port", "switch port", "show");
pub(super) const ROUTER: Kind = kind("Logical_Router", "router", "lr-list");
pub(super) const ROUTER_PORT: Kind = kind("Logical_Router_Port", "router port", "show");
pub(super) const PORT_GROUP: Kind = kind("Port_Group", "port group", "list Port_Group");
pub(super) const CHASSIS_GROUP: Kind = kind("HA_Chassis_Group", "group", "ha-chassis-group-list");
pub(super) const PROTECTION: Kind = kind("Copp", "policy", "list Copp");
pub(super) const DHCP: Kind = kind("DHCP_Options", "row of DHCP options", "dhcp-options-list");
