//! Selects only the rows that a command prints. Each `Need` names a table, columns and rows.
//!
//! Which rows those are may depend on others: the ports of a switch follow from its row. So the
//! selects are planned from the last results, and all are repeated until the plan stays the same.
//!
//! Invariant: all returned rows come from one transaction.

use std::{collections::BTreeSet, sync::Arc};

use anyhow::{Result, bail};
use uuid::Uuid;
use weft_ovsdb::{
    Condition, Connection, DatabaseSchema, Datum, Function, Operation, OperationResult, Row,
};

use super::value;

/// A part of a table to read.
pub(crate) struct Need {
    pub(super) table: Arc<str>,
    /// `None` means all.
    pub(super) columns: Option<Vec<Arc<str>>>,
    pub(crate) selection: Selection,
}

/// The rows of a [`Need`].
#[derive(PartialEq)]
pub(crate) enum Selection {
    All,
    /// Those with this name or UUID. If there are none, the names of all, for the error.
    Named(String),
    /// The same, but the names of all only if no other table has the name.
    Either(String),
    /// Those with this name or UUID. If there are none, all, because a record may be named in other
    /// ways.
    Record(String),
    /// All, unless this other table is empty.
    Beside(String),
    /// Those that other selected rows refer to.
    Referenced,
    /// Rows that list the port with this name or UUID in `ports`.
    Containing(String),
    /// Those of a Kubernetes namespace.
    InNamespace(String),
    /// Those that meet conditions. If there are several, also the UUIDs of all, on which the order
    /// of ovn-nbctl depends.
    Meeting(Vec<Condition>),
}

type Selected = Vec<(Uuid, Row)>;

impl Need {
    /// Parses words of the form `[SIGN]TABLE[:COLUMN,...]`. With a `subject`, which is the
    /// command's first operand, the signs `=`, `?`, `>` and `<` stand for [`Selection::Named`],
    /// [`Selection::Either`], [`Selection::Referenced`] and [`Selection::Containing`]. `+` stands
    /// for [`Selection::Beside`] the first table.
    pub(crate) fn list(text: &str, subject: Option<&String>) -> Vec<Need> {
        let need = |word: &str| {
            let mut parts = word
                .trim_start_matches(['=', '?', '>', '<', '+'])
                .split(':');
            Need {
                table: parts.next().unwrap_or_default().into(),
                columns: parts
                    .next()
                    .map(|columns| columns.split(',').map(Arc::from).collect()),
                selection: match word.chars().next().zip(subject.cloned()) {
                    Some(('=', name)) => Selection::Named(name),
                    Some(('?', name)) => Selection::Either(name),
                    Some(('>', _)) => Selection::Referenced,
                    Some(('<', name)) => Selection::Containing(name),
                    _ if word.starts_with('+') => {
                        Selection::Beside(text.split(' ').take(1).collect())
                    }
                    _ => Selection::All,
                },
            }
        };
        text.split_whitespace().map(need).collect()
    }

    /// Returns its selects. `last` has the results of the last transaction, if there was one.
    fn plan(&self, schema: &DatabaseSchema, last: &[(&Need, &Selected)]) -> Vec<Operation> {
        let select = |conditions| self.select(schema, conditions, self.columns.clone());
        let only = |column: &str| self.select(schema, Vec::new(), Some(vec![column.into()]));
        let results = last.iter().filter(|(need, _)| match self.selection {
            Selection::Either(_) => need.selection == self.selection,
            _ => std::ptr::eq(*need, self),
        });
        let mut rows = results.flat_map(|it| it.1);
        match &self.selection {
            Selection::All => vec![select(Vec::new())],
            Selection::Named(name) | Selection::Either(name) | Selection::Record(name) => {
                let mut selects = vec![select(vec![Condition::equal("name", name)])];
                selects.extend(value::uuid(name).map(|uuid| select(vec![Condition::uuid(uuid)])));
                if !last.is_empty() && !rows.any(|row| is_named(row, name)) {
                    selects.push(match self.selection {
                        Selection::Record(_) => select(Vec::new()),
                        _ => only("name"),
                    });
                }
                selects
            }
            Selection::Beside(table) => {
                let is_needed = last
                    .iter()
                    .any(|(need, rows)| *need.table == **table && !rows.is_empty());
                Vec::from_iter(is_needed.then(|| select(Vec::new())))
            }
            Selection::Referenced => match self.referenced(schema, last) {
                uuids if uuids.len() > SELECTS_MAX => vec![select(Vec::new())],
                uuids => uuids
                    .into_iter()
                    .map(|it| select(vec![Condition::uuid(it)]))
                    .collect(),
            },
            Selection::Containing(name) => {
                let ports = last
                    .iter()
                    .filter(|it| it.0.table != self.table)
                    .flat_map(|it| it.1);
                let ports =
                    BTreeSet::from_iter(ports.filter(|row| is_named(row, name)).map(|it| it.0));
                ports
                    .into_iter()
                    .map(|it| select(vec![Condition::new("ports", Function::Includes, it)]))
                    .collect()
            }
            Selection::InNamespace(name) => {
                let pair = Datum::from_iter([(weft_schema::keys::NAMESPACE, name.as_str())]);
                vec![select(vec![Condition::new(
                    "external_ids",
                    Function::Includes,
                    pair,
                )])]
            }
            Selection::Meeting(conditions) => {
                let others = rows.nth(1).map(|_| only("_uuid"));
                [select(conditions.clone())]
                    .into_iter()
                    .chain(others)
                    .collect()
            }
        }
    }

    fn referenced(&self, schema: &DatabaseSchema, last: &[(&Need, &Selected)]) -> BTreeSet<Uuid> {
        let mut uuids = BTreeSet::new();
        for (need, rows) in last {
            let columns = schema
                .table(&need.table)
                .into_iter()
                .flat_map(|it| &it.columns);
            for (column, _) in
                columns.filter(|it| it.1.kind.key.ref_table.as_deref() == Some(&self.table))
            {
                uuids.extend(
                    rows.iter()
                        .filter_map(|it| it.1.get(column))
                        .flat_map(Datum::uuids),
                );
            }
        }
        uuids
    }

    fn select(
        &self,
        schema: &DatabaseSchema,
        conditions: Vec<Condition>,
        mut columns: Option<Vec<Arc<str>>>,
    ) -> Operation {
        if let (Some(columns), Some(table)) = (&mut columns, schema.table(&self.table)) {
            columns.retain(|column| table.column(column).is_some());
            columns.sort();
            columns.dedup();
        }
        Operation::Select {
            table: self.table.clone(),
            conditions,
            columns,
        }
    }
}

/// Returns the rows of each need. A row may occur twice, with different columns.
pub(super) async fn read(
    connection: &Connection,
    schema: &DatabaseSchema,
    needs: &[&Need],
) -> Result<Vec<Selected>> {
    let (mut done, mut results) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS_MAX {
        let last = Vec::from_iter(needs.iter().copied().zip(&results));
        let plan = Vec::from_iter(needs.iter().map(|need| need.plan(schema, &last)));
        if plan == done {
            return Ok(results);
        }
        results = transact(connection, &plan).await?;
        done = plan;
    }
    // The rows keep changing.
    let all = needs
        .iter()
        .map(|it| vec![it.select(schema, Vec::new(), it.columns.clone())]);
    transact(connection, &Vec::from_iter(all)).await
}

async fn transact(connection: &Connection, plan: &[Vec<Operation>]) -> Result<Vec<Selected>> {
    let mut results = connection.transact(plan.concat()).await?.into_iter();
    let rows_of = |selects: &Vec<Operation>| {
        let mut all = Vec::new();
        for _ in selects {
            let Some(OperationResult::Rows(rows)) = results.next() else {
                bail!("the server answered a select without rows");
            };
            all.extend(rows);
        }
        Ok(all)
    };
    plan.iter().map(rows_of).collect()
}

fn is_named((uuid, row): &(Uuid, Row), name: &str) -> bool {
    row.get("name").and_then(Datum::as_str).unwrap_or_default() == name
        || value::uuid(name) == Some(*uuid)
}

/// With more references than this, the whole table is read.
const SELECTS_MAX: usize = 5_000;
const ROUNDS_MAX: usize = 6;

#[cfg(test)]
mod tests {
    use weft_ovsdb::{Database, Server};
    use weft_schema::{Table as _, nb};

    use super::*;
    use crate::nbctl::commands::COMMANDS;

    #[tokio::test]
    async fn a_command_about_one_switch_reads_no_row_of_another() {
        let schema = nb::database_schema();
        let server = Server::new(vec![Database::new(schema.clone())]);
        let connection = Connection::local(&server, nb::DATABASE);
        for number in 0..20 {
            let port = nb::LogicalSwitchPort {
                uuid: Uuid::new_v4(),
                name: format!("p{number}"),
                ..Default::default()
            };
            let switch = nb::LogicalSwitch {
                uuid: Uuid::new_v4(),
                name: format!("s{number}"),
                ports: vec![port.uuid],
                ..Default::default()
            };
            connection
                .transact(vec![port.insert(), switch.insert()])
                .await
                .unwrap();
        }
        for (name, subject, rows) in [
            ("show", "s3", 2),
            ("lsp-list", "s3", 2),
            ("lsp-get-ls", "p3", 2),
            ("acl-list", "s3", 1),
        ] {
            let command = COMMANDS.iter().find(|it| it.name() == name).unwrap();
            let needs = Need::list(command.reads, Some(&subject.to_owned()));
            let found = read(&connection, &schema, &Vec::from_iter(&needs))
                .await
                .unwrap();
            assert_eq!(found.concat().len(), rows, "{name}");
        }
    }
}
