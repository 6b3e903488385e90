//! Size of the measured cluster, and where its pods are.

/// How large the cluster is.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    /// Pods, the same number in each namespace on each node.
    pub pods: usize,
    /// Namespaces.
    pub namespaces: usize,
    /// Nodes.
    pub nodes: u8,
    /// Repetitions of each single change.
    pub rounds: u32,
}

impl Size {
    /// Returns the namespace (from 0) and the node (from 1) of a pod. Each namespace has equally
    /// many pods on each node.
    pub(crate) fn place(self, pod: usize) -> (usize, usize) {
        let (namespace, turn) = (pod % self.namespaces, pod / self.namespaces);
        (namespace, turn % usize::from(self.nodes) + 1)
    }

    /// Text for the title of a report.
    pub(crate) fn text(self) -> String {
        format!(
            "{} pods, {} namespaces, {} nodes",
            self.pods, self.namespaces, self.nodes
        )
    }
}
