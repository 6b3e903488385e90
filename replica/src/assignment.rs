//! Divides the nodes among the replicas: each node is kept by one of them.
//!
//! ```text
//!  Standing (leader, term, replicas) ─┐
//!  nodes of the cluster ──────────────┴▶ assign ─▶ nodes to connect to, each with this replica's part in it
//! ```
//!
//! A replica connects to every node: it installs the flows of those that it keeps, and only reads
//! the databases of the others. The *term* is a number that grows whenever the list of replicas
//! changes. A node refuses a replica with an earlier term.

use std::collections::BTreeSet;

use weft_compiler::NodeName;
use weft_controller::nodes::{Nodes, Shares};
use weft_operator::Standing;

pub(crate) struct NodeAssignment {
    /// Name of this replica.
    replica: String,
    /// The term in which this replica took over each of its nodes.
    shares: Shares,
}

impl NodeAssignment {
    pub(crate) fn new(replica: String) -> NodeAssignment {
        NodeAssignment {
            replica,
            shares: Shares::default(),
        }
    }

    /// Marks each node as kept by this replica or by another one.
    ///
    /// Returns no nodes until the Leases are read: before that, the replica does not know which
    /// nodes it keeps.
    pub(crate) fn assign(&mut self, standing: &Standing, mut nodes: Nodes) -> Nodes {
        if *standing == Standing::default() {
            nodes.clear();
        }
        let is_ours = |node: &NodeName| standing.keeper(node.as_str()) == Some(&self.replica);
        self.shares.divide(standing.term, &mut nodes, is_ours);
        nodes
    }

    /// Returns the nodes that this replica gets if the `overdue` replicas lose theirs.
    pub(crate) fn inheritance(
        &self,
        standing: &Standing,
        overdue: &BTreeSet<String>,
        assigned: &Nodes,
    ) -> BTreeSet<NodeName> {
        if overdue.is_empty() {
            return BTreeSet::new();
        }
        let next = Standing {
            replicas: standing.replicas.difference(overdue).cloned().collect(),
            ..Standing::default()
        };
        let of_others = assigned.iter().filter(|(_, node)| !node.charge.is_ours());
        let is_ours = |node: &&NodeName| next.keeper(node.as_str()) == Some(&self.replica);
        of_others.map(|it| it.0).filter(is_ours).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use weft_controller::nodes::{self, Keeper};

    use super::*;

    fn standing(term: u64, replicas: &[&str]) -> Standing {
        Standing {
            leads: false,
            term,
            replicas: replicas.iter().map(|name| (*name).to_owned()).collect(),
        }
    }

    #[test]
    fn a_replica_connects_to_no_node_before_the_leases_are_read() {
        let text = "nodes: [{name: n1, ovsdb: 'unix:/1'}]";
        let nodes = nodes::parse(Path::new("nodes.yaml"), text).expect("good");
        let mut assignment = NodeAssignment::new("a".to_owned());
        let assigned = assignment.assign(&Standing::default(), nodes.clone());
        assert!(assigned.is_empty(), "{assigned:?}");
        let assigned = assignment.assign(&standing(7, &["a"]), nodes);
        let part = assigned.values().next().map(|node| node.charge);
        assert_eq!(part, Some(Keeper::Since(7)));
    }

    fn fifty_nodes() -> Nodes {
        let entries = (0..50).map(|number| format!("{{name: n{number}, ovsdb: 'unix:/{number}'}}"));
        let entries: Vec<String> = entries.collect();
        let text = format!("nodes: [{}]", entries.join(", "));
        nodes::parse(Path::new("nodes.yaml"), &text).expect("good")
    }

    #[test]
    fn a_replica_prepares_for_exactly_the_nodes_that_it_then_gets() {
        let mut assignment = NodeAssignment::new("a".to_owned());
        let all = standing(3, &["a", "b", "c"]);
        let before = assignment.assign(&all, fifty_nodes());
        let prepared = assignment.inheritance(&all, &BTreeSet::from(["c".to_owned()]), &before);
        let after = assignment.assign(&standing(4, &["a", "b"]), fifty_nodes());
        let taken = after
            .into_iter()
            .filter(|it| it.1.charge == Keeper::Since(4));
        assert_eq!(prepared, taken.map(|it| it.0).collect());
        assert!(!prepared.is_empty());
    }

    #[test]
    fn each_node_is_kept_by_exactly_one_replica() {
        let nodes = fifty_nodes();
        let standing = standing(3, &["a", "b"]);
        let [a, b] = ["a", "b"].map(|replica| {
            NodeAssignment::new(replica.to_owned()).assign(&standing, nodes.clone())
        });
        assert_eq!((a.len(), b.len()), (50, 50));
        for (name, node) in &a {
            let other = &b[name];
            assert_ne!(node.charge.is_ours(), other.charge.is_ours(), "{name}");
        }
    }
}
