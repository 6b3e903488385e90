//! Prepares the matches that users write in QoS rules, mirror rules and router policies.
//!
//! Such a rule becomes ordinary logical flows, so its sets are replaced by their members. ACLs do
//! not come here, because they share the flows of a set (`acl/row/terms.rs`).

use std::collections::BTreeSet;
use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Expr, PortOperand, PortSymbol, parse_match};

use crate::cells::cell::{self, Reader};
use crate::network::topology::residence::{nodes_of, residence};
use crate::output::logical_flow::Scope;
use crate::policy::acl::row::listed_sets;

/// Parses a match. The error is a message for the user.
pub(crate) fn parse(text: &str) -> Result<Expr, String> {
    let matches = parse_match(text).map_err(|error| error.to_string())?;
    match matches.residents().len() {
        0 | 1 => Ok(matches),
        _ => Err("is_chassis_resident names several ports; use a row for each".to_owned()),
    }
}

/// Like [`parse`], and replaces address sets and port groups by their members.
pub(crate) fn parse_with_members(reader: &mut Reader<'_>, text: &str) -> Result<Expr, String> {
    let matches = parse(text)?.with_members(&listed_sets(reader));
    matches.map_err(|error| error.to_string())
}

/// Returns a message about the first port in a match that no switch or router has.
pub(crate) fn unknown_port(reader: &mut Reader<'_>, matches: &Expr) -> Option<String> {
    match matches {
        Expr::And(members) | Expr::Or(members) => {
            members.iter().find_map(|it| unknown_port(reader, it))
        }
        Expr::Not(inner) => unknown_port(reader, inner),
        Expr::Port { operands, .. } => {
            let name = names(operands).find(|name| {
                reader.is_empty(cell::SwitchPortsNamed(Arc::clone(name)))
                    && reader.is_empty(cell::RouterPortsNamed(Arc::clone(name)))
            })?;
            Some(format!("no port is named {name:?}; correct the name"))
        }
        _ => None,
    }
}

/// Returns what remains of a match if `inport` or `outport` is the port `name`.
pub(crate) fn at_port(matches: &Expr, own: PortSymbol, name: &str) -> Expr {
    let at = |member: &Expr| at_port(member, own, name);
    let constant = |holds| if holds { Expr::True } else { Expr::False };
    match matches {
        Expr::And(members) => Expr::all(members.iter().map(at)),
        Expr::Or(members) => Expr::any(members.iter().map(at)),
        Expr::Not(inner) => match at(inner) {
            known @ (Expr::True | Expr::False) => constant(known == Expr::False),
            open => !open,
        },
        Expr::Port {
            symbol,
            negated,
            operands,
        } if *symbol == own => constant(names(operands).any(|it| **it == *name) != *negated),
        other => other.clone(),
    }
}

/// Returns the only ports that a match allows as `inport` or `outport`. `None` if it may allow any.
pub(crate) fn named_ports(matches: &Expr, own: PortSymbol) -> Option<BTreeSet<Arc<str>>> {
    match matches {
        Expr::False => Some(BTreeSet::new()),
        Expr::And(members) => members.iter().find_map(|it| named_ports(it, own)),
        Expr::Or(members) => members.iter().try_fold(BTreeSet::new(), |mut all, it| {
            all.extend(named_ports(it, own)?);
            Some(all)
        }),
        Expr::Port {
            symbol,
            negated: false,
            operands,
        } if *symbol == own => Some(names(operands).cloned().collect()),
        _ => None,
    }
}

/// Replaces `is_chassis_resident` by its value. Returns the match for each part of `scope` on which
/// it can hold.
pub(crate) fn by_residence(
    reader: &mut Reader<'_>,
    scope: Scope,
    matches: &Expr,
) -> Vec<(Scope, Expr)> {
    let port = matches.residents().pop_first();
    let homes = port.map_or_else(Vec::new, |port| nodes_of(reader, &port));
    let cases = match (&homes[..], scope) {
        (_, Scope::At(node)) => vec![(homes.contains(&node), Scope::At(node))],
        ([home], Scope::On { nodes, .. }) => {
            let others = Scope::all_but(nodes, home.clone());
            vec![(true, Scope::At(home.clone())), (false, others)]
        }
        // A gateway port may be active on any of its nodes, so both values apply on each of them.
        (_, scope) => {
            let homes = homes.into_iter().map(|home| (true, Scope::At(home)));
            homes.chain([(false, scope)]).collect()
        }
    };
    let cases = cases.into_iter();
    let cases = cases.map(|(is_resident, scope)| (scope, matches.with_residence(is_resident)));
    cases.filter(|(_, it)| *it != Expr::False).collect()
}

/// Returns the nodes that run a router.
pub(crate) fn nodes_of_router(reader: &mut Reader<'_>, router: Uuid) -> Scope {
    residence(reader, router).map_or_else(|| Scope::domain(router), Scope::At)
}

fn names(operands: &[PortOperand]) -> impl Iterator<Item = &Arc<str>> {
    operands.iter().filter_map(|operand| match operand {
        PortOperand::Name(name) => Some(name),
        PortOperand::Group(_) => None,
    })
}
