//! Lasting problems that the controller finds outside the compiler, for `weft status`.

use weft_compiler::NodeName;
use weft_inspect::internal::{Facts, Fault, ProblemFact};
use weft_inspect::snapshot::ProblemKind;
use weft_untrusted::printable;

use super::Cluster;

impl Cluster {
    /// Adds the conflicts of the snapshot's nodes. If it is about all objects, adds their problems.
    pub(crate) fn add_problems(&self, snapshot: &mut Facts) {
        for (name, node) in &mut snapshot.nodes {
            let conflict = self.identities.conflict(&NodeName::from(name.as_str()));
            node.faults
                .extend(conflict.map(|it| Fault::Database(printable(it, MESSAGE_MAX))));
        }
        if snapshot.subjects.is_some() {
            return;
        }
        for refusal in self.ports.all_refusals() {
            snapshot.add_problem(ProblemKind::Pod, || {
                ProblemFact::warning(
                    format!("Port {}", printable(&refusal.port, MESSAGE_MAX)),
                    printable(refusal, MESSAGE_MAX),
                )
            });
        }
        let unwritten = self.writing.error.iter();
        let unwritten =
            unwritten.map(|error| format!("the controller cannot write to it: {error}"));
        for message in unwritten.chain(self.northbound.problems()) {
            snapshot.add_problem(ProblemKind::Other, || {
                ProblemFact::warning(
                    "Northbound database".to_owned(),
                    printable(message, MESSAGE_MAX),
                )
            });
        }
    }
}

/// Length of a message, in characters. Nodes and clients choose parts of it.
const MESSAGE_MAX: usize = 1024;
