//! The names of sets of ends: complete for scripts, and short for a terminal.

use std::collections::{BTreeMap, BTreeSet};

use weft_inspect::internal::list;

use crate::cluster::WorkloadId;
use crate::ends::{End, Ends, Kind};

/// Names sets in which all ends are of one kind.
pub(crate) struct Names<'a> {
    ends: &'a Ends,
    pods: Vec<usize>,
    nodes: usize,
    outside: Vec<usize>,
    /// The number of classes of each workload.
    classes: BTreeMap<&'a WorkloadId, usize>,
}

impl<'a> Names<'a> {
    pub(crate) fn new(ends: &'a Ends) -> Self {
        let mut names = Names {
            ends,
            pods: ends.those(End::is_pods),
            nodes: ends.those(End::is_node).len(),
            outside: ends.those(End::is_outside),
            classes: BTreeMap::new(),
        };
        for class in &ends.classes {
            *names.classes.entry(&class.workload).or_default() += 1;
        }
        names
    }

    /// Returns `shop/web`, `pod/shop/db-0`, `node/n1`, `nodes`, `192.0.2.0/24` or `outside`.
    pub(crate) fn complete(&self, set: &[usize]) -> Vec<String> {
        let (mut workloads, mut nodes) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        let (mut ranges, mut names) = (Vec::new(), Vec::new());
        for end in set {
            match &self.ends.all[*end].kind {
                Kind::Pods(class, _) => {
                    let class = &self.ends.classes[*class];
                    workloads.entry(&class.workload).or_default().push(class);
                }
                Kind::Node(name, _) => nodes.push(format!("node/{name}")),
                Kind::Outside(range) => ranges.push(*range),
                Kind::Domain(name) => names.push(name.to_string()),
                Kind::Twin | Kind::Resolved => {}
            }
        }
        for (id, classes) in workloads {
            let pods = classes.iter().flat_map(|it| &it.pods);
            match self.classes.get(id) == Some(&classes.len()) {
                true => names.push(id.to_string()),
                false => names.extend(pods.map(|pod| format!("pod/{}/{pod}", id.namespace))),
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
            _ => return list(own),
        };
        let set = BTreeSet::from_iter(set);
        let others = Vec::from_iter(all.iter().copied().filter(|it| !set.contains(it)));
        match self.complete(&others) {
            others if others.is_empty() => title.to_owned(),
            others if others.len() < own.len() => format!("{title} except {}", list(others)),
            _ => list(own),
        }
    }
}

/// Most names that are clearer than their exceptions.
const FEW: usize = 3;
