//! Parses an ACL that allows a [domain name](weft_schema::internal::domain_name).
//!
//! The row matches `ct_label.label == LABEL`, a hash of the name, which keeps its allowed
//! connections open. This comparison becomes the last clause of each term (`acl/model.rs`), even of
//! one that would need no conjunctive match otherwise. The controller adds the name's addresses to
//! that clause as alternatives, which lets new connections pass.

use weft_expr::{Expr, Field, Masked, Symbol};
use weft_schema::internal::AclRow;
use weft_schema::internal::domain_name::{NAME, Pattern, SERVERS};

use super::terms::NewTerm;
use super::verdict::Side;
use crate::output::lowering::subfield;
use crate::policy::acl::model::{Alternative, Conditions, Domain};

/// Returns the domain name of an ACL, and its match without the comparison of the label. `None` if
/// the row has another form. It is then an ordinary ACL.
pub(super) fn split(row: &AclRow, side: Side, matches: &Expr) -> Option<(Domain, Expr)> {
    let pattern = Pattern::stored(row.external_ids.get(NAME)?)?;
    let Expr::And(members) = matches else {
        return None;
    };
    let labelled = is_labelled(&pattern);
    let has_form = side == Side::AfterLb
        && (row.action == "allow-related" || side.ticket(row).is_some())
        && row.label == i64::from(pattern.label())
        && members.contains(&labelled);
    let servers = row.external_ids.get(SERVERS)?.split_whitespace();
    let servers = servers.filter_map(|it| it.parse().ok()).collect();
    let rest = members.iter().filter(|it| **it != labelled).cloned();
    has_form.then(|| (Domain { pattern, servers }, Expr::all(rest)))
}

/// Adds the comparison that [`split`] has removed to a match and its terms.
pub(super) fn complete(domain: &Domain, matches: &mut Expr, terms: &mut [NewTerm]) {
    *matches = matches.clone() & is_labelled(&domain.pattern);
    let bits = subfield(Symbol::CtAclLabel.whole());
    let label = Masked {
        value: u128::from(domain.pattern.label()) << bits.offset,
        mask: bits.mask(),
    };
    let clause = |fields| vec![Alternative { fields, set: None }];
    for term in terms {
        let mut clauses = match &term.conditions {
            Conditions::Plain(fields) if fields.is_empty() => Vec::new(),
            Conditions::Plain(fields) => vec![clause(fields.clone())],
            Conditions::Clauses(clauses) => clauses.clone(),
        };
        clauses.push(clause(vec![(Field::CtLabel, label)]));
        term.conditions = Conditions::Clauses(clauses);
    }
}

/// Returns a text that the UUID of a term must depend on. The flows of addresses do not change in
/// the same bundle as the term. So they must not fit a term with another name, or with another
/// number of clauses.
pub(super) fn version(domain: &Domain, term: &NewTerm) -> String {
    let clauses = match &term.conditions {
        Conditions::Plain(_) => 0,
        Conditions::Clauses(clauses) => clauses.len(),
    };
    format!(" {} {clauses}", domain.pattern)
}

fn is_labelled(pattern: &Pattern) -> Expr {
    Symbol::CtAclLabel.is(pattern.label())
}
