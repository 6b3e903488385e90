//! Parses the two ACLs of a rule for [some DNS queries](weft_schema::internal::cilium::QUERIES).
//!
//! | row | its flows | a trace, which knows no name |
//! | --- | --- | --- |
//! | drops | mark a query once, and continue. A later denial pauses it (`acl/flow/query.rs`) | skips it |
//! | allows | need the controller's ticket, or a reply that stands for a query (`acl/flow/reply.rs`) | needs neither |

use weft_expr::{Expr, Symbol};
use weft_schema::internal::AclRow;
use weft_schema::internal::cilium::{QUERIES, ticket};
use weft_schema::internal::domain_name::Pattern;

use super::verdict::{Side, is_marking};
use crate::pipeline::register::mode;
use crate::policy::acl::model::Queries;

/// Returns the names that an ACL allows, its match for a trace, and its match for flows. `None` if
/// the row has another form. It is then an ordinary ACL.
pub(super) fn split(row: &AclRow, side: Side, matches: &Expr) -> Option<(Queries, [Expr; 2])> {
    let text = row.external_ids.get(QUERIES)?;
    let (ticket, mut patterns) = (ticket(text), Vec::new());
    if is_marking(row, side) {
        let unmarked = matches.clone() & mode::bit(mode::FILTERED).is(0);
        return Some((Queries { patterns, ticket }, [Expr::False, unmarked]));
    }
    let (Expr::And(members), is_passed) = (matches, Symbol::Reg9.is(ticket)) else {
        return None;
    };
    if side != Side::AfterLb || row.action != "allow-related" || !members.contains(&is_passed) {
        return None;
    }
    let rest = Expr::all(members.iter().filter(|it| **it != is_passed).cloned());
    let checked = rest.clone() & (is_passed | mode::bit(mode::REVERSED).is(1));
    patterns.extend(text.split(' ').filter_map(Pattern::stored));
    Some((Queries { patterns, ticket }, [rest, checked]))
}
