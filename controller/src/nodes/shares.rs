//! The nodes that this controller keeps, if several share them, each with the term in which it took
//! the node over.
//!
//! A term is a number that grows whenever the list of controllers changes. The term of a node does
//! not change while the same controller keeps it. So its sessions continue when other controllers
//! join or leave.

use std::collections::BTreeMap;

use weft_compiler::NodeName;

use super::{Keeper, Nodes};

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Shares {
    term: u64,
    since: BTreeMap<NodeName, u64>,
}

impl Shares {
    /// Sets the keeper of each node for this term.
    pub fn divide(&mut self, term: u64, nodes: &mut Nodes, is_ours: impl Fn(&NodeName) -> bool) {
        if term != self.term && term != self.term.saturating_add(1) {
            // Another controller may have kept any of the nodes in a term that this one missed.
            self.since.clear();
        }
        self.term = term;
        self.since
            .retain(|node, _| nodes.contains_key(node) && is_ours(node));
        for (node, spec) in nodes {
            spec.charge = match is_ours(node) {
                true => Keeper::Since(*self.since.entry(node.clone()).or_insert(term)),
                false => Keeper::Others,
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn a_node_stays_in_its_term_unless_another_controller_may_have_kept_it() {
        let text = "nodes: [{name: n1, ovsdb: 'unix:/1'}, {name: n2, ovsdb: 'unix:/2'}]";
        let mut nodes = super::super::parse(Path::new("nodes.yaml"), text).expect("good");
        let mut shares = Shares::default();
        for (term, ours, expected) in [
            (7, "n1 n2", [Keeper::Since(7), Keeper::Since(7)]),
            (8, "n1", [Keeper::Since(7), Keeper::Others]),
            (8, "n1", [Keeper::Since(7), Keeper::Others]),
            (9, "n1 n2", [Keeper::Since(7), Keeper::Since(9)]),
            (11, "n1 n2", [Keeper::Since(11), Keeper::Since(11)]),
        ] {
            shares.divide(term, &mut nodes, |node| ours.contains(node.as_str()));
            let found: Vec<Keeper> = nodes.values().map(|spec| spec.charge).collect();
            assert_eq!(found, expected, "{term}");
        }
    }
}
