//! Negation and simplification of expressions.

use crate::expr::Expr;

impl Expr {
    /// Returns the negation, with `!` only before names. Comparisons are inverted, and their
    /// prerequisites stay required.
    #[must_use]
    pub fn negated(&self) -> Expr {
        match self {
            Expr::True => Expr::False,
            Expr::False => Expr::True,
            Expr::And(members) => Expr::any(members.iter().map(Expr::negated)),
            Expr::Or(members) => Expr::all(members.iter().map(Expr::negated)),
            Expr::Not(inner) => inner.without_negation(),
            Expr::Compare {
                part,
                relation,
                operands,
            } => Expr::Compare {
                part: *part,
                relation: relation.inverse(),
                operands: operands.clone(),
            },
            Expr::Port {
                symbol,
                negated,
                operands,
            } => Expr::Port {
                symbol: *symbol,
                negated: !negated,
                operands: operands.clone(),
            },
            Expr::Predicate(predicate) => !*predicate,
            Expr::Resident(_) => !self.clone(),
        }
    }

    fn without_negation(&self) -> Expr {
        match self {
            Expr::And(members) => Expr::all(members.iter().map(Expr::without_negation)),
            Expr::Or(members) => Expr::any(members.iter().map(Expr::without_negation)),
            Expr::Not(inner) => inner.negated(),
            other => other.clone(),
        }
    }

    /// Returns an equivalent expression without redundant members.
    ///
    /// `!` remains only before names, duplicate members of `&&` and `||` are removed, and so are
    /// members that another one implies: `a && (a || b)` becomes `a`.
    #[must_use]
    pub fn simplified(&self) -> Expr {
        match self.without_negation() {
            Expr::And(members) => Expr::all(absorbed(members, Expr::alternatives)),
            Expr::Or(members) => Expr::any(absorbed(members, Expr::requirements)),
            other => other,
        }
    }

    /// Returns the members of a `||`, or the expression itself if it is none.
    #[must_use]
    pub fn alternatives(&self) -> &[Expr] {
        match self {
            Expr::Or(members) => members,
            one => std::slice::from_ref(one),
        }
    }

    fn requirements(&self) -> &[Expr] {
        match self {
            Expr::And(members) => members,
            one => std::slice::from_ref(one),
        }
    }
}

/// Simplifies each member, and drops a member if its parts include all parts of another one.
fn absorbed(members: Vec<Expr>, parts: fn(&Expr) -> &[Expr]) -> Vec<Expr> {
    let mut kept: Vec<Expr> = Vec::new();
    for member in members.iter().map(Expr::simplified) {
        let implies =
            |one: &Expr, other: &Expr| parts(one).iter().all(|part| parts(other).contains(part));
        if kept.len() < MAX_COMPARED {
            if kept.iter().any(|other| implies(other, &member)) {
                continue;
            }
            kept.retain(|other| !implies(&member, other));
        }
        kept.push(member);
    }
    kept
}

/// Number of members that are compared with each other. Any further members are kept.
const MAX_COMPARED: usize = 256;
