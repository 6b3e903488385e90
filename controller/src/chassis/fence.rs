//! Fencing in a node's database: of several controllers, only the one with the latest term can
//! write.
//!
//! A term is a number that grows whenever the list of controllers changes. It is in
//! `Open_vSwitch.external_ids:weft-term`. A controller that takes a node over replaces an earlier
//! term by its own. Each of its later transactions fails if the database has another term. So a
//! controller that was suspended cannot change the node after another one has taken it over.
//!
//! The number of the controller's format is written with the term. A controller leaves a node alone
//! if it finds a higher number than its own, because it cannot know what the node's rows, flows and
//! tunnel options mean.

use std::collections::BTreeSet;

use weft_ovsdb::{Condition, Mutation, Mutator, Operation, Until};
use weft_schema::vswitch::OpenVSwitch;
use weft_schema::{Table, keys};

use super::Rows;
use crate::external_ids::{EXTERNAL_IDS, includes, pair};

/// Whether this controller may write to a node's database.
#[derive(Debug, PartialEq)]
pub(super) enum Fence {
    /// The database has this controller's term.
    Held,
    /// This operation writes the controller's term, which must happen first.
    Unclaimed(Operation),
    /// The database has a later term of another controller, or a newer format.
    Lost,
}

/// Returns whether a newer version of weft has written a format to the node that this version does
/// not know.
pub(super) fn is_newer(rows: &Rows, problems: &mut BTreeSet<String>) -> bool {
    let text = rows.external_id(keys::FORMAT);
    let found = text.and_then(|text| text.parse::<u32>().ok());
    let newer = found.filter(|found| *found > keys::FORMAT_NUMBER);
    if let Some(newer) = newer {
        problems.insert(format!(
            "a newer version of weft manages this node in format {newer}, and this version knows formats up to {}: the node stays as it is; upgrade weft, or give the node to this version with: ovs-vsctl remove open_vswitch . external_ids {}",
            keys::FORMAT_NUMBER,
            keys::FORMAT
        ));
    }
    newer.is_some()
}

/// Compares the term in the database with this controller's. A `term` of `None` means that there is
/// no other controller.
pub(super) fn check(rows: &Rows, term: Option<u64>, problems: &mut BTreeSet<String>) -> Fence {
    let (Some(term), Some(root)) = (term, rows.root()) else {
        return Fence::Held;
    };
    let text = root.external_ids.get(keys::TERM);
    match text.and_then(|text| text.parse::<u64>().ok()) {
        Some(found) if found == term => return Fence::Held,
        Some(found) if found > term => {
            problems.insert(format!(
                "another controller keeps this node since term {found}, later than term {term} of this one: nothing is written; if there is no other \
                 controller, delete the Lease weft in weft-system to start a later term"
            ));
            return Fence::Lost;
        }
        _ => {}
    }
    // Deletes exactly the earlier values. If later ones were written meanwhile, they stay, because
    // an insertion does not overwrite them.
    let own = [
        (keys::TERM, term.to_string()),
        (keys::FORMAT, keys::FORMAT_NUMBER.to_string()),
    ];
    let mutations = own.iter().flat_map(|(key, value)| {
        let earlier = root.external_ids.get(*key);
        let earlier = earlier.map(|it| Mutation::new(EXTERNAL_IDS, Mutator::Delete, pair(key, it)));
        let own = Mutation::new(EXTERNAL_IDS, Mutator::Insert, pair(key, value));
        earlier.into_iter().chain([own])
    });
    Fence::Unclaimed(Operation::Mutate {
        table: OpenVSwitch::NAME.into(),
        conditions: vec![Condition::uuid(root.uuid)],
        mutations: mutations.collect(),
    })
}

/// Returns an operation that makes a transaction fail unless the database has this term.
pub(super) fn guard(term: u64) -> Operation {
    require(keys::TERM, &term.to_string())
}

fn require(key: &str, value: &str) -> Operation {
    Operation::Wait {
        table: OpenVSwitch::NAME.into(),
        conditions: vec![includes(key, value)],
        columns: Some(vec![EXTERNAL_IDS.into()]),
        until: Until::NotEqual,
        rows: Vec::new(),
        timeout_ms: Some(0),
    }
}

#[cfg(test)]
mod tests {
    use weft_ovsdb::{Connection, Database, DatabaseSchema, Server};
    use weft_schema::RowId;

    use super::*;

    #[tokio::test]
    async fn only_the_controller_with_the_latest_term_can_write() {
        let schema = std::fs::read_to_string("/usr/share/openvswitch/vswitch.ovsschema");
        let schema = DatabaseSchema::parse(&schema.expect("Open vSwitch is installed"));
        let server = Server::new(vec![Database::new(schema.expect("a schema"))]);
        let node = Connection::local(&server, "Open_vSwitch");
        let mut root = OpenVSwitch {
            uuid: RowId::<OpenVSwitch>::derived("root").uuid(),
            ..OpenVSwitch::default()
        };
        node.transact(vec![root.insert()]).await.expect("a row");
        let write = |term| vec![guard(term), Operation::Comment("written".to_owned())];
        for (found, term, is_lost) in [(None, 7, false), (Some(7), 9, false), (Some(9), 7, true)] {
            let found: Option<u64> = found;
            let id = found.map(|term| (keys::TERM.to_owned(), term.to_string()));
            root.external_ids = id.into_iter().collect();
            let mut rows = Rows::default();
            rows.open_vswitch.insert(root.uuid, root.clone());
            let mut problems = BTreeSet::new();
            match check(&rows, Some(term), &mut problems) {
                Fence::Unclaimed(claim) if !is_lost => {
                    assert!(
                        node.transact(write(term)).await.is_err(),
                        "{term} is not in the database yet"
                    );
                    node.transact(vec![claim]).await.expect("the term is new");
                    node.transact(write(term))
                        .await
                        .expect("the term is current");
                    let format = require(keys::FORMAT, &keys::FORMAT_NUMBER.to_string());
                    node.transact(vec![format])
                        .await
                        .expect("the format is written with the term");
                }
                Fence::Lost if is_lost => assert_eq!(problems.len(), 1),
                other => panic!("{found:?} {term}: {other:?}"),
            }
        }
        assert!(
            node.transact(write(7)).await.is_err(),
            "the term is 9 by now"
        );
        // An outdated claim does not overwrite a later term.
        let mut rows = Rows::default();
        root.external_ids.clear();
        rows.open_vswitch.insert(root.uuid, root);
        let Fence::Unclaimed(late) = check(&rows, Some(8), &mut BTreeSet::new()) else {
            panic!("the rows have no term");
        };
        node.transact(vec![late]).await.expect("it has no effect");
        node.transact(write(9)).await.expect("the term is still 9");
    }
}
