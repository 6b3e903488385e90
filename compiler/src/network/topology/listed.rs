//! Reports a port, route or NAT rule that more than one switch or router lists.
//!
//! The schema allows this, but the row can belong to only one of them: the first in the reader's
//! order of precedence.

use std::fmt::Display;

use uuid::Uuid;

use crate::cells::cell::{self, Reader, Relation};
use crate::diagnostic::Diagnostic;

/// Adds a diagnostic to each of `listers` except the first. `column` is their column that lists the
/// row, and `what` describes the row in the message.
pub(crate) fn listed_twice(
    reader: &mut Reader<'_>,
    listers: impl Relation<Member = Uuid> + Clone,
    column: &'static str,
    what: &dyn Display,
) {
    if reader.count(listers.clone()) < 2 {
        return;
    }
    let rows = reader.by_precedence(listers);
    let mut named = rows.iter().filter_map(|uuid| {
        let switch = reader.read(cell::SwitchRow(*uuid));
        let switch = switch.map(|row| ("Logical_Switch", *uuid, row.name.clone()));
        switch.or_else(|| {
            let router = reader.read(cell::RouterRow(*uuid));
            router.map(|row| ("Logical_Router", *uuid, row.name.clone()))
        })
    });
    let Some((kind, _, first)) = named.next() else {
        return;
    };
    let rest: Vec<_> = named.collect();
    let kind = match kind {
        "Logical_Switch" => "switch",
        _ => "router",
    };
    for (table, uuid, name) in rest {
        reader.diagnose(Diagnostic {
            table,
            uuid,
            name,
            column,
            message: format!(
                "{what} already belongs to {kind} {first:?} and is ignored here; remove it from one of the two lists"
            ),
        });
    }
}
