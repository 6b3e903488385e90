//! The `ACL` rows of a *staged* policy: one that weft evaluates for the record of connections, and
//! does not enforce.
//!
//! Such a row matches no packet. Its `external_ids` have the match and the action that it would
//! have. So no program that reads the row enforces it, also if it knows nothing of staging.

use crate::nb::acl::AclRow;

/// Annotation of a policy: `true` stages it.
pub const ANNOTATION: &str = "weft.dev/staged";

/// Returns whether a row belongs to a staged policy.
#[must_use]
pub fn is_staged(row: &AclRow) -> bool {
    row.match_expression == NOTHING && row.external_ids.contains_key(MATCH)
}

/// Turns the row of an enforced policy into that of a staged one.
pub fn stage(row: &mut AclRow) {
    let matches = std::mem::replace(&mut row.match_expression, NOTHING.into());
    let action = std::mem::replace(&mut row.action, "pass".into());
    row.external_ids.insert(MATCH, matches.shared());
    row.external_ids.insert(ACTION, action.shared());
}

/// Reverts [`stage`]. `None` if the row is not staged.
#[must_use]
pub fn enforced(row: &AclRow) -> Option<AclRow> {
    let mut row = is_staged(row).then(|| row.clone())?;
    row.match_expression = row.external_ids.get(MATCH)?.into();
    row.action = row.external_ids.get(ACTION)?.into();
    row.external_ids.remove(MATCH);
    row.external_ids.remove(ACTION);
    Some(row)
}

const NOTHING: &str = "0";
const MATCH: &str = "weft-staged-match";
const ACTION: &str = "weft-staged-action";
