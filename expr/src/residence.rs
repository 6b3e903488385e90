//! `is_chassis_resident("port")`: conditions on the node that handles the packet.
//!
//! A flow is for one node, so such a condition becomes true or false before flows are made.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::expr::Expr;

impl Expr {
    /// Returns the ports that the expression asks for by [`Expr::Resident`].
    #[must_use]
    pub fn residents(&self) -> BTreeSet<Arc<str>> {
        match self {
            Expr::Resident(port) => BTreeSet::from([Arc::clone(port)]),
            Expr::And(members) | Expr::Or(members) => {
                members.iter().flat_map(Expr::residents).collect()
            }
            Expr::Not(inner) => inner.residents(),
            Expr::True
            | Expr::False
            | Expr::Compare { .. }
            | Expr::Port { .. }
            | Expr::Predicate(_) => BTreeSet::new(),
        }
    }

    /// Returns the expression for nodes where every [`Expr::Resident`] is true, or for those where
    /// each is false.
    #[must_use]
    pub fn with_residence(&self, is_resident: bool) -> Expr {
        let replace = |member: &Expr| member.with_residence(is_resident);
        match self {
            Expr::Resident(_) if is_resident => Expr::True,
            Expr::Resident(_) => Expr::False,
            Expr::And(members) => Expr::all(members.iter().map(replace)),
            Expr::Or(members) => Expr::any(members.iter().map(replace)),
            Expr::Not(inner) => !replace(inner),
            other => other.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Expr, parse_match};

    fn read(text: &str) -> Expr {
        parse_match(text).unwrap()
    }

    #[test]
    fn a_condition_on_the_node_becomes_true_or_false() {
        let text = r#"ip4 && (!is_chassis_resident("cr-gw") || tcp.dst == 80)"#;
        let both = read(text);
        assert_eq!(both.to_string(), text);
        assert_eq!(both.residents().len(), 1);
        assert_eq!(both.with_residence(true), read("ip4 && tcp.dst == 80"));
        assert_eq!(both.with_residence(false), read("ip4"));
    }

    #[test]
    fn a_condition_on_the_node_needs_the_name_of_a_port() {
        for text in [
            "is_chassis_resident",
            "is_chassis_resident(gw)",
            "is_chassis_resident(\"gw\" && ip",
        ] {
            assert!(parse_match(text).is_err(), "{text}");
        }
    }
}
