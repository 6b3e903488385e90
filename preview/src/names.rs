//! The names of sets of ends: complete for scripts, and short for a terminal.
//!
//! An *end* is a sender or a receiver, given by its position in `Ends::all` (`ends.rs`). A *class*
//! is a set of pods of one workload that no rule can distinguish. A set with all classes of a
//! workload is named after the workload, and any other by its pods.

use std::collections::BTreeSet;

use weft_inspect::internal::whole_list;

use crate::ends::{End, Ends, Kind};

/// Names sets in which all ends are of one kind.
pub(crate) struct Names<'a> {
    ends: &'a Ends,
    pods: Vec<usize>,
    nodes: usize,
    outside: Vec<usize>,
    /// The name of each workload and the number of its classes, sorted by namespace and name.
    workloads: Vec<(String, usize)>,
    /// For each class, the position of its workload. A set may have thousands of classes, and
    /// positions sort faster than names.
    positions: Vec<usize>,
}

impl<'a> Names<'a> {
    pub(crate) fn new(ends: &'a Ends) -> Self {
        let mut names = Names {
            ends,
            pods: ends.those(End::is_pods),
            nodes: ends.those(End::is_node).len(),
            outside: ends.those(End::is_outside),
            workloads: Vec::new(),
            positions: vec![0; ends.classes.len()],
        };
        let mut classes = Vec::from_iter(ends.classes.iter().map(|it| &it.workload).zip(0..));
        classes.sort();
        for of_workload in classes.chunk_by(|one, other| one.0 == other.0) {
            for (_, class) in of_workload {
                names.positions[*class] = names.workloads.len();
            }
            let name = of_workload[0].0.to_string();
            names.workloads.push((name, of_workload.len()));
        }
        names
    }

    /// Returns `shop/web`, `pod/shop/db-0`, `node/n1`, `nodes`, `192.0.2.0/24` or `outside`.
    pub(crate) fn complete(&self, set: &[usize]) -> Vec<String> {
        let (mut classes, mut nodes) = (Vec::new(), Vec::new());
        let (mut ranges, mut names) = (Vec::new(), Vec::new());
        for end in set {
            match &self.ends.all[*end].kind {
                Kind::Pods(class, _) => classes.push(*class),
                Kind::Node(name, _) => nodes.push(format!("node/{name}")),
                Kind::Outside(range) => ranges.push(*range),
                Kind::Domain(name) => names.push(name.written().to_owned()),
                Kind::Twin | Kind::Resolved => {}
            }
        }
        let position = |class: &usize| self.positions[*class];
        classes.sort_by_key(position);
        for own in classes.chunk_by(|one, other| position(one) == position(other)) {
            let (name, count) = &self.workloads[position(&own[0])];
            if own.len() == *count {
                names.push(name.clone());
                continue;
            }
            for class in own.iter().map(|it| &self.ends.classes[*it]) {
                let namespace = &class.workload.namespace;
                names.extend(class.pods.iter().map(|it| format!("pod/{namespace}/{it}")));
            }
        }
        // A pod's own node is never in the set.
        match !nodes.is_empty() && nodes.len() + 1 >= self.nodes {
            true => names.push("nodes".to_owned()),
            false => names.extend(nodes),
        }
        match !ranges.is_empty() && ranges.len() == self.outside.len() {
            true => names.push("outside".to_owned()),
            false => names.extend(
                self.ends
                    .ranges
                    .networks(ranges)
                    .iter()
                    .map(|it| it.to_string()),
            ),
        }
        names
    }

    /// Like [`Names::complete`], or names the ends that are not in the set if these are fewer.
    pub(crate) fn short(&self, set: &[usize]) -> String {
        let own = self.complete(set);
        let (title, all) = match set.first().map(|it| &self.ends.all[*it].kind) {
            Some(Kind::Pods(..)) if own.len() > FEW => ("all pods", &self.pods),
            Some(Kind::Outside(_)) if own.len() > FEW => ("outside", &self.outside),
            _ => return whole_list(own),
        };
        let set = BTreeSet::from_iter(set);
        let others = Vec::from_iter(all.iter().copied().filter(|it| !set.contains(it)));
        match self.complete(&others) {
            others if others.is_empty() => title.to_owned(),
            others if others.len() < own.len() => format!("{title} except {}", whole_list(others)),
            _ => whole_list(own),
        }
    }
}

/// Most names that are clearer than their exceptions.
const FEW: usize = 3;
