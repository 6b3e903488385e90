//! `list`, `find`, `get` and `wait-until`, which work on any table (ovs-vsctl(8), Database
//! Commands).

use std::{cmp::Ordering, fmt, sync::Arc};

use anyhow::{Context, Result, bail, ensure};
use weft_ovsdb::{Atom, BaseType, ColumnType, DatabaseSchema, Datum, Function, TableSchema};

use super::need::{Need, Selection};
use super::rows::{DHCP, PORT, Record, Rows, nearest};
use super::{Call, Lines, table::Table, value};

/// The error of a `wait-until` that has to wait.
#[derive(Debug)]
pub(super) struct NotYet;

impl fmt::Display for NotYet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the conditions do not hold yet")
    }
}

/// Returns the rows and columns that a call has to read. The first operand names the table.
pub(super) fn needs(schema: &DatabaseSchema, call: &Call) -> Result<Vec<Need>> {
    let (name, table) = table(schema, call)?;
    let operands = &call.operands[1..];
    let mut need = Need {
        table: name.into(),
        columns: None,
        selection: Selection::All,
    };
    match (call.name, operands) {
        ("find", _) | ("list", []) => {
            let printed = columns(table, call)?.into_iter().map(|(name, _)| name);
            let conditions = conditions(table, operands)?;
            let implied = Vec::from_iter(conditions.iter().filter_map(Condition::implied));
            if !implied.is_empty() {
                need.selection = Selection::Meeting(implied);
            }
            let compared = conditions
                .into_iter()
                .map(|condition| condition.field.column);
            need.columns = Some(printed.chain(compared).map(Arc::from).collect());
        }
        // `identify` also finds DHCP options by the name of a port that uses them.
        _ if name == DHCP.table => return Ok(Need::list("DHCP_Options Logical_Switch_Port", None)),
        ("list", [record]) | ("get" | "wait-until", [record, ..])
            if table.column("name").is_some() =>
        {
            need.selection = Selection::Record(record.clone());
        }
        _ => {}
    }
    Ok(vec![need])
}

pub(super) fn list(rows: &Rows, call: &Call) -> Result<Table> {
    let (name, table) = table(&rows.schema, call)?;
    let records = match &call.operands[1..] {
        [] => rows.all(name),
        wanted => wanted
            .iter()
            .filter_map(|wanted| existing(rows, name, wanted, call).transpose())
            .collect::<Result<_>>()?,
    };
    Ok(tabulate(columns(table, call)?, &records))
}

pub(super) fn find(rows: &Rows, call: &Call) -> Result<Table> {
    let (name, table) = table(&rows.schema, call)?;
    let conditions = conditions(table, &call.operands[1..])?;
    let mut records = rows.all(name);
    records.retain(|record| conditions.iter().all(|condition| condition.holds(*record)));
    Ok(tabulate(columns(table, call)?, &records))
}

pub(super) fn get(rows: &Rows, call: &Call) -> Lines {
    let (name, table) = table(&rows.schema, call)?;
    let mut lines = Vec::new();
    let record = existing(rows, name, &call.operands[1], call)?;
    for text in &call.operands[2..] {
        let mut rest = text.as_str();
        let field = Field::parse(table, &mut rest)?;
        ensure!(rest.is_empty(), "{text}: write COLUMN or COLUMN:KEY");
        let Some(record) = record else { continue };
        lines.push(match field.read(record) {
            Some(datum) => value::text(&datum, &field.kind),
            None if call.option("if-exists").is_some() => String::new(),
            None => bail!(
                "{name} {:?} has no {text}; --if-exists allows that",
                call.operands[1]
            ),
        });
    }
    Ok(lines)
}

pub(super) fn wait_until(rows: &Rows, call: &Call) -> Lines {
    let (name, table) = table(&rows.schema, call)?;
    let conditions = conditions(table, &call.operands[2..])?;
    match identify(rows, name, &call.operands[1])? {
        Some(record) if conditions.iter().all(|condition| condition.holds(record)) => {
            Ok(Vec::new())
        }
        _ => Err(anyhow::Error::msg(NotYet)),
    }
}

fn tabulate(columns: Vec<(String, ColumnType)>, records: &[Record<'_>]) -> Table {
    let row = |record: &Record<'_>| {
        columns
            .iter()
            .map(|(name, kind)| datum(*record, name, kind))
            .collect()
    };
    Table {
        rows: records.iter().map(row).collect(),
        columns,
    }
}

fn datum(record: Record<'_>, column: &str, kind: &ColumnType) -> Datum {
    match record.row.get(column) {
        _ if column == "_uuid" => record.uuid.into(),
        Some(datum) => datum.clone(),
        None => kind.default_datum(),
    }
}

fn table<'a>(schema: &'a DatabaseSchema, call: &Call) -> Result<(&'a str, &'a TableSchema)> {
    let name = expand(
        "table",
        call.subject(),
        schema.tables.keys().map(|name| &**name),
    )?;
    Ok((name, &schema.tables[name]))
}

fn columns(table: &TableSchema, call: &Call) -> Result<Vec<(String, ColumnType)>> {
    let names: Vec<&str> = match call.option("columns") {
        Some(list) => list
            .split([',', ' '])
            .filter(|name| !name.is_empty())
            .collect(),
        None => column_names(table).collect(),
    };
    ensure!(!names.is_empty(), "--columns names no column");
    names.into_iter().map(|name| column(table, name)).collect()
}

fn column_names(table: &TableSchema) -> impl Iterator<Item = &str> + Clone {
    ["_uuid"]
        .into_iter()
        .chain(table.columns.keys().map(|name| &**name))
}

fn column(table: &TableSchema, wanted: &str) -> Result<(String, ColumnType)> {
    let name = expand("column", wanted, column_names(table))?;
    let kind = table.column(name).map(|column| column.kind.clone());
    Ok((
        name.to_owned(),
        kind.unwrap_or(ColumnType::scalar(BaseType::uuid())),
    ))
}

/// Finds a name by its start. Case does not matter, and `-` equals `_`.
fn expand<'a>(
    noun: &str,
    wanted: &str,
    names: impl Iterator<Item = &'a str> + Clone,
) -> Result<&'a str> {
    let plain = |name: &str| name.to_ascii_lowercase().replace('-', "_");
    let start = plain(wanted);
    let found: Vec<&str> = names
        .clone()
        .filter(|name| plain(name).starts_with(&start))
        .collect();
    match (
        found.iter().find(|name| name.len() == start.len()),
        &found[..],
    ) {
        (Some(name), _) | (None, [name]) => Ok(name),
        (None, []) => bail!("no {noun} is named {wanted:?}{}", nearest(wanted, names)),
        (None, _) => bail!(
            "{noun} {wanted:?} is ambiguous; write one of: {}",
            found.join(", ")
        ),
    }
}

/// Like [`identify`], but without `--if-exists` the row must exist.
fn existing<'a>(
    rows: &'a Rows,
    table: &'a str,
    wanted: &str,
    call: &Call,
) -> Result<Option<Record<'a>>> {
    let record = identify(rows, table, wanted)?;
    ensure!(
        record.is_some() || call.option("if-exists").is_some(),
        "{table} has no row {wanted:?}{}; weft list {table} prints all of them",
        nearest(wanted, rows.unordered(table).map(Record::name))
    );
    Ok(record)
}

/// Finds a row by UUID, name, OpenStack's name, or the start of its UUID. `.` is the only row of
/// its table.
fn identify<'a>(rows: &'a Rows, table: &'a str, wanted: &str) -> Result<Option<Record<'a>>> {
    if let Some(record) = value::uuid(wanted).and_then(|uuid| rows.by_uuid(table, uuid)) {
        return Ok(Some(record));
    }
    let (column, alias) = match table {
        "Chassis_Template_Var" => ("chassis", None),
        "Connection" => ("target", None),
        "HA_Chassis" => ("chassis_name", None),
        "Load_Balancer_Health_Check" => ("vip", None),
        "Logical_Router" => ("name", Some("neutron:router_name")),
        "Logical_Switch" => ("name", Some("neutron:network_name")),
        "Logical_Switch_Port" => ("name", Some("neutron:port_name")),
        "NAT" => ("external_ip", None),
        _ => ("name", None),
    };
    let start = wanted.to_ascii_lowercase();
    let starts =
        |uuid: &str| wanted.len() >= 4 && value::uuid(uuid).is_some() && uuid.starts_with(&start);
    let tests: [&dyn Fn(&Record<'_>) -> bool; 4] = [
        &|record| wanted == "." || record.optional(column).as_deref() == Some(wanted),
        &|record| starts(record.name().trim_start_matches("neutron-")),
        &|record| {
            alias
                .and_then(|key| record.key("external_ids", key))
                .as_deref()
                == Some(wanted)
        },
        &|record| starts(&record.uuid.to_string()),
    ];
    for test in tests {
        let mut found = rows.unordered(table).filter(test);
        if let Some(record) = found.next() {
            ensure!(
                found.next().is_none(),
                "{wanted:?} matches more than one row of {table}; use a UUID"
            );
            return Ok(Some(record));
        }
    }
    if table == DHCP.table
        && let Some(port) = identify(rows, PORT.table, wanted)?
    {
        return Ok(port
            .follow("dhcpv4_options")
            .pop()
            .or(port.follow("dhcpv6_options").pop()));
    }
    Ok(None)
}

/// `COLUMN` or `COLUMN:KEY`.
struct Field {
    column: String,
    key: Option<Atom>,
    /// Type of the column, or of the key's value.
    kind: ColumnType,
}

impl Field {
    fn parse(table: &TableSchema, rest: &mut &str) -> Result<Field> {
        let (column, mut kind) = column(table, &value::token(rest)?)?;
        let mut key = None;
        if let Some(after) = rest.strip_prefix(':') {
            *rest = after;
            let values = kind
                .value
                .with_context(|| format!("column {column} has no keys"))?;
            key = Some(value::atom(rest, &kind.key)?);
            kind = ColumnType::optional(values);
        }
        Ok(Field { column, key, kind })
    }

    /// `None` if the map lacks the key.
    fn read(&self, record: Record<'_>) -> Option<Datum> {
        let datum = datum(record, &self.column, &self.kind);
        match &self.key {
            Some(key) => Some(datum.as_map()?.get(key)?.clone().into()),
            None => Some(datum),
        }
    }
}

struct Condition {
    field: Field,
    operator: &'static Operator,
    value: Datum,
}

fn conditions(table: &TableSchema, texts: &[String]) -> Result<Vec<Condition>> {
    texts
        .iter()
        .map(|text| Condition::parse(table, text).with_context(|| text.clone()))
        .collect()
}

impl Condition {
    fn parse(table: &TableSchema, mut rest: &str) -> Result<Condition> {
        let field = Field::parse(table, &mut rest)?;
        let operator = OPERATORS
            .iter()
            .find(|(sign, _)| rest.starts_with(sign) && rest != *sign);
        let operator = operator.with_context(|| {
            format!(
                "write a column, one of {}, and a value",
                OPERATORS.map(|(sign, _)| sign).join(" ")
            )
        })?;
        let kind = ColumnType {
            max: None,
            ..field.kind.clone()
        };
        let value = value::parse(&rest[operator.0.len()..], &kind)?;
        Ok(Condition {
            field,
            operator,
            value,
        })
    }

    /// A condition for the server that follows from this one. A row without the column must not
    /// meet it.
    fn implied(&self) -> Option<weft_ovsdb::Condition> {
        let atom = self
            .value
            .as_atom()
            .filter(|_| ["=", "{=}", "{>=}"].contains(&self.operator.0))?;
        let value = match &self.field.key {
            Some(key) => Datum::from_iter([(key.clone(), atom.clone())]),
            None if self.value == self.field.kind.default_datum() => return None,
            None => self.value.clone(),
        };
        Some(weft_ovsdb::Condition::new(
            self.field.column.as_str(),
            Function::Includes,
            value,
        ))
    }

    fn holds(&self, record: Record<'_>) -> bool {
        let (sign, test) = self.operator;
        // Only the operators for sets take a missing key for an empty set.
        let datum = self
            .field
            .read(record)
            .or(sign.starts_with('{').then(Datum::empty));
        datum.is_some_and(|datum| test(&datum, &self.value))
    }
}

/// Compares sizes, then keys, then values.
fn order(a: &Datum, b: &Datum) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| match (a, b) {
        (Datum::Map(a), Datum::Map(b)) => a.keys().cmp(b.keys()).then(a.values().cmp(b.values())),
        _ => a.cmp(b),
    })
}

/// Number of elements that both have.
fn common(a: &Datum, b: &Datum) -> usize {
    match (a, b) {
        (Datum::Set(a), Datum::Set(b)) => b.iter().filter(|atom| a.contains(atom)).count(),
        (Datum::Map(a), Datum::Map(b)) => b
            .iter()
            .filter(|(key, value)| a.get(key) == Some(value))
            .count(),
        _ => 0,
    }
}

type Operator = (&'static str, fn(&Datum, &Datum) -> bool);

/// The first sign that matches is used, so `<=` comes before `<`.
static OPERATORS: [Operator; 14] = [
    ("=", |a, b| a == b),
    ("!=", |a, b| a != b),
    ("<=", |a, b| order(a, b).is_le()),
    (">=", |a, b| order(a, b).is_ge()),
    ("<", |a, b| order(a, b).is_lt()),
    (">", |a, b| order(a, b).is_gt()),
    ("{=}", |a, b| a == b),
    ("{!=}", |a, b| a != b),
    ("{<=}", |a, b| common(a, b) == a.len()),
    ("{>=}", |a, b| common(a, b) == b.len()),
    ("{<}", |a, b| common(a, b) == a.len() && a != b),
    ("{>}", |a, b| common(a, b) == b.len() && a != b),
    ("{in}", |a, b| common(a, b) == a.len()),
    ("{not-in}", |a, b| common(a, b) == 0),
];
